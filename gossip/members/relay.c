/* Regions: groups of nodes that are close to each other, such as a data centre.
 *
 * Inside a region every node broadcasts to every other. Between regions, one node of each region forwards what its region wrote: the
 * **relay**. It collects the parts of messages (transfer.c) that nodes of its region broadcast, compresses them together, and sends them once to each other
 * region. There, the node that gets them passes them on to its neighbours.
 *
 *   a1 --+                                    +--> b2
 *   a2 --+--> a1, relay ~~~ ocean ~~~> b1 ----+--> b3
 *   a3 --+
 *
 *   BUNDLE := length of the parts, compressed parts
 *   parts  := (length:4 part)*
 *
 * A part says who wrote it, and has a number. So it does no harm if two nodes forward it. Nothing depends on relays: a region that has missed
 * something learns that from digests, which go from each node to each other, and pulls.
 *
 * The relay to a region is the first node, by id, that hears a node there. Every node says in its digests which regions it does not hear. So all
 * agree on the relay soon, and another node takes over if it stops, or if only its own way to that region is cut. */
#include "core/compress.h"
#include "gossip/members/bundles.h"
#include "lattice/replication/missed_patches.h"

#define BUNDLE_BYTES (192u << 10)    /* a bundle is sent at once when it has so many */
#define SHORT_BUNDLE_BYTES (6u << 10) /* the same while links have room: clients wait while a long one is compressed and applied */
#define KEPT_BYTES (512u << 10)     /* of a buffer that is empty */
#define BUNDLE_BYTES_MAX (16u << 20) /* longer ones are refused */
#define LENGTH_BYTES BUNDLE_LENGTH_BYTES

/* ------------------------------------------------------------- who is a relay */

static bool was_heard_lately(const struct gossip *g, const struct member *m) {
    return m->up && m->last_message_us && member_silence_us(g, m, m->last_message_us) < g->config.heartbeat_ms * MS * 5 / 2;
}

static bool is_named(const struct buf *names, const char *region) {
    for (size_t at = 0; at < names->len; at += strlen((char *)names->data + at) + 1)
        if (strcmp((char *)names->data + at, region) == 0) return true;
    return false;
}

/* True for a neighbour that comes before this node, and lives. */
static bool comes_first(const struct gossip *g, const struct member *m) {
    return m->near && m->id.node < g->config.self.node && member_counts(m) && was_heard_lately(g, m);
}

const struct member *first_near(const struct gossip *g) {
    const struct member *first = NULL;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (comes_first(g, g->members[i]) && (!first || g->members[i]->id.node < first->id.node)) first = g->members[i];
    return first;
}

bool has_neighbours(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->up && g->members[i]->near && member_counts(g->members[i])) return true;
    return false;
}

static bool another_relays_to(const struct gossip *g, const char *region) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (comes_first(g, g->members[i]) && !is_named(&g->members[i]->unreached, region)) return true;
    return false;
}

static struct region *region_named(struct gossip *g, const char *name) {
    for (uint32_t i = 0; i < g->relay.region_count; i++)
        if (strcmp(g->relay.regions[i].name, name) == 0) return &g->relay.regions[i];
    if (g->relay.region_count == REGIONS_MAX) return NULL;
    struct region *r = &g->relay.regions[g->relay.region_count++];
    *r = (struct region){0};
    memcpy(r->name, name, strlen(name) + 1);
    return r;
}

/* Members are ordered by id, so all nodes of a region send to the same one of another region, if they hear it. */
void relay_tick(struct gossip *g) {
    g->relay.region_count = 0;
    g->relay.active = false;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (m->near || !m->present || !member_counts(m)) continue;
        struct region *r = region_named(g, m->region);
        if (r && !r->target && was_heard_lately(g, m)) r->target = m->id.node;
    }
    for (uint32_t i = 0; i < g->relay.region_count; i++) {
        struct region *r = &g->relay.regions[i];
        r->relayed = r->target && !another_relays_to(g, r->name);
        g->relay.active = g->relay.active || r->relayed;
    }
    bool hashes = g->relay.region_count;
    for (uint32_t s = 0; hashes != g->relay.hashes_patches && s < g->config.shard_count; s++) shard_hash_patches(g->config.shards[s], hashes);
    g->relay.hashes_patches = hashes;
    if (!g->relay.active) g->relay.bundle.len = 0;
    if (!g->relay.active) g->relay.due_us = 0;
}

static const struct region *region_of(const struct gossip *g, const struct member *m) {
    for (uint32_t i = 0; i < g->relay.region_count; i++)
        if (strcmp(g->relay.regions[i].name, m->region) == 0) return &g->relay.regions[i];
    return NULL;
}

/* Deltas must flow again before the region pulls. Else it would lack those until the next heartbeat, and pull once more. */
void relay_heard(struct gossip *g, const struct member *m) {
    const struct region *r = region_of(g, m);
    if (m->up && m->present && member_counts(m) && (r ? !r->target : g->relay.region_count < REGIONS_MAX)) relay_tick(g);
}

struct member *relay_target(struct gossip *g, const struct member *m) {
    const struct region *r = region_of(g, m);
    return r && r->target ? member_of_node(g, r->target) : NULL;
}

bool relay_pings(struct gossip *g, const struct member *m) {
    const struct region *r = m->near ? NULL : region_of(g, m);
    return r && (!r->target || m->id.node <= r->target);
}

void relay_write_unreached(struct gossip *g, struct wire_writer *w) {
    struct buf names = {0};
    for (uint32_t i = 0; i < g->relay.region_count; i++)
        if (!g->relay.regions[i].target) buf_put(&names, g->relay.regions[i].name, strlen(g->relay.regions[i].name) + 1);
    wire_bytes(w, buf_bytes(&names));
    buf_fini(&names);
}

void relay_read_unreached(struct wire_reader *r, struct member *from) {
    struct bytes names = wire_read_bytes(r);
    if (names.len > REGIONS_MAX * GOSSIP_REGION_MAX || (names.len && names.data[names.len - 1])) r->bad = true;
    if (r->bad) return;
    buf_set(&from->unreached, names);
}

/* ------------------------------------------------------------------ sending */

/* If a region takes bundles too slowly, some are left out, and it pulls what it lacks. Of many writes to a key it then gets only the last. */
static bool has_room(const struct member *m) { return m->transfer.outbox.count < OUTBOX_PARCELS / 2 && m->transfer.outbox.bytes < OUTBOX_BYTES_MAX / 2; }

static uint32_t find_targets(struct gossip *g, struct member **targets) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < g->relay.region_count; i++) {
        const struct region *r = &g->relay.regions[i];
        struct member *m = r->relayed ? member_of_node(g, r->target) : NULL;
        if (!m || !m->present || !m->up) continue;
        if (has_room(m)) targets[count++] = m;
        else g->stats.bundles_dropped++;
    }
    return count;
}

static void send_bundle(struct gossip *g) {
    struct member *targets[REGIONS_MAX];
    uint32_t count = find_targets(g, targets);
    bundles_send(g, targets, count, buf_bytes(&g->relay.bundle));
    buf_empty(&g->relay.bundle, KEPT_BYTES);
    g->relay.due_us = 0;
    g->relay.has_long_patches = false;
    g->relay.sent_us = g->now.mono_us;
}

/* A part is sent at once if the last bundle was sent long ago. */
struct buf *relay_take(struct gossip *g, size_t len) {
    if (!g->relay.active) return NULL;
    if (g->relay.bundle.len + LENGTH_BYTES + len > BUNDLE_BYTES_MAX) { /* other regions pull it */
        g->stats.bundles_dropped++;
        return NULL;
    }
    uint8_t length[LENGTH_BYTES] = {(uint8_t)(len >> 24), (uint8_t)(len >> 16), (uint8_t)(len >> 8), (uint8_t)len};
    buf_put(&g->relay.bundle, length, sizeof length);
    if (!g->relay.due_us) g->relay.due_us = g->relay.sent_us + g->config.region_batch_us;
    size_t enough = g->relay.links_have_room ? SHORT_BUNDLE_BYTES : BUNDLE_BYTES;
    if (g->relay.due_us < g->now.mono_us || g->relay.bundle.len + len >= enough) g->relay.due_us = g->now.mono_us;
    return &g->relay.bundle;
}

int64_t relay_due(struct gossip *g) {
    if (g->relay.due_us && g->relay.due_us <= g->now.mono_us) send_bundle(g);
    return g->relay.due_us ? g->relay.due_us : INT64_MAX;
}

void relay_free(struct gossip *g) {
    buf_fini(&g->relay.bundle);
    buf_fini(&g->relay.plain);
}

/* ---------------------------------------------------------------- receiving */

/* Passes a bundle from another region on to the neighbours. If one of them is slow, they pull instead. */
static void spread(struct gossip *g, uint64_t size, struct bytes packed) {
    struct wire_writer w;
    if (window_opens_us(g)) {
        g->stats.bundles_dropped++;
        return;
    }
    bundle_write(g, &w, size, packed);
    transfer_spread(g, &w);
}

static bool read_parts(struct gossip *g, struct bytes parts) {
    while (parts.len >= LENGTH_BYTES) {
        const uint8_t *at = parts.data;
        size_t len = (size_t)at[0] << 24 | (size_t)at[1] << 16 | (size_t)at[2] << 8 | at[3];
        if (len > parts.len - LENGTH_BYTES || !transfer_relayed(g, bytes_of(at + LENGTH_BYTES, len))) return false;
        parts = bytes_of(at + LENGTH_BYTES + len, parts.len - LENGTH_BYTES - len);
    }
    return !parts.len;
}

/* Parts never contain bundles. */
void bundle_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t size = wire_read_u64(r);
    struct bytes packed = wire_read_bytes(r);
    if (r->bad || size > BUNDLE_BYTES_MAX || g->relay.reading) {
        r->bad = true;
        return;
    }
    struct buf *plain = &g->relay.plain;
    plain->len = 0;
    if (!compress_undo(packed, size, plain)) {
        r->bad = true;
        return;
    }
    g->stats.bundles_received++;
    if (!from->near) spread(g, size, packed);
    g->relay.reading = true;
    r->bad = !read_parts(g, bytes_of(plain->data, size));
    g->relay.reading = false;
    buf_empty(plain, KEPT_BYTES);
}
