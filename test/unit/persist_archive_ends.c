/* Tests claims and the ends of streams: processes that die, that are suspended while others go on, or that the
 * cluster declares gone although they are alive. Their data is either read completely or dropped. */
#include "persist/archive/state.h" /* to suspend a node at a certain step */
#include "test/unit/archive_world.h"

static void second_process_stops_with(int64_t list_lag_us) {
    struct world w;
    open_world(&w, 1);
    set_faults(&w, 0, list_lag_us);
    struct site *first = start(&w, 0, 1);
    assert_true(reaches(&w, first, ARCHIVE_STREAMING, 10 * SECOND));
    w.options.place = "elsewhere";
    assert_true(reaches(&w, start(&w, 1, 1), ARCHIVE_STOPPED, 20 * SECOND));
    assert_int_equal(archive_phase(first->archive), ARCHIVE_STREAMING);
    stop(first);
    w.options.place = "here";
    first = start(&w, 0, 1); /* starts at once from the directory of the last accepted claim: the claim since then was refused */
    assert_true(reaches(&w, first, ARCHIVE_STREAMING, 2 * SECOND));
    stop(first); /* dead: a process from elsewhere waits some seconds before it becomes the node */
    w.options.place = "elsewhere";
    struct site *third = start(&w, 0, 1);
    assert_false(reaches(&w, third, ARCHIVE_READING, SECOND));
    assert_true(reaches(&w, third, ARCHIVE_STREAMING, 20 * SECOND));
    stop(third);
    struct site *fourth = start(&w, 0, 1); /* starts at once from the same directory */
    assert_true(reaches(&w, fourth, ARCHIVE_STREAMING, 2 * SECOND));
    /* A process that was suspended while another one became the node stops when it wakes up. */
    w.sites[0] = NULL;
    w.options.place = "a third place";
    struct site *fifth = start(&w, 2, 1);
    assert_true(reaches(&w, fifth, ARCHIVE_STREAMING, 20 * SECOND));
    w.sites[0] = fourth;
    assert_true(reaches(&w, fourth, ARCHIVE_STOPPED, 20 * SECOND));
    assert_int_equal(archive_phase(fifth->archive), ARCHIVE_STREAMING);
    close_world(&w);
}
static void second_process_of_a_node_stops(void **state) {
    (void)state;
    second_process_stops_with(0);
    second_process_stops_with(3 * SECOND);
    second_process_stops_with(1000 * SECOND);
}

/* A virtual machine is started twice from one snapshot, so both processes even have the same replica id. */
static void two_copies_of_one_process_do_not_both_stream(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *first = start(&w, 0, 1);
    assert_true(reaches(&w, first, ARCHIVE_STREAMING, 10 * SECOND));
    w.incarnations--;
    struct site *copy = start(&w, 1, 1);
    assert_true(reaches(&w, copy, ARCHIVE_STREAMING, 10 * SECOND));
    for (int i = 0; i < 20; i++) {
        write_key(first, 1, "x");
        write_key(copy, 2, "y");
        run(&w, SECOND);
    }
    assert_true(archive_phase(first->archive) == ARCHIVE_STOPPED || archive_phase(copy->archive) == ARCHIVE_STOPPED);
    close_world(&w);
}

/* A node starts with data from its disk. The cluster may still say that it was declared gone and must drop the data.
 * So the data is stored only after ten seconds, or when the node shuts down. */
static void data_from_the_disk_is_not_stored_before_the_cluster_could_reject_it(void **state) {
    (void)state;
    for (int ends = 0; ends < 2; ends++) {
        struct world w;
        open_world(&w, 1);
        struct site *was = start(&w, 0, 1);
        assert_true(reaches(&w, was, ARCHIVE_STREAMING, 10 * SECOND));
        was->due_us = INT64_MAX; /* it stores nothing more */
        w.sites[0] = NULL;
        write_key(was, 1, "on the disk alone");
        struct site *s = restart_with_disk(&w, 1, was);
        assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
        run(&w, 5 * SECOND);
        struct site *reader = start(&w, 2, 3);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        assert_false(has(reader, 1, "on the disk alone"));
        stop(reader);
        if (ends) assert_true(flushes(&w, s, SECOND));
        else run(&w, 7 * SECOND);
        reader = start(&w, 2, 4);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
        assert_true(has(reader, 1, "on the disk alone"));
        w.sites[0] = was;
        close_world(&w);
    }
}

/* A node that starts over drops everything, including what it read from streams of dead processes. Such a stream
 * counts as read only after it was read again. */
static void a_node_that_starts_over_reads_closed_streams_again(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *a, *b;
    start_two(&w, &a, &b);
    struct replica_id dead = a->id;
    stop(a);
    for (int again = 0; again < 2; again++) {
        assert_false(archive_is_closed(b->archive, dead, true, true));
        assert_true(learns_that_it_is_closed(&w, b, dead, true, true, 10 * SECOND));
        assert_true(has(b, 1, "streamed"));
        on_closed(b, b->id);
        assert_false(has(b, 1, "streamed"));
    }
    close_world(&w);
}

/* Other nodes close the stream of a node that is down, and may forget resets of which it never heard. When it starts,
 * it must drop the data on its disk. */
static void a_node_whose_stream_was_closed_while_it_was_down_starts_over(void **state) {
    (void)state;
    for (int closed = 0; closed < 2; closed++) {
        struct world w;
        open_world(&w, 1);
        struct site *a, *b;
        start_two(&w, &a, &b);
        stop_with_unsent_write(&w, a);
        if (closed) assert_true(learns_that_it_is_closed(&w, b, a->id, true, true, 10 * SECOND));
        /* If nobody else has closed the stream, its own next process does. That process may end at once, and the next
         * one must come to the same result. */
        for (int again = 0; again < 3; again++) {
            struct site *next = restart_with_disk(&w, 2, a);
            assert_true(reaches(&w, next, ARCHIVE_STREAMING, 30 * SECOND));
            assert_int_equal(next->closed, closed);
            assert_true(has(next, 1, "streamed"));
            assert_int_equal(has(next, 2, "on the disk alone"), !closed);
            stop(next);
        }
        w.sites[0] = a;
        close_world(&w);
    }
}

static void a_node_that_starts_over_retires_no_replica_while_streams_wait_to_be_read(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *a, *b;
    start_two(&w, &a, &b);
    stop(a);
    on_closed(b, b->id);
    archive_alive(b->archive, NULL, 0);
    for (int seconds = 0; !b->archive->tails.lost_count; seconds++, run(&w, SECOND)) assert_true(seconds < 600);
    run(&w, 5 * SECOND);
    assert_false(has(b, 1, "streamed") || archive_is_secure(b->archive));
    run(&w, 30 * SECOND);
    assert_true(has(b, 1, "streamed") && archive_is_secure(b->archive));
    close_world(&w);
}

static void a_closed_stream_is_found_hours_later(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    w.options.settings.rewrite_bytes_min = 1;
    struct site *a, *b;
    start_two(&w, &a, &b);
    stop_with_unsent_write(&w, a);
    assert_true(learns_that_it_is_closed(&w, b, a->id, true, true, 10 * SECOND));
    nine_hours_of_checkpoints(&w, b);
    struct site *next = restart_with_disk(&w, 2, a);
    assert_true(reaches(&w, next, ARCHIVE_STREAMING, 30 * SECOND));
    assert_int_equal(next->closed, 1);
    assert_false(has(next, 2, "on the disk alone"));
    w.sites[0] = a;
    close_world(&w);
}

/* The next process of a node closes the old stream, which is deleted hours later. A new node that finds nothing of it
 * reports it as closed. */
static void a_stream_that_was_closed_and_deleted_counts_as_closed(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    w.options.settings.rewrite_bytes_min = 1;
    struct site *a = start(&w, 0, 1);
    struct replica_id first = a->id;
    assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND));
    write_key(a, 1, "streamed");
    assert_true(flushes(&w, a, 10 * SECOND));
    stop(a);
    a = start(&w, 0, 1);
    assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND));
    nine_hours_of_checkpoints(&w, a);
    struct site *b = start(&w, 1, 2);
    assert_true(reaches(&w, b, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(has(b, 1, "streamed"));
    assert_false(archive_is_closed(b->archive, first, false, false));
    assert_true(learns_that_it_is_closed(&w, b, first, false, false, 30 * SECOND));
    assert_false(archive_is_closed(b->archive, first, false, true));
    close_world(&w);
}

static void a_node_that_starts_over_during_a_step_stores_all_later_writes(void **state) {
    (void)state;
    for (int closed = 0; closed < 2; closed++) {
        struct world w;
        struct archive_status status;
        open_world(&w, 1);
        struct site *a = start(&w, 0, 1), *b = start(&w, 1, 2);
        assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND));
        assert_true(reaches(&w, b, ARCHIVE_STREAMING, 10 * SECOND));
        for (uint64_t i = 0; i < 12; i++) write_key(a, i % 3, "before");
        run(&w, 5 * SECOND);
        if (closed) assert_true(learns_that_it_is_closed(&w, b, a->id, true, true, 10 * SECOND));
        run(&w, SECOND);
        a->starts_over = true;
        run(&w, 30 * SECOND);
        assert_true(has(a, 2, "since"));
        struct site *reader = start(&w, 2, 3);
        assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 30 * SECOND));
        assert_true(has(reader, 2, "since"));
        archive_status(reader->archive, w.now_us, &status);
        assert_int_equal(status.read_gaps, 0);
        close_world(&w);
    }
}

static void a_checkpoint_from_before_a_node_started_over_gets_no_manifest(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    open_world(&w, 1);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    for (uint64_t k = 0; k < SHARDS; k++) write_key(s, k, "x");
    assert_true(flushes(&w, s, 10 * SECOND));
    s->starts_over_late = true;
    archive_save(s->archive);
    run(&w, 2 * SECOND);
    assert_int_equal(s->closed, 1);
    archive_status(s->archive, w.now_us, &status);
    assert_int_equal(status.checkpoints, 0);
    archive_save(s->archive);
    run(&w, 5 * SECOND);
    archive_status(s->archive, w.now_us, &status);
    assert_int_equal(status.checkpoints, 1);
    close_world(&w);
}

static void asking_about_a_stream_does_not_close_it(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct site *a, *b;
    start_two(&w, &a, &b);
    struct replica_id first = a->id;
    for (int i = 0; i < 100; i++, run(&w, SECOND / 10)) assert_false(archive_is_closed(b->archive, first, false, false));
    assert_true(has(b, 1, "streamed"));
    stop(a);
    a = start(&w, 0, 1); /* it closes the stream of the process before */
    assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(learns_that_it_is_closed(&w, b, first, false, false, 10 * SECOND));
    for (int i = 0; i < 100; i++, run(&w, SECOND / 10)) assert_false(archive_is_closed(b->archive, first, false, true));
    assert_true(learns_that_it_is_closed(&w, b, first, true, true, 10 * SECOND));
    close_world(&w);
}

/* Two earlier processes of this node have closed streams whose last segments are neither listed nor found. A start
 * gives up on both without asking again and again. */
static void closing_segments_that_cannot_be_found_are_given_up(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    struct replica_id dead[2] = {{1, 1000}, {1, 1001}};
    for (uint64_t number = 0; number < 2; number++) {
        for (int i = 0; i < 2; i++) {
            char key[LAYOUT_KEY_BYTES];
            layout_segment_key(key, dead[i], number);
            put(&w, key, "rot");
        }
        run(&w, 100 * SECOND * (number == 0));
    }
    set_faults(&w, 0, 50 * SECOND);
    w.blind = w.options.settings.allows_loss = true;
    struct site *s = start(&w, 0, 1);
    struct bucket_stats before, after;
    bucket_sim_stats(w.bucket, &before);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    bucket_sim_stats(w.bucket, &after);
    assert_true(after.hidden > before.hidden);
    assert_true(after.requests - before.requests < 100);
    close_world(&w);
}

/* ------------------------------------------------------------ standing still */

/* Suspends a node at its current step, until the test puts it back into w->sites. */
static void suspend(struct world *w, uint32_t place) { w->sites[place] = NULL; }

static void keep_writing(struct world *w, struct site *s, int seconds) {
    for (int i = 0; i < seconds; i++) {
        write_key(s, 1, "goes on");
        run(w, SECOND);
        if (i % 10 == 9) archive_save(s->archive);
    }
}

/* A process is suspended before it creates its claim. Meanwhile its number was used and deleted again. When it wakes
 * up, it must not become the node. */
static void a_claim_with_an_outdated_number_does_not_count(void **state) {
    (void)state;
    for (int late_list = 0; late_list < 2; late_list++) {
        struct world w;
        open_world(&w, 1);
        struct site *s = start(&w, 0, 1);
        assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
        set_faults(&w, 0, late_list * 10 * SECOND);
        run(&w, 30 * SECOND);
        w.options.place = "elsewhere";
        struct site *late = start(&w, 1, 1);
        while (late->archive->claim.step != CLAIM_LOOKING) run(&w, 1000);
        suspend(&w, 1);
        w.options.place = "here";
        for (int i = 0; i < 3; i++) {
            stop(s);
            s = start(&w, 0, 1);
            assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
            run(&w, 15 * SECOND);
        }
        w.sites[1] = late;
        assert_true(reaches(&w, late, ARCHIVE_STOPPED, 30 * SECOND));
        assert_int_equal(archive_phase(s->archive), ARCHIVE_STREAMING);
        close_world(&w);
    }
}

/* If the store lists very late, a new claim or manifest is found through the one before it. So that one must not be
 * deleted yet, whatever foreign objects are listed after it. */
static void objects_that_lead_to_the_newest_one_are_kept(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    w.options.settings.checkpoints = 1;
    w.options.settings.rewrite_percent = 0;
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    put(&w, "manifest/zzz", "somebody else's");
    put(&w, "claim/0000000000000001/zzz", "likewise");
    write_key(s, 0, "x");
    archive_save(s->archive);
    run(&w, 10 * SECOND);
    set_faults(&w, 0, 5 * SECOND);
    for (uint64_t i = 0; i < 3; i++) {
        stop(s);
        s = start(&w, 0, 1);
        assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
        write_key(s, i, "x");
        archive_save(s->archive);
        run(&w, 3 * SECOND);
    }
    struct site *reader = start(&w, 2, 3);
    w.options.place = "elsewhere";
    struct site *second = start(&w, 1, 1);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 10 * SECOND));
    for (uint64_t i = 0; i < 3; i++) assert_true(has(reader, i, "x"));
    assert_true(reaches(&w, second, ARCHIVE_STOPPED, 20 * SECOND));
    assert_int_equal(archive_phase(s->archive), ARCHIVE_STREAMING);
    close_world(&w);
}

/* A process that stored nothing goes down. Its stream is closed, and its next process starts before the store lists
 * that. */
static void a_stream_that_was_closed_and_is_not_listed_yet_is_found(void **state) {
    (void)state;
    for (int64_t list_lag_us = 0; list_lag_us <= 60 * SECOND; list_lag_us += 30 * SECOND) {
        struct world w;
        struct site *a, *b;
        open_world(&w, 1);
        set_faults(&w, 0, list_lag_us);
        start_two(&w, &a, &b);
        run(&w, 20 * SECOND);
        suspend(&w, 0);
        struct site *second = restart_with_disk(&w, 2, a);
        assert_true(reaches(&w, second, ARCHIVE_STREAMING, 30 * SECOND));
        write_key(second, 2, "on the disk alone");
        suspend(&w, 2);
        assert_true(learns_that_it_is_closed(&w, b, second->id, true, true, 10 * SECOND));
        struct site *third = restart_with_disk(&w, 3, second);
        assert_true(reaches(&w, third, ARCHIVE_STREAMING, 30 * SECOND));
        assert_int_equal(third->closed, 1);
        assert_false(has(third, 2, "on the disk alone"));
        w.sites[0] = a;
        w.sites[2] = second;
        close_world(&w);
    }
}

/* Node b lists the stream of a, to close it, and is then suspended. Meanwhile a goes on, and its older segments are
 * deleted. So when b wakes up, its closing segment lands in a gap of the stream. */
static struct replica_id close_behind_a_living_writer(struct world *w, struct site **a, struct site **b) {
    w->options.settings.rewrite_bytes_min = 1;
    start_two(w, a, b);
    archive_is_closed((*b)->archive, (*a)->id, true, true);
    while ((*b)->archive->tails.step != TAIL_READING && (*b)->archive->tails.step != TAIL_SEARCHING) run(w, 1000);
    suspend(w, 1);
    keep_writing(w, *a, 30);
    run(w, 30 * SECOND);
    w->sites[1] = *b;
    return (*a)->id;
}

static void a_closing_segment_counts_only_at_the_end_of_its_stream(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    open_world(&w, 1);
    struct replica_id id = close_behind_a_living_writer(&w, &a, &b);
    assert_true(learns_that_it_is_closed(&w, b, id, true, true, 10 * SECOND));
    assert_true(has(b, 1, "goes on"));
    write_key(a, 2, "after");
    run(&w, 10 * SECOND);
    assert_int_equal(a->closed, 1);
    close_world(&w);
}

/* The last segment of a dead process may still arrive after its stream was closed twice: by its next process, and by
 * other nodes. It must not find its name free. */
static void the_segment_before_a_closing_one_is_kept(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    char key[LAYOUT_KEY_BYTES];
    uint64_t bytes;
    open_world(&w, 1);
    w.options.settings.rewrite_bytes_min = 1;
    start_two(&w, &a, &b);
    struct replica_id dead = a->id;
    merge(b, a);
    layout_segment_key(key, dead, 0);
    *(strrchr(key, '/') + 1) = 0;
    uint64_t last = count_of(&w, key, &bytes); /* the number of the segment that may still arrive */
    stop(a);
    assert_true(reaches(&w, start(&w, 0, 1), ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(learns_that_it_is_closed(&w, b, dead, true, true, 10 * SECOND));
    for (uint64_t i = 0; i < 4; i++) {
        write_key(b, i, "x");
        archive_save(b->archive);
        run(&w, 10 * SECOND);
    }
    assert_int_equal(count_of(&w, key, &bytes), 2);
    layout_segment_key(key, dead, last);
    struct store_request head = {.op = STORE_HEAD, .key = bytes_str(key)};
    ask(&w, &head);
    nine_hours_of_checkpoints(&w, b);
    *(strrchr(key, '/') + 1) = 0;
    assert_int_equal(count_of(&w, key, &bytes), 1);
    close_world(&w);
}

/* A process was idle for hours and all its segments are in checkpoints. Its stream must still be closed at the right
 * place, so that the process notices. */
static void the_last_segment_of_an_idle_writer_is_kept(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    open_world(&w, 1);
    w.options.settings.rewrite_bytes_min = 1;
    start_two(&w, &a, &b);
    struct replica_id id = a->id;
    merge(b, a);
    nine_hours_of_checkpoints(&w, b);
    assert_true(learns_that_it_is_closed(&w, b, id, true, true, 10 * SECOND));
    write_key(a, 2, "after");
    run(&w, 10 * SECOND);
    assert_int_equal(a->closed, 1);
    close_world(&w);
}

/* ------------------------------------------------------- read before it counts */

/* One node writes, and makes checkpoints until its segments are deleted. Then it dies, before the other one got any
 * of its data. */
static struct replica_id die_after_checkpoints(struct world *w, struct site **lives) {
    w->options.settings.rewrite_percent = 0;
    w->options.part_bytes = 1000000;
    struct site *dies = start(w, 0, 1);
    *lives = start(w, 1, 2);
    archive_alive((*lives)->archive, &dies->id, 1);
    assert_true(reaches(w, dies, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(reaches(w, *lives, ARCHIVE_STREAMING, 10 * SECOND));
    for (int i = 0; i < 4; i++) {
        write_key(dies, 1, "x");
        assert_true(flushes(w, dies, SECOND));
        archive_save(dies->archive);
        run(w, 8 * SECOND);
    }
    struct replica_id id = dies->id;
    stop(dies);
    assert_false(has(*lives, 1, "x"));
    return id;
}

/* The manifests are deleted between the time they are listed and the time they are read. */
static void manifests_that_were_deleted_meanwhile_are_listed_again(void **state) {
    (void)state;
    struct world w;
    struct site *lives, *third;
    open_world(&w, 1);
    struct replica_id id = die_after_checkpoints(&w, &lives);
    third = start(&w, 2, 3);
    assert_true(reaches(&w, third, ARCHIVE_STREAMING, 10 * SECOND));
    while (lives->archive->tails.step != TAIL_MANIFESTS) {
        archive_is_closed(lives->archive, id, true, true);
        run(&w, 1000);
    }
    suspend(&w, 1);
    for (int i = 0; i < 4; i++) {
        write_key(third, 2, "z");
        archive_save(third->archive);
        run(&w, 8 * SECOND);
    }
    w.sites[1] = lives;
    assert_true(learns_that_it_is_closed(&w, lives, id, true, true, 60 * SECOND));
    assert_true(has(lives, 1, "x"));
    close_world(&w);
}

/* Two checkpoints have the data of a dead node, and an object of the newer one is damaged. Living nodes then read the
 * older one, as starting nodes do. */
static void writes_of_the_dead_survive_one_damaged_object(void **state) {
    (void)state;
    struct world w;
    struct site *lives;
    open_world(&w, 1);
    struct replica_id id = die_after_checkpoints(&w, &lives);
    struct store_request list = {.op = STORE_LIST, .key = bytes_str("checkpoint/"), .limit = STORE_PAGE_MAX};
    char key[LAYOUT_KEY_BYTES];
    ask(&w, &list);
    snprintf(key, sizeof key, "%.*s", (int)list.entries[list.count - 1].key.len, (const char *)list.entries[list.count - 1].key.data);
    store_request_fini(&list);
    put(&w, key, "rot");
    assert_true(learns_that_it_is_closed(&w, lives, id, true, true, 30 * SECOND));
    assert_true(has(lives, 1, "x"));
    close_world(&w);
}

/* The stream of a dead process is deleted, so only checkpoints have its data. A node that has dropped this data reads
 * it from there. */
static void collected_streams_are_read_from_checkpoints(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    open_world(&w, 1);
    w.options.settings.rewrite_bytes_min = 1;
    start_two(&w, &a, &b);
    struct replica_id dead = a->id;
    stop(a);
    a = start(&w, 0, 1);
    assert_true(reaches(&w, a, ARCHIVE_STREAMING, 10 * SECOND)); /* closes the stream of the process before, so that it will be deleted */
    merge(b, a);
    stop(a);
    nine_hours_of_checkpoints(&w, b);
    on_closed(b, b->id);
    assert_false(has(b, 1, "streamed"));
    assert_true(learns_that_it_is_closed(&w, b, dead, false, false, 60 * SECOND));
    assert_true(has(b, 1, "streamed"));
    close_world(&w);
}

/* ------------------------------------------------- twice, long, and in between */

/* The node's process has stored data and is suspended. Later processes of this node start elsewhere. */
static struct site *open_world_with_suspended_node(struct world *w) {
    open_world(w, 1);
    struct site *first = start(w, 0, 1);
    assert_true(reaches(w, first, ARCHIVE_STREAMING, 10 * SECOND));
    run(w, 5 * SECOND);
    suspend(w, 0);
    w->options.place = "elsewhere";
    return first;
}

/* A process creates a claim and ends before it was accepted. Its next process starts from the same directory, but
 * must still wait, because the node's first process may be alive. */
static void a_restart_after_an_undecided_claim_waits_as_well(void **state) {
    (void)state;
    struct world w;
    struct site *first = open_world_with_suspended_node(&w);
    struct site *other = NULL;
    for (int starts = 0; starts < 2; starts++) {
        if (other) stop(other);
        other = start(&w, 1, 1);
        assert_false(reaches(&w, other, ARCHIVE_READING, SECOND));
    }
    w.sites[0] = first;
    assert_true(reaches(&w, other, ARCHIVE_STOPPED, 20 * SECOND));
    assert_int_equal(archive_phase(first->archive), ARCHIVE_STREAMING);
    close_world(&w);
}

/* While a process is suspended, another one becomes the node and is restarted. So the first claim of that other
 * process has already been deleted. */
static void a_process_that_was_suspended_during_two_claims_stops(void **state) {
    (void)state;
    struct world w;
    struct site *first = open_world_with_suspended_node(&w);
    for (int starts = 0; starts < 2; starts++) {
        if (w.sites[1]) stop(w.sites[1]);
        assert_true(reaches(&w, start(&w, 1, 1), ARCHIVE_STREAMING, 20 * SECOND));
        run(&w, 10 * SECOND);
    }
    w.sites[0] = first;
    assert_true(reaches(&w, first, ARCHIVE_STOPPED, 30 * SECOND));
    assert_int_equal(archive_phase(w.sites[1]->archive), ARCHIVE_STREAMING);
    close_world(&w);
}

/* A process is suspended for so long that even the closing segment of its stream has been deleted. It must not store
 * segments there when it wakes up. */
static void a_process_that_was_suspended_for_hours_stores_nothing(void **state) {
    (void)state;
    for (int starts = 1; starts <= 2; starts++) {
        struct world w;
        struct site *a, *b;
        uint64_t bytes;
        char key[LAYOUT_KEY_BYTES];
        open_world(&w, 1);
        w.options.settings.rewrite_bytes_min = 1;
        start_two(&w, &a, &b);
        layout_segment_key(key, a->id, 0);
        *(strrchr(key, '/') + 1) = 0;
        run(&w, 5 * SECOND);
        suspend(&w, 0);
        w.options.place = "elsewhere";
        for (int i = 0; i < starts; i++) {
            if (w.sites[2]) stop(w.sites[2]);
            assert_true(reaches(&w, start(&w, 2, 1), ARCHIVE_STREAMING, 20 * SECOND));
            merge(b, w.sites[2]);
            run(&w, 10 * SECOND);
        }
        nine_hours_of_checkpoints(&w, b);
        w.sites[0] = a;
        for (int i = 0; i < 10; i++) {
            write_key(a, 1, "void");
            run(&w, SECOND);
        }
        assert_int_equal(archive_phase(a->archive), ARCHIVE_STOPPED);
        assert_int_equal(count_of(&w, key, &bytes), 0);
        close_world(&w);
    }
}

/* Node b puts a closing segment into a gap of the stream of a, and dies before it notices. A starting node must not
 * take the stream for closed: a goes on until gossip asks to close its stream. */
static void a_closing_segment_in_a_gap_is_ignored_at_the_start(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    open_world(&w, 1);
    struct replica_id id = close_behind_a_living_writer(&w, &a, &b);
    while (b->archive->tails.step != TAIL_CLOSED && b->archive->tails.step != TAIL_IDLE) run(&w, 100);
    assert_int_equal(b->archive->tails.step, TAIL_CLOSED);
    stop(b);
    struct site *c = start(&w, 2, 3);
    assert_true(reaches(&w, c, ARCHIVE_STREAMING, 10 * SECOND));
    assert_false(archive_is_closed(c->archive, id, false, true));
    write_key(a, 2, "after");
    assert_true(flushes(&w, a, 10 * SECOND));
    assert_true(learns_that_it_is_closed(&w, c, id, true, true, 30 * SECOND));
    assert_true(has(c, 2, "after"));
    write_key(a, 4, "and on");
    run(&w, 10 * SECOND);
    assert_int_equal(a->closed, 1);
    close_world(&w);
}

/* Damages or deletes all checkpoint objects under a prefix, except the first `left`. */
static void harm_parts(struct world *w, const char *prefix, size_t left, bool rots) {
    struct store_request list = {.op = STORE_LIST, .key = bytes_str(prefix), .limit = STORE_PAGE_MAX};
    ask(w, &list);
    assert_true(list.count > left);
    for (size_t i = left; i < list.count; i++) {
        struct store_request r = {.op = rots ? STORE_PUT : STORE_DELETE, .key = list.entries[i].key, .body = bytes_str(rots ? "rot" : "")};
        ask(w, &r);
        store_request_fini(&r);
    }
    store_request_fini(&list);
}

/* Only checkpoints have the data of a dead node, and their objects are damaged or deleted. If the older checkpoint
 * still has the data, it is read; otherwise it is lost. The stream can be closed in both cases. */
static void a_stream_is_closed_though_checkpoint_objects_are_missing(void **state) {
    (void)state;
    for (int all = 0; all < 2; all++)
        for (int rots = 0; rots < 2; rots++) {
            struct world w;
            struct site *lives;
            struct bucket_stats before, after;
            open_world(&w, 1);
            struct replica_id id = die_after_checkpoints(&w, &lives);
            harm_parts(&w, "checkpoint/", !all, rots);
            bucket_sim_stats(w.bucket, &before);
            assert_true(learns_that_it_is_closed(&w, lives, id, true, true, 120 * SECOND));
            run(&w, 600 * SECOND);
            bucket_sim_stats(w.bucket, &after);
            assert_int_equal(has(lives, 1, "x"), !all);
            assert_true(after.requests - before.requests < 4000); /* mostly regular checks of claims and of how much segments have grown */
            close_world(&w);
        }
}

/* Nobody alive has read the dead node's data, so all manifests still name the one object with it. That object is
 * missing. */
static void a_stream_is_closed_though_all_manifests_name_a_missing_object(void **state) {
    (void)state;
    for (int rots = 0; rots < 2; rots++) {
        struct world w;
        struct site *lives;
        open_world(&w, 1);
        struct replica_id id = die_after_checkpoints(&w, &lives);
        for (int i = 0; i < 5; i++) { /* the dead node still counts as alive */
            write_key(lives, 2, "y");
            archive_save(lives->archive);
            run(&w, 8 * SECOND);
        }
        harm_parts(&w, "checkpoint/0000000000000001", 0, rots);
        archive_alive(lives->archive, NULL, 0);
        assert_true(learns_that_it_is_closed(&w, lives, id, true, true, 600 * SECOND));
        close_world(&w);
    }
}

/* A stream is being read without success when gossip asks to close it. That must happen soon, not after the long
 * pause that follows a failed attempt. */
static void a_request_to_close_is_not_delayed_by_an_earlier_attempt(void **state) {
    (void)state;
    struct world w;
    struct site *lives;
    open_world(&w, 1);
    struct replica_id id = die_after_checkpoints(&w, &lives);
    harm_parts(&w, "checkpoint/", 0, true);
    while (lives->archive->tails.step != TAIL_PARTS) {
        archive_is_closed(lives->archive, id, false, true);
        run(&w, 1000);
    }
    assert_true(learns_that_it_is_closed(&w, lives, id, true, true, 30 * SECOND));
    close_world(&w);
}

/* A node with data on its disk serves clients while it still reads a slow store. Then it learns that it was declared
 * gone, and starts over. It must read the streams of dead processes that its disk had. */
static void a_node_that_starts_over_while_reading_reads_closed_streams_again(void **state) {
    (void)state;
    for (int step = READ_LISTING_SEGMENTS; step <= READ_SEGMENTS; step++) {
        struct world w;
        struct site *a, *b;
        open_world(&w, 1);
        start_two(&w, &a, &b);
        struct replica_id dead = a->id;
        merge(b, a);
        stop(a);
        assert_true(learns_that_it_is_closed(&w, b, dead, true, true, 60 * SECOND));
        write_key(b, 4, "mine");
        assert_true(flushes(&w, b, 10 * SECOND));
        suspend(&w, 1);
        struct site *again = restart_with_disk(&w, 1, b);
        while (archive_phase(again->archive) != ARCHIVE_STREAMING && (int)again->archive->reader.step != step) run(&w, 100);
        if (archive_phase(again->archive) == ARCHIVE_READING) {
            on_closed(again, again->id);
            assert_false(has(again, 1, "streamed"));
            assert_true(reaches(&w, again, ARCHIVE_STREAMING, 60 * SECOND));
            assert_true(learns_that_it_is_closed(&w, again, dead, false, true, 60 * SECOND));
            assert_true(has(again, 1, "streamed"));
        }
        w.sites[2] = b;
        close_world(&w);
    }
}

/* A starting node reports a stream as closed only when it has read all of it, not when it has seen the closing
 * segment. */
static void a_stream_counts_as_closed_only_after_it_was_read(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    open_world(&w, 1);
    w.options.settings.rewrite_percent = 0;
    start_two(&w, &a, &b);
    struct replica_id dead = a->id;
    write_key(b, 4, "mine");
    assert_true(flushes(&w, b, 10 * SECOND));
    suspend(&w, 1);
    stop(a);
    struct site *c = start(&w, 2, 3);
    assert_true(reaches(&w, c, ARCHIVE_STREAMING, 10 * SECOND));
    assert_true(learns_that_it_is_closed(&w, c, dead, true, true, 60 * SECOND));
    struct site *again = restart_with_disk(&w, 1, b);
    assert_false(has(again, 1, "streamed"));
    for (int i = 0; i < 100000 && !archive_is_closed(again->archive, dead, false, true); i++) run(&w, 100);
    assert_true(archive_is_closed(again->archive, dead, false, true));
    assert_true(has(again, 1, "streamed"));
    w.sites[3] = b;
    close_world(&w);
}

/* The store is unavailable for hours when a manifest should be created, and the node starts over meanwhile. */
static void a_manifest_from_before_a_node_started_over_is_dropped(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    open_world(&w, 1);
    w.options.settings.rewrite_percent = 0;
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    for (uint64_t k = 0; k < SHARDS; k++) write_key(s, k, "x");
    assert_true(flushes(&w, s, 10 * SECOND));
    archive_save(s->archive);
    while (s->archive->compactor.step != COMPACT_NAMING) run(&w, 100);
    bucket_sim_faults(w.bucket, &(struct bucket_faults){.out = true});
    run(&w, 5 * SECOND);
    on_closed(s, s->id);
    run(&w, 5 * SECOND);
    w.now_us += 4 * 3600 * SECOND;
    set_faults(&w, 0, 0);
    run(&w, 30 * SECOND);
    archive_status(s->archive, w.now_us, &status);
    assert_int_equal(status.checkpoints, 0);
    close_world(&w);
}

/* ------------------------------------------------------------------ slow stores */

static void slow(struct world *w, int64_t list_lag_us) {
    struct bucket_faults faults = {.slow = BUCKET_RATE_ALL, .list_lag_us = list_lag_us};
    bucket_sim_faults(w->bucket, &faults);
}

/* Other nodes keep writing while one starts. It must not try to read everything that they add meanwhile. */
static void a_start_ends_though_others_keep_writing(void **state) {
    (void)state;
    for (int64_t list_lag_us = 0; list_lag_us <= 10 * SECOND; list_lag_us += 10 * SECOND) {
        struct world w;
        open_world(&w, 1);
        w.options.settings.segment_us = SECOND / 2;
        w.options.settings.rewrite_percent = 0;
        for (uint32_t i = 0; i <= NODES; i++) assert_true(reaches(&w, start(&w, i, i + 1), ARCHIVE_STREAMING, 10 * SECOND));
        struct site *late = NULL;
        for (int64_t i = 0; i < 10000 && !(late && archive_phase(late->archive) == ARCHIVE_STREAMING); i++) {
            for (uint32_t k = 0; k <= NODES; k++) write_key(w.sites[k], k, "x");
            run(&w, 20000);
            if (i == 50) slow(&w, list_lag_us);
            if (i == 100) late = start(&w, NODES + 1, 9);
        }
        assert_int_equal(archive_phase(late->archive), ARCHIVE_STREAMING);
        close_world(&w);
    }
}

/* Nodes that keep writing must not delay the work on streams of dead processes. */
static void dead_processes_are_handled_though_others_keep_writing(void **state) {
    (void)state;
    struct world w;
    struct site *dies, *b, *others[3];
    open_world(&w, 1);
    w.options.settings.segment_us = SECOND / 2;
    start_two(&w, &dies, &b);
    struct replica_id dead = dies->id;
    stop(dies);
    for (uint32_t i = 0; i < 3; i++) {
        others[i] = start(&w, i + (i > 0), 5 + i);
        assert_true(reaches(&w, others[i], ARCHIVE_STREAMING, 10 * SECOND));
    }
    slow(&w, 0);
    bool closed = false;
    for (int i = 0; i < 1000 && !closed; i++) {
        for (uint32_t k = 0; k < 3; k++) write_key(others[k], k, "y");
        run(&w, 200000);
        closed = i > 100 && archive_is_closed(b->archive, dead, true, true);
    }
    assert_true(closed);
    close_world(&w);
}

/* A node's own segments are listed late. It must not conclude that the store has lost them. */
static void segments_that_are_listed_late_do_not_count_as_lost(void **state) {
    (void)state;
    struct world w;
    struct archive_status status;
    open_world(&w, 1);
    w.options.settings.rewrite_percent = 0;
    set_faults(&w, 0, 20 * SECOND);
    struct site *s = start(&w, 0, 1);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 10 * SECOND));
    keep_writing(&w, s, 9);
    run(&w, 10 * SECOND);
    archive_status(s->archive, w.now_us, &status);
    assert_int_equal(status.checkpoints, 0);
    close_world(&w);
}

static void a_stop_does_not_wait_until_all_past_streams_are_closed(void **state) {
    (void)state;
    struct world w;
    struct site *a, *b;
    open_world(&w, 1);
    start_two(&w, &a, &b);
    for (uint64_t i = 100; i < 400; i++) assert_false(archive_is_closed(b->archive, (struct replica_id){b->id.node, i}, true, false));
    assert_true(flushes(&w, b, SECOND));
    close_world(&w);
}

static void retire(struct site *by, struct replica_id id, uint64_t step, uint32_t keep) {
    struct retired retired = {0};
    uint32_t past;
    assert_int_equal(replicas_intern(by->replicas, (struct replica_id){PAST_NODE, 1}, &past), STATUS_OK);
    vclock_raise(&retired.points, replicas_find(by->replicas, id), 1);
    past_take_step(by->replicas, dot_make(past, step), &retired, keep);
    retired_fini(&retired);
    for (uint32_t s = 0; s < SHARDS; s++) {
        shard_lock(by->shards[s]);
        shard_take_step(by->shards[s], dot_make(past, step));
        shard_unlock(by->shards[s]);
    }
}

/* They are in their writer's stream, or in a checkpoint from before or after the step. */
static void a_node_that_starts_over_gets_the_writes_of_retired_replicas(void **state) {
    (void)state;
    for (int way = 0; way < 3; way++) {
        struct world w;
        struct site *a, *b;
        open_world(&w, 1);
        start_two(&w, &a, &b);
        struct replica_id dead = a->id;
        stop(a);
        assert_true(learns_that_it_is_closed(&w, b, dead, true, true, 10 * SECOND));
        if (way == 1) archive_save(b->archive);
        run(&w, 30 * SECOND);
        retire(b, dead, 1, 64);
        if (way == 2) archive_save(b->archive);
        run(&w, 30 * SECOND);
        on_closed(b, b->id);
        for (int i = 0; i < 300 && archive_owes(b->archive); i++) run(&w, SECOND / 10);
        assert_false(archive_owes(b->archive));
        assert_true(has(b, 1, "streamed"));
        close_world(&w);
    }
}

/* The writer has no stream, so no manifest names it. A peer has stored its write in an image. */
static void an_image_from_before_the_history_brings_no_deleted_key_back(void **state) {
    (void)state;
    struct world w, elsewhere;
    struct site *a, *b;
    struct buf table = {0};
    open_world(&w, 1);
    open_world(&elsewhere, 2);
    start_two(&w, &a, &b);
    struct site *writer = start(&elsewhere, 0, 3);
    write_key(writer, 0, "deleted");
    merge(a, writer);
    archive_owe(a->archive, 0);
    assert_true(flushes(&w, a, 10 * SECOND));
    merge(b, a);
    struct replica_id peer = a->id;
    stop(a);
    shard_lock(b->shards[0]);
    assert_true(shard_delete(b->shards[0], shard_ref(b->shards[0], bytes_str("k0")), now_of(&w).wall_ms));
    shard_unlock(b->shards[0]);
    archive_dirty(b->archive, 0);
    run(&w, 30 * SECOND);
    archive_save(b->archive);
    run(&w, 60 * SECOND);
    retire(b, writer->id, (uint64_t)now_of(&w).wall_ms, 2);
    retire(b, peer, (uint64_t)now_of(&w).wall_ms + 1, 2);
    past_append(b->replicas, &table);
    archive_members(b->archive, buf_bytes(&table));
    archive_save(b->archive);
    run(&w, 60 * SECOND);
    struct site *next = start(&w, 0, 4);
    assert_true(reaches(&w, next, ARCHIVE_STREAMING, 20 * SECOND));
    assert_true(has(next, 1, "streamed"));
    assert_false(has(next, 0, "deleted"));
    buf_fini(&table);
    close_world(&elsewhere);
    close_world(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_image_from_before_the_history_brings_no_deleted_key_back),
        cmocka_unit_test(a_stop_does_not_wait_until_all_past_streams_are_closed),
        cmocka_unit_test(a_node_that_starts_over_gets_the_writes_of_retired_replicas),
        cmocka_unit_test(second_process_of_a_node_stops), cmocka_unit_test(two_copies_of_one_process_do_not_both_stream),
        cmocka_unit_test(data_from_the_disk_is_not_stored_before_the_cluster_could_reject_it), cmocka_unit_test(a_node_that_starts_over_reads_closed_streams_again),
        cmocka_unit_test(a_node_whose_stream_was_closed_while_it_was_down_starts_over),
        cmocka_unit_test(a_node_that_starts_over_retires_no_replica_while_streams_wait_to_be_read),
        cmocka_unit_test(a_closed_stream_is_found_hours_later), cmocka_unit_test(a_stream_that_was_closed_and_deleted_counts_as_closed),
        cmocka_unit_test(a_node_that_starts_over_during_a_step_stores_all_later_writes),
        cmocka_unit_test(a_checkpoint_from_before_a_node_started_over_gets_no_manifest), cmocka_unit_test(asking_about_a_stream_does_not_close_it),
        cmocka_unit_test(closing_segments_that_cannot_be_found_are_given_up), cmocka_unit_test(a_claim_with_an_outdated_number_does_not_count),
        cmocka_unit_test(objects_that_lead_to_the_newest_one_are_kept), cmocka_unit_test(a_stream_that_was_closed_and_is_not_listed_yet_is_found),
        cmocka_unit_test(a_closing_segment_counts_only_at_the_end_of_its_stream), cmocka_unit_test(the_segment_before_a_closing_one_is_kept),
        cmocka_unit_test(the_last_segment_of_an_idle_writer_is_kept), cmocka_unit_test(manifests_that_were_deleted_meanwhile_are_listed_again),
        cmocka_unit_test(writes_of_the_dead_survive_one_damaged_object), cmocka_unit_test(collected_streams_are_read_from_checkpoints),
        cmocka_unit_test(a_restart_after_an_undecided_claim_waits_as_well),
        cmocka_unit_test(a_process_that_was_suspended_during_two_claims_stops), cmocka_unit_test(a_process_that_was_suspended_for_hours_stores_nothing),
        cmocka_unit_test(a_closing_segment_in_a_gap_is_ignored_at_the_start), cmocka_unit_test(a_stream_is_closed_though_checkpoint_objects_are_missing),
        cmocka_unit_test(a_stream_is_closed_though_all_manifests_name_a_missing_object), cmocka_unit_test(a_request_to_close_is_not_delayed_by_an_earlier_attempt),
        cmocka_unit_test(a_node_that_starts_over_while_reading_reads_closed_streams_again), cmocka_unit_test(a_stream_counts_as_closed_only_after_it_was_read),
        cmocka_unit_test(a_manifest_from_before_a_node_started_over_is_dropped), cmocka_unit_test(a_start_ends_though_others_keep_writing),
        cmocka_unit_test(dead_processes_are_handled_though_others_keep_writing), cmocka_unit_test(segments_that_are_listed_late_do_not_count_as_lost)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
