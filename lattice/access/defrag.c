#include "lattice/access/defrag.h"

#include "lattice/cache/state.h"

struct walk {
    struct shard *shard;
    struct defrag_cursor *cursor;
};

static void *move_key(struct relocator *r, void *key, void *arg) {
    const struct walk *w = arg;
    if (shard_has_reserved(w->shard, NULL) && shard_reserver(w->shard, key_hash(w->shard, key))) return key;
    return key_relocate(w->shard, key, r, &w->cursor->key);
}

/* The table of the first database from *database on that has one; NULL: there is none. */
static struct table *next_table(struct shard *shard, unsigned *database) {
    struct base *next = NULL;
    if (!*database) return &shard->keys;
    for (struct base *base = shard->bases; base; base = base->next)
        if (base->database >= *database && (!next || base->database < next->database)) next = base;
    if (next) *database = next->database;
    return next ? &next->keys : NULL;
}

static bool move_keys(struct shard *shard, struct relocator *r, struct defrag_cursor *c) {
    if (c->key.is_open && shard_reserver(shard, c->key.key_hash)) c->key.is_open = false;
    if (c->key.is_open) key_relocate_rest(shard, r, &c->key);
    if (c->key.is_open) return false;
    for (struct table *table; (table = next_table(shard, &c->index)); c->index++, c->at = 0)
        if (!relocate_table(r, table, &c->at, move_key, &(struct walk){shard, c})) return false;
    return true;
}

static bool move_evicted(struct shard *shard, struct relocator *r, struct defrag_cursor *c) {
    for (struct sorted *list; (list = evicted_list(shard, c->index)); c->index++, c->at = 0)
        if (!relocate_sorted(r, list, &c->at)) return false;
    return true;
}

static bool move_lists(struct shard *shard, struct relocator *r, struct defrag_cursor *c) {
    struct spill *spill = shard->spill;
    struct sorted *lists[] = {&cache_of(shard)->held.keys, &cache_of(shard)->fields.held, spill ? &spill->entries : NULL,
                              spill ? &spill->sums : NULL, NULL};
    for (; lists[c->index]; c->index++, c->at = 0)
        if (!relocate_sorted(r, lists[c->index], &c->at)) return false;
    return true;
}

static bool move_schedule(struct shard *shard, struct relocator *r, struct defrag_cursor *c) {
    return relocate_ranked(r, &cache_of(shard)->fields.schedule.blocks, &c->at, relocate_plain, NULL);
}

static bool move_revocations(struct shard *shard, struct relocator *r, struct defrag_cursor *c) {
    return relocate_table(r, &cache_of(shard)->revoked.table, &c->at, relocate_plain, NULL);
}

typedef bool stage(struct shard *shard, struct relocator *r, struct defrag_cursor *c);

bool shard_defrag(struct shard *shard, struct relocator *r, struct defrag_cursor *cursor) {
    static stage *const stages[] = {move_keys, move_evicted, move_lists, move_schedule, move_revocations, NULL};
    shard_assert_held(shard);
    for (; stages[cursor->stage]; *cursor = (struct defrag_cursor){.stage = cursor->stage + 1})
        if (!stages[cursor->stage](shard, r, cursor)) return false;
    *cursor = (struct defrag_cursor){0};
    return true;
}
