/* ANNEAL RESTORE: writes one entry of a backup (persist/backup/entry.h). It names its key, so it finds its group or the leader as any write does. */
#include "core/big_endian.h"
#include "net/routing/transfer/key_transfer.h"
#include "persist/backup/entry.h"

/* The backup has no purged values, so its tags get new stamps: FLUSHALL has purged all older ones. */
static void make_note(const struct call *call, struct shard *shard, const struct backup_entry *e, struct note *note) {
    note->flags = e->number;
    note->stale = e->is_stale ? shard_new_version(shard, call->now_ms) : 0;
    for (size_t at = 0; at < e->tags.len; at += BACKUP_TAG_BYTES)
        if (!note_add_tag(note, shard_tag_of_hash(shard, take_big_endian(e->tags.data + at, BACKUP_TAG_BYTES), call->now_ms))) break;
}

static void restore_key(struct call *call, struct place *to, const struct backup_entry *e) {
    struct key_transfer t = {e->kind == BACKUP_STRING ? TRANSFER_STRING : TRANSFER_DUMP, .value = e->value, .has_note = true};
    t.until_ms = e->until_ms ? e->until_ms : EXPIRY_NEVER;
    make_note(call, to->shard, e, &t.note);
    if (t.until_ms <= call->now_ms || place_is_revoked(call, to) || (call->argc > 4 && place_peek(call, to)))
        resp_integer(call->out, 0);
    else if (key_transfer_write(call, to, &t))
        resp_integer(call->out, 1);
}

/* Quotas do not apply, since the old cluster has acknowledged these logouts. But eviction frees at most half of maxmemory for them
 * (net/node/budget.h). */
static void restore_revocation(struct call *call, const struct place *to, const struct backup_entry *e) {
    const struct node *node = call->node;
    if (atomic_load(&node->memory.revoked_bytes_max) && atomic_load(&node->memory.revoked_bytes) > atomic_load(&node->room.most) / 2) {
        resp_error(call->out, "ERR the revocations need more than half of maxmemory");
        return;
    }
    if (e->until_ms > call->now_ms) shard_revoke(to->shard, to->ref, e->until_ms, owner_of_clock(e->number), call->now_ms);
    resp_integer(call->out, e->until_ms > call->now_ms);
}

static void cmd_restore_entry(struct call *call) {
    struct unpacker u = {call->argv[3], false};
    struct place to = call_locate(call, call->argv[2]);
    struct backup_entry e;
    if (call->argc > 5 || (call->argc == 5 && !bytes_is(call->argv[4], "nx")))
        resp_error(call->out, ERROR_SYNTAX);
    else if (!backup_entry_unpack(&u, &e) || u.rest.len || e.kind > BACKUP_REVOCATION)
        resp_error(call->out, "ERR this is no entry of a backup; to restore one, run anneal-server --restore FILE URL");
    else if (e.kind == BACKUP_REVOCATION)
        restore_revocation(call, &to, &e);
    else
        restore_key(call, &to, &e);
}

static const struct command rows[] = {
    {"anneal|restore", cmd_restore_entry, -4, COMMAND_WRITE | COMMAND_ADDS | COMMAND_SEES_REVOKED | COMMAND_ADMIN,
     USES("OW update blind 2"), "", "key entry [NX]", "1.0.0", "O(N) for N elements",
     "Write a key or a revocation of a backup, for anneal-server --restore; 0 if it has expired, is revoked, or exists with NX",
     .events = {"restore", NULL, TELL_WHOLE}, .on_leaf = ON_LEAF_REFUSED},
};
COMMAND_TABLE(restore_commands, "server", rows);
