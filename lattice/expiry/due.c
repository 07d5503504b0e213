#include "lattice/expiry/due.h"

#include "core/mem.h"

#define CAP_MIN 4u

static bool is_before(struct due a, struct due b) { return a.at_ms != b.at_ms ? a.at_ms < b.at_ms : a.key_hash < b.key_hash; }

void due_push(struct due_heap *h, struct due due) {
    if (h->count == h->cap) h->items = mem_realloc(h->items, (h->cap = h->cap ? h->cap + h->cap / 2 : CAP_MIN) * sizeof *h->items);
    size_t at = h->count++;
    for (; at && is_before(due, h->items[(at - 1) / 2]); at = (at - 1) / 2) h->items[at] = h->items[(at - 1) / 2];
    h->items[at] = due;
}

static void sink(struct due_heap *h, struct due due) {
    size_t at = 0, child;
    while ((child = 2 * at + 1) < h->count) {
        if (child + 1 < h->count && is_before(h->items[child + 1], h->items[child])) child++;
        if (!is_before(h->items[child], due)) break;
        h->items[at] = h->items[child];
        at = child;
    }
    h->items[at] = due;
}

bool due_pop(struct due_heap *h, int64_t now_ms, struct due *out) {
    if (!h->count || h->items[0].at_ms > now_ms) return false;
    *out = h->items[0];
    struct due last = h->items[--h->count];
    if (h->count) {
        sink(h, last);
    } else {
        mem_free(h->items);
        *h = (struct due_heap){.is_cut = h->is_cut, .cut_ms = h->cut_ms};
    }
    return true;
}

/* Entries with equal times stay together, since the heap is cut at a time. */
void due_cut(struct due_heap *h, int64_t now_ms, size_t more) {
    struct due_heap first = {.is_cut = h->is_cut, .cut_ms = h->cut_ms};
    struct due last = {INT64_MIN, 0}, due;
    while (due_pop(h, more ? INT64_MAX : last.at_ms, &due)) {
        if (first.count && !is_before(last, due)) continue;
        due_push(&first, last = due);
        more -= more && due.at_ms > now_ms;
    }
    if (h->count && due_covers(&first, last.at_ms)) {
        first.is_cut = true;
        first.cut_ms = last.at_ms;
    }
    first.kept = first.count;
    due_fini(h);
    *h = first;
}

void due_fini(struct due_heap *h) {
    mem_free(h->items);
    *h = (struct due_heap){0};
}
