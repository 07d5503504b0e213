/* The file of a backup: no change of it goes unnoticed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "persist/backup/file.h"

static bool read_at(void *file, uint64_t at, size_t len, struct buf *out) {
    assert_true(at + len <= ((struct buf *)file)->len);
    buf_put(out, ((struct buf *)file)->data + at, len);
    return true;
}

static bool is_sound(struct buf *file, size_t size) {
    struct backup_reader r = {read_at, file, .size = size};
    bool sound = backup_verify(&r);
    backup_reader_fini(&r);
    return sound;
}

static void every_changed_bit_every_cut_and_a_missing_block_are_found(void **state) {
    struct buf file = {0}, entry = {0};
    struct backup_position at = {0};
    (void)state;
    backup_entry_pack(&(struct backup_entry){BACKUP_STRING, .name = bytes_str("k"), .value = bytes_str("v")}, &entry);
    backup_write_head(&at, bytes_str("c"), 7, &file);
    size_t first = file.len;
    assert_true(backup_write_entries(&at, buf_bytes(&entry), &file));
    size_t second = file.len;
    assert_true(backup_write_entries(&at, buf_bytes(&entry), &file));
    backup_write_end(&at, 0, &file);
    assert_true(is_sound(&file, file.len));
    for (size_t bit = 0; bit < 8 * file.len; bit++) {
        assert_false(is_sound(&file, bit / 8));
        file.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        assert_false(is_sound(&file, file.len));
        file.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    buf_put_byte(&file, 0);
    assert_false(is_sound(&file, file.len));
    memmove(file.data + first, file.data + second, file.len - second);
    assert_false(is_sound(&file, at.bytes - (second - first)));
    buf_fini(&file);
    buf_fini(&entry);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_changed_bit_every_cut_and_a_missing_block_are_found)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
