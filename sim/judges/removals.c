/* Tells the judges which keys were removed although no client named them: by a flush, by eviction, or by a DEL that had not seen them.
 *
 * An eviction counts only in runs that may need one (swarm_deletes). In other runs with limits, a node without one is always there, so the
 * judges go on demanding each key. */
#include "sim/judges/far_values.h"
#include "sim/judges/run.h"

uint64_t key_of(const struct run *r, uint32_t index, const char *name) {
    return journal_key(world_process(r->world, index), client_database(r, index), name);
}

uint32_t key_evicted(const struct run *r, uint32_t index, const char *name) {
    return swarm_deletes(&r->swarm) ? journal_evicted(key_of(r, index, name)) : 0;
}

uint32_t key_removed(const struct run *r, uint32_t index, const char *name) {
    uint32_t flushed = journal_flushed(key_of(r, index, name), client_database(r, index)), evicted = key_evicted(r, index, name);
    return flushed > evicted ? flushed : evicted;
}

bool key_may_be_absent(const struct run *r, uint32_t index, const char *name) {
    uint32_t removed = key_removed(r, index, name);
    JOURNAL_EACH (m, key_of(r, index, name))
        if (m->cause == CAUSE_COMMAND && journal_is_applied(m, world_process(r->world, index))) return m->number <= removed;
    return removed;
}

/* MODEL_KEYS: the model does not know the key. */
static uint32_t model_key_of(const struct run *r, const struct node *node, uint64_t hash) {
    char name[16];
    for (uint32_t key = 0; key < r->swarm.keys; key++) {
        name_key(name, sizeof name, 'm', key);
        if (journal_key(node, 0, name) == hash) return key;
    }
    return MODEL_KEYS;
}

static bool was_ever_deleted(const struct mutation *last) {
    for (const struct mutation *m = journal_at(last->earlier); m; m = journal_at(m->earlier))
        if (m->deletes) return true;
    return journal_flushed(last->key, 0);
}

/* The first delete was dropped in the resync, so for the model this is a DEL of its own. */
static void note_repeated_delete(struct run *r, const struct node *node, const struct mutation *m) {
    struct model_seen seen[ORIGINS_MAX];
    struct model_op op = {MODEL_DEL, model_key_of(r, node, m->key), .shard = m->shard, .seen = seen};
    op.at = (struct model_seen){m->by.node, m->by.incarnation, m->counter};
    op.seen_count = vector_of(node, m->shard, seen);
    if (op.key != MODEL_KEYS) model_add(r->model, op);
}

static void note_outdated(struct run *r, const struct node *node, const struct mutation *del) {
    uint32_t key = model_key_of(r, node, del->key);
    for (const struct mutation *m = del; m && key != MODEL_KEYS; m = journal_at(m->earlier))
        if (m->is_outdated) model_outdate(r->model, key, (struct model_seen){m->by.node, m->by.incarnation, m->counter});
}

static void note_loser(struct run *r, const struct node *node, const struct mutation *m) {
    uint32_t key = model_key_of(r, node, m->key);
    if (key != MODEL_KEYS) model_outdate_replaced(r->model, key, (struct model_seen){m->by.node, m->by.incarnation, m->counter});
}

void removals_note(struct run *r, const struct node *node, const struct mutation *m) {
    struct model_seen seen[ORIGINS_MAX];
    if (m->cause == CAUSE_RESYNC && m->deletes && was_ever_deleted(m)) note_repeated_delete(r, node, m);
    if (m->deleted_ms) note_outdated(r, node, m);
    if (m->cause == CAUSE_LOSER && m->sets) note_loser(r, node, m);
    if (m->cause != CAUSE_EVICTION || !swarm_deletes(&r->swarm)) return;
    struct model_op op = {MODEL_DEL, model_key_of(r, node, m->key), .shard = m->shard, .seen = seen, .evicts = true};
    r->counts.evictions++;
    far_values_judge_eviction(r, node, m);
    full_note_eviction(r, node, m->key);
    if (op.key == MODEL_KEYS) return;
    op.at = (struct model_seen){m->by.node, m->by.incarnation, m->counter};
    if (m->deletes) op.seen_count = vector_of(node, m->shard, seen); /* else it goes in steps, so no write is surely gone yet */
    model_add(r->model, op);
}
