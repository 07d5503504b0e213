#include "net/routing/transfer/key_hold.h"

#include "gossip/fetch/holders.h"
#include "net/options/options.h"
#include "net/routing/forwarding/protocol.h"
#include "persist/archive/archive.h"
#include "persist/disk/temporary_log.h"

#define RENAMES_US INT64_C(3600000000) /* each new log costs a checkpoint */
#define TOKEN_US 1000000
#define FETCHED_KEYS_MAX 16U /* at a time */

void key_hold_fini(struct key_hold *h) {
    dot_set_fini(&h->copies);
    buf_fini(&h->counters);
    *h = (struct key_hold){0};
}

/* The checkpoint of a single SAVE counts too, since a start would load it. */
bool uses_checkpoints(const struct host *host, const struct keeper_status *disk) {
    return disk->checkpoint_bytes || disk->log_bytes || disk->saving || config_integer(host->config, OPTION_SAVE);
}

bool key_hold_renames(struct host *host, int64_t now_us) {
    struct keeper *keeper = host->node->keeper;
    return !keeper || !config_integer(host->config, OPTION_SAVE) || keeper_log_until(keeper, now_us + RENAMES_US) != STATUS_ERR_BUSY;
}

void key_hold_renamed(struct node *node) {
    enum status status = node->keeper ? keeper_sync_any_log(node->keeper) : STATUS_OK;
    (void)status; /* keeper_failure reports it */
}

/* The node evicts, and a peer has more room. */
static bool has_larger_peer(const struct node *node) {
    enum company company = gossip_company(node->gossip);
    return room_evicts(node) && (company == COMPANY_HEARD || company == COMPANY_CUT_OFF);
}

bool tokens_are_reached(struct node *node, struct bytes tokens, int64_t now_us) {
    bool has_all = true;
    for (struct unpacker u = {tokens, false}; unpack_more(&u);) {
        struct gossip_token token = token_unpack(&u);
        if (!gossip_reaches(node->gossip, &token, now_us + TOKEN_US)) has_all = false;
    }
    return has_all;
}

/* The copies may have spilled before this node pulled them, or have crossed a full link. It has only their ghosts then, until it has fetched
 * the values. Later writes do not count, since other keys of the shard may get new ghosts all the time. */
static bool lacks_values(struct key_hold *h, struct node *node, uint32_t index, int64_t now_us) {
    struct dot_set had = {0};
    struct buf keys = {0};
    if (!shard_lacks_values(node->shards[index])) return false;
    if (!node_enter(node, index)) return true;
    if (!h->copies.count) VCLOCK_EACH(e, shard_applied(node->shards[index])) dot_set_add(&h->copies, dots_after(e->replica, 0, e->counter));
    shard_find_had(node->shards[index], &h->copies, &had, &keys, FETCHED_KEYS_MAX);
    node_unlock(node, index);
    size_t count = keys.len / sizeof(uint64_t);
    for (size_t i = 0; i < count; i++) gossip_fetch(node->gossip, index, ((const uint64_t *)(const void *)keys.data)[i], now_us);
    bool lacks = dot_set_size(&had) < dot_set_size(&h->copies);
    dot_set_fini(&had);
    buf_fini(&keys);
    return lacks;
}

/* A node that evicts need not have values for which it has no room, or which a larger peer has. */
bool key_hold_values(struct key_hold *h, struct node *node, uint32_t first_shard, uint32_t end_shard, int64_t now_us) {
    if (has_larger_peer(node) || (room_evicts(node) && !gossip_gets_all_values(node->gossip))) return true;
    for (; first_shard + h->shards_held < end_shard; h->shards_held++, h->copies.count = 0)
        if (lacks_values(h, node, first_shard + h->shards_held, now_us)) return false;
    return true;
}

bool key_hold_store(struct key_hold *h, struct node *node) {
    struct archive *archive = node->archive;
    if (!archive) return true;
    for (uint32_t shard; (shard = (uint32_t)(h->counters.len / sizeof(uint64_t))) < node->shard_count;) {
        if (!node_enter(node, shard)) return false;
        buf_put(&h->counters, &(uint64_t){shard_own(node->shards[shard])}, sizeof(uint64_t));
        node_unlock(node, shard);
        if (shard + 1 == node->shard_count) archive_hurry(archive);
    }
    for (uint32_t shard = 0; shard < node->shard_count; shard++)
        if (archive_stored(archive, shard) < ((const uint64_t *)(const void *)h->counters.data)[shard]) return false;
    return !archive_lacks_values(archive) || !archive_owes(archive);
}

/* Writes that came by a pull are logged a moment later. */
static enum status sync_log(struct key_hold *h, struct node *node) {
    for (; h->shards_logged < node->shard_count; h->shards_logged++)
        if (keeper_lags(node->keeper, h->shards_logged)) return STATUS_ERR_BUSY;
    return keeper_sync(node->keeper);
}

enum status key_hold_all(struct key_hold *h, struct host *host, int64_t now_us) {
    struct node *node = host->node;
    struct keeper_status disk;
    if (!h->save && (!key_hold_values(h, node, 0, node->shard_count, now_us) || !key_hold_store(h, node))) return STATUS_ERR_BUSY;
    if (!node->keeper) return STATUS_OK;
    keeper_status(node->keeper, &disk);
    if (disk.logs) return sync_log(h, node);
    if (!uses_checkpoints(host, &disk)) return STATUS_OK;
    if (!h->save) h->save = keeper_save(node->keeper, true);
    return disk.saves < h->save ? STATUS_ERR_BUSY : disk.last_save;
}
