/* Keeps the copies of a failed attempt from arriving after the next attempt's CLEAR. They would double items, and undo deletes.
 *
 * CLEAR deletes the copies that any participant has, and its deletes also reach a member that returns later. So copies are harmless while
 * the process that wrote them, the receiver, takes part. If it is lost, they may be only on absent members or in the object store. The
 * members that took part with it then lose their grace periods, and the migration waits until their streams are closed and read.
 *
 * For that, the target's nodes store a record before the first copy, and remove it unless an attempt has failed. It is a field of the hash
 * node->code without a value:
 *
 *   name := 'r' receiver-node receiver-incarnation member-node* */
#include "gossip/replication/grace.h"
#include "net/groups/migration/state.h"

#define FIELD_PREFIX 'r'

/* Appends the records as texts. The shard is locked. */
static void list_records(struct node *node, struct buf *out) {
    struct shard *shard = node->shards[node->code.shard];
    const struct key *key = shard_peek(shard, node->code.key, node_now(node).wall_ms);
    size_t at = 0;
    for (const struct field *f; key && key_type(shard, key) == KEY_HASH && (f = key_field_next(key, KEY_HASH, &at));)
        if (field_name(f).len && field_name(f).data[0] == FIELD_PREFIX) pack_text(out, field_name(f));
}

/* Removes the record of the running migration, or all others. A record that is not removed is safe: at worst, an absent member loses its
 * grace period. */
static void remove_records(struct migrator *m, bool own) {
    struct node *node = m->node;
    struct buf all = {0};
    if (!node_enter(node, node->code.shard)) return;
    list_records(node, &all);
    for (struct unpacker u = {buf_bytes(&all), false}; unpack_more(&u);) {
        struct bytes record = unpack_text(&u);
        if (bytes_equal(record, buf_bytes(&m->participant.copies.record)) == own)
            shard_remove_field(node->shards[node->code.shard], node->code.key, KEY_HASH, record, node_now(node).wall_ms);
    }
    node_unlock(node, node->code.shard);
    buf_fini(&all);
}

/* True if no copy of this record can arrive that the present members lack. */
static bool shut_out(struct gossip *g, struct bytes record) {
    struct unpacker u = {bytes_of(record.data + 1, record.len - 1), false};
    struct replica_id receiver = {.node = unpack_number(&u)};
    receiver.incarnation = unpack_number(&u);
    if (u.bad || replica_id_compare(gossip_process_of(g, receiver.node), receiver) == 0) return true;
    bool is_done = gossip_has_read_process(g, receiver);
    for (uint64_t node; unpack_more(&u) && (node = unpack_number(&u));)
        is_done &= gossip_shut_out(g, node, "it may have keys from a failed attempt of a slot migration");
    return is_done;
}

static bool shut_out_all(struct node *node) {
    struct buf all = {0};
    bool is_done = true;
    if (!node_enter(node, node->code.shard)) return false;
    list_records(node, &all);
    node_unlock(node, node->code.shard);
    for (struct unpacker u = {buf_bytes(&all), false}; unpack_more(&u);) is_done &= shut_out(node->gossip, unpack_text(&u));
    buf_fini(&all);
    return is_done;
}

bool failed_copies_begin(struct migrator *m, uint64_t receiver) {
    struct node *node = m->node;
    struct buf *record = &m->participant.copies.record;
    if (record->len) return true;
    struct replica_id process = gossip_process_of(node->gossip, receiver);
    if (!process.node || !shut_out_all(node) || !node_enter(node, node->code.shard)) return false;
    buf_put_byte(record, FIELD_PREFIX);
    pack_number(record, process.node);
    pack_number(record, process.incarnation);
    ROSTER_EACH (f, &m->nodes)
        if (group_is(&f->group, m->group)) pack_number(record, f->node);
    shard_set_field(node->shards[node->code.shard], node->code.key, buf_bytes(record), bytes_str(""), node_now(node).wall_ms);
    node_unlock(node, node->code.shard);
    durability_mark(m, node->code.shard);
    return true;
}

void failed_copies_drop(struct migrator *m) { remove_records(m, false); }

void failed_copies_commit(struct migrator *m) {
    m->participant.copies.are_everywhere = m->participant.copies.record.len;
    if (m->participant.copies.are_everywhere) failed_copies_drop(m);
}

void failed_copies_end(struct migrator *m) {
    if (m->participant.copies.are_everywhere) remove_records(m, true);
    m->participant.copies.are_everywhere = false;
    buf_fini(&m->participant.copies.record);
}
