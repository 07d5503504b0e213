/* Parts of strings: GETRANGE, SETRANGE, LCS. */

#include "net/engine/reply_limit.h"
#include "net/engine/command.h"

/* Turns the start and end of a command into offsets. Negative ones count from the end, and both are included. Returns false for an
 * empty range. */
static bool clamp(int64_t *first, int64_t *last, size_t len) {
    int64_t size = (int64_t)len;
    if (*first < 0 && *last < 0 && *first > *last) return false;
    if (*first < 0) *first += size;
    if (*last < 0) *last += size;
    if (*first < 0) *first = 0;
    if (*last < 0) *last = 0;
    if (*last >= size) *last = size - 1;
    return size > 0 && *first <= *last;
}

static void cmd_getrange(struct call *call) {
    int64_t first, last;
    if (!call_integer(call, call->argv[2], &first) || !call_integer(call, call->argv[3], &last)) return;
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    struct scratch scratch;
    struct bytes text = place.key ? key_string(place.shard, place.key, &scratch) : (struct bytes){0};
    bool some = clamp(&first, &last, text.len);
    resp_bulk(call->out, some ? bytes_of(text.data + first, (size_t)(last - first + 1)) : (struct bytes){0});
}

static void cmd_setrange(struct call *call) {
    int64_t at;
    struct bytes part = call->argv[3];
    if (!call_integer(call, call->argv[2], &at)) return;
    if (call_fail_if(call, at < 0, "ERR offset is out of range")) return;
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    struct scratch scratch;
    struct bytes old = place.key ? key_string(place.shard, place.key, &scratch) : (struct bytes){0};
    if (!part.len) {
        resp_integer(call->out, (int64_t)old.len);
        return;
    }
    if (!call_fits(call, (uint64_t)at + part.len)) return; /* cannot overflow: both are below 2^63 */
    size_t end = (size_t)at + part.len;
    resp_integer(call->out, (int64_t)(end > old.len ? end : old.len));
    shard_change(place.shard, place.ref, CHANGE_BYTES, (size_t)at, part, call->now_ms);
}

/* --------------------------------------------------------------------- LCS */

#define LCS_CELLS_MAX (64u << 20) /* 256 MiB of memory while the command runs */

struct lcs_options {
    bool len, idx, with_len;
    int64_t least;
};

static bool read_options(struct call *call, struct lcs_options *o) {
    for (size_t i = 3; i < call->argc; i++) {
        if (bytes_is(call->argv[i], "len"))
            o->len = true;
        else if (bytes_is(call->argv[i], "idx"))
            o->idx = true;
        else if (bytes_is(call->argv[i], "withmatchlen"))
            o->with_len = true;
        else if (bytes_is(call->argv[i], "minmatchlen") && i + 1 < call->argc) {
            if (!call_integer(call, call->argv[++i], &o->least)) return false;
            if (o->least < 0) o->least = 0;
        } else {
            return call_fail(call, ERROR_SYNTAX);
        }
    }
    if (o->len && o->idx) resp_error(call->out, "ERR If you want both the length and indexes, please just use IDX.");
    return !(o->len && o->idx);
}

struct lcs {
    struct bytes a, b;
    uint32_t *table; /* (a.len + 1) x (b.len + 1) lengths of the prefixes' LCS */
    size_t width;
};

static uint32_t at(const struct lcs *l, size_t i, size_t j) { return l->table[i * l->width + j]; }

static void fill(struct lcs *l) {
    l->width = l->b.len + 1;
    l->table = mem_zero((l->a.len + 1) * l->width, sizeof *l->table);
    for (size_t i = 1; i <= l->a.len; i++)
        for (size_t j = 1; j <= l->b.len; j++) {
            uint32_t left = at(l, i, j - 1), up = at(l, i - 1, j);
            l->table[i * l->width + j] = l->a.data[i - 1] == l->b.data[j - 1] ? at(l, i - 1, j - 1) + 1 : left > up ? left : up;
        }
}

/* A part of the subsequence that is contiguous in both strings. The ends are the offsets of its last byte. */
struct match {
    size_t a_end, b_end, len;
};

/* Walks from the ends to the starts, so the last match comes first, as in Redis. */
static size_t walk(const struct lcs *l, uint8_t *text, struct match *matches) {
    size_t i = l->a.len, j = l->b.len, left = at(l, i, j), count = 0;
    struct match run = {0};
    while (i && j) {
        if (l->a.data[i - 1] == l->b.data[j - 1]) {
            text[--left] = l->a.data[i - 1];
            if (run.len && run.a_end - run.len == i - 1 && run.b_end - run.len == j - 1) {
                run.len++;
            } else {
                if (run.len) matches[count++] = run;
                run = (struct match){i - 1, j - 1, 1};
            }
            i--, j--;
        } else if (at(l, i - 1, j) > at(l, i, j - 1)) {
            i--;
        } else {
            j--;
        }
    }
    if (run.len) matches[count++] = run;
    return count;
}

static void put_range(struct call *call, size_t end, size_t len) {
    resp_array(call->out, 2);
    resp_integer(call->out, (int64_t)(end + 1 - len));
    resp_integer(call->out, (int64_t)end);
}

static void reply_matches(struct call *call, const struct match *matches, size_t count, const struct lcs_options *o, uint32_t len) {
    size_t shown = 0;
    for (size_t i = 0; i < count; i++) shown += (int64_t)matches[i].len >= o->least;
    resp_map(call->out, 2);
    resp_bulk(call->out, bytes_str("matches"));
    resp_array(call->out, shown);
    for (size_t i = 0; i < count; i++) {
        if ((int64_t)matches[i].len < o->least) continue;
        resp_array(call->out, 2 + (size_t)o->with_len);
        put_range(call, matches[i].a_end, matches[i].len);
        put_range(call, matches[i].b_end, matches[i].len);
        if (o->with_len) resp_integer(call->out, (int64_t)matches[i].len);
    }
    resp_field_integer(call->out, "len", len);
}

static void reply_lcs(struct call *call, struct lcs *l, const struct lcs_options *o) {
    size_t work = 0;
    if (!reply_limit_reserve(call, &work, (l->a.len + 1) * (l->b.len + 1) * sizeof *l->table)) return;
    fill(l);
    uint32_t len = at(l, l->a.len, l->b.len);
    if (o->len) {
        resp_integer(call->out, len);
    } else {
        uint8_t *text = mem_alloc(len + 1u);
        struct match *matches = mem_alloc((len + 1u) * sizeof *matches);
        size_t count = walk(l, text, matches);
        if (o->idx)
            reply_matches(call, matches, count, o, len);
        else
            resp_bulk(call->out, bytes_of(text, len));
        mem_free(text);
        mem_free(matches);
    }
    mem_free(l->table);
    reply_limit_release(call, work);
}

static void cmd_lcs(struct call *call) {
    struct lcs_options o = {0};
    struct place a = call_place(call, call->argv[1]), b = call_place(call, call->argv[2]);
    struct scratch a_scratch, b_scratch;
    if ((a.key && a.type != KEY_STRING) || (b.key && b.type != KEY_STRING)) {
        resp_error(call->out, "ERR The specified keys must contain string values");
        return;
    }
    if (!read_options(call, &o)) return;
    struct lcs l = {.a = a.key ? key_string(a.shard, a.key, &a_scratch) : (struct bytes){0},
                    .b = b.key ? key_string(b.shard, b.key, &b_scratch) : (struct bytes){0}};
    if ((uint64_t)(l.a.len + 1) * (l.b.len + 1) > LCS_CELLS_MAX)
        resp_error(call->out, "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
    else
        reply_lcs(call, &l, &o);
}

static const struct command rows[] = {
    {"getrange", cmd_getrange, 4, COMMAND_READ, USES("RO access 1"), "", "key start end", "2.4.0", "O(N) for the length of the part", "Get a part of a string"},
    {"substr", cmd_getrange, 4, COMMAND_READ, USES("RO access 1"), "", "key start end", "1.0.0", "O(N) for the length of the part",
     "Get a part of a string (the old name of GETRANGE)", .outdated = {"2.0.0", "GETRANGE"}},
    {"setrange", cmd_setrange, 4, COMMAND_WRITE | COMMAND_ADDS, USES("RW update 1"), "", "key offset value", "2.2.0", "O(N) for the new length",
     "Overwrite a part of a string", TELLS("setrange"), .edits_string = true, ORDERED},
    {"lcs", cmd_lcs, -3, COMMAND_READ, USES("RO access exact 1:1,1,0"), "", "key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]", "7.0.0",
     "O(N*M) for strings of N and M bytes", "Find the longest common subsequence of two strings"},
};
COMMAND_TABLE(range_commands, "string", rows);
