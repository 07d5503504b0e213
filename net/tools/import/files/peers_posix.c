#include "net/tools/import/files/peers_posix.h"

#include <unistd.h>

#include "core/clock_posix.h"
#include "core/log.h"
#include "core/os_posix.h"
#include "gossip/replication/file_loads.h"
#include "net/tools/doctor/health.h"
#include "net/options/options.h"
#include "net/routing/destination.h"
#include "net/routing/forwarding/route.h"

#define TURN_TO_LOAD_US INT64_C(2000000)
#define ANSWER_US INT64_C(5000000)        /* a peer may be frozen */
#define ANNOUNCEMENTS_US INT64_C(1500000) /* the wait for the voters' rule and the slot map */
#define WARN_US INT64_C(5000000)

static struct gossip *gossip_of(const struct load_peers *p) { return p->host->node->gossip; }

static void tell_wait(const struct load_peers *p, const char *why) {
    log_line(LOG_WARNING, "%s", why);
    health_remark(p->host, REMARK_START_WAITS, why);
}

bool load_peers_gossip(struct load_peers *p) {
    if (!p->is_stopped && !p->meanwhile(p->arg)) p->is_stopped = true;
    return !p->is_stopped;
}

struct others load_peers_look(const struct load_peers *p) {
    struct member_info *members;
    size_t count = node_list_members(p->host->node, &members);
    struct others others = {0};
    for (size_t i = 1; i < count; i++) {
        const struct member_info *m = &members[i];
        if (m->status == MEMBER_LEFT || m->status == MEMBER_GONE || m->id.node == members->id.node) continue;
        others.count++;
        others.before += m->id.node < members->id.node;
        others.some_unreachable |= m->status != MEMBER_UP || m->digest_age_ms < 0;
        others.have_written |= m->missing > 0;
    }
    mem_free(members);
    return others;
}

static bool voters_have_keys(const struct host *h) {
    for (unsigned database = 0; host_rule(h) && database < DATABASES_MAX; database++)
        if (destination_kind(DESTINATION_LEADER)->count_keys(h, database)) return true;
    return false;
}

bool load_peers_have_data(const struct load_peers *p) {
    const struct slot_map *map = host_slot_map(p->host);
    return (map && slot_map_learned(map)) || node_write_count(p->host->node) || load_peers_look(p).have_written ||
           voters_have_keys(p->host);
}

/* ------------------------------------------------------------ the loading node */

/* The first digest announces the load, so peers that start at the same time accept no write before it. */
void load_peers_join(struct load_peers *p, bool may_load, bool resumes) {
    do {
        may_load = resumes || (may_load && !load_peers_have_data(p));
        gossip_tell_file_load(gossip_of(p), may_load ? FILE_LOAD_RUNS : FILE_LOAD_NONE);
    } while (!gossip_has_joined(gossip_of(p)) && load_peers_gossip(p));
}

/* An unreachable member may have data, or keys of the load that is resumed. The peers serve unless a load has begun. */
static void await_members(struct load_peers *p, bool resumes) {
    for (int64_t due_us = os_mono_us() + WARN_US; (resumes || !load_peers_have_data(p)) && load_peers_gossip(p);) {
        struct others others = load_peers_look(p);
        if (!others.some_unreachable && !others.have_written) return;
        if (os_mono_us() < due_us) continue;
        due_us += WARN_US;
        if (!resumes) gossip_tell_file_load(gossip_of(p), FILE_LOAD_NONE);
        tell_wait(p, "the load of Redis's files waits for all members (ANNEAL NODES); ANNEAL FORGET removes one that is lost");
    }
}

static bool lacks_leader(struct host *h) {
    struct route_counts counts;
    if (!host_rule(h) || rule_is_assumed(host_rule(h))) return false;
    route_counts(destination_kind(DESTINATION_LEADER)->route(h, DESTINATION_LEADER), &counts);
    return !counts.available;
}

/* Voters that have restarted count no keys until they have a leader. */
static void await_announcements(struct load_peers *p) {
    int64_t end_us = os_mono_us() + ANNOUNCEMENTS_US;
    for (int64_t due_us = os_mono_us() + WARN_US; load_peers_gossip(p);) {
        if (lacks_leader(p->host) && !load_peers_have_data(p)) end_us = os_mono_us() + ANNOUNCEMENTS_US;
        if (os_mono_us() >= end_us) return;
        if (os_mono_us() < due_us) continue;
        due_us += WARN_US;
        tell_wait(p, "the load of Redis's files waits for a Raft leader (ANNEAL VOTERS); to skip it, restart without the files");
    }
}

void load_peers_hold(struct load_peers *p, bool resumes) {
    await_members(p, resumes);
    gossip_tell_file_load(gossip_of(p), FILE_LOAD_RUNS);
    for (int64_t end_us = os_mono_us() + ANSWER_US; gossip_peer_tells_file_load(gossip_of(p), FILE_LOAD_NONE);)
        if (os_mono_us() >= end_us || load_peers_have_data(p) || !load_peers_gossip(p)) break;
    const struct rule *rule = host_rule(p->host);
    bool has_others = gossip_roll(node_wide(p->host->node), NULL, 0) > 1;
    if (has_others ? rule || host_slot_map(p->host) : rule && !rule_is_assumed(rule)) await_announcements(p);
}

static bool peer_may_load(const struct load_peers *p) {
    return gossip_peer_tells_file_load(gossip_of(p), FILE_LOAD_RUNS) || gossip_peer_tells_file_load(gossip_of(p), FILE_LOAD_NONE);
}

void load_peers_await_turn(struct load_peers *p) {
    for (int64_t began_us = os_mono_us(); peer_may_load(p) && !load_peers_have_data(p) && load_peers_gossip(p);)
        if (os_mono_us() - began_us >= load_peers_look(p).before * TURN_TO_LOAD_US) return;
}

void load_peers_release(struct load_peers *p, bool awaits_answers) {
    gossip_tell_file_load(gossip_of(p), FILE_LOAD_NONE);
    for (int64_t end_us = os_mono_us() + ANSWER_US; awaits_answers && gossip_peer_tells_file_load(gossip_of(p), FILE_LOAD_AWAITED);)
        if (os_mono_us() >= end_us || !load_peers_gossip(p)) return;
}

/* ------------------------------------------------------------- the other nodes */

static uint64_t read_loader(const char *path) {
    struct buf text = {0}, error = {0};
    uint64_t loader = 0;
    if (os_read_file(path, sizeof loader, &text, &error) == STATUS_OK && text.len == sizeof loader) memcpy(&loader, text.data, text.len);
    buf_fini(&text);
    buf_fini(&error);
    return loader;
}

static void write_loader(const char *path, uint64_t loader) {
    struct buf error = {0};
    if (!loader)
        unlink(path);
    else if (os_write_file(path, bytes_of(&loader, sizeof loader), &error) != STATUS_OK)
        log_line(LOG_WARNING, "%.*s: do not restart this node before the load has ended", (int)error.len, (char *)error.data);
    buf_fini(&error);
}

static void log_wait(struct gossip *g) {
    struct buf text = {0};
    if (gossip_describe_file_load(g, &text))
        log_line(gossip_peer_tells_file_load(g, FILE_LOAD_RUNS) ? LOG_NOTICE : LOG_WARNING, "clients get LOADING: %.*s", (int)text.len,
                 (char *)text.data);
    buf_fini(&text);
}

/* Only a node that knows the loader announces FILE_LOAD_AWAITED, or two new nodes would wait for each other. */
static void await_loader(struct load_peers *p, const char *path, bool starts) {
    struct gossip *g = gossip_of(p);
    uint64_t loader = read_loader(path);
    for (int64_t due_us = 0; !p->is_stopped; load_peers_gossip(p)) {
        uint64_t last = loader;
        loader = gossip_follow_loader(g, last);
        if (loader != last) write_loader(path, loader);
        if (!loader && (last || !starts || !gossip_peer_tells_file_load(g, FILE_LOAD_AWAITED))) return;
        if (loader) gossip_tell_file_load(g, FILE_LOAD_AWAITED);
        if (os_mono_us() < due_us) continue;
        due_us = os_mono_us() + WARN_US;
        log_wait(g);
    }
}

void load_peers_await(struct load_peers *p) {
    struct host *h = p->host;
    struct buf path = {0};
    bool starts = atomic_load(&h->loading);
    if (!starts && (!gossip_peer_tells_file_load(gossip_of(p), FILE_LOAD_RUNS) || load_peers_have_data(p))) return;
    atomic_store(&h->joining, true);
    atomic_store(&h->loading, true);
    config_string(h->config, OPTION_DIR, &path);
    buf_put(&path, "/anneal-loader", sizeof "/anneal-loader");
    await_loader(p, (const char *)path.data, starts);
    buf_fini(&path);
    if (p->is_stopped) return;
    atomic_store(&h->loading, starts);
    atomic_store(&h->joining, starts);
    gossip_tell_file_load(gossip_of(p), FILE_LOAD_NONE);
}
