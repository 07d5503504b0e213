/* The protocol for forwarded requests. One stream (gossip/services/streams.h) carries the requests of all clients of a node. A message is a sequence
 * of items, packed as in core/pack.h. The forwarding end (route.h) sends:
 *
 *   HELLO    origin lineage seen token the first item. origin: the sending process. seen: its last INDEX; 0 if no request is open.
 *                                      token: from the last GOODBYE; the serving node first waits for those writes
 *   WANT     event-classes tracks      the notices that the node wants from now on; tracks: `enum want`
 *   SCRIPT   text                      a script, or all libraries; later requests name the text by its hash
 *   FORGET                             drops all SCRIPT texts
 *   REQUEST  is-logged request         is-logged: the reply must survive a change of leader
 *   END      session                   the client is gone
 *   UNBLOCK  session with-error        CLIENT UNBLOCK, for the batch's next command that blocks
 *   LEAVE                              asks for GOODBYE
 *   FACTS    text                      recent purges and other global state (net/groups/global_state.h) that later requests must see
 *   RESUME   session                   answers PAUSED, once the client has read its replies
 *   LATE                               the serving end puts it in front of a message whose writes it lacks, so its requests get TRYAGAIN
 *
 *   request := session number database flags request-tag watches user rules libraries count script* (unnamed argc argument*)*
 *
 * A request carries all client state that it needs, so it can be resent to another leader. It is one command, or a whole transaction.
 * `unnamed` is 0, or 1 + the number of a memcached command. `watches` counts the client's active WATCH commands, so that EXEC fails if the
 * serving end has not run them all. `0 0 text` precedes each command of a leaf: its dependencies
 * (engine/dependencies.h).
 *
 * The serving end (serving/downstream.h) is the Raft leader, a node of another group, or the home of ordered commands. It sends:
 *   REPLY    reply                     reply := session number database flags bytes posts reads lasts-ms
 *   WELCOME  lineage is-whole          answers HELLO, after the replies since `seen`. is-whole: no unanswered logged request has run
 *   INDEX    index                     all replies up to this Raft log entry were sent; also the leader's heartbeat
 *   EVENT    class name database key   a keyspace event
 *   CHANGED  database key              for CLIENT TRACKING
 *   FLUSHED                            any key may have changed
 *   STALE    slot                      invalidates hot copies (hot_copies.h), ahead of replies that follow the change; SLOTS: all slots
 *   GOODBYE  token                     the last item: unanswered requests have not run, and never will
 *   PAUSED   session                   the reply window is full, so the next request waits for RESUME
 *
 *   posts := (kind channel text)*      messages and purges for the forwarding node (reply_posts.h)
 *   reads := (database key)*           with FORWARDED_TRACKS. A copy of the reply is valid for lasts-ms, unless its key changes
 *
 * For long items (pieces.h), with piece := session number total offset bytes:
 *   REQUEST_PIECE piece                the serving end answers with an empty message, so that the next one is sent
 *   LONG_REQUEST  session is-logged    in place of the REQUEST whose pieces have come
 *   REPLY_PIECE   piece                the `bytes` of a REPLY with REPLY_IN_PIECES. They may precede or follow it
 * And between groups, for the order of messages (net/groups/message_order.h):
 *   WROTE         token                from the serving end: covers the writes whose replies follow
 *   AWAIT         id token             asks for REACHED. With HELLO, it delays WELCOME instead (net/groups/message_order.h)
 *   BEHIND                             a heartbeat of the serving end during that delay
 *   REACHED       id                   the serving node has the token's writes, and has sent their STALE
 *   UNREACHABLE   id                   it reaches no node that has them
 *
 * WANT follows HELLO at once, and the leader also sends the events since `seen`. Each request has
 * FORWARDED_REPORTS. Then `slower-us+1 address noloop` follows its flags, and a report (engine/report.h) follows lasts-ms in its
 * reply. `address` is the client's if MONITOR runs, else empty; `noloop` is tracking_noloop. The serving end also sends:
 *   CHANGED_BY    noloop database key  CHANGED, by a client with NOLOOP
 *   EXPIRED       time database key    the event `expired` (expiry_events.h)
 *   CURSOR        cursor               the writes of a group whose events were sent (event_backlog.h)
 *   BUSY          kind messages        a slow script holds the leader's thread; kind: `enum busy`. Requests that follow so many messages
 *                                      are dropped until BUSY_SEEN, and the forwarding end answers them with the error BUSY
 *   KILLED        session number       the request's script was killed. The reply follows, unless the stream is lost
 * The forwarding end:
 *   BUSY_SEEN                          answers each BUSY but that of BUSY_NOT
 *   WAS_KILLED    session number       precedes such a request when it is resent, so that it only gets its error
 *   EVENTS_SINCE  cursor               asks a group for the events that the cursor does not cover
 *   EXPIRED_SINCE time                 asks for the backlog of EXPIRED */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_PROTOCOL_H
#define ANNEAL_NET_ROUTING_FORWARDING_PROTOCOL_H

#include "core/pack.h"
#include "gossip/gossip.h"
#include "net/engine/report.h"

enum forwarding_item {
    ITEM_HELLO,
    ITEM_WANT,
    ITEM_SCRIPT,
    ITEM_FORGET,
    ITEM_REQUEST,
    ITEM_END,
    ITEM_UNBLOCK,
    ITEM_LEAVE,
    ITEM_FACTS,
    ITEM_RESUME,
    ITEM_REQUEST_PIECE,
    ITEM_LONG_REQUEST,
    ITEM_AWAIT,
    ITEM_BUSY_SEEN,
    ITEM_WAS_KILLED,
    ITEM_EXPIRED_SINCE,
    ITEM_EVENTS_SINCE,
    ITEM_COPIES_PING, /* these two: copy_streams.h */
    ITEM_COPY_FORGET,
    ITEM_LATE,
    FORWARDING_ITEMS
};
enum serving_item {
    ITEM_REPLY,
    ITEM_WELCOME,
    ITEM_INDEX,
    ITEM_EVENT,
    ITEM_CHANGED,
    ITEM_FLUSHED,
    ITEM_STALE,
    ITEM_GOODBYE,
    ITEM_PAUSED,
    ITEM_REPLY_PIECE,
    ITEM_WROTE,
    ITEM_REACHED,
    ITEM_UNREACHABLE,
    ITEM_BEHIND,
    ITEM_CHANGED_BY,
    ITEM_EXPIRED,
    ITEM_CURSOR,
    ITEM_BUSY,
    ITEM_KILLED,
    ITEM_COPY_INVALID, /* these three: copy_streams.h */
    ITEM_COPIES_SUSPECT,
    ITEM_COPIES_PONG,
    SERVING_ITEMS
};
enum busy { BUSY_NOT, BUSY_SCRIPT, BUSY_FUNCTION };
enum unblock { UNBLOCK_NONE, UNBLOCK_TIMEOUT, UNBLOCK_ERROR };
enum forwarded_flag {
    FORWARDED_RESP3 = 1,
    FORWARDED_NO_TOUCH = 2,
    FORWARDED_TRACKS = 4,
    FORWARDED_PART = 8, /* part of a fan-out: applies to the serving group only */
    FORWARDED_HOP = 16, /* unit of the hop count, which rises when a node forwards the request again */
    FORWARDED_REPORTS = 256,
    FORWARDED_RENAMES = 512,  /* renames_packed (engine/renames.h) follows `noloop` */
    FORWARDED_UNTIMED = 1024, /* the request is not in the sample of timed ones (clients/counts.h) */
    FORWARDED_IMPORT = 2048,  /* unit of an `enum import_mode` */
};
enum reply_flag { REPLY_CLOSES = 1, REPLY_UNSETTLED = 2, REPLY_IN_PIECES = 4 }; /* close the connection; slots are moving; see above */
enum want { WANT_READ = 1, WANT_CHANGED = 2, WANT_ALL = 4 }; /* track keys that were read; send CHANGED too; track all keys */

void token_pack(struct buf *out, const struct gossip_token *token); /* {0}: none */
struct gossip_token token_unpack(struct unpacker *u);
void await_pack(struct buf *out, uint64_t await_id, const struct gossip_token *token);
void changed_pack(struct buf *out, unsigned database, struct bytes key, uint64_t writer); /* CHANGED, or CHANGED_BY if there is a writer */
void post_pack(struct buf *out, const struct post *post);
struct post post_unpack(struct unpacker *u);

/* A thread's free list of requests, with their buffers. Starts as {0}. */
struct forwarded;
struct request_pool {
    struct forwarded *first;
    size_t count;
};
struct forwarded *request_pool_take(struct request_pool *s); /* zeroed, but its buffer keeps its capacity */
void request_pool_put(struct request_pool *s, struct forwarded *e);
void request_pool_fini(struct request_pool *s);

static inline uint64_t remote_hash(uint64_t number) { return number * UINT64_C(0x9e3779b97f4a7c15); }

#define FORWARDED_BACKLOG_BYTES (4U << 20) /* a stream with this many unacknowledged bytes is full */
struct host;
size_t reply_window(const struct host *h, unsigned share); /* that limit, capped at 1/share of maxmemory-clients */

#define FORWARDED_SCRIPTS_MAX 1000U /* SCRIPT items before a FORGET */

/* References to the scripts and libraries that a request needs. Starts as {0}. */
struct script;
struct session;
struct attached {
    struct script *libraries;
    struct script **scripts;
    size_t count;
};
void attached_add(struct attached *b, struct script *script);                   /* takes the reference; NULL is allowed */
const struct script *attached_find(const struct attached *b, struct bytes sha); /* NULL: it is not there */
void attached_copy(struct attached *to, const struct attached *from);           /* adds the scripts, and replaces the libraries */
void attached_fini(struct attached *b);

/* The current request of a remote session, as commands see it. */
struct remote_request {
    struct attached attached;
    bool tracks, is_part;
    unsigned hops;
    struct session *listener; /* in a group: tracks keys for the client's node; may be NULL */
    uint64_t lasts_ms;
    struct buf posts, reads;
    struct buf renames; /* see renames_packed */
    struct command_report report;
    uint64_t number;
    size_t waiting_bytes; /* earlier replies still pending for the client's node */
    bool must_be_undone;  /* its script was stopped after it had written */
};
void remote_request_fini(struct remote_request *request);

#endif
