#include "net/leaf/member/values.h"

#include "core/text.h"
#include "persist/rdb/rdb.h"
#include "net/routing/transfer/key_transfer.h"

#define NUMBERS_BEFORE_RECORD 4
#define PARSING_BYTES (256U << 10) /* a collection that needs more has thousands of elements, so most are short */

static bool may_allocate(void *total, size_t bytes) { return (*(size_t *)total += bytes) <= PARSING_BYTES; }

static void add_elements(struct compression *z, struct bytes dump) {
    struct rdb_value v;
    if (!rdb_read_within(dump, (struct rdb_quota){may_allocate, &(size_t){0}}, &v)) return;
    for (size_t i = 0; i < v.count; i++) {
        compression_add(z, v.elements[i].name);
        compression_add(z, v.elements[i].value);
    }
    rdb_value_fini(&v);
}

void values_compress_copy(struct buf *item) {
    struct compression z = {.frame = item};
    struct unpacker u = {.rest = buf_bytes(item)};
    struct key_transfer t;
    for (int i = 0; i < NUMBERS_BEFORE_RECORD; i++) unpack_number(&u);
    if (!key_transfer_unpack(&u, &t) || !compression_suits(t.value.len)) return;
    (t.kind == TRANSFER_STRING ? compression_add : add_elements)(&z, t.value);
    compression_end(&z);
}

/* Stops at a line that is not RESP: in a reply of memcached, a value could pose as the head of a string that spans other values. */
static bool find_string(struct reply_values *r) {
    while (r->rest.len && r->rest.data[0] && strchr("$*%~:,_#+-", r->rest.data[0])) {
        struct bytes line = text_trim(text_take_until(&r->rest, '\n'));
        int64_t len;
        if (line.data[0] != '$' || !bytes_to_i64(text_from(line, 1), &len) || len < 0 || (size_t)len + 2 > r->rest.len) continue;
        r->value = bytes_of(r->rest.data, (size_t)len);
        r->rest = text_from(r->rest, r->value.len + 2);
        return true;
    }
    return false;
}

void values_compress_piece(struct reply_values *reply, struct bytes piece, struct buf *item) {
    struct compression z = {.frame = item};
    const uint8_t *end = piece.data + piece.len;
    while ((reply->value.len || find_string(reply)) && reply->value.data < end) {
        size_t left = (size_t)(end - reply->value.data), len = reply->value.len < left ? reply->value.len : left;
        compression_add(&z, bytes_of(item->data + item->len - left, len));
        reply->value = text_from(reply->value, len);
    }
    compression_end(&z);
}
