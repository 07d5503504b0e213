/* Frames with compressed values. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/minmax.h"
#include "core/rng.h"
#include "net/leaf/member/values.h"

static void put_letters(struct buf *out, uint64_t seed, size_t len) {
    while (len--) buf_put_byte(out, (uint8_t)('a' + rng_mix(&seed) % 16));
}

static bool gives(struct bytes frame, size_t bytes_max, struct bytes wanted) {
    struct buf room = {0};
    struct unpacker u = {.rest = frame};
    compression_undo(&u, bytes_max, &room);
    bool is_equal = !u.bad && bytes_equal(u.rest, wanted);
    assert_true(room.len <= bytes_max);
    buf_fini(&room);
    return is_equal;
}

static size_t wire_bytes(const struct buf *reply, size_t piece_bytes) {
    struct reply_values values = {.rest = buf_bytes(reply)};
    size_t sum = 0;
    for (size_t at = 0; at < reply->len; at += piece_bytes) {
        struct bytes piece = bytes_of(reply->data + at, min_u64(piece_bytes, reply->len - at));
        struct buf item = {0};
        buf_put_bytes(&item, piece);
        values_compress_piece(&values, piece, &item);
        assert_true(gives(buf_bytes(&item), piece.len, piece));
        sum += item.len;
        buf_fini(&item);
    }
    return sum;
}

static void equal_values_do_not_shrink_each_other(void **state) {
    struct buf reply = {0};
    (void)state;
    buf_put_str(&reply, "*5\r\n$-1\r\n$0\r\n\r\n");
    for (int i = 0; i < 3; i++) {
        buf_put_str(&reply, "$4000\r\n");
        put_letters(&reply, 1, 4000);
        buf_put_str(&reply, "\r\n");
    }
    for (size_t piece_bytes = 4000; piece_bytes < 4050; piece_bytes++) assert_in_range(wire_bytes(&reply, piece_bytes), 6000, 7000);
    assert_in_range(wire_bytes(&reply, reply.len), 6000, 7000);
    buf_fini(&reply);
}

static void a_value_of_memcached_cannot_pose_as_a_head(void **state) {
    struct buf reply = {0};
    (void)state;
    buf_put_str(&reply, "VALUE mine 0 5\r\n$4000\r\nVALUE yours 0 4000\r\n");
    put_letters(&reply, 1, 4000);
    assert_int_equal(wire_bytes(&reply, reply.len), reply.len);
    buf_fini(&reply);
}

static void a_frame_expands_only_within_its_bounds(void **state) {
    static const uint8_t zeros[64000];
    const struct bytes plain = bytes_of(zeros, sizeof zeros);
    struct buf frame = {0};
    struct compression z = {.frame = &frame};
    (void)state;
    buf_put_bytes(&frame, plain);
    compression_add(&z, buf_bytes(&frame));
    compression_end(&z);
    assert_int_equal(frame.len, 1000);
    assert_true(gives(buf_bytes(&frame), plain.len, plain));
    assert_false(gives(buf_bytes(&frame), plain.len - 1, plain));
    for (size_t len = 0; len < frame.len; len++) assert_false(gives(bytes_of(frame.data, len), SIZE_MAX, plain));
    for (size_t at = 0; at < 12; at++) {
        frame.data[at]++;
        assert_false(gives(buf_bytes(&frame), plain.len, plain));
        frame.data[at]--;
    }
    buf_fini(&frame);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equal_values_do_not_shrink_each_other),
        cmocka_unit_test(a_value_of_memcached_cannot_pose_as_a_head),
        cmocka_unit_test(a_frame_expands_only_within_its_bounds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
