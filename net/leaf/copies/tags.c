/* Finds copies by their tags. A purge is applied when it arrives, and only the last ones are kept, for values that are in flight. */
#include "net/leaf/copies/state.h"

struct tagged_copies {
    uint64_t hash;
    struct fifo copies;
};

struct copy_tags {
    size_t count;
    struct copy_tag {
        struct fifo_link link;
        struct tag tag;
    } at[];
};

static size_t size_for(size_t count) { return sizeof(struct copy_tags) + count * sizeof(struct copy_tag); }
static bool has_hash(void *tagged, const void *hash) { return ((struct tagged_copies *)tagged)->hash == *(const uint64_t *)hash; }
static struct tagged_copies *find(const struct copies *all, uint64_t hash) { return table_find(&all->tags.by_hash, hash, has_hash, &hash); }

static struct tagged_copies *find_or_add(struct copies *all, uint64_t hash) {
    struct tagged_copies *tagged = find(all, hash);
    if (tagged) return tagged;
    tagged = mem_take(&all->account, sizeof *tagged);
    *tagged = (struct tagged_copies){.hash = hash};
    table_insert(&all->tags.by_hash, hash, tagged, &all->account);
    return tagged;
}

void tags_add(struct copies *all, struct copy *c, const struct note *note) {
    if (!note->tag_count) return;
    c->tags = mem_take(&all->account, size_for(note->tag_count));
    c->tags->count = note->tag_count;
    for (size_t i = 0; i < note->tag_count; i++) {
        c->tags->at[i] = (struct copy_tag){.tag = note->tags[i]};
        fifo_add(&find_or_add(all, note->tags[i].hash)->copies, &c->tags->at[i].link, c);
    }
}

void tags_remove(struct copies *all, struct copy *c) {
    if (!c->tags) return;
    for (struct copy_tag *t = c->tags->at; t < c->tags->at + c->tags->count; t++) {
        struct tagged_copies *tagged = find(all, t->tag.hash);
        fifo_remove(&tagged->copies, &t->link);
        if (tagged->copies.first) continue;
        table_remove(&all->tags.by_hash, tagged->hash, tagged, &all->account);
        mem_give(&all->account, tagged, sizeof *tagged);
    }
    mem_give(&all->account, c->tags, size_for(c->tags->count));
    c->tags = NULL;
}

static bool is_purged(const struct copy *c, const struct received_purge *purge) {
    for (size_t i = 0; c->tags && i < c->tags->count; i++) {
        struct tag tag = c->tags->at[i].tag;
        if ((!purge->tag || purge->tag == tag.hash) && tag.clock <= purge->clock) return true;
    }
    return false;
}

bool tags_have_any(const struct copy *c, const struct sorted *hashes) {
    for (size_t i = 0; c->tags && i < c->tags->count; i++)
        if (sorted_has(hashes, c->tags->at[i].tag.hash)) return true;
    return false;
}

/* A soft purge ends the lease. The next lease invalidates the copy, which is then revalidated at once, in case the leaf goes offline. */
static void mark_stale(struct copy *c) {
    if (!c->is_marked_stale) c->digest += DIGEST_OF_STALE;
    c->is_marked_stale = true;
    c->is_only_leased = false;
    c->leased_until_ms = 0;
    c->refetches |= c->is_read;
}

static void apply(struct copies *all, struct copy *c, const void *arg) {
    const struct received_purge *purge = arg;
    if (!is_purged(c, purge)) return;
    if (purge->how == PURGE_SOFT)
        mark_stale(c);
    else
        copy_invalidate(all, c);
}

void tags_take_purge(struct copies *all, struct received_purge purge) {
    const struct tagged_copies *tagged = find(all, purge.tag);
    all->tags.recent[all->tags.received++ % RECENT_PURGES] = purge;
    if (!purge.tag && all->tags.by_hash.count) copies_visit_all(all, apply, &purge);
    for (const struct fifo_link *link = tagged ? tagged->copies.first : NULL; link; link = link->behind) {
        struct copy *c = link->item;
        copies_lock(all, c->shard);
        apply(all, c, &purge);
        copies_unlock(all, c->shard);
    }
}

void copies_purge(struct copies *all, uint64_t tag, uint64_t clock, bool is_soft) {
    tags_take_purge(all, (struct received_purge){.tag = tag, .how = is_soft ? PURGE_SOFT : PURGE_HARD, .clock = clock});
}

void tags_apply_recent(struct copies *all, struct copy *c, uint64_t received) {
    if (!c->tags) return;
    if (all->tags.received - received > RECENT_PURGES) copy_invalidate(all, c);
    for (; received < all->tags.received && c->state != STATE_INVALID; received++)
        apply(all, c, &all->tags.recent[received % RECENT_PURGES]);
}
