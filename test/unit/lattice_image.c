/* An image that is written in slices, while the shard changes, is as good as one that is written at once in the end. */
#include "lattice/replication/image.h"
#include "test/unit/lattice_nodes.h"

#define SLICE 5

static const struct shard_summary NOTHING;

static int draw(int below) { return (int)rng_below(&rng, (uint64_t)below); }

static void write_something(int at) {
    const char *key = nth(draw(40)), *field = nth(draw(60));
    now++;
    switch (draw(9)) {
    case 0:
        set_until(at, key, now + 1000000);
        break;
    case 1:
        del(at, draw(20) ? key : "hash");
        break;
    case 2:
        incr(at, text_of("count%d", draw(5)));
        break;
    case 3:
        hincr(at, "counts", field);
        break;
    case 4:
        hdel(at, draw(2) ? "hash" : "counts", field);
        break;
    case 5:
        insert(at, "list", 0, field);
        break;
    case 6:
        if (exists(at, "list")) shard_remove_item(node[at], named("list"), 0, now);
        break;
    default:
        hset(at, "hash", field, key);
    }
    end_command(at);
}

static void read_image(int at, struct wire_writer *w) {
    struct buf message = finished(w);
    struct wire_reader r = opened(at, &message);
    assert_int_equal(shard_read_answer(node[at], &r, &NOTHING, now), STATUS_OK);
    assert_ptr_equal(r.at, r.end);
    wire_close(&r);
    buf_fini(&message);
}

/* C reads the image of A. Returns how many slices it had. */
static int copy_in_slices(void (*between)(void)) {
    struct wire_writer sliced, whole;
    int slices = 1;
    wire_init(&sliced, cast.replicas[A]);
    struct image *image = image_begin(node[A], &sliced, SLICE, false);
    for (; !image_go_on(image); slices++) {
        between();
        image_prepare(image);
    }
    image_end(image);
    read_image(C, &sliced);
    wire_init(&whole, cast.replicas[A]);
    assert_int_equal(shard_write_answer(node[A], &whole, &NOTHING), STATUS_OK);
    read_image(D, &whole);
    assert_int_equal(shard_digest(node[C]), shard_digest(node[A]));
    assert_int_equal(shard_write_count(node[C]), shard_write_count(node[D]));
    assert_true(node[C]->elements >= node[D]->elements); /* it may have values that were evicted meanwhile */
    return slices;
}

static void write_on_both(void) {
    for (int i = draw(4); i > 0; i--) write_something(A);
    write_something(B);
    if (applied(&cast, A, B) < applied(&cast, B, B)) push(B, A);
    shard_stable(node[A], shard_applied(node[A])); /* would empty the log */
}

static void writes_between_the_slices_are_in_the_image(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++, start_again()) {
        rng_seed(&rng, seed);
        for (int i = 0; i < 200; i++) write_something(A);
        assert_in_range(copy_in_slices(write_on_both), 8, 200);
        assert_int_equal(node[C]->elements, node[D]->elements);
        shard_stable(node[A], shard_applied(node[A]));
        assert_int_equal(replication_of(node[A])->log.count, 0);
    }
}

static void evict_or_fetch(void) {
    if (!draw(5)) evict_all(A);
    for (int i = 0; i < 4; i++) give_back(B, A, nth(draw(40)));
    if (draw(2)) del(A, nth(draw(40)));
}

static void values_may_go_and_come_back_between_the_slices(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++, start_again()) {
        rng_seed(&rng, seed);
        for (int i = 0; i < 40; i++) set_until(B, nth(i), 1000000);
        push(B, A);
        assert_in_range(copy_in_slices(evict_or_fetch), 2, 200);
        for (int i = 0; i < 40; i++) assert_true(exists(C, nth(i)) || !exists(A, nth(i)));
    }
}

static void flush_and_write(void) {
    shard_flush(node[A], now);
    for (int i = 0; i < 20; i++) set(A, nth(i), "new");
}

static void after_a_flush_the_rest_is_written_at_once(void **state) {
    (void)state;
    for (int i = 0; i < 40; i++) set(A, nth(i), "old");
    assert_int_equal(copy_in_slices(flush_and_write), 2);
    assert_int_equal(shard_key_count(node[C]), 20);
}

static void an_image_may_be_given_up(void **state) {
    struct wire_writer w;
    (void)state;
    for (int i = 0; i < 40; i++) set(A, nth(i), "v");
    wire_init(&w, cast.replicas[A]);
    struct image *image = image_begin(node[A], &w, SLICE, false);
    assert_false(image_go_on(image));
    image_end(image);
    wire_fini(&w);
    shard_stable(node[A], shard_applied(node[A]));
    assert_int_equal(replication_of(node[A])->log.count, 0);
}

static struct buf image_of_taken_slices(void) {
    struct wire_writer w;
    struct buf slices = {0};
    enum image_progress progress;
    wire_init(&w, cast.replicas[A]);
    wire_u64(&w, node[A]->index + 1);
    struct image *image = image_begin(node[A], &w, SLICE, false);
    while ((progress = image_take_slice(image, &slices)) == IMAGE_GOES_ON) write_on_both();
    assert_int_equal(progress, IMAGE_DONE);
    struct buf message = finished(&w);
    image_filter_slice(image, buf_bytes(&slices), &message);
    image_end(image);
    buf_fini(&slices);
    return message;
}

static bool read_in_pieces(int at, struct bytes message) {
    struct image_reader reader = {0};
    size_t used = 0;
    for (size_t end = 0; end < message.len; end += (size_t)draw(30))
        used += image_read_more(&reader, node[at], bytes_of(message.data + used, end - used));
    used += image_read_more(&reader, node[at], bytes_of(message.data + used, message.len - used));
    bool is_good = image_read_end(&reader, node[at], bytes_of(message.data + used, message.len - used), now);
    image_reader_fini(&reader);
    return is_good;
}

static void slices_that_are_taken_give_an_image_that_can_be_read_in_pieces(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++, start_again()) {
        rng_seed(&rng, seed);
        for (int at = A; at <= D; at++) node[at]->config.has_raft_format = true;
        for (int i = 0; i < 200; i++) write_something(A);
        struct buf message = image_of_taken_slices();
        assert_true(read_in_pieces(C, buf_bytes(&message)));
        assert_int_equal(shard_digest(node[C]), shard_digest(node[A]));
        assert_int_equal(applied(&cast, C, A), applied(&cast, A, A));
        assert_false(read_in_pieces(D, bytes_of(message.data, (size_t)draw((int)message.len))));
        shard_reset(node[D], shard_self(node[D])); /* half an image is no valid state */
        buf_fini(&message);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(writes_between_the_slices_are_in_the_image),
        CASE(values_may_go_and_come_back_between_the_slices),
        CASE(after_a_flush_the_rest_is_written_at_once),
        CASE(an_image_may_be_given_up),
        CASE(slices_that_are_taken_give_an_image_that_can_be_read_in_pieces),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
