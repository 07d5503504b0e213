/* A node that has applied the dots of a dependency has **met** it. Otherwise the key is compared with the state that the leaf has seen:
 *
 *   the leaf has seen       the key here          while the writes are awaited   when they are lost or overdue
 *   any state               the same, or newer    the command runs               it runs
 *   an absence, a flush     was removed there     the key counts as absent       the same, and a logout is repeated
 *   a string                may be older          TRYAGAIN                       the key counts as absent
 *   a longer TTL            has the same value    it runs until the old expiry   the extension is repeated
 *   another value, FOLDED   may be older          TRYAGAIN                       the command runs, and the leaf logs that
 *
 * A write that replaces the key always runs. A plain DEL does not, since the missing write would bring the key back.
 * A repeated write spares all that the first one had not seen.
 *
 * Writes are **overdue** after leaf-missing-writes-ms. They may still arrive, and then merge like any concurrent write. */
#include "net/engine/monotonic.h"

#include "core/minmax.h"
#include "gossip/services/lost_writes.h"
#include "lattice/eviction/dots.h"
#include "lattice/invalidation/revoked.h"
#include "lattice/transfer/key_history.h"
#include "net/clients/events.h"
#include "net/engine/final.h"
#include "net/engine/permit.h"
#include "net/engine/renames.h"
#include "net/engine/steps.h"
#include "net/options/options.h"

#define REVOKED_MS_MAX (INT64_C(3650) * 86400 * 1000)
#define PARKING_US SECOND_US /* at the start of the wait, commands are parked instead of refused: a healthy member lags less */

/* ------------------------------------------------------------------ vectors */

/* RETIRED: the process is in no vector any more, so the count of its arrived writes is unknown. */
enum arrival { ARRIVED, RETIRED, LOST, OVERDUE, AWAITED };

static uint64_t applied_of(struct node *node, uint32_t shard, struct replica_id process) {
    uint32_t replica = replicas_find(node->replicas, process);
    return replica ? vclock_get(shard_applied(node->shards[shard]), replica) : 0;
}

/* The timeout runs from when the writer fell silent, so a leaf that changes members again does not wait again. The leaf's own member has
 * had all unmet dependencies since the handover, so it also times out a writer that only lags. A node of another group gets new
 * dependencies with each request. */
static bool is_overdue(const struct dependencies *all, struct node *node, struct replica_id writer) {
    const struct dependencies_config *config = dependencies_config(all);
    int64_t limit_us = config_integer(config->options, OPTION_LEAF_MISSING_WRITES_MS) * MS;
    int64_t waited_us = config->source ? 0 : dependencies_waited_us(all, node_now(node).mono_us);
    int64_t silence_us = config->source || waited_us >= PARKING_US ? gossip_silence_us(node->gossip, writer) : 0;
    return limit_us && max_i64(waited_us, silence_us) >= limit_us;
}

static enum arrival arrival_of_dot(const struct dependencies *all, struct node *node, uint32_t shard, struct named_dot dot) {
    uint64_t applied = applied_of(node, shard, dot.process);
    if (applied >= dot.counter) return applied == DOT_COUNTER_MAX ? RETIRED : ARRIVED;
    return gossip_has_all_of(node->gossip, dot.process) ? LOST : is_overdue(all, node, dot.process) ? OVERDUE : AWAITED;
}

static enum arrival arrival_of(const struct dependencies *all, struct node *node, const struct dependency *d, struct named_dot *missing) {
    enum arrival worst = ARRIVED;
    for (uint32_t i = 0; i < d->count; i++) {
        enum arrival one = arrival_of_dot(all, node, d->shard, d->dots[i]);
        if (one <= worst) continue;
        worst = one;
        *missing = d->dots[i];
    }
    return worst;
}

bool monotonic_is_met(const struct dependencies *all, struct node *node, const struct dependency *d) {
    return arrival_of(all, node, d, &(struct named_dot){0}) == ARRIVED;
}

static struct dependency in_shard(const struct dependencies *all, enum dependency_kind kind, uint32_t shard, uint64_t id) {
    return (struct dependency){kind, dependencies_config(all)->group, shard, .id = id};
}

static void tell_with(struct dependencies *all, const struct node *node, struct dependency *d, const struct vclock *dots) {
    VCLOCK_EACH(e, dots) dependency_raise(d, (struct named_dot){replicas_id(node->replicas, e->replica), e->counter});
    dependencies_tell(all, d);
    dependency_fini(d);
}

static void tell_dot(struct dependencies *all, enum dependency_kind kind, uint32_t shard, struct named_dot dot) {
    dependencies_tell(all, &(struct dependency){kind, dependencies_config(all)->group, shard, .count = 1, .dots = &dot});
}

void monotonic_tell_applied(struct dependencies *all, struct node *node, uint32_t shard) {
    struct dependency d = in_shard(all, DEPENDS_APPLIED, shard, 0);
    d.digest = dependencies_config(all)->source;
    if (d.digest) d.clock = (uint64_t)node_now(node).mono_us;
    tell_with(all, node, &d, shard_applied(node->shards[shard]));
}

bool monotonic_review(struct dependencies *all, struct node *node, uint32_t shard) {
    struct dependency folded = in_shard(all, DEPENDS_FOLDED, shard, 0);
    bool is_met = true;
    if (!dependencies_find(all, &folded)) return true;
    for (uint32_t i = 0; i < folded.count; i++) {
        struct named_dot dot = folded.dots[i];
        enum arrival arrival = arrival_of_dot(all, node, shard, dot);
        if (arrival == OVERDUE) arrival = LOST;
        if (arrival == LOST) tell_dot(all, DEPENDS_LOST, shard, dot);
        dot.counter = arrival == LOST ? applied_of(node, shard, dot.process) : 0;
        if (arrival == LOST || arrival == RETIRED) tell_dot(all, DEPENDS_ENDED, shard, dot);
        is_met &= arrival != AWAITED;
    }
    if (is_met) dependencies_remove(all, &folded);
    dependency_fini(&folded);
    return is_met;
}

/* ------------------------------------------------------------ judging a key */

/* From the mildest to the strictest. */
enum finding {
    CURRENT,
    SET_BACK,
    TTL_AWAITED,
    TTL_LOST,
    UNREAD, /* the result depends on an evicted value */
    OUTDATED,
    LOGGED_OUT,
    UNREVOKED,
    IN_DOUBT
};

#define DEPENDENCIES_OF_KEY 3

/* Finds the key's state or else FOLDED, and the flushes. Returns their count. */
static size_t find_all(struct dependencies *all, uint32_t group, uint32_t shard, struct key_ref ref, struct dependency *out) {
    const struct dependency wanted[] = {{DEPENDS_VALUE, group, shard, .id = ref.hash},
                                        {DEPENDS_FOLDED, group, shard, .id = 0},
                                        {DEPENDS_FLUSH, group, shard, .id = 0},
                                        {DEPENDS_FLUSH, group, shard, .id = 1 + database_of(ref.name)}};
    size_t count = 0;
    for (size_t i = 0; i < sizeof wanted / sizeof *wanted; i++) {
        if (wanted[i].kind == DEPENDS_FOLDED && count) continue;
        out[count] = wanted[i];
        count += dependencies_find(all, &out[count]);
    }
    return count;
}

/* One key of a call. */
struct look {
    const struct call *call;
    const struct key_use *use;
    uint32_t shard;
    struct place place;
    enum finding finding;
    struct dependency seen; /* the reason for the finding; `judge` allocates it */
    struct named_dot missing;
    bool has_newer; /* an OUTDATED or LOGGED_OUT key has new fields, too */
};

static bool was_applied(struct dot dot, const void *look) {
    const struct look *l = look;
    const struct replicas *replicas = l->call->node->replicas;
    struct dot heir = replicas_heir(replicas, dot_replica(dot));
    return dependency_counter(&l->seen, replicas_id(replicas, dot_replica(dot))) >= dot_counter(dot) ||
           (heir.v && dependency_counter(&l->seen, replicas_id(replicas, dot_replica(heir))) >= dot_counter(heir));
}

static bool is_evicted(const struct look *l) { return shard_is_evicted(l->place.shard, l->place.ref, l->call->now_ms, &(int64_t){0}); }
static bool is_string(const struct place *p) { return p->key && key_type(p->shard, p->key) == KEY_STRING && !key_is_counter(p->key); }
static struct key_ages ages_of(const struct look *l) { return key_ages(l->place.shard, l->place.key, was_applied, l); }
static int64_t seen_expiry(const struct look *l) { return l->seen.until_ms ? l->seen.until_ms : EXPIRY_NEVER; }
static enum finding may_be_older(enum arrival arrival) { return arrival == AWAITED ? IN_DOUBT : arrival >= LOST ? SET_BACK : CURRENT; }

/* The writes of a retired or forgotten process have mostly arrived, and may have been undone since. */
static bool surely_lacks(const struct look *l, enum arrival arrival) {
    return arrival != RETIRED && replicas_find(l->call->node->replicas, l->missing.process);
}

/* In a full cache the absence may be an eviction, which takes concurrent writes with it (lattice/replication/remainders.h). */
static bool may_be_evicted(const struct look *l) {
    const struct node *node = l->call->node;
    bool is_full = gossip_company_traits(node->gossip) & COMPANY_ALL_EVICT && node_mem_about(node) > atomic_load(&node->room.most) / 2;
    return is_full && (atomic_load(&node->room.policy) > ROOM_VOLATILE_TTL || key_expiry(l->place.key) != EXPIRY_NEVER);
}

static enum finding compare_absence(struct look *l, enum arrival arrival) {
    const struct place *p = &l->place;
    struct key_ages ages = ages_of(l);
    bool is_unrevoked = l->seen.until_ms > l->call->now_ms && shard_revoked_until(p->shard, p->ref.hash) == INT64_MIN;
    if (is_unrevoked && (ages.has_old || arrival == OVERDUE || surely_lacks(l, arrival))) return UNREVOKED;
    if (is_unrevoked && arrival == AWAITED) return IN_DOUBT;
    if (is_evicted(l)) return arrival == AWAITED ? IN_DOUBT : UNREAD;
    if (!ages.has_old || (l->seen.is_expiry && ages.has_new_expiry)) return CURRENT;
    enum key_type type = key_type(p->shard, p->key);
    if (ages.has_new && (type == KEY_STRING || type == KEY_LIST || type == KEY_STREAM)) return may_be_older(arrival);
    l->has_newer = ages.has_new && !may_be_evicted(l);
    return arrival == AWAITED || l->seen.kind == DEPENDS_FLUSH ? OUTDATED : LOGGED_OUT;
}

/* An awaited TTL extension is not repeated, since it would win over a later, shorter TTL. The expired key is kept until it arrives. */
static enum finding compare_expiry(const struct look *l, enum arrival arrival) {
    int64_t here_ms = key_expiry(l->place.key);
    if (here_ms == seen_expiry(l)) return CURRENT;
    struct key_ages ages = ages_of(l);
    if (ages.has_new_expiry || !(ages.has_old_expiry || surely_lacks(l, arrival))) return CURRENT;
    if (seen_expiry(l) <= l->call->now_ms) return OUTDATED;
    return arrival != AWAITED ? TTL_LOST : here_ms < seen_expiry(l) ? TTL_AWAITED : IN_DOUBT;
}

static bool only_reads(const struct call *call) { return !(call->command->flags & (COMMAND_WRITE | COMMAND_WAITS)); }

/* If an edit began with an empty string, a bitmap would lose all its bits, even if the overdue write arrived. */
static bool edits_string(const struct call *call) { return command_at(command_right(call->command))->edits_string; }

static enum finding compare_value(const struct look *l, enum arrival arrival) {
    const struct place *p = &l->place;
    const struct dependency *seen = &l->seen;
    if (is_evicted(l)) return arrival == AWAITED ? IN_DOUBT : UNREAD;
    bool has_expired = seen_expiry(l) <= l->call->now_ms;
    struct key_writes here = p->key ? key_writes(p->shard, p->key, NULL) : (struct key_writes){0};
    bool is_same = here.digest && here.digest == seen->digest;
    bool may_return = arrival == AWAITED && seen->kind == DEPENDS_STRING && !has_expired && (!is_same || seen->has_sibling);
    if (may_return && l->use->flags & USE_DELETE) return IN_DOUBT;
    if (is_same) return compare_expiry(l, arrival);
    if (is_string(p) && here.clock > seen->clock) return CURRENT;
    if (arrival == RETIRED && clock_ms(seen->clock) > l->call->now_ms + CLOCK_AHEAD_MS_MAX)
        return CURRENT; /* later writes have earlier clocks */
    if (arrival == OVERDUE && seen->kind == DEPENDS_STRING && !has_expired) {
        if (edits_string(l->call)) return SET_BACK;
        if (!p->key && only_reads(l->call)) return OUTDATED; /* keeps the dependency, since an older value may arrive first */
    }
    bool is_replaced = seen->kind == DEPENDS_STRING && here.digest && !here.has_increments && here.clock < seen->clock;
    if (is_replaced && (has_expired || arrival != AWAITED)) return OUTDATED;
    return has_expired && !ages_of(l).has_old ? CURRENT : may_be_older(arrival);
}

static enum finding compare(struct look *l) {
    enum dependency_kind kind = l->seen.kind;
    enum arrival arrival = arrival_of(l->call->session->dependencies, l->call->node, &l->seen, &l->missing);
    if (arrival == ARRIVED || place_is_revoked(l->call, &l->place)) return CURRENT;
    if (kind == DEPENDS_FOLDED && monotonic_review(l->call->session->dependencies, l->call->node, l->shard)) return CURRENT;
    return kind >= DEPENDS_ABSENT && kind <= DEPENDS_FLUSH ? compare_absence(l, arrival) : compare_value(l, arrival);
}

static struct look look_at(const struct call *call, const struct key_use *use) {
    struct look l = {call, use, .place = use_locate(call, use)};
    l.shard = use_shard(call, use, &l.place.ref);
    l.place.key = shard_peek(l.place.shard, l.place.ref, call->now_ms);
    return l;
}

/* True if the command only counts a use of its key. */
static bool shows_nothing(const struct key_use *use) { return use->flags == (USE_RO | USE_BLIND); }

/* A resync has dropped writes whose dependencies the member has not kept. */
static bool has_resynced(const struct look *l) {
    uint32_t self = dependencies_config(l->call->session->dependencies)->self;
    return self && self != shard_self(l->call->node->shards[l->shard]);
}

static void judge(struct look *l) {
    struct dependencies *all = l->call->session->dependencies;
    struct dependency seen[DEPENDENCIES_OF_KEY];
    if (shows_nothing(l->use)) return;
    if (has_resynced(l)) l->finding = IN_DOUBT;
    for (size_t left = find_all(all, dependencies_config(all)->group, l->shard, l->place.ref, seen); left--;) {
        struct look one = {l->call, l->use, l->shard, l->place, .seen = seen[left]};
        one.finding = compare(&one);
        bool is_stricter = one.finding > l->finding;
        dependency_fini(is_stricter ? &l->seen : &one.seen);
        if (is_stricter) *l = one;
    }
}

/* ------------------------------------------------------- before the handler */

static struct bytes name_of(const struct look *l) { return l->call->argv[l->use->at]; }

/* True for a leaf's fetch. No client command has both COMMAND_NO_AUTH and a key. */
static bool is_fetch(const struct call *call) { return call->command->flags & COMMAND_NO_AUTH && only_reads(call); }

/* True for a write whose result wins over the missing ones. */
static bool replaces(const struct look *l) {
    const struct call *call = l->call;
    if (use_need(l->use) != NEEDS_NOTHING || only_reads(call)) return false;
    if (l->use->flags & USE_DELETE) return call_final_ms(call, name_of(l));
    if (!(l->use->flags & USE_UPDATE) || l->use->flags & USE_RESULT || l->finding == UNREVOKED) return false;
    return l->finding != IN_DOUBT || call->now_ms > clock_ms(l->seen.clock) || shard_clock(l->place.shard) >= l->seen.clock;
}

/* A leaf can make up its dependencies, so they cause only writes that its user could send. */
static bool may_send(const struct look *l, const char *command, size_t argc) {
    struct bytes argv[] = {bytes_str(command), name_of(l), bytes_str("ex"), bytes_str("1")};
    struct call call = {l->call->node, command_named(argv[0]), argv, argc, .session = l->call->session, .database = l->call->database};
    if (l->call->shown || l->use->flags & USE_ELSEWHERE || renames_disable(call.session, call.command)) return false;
    return permit_check(login_user(call.session), &call).denied == DENIED_NOT;
}

static int64_t revocable_ms(const struct look *l) {
    int64_t left_ms = min_i64(l->seen.until_ms - l->call->now_ms, REVOKED_MS_MAX);
    if (place_revocable(l->call, &l->place, &(uint64_t){0}) != REVOCABLE) return 0;
    return may_send(l, "revoke", 4) ? left_ms : may_send(l, "del", 2) ? min_i64(left_ms, call_final_ms(l->call, name_of(l))) : 0;
}

enum remedy { RUN, HIDE, EXPIRE, DELETE, REVOKE, REFUSE };

static enum remedy remedy_of(const struct look *l) {
    if (l->finding <= TTL_AWAITED || replaces(l)) return RUN;
    if (l->finding == TTL_LOST) return may_send(l, "expire", 3) || may_send(l, "pexpire", 3) ? EXPIRE : RUN;
    if (l->finding == UNREAD) return is_fetch(l->call) ? HIDE : RUN; /* the fetch fails, so the leaf forwards its read */
    if (l->finding == IN_DOUBT) return REFUSE;
    if (l->finding == UNREVOKED && revocable_ms(l)) return REVOKE;
    if (l->finding == LOGGED_OUT && may_send(l, "del", 2)) return DELETE;
    if (only_reads(l->call)) return HIDE;
    return l->finding != UNREVOKED && (may_send(l, "del", 2) || may_send(l, "set", 3)) ? DELETE : REFUSE;
}

/* In another group, each new client starts its own wait, so it is parked only while the writer is reachable. A blocking command is parked
 * until the writes are overdue, since libraries pass its errors on to the application. */
static int64_t parking_left_us(const struct call *call, const struct look *l) {
    const struct dependencies *all = call->session->dependencies;
    if (call->in_transaction) return 0;
    bool will_end = l->finding == IN_DOUBT && config_integer(dependencies_config(all)->options, OPTION_LEAF_MISSING_WRITES_MS);
    if (will_end && call->command->flags & COMMAND_WAITS) return PARKING_US;
    if (dependencies_config(all)->source && gossip_silence_us(call->node->gossip, l->missing.process) > 2 * PARKING_US) return 0;
    return PARKING_US - dependencies_waited_us(all, call->mono_us);
}

static enum verdict refuse(struct call *call, const struct look *l) {
    static const struct wait_reason WRITES = {.name = "writes that a leaf has seen"};
    int64_t left_us = parking_left_us(call, l);
    if (call->shown) ask_finish(call, NULL);
    if (left_us > 0) {
        call_park(call, &WRITES, call->mono_us + left_us);
        return GATE_WAIT;
    }
    tell_dot(call->session->dependencies, DEPENDS_REFUSED, l->shard, l->missing);
    return gate_refuse(call, "TRYAGAIN the upstream lacks writes that this leaf has seen; see INFO leaf");
}

static void repeat(struct call *call, const struct look *l, enum remedy remedy) {
    const struct place *p = &l->place;
    if (remedy == EXPIRE)
        shard_expire(p->shard, p->ref, seen_expiry(l), call->now_ms);
    else if (remedy == REVOKE)
        place_revoke_again(call, p, revocable_ms(l), max_i64(1, min_i64(clock_ms(l->seen.clock), call->now_ms)));
    else if (l->has_newer)
        shard_remove_old_fields(p->shard, p->ref, was_applied, l, call->now_ms);
    else
        shard_remove(p->shard, p->ref, REMOVAL_REPEATED, call->now_ms);
    if (events_collected) command_notify_plainly(call);
}

enum verdict monotonic_prepare(struct call *call, const struct description *d) {
    for (size_t i = 0; i < d->keys && !wait_must_end(&call->session->wait); i++) {
        struct look l = look_at(call, &d->at[i]);
        judge(&l);
        enum remedy remedy = remedy_of(&l);
        if (remedy >= EXPIRE && remedy != REFUSE) repeat(call, &l, remedy);
        dependency_fini(&l.seen);
        if (remedy == REFUSE) return refuse(call, &l);
        if (remedy == HIDE) ask_hide(call, l.shard, l.place.ref.hash);
        if (l.finding == SET_BACK) tell_dot(call->session->dependencies, DEPENDS_LOST, l.shard, l.missing);
    }
    return GATE_RUN;
}

/* A script has not locked its shards yet. */
static enum verdict gather_key(struct call *waiter, const struct call *call, const struct key_use *use) {
    uint32_t shard = use_shard(call, use, &(struct key_ref){0});
    bool locks = call->command->flags & COMMAND_SCRIPT && !call->in_transaction;
    if (locks && !node_enter_merging(call->node, shard)) return GATE_RUN;
    struct look l = look_at(call, use);
    judge(&l);
    enum remedy remedy = remedy_of(&l);
    dependency_fini(&l.seen);
    if (locks) node_unlock(call->node, shard);
    return remedy == REFUSE ? refuse(waiter, &l) : GATE_RUN;
}

enum verdict monotonic_gather(struct call *waiter, const struct call *calls, size_t count) {
    enum verdict verdict = GATE_RUN;
    for (const struct call *call = calls; call < calls + count && !waiter->session->wait.begun; call++) {
        struct description d;
        if (call->command->flags & COMMAND_ALONE) continue;
        description_make(call, &d);
        for (size_t i = 0; i < d.keys && verdict == GATE_RUN; i++) verdict = gather_key(waiter, call, &d.at[i]);
        description_fini(&d);
    }
    return verdict;
}

static bool is_awaited_value(void *look, const struct dependency *d) {
    struct look *l = look;
    const struct dependencies *all = l->call->session->dependencies;
    if (d->shard != l->shard || d->group != dependencies_config(all)->group) return false;
    return (d->kind <= DEPENDS_VALUE || d->kind == DEPENDS_FOLDED) && arrival_of(all, l->call->node, d, &l->missing) == AWAITED;
}

static bool judge_shard(struct call *call, uint32_t shard, void *look) {
    struct look *l = look;
    l->shard = shard;
    if (dependencies_any(call->session->dependencies, is_awaited_value, l)) l->finding = IN_DOUBT;
    return l->finding == CURRENT;
}

/* Like DEL, a flush would not remove the writes that have yet to arrive. */
bool monotonic_refuses_flush(struct call *call) {
    struct look l = {.call = call};
    if (monotonic_applies(call)) call_each_shard(call, 0, judge_shard, &l);
    return l.finding == IN_DOUBT && refuse(call, &l) != GATE_RUN;
}

/* -------------------------------------------------------- after the handler */

/* A value may still arrive without the removal that the leaf has seen. So an absence keeps the dots that are missing.
 * A string keeps those of the value that it has replaced, since a DEL here would remove only the string.
 * The dots of an overdue value are dropped, or it would count as deleted when it arrives. */
static void keep_missing(const struct look *l, struct dependency *state) {
    struct dependencies *all = l->call->session->dependencies;
    struct dependency old = *state;
    if (!dependencies_find(all, &old)) return;
    enum arrival least = old.kind <= DEPENDS_VALUE ? AWAITED : OVERDUE;
    bool was_other_value = old.kind <= DEPENDS_VALUE && (old.has_sibling || old.digest != state->digest || !old.digest);
    for (uint32_t i = 0; i < old.count && (state->kind != DEPENDS_STRING || was_other_value); i++)
        if (arrival_of_dot(all, l->call->node, l->shard, old.dots[i]) >= least) dependency_raise(state, old.dots[i]);
    state->has_sibling = state->count && state->kind == DEPENDS_STRING;
    state->is_expiry |= state->count && state->kind == DEPENDS_ABSENT && (was_other_value || old.is_expiry);
    dependency_fini(&old);
}

static void describe_revocation(const struct shard *shard, struct dependency *d, struct vclock *dots) {
    const struct revocation *one = revoked_find(shard, d->id);
    d->kind = DEPENDS_REVOKED;
    d->until_ms = one->until_ms;
    d->clock = one->stamp;
    vclock_copy(dots, shard_applied(shard));
}

static void tell_state(const struct look *l) {
    struct dependencies *all = l->call->session->dependencies;
    const struct shard *own = l->call->node->shards[l->shard];
    const struct place *p = &l->place;
    struct dependency d = in_shard(all, DEPENDS_VALUE, l->shard, p->ref.hash);
    struct vclock dots = {0};
    d.clock = shard_clock(own);
    d.is_fetch = is_fetch(l->call);
    bool needs_history = true;
    if (place_is_revoked(l->call, p)) {
        describe_revocation(p->shard, &d, &dots);
    } else if (!p->key || is_evicted(l)) {
        d.kind = is_evicted(l) ? DEPENDS_VALUE : DEPENDS_ABSENT;
        d.is_expiry = d.kind == DEPENDS_ABSENT && shard_has_value(own, p->ref.hash);
        keep_missing(l, &d);
    } else {
        struct key_writes writes = key_writes(p->shard, p->key, &dots);
        d.kind = is_string(p) ? DEPENDS_STRING : DEPENDS_VALUE;
        d.clock = is_string(p) ? writes.clock : max_u64(writes.clock, d.clock);
        d.digest = writes.digest;
        needs_history = !is_string(p) || writes.has_later_expiry;
        d.until_ms = key_expiry(p->key) == EXPIRY_NEVER ? 0 : key_expiry(p->key);
        if (is_string(p)) keep_missing(l, &d);
    }
    if (needs_history) shard_key_history(own, p->ref.hash, &dots);
    monotonic_tell_applied(all, l->call->node, l->shard);
    tell_with(all, l->call->node, &d, &dots);
    vclock_fini(&dots);
}

static bool is_earlier_write(struct dot dot, const void *shard) {
    struct dot_range own = shard_dots_since_mark(shard);
    return dot.v < own.first.v || dot.v > own.last.v;
}

/* The old dependency stays if the key was hidden or unread, if its TTL may still come, or if a replacing write has failed. */
static bool is_still_behind(struct look *l) {
    if (l->place.shard != l->call->node->shards[l->shard]) return !l->place.key;
    const struct place *p = &l->place;
    bool should_replace = replaces(l);
    if (!should_replace && !is_evicted(l) && !(p->key && key_expiry(p->key) != EXPIRY_NEVER)) return false;
    judge(l);
    dependency_fini(&l->seen);
    if (l->finding == TTL_AWAITED || l->finding == UNREAD) return true;
    return should_replace && l->finding > UNREAD && !key_ages(p->shard, p->key, is_earlier_write, p->shard).has_new;
}

void monotonic_finish(struct call *call, const struct description *d) {
    for (size_t i = 0; i < d->keys && !call->session->wait.parked; i++) {
        struct look l = look_at(call, &d->at[i]);
        if (!shows_nothing(l.use) && !is_still_behind(&l)) tell_state(&l);
    }
}

/* Keeps a dependency that is not met yet. */
void monotonic_note_change(struct dependencies *all, struct node *node, uint32_t shard, uint64_t key_hash) {
    const struct shard *own = node->shards[shard];
    if (shard_has_value(own, key_hash) || shard_self(own) != dependencies_config(all)->self) return;
    struct dependency d = in_shard(all, DEPENDS_ABSENT, shard, key_hash), old = d;
    struct vclock dots = {0};
    if (!dependencies_find(all, &old)) {
        old = in_shard(all, DEPENDS_FOLDED, shard, 0);
        dependencies_find(all, &old);
    }
    bool is_met = monotonic_is_met(all, node, &old);
    dependency_fini(&old);
    if (!is_met) return;
    d.clock = shard_clock(own);
    if (shard_revoked_until(own, key_hash) > node_now(node).wall_ms) describe_revocation(own, &d, &dots);
    shard_key_history(own, key_hash, &dots);
    monotonic_tell_applied(all, node, shard);
    tell_with(all, node, &d, &dots);
    vclock_fini(&dots);
}

void monotonic_note_flush(const struct call *call, uint32_t shard, bool of_all_databases) {
    if (!monotonic_applies(call)) return;
    struct dependencies *all = call->session->dependencies;
    struct dependency d = in_shard(all, DEPENDS_FLUSH, shard, of_all_databases ? 0 : 1U + call->database);
    d.clock = shard_clock(call->node->shards[shard]);
    monotonic_tell_applied(all, call->node, shard);
    tell_with(all, call->node, &d, shard_applied(call->node->shards[shard]));
}

void monotonic_note_purge(const struct call *call, struct bytes tag, enum purge_how how) {
    if (!monotonic_applies(call)) return;
    struct dependency d = {how == PURGE_SOFT ? DEPENDS_SOFT_PURGE : DEPENDS_PURGE, .id = hash_key(&call->node->seed, tag)};
    d.clock = purges_of(&call->node->purges, d.id).clock[how];
    dependencies_tell(call->session->dependencies, &d);
}

void monotonic_pack(const struct call *call, uint32_t group, struct buf *out) {
    struct buf processes = {0};
    struct description d;
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++) {
        struct dependency seen[DEPENDENCIES_OF_KEY];
        struct key_ref ref;
        uint32_t shard = use_shard(call, &d.at[i], &ref);
        for (size_t left = find_all(call->session->dependencies, group, shard, ref, seen); left--; dependency_fini(&seen[left]))
            dependency_pack(out, &processes, &seen[left]);
    }
    description_fini(&d);
    buf_fini(&processes);
}
