/* Merges one large collection in slices, while its clients wait. As in any merge, all removals come before the additions.
 *
 * The string and the expiry are removed last and added first, in one slice. And no slice leaves the key empty if more is to come. So SCAN
 * does not miss the key, and subscribers see no deletion. */
#include "core/pack.h"
#include "lattice/merging/merging_state.h"
#include "lattice/replication/orders.h"

#define FINDINGS 4U

struct large_merge {
    struct shard *shard;
    struct answer part;
    enum { BEGINS, FINDS_BASES, REMOVES, ADDS, DONE } stage;
    struct element_name next; /* the stage's cursor */
    struct buf next_name;
    uint64_t work;     /* work done in this walk */
    struct buf chosen; /* the walk's elements: hash and name */
    bool takes_order;
    /* Repairs that hooks have queued. They are kept here between slices, or the half merged key would be repaired. */
    struct buf doubts, findings[FINDINGS];
};

struct large_merge *large_merge_new(struct shard *shard, struct answer part) {
    struct large_merge *l = mem_alloc(sizeof *l);
    *l = (struct large_merge){.shard = shard, .part = part};
    return l;
}

struct answer large_merge_free(struct large_merge *l) {
    struct answer part = l->part;
    buf_fini(&l->next_name);
    buf_fini(&l->chosen);
    buf_fini(&l->doubts);
    for (unsigned i = 0; i < FINDINGS; i++) buf_fini(&l->findings[i]);
    mem_free(l);
    return part;
}

/* ------------------------------------------------------------------- findings */

/* After the last slice, the shard keeps both its own findings and those of this key. */
static void swap_findings(struct large_merge *l) {
    struct shard *shard = l->shard;
    struct buf *of_shard[FINDINGS] = {&shard->doubted_notes, &replication_of(shard)->remainders.suspects, &cache_of(shard)->strays,
                                      &cache_of(shard)->fields.lost};
    for (unsigned i = 0; i < FINDINGS; i++) {
        struct buf other = l->findings[i];
        if (l->stage == DONE) {
            if (other.len) buf_put_bytes(of_shard[i], buf_bytes(&other));
            continue;
        }
        l->findings[i] = *of_shard[i];
        *of_shard[i] = other;
    }
}

static void return_doubts(struct large_merge *l) {
    struct doubts *d = &cache_of(l->shard)->doubts;
    for (size_t at = 0; at < l->doubts.len; at += sizeof *d->items) {
        d->items = array_more(d->items, &d->count, &d->cap, sizeof *d->items);
        memcpy(&d->items[d->count - 1], l->doubts.data + at, sizeof *d->items);
    }
    l->doubts.len = 0;
}

static void take_doubts(struct large_merge *l) {
    struct doubts *d = &cache_of(l->shard)->doubts;
    if (d->count > d->sifted) buf_put(&l->doubts, &d->items[d->sifted], (d->count - d->sifted) * sizeof *d->items);
    d->count = d->sifted;
}

/* ---------------------------------------------------------------------- walks */

static struct bytes name_of(const struct handle *handle) { return handle->field ? field_name(handle->field) : IN_NO_RUN; }

/* Elements are listed first, since a change of either copy may move the others. */
static bool choose(struct shard *walked, struct handle *handle, void *arg) {
    struct large_merge *l = arg;
    if (l->work > shard_slice(walked) && handle->field) {
        walk_stop_at(handle, &l->next, &l->next_name);
        return false;
    }
    if (handle->field) l->work += 1 + element_extra_work(handle->element);
    pack_number(&l->chosen, handle->field_hash);
    pack_text(&l->chosen, name_of(handle));
    return true;
}

static struct shard *walked_by(const struct large_merge *l) { return l->stage == REMOVES ? l->shard : l->part.gathered; }

static void visit(struct large_merge *l, uint64_t field_hash, struct bytes name) {
    struct shard *walked = walked_by(l);
    struct unit one = {.key_hash = l->part.key_hash, .field_hash = field_hash, .field = name};
    struct key *key = shard_key_by_hash(walked, one.key_hash);
    struct handle handle;
    struct removal removal;
    if (!key || !handle_find(walked, key, one.key_hash, field_hash, name, &handle)) return;
    if (l->stage == FINDS_BASES) {
        gathered_comes(walked, &handle, l->shard);
    } else if (l->stage == ADDS) {
        add_gathered(walked, &handle, l->shard);
        gathered_forget(walked, &one);
    } else if (answer_removes(&l->part, &handle, part_names_element(&l->part, field_hash), &removal)) {
        remove_from_unit(walked, &one, &removal);
    }
}

/* Visits the next elements of the stage. True if these were the last. */
static bool walk(struct large_merge *l) {
    struct key *key = shard_key_by_hash(walked_by(l), l->part.key_hash);
    l->work = l->chosen.len = 0;
    bool is_over = !key || key_each_from(walked_by(l), key, l->part.key_hash, &l->next, &l->next_name, choose, l);
    for (struct unpacker u = {buf_bytes(&l->chosen), false}; unpack_more(&u);) {
        uint64_t field_hash = unpack_number(&u);
        struct bytes name = unpack_text(&u);
        if (l->stage != REMOVES || kind_has_field(kind_of(field_hash))) visit(l, field_hash, name);
    }
    if (is_over) l->next = (struct element_name){0};
    return is_over;
}

/* --------------------------------------------------------------------- stages */

static bool remove_some(struct large_merge *l) {
    const struct answer *part = &l->part;
    for (size_t i = 0; i < part->record_count && part->records[i].field_hash == KIND_KEY; i++)
        if (part->records[i].cause) l->shard->hooks->eviction_comes(l->shard, part->key_hash);
    if (!walk(l)) return false;
    visit(l, KIND_STRING, IN_NO_RUN);
    visit(l, KIND_EXPIRY, IN_NO_RUN);
    if (part_names_key(part)) shard_tell_gone(l->shard, part->key_hash);
    return true;
}

static void go_on(struct large_merge *l) {
    if (l->stage == BEGINS) {
        uint64_t hash = l->part.key_hash;
        const struct key *sent = key_is_whole(l->shard, hash) ? shard_key_by_hash(l->part.gathered, hash) : NULL;
        l->takes_order = order_is_news(l->part.gathered, sent, hash, l->shard);
        answer_key_comes(l->shard, &l->part);
        l->stage = l->part.has_evicted && !key_has_values(l->shard, hash) ? FINDS_BASES : REMOVES;
    }
    if (l->stage == FINDS_BASES && walk(l)) l->stage = REMOVES;
    if (l->stage == ADDS) key_expect_all_of(l->shard, l->part.gathered, l->part.key_hash);
    if (l->stage == REMOVES && remove_some(l)) l->stage = ADDS;
    if (l->stage == ADDS && walk(l)) l->stage = DONE;
    if (l->stage == DONE && l->takes_order)
        field_order_apply(shard_key_by_hash(l->shard, l->part.key_hash), field_order_kept(l->part.gathered, l->part.key_hash));
}

bool large_merge_slice(struct large_merge *l) {
    bool stays = key_has_values(l->shard, l->part.key_hash) && key_has_values(l->part.gathered, l->part.key_hash);
    swap_findings(l);
    return_doubts(l);
    do go_on(l);
    while (l->stage != DONE && stays && !key_has_values(l->shard, l->part.key_hash));
    swap_findings(l);
    if (l->stage != DONE) take_doubts(l);
    l->shard->may_repair = true;
    return l->stage == DONE;
}
