/* Replaces ghosts by their values (lattice/storage/ghosts.h).
 *
 * Any message may bring the values: the answer to a fetch, a delta, an answer to a pull, an image. So the result does not depend on whether
 * an image with ghosts is read before or after one with the values. */
#include <stdlib.h>

#include "lattice/replication/lean.h"
#include "lattice/replication/orders.h"
#include "lattice/storage/ghosts.h"

#define REFILLS_NOTED_MAX 4096U
#define SLICE_BYTES (256U << 10)

/* A value of a message whose key has ghosts, or the order of its fields, which has no dot. */
struct offer {
    struct dot dot;
    const struct unit *unit;
    const struct payload *payload;
    bool taken, was_learned;
};

struct offers {
    struct shard *shard;
    const struct parsed *message;
    struct offer *offers;
    size_t offer_count, offer_cap;
};

static int by_key_and_dot(const void *a, const void *b) {
    const struct offer *x = a, *y = b;
    if (x->unit->key_hash != y->unit->key_hash) return x->unit->key_hash < y->unit->key_hash ? -1 : 1;
    return dot_compare(&x->dot, &y->dot);
}

static bool is_offered(const struct ghost *ghost, void *of_one_key) {
    const struct offers *o = of_one_key;
    struct offer *offer = bsearch(&ghost->dot, o->offers, o->offer_count, sizeof *offer, dot_compare);
    if (!offer || offer->taken || offer->unit->field_hash != ghost->field_hash) return false;
    offer->taken = ghost_is_of(o->shard, ghost, offer->payload);
    offer->was_learned = ghost->learned;
    return offer->taken;
}

/* A value that the write-ahead log may lack cannot be the base for a patch. */
static void note_source(struct shard *shard, const struct parsed *message, const struct offer *offer) {
    if (message->is_fetched && (offer->was_learned || !shard->spill))
        __atomic_fetch_or(&replication_of(shard)->fetched, offer->was_learned ? FETCHED_NEW : FETCHED_AGAIN, __ATOMIC_RELAXED);
    if (message->is_logged && offer->was_learned && !shard->spill) return;
    replication_of(shard)->refills.unlogged = true;
    if (offer->payload->clock & MARK_PATCHABLE) patchable_head(offer->payload->value.data)->is_refilled = true;
}

unsigned shard_fetched(const struct shard *shard) { return __atomic_load_n(&replication_of(shard)->fetched, __ATOMIC_RELAXED); }
void shard_forget_fetched(struct shard *shard) { __atomic_store_n(&replication_of(shard)->fetched, 0, __ATOMIC_RELAXED); }

static void put_back(struct shard *shard, const struct offer *offer) {
    const struct unit *u = offer->unit;
    struct key_ref ref = {u->key, u->key_hash};
    struct handle handle;
    handle_make(shard, ref, shard_key_by_ref(shard, ref), u->field_hash, u->field, &handle);
    bool was_live = handle.key && key_live(handle.key);
    handle_begin_change(shard, &handle);
    handle_add(shard, &handle, offer->dot, offer->payload->clock, offer->payload->value);
    handle_end_change(shard, &handle);
    shard->hooks->joined(shard, &handle, NULL);
    handle_settle(shard, &handle, was_live);
    shard->hooks->arrived(shard, &(struct arrival){ref, u->field_hash, u->field, offer->payload, 1});
}

static void count_refill(struct shard *shard, uint64_t key_hash) {
    struct refills *r = &replication_of(shard)->refills;
    r->count++;
    r->noted = r->noted && r->hashes.len < REFILLS_NOTED_MAX * sizeof key_hash;
    if (r->noted)
        buf_put(&r->hashes, &key_hash, sizeof key_hash);
    else
        buf_fini(&r->hashes);
}

static void refill_key(struct offers *o) {
    struct shard *shard = o->shard;
    uint64_t key_hash = o->offers->unit->key_hash;
    if (!ghosts_take_if(shard, key_hash, is_offered, o)) return;
    shard->hooks->refills(shard, key_hash, true);
    for (size_t i = 0; i < o->offer_count; i++) {
        if (!o->offers[i].taken) continue;
        note_source(shard, o->message, &o->offers[i]);
        put_back(shard, &o->offers[i]);
    }
    if (unit_is_order(o->offers->unit)) field_order_apply(shard_key_by_hash(shard, key_hash), o->offers->unit->field);
    key_note_partial(shard, key_hash);
    shard->hooks->refills(shard, key_hash, false);
    count_refill(shard, key_hash);
}

void refill(struct shard *shard, const struct parsed *p) { refill_with_pauses(shard, p, NULL, NULL); }

void refill_with_pauses(struct shard *shard, const struct parsed *p, void (*pause)(void *arg), void *arg) {
    uint64_t held = shard->account.held;
    struct offers all = {0};
    if (shard_is_whole(shard)) return;
    for (size_t i = 0; i < p->unit_count; i++) {
        const struct unit *u = &p->units[i];
        if (unit_is_order(u) && ghosts_have(shard, u->key_hash)) *MORE(&all, offer) = (struct offer){.unit = u};
        if (!u->dots_count || !ghosts_have(shard, u->key_hash)) continue;
        for (const struct payload *one = &p->payloads[u->dots_at]; one < &p->payloads[u->dots_at + u->dots_count]; one++)
            *MORE(&all, offer) = (struct offer){one->dot, u, one, false, false};
    }
    if (all.offer_count) qsort(all.offers, all.offer_count, sizeof *all.offers, by_key_and_dot);
    for (size_t from = 0, to = 0; from < all.offer_count; from = to) {
        while (to < all.offer_count && all.offers[to].unit->key_hash == all.offers[from].unit->key_hash) to++;
        refill_key(&(struct offers){.shard = shard, .message = p, .offers = all.offers + from, .offer_count = to - from});
        if (!pause || shard->account.held < held + SLICE_BYTES) continue;
        shard->hooks->merge_ends(shard);
        pause(arg);
        held = shard->account.held;
    }
    mem_free(all.offers);
}

void refills_note(struct shard *shard) { replication_of(shard)->refills.noted = true; }

bool refills_since(const struct shard *shard, uint64_t since, const uint64_t **hashes, size_t *count) {
    const struct refills *r = &replication_of(shard)->refills;
    size_t noted = r->hashes.len / sizeof **hashes;
    if (since > r->count || r->count - since > noted) return false;
    *count = r->count - since;
    *hashes = *count ? (const uint64_t *)(const void *)r->hashes.data + noted - *count : NULL;
    return true;
}

/* ------------------------------------------------------- answers to a fetch */

uint64_t shard_evicted_sum(const struct shard *shard, uint64_t key_hash) {
    uint64_t sum = 0;
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);) sum = (sum + ghost.hash) | 1;
    return sum;
}

/* True if the sender has evicted, or not yet applied, each value that is missing here. Values on the SSD are not missing. */
static bool lacks_all(const struct shard *shard, uint64_t key_hash, const struct parsed *p, const struct vclock *applied) {
    struct dot *theirs = mem_alloc(p->ghost_count * sizeof *theirs);
    struct ghost ghost;
    bool all = true;
    for (size_t i = 0; i < p->ghost_count; i++) theirs[i] = p->ghosts[i].dot;
    qsort(theirs, p->ghost_count, sizeof *theirs, dot_compare);
    for (struct ghost_walk w = ghosts_of(shard, key_hash); all && ghosts_next(shard, &w, &ghost);)
        all = (shard->spill && !ghost.learned) || dot_counter(ghost.dot) > vclock_get(applied, dot_replica(ghost.dot)) ||
              bsearch(&ghost.dot, theirs, p->ghost_count, sizeof *theirs, dot_compare);
    mem_free(theirs);
    return all;
}

/* `lacked` is NULL if the sender does not list what it lacks. */
enum status shard_read_held(struct shard *shard, struct wire_reader *reader, uint64_t key_hash, uint64_t *lacked) {
    shard_assert_held(shard);
    struct parsed p = {.is_fetched = true, .is_logged = lacked != NULL};
    struct vclock applied = {0};
    bool good = read_wholes(shard, reader, &p, false);
    if (good && lacked) wire_read_vclock(reader, &applied);
    good = good && !reader->bad;
    if (good) {
        refill(shard, &p);
        shard->hooks->merge_ends(shard);
    }
    if (good && lacked) *lacked = lacks_all(shard, key_hash, &p, &applied) ? shard_evicted_sum(shard, key_hash) : 0;
    vclock_fini(&applied);
    parsed_fini(&p);
    return good ? STATUS_OK : STATUS_ERR_MALFORMED;
}

enum status shard_read_key(struct shard *shard, struct wire_reader *reader) { return shard_read_held(shard, reader, 0, NULL); }
