#include "lattice/values/pairs.h"

#include "core/big_endian.h"

#define BLOCK_PAIRS_MAX 128U

struct block {
    int64_t base; /* no key is smaller */
    uint8_t count, key_bytes, value_bytes;
    uint8_t bytes[]; /* (key - base | value)*, big-endian */
};

/* ------------------------------------------------------------------- blocks */

static uint8_t bytes_for(uint64_t number) { return (uint8_t)((71 - __builtin_clzll(number | 1)) / 8); }
static size_t width_of(const struct block *b) { return (size_t)b->key_bytes + b->value_bytes; }
static size_t size_of(const struct block *b) { return offsetof(struct block, bytes) + b->count * width_of(b); }
static uint64_t offset_in(const struct block *b, int64_t key) { return (uint64_t)key - (uint64_t)b->base; }
static bool is_after(struct pair a, struct pair b) { return a.key != b.key ? a.key > b.key : a.value > b.value; }

/* Loads the whole word that ends with the number. The block's head makes room for that before the first one. */
static uint64_t number_before(const struct block *b, size_t end, unsigned bytes) {
    return take_big_endian((const uint8_t *)b + offsetof(struct block, bytes) + end - 8, 8) & UINT64_MAX >> (64 - 8 * bytes);
}

static inline struct pair pair_in(const struct block *b, size_t at) {
    size_t end = (at + 1) * width_of(b);
    uint64_t offset = number_before(b, end - b->value_bytes, b->key_bytes);
    return (struct pair){(int64_t)((uint64_t)b->base + offset), number_before(b, end, b->value_bytes)};
}

static void put_pair(struct block *b, size_t at, struct pair pair) {
    put_big_endian(b->bytes + at * width_of(b), offset_in(b, pair.key), b->key_bytes);
    put_big_endian(b->bytes + at * width_of(b) + b->key_bytes, pair.value, b->value_bytes);
}

static bool has_room(const struct block *b, struct pair pair) {
    return b->count < BLOCK_PAIRS_MAX && pair.key >= b->base && bytes_for(offset_in(b, pair.key)) <= b->key_bytes &&
           bytes_for(pair.value) <= b->value_bytes;
}

static void add_block(struct pairs *p, uint64_t rank, const struct pair *sorted, size_t count, struct mem_account *account) {
    assert(count);
    struct block head = {.base = sorted->key, .count = (uint8_t)count};
    uint64_t values = 0;
    for (size_t i = 0; i < count; i++) values |= sorted[i].value;
    head.key_bytes = bytes_for(offset_in(&head, sorted[count - 1].key));
    head.value_bytes = bytes_for(values);
    struct block *b = memcpy(mem_take(account, size_of(&head)), &head, offsetof(struct block, bytes));
    for (size_t i = 0; i < count; i++) put_pair(b, i, sorted[i]);
    p->block_bytes += mem_held(size_of(b));
    ranked_insert_run(&p->blocks, rank, b, count, NULL, account);
}

/* Removes the block at this rank, and returns its number of pairs. They go to `out`, unless that is NULL. */
static size_t take_block(struct pairs *p, uint64_t rank, struct pair *out, struct mem_account *account) {
    struct block *b = ranked_remove(&p->blocks, rank, account);
    size_t count = b->count;
    for (size_t i = 0; out && i < count; i++) out[i] = pair_in(b, i);
    p->block_bytes -= mem_held(size_of(b));
    mem_give(account, b, size_of(b));
    return count;
}

static struct block *resize(struct pairs *p, struct ranked_run run, uint64_t count, struct mem_account *account) {
    struct block *b = run.item;
    size_t was = size_of(b);
    b->count = (uint8_t)count;
    b = mem_retake(account, b, was, size_of(b));
    p->block_bytes += mem_held(size_of(b)) - mem_held(was);
    ranked_put_run(&p->blocks, run.start, b, count);
    return b;
}

/* Joins the blocks before and at this rank if both are sparse. */
static bool join_at(struct pairs *p, uint64_t rank, struct mem_account *account) {
    struct pair all[BLOCK_PAIRS_MAX];
    if (!rank || rank == pairs_count(p)) return false;
    struct ranked_run left = ranked_run_at(&p->blocks, rank - 1);
    if (left.weight + ranked_run_at(&p->blocks, rank).weight > BLOCK_PAIRS_MAX * 3 / 4) return false;
    size_t count = take_block(p, left.start, all, account);
    count += take_block(p, left.start, all + count, account);
    add_block(p, left.start, all, count, account);
    return true;
}

/* ---------------------------------------------------------------- searching */

static bool begins_by(const void *block, const void *pair) { return !is_after(pair_in(block, 0), *(const struct pair *)pair); }

/* Finds the place behind the last pair that is not greater: its block, and the place within it. `p` must not be empty. */
static size_t place_behind(const struct pairs *p, struct pair pair, struct ranked_run *run) {
    uint64_t rank = ranked_find(&p->blocks, 0, begins_by, &pair);
    *run = ranked_run_at(&p->blocks, rank ? rank - 1 : 0);
    size_t from = 0, end = run->weight;
    while (from < end) {
        size_t middle = (from + end) / 2;
        if (is_after(pair_in(run->item, middle), pair))
            end = middle;
        else
            from = middle + 1;
    }
    return from;
}

struct pair pairs_at(const struct pairs *p, uint64_t rank) {
    struct ranked_run run = ranked_run_at(&p->blocks, rank);
    return pair_in(run.item, rank - run.start);
}

uint64_t pairs_until(const struct pairs *p, int64_t key) {
    struct ranked_run run;
    if (!pairs_count(p)) return 0;
    size_t at = place_behind(p, (struct pair){key, UINT64_MAX}, &run);
    return run.start + at;
}

bool pairs_next(const struct pairs *p, uint64_t *rank, struct pair *out) {
    if (*rank >= pairs_count(p)) return false;
    *out = pairs_at(p, (*rank)++);
    while (*rank < pairs_count(p) && !is_after(pairs_at(p, *rank), *out)) ++*rank;
    return true;
}

/* ------------------------------------------------------------------ changes */

/* Encodes a block anew with one more pair, as two blocks if it is full. */
static void rewrite_with(struct pairs *p, uint64_t start, size_t at, struct pair pair, struct mem_account *account) {
    struct pair all[BLOCK_PAIRS_MAX + 1];
    size_t count = pairs_count(p) ? take_block(p, start, all, account) : 0;
    if (at < count) memmove(all + at + 1, all + at, (count - at) * sizeof *all);
    all[at] = pair;
    count++;
    size_t half = count > BLOCK_PAIRS_MAX ? count / 2 : 0;
    if (half) add_block(p, start, all, half, account);
    add_block(p, start + half, all + half, count - half, account);
}

void pairs_add(struct pairs *p, struct pair pair, struct mem_account *account) {
    struct ranked_run run = {0};
    size_t at = pairs_count(p) ? place_behind(p, pair, &run) : 0;
    if (!run.item || !has_room(run.item, pair)) {
        rewrite_with(p, run.start, at, pair, account);
        return;
    }
    struct block *b = resize(p, run, run.weight + 1, account);
    memmove(b->bytes + (at + 1) * width_of(b), b->bytes + at * width_of(b), (run.weight - at) * width_of(b));
    put_pair(b, at, pair);
}

void pairs_remove(struct pairs *p, struct pair pair, struct mem_account *account) {
    struct ranked_run run;
    size_t behind = pairs_count(p) ? place_behind(p, pair, &run) : 0;
    if (!behind || is_after(pair, pair_in(run.item, behind - 1))) return;
    struct block *b = run.item;
    uint64_t left = run.weight - 1;
    if (!left) {
        take_block(p, run.start, NULL, account);
        return;
    }
    memmove(b->bytes + (behind - 1) * width_of(b), b->bytes + behind * width_of(b), (run.weight - behind) * width_of(b));
    resize(p, run, left, account);
    if (left <= BLOCK_PAIRS_MAX / 4 && !join_at(p, run.start, account)) join_at(p, run.start + left, account);
}

void pairs_fini(struct pairs *p, struct mem_account *account) {
    while (pairs_count(p)) take_block(p, pairs_count(p) - 1, NULL, account);
}

uint64_t pairs_bytes(const struct pairs *p) {
    uint64_t pieces = 0;
    return ranked_bytes(&p->blocks, &pieces) + p->block_bytes;
}
