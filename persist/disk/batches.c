/* Each thread logs its own batch of writes.
 *
 * In a **pass**, a thread reads the deltas of its dirty shards into one record, and appends it. A delta has all unlogged writes of its
 * shard, whichever thread made them. The pass **claims** each shard that it has read, until it ends. Other passes skip a claimed shard, so
 * the deltas of a shard reach the file in order:
 *
 *     thread A   reads shards 1 and 2 ........ appends
 *     thread B       skips 2, reads 3, appends, waits for A, reads what is left in 2, appends
 *
 * Two passes are enough. A claim that the second one meets is newer than B's writes, so B only waits for that record. No pass waits for a
 * claim, so threads cannot deadlock.
 *
 * A transaction **ties** the shards that it has written: their next deltas must be in one record. Its thread locks them all at once to read
 * them. If that fails, or a thread meets another one's tie, wal_gather stops all passes and logs the writes of all threads.
 *
 * A delta cannot be read once a script has written to its shard. So the script first reads the earlier writes into the record of the next
 * gather, which takes no system call. Commits then skip the shard until the script ends. */
#include "core/minmax.h"
#include "persist/disk/batches.h"

#include <limits.h>

#include "core/locks.h"
#include "core/mem.h"
#include "lattice/access/loans.h"
#include "persist/disk/keeper_state.h"

#define TIED_MAX 32U /* most shards that a pass locks at once */
#define SEVERAL_LANES UINT_MAX

/* Guarded by the shard's lock. */
struct logged {
    uint64_t position;              /* own writes up to here are in the journal once the claim has ended */
    uint64_t gather, before_gather; /* the last gather that has read the shard, counted from 1, and `position` before it */
    struct section claim;
    unsigned tie; /* 0, the lane + 1, or SEVERAL_LANES, which only a gather reads */
    bool has_gap; /* writes before `position` need an image */
    LINE_GAP(before_next);
};

void batches_init(struct batches *b, uint32_t shard_count) {
    *b = (struct batches){.words = (shard_count + 63) / 64, .logged = mem_zero(shard_count, sizeof *b->logged)};
    lanes_init(&b->dirty, b->words);
    lanes_init(&b->tied, b->words);
    lanes_init(&b->skipped, b->words);
    lanes_init(&b->seen, b->words);
    lock_init(&b->gathered_lock, LOCK_WAL_GATHERED);
    sections_init(&b->commits, LOCK_WAL_COMMITS);
    sections_init(&b->passes, LOCK_WAL_PASSES);
    lock_init(&b->stop, LOCK_WAL_STOP);
}

void batches_fini(struct batches *b) {
    lanes_fini(&b->dirty);
    lanes_fini(&b->tied);
    lanes_fini(&b->skipped);
    lanes_fini(&b->seen);
    if (b->has_gathered) wire_fini(&b->gathered.wire);
    pthread_mutex_destroy(&b->gathered_lock);
    sections_fini(&b->commits);
    sections_fini(&b->passes);
    pthread_mutex_destroy(&b->stop);
    mem_free(b->logged);
}

/* -------------------------------------------------------------------- marks */

void keeper_dirty(struct keeper *k, uint32_t shard) {
    if (wal_is_on(k)) lanes_mark(&k->batches.dirty, shard);
}

static void tie(struct batches *b, uint32_t shard) {
    struct logged *l = &b->logged[shard];
    unsigned own = lanes_own(&b->tied) + 1;
    l->tie = !l->tie || l->tie == own ? own : SEVERAL_LANES;
    lanes_mark(&b->tied, shard);
}

/* Each commit begins with lane 0. */
static void mark_for_all_threads(struct batches *b, uint32_t shard) {
    atomic_fetch_or(lanes_at(&b->dirty, 0) + shard / 64, UINT64_C(1) << (shard % 64));
}

static bool has_unlogged(const struct keeper *k, uint32_t shard) {
    const struct logged *l = &k->batches.logged[shard];
    return l->tie || l->position != shard_own(k->config.shards[shard]) || !sections_has_ended(&k->batches.passes, l->claim);
}

bool keeper_read(struct keeper *k, uint32_t shard) {
    if (!has_unlogged(k, shard)) return false;
    lanes_mark(&k->batches.seen, shard);
    return true;
}

static void mark_seen(struct batches *b, unsigned lane) {
    _Atomic uint64_t *seen = lanes_at(&b->seen, lane);
    for (size_t word = 0; word < b->words; word++)
        if (atomic_load(&seen[word])) atomic_fetch_or(lanes_at(&b->dirty, lane) + word, atomic_exchange(&seen[word], 0));
}

void batches_mark_seen(struct batches *b) {
    mark_seen(b, 0);
    mark_seen(b, lanes_own(&b->seen));
}

/* A shard that was only read counts if it has unlogged writes: an acknowledged COPY must not outlast the write that it has copied.
 * Nor may any write outlast an earlier command that held all shards: SWAPDB writes one shard, but changes which keys all later writes
 * mean. */
void keeper_dirty_together(struct keeper *k, const uint32_t *shards, size_t count) {
    struct batches *b = &k->batches;
    if (!wal_is_on(k)) return;
    size_t written = 0;
    for (size_t i = 0; i < count; i++) written += shard_wrote_since_mark(k->config.shards[shards[i]]);
    for (size_t i = 0; written && i < count; i++) {
        const struct shard *shard = k->config.shards[shards[i]];
        bool wrote = shard_wrote_since_mark(shard);
        if (wrote && written > 1) tie(b, shards[i]);
        if (wrote && count == k->config.shard_count) mark_for_all_threads(b, shards[i]);
        if (wrote || has_unlogged(k, shards[i])) lanes_mark(&b->dirty, shards[i]);
    }
    if (written > 1 && atomic_load(&k->gathering)) atomic_store(&k->has_spanned, true);
}

static bool is_dirty(const struct batches *b, unsigned lane) { return lanes_has_marks(&b->dirty, lane, b->words); }

bool batches_has_own_marks(const struct batches *b) { return is_dirty(b, lanes_own(&b->dirty)) || is_dirty(b, 0); }

bool batches_has_marks(const struct batches *b) {
    for (size_t word = 0; word < b->words; word++)
        if (lanes_marks(&b->dirty, word) || lanes_marks(&b->skipped, word)) return true;
    return false;
}

uint64_t batches_take_marks(struct batches *b, size_t word) {
    return lanes_take_marks(&b->dirty, word) | lanes_take_marks(&b->tied, word) | lanes_take_marks(&b->skipped, word);
}

/* Another thread may have taken the marks and still be at work, so the order of the checks matters. */
static bool is_logged(const struct batches *b, unsigned lane) {
    return !is_dirty(b, lane) && sections_has_ended(&b->commits, sections_current(&b->commits, lane)) && !atomic_load(&b->is_stopped);
}

bool batches_are_logged(const struct batches *b) {
    for (unsigned lane = 0; lane < b->dirty.count; lane++)
        if (!is_logged(b, lane)) return false;
    return true;
}

/* ------------------------------------------------------------------ gathers */

static void read_delta(struct keeper *k, struct replay_deltas *deltas, uint32_t shard) {
    struct logged *l = &k->batches.logged[shard];
    deltas->is_tied = l->tie;
    l->tie = 0;
    l->has_gap |= !replay_deltas_add_locked(deltas, &k->shards, shard, FEED_DISK, &l->position);
}

static void leave_to_gather(struct batches *b, uint32_t shard) {
    b->logged[shard].tie = SEVERAL_LANES;
    lanes_mark(&b->dirty, shard);
}

/* A gather that runs meanwhile must look at a script's shard again, since the delta may need an image. */
static void read_for_gather(struct keeper *k, uint32_t shard, bool is_script) {
    struct batches *b = &k->batches;
    pthread_mutex_lock(&b->gathered_lock);
    if (!b->has_gathered) replay_deltas_begin(&b->gathered, &k->shards);
    b->has_gathered = true;
    struct logged *l = &b->logged[shard];
    if (l->gather != b->gathers + 1) l->before_gather = l->position;
    l->gather = b->gathers + 1;
    if (!b->is_resetting) read_delta(k, &b->gathered, shard);
    if (is_script) leave_to_gather(b, shard);
    if (is_script && atomic_load(&k->gathering)) atomic_store(&k->has_spanned, true);
    pthread_mutex_unlock(&b->gathered_lock);
}

void keeper_script_writes(struct keeper *k, const uint32_t *shards, size_t count) {
    for (size_t i = 0; wal_is_on(k) && i < count; i++)
        if (k->batches.logged[shards[i]].position != shard_own(k->config.shards[shards[i]])) read_for_gather(k, shards[i], true);
}

bool batches_skip_script(struct batches *b, uint32_t shard) {
    b->logged[shard].tie = 0;
    return !b->logged[shard].has_gap;
}

bool batches_gather(struct keeper *k, uint32_t shard) {
    read_for_gather(k, shard, false);
    bool has_gap = k->batches.logged[shard].has_gap;
    k->batches.logged[shard].has_gap = false;
    return !has_gap;
}

bool batches_end_gather(struct keeper *k) {
    struct batches *b = &k->batches;
    struct buf message = {0};
    pthread_mutex_lock(&b->gathered_lock);
    bool ends = !atomic_exchange(&k->has_spanned, false), has_any = ends && b->has_gathered && replay_deltas_end(&b->gathered, &message);
    if (ends) b->has_gathered = false;
    b->gathers += ends;
    pthread_mutex_unlock(&b->gathered_lock);
    if (has_any) journal_give(k->log, RECORD_DELTAS, &message);
    return ends;
}

void batches_set_resetting(struct batches *b, bool is_resetting) {
    pthread_mutex_lock(&b->gathered_lock);
    if (b->has_gathered) wire_fini(&b->gathered.wire);
    b->has_gathered = false;
    b->is_resetting = is_resetting;
    pthread_mutex_unlock(&b->gathered_lock);
}

/* ------------------------------------------------------------------- passes */

void batches_stop(struct batches *b) {
    pthread_mutex_lock(&b->stop);
    atomic_store(&b->is_stopped, true);
    sections_await_all(&b->passes);
}

void batches_resume(struct batches *b) {
    atomic_store(&b->is_stopped, false);
    pthread_mutex_unlock(&b->stop);
}

static struct section enter_pass(struct batches *b, unsigned lane) {
    struct section own = sections_enter(&b->passes, lane);
    if (!atomic_load(&b->is_stopped)) return own;
    sections_leave(&b->passes, own);
    pthread_mutex_lock(&b->stop);
    own = sections_enter(&b->passes, lane);
    pthread_mutex_unlock(&b->stop);
    return own;
}

uint64_t batches_logged(const struct batches *b, uint32_t shard) {
    const struct logged *l = &b->logged[shard];
    return l->has_gap ? 0 : l->gather == b->gathers + 1 ? min_u64(l->before_gather, l->position) : l->position;
}

void batches_set_position(struct batches *b, uint32_t shard, uint64_t position) { b->logged[shard].position = position; }

struct pass {
    struct keeper *k;
    struct section own;
    struct replay_deltas deltas;
    struct buf claims; /* claims of other passes, on shards that this one has skipped */
    bool is_second, needs_gather;
};

static bool is_claimed(const struct pass *p, uint32_t shard) {
    struct section claim = p->k->batches.logged[shard].claim;
    return claim.lane != p->own.lane && !sections_has_ended(&p->k->batches.passes, claim);
}

static void claim_and_read(struct pass *p, uint32_t shard) {
    struct logged *l = &p->k->batches.logged[shard];
    uint64_t before = l->position;
    read_delta(p->k, &p->deltas, shard);
    if (l->has_gap) leave_to_gather(&p->k->batches, shard);
    p->needs_gather |= l->has_gap;
    if (l->position != before) l->claim = p->own;
}

/* Returns the number of the lane's tied shards, and lists the first ones. */
static size_t list_tied(const struct batches *b, unsigned lane, uint32_t out[TIED_MAX]) {
    size_t count = 0;
    for (uint32_t word = 0; word < b->words; word++)
        for (uint64_t bits = atomic_load(lanes_at(&b->tied, lane) + word); bits; bits &= bits - 1, count++)
            if (count < TIED_MAX) out[count] = word * 64 + (uint32_t)__builtin_ctzll(bits);
    return count;
}

/* Reads all tied shards of the lane, or none. They are counted again under their locks, since threads may share a lane. */
static bool read_tied(struct pass *p) {
    struct batches *b = &p->k->batches;
    uint32_t tied[TIED_MAX], again[TIED_MAX];
    size_t count = list_tied(b, p->own.lane, tied), held = 0;
    if (!count || count > TIED_MAX) return !count;
    while (held < count && shard_try_lock(p->k->config.shards[tied[held]])) held++;
    bool may_read = held == count && list_tied(b, p->own.lane, again) == count;
    for (size_t i = 0; may_read && i < held; i++)
        may_read = b->logged[tied[i]].tie == p->own.lane + 1 && !is_claimed(p, tied[i]) && !wal_owes_image(p->k, tied[i]) &&
                   feed_reaches(p->k->config.shards[tied[i]], b->logged[tied[i]].position);
    for (size_t i = 0; i < held; i++) {
        if (may_read) {
            uint64_t others = ~(UINT64_C(1) << (tied[i] % 64));
            atomic_fetch_and(lanes_at(&b->tied, p->own.lane) + tied[i] / 64, others);
            atomic_fetch_and(lanes_at(&b->dirty, p->own.lane) + tied[i] / 64, others);
            claim_and_read(p, tied[i]);
        }
        shard_unlock(p->k->config.shards[tied[i]]);
    }
    return may_read;
}

/* Call with the shard's lock. False: the shard is left to the second pass, or to wal_gather. */
static bool try_read(struct pass *p, uint32_t shard, enum loan loan) {
    const struct logged *l = &p->k->batches.logged[shard];
    if (l->tie || loan == LOAN_HALF_WRITTEN || wal_owes_image(p->k, shard)) {
        p->needs_gather = true;
        return false;
    }
    if (is_claimed(p, shard)) {
        buf_put(&p->claims, &l->claim, sizeof l->claim);
        return p->is_second || l->position == shard_own(p->k->config.shards[shard]);
    }
    claim_and_read(p, shard);
    return true;
}

static void read_marked(struct pass *p) {
    struct batches *b = &p->k->batches;
    _Atomic uint64_t *skipped = lanes_at(&b->skipped, p->own.lane), *marks = p->is_second ? skipped : lanes_at(&b->dirty, p->own.lane);
    for (uint32_t word = 0; word < b->words; word++)
        for (uint64_t bits = atomic_load(&marks[word]) ? atomic_exchange(&marks[word], 0) : 0; bits; bits &= bits - 1) {
            uint32_t shard = word * 64 + (uint32_t)__builtin_ctzll(bits);
            enum loan loan = shard_borrow(p->k->config.shards[shard]);
            if (!try_read(p, shard, loan)) atomic_fetch_or(&skipped[word], bits & -bits);
            shard_give_back(p->k->config.shards[shard]);
        }
}

static void await_claims(struct pass *p) {
    const struct section *claims = (const void *)p->claims.data;
    for (size_t i = 0; i < p->claims.len / sizeof *claims; i++) sections_await(&p->k->batches.passes, claims[i]);
    buf_fini(&p->claims);
}

/* False: wal_gather must do the rest. */
static bool run_pass(struct keeper *k, unsigned lane, bool is_second) {
    struct pass p = {.k = k, .own = enter_pass(&k->batches, lane), .is_second = is_second};
    struct buf message = {0};
    replay_deltas_begin(&p.deltas, &k->shards);
    if (k->wal != WAL_ON || !read_tied(&p)) p.needs_gather = true;
    if (!p.needs_gather) read_marked(&p);
    if (replay_deltas_end(&p.deltas, &message)) journal_append(k->log, RECORD_DELTAS, &message);
    sections_leave(&k->batches.passes, p.own);
    if (p.claims.len) await_claims(&p);
    return !p.needs_gather;
}

static void commit_lane(struct keeper *k, unsigned lane) {
    struct batches *b = &k->batches;
    if (is_logged(b, lane)) return;
    struct section own = sections_enter(&b->commits, lane);
    bool is_done = run_pass(k, lane, false);
    if (is_done && (lanes_has_marks(&b->skipped, lane, b->words) || atomic_load(&b->is_stopped))) is_done = run_pass(k, lane, true);
    if (!is_done) wal_gather(k);
    sections_leave(&b->commits, own);
}

/* A client's slow script may have run on a thread of lane 0. */
void batches_commit(struct keeper *k) {
    unsigned own = lanes_own(&k->batches.dirty);
    if (own) commit_lane(k, 0);
    commit_lane(k, own);
}
