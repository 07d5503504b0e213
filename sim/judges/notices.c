/* Checks that clients hear of an expiry when it happens, whether or not all members are reachable.
 *
 * The keys note:1, note:2 ... are set once, with a time to live. On each node one client subscribes to the event "expired", and reads
 * some of these keys with CLIENT TRACKING. A second after the end of a key that it has read, it must have got the event and an
 * invalidation. The event must not come early, or twice. */
#include <stdio.h>
#include <stdlib.h>

#include "net/clients/events.h"
#include "sim/judges/story.h"

#define NOTICES 32u
#define PATIENCE_MS 1000

struct notices {
    uint64_t last; /* number of the newest key, which is in slot number % NOTICES */
    struct notice {
        uint64_t number; /* 0: none */
        int64_t until_ms;
    } keys[NOTICES];
    struct reader {
        struct replica_id self; /* of the node */
        uint64_t time_steps;    /* of the node, too */
        int64_t ticked_ms;      /* when the node last looked for expired keys */
        struct reading {
            uint64_t number; /* 0: the key in this slot was not read */
            uint32_t events, invalidations;
            bool judged;
        } of[NOTICES];
    } readers[WORLD_NODES_MAX];
};

struct notices *notices_new(void) {
    return mem_zero(1, sizeof(struct notices));
}

void notices_forget(struct notices *n) { memset(n->keys, 0, sizeof n->keys); }

/* "message", the channel and the key; or "invalidate" and the key; or only "invalidate", if all keys may have changed. */
void notices_hear(struct client *c, struct bytes message) {
    char kind[16], key[64] = "";
    if (message.data[0] == '>') next_text(&message, kind, sizeof kind); /* the head of the push */
    next_text(&message, kind, sizeof kind);
    bool is_event = !strcmp(kind, "message");
    while (next_text(&message, key, sizeof key)) {
    }
    for (uint32_t i = 0; i < NOTICES && !is_event && !*key; i++) c->reader->of[i].invalidations++;
    if (strncmp(key, "note:", 5) != 0) return;
    uint64_t number = strtoull(key + 5, NULL, 10);
    struct reading *reading = &c->reader->of[number % NOTICES];
    if (reading->number == number) ++*(is_event ? &reading->events : &reading->invalidations);
}

struct reading_now {
    struct run *r;
    struct reader *reader;
    uint32_t index;
    uint64_t number; /* 0: only takes the messages that wait */
};

static void ask(struct client *c, const char *line) {
    struct bytes query = bytes_str(line);
    c->noticer_reply.len = 0;
    resp_client_data(c->noticer_resp, &query, &c->noticer_reply);
}

/* A GET of such a key might wait, and its reply would be taken for that of the next key. */
static bool is_evicted(struct node *node, uint64_t number) {
    char key[32];
    (void)snprintf(key, sizeof key, "note:%llu", (unsigned long long)number);
    struct shard *shard = node->shards[node_shard_of(node, bytes_str(key))];
    shard_lock(shard);
    bool has_ghosts = shard_has_ghosts(shard, shard_ref(shard, bytes_str(key)).hash);
    shard_unlock(shard);
    return has_ghosts;
}

static void read_key(void *arg) {
    const struct reading_now *q = arg;
    struct client *c = &q->r->clients[q->index];
    char line[48];
    client_up(q->r, q->index);
    if (client_is_closed(c, c->noticer)) client_hang_up(c, &c->noticer, c->noticer_resp);
    if (!c->noticer) {
        c->noticer = session_new(&c->worker, 5, "sim:6", "sim:2", true, &c->noticer_reply);
        c->noticer->owner = c;
        c->noticer_resp = resp_client_new(c->noticer);
        c->reader = q->reader;
        client_sets(c, "notify-keyspace-events", "Ex"); /* CONFIG SET would also undo the run's appendfsync */
        events_choose(c->host.events);
        ask(c, "HELLO 3\r\nCLIENT TRACKING ON\r\nSUBSCRIBE __keyevent@0__:expired\r\n");
    }
    client_hears(c);
    struct reading *reading = &q->reader->of[q->number % NOTICES];
    if (!q->number || reading->number == q->number || is_evicted(c->host.node, q->number)) return;
    (void)snprintf(line, sizeof line, "GET note:%llu\r\n", (unsigned long long)q->number);
    ask(c, line);
    if (c->noticer_reply.data[0] == '$') *reading = (struct reading){.number = q->number};
}

/* A node that has resynced has lost the keys that were read. One with a wrong time sees them end at other moments, also if its time
 * was only wrong between two visits. */
static bool visit_reader(struct run *r, struct notices *n, uint32_t index, uint64_t number) {
    struct reader *reader = &n->readers[index];
    struct replica_id self = self_of(world_node(r->world, index));
    bool knows = knows_the_time(r, index);
    struct gossip_stats stats;
    gossip_stats(world_node(r->world, index)->gossip, &stats);
    bool is_same = replica_id_compare(self, reader->self) == 0 && !excuse(EXCUSE_EVENTS_TIME_STEP, stats.time_steps != reader->time_steps);
    const struct client *c = &r->clients[index];
    if (!knows || !c->noticer || client_is_closed(c, c->noticer) || !is_same)
        *reader = (struct reader){.self = self, .time_steps = stats.time_steps};
    return knows && world_enter(r->world, index, read_key, &(struct reading_now){r, reader, index, number});
}

static void write_key(struct run *r, struct notices *n, uint32_t index, int64_t life_ms) {
    char key[32], life[24];
    int64_t from_ms = gossip_later_ms(world_node(r->world, index)->gossip, world_now_us(r->world));
    (void)snprintf(key, sizeof key, "note:%llu", (unsigned long long)++n->last);
    (void)snprintf(life, sizeof life, "%lld", (long long)life_ms);
    client_ask(r, index, 5, (const char *[]){"SET", key, "v", "PX", life});
    n->keys[n->last % NOTICES] = (struct notice){n->last, from_ms + life_ms};
}

void notices_act(struct run *r, struct notices *n, uint32_t index, int64_t life_ms) {
    struct rng *rng = world_rng(r->world);
    if (excuse(EXCUSE_TTL_OWN_CLOCK, !knows_the_time(r, index))) return;
    if (n->last < 3 || rng_percent(rng, 25)) {
        write_key(r, n, index, life_ms);
    } else {
        visit_reader(r, n, index, n->last - rng_below(rng, 3));
    }
}

void notices_judge(struct run *r, struct notices *n, uint32_t index) {
    if (!world_node(r->world, index) || !r->clients[index].noticer || !visit_reader(r, n, index, 0)) return;
    int64_t now_ms = node_now(world_node(r->world, index)).wall_ms;
    /* No node ticks while the simulator's client waits. The first tick after that may only begin to read a key's name from the SSD. */
    bool has_paused = now_ms - n->readers[index].ticked_ms >= PATIENCE_MS;
    n->readers[index].ticked_ms = now_ms;
    for (uint32_t i = 0; i < NOTICES; i++) {
        struct reading *reading = &n->readers[index].of[i];
        unsigned long long number = reading->number;
        int64_t late_ms = now_ms - n->keys[i].until_ms;
        if (!number || number != n->keys[i].number) continue;
        if (reading->events > 1) run_fail(r, index, "a subscriber has heard twice that note:%llu has expired", number);
        if (reading->events && late_ms < 0 && !excuse(EXCUSE_CLOCK_TOLERANCE, late_ms >= -2 * CLOCKS_AGREE_MS))
            run_fail(r, index, "a subscriber has heard early that note:%llu has expired", number);
        if (reading->judged || late_ms < PATIENCE_MS || (has_paused && world_has_ssd(r->world, index))) continue;
        char key[32];
        (void)snprintf(key, sizeof key, "note:%llu", number);
        bool was_evicted = journal_evicted(journal_key(world_node(r->world, index), 0, key));
        if ((!reading->events && !was_evicted) || !reading->invalidations)
            run_fail(r, index, "note:%llu expired %lld ms ago, and a %s has not heard of it", number, (long long)late_ms,
                     reading->events ? "tracking client" : "subscriber");
        reading->judged = true;
        r->app_counts.noticed++;
        r->app_counts.noticed_apart += !hears_all_members(r, index);
    }
}
