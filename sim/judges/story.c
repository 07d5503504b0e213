#include "sim/judges/story.h"

#include <stdio.h>
#include <stdlib.h>

#include "lattice/expiry/revival_copy.h"
#include "sim/connection/connection.h"
#include "sim/judges/far_values.h"

struct number number_of(int64_t value) {
    struct number n;
    (void)snprintf(n.text, sizeof n.text, "%lld", (long long)value);
    return n;
}

bool clocks_are_right(const struct run *r) { return !r->swarm.skew_ms && !r->swarm.drift; }

int64_t margin_ms(const struct run *r) { return clocks_are_right(r) ? 0 : 2 * CLOCKS_AGREE_MS; }

bool knows_the_time(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    int64_t right_ms = world_time_ms(r->world);
    return node && llabs(node_now(node).wall_ms - right_ms) <= CLOCKS_AGREE_MS &&
           llabs(gossip_later_ms(node->gossip, world_now_us(r->world)) - right_ms) <= CLOCKS_AGREE_MS;
}

bool deed_is_at(struct run *r, const struct story *s, const struct deed *d, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    return node && applied_of(node, s->shard, d->by) >= d->counter;
}

bool deed_has_restarted(const struct visit *v, const struct deed *d) {
    const struct node *node = world_node(v->r->world, d->node);
    return node && replica_id_compare(self_of(node), d->by) != 0;
}

uint64_t deeds_of(const struct story *s, unsigned kinds) {
    uint64_t deeds = 0;
    for (uint32_t i = 0; i < s->count; i++)
        if (s->deeds[i].kind & kinds) deeds |= deed_bit(i);
    return deeds;
}

uint64_t writes_of(const struct story *s, unsigned field) {
    uint64_t writes = 0;
    for (uint32_t i = 0; i < s->count; i++)
        if (s->deeds[i].kind & (DEED_MAKE | DEED_CHANGE) && s->deeds[i].field == field) writes |= deed_bit(i);
    return writes;
}

uint64_t creations_of(const struct story *s) {
    uint64_t creations = 0;
    for (uint32_t i = 0; i < s->count; i++)
        if (s->deeds[i].kind & DEED_MAKE && !s->deeds[i].replaces) creations |= deed_bit(i);
    return creations;
}

uint64_t seen_by(const struct story *s, uint64_t deeds) {
    uint64_t seen = 0;
    for (uint32_t i = 0; i < s->count; i++)
        if (deeds & deed_bit(i)) seen |= s->deeds[i].saw;
    return seen;
}

uint64_t concurrent_with(const struct story *s, uint32_t number) {
    uint64_t others = 0;
    for (uint32_t i = 0; i < s->count; i++)
        if (i != number && !(s->deeds[number].saw & deed_bit(i)) && !(s->deeds[i].saw & deed_bit(number))) others |= deed_bit(i);
    return others;
}

int64_t latest_of(const struct story *s, uint64_t deeds) {
    int64_t latest = ABSENT;
    for (uint32_t i = 0; i < s->count; i++)
        if (deeds & deed_bit(i) && s->deeds[i].until_ms > latest) latest = s->deeds[i].until_ms;
    return latest;
}

/* A node without a limit evicts only expired keys that are beyond their budget, and what is left of keys that others have evicted. */
static bool has_exceeded_budget(const struct run *r, uint64_t key) {
    const struct mutation *first = NULL;
    JOURNAL_EACH (m, key)
        if (m->cause == CAUSE_EVICTION) first = m;
    return first && !swarm_limit(&r->swarm, first->node);
}

/* After a write to an expired key, the budget holds a copy in its place. */
static bool was_evicted(const struct run *r, const struct node *node, const struct story *s) {
    const struct shard *shard = node->shards[s->shard];
    uint64_t key = journal_key(node, 0, s->key);
    uint64_t copy = revival_hidden_hash(shard, key, s->app == APP_FIELD ? bytes_str(STORY_FIELD) : (struct bytes){0});
    if (swarm_deletes(&r->swarm) && (journal_evicted(key) || journal_evicted(copy))) return true;
    return r->swarm.budget && (has_exceeded_budget(r, key) || has_exceeded_budget(r, copy));
}

struct visit visit_of(struct run *r, uint32_t index, struct story *s) {
    const struct node *node = world_node(r->world, index);
    struct visit v = {.r = r, .index = index, .story = s, .now_ms = node_now(node).wall_ms, .own = shard_own(node->shards[s->shard])};
    v.node = node;
    if (v.now_ms < world_time_ms(r->world)) v.now_ms = world_time_ms(r->world); /* a key may end once a right clock says so */
    v.from_ms = gossip_later_ms(node->gossip, world_now_us(r->world));
    for (uint32_t i = 0; i < s->count; i++)
        if (deed_is_at(r, s, &s->deeds[i], index)) v.here |= deed_bit(i);
    if (!s->excused && far_value_was_lost(r, index, s->key)) s->excused = EXCUSE_FAR_VALUE_LOST;
    v.evicted = was_evicted(r, node, s);
    v.informed = !s->excused && !v.evicted && v.here == deed_bit(s->count) - 1;
    return v;
}

bool visit_begin(struct run *r, uint32_t index, struct story *s, struct visit *out) {
    char text[24];
    if (s->is_replaced || !world_node(r->world, index) || excuse(EXCUSE_TTL_OWN_CLOCK, !knows_the_time(r, index))) return false;
    bool of_field = s->app == APP_FIELD;
    const char *words[] = {of_field ? "HPEXPIRETIME" : "PEXPIRETIME", s->key, "FIELDS", "1", STORY_FIELD};
    struct bytes reply = client_ask(r, index, of_field ? 5 : 2, words);
    if (reply.data[0] != (of_field ? '*' : ':') || !next_text(&reply, text, sizeof text)) return false;
    int64_t until_ms = strtoll(text, NULL, 10);
    *out = visit_of(r, index, s);
    excuse(s->excused, s->excused && out->here == deed_bit(s->count) - 1);
    out->lacks = s->app == APP_LOGIN && client_lacks(r, index, s->key);
    out->until_ms = until_ms == -2 ? ABSENT : until_ms == -1 ? NEVER : until_ms;
    if (out->evicted && out->until_ms == ABSENT) s->closed = true;
    return true;
}

bool visit_is_after(const struct visit *v, int64_t until_ms) {
    return until_ms <= v->now_ms || excuse(EXCUSE_CLOCK_TOLERANCE, until_ms <= v->now_ms + margin_ms(v->r));
}

/* A node takes writes whatever happens to the others. Only its own disk or memory, or a value that it lacks, is a reason not to. */
static bool may_refuse(const struct visit *v, struct bytes reply) {
    if (!world_node(v->r->world, v->index)) return true;
    if (was_missing(reply) || reply_begins(reply, "-EXECABORT Transaction discarded because of: TRYAGAIN"))
        return far_value_is_coming(v->r, v->index, v->story->key) || client_lacks(v->r, v->index, v->story->key);
    return v->r->refusal_has_cause;
}

/* The mutation of the last command that wrote the key's string, or else its DEL. */
static uint32_t main_mutation(const struct run *r, uint64_t key) {
    for (const struct mutation *m = journal_last(key); m && m->number > r->attempt; m = journal_at(m->earlier))
        if (m->cause == CAUSE_COMMAND && (m->sets || m->deleted_ms)) return m->number;
    return 0;
}

static uint64_t deeds_elsewhere(const struct visit *v) {
    uint64_t deeds = 0;
    for (uint32_t index = 0; index < world_node_count(v->r->world); index++)
        for (uint32_t i = 0; i < v->story->count && index != v->index; i++)
            if (deed_is_at(v->r, v->story, &v->story->deeds[i], index)) deeds |= deed_bit(i);
    return deeds;
}

static bool has_strangers(const struct visit *v) {
    struct member_info info[MEMBERS_MAX];
    size_t count = world_node(v->r->world, v->index) ? world_members(v->r->world, v->index, info, MEMBERS_MAX) : 0;
    uint32_t known = 0;
    for (size_t k = 0; k < count && k < MEMBERS_MAX; k++)
        for (uint32_t index = 0; index < world_node_count(v->r->world); index++)
            known += info[k].id.node == world_node_id(v->r->world, index);
    return known < world_node_count(v->r->world);
}

bool visit_wrote(const struct visit *v, enum deed_kind kind, int64_t until_ms) {
    struct run *r = v->r;
    struct story *s = v->story;
    const struct node *node = v->node;
    uint64_t own = shard_own(node->shards[s->shard]);
    uint64_t key = journal_key(node, 0, s->key), saw = v->here;
    if (own == v->own || !client_wrote(r, kind == DEED_DELETE ? 0 : key)) return false;
    if (kind == DEED_CHANGE && client_evicted(r, key)) s->is_replaced = s->closed = true;
    /* Only flushes come so late. One that removes nothing new is left out, and the last place stands for all further ones. */
    if (s->count >= DEEDS_MAX - 5 && !(saw & ~deeds_of(s, DEED_DELETE) & ~seen_by(s, deeds_of(s, DEED_DELETE)))) return true;
    if (s->count == DEEDS_MAX + FLUSHES_MAX) saw |= s->deeds[--s->count].saw;
    uint64_t spread = deeds_elsewhere(v);
    uint32_t mutation = main_mutation(r, key);
    bool is_among_strangers = s->app == APP_LOGIN && kind & DEED_DELETE && mutation && has_strangers(v);
    s->deeds[s->count++] = (struct deed){.kind = kind,
                                         .found_ms = v->until_ms,
                                         .timestamp = client_wrote(r, kind == DEED_DELETE ? 0 : key)->timestamp,
                                         .mutation = mutation,
                                         .replaces = mutation && journal_at(mutation)->sets && v->until_ms != ABSENT,
                                         .has_strangers = is_among_strangers,
                                         .is_blind = v->lacks,
                                         .spread = spread,
                                         .until_ms = until_ms,
                                         .at_ms = world_time_ms(r->world),
                                         .saw = saw,
                                         .node = v->index,
                                         .by = self_of(node),
                                         .counter = own};
    return true;
}

struct deed *visit_did(const struct visit *v, enum deed_kind kind, int64_t until_ms, struct bytes reply) {
    bool refused = reply.data[0] == '-', wrote = visit_wrote(v, kind, until_ms);
    if (refused && !may_refuse(v, reply))
        run_fail(v->r, v->index, "a write to %s was refused: %.*s", v->story->key, (int)reply.len, reply.data);
    v->r->app_counts.taken += wrote && !refused;
    return wrote ? &v->story->deeds[v->story->count - 1] : NULL;
}

enum shown visit_read(const struct visit *v, int argc, const char *const *argv, uint32_t *number) {
    char text[4 * DEEDS_MAX];
    struct bytes reply = client_ask(v->r, v->index, argc, argv);
    if (reply.data[0] != '$') return SHOWN_UNKNOWN;
    if (!next_text(&reply, text, sizeof text)) return SHOWN_NONE;
    const char *comma = strrchr(text, ',');
    *number = (uint32_t)strtoul(comma ? comma + 1 : text, NULL, 10);
    if (*number < v->story->count) return SHOWN_VALUE;
    visit_fails(v, "has a value that no client wrote");
    return SHOWN_UNKNOWN;
}

/* In simulated milliseconds, as --verbose counts. */
static long long run_ms(const struct run *r, int64_t ms) { return ms - world_time_ms(r->world) + world_now_us(r->world) / 1000; }

static void print_time(const struct run *r, int64_t ms) {
    if (ms == NEVER || ms == ABSENT) printf("%s", ms == NEVER ? "for ever" : "absent");
    if (ms != NEVER && ms != ABSENT) printf("until %lld", run_ms(r, ms));
}

void visit_fails(const struct visit *v, const char *what) {
    static const char *const names[] = {
        [DEED_MAKE] = "made", [DEED_CHANGE] = "changed", [DEED_TERM] = "prolonged", [DEED_DELETE] = "deleted", [DEED_SAVE] = "saved"};
    const struct story *s = v->story;
    struct run *r = v->r;
    if (r->failed) return;
    run_fail(r, v->index, "%s %s", s->key, what);
    printf("  shape %u, shown: ", s->shape);
    print_time(r, v->until_ms);
    for (uint32_t i = 0; i < s->count; i++) {
        const struct deed *d = &s->deeds[i];
        printf("\n  %c %2u at %lld ms %s by n%u/%llx:%llu having seen %llx, ", v->here & deed_bit(i) ? '*' : ' ', i, run_ms(r, d->at_ms),
               names[d->kind], d->node, (unsigned long long)d->by.incarnation >> 48, (unsigned long long)d->counter,
               (unsigned long long)d->saw);
        print_time(r, d->until_ms);
        printf("; timestamp %lld, field %u,%s found ", run_ms(r, timestamp_ms(d->timestamp)), d->field,
               (const char *[]){"", " NX,", " GT,", " LT,"}[d->condition]);
        print_time(r, d->found_ms);
    }
    printf("\n");
}
