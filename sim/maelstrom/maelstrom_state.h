/* The state of a Maelstrom node, shared by the files sim/maelstrom*.c. */
#ifndef ANNEAL_SIM_MAELSTROM_STATE_H
#define ANNEAL_SIM_MAELSTROM_STATE_H

#include <yyjson.h>

#include "net/engine/command.h"
#include "net/node/node.h"
#include "persist/disk/disk.h"
#include "sim/maelstrom/maelstrom.h"

/* The error codes of Maelstrom that the node uses. All but CRASH say that the request had no effect, and never will have. */
enum maelstrom_error {
    ERROR_NOT_SUPPORTED = 10,
    ERROR_UNAVAILABLE = 11,
    ERROR_MALFORMED = 12,
    ERROR_CRASH = 13,
    ERROR_ABORT = 14,
    ERROR_NO_KEY = 20,
    ERROR_PRECONDITION = 22,
};

#define MAELSTROM_COUNTERS(X)                                           \
    X(lines_malformed, "lines that are no message")                     \
    X(lines_long, "lines longer than a message may be")                 \
    X(misdirected, "messages for somebody else")                        \
    X(replies, "replies to nothing that was asked")                     \
    X(requests_unknown, "requests of an unknown type")                  \
    X(requests_malformed, "requests with wrong or missing fields")      \
    X(requests_early, "requests before init")                           \
    X(requests_refused, "requests that the node refused")               \
    X(frames_foreign, "frames that are none, or from nobody we know")   \
    X(frames_early, "frames before init that there was no room for")    \
    X(reads_guessed, "reads answered before anybody had written")

struct peer {
    struct buf name;
    bool up;
    int64_t heard_us, hello_us; /* when its last message came, and when the last hello went to it */
};

/* A link that gossip has dialled. */
struct link {
    int peer; /* -1: this number is free */
    bool broadcasts;
    bool up;  /* gossip's last news of it */
    bool refused; /* a frame was refused; gossip is told when there is room again */
};

/* A read without a key, which waits until the workload is known. */
struct waiting_read {
    struct buf src;
    int64_t msg_id;
    int64_t deadline_us;
};
#define WAITING_MAX 256u

#define EARLY_LINES_MAX 256u
#define EARLY_BYTES_MAX (4u << 20)

struct maelstrom {
    struct maelstrom_config config;
    enum maelstrom_kind kind; /* KIND_UNKNOWN until a request tells */
    struct node *node;        /* NULL before init */
    struct decided *decided;  /* NULL: registers are merged */
    char join[1024];
    char address[12];
    uint32_t self, peer_count; /* self is this node's place in peers, which has all nodes in Maelstrom's order */
    int64_t quiet_until_us;    /* no hello is sent before (maelstrom_peers.c) */
    struct peer *peers;
    struct link links[GOSSIP_LINKS];
    struct buf in, out;
    bool skips_line; /* the rest of a line that was too long is skipped */
    size_t looked;   /* the first bytes of `in`, which are known to contain no end of a line */
    struct buf early[EARLY_LINES_MAX];
    uint32_t early_count;
    size_t early_bytes;
    struct waiting_read waiting[WAITING_MAX];
    uint32_t waiting_count;
    uint64_t generated;
#define X(name, text) uint64_t name;
    MAELSTROM_COUNTERS(X)
#undef X
};

struct request {
    struct maelstrom *m;
    yyjson_val *body;
    struct bytes src, dest;
    int64_t msg_id;
    bool wants_reply; /* whether it has a msg_id */
};

/* maelstrom.c */
void maelstrom_count(struct maelstrom *m, uint64_t *counter, const char *what);
#define COUNT(m, counter, what) maelstrom_count(m, &(m)->counter, what)

/* maelstrom_text.c: reads and writes JSON. A reply is {type, in_reply_to}, and the fields that are written between reply_begin and reply_end. */
yyjson_doc *text_parse(struct bytes line); /* NULL: it is no JSON, is nested too deeply, or has an integer that is no int64_t */
void text_put_string(struct buf *out, struct bytes text);
void text_put_json(struct buf *out, yyjson_val *value);      /* keys stay in their order */
void text_put_canonical(struct buf *out, yyjson_val *value); /* keys are sorted, so equal values have equal texts */
bool text_of(yyjson_val *value, struct bytes *out);          /* *out points into value; false if it is no string */
/* Takes the next text from a RESP reply, also out of arrays. Returns false at its end. For a null, out->data is NULL. */
bool text_next_of_reply(struct bytes *reply, struct bytes *out);
void reply_begin(struct request *r, const char *type);
void reply_field(struct request *r, const char *name); /* the caller appends the value */
void reply_end(struct request *r);
void reply_empty(struct request *r, const char *type);
void reply_error(struct request *r, enum maelstrom_error code, const char *text);

/* maelstrom_peers.c: gossip's transport. */
void peers_quiet(struct maelstrom *m); /* at init */
void peers_known(struct maelstrom *m); /* a client's request proves that Maelstrom knows all nodes */
struct transport_port peers_port(struct maelstrom *m);
int peers_find(const struct maelstrom *m, struct bytes name); /* -1: none */
void peers_frame(struct maelstrom *m, int peer, yyjson_val *body);
int64_t peers_heartbeat_ms(const struct maelstrom *m);
void peers_hello(struct maelstrom *m, int peer);
int64_t peers_tick(struct maelstrom *m, struct now now); /* returns when to call it again */
void peers_room(struct maelstrom *m);

/* maelstrom_store.c: the data, kept by shipped commands. If a command is refused, returns false, and *error has the reason without a 0 at
 * the end. */
bool store_add(struct maelstrom *m, enum maelstrom_kind kind, yyjson_val *member, struct buf *error);
bool store_increment(struct maelstrom *m, int64_t delta, struct buf *error);
void store_read(struct maelstrom *m, enum maelstrom_kind kind, struct buf *out); /* as JSON */
bool store_get(struct maelstrom *m, yyjson_val *key, struct buf *out);         /* false: no such key */
/* Writes `count` pairs of a key and a value, all or none of them. */
bool store_set(struct maelstrom *m, yyjson_val *const *pairs, size_t count, struct buf *error);
/* Finds out from the data, which peers may have written, which workload runs. */
enum maelstrom_kind store_kind(struct maelstrom *m);

/* maelstrom_decided.c: registers in decided keys. */
enum register_use { REGISTER_READ, REGISTER_WRITE, REGISTER_CAS, REGISTER_TXN };
void decided_open(struct maelstrom *m);
void bootstrap_voter(const struct maelstrom *m, unsigned voters, const struct config *options, struct disk_port disk);
void decided_close(struct maelstrom *m);
void decided_ask(struct request *r, enum register_use use); /* the request has all its fields; a later tick replies */
int64_t decided_tick(struct maelstrom *m, struct now now);
bool decided_is_woken(const struct maelstrom *m); /* since the last tick began */

/* maelstrom_work.c: the workloads. Returns false for an unknown type of request. */
bool work_request(struct request *r);
int64_t work_tick(struct maelstrom *m, struct now now);

#endif
