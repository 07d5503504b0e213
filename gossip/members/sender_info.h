/* A sender info describes the sender of a member table. A call is a short connection that answers a non-member (sender_info.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_SENDER_INFO_H
#define ANNEAL_GOSSIP_MEMBERS_SENDER_INFO_H

#include "gossip/members/groups.h"
#include "gossip/members/joins.h"

#define SENDER_TEXT_MAX 100 /* longer names and values are cut off, and end with "..." */

/* Flags of the sender. HELD: another process has its node id (duplicate_ids.c). UNFIT: it does not fit a cluster that it has met. SEEKS: it
 * is empty, and has found no node by `join` (mismatch.c). STOPS: it is stopping, and keeps no data (services/before_stop.c).
 * RESTORES: it has restore-from (copies.c). */
enum { SENDER_HELD = 1, SENDER_UNFIT = 2, SENDER_SEEKS = 4, SENDER_STOPS = 8, SENDER_RESTORES = 16 };

/* A notice to one process. RIVAL: another process has your node id. YIELD: it has also run longer. */
struct notice {
    enum { NOTICE_NONE, NOTICE_RIVAL, NOTICE_YIELD } kind;
    uint64_t to, rival;               /* incarnations */
    char address[GOSSIP_ADDRESS_MAX]; /* the rival's address */
};

struct setting {
    char name[GOSSIP_SETTING_NAME_MAX], value[SENDER_TEXT_MAX];
    uint64_t hash; /* hash of the untruncated value */
};

/* The part of a sender info that is kept for each member. */
struct process {
    bool is_known;      /* the member has sent a sender info */
    int64_t started_us; /* by this node's monotonic clock */
    uint64_t home;      /* see gossip_config.home */
    uint64_t flags;
    char version[16], keys[SENDER_TEXT_MAX]; /* see member_info */
};

struct sender_info {
    uint64_t asks, token, epoch; /* all releases send these fields and the address */
    char address[GOSSIP_ADDRESS_MAX];
    struct process process;
    uint64_t rival; /* the last other process that the sender saw with its node id */
    uint64_t shards;
    char cluster[SENDER_TEXT_MAX];
    struct setting settings[GOSSIP_SETTINGS_MAX];
    uint32_t setting_count;
    bool is_supported; /* the sender runs release 0.5.0 or later, which tell their store */
    uint64_t store;    /* see gossip_config.store */
    struct notice notice;
    struct label label;
};

#define CALLS_MAX 4U
struct calls {
    struct call_back {
        struct join dial; /* has no address while unused */
        struct notice notice;
        bool owed;
        int64_t hangup_us;
    } at[CALLS_MAX];
};

void sender_info_write(struct gossip *g, struct wire_writer *w, const struct notice *notice); /* the notice may be NULL */
void sender_info_read(const struct gossip *g, struct wire_reader *r,
                      struct sender_info *out); /* reads the sender info section, if it comes next */
/* Peek at the sender info of a table whose kind was read, or of any message. False: the message is not a member table. */
bool sender_info_of_table(const struct gossip *g, struct wire_reader r, struct sender_info *out) MUST_CHECK;
bool sender_info_of_message(const struct gossip *g, struct bytes message, struct sender_info *out) MUST_CHECK;
void sender_info_text(struct bytes text, char *out, size_t size); /* sanitises text for the log file */
/* True if the first process has run longer than the second. Nodes that compare the same two agree, unless frames are very late. */
bool process_is_senior(int64_t started_us, uint64_t incarnation, int64_t other_started_us, uint64_t other_incarnation);

void sender_info_send(struct gossip *g, int link, const struct notice *notice);      /* sends a table with only this node's sender info */
void calls_make(struct gossip *g, const char *address, const struct notice *notice); /* dials, then sender_info_send; best effort */
void calls_tick(struct gossip *g);
void calls_free(struct gossip *g);

#endif
