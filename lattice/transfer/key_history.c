#include "lattice/transfer/key_history.h"

#include "core/minmax.h"
#include "core/pack.h"
#include "lattice/replication/state.h"
#include "lattice/shard.h"

/* These limits bound the time spent on one key. */
#define WRITES_MAX 256U
#define RECORDS_MAX 1024U

struct summing {
    const struct replicas *replicas;
    struct vclock *dots;
    uint64_t clock, sum, count;
    bool has_increments;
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
    struct summing *s = arg;
    if (!element_has_increments(handle->element)) return;
    s->sum += handle_hash(shard, handle);
    s->has_increments = true;
}

struct key_writes key_writes(struct shard *shard, struct key *key, struct vclock *dots) {
    struct summing s = {.replicas = shard->config.replicas, .dots = dots};
    bool is_whole = each_write(key, add_write, &s);
    if (is_whole && key_type(shard, key) != KEY_STREAM) key_each_live(shard, key, add_increments, &s);
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    bool is_later = expiry->sibling_count > 1 || (expiry->sibling_count && clock_of(expiry->siblings->clock) != s.clock);
    return (struct key_writes){s.clock, is_whole ? (uint32_t)s.sum | 1U : 0, s.has_increments, is_later};
}

struct dividing {
    dot_test *is_old;
    const void *arg;
    struct key_ages ages;
    enum key_type type;
    struct buf names; /* the names of the old fields of this type */
};

static void add_value(struct dividing *d, const struct shard *shard, const struct element *e) {
    const struct sibling *shown = element_newest(e, shard->config.replicas);
    if (shown) *(d->is_old(shown->dot, d->arg) ? &d->ages.has_old : &d->ages.has_new) = true;
    for (uint32_t i = 0; i < e->increment_count; i++) {
        const struct increment *one = &e->increments[i];
        if (!increment_live(one)) continue;
        d->ages.has_old |= d->is_old(dot_make(one->replica, max_u64(one->gen, one->floor_n + 1)), d->arg);
        d->ages.has_new |= !d->is_old(dot_make(one->replica, one->n), d->arg);
    }
}

static void add_element(struct shard *shard, struct handle *handle, void *arg) {
    struct dividing *d = arg;
    const struct element *e = handle->element;
    enum kind kind = kind_of(handle->field_hash);
    if (kind == KIND_EXPIRY || kind == KIND_FIELD_TTL)
        for (uint32_t i = 0; i < e->sibling_count; i++)
            *(d->is_old(e->siblings[i].dot, d->arg) ? &d->ages.has_old_expiry : &d->ages.has_new_expiry) = true;
    else if (kind != KIND_NOTE)
        add_value(d, shard, e);
}

struct key_ages key_ages(struct shard *shard, struct key *key, dot_test *is_old, const void *arg) {
    struct dividing d = {is_old, .arg = arg};
    if (key) key_each_live(shard, key, add_element, &d);
    return d.ages;
}

static void name_if_old(struct shard *shard, struct handle *handle, void *arg) {
    struct dividing *d = arg;
    if (kind_of(handle->field_hash) != type_kind(d->type)) return;
    d->ages = (struct key_ages){0};
    add_value(d, shard, handle->element);
    if (!d->ages.has_new) pack_text(&d->names, field_name(handle->field));
}

void shard_remove_old_fields(struct shard *shard, struct key_ref ref, dot_test *is_old, const void *arg, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    struct dividing d = {is_old, arg, .type = key_type(shard, key)};
    key_each_live(shard, key, name_if_old, &d);
    for (struct unpacker u = {buf_bytes(&d.names), false}; unpack_more(&u);)
        shard_remove_field(shard, ref, d.type, unpack_text(&u), now_ms);
    buf_fini(&d.names);
}

bool shard_has_value(const struct shard *shard, uint64_t key_hash) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    return (key && key_live(key)) || shard_has_ghosts(shard, key_hash);
}

/* The replication log names the key of each recent write. Any older write may have changed this key. */
void shard_key_history(const struct shard *shard, uint64_t key_hash, struct vclock *dots) {
    const struct shard_replication *r = replication_of(shard);
    bool reads_log = r->log.count <= RECORDS_MAX && !r->unmerged; /* `forgotten` rises when the merge ends */
    struct record record;
    VCLOCK_EACH(e, shard_applied(shard)) {
        vclock_raise(dots, e->replica, reads_log ? min_u64(e->counter, vclock_get(&r->forgotten, e->replica)) : e->counter);
    }
    for (struct records_at at = records_first(&r->log); reads_log && records_next(&at, &record);)
        if (record.flush || record.key_hash == key_hash) vclock_raise(dots, dot_replica(record.dot), dot_counter(record.dot));
}

uint64_t shard_clock(const struct shard *shard) { return shard->clock; }
