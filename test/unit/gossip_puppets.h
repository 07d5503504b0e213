/* For tests of gossip: one real node, whose peers are **puppets**. A test writes their messages, and compares what the node does with a text:
 *
 *     watch(SENT(TOLD));
 *     say(2, MESSAGE_ASK, "7 1 99 0");
 *     expect("n2: told 7 3 0");
 *
 * Node N has the address "nN". The real node is 5. In a message, 7 is a number, 'abc is a string, and @2 is the current process of node 2.
 * @2:9 is its ninth write. The node gets a tick only when it has asked for one, and its heart beats at whole seconds.
 * Each case ends with a check that all links are closed and all memory is free. */
#ifndef ANNEAL_TEST_GOSSIP_PUPPETS_H
#define ANNEAL_TEST_GOSSIP_PUPPETS_H

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/big_endian.h"
#include "gossip/state.h"

#define SELF 5
#define SHARDS 2u
#define FEW 64                   /* nodes below this one can write, start again, and talk by themselves */
#define START_US (100000 * MS)   /* the monotonic clock when a case begins, */
#define START_MS INT64_C(1000000) /* and a wall clock that is right */
#define PART_HEADER 32u

/* What `watch` can record. RECORDS and CLOCKS add details to tables. TIMES puts the milliseconds since the start before each event. */
#define SENT(kind) (1u << MESSAGE_##kind)
enum { LINKS = 1 << 20, LOG = 1 << 21, CALLS = 1 << 22, SAVES = 1 << 23, RECORDS = 1 << 24, CLOCKS = 1 << 25, TIMES = 1 << 26, WAKES = 1 << 27 };
enum { LEFT = 1, GONE = 2, RECOVERED = 4, ABSENT = 8 };                          /* flags of a record (gossip/members.c) */
enum { WANTS_ANSWER = 1, WANTS_ALL = 2, MISSES_MEMBERS = 32, LACKS_VALUES = 64 }; /* flags of a digest (gossip/agree.c) */

static struct gossip *g;
static struct gossip_config config; /* a case may change it before `start` */
static struct stage {
    struct shard *shards[SHARDS], *theirs[FEW][SHARDS];
    int64_t now_us, due_us, ahead_ms; /* ahead_ms: of the node's wall clock */
    uint64_t dice, messages, restarts[FEW];
    bool talks[FEW]; /* the puppet sends something at each tick */
    bool busy;       /* links take no frames */
    char links[GOSSIP_LINKS][GOSSIP_ADDRESS_MAX];
    unsigned watched;
    struct buf events;
    struct sent_digest {
        uint64_t flags, wall_ms, point, joined;
        uint64_t own[SHARDS]; /* writes of the node */
    } digest;                 /* the last one */
    int64_t allocations;
} stage;

static inline int64_t elapsed_ms(void) { return (stage.now_us - START_US) / MS; }
static inline int64_t true_ms(void) { return START_MS + elapsed_ms(); }
static inline struct now now(void *self) { return (void)self, (struct now){true_ms() + stage.ahead_ms, stage.now_us}; }
static inline uint64_t entropy(void *self) { return (void)self, ++stage.dice; }
static inline struct replica_id id_of(int node) { return (struct replica_id){(uint64_t)node, 1 + (node < FEW ? stage.restarts[node] : 0)}; }
static inline struct member *member(int node) { return member_of_node(g, (uint64_t)node); }

static inline uint16_t index_of(int node) {
    uint16_t index;
    assert_int_equal(replicas_intern(config.replicas, id_of(node), &index), STATUS_OK);
    return index;
}

/* The text stays valid for the next few calls. */
static inline __attribute__((format(printf, 1, 2))) const char *text(const char *format, ...) {
    static char texts[8][8192];
    static unsigned next;
    char *out = texts[next++ % 8];
    va_list args;
    va_start(args, format);
    assert_true(vsnprintf(out, sizeof *texts, format, args) < (int)sizeof *texts);
    va_end(args);
    return out;
}

/* ------------------------------------------------------- what the node does */

#define append(...) buf_printf(&stage.events, __VA_ARGS__)
#define event(kind, ...) (begin_event(kind) ? append(__VA_ARGS__) : (void)0)
#define expect(events) assert_string_equal(take_events(), events)

static inline bool begin_event(unsigned kind) {
    if (!(stage.watched & kind)) return false;
    if (stage.events.len) append("; ");
    if (stage.watched & TIMES) append("%" PRId64 " ", elapsed_ms());
    return true;
}

static inline const char *take_events(void) {
    buf_put_byte(&stage.events, 0);
    stage.events.len = 0;
    return (const char *)stage.events.data;
}

static inline void watch(unsigned kinds) {
    stage.watched = kinds;
    stage.events.len = 0;
}

static inline int count_in(const char *events, const char *words) {
    int count = 0;
    for (; (events = strstr(events, words)); events++) count++;
    return count;
}

static inline uint64_t read_node(struct wire_reader *r) { return replicas_id(config.replicas, dot_replica(wire_read_dot(r))).node; }

/* Each as (node address epoch heartbeat flags). */
static inline void show_records(struct wire_reader *r) {
    for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) {
        uint64_t node = read_node(r);
        struct bytes place = wire_read_bytes(r);
        uint64_t epoch = wire_read_u64(r), heartbeat = wire_read_u64(r), flags = wire_read_u64(r);
        if (!(stage.watched & RECORDS)) continue;
        append(" (%" PRIu64 " %.*s %" PRIu64 " %" PRIu64 "%s%s%s%s)", node, (int)place.len, (const char *)place.data, epoch, heartbeat,
               flags & LEFT ? " left" : "", flags & GONE ? " gone" : "", flags & RECOVERED ? " recovered" : "", flags & ABSENT ? " absent" : "");
    }
}

static inline void show_table(struct wire_reader *r) {
    uint64_t asks = wire_read_u64(r), token = wire_read_u64(r), answered = wire_read_u64(r);
    append("%s%s", asks & 1 ? " asks" : "", asks & 2 ? " refuses" : "");
    if (token) append(" token %" PRIu64, token);
    if (answered) append(" answers %" PRIu64, answered);
    show_records(r);
    for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) {
        uint64_t node = read_node(r), wall_ms = wire_read_u64(r);
        if (stage.watched & CLOCKS) append(" n%" PRIu64 "%+" PRId64, node, (int64_t)wall_ms - true_ms());
    }
}

/* Only a digest with whole vectors has something left after this. */
static inline void read_digest(struct wire_reader *r) {
    uint64_t head[7];
    for (int i = 0; i < 7; i++) head[i] = wire_read_u64(r);
    stage.digest = (struct sent_digest){.flags = head[1]};
    for (uint64_t i = 0; i < head[6]; i++) {
        struct vclock applied = {0};
        uint64_t shard = wire_read_u64(r);
        wire_read_u64(r);
        wire_read_vclock(r, &applied);
        stage.digest.own[shard] = vclock_get(&applied, g->config.self_index);
        vclock_fini(&applied);
    }
    stage.digest.wall_ms = wire_read_u64(r);
    wire_read_u64(r);
    wire_read_bytes(r);
    stage.digest.point = wire_read_u64(r);
    stage.digest.joined = wire_read_u64(r);
}

static inline void show_digest(struct wire_reader *r) {
    if (stage.digest.flags & WANTS_ANSWER) append(" asks");
    if (r->at == r->end) return;
    append(" whole");
    for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) {
        struct dot reached = wire_read_dot(r);
        append(" @%" PRIu64 ":%" PRIu64, replicas_id(config.replicas, dot_replica(reached)).node, dot_counter(reached));
    }
}

/* Of a long string, only the length is shown: #1000. */
static inline void show_item(struct wire_reader *r) {
    if (*r->at < 0xc4 || *r->at > 0xc6) {
        append(" %" PRIu64, wire_read_u64(r));
        return;
    }
    struct bytes string = wire_read_bytes(r);
    if (string.len > 20) append(" #%zu", string.len);
    else append(" '%.*s", (int)string.len, (const char *)string.data);
}

static inline void show_message(const char *to, struct bytes message) {
    static const char *const names[MESSAGE_KINDS] = {"table", "deltas", "digest",  "pull", "answer", "audit",   "taken", "bundle", "awaited", "posts",
                                                     "views", "fetch",  "fetched", "room", "count",  "counted", "ask",   "told",   "after"};
    struct wire_reader r;
    assert_int_equal(wire_open(&r, message, config.replicas), STATUS_OK);
    uint64_t kind = wire_read_u64(&r);
    assert_true(kind < MESSAGE_KINDS);
    if (kind == MESSAGE_DIGEST) read_digest(&r);
    if (begin_event(1u << kind)) {
        append("%s: %s", to, names[kind]);
        if (kind == MESSAGE_MEMBERS) show_table(&r);
        if (kind == MESSAGE_DIGEST) show_digest(&r);
        while (kind != MESSAGE_PULL && kind != MESSAGE_DELTAS && r.at < r.end && !r.bad) show_item(&r);
    }
    assert_false(r.bad);
    wire_close(&r);
}

static inline void show_frame(const char *to, struct bytes frame) {
    struct buf part = {0};
    assert_int_equal(frame_open(&config.keys, frame, &part), STATUS_OK);
    if (take_big_endian(part.data + 30, 2) == 1) show_message(to, bytes_of(part.data + PART_HEADER, part.len - PART_HEADER));
    buf_fini(&part);
}

static inline enum status on_dial(void *self, int link, const char *address, bool broadcasts) {
    (void)self;
    assert_in_range(link, 0, GOSSIP_LINKS - 1);
    assert_true(*address && !*stage.links[link]);
    if (strcmp(address, "bad") == 0) return STATUS_ERR_INVALID;
    strcpy(stage.links[link], address);
    event(LINKS, "dial %s%s", address, broadcasts ? " for all" : "");
    return STATUS_OK;
}

static inline char *address_at(int link) {
    assert_in_range(link, 0, GOSSIP_LINKS - 1);
    assert_true(*stage.links[link]);
    return stage.links[link];
}

static inline void on_hangup(void *self, int link) {
    (void)self;
    event(LINKS, "hang up %s", address_at(link));
    *address_at(link) = 0;
}

static inline enum status on_send(void *self, int link, struct bytes frame) {
    (void)self;
    if (stage.busy) return STATUS_ERR_BUSY;
    show_frame(address_at(link), frame);
    return STATUS_OK;
}

static inline void on_save(void *self, struct bytes table) {
    struct wire_reader r;
    (void)self;
    if (!begin_event(SAVES)) return;
    append("save");
    assert_int_equal(wire_open(&r, table, config.replicas), STATUS_OK);
    show_records(&r);
    assert_true(!r.bad && r.at == r.end);
    wire_close(&r);
}

static inline void on_broadcast(void *self, struct bytes frame) { (void)self, show_frame("all", frame); }
static inline void on_note(void *arg, const char *line) { (void)arg, event(LOG, "%s", line); }
static inline void on_acked(void *arg) { (void)arg, event(CALLS, "acked"); }
static inline void on_wake(void *arg) { (void)arg, event(WAKES, "wake"); }

/* ----------------------------------------------------- what the puppets do */

static inline void step(struct gossip_event e) { stage.due_us = gossip_step(g, &e, now(NULL)); }
static inline void tick(void) { step((struct gossip_event){.kind = GOSSIP_TICK}); }

static inline void put_items(struct wire_writer *w, const char *items) {
    for (size_t len; *items; items += len + (items[len] != 0)) {
        char *end;
        len = strcspn(items, " ");
        if (*items == '\'') {
            wire_bytes(w, bytes_of(items + 1, len - 1));
        } else if (*items == '@') {
            uint16_t replica = index_of((int)strtol(items + 1, &end, 10));
            wire_dot(w, dot_make(replica, *end == ':' ? strtoull(end + 1, NULL, 10) : 0));
        } else if (len) {
            wire_u64(w, strtoull(items, NULL, 10));
        }
    }
}

static inline struct wire_writer message_of(enum message_kind kind, const char *items) {
    struct wire_writer w;
    wire_init(&w, config.replicas);
    wire_u64(&w, kind);
    put_items(&w, items);
    return w;
}

/* Sends the message as the first of so many parts, and frees it. An `urgent` one takes the short cut, after which nothing else is done. */
static inline void deliver(int node, struct wire_writer w, uint32_t parts, bool urgent) {
    uint8_t header[PART_HEADER] = {0};
    struct buf part = {0}, frame = {0};
    put_big_endian(header, id_of(node).node, 8);
    put_big_endian(header + 8, id_of(node).incarnation, 8);
    put_big_endian(header + 16, ++stage.messages, 6);
    put_big_endian(header + 30, parts, 2);
    buf_put(&part, header, sizeof header);
    wire_finish(&w, &part);
    frame_seal(&config.keys, &(struct sealer){.count = stage.messages}, buf_bytes(&part), &frame);
    if (urgent) assert_true(gossip_urgent(g, buf_bytes(&frame), now(NULL)));
    else step((struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&frame)});
    wire_fini(&w);
    buf_fini(&part);
    buf_fini(&frame);
}

static inline bool is_taken(int node, struct wire_writer message) {
    uint64_t before = g->stats.messages_malformed;
    deliver(node, message, 1, false);
    return g->stats.messages_malformed == before;
}

#define say(node, kind, ...) assert_true(is_taken(node, message_of(kind, text(__VA_ARGS__))))
#define say_malformed(node, kind, ...) assert_false(is_taken(node, message_of(kind, text(__VA_ARGS__))))

static inline void sign_of_life(int node) { say(node, MESSAGE_TAKEN, "0"); }

/* A table with one record. */
static inline void tell_of(int sender, int node, int epoch, int heartbeat, int flags) {
    say(sender, MESSAGE_MEMBERS, "0 0 0 1 @%d 'n%d %d %d %d", node, node, epoch, heartbeat, flags);
}

struct digest {
    int from, flags, heartbeat, since, point;
    int64_t ahead_ms;
    const char *has[SHARDS]; /* one dot for each shard, or NULL */
    const char *reached;     /* one dot; NULL: the digest has no whole vectors */
    bool joining;
};
#define digest_from(...) say_digest((struct digest){.from = __VA_ARGS__})

static inline void say_digest(struct digest d) {
    say(d.from, MESSAGE_DIGEST, "%d %d %d %d 1 1 %d %s %s %" PRId64 " 0 ' %d %d %s", d.heartbeat, d.flags, d.since, d.since, !!d.has[0] + !!d.has[1],
        d.has[0] ? text("0 0 1 %s", d.has[0]) : "", d.has[1] ? text("1 0 1 %s", d.has[1]) : "", true_ms() + d.ahead_ms, d.point, !d.joining,
        d.reached ? text("1 %s", d.reached) : "");
}

static inline int link_to(const char *address) {
    for (int link = 0; link < GOSSIP_LINKS; link++)
        if (strcmp(stage.links[link], address) == 0) return link;
    return -1;
}

static inline void set_link(const char *address, bool up) { step((struct gossip_event){.kind = up ? GOSSIP_UP : GOSSIP_DOWN, .link = link_to(address)}); }

/* The puppet becomes a member with a connection. */
static inline void meet_in(int node, const char *region) {
    say(node, MESSAGE_MEMBERS, "0 0 0 1 @%d 'n%d%s%s 1 1 0", node, node, *region ? "/" : "", region);
    set_link(text("n%d", node), true);
    sign_of_life(node);
}
static inline void meet(int node) { meet_in(node, ""); }

static inline void run_until(int64_t ms) {
    assert_true(ms >= elapsed_ms());
    while (stage.due_us <= START_US + ms * MS) {
        if (stage.due_us > stage.now_us) stage.now_us = stage.due_us;
        for (int node = 0; node < FEW; node++)
            if (stage.talks[node]) sign_of_life(node);
        tick();
        assert_true(stage.due_us > stage.now_us);
    }
    stage.now_us = START_US + ms * MS;
}
static inline void run(int64_t ms) { run_until(elapsed_ms() + ms); }

/* ----------------------------------------------------------------- the data */

static inline struct shard *new_shard(int node, uint32_t index) {
    return shard_new(index, &(struct shard_config){.replicas = config.replicas, .self = index_of(node), .log_bytes_max = 1 << 20});
}

static inline struct bytes filler(size_t len) {
    static uint8_t bytes[GOSSIP_POST_BYTES_MAX];
    return bytes_of(memset(bytes, 'v', len), len);
}

/* Returns the hash of the key. */
static inline uint64_t set_key(struct shard *shard, const char *key, size_t len) {
    struct key_ref ref = shard_ref(shard, bytes_str(key));
    shard_lock(shard);
    shard_set(shard, ref, filler(len), false, true_ms());
    shard_unlock(shard);
    return ref.hash;
}

static inline void own_write(uint32_t index, size_t len) {
    set_key(stage.shards[index], "own", len);
    gossip_dirty(g, index);
}

/* The next write of a puppet comes by way of the object store. Returns the hash of the key. */
static inline uint64_t write_arrives(int node, uint32_t index, const char *key) {
    if (!stage.theirs[node][index]) stage.theirs[node][index] = new_shard(node, index);
    struct shard *from = stage.theirs[node][index], *to = stage.shards[index];
    uint64_t hash = set_key(from, key, 3), upto;
    struct wire_writer w;
    struct wire_reader r;
    struct buf delta = {0};
    wire_init(&w, config.replicas);
    shard_lock(from);
    assert_int_equal(shard_write_delta(from, &w, shard_own(from) - 1, &upto), STATUS_OK);
    shard_unlock(from);
    wire_finish(&w, &delta);
    assert_int_equal(wire_open(&r, buf_bytes(&delta), config.replicas), STATUS_OK);
    shard_lock(to);
    assert_int_equal(shard_read_delta(to, &r, true_ms()), STATUS_OK);
    shard_unlock(to);
    gossip_shard_changed(g, index);
    wire_close(&r);
    wire_fini(&w);
    buf_fini(&delta);
    return hash;
}

/* A slow script takes the shard, or gives it back. */
static inline void set_slow(uint32_t index, bool slow) {
    if (slow) shard_lock(stage.shards[index]);
    shard_set_slow(stage.shards[index], slow);
    if (!slow) shard_unlock(stage.shards[index]);
}

/* ------------------------------------------------------------------- a case */

static inline struct member_info info_of(int node) {
    struct member_info all[16];
    size_t count = gossip_members(g, all, 16), at = 0;
    while (all[at].id.node != (uint64_t)node) assert_true(++at < count && at < 16);
    return all[at];
}

static inline void *counted_resize(void *old, size_t size) {
    stage.allocations += !old;
    return old ? realloc(old, size) : memset(malloc(size), 0xa5, size);
}

static inline void counted_free(void *old) {
    stage.allocations -= old != NULL;
    free(old);
}

static inline int set_up(void **state) {
    static const struct mem_port counted = {counted_resize, counted_free};
    (void)state;
    stage = (struct stage){.now_us = START_US, .dice = 100};
    mem_use(&counted);
    config = (struct gossip_config){.clock = {.now = now, .entropy = entropy}, .transport = {on_dial, on_hangup, on_send, on_broadcast, NULL},
                                    .replicas = replicas_new(), .shards = stage.shards, .shard_count = SHARDS, .self = id_of(SELF), .note = on_note,
                                    .acked = on_acked, .wake = on_wake, .applied.members = on_save, GOSSIP_CONFIG_DEFAULT};
    config.address = "n5";
    config.self_index = index_of(SELF);
    for (uint32_t s = 0; s < SHARDS; s++) stage.shards[s] = new_shard(SELF, s);
    keyring_well_known(&config.keys, KEYRING_GOSSIP);
    keyring_cluster(&config.keys, bytes_str("c"), SHARDS);
    return 0;
}

static inline void start(void) {
    g = gossip_new(&config);
    tick();
}

/* With the members 1 to `count`. */
static inline void start_with(int count) {
    start();
    for (int node = 1; node <= count; node++) meet(node);
}

static inline int tear_down(void **state) {
    (void)state;
    tick(); /* hangs if a lock was not released */
    gossip_free(g);
    for (int link = 0; link < GOSSIP_LINKS; link++) assert_string_equal(stage.links[link], "");
    for (uint32_t s = 0; s < SHARDS; s++) {
        assert_true(shard_try_lock(stage.shards[s]));
        shard_unlock(stage.shards[s]);
        shard_free(stage.shards[s]);
        for (int node = 0; node < FEW; node++)
            if (stage.theirs[node][s]) shard_free(stage.theirs[node][s]);
    }
    replicas_free(config.replicas);
    buf_fini(&stage.events);
    assert_int_equal(stage.allocations, 0);
    return 0;
}

/* For the next row of a table of cases. */
static inline void begin_anew(void) {
    tear_down(NULL);
    set_up(NULL);
}

#define puppet_test(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

#endif
