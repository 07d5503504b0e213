/* For tests of gossip: one real node, whose peers are played by the test.
 *
 * Nodes are named by letters, and the real one is m. Its messages are written down as text: "150 a: pull 0[m2]" means that after 150 ms it asked
 * node a for shard 0, of which it has two writes of m. The node is only called when an event comes, or at the time that it has asked for.
 * After each case, all memory must be free, and the counters of frames must agree with what the transport has seen. */
#ifndef ANNEAL_TEST_GOSSIP_PLAYED_H
#define ANNEAL_TEST_GOSSIP_PLAYED_H

#include "core/compress.h"
#include "gossip/members/flow_state.h"
#include "lattice/replication/feed.h"
#include "test/unit/gossip_stage.h"

#define PART (GOSSIP_FRAME_BYTES_MAX - SEAL_OVERHEAD_BYTES - PART_HEADER)
#define STAYS 0x8000u

struct peer {
    int link;
    bool busy; /* its link takes nothing */
    uint64_t number, frames, bytes_to, bytes_from;
    struct shard *shards[SHARDS_MOST], *gathered;
    uint64_t published[SHARDS_MOST];
    struct buf arriving, rest;
};

static struct played {
    struct peer peers[128]; /* by letter; 0 gets the broadcasts */
    int at_link[GOSSIP_LINKS];
    int64_t passing_since_us;
    uint64_t shown; /* the kinds of messages that are written down */
    struct buf frame, message;
    struct gossip_stats counted, seen;
    struct pull_request pulled[SHARDS_MOST]; /* the node's last pull of each shard, */
    int pulled_from;
    uint64_t hashes[SHARDS_MOST], roots[SHARDS_MOST]; /* and its last audit */
    struct sealer sealer;
    unsigned version;      /* of the frames that peers send; 0: SEAL_VERSION */
    unsigned sent_version; /* of the node's last frame */
    bool urgent, taken; /* frames go to gossip_urgent; its last result */
    char note[400];
} t;

static inline struct replica_id id_of(int who) { return (struct replica_id){(uint64_t)who, 1}; }
static inline uint32_t replica_of(int who) { return intern(id_of(who)); }

static inline struct shard *shard_of(int who, uint64_t s) {
    assert_true(s < config.shard_count);
    struct shard **shard = &t.peers[who].shards[s];
    if (!*shard) *shard = new_shard(replica_of(who), (uint32_t)s);
    return *shard;
}

/* ------------------------------------------------------ what the node sends */

static inline void show_next(void) {
    if (stage.events.len) append("; ");
    if (t.passing_since_us) append("%.10g ", (double)(stage.now_us - t.passing_since_us) / MS);
}

static inline void show_vector(const struct vclock *v) {
    append("[");
    VCLOCK_EACH(e, v) append("%c%d", (int)replicas_id(config.replicas, e->replica).node, (int)e->counter);
    append("]");
}

static inline void show_next_vector(struct wire_reader *r) {
    struct vclock v = {0};
    wire_read_vclock(r, &v);
    show_vector(&v);
    vclock_fini(&v);
}

static inline void show_digest(struct wire_reader *r) {
    static const char *const names[] = {"asks", "all", "answers", "unsure", "unstored", "misses", "lacks"};
    const struct sent_digest *d = &stage.digest;
    uint64_t count = read_digest_head(r);
    append(" %d-%d", (int)d->since, (int)d->number);
    for (int i = 0; i < 7; i++)
        if ((d->flags ^ IS_STORED) >> i & 1) append(" %s", names[i]);
    for (; count && !r->bad; count--) {
        struct digest_shard s = read_digest_shard(r);
        append(" %d", (int)s.index);
        show_vector(&s.applied);
        if (s.waits) append("-%d", (int)s.waits);
        vclock_fini(&s.applied);
    }
    struct bytes regions = read_digest_tail(r);
    assert_int_equal(d->wall_ms, now(NULL).wall_ms);
    if (d->taken) append(" taken %d", (int)d->taken);
    assert_true(!regions.len || !regions.data[regions.len - 1]);
    for (size_t at = 0; at < regions.len; at += strlen((const char *)regions.data + at) + 1) append(" no %s", regions.data + at);
    if (r->at == r->end) return;
    append(" points");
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
    append("%s%s", p->summary.refinement.bits ? " finer" : p->summary.has_cells ? " cells" : "", p->rest.len ? " rest" : "");
}

/* The peer applies the answer. */
static inline void show_answer(struct wire_reader *r, int to, uint64_t s) {
    struct peer *p = &t.peers[to];
    struct shard *shard = shard_of(to, s);
    struct shard_refinement finer;
    append("#%d", (int)wire_read_u64(r));
    uint64_t form = wire_read_u64(r);
    append("%s", form == 0 ? " cells" : form == 2 ? " finer" : form == 3 ? " piece" : "");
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
    for (uint64_t s; (s = wire_read_u64(r) - 1) < config.shard_count;) {
        append(" %d", (int)s);
        if (kind == MESSAGE_DELTAS) assert_int_equal(shard_skip_delta(shard_of('m', s), r), STATUS_OK);
        if (kind == MESSAGE_PULL) show_pull(r, to, s);
        if (kind == MESSAGE_ANSWER) show_answer(r, to, s);
        if (kind == MESSAGE_AUDIT) t.hashes[s] = wire_read_u64(r), t.roots[s] = wire_read_u64(r);
    }
    if (kind != MESSAGE_DELTAS || r->at == r->end) return;
    for (uint64_t s; (s = wire_read_u64(r) - 1) < config.shard_count;) append(" %d?", (int)s);
}

/* Shows the sender of each part. */
static inline void show_bundle(struct wire_reader *r) {
    struct buf parts = {0};
    size_t size = wire_read_u64(r), at = 0;
    assert_true(compress_undo(wire_read_bytes(r), size, &parts));
    append(" ");
    for (; at + 4 + PART_HEADER <= size; at += 4 + take_big_endian(parts.data + at, 4)) append("%c", (int)take_big_endian(parts.data + at + 4, 8));
    assert_int_equal(at, size);
    buf_fini(&parts);
}

static inline uint64_t show_message(int to, struct bytes message);

/* Shows the message of a chunk. The stories send none that needs several. */
static inline uint64_t show_chunk(int to, struct wire_reader *r) {
    struct buf plain = {0};
    for (int i = 0; i < 3; i++) wire_read_u64(r);
    uint64_t flags = wire_read_u64(r), len = wire_read_u64(r);
    struct bytes bytes = wire_read_bytes(r);
    assert_true(flags & CHUNK_ENDS_MESSAGE);
    assert_true(!(flags & CHUNK_COMPRESSED) || compress_undo(bytes, len, &plain));
    uint64_t kind = show_message(to, plain.len ? buf_bytes(&plain) : bytes);
    buf_fini(&plain);
    wire_close(r);
    return kind;
}

static inline uint64_t show_message(int to, struct bytes message) {
    struct wire_reader r;
    assert_int_equal(wire_open(&r, message, config.replicas), STATUS_OK);
    uint64_t kind = wire_read_u64(&r);
    if (kind == MESSAGE_CHUNK) return show_chunk(to, &r);
    append(" %s", kind_name(kind));
    switch (kind) {
    case MESSAGE_DIGEST: show_digest(&r); break;
    case MESSAGE_BUNDLE: show_bundle(&r); break;
    case MESSAGE_DELTAS: case MESSAGE_PULL: case MESSAGE_ANSWER: case MESSAGE_AUDIT: show_shards(&r, to, kind); break;
    case MESSAGE_TAKEN: case MESSAGE_VIEWS: case MESSAGE_RECEIPT:
        while (r.at < r.end && !r.bad) append(" %d", (int)wire_read_u64(&r));
        break;
    case MESSAGE_AFTER:
        append(" %d", (int)wire_read_u64(&r));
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
    struct header h = open_part(frame, &part);
    t.sent_version = frame_version(frame);
    t.seen.frames_sent++;
    t.seen.bytes_sent += frame.len;
    p->frames++;
    p->bytes_to += to ? frame.len : part.len - PART_HEADER;
    assert_int_equal(h.broadcast, to ? 0 : p->frames);
    assert_false(to && h.count & STAYS);
    if (!h.index) p->arriving.len = 0;
    assert_int_equal(p->arriving.len, h.index * PART);
    buf_put(&p->arriving, part.data + PART_HEADER, part.len - PART_HEADER);
    buf_fini(&part);
    if (h.index + 1 < (h.count & ~STAYS)) return;
    size_t before = stage.events.len;
    show_next();
    if (to) append("%c:", to);
    else append("%s:", h.count & STAYS ? "near" : "all");
    if (!(t.shown >> show_message(to, buf_bytes(&p->arriving)) & 1)) stage.events.len = before;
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
static inline void on_wake(void *arg) { (void)arg, show_next(), append("woken"); }
static inline void on_note(void *arg, const char *text) { (void)arg, snprintf(t.note, sizeof t.note, "%s", text); }

/* The counters that have grown since the last call, without those that grow all the time. */
static inline const char *take_counts(void) {
    static char text[2000];
    struct gossip_stats s;
    char *at = text;
    text[1] = 0;
    gossip_stats(g, &s);
    s.frames_sent = s.bytes_sent = s.frames_received = s.bytes_received = s.broadcasts_sent = s.digests_sent = s.digests_received = 0;
#define X(name, ...) if (s.name != t.counted.name) at += sprintf(at, " " #name " %d", (int)(s.name - t.counted.name));
    GOSSIP_STATS(X)
#undef X
    t.counted = s;
    return text + 1;
}

#define assert_counted(text) assert_string_equal(take_counts(), text)
static inline void skip_all(void) { take_events(), take_counts(); }

/* ---------------------------------------------------------- events and time */

static inline void happens(enum gossip_event_kind kind, int who) { step((struct gossip_event){kind, t.peers[who].link, .frame = buf_bytes(&t.frame)}); }

/* Returns how often the node was called. */
static inline int pass(int64_t ms) {
    int64_t end_us = stage.now_us + ms * MS;
    int calls = 0;
    for (t.passing_since_us = stage.now_us; stage.due_us <= end_us; tick()) {
        assert_true(++calls < 20 + ms);
        if (stage.due_us > stage.now_us) stage.now_us = stage.due_us;
    }
    t.passing_since_us = 0;
    stage.now_us = end_us;
    return calls;
}

static inline void has_room_again(int who) {
    t.peers[who].busy = false;
    happens(GOSSIP_SENT, who);
}

/* ------------------------------------------------------ what the peers send */

/* Number 0 stands for the next one. */
static inline void put_part(struct buf *out, int who, struct header h, struct bytes bytes) {
    if (!h.number) h.number = ++t.peers[who].number;
    put_header(out, id_of(who), h);
    buf_put_bytes(out, bytes);
}

static inline void frame_arrives(void) {
    if (t.urgent) t.taken = gossip_urgent(g, buf_bytes(&t.frame), now(NULL));
    else happens(GOSSIP_FRAME, 0);
    if (gossip_paused(g) || (t.urgent && !t.taken)) return;
    t.seen.frames_received++;
    t.seen.bytes_received += t.frame.len;
}

static inline void sends_part(int who, struct header h, struct bytes bytes) {
    struct buf part = {0};
    put_part(&part, who, h, bytes);
    t.frame.len = 0;
    frame_seal(&config.keys, &t.sealer, t.version ? t.version : SEAL_VERSION, buf_bytes(&part), &t.frame);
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

#define begun(kind, ...) begun_with(kind, text_of(__VA_ARGS__))
static inline struct wire_writer *begun_with(enum message_kind kind, char *fields) {
    static struct wire_writer w;
    wire_init(&w, config.replicas);
    wire_u64(&w, kind);
    put_fields(&w, fields);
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

/* Sends a member table that has all up to its records. No clocks follow, and then the sender info. */
static inline void sends_table(int who, struct wire_writer *w) {
    wire_u64(w, 0);
    put_sender_info(w, who);
    sends(who, finished(w));
}
#define says_table(who, ...) sends_table(who, begun(MESSAGE_MEMBERS, __VA_ARGS__))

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
    says(who, DIGEST, "%d %d %d %d %llu %llu %s %llu %d '%s' %d 1", d.heartbeat, d.flags, d.since, d.number, ull(stage.digest.vector_sum + !d.same_writes),
         ull(stage.digest.root_sum + !d.same_content), d.shards ? d.shards : "0", ull(true_ms()), d.taken, d.unreached ? d.unreached : "", d.point);
}
#define tells(who, ...) send_digest(who, (struct digest){__VA_ARGS__})

static inline void introduce(int who, const char *region, int flags) { says_table(who, "0 0 0 1 %c0 '%c/%s' 1 0 %d", who, who, region, flags); }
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
    tells(who, .flags = IS_ANSWER);
    digest_ask(g, member(who));
    pass(ms);
    tells(who, .flags = IS_ANSWER);
    skip_all();
}

/* Writes a new key, whose value has `len` bytes. */
static inline void writes(int who, uint32_t s, size_t len) {
    struct shard *shard = shard_of(who, s);
    char key[30], *value = calloc(1, len);
    sprintf(key, "%c%d", who, (int)shard_own(shard));
    set_value(shard, key, bytes_of(value, len));
    free(value);
    if (who == 'm') gossip_dirty(g, s);
}
static inline void publishes(uint32_t s, size_t len) { writes('m', s, len), tick(); }

/* The peer's new writes. */
static inline struct bytes deltas_of(int who) {
    struct wire_writer *w = begun(MESSAGE_DELTAS, " ");
    for (uint32_t s = 0; s < config.shard_count; s++)
        assert_int_not_equal(feed_read(shard_of(who, s), FEED_PEERS, &t.peers[who].published[s], w), STATUS_ERR_GAP);
    wire_u64(w, 0);
    return finished(w);
}
static inline struct bytes a_write_of(int who, uint32_t s) { return writes(who, s, 1), deltas_of(who); }

static inline uint64_t applied(int who, uint32_t s) { return vclock_get(shard_applied(shard_of('m', s)), replica_of(who)); }

/* -------------------------------------------------------------------- cases */

static inline void create(uint64_t shown) {
    t.shown = shown;
    for (uint32_t s = 0; s < config.shard_count; s++) shard_of('m', s);
    make_keys();
    g = gossip_new(&config);
}

/* Starts the node with `config`, and connects it to these peers of its region. Its heartbeats come at whole seconds from now. */
static inline void begin(const char *letters, uint64_t shown) {
    create(shown);
    tick();
    meet(letters, config.region);
}

static inline void play(void (*story)(void)) {
    struct gossip_stats stats;
    memset(&t, 0, sizeof t);
    stage_begin(id_of('m'), "m", t.peers['m'].shards, 2);
    stage.dice = 1;
    config.transport = (struct transport_port){dial, hangup, send_frame, broadcast, NULL};
    config.wake = on_wake, config.note = on_note;
    config.down_ms = 1000000; /* peers need no heartbeats */
    story();
    gossip_stats(g, &stats);
    assert_int_equal(stats.frames_sent, t.seen.frames_sent);
    assert_int_equal(stats.bytes_sent, t.seen.bytes_sent);
    assert_int_equal(stats.frames_received, t.seen.frames_received);
    assert_int_equal(stats.bytes_received, t.seen.bytes_received);
    assert_int_equal(stats.broadcasts_sent, t.peers[0].frames);
    gossip_free(g);
    for (struct peer *p = t.peers; p < t.peers + 128; p++) {
        free_shards(p->shards, SHARDS_MOST);
        if (p->gathered) shard_free(p->gathered);
        buf_fini(&p->arriving), buf_fini(&p->rest);
    }
    for (uint32_t s = 0; s < SHARDS_MOST; s++) pull_request_fini(&t.pulled[s]);
    buf_fini(&t.frame), buf_fini(&t.message);
    stage_end();
}

#define STORY(name)                                                   \
    static void name##_story(void);                                   \
    static void name(void **state) { (void)state, play(name##_story); } \
    static void name##_story(void)

#endif
