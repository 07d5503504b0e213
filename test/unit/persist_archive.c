/* Data that was stored comes back. Nodes write, sometimes get each other's data, die, and start again from the store
 * alone, while the store fails in many ways. */
#include "test/unit/later_type.h"
#include "test/unit/archive_world.h"

/* All nodes write and sometimes get each other's data. Now and then one dies, and starts again from the store alone. */
static void live(struct world *w, int rounds) {
    for (int round = 0; round < rounds; round++) {
        uint64_t i = rng_below(&w->rng, NODES);
        struct site *s = w->sites[i];
        if (archive_phase(s->archive) == ARCHIVE_STREAMING) {
            for (uint64_t n = rng_below(&w->rng, 20); n; n--) write_key(s, rng_below(&w->rng, KEYS), NULL);
            if (rng_below(&w->rng, 4) == 0) merge(w->sites[rng_below(&w->rng, NODES)], s);
        }
        assert_int_not_equal(archive_phase(s->archive), ARCHIVE_STOPPED);
        run(w, (int64_t)rng_below(&w->rng, 300000));
        if (archive_is_flushed(s->archive)) remember_flushed(w, s);
        if (rng_below(&w->rng, 40) == 0) {
            stop(s);
            s = start(w, (uint32_t)i, i + 1);
        }
    }
}

static void write_and_flush(struct world *w) {
    for (uint32_t i = 0; i < NODES; i++) {
        struct site *s = w->sites[i];
        assert_true(reaches(w, s, ARCHIVE_STREAMING, 60 * SECOND));
        for (uint64_t k = 0; k < KEYS; k++) write_key(s, k, NULL);
        assert_true(flushes(w, s, 60 * SECOND));
        remember_flushed(w, s);
    }
}

static void random_lives(uint64_t seed, uint32_t rate, int64_t list_lag_us) {
    struct world w;
    open_world(&w, seed);
    set_faults(&w, rate, list_lag_us);
    for (uint32_t i = 0; i < NODES; i++) start(&w, i, i + 1);
    for (uint32_t i = 0; i < NODES; i++) assert_true(reaches(&w, w.sites[i], ARCHIVE_STREAMING, 600 * SECOND));
    live(&w, 150);
    set_faults(&w, 0, list_lag_us);
    write_and_flush(&w);
    run(&w, list_lag_us); /* then the first segments are listed, and later ones are not */
    write_and_flush(&w);
    struct site *reader = start(&w, NODES, 9);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 60 * SECOND));
    assert_has_flushed(&w, reader);
    /* Some writes are in no store: those that a node sent to others and did not store before it died. */
    for (uint32_t i = 0; i < NODES; i++) merge(reader, w.sites[i]);
    for (uint32_t i = 0; i < NODES; i++) merge(w.sites[i], reader);
    for (uint32_t i = 0; i < NODES; i++) assert_same_data(w.sites[i], reader);
    close_world(&w);
}

static void stored_data_comes_back(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++) random_lives(seed, 0, 0);
}
static void stored_data_comes_back_from_a_failing_store(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++) random_lives(seed, 100000, 0);
}
static void stored_data_comes_back_from_a_store_that_lists_late(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++) random_lives(seed, seed % 2 ? 0 : 100000, 3 * SECOND);
}

/* A few keys are overwritten many times. Checkpoints replace the segments, so the number of objects stays small. */
static void store_stays_small_with(int64_t list_lag_us) {
    struct world w;
    struct bucket_stats stats;
    struct archive_status status;
    open_world(&w, 1);
    set_faults(&w, 0, list_lag_us);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    for (int i = 0; i < 3000; i++) {
        for (int n = 0; n < 5; n++) write_key(s, rng_below(&w.rng, KEYS), "x");
        run(&w, 100000);
    }
    run(&w, 60 * SECOND);
    archive_status(s->archive, w.now_us, &status);
    bucket_sim_stats(w.bucket, &stats);
    assert_true(status.checkpoints > 10);
    assert_true(status.segments > 1000);
    assert_int_equal(status.behind_us, 0);
    assert_true(stats.objects < 200);
    struct site *reader = start(&w, 1, 2);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_same_data(s, reader);
    close_world(&w);
}
static void the_store_stays_small(void **state) {
    (void)state;
    store_stays_small_with(0);
    store_stays_small_with(5 * SECOND);
}

/* A process stores a write and dies. Another one starts before the store lists the segment. */
static void segments_are_read_when_they_are_listed_late(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    set_faults(&w, 0, 20 * SECOND);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(s, 1, "x");
    assert_true(flushes(&w, s, 10 * SECOND));
    stop(s);
    s = start(&w, 0, 2);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    assert_false(has(s, 1, "x"));
    run(&w, 60 * SECOND);
    assert_true(has(s, 1, "x"));
    close_world(&w);
}

/* Nodes keep working while the store is unavailable, and store everything later. */
static void writes_wait_for_an_unavailable_store(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    open_world(&w, 1);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    struct bucket_faults out = {.out = true};
    bucket_sim_faults(w.bucket, &out);
    for (int i = 0; i < 500; i++) {
        write_key(s, rng_below(&w.rng, KEYS), NULL);
        run(&w, 100000);
    }
    archive_status(s->archive, w.now_us, &status);
    assert_true(status.behind_us > 40 * SECOND);
    assert_true(status.failures > 0);
    assert_false(archive_is_flushed(s->archive));
    set_faults(&w, 0, 0);
    assert_true(flushes(&w, s, 30 * SECOND));
    struct site *reader = start(&w, 1, 2);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_same_data(s, reader);
    close_world(&w);
}

static void the_archive_stops_without_conditional_writes(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct bucket_faults faults = {.conditions = BUCKET_CONDITIONS_IGNORED};
    bucket_sim_faults(w.bucket, &faults);
    assert_true(reaches(&w, start(&w, 0, 1), ARCHIVE_STOPPED, 10 * SECOND));
    w.options.unconditional = true;
    struct site *s = start(&w, 1, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(s, 1, "x");
    assert_true(flushes(&w, s, 10 * SECOND));
    struct site *reader = start(&w, 2, 2);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(reader, 1, "x"));
    close_world(&w);
}

static void encrypted_objects_need_their_key(void **state) {
    (void)state;
    struct world w;
    struct buf error = {0};
    open_world(&w, 1);
    assert_int_equal(keyring_parse(&w.options.keys, KEYRING_OBJECTS, bytes_str(KEY_A), &error), STATUS_OK);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(s, 1, "x");
    assert_true(flushes(&w, s, 10 * SECOND));
    struct keyring good = w.options.keys;
    assert_int_equal(keyring_parse(&w.options.keys, KEYRING_OBJECTS, bytes_str(KEY_B), &error), STATUS_OK);
    assert_true(reaches(&w, start(&w, 1, 2), ARCHIVE_STOPPED, 10 * SECOND));
    w.options.keys = good;
    struct site *reader = start(&w, 2, 3);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(reader, 1, "x"));
    keyring_cluster(&w.options.keys, bytes_str("another"), SHARDS);
    assert_true(reaches(&w, start(&w, 3, 4), ARCHIVE_STOPPED, 10 * SECOND));
    close_world(&w);
}

/* Restores a cluster as it was at a time, or as in a manifest, into another bucket. */
static void the_past_can_be_restored(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    struct store_settings settings = STORE_SETTINGS_DEFAULT;
    open_world(&w, 1);
    w.options.settings.keep_ms = 3600000;
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(s, 1, "old");
    run(&w, 5 * SECOND);
    archive_save(s->archive);
    run(&w, 10 * SECOND);
    archive_status(s->archive, w.now_us, &status);
    assert_int_equal(status.manifest, 1);
    write_key(s, 1, "middle");
    run(&w, 5 * SECOND);
    int64_t then_ms = now_of(&w).wall_ms;
    run(&w, SECOND);
    write_key(s, 1, "new");
    for (int i = 0; i < 3; i++) {
        archive_save(s->archive);
        run(&w, 20 * SECOND);
    }
    struct bucket_sim *source = w.bucket;
    struct store past = store_sim_open(source, &settings);
    w.other = source;
    w.options.source.store = past;
    /* A store cannot be restored into itself. */
    assert_true(reaches(&w, start(&w, 1, 2), ARCHIVE_STOPPED, 10 * SECOND));
    w.bucket = bucket_sim_new(2);
    w.options.source.until_ms = then_ms;
    struct site *restored = start(&w, 2, 3);
    assert_true(reaches(&w, restored, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(restored, 1, "middle"));
    assert_true(flushes(&w, restored, 10 * SECOND));
    /* The restored data is in the new bucket. */
    w.options.source = (struct archive_source){.until_ms = INT64_MAX};
    struct site *next = start(&w, 3, 4);
    assert_true(reaches(&w, next, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(next, 1, "middle"));
    stop(restored);
    stop(next);
    bucket_sim_free(w.bucket);
    w.bucket = bucket_sim_new(3);
    w.options.source = (struct archive_source){.store = past, .manifest = 1, .until_ms = INT64_MAX};
    struct site *oldest = start(&w, 2, 5);
    assert_true(reaches(&w, oldest, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(oldest, 1, "old"));
    stop(oldest);
    store_close(&past);
    close_world(&w);
}

/* One bit of the store is changed. The node starts and reports it, and data that two checkpoints have is complete. */
static void a_node_starts_from_a_damaged_store(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct world w;
        struct archive_status status;
        open_world(&w, seed);
        struct site *s = start(&w, 0, 1);
        assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
        for (int i = 0; i < 100; i++) {
            write_key(s, rng_below(&w.rng, KEYS), NULL);
            run(&w, 200000);
        }
        assert_true(flushes(&w, s, 10 * SECOND));
        assert_true(bucket_sim_rot(w.bucket));
        w.options.settings.allows_loss = true;
        struct site *reader = start(&w, 1, 2);
        w.options.settings.allows_loss = false;
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        archive_status(reader->archive, w.now_us, &status);
        assert_true(status.read_damaged <= 2);
        /* A node that has all data repairs the store. */
        merge(reader, s);
        archive_save(reader->archive);
        run(&w, 30 * SECOND);
        assert_true(flushes(&w, reader, 10 * SECOND));
        struct site *after = start(&w, 2, 3);
        assert_true(reaches(&w, after, ARCHIVE_STREAMING, 10 * SECOND));
        assert_same_data(s, after);
        close_world(&w);
    }
}

/* Data that two checkpoints have survives damage to any single object. */
static void two_checkpoints_survive_one_damaged_object(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct world w;
        open_world(&w, seed);
        struct site *s = start(&w, 0, 1);
        assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
        for (int i = 0; i < 4; i++) {
            for (int n = 0; n < 10; n++) write_key(s, rng_below(&w.rng, KEYS), NULL);
            run(&w, SECOND);
            archive_save(s->archive);
            run(&w, 10 * SECOND);
        }
        assert_true(bucket_sim_rot(w.bucket));
        struct site *reader = start(&w, 1, 2);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        assert_same_data(s, reader);
        close_world(&w);
    }
}

/* The store keeps as many checkpoints as configured, and almost no segments that they replace: neither of the node
 * that makes them, nor of another one. */
static void the_configured_number_of_checkpoints_is_kept(void **state) {
    (void)state;
    static char large[100000];
    for (uint32_t checkpoints = 1; checkpoints <= 3; checkpoints++) {
        struct world w;
        uint64_t bytes, part_bytes;
        open_world(&w, checkpoints);
        w.options.settings.checkpoints = checkpoints;
        w.options.settings.rewrite_percent = 0; /* only checkpoints that the test asks for */
        struct site *s = start(&w, 0, 1), *other = start(&w, 1, 2);
        assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
        assert_true(reaches(&w, other, ARCHIVE_STREAMING, 10 * SECOND));
        for (int i = 0; i < 5; i++) {
            for (size_t k = 0; k + 1 < sizeof large; k++) large[k] = (char)(1 + rng_below(&w.rng, 255)); /* cannot be compressed */
            write_key(s, 1, large);
            write_key(other, 2, large);
            merge(s, other);
            merge(other, s);
            run(&w, 5 * SECOND);
            archive_save(s->archive);
            run(&w, 20 * SECOND);
        }
        for (uint32_t i = 0; i < checkpoints; i++) { /* until the oldest kept checkpoint has everything, and the other node has seen that */
            archive_save(s->archive);
            run(&w, 20 * SECOND);
        }
        assert_int_equal(count_of(&w, "manifest/", &bytes), checkpoints);
        count_of(&w, "checkpoint/", &part_bytes);
        assert_true(part_bytes > checkpoints * sizeof large);
        count_of(&w, "segment/", &bytes);
        assert_true(bytes < sizeof large);
        close_world(&w);
    }
}

/* A shard that is too large for an object is in no checkpoint, so its segments must be kept. */
static void a_shard_too_large_for_an_object_stays_in_segments(void **state) {
    (void)state;
    struct world w;
    static char large[5000];
    uint64_t bytes;
    memset(large, 'v', sizeof large - 1);
    open_world(&w, 1);
    w.options.image_bytes_max = 1000;
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(s, 1, large);
    write_key(s, 2, "small");
    for (int i = 0; i < 5; i++) {
        run(&w, 5 * SECOND);
        archive_save(s->archive);
        run(&w, 20 * SECOND);
    }
    assert_true(count_of(&w, "manifest/", &bytes) > 0);
    struct site *reader = start(&w, 1, 2);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(reader, 1, large));
    assert_true(has(reader, 2, "small"));
    close_world(&w);
}

/* If a process dies before its writes are in segments, and other nodes close its stream, these writes must be
 * dropped. So no checkpoint may have them. */
static void a_checkpoint_waits_until_all_its_writes_are_in_segments(void **state) {
    (void)state;
    struct world w;
    uint64_t bytes;
    open_world(&w, 1);
    w.options.settings.segment_us = 30 * SECOND;
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(s, 1, "streamed");
    run(&w, SECOND);
    write_key(s, 1, "not yet");
    archive_save(s->archive);
    run(&w, 15 * SECOND);
    assert_int_equal(count_of(&w, "manifest/", &bytes), 0);
    run(&w, 40 * SECOND);
    assert_int_equal(count_of(&w, "manifest/", &bytes), 1);
    close_world(&w);
}

/* A node makes two checkpoints and dies. Another node, which never got its data, writes the next manifests. They must
 * still name the objects of the dead node, even if the second manifest is damaged, or if a foreign object is listed
 * after it. */
static void manifests_keep_naming_objects_of_dead_nodes(void **state) {
    (void)state;
    static const char *const damage[] = {"manifest/00000000000000000002", "manifest/not-ours", NULL};
    for (int what = 0; what < 3; what++) {
        struct world w;
        open_world(&w, 1);
        struct site *lives = start(&w, 0, 1);
        assert_true(reaches(&w, lives, ARCHIVE_STREAMING, 10 * SECOND));
        struct site *dies = start(&w, 1, 2);
        assert_true(reaches(&w, dies, ARCHIVE_STREAMING, 10 * SECOND));
        for (int i = 0; i < 2; i++) {
            for (uint64_t k = 0; k < KEYS; k++) write_key(dies, k, "of the dead");
            run(&w, SECOND);
            archive_save(dies->archive);
            run(&w, 20 * SECOND);
        }
        stop(dies);
        if (damage[what]) put(&w, damage[what], "rot");
        for (int i = 0; i < 4; i++) {
            write_key(lives, KEYS + 1, "x");
            archive_save(lives->archive);
            run(&w, 20 * SECOND);
        }
        struct site *reader = start(&w, 2, 3);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        for (uint64_t k = 0; k < KEYS; k++) assert_true(has(reader, k, "of the dead"));
        close_world(&w);
    }
}

/* A node writes, makes checkpoints that replace its segments, and dies before any peer got its data. */
static void writes_of_the_dead_are_read_from_checkpoints(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    open_world(&w, 1);
    struct site *lives = start(&w, 0, 1), *dies = start(&w, 1, 2);
    assert_true(reaches(&w, lives, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(reaches(&w, dies, ARCHIVE_STREAMING, 10 * SECOND));
    for (uint64_t n = 0; n < 4; n++) {
        for (uint64_t k = 0; k < SHARDS; k++) write_key(dies, n * SHARDS + k, "x");
        assert_true(flushes(&w, dies, SECOND));
        if (n < 3) archive_save(dies->archive);
        run(&w, SECOND);
    }
    archive_status(dies->archive, w.now_us, &status);
    assert_true(status.deleted > 0);
    stop(dies);
    assert_false(has(lives, 0, "x"));
    run(&w, 30 * SECOND);
    for (uint64_t k = 0; k < 4 * SHARDS; k++) assert_true(has(lives, k, "x"));
    close_world(&w);
}

static void empty(struct world *w) {
    struct store_request list = {.op = STORE_LIST, .limit = STORE_PAGE_MAX};
    ask(w, &list);
    assert_true(list.count > 2);
    for (size_t i = 0; i < list.count; i++) {
        struct store_request r = {.op = STORE_DELETE, .key = list.entries[i].key};
        ask(w, &r);
        store_request_fini(&r);
    }
    store_request_fini(&list);
}

/* The store is emptied while a node runs, before or after its first checkpoint. The node notices that, and its next
 * checkpoint has all data. */
static void an_emptied_store_is_filled_again(void **state) {
    (void)state;
    for (int checkpoints = 0; checkpoints < 2; checkpoints++) {
        struct world w;
        struct archive_status status;
        open_world(&w, 1);
        w.options.settings.rewrite_bytes_min = 1 << 20;
        struct site *s = start(&w, 0, 1);
        assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
        for (uint64_t k = 0; k < KEYS; k++) write_key(s, k, "x");
        if (checkpoints) archive_save(s->archive);
        run(&w, 20 * SECOND);
        archive_status(s->archive, w.now_us, &status);
        assert_int_equal(status.checkpoints, checkpoints);
        empty(&w);
        run(&w, 20 * SECOND);
        archive_status(s->archive, w.now_us, &status);
        assert_int_equal(status.checkpoints, checkpoints + 1);
        struct site *reader = start(&w, 1, 2);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        assert_same_data(s, reader);
        close_world(&w);
    }
}

/* A process stores the writes that it has from the disk of the one before, if the store lacks them. */
static void writes_that_only_the_disk_has_are_stored(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    struct bucket_faults out = {.out = true};
    bucket_sim_faults(w.bucket, &out);
    for (int i = 0; i < 50; i++) write_key(s, rng_below(&w.rng, KEYS), NULL);
    run(&w, 10 * SECOND);
    set_faults(&w, 0, 0);
    struct site *next = start(&w, 1, 7);
    merge(next, s); /* as if read from the log on its disk */
    w.sites[0] = NULL;
    assert_true(reaches(&w, next, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(flushes(&w, next, 10 * SECOND));
    struct site *reader = start(&w, 2, 8);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_same_data(next, reader);
    assert_same_data(s, reader);
    w.sites[0] = s;
    close_world(&w);
}

static bool all_is_stored(struct site *s) {
    for (uint32_t i = 0; i < SHARDS; i++)
        if (archive_stored(s->archive, i) < shard_own(s->shards[i])) return false;
    return !archive_owes(s->archive);
}

/* Once the archive reports that everything is stored, a node that starts from the store has all writes, including
 * those that came from the disk. */
static void writes_reported_as_stored_are_stored(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *s = start(&w, 0, 1), *next = start(&w, 1, 7);
    for (int i = 0; i < 50; i++) write_key(s, rng_below(&w.rng, KEYS), NULL);
    merge(next, s); /* as if read from the log on its disk */
    stop(s);
    assert_true(reaches(&w, next, ARCHIVE_STREAMING, 10 * SECOND));
    for (int round = 0; round < 2; round++) {
        int64_t since_us = w.now_us;
        while (!all_is_stored(next) && w.now_us < since_us + 30 * SECOND) run(&w, 1000);
        assert_true(all_is_stored(next));
        struct site *reader = start(&w, 2, 8);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        assert_same_data(next, reader);
        stop(reader);
        for (int i = 0; i < 50; i++) write_key(next, rng_below(&w.rng, KEYS), NULL);
    }
    close_world(&w);
}

static int64_t behind_us(struct world *w, struct site *s) {
    struct archive_status status;
    archive_status(s->archive, w->now_us, &status);
    return status.behind_us;
}

/* When behind_us is 0, the machine may be switched off. So it must not be 0 right after a write, nor between two of
 * several segments. */
static void behind_us_is_0_only_when_everything_is_stored(void **state) {
    (void)state;
    struct world w;
    char value[4096];
    open_world(&w, 1);
    memset(value, 'v', sizeof value);
    value[sizeof value - 1] = 0;
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    for (int big = 0; big < 2; big++) { /* big: the shard's log is too small for the values, so whole shards are stored */
        int64_t last_us = 0;
        for (uint64_t k = 0; k < KEYS; k++) write_key(s, k, big ? value : "some value");
        assert_true(behind_us(&w, s) > 0);
        for (int step = 0; step < 20000 && !archive_is_flushed(s->archive); step++) {
            last_us = behind_us(&w, s);
            run(&w, 100);
            assert_true(archive_is_flushed(s->archive) || behind_us(&w, s) > last_us);
        }
        assert_true(last_us > 1000);
        assert_int_equal(behind_us(&w, s), 0);
    }
    close_world(&w);
}

/* A node that has almost everything from its disk reads only heads of segments, and the newest writes. */
static void objects_with_known_writes_are_not_read(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    struct bucket_stats stats;
    open_world(&w, 1);
    w.options.settings.rewrite_bytes_min = 1 << 20;
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    for (int i = 0; i < 300; i++) {
        write_key(s, rng_below(&w.rng, KEYS), NULL);
        run(&w, 200000);
        if (i == 200) archive_save(s->archive);
    }
    assert_true(flushes(&w, s, 10 * SECOND));
    struct site *next = start(&w, 1, 2);
    merge(next, s);
    for (int i = 0; i < 10; i++) {
        write_key(s, rng_below(&w.rng, KEYS), "since");
        run(&w, 200000 * (i > 0)); /* the first write comes before the other node lists the segments */
    }
    assert_true(flushes(&w, s, 10 * SECOND));
    assert_true(reaches(&w, next, ARCHIVE_STREAMING, 10 * SECOND));
    archive_status(next->archive, w.now_us, &status);
    bucket_sim_stats(w.bucket, &stats);
    assert_true(stats.objects > 150);
    assert_true(status.read_objects < 20);
    assert_true(status.read_messages > 0);
    assert_int_equal(status.segment_images, 0);
    merge(next, s);
    assert_same_data(next, s);
    struct site *reader = start(&w, 2, 3);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_same_data(reader, s);
    close_world(&w);
}

/* A node sends a write to a peer, and dies before it has stored it. The peer stores it. */
static void peers_store_the_last_writes_of_the_dead(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    open_world(&w, 1);
    struct site *a = start(&w, 0, 1), *b = start(&w, 1, 2);
    assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(reaches(&w, b, ARCHIVE_STREAMING, 10 * SECOND));
    for (int round = 0; round < 2; round++) { /* in the second round, the store has a segment and a manifest with its earlier write */
        archive_alive(a->archive, &b->id, 1);
        write_key(b, 1, round ? "y" : "x");
        merge(a, b);
        struct replica_id other = {7, 7};
        if (round) {
            stop(b);
        } else {
            assert_true(flushes(&w, b, 10 * SECOND));
            archive_save(b->archive);
            run(&w, 5 * SECOND);
        }
        archive_alive(a->archive, &other, 1);
        run(&w, 20 * SECOND);
        archive_status(a->archive, w.now_us, &status);
        assert_int_equal(status.tails, round);
    }
    struct site *reader = start(&w, 2, 3);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(reader, 1, "y"));
    assert_same_data(a, reader);
    close_world(&w);
}

static void a_peer_that_stops_stores_them_at_once(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *a = start(&w, 0, 1), *b = start(&w, 1, 2);
    assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(reaches(&w, b, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(b, 1, "x");
    merge(a, b);
    stop(b);
    assert_true(flushes(&w, a, 4 * SECOND));
    stop(a);
    struct site *reader = start(&w, 2, 3);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(reader, 1, "x"));
    close_world(&w);
}

/* Writes more than the shard's log can hold, so that an image of the shard is stored. */
static void write_much(struct site *s, uint32_t shard) {
    for (uint32_t i = 1; i < 60; i++) write_key(s, shard + i * SHARDS, "x");
}

/* Node c writes, gives the data to a, and dies. So the write is only in an image of a shard that a has stored.
 * Another node has all of a's own writes, but not this one. It must not conclude that it knows the whole segment: it
 * has to read the image when it starts, and its checkpoints must not count as a replacement for it. */
static void images_with_writes_of_others_are_read_and_kept(void **state) {
    (void)state;
    for (int later = 0; later < 2; later++) {
        struct world w;
        open_world(&w, 1);
        w.options.segment_bytes = 100000; /* so large that one segment has both images */
        w.options.settings.rewrite_bytes_min = UINT64_MAX; /* only checkpoints that the test asks for */
        struct site *a = start(&w, 0, 1), *b = start(&w, 1, 2), *c = start(&w, 2, 3);
        for (int i = 0; i < 3; i++) assert_true(reaches(&w, w.sites[i], ARCHIVE_STREAMING, 20 * SECOND));
        archive_alive(b->archive, &a->id, 1);
        run(&w, 5 * SECOND);
        write_much(a, 0);
        write_much(a, 1);
        merge(b, a);
        write_key(c, 1, "of the dead");
        merge(a, c);
        stop(c);
        assert_true(flushes(&w, a, 10 * SECOND));
        if (later) {
            write_key(a, 0, "later");
            assert_true(flushes(&w, a, 10 * SECOND));
            merge_shard(b, a, 0);
        }
        stop(a);
        struct site *had = start(&w, 2, 4);
        merge(had, b); /* as if read from its disk */
        assert_true(reaches(&w, had, ARCHIVE_STREAMING, 10 * SECOND));
        assert_true(has(had, 1, "of the dead"));
        stop(had);
        nine_hours_of_checkpoints(&w, b);
        assert_false(has(b, 1, "of the dead"));
        struct site *reader = start(&w, 3, 5);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        assert_true(has(reader, 1, "of the dead"));
        close_world(&w);
    }
}

static void the_table_of_members_comes_back(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    archive_members(s->archive, bytes_str("table"));
    run(&w, SECOND);
    struct site *reader = start(&w, 1, 2);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    assert_int_equal(reader->heard, 5);
    close_world(&w);
}

/* A node of a later version has written it, and this one stores it with all that it knows. */
static void a_type_that_is_not_known_is_stored(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *a = start(&w, 0, 1);
    assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND));
    assert_int_equal(later_type_arrives(a->shards[0], a->replicas, "later", now_of(&w).wall_ms), STATUS_OK);
    archive_save(a->archive);
    run(&w, 10 * SECOND);
    struct site *b = start(&w, 1, 2);
    assert_true(reaches(&w, b, ARCHIVE_STREAMING, 10 * SECOND));
    assert_int_equal(shard_key_count(b->shards[0]), 1);
    assert_same_data(a, b);
    close_world(&w);
}

static struct archive_status status_now(struct site *s) {
    struct archive_status status;
    archive_status(s->archive, s->world->now_us, &status);
    return status;
}

static void checkpoints_get_new_names_though_the_clock_stands(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    open_world(&w, 1);
    w.clock_stands = true;
    start_two(&w, &a, &b);
    for (uint64_t i = 1; i <= 3; i++) {
        write_key(a, i, "new");
        archive_save(a->archive);
        run(&w, 10 * SECOND);
        assert_int_equal(status_now(a).checkpoints, i);
    }
    assert_int_equal(status_now(a).checkpoints_lost, 0);
    close_world(&w);
}

static void a_node_whose_manifest_came_second_ends_its_checkpoint(void **state) {
    (void)state;
    struct world w;
    struct site *both[2];
    open_world(&w, 1);
    start_two(&w, &both[0], &both[1]);
    for (int round = 0; !status_now(both[0]).manifests_taken && !status_now(both[1]).manifests_taken; round++) {
        assert_true(round < 200);
        for (int i = 0; i < 2; i++) write_key(both[i], 1, "new"), archive_save(both[i]->archive), both[i]->due_us = 0;
        run(&w, 10 * SECOND);
        assert_false(status_now(both[0]).checkpointing || status_now(both[1]).checkpointing);
    }
    close_world(&w);
}

static void a_piece_without_the_ones_before_it_is_counted(void **state) {
    (void)state;
    struct replay_counts counts = {0};
    replay_read_piece(&(struct replay_sink){.counts = &counts}, &(struct replay_pieces){0}, bytes_str("the end of an image"), true);
    assert_int_equal(counts.gaps, 1);
}

/* The head of a segment with an image names every process that ever wrote to that shard. */
static void segments_with_long_heads_are_deleted_when_a_checkpoint_has_them(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    uint64_t bytes;
    open_world(&w, 1);
    start_two(&w, &a, &b);
    for (int i = 0; i < 500; i++) {
        on_closed(b, b->id);
        write_key(b, 0, "of a short life");
        merge_shard(a, b, 0);
    }
    stop(b);
    for (uint64_t i = 0; i < 100; i++) write_key(a, i * SHARDS, "too many for the log");
    assert_true(flushes(&w, a, 10 * SECOND));
    assert_int_not_equal(status_now(a).segment_images, 0);
    nine_hours_of_checkpoints(&w, a);
    count_of(&w, "segment/", &bytes);
    assert_in_range(bytes, 0, 8192);
    close_world(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_type_that_is_not_known_is_stored),
        cmocka_unit_test(stored_data_comes_back), cmocka_unit_test(stored_data_comes_back_from_a_failing_store), cmocka_unit_test(stored_data_comes_back_from_a_store_that_lists_late),
        cmocka_unit_test(the_store_stays_small), cmocka_unit_test(segments_are_read_when_they_are_listed_late), cmocka_unit_test(writes_wait_for_an_unavailable_store),
        cmocka_unit_test(the_archive_stops_without_conditional_writes), cmocka_unit_test(encrypted_objects_need_their_key),
        cmocka_unit_test(the_past_can_be_restored), cmocka_unit_test(a_node_starts_from_a_damaged_store), cmocka_unit_test(two_checkpoints_survive_one_damaged_object),
        cmocka_unit_test(a_shard_too_large_for_an_object_stays_in_segments),
        cmocka_unit_test(the_configured_number_of_checkpoints_is_kept), cmocka_unit_test(a_checkpoint_waits_until_all_its_writes_are_in_segments),
        cmocka_unit_test(manifests_keep_naming_objects_of_dead_nodes), cmocka_unit_test(writes_of_the_dead_are_read_from_checkpoints),
        cmocka_unit_test(an_emptied_store_is_filled_again), cmocka_unit_test(writes_that_only_the_disk_has_are_stored),
        cmocka_unit_test(writes_reported_as_stored_are_stored),
        cmocka_unit_test(behind_us_is_0_only_when_everything_is_stored), cmocka_unit_test(objects_with_known_writes_are_not_read), cmocka_unit_test(peers_store_the_last_writes_of_the_dead),
        cmocka_unit_test(a_peer_that_stops_stores_them_at_once),
        cmocka_unit_test(checkpoints_get_new_names_though_the_clock_stands),
        cmocka_unit_test(a_node_whose_manifest_came_second_ends_its_checkpoint),
        cmocka_unit_test(a_piece_without_the_ones_before_it_is_counted),
        cmocka_unit_test(segments_with_long_heads_are_deleted_when_a_checkpoint_has_them),
        cmocka_unit_test(images_with_writes_of_others_are_read_and_kept), cmocka_unit_test(the_table_of_members_comes_back)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
