#include "sim/world/swarm.h"

#include "core/rng.h"
#include "gossip/gossip.h"
#include "sim/world/excuses.h"

const struct swarm_field swarm_table[] = {
#define X(name, least, most, help) {#name, least, most, help},
    SWARM(X)
#undef X
};
const int swarm_count = sizeof swarm_table / sizeof *swarm_table;

int64_t *swarm_at(struct swarm *s, int field) { return (int64_t *)s + field; }

void swarm_unset(struct swarm *s) {
    for (int i = 0; i < swarm_count; i++) *swarm_at(s, i) = SWARM_UNSET;
}

void swarm_print(const struct swarm *given) {
    for (int i = 0; i < swarm_count; i++) {
        int64_t value = *swarm_at((struct swarm *)(uintptr_t)given, i);
        if (value != SWARM_UNSET && value >= swarm_table[i].least) printf(" --%s %lld", swarm_table[i].name, (long long)value);
    }
}

/* Regions lie on a line: the first and the last are the farthest apart. */
int64_t swarm_far_us(const struct swarm *s, uint32_t a, uint32_t b) {
    if (s->regions < 2) return 0;
    int64_t apart = (int64_t)a % s->regions - (int64_t)b % s->regions;
    return (apart < 0 ? -apart : apart) * s->far_us / (s->regions - 1);
}

static int64_t upto(struct rng *rng, int64_t most) { return (int64_t)rng_below(rng, (uint64_t)most + 1); }

/* 1 to `most` in `percent` of the seeds, 0 in the others. */
static int64_t maybe(struct rng *rng, unsigned percent, int64_t most) {
    int on = rng_percent(rng, percent);
    int64_t value = 1 + upto(rng, most - 1);
    return on ? value : 0;
}

/* 1 to 2^bits, where small sizes are as likely as large ones: 8 to 15 is as likely as 512 to 1023. */
static int64_t any_size(struct rng *rng, unsigned bits) {
    uint64_t size = UINT64_C(1) << rng_below(rng, bits);
    return (int64_t)(size + rng_below(rng, size));
}

static void pick_cluster(struct rng *rng, struct swarm *s) {
    static const int64_t sizes[] = {1, 2, 2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7, 8, 9, 9};
    s->nodes = sizes[rng_below(rng, sizeof sizes / sizeof *sizes)];
    s->ops = 2000;
    s->shards = INT64_C(1) << rng_below(rng, 4);
    s->log_bytes = rng_percent(rng, 50) ? 200 + any_size(rng, 11) : 1 << 22;
    int quick = rng_percent(rng, 30); /* members are soon down, and gone */
    s->heartbeat_ms = quick ? 100 + upto(rng, 200) : 1000;
    s->gone_ms = quick && rng_percent(rng, 70) ? 1000 + upto(rng, 5000) : INT64_C(86400000);
    s->batch_us = rng_percent(rng, 70) ? 2000 : upto(rng, 20000);
    s->past = rng_percent(rng, 10) ? 240 + upto(rng, 40) : maybe(rng, 20, 10);
    s->late = maybe(rng, 20, 3);
    if (s->late >= s->nodes) s->late = s->nodes - 1;
}

static void pick_workload(struct rng *rng, struct swarm *s) {
    s->pause_us = rng_percent(rng, 50) ? any_size(rng, 16) : 1 + upto(rng, rng_percent(rng, 30) ? 200000 : 50000);
    s->keys = rng_percent(rng, 30) ? 1 + upto(rng, 2) : 1 + upto(rng, 23);
    s->typed = rng_percent(rng, 50);
    s->strings = maybe(rng, 85, 20);
    s->counters = maybe(rng, 75, 30);
    s->deletes = maybe(rng, 75, 20);
    s->sets = maybe(rng, 65, 20);
    s->hashes = maybe(rng, 65, 20);
    if (!(s->strings + s->counters + s->sets + s->hashes)) s->strings = 1;
    s->flushes = maybe(rng, 40, rng_percent(rng, 30) ? 30 : 4);
    s->others = maybe(rng, 60, 50);
    s->expiries = maybe(rng, 50, 80);
    s->big = rng_percent(rng, 10) ? 5 + upto(rng, 30) : 0;
    s->waits = maybe(rng, 30, 10);
}

static void pick_network(struct rng *rng, struct swarm *s) {
    s->latency_us = 100 + upto(rng, rng_percent(rng, 30) ? 300000 : 3000);
    s->loss = maybe(rng, 50, 30);
    s->duplicates = maybe(rng, 40, 30);
    s->reorders = maybe(rng, 40, 50);
    s->corrupts = maybe(rng, 20, 5);
}

static void pick_faults(struct rng *rng, struct swarm *s) {
    s->cuts = maybe(rng, 60, rng_percent(rng, 50) ? 30 : 300);
    s->crashes = maybe(rng, 45, rng_percent(rng, 50) ? 8 : 60);
    s->stops = maybe(rng, 25, 30);
    s->slows = maybe(rng, 20, 20);
    s->leaves = maybe(rng, 25, 30);
    s->forgets = maybe(rng, 20, 200);
    /* FORGET refuses members that are not down. With slow heartbeats hardly any would be. */
    if (s->forgets && s->heartbeat_ms == 1000) s->heartbeat_ms = 100;
    s->jumps = maybe(rng, 35, 40);
    s->skew_ms = rng_percent(rng, 50) ? any_size(rng, 25) : 0;
    s->drift = maybe(rng, 20, 100);
}

/* This function and the next ones came later. Each has a random generator of its own, so that old seeds still pick the same numbers for
 * everything else. */
static void pick_disks(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xd15c);
    s->disks = rng_percent(&rng, 35);
    s->sync = upto(&rng, 2);
    s->rewrite_bytes = rng_percent(&rng, 70) ? 500 + any_size(&rng, 14) : 1 << 26;
    s->power = rng_percent(&rng, 50) ? 50 : upto(&rng, 100);
    s->crashes_all = maybe(&rng, 40, 20);
    s->fulls = maybe(&rng, 30, 20);
    s->rots = maybe(&rng, 15, 20);
    s->disk_fails = maybe(&rng, 30, 20000);
    int64_t crashes = maybe(&rng, 90, 40);
    if (s->disks && !s->crashes) s->crashes = crashes;
    s->dying = maybe(&rng, 60, 100);
    s->holes = maybe(&rng, 70, 100);
    s->blackouts = maybe(&rng, 50, 40);
}

static void pick_memory(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x003);
    s->ooms = maybe(&rng, 30, rng_percent(&rng, 50) ? 20 : 200);
}

static void pick_writers(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x3417e);
    s->writers = rng_percent(&rng, 50);
}

static void pick_store(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x570e);
    s->stores = rng_percent(&rng, 25);
    s->segment_ms = rng_percent(&rng, 50) ? 500 : 1 + upto(&rng, 2000);
    s->waiting_bytes = rng_percent(&rng, 50) ? 1 << 26 : 100 + any_size(&rng, 14);
    s->store_fails = maybe(&rng, 50, 200000);
    s->store_outs = maybe(&rng, 40, 10);
    s->disks_lost = maybe(&rng, 60, 20);
    int64_t crashes = maybe(&rng, 90, 40);
    if (s->stores && !s->crashes) s->crashes = crashes;
    s->list_lag_ms = maybe(&rng, 40, rng_percent(&rng, 70) ? 2000 : 30000);
}

static void pick_pieces(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x91ece);
    s->piece_bytes = rng_percent(&rng, 50) ? any_size(&rng, 12) : 4 << 20;
}

static void pick_lives(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x11fe);
    s->lives = maybe(&rng, 40, 40);
    int64_t skew_ms = any_size(&rng, 25);
    if (s->lives && rng_percent(&rng, 80)) s->skew_ms = skew_ms;
}

static void pick_transactions(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x3a17);
    s->transactions = maybe(&rng, 40, 40);
}

static void pick_scripts(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x10a);
    s->scripts = maybe(&rng, 60, 90);
}

static void pick_caches(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xcac4e);
    s->caches = maybe(&rng, 40, 40);
}

static void pick_posts(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x9057);
    s->posts = maybe(&rng, 30, 40);
}

static void pick_databases(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xdb);
    s->databases = maybe(&rng, 30, 40);
}

static void pick_travels(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x7a4e1);
    s->travels = maybe(&rng, 25, 40);
}

static void pick_past_members(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xdead);
    s->dead = rng_percent(&rng, 50) ? maybe(&rng, 10, 20) : maybe(&rng, 10, 400);
    s->pods = maybe(&rng, 20, 100);
}

static void pick_sorted(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x25e7);
    s->zsets = maybe(&rng, 60, 20);
}

static void pick_lists(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x1157);
    s->lists = maybe(&rng, 50, 80);
    int64_t others = 1 + upto(&rng, 49);
    if (s->lists && rng_percent(&rng, 50)) s->others = others;
}

static void pick_younger_types(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x5ce7c4);
    s->sketches = maybe(&rng, 30, 20);
    s->streams = maybe(&rng, 30, 30);
}

static void pick_jobs(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x10b5);
    s->jobs = maybe(&rng, 25, 40);
}

static void pick_regions(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x4e91);
    s->regions = rng_percent(&rng, 35) ? 2 + upto(&rng, 2) : 0;
    s->far_us = any_size(&rng, 18);
    if (s->regions && s->piece_bytes < 1 << 13) s->piece_bytes = 1 << 13; /* each piece takes the time to the other region and back */
}

static void pick_rooms(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x4007);
    s->rooms = rng_percent(&rng, 12) ? 100 + any_size(&rng, 13) : 0;
    s->larges = 1 + maybe(&rng, 30, 2);
    s->caps = !s->rooms && rng_percent(&rng, 10) ? 8000 + any_size(&rng, 14) : 0;
    s->budget = rng_percent(&rng, 25) ? any_size(&rng, 11) : 0;
    s->pages = s->rooms ? upto(&rng, 30) : s->caps ? 50 + upto(&rng, 45) : 0;
}

/* As for `lives`, only one clock is wrong then. */
static void pick_revokes(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x4ef0);
    s->revokes = maybe(&rng, 25, 40);
    if (s->revokes && !s->lives) s->lives = 1;
}

static void pick_tags(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x7a95);
    s->tags = maybe(&rng, 20, 50);
    if (s->tags && rng_percent(&rng, 50)) s->skew_ms = s->jumps = s->drift = 0;
}

static void pick_retiring(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x4e714e);
    s->retire_ms = rng_percent(&rng, 40) ? 0 : 1 + (int64_t)rng_below(&rng, 3000);
}

static void pick_mistakes(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xf17);
    s->replaced_ms = maybe(&rng, 60, 30000);
    s->misfits = maybe(&rng, 10, 30);
    s->copies = maybe(&rng, 15, 30);
}

static void pick_operations(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x7e43);
    s->names = maybe(&rng, 20, 100);
    s->terms = maybe(&rng, 25, 20);
}

static void pick_store_habits(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ UINT64_C(0x7061676573));
    s->short_pages = maybe(&rng, 40, 70);
    s->store_expires = maybe(&rng, 20, 20000);
    s->store_locked = rng_percent(&rng, 10);
    s->store_proxied = maybe(&rng, 20, 20000);
    s->store_withholds = maybe(&rng, 25, 30);
    s->store_keep_ms = maybe(&rng, 40, 60000);
    s->page_names = maybe(&rng, 50, 20);
}

/* A copy is a peer that the judges do not know. */
static void expect_copies(struct swarm *s) {
    s->waits = s->pods = 0;
    if (!s->replaced_ms) s->replaced_ms = 1000000;
}

#define APPS_PERCENT 35 /* of the runs */

static void pick_apps(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xa995);
    s->apps = rng_percent(&rng, APPS_PERCENT) ? 20 + upto(&rng, 60) : 0;
}

/* No node ends or is given up, so eviction must lose no key. A node that knows only dead members would take itself for cut off. */
static void keep_values(struct swarm *s) {
    s->crashes = s->crashes_all = s->ooms = s->leaves = s->forgets = s->disks = s->disks_lost = s->pods = s->dead = s->late = s->terms = 0;
    s->ssd_rots = s->blackouts = s->rots = 0;
    s->gone_ms = INT64_C(86400000);
}

static void pick_eviction(uint64_t seed, const struct swarm *given, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xe71c7);
    s->strands = rng_percent(&rng, 60);
    s->policy = maybe(&rng, 50, 7);
    s->patience = 10 + upto(&rng, 40);
    s->fresh = maybe(&rng, 50, 100);
    if (s->rooms && s->strands && rng_percent(&rng, 70)) s->rooms += 8000, s->pages += 20;
    if (s->caps && rng_percent(&rng, 50)) s->pages /= 2;
    if (s->caps && rng_percent(&rng, 20) && given->caps == SWARM_UNSET) s->rooms = s->caps, s->caps += s->caps / 2;
}

/* The tables of 256 shards alone would fill a node with a limit. */
static void shape_defaults(struct swarm *s) {
    const struct gossip_config usual = {GOSSIP_CONFIG_DEFAULT};
    if (!s->rooms && !s->caps) s->shards = 256;
    s->log_bytes = (64 << 20) / s->shards;
    s->heartbeat_ms = usual.heartbeat_ms;
    s->gone_ms = usual.gone_ms;
    s->batch_us = usual.batch_us;
    s->piece_bytes = (int64_t)usual.piece_bytes;
    s->replaced_ms = usual.replaced_ms;
    s->retire_ms = usual.retire.after_ms;
    s->rewrite_bytes = 64 << 20;
    s->segment_ms = 500;
    s->defaults = s->writers = s->sync = s->strands = 1;
    s->large = s->budget = 0;
}

static void pick_defaults(uint64_t seed, const struct swarm *given, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xdefa);
    bool is_drawn = rng_percent(&rng, s->rooms || s->caps ? 20 : 2) && given->nodes == SWARM_UNSET && given->groups <= 0;
    if (given->defaults != SWARM_UNSET ? given->defaults : is_drawn) shape_defaults(s);
}

/* Nothing goes wrong, so keys that are used all the time must stay. */
static void shape_calm(struct swarm *s) {
    s->cuts = s->crashes = s->crashes_all = s->stops = s->slows = s->leaves = s->forgets = s->loss = s->corrupts = s->flushes = 0;
    s->late = s->regions = s->disks = s->big = s->names = s->ooms = s->terms = s->dead = s->databases = 0;
    s->latency_us = 500;
    s->pause_us = 100000;
}

/* Sets, a very short log and a slow network. Nodes then repair by comparing cells (lattice/shard.h), and learn of other writes while the
 * answer is on its way. */
static void shape_late_answers(struct swarm *s) {
    s->nodes = 4;
    s->shards = 1;
    s->log_bytes = 100;
    s->pause_us = 20000;
    s->keys = 2;
    s->latency_us = 300000;
    s->reorders = 50;
    s->sets = s->deletes = 20;
    s->counters = s->strings = s->hashes = s->zsets = s->sketches = s->streams = s->jobs = s->lists = s->typed = s->others = s->databases = s->flushes = s->crashes = s->big = 0;
}

/* One counter, and nodes that are slow at times. Deltas then arrive long after the digests that mention them. */
static void shape_late_deltas(struct swarm *s) {
    s->nodes = 3;
    s->heartbeat_ms = 100;
    s->pause_us = 100000;
    s->keys = 1;
    s->slows = 60;
    s->reorders = 50;
    s->counters = 30;
    s->strings = s->deletes = 10;
    s->sets = s->hashes = s->zsets = s->sketches = s->streams = s->jobs = s->lists = s->typed = s->others = s->databases = s->flushes = s->crashes = s->big = 0;
}

static void pick_rekeys(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x6e3e7);
    if (rng_percent(&rng, 10)) s->rekeys = 10 + upto(&rng, 200);
}

static void pick_users(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xac1);
    s->users = maybe(&rng, 12, 30);
}

static void pick_fields(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0xf1e1d);
    s->fields = rng_percent(&rng, 50) ? 20 + upto(&rng, 30) : 0;
    s->races = rng_percent(&rng, 60) ? 20 + upto(&rng, 50) : 0;
}

static void pick_large(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x1a26e);
    s->large = rng_percent(&rng, 50) ? 2 + upto(&rng, 10) : 0;
    s->editions = maybe(&rng, 30, 30);
}

static void pick_patches(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x9a7c4);
    s->patches = rng_percent(&rng, 25) ? 10 + upto(&rng, 40) : 0;
}

static void pick_orders(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x04de4);
    s->orders = rng_percent(&rng, 20) ? 10 + upto(&rng, 40) : 0;
}

#define DECIDED_BYTES 50000
#define VOTERS_PERCENT 12 /* of the runs */

/* A run with voters needs time for elections, and a network that lets some commands through. */
static void pick_voters(uint64_t seed, const struct swarm *given, struct swarm *s) {
    static const int64_t counts[] = {1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5};
    struct rng rng;
    rng_seed(&rng, seed ^ 0x707e5);
    bool votes = rng_percent(&rng, VOTERS_PERCENT) && given->nodes == SWARM_UNSET;
    s->voters = counts[rng_below(&rng, sizeof counts / sizeof *counts)];
    if (given->voters != SWARM_UNSET) s->voters = given->voters;
    else if (!votes) s->voters = 0;
    s->spares = s->voters ? upto(&rng, s->voters < 3 ? s->voters - 1 : 2) : 0;
    s->reseats = maybe(&rng, 60, 40);
    s->election_ms = 100 + upto(&rng, 400);
    s->voter_log_bytes = rng_percent(&rng, 80) ? 256 + any_size(&rng, 14) : 8 << 20;
    s->voter_piece_bytes = rng_percent(&rng, 50) ? 30 + any_size(&rng, 10) : 256 << 10;
    s->wake_us = any_size(&rng, 14);
    s->calm_ms = s->sundries = 0;
    if (!s->voters) return;
    s->nodes = s->voters + s->spares + maybe(&rng, 40, 2);
    /* Decided keys are never evicted, so voters need room for them. */
    if (s->rooms) s->larges = s->voters + s->spares, s->nodes += s->nodes == s->larges;
    if (s->caps) s->caps += DECIDED_BYTES;
    s->pause_us = 20000 + upto(&rng, 60000);
    if (rng_percent(&rng, 80)) s->latency_us = 100 + upto(&rng, 20000);
    if (rng_percent(&rng, 50)) s->skew_ms = s->drift = 0;
    if (rng_percent(&rng, 60)) s->cuts = 5 + upto(&rng, 40);
    if (rng_percent(&rng, 80)) s->calm_ms = 3000;
    if (s->calm_ms) s->late = 0;
    if (given->nodes == SWARM_UNSET) s->sundries = maybe(&rng, 50, 8);
    s->election_ms += (8 * (s->regions ? s->far_us : 0) + 4 * s->latency_us) / 1000;
}

static void pick_voter_syncs(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x510d15c);
    s->voter_sync_ms = rng_percent(&rng, 60) ? any_size(&rng, 12) : 0;
}

static void expect_voters(struct swarm *s) {
    if (s->voters > s->nodes) s->voters = s->nodes;
    if (s->spares > s->nodes - s->voters) s->spares = s->nodes - s->voters;
    if (s->spares >= s->voters) s->spares = s->voters - 1;
}

/* A move needs all members of two groups. So faults are mostly rarer here, and some are aimed at moves. */
static void pick_groups(uint64_t seed, int64_t groups, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x64095);
    s->nodes = groups + upto(&rng, groups);
    if (rng_percent(&rng, 75)) s->nodes = 2 * groups + upto(&rng, groups < 4 ? groups : 1);
    s->late = maybe(&rng, 30, 3);
    s->keys = 1 + upto(&rng, 7);
    s->pause_us = 5000 + upto(&rng, 50000);
    s->plans = 10 + upto(&rng, 100);
    s->ambushes = maybe(&rng, 70, 40);
    s->calm_ms = rng_percent(&rng, 85) ? 3000 : 0;
    s->terms = maybe(&rng, 30, 10);
    if (rng_percent(&rng, 85)) s->latency_us = 100 + upto(&rng, 10000);
    if (rng_percent(&rng, 40)) s->disks = 1, s->sync = 2, s->rots = s->disks_lost = 0, s->crashes = 1 + upto(&rng, 30);
    int64_t *const rates[] = {&s->cuts, &s->crashes, &s->ooms, &s->stops, &s->slows, &s->leaves, &s->crashes_all, &s->blackouts, &s->loss};
    bool is_mild = rng_percent(&rng, 80);
    for (size_t i = 0; is_mild && i < sizeof rates / sizeof *rates; i++) *rates[i] = (*rates[i] + 3) / 4;
    s->rooms = rng_percent(&rng, 12) ? 2000 + any_size(&rng, 13) : 0;
    s->caps = !s->rooms && rng_percent(&rng, 12) ? 6000 + any_size(&rng, 13) : 0;
    s->voters = groups > 1 && rng_percent(&rng, 15) ? 3 : 0;
    /* Small shards migrate together from 16 on. */
    if (rng_percent(&rng, 30)) s->shards = rng_percent(&rng, 25) ? 256 : s->rooms || s->caps ? 16 : 32;
    s->dead = s->misfits = s->copies = s->rekeys = s->budget = s->names = s->lives = s->revokes = 0;
}

/* Without groups, the SSDs are those of nodes that evict, and may be small. With groups no key may be lost, so they have room for all. */
static void pick_ssds(uint64_t seed, const struct swarm *given, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x55d);
    bool is_drawn = rng_percent(&rng, 40) && given->nodes == SWARM_UNSET && given->groups <= 0 && (s->rooms || s->caps);
    s->ssds = is_drawn ? 4000 + any_size(&rng, 16) : 0;
    s->ssd_spills = 1 + maybe(&rng, 80, 30);
    s->ssd_us = 1 + any_size(&rng, 16);
    s->ssd_fails = maybe(&rng, 40, 20000);
    s->ssd_rots = maybe(&rng, 25, 30);
}

static void pick_saves(uint64_t seed, const struct swarm *given, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x5a7e5);
    bool is_drawn = rng_percent(&rng, 25) && given->groups > 0 && given->disks == SWARM_UNSET;
    s->saves = given->saves != SWARM_UNSET ? given->saves : is_drawn ? 1 + rng_percent(&rng, 30) : 0;
    if (s->saves) s->disks = 1, s->rots = 0;
}

static void shape_measured(struct swarm *s) {
    shape_calm(s);
    s->ooms = s->jumps = s->skew_ms = s->drift = s->duplicates = s->reorders = s->stores = s->rooms = s->terms = s->plans = s->past = 0;
    s->caps = s->voters = s->users = 0;
    s->heartbeat_ms = s->calm_ms = 1000;
    s->gone_ms = INT64_C(86400000);
    s->log_bytes = s->piece_bytes = 1 << 22;
    s->batch_us = 2000;
    s->pause_us = 20000;
    s->far_us = 100000;
    s->wake_us = 100;
}

/* A link has room for heartbeats, and for all values within the time to settle. Padding is just above one of the two sizes from which values become ghosts. */
static void pick_links(uint64_t seed, const struct swarm *given, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x1126);
    int64_t regions = given->regions != SWARM_UNSET ? given->regions : s->regions;
    bool is_drawn = rng_percent(&rng, 60) && regions > 1 && given->nodes == SWARM_UNSET && given->measures <= 0;
    s->link_queue_ms = 500 + any_size(&rng, 14);
    s->pad_bytes = rng_percent(&rng, 85) && !s->caps ? 4200 : 300;
    if (!is_drawn && given->link_kbit <= 0) return;
    if (s->piece_bytes < 1 << 13) s->piece_bytes = 1 << 13; /* as in pick_regions */
    s->link_kbit = (s->voters || given->groups > 0 ? 1000 : 150) + 30000 * s->nodes / s->heartbeat_ms + any_size(&rng, 12);
    s->floods = maybe(&rng, 50, 20);
    s->pads = maybe(&rng, 90, 80);
}

static void take_given(const struct swarm *given, struct swarm *out) {
    for (int i = 0; i < swarm_count; i++) {
        int64_t value = *swarm_at((struct swarm *)(uintptr_t)given, i);
        if (value != SWARM_UNSET) *swarm_at(out, i) = value;
    }
}

/* Slow links and short pages keep these runs cheap. */
static void vary_load(uint64_t seed, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x10ad);
    s->regions = 2 + rng_percent(&rng, 30);
    s->nodes = s->regions + maybe(&rng, 65, 2 * s->regions);
    s->shards = INT64_C(1) << upto(&rng, 4);
    s->writers = rng_percent(&rng, 50);
    s->far_us = 10000 + upto(&rng, 190000);
    s->link_kbit = 1000 + upto(&rng, 1500);
    s->link_queue_ms = 2000 + upto(&rng, 10000);
    s->load_ms = 8000 + upto(&rng, 12000);
    s->page_bytes = 8000 + upto(&rng, 22000);
    s->page_noise = rng_percent(&rng, 50) ? 100 : 25 + upto(&rng, 25);
    s->page_keys = maybe(&rng, 50, 200);
    s->page_shape = maybe(&rng, 40, 2);
    s->page_regions = 1 + maybe(&rng, 30, 2);
    s->page_visits = rng_percent(&rng, 60);
    s->small_bytes = rng_percent(&rng, 25) ? 400000 + upto(&rng, 400000) : 0;
    s->late = rng_percent(&rng, 20);
    s->cut_ms = maybe(&rng, 45, 12000);
    s->cut_breaks = rng_percent(&rng, 50);
    s->floods = rng_percent(&rng, 35);
    if (rng_percent(&rng, 25)) s->log_bytes = 1000;
}

/* A run of pages has the server's settings, since its judge knows how long things may take with those. */
static void pick_load(uint64_t seed, const struct swarm *given, struct swarm *s) {
    *s = (struct swarm){.regions = 2, .shards = 16, .log_bytes = 1 << 22, .piece_bytes = 4 << 20, .heartbeat_ms = 1000, .gone_ms = 86400000,
                        .batch_us = 2000, .writers = 1, .far_us = 150000, .link_kbit = 5000, .link_queue_ms = 10000, .load_ms = 20000,
                        .page_bytes = 100000, .page_noise = 20, .cut_breaks = 1, .pad_bytes = 16};
    if (given->measures <= 0) vary_load(seed, s);
    take_given(given, s);
    if (s->regions < 2) s->regions = 2;
    if (s->nodes < s->regions) s->nodes = s->regions;
    if (s->late >= s->nodes) s->late = s->nodes - 1;
    if (s->page_regions > s->regions) s->page_regions = s->regions;
    if (s->page_regions < 1) s->page_regions = 1;
    if (s->page_bytes < 100) s->page_bytes = 100;
    if (s->link_kbit < 100) s->link_kbit = 100;
    if (s->cut_ms) s->floods = 0;
    s->groups = s->voters = s->stores = s->ooms = s->blackouts = 0;
}

static void pick_members(uint64_t seed, const struct swarm *given, struct swarm *out) {
    struct rng rng;
    *out = (struct swarm){0};
    rng_seed(&rng, seed ^ 0x5eed);
    pick_cluster(&rng, out);
    pick_workload(&rng, out);
    pick_network(&rng, out);
    pick_faults(&rng, out);
    pick_disks(seed, out);
    pick_memory(seed, out);
    pick_store(seed, out);
    pick_writers(seed, out);
    pick_pieces(seed, out);
    pick_lives(seed, out);
    pick_past_members(seed, out);
    pick_transactions(seed, out);
    pick_scripts(seed, out);
    pick_caches(seed, out);
    pick_posts(seed, out);
    pick_databases(seed, out);
    pick_travels(seed, out);
    pick_sorted(seed, out);
    pick_lists(seed, out);
    pick_younger_types(seed, out);
    pick_regions(seed, out);
    pick_jobs(seed, out);
    pick_rooms(seed, out);
    pick_apps(seed, out);
    if (given->nodes != SWARM_UNSET) out->rooms = out->caps = out->budget = out->pages = out->travels = 0, out->larges = 1; /* a run that was kept before there were limits, and tokens */
    else pick_revokes(seed, out); /* and these */
    if (given->tags) pick_tags(seed, out);
    out->retire_ms = out->replaced_ms = out->misfits = out->copies = out->names = out->terms = out->rekeys = 0;
    if (given->nodes == SWARM_UNSET) pick_retiring(seed, out);
    if (given->nodes == SWARM_UNSET) pick_mistakes(seed, out);
    if (given->nodes == SWARM_UNSET) pick_operations(seed, out);
    if (given->nodes == SWARM_UNSET) pick_rekeys(seed, out);
    out->users = out->fields = out->large = out->editions = out->patches = 0;
    if (given->nodes == SWARM_UNSET) pick_large(seed, out);
    if (given->nodes == SWARM_UNSET) pick_patches(seed, out);
    if (given->nodes == SWARM_UNSET) pick_orders(seed, out);
    if (given->nodes == SWARM_UNSET) pick_fields(seed, out);
    if (given->nodes == SWARM_UNSET) pick_users(seed, out);
    out->short_pages = out->store_expires = out->store_locked = out->store_proxied = out->store_withholds = 0;
    out->store_keep_ms = out->page_names = 0;
    if (given->nodes == SWARM_UNSET) pick_store_habits(seed, out);
    uint64_t shape = rng_below(&rng, 100);
    if (shape < 10) shape_late_answers(out);
    else if (shape < 15) shape_late_deltas(out);
    else if (shape < 45 && (given->caps != SWARM_UNSET ? given->caps : out->caps)) shape_calm(out);
    if (given->rooms > 0) out->caps = 0;
    if (given->caps > 0) out->rooms = 0;
    if (given->nodes == SWARM_UNSET && given->groups <= 0) pick_eviction(seed, given, out);
    pick_voters(seed, given, out);
    pick_voter_syncs(seed, out);
    out->groups = out->plans = out->ambushes = out->measures = 0;
    if (given->groups > 0) pick_groups(seed, given->groups, out);
    pick_ssds(seed, given, out);
    pick_saves(seed, given, out);
    pick_defaults(seed, given, out);
    pick_links(seed, given, out);
    if (given->groups > 0 && given->measures > 0) shape_measured(out);
    out->voter_only = seed / 20 % 2;
    out->drills = given->nodes == SWARM_UNSET && given->groups <= 0 && seed / 3 % 2;
    take_given(given, out);
    if (out->regions < 2) out->link_kbit = 0;
    if (!out->link_kbit) out->floods = 0;
    if (out->groups > out->nodes) out->groups = out->nodes;
    if (out->groups < 3 || !out->voters) out->voter_only = 0;
    if (out->groups) out->misfits = out->copies = 0;
    if (!out->groups || !out->disks) out->saves = 0;
    if (out->voters) expect_voters(out);
    if (out->caps) out->strands = 1;
    if (!out->apps) out->fields = out->races = 0;
    if (out->caps) out->large = 0; /* a few tallies of 2 kB would fill such a node */
    if (out->large < 2 || out->rooms || out->caps) out->editions = 0; /* a full node would evict them */
    if (out->rooms || out->caps) out->orders = 0;
    if (out->rooms && !out->strands) keep_values(out);
    if (out->saves) out->disks = 1;
    if ((out->apps || (out->rooms && out->revokes)) && !out->lives && !out->groups) out->skew_ms = out->jumps = out->drift = 0; /* without `lives`, all clocks would be wrong */
    if (!out->disks && !out->voters) out->power = out->fulls = out->rots = out->disk_fails = out->dying = out->holes = out->blackouts = out->disks_lost = 0;
    if (!out->stores) out->store_fails = out->store_outs = out->list_lag_ms = 0;
    if (!out->stores && !out->voters) out->disks_lost = 0;
    if (!out->stores) out->short_pages = out->store_expires = out->store_locked = out->store_proxied = out->store_withholds = 0;
    if (!out->stores) out->store_keep_ms = out->page_names = 0;
    if (!out->disks && !out->stores && !out->voters) out->crashes_all = 0;
    if (out->disks || out->stores) out->pods = 0;
    if (out->nodes == WORLD_NODES_MAX) out->misfits = out->copies = 0;
    if (out->copies || out->misfits) out->rekeys = 0; /* the operator does not know of strays, so their keys would grow old */
    if (out->stores || out->rooms || out->caps) out->copies = 0;
    if (out->copies) expect_copies(out);
    if (out->copies || out->misfits) out->corrupts = 0; /* a damaged frame looks like one under another key */
    if (out->late >= out->nodes) out->late = out->nodes - 1;
}

/* The members are those of a run with groups. Most keep each write and have right clocks, so that most reads can be judged. */
static void pick_leaves(uint64_t seed, const struct swarm *given, struct swarm *out) {
    struct swarm s;
    struct rng rng;
    rng_seed(&rng, seed ^ 0x1eaf);
    swarm_unset(&s);
    s.groups = 1 + maybe(&rng, 40, 2);
    s.ungrouped = rng_percent(&rng, 85);
    s.leaf_us = 200 + upto(&rng, rng_percent(&rng, 50) ? 60000 : 3000);
    s.leaf_kbit = 1000 + any_size(&rng, 20);
    s.leaf_cuts = maybe(&rng, 90, 120);
    s.leaf_crashes = maybe(&rng, 50, 20);
    s.leaf_skew_ms = rng_percent(&rng, 50) ? any_size(&rng, 25) : 0;
    s.leaf_room = rng_percent(&rng, 40) ? 20000 + any_size(&rng, 16) : 0;
    s.leaf_pads = maybe(&rng, 70, 50);
    s.ssds = rng_percent(&rng, 15) ? 2000000 : 0;
    if (rng_percent(&rng, 15)) s.voters = 3;
    if (rng_percent(&rng, 75)) s.skew_ms = s.drift = 0;
    if (rng_percent(&rng, 70)) {
        s.disks = 1, s.sync = 2, s.gone_ms = INT64_C(86400000);
        s.rots = s.ssd_rots = s.disks_lost = s.leaves = s.forgets = 0;
    }
    s.leaf_waits = rng_percent(&rng, 50);
    if (given->measures > 0) {
        s.groups = s.ungrouped = 1, s.nodes = 3, s.shards = 16, s.leaf_us = 50000, s.leaf_kbit = 10000;
        s.leaf_room = s.leaf_pads = s.leaf_skew_ms = s.ssds = s.voters = s.disks = s.saves = 0;
    }
    take_given(given, &s);
    if (!s.groups) s.groups = s.ungrouped = 1;
    if (s.groups > 1) s.ungrouped = 0;
    else s.plans = 0;
    pick_members(seed, &s, out);
    if (out->rooms || out->caps) out->pad_bytes = 300;
    out->pads = out->regions ? out->leaf_pads : 0;
}

/* The judges of ordered commands cause the faults themselves, and know how long a takeover may take with the server's settings. */
static void pick_ordered(uint64_t seed, const struct swarm *given, struct swarm *s) {
    struct rng rng;
    rng_seed(&rng, seed ^ 0x04de4ed);
    *s = (struct swarm){.ops = 1000, .log_bytes = 1 << 22, .piece_bytes = 4 << 20, .rewrite_bytes = 1 << 26, .heartbeat_ms = 1000,
                        .gone_ms = 86400000, .batch_us = 2000, .pad_bytes = 4200, .link_queue_ms = 500};
    s->groups = given->groups > 0 ? given->groups : 1 + rng_percent(&rng, 20);
    s->nodes = s->groups > 1 ? 2 * s->groups + upto(&rng, 3) : 2 + upto(&rng, rng_percent(&rng, 60) ? 2 : 5);
    s->regions = rng_percent(&rng, 75) ? 2 + upto(&rng, 1) : 0;
    s->far_us = 2000 + upto(&rng, 73000);
    s->latency_us = 100 + upto(&rng, rng_percent(&rng, 30) ? 10000 : 1000);
    s->wake_us = any_size(&rng, 11);
    s->reorders = maybe(&rng, 30, 30);
    s->duplicates = maybe(&rng, 20, 10);
    s->shards = INT64_C(1) << upto(&rng, 4);
    s->writers = rng_percent(&rng, 70);
    s->disks = rng_percent(&rng, 40);
    s->sync = upto(&rng, 2);
    s->power = upto(&rng, 100);
    s->pause_us = 40000 + upto(&rng, 120000);
    s->sequencer_region = maybe(&rng, 25, 3);
    s->pads = maybe(&rng, 30, 80);
    s->link_kbit = s->pads ? 2000 + upto(&rng, 8000) : 0;
    take_given(given, s);
    if (s->regions < 2) s->link_kbit = 0;
    if (s->nodes > ORDERED_NODES_MAX) s->nodes = ORDERED_NODES_MAX;
    if (s->groups < 1 || s->groups > s->nodes) s->groups = 1;
    if (s->sequencer_region > s->regions) s->sequencer_region = 0;
    s->ungrouped = s->groups == 1;
    s->ooms = s->blackouts = s->leaf_nodes = s->load = 0;
}

void swarm_pick(uint64_t seed, const struct swarm *given, struct swarm *out) {
    if (given->ordered > 0) pick_ordered(seed, given, out);
    else if (given->load > 0) pick_load(seed, given, out);
    else if (given->leaf_nodes > 0) pick_leaves(seed, given, out);
    else pick_members(seed, given, out);
    if (!out->leaf_nodes && !out->ordered) out->ungrouped = 0;
}

bool swarm_only_saves(const struct swarm *s, uint32_t index) { return s->saves && swarm_group(s, index) % s->saves == 0; }
