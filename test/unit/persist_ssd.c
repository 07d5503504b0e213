/* The files of spilled values, on a simulated disk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "persist/ssd/ssd.h"
#include "sim/devices/disk.h"

#define FIRST_FILE "anneal-ssd.00000000000000000001"

static struct disk_sim *disk;
static struct ssd *ssd;
static struct ssd_buffers buffers;

static enum status start(uint64_t tag, bool has_key) {
    struct ssd_config config = {disk_sim_port(disk), .node = 7, .bytes_max = 1 << 20};
    struct buf error = {0};
    if (has_key) keyring_well_known(&config.keys, KEYRING_SSD);
    config.keys.tag = tag;
    if (ssd) ssd_free(ssd);
    ssd = ssd_new(&config);
    enum status status = ssd_find_files(ssd, &error);
    assert_int_equal(error.len > 0, status != STATUS_OK);
    buf_fini(&error);
    return status;
}

static void begin(bool has_key) {
    disk = disk_sim_new(1);
    assert_int_equal(start(1, has_key), STATUS_OK);
}

static void end(void) {
    ssd_free(ssd);
    ssd = NULL;
    ssd_buffers_fini(&buffers);
    disk_sim_free(disk);
}

static const struct spill_record *record_of(uint64_t number) {
    static uint8_t text[1000];
    static struct spill_record record;
    memset(text, (int)('a' + number % 26), sizeof text);
    record = (struct spill_record){3, number, number + 1, bytes_of(text, 100 + number * 37 % 900)};
    return &record;
}

static uint64_t put(uint64_t number) {
    uint64_t place;
    assert_true(ssd_put(ssd, SSD_FRESH, record_of(number), &place));
    return place;
}

static void assert_is(const struct spill_record *record, uint64_t number) {
    assert_true(record->shard == 3 && record->key_hash == number && record->sum == number + 1);
    assert_true(bytes_equal(record->message, record_of(number)->message));
}

static void assert_reads(uint64_t place, uint64_t number) {
    struct spill_record record;
    assert_int_equal(ssd_read(ssd, place, &buffers, &record), STATUS_OK);
    assert_is(&record, number);
}

/* Returns a bit for each record that the files have. */
static uint64_t scan_all(void) {
    struct buf files = {0};
    struct spill_record record;
    uint64_t found = 0, place;
    for (size_t i = 0, count = ssd_list(ssd, &files); i < count; i++) {
        struct ssd_scan scan = {.file = ((struct ssd_file *)(void *)files.data)[i]};
        while (ssd_scan_next(ssd, &scan, &record, &place)) {
            assert_is(&record, record.key_hash);
            found |= UINT64_C(1) << record.key_hash;
        }
        ssd_buffers_fini(&scan.window);
    }
    buf_fini(&files);
    return found;
}

static void a_place_keeps_slot_offset_and_length(void **state) {
    (void)state;
    for (uint64_t bytes = 1; bytes <= RECORD_MESSAGE_BYTES_MAX; bytes += 1 + bytes / 7) {
        uint64_t place = place_make(PLACE_SLOTS - 1, PLACE_OFFSET_MAX, bytes), kept = place_bytes(place);
        assert_true(place >> SPILL_PLACE_BITS == 0 && place_slot(place) == PLACE_SLOTS - 1 && place_offset(place) == PLACE_OFFSET_MAX);
        assert_in_range(kept, bytes, bytes + RECORD_UNIT + bytes / 250);
        assert_int_equal(place_bytes(place_make(0, 0, kept)), kept);
    }
}

static void a_record_is_read_before_and_after_its_write(void **state) {
    (void)state;
    for (int has_key = 0; has_key < 2; has_key++) {
        uint64_t places[40];
        begin(has_key);
        for (uint64_t i = 0; i < 40; i++) assert_reads(places[i] = put(i), i);
        assert_int_equal(disk_sim_bytes(disk), 0);
        assert_int_equal(ssd_sync(ssd), STATUS_OK);
        for (uint64_t i = 0; i < 40; i++) assert_reads(places[i], i);
        assert_int_equal(disk_sim_bytes(disk), ssd_status(ssd).used_bytes);
        end();
    }
}

static void any_flipped_bit_costs_its_own_record_at_most(void **state) {
    (void)state;
    for (size_t at = 0; at < 500; at++) {
        begin(false);
        for (uint64_t i = 0; i < 4; i++) put(i);
        assert_int_equal(ssd_sync(ssd), STATUS_OK);
        disk_sim_rot_at(disk, FIRST_FILE, at);
        assert_int_equal(start(1, false), STATUS_OK);
        assert_in_range(__builtin_popcountll(scan_all()), 3, 4);
        end();
    }
}

static void files_of_another_cluster_or_key_are_refused(void **state) {
    (void)state;
    begin(true);
    put(1);
    assert_int_equal(ssd_sync(ssd), STATUS_OK);
    assert_int_equal(start(1, false), STATUS_ERR_KEY);
    assert_int_equal(start(2, true), STATUS_ERR_CLUSTER);
    assert_int_equal(start(1, true), STATUS_OK);
    assert_int_equal(scan_all(), 2);
    end();
}

static void after_a_failure_only_synced_records_are_safe(void **state) {
    (void)state;
    for (uint32_t appends = 0; appends < 2; appends++) {
        uint64_t place;
        begin(false);
        uint64_t safe = put(1);
        assert_int_equal(ssd_sync(ssd), STATUS_OK);
        uint64_t unsafe = put(2);
        disk_sim_fail(disk, appends * 1000000, 1000000);
        assert_int_equal(ssd_sync(ssd), STATUS_ERR_IO);
        disk_sim_fail(disk, 0, 0);
        assert_int_equal(ssd_sync(ssd), STATUS_ERR_IO);
        assert_true(!ssd_is_unsafe(ssd, safe) && ssd_is_unsafe(ssd, unsafe));
        assert_reads(unsafe, 2);
        ssd_release(ssd, unsafe);
        ssd_recover(ssd);
        assert_false(ssd_put(ssd, SSD_FRESH, record_of(3), &place));
        assert_true(ssd_probe(ssd));
        assert_int_not_equal(place_slot(put(3)), place_slot(safe));
        assert_reads(safe, 1);
        end();
    }
}

static void the_files_stay_within_their_size_and_go_only_when_dead_and_not_held(void **state) {
    (void)state;
    uint64_t first[64], place;
    size_t count = 0;
    begin(false);
    for (; ssd_put(ssd, SSD_FRESH, record_of(20), &place); ssd_write(ssd, true))
        if (!place_slot(place)) first[count++] = place;
    assert_true(ssd_status(ssd).is_full);
    assert_in_range(disk_sim_bytes(disk), (1 << 20) / 100 * 97, 1 << 20);
    while (count) {
        assert_false(ssd_remove(ssd, 0));
        ssd_release(ssd, first[--count]);
    }
    ssd_hold(ssd, true);
    assert_false(ssd_remove(ssd, 0));
    ssd_hold(ssd, false);
    assert_true(ssd_remove(ssd, 0) && !disk_sim_has(disk, FIRST_FILE));
    put(1);
    end();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_place_keeps_slot_offset_and_length),
        cmocka_unit_test(a_record_is_read_before_and_after_its_write),
        cmocka_unit_test(any_flipped_bit_costs_its_own_record_at_most),
        cmocka_unit_test(files_of_another_cluster_or_key_are_refused),
        cmocka_unit_test(after_a_failure_only_synced_records_are_safe),
        cmocka_unit_test(the_files_stay_within_their_size_and_go_only_when_dead_and_not_held),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
