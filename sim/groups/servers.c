/* The threads of a node in a group, as net/main/main.c starts them. Each is a part of the world. */
#include <assert.h>
#include <stdio.h>

#include "net/clients/accounts.h"
#include "net/clients/events.h"
#include "net/routing/forwarding/route.h"
#include "net/decided/rule_change/participant.h"
#include "net/decided/voting.h"
#include "net/frontend/server/request.h"
#include "net/groups/serving.h"
#include "net/groups/migration/migrator.h"
#include "net/options/options.h"
#include "net/ordered/ordering.h"
#include "sim/connection/padding.h"
#include "sim/groups/trial.h"
#include "net/groups/group.h"

#define TICK_US 100000
#define JOIN_LOOK_US 20000
#define PROBES 64U
#define WORDS_MAX 40U
#define RUNNERS 3U

/* The first RUNNERS runners serve other groups, and the next ones run ordered commands. */
enum part {
    PART_CLIENTS,
    PART_MIGRATOR,
    PART_SERVING,
    PART_COMMON,
    PART_RULE_CHANGE,
    PART_ORDERING,
    PART_RUNNERS,
    PART_VOTING = PART_RUNNERS + 2 * RUNNERS
};
_Static_assert(PART_VOTING + (int)VOTING_PARTS <= TRIAL_CLIENTS_PART, "each thread is a part");

void words_put(struct connection *c, const char *words) { words_put_padded(c, words, 0); }

void words_put_padded(struct connection *c, const char *words, size_t pad_bytes) {
    struct buf last = {0};
    char text[512];
    const char *argv[WORDS_MAX] = {text};
    size_t argc = 1;
    snprintf(text, sizeof text, "%s", words);
    for (char *space = text; (space = strchr(space, ' ')) && argc < WORDS_MAX; argv[argc++] = ++space) *space = 0;
    if (pad_bytes) {
        padding_put(&last, bytes_str(argv[argc - 1]), pad_bytes);
        buf_put_byte(&last, 0);
        argv[argc - 1] = (const char *)last.data;
    }
    connection_put(c, argv, argc);
    buf_fini(&last);
}

static void configure(struct server *s, const char *text) {
    struct buf why = {0};
    enum status status = config_load_text(s->config, "sim", bytes_str(text), &why);
    assert(status == STATUS_OK);
}

void server_limit(struct server *s, int64_t bytes) {
    char text[80];
    snprintf(text, sizeof text, "maxmemory %lld\nmaxmemory-policy allkeys-lru\n", (long long)bytes);
    configure(s, text);
    host_set_room(&s->host);
}

/* ------------------------------------------------------------- start and end */

/* The voters are spread over the groups. */
static bool is_voter(const struct trial *t, uint32_t index) { return index * t->swarm->voters % t->nodes < t->swarm->voters; }

static void configure_voters(struct trial *t, uint32_t index) {
    char text[80];
    snprintf(text, sizeof text, "decided-databases %u\nvoters %d\nvoter %s\n", DATABASES, (int)t->swarm->voters,
             is_voter(t, index) ? "yes" : "no");
    configure(&t->servers[index], text);
}

/* The group of these nodes counts for no bootstrap. */
static void configure_voter_only(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    char text[32];
    snprintf(text, sizeof text, "groups %d\n", (int)t->swarm->groups - 1);
    if (config_integer(s->config, OPTION_GROUPS) == t->swarm->groups) configure(s, text);
    if (!swarm_is_voter_only(t->swarm, swarm_group(t->swarm, index))) return;
    configure(s, "group \"\"\n");
    if (is_voter(t, index)) configure(s, "voter only\n");
}

static void configure_regions(struct trial *t, uint32_t index) {
    char text[48];
    snprintf(text, sizeof text, "region r%u\n", swarm_region(t->swarm, index));
    configure(&t->servers[index], text);
    snprintf(text, sizeof text, "sequencer-region r%d\n", (int)t->swarm->sequencer_region - 1);
    if (t->swarm->sequencer_region) configure(&t->servers[index], text);
}

static void open_voter(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    struct buf error = {0};
    struct voting_config config = {.host = &s->host,
                                   .disk = world_disk(t->world, index),
                                   .log_bytes = (uint64_t)t->swarm->voter_log_bytes,
                                   .piece_bytes = (size_t)t->swarm->voter_piece_bytes};
    keyring_cluster(&config.keys, bytes_str("sim"), (uint32_t)t->swarm->shards);
    for (unsigned part = 0; part < VOTING_PARTS; part++) config.wakers[part] = world_waker(t->world, index, PART_VOTING + part);
    s->voting = voting_open(&config, &error);
    if (!s->voting) trial_fail(t, "n%u cannot vote: %.*s", index, (int)error.len, (char *)error.data);
    for (unsigned part = 0; s->voting && part < VOTING_PARTS; part++) waker_ring(&config.wakers[part]);
    buf_fini(&error);
}

static void start_ordering(struct server *s, const struct waker *wakers) {
    struct thread_port ports[RUNNERS];
    for (unsigned i = 0; i < RUNNERS; i++)
        ports[i] = (struct thread_port){.wake = wakers->ring, .arg = wakers[PART_RUNNERS + RUNNERS + i].arg};
    s->ordered_serving = ordering_start(&s->host, wakers[PART_ORDERING], ports, RUNNERS);
    waker_ring(&wakers[PART_ORDERING]);
}

static void open_server(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    struct waker wakers[WORLD_PARTS];
    char text[80];
    for (unsigned part = 0; part < WORLD_PARTS; part++) wakers[part] = world_waker(t->world, index, part);
    snprintf(text, sizeof text, "group g%u\ngroups %u\nshutdown-timeout 0\n", swarm_group(t->swarm, index),
             1 + swarm_group(t->swarm, (uint32_t)(t->nodes - t->swarm->late - 1)));
    s->config = config_new(option_table, OPTION_COUNT);
    if (t->swarm->leaf_waits) configure(s, "leaf-missing-writes-ms 0\n");
    s->trial = t;
    configure(s, t->swarm->ungrouped ? "shutdown-timeout 0\n" : text);
    if (swarm_only_saves(t->swarm, index)) configure(s, "save 3600 1\n");
    if (t->swarm->users) configure(s, "acl-replicate yes\n");
    if (t->swarm->voters) configure_voters(t, index);
    if (t->swarm->voter_only) configure_voter_only(t, index);
    if (t->swarm->ordered && t->swarm->regions) configure_regions(t, index);
    host_init(&s->host, world_node(t->world, index), s->config, &(struct host_ports){.wake = wakers->ring, .arg = wakers->arg});
    atomic_store(&s->host.loading, true);
    atomic_store(&s->host.joining, true);
    worker_init(&s->worker, &s->host);
    s->worker.outboxes.wake = wakers->ring;
    s->worker.outboxes.arg = wakers->arg;
    if (host_group(&s->host)) {
        s->migrator = migrator_new(&s->host, wakers[PART_MIGRATOR]);
        struct thread_port ports[RUNNERS];
        for (unsigned i = 0; i < RUNNERS; i++) ports[i] = (struct thread_port){.wake = wakers->ring, .arg = wakers[PART_RUNNERS + i].arg};
        s->serving = grouped_serving_new(&s->host, wakers[PART_SERVING], ports, RUNNERS);
    }
    if (t->swarm->ordered) start_ordering(s, wakers);
    rule_file_read(&s->host);
    rule_participant_wake_by(host_consensus(&s->host)->rule_participant, wakers[PART_RULE_CHANGE]);
    if (s->migrator) waker_ring(&wakers[PART_MIGRATOR]);
    if (s->serving) waker_ring(&wakers[PART_SERVING]);
    if (is_voter(t, index)) open_voter(t, index);
    if (!t->swarm->caps || t->has_lifted_limits) return;
    s->is_limited = true;
    server_limit(s, t->swarm->caps);
}

static void share_global_state(struct server *s, struct waker courier) {
    global_state_wake_by(host_global_state(&s->host), courier);
    waker_ring(&courier);
}

static void join(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    if (!s->has_joined && gossip_has_joined(s->host.node->gossip)) {
        s->has_joined = true;
        if (host_group(&s->host)) share_global_state(s, world_waker(t->world, index, PART_COMMON));
    }
    if (!s->has_joined || !global_state_is_current(host_global_state(&s->host))) return;
    accounts_follow_cluster(&s->host, true);
    atomic_store(&s->host.loading, false);
    atomic_store(&s->host.joining, false);
}

static void count_group(struct trial *t, const struct group_state *g) {
    t->counts.moved += g->moved_keys_sent;
    t->counts.interrupted += g->moves_interrupted;
    t->counts.copy_hits += g->slot_map->staleness.hits;
}

void server_lost(struct trial *t, uint32_t index, bool has_died) {
    struct server *s = &t->servers[index];
    visits_end(t, s, has_died);
    if (t->clients.arg) t->clients.end(t->clients.arg, index, has_died);
    if (s->config && !has_died) {
        if (host_group(&s->host)) count_group(t, host_group(&s->host));
        t->counts.delayed += s->host.router->commands_delayed;
        connection_close(&s->own);
        buf_fini(&s->pushed);
        if (s->voting) voting_close(s->voting);
        if (s->serving) grouped_serving_free(&s->host, s->serving);
        if (s->ordered_serving) ordering_end(&s->host);
        if (s->migrator) migrator_free(s->migrator);
        worker_fini(&s->worker);
        host_fini(&s->host);
        config_free(s->config);
    }
    memset(s, 0, sizeof *s);
}

bool server_runs(const struct trial *t, uint32_t index) { return world_node(t->world, index) && t->servers[index].config; }

struct server *server_up(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    return server_runs(t, index) && !atomic_load(&s->host.loading) ? s : NULL;
}

/* ------------------------------------------------------------------ clients */

/* The first node of a group has no limit. Others get theirs when they know that node, or they would delete for good what does not fit. */
static void limit_soon(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    if (!t->swarm->rooms || t->has_lifted_limits || s->is_limited) return;
    if (!index || !trial_is_in(t, index - 1, swarm_group(t->swarm, index))) return;
    if (excuse(EXCUSE_LIMIT_PUT_OFF, !losses_agreed_us(t))) return;
    s->is_limited = true;
    server_limit(s, t->swarm->rooms);
}

static void on_message(void *session, struct bytes message) {
    struct server *s = (void *)((char *)((struct session *)session)->host - offsetof(struct server, host));
    if (session == s->own.session)
        buf_put_bytes(&s->pushed, message);
    else
        s->trial->clients.message(session, message);
}

static int64_t serve_clients(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    if (!s->config) open_server(t, index);
    rules_follow(t, s);
    if (!server_up(t, index)) join(t, index);
    if (!server_up(t, index)) return trial_now(t) + JOIN_LOOK_US;
    if (trial_now(t) >= s->tick_us) {
        s->tick_us = trial_now(t) + TICK_US;
        limit_soon(t, index);
        worker_expire(&s->worker);
        worker_tick(&s->worker);
    }
    while (worker_next_ready(&s->worker)) continue;
    outboxes_deliver(&s->worker.outboxes, &(struct outbox_receiver){.message = on_message});
    losses_note_lacks(t);
    connection_serve(&s->own);
    int64_t next_us = t->clients.arg ? t->clients.serve(t->clients.arg, index) : visits_step(t, s);
    worker_flush(&s->worker);
    return next_us < s->tick_us ? next_us : s->tick_us;
}

struct sending {
    struct server *server;
    const char *words;
};

static void send_words(void *arg) {
    const struct sending *sending = arg;
    struct server *s = sending->server;
    if (!sending->words && s->own.session) request_finish(s->own.session); /* as a server does when its client hangs up */
    if (!sending->words || connection_is_lost(&s->own)) connection_close(&s->own);
    if (!sending->words) return;
    connection_open(&s->own, &s->worker, 0);
    words_put(&s->own, sending->words);
    connection_serve(&s->own);
    worker_commit(&s->worker);
    worker_flush(&s->worker);
}

static void set_events(void *arg) {
    const struct sending *sending = arg;
    char text[80];
    snprintf(text, sizeof text, "notify-keyspace-events %s\n", sending->words);
    configure(sending->server, text);
    events_choose(sending->server->host.events);
}

void server_set_events(struct trial *t, uint32_t index, const char *letters) {
    if (server_up(t, index)) world_enter(t->world, index, set_events, &(struct sending){&t->servers[index], letters});
}

void server_send(struct trial *t, uint32_t index, const char *words) {
    if (server_up(t, index)) server_send_while_loading(t, index, words);
}

void server_send_while_loading(struct trial *t, uint32_t index, const char *words) {
    if (!server_runs(t, index) || world_stands_still(t->world, index)) return;
    if (t->is_verbose && words) printf("%10lld n%u gets %s\n", (long long)trial_now(t), index, words);
    t->running = index;
    world_enter(t->world, index, send_words, &(struct sending){&t->servers[index], words});
}

/* -------------------------------------------------------------------- migrator */

/* A node that others have declared gone goes on with its old map. Other judges look at what becomes of its writes. */
static void check_single_writer(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    s->takes = 0;
    for (unsigned probe = 0; probe < PROBES; probe++) {
        struct bytes key = bytes_of(&(uint8_t){(uint8_t)('0' + probe)}, 1);
        struct key_location spot = slot_map_locate(host_slot_map(&s->host), slot_of(key), 0, key);
        s->takes |= (uint64_t)(spot.group == GROUP_OWN && !spot.is_frozen) << probe;
    }
    if (s->takes && swarm_is_voter_only(t->swarm, swarm_group(t->swarm, index)))
        trial_fail(t, "n%u has voter only, and takes merged keys", index);
    for (uint32_t other = 0; other < t->nodes; other++) {
        if (trial_is_in(t, other, swarm_group(t->swarm, index)) || !(t->servers[other].takes & s->takes)) continue;
        bool was_given_up = world_was_declared_gone(t->world, index) || world_was_declared_gone(t->world, other);
        if (excuse(t->why_two_maps, t->has_two_maps) || excuse(EXCUSE_GROUP_TWO_WRITERS, t->has_lost_group || was_given_up)) continue;
        trial_fail(t, "n%u and n%u are in two groups, and take writes for one key", index, other);
    }
}

static void print_map(const struct trial *t, const struct map *map) {
    printf("%10lld n%u has the map", (long long)trial_now(t), t->running);
    RANGES_EACH (range, &map->claims) {
        const struct claim *c = &range->claim;
        printf(" %u:%s/%llu", range->first, c->owner.text, (unsigned long long)c->epoch);
        if (claim_moves(c)) printf(">%s@%u%s", c->to.text, c->done, c->is_frozen ? "*" : "");
        if (c->course == COURSE_CANCELLED) printf("(cancelled)");
        if (c->course == COURSE_RETURN) printf("(returns %u)", c->end);
    }
    printf("\n");
}

/* A store that lists late may hide the last moves from a group that has lost all its nodes. */
static bool is_from_late_list(struct trial *t, const struct server *s) {
    uint64_t epoch = 0;
    RANGES_EACH (range, &host_group(&s->host)->map.claims) epoch = range->claim.epoch > epoch ? range->claim.epoch : epoch;
    if (epoch > t->epoch) t->epoch = epoch;
    return t->swarm->stores && t->swarm->list_lag_ms && t->has_lost_group && !t->is_calm && epoch && epoch < t->epoch;
}

static void follow_map(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    const struct slot_map *slot_map = host_slot_map(&s->host);
    const struct claim *frozen = map_frozen_for(&host_group(&s->host)->map, &slot_map->names[GROUP_OWN]);
    if (t->is_verbose) print_map(t, &host_group(&s->host)->map);
    bool is_second = t->founded && host_group(&s->host)->map.founded && t->founded != host_group(&s->host)->map.founded;
    bool is_old = is_from_late_list(t, s);
    if (!t->has_two_maps) t->why_two_maps = is_second ? EXCUSE_GROUP_TWO_MAPS : EXCUSE_GROUP_OLD_MAP;
    t->has_two_maps |= is_second || is_old;
    if (host_group(&s->host)->map.founded) t->founded = host_group(&s->host)->map.founded;
    check_single_writer(t, index);
    if (t->is_calm || !frozen || frozen->coordinator != world_node_id(t->world, index) || frozen->ballot == t->ballot) return;
    t->ballot = frozen->ballot;
    t->counts.freezes++;
    int64_t trip_us = t->swarm->latency_us + t->swarm->wake_us + t->swarm->batch_us + (t->swarm->regions ? t->swarm->far_us : 0);
    if (trial_draw(t, 100) < t->swarm->ambushes) world_ambush(t->world, trial_draw(t, 8 * trip_us));
}

/* Another group may give a frozen node up before its peers suspect it. */
static bool reaches_group(struct trial *t, uint32_t index) {
    struct member_line members[2 * WORLD_NODES_MAX];
    size_t room = sizeof members / sizeof *members, count = gossip_roll(t->servers[index].host.node->gossip, members, room);
    for (uint32_t i = 0; i < t->nodes; i++) {
        bool is_reached = i == index || !world_node(t->world, i) || !trial_is_in(t, i, swarm_group(t->swarm, index));
        for (size_t k = 0; k < count && k < room && !world_stands_still(t->world, i); k++)
            is_reached |= members[k].id.node == world_node_id(t->world, i) && members[k].connected && members[k].status == MEMBER_UP;
        if (!is_reached) return false;
    }
    return true;
}

static int64_t move(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    int64_t next_us = migrator_step(s->migrator);
    const struct group_state *g = host_group(&s->host);
    uint64_t aims = 0;
    for (unsigned group = GROUP_OWN; group < atomic_load(&g->slot_map->named); group++) {
        struct route_counts counts = {0};
        if (g->routes[group]) route_counts(g->routes[group], &counts);
        aims += counts.leader_changes;
    }
    t->upsets += aims != s->aims;
    t->splits += !reaches_group(t, index);
    s->aims = aims;
    if (s->changes != atomic_load(&g->slot_map->changes)) follow_map(t, index);
    s->changes = atomic_load(&g->slot_map->changes);
    return next_us;
}

static int64_t step_voting(struct trial *t, uint32_t index, unsigned part) {
    struct voting *v = t->servers[index].voting;
    int64_t next_us = voting_step(v, (enum voting_part)(part - PART_VOTING));
    if (part == PART_VOTING + (int)VOTING_WRITER && voter_will_sync(v->voter)) world_begin_sync(t->world, index, part);
    return next_us;
}

/* Other threads run between a runner's commands and its replies. */
static int64_t step_runner(struct server *s, unsigned i) {
    struct serving *serving = i < RUNNERS ? s->serving : s->ordered_serving;
    if (s->replying >> i & 1) {
        serving_reply(serving, i % RUNNERS);
        node_flush(s->host.node);
    } else if (!serving_run(serving, i % RUNNERS)) {
        return INT64_MAX;
    }
    s->replying ^= 1U << i;
    return 0;
}

int64_t server_step(void *trial, uint32_t index, unsigned part) {
    struct trial *t = trial;
    t->running = index;
    if (part == PART_CLIENTS) return serve_clients(t, index);
    if (part == TRIAL_CLIENTS_PART) return t->clients.step(t->clients.arg, index);
    if (part == PART_MIGRATOR) return move(t, index);
    if (part == PART_RULE_CHANGE) return rule_participant_step(host_consensus(&t->servers[index].host)->rule_participant);
    if (part == PART_ORDERING) return ordering_step(&t->servers[index].host);
    if (part >= PART_VOTING) return step_voting(t, index, part);
    if (part >= PART_RUNNERS) return step_runner(&t->servers[index], part - PART_RUNNERS);
    return part == PART_SERVING ? serving_step(t->servers[index].serving)
                                : global_state_step(host_global_state(&t->servers[index].host), true);
}
