#include "lattice/storage/noted.h"

#include "core/big_endian.h"
#include "lattice/storage/state.h"

enum head { HEAD_DISTANCE = 7, HEAD_TAG = 8, HEAD_TAGS = 56, HEAD_FLAGS = 64, HEAD_GONE = 128 };
#define FLAGS_BYTES 4U
#define NAME_BYTES 12U /* without the hash of the tags */
#define PACKED_BYTES_MAX (1 + 5 + NOTED_TAGS_MAX * (8 + 10))

/* The content of a packed note. */
struct usual {
    bool has_flags;
    uint32_t flags;
    size_t tag_count;
    uint64_t tags[NOTED_TAGS_MAX][2]; /* hash and clock, as in a struct tag */
};

uint32_t note_writer_bits(struct replica_id writer) {
    uint64_t state = writer.node ^ writer.incarnation * 0x9e3779b97f4a7c15U;
    return (uint32_t)rng_mix(&state);
}

/* ------------------------------------------------------------- wire format */

/* Takes the next field if it has this number, and is not empty. */
static struct bytes take_field(struct bytes *text, enum note_field number) {
    size_t len = text->len > NOTE_HEAD_BYTES && text->data[0] == number ? (size_t)take_big_endian(text->data + 1, 2) : 0;
    if (!len || len > text->len - NOTE_HEAD_BYTES) return (struct bytes){0};
    struct bytes field = bytes_of(text->data + NOTE_HEAD_BYTES, len);
    *text = bytes_of(field.data + len, text->len - NOTE_HEAD_BYTES - len);
    return field;
}

/* False unless put_text would write the very same bytes. */
static bool read_text(const struct sibling *note, struct usual *out) {
    struct bytes text = bytes_of(note->data, note->len);
    struct bytes flags = take_field(&text, NOTE_FIELD_FLAGS);
    struct bytes tags = take_field(&text, NOTE_FIELD_TAGS);
    out->has_flags = flags.len == FLAGS_BYTES;
    out->flags = out->has_flags ? (uint32_t)take_big_endian(flags.data, FLAGS_BYTES) : 0;
    out->tag_count = tags.len / NOTE_TAG_BYTES <= NOTED_TAGS_MAX ? tags.len / NOTE_TAG_BYTES : 0;
    for (size_t i = 0; i < 2 * out->tag_count; i++) out->tags[i / 2][i % 2] = take_big_endian(tags.data + 8 * i, 8);
    return !text.len && (out->has_flags || !flags.len) && tags.len == out->tag_count * NOTE_TAG_BYTES;
}

static uint8_t *put_head(uint8_t *at, enum note_field number, size_t len) {
    *at = (uint8_t)number;
    put_big_endian(at + 1, len, 2);
    return at + NOTE_HEAD_BYTES;
}

static struct bytes put_text(const struct usual *u, uint8_t *out) {
    uint8_t *at = out;
    if (u->has_flags) {
        put_big_endian(put_head(at, NOTE_FIELD_FLAGS, FLAGS_BYTES), u->flags, FLAGS_BYTES);
        at += NOTE_HEAD_BYTES + FLAGS_BYTES;
    }
    if (u->tag_count) at = put_head(at, NOTE_FIELD_TAGS, u->tag_count * NOTE_TAG_BYTES);
    for (size_t i = 0; i < 2 * u->tag_count; i++, at += 8) put_big_endian(at, u->tags[i / 2][i % 2], 8);
    return bytes_of(out, (size_t)(at - out));
}

static struct bytes put_name(const struct shard *shard, const struct sibling *string, const struct usual *u, uint8_t *out) {
    put_big_endian(out, clock_of(string->clock), 8);
    put_big_endian(out + 8, note_writer_bits(replicas_id(shard->config.replicas, dot_replica(string->dot))), 4);
    if (!u->tag_count) return bytes_of(out, NAME_BYTES);
    put_big_endian(out + NAME_BYTES, hash_content(bytes_of(u->tags, u->tag_count * sizeof *u->tags), 0), 8);
    return bytes_of(out, NOTED_NAME_BYTES_MAX);
}

/* ----------------------------------------------------------- packed format */

static uint8_t *head_of(const void *noted, struct sibling *string) { return (uint8_t *)(uintptr_t)packed_write(noted, string); }

static size_t pack(const struct sibling *string, const struct sibling *note, const struct usual *u, uint8_t *out) {
    uint8_t *at = out + 1;
    *out = (uint8_t)((u->has_flags ? HEAD_FLAGS : 0) | u->tag_count * HEAD_TAG | (dot_counter(note->dot) - dot_counter(string->dot)));
    if (u->has_flags) at = varint_put(at, u->flags);
    for (size_t i = 0; i < u->tag_count; i++) {
        uint64_t ahead = u->tags[i][1] - clock_of(string->clock);
        memcpy(at, &u->tags[i][0], 8);
        at = varint_put(at + 8, zigzag(ahead));
    }
    return (size_t)(at - out);
}

/* Returns the end of the packed note. */
static const uint8_t *unpack(const uint8_t *head, uint64_t clock, struct usual *out) {
    const uint8_t *at = head + 1;
    out->has_flags = *head & HEAD_FLAGS;
    out->flags = out->has_flags ? (uint32_t)varint_take(&at) : 0;
    out->tag_count = (*head & HEAD_TAGS) / HEAD_TAG;
    assert(out->tag_count <= NOTED_TAGS_MAX);
    for (size_t i = 0; i < out->tag_count; i++) {
        memcpy(&out->tags[i][0], at, 8);
        at += 8;
        uint64_t folded = varint_take(&at);
        out->tags[i][1] = clock_of(clock) + (folded >> 1 ^ -(folded & 1));
    }
    return at;
}

bool noted_takes(const struct shard *shard, const struct sibling *string, struct bytes name, const struct sibling *note) {
    uint8_t own_name[NOTED_NAME_BYTES_MAX];
    struct usual u = {0};
    if (string->len > NOTED_VALUE_BYTES_MAX || dot_replica(note->dot) != dot_replica(string->dot)) return false;
    if (dot_counter(note->dot) - dot_counter(string->dot) > HEAD_DISTANCE || note->clock != clock_of(string->clock)) return false;
    return read_text(note, &u) && bytes_equal(name, put_name(shard, string, &u, own_name));
}

void *noted_add(void *packed, const struct sibling *note, struct mem_account *account) {
    uint8_t behind[PACKED_BYTES_MAX];
    struct sibling string;
    struct usual u = {0};
    assert(packed_takes_note(packed));
    read_text(note, &u);
    size_t size = (size_t)(head_of(packed, &string) - (uint8_t *)packed), more = pack(&string, note, &u, behind);
    uint8_t *noted = mem_retake(account, packed, size, size + more);
    memcpy(noted + size, behind, more);
    *noted |= FORM_NOTED;
    return noted;
}

size_t noted_size(const uint8_t *head) {
    struct usual u = {0};
    return (size_t)(unpack(head, 0, &u) - head);
}

bool noted_is_gone(const void *noted) { return *head_of(noted, &(struct sibling){0}) & HEAD_GONE; }
void noted_drop(void *noted) { *head_of(noted, &(struct sibling){0}) |= HEAD_GONE; }

struct bytes noted_text(const void *noted, uint8_t out[NOTED_TEXT_BYTES_MAX]) {
    struct sibling string;
    struct usual u = {0};
    const uint8_t *head = head_of(noted, &string);
    unpack(head, string.clock, &u);
    return *head & HEAD_GONE ? bytes_of(out, 0) : put_text(&u, out);
}

struct field *noted_show(const struct shard *shard, const void *noted, struct noted_field *out) {
    uint8_t name[NOTED_NAME_BYTES_MAX], text[NOTED_TEXT_BYTES_MAX];
    struct sibling string;
    struct usual u = {0};
    const uint8_t *head = head_of(noted, &string);
    unpack(head, string.clock, &u);
    struct dot dot = dot_make(dot_replica(string.dot), dot_counter(string.dot) + (*head & HEAD_DISTANCE));
    struct sibling note = {dot, clock_of(string.clock), text, (uint32_t)put_text(&u, text).len};
    packed_put(out->bytes, put_name(shard, &string, &u, name), &(struct element){.siblings = &note, .sibling_count = 1}, NULL);
    if (*head & HEAD_GONE) packed_drop_write(out->bytes);
    return (struct field *)(void *)out->bytes;
}
