#include "net/groups/global_facts.h"

#include "core/big_endian.h"

enum { PURGE_LETTER = 'p' };

/* ------------------------------------------------------------------- purges */

void facts_pack_purge(void *out, uint64_t tag, enum purge_how how, uint64_t clock) {
    uint8_t name[1 + PURGE_NAME_BYTES] = {PURGE_LETTER, (uint8_t)how};
    put_big_endian(name + 2, tag, 8);
    fact_pack(out, &(struct fact){.name = bytes_of(name, sizeof name), .clock = clock});
}

void facts_note_purge(struct node *node, struct bytes tag, enum purge_how how, struct buf *news) {
    if (!node->mesh) return;
    struct purge last = purges_of(&node->purges, shard_ref(node->shards[node->purges.shard], tag).hash);
    facts_pack_purge(news, last.tag, how, last.clock[how]);
}

void facts_pack_floor(struct node *node, struct buf *out) {
    fact_pack(out, &(struct fact){.name = bytes_of(&(uint8_t){PURGE_LETTER}, 1), .clock = purges_floor(&node->purges)});
}

void facts_sum_purges(struct node *node, struct sums *sums) { purges_sums(&node->purges, sums->of + FACT_SET_BUCKETS); }

/* ------------------------------------------------------------------- merging */

/* The set of a fact; FACT_SETS for a purge. */
static enum fact_set_kind home_of(const struct fact *fact) {
    if (bytes_equal(fact->name, bytes_str(FACT_ORDER))) return FACT_SET_ORDER;
    return fact->name.len && fact->name.data[0] == PURGE_LETTER ? FACT_SETS : FACT_SET_CODE;
}

/* Advances to the next fact of the set `home`. */
static bool next_in(struct unpacker *u, enum fact_set_kind home, struct fact *fact, size_t *bytes) {
    while (unpack_more(u)) {
        size_t left = u->rest.len;
        *fact = fact_unpack(u);
        *bytes = left - u->rest.len;
        if (!u->bad && fact->clock && home_of(fact) == home) return true;
    }
    return false;
}

/* All facts of a shard are written in one locked step, so no client sees half of a user's change. */
static bool join_in(struct node *node, enum fact_set_kind home, struct bytes facts, size_t *news_bytes) {
    struct unpacker u = {facts, false};
    struct fact fact;
    size_t bytes;
    if (!next_in(&u, home, &fact, &bytes)) return true;
    uint32_t index = home == FACT_SETS ? node->purges.shard : fact_set_shard(node, home);
    if (!node_enter_merging(node, index)) return false;
    int64_t now_ms = node_now(node).wall_ms;
    struct fact_set set = home == FACT_SETS ? (struct fact_set){0} : fact_set_open(node, home, now_ms);
    do {
        struct bytes field = fact.name.len ? bytes_of(fact.name.data + 1, fact.name.len - 1) : fact.name;
        if (home == FACT_SETS ? shard_join_purge(node->shards[index], field, fact.clock, now_ms) : fact_set_join(&set, &fact))
            *news_bytes += bytes;
    } while (next_in(&u, home, &fact, &bytes));
    fact_set_close(&set);
    node_unlock(node, index);
    return true;
}

bool facts_join(struct node *node, struct bytes facts, size_t *news_bytes) {
    for (enum fact_set_kind home = 0; home <= FACT_SETS; home++)
        if (!join_in(node, home, facts, news_bytes)) return false;
    return true;
}

/* ------------------------------------------------------------------ buckets */

static size_t bucket_of(const struct fact *fact) {
    return home_of(fact) == FACT_SET_ORDER ? 0 : 1 + fact_place(fact) % (FACT_SET_BUCKETS - 1);
}
static size_t first_bucket(enum fact_set_kind kind) { return kind == FACT_SET_ORDER ? 0 : 1; }
static size_t end_bucket(enum fact_set_kind kind) { return kind == FACT_SET_ORDER ? 1 : FACT_SET_BUCKETS; }

static void add_fact(void *arg, const struct fact *fact, uint64_t hash) {
    struct sums *sums = arg;
    size_t bucket = bucket_of(fact);
    sums->of[bucket] += hash_content(fact->name, rng_mix(&(uint64_t){fact->clock * 2 + fact->is_there}) + hash);
    sums->bytes[bucket] += fact->name.len + fact->text.len;
    sums->count += bucket != 0;
}

bool facts_sum_set(struct node *node, enum fact_set_kind kind, bool marks, struct sums *sums) {
    if (!node_enter(node, fact_set_shard(node, kind))) return false;
    struct fact_set set = fact_set_open(node, kind, node_now(node).wall_ms);
    for (size_t i = first_bucket(kind); i < end_bucket(kind); i++) sums->of[i] = sums->bytes[i] = 0;
    if (marks) fact_set_mark(&set);
    if (kind == FACT_SET_CODE) {
        sums->count = 0;
        sums->is_marked = fact_set_is_marked(&set);
    }
    fact_set_read(&set, add_fact, sums);
    fact_set_close(&set);
    node_unlock(node, fact_set_shard(node, kind));
    return true;
}

struct choice {
    const bool *wanted;
    size_t from, end;
    struct buf *out;
};

static void pack_chosen(void *arg, const struct fact *fact, uint64_t hash) {
    const struct choice *c = arg;
    size_t bucket = bucket_of(fact);
    (void)hash;
    if (bucket >= c->from && bucket < c->end && c->wanted[bucket]) fact_pack(c->out, fact);
}

/* Marks the set before another group gets its facts. Otherwise that group would undo a deletion that has no stamp. */
static bool pack_fact_set(struct node *node, enum fact_set_kind kind, const struct sums *sums, struct choice *c) {
    size_t bytes = 0;
    for (size_t i = first_bucket(kind); i < end_bucket(kind); i++) bytes += i >= c->from && i < c->end && c->wanted[i] ? sums->bytes[i] : 0;
    if (!bytes) return true;
    if (!node_enter(node, fact_set_shard(node, kind))) return false;
    struct fact_set set = fact_set_open(node, kind, node_now(node).wall_ms);
    fact_set_mark(&set);
    fact_set_read(&set, pack_chosen, c);
    fact_set_close(&set);
    node_unlock(node, fact_set_shard(node, kind));
    return true;
}

bool facts_pack_buckets(struct node *node, const struct sums *sums, const bool wanted[FACTS_BUCKETS], size_t *next, struct buf *out) {
    struct choice c = {wanted, *next, *next, out};
    for (size_t bytes = 0; c.end < FACT_SET_BUCKETS && bytes < FACTS_BATCH_BYTES; c.end++) bytes += wanted[c.end] ? sums->bytes[c.end] : 0;
    for (enum fact_set_kind kind = 0; kind < FACT_SETS; kind++)
        if (!pack_fact_set(node, kind, sums, &c)) return false;
    for (; c.end >= FACT_SET_BUCKETS && c.end < FACTS_BUCKETS && out->len < FACTS_BATCH_BYTES; c.end++)
        if (wanted[c.end]) purges_each(&node->purges, c.end - FACT_SET_BUCKETS, facts_pack_purge, out);
    *next = c.end;
    return true;
}
