/* Gets back values that this node has evicted (lattice/storage/ghosts.h).
 *
 *   SEEK := number (shard + 1, key hash)* 0          the sender has evicted these keys, and wants them
 *   HELD := number (shard + 1, key hash, held)* 0    what the asked node has and lacks of each (shard_write_held); it may have nothing
 *
 * The nearest member is asked first. If it lacks the value as well, or does not answer soon, one more is asked, then two, then four. The
 * receiver takes a value only in place of the ghost of the same write.
 *
 * Members of other regions are asked by WANT (far_values.h), and one at a time, so that a value crosses once. Their answers may wait for long, and
 * are not taken for lost while they do.
 *
 * A key is **lost** if all members lack it. It is deleted then, so that it is absent for every command. Members are asked once
 * more before that, since a value may have come to them after their answer. If a member cannot be asked, the fetch was **in vain**.
 * That is remembered for a while, so that clients that ask again get their answer at once. But where all nodes evict, a value is safe
 * nowhere, and a member that is away counts as lacking it, unless it has more room than all the others, or the value has yet to cross from its region.
 *
 * A member that is away, or in its grace period, may come back with the value. So the key is then deleted only if it is **needed**, as by
 * a write, which would be refused otherwise. For a plain read, and for filling, the fetch was in vain.
 *
 * A script that waits for a value keeps its shard locked. It gets the answer as **mail**, and reads it itself. */
#include "core/locks.h"
#include "gossip/fetch/far_values.h"
#include "gossip/fetch/holders.h"

#define FETCHES_MAX 4096u /* at one time */
#define PATIENCE_MS 5     /* besides four round trips */
#define FILL_PATIENCE_MS 500 /* if no client waits */
#define REMEMBER_MS 1000
#define GIVE_UP_MS 2000 /* if some do not answer */
#define TICK_MS 5
#define OUTDATED_MS 40 /* outdated.c may yet make use of the value */
#define PAUSES_MOST 3u /* of FILL_PATIENCE_MS, before a flooded link is used */
#define WANT_BYTES 4096u
#define ROUNDS_MOST 7u /* each one takes twice as long as the one before, up to this one */

enum fetch_state { FETCH_WANTED, FETCH_ASKED, FETCH_VAIN, FETCH_LOST };

/* REMOVED: the member has replaced a part of the key, and that write is on its way. */
enum reply { REPLY_NONE, REPLY_LACKS, REPLY_REMOVED, REPLY_NOT_ASKED };

struct asked {
    uint64_t node;
    uint64_t number; /* of the first message that asked it. Answers to earlier ones may be outdated */
    enum reply reply;
};

struct fetch {
    uint64_t key_hash; /* the request's id */
    uint32_t shard;
    enum fetch_state state;
    int64_t since_us; /* of the state */
    int64_t patience_us;
    int64_t wanted_us; /* when a client last wanted it; 0: none has */
    uint32_t rounds;   /* how often members were asked again, since messages may be lost */
    struct asked *asked;
    uint32_t count, far_turn, pauses;
    uint64_t sum;  /* shard_evicted_sum of the ghosts that the members lack */
    bool rechecks; /* members are being asked once more */
    bool has_repeated, has_changed_sender, is_paused;
    bool is_needed;
    bool is_kept;  /* the key would have been lost if it were needed */
    bool fills;    /* fill.c counts it */
    bool is_persistent;
    bool by_mail;  /* a script waits for it */
    struct buf mail;
    uint64_t mail_from;
    struct lacked lacked;
    struct far_wait far;
};

static bool is_over(const struct fetch *fetch) { return fetch->state >= FETCH_VAIN; }

static void set_state(struct fetches *f, struct fetch *fetch, enum fetch_state state, int64_t now_us) {
    f->wanted -= fetch->state == FETCH_WANTED;
    fetch->state = state;
    fetch->since_us = now_us;
    f->wanted += state == FETCH_WANTED;
    atomic_store(&f->any_wanted, f->wanted > 0);
    if (!is_over(fetch)) return;
    f->filling -= fetch->fills;
    f->persistent -= fetch->is_persistent;
    fetch->fills = fetch->is_persistent = false;
}

static void fetch_free(struct fetch *fetch) {
    mem_free(fetch->asked);
    buf_fini(&fetch->mail);
    buf_fini(&fetch->lacked.dots);
    mem_free(fetch);
}

static void drop(struct fetches *f, struct fetch *fetch) {
    set_state(f, fetch, FETCH_VAIN, 0);
    requests_remove(&f->open, fetch);
    fetch_free(fetch);
}

static void begin_anew(struct fetches *f, struct fetch *fetch, int64_t now_us) {
    fetch->count = fetch->far_turn = fetch->rounds = 0;
    fetch->sum = 0;
    fetch->rechecks = fetch->is_paused = fetch->has_repeated = fetch->lacked.is_known = fetch->lacked.was_here = false;
    fetch->far = (struct far_wait){0};
    set_state(f, fetch, FETCH_WANTED, now_us);
}

/* A fetch that has ended before `stale_us` begins anew. */
static struct fetch *find_or_begin(struct fetches *f, uint32_t shard, uint64_t key_hash, int64_t now_us, int64_t stale_us, bool is_needed) {
    struct fetch *fetch = requests_find(&f->open, key_hash);
    if (!fetch) {
        fetch = mem_alloc(sizeof *fetch);
        *fetch = (struct fetch){.key_hash = key_hash, .shard = shard, .state = FETCH_VAIN, .since_us = INT64_MIN};
        requests_add(&f->open, fetch);
    }
    if (is_over(fetch) && (fetch->since_us <= stale_us || (is_needed && fetch->is_kept))) {
        fetch->is_needed = fetch->is_kept = false;
        begin_anew(f, fetch, now_us);
    }
    fetch->is_needed |= is_needed;
    return fetch;
}

/* If there are too many, the client asks again when others have ended. */
static bool want(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us, bool is_needed) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->open.lock);
    bool waits = f->open.table.count >= FETCHES_MAX && !requests_find(&f->open, key_hash);
    struct fetch *fetch = waits ? NULL : find_or_begin(f, shard, key_hash, now_us, now_us - REMEMBER_MS * MS, is_needed);
    bool runs = !fetch || fetch->state != FETCH_VAIN;
    if (fetch && !fetch->wanted_us && fetch->state == FETCH_ASKED) fetch->patience_us = PATIENCE_MS * MS;
    if (fetch && !fetch->wanted_us && fetch->far.node) atomic_store(&f->any_wanted, true);
    if (fetch) fetch->wanted_us = now_us;
    pthread_mutex_unlock(&f->open.lock);
    if (runs) gossip_hurry(g);
    return runs;
}

bool gossip_fetch(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us) { return want(g, shard, key_hash, now_us, true); }
bool gossip_fetch_optional(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us) { return want(g, shard, key_hash, now_us, false); }

bool gossip_value_is_crossing(struct gossip *g, uint64_t key_hash) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->open.lock);
    const struct fetch *fetch = requests_find(&f->open, key_hash);
    bool is_crossing = fetch && fetch->far.node && !fetch->rounds;
    pthread_mutex_unlock(&f->open.lock);
    return is_crossing;
}

bool gossip_value_is_away(struct gossip *g, uint64_t key_hash) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->open.lock);
    const struct fetch *fetch = requests_find(&f->open, key_hash);
    bool is_away = fetch && fetch->is_kept;
    pthread_mutex_unlock(&f->open.lock);
    return is_away;
}

uint32_t fetches_filling(struct gossip *g) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->open.lock);
    uint32_t count = f->filling;
    pthread_mutex_unlock(&f->open.lock);
    return count;
}

uint32_t fetches_persistent(struct gossip *g) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->open.lock);
    uint32_t count = f->persistent;
    pthread_mutex_unlock(&f->open.lock);
    return count;
}

static void begin_fill(struct gossip *g, uint32_t shard, uint64_t key_hash, bool is_persistent) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->open.lock);
    struct fetch *fetch = find_or_begin(f, shard, key_hash, g->now.mono_us, INT64_MAX, false);
    f->filling += !fetch->fills;
    fetch->fills = true;
    f->persistent += is_persistent && !fetch->is_persistent;
    fetch->is_persistent |= is_persistent;
    pthread_mutex_unlock(&f->open.lock);
}

void fetch_to_fill(struct gossip *g, uint32_t shard, uint64_t key_hash) { begin_fill(g, shard, key_hash, false); }
void fetch_persistent(struct gossip *g, uint32_t shard, uint64_t key_hash) { begin_fill(g, shard, key_hash, true); }

/* ------------------------------------------------------------------- asking */

static struct asked *asked_of(const struct fetch *fetch, uint64_t node) {
    for (uint32_t i = 0; i < fetch->count; i++)
        if (fetch->asked[i].node == node) return &fetch->asked[i];
    return NULL;
}

static bool may_ask(const struct gossip *g, const struct member *m) { return member_has_link(g, m) && member_counts(m); }
static bool stays_near(const struct gossip *g, const struct fetch *fetch) {
    return !fetch->wanted_us && !fetch->is_persistent && g->services->fill.stays_near;
}

static bool is_better(const struct gossip *g, const struct fetch *fetch, const struct member *a, const struct member *b) {
    if (a->near != b->near) return a->near;
    return a->near ? a->ack_us < b->ack_us : far_is_better(g, a, b, fetch->shard, &fetch->lacked, !fetch->wanted_us);
}

static struct member *next_member(const struct gossip *g, const struct fetch *fetch) {
    struct member *best = NULL;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!may_ask(g, m) || asked_of(fetch, m->id.node) || (!m->near && stays_near(g, fetch))) continue;
        if (!best || (member_is_away(g, m) != member_is_away(g, best) ? member_is_away(g, best) : is_better(g, fetch, m, best))) best = m;
    }
    return best;
}

/* One look at all fetches. */
struct asking {
    struct gossip *g;
    struct member *member; /* NULL: no message has begun */
    struct wire_writer w;
    enum want_reason reason; /* if it is a WANT */
    uint64_t spared_bytes; /* members that are away and have at most so much room need not answer; 0: all must */
    struct buf lost;       /* struct lost_key */
    bool ended;
};

struct lost_key {
    uint64_t hash, sum;
    uint32_t shard;
    bool is_kept;
};

static void ask_end(struct asking *a) {
    if (!a->member) return;
    wire_u64(&a->w, 0);
    if (member_has_flow(a->member) && a->reason == WANT_TO_FILL) flow_send(a->g, a->member, TRAFFIC_REQUESTS, &a->w);
    else transfer_send(a->g, a->member, &a->w);
    a->member = NULL;
}

/* Mail has one key. */
static void write_question(struct asking *a, struct member *m, const struct fetch *fetch, enum want_reason reason) {
    struct gossip *g = a->g;
    bool is_far = member_has_flow(m);
    if (a->member != m || fetch->by_mail || (is_far && (a->reason != reason || a->w.body.len >= WANT_BYTES))) {
        ask_end(a);
        a->member = m;
        a->reason = reason;
        message_begin(g, &a->w, is_far ? MESSAGE_WANT : MESSAGE_SEEK);
        wire_u64(&a->w, ++g->services->fetches.number);
        if (is_far) wire_u64(&a->w, reason);
    }
    wire_u64(&a->w, fetch->shard + 1);
    wire_u64(&a->w, fetch->key_hash);
    if (is_far) prefix_write_name(g, &a->w, fetch->key_hash);
    if (is_far) lacked_write(&a->w, &fetch->lacked);
    if (fetch->by_mail) ask_end(a);
}

static void ask(struct asking *a, struct member *m, struct fetch *fetch) {
    struct gossip *g = a->g;
    struct asked *asked = asked_of(fetch, m->id.node);
    write_question(a, m, fetch, fetch->wanted_us ? WANT_FOR_CLIENT : WANT_TO_FILL);
    if (member_has_flow(m)) fetch->far = far_wait_begin(g, m, &fetch->lacked, fetch->wanted_us);
    if (!asked) {
        fetch->asked = mem_realloc(fetch->asked, ++fetch->count * sizeof *asked);
        asked = &fetch->asked[fetch->count - 1];
        *asked = (struct asked){.node = m->id.node, .reply = REPLY_NOT_ASKED};
    }
    if (asked->reply != REPLY_NONE) asked->number = g->services->fetches.number;
    asked->reply = REPLY_NONE;
    int64_t patience_us = ((fetch->wanted_us ? PATIENCE_MS : FILL_PATIENCE_MS) * MS + 4 * round_trip_us(m)) << fetch->rounds;
    fetch->patience_us = patience_us < GIVE_UP_MS * MS ? patience_us : GIVE_UP_MS * MS;
    set_state(&g->services->fetches, fetch, FETCH_ASKED, g->now.mono_us);
    g->stats.fetches_sent++;
}

static uint64_t spared_bytes(const struct gossip *g) {
    uint64_t most = own_maxmemory(g);
    if (!all_evict(g)) return 0;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (may_ask(g, m) && !member_is_away(g, m) && maxmemory_of(m) > most) most = maxmemory_of(m);
    }
    return most;
}

/* If a value was never here, its ghost is no sign of eviction. It may just not have crossed from another region yet. */
static bool is_spared(const struct asking *a, const struct fetch *fetch, const struct member *m) {
    if (!member_may_hold(m)) return true;
    if (!m->near && !fetch->lacked.was_here) return false;
    return (!m->up || member_is_away(a->g, m)) && maxmemory_of(m) <= a->spared_bytes;
}

/* All who can be asked have been. */
struct replies {
    uint32_t silent, removed;
    bool all_lack;
    bool may_return; /* a member that has not answered */
};

/* Writes may arrive before the table of members that names their node. */
static bool has_unknown_writer(struct gossip *g, uint32_t shard) {
    bool any = false;
    VCLOCK_EACH(e, &g->replication->shards[shard].applied) {
        struct replica_id id = replicas_id(g->config.replicas, e->replica);
        if (is_past(id) || id.node == g->config.self.node || member_of_node(g, id.node)) continue;
        any |= !stable_was_seen_for(g, e->replica, g->config.down_ms);
    }
    return any;
}

/* A process without a record may have the value: a writer that is not known yet, or one that a twin has displaced. It counts as away. */
static void count_unlisted(const struct asking *a, const struct fetch *fetch, struct replies *r) {
    struct gossip *g = a->g;
    if (!duplicate_needs_resets(g) && !(fetch->count && has_unknown_writer(g, fetch->shard))) return;
    r->may_return = true;
    r->all_lack = a->spared_bytes && (!g->relay.region_count || fetch->lacked.was_here);
}

static struct replies count_replies(const struct asking *a, const struct fetch *fetch) {
    struct replies r = {.all_lack = joining_has_writes(a->g)};
    for (uint32_t i = 0; i < a->g->known_count; i++) {
        const struct member *m = a->g->known[i];
        const struct asked *asked = asked_of(fetch, m->id.node);
        enum reply reply = asked ? asked->reply : REPLY_NONE;
        r.may_return |= reply == REPLY_NONE && (member_may_hold(m) || (m->grace.runs && !m->replaced));
        r.may_return |= duplicate_in_grace(a->g, m);
        if (reply == REPLY_LACKS || (reply == REPLY_NONE && is_spared(a, fetch, m))) continue;
        r.all_lack = false;
        r.silent += reply == REPLY_NONE && may_ask(a->g, m) && (m->near || !stays_near(a->g, fetch));
        r.removed += reply == REPLY_REMOVED && may_ask(a->g, m);
    }
    if (r.all_lack) count_unlisted(a, fetch, &r);
    return r;
}

static bool is_silent_and_far(struct gossip *g, const struct asked *asked) {
    const struct member *m = member_of_node(g, asked->node);
    return asked->reply == REPLY_NONE && m && may_ask(g, m) && member_has_flow(m);
}

/* Members of other regions take turns, or each would send the value when a partition ends. Returns 0 if none of them is heard. */
static uint64_t next_far_node(struct gossip *g, struct fetch *fetch) {
    for (uint32_t i = 0; i < fetch->count; i++) {
        const struct asked *asked = &fetch->asked[(fetch->far_turn + i) % fetch->count];
        if (!is_silent_and_far(g, asked) || member_is_away(g, member_of_node(g, asked->node))) continue;
        fetch->far_turn += i + 1;
        return asked->node;
    }
    return 0;
}

/* Asks the members that have not answered, or `rechecks` those that may keep values safe. Returns false if there are none. */
static bool ask_again(struct asking *a, struct fetch *fetch, bool rechecks) {
    bool any = false;
    uint64_t far_node = rechecks ? 0 : next_far_node(a->g, fetch);
    for (uint32_t i = 0; i < a->g->member_count; i++) {
        struct member *m = a->g->members[i];
        const struct asked *asked = may_ask(a->g, m) ? asked_of(fetch, m->id.node) : NULL;
        bool keeps = !a->spared_bytes || (member_has_flow(m) && !fetch->lacked.was_here) || maxmemory_of(m) > own_maxmemory(a->g);
        if (!asked || !(rechecks ? keeps : asked->reply == REPLY_NONE || asked->reply == REPLY_REMOVED)) continue;
        if (!rechecks && is_silent_and_far(a->g, asked)) {
            if (!far_node) far_node = m->id.node;
            if (far_node != m->id.node) continue;
        }
        ask(a, m, fetch);
        any = true;
    }
    return any;
}

static void end(struct asking *a, struct fetch *fetch, enum fetch_state state) {
    if (fetch->is_kept || (state == FETCH_LOST && !fetch->by_mail))
        buf_put(&a->lost, &(struct lost_key){fetch->key_hash, fetch->sum, fetch->shard, fetch->is_kept}, sizeof(struct lost_key));
    set_state(&a->g->services->fetches, fetch, state, a->g->now.mono_us);
    a->ended = true;
}

static bool awaits_near(struct gossip *g, const struct fetch *fetch) {
    for (uint32_t i = 0; i < fetch->count; i++) {
        const struct member *m = member_of_node(g, fetch->asked[i].node);
        if (fetch->asked[i].reply == REPLY_NONE && m && m->near && member_answers(g, m)) return true;
    }
    return false;
}

/* False: there is nobody left to ask, or another region's turn has not come yet. */
static bool ask_more(struct asking *a, struct fetch *fetch, bool is_late) {
    uint32_t wave = fetch->count ? fetch->count : 1, sent = 0;
    for (struct member *m; sent < wave && !fetch->far.node && (m = next_member(a->g, fetch)); sent++) {
        if (member_has_flow(m) && (sent || (!is_late && awaits_near(a->g, fetch)))) break;
        ask(a, m, fetch);
    }
    return sent;
}

/* After a partition, any member of a region may be heard first. It must not stay a second sender beside the usual one. */
static bool change_sender(struct asking *a, struct fetch *fetch, struct member *m) {
    struct member *usual = fetch->wanted_us || fetch->has_changed_sender ? NULL : relay_target(a->g, m);
    if (!usual || usual == m || !usual->present || !may_ask(a->g, usual) || !is_better(a->g, fetch, usual, m)) return false;
    const struct asked *asked = asked_of(fetch, usual->id.node);
    if (asked && asked->reply != REPLY_NONE) return false;
    write_question(a, m, fetch, WANT_NO_MORE);
    ask(a, usual, fetch);
    return fetch->has_changed_sender = true;
}

/* True while a member of another region is going to answer. It is told when a client has begun to wait. */
static bool awaits_far(struct asking *a, struct fetch *fetch) {
    struct member *m = far_wait_member(a->g, &fetch->far);
    if (!m || change_sender(a, fetch, m)) return m;
    if (fetch->wanted_us && !fetch->far.client_us) {
        write_question(a, m, fetch, WANT_SOONER);
        fetch->far.client_us = a->g->now.mono_us;
    }
    if (fetch->state == FETCH_WANTED) set_state(&a->g->services->fetches, fetch, FETCH_ASKED, fetch->since_us);
    return true;
}

/* A far member that is heard gets a lost request once more, since a second sender would lengthen the link's queue. */
static bool repeat_far(struct asking *a, struct fetch *fetch) {
    uint64_t node = fetch->has_repeated ? 0 : next_far_node(a->g, fetch);
    if (!node) return false;
    fetch->has_repeated = true;
    ask(a, member_of_node(a->g, node), fetch);
    return true;
}

/* A third region that lacks a new value is about to get it. Asking there again is faster than asking over a flooded link. */
static bool pause_for_third_region(struct gossip *g, struct fetch *fetch) {
    if (fetch->wanted_us || !fetch->count || fetch->pauses == PAUSES_MOST) return false;
    const struct asked *last = &fetch->asked[fetch->count - 1];
    const struct member *third = member_of_node(g, last->node);
    if (last->reply == REPLY_NONE || !third || !member_has_flow(third) || far_is_avoided(g, third)) return false;
    const struct member *next = next_member(g, fetch);
    if (!next || !far_is_avoided(g, next)) return false;
    far_detour_failed(g);
    fetch->pauses++;
    fetch->patience_us = FILL_PATIENCE_MS * MS;
    set_state(&g->services->fetches, fetch, FETCH_ASKED, g->now.mono_us);
    return fetch->is_paused = true;
}

static void go_on(struct asking *a, struct fetch *fetch, bool is_late) {
    struct gossip *g = a->g;
    bool wanted = fetch->wanted_us && g->now.mono_us - fetch->wanted_us <= GIVE_UP_MS * MS;
    if (fetch->far.is_outdated) {
        if (wanted) begin_anew(&g->services->fetches, fetch, g->now.mono_us);
        else end(a, fetch, FETCH_VAIN);
        if (!wanted) fetch->wanted_us = 0; /* the next client may well get the new value */
        return;
    }
    if (fetch->is_paused) {
        begin_anew(&g->services->fetches, fetch, g->now.mono_us);
        return;
    }
    if ((is_late && repeat_far(a, fetch)) || pause_for_third_region(g, fetch) || ask_more(a, fetch, is_late)) return;
    struct replies r = count_replies(a, fetch);
    if (r.all_lack) {
        fetch->is_kept = r.may_return && !fetch->is_needed;
        bool again = !fetch->is_kept && !fetch->rechecks && ask_again(a, fetch, true);
        fetch->rechecks = true;
        if (!again) end(a, fetch, fetch->is_kept ? FETCH_VAIN : FETCH_LOST);
    } else if (!(r.silent && (wanted || fetch->fills)) && !(r.removed && wanted)) {
        end(a, fetch, FETCH_VAIN);
    } else if (is_late) {
        fetch->rounds += fetch->rounds < ROUNDS_MOST;
        ask_again(a, fetch, false);
    } else {
        set_state(&g->services->fetches, fetch, FETCH_ASKED, g->now.mono_us);
    }
}

/* Fetches for filling are forgotten at once, since there may be millions. */
static bool is_old(const struct fetch *fetch, int64_t now_us) {
    return is_over(fetch) && !fetch->by_mail && (fetch->state == FETCH_LOST || !fetch->wanted_us || now_us - fetch->since_us > REMEMBER_MS * MS);
}

/* The value was out of reach, and a member that may have it is back. */
static bool is_in_reach_again(const struct asking *a, const struct fetch *fetch) {
    return fetch->is_kept && is_over(fetch) && !fetch->by_mail && count_replies(a, fetch).silent;
}

/* A request to another region is lost with its connection, so it is repeated as soon as the member is heard by a new one. */
static bool is_overdue(struct gossip *g, const struct fetch *fetch) {
    for (uint32_t i = 0; g->relay.region_count && !fetch->far.node && i < fetch->count; i++) {
        if (!is_silent_and_far(g, &fetch->asked[i])) continue;
        const struct member *m = member_of_node(g, fetch->asked[i].node);
        if (fetch->since_us < g->links.up_us[m->link] && g->links.up_us[m->link] < m->last_message_us) return true;
    }
    return g->now.mono_us - fetch->since_us >= fetch->patience_us;
}

/* The table does not change on the way, except that old fetches are dropped at the end. */
static void look_at_all(struct asking *a, bool all) {
    struct fetches *f = &a->g->services->fetches;
    struct fetch *fetch;
    struct buf old = {0};
    for (uint32_t i = 0; f->filling_far && i < a->g->member_count; i++) a->g->members[i]->services->far_fills = 0;
    f->filling_far = 0;
    for (size_t at = 0; (fetch = table_next(&f->open.table, &at));) {
        bool is_late = fetch->state == FETCH_ASKED && all && is_overdue(a->g, fetch);
        bool waits = !is_over(fetch) && awaits_far(a, fetch);
        if (!waits && (is_late || fetch->state == FETCH_WANTED)) go_on(a, fetch, is_late);
        struct member *far = fetch->fills && fetch->far.node ? member_of_node(a->g, fetch->far.node) : NULL;
        if (far) f->filling_far++, far->services->far_fills++;
        if (is_old(fetch, a->g->now.mono_us) || (all && is_in_reach_again(a, fetch))) buf_put(&old, &fetch, sizeof fetch);
    }
    ask_end(a);
    for (size_t at = 0; at < old.len; at += sizeof fetch) {
        memcpy(&fetch, old.data + at, sizeof fetch);
        drop(f, fetch);
    }
    buf_fini(&old);
    atomic_store(&f->any_wanted, f->wanted > 0);
}

/* Reads from the shards what is missing of the keys that are about to be asked for. The table is unlocked meanwhile. */
static void find_lacked(struct asking *a) {
    struct gossip *g = a->g;
    struct fetches *f = &g->services->fetches;
    struct buf keys = {0};
    struct lost_key key;
    struct fetch *fetch;
    for (size_t at = 0; (fetch = table_next(&f->open.table, &at));)
        if (!is_over(fetch) && !fetch->lacked.is_known && !fetch->by_mail)
            buf_put(&keys, &(struct lost_key){.hash = fetch->key_hash, .shard = fetch->shard}, sizeof key);
    for (size_t at = 0; at < keys.len; at += sizeof key) {
        memcpy(&key, keys.data + at, sizeof key);
        pthread_mutex_unlock(&f->open.lock);
        struct lacked lacked = lacked_find(g, key.shard, key.hash);
        pthread_mutex_lock(&f->open.lock);
        fetch = requests_find(&f->open, key.hash);
        buf_fini(fetch ? &fetch->lacked.dots : &lacked.dots);
        if (fetch) fetch->lacked = lacked;
        if (!fetch || fetch->by_mail || !lacked.is_known || lacked.dots.len) continue;
        drop(f, fetch); /* the key has come in another way */
        a->ended = true;
    }
    buf_fini(&keys);
}

static int64_t look(struct gossip *g, bool all) {
    struct fetches *f = &g->services->fetches;
    struct asking a = {.g = g};
    struct lost_key lost;
    pthread_mutex_lock(&f->open.lock);
    if (f->open.table.count) a.spared_bytes = spared_bytes(g);
    if (g->relay.region_count) find_lacked(&a);
    look_at_all(&a, all);
    bool more = f->open.table.count > 0;
    pthread_mutex_unlock(&f->open.lock);
    for (size_t at = 0; at < a.lost.len && g->config.lost; at += sizeof lost) {
        memcpy(&lost, a.lost.data + at, sizeof lost);
        if (!lost.is_kept) g->config.lost(g->config.applied.self, lost.shard, lost.hash, lost.sum);
        else if (g->config.missed) g->config.missed(g->config.applied.self, lost.shard, lost.hash);
    }
    buf_fini(&a.lost);
    if (a.ended && g->config.fetched) g->config.fetched(g->config.arg);
    return more ? g->now.mono_us + TICK_MS * MS : INT64_MAX;
}

void fetches_send(struct gossip *g) {
    struct fetches *f = &g->services->fetches;
    if (!atomic_load_explicit(&f->any_wanted, memory_order_relaxed)) return;
    int64_t next_us = look(g, false);
    if (next_us < f->next_us) f->next_us = next_us;
}

int64_t fetches_tick(struct gossip *g) {
    struct fetches *f = &g->services->fetches;
    if (g->now.mono_us >= f->next_us || atomic_load_explicit(&f->any_wanted, memory_order_relaxed)) f->next_us = look(g, true);
    int64_t answers_us = fetch_answers_tick(g);
    return answers_us < f->next_us ? answers_us : f->next_us;
}

/* ------------------------------------------------------------------ answers */

/* A member's reply to a fetch. */
struct answer {
    uint64_t key_hash, node, number;
    bool complete;
    enum reply reply;
    uint64_t sum;
    uint64_t sum_left, learned; /* as in struct far_wait, after the answer */
};

/* The shard is locked. False: the message is malformed. */
static bool read_key(struct shard *shard, struct wire_reader *r, struct answer *a) {
    enum status status = shard_read_held(shard, r, a->key_hash, &a->sum);
    a->complete = !shard_lacks_key(shard, a->key_hash);
    a->sum_left = a->complete ? 0 : shard_evicted_sum(shard, a->key_hash);
    a->reply = a->sum ? REPLY_LACKS : REPLY_REMOVED;
    return status == STATUS_OK;
}

/* True if the key was written while a value crossed the link. Other members would send an outdated one, too. */
static bool end_far_wait(struct fetch *fetch, const struct answer *a) {
    bool has_changed = a->sum_left != fetch->far.sum && a->learned != fetch->far.learned; /* and not just by this answer */
    bool is_outdated = fetch->far.sum && (has_changed || (!a->sum && fetch->lacked.dots.len == sizeof(struct dot)));
    fetch->far = (struct far_wait){.is_outdated = is_outdated};
    fetch->lacked.is_known = false;
    return is_outdated;
}

/* If some of the key is still missing, the next members are asked. Answers about other ghosts than the present ones do not count. */
static void note_answer(struct fetches *f, struct fetch *fetch, const struct answer *a, int64_t now_us) {
    struct asked *asked = asked_of(fetch, a->node);
    if (!asked || is_over(fetch) || a->number < asked->number || a->number > f->number) return;
    if (fetch->far.node == a->node && end_far_wait(fetch, a)) {
        fetch->patience_us = OUTDATED_MS * MS;
        set_state(f, fetch, FETCH_ASKED, now_us);
        return;
    }
    if (a->sum && fetch->sum && a->sum != fetch->sum) {
        begin_anew(f, fetch, now_us);
        return;
    }
    if (a->sum) fetch->sum = a->sum;
    asked->reply = a->reply;
    set_state(f, fetch, FETCH_WANTED, now_us);
}

/* A request may wait in another region for long, and its value would cross a second time. */
static void cancel_requests(struct gossip *g, const struct fetch *fetch, const struct member *except) {
    struct asking a = {.g = g};
    for (const struct asked *asked = fetch->asked; asked && asked < fetch->asked + fetch->count; asked++)
        if (asked->node != except->id.node && is_silent_and_far(g, asked)) write_question(&a, member_of_node(g, asked->node), fetch, WANT_NO_MORE);
    ask_end(&a);
}

/* True if a script waits for this key. It gets the whole message, which has no other one. */
static bool post_mail(struct fetches *f, const struct message *message, uint64_t key_hash) {
    pthread_mutex_lock(&f->open.lock);
    struct fetch *fetch = requests_find(&f->open, key_hash);
    bool by_mail = fetch && fetch->by_mail;
    if (by_mail && !fetch->mail.len) {
        buf_put_bytes(&fetch->mail, message->bytes);
        fetch->mail_from = message->from->id.node;
    }
    pthread_mutex_unlock(&f->open.lock);
    return by_mail;
}

/* The values are a piece of an answer, or a neighbour has passed them on. A full node takes only those that it is fetching. */
static bool takes_passed_on(struct gossip *g, struct wire_reader ahead) {
    struct fetches *f = &g->services->fetches;
    if (g->own.far_state.fills) return true;
    wire_read_u64(&ahead); /* the shard */
    pthread_mutex_lock(&f->open.lock);
    bool takes = requests_find(&f->open, wire_read_u64(&ahead));
    pthread_mutex_unlock(&f->open.lock);
    return takes;
}

void fetched_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct fetches *f = &g->services->fetches;
    uint32_t count = 0, complete = 0, outdated = 0;
    uint64_t number = wire_read_u64(r);
    const uint8_t *keys = r->at;
    if (!number && !takes_passed_on(g, *r)) return;
    for (uint32_t s; message_next_shard(g, r, &s); count++) {
        struct answer a = {.key_hash = wire_read_u64(r), .node = from->id.node, .number = number, .learned = ghosts_learned(g)};
        if (r->bad || (!count && post_mail(f, message_with(r), a.key_hash))) break;
        if (!shard_view_try_lock(g, s)) break; /* a slow script has it; this key and the rest are asked for again */
        const uint8_t *begun = r->at;
        if (!read_key(g->config.shards[s], r, &a)) r->bad = true;
        shard_unlock(g->config.shards[s]);
        if (r->bad) break;
        if (!a.complete) shard_view_look(g, s); /* for has_unknown_writer */
        pthread_mutex_lock(&f->open.lock);
        struct fetch *fetch = requests_find(&f->open, a.key_hash);
        if (fetch && (!number || a.sum_left != fetch->lacked.sum)) fetch->lacked.is_known = false;
        if (fetch && !number) fetch->has_repeated = false; /* the request was not lost: a neighbour has got the answer */
        if (fetch) far_wait_answered(&fetch->far, from, number);
        if (fetch && a.complete) cancel_requests(g, fetch, from);
        if (fetch && a.complete && !fetch->by_mail) drop(f, fetch);
        else if (fetch) note_answer(f, fetch, &a, g->now.mono_us);
        pthread_mutex_unlock(&f->open.lock);
        complete += a.complete;
        if (a.complete) prefix_drop(g, a.key_hash);
        if (a.complete || r->at - begun < PATCHABLE_BYTES_MIN) continue;
        outdated_keep(g, s, a.key_hash, r, begun);
        outdated++;
    }
    if (!r->bad) fetched_log(g, message_with(r)->bytes, !count);
    g->stats.fetches_answered += complete;
    if (outdated) outdated_tick(g);
    if (complete + outdated && !r->bad && member_has_flow(from)) far_pass_on(g, r, keys);
    if (count) fill_answered(g, message_with(r)->bytes.len / count);
    if (complete + outdated && g->config.fetched) g->config.fetched(g->config.arg);
    fetches_send(g);
}

/* ------------------------------------------------------ while a shard is locked */

static bool read_mail(struct gossip *g, struct shard *shard, struct bytes mail, struct answer *a) {
    struct wire_reader r;
    if (wire_open(&r, mail, g->config.replicas) != STATUS_OK) return false;
    (void)wire_read_u64(&r); /* the kind */
    a->number = wire_read_u64(&r);
    for (int i = 0; i < 2; i++) (void)wire_read_u64(&r); /* shard, key hash */
    bool good = read_key(shard, &r, a);
    wire_close(&r);
    return good;
}

/* Reads the mail of the fetch, without the lock of the table meanwhile. True: the key is whole. */
static bool take_mail(struct gossip *g, struct fetch *fetch, int64_t now_us) {
    struct fetches *f = &g->services->fetches;
    struct buf mail = fetch->mail;
    struct answer a = {.key_hash = fetch->key_hash, .node = fetch->mail_from};
    fetch->mail = (struct buf){0};
    pthread_mutex_unlock(&f->open.lock);
    bool good = read_mail(g, g->config.shards[fetch->shard], buf_bytes(&mail), &a);
    buf_fini(&mail);
    pthread_mutex_lock(&f->open.lock);
    if (good && !a.complete) note_answer(f, fetch, &a, now_us);
    return good && a.complete;
}

/* Only the thread that has the shard's lock can wait for mail of its keys. A fetch is not dropped while it does. */
enum fetch_news gossip_fetch_locked(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us, bool is_needed, bool gives_up) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->open.lock);
    struct fetch *fetch = requests_find(&f->open, key_hash);
    if (!fetch || !fetch->by_mail) {
        fetch = find_or_begin(f, shard, key_hash, now_us, now_us - REMEMBER_MS * MS, is_needed);
        if (!is_over(fetch)) begin_anew(f, fetch, now_us);
    }
    fetch->by_mail = true;
    fetch->wanted_us = now_us;
    bool whole = fetch->mail.len && take_mail(g, fetch, now_us), asks = fetch->state == FETCH_WANTED;
    enum fetch_news news = whole ? FETCH_CAME : fetch->state == FETCH_LOST ? FETCH_IS_LOST : is_over(fetch) || gives_up ? FETCH_FAILED : FETCH_COMING;
    fetch->by_mail = news == FETCH_COMING;
    if (news == FETCH_CAME || news == FETCH_IS_LOST) drop(f, fetch);
    pthread_mutex_unlock(&f->open.lock);
    if (asks) gossip_hurry(g), wake_sleeper(g);
    return news;
}

/* The numbers of messages differ from those of earlier processes of this node, whose answers may still arrive. */
void fetches_init(struct gossip *g) {
    lock_init(&g->services->fetches.open.lock, LOCK_FETCHES);
    g->services->fetches.number = g->config.self.incarnation >> 2;
}

void fetches_free(struct gossip *g) {
    struct fetches *f = &g->services->fetches;
    struct fetch *fetch;
    for (size_t at = 0; (fetch = table_next(&f->open.table, &at));) fetch_free(fetch);
    table_fini(&f->open.table, &f->open.account);
    fetch_answers_free(g);
    pthread_mutex_destroy(&f->open.lock);
}
