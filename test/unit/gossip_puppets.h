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

#include "test/unit/gossip_stage.h"

#define SELF 5
#define SHARDS 2u
#define FEW 64 /* nodes below this one can write, start again, and talk by themselves */

/* Events that `watch` can record, besides SENT(kind). RECORDS and CLOCKS add details to tables.
 * TIMES puts the milliseconds since the start before each event. */
#define EVENT(bit) (UINT64_C(1) << (56 + (bit)))
#define LINKS EVENT(0)
#define LOG EVENT(1)
#define CALLS EVENT(2)
#define SAVES EVENT(3)
#define RECORDS EVENT(4)
#define CLOCKS EVENT(5)
#define TIMES EVENT(6)
#define WAKES EVENT(7)
_Static_assert(MESSAGE_KINDS <= 56, "SENT has a bit for each kind");

static struct puppets {
    struct shard *shards[SHARDS], *theirs[FEW][SHARDS];
    uint64_t messages, restarts[FEW];
    bool talks[FEW]; /* the puppet sends something at each tick */
    bool busy;       /* links take no frames */
    char links[GOSSIP_LINKS][GOSSIP_ADDRESS_MAX];
    uint64_t watched;
    bool hides_seek_numbers;
    uint64_t clock_token; /* of the last CLOCK that the node has sent */
} puppets;

static inline struct replica_id id_of(int node) { return (struct replica_id){(uint64_t)node, 1 + (node < FEW ? puppets.restarts[node] : 0)}; }
static inline uint32_t index_of(int node) { return intern(id_of(node)); }

/* ------------------------------------------------------- what the node does */

#define event(kind, ...) (begin_event(kind) ? append(__VA_ARGS__) : (void)0)

static inline bool begin_event(uint64_t kind) {
    if (!(puppets.watched & kind)) return false;
    if (stage.events.len) append("; ");
    if (puppets.watched & TIMES) append("%" PRId64 " ", elapsed_ms());
    return true;
}

static inline void watch(uint64_t kinds) {
    puppets.watched = kinds;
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
        if (!(puppets.watched & RECORDS)) continue;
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
        if (puppets.watched & CLOCKS) append(" n%" PRIu64 "%+" PRId64, node, (int64_t)wall_ms - true_ms());
    }
    struct sender_info info = {0};
    sender_info_read(g, r, &info);
    assert_true(info.is_supported);
}

static inline void read_digest(struct wire_reader *r) {
    for (uint64_t count = read_digest_head(r); count && !r->bad; count--) {
        struct digest_shard s = read_digest_shard(r);
        vclock_fini(&s.applied);
    }
    read_digest_tail(r);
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
    struct wire_reader r;
    assert_int_equal(wire_open(&r, message, config.replicas), STATUS_OK);
    uint64_t kind = wire_read_u64(&r);
    const char *name = kind_name(kind);
    if (kind == MESSAGE_DIGEST) read_digest(&r);
    struct wire_reader ahead = r;
    if (kind == MESSAGE_CLOCK) puppets.clock_token = wire_read_u64(&ahead);
    if (begin_event(UINT64_C(1) << kind)) {
        append("%s: %s", to, name);
        if (kind == MESSAGE_MEMBERS) show_table(&r);
        if (kind == MESSAGE_DIGEST) show_digest(&r);
        if (kind == MESSAGE_SEEK && puppets.hides_seek_numbers) (void)wire_read_u64(&r);
        while (kind != MESSAGE_PULL && kind != MESSAGE_DELTAS && r.at < r.end && !r.bad) show_item(&r);
    }
    assert_false(r.bad);
    wire_close(&r);
}

static inline void show_frame(const char *to, struct bytes frame) {
    struct buf part = {0};
    if (open_part(frame, &part).count == 1) show_message(to, bytes_of(part.data + PART_HEADER, part.len - PART_HEADER));
    buf_fini(&part);
}

static inline enum status on_dial(void *self, int link, const char *address, bool broadcasts) {
    (void)self;
    assert_in_range(link, 0, GOSSIP_LINKS - 1);
    assert_true(*address && !*puppets.links[link]);
    if (strcmp(address, "bad") == 0) return STATUS_ERR_INVALID;
    strcpy(puppets.links[link], address);
    event(LINKS, "dial %s%s", address, broadcasts ? " for all" : "");
    return STATUS_OK;
}

static inline char *address_at(int link) {
    assert_in_range(link, 0, GOSSIP_LINKS - 1);
    assert_true(*puppets.links[link]);
    return puppets.links[link];
}

static inline void on_hangup(void *self, int link) {
    (void)self;
    event(LINKS, "hang up %s", address_at(link));
    *address_at(link) = 0;
}

static inline enum status on_send(void *self, int link, struct bytes frame) {
    (void)self;
    if (puppets.busy) return STATUS_ERR_BUSY;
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

static inline void put_items(struct wire_writer *w, const char *items) {
    for (size_t len; *items; items += len + (items[len] != 0)) {
        char *end;
        len = strcspn(items, " ");
        if (*items == '\'') {
            wire_bytes(w, bytes_of(items + 1, len - 1));
        } else if (*items == '@') {
            uint32_t replica = index_of((int)strtol(items + 1, &end, 10));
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
    struct buf part = {0}, frame = {0};
    put_header(&part, id_of(node), (struct header){.number = ++puppets.messages, .count = parts});
    wire_finish(&w, &part);
    frame_seal(&config.keys, &(struct sealer){.count = puppets.messages}, SEAL_VERSION, buf_bytes(&part), &frame);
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

#define say(node, kind, ...) assert_true(is_taken(node, message_of(kind, text_of(__VA_ARGS__))))
#define say_malformed(node, kind, ...) assert_false(is_taken(node, message_of(kind, text_of(__VA_ARGS__))))

/* Ends a member table that has all up to its clocks. */
static inline struct wire_writer with_sender_info(int node, struct wire_writer table) {
    put_sender_info(&table, node);
    return table;
}

/* The items end with the records. No clocks follow, and then the sender info. */
static inline struct wire_writer table_from(int node, const char *items) { return with_sender_info(node, message_of(MESSAGE_MEMBERS, text_of("%s 0", items))); }
#define say_table(node, ...) assert_true(is_taken(node, table_from(node, text_of(__VA_ARGS__))))
#define say_malformed_table(node, ...) assert_false(is_taken(node, table_from(node, text_of(__VA_ARGS__))))

static inline void sign_of_life(int node) { say(node, MESSAGE_TAKEN, "0"); }

/* A table with one record. */
static inline void tell_of(int sender, int node, int epoch, int heartbeat, int flags) {
    say_table(sender, "0 0 0 1 @%d 'n%d %d %d %d", node, node, epoch, heartbeat, flags);
}

struct digest {
    int from, flags, heartbeat, since, point, pass;
    int64_t ahead_ms;
    const char *has[SHARDS]; /* one dot for each shard, or NULL */
    const char *reached;     /* one dot; NULL: the digest has no whole vectors */
    bool joining;
};
#define digest_from(...) say_digest((struct digest){.from = __VA_ARGS__})

static inline void say_digest(struct digest d) {
    const char *flags = d.pass ? text_of("%d %d", d.flags | HAS_PASS, d.pass) : text_of("%d", d.flags);
    say(d.from, MESSAGE_DIGEST, "%d %s %d %d 1 1 %d %s %s %" PRId64 " 0 ' %d %d %s", d.heartbeat, flags, d.since, d.since, !!d.has[0] + !!d.has[1],
        d.has[0] ? text_of("0 0 1 %s", d.has[0]) : "", d.has[1] ? text_of("1 0 1 %s", d.has[1]) : "", true_ms() + d.ahead_ms, d.point, !d.joining,
        d.reached ? text_of("1 %s", d.reached) : "");
}

static inline int link_to(const char *address) {
    for (int link = 0; link < GOSSIP_LINKS; link++)
        if (strcmp(puppets.links[link], address) == 0) return link;
    return -1;
}

static inline void set_link(const char *address, bool up) { step((struct gossip_event){.kind = up ? GOSSIP_UP : GOSSIP_DOWN, .link = link_to(address)}); }

/* The puppet becomes a member with a connection. */
static inline void meet_in(int node, const char *region) {
    say_table(node, "0 0 0 1 @%d 'n%d%s%s 1 1 0", node, node, *region ? "/" : "", region);
    set_link(text_of("n%d", node), true);
    sign_of_life(node);
}
static inline void meet(int node) { meet_in(node, ""); }

static inline void run_until(int64_t ms) {
    assert_true(ms >= elapsed_ms());
    while (stage.due_us <= START_US + ms * MS) {
        if (stage.due_us > stage.now_us) stage.now_us = stage.due_us;
        for (int node = 0; node < FEW; node++)
            if (puppets.talks[node]) sign_of_life(node);
        tick();
        assert_true(stage.due_us > stage.now_us);
    }
    stage.now_us = START_US + ms * MS;
}
static inline void run(int64_t ms) { run_until(elapsed_ms() + ms); }

/* ----------------------------------------------------------------- the data */

static inline struct bytes filler(size_t len) {
    static uint8_t bytes[GOSSIP_POST_BYTES_MAX];
    return bytes_of(memset(bytes, 'v', len), len);
}

static inline uint64_t set_key(struct shard *shard, const char *key, size_t len) { return set_value(shard, key, filler(len)); }

static inline void own_write(uint32_t index, size_t len) {
    set_key(puppets.shards[index], "own", len);
    gossip_dirty(g, index);
}

/* The next write of a puppet comes by way of the object store. Returns the hash of the key. */
static inline uint64_t write_arrives(int node, uint32_t index, const char *key) {
    if (!puppets.theirs[node][index]) puppets.theirs[node][index] = new_shard(index_of(node), index);
    struct shard *from = puppets.theirs[node][index], *to = puppets.shards[index];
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

/* ------------------------------------------------------------------- a case */

static inline int set_up(void **state) {
    (void)state;
    memset(&puppets, 0, sizeof puppets);
    stage_begin(id_of(SELF), "n5", puppets.shards, SHARDS);
    config.transport = (struct transport_port){on_dial, on_hangup, on_send, on_broadcast, NULL};
    config.note = on_note, config.acked = on_acked, config.wake = on_wake, config.applied.members = on_save;
    for (uint32_t s = 0; s < SHARDS; s++) puppets.shards[s] = new_shard(config.self_index, s);
    make_keys();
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
    for (int link = 0; link < GOSSIP_LINKS; link++) assert_string_equal(puppets.links[link], "");
    free_shards(puppets.shards, SHARDS);
    for (int node = 0; node < FEW; node++) free_shards(puppets.theirs[node], SHARDS);
    stage_end();
    return 0;
}

/* For the next row of a table of cases. */
static inline void begin_anew(void) {
    tear_down(NULL);
    set_up(NULL);
}

#define puppet_test(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

#endif
