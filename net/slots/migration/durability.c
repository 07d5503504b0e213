/* Puts shards, the slot map and the members of the mesh on this node's disk.
 *
 * A write-ahead log only needs a sync. A node with checkpoints alone writes a partial one (persist/disk/partial.h), of the shards that
 * were marked. The slot map is a key in the shard node->code.shard. */
#include "core/log.h"
#include "net/node/mesh_file.h"
#include "net/node/tier/sync.h"
#include "net/options.h"
#include "net/slots/migration/state.h"
#include "persist/disk/partial.h"

#define RETRY_MS 1000
#define BYTES_A_US 10 /* of a slow disk */

struct durability {
    bool *marked, *saving; /* by shard */
    bool is_due;
    struct partial *partial; /* of the shards in `saving` */
    struct tier_sync ssd;
    uint64_t map, milestone, mesh; /* the versions that were last marked or written */
    int64_t retry_us, begun_us;
    enum status failure;
};

enum disk { DISK_UNUSED, DISK_CHECKPOINTS, DISK_LOG };

static enum disk disk_of(const struct migrator *m) {
    struct keeper_status s;
    if (!m->loaded_us || !m->node->keeper) return DISK_UNUSED;
    keeper_status(m->node->keeper, &s);
    if (s.logs) return DISK_LOG;
    return uses_checkpoints(m->host, &s) ? DISK_CHECKPOINTS : DISK_UNUSED;
}

/* ------------------------------------------------------------------- groups */

unsigned durability_flags(const struct migrator *m) {
    enum disk disk = disk_of(m);
    if (disk == DISK_LOG || m->node->archive || config_integer(m->host->config, OPTION_SAVE)) return ANNOUNCEMENT_PERSISTS;
    return disk == DISK_UNUSED ? ANNOUNCEMENT_VOLATILE : 0U;
}

int64_t durability_patience_us(const struct migrator *m) {
    uint64_t bytes = 0;
    ROSTER_EACH (f, &m->nodes)
        if (claim_concerns(&m->coordinator.move, &f->group) && f->announcement.bytes > bytes) bytes = f->announcement.bytes;
    return (int64_t)(bytes / m->node->shard_count / BYTES_A_US);
}

/* ------------------------------------------------------------------- shards */

void durability_mark(struct migrator *m, uint32_t shard) {
    if (shard < m->node->shard_count) m->durability->marked[shard] = true;
}

void durability_mark_map(struct migrator *m) {
    if (m->durability->map != m->stored) durability_mark(m, m->node->code.shard);
    m->durability->map = m->stored;
}

static bool has_marks(const struct migrator *m) { return memchr(m->durability->marked, true, m->node->shard_count); }

/* Writes that came by a pull are logged a moment later. */
static enum status sync_log(struct migrator *m) {
    bool *marked = m->durability->marked;
    for (uint32_t i = 0; i < m->node->shard_count; i++) marked[i] = marked[i] && keeper_lags(m->node->keeper, i);
    return has_marks(m) ? STATUS_ERR_BUSY : keeper_sync(m->node->keeper);
}

static void begin_partial(struct migrator *m) {
    struct durability *d = m->durability;
    memcpy(d->saving, d->marked, m->node->shard_count);
    memset(d->marked, false, m->node->shard_count);
    d->partial = partial_new(m->node->keeper, d->saving);
    if (m->node->tier) d->ssd = tier_sync_begin(m->node->tier);
}

static enum status save_marked(struct migrator *m) {
    struct durability *d = m->durability;
    if (!d->partial && !has_marks(m)) return STATUS_OK;
    if (!d->partial) begin_partial(m);
    enum status status = partial_write(d->partial);
    if (status == STATUS_OK && m->node->tier) status = tier_sync_poll(m->node->tier, &d->ssd);
    if (status == STATUS_OK) status = partial_commit(d->partial);
    if (status == STATUS_ERR_BUSY) return status;
    partial_free(d->partial);
    d->partial = NULL;
    for (uint32_t i = 0; status != STATUS_OK && i < m->node->shard_count; i++) d->marked[i] |= d->saving[i];
    return status == STATUS_ERR_STALE || (status == STATUS_OK && has_marks(m)) ? STATUS_ERR_BUSY : status;
}

enum status durability_poll(struct migrator *m) {
    struct durability *d = m->durability;
    enum disk disk = disk_of(m);
    enum status status = disk == DISK_LOG ? sync_log(m) : disk == DISK_CHECKPOINTS ? save_marked(m) : STATUS_OK;
    if (disk == DISK_UNUSED) memset(d->marked, false, m->node->shard_count);
    if (!d->is_due) d->begun_us = m->now_us;
    d->is_due = status != STATUS_OK;
    d->retry_us = status == STATUS_OK || status == STATUS_ERR_BUSY ? 0 : m->now_us + RETRY_MS * MS;
    return status;
}

/* ----------------------------------------------------------------- stepping */

static enum status follow_mesh(struct migrator *m) {
    uint64_t hash = 0;
    if (!m->node->keeper || gossip_level(m->node->gossip) < LEVEL_FAR_LINKS) return STATUS_OK;
    ROSTER_EACH (f, &m->nodes) hash = hash_content(bytes_str(f->address), hash + f->node);
    if (hash == m->durability->mesh || durability_flags(m) == ANNOUNCEMENT_VOLATILE) return STATUS_OK;
    enum status status = mesh_file_write(m->node);
    if (status == STATUS_OK) m->durability->mesh = hash;
    return status;
}

/* Participants save each step of a migration. Other nodes save only its beginning and its end. */
int64_t durability_step(struct migrator *m) {
    struct durability *d = m->durability;
    if (!m->map.founded || m->stored != m->copied || m->now_us < d->retry_us) return INT64_MAX;
    uint64_t milestone = view_with(m->map.founded, m->map.plan.stamp);
    RANGES_EACH (range, &m->map.claims) milestone += range->claim.epoch * (range->last - range->first + 1);
    bool is_new = milestone != d->milestone;
    d->milestone = milestone;
    if (is_new) durability_mark_map(m);
    enum status status = is_new || d->is_due ? durability_poll(m) : STATUS_OK;
    if (status == STATUS_ERR_BUSY) return sooner(look_again_us(m, d->begun_us), m->now_us + 2 * MS);
    if (status == STATUS_OK && m->looked_us == m->now_us) status = follow_mesh(m);
    if (status != STATUS_OK) d->retry_us = m->now_us + RETRY_MS * MS;
    if (status != STATUS_OK && status != d->failure)
        log_line(LOG_WARNING, "groups: the slot map or the other groups' addresses cannot be saved in dir: %s", status_text(status));
    if (status != STATUS_OK || m->looked_us == m->now_us) d->failure = status;
    return INT64_MAX;
}

void durability_init(struct migrator *m) {
    struct durability *d = m->durability = mem_zero(1, sizeof *d);
    d->marked = mem_zero(m->node->shard_count, sizeof *d->marked);
    d->saving = mem_zero(m->node->shard_count, sizeof *d->saving);
}

void durability_fini(struct migrator *m) {
    struct durability *d = m->durability;
    if (d->partial) partial_free(d->partial);
    mem_free(d->marked);
    mem_free(d->saving);
    mem_free(d);
}
