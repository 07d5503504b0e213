/* A packed string (packed.h) with its note (invalidation/note.h) behind it, if that is the usual one: the flags of a memcached client and up to
 * four tags, written with the value by the same node. The note's name, dot and clock follow from the value's write, so they take no room.
 *
 *   noted := packed key with a write and no counts | head | flags | tag*
 *   head  := 128: the note was removed | 64: it has flags | 8 * number of tags | by how much its counter is greater than the write's
 *   tag   := hash (8) | how its clock differs from the write's
 *
 * Flags and differences are varints. Example: flags of 5 take 2 bytes, and a tag 10 or 11.
 *
 * Only removals change such a key in place. For any other change it gets the loose form, and comes back afterwards if it fits.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_NOTED_H
#define ANNEAL_LATTICE_STORAGE_NOTED_H

#include "lattice/storage/keys.h"
#include "lattice/storage/packed.h"

/* How notes are written: see invalidation/note.h. */
enum note_field { NOTE_FIELD_FLAGS = 1, NOTE_FIELD_STALE, NOTE_FIELD_TAGS, NOTE_FIELD_LEASE, NOTE_FIELD_CAS };
#define NOTE_HEAD_BYTES 3U
#define NOTE_TAG_BYTES 16U
uint32_t note_writer_bits(struct replica_id writer); /* bits that differ between replicas */

#define NOTED_TAGS_MAX 4U
#define NOTED_VALUE_BYTES_MAX 4096U /* a longer value takes long to copy, and gains little */
#define NOTED_NAME_BYTES_MAX 20U
#define NOTED_TEXT_BYTES_MAX (2 * NOTE_HEAD_BYTES + 4 + NOTED_TAGS_MAX * NOTE_TAG_BYTES)

/* A buffer in which the note is shown as a packed field. */
struct noted_field {
    uint8_t bytes[NOTED_NAME_BYTES_MAX + NOTED_TEXT_BYTES_MAX + 32];
};

/* True if the note can be packed with this write of the string. */
bool noted_takes(const struct shard *shard, const struct sibling *string, struct bytes name, const struct sibling *note);
/* Appends a note that noted_takes accepts. Returns the key, which may have moved. */
void *noted_add(void *packed, const struct sibling *note, struct mem_account *account);
size_t noted_size(const uint8_t *head); /* bytes after the value */

bool noted_is_gone(const void *noted);
void noted_drop(void *noted);
/* The value of the note; empty if it was removed. */
struct bytes noted_text(const void *noted, uint8_t out[NOTED_TEXT_BYTES_MAX]);
struct field *noted_show(const struct shard *shard, const void *noted, struct noted_field *out);

#endif
