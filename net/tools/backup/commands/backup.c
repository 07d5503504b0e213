/* ANNEAL BACKUP: the data of one group, or the decided keys, a page at a time (persist/backup/page.h). net/tools/backup assembles the pages.
 *
 * The node keeps no cursor between two pages, so any node of a group can give the next one. A shard's keys come in the order of their hashes,
 * and then its revocations. Evicted values are fetched for one page and dropped again, so that they push no other keys out. */
#include <inttypes.h>

#include "core/big_endian.h"
#include "gossip/services/catch_up.h"
#include "gossip/fetch/holders.h"
#include "gossip/services/touched.h"
#include "gossip/services/trips.h"
#include "net/clients/session.h"
#include "net/engine/code.h"
#include "net/engine/permit.h"
#include "net/engine/slices.h"
#include "net/options/options.h"
#include "net/routing/destination.h"
#include "net/routing/transfer/key_transfer.h"
#include "persist/backup/page.h"
#include "persist/rdb/export.h"

#define WINDOW_NEAR 32U
#define FAR_TIMES 8U
#define WINDOW_MOST (FAR_TIMES * WINDOW_NEAR)
#define LOOKS_MOST 4096U
#define PINS_MOST (WINDOW_MOST + 32) /* keys may be evicted while the page waits */
#define REVOCATIONS_A_PAGE 512U
#define BULK_FRAME_BYTES 32U
#define CURSOR_END (2 * (uint64_t)TABLE_TAGS)
#define PATIENCE_US 5000000
#define LOOK_US_MOST 50000

/* ------------------------------------------------------------ outline and code */

static uint64_t hash_of_order(struct database_order order) { return hash_content(bytes_of(&order, sizeof order), 0); }

static void reply_outline(struct call *call) {
    struct host *h = call->session->host;
    const struct rule *rule = host_rule(h);
    struct holders holders = host_slot_map(h) ? slot_map_holders(host_slot_map(h)) : (struct holders){0};
    struct buf places = {0}, packed = {0};
    for (size_t i = 0; i < holders.count; i++) pack_text(&places, bytes_str(host_slot_map(h)->names[holders.groups[i]].text));
    if (!host_slot_map(h)) pack_text(&places, bytes_str(BACKUP_MERGED));
    struct backup_outline outline = {.version = BACKUP_VERSION,
                                     .now_ms = (uint64_t)call->now_ms,
                                     .shards = call->node->shard_count,
                                     .databases = (uint64_t)config_integer(h->config, OPTION_DATABASES),
                                     .rule = rule ? rule_hash(rule) | 1 : 0,
                                     .order = hash_of_order(databases_order(&call->node->databases)),
                                     .cluster = bytes_str(call->node->cluster_name),
                                     .places = buf_bytes(&places)};
    backup_outline_pack(&outline, &packed);
    if (places.len)
        resp_bulk(call->out, buf_bytes(&packed));
    else
        resp_error(call->out, "CLUSTERDOWN no group has slots yet");
    buf_fini(&places);
    buf_fini(&packed);
}

static void put_library(void *out, struct bytes name, struct bytes text) {
    backup_entry_pack(&(struct backup_entry){BACKUP_LIBRARY, .name = name, .value = text}, out);
}

static void put_script(void *out, struct bytes name, struct bytes text) {
    backup_entry_pack(&(struct backup_entry){BACKUP_SCRIPT, .name = name, .value = text}, out);
}

static void reply_code(struct call *call) {
    struct buf entries = {0};
    code_each(call, CODE_LIBRARY, put_library, &entries);
    code_each(call, CODE_SCRIPT, put_script, &entries);
    resp_bulk(call->out, buf_bytes(&entries));
    buf_fini(&entries);
}

/* -------------------------------------------------------------------- entries */

struct paging {
    struct backup_question asked;
    struct backup_page page;
    struct rdb_export walk;
    const struct rule *rule; /* may be NULL */
    enum key_kinds kind;     /* keys of the other kind are only copies, from a change of decided-keys */
    struct slot_set slots;
    bool has_slots, catches_up;
    struct catch_up catch_up;
    struct touched_poll poll;
    struct buf entries, ranges;
    uint32_t shards;
    int64_t moved_us;
    uint64_t pinned[PINS_MOST];
    size_t pins;
    size_t ahead; /* keys of the next shards that are prefetched */
    bool has_looked_ahead;
    uint64_t left_out; /* keys whose values are unavailable */
};

/* Returns false if clients do not see the key on this node. */
static bool name_entry(const struct paging *p, struct bytes stored, struct backup_entry *e) {
    if (database_of(stored) >= DATABASES_MAX) return false;
    e->name = database_shown(stored);
    e->database = database_selected(&p->walk.order, database_of(stored));
    return slot_set_has(&p->slots, slot_of(e->name)) && (!p->rule || rule_stored_kind(p->rule, e->database, e->name) == p->kind);
}

static bool put_key(void *paging, const struct rdb_key *k) {
    struct paging *p = paging;
    struct backup_entry e = {.range = key_range_of(p->asked.shard, p->shards, p->walk.cursor)};
    uint8_t tags[NOTE_TAGS_MAX][BACKUP_TAG_BYTES];
    struct key_transfer t;
    if (!name_entry(p, key_name(k->key), &e) || key_is_purged(k->shard, k->key)) return true;
    if (!key_transfer_read(k, DUMP_FOR_REDIS, &t)) return false;
    for (uint32_t i = 0; i < t.note.tag_count; i++) put_big_endian(tags[i], t.note.tags[i].hash, BACKUP_TAG_BYTES);
    e.kind = t.kind == TRANSFER_STRING ? BACKUP_STRING : BACKUP_DUMP;
    e.until_ms = t.until_ms == EXPIRY_NEVER ? 0 : t.until_ms;
    e.number = t.note.flags;
    e.is_stale = t.note.stale || note_purges(k->shard, &t.note).clock[PURGE_SOFT];
    e.tags = bytes_of(tags, t.note.tag_count * sizeof *tags);
    e.value = t.value;
    backup_entry_pack(&e, &p->entries);
    key_transfer_fini(&t);
    return true;
}

static void put_revocation(void *paging, const struct revoked_key *r) {
    struct paging *p = paging;
    struct backup_entry e = {BACKUP_REVOCATION, .until_ms = r->until_ms, .number = r->owner};
    if (r->until_ms > p->walk.now_ms && name_entry(p, r->name, &e)) backup_entry_pack(&e, &p->entries);
}

static bool is_asked_for(const struct paging *p, uint32_t shards_ahead, uint32_t tag) {
    return !p->ranges.len || key_ranges_have(buf_bytes(&p->ranges), key_range_of(shards_ahead, p->shards, tag));
}

/* ------------------------------------------------------------- evicted values */

/* Scales the page size, since a page may cost a round trip to another region. Short pages would not keep up with the clients' writes. */
static uint64_t page_times(const struct node *node) {
    uint64_t fit = atomic_load(&node->room.most) / 8 / RDB_EXPORT_BYTES;
    return !fit || !gossip_gets_ghosts(node->gossip) ? 1 : fit < FAR_TIMES ? fit : FAR_TIMES;
}

static bool is_full(const struct paging *p) { return p->entries.len >= RDB_EXPORT_BYTES + p->walk.more_bytes; }

/* Fetches the evicted key at the cursor, and the next ones. Returns false if they are left to the next page. */
static bool fetch(const struct call *call, struct paging *p, const struct shard *shard) {
    uint64_t hashes[WINDOW_MOST];
    size_t count = rdb_export_evicted_in(&p->walk, shard, buf_bytes(&p->ranges), p->shards, hashes, p->pins ? 1 : p->asked.window);
    bool is_pinned = false, is_beyond = p->pins > 0;
    for (size_t i = 0; i < p->pins; i++) {
        is_pinned |= p->pinned[i] == hashes[0];
        is_beyond &= table_tag(p->pinned[i]) < table_tag(hashes[0]);
    }
    if (!is_pinned && (is_beyond || p->pins == PINS_MOST || is_full(p))) return false;
    for (size_t i = 0; i < count && !is_pinned; i++) room_pin(&call->node->room, p->pinned[p->pins++] = hashes[i]);
    for (size_t i = 0; i < p->pins; i++)
        if (shard_has_ghosts(shard, p->pinned[i])) room_fetch_to_read(call->node, (uint32_t)p->asked.shard, p->pinned[i], call->mono_us);
    if (room_is_out_of_reach(call->node, (uint32_t)p->asked.shard, hashes[0])) {
        p->walk.passed = hashes[0] + 1;
        p->left_out++;
    }
    return true;
}

/* Fills the window from the next shards, or each shard of a later pass would cost a round trip. No shard is locked. */
static void fetch_ahead(const struct call *call, struct paging *p) {
    uint32_t shards = (uint32_t)(p->ranges.len * 8 / key_ranges_per_shard(p->shards)), looks = 0;
    p->has_looked_ahead = true;
    for (uint32_t n = 1, index; n < shards && (index = (uint32_t)p->asked.shard + n) < p->shards && node_enter(call->node, index); n++) {
        const struct shard *shard = call->node->shards[index];
        for (uint64_t hash = 0; p->pins + p->ahead < p->asked.window && looks++ < LOOKS_MOST && shard_evicted_keys(shard, hash, &hash, 1);
             hash++)
            p->ahead += is_asked_for(p, n, table_tag(hash)) && room_fetch_to_read(call->node, index, hash, call->mono_us);
        node_unlock(call->node, index);
    }
}

/* Estimates how many keys fill a page, since the size of an evicted value is unknown. */
static uint64_t next_window(const struct paging *p) {
    uint64_t used = 0;
    for (size_t i = 0; i < p->pins; i++) used += table_tag(p->pinned[i]) < p->page.cursor;
    if (!p->pins) return p->asked.window;
    if (p->ahead && !is_full(p)) {
        uint64_t fit = used * (RDB_EXPORT_BYTES + p->walk.more_bytes) / (p->entries.len + 1);
        return fit < 2 * p->asked.window ? fit : 2 * p->asked.window;
    }
    uint64_t step = 1 + (p->walk.more_bytes ? p->asked.window / 4 : 0);
    return is_full(p) ? used : p->asked.window + (p->pins >= p->asked.window ? step : 0);
}

static void end_paging(struct session *s, void *paging) {
    struct paging *p = paging;
    struct node *node = s->host->node;
    uint32_t index = (uint32_t)p->asked.shard;
    for (size_t i = 0; i < p->pins; i++) room_unpin(&node->room, p->pinned[i]);
    if (p->pins && node_enter(node, index)) {
        for (size_t i = 0; i < p->pins; i++) room_drop_fetched(node, index, p->pinned[i]);
        node_unlock(node, index);
    }
    if (p->asked.round) touched_poll_stop(node->gossip, &p->poll);
    buf_fini(&p->poll.ranges);
    buf_fini(&p->ranges);
    buf_fini(&p->catch_up.tokens);
    buf_fini(&p->entries);
}

static const struct wait_reason PAGING = {.name = "backup", .state_bytes = sizeof(struct paging), .in_handler = true, .cancel = end_paging};

/* ---------------------------------------------------------------------- pages */

static uint64_t process_of(const struct node *node) {
    struct replica_id self = gossip_self(node->gossip);
    return hash_content(bytes_of(&self, sizeof self), 0) | 1;
}

static uint64_t lost_keys(const struct node *node, const struct paging *p) {
    bool all_evict = (gossip_company_traits(node->gossip) & (COMPANY_ALL_EVICT | COMPANY_GONE)) == COMPANY_ALL_EVICT;
    return atomic_load(&node->room.policy) != ROOM_NOEVICTION && all_evict ? 0 : atomic_load(&node->room.lost) + p->left_out;
}

/* False: keys of the shard have moved since the page began. */
static bool keeps_slots(const struct call *call, struct paging *p) {
    const struct slot_map *map = host_slot_map(call->session->host);
    struct slot_set slots;
    memset(&slots, UINT8_MAX, sizeof slots);
    if (map) slot_map_own_slots(map, (uint32_t)p->asked.shard, &slots);
    if (!p->has_slots) p->slots = slots;
    p->has_slots = true;
    return memcmp(&p->slots, &slots, sizeof slots) == 0;
}

static const char WAITS[] = "TRYAGAIN evicted values have not come from the SSD or from another node in time, or a long command holds keys";

/* The shard is locked. Returns NULL if the page is complete, else WAITS or another error. */
static const char *fill(const struct call *call, struct paging *p, struct shard *shard) {
    if (!keeps_slots(call, p)) return "TRYAGAIN slots have moved";
    if (call_meets_busy(call, shard)) return WAITS;
    p->walk.now_ms = call->now_ms;
    if (p->page.cursor < TABLE_TAGS) {
        enum rdb_progress progress = rdb_export_keys_in(&p->walk, shard, buf_bytes(&p->ranges), p->shards, &p->entries);
        if (progress == RDB_UNKNOWN_TYPE) return "ERR a key has a type that this version of anneal does not know; use a newer node";
        if (p->walk.cursor != p->page.cursor) p->moved_us = call->mono_us;
        p->page.cursor = progress == RDB_SHARD_DONE ? TABLE_TAGS : p->walk.cursor;
        if (progress != RDB_SHARD_DONE) return progress == RDB_EVICTED && fetch(call, p, shard) ? WAITS : NULL;
    }
    if (p->ranges.len)
        p->page.cursor = CURSOR_END;
    else
        p->page.cursor = TABLE_TAGS + shard_scan_revocations(shard, p->page.cursor % TABLE_TAGS, REVOCATIONS_A_PAGE, put_revocation, p);
    return NULL;
}

static void reply_page(struct call *call, struct paging *p) {
    struct buf head = {0};
    p->page.window = next_window(p);
    p->page.cursor %= CURSOR_END;
    p->page.lost_after = lost_keys(call->node, p);
    p->page.slots = bytes_of(&p->slots, sizeof p->slots);
    backup_page_pack(&p->page, &head);
    if (resp_reserve(call->out, head.len + p->entries.len + BULK_FRAME_BYTES)) {
        buf_printf(call->out, "$%zu\r\n", head.len + p->entries.len);
        buf_put_bytes(call->out, buf_bytes(&head));
        buf_put_bytes(call->out, buf_bytes(&p->entries));
        buf_put_str(call->out, "\r\n");
    }
    buf_fini(&head);
}

static int64_t deadline_of(const struct call *call, const struct paging *p) {
    return p->moved_us + PATIENCE_US + 8 * gossip_trip_us(call->node->gossip);
}

static void look_later(struct call *call, const struct paging *p) {
    int64_t look_us = 1 + (call->mono_us - p->moved_us) / 4;
    call_park(call, &PAGING, call->mono_us + (look_us < LOOK_US_MOST ? look_us : LOOK_US_MOST));
}

/* A node that started empty and has reached no peer knows no members, so it cannot tell whose writes it lacks. */
static bool has_missed_cluster(const struct node *node) {
    struct join_state join = gossip_join_state(node->gossip);
    return join.given && !join.answered && gossip_roll(node_wide(node), NULL, 0) == 1;
}

/* False: the client waits, or has an error. */
static bool has_caught_up(struct call *call, struct paging *p) {
    struct gossip *g = call->node->gossip;
    uint64_t member = p->asked.round ? touched_poll(g, &p->poll, call->mono_us)
                                     : gossip_catch_up(g, &p->catch_up, (struct now){call->now_ms, call->mono_us}, deadline_of(call, p));
    if (member && call->mono_us < deadline_of(call, p)) {
        look_later(call, p);
    } else if (member && !p->asked.is_partial) {
        buf_printf(call->out,
                   "-TRYAGAIN the member %016" PRIx64 " is unreachable or far ahead, so writes may be missing. Wait for it, "
                   "send ANNEAL FORGET if it is lost, or accept that with --partial\r\n",
                   member);
    } else if (!p->asked.is_partial && has_missed_cluster(call->node)) {
        resp_error(call->out, "TRYAGAIN the nodes that the option join names are unreachable, so keys may be missing. Wait for them, or "
                              "accept that with --partial");
    } else {
        p->page.is_behind = member || has_missed_cluster(call->node);
        p->moved_us = call->mono_us;
        p->catches_up = false;
    }
    return !p->catches_up;
}

static void reply_touched(struct call *call, struct paging *p) {
    struct buf packed = {0};
    if (!has_caught_up(call, p)) return;
    touched_poll_stop(call->node->gossip, &p->poll);
    backup_touched_pack(&(struct backup_touched){p->poll.members, p->page.is_behind, buf_bytes(&p->poll.ranges)}, &packed);
    resp_bulk(call->out, buf_bytes(&packed));
    buf_fini(&packed);
}

static void go_on(struct call *call, struct paging *p) {
    uint32_t index = (uint32_t)p->asked.shard;
    const char *error = WAITS;
    if (p->catches_up && !has_caught_up(call, p)) return;
    if (node_enter(call->node, index)) {
        error = fill(call, p, call->node->shards[index]);
        node_unlock(call->node, index);
    }
    if (p->pins && !p->has_looked_ahead && gossip_gets_ghosts(call->node->gossip)) fetch_ahead(call, p);
    if (!error && process_of(call->node) != p->page.process) error = "TRYAGAIN this node has dropped its data, and gets them anew";
    if (!error && !p->page.cursor) error = WAITS;
    if (!error)
        reply_page(call, p);
    else if (error == WAITS && call->mono_us < deadline_of(call, p))
        look_later(call, p);
    else
        resp_error(call->out, error);
}

static void begin_page(struct call *call, struct backup_question asked) {
    struct host *h = call->session->host;
    struct paging *p = call_park(call, &PAGING, call->mono_us);
    uint64_t times = page_times(call->node);
    asked.window = asked.window > times * WINDOW_NEAR ? times * WINDOW_NEAR : asked.window + !asked.window;
    *p = (struct paging){asked, .rule = host_rule(h), .kind = h->front ? KEYS_DECIDED : KEYS_MERGED, .moved_us = call->mono_us};
    p->walk = (struct rdb_export){.replicas = call->node->replicas,
                                  .order = databases_order(&call->node->databases),
                                  .takes = put_key,
                                  .taker = p,
                                  .more_bytes = (times - 1) * RDB_EXPORT_BYTES,
                                  .cursor = (uint32_t)asked.cursor};
    p->page = (struct backup_page){asked.cursor, .process = process_of(call->node), .order = hash_of_order(p->walk.order),
                                   .lost_before = lost_keys(call->node, p)};
    p->catches_up = asked.round || (p->page.process != asked.process && !h->front);
    p->poll = (struct touched_poll){asked.backup, asked.round, .pause_ms = asked.pause_ms};
    p->shards = call->node->shard_count;
    buf_put_bytes(&p->ranges, asked.ranges);
}

static const char *own_place(const struct host *h) {
    return h->front ? BACKUP_DECIDED : host_slot_map(h) ? host_slot_map(h)->names[GROUP_OWN].text : BACKUP_MERGED;
}

static void cmd_backup(struct call *call) {
    struct paging *p = wait_state(call->session, &PAGING);
    struct backup_question asked;
    if (!permit_reads_all(call))
        resp_error(call->out, "NOPERM this user has no permissions to read all keys, and a backup has all of them");
    else if (p)
        (p->asked.round ? reply_touched : go_on)(call, p);
    else if (call->argc == 3 && bytes_is(call->argv[2], BACKUP_OUTLINE))
        reply_outline(call);
    else if (call->argc == 3 && bytes_is(call->argv[2], BACKUP_CODE))
        reply_code(call);
    else if (call->argc != 4 || !backup_question_unpack(call->argv[3], &asked) || asked.shard >= call->node->shard_count ||
             asked.cursor >= CURSOR_END)
        resp_error(call->out, "ERR syntax error; to make a backup, run anneal-server --backup FILE URL");
    else if (!bytes_equal(call->argv[2], bytes_str(own_place(call->session->host))))
        resp_error(call->out, BACKUP_NO_PLACE " no group of this name has keys");
    else
        begin_page(call, asked);
}

static const struct command rows[] = {
    {"anneal|backup", cmd_backup, -3, COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_NO_SCRIPT | COMMAND_NO_MULTI, NO_KEYS,
     "nondeterministic_output", "place [cursor]", "1.0.0", "O(1) a call, O(N) for N elements of all keys",
     "Get a part of a backup, for anneal-server --backup", .fan_out = FAN_OUT_NAMED, .on_leaf = ON_LEAF_REFUSED},
};
COMMAND_TABLE(backup_commands, "server", rows);
