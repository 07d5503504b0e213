/* Loads the decided keys of a voter's directory or of a store, as a state with one shard beside that of the merged keys. */
#include "core/mem.h"
#include "lattice/values/hash.h"
#include "persist/decided/raft_backup.h"
#include "persist/decided/raft_log_file.h"
#include "persist/inspect/inspect.h"

static struct batch_reader reader_of(struct state *s, struct bytes cluster, struct replay *replay) {
    if (!s->decided) state_init(s->decided = mem_zero(1, sizeof *s->decided), cluster, 1, replicas_new());
    *replay = (struct replay){s->decided->shards, 1, .replicas = s->decided->replicas};
    return (struct batch_reader){.to = replay, .time_ms = &s->decided->now_ms};
}

bool state_decided_object(struct state *s, struct bytes cluster, struct batch_stream *stream, struct bytes body) {
    struct replay replay;
    struct batch_reader reader = reader_of(s, cluster, &replay);
    return raft_backup_apply(stream, &reader, body);
}

static bool apply_log(struct state *s, struct bytes cluster, const struct raft_log *l) {
    struct replay replay;
    struct batch_reader reader = reader_of(s, cluster, &replay);
    struct buf batch = {0};
    bool applies = batch_apply_spool(&reader, l->snapshot.data);
    if (!applies) batch_clear(&reader);
    for (uint64_t index = l->snapshot.index; applies && raft_log_read_proposal(l, raft_log_last(l), &index, &batch);)
        applies = batch_apply(&reader, buf_bytes(&batch));
    buf_fini(&batch);
    return applies;
}

void state_decided_file(struct state *s, struct inspect *i, struct bytes cluster, struct disk_port disk) {
    struct raft_log_file file = {.disk = disk, .cluster = hash_content(cluster, 0)};
    struct raft_log raft_log = {0};
    enum status status = raft_log_file_read(&file, &raft_log);
    bool applies = (!spool_bytes(raft_log.snapshot.data) && !raft_log.count) || apply_log(s, cluster, &raft_log);
    if (status != STATUS_OK || !applies)
        inspect_problem(i, RAFT_LOG_FILE, status == STATUS_OK || status == STATUS_ERR_MALFORMED ? "damaged" : status_text(status),
                        "writes to decided keys are missing here; the other voters have them");
    raft_log_fini(&raft_log);
}
