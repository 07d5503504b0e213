/* Keyspace notifications (notify-keyspace-events): messages on the channels __keyspace@0__:KEY and __keyevent@0__:EVENT of this node, for
 * each change of a key, whether a client of this node made it or another node did. 0 is the number of the key's database.
 *
 *     shard     tells what changes at its keys (shard_observe_changes)
 *     here      collects that, a struct key_event for each key, until the command ends, or the shard is unlocked
 *     then      engine/notify.c names the event as Redis does, by the command. What other nodes did, and expiries, are named here
 *
 * Of a change that another node made, only its result is known, not the command. So it has the name of the plainest command that has this
 * result:
 *
 *     a string was written, in whatever way    set          the key is gone                              del
 *     fields of a hash: written, removed       hset, hdel   ... and the time of its expiry has come      expired
 *     members of a set                         sadd, srem   the expiry was changed, removed              expire, persist
 *     members of a sorted set                  zadd, zrem   the key did not exist before                 new, then the others
 *     items of a list                          rpush, lrem  an eviction has deleted the key              evicted
 *     entries of a stream                      xadd, xdel
 *     the expiry of a field: set, removed      hexpire, hpersist
 *     the time of fields has come              hexpired
 *     consumer groups                          nothing
 *
 * Several changes that arrive together are one event. A node that was away hears one event for each key that changed meanwhile.
 *
 * While the option is empty, shards tell nobody, and nothing of this runs. */
#ifndef ANNEAL_NET_CLIENTS_EVENTS_H
#define ANNEAL_NET_CLIENTS_EVENTS_H

#include "lattice/shard.h"

/* The value of the option: bit i stands for letter i of CONFIG_EVENT_LETTERS (core/config.h). */
enum event_class {
    EVENT_GENERIC = 1, EVENT_STRING = 2, EVENT_LIST = 4, EVENT_SET = 8, EVENT_HASH = 16, EVENT_ZSET = 32, EVENT_EXPIRED = 64,
    EVENT_EVICTED = 128, EVENT_STREAM = 256, EVENT_MODULE = 512, EVENT_NEW = 1024, EVENT_TO_KEY = 2048, EVENT_TO_NAME = 4096, EVENT_MISS = 8192
};

/* The changes that a command, or another node, made to one key. */
struct key_event {
    struct key_event *next;
    uint64_t hash;
    uint32_t shard;
    enum key_type type; /* of the elements that changed; KEY_NONE: only the expiry did */
    bool existed, exists;
    bool moves;            /* it was created or removed in between */
    bool added, removed;   /* elements */
    bool expiry, expires;  /* the expiry was changed; there is one now */
    bool expired;          /* it had expired before anything else was done */
    bool evicts, evicted;  /* an eviction was announced; it has ended the key */
    bool field_expiry, field_expires; /* the expiry of a field was changed; there is one now */
    bool fields_expired;
    int64_t was_due;       /* when it would have expired */
    uint64_t sum;          /* 0: what was removed was put back */
    size_t name_len;
    uint8_t name[];
};

struct host;
struct events;
struct events *events_new(struct host *host);
void events_free(struct events *e);
/* Call it when the option may have changed. No shard may be locked. */
void events_choose(struct events *e);
void events_tick(struct events *e); /* about every 100 ms. No shard may be locked */
void events_choose_for_leaves(struct events *e, int64_t classes); /* the union of their options. No shard may be locked */
/* The stored name: see lattice/values/database.h. */
static inline struct bytes event_key(const struct key_event *event) { return bytes_of(event->name, event->name_len); }

/* The changes that this thread has collected, the first one first. NULL: none. The shards are still locked. */
extern _Thread_local struct key_event *events_collected;
/* Takes the list. The caller frees it with events_drop. */
struct key_event *events_take(void);
void events_put_back(struct key_event **list); /* the thread goes on collecting where events_take left off */
void events_drop(struct key_event *list);
void events_finish(struct host *host, struct key_event *list); /* events_drop for a list whose events were sent */

/* Sends an event to subscribers, if its class is wanted. `key` is a stored name, and its shard is locked. Any locks may be held but that of pub/sub. */
void events_send(struct host *host, enum event_class class, const char *name, struct bytes key);
/* The same for an event that another node has told of, with the names that clients know. */
void events_publish(struct host *host, enum event_class class, struct bytes name, unsigned database, struct bytes key);
int64_t events_chosen(const struct host *host); /* the classes for this node's clients and leaves; 0 if they get no event */
bool events_want(const struct host *host, enum event_class class);
/* The class of events about elements of a type, and the names above. NULL: there is no event. */
enum event_class event_class_of(enum key_type type);
void events_send_expired(struct host *host, const struct key_event *event);
void events_send_field_expiry(struct host *host, const struct key_event *event); /* hexpire or hpersist, if there was such a change */
const char *event_plain_name(const struct key_event *event);

#endif
