#include "net/clients/events.h"

#include <assert.h>

#include "core/locks.h"
#include "lattice/access/loans.h"
#include "net/clients/evicted_names.h"
#include "net/clients/host.h"
#include "net/clients/pubsub_leaves.h"
#include "net/clients/types.h"
#include "net/options/options.h"
#include "net/routing/routing.h"

struct events {
    struct host *host;
    struct shard_observer observer;
    pthread_mutex_t switching; /* held while the shards begin or end to tell of changes */
    bool on;
    struct evicted_names names; /* guarded by `switching` */
    _Atomic int64_t of_leaves;
};

/* ------------------------------------------------------------- collecting */

/* The changes that one thread has collected. A table finds the event of a key, since a pull may change many. */
_Thread_local struct key_event *events_collected;
static _Thread_local struct {
    struct key_event *last;
    struct table keys;
    struct mem_account account;
} collected;

static bool has_hash(void *item, const void *hash) { return ((struct key_event *)item)->hash == *(const uint64_t *)hash; }

static struct key_event *event_of(const struct shard_change *change) {
    struct key_event *event = table_find(&collected.keys, change->key.hash, has_hash, &change->key.hash);
    if (event) return event;
    struct bytes name = change->key.name;
    event = mem_zero(1, sizeof *event + name.len);
    event->hash = change->key.hash;
    event->shard = change->shard;
    event->existed = event->exists = !change->hidden; /* unless it turns out that it began */
    event->moves = change->hidden;
    event->was_due = EXPIRY_NEVER;
    event->name_len = name.len;
    if (name.len) memcpy(event->name, name.data, name.len);
    *(events_collected ? &collected.last->next : &events_collected) = event;
    collected.last = event;
    table_insert(&collected.keys, event->hash, event, &collected.account);
    return event;
}

static void on_changed(void *arg, const struct shard_change *change) {
    (void)arg;
    struct key_event *event = event_of(change);
    event->sum += change->by;
    switch (change->kind) {
    case CHANGE_ELEMENT:
        if (event->type == KEY_STRING && event->added && !change->lives) break; /* counters of the replaced key go last */
        if (change->type != KEY_GROUP || event->type == KEY_NONE) event->type = change->type;
        *(change->lives ? &event->added : &event->removed) = true;
        break;
    case CHANGE_EXPIRY:
        if (!event->expiry && !event->expired) event->was_due = change->was_due;
        event->expiry = true;
        event->expires = change->lives;
        break;
    case CHANGE_EXPIRED:
        event->was_due = change->was_due;
        event->expired = true;
        break;
    case CHANGE_FIELD_EXPIRY:
        event->field_expiry = true;
        event->field_expires = change->lives;
        break;
    case CHANGE_EVICTED: event->evicts = true; break;
    case CHANGE_FIELDS_EXPIRED: event->fields_expired = true; break;
    case CHANGE_BEGINS:
    case CHANGE_ENDS:
        if (!event->moves) event->existed = change->kind == CHANGE_ENDS;
        event->evicted |= event->evicts && event->exists && !event->expired && change->kind == CHANGE_ENDS;
        event->moves = true;
        event->exists = change->kind == CHANGE_BEGINS;
        break;
    }
}

struct key_event *events_take(void) {
    struct key_event *list = events_collected;
    events_collected = NULL;
    table_fini(&collected.keys, &collected.account);
    return list;
}

void events_put_back(struct key_event **list) {
    assert(!events_collected);
    events_collected = *list;
    *list = NULL;
    for (struct key_event *event = events_collected; event; event = event->next) {
        collected.last = event;
        table_insert(&collected.keys, event->hash, event, &collected.account);
    }
}

void events_drop(struct key_event *list) {
    while (list) {
        struct key_event *next = list->next;
        mem_free(list);
        list = next;
    }
}

/* ---------------------------------------------------------------- sending */

void events_finish(struct host *host, struct key_event *list) {
    for (const struct key_event *event = list; event; event = event->next)
        if (!event->next || event->next->shard != event->shard) routing_note_events_sent(host, event->shard);
    events_drop(list);
}

static int64_t if_sent(int64_t classes) {
    return classes & (EVENT_TO_KEY | EVENT_TO_NAME) && classes & ~(EVENT_TO_KEY | EVENT_TO_NAME) ? classes : 0;
}

int64_t events_chosen(const struct host *host) {
    int64_t of_leaves = atomic_load_explicit(&host->events->of_leaves, memory_order_relaxed);
    int64_t classes = if_sent(config_integer(host->config, OPTION_NOTIFY_KEYSPACE_EVENTS) | of_leaves);
    return classes && !host->upstream ? classes : 0; /* a leaf gets its events from its member */
}

static int64_t wanted(const struct host *host) { return (host->front ? 0 : events_chosen(host)) | routing_event_classes(host); }
bool events_want(const struct host *host, enum event_class class) { return wanted(host) & class; }

/* The channel is, for example, "__keyspace@0__:" and a key. */
static void send_on(struct host *host, int64_t classes, struct bytes name, unsigned database, struct bytes key) {
    if (classes & ~events_chosen(host)) return;
    struct keyspace_event event = {classes, !(classes & ~config_integer(host->config, OPTION_NOTIFY_KEYSPACE_EVENTS)), database, key};
    bool is_to_key = classes & EVENT_TO_KEY;
    struct buf channel = {0};
    buf_printf(&channel, "__%s@%u__:", is_to_key ? "keyspace" : "keyevent", database);
    buf_put_bytes(&channel, is_to_key ? key : name);
    pubsub_tell_event(host->channels, &(struct post){.channel = buf_bytes(&channel), .text = is_to_key ? name : key}, &event);
    buf_fini(&channel);
}

void events_publish(struct host *host, enum event_class class, struct bytes name, unsigned database, struct bytes key) {
    send_on(host, class | EVENT_TO_KEY, name, database, key);
    send_on(host, class | EVENT_TO_NAME, name, database, key);
}

void events_send(struct host *host, enum event_class class, const char *name, struct bytes key) {
    if (!(wanted(host) & class) || database_is_hidden(database_of(key)) || !routing_shows(host, key)) return;
    struct database_order order = databases_order(&host->node->databases);
    unsigned database = database_selected(&order, database_of(key));
    if (!host->front) events_publish(host, class, bytes_str(name), database, database_shown(key));
    routing_send_event(host, class, bytes_str(name), database, key);
}

void events_send_expired(struct host *host, const struct key_event *event) {
    struct bytes key = event_key(event);
    if (!(wanted(host) & EVENT_EXPIRED) || database_is_hidden(database_of(key))) return;
    struct database_order order = databases_order(&host->node->databases);
    if (!routing_send_expiry(host, database_selected(&order, database_of(key)), key, event->was_due)) events_send(host, EVENT_EXPIRED, "expired", key);
}

enum event_class event_class_of(enum key_type type) { return CLIENT_TYPES[type].class; }
/* XDEL also writes the state of its stream, so what was removed decides. */
const char *event_plain_name(const struct key_event *event) {
    bool removed = event->type == KEY_STREAM ? event->removed : !event->added;
    return removed ? CLIENT_TYPES[event->type].removed : CLIENT_TYPES[event->type].added;
}

void events_send_field_expiry(struct host *host, const struct key_event *event) {
    if (!event->field_expiry || (!event->field_expires && event->type != KEY_NONE)) return;
    events_send(host, EVENT_HASH, event->field_expires ? "hexpire" : "hpersist", event_key(event));
}

/* A change that no client of this node made. */
static void tell(struct host *host, const struct key_event *event, int64_t now_ms) {
    struct bytes key = event_key(event);
    bool existed = event->existed && !event->expired && !event->evicted;
    if (event->fields_expired) events_send(host, EVENT_HASH, "hexpired", key);
    if (event->evicted) events_send(host, EVENT_EVICTED, "evicted", key);
    if (event->expired || (existed && !event->exists && event->was_due <= now_ms)) events_send_expired(host, event);
    else if (existed && !event->exists) events_send(host, EVENT_GENERIC, "del", key);
    if (!event->exists || (existed && !event->sum)) return;
    if (!existed) events_send(host, EVENT_NEW, "new", key);
    if (event->type != KEY_NONE && event_plain_name(event)) events_send(host, event_class_of(event->type), event_plain_name(event), key);
    events_send_field_expiry(host, event);
    if (event->expiry && event->expires) events_send(host, EVENT_GENERIC, "expire", key);
    else if (event->expiry && event->type == KEY_NONE) events_send(host, EVENT_GENERIC, "persist", key);
}

/* Commands have told their changes already, so what is left was done by a peer, or is an expiry. */
static void on_unlocks(void *arg) {
    struct host *host = ((struct events *)arg)->host;
    if (!events_collected) return;
    struct key_event *list = events_take();
    int64_t now_ms = node_now(host->node).wall_ms;
    for (const struct key_event *event = list; event; event = event->next) tell(host, event, now_ms);
    events_finish(host, list);
}

static bool wants_evictions(void *arg) { return events_want(((struct events *)arg)->host, EVENT_EVICTED); }

/* -------------------------------------------------------------- on and off */

void events_choose(struct events *e) {
    const struct node *node = e->host->node;
    pthread_mutex_lock(&e->switching);
    bool on = wanted(e->host);
    for (uint32_t i = 0; on != e->on && i < node->shard_count; i++) {
        shard_borrow(node->shards[i]);
        shard_observe_changes(node->shards[i], on ? &e->observer : NULL);
        shard_give_back(node->shards[i]);
    }
    if (!on) evicted_names_fini(&e->names, e->host->node);
    e->on = on;
    pthread_mutex_unlock(&e->switching);
}

void events_tick(struct events *e) {
    if (pthread_mutex_trylock(&e->switching) != 0) return;
    if (e->on) evicted_names_tick(&e->names, e->host->node);
    pthread_mutex_unlock(&e->switching);
}

void events_choose_for_leaves(struct events *e, int64_t classes) {
    if (atomic_exchange(&e->of_leaves, classes) != classes) events_choose(e);
}

struct events *events_new(struct host *host) {
    struct events *e = mem_zero(1, sizeof *e);
    e->host = host;
    host->events = e; /* events_chosen reads it */
    e->observer = (struct shard_observer){on_changed, on_unlocks, e, wants_evictions};
    lock_init(&e->switching, LOCK_EVENTS_SWITCHING);
    events_choose(e);
    return e;
}

void events_free(struct events *e) {
    const struct node *node = e->host->node;
    for (uint32_t i = 0; e->on && i < node->shard_count; i++) {
        shard_lock(node->shards[i]);
        shard_observe_changes(node->shards[i], NULL);
        shard_unlock(node->shards[i]);
    }
    evicted_names_fini(&e->names, e->host->node);
    pthread_mutex_destroy(&e->switching);
    mem_free(e);
}
