/* The interface for forwarding commands to other nodes. Clients, the gate and the server call these functions, and know no destination
 * (destination.h). README.md shows the path of a command. Only a session's own thread may use the session. */
#ifndef ANNEAL_NET_ROUTING_ROUTING_H
#define ANNEAL_NET_ROUTING_ROUTING_H

#include "net/clients/session.h"

struct call;
struct description;
struct key_use;

/* ----------------------------------------------------------------- the node */

struct router *routing_new(void);  /* without destinations; mem_free frees it */
void routing_open(struct host *h); /* adds the destinations that the options ask for */
void routing_close(struct host *h);
void routing_follow_options(struct host *h);
void routing_tick(struct worker *w); /* about every 100 ms */
void routing_end_worker(struct worker *w);
const char *routing_why_unready(const struct host *h);                 /* NULL: the node knows where all keys belong */
void routing_report_cross_slot(const struct host *h, struct buf *out); /* see cross_slot.h */
bool routing_has_all_keys(const struct host *h);
bool routing_may_forward(const struct host *h, unsigned database, struct bytes key);
bool routing_shows(const struct host *h, struct bytes stored_name); /* false for a copy that a key transfer has made or left */
/* Sends changed scripts, users or purges (net/node/cluster_facts.h) to the destinations that keep their own, and frees `news`. `h` may be NULL. */
void routing_broadcast(struct host *h, struct buf *news);
/* Sends a message of PUBLISH to the other nodes, behind the writes before it. `by` is NULL if a reply has brought it.
 * `is_nested`: a transaction or script of `by` publishes, so the message leaves at routing_end_command. */
void routing_post(struct host *h, const struct post *post, struct session *by, bool is_nested);
void routing_end_command(struct session *s); /* the command has unlocked its shards */

/* ---------------------------------------------------------------- a command */

/* Runs an admitted call where it belongs. A call that is forwarded has no reply yet. */
void routing_run(struct call *call);
bool routing_seems_remote(const struct session *s, struct bytes key);      /* a guess: the key is not worth a prefetch */
bool routing_is_remote(const struct call *call);                           /* a destination will run the call */
bool routing_stores_elsewhere(const struct call *call);                    /* the call needs neither memory nor disk of this node */
bool routing_prefetch(const struct call *call, const struct key_use *use); /* on a leaf, see gate_look_ahead; true: a fetch has begun */
/* A step of the gate: a script, or a remote session at the Raft leader, may use only the kind of keys that it runs on. */
enum verdict routing_admit(struct call *call);
/* Steps of the gate that check again, with the shards locked, that the keys are still here (fence.h). A script in a thread of its own
 * gets GATE_WAIT and no reply, and is not parked. */
bool routing_needs_fence(const struct call *call);
enum verdict routing_fence(struct call *call, const struct description *d);
enum verdict routing_fence_all(struct call *waiter, const struct call *calls, size_t count) MUST_CHECK;

/* Call it before a script with session.has_claimed_keys uses an undeclared key. It may wait. False: the script must begin anew. */
bool routing_uses_undeclared(const struct call *script, const struct call *command, bool has_written);

/* ----------------------------------------- a client with forwarded requests */

bool routing_has_pending(const struct session *s);
bool routing_awaits_only_reads(const struct session *s);
void routing_begin_batch(const struct call *call); /* the call has made the first pending request */
size_t routing_pending_bytes(const struct session *s);
uint32_t routing_batch_bytes(const struct host *h); /* the input that is worth reading for one batch */
/* Replaces gate_admit while requests are pending. The call joins their batch or waits. */
enum verdict routing_admit_behind(struct call *call);
/* Moves the bytes of `out` after offset `from` behind the pending replies. A closing session still gets all those replies first. */
void routing_hold_reply(struct session *s, struct buf *out, size_t from);
void routing_send(struct session *s);                     /* at the end of a turn: sends the pending requests, and parks the client */
bool routing_collect(struct session *s, struct buf *out); /* appends the replies that have come; false: more are to come */
bool routing_is_done(const struct session *s);            /* the client was parked only for these replies, and has no command to retry */
bool routing_hold_monitor_lines(struct session *s, struct bytes lines); /* queues them behind pending requests; false: none is pending */
void routing_end_session(struct session *s);
/* Takes a remote session's ordered request back, if that blocks or has not left yet. Its reply is then the error UNBLOCKED. */
void routing_withdraw(struct session *s);
/* Call it when a client is gone. Returns true if its command must not stop halfway: routing then finishes it, and frees the session
 * (detached.h). */
bool routing_detach(struct session *s);
bool routing_runs_detached(struct session *s); /* for a session that is ready. False: it is not detached */

/* --------------------------------------------------- clients of other nodes */

/* True for a remote session. If `waiting_bytes` is not NULL, it gets the bytes of earlier replies to that session's node. */
bool routing_is_remote_session(const struct session *s, size_t *waiting_bytes);
struct bytes routing_renames(const struct session *s); /* renames_packed, for a session with `routing` */
/* For the client of a leaf (restrictions.h): a user that must allow each command, too, or NULL. */
const struct user *routing_second_user(const struct session *s);
struct buf *routing_slow_commands(const struct session *s); /* collects SLOWLOG entries for the client's leaf; else NULL */
bool routing_tracks_reads(const struct session *s);         /* the client's node caches the reply */
void routing_report_reads(struct call *call, const struct description *d);
int64_t routing_event_classes(const struct host *h); /* the keyspace events that other nodes have subscribed to */
void routing_send_event(struct host *h, unsigned class, struct bytes name, unsigned database, struct bytes stored_name);
void routing_note_events_sent(struct host *h, uint32_t shard); /* the events of all writes to this locked shard are sent */
/* Sends the event `expired` to subscribers here and on other nodes (expiry_events.h). False: send it like any other event. */
bool routing_send_expiry(struct host *h, unsigned database, struct bytes stored_name, int64_t at_ms);

#endif
