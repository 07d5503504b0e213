/* Bootstraps Raft from the list of nodes that `init` gives to all, as etcd does from its initial cluster.
 *
 * A server cannot tell a first start from a lost disk, so its first election waits for all voters, and its first rule for all members
 * that may have keys. Maelstrom's nodes start exactly once, and empty. So each voter begins with the same Raft log, which has the
 * membership and the rule, and any majority can elect a leader. */
#include <assert.h>

#include "lattice/values/hash.h"
#include "net/routing/locating/rule.h"
#include "persist/decided/batch.h"
#include "persist/decided/raft_log_file.h"
#include "sim/maelstrom/maelstrom_state.h"

#define SNAPSHOT_INDEX 2 /* as for founders in net/decided/raft/membership.c */

static struct entry rule_entry(const struct config *options) {
    struct buf rule = {0}, proposal = {0};
    pack_number(&rule, 1);
    rule_text_of(options, &rule);
    buf_put_byte(&proposal, PROPOSAL_FIRST | PROPOSAL_LAST);
    pack_number(&proposal, 0);
    batch_put(&proposal, PART_RULE, buf_bytes(&rule));
    buf_fini(&rule);
    return (struct entry){1, ENTRY_PROPOSAL, blob_take(&proposal)};
}

void bootstrap_voter(const struct maelstrom *m, unsigned voters, const struct config *options, struct disk_port disk) {
    struct raft_log log = {.stage = RAFT_LOG_MEMBER, .id = m->self + 1, .lineage = {.born_ms = 1, .id = 1}, .term = 1};
    struct raft_log_snapshot empty = {.index = SNAPSHOT_INDEX, .term = 1, .membership_index = SNAPSHOT_INDEX};
    struct raft_log_file file = {.disk = disk, .cluster = hash_content(bytes_str(m->node->cluster_name), 0), .memory_bytes = SIZE_MAX};
    struct buf batch = {0};
    for (uint64_t node = 1; node <= voters; node++) empty.membership.at[empty.membership.count++] = (struct raft_member){node, node, true};
    raft_log_restart(&log, &empty);
    raft_log_put(&log, SNAPSHOT_INDEX + 1, rule_entry(options));
    raft_log_pack_batch(&log, SNAPSHOT_INDEX + 1, SIZE_MAX, &batch);
    raft_log_file_begin(&file, &log);
    enum status status = STATUS_OK;
    while (status == STATUS_OK && raft_log_file_has_parts(&file)) status = raft_log_file_write_part(&file);
    if (status == STATUS_OK) status = raft_log_file_end(&file, buf_bytes(&batch));
    assert(status == STATUS_OK);
    raft_log_file_close(&file);
    raft_log_fini(&log);
    buf_fini(&batch);
}
