#include "sim/judges/far_values.h"

#include <ctype.h>

#include "gossip/replication/grace.h"
#include "gossip/fetch/holders.h"
#include "lattice/eviction/lacked.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/lean.h"
#include "net/engine/command.h"
#include "net/node/tier/tier.h"
#include "sim/connection/connection.h"
#include "sim/connection/padding.h"
#include "sim/devices/memory.h"
#include "sim/judges/key_text.h"

#define KEY_BYTES_MAX 64U
#define FETCH_PERCENT 30 /* of the misses, as if their client waited. The other values must come by themselves */

/* The wrapper of shard_end_lost has no other way to its run. */
static struct {
    struct run *run;                     /* NULL: no value can be far or lost */
    struct buf lost;                     /* hashes of keys */
    struct buf needed;                   /* of the keys that a command could not do without */
    struct buf unbacked;                 /* of the keys that a node lacked while it had a limit and knew no larger node */
    struct buf extinct[WORLD_NODES_MAX]; /* of the keys that all nodes lacked when this one last answered a fetch of them */
    bool is_ending;                      /* a lost key is being deleted */
} current;

void far_values_open(struct run *r) { current.run = r->swarm.regions > 1 || swarm_deletes(&r->swarm) ? r : NULL; }

void far_values_close(void) {
    current.run = NULL;
    buf_fini(&current.lost);
    buf_fini(&current.needed);
    buf_fini(&current.unbacked);
    for (uint32_t i = 0; i < WORLD_NODES_MAX; i++) buf_fini(&current.extinct[i]);
}

static bool has_hash(const struct buf *hashes, uint64_t hash) {
    for (size_t i = 0; i < hashes->len; i += sizeof hash)
        if (memcmp(hashes->data + i, &hash, sizeof hash) == 0) return true;
    return false;
}

/* Small nodes that have never heard of a large one are a cluster in which all evict. Two of them may each drop the same value. */
static void note_unbacked(const struct node *node) {
    if (!node || !room_evicts(node) || gossip_company(node->gossip) != COMPANY_LARGEST) return;
    for (uint32_t s = 0; s < node->shard_count; s++) {
        if (!shard_try_lock(node->shards[s])) continue;
        for (uint64_t hash = 0; shard_lacked_keys(node->shards[s], hash, &hash, 1); hash++)
            if (!has_hash(&current.unbacked, hash)) buf_put(&current.unbacked, &hash, sizeof hash);
        shard_unlock(node->shards[s]);
    }
}

/* ------------------------------------------------------------------ padding */

static bool has_prefix(const char *text, const char *prefix) { return strncmp(text, prefix, strlen(prefix)) == 0; }

/* Numbers that are increased later must stay numbers, long_strings.c knows each byte of its own, and long values end a hash's order. */
static bool may_be_padded(const struct run *r, const char *key, const char *value) {
    if (has_prefix(key, "sess:") || has_prefix(key, "limit:")) return !isdigit((unsigned char)*value);
    if (*key == 'm') return !r->swarm.counters || strchr(value, ':');
    return *key != 'a' && !has_prefix(key, "hot:") && !has_prefix(key, "order:");
}

/* Returns the index of the word that gets padding; 0: none does. */
static int padded_word(struct run *r, int argc, const char *const *argv) {
    static const struct {
        const char *command;
        int word;
    } values[] = {{"SET", 2},   {"GETSET", 2}, {"MSET", 2}, {"SETEX", 3}, {"HSET", 3}, {"HSETNX", 3},
                  {"RPUSH", 2}, {"LPUSH", 2},  {"LSET", 3}, {"XADD", -1}, {"SADD", 2}};
    for (size_t i = 0; r->swarm.pads && i < sizeof values / sizeof *values; i++) {
        int word = values[i].word < 0 ? argc - 1 : values[i].word;
        if (strcmp(argv[0], values[i].command) != 0 || word >= argc || !may_be_padded(r, argv[1], argv[word])) continue;
        if (strcmp(argv[0], "SADD") == 0 && !strchr("grsl", *argv[1])) return 0; /* other sets name their members again */
        return rng_percent(world_rng(r->world), (unsigned)r->swarm.pads) ? word : 0;
    }
    return 0;
}

void far_values_put_command(struct run *r, int argc, const char *const *argv) {
    int padded = padded_word(r, argc, argv);
    struct buf value = {0};
    for (uint32_t i = 0; current.run && !r->swarm.caps && i < world_node_count(r->world); i++) note_unbacked(world_node(r->world, i));
    if (padded) padding_put(&value, bytes_str(argv[padded]), (size_t)r->swarm.pad_bytes);
    r->whole.len = 0;
    resp_array(&r->whole, (size_t)argc);
    for (int i = 0; i < argc; i++) resp_bulk(&r->whole, padded && i == padded ? buf_bytes(&value) : bytes_str(argv[i]));
    buf_fini(&value);
}

/* ------------------------------------------------------------------- misses */

struct located {
    struct node *node;
    uint32_t shard;
    uint64_t hash;
};

static bool locate(struct run *r, uint32_t index, const char *key, struct located *out) {
    uint8_t stored[DATABASE_HEAD_BYTES + KEY_BYTES_MAX];
    struct key_ref ref;
    struct node *node = world_node(r->world, index);
    if (!current.run || !node || strlen(key) > KEY_BYTES_MAX) return false;
    unsigned database = r->clients[index].session ? session_database(r->clients[index].session) : 0;
    uint32_t shard = node_locate(node, database ? database_store(database, bytes_str(key), stored) : bytes_str(key), &ref);
    *out = (struct located){node, shard, ref.hash};
    return true;
}

/* A judge may run under the lock of another node's shard, so it must not wait. */
static struct shard *lock_shard_of(const struct located *key) {
    struct shard *shard = key->node->shards[key->shard];
    if (!shard_try_lock(shard)) assert(false);
    return shard;
}

static bool is_lacked(const struct located *key) {
    struct shard *shard = lock_shard_of(key);
    bool lacks = shard_lacks_key(shard, key->hash);
    shard_unlock(shard);
    return lacks;
}

bool far_value_is_coming(struct run *r, uint32_t index, const char *key) {
    struct located at;
    return excuse(EXCUSE_FAR_VALUE_COMING, r->swarm.regions > 1 && locate(r, index, key, &at) && is_lacked(&at));
}

bool far_value_was_lost(struct run *r, uint32_t index, const char *key) {
    struct located at;
    if (!current.lost.len || !locate(r, index, key, &at)) return false;
    return excuse(EXCUSE_FAR_VALUE_LOST, has_hash(&current.lost, at.hash));
}

bool far_value_is_away(struct run *r, uint32_t index, const char *key) {
    struct located at;
    if (!r->swarm.caps || !locate(r, index, key, &at)) return false;
    return excuse(EXCUSE_FAR_VALUE_LOST, is_lacked(&at) && gossip_value_is_away(at.node->gossip, at.hash));
}

static void fetch(void *arg) {
    const struct located *key = arg;
    shard_lock(key->node->shards[key->shard]);
    node_fetch_optional(key->node, key->shard, key->hash, node_now(key->node).mono_us);
    shard_unlock(key->node->shards[key->shard]);
}

static bool is_miss(struct bytes reply) {
    static const char *const misses[] = {"$-1", "*0", ":0", ":-2", "+none", "*1\r\n:-2"};
    for (size_t i = 0; i < sizeof misses / sizeof *misses; i++)
        if (reply_begins(reply, misses[i])) return true;
    return false;
}

bool far_value_missed(struct run *r, uint32_t index, int argc, const char *const *argv, struct bytes reply) {
    struct located at;
    struct bytes name = bytes_str(argv[0]);
    if (argc < 2 || !is_miss(reply) || !locate(r, index, argv[1], &at)) return false;
    const struct command *command = command_find(&name, 1);
    if (!command || !(command->flags & COMMAND_READ) || !far_value_is_coming(r, index, argv[1])) return false;
    r->counts.far_misses++;
    if (rng_percent(world_rng(r->world), FETCH_PERCENT)) world_enter(r->world, index, fetch, &at);
    return true;
}

/* ------------------------------------------------------------------- losses */

static bool is_member(struct run *r, uint32_t index) { return world_node(r->world, index) && !world_times_given_up(r->world, index); }

static bool is_held(const struct located *key) {
    struct shard *shard = lock_shard_of(key);
    bool holds = shard_holds_whole(shard, key->hash, 0);
    shard_unlock(shard);
    return holds;
}

/* A merge in slices has not brought all keys yet, although the shard's vector covers them. */
static bool awaits_merge(const struct located *key) {
    struct shard *shard = lock_shard_of(key);
    bool is_merging = shard_is_merging(shard);
    shard_unlock(shard);
    return is_merging && !is_held(key);
}

/* The dot is as `node` numbers it. */
static bool is_writer(const struct node *other, const struct node *node, struct dot dot) {
    return !replica_id_compare(self_of(other), replicas_id(node->replicas, dot_replica(dot)));
}

static bool has_live_writer(struct run *r, const struct node *node, struct dot dot) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (is_member(r, i) && is_writer(world_node(r->world, i), node, dot)) return true;
    return false;
}

static bool has_writes_of(const struct node *node, const struct node *other, uint32_t shard) {
    struct model_seen seen[ORIGINS_MAX];
    for (uint32_t i = vector_of(other, shard, seen); i--;)
        if (applied_of(node, shard, (struct replica_id){seen[i].node, seen[i].incarnation}) < seen[i].counter) return false;
    return true;
}

/* A small writer drops its values, so the end of any node may lose them. In a partition, its last resort is to drop unconfirmed ones. */
static bool may_lose_evicted(struct run *r) {
    struct world_stats stats;
    world_stats(r->world, &stats);
    bool may_be_cut = r->swarm.cuts || r->swarm.stops || r->swarm.slows || r->swarm.loss;
    bool has_lost = (r->swarm.shortages && may_be_cut) || stats.crashes || stats.ssd_rots || world_deaths(r->world);
    for (uint32_t i = 0; i < world_node_count(r->world); i++) has_lost |= !is_member(r, i);
    return swarm_deletes(&r->swarm) && has_lost;
}

/* A command that needs the value does not wait for a member that is gone. */
static bool is_given_up_for_command(const struct located *key) {
    return grace_runs(key->node->gossip) && has_hash(&current.needed, key->hash);
}

static void judge_loss(struct run *r, uint32_t index, const struct located *key) {
    const struct shard *shard = key->node->shards[key->shard];
    struct buf dots = {0};
    bool has_dead_writer = false;
    shard_lacked_dots(shard, key->hash, SIZE_MAX, &dots);
    for (size_t i = 0; i < dots.len / sizeof(struct dot); i++)
        has_dead_writer |= !has_live_writer(r, key->node, ((const struct dot *)(void *)dots.data)[i]);
    buf_fini(&dots);
    if (!has_dead_writer && !may_lose_evicted(r) && !has_hash(&current.unbacked, key->hash))
        run_fail(r, index, "deletes a key as lost, and the writers of its values run");
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        struct located other = {world_node(r->world, i), key->shard, key->hash};
        if (i == index || !is_member(r, i) || is_lacked(&other) || awaits_merge(&other)) continue;
        if (!has_writes_of(other.node, key->node, key->shard) || !has_writes_of(key->node, other.node, key->shard)) continue;
        if (!excuse(EXCUSE_FAR_VALUE_LOST, has_hash(&current.extinct[i], key->hash)))
            run_fail(r, index, "deletes a key as lost, and n%u has its values", i);
    }
}

/* For the model, the end of a lost key is a DEL, and the end of a lost field an HDEL. */
static void tell_model(struct run *r, const struct located *key, struct model_op op, uint64_t counter) {
    struct model_seen seen[ORIGINS_MAX];
    struct replica_id self = self_of(key->node);
    op.shard = key->shard;
    op.seen = seen;
    op.seen_count = vector_of(key->node, key->shard, seen);
    op.at = (struct model_seen){self.node, self.incarnation, counter};
    for (op.key = 0; op.key < MODEL_KEYS; op.key++) {
        char name[16];
        struct key_ref ref;
        name_key(name, sizeof name, 'm', op.key);
        if (node_locate(key->node, bytes_str(name), &ref) == key->shard && ref.hash == key->hash) model_add(r->model, op);
    }
}

/* Returns the index of the node that has the shard. key->node is NULL if none has. */
static uint32_t owner_of(struct run *r, const struct shard *shard, uint64_t key_hash, struct located *key) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        for (*key = (struct located){world_node(r->world, i), 0, key_hash}; key->node && key->shard < key->node->shard_count; key->shard++)
            if (key->node->shards[key->shard] == shard) return i;
    *key = (struct located){0};
    return 0;
}

static void note_loss(struct run *r, const struct shard *shard, uint64_t key_hash, bool is_whole) {
    struct memory *caller = memory_switch(NULL);
    struct located key;
    uint32_t index = owner_of(r, shard, key_hash, &key);
    buf_put(&current.lost, &key_hash, sizeof key_hash);
    if (key.node && r->verbose) printf("%10lld n%u finds values of shard %u lost\n", (long long)world_now_us(r->world), index, key.shard);
    if (key.node && is_member(r, index) && !is_given_up_for_command(&key)) judge_loss(r, index, &key);
    if (key.node && is_whole && !swarm_deletes(&r->swarm)) tell_model(r, &key, (struct model_op){.kind = MODEL_DEL}, shard_own(shard) + 1);
    memory_switch(caller);
}

/* A bit for each of the model's fields of which the shard has a ghost. */
static uint32_t lacked_fields(const struct shard *shard, uint64_t key_hash) {
    uint32_t fields = 0;
    for (uint32_t field = 0; field < MODEL_FIELDS; field++) {
        char name[16];
        name_key(name, sizeof name, 'f', field);
        if (key_lacks_field(shard, key_hash, bytes_str(name))) fields |= 1U << field;
    }
    return fields;
}

static void note_lost_fields(struct run *r, const struct shard *shard, uint64_t key_hash, uint32_t fields) {
    struct memory *caller = memory_switch(NULL);
    struct located key;
    owner_of(r, shard, key_hash, &key);
    for (uint32_t field = 0; key.node && !swarm_deletes(&r->swarm) && field < MODEL_FIELDS; field++)
        if (fields >> field & 1) tell_model(r, &key, (struct model_op){.kind = MODEL_HDEL, .field = field}, shard_own(shard));
    memory_switch(caller);
}

/* A value is lost with its last copy. The asker cannot know that the network repeats an old frame with it after the last answer. */
static void note_answer(struct run *r, const struct shard *shard, uint64_t key_hash) {
    struct memory *caller = memory_switch(NULL);
    struct located key;
    uint32_t index = owner_of(r, shard, key_hash, &key);
    struct buf *hashes = &current.extinct[index];
    bool is_extinct = key.node && shard_lacks_key(shard, key_hash);
    for (uint32_t i = 0; is_extinct && i < world_node_count(r->world); i++)
        is_extinct = i == index || !world_node(r->world, i) || is_lacked(&(struct located){world_node(r->world, i), key.shard, key_hash});
    for (size_t i = 0; i < hashes->len; i += sizeof key_hash) {
        if (memcmp(hashes->data + i, &key_hash, sizeof key_hash) != 0) continue;
        hashes->len -= sizeof key_hash;
        memmove(hashes->data + i, hashes->data + hashes->len, sizeof key_hash);
    }
    if (is_extinct) buf_put(hashes, &key_hash, sizeof key_hash);
    memory_switch(caller);
}

static bool has_room_for_value(const struct run *r, const struct node *node) {
    return !room_evicts(node) || node_mem_about(node) + (uint64_t)r->swarm.pad_bytes < atomic_load(&node->room.most);
}

/* Where all nodes have a limit, a full one may evict any key. But no other may take a key for lost while its writer in another region has
 * it. */
static void judge_loss_in_cache(struct run *r, struct shard *shard, uint64_t key_hash) {
    struct memory *caller = memory_switch(NULL);
    struct located key;
    struct buf dots = {0};
    uint32_t index = owner_of(r, shard, key_hash, &key);
    shard_lacked_dots(shard, key_hash, SIZE_MAX, &dots);
    bool is_judged =
        key.node && is_member(r, index) && dots.len == sizeof(struct dot) && !shard_lacks_within(shard, key_hash, &(struct vclock){0});
    is_judged = is_judged && has_room_for_value(r, key.node);
    for (uint32_t i = 0; is_judged && !is_given_up_for_command(&key) && i < world_node_count(r->world); i++) {
        struct located other = {world_node(r->world, i), key.shard, key_hash};
        if (!is_member(r, i) || swarm_region(&r->swarm, i) == swarm_region(&r->swarm, index) || !is_held(&other)) continue;
        if (is_writer(other.node, key.node, *(const struct dot *)(void *)dots.data) && has_writes_of(key.node, other.node, key.shard))
            run_fail(r, index, "deletes a key as lost, and its writer n%u has it", i);
    }
    buf_fini(&dots);
    memory_switch(caller);
}

/* The keys of full.c in database 0. Others may be leases, or have expired. */
static bool is_cached(const struct node *node, uint64_t key) {
    static const char *const prefixes[] = {"page", "cart", "hits"};
    char name[24];
    for (unsigned i = 0; i < 3 * FULL_KEYS; i++) {
        snprintf(name, sizeof name, "%s:%u", prefixes[i % 3], i / 3);
        if (journal_key(node, 0, name) == key) return true;
    }
    return false;
}

/* The remainder of an evicted key goes outside of a search for room. */
void far_values_judge_eviction(struct run *r, const struct node *node, const struct mutation *m) {
    if (!m->deletes || current.is_ending || !gossip_reaches_larger(node->gossip)) return;
    enum cause cause = journal_set_cause(CAUSE_UPKEEP);
    journal_set_cause(cause);
    if (cause == CAUSE_EVICTION && is_cached(node, m->key))
        run_fail(r, m->node, "deletes a key to make room, although it reaches a larger node");
}

typedef bool ending(struct shard *shard, uint64_t key_hash, uint64_t sum, int64_t now_ms);

static bool watch_ending(ending *end, bool is_whole, struct shard *shard, uint64_t key_hash, uint64_t sum, int64_t now_ms) {
    struct run *r = current.run;
    bool ends = r && shard_has_ghosts(shard, key_hash) && (!sum || shard_evicted_sum(shard, key_hash) == sum);
    bool is_lost = ends && !r->swarm.caps;
    if (ends && r->swarm.caps) judge_loss_in_cache(r, shard, key_hash);
    if (is_lost) note_loss(r, shard, key_hash, is_whole);
    uint32_t fields = is_lost && !is_whole ? lacked_fields(shard, key_hash) : 0;
    enum cause before = journal_set_cause(CAUSE_EVICTION);
    current.is_ending = true;
    bool has_ended = end(shard, key_hash, sum, now_ms);
    if (has_ended && fields) note_lost_fields(r, shard, key_hash, fields);
    current.is_ending = false;
    journal_set_cause(before);
    return has_ended;
}

/* The Makefile puts these in the way of the functions. */
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
ending __real_shard_end_lost, __wrap_shard_end_lost, __real_shard_end_lost_items, __wrap_shard_end_lost_items;
__typeof__(gossip_fetch) __real_gossip_fetch, __wrap_gossip_fetch;
__typeof__(shard_write_held) __real_shard_write_held, __wrap_shard_write_held;

void __wrap_shard_write_held(struct shard *shard, struct wire_writer *w, uint64_t key_hash) {
    if (current.run && current.run->swarm.duplicates) note_answer(current.run, shard, key_hash);
    __real_shard_write_held(shard, w, key_hash);
}

bool __wrap_gossip_fetch(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us) {
    struct memory *caller = memory_switch(NULL);
    if (current.run && !has_hash(&current.needed, key_hash)) buf_put(&current.needed, &key_hash, sizeof key_hash);
    memory_switch(caller);
    return __real_gossip_fetch(g, shard, key_hash, now_us);
}

bool __wrap_shard_end_lost(struct shard *shard, uint64_t key_hash, uint64_t sum, int64_t now_ms) {
    return watch_ending(__real_shard_end_lost, true, shard, key_hash, sum, now_ms);
}

bool __wrap_shard_end_lost_items(struct shard *shard, uint64_t key_hash, uint64_t sum, int64_t now_ms) {
    return watch_ending(__real_shard_end_lost_items, false, shard, key_hash, sum, now_ms);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
