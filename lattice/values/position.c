#include "lattice/values/position.h"

#include "core/big_endian.h"
#include "lattice/values/hash.h"

#define ID_BYTES 5u
#define NUMBER_BYTES_MAX 9u

struct step {
    int64_t place;
    uint64_t writer;
    int64_t number;
};

/* ----------------------------------------------------------------- numbers
 * A signed number in a form that sorts as the number does, byte by byte. The first byte says how many bytes follow:
 *
 *   10xxxxxx                    0 to 63
 *   110xxxxx + 1 byte           up to 2^13 - 1
 *   ...
 *   11111111 + 8 bytes          up to 2^63 - 1
 *
 * For a negative number, all bits of -1 - number are inverted. */

static unsigned more_bytes(uint64_t size) {
    unsigned more = 0;
    while (more < 7 && size >> (6 + 7 * more)) more++;
    return more;
}

/* Returns the end of the number. */
static uint8_t *put_number(uint8_t *at, int64_t number) {
    uint8_t flip = number < 0 ? 0xff : 0;
    uint64_t size = (uint64_t)(number < 0 ? ~number : number);
    unsigned more = more_bytes(size), len = more == 7 ? 8 : more;
    *at++ = (uint8_t)(0x80 | (0x7f & 0xff << (7 - more)) | (more < 7 ? size >> 8 * more : 0)) ^ flip;
    while (len--) *at++ = (uint8_t)(size >> 8 * len) ^ flip;
    return at;
}

/* Returns false if the bytes end before the number does, or if it has more than 64 bits. */
static bool take_number(struct bytes *from, int64_t *out) {
    if (!from->len) return false;
    uint8_t flip = from->data[0] & 0x80 ? 0 : 0xff, first = from->data[0] ^ flip;
    unsigned more = 0;
    while (more < 7 && first & 0x40 >> more) more++;
    unsigned len = more == 7 ? 8 : more;
    if (from->len <= len) return false;
    uint64_t size = more < 6 ? first & 0x3fu >> more : 0;
    for (unsigned i = 1; i <= len; i++) size = size << 8 | (uint8_t)(from->data[i] ^ flip);
    if (size > INT64_MAX) return false;
    *out = flip ? ~(int64_t)size : (int64_t)size;
    *from = bytes_of(from->data + len + 1, from->len - len - 1);
    return true;
}

/* ------------------------------------------------------------------- steps */

static bool take_step(struct bytes *from, struct step *out) {
    struct bytes rest = *from;
    if (!take_number(&rest, &out->place) || rest.len < ID_BYTES) return false;
    out->writer = take_big_endian(rest.data, ID_BYTES);
    rest = bytes_of(rest.data + ID_BYTES, rest.len - ID_BYTES);
    if (!take_number(&rest, &out->number)) return false;
    *from = rest;
    return true;
}

static void put_step(struct buf *out, struct step step) {
    uint8_t bytes[2 * NUMBER_BYTES_MAX + ID_BYTES], *at = put_number(bytes, step.place);
    put_big_endian(at, step.writer, ID_BYTES);
    buf_put(out, bytes, (size_t)(put_number(at + ID_BYTES, step.number) - bytes));
}

/* The next step of the writer behind another one: its run goes on, or it begins a new one. A step may have a greater number than the
 * writer has now, because COPY brings positions from shards that count higher. */
static struct step behind(struct step step, struct position_writer writer) {
    int64_t number = (int64_t)writer.number;
    if (step.writer == writer.id && step.number < number) return (struct step){step.place, writer.id, number};
    return (struct step){step.place < INT64_MAX ? step.place + 1 : step.place, writer.id, number};
}

static struct step before(struct step step, struct position_writer writer) {
    int64_t number = -(int64_t)writer.number;
    if (step.writer == writer.id && step.number > number) return (struct step){step.place, writer.id, number};
    return (struct step){step.place > INT64_MIN ? step.place - 1 : step.place, writer.id, number};
}

/* --------------------------------------------------------------- positions */

uint64_t position_writer_id(struct replica_id replica) {
    uint64_t words[2] = {replica.node, replica.incarnation};
    return hash_content(bytes_of(words, sizeof words), 0) >> (64 - 8 * ID_BYTES);
}

_Static_assert(POSITION_PREFIX_BYTES == 1 + ID_BYTES, "a small place and a writer");

struct bytes position_with_prefix(const uint8_t *prefix, int64_t number, uint8_t out[POSITION_PUSHED_BYTES_MAX]) {
    memcpy(out, prefix, POSITION_PREFIX_BYTES);
    return bytes_of(out, (size_t)(put_number(out + POSITION_PREFIX_BYTES, number) - out));
}

int64_t position_after_prefix(struct bytes position, const uint8_t *prefix) {
    uint8_t again[POSITION_PUSHED_BYTES_MAX];
    int64_t number;
    if (position.len <= POSITION_PREFIX_BYTES) return 0;
    struct bytes rest = bytes_of(position.data + POSITION_PREFIX_BYTES, position.len - POSITION_PREFIX_BYTES);
    return take_number(&rest, &number) && bytes_equal(position_with_prefix(prefix, number, again), position) ? number : 0;
}

/* Tries the first `shared` bytes of `left` with another step behind them. */
static bool fits(struct bytes left, size_t shared, struct step step, struct bytes right, struct buf *out) {
    out->len = 0;
    buf_put(out, left.data, shared);
    put_step(out, step);
    return (!left.len || bytes_compare(left, buf_bytes(out)) < 0) && (!right.len || bytes_compare(buf_bytes(out), right) < 0);
}

/* The usual push: the item at the end is of the same writer, so all but the number can be copied. False: the long way must decide. */
static bool goes_on(struct bytes end, bool is_behind, struct position_writer writer, struct buf *out) {
    struct bytes rest = end;
    int64_t place;
    if (!take_number(&rest, &place) || rest.len <= ID_BYTES || take_big_endian(rest.data, ID_BYTES) != writer.id) return false;
    size_t head = end.len - rest.len + ID_BYTES;
    out->len = 0;
    buf_reserve(out, head + NUMBER_BYTES_MAX);
    memcpy(out->data, end.data, head);
    out->len = (size_t)(put_number(out->data + head, is_behind ? (int64_t)writer.number : -(int64_t)writer.number) - out->data);
    for (size_t at = head; at < end.len && at < out->len; at++)
        if (out->data[at] != end.data[at]) return (out->data[at] > end.data[at]) == is_behind;
    return false;
}

/* Tries short positions first: with the first step only, then with one more of the left position's steps, and so on. */
void position_between(struct bytes left, struct bytes right, struct position_writer writer, struct buf *out) {
    struct bytes rest = left;
    struct step step, first = {0, writer.id, (int64_t)writer.number};
    if (!left.len != !right.len && goes_on(left.len ? left : right, left.len, writer, out)) return;
    for (;;) {
        size_t shared = left.len - rest.len;
        bool both = right.len > shared && (!shared || memcmp(left.data, right.data, shared) == 0);
        struct bytes of_right = both ? bytes_of(right.data + shared, right.len - shared) : (struct bytes){0};
        bool more = take_step(&rest, &step);
        if (more && fits(left, shared, behind(step, writer), right, out)) return;
        if (both && take_step(&of_right, &step) && fits(left, shared, before(step, writer), right, out)) return;
        if (!more) break;
    }
    fits(left, left.len, first, right, out);
}
