/* Writes what the nodes of net_home.h send and store as the arrows of a sequence diagram, such as "a->>b: DELTAS a:1..1 k=v". homes[1] is
 * the node a. The decoders follow gossip/MESSAGES.md and persist/FORMATS.md, and share only the lowest layers with the node's own. */
#ifndef ANNEAL_TEST_MESSAGE_TRACE_H
#define ANNEAL_TEST_MESSAGE_TRACE_H

#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* for net_system.h */
#endif
#include <inttypes.h>

#include "core/big_endian.h"
#include "gossip/members/seal.h"
#include "gossip/members/state.h"
#include "lattice/replication/units.h"
#include "persist/archive/layout.h"
#include "persist/archive/object.h"
#include "persist/disk/journal.h"
#include "persist/disk/keeper_files.h"
#include "test/unit/net_home.h"

static struct buf trace;
static struct buf last_deltas, last_record; /* the bytes of the last DELTAS message, and of the last append to the disk */

#define X(number, name, reader, flags) [number] = #name,
static const char *const kind_names[MESSAGE_KINDS] = {MESSAGES(X)};
#undef X

#define SAY(...) buf_printf(&trace, __VA_ARGS__)
#define TEXT(bytes) (int)(bytes).len, (const char *)(bytes).data

static inline char letter_of(uint64_t node) { return (char)('a' + node - 1); }
static inline char writer_of(const struct wire_reader *r, struct dot dot) {
    return letter_of(replicas_id(r->replicas, dot_replica(dot)).node);
}

static inline void skip_numbers(struct wire_reader *r, uint64_t count) {
    while (count--) wire_read_u64(r);
}

static inline struct wire_reader open_message(struct bytes message) {
    struct wire_reader r;
    assert_int_equal(wire_open(&r, message, replicas_new()), STATUS_OK);
    return r;
}

static inline void close_message(struct wire_reader *r) {
    struct replicas *replicas = r->replicas;
    assert_false(r->bad);
    wire_close(r);
    replicas_free(replicas);
}

/* --------------------------------------------------------------- elements */

static inline void say_dot(struct wire_reader *r, const char *before) {
    struct dot dot = wire_read_dot(r);
    SAY("%s%c:%" PRIu64, before, writer_of(r, dot), dot_counter(dot));
}

static inline void say_vector(struct wire_reader *r, const char *label) {
    uint64_t count = wire_read_u64(r);
    SAY(" %s%s", label, count ? "" : " nothing");
    while (count--) say_dot(r, " ");
}

static inline void say_value(struct wire_reader *r) {
    skip_numbers(r, 1); /* clock */
    struct bytes value = wire_read_bytes(r);
    if (value.len > 20)
        SAY("=(%zu bytes)", value.len);
    else
        SAY("=%.*s", TEXT(value));
}

/* The walk-throughs have only strings, and remove no write of another node. */
static inline void say_key(struct wire_reader *r, uint64_t kind, uint64_t flags) {
    assert_int_equal(kind, KIND_STRING);
    assert_int_equal(wire_read_u64(r), flags);
    struct bytes key = wire_read_bytes(r);
    SAY(" %.*s", TEXT(key));
}

static inline void say_deltas(struct wire_reader *r) {
    while (wire_read_u64(r)) {
        struct dot last = wire_read_dot(r);
        SAY(" %c:%" PRIu64 "..%" PRIu64, writer_of(r, last), wire_read_u64(r) + 1, dot_counter(last));
        skip_numbers(r, 1); /* clock */
        while (wire_read_u64(r)) {
            say_key(r, wire_read_u64(r), FLAG_NAMED | FLAG_LIVE);
            say_value(r);
        }
    }
}

static inline void say_elements(struct wire_reader *r) {
    for (uint64_t kind; (kind = wire_read_u64(r));) {
        say_key(r, kind, FLAG_NAMED);
        for (uint64_t siblings = wire_read_u64(r); siblings; siblings--) {
            wire_read_dot(r);
            say_value(r);
        }
        assert_int_equal(wire_read_u64(r), 0); /* increments */
    }
}

/* --------------------------------------------------------------- messages */

static inline void say_digest(struct wire_reader *r) {
    enum { WANTS_ANSWER = 1, HAS_TIME = 128, HAS_PASS = 256, HAS_HISTORY = 512, HAS_LOGGED = 8192 };
    skip_numbers(r, 1); /* heartbeat */
    uint64_t flags = wire_read_u64(r);
    assert_false(flags & (HAS_PASS | HAS_HISTORY | HAS_LOGGED));
    skip_numbers(r, flags & HAS_TIME ? 5 : 4); /* time, since, number, and two sums */
    uint64_t shards = wire_read_u64(r);
    if (!shards) SAY(" no change");
    for (; shards; shards--) {
        skip_numbers(r, 1); /* shard */
        uint64_t unstored = wire_read_u64(r);
        say_vector(r, "applied");
        if (unstored) SAY(", %" PRIu64 " not stored", unstored);
    }
    if (flags & WANTS_ANSWER) SAY(", asks for an answer");
    r->at = r->end;
}

static inline void say_pull(struct wire_reader *r) {
    while (wire_read_u64(r)) {
        skip_numbers(r, 1); /* token */
        say_vector(r, "applied");
        assert_int_equal(wire_read_u64(r), 0);       /* no cells */
        assert_int_equal(wire_read_bytes(r).len, 0); /* the first piece */
    }
}

static inline void say_answer(struct wire_reader *r) {
    while (wire_read_u64(r)) {
        skip_numbers(r, 1);                    /* token */
        assert_int_equal(wire_read_u64(r), 1); /* form */
        assert_int_equal(wire_read_u64(r), 0); /* scope */
        say_vector(r, "applied");
        skip_numbers(r, 2 * wire_read_u64(r)); /* the rest of the context */
        skip_numbers(r, 2 * wire_read_u64(r));
        skip_numbers(r, 1);                    /* clock */
        skip_numbers(r, 4 * wire_read_u64(r)); /* records */
        SAY(",");
        say_elements(r);
    }
}

static inline void say_fetch(struct wire_reader *r, const char *key, bool is_answer) {
    skip_numbers(r, 1); /* the request's number */
    while (wire_read_u64(r)) {
        assert_int_equal(wire_read_u64(r), hash_key(&homes[1].node->seed, bytes_str(key)));
        if (is_answer) {
            say_elements(r);
            SAY(",");
            say_vector(r, "applied");
        } else {
            SAY(" hash of %s", key);
        }
    }
}

static inline void say_receipt(struct wire_reader *r) {
    char writer = letter_of(wire_read_u64(r));
    skip_numbers(r, 1); /* incarnation */
    while (wire_read_u64(r)) SAY(" applied %c:%" PRIu64, writer, wire_read_u64(r));
}

/* `key` is the only one that may be fetched, since a fetch has only its hash. */
static inline void say_message(struct bytes message, const char *key) {
    struct wire_reader r = open_message(message);
    uint64_t kind = wire_read_u64(&r);
    SAY("%s", kind_names[kind]);
    switch (kind) {
    case MESSAGE_DELTAS:
        last_deltas.len = 0;
        buf_put_bytes(&last_deltas, message);
        say_deltas(&r);
        if (r.at < r.end) SAY("%sasks for a receipt", r.id_count ? ", " : " ");
        while (r.at < r.end) skip_numbers(&r, 1);
        break;
    case MESSAGE_DIGEST:
        say_digest(&r);
        break;
    case MESSAGE_PULL:
        say_pull(&r);
        break;
    case MESSAGE_ANSWER:
        say_answer(&r);
        break;
    case MESSAGE_SEEK:
    case MESSAGE_HELD:
        say_fetch(&r, key, kind == MESSAGE_HELD);
        break;
    case MESSAGE_RECEIPT:
        say_receipt(&r);
        break;
    default:
        r.at = r.end;
    }
    assert_ptr_equal(r.at, r.end);
    close_message(&r);
    SAY("\n");
}

/* Adds the frames that wait for a node. `arrow` is "->>", or "-x" for frames that are lost. */
static inline void say_frames(const struct home *to, const char *arrow, const char *key) {
    struct keyring keys = {0};
    keyring_well_known(&keys, KEYRING_GOSSIP);
    keyring_cluster(&keys, bytes_str(to->node->cluster_name), to->node->shard_count);
    for (size_t at = 0, len; at < to->frames.len; at += sizeof len + len) {
        struct buf part = {0};
        memcpy(&len, to->frames.data + at, sizeof len);
        assert_int_equal(frame_open(&keys, bytes_of(to->frames.data + at + sizeof len, len), &part), STATUS_OK);
        SAY("%c%s%c: ", letter_of(take_big_endian(part.data, 8)), arrow, letter_of((uint64_t)(to - homes)));
        say_message(bytes_of(part.data + PART_HEADER, part.len - PART_HEADER), key);
        buf_fini(&part);
    }
}

/* --------------------------------------------- the disk and the store of a */

static inline void say_stored_deltas(struct bytes payload) {
    struct wire_reader r = open_message(payload);
    skip_numbers(&r, 1);
    say_deltas(&r);
    assert_ptr_equal(r.at, r.end);
    close_message(&r);
}

static struct disk_port untraced_disk;

static inline enum status traced_append(void *self, int file, struct bytes record) {
    last_record.len = 0;
    buf_put_bytes(&last_record, record);
    SAY("a->>disk: append");
    if (record.data[8] == RECORD_DELTAS) say_stored_deltas(bytes_of(record.data + JOURNAL_HEADER_BYTES, record.len - JOURNAL_HEADER_BYTES));
    SAY("\n");
    return untraced_disk.append(self, file, record);
}

static inline enum status traced_sync(void *self, int file) {
    SAY("a->>disk: sync\n");
    return untraced_disk.sync(self, file);
}

static inline struct disk_port trace_disk(struct disk_port disk) {
    untraced_disk = disk;
    disk.append = disk.append_shared = traced_append;
    disk.sync = traced_sync;
    return disk;
}

static struct store untraced_store;

/* Leaves out the requests by which a node watches its claim and the other nodes' streams. */
static inline bool is_upload(const struct store_request *request, struct replica_id *writer, uint64_t *number) {
    return request->op == STORE_CREATE && layout_read_segment_key(request->key, writer, number);
}

static inline enum status traced_submit(void *self, struct store_request *request) {
    struct replica_id writer;
    uint64_t number;
    if (is_upload(request, &writer, &number)) {
        struct object object;
        struct buf body = {0};
        enum object_record kind;
        struct bytes payload;
        bool is_bad;
        assert_int_equal(object_read(request->body, NULL, &object, &body), STATUS_OK);
        SAY("a->>S3: PUT segment %" PRIu64 " of %c", number, letter_of(writer.node));
        for (size_t at = 0; object_record_next(buf_bytes(&body), &at, &kind, &payload, &is_bad);) {
            SAY(kind == OBJECT_DELTAS ? "," : ", an image");
            if (kind == OBJECT_DELTAS) say_stored_deltas(payload);
        }
        SAY("\n");
        buf_fini(&body);
    }
    return untraced_store.submit(self, request);
}

static inline struct store_request *traced_poll(void *self) {
    struct store_request *request = untraced_store.poll(self);
    if (request && is_upload(request, &(struct replica_id){0}, &(uint64_t){0})) SAY("S3-->>a: %s\n", store_result_text(request->result));
    return request;
}

static inline struct store trace_store(struct store store) {
    untraced_store = store;
    store.submit = traced_submit;
    store.poll = traced_poll;
    return store;
}

#endif
