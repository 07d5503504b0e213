#include "test/fuzz/rumours.h"

#include <zstd.h>

#include "gossip/members/flow_state.h"
#include "gossip/services/services.h"

enum { WHO = NET_NODES + 3, MANY = 5 };

struct rumour {
    struct input *in;
    struct replicas *numbers;
    uint32_t who[WHO];
    struct wire_writer w;
};

/* A small number, or sometimes one at which a limit lies. */
static uint64_t number(struct rumour *r) {
    static const uint64_t ends[] = {UINT64_MAX, DOT_COUNTER_MAX, INT64_MAX, (uint64_t)INT64_MAX + 1, UINT32_MAX, 1700000000000};
    uint8_t byte = input_byte(r->in);
    return byte < 224 ? byte % 24u : ends[byte % (sizeof ends / sizeof *ends)];
}

static void put(struct rumour *r, uint64_t value) { wire_u64(&r->w, value); }
static void put_number(struct rumour *r) { put(r, number(r)); }
static unsigned some(struct rumour *r) { return input_below(r->in, MANY); }
/* Mostly the number of an existing shard. Messages count shards from 1. */
static unsigned put_shard(struct rumour *r) {
    unsigned shard = 1 + input_byte(r->in) % (NET_SHARDS + (input_byte(r->in) > 250));
    put(r, shard);
    return shard;
}
static uint32_t whom(struct rumour *r) { return r->who[input_below(r->in, WHO)]; }

static void put_vector(struct rumour *r) {
    unsigned count = some(r);
    put(r, count);
    while (count--) wire_dot(&r->w, dot_make(whom(r), number(r)));
}

static void put_store_hash(struct rumour *r) { wire_bytes(&r->w, bytes_str("store-hash")), wire_bytes(&r->w, bytes_str("")), put(r, 0); }

/* Writes the shortest end of a table of members that a node takes: no clocks, and a sender info. */
static void put_plain_sections(struct rumour *r) {
    put(r, 0);
    put(r, SECTION_SENDER);
    for (int i = 0; i < 4; i++) put(r, 0); /* age, home, flags, rival */
    put(r, NET_SHARDS);
    wire_bytes(&r->w, bytes_str("fuzz"));
    put(r, 1);
    put_store_hash(r);
    put(r, NOTICE_NONE);
}

/* Writes the end of a table of members: no clocks, a sender info (gossip/members/sender_info.c), and places (places.c). */
static void put_sections(struct rumour *r) {
    put(r, 0);
    put(r, SECTION_SENDER);
    for (int i = 0; i < 5; i++) put_number(r);
    wire_bytes(&r->w, bytes_of("name\n", some(r)));
    unsigned count = some(r);
    put(r, count + 1);
    put_store_hash(r);
    while (count--) wire_bytes(&r->w, bytes_str("databases")), wire_bytes(&r->w, bytes_str("16")), put_number(r);
    put(r, count = input_below(r->in, 3));
    if (count) put(r, replicas_id(r->numbers, whom(r)).incarnation), put_number(r), wire_bytes(&r->w, bytes_str("n1:1"));
    put(r, SECTION_PLACES);
    put(r, count = some(r));
    while (count--) {
        wire_dot(&r->w, dot_make(whom(r), 0));
        put(r, input_below(r->in, 4));
        for (int i = 0; i < 3; i++) put_number(r);
    }
}

static void put_members(struct rumour *r) {
    static const char *const addresses[] = {"n0:1", "n1:1", "n2:1", "n3:1", "", "nowhere", "n0:1,n1:1", "n1:1/eu"};
    unsigned count = some(r);
    for (int i = 0; i < 3; i++) put_number(r); /* wants an answer, token, answers which */
    put(r, count);
    while (count--) {
        wire_dot(&r->w, dot_make(whom(r), 0));
        wire_bytes(&r->w, bytes_str(addresses[input_below(r->in, 8)]));
        put_number(r); /* epoch */
        put_number(r); /* heartbeat */
        put(r, input_below(r->in, 16));
    }
    unsigned end = some(r);
    if (end == 1) put_sections(r);
    else if (end != MANY - 1) put_plain_sections(r); /* otherwise as from a release before 0.5.0 */
}

/* Mostly a dot of a past (lattice/values/past.h). */
static void put_step(struct rumour *r) {
    uint32_t past;
    CHECK(replicas_intern(r->numbers, (struct replica_id){PAST_NODE, 1 + input_below(r->in, 2)}, &past) == STATUS_OK);
    wire_dot(&r->w, dot_make(some(r) ? past : whom(r), input_below(r->in, 24)));
}

/* The history of a node that has taken some steps, or a part of it. */
static void put_history(struct rumour *r) {
    struct replicas *theirs = replicas_new();
    struct buf history = {0};
    uint32_t past, retired;
    CHECK(replicas_intern(theirs, (struct replica_id){PAST_NODE, 1 + input_below(r->in, 2)}, &past) == STATUS_OK);
    for (unsigned count = some(r), step = 0; count > 0; count--) {
        CHECK(replicas_intern(theirs, replicas_id(r->numbers, whom(r)), &retired) == STATUS_OK);
        step += 1 + some(r);
        past_set_plan(theirs, dot_make(past, step));
        struct retired ended = {0};
        if (!replica_is_retired(theirs, retired) && !replica_is_past(theirs, retired)) vclock_raise(&ended.points, retired, 1);
        past_take_step(theirs, dot_make(past, step), &ended, 1 + some(r));
        retired_fini(&ended);
    }
    past_write(theirs, &history);
    put(r, some(r) ? 1 : number(r));
    put_number(r); /* checksum */
    wire_bytes(&r->w, bytes_of(history.data, some(r) ? history.len : history.len / 2));
    buf_fini(&history);
    replicas_free(theirs);
}

/* Deltas without writes. */
static void put_deltas(struct rumour *r) {
    for (unsigned count = some(r); count > 0; count--) {
        uint64_t lo = number(r);
        put_shard(r);
        wire_dot(&r->w, dot_make(whom(r), lo + 1 + some(r)));
        put(r, lo);
        put_number(r); /* clock */
        put(r, 0);
    }
    put(r, 0);
}

static void put_after(struct rumour *r) {
    struct rumour inner = *r;
    struct buf deltas = {0};
    put(r, input_below(r->in, NET_SHARDS + 1));
    put_vector(r);
    wire_init(&inner.w, r->numbers);
    put(&inner, some(r) ? MESSAGE_DELTAS : number(r));
    put_deltas(&inner);
    wire_finish(&inner.w, &deltas);
    wire_bytes(&r->w, bytes_of(deltas.data, some(r) ? deltas.len : deltas.len / 2));
    wire_fini(&inner.w);
    buf_fini(&deltas);
}

static void put_digest(struct rumour *r) {
    put_number(r); /* heartbeat */
    put(r, input_below(r->in, 64));
    put_number(r); /* the digest before, and its own number */
    put_number(r);
    put_number(r); /* sums */
    put_number(r);
    unsigned count = input_below(r->in, NET_SHARDS + 1);
    put(r, count);
    while (count--) {
        put(r, input_below(r->in, NET_SHARDS));
        put_number(r); /* bytes that wait for the object store */
        put_vector(r);
    }
    put_number(r); /* the sender's wall clock */
    put_number(r); /* broadcast frames taken */
    if (!some(r)) {
        wire_bytes(&r->w, bytes_str("")), put(r, 0), put(r, 1); /* it reaches all regions, has no point, and has joined */
        return;
    }
    wire_bytes(&r->w, bytes_of("eu\0us\0", input_below(r->in, 7))); /* regions that it cannot reach */
    put_number(r); /* point */
    put(r, some(r) > 0); /* it has joined */
    if (some(r)) put_vector(r);
}

/* A message that a relay passes on: a part (gossip/members/transfer.c) behind its length, compressed. Its bytes are random. */
static void put_bundle(struct rumour *r) {
    uint8_t parts[64] = {0}, packed[128];
    unsigned len = input_below(r->in, sizeof parts - 3);
    parts[3] = (uint8_t)(some(r) ? len : input_byte(r->in));
    for (unsigned i = 0; i < len; i++) parts[4 + i] = input_byte(r->in);
    size_t size = ZSTD_compress(packed, sizeof packed, parts, 4 + len, 1);
    CHECK(!ZSTD_isError(size));
    put(r, some(r) ? 4 + len : number(r));
    wire_bytes(&r->w, bytes_of(packed, size));
}

static void put_posts(struct rumour *r) {
    put_number(r);
    for (unsigned count = some(r); count > 0; count--) {
        put(r, 1 + input_below(r->in, 3));
        wire_bytes(&r->w, bytes_of("channel", input_below(r->in, 8)));
        wire_bytes(&r->w, bytes_of("text", input_below(r->in, 5)));
    }
    put(r, 0);
    if (some(r)) wire_bytes(&r->w, input_bytes(r->in, input_below(r->in, 8))), put_number(r), put_number(r), put_number(r);
}

static void put_reposts(struct rumour *r) {
    put_number(r), put_number(r);
    wire_bytes(&r->w, input_bytes(r->in, input_below(r->in, 8)));
    for (unsigned count = some(r); count > 0; count--) {
        put_number(r);
        wire_bytes(&r->w, input_bytes(r->in, input_below(r->in, 16)));
        wire_bytes(&r->w, input_bytes(r->in, input_below(r->in, 8)));
    }
    put(r, 0);
}

static void put_fetch(struct rumour *r, bool answer) {
    for (unsigned count = some(r); count > 0; count--) {
        put_shard(r);
        put_number(r);
        if (answer) put(r, 0); /* nothing of the key */
    }
    put(r, 0);
}

static void put_ask(struct rumour *r) {
    for (unsigned count = some(r); count > 0; count--) {
        put(r, 1 + input_below(r->in, 3));
        put_shard(r);
        put_number(r);
    }
    put(r, 0);
    put(r, some(r) ? number(r) : 0); /* the limit */
}

static void put_express(struct rumour *r) {
    unsigned form = 1 + (unsigned)input_below(r->in, 3);
    put(r, form);
    if (form != 2) put_number(r), put_number(r);
    for (unsigned count = some(r); count > 0; count--) {
        put(r, 1 + input_below(r->in, 3));
        put_number(r);
        wire_dot(&r->w, dot_make(whom(r), number(r)));
        wire_bytes(&r->w, input_bytes(r->in, input_below(r->in, 8)));
        put_number(r);
        put_number(r);
    }
    put(r, 0);
}

static void put_told(struct rumour *r) {
    put(r, 1 + input_below(r->in, 3));
    put_number(r); /* point */
    put(r, some(r)); /* nothing of the key, or a part of it that ends too early */
}

static void put_count(struct rumour *r) {
    unsigned count = some(r);
    put_number(r); /* of the census */
    put(r, input_below(r->in, 4));
    put(r, count);
    while (count--) wire_bytes(&r->w, bytes_of("channel", input_below(r->in, 8)));
}

static void put_views(struct rumour *r) {
    unsigned answers = input_below(r->in, 3);
    put(r, answers);
    for (unsigned list = 0; answers && list < 2; list++) {
        unsigned count = some(r);
        put(r, some(r) ? count : number(r));
        while (count--) put_number(r);
    }
}

static void put_awaited(struct rumour *r) {
    unsigned count = some(r);
    put(r, count);
    while (count--) put_number(r);
}

static void put_sums(struct rumour *r, size_t bytes) {
    static uint8_t sums[SHARD_CELLS * 8];
    CHECK(bytes <= sizeof sums);
    memset(sums, input_byte(r->in), bytes);
    wire_bytes(&r->w, bytes_of(sums, bytes));
}

static void put_refinement(struct rumour *r, unsigned bits) {
    uint8_t cells[SHARD_CELLS_BYTES] = {0};
    cells[input_byte(r->in) % SHARD_CELLS_BYTES] = 1;
    put(r, bits);
    wire_bytes(&r->w, bytes_of(cells, sizeof cells));
}

/* The position in an answer that is sent in pieces: mostly none, or one that no node has sent. */
static void put_rest(struct rumour *r) { wire_bytes(&r->w, bytes_of("\0\0\0", number(r) % 4)); }

static void put_pull(struct rumour *r) {
    for (unsigned count = some(r); count > 0; count--) {
        put_shard(r);
        put_number(r); /* token */
        put_vector(r);
        unsigned form = input_below(r->in, 3), bits = 1 + input_below(r->in, 6);
        put(r, form);
        if (form) put_sums(r, SHARD_CELLS * (form == 1 ? 8 : 4));
        if (form == 2) {
            put_refinement(r, bits);
            put_sums(r, (size_t)4 << bits);
        }
        put_rest(r);
    }
    put(r, 0);
}

/* An answer to a pull that may be under way. It has the right token, which could not be guessed. */
static void put_answer(struct rumour *r, struct net *n) {
    for (unsigned count = some(r); count > 0; count--) {
        unsigned form = input_below(r->in, 4), shard = put_shard(r);
        const struct gossip *g = n->nodes[input_byte(r->in) % NET_NODES].node->gossip;
        put(r, shard <= NET_SHARDS ? g->replication->shards[shard - 1].pull.token : 0);
        put(r, form);
        if (form == 2) put_refinement(r, 1 + input_below(r->in, 12));
        if (form == 3) {
            put(r, 0); /* no elements */
            put_rest(r);
        }
        if (form != 1) continue;
        put(r, 2); /* form 2: a whole shard */
        for (int part = 0; part < 3; part++) put_vector(r);
        put_number(r); /* clock */
        put(r, 0);     /* records */
        put(r, 0);     /* elements: nothing */
    }
    put(r, 0);
}

/* Mostly the true digests of a node. */
static void put_audit(struct rumour *r, struct net *n) {
    for (unsigned shard = 0; shard < NET_SHARDS; shard++) {
        put(r, shard + 1);
        put(r, n->nodes[some(r) % NET_NODES].node->gossip->replication->shards[shard].vector_hash);
        put_number(r);
    }
    put(r, 0);
}

/* A segment of a line: one that opens it, or one for the first lines of a node, whose numbers could not be guessed. */
static void put_line(struct rumour *r, struct net *n) {
    const struct gossip *g = n->nodes[input_byte(r->in) % NET_NODES].node->gossip;
    put(r, some(r) ? g->services->streams.numbers - input_below(r->in, 2) : 0);
    for (int i = 0; i < 5; i++) put_number(r); /* sender's number, flags, port, confirmed, offset */
    wire_bytes(&r->w, input_bytes(r->in, input_below(r->in, 32)));
}

/* Mostly with the flow and the time of a real probe, which could not be guessed. */
static void put_stamp(struct rumour *r, struct net *n) {
    const struct gossip *g = n->nodes[input_byte(r->in) % NET_NODES].node->gossip;
    const struct flow *f = g->member_count ? g->members[input_below(r->in, g->member_count)]->flow : NULL;
    put(r, f ? f->id : 0);
    put(r, f && some(r) ? (uint64_t)f->probed_us : number(r));
    for (int i = 0; i < 5; i++) put_number(r);
}

static void put_chunk(struct rumour *r, struct net *n) {
    for (int i = 0; i < 5; i++) put_number(r); /* class, number, index, flags, length */
    wire_bytes(&r->w, input_bytes(r->in, input_below(r->in, 24)));
    if (!some(r)) put_number(r), put_stamp(r, n);
}

static void put_want(struct rumour *r) {
    put_number(r);
    put(r, input_below(r->in, 4));
    for (unsigned count = some(r); count > 0; count--) put_shard(r), put_number(r), put(r, 0), put(r, input_below(r->in, 2)), put_vector(r);
    put(r, 0);
}

void rumour_make(struct net *n, struct input *in, struct buf *out) {
    struct rumour r = {.in = in, .numbers = replicas_new()};
    for (unsigned i = 0; i < WHO; i++) {
        struct replica_id id = {i, i + 1};
        if (i < NET_NODES) id = gossip_self(n->nodes[i].node->gossip);
        if (i == NET_NODES) id = (struct replica_id){2, UINT64_MAX}; /* another process of an existing node */
        CHECK(replicas_intern(r.numbers, id, &r.who[i]) == STATUS_OK);
    }
    wire_init(&r.w, r.numbers);
    enum message_kind kind = (enum message_kind)input_below(in, MESSAGE_KINDS);
    put(&r, kind);
    switch (kind) {
    case MESSAGE_MEMBERS: put_members(&r); break;
    case MESSAGE_DELTAS:
        put_deltas(&r);
        if (!some(&r)) put_shard(&r), put(&r, 0); /* asks for a receipt */
        break;
    case MESSAGE_DIGEST: put_digest(&r); break;
    case MESSAGE_PULL: put_pull(&r); break;
    case MESSAGE_ANSWER: put_answer(&r, n); break;
    case MESSAGE_AUDIT: put_audit(&r, n); break;
    case MESSAGE_TAKEN: put_number(&r); break;
    case MESSAGE_BUNDLE: put_bundle(&r); break;
    case MESSAGE_AWAITED: put_awaited(&r); break;
    case MESSAGE_POSTS: put_posts(&r); break;
    case MESSAGE_MAXMEMORY: put_number(&r), put_number(&r), put(&r, 0), put(&r, 0); break;
    case MESSAGE_ASK: put_ask(&r); break;
    case MESSAGE_NAME:
    case MESSAGE_NAMED:
    case MESSAGE_TOUCHED: put_number(&r), put_number(&r), put_number(&r), put_number(&r); break;
    case MESSAGE_EXPRESS: put_express(&r); break;
    case MESSAGE_TOLD: put_told(&r); break;
    case MESSAGE_COUNT: put_count(&r); break;
    case MESSAGE_COUNTED: put_number(&r), put_awaited(&r); break;
    case MESSAGE_VIEWS: put_views(&r); break;
    case MESSAGE_AFTER: put_after(&r); break;
    case MESSAGE_SEEK: put_number(&r), put_fetch(&r, false); break;
    case MESSAGE_HELD: put_number(&r), put_fetch(&r, true); break;
    case MESSAGE_USES: put_shard(&r), put_sums(&r, 9 * (size_t)some(&r)), put(&r, 0); break;
    case MESSAGE_LACKING: put_number(&r); break;
    case MESSAGE_LACKED: put_number(&r), put_number(&r), put_shard(&r), put_number(&r), put(&r, 0), put(&r, 0); break;
    case MESSAGE_HISTORY: put_history(&r); break;
    case MESSAGE_PLAN: put_step(&r), put_number(&r), put_vector(&r); break;
    case MESSAGE_AGREED: put_number(&r), put_number(&r); break;
    case MESSAGE_RECEIPT: put_number(&r), put_number(&r), put_shard(&r), put_number(&r), put(&r, 0); break;
    case MESSAGE_STREAM: put_line(&r, n); break;
    case MESSAGE_ANNOUNCEMENT: put(&r, input_below(in, TOPICS + 1)), put_number(&r), wire_bytes(&r.w, input_bytes(in, input_below(in, 32))); break;
    case MESSAGE_CLOCK:
        put_number(&r);
        if (some(&r)) put_number(&r);
        break;
    case MESSAGE_QUERY: put_number(&r), put(&r, input_below(in, 4)), put_shard(&r), put(&r, 1), wire_dot(&r.w, dot_make(whom(&r), number(&r))), put_number(&r), put(&r, 0); break;
    case MESSAGE_HAD: put_shard(&r), wire_dot(&r.w, dot_make(whom(&r), number(&r))), put(&r, 1), wire_dot(&r.w, dot_make(whom(&r), number(&r))), put_number(&r), put(&r, 0), put_number(&r), put_number(&r); break;
    case MESSAGE_CHUNK: put_chunk(&r, n); break;
    case MESSAGE_PROBE: put_number(&r), put_stamp(&r, n); break;
    case MESSAGE_ECHO: put_number(&r), put_number(&r), put_stamp(&r, n); break;
    case MESSAGE_WANT: put_want(&r); break;
    case MESSAGE_SUFFIX: put_number(&r), put_number(&r), put_sums(&r, some(&r)), put_sums(&r, some(&r)); break;
    case MESSAGE_UNSENT: put(&r, some(&r)), put_number(&r); break;
    case MESSAGE_INQUIRY:
    case MESSAGE_RESPONSE: put_number(&r), wire_bytes(&r.w, input_bytes(in, input_below(in, 32))); break;
    case MESSAGE_HEARD: put_number(&r), put_number(&r), put_number(&r), put_number(&r); break;
    case MESSAGE_REPOSTS: put_reposts(&r); break;
    case MESSAGE_KINDS: break;
    }
    wire_finish(&r.w, out);
    wire_fini(&r.w);
    replicas_free(r.numbers);
}
