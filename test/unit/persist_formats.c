/* Tests the formats of persist/ at their limits: objects with a right checksum and a wrong field, keys, manifests, images and their pieces. */
#define _GNU_SOURCE /* FNM_EXTMATCH */
#include <pthread.h>

#include "core/rng.h"
#include "persist/archive/layout.h"
#include "persist/archive/object.h"
#include "persist/crc32c.h"
#include "persist/disk/journal.h"
#include "persist/replay.h"
#include "test/unit/persist_story.h"
#include "test/unit/whole_records.h"

enum { KIND_AT = 5, FLAGS_AT = 6, HEAD_AT = 32, BODY_AT = 36, PLAIN_AT = 44, CRC_AT = 52, SHARDS = 2 };

static struct buf text, plain;
static struct keyring keys;
static struct object object;
static struct shard *sources[SHARDS], *targets[SHARDS];
static struct replay source;
static struct replay_sink sink;
static struct replay_counts counts;

static void open_story(void) {
    begin_story();
    struct shard_config config = {.replicas = replicas_new(), .log_bytes_max = 4000};
    for (uint64_t node = 1; node <= 2; node++) {
        assert_int_equal(replicas_intern(config.replicas, (struct replica_id){node, 1}, &config.self), STATUS_OK);
        for (uint32_t s = 0; s < SHARDS; s++) (node == 1 ? sources : targets)[s] = shard_new(s, &config);
    }
    source = (struct replay){sources, SHARDS, config.replicas, .values = NULL};
    sink = (struct replay_sink){.to = {targets, SHARDS, config.replicas, NULL}, .counts = &counts};
    keys = (struct keyring){0};
}

static void close_story(void) {
    for (uint32_t s = 0; s < SHARDS; s++) {
        shard_free(sources[s]);
        shard_free(targets[s]);
    }
    replicas_free(source.replicas);
    buf_fini(&text);
    buf_fini(&plain);
    end_story();
}

/* --------------------------------------------------------------- checksums */

#ifdef __x86_64__
extern volatile unsigned cpu_model[4] __asm__("__cpu_model"); /* the compiler's note of what the processor can do */
#else
static unsigned cpu_model[4];
#endif
#define HAS_SSE_4_2 (1u << 8)

/* The second vector is from RFC 3720. */
static void the_checksum_is_the_same_without_the_instruction(void **state) {
    (void)state;
    unsigned features = cpu_model[3];
    uint32_t (*volatile checksum)(uint32_t, struct bytes) = crc32c;
    for (int without = 0; without < 2; without++) {
        if (without) cpu_model[3] = features & ~HAS_SSE_4_2;
        assert_int_equal(checksum(0, bytes_str("123456789")), 0xe3069283);
        assert_int_equal(checksum(0, bytes_of((uint8_t[32]){0}, 32)), 0x8a9136aa);
    }
    cpu_model[3] = features;
}

/* ----------------------------------------------------------------- objects */

static enum status read_object(void) {
    buf_fini(&plain);
    return object_read(buf_bytes(&text), &keys, &object, &plain);
}

/* Writes an object without a head, whose body has random bytes and then zeros. It must come back. */
static enum object_codec write_object(enum object_kind kind, size_t random, size_t zeros) {
    struct rng rng;
    uint8_t *body = mem_zero(random + zeros, 1);
    rng_seed(&rng, 1);
    for (size_t i = 0; i < random; i++) body[i] = (uint8_t)rng_next(&rng);
    buf_fini(&text);
    object_write(kind, (const uint8_t[OBJECT_NONCE_BYTES]){1}, bytes_str(""), bytes_of(body, random + zeros), &keys, &text);
    assert_int_equal(read_object(), STATUS_OK);
    assert_true(bytes_equal(buf_bytes(&plain), bytes_of(body, random + zeros)));
    mem_free(body);
    return object.codec;
}

static void put_le(size_t at, uint64_t value, size_t len) {
    for (size_t i = 0; i < len; i++) text.data[at + i] = (uint8_t)(value >> 8 * i);
}

STORY(a_body_is_compressed_only_if_that_makes_it_smaller) {
    assert_int_equal(write_object(OBJECT_SEGMENT, 100, 1000), CODEC_LZ4);
    assert_int_equal(write_object(OBJECT_PART, 100, 1000), CODEC_ZSTD);
    assert_int_equal(write_object(OBJECT_PART, 0, 100000), CODEC_LZ4); /* Zstandard would leave less than 1/255 */
    for (enum object_kind kind = OBJECT_SEGMENT; kind <= OBJECT_PART; kind++)
        for (size_t zeros = 0; zeros < 40; zeros++)
            if (write_object(kind, 20, zeros) != CODEC_NONE) assert_true(text.len < OBJECT_FIXED_BYTES + 20 + zeros + 4);
    for (size_t zeros = 4000; zeros < 6000; zeros += 100) write_object(OBJECT_PART, 0, zeros);
}

STORY(wrong_fields_are_refused_though_the_checksums_are_right) {
    static const struct {
        size_t zeros, at, len;
        uint64_t value;
    } wrong[] = {{0, 0, 1, 'B'}, {0, KIND_AT, 1, OBJECT_NONE}, {0, KIND_AT, 1, OBJECT_KIND_COUNT}, {0, FLAGS_AT, 2, 7}, {0, FLAGS_AT, 2, 2},
                 {1, PLAIN_AT, 8, 2}, {100, PLAIN_AT, 8, 99}, {100, PLAIN_AT, 8, 101}, {100, PLAIN_AT, 8, 1 << 20}, {100, BODY_AT, 8, 1 << 20}};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        write_object(OBJECT_SEGMENT, 0, wrong[i].zeros);
        put_le(wrong[i].at, wrong[i].value, wrong[i].len);
        put_le(CRC_AT, crc32c(0, bytes_of(text.data, CRC_AT)), 4);
        put_le(text.len - 4, crc32c(0, bytes_of(text.data, text.len - 4)), 4);
        assert_int_equal(read_object(), STATUS_ERR_MALFORMED);
        assert_true(plain.cap < 10000);
    }
    write_object(OBJECT_SEGMENT, 5, 0);
    buf_put_byte(&text, 0);
    put_le(text.len - 4, crc32c(0, bytes_of(text.data, text.len - 4)), 4);
    assert_int_equal(read_object(), STATUS_ERR_MALFORMED);
}

STORY(a_head_says_how_many_bytes_it_needs) {
    size_t need = 0;
    assert_int_equal(object_read_head(bytes_str("AN"), NULL, &object, &need), STATUS_ERR_GAP);
    assert_int_equal(need, OBJECT_FIXED_BYTES);
    write_object(OBJECT_SEGMENT, 0, 0);
    text.data[OBJECT_NONCE_AT]++;
    assert_int_equal(object_read_head(buf_bytes(&text), NULL, &object, &need), STATUS_ERR_MALFORMED);
    put_le(HEAD_AT, OBJECT_HEAD_BYTES_MAX, 4);
    assert_int_equal(object_read_head(buf_bytes(&text), NULL, &object, &need), STATUS_ERR_GAP);
    assert_int_equal(need, OBJECT_FIXED_BYTES + OBJECT_HEAD_BYTES_MAX);
    put_le(HEAD_AT, OBJECT_HEAD_BYTES_MAX + 1, 4);
    assert_int_equal(object_read_head(buf_bytes(&text), NULL, &object, &need), STATUS_ERR_MALFORMED);
    assert_string_equal(object_kind_name(OBJECT_PART), "checkpoint");
    assert_string_equal(object_kind_name(OBJECT_KIND_COUNT), "?");
}

STORY(encryption_depends_on_the_nonce_and_needs_a_key_that_is_in_use) {
    keys.count = 1;
    object_write(OBJECT_CLAIM, (const uint8_t[OBJECT_NONCE_BYTES]){1}, bytes_str(""), bytes_str("a secret"), &keys, &text);
    object_write(OBJECT_CLAIM, (const uint8_t[OBJECT_NONCE_BYTES]){2}, bytes_str(""), bytes_str("a secret"), &keys, &plain);
    assert_memory_not_equal(text.data + OBJECT_FIXED_BYTES, plain.data + OBJECT_FIXED_BYTES, 8);
    for (size_t len = 0; len < 300; len += 10) {
        buf_fini(&text);
        object_write(OBJECT_CLAIM, object.nonce, bytes_of((uint8_t[300]){0}, len), bytes_str(""), &keys, &text);
        assert_true(text.len <= text.cap);
    }
    keys.count = 0;
    assert_int_equal(read_object(), STATUS_ERR_KEY);
}

STORY(a_body_may_be_empty_but_not_end_after_the_length_of_a_record) {
    enum object_record kind;
    struct bytes payload;
    size_t at = 0;
    bool bad = true;
    assert_false(object_record_next(bytes_str(""), &at, &kind, &payload, &bad) || bad);
    assert_false(object_record_next(bytes_of("\1\1\0\0\0", 5), &at, &kind, &payload, &bad));
    assert_true(bad);
}

/* ------------------------------------------------------ keys and manifests */

STORY(keys_with_a_part_missing_are_not_ours) {
    static const char *const others[] = {"00000000000000000001", "manifest/", "manifest/0000000000000000000a", "manifest/00000000000000000000",
                                         "claim/0000000000000001/", "claim/000000000000000g/00000000000000000001"};
    uint64_t number;
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) assert_false(layout_read_row_key(others[i], &number));
}

static enum status reread(const struct manifest *m) {
    struct manifest back;
    text.len = 0;
    manifest_write(m, source.replicas, &text);
    enum status status = manifest_read(buf_bytes(&text), source.replicas, &back);
    if (status == STATUS_OK) assert_int_equal(back.parts[0].first, m->parts[0].first);
    if (status == STATUS_OK) manifest_fini(&back);
    return status;
}

STORY(a_manifest_names_only_checkpoint_objects_of_its_shards) {
    struct manifest_part part = {bytes_str("checkpoint/0000000000000001-0000000000000002/00000000000000000003/00004"), 1, 4, 1, &(struct vclock){0}};
    struct manifest m = {.shard_count = LAYOUT_SHARDS_MAX, .part_count = 1, .parts = &part};
    assert_int_equal(reread(&m), STATUS_OK);
    struct manifest back;
    text.data[text.len - 3] = 100; /* more marks than bytes */
    assert_int_equal(manifest_read(buf_bytes(&text), source.replicas, &back), STATUS_ERR_MALFORMED);
    m.shard_count++;
    assert_int_equal(reread(&m), STATUS_ERR_MALFORMED);
    m.shard_count = 5;
    part.key = bytes_str("manifest/00000000000000000001");
    assert_int_equal(reread(&m), STATUS_ERR_MALFORMED);
}

/* ------------------------------------------------------- images and deltas */

static void tell_counts(void) {
    tell("%d images, %d messages, %d gaps, %d malformed", (int)counts.images, (int)counts.messages, (int)counts.gaps, (int)counts.malformed);
    counts = (struct replay_counts){0};
}
#define EXPECT(text) (tell_counts(), assert_story(text, __FILE__, __LINE__))

static void on_changing(void *arg, uint32_t shard) {
    (void)arg;
    tell("changing %u", shard);
}

static void on_changed(void *arg, uint32_t shard) {
    (void)arg;
    tell("changed %u", shard);
}

static void set(const char *key) {
    shard_lock(sources[1]);
    shard_set(sources[1], shard_ref(sources[1], bytes_str(key)), bytes_of((char[100]){0}, 100), false, 0);
    shard_unlock(sources[1]);
}

STORY(only_news_are_reported) {
    struct vclock applied = {0};
    sink.changing = on_changing;
    sink.changed = on_changed;
    set("a");
    for (int i = 0; i < 2; i++) {
        text.len = 0;
        replay_write_image(&source, 1, &text, &applied);
        replay_read_image(&sink, buf_bytes(&text));
    }
    EXPECT("changing 1; changed 1; 2 images, 0 messages, 0 gaps, 0 malformed");
    vclock_fini(&applied);
}

STORY(an_answer_counts_only_after_the_writes_that_it_builds_on) {
    struct vclock since = {0};
    struct buf answer = {0};
    set("a");
    replay_write_image(&source, 1, &text, &since);
    set("b");
    shard_lock(sources[1]);
    assert_false(replay_write_locked_answer(&source, 1, &(struct vclock){0}, 1 << 20, &answer));
    assert_true(replay_write_locked_answer(&source, 1, &since, 1 << 20, &answer));
    shard_unlock(sources[1]);
    assert_in_range(answer.len, 100, 199);
    replay_read_answer(&sink, buf_bytes(&answer));
    assert_int_equal(shard_key_count(targets[1]), 0);
    replay_read_image(&sink, buf_bytes(&text));
    replay_read_answer(&sink, buf_bytes(&answer));
    replay_read_answer(&sink, bytes_of(answer.data, answer.len / 2));
    assert_int_equal(shard_key_count(targets[1]), 2);
    EXPECT("1 images, 1 messages, 1 gaps, 1 malformed");
    vclock_fini(&since);
    buf_fini(&answer);
}

STORY(data_of_unknown_shards_and_garbage_are_counted) {
    struct replay_deltas deltas;
    uint64_t position = 0;
    set("a");
    replay_write_image(&source, 1, &text, NULL);
    replay_deltas_begin(&deltas, &source);
    assert_in_range(deltas.wire.body_bytes_max, 1, JOURNAL_PAYLOAD_BYTES_MAX);
    assert_true(replay_deltas_add(&deltas, &source, 1, FEED_DISK, &position) && replay_deltas_end(&deltas, &plain));
    sink.to.shard_count = 1;
    replay_read_image(&sink, buf_bytes(&text));
    replay_read_deltas(&sink, buf_bytes(&plain));
    replay_read_image(&sink, bytes_str("?"));
    replay_read_deltas(&sink, bytes_str("?"));
    EXPECT("0 images, 0 messages, 0 gaps, 4 malformed");
}

/* Reads pieces of an image that has three, in the order that the digits give. */
static void read_pieces(const char *order) {
    struct replay_pieces pieces = {0};
    size_t ends[4] = {text.len};
    shard_lock(sources[1]);
    for (int i = 1; i < 4; i++) {
        replay_write_locked_piece(&source, 1, &pieces, 100, &text);
        ends[i] = text.len;
    }
    shard_unlock(sources[1]);
    assert_int_equal(pieces.rest.len, 0);
    replay_pieces_fini(&pieces);
    for (; *order; order++) {
        int i = *order - '0';
        replay_read_piece(&sink, &pieces, bytes_of(text.data + ends[i], ends[i + 1] - ends[i]), i == 2);
    }
}

STORY(pieces_count_only_in_their_order) {
    struct replay_pieces pieces = {0};
    set("a");
    set("b");
    read_pieces("0212");
    EXPECT("0 images, 0 messages, 3 gaps, 0 malformed");
    read_pieces("01012");
    EXPECT("1 images, 0 messages, 0 gaps, 0 malformed");
    sink.to.shard_count = 1;
    read_pieces("012");
    EXPECT("0 images, 0 messages, 2 gaps, 1 malformed");
    replay_read_piece(&sink, &pieces, bytes_str("?"), false);
    EXPECT("0 images, 0 messages, 0 gaps, 1 malformed");
}

static void read_new_writes(uint64_t *position, bool are_lost) {
    struct replay_deltas deltas;
    text.len = 0;
    replay_deltas_begin(&deltas, &source);
    assert_true(replay_deltas_add(&deltas, &source, 1, FEED_DISK, position));
    assert_true(replay_deltas_end(&deltas, &text));
    if (!are_lost) replay_read_deltas(&sink, buf_bytes(&text));
}

STORY(a_gap_is_left_until_an_image_has_the_writes_of_its_delta) {
    struct replay_gaps gaps = {0};
    struct buf image = {0};
    uint64_t position = 0;
    sink.gaps = &gaps;
    for (int i = 0; i < 3; i++) {
        set("a");
        read_new_writes(&position, i == 0);
        if (i == 1) replay_write_image(&source, 1, &image, NULL);
    }
    assert_int_equal(replay_gaps_left(&gaps, &sink.to), 2);
    replay_read_image(&sink, buf_bytes(&image));
    assert_int_equal(replay_gaps_left(&gaps, &sink.to), 1);
    EXPECT("1 images, 2 messages, 2 gaps, 0 malformed");
    replay_read_piece(&sink, &(struct replay_pieces){0}, bytes_str("the end of an image"), true);
    assert_int_equal(replay_gaps_left(&gaps, &sink.to), 2);
    EXPECT("0 images, 0 messages, 1 gaps, 0 malformed");
    replay_gaps_fini(&gaps);
    buf_fini(&image);
}

STORY(all_threads_of_a_batch_count) {
    struct replay_batch batch = {0};
    set("a");
    replay_write_image(&source, 1, &text, NULL);
    for (uint32_t threads = 0; threads <= 40; threads += 40) {
        for (int i = 0; i < 50; i++) replay_batch_add(&batch, i % 5 ? buf_bytes(&text) : bytes_str("?"));
        replay_batch_read(&batch, &sink, threads);
    }
    EXPECT("80 images, 0 messages, 0 gaps, 20 malformed");
}

static void meet(void *barrier, uint32_t shard) {
    (void)shard;
    pthread_barrier_wait(barrier);
}

STORY(two_threads_read_two_images_at_the_same_time) {
    struct replay_batch batch = {0};
    pthread_barrier_t barrier;
    pthread_barrier_init(&barrier, NULL, 2);
    sink.changed = meet;
    sink.arg = &barrier;
    for (uint32_t s = 0; s < SHARDS; s++) {
        shard_lock(sources[s]);
        shard_set(sources[s], shard_ref(sources[s], bytes_str("k")), bytes_str("v"), false, 0);
        shard_unlock(sources[s]);
        replay_write_image(&source, s, s ? &text : &plain, NULL);
        replay_batch_add(&batch, buf_bytes(s ? &text : &plain));
    }
    replay_batch_read(&batch, &sink, 2);
    pthread_barrier_destroy(&barrier);
    EXPECT("2 images, 0 messages, 0 gaps, 0 malformed");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_checksum_is_the_same_without_the_instruction),
        cmocka_unit_test(a_body_is_compressed_only_if_that_makes_it_smaller),
        cmocka_unit_test(wrong_fields_are_refused_though_the_checksums_are_right),
        cmocka_unit_test(a_head_says_how_many_bytes_it_needs),
        cmocka_unit_test(encryption_depends_on_the_nonce_and_needs_a_key_that_is_in_use),
        cmocka_unit_test(a_body_may_be_empty_but_not_end_after_the_length_of_a_record),
        cmocka_unit_test(keys_with_a_part_missing_are_not_ours),
        cmocka_unit_test(a_manifest_names_only_checkpoint_objects_of_its_shards),
        cmocka_unit_test(only_news_are_reported),
        cmocka_unit_test(an_answer_counts_only_after_the_writes_that_it_builds_on),
        cmocka_unit_test(data_of_unknown_shards_and_garbage_are_counted),
        cmocka_unit_test(pieces_count_only_in_their_order),
        cmocka_unit_test(a_gap_is_left_until_an_image_has_the_writes_of_its_delta),
        cmocka_unit_test(all_threads_of_a_batch_count),
        cmocka_unit_test(two_threads_read_two_images_at_the_same_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
