#include "lattice/values/hll.h"

#include <assert.h>

#include "core/hot.h"

#define RUN_RANK_MAX 32u /* a run cannot have a higher rank */
#define RUN_LEN_MAX 4u   /* of a run that is not 0 */
#define SHORT_ZEROS_MAX 64u
#define OUT_OF_DATE 0x80u

static const uint8_t EMPTY_HEADER[HLL_HEADER_BYTES] = {'H', 'Y', 'L', 'L', [15] = OUT_OF_DATE};

bool hll_is(struct bytes text) {
    if (text.len < HLL_HEADER_BYTES || memcmp(text.data, EMPTY_HEADER, 4) != 0 || text.data[4] > 1) return false;
    return !hll_is_dense(text) || text.len == HLL_DENSE_BYTES;
}

/* --------------------------------------------------------------------- dense */

/* Four registers take three bytes. */
static unsigned dense_rank(const uint8_t *registers, unsigned index) {
    const uint8_t *at = registers + index / 4 * 3;
    return (at[0] | (unsigned)at[1] << 8 | (unsigned)at[2] << 16) >> (index % 4 * 6) & HLL_RANK_MAX;
}

/* 32 registers take 24 bytes when they are packed. Each word holds four of them. The byte order is little-endian, as in all of Redis's HLL. */
#define BLOCK_REGISTERS 32U
#define BLOCK_BYTES 24U
typedef uint8_t block_bytes __attribute__((vector_size(BLOCK_REGISTERS)));
typedef uint32_t block_words __attribute__((vector_size(BLOCK_REGISTERS)));

static VECTORISED void put_dense(uint8_t *registers, const struct hll_registers *from) {
    for (unsigned i = 0; i < HLL_REGISTERS; i += BLOCK_REGISTERS, registers += BLOCK_BYTES) {
        block_words w;
        memcpy(&w, from->rank + i, sizeof w);
        block_bytes b = (block_bytes)((w & 0x3f) | (w >> 2 & 0xfc0) | (w >> 4 & 0x3f000) | (w >> 6 & 0xfc0000));
        b = __builtin_shufflevector(b, b, 0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 16, 17, 18, 20, 21, 22, 24, 25, 26, 28, 29, 30, -1, -1, -1, -1, -1, -1, -1, -1);
        memcpy(registers, &b, BLOCK_BYTES);
    }
}

/* Each load begins before its block, in the header at first, so that none reads behind the string. */
static VECTORISED void join_dense(struct hll_registers *restrict into, const uint8_t *restrict registers) {
    for (unsigned i = 0; i < HLL_REGISTERS; i += BLOCK_REGISTERS, registers += BLOCK_BYTES) {
        block_bytes b, had;
        memcpy(&b, registers - (sizeof b - BLOCK_BYTES), sizeof b);
        memcpy(&had, into->rank + i, sizeof had);
        block_words w = (block_words)__builtin_shufflevector(b, b, 8, 9, 10, -1, 11, 12, 13, -1, 14, 15, 16, -1, 17, 18, 19, -1, 20, 21, 22, -1, 23, 24, 25, -1, 26, 27, 28, -1, 29, 30, 31, -1);
        b = (block_bytes)((w & 0x3f) | (w << 2 & 0x3f00) | (w << 4 & 0x3f0000) | (w << 6 & 0x3f000000));
        had ^= (had ^ b) & (block_bytes)(b > had);
        memcpy(into->rank + i, &had, sizeof had);
    }
}

static void raise_dense(uint8_t *registers, unsigned index, unsigned rank) {
    uint8_t *at = registers + index / 4 * 3;
    unsigned shift = index % 4 * 6, four = at[0] | (unsigned)at[1] << 8 | (unsigned)at[2] << 16;
    four = (four & ~(HLL_RANK_MAX << shift)) | rank << shift;
    at[0] = (uint8_t)four;
    at[1] = (uint8_t)(four >> 8);
    at[2] = (uint8_t)(four >> 16);
}

/* -------------------------------------------------------------------- sparse */

struct run {
    unsigned len, rank;
    size_t bytes;
};

/* A run that is cut off at the end of the string has no registers. */
static struct run run_at(struct bytes text, size_t at) {
    unsigned code = text.data[at];
    if (code & 0x80) return (struct run){(code & 3) + 1, (code >> 2 & 31) + 1, 1};
    if (!(code & 0x40)) return (struct run){code + 1, 0, 1};
    if (at + 1 == text.len) return (struct run){0, 0, 1};
    return (struct run){((code & 63) << 8 | text.data[at + 1]) + 1, 0, 2};
}

static uint8_t run_code(unsigned len, unsigned rank) { return (uint8_t)(0x80 | (rank - 1) << 2 | (len - 1)); }

static size_t zeros_size(unsigned len) { return len == 0 ? 0 : len <= SHORT_ZEROS_MAX ? 1 : 2; }

static uint8_t *put_run(uint8_t *at, unsigned len, unsigned rank) {
    if (!len) return at;
    if (rank) {
        *at++ = run_code(len, rank);
    } else {
        if (len > SHORT_ZEROS_MAX) *at++ = (uint8_t)(0x40 | (len - 1) >> 8);
        *at++ = (uint8_t)(len - 1);
    }
    return at;
}

static void join_sparse(struct hll_registers *into, struct bytes text) {
    unsigned i = 0;
    for (size_t at = HLL_HEADER_BYTES; at < text.len;) {
        struct run run = run_at(text, at);
        for (unsigned end = run.rank ? i + run.len : 0; i < end; i++)
            if (into->rank[i] < run.rank) into->rank[i] = (uint8_t)run.rank;
        if (!run.rank) i += run.len;
        at += run.bytes;
    }
}

bool hll_join(struct hll_registers *into, struct bytes text) {
    assert(hll_is(text));
    if (hll_is_dense(text)) {
        join_dense(into, text.data + HLL_HEADER_BYTES);
        return true;
    }
    if (!hll_count_sparse(text, &(struct hll_ranks){0})) return false;
    join_sparse(into, text);
    return true;
}

void hll_count_ranks(const struct hll_registers *registers, struct hll_ranks *out) {
    uint32_t with[8][HLL_RANK_MAX + 1] = {{0}}; /* several tables, so that equal neighbours need not wait for each other */
    for (unsigned i = 0; i < HLL_REGISTERS; i += 8) {
#pragma GCC unroll 8
        for (unsigned k = 0; k < 8; k++) with[k][registers->rank[i + k]]++;
    }
    *out = (struct hll_ranks){0};
    for (unsigned k = 0; k < 8; k++)
        for (unsigned rank = 0; rank <= HLL_RANK_MAX; rank++) out->with[rank] += with[k][rank];
}

bool hll_count_sparse(struct bytes text, struct hll_ranks *out) {
    uint64_t sum = 0;
    assert(hll_is(text) && !hll_is_dense(text));
    *out = (struct hll_ranks){0};
    for (size_t at = HLL_HEADER_BYTES; at < text.len && sum <= HLL_REGISTERS;) {
        struct run run = run_at(text, at);
        out->with[run.rank] += run.len;
        sum += run.len;
        at += run.bytes;
    }
    return sum == HLL_REGISTERS;
}

/* Writes runs, and returns their end; NULL if the string has to be dense. Redis sets one register after another in such a string. It
 * looks at the size in between, before it joins equal neighbours. So a string may become dense although its runs would just fit. */
static uint8_t *put_sparse(uint8_t *out, const struct hll_registers *from) {
    uint8_t *at = out + HLL_HEADER_BYTES;
    unsigned done = 0;
    for (unsigned i = 0; i < HLL_REGISTERS; i++) {
        unsigned rank = from->rank[i], zeros = i - done;
        if (!rank) continue;
        size_t old = zeros_size(HLL_REGISTERS - done), new = zeros_size(zeros) + 1 + zeros_size(HLL_REGISTERS - i - 1);
        if (rank > RUN_RANK_MAX || (new > old && (size_t)(at - out) + new > HLL_SPARSE_BYTES_MAX)) return NULL;
        at = put_run(at, zeros, 0);
        bool joins = !zeros && i && at[-1] >= run_code(1, rank) && at[-1] < run_code(RUN_LEN_MAX, rank);
        if (joins)
            at[-1]++;
        else
            *at++ = run_code(1, rank);
        done = i + 1;
    }
    return put_run(at, HLL_REGISTERS - done, 0);
}

struct bytes hll_write(const struct hll_registers *from, bool dense, uint8_t out[HLL_DENSE_BYTES]) {
    memcpy(out, EMPTY_HEADER, HLL_HEADER_BYTES);
    const uint8_t *end = dense ? NULL : put_sparse(out, from);
    if (end) {
        out[4] = 1;
        return bytes_of(out, (size_t)(end - out));
    }
    put_dense(out + HLL_HEADER_BYTES, from);
    return bytes_of(out, HLL_DENSE_BYTES);
}

/* -------------------------------------------------------------- one register */

bool hll_find(struct bytes text, unsigned index, struct hll_place *out) {
    assert(index < HLL_REGISTERS);
    *out = (struct hll_place){.index = index, .at = HLL_HEADER_BYTES, .before = HLL_HEADER_BYTES};
    if (hll_is_dense(text)) {
        out->rank = dense_rank(text.data + HLL_HEADER_BYTES, index);
        return true;
    }
    while (out->at < text.len) {
        struct run run = run_at(text, out->at);
        out->rank = run.rank;
        if (index < out->first + run.len) return true;
        out->first += run.len;
        out->before = out->at;
        out->at += run.bytes;
    }
    return false;
}

/* Makes room for `more` bytes at an offset, or removes some if it is negative. */
static void shift(struct buf *text, size_t at, ptrdiff_t more) {
    if (more > 0) buf_reserve(text, (size_t)more);
    size_t from = more < 0 ? at + (size_t)-more : at;
    memmove(text->data + from + more, text->data + from, text->len - from);
    text->len += (size_t)more;
}

/* Joins neighbours with the same rank, from the run before a change on. It looks at five runs, as Redis does. */
static void join_runs(struct buf *text, size_t at) {
    for (int left = 5; left && at < text->len; left--) {
        struct run run = run_at(buf_bytes(text), at), next = {0};
        if (run.rank && at + 1 < text->len) next = run_at(buf_bytes(text), at + 1);
        if (run.rank && next.rank == run.rank && run.len + next.len <= RUN_LEN_MAX) {
            text->data[at + 1] = run_code(run.len + next.len, run.rank);
            shift(text, at, -1);
        } else {
            at += run.bytes;
        }
    }
}

/* The header stays. */
static bool make_dense(struct buf *text) {
    struct hll_registers registers = {0};
    if (!hll_join(&registers, buf_bytes(text))) return false;
    buf_reserve(text, HLL_DENSE_BYTES);
    text->data[4] = 0;
    put_dense(text->data + HLL_HEADER_BYTES, &registers);
    text->len = HLL_DENSE_BYTES;
    return true;
}

/* Cuts the run at the register, and puts the new rank between the parts. False: the string has to be dense. */
static bool raise_sparse(struct buf *text, const struct hll_place *place, unsigned rank) {
    struct run run = run_at(buf_bytes(text), place->at);
    uint8_t parts[5], *end = put_run(parts, place->index - place->first, run.rank);
    if (rank > RUN_RANK_MAX) return false;
    end = put_run(end, 1, rank);
    end = put_run(end, place->first + run.len - place->index - 1, run.rank);
    ptrdiff_t more = end - parts - (ptrdiff_t)run.bytes;
    if (more > 0 && text->len + (size_t)more > HLL_SPARSE_BYTES_MAX) return false;
    shift(text, place->at, more);
    memcpy(text->data + place->at, parts, (size_t)(end - parts));
    join_runs(text, place->before);
    return true;
}

bool hll_raise(struct buf *text, const struct hll_place *place, unsigned rank) {
    assert(rank > place->rank && rank <= HLL_RANK_MAX);
    text->data[15] |= OUT_OF_DATE;
    if (!hll_is_dense(buf_bytes(text))) {
        if (raise_sparse(text, place, rank)) return true;
        if (!make_dense(text)) return false;
    }
    raise_dense(text->data + HLL_HEADER_BYTES, place->index, rank);
    return true;
}

size_t hll_raised_group(struct bytes text, const struct hll_place *place, unsigned rank, uint8_t out[HLL_GROUP_BYTES]) {
    size_t at = HLL_HEADER_BYTES + place->index / 4 * HLL_GROUP_BYTES;
    assert(hll_is_dense(text));
    memcpy(out, text.data + at, HLL_GROUP_BYTES);
    raise_dense(out, place->index % 4, rank);
    return at;
}

size_t hll_outdated_byte(struct bytes text, uint8_t *out) {
    *out = text.data[15] | OUT_OF_DATE;
    return *out == text.data[15] ? 0 : 15;
}
