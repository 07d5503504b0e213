/* A voter's Raft log, in memory and on a disk that stops, fails and rots (persist/decided). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "persist/decided/raft_log_file.h"
#include "sim/devices/disk.h"
#include "test/unit/counted_memory.h"

#define CLUSTER 77
#define IN_MEMORY 1000 /* bytes of a snapshot */
/* The file that `write_sample` left in the first release with voters. It never changes: all later releases must read it. */
#define KEPT_FILE "test/unit/kept/anneal-votes-1"
#define SAMPLE "stage 2, id 11, lineage 1700000000000-9, seats at 2: 11@1 13@2 15@3?, snapshot 3/1 keys, "
#define SAMPLE_END "term 3, vote 13: 4/1/1 four 5/3/2 FIVE 6/3/3 "

static struct disk_sim *disk;
static struct raft_log raft_log;
static struct raft_log_file file;

static void new_disk(uint64_t seed) {
    raft_log_file_close(&file);
    raft_log_fini(&raft_log);
    if (disk) disk_sim_free(disk);
    disk = seed ? disk_sim_new(seed) : NULL;
    if (disk) file = (struct raft_log_file){.disk = disk_sim_port(disk), .cluster = CLUSTER, .memory_bytes = IN_MEMORY};
}

static int set_up(void **state) {
    (void)state;
    count_memory();
    new_disk(1);
    return 0;
}

static int tear_down(void **state) {
    (void)state;
    new_disk(0);
    assert_no_leak();
    return 0;
}

static void put(uint64_t index, uint64_t term, uint8_t type, const char *text) {
    raft_log_put(&raft_log, index, (struct entry){term, type, blob_copy(bytes_str(text))});
}

static struct raft_log_snapshot snapshot_of(uint64_t index, struct bytes data) {
    struct spool *spool = spool_new(&(struct spool_config){file.disk, "spool", IN_MEMORY, IN_MEMORY});
    spool_append(spool, data);
    return (struct raft_log_snapshot){index, 1, 2, {3, {{11, 1, true}, {13, 2, true}, {15, 3, false}}}, spool};
}

static struct blob *content_of(struct spool *spool) {
    struct buf all = {0};
    for (size_t i = 0; i < spool_chunks(spool); i++) assert_true(spool_read(spool, i, &all));
    return blob_take(&all);
}

static void assert_snapshot(struct bytes expected) {
    struct blob *data = content_of(raft_log.snapshot.data);
    assert_true(bytes_equal(blob_bytes(data), expected));
    blob_drop(data);
}

#define SHOWN(blob) (int)blob_bytes(blob).len, blob_bytes(blob).len ? (const char *)blob_bytes(blob).data : ""

/* All that a Raft log holds, as a text that lasts until the next call. */
static const char *described(const struct raft_log *l) {
    static char text[1000];
    const struct raft_log_snapshot *s = &l->snapshot;
    struct blob *data = content_of(s->data);
    FILE *out = fmemopen(text, sizeof text, "w");
    fprintf(out, "stage %d, id %ju, lineage %ju-%ju, seats at %ju:", l->stage, l->id, l->lineage.born_ms, l->lineage.id,
            s->membership_index);
    for (const struct raft_member *member = s->membership.at; member < s->membership.at + s->membership.count; member++)
        fprintf(out, " %ju@%ju%s", member->id, member->node, member->votes ? "" : "?");
    fprintf(out, ", snapshot %ju/%ju %.*s, term %ju, vote %ju:", s->index, s->term, SHOWN(data), l->term, l->vote);
    for (uint64_t i = l->before + 1; i <= raft_log_last(l); i++)
        fprintf(out, " %ju/%ju/%d %.*s", i, raft_log_at(l, i)->term, raft_log_at(l, i)->type, SHOWN(raft_log_at(l, i)->data));
    fclose(out);
    blob_drop(data);
    return text;
}

/* ------------------------------------------------------------------- memory */

static void an_entry_replaces_those_from_its_index_on(void **state) {
    (void)state;
    for (uint64_t i = 1; i <= 200; i++) put(i, 1, 1, "abc");
    put(100, 2, 1, "z");
    assert_int_equal(raft_log_last(&raft_log), 100);
    assert_int_equal(raft_log.bytes, 99 * 3 + 1);
    assert_int_equal(raft_log_term_at(&raft_log, 99), 1);
    assert_int_equal(raft_log_term_at(&raft_log, 100), 2);
    assert_int_equal(raft_log_term_at(&raft_log, 101), 0);
    assert_null(raft_log_at(&raft_log, 0));
    assert_null(raft_log_at(&raft_log, 101));
}

static void a_snapshot_keeps_the_trailing_entries_and_does_not_count_them(void **state) {
    (void)state;
    for (uint64_t i = 1; i <= 10; i++) put(i, 1, 1, "abc");
    struct raft_log_snapshot snapshot = snapshot_of(7, bytes_str("7"));
    raft_log_compact(&raft_log, &snapshot, 2);
    assert_null(raft_log_at(&raft_log, 5));
    assert_non_null(raft_log_at(&raft_log, 6));
    assert_int_equal(raft_log_last(&raft_log), 10);
    assert_int_equal(raft_log.bytes, 9);
    put(8, 2, 1, "z");
    assert_int_equal(raft_log.bytes, 1);
    snapshot = snapshot_of(50, bytes_str("50"));
    raft_log_restart(&raft_log, &snapshot);
    assert_int_equal(raft_log.count, 0);
    assert_int_equal(raft_log.bytes, 0);
    assert_int_equal(raft_log_last(&raft_log), 50);
    assert_int_equal(raft_log_term_at(&raft_log, 50), 1);
    assert_int_equal(raft_log_term_at(&raft_log, 49), 0);
}

static bool is_membership(struct bytes packed) {
    struct unpacker u = {packed, false};
    struct membership membership;
    membership_unpack(&u, &membership);
    return !u.bad;
}

static void members_without_an_id_of_their_own_are_refused(void **state) {
    (void)state;
    assert_true(is_membership(bytes_of("\2\1\7\1\2\7\0", 7)));
    assert_false(is_membership(bytes_of("\2\1\7\1\1\6\0", 7)));
    assert_false(is_membership(bytes_of("\1\0\7\1", 4)));
    assert_false(is_membership(bytes_of("\2\1\7\1", 4)));
    assert_false(is_membership(bytes_of("\21", 1)));
}

/* --------------------------------------------------------------------- disk */

static enum status save(uint64_t first, enum status (*write)(struct raft_log_file *, struct bytes)) {
    struct buf batch = {0};
    assert_int_equal(raft_log_pack_batch(&raft_log, first, SIZE_MAX, &batch), raft_log_last(&raft_log));
    enum status status = write(&file, buf_bytes(&batch));
    buf_fini(&batch);
    return status;
}

static enum status replace_file(void) {
    enum status status = STATUS_OK;
    raft_log_file_begin(&file, &raft_log);
    while (status == STATUS_OK && raft_log_file_has_parts(&file)) status = raft_log_file_write_part(&file);
    return status == STATUS_OK ? save(raft_log.snapshot.index + 1, raft_log_file_end) : status;
}

/* Writes a file with two batches, and returns where the second one begins. */
static size_t write_sample(void) {
    struct raft_log_snapshot snapshot = snapshot_of(3, bytes_str("keys"));
    raft_log = (struct raft_log){.stage = RAFT_LOG_MEMBER, .id = 11, .lineage = {1700000000000, 9}, .term = 2, .vote = 11};
    raft_log_restart(&raft_log, &snapshot);
    put(4, 1, 1, "four");
    put(5, 2, 1, "five");
    assert_int_equal(replace_file(), STATUS_OK);
    size_t first_bytes = disk_sim_bytes(disk);
    raft_log.term = 3;
    raft_log.vote = 13;
    put(5, 3, 2, "FIVE");
    put(6, 3, 3, "");
    assert_int_equal(save(5, raft_log_file_append), STATUS_OK);
    return first_bytes;
}
#define SAMPLE_BEGINNING "term 2, vote 11: 4/1/1 four 5/2/1 five"

/* As the next process would. */
static enum status read_anew(void) {
    raft_log_file_close(&file);
    raft_log_fini(&raft_log);
    return raft_log_file_read(&file, &raft_log);
}

static struct buf bytes_of_file(void) {
    struct buf bytes = {0};
    int fd;
    assert_int_equal(file.disk.open(disk, RAFT_LOG_FILE, &fd), STATUS_OK);
    assert_int_equal(file.disk.read(disk, fd, 0, 2000, &bytes), STATUS_OK);
    file.disk.close(disk, fd);
    return bytes;
}

static enum status read_bytes(struct bytes bytes) {
    int fd;
    new_disk(1);
    assert_int_equal(file.disk.open(disk, RAFT_LOG_FILE, &fd), STATUS_OK);
    assert_int_equal(file.disk.append(disk, fd, bytes), STATUS_OK);
    file.disk.close(disk, fd);
    return read_anew();
}

static void all_that_was_saved_is_back_after_a_power_failure(void **state) {
    (void)state;
    assert_int_equal(read_anew(), STATUS_OK);
    assert_string_equal(described(&raft_log), "stage 0, id 0, lineage 0-0, seats at 0:, snapshot 0/0 , term 0, vote 0:");
    write_sample();
    raft_log_file_close(&file);
    disk_sim_crash(disk);
    assert_int_equal(read_anew(), STATUS_OK);
    assert_string_equal(described(&raft_log), SAMPLE SAMPLE_END);
}

static void the_file_of_the_first_release_with_voters_is_read(void **state) {
    uint8_t bytes[1000];
    FILE *kept = fopen(KEPT_FILE, "rb");
    (void)state;
    assert_non_null(kept);
    size_t len = fread(bytes, 1, sizeof bytes, kept);
    fclose(kept);
    assert_int_equal(read_bytes(bytes_of(bytes, len)), STATUS_OK);
    assert_string_equal(described(&raft_log), SAMPLE SAMPLE_END);
}

static void a_torn_batch_is_left_out_and_a_file_without_a_batch_is_damaged(void **state) {
    (void)state;
    size_t first_bytes = write_sample();
    struct buf whole = bytes_of_file();
    for (size_t len = 0; len < whole.len; len++) {
        assert_int_equal(read_bytes(bytes_of(whole.data, len)), len < first_bytes ? STATUS_ERR_MALFORMED : STATUS_OK);
        if (len < first_bytes) assert_int_equal(raft_log_last(&raft_log), 0);
        if (len >= first_bytes) assert_string_equal(described(&raft_log), SAMPLE SAMPLE_BEGINNING);
    }
    buf_fini(&whole);
}

static void a_changed_byte_before_the_last_batch_is_damage(void **state) {
    (void)state;
    write_sample();
    size_t two_batches = disk_sim_bytes(disk);
    put(7, 3, 1, "seven");
    assert_int_equal(save(7, raft_log_file_append), STATUS_OK);
    struct buf whole = bytes_of_file();
    for (size_t at = 0; at < two_batches; at++) {
        whole.data[at] ^= 4;
        assert_int_equal(read_bytes(buf_bytes(&whole)), STATUS_ERR_MALFORMED);
        if (raft_log_last(&raft_log)) assert_string_equal(described(&raft_log), SAMPLE SAMPLE_BEGINNING);
        whole.data[at] ^= 4;
    }
    assert_int_equal(raft_log_last(&raft_log), 5); /* recovery can use what came before the damage */
    buf_fini(&whole);
}

static void a_flipped_bit_in_the_last_batch_is_not_taken_for_a_torn_write(void **state) {
    static char text[1100];
    (void)state;
    for (int is_long = 0; is_long < 2; is_long++) {
        new_disk(1);
        write_sample();
        size_t before = disk_sim_bytes(disk);
        put(7, 3, 1, is_long ? memset(text, 'x', sizeof text - 1) : "seven");
        assert_int_equal(save(7, raft_log_file_append), STATUS_OK);
        struct buf whole = bytes_of_file();
        for (size_t bit = 8 * before; bit < 8 * whole.len; bit += is_long ? 37 : 1) {
            whole.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
            assert_int_equal(read_bytes(buf_bytes(&whole)), is_long ? STATUS_ERR_MALFORMED : STATUS_OK);
            if (!is_long) assert_string_equal(described(&raft_log), SAMPLE SAMPLE_END " 7/3/1 seven");
            whole.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        }
        buf_fini(&whole);
    }
}

static void a_batch_that_leaves_a_gap_or_reaches_into_the_snapshot_is_damage(void **state) {
    static const char *const batches[] = {"\3\15\10\3\1\1x", "\3\15\3\3\1\1x", "\3\15\7\3\1\5x", "\3"};
    (void)state;
    for (size_t i = 0; i < sizeof batches / sizeof *batches; i++) {
        new_disk(1);
        write_sample();
        assert_int_equal(raft_log_file_append(&file, bytes_str(batches[i])), STATUS_OK);
        assert_int_equal(read_anew(), STATUS_ERR_MALFORMED);
        assert_int_equal(raft_log_last(&raft_log), 6);
    }
}

static void the_file_of_another_cluster_or_a_later_release_is_refused(void **state) {
    (void)state;
    write_sample();
    file.cluster++;
    assert_int_equal(read_anew(), STATUS_ERR_CLUSTER);
    new_disk(1);
    struct journal *j = journal_new(&file.disk);
    assert_int_equal(journal_start(j, RAFT_LOG_FILE, false), STATUS_OK);
    journal_add(j, 1, bytes_str("\2 and fields that are unknown here"));
    assert_int_equal(journal_sync(j), STATUS_OK);
    journal_free(j);
    assert_int_equal(read_anew(), STATUS_ERR_VERSION);
}

static void a_batch_ends_near_its_limit_but_has_at_least_one_entry(void **state) {
    struct buf batch = {0};
    (void)state;
    for (uint64_t i = 1; i <= 10; i++) put(i, 1, 1, "1234567");
    assert_int_equal(raft_log_pack_batch(&raft_log, 2, 0, &batch), 2);
    batch.len = 0;
    assert_int_equal(raft_log_pack_batch(&raft_log, 2, 30, &batch), 4);
    buf_fini(&batch);
}

static void the_old_file_counts_until_a_large_snapshot_is_whole(void **state) {
    enum { BYTES = 5 << 20 };
    uint8_t *data = mem_alloc(BYTES);
    for (size_t i = 0; i < BYTES; i++) data[i] = (uint8_t)(i / 1021);
    (void)state;
    for (int is_finished = 0; is_finished < 2; is_finished++) {
        new_disk(1);
        write_sample();
        struct raft_log_snapshot snapshot = snapshot_of(5, bytes_of(data, BYTES));
        raft_log_compact(&raft_log, &snapshot, 1);
        raft_log_file_begin(&file, &raft_log);
        assert_int_equal(raft_log_file_write_part(&file), STATUS_OK);
        assert_true(raft_log_file_has_parts(&file));
        put(7, 3, 1, "seven");
        assert_int_equal(save(7, raft_log_file_append), STATUS_OK);
        while (raft_log_file_has_parts(&file)) assert_int_equal(raft_log_file_write_part(&file), STATUS_OK);
        if (is_finished) assert_int_equal(save(6, raft_log_file_end), STATUS_OK);
        put(8, 3, 1, "eight");
        assert_int_equal(save(8, raft_log_file_append), STATUS_OK);
        raft_log_file_close(&file);
        raft_log_fini(&raft_log);
        disk_sim_crash(disk);
        assert_int_equal(read_anew(), STATUS_OK);
        assert_int_equal(raft_log_last(&raft_log), 8);
        assert_int_equal(raft_log.before, is_finished ? 5 : 3);
        assert_snapshot(is_finished ? bytes_of(data, BYTES) : bytes_str("keys"));
        assert_int_equal(replace_file(), STATUS_OK); /* over the half file, if there is one */
        assert_int_equal(read_anew(), STATUS_OK);
    }
    mem_free(data);
}

static struct bytes take_large_snapshot(void) {
    static uint8_t data[20 * IN_MEMORY];
    for (size_t i = 0; i < sizeof data; i++) data[i] = (uint8_t)(i / 101);
    struct raft_log_snapshot snapshot = snapshot_of(5, bytes_of(data, sizeof data));
    raft_log_compact(&raft_log, &snapshot, 0);
    return bytes_of(data, sizeof data);
}

static void a_large_snapshot_is_kept_once_on_the_disk_and_its_damage_is_noticed(void **state) {
    (void)state;
    write_sample();
    struct bytes data = take_large_snapshot();
    assert_int_equal(spool_memory_bytes(raft_log.snapshot.data), IN_MEMORY);
    assert_false(disk_sim_has(disk, "spool"));
    for (int restarts = 0; restarts < 2; restarts++) {
        assert_int_equal(restarts ? read_anew() : replace_file(), STATUS_OK);
        assert_int_equal(spool_memory_bytes(raft_log.snapshot.data), 0);
        assert_in_range(disk_sim_bytes(disk), data.len, data.len + IN_MEMORY);
        assert_snapshot(data);
    }
    disk_sim_rot_at(disk, RAFT_LOG_FILE, data.len / 2);
    assert_int_equal(replace_file(), STATUS_ERR_IO);
    assert_true(spool_is_damaged(raft_log.snapshot.data));
}

static enum status rename_and_remove(void *self, const char *from, const char *to) {
    struct disk_port port = disk_sim_port(disk);
    assert_int_equal(port.rename(self, from, to), STATUS_OK);
    return port.remove(self, to);
}

static void a_file_that_is_removed_just_after_its_rename_is_missed_and_keeps_its_snapshot(void **state) {
    (void)state;
    write_sample();
    struct bytes data = take_large_snapshot();
    file.disk.rename = rename_and_remove;
    assert_int_equal(replace_file(), STATUS_OK);
    assert_true(raft_log_file_is_removed(&file));
    assert_snapshot(data);
}

static void a_snapshot_stays_in_memory_while_the_disk_has_no_room_for_it(void **state) {
    (void)state;
    for (int fits_once = 0; fits_once < 2; fits_once++) {
        new_disk(1);
        write_sample();
        disk_sim_limit(disk, fits_once ? 30 * IN_MEMORY : 10 * IN_MEMORY);
        struct bytes data = take_large_snapshot();
        assert_int_equal(replace_file(), STATUS_ERR_FULL);
        assert_int_equal(spool_memory_bytes(raft_log.snapshot.data), data.len);
        assert_int_equal(replace_file(), fits_once ? STATUS_OK : STATUS_ERR_FULL);
        assert_snapshot(data);
    }
}

/* Saves one entry after the other, as a voter does, until the power fails. Returns the last one that was confirmed. */
static uint64_t save_on_a_failing_disk(uint64_t last) {
    uint64_t saved = raft_log_last(&raft_log);
    bool has_failed = false;
    disk_sim_fail(disk, 150000, 150000);
    for (uint64_t i = saved + 1; i <= last; i++) {
        put(i, 3, 1, "more");
        has_failed = (has_failed || i % 5 == 0 ? replace_file() : save(i, raft_log_file_append)) != STATUS_OK;
        if (!has_failed) saved = i;
    }
    raft_log_file_close(&file);
    disk_sim_holes(disk, 50);
    disk_sim_crash(disk);
    return saved;
}

static void no_confirmed_entry_is_lost_on_a_disk_that_fails(void **state) {
    unsigned unconfirmed = 0;
    (void)state;
    for (uint64_t seed = 1; seed <= 300; seed++) {
        new_disk(seed);
        write_sample();
        uint64_t last = 7 + seed % 20, saved = save_on_a_failing_disk(last);
        assert_int_equal(read_anew(), STATUS_OK);
        assert_in_range(raft_log_last(&raft_log), saved, last);
        unconfirmed += saved < last;
    }
    assert_in_range(unconfirmed, 30, 270);
}

static void a_replacement_that_finds_no_room_leaves_the_old_file_in_use(void **state) {
    (void)state;
    write_sample();
    uint64_t bytes = disk_sim_bytes(disk);
    disk_sim_limit(disk, bytes + 60);
    assert_int_equal(replace_file(), STATUS_ERR_FULL);
    assert_int_equal(disk_sim_bytes(disk), bytes);
    put(7, 3, 1, "seven");
    assert_int_equal(save(7, raft_log_file_append), STATUS_OK);
    assert_int_equal(read_anew(), STATUS_OK);
    assert_string_equal(described(&raft_log), SAMPLE SAMPLE_END " 7/3/1 seven");
}

static void a_file_that_is_set_aside_is_kept_and_not_read(void **state) {
    (void)state;
    assert_int_equal(raft_log_file_set_aside(&file), STATUS_OK);
    write_sample();
    assert_int_equal(raft_log_file_set_aside(&file), STATUS_OK);
    assert_true(disk_sim_has(disk, RAFT_LOG_FILE_ASIDE));
    assert_int_equal(read_anew(), STATUS_OK);
    assert_int_equal(raft_log.stage, RAFT_LOG_SPARE);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(an_entry_replaces_those_from_its_index_on),
        CASE(a_snapshot_keeps_the_trailing_entries_and_does_not_count_them),
        CASE(members_without_an_id_of_their_own_are_refused),
        CASE(all_that_was_saved_is_back_after_a_power_failure),
        CASE(the_file_of_the_first_release_with_voters_is_read),
        CASE(a_torn_batch_is_left_out_and_a_file_without_a_batch_is_damaged),
        CASE(a_changed_byte_before_the_last_batch_is_damage),
        CASE(a_flipped_bit_in_the_last_batch_is_not_taken_for_a_torn_write),
        CASE(a_batch_that_leaves_a_gap_or_reaches_into_the_snapshot_is_damage),
        CASE(the_file_of_another_cluster_or_a_later_release_is_refused),
        CASE(a_batch_ends_near_its_limit_but_has_at_least_one_entry),
        CASE(the_old_file_counts_until_a_large_snapshot_is_whole),
        CASE(a_large_snapshot_is_kept_once_on_the_disk_and_its_damage_is_noticed),
        CASE(a_file_that_is_removed_just_after_its_rename_is_missed_and_keeps_its_snapshot),
        CASE(a_snapshot_stays_in_memory_while_the_disk_has_no_room_for_it),
        CASE(no_confirmed_entry_is_lost_on_a_disk_that_fails),
        CASE(a_replacement_that_finds_no_room_leaves_the_old_file_in_use),
        CASE(a_file_that_is_set_aside_is_kept_and_not_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
