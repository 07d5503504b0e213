#include "core/relocate.h"

void *relocate_plain(struct relocator *r, void *item, void *unused) { return (void)unused, relocate(r, item); }

bool relocate_table(struct relocator *r, struct table *t, size_t *at, item_relocate *each, void *arg) {
    if (!*at) {
        t->slots = relocate(r, t->slots);
        t->notes = relocate(r, t->notes);
    }
    for (void *item; (item = table_next(t, at));) {
        void *fresh = each(r, item, arg);
        if (fresh != item) table_replace_at(t, *at - 1, fresh);
        if (r->left <= 0) return false;
    }
    return true;
}

/* Relocates the nodes that begin at this rank. Returns the rank behind its leaf. */
static uint64_t relocate_path(struct relocator *r, struct ranked *node, uint64_t rank) {
    for (uint64_t start = 0;;) {
        if (start == rank) node->slots = relocate(r, node->slots);
        if (!node->height) return start + node->count;
        struct ranked_child *child = node->slots;
        for (; rank >= start + child->node.count; child++) start += child->node.count;
        node = &child->node;
    }
}

bool relocate_ranked(struct relocator *r, struct ranked *order, size_t *at, item_relocate *each, void *arg) {
    for (uint64_t leaf_end = 0; *at < order->count;) {
        if (*at >= leaf_end) leaf_end = relocate_path(r, order, *at);
        struct ranked_run run = ranked_run_at(order, *at);
        void *fresh = each(r, run.item, arg);
        if (fresh != run.item) ranked_replace(order, run.start, fresh);
        *at = run.start + run.weight;
        if (r->left <= 0) return false;
    }
    return true;
}

bool relocate_sorted(struct relocator *r, struct sorted *s, size_t *at) {
    if (!*at) s->pages = relocate(r, s->pages);
    while (s->pages && *at < (size_t)1 << s->bits) {
        struct sorted_page *page = &s->pages[(*at)++];
        page->records = relocate(r, page->records);
        if (r->left <= 0) return false;
    }
    return true;
}
