/* Puts shards, the slot map and the members of the mesh on this node's disk.
 *
 * A node with checkpoints alone keeps a temporary log (persist/disk/temporary_log.h) while slots migrate. The slot map is a key in the shard
 * node->code.shard. */
#include "core/log.h"
#include "net/node/mesh.h"
#include "net/options/options.h"
#include "net/groups/migration/state.h"
#include "net/groups/plan.h"
#include "persist/disk/temporary_log.h"

#define RETRY_MS 1000
#define LOG_MS 2000     /* a temporary log outlasts its last use by so much */
#define BYTES_PER_US 10 /* the assumed speed of a slow disk */

struct durability {
    bool *marked; /* by shard */
    bool is_due, awaits_log;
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
    unsigned flags = m->durability->awaits_log ? ANNOUNCEMENT_SAVING : 0U;
    if (disk == DISK_LOG || m->node->archive || config_integer(m->host->config, OPTION_SAVE)) return flags | ANNOUNCEMENT_PERSISTS;
    return disk == DISK_UNUSED ? ANNOUNCEMENT_VOLATILE : flags;
}

int64_t durability_patience_us(const struct migrator *m) {
    uint64_t bytes = 0;
    ROSTER_EACH (f, &m->nodes)
        if (claim_concerns(&m->coordinator.move, &f->group) && f->announcement.bytes > bytes) bytes = f->announcement.bytes;
    return (int64_t)(bytes / m->node->shard_count / BYTES_PER_US);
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

static enum status keep_log(struct migrator *m) { return keeper_log_until(m->node->keeper, m->now_us + LOG_MS * MS); }

/* Writes that came by a pull are logged a moment later. */
static enum status sync_log(struct migrator *m) {
    bool *marked = m->durability->marked;
    enum status status = keep_log(m);
    if (status != STATUS_OK) return status;
    for (uint32_t i = 0; i < m->node->shard_count; i++) marked[i] = marked[i] && keeper_lags(m->node->keeper, i);
    return has_marks(m) ? STATUS_ERR_BUSY : keeper_sync_any_log(m->node->keeper);
}

enum status durability_poll(struct migrator *m) {
    struct durability *d = m->durability;
    enum disk disk = disk_of(m);
    enum status status = disk == DISK_UNUSED ? STATUS_OK : sync_log(m);
    if (disk == DISK_UNUSED) memset(d->marked, false, m->node->shard_count);
    if (!d->is_due) d->begun_us = m->now_us;
    d->is_due = status != STATUS_OK;
    d->retry_us = status == STATUS_OK || status == STATUS_ERR_BUSY ? 0 : m->now_us + RETRY_MS * MS;
    return status;
}

/* ----------------------------------------------------------------- stepping */

static enum status follow_mesh(struct migrator *m) {
    uint64_t hash = 0;
    if (!m->node->keeper) return STATUS_OK;
    ROSTER_EACH (f, &m->nodes) hash = hash_content(bytes_str(f->address), hash + f->node);
    if (hash == m->durability->mesh || durability_flags(m) == ANNOUNCEMENT_VOLATILE) return STATUS_OK;
    enum status status = mesh_file_write(m->node);
    if (status == STATUS_OK) m->durability->mesh = hash;
    return status;
}

/* A map alone is not worth a temporary log. */
static bool saves_map_by_checkpoint(struct migrator *m) {
    return plan_is_reached(&m->map) && disk_of(m) == DISK_CHECKPOINTS && keeper_log_until(m->node->keeper, INT64_MIN) != STATUS_OK;
}

/* Participants save each step of a migration. Other nodes save only its beginning and its end. */
int64_t durability_step(struct migrator *m) {
    struct durability *d = m->durability;
    d->awaits_log = m->map.founded && !plan_is_reached(&m->map) && disk_of(m) == DISK_CHECKPOINTS && keep_log(m) == STATUS_ERR_BUSY;
    if (!m->map.founded || m->stored != m->copied || m->now_us < d->retry_us) return INT64_MAX;
    uint64_t milestone = view_with(m->map.founded, m->map.plan.stamp);
    RANGES_EACH (range, &m->map.claims) milestone += range->claim.epoch * (range->last - range->first + 1);
    bool is_new = milestone != d->milestone;
    d->milestone = milestone;
    if (is_new && saves_map_by_checkpoint(m)) {
        keeper_save_soon(m->node->keeper);
        is_new = false;
    }
    if (is_new) durability_mark_map(m);
    enum status status = is_new || d->is_due ? durability_poll(m) : STATUS_OK;
    if (status == STATUS_ERR_BUSY) return min_i64(next_poll_us(m, d->begun_us), m->now_us + 2 * MS);
    if (status == STATUS_OK && m->members_read_us == m->now_us) status = follow_mesh(m);
    if (status != STATUS_OK) d->retry_us = m->now_us + RETRY_MS * MS;
    if (status != STATUS_OK && status != d->failure)
        log_line(LOG_WARNING, "groups: the slot map or the other groups' addresses cannot be saved in dir: %s", status_text(status));
    if (status != STATUS_OK || m->members_read_us == m->now_us) d->failure = status;
    return INT64_MAX;
}

void durability_init(struct migrator *m) {
    struct durability *d = m->durability = mem_zero(1, sizeof *d);
    d->marked = mem_zero(m->node->shard_count, sizeof *d->marked);
}

void durability_fini(struct migrator *m) {
    struct durability *d = m->durability;
    mem_free(d->marked);
    mem_free(d);
}
