/*   NAME  := number (shard + 1, index, key hash)* 0
 *   NAMED := number (index + 1, type, name)* 0           the keys that the member has. The type is KEY_NONE if it cannot name one
 *
 * Other regions are asked only for the keys that this region has not named. */
#include "gossip/services/key_names.h"

#include "gossip/services/services.h"

#define REPEAT_MS 500
#define LOOK_MS 50
#define ANSWER_BYTES (512U << 10)

struct key_names_poll {
    uint64_t id, number;
    struct key_name *keys;
    size_t count, unnamed;
    struct buf answered; /* a node list */
    int64_t asks_us;
    bool asks_far, is_complete;
    atomic_bool is_done;
};

struct key_names_poll *key_names_ask(struct gossip *g, struct key_name *keys, size_t count) {
    struct key_names *n = &g->services->key_names;
    struct key_names_poll *p = mem_alloc(sizeof *p);
    pthread_mutex_lock(&n->polls.lock);
    n->number++;
    *p = (struct key_names_poll){request_id(n->number), n->number, keys, count, .unnamed = count};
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
        if (p->keys[i].type != KEY_NONE) continue;
        wire_u64(&w, p->keys[i].shard + 1);
        wire_u64(&w, i);
        wire_u64(&w, p->keys[i].hash);
    }
    wire_u64(&w, 0);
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

int64_t key_names_tick(struct gossip *g) {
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

/* ------------------------------------------------------------------ answers */

static void put_name(struct wire_writer *w, uint64_t index, enum key_type type, struct bytes name) {
    wire_u64(w, index + 1);
    wire_u64(w, type);
    wire_bytes(w, name);
}

static void answer_for(struct gossip *g, struct wire_writer *w, uint32_t s, uint64_t index, uint64_t hash) {
    struct shard *shard = g->config.shards[s];
    if (!shard_view_enter(g, s)) {
        put_name(w, index, KEY_NONE, bytes_str(""));
        return;
    }
    const struct key *key = shard_listed_key(shard, hash, g->now.wall_ms);
    if (key && w->body.len + key_name(key).len < ANSWER_BYTES)
        put_name(w, index, key_type(shard, key), key_name(key));
    else if (key || shard_is_spilled(shard, hash))
        put_name(w, index, KEY_NONE, bytes_str(""));
    shard_unlock(shard);
}

void key_names_read_question(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_NAMED);
    wire_u64(&w, wire_read_u64(r));
    for (uint32_t s; message_next_shard(g, r, &s);) {
        uint64_t index = wire_read_u64(r), hash = wire_read_u64(r);
        if (!r->bad) answer_for(g, &w, s, index, hash);
    }
    wire_u64(&w, 0);
    transfer_send(g, from, &w);
}

/* An answer may be to an earlier process of this node, so each name must have the hash. */
static void take_names(const struct gossip *g, struct wire_reader *r, struct key_names_poll *p) {
    for (uint64_t number; (number = wire_read_u64(r)) && number <= p->count;) {
        struct key_name *key = &p->keys[number - 1];
        uint64_t type = wire_read_u64(r);
        struct bytes name = wire_read_bytes(r);
        if (r->bad) return;
        if (key->type != KEY_NONE) continue;
        key->needs_value = type == KEY_NONE || type >= KEY_TYPES || shard_ref(g->config.shards[key->shard], name).hash != key->hash;
        if (key->needs_value) continue;
        key->type = (enum key_type)type;
        buf_put_bytes(&key->name, name);
        p->unnamed--;
    }
}

void key_names_read_answer(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct key_names *n = &g->services->key_names;
    uint64_t number = wire_read_u64(r);
    pthread_mutex_lock(&n->polls.lock);
    struct key_names_poll *p = requests_find(&n->polls, request_id(number));
    if (p && !r->bad && is_awaited(g, p, from)) {
        take_names(g, r, p);
        node_list_add(&p->answered, from->id.node);
    }
    pthread_mutex_unlock(&n->polls.lock);
    key_names_tick(g);
}
