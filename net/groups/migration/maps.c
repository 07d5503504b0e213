/* Stores the map, publishes it, and exchanges it with other nodes.
 *
 * The map is stored with the data of its group, so the two come back together from a disk, a store or a past moment. It is a field of the
 * hash node->code, named by 'g' and its own hash. A field never changes, and all of them are joined. So FLUSHALL, which writes the fields
 * again, cannot bring an older map back.
 *
 * An announcement has the hash of its node's map. A node that sees another hash sends its map on STREAM_MAP, and gets the other one
 * back. */
#include "core/big_endian.h"
#include "core/log.h"
#include "gossip/services/trips.h"
#include "net/clients/tracking.h"
#include "net/clients/waiters.h"
#include "net/groups/migration/state.h"

#define FIELD_PREFIX 'g'
#define NAME_BYTES 9U
#define STORE_MS 2000 /* a node that resyncs has to store the map again */
#define EXCHANGE_MS 200
#define ANSWER_MS 3000
#define OPEN_MS 2000 /* a node that starts waits so long for the maps of others */

static void copy(struct migrator *m) {
    if (slot_map_learned(m->slot_map) == m->copied) return;
    struct map before = m->map;
    m->map = (struct map){0};
    m->copied = grouped_copy_map(m->grouped, &m->map);
    orphans_compare(m, &before);
    map_fini(&before);
    m->packed.len = 0;
    map_pack(&m->map, &m->packed);
    m->hash = hash_content(buf_bytes(&m->packed), 0) | 1;
}

void maps_change(struct migrator *m) {
    grouped_learn_map(m->grouped, &m->map);
    copy(m);
}

/* ------------------------------------------------------------------ storing */

/* Returns false at the end. */
static bool next_stored(struct shard *shard, const struct key *key, size_t *at, struct bytes *name, struct map *map) {
    struct scratch scratch;
    for (const struct field *f; key && key_type(shard, key) == KEY_HASH && (f = key_field_next(key, KEY_HASH, at));) {
        *name = field_name(f);
        if (name->len == NAME_BYTES && name->data[0] == FIELD_PREFIX && map_unpack(field_value(shard, KEY_HASH, f, &scratch), map))
            return true;
    }
    return false;
}

/* Learns the stored maps, and appends the names of their fields. Those of another bootstrap are left out, until its keys are swept. */
static void read_stored(struct migrator *m, struct shard *shard, int64_t now_ms, struct buf *names) {
    const struct key *key = shard_peek(shard, m->node->code.key, now_ms);
    struct bytes name;
    struct map map;
    uint64_t losing = 0;
    struct buf losers = {0};
    for (size_t at = 0; next_stored(shard, key, &at, &name, &map); map_fini(&map)) grouped_learn_map(m->grouped, &map);
    copy(m);
    for (size_t at = 0; next_stored(shard, key, &at, &name, &map); map_fini(&map)) {
        if (map.founded == m->map.founded) {
            if (!m->stored_us) orphans_compare(m, &map);
            buf_put_bytes(names, name);
        } else {
            losing += hash_content(name, 0);
            buf_put_bytes(&losers, name);
        }
    }
    if (losing && losing != m->handover.stored) orphans_suspect(m);
    if (losing == m->handover.swept) buf_put_bytes(names, buf_bytes(&losers));
    buf_fini(&losers);
    m->handover.stored = losing;
}

static void store(struct migrator *m) {
    struct shard *shard = m->node->shards[m->node->code.shard];
    int64_t now_ms = node_now(m->node).wall_ms;
    uint8_t own[NAME_BYTES] = {FIELD_PREFIX};
    struct buf names = {0};
    if (!node_enter(m->node, m->node->code.shard)) return;
    m->code_changes = atomic_load(&m->node->code.changes);
    read_stored(m, shard, now_ms, &names);
    put_big_endian(own + 1, m->hash, 8);
    if (m->map.founded && !bytes_equal(buf_bytes(&names), bytes_of(own, sizeof own))) {
        for (size_t at = 0; at < names.len; at += NAME_BYTES)
            shard_remove_field(shard, m->node->code.key, KEY_HASH, bytes_of(names.data + at, NAME_BYTES), now_ms);
        shard_set_field(shard, m->node->code.key, bytes_of(own, sizeof own), buf_bytes(&m->packed), now_ms);
    }
    node_unlock(m->node, m->node->code.shard);
    buf_fini(&names);
    m->stored = m->copied;
    m->stored_us = m->now_us;
}

/* --------------------------------------------------------------- publishing */

static bool may_have_more(const struct migrator *m, const struct roster_node *f) {
    return f->is_reachable && !f->is_self && f->announcement.map_hash && f->announcement.map_hash != m->hash;
}

static bool has_map_of(const struct migrator *m, const struct roster_node *f) {
    return roster_node_has(f, ANNOUNCEMENT_LOADED) &&
           (f->announcement.map_hash == m->hash || (f->node == m->exchange.answerer && roster_node_has(f, ANNOUNCEMENT_SERVES)));
}

static bool has_maps_of_groups(const struct migrator *m, const struct ranges *ranges) {
    struct group_id names[GROUPS_MAX];
    for (size_t i = map_groups(&(struct map){.claims = *ranges}, names); i--;) {
        bool has_map = group_is(&names[i], m->group);
        ROSTER_EACH (f, &m->nodes) has_map |= group_is(&f->group, &names[i]) && has_map_of(m, f);
        if (!has_map) return false;
    }
    return true;
}

/* A group that the map does not name may have got slots since. A node with `voter only` has not. */
static bool has_map_of_another_group(const struct migrator *m) {
    bool knows_any = false;
    ROSTER_EACH (f, &m->nodes) {
        if (!*f->group.text || group_is(&f->group, m->group)) continue;
        if (has_map_of(m, f)) return true;
        knows_any = true;
    }
    return !knows_any;
}

/* Slots may have migrated while this node was away. Any node that serves would know. If all nodes are starting, the maps of all members of
 * this group suffice, or one map from each other group. */
static bool is_map_confirmed(const struct migrator *m) {
    uint64_t view = 0;
    ROSTER_EACH (f, &m->nodes) {
        if (!f->is_self && !has_map_of(m, f)) continue;
        if (roster_node_has(f, ANNOUNCEMENT_SERVES)) return true;
        if (group_is(&f->group, m->group)) view = view_with(view, f->node);
    }
    return view == m->group_view ||
           (has_map_of_another_group(m) && has_maps_of_groups(m, &m->map.claims) && has_maps_of_groups(m, &m->map.plan.targets));
}

static bool has_all_announcements(const struct migrator *m) {
    ROSTER_EACH (f, &m->nodes) {
        if (f->is_up && !f->is_self && !f->is_reachable) return false;
        if (may_have_more(m, f) && !m->exchange.answerer) return false;
    }
    return true;
}

static void try_to_open(struct migrator *m) {
    int64_t patience_us = OPEN_MS * MS + 2 * gossip_trip_us(m->mesh);
    if (!m->mapped_us) m->mapped_us = m->now_us;
    bool is_sure = m->has_bootstrapped || is_map_confirmed(m), is_stuck = !is_sure && m->now_us >= m->mapped_us + patience_us;
    if (!atomic_exchange(&m->slot_map->is_unconfirmed, is_stuck) && is_stuck)
        log_line(LOG_WARNING, "groups: no key is served, since slots may have moved while this node was away. It waits for a node that "
                              "serves, or for all members of its group. ANNEAL FORGET removes a member that is lost");
    m->is_open = is_sure && (m->now_us >= m->loaded_us + patience_us || has_all_announcements(m));
}

static uint64_t hash_of_groups(const struct map *map) {
    struct group_id names[GROUPS_MAX];
    uint64_t hash = 0;
    for (size_t i = map_groups(map, names); i--;) hash = hash_content(bytes_str(names[i].text), hash);
    return hash;
}

struct shard_of_map {
    const struct migrator *migrator;
    uint32_t shard;
};

static bool is_served(const struct shard_of_map *s, const struct claim *c) {
    return group_is(claim_holder(c, s->shard), s->migrator->group);
}

static bool has_moved(const void *arg, struct bytes key) {
    const struct shard_of_map *s = arg;
    return !is_served(s, ranges_find(&s->migrator->map.claims, slot_of(key)));
}

/* The hash stays the same when a range is split. */
static uint64_t hash_of_served(const struct shard_of_map *s) {
    uint64_t hash = 0;
    RANGES_EACH (range, &s->migrator->map.claims)
        if (is_served(s, &range->claim)) hash += rng_mix(&(uint64_t){range->last + 1U}) - rng_mix(&(uint64_t){range->first});
    return hash;
}

/* The new group does not know who has read a key. A client may also have cached that the key is absent, and then no delete tells it. */
static bool invalidate_moved(struct migrator *m) {
    for (struct shard_of_map s = {m, 0}; s.shard < m->node->shard_count; s.shard++) {
        uint64_t hash = hash_of_served(&s);
        if (hash != m->served[s.shard] && !tracking_keys_moved(m->host->trackers, s.shard, has_moved, &s)) return false;
        m->served[s.shard] = hash;
    }
    return true;
}

void maps_wake_clients(struct migrator *m) {
    if (m->host->ports.wake) m->host->ports.wake(m->host->ports.arg);
}

/* Keys that have migrated here without this node seem foreign, until it reads the map that has come with them. */
static bool is_store_due(const struct migrator *m) {
    if (!m->stored_us || m->stored != m->copied || m->now_us >= m->stored_us + STORE_MS * MS) return true;
    return (m->handover.is_due || orphans_flags(m)) && m->code_changes != atomic_load(&m->node->code.changes);
}

bool maps_settle(struct migrator *m) {
    copy(m);
    if (m->loaded_us && is_store_due(m)) store(m);
    if (!m->is_open && m->stored_us && m->map.founded) try_to_open(m);
    if (!m->is_open || m->stored != m->copied) return false;
    if (m->published == m->copied) return true;
    if (!slot_map_publish(m->slot_map, &m->map) || !invalidate_moved(m)) return false;
    m->published = m->copied;
    m->holders = hash_of_groups(&m->map);
    waiters_wake(m->host->waiters);
    maps_wake_clients(m);
    return true;
}

/* --------------------------------------------------------------- exchanging */

static void end_exchange(struct migrator *m) {
    gossip_stream_close(m->mesh, m->exchange.stream);
    m->exchange.stream = 0;
    m->exchange.due_us = m->now_us + EXCHANGE_MS * MS;
}

static void read_messages(struct migrator *m) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&m->exchange.mail); letter_next(&letters, &letter);) {
        bool is_map = !letter.is_end && grouped_learn_packed(m->grouped, letter.bytes);
        copy(m);
        if (letter.stream == m->exchange.stream) {
            if (is_map) m->exchange.answerer = letter.node;
            end_exchange(m);
        } else if (is_map) {
            gossip_stream_send(m->mesh, letter.stream, buf_bytes(&m->packed));
        }
    }
}

/* Chooses a node at random, and prefers those with a newer map (map_weight). */
static void begin_exchange(struct migrator *m) {
    uint64_t weight = map_weight(&m->map), best = 0, node = 0;
    ROSTER_EACH (f, &m->nodes) {
        if (!may_have_more(m, f)) continue;
        uint64_t score = (uint64_t)(f->announcement.map_weight > weight) << 32 | rng_next(&m->rng) >> 32 | 1;
        if (score > best) node = f->node;
        if (score > best) best = score;
    }
    if (!node) return;
    m->exchange.stream = gossip_stream_open(m->mesh, STREAM_MAP, node, &m->exchange.mail.user);
    m->exchange.due_us = m->now_us + ANSWER_MS * MS + 2 * gossip_trip_us(m->mesh);
    gossip_stream_send(m->mesh, m->exchange.stream, buf_bytes(&m->packed));
}

int64_t maps_step(struct migrator *m) {
    read_messages(m);
    bool is_settled = maps_settle(m);
    if (m->exchange.stream && m->now_us >= m->exchange.due_us) end_exchange(m);
    if (!m->exchange.stream && m->now_us >= m->exchange.due_us) begin_exchange(m);
    return is_settled ? INT64_MAX : m->now_us + 10 * MS;
}

void maps_init(struct migrator *m, struct waker waker) {
    m->served = mem_zero(m->node->shard_count, sizeof *m->served);
    mailbox_init(&m->exchange.mail, m->mesh, waker);
    gossip_listen(m->mesh, STREAM_MAP, &m->exchange.mail.user);
}

void maps_fini(struct migrator *m) {
    mem_free(m->served);
    mailbox_fini(&m->exchange.mail);
    map_fini(&m->map);
    buf_fini(&m->packed);
}
