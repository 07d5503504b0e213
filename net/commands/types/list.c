/* Lists. An item is an element whose name is its position (lattice/values/position.h), so access by index takes O(log n).
 *
 * Merging. Items that are pushed concurrently are all there afterwards, those of each node together. A pop removes the items that its node
 * knew. So if two nodes pop at the same moment, both may get the same item. LSET replaces an item at its place: if it is popped at the same
 * time, the new item stays. */
#include "core/minmax.h"
#include "net/engine/command.h"
#include "net/engine/reply_limit.h"
#include "net/engine/slices.h"
#include "net/commands/types/take.h"

/* Finds the list argv[arg]. Returns false after the error WRONGTYPE. */
static bool list_at(struct call *call, size_t arg, struct place *place) {
    *place = call_place(call, call->argv[arg]);
    return call_expects(call, place, KEY_LIST);
}

static uint64_t length_of(const struct place *place) { return place->key ? key_field_count(place->key, KEY_LIST) : 0; }
static uint64_t whole_length_of(const struct place *place) { return length_of(place) + partial_lacked_count(place->shard, place->ref.hash); }

static struct bytes text_of(const struct place *place, const struct field *item, struct scratch *scratch) {
    return field_value(place->shard, KEY_LIST, item, scratch);
}

static struct bytes text_at(const struct place *place, uint64_t rank, struct scratch *scratch) {
    return text_of(place, order_at(key_order(place->key, KEY_LIST), rank), scratch);
}

/* Reads LEFT or RIGHT. */
static bool read_end(struct call *call, size_t arg, bool *right) {
    *right = bytes_is(call->argv[arg], "right");
    return *right || bytes_is(call->argv[arg], "left") || call_fail(call, ERROR_SYNTAX);
}

/* Walks over the items, from either end. */
struct walk {
    struct order_walk at;
    bool back;
};

static struct walk walk_from(const struct place *place, uint64_t rank, bool back) {
    return (struct walk){order_walk(key_order(place->key, KEY_LIST), rank), back};
}
static const struct field *walk_next(struct walk *walk) { return walk->back ? order_prev(&walk->at) : order_next(&walk->at); }

/* ----------------------------------------------------------------- pushing */

static void push(struct call *call, bool right, bool only_to_list) {
    struct place place;
    if (!list_at(call, 1, &place)) return;
    uint64_t length = whole_length_of(&place);
    size_t count = length || !only_to_list ? call->argc - 2 : 0;
    shard_push_items(place.shard, place.ref, right, call->argv + 2, count, call->now_ms);
    resp_integer(call->out, (int64_t)(length + count));
}

static void cmd_lpush(struct call *call) { push(call, false, false); }
static void cmd_rpush(struct call *call) { push(call, true, false); }
static void cmd_lpushx(struct call *call) { push(call, false, true); }
static void cmd_rpushx(struct call *call) { push(call, true, true); }

/* LINSERT key BEFORE|AFTER pivot element */
static void cmd_linsert(struct call *call) {
    struct place place;
    struct scratch scratch;
    bool after = bytes_is(call->argv[2], "after");
    if (call_fail_if(call, !after && !bytes_is(call->argv[2], "before"), ERROR_SYNTAX)) return;
    if (!list_at(call, 1, &place)) return;
    uint64_t length = length_of(&place), rank = 0;
    if (length) {
        struct walk walk = walk_from(&place, 0, false);
        while (rank < length && !bytes_equal(text_of(&place, walk_next(&walk), &scratch), call->argv[3])) rank++;
    }
    bool found = rank < length;
    if (found) shard_insert_item(place.shard, place.ref, rank + after, call->argv[4], call->now_ms);
    resp_integer(call->out, !length ? 0 : found ? (int64_t)length + 1 : -1);
}

/* ----------------------------------------------------------------- reading */

static void cmd_llen(struct call *call) {
    struct place place;
    if (list_at(call, 1, &place)) resp_integer(call->out, (int64_t)whole_length_of(&place));
}

/* Turns an index into a rank. Negative ones count from the end. Returns false if there is no such item. */
static bool rank_of_index(int64_t index, uint64_t length, uint64_t *rank) {
    *rank = index < 0 ? length + (uint64_t)index : (uint64_t)index;
    return *rank < length;
}

static void cmd_lindex(struct call *call) {
    struct place place;
    struct scratch scratch;
    int64_t index;
    uint64_t rank;
    if (!list_at(call, 1, &place)) return;
    if (!place.key) {
        resp_null(call->out);
        return;
    }
    if (!call_integer(call, call->argv[2], &index)) return;
    if (rank_of_index(index, length_of(&place), &rank)) resp_bulk(call->out, text_at(&place, rank, &scratch));
    else resp_null(call->out);
}

struct ranks {
    uint64_t from, to; /* `to` is not included */
};

/* Reads the first and the last index of a range. */
static bool read_range(struct call *call, int64_t index[2]) {
    return call_integer(call, call->argv[2], &index[0]) && call_integer(call, call->argv[3], &index[1]);
}

static struct ranks ranks_of(const int64_t index[2], uint64_t length) {
    int64_t count = (int64_t)length, from = index[0] < 0 ? index[0] + count : index[0], last = index[1] < 0 ? index[1] + count : index[1];
    if (from < 0) from = 0;
    if (last >= count) last = count - 1;
    return from > last ? (struct ranks){0, 0} : (struct ranks){(uint64_t)from, (uint64_t)last + 1};
}

/* Replies with items, the last one first if `back`. */
static void put_items(struct call *call, const struct place *place, struct ranks r, bool back) {
    struct scratch scratch;
    resp_array(call->out, r.to - r.from);
    if (r.from == r.to) return;
    struct walk walk = walk_from(place, back ? r.to : r.from, back);
    for (uint64_t i = r.from; i < r.to; i++) resp_bulk(call->out, text_of(place, walk_next(&walk), &scratch));
}

static void cmd_lrange(struct call *call) {
    struct place place;
    int64_t index[2];
    if (read_range(call, index) && list_at(call, 1, &place)) put_items(call, &place, ranks_of(index, length_of(&place)), false);
}

/* LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len] */
struct search {
    uint64_t skip;    /* matches before the first one that counts */
    uint64_t matches; /* how many are wanted */
    uint64_t most;    /* how many items are compared */
    bool back, list;  /* from the end; the reply is a list, also of one match */
};

static bool read_limit(struct call *call, size_t arg, const char *error, uint64_t *out) {
    int64_t limit;
    bool good = bytes_to_i64(call->argv[arg], &limit) && limit >= 0;
    if (good) *out = limit ? (uint64_t)limit : UINT64_MAX; /* 0: no limit */
    else resp_error(call->out, error);
    return good;
}

static bool read_rank(struct call *call, size_t arg, struct search *s) {
    int64_t rank;
    if (!call_integer(call, call->argv[arg], &rank)) return false;
    if (!rank) {
        resp_error(call->out, "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the "
                              "end of the list");
        return false;
    }
    s->back = rank < 0;
    s->skip = rank == INT64_MIN ? 0 : (uint64_t)(rank < 0 ? -rank : rank) - 1; /* Redis takes the least number for -1 */
    return true;
}

static bool read_search(struct call *call, struct search *s) {
    *s = (struct search){.matches = 1, .most = UINT64_MAX};
    for (size_t at = 3; at < call->argc; at += 2) {
        struct bytes word = call->argv[at];
        bool good, more = at + 1 < call->argc;
        if (more && bytes_is(word, "rank")) good = read_rank(call, at + 1, s);
        else if (more && bytes_is(word, "count")) good = s->list = read_limit(call, at + 1, "ERR COUNT can't be negative", &s->matches);
        else if (more && bytes_is(word, "maxlen")) good = read_limit(call, at + 1, "ERR MAXLEN can't be negative", &s->most);
        else good = false, reply_syntax(call);
        if (!good) return false;
    }
    return true;
}

/* Appends the indexes of the matches to `found`. */
static void search(const struct place *place, struct bytes text, const struct search *s, struct buf *found) {
    uint64_t length = length_of(place), skip = s->skip, left = s->matches;
    struct scratch scratch;
    if (!length) return;
    struct walk walk = walk_from(place, s->back ? length : 0, s->back);
    for (uint64_t i = 0, others; i < length && i < s->most && left; i += others ? others : 1) {
        if ((others = order_skip_others(&walk.at, s->back, text))) continue;
        if (!bytes_equal(text_of(place, walk_next(&walk), &scratch), text)) continue;
        if (skip && skip--) continue;
        buf_put(found, &(uint64_t){s->back ? length - 1 - i : i}, sizeof(uint64_t));
        left--;
    }
}

static void cmd_lpos(struct call *call) {
    struct place place;
    struct search s;
    struct buf found = {0};
    if (!read_search(call, &s) || !list_at(call, 1, &place)) return;
    search(&place, call->argv[2], &s, &found);
    const uint64_t *index = (const uint64_t *)(const void *)found.data;
    size_t count = found.len / sizeof *index;
    if (s.list) resp_array(call->out, count);
    else if (!count) resp_null(call->out);
    for (size_t i = 0; i < count; i++) resp_integer(call->out, (int64_t)index[i]);
    buf_fini(&found);
}

/* ---------------------------------------------------------------- changing */

static void cmd_lset(struct call *call) {
    struct place place;
    int64_t index;
    uint64_t rank;
    if (!list_at(call, 1, &place)) return;
    if (call_fail_if(call, !place.key, "ERR no such key")) return;
    if (!call_integer(call, call->argv[2], &index)) return;
    if (call_fail_if(call, !rank_of_index(index, length_of(&place), &rank), "ERR index out of range")) return;
    shard_replace_item(place.shard, place.ref, rank, call->argv[3], call->now_ms);
    resp_status(call->out, "OK");
}

static void remove_items(struct call *call, const struct place *place, struct ranks r) {
    if (r.to - r.from == length_of(place) && r.to > 1 && !partial_is_open(place->shard, place->ref.hash, NULL)) {
        shard_remove(place->shard, place->ref, REMOVAL_EMPTIED, call->now_ms);
        return;
    }
    if (r.to > r.from) shard_remove_items(place->shard, place->ref, KEY_LIST, r.from, r.to - r.from, call->now_ms);
}

static void cut_items(struct call *call, struct place *place, uint64_t from, uint64_t to) { remove_items(call, place, (struct ranks){from, to}); }

static void cmd_ltrim(struct call *call) {
    struct place place;
    int64_t index[2];
    if (!read_range(call, index) || !list_at(call, 1, &place)) return;
    uint64_t length = length_of(&place);
    struct ranks keep = ranks_of(index, length);
    struct cuts cuts = {{{keep.to, length}, {0, keep.from}}};
    if (keep.from == keep.to) cuts = (struct cuts){{{0, length}}};
    if (call_cut(call, &place, cuts, cut_items, &length)) resp_status(call->out, "OK");
}

/* LREM key count element: removes the first `count` matches; the last ones if it is negative; all if it is 0. */
static void cmd_lrem(struct call *call) {
    struct place place;
    int64_t count;
    struct buf found = {0};
    if (!call_integer(call, call->argv[2], &count) || !list_at(call, 1, &place)) return;
    struct search s = {.matches = !count ? UINT64_MAX : count < 0 ? 0 - (uint64_t)count : (uint64_t)count, .most = UINT64_MAX, .back = count < 0};
    search(&place, call->argv[3], &s, &found);
    const uint64_t *rank = (const uint64_t *)(const void *)found.data;
    size_t matches = found.len / sizeof *rank;
    for (size_t i = 0; i < matches; i++) shard_remove_item(place.shard, place.ref, rank[s.back ? i : matches - 1 - i], call->now_ms);
    resp_integer(call->out, (int64_t)matches);
    buf_fini(&found);
}

/* ----------------------------------------------------------------- popping */

/* Replies with items from one end, in the order in which they are taken, and removes them. */
static void take_items(struct call *call, const struct place *place, bool right, uint64_t want) {
    uint64_t length = length_of(place);
    if (want > length) want = length;
    struct ranks r = right ? (struct ranks){length - want, length} : (struct ranks){0, want};
    put_items(call, place, r, right);
    remove_items(call, place, r);
}

static void pop(struct call *call, bool right) {
    struct place place;
    struct scratch scratch;
    int64_t want = 1;
    bool counted = call->argc == 3;
    if (call->argc > 3) {
        reply_arity(call, call->command->name);
        return;
    }
    if (counted && !call_at_least(call, call->argv[2], 0, "ERR value is out of range, must be positive", &want)) return;
    if (!list_at(call, 1, &place)) return;
    if (!place.key) {
        if (counted) resp_null_array(call->out);
        else resp_null(call->out);
    } else if (counted) {
        take_items(call, &place, right, (uint64_t)want);
    } else {
        uint64_t last = length_of(&place) - 1, rank = right ? last : 0;
        resp_bulk(call->out, text_at(&place, rank, &scratch));
        shard_remove_item(place.shard, place.ref, rank, call->now_ms);
    }
}

static void cmd_lpop(struct call *call) { pop(call, false); }
static void cmd_rpop(struct call *call) { pop(call, true); }

/* Replies with the name of the key, and with the items. */
static void serve_items(struct call *call, size_t key, const struct take *take) {
    struct place place = call_place(call, call->argv[key]);
    resp_array(call->out, 2);
    resp_bulk(call->out, call->argv[key]);
    take_items(call, &place, take->last, take->want);
}

static void cmd_lmpop(struct call *call) {
    struct take take;
    struct place place;
    if (!take_arguments(call, 1, "left", "right", &take)) return;
    for (size_t i = take.first_key; i < take.first_key + take.keys; i++) {
        if (!list_at(call, i, &place)) return;
        if (!place.key) continue;
        serve_items(call, i, &take);
        return;
    }
    resp_null_array(call->out);
}

static void cmd_blmpop(struct call *call) {
    struct taking t = {.type = KEY_LIST, .timeout = 1, .serve = serve_items};
    if (take_arguments(call, 2, "left", "right", &t.take)) take_or_wait(call, &t);
}

static void serve_item(struct call *call, size_t key, const struct take *take) {
    struct place place = call_place(call, call->argv[key]);
    struct scratch scratch;
    uint64_t rank = take->last ? length_of(&place) - 1 : 0;
    resp_array(call->out, 2);
    resp_bulk(call->out, call->argv[key]);
    resp_bulk(call->out, text_at(&place, rank, &scratch));
    shard_remove_item(place.shard, place.ref, rank, call->now_ms);
}

static void wait_and_pop(struct call *call, bool right) {
    take_or_wait(call, &(struct taking){.type = KEY_LIST, .take = {.first_key = 1, .keys = call->argc - 2, .last = right},
                                        .timeout = call->argc - 1, .serve = serve_item});
}

static void cmd_blpop(struct call *call) { wait_and_pop(call, false); }
static void cmd_brpop(struct call *call) { wait_and_pop(call, true); }

/* Moves an item from one end of argv[1] to one end of argv[2]. It is removed last: if both are one list, that always has an item, and so
 * keeps its expiry. */
static void move(struct call *call, bool from_right, bool to_right) {
    struct place from, to;
    struct scratch scratch;
    struct buf text = {0};
    if (!list_at(call, 1, &from)) return;
    if (!from.key) {
        resp_null(call->out);
        return;
    }
    if (!list_at(call, 2, &to)) return;
    bool same = bytes_equal(call->argv[1], call->argv[2]);
    uint64_t rank = from_right ? length_of(&from) - 1 : 0;
    buf_put_bytes(&text, text_at(&from, rank, &scratch)); /* a copy, since the write may move the item */
    shard_insert_item(to.shard, to.ref, to_right ? length_of(&to) : 0, buf_bytes(&text), call->now_ms);
    shard_remove_item(from.shard, from.ref, rank + (same && !to_right), call->now_ms);
    resp_bulk(call->out, buf_bytes(&text));
    buf_fini(&text);
}

static void cmd_lmove(struct call *call) {
    bool from_right, to_right;
    if (read_end(call, 3, &from_right) && read_end(call, 4, &to_right)) move(call, from_right, to_right);
}

static void cmd_rpoplpush(struct call *call) { move(call, true, false); }

static void serve_move(struct call *call, size_t key, const struct take *take) {
    (void)key;
    move(call, take->last, take->to_last);
}

static void wait_and_move(struct call *call, bool from_right, bool to_right) {
    take_or_wait(call, &(struct taking){.type = KEY_LIST, .take = {.first_key = 1, .keys = 1, .last = from_right, .to_last = to_right},
                                        .timeout = call->argc - 1, .serve = serve_move, .single = true});
}

static void cmd_blmove(struct call *call) {
    bool from_right, to_right;
    if (read_end(call, 3, &from_right) && read_end(call, 4, &to_right)) wait_and_move(call, from_right, to_right);
}

static void cmd_brpoplpush(struct call *call) { wait_and_move(call, true, false); }

/* ----------------------------------------------------- moving several items */

/* source destination (LEFT | RIGHT) (LEFT | RIGHT), and from argv[at] on: [(COUNT | EXACTLY) count (OBO | BULK)] */
static bool read_move(struct call *call, size_t at, struct take *take) {
    int64_t want;
    *take = (struct take){.first_key = 1, .keys = 1, .want = 1};
    if (!read_end(call, 3, &take->last) || !read_end(call, 4, &take->to_last)) return false;
    if (call->argc == at) return true;
    take->exactly = bytes_is(call->argv[at], "exactly");
    if (call->argc != at + 3 || (!take->exactly && !bytes_is(call->argv[at], "count"))) return call_fail(call, ERROR_SYNTAX);
    if (!call_at_least(call, call->argv[at + 1], 1, "ERR count should be greater than 0", &want)) return false;
    take->want = (uint64_t)want;
    take->in_bulk = bytes_is(call->argv[at + 2], "bulk");
    return take->in_bulk || bytes_is(call->argv[at + 2], "obo") || call_fail(call, ERROR_SYNTAX);
}

/* Returns copies of the items in one allocation, the last one first if `back`. NULL after an error. */
static struct bytes *copy_items(struct call *call, const struct place *place, struct ranks r, bool back, size_t *work) {
    struct scratch scratch;
    size_t count = r.to - r.from, bytes = count * sizeof(struct bytes);
    struct walk walk = walk_from(place, r.from, false);
    for (size_t i = 0; i < count; i++) bytes += text_of(place, walk_next(&walk), &scratch).len;
    if (!reply_limit_reserve(call, work, bytes)) return NULL;
    struct bytes *items = mem_alloc(bytes);
    uint8_t *copy = (uint8_t *)(items + count);
    walk = walk_from(place, back ? r.to : r.from, back);
    for (size_t i = 0; i < count; copy += items[i++].len) {
        struct bytes text = text_of(place, walk_next(&walk), &scratch);
        items[i] = bytes_of(copy, text.len);
        if (text.len) memcpy(copy, text.data, text.len);
    }
    return items;
}

/* The reply has the items in their new order. They are removed last, so that a list that is rotated keeps its expiry. */
static void move_items(struct call *call, size_t key, const struct take *take) {
    struct place from = call_place(call, call->argv[key]), to;
    size_t work = 0;
    uint64_t length = length_of(&from), count = min_u64(take->want, length);
    struct ranks r = take->last ? (struct ranks){length - count, length} : (struct ranks){0, count};
    if (!list_at(call, 2, &to)) return;
    call_place_again(call, &from);
    struct bytes *items = copy_items(call, &from, r, take->in_bulk ? !take->to_last : take->last, &work);
    if (!items) return;
    shard_push_items(to.shard, to.ref, take->to_last, items, count, call->now_ms);
    if (!take->to_last && bytes_equal(call->argv[1], call->argv[2])) r = (struct ranks){r.from + count, r.to + count};
    call_place_again(call, &from);
    remove_items(call, &from, r);
    resp_array(call->out, count);
    for (uint64_t i = 0; i < count; i++) resp_bulk(call->out, items[take->to_last ? i : count - 1 - i]);
    mem_free(items);
    reply_limit_release(call, work);
}

static void cmd_lmovem(struct call *call) {
    struct take take;
    struct place from;
    if (!read_move(call, 5, &take) || !list_at(call, 1, &from)) return;
    if (length_of(&from) < (take.exactly ? take.want : 1)) resp_null_array(call->out);
    else move_items(call, 1, &take);
}

static void cmd_blmovem(struct call *call) {
    struct taking t = {.type = KEY_LIST, .timeout = 5, .serve = move_items};
    if (read_move(call, 6, &t.take)) take_or_wait(call, &t);
}

#define PUSH_COST "O(1) for each element"
#define SCAN_COST "O(N) for N elements"
static void describe_lmpop(const struct call *call, struct description *d) {
    if (take_names_end(call, d, "left")) d->events.first = "lpop";
}

static void describe_lmove(const struct call *call, struct description *d) {
    if (bytes_is(call->argv[3], "left")) d->events.first = "lpop";
    if (bytes_is(call->argv[4], "right")) d->events.second = "rpush";
}

/* In a transaction, earlier commands may take the items that are next now. */
static enum partial_effect pops(const struct call *call, const struct key_use *use, bool last) {
    int64_t count = 1;
    if (!(use->flags & USE_DELETE)) return PARTIAL_DELAYED;
    if (call->locks || (use->flags & USE_TAKES_COUNTED && call->argc > 2 && !bytes_to_i64(call->argv[2], &count))) return PARTIAL_REORDERS;
    struct place place = use_locate(call, use);
    return partial_has_next_items(place.shard, place.ref, last, (uint64_t)count) ? PARTIAL_DELAYED : PARTIAL_REORDERS;
}
static enum partial_effect pops_first(const struct call *call, const struct key_use *use) { return pops(call, use, false); }
static enum partial_effect pops_last(const struct call *call, const struct key_use *use) { return pops(call, use, true); }
static enum partial_effect pops_named_end(const struct call *call, const struct key_use *use) { return pops(call, use, bytes_is(call->argv[3], "right")); }

static enum partial_effect moves_items(const struct call *call, const struct key_use *use) {
    (void)call;
    return use->flags & USE_DELETE ? PARTIAL_REORDERS : PARTIAL_DELAYED;
}

/* If it keeps some items at one end, it removes none that the whole list would keep. */
static enum partial_effect trims(const struct call *call, const struct key_use *use) {
    int64_t first, last;
    if (!bytes_to_i64(call->argv[use->at + 1], &first) || !bytes_to_i64(call->argv[use->at + 2], &last)) return PARTIAL_EXACT;
    return (first == 0 && last >= 0) || (first < 0 && last == -1) ? PARTIAL_DELAYED : PARTIAL_WRONG;
}

#define HOW_MANY "[(COUNT count | EXACTLY exactly) (OBO | BULK)]"
#define WAITS (COMMAND_WRITE | COMMAND_CLIENT | COMMAND_WAITS)

static const struct command rows[] = {
    {"lpush", cmd_lpush, -3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW insert 1"), "fast", "key element [element ...]", "1.0.0", PUSH_COST,
     "Add elements in front of a list", TELLS("lpush"), PARTIAL(KEY_LIST, partial_delayed), ORDERED},
    {"rpush", cmd_rpush, -3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW insert 1"), "fast", "key element [element ...]", "1.0.0", PUSH_COST,
     "Add elements at the end of a list", TELLS("rpush"), PARTIAL(KEY_LIST, partial_delayed), ORDERED},
    {"lpushx", cmd_lpushx, -3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW insert 1"), "fast", "key element [element ...]", "2.2.0", PUSH_COST,
     "Add elements in front of a list if it exists", TELLS("lpush"), PARTIAL(KEY_LIST, partial_delayed), ORDERED},
    {"rpushx", cmd_rpushx, -3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW insert 1"), "fast", "key element [element ...]", "2.2.0", PUSH_COST,
     "Add elements at the end of a list if it exists", TELLS("rpush"), PARTIAL(KEY_LIST, partial_delayed), ORDERED},
    {"linsert", cmd_linsert, 5, COMMAND_WRITE | COMMAND_ADDS, USES("RW insert 1"), "", "key (BEFORE | AFTER) pivot element", "2.2.0",
     "O(N) for N elements before the pivot", "Add an element beside the first one that equals the pivot", TELLS("linsert"), ORDERED},
    {"llen", cmd_llen, 2, COMMAND_READ, USES("RO 1"), "fast", "key", "1.0.0", "O(1)", "Count the elements", PARTIAL(KEY_LIST, partial_exact)},
    {"lindex", cmd_lindex, 3, COMMAND_READ, USES("RO access 1"), "", "key index", "1.0.0", "O(log(N)) for N elements", "Get an element by its index"},
    {"lrange", cmd_lrange, 4, COMMAND_READ, USES("RO access 1"), "", "key start stop", "1.0.0", "O(log(N)+M) for M of N elements", "Get a range of elements"},
    {"lpos", cmd_lpos, -3, COMMAND_READ, USES("RO access 1"), "", "key element [RANK rank] [COUNT num-matches] [MAXLEN len]", "6.0.6", SCAN_COST,
     "Find the indexes of equal elements"},
    {"lset", cmd_lset, 4, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW update 1"), "", "key index element", "1.0.0", "O(log(N)) for N elements",
     "Replace an element", TELLS("lset"), ORDERED},
    {"ltrim", cmd_ltrim, 4, COMMAND_WRITE, USES("RW delete takes_any 1"), "", "key start stop", "1.0.0", "O(M*log(N)) for M of N elements that are removed",
     "Remove the elements outside of a range", TELLS_TAKING("ltrim"), PARTIAL(KEY_LIST, trims), ORDERED},
    {"lrem", cmd_lrem, 4, COMMAND_WRITE, USES("RW delete takes_any 1"), "", "key count element", "1.0.0", SCAN_COST, "Remove equal elements",
     TELLS_TAKING("lrem"), PARTIAL(KEY_LIST, partial_reorders), ORDERED},
    {"lpop", cmd_lpop, -2, COMMAND_WRITE, USES("RW access delete takes_counted 1"), "fast", "key [count]", "1.0.0", "O(M) for M elements",
     "Take elements from the front of a list", TELLS_TAKING("lpop"), PARTIAL(KEY_LIST, pops_first), ORDERED},
    {"rpop", cmd_rpop, -2, COMMAND_WRITE, USES("RW access delete takes_counted 1"), "fast", "key [count]", "1.0.0", "O(M) for M elements",
     "Take elements from the end of a list", TELLS_TAKING("rpop"), PARTIAL(KEY_LIST, pops_last), ORDERED},
    {"lmpop", cmd_lmpop, -4, COMMAND_WRITE, USES("RW access delete takes_any 1#0,1,1"), "", "numkeys key [key ...] (LEFT | RIGHT) [COUNT count]", "7.0.0",
     "O(K+M) for K keys and M elements", "Take elements from the first list that has any", .describe = describe_lmpop, TELLS_TAKING("rpop"),
     PARTIAL(KEY_LIST, partial_reorders), ORDERED},
    {"lmove", cmd_lmove, 5, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access delete takes_one 1;RW insert 2"), "",
     "source destination (LEFT | RIGHT) (LEFT | RIGHT)", "6.2.0", "O(1)", "Move an element from one end of a list to one of another",
     .describe = describe_lmove, .events = {"rpop", "lpush", TELL_HANDS_OVER}, PARTIAL(KEY_LIST, pops_named_end), ORDERED},
    {"lmovem", cmd_lmovem, -5, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access delete takes_any 1;RW insert 2"), "",
     "source destination (LEFT | RIGHT) (LEFT | RIGHT) " HOW_MANY, "8.10.0", "O(M) for M elements", "Move elements from one list to another",
     .describe = describe_lmove, .events = {"rpop", "lpush", TELL_HANDS_OVER}, PARTIAL(KEY_LIST, moves_items), ORDERED},
    {"rpoplpush", cmd_rpoplpush, 3, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access delete takes_one 1;RW insert 2"), "",
     "source destination", "1.2.0", "O(1)", "Move the last element of a list to the front of another", .events = {"rpop", "lpush", TELL_HANDS_OVER},
     .outdated = {"6.2.0", "LMOVE source destination RIGHT LEFT"}, PARTIAL(KEY_LIST, pops_last), ORDERED},
    {"blpop", cmd_blpop, -3, WAITS, USES("RW access delete takes_one 1:-2,1,0"), "", "key [key ...] timeout", "2.0.0", "O(K) for K keys",
     "Take the first element of a list, or wait for one", TELLS_TAKING("lpop"), PARTIAL(KEY_LIST, pops_first), ORDERED,
     .undone_by = "lpush"},
    {"brpop", cmd_brpop, -3, WAITS, USES("RW access delete takes_one 1:-2,1,0"), "", "key [key ...] timeout", "2.0.0", "O(K) for K keys",
     "Take the last element of a list, or wait for one", TELLS_TAKING("rpop"), PARTIAL(KEY_LIST, pops_last), ORDERED,
     .undone_by = "rpush"},
    {"blmpop", cmd_blmpop, -5, WAITS, USES("RW access delete takes_any 2#0,1,1"), "", "timeout numkeys key [key ...] (LEFT | RIGHT) [COUNT count]", "7.0.0",
     "O(K+M) for K keys and M elements", "Take elements from the first list that has any, or wait for one", .describe = describe_lmpop, TELLS_TAKING("rpop"),
     PARTIAL(KEY_LIST, partial_reorders), ORDERED},
    {"blmove", cmd_blmove, 6, WAITS | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access delete takes_one 1;RW insert 2"), "",
     "source destination (LEFT | RIGHT) (LEFT | RIGHT) timeout", "6.2.0", "O(1)", "Move an element from one list to another, or wait for one",
     .describe = describe_lmove, .events = {"rpop", "lpush", TELL_HANDS_OVER}, PARTIAL(KEY_LIST, pops_named_end), ORDERED},
    {"blmovem", cmd_blmovem, -6, WAITS | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access delete takes_any 1;RW insert 2"), "",
     "source destination (LEFT | RIGHT) (LEFT | RIGHT) timeout " HOW_MANY, "8.10.0", "O(M) for M elements",
     "Move elements from one list to another, or wait for them", .describe = describe_lmove, .events = {"rpop", "lpush", TELL_HANDS_OVER},
     PARTIAL(KEY_LIST, moves_items), ORDERED},
    {"brpoplpush", cmd_brpoplpush, 4, WAITS | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access delete takes_one 1;RW insert 2"), "",
     "source destination timeout", "2.2.0", "O(1)", "Move the last element of a list to the front of another, or wait for one",
     .events = {"rpop", "lpush", TELL_HANDS_OVER}, .outdated = {"6.2.0", "BLMOVE source destination RIGHT LEFT"}, PARTIAL(KEY_LIST, pops_last),
     ORDERED},
};
COMMAND_TABLE(list_commands, "list", rows);
