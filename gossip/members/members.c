/* The table of members: joining, leaving, being declared gone, being refused.
 *
 * Nodes send each other their tables, with a record for each member:
 *
 *   record  := id address epoch heartbeat flags  (if the node has a region, "/region" follows its address; in the mesh, "/region/group")
 *   MEMBERS := asks token answered-token record* clocks sender info places  (the sender's own record first; see time.c, sender_info.c, places.c)
 *
 * Records are merged like other values, so tables may be sent in any order, and repeated. The heartbeat and the flags only grow. If a
 * node starts again, the record of its newer process (by epoch, then by incarnation) replaces the older one.
 * A process that is gone, and still has its grace period, comes back by raising its epoch, as a node of SWIM refutes a suspicion.
 *
 * Each node decides for itself which members are alive: those whose heartbeat grows. All tables contain the heartbeats. So a member
 * that only this node cannot reach does not look dead.
 *
 * Links. A node has a link to every present member that has not left, and to every address of the option `join` until it knows which member
 * is there. If a member that was declared gone sends something, it gets a link too, by which it is told so.
 *
 * There may be MEMBERS_MAX present members. One more is told that it is refused. Its clients then get errors until there is a place. */
#include <assert.h>
#include <stdarg.h>
#include <stdio.h>

#include "gossip/members/flow.h"

/* RECOVERED: the member started with data from its disk. ABSENT: it is absent for the sender. GRACE, with GONE: its
 * grace period runs. GONE without it is final. */
enum { FLAG_LEFT = 1, FLAG_GONE = 2, FLAG_RECOVERED = 4, FLAG_ABSENT = 8, FLAG_GRACE = 16, FLAGS_ALL = 31 };

__attribute__((format(printf, 2, 0))) static void note(struct gossip *g, const char *format, va_list args) {
    char text[800];
    if (!g->config.note) return;
    vsnprintf(text, sizeof text, format, args);
    g->config.note(g->config.arg, text);
}

void gossip_note(struct gossip *g, const char *format, ...) {
    va_list args;
    va_start(args, format);
    if (!g->config.is_mesh) note(g, format, args);
    va_end(args);
}

void member_note(struct gossip *g, const struct member *m, const char *format, ...) {
    va_list args;
    va_start(args, format);
    if (!g->config.is_mesh || strcmp(m->group, g->config.group) != 0) note(g, format, args);
    va_end(args);
}

void wake_sleeper(struct gossip *g) {
    if (atomic_load(&g->pace.sleeping) && atomic_exchange(&g->pace.sleeping, false) && g->config.wake) g->config.wake(g->config.arg);
}

void gossip_hurry(struct gossip *g) {
    if (atomic_load(&g->pace.any_dirty) != DIRTY_NEW) atomic_store(&g->pace.any_dirty, DIRTY_NEW);
    if (!g->config.flushed_by_writers) wake_sleeper(g);
}

void members_tell(struct gossip *g, enum member_news news, struct member *m) {
    for (member_listener *const *listener = g->listeners->member[news]; *listener; listener++) (*listener)(g, m);
}

static bool id_equal(struct replica_id a, struct replica_id b) {
    return a.node == b.node && a.incarnation == b.incarnation;
}

struct member *member_find(struct gossip *g, struct replica_id id) {
    struct member *m = member_known(g, id);
    return m && m->present ? m : NULL;
}

bool member_counts(const struct member *m) { return !m->left && !m->gone; }
bool member_may_write(const struct member *m) { return !m->left_for_good && !m->gone; }
bool member_needs_resets(const struct member *m) { return member_may_write(m) || (!m->stream_closed && !m->grace.runs); }

int64_t member_silence_us(const struct gossip *g, const struct member *m, int64_t since_us) {
    int64_t delay_us = m->near ? 0 : m->ack_us < g->config.down_ms * MS ? m->ack_us : g->config.down_ms * MS;
    if (!g->own.begun) return 0; /* a node hears nobody while it loads */
    return g->now.mono_us - (since_us > g->own.since_us ? since_us : g->own.since_us) - delay_us;
}

enum member_status member_status_of(const struct gossip *g, const struct member *m) {
    if (m->gone) return MEMBER_GONE;
    if (m->left) return MEMBER_LEFT;
    if (!m->present) return MEMBER_DOWN;
    int64_t silent_ms = member_silence_us(g, m, m->heard_us) / MS;
    return silent_ms >= g->config.down_ms ? MEMBER_DOWN : silent_ms >= g->config.suspect_ms ? MEMBER_SUSPECT : MEMBER_UP;
}

bool member_is_heard(const struct gossip *g, const struct member *m) {
    return m->present && m->transfer.fresh_us && member_silence_us(g, m, m->transfer.fresh_us) < g->config.suspect_ms * MS;
}

#define ROUND_TRIP_MS_MAX 1000
int64_t round_trip_us(const struct member *m) { return m->ack_us < ROUND_TRIP_MS_MAX * MS ? m->ack_us : ROUND_TRIP_MS_MAX * MS; }

const char *member_status_text(enum member_status status) {
    static const char *const texts[] = {"self", "up", "suspect", "down", "left", "gone", "refused"};
    assert(status <= MEMBER_REFUSED);
    return texts[status];
}

/* ------------------------------------------------------------------ links */

static int free_link(const struct gossip *g) {
    for (int i = 0; i < GOSSIP_LINKS; i++)
        if (!g->links.member[i] && !g->links.join[i]) return i;
    return -1;
}

int members_dial(struct gossip *g, const char *address, bool broadcasts) {
    int link = free_link(g);
    if (link < 0 || !*address) return -1;
    if (g->config.transport.dial(g->config.transport.self, link, address, broadcasts) == STATUS_OK) return link;
    gossip_note(g, "cannot connect to \"%s\": not an address host:port", address);
    return -1;
}

void member_hangup(struct gossip *g, struct member *m) {
    if (m->link >= 0) {
        g->config.transport.hangup(g->config.transport.self, m->link);
        g->links.member[m->link] = NULL;
    }
    m->link = -1;
    if (m->up) window_end(g, m);
    m->up = false;
}

void member_dial(struct gossip *g, struct member *m) {
    if (m->link >= 0 || m->left || m->replaced) return;
    m->dialled_us = g->now.mono_us;
    m->broadcasts = m->near && m->present; /* a member that is refused gets no digests */
    m->link = members_dial(g, m->address, m->broadcasts);
    if (m->link >= 0) g->links.member[m->link] = m;
}

/* ------------------------------------------------------------- the table */

void member_cut_off(struct gossip *g, struct member *m) {
    member_hangup(g, m);
    transfer_forget(g, m);
    members_tell(g, MEMBER_CUT_OFF, m);
}

/* The member was found, has left, or is gone. Others are told, and the table is saved. */
void members_note_change(struct gossip *g, struct member *m) {
    m->changed_us = g->now.mono_us;
    g->own.members_changed = true;
    atomic_store(&g->groups.has_news, true);
}

struct record {
    struct replica_id id;
    uint32_t replica;
    struct bytes address, region, group;
    uint64_t epoch, heartbeat, flags;
    bool unidentified; /* no member told this: writes of the process are here */
};

/* True if this node may have forgotten resets that the member has not applied, because it has left or is gone. If it comes back with
 * its old data, it must start over. */
static bool lacks_resets(const struct member *m) { return !member_counts(m) && !m->grace.runs; }

static bool says_grace(const struct record *r) { return (r->flags & (FLAG_GONE | FLAG_GRACE | FLAG_LEFT)) == (FLAG_GONE | FLAG_GRACE); }

/* A grace period that has ended does not begin again. */
static void mark_gone(const struct gossip *g, struct member *m, bool with_grace) {
    if (!with_grace || member_counts(m)) m->grace = (struct member_grace){.runs = with_grace, .since_us = g->now.mono_us};
    m->gone = true;
}

/* A node that is leaving itself ignores that others leave, and still remembers resets for them. Otherwise, if two nodes leave at the
 * same time, each would have seen the other leave, and both would have to start over when they come back. */
static bool says_left(const struct gossip *g, const struct record *r) { return r->flags & FLAG_LEFT && !g->own.leaving; }

static void note_status(struct gossip *g, struct member *m) {
    m->logged_status = member_status_of(g, m);
    const char *status = m->grace.runs ? "gone, with a grace period" : member_status_text(m->logged_status);
    if (m->unidentified)
        gossip_note(g, "node %016llx, which is known only from its writes in the object store, is %s", (unsigned long long)m->id.node, status);
    else if (g->config.is_mesh)
        member_note(g, m, "member %s of group %s is %s", member_name(m).text, m->group, status);
    else
        gossip_note(g, "member %s is %s", member_name(m).text, status);
}

static void member_fill(struct gossip *g, struct member *m, const struct record *r) {
    assert(!m->present);
    *m = (struct member){.id = r->id, .replica = r->replica, .epoch = r->epoch, .heartbeat = r->heartbeat,
                         .found_us = g->now.mono_us, .heard_us = g->now.mono_us, .unidentified = r->unidentified, .link = -1};
    members_tell(g, MEMBER_BEGINS, m);
    if (r->address.len) memcpy(m->address, r->address.data, r->address.len);
    if (r->region.len) memcpy(m->region, r->region.data, r->region.len);
    sender_info_text(r->group, m->group, sizeof m->group);
    m->near = strcmp(m->region, g->config.region) == 0;
    if (!m->near && !m->unidentified) replicas_set_region(g->config.replicas, m->replica, (uint32_t)hash_content(r->region, 0) | 1);
    m->left = says_left(g, r);
    if (r->flags & FLAG_GONE) mark_gone(g, m, says_grace(r));
    m->recovered = r->flags & FLAG_RECOVERED;
    m->replaced = address_is_same(m->address, g->config.address); /* by us */
    members_note_change(g, m);
    if (!m->unidentified && !(r->flags & FLAG_ABSENT) && member_make_present(g, m)) member_dial(g, m);
    if (!m->present) members_tell(g, MEMBER_MISSED, m);
    note_status(g, m);
}

static void member_add(struct gossip *g, const struct record *r) {
    struct member *m = known_add(g, r->id.node, !r->unidentified && !(r->flags & FLAG_ABSENT));
    if (m) member_fill(g, m, r);
    if (m) places_met(g);
}

/* The node has started again: the record of its new process replaces the old one. */
static void member_replace(struct gossip *g, struct member *m, const struct record *r, bool gone) {
    struct clock_heard clock = m->clock; /* its machine has the same clock as before, which counts until it is heard again */
    struct coming arrival = m->place.arrival;
    struct member_duplicate duplicate = duplicate_displace(g, m, r->address);
    member_make_absent(g, m);
    member_cut_off(g, m);
    member_fill(g, m, r);
    m->place.arrival = arrival;
    m->duplicate = duplicate;
    m->clock = clock;
    if (gone) mark_gone(g, m, false);
}

/* The member was heard, by this node or by others. */
static void on_heard(struct gossip *g, struct member *m) {
    m->heard_us = g->now.mono_us;
    if (!m->present && !m->left && member_make_present(g, m)) member_dial(g, m);
}

static void member_merge(struct gossip *g, struct member *m, const struct record *r) {
    if (m->unidentified || (m->grace.runs && r->epoch > m->epoch)) {
        member_replace(g, m, r, lacks_resets(m));
        return;
    }
    if (r->epoch > m->epoch && !g->config.is_mesh) m->epoch = r->epoch;
    if (r->heartbeat > m->heartbeat) {
        m->heartbeat = r->heartbeat;
        if (!(r->flags & FLAG_ABSENT)) on_heard(g, m);
    }
    bool counted = member_counts(m), had_grace = m->grace.runs, is_refuted = says_grace(r) && r->epoch < m->epoch;
    if (r->flags & FLAG_GONE && !is_refuted) mark_gone(g, m, says_grace(r));
    if (says_left(g, r)) m->left = true;
    if (m->left) m->grace.runs = false;
    if (counted != member_counts(m) || had_grace != m->grace.runs) members_note_change(g, m);
    if (!member_counts(m)) members_tell(g, MEMBER_CUT_OFF, m);
}

static bool is_later(const struct record *r, uint64_t epoch, struct replica_id id) {
    return r->epoch != epoch ? r->epoch > epoch : r->id.incarnation > id.incarnation;
}

#define UNIDENTIFIED_MAX 32u /* more need not be listed: one is enough to keep all resets */

void members_add_unidentified(struct gossip *g, struct replica_id id, uint32_t replica) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < g->known_count; i++) count += g->known[i]->unidentified;
    if (count < UNIDENTIFIED_MAX) member_add(g, &(struct record){.id = id, .replica = replica, .unidentified = true});
}

/* A flow names the sender only when a message leaves it. So messages about the dropped data would pass for those of the new replica. */
static void drop_flows(struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        if (!g->members[i]->flow) continue;
        transfer_forget(g, g->members[i]);
        members_tell(g, MEMBER_CUT_OFF, g->members[i]);
    }
}

/* This node's data may lack resets that the others have forgotten. So it drops the data, and goes on as a new replica. */
void members_start_over(struct gossip *g, const char *why) {
    struct clock_port *clock = &g->config.clock;
    struct replica_id id = {g->config.self.node, clock->entropy(clock->self)};
    uint32_t index;
    if (replicas_intern(g->config.replicas, id, &index) != STATUS_OK) {
        gossip_note(g, "%s, and it cannot resync by itself, because no replica id is free: restart it", why);
        return;
    }
    gossip_note(g, "%s: it drops its data, and resyncs from its peers", why);
    g->stats.resets++;
    drop_flows(g);
    g->config.self = id;
    g->config.self_index = index;
    g->own.epoch++;
    g->own.recovered = false;
    g->own.is_new = !g->own.has_writes;
    g->own.members_changed = true; /* the saved table contains this node's id */
    if (g->config.applied.resetting) g->config.applied.resetting(g->config.applied.self);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_lock(g->config.shards[s]);
        removal_note_database(g->config.shards[s], DATABASES_MAX, REMOVAL_RESYNC, g->now.wall_ms);
        shard_reset(g->config.shards[s], index);
        shard_unlock(g->config.shards[s]);
    }
    for (node_listener *const *listener = g->listeners->starts_over; *listener; listener++) (*listener)(g);
    if (g->config.applied.reset) g->config.applied.reset(g->config.applied.self);
}

static void come_back(struct gossip *g, const struct record *r, struct replica_id sender) {
    struct member *from = member_find(g, sender);
    if (r->epoch == g->own.epoch) {
        gossip_note(g, "the cluster had declared this node gone: it rejoins, and its data are merged");
        g->own.epoch++;
    }
    if (from && from->up) members_send(g, from, false);
}

/* Reads a record of this node. */
static void read_own(struct gossip *g, const struct record *r, struct replica_id sender) {
    if (id_equal(r->id, g->config.self)) {
        if (sender.node != r->id.node) g->mismatch.accepted = true;
        if (r->epoch > g->own.epoch) g->own.epoch = r->epoch;
        if (r->heartbeat > g->own.heartbeat) copies_reverted(g);
        else if (says_grace(r)) come_back(g, r, sender);
        else if (r->flags & FLAG_GONE) members_start_over(g, DECLARED_GONE);
        return;
    }
    if (is_later(r, g->own.epoch, g->config.self) && !g->duplicate.held) g->own.epoch = r->epoch + 1;
}

/* Hearsay must not bring back a record that was dropped (member_is_history). One that has left or is gone does no harm, and is needed if the
 * member has a disk. */
static bool is_outdated(const struct gossip *g, const struct record *r, struct replica_id sender) {
    return !id_equal(r->id, sender) && (says_grace(r) || !(r->flags & (FLAG_LEFT | FLAG_GONE))) && replica_is_retired(g->config.replicas, r->replica);
}

static bool has_old_data(const struct gossip *g, const struct member *m, const struct record *r) {
    return lacks_resets(m) && r->flags & FLAG_RECOVERED && !duplicate_awaited(g, m, r->id);
}

static void read_record(struct gossip *g, const struct record *r, struct replica_id sender) {
    if (r->id.node == g->config.self.node) {
        read_own(g, r, sender);
        return;
    }
    struct member *m = member_of_node(g, r->id.node);
    if (!m) {
        if (!is_outdated(g, r, sender)) member_add(g, r);
    } else if (id_equal(m->id, r->id)) {
        member_merge(g, m, r);
    } else if (!id_equal(r->id, sender) && duplicate_shield(g, m, r->address)) {
        return;
    } else if (m->unidentified || is_later(r, m->epoch, m->id)) {
        /* Resets were forgotten for a member that was declared gone, or has left. If its new process has the old data, it is gone as well. */
        member_replace(g, m, r, has_old_data(g, m, r));
    } else if ((m->left || !m->present || duplicate_takes_over(g, m, r->id)) && id_equal(r->id, sender) && !(r->flags & FLAG_LEFT)) {
        /* The node started again with a clock that is behind, so its epoch looks older. Usually it would be told to take a later one.
         * But members that left or are gone are not dialled, so it is accepted, with a later epoch. */
        struct record later = *r;
        later.epoch = m->epoch + 1;
        member_replace(g, m, &later, has_old_data(g, m, r));
    }
}

void member_lose_address(struct gossip *g, struct member *m) {
    m->owns_address = false;
    m->replaced = true;
    member_cut_off(g, m);
}

/* The node that answered last at an address owns it. A member that had the same address is replaced, unless it has just sent something
 * itself. */
static void claim_address(struct gossip *g, struct member *m) {
    m->owns_address = true;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *other = g->known[i];
        if (other == m || !address_is_same(other->address, m->address)) continue;
        if (other->last_message_us && g->now.mono_us - other->last_message_us < g->config.heartbeat_ms * MS) m->owns_address = false;
        else if (!other->replaced) member_lose_address(g, other);
    }
    if (!m->owns_address) return;
    m->replaced = false;
    member_dial(g, m);
}

void members_heard(struct gossip *g, struct member *m, bool itself) {
    if (itself) m->last_message_us = g->now.mono_us;
    on_heard(g, m);
    if (itself && m->present && !m->owns_address) claim_address(g, m);
    if (itself && !m->near) relay_heard(g, m);
}

void member_beats(struct gossip *g, struct member *m, uint64_t heartbeat, bool misses_members) {
    if (heartbeat > m->heartbeat) m->heartbeat = heartbeat;
    m->beat_us = g->now.mono_us;
    m->misses_members = m->misses_members || misses_members;
}

/* -------------------------------------------------------------- messages */

static void write_record(struct wire_writer *w, uint32_t replica, const char *address, const char *region, const char *group,
                         uint64_t epoch, uint64_t heartbeat, uint64_t flags) {
    char place[GOSSIP_ADDRESS_MAX + GOSSIP_REGION_MAX + GOSSIP_GROUP_MAX];
    snprintf(place, sizeof place, "%s%s%s%s%s", address, *region || *group ? "/" : "", region, *group ? "/" : "", group);
    wire_dot(w, dot_make(replica, 0));
    wire_bytes(w, bytes_str(place));
    wire_u64(w, epoch);
    wire_u64(w, heartbeat);
    wire_u64(w, flags);
}

#define NEWS_BEATS 10
#define ABSENT_TOLD 16u /* so many of the other absent members are listed too, in turn: a node may have missed that they left or are gone */

/* After a restart, dead members of the saved table are present for a while, too. */
static bool has_been_heard(const struct member *m) { return m->present && (m->last_message_us || m->heard_us > m->found_us); }

/* Unidentified members are never listed. */
bool member_is_named(const struct gossip *g, uint32_t at, enum named named) {
    const struct member *m = g->known[at];
    if (m->unidentified || member_is_history(g, m)) return false;
    if (named == NAMES_ALL || (named == NAMES_NEWS ? m->present : has_been_heard(m))) return true;
    if (named >= NAMES_CHANGED && g->now.mono_us - m->changed_us < NEWS_BEATS * g->config.heartbeat_ms * MS) return true;
    return named == NAMES_NEWS && (at + g->known_count - g->own.next_absent % g->known_count) % g->known_count < ABSENT_TOLD;
}

bool members_section(struct wire_reader *r, enum section section) {
    struct wire_reader ahead = *r;
    if (r->bad || r->at == r->end || wire_read_u64(&ahead) != section) return false;
    *r = ahead;
    return true;
}

static void write_other(const struct gossip *g, struct wire_writer *w, const struct member *m) {
    write_record(w, m->replica, m->address, m->region, g->config.is_mesh ? m->group : "", m->epoch, m->heartbeat,
                 (m->left ? FLAG_LEFT : 0u) | (m->gone ? FLAG_GONE : 0u) | (m->grace.runs ? FLAG_GRACE : 0u) |
                     (m->recovered ? FLAG_RECOVERED : 0u) | (m->present ? 0u : FLAG_ABSENT));
}

void members_write_own(struct gossip *g, struct wire_writer *w) {
    write_record(w, g->config.self_index, g->config.address, g->config.region, g->config.is_mesh ? g->config.group : "", g->own.epoch,
                 g->own.heartbeat, (g->own.leaving ? FLAG_LEFT : 0u) | (g->own.recovered ? FLAG_RECOVERED : 0u));
}

/* Present members come first, since a node that starts with this table dials them in this order. */
static void write_records(struct gossip *g, struct wire_writer *w, enum named named) {
    uint64_t count = 1;
    for (uint32_t i = 0; i < g->known_count; i++) count += member_is_named(g, i, named);
    wire_u64(w, count);
    members_write_own(g, w);
    for (int present = 1; present >= 0; present--)
        for (uint32_t i = 0; i < g->known_count; i++)
            if (g->known[i]->present == present && member_is_named(g, i, named)) write_other(g, w, g->known[i]);
}

static void write_members(struct gossip *g, struct wire_writer *w, enum named named, uint64_t asks, uint64_t token, uint64_t answered) {
    message_begin(g, w, MESSAGE_MEMBERS);
    wire_u64(w, asks | ASKS_OWN_LEVEL);
    wire_u64(w, token);
    wire_u64(w, answered);
    write_records(g, w, named);
    clocks_write(g, w);
    sender_info_write(g, w, NULL);
    places_write(g, w, named);
}

#define FAR_RECORD_MS 25 /* absent members take about 2 kB/s in the tables that a node sends to other regions */
#define FEW_CHANGES 4u

static uint32_t absent_named(const struct gossip *g, enum named named) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < g->known_count; i++) count += !has_been_heard(g->known[i]) && member_is_named(g, i, named);
    return count;
}

/* It is repeated at each heartbeat, and the address may be in another region. The whole table follows when the nodes have met. */
void members_write_join(struct gossip *g, struct wire_writer *w, uint64_t token) {
    bool is_long = *g->config.region && absent_named(g, NAMES_NEWS) > ABSENT_TOLD;
    write_members(g, w, is_long ? NAMES_HEARD : NAMES_NEWS, ASKS_ANSWER, token, 0);
}

static bool is_owed_table(const struct gossip *g, const struct member *m) { return m->full_table.is_owed && g->now.mono_us >= m->full_table.next_us; }

/* A long queue makes members suspect each other, and ask for more tables. So hundreds of absent members could keep a link full for ever. */
static enum named named_for(struct gossip *g, struct member *m, enum named named) {
    uint32_t far = 1;
    if (m->present && is_owed_table(g, m)) named = NAMES_ALL, m->full_table.is_owed = false;
    if (m->near || absent_named(g, NAMES_ALL) <= ABSENT_TOLD) return named;
    bool is_first = named == NAMES_ALL && m->full_table.replica != m->replica;
    if (!is_first && g->now.mono_us < m->full_table.next_us) {
        bool has_many = absent_named(g, NAMES_CHANGED) > FEW_CHANGES;
        m->full_table.is_owed |= has_many || named == NAMES_ALL;
        return has_many ? NAMES_HEARD : NAMES_CHANGED;
    }
    for (uint32_t i = 0; i < g->member_count; i++) far += g->members[i] != m && !g->members[i]->near && g->members[i]->up;
    if (is_first) m->full_table.replica = m->replica;
    m->full_table.next_us = g->now.mono_us + (int64_t)absent_named(g, named) * far * FAR_RECORD_MS * MS;
    return named;
}

static void send_table(struct gossip *g, struct member *m, enum named named, bool wants_answer) {
    struct wire_writer w;
    named = named_for(g, m, named);
    write_members(g, &w, named, (wants_answer ? ASKS_ANSWER : 0u) | (m->refused ? ASKS_REFUSES : 0u), 0, m->owed_token);
    m->owed_token = 0;
    transfer_send(g, m, &w);
}

void members_send(struct gossip *g, struct member *m, bool wants_answer) {
    send_table(g, m, m->present ? NAMES_ALL : NAMES_NEWS, wants_answer); /* an absent member may not know this node, and then takes no message of several parts */
}

/* Takes what follows the first slash off an address. */
static struct bytes split_rest(struct bytes *address) {
    const uint8_t *slash = address->len ? memchr(address->data, '/', address->len) : NULL;
    if (!slash) return (struct bytes){0};
    size_t len = (size_t)(slash - address->data), rest = address->len - len - 1;
    address->len = len;
    return bytes_of(slash + 1, rest);
}

static bool parse_record(struct gossip *g, struct wire_reader *r, struct record *out) {
    *out = (struct record){.replica = dot_replica(wire_read_dot(r))};
    out->address = wire_read_bytes(r);
    out->epoch = wire_read_u64(r);
    out->heartbeat = wire_read_u64(r);
    out->flags = wire_read_u64(r);
    if (out->flags > FLAGS_ALL || out->epoch > INT64_MAX || (out->address.len && memchr(out->address.data, 0, out->address.len))) r->bad = true;
    out->region = split_rest(&out->address);
    if (g->config.is_mesh) out->group = split_rest(&out->region);
    if (g->config.is_mesh && (!out->group.len || out->group.len >= GOSSIP_GROUP_MAX)) r->bad = true;
    if (out->address.len >= GOSSIP_ADDRESS_MAX || out->region.len >= GOSSIP_REGION_MAX) r->bad = true;
    if (!r->bad) out->id = replicas_id(g->config.replicas, out->replica);
    return !r->bad;
}

/* ------------------------------------------------------- refusing members */

/* Notes that there is no place for a member that was heard. It is dialled, to be told so. */
static void refuse(struct gossip *g, struct member *m) {
    if (m->refused) return;
    m->refused = true;
    g->stats.members_refused++;
    member_note(g, m, "this cluster has its maximum of %d members: node %s is refused", MEMBERS_MAX + 1,
                member_name(m).text);
}

static void now_refused(struct gossip *g, bool refused) {
    if (refused == g->own.refused) return;
    g->own.refused = refused;
    gossip_note(g, refused ? "the cluster refuses this node, because it already has its maximum of %d members. Clients get the error LOADING until another "
                             "node is stopped" : "the cluster, which may have %d members, accepts this node again", MEMBERS_MAX + 1);
    if (g->config.refused) g->config.refused(g->config.applied.self, refused || g->foreign.unfit > UNFIT_UNANSWERED);
}

/* Nodes send heartbeats only to members. So a node that gets them was accepted, even if one member says otherwise. */
static void look_whether_refused(struct gossip *g) {
    int64_t beat_us = 0, since_us = g->now.mono_us - g->config.down_ms * MS;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->beat_us > beat_us) beat_us = g->members[i]->beat_us;
    now_refused(g, g->own.refused_us && g->own.refused_us > since_us && !(beat_us && beat_us > since_us));
}

/* --------------------------------------------------------------- arriving */

void members_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct replica_id sender = message_with(r)->sender;
    struct sender_info info;
    if (!sender_info_of_table(g, *r, &info) || !info.is_supported) r->bad = true;
    if (r->bad) return;
    uint64_t asks = wire_read_u64(r), token = wire_read_u64(r), answered = wire_read_u64(r);
    uint64_t count = wire_read_u64(r);
    if (id_equal(sender, g->config.self)) { /* this node has dialled itself */
        joins_answered(g, token, sender);
        g->stats.frames_own++;
        return;
    }
    atomic_store(&g->groups.has_news, true);
    if (!copies_admit(g, sender, &info) || !groups_admit(g, sender, &info) || !duplicate_admit(g, sender, &info)) return;
    if (count > KNOWN_MAX + 1) r->bad = true;
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        struct record record;
        if (parse_record(g, r, &record)) read_record(g, &record, sender);
    }
    clocks_read(g, r, answered);
    sender_info_read(g, r, &info);
    places_read(g, r);
    if (r->bad) return;
    if (asks & ASKS_REFUSES && !count && asks_level(asks) > FORMAT_LEVEL) {
        foreign_refuses(g, sender, asks_level(asks));
        return;
    }
    joins_answered(g, answered, sender);
    if (asks & ASKS_REFUSES) {
        g->own.refused_us = g->now.mono_us;
        look_whether_refused(g);
    }
    from = member_known(g, sender); /* its table may have made it a member */
    if (!from) return;
    if (!g->config.is_mesh && info.label.flags & LABEL_NAMED) memcpy(from->group, info.label.name, sizeof from->group);
    from->level_highest = asks_level(asks);
    joins_note_table(g, from);
    bool speaks = from->last_message_us == g->now.mono_us; /* otherwise the message is a repeated one */
    if (speaks || !from->process.is_known) {
        duplicate_note_table(from, &info);
        settings_compare(g, from, &info);
    }
    if (!from->present && !from->left && speaks) refuse(g, from);
    if (token) from->owed_token = token;
    if (from->up && (asks & ASKS_ANSWER || from->owed_token)) members_send(g, from, false);
}

bool members_save_as_new(const struct gossip *g) { return g->own.is_new && !g->config.is_mesh && (g->known_count || joins_name_others(g)); }

void members_write(struct gossip *g, struct buf *out) {
    struct wire_writer w;
    wire_init(&w, g->config.replicas);
    write_records(g, &w, NAMES_ALL);
    places_write(g, &w, NAMES_ALL);
    groups_save(g, &w);
    if (members_save_as_new(g)) wire_u64(&w, SECTION_UNSYNCED);
    wire_end(&w, out);
}

/* Saves the table for the next start. A node that started without it would believe that it is alone, and forget resets that others have
 * not applied. */
void members_save(struct gossip *g) {
    struct buf table = {0};
    if (!g->own.members_changed || !g->config.applied.members) return;
    g->own.members_changed = false;
    members_write(g, &table);
    g->config.applied.members(g->config.applied.self, buf_bytes(&table));
    buf_fini(&table);
}

struct replica_id members_owner(struct gossip *g, struct bytes table) {
    struct wire_reader r;
    struct record record = {0};
    if (!table.len || wire_open(&r, table, g->config.replicas) != STATUS_OK) return record.id;
    bool any = wire_read_u64(&r) && parse_record(g, &r, &record);
    wire_close(&r);
    return any && record.id.node == g->config.self.node ? record.id : (struct replica_id){0};
}

bool gossip_names_others(struct gossip *g, struct bytes table) {
    struct wire_reader r;
    bool any = false;
    for (uint32_t i = 0; i < g->joins.count; i++) any |= !g->joins.entries[i].is_self;
    if (!table.len) return any;
    if (wire_open(&r, table, g->config.replicas) != STATUS_OK) return true;
    for (uint64_t left = wire_read_u64(&r); left && !any; left--) {
        struct record one;
        any = !parse_record(g, &r, &one) || (one.id.node != g->config.self.node && !bytes_equal(one.address, bytes_str(g->config.address)) &&
                                             (says_grace(&one) || !(one.flags & (FLAG_LEFT | FLAG_GONE))));
    }
    wire_close(&r);
    return any;
}

bool members_still_fit(struct gossip *g, struct bytes table) {
    struct wire_reader r;
    struct record one;
    struct label label = {0};
    if (!table.len || wire_open(&r, table, g->config.replicas) != STATUS_OK) return false;
    uint64_t count = wire_read_u64(&r);
    bool fits = count > 1 && parse_record(g, &r, &one) && one.id.node == g->config.self.node && !(one.flags & FLAG_LEFT);
    while (fits && --count) fits = parse_record(g, &r, &one);
    if (fits) places_read(g, &r);
    if (fits) label_read(&r, &label);
    wire_close(&r);
    return fits && strcmp(label.name, g->config.group) == 0;
}

void members_restore(struct gossip *g, struct bytes table, bool is_own) {
    struct wire_reader r;
    if (!table.len || wire_open(&r, table, g->config.replicas) != STATUS_OK) return;
    uint64_t count = wire_read_u64(&r);
    bool is_copy = is_own && !copies_may_dial(g, table);
    for (uint64_t i = 0; i < count && i <= KNOWN_MAX && !r.bad; i++) {
        struct record record;
        if (!parse_record(g, &r, &record) || record.id.node == g->config.self.node || is_copy) continue;
        record.flags &= ~(uint64_t)FLAG_ABSENT; /* this was true when the table was saved */
        read_record(g, &record, g->config.self);
    }
    places_read(g, &r);
    groups_restore(g, &r, is_own);
    if (members_section(&r, SECTION_UNFOUNDED)) (void)wire_read_u64(&r);
    if (!members_section(&r, SECTION_UNSYNCED) && !g->config.is_mesh) g->own.is_new = false;
    wire_close(&r);
}

/* -------------------------------------------------------------- time, links */

void members_link(struct gossip *g, int link, bool up) {
    assert(link >= 0);
    assert(link < GOSSIP_LINKS);
    struct member *m = g->links.member[link];
    struct join *j = g->links.join[link];
    mismatch_link(g, link, up);
    if (up) g->links.up_us[link] = g->now.mono_us;
    if (m) {
        if (m->up) window_end(g, m);
        m->up = up;
        if (up) {
            m->is_vacant = false;
            window_begin(g, m);
            m->owes_greeting = atomic_load(&g->paused);
            if (!m->owes_greeting) members_send(g, m, true);
        } else {
            transfer_forget(g, m);
        }
        members_tell(g, MEMBER_LINKED, m);
        if (!m->near || !up) relay_tick(g); /* a neighbour that stops may have been the relay */
    }
    if (j) {
        j->up = up;
        j->is_vacant = j->is_vacant && !up;
        j->said_us = 0;
    }
}

void members_greet(struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (m->owes_greeting && m->up) members_send(g, m, true);
        m->owes_greeting = false;
    }
}

void members_give_up(struct gossip *g, struct member *m) {
    mark_gone(g, m, !g->config.is_mesh && !member_has_ended(m));
    members_note_change(g, m);
    members_tell(g, MEMBER_CUT_OFF, m);
}

void members_declare_gone(struct gossip *g, struct member *m) {
    mark_gone(g, m, false);
    members_note_change(g, m);
    members_tell(g, MEMBER_CUT_OFF, m);
}

bool members_have_majority(const struct gossip *g) {
    uint32_t alive = 1, all = 1;
    for (uint32_t i = 0; i < g->known_count; i++) {
        if (!member_counts(g->known[i]) || g->known[i]->unidentified || member_is_replaced(g, g->known[i])) continue;
        all++;
        alive += member_status_of(g, g->known[i]) < MEMBER_DOWN;
    }
    return alive * 2 > all;
}

/* True if a member has been silent for long enough to be declared gone. It must be down as well, even if gone_ms is shorter: members
 * that are not down count for the majority, so otherwise two halves of a cluster could declare each other gone. */
static bool is_gone(struct gossip *g, const struct member *m) {
    int64_t silent_ms = member_silence_us(g, m, m->heard_us) / MS;
    if (silent_ms >= g->config.down_ms && member_is_replaced_for_good(g, m)) return true;
    if (!member_counts(m) || silent_ms < g->config.gone_ms || silent_ms < g->config.down_ms) return false;
    return !m->unidentified || !joins_may_hide_node(g);
}

static void present_judge(struct gossip *g, struct member *m) {
    link_judge(g, m);
    /* The rest of a long message does not come, and others need the memory. */
    if (member_silence_us(g, m, m->transfer.progress_us) >= g->config.down_ms * MS) transfer_give_up(g, m);
    if (member_silence_us(g, m, m->heard_us) >= g->config.down_ms * MS) member_make_absent(g, m);
}

static void member_judge(struct gossip *g, struct member *m, bool majority) {
    if (majority && is_gone(g, m)) members_give_up(g, m);
    if (m->left && g->now.mono_us - m->heard_us >= g->config.suspect_ms * MS) m->left_for_good = true;
    if (m->present) present_judge(g, m);
    else if (g->now.mono_us - m->heard_us >= g->config.down_ms * MS) m->refused = false;
    if (member_status_of(g, m) != m->logged_status) note_status(g, m);
}

#define MISSED_BEATS 2

bool members_miss(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_counts(g->members[i]) && g->now.mono_us - g->members[i]->heard_us >= MISSED_BEATS * g->config.heartbeat_ms * MS) return true;
    return false;
}

static int64_t last_change_us(const struct gossip *g) {
    int64_t last_us = 0;
    for (uint32_t i = 0; i < g->known_count; i++)
        if (g->known[i]->changed_us > last_us) last_us = g->known[i]->changed_us;
    return last_us;
}

#define TABLES_TO_ALL 8u
#define TABLES_AT_ONCE 3u
#define QUIET_BEATS 10u

/* Sends the table to all members, or to some if there are many, while there are news. Without news it goes to those that have not heard all
 * members themselves, and now and then to one of the others. */
static void send_tables(struct gossip *g) {
    int64_t changed_us = last_change_us(g);
    bool news = g->now.mono_us - changed_us < NEWS_BEATS * g->config.heartbeat_ms * MS;
    uint64_t any = g->own.heartbeat % QUIET_BEATS ? g->member_count : rng_below(&g->rng, g->member_count);
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (i != any && flow_skips_beat(g, m)) continue;
        bool chosen = g->member_count <= TABLES_TO_ALL || rng_below(&g->rng, g->member_count) < TABLES_AT_ONCE;
        bool is_due = chosen && (m->misses_members || (news && flow_repeats_table(g, m, changed_us)));
        if (m->up && (i == any || m->gone || is_owed_table(g, m) || is_due)) send_table(g, m, NAMES_NEWS, false);
        m->misses_members = false;
    }
    g->own.next_absent += ABSENT_TOLD;
}

void members_tick(struct gossip *g) {
    settings_tick(g);
    duplicate_tick(g);
    copies_tick(g);
    mismatch_tick(g);
    groups_tick(g);
    calls_tick(g);
    joins_tick(g);
    if (g->now.mono_us < g->own.next_heartbeat_us) return;
    g->own.next_heartbeat_us = g->now.mono_us + g->config.heartbeat_ms * MS;
    g->own.heartbeat++;
    places_tick(g);
    bool majority = members_have_majority(g);
    for (uint32_t i = 0; i < g->known_count; i++) member_judge(g, g->known[i], majority);
    absent_tick(g);
    relay_tick(g);
    look_whether_refused(g);
    for (uint32_t i = 0; i < g->member_count; i++) { /* a member's first table may be lost */
        struct member *m = g->members[i];
        if (m->up && member_counts(m) && !m->process.is_known) members_send(g, m, true);
    }
    if (g->member_count) send_tables(g);
}

void members_start(struct gossip *g) {
    joins_start(g);
    groups_start(g);
}

void members_free(struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        member_make_absent(g, g->known[i]);
        member_cut_off(g, g->known[i]);
        mem_free(g->known[i]);
    }
    joins_free(g);
    calls_free(g);
}

enum status gossip_forget(struct gossip *g, uint64_t node) {
    pthread_mutex_lock(&g->lock);
    struct member *m = member_of_node(g, node);
    enum status status = !m ? STATUS_ERR_NOT_FOUND : member_status_of(g, m) < MEMBER_DOWN ? STATUS_ERR_BUSY : STATUS_OK;
    if (status == STATUS_OK) members_give_up(g, m);
    members_save(g); /* before the operator hears OK */
    pthread_mutex_unlock(&g->lock);
    return status;
}
