#include "net/routing/cross_group/scan_cursor.h"

#include "net/clients/session.h"
#include "net/routing/cross_group/fan_out.h"
#include "net/routing/forwarding/route.h"

enum { GROUP_AT = 32, DECIDED_AT = 40, AGAIN_AT = 41, STAMP_AT = 42, STAMPS = 2048, MET_MOVES = STAMPS - 1 };
_Static_assert((uint64_t)NODE_SHARDS_MAX *TABLE_TAGS <= UINT64_C(1) << GROUP_AT, "a node's cursors fit");

struct cursor {
    int64_t own, group, stamp;
    bool is_decided, is_again;
};

static struct cursor cursor_of(int64_t n) {
    return (struct cursor){n & UINT32_MAX, n >> GROUP_AT & UINT8_MAX, n >> STAMP_AT, n >> DECIDED_AT & 1, n >> AGAIN_AT & 1};
}

static int64_t number_of(struct cursor c) {
    int64_t flags = (c.is_decided ? INT64_C(1) << DECIDED_AT : 0) | (c.is_again ? INT64_C(1) << AGAIN_AT : 0);
    return c.own | c.group << GROUP_AT | flags | c.stamp << STAMP_AT;
}

/* Returns false for a cursor that this node cannot have issued. The local SCAN handles it. */
static bool read_cursor(const struct call *call, int64_t *out) {
    if (!call->argv[1].len) return *out = 0, true;
    return bytes_to_i64(call->argv[1], out) && *out >= 0 && *out >> STAMP_AT < STAMPS;
}

/* A scan that began with several groups may go on when one has all slots. */
static bool has_groups(const struct session *s, struct cursor c) {
    return fan_out_has_groups(s) || (c.stamp && host_slot_map(s->host) && slot_map_holders(host_slot_map(s->host)).count);
}

bool cursor_leads_away(const struct call *call, enum key_kinds kinds, unsigned *destination, int64_t *own) {
    int64_t number;
    if (!read_cursor(call, &number)) return false;
    struct cursor c = cursor_of(number);
    *destination = DESTINATION_LEADER;
    *own = c.own;
    if (kinds == KEYS_DECIDED || (c.is_decided && kinds == KEYS_BOTH)) return true;
    if (!has_groups(call->session, c)) return false;
    struct holders h = slot_map_holders(host_slot_map(call->session->host));
    *destination = h.groups[(size_t)c.group < h.count ? (size_t)c.group : h.count - 1];
    return true;
}

/* Returns false at the end of the last group. */
static bool step_groups(const struct call *call, bool is_first, struct cursor *c) {
    struct slot_map *slot_map = host_slot_map(call->session->host);
    struct holders h = slot_map_holders(slot_map);
    int64_t stamp = 1 + (int64_t)(h.epoch % (STAMPS - 2));
    if (is_first && !c->stamp) c->stamp = stamp;
    if (slot_map_is_unsettled(slot_map, call->mono_us)) c->stamp = MET_MOVES;
    if (c->own || (size_t)++c->group < h.count) return true;
    bool again = !c->is_again && c->stamp != stamp;
    *c = (struct cursor){.is_again = again, .stamp = again ? stamp : 0};
    return again;
}

void cursor_follow(const struct call *call, enum key_kinds kinds, bool saw_moves, struct buf *reply) {
    struct bytes rest = buf_bytes(reply);
    struct buf changed = {0};
    int64_t number;
    if (reply_is_error(rest) || !read_cursor(call, &number)) return;
    struct cursor c = cursor_of(number);
    reply_take_line(&rest);
    reply_take_line(&rest);
    c.own = reply_take_line(&rest) & UINT32_MAX;
    if (saw_moves) c.stamp = MET_MOVES; /* so the scan goes on, even if one group has all slots by now */
    if (kinds == KEYS_DECIDED || (c.is_decided && kinds == KEYS_BOTH))
        c = (struct cursor){c.own, .is_decided = c.own};
    else if (has_groups(call->session, c) ? !step_groups(call, !number, &c) : !c.own)
        c = (struct cursor){.is_decided = kinds == KEYS_BOTH};
    resp_array(&changed, 2);
    resp_bulk_integer(&changed, number_of(c));
    buf_put_bytes(&changed, rest);
    buf_fini(reply);
    *reply = changed;
}
