#include "net/groups/roster.h"

#include <stdlib.h>

#include "core/locks.h"
#include "net/node/tier/tier.h"

#define EVERY_US 500000
#define EVERY_US_A_NODE 10000 /* each announcement goes to each node, so large clusters post less often */
#define FRESH_TIMES 4

struct roster {
    struct node *node;
    pthread_mutex_t lock;
    struct waker waker;
    struct announcements last;
};

int64_t roster_every_us(size_t nodes) { return (int64_t)nodes * EVERY_US_A_NODE > EVERY_US ? (int64_t)nodes * EVERY_US_A_NODE : EVERY_US; }

/* ---------------------------------------------------------------- capacity */

#define BYTES_MAX (UINT64_C(1) << 50) /* so that no sum overflows */

struct capacity capacity_of(struct node *node) {
    struct capacity c = {atomic_load(&node->room.most), .decided_bytes = atomic_load(&node->beside_bytes), .evicts = room_evicts(node)};
    uint64_t used = node_mem_about(node), others = c.decided_bytes + atomic_load(&node->memory.log_bytes);
    c.bytes = used > others ? used - others : 0;
    if (node->tier) {
        struct tier_status status;
        tier_status(node->tier, &status);
        c.ssd_bytes = tier_bytes_max(node->tier);
        c.bytes += (uint64_t)status.files.live_bytes;
    }
    return c;
}

static void capacity_pack(const struct capacity *c, struct buf *out) {
    const uint64_t numbers[] = {c->maxmemory, c->ssd_bytes, c->decided_bytes, c->bytes, c->evicts, c->heavy_count};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(out, numbers[i]);
    for (size_t i = 0; i < c->heavy_count; i++) {
        pack_number(out, c->heavy[i].slot);
        pack_number(out, c->heavy[i].bytes);
    }
}

static uint64_t unpack_bytes(struct unpacker *u) {
    uint64_t bytes = unpack_number(u);
    return bytes < BYTES_MAX ? bytes : BYTES_MAX;
}

static void capacity_unpack(struct unpacker *u, struct capacity *out) {
    uint64_t *const sizes[] = {&out->maxmemory, &out->ssd_bytes, &out->decided_bytes, &out->bytes};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) *sizes[i] = unpack_bytes(u);
    out->evicts = unpack_at_most(u, 1);
    out->heavy_count = unpack_at_most(u, HEAVY_SLOTS_MAX);
    for (size_t i = 0; i < out->heavy_count; i++) {
        out->heavy[i].slot = (unsigned)unpack_at_most(u, SLOTS - 1);
        out->heavy[i].bytes = unpack_bytes(u);
    }
}

/* ------------------------------------------------------------ announcements */

void roster_post(struct roster *r, const struct announcement *own) {
    const uint64_t numbers[] = {own->flags,      own->view,    own->group_view, own->map_hash,
                                own->map_weight, own->holders, own->keys,       own->bytes};
    struct buf out = {0};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(&out, numbers[i]);
    for (size_t i = 0; i < ANNOUNCEMENT_BEACON; i++) pack_number(&out, own->beacon[i]);
    pack_text(&out, bytes_str(own->obstacle));
    pack_number(&out, own->quit_count);
    for (size_t i = 0; i < own->quit_count; i++) pack_number(&out, own->quits[i]);
    capacity_pack(&own->capacity, &out);
    profile_pack(&own->profile, &out);
    gossip_announce(node_wide(r->node), TOPIC_GROUPS, buf_bytes(&out));
    buf_fini(&out);
}

static bool announcement_unpack(struct bytes packed, struct announcement *p) {
    struct unpacker u = {packed, false};
    uint64_t *const numbers[] = {&p->view, &p->group_view, &p->map_hash, &p->map_weight, &p->holders, &p->keys, &p->bytes};
    *p = (struct announcement){.flags = (unsigned)unpack_at_most(&u, UINT32_MAX)};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) *numbers[i] = unpack_number(&u);
    for (size_t i = 0; i < ANNOUNCEMENT_BEACON; i++) p->beacon[i] = unpack_number(&u);
    struct bytes obstacle = unpack_text(&u);
    for (size_t i = 0; i < obstacle.len && i < OBSTACLE_BYTES - 1; i++)
        p->obstacle[i] = (char)(obstacle.data[i] < ' ' ? '?' : obstacle.data[i]);
    p->quit_count = unpack_at_most(&u, ANNOUNCEMENT_QUITS);
    for (size_t i = 0; i < p->quit_count; i++) p->quits[i] = unpack_number(&u);
    capacity_unpack(&u, &p->capacity);
    profile_unpack(&u, &p->profile);
    return !u.bad;
}

static void on_announcement(void *roster, uint64_t node, struct bytes packed) {
    struct roster *r = roster;
    struct announcement fresh;
    int64_t now_us = node_now(r->node).mono_us;
    if (!announcement_unpack(packed, &fresh)) return;
    pthread_mutex_lock(&r->lock);
    const struct announced *old = announcements_find(&r->last, node);
    if (!old || ((const struct announcement *)old->content)->flags != fresh.flags || fresh.quit_count) waker_ring(&r->waker);
    announcements_put(&r->last, node, now_us, &fresh, sizeof fresh);
    pthread_mutex_unlock(&r->lock);
}

struct roster *roster_new(struct node *node) {
    struct roster *r = mem_zero(1, sizeof *r);
    r->node = node;
    lock_init(&r->lock, LOCK_ROSTER);
    gossip_on_announcement(node_wide(node), TOPIC_GROUPS, on_announcement, r);
    return r;
}

void roster_free(struct roster *r) {
    gossip_on_announcement(node_wide(r->node), TOPIC_GROUPS, NULL, NULL);
    announcements_expire(&r->last, INT64_MAX, NULL, NULL);
    pthread_mutex_destroy(&r->lock);
    mem_free(r);
}

void roster_wake_by(struct roster *r, struct waker waker) {
    pthread_mutex_lock(&r->lock);
    r->waker = waker;
    pthread_mutex_unlock(&r->lock);
}

/* ------------------------------------------------------------------- queries */

static int by_node(const void *a, const void *b) {
    uint64_t x = ((const struct roster_node *)a)->node, y = ((const struct roster_node *)b)->node;
    return (x > y) - (x < y);
}

static void list_members(struct gossip *mesh, struct roster_nodes *out) {
    struct member_line *members;
    size_t count = gossip_current_members(mesh, &members);
    roster_nodes_fini(out);
    out->at = mem_zero(count, sizeof *out->at);
    for (const struct member_line *m = members; m < members + count; m++) {
        struct roster_node *f = &out->at[out->count++];
        *f = (struct roster_node){m->id.node, group_named(bytes_str(m->group)), .is_self = m == members, .round_trip_us = m->round_trip_us};
        f->is_near = strcmp(m->region, members->region) == 0;
        f->is_up = f->is_self || (m->status == MEMBER_UP && m->connected);
        memcpy(f->address, m->address, sizeof f->address);
    }
    mem_free(members);
    qsort(out->at, out->count, sizeof *out->at, by_node);
}

static bool is_member(const void *nodes, uint64_t node) { return roster_nodes_find(nodes, node); }

void roster_look(struct roster *r, struct roster_nodes *out) {
    list_members(node_wide(r->node), out);
    int64_t oldest_us = node_now(r->node).mono_us - FRESH_TIMES * roster_every_us(out->count);
    pthread_mutex_lock(&r->lock);
    announcements_expire(&r->last, oldest_us, is_member, out);
    for (size_t i = 0; i < r->last.count; i++) {
        const struct announced *a = &r->last.at[i];
        struct roster_node *f = bsearch(&(struct roster_node){.node = a->node}, out->at, out->count, sizeof *f, by_node);
        if (f) f->announcement = *(const struct announcement *)a->content;
        if (f) f->is_reachable = f->is_up && (f->is_self || a->at_us >= oldest_us);
    }
    pthread_mutex_unlock(&r->lock);
}

void roster_nodes_fini(struct roster_nodes *all) {
    mem_free(all->at);
    *all = (struct roster_nodes){0};
}

const struct roster_node *roster_nodes_find(const struct roster_nodes *all, uint64_t node) {
    return all->count ? bsearch(&(struct roster_node){.node = node}, all->at, all->count, sizeof *all->at, by_node) : NULL;
}

uint64_t view_with(uint64_t view, uint64_t node) { return view + rng_mix(&node); }

uint64_t roster_nodes_view(const struct roster_nodes *all, const struct group_id *group) {
    uint64_t view = 0;
    ROSTER_EACH (f, all)
        if (!group || group_is(&f->group, group)) view = view_with(view, f->node);
    return view;
}

size_t roster_nodes_groups(const struct roster_nodes *all, struct group_id out[GROUPS_MAX]) {
    size_t count = 0;
    ROSTER_EACH (f, all)
        if (*f->group.text) count = groups_add(out, count, &f->group);
    return count;
}
