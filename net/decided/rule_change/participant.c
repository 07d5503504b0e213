#include "net/decided/rule_change/participant.h"

#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "lattice/replication/reserved.h"
#include "net/clients/tracking.h"
#include "net/clients/waiters.h"
#include "net/decided/destination.h"
#include "net/decided/rule_change/keys.h"
#include "net/node/record_file.h"
#include "net/node/cluster_facts.h"
#include "net/options/options.h"
#include "net/routing/invalidation/copy_index.h"
#include "net/routing/invalidation/expiry_events.h"
#include "net/routing/transfer/key_hold.h"
#include "net/routing/transfer/key_repairs.h"
#include "net/routing/forwarding/protocol.h"

#define STORE_AGAIN_MS 1000
#define PROGRESS_MS 500
#define POLL_MS_MOST 20
#define HOLD_MS 300000 /* a checkpoint may take long */

/* The state of one stream. */
struct attempt {
    uint64_t stream;
    struct fifo requests;
    size_t done; /* progress of the first request, in shards or bytes */
    int64_t joined_us, since_us, answered_us;
    bool has_progress;
    struct lineage lineage;
    uint64_t rule_number;
    struct rule *rule;
    bool is_first;
    struct slot_set slots;
    uint64_t epoch; /* of the slot map */
    struct rule_keys pins, keys;
    struct key_writer writer;
    struct key_hold hold;
    struct key_repairs repairs;
    struct buf text; /* of the next answer */
};

/* Starts as {0}. */
struct rule_file {
    uint64_t hash; /* of the content that was last written */
    bool has_failed;
};

#define NAME "anneal-rule"

/* A single node that starts without `voter` and without decided keys has given them up. */
static bool expects_voters(const struct host *h) {
    bool has_peers = config_has_text(h->config, OPTION_JOIN) || h->node->mesh || gossip_roll(h->node->gossip, NULL, 0) > 1;
    return has_peers || host_rule(h) || config_bool(h->config, OPTION_VOTER);
}

void rule_file_read(struct host *h) {
    struct voter_table *table = host_consensus(h)->voter_table;
    struct buf packed = {0};
    if (!h->node->keeper || !expects_voters(h)) return;
    if (!record_file_read(h->node, NAME, &packed))
        log_line(LOG_WARNING, "voter: " NAME " cannot be read, so only the options decide keys until this node reaches a voter");
    voter_table_restore_rule(table, buf_bytes(&packed));
    if (packed.len && host_rule(h) && rule_hash(host_rule(h)) != voter_table_options(table))
        log_line(LOG_NOTICE, "voter: the voters' last rule differs from the options, and its keys stay decided. If the cluster has no "
                             "voters any more, start without the file " NAME);
    buf_fini(&packed);
}

/* Writes the rule if it is new. False: call again later. */
static bool rule_file_follow(struct rule_file *f, struct host *h) {
    struct buf packed = {0};
    voter_table_pack_rule(host_consensus(h)->voter_table, &packed);
    uint64_t hash = packed.len && h->node->keeper ? hash_content(buf_bytes(&packed), 0) : f->hash;
    if (hash != f->hash) {
        enum status status = record_file_write(h->node, NAME, buf_bytes(&packed));
        if (status == STATUS_OK)
            f->hash = hash;
        else if (!f->has_failed)
            log_line(LOG_WARNING, "voter: " NAME " cannot be saved in dir, so check decided-keys before a restart: %s",
                     status_text(status));
        f->has_failed = status != STATUS_OK;
    }
    buf_fini(&packed);
    return hash == f->hash;
}

struct rule_participant {
    struct host *host;
    struct node *node;
    struct mailbox mail;
    pthread_mutex_t lock; /* held by a tick that steps */
    pthread_mutex_t waker_lock;
    struct waker waker;
    bool has_thread;
    atomic_bool has_new_rule;
    struct rule_file file;
    int64_t now_us, store_us;
    struct attempt a;
};

/* ----------------------------------------------------------------- requests */

/* The functions below return RULE_PENDING while the request has to wait. */
static enum rule_status fail(struct rule_participant *p, const char *why) {
    buf_set(&p->a.text, bytes_str(why));
    return RULE_FAILED;
}

static enum rule_status status_of(struct rule_participant *p, enum rule_keys_step step) {
    if (step == RULE_KEYS_UNREACHABLE) return fail(p, "cannot fetch its evicted values");
    if (step == RULE_KEYS_UNREADABLE) return fail(p, "cannot transfer a key: it lacks memory, or its release does not know the type");
    return step == RULE_KEYS_DONE ? RULE_DONE : RULE_PENDING;
}

static enum rule_status walk(struct rule_participant *p, struct rule_keys *k, enum rule_work work, bool may_skip) {
    struct attempt *a = &p->a;
    bool copies = rule_phase(a->rule) == RULE_COPYING, fetches = work == RULE_PACK || !copies;
    if (copies && !rule_may_change_to(a->rule, work == RULE_DELETE ? KEYS_MERGED : KEYS_DECIDED)) return RULE_DONE;
    if (!k->node || k->work != work) {
        rule_keys_fini(k);
        *k = (struct rule_keys){p->node, KEYS_MERGED, a->rule, work, &a->slots, fetches, .may_skip = may_skip};
    }
    uint64_t fetched = k->fetched, skipped = k->skipped;
    enum rule_keys_step step = rule_keys_step(k, &a->text);
    if (step == RULE_KEYS_MORE || k->fetched != fetched) a->since_us = p->now_us;
    a->has_progress |= a->since_us == p->now_us || k->refused_us;
    if (k->skipped && !skipped && work == RULE_PACK)
        log_line(LOG_WARNING, "voter: no member has the values of some evicted keys, so the change of the decided keys leaves them out");
    return status_of(p, step);
}

static uint64_t epoch_of(struct slot_map *map) { return map ? slot_map_holders(map).epoch : 0; }

static bool slots_move(const struct rule_participant *p) {
    struct slot_map *map = host_slot_map(p->host);
    return map && p->a.rule && (slot_map_is_unsettled(map, INT64_MAX - 1) || epoch_of(map) != p->a.epoch);
}

static void begin_attempt(struct rule_participant *p, const struct transfer_request *t) {
    struct attempt *a = &p->a;
    struct slot_map *map = host_slot_map(p->host);
    struct unpacker u = {t->text, false};
    a->lineage = lineage_unpack(&u);
    a->rule = rule_new(u.rest, (struct bytes){0});
    a->is_first = rule_state_read(u.rest).is_first;
    a->joined_us = p->now_us;
    a->epoch = epoch_of(map);
    memset(&a->slots, UINT8_MAX, sizeof a->slots);
    if (map) slot_map_own_slots(map, 0, &a->slots);
}

static enum rule_status join(struct rule_participant *p, const struct transfer_request *t) {
    struct attempt *a = &p->a;
    struct slot_map *map = host_slot_map(p->host);
    if (atomic_load(&p->host->loading) || (map && !slot_map_is_published(map))) return RULE_PENDING;
    if (!a->rule) begin_attempt(p, t);
    enum rule_status status = rule_phase(a->rule) == RULE_COPYING ? walk(p, &a->pins, RULE_MEASURE, true) : RULE_DONE;
    if (status != RULE_DONE) return status;
    pack_number(&a->text, atomic_load(&p->node->room.most));
    buf_put(&a->text, &a->slots, sizeof a->slots);
    return RULE_DONE;
}

static uint64_t rule_number(const struct rule_participant *p) {
    return voter_table_rule_number(host_consensus(p->host)->voter_table, p->a.lineage);
}

/* A tick must not wait for the disk. */
static void store_rule(struct rule_participant *p) {
    if (p->has_thread) p->store_us = rule_file_follow(&p->file, p->host) ? INT64_MAX : p->now_us + STORE_AGAIN_MS * MS;
}

/* A command checks a new rule again with its shards locked. So none follows the old one once each shard has been free. */
static enum rule_status fence(struct rule_participant *p, const struct transfer_request *t) {
    struct attempt *a = &p->a;
    if (rule_number(p) < t->number) return RULE_PENDING;
    a->rule_number = t->number;
    if (rule_phase(a->rule) != RULE_COPYING) return RULE_DONE;
    if (!a->is_first && atomic_load(&p->host->router->swaps)) return RULE_PENDING; /* the leader holds all requests until its first rule */
    for (; a->done < p->node->shard_count; a->done++) {
        if (!node_enter(p->node, (uint32_t)a->done)) return RULE_PENDING;
        bool is_quiet = shard_ask_quiet(p->node->shards[a->done], NULL, node_now(p->node).mono_us);
        node_unlock(p->node, (uint32_t)a->done);
        if (!is_quiet) return RULE_PENDING;
    }
    store_rule(p);
    if (!a->is_first) tracking_tell_all(p->host->trackers); /* the keys' next owner does not know their readers */
    return RULE_DONE;
}

static enum rule_status await(struct rule_participant *p, const struct transfer_request *t) {
    if (!tokens_are_reached(p->node, t->text, p->now_us)) return RULE_PENDING;
    return key_repairs_run(&p->a.repairs, p->node, 0, p->node->shard_count) ? RULE_DONE : RULE_PENDING;
}

static enum rule_status clear(struct rule_participant *p, const struct transfer_request *t) {
    return walk(p, &p->a.keys, RULE_DELETE, t->number);
}

/* Each answer costs a round trip, so a batch waits for evicted values. */
static enum rule_status pull(struct rule_participant *p, const struct transfer_request *t) {
    enum rule_status status = walk(p, &p->a.keys, RULE_PACK, t->number);
    return status == RULE_PENDING && p->a.text.len >= RULE_BATCH_BYTES ? RULE_MORE : status;
}

static enum rule_status push(struct rule_participant *p, const struct transfer_request *t) {
    enum room_admits admits = room_make(p->node) ? ROOM_TAKES : room_admits(p->node);
    if (admits != ROOM_TAKES) return admits == ROOM_REFUSES ? fail(p, "has no room for more keys (maxmemory)") : RULE_PENDING;
    enum rule_keys_step step = rule_keys_write(p->node, &p->a.writer, t->text, &p->a.done);
    return p->a.writer.failure ? fail(p, p->a.writer.failure) : status_of(p, step);
}

static enum rule_status hold(struct rule_participant *p, const struct transfer_request *t) {
    p->a.has_progress = p->now_us < p->a.since_us + HOLD_MS * MS;
    if (await(p, t) != RULE_DONE) return RULE_PENDING;
    enum status status = key_hold_all(&p->a.hold, p->host, p->now_us);
    return status == STATUS_OK ? RULE_DONE : status == STATUS_ERR_BUSY ? RULE_PENDING : fail(p, "cannot write to its disk");
}

/* A deposed leader must not delete by its rule, and keys must not slip away to a group that was walked already. */
static const char *obstacle_of(const struct rule_participant *p) {
    if (p->a.rule_number && p->a.rule_number != rule_number(p)) return "knows a later rule";
    return slots_move(p) ? "waits for the end of a slot migration; see ANNEAL GROUPS" : NULL;
}

static enum rule_status dispatch(struct rule_participant *p, const struct transfer_request *t) {
    static enum rule_status (*const handlers[RULE_REQUESTS])(struct rule_participant * p, const struct transfer_request *t) = {
        join, fence, await, clear, pull, push, hold};
    const char *obstacle = obstacle_of(p);
    enum rule_status status = obstacle ? RULE_FAILED : handlers[t->kind](p, t);
    if (!obstacle) obstacle = obstacle_of(p);
    return obstacle ? fail(p, obstacle) : status;
}

/* ----------------------------------------------------------------- stepping */

/* A node that lacks two SWAPDBs may have the right order, and get the wrong one next. So the hash covers the order's clock. */
static uint64_t hash_of_order(struct node *node) {
    if (!node_enter(node, node->databases.shard)) return gossip_self(node->gossip).node; /* it differs, so the leader asks again */
    struct database_order order = databases_order(&node->databases);
    uint64_t clock = cluster_facts_order_clock(node, node_now(node).wall_ms);
    node_unlock(node, node->databases.shard);
    return hash_content(bytes_of(order.stored, sizeof order.stored), clock);
}

static void answer(struct rule_participant *p, enum rule_request kind, enum rule_status status) {
    struct attempt *a = &p->a;
    struct gossip_token token = {0};
    struct buf out = {0};
    if (status == RULE_DONE && gossip_token(p->node->gossip, a->joined_us, &token) != STATUS_OK) status = fail(p, "has resynced");
    pack_number(&out, status);
    token_pack(&out, &token);
    pack_number(&out, kind == RULE_JOIN ? a->pins.keys : a->keys.work == RULE_PACK ? a->keys.keys : 0);
    pack_number(&out, kind == RULE_JOIN ? a->pins.bytes : a->keys.work == RULE_PACK ? a->keys.cold_bytes : 0);
    pack_number(&out, status == RULE_DONE ? hash_of_order(p->node) : 0);
    pack_text(&out, status == RULE_PENDING ? (struct bytes){0} : buf_bytes(&a->text));
    gossip_stream_send(node_wide(p->node), a->stream, buf_bytes(&out));
    buf_fini(&out);
    a->answered_us = p->now_us;
    a->has_progress = false;
}

static void end_attempt(struct rule_participant *p) {
    struct attempt *a = &p->a;
    if (a->stream) gossip_stream_close(node_wide(p->node), a->stream);
    rule_keys_fini(&a->pins);
    rule_keys_fini(&a->keys);
    key_writer_fini(&a->writer, p->node);
    key_hold_fini(&a->hold);
    key_repairs_fini(&a->repairs);
    rule_free(a->rule);
    transfer_requests_fini(&a->requests);
    buf_fini(&a->text);
    *a = (struct attempt){0};
}

/* Returns false if the first request has to wait. */
static bool run_request(struct rule_participant *p) {
    struct attempt *a = &p->a;
    struct transfer_request *t = fifo_first(&a->requests);
    if (!t->has_begun) a->since_us = a->answered_us = p->now_us;
    enum rule_status status = t->is_malformed ? fail(p, "cannot read a request") : dispatch(p, t);
    t->has_begun = status == RULE_PENDING;
    if (!t->has_begun || (a->has_progress && p->now_us >= a->answered_us + PROGRESS_MS * MS)) answer(p, (enum rule_request)t->kind, status);
    if (t->has_begun) return false;
    mem_free(fifo_pop(&a->requests));
    a->text.len = a->done = 0;
    if (status == RULE_FAILED) end_attempt(p);
    return true;
}

/* A new leader does not wait until the stream of the last one has timed out. */
static void take_message(struct rule_participant *p, const struct letter *letter) {
    if (letter->stream != p->a.stream && letter->bytes.len && letter->bytes.data[0] == RULE_JOIN) {
        end_attempt(p);
        p->a.stream = letter->stream;
    }
    if (letter->stream != p->a.stream)
        gossip_stream_close(node_wide(p->node), letter->stream);
    else if (letter->is_end)
        end_attempt(p);
    else
        transfer_requests_add(&p->a.requests, letter->bytes, RULE_REQUESTS);
}

int64_t rule_participant_step(struct rule_participant *p) {
    struct letter letter;
    bool has_new_rule = atomic_exchange(&p->has_new_rule, false);
    if (has_new_rule && !atomic_load(&p->host->loading)) {
        waiters_wake(p->host->waiters);
        if (p->host->ports.wake) p->host->ports.wake(p->host->ports.arg);
    }
    for (struct unpacker letters = mailbox_take(&p->mail); letter_next(&letters, &letter);) take_message(p, &letter);
    p->now_us = node_now(p->node).mono_us;
    if (has_new_rule || p->now_us >= p->store_us) store_rule(p);
    if (!p->a.requests.first) return p->store_us;
    while (p->a.requests.first && run_request(p)) continue;
    node_flush(p->node);
    return p->a.requests.first ? p->now_us + 100 + min_i64((p->now_us - p->a.since_us) / 8, POLL_MS_MOST * MS) : p->store_us;
}

void rule_participant_tick(struct rule_participant *p) {
    pthread_mutex_lock(&p->lock);
    if (!p->has_thread) rule_participant_step(p);
    pthread_mutex_unlock(&p->lock);
}

static void ring(void *participant) {
    struct rule_participant *p = participant;
    pthread_mutex_lock(&p->waker_lock);
    waker_ring(&p->waker);
    pthread_mutex_unlock(&p->waker_lock);
}

void rule_participant_note_rule(void *participant) {
    copy_index_suspect_all(host_copy_index(((struct rule_participant *)participant)->host));
    expiry_events_note_rule(((struct rule_participant *)participant)->host);
    atomic_store(&((struct rule_participant *)participant)->has_new_rule, true);
    ring(participant);
}

void rule_participant_wake_by(struct rule_participant *p, struct waker waker) {
    pthread_mutex_lock(&p->lock);
    pthread_mutex_lock(&p->waker_lock);
    p->has_thread = true;
    p->waker = waker;
    pthread_mutex_unlock(&p->waker_lock);
    pthread_mutex_unlock(&p->lock);
}

struct rule_participant *rule_participant_new(struct host *host) {
    struct rule_participant *p = mem_zero(1, sizeof *p);
    p->host = host;
    p->node = host->node;
    lock_init(&p->lock, LOCK_RULE_CHANGE);
    lock_init(&p->waker_lock, LOCK_RULE_CHANGE_WAKER);
    mailbox_init(&p->mail, node_wide(p->node), (struct waker){ring, p});
    gossip_listen(node_wide(p->node), STREAM_RULE, &p->mail.user);
    return p;
}

void rule_participant_free(struct rule_participant *p) {
    end_attempt(p);
    mailbox_fini(&p->mail);
    pthread_mutex_destroy(&p->lock);
    pthread_mutex_destroy(&p->waker_lock);
    mem_free(p);
}
