/* How a node becomes a member of the Raft group, and leaves it.
 *
 *              founders have met             all have promised the same
 *     SPARE ------------------------> FOUNDING -------------------------> MEMBER
 *       |  ^                             |                                 ^  |
 *       |  +------ with a new id --------+---------------------------------|--+ removed, or another lineage takes over
 *       +------------------------ a leader sends it entries ---------------+
 *
 * Two groups with a common node must never both begin. So a lineage is named after the ids of its founders, each id promises once, on the
 * disk, and the lineage begins when all have promised. A node that has ever seen a lineage founds none: if the voters are lost, an operator
 * must say so.
 *
 * Nodes that are partitioned from all voters can still found a second lineage. Its leader and the first one are **rivals**. The younger
 * lineage gives way if that loses nothing. Otherwise both keep their keys until an operator recovers one. */
#include "core/log.h"
#include "core/minmax.h"
#include "lattice/values/hash.h"
#include "net/decided/raft/state.h"

#define LISTEN_MS (3 * VOTER_ANNOUNCE_EVERY_MS)
#define REMOVED_MS 3000  /* an announcement from before this node was added may still be in flight */
#define GIVE_WAY_MS 2000 /* the last writes are applied and counted by then */
#define FIRST_INDEX 2    /* the index of the founders' empty snapshot. The library sends no snapshot with index 1 */

static void draw_id(struct voter *v) {
    v->raft_log.id = v->config.clock.entropy(v->config.clock.self) | 1;
    v->member.drawn_ms = (uint64_t)gossip_now(v->config.group, v->config.clock.now(v->config.clock.self)).wall_ms & INT64_MAX;
    v->member.listens_us = v->member.removed_us = 0;
}

static void end_epoch(struct voter *v) {
    consensus_stop(v);
    snapshots_forget(v);
    v->epoch++;
    v->commit = v->raft_log.snapshot.index;
    v->disk.sets_aside |= v->member.is_damaged;
    v->member.is_damaged = false;
    storage_rewrite(v);
}

static void empty_raft_log(struct voter *v, enum raft_log_stage stage, struct lineage lineage) {
    uint64_t id = v->raft_log.id;
    raft_log_fini(&v->raft_log);
    v->raft_log = (struct raft_log){.stage = stage, .id = id, .lineage = lineage};
    end_epoch(v);
}

static void become_spare(struct voter *v, struct lineage known) {
    draw_id(v);
    empty_raft_log(v, RAFT_LOG_SPARE, known);
}

void membership_begin(struct voter *v, bool is_damaged) {
    v->member.is_damaged = is_damaged;
    if (is_damaged) v->raft_log.stage = RAFT_LOG_SPARE;
    if (v->raft_log.stage == RAFT_LOG_SPARE) draw_id(v);
    if (v->raft_log.stage != RAFT_LOG_SPARE) storage_rewrite(v);
    v->commit = v->raft_log.snapshot.index;
}

void membership_invited(struct voter *v, struct lineage lineage) {
    log_line(LOG_NOTICE, "voter: this node is added, and gets the decided keys from the leader");
    empty_raft_log(v, RAFT_LOG_MEMBER, lineage);
}

/* ----------------------------------------------------------------- founding */

static void promise_to(struct voter *v, struct lineage lineage, const struct membership *membership) {
    empty_raft_log(v, RAFT_LOG_FOUNDING, lineage);
    raft_log_restart(&v->raft_log, &(struct raft_log_snapshot){FIRST_INDEX, 1, FIRST_INDEX, *membership, NULL});
    v->raft_log.term = 1;
}

/* Announcements are never reordered. So a founder that announces another id after this check has given up the one in `membership`. */
static bool reaches_all(const struct voter *v, const struct membership *membership) {
    struct voter_announcement b;
    for (const struct raft_member *member = membership->at; member < membership->at + membership->count; member++)
        if (!voter_table_get(v->config.voter_table, member->node, &b) || b.id != member->id) return false;
    return true;
}

/* A founder that reached only some of the nodes may have named this one. It cannot withdraw its promise, and would wait for ever. */
static bool joins_founders(struct voter *v) {
    uint64_t nodes[GOSSIP_LINKS];
    struct voter_announcement b;
    for (size_t i = 0, count = voter_table_nodes(v->config.voter_table, nodes); i < count; i++) {
        if (!voter_table_get(v->config.voter_table, nodes[i], &b) || b.role != VOTER_FOUNDING) continue;
        if (!membership_find(&b.membership, v->raft_log.id) || !reaches_all(v, &b.membership)) continue;
        promise_to(v, b.lineage, &b.membership);
        return true;
    }
    return false;
}

static void promise(struct voter *v) {
    uint64_t nodes[GOSSIP_LINKS];
    struct membership first = {0};
    struct lineage lineage = {0};
    struct buf packed = {0};
    struct voter_announcement b;
    for (size_t i = 0, count = voter_table_nodes(v->config.voter_table, nodes); i < count && first.count < v->config.founders; i++) {
        if (!voter_table_get(v->config.voter_table, nodes[i], &b) || b.role > VOTER_FOUNDING || membership_find(&first, b.id)) return;
        first.at[first.count++] = (struct raft_member){b.id, nodes[i], true};
        if (b.drawn_ms > lineage.born_ms) lineage.born_ms = b.drawn_ms;
    }
    if (first.count < v->config.founders || !membership_find(&first, v->raft_log.id)) return;
    membership_pack(&packed, &first);
    lineage.id = hash_content(buf_bytes(&packed), 0) | 1;
    buf_fini(&packed);
    promise_to(v, lineage, &first);
}

static void await_founders(struct voter *v) {
    const struct raft_log *l = &v->raft_log;
    struct lineage known = voter_table_lineage(v->config.voter_table);
    size_t promised = 0;
    bool is_void = known.id;
    struct voter_announcement b;
    for (const struct raft_member *member = l->snapshot.membership.at; member < l->snapshot.membership.at + l->snapshot.membership.count;
         member++) {
        if (!voter_table_get(v->config.voter_table, member->node, &b)) continue;
        promised += b.id == member->id && b.role == VOTER_FOUNDING && lineage_is_same(b.lineage, l->lineage);
        is_void |= b.id != member->id || (b.lineage.id && !lineage_is_same(b.lineage, l->lineage));
    }
    if (promised == l->snapshot.membership.count || lineage_is_same(known, l->lineage)) {
        log_line(LOG_NOTICE, "voter: the first %zu voters are connected, and are electing a leader", l->snapshot.membership.count);
        v->raft_log.stage = RAFT_LOG_MEMBER;
        end_epoch(v);
    } else if (is_void) {
        become_spare(v, known);
    }
}

/* The first node that gets a group is alone in the mesh, but not in its cluster. The nodes of `join` may be about to answer. */
static bool is_alone(struct voter *v) {
    if (gossip_join_state(v->config.group).given) return false;
    return gossip_members(v->config.gossip, NULL, 0) == 1 && gossip_members(v->config.group, NULL, 0) == 1;
}

static bool reaches_member(struct gossip *g) {
    struct member_line *roll;
    size_t up = 0;
    for (size_t i = gossip_current_members(g, &roll); i--;) up += roll[i].status == MEMBER_UP && roll[i].connected;
    mem_free(roll);
    return up;
}

/* Existing voters may be at the addresses of `join` that have not answered. */
static bool is_partitioned(struct voter *v) {
    return gossip_join_state(v->config.group).given && !reaches_member(v->config.gossip) && !reaches_member(v->config.group);
}

static void listen_as_spare(struct voter *v, bool has_joined) {
    struct lineage known = voter_table_lineage(v->config.voter_table);
    if (v->member.is_damaged) return; /* the file stays until this node is added or recovered */
    if (lineage_is_younger(known, v->raft_log.lineage)) empty_raft_log(v, RAFT_LOG_SPARE, known);
    if (v->raft_log.lineage.id || !has_joined) return;
    if (!v->member.listens_us || is_partitioned(v)) v->member.listens_us = v->now_us;
    bool has_listened = v->now_us - v->member.listens_us >= LISTEN_MS * MS || is_alone(v);
    if (has_listened && !gossip_awaits_cluster(v->config.group) && !joins_founders(v)) promise(v);
}

/* ------------------------------------------------------------------- ending */

/* A leader of an earlier term may not know that this node was added. The node's own term says nothing: a voter that was removed without knowing calls one
 * election after the other. */
static uint64_t term_of_last_entry(const struct raft_log *l) { return raft_log_last(l) ? raft_log_term_at(l, raft_log_last(l)) : l->term; }

static void follow_leader(struct voter *v) {
    uint64_t node;
    struct voter_announcement b;
    bool leads = voter_table_leader(v->config.voter_table, &node, &b), is_ours = leads && lineage_is_same(b.lineage, v->raft_log.lineage);
    if (!is_ours || !b.is_committed || b.term < term_of_last_entry(&v->raft_log) || membership_find(&b.membership, v->raft_log.id))
        v->member.removed_us = 0;
    else if (!v->member.removed_us)
        v->member.removed_us = v->now_us;
    if (leads && voter_replaces(&b, v->raft_log.lineage)) {
        log_line(
            LOG_WARNING,
            "voter: other voters have formed a new Raft cluster without this node. Its decided keys are now in %s, and ANNEAL VOTER ADD "
            "gives it a vote again",
            RAFT_LOG_FILE_ASIDE);
        v->disk.sets_aside = true;
        become_spare(v, b.lineage);
    } else if (v->member.removed_us && v->now_us - v->member.removed_us >= REMOVED_MS * MS) {
        log_line(LOG_NOTICE, "voter: this node was removed, and drops its copy of the decided keys");
        become_spare(v, b.lineage);
    }
}

static bool has_keys(const struct summary *summary) {
    for (size_t i = 0; i < DATABASES_MAX; i++)
        if (summary->databases[i].keys) return true;
    return false;
}

/* A voter that has restarted counts its keys only once it knows what is committed. A restore takes the youngest lineage of the store, so
 * one with a backup must be replaced by a recovery. */
static bool has_nothing_to_lose(const struct voter *v) {
    bool has_counted = v->announced.rule_index && (v->commit > v->raft_log.snapshot.index || v->commit == raft_log_last(&v->raft_log));
    return has_counted && !has_keys(&v->announced.summary) && !v->config.has_backup;
}

static void watch_rival(struct voter *v) {
    struct voter_announcement b;
    uint64_t node = v->raft_log.stage == RAFT_LOG_MEMBER ? voter_table_rival(v->config.voter_table, &b) : 0;
    bool is_younger = node && lineage_is_younger(v->raft_log.lineage, b.lineage);
    if (node && !v->rival.node)
        log_line(LOG_WARNING,
                 "voter: split brain: node %016llx leads a separate set of voters. If writes to decided keys keep failing, "
                 "send ANNEAL VOTER RECOVER to the leader whose keys must stay",
                 (unsigned long long)node);
    v->rival.node = node;
    v->rival.stops_writes = is_younger || (node && has_keys(&b.summary));
    if (!is_younger || !has_nothing_to_lose(v)) {
        v->rival.kept_us = v->now_us;
    } else if (v->now_us - v->rival.kept_us >= GIVE_WAY_MS * MS) {
        log_line(LOG_NOTICE, "voter: this node has no decided keys, and becomes a spare of the earlier voters");
        v->disk.sets_aside = true;
        become_spare(v, b.lineage);
    }
}

/* The Raft log stays, with entries that may never have been committed. One more entry leaves this node as the only voter. */
static void recover(struct voter *v) {
    struct raft_log *l = &v->raft_log;
    struct voter_announcement rival;
    uint64_t known_ms = max_u64(voter_table_lineage(v->config.voter_table).born_ms, l->lineage.born_ms);
    if (voter_table_rival(v->config.voter_table, &rival)) known_ms = max_u64(known_ms, rival.lineage.born_ms);
    draw_id(v);
    struct membership alone = {1, {{l->id, v->node, true}}};
    if (!l->snapshot.index) raft_log_restart(l, &(struct raft_log_snapshot){FIRST_INDEX, 1, FIRST_INDEX, alone, NULL});
    l->stage = RAFT_LOG_MEMBER;
    l->lineage = (struct lineage){max_u64(v->member.drawn_ms, known_ms + 1), l->id << 1}; /* see lineage_is_recovered */
    l->vote = 0;
    raft_log_put(l, raft_log_last(l) + 1, membership_entry(++l->term, &alone));
    log_line(LOG_WARNING, "voter: ANNEAL VOTER RECOVER has made this node the only voter; writes that only other voters had are lost");
    end_epoch(v);
}

void membership_tick(struct voter *v, bool has_joined) {
    if (v->member.is_broken) {
        consensus_stop(v);
    } else if (v->member.recovers) {
        v->member.recovers = false;
        recover(v);
    } else if (v->raft_log.stage == RAFT_LOG_SPARE) {
        listen_as_spare(v, has_joined);
    } else if (v->raft_log.stage == RAFT_LOG_MEMBER) {
        follow_leader(v);
        watch_rival(v);
    } else if (!v->disk.is_outdated) {
        await_founders(v);
    }
}
