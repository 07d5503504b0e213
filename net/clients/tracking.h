/* CLIENT TRACKING: tells clients that cache keys which of them have changed, whether on this node or on another one.
 *
 * A client that reads a key is noted in the table of the key's shard. When the key changes, the client gets one message, and is noted
 * again when it reads the key again. With BCAST, a client gets a message for every change of keys that begin with its prefixes, and is in no
 * table. The messages are in RESP3. A client that speaks RESP2 gets them only if another client redirects them to it, and it has
 * subscribed to a channel (resp/client.c).
 *
 * Threads: a shard's table is guarded by the shard's lock. The clients' tracking options have a lock of their own.
 * While no client tracks keys, shards tell of no changes. */
#ifndef ANNEAL_NET_CLIENTS_TRACKING_H
#define ANNEAL_NET_CLIENTS_TRACKING_H

#include "core/bytes.h"
#include "lattice/shard.h"

#define TRACKING_ALL_CHANGED ">2\r\n$10\r\ninvalidate\r\n_\r\n"

struct host;
struct session;
struct outbox;
struct tracking; /* of one client; session->tracking is NULL until it tracks keys for the first time */
struct trackers; /* all of a host */

struct tracking_choice {
    bool bcast, optin, optout, noloop;
    bool hears_writers; /* like the listener of another node: see tracking_noloop */
    uint64_t redirect; /* the client that gets the messages; 0: the client itself */
};

struct trackers *trackers_new(struct host *host);
void trackers_free(struct trackers *t); /* free the sessions first */
uint64_t trackers_clients(const struct trackers *t); /* without the listeners of other nodes */
uint64_t trackers_broadcasts(const struct trackers *t); /* clients with BCAST */
uint64_t trackers_keys(const struct trackers *t);

/* Begins to track, or changes the choice. `to`: the outbox of choice->redirect, or NULL; the caller keeps its reference. The prefixes are
 * added to those that there are; none means all keys. No shard may be locked in this call and the next one. */
void tracking_on(struct session *s, const struct tracking_choice *choice, struct outbox *to, const struct bytes *prefixes, size_t count);
void tracking_off(struct session *s);
void tracking_free(struct session *s); /* the session ends */

/* For the client's own thread. NULL: the client does not track keys. */
const struct tracking_choice *tracking_choice(const struct session *s);
bool tracking_is_broken(const struct session *s); /* the client that gets the messages is gone */
size_t tracking_prefixes(const struct session *s, const struct bytes **out); /* returns how many there are */
/* CLIENT CACHING: whether the next command is an exception to OPTIN or OPTOUT. */
void tracking_except(struct session *s, bool except);
bool tracking_excepts(const struct session *s);

/* The thread runs commands of this client, or (NULL) of none. Changes that the client makes itself are left out if it chose NOLOOP. */
void tracking_runs(const struct session *s);
/* A number by which all nodes know a client that has chosen NOLOOP; 0 for other clients. The listener of another node gets it as a message
 * of its own, in 8 bytes, in front of the invalidation that this client has caused. */
uint64_t tracking_noloop(const struct session *s);
uint64_t tracking_writer(void); /* tracking_noloop of the client whose commands this thread runs */
/* The client has read a key, whose shard is still locked. */
void tracking_read(struct session *s, uint32_t shard, struct key_ref key);
bool tracking_notes_reads(const struct session *s); /* of its present command */
/* The same for decided keys and those of other groups, which are in no shard of this node. Their node says which were read, and which have changed. Any thread. */
void tracking_read_elsewhere(struct session *s, unsigned database, struct bytes key);
void tracking_changed_elsewhere(struct trackers *t, unsigned database, struct bytes key, uint64_t writer);
void tracking_elsewhere_flushed(struct trackers *t);
/* Invalidates the keys of a shard that this node no longer serves. No shard may be locked. False: a slow script is in the way. */
bool tracking_keys_moved(struct trackers *t, uint32_t shard, bool (*has_moved)(const void *arg, struct bytes key), const void *arg);
void tracking_tell_all(struct trackers *t); /* all keys may have changed */
/* The session runs FLUSHALL: one message is sent at its end, not one for each shard. An attempt that has only waited sends none. */
void tracking_flush_begins(const struct session *s);
void tracking_flush_ends(const struct session *s, bool has_flushed);

/* ------------------------------------------------------------------- leaves */

/* A leaf's shards tell of no changes, since a fetch is none. It calls these functions instead, from any thread. */
void tracking_copy_ended(struct trackers *t, uint32_t shard, uint64_t key_hash); /* the shard is locked */
void tracking_broadcast(struct trackers *t, struct bytes key, uint32_t writer);  /* writer: the low bits of tracking_noloop */
void tracking_pass_on(struct session *s, struct bytes message);                  /* of the client's session on the member */
uint64_t trackers_prefix_changes(const struct trackers *t);                      /* counts up when the prefixes may have changed */
void trackers_each_prefix(struct trackers *t, void (*visit)(void *arg, uint64_t session_id, struct bytes prefix), void *arg);
/* On a leaf: if the error at `at` is TRYAGAIN, puts an invalidation of all keys in front of it. Otherwise redis-py keeps a placeholder in
 * its cache, and its next read of that key hangs. */
void tracking_flush_before_error(const struct session *s, struct buf *out, size_t at);
/* On a member: replaces the prefixes of a session with BCAST, and misses no change meanwhile. */
void tracking_set_prefixes(struct session *s, const struct bytes *prefixes, size_t count);
/* On a member: the session stands for a client whose tracking_noloop is `number`. */
void tracking_set_noloop(struct session *s, uint64_t number);

#endif
