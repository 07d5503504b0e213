/* Fuzzes a voter's file with records whose checksums are right. A Raft log that was read is written again, and then read as the same.
 *
 * input  := record*
 * record := kind, length, payload */
#include "persist/decided/raft_log.h"
#include "persist/decided/raft_log_file.h"
#include "sim/devices/disk.h"
#include "test/fuzz/fuzz.h"

static void write_records(const struct disk_port *disk, struct input *in) {
    struct journal *j = journal_new(disk);
    CHECK(journal_start(j, RAFT_LOG_FILE, false) == STATUS_OK);
    while (in->left) {
        uint16_t kind = (uint16_t)input_below(in, 5);
        journal_add(j, kind, input_bytes(in, input_byte(in)));
    }
    CHECK(journal_sync(j) == STATUS_OK);
    journal_free(j);
}

/* Returns all that the file has of the Raft log. */
static struct buf write_anew(struct raft_log_file *f, const struct raft_log *l) {
    struct buf all = {0};
    uint64_t bytes = 0;
    for (uint64_t i = l->snapshot.index + 1; i <= raft_log_last(l); i++) {
        struct bytes data = blob_bytes(raft_log_at(l, i)->data);
        bytes += raft_log_at(l, i)->type == ENTRY_PROPOSAL ? piece_plain_bytes(data) : data.len;
    }
    CHECK(bytes == l->bytes);
    CHECK(raft_log_pack_batch(l, l->snapshot.index + 1, SIZE_MAX, &all) == raft_log_last(l));
    raft_log_file_begin(f, l);
    while (raft_log_file_has_parts(f)) CHECK(raft_log_file_write_part(f) == STATUS_OK);
    CHECK(raft_log_file_end(f, buf_bytes(&all)) == STATUS_OK);
    raft_log_file_close(f);
    pack_number(&all, l->stage);
    pack_number(&all, l->id);
    lineage_pack(&all, l->lineage);
    raft_log_snapshot_pack(&all, &l->snapshot);
    for (size_t i = 0; i < spool_chunks(l->snapshot.data); i++) CHECK(spool_read(l->snapshot.data, i, &all));
    return all;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct input in = input_of(data, size);
    struct disk_sim *disk = disk_sim_new(1);
    struct raft_log_file f = {.disk = disk_sim_port(disk), .cluster = 7, .memory_bytes = 4};
    struct raft_log first = {0}, second = {0};
    write_records(&f.disk, &in);
    enum status status = raft_log_file_read(&f, &first);
    CHECK(status == STATUS_OK || status == STATUS_ERR_MALFORMED || status == STATUS_ERR_VERSION || status == STATUS_ERR_CLUSTER);
    struct buf before = write_anew(&f, &first);
    CHECK(raft_log_file_read(&f, &second) == STATUS_OK);
    struct buf after = write_anew(&f, &second);
    CHECK(bytes_equal(buf_bytes(&before), buf_bytes(&after)));
    buf_fini(&before);
    buf_fini(&after);
    raft_log_fini(&first);
    raft_log_fini(&second);
    disk_sim_free(disk);
    return 0;
}

void fuzz_seeds(void) {
    static const char sample[] = "\1\21\1\7\2\13\5\11\3\1\2\2\13\1\1\15\2\0\4" /* a snapshot at 3, with two membership and four bytes */
                                 "\2\4keys"
                                 "\3\13\2\13\4\1\1\1x\2\1\1y" /* the entries 4 and 5 */
                                 "\3\7\3\15\5\3\2\1z";        /* another entry 5 */
    fuzz_seed(bytes_of(sample, sizeof sample - 1));
}
