#include "net/groups/claims.h"

#include "net/node/node.h"

#define FROZEN_STATES (CLAIM_SPAN_LOG_MAX + 2)

static int order_of(uint64_t a, uint64_t b) { return (a > b) - (a < b); }

static int claim_compare(const struct claim *a, const struct claim *b) {
    const int orders[] = {order_of(a->epoch, b->epoch),
                          order_of(a->done, b->done),
                          order_of(a->ballot, b->ballot),
                          order_of(b->is_frozen, a->is_frozen),
                          order_of(a->coordinator, b->coordinator),
                          order_of(a->span_log, b->span_log),
                          order_of(a->course, b->course),
                          order_of(a->end, b->end),
                          strcmp(a->owner.text, b->owner.text),
                          strcmp(a->to.text, b->to.text)};
    for (size_t i = 0; i < sizeof orders / sizeof *orders; i++)
        if (orders[i]) return orders[i];
    return 0;
}

/* ------------------------------------------------------------------- ranges */

void ranges_append(struct ranges *r, unsigned last, const struct claim *claim) {
    if (r->count && claim_compare(&r->at[r->count - 1].claim, claim) == 0) {
        r->at[r->count - 1].last = last;
        return;
    }
    if (!(r->count & (r->count - 1))) r->at = mem_realloc(r->at, (r->count ? 2 * r->count : 1) * sizeof *r->at);
    r->at[r->count] = (struct slot_range){r->count ? r->at[r->count - 1].last + 1 : 0, last, *claim};
    r->count++;
}

const struct claim *ranges_find(const struct ranges *r, unsigned slot) {
    size_t low = 0, high = r->count - 1;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (r->at[middle].last < slot)
            low = middle + 1;
        else
            high = middle;
    }
    return &r->at[low].claim;
}

void ranges_fini(struct ranges *r) {
    mem_free(r->at);
    *r = (struct ranges){0};
}

static void ranges_replace(struct ranges *r, const struct ranges *by) {
    ranges_fini(r);
    RANGES_EACH (range, by) ranges_append(r, range->last, &range->claim);
}

static bool ranges_join(struct ranges *r, const struct ranges *other) {
    struct ranges joined = {0};
    bool has_changed = false;
    for (const struct slot_range *a = r->at, *b = other->at; a < r->at + r->count;) {
        unsigned last = a->last < b->last ? a->last : b->last;
        bool is_greater = claim_compare(&b->claim, &a->claim) > 0;
        ranges_append(&joined, last, is_greater ? &b->claim : &a->claim);
        has_changed |= is_greater;
        a += a->last == last;
        b += b->last == last;
    }
    ranges_fini(r);
    *r = joined;
    return has_changed;
}

static void ranges_pack(const struct ranges *r, struct buf *out) {
    pack_number(out, r->count);
    RANGES_EACH (range, r) {
        const struct claim *c = &range->claim;
        const uint64_t numbers[] = {c->epoch, c->done, c->ballot, (c->is_frozen ? c->span_log + 1 : 0) + FROZEN_STATES * c->course,
                                    c->coordinator};
        pack_number(out, range->last);
        pack_text(out, bytes_str(c->owner.text));
        pack_text(out, claim_moves(c) ? bytes_str(c->to.text) : (struct bytes){0});
        for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(out, numbers[i]);
        if (c->course == COURSE_RETURN) pack_number(out, c->end);
    }
}

static struct claim claim_unpack(struct unpacker *u) {
    struct claim c = {.owner = group_named(unpack_text(u))};
    struct bytes to = unpack_text(u);
    c.to = to.len ? group_named(to) : c.owner;
    c.epoch = unpack_at_most(u, UINT32_MAX);
    c.done = (uint32_t)unpack_at_most(u, NODE_SHARDS_MAX);
    c.ballot = unpack_at_most(u, INT64_MAX);
    unsigned state = (unsigned)unpack_at_most(u, claim_moves(&c) ? FROZEN_STATES * (COURSE_RETURN + 1) - 1 : 0);
    c.is_frozen = state % FROZEN_STATES;
    c.span_log = state % FROZEN_STATES - c.is_frozen;
    c.course = (enum course)(state / FROZEN_STATES);
    c.coordinator = unpack_number(u);
    if (c.course == COURSE_RETURN) c.end = (uint32_t)unpack_at_most(u, NODE_SHARDS_MAX - 1);
    if (!*c.owner.text || !*c.to.text) unpack_fail(u);
    return c;
}

static void ranges_unpack(struct unpacker *u, struct ranges *out) {
    unsigned next = 0;
    for (size_t left = unpack_count(u); left && !u->bad; left--) {
        unsigned last = (unsigned)unpack_at_most(u, SLOTS - 1);
        struct claim claim = claim_unpack(u);
        if (last < next) unpack_fail(u);
        if (!u->bad) ranges_append(out, last, &claim);
        next = last + 1;
    }
    if (next && next != SLOTS) unpack_fail(u);
}

/* --------------------------------------------------------------------- maps */

void map_fini(struct map *m) {
    ranges_fini(&m->claims);
    ranges_fini(&m->plan.targets);
    buf_fini(&m->plan.drained);
    *m = (struct map){0};
}

static int plan_compare(const struct plan *a, const struct plan *b) {
    int order = a->stamp != b->stamp ? order_of(a->stamp, b->stamp) : order_of(a->limit, b->limit);
    if (!order) order = order_of(a->targets.count, b->targets.count);
    for (size_t i = 0; !order && i < a->targets.count; i++) {
        const struct slot_range *x = &a->targets.at[i], *y = &b->targets.at[i];
        order = x->last != y->last ? order_of(x->last, y->last) : claim_compare(&x->claim, &y->claim);
    }
    if (!order) order = order_of(a->drained.len, b->drained.len);
    return order || !a->drained.len ? order : memcmp(a->drained.data, b->drained.data, a->drained.len);
}

bool map_join(struct map *m, const struct map *other) {
    if (!other->founded || (m->founded && m->founded < other->founded)) return false;
    bool is_replaced = m->founded != other->founded, has_new_plan = is_replaced || plan_compare(&other->plan, &m->plan) > 0;
    m->founded = other->founded;
    if (is_replaced) ranges_replace(&m->claims, &other->claims);
    if (has_new_plan) {
        m->plan.stamp = other->plan.stamp;
        m->plan.limit = other->plan.limit;
        ranges_replace(&m->plan.targets, &other->plan.targets);
        buf_set(&m->plan.drained, buf_bytes(&other->plan.drained));
    }
    return ranges_join(&m->claims, &other->claims) || has_new_plan;
}

bool map_raise(struct map *m, const struct slot_set *slots, const struct claim *claim) {
    struct ranges raised = {0};
    const struct claim bottom = {0};
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        bool has = slot_set_has(slots, slot);
        if (slot == SLOTS - 1 || slot_set_has(slots, slot + 1) != has) ranges_append(&raised, slot, has ? claim : &bottom);
    }
    bool has_changed = ranges_join(&m->claims, &raised);
    ranges_fini(&raised);
    return has_changed;
}

void map_pack(const struct map *m, struct buf *out) {
    if (!m->founded) return;
    pack_number(out, m->founded);
    pack_number(out, m->plan.stamp);
    pack_number(out, m->plan.limit);
    ranges_pack(&m->claims, out);
    ranges_pack(&m->plan.targets, out);
    buf_put_bytes(out, buf_bytes(&m->plan.drained));
}

static void drained_unpack(struct unpacker *u, struct buf *out) {
    struct bytes all = u->rest;
    for (uint64_t left = unpack_at_most(u, GROUPS_MAX); left; left--)
        if (!*group_named(unpack_text(u)).text) unpack_fail(u);
    if (!u->bad && !u->rest.len) buf_put_bytes(out, all);
}

bool map_unpack(struct bytes packed, struct map *out) {
    struct unpacker u = {packed, false};
    struct map m = {0};
    if (packed.len) {
        m.founded = unpack_number(&u);
        m.plan.stamp = unpack_at_most(&u, INT64_MAX);
        m.plan.limit = unpack_number(&u);
        ranges_unpack(&u, &m.claims);
        ranges_unpack(&u, &m.plan.targets);
        if (m.plan.stamp && unpack_more(&u)) drained_unpack(&u, &m.plan.drained);
        if (!m.founded || !m.claims.count || !m.plan.stamp != !m.plan.targets.count || u.rest.len) unpack_fail(&u);
    }
    if (u.bad)
        map_fini(&m);
    else
        *out = m;
    return !u.bad;
}

/* -------------------------------------------------------------------- moves */

bool claim_is_of_move(const struct claim *c, const struct claim *move) {
    return c->epoch == move->epoch && group_is(&c->owner, &move->owner) && group_is(&c->to, &move->to) &&
           (c->course == COURSE_RETURN) == (move->course == COURSE_RETURN);
}

uint32_t claim_shards_held(const struct claim *c, const struct group_id *group, uint32_t shards) {
    uint32_t end = claim_end(c, shards), of_owner = c->done < end ? end - c->done : 0;
    return (group_is(&c->owner, group) ? of_owner : 0) + (group_is(&c->to, group) ? shards - of_owner : 0);
}

/* Every coordinator computes the same claim. So a late claim from a lost coordinator undoes no progress. */
struct claim claim_return(const struct claim *cancelled) {
    return (struct claim){cancelled->to, cancelled->owner, cancelled->epoch + 1, .course = COURSE_RETURN, .end = cancelled->done};
}

void map_slots_of_move(const struct map *m, const struct claim *move, struct slot_set *out) {
    *out = (struct slot_set){0};
    RANGES_EACH (range, &m->claims) {
        if (!claim_is_of_move(&range->claim, move)) continue;
        for (unsigned slot = range->first; slot <= range->last; slot++) slot_set_add(out, slot);
    }
}

const struct claim *map_find_move(const struct map *m, const struct claim *move) {
    RANGES_EACH (range, &m->claims)
        if (claim_is_of_move(&range->claim, move)) return &range->claim;
    return NULL;
}

const struct claim *map_find_ballot(const struct map *m, const struct claim *attempt) {
    RANGES_EACH (range, &m->claims)
        if (range->claim.is_frozen && range->claim.ballot == attempt->ballot && claim_is_of_move(&range->claim, attempt))
            return &range->claim;
    return NULL;
}

const struct claim *map_frozen_for(const struct map *m, const struct group_id *group) {
    RANGES_EACH (range, &m->claims)
        if (range->claim.is_frozen && claim_concerns(&range->claim, group)) return &range->claim;
    return NULL;
}

bool map_end_attempt(struct map *m, const struct claim *attempt, bool commits) {
    const struct claim *frozen = map_find_ballot(m, attempt);
    struct slot_set slots;
    if (!frozen) return false;
    struct claim ended = *frozen;
    ended.is_frozen = false;
    ended.span_log = 0;
    if (commits) ended.done = claim_span_end(frozen);
    map_slots_of_move(m, &ended, &slots);
    return map_raise(m, &slots, &ended);
}

/* ------------------------------------------------------------------- queries */

uint64_t map_epoch(const struct map *m) {
    uint64_t epoch = 0;
    RANGES_EACH (range, &m->claims) epoch = range->claim.epoch > epoch ? range->claim.epoch : epoch;
    return epoch;
}

uint64_t map_weight(const struct map *m) {
    uint64_t weight = m->plan.stamp;
    RANGES_EACH (range, &m->claims)
        weight += (range->last - range->first + 1) * (range->claim.epoch * 2 * NODE_SHARDS_MAX + range->claim.done);
    return weight;
}

size_t groups_add(struct group_id *names, size_t count, const struct group_id *name) {
    size_t at = 0;
    while (at < count && strcmp(names[at].text, name->text) < 0) at++;
    if (count == GROUPS_MAX || (at < count && group_is(&names[at], name))) return count;
    memmove(names + at + 1, names + at, (count - at) * sizeof *names);
    names[at] = *name;
    return count + 1;
}

size_t map_groups(const struct map *m, struct group_id out[GROUPS_MAX]) {
    size_t count = 0;
    RANGES_EACH (range, &m->claims) {
        count = groups_add(out, count, &range->claim.owner);
        count = groups_add(out, count, &range->claim.to);
    }
    return count;
}
