/* Groups as destinations (net/routing/destination.h).
 *
 * A route to a group keeps to one node, so that clients read their own writes; migration/targets.c chooses it. A node that stops says which
 * requests have not run. If it dies, reads are sent again, and clients whose writes may have run lose their connections. */
#include <stdlib.h>

#include "core/locks.h"
#include "gossip/services/trips.h"
#include "net/clients/events.h"
#include "net/clients/sentinel.h"
#include "net/clients/tracking.h"
#include "net/options/options.h"
#include "net/routing/invalidation/copy_streams.h"
#include "net/groups/event_stream.h"
#include "net/groups/group.h"
#include "net/groups/message_order.h"

#define TIMEOUT_US 3000000 /* applies when a group seems up, but no node accepts the stream */

static void open_group(struct host *h) {
    struct buf name = {0};
    if (!h->node->mesh) return;
    struct group_state *g = mem_zero(1, sizeof *g);
    config_string(h->config, OPTION_GROUP, &name);
    g->host = h;
    g->global = global_state_new(h->node);
    g->slot_map = slot_map_new(h->node, group_named(buf_bytes(&name)).text);
    g->roster = roster_new(h->node);
    g->slot_map->copies = h->router->copy_index;
    g->events = event_stream_new(h);
    lock_init(&g->lock, LOCK_GROUP);
    buf_fini(&name);
    h->router->grouped = g;
    h->router->slot_map = g->slot_map;
    h->router->copy_streams = copy_streams_new(h);
    g->seen_writes = seen_writes_new();
    h->router->hold_event = event_stream_hold;
    h->router->note_events_sent = event_stream_note_sent;
    g->expiries = route_new_for_expiries(h);
    g->sent_messages = sent_messages_new(h);
    g->held_messages = held_messages_new(h);
}

static void close_group(struct host *h) {
    struct group_state *g = host_group(h);
    if (!g) return;
    global_state_free(g->global);
    for (unsigned i = 0; i < GROUP_NUMBERS; i++)
        if (g->routes[i]) route_free(g->routes[i]);
    route_free(g->expiries);
    copy_streams_free(h->router->copy_streams);
    held_messages_free(g->held_messages);
    sent_messages_free(g->sent_messages);
    seen_writes_free(g->seen_writes);
    roster_free(g->roster);
    slot_map_free(g->slot_map);
    map_fini(&g->map);
    event_stream_free(g->events);
    pthread_mutex_destroy(&g->lock);
    mem_free(g);
}

static struct route *route_to(struct host *h, unsigned group) {
    struct group_state *g = host_group(h);
    struct route *r = atomic_load_explicit(&g->routes[group], memory_order_acquire);
    if (r) return r;
    pthread_mutex_lock(&g->lock);
    if (!g->routes[group]) g->routes[group] = route_new(h, group);
    waker_ring(&g->migrator);
    pthread_mutex_unlock(&g->lock);
    return g->routes[group];
}

static void wake(struct host *h) { grouped_ring(host_group(h), &host_group(h)->migrator); }
static void broadcast(struct host *h, struct bytes news) { global_state_tell(host_global_state(h), news); }

/* The news must also precede this node's next requests to third groups. */
static bool join(struct host *h, struct bytes news) {
    if (!facts_join(h->node, news, &(size_t){0})) return false;
    broadcast(h, news);
    return true;
}

static bool is_down(const struct route_link *l) {
    return !l->is_welcome && (l->has_no_target || route_silence_us(l) > TIMEOUT_US + 4 * gossip_trip_us(node_wide(l->host->node)));
}

static void put_down_error(const struct host *h, unsigned group, struct buf *out) {
    buf_printf(out, "-CLUSTERDOWN the group '%s' is needed, and this node reaches none of its nodes; see ANNEAL GROUPS\r\n",
               host_slot_map(h)->names[group].text);
}

static bool is_reachable(const struct host *h, unsigned group) {
    struct roster_nodes all = {0};
    bool serves = false;
    if (group == GROUP_OWN) return false;
    roster_look(host_group(h)->roster, &all);
    ROSTER_EACH (f, &all) serves |= group_is(&f->group, &host_slot_map(h)->names[group]) && roster_node_has(f, ANNOUNCEMENT_SERVES);
    roster_nodes_fini(&all);
    return serves;
}

/* A group can have far more changes than this node's clients care for, so the node asks for as few as it can. */
static unsigned wants(const struct route_link *l, int64_t *event_classes) {
    const struct host *h = l->host;
    int64_t classes = l->number == GROUP_OWN ? 0 : events_chosen(h);
    *event_classes = classes && (pubsub_names(h->channels, SUBJECT_CHANNEL) || pubsub_names(h->channels, SUBJECT_PATTERN)) ? classes : 0;
    if (l->is_for_expiries) *event_classes = EVENT_EXPIRED;
    if (l->number != GROUP_OWN && trackers_broadcasts(h->trackers)) return WANT_READ | WANT_CHANGED | WANT_ALL;
    return l->has_tracked ? WANT_READ | (trackers_clients(h->trackers) ? WANT_CHANGED : 0U) : 0;
}

/* A client that has sent PURGE must not read a purged value in another group, even if an old owner relays its request. */
static void put_facts(struct route_link *l, bool relays, struct buf *out) {
    struct buf facts = {0};
    if (l->number != GROUP_OWN) global_state_recent(host_global_state(l->host), false, &l->preamble_at, &facts);
    if (relays) global_state_recent(host_global_state(l->host), true, &l->relayed_at, &facts);
    if (!facts.len) return;
    pack_number(out, ITEM_FACTS);
    pack_text(out, buf_bytes(&facts));
    buf_fini(&facts);
}

static void disconnected(struct route_link *l) {
    hot_invalidate(&host_slot_map(l->host)->staleness, SLOTS);
    copy_streams_lost(l);
    l->heard_us = node_now(l->host->node).mono_us;
}

static void take_item(const struct route_link *l, unsigned item, struct unpacker *u) {
    const struct group_state *g = host_group(l->host);
    if (item != ITEM_WROTE) {
        if (item == ITEM_UNREACHABLE) held_messages_note_early(g->held_messages);
        held_messages_note_reached(g->held_messages, unpack_number(u));
        return;
    }
    struct gossip_token token = token_unpack(u);
    if (u->bad) return;
    seen_writes_note(l->host, &g->slot_map->names[l->number], &token);
    sent_messages_note_write(g->sent_messages, &g->slot_map->names[l->number], &token);
}

static void post(struct host *h, const struct post *message) { sent_messages_add(host_group(h)->sent_messages, message); }

static void end_command(struct session *s) { sent_messages_end_command(host_group(s->host)->sent_messages, s); }

/* The serving thread delivers held messages, unless it waits for a slow script. */
static void tick_messages(struct host *h) {
    if (!host_group(h)) return;
    sent_messages_tick(host_group(h)->sent_messages);
    held_messages_step(host_group(h)->held_messages);
    node_flush(h->node);
}

void grouped_list_nodes(const struct roster_nodes *all, const struct group_id *group, bool is_tls, struct buf *nodes) {
    size_t from = nodes->len / sizeof(struct sentinel_node), count = 0;
    ROSTER_EACH (f, all) {
        struct beacon b;
        if (!group_is(&f->group, group) || !f->is_up || !(f->announcement.flags & ANNOUNCEMENT_READY)) continue;
        memcpy(&b, f->announcement.beacon, sizeof b);
        struct sentinel_node node = sentinel_node_of(f->node, f->address, f->is_near, &b);
        node.profile = f->announcement.profile;
        buf_put(nodes, &node, sizeof node);
        count++;
    }
    if (count) qsort(nodes->data + from * sizeof(struct sentinel_node), count, sizeof(struct sentinel_node), sentinel_master_first);
    sentinel_keep_for_clusters(nodes, from, is_tls);
}

static bool redirect(struct call *call, unsigned group, unsigned slot) {
    const struct group_state *g = host_group(call->session->host);
    struct roster_nodes all = {0};
    struct buf nodes = {0};
    roster_look(g->roster, &all);
    grouped_list_nodes(&all, &g->slot_map->names[group], call->session->cluster_port == CLUSTER_PORT_TLS, &nodes);
    const struct sentinel_node *master = (const void *)nodes.data;
    bool has_master = nodes.len;
    if (has_master)
        buf_printf(call->out, "-MOVED %u %s:%u\r\n", slot, sentinel_endpoint(master, sentinel_endpoint_type(g->host)), master->port);
    roster_nodes_fini(&all);
    buf_fini(&nodes);
    return has_master;
}

const struct destination_kind slots_destination = {.port = STREAM_FORWARDED,
                                                   .open = open_group,
                                                   .close = close_group,
                                                   .route = route_to,
                                                   .is_down = is_down,
                                                   .put_down_error = put_down_error,
                                                   .wants = wants,
                                                   .tick = tick_messages,
                                                   .take_item = take_item,
                                                   .post = post,
                                                   .end_command = end_command,
                                                   .wake = wake,
                                                   .is_reachable = is_reachable,
                                                   .put_preamble = put_facts,
                                                   .put_awaits = seen_writes_put,
                                                   .disconnected = disconnected,
                                                   .redirect = redirect,
                                                   .join = join,
                                                   .broadcast = broadcast};
