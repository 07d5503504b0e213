#include "lattice/storage/runs.h"

#include <assert.h>
#include <limits.h>
#include <math.h>
#include <stdlib.h>

#include "lattice/storage/state.h"

static bool is_run(const void *item) { return form_of(item) == FORM_RUN; }

/* Compares the first or the last element of an item of an order with a name. If all elements of a run were removed, the one that was
 * removed last. */
static int compare_first(const void *item, const struct run_probe *probe) {
    const struct run *run = item;
    return is_run(item) ? run_compare(run, run->live ? run_place(run, 0) : run->from, probe) : bytes_compare(field_name(item), probe->name);
}
static int compare_last(const void *item, const struct run_probe *probe) {
    const struct run *run = item;
    return is_run(item) && run->live ? run_compare(run, run_place(run, run->live - 1u), probe) : compare_first(item, probe);
}
static bool starts_upto(const void *item, const void *probe) { return compare_first(item, probe) <= 0; }

/* The place of a name in an order. */
struct spot {
    uint64_t rank;
    struct ranked_run near; /* the item that has the name, or one beside it */
    bool inside;            /* the name is in `near`, which is a run, or between two of its elements */
    unsigned place;         /* in the run; UINT_MAX if the name is not there */
};

/* True if the name belongs before all elements or behind them. *spot is then that end. */
static bool is_outside(const struct ranked *order, const struct run_probe *probe, struct spot *spot) {
    *spot = (struct spot){.rank = order->count, .place = UINT_MAX};
    if (!order->count) return true;
    spot->near = ranked_end(order, true);
    if (compare_last(spot->near.item, probe) < 0) return true;
    spot->near = ranked_end(order, false);
    spot->rank = 0;
    return compare_first(spot->near.item, probe) > 0;
}

static struct spot spot_within(const struct ranked *order, const struct run_probe *probe) {
    struct spot spot = {.rank = ranked_find(order, NAN, starts_upto, probe), .place = UINT_MAX};
    spot.near = ranked_run_at(order, spot.rank - 1);
    if (is_run(spot.near.item)) {
        const struct run *run = spot.near.item;
        unsigned below = run_find(run, probe, &spot.place);
        spot.inside = spot.place != UINT_MAX || below < run->live;
        if (spot.inside) spot.rank = spot.near.start + below;
    } else if (bytes_equal(field_name(spot.near.item), probe->name)) {
        spot.rank--;
    }
    return spot;
}

/* Lists and streams are mostly used at their ends, so those are compared first. */
static struct spot spot_of(const struct ranked *order, struct bytes name) {
    struct run_probe probe = run_probe(name);
    struct spot spot;
    return is_outside(order, &probe, &spot) ? spot : spot_within(order, &probe);
}

#define NOT_COMPARED INT_MIN

/* Compares the element that has this rank with a name. NOT_COMPARED: it is in no run, or its run is not settled. */
static int compare_at(const struct ranked *order, uint64_t rank, const struct run_probe *probe, struct in_run *out) {
    struct ranked_run at = ranked_run_at(order, rank);
    struct run *run = at.item;
    if (!is_run(run) || run->live != at.weight) return NOT_COMPARED;
    *out = in_run(run, run_place(run, (unsigned)(rank - at.start)));
    return run_compare(run, out->place, probe);
}

/* Deltas name neighbours one after another. False: the name does not belong beside the last one. Else *is_there says whether it is there. */
static bool find_beside(struct part *part, const struct run_probe *probe, struct in_run *out, bool *is_there) {
    uint64_t last = part->order->count - 1, rank = part->last_rank < last ? part->last_rank : last;
    int first = compare_at(part->order, rank, probe, out), second = first;
    if (first == NOT_COMPARED) return false;
    if (first) {
        rank += first < 0 ? 1 : UINT64_MAX;
        second = rank <= last ? compare_at(part->order, rank, probe, out) : NOT_COMPARED;
        if (second == NOT_COMPARED || (second && (second < 0) == (first < 0))) return false;
    }
    part->last_rank = (uint32_t)rank;
    *is_there = !second;
    return true;
}

bool runs_find(const struct part *part, struct bytes name, struct in_run *out) {
    struct part *hinted = (struct part *)(uintptr_t)part;
    struct run_probe probe = run_probe(name);
    struct spot spot;
    bool is_there;
    if (is_outside(part->order, &probe, &spot)) return false;
    if (find_beside(hinted, &probe, out, &is_there)) return is_there;
    spot = spot_within(part->order, &probe);
    hinted->last_rank = (uint32_t)spot.rank;
    if (spot.place == UINT_MAX) return false;
    *out = in_run(spot.near.item, spot.place);
    return true;
}

static bool run_has_hash(const struct shard *shard, enum kind kind, struct run *run, uint64_t hash, struct in_run *out) {
    for (unsigned place = run->from; place < run->count; place++) {
        *out = in_run(run, place);
        if (run_has(run, place) && shard_field_hash(shard, kind, run_name(run, place, out->name)) == hash) return true;
    }
    return false;
}

/* Looks at both ends first, since elements are mostly removed there. */
bool runs_find_hash(const struct shard *shard, const struct part *part, uint64_t hash, struct in_run *out) {
    for (uint64_t from = 0, to = part->order->count, left = 1; from < to; left = !left) {
        struct ranked_run at = ranked_run_at(part->order, left ? from : to - 1);
        if (is_run(at.item) && run_has_hash(shard, part->kind, at.item, hash, out)) return true;
        if (left) from = at.start + at.weight;
        else to = at.start;
    }
    return false;
}

/* -------------------------------------------------------------------- adding
 * Elements are poured into a run until it is full, and then into a new one beside it. */

struct pour {
    struct shard *shard;
    struct ranked *order;
    struct run *run; /* NULL: the next element begins a new one, */
    uint64_t rank;   /* whose first element gets this rank. Else that of the run's first element */
    bool back, timed;
};

static void end_pour(struct pour *p) {
    if (!p->run) return;
    ranked_put_run(p->order, p->rank, p->run, p->run->live);
    if (!p->back) p->rank += p->run->live;
    p->run = NULL;
}

static void pour(struct pour *p, const struct run_write *w) {
    struct mem_account *account = &p->shard->account;
    if (p->run && run_append(&p->run, w, account)) return;
    if (p->run) run_close(&p->run, account);
    end_pour(p);
    p->run = run_new(p->timed, w, account);
    p->run->back = p->back;
    ranked_insert_run(p->order, p->rank, p->run, 1, NULL, account);
}

/* Writes `between`, if it is not NULL, and the elements from a place on behind the others of a run. The run keeps its rank in the order. */
static void pour_rest(struct shard *shard, struct ranked *order, const struct spot *spot, unsigned place, const struct run_write *between) {
    uint8_t copied[RUN_BYTES_MAX] __attribute__((aligned(16))), name[RUN_NAME_MAX];
    struct run *run = spot->near.item;
    const struct run *copy = memcpy(copied, run, run->bytes);
    struct pour p = {.shard = shard, .order = order, .run = run, .rank = spot->near.start, .back = run->back, .timed = run->timed};
    bool full = run->bytes > RUN_BYTES_MAX * 3 / 4;
    run_cut(run, place);
    assert(run->live);
    if (between) pour(&p, between);
    if (full || !between) end_pour(&p); /* the rest gets a run of its own */
    for (; place < copy->count; place++) {
        struct run_write w = run_read(copy, place, name);
        if (run_has(copy, place)) pour(&p, &w);
    }
    end_pour(&p);
}

/* The place in the run from which on all elements belong behind the spot, or, in a run that goes backwards, before it. */
static unsigned place_behind(const struct spot *spot) {
    const struct run *run = spot->near.item;
    unsigned place = run_place(run, (unsigned)(spot->rank - spot->near.start));
    return run->back ? place + 1 : place;
}

/* Adds the element to a run that ends, or begins, where it belongs. A run with one element can still become one that goes backwards. */
static bool extend(struct shard *shard, struct ranked *order, struct ranked_run at, bool back, const struct run_write *w, struct in_run *out) {
    struct run *run = at.item;
    if (!is_run(run) || (run->back != back && run->count > 1)) return false;
    run->back = back;
    bool added = run_append(&run, w, &shard->account);
    if (!added) run_close(&run, &shard->account);
    if (added || run != at.item) ranked_put_run(order, at.start, run, run->live);
    *out = in_run(run, run->count - 1u);
    return added;
}

void runs_add(struct shard *shard, struct part *part, uint64_t rank, const struct run_write *w, struct in_run *out) {
    struct ranked *order = part->order;
    bool at_end = order->count && (rank == 0 || rank == order->count);
    struct spot spot = at_end ? (struct spot){.rank = rank, .near = ranked_end(order, rank), .place = UINT_MAX} : spot_of(order, w->name);
    assert(spot.place == UINT_MAX);
    if (spot.inside) {
        pour_rest(shard, order, &spot, place_behind(&spot), w);
        bool found = runs_find(part, w->name, out);
        assert(found);
        (void)found;
        return;
    }
    if (spot.rank > 0 && extend(shard, order, spot.near, false, w, out)) return;
    if (spot.rank < order->count && extend(shard, order, spot.rank ? ranked_run_at(order, spot.rank) : spot.near, true, w, out)) return;
    struct run *run = run_new(part->kind == KIND_ENTRY, w, &shard->account);
    ranked_insert_run(order, spot.rank, run, 1, NULL, &shard->account);
    *out = in_run(run, 0);
}

void runs_join_order(struct shard *shard, struct part *part, struct field *field) {
    struct spot spot = spot_of(part->order, field_name(field));
    if (spot.inside) pour_rest(shard, part->order, &spot, place_behind(&spot), NULL);
    ranked_insert(part->order, spot.rank, field, NULL, &shard->account);
}

/* ------------------------------------------------------------------ removing */

static void settle(struct shard *shard, struct ranked *order, struct run *run, uint64_t start) {
    if (run->live) {
        ranked_put_run(order, start, run, run->live);
        return;
    }
    ranked_remove(order, start, &shard->account);
    run_free(run, &shard->account);
}

static uint64_t start_of(const struct ranked *order, const struct run *run) {
    struct ranked_run at = ranked_end(order, false);
    if (at.item != run) at = ranked_end(order, true);
    if (at.item == run) return at.start;
    uint8_t name[RUN_NAME_MAX];
    struct run_probe probe = run_probe(run_name(run, run->live ? run_place(run, 0) : run->from, name));
    at = ranked_run_at(order, ranked_find(order, NAN, starts_upto, &probe) - 1);
    assert(at.item == run);
    return at.start;
}

void runs_settle(struct shard *shard, struct part *part, struct run *run) { settle(shard, part->order, run, start_of(part->order, run)); }

void runs_settle_all(struct shard *shard, struct part *part) {
    for (uint64_t rank = 0; rank < part->order->count;) {
        struct ranked_run at = ranked_run_at(part->order, rank);
        struct run *run = at.item;
        rank += is_run(run) ? run->live : 1;
        if (is_run(run) && run->live != at.weight) settle(shard, part->order, run, at.start);
    }
}

void runs_free(struct shard *shard, struct part *part) {
    for (uint64_t rank = 0; rank < part->order->count;) {
        struct ranked_run at = ranked_run_at(part->order, rank);
        if (is_run(at.item)) run_free(at.item, &shard->account);
        rank = at.start + at.weight;
    }
}

struct field *runs_take_out(struct shard *shard, struct part *part, const struct in_run *from, uint64_t hash) {
    struct view view;
    uint8_t text[RUN_NAME_MAX];
    struct bytes name = run_name(from->run, from->place, text);
    void *field = packed_new(name, run_view(from->run, from->place, &view), NULL, &shard->account);
    table_insert(&part->elements, hash, field, &shard->account);
    run_drop(from->run, from->place);
    runs_settle(shard, part, from->run);
    return field;
}

/* ------------------------------------------------------------------- walking */

struct field *part_next(struct part_walk *w) {
    struct field *field = table_next(&w->part->elements, &w->at);
    if (field || !kind_has_runs(w->part->kind)) return field;
    for (;;) {
        struct run *run = w->in.run;
        while (run && ++w->in.place < run->count)
            if (run_has(run, w->in.place)) return (struct field *)&w->in;
        if (w->rank >= w->part->order->count) return NULL;
        struct ranked_run at = ranked_run_at(w->part->order, w->rank);
        w->rank = at.start + at.weight;
        run = is_run(at.item) ? at.item : NULL;
        w->in = in_run(run, run ? run->from - 1u : 0);
    }
}

uint64_t order_below(const struct ranked *order, struct bytes name) { return spot_of(order, name).rank; }

static struct field *element_at(const struct ranked_run *at, uint64_t rank) {
    static _Thread_local struct in_run shown[ORDER_SHOWN];
    static _Thread_local unsigned next;
    if (!is_run(at->item)) return at->item;
    struct in_run *in = &shown[next++ % ORDER_SHOWN];
    *in = in_run(at->item, run_place(at->item, (unsigned)(rank - at->start)));
    return (struct field *)in;
}

struct field *order_at(const struct ranked *order, uint64_t rank) {
    struct ranked_run at = rank == 0 || rank + 1 == order->count ? ranked_end(order, rank) : ranked_run_at(order, rank);
    return element_at(&at, rank);
}

struct field *order_find(const struct ranked *order, struct bytes name) {
    uint64_t rank = order_below(order, name);
    struct field *field = rank < order->count ? order_at(order, rank) : NULL;
    return field && bytes_equal(field_name(field), name) ? field : NULL;
}

static struct field *step_to(struct order_walk *walk, uint64_t rank) {
    if (rank - walk->at.start >= walk->at.weight) walk->at = ranked_run_at(walk->order, rank);
    return element_at(&walk->at, rank);
}

struct field *order_next(struct order_walk *walk) { return walk->rank < walk->order->count ? step_to(walk, walk->rank++) : NULL; }
struct field *order_prev(struct order_walk *walk) { return walk->rank > 0 ? step_to(walk, --walk->rank) : NULL; }

uint64_t order_skip_others(struct order_walk *walk, bool back, struct bytes value) {
    uint64_t rank = walk->rank - back;
    if (rank >= walk->order->count || rank - walk->at.start < walk->at.weight) return 0;
    walk->at = ranked_run_at(walk->order, rank);
    if (!is_run(walk->at.item) || run_may_hold(walk->at.item, value)) return 0;
    uint64_t count = back ? rank + 1 - walk->at.start : walk->at.start + walk->at.weight - rank;
    walk->rank += back ? -count : count;
    return count;
}

/* ------------------------------------------------------- names of known hashes */

static int by_element(const void *a, const void *b) {
    const struct sought *x = a, *y = b;
    return element_name_compare(&x->element, &y->element);
}

/* The first element with this hash, or with the next one. */
static size_t first_with(const struct sought *all, size_t count, uint64_t hash) {
    size_t from = 0, end = count;
    while (from < end) {
        size_t middle = (from + end) / 2;
        if (all[middle].element.field_hash < hash) from = middle + 1;
        else end = middle;
    }
    return from;
}

static void copy_name(const struct sought *s, const struct field *field, uint8_t *room) {
    struct bytes name = field_name(field);
    if (name.len <= RUN_NAME_MAX) *s->name = bytes_of(memcpy(room, name.data, name.len), name.len);
}

static void find_in_small(const struct shard *shard, const struct key *key, const struct sought *all, size_t count, uint8_t *room) {
    for (size_t i = 0; i < count; i++) {
        const struct field *field = small_by_hash(shard, key, all[i].element.field_hash);
        if (field) copy_name(&all[i], field, room + i * RUN_NAME_MAX);
    }
}

/* Looks for elements of one part. */
static void find_in_part(const struct shard *shard, const struct part *part, const struct sought *all, size_t count, uint8_t *room) {
    struct part_walk walk = {.part = part};
    size_t left = count;
    for (struct field *field; left && (field = part_next(&walk));) {
        uint64_t hash = field_hash(shard, field, part->kind);
        for (size_t i = first_with(all, count, hash); i < count && all[i].element.field_hash == hash; i++, left--)
            copy_name(&all[i], field, room + i * RUN_NAME_MAX);
    }
}

void *names_find(const struct shard *shard, struct sought *all, size_t count) {
    uint8_t *room = mem_alloc(count * RUN_NAME_MAX + 1);
    if (count) qsort(all, count, sizeof *all, by_element);
    for (size_t from = 0, to; from < count; from = to) {
        struct element_name first = all[from].element;
        enum kind kind = kind_of(first.field_hash);
        for (to = from; to < count && all[to].element.key_hash == first.key_hash && kind_of(all[to].element.field_hash) == kind; to++)
            *all[to].name = bytes_of(room, 0);
        const struct key *key = shard_key_by_hash(shard, first.key_hash);
        const struct part *part = key && !is_small(key) ? key_part(key, kind) : NULL;
        if (key && is_small(key)) find_in_small(shard, key, all + from, to - from, room + from * RUN_NAME_MAX);
        if (part) find_in_part(shard, part, all + from, to - from, room + from * RUN_NAME_MAX);
    }
    return room;
}
