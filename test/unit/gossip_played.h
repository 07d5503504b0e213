/* For tests of gossip: one real node, whose peers are played by the test.
 *
 * Nodes are named by letters, and the real one is m. Its messages are written down as text: "150 a: pull 0[m2]" means that after 150 ms it asked
 * node a for shard 0, of which it has two writes of m. The node is only called when an event comes, or at the time that it has asked for.
 * After each case, all memory must be free, and the counters of frames must agree with what the transport has seen. */
#ifndef ANNEAL_TEST_GOSSIP_PLAYED_H
#define ANNEAL_TEST_GOSSIP_PLAYED_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/big_endian.h"
#include "core/compress.h"
#include "gossip/state.h"
#include "lattice/feed.h"

#define SHARDS_MOST 70u
#define HEADER 32u /* of a part */
#define PART (GOSSIP_FRAME_BYTES_MAX - SEAL_OVERHEAD_BYTES - HEADER)
#define STAYS 0x8000u
#define KIND(name) (1u << MESSAGE_##name)
enum { ASKS = 1, ASKS_ALL = 2, ANSWERS = 4, UNSURE = 8, STORED = 16, MISSES = 32, LACKS = 64 }; /* flags of digests */
enum { LEFT = 1, GONE = 2, ABSENT = 8 };                                                       /* flags of members */

struct peer {
    int link;
    bool busy; /* its link takes nothing */
    uint64_t number, frames, bytes_to, bytes_from;
    struct shard *shards[SHARDS_MOST], *gathered;
    uint64_t published[SHARDS_MOST];
    struct buf arriving, rest;
};

static struct played {
    struct gossip_config config;
    struct peer peers[128]; /* by letter; 0 gets the broadcasts */
    int at_link[GOSSIP_LINKS];
    int64_t now_us, planned_us, passing_since_us;
    uint32_t shown; /* the kinds of messages that are written down */
    struct buf text, frame, message;
    struct gossip_stats counted, seen;
    struct pull_request pulled[SHARDS_MOST]; /* the node's last pull of each shard, */
    int pulled_from;
    uint64_t vector_sum, root_sum, point;    /* its last digest, */
    uint64_t hashes[SHARDS_MOST], roots[SHARDS_MOST]; /* and its last audit */
    struct sealer sealer;
    uint64_t dice;
    int64_t allocations;
    bool urgent, taken; /* frames go to gossip_urgent; its last result */
    char note[400];
} t;
static struct gossip *node;

static inline struct now now(void *self) { return (void)self, (struct now){1000000 + t.now_us / MS, t.now_us}; }
static inline uint64_t entropy(void *self) { return (void)self, ++t.dice + 1; }

static inline uint16_t replica_of(int who) {
    uint16_t index;
    assert_int_equal(replicas_intern(t.config.replicas, (struct replica_id){(uint64_t)who, 1}, &index), STATUS_OK);
    return index;
}

static inline struct shard *shard_of(int who, uint64_t s) {
    assert_true(s < t.config.shard_count);
    struct shard **shard = &t.peers[who].shards[s];
    if (!*shard) *shard = shard_new((uint32_t)s, &(struct shard_config){.replicas = t.config.replicas, .self = replica_of(who), .log_bytes_max = 1 << 20});
    return *shard;
}

/* ------------------------------------------------------ what the node sends */

#define show(...) buf_printf(&t.text, __VA_ARGS__)

static inline void show_next(void) {
    if (t.text.len) show("; ");
    if (t.passing_since_us) show("%.10g ", (double)(t.now_us - t.passing_since_us) / MS);
}

static inline void show_vector(const struct vclock *v) {
    show("[");
    for (uint16_t i = 1; i < v->count; i++)
        if (v->counter[i]) show("%c%d", (int)replicas_id(t.config.replicas, i).node, (int)v->counter[i]);
    show("]");
}

static inline void show_next_vector(struct wire_reader *r) {
    struct vclock v = {0};
    wire_read_vclock(r, &v);
    show_vector(&v);
    vclock_fini(&v);
}

static inline void show_digest(struct wire_reader *r) {
    static const char *const names[] = {"asks", "all", "answers", "unsure", "unstored", "misses", "lacks"};
    wire_read_u64(r);
    uint64_t flags = wire_read_u64(r) ^ STORED, since = wire_read_u64(r);
    show(" %d-%d", (int)since, (int)wire_read_u64(r));
    for (int i = 0; i < 7; i++)
        if (flags >> i & 1) show(" %s", names[i]);
    t.vector_sum = wire_read_u64(r);
    t.root_sum = wire_read_u64(r);
    for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) {
        show(" %d", (int)wire_read_u64(r));
        uint64_t waits = wire_read_u64(r);
        show_next_vector(r);
        if (waits) show("-%d", (int)waits);
    }
    assert_int_equal(wire_read_u64(r), now(NULL).wall_ms);
    uint64_t taken = wire_read_u64(r);
    if (taken) show(" taken %d", (int)taken);
    struct bytes regions = wire_read_bytes(r);
    assert_true(!regions.len || !regions.data[regions.len - 1]);
    for (size_t at = 0; at < regions.len; at += strlen((const char *)regions.data + at) + 1) show(" no %s", regions.data + at);
    t.point = wire_read_u64(r);
    wire_read_u64(r);
    if (r->at == r->end) return;
    show(" points");
    show_next_vector(r);
}

static inline void show_pull(struct wire_reader *r, int to, uint64_t s) {
    struct pull_request *p = &t.pulled[s];
    pull_request_fini(p);
    t.pulled_from = to;
    p->token = wire_read_u64(r);
    assert_true(shard_read_summary(r, &p->summary));
    buf_put_bytes(&p->rest, wire_read_bytes(r));
    show_vector(&p->summary.context.applied);
    show("%s%s", p->summary.refinement.bits ? " finer" : p->summary.has_cells ? " cells" : "", p->rest.len ? " rest" : "");
}

/* The peer applies the answer. */
static inline void show_answer(struct wire_reader *r, int to, uint64_t s) {
    struct peer *p = &t.peers[to];
    struct shard *shard = shard_of(to, s);
    struct shard_refinement finer;
    show("#%d", (int)wire_read_u64(r));
    uint64_t form = wire_read_u64(r);
    show("%s", form == 0 ? " cells" : form == 2 ? " finer" : form == 3 ? " piece" : "");
    if (form == 2) assert_true(shard_read_refinement(r, &finer));
    p->rest.len = 0;
    if (form == 3) {
        assert_int_equal(shard_read_piece(shard, r, &p->gathered), STATUS_OK);
        buf_put_bytes(&p->rest, wire_read_bytes(r));
    }
    if (form != 1) return;
    assert_int_equal(shard_read_last_piece(shard, r, &(struct shard_summary){0}, p->gathered, now(NULL).wall_ms), STATUS_OK);
    if (p->gathered) shard_free(p->gathered);
    p->gathered = NULL;
    show_vector(shard_applied(shard));
}

static inline void show_shards(struct wire_reader *r, int to, uint64_t kind) {
    for (uint64_t s; (s = wire_read_u64(r) - 1) < t.config.shard_count;) {
        show(" %d", (int)s);
        if (kind == MESSAGE_DELTAS) assert_int_equal(shard_skip_delta(shard_of('m', s), r), STATUS_OK);
        if (kind == MESSAGE_PULL) show_pull(r, to, s);
        if (kind == MESSAGE_ANSWER) show_answer(r, to, s);
        if (kind == MESSAGE_AUDIT) t.hashes[s] = wire_read_u64(r), t.roots[s] = wire_read_u64(r);
    }
}

/* Shows the sender of each part. */
static inline void show_bundle(struct wire_reader *r) {
    struct buf parts = {0};
    size_t size = wire_read_u64(r), at = 0;
    assert_true(compress_undo(wire_read_bytes(r), size, &parts));
    show(" ");
    for (; at + 4 + HEADER <= size; at += 4 + take_big_endian(parts.data + at, 4)) show("%c", (int)take_big_endian(parts.data + at + 4, 8));
    assert_int_equal(at, size);
    buf_fini(&parts);
}

static inline uint64_t show_message(int to, struct bytes message) {
    static const char *const names[] = {"members", "deltas", "digest", "pull", "answer", "audit", "taken", "bundle", "awaited", "posts", "views", "fetch",
                                        "fetched", "room", "count", "counted", "ask", "told", "after"};
    struct wire_reader r;
    assert_int_equal(wire_open(&r, message, t.config.replicas), STATUS_OK);
    uint64_t kind = wire_read_u64(&r);
    assert_true(kind < sizeof names / sizeof *names);
    show(" %s", names[kind]);
    switch (kind) {
    case MESSAGE_DIGEST: show_digest(&r); break;
    case MESSAGE_BUNDLE: show_bundle(&r); break;
    case MESSAGE_DELTAS: case MESSAGE_PULL: case MESSAGE_ANSWER: case MESSAGE_AUDIT: show_shards(&r, to, kind); break;
    case MESSAGE_TAKEN: case MESSAGE_VIEWS:
        while (r.at < r.end && !r.bad) show(" %d", (int)wire_read_u64(&r));
        break;
    case MESSAGE_AFTER:
        show(" %d", (int)wire_read_u64(&r));
        show_next_vector(&r);
        show_message(to, wire_read_bytes(&r));
        break;
    default: r.at = r.end;
    }
    assert_true(!r.bad && r.at == r.end);
    wire_close(&r);
    return kind;
}

static inline void take_frame(int to, struct bytes frame) {
    struct peer *p = &t.peers[to];
    struct buf part = {0};
    assert_true(frame.len <= GOSSIP_FRAME_BYTES_MAX);
    assert_int_equal(frame_open(&t.config.keys, frame, &part), STATUS_OK);
    t.seen.frames_sent++;
    t.seen.bytes_sent += frame.len;
    p->frames++;
    p->bytes_to += to ? frame.len : part.len - HEADER;
    uint64_t index = take_big_endian(part.data + 28, 2), count = take_big_endian(part.data + 30, 2);
    assert_int_equal(take_big_endian(part.data, 8), 'm');
    assert_int_equal(take_big_endian(part.data + 22, 6), to ? 0 : p->frames);
    assert_false(to && count & STAYS);
    if (!index) p->arriving.len = 0;
    assert_int_equal(p->arriving.len, index * PART);
    buf_put(&p->arriving, part.data + HEADER, part.len - HEADER);
    buf_fini(&part);
    if (index + 1 < (count & ~STAYS)) return;
    size_t before = t.text.len;
    show_next();
    if (to) show("%c:", to);
    else show("%s:", count & STAYS ? "near" : "all");
    if (!(t.shown >> show_message(to, buf_bytes(&p->arriving)) & 1)) t.text.len = before;
}

static inline enum status dial(void *self, int link, const char *address, bool broadcasts) {
    (void)self, (void)broadcasts;
    t.peers[t.at_link[link] = *address].link = link;
    return STATUS_OK;
}
static inline void hangup(void *self, int link) { (void)self, (void)link; }
static inline void broadcast(void *self, struct bytes frame) { (void)self, take_frame(0, frame); }
static inline enum status send_frame(void *self, int link, struct bytes frame) {
    (void)self;
    if (t.peers[t.at_link[link]].busy) return STATUS_ERR_BUSY;
    take_frame(t.at_link[link], frame);
    return STATUS_OK;
}
static inline void on_wake(void *arg) { (void)arg, show_next(), show("woken"); }
static inline void on_note(void *arg, const char *text) { (void)arg, snprintf(t.note, sizeof t.note, "%s", text); }

static inline const char *take_text(void) {
    buf_put_byte(&t.text, 0);
    t.text.len = 0;
    return (const char *)t.text.data;
}

/* The counters that have grown since the last call, without those that grow all the time. */
static inline const char *take_counts(void) {
    static char text[2000];
    struct gossip_stats s;
    char *at = text;
    text[1] = 0;
    gossip_stats(node, &s);
    s.frames_sent = s.bytes_sent = s.frames_received = s.bytes_received = s.broadcasts_sent = s.digests_sent = s.digests_received = 0;
#define X(name, ...) if (s.name != t.counted.name) at += sprintf(at, " " #name " %d", (int)(s.name - t.counted.name));
    GOSSIP_STATS(X)
#undef X
    t.counted = s;
    return text + 1;
}

#define assert_sent(text) assert_string_equal(take_text(), text)
#define assert_counted(text) assert_string_equal(take_counts(), text)
static inline void skip_all(void) { take_text(), take_counts(); }

/* ---------------------------------------------------------- events and time */

static inline void happens(enum gossip_event_kind kind, int who) {
    t.planned_us = gossip_step(node, &(struct gossip_event){kind, t.peers[who].link, buf_bytes(&t.frame)}, now(NULL));
}
static inline void tick(void) { happens(GOSSIP_TICK, 0); }

/* Returns how often the node was called. */
static inline int pass(int64_t ms) {
    int64_t end_us = t.now_us + ms * MS;
    int calls = 0;
    for (t.passing_since_us = t.now_us; t.planned_us <= end_us; tick()) {
        assert_true(++calls < 20 + ms);
        if (t.planned_us > t.now_us) t.now_us = t.planned_us;
    }
    t.passing_since_us = 0;
    t.now_us = end_us;
    return calls;
}

static inline void has_room_again(int who) {
    t.peers[who].busy = false;
    happens(GOSSIP_SENT, who);
}

/* ------------------------------------------------------ what the peers send */

struct header {
    uint64_t number, broadcast, index, count; /* number 0: the next one */
};

static inline void put_part(struct buf *out, int who, struct header h, struct bytes bytes) {
    uint8_t head[HEADER];
    put_big_endian(head, (uint64_t)who, 8);
    put_big_endian(head + 8, 1, 8);
    put_big_endian(head + 16, h.number ? h.number : ++t.peers[who].number, 6);
    put_big_endian(head + 22, h.broadcast, 6);
    put_big_endian(head + 28, h.index, 2);
    put_big_endian(head + 30, h.count, 2);
    buf_put(out, head, sizeof head);
    buf_put_bytes(out, bytes);
}

static inline void frame_arrives(void) {
    if (t.urgent) t.taken = gossip_urgent(node, buf_bytes(&t.frame), now(NULL));
    else happens(GOSSIP_FRAME, 0);
    if (gossip_paused(node) || (t.urgent && !t.taken)) return;
    t.seen.frames_received++;
    t.seen.bytes_received += t.frame.len;
}

static inline void sends_part(int who, struct header h, struct bytes bytes) {
    struct buf part = {0};
    put_part(&part, who, h, bytes);
    t.frame.len = 0;
    frame_seal(&t.config.keys, &t.sealer, buf_bytes(&part), &t.frame);
    buf_fini(&part);
    t.peers[who].bytes_from += t.frame.len;
    frame_arrives();
}
static inline void sends(int who, struct bytes message) { sends_part(who, (struct header){.count = 1}, message); }
static inline void broadcasts(int who, uint64_t number, struct bytes message) { sends_part(who, (struct header){.broadcast = number, .count = 1}, message); }

/* Fields are numbers, dots such as a3, vectors such as [a3b1], and 'strings', in which a full stop stands for a 0. */
static inline void put_fields(struct wire_writer *w, char *at) {
    for (; *at; at++) {
        char first = *at;
        if (first == '[') {
            uint64_t count = 0;
            for (const char *c = at; *c != ']'; c++) count += *c >= 'a';
            wire_u64(w, count);
        } else if (first == '\'') {
            const char *start = ++at;
            for (; *at != '\''; at++)
                if (*at == '.') *at = 0;
            wire_bytes(w, bytes_of(start, (size_t)(at - start)));
        } else if (first != ' ' && first != ']') {
            if (first > '9') wire_dot(w, dot_make(replica_of(first), strtoull(at + 1, &at, 10)));
            else wire_u64(w, strtoull(at, &at, 10));
            at--;
        }
    }
}

static inline __attribute__((format(printf, 2, 3))) struct wire_writer *begun(enum message_kind kind, const char *fields, ...) {
    static struct wire_writer w;
    char text[4000];
    va_list args;
    va_start(args, fields);
    vsnprintf(text, sizeof text, fields, args);
    va_end(args);
    wire_init(&w, t.config.replicas);
    wire_u64(&w, kind);
    put_fields(&w, text);
    return &w;
}

/* The bytes last until the next message is finished. */
static inline struct bytes finished(struct wire_writer *w) {
    t.message.len = 0;
    wire_finish(w, &t.message);
    wire_fini(w);
    return buf_bytes(&t.message);
}
#define message_of(kind, ...) finished(begun(MESSAGE_##kind, __VA_ARGS__))
#define says(who, ...) sends(who, message_of(__VA_ARGS__))
#define ull(number) ((unsigned long long)(number))

/* A message of so many bytes that means nothing. */
static inline struct wire_writer *filler(size_t len) {
    struct wire_writer *w = begun(MESSAGE_POSTS, " ");
    buf_reserve(&w->body, len);
    memset(w->body.data + 1, 0, len - 2);
    w->body.len = len - 1;
    return w;
}
static inline struct bytes harmless(size_t len) {
    struct wire_writer *w = filler(len);
    w->body.data[0] = MESSAGE_TAKEN;
    return finished(w);
}

struct digest {
    const char *shards; /* count (shard waits vector)* */
    int heartbeat, flags, since, number, taken, point;
    bool same_writes, same_content; /* as in the node's last digest */
    const char *unreached;
};
static inline void send_digest(int who, struct digest d) {
    says(who, DIGEST, "%d %d %d %d %llu %llu %s %llu %d '%s' %d", d.heartbeat, d.flags, d.since, d.number, ull(t.vector_sum + !d.same_writes),
         ull(t.root_sum + !d.same_content), d.shards ? d.shards : "0", ull(now(NULL).wall_ms), d.taken, d.unreached ? d.unreached : "", d.point);
}
#define tells(who, ...) send_digest(who, (struct digest){__VA_ARGS__})

static inline void introduce(int who, const char *region, int flags) { says(who, MEMBERS, "0 0 0 1 %c0 '%c/%s' 1 0 %d", who, who, region, flags); }
static inline void speaks(int who) { says(who, TAKEN, "0"); }

static inline void meet(const char *letters, const char *region) {
    for (; *letters; letters++) {
        introduce(*letters, region, 0);
        speaks(*letters);
        happens(GOSSIP_UP, *letters);
    }
    skip_all();
}

/* The node learns that a round trip to the peer takes so long. */
static inline void answers_after(int who, int64_t ms) {
    tells(who, .flags = ANSWERS);
    digest_ask(node, member_of_node(node, (uint64_t)who));
    pass(ms);
    tells(who, .flags = ANSWERS);
    skip_all();
}

/* Writes a new key, whose value has `len` bytes. */
static inline void writes(int who, uint32_t s, size_t len) {
    struct shard *shard = shard_of(who, s);
    char key[30], *value = calloc(1, len);
    sprintf(key, "%c%d", who, (int)shard_own(shard));
    shard_lock(shard);
    shard_set(shard, shard_ref(shard, bytes_str(key)), bytes_of(value, len), false, now(NULL).wall_ms);
    shard_unlock(shard);
    free(value);
    if (who == 'm') gossip_dirty(node, s);
}
static inline void publishes(uint32_t s, size_t len) { writes('m', s, len), tick(); }

/* The peer's new writes. */
static inline struct bytes deltas_of(int who) {
    struct wire_writer *w = begun(MESSAGE_DELTAS, " ");
    for (uint32_t s = 0; s < t.config.shard_count; s++)
        assert_int_not_equal(feed_read(shard_of(who, s), FEED_PEERS, &t.peers[who].published[s], w), STATUS_ERR_GAP);
    wire_u64(w, 0);
    return finished(w);
}
static inline struct bytes a_write_of(int who, uint32_t s) { return writes(who, s, 1), deltas_of(who); }

static inline uint64_t applied(int who, uint32_t s) { return vclock_get(shard_applied(shard_of('m', s)), replica_of(who)); }

static inline void script_begins(uint32_t s) { shard_lock(shard_of('m', s)), shard_set_slow(shard_of('m', s), true); }
static inline void script_ends(uint32_t s) { shard_set_slow(shard_of('m', s), false), shard_unlock(shard_of('m', s)); }

static inline struct member_info info_of(int who) {
    struct member_info all[8];
    size_t count = gossip_members(node, all, 8), at = 0;
    while (all[at].id.node != (uint64_t)who) assert_true(++at < count);
    return all[at];
}

/* -------------------------------------------------------------------- cases */

static inline void *counted_resize(void *old, size_t size) { return t.allocations += !old, realloc(old, size); }
static inline void counted_free(void *old) { t.allocations -= old != NULL, free(old); }

static inline void create(uint32_t shown) {
    t.shown = shown;
    for (uint32_t s = 0; s < t.config.shard_count; s++) shard_of('m', s);
    keyring_well_known(&t.config.keys, KEYRING_GOSSIP);
    keyring_cluster(&t.config.keys, bytes_str("c"), t.config.shard_count);
    node = gossip_new(&t.config);
}

/* Starts the node with t.config, and connects it to these peers of its region. Its heartbeats come at whole seconds from now. */
static inline void begin(const char *letters, uint32_t shown) {
    create(shown);
    tick();
    meet(letters, t.config.region);
}

static inline void play(void (*story)(void)) {
    static const struct mem_port counting = {counted_resize, counted_free};
    struct gossip_stats stats;
    memset(&t, 0, sizeof t);
    mem_use(&counting);
    t.now_us = 100000 * MS;
    t.config = (struct gossip_config){.clock = {.now = now, .entropy = entropy}, .transport = {dial, hangup, send_frame, broadcast, NULL},
                                      .replicas = replicas_new(), .shards = t.peers['m'].shards, .shard_count = 2, .self = {'m', 1},
                                      .wake = on_wake, .note = on_note, GOSSIP_CONFIG_DEFAULT};
    t.config.address = "m";
    t.config.down_ms = 1000000; /* peers need no heartbeats */
    t.config.self_index = replica_of('m');
    story();
    gossip_stats(node, &stats);
    assert_int_equal(stats.frames_sent, t.seen.frames_sent);
    assert_int_equal(stats.bytes_sent, t.seen.bytes_sent);
    assert_int_equal(stats.frames_received, t.seen.frames_received);
    assert_int_equal(stats.bytes_received, t.seen.bytes_received);
    assert_int_equal(stats.broadcasts_sent, t.peers[0].frames);
    gossip_free(node);
    for (struct peer *p = t.peers; p < t.peers + 128; p++) {
        for (uint32_t s = 0; s < SHARDS_MOST; s++)
            if (p->shards[s]) shard_free(p->shards[s]);
        if (p->gathered) shard_free(p->gathered);
        buf_fini(&p->arriving), buf_fini(&p->rest);
    }
    for (uint32_t s = 0; s < SHARDS_MOST; s++) pull_request_fini(&t.pulled[s]);
    buf_fini(&t.text), buf_fini(&t.frame), buf_fini(&t.message);
    replicas_free(t.config.replicas);
    assert_int_equal(t.allocations, 0);
}

#define STORY(name)                                                   \
    static void name##_story(void);                                   \
    static void name(void **state) { (void)state, play(name##_story); } \
    static void name##_story(void)

#endif
