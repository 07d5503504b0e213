/* Saves requests while nothing happens, since a bucket bills each one.
 *
 * Checks (compact.c). A check that is due is skipped unless there is a reason for it: this node has applied or stored a write, a peer has
 * come or gone, or an unreachable process has an open stream. Every idle_us the segments are listed anyway. That one request
 * finds a store that was emptied, and a node that meets this one only there. The check goes on only if the list has changed.
 *
 * Claims (claim.c). A process that seldom writes looks for other claims only every SLOW_WATCH_US. It first creates the **idle mark**,
 * which makes a new process of its node wait that much longer. It deletes the mark when it writes steadily, and when it stops. */
#include "lattice/access/loans.h"
#include "lattice/values/hash.h"
#include "persist/archive/state.h"

#define WHOLE_EVERY 5U             /* every fifth unchanged listing leads to a full check, which sees manifests too */
#define UNREACHABLE_LISTS 30       /* an open stream stops causing checks after this many idle_us without change */
#define PAUSE_US INT64_C(10000000) /* a process is idle after this long without a new segment */
#define STEADY_SEGMENTS 60U        /* segments without a pause that make a process busy, so marks add few PUTs */
#define UNMARK_US INT64_C(1000000) /* how long shutdown waits to delete the mark */

/* ------------------------------------------------------------------- checks */

static uint64_t with_number(uint64_t hash, uint64_t number) { return hash_content(bytes_of(&number, sizeof number), hash); }

/* Hashes all local state that a check depends on. */
static uint64_t hash_of_state(struct archive *a) {
    uint64_t hash = with_number(a->self_index, a->stream.number - a->stream.in_flight);
    hash = with_number(with_number(hash, atomic_load(&a->rewrite_percent)), atomic_load(&a->rewrite_bytes_min));
    for (uint32_t s = 0; s < a->config.shard_count; s++) {
        struct shard *shard = a->config.shards[s];
        shard_borrow(shard);
        VCLOCK_EACH(e, shard_applied(shard)) hash = with_number(hash, e->counter);
        hash = with_number(hash, shard_lacked_count(shard) != 0);
        shard_give_back(shard);
    }
    pthread_mutex_lock(&a->lock);
    for (size_t i = 0; i < a->tails.alive_count; i++) hash += with_number(a->tails.alive[i].node, a->tails.alive[i].incarnation);
    pthread_mutex_unlock(&a->lock);
    return hash;
}

bool idle_skips_check(struct archive *a) {
    struct idle *i = &a->idle;
    if (!a->config.idle_us) return false;
    uint64_t before = i->state_hash;
    i->state_hash = hash_of_state(a);
    if (i->state_hash != before) i->changed_us = a->now.mono_us;
    bool is_recent = a->now.mono_us - i->changed_us < UNREACHABLE_LISTS * a->config.idle_us;
    bool has_reason = i->state_hash != before || atomic_load(&a->save) || (is_recent && polls_any_unreachable(a));
    i->is_quiet = i->has_no_work && !has_reason && !archive_lacks_values(a);
    return i->is_quiet && a->now.mono_us < i->list_at_us;
}

bool idle_ends_check(struct archive *a) {
    struct idle *i = &a->idle;
    const struct polls *p = &a->compactor.polls;
    uint64_t before = i->list_hash;
    i->list_hash = 0;
    for (size_t k = 0; k < p->count; k++)
        i->list_hash = with_number(with_number(i->list_hash, p->streams[k].writer.incarnation), p->streams[k].segments);
    if (i->list_hash != before) i->changed_us = a->now.mono_us;
    i->list_at_us = a->now.mono_us + a->config.idle_us;
    if (i->is_quiet && i->list_hash == before && ++i->lists % WHOLE_EVERY) return true;
    i->is_quiet = i->has_no_work = false;
    return false;
}

bool archive_is_quiet(const struct archive *a) { return a->idle.is_quiet; }

/* ----------------------------------------------------------------- the mark */

static void count_segments(struct archive *a) {
    struct idle *i = &a->idle;
    if (i->segment_us && i->segments == a->stream.number) return;
    i->steady = a->now.mono_us - i->segment_us < PAUSE_US ? i->steady + 1 : 0;
    i->segments = a->stream.number;
    i->segment_us = a->now.mono_us;
}

static void change_mark(struct archive *a, bool is_wanted) {
    struct idle *i = &a->idle;
    char key[LAYOUT_KEY_BYTES];
    layout_claim_key(key, "verdict", a->config.self.node, IDLE_MARK_NUMBER);
    if (is_wanted)
        creation_begin(a, &i->creation, key, OBJECT_VERDICT, (struct bytes){0}, bytes_str("idle"));
    else
        fetch_begin(a, &i->creation.fetch, &a->config.store, STORE_DELETE, key);
    i->mark = is_wanted ? MARK_CREATING : MARK_DELETING;
    i->asked_us = a->now.mono_us;
}

void idle_begin(struct archive *a, bool may_have_mark) { a->idle.mark = may_have_mark ? MARK_INHERITED : MARK_NONE; }

void idle_step(struct archive *a) {
    struct idle *i = &a->idle;
    count_segments(a);
    if (i->mark == MARK_CREATING && creation_over(a, &i->creation)) i->mark = MARK_STORED;
    if (i->mark == MARK_DELETING && fetch_over(a, &i->creation.fetch)) i->mark = MARK_NONE;
    if (i->mark == MARK_CREATING || i->mark == MARK_DELETING) return;
    bool pauses = a->now.mono_us - i->segment_us >= PAUSE_US;
    if (!a->config.idle_us || atomic_load(&a->flushing) || (!pauses && i->steady >= STEADY_SEGMENTS)) {
        if (i->mark != MARK_NONE) change_mark(a, false);
    } else if (pauses && i->mark != MARK_STORED && !a->stream.in_flight) {
        change_mark(a, true);
    }
}

bool idle_delays_stop(const struct archive *a) {
    const struct idle *i = &a->idle;
    return (i->mark == MARK_CREATING || i->mark == MARK_DELETING) && a->now.mono_us - i->asked_us < UNMARK_US;
}
