#include "lattice/replication/key_history.h"

#include "core/minmax.h"
#include "lattice/replication/state.h"

/* These bound the time for one key. */
#define WRITES_MAX 256U
#define RECORDS_MAX 1024U

struct summing {
    const struct replicas *replicas;
    struct vclock *dots;
    uint64_t clock, sum, count;
};

static bool add_write(struct write w, void *arg) {
    struct summing *s = arg;
    struct replica_id id = replicas_id(s->replicas, dot_replica(w.dot));
    struct dot heir = replicas_heir(s->replicas, dot_replica(w.dot)), dot = heir.v ? heir : w.dot;
    s->sum += hash_content(bytes_of(&id, sizeof id), dot_counter(w.dot));
    s->clock = max_u64(s->clock, clock_of(w.clock));
    if (s->dots) vclock_raise(s->dots, dot_replica(dot), dot_counter(dot));
    return ++s->count <= WRITES_MAX;
}

/* each_write names only the first increment of each replica. */
static void add_increments(struct shard *shard, struct handle *handle, void *arg) {
    if (element_has_increments(handle->element)) ((struct summing *)arg)->sum += handle_hash(shard, handle);
}

struct key_writes key_writes(struct shard *shard, struct key *key, struct vclock *dots) {
    struct summing s = {.replicas = shard->config.replicas, .dots = dots};
    bool is_whole = each_write(key, add_write, &s);
    if (is_whole && key_type(shard, key) != KEY_STREAM) key_each_live(shard, key, add_increments, &s);
    return (struct key_writes){s.clock, is_whole ? (uint32_t)s.sum | 1U : 0};
}

struct search {
    bool (*test)(struct dot dot, const void *arg);
    const void *arg;
};

static bool fails_test(struct write w, void *arg) {
    const struct search *s = arg;
    return !s->test(w.dot, s->arg);
}

bool key_has_write(const struct key *key, bool (*test)(struct dot dot, const void *arg), const void *arg) {
    return !each_write(key, fails_test, &(struct search){test, arg});
}

/* The replication log names the key of each recent write. Any older write may have changed this key. */
void shard_key_history(const struct shard *shard, uint64_t key_hash, struct vclock *dots) {
    const struct shard_replication *r = replication_of(shard);
    bool reads_log = r->log.count <= RECORDS_MAX;
    struct record record;
    VCLOCK_EACH(e, shard_applied(shard)) {
        vclock_raise(dots, e->replica, reads_log ? min_u64(e->counter, vclock_get(&r->forgotten, e->replica)) : e->counter);
    }
    for (struct records_at at = records_first(&r->log); reads_log && records_next(&at, &record);)
        if (record.flush || record.key_hash == key_hash) vclock_raise(dots, dot_replica(record.dot), dot_counter(record.dot));
}

uint64_t shard_clock(const struct shard *shard) { return shard->clock; }
