#include "net/decided/destination.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "net/clients/events.h"
#include "net/clients/tracking.h"
#include "net/decided/rule_change/participant.h"
#include "net/options/options.h"
#include "net/reply/reply.h"

#define TIMEOUT_TRIPS 20 /* an election begins within 8 round trips, and this node is served some 6 later */
#define TIMEOUT_SYNCS 10 /* up to 2 each: the last entries, the two votes, the first entries, and the greeting */

static void open_consensus(struct host *h) {
    struct consensus *c = h->router->consensus = mem_zero(1, sizeof *c);
    lock_init(&c->lock, LOCK_RAFT_BACKUP_ERROR);
    c->route = route_new(h, DESTINATION_LEADER);
    c->rule_participant = rule_participant_new(h);
    c->voter_table = voter_table_new(&(struct voter_table_config){node_wide(h->node),
                                                                  h->node->clock,
                                                                  h->config,
                                                                  config_bool(h->config, OPTION_VOTER),
                                                                  &h->router->rule,
                                                                  route_set_target,
                                                                  c->route,
                                                                  &h->router->rule_is_new_until_us,
                                                                  {rule_participant_note_rule, c->rule_participant}});
}

static void close_consensus(struct host *h) {
    voter_table_free(host_consensus(h)->voter_table);
    rule_participant_free(host_consensus(h)->rule_participant);
    route_free(host_consensus(h)->route);
    pthread_mutex_destroy(&host_consensus(h)->lock);
    mem_free(host_consensus(h));
}

static struct route *route_to(struct host *h, unsigned number) {
    (void)number;
    return host_consensus(h)->route;
}

const char *consensus_why_unready(const struct host *h) {
    struct voter *voter = atomic_load(&host_consensus(h)->voter);
    return voter ? voter_why_unready(voter) : NULL;
}

static void note_databases(struct host *h) {
    struct voter_announcement leader;
    if (!voter_table_leader(host_consensus(h)->voter_table, &(uint64_t){0}, &leader)) return;
    for (unsigned i = 0; i < DATABASES_MAX; i++)
        if (leader.summary.databases[i].keys) router_note_decided(h->router, i);
    atomic_store(&h->router->decided.is_known, true);
}

static void tick(struct host *h) {
    note_databases(h);
    struct consensus *c = host_consensus(h);
    atomic_store(&c->voters_trip_ms, voter_table_trip_ms(c->voter_table));
    atomic_store(&c->voters_sync_ms, voter_table_sync_ms(c->voter_table));
    route_tick(c->route);
    rule_participant_tick(c->rule_participant);
}

static void follow_options(struct host *h) { voter_table_follow_options(host_consensus(h)->voter_table); }

static bool is_down(const struct route_link *l) {
    int64_t ms = config_integer(l->host->config, OPTION_DECIDED_TIMEOUT_MS),
            trip_ms = atomic_load(&host_consensus(l->host)->voters_trip_ms);
    if (l->trip_ms > trip_ms) trip_ms = l->trip_ms;
    int64_t far_ms = TIMEOUT_TRIPS * (trip_ms < VOTERS_TRIP_MS_MAX ? trip_ms : VOTERS_TRIP_MS_MAX);
    int64_t sync_ms = atomic_load(&host_consensus(l->host)->voters_sync_ms);
    int64_t disks_ms = sync_ms <= VOTERS_SYNC_MS_MAX ? TIMEOUT_SYNCS * sync_ms : 0; /* no client waits for disks that hang */
    if (!config_is_set(l->host->config, OPTION_DECIDED_TIMEOUT_MS)) ms = max_i64(ms, far_ms) + disks_ms;
    return route_silence_us(l) > ms * MS;
}

static bool has_failed_voter(struct voter_table *t) {
    uint64_t nodes[GOSSIP_LINKS];
    struct voter_announcement b;
    for (size_t i = 0, count = voter_table_nodes(t, nodes); i < count; i++)
        if (voter_table_get(t, nodes[i], &b) && b.role == VOTER_FAILED) return true;
    return false;
}

static void put_down_error(const struct host *h, unsigned number, struct buf *out) {
    (void)number;
    if (has_failed_voter(host_consensus(h)->voter_table))
        resp_error(out, "TRYAGAIN decided keys need a majority of the voters, and no Raft leader is reachable; a voter has a full "
                        "disk or another failure, see ANNEAL VOTERS and its log file");
    else if (!voter_table_lineage(host_consensus(h)->voter_table).id)
        resp_error(out, "TRYAGAIN decided keys need voters, and these have not met; start as many nodes with voter yes as the option "
                        "voters says, and a node that their join names");
    else
        resp_error(out, "TRYAGAIN decided keys need a majority of the voters, and no Raft leader is reachable; see ANNEAL VOTERS");
}

/* The voters of a new cluster may take new_cluster_ms to meet: see gossip_awaits_cluster. */
static bool is_starting(const struct route_link *l) {
    const struct host *h = l->host;
    int64_t most_us = (config_integer(h->config, OPTION_NEW_CLUSTER_MS) + 1000) * MS;
    return !l->heard_us || atomic_load(&h->loading) ||
           (!h->has_own_data && !atomic_load(&h->router->decided.is_known) && node_now(h->node).mono_us - h->started.mono_us < most_us);
}

/* The leader reports changes of all keys. */
static unsigned wants(const struct route_link *l, int64_t *event_classes) {
    *event_classes = events_chosen(l->host);
    return trackers_clients(l->host->trackers) ? WANT_READ | WANT_CHANGED | WANT_ALL : 0;
}

static uint64_t count_keys(const struct host *h, unsigned database) {
    struct voter_announcement last;
    voter_table_leader(host_consensus(h)->voter_table, &(uint64_t){0}, &last);
    return last.summary.databases[database].keys;
}

const struct destination_kind consensus_destination = {.port = STREAM_DECIDER,
                                                       .open = open_consensus,
                                                       .close = close_consensus,
                                                       .route = route_to,
                                                       .is_down = is_down,
                                                       .put_down_error = put_down_error,
                                                       .wants = wants,
                                                       .tick = tick,
                                                       .follow_options = follow_options,
                                                       .is_starting = is_starting,
                                                       .count_keys = count_keys};
