#include "gossip/services/name_cache.h"

#include "core/glob.h"
#include "core/minmax.h"
#include "gossip/services/services.h"

#define KEPT_MS 10000
#define IDLE_MS 1000 /* running scans must not displace each other's caches */
#define CACHES_MAX 64U

struct entry {
    uint64_t id;
    uint32_t offset, len; /* in `names` */
    enum key_type type;
};

void name_cache_count(struct gossip *g, struct name_cache *c, uint64_t reserved_bytes) {
    uint64_t bytes = c->account.held + c->names.cap + c->pattern.cap + reserved_bytes;
    atomic_fetch_add(&g->services->key_names.cached_bytes, bytes - c->counted_bytes);
    c->counted_bytes = bytes;
}

void name_cache_clear(struct gossip *g, struct name_cache *c) {
    sorted_fini(&c->mismatches, &c->account);
    sorted_fini(&c->entries, &c->account);
    buf_fini(&c->names);
    name_cache_count(g, c, 0);
}

void name_cache_add(struct name_cache *c, const struct key_name *key) {
    if (name_cache_find(c, key->id).state != NAME_UNKNOWN) return;
    struct bytes name = buf_bytes(&key->name);
    if (key->is_mismatch || (key->type != KEY_NONE && !glob_match(buf_bytes(&c->pattern), database_shown(name), false))) {
        sorted_add(&c->mismatches, &key->id, &c->account);
        return;
    }
    sorted_add(&c->entries, &(struct entry){key->id, (uint32_t)c->names.len, (uint32_t)name.len, key->type}, &c->account);
    buf_put_bytes(&c->names, name);
}

struct cached_name name_cache_find(const struct name_cache *c, uint64_t id) {
    if (sorted_get(&c->mismatches, id)) return (struct cached_name){.state = NAME_MISMATCH};
    const struct entry *e = sorted_get(&c->entries, id);
    if (!e || e->type == KEY_NONE) return (struct cached_name){.state = e ? NAME_WITHHELD : NAME_UNKNOWN};
    return (struct cached_name){NAME_MATCH, e->type, e->len ? bytes_of(c->names.data + e->offset, e->len) : bytes_str("")};
}

/* ------------------------------------------------- caches between commands */

static void unlist(struct key_names *n, struct name_cache *c) {
    assert(n->cache_count > 0);
    fifo_remove(&n->caches, &c->link);
    n->cache_count--;
}

static void drop(struct gossip *g, struct name_cache *c) {
    unlist(&g->services->key_names, c);
    buf_fini(&c->pattern);
    name_cache_clear(g, c);
    mem_free(c);
}

struct name_cache *name_cache_take(struct gossip *g, struct bytes pattern) {
    struct key_names *n = &g->services->key_names;
    struct name_cache *latest = NULL;
    pthread_mutex_lock(&n->polls.lock);
    for (struct name_cache *c = fifo_first(&n->caches); c; c = fifo_next(&c->link))
        if (bytes_equal(buf_bytes(&c->pattern), pattern)) latest = c;
    if (latest) unlist(n, latest);
    pthread_mutex_unlock(&n->polls.lock);
    if (latest) return latest;
    struct name_cache *c = mem_alloc(sizeof *c);
    *c = (struct name_cache){.mismatches.width = sizeof(uint64_t), .entries.width = sizeof(struct entry)};
    buf_put_bytes(&c->pattern, pattern);
    return c;
}

void name_cache_return(struct gossip *g, struct name_cache **cache, int64_t now_us) {
    struct key_names *n = &g->services->key_names;
    struct name_cache *c = *cache;
    *cache = NULL;
    c->used_us = now_us;
    name_cache_count(g, c, 0);
    pthread_mutex_lock(&n->polls.lock);
    fifo_add(&n->caches, &c->link, c);
    if (++n->cache_count > CACHES_MAX) drop(g, fifo_first(&n->caches));
    pthread_mutex_unlock(&n->polls.lock);
}

uint64_t name_cache_room(struct gossip *g, uint64_t budget_bytes, int64_t now_us) {
    struct key_names *n = &g->services->key_names;
    pthread_mutex_lock(&n->polls.lock);
    for (struct name_cache *c = fifo_first(&n->caches), *next; c && n->cached_bytes > budget_bytes / 2; c = next) {
        next = fifo_next(&c->link);
        if (c->is_finished || now_us - c->used_us >= IDLE_MS * MS) drop(g, c);
    }
    pthread_mutex_unlock(&n->polls.lock);
    return sub_or_zero(budget_bytes, n->cached_bytes);
}

void name_caches_expire(struct gossip *g, int64_t now_us) {
    struct key_names *n = &g->services->key_names;
    if (!n->cache_count) return;
    pthread_mutex_lock(&n->polls.lock);
    for (struct name_cache *c = fifo_first(&n->caches), *next; c && c->used_us <= now_us - KEPT_MS * MS; c = next) {
        next = fifo_next(&c->link);
        drop(g, c);
    }
    pthread_mutex_unlock(&n->polls.lock);
}
