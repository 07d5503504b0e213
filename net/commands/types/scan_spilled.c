#include "net/commands/types/scan_spilled.h"

#include "lattice/eviction/lacked.h"
#include "net/node/tier/tier.h"

#define KEYS_MOST 256U
#define MEMORY_PART 64U
#define PATIENCE_US 10000000

struct met_key {
    uint64_t hash;
    uint32_t shard;
};

static const struct met_key *keys_of(const struct met_keys *m) { return (const struct met_key *)(const void *)m->keys.data; }
static size_t count_of(const struct met_keys *m) { return m->keys.len / sizeof(struct met_key); }

static bool is_enough(size_t count, uint64_t bytes, const struct node *node) {
    return count >= KEYS_MOST || bytes > atomic_load(&node->room.most) / MEMORY_PART;
}

bool met_keys_are_enough(const struct met_keys *m, const struct node *node) { return is_enough(count_of(m), m->bytes, node); }

static void pin(struct met_keys *m, const struct call *call, uint32_t shard, uint64_t hash) {
    buf_put(&m->keys, &(struct met_key){hash, shard}, sizeof(struct met_key));
    room_pin(&call->node->room, hash);
    m->since_us = call->mono_us;
}

void met_keys_fetch(struct met_keys *m, const struct call *call, uint32_t shard, uint64_t hash) {
    pin(m, call, shard, hash);
    if (!call->in_transaction) room_fetch_to_read(call->node, shard, hash, call->mono_us);
}

static void add(struct met_keys *m, const struct call *call, uint32_t shard, struct spilled_key key) {
    pin(m, call, shard, key.key_hash);
    shard_want(call->node->shards[shard], key.key_hash, true);
    m->bytes += place_bytes(key.place);
}

static uint64_t first_hash(uint32_t tag) { return (uint64_t)tag << (64 - TABLE_TAG_BITS); }

static bool next_key(const struct shard *shard, unsigned database, struct spilled_key *key) {
    return key->key_hash != UINT64_MAX && shard_spilled_next(shard, database, key->key_hash + 1, key);
}

/* Returns the tag before which the shard has as many keys on the SSD as are wanted. */
static uint32_t find_end(const struct met_keys *m, const struct call *call, const struct shard *shard, struct spilled_key key,
                         size_t want) {
    uint64_t bytes = m->bytes + place_bytes(key.place);
    uint32_t last = table_tag(key.key_hash);
    for (size_t count = 1; next_key(shard, call->database, &key); count++) {
        if (table_tag(key.key_hash) != last && (count >= want || is_enough(count_of(m) + count, bytes, call->node)))
            return table_tag(key.key_hash);
        last = table_tag(key.key_hash);
        bytes += place_bytes(key.place);
    }
    return TABLE_TAGS;
}

struct passing {
    struct shard *shard;
    bool has_spilled;
    uint32_t end;
    met_visit *visit;
    void *arg;
};

static void pass_on(struct key *key, void *passing) {
    const struct passing *p = passing;
    bool takes_all = !p->has_spilled && p->end == TABLE_TAGS;
    uint64_t hash = !takes_all ? shard_ref(p->shard, key_name(key)).hash : 0;
    if (takes_all || (table_tag(hash) < p->end && !shard_is_spilled(p->shard, hash))) p->visit(p->shard, key, p->arg);
}

uint32_t met_keys_scan(struct met_keys *m, const struct call *call, uint32_t shard, uint32_t cursor, uint32_t end, size_t want,
                       met_visit *visit, void *arg, size_t *seen) {
    struct passing p = {call->node->shards[shard], .end = TABLE_TAGS, .visit = visit, .arg = arg};
    struct spilled_key key;
    p.has_spilled = shard_spilled_next(p.shard, call->database, first_hash(cursor), &key);
    if (p.has_spilled) p.end = find_end(m, call, p.shard, key, want);
    if (end < p.end) p.end = end;
    uint32_t next = shard_key_scan(p.shard, call->database, cursor, p.end < TABLE_TAGS && want > KEYS_MOST ? KEYS_MOST : want, call->now_ms,
                                   pass_on, &p);
    if (next > p.end) next = p.end;
    for (bool has_more = p.has_spilled; has_more && table_tag(key.key_hash) < next; has_more = next_key(p.shard, call->database, &key)) {
        add(m, call, shard, key);
        ++*seen;
    }
    return next;
}

bool met_keys_draw(struct met_keys *m, const struct call *call, uint32_t shard, struct rng *rng) {
    const struct shard *from = call->node->shards[shard];
    struct spilled_key key;
    bool has_one = shard_spilled_next(from, call->database, rng_next(rng), &key) || shard_spilled_next(from, call->database, 0, &key);
    if (has_one) add(m, call, shard, key);
    return has_one;
}

struct looking {
    uint64_t hash;
    bool pauses;
    met_visit *visit;
    void *arg;
    bool is_unreachable;
};

enum met_news met_refuse_unreachable(struct call *call) {
    resp_error(call->out,
               "TRYAGAIN the names of some keys are evicted here, and a node that may have them does not answer; see ANNEAL NODES");
    return MET_LATE;
}

/* A command that cannot pause cannot wait for memory, so the key is spilled or evicted again at once. */
static bool look_at(struct call *call, uint32_t index, void *looking) {
    struct looking *l = looking;
    struct shard *shard = call->node->shards[index];
    if (!l->pauses && call->node->tier) tier_read_now(call->node->tier, index, l->hash);
    bool is_unnamed = !l->pauses && shard_lacks_key(shard, l->hash) && !shard_listed_key(shard, l->hash, call->now_ms);
    if (is_unnamed && !call_fetch_in_place(call, index, l->hash)) return false;
    if (l->pauses && shard_has_ghosts(shard, l->hash) && room_fetch_to_read(call->node, index, l->hash, call->mono_us)) return false;
    struct key *key = shard_listed_key(shard, l->hash, call->now_ms);
    if (key) l->visit(shard, key, l->arg);
    l->is_unreachable = !key && shard_lacks_key(shard, l->hash) && shard_may_be_evicted(shard, call->database, l->hash, call->now_ms) &&
                        shard_lacked_purged(shard, l->hash) != PURGED_SURELY;
    room_unpin(&call->node->room, l->hash);
    if (!l->pauses) room_drop_fetched(call->node, index, l->hash);
    return true;
}

enum met_news met_keys_visit(struct met_keys *m, struct call *call, bool pauses, met_visit *visit, void *arg) {
    for (; m->seen < count_of(m); m->seen++, m->since_us = call->mono_us) {
        struct met_key key = keys_of(m)[m->seen];
        struct looking l = {.hash = key.hash, .pauses = pauses, .visit = visit, .arg = arg};
        if (call_shard(call, key.shard, look_at, &l)) {
            if (!l.is_unreachable || m->may_omit) continue;
            m->seen++; /* it is unpinned */
            return met_refuse_unreachable(call);
        }
        if (pauses && call->mono_us - m->since_us < PATIENCE_US) return MET_WAITS;
        resp_error(call->out, "TRYAGAIN the names of some keys are on the SSD or on another node, and have not come in time");
        return MET_LATE;
    }
    met_keys_fini(m, call->node);
    return MET_ALL;
}

void met_keys_fini(struct met_keys *m, struct node *node) {
    for (size_t i = m->seen; i < count_of(m); i++) room_unpin(&node->room, keys_of(m)[i].hash);
    buf_fini(&m->keys);
    *m = (struct met_keys){.may_omit = m->may_omit};
}
