/* Lists objects, and sends one request for each of many objects.
 *
 * Some stores list new objects late, but GET and HEAD always find them. So after a list was read, the end of each row
 * (a numbered series of objects, see layout.h) is looked for by name. Example: segment 7 is the last one listed. HEAD
 * asks for 8, then 10, then 14, with steps that double until an object is missing. Then the gap is halved until the
 * end is found. That takes few requests, even if the writer adds segments meanwhile.
 *
 * A listing of segments may have bounds (bounds.h). If a page ends outside them, the next one begins at the next segment that is wanted.
 *
 * The list has every object that existed when it began, and may have newer ones. */
#include <stdio.h>
#include <stdlib.h>

#include "persist/archive/state.h"

struct row {
    char key[LAYOUT_KEY_BYTES]; /* the key of one object of the row */
    uint64_t begin, next;       /* the objects [begin, next) exist but were not listed */
    uint64_t missing;           /* this object does not exist; UINT64_MAX: no missing one is known */
    uint64_t step;
};

struct rows {
    struct row *rows;
    size_t count, cap;
    struct sweep sweep;
    bool ends_known; /* all ends are known, and now the sizes are requested */
};

static void forget_rows(struct listing *l) {
    if (l->beyond) sweep_fini(&l->beyond->sweep);
    if (l->beyond) mem_free(l->beyond->rows);
    mem_free(l->beyond);
    l->beyond = NULL;
}

/* ------------------------------------------------------------------- pages */

void listing_begin(struct archive *a, struct listing *l, const struct store *store, const char *prefix) {
    forget_rows(l);
    l->count = 0;
    l->paging = true;
    l->is_poll = l->takes_one_page = l->has_gap = false;
    bounds_fini(&l->bounds);
    store_cursor_fini(&l->cursor);
    fetch_begin(a, &l->fetch, store, STORE_LIST, prefix);
    l->fetch.request.limit = a->config.page_names;
    l->fetch.cursor = &l->cursor;
}

void listing_begin_exact(struct archive *a, struct listing *l, const struct store *store, const char *prefix, const char *first) {
    listing_begin(a, l, store, prefix);
    l->beyond = mem_zero(1, sizeof *l->beyond);
    snprintf(l->first, sizeof l->first, "%s", first ? first : "");
}

void listing_begin_row(struct archive *a, struct listing *l, const struct store *store, const char *first, bool exact) {
    char prefix[LAYOUT_KEY_BYTES];
    snprintf(prefix, sizeof prefix, "%s", first);
    *(strrchr(prefix, '/') + 1) = 0;
    if (exact) listing_begin_exact(a, l, store, prefix, first);
    else listing_begin(a, l, store, prefix);
}

void listing_start_after(struct listing *l, const char *key) {
    store_cursor_fini(&l->cursor);
    buf_put_str(&l->cursor.after, key);
    store_cursor_ask(&l->cursor, &l->fetch.request);
}

void listing_keep_within(struct listing *l, const struct bounds *bounds) { bounds_copy(&l->bounds, bounds); }

/* No object of ours has a longer name. */
void listing_add(struct listing *l, struct bytes key, uint64_t size) {
    if (key.len >= LAYOUT_KEY_BYTES) return;
    if (l->count == l->cap) {
        l->cap = l->cap ? l->cap * 2 : 16;
        l->keys = mem_realloc(l->keys, l->cap * sizeof *l->keys);
    }
    struct listed *item = &l->keys[l->count++];
    memcpy(item->key, key.data, key.len);
    item->key[key.len] = 0;
    item->size = size;
}

bool listing_has(const struct listing *l, struct bytes key) {
    for (size_t i = 0; i < l->count; i++)
        if (bytes_equal(key, bytes_str(l->keys[i].key))) return true;
    return false;
}

/* Chooses where the next page begins. False: the listing ends here. A store with short pages is followed until it has sent a page's worth. */
static bool go_on(struct archive *a, struct listing *l) {
    struct replica_id writer = {0};
    uint64_t number;
    char after[LAYOUT_KEY_BYTES];
    bool is_segment = l->count && layout_read_segment_key(bytes_str(l->keys[l->count - 1].key), &writer, &number);
    bool is_long = l->count >= a->config.page_names, goes_on = true;
    enum bounds_place place = is_segment ? bounds_place_of(&l->bounds, writer, number) : BOUNDS_WITHIN;
    bool ends = is_long && l->takes_one_page && (place != BOUNDS_WITHIN || !l->is_poll);
    if (!l->fetch.request.count || (!ends && (place == BOUNDS_WITHIN || (place == BOUNDS_BEYOND && !is_long)))) return true;
    if (!l->has_gap && (ends || place == BOUNDS_BEYOND)) l->has_gap = true, l->gap_at = writer;
    if (ends) return false;
    if (place == BOUNDS_BELOW) bounds_start(&l->bounds, writer, after);
    else goes_on = bounds_next(&l->bounds, writer, after);
    if (goes_on) listing_start_after(l, after);
    return goes_on;
}

static bool pages_over(struct archive *a, struct listing *l) {
    while (fetch_over(a, &l->fetch)) {
        const struct store_request *r = &l->fetch.request;
        for (size_t i = 0; i < r->count; i++) listing_add(l, r->entries[i].key, r->entries[i].size);
        if (!r->more || !go_on(a, l)) return true;
        fetch_next_page(a, &l->fetch);
    }
    return false;
}

static bool is_beyond_bounds(const struct listing *l, const char *key) {
    struct replica_id writer;
    uint64_t number;
    return layout_read_segment_key(bytes_str(key), &writer, &number) && bounds_place_of(&l->bounds, writer, number) == BOUNDS_BEYOND;
}

void listing_drop_below_bounds(struct listing *l) {
    struct replica_id writer;
    uint64_t number;
    size_t kept = 0;
    for (size_t i = 0; i < l->count; i++) {
        bool is_below = layout_read_segment_key(bytes_str(l->keys[i].key), &writer, &number) && number < bounds_of(&l->bounds, writer).first;
        if (!is_below || search_is_newest(l, i, &writer, &number)) l->keys[kept++] = l->keys[i];
    }
    l->count = kept;
}

/* -------------------------------------------------------------------- rows */

/* Keys come in order, so the last key of a row replaces the ones before it. */
static void add_row(struct rows *b, const char *key, uint64_t begin) {
    if (b->count && layout_same_row(b->rows[b->count - 1].key, key)) b->count--;
    if (b->count == b->cap) {
        b->cap = b->cap ? b->cap * 2 : 16;
        b->rows = mem_realloc(b->rows, b->cap * sizeof *b->rows);
    }
    struct row *row = &b->rows[b->count++];
    *row = (struct row){.begin = begin, .next = begin, .missing = UINT64_MAX, .step = 1};
    snprintf(row->key, sizeof row->key, "%s", key);
}

static void find_rows(struct listing *l) {
    bool first_listed = !*l->first;
    uint64_t number;
    for (size_t i = 0; i < l->count; i++) {
        const char *key = l->keys[i].key;
        if (!layout_read_row_key(key, &number)) continue;
        first_listed = first_listed || layout_same_row(key, l->first);
        add_row(l->beyond, key, number + 1);
        if (is_beyond_bounds(l, key)) l->beyond->count--;
    }
    if (!first_listed && layout_read_row_key(l->first, &number)) add_row(l->beyond, l->first, number);
}

/* The number to check next: whether this object exists tells where the end is. */
static uint64_t probe_of(const struct row *row) {
    return row->missing == UINT64_MAX ? row->next + (row->step - 1) : row->next + (row->missing - row->next) / 2;
}

static void ask(struct rows *b, const struct row *row, uint64_t number) {
    char key[LAYOUT_KEY_BYTES];
    layout_row_key(key, row->key, number);
    listing_add(&b->sweep.items, bytes_str(key), 0);
}

/* Asks for one object of each row whose end is not known. False: all ends are known. */
static bool ask_for_ends(struct archive *a, struct rows *b) {
    sweep_begin(&b->sweep);
    for (size_t i = 0; i < b->count; i++)
        if (b->rows[i].next < b->rows[i].missing) ask(b, &b->rows[i], probe_of(&b->rows[i]));
    a->progress = true;
    return b->sweep.items.count > 0;
}

static void take_answers(struct rows *b) {
    const struct listed *answer = b->sweep.items.keys;
    for (size_t i = 0; i < b->count; i++) {
        struct row *row = &b->rows[i];
        if (row->next >= row->missing) continue;
        uint64_t number = probe_of(row);
        if (answer++->size == SWEEP_MISSING) {
            row->missing = number;
        } else {
            row->next = number + 1;
            row->step *= 2;
        }
    }
}

static void ask_for_sizes(struct archive *a, struct rows *b) {
    sweep_begin(&b->sweep);
    for (size_t i = 0; i < b->count; i++)
        for (uint64_t number = b->rows[i].begin; number < b->rows[i].next; number++) ask(b, &b->rows[i], number);
    b->ends_known = true;
    a->progress = true;
}

static int compare_listed(const void *x, const void *y) { return strcmp(((const struct listed *)x)->key, ((const struct listed *)y)->key); }

static void take_sizes(struct listing *l) {
    const struct listing *found = &l->beyond->sweep.items;
    for (size_t i = 0; i < found->count; i++)
        if (found->keys[i].size != SWEEP_MISSING) listing_add(l, bytes_str(found->keys[i].key), found->keys[i].size);
    if (l->count) qsort(l->keys, l->count, sizeof *l->keys, compare_listed);
}

bool listing_over(struct archive *a, struct listing *l) {
    struct rows *b = l->beyond;
    if (l->paging && !pages_over(a, l)) return false;
    if (l->takes_one_page && l->has_gap) forget_rows(l), b = NULL;
    if (l->paging && b) {
        find_rows(l);
        if (!ask_for_ends(a, b)) forget_rows(l);
    }
    l->paging = false;
    while ((b = l->beyond) && sweep_over(a, &b->sweep, l->fetch.store, STORE_HEAD, NULL)) {
        if (!b->ends_known) take_answers(b);
        if (b->ends_known) {
            take_sizes(l);
            forget_rows(l);
        } else if (!ask_for_ends(a, b)) {
            ask_for_sizes(a, b);
        }
    }
    if (!l->beyond && !l->is_poll && l->bounds.count) listing_drop_below_bounds(l);
    return !l->beyond;
}

void listing_fini(struct listing *l) {
    forget_rows(l);
    fetch_fini(&l->fetch);
    store_cursor_fini(&l->cursor);
    bounds_fini(&l->bounds);
    mem_free(l->keys);
    *l = (struct listing){0};
}

/* ------------------------------------------------------------------ sweeps */

#define PURGE_BYTES (1u << 20)

void sweep_begin(struct sweep *s) { s->items.count = s->asked = s->visited = 0; }

uint64_t sweep_bytes(const struct sweep *s) {
    uint64_t bytes = 0;
    for (size_t i = s->visited; i < s->asked; i++) bytes += s->items.keys[i].size;
    return bytes;
}

bool sweep_over(struct archive *a, struct sweep *s, const struct store *store, enum store_op op,
                void (*visit)(struct archive *a, const struct listed *item, struct fetch *f)) {
    for (; s->visited < s->items.count; s->visited++) {
        for (; s->asked < s->items.count && s->asked < s->visited + AT_ONCE; s->asked++) {
            const struct listed *item = &s->items.keys[s->asked];
            struct fetch *f = &s->slots[s->asked % AT_ONCE];
            if (op == STORE_GET && s->asked > s->visited && sweep_bytes(s) + item->size > archive_ahead_bytes(a)) break;
            if (op == STORE_GET) fetch_get(a, f, store, item->key, 0, 0, item->size);
            else fetch_begin(a, f, store, op, item->key);
        }
        for (size_t i = s->visited; i < s->asked; i++) fetch_over(a, &s->slots[i % AT_ONCE]);
        struct fetch *f = &s->slots[s->visited % AT_ONCE];
        if (!fetch_over(a, f)) return false;
        if (op == STORE_HEAD) s->items.keys[s->visited].size = f->request.result == STORE_DONE ? f->request.size : SWEEP_MISSING;
        if (f->request.result == STORE_REFUSED) s->items.count = s->asked; /* objects are deleted in order, so the rest stays too */
        if (visit) visit(a, &s->items.keys[s->visited], f);
        bool is_large = f->request.data.len > archive_ahead_bytes(a) && f->request.data.len > PURGE_BYTES;
        fetch_fini(f);
        if (is_large) mem_purge(); /* else the allocator keeps the pages of several such objects */
    }
    return true;
}

void sweep_fini(struct sweep *s) {
    for (uint32_t i = 0; i < AT_ONCE; i++) fetch_fini(&s->slots[i]);
    listing_fini(&s->items);
}
