#include "net/tools/import/stale.h"

static bool has_hash(void *key, const void *hash) { return ((const struct stale_key *)key)->hash == *(const uint64_t *)hash; }

struct stale_key *stale_find(const struct stale_keys *s, uint64_t hash) {
    struct stale_key *key = table_find(&s->wanted, hash, has_hash, &hash);
    return key ? key : table_find(&s->parked, hash, has_hash, &hash);
}

static struct stale_key *take(struct stale_keys *s, struct table *from, uint64_t hash) {
    struct stale_key *key = table_find(from, hash, has_hash, &hash);
    if (key) table_remove(from, hash, key, &s->account);
    return key;
}

struct stale_key *stale_add(struct stale_keys *s, const struct source_key *key) {
    struct stale_key *stale = table_find(&s->wanted, key->hash, has_hash, &key->hash);
    if (stale) return stale;
    stale = take(s, &s->parked, key->hash);
    if (!stale) {
        stale = mem_alloc(sizeof *stale + key->name.len);
        *stale = (struct stale_key){.hash = key->hash, .stored = (uint8_t)key->stored, .len = key->name.len};
        if (stale->len) memcpy(stale->name, key->name.data, stale->len);
    }
    table_insert(&s->wanted, key->hash, stale, &s->account);
    return stale;
}

void stale_park(struct stale_keys *s, uint64_t hash) {
    struct stale_key *key = take(s, &s->wanted, hash);
    if (key) table_insert(&s->parked, hash, key, &s->account);
}

void stale_remove(struct stale_keys *s, uint64_t hash) {
    mem_free(take(s, &s->wanted, hash));
    mem_free(take(s, &s->parked, hash));
}

bool stale_scan(struct stale_keys *s, size_t count, void (*visit)(void *key, void *arg), void *arg) {
    s->cursor = table_scan(&s->wanted, s->cursor, count, visit, arg) % TABLE_TAGS;
    return s->cursor != 0;
}

static void empty(struct stale_keys *s, struct table *keys) {
    size_t at = 0;
    for (void *key; (key = table_next(keys, &at));) mem_free(key);
    table_fini(keys, &s->account);
}

void stale_fini(struct stale_keys *s) {
    empty(s, &s->wanted);
    empty(s, &s->parked);
}
