#include "net/groups/plan.h"

#define NOBODY UINT8_MAX
_Static_assert(GROUPS_MAX < NOBODY, "a byte names a group");

void plan_initial(const struct group_id *groups, size_t count, uint64_t stamp, struct map *out) {
    *out = (struct map){.founded = stamp};
    for (size_t i = 0; i < count; i++)
        ranges_append(&out->claims, (unsigned)((i + 1) * SLOTS / count - 1), &(struct claim){groups[i], groups[i], .epoch = 1});
}

/* ---------------------------------------------------------------- spreading */

static uint8_t index_of(const struct group_id *groups, size_t count, const struct group_id *name) {
    for (size_t i = 0; i < count; i++)
        if (group_is(&groups[i], name)) return (uint8_t)i;
    return NOBODY;
}

/* The slots that rounding leaves go to the largest remainders, and among equal ones to the groups that already have the most slots. */
static void set_quotas(const struct takers *t, const unsigned *has, unsigned *quotas) {
    unsigned __int128 sum = 0, rests[GROUPS_MAX];
    size_t left = SLOTS;
    for (size_t i = 0; i < t->count; i++) sum += t->weights ? t->weights[i] : 1;
    for (size_t i = 0; i < t->count; i++) {
        unsigned __int128 share = (unsigned __int128)SLOTS * (t->weights ? t->weights[i] : 1);
        quotas[i] = (unsigned)(share / sum);
        rests[i] = share % sum;
        left -= quotas[i];
    }
    for (size_t i = 0; i < t->count; i++) {
        size_t rank = 0;
        for (size_t k = 0; k < t->count; k++)
            rank += rests[k] != rests[i] ? rests[k] > rests[i] : has[k] != has[i] ? has[k] > has[i] : k < i;
        quotas[i] += rank < left;
    }
}

struct spread {
    unsigned has[NOBODY + 1], quotas[NOBODY + 1];
    uint8_t holders[SLOTS];
    struct slot_set pinned;
};

static bool is_spare(const struct spread *s, unsigned slot) {
    return s->has[s->holders[slot]] > s->quotas[s->holders[slot]] && !slot_set_has(&s->pinned, slot);
}

static void assign(struct spread *s, unsigned slot, uint8_t taker) {
    s->has[s->holders[slot]]--;
    s->has[s->holders[slot] = taker]++;
}

static void begin_plan(struct map *m, uint64_t stamp, uint64_t limit) {
    m->plan.limit = limit;
    ranges_fini(&m->plan.targets);
    m->plan.stamp = stamp > m->plan.stamp ? stamp : m->plan.stamp + 1;
}

static void append_target(struct map *m, unsigned last, const struct group_id *group) {
    ranges_append(&m->plan.targets, last, &(struct claim){*group, *group, .epoch = 0});
}

void plan_rebalance(struct map *m, const struct takers *t, uint64_t stamp, uint64_t limit) {
    struct spread s = {0};
    uint8_t taker = 0;
    RANGES_EACH (range, &m->claims) {
        uint8_t holder = index_of(t->groups, t->count, plan_next_owner(&range->claim));
        memset(s.holders + range->first, holder, range->last - range->first + 1);
        s.has[holder] += range->last - range->first + 1;
    }
    set_quotas(t, s.has, s.quotas);
    for (size_t i = 0; i < t->pin_count; i++) {
        assign(&s, t->pins[i].slot, (uint8_t)t->pins[i].taker);
        slot_set_add(&s.pinned, t->pins[i].slot);
    }
    RANGES_EACH (range, &m->claims) {
        uint8_t owner = index_of(t->groups, t->count, &range->claim.owner);
        for (unsigned slot = range->first; slot <= range->last && s.has[owner] < s.quotas[owner]; slot++)
            if (is_spare(&s, slot)) assign(&s, slot, owner);
    }
    for (unsigned slot = SLOTS; slot--;) {
        if (!is_spare(&s, slot)) continue;
        while (s.has[taker] >= s.quotas[taker]) taker++;
        assign(&s, slot, taker);
    }
    begin_plan(m, stamp, limit);
    for (unsigned slot = 0; slot < SLOTS; slot++)
        if (slot == SLOTS - 1 || s.holders[slot + 1] != s.holders[slot]) append_target(m, slot, &t->groups[s.holders[slot]]);
}

unsigned plan_cancel(struct map *m, uint32_t shards, uint64_t stamp, uint64_t limit) {
    unsigned moving = 0;
    begin_plan(m, stamp, limit);
    RANGES_EACH (range, &m->claims) {
        const struct claim *c = &range->claim;
        bool is_complete = c->course == COURSE_FORWARD && c->done >= shards;
        append_target(m, range->last, c->course == COURSE_RETURN || is_complete ? &c->to : &c->owner);
        if (claim_moves(c) && !is_complete) moving += range->last - range->first + 1;
    }
    return moving;
}

void plan_set_drained(struct map *m, const struct group_id *groups, size_t count) {
    m->plan.drained.len = 0;
    pack_number(&m->plan.drained, count);
    for (size_t i = 0; i < count; i++) pack_text(&m->plan.drained, bytes_str(groups[i].text));
}

bool plan_has_drained(const struct map *m, const struct group_id *group) {
    struct unpacker u = {buf_bytes(&m->plan.drained), false};
    for (size_t left = unpack_count(&u); left; left--)
        if (bytes_equal(unpack_text(&u), bytes_str(group->text))) return true;
    return false;
}

/* ---------------------------------------------------------------- following */

/* A range of slots with one claim and one planned owner. */
struct stretch {
    unsigned first, end;
    const struct claim *claim;
    const struct group_id *wish;
    size_t claims_at, targets_at;
};

/* Begin with {0}. */
static bool next_stretch(const struct map *m, struct stretch *s) {
    if (!m->founded || s->end == SLOTS) return false;
    const struct slot_range *claim = &m->claims.at[s->claims_at], *wish = m->plan.stamp ? &m->plan.targets.at[s->targets_at] : claim;
    s->first = s->end;
    s->end = (claim->last < wish->last ? claim->last : wish->last) + 1;
    s->claim = &claim->claim;
    s->wish = &wish->claim.to;
    s->claims_at += claim->last < s->end;
    s->targets_at += wish->last < s->end;
    return true;
}

static bool is_to_give(const struct stretch *s, const struct group_id *from) {
    return group_is(&s->claim->owner, from) && !claim_moves(s->claim) && !group_is(s->wish, from);
}

bool plan_next_move(const struct map *m, const struct group_id *from, uint64_t draw, struct group_id *to) {
    size_t count = 0;
    for (struct stretch s = {0}; next_stretch(m, &s);) count += is_to_give(&s, from);
    if (!count) return false;
    draw %= count;
    for (struct stretch s = {0}; next_stretch(m, &s);)
        if (is_to_give(&s, from) && !draw--) *to = *s.wish;
    return true;
}

bool plan_slots_to_give(const struct map *m, const struct group_id *from, const struct group_id *to, struct slot_set *slots) {
    *slots = (struct slot_set){0};
    for (struct stretch s = {0}; next_stretch(m, &s);) {
        if (!is_to_give(&s, from) || !group_is(s.wish, to)) continue;
        for (unsigned slot = s.first; slot < s.end; slot++) slot_set_add(slots, slot);
    }
    return slot_set_count(slots);
}

unsigned plan_slots_wanted(const struct map *m, const struct claim *move) {
    unsigned count = 0;
    for (struct stretch s = {0}; next_stretch(m, &s);)
        if (claim_is_of_move(s.claim, move) && group_is(s.wish, &move->to)) count += s.end - s.first;
    return count;
}

struct share plan_share(const struct map *m, const struct group_id *group) {
    struct share share = {0};
    for (struct stretch s = {0}; next_stretch(m, &s);) {
        unsigned count = s.end - s.first;
        if (group_is(&s.claim->owner, group)) share.slots += count;
        if (group_is(s.wish, group)) share.planned += count;
        if (claim_moves(s.claim) && group_is(&s.claim->owner, group)) share.leaving += count;
        if (claim_moves(s.claim) && group_is(&s.claim->to, group)) share.arriving += count;
    }
    return share;
}

/* The end of a move counts as one more shard. */
unsigned plan_slots_left(const struct map *m, const struct group_id *group, uint32_t shards) {
    uint64_t steps = shards + 1, left = 0;
    for (struct stretch s = {0}; next_stretch(m, &s);) {
        const struct claim *c = s.claim;
        if (claim_moves(c) && group_is(&c->owner, group)) left += (s.end - s.first) * (uint64_t)(claim_shards_held(c, group, shards) + 1);
        if (group_is(&c->to, group) && !group_is(s.wish, group)) left += (s.end - s.first) * steps;
    }
    return (unsigned)((left + steps - 1) / steps);
}

bool plan_is_reached(const struct map *m) {
    for (struct stretch s = {0}; next_stretch(m, &s);)
        if (claim_moves(s.claim) || !group_is(s.wish, &s.claim->owner)) return false;
    return true;
}
