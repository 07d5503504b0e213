/* Keys of all types, for sessions and rate limiters. Deed number 5 adds the item "i5" to its key, or 1 << 5 to a counter, so a read
 * tells which deeds are there. Of a string only one value stays, so it must only exist. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/story.h"

/* In the words of a write, K is the key, I the item, and N the number. */
static const struct shape {
    const char *write[5], *read[4];
    enum { ITEMS, SUM, LAST } shows;
    bool is_string;
} SHAPES[] = {
    {{"APPEND", "K", "I"}, {"GET", "K"}, LAST, true},
    {{"SET", "K", "I", "KEEPTTL"}, {"GET", "K"}, LAST, true},
    {{"INCRBY", "K", "N"}, {"GET", "K"}, SUM, true},
    {{"HINCRBY", "K", "n", "N"}, {"HGET", "K", "n"}, SUM, false},
    {{"HSET", "K", "I", "v"}, {"HKEYS", "K"}, ITEMS, false},
    {{"SADD", "K", "I"}, {"SMEMBERS", "K"}, ITEMS, false},
    {{"ZADD", "K", "1", "I"}, {"ZRANGE", "K", "0", "-1"}, ITEMS, false},
    {{"RPUSH", "K", "I"}, {"LRANGE", "K", "0", "-1"}, ITEMS, false},
    {{"XADD", "K", "*", "n", "I"}, {"XRANGE", "K", "-", "+"}, ITEMS, false},
};

unsigned items_shape(struct run *r) { return (unsigned)rng_below(world_rng(r->world), sizeof SHAPES / sizeof *SHAPES); }
bool items_are_string(const struct story *s) { return SHAPES[s->shape].is_string; }
bool items_add_up(const struct story *s) { return SHAPES[s->shape].shows != LAST; }

struct words {
    char item[16], number[24];
    int argc;
    const char *argv[10];
};

static void add_words(struct words *w, const struct story *s, const char *const *form, int most) {
    (void)snprintf(w->item, sizeof w->item, "i%u", s->count);
    (void)snprintf(w->number, sizeof w->number, "%llu", (unsigned long long)deed_bit(s->count));
    for (int i = 0; i < most && form[i]; i++) {
        const char *word = form[i];
        w->argv[w->argc++] = !strcmp(word, "K") ? s->key : !strcmp(word, "I") ? w->item : !strcmp(word, "N") ? w->number : word;
    }
}

#define MAKE_SCRIPT "redis.call(unpack(ARGV, 2)) return redis.call('PEXPIRE', KEYS[1], ARGV[1])"

void items_make(const struct visit *v, int64_t life_ms) {
    const struct story *s = v->story;
    struct run *r = v->r;
    struct words w = {0};
    char life[24];
    (void)snprintf(life, sizeof life, "%lld", (long long)life_ms);
    bool is_late = s->app == APP_SESSION && s->count; /* a SET would replace the session */
    uint64_t how = rng_below(world_rng(r->world), items_are_string(s) && !is_late ? 3 : 2);
    if (how == 0) {
        add_words(&w, s, SHAPES[s->shape].write, 5);
        client_ask(r, v->index, 1, (const char *[]){"MULTI"});
        client_ask(r, v->index, w.argc, w.argv);
        client_ask(r, v->index, 3, (const char *[]){"PEXPIRE", s->key, life});
        w = (struct words){.argc = 1, .argv = {"EXEC"}};
    } else if (how == 1) {
        add_words(&w, s, (const char *[]){"EVAL", MAKE_SCRIPT, "1", "K", life}, 5);
        add_words(&w, s, SHAPES[s->shape].write, 5);
    } else {
        add_words(&w, s, (const char *[]){"SET", "K", "N", "PX", life}, 5);
        if (SHAPES[s->shape].shows == SUM) v->story->has_base = true;
    }
    visit_did(v, DEED_MAKE, v->from_ms + life_ms, client_ask(r, v->index, w.argc, w.argv));
}

void items_add(const struct visit *v) {
    struct words w = {0};
    add_words(&w, v->story, SHAPES[v->story->shape].write, 5);
    visit_did(v, DEED_CHANGE, v->until_ms, client_ask(v->r, v->index, w.argc, w.argv));
}

uint64_t items_shown(const struct visit *v) {
    const struct shape *shape = &SHAPES[v->story->shape];
    struct words w = {0};
    char text[48];
    uint64_t shown = 0;
    if (v->until_ms == ABSENT) return 0;
    add_words(&w, v->story, shape->read, 4);
    struct bytes reply = client_ask(v->r, v->index, w.argc, w.argv);
    if (was_lost(reply) || was_missing(reply) || shape->shows == LAST) return UINT64_MAX;
    while (next_text(&reply, text, sizeof text)) {
        if (shape->shows == SUM) shown = strtoull(text, NULL, 10);
        if (shape->shows == ITEMS && text[0] == 'i') shown |= deed_bit((uint32_t)strtoul(text + 1, NULL, 10) % 64);
    }
    return shown;
}

/* A write lives by the expiry that its client saw, as long as that stands. Once a DEL, an EXPIRE or a SET has replaced it, the write
 * belongs to the key that is there, as if it had come later. So any expiry may end it that was not replaced before the write. */
int64_t deed_lives_until(const struct story *s, uint32_t number) {
    const struct deed *d = &s->deeds[number];
    uint64_t replacing = deeds_of(s, DEED_MAKE | DEED_TERM | DEED_DELETE) & (d->saw | deed_bit(number));
    uint64_t terms = deeds_of(s, DEED_MAKE | DEED_TERM) & ~seen_by(s, replacing);
    uint64_t standing = terms & replacing & ~seen_by(s, deeds_of(s, DEED_MAKE | DEED_TERM | DEED_DELETE));
    bool winner_decides = s->app >= APP_FIELD || s->has_base || !items_add_up(s);
    int64_t until_ms = d->until_ms;
    if (!winner_decides && latest_of(s, standing) >= until_ms) return until_ms;
    for (uint32_t i = 0; i < s->count; i++)
        if (terms & deed_bit(i) && s->deeds[i].until_ms < until_ms) until_ms = s->deeds[i].until_ms;
    return until_ms;
}

/* An item must be there until the key ends, unless a client that knew of it has deleted the key or made it anew. */
void items_judge(const struct visit *v) {
    const struct story *s = v->story;
    uint64_t deletes = deeds_of(s, DEED_DELETE), makes = deeds_of(s, DEED_MAKE);
    if (!v->informed) return;
    uint64_t wanted = deeds_of(s, DEED_MAKE | DEED_CHANGE) & ~seen_by(s, deletes | makes);
    if (SHAPES[s->shape].shows == LAST && deletes) wanted &= ~seen_by(s, deeds_of(s, DEED_CHANGE)); /* a later value has replaced it */
    bool plain = !deletes && makes == 1;
    if (plain && visit_is_after(v, latest_of(s, deeds_of(s, DEED_MAKE | DEED_TERM) & ~seen_by(s, deeds_of(s, DEED_TERM))))) return;
    uint64_t standing = wanted & ~seen_by(s, UINT64_MAX);
    for (uint32_t i = 0; i < s->count && !plain; i++) {
        if (!(wanted & deed_bit(i)) || !visit_is_after(v, deed_lives_until(s, i))) continue;
        /* Of concurrent SETs, the winner's expiry counts. */
        if (SHAPES[s->shape].shows == LAST && standing & deed_bit(i) && v->until_ms == ABSENT) return;
        wanted &= ~deed_bit(i);
    }
    for (uint32_t i = 0; i < s->count && deletes; i++)
        if (wanted & deed_bit(i) && deed_may_be_void(s, i)) wanted &= ~deed_bit(i);
    if (!wanted) return;
    if (excuse(EXCUSE_APP_AFTER_DEL, deletes && !v->healed && v->until_ms == ABSENT && !(wanted & makes))) return;
    uint64_t optional = s->has_base && !plain ? makes : 0; /* of concurrent SETs only one counts */
    if (v->until_ms == ABSENT || wanted & ~optional & ~items_shown(v))
        visit_fails(v, deletes ? "lacks a write that no DEL had seen" : v->until_ms == ABSENT ? "has ended early" : "is not whole");
    v->r->app_counts.whole++;
    for (uint32_t i = 0; i < s->count; i++)
        v->r->app_counts.adds_won += wanted & deed_bit(i) && s->deeds[i].kind == DEED_CHANGE && deletes & ~s->deeds[i].saw;
}
