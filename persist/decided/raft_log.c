#include "persist/decided/raft_log.h"

#include <assert.h>

#include "core/compress.h"

void lineage_pack(struct buf *out, struct lineage lineage) {
    pack_number(out, lineage.born_ms);
    pack_number(out, lineage.id);
}

struct lineage lineage_unpack(struct unpacker *u) {
    uint64_t born_ms = unpack_at_most(u, INT64_MAX);
    return (struct lineage){born_ms, unpack_number(u)};
}

const struct raft_member *membership_find(const struct membership *membership, uint64_t id) {
    for (size_t i = 0; i < membership->count; i++)
        if (membership->at[i].id == id) return &membership->at[i];
    return NULL;
}

size_t membership_voters(const struct membership *membership) {
    size_t count = 0;
    for (size_t i = 0; i < membership->count; i++) count += membership->at[i].votes;
    return count;
}

void membership_pack(struct buf *out, const struct membership *membership) {
    pack_number(out, membership->count);
    for (size_t i = 0; i < membership->count; i++) {
        pack_number(out, membership->at[i].id);
        pack_number(out, membership->at[i].node);
        pack_number(out, membership->at[i].votes);
    }
}

void membership_unpack(struct unpacker *u, struct membership *out) {
    *out = (struct membership){0};
    for (uint64_t left = unpack_at_most(u, RAFT_MEMBERS_MAX); left && !u->bad; left--) {
        struct raft_member member = {.id = unpack_number(u)};
        member.node = unpack_number(u);
        member.votes = unpack_at_most(u, 1);
        if (!member.id || membership_find(out, member.id)) unpack_fail(u);
        out->at[out->count++] = member;
    }
}

void entry_pack(struct buf *out, const struct entry *entry) {
    pack_number(out, entry->term);
    pack_number(out, entry->type);
    pack_text(out, blob_bytes(entry->data));
}

void raft_log_snapshot_pack(struct buf *out, const struct raft_log_snapshot *image) {
    pack_number(out, image->index);
    pack_number(out, image->term);
    pack_number(out, image->membership_index);
    membership_pack(out, &image->membership);
}

void raft_log_snapshot_unpack(struct unpacker *u, struct raft_log_snapshot *out) {
    *out = (struct raft_log_snapshot){.index = unpack_at_most(u, INT64_MAX)};
    out->term = unpack_number(u);
    out->membership_index = unpack_at_most(u, out->index);
    membership_unpack(u, &out->membership);
}

void snapshot_reserve(struct buf *data, size_t bytes) {
    if (data->cap >= bytes) return;
    struct buf larger = {.data = mem_alloc(bytes), .cap = bytes};
    buf_pour(data, &larger);
    *data = larger;
}

/* ------------------------------------------------------------------ entries */

const struct entry *raft_log_at(const struct raft_log *l, uint64_t index) {
    return index > l->before && index <= raft_log_last(l) ? &l->entries[index - l->before - 1] : NULL;
}

uint64_t raft_log_term_at(const struct raft_log *l, uint64_t index) {
    const struct entry *entry = raft_log_at(l, index);
    return entry ? entry->term : index == l->snapshot.index ? l->snapshot.term : 0;
}

/* A compressed entry counts with its plain size, which readers of the Raft log need room for. */
static size_t bytes_of_entry(const struct entry *entry) {
    return entry->type == ENTRY_PROPOSAL ? piece_plain_bytes(blob_bytes(entry->data)) : blob_bytes(entry->data).len;
}

static void cut_behind(struct raft_log *l, uint64_t index) {
    while (raft_log_last(l) > index) {
        struct blob *data = l->entries[--l->count].data;
        if (raft_log_last(l) >= l->snapshot.index) l->bytes -= bytes_of_entry(&l->entries[l->count]);
        blob_drop(data);
    }
}

void raft_log_put(struct raft_log *l, uint64_t index, struct entry entry) {
    assert(index > l->snapshot.index);
    assert(index <= raft_log_last(l) + 1);
    cut_behind(l, index - 1);
    if (l->count == l->cap) l->entries = mem_realloc(l->entries, (l->cap = 2 * l->cap + 64) * sizeof *l->entries);
    l->entries[l->count++] = entry;
    l->bytes += bytes_of_entry(&entry);
}

void raft_log_compact(struct raft_log *l, const struct raft_log_snapshot *snapshot, uint64_t trailing) {
    assert(raft_log_at(l, snapshot->index));
    assert(trailing <= snapshot->index - l->before);
    size_t dropped = snapshot->index - trailing - l->before;
    for (uint64_t i = l->snapshot.index + 1; i <= snapshot->index; i++) l->bytes -= bytes_of_entry(raft_log_at(l, i));
    for (size_t i = 0; i < dropped; i++) blob_drop(l->entries[i].data);
    memmove(l->entries, l->entries + dropped, (l->count -= dropped) * sizeof *l->entries);
    l->before += dropped;
    spool_drop(l->snapshot.data);
    l->snapshot = *snapshot;
}

void raft_log_restart(struct raft_log *l, const struct raft_log_snapshot *snapshot) {
    cut_behind(l, l->before);
    spool_drop(l->snapshot.data);
    l->snapshot = *snapshot;
    l->before = snapshot->index;
}

void raft_log_fini(struct raft_log *l) {
    raft_log_restart(l, &(struct raft_log_snapshot){0});
    mem_free(l->entries);
    *l = (struct raft_log){0};
}

/* ---------------------------------------------------------------- proposals */

static unsigned ends_of(const struct entry *entry) {
    return entry->type == ENTRY_PROPOSAL && blob_bytes(entry->data).len ? blob_bytes(entry->data).data[0] : PROPOSAL_FIRST;
}

/* A leader may have left a proposal unfinished: *index skips it. */
uint64_t raft_log_find_proposal(const struct raft_log *l, uint64_t upto, uint64_t *index) {
    bool has_begun = false;
    for (uint64_t at = *index + 1; at <= upto; at++) {
        const struct entry *entry = raft_log_at(l, at);
        unsigned ends = ends_of(entry);
        has_begun = entry->type == ENTRY_PROPOSAL && (has_begun || ends & PROPOSAL_FIRST);
        if (!has_begun || ends & PROPOSAL_FIRST) *index = at - has_begun;
        if (has_begun && ends & PROPOSAL_LAST) return at;
    }
    return 0;
}

static size_t bytes_between(const struct raft_log *l, uint64_t after, uint64_t last) {
    size_t bytes = 0;
    while (after < last) bytes += blob_bytes(raft_log_at(l, ++after)->data).len;
    return bytes;
}

bool raft_log_read_proposal(const struct raft_log *l, uint64_t upto, uint64_t *index, struct buf *proposal) {
    uint64_t last = raft_log_find_proposal(l, upto, index);
    struct buf scratch = {0};
    proposal->len = 0;
    if (last > *index + 1) snapshot_reserve(proposal, 2 * bytes_between(l, *index, last)); /* the reader may add to it */
    while (*index < last) {
        struct bytes piece = blob_bytes(raft_log_at(l, ++*index)->data);
        assert(piece.len); /* raft_log_find_proposal skips an empty entry */
        buf_put_bytes(proposal, piece_content(piece, &scratch));
    }
    buf_fini(&scratch);
    return last;
}

/* ------------------------------------------------------------------- piece */

enum { PIECE_COMPRESSED = 4 }; /* a flag beside PROPOSAL_FIRST and PROPOSAL_LAST */

#define PLAIN_BYTES_MAX (4U << 20)

void piece_compress(struct buf *piece) {
    struct buf packed = {0};
    if (piece->len > PLAIN_BYTES_MAX) return;
    buf_put_byte(&packed, piece->data[0] | PIECE_COMPRESSED);
    pack_number(&packed, piece->len - 1);
    compress_bytes(bytes_of(piece->data + 1, piece->len - 1), &packed);
    if (packed.len < piece->len) {
        buf_fini(piece);
        *piece = (struct buf){.data = mem_alloc(packed.len), .cap = packed.len};
        buf_put_bytes(piece, buf_bytes(&packed));
    }
    buf_fini(&packed);
}

struct bytes piece_content(struct bytes piece, struct buf *scratch) {
    struct unpacker u = {bytes_of(piece.data + 1, piece.len - 1), false};
    if (!(piece.data[0] & PIECE_COMPRESSED)) return u.rest;
    size_t len = unpack_at_most(&u, PLAIN_BYTES_MAX);
    scratch->len = 0;
    return !u.bad && compress_undo(u.rest, len, scratch) ? buf_bytes(scratch) : (struct bytes){0};
}

size_t piece_plain_bytes(struct bytes piece) {
    if (!piece.len || !(piece.data[0] & PIECE_COMPRESSED)) return piece.len;
    return 1 + unpack_at_most(&(struct unpacker){bytes_of(piece.data + 1, piece.len - 1), false}, PLAIN_BYTES_MAX);
}
