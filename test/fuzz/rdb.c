/* Checks that any bytes can be given to RESTORE, and that a value that was read is the same after it was dumped and read again.
 *
 * input := what is in front of the version of a dump */
#include "persist/rdb/rdb.h"

#include <math.h>
#include <stdlib.h>

#include "net/engine/command.h"
#include "test/fuzz/host.h"

/* Restores the bytes on a node, and appends what DUMP then replies, without the head of the reply. */
static void restore_and_dump(struct bytes dump, struct buf *out) {
    struct bytes restore[] = {bytes_str("restore"), bytes_str("k"), bytes_str("0"), dump}, again[] = {bytes_str("dump"), bytes_str("k")};
    struct fuzz_host host;
    fuzz_host_open(&host, "");
    command_run(host.node, restore, 4, out);
    CHECK(*out->data == '+');
    out->len = 0;
    command_run(host.node, again, 2, out);
    CHECK(*out->data == '$');
    buf_drop_front(out, (size_t)((uint8_t *)memchr(out->data, '\n', out->len) + 1 - out->data));
    out->len -= 2;
    fuzz_host_close(&host);
}

static int by_name(const void *a, const void *b) {
    return bytes_compare(((const struct rdb_element *)a)->name, ((const struct rdb_element *)b)->name);
}

static void sort(struct rdb_value *v) {
    if (v->type != KEY_LIST) qsort(v->elements, v->count, sizeof *v->elements, by_name);
}

static void check_same(const struct rdb_value *a, const struct rdb_value *b) {
    CHECK(a->type == b->type && a->count == b->count && a->count);
    for (size_t i = 0; i < a->count; i++) {
        CHECK(bytes_equal(a->elements[i].name, b->elements[i].name));
        if (a->type == KEY_HASH || a->type == KEY_STREAM) CHECK(bytes_equal(a->elements[i].value, b->elements[i].value));
        if (a->type == KEY_ZSET) CHECK(!isnan(a->elements[i].score) && !(a->elements[i].score != b->elements[i].score));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buf whole = {0}, again = {0};
    struct rdb_value value, same;
    rdb_is_intact(bytes_of(data, size));
    buf_put(&whole, data, size);
    rdb_end(&whole, RDB_OF_REDIS_7_0);
    struct bytes exact = fuzz_exact(buf_bytes(&whole));
    CHECK(rdb_is_intact(exact));
    bool good = rdb_read(exact, &value);
    if (good && !value.fields_expire) { /* fields whose time is over would not come back */
        restore_and_dump(exact, &again);
        CHECK(rdb_is_intact(buf_bytes(&again)));
        CHECK(rdb_read(buf_bytes(&again), &same));
        sort(&value);
        sort(&same);
        check_same(&value, &same);
        rdb_value_fini(&same);
    }
    if (good) rdb_value_fini(&value);
    fuzz_exact_free(exact);
    buf_fini(&whole);
    buf_fini(&again);
    return 0;
}

void fuzz_seeds(void) {
#define SEED(text) {(const uint8_t *)(text), sizeof text - 1}
    static const struct bytes seeds[] = {
        SEED("\x00\x05hello"), SEED("\x00\xc2\x90\xee\xfe\xff"), SEED("\x00\xc3\x05\x14\x00x\xe0\x0a\x00"), SEED("\x02\x02\x01" "a\xc0\x07"),
        SEED("\x01\x02\x01" "a\x01" "a"), SEED("\x04\x01\x01" "a\xc1\x07\x01"), SEED("\x05\x01\x01" "a\x00\x00\x00\x00\x00\x00\xf0\x3f"),
        SEED("\x03\x02\x01" "a\x03" "2.5\x01" "b\xff"), SEED("\x0b\x0c\x02\x00\x00\x00\x02\x00\x00\x00\xff\xff\x07\x00"),
        SEED("\x0d\x17\x17\x00\x00\x00\x12\x00\x00\x00\x04\x00\x00\x01" "a\x03\xf2\x02\x01" "b\x03\x02xy\xff"),
        SEED("\x10\x12\x12\x00\x00\x00\x04\x00\x81" "a\x02\x01\x01\x81" "b\x02\xdf\xff\x02\xff"), SEED("\x09\x0d\x02\x01" "a\x01\x00" "1\x01" "b\x01\x01" "2?\xff"),
        SEED("\x12\x02\x01\x01z\x02\x0a\x0a\x00\x00\x00\x01\x00\x81" "a\x02\xff"),
        SEED("\x11\x12\x12\x00\x00\x00\x04\x00\x81" "a\x02\x01\x01\x81" "b\x02\xdf\xff\x02\xff")};
    for (size_t i = 0; i < sizeof seeds / sizeof *seeds; i++) fuzz_seed(seeds[i]);
}
