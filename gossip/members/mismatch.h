/* Nodes with another cluster-name, another number of shards, or other keys (mismatch.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_MISMATCH_H
#define ANNEAL_GOSSIP_MEMBERS_MISMATCH_H

#include "gossip/members/sender_info.h"

#define MISMATCHED_MAX 8U
struct mismatch {
    enum unfit unfit;   /* NAME, SHARDS, KEY, ONE_WAY, UNANSWERED or NOT */
    uint64_t culprit;   /* NAME, SHARDS: the mismatched process */
    int64_t culprit_us; /* when the last frame of a serving, mismatched node arrived */
    bool accepted;      /* a member has shown that it reads this node's frames */
    bool has_data;
    bool is_one_way;        /* peers cannot dial this node (replication/one_way.c) */
    int64_t knocked_us;     /* when a connection was made while this node was starting; 0: none was */
    int64_t locked_us;      /* when the last undecryptable frame of this cluster arrived */
    int64_t turned_away_us; /* since when this node suspects that its own key is the wrong one; 0: it does not */
    int64_t noted_frames_us, noted_link_us;
    struct mismatched {
        uint64_t node;
        int64_t noted_us;
    } noted[MISMATCHED_MAX];
    int64_t dropped_us[GOSSIP_LINKS]; /* when the peer closed the link as if unauthenticated; 0: it did not */
};

/* Handles a decrypted frame with another cluster-name or shard count. `message` is empty if the frame is a fragment. */
void mismatch_frame(struct gossip *g, struct replica_id sender, struct bytes frame, struct bytes message);
void mismatch_undecryptable(struct gossip *g, struct bytes frame); /* handles a frame that no key decrypts */
void mismatch_link(struct gossip *g, int link, bool up);
void mismatch_tick(struct gossip *g);
uint64_t mismatch_flags(struct gossip *g);              /* the flags for this node's sender info */
bool mismatch_explains_silence(const struct gossip *g); /* the log file explains why an address may not answer */

/* Options that should be equal on all nodes. */

struct settings {
    struct setting at[GOSSIP_SETTINGS_MAX];
    uint32_t count;
    bool has_news; /* the cluster keys have changed */
    int64_t next_us;
};

struct member;
void settings_tick(struct gossip *g);
void settings_compare(struct gossip *g, struct member *m, const struct sender_info *info);
void settings_info(const struct gossip *g, const struct member *m, struct member_info *out); /* NULL: this node */

#endif
