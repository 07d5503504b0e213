#include "net/clients/tracking.h"

#include <assert.h>
#include <stdlib.h>

#include "core/locks.h"
#include "lattice/access/loans.h"
#include "lattice/values/hash.h"
#include "net/clients/session.h"
#include "net/options/options.h"
#include "net/reply/reply.h"
#include "net/routing/routing.h"

/* Counted by reference, since a shard's table may name it after the session has ended. */
struct tracking {
    size_t refs; /* this and the rest are guarded by trackers.lock; the client's own thread writes `choice` and `prefixes`, and may read them */
    bool on, broken;
    bool is_listener; /* for a node of another group. It hears only of keys here, or two nodes would tell each other for ever */
    uint64_t number;  /* see tracking_noloop */
    uint64_t session_id;
    struct tracking_choice choice;
    struct outbox *own, *to; /* to: NULL if there is no redirection */
    struct bytes *prefixes;
    size_t prefix_count;
    struct tracking *next, *prev; /* in trackers.list, while `on` */
    bool except; /* the client's own thread only */
};

/* A key that clients have read, and these clients, sorted by address. */
struct read_key {
    uint64_t hash;
    struct buf name;
    struct tracking **by;
    size_t count, cap;
};

struct trackers {
    struct host *host;
    struct shard_tracker tracker;
    pthread_mutex_t switching; /* held while the shards begin or end to tell of changes */
    pthread_mutex_t lock;
    struct tracking *list;
    _Atomic uint64_t clients, broadcasts, keys;
    _Atomic uint64_t own_clients, own_broadcasts; /* without listeners */
    _Atomic uint64_t numbers, prefix_changes;
    atomic_size_t bytes;             /* of the keys, as the quota counts them */
    uint64_t keys_max; /* of each shard */
    const struct session *_Atomic flushes; /* runs FLUSHALL; if several do, one of them */
    struct shard_keys {
        struct table table;
        struct mem_account account;
    } *shards; /* NULL: nobody has tracked keys yet */
    pthread_mutex_t elsewhere_lock; /* is to `elsewhere` what a shard's lock is to its keys */
    struct shard_keys elsewhere;
};

#define QUOTA_SHARE 4 /* the keys take at most this part of maxmemory-clients */

/* With its place in the table. */
static size_t bytes_of_key(const struct read_key *key) { return mem_held(sizeof *key) + mem_held(key->name.cap) + (key->cap + 2) * sizeof(void *); }

static void count_bytes(struct trackers *t, size_t more) {
    atomic_fetch_add(&t->bytes, more);
    atomic_fetch_add(&t->host->quota.bytes, more);
}

static _Thread_local const struct session *running_session; /* this thread runs commands of this client */

void tracking_runs(const struct session *s) { running_session = s; }
uint64_t tracking_noloop(const struct session *s) { return tracking_choice(s) && s->tracking->choice.noloop ? s->tracking->number : s->noloop; }
uint64_t tracking_writer(void) { return running_session ? tracking_noloop(running_session) : 0; }

/* ---------------------------------------------------------------- messages */

static struct message *key_message(struct bytes name) {
    struct buf text = {0};
    buf_put_str(&text, ">2\r\n$10\r\ninvalidate\r\n*1\r\n");
    resp_bulk(&text, name);
    struct message *m = message_new(buf_bytes(&text));
    buf_fini(&text);
    return m;
}

static void say_broken(const struct tracking *t) {
    struct buf text = {0};
    buf_printf(&text, ">2\r\n$21\r\ntracking-redir-broken\r\n:%llu\r\n", (unsigned long long)t->choice.redirect);
    struct message *m = message_new(buf_bytes(&text));
    outbox_send(t->own, m);
    message_drop(m);
    buf_fini(&text);
}

static void send(struct tracking *t, struct message *m) {
    if (!t->to) {
        outbox_send(t->own, m);
    } else if (!outbox_send(t->to, m)) {
        t->broken = true;
        say_broken(t);
    }
}

static void send_change(struct tracking *t, struct message *m, uint64_t writer) {
    if (writer && (t->is_listener || t->choice.hears_writers)) {
        struct message *by = message_new(bytes_of(&writer, sizeof writer));
        send(t, by);
        message_drop(by);
    }
    if (writer != t->number) send(t, m);
}

static bool wants(const struct tracking *t, struct bytes name) {
    if (!t->choice.bcast) return false;
    for (size_t i = 0; i < t->prefix_count; i++) {
        struct bytes prefix = t->prefixes[i];
        if (name.len >= prefix.len && (!prefix.len || memcmp(name.data, prefix.data, prefix.len) == 0)) return true;
    }
    return false;
}

/* ------------------------------------------------------------------- tables */

static void drop_prefixes(struct tracking *t) {
    while (t->prefix_count) mem_free((void *)(uintptr_t)t->prefixes[--t->prefix_count].data);
}

static void drop(struct tracking *t) {
    if (--t->refs) return;
    assert(!t->on);
    if (t->to) outbox_drop(t->to);
    outbox_drop(t->own);
    drop_prefixes(t);
    mem_free(t->prefixes);
    mem_free(t);
}

static bool has_hash(void *item, const void *hash) { return ((struct read_key *)item)->hash == *(const uint64_t *)hash; }

static struct read_key *find(struct shard_keys *keys, uint64_t hash) { return table_find(&keys->table, hash, has_hash, &hash); }

/* Frees a key that is in no table any more. If there is a message, the clients that have read the key get it. */
static void release(struct trackers *t, struct read_key *key, struct message *m, uint64_t writer) {
    atomic_fetch_sub(&t->keys, 1);
    for (size_t i = 0; i < key->count; i++) {
        struct tracking *by = key->by[i];
        if (m && by->on && !by->choice.bcast) send_change(by, m, writer);
        drop(by);
    }
    count_bytes(t, -bytes_of_key(key));
    buf_fini(&key->name);
    mem_free(key->by);
    mem_free(key);
}

static void forget(struct trackers *t, struct shard_keys *keys, struct read_key *key, struct message *m, uint64_t writer) {
    table_remove(&keys->table, key->hash, key, &keys->account);
    release(t, key, m, writer);
}

static void forget_all(struct trackers *t, struct shard_keys *keys) {
    size_t at = 0;
    for (struct read_key *key; (key = table_next(&keys->table, &at));) release(t, key, NULL, 0);
    table_fini(&keys->table, &keys->account);
}

static void tell_all(struct trackers *t, bool of_elsewhere) {
    struct message *m = message_new(bytes_str(TRACKING_ALL_CHANGED));
    for (struct tracking *one = t->list; one; one = one->next)
        if (!of_elsewhere || !one->is_listener) send(one, m);
    message_drop(m);
}

/* Invalidations from another node follow the replies of a whole batch, so the writer may have read the key again. It stays a reader, and the
 * others get the message. Returns false, and does nothing, if it is no reader. */
static bool keep_writer(struct read_key *key, struct message *m, uint64_t writer) {
    size_t at = 0;
    while (at < key->count && key->by[at]->number != writer) at++;
    if (at == key->count) return false;
    for (size_t i = 0; i < key->count; i++) {
        if (key->by[i]->on && !key->by[i]->choice.bcast) send_change(key->by[i], m, writer);
        if (i != at) drop(key->by[i]);
    }
    key->by[0] = key->by[at];
    key->count = 1;
    return true;
}

static void key_changed(struct trackers *t, struct shard_keys *keys, uint64_t hash, struct bytes name, uint64_t writer) {
    struct read_key *key = find(keys, hash);
    if (!key && !atomic_load(&t->broadcasts)) return;
    struct message *m = key_message(name);
    pthread_mutex_lock(&t->lock);
    if (key && !(writer && keys == &t->elsewhere && keep_writer(key, m, writer))) forget(t, keys, key, m, writer);
    for (struct tracking *one = atomic_load(&t->broadcasts) ? t->list : NULL; one; one = one->next)
        if (wants(one, name) && (keys != &t->elsewhere || !one->is_listener)) send_change(one, m, writer);
    pthread_mutex_unlock(&t->lock);
    message_drop(m);
}

static void on_changed(void *arg, uint32_t shard, struct key_ref key) {
    struct trackers *t = arg;
    if (database_is_hidden(database_of(key.name))) return;
    if (key.hash && !key.name.data) {
        const struct read_key *read = find(&t->shards[shard], key.hash);
        struct buf name = {0}; /* a copy, since the key is forgotten */
        if (read) buf_put_bytes(&name, buf_bytes(&read->name));
        if (read) key_changed(t, &t->shards[shard], key.hash, buf_bytes(&name), tracking_writer());
        buf_fini(&name);
        return;
    }
    if (key.hash) {
        key_changed(t, &t->shards[shard], key.hash, database_shown(key.name), tracking_writer());
        return;
    }
    pthread_mutex_lock(&t->lock);
    forget_all(t, &t->shards[shard]);
    if (!running_session || atomic_load(&t->flushes) != running_session) tell_all(t, false);
    pthread_mutex_unlock(&t->lock);
}

void tracking_flush_begins(const struct session *s) { atomic_store(&s->host->trackers->flushes, s); }

void tracking_flush_ends(const struct session *s, bool has_flushed) {
    struct trackers *t = s->host->trackers;
    atomic_store(&t->flushes, NULL);
    if (has_flushed) tracking_tell_all(t);
}

void tracking_tell_all(struct trackers *t) {
    pthread_mutex_lock(&t->lock);
    tell_all(t, false);
    pthread_mutex_unlock(&t->lock);
}

/* Returns the place of the client among those that have read the key, or where it belongs. */
static size_t place_of(const struct read_key *key, const struct tracking *by) {
    size_t low = 0, high = key->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if ((uintptr_t)key->by[middle] < (uintptr_t)by) low = middle + 1;
        else high = middle;
    }
    return low;
}

static void add_reader(struct trackers *t, struct read_key *key, struct tracking *by) {
    size_t at = place_of(key, by);
    if (at < key->count && key->by[at] == by) return;
    if (key->count == key->cap) {
        size_t before = key->cap ? bytes_of_key(key) : 0;
        key->by = mem_realloc(key->by, (key->cap = key->cap ? key->cap * 2 : 2) * sizeof(struct tracking *));
        count_bytes(t, bytes_of_key(key) - before);
    }
    memmove(key->by + at + 1, key->by + at, (key->count - at) * sizeof(struct tracking *));
    key->by[at] = by;
    key->count++;
    pthread_mutex_lock(&t->lock);
    by->refs++;
    pthread_mutex_unlock(&t->lock);
}

static bool is_full(const struct trackers *t, const struct shard_keys *keys) {
    size_t most = (size_t)config_integer(t->host->config, OPTION_MAXMEMORY_CLIENTS) / QUOTA_SHARE;
    if (most && t->bytes > most) return keys->table.count;
    return keys->table.count / (keys == &t->elsewhere ? t->host->node->shard_count : 1) >= t->keys_max;
}

static void invalidate(struct trackers *t, struct shard_keys *keys, struct read_key *key) {
    struct message *m = key_message(buf_bytes(&key->name));
    pthread_mutex_lock(&t->lock);
    forget(t, keys, key, m, 0);
    pthread_mutex_unlock(&t->lock);
    message_drop(m);
}

/* A random key makes room. Its clients are told that it has changed. */
static void make_room(struct trackers *t, struct shard_keys *keys, uint64_t seed) {
    struct rng rng;
    rng_seed(&rng, seed);
    invalidate(t, keys, table_random(&keys->table, &rng));
}

static void note_read(struct trackers *t, struct shard_keys *keys, struct tracking *by, uint64_t hash, struct bytes name) {
    struct read_key *key = find(keys, hash);
    if (!key) {
        while (is_full(t, keys)) make_room(t, keys, hash + keys->table.count);
        key = mem_zero(1, sizeof *key);
        key->hash = hash;
        buf_put_bytes(&key->name, name);
        table_insert(&keys->table, hash, key, &keys->account);
        atomic_fetch_add(&t->keys, 1);
    }
    add_reader(t, key, by);
}

bool tracking_notes_reads(const struct session *s) {
    const struct tracking *by = s->tracking;
    return by->on && !by->choice.bcast && !(by->choice.optin && !by->except) && !(by->choice.optout && by->except);
}

/* All threads read for a listener, while another one may change its choice. So its reads are always noted. */
void tracking_read(struct session *s, uint32_t shard, struct key_ref ref) {
    struct trackers *t = s->host->trackers;
    if (s->tracking->is_listener || tracking_notes_reads(s)) note_read(t, &t->shards[shard], s->tracking, ref.hash, database_shown(ref.name));
}

/* ----------------------------------------------------------- keys elsewhere */

static uint64_t hash_elsewhere(const struct trackers *t, unsigned database, struct bytes key) {
    return hash_key(&t->host->node->seed, key) + database;
}

void tracking_read_elsewhere(struct session *s, unsigned database, struct bytes key) {
    struct trackers *t = s->host->trackers;
    pthread_mutex_lock(&t->elsewhere_lock);
    if (s->tracking) note_read(t, &t->elsewhere, s->tracking, hash_elsewhere(t, database, key), key);
    pthread_mutex_unlock(&t->elsewhere_lock);
}

void tracking_changed_elsewhere(struct trackers *t, unsigned database, struct bytes key, uint64_t writer) {
    pthread_mutex_lock(&t->elsewhere_lock);
    key_changed(t, &t->elsewhere, hash_elsewhere(t, database, key), key, writer);
    pthread_mutex_unlock(&t->elsewhere_lock);
}

void tracking_elsewhere_flushed(struct trackers *t) {
    pthread_mutex_lock(&t->elsewhere_lock);
    pthread_mutex_lock(&t->lock);
    if (t->elsewhere.table.count || atomic_load(&t->own_broadcasts)) tell_all(t, true);
    forget_all(t, &t->elsewhere);
    pthread_mutex_unlock(&t->lock);
    pthread_mutex_unlock(&t->elsewhere_lock);
}

bool tracking_keys_moved(struct trackers *t, uint32_t shard, bool (*has_moved)(const void *arg, struct bytes key), const void *arg) {
    if (!atomic_load(&t->clients)) return true;
    if (!node_enter_merging(t->host->node, shard)) return false;
    uint64_t *hashes = mem_alloc((t->shards[shard].table.count + 1) * sizeof *hashes);
    size_t at = 0, count = 0;
    for (const struct read_key *key; (key = table_next(&t->shards[shard].table, &at));)
        if (has_moved(arg, buf_bytes(&key->name))) hashes[count++] = key->hash;
    while (count--) on_changed(t, shard, (struct key_ref){.hash = hashes[count]});
    node_unlock(t->host->node, shard);
    mem_free(hashes);
    return true;
}

/* --------------------------------------------------------------- on and off */

/* The shards tell of changes while there is a client that tracks keys. */
static void listen(struct trackers *t, bool on) {
    const struct node *node = t->host->node;
    if (!t->shards) t->shards = mem_zero(node->shard_count, sizeof *t->shards);
    for (uint32_t i = 0; i < node->shard_count; i++) {
        shard_borrow(node->shards[i]);
        shard_track(node->shards[i], on && !t->host->upstream ? &t->tracker : NULL);
        pthread_mutex_lock(&t->lock);
        if (!on) forget_all(t, &t->shards[i]);
        pthread_mutex_unlock(&t->lock);
        shard_give_back(node->shards[i]);
    }
    if (!on) tracking_elsewhere_flushed(t);
}

static void link_up(struct trackers *t, struct tracking *one, bool on) {
    if (on) {
        one->next = t->list;
        one->prev = NULL;
        if (t->list) t->list->prev = one;
        t->list = one;
    } else {
        *(one->prev ? &one->prev->next : &t->list) = one->next;
        if (one->next) one->next->prev = one->prev;
    }
    one->on = on;
}

static void add_prefix(struct tracking *t, struct bytes prefix) {
    for (size_t i = 0; i < t->prefix_count; i++)
        if (bytes_equal(t->prefixes[i], prefix)) return;
    uint8_t *copy = mem_alloc(prefix.len + 1);
    if (prefix.len) memcpy(copy, prefix.data, prefix.len);
    t->prefixes = mem_realloc(t->prefixes, (t->prefix_count + 1) * sizeof *t->prefixes);
    t->prefixes[t->prefix_count++] = bytes_of(copy, prefix.len);
}

static void choose(struct tracking *one, const struct tracking_choice *choice, struct outbox *to, const struct bytes *prefixes, size_t count) {
    if (one->to) outbox_drop(one->to);
    if (to) outbox_keep(to);
    one->to = to;
    one->choice = *choice;
    one->broken = false;
    if (choice->bcast && !count) add_prefix(one, (struct bytes){0});
    for (size_t i = 0; i < count; i++) add_prefix(one, prefixes[i]);
}

void tracking_on(struct session *s, const struct tracking_choice *choice, struct outbox *to, const struct bytes *prefixes, size_t count) {
    struct trackers *t = s->host->trackers;
    if (!s->tracking) {
        s->tracking = mem_zero(1, sizeof *s->tracking);
        s->tracking->refs = 1;
        s->tracking->number = (s->host->run_id[0] >> 1) + atomic_fetch_add(&t->numbers, 1) + 1;
        s->tracking->is_listener = routing_is_remote_session(s, NULL);
        s->tracking->session_id = s->id;
        s->tracking->own = s->outbox;
        outbox_keep(s->outbox);
    }
    pthread_mutex_lock(&t->switching);
    if (!atomic_load(&t->clients)) listen(t, true);
    pthread_mutex_lock(&t->lock);
    choose(s->tracking, choice, to, prefixes, count);
    atomic_fetch_add(&t->prefix_changes, choice->bcast);
    atomic_store(&s->shown.redirect, (int64_t)choice->redirect);
    if (!s->tracking->on) {
        atomic_fetch_add(&t->clients, 1);
        atomic_fetch_add(&t->own_clients, !s->tracking->is_listener);
        atomic_fetch_add(&t->broadcasts, choice->bcast);
        atomic_fetch_add(&t->own_broadcasts, choice->bcast && !s->tracking->is_listener);
        link_up(t, s->tracking, true);
    }
    pthread_mutex_unlock(&t->lock);
    pthread_mutex_unlock(&t->switching);
}

void tracking_off(struct session *s) {
    struct trackers *t = s->host->trackers;
    struct tracking *one = s->tracking;
    if (!one || !one->on) return;
    pthread_mutex_lock(&t->switching);
    pthread_mutex_lock(&t->lock);
    link_up(t, one, false);
    atomic_fetch_sub(&t->own_clients, !one->is_listener);
    atomic_fetch_sub(&t->broadcasts, one->choice.bcast);
    atomic_fetch_sub(&t->own_broadcasts, one->choice.bcast && !one->is_listener);
    atomic_fetch_add(&t->prefix_changes, one->choice.bcast);
    drop_prefixes(one);
    one->except = one->broken = false;
    atomic_store(&s->shown.redirect, -1);
    pthread_mutex_unlock(&t->lock);
    if (atomic_fetch_sub(&t->clients, 1) == 1) listen(t, false);
    pthread_mutex_unlock(&t->switching);
}

void tracking_free(struct session *s) {
    struct trackers *t = s->host->trackers;
    if (!s->tracking) return;
    tracking_off(s);
    pthread_mutex_lock(&t->lock);
    drop(s->tracking);
    pthread_mutex_unlock(&t->lock);
    s->tracking = NULL;
}

/* ------------------------------------------------------------------- leaves */

void tracking_copy_ended(struct trackers *t, uint32_t shard, uint64_t key_hash) {
    struct read_key *key = atomic_load(&t->clients) ? find(&t->shards[shard], key_hash) : NULL;
    if (key) invalidate(t, &t->shards[shard], key);
}

void tracking_broadcast(struct trackers *t, struct bytes key, uint32_t writer) {
    struct message *m = key_message(key);
    pthread_mutex_lock(&t->lock);
    for (struct tracking *one = t->list; one; one = one->next)
        if (wants(one, key) && (!writer || writer != (uint32_t)one->number)) send(one, m);
    pthread_mutex_unlock(&t->lock);
    message_drop(m);
}

void tracking_pass_on(struct session *s, struct bytes message) {
    struct trackers *t = s->host->trackers;
    struct message *m = message_new(message);
    pthread_mutex_lock(&t->lock);
    if (s->tracking && s->tracking->on && !s->tracking->choice.bcast) send(s->tracking, m);
    pthread_mutex_unlock(&t->lock);
    message_drop(m);
}

void tracking_flush_before_error(const struct session *s, struct buf *out, size_t at) {
    const struct tracking_choice *choice = tracking_choice(s);
    struct bytes flush = bytes_str(TRACKING_ALL_CHANGED);
    size_t len = out->len - at;
    if (!s->host->upstream || !s->resp3 || !choice || choice->redirect) return;
    if (!len || !reply_has_code(bytes_of(out->data + at, len), "TRYAGAIN")) return;
    buf_put_bytes(out, flush);
    memmove(out->data + at + flush.len, out->data + at, len);
    memcpy(out->data + at, flush.data, flush.len);
}

uint64_t trackers_prefix_changes(const struct trackers *t) { return atomic_load(&t->prefix_changes); }

void trackers_each_prefix(struct trackers *t, void (*visit)(void *arg, uint64_t session_id, struct bytes prefix), void *arg) {
    pthread_mutex_lock(&t->lock);
    for (const struct tracking *one = t->list; one; one = one->next)
        for (size_t i = 0; i < one->prefix_count; i++) visit(arg, one->session_id, one->prefixes[i]);
    pthread_mutex_unlock(&t->lock);
}

void tracking_set_prefixes(struct session *s, const struct bytes *prefixes, size_t count) {
    pthread_mutex_lock(&s->host->trackers->lock);
    drop_prefixes(s->tracking);
    for (size_t i = 0; i < count; i++) add_prefix(s->tracking, prefixes[i]);
    pthread_mutex_unlock(&s->host->trackers->lock);
}

void tracking_set_noloop(struct session *s, uint64_t number) {
    s->noloop = number;
    if (!number || !s->tracking || s->tracking->number == number) return;
    pthread_mutex_lock(&s->host->trackers->lock);
    s->tracking->number = number;
    pthread_mutex_unlock(&s->host->trackers->lock);
}

/* ------------------------------------------------------------------ questions */

const struct tracking_choice *tracking_choice(const struct session *s) { return s->tracking && s->tracking->on ? &s->tracking->choice : NULL; }

bool tracking_is_broken(const struct session *s) {
    struct trackers *t = s->host->trackers;
    pthread_mutex_lock(&t->lock);
    bool broken = s->tracking && s->tracking->broken;
    pthread_mutex_unlock(&t->lock);
    return broken;
}

size_t tracking_prefixes(const struct session *s, const struct bytes **out) {
    *out = s->tracking ? s->tracking->prefixes : NULL;
    return s->tracking ? s->tracking->prefix_count : 0;
}

void tracking_except(struct session *s, bool except) { s->tracking->except = except; }
bool tracking_excepts(const struct session *s) { return s->tracking && s->tracking->except; }

struct trackers *trackers_new(struct host *host) {
    struct trackers *t = mem_zero(1, sizeof *t);
    uint64_t most = (uint64_t)config_integer(host->config, OPTION_TRACKING_TABLE_MAX_KEYS);
    t->host = host;
    t->tracker = (struct shard_tracker){on_changed, t};
    t->keys_max = most ? (most + host->node->shard_count - 1) / host->node->shard_count : UINT64_MAX;
    lock_init(&t->switching, LOCK_TRACKING_SWITCHING);
    lock_init(&t->lock, LOCK_TRACKING);
    lock_init(&t->elsewhere_lock, LOCK_TRACKING_ELSEWHERE);
    return t;
}

void trackers_free(struct trackers *t) {
    assert(!t->list);
    pthread_mutex_destroy(&t->switching);
    pthread_mutex_destroy(&t->lock);
    pthread_mutex_destroy(&t->elsewhere_lock);
    mem_free(t->shards);
    mem_free(t);
}

uint64_t trackers_clients(const struct trackers *t) { return atomic_load(&t->own_clients); }
uint64_t trackers_broadcasts(const struct trackers *t) { return atomic_load(&t->own_broadcasts); }
uint64_t trackers_keys(const struct trackers *t) { return atomic_load(&t->keys); }
