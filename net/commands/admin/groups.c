/* ANNEAL GROUPS, REBALANCE and DRAIN. The latter two only write a plan (net/groups/claims.h), which the groups then follow by themselves. */
#include "core/log.h"
#include "net/clients/session.h"
#include "net/commands/admin/shards.h"
#include "net/engine/audit.h"
#include "net/engine/command.h"
#include "net/groups/group.h"
#include "net/groups/sizing.h"

#define NO_GROUP "this node was started without the option group, so every node holds every key"

/* Returns false after an error. */
static bool look(struct call *call, struct overview *out) {
    struct group_state *g = host_group(call->session->host);
    if (!g) return call_fail(call, "ERR " NO_GROUP);
    overview_take(g, out);
    return true;
}

static void put_number(struct buf *out, const char *name, uint64_t number) { resp_field_integer(out, name, (int64_t)number); }

static void put_members(struct buf *out, const struct overview *o, const struct group_line *l) {
    struct buf line = {0};
    resp_bulk(out, bytes_str("members"));
    resp_array(out, l->nodes);
    ROSTER_EACH (f, &o->nodes) {
        if (!group_is(&f->group, &l->name)) continue;
        const char *state = !f->is_reachable ? "down" : roster_node_has(f, ANNOUNCEMENT_READY) ? "ready" : "not-ready";
        buf_printf(&line, "%016llx %.*s %s", (unsigned long long)f->node, (int)strcspn(f->address, "@"), f->address, state);
        if (*f->announcement.profile.nodename) buf_printf(&line, " %s", f->announcement.profile.nodename);
        resp_bulk(out, buf_bytes(&line));
        line.len = 0;
    }
    buf_fini(&line);
}

static void anneal_groups(struct call *call) {
    struct overview o;
    if (!look(call, &o)) return;
    resp_array(call->out, o.count);
    for (const struct group_line *l = o.lines; l < o.lines + o.count; l++) {
        resp_map(call->out, 11);
        resp_field_str(call->out, "group", l->name.text);
        resp_field_str(call->out, "state", l->state);
        put_number(call->out, "slots", l->share.slots);
        put_number(call->out, "slots-planned", l->share.planned);
        put_number(call->out, "slots-to-give", l->slots_left);
        resp_field_str(call->out, "waits-for", l->obstacle);
        put_number(call->out, "nodes", l->nodes);
        put_number(call->out, "nodes-up", l->nodes_up);
        put_number(call->out, "keys", l->keys);
        put_number(call->out, "used-memory", l->bytes);
        put_members(call->out, &o, l);
    }
    overview_fini(&o);
}

/* -------------------------------------------------------------------- plans */

struct request {
    const struct group_line *drained; /* NULL: REBALANCE */
    int64_t limit;
    bool forces, previews;
};

static bool read_options(struct call *call, size_t at, struct request *r) {
    for (; at < call->argc; at++) {
        if (bytes_is(call->argv[at], "force")) {
            r->forces = true;
        } else if (bytes_is(call->argv[at], "preview")) {
            r->previews = true;
        } else if (!bytes_is(call->argv[at], "limit") || ++at == call->argc) {
            return call_fail(call, ERROR_SYNTAX);
        } else if (!config_read_size(call->argv[at], &r->limit) || r->limit < 1) {
            return call_fail(call, "ERR the limit must be a number of bytes a second above 0, such as 500000 or 20mb");
        }
    }
    return true;
}

/* A stored plan of release 0.2.0 names no drained groups. An empty group then counts as drained if it has a node that is older than the plan. */
static bool was_drained(const struct overview *o, const struct group_line *l) {
    if (l->share.planned || !l->nodes) return false;
    if (o->map.plan.drained.len) return plan_has_drained(&o->map, &l->name);
    ROSTER_EACH (f, &o->nodes)
        if (group_is(&f->group, &l->name) && f->announcement.beacon[0] < o->map.plan.stamp) return true;
    return l->share.slots;
}

/* DRAIN gives slots to an already drained group only if no other is left. Returns false if no group can take them. */
static bool choose_takers(const struct overview *o, const struct group_line *drained, struct group_size *sizes) {
    bool has_taker = false;
    for (int takes_any = !drained; takes_any < 2 && !has_taker; takes_any++) {
        for (const struct group_line *l = o->lines; l < o->lines + o->count; l++) {
            bool is_there = l->nodes_up || l->share.slots || l->share.arriving;
            sizes[l - o->lines].takes = l != drained && is_there && (takes_any || !was_drained(o, l));
            has_taker |= sizes[l - o->lines].takes;
        }
    }
    return has_taker;
}

static void remember_drained(struct overview *o, const struct group_line *drained) {
    struct group_id names[GROUPS_MAX];
    size_t count = 0;
    for (const struct group_line *l = o->lines; l < o->lines + o->count; l++)
        if ((drained && l == drained) || was_drained(o, l)) names[count++] = l->name;
    plan_set_drained(&o->map, names, count);
}

static bool may_move(const struct overview *o, const struct group_size *sizes, bool needs_rooms, struct buf *why) {
    for (const struct group_line *l = o->lines; l < o->lines + o->count; l++) {
        struct share will = plan_share(&o->map, &l->name);
        bool changes = will.planned != will.slots || will.arriving || will.leaving;
        if (changes && !l->nodes_up)
            return BUF_FAIL(why, "this node reaches no node of the group '%s', whose slots would change; start its nodes first",
                            l->name.text);
        if (needs_rooms && (changes || will.planned) && !sizes[l - o->lines].fullest)
            return BUF_FAIL(why, "the group '%s' has not announced its room; try again when it is up, or add FORCE", l->name.text);
    }
    return true;
}

/* A node that is down counts with its last announcement. */
static bool loses_persistence(const struct overview *o, const struct group_id *from, const struct group_id *to) {
    bool persists = false;
    ROSTER_EACH (f, &o->nodes) {
        if (group_is(&f->group, to) && !(f->announcement.flags & ANNOUNCEMENT_VOLATILE)) return false;
        persists |= group_is(&f->group, from) && (f->announcement.flags & ANNOUNCEMENT_PERSISTS);
    }
    return persists;
}

static bool keeps_persistence(const struct overview *o, struct buf *why) {
    struct slot_set slots;
    for (const struct group_line *from = o->lines; from < o->lines + o->count; from++) {
        for (const struct group_line *to = o->lines; to < o->lines + o->count; to++) {
            if (!to->nodes || !loses_persistence(o, &from->name, &to->name)) continue;
            if (!plan_slots_to_give(&o->map, &from->name, &to->name, &slots)) continue;
            return BUF_FAIL(why,
                            "the group '%s' persists its keys, and '%s' would keep them only in memory; give its nodes save, appendonly "
                            "or object-store, or add FORCE",
                            from->name.text, to->name.text);
        }
    }
    return true;
}

static void put_overflow(const struct group_line *l, const struct group_size *s, struct buf *why) {
    buf_printf(why,
               "the plan does not fit: the group '%s' would hold %.1f MB, and has room for %.1f MB. Raise its maxmemory or add a group; "
               "PREVIEW shows all groups. With FORCE, %s",
               l->name.text, (double)s->planned_bytes / (1 << 20), (double)s->room / (1 << 20),
               s->evicts ? "it evicts keys" : "it fills up and the migration may pause");
}

static unsigned slots_to_move(const struct call *call, const struct overview *o) {
    unsigned left = 0;
    for (size_t i = 0; i < o->count; i++) left += plan_slots_left(&o->map, &o->lines[i].name, call->node->shard_count);
    return left;
}

/* This node's own announcement may be old. */
static void sum_cross_slot(const struct call *call, const struct overview *o, struct buf *out) {
    struct buf sums = {0};
    struct profile own;
    profile_of(call->session->host, &own);
    ROSTER_EACH (f, &o->nodes) profile_add_cross_slot(f->is_self ? &own : &f->announcement.profile, &sums);
    profile_put_cross_slot(&sums, out);
}

/* The caller appends the groups. */
static void begin_preview(struct buf *out, unsigned slots, struct bytes refusal, struct bytes cross_slot, size_t groups) {
    resp_map(out, 4);
    put_number(out, "slots-to-move", slots);
    resp_field(out, "refusal", refusal);
    resp_field(out, "cross-slot", cross_slot);
    resp_bulk(out, bytes_str("groups"));
    resp_array(out, groups);
}

static void put_size(struct buf *out, const struct overview *o, const struct group_line *l, const struct group_size *s) {
    resp_map(out, 6);
    resp_field_str(out, "group", l->name.text);
    put_number(out, "slots", l->share.slots);
    put_number(out, "slots-planned", plan_share(&o->map, &l->name).planned);
    put_number(out, "bytes", s->bytes);
    put_number(out, "bytes-planned", s->planned_bytes);
    resp_bulk(out, bytes_str("room"));
    if (s->fullest)
        resp_integer(out, s->room > INT64_MAX ? -1 : (int64_t)s->room);
    else
        resp_null(out);
}

static void preview_without_groups(struct call *call) {
    struct survey s;
    struct buf sums = {0}, cross_slot = {0};
    if (!survey(call, &s)) return;
    for (size_t i = 0; i < s.count; i++) profile_add_cross_slot(&s.nodes[i].profile, &sums);
    profile_put_cross_slot(&sums, &cross_slot);
    begin_preview(call->out, 0, bytes_str(NO_GROUP), buf_bytes(&cross_slot), 0);
    buf_fini(&cross_slot);
    buf_fini(&s.list);
}

static void start(struct call *call, const struct overview *o, struct bytes cross_slot) {
    unsigned left = slots_to_move(call, o);
    size_t count = 0;
    for (size_t i = 0; i < o->count; i++) count += plan_share(&o->map, &o->lines[i].name).planned > 0;
    grouped_learn_map(host_group(call->session->host), &o->map);
    log_line(LOG_NOTICE, "groups: %u slots are to move; groups that will share all slots: %zu", left, count);
    if (left && cross_slot.len)
        log_line(LOG_WARNING,
                 "groups: clients have sent commands with keys in several slots, which get CROSSSLOT when these are in different "
                 "groups: %.*s. Give such keys one hash tag, or send ANNEAL REBALANCE CANCEL",
                 (int)cross_slot.len, (const char *)cross_slot.data);
    resp_integer(call->out, left);
}

static void spread(struct call *call, struct overview *o, const struct request *r) {
    struct group_size sizes[GROUPS_MAX] = {0};
    struct buf refusal = {0}, cross_slot = {0};
    if (!o->map.founded || !choose_takers(o, r->drained, sizes)) {
        resp_error(call->out,
                   o->map.founded ? "ERR no other group is up that could take the slots" : "ERR no group has slots yet; the log says why");
        return;
    }
    remember_drained(o, r->drained);
    const struct group_size *overfull = sizing_plan(o, sizes, call->node->shard_count, (uint64_t)call->now_ms, (uint64_t)r->limit);
    if (may_move(o, sizes, !r->forces, &refusal) && !r->forces && keeps_persistence(o, &refusal) && overfull)
        put_overflow(&o->lines[overfull - sizes], overfull, &refusal);
    sum_cross_slot(call, o, &cross_slot);
    if (r->previews) {
        begin_preview(call->out, slots_to_move(call, o), buf_bytes(&refusal), buf_bytes(&cross_slot), o->count);
        for (size_t i = 0; i < o->count; i++) put_size(call->out, o, &o->lines[i], &sizes[i]);
    } else if (refusal.len) {
        buf_printf(call->out, "-ERR %.*s\r\n", (int)refusal.len, (const char *)refusal.data);
    } else {
        start(call, o, buf_bytes(&cross_slot));
    }
    buf_fini(&refusal);
    buf_fini(&cross_slot);
}

static void cancel(struct call *call, struct overview *o, const struct request *r) {
    if (plan_is_reached(&o->map)) {
        resp_error(call->out, "ERR this node knows of no plan that is running");
    } else {
        remember_drained(o, NULL);
        unsigned moving = plan_cancel(&o->map, call->node->shard_count, (uint64_t)call->now_ms, (uint64_t)r->limit);
        grouped_learn_map(host_group(call->session->host), &o->map);
        log_line(LOG_NOTICE, "groups: the plan is cancelled; %u slots that have moved in part are to return", moving);
        resp_integer(call->out, moving);
    }
}

static void anneal_rebalance(struct call *call) {
    struct overview o;
    struct request r = {0};
    bool cancels = call->argc > 2 && bytes_is(call->argv[2], "cancel");
    if (!read_options(call, cancels ? 3 : 2, &r)) return;
    if (cancels && (r.previews || r.forces)) {
        reply_syntax(call);
    } else if (r.previews && !host_group(call->session->host)) {
        preview_without_groups(call);
    } else if (look(call, &o)) {
        (cancels ? cancel : spread)(call, &o, &r);
        overview_fini(&o);
    }
}

static void anneal_drain(struct call *call) {
    struct overview o;
    struct group_id name = group_named(call->argv[2]);
    struct request r = {0};
    if (!read_options(call, 3, &r) || !look(call, &o)) return;
    r.drained = overview_find(&o, &name);
    if (r.drained)
        spread(call, &o, &r);
    else
        resp_error(call->out, "ERR no such group; ANNEAL GROUPS lists them");
    overview_fini(&o);
}

#define GROUPS (COMMAND_READ | COMMAND_ALONE | COMMAND_CLIENT)
#define OF_OPERATORS "-readonly @admin @dangerous"

static const struct command rows[] = {
    {"anneal|groups", anneal_groups, 2, GROUPS | COMMAND_LOADING, NO_KEYS, "", "", "1.0.0", "O(N) for N nodes",
     "List the groups with their slots, and how far these have moved", .on_leaf = ON_LEAF_REFUSED},
    {"anneal|rebalance", anneal_rebalance, -2, GROUPS, NO_KEYS, OF_OPERATORS, "[CANCEL] [LIMIT bytes-per-second] [FORCE] [PREVIEW]",
     "1.0.0", "O(N) for N nodes", "Begin to spread the slots over all groups by their room, or cancel a plan; returns how many will move",
     .on_leaf = ON_LEAF_REFUSED, .audit = secret_hidden},
    {"anneal|drain", anneal_drain, -3, GROUPS, NO_KEYS, OF_OPERATORS, "group [LIMIT bytes-per-second] [FORCE] [PREVIEW]", "1.0.0",
     "O(N) for N nodes", "Begin to move all slots of a group to the others; returns how many will move", .on_leaf = ON_LEAF_REFUSED,
     .audit = secret_hidden},
};
COMMAND_TABLE(groups_commands, "cluster", rows);
