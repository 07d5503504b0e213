/* The decided keys of a voter's directory or of a store, as a state with one shard beside that of the merged keys. */
#include "core/mem.h"
#include "lattice/values/hash.h"
#include "persist/decided/batch.h"
#include "persist/decided/ledger_file.h"
#include "persist/inspect/inspect.h"

bool state_decided_batch(struct state *s, struct bytes cluster, struct bytes batch) {
    if (!s->decided) state_init(s->decided = mem_zero(1, sizeof *s->decided), cluster, 1, replicas_new());
    struct replay replay = {s->decided->shards, 1, s->decided->replicas, NULL};
    return batch_apply(&(struct batch_reader){.to = &replay, .time_ms = &s->decided->now_ms}, batch);
}

void state_decided_file(struct state *s, struct inspect *i, struct bytes cluster, struct disk_port disk) {
    struct ledger_file file = {.disk = disk, .cluster = hash_content(cluster, 0)};
    struct ledger ledger = {0};
    struct buf batch = {0};
    enum status status = ledger_file_read(&file, &ledger);
    bool applies = !blob_bytes(ledger.snapshot.data).len || state_decided_batch(s, cluster, blob_bytes(ledger.snapshot.data));
    for (uint64_t index = ledger.snapshot.index; applies && ledger_read_text(&ledger, ledger_last(&ledger), &index, &batch);)
        applies = state_decided_batch(s, cluster, buf_bytes(&batch));
    if (status != STATUS_OK || !applies)
        inspect_problem(i, LEDGER_FILE, status == STATUS_OK || status == STATUS_ERR_MALFORMED ? "damaged" : status_text(status),
                        "writes to decided keys are missing here; the other voters have them");
    buf_fini(&batch);
    ledger_fini(&ledger);
}
