/* A B+ tree with counts. Its leaves hold the items. An inner node knows how many items are below each of its children, so a search for a
 * rank adds counts and reads no item.
 *
 *     struct ranked      9 items
 *                           |
 *     inner node         [ 4 items     2 items, key 4     3 items, key 7 ]
 *                           |             |                  |
 *     leaves             [ 1 2 2 3 ]   [ 4 6 ]            [ 7 8 9 ]
 *
 * A node is an array without a header. Its parent keeps what describes it: `width` slots are in use, `count` items are in and below
 * them, and `height` is 0 for a leaf. So a collection of up to 64 items is only one array of pointers. Arrays grow in steps, so a node
 * that is half full costs little more for each item than a full one.
 *
 * A slot of a leaf has the address of an item in its lower 48 bits, and above them the item's weight - 1. So it is just the address if the
 * item is no run, and a leaf without runs has as many items as slots.
 *
 * The key of a child separates it from the child before it: no item before it has a greater key, and no item in it has a smaller one.
 * If 4 is removed above, the key stays 4. If 5 is then inserted as the last item of the first leaf, the key becomes 5. The key of a
 * node's first child is not used, since the key of the node itself says the same.
 *
 * An insertion goes down once, and splits full nodes on its way into halves. If the item goes to the end or the start of a node, the old
 * node stays full instead: items that come in order will fill the new one. A removal joins neighbours that fit into three quarters of a
 * node, so that the next insertion does not split them again.
 * Two neighbours always have more than WIDTH / 2 slots together, which bounds the height. */
#include "core/ranked.h"

#include <string.h>

#include "core/table.h"

#define WIDTH 64u /* most slots of a node */
#define COUNT_MAX ((UINT64_C(1) << 48) - 1)

static struct ranked_child *children(const struct ranked *node) { return node->slots; }
static void **items(const struct ranked *leaf) { return leaf->slots; }
static size_t slot_bytes(const struct ranked *node) { return node->height ? sizeof(struct ranked_child) : sizeof(void *); }
static void *slot(const struct ranked *node, size_t at) { return (char *)node->slots + at * slot_bytes(node); }

#define ADDRESS_BITS 48u
static void *slot_of(const void *item, uint64_t weight) { return (void *)((uintptr_t)item | (uintptr_t)(weight - 1) << ADDRESS_BITS); }
static void *item_of(const void *slot) { return (void *)((uintptr_t)slot & (((uintptr_t)1 << ADDRESS_BITS) - 1)); }
static uint64_t weight_of(const void *slot) { return ((uintptr_t)slot >> ADDRESS_BITS) + 1; }
static bool has_runs(const struct ranked *leaf) { return leaf->count != leaf->width; }

static void add_count(struct ranked *node, uint64_t count) { node->count = (node->count + count) & COUNT_MAX; }
/* Counts the items in or below the slots [from, to). */
static uint64_t count_in(const struct ranked *node, size_t from, size_t to) {
    if (!node->height && !has_runs(node)) return to - from;
    uint64_t count = 0;
    for (; from < to; from++) count += node->height ? children(node)[from].node.count : weight_of(items(node)[from]);
    return count;
}

/* Returns the smallest allocation size of jemalloc that `width` slots fit into. There are four sizes between two powers of two. */
static size_t node_bytes(const struct ranked *node, size_t width) {
    size_t bytes = width * slot_bytes(node), step = 16;
    while (step * 8 < bytes) step *= 2;
    return (bytes + step - 1) & ~(step - 1);
}

static void set_width(struct ranked *node, size_t width, struct mem_account *account) {
    size_t was = node_bytes(node, node->width), bytes = node_bytes(node, width);
    assert(width <= WIDTH);
    node->width = width & 0xff;
    if (bytes == was) return;
    if (bytes) {
        node->slots = mem_retake(account, node->slots, was, bytes);
    } else {
        mem_give(account, node->slots, was);
        node->slots = NULL;
    }
}

/* Makes room for n slots at `at`. The caller fills them, and changes `count`. */
static void open_slots(struct ranked *node, size_t at, size_t n, struct mem_account *account) {
    size_t behind = node->width - at;
    set_width(node, node->width + n, account);
    memmove(slot(node, at + n), slot(node, at), behind * slot_bytes(node));
}
static void close_slots(struct ranked *node, size_t at, size_t n, struct mem_account *account) {
    memmove(slot(node, at), slot(node, at + n), (node->width - at - n) * slot_bytes(node));
    set_width(node, node->width - n, account);
}

/* Moves the slots of one node, from `at` on, to the end of another. */
static void move_slots(struct ranked *from, size_t at, struct ranked *to, struct mem_account *account) {
    size_t n = from->width - at, end = to->width;
    uint64_t count = count_in(from, at, from->width);
    if (!n) return;
    open_slots(to, end, n, account);
    memcpy(slot(to, end), slot(from, at), n * slot_bytes(from));
    close_slots(from, at, n, account);
    add_count(to, count);
    add_count(from, 0 - count);
}

/* Finds the child with the item of this rank, and changes *rank to the rank within the child. Counts are added from the nearer end, since
 * lists are mostly used at their ends. For an insertion `behind` is 1: a rank between two children then belongs to the first one. */
static size_t child_with(const struct ranked *node, uint64_t *rank, unsigned behind) {
    const struct ranked_child *child = children(node);
    size_t at = 0;
    uint64_t before = 0;
    if (*rank <= node->count / 2) {
        while (*rank >= before + child[at].node.count + behind) before += child[at++].node.count;
    } else {
        at = node->width - 1u;
        before = node->count - child[at].node.count;
        while (*rank < before + behind) before -= child[--at].node.count;
    }
    *rank -= before;
    return at;
}

/* Finds the leaf with the item of this rank, and changes *rank to the rank within the leaf. */
static const struct ranked *leaf_with(const struct ranked *node, uint64_t *rank) {
    assert(*rank < node->count);
    while (node->height) node = &children(node)[child_with(node, rank, 0)].node;
    return node;
}

/* The slot of a leaf that has this rank, which becomes the rank within the item. From the nearer end, as in child_with. */
static size_t slot_with(const struct ranked *leaf, uint64_t *rank) {
    size_t at = (size_t)*rank;
    uint64_t before = 0;
    if (!has_runs(leaf)) {
        *rank = 0;
        return at;
    }
    if (*rank <= leaf->count / 2) {
        for (at = 0; at < leaf->width && *rank >= before + weight_of(items(leaf)[at]); at++) before += weight_of(items(leaf)[at]);
    } else {
        for (at = leaf->width, before = leaf->count; *rank < before;) before -= weight_of(items(leaf)[--at]);
    }
    *rank -= before;
    return at;
}

void *ranked_at(const struct ranked *r, uint64_t rank) {
    const struct ranked *leaf = leaf_with(r, &rank);
    return item_of(items(leaf)[slot_with(leaf, &rank)]);
}

struct ranked_run ranked_run_at(const struct ranked *r, uint64_t rank) {
    uint64_t within = rank;
    const struct ranked *leaf = leaf_with(r, &within);
    const void *slot = items(leaf)[slot_with(leaf, &within)];
    return (struct ranked_run){item_of(slot), rank - within, weight_of(slot)};
}

struct ranked_run ranked_end(const struct ranked *r, bool last) {
    const struct ranked *node = r;
    assert(r->count);
    while (node->height) node = &children(node)[last ? node->width - 1 : 0].node;
    const void *slot = items(node)[last ? node->width - 1 : 0];
    return (struct ranked_run){item_of(slot), last ? r->count - weight_of(slot) : 0, weight_of(slot)};
}

void ranked_replace(struct ranked *r, uint64_t rank, void *item) {
    const struct ranked *leaf = leaf_with(r, &rank);
    void **slot = &items(leaf)[slot_with(leaf, &rank)];
    *slot = slot_of(item, weight_of(*slot));
}

/* Returns by how much the weight has grown. */
static uint64_t put_run(struct ranked *node, uint64_t rank, void *run, uint64_t weight) {
    uint64_t more;
    if (node->height) {
        size_t at = child_with(node, &rank, 0);
        more = put_run(&children(node)[at].node, rank, run, weight);
    } else {
        void **slot_at = &items(node)[slot_with(node, &rank)];
        more = weight - weight_of(*slot_at);
        *slot_at = slot_of(run, weight);
    }
    add_count(node, more);
    return more;
}

void ranked_put_run(struct ranked *r, uint64_t rank, void *run, uint64_t weight) {
    assert(weight && weight <= RANKED_WEIGHT_MAX);
    put_run(r, rank, run, weight);
}

/* Returns how many slots a full node keeps when it splits for an insertion at `rank`. A leaf may keep none, since the new item comes
 * into it. An inner node keeps at least one child. */
static size_t kept(const struct ranked *node, uint64_t rank) {
    size_t least = node->height ? 1 : 0;
    if (rank == 0) return least;
    return rank == node->count ? WIDTH - least : WIDTH / 2;
}

static double key_of(const struct ranked_key *key, const void *item) { return key ? key->of(item, key->arg) : 0; }

static void split(struct ranked *parent, size_t at, uint64_t rank, const struct ranked_key *key, struct mem_account *account) {
    open_slots(parent, at + 1, 1, account);
    struct ranked *left = &children(parent)[at].node, *right = &children(parent)[at + 1].node;
    *right = (struct ranked){.height = left->height};
    move_slots(left, kept(left, rank), right, account);
    if (right->height) children(parent)[at + 1].key = children(right)[0].key;
    else if (right->width) children(parent)[at + 1].key = key_of(key, item_of(items(right)[0]));
}

/* Finds the child into which an item at this rank goes, and changes *rank to the rank within it. A full child is split first, unless the
 * item can go to the start of the next child. */
static size_t child_for(struct ranked *node, uint64_t *rank, const struct ranked_key *key, struct mem_account *account) {
    size_t at = child_with(node, rank, 1);
    const struct ranked_child *child = &children(node)[at];
    bool next_takes_it = *rank == child->node.count && at + 1 < node->width && child[1].node.width < WIDTH;
    if (child->node.width == WIDTH && !next_takes_it) split(node, at, *rank, key, account);
    child = &children(node)[at];
    if (*rank <= child->node.count && child->node.width < WIDTH) return at;
    *rank -= child->node.count;
    return at + 1;
}

/* Corrects the keys of children after an item with this key became the first or last one of a child. */
static void move_key(struct ranked *node, size_t at, uint64_t rank, double key) {
    struct ranked_child *child = &children(node)[at];
    if (rank == 0) child->key = key;
    if (rank == child->node.count && at + 1 < node->width) child[1].key = key;
}

static void add_level(struct ranked *root, struct mem_account *account) {
    struct ranked child = *root;
    *root = (struct ranked){.count = child.count, .height = (child.height + 1u) & 0xff};
    open_slots(root, 0, 1, account);
    children(root)[0] = (struct ranked_child){.node = child};
}

void ranked_insert(struct ranked *r, uint64_t rank, void *item, const struct ranked_key *key, struct mem_account *account) {
    ranked_insert_run(r, rank, item, 1, key, account);
}

void ranked_insert_run(struct ranked *r, uint64_t rank, void *item, uint64_t weight, const struct ranked_key *key, struct mem_account *account) {
    assert(rank <= r->count);
    assert(weight && weight <= RANKED_WEIGHT_MAX);
    struct ranked *node = r;
    if (node->width == WIDTH) add_level(node, account);
    while (node->height) {
        size_t at = child_for(node, &rank, key, account);
        move_key(node, at, rank, key_of(key, item));
        add_count(node, weight);
        node = &children(node)[at].node;
    }
    size_t at = slot_with(node, &rank);
    assert(!rank);
    open_slots(node, at, 1, account);
    items(node)[at] = slot_of(item, weight);
    add_count(node, weight);
}

static bool fit(const struct ranked_child *a, const struct ranked_child *b) { return a->node.width + b->node.width <= WIDTH * 3 / 4; }

/* Joins two neighbours. If they are inner nodes, two of their children become neighbours, and are joined too if they fit. */
static void join(struct ranked *parent, size_t at, struct mem_account *account) {
    struct ranked *left = &children(parent)[at].node, *right = &children(parent)[at + 1].node;
    size_t seam = left->width;
    if (right->height) children(right)[0].key = children(parent)[at + 1].key;
    move_slots(right, 0, left, account);
    if (left->height && fit(&children(left)[seam - 1], &children(left)[seam])) join(left, seam - 1, account);
    close_slots(parent, at + 1, 1, account);
}

/* Called after a removal below this child. */
static void tidy(struct ranked *parent, size_t at, struct mem_account *account) {
    struct ranked_child *child = &children(parent)[at];
    if (!child->node.count) close_slots(parent, at, 1, account);
    else if (at > 0 && fit(&child[-1], child)) join(parent, at - 1, account);
    else if (at + 1 < parent->width && fit(child, &child[1])) join(parent, at, account);
}

/* Returns the slot of the item. */
static void *take_out(struct ranked *node, uint64_t rank, struct mem_account *account) {
    void *slot_was;
    if (node->height) {
        size_t at = child_with(node, &rank, 0);
        slot_was = take_out(&children(node)[at].node, rank, account);
        tidy(node, at, account);
    } else {
        size_t at = slot_with(node, &rank);
        slot_was = items(node)[at];
        close_slots(node, at, 1, account);
    }
    add_count(node, 0 - weight_of(slot_was));
    return slot_was;
}

void *ranked_remove(struct ranked *r, uint64_t rank, struct mem_account *account) {
    assert(rank < r->count);
    void *item = item_of(take_out(r, rank, account));
    while (r->height && r->width == 1) {
        struct ranked child = children(r)->node;
        set_width(r, 0, account);
        *r = child;
    }
    return item;
}

struct search {
    double key;
    bool (*below)(const void *item, const void *probe);
    const void *probe;
};

/* True if the place that is searched is in this child or behind it. */
static bool reaches(const struct ranked_child *child, const struct search *s) {
    if (child->key < s->key) return true;
    if (child->key > s->key) return false;
    const struct ranked *node = &child->node;
    while (node->height) node = &children(node)->node;
    return s->below(item_of(items(node)[0]), s->probe);
}

static size_t child_of(const struct ranked *node, const struct search *s) {
    size_t from = 1, end = node->width;
    while (from < end) {
        size_t middle = (from + end) / 2;
        if (reaches(&children(node)[middle], s)) from = middle + 1;
        else end = middle;
    }
    return from - 1;
}

/* A binary search, which prefetches the two items that it may read next. */
static size_t place_in(const struct ranked *leaf, const struct search *s) {
    size_t from = 0, end = leaf->width;
    while (from < end) {
        size_t middle = (from + end) / 2;
        table_fetch(items(leaf)[(from + middle) / 2]);
        if (middle + 1 < end) table_fetch(items(leaf)[(middle + 1 + end) / 2]);
        if (s->below(item_of(items(leaf)[middle]), s->probe)) from = middle + 1;
        else end = middle;
    }
    return from;
}

/* Adds the number of items before the leaf to *rank. */
static const struct ranked *leaf_for(const struct ranked *node, const struct search *s, uint64_t *rank) {
    while (node->height) {
        size_t at = child_of(node, s);
        *rank += at <= node->width / 2u ? count_in(node, 0, at) : node->count - count_in(node, at, node->width);
        node = &children(node)[at].node;
    }
    return node;
}

uint64_t ranked_find(const struct ranked *r, double key, bool (*below)(const void *item, const void *probe), const void *probe) {
    const struct search s = {key, below, probe};
    uint64_t rank = 0;
    const struct ranked *leaf = leaf_for(r, &s, &rank);
    return rank + count_in(leaf, 0, place_in(leaf, &s));
}

struct ranked_place ranked_place_of(const struct ranked *r, const void *item, double key, bool (*below)(const void *item, const void *probe), const void *probe) {
    struct ranked_place place = {0};
    const struct ranked *leaf = leaf_for(r, &(struct search){key, below, probe}, &place.rank);
    size_t at = 0;
    assert(!has_runs(leaf));
    for (size_t line = 0; line < leaf->width; line += 8) table_fetch(&items(leaf)[line]);
    while (at < leaf->width && items(leaf)[at] != item) at++; /* if it is not here, it is the first item of the next leaf */
    place.rank += at;
    if (!at || at + 1 >= leaf->width) return place;
    place.slot = &items(leaf)[at];
    table_fetch(place.slot[-1]);
    table_fetch(place.slot[1]);
    return place;
}

/* Builds a tree of the given height, with as few children as possible, and spreads the items evenly over them. */
static struct ranked build(void *const *from, uint64_t count, unsigned height, const struct ranked_key *key, struct mem_account *account) {
    struct ranked node = {.count = count & COUNT_MAX, .height = height & 0xff};
    uint64_t most = 1; /* items in or below a slot */
    for (unsigned i = 0; i < height; i++) most *= WIDTH;
    open_slots(&node, 0, (count + most - 1) / most, account);
    if (!height) memcpy(node.slots, from, count * sizeof *from);
    for (size_t i = 0; height && i < node.width; i++) {
        uint64_t start = count * i / node.width, end = count * (i + 1) / node.width;
        children(&node)[i] = (struct ranked_child){build(from + start, end - start, height - 1, key, account), key_of(key, from[start])};
    }
    return node;
}

void ranked_build(struct ranked *r, void *const *from, uint64_t count, const struct ranked_key *key, struct mem_account *account) {
    assert(!r->count);
    if (!count) return;
    unsigned height = 0;
    for (uint64_t most = WIDTH; most < count; most *= WIDTH) height++;
    *r = build(from, count, height, key, account);
}

void ranked_fini(struct ranked *r, struct mem_account *account) {
    for (size_t i = 0; r->height && i < r->width; i++) ranked_fini(&children(r)[i].node, account);
    set_width(r, 0, account);
    *r = (struct ranked){0};
}

static void *item_at(struct ranked_walk *walk, uint64_t rank) {
    if (rank - walk->leaf_rank >= walk->leaf_count) {
        uint64_t at = rank;
        const struct ranked *leaf = leaf_with(walk->ranked, &at);
        walk->leaf = items(leaf);
        walk->leaf_rank = rank - at;
        walk->leaf_count = leaf->count;
        assert(!has_runs(leaf));
    }
    return walk->leaf[rank - walk->leaf_rank];
}

void *ranked_next(struct ranked_walk *walk) { return walk->rank < walk->ranked->count ? item_at(walk, walk->rank++) : NULL; }
void *ranked_prev(struct ranked_walk *walk) { return walk->rank > 0 ? item_at(walk, --walk->rank) : NULL; }

uint64_t ranked_bytes(const struct ranked *r, uint64_t *pieces) {
    uint64_t bytes = node_bytes(r, r->width);
    *pieces += bytes != 0;
    for (size_t i = 0; r->height && i < r->width; i++) bytes += ranked_bytes(&children(r)[i].node, pieces);
    return bytes;
}
