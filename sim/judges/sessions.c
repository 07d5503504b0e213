/* Sliding sessions. A client makes one with a time to live, and clients on all nodes change and prolong it while their node shows it.
 *
 * The promise: a session that was prolonged in time on any node is there, whole, on each node that has heard of all this. It ends when
 * the last prolongation says; of concurrent ones, the latest. That holds although a client writes to it where it seems expired. */
#include <stdio.h>

#include "sim/judges/far_values.h"
#include "sim/judges/story.h"

/* Had a node that is up not heard of a prolongation when the expiry before it passed? */
static bool is_overdue_somewhere(const struct visit *v) {
    const struct story *s = v->story;
    for (uint32_t index = 0; index < world_node_count(v->r->world); index++) {
        if (!world_node(v->r->world, index)) continue;
        uint64_t here = visit_of(v->r, index, v->story).here;
        if (here && latest_of(s, here) < v->now_ms) return true;
    }
    return false;
}

/* A write to a string may state the expiry that its node showed again. That outlasts a shorter one which no later prolongation replaces. */
static bool is_kept_by_write(const struct story *s, uint64_t terms, int64_t until_ms) {
    uint64_t changes = deeds_of(s, DEED_CHANGE) & ~seen_by(s, terms);
    for (uint32_t i = 0; i < s->count && items_are_string(s); i++)
        if (changes & deed_bit(i) && s->deeds[i].until_ms == until_ms && terms & ~s->deeds[i].saw) return true;
    return false;
}

/* The node with the prolongation brings the old items back. Others that hear of it only after the late write do not. */
static bool has_lost_its_node(const struct visit *v, int64_t until_ms) {
    const struct swarm *swarm = &v->r->swarm;
    for (const struct deed *d = v->story->deeds; d < v->story->deeds + v->story->count; d++) {
        const struct node *node = world_node(v->r->world, d->node);
        if (d->kind != DEED_TERM || d->until_ms != until_ms || (node && replica_id_compare(self_of(node), d->by) == 0)) continue;
        if (d->orphan || !swarm->disks || swarm->disks_lost) return true;
    }
    return false;
}

/* The last deed was made where the session seemed expired. */
void session_judge_late_write(const struct visit *v, uint64_t shown) {
    const struct story *s = v->story;
    const struct deed *late = &s->deeds[s->count - 1];
    uint64_t terms = deeds_of(s, DEED_TERM);
    int64_t until_ms = latest_of(s, terms & ~seen_by(s, terms) & ~late->saw);
    if (until_ms > late->at_ms + margin_ms(v->r)) {
        if (deeds_of(s, DEED_MAKE | DEED_CHANGE) & ~shown && !excuse(EXCUSE_APP_WRITE_LOST, has_lost_its_node(v, until_ms)))
            visit_fails(v, "was prolonged in time, and has not survived a late write");
        v->r->app_counts.revived++;
    } else if (latest_of(s, terms & ~late->saw) < late->at_ms - margin_ms(v->r) && shown != UINT64_MAX && shown & late->saw) {
        visit_fails(v, "had expired, and is back");
    }
}

/* Where no node has a limit, an element that never crossed regions is a lost write. The journal books its removal as an eviction. */
static bool has_only_lost_writes(const struct visit *v) {
    for (uint32_t i = 0; i < world_node_count(v->r->world); i++)
        if (swarm_limit(&v->r->swarm, i)) return false;
    JOURNAL_EACH (m, journal_key(v->node, 0, v->story->key))
        if (m->cause == CAUSE_EVICTION && m->deletes) return false;
    return far_value_was_lost(v->r, v->index, v->story->key);
}

/* A session that was evicted is whole or absent, on a node that has all its writes and evictions. */
static void judge_evicted(const struct visit *v) {
    const struct story *s = v->story;
    if (s->is_replaced || deeds_of(s, DEED_MAKE | DEED_DELETE) != 1 || !journal_has_all(v->node, journal_key(v->node, 0, s->key))) return;
    uint64_t shown = items_shown(v);
    if (shown && deeds_of(s, DEED_MAKE | DEED_CHANGE) & ~shown) visit_fails(v, "was evicted, and a part of it is left");
}

/* Writes that no DEL had seen go on with an expiry that a client has asked for. If no DEL had seen a prolongation either, that one counts. */
void session_judge_survivors(const struct visit *v, uint64_t wanted, uint64_t shown) {
    const struct story *s = v->story;
    uint64_t terms = deeds_of(s, DEED_MAKE | DEED_TERM), deleted = seen_by(s, deeds_of(s, DEED_DELETE));
    uint64_t standing = terms & ~seen_by(s, terms) & ~deleted;
    bool was_asked = v->until_ms == ABSENT;
    for (uint32_t i = 0; i < s->count; i++) {
        was_asked |= terms & deed_bit(i) && s->deeds[i].until_ms == v->until_ms;
        if (wanted & ~shown & deed_bit(i) && !visit_is_after(v, deed_lives_until(s, i)))
            visit_fails(v, "lacks a write that no DEL had seen");
    }
    if (!was_asked) visit_fails(v, "has an expiry that no client has asked for");
    if (v->until_ms != ABSENT && v->until_ms < latest_of(s, standing)) visit_fails(v, "has lost a prolongation that no DEL had seen");
}

bool session_seems_expired(const struct visit *v) {
    return v->until_ms == ABSENT && v->here & 1 && latest_of(v->story, v->here) < v->now_ms;
}

void session_judge(const struct visit *v) {
    struct story *s = v->story;
    uint64_t terms = deeds_of(s, DEED_MAKE | DEED_TERM);
    bool shown = v->until_ms != ABSENT;
    if (shown && is_overdue_somewhere(v)) s->was_overdue = true;
    items_judge(v);
    if (v->evicted && !has_only_lost_writes(v)) judge_evicted(v);
    if (!v->informed || !terms) return;
    if (v->until_ms > latest_of(s, terms)) visit_fails(v, "lives longer than any client has asked for");
    if (deeds_of(s, DEED_DELETE)) {
        session_judge_survivors(v, 0, 0);
        return;
    }
    if (v->healed && deeds_of(s, DEED_MAKE) > 1) session_judge_late_write(v, items_shown(v));
    int64_t asked_ms = latest_of(s, terms & ~seen_by(s, terms));
    /* A string that is written after a PERSIST is a value without an expiry, which need not end by a concurrent EXPIRE. */
    bool may_stay = items_are_string(s) && latest_of(s, deeds_of(s, DEED_CHANGE)) == NEVER;
    bool is_kept = v->until_ms > asked_ms && is_kept_by_write(s, terms, v->until_ms);
    if (shown && v->until_ms != asked_ms && !excuse(EXCUSE_SESSION_OUTLIVES, (may_stay && v->until_ms == NEVER) || is_kept))
        visit_fails(v, "has another expiry than was asked for last");
    v->r->app_counts.prolonged += shown && s->deeds[0].until_ms < v->now_ms;
    v->r->app_counts.outlived += shown && s->was_overdue;
    v->r->app_counts.sessions_ended += !shown;
}

static void prolong(const struct visit *v, int64_t life_ms) {
    const char *key = v->story->key;
    uint64_t how = rng_below(world_rng(v->r->world), items_are_string(v->story) ? 3 : 2);
    char life[24];
    if (how == 0) life_ms = (life_ms + 999) / 1000 * 1000;
    (void)snprintf(life, sizeof life, "%lld", (long long)(how == 0 ? life_ms / 1000 : life_ms));
    struct bytes reply = how == 2 ? client_ask(v->r, v->index, 4, (const char *[]){"GETEX", key, "PX", life})
                                  : client_ask(v->r, v->index, 3, (const char *[]){how == 0 ? "EXPIRE" : "PEXPIRE", key, life});
    visit_did(v, DEED_TERM, v->from_ms + life_ms, reply);
}

void session_acts(const struct visit *v) {
    struct story *s = v->story;
    uint64_t what = rng_below(world_rng(v->r->world), 100);
    if (!s->count) {
        items_make(v, s->life_ms);
    } else if (what < 30 && session_seems_expired(v) && items_add_up(s)) {
        items_make(v, LONG_MS);
        s->closed = true;
    } else if (v->until_ms <= v->now_ms + margin_ms(v->r)) {
        s->closed = latest_of(s, UINT64_MAX) < v->now_ms || v->informed;
    } else if (what < 3 || s->count >= DEEDS_MAX - 10) { /* "remember me": this session is still there when the faults are over */
        prolong(v, LONG_MS);
        s->closed = true;
    } else if (what < 5) {
        visit_did(v, DEED_TERM, NEVER, client_ask(v->r, v->index, 2, (const char *[]){"PERSIST", s->key}));
    } else if (what < 6) {
        visit_did(v, DEED_DELETE, ABSENT, client_ask(v->r, v->index, 2, (const char *[]){"DEL", s->key}));
    } else if (what < 35) {
        items_add(v);
    } else {
        prolong(v, s->life_ms);
    }
}
