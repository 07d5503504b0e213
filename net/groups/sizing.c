/* Slots go by the groups' nominal room first. That plan hardly depends on the data, so repeating a command moves nothing more. If it does
 * not fit, slots go by the room that heavy slots and ghosts leave. Apart from its heavy slots, a group's slots count as evenly filled. */
#include "net/groups/sizing.h"

#include <stdckdint.h>
#include <stdlib.h>

#include "core/minmax.h"

/* The memory of an evicted or spilled string with a TTL (net/docs/memory.md). */
#define GHOST_BYTES 56U
#define INDEX_BYTES 82U
#define DECIDED_STEPS 16U

/* --------------------------------------------------------------------- room */

/* The Raft log and snapshots need room too. Rounding keeps groups equal while they have few decided keys. */
static uint64_t memory_of(const struct capacity *c) {
    uint64_t step = c->maxmemory / DECIDED_STEPS + 1;
    return sub_or_zero(c->maxmemory, c->decided_bytes * 5 / 2 / step * step);
}

static uint64_t maxmemory_of(const struct capacity *c) { return c->maxmemory ? memory_of(c) + c->ssd_bytes / 4 * 3 : SIZING_UNLIMITED; }

/* Returns how much data, in keys of this size, the node can keep ghosts or an index for. */
static uint64_t reach_of(const struct capacity *c, uint64_t bytes_a_key) {
    uint64_t keys = memory_of(c) / 4 * 3 / (c->ssd_bytes ? INDEX_BYTES : GHOST_BYTES), bytes;
    if (!c->maxmemory || !bytes_a_key || ckd_mul(&bytes, keys, bytes_a_key)) return SIZING_UNLIMITED;
    return max_u64(bytes, memory_of(c));
}

/* A node that is down counts with its last announcement. */
static const struct capacity *capacity_in(const struct roster_node *f, const struct group_id *group) {
    return group_is(&f->group, group) && f->announcement.flags & ANNOUNCEMENT_POSTED ? &f->announcement.capacity : NULL;
}

/* A node that cannot evict holds all values, so the smallest of these sets the room. If all nodes evict, the largest does. */
static void measure_group(const struct overview *o, const struct group_line *l, struct group_size *s) {
    uint64_t smallest = SIZING_UNLIMITED, largest = 0;
    s->evicts = true;
    ROSTER_EACH (f, &o->nodes) {
        const struct capacity *c = capacity_in(f, &l->name);
        if (!c) continue;
        if (!s->fullest || c->bytes > s->fullest->bytes) s->fullest = c;
        if (!c->evicts) smallest = min_u64(smallest, maxmemory_of(c));
        largest = max_u64(largest, maxmemory_of(c));
        s->evicts &= c->evicts;
    }
    s->room = s->nominal_room = s->fullest && s->evicts ? largest : smallest;
    s->bytes = max_u64(s->fullest ? s->fullest->bytes : l->bytes, l->keys); /* the estimate of a few keys may be 0 */
}

/* Returns the bytes of all groups that have keys. */
static uint64_t measure(const struct overview *o, struct group_size *sizes) {
    uint64_t bytes = 0, keys = 0;
    for (size_t i = 0; i < o->count; i++) {
        measure_group(o, &o->lines[i], &sizes[i]);
        bytes += o->lines[i].keys ? sizes[i].bytes : 0;
        keys += o->lines[i].keys;
    }
    for (size_t i = 0; i < o->count && keys; i++) {
        ROSTER_EACH (f, &o->nodes) {
            const struct capacity *c = capacity_in(f, &o->lines[i].name);
            if (c) sizes[i].room = min_u64(sizes[i].room, reach_of(c, bytes / keys));
        }
    }
    return bytes;
}

/* --------------------------------------------------------------- estimating */

/* An announcement may still name a slot that has left. */
static size_t list_heavy(const struct overview *o, const struct group_size *sizes, size_t group, struct heavy_slot *out) {
    const struct capacity *c = sizes[group].fullest;
    size_t count = 0;
    for (size_t i = 0; c && i < c->heavy_count; i++)
        if (claim_concerns(ranges_find(&o->map.claims, c->heavy[i].slot), &o->lines[group].name)) out[count++] = c->heavy[i];
    return count;
}

static size_t target_of(const struct overview *o, unsigned slot) {
    return (size_t)(overview_find(o, &ranges_find(&o->map.plan.targets, slot)->to) - o->lines);
}

static void move_bytes(struct group_size *from, struct group_size *to, uint64_t bytes) {
    from->planned_bytes -= bytes;
    to->planned_bytes += bytes;
}

static void estimate_moves(const struct overview *o, struct group_size *sizes, size_t from, uint32_t shards) {
    struct heavy_slot heavy[HEAVY_SLOTS_MAX];
    uint64_t rest = sizes[from].bytes, parts[GROUPS_MAX] = {0}, all_parts = 0;
    for (size_t i = list_heavy(o, sizes, from, heavy); i--;) {
        move_bytes(&sizes[from], &sizes[target_of(o, heavy[i].slot)], min_u64(heavy[i].bytes, rest));
        rest = sub_or_zero(rest, heavy[i].bytes);
    }
    RANGES_EACH (range, &o->map.claims) {
        uint32_t held = claim_shards_held(&range->claim, &o->lines[from].name, shards);
        for (unsigned slot = range->first; held && slot <= range->last; slot++, all_parts += held) parts[target_of(o, slot)] += held;
    }
    for (size_t to = 0; to < o->count && all_parts; to++)
        move_bytes(&sizes[from], &sizes[to], (uint64_t)((unsigned __int128)rest * parts[to] / all_parts));
}

/* A full cache evicts anyway, so it may take any plan that leaves it as much room. */
static bool may_evict(const struct overview *o, const struct group_size *sizes) {
    unsigned __int128 before = 0, after = 0;
    bool is_full = false;
    for (size_t i = 0; i < o->count; i++) {
        if (sizes[i].takes) after += sizes[i].room;
        if (!o->lines[i].share.slots) continue;
        before += sizes[i].room;
        is_full |= sizes[i].evicts && sizes[i].bytes >= sizes[i].room - sizes[i].room / 8;
    }
    return is_full && after >= before;
}

static const struct group_size *find_overfull(const struct overview *o, struct group_size *sizes, uint32_t shards, bool allows_eviction) {
    for (size_t i = 0; i < o->count; i++) sizes[i].planned_bytes = sizes[i].bytes;
    for (size_t i = 0; i < o->count; i++)
        if (o->lines[i].keys) estimate_moves(o, sizes, i, shards);
    for (const struct group_size *s = sizes; s < sizes + o->count; s++)
        if (s->planned_bytes > max_u64(s->room, s->bytes) && !(s->evicts && allows_eviction)) return s;
    return NULL;
}

/* ----------------------------------------------------------------- planning */

/* A group without a limit counts as the largest other one, doubled until it would hold all data. */
static uint64_t weight_of_unlimited(const struct overview *o, const struct group_size *sizes, uint64_t all_bytes) {
    uint64_t weight = 1;
    for (const struct group_size *s = sizes; s < sizes + o->count; s++)
        if (s->takes && s->nominal_room != SIZING_UNLIMITED) weight = max_u64(weight, s->nominal_room);
    while (weight < all_bytes && weight < UINT64_MAX / 2) weight *= 2;
    return weight;
}

static int heaviest_first(const void *a, const void *b) {
    const struct heavy_slot *x = a, *y = b;
    return x->bytes != y->bytes ? (x->bytes < y->bytes) - (x->bytes > y->bytes) : (x->slot > y->slot) - (x->slot < y->slot);
}

/* Each heavy slot goes to the taker with the most room left, unless its own group has half as much. Subtracts them from `rooms`. */
static size_t pin_heavy(const struct overview *o, const struct group_size *sizes, const struct takers *t, uint64_t *rooms,
                        struct pinned_slot *out) {
    struct heavy_slot *heavy = mem_alloc(o->count * HEAVY_SLOTS_MAX * sizeof *heavy);
    size_t count = 0;
    for (size_t i = 0; i < o->count; i++) count += list_heavy(o, sizes, i, heavy + count);
    qsort(heavy, count, sizeof *heavy, heaviest_first);
    for (size_t i = 0; i < count; i++) {
        const struct group_id *owner = plan_next_owner(ranges_find(&o->map.claims, heavy[i].slot));
        size_t best = 0;
        for (size_t k = 0; k < t->count; k++) best = rooms[k] > rooms[best] ? k : best;
        for (size_t k = 0; k < t->count; k++)
            if (group_is(&t->groups[k], owner) && rooms[k] >= max_u64(heavy[i].bytes, rooms[best] / 2)) best = k;
        out[i] = (struct pinned_slot){heavy[i].slot, best};
        rooms[best] = max_u64(sub_or_zero(rooms[best], heavy[i].bytes), 1);
    }
    mem_free(heavy);
    return count;
}

const struct group_size *sizing_plan(struct overview *o, struct group_size *sizes, uint32_t shards, uint64_t stamp, uint64_t limit) {
    struct group_id names[GROUPS_MAX];
    uint64_t weights[GROUPS_MAX] = {0}, rooms[GROUPS_MAX] = {0}, unlimited = weight_of_unlimited(o, sizes, measure(o, sizes));
    struct takers takers = {names, .weights = weights};
    for (size_t i = 0; i < o->count; i++) {
        if (!sizes[i].takes) continue;
        if (!sizes[i].fullest) takers.weights = NULL;
        weights[takers.count] = max_u64(min_u64(sizes[i].nominal_room, unlimited), 1);
        rooms[takers.count] = max_u64(min_u64(sizes[i].room, unlimited), 1);
        names[takers.count++] = o->lines[i].name;
    }
    plan_rebalance(&o->map, &takers, stamp, limit);
    const struct group_size *overfull = find_overfull(o, sizes, shards, false);
    if (!overfull || !takers.weights) return overfull;
    struct pinned_slot *pins = mem_alloc(o->count * HEAVY_SLOTS_MAX * sizeof *pins);
    takers.pin_count = pin_heavy(o, sizes, &takers, rooms, pins);
    takers.pins = pins;
    takers.weights = rooms;
    plan_rebalance(&o->map, &takers, stamp, limit);
    mem_free(pins);
    return find_overfull(o, sizes, shards, may_evict(o, sizes));
}
