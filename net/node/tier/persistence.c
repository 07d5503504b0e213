/* Keeps the SSD consistent with the write-ahead log, checkpoints and the object store. */
#include "net/node/load_limit.h"
#include "net/node/tier/state.h"
#include "persist/archive/archive.h"

#define CHECKPOINT_PATIENCE_MS 30000
#define REPEATS 4U /* each repeat delays the checkpoint */

void tier_release_persistence(struct tier *t) {
    pthread_rwlock_wrlock(&t->persistence_lock);
    pthread_rwlock_unlock(&t->persistence_lock);
}

void tier_make_room(void *tier) {
    struct tier *t = tier;
    loading_tidy(t->node->room.loading);
    for (unsigned vain = 0; vain < 2 && room_spill(t->node) == ROOM_SPILL_REFUSED;) {
        uint64_t put_bytes = ssd_status(t->ssd).put_bytes;
        vain = put_bytes == atomic_exchange(&t->refused_at, put_bytes) ? vain + 1 : 0;
        ssd_write(t->ssd, true);
    }
}

/* ----------------------------------------------------------------- the disk */

static void begin_checkpoint(void *tier) {
    struct tier *t = tier;
    t->checkpoint_rescues = atomic_load(&t->rescues);
    t->checkpoint_ends_us = 0;
}

/* A checkpoint has ghosts in place of spilled values. It may replace the write-ahead log once their records are safe. */
static enum status secure_checkpoint(void *tier) {
    struct tier *t = tier;
    struct ssd_status s = ssd_status(t->ssd);
    if (!t->checkpoint_ends_us) {
        t->checkpoint_ends_us = tier_now_us(t) + CHECKPOINT_PATIENCE_MS * MS;
        atomic_store(&t->sync_to, s.put_bytes);
        t->config.ring(t->config.arg, TIER_MAINTENANCE);
    }
    if (atomic_load(&t->rescues) != t->checkpoint_rescues) return ++t->checkpoint_repeats % REPEATS ? STATUS_ERR_STALE : STATUS_ERR_IO;
    if (s.synced_bytes >= atomic_load(&t->sync_to)) return STATUS_OK;
    return tier_now_us(t) < t->checkpoint_ends_us ? STATUS_ERR_BUSY : STATUS_ERR_IO;
}

static bool has_new_checkpoint(struct tier *t, struct keeper *keeper, const struct keeper_status *s) {
    if (t->awaited_save && s->saves >= t->awaited_save && s->last_save == STATUS_OK) return true;
    if ((!t->awaited_save || s->saves >= t->awaited_save) && tier_now_us(t) >= t->save_us) {
        t->awaited_save = keeper_save(keeper, true);
        t->save_us = tier_now_us(t) + 1000 * MS;
    }
    return false;
}

/* The write that has made a record dead must be safe before the record goes. One that a load has read is safe where it came from. */
bool persistence_allows_removal(struct tier *t) {
    struct keeper_status s = {0};
    struct keeper *keeper = t->node->keeper;
    if (keeper) keeper_status(keeper, &s);
    bool has_files = s.logs || s.log_bytes || s.checkpoint_bytes || s.saving;
    bool has_loaded = atomic_load(&t->claims) != CLAIMS_AWAIT_LOAD;
    if (t->owes_checkpoint && has_loaded && (!has_files || has_new_checkpoint(t, keeper, &s))) {
        t->owes_checkpoint = false;
        t->awaited_save = 0;
    }
    return !t->owes_checkpoint && (atomic_load(&t->node->room.replays) || !s.logs || keeper_secure(keeper, false, false));
}

/* Without a write-ahead log, a crash goes back to the last checkpoint. A key that was renamed or overwritten since needs its old record. */
bool persistence_checkpoint_needs(struct tier *t, uint32_t dead_slot) {
    struct keeper_status s = {0};
    struct keeper *keeper = t->node->keeper;
    uint64_t *freeing = &t->freeing_saves[dead_slot];
    if (keeper) keeper_status(keeper, &s);
    if (s.logs || (!s.checkpoint_bytes && !s.saving)) return false;
    if (!*freeing) *freeing = s.saves + 1 + s.saving;
    return s.saves < *freeing || s.last_save != STATUS_OK;
}

/* ---------------------------------------------------------------- the store */

static void hold_files(void *tier, bool holds) { ssd_hold(((struct tier *)tier)->ssd, holds); }

static void expect_record(void *tier, const struct spilled_key *keys, size_t count) {
    for (size_t i = 0; i < count; i++) ssd_expect(((struct tier *)tier)->ssd, keys[i].place);
}

static bool read_for_image(void *tier, struct spilled_key key, struct buf *message) {
    struct ssd_buffers buffers = {0};
    struct spill_record record;
    bool is_read = tier_read_record(tier, key, &buffers, &record);
    if (is_read) buf_put_bytes(message, record.message);
    ssd_buffers_fini(&buffers);
    return is_read;
}

void tier_note_missing(struct tier *t, uint32_t shard) {
    uint8_t was = SEARCH_NONE;
    if (!atomic_compare_exchange_strong(&t->searches[shard], &was, SEARCH_POSSIBLE) && was == SEARCH_RUNS)
        atomic_store(&t->searches[shard], SEARCH_WANTED);
}

/* The store has all values of a larger member, and reading them here would push out the hot ones. That member searches the store itself. */
static bool leaves_search_to_larger(const struct node *node) {
    enum company company = gossip_company(node->gossip);
    return room_evicts(node) && (company == COMPANY_HEARD || company == COMPANY_CUT_OFF) &&
           !(gossip_company_traits(node->gossip) & (COMPANY_GONE | COMPANY_ALL_EVICT));
}

bool tier_seeks(struct tier *t, uint32_t shard) {
    uint8_t was = SEARCH_POSSIBLE;
    if (atomic_load(&t->claims) != CLAIMS_OVER) return true;
    if (!t->node->archive || leaves_search_to_larger(t->node)) return false;
    if (room_evicts(t->node) && gossip_company(t->node->gossip) == COMPANY_UNKNOWN) return atomic_load(&t->searches[shard]) != SEARCH_NONE;
    if (atomic_compare_exchange_strong(&t->searches[shard], &was, SEARCH_WANTED)) t->config.ring(t->config.arg, TIER_MAINTENANCE);
    return was != SEARCH_NONE;
}

static void end_search(struct tier *t) {
    for (uint32_t i = 0; i < t->node->shard_count; i++)
        atomic_compare_exchange_strong(&t->searches[i], &(uint8_t){SEARCH_RUNS}, SEARCH_NONE);
    t->store_runs = false;
    t->config.has_read(t->config.arg);
}

/* All shards with missing values are searched together, since the store's segments have all of them. */
static void begin_search(struct tier *t, struct archive *archive) {
    uint32_t count = t->node->shard_count, first = 0;
    while (first < count && atomic_load(&t->searches[first]) != SEARCH_WANTED) first++;
    if (first == count) return;
    bool *wanted = mem_zero(count, sizeof *wanted);
    for (uint32_t i = 0; i < count; i++) {
        if (atomic_load(&t->searches[i]) == SEARCH_NONE) continue;
        atomic_store(&t->searches[i], SEARCH_RUNS);
        wanted[i] = shard_lacks_values(t->node->shards[i]);
    }
    archive_refill(archive, wanted);
    t->store_runs = true;
    mem_free(wanted);
}

void persistence_follow_store(struct tier *t) {
    struct archive *archive = t->node->archive;
    if (t->store_runs && (!archive || !archive_refills(archive))) end_search(t);
    if (!t->store_runs && archive) begin_search(t, archive);
}

static bool is_refused_room(const struct room *room) { return atomic_load(&room->spill.is_refused) && atomic_load(&room->spill.short_us); }

/* A load rewrites values faster than their dead records are removed. So it waits for room, as a client would. */
static bool awaits_room(struct tier *t) {
    const struct room *room = &t->node->room;
    return t->config.pause && atomic_load(&room->replays) && is_refused_room(room) && tier_now_us(t) < atomic_load(&room->spill.coming_us);
}

/* Values that do not fit on the SSD are evicted, as on a node without an SSD. */
static void spill_or_drop(struct tier *t, const struct replay_values *memory) {
    for (tier_make_room(t); awaits_room(t); tier_make_room(t)) t->config.pause();
    if (is_refused_room(&t->node->room))
        memory->make_room(memory->self);
    else if (atomic_load(&t->node->room.spill.short_us))
        shedding_make_room(t->node);
}

static struct loading *loading_of(const struct tier *t) { return t->node->room.loading; }
static void make_room_for_disk(void *tier) { spill_or_drop(tier, &loading_kept_values(loading_of(tier))->replay); }
static void make_room_for_store(void *tier) { spill_or_drop(tier, loading_stored_values(loading_of(tier))); }

static void note_stored(void *tier, uint32_t shard, const struct vclock *before, const struct vclock *upto) {
    const struct replay_values *memory = loading_stored_values(loading_of(tier));
    memory->has_read(memory->self, shard, before, upto);
}

static void read_members(void *tier, struct bytes table) { shedding_read_members(((struct tier *)tier)->node, table); }

void persistence_init(struct tier *t) {
    t->kept_values =
        (struct keeper_values){{.make_room = make_room_for_disk, .self = t}, begin_checkpoint, secure_checkpoint, read_members};
    t->stored_values = (struct replay_values){.make_room = make_room_for_store,
                                              .has_read = note_stored,
                                              .hold = hold_files,
                                              .expect = expect_record,
                                              .read = read_for_image,
                                              .self = t};
}

const struct keeper_values *node_kept_values(const struct node *node) {
    return node->tier ? &node->tier->kept_values : loading_kept_values(node->room.loading);
}
const struct replay_values *node_stored_values(struct node *node) {
    return node->tier ? &node->tier->stored_values : loading_stored_values(node->room.loading);
}
