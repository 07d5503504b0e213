/* Keys for whose items clients wait, as BLPOP does.
 *
 * An item that arrives at several nodes must not wake a client on each of them, or a job would run several times. So every node tells the
 * others for which keys clients wait there. When an item arrives, all nodes can compute who comes when:
 *
 *   first          the node that wrote the item, if clients wait there
 *   then           the other nodes where clients wait, in the order of a hash of key and node, each a few round trips after the one before
 *
 * A node that took the item says so within one trip (the item is removed), so the later ones find nothing. The order is a courtesy: if a
 * message is late or lost, two nodes may take the same item, which they may always do if they pop at the same moment.
 *
 *   AWAITED := count, key hash*         all keys of the sender, in order. It replaces what the sender said before
 *
 * Limits. A node tells of KEYS_MAX keys, at most every SEND_MS. A key for which the last client has just been served stays in the list for
 * LINGER_MS, since workers come back for the next item.
 *
 * `lock` guards all of this. */
#include <stdlib.h>

#include "core/order.h"
#include "gossip/services/services.h"

#define KEYS_MAX 256u
#define SEND_MS 100
#define LINGER_MS 1000
#define REPEAT_MS 5000  /* the list is sent again, since messages may be lost, */
#define BELIEVE_MS 15000 /* and forgotten if it is not */
#define TRIPS 3          /* round trips from one node's turn to the next one's */
#define STEP_US_MIN 1000
#define STEP_US_MAX 500000

/* ---------------------------------------------------------------- this node */

/* Returns the index of the first key that is not below the hash. */
static uint32_t place_of(const struct awaited *a, uint64_t key_hash) {
    uint32_t low = 0, high = a->key_count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (a->keys[middle].hash < key_hash) low = middle + 1;
        else high = middle;
    }
    return low;
}

static void forget_served(struct awaited *a, int64_t before_us) {
    uint32_t kept = 0;
    for (uint32_t i = 0; i < a->key_count; i++)
        if (a->keys[i].waits || a->keys[i].served_us > before_us) a->keys[kept++] = a->keys[i];
    a->changed = a->changed || kept < a->key_count;
    a->key_count = kept;
}

void gossip_await(struct gossip *g, uint64_t key_hash, bool waits, int64_t now_us) {
    struct awaited *a = &g->services->awaited;
    pthread_mutex_lock(&a->lock);
    uint32_t at = place_of(a, key_hash);
    bool known = at < a->key_count && a->keys[at].hash == key_hash, changes = waits && !known;
    if (changes && a->key_count == KEYS_MAX) {
        forget_served(a, INT64_MAX);
        at = place_of(a, key_hash);
    }
    if (changes && a->key_count < KEYS_MAX) {
        if (!a->keys) a->keys = mem_alloc(KEYS_MAX * sizeof *a->keys);
        memmove(&a->keys[at + 1], &a->keys[at], (a->key_count++ - at) * sizeof *a->keys);
        a->keys[at].hash = key_hash;
        known = a->changed = true;
        atomic_store(&a->active, true);
    }
    if (known) a->keys[at].waits = waits;
    if (known) a->keys[at].served_us = now_us;
    pthread_mutex_unlock(&a->lock);
    if (changes) gossip_hurry(g);
}

static void write_keys(struct gossip *g, struct wire_writer *w) {
    struct awaited *a = &g->services->awaited;
    message_begin(g, w, MESSAGE_AWAITED);
    wire_u64(w, a->key_count);
    for (uint32_t i = 0; i < a->key_count; i++) wire_u64(w, a->keys[i].hash);
    a->changed = false;
    a->sent_us = g->now.mono_us;
    atomic_store(&a->active, a->key_count > 0);
}

int64_t awaited_tick(struct gossip *g) {
    struct awaited *a = &g->services->awaited;
    int64_t now_us = g->now.mono_us;
    if (!atomic_load_explicit(&a->active, memory_order_relaxed)) return INT64_MAX;
    pthread_mutex_lock(&a->lock);
    if (now_us - a->forgot_us >= LINGER_MS * MS) {
        forget_served(a, now_us - LINGER_MS * MS);
        a->forgot_us = now_us;
    }
    int64_t due_us = a->sent_us + (a->changed ? SEND_MS : REPEAT_MS) * MS;
    bool due = due_us <= now_us, sends = due && publish_has_peers(g) && !window_opens_us(g);
    struct wire_writer w;
    if (sends) write_keys(g, &w);
    if (due) due_us = now_us + (a->changed ? SEND_MS : REPEAT_MS) * MS;
    pthread_mutex_unlock(&a->lock); /* before the message is sent, since clients wait for the lock */
    if (sends) transfer_broadcast(g, &w);
    return due_us;
}

/* -------------------------------------------------------------- other nodes */

static struct awaited_there *there_of(struct awaited *a, uint64_t node) {
    for (uint32_t i = 0; i < a->there_count; i++)
        if (a->there[i].node == node) return &a->there[i];
    a->there = mem_realloc(a->there, (a->there_count + 1) * sizeof *a->there);
    a->there[a->there_count] = (struct awaited_there){.node = node};
    return &a->there[a->there_count++];
}

void awaited_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct awaited *a = &g->services->awaited;
    uint64_t keys[KEYS_MAX], count = wire_read_u64(r);
    if (count > KEYS_MAX) r->bad = true;
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        keys[i] = wire_read_u64(r);
        if (i && keys[i] <= keys[i - 1]) r->bad = true;
    }
    if (r->bad) return;
    pthread_mutex_lock(&a->lock);
    struct awaited_there *there = there_of(a, from->id.node);
    there->heard_us = g->now.mono_us;
    there->trip_us = from->ack_us;
    there->key_count = (uint32_t)count;
    there->keys = mem_realloc(there->keys, (count + 1) * sizeof *keys);
    if (count) memcpy(there->keys, keys, count * sizeof *keys);
    pthread_mutex_unlock(&a->lock);
}

/* Clients wait there for this key. */
static bool is_awaited_there(const struct awaited_there *there, uint64_t key_hash, int64_t now_us) {
    if (now_us - there->heard_us > BELIEVE_MS * MS) return false;
    return bsearch(&key_hash, there->keys, there->key_count, sizeof key_hash, order_u64) != NULL;
}

static uint64_t order_of(uint64_t key_hash, uint64_t node) {
    uint64_t state = key_hash ^ node;
    return rng_mix(&state);
}

int64_t gossip_turn_us(struct gossip *g, uint64_t key_hash, uint64_t self, uint64_t writer, int64_t now_us) {
    struct awaited *a = &g->services->awaited;
    int64_t before = 0, step_us = STEP_US_MIN;
    if (self == writer) return 0;
    pthread_mutex_lock(&a->lock);
    for (uint32_t i = 0; i < a->there_count; i++) {
        const struct awaited_there *there = &a->there[i];
        if (!is_awaited_there(there, key_hash, now_us)) continue;
        if (there->node == writer || order_of(key_hash, there->node) < order_of(key_hash, self)) before++;
        if (TRIPS * there->trip_us > step_us) step_us = TRIPS * there->trip_us;
    }
    pthread_mutex_unlock(&a->lock);
    return before * (step_us < STEP_US_MAX ? step_us : STEP_US_MAX);
}

void awaited_free(struct gossip *g) {
    struct awaited *a = &g->services->awaited;
    for (uint32_t i = 0; i < a->there_count; i++) mem_free(a->there[i].keys);
    mem_free(a->there);
    mem_free(a->keys);
    pthread_mutex_destroy(&a->lock);
}
