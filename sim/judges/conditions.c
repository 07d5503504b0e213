/* Writes with a condition that race: best scores, and names that clients claim by NX and release again.
 *
 * The promises: concurrent ZADDs give the result of running them in the order of their timestamps, each with its condition. An NX loses
 * against an earlier concurrent value that has not expired, and against no other. */
#include <stdlib.h>

#include "sim/judges/story.h"

static bool is_earlier(const struct deed *a, const struct deed *b) {
    return a->timestamp != b->timestamp ? a->timestamp < b->timestamp : a->by.node < b->by.node;
}

static uint64_t standing_writes(const struct story *s) { return deeds_of(s, DEED_MAKE) & ~seen_by(s, UINT64_MAX); }

/* ------------------------------------------------------------------ scores */

/* Each deed has another score, in no order. */
static int64_t score_of_deed(uint32_t number) { return number * 37 % 64; }

static bool is_allowed(enum condition condition, int64_t given, int64_t old) {
    return condition == CONDITION_NONE || (condition == CONDITION_GT && given > old) || (condition == CONDITION_LT && given < old);
}

static uint32_t earliest_of(const struct story *s, uint64_t deeds) {
    uint32_t first = (uint32_t)__builtin_ctzll(deeds);
    for (uint32_t i = first; i < s->count; i++)
        if (deeds & deed_bit(i) && is_earlier(&s->deeds[i], &s->deeds[first])) first = i;
    return first;
}

void score_judge(const struct visit *v) {
    const struct story *s = v->story;
    char text[24] = "-1";
    int64_t wanted = -1;
    bool was_refused = false;
    if (!v->informed) return;
    for (uint64_t left = standing_writes(s); left;) {
        uint32_t next = earliest_of(s, left);
        left &= ~deed_bit(next);
        was_refused = wanted >= 0 && !is_allowed(s->deeds[next].condition, score_of_deed(next), wanted);
        if (!was_refused) wanted = score_of_deed(next);
    }
    struct bytes reply = client_ask(v->r, v->index, 3, (const char *[]){"ZSCORE", s->key, "player"});
    if (reply.data[0] != '$') return;
    next_text(&reply, text, sizeof text);
    if (strtoll(text, NULL, 10) != wanted) visit_fails(v, "has another score than its ZADDs give in the order of their timestamps");
    v->r->app_counts.scores += was_refused;
}

void score_acts(const struct visit *v) {
    static const char *const options[] = {[CONDITION_NONE] = "CH", [CONDITION_NX] = "NX", [CONDITION_GT] = "GT", [CONDITION_LT] = "LT"};
    struct story *s = v->story;
    struct rng *rng = world_rng(v->r->world);
    enum condition condition = s->shape < 3 ? CONDITION_GT : s->shape < 5 ? CONDITION_LT : (enum condition)rng_below(rng, 4);
    struct number score = number_of(score_of_deed(s->count));
    const char *words[] = {"ZADD", s->key, options[condition], score.text, "player"};
    struct deed *d = visit_did(v, DEED_MAKE, NEVER, client_ask(v->r, v->index, 5, words));
    if (d) d->condition = condition;
    s->closed = rng_percent(rng, 15);
}

/* ------------------------------------------------------------------ claims */

static bool is_field(const struct story *s) { return s->shape % 3 == 0; }
static bool is_timed(const struct story *s) { return s->shape % 2; }

bool deed_may_be_refused(const struct visit *v, uint32_t number) {
    const struct story *s = v->story;
    const struct deed *d = &s->deeds[number];
    uint64_t rivals = d->condition == CONDITION_NX ? concurrent_with(s, number) & writes_of(s, 0) : 0;
    for (uint32_t i = 0; i < s->count; i++)
        if (rivals & deed_bit(i) && is_earlier(&s->deeds[i], d) && s->deeds[i].until_ms > d->at_ms - margin_ms(v->r)) return true;
    return false;
}

/* Other nodes show an NX that has lost until its own node has removed it. */
static void judge_winner(const struct visit *v, uint32_t number, const struct deed *shown) {
    const struct deed *d = &v->story->deeds[number];
    if (shown == d) {
        uint64_t rivals = concurrent_with(v->story, number);
        for (const struct deed *later = v->story->deeds; rivals; later++, rivals >>= 1)
            v->r->app_counts.claims_refused += rivals & 1 && later->condition == CONDITION_NX;
        v->r->app_counts.claims_granted += d->condition == CONDITION_NX && d->saw;
    } else if (!shown || is_earlier(shown, d)) {
        visit_fails(v, "has lost a value against no earlier concurrent one");
    } else if (shown->condition == CONDITION_NX && (v->healed || v->index == shown->node) &&
               !excuse(EXCUSE_NX_WITHOUT_ITS_NODE, deed_has_restarted(v, shown)) &&
               !excuse(EXCUSE_VOID_BESIDE_GHOST, may_have_ghosts(v->r) && __builtin_popcountll(concurrent_with(v->story, number)) > 1)) {
        visit_fails(v, "shows an NX, although an earlier concurrent value has not expired");
    }
}

void claim_judge(const struct visit *v) {
    const struct story *s = v->story;
    uint64_t standing = standing_writes(s);
    uint32_t number = 0;
    if (!v->informed) return;
    enum shown shown = visit_read(v, is_field(s) ? 3 : 2, (const char *[]){is_field(s) ? "HGET" : "GET", s->key, STORY_FIELD}, &number);
    for (uint32_t i = 0; i < s->count && shown != SHOWN_UNKNOWN; i++) {
        if (!(standing & deed_bit(i)) || visit_is_after(v, s->deeds[i].until_ms)) continue;
        bool may_have_ended = false;
        for (uint32_t k = 0; k < s->count; k++)
            may_have_ended |= standing & deed_bit(k) && is_earlier(&s->deeds[i], &s->deeds[k]) && visit_is_after(v, s->deeds[k].until_ms);
        if (!may_have_ended && !deed_may_be_refused(v, i) && !deed_may_be_void(s, i))
            judge_winner(v, i, shown == SHOWN_VALUE ? &s->deeds[number] : NULL);
    }
}

static struct bytes claim(const struct visit *v, bool if_absent, bool is_short, int64_t life_ms) {
    const struct story *s = v->story;
    struct number value = number_of(s->count), life = number_of(life_ms);
    const char *words[9] = {is_field(s) ? "HSETEX" : "SET", s->key, value.text};
    int count = is_field(s) ? 2 : 3;
    if (if_absent && is_short && !is_timed(s) && is_field(s))
        return client_ask(v->r, v->index, 4, (const char *[]){"HSETNX", s->key, STORY_FIELD, value.text});
    if (if_absent && is_short && !is_timed(s))
        return client_ask(v->r, v->index, 3, (const char *[]){s->count % 2 ? "SETNX" : "MSETNX", s->key, value.text});
    if (if_absent) words[count++] = is_field(s) ? "FNX" : "NX";
    if (is_timed(s)) words[count++] = "PX", words[count++] = life.text;
    if (is_field(s)) words[count++] = "FIELDS", words[count++] = "1", words[count++] = STORY_FIELD, words[count++] = value.text;
    return client_ask(v->r, v->index, count, words);
}

void claim_acts(const struct visit *v) {
    struct story *s = v->story;
    struct rng *rng = world_rng(v->r->world);
    uint64_t what = rng_below(rng, 100);
    if (v->until_ms == ABSENT) {
        bool if_absent = what < 85;
        int64_t life_ms = rng_percent(rng, 40) ? 1 + (int64_t)rng_below(rng, 30) : s->life_ms; /* some expire on their way */
        struct deed *d = visit_did(v, DEED_MAKE, is_timed(s) ? v->from_ms + life_ms : NEVER, claim(v, if_absent, what % 2, life_ms));
        if (d && if_absent) d->condition = CONDITION_NX;
    } else if (what < 50 && s->shape >= 2) {
        visit_did(v, DEED_DELETE, ABSENT, client_ask(v->r, v->index, 2, (const char *[]){"DEL", s->key}));
    }
    s->closed = rng_percent(rng, 12);
}
