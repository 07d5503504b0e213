/* The object store that all simulated nodes share: how they stream to it and start from it, and its faults. */
#include <stdio.h>

#include "net/node/tier/tier.h"
#include "persist/archive/archive.h"
#include "sim/devices/memory.h"
#include "sim/devices/store.h"
#include "sim/world/world_state.h"

#define DEADLINE_MS 5000

static void note(void *arg, const char *text) {
    const struct sim_node *n = arg;
    if (n->world->verbose) printf("%10lld n%u store: %s\n", (long long)n->world->now_us, n->index, text);
}

struct bucket_sim *bucket_of(const struct sim_node *n) { return n->world->buckets[swarm_group(n->world->swarm, n->index)]; }

const struct bucket_sim *world_bucket(const struct world *w, uint32_t index) { return bucket_of(&w->nodes[index]); }

void world_store_open(struct world *w, uint64_t seed) {
    for (uint32_t i = 0; w->swarm->stores && (!i || i < w->swarm->groups); i++) w->buckets[i] = bucket_sim_new(seed + i);
}

void world_store_close(struct world *w) {
    for (uint32_t i = 0; i < WORLD_GROUPS_MAX && w->buckets[i]; i++) bucket_sim_free(w->buckets[i]);
}

void store_faults(struct world *w) {
    struct bucket_faults faults = {0};
    uint32_t rate = w->hostile ? (uint32_t)w->swarm->store_fails : 0;
    faults.fail = faults.lose = faults.late = faults.slow = rate;
    faults.list_lag_us = w->hostile ? w->swarm->list_lag_ms * 1000 : 0;
    faults.short_page = (uint32_t)w->swarm->short_pages * (BUCKET_RATE_ALL / 100);
    faults.expire = w->hostile ? (uint32_t)w->swarm->store_expires : 0;
    faults.proxy = w->hostile ? (uint32_t)w->swarm->store_proxied : 0;
    faults.withhold = w->hostile ? (uint32_t)w->swarm->store_withholds * (BUCKET_RATE_ALL / 100) : 0;
    faults.keep_objects = w->hostile && w->swarm->store_locked;
    faults.out = w->hostile && w->store_out;
    for (uint32_t i = 0; i < WORLD_GROUPS_MAX && w->buckets[i]; i++) bucket_sim_faults(w->buckets[i], &faults);
}

void store_goes_out(struct world *w) {
    w->store_out = true;
    store_faults(w);
    event_push(w, (struct event){.at_us = w->now_us + world_between(w, 100000, 20000000), .kind = EVENT_STORE_BACK});
}

void store_is_back(struct world *w) {
    w->store_out = false;
    store_faults(w);
}

/* ------------------------------------------------------------------- nodes */

static void plan_step(struct sim_node *n, int64_t at_us) {
    if (at_us <= n->world->now_us) at_us = n->world->now_us + 1;
    n->archive_at_us = at_us;
    event_push(n->world, (struct event){.at_us = at_us, .kind = EVENT_ARCHIVE, .node = n->index, .life = n->life});
}

static void reads_shard(void *arg, uint32_t shard) { node_reads_shard(((struct sim_node *)arg)->node, shard); }
static void shard_read(void *arg, uint32_t shard) { node_read_shard(((struct sim_node *)arg)->node, shard); }
static void was_closed(void *arg, struct replica_id self) {
    struct sim_node *n = arg;
    n->is_void = n->is_void || n->loading;
    n->ended_alive = n->ended_alive || !n->given_up;
    node_was_closed(n->node, self);
}
static void judged(void *arg) { node_judged(((struct sim_node *)arg)->node); }
static void members_heard(void *arg, struct bytes table) { node_heard_members(((struct sim_node *)arg)->node, table); }

struct store world_store(struct world *w, uint32_t index) {
    struct bucket_sim *bucket = bucket_of(&w->nodes[index]);
    struct store_settings settings = STORE_SETTINGS_DEFAULT;
    settings.deadline_ms = DEADLINE_MS;
    struct memory *caller = memory_switch(NULL);
    struct store store = bucket ? store_sim_open(bucket, &settings) : (struct store){0};
    memory_switch(caller);
    return store;
}

void node_open_archive(struct sim_node *n) {
    struct world *w = n->world;
    const struct swarm *s = w->swarm;
    if (!bucket_of(n)) return;
    n->store = world_store(w, n->index);
    struct archive_config config = {ARCHIVE_CONFIG_DEFAULT};
    config.store = n->store;
    config.clock = n->node->clock;
    config.shards = n->node->shards;
    config.shard_count = n->node->shard_count;
    config.replicas = n->node->replicas;
    config.values = node_stored_values(n->node);
    if (!s->defaults) n->node->room.loading_spare = 0;
    config.self = gossip_self(n->node->gossip);
    config.before = gossip_previous_process(n->node->gossip);
    config.place = n->address;
    config.settings.segment_us = s->segment_ms * 1000;
    if (!s->defaults) {
        config.segment_bytes = 4000;
        config.waiting_bytes = (uint64_t)s->waiting_bytes;
        config.part_bytes = 3000;
        config.long_bytes = n->index % 2 ? 400 : 4000;
        config.series_us = 5000000;
        config.poll_us = 2000000;
    }
    if (s->page_names) config.page_names = (uint32_t)s->page_names;
    config.settings.keep_ms = s->store_keep_ms;
    config.awaits_listing = true;
    config.settings.memory_bytes = (uint64_t)swarm_limit(s, n->index);
    config.idle_us = 12 * config.poll_us;
    config.settings.rewrite_bytes_min = (uint64_t)s->rewrite_bytes;
    keyring_cluster(&config.keys, bytes_str("sim"), config.shard_count);
    config.changing = reads_shard;
    config.changed = shard_read;
    config.members_read = members_heard;
    config.stream_closed = was_closed;
    config.disk_data_checked = judged;
    config.note = note;
    config.arg = n;
    n->archive = archive_new(&config);
    node_stream(n->node, n->archive);
    n->loading = true;
    plan_step(n, w->now_us);
    struct memory *caller = memory_switch(NULL);
    if (w->ports.loads) w->ports.loads(w->ports.arg, n->index);
    memory_switch(caller);
}

void node_forget_archive(struct sim_node *n, bool whole) {
    if (n->loading) n->world->loaded_us = n->world->now_us;
    n->loading = false;
    if (!n->store.submit) return;
    struct memory *caller = memory_switch(NULL);
    store_close(&n->store);
    memory_switch(caller);
    if (whole) {
        node_stream(n->node, NULL);
        archive_free(n->archive);
    }
    n->archive = NULL;
}

struct stepping {
    struct sim_node *n;
    int64_t next_us;
};

static void step(void *arg) {
    struct stepping *s = arg;
    node_tell_alive(s->n->node);
    s->next_us = archive_step(s->n->archive, node_now(s->n->node));
}

static void count(struct world *w, const struct archive_status *before, const struct archive_status *now) {
    w->stats.segments += now->segments - before->segments;
    w->stats.store_images += now->segment_images - before->segment_images;
    w->stats.store_tails += now->tails - before->tails;
    w->stats.store_checkpoints += now->checkpoints - before->checkpoints;
    w->stats.store_merged += now->manifests_taken - before->manifests_taken;
    w->stats.store_given_up += now->checkpoints_lost - before->checkpoints_lost;
    w->stats.store_deleted += now->deleted - before->deleted;
    w->stats.store_compared += now->compared - before->compared;
    w->stats.store_again += now->read_again - before->read_again;
    w->stats.store_read += now->read_objects - before->read_objects;
}

void node_archives(struct sim_node *n) {
    struct world *w = n->world;
    struct stepping s = {.n = n};
    struct archive_status before, now;
    bucket_sim_now(bucket_of(n), w->now_us);
    archive_status(n->archive, 0, &before);
    if (!node_runs(n, &w->stats.ooms_archive, step, &s)) return;
    archive_status(n->archive, 0, &now);
    count(w, &before, &now);
    if (now.phase == ARCHIVE_STOPPED) {
        if (w->ports.stopped) w->ports.stopped(w->ports.arg, n->index, now.why);
        return;
    }
    if (n->loading && now.phase == ARCHIVE_STREAMING) {
        n->loading = false;
        w->loaded_us = w->now_us;
        store_sim_end_restore(&n->store);
        node_is_up(n);
    }
    if (!n->loading && w->ports.stored && archive_is_flushed(n->archive)) w->ports.stored(w->ports.arg, n->index);
    int64_t answer_us = store_sim_next_us(&n->store), next_us = w->now_us + s.next_us;
    plan_step(n, answer_us < next_us ? answer_us : next_us);
}

void world_flush(struct world *w) {
    for (uint32_t i = 0; i < w->node_count; i++)
        if (w->nodes[i].archive) archive_flush(w->nodes[i].archive);
}

void world_set_store_out(struct world *w, bool is_out) {
    w->store_out = is_out;
    store_faults(w);
}

bool world_has_stored(struct world *w, uint32_t index) { return w->nodes[index].archive && archive_is_flushed(w->nodes[index].archive); }

bool world_is_flushed(struct world *w) {
    for (uint32_t i = 0; i < w->node_count; i++)
        if (!world_has_stored(w, i)) return false;
    return true;
}

bool world_has_loaded_within(const struct world *w, int64_t us) {
    for (uint32_t i = 0; i < w->node_count; i++)
        if (w->nodes[i].loading) return true;
    return w->loaded_us && w->now_us - w->loaded_us < us;
}
