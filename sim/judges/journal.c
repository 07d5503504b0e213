#include "sim/judges/journal.h"

#include <assert.h>

#include "core/minmax.h"
#include "lattice/cache/deleted.h"
#include "lattice/cache/losers.h"
#include "lattice/expiry/repair.h"
#include "lattice/expiry/revival.h"
#include "lattice/ssd/spill_state.h"
#include "lattice/replication/state.h"
#include "sim/devices/memory.h"
#include "sim/judges/retired.h"

#define NAME_BYTES_MAX 64U
#define REPLICAS_MOST 1024U

/* All but the hash are numbers of mutations. */
struct key_entry {
    uint64_t hash;
    uint32_t last, last_eviction;
    uint32_t evicted, flushed_by_any, flushed_by_all;
};

struct once_applied {
    uint64_t member; /* the id that the node had */
    uint32_t shard;
    struct model_seen seen;
};

static struct journal {
    struct world *world; /* NULL: it is closed */
    journal_listener *listener;
    void *arg;
    enum cause cause;
    uint64_t deaths;     /* when the cause was set */
    int64_t deleting_ms; /* while a client's DEL runs: the time of its node */
    struct buf mutations, once_applied[WORLD_NODES_MAX];
    struct sorted keys;
    struct mem_account account;
} journal;

void journal_open(struct world *w, journal_listener *listener, void *arg) {
    journal = (struct journal){w, listener, arg, .keys.width = sizeof(struct key_entry)};
}

void journal_close(void) {
    buf_fini(&journal.mutations);
    for (size_t i = 0; i < WORLD_NODES_MAX; i++) buf_fini(&journal.once_applied[i]);
    sorted_fini(&journal.keys, &journal.account);
    journal.world = NULL;
}

/* A process that dies in its code does not set the cause back. */
static enum cause present_cause(void) { return journal.deaths == world_deaths(journal.world) ? journal.cause : CAUSE_UPKEEP; }

enum cause journal_set_cause(enum cause cause) {
    if (!journal.world) return CAUSE_UPKEEP;
    enum cause before = present_cause();
    journal.cause = cause;
    journal.deleting_ms = 0;
    journal.deaths = world_deaths(journal.world);
    return before;
}

/* ---------------------------------------------------------------- mutations */

uint64_t journal_key(const struct node *node, unsigned database, const char *name) {
    uint8_t stored[DATABASE_HEAD_BYTES + NAME_BYTES_MAX];
    struct key_ref ref;
    assert(strlen(name) <= NAME_BYTES_MAX);
    node_locate(node, database ? database_store(database, bytes_str(name), stored) : bytes_str(name), &ref);
    return ref.hash;
}

static struct key_entry *entry_of(uint64_t key) { return sorted_with(&journal.keys, sorted_find(&journal.keys, key), key); }

uint32_t journal_count(void) { return (uint32_t)(journal.mutations.len / sizeof(struct mutation)); }

const struct mutation *journal_at(uint32_t number) {
    return number ? (const struct mutation *)(void *)journal.mutations.data + number - 1 : NULL;
}

const struct mutation *journal_last(uint64_t key) { return entry_of(key) ? journal_at(entry_of(key)->last) : NULL; }

static uint64_t applied_on(const struct node *node, uint32_t shard, struct replica_id by) {
    return retired_counter(node->replicas, shard, shard_applied(node->shards[shard]), by);
}

struct bytes journal_name(const struct mutation *m, const struct node *node) {
    const struct key *key = m->shard < node->shard_count ? shard_key_by_hash(node->shards[m->shard], m->key) : NULL;
    return key ? key_name(key) : (struct bytes){0};
}

bool journal_is_applied(const struct mutation *m, const struct node *node) { return applied_on(node, m->shard, m->by) >= m->counter; }

bool journal_has_all(const struct node *node, uint64_t key) {
    JOURNAL_EACH (m, key)
        if (!journal_is_applied(m, node)) return false;
    return true;
}

bool journal_has_outdated(const struct node *node, uint64_t key) {
    bool has_later_del = false;
    JOURNAL_EACH (m, key) {
        bool is_here = journal_is_applied(m, node);
        if (is_here ? m->is_outdated : has_later_del) return true;
        has_later_del |= is_here && m->deleted_ms;
    }
    return false;
}

static bool is_older(const struct mutation *string, const struct mutation *del) {
    return string->sets && timestamp_ms(string->timestamp) < del->voids_before_ms;
}

static bool is_far_behind(const struct node *node, const struct mutation *del) {
    return node_now(node).wall_ms + CLOCK_AHEAD_MS_MAX < del->voids_before_ms;
}

/* A string loses against a concurrent DEL if it is older than that DEL, or than a string that the DEL has seen. */
static void find_outdated(const struct node *node, struct mutation *new) {
    if (new->deleted_ms) new->voids_before_ms = new->deleted_ms - DEL_MARGIN_MS;
    for (const struct mutation *m = journal_at(new->earlier); m && new->deleted_ms; m = journal_at(m->earlier))
        if (m->sets && journal_is_applied(m, node)) new->voids_before_ms = max_i64(new->voids_before_ms, timestamp_ms(m->timestamp));
    for (const struct mutation *m = journal_at(new->earlier); m && (new->sets || new->deleted_ms); m = journal_at(m->earlier)) {
        struct mutation *earlier = (struct mutation *)(void *)journal.mutations.data + m->number - 1;
        if (is_older(new, m) && (!journal_is_applied(m, node) || excuse(EXCUSE_WRITE_WRONG_CLOCK, is_far_behind(node, m))))
            new->is_outdated = true;
        if (is_older(m, new) && !journal_is_applied(m, node)) earlier->is_outdated = true;
    }
}

static bool lacks_eviction(const struct node *node, const struct key_entry *key) {
    for (const struct mutation *m = journal_at(key->last_eviction); m; m = journal_at(m->earlier_eviction))
        if (!journal_is_applied(m, node)) return true;
    return false;
}

static void add(const struct node *node, struct mutation m) {
    if (!entry_of(m.key)) sorted_add(&journal.keys, &(struct key_entry){.hash = m.key}, &journal.account);
    struct key_entry *key = entry_of(m.key);
    m.earlier = key->last;
    m.earlier_eviction = key->last_eviction;
    key->last = m.number = journal_count() + 1;
    if (m.cause == CAUSE_EVICTION || lacks_eviction(node, key)) key->evicted = m.number;
    if (m.cause == CAUSE_EVICTION) key->last_eviction = m.number;
    find_outdated(node, &m);
    buf_put(&journal.mutations, &m, sizeof m);
    if (journal.listener) journal.listener(journal.arg, node, &m);
}

void journal_note_flush(const struct node *node, bool of_all) {
    struct sorted_at at = {0};
    for (struct key_entry *key; (key = sorted_next(&journal.keys, &at)); at.at++) {
        const struct mutation *m = journal_at(key->last);
        while (m && !journal_is_applied(m, node)) m = journal_at(m->earlier);
        if (m && m->number > key->flushed_by_any) key->flushed_by_any = m->number;
        if (m && m->number > key->flushed_by_all && of_all) key->flushed_by_all = m->number;
    }
}

uint32_t journal_flushed(uint64_t key, unsigned database) {
    const struct key_entry *entry = entry_of(key);
    return !entry ? 0 : database ? entry->flushed_by_all : entry->flushed_by_any;
}

uint32_t journal_evicted(uint64_t key) { return entry_of(key) ? entry_of(key)->evicted : 0; }

/* -------------------------------------------------------- earlier processes */

static void note_applied(uint32_t index, const struct shard *shard) {
    struct model_seen seen[REPLICAS_MOST];
    uint64_t member = replicas_id(shard->config.replicas, shard->config.self).node;
    for (uint32_t i = retired_expand(shard->config.replicas, shard->index, shard_applied(shard), seen, REPLICAS_MOST); i--;)
        buf_put(&journal.once_applied[index], &(struct once_applied){member, shard->index, seen[i]}, sizeof(struct once_applied));
}

void journal_note_end(uint32_t index) {
    const struct node *node = world_process(journal.world, index);
    for (uint32_t s = 0; s < node->shard_count; s++) note_applied(index, node->shards[s]);
}

uint64_t journal_ever_applied(uint32_t index, uint32_t ids_before, uint32_t shard, struct replica_id by) {
    const struct node *node = world_process(journal.world, index);
    const struct once_applied *all = (void *)journal.once_applied[index].data;
    uint64_t most =
        node && (ids_before == JOURNAL_ANY_ID || world_others_before(journal.world, index) == ids_before) ? applied_on(node, shard, by) : 0;
    for (size_t i = 0; i < journal.once_applied[index].len / sizeof *all; i++) {
        struct model_seen seen = all[i].seen;
        if (ids_before != JOURNAL_ANY_ID && all[i].member >> 32 != ids_before) continue; /* the upper half counts the new ids of a pod */
        if (all[i].shard == shard && seen.node == by.node && seen.incarnation == by.incarnation && seen.counter > most) most = seen.counter;
    }
    return most;
}

/* ----------------------------------------------------------------- wrappers */

const struct node *journal_owner_of(const struct shard *shard, uint32_t *index) {
    for (*index = 0; journal.world && *index < world_node_count(journal.world); ++*index) {
        const struct node *node = world_process(journal.world, *index);
        if (node && shard->index < node->shard_count && node->shards[shard->index] == shard) return node;
    }
    return NULL;
}

static void note_record(const struct shard *shard, const struct record *record) {
    struct mutation m = {.shard = shard->index, .counter = dot_counter(record->dot), .key = record->key_hash, .timestamp = shard->clock};
    const struct node *node = journal_owner_of(shard, &m.node);
    if (!node) return;
    m.by = replicas_id(node->replicas, dot_replica(record->dot));
    m.cause = record->cause ? CAUSE_EVICTION : present_cause();
    m.deletes = record->field_hash == KIND_KEY;
    m.increments = record->field_hash == KIND_STRING_INC;
    m.sets = record->field_hash == KIND_STRING;
    m.deleted_ms = m.deletes && m.cause == CAUSE_COMMAND ? journal.deleting_ms : 0;
    struct memory *caller = memory_switch(NULL);
    add(node, m);
    memory_switch(caller);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
#define WRAPPED(name) __typeof__(name) __real_##name, __wrap_##name
WRAPPED(records_add);
WRAPPED(records_add_bare);
WRAPPED(shard_reset);
WRAPPED(shard_remove);
WRAPPED(losers_remove);
WRAPPED(shard_evict);
WRAPPED(shard_cull_record);
WRAPPED(spill_cull_any);
WRAPPED(shard_expire_early);
WRAPPED(repair_lifetimes);
WRAPPED(deleted_repeat);
WRAPPED(revival_field_deleted);

static struct shard *shard_of_log(struct records *log) { return (void *)((char *)log - offsetof(struct shard_replication, log)); }

void __wrap_records_add(struct records *log, const struct record *record, uint32_t self) {
    if (dot_replica(record->dot) == self) note_record(shard_of_log(log), record);
    __real_records_add(log, record, self);
}

void __wrap_records_add_bare(struct records *log, struct dot dot, uint64_t key_hash, enum kind kind) {
    note_record(shard_of_log(log), &(struct record){.dot = dot, .key_hash = key_hash, .field_hash = kind});
    __real_records_add_bare(log, dot, key_hash, kind);
}

void __wrap_shard_reset(struct shard *shard, uint32_t self) {
    uint32_t index;
    struct memory *caller = memory_switch(NULL);
    if (journal_owner_of(shard, &index)) note_applied(index, shard);
    memory_switch(caller);
    __real_shard_reset(shard, self);
}

bool __wrap_shard_remove(struct shard *shard, struct key_ref ref, enum removal_reason reason, int64_t now_ms) {
    journal.deleting_ms = reason == REMOVAL_DELETED && !shard_has_raft_format(shard) ? now_ms : 0;
    bool was_there = __real_shard_remove(shard, ref, reason, now_ms);
    journal.deleting_ms = 0;
    return was_there;
}

size_t __wrap_shard_evict(struct shard *shard, const struct eviction *how, struct rng *rng, uint64_t bytes, int64_t now_ms) {
    enum cause before = journal_set_cause(CAUSE_EVICTION);
    size_t count = __real_shard_evict(shard, how, rng, bytes, now_ms);
    journal_set_cause(before);
    return count;
}

bool __wrap_shard_cull_record(struct shard *shard, struct spilled_key key, const struct spill_record *record, const struct eviction *how,
                              int64_t now_ms) {
    enum cause before = journal_set_cause(CAUSE_EVICTION);
    bool is_culled = __real_shard_cull_record(shard, key, record, how, now_ms);
    journal_set_cause(before);
    return is_culled;
}

bool __wrap_spill_cull_any(struct shard *shard, const struct eviction *how, int64_t now_ms) {
    enum cause before = journal_set_cause(CAUSE_EVICTION);
    bool is_culled = __real_spill_cull_any(shard, how, now_ms);
    journal_set_cause(before);
    return is_culled;
}

size_t __wrap_shard_expire_early(struct shard *shard, uint64_t bytes, int64_t now_ms, size_t *unconfirmed) {
    enum cause before = journal_set_cause(CAUSE_EVICTION);
    size_t count = __real_shard_expire_early(shard, bytes, now_ms, unconfirmed);
    journal_set_cause(before);
    return count;
}

/* A command merges its keys early if their shard merges in slices. The repairs that follow are not its writes. */
void __wrap_repair_lifetimes(struct shard *shard, int64_t now_ms) {
    enum cause before = journal_set_cause(CAUSE_UPKEEP);
    __real_repair_lifetimes(shard, now_ms);
    journal_set_cause(before);
}

void __wrap_losers_remove(struct shard *shard, int64_t now_ms) {
    enum cause before = journal_set_cause(CAUSE_LOSER);
    __real_losers_remove(shard, now_ms);
    journal_set_cause(before);
}

void __wrap_deleted_repeat(const struct deleted *d, struct shard *shard, int64_t now_ms) {
    enum cause before = journal_set_cause(CAUSE_RESYNC);
    __real_deleted_repeat(d, shard, now_ms);
    journal_set_cause(before);
}

/* An HDEL that finds nothing still notes that a revival must leave the field out. That note is in a hidden key. */
void __wrap_revival_field_deleted(struct shard *shard, uint64_t key_hash, enum key_type type, struct bytes name, int64_t now_ms) {
    enum cause before = journal_set_cause(CAUSE_UPKEEP);
    __real_revival_field_deleted(shard, key_hash, type, name, now_ms);
    journal_set_cause(before);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
