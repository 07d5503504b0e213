#include "lattice/values/wire.h"

#include <endian.h>
#include <msgpack.h>
#include <stdlib.h>

#include "core/big_endian.h"
#include "core/mem.h"
#include "lattice/values/past.h"

#define U64_BYTES_MAX 9u
#define ID_BYTES 18u /* of a replica in the dictionary */
#define PAST_BYTES 4u
#define STEP_BYTES 6u
#define HEIR_BYTES (PAST_BYTES + STEP_BYTES)

/* ------------------------------------------------------------------ writer */

static int put(void *data, const char *bytes, size_t len) {
    buf_put(data, bytes, len);
    return 0;
}

static msgpack_packer packer_of(struct buf *buf) {
    msgpack_packer packer;
    msgpack_packer_init(&packer, buf, put);
    return packer;
}

/* Flattened, so that the packer's callback becomes a store. */
__attribute__((flatten)) void wire_put_long(struct buf *buf, uint64_t value) {
    msgpack_packer packer = packer_of(buf);
    msgpack_pack_uint64(&packer, value);
}

static void put_bin(struct buf *buf, struct bytes bytes) {
    if (bytes.len < 0x100) {
        const uint8_t head[] = {0xc4, (uint8_t)bytes.len};
        buf_put(buf, head, sizeof head);
    } else {
        msgpack_packer packer = packer_of(buf);
        msgpack_pack_bin(&packer, bytes.len);
    }
    buf_put_bytes(buf, bytes);
}

#define FIRST_BYTES 256u /* holds the delta of a short write */
#define FIRST_IDS 8u

void wire_init(struct wire_writer *w, const struct replicas *replicas) {
    *w = (struct wire_writer){.replicas = replicas};
    buf_reserve(&w->body, FIRST_BYTES);
}

void wire_fini(struct wire_writer *w) {
    buf_fini(&w->body);
    mem_free(w->ids);
    mem_free(w->places);
    *w = (struct wire_writer){0};
}

/* A body that is above its limit is never used. So a value of 100 MB is copied only as far as it takes to pass the limit. */
void wire_bytes(struct wire_writer *w, struct bytes bytes) {
    if (w->body_bytes_max && bytes.len > w->body_bytes_max) bytes.len = w->body_bytes_max;
    put_bin(&w->body, bytes);
}

static void put_words(uint8_t *out, uint64_t high, uint64_t low) {
    put_big_endian(out, high, 8);
    put_big_endian(out + 8, low, 8);
}

/* Zigzag, then an integer if it fits into 64 bits, else 16 bytes. */
void wire_fixed(struct wire_writer *w, __int128 value) {
    unsigned __int128 folded = (unsigned __int128)value << 1 ^ (unsigned __int128)(value >> 127);
    if (folded <= UINT64_MAX) {
        wire_u64(w, (uint64_t)folded);
        return;
    }
    uint8_t words[16];
    put_words(words, (uint64_t)(folded >> 64), (uint64_t)folded);
    wire_bytes(w, bytes_of(words, sizeof words));
}

static uint32_t *place_in_table(const struct wire_writer *w, uint32_t replica) {
    uint32_t mask = w->place_count - 1, at = replica * 0x9e3779b1u >> 8 & mask;
    while (w->places[at] && w->ids[w->places[at] - 1] != replica) at = (at + 1) & mask;
    return &w->places[at];
}

/* Returns id_count if the dictionary lacks the replica. */
static uint32_t find_place(const struct wire_writer *w, uint32_t replica) {
    uint32_t at = 0;
    if (w->places) return (at = *place_in_table(w, replica)) ? at - 1 : w->id_count;
    while (at < w->id_count && w->ids[at] != replica) at++;
    return at;
}

/* `ids` doubles when it is full, and the table has twice its places. */
static void grow_dictionary(struct wire_writer *w) {
    w->ids = mem_realloc(w->ids, (w->id_count ? 2 * w->id_count : FIRST_IDS) * sizeof *w->ids);
    if (!w->id_count) return;
    mem_free(w->places);
    w->place_count = 4 * w->id_count;
    w->places = mem_zero(w->place_count, sizeof *w->places);
    for (uint32_t i = 0; i < w->id_count; i++) *place_in_table(w, w->ids[i]) = i + 1;
}

static uint32_t dictionary_place(struct wire_writer *w, uint32_t replica) {
    uint32_t at = find_place(w, replica);
    if (at < w->id_count) return at;
    if (!at || (at >= FIRST_IDS && !(at & (at - 1)))) grow_dictionary(w);
    w->ids[w->id_count++] = replica;
    if (w->places) *place_in_table(w, replica) = w->id_count;
    return at;
}

static uint32_t dictionary_index(struct wire_writer *w, uint32_t replica) {
    uint32_t index = dictionary_place(w, replica);
    if (index >= w->part_ids) w->part_ids = index + 1;
    return index;
}

void wire_dot(struct wire_writer *w, struct dot dot) {
    wire_u64(w, dictionary_index(w, dot_replica(dot)));
    wire_u64(w, dot_counter(dot));
}

void wire_mention(struct wire_writer *w, uint32_t replica) { dictionary_index(w, replica); }

void wire_vclock(struct wire_writer *w, const struct vclock *v) {
    wire_u64(w, v->count);
    VCLOCK_EACH(e, v) wire_dot(w, dot_make(e->replica, e->counter));
}

void wire_context(struct wire_writer *w, const struct context *c) {
    wire_vclock(w, &c->applied);
    wire_vclock(w, &c->prefix);
    wire_u64(w, c->extra_count);
    for (uint32_t i = 0; i < c->extra_count; i++) wire_dot(w, c->extra[i]);
}

void wire_finish(struct wire_writer *w, struct buf *out) {
    buf_reserve(out, U64_BYTES_MAX + w->id_count * ID_BYTES + w->body.len);
    wire_put_long(out, w->id_count);
    for (uint32_t i = 0; i < w->id_count; i++) {
        struct replica_id id = replicas_id(w->replicas, w->ids[i]);
        struct dot heir = replicas_heir(w->replicas, w->ids[i]);
        uint8_t words[16 + HEIR_BYTES];
        put_words(words, id.node, id.incarnation);
        if (heir.v) {
            put_big_endian(words + 16, replicas_id(w->replicas, dot_replica(heir)).incarnation, PAST_BYTES);
            put_big_endian(words + 16 + PAST_BYTES, dot_counter(heir), STEP_BYTES);
        }
        put_bin(out, bytes_of(words, heir.v ? sizeof words : 16));
    }
    buf_put_bytes(out, buf_bytes(&w->body));
}

void wire_end(struct wire_writer *w, struct buf *out) {
    wire_finish(w, out);
    wire_fini(w);
}

size_t wire_part_begin(struct wire_writer *w) {
    w->part_ids = 0;
    return w->body.len;
}

void wire_part_end(const struct wire_writer *w, size_t begun, struct wire_part *out) {
    out->bytes.len = out->ids.len = 0;
    buf_put(&out->bytes, w->body.data + begun, w->body.len - begun);
    buf_put(&out->ids, w->ids, w->part_ids * sizeof *w->ids);
}

bool wire_put_part(struct wire_writer *w, const struct wire_part *part) {
    const uint32_t *ids = (const uint32_t *)(const void *)part->ids.data;
    size_t count = part->ids.len / sizeof *ids;
    for (size_t i = 0; i < count; i++)
        if (i < w->id_count ? w->ids[i] != ids[i] : find_place(w, ids[i]) < w->id_count) return false;
    for (size_t i = w->id_count; i < count; i++) dictionary_index(w, ids[i]);
    buf_put_bytes(&w->body, buf_bytes(&part->bytes));
    return true;
}

void wire_part_empty(struct wire_part *part, size_t keep) {
    buf_empty(&part->bytes, keep);
    buf_empty(&part->ids, keep);
}

/* ------------------------------------------------------------------ reader */

static uint64_t spoil(struct wire_reader *r) {
    r->bad = true;
    r->at = r->end;
    return 0;
}

/* `len` is 1, 2, 4 or 8. */
static inline uint64_t read_be(struct wire_reader *r, size_t len) {
    size_t left = (size_t)(r->end - r->at);
    uint64_t word;
    if (left < len) return spoil(r);
    r->at += len;
    if (left < sizeof word) return take_big_endian(r->at - len, (unsigned)len);
    memcpy(&word, r->at - len, sizeof word);
    return be64toh(word) >> 8 * (sizeof word - len);
}

uint64_t wire_read_long(struct wire_reader *r) {
    if (r->at == r->end) return spoil(r);
    uint8_t tag = *r->at++;
    if (tag < 0xcc || tag > 0xcf) return spoil(r);
    return read_be(r, (size_t)1 << (tag - 0xcc));
}

struct bytes wire_read_bytes(struct wire_reader *r) {
    if (r->at == r->end) {
        spoil(r);
        return (struct bytes){0};
    }
    uint8_t tag = *r->at++;
    if (tag < 0xc4 || tag > 0xc6) {
        spoil(r);
        return (struct bytes){0};
    }
    uint64_t len = read_be(r, (size_t)1 << (tag - 0xc4));
    if (r->bad || len > (uint64_t)(r->end - r->at)) {
        spoil(r);
        return (struct bytes){0};
    }
    struct bytes bytes = bytes_of(r->at, len);
    r->at += len;
    return bytes;
}

__int128 wire_read_fixed(struct wire_reader *r) {
    unsigned __int128 folded;
    if (r->at < r->end && *r->at >= 0xc4 && *r->at <= 0xc6) {
        struct bytes words = wire_read_bytes(r);
        if (r->bad || words.len != 16) return (__int128)spoil(r);
        folded = (unsigned __int128)take_big_endian(words.data, 8) << 64 | take_big_endian(words.data + 8, 8);
    } else
        folded = wire_read_u64(r);
    if (folded == ~(unsigned __int128)0) return (__int128)spoil(r); /* -2^127: see fixed_add */
    return (__int128)(folded >> 1) ^ -(__int128)(folded & 1);
}

struct dot wire_read_dot(struct wire_reader *r) {
    uint64_t index = wire_read_u64(r), counter = wire_read_u64(r);
    if (r->bad || index >= r->id_count || counter > DOT_COUNTER_MAX) {
        spoil(r);
        return (struct dot){0};
    }
    return dot_make(r->ids[index], counter);
}

void wire_read_vclock(struct wire_reader *r, struct vclock *v) {
    uint64_t count = wire_read_u64(r);
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        struct dot dot = wire_read_dot(r);
        if (!r->bad) vclock_raise(v, dot_replica(dot), dot_counter(dot));
    }
    vclock_inherit(v, r->replicas);
}

/* A dot takes at least two bytes, so a count that the message cannot hold is refused before memory is allocated. The dots
 * arrive in the order of the sender's indexes. */
static void read_extra(struct wire_reader *r, struct context *into) {
    uint64_t count = wire_read_u64(r);
    if (r->bad || count > (uint64_t)(r->end - r->at) / 2 || count > UINT32_MAX) {
        spoil(r);
        return;
    }
    struct dot *dots = mem_alloc(count * sizeof *dots);
    for (uint64_t i = 0; i < count; i++) dots[i] = wire_read_dot(r);
    qsort(dots, count, sizeof *dots, dot_compare);
    if (!r->bad) context_add_all(into, dots, (uint32_t)count);
    mem_free(dots);
}

bool wire_read_context(struct wire_reader *r, struct context *into) {
    wire_read_vclock(r, &into->applied);
    wire_read_vclock(r, &into->prefix);
    read_extra(r, into);
    return !r->bad;
}

static bool read_heir(struct wire_reader *r, uint32_t replica, const uint8_t *at) {
    struct replica_id past = {PAST_NODE, take_big_endian(at, PAST_BYTES)};
    uint64_t step = take_big_endian(at + PAST_BYTES, STEP_BYTES);
    uint32_t index;
    if (replica_is_retired(r->replicas, replica)) return true;
    if (!is_past(past) || !step || step > DOT_COUNTER_MAX || replicas_intern(r->replicas, past, &index) != STATUS_OK) return false;
    past_hear_heir(r->replicas, replica, dot_make(index, step), r->source);
    return true;
}

enum status wire_open_from(struct wire_reader *r, struct bytes message, struct replicas *replicas, enum wire_source source) {
    enum status status = STATUS_ERR_MALFORMED;
    if (!message.len) return status;
    *r = (struct wire_reader){.at = message.data, .end = message.data + message.len, .source = source, .replicas = replicas};
    uint64_t count = wire_read_u64(r);
    /* a count that the message cannot hold is refused before memory is allocated */
    if (r->bad || count > message.len / ID_BYTES || count > REPLICAS_MAX) return status;
    r->ids = mem_alloc(count * sizeof *r->ids);
    for (; r->id_count < count; r->id_count++) {
        struct bytes id = wire_read_bytes(r);
        if (r->bad || (id.len != 16 && id.len != 16 + HEIR_BYTES)) goto bad;
        status = replicas_intern(replicas, (struct replica_id){take_big_endian(id.data, 8), take_big_endian(id.data + 8, 8)}, &r->ids[r->id_count]);
        if (status != STATUS_OK) goto bad;
        status = STATUS_ERR_MALFORMED;
        if (id.len > 16 && !read_heir(r, r->ids[r->id_count], id.data + 16)) goto bad;
    }
    return STATUS_OK;
bad:
    wire_close(r);
    return status;
}

enum status wire_open(struct wire_reader *r, struct bytes message, struct replicas *replicas) { return wire_open_from(r, message, replicas, WIRE_PEER); }
enum status wire_open_stored(struct wire_reader *r, struct bytes message, struct replicas *replicas) { return wire_open_from(r, message, replicas, WIRE_STORED); }

void wire_close(struct wire_reader *r) {
    mem_free(r->ids);
    *r = (struct wire_reader){0};
}
