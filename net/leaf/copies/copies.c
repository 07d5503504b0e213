/* The service LEAF_COPIES: its state, and its work when a connection begins or ends. */
#include "core/locks.h"
#include "net/leaf/copies/state.h"
#include "net/users/user.h"

#define X(...) METRIC_ROW(struct copies_stats, __VA_ARGS__)
const struct metric_table copies_metrics = METRIC_TABLE("leaf_", COPIES_METRICS(X));
#undef X

void copies_stats(const struct copies *all, struct copies_stats *out) {
#define X(name, ...) out->name = (__typeof__(out->name))atomic_load(&all->counts.name);
    COPIES_METRICS(X)
#undef X
    out->hits = lanes_sum(&all->hits);
    out->stale_hits = lanes_sum(&all->stale_hits);
    out->memory_limit = (int64_t)copies_memory_limit(all);
}

static void *open_copies(struct host *h) {
    struct copies *all = mem_zero(1, sizeof *all);
    all->host = h;
    all->node = h->node;
    all->tables = mem_zero(h->node->shard_count, sizeof *all->tables);
    all->epoch = 1;
    all->ids.forgotten.width = sizeof(uint64_t);
    lanes_init(&all->hits, 1);
    lanes_init(&all->stale_hits, 1);
    lock_init(&all->fetches.lock, LOCK_LEAF_FETCHES);
    h->node->prefetch = (struct node_prefetch){copies_expect, copies_guess, all};
    host_set_room(h);
    age_follow_clock(all);
    copies_follow_options(all);
    return all;
}

static void take_greeting(void *state) {
    struct copies *all = state;
    for (uint32_t i = 0; i < all->node->shard_count; i++) {
        copies_lock(all, i);
        user_drop(all->tables[i].user);
        all->tables[i].user = upstream_user(all->host->upstream);
        copies_unlock(all, i);
    }
    fetches_set_connection(all, upstream_connection(all->host->upstream));
    copies_end_written(all);
}

static void disconnect(struct copies *all, struct copy *c, const void *arg) {
    (void)arg;
    if (c->fetch) fetch_end(all, c->fetch, END_FAILED);
}

static void go_offline(void *state) {
    struct copies *all = state;
    if (!all->connection) return;
    fetches_set_connection(all, 0);
    copies_suspect(all, NULL);
    if (all->fetches.count) copies_visit_all(all, disconnect, NULL);
    ids_end_connection(all);
}

static void drop(struct copies *all, struct copy *c, const void *arg) {
    (void)arg;
    if (!c->fetch) {
        copy_remove(all, c);
        return;
    }
    refresh_drop(all, c);
    copy_drop_value(all, c, CONTENT_NONE);
    c->fetch->outcome = STATE_INVALID;
}

static void drop_all(void *state) { copies_visit_all(state, drop, NULL); }

static void tick(void *state, int64_t now_us) {
    age_tick(state);
    client_caches_tick(state);
    costs_note_keys(state, &((struct copies *)state)->long_replies, 0);
    eviction_make_room(state);
    refreshes_tick(state, now_us);
    sweep_checks(state, now_us);
    sweep_uses(state, now_us);
    ids_send_unused(state);
}

static bool is_busy(void *state) { return ((struct copies *)state)->fetches.count; }

static void report(void *state, struct leaf_report *out) {
    struct copies_stats stats;
    copies_stats(state, &stats);
    out->hits = stats.hits;
    out->misses = stats.misses;
    out->copies = (uint64_t)stats.copies;
}

static void close_copies(void *state) {
    struct copies *all = state;
    go_offline(all);
    drop_all(all);
    for (struct copy_table *t = all->tables; t < all->tables + all->node->shard_count; t++) {
        table_fini(&t->copies, &t->account);
        user_drop(t->user);
        matcher_drop(t->stale_rules);
        matcher_drop(t->expired_rules);
        matcher_drop(t->refresh_rules);
    }
    table_fini(&all->ids.copies, &all->account);
    table_fini(&all->tags.by_hash, &all->account);
    table_fini(&all->fetches.sent, &all->fetches.account);
    buf_fini(&all->fetches.frame);
    buf_fini(&all->long_replies);
    pthread_mutex_destroy(&all->fetches.lock);
    lanes_fini(&all->hits);
    lanes_fini(&all->stale_hits);
    node_set_beside(all->node, 0);
    all->node->prefetch = (struct node_prefetch){0};
    mem_free(all->age.slots);
    mem_free(all->tables);
    mem_free(all);
}

const struct upstream_service copies_upstream_service = {.open = open_copies,
                                                         .close = close_copies,
                                                         .greeted = take_greeting,
                                                         .offline = go_offline,
                                                         .revoked = drop_all,
                                                         .take = notices_take,
                                                         .heartbeat = age_take_heartbeat,
                                                         .tick = tick,
                                                         .is_busy = is_busy,
                                                         .report = report};
