/* Lua interns every string in one hash table, through luaS_newlstr, which this file wraps.
 *
 * A long string is looked up by the hash of all its bytes. If it is new, Lua makes it as usual, and it then moves to the bucket of that hash.
 * Lua never hashes a string twice: tables and resizing read the hash from the string's header.
 *
 * Lua installs no headers for these structures, so they are described here. See also "Linker wraps" in net/README.md. */
#include <assert.h>
#include <lua.h>

#include "lattice/values/hash.h"

#define SAMPLED_BYTES_MIN 32 /* Lua itself hashes all bytes of shorter strings */
#define AS_REDIS_BYTES_MAX 128
#define WHITES 3U /* the collector's two colours for unmarked objects, which swap in each cycle */

static_assert(__builtin_strcmp(LUA_RELEASE, "Lua 5.1.5") == 0, "anneal needs Lua 5.1.5, since it relies on the structures of that version");

struct string {
    struct string *next;
    uint8_t type, colour, keyword;
    uint32_t hash;
    size_t len;
    char text[];
};

/* The first fields of global_State. */
struct global {
    struct string **buckets;
    uint32_t count, bucket_count;
    lua_Alloc allocate;
    void *allocate_arg;
    uint8_t white;
};

/* The first fields of lua_State. */
struct state {
    void *others[4];
    struct global *global;
};

struct string *__real_luaS_newlstr(lua_State *L, const char *text, size_t len);
struct string *__wrap_luaS_newlstr(lua_State *L, const char *text, size_t len);

/* The hash decides the order of pairs(), so it has no seed. Usual table keys get the value that they have in Redis. Longer strings get XXH3,
 * which is much faster. */
static uint32_t hash_of(struct bytes text) {
    if (text.len > AS_REDIS_BYTES_MAX) return (uint32_t)hash_content(text, 0);
    uint32_t hash = (uint32_t)text.len;
    while (text.len) hash ^= hash * 32 + hash / 4 + text.data[--text.len];
    return hash;
}

static struct global *global_of(lua_State *L) { return ((struct state *)L)->global; }

static struct string **bucket_of(const struct global *g, uint32_t hash) { return &g->buckets[hash & (g->bucket_count - 1)]; }

static struct string *find(const struct global *g, struct bytes text, uint32_t hash) {
    struct string *s = *bucket_of(g, hash);
    while (s && !(s->hash == hash && bytes_equal(bytes_of(s->text, s->len), text))) s = s->next;
    return s;
}

static void rehash(struct global *g, struct string *s, uint32_t hash) {
    struct string **link = bucket_of(g, s->hash);
    while (*link && *link != s) link = &(*link)->next;
    assert(*link);
    *link = s->next;
    s->hash = hash;
    s->next = *bucket_of(g, hash);
    *bucket_of(g, hash) = s;
}

static struct string *intern(lua_State *L, struct bytes text) {
    struct global *g = global_of(L);
    uint32_t hash = hash_of(text);
    struct string *s = find(g, text, hash);
    if (!s) {
        s = __real_luaS_newlstr(L, (const char *)text.data, text.len);
        rehash(g, s, hash);
    } else if (s->colour & WHITES & ~(unsigned)g->white) {
        s->colour ^= WHITES; /* revives a dead string that the sweep has not reached yet */
    }
    return s;
}

struct string *__wrap_luaS_newlstr(lua_State *L, const char *text, size_t len) {
    return len >= SAMPLED_BYTES_MIN ? intern(L, bytes_of(text, len)) : __real_luaS_newlstr(L, text, len);
}
