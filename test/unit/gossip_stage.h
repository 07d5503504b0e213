/* For tests of gossip with one real node: its clock, its frames, a text of what it does, and the checks at the end of a case.
 * A test includes one of two kinds of peers, which are built on this:
 *
 *   gossip_puppets.h   for who the members are. Peers have numbers and may be thousands. They start again and fall silent, and links are checked.
 *   gossip_played.h    for how data travels. A few peers with letters, which join parts, apply answers to their own shards, and count bytes. */
#ifndef ANNEAL_TEST_GOSSIP_STAGE_H
#define ANNEAL_TEST_GOSSIP_STAGE_H

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/big_endian.h"
#include "gossip/services/services.h"
#include "test/unit/counted_memory.h"
#include "test/unit/texts.h"

#define SHARDS_MOST 70u
#define START_US (100000 * MS)   /* the monotonic clock when a case begins, */
#define START_MS INT64_C(1000000) /* and a wall clock that is right */
#define SENT(kind) (UINT64_C(1) << MESSAGE_##kind)

/* Flags of a record of a member (gossip/members/members.c), and of a digest (gossip/replication/agree.c). */
enum { LEFT = 1, GONE = 2, RECOVERED = 4, ABSENT = 8 };
enum { WANTS_ANSWER = 1, WANTS_ALL = 2, IS_ANSWER = 4, NOT_DURABLE = 8, IS_STORED = 16, MISSES_MEMBERS = 32, LACKS_VALUES = 64, HAS_PASS = 256 };

static struct gossip *g;
static struct gossip_config config; /* a case may change it before the node is made */
static struct stage {
    int64_t now_us, due_us, ahead_ms; /* ahead_ms: of the node's wall clock */
    uint64_t dice;
    struct buf events;
    struct sent_digest {
        uint64_t flags, since, number, vector_sum, root_sum, wall_ms, taken, point, joined, pass;
        uint64_t own[SHARDS_MOST]; /* writes of the node */
    } digest;                      /* the last one */
} stage;

static inline int64_t elapsed_ms(void) { return (stage.now_us - START_US) / MS; }
static inline int64_t true_ms(void) { return START_MS + elapsed_ms(); }
static inline struct now now(void *self) { return (void)self, (struct now){true_ms() + stage.ahead_ms, stage.now_us}; }
static inline uint64_t entropy(void *self) { return (void)self, ++stage.dice; }
static inline struct member *member(int node) { return member_of_node(g, (uint64_t)node); }
static inline void step(struct gossip_event e) { stage.due_us = gossip_step(g, &e, now(NULL)); }
static inline void tick(void) { step((struct gossip_event){.kind = GOSSIP_TICK}); }

static inline struct member_info info_of(int node) {
    struct member_info all[16];
    size_t count = gossip_members(g, all, 16), at = 0;
    while (all[at].id.node != (uint64_t)node) assert_true(++at < count && at < 16);
    return all[at];
}

/* ------------------------------------------------------- what the node does */

#define append(...) buf_printf(&stage.events, __VA_ARGS__)
#define expect(events) assert_string_equal(take_events(), events)

static inline const char *take_events(void) {
    buf_put_byte(&stage.events, 0);
    stage.events.len = 0;
    return (const char *)stage.events.data;
}

static inline const char *kind_name(uint64_t kind) {
    static const char *const names[MESSAGE_KINDS] = {"table", "deltas", "digest",  "pull", "answer", "audit",   "taken", "bundle", "awaited", "posts",
                                                     "views", [MESSAGE_MAXMEMORY] = "room", "count",  "counted", "ask",   "told",   "after",
                                                     "seek",  "held",   "uses",    "lacking", "lacked", [MESSAGE_RECEIPT] = "receipt",
                                                     [MESSAGE_QUERY] = "query", [MESSAGE_HAD] = "had", [MESSAGE_CLOCK] = "clock"};
    assert_true(kind < MESSAGE_KINDS);
    return names[kind];
}

/* A digest is read into stage.digest in three steps. This one returns how many shards follow. */
static inline uint64_t read_digest_head(struct wire_reader *r) {
    uint64_t head[6], pass = 0;
    enum { HAS_TIME = 128 };
    for (int i = 0; i < 6; i++) {
        head[i] = wire_read_u64(r);
        if (i == 1 && head[i] & HAS_TIME) assert_int_equal(wire_read_u64(r), g->now.wall_ms);
        if (i == 1 && head[i] & HAS_PASS) pass = wire_read_u64(r);
    }
    stage.digest = (struct sent_digest){.flags = head[1] & ~(uint64_t)HAS_TIME, .since = head[2], .number = head[3], .vector_sum = head[4], .root_sum = head[5],
                                        .pass = pass};
    return wire_read_u64(r);
}

struct digest_shard {
    uint64_t index, waits;
    struct vclock applied; /* the caller frees it */
};

static inline struct digest_shard read_digest_shard(struct wire_reader *r) {
    struct digest_shard s = {.index = wire_read_u64(r)};
    assert_true(s.index < config.shard_count);
    s.waits = wire_read_u64(r);
    wire_read_vclock(r, &s.applied);
    stage.digest.own[s.index] = vclock_get(&s.applied, g->config.self_index);
    return s;
}

/* Returns the regions that are not reached. Only a digest with whole vectors has something left after this. */
static inline struct bytes read_digest_tail(struct wire_reader *r) {
    stage.digest.wall_ms = wire_read_u64(r);
    stage.digest.taken = wire_read_u64(r);
    struct bytes regions = wire_read_bytes(r);
    stage.digest.point = wire_read_u64(r);
    stage.digest.joined = wire_read_u64(r);
    return regions;
}

/* ------------------------------------------------------------------- frames */

struct header {
    uint64_t number, broadcast, index, count;
};

static inline struct header open_part(struct bytes frame, struct buf *part) {
    assert_true(frame.len <= GOSSIP_FRAME_BYTES_MAX);
    assert_int_equal(frame_open_any(&config.keys, frame, part), STATUS_OK);
    const uint8_t *head = part->data;
    assert_int_equal(take_big_endian(head, 8), config.self.node);
    return (struct header){take_big_endian(head + 16, 6), take_big_endian(head + 22, 6), take_big_endian(head + 28, 2), take_big_endian(head + 30, 2)};
}

static inline void put_header(struct buf *out, struct replica_id sender, struct header h) {
    uint8_t head[PART_HEADER];
    put_big_endian(head, sender.node, 8);
    put_big_endian(head + 8, sender.incarnation, 8);
    put_big_endian(head + 16, h.number, 6);
    put_big_endian(head + 22, h.broadcast, 6);
    put_big_endian(head + 28, h.index, 2);
    put_big_endian(head + 30, h.count, 2);
    buf_put(out, head, sizeof head);
}

/* The sender info that follows the clocks in a member table (gossip/members/sender_info.c). The process is as old as the case, and its
 * home is its node id. Its only setting has the name `setting`. */
static inline void put_sender_info_with(struct wire_writer *w, int node, const char *setting) {
    const uint64_t head[] = {SECTION_SENDER, (uint64_t)elapsed_ms(), (uint64_t)node, 0, 0, config.shard_count};
    for (size_t i = 0; i < sizeof head / sizeof *head; i++) wire_u64(w, head[i]);
    wire_bytes(w, bytes_str(config.cluster_name));
    wire_u64(w, 1);
    wire_bytes(w, bytes_str(setting));
    wire_bytes(w, bytes_str(""));
    wire_u64(w, 0);
    wire_u64(w, NOTICE_NONE);
}
static inline void put_sender_info(struct wire_writer *w, int node) { put_sender_info_with(w, node, "store-hash"); }

/* ----------------------------------------------------------------- the data */

static inline uint32_t intern(struct replica_id id) {
    uint32_t index;
    assert_int_equal(replicas_intern(config.replicas, id, &index), STATUS_OK);
    return index;
}

static inline struct shard *new_shard(uint32_t replica, uint32_t index) {
    return shard_new(index, &(struct shard_config){.replicas = config.replicas, .self = replica, .log_bytes_max = 1 << 20});
}

/* Returns the hash of the key. */
static inline uint64_t set_value(struct shard *shard, const char *key, struct bytes value) {
    struct key_ref ref = shard_ref(shard, bytes_str(key));
    shard_lock(shard);
    shard_set(shard, ref, value, false, true_ms());
    shard_unlock(shard);
    return ref.hash;
}

/* A slow script takes the shard, or gives it back. */
static inline void set_slow(uint32_t index, bool slow) {
    if (slow) shard_lock(config.shards[index]);
    shard_set_slow(config.shards[index], slow);
    if (!slow) shard_unlock(config.shards[index]);
}

/* ------------------------------------------------------------------- a case */

static inline void stage_begin(struct replica_id self, const char *address, struct shard **shards, uint32_t shard_count) {
    stage = (struct stage){.now_us = START_US, .dice = 100};
    count_memory();
    config = (struct gossip_config){.clock = {.now = now, .entropy = entropy}, .replicas = replicas_new(), .shards = shards, .shard_count = shard_count,
                                    .self = self, GOSSIP_CONFIG_DEFAULT};
    config.address = address;
    config.cluster_name = "c";
    config.home = self.node;
    config.retire.after_ms = 0; /* played members know no plans */
    config.self_index = intern(self);
}

static inline void make_keys(void) {
    keyring_well_known(&config.keys, KEYRING_GOSSIP);
    keyring_cluster(&config.keys, bytes_str(config.cluster_name), config.shard_count);
}

/* None may be locked any more. */
static inline void free_shards(struct shard **shards, uint32_t count) {
    for (uint32_t s = 0; s < count; s++) {
        if (!shards[s]) continue;
        assert_true(shard_try_lock(shards[s]));
        shard_unlock(shards[s]);
        shard_free(shards[s]);
    }
}

/* After the node and the peers were freed, no memory may be left. */
static inline void stage_end(void) {
    replicas_free(config.replicas);
    buf_fini(&stage.events);
    assert_no_leak();
}

#endif
