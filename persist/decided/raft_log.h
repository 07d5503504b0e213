/* A voter's persistent state: its Raft id, its term and vote, a snapshot of the decided keys, and the Raft log after it. This is the copy
 * in memory, apart from the data of a large snapshot, and raft_log_file.h keeps it on the disk. Not thread-safe. */
#ifndef ANNEAL_PERSIST_DECIDED_RAFT_LOG_H
#define ANNEAL_PERSIST_DECIDED_RAFT_LOG_H

#include "core/blob.h"
#include "core/pack.h"
#include "persist/decided/spool.h"

/* One unbroken history of the decided keys. A new one begins with the first voters, and after the loss of their majority. */
struct lineage {
    uint64_t born_ms, id; /* {0}: none */
};
static inline bool lineage_is_same(struct lineage a, struct lineage b) { return a.born_ms == b.born_ms && a.id == b.id; }
static inline bool lineage_is_younger(struct lineage a, struct lineage b) {
    return a.born_ms != b.born_ms ? a.born_ms > b.born_ms : a.id > b.id;
}
void lineage_pack(struct buf *out, struct lineage lineage);
struct lineage lineage_unpack(struct unpacker *u);

/* The members of the Raft group. A node joins under a new Raft id each time, so that it never votes for a log that it has lost. */
#define RAFT_MEMBERS_MAX 16U
struct membership {
    size_t count;
    struct raft_member {
        uint64_t id, node;
        bool votes; /* false while the member catches up */
    } at[RAFT_MEMBERS_MAX];
};
const struct raft_member *membership_find(const struct membership *membership, uint64_t id); /* NULL: there is none */
size_t membership_voters(const struct membership *membership);
void membership_pack(struct buf *out, const struct membership *membership);
void membership_unpack(struct unpacker *u, struct membership *out);

struct entry {
    uint64_t term;
    uint8_t type; /* an enum raft_entry_type */
    struct blob *data;
};
void entry_pack(struct buf *out, const struct entry *entry);

/* The state after the entries up to `index`. */
struct raft_log_snapshot {
    uint64_t index, term;      /* 0: no snapshot */
    uint64_t membership_index; /* the entry that set this membership */
    struct membership membership;
    struct spool *data;
};
void raft_log_snapshot_pack(struct buf *out, const struct raft_log_snapshot *image); /* omits the snapshot's data */
void raft_log_snapshot_unpack(struct unpacker *u, struct raft_log_snapshot *out);
/* Makes room for `bytes` in all. Unlike buf_reserve it touches no unused page, so these take no memory. */
void snapshot_reserve(struct buf *data, size_t bytes);

/* SPARE: the node is not a member, but may know of a lineage. FOUNDING: it has promised to begin `lineage` with the membership of its
 * snapshot. */
enum raft_log_stage { RAFT_LOG_SPARE, RAFT_LOG_FOUNDING, RAFT_LOG_MEMBER };

/* Starts as {0}. */
struct raft_log {
    enum raft_log_stage stage;
    uint64_t id;
    struct lineage lineage;
    uint64_t term, vote;
    struct raft_log_snapshot snapshot;
    struct entry *entries; /* some entries that the snapshot covers, and all later ones */
    uint64_t before;       /* the index before entries[0] */
    size_t count, cap;
    uint64_t bytes; /* the size of the entries after the snapshot */
};

static inline uint64_t raft_log_last(const struct raft_log *l) { return l->before + l->count; }
const struct entry *raft_log_at(const struct raft_log *l, uint64_t index); /* NULL: the log lacks the entry */
uint64_t raft_log_term_at(const struct raft_log *l, uint64_t index);       /* 0: unknown */
/* Replaces the entries from `index` on, which is after the snapshot, and at most raft_log_last + 1. Takes the reference to the data. */
void raft_log_put(struct raft_log *l, uint64_t index, struct entry entry);
/* Both take the reference to the snapshot's data. raft_log_compact keeps `trailing` covered entries and all later ones; raft_log_restart
 * keeps none. */
void raft_log_compact(struct raft_log *l, const struct raft_log_snapshot *snapshot, uint64_t trailing);
void raft_log_restart(struct raft_log *l, const struct raft_log_snapshot *snapshot);
void raft_log_fini(struct raft_log *l); /* leaves *l as {0} */

/* A proposal takes one or more entries of this type. Each begins with a byte of PROPOSAL_FIRST and PROPOSAL_LAST. */
enum { ENTRY_PROPOSAL = 1, PROPOSAL_FIRST = 1, PROPOSAL_LAST = 2 };
/* Replaces *proposal by the next proposal after *index that ends by `upto`, and moves *index to its end. False: there is none. *index may
 * have moved over entries without a proposal. */
bool raft_log_read_proposal(const struct raft_log *l, uint64_t upto, uint64_t *index, struct buf *proposal);
/* Moves *index to the entry before that proposal, and returns the index of its last entry. 0: there is none. */
uint64_t raft_log_find_proposal(const struct raft_log *l, uint64_t upto, uint64_t *index);

/* The data of an entry of the Raft log that holds a piece of a proposal.
 *
 *   piece := flags bytes | flags length compressed-bytes */

void piece_compress(struct buf *piece); /* leaves the piece as it is if compression saves nothing */
/* Returns the proposal's bytes, which may be in *scratch. A malformed piece has none, so its image is too short to apply. */
struct bytes piece_content(struct bytes piece, struct buf *scratch);
size_t piece_plain_bytes(struct bytes piece); /* the length before piece_compress */

#endif
