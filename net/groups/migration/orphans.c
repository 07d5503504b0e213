/* Sweeps **orphans**: keys in slots of other groups.
 *
 * Some are old copies of migrated keys, whose deletes were lost in a crash or a restore. Their owner may have deleted them since, so they
 * must not be served again. Others were written by a stale map, and exist nowhere else. So a sweep takes three steps for each batch:
 *
 *   1. Keys that are surely new go to their slots' owners (late_writes.h).
 *   2. All keys are saved in a file.
 *   3. Keys that have not changed meanwhile are deleted.
 *
 * The shard's removals (lattice/transfer/tombstones/tombstones.h) follow its keys, a chunk at a time.
 *
 * A sweep fetches every evicted key to learn its name. So it runs only with a cause: orphan_scan.c has found an orphan, this node has
 * missed a migration, its map has lost, or its files were damaged.
 *
 * Tombstones tell exactly which writes are new. Without them, an orphan is surely new if it was written after its slot's last migration.
 * Every orphan on a **witness** is new, too. That is a process that took part in the whole migration, and so has deleted all copied keys.
 * Of the members that announce orphans, one sweeps at a time: witnesses first, then the lowest id. */
#include <stdio.h>

#include "core/log.h"
#include "gossip/services/trips.h"
#include "net/engine/rdb_values.h"
#include "net/groups/migration/state.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"
#include "persist/rdb/export.h"

#define LAG_ATTEMPTS 2U /* the number of attempts by which a participant's stored map may lag */
#define BATCH_KEYS 256U
#define BATCH_BYTES (96U << 10)
#define LATE_BYTES_MAX (1U << 20) /* without tombstones, a larger key is only saved */
#define FETCHED_AT_ONCE 16U
#define TURN_MS 500 /* a sweep waits this long for the announcements of other members */
#define RETRY_MS 10000
#define REPORT_MS 10000

/* Saves orphaned keys in `dir`, as anneal-dropped-orphans.TIME.rdb. The file is complete after each batch. */

struct orphan {
    uint64_t hash;
    struct buf name, dump; /* the name as it is stored */
    int64_t expiry;
    bool is_late; /* its owner is sent some of its writes */
};

/* Starts as {0}. */
struct orphan_file {
    struct rdb_export export;
    uint64_t bytes; /* without the footer; 0: the next batch begins a new file */
    int64_t named_ms;
};

/* Without `out`, this only raises the RDB version. */
static bool export_keys(struct rdb_export *e, const struct orphan *keys, size_t count, struct buf *out) {
    for (const struct orphan *k = keys; k < keys + count; k++) {
        struct bytes stored = buf_bytes(&k->name);
        struct rdb_name name = {database_selected(&e->order, database_of(stored)), database_shown(stored), k->expiry};
        if (!rdb_export_dump(e, name, buf_bytes(&k->dump), out)) return false;
    }
    return true;
}

static enum status write_at(const struct disk_port *dir, const char *name, uint64_t at, struct bytes bytes) {
    int file;
    enum status status = dir->open(dir->self, name, &file);
    if (status != STATUS_OK) return status;
    status = dir->cut(dir->self, file, at);
    if (status == STATUS_OK) status = dir->append(dir->self, file, bytes);
    if (status == STATUS_OK) status = dir->sync(dir->self, file);
    dir->close(dir->self, file);
    if (status != STATUS_OK && !at) dir->remove(dir->self, name);
    return status;
}

/* The version is in the header, so a key that needs a higher one begins a new file. */
static MUST_CHECK enum status orphan_file_append(struct orphan_file *f, struct node *node, const struct orphan *keys, size_t count) {
    struct orphan_file next = *f;
    struct buf out = {0};
    char name[64];
    if (!node->keeper) return STATUS_OK;
    if (!export_keys(&next.export, keys, count, NULL)) return STATUS_ERR_INVALID;
    if (!f->bytes || next.export.version != f->export.version) {
        int64_t now_ms = node_now(node).wall_ms;
        next = (struct orphan_file){{.order = databases_order(&node->databases), .version = next.export.version},
                                    .named_ms = now_ms > f->named_ms ? now_ms : f->named_ms + 1};
        rdb_export_begin(&next.export, &out);
    }
    uint64_t at = next.bytes;
    export_keys(&next.export, keys, count, &out);
    next.bytes += out.len;
    struct rdb_export ended = next.export;
    rdb_export_end(&ended, &out);
    snprintf(name, sizeof name, "anneal-dropped-orphans.%lld.rdb", (long long)next.named_ms);
    enum status status = write_at(&keeper_config_of(node->keeper)->disk, name, at, buf_bytes(&out));
    buf_fini(&out);
    if (status == STATUS_OK) *f = next;
    if (status == STATUS_OK && !at)
        log_line(LOG_WARNING, "groups: this node has keys of other groups' slots, which may lack their writes. It moves them to %s", name);
    return status;
}

struct orphans {
    uint32_t shards_left;
    bool has_checked_load, is_again_due, has_turn;
    bool has_skipped_moves;                           /* some slots were migrating */
    int64_t found_us;                                 /* 0: this sweep has found no orphan */
    int64_t due_us, report_us, retry_us, patience_us; /* retry_us and patience_us schedule a sweep for unreachable keys */
    uint64_t map_hash;                                /* when the walk began */
    struct key_walk walk;
    struct orphan *batch;
    size_t count;
    struct buf late; /* slots and records that their owners have not confirmed */
    struct tombstone_name removals;
    bool has_removals;     /* `late` is of that chunk, and not of the batch */
    struct group_id asked; /* the group that has been sent late writes */
    struct orphan_file file;
    uint64_t swept, sent;
    bool peer_has_orphans; /* a peer announces orphans */
    struct witness {
        struct slot_set begun, ended;
        uint64_t incarnation;
    } witness;
};

static const struct claim *claim_of(const struct migrator *m, struct bytes stored_name) {
    return ranges_find(&m->map.claims, slot_of(database_shown(stored_name)));
}

bool orphans_is_foreign(const void *migrator, struct bytes stored_name) {
    const struct migrator *m = migrator;
    const struct claim *c = claim_of(m, stored_name);
    return !claim_moves(c) && !group_is(&c->owner, m->group);
}

uint64_t orphans_ballot(const struct migrator *m, uint32_t shard, struct bytes stored_name) {
    unsigned slot = slot_of(database_shown(stored_name));
    return group_is(claim_holder(ranges_find(&m->map.claims, slot), shard), m->group) ? 0 : tombstones_ballot(m->node->shards[shard], slot);
}

/* With tombstones, a sweep need not wait for the end of the slot's migration. */
static bool is_orphan(const void *migrator, struct bytes stored_name) {
    const struct migrator *m = migrator;
    return orphans_is_foreign(m, stored_name) || orphans_ballot(m, m->orphans->walk.shard, stored_name);
}

/* -------------------------------------------------------------- late writes */

static void follow_resync(struct migrator *m) {
    uint64_t incarnation = gossip_self(m->node->gossip).incarnation;
    if (incarnation != m->orphans->witness.incarnation) m->orphans->witness = (struct witness){.incarnation = incarnation};
}

void orphans_witness(struct migrator *m) {
    struct witness *w = &m->orphans->witness;
    follow_resync(m);
    RANGES_EACH (range, &m->map.claims) {
        const struct claim *c = &range->claim;
        if (!claim_moves(c) || !group_is(&c->owner, m->group) || c->done % m->node->shard_count) continue;
        for (unsigned slot = range->first; slot <= range->last; slot++)
            if (!c->done || slot_set_has(&w->begun, slot)) slot_set_add(c->done ? &w->ended : &w->begun, slot);
    }
}

static void forget_returned_slots(struct migrator *m) {
    struct witness *w = &m->orphans->witness;
    RANGES_EACH (range, &m->map.claims) {
        for (unsigned slot = range->first, returns = group_is(&range->claim.to, m->group); returns && slot <= range->last; slot++) {
            w->begun.bits[slot / 64] &= ~(UINT64_C(1) << slot % 64);
            w->ended.bits[slot / 64] &= ~(UINT64_C(1) << slot % 64);
        }
    }
}

/* No migration has copied a write of this key from after the returned time. Stored claims of release 0.2.0 do not tell their time. */
static int64_t copied_until_ms(const struct migrator *m, struct bytes stored_name) {
    const struct claim *c = claim_of(m, stored_name);
    if (c->epoch == 1 || slot_set_has(&m->orphans->witness.ended, slot_of(database_shown(stored_name)))) return 0;
    return c->ballot ? (int64_t)c->ballot : INT64_MAX;
}

/* ------------------------------------------------------------------- causes */

void orphans_suspect(struct migrator *m) { m->orphans->is_again_due = true; }

unsigned orphans_flags(const struct migrator *m) {
    if (!m->orphans->found_us) return 0;
    return ANNOUNCEMENT_ORPHANS | (slot_set_count(&m->orphans->witness.ended) ? ANNOUNCEMENT_WITNESS : 0U);
}

bool orphans_are_swept(const struct migrator *m) {
    const struct orphans *o = m->orphans;
    return !o->shards_left && !o->is_again_due && !o->retry_us && !o->found_us;
}

void orphans_found(struct migrator *m) {
    struct orphans *o = m->orphans;
    if (!o->found_us) o->found_us = m->now_us | 1;
    if (m->orphan_scan.shard + (o->walk.node != NULL) >= o->shards_left) orphans_suspect(m);
}

static uint32_t shards_held(const struct migrator *m, const struct claim *c) {
    return claim_shards_held(c, m->group, m->node->shard_count);
}

static bool has_missed_move(const struct migrator *m, const struct map *before) {
    RANGES_EACH (then, &before->claims) {
        uint32_t held = shards_held(m, &then->claim);
        if (!held) continue;
        RANGES_EACH (now, &m->map.claims) {
            if (now->last < then->first || now->first > then->last) continue;
            if (held > shards_held(m, &now->claim) + (claim_concerns(&now->claim, m->group) ? LAG_ATTEMPTS * coordinator_span_most(m) : 0))
                return true;
        }
    }
    return false;
}

void orphans_compare(struct migrator *m, const struct map *before) {
    bool has_missed = has_missed_move(m, before);
    forget_returned_slots(m);
    if (has_missed || before->founded != m->map.founded) m->orphans->witness = (struct witness){0};
    if (has_missed) orphans_suspect(m);
    if (has_missed && m->is_open)
        log_line(LOG_WARNING, "groups: this node has used a stale slot map. Its writes go to the groups that own their keys when all "
                              "members of its group are up or forgotten");
}

/* A witness can hand over more than the member that has found the orphans. */
static void note_peer_orphans(struct migrator *m) {
    struct orphans *o = m->orphans;
    bool any = false;
    ROSTER_EACH (f, &m->nodes)
        any |= !f->is_self && group_is(&f->group, m->group) && roster_node_has(f, ANNOUNCEMENT_ORPHANS) &&
               !roster_node_has(f, ANNOUNCEMENT_WITNESS);
    if (any && !o->peer_has_orphans && !o->found_us && slot_set_count(&o->witness.ended)) {
        o->found_us = m->now_us | 1;
        orphans_suspect(m);
    }
    o->peer_has_orphans = any;
}

static bool has_loaded_damage(const struct migrator *m) {
    struct keeper_status disk = {0};
    struct archive_status store = {0};
    if (m->node->keeper) keeper_status(m->node->keeper, &disk);
    if (m->node->archive) archive_status(m->node->archive, m->now_us, &store);
    return disk.recovery.damaged || disk.recovery.malformed || disk.recovery.gaps_left || store.read_damaged || store.gaps_left;
}

static bool has_moves(const struct map *map) {
    RANGES_EACH (range, &map->claims)
        if (claim_moves(&range->claim)) return true;
    return false;
}

static bool has_cause(struct migrator *m) {
    struct orphans *o = m->orphans;
    if (!o->has_checked_load && has_loaded_damage(m)) orphans_suspect(m);
    o->has_checked_load = true;
    return o->is_again_due || (o->has_skipped_moves && !has_moves(&m->map)) || (o->retry_us && m->now_us >= o->retry_us);
}

/* --------------------------------------------------------------- conditions */

/* The slots may have come back by a map that this node lacks. No further move can leave it out while its peers count it as a member. */
static bool is_safe(const struct migrator *m) {
    if (m->published != m->copied || m->participant.stream || map_frozen_for(&m->map, m->group)) return false;
    ROSTER_EACH (f, &m->nodes) {
        if (f->is_up && (!f->is_reachable || f->announcement.map_hash != m->hash)) return false;
        if (group_is(&f->group, m->group) && (!f->is_reachable || f->announcement.group_view != m->group_view)) return false;
    }
    return m->returns.has_caught_up && !slot_map_may_be_stale(m->slot_map, m->now_us);
}

/* The deletes of a coordinator, or of another member's sweep, may be on their way. */
static bool lacks_writes(const struct migrator *m) {
    struct member_info *members;
    bool lacks = false;
    for (size_t i = node_list_members(m->node, &members); --i;)
        lacks |= members[i].status == MEMBER_UP && (members[i].missing || members[i].digest_age_ms < 0);
    mem_free(members);
    return lacks;
}

static bool take_turn(struct migrator *m) {
    struct orphans *o = m->orphans;
    bool is_witness = orphans_flags(m) & ANNOUNCEMENT_WITNESS;
    ROSTER_EACH (f, &m->nodes) {
        bool goes_first = roster_node_has(f, ANNOUNCEMENT_WITNESS) == is_witness ? f->node < m->self : !is_witness;
        if (f->is_self || !goes_first || !group_is(&f->group, m->group) || !roster_node_has(f, ANNOUNCEMENT_ORPHANS)) continue;
        o->found_us = m->now_us | 1;
        o->has_turn = false;
    }
    int64_t waited_us = m->now_us - o->found_us - 2 * gossip_trip_us(m->mesh);
    o->has_turn = o->has_turn || waited_us >= RETRY_MS * MS || (waited_us >= TURN_MS * MS && !lacks_writes(m));
    return o->has_turn;
}

/* ---------------------------------------------------------------- one batch */

static void drop_batch(struct migrator *m) {
    struct orphans *o = m->orphans;
    for (struct orphan *k; o->count;) {
        k = &o->batch[--o->count];
        room_unpin(&m->node->room, k->hash);
        buf_fini(&k->name);
        buf_fini(&k->dump);
    }
    buf_fini(&o->late);
    o->has_removals = false;
    mem_free(o->batch);
    o->batch = NULL;
    o->asked = (struct group_id){0};
}

/* A file must not have a key twice, so a shard that is read again begins a new one. */
static void rewind_shard(struct migrator *m) {
    drop_batch(m);
    if (m->orphans->walk.node) m->orphans->file.bytes = 0;
    key_walk_fini(&m->orphans->walk);
}

static size_t add_to_batch(struct migrator *m, const struct walked_key *k, struct tombstone_index *index, int64_t now_ms) {
    struct orphans *o = m->orphans;
    struct shard *shard = m->node->shards[o->walk.shard];
    struct orphan one = {k->hash, .expiry = key_expiry(k->key)};
    if (!dump_value(&(struct rdb_key){shard, k->key, m->node->replicas, now_ms}, DUMP_FOR_REDIS, &one.dump)) return 0;
    buf_put_bytes(&one.name, key_name(k->key));
    int64_t after_ms = one.dump.len <= LATE_BYTES_MAX ? copied_until_ms(m, buf_bytes(&one.name)) : INT64_MAX;
    one.is_late = late_writes_pack(m->node, shard, k->key, index, after_ms, &o->late);
    room_pin(&m->node->room, k->hash);
    if (!o->batch) o->batch = mem_alloc(BATCH_KEYS * sizeof *o->batch);
    o->batch[o->count++] = one;
    return one.name.len + one.dump.len;
}

static enum key_walk_step gather(struct migrator *m) {
    struct orphans *o = m->orphans;
    struct now now = node_now(m->node);
    struct walked_key k;
    struct tombstone_index index = {0};
    enum key_walk_step step = slot_map_owns_all(m->slot_map) ? KEY_WALK_END : KEY_WALK_KEY;
    if (!node_enter(m->node, o->walk.shard)) return KEY_WALK_FETCHING;
    for (size_t keys = 0, bytes = 0; step == KEY_WALK_KEY && keys < BATCH_KEYS && bytes + o->late.len < BATCH_BYTES; keys++) {
        step = key_walk_next(&o->walk, now, &k);
        if (step == KEY_WALK_KEY && k.is_wanted) bytes += add_to_batch(m, &k, &index, now.wall_ms);
    }
    tombstone_index_fini(&index);
    if (step == KEY_WALK_END && !o->count)
        o->has_removals = late_writes_pack_removals(m->node->shards[o->walk.shard], &o->removals, &o->late);
    if (step == KEY_WALK_UNREACHABLE) {
        key_walk_skip(&o->walk);
        o->retry_us = INT64_MAX;
    }
    node_unlock(m->node, o->walk.shard);
    return step;
}

/* Asks one group at a time. Returns true when the owners have all late writes of the batch. */
static bool hand_over(struct migrator *m) {
    struct orphans *o = m->orphans;
    struct buf records = {0}, left = {0};
    const struct group_id *to = NULL;
    for (struct unpacker u = {buf_bytes(&o->late), false}; unpack_more(&u);) {
        unsigned slot = (unsigned)unpack_number(&u);
        struct bytes record = unpack_text(&u);
        const struct group_id *owner = claim_holder(ranges_find(&m->map.claims, slot), o->walk.shard);
        if (group_is(owner, m->group) || (m->handover.has_sent_keys && group_is(owner, &o->asked))) continue;
        if (!to) to = owner;
        if (group_is(owner, to)) pack_text(&records, record);
        pack_number(&left, slot);
        pack_text(&left, record);
    }
    buf_fini(&o->late);
    o->late = left;
    if (to && handover_send_keys(m, to, o->walk.shard, buf_bytes(&records))) o->asked = *to;
    buf_fini(&records);
    return !to;
}

static bool delete_if_unchanged(struct migrator *m, struct shard *shard, const struct orphan *k) {
    int64_t now_ms = node_now(m->node).wall_ms;
    const struct key *key = shard_peek_hash(shard, k->hash, now_ms);
    struct buf dump = {0};
    if (shard_has_ghosts(shard, k->hash)) return false;
    bool is_same = key && dump_value(&(struct rdb_key){shard, key, m->node->replicas, now_ms}, DUMP_FOR_REDIS, &dump) &&
                   bytes_equal(buf_bytes(&dump), buf_bytes(&k->dump));
    if (is_same) shard_remove(shard, (struct key_ref){buf_bytes(&k->name), k->hash}, REMOVAL_MOVED, now_ms);
    m->orphans->swept += is_same;
    m->orphans->sent += is_same && k->is_late;
    buf_fini(&dump);
    return is_same || !key;
}

static uint64_t newest_ballot(const struct map *map) {
    uint64_t newest = 0;
    RANGES_EACH (range, &map->claims)
        if (range->claim.ballot > newest) newest = range->claim.ballot;
    return newest;
}

static void drop_removals(struct migrator *m) {
    struct orphans *o = m->orphans;
    if (!node_enter(m->node, o->walk.shard)) return;
    tombstones_drop_removals(m->node->shards[o->walk.shard], &o->removals, node_now(m->node).wall_ms);
    node_unlock(m->node, o->walk.shard);
    durability_mark(m, o->walk.shard);
    drop_batch(m);
}

static void save_and_delete(struct migrator *m) {
    struct orphans *o = m->orphans;
    enum status status = orphan_file_append(&o->file, m->node, o->batch, o->count);
    if (status != STATUS_OK) {
        log_line(LOG_WARNING, "groups: keys of other groups stay, and hold up migrations, until a file can be written to dir: %s",
                 status_text(status));
        o->due_us = m->now_us + RETRY_MS * MS;
        return;
    }
    bool is_done = node_enter(m->node, o->walk.shard);
    if (is_done) {
        struct shard *shard = m->node->shards[o->walk.shard];
        tombstones_note_deletes(shard, newest_ballot(&m->map), node_now(m->node).wall_ms);
        for (size_t i = 0; i < o->count; i++) is_done &= delete_if_unchanged(m, shard, &o->batch[i]);
        node_unlock(m->node, o->walk.shard);
    }
    durability_mark(m, o->walk.shard);
    (is_done ? drop_batch : rewind_shard)(m);
}

/* ----------------------------------------------------------------- stepping */

static void begin_sweep(struct migrator *m) {
    struct orphans *o = m->orphans;
    o->shards_left = m->node->shard_count;
    o->is_again_due = o->has_skipped_moves = false;
    o->swept = o->sent = o->file.bytes = 0;
    o->retry_us = 0;
    o->report_us = m->now_us + REPORT_MS * MS;
    m->handover.is_due = true;
}

/* The deletes are saved at once. After a crash, the keys would else be sent again, and undo their owner's deletes. */
static void end_shard(struct migrator *m) {
    struct orphans *o = m->orphans;
    key_walk_fini(&o->walk);
    if (o->found_us) durability_poll(m);
    if (--o->shards_left ? m->now_us >= o->report_us : o->swept != 0) {
        log_line(LOG_NOTICE, "groups: %llu keys of other groups are swept, of which %llu were sent to their owners; %u shards to go",
                 (unsigned long long)o->swept, (unsigned long long)o->sent, o->shards_left);
        o->report_us = m->now_us + REPORT_MS * MS;
    }
    if (o->shards_left) return;
    o->patience_us = o->retry_us ? 2 * o->patience_us + RETRY_MS * MS : 0;
    if (o->retry_us) o->retry_us = m->now_us + o->patience_us;
    if (o->is_again_due) return;
    if (!o->retry_us && !o->has_skipped_moves) m->handover.swept = m->handover.stored;
    o->found_us = 0;
    o->has_turn = false;
}

static int64_t sweep(struct migrator *m) {
    struct orphans *o = m->orphans;
    if (o->count || o->has_removals) {
        if (m->handover.receiver.stream || !hand_over(m)) return INT64_MAX;
        (o->has_removals ? drop_removals : save_and_delete)(m);
        return m->now_us;
    }
    if (!o->walk.node) o->walk = (struct key_walk){m->node, o->shards_left - 1, is_orphan, m, .window = FETCHED_AT_ONCE};
    o->has_skipped_moves |= has_moves(&m->map);
    enum key_walk_step step = gather(m);
    bool has_found = o->count || o->has_removals;
    if (has_found && !o->found_us) o->found_us = m->now_us | 1;
    if (!has_found && step == KEY_WALK_END) end_shard(m);
    return m->now_us + (step == KEY_WALK_FETCHING ? 2 * MS : 0);
}

int64_t orphans_step(struct migrator *m) {
    struct orphans *o = m->orphans;
    if (!m->is_open) return INT64_MAX;
    note_peer_orphans(m);
    if (!o->shards_left && has_cause(m)) begin_sweep(m);
    if (!o->shards_left) return INT64_MAX;
    follow_resync(m);
    bool waits = o->found_us && !take_turn(m);
    if (waits || o->map_hash != m->hash) rewind_shard(m);
    o->map_hash = m->hash;
    return waits || m->now_us < o->due_us || !is_safe(m) ? INT64_MAX : sweep(m);
}

void orphans_init(struct migrator *m) {
    m->orphans = mem_zero(1, sizeof *m->orphans);
    m->orphan_scan.versions = mem_zero(m->node->shard_count, sizeof *m->orphan_scan.versions);
}

void orphans_fini(struct migrator *m) {
    rewind_shard(m);
    mem_free(m->orphans);
    mem_free(m->orphan_scan.versions);
}
