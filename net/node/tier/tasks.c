/* The maintenance thread's long tasks, each in short steps. A step ends early at a shard that a slow script holds. */
#include "lattice/ssd/spill_state.h"
#include "net/node/tier/state.h"

#define FEW_FILES 4U
#define CLOCK_PART 128U /* one pass evicts 1/128 of a shard's keys */

#define STEP_BYTES (1U << 20)
#define STEP_MOVES 1024U

struct move {
    struct spilled_key from;
    uint64_t to;
    uint32_t shard;
};

static const struct move *moves_of(const struct task *c) { return (const struct move *)(const void *)c->moves.data; }
static size_t count_moves(const struct task *c) { return c->moves.len / sizeof(struct move); }

void task_end(struct tier *t) {
    struct task *c = &t->task;
    for (size_t i = c->moved; i < count_moves(c); i++) ssd_release(t->ssd, moves_of(c)[i].to);
    ssd_buffers_fini(&c->scan.window);
    buf_fini(&c->moves);
    *c = (struct task){.shard = c->shard};
}

void task_begin(struct tier *t, enum task_kind kind, const struct ssd_file *file) {
    task_end(t);
    t->task.kind = kind;
    t->task.shards_left = t->node->shard_count;
    if (file) t->task.scan.file = *file;
    if (kind == TASK_COPY) ssd_write(t->ssd, true);
}

/* ------------------------------------------------------- shard after shard */

static bool is_in_file(void *file, uint64_t place) { return place_slot(place) == ((const struct ssd_file *)file)->slot; }

static const struct spilled_key *keys_in(const struct buf *list) { return (const struct spilled_key *)(const void *)list->data; }
static size_t count_keys(const struct buf *list) { return list->len / sizeof(struct spilled_key); }

/* Returns true after the last shard. */
static bool next_shard(struct tier *t) {
    t->task.shard = (t->task.shard + 1) % t->node->shard_count;
    return !--t->task.shards_left;
}

/* Reads each record while the shard is unlocked. Returns how many keys were evicted. */
static uint64_t read_and_cull(struct tier *t, const struct buf *keys) {
    struct node *node = t->node;
    uint64_t evicted = 0;
    for (size_t i = 0; i < count_keys(keys); i++) {
        struct spill_record record;
        const struct spill_record *found = tier_read_record(t, keys_in(keys)[i], &t->buffers, &record);
        struct eviction how = room_eviction(node);
        if (!node_enter(node, t->task.shard)) break;
        if (room_evicts(node))
            evicted += shard_cull_record(node->shards[t->task.shard], keys_in(keys)[i], found, &how, node_now(node).wall_ms);
        if (node_unlock(node, t->task.shard)) node_flush(node);
    }
    ssd_buffers_fini(&t->buffers);
    return evicted;
}

/* Small values on a large SSD fill the index first. The oldest file may then also have the newest keys. */
static bool has_few_files(struct tier *t) {
    struct ssd_status s = ssd_status(t->ssd);
    return (uint64_t)s.live_bytes < FEW_FILES * s.file_bytes && s.used_bytes < s.limit_bytes / 2;
}

static bool evict(struct tier *t) {
    struct node *node = t->node;
    struct eviction how = room_eviction(node);
    struct buf keys = {0};
    uint64_t evicted = 0;
    bool by_clock = has_few_files(t);
    if (!node_enter(node, t->task.shard)) return false;
    struct shard *shard = node->shards[t->task.shard];
    bool reads = shard_cull_needs_record(shard, &how);
    if (by_clock && !reads)
        for (uint64_t left = shard_key_count(shard) / CLOCK_PART + 1; left--;)
            evicted += spill_cull_any(shard, &how, node_now(node).wall_ms);
    else
        shard_list_records(shard, is_in_file, &t->task.scan.file, &keys);
    for (size_t i = 0; !reads && i < count_keys(&keys); i++)
        evicted += shard_cull_record(shard, keys_in(&keys)[i], NULL, &how, node_now(node).wall_ms);
    if (node_unlock(node, t->task.shard)) node_flush(node);
    if (reads) evicted = read_and_cull(t, &keys);
    buf_fini(&keys);
    atomic_fetch_add(&t->evicted, evicted);
    room_count_evicted(node, how.how, evicted);
    if (evicted) t->vain_evictions = 0;
    if (next_shard(t) || (!by_clock && !maintenance_needs_room(t))) task_end(t);
    return true;
}

/* Takes the values of the chosen records of one shard into memory, or finds them lost. */
static bool take_back(struct tier *t, bool (*chooses)(void *arg, uint64_t place), void *arg) {
    struct node *node = t->node;
    uint32_t index = t->task.shard;
    struct buf keys = {0};
    bool is_free = node_enter(node, index);
    if (is_free) shard_list_records(node->shards[index], chooses, arg, &keys);
    if (is_free) node_unlock(node, index);
    for (size_t i = 0; i < count_keys(&keys) && is_free; i++) {
        struct spill_record record;
        const struct spill_record *found = tier_read_record(t, keys_in(&keys)[i], &t->buffers, &record);
        if (!(is_free = node_enter(node, index))) break;
        tier_give_back(t, index, keys_in(&keys)[i], found);
        shard_drop_record(node->shards[index], keys_in(&keys)[i]);
        node_unlock(node, index);
    }
    if (keys.len) {
        t->owes_checkpoint = true;
        t->awaited_save = 0;
        t->config.has_read(t->config.arg);
        node_flush(node);
    }
    buf_fini(&keys);
    ssd_buffers_fini(&t->buffers);
    return is_free;
}

/* Takes back the file's live records that the scan has not found. */
static bool empty(struct tier *t) {
    if (!take_back(t, is_in_file, &t->task.scan.file)) return false;
    if (next_shard(t)) task_end(t);
    return true;
}

static bool rescue(struct tier *t) {
    if (!take_back(t, ssd_is_unsafe, t->ssd)) return false;
    if (!next_shard(t)) return true;
    atomic_fetch_add(&t->rescues, 1);
    maintenance_recover(t);
    task_end(t);
    return true;
}

/* --------------------------------------------------------- through one file */

enum visit { VISIT_GOES_ON, VISIT_WAITS, VISIT_ENDS };

/* Calls `act` with the record's shard locked. `act` returns true to have the record copied. */
static enum visit visit_records(struct tier *t, bool (*act)(struct tier *t, const struct spill_record *record, uint64_t place)) {
    struct ssd_scan *scan = &t->task.scan;
    struct spill_record record;
    for (uint64_t end = scan->at + STEP_BYTES, place; scan->at < end;) {
        if (!ssd_scan_next(t->ssd, scan, &record, &place)) return VISIT_ENDS;
        if (record.shard >= t->node->shard_count) continue;
        if (!node_enter(t->node, record.shard)) {
            ssd_scan_back(scan, place);
            return VISIT_WAITS;
        }
        bool copies = act(t, &record, place);
        node_unlock(t->node, record.shard);
        struct move move = {{record.key_hash, place}, .shard = record.shard};
        if (copies && !ssd_put(t->ssd, SSD_COPIES, &record, &move.to)) {
            task_end(t);
            return VISIT_WAITS;
        }
        if (copies) buf_put(&t->task.moves, &move, sizeof move);
    }
    return VISIT_GOES_ON;
}

static bool is_needed(struct tier *t, const struct spill_record *record, uint64_t place) {
    return shard_needs_record(t->node->shards[record->shard], record, place);
}

/* Keys keep their old records until the copies are safe. So nothing has to be undone if that fails. */
static bool copy(struct tier *t) {
    enum visit visit = visit_records(t, is_needed);
    ssd_write(t->ssd, false);
    if (visit == VISIT_ENDS && ssd_sync(t->ssd) == STATUS_OK) t->task.kind = TASK_MOVE;
    return visit != VISIT_WAITS;
}

static bool move(struct tier *t) {
    struct task *c = &t->task;
    for (size_t end = c->moved + STEP_MOVES; c->moved < end && c->moved < count_moves(c); c->moved++) {
        const struct move *m = &moves_of(c)[c->moved];
        if (!node_enter(t->node, m->shard)) return false;
        if (!shard_move_record(t->node->shards[m->shard], m->from, m->to)) ssd_release(t->ssd, m->to);
        node_unlock(t->node, m->shard);
    }
    if (c->moved < count_moves(c)) return true;
    if (ssd_live_bytes(t->ssd, c->scan.file.slot))
        c->kind = TASK_EMPTY;
    else
        task_end(t);
    return true;
}

static bool claim(struct tier *t) {
    enum visit visit = visit_records(t, claims_offer);
    tier_make_room(t);
    if (visit != VISIT_ENDS) return visit != VISIT_WAITS;
    ssd_close_file(t->ssd, t->task.scan.file.slot);
    task_end(t);
    return true;
}

bool task_step(struct tier *t) {
    static bool (*const steps[])(struct tier * t) = {
        [TASK_EVICT] = evict, [TASK_COPY] = copy, [TASK_MOVE] = move, [TASK_EMPTY] = empty, [TASK_RESCUE] = rescue, [TASK_CLAIM] = claim};
    return steps[t->task.kind](t);
}
