/* Logins and logouts that race. A session is a string, or the field 0 of a hash, which may get a second field later. Clients on all nodes
 * save it again, and log out by a plain DEL, also where they find no session. Some log in again under the same name.
 *
 * The promise: no node that has a DEL shows a write that is void by it (voids.c), and each other write stays until it is replaced. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/story.h"

#define FIELDS 2u

static bool is_hash(const struct story *s) { return s->shape % 3 == 0; }
static bool is_timed(const struct story *s) { return s->shape != 1; }
static bool logs_in_again(const struct story *s) { return s->shape >= 5; }
static const char *field_name_of(unsigned field) { return field ? "cart" : "user"; }

/* ------------------------------------------------------------------- judge */

static enum shown read_field(const struct visit *v, unsigned field, uint32_t *number) {
    const char *words[] = {is_hash(v->story) ? "HGET" : "GET", v->story->key, field_name_of(field)};
    return visit_read(v, is_hash(v->story) ? 3 : 2, words, number);
}

static void judge_shown(const struct visit *v, uint32_t number) {
    enum loss loss = deed_must_be_void(v, number);
    if (loss == LOSS_OUTDATED) visit_fails(v, "shows a string that is older than a DEL");
    if (loss == LOSS_VOID_UPDATE) visit_fails(v, "shows an update that has raced with a DEL");
}

static void count_losers(const struct visit *v) {
    const struct story *s = v->story;
    struct app_counts *counts = &v->r->app_counts;
    for (uint32_t i = 0; i < s->count; i++) {
        if (!(v->here & ~seen_by(s, UINT64_MAX) & deed_bit(i)) || s->deeds[i].kind == DEED_DELETE) continue;
        enum loss loss = deed_loss(v, i);
        counts->old_strings += loss == LOSS_OUTDATED;
        counts->logouts_held += loss == LOSS_VOID_UPDATE;
        for (uint32_t k = 0; k < s->count && loss == LOSS_VOID_UPDATE; k++) {
            const struct deed *del = &s->deeds[k];
            if (del->kind != DEED_DELETE) continue;
            counts->logouts_shown += del->node == v->index && !v->healed;
            counts->logouts_restarted += deed_has_restarted(v, del) || deed_has_restarted(v, &s->deeds[i]);
        }
    }
}

/* `shown` is NULL if the node shows no value. */
static void judge_survivors(const struct visit *v, unsigned field, const struct deed *shown) {
    const struct story *s = v->story;
    uint64_t deletes = deeds_of(s, DEED_DELETE), writes = writes_of(s, field);
    uint64_t standing = writes & ~seen_by(s, deletes | writes | creations_of(s));
    for (uint32_t i = 0; i < s->count; i++)
        if (standing & deed_bit(i) && visit_is_after(v, deed_lives_until(s, i))) return;
    for (uint32_t i = 0; i < s->count; i++) {
        const struct deed *d = &s->deeds[i];
        if (!(standing & deed_bit(i))) continue;
        uint64_t rivals = concurrent_with(s, i);
        if (shown && timestamp_ms(shown->timestamp) >= timestamp_ms(d->timestamp)) {
            v->r->app_counts.logins_stayed += shown == d && !d->replaces && rivals & deletes;
            v->r->app_counts.saves += d->kind == DEED_SAVE && rivals & deletes & writes;
        } else if (!deed_may_be_refused(v, i) && !deed_may_be_void(s, i) &&
                   !excuse(EXCUSE_APP_AFTER_DEL, deletes && !v->healed && v->until_ms == ABSENT && d->kind == DEED_CHANGE)) {
            visit_fails(v, "lacks a write that no DEL had seen, and that is not void");
        }
    }
}

void login_judge(const struct visit *v) {
    const struct story *s = v->story;
    for (unsigned field = 0; field < (is_hash(s) ? FIELDS : 1); field++) {
        uint32_t number = 0;
        enum shown shown = read_field(v, field, &number);
        if (shown == SHOWN_VALUE) judge_shown(v, number);
        if (shown == SHOWN_NONE && !field) count_losers(v);
        if (shown != SHOWN_UNKNOWN && v->informed) judge_survivors(v, field, shown == SHOWN_VALUE ? &s->deeds[number] : NULL);
    }
}

/* ----------------------------------------------------------------- clients */

static void set_string(const struct visit *v, const char *option) {
    const struct story *s = v->story;
    struct number value = number_of(s->count), life = number_of(s->life_ms);
    const char *words[6] = {"SET", s->key, value.text, "PX", life.text};
    int count = is_timed(s) ? 5 : 3;
    if (option) words[count++] = option;
    struct bytes reply = client_ask(v->r, v->index, count, words);
    struct deed *d = visit_did(v, DEED_MAKE, is_timed(s) ? v->from_ms + s->life_ms : NEVER, reply);
    if (d && option && !strcmp(option, "NX")) d->condition = CONDITION_NX;
}

static void change_string(const struct visit *v, bool appends) {
    char value[16];
    (void)snprintf(value, sizeof value, ",%u", v->story->count);
    const char *words[] = {appends ? "APPEND" : "SET", v->story->key, value, "KEEPTTL"};
    visit_did(v, DEED_CHANGE, v->until_ms, client_ask(v->r, v->index, appends ? 3 : 4, words));
}

static void make_hash(const struct visit *v, bool deletes_first) {
    const struct story *s = v->story;
    struct number value = number_of(s->count), life = number_of(s->life_ms);
    client_ask(v->r, v->index, 1, (const char *[]){"MULTI"});
    if (deletes_first) client_ask(v->r, v->index, 2, (const char *[]){"DEL", s->key});
    client_ask(v->r, v->index, 4, (const char *[]){"HSET", s->key, field_name_of(0), value.text});
    client_ask(v->r, v->index, 3, (const char *[]){"PEXPIRE", s->key, life.text});
    visit_did(v, deletes_first ? DEED_SAVE : DEED_MAKE, v->from_ms + s->life_ms, client_ask(v->r, v->index, 1, (const char *[]){"EXEC"}));
}

static void change_hash(const struct visit *v, unsigned field) {
    struct number value = number_of(v->story->count);
    uint32_t old;
    enum shown shown = read_field(v, field, &old);
    if (shown == SHOWN_UNKNOWN || (shown == SHOWN_NONE && !field)) return;
    const char *words[] = {"EVAL",    "return redis.call('HSET', KEYS[1], unpack(ARGV))", "1", v->story->key, field_name_of(field),
                           value.text};
    uint64_t how = rng_below(world_rng(v->r->world), 4);
    if (how == 0) client_ask(v->r, v->index, 1, (const char *[]){"MULTI"});
    if (how > 1) words[2] = "HSET";
    struct bytes reply = how > 1 ? client_ask(v->r, v->index, 4, words + 2) : client_ask(v->r, v->index, 6, words);
    if (how == 0) reply = client_ask(v->r, v->index, 1, (const char *[]){"EXEC"});
    struct deed *d = visit_did(v, DEED_CHANGE, v->until_ms, reply);
    if (d) d->field = field, d->replaces = shown == SHOWN_VALUE;
}

static void log_in(const struct visit *v, uint64_t how) {
    if (is_hash(v->story))
        make_hash(v, logs_in_again(v->story) && how == 0);
    else
        set_string(v, how == 0 ? "NX" : NULL);
}

static void save(const struct visit *v, uint64_t how) {
    if (!is_hash(v->story) && how < 2)
        set_string(v, how == 0 ? "XX" : NULL);
    else if (!is_hash(v->story))
        change_string(v, how == 2);
    else if (how == 1 && logs_in_again(v->story))
        make_hash(v, true);
    else
        change_hash(v, how == 0 && v->story->shape);
}

void login_acts(const struct visit *v) {
    struct story *s = v->story;
    struct rng *rng = world_rng(v->r->world);
    uint64_t what = rng_below(rng, 100), how = rng_below(rng, 4);
    if (v->until_ms != ABSENT && visit_is_after(v, v->until_ms)) return;
    if (v->until_ms == ABSENT && (!s->count || (logs_in_again(s) && what >= 40)))
        log_in(v, how);
    else if (what < 15)
        visit_did(v, DEED_DELETE, ABSENT, client_ask(v->r, v->index, 2, (const char *[]){"DEL", s->key}));
    else if (v->until_ms != ABSENT)
        save(v, how);
    s->closed = (deeds_of(s, DEED_DELETE) || latest_of(s, UINT64_MAX) < v->now_ms) && rng_percent(rng, 15);
}
