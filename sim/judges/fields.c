/* Fields that expire. A session is one field of a hash, which clients on all nodes prolong and count in. A rate limiter is one, too.
 *
 * The promises are those for keys (sessions.c, limiters.c). And a prolongation does not bring a deleted field back. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/story.h"

static bool is_limiter(const struct story *s) { return s->shape % 2; }

/* ------------------------------------------------------------------ judges */

/* Deed number 5 adds 1 << 5, so the value tells which deeds are there. All, if the node does not say. */
static uint64_t deeds_shown(const struct visit *v) {
    char text[48];
    struct bytes reply = client_ask(v->r, v->index, 3, (const char *[]){"HGET", v->story->key, STORY_FIELD});
    if (was_lost(reply) || was_missing(reply)) return UINT64_MAX;
    return next_text(&reply, text, sizeof text) ? strtoull(text, NULL, 10) : 0;
}

static void judge_session(const struct visit *v) {
    const struct story *s = v->story;
    uint64_t terms = deeds_of(s, DEED_MAKE | DEED_TERM), deletes = deeds_of(s, DEED_DELETE), writes = deeds_of(s, DEED_MAKE | DEED_CHANGE);
    bool shown = v->until_ms != ABSENT;
    if (v->until_ms > latest_of(s, terms)) visit_fails(v, "lives longer than any client has asked for");
    if (shown && !(writes & ~seen_by(s, deletes))) visit_fails(v, "is back after it was deleted");
    if (deletes) {
        session_judge_survivors(v, writes & ~seen_by(s, deletes), deeds_shown(v));
        return;
    }
    if (deeds_of(s, DEED_MAKE) > 1) {
        if (v->healed) session_judge_late_write(v, deeds_shown(v));
        writes = deed_bit(s->count - 1);
    }
    int64_t asked_ms = latest_of(s, terms & ~seen_by(s, terms));
    if (shown && v->until_ms != asked_ms) visit_fails(v, "has another expiry than was asked for last");
    if (visit_is_after(v, asked_ms)) return;
    if (!shown || writes & ~deeds_shown(v)) visit_fails(v, shown ? "is not whole" : "has ended early");
    v->r->app_counts.fields_prolonged += s->deeds[0].until_ms < v->now_ms;
}

void field_judge(const struct visit *v) {
    const struct story *s = v->story;
    if (!is_limiter(s)) {
        if (v->informed && s->count) judge_session(v);
        return;
    }
    if (v->until_ms > latest_of(s, deeds_of(s, DEED_MAKE))) visit_fails(v, "lives longer than any client has asked for");
    v->r->app_counts.fields_mortal += v->until_ms != ABSENT && deeds_of(s, DEED_DELETE);
}

/* ----------------------------------------------------------------- clients */

static struct bytes count(const struct visit *v) {
    struct number bit = number_of((int64_t)deed_bit(v->story->count));
    return client_ask(v->r, v->index, 4, (const char *[]){"HINCRBY", v->story->key, STORY_FIELD, bit.text});
}

static struct bytes expire(const struct visit *v, int64_t life_ms) {
    struct number life = number_of(life_ms);
    if (rng_percent(world_rng(v->r->world), 50))
        return client_ask(v->r, v->index, 7, (const char *[]){"HGETEX", v->story->key, "PX", life.text, "FIELDS", "1", STORY_FIELD});
    return client_ask(v->r, v->index, 6, (const char *[]){"HPEXPIRE", v->story->key, life.text, "FIELDS", "1", STORY_FIELD});
}

static void make(const struct visit *v, int64_t life_ms, bool counts) {
    const struct story *s = v->story;
    struct number life = number_of(life_ms), bit = number_of((int64_t)deed_bit(s->count));
    struct bytes reply;
    if (counts) {
        client_ask(v->r, v->index, 1, (const char *[]){"MULTI"});
        count(v);
        expire(v, life_ms);
        reply = client_ask(v->r, v->index, 1, (const char *[]){"EXEC"});
    } else {
        reply = client_ask(v->r, v->index, 8, (const char *[]){"HSETEX", s->key, "PX", life.text, "FIELDS", "1", STORY_FIELD, bit.text});
    }
    visit_did(v, DEED_MAKE, v->from_ms + life_ms, reply);
}

static void drop(const struct visit *v) {
    bool whole = rng_percent(world_rng(v->r->world), 30);
    const char *words[] = {whole ? "DEL" : "HDEL", v->story->key, STORY_FIELD};
    visit_did(v, DEED_DELETE, ABSENT, client_ask(v->r, v->index, whole ? 2 : 3, words));
}

static void use_session(const struct visit *v, uint64_t what) {
    struct story *s = v->story;
    if (what < 30 && session_seems_expired(v)) {
        make(v, LONG_MS, true);
        s->closed = true;
    } else if (v->until_ms <= v->now_ms + margin_ms(v->r)) {
        s->closed = latest_of(s, UINT64_MAX) < v->now_ms || v->informed;
    } else if (what < 3 || s->count >= DEEDS_MAX - 10) {
        visit_did(v, DEED_TERM, v->from_ms + LONG_MS, expire(v, LONG_MS));
        s->closed = true;
    } else if (what < 5) {
        visit_did(v, DEED_TERM, NEVER, client_ask(v->r, v->index, 5, (const char *[]){"HPERSIST", s->key, "FIELDS", "1", STORY_FIELD}));
    } else if (what < 7) {
        drop(v);
    } else if (what < 35 && v->until_ms != NEVER) {
        visit_did(v, DEED_CHANGE, v->until_ms, count(v));
    } else {
        visit_did(v, DEED_TERM, v->from_ms + s->life_ms, expire(v, s->life_ms));
    }
}

void field_acts(const struct visit *v) {
    struct story *s = v->story;
    uint64_t what = rng_below(world_rng(v->r->world), 100);
    if (!s->count || (is_limiter(s) && v->until_ms == ABSENT))
        make(v, s->life_ms, what < (is_limiter(s) ? 70 : 30));
    else if (!is_limiter(s))
        use_session(v, what);
    else if (what < 12)
        drop(v);
    else
        visit_did(v, DEED_CHANGE, v->until_ms, count(v));
    if (is_limiter(s)) s->closed = rng_percent(world_rng(v->r->world), 6);
}
