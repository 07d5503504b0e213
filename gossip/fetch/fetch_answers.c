/* Answers SEEK (fetch.c). If some of the values are on the SSD (lattice/ssd/spill.h), the answer is **owed** until they are
 * read back. The keys are pinned meanwhile. The rest of an answer is also owed while the asker's outbox is too full for it. */
#include "gossip/fetch/far_values.h"
#include "lattice/replication/lean.h"

#define ANSWER_BYTES (64U << 10) /* short keys are sent together, in messages of about this size */
#define OWED_KEYS_MAX 16384U     /* a further message is dropped, and its sender asks again */
#define OWED_MS 2000
#define LOOK_US 250
#define ROOM_US 2000 /* the retry interval for a full outbox; a link event usually comes sooner */

struct asked_key {
    uint64_t hash;
    uint32_t shard;
};

struct owed_answer {
    struct fifo_link link;
    struct replica_id to;
    uint64_t number;
    int64_t since_us;
    struct buf keys;
    size_t read; /* keys that are in memory */
    size_t sent; /* keys that were answered */
};

/* If `to` has displaced a process with the same node id, it gets no ghosts while that process may live. It does not know of the process,
 * and would consider the values lost. */
void fetch_write_held(const struct gossip *g, const struct member *to, struct shard *shard, struct wire_writer *w, uint64_t key_hash,
                      const struct dot *dots, size_t dot_count) {
    if (to->duplicate.former.incarnation && g->now.mono_us < to->duplicate.former.until_us && shard_lacks_key(shard, key_hash)) {
        shard_write_key(shard, w, key_hash);
        wire_vclock(w, shard_applied(shard));
    } else if (dots) {
        shard_write_held_of(shard, w, key_hash, dots, dot_count);
    } else {
        shard_write_held(shard, w, key_hash);
    }
}

static const struct asked_key *keys_of(const struct owed_answer *a) { return (const struct asked_key *)(const void *)a->keys.data; }
static size_t count_of(const struct owed_answer *a) { return a->keys.len / sizeof(struct asked_key); }

/* This node must not say that it lacks a value which it may yet find. Until it has caught up, it does not know which ones it will seek.
 * A node that seeks nothing must answer, or nodes that start together would wait for each other. */
bool fetch_can_tell(const struct gossip *g, uint32_t shard, uint64_t key_hash) {
    if (shard_is_spilled(g->config.shards[shard], key_hash)) return false;
    if (joining_has_writes(g) && !shard_lacks_key(g->config.shards[shard], key_hash)) return true;
    return !g->config.seeks || !g->config.seeks(g->config.applied.self, shard);
}

static bool has_room(const struct gossip *g, const struct member *to) {
    const struct outbox *o = &to->transfer.outbox;
    return o->count < OUTBOX_PARCELS / 2 && transfer_has_room(g, to, o->bytes, OUTBOX_BYTES_MAX / 2);
}

static void send_answer(struct gossip *g, struct owed_answer *a, struct member *to) {
    struct wire_writer w;
    bool is_open = false;
    while (a->sent < count_of(a) && (is_open || has_room(g, to))) {
        struct asked_key key = keys_of(a)[a->sent++];
        struct shard *shard = g->config.shards[key.shard];
        if (!shard_view_try_lock(g, key.shard)) continue; /* a slow script holds the shard; the sender asks again */
        if (fetch_can_tell(g, key.shard, key.hash)) {
            if (!is_open) {
                message_begin(g, &w, MESSAGE_HELD);
                wire_u64(&w, a->number);
                is_open = true;
            }
            wire_u64(&w, key.shard + 1);
            wire_u64(&w, key.hash);
            fetch_write_held(g, to, shard, &w, key.hash, NULL, 0);
        }
        shard_unlock(shard);
        if (!is_open || w.body.len < ANSWER_BYTES) continue;
        wire_u64(&w, 0);
        transfer_send(g, to, &w);
        is_open = false;
    }
    if (!is_open) return;
    wire_u64(&w, 0);
    transfer_send(g, to, &w);
}

bool fetch_reads_back(struct gossip *g, uint32_t shard, uint64_t key_hash) {
    if (!shard_view_try_lock(g, shard)) return false;
    bool is_spilled = shard_want(g->config.shards[shard], key_hash, true);
    shard_unlock(g->config.shards[shard]);
    return is_spilled;
}

static bool want(struct gossip *g, struct asked_key key) { return fetch_reads_back(g, key.shard, key.hash); }

static void set_pins(struct gossip *g, const struct owed_answer *a, bool pins) {
    assert(pins || g->services->owed_keys >= count_of(a));
    for (size_t i = 0; gossip_spill_memory(g) && i < count_of(a); i++) g->config.pin(g->config.applied.self, keys_of(a)[i].hash, pins);
    g->services->owed_keys += pins ? count_of(a) : 0 - count_of(a);
}

/* True if some of the values are being read back. */
static bool want_all(struct gossip *g, const struct owed_answer *a) {
    bool waits = false;
    for (size_t i = 0; gossip_spill_memory(g) && i < count_of(a); i++) waits |= want(g, keys_of(a)[i]);
    return waits;
}

void fetch_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct owed_answer a = {.to = from->id, .number = wire_read_u64(r), .since_us = g->now.mono_us};
    bool may_owe = g->services->owed_keys < OWED_KEYS_MAX;
    for (struct asked_key key; message_next_shard(g, r, &key.shard);) {
        key.hash = wire_read_u64(r);
        if (!r->bad) buf_put(&a.keys, &key, sizeof key);
    }
    set_pins(g, &a, true);
    if (!may_owe || !want_all(g, &a)) send_answer(g, &a, from);
    if (may_owe && a.sent < count_of(&a)) {
        struct owed_answer *kept = memcpy(mem_alloc(sizeof a), &a, sizeof a);
        fifo_add(&g->services->owed, &kept->link, kept);
        return;
    }
    set_pins(g, &a, false);
    buf_fini(&a.keys);
}

static void drop(struct gossip *g, struct owed_answer *a) {
    buf_fini(&a->keys);
    mem_free(fifo_remove(&g->services->owed, &a->link));
}

int64_t fetch_answers_tick(struct gossip *g) {
    bool reads = false;
    for (struct owed_answer *a = fifo_first(&g->services->owed), *next; a; a = next) {
        next = fifo_next(&a->link);
        while (a->read < count_of(a) && !want(g, keys_of(a)[a->read])) a->read++;
        struct member *to = member_known(g, a->to);
        bool is_late = g->now.mono_us - a->since_us >= OWED_MS * MS;
        if (to && to->up && (a->read == count_of(a) || is_late)) send_answer(g, a, to);
        if (a->sent < count_of(a) && !is_late) {
            reads = reads || a->read < count_of(a);
            continue;
        }
        set_pins(g, a, false);
        drop(g, a);
    }
    return g->services->owed.first ? g->now.mono_us + (reads ? LOOK_US : ROOM_US) : INT64_MAX;
}

void fetch_answers_free(struct gossip *g) {
    while (g->services->owed.first) drop(g, fifo_first(&g->services->owed));
}
