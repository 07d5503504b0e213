/* Hash tables with linear probing. The hash 0 marks a free place. */
#include "net/tools/import/imported.h"

#include "core/minmax.h"

#define END_MS_MAX ((UINT64_C(1) << 48) - 1)

/* The database is not used as the hash seed: "n24" in database 3 would collide with "n27" in database 0. */
struct source_key source_key_of(const struct node *node, unsigned database, struct bytes name) {
    unsigned stored = databases_stored(&node->databases, database);
    return (struct source_key){name, database, stored, max_u64(hash_content(name, 0) + stored, 1)};
}

void imported_set_end(struct imported_key *key, int64_t end_ms) {
    key->end_ms = ((uint64_t)end_ms > END_MS_MAX ? 0 : (uint64_t)end_ms) & END_MS_MAX;
}

static size_t home_of(const struct imported_part *part, uint64_t hash) { return (hash >> 32) * part->cap >> 32; }
static size_t after(const struct imported_part *part, size_t at) { return at + 1 < part->cap ? at + 1 : 0; }

static struct imported_key *place_of(const struct imported_part *part, uint64_t hash) {
    size_t at = home_of(part, hash);
    while (part->at[at].hash && part->at[at].hash != hash) at = after(part, at);
    return &part->at[at];
}

void imported_prefetch(const struct imported *keys, uint64_t hash) {
    const struct imported_part *part = &keys->parts[hash % IMPORTED_PARTS];
    if (part->cap) table_fetch(&part->at[home_of(part, hash)]);
}

struct imported_key *imported_find(const struct imported *keys, uint64_t hash) {
    const struct imported_part *part = &keys->parts[hash % IMPORTED_PARTS];
    struct imported_key *key = part->cap ? place_of(part, hash) : NULL;
    return key && key->hash ? key : NULL;
}

static void grow(struct imported_part *part) {
    struct imported_part old = *part;
    part->cap += part->cap / 2 + 16;
    part->at = mem_zero(part->cap, sizeof *part->at);
    for (size_t i = 0; i < old.cap; i++)
        if (old.at[i].hash) *place_of(part, old.at[i].hash) = old.at[i];
    mem_free(old.at);
}

struct imported_key *imported_add(struct imported *keys, const struct source_key *key) {
    struct imported_part *part = &keys->parts[key->hash % IMPORTED_PARTS];
    if (part->count >= part->cap / 5 * 4) grow(part);
    struct imported_key *place = place_of(part, key->hash);
    if (place->hash) return place;
    *place = (struct imported_key){.hash = key->hash, .stored = (uint8_t)key->stored};
    part->count++;
    keys->count++;
    return place;
}

void imported_remove(struct imported *keys, uint64_t hash) {
    struct imported_part *part = &keys->parts[hash % IMPORTED_PARTS];
    const struct imported_key *key = imported_find(keys, hash);
    if (!key) return;
    size_t gap = (size_t)(key - part->at);
    for (size_t at = after(part, gap); part->at[at].hash; at = after(part, at)) {
        if (at - home_of(part, part->at[at].hash) < at - gap) continue; /* the entry's home slot is after the gap, with wraparound */
        part->at[gap] = part->at[at];
        gap = at;
    }
    part->at[gap].hash = 0;
    part->count--;
    keys->count--;
}

void imported_filter(struct imported *keys, bool (*stays)(struct imported_key *key, const void *arg), const void *arg) {
    for (struct imported_part *part = keys->parts; part < keys->parts + IMPORTED_PARTS; part++)
        for (size_t i = 0; i < part->cap; i++)
            while (part->at[i].hash && !stays(&part->at[i], arg)) imported_remove(keys, part->at[i].hash);
}

void imported_fini(struct imported *keys) {
    for (size_t i = 0; i < IMPORTED_PARTS; i++) mem_free(keys->parts[i].at);
    *keys = (struct imported){0};
}
