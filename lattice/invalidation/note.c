#include "lattice/invalidation/note.h"

#include <assert.h>

#include "core/big_endian.h"
#include "core/hlc.h"
#include "core/minmax.h"
#include "lattice/eviction/lacked.h"
#include "lattice/cache/writes.h"

#define HEAD_BYTES NOTE_HEAD_BYTES
#define TAG_BYTES NOTE_TAG_BYTES
#define LEASE_BYTES 33u
#define CAS_BYTES 16u
#define NOTE_BYTES_MAX (4 * HEAD_BYTES + 4 + 8 + CAS_BYTES + TAG_BYTES * NOTE_TAGS_MAX)

/* ---------------------------------------------------------------- as bytes */

static uint8_t *put_head(uint8_t *at, enum note_field number, size_t len) {
    *at = (uint8_t)number;
    put_big_endian(at + 1, len, 2);
    return at + HEAD_BYTES;
}

static uint8_t *put_number(uint8_t *at, enum note_field number, uint64_t value, unsigned size) {
    if (!value) return at;
    put_big_endian(put_head(at, number, size), value, size);
    return at + HEAD_BYTES + size;
}

static struct bytes encode(const struct note *note, uint8_t out[NOTE_BYTES_MAX]) {
    uint8_t *at = put_number(out, NOTE_FIELD_FLAGS, note->flags, 4);
    at = put_number(at, NOTE_FIELD_STALE, note->stale, 8);
    if (note->cas_of) {
        at = put_head(at, NOTE_FIELD_CAS, CAS_BYTES);
        put_big_endian(at, note->cas_of, 8);
        put_big_endian(at + 8, note->cas, 8);
        at += CAS_BYTES;
    }
    if (note->tag_count) at = put_head(at, NOTE_FIELD_TAGS, TAG_BYTES * note->tag_count);
    for (uint32_t i = 0; i < note->tag_count; i++, at += TAG_BYTES) {
        put_big_endian(at, note->tags[i].hash, 8);
        put_big_endian(at + 8, note->tags[i].clock, 8);
    }
    return bytes_of(out, (size_t)(at - out));
}

/* Moves *text past its first field. False: there is none, or it is malformed. */
static bool next_field(struct bytes *text, unsigned *number, struct bytes *field) {
    if (text->len < HEAD_BYTES) return false;
    size_t len = (size_t)take_big_endian(text->data + 1, 2);
    if (text->len - HEAD_BYTES < len) return false;
    *number = *text->data;
    *field = bytes_of(text->data + HEAD_BYTES, len);
    *text = bytes_of(field->data + len, text->len - HEAD_BYTES - len);
    return true;
}

static uint64_t number_in(struct bytes field, unsigned size) { return field.len == size ? take_big_endian(field.data, size) : 0; }

static void join_cas(struct note *into, struct bytes field) {
    uint64_t cas_of = take_big_endian(field.data, 8), cas = take_big_endian(field.data + 8, 8);
    if (cas_of < into->cas_of || (cas_of == into->cas_of && cas < into->cas)) return;
    into->cas_of = cas_of;
    into->cas = cas;
}

/* Adds what concurrent notes say. If they have too many tags together, the greatest are left out, on all nodes alike. */
static void join(struct note *into, struct bytes text) {
    unsigned number;
    struct bytes field;
    while (next_field(&text, &number, &field)) {
        uint64_t flags = number == NOTE_FIELD_FLAGS ? number_in(field, 4) : 0, stale = number == NOTE_FIELD_STALE ? number_in(field, 8) : 0;
        if (flags > into->flags) into->flags = (uint32_t)flags;
        if (stale > into->stale) into->stale = stale;
        if (number == NOTE_FIELD_CAS && field.len == CAS_BYTES) join_cas(into, field);
        for (size_t at = 0; number == NOTE_FIELD_TAGS && at + TAG_BYTES <= field.len; at += TAG_BYTES) {
            struct tag tag = {take_big_endian(field.data + at, 8), take_big_endian(field.data + at + 8, 8)};
            if (note_add_tag(into, tag) || tag.hash > into->tags[NOTE_TAGS_MAX - 1].hash) continue;
            into->tag_count--;
            bool added = note_add_tag(into, tag);
            assert(added);
        }
    }
}

/* -------------------------------------------------------------------- tags */

static uint32_t place_of(const struct note *note, uint64_t hash) {
    uint32_t at = 0;
    while (at < note->tag_count && note->tags[at].hash < hash) at++;
    return at;
}

bool note_add_tag(struct note *note, struct tag tag) {
    uint32_t at = place_of(note, tag.hash);
    if (at < note->tag_count && note->tags[at].hash == tag.hash) {
        if (tag.clock < note->tags[at].clock) note->tags[at] = tag;
        return true;
    }
    if (note->tag_count == NOTE_TAGS_MAX) return false;
    memmove(&note->tags[at + 1], &note->tags[at], (note->tag_count - at) * sizeof *note->tags);
    note->tags[at] = tag;
    note->tag_count++;
    return true;
}

struct tag shard_tag(const struct shard *shard, struct bytes name, int64_t now_ms) { return shard_tag_of_hash(shard, shard_ref(shard, name).hash, now_ms); }

struct tag shard_tag_of_hash(const struct shard *shard, uint64_t hash, int64_t now_ms) {
    struct purge last = shard_purges_of(shard, hash);
    uint64_t clock = last.clock[PURGE_HARD] > last.clock[PURGE_SOFT] ? last.clock[PURGE_HARD] : last.clock[PURGE_SOFT];
    return (struct tag){last.tag, hlc_tick(&clock, now_ms)};
}

struct purge note_purges(const struct shard *shard, const struct note *note) {
    struct purge all = {0};
    for (uint32_t i = 0; i < note->tag_count; i++) {
        struct purge one = shard_purges_of(shard, note->tags[i].hash);
        if (one.heard > all.heard) all.heard = one.heard;
        for (enum purge_how how = 0; how < PURGE_HOWS; how++)
            if (one.clock[how] >= note->tags[i].clock && one.clock[how] > all.clock[how]) all.clock[how] = one.clock[how];
    }
    return all;
}

static void saw_tags(struct shard *shard, const struct note *note) {
    for (uint32_t i = 0; i < note->tag_count; i++) purges_saw_tag(shard, note->tags[i].hash, note->tags[i].clock);
}

void note_arrives(struct shard *shard, struct bytes text) {
    struct note note;
    note_clear(&note);
    join(&note, text);
    saw_tags(shard, &note);
}

/* --------------------------------------------------------- notes of a value */

#define OLDEST_CLOCK 1u
#define TAGS_HASH_BYTES 8u
#define WRITER_BYTES 4u
#define NAME_BYTES (8 + WRITER_BYTES)

/* The name of the note of what clients see, and the clock that it gets. By that clock, the note is never the key's newest element. */
struct note_name {
    uint64_t clock;
    size_t len;
    uint8_t text[NAME_BYTES + TAGS_HASH_BYTES];
};

static struct note_name name_of(const struct shard *shard, const struct key *key) {
    struct view view;
    struct note_name name = {.clock = OLDEST_CLOCK};
    const struct sibling *newest = key_type(shard, key) == KEY_STRING ? element_newest(key_string_element(key, &view), shard->config.replicas) : NULL;
    if (!newest) return name;
    name.clock = clock_of(newest->clock);
    name.len = NAME_BYTES;
    put_big_endian(name.text, name.clock, 8);
    put_big_endian(name.text + 8, note_writer_bits(replicas_id(shard->config.replicas, dot_replica(newest->dot))), WRITER_BYTES);
    return name;
}

/* There is seldom more than one note, so looking at all takes less time than a hash. */
static struct field *find_note(const struct key *key, const struct note_name *name) {
    struct part_walk walk = key_notes(key);
    for (struct field *field; walk.part && (field = part_next(&walk));)
        if (bytes_equal(field_name(field), bytes_of(name->text, name->len))) return field;
    return NULL;
}

static bool belongs_to(struct bytes note, const struct note_name *value) {
    return (note.len == value->len || note.len == value->len + TAGS_HASH_BYTES) && bytes_equal(bytes_of(note.data, value->len), bytes_of(value->text, value->len));
}

static void join_notes(const struct shard *shard, const struct key *key, struct note *out) {
    struct note_name name = name_of(shard, key);
    struct part_walk walk = key_notes(key);
    struct view view;
    for (const struct field *field; (field = part_next(&walk));) {
        const struct element *e = belongs_to(field_name(field), &name) ? field_element(field, &view) : NULL;
        for (uint32_t i = 0; e && i < e->sibling_count; i++) join(out, bytes_of(e->siblings[i].data, e->siblings[i].len));
    }
}

bool shard_read_note(const struct shard *shard, const struct key *key, struct note *out) {
    uint8_t room[NOTED_TEXT_BYTES_MAX];
    shard_assert_held(shard);
    note_clear(out);
    if (!key_has_notes(key)) return false;
    if (!key_has_usual_note(key)) join_notes(shard, key, out);
    else if (key_live(key)) join(out, key_usual_note(key, room));
    return out->flags || out->tag_count || out->stale || out->cas_of;
}

bool key_is_purged(const struct shard *shard, const struct key *key) {
    struct note note;
    return cache_of(shard)->sweep.has_tags && shard_read_note(shard, key, &note) && note_purges(shard, &note).clock[PURGE_HARD];
}

/* A ghost has no clock, by which a note names its string. But if the string's writer has written a note about an own string later, that is
 * this one, since a newer one would have replaced it. */
static bool is_about(const struct shard *shard, struct bytes name, const struct sibling *note, enum kind kind, struct dot dot) {
    if (kind != KIND_STRING) return name.len == TAGS_HASH_BYTES;
    return name.len >= NAME_BYTES && dot_replica(note->dot) == dot_replica(dot) && note->dot.v > dot.v &&
           take_big_endian(name.data + 8, WRITER_BYTES) == note_writer_bits(replicas_id(shard->config.replicas, dot_replica(dot)));
}

struct noted_key {
    const struct shard *shard;
    const struct key *key;
};

/* With KIND_KEY, a note about any value will do. */
static bool has_purged_note(enum kind kind, struct dot dot, const void *arg) {
    const struct shard *shard = ((const struct noted_key *)arg)->shard;
    struct part_walk walk = key_notes(((const struct noted_key *)arg)->key);
    struct view view;
    struct note note;
    for (const struct field *field; walk.part && (field = part_next(&walk));) {
        const struct element *e = field_element(field, &view);
        for (uint32_t i = 0; i < e->sibling_count; i++) {
            if (kind != KIND_KEY && !is_about(shard, field_name(field), &e->siblings[i], kind, dot)) continue;
            note_clear(&note);
            join(&note, bytes_of(e->siblings[i].data, e->siblings[i].len));
            if (note_purges(shard, &note).clock[PURGE_HARD]) return true;
        }
    }
    return false;
}

/* Which of concurrent values wins is unknown, so each must be purged. */
enum purged shard_lacked_purged(const struct shard *shard, uint64_t key_hash) {
    const struct key *key = cache_of(shard)->sweep.has_tags ? shard_key_by_hash(shard, key_hash) : NULL;
    if (!key || !key_has_notes(key) || key_is_whole(shard, key_hash)) return PURGED_NOT;
    bool is_here = key_live(key), all = is_here ? key_is_purged(shard, key) : lacked_any(shard, key_hash, (struct dot){0});
    struct noted_key noted = {shard, key};
    if (!(is_here && all) && !has_purged_note(KIND_KEY, (struct dot){0}, &noted)) return PURGED_NOT;
    return all && lacked_all(shard, key_hash, has_purged_note, &noted) ? PURGED_SURELY : PURGED_PERHAPS;
}

static void write_named(struct shard *shard, struct key_ref ref, struct key *key, struct note_name name, const struct note *note, int64_t now_ms) {
    uint8_t text[NOTE_BYTES_MAX];
    if (note->tag_count) {
        put_big_endian(name.text + name.len, hash_content(bytes_of(note->tags, note->tag_count * sizeof *note->tags), 0), TAGS_HASH_BYTES);
        name.len += TAGS_HASH_BYTES;
    }
    write_note(shard, ref, key, bytes_of(name.text, name.len), encode(note, text), name.clock, now_ms);
}

static bool has_untagged_note(const struct shard *shard, const struct key *key, const struct note_name *name) {
    struct note note;
    if (!key_has_usual_note(key)) return find_note(key, name);
    shard_read_note(shard, key, &note);
    return !note.tag_count;
}

void shard_write_note(struct shard *shard, struct key_ref ref, const struct note *note, int64_t now_ms) {
    struct key *key = shard_peek(shard, ref, now_ms);
    if (!key) return;
    struct note_name name = name_of(shard, key);
    if (!note->flags && !note->tag_count && !note->stale && !note->cas_of && !has_untagged_note(shard, key, &name)) return;
    write_named(shard, ref, key, name, note, now_ms);
    saw_tags(shard, note);
}

/* The note names no write, not even at a string: it then counts for increments that outlive the string. */
void note_repeat_tags(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    struct note note;
    if (shard_read_note(shard, key, &note) && note.tag_count) write_named(shard, ref, key, (struct note_name){.clock = OLDEST_CLOCK}, &note, now_ms);
}

/* ------------------------------------------------------------------- leases */

static struct note_name name_of_lease(const struct shard *shard) {
    struct note_name name = {.clock = OLDEST_CLOCK, .len = WRITER_BYTES};
    put_big_endian(name.text, note_writer_bits(replicas_id(shard->config.replicas, self_of(shard))), WRITER_BYTES);
    return name;
}

bool note_is_lease(struct bytes name) { return name.len == WRITER_BYTES; }

static bool is_lease(const struct sibling *s, struct lease *out) {
    struct bytes text = bytes_of(s->data, s->len), field;
    unsigned number;
    if (!next_field(&text, &number, &field) || number != NOTE_FIELD_LEASE || field.len != LEASE_BYTES) return false;
    *out = (struct lease){.version = take_big_endian(field.data, 8), .until_ms = (int64_t)take_big_endian(field.data + 8, 8),
                          .heard = take_big_endian(field.data + 16, 8), .token = take_big_endian(field.data + 24, 8), .of_value = field.data[32]};
    return true;
}

bool shard_read_lease(struct shard *shard, struct key_ref ref, int64_t now_ms, struct lease *out) {
    shard_assert_held(shard);
    const struct key *key = shard_key_by_ref(shard, ref);
    if (!key || !key_has_notes(key) || key_has_usual_note(key) || key_expiry(key) <= now_ms) return false;
    struct note_name name = name_of_lease(shard);
    const struct field *field = find_note(key, &name);
    struct view view;
    const struct element *e = field ? field_element(field, &view) : NULL;
    return e && e->sibling_count && is_lease(e->siblings, out) && out->until_ms > now_ms && out->of_value == key_live(key);
}

void shard_write_lease(struct shard *shard, struct key_ref ref, const struct lease *lease, int64_t now_ms) {
    struct note_name name = name_of_lease(shard);
    uint8_t text[HEAD_BYTES + LEASE_BYTES], *at = put_head(text, NOTE_FIELD_LEASE, LEASE_BYTES);
    put_big_endian(at, lease->version, 8);
    put_big_endian(at + 8, (uint64_t)lease->until_ms, 8);
    put_big_endian(at + 16, lease->heard, 8);
    put_big_endian(at + 24, lease->token, 8);
    at[32] = lease->of_value;
    write_note(shard, ref, shard_peek(shard, ref, now_ms), bytes_of(name.text, name.len), bytes_of(text, sizeof text), name.clock, now_ms);
}

/* ------------------------------------------------------ notes without a value */

struct left_notes {
    int64_t until_ms;  /* when the last lease ends */
    uint32_t other;    /* another replica that has written one of the notes; 0: none */
    bool awaits_value; /* a note of another replica is no lease */
};

static struct left_notes left_at(const struct key *key, uint32_t self) {
    struct part_walk walk = key_notes(key);
    struct left_notes left = {0};
    struct view view;
    for (const struct field *field; (field = part_next(&walk));) {
        const struct element *e = field_element(field, &view);
        for (uint32_t i = 0; i < e->sibling_count; i++) {
            struct lease lease;
            bool leases = is_lease(&e->siblings[i], &lease);
            if (leases && lease.until_ms > left.until_ms) left.until_ms = lease.until_ms;
            if (dot_replica(e->siblings[i].dot) == self) continue;
            left.other = dot_replica(e->siblings[i].dot);
            left.awaits_value = left.awaits_value || !leases;
        }
    }
    return left;
}

int64_t notes_due(const struct key *key) { return left_at(key, 0).until_ms; }

bool notes_may_go(const struct shard *shard, const struct key *key, uint32_t *origin) {
    struct left_notes left = left_at(key, self_of(shard));
    *origin = left.other ? left.other : self_of(shard);
    return !left.awaits_value;
}

/* ----------------------------------------------------------------- versions */

#define EPOCH_MS UINT64_C(1577836800000) /* the beginning of 2020, so that a version has room for the writer */

/* The clock, and 8 bits of the writer. */
static uint64_t version_of(uint64_t clock, struct replica_id writer) {
    return (clock - (EPOCH_MS << 16)) << 8 | (note_writer_bits(writer) & UINT8_MAX);
}

/* Not that of the newest write: among equal clocks, an increment could lower that version by as much as it adds. */
static uint64_t highest_version(const struct replicas *replicas, const struct element *e) {
    const struct sibling *newest = element_newest(e, replicas);
    uint64_t highest = newest ? version_of(clock_of(newest->clock), replicas_id(replicas, dot_replica(newest->dot))) : 0;
    for (uint32_t i = 0; i < e->increment_count; i++) {
        const struct increment *increment = &e->increments[i];
        if (increment_live(increment)) highest = max_u64(highest, version_of(clock_of(increment->clock), replicas_id(replicas, increment->replica)));
    }
    return highest;
}

uint64_t shard_version(const struct shard *shard, const struct key *key, const struct note *note) {
    shard_assert_held(shard);
    struct view view;
    const struct element *e = key_string_element(key, &view);
    uint64_t version = highest_version(shard->config.replicas, e);
    if (note && note->stale > version) version = note->stale;
    for (uint32_t i = 0; i < e->increment_count; i++) version += increment_live(&e->increments[i]) ? e->increments[i].n - e->increments[i].gen + 1 : 0;
    uint64_t soft = note ? note_purges(shard, note).clock[PURGE_SOFT] : 0;
    return soft ? version + 1 + soft % 65521 : version; /* a prime, so that all bits of the clock count */
}

uint64_t shard_new_version(struct shard *shard, int64_t now_ms) {
    return version_of(shard_tick(shard, now_ms), replicas_id(shard->config.replicas, self_of(shard)));
}
