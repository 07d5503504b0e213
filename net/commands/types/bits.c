/* Strings as arrays of bits: SETBIT, BITCOUNT, BITPOS, BITOP, BITFIELD.
 *
 * Bit 0 is the highest bit of the first byte. Bits behind the end of a string read as 0, and a write there makes the string longer.
 * Commands that only read use the value where it lies. A write counts as one of the whole string, as SETRANGE does: if two nodes set different bits
 * of a string at the same time, the later write wins and the other bit is lost. */
#include "core/hot.h"
#include "core/mem.h"
#include "net/engine/command.h"

static uint64_t load_word(const uint8_t *from) {
    uint64_t word;
    memcpy(&word, from, sizeof word);
    return word;
}

static uint64_t low_bits(unsigned width) { return UINT64_MAX >> (64 - width); }

/* Returns the `width` bits at an offset, 1 to 64, as a number. They may touch nine bytes, hence the 128 bits. */
static uint64_t read_bits(struct bytes text, uint64_t offset, unsigned width) {
    uint64_t first = offset / 8, end = offset + width, last = (end - 1) / 8;
    unsigned __int128 window = 0;
    for (uint64_t at = first; at <= last; at++) window = window << 8 | (at < text.len ? text.data[at] : 0);
    return (uint64_t)(window >> (8 * (last + 1) - end)) & low_bits(width);
}

static void write_bits(uint8_t *data, uint64_t offset, unsigned width, uint64_t value) {
    uint64_t first = offset / 8, end = offset + width, last = (end - 1) / 8, shift = 8 * (last + 1) - end;
    unsigned __int128 bits = (unsigned __int128)value << shift, mask = (unsigned __int128)low_bits(width) << shift;
    for (uint64_t at = last + 1; at-- > first; bits >>= 8, mask >>= 8) data[at] = (uint8_t)((data[at] & ~mask) | bits);
}

/* Appends zeros until the buffer has `len` bytes. */
static void lengthen(struct buf *text, size_t len) {
    if (len <= text->len) return;
    buf_reserve(text, len - text->len);
    memset(text->data + text->len, 0, len - text->len);
    text->len = len;
}

/* Returns a copy with at least `len` bytes. */
static struct buf copy_of(struct bytes text, size_t len) {
    struct buf copy = {0};
    buf_reserve(&copy, len > text.len ? len : text.len);
    buf_put_bytes(&copy, text);
    lengthen(&copy, len);
    return copy;
}

/* Reads an offset in bits. If fields have a width, "#3" is the offset of the fourth field. */
static bool read_offset(struct call *call, struct bytes text, unsigned width, uint64_t *offset) {
    bool fields = width && text.len && *text.data == '#';
    int64_t value;
    bool good = bytes_to_i64(fields ? bytes_of(text.data + 1, text.len - 1) : text, &value);
    if (good) *offset = (uint64_t)value * (fields ? width : 1); /* may wrap around, as in Redis */
    good = good && *offset <= INT64_MAX && *offset / 8 < call_string_bytes_max(call);
    return good || call_fail(call, "ERR bit offset is not an integer or out of range");
}

/* --------------------------------------------------------------- single bits */

static void cmd_setbit(struct call *call) {
    uint64_t offset;
    int64_t bit;
    if (!read_offset(call, call->argv[2], 0, &offset)) return;
    if (call_fail_if(call, !bytes_to_i64(call->argv[3], &bit) || bit < 0 || bit > 1, "ERR bit is not an integer or out of range")) return;
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    struct scratch scratch;
    struct bytes old = place_text(&place, &scratch);
    int64_t was = (int64_t)read_bits(old, offset, 1);
    if (was != bit || offset / 8 >= old.len) { /* otherwise nothing changes, and nothing is written */
        uint8_t byte = (uint8_t)read_bits(old, offset / 8 * 8, 8);
        write_bits(&byte, offset % 8, 1, (uint64_t)bit);
        shard_change(place.shard, place.ref, CHANGE_BITS, offset / 8, bytes_of(&byte, 1), call->now_ms);
    }
    resp_integer(call->out, was);
}

static void cmd_getbit(struct call *call) {
    uint64_t offset;
    if (!read_offset(call, call->argv[2], 0, &offset)) return;
    struct place place = call_place(call, call->argv[1]);
    struct scratch scratch;
    if (call_expects(call, &place, KEY_STRING)) resp_integer(call->out, (int64_t)read_bits(place_text(&place, &scratch), offset, 1));
}

/* -------------------------------------------------------------------- ranges */

/* The start and end of BITCOUNT and BITPOS, both included. Negative ones count from the end. */
struct range {
    int64_t first, last;
    bool bits; /* they count bits, not bytes */
};

/* Reads BYTE or BIT, if that argument is there. */
static bool read_unit(struct call *call, size_t at, struct range *range) {
    if (at >= call->argc) return true;
    range->bits = bytes_is(call->argv[at], "bit");
    if (range->bits || bytes_is(call->argv[at], "byte")) return true;
    return call_fail(call, ERROR_SYNTAX);
}

static bool read_border(struct call *call, size_t at, int64_t *border) {
    if (at >= call->argc || bytes_to_i64(call->argv[at], border)) return true;
    return call_fail(call, ERROR_NOT_INTEGER);
}

/* Turns a range into offsets of bits that exist. Returns false if there are none. */
static bool clamp(struct range *r, size_t len) {
    int64_t size = (int64_t)len * (r->bits ? 8 : 1);
    if (r->first < 0) r->first += size;
    if (r->last < 0) r->last += size;
    if (r->first < 0) r->first = 0;
    if (r->last < 0) r->last = 0;
    if (r->last >= size) r->last = size - 1;
    if (r->first > r->last) return false;
    if (!r->bits) *r = (struct range){8 * r->first, 8 * r->last + 7, true};
    return true;
}

static VECTORISED int64_t count_bytes(const uint8_t *at, const uint8_t *end) {
    int64_t count = 0;
    for (; end - at >= 64; at += 64) {
#pragma GCC unroll 8
        for (size_t i = 0; i < 64; i += 8) count += __builtin_popcountll(load_word(at + i));
    }
    for (; end - at >= 8; at += 8) count += __builtin_popcountll(load_word(at));
    for (; at < end; at++) count += __builtin_popcount(*at);
    return count;
}

/* Counts whole bytes, then subtracts what the first and the last one have outside of the range. */
static int64_t count_bits(const uint8_t *data, const struct range *r) {
    const uint8_t *first = data + r->first / 8, *last = data + r->last / 8;
    unsigned before = *first & ~(0xffu >> r->first % 8), behind = *last & (0x7fu >> r->last % 8);
    return count_bytes(first, last + 1) - __builtin_popcount(before) - __builtin_popcount(behind);
}

/* key [start end [BYTE | BIT]] */
static void cmd_bitcount(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct range range = {0, -1, false};
    if (!call_expects(call, &place, KEY_STRING)) return;
    if (!place.key) { /* Redis does not look at the other arguments then */
        resp_integer(call->out, 0);
        return;
    }
    if (call_fail_if(call, call->argc == 3 || call->argc > 5, ERROR_SYNTAX)) return;
    if (!read_border(call, 2, &range.first) || !read_border(call, 3, &range.last)) return;
    bool reversed = range.first < 0 && range.last < 0 && range.first > range.last;
    if (!reversed && !read_unit(call, 4, &range)) return;
    struct scratch scratch;
    struct bytes text = place_text(&place, &scratch);
    resp_integer(call->out, !reversed && clamp(&range, text.len) ? count_bits(text.data, &range) : 0);
}

typedef uint64_t word_vector __attribute__((vector_size(32)));

/* Returns how many bytes at the front consist of this word, in whole vectors. */
static VECTORISED size_t skip_words(const uint8_t *data, size_t len, uint64_t word) {
    size_t at = 0;
    for (word_vector some[4]; len - at >= sizeof some; at += sizeof some) {
        for (size_t i = 0; i < 4; i++) memcpy(&some[i], data + at + i * sizeof *some, sizeof *some);
        word_vector others = (some[0] ^ word) | (some[1] ^ word) | (some[2] ^ word) | (some[3] ^ word);
        if (others[0] | others[1] | others[2] | others[3]) break;
    }
    return at;
}

/* Returns the offset of the first such bit in the range, or -1. Bytes without one are skipped. */
static int64_t find_bit(const uint8_t *data, const struct range *r, bool bit) {
    uint64_t skip = bit ? 0 : UINT64_MAX;
    int64_t at = r->first;
    while (at <= r->last) {
        if (at % 8 == 0) at += 8 * (int64_t)skip_words(data + at / 8, (size_t)(r->last - at) / 8, skip);
        if (at > r->last) break;
        uint8_t byte = data[at / 8];
        if (at % 8 == 0 && byte == (uint8_t)skip)
            at += 8;
        else if ((byte >> (7 - at % 8) & 1) == bit)
            return at;
        else
            at++;
    }
    return -1;
}

/* key bit [start [end [BYTE | BIT]]] */
static void cmd_bitpos(struct call *call) {
    struct range range = {0, -1, false};
    int64_t bit;
    if (!read_border(call, 2, &bit)) return;
    if (call_fail_if(call, bit != 0 && bit != 1, "ERR The bit argument must be 1 or 0.")) return;
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    if (!place.key) { /* Redis does not look at the other arguments then */
        resp_integer(call->out, bit ? -1 : 0);
        return;
    }
    if (call_fail_if(call, call->argc > 6, ERROR_SYNTAX)) return;
    if (!read_border(call, 3, &range.first) || !read_unit(call, 5, &range) || !read_border(call, 4, &range.last)) return;
    struct scratch scratch;
    struct bytes text = place_text(&place, &scratch);
    bool some = clamp(&range, text.len);
    int64_t found = some ? find_bit(text.data, &range, bit) : -1;
    if (some && found < 0 && !bit && call->argc < 5) found = 8 * (int64_t)text.len; /* without an end, zeros follow the string */
    resp_integer(call->out, found);
}

/* --------------------------------------------------------------------- BITOP */

enum logic { AND, OR, XOR, NOT, ONE, DIFF, DIFF1, ANDOR, LOGICS };

#define JOIN(op, a, b) ((op) == AND ? (a) & (b) : (op) == OR ? (a) | (b) : (a) ^ (b))

/* The shorter of the two strings continues with zeros. */
static VECTORISED void join_text(enum logic op, struct buf *to, struct bytes from) {
    lengthen(to, from.len);
    uint8_t *data = to->data;
    size_t at = 0;
    for (word_vector a, b; from.len - at >= sizeof a; at += sizeof a) {
        memcpy(&a, data + at, sizeof a);
        memcpy(&b, from.data + at, sizeof b);
        a = JOIN(op, a, b);
        memcpy(data + at, &a, sizeof a);
    }
    for (; at < from.len; at++) data[at] = (uint8_t)JOIN(op, data[at], from.data[at]);
    if (op == AND && to->len > at) memset(data + at, 0, to->len - at);
}

static VECTORISED void invert(struct buf *text) {
    uint8_t *at = text->data;
    size_t left = text->len;
    for (word_vector a; left >= sizeof a; at += sizeof a, left -= sizeof a) {
        memcpy(&a, at, sizeof a);
        a = ~a;
        memcpy(at, &a, sizeof a);
    }
    for (; left; at++, left--) *at = (uint8_t)~*at;
}

/* Joins the strings from argv[first] on. */
static bool join_sources(struct call *call, enum logic op, size_t first, struct buf *to) {
    for (size_t i = first; i < call->argc; i++) {
        struct place place = call_place(call, call->argv[i]);
        if (!call_expects(call, &place, KEY_STRING)) return false;
        struct scratch scratch;
        struct bytes text = place_text(&place, &scratch);
        if (i == first)
            buf_put_bytes(to, text);
        else
            join_text(op, to, text);
    }
    if (op == NOT) invert(to);
    return true;
}

/* DIFF, DIFF1 and ANDOR set the first source against the OR of the others. */
static bool join_with_others(struct call *call, enum logic op, struct buf *to) {
    struct place place = call_place(call, call->argv[3]);
    struct scratch scratch;
    struct buf others = {0};
    if (!call_expects(call, &place, KEY_STRING)) return false;
    buf_put_bytes(to, place_text(&place, &scratch));
    bool good = join_sources(call, OR, 4, &others);
    lengthen(to, others.len);
    lengthen(&others, to->len);
    if (op != ANDOR) invert(op == DIFF ? &others : to);
    join_text(AND, to, buf_bytes(&others));
    buf_fini(&others);
    return good;
}

/* ONE: the bits that exactly one source has. */
static bool join_single_bits(struct call *call, struct buf *to) {
    struct buf several = {0};
    bool good = true;
    for (size_t i = 3; i < call->argc; i++) {
        struct place place = call_place(call, call->argv[i]);
        struct scratch scratch;
        if (!(good = call_expects(call, &place, KEY_STRING))) break;
        struct bytes text = place_text(&place, &scratch);
        lengthen(to, text.len);
        lengthen(&several, text.len);
        for (size_t at = 0; at < text.len; at++) several.data[at] |= to->data[at] & text.data[at];
        join_text(OR, to, text);
    }
    join_text(XOR, to, buf_bytes(&several));
    buf_fini(&several);
    return good;
}

#define TWO_SOURCES(name) "ERR BITOP " name " must be called with at least two source keys."

/* operation destination key [key ...] */
static void cmd_bitop(struct call *call) {
    static const char *const names[LOGICS] = {[AND] = "and", [OR] = "or", [XOR] = "xor", [NOT] = "not",
                                              [ONE] = "one", [DIFF] = "diff", [DIFF1] = "diff1", [ANDOR] = "andor"};
    static const char *const too_few[LOGICS] = {[DIFF] = TWO_SOURCES("DIFF"), [DIFF1] = TWO_SOURCES("DIFF1"), [ANDOR] = TWO_SOURCES("ANDOR")};
    enum logic op = AND;
    while (op < LOGICS && !bytes_is(call->argv[1], names[op])) op++;
    if (call_fail_if(call, op == LOGICS, ERROR_SYNTAX)) return;
    if (call_fail_if(call, op == NOT && call->argc != 4, "ERR BITOP NOT must be called with a single source key.")) return;
    if (call_fail_if(call, too_few[op] && call->argc < 5, too_few[op])) return;
    struct buf text = {0};
    if (op == ONE ? join_single_bits(call, &text) : op >= DIFF ? join_with_others(call, op, &text) : join_sources(call, op, 3, &text)) {
        struct place place = call_place(call, call->argv[2]);
        if (text.len)
            shard_set(place.shard, place.ref, buf_bytes(&text), false, call->now_ms);
        else if (place.key)
            shard_delete(place.shard, place.ref, call->now_ms);
        resp_integer(call->out, (int64_t)text.len);
    }
    buf_fini(&text);
}

/* ------------------------------------------------------------------ BITFIELD */

enum action { GET, SET, INCRBY, ACTIONS };
enum overflow { WRAP, SAT, FAIL, OVERFLOWS };

/* One GET, SET or INCRBY of a BITFIELD. */
struct step {
    enum action action;
    enum overflow overflow;
    bool has_sign;
    unsigned width; /* 1 to 64; 1 to 63 without a sign */
    uint64_t offset;
    int64_t value; /* for SET and INCRBY */
};

struct steps {
    struct step *at;
    size_t count;
    size_t len; /* bytes that the string must have for the writes; 0: there are none */
};

/* Reads a type, such as i8 or u63. */
static bool read_type(struct call *call, struct bytes text, struct step *step) {
    int64_t width = 0;
    step->has_sign = text.len && *text.data == 'i';
    bool good = (step->has_sign || (text.len && *text.data == 'u')) && bytes_to_i64(bytes_of(text.data + 1, text.len - 1), &width) &&
                width >= 1 && width <= (step->has_sign ? 64 : 63);
    if (!good) resp_error(call->out, "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.");
    step->width = (unsigned)width;
    return good;
}

static bool read_overflow(struct call *call, struct bytes word, enum overflow *out) {
    static const char *const names[OVERFLOWS] = {[WRAP] = "wrap", [SAT] = "sat", [FAIL] = "fail"};
    for (enum overflow o = WRAP; o < OVERFLOWS; o++)
        if (bytes_is(word, names[o])) {
            *out = o;
            return true;
        }
    return call_fail(call, "ERR Invalid OVERFLOW type specified");
}

/* How many arguments follow the word of an action. */
static size_t arguments_of(enum action action) { return action == GET ? 2 : 3; }

static bool read_step(struct call *call, size_t at, struct step *step) {
    static const char *const names[ACTIONS] = {[GET] = "get", [SET] = "set", [INCRBY] = "incrby"};
    const struct bytes *argv = call->argv + at;
    while (step->action < ACTIONS && !bytes_is(*argv, names[step->action])) step->action++;
    if (step->action == ACTIONS || call->argc - at <= arguments_of(step->action)) return call_fail(call, ERROR_SYNTAX);
    if (!read_type(call, argv[1], step) || !read_offset(call, argv[2], step->width, &step->offset)) return false;
    if (step->action == GET || bytes_to_i64(argv[3], &step->value)) return true;
    return call_fail(call, ERROR_NOT_INTEGER);
}

static bool read_steps(struct call *call, struct steps *steps) {
    enum overflow overflow = WRAP;
    steps->at = mem_alloc((call->argc / 3 + 1) * sizeof *steps->at); /* a step has at least three arguments */
    for (size_t at = 2; at < call->argc;) {
        if (bytes_is(call->argv[at], "overflow") && at + 1 < call->argc) {
            if (!read_overflow(call, call->argv[at + 1], &overflow)) return false;
            at += 2;
            continue;
        }
        struct step *step = &steps->at[steps->count++];
        *step = (struct step){.overflow = overflow};
        if (!read_step(call, at, step)) return false;
        size_t len = (step->offset + step->width + 7) / 8;
        if (step->action != GET && len > steps->len) steps->len = len;
        at += 1 + arguments_of(step->action);
    }
    return true;
}

static __int128 with_sign(const struct step *step, uint64_t bits) {
    unsigned unused = 64 - step->width;
    return step->has_sign ? (__int128)((int64_t)(bits << unused) >> unused) : (__int128)bits;
}

/* The value of a SET. Redis takes a negative one for a type without sign, and one very far below the range of i1 to i63, for a large
 * positive one, which OVERFLOW SAT shows. The lower 64 bits stay as they are. */
static __int128 value_to_set(const struct step *step, __int128 most) {
    bool wraps = step->has_sign ? step->width < 64 && most - step->value > INT64_MAX : step->value < 0;
    return step->value + (wraps ? (__int128)1 << 64 : 0);
}

/* Calculates the new value of a field. Returns false if it does not fit and OVERFLOW is FAIL. */
static bool calculate(const struct step *step, __int128 old, __int128 *out) {
    __int128 most = (__int128)low_bits(step->width) >> step->has_sign, least = step->has_sign ? -most - 1 : 0;
    __int128 value = step->action == SET ? value_to_set(step, most) : old + step->value;
    bool fits = value >= least && value <= most;
    if (!fits && step->overflow == SAT) value = value > most ? most : least;
    if (!fits && step->overflow == WRAP) value = with_sign(step, (uint64_t)value & low_bits(step->width));
    *out = value;
    return fits || step->overflow != FAIL;
}

/* Replies to a step. Returns true if it changes its field to *bits. */
static bool run_step(struct call *call, const struct step *step, struct bytes text, uint64_t *bits) {
    __int128 old = with_sign(step, read_bits(text, step->offset, step->width)), value = old;
    if (step->action != GET && !calculate(step, old, &value)) {
        resp_null(call->out);
        return false;
    }
    resp_integer(call->out, (int64_t)(step->action == INCRBY ? value : old));
    *bits = (uint64_t)value & low_bits(step->width);
    return value != old;
}

/* Writes the bytes that a field touches. */
static void patch_field(const struct call *call, const struct place *place, struct bytes text, const struct step *step, uint64_t bits) {
    uint8_t bytes[9];
    size_t first = step->offset / 8, len = (step->offset + step->width + 7) / 8 - first;
    memcpy(bytes, text.data + first, len);
    write_bits(bytes, step->offset % 8, step->width, bits);
    shard_change(place->shard, place->ref, CHANGE_BYTES, first, bytes_of(bytes, len), call->now_ms);
}

/* A long string is not copied: each step that changes it is a write. `len` is its length before. */
static void run_steps_in_place(struct call *call, struct place *place, const struct steps *steps, size_t len) {
    bool changed = steps->len > len;
    if (changed) shard_change(place->shard, place->ref, CHANGE_BYTES, steps->len - 1, bytes_of("", 1), call->now_ms);
    resp_array(call->out, steps->count);
    for (size_t i = 0; i < steps->count; i++) {
        struct scratch scratch;
        uint64_t bits;
        if (changed) call_place_again(call, place);
        struct bytes text = place_text(place, &scratch);
        changed = run_step(call, &steps->at[i], text, &bits);
        if (changed) patch_field(call, place, text, &steps->at[i], bits);
    }
}

static void run_steps(struct call *call, const struct steps *steps) {
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    struct scratch scratch;
    struct bytes old = place_text(&place, &scratch), text = old;
    struct buf copy = {0};
    if (steps->len && shard_patches_in_place(old.len)) {
        run_steps_in_place(call, &place, steps, old.len);
        return;
    }
    if (steps->len) {
        copy = copy_of(old, steps->len);
        text = buf_bytes(&copy);
    }
    bool changed = text.len > old.len; /* the string grows even if no step writes because of OVERFLOW FAIL */
    resp_array(call->out, steps->count);
    for (const struct step *step = steps->at; step < steps->at + steps->count; step++) {
        uint64_t bits;
        if (!run_step(call, step, text, &bits)) continue;
        write_bits(copy.data, step->offset, step->width, bits);
        changed = true;
    }
    if (changed) shard_change(place.shard, place.ref, CHANGE_BYTES, 0, text, call->now_ms);
    buf_fini(&copy);
}

static void cmd_bitfield(struct call *call) {
    struct steps steps = {0};
    bool good = read_steps(call, &steps);
    if (good && !steps.len && call->session) { /* it only reads */
        struct place place = call_locate(call, call->argv[1]);
        call_place_again(call, &place);
        call_looked(call, call->argv[1], place.key);
    }
    if (good) run_steps(call, &steps);
    mem_free(steps.at);
}

static void cmd_bitfield_ro(struct call *call) {
    struct steps steps = {0};
    bool good = read_steps(call, &steps);
    if (good && steps.len)
        resp_error(call->out, "ERR BITFIELD_RO only supports the GET subcommand");
    else if (good)
        run_steps(call, &steps);
    mem_free(steps.at);
}

/* With GET alone, and OVERFLOW, which then does nothing, the key is only read. */
static void describe_bitfield(const struct call *call, struct description *d) {
    size_t at = 2;
    for (size_t words = 1; words && at < call->argc; at += words) words = bytes_is(call->argv[at], "get") ? 3 : bytes_is(call->argv[at], "overflow") ? 2 : 0;
    d->at->flags = at == call->argc ? USE_RO | USE_ACCESS : USE_RW | USE_ACCESS | USE_UPDATE;
}

static const struct command rows[] = {
    {"setbit", cmd_setbit, 4, COMMAND_WRITE | COMMAND_ADDS, USES("RW access update 1"), "", "key offset value", "2.2.0", "O(1)",
     "Set a bit and return the old one", TELLS("setbit"), .edits_string = true, ORDERED},
    {"getbit", cmd_getbit, 3, COMMAND_READ, USES("RO access 1"), "fast", "key offset", "2.2.0", "O(1)", "Get a bit"},
    {"bitcount", cmd_bitcount, -2, COMMAND_READ, USES("RO access 1"), "", "key [start end [BYTE | BIT]]", "2.6.0", "O(N)", "Count the bits that are 1"},
    {"bitpos", cmd_bitpos, -3, COMMAND_READ, USES("RO access 1"), "", "key bit [start [end [BYTE | BIT]]]", "2.8.7", "O(N)",
     "Find the first bit that is 1, or 0"},
    {"bitop", cmd_bitop, -4, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_ADDS, USES("OW update result 2;RO access 3:-1,1,0"), "",
     "(AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE) destination key [key ...]", "2.6.0", "O(N)", "Combine strings bit by bit, and store the result",
     .edits_string = true, ORDERED},
    {"bitfield", cmd_bitfield, -2, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access update variable_flags 1"), "",
     "key [(GET encoding offset | SET encoding offset value | INCRBY encoding offset increment | OVERFLOW (WRAP | SAT | FAIL)) ...]", "3.2.0",
     "O(1) for each field", "Get, set and increase integers of any width inside a string",
     .describe = describe_bitfield, TELLS("setbit"), .edits_string = true, ORDERED_BY_OPTIONS(order_of_update)},
    {"bitfield_ro", cmd_bitfield_ro, -2, COMMAND_READ, USES("RO access 1"), "fast", "key [GET encoding offset [GET encoding offset ...]]", "6.0.0",
     "O(1) for each GET", "Get integers of any width inside a string"},
};
COMMAND_TABLE(bitmap_commands, "bitmap", rows);
