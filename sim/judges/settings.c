/* Settings and cached pages: strings that clients on all nodes SET, with a time to live or without, and then extend or delete.
 *
 * The promise: of concurrent SETs, the winner's expiry counts. So a value that was set without an expiry stays, and a page is a hit until
 * its own time is over. A value has the numbers of its deeds: "3,5" was set by deed 3, and extended by deed 5. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/story.h"

#define VALUE_BYTES (4 * DEEDS_MAX)
#define SLOW_MS 3000 /* most that a slow node delays a message */

struct value {
    char text[VALUE_BYTES];
    uint32_t set, last; /* deeds */
};

static bool read_value(const struct visit *v, struct value *out) {
    struct bytes reply = client_ask(v->r, v->index, 2, (const char *[]){"GET", v->story->key});
    if (reply.data[0] != '$' || !next_text(&reply, out->text, sizeof out->text)) return false;
    const char *comma = strrchr(out->text, ',');
    out->set = (uint32_t)strtoul(out->text, NULL, 10);
    out->last = comma ? (uint32_t)strtoul(comma + 1, NULL, 10) : out->set;
    if (out->set < v->story->count && out->last < v->story->count) return true;
    visit_fails(v, "has a value that no client wrote");
    return false;
}

static void judge_shown(const struct visit *v) {
    const struct story *s = v->story;
    struct value value;
    if (!read_value(v, &value)) return;
    int64_t asked_ms = s->deeds[value.set].until_ms;
    uint64_t rivals = concurrent_with(s, value.last) & deeds_of(s, DEED_MAKE | DEED_CHANGE);
    bool contested = false;
    for (uint32_t i = 0; i < s->count; i++) contested = contested || (rivals & deed_bit(i) && s->deeds[i].until_ms != asked_ms);
    /* An APPEND asks for no expiry of its own. If a concurrent write has replaced the one that it saw, it may get that write's. */
    if (value.last != value.set && asked_ms != NEVER && contested) {
        excuse(EXCUSE_APPEND_OTHER_EXPIRY, v->until_ms != asked_ms);
        return;
    }
    if (v->until_ms != asked_ms)
        visit_fails(v, asked_ms == NEVER ? "was set without an expiry, and has one" : "has another expiry than its SET");
    v->r->app_counts.hits++;
    v->r->app_counts.winners += contested;
}

/* The key may be absent if any write that may have won has ended. With right clocks, one that is much older than another has lost. */
static void judge_absent(const struct visit *v) {
    const struct story *s = v->story;
    const struct swarm *swarm = &v->r->swarm;
    uint64_t standing = deeds_of(s, DEED_MAKE | DEED_CHANGE) & ~seen_by(s, UINT64_MAX);
    uint64_t valid = standing;
    bool has_rival = false;
    int64_t last_ms = 0, much_ms = CLOCKS_AGREE_MS + 2 * (swarm->latency_us / 1000 + (swarm->slows ? SLOW_MS : 0));
    for (uint32_t i = 0; i < s->count; i++) {
        if (standing & deed_bit(i) && deed_may_be_void(s, i)) valid &= ~deed_bit(i);
        if (valid & deed_bit(i)) last_ms = s->deeds[i].at_ms;
    }
    for (uint32_t i = 0; i < s->count; i++) {
        const struct deed *d = &s->deeds[i];
        if (!(standing & deed_bit(i)) || (clocks_are_right(v->r) && d->at_ms + much_ms < last_ms)) continue;
        if (visit_is_after(v, d->until_ms)) return;
        has_rival |= d->kind == DEED_CHANGE && d->until_ms != NEVER && concurrent_with(s, i); /* limiters.c judges these */
    }
    if (excuse(EXCUSE_APPEND_OTHER_EXPIRY, has_rival)) return;
    if (valid) visit_fails(v, "has ended, though its last writer has not asked for that");
}

void setting_judge(const struct visit *v) {
    if (v->informed && v->until_ms != ABSENT) judge_shown(v);
    if (v->informed && v->until_ms == ABSENT) judge_absent(v);
}

static void set(const struct visit *v) {
    const struct story *s = v->story;
    struct rng *rng = world_rng(v->r->world);
    int64_t life_ms = rng_percent(rng, 30) ? LONG_MS : 1 + (int64_t)rng_below(rng, 2 * (uint64_t)s->life_ms);
    bool ends = rng_percent(rng, 60);
    char value[16], life[24];
    (void)snprintf(value, sizeof value, "%u", s->count);
    (void)snprintf(life, sizeof life, "%lld", (long long)life_ms);
    struct bytes reply = client_ask(v->r, v->index, ends ? 5 : 3, (const char *[]){"SET", s->key, value, "PX", life});
    visit_did(v, DEED_MAKE, ends ? v->from_ms + life_ms : NEVER, reply);
}

static void extend(const struct visit *v) {
    const struct story *s = v->story;
    struct value value;
    char longer[VALUE_BYTES + 16];
    if (!read_value(v, &value) || s->deeds[value.set].until_ms != v->until_ms) return;
    bool appends = rng_percent(world_rng(v->r->world), 50);
    (void)snprintf(longer, sizeof longer, "%s,%u", appends ? "" : value.text, s->count);
    const char *argv[] = {appends ? "APPEND" : "SET", s->key, longer, "KEEPTTL"};
    visit_did(v, DEED_CHANGE, v->until_ms, client_ask(v->r, v->index, appends ? 3 : 4, argv));
}

void setting_acts(const struct visit *v) {
    struct rng *rng = world_rng(v->r->world);
    uint64_t what = rng_below(rng, 100);
    if (v->until_ms == ABSENT || what < 45) {
        set(v);
    } else if (what < 70) {
        extend(v);
    } else if (what < 75) {
        visit_did(v, DEED_DELETE, ABSENT, client_ask(v->r, v->index, 2, (const char *[]){"DEL", v->story->key}));
    }
    v->story->closed = rng_percent(rng, 12);
}
