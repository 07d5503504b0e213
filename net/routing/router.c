/* The functions of routing.h that concern a whole node or thread. */
#include "net/options/options.h"
#include "net/routing/invalidation/copy_index.h"
#include "net/routing/locating/cross_slot.h"
#include "net/routing/cross_group/detached.h"
#include "net/routing/invalidation/expiry_events.h"
#include "net/routing/forwarding/script_kill.h"
#include "net/routing/forwarding/forward.h"
#include "net/routing/forwarding/message_queue.h"
#include "net/routing/cross_group/redo.h"
#include "net/routing/forwarding/reply_posts.h"

static const struct destination_kind *const KINDS[] = {&slots_destination, &consensus_destination, &ordered_destination};
#define KIND_COUNT (sizeof KINDS / sizeof(const struct destination_kind *))

struct router *routing_new(void) {
    return mem_zero(1, sizeof(struct router));
}

void routing_open(struct host *h) {
    h->router->posts = reply_posts_new();
    h->router->messages = message_queue_new(h);
    h->router->expiry_events = expiry_events_new();
    h->router->copy_index = copy_index_new(h);
    script_kill_listen(h);
    for (size_t i = 0; i < KIND_COUNT; i++) KINDS[i]->open(h);
}

void routing_close(struct host *h) {
    for (size_t i = KIND_COUNT; i--;) KINDS[i]->close(h);
    copy_index_free(host_copy_index(h));
    redo_stop(h);
    reply_posts_free(h->router->posts);
    h->router->posts = NULL;
    message_queue_free(h->router->messages);
    h->router->messages = NULL;
    script_kill_stop_listening(h);
    expiry_events_free(h->router->expiry_events, h->node);
}

void routing_follow_options(struct host *h) {
    if (host_copy_index(h)) copy_index_follow_options(host_copy_index(h));
    for (size_t i = 0; i < KIND_COUNT; i++)
        if (KINDS[i]->follow_options) KINDS[i]->follow_options(h);
    if (h->router->sole) h->router->sole->follow_options(h);
}

void routing_broadcast(struct host *h, struct buf *news) {
    for (size_t i = 0; h && i < KIND_COUNT; i++)
        if (KINDS[i]->broadcast) KINDS[i]->broadcast(h, buf_bytes(news));
    buf_fini(news);
}

const char *routing_why_unready(const struct host *h) {
    if (!host_slot_map(h) || slot_map_is_published(host_slot_map(h))) return NULL;
    if (options_voter_only(h->config)) return "slots: the node has voter only, and waits for nodes that have the option group";
    return "slots: the node does not know yet which group has which keys; see ANNEAL GROUPS";
}

bool routing_may_forward(const struct host *h, unsigned database, struct bytes key) {
    const struct rule *rule = host_rule(h);
    return host_slot_map(h) || (rule && rule_kind(rule, database, key) == KEYS_DECIDED);
}

void routing_report_cross_slot(const struct host *h, struct buf *out) { cross_slot_report(h, out); }
bool routing_has_all_keys(const struct host *h) { return slot_map_owns_all(host_slot_map(h)) && !host_rule(h); }

static bool rule_shows(const struct host *h, const struct rule *rule, struct bytes stored_name) {
    unsigned database = database_of(stored_name);
    if (databases_stored(&h->node->databases, database) != database) {
        struct database_order order = databases_order(&h->node->databases);
        database = database_selected(&order, database);
    }
    return rule_stored_kind(rule, database, database_shown(stored_name)) == (h->front ? KEYS_DECIDED : KEYS_MERGED);
}

bool routing_shows(const struct host *h, struct bytes stored_name) {
    const struct rule *rule = host_rule(h);
    if (rule && database_of(stored_name) < DATABASES_MAX && !rule_shows(h, rule, stored_name)) return false;
    return slot_map_shows(host_slot_map(h), stored_name);
}

/* ------------------------------------------------------------------ threads */

static void tick_hot_cache(struct worker *w, int64_t now_us) {
    uint64_t bytes_max = (uint64_t)config_integer(w->host->config, OPTION_HOT_COPIES_BYTES) / atomic_load(&w->host->workers);
    hot_cache_tick(w->routing->hot_cache, bytes_max, now_us);
}

struct hot_cache *worker_hot_cache(struct worker *w) {
    if (worker_routing(w)->hot_cache) return w->routing->hot_cache;
    w->routing->hot_cache = hot_cache_new(&host_slot_map(w->host)->staleness);
    tick_hot_cache(w, 0);
    return w->routing->hot_cache;
}

void routing_tick(struct worker *w) {
    reply_posts_run_queued(w->host);
    message_queue_tick(w->host->router->messages);
    if (w->number == 0 && host_copy_index(w->host)) copy_index_tick(host_copy_index(w->host));
    if (w->number == 0 && !w->host->front && !atomic_load(&w->host->loading)) redo_tick(w->host);
    if (w->routing && w->routing->hot_cache) tick_hot_cache(w, w->alive_us);
    for (size_t i = 0; w->number == 0 && i < KIND_COUNT; i++)
        if (KINDS[i]->tick) KINDS[i]->tick(w->host);
}

void routing_end_worker(struct worker *w) {
    if (!w->routing) return;
    detached_free_all(w);
    hot_cache_free(w->routing->hot_cache);
    request_pool_fini(&w->routing->pool);
    mem_free(w->routing);
}
