/* Two channels on a simulated link, whose queue has no limit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/minmax.h"
#include "net/leaf/wire/channel.h"
#include "net/leaf/wire/link.h"

#define DELAY_MS 50

static struct end {
    struct channel channel;
    struct channel_reader reader;
    struct buf queue, flying[DELAY_MS], in; /* on the way to this end */
    size_t bytes[LEAF_SERVICES];
    int64_t late_ms; /* the longest wait of an urgent frame */
} ends[2];
static int64_t now_ms;
static size_t bytes_a_ms;
static uint8_t value[4 << 20];

static void reset(size_t rate) {
    for (struct end *e = ends; e < ends + 2; e++) {
        channel_clear(&e->channel);
        channel_reader_fini(&e->reader);
        for (size_t i = 0; i < DELAY_MS; i++) buf_fini(&e->flying[i]);
        buf_fini(&e->queue);
        buf_fini(&e->in);
        *e = (struct end){.channel = e->channel};
    }
    bytes_a_ms = rate;
}

static void take(struct end *e, struct frame *f) {
    e->bytes[f->service] += f->body.rest.len;
    if (f->service != LEAF_LINK)
        assert_int_equal(memcmp(f->body.rest.data, value, f->body.rest.len), 0);
    else if (unpack_number(&f->body) == LINK_CONFIRM)
        channel_confirmed(&e->channel, &f->body, (struct now){now_ms, now_ms * 1000});
    else
        e->late_ms = max_i64(e->late_ms, now_ms - link_number(&f->body) - DELAY_MS);
    assert_false(f->body.bad);
}

static void receive(struct end *e) {
    buf_pour(&e->flying[now_ms % DELAY_MS], &e->in);
    struct bytes input = buf_bytes(&e->in);
    for (struct frame f; channel_read(&e->reader, &input, &f);) take(e, &f);
    assert_false(e->reader.is_bad);
    buf_drop_front(&e->in, e->in.len - input.len);
    channel_confirm(&e->channel, e->reader.probes, now_ms * 1000);
    e->reader.probes = 0;
}

static void transmit(struct end *from, struct end *to) {
    if (now_ms % 10 == 0) link_send(&from->channel, LINK_PING, &(uint64_t){(uint64_t)now_ms}, 1);
    channel_write(&from->channel, now_ms * 1000, &to->queue);
    size_t len = min_u64(to->queue.len, bytes_a_ms);
    buf_put(&to->flying[now_ms % DELAY_MS], to->queue.data, len);
    buf_drop_front(&to->queue, len);
}

/* `senders`: how many ends keep the link full. */
static void pass(int ms, int senders) {
    while (ms--) {
        now_ms++;
        for (int i = 0; i < senders; i++)
            while (ends[i].channel.bulk_bytes < 256000) channel_send(&ends[i].channel, LEAF_COPIES, LANE_BULK, bytes_of(value, 50000));
        for (int i = 0; i < 2; i++) receive(&ends[i]);
        for (int i = 0; i < 2; i++) transmit(&ends[i], &ends[1 - i]);
    }
}

static void urgent_frames_overtake_on_a_full_link(void **state) {
    (void)state;
    for (size_t rate = 125; rate <= 12500; rate *= 10)
        for (int senders = 1; senders <= 2; senders++) {
            int ms = rate < 10000 ? 120000 : 10000;
            reset(rate);
            for (int i = 0; i < 2; i++) channel_send(&ends[i].channel, LEAF_COPIES, LANE_BULK, bytes_of(value, 5000));
            pass(500, 0);
            pass(5000, senders);
            int64_t first_ms = ends[1].late_ms;
            ends[1].late_ms = 0;
            ends[1].bytes[LEAF_COPIES] = 0;
            pass(ms, senders);
            size_t percent = 100 * ends[1].bytes[LEAF_COPIES] / (rate * (size_t)ms);
            print_message("%zu kB/s, %d senders: %zu %% used; urgent frames wait %d ms, at first %d\n", rate, senders, percent,
                          (int)ends[1].late_ms, (int)first_ms);
            assert_in_range(percent, senders == 1 ? 95 : 55, 100);
            assert_in_range(ends[1].late_ms, 0, rate < 1000 ? 150 : 25 * senders);
        }
}

static void a_value_of_100_kb_waits_for_no_confirmation(void **state) {
    (void)state;
    reset(1250);
    for (size_t i = 1; i <= 100; i++) {
        channel_send(&ends[0].channel, LEAF_COPIES, LANE_BULK, bytes_of(value, 100000));
        pass(1, 0);
        assert_int_equal(ends[0].channel.bulk_bytes, 0);
        pass(500, 0);
        assert_int_equal(ends[1].bytes[LEAF_COPIES], i * 100000);
    }
}

static void single_values_teach_the_window_of_a_slow_link(void **state) {
    (void)state;
    reset(125);
    for (size_t i = 1; i <= 10; i++) {
        ends[1].late_ms = 0;
        channel_send(&ends[0].channel, LEAF_COPIES, LANE_BULK, bytes_of(value, 100000));
        pass(1100, 0);
        assert_int_equal(ends[1].bytes[LEAF_COPIES], i * 100000);
        if (i > 1) assert_in_range(ends[1].late_ms, 0, 250);
    }
}

static void a_long_frame_starves_no_other_service(void **state) {
    (void)state;
    reset(125000);
    channel_send(&ends[0].channel, LEAF_COPIES, LANE_BULK, bytes_of(value, sizeof value));
    channel_send(&ends[0].channel, LEAF_COMMANDS, LANE_BULK, bytes_of(value, 9000));
    pass(DELAY_MS + 2, 0);
    assert_int_equal(ends[1].bytes[LEAF_COMMANDS], 9000);
    pass(12 * DELAY_MS, 0);
    assert_int_equal(ends[1].bytes[LEAF_COPIES], sizeof value);
}

static void a_held_channel_sends_only_urgent_frames(void **state) {
    (void)state;
    reset(7);
    ends[0].channel.is_held = true;
    channel_send(&ends[0].channel, LEAF_COPIES, LANE_URGENT, bytes_of(value, 8));
    assert_int_equal(channel_bytes(&ends[0].channel), 10);
    channel_send(&ends[0].channel, LEAF_COPIES, LANE_URGENT, bytes_of(value, 9000));
    channel_send(&ends[0].channel, LEAF_COPIES, LANE_BULK, bytes_of(value, 100));
    pass(2000, 0);
    assert_int_equal(ends[1].bytes[LEAF_COPIES], 9008);
    ends[0].channel.is_held = false;
    pass(200, 0);
    assert_int_equal(ends[1].bytes[LEAF_COPIES], 9108);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(urgent_frames_overtake_on_a_full_link),         cmocka_unit_test(a_value_of_100_kb_waits_for_no_confirmation),
        cmocka_unit_test(single_values_teach_the_window_of_a_slow_link), cmocka_unit_test(a_long_frame_starves_no_other_service),
        cmocka_unit_test(a_held_channel_sends_only_urgent_frames),
    };
    for (size_t i = 0; i < sizeof value; i++) value[i] = (uint8_t)(i % 251);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
