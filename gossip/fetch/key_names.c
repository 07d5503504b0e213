/*   NAME  := number (shard + 1, index, key hash)* 0 [pattern]
 *   NAMED := number (index + 1, type, name)* 0           the keys that the member has. The type is KEY_NONE if it cannot name one
 *
 * A key that does not match the pattern gets KEY_NAME_MISMATCH and no name.
 * Other regions are asked only for the keys that this region has not named. */
#include "gossip/fetch/key_names.h"

#include "core/glob.h"
#include "core/locks.h"
#include "core/minmax.h"
#include "gossip/services/services.h"

#define REPEAT_MS 500
#define LOOK_MS 50

_Static_assert(KEY_TYPES <= KEY_NAME_MISMATCH, "no type has this number");

struct key_names_poll {
    uint64_t id, number;
    struct key_name *keys;
    size_t count, unnamed;
    struct buf answered; /* a node list */
    struct buf pattern;
    int64_t asks_us;
    bool has_pattern, asks_far, is_complete;
    atomic_bool is_done;
};
_Static_assert(offsetof(struct key_names_poll, id) == 0, "a request begins with its id");

/* The numbers differ from those of earlier processes of this node, whose answers may still arrive. */
void key_names_init(struct gossip *g) {
    lock_init(&g->services->key_names.polls.lock, LOCK_KEY_NAMES);
    g->services->key_names.number = request_id(g->config.self.incarnation) >> 2;
}

void key_names_free(struct gossip *g) {
    name_answers_free(g);
    name_caches_expire(g, INT64_MAX);
    pthread_mutex_destroy(&g->services->key_names.polls.lock);
}

static bool is_settled(const struct key_name *key) { return key->type != KEY_NONE || key->is_mismatch; }

struct key_names_poll *key_names_ask(struct gossip *g, struct key_name *keys, size_t count, const struct bytes *pattern) {
    struct key_names *n = &g->services->key_names;
    struct key_names_poll *p = mem_alloc(sizeof *p);
    pthread_mutex_lock(&n->polls.lock);
    n->number++;
    *p = (struct key_names_poll){request_id(n->number), n->number, keys, count, .unnamed = count, .has_pattern = pattern != NULL};
    if (pattern) buf_put_bytes(&p->pattern, pattern->len <= KEY_NAMES_PATTERN_BYTES_MAX ? *pattern : bytes_str("*"));
    requests_add(&n->polls, p);
    n->has_polls = true;
    pthread_mutex_unlock(&n->polls.lock);
    gossip_hurry(g);
    wake_sleeper(g);
    return p;
}

bool key_names_have_come(const struct key_names_poll *p) { return atomic_load(&p->is_done); }
bool key_names_are_complete(const struct key_names_poll *p) { return key_names_have_come(p) && p->is_complete; }

void key_names_end(struct gossip *g, struct key_names_poll *p) {
    struct key_names *n = &g->services->key_names;
    pthread_mutex_lock(&n->polls.lock);
    requests_remove(&n->polls, p);
    n->has_polls = n->polls.table.count > 0;
    pthread_mutex_unlock(&n->polls.lock);
    for (size_t i = 0; i < p->count; i++)
        p->keys[i].is_lost = key_names_are_complete(p) && !is_settled(&p->keys[i]) && !p->keys[i].needs_value;
    buf_fini(&p->pattern);
    buf_fini(&p->answered);
    mem_free(p);
}

/* ------------------------------------------------------------------- asking */

static bool is_awaited(const struct gossip *g, const struct key_names_poll *p, const struct member *m) {
    return p->unnamed && member_answers(g, m) && (m->near || p->asks_far) && !node_list_find(&p->answered, m->id.node);
}

static void ask(struct gossip *g, const struct key_names_poll *p, struct member *m) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_NAME);
    wire_u64(&w, p->number);
    for (size_t i = 0; i < p->count; i++) {
        if (is_settled(&p->keys[i])) continue;
        wire_u64(&w, p->keys[i].shard + 1);
        wire_u64(&w, i);
        wire_u64(&w, p->keys[i].hash);
    }
    wire_u64(&w, 0);
    if (p->has_pattern) wire_bytes(&w, buf_bytes(&p->pattern));
    transfer_send(g, m, &w);
}

/* False: no answer is awaited. */
static bool ask_all(struct gossip *g, struct key_names_poll *p) {
    bool awaits = false, is_due = g->now.mono_us >= p->asks_us;
    for (uint32_t i = 0; i < g->member_count; i++) {
        if (!is_awaited(g, p, g->members[i])) continue;
        awaits = true;
        if (!is_due) continue;
        ask(g, p, g->members[i]);
        p->asks_us = g->now.mono_us + REPEAT_MS * MS + 4 * round_trip_us(g->members[i]);
    }
    return awaits;
}

static bool goes_on(struct gossip *g, struct key_names_poll *p) {
    if (ask_all(g, p)) return true;
    p->asks_far = true;
    p->asks_us = 0;
    return ask_all(g, p);
}

static bool all_have_answered(const struct gossip *g, const struct key_names_poll *p) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_may_hold(g->known[i]) && !node_list_find(&p->answered, g->known[i]->id.node)) return false;
    return true;
}

static int64_t polls_tick(struct gossip *g) {
    struct key_names *n = &g->services->key_names;
    bool any_runs = false, any_ended = false;
    if (!n->has_polls) return INT64_MAX;
    pthread_mutex_lock(&n->polls.lock);
    struct key_names_poll *p;
    for (size_t at = 0; (p = table_next(&n->polls.table, &at));) {
        if (p->is_done) continue;
        p->is_complete = all_have_answered(g, p);
        p->is_done = !goes_on(g, p);
        *(p->is_done ? &any_ended : &any_runs) = true;
    }
    pthread_mutex_unlock(&n->polls.lock);
    if (any_ended && g->config.fetched) g->config.fetched(g->config.arg);
    return any_runs ? g->now.mono_us + LOOK_MS * MS : INT64_MAX;
}

int64_t key_names_tick(struct gossip *g) {
    name_caches_expire(g, g->now.mono_us);
    int64_t answers_us = name_answers_tick(g);
    return min_i64(answers_us, polls_tick(g));
}

/* ------------------------------------------------------------------ answers */

static void take_names(const struct gossip *g, struct wire_reader *r, struct key_names_poll *p) {
    for (uint64_t number; (number = wire_read_u64(r)) && number <= p->count;) {
        struct key_name *key = &p->keys[number - 1];
        uint64_t type = wire_read_u64(r);
        struct bytes name = wire_read_bytes(r);
        if (r->bad) return;
        if (is_settled(key)) continue;
        if (p->has_pattern && type == KEY_NAME_MISMATCH) {
            key->is_mismatch = true;
            key->needs_value = false;
            p->unnamed--;
            continue;
        }
        key->needs_value = type == KEY_NONE || type >= KEY_TYPES || shard_ref(g->config.shards[key->shard], name).hash != key->hash;
        if (key->needs_value) continue;
        key->type = (enum key_type)type;
        buf_put_bytes(&key->name, name);
        p->unnamed--;
    }
}

/* Questions that were sent together queue on a slow link. They are not repeated while answers to them keep coming. */
static void postpone_repeats(struct gossip *g, int64_t asks_us) {
    struct key_names_poll *p;
    for (size_t at = 0; (p = table_next(&g->services->key_names.polls.table, &at));)
        if (asks_us && p->asks_us == asks_us) p->asks_us = max_i64(asks_us, g->now.mono_us + REPEAT_MS * MS);
}

void key_names_read_answer(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct key_names *n = &g->services->key_names;
    uint64_t number = wire_read_u64(r);
    pthread_mutex_lock(&n->polls.lock);
    struct key_names_poll *p = requests_find(&n->polls, request_id(number));
    if (p && !r->bad && is_awaited(g, p, from)) {
        take_names(g, r, p);
        if (!r->bad) node_list_add(&p->answered, from->id.node);
        postpone_repeats(g, p->asks_us);
    }
    pthread_mutex_unlock(&n->polls.lock);
    polls_tick(g);
}

/* -------------------------------------------------------------- name cache */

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
