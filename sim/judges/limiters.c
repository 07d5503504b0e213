/* Rate limiters. A client that finds no key makes one, and gives it a time to live in the same command, transaction or script. All others
 * only add to it. Now and then an operator deletes it.
 *
 * The promise: a write that was made under an expiry does not outlive it. So no node ever shows the key without an expiry, or with a later
 * one than a client has asked for. And adds win over DEL (items.c). */
#include "sim/judges/story.h"

/* Did a write meet the end of its key: a DEL or a new window that had not heard of it, and of which it had not heard? */
static bool has_met_an_end(const struct story *s) {
    uint64_t ends = deeds_of(s, DEED_DELETE | DEED_MAKE);
    for (uint32_t i = 0; i < s->count; i++)
        for (uint32_t k = 0; k < s->count && s->deeds[i].kind == DEED_CHANGE; k++)
            if (ends & deed_bit(k) & ~s->deeds[i].saw && !(s->deeds[k].saw & deed_bit(i))) return true;
    return false;
}

void limiter_judge(const struct visit *v) {
    const struct story *s = v->story;
    if (v->until_ms == NEVER) visit_fails(v, "has lost its expiry");
    if (v->until_ms > latest_of(s, deeds_of(s, DEED_MAKE))) visit_fails(v, "lives longer than any client has asked for");
    items_judge(v);
    v->r->app_counts.mortal += v->until_ms != ABSENT;
    v->r->app_counts.met_an_end += v->healed && v->until_ms == ABSENT && has_met_an_end(s);
}

void limiter_acts(const struct visit *v) {
    struct story *s = v->story;
    struct rng *rng = world_rng(v->r->world);
    if (v->until_ms == ABSENT) {
        items_make(v, s->life_ms);
    } else if (rng_percent(rng, 12)) {
        visit_did(v, DEED_DELETE, ABSENT, client_ask(v->r, v->index, 2, (const char *[]){"DEL", s->key}));
    } else {
        items_add(v);
    }
    s->closed = rng_percent(rng, 6);
}
