/* For tests of gossip: two nodes, whose connection can be cut without an event. */
#ifndef ANNEAL_TEST_GOSSIP_PAIR_H
#define ANNEAL_TEST_GOSSIP_PAIR_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/mem.h"
#include "core/rng.h"
#include "gossip/gossip.h"

#define SHARDS 4u
#define FRAMES 256u

struct side {
    struct gossip *gossip;
    struct replicas *replicas;
    struct shard *shards[SHARDS];
    struct side *other;
    bool dialled[GOSSIP_LINKS], up[GOSSIP_LINKS];
    struct frame {
        struct buf bytes;
        int64_t at_ms;
    } frames[FRAMES]; /* on their way here */
    size_t frame_count;
    bool unsure;  /* it may lose what it applies */
    bool unstored; /* nothing that it writes gets into the object store */
    bool has_more; /* of members that are no more, by other ways */
    uint64_t ends; /* of some it asked that their ways be closed */
    uint64_t sent; /* frames */
    uint64_t wakes;
    uint64_t tells, sent_before; /* that it was about to tell of what it wrote; frames sent when it said so last */
    struct buf table; /* of members, that it kept last */
    struct buf posts; /* the messages of clients that it got */
    uint64_t subscribers; /* that each channel has there; shard channels have one more */
    int acks; /* calls of config.acked */
};

static int64_t now_ms;
static uint64_t dice;
static bool cut;
static int64_t latency_ms, jitter_ms;
static uint64_t message_bytes_max;
static uint64_t piece_bytes;
static int64_t gone_ms;
static int64_t clock_ahead_ms;
static bool in_short_cut;
static struct buf overheard[FRAMES]; /* by a stranger, who is not asked to stop: */
static size_t overheard_count;
static bool overhears;
static struct rng rng;

static inline struct now now(void *self) {
    (void)self;
    return (struct now){1000000 + clock_ahead_ms + now_ms, now_ms * 1000};
}
static inline uint64_t entropy(void *self) {
    (void)self;
    return ++dice;
}

static inline enum status dial(void *self, int link, const char *address, bool broadcasts) {
    (void)address, (void)broadcasts;
    assert_false(in_short_cut);
    ((struct side *)self)->dialled[link] = true;
    return STATUS_OK;
}
static inline void hangup(void *self, int link) {
    struct side *s = self;
    assert_false(in_short_cut);
    s->dialled[link] = s->up[link] = false;
}
static inline enum status send_frame(void *self, int link, struct bytes frame) {
    struct side *to = ((struct side *)self)->other;
    ((struct side *)self)->sent++;
    (void)link;
    assert_true(to->frame_count < FRAMES);
    if (cut) return STATUS_OK;
    if (overhears && overheard_count < FRAMES) buf_put_bytes(&overheard[overheard_count++], frame);
    struct frame fresh = {.at_ms = now_ms + latency_ms + (int64_t)rng_below(&rng, (uint64_t)jitter_ms + 1)};
    size_t at = to->frame_count++;
    buf_put_bytes(&fresh.bytes, frame);
    for (; at && to->frames[at - 1].at_ms > fresh.at_ms; at--) to->frames[at] = to->frames[at - 1];
    to->frames[at] = fresh;
    return STATUS_OK;
}
static inline void broadcast(void *self, struct bytes frame) {
    for (int link = 0; link < GOSSIP_LINKS; link++)
        if (((struct side *)self)->up[link]) assert_int_equal(send_frame(self, link, frame), STATUS_OK);
}

static inline bool is_sure(void *self) { return !((struct side *)self)->unsure; }
static inline uint64_t stored(void *self, uint32_t shard) { return (void)shard, ((struct side *)self)->unstored ? 0 : UINT64_MAX; }
static inline bool is_closed(void *self, struct replica_id id, bool close, bool for_good) {
    struct side *s = self;
    (void)id, (void)for_good;
    s->ends += s->has_more && close;
    return !s->has_more;
}

static inline void on_tells(void *self, uint32_t shard) {
    struct side *s = self;
    (void)shard;
    s->tells++;
    s->sent_before = s->sent;
}

static inline void wake(void *arg) { ((struct side *)arg)->wakes++; }

static inline void keep_table(void *self, struct bytes table) {
    struct buf *kept = &((struct side *)self)->table;
    kept->len = 0;
    buf_put_bytes(kept, table);
}

static inline void on_posted(void *self, const struct post *post) {
    buf_printf(&((struct side *)self)->posts, "%s%.*s:%.*s ", post->sharded ? "s" : "", (int)post->channel.len, (const char *)post->channel.data,
               post->text.len < 100 ? (int)post->text.len : 0, (const char *)post->text.data);
}

static inline uint64_t subscribers_of(void *self, bool sharded, struct bytes channel) {
    return channel.len ? ((struct side *)self)->subscribers + sharded : 0;
}
static inline void on_acked(void *arg) { ((struct side *)arg)->acks++; }

static inline void start(struct side *s, struct side *other, uint64_t node, const char *address, const char *join) {
    *s = (struct side){.other = other, .replicas = replicas_new()};
    struct gossip_config config = {.clock = {.now = now, .entropy = entropy}, .transport = {dial, hangup, send_frame, broadcast, s},
                                   .replicas = s->replicas, .shards = s->shards, .shard_count = SHARDS,
                                   .self = {node, ++dice}, GOSSIP_CONFIG_DEFAULT};
    if (gone_ms) config.gone_ms = gone_ms;
    if (message_bytes_max) config.message_bytes_max = message_bytes_max;
    if (piece_bytes) config.piece_bytes = piece_bytes;
    config.address = address;
    config.cluster_name = "c";
    config.home = config.self.node;
    config.join = join;
    config.is_durable = is_sure;
    config.stored = stored;
    config.stream_closed = is_closed;
    config.before_send = on_tells;
    config.wake = wake;
    config.arg = s;
    config.applied.members = keep_table;
    config.posted = on_posted;
    config.subscribers = subscribers_of;
    config.acked = on_acked;
    config.applied.self = s;
    assert_int_equal(replicas_intern(s->replicas, config.self, &config.self_index), STATUS_OK);
    struct shard_config shard = {.replicas = s->replicas, .self = config.self_index, .log_bytes_max = 1 << 20};
    for (uint32_t i = 0; i < SHARDS; i++) s->shards[i] = shard_new(i, &shard);
    keyring_well_known(&config.keys, KEYRING_GOSSIP);
    keyring_cluster(&config.keys, bytes_str("c"), SHARDS);
    s->gossip = gossip_new(&config);
}

static inline void stop(struct side *s) {
    gossip_free(s->gossip);
    for (uint32_t i = 0; i < SHARDS; i++) shard_free(s->shards[i]);
    for (size_t i = 0; i < FRAMES; i++) buf_fini(&s->frames[i].bytes);
    buf_fini(&s->table);
    buf_fini(&s->posts);
    replicas_free(s->replicas);
}

static inline void step(struct side *s) {
    for (int i = 0; i < GOSSIP_LINKS; i++) {
        if (!s->dialled[i] || s->up[i]) continue;
        s->up[i] = true;
        gossip_step(s->gossip, &(struct gossip_event){.kind = GOSSIP_UP, .link = i}, now(NULL));
    }
    size_t came = 0;
    for (; came < s->frame_count && s->frames[came].at_ms <= now_ms; came++) {
        gossip_step(s->gossip, &(struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&s->frames[came].bytes)}, now(NULL));
        buf_fini(&s->frames[came].bytes);
    }
    s->frame_count -= came;
    memmove(s->frames, s->frames + came, s->frame_count * sizeof *s->frames);
    memset(s->frames + s->frame_count, 0, came * sizeof *s->frames);
    gossip_step(s->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, now(NULL));
}

static inline bool are_equal(const struct side *a, const struct side *b) { return gossip_digest(a->gossip, -1) == gossip_digest(b->gossip, -1); }

static inline void run(struct side *a, struct side *b, int64_t ms) {
    for (int64_t end = now_ms + ms; now_ms < end; now_ms++) {
        step(a);
        step(b);
    }
}

static inline int64_t run_until_equal(struct side *a, struct side *b) {
    int64_t began = now_ms;
    while (!are_equal(a, b) && now_ms < began + 60000) run(a, b, 1);
    return now_ms - began;
}

static inline void put(struct side *s, uint32_t shard, const char *key, struct bytes value) {
    shard_lock(s->shards[shard]);
    shard_set(s->shards[shard], shard_ref(s->shards[shard], bytes_str(key)), value, false, now(NULL).wall_ms);
    shard_unlock(s->shards[shard]);
    gossip_dirty(s->gossip, shard);
}

static inline void write_to(struct side *s, uint32_t shard, const char *key) { put(s, shard, key, bytes_str("v")); }

static inline void delete_from(struct side *s, uint32_t shard, const char *key) {
    shard_lock(s->shards[shard]);
    shard_delete(s->shards[shard], shard_ref(s->shards[shard], bytes_str(key)), now(NULL).wall_ms);
    shard_unlock(s->shards[shard]);
    gossip_dirty(s->gossip, shard);
}

static inline bool has(struct side *s, uint32_t shard, const char *key) {
    shard_lock(s->shards[shard]);
    bool found = shard_find(s->shards[shard], shard_ref(s->shards[shard], bytes_str(key)), now(NULL).wall_ms);
    shard_unlock(s->shards[shard]);
    return found;
}

static inline void start_both(struct side *a, struct side *b) {
    now_ms = 1000;
    latency_ms = jitter_ms = 0;
    cut = false;
    rng_seed(&rng, 1);
    start(a, b, 1, "a", "b");
    start(b, a, 2, "b", "a");
}

#endif
