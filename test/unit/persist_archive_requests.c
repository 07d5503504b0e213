/* Tests which requests an archive sends to the store and when, what it logs and what it counts. archive_story.h explains the texts. */
#define _GNU_SOURCE /* FNM_EXTMATCH */
#include <endian.h>

#include "persist/archive/state.h"
#include "persist/crc32c.h"
#include "test/unit/archive_story.h"

#define CLAIMS "* @(claim|verdict)/*"
#define WRITES "@(CREATE|DELETE) @(segment|checkpoint|manifest)/*"
#define OBJECTS "@(CREATE|DELETE|GET|PEEK) @(segment|checkpoint|manifest)/*"
#define DELETIONS "DELETE @(segment|checkpoint|manifest)/*"

/* Passes time until the archive has read the store, and is about to look for growth. */
static void boot_and_read(void) {
    boot();
    while (archive_phase(me->archive) < ARCHIVE_STREAMING && pass_until(0, "*")) answer(&own);
}

static void boot_until_checkpoint(void) {
    world.options.settings.allows_loss = true;
    script.shown = "";
    boot();
    until("CREATE checkpoint*");
}

static void restore_and_pass(uint64_t manifest, int64_t until_ms) {
    script.shown = "";
    restore(manifest, until_ms);
    boot_and_pass(0);
}

/* Copies segment/2-1/0, for tests in which only the number and the size of segments count. */
static void put_twin(uint64_t number) {
    char key[LAYOUT_KEY_BYTES];
    layout_segment_key(key, (struct replica_id){2, 1}, number);
    put_thing(bytes_str(key), buf_bytes(&thing("segment/2-1/0")->bytes));
}

static void write_and_pass(uint64_t key, int64_t us) {
    write_key(me, key, "v");
    pass(us);
}

/* Writes a value that does not compress. */
static void write_bytes(uint64_t key, size_t len) {
    static char value[100000];
    for (size_t i = 0; i < len; i++) value[i] = (char)(1 + rng_below(&world.rng, 255));
    value[len] = 0;
    write_key(me, key, value);
}

static void capture(uint32_t shard) {
    shard_lock(me->shards[shard]);
    archive_capture(me->archive, shard);
    shard_unlock(me->shards[shard]);
}

static void save_and_pass(int64_t us) {
    archive_save(me->archive);
    pass(us);
}

static void start_over(void) { on_closed(me, me->id); }

static void on_checked(void *arg) {
    (void)arg;
    tell("disk checked");
}

/* Asks once a second whether a stream is closed, as gossip does. Returns the last answer. */
static bool is_closed_after(struct site *s, bool close, bool for_good, int seconds) {
    for (int i = 0; !archive_is_closed(me->archive, s->id, close, for_good) && i < seconds; i++) pass(i + 1 < seconds ? SECOND : 0);
    return archive_is_closed(me->archive, s->id, close, for_good);
}

/* --------------------------------------------------------------- the store */

STORY(a_first_start_probes_claims_and_reads) {
    script.shown = "*";
    world.options.disk_data_checked = on_checked;
    boot();
    assert_true(archive_owes(me->archive));
    assert_false(archive_is_flushed(me->archive));
    pass(2 * SECOND);
    EXPECT("CREATE probe; CREATE probe; GET probe; DELETE probe; LIST claim/1/; HEAD claim/1/1; GET claim/1/0; GET verdict/1/0; CREATE claim/1/1 (here); "
           "LIST claim/1/; HEAD claim/1/2; CREATE verdict/1/1 (taken); LIST segment/1-; disk checked; LIST segment/; LIST manifest/; HEAD manifest/1; "
           "LIST segment/; LIST manifest/; HEAD manifest/1; @1; HEAD claim/1/2; @2; HEAD claim/1/2");
    assert_false(archive_owes(me->archive));
    assert_true(archive_is_flushed(me->archive));
}

STORY(a_probe_that_fails_is_repeated_after_a_second) {
    script.shown = "CREATE probe";
    script.refusal = STATUS_ERR_BUSY;
    boot_and_pass(1500 * MS);
    EXPECT("CREATE probe; @1; CREATE probe; [probing the store]");
    script.refusal = STATUS_OK;
    fail_requests("* probe", STORE_REFUSED);
    pass(2 * SECOND);
    EXPECT("@2; CREATE probe; log 'the object store cannot be used yet: refused, sorry'; @3; CREATE probe; failures+2; [probing the store]");
    assert_string_equal(status_now().why, "the object store cannot be used yet: refused, sorry");
    script.shown = "";
    pass(9 * SECOND);
    EXPECT("@12; log 'the object store cannot be used yet: refused, sorry'; failures+9; [probing the store]");
    script.failing = NULL;
    pass(SECOND);
    EXPECT("");
}

STORY(a_store_without_conditions_is_refused_with_advice) {
    fail_requests("CREATE *", STORE_UNCONDITIONAL);
    boot_and_pass(0);
    EXPECT("log 'the object store has no conditional writes (If-None-Match): two nodes could overwrite each other's manifests. If only one node will ever "
           "use it, set object-store-unconditional yes'; [stopped]");
    assert_false(archive_owes(me->archive));
    assert_true(archive_is_flushed(me->archive));
    assert_int_equal(archive_stored(me->archive, 0), UINT64_MAX);
}

STORY(without_conditions_a_name_is_checked_before_it_is_used) {
    world.options.unconditional = true;
    boot_quietly();
    write_and_pass(0, 0);
    EXPECT("HEAD segment/1-9/0; PUT segment/1-9/0 (1 0 0); segments+1");
    put_segment(me, 1, CLOSED);
    write_key(me, 0, "v");
    until("PEEK *");
    remove_things("segment/1-9/1");
    pass(0);
    EXPECT("@2.5; HEAD segment/1-9/1; PEEK segment/1-9/1; HEAD segment/1-9/1; PUT segment/1-9/1 (2 0 0); segments+1; compared+1");
}

STORY(waits_between_failed_requests_double_up_to_five_seconds) {
    boot_quietly();
    fail_requests("LIST segment/", STORE_TRANSIENT);
    save_and_pass(32 * SECOND);
    EXPECT("LIST segment/; log 'segment/: failed for now, sorry'; @0.06; LIST segment/; @0.17; LIST segment/; @0.38; LIST segment/; @0.79; LIST segment/; "
           "@1.6; LIST segment/; @3.21; LIST segment/; @6.42; LIST segment/; @11.43; LIST segment/; log 'segment/: failed for now, sorry'; @16.44; "
           "LIST segment/; @21.45; LIST segment/; log 'segment/: failed for now, sorry'; @26.46; LIST segment/; @31.47; LIST segment/; "
           "log 'segment/: failed for now, sorry'; failures+13");
    script.failing = NULL;
    pass(5 * SECOND);
    skip_story();
    script.failing = "LIST segment/";
    save_and_pass(100 * MS);
    EXPECT("@37; LIST segment/; @37.06; LIST segment/; failures+2");
    script.failure = STORE_REFUSED;
    pass(6 * SECOND);
    EXPECT("@37.17; LIST segment/; @42.18; LIST segment/; log 'segment/: refused, sorry'; failures+2");
}

STORY(a_busy_store_is_asked_again_and_an_invalid_request_stops_the_archive) {
    boot_quietly();
    script.refusal = STATUS_ERR_BUSY;
    save_and_pass(250 * MS);
    EXPECT("LIST segment/; @0.1; LIST segment/; @0.2; LIST segment/");
    script.refusal = STATUS_ERR_INVALID;
    suspend(SECOND);
    pass(SECOND);
    EXPECT("@1.25; LIST segment/; log 'segment/ cannot be requested: invalid value'; [stopped]");
}

STORY(an_object_that_the_store_cannot_take_is_sent_again) {
    boot_quietly();
    fail_requests("CREATE *", STORE_TOO_LARGE);
    write_and_pass(0, 0);
    EXPECT("CREATE segment/1-9/0 (1 0 0); log 'segment/1-9/0: larger than the limit, sorry'; failures+1");
    assert_int_equal(status_now().failing_uploads, 1);
    script.failing = NULL;
    pass(10 * SECOND);
    assert_int_equal(status_now().segments, 1);
    assert_int_equal(status_now().failing_uploads, 0);
    skip_story();
}

STORY(a_node_that_serves_outlasts_a_501_for_its_probe) {
    fail_requests("CREATE *", STORE_UNCONDITIONAL);
    boot();
    archive_serves(me->archive);
    pass(SECOND);
    script.failing = NULL;
    pass(5 * SECOND);
    assert_int_equal(status_now().phase, ARCHIVE_STREAMING);
    skip_story();
}

STORY(an_unreadable_segment_is_no_sign_of_a_second_process) {
    boot_quietly();
    put_segment(me, 0, 0);
    damage_head("segment/1-9/0");
    write_and_pass(0, SECOND);
    remove_things("segment/*");
    pass(10 * SECOND);
    assert_true(status_now().phase == ARCHIVE_STREAMING && status_now().segments);
    skip_story();
}

STORY(an_own_stream_is_not_closed_while_its_last_segment_is_withheld) {
    put_segments(process(1, 1), 0, 1);
    fail_requests("GET segment/*", STORE_MISSING);
    boot_and_pass(2 * SECOND);
    assert_true(status_now().lacks_object && !status_now().closed);
    script.failing = NULL;
    pass(5 * SECOND);
    assert_true(status_now().phase == ARCHIVE_STREAMING && status_now().closed);
    skip_story();
}

STORY(a_start_waits_only_for_objects_whose_writes_are_nowhere_else) {
    static const struct {
        const char *missing;
        bool waits;
    } cases[] = {{"GET manifest/3", false}, {"GET checkpoint/2-1/3/0", false}, {"GET manifest/*", true}, {"GET checkpoint/*", true}, {"@(GET|PEEK) segment/2-1/2", true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++, next_story()) {
        struct site *peer = process(2, 1);
        for (uint64_t n = 0; n < 3; n++) {
            if (n) put_checkpoint(peer, n + 1);
            put_segments(peer, n, n + 1);
        }
        remove_things("segment/2-1/0");
        fail_requests(cases[i].missing, STORE_MISSING);
        script.shown = "";
        boot_and_pass(5 * SECOND);
        assert_int_equal(status_now().lacks_object, cases[i].waits);
        assert_int_equal(status_now().phase, cases[i].waits ? ARCHIVE_READING : ARCHIVE_STREAMING);
        script.failing = NULL;
        pass(10 * SECOND);
        assert_int_equal(status_now().phase, ARCHIVE_STREAMING);
        assert_same_data(peer, me);
        skip_story();
    }
}

STORY(an_own_object_is_known_by_its_nonce) {
    boot_quietly();
    write_key(me, 0, "v");
    until("CREATE segment*");
    carry_out(&own, own.asked.first);
    pass(0);
    EXPECT("CREATE segment/1-9/0 (1 0 0); PEEK segment/1-9/0; segments+1; compared+1");
}

STORY(lists_are_read_page_by_page) {
    struct site *peer = process(2, 1);
    char key[LAYOUT_KEY_BYTES + 1];
    put_segments(peer, 0, 10);
    snprintf(key, sizeof key, "segment/%0*d", LAYOUT_KEY_BYTES - 8, 0);
    put_stray(key);
    put_stray("segment/0");
    put_stray("segment/z");
    put_stray("manifest/z");
    script.page = 5;
    boot();
    until("GET segment/2-1/0");
    assert_int_equal(status_now().to_read, 10);
    pass(0);
    EXPECT("LIST segment/1-; LIST segment/; LIST segment/; LIST segment/; HEAD segment/2-1/10; LIST manifest/; HEAD manifest/1; GET segment/2-1/0 & "
           "GET segment/2-1/1 & GET segment/2-1/2 & GET segment/2-1/3 & GET segment/2-1/4 & GET segment/2-1/5 & GET segment/2-1/6 & GET segment/2-1/7; "
           "GET segment/2-1/8 & GET segment/2-1/9; LIST segment/; LIST segment/; LIST segment/; LIST manifest/; HEAD manifest/1; read_objects+10; "
           "read_messages+10");
    assert_int_equal(status_now().to_read, 0);
    assert_same_data(me, peer);
}

STORY(the_ends_of_streams_are_found_by_doubling_and_halving) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    put_segments(peer, 0, 1);
    for (uint64_t i = 1; i < 6; i++) put_segment(peer, i, WRITE)->unlisted = true;
    put_segments(third, 0, 2);
    put_segment(third, 2, WRITE)->unlisted = true;
    script.shown = "@(HEAD|GET) segment*";
    boot_and_pass(0);
    EXPECT("HEAD segment/2-1/1 & HEAD segment/3-1/2; HEAD segment/2-1/3 & HEAD segment/3-1/4; HEAD segment/2-1/7 & HEAD segment/3-1/3; HEAD segment/2-1/5; "
           "HEAD segment/2-1/6; HEAD segment/2-1/1 & HEAD segment/2-1/2 & HEAD segment/2-1/3 & HEAD segment/2-1/4 & HEAD segment/2-1/5 & "
           "HEAD segment/3-1/2; GET segment/2-1/0 & GET segment/2-1/1 & GET segment/2-1/2 & GET segment/2-1/3 & GET segment/2-1/4 & GET segment/2-1/5 & "
           "GET segment/3-1/0 & GET segment/3-1/1; GET segment/3-1/2; read_objects+9; read_messages+9");
}

STORY(the_ends_of_many_streams_are_looked_for) {
    struct site *peer = process(2, 1);
    for (peer->id.node = 2; peer->id.node < 34; peer->id.node++) {
        put_segment(peer, 0, 0);
        put_segment(peer, 1, 0)->unlisted = true;
    }
    script.shown = "";
    boot_and_pass(0);
    EXPECT("read_objects+64");
}

/* ------------------------------------------------------------------ claims */

STORY(a_restart_in_the_same_place_does_not_wait_and_deletes_old_claims) {
    put_claim(OBJECT_CLAIM, 1, "here");
    put_claim(OBJECT_VERDICT, 1, "taken");
    put_claim(OBJECT_CLAIM, 2, "there");
    put_claim(OBJECT_VERDICT, 2, "refused");
    put_stray("claim/0000000000000001/z");
    script.shown = CLAIMS;
    script.listed_late = "CREATE claim*";
    boot_and_pass(1500 * MS);
    EXPECT("LIST claim/1/; HEAD claim/1/3; GET claim/1/2; GET verdict/1/2; GET claim/1/1; GET verdict/1/1; CREATE claim/1/3 (here); LIST claim/1/; "
           "HEAD claim/1/3; HEAD claim/1/5; HEAD claim/1/4; HEAD claim/1/3; CREATE verdict/1/3 (taken); DELETE verdict/1/0; @1; HEAD claim/1/4; LIST claim/1/");
    thing("claim/1/3")->unlisted = false;
    pass(10 * SECOND);
    EXPECT("@2; HEAD claim/1/4; LIST claim/1/; DELETE verdict/1/1 & DELETE claim/1/1 & DELETE verdict/1/2 & DELETE claim/1/2; @3; HEAD claim/1/4; @4; "
           "HEAD claim/1/4; @5; HEAD claim/1/4; @6; HEAD claim/1/4; @7; HEAD claim/1/4; @8; HEAD claim/1/4; @9; HEAD claim/1/4; @10; HEAD claim/1/4; "
           "HEAD claim/1/3; @11; HEAD claim/1/4");
}

STORY(a_start_in_another_place_waits_four_seconds) {
    put_claim(OBJECT_CLAIM, 1, "there");
    put_claim(OBJECT_VERDICT, 1, "taken");
    script.shown = CLAIMS;
    boot_and_pass(300 * MS);
    EXPECT("LIST claim/1/; HEAD claim/1/2; GET claim/1/1; GET verdict/1/1; CREATE claim/1/2 (here); LIST claim/1/; HEAD claim/1/3; "
           "log 'node 1 was last claimed from elsewhere: waiting to see whether that process is still running'; "
           "[making sure that no other process is this node]");
    pass(5 * SECOND);
    EXPECT("@4; HEAD verdict/1/0; CREATE verdict/1/2 (taken); @5; HEAD claim/1/3; LIST claim/1/; DELETE verdict/1/1 & DELETE claim/1/1");
}

STORY(a_process_that_is_refused_stops) {
    put_claim(OBJECT_CLAIM, 1, "there");
    boot_and_pass(SECOND);
    skip_story();
    put_claim(OBJECT_VERDICT, 2, "refused");
    script.shown = CLAIMS;
    pass(5 * SECOND);
    EXPECT("@4; HEAD verdict/1/0; CREATE verdict/1/2 (taken); PEEK verdict/1/2; GET verdict/1/2; "
           "log 'another process is node 1: give this one a directory and a node-id of its own'; compared+1; [stopped]");
}

STORY(a_claim_whose_number_was_taken_or_passed_is_made_again) {
    script.shown = "@(CREATE|LIST|DELETE) @(claim|verdict)*";
    boot();
    until("CREATE claim/1/1");
    put_claim(OBJECT_CLAIM, 1, "there");
    until("CREATE claim/1/2");
    put_claim(OBJECT_CLAIM, 3, "there");
    pass(5 * SECOND);
    EXPECT("LIST claim/1/; CREATE claim/1/1 (here); LIST claim/1/; CREATE claim/1/2 (here); LIST claim/1/; LIST claim/1/; CREATE claim/1/4 (here); "
           "LIST claim/1/; log 'node 1 was last claimed from elsewhere: waiting to see whether that process is still running'; @4; "
           "CREATE verdict/1/4 (taken); @5; LIST claim/1/; DELETE verdict/1/1 & DELETE claim/1/1 & DELETE verdict/1/2 & DELETE claim/1/2 & "
           "DELETE verdict/1/3 & DELETE claim/1/3; compared+1");
}

STORY(a_claim_that_cannot_be_found_stops_the_start) {
    put_claim(OBJECT_CLAIM, 1, "there")->unlisted = true;
    fail_requests("HEAD *", STORE_MISSING);
    boot_and_pass(0);
    EXPECT("log 'claim/1/1 exists, but the store does not list it: delete the claims and verdicts of node 1'; compared+1; [stopped]");
}

STORY(later_claims_are_refused_until_one_was_taken) {
    boot_quietly();
    script.shown = CLAIMS;
    put_claim(OBJECT_CLAIM, 2, "there");
    put_claim(OBJECT_CLAIM, 3, "there");
    put_claim(OBJECT_VERDICT, 3, "refused");
    pass(3 * SECOND);
    EXPECT("@1; HEAD claim/1/2; CREATE verdict/1/2 (refused); log 'another process that claims to be this node was refused'; @2; HEAD claim/1/3; "
           "CREATE verdict/1/3 (refused); PEEK verdict/1/3; GET verdict/1/3; @3; HEAD claim/1/4; compared+1");
    put_claim(OBJECT_CLAIM, 4, "there");
    put_claim(OBJECT_VERDICT, 4, "taken");
    pass(3 * SECOND);
    EXPECT("@4; HEAD claim/1/4; CREATE verdict/1/4 (refused); PEEK verdict/1/4; GET verdict/1/4; "
           "log 'another process has become node 1 while this one did not answer'; compared+1; [stopped]");
}

STORY(each_refused_claim_is_logged) {
    boot_quietly();
    script.shown = CLAIMS;
    put_claim(OBJECT_CLAIM, 2, "there");
    put_claim(OBJECT_CLAIM, 3, "there");
    pass(3 * SECOND);
    EXPECT("@1; HEAD claim/1/2; CREATE verdict/1/2 (refused); log 'another process that claims to be this node was refused'; "
           "@2; HEAD claim/1/3; CREATE verdict/1/3 (refused); log 'another process that claims to be this node was refused'; "
           "@3; HEAD claim/1/4");
}

STORY(a_process_looks_for_its_own_claim_after_a_pause) {
    boot_quietly();
    script.shown = CLAIMS;
    suspend(4 * SECOND);
    pass(SECOND);
    EXPECT("@4; HEAD claim/1/2; HEAD claim/1/1; @5; HEAD claim/1/2");
    thing("claim/1/1")->only_listed = true;
    suspend(4 * SECOND);
    pass(SECOND);
    EXPECT("@9; HEAD claim/1/2; HEAD claim/1/1; LIST claim/1/; HEAD claim/1/2; @10; HEAD claim/1/2");
    put_claim(OBJECT_CLAIM, 5, "there");
    suspend(3 * HOUR);
    script.shown = "*";
    write_and_pass(0, SECOND);
    EXPECT("@10810; HEAD claim/1/2; HEAD claim/1/1; LIST claim/1/; HEAD claim/1/6; log 'another process has become node 1 while this one did not answer'; "
           "[stopped]");
}

STORY(old_claims_are_deleted_though_requests_fail) {
    put_claim(OBJECT_CLAIM, 1, "here");
    put_claim(OBJECT_VERDICT, 1, "taken");
    boot_quietly();
    script.shown = "DELETE *";
    fail_requests("DELETE claim*", STORE_TRANSIENT);
    pass(SECOND);
    script.failing = NULL;
    pass(SECOND);
    EXPECT("@1; DELETE verdict/1/1 & DELETE claim/1/1; log 'claim/1/1: failed for now, sorry'; @1.06; DELETE claim/1/1; failures+1");
}

/* ----------------------------------------------------------------- reading */

STORY(a_start_reads_the_newest_checkpoint_and_the_segments) {
    struct site *peer = process(2, 1);
    put_checkpoint(peer, 1);
    put_segments(peer, 0, 1);
    write_key(peer, 1, "v");
    put_checkpoint(peer, 2);
    remove_things("segment/*");
    put_segment(peer, 1, WRITE | MEMBERS);
    world.options.members_read = on_members;
    boot_and_pass(30 * SECOND);
    EXPECT("LIST segment/1-; LIST segment/; HEAD segment/2-1/2; LIST manifest/; HEAD manifest/3; GET manifest/2; members of manifest; "
           "GET checkpoint/2-1/2/0; GET segment/2-1/1; members of segment; LIST segment/; LIST manifest/; HEAD manifest/3; read_objects+3; "
           "read_images+3; read_messages+1; knows manifest 2");
    assert_int_equal(status_now().read_bytes, thing("manifest/2")->bytes.len + thing("checkpoint/2-1/2/0")->bytes.len + thing("segment/2-1/1")->bytes.len);
    assert_same_data(me, peer);
}

STORY(a_start_leaves_out_what_the_disk_has) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    write_key(third, 2, "v");
    merge(peer, third);
    put_checkpoint(peer, 1);
    put_segments(peer, 0, 5);
    merge(me, peer);
    put_segments(peer, 5, 7);
    put_segment(peer, 7, WRITE | LONG_HEAD);
    put_stray("segment/0");
    put_stray("segment/z");
    script.shown = OBJECTS;
    boot_and_pass(30 * SECOND);
    EXPECT("GET manifest/1; PEEK segment/2-1/7; PEEK segment/2-1/7; PEEK segment/2-1/3; PEEK segment/2-1/5; PEEK segment/2-1/4; GET segment/2-1/5 & "
           "GET segment/2-1/6 & GET segment/2-1/7; read_objects+4; read_messages+3; knows manifest 1");
}

STORY(data_that_a_start_has_read_is_not_stored_again) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    write_key(third, 2, "v");
    put_checkpoint(third, 1);
    write_key(third, 0, "v");
    merge(peer, third);
    put_segment(peer, 0, IMAGE);
    boot_quietly();
    assert_false(archive_owes(me->archive));
    pass(30 * SECOND);
    EXPECT("");
}

STORY(the_search_follows_segments_with_images) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    put_segment(peer, 0, WRITE | IMAGE);
    put_segments(peer, 1, 2);
    merge(me, peer);
    put_segment(peer, 2, 0);
    write_key(third, 0, "v");
    merge(peer, third);
    put_segment(peer, 3, IMAGE);
    put_segment(peer, 4, 0);
    put_segment(peer, 5, 0);
    script.shown = OBJECTS;
    boot_and_pass(0);
    EXPECT("PEEK segment/2-1/5; PEEK segment/2-1/3; PEEK segment/2-1/2; PEEK segment/2-1/0; PEEK segment/2-1/4; PEEK segment/2-1/3; PEEK segment/2-1/3; "
           "GET segment/2-1/3 & GET segment/2-1/4 & GET segment/2-1/5; read_objects+3; read_images+1");
}

STORY(the_search_steps_over_damaged_heads) {
    world.options.settings.allows_loss = true;
    struct site *peer = process(2, 1);
    put_segments(peer, 0, 5);
    merge(me, peer);
    put_segments(peer, 5, 7);
    damage_head("segment/2-1/3");
    thing("segment/2-1/6")->bytes.len = 30;
    script.shown = "@(GET|PEEK) segment*";
    boot_and_read();
    EXPECT("PEEK segment/2-1/6; PEEK segment/2-1/3; PEEK segment/2-1/4; PEEK segment/2-1/5; GET segment/2-1/5 & GET segment/2-1/6; "
           "log 'segment/2-1/6 is damaged and was left out'; log 'segment/2-1/6 is skipped (restore-allow-loss)'; read_objects+2; read_messages+1; read_damaged+1");
}

STORY(a_damaged_checkpoint_is_replaced_by_the_one_before_and_repaired) {
    struct site *peer = process(2, 1);
    for (uint64_t i = 1; i <= 4; i++) put_checkpoint(peer, i);
    damage_body("manifest/4");
    damage_body("checkpoint/2-1/3/0");
    script.shown = OBJECTS;
    boot();
    until("CREATE manifest*");
    EXPECT("GET manifest/4; log 'manifest/4 is damaged and was left out'; GET manifest/3; GET checkpoint/2-1/3/0; GET manifest/2; GET checkpoint/2-1/2/0; "
           "GET manifest/4; CREATE checkpoint/1-9/1/0; GET manifest/4; GET manifest/3; CREATE manifest/5 (parts 1-9/1/0); read_objects+5; read_images+3; "
           "read_damaged+4; knows manifest 5; checkpointing");
}

STORY(each_kind_of_damage_is_named_and_leads_to_a_checkpoint) {
    put_segment(process(2, 1), 0, WRITE | BAD_RECORD);
    boot_until_checkpoint();
    EXPECT("log 'segment/2-1/0 is left out: some records are invalid'; log 'segment/2-1/0 is skipped (restore-allow-loss)'; "
           "segments+1; segment_images+1; read_objects+1; read_messages+1; read_damaged+1; "
           "checkpointing");
    next_story();
    put_segment(process(2, 1), 0, WRITE);
    fail_requests("GET segment*", STORE_TOO_LARGE);
    boot_until_checkpoint();
    EXPECT("log 'segment/2-1/0 is left out: sorry'; log 'segment/2-1/0 is skipped (restore-allow-loss)'; read_damaged+1; checkpointing");
    next_story();
    struct thing *t = put_segment(process(2, 1), 0, WRITE);
    put_thing(bytes_str("segment/0000000000000002-0000000000000001/00000000000000000001"), buf_bytes(&t->bytes));
    boot_until_checkpoint();
    EXPECT("log 'segment/2-1/1 is left out: its head is invalid'; log 'segment/2-1/1 is skipped (restore-allow-loss)'; "
           "read_objects+2; read_messages+1; read_damaged+1; checkpointing");
    next_story();
    put_object("segment/0000000000000002-0000000000000001/00000000000000000000", OBJECT_SEGMENT, bytes_str("?"), bytes_str(""));
    boot_until_checkpoint();
    EXPECT("log 'segment/2-1/0 is left out: its head is invalid'; log 'segment/2-1/0 is skipped (restore-allow-loss)'; read_objects+1; read_damaged+1; checkpointing");
    next_story();
    t = put_checkpoint(process(2, 1), 1);
    put_thing(bytes_str("manifest/00000000000000000002"), buf_bytes(&t->bytes));
    boot_until_checkpoint();
    EXPECT("log 'manifest/2 is left out: its contents are invalid'; read_objects+3; read_images+3; read_damaged+1; knows manifest 1; checkpointing");
    next_story();
    put_object("manifest/00000000000000000001", OBJECT_MANIFEST, bytes_str(""), bytes_str("?"));
    boot_until_checkpoint();
    EXPECT("log 'manifest/1 is left out: its contents are invalid'; read_objects+1; read_damaged+1; checkpointing");
    next_story();
    put_object("manifest/00000000000000000001", OBJECT_CLAIM, bytes_str(""), bytes_str("?"));
    boot_until_checkpoint();
    EXPECT("log 'manifest/1 is damaged and was left out'; read_objects+1; read_damaged+2; checkpointing");
    next_story();
    put_segments(process(2, 1), 0, 2);
    remove_things("segment/2-1/0");
    boot_until_checkpoint();
    EXPECT("log 'segment/2-1/0 is skipped (restore-allow-loss)'; read_objects+1; read_messages+1; read_gaps+1; checkpointing");
    next_story();
    put_segment(process(2, 1), 0, WRITE)->only_listed = true;
    world.options.disk_data_checked = on_checked;
    boot_until_checkpoint();
    EXPECT("disk checked; log 'segment/2-1/0 is skipped (restore-allow-loss)'; "
           "log 'an object is left out: it is missing, and no newer manifest replaces it'; read_damaged+1; read_missing+2; read_again+1; "
           "checkpointing");
}

STORY(foreign_objects_stop_a_start_with_one_line) {
    script.shown = "";
    world.options.keys.tag++;
    put_segments(process(2, 1), 0, 2);
    world.options.keys.tag--;
    boot_and_pass(0);
    EXPECT("log 'segment/2-1/0 belongs to a cluster with another cluster-name or number of shards'; read_objects+2; [stopped]");
    next_story();
    script.shown = "";
    world.options.keys.count = 1;
    put_segments(process(2, 1), 0, 1);
    world.options.keys.count = 0;
    boot_and_pass(0);
    EXPECT("log 'segment/2-1/0 is encrypted, and no key in object-store-key-file decrypts it'; read_objects+1; [stopped]");
    next_story();
    script.shown = "";
    uint8_t *fixed = put_claim(OBJECT_CLAIM, 1, "here")->bytes.data;
    fixed[4] = FORMAT_LEVEL + 1;
    uint32_t crc = htole32(crc32c(0, bytes_of(fixed, OBJECT_FIXED_BYTES - 4)));
    memcpy(fixed + OBJECT_FIXED_BYTES - 4, &crc, 4);
    boot_and_pass(0);
    EXPECT("log 'claim/1/1 was written by a newer version of anneal: it has format level 4, and this release reads levels 1 to 3'; [stopped]");
}

STORY(reading_begins_again_while_newer_manifests_replace_what_vanished) {
    struct site *peer = process(2, 1);
    write_key(peer, 0, "v");
    put_checkpoint(peer, 1);
    script.shown = OBJECTS;
    boot();
    until("GET checkpoint/2-1/1/0");
    remove_things("checkpoint/*");
    put_checkpoint(peer, 2);
    until("GET checkpoint/2-1/2/0");
    remove_things("checkpoint/*");
    put_checkpoint(peer, 3);
    pass(0);
    EXPECT("GET manifest/1; GET checkpoint/2-1/1/0; GET manifest/2; GET checkpoint/2-1/2/0; GET manifest/3; GET checkpoint/2-1/3/0; "
           "read_objects+4; read_images+3; read_missing+2; read_again+2; knows manifest 3");
    next_story();
    put_checkpoint(process(2, 1), 1);
    remove_things("checkpoint/*");
    boot_until_checkpoint();
    EXPECT("log 'an object is left out: it is missing, and no newer manifest replaces it'; read_objects+2; read_damaged+1; read_missing+2; read_again+1; "
           "knows manifest 1; checkpointing");
}

STORY(reading_begins_again_when_a_segment_vanishes_during_the_search) {
    struct site *peer = process(2, 1);
    put_segments(peer, 0, 1);
    merge(me, peer);
    put_segments(peer, 1, 2);
    script.shown = OBJECTS;
    boot();
    until("PEEK *");
    remove_things("segment/*");
    put_checkpoint(peer, 1);
    pass(0);
    EXPECT("PEEK segment/2-1/1; GET manifest/1; GET checkpoint/2-1/1/0; read_objects+2; read_images+3; read_again+1; knows manifest 1");
}

STORY(segments_are_read_twice_if_an_image_may_have_filled_a_gap) {
    world.options.settings.allows_loss = true;
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    put_segments(peer, 0, 1);
    merge(third, peer);
    put_segments(peer, 1, 4);
    put_segment(third, 0, IMAGE);
    remove_things("segment/2-1/[02]");
    script.shown = OBJECTS;
    boot_and_read();
    EXPECT("GET segment/2-1/1 & GET segment/2-1/3 & GET segment/3-1/0; GET segment/2-1/1 & GET segment/2-1/3 & GET segment/3-1/0; "
           "log 'segment/2-1/2 is skipped (restore-allow-loss)'; read_objects+6; read_images+2; read_messages+4; read_gaps+3");
    next_story();
    world.options.settings.allows_loss = true;
    peer = process(2, 1);
    put_checkpoint(peer, 1);
    put_segments(peer, 0, 2);
    remove_things("segment/2-1/0");
    script.shown = OBJECTS;
    boot_and_read();
    EXPECT("GET manifest/1; GET checkpoint/2-1/1/0; GET segment/2-1/1; log 'segment/2-1/0 is skipped (restore-allow-loss)'; "
           "read_objects+3; read_images+3; read_messages+1; read_gaps+1; knows manifest 1");
}

STORY(a_start_closes_the_streams_of_earlier_processes) {
    struct site *first = process(1, 1), *second = process(1, 2), *third = process(1, 3);
    put_segments(first, 0, 1);
    damage_head("segment/1-1/0");
    put_segment(second, 0, IMAGE);
    put_segment(second, 1, CLOSED);
    put_segment(third, 0, WRITE | IMAGE)->unlisted = true;
    put_stray("segment/0000000000000001-z");
    world.options.before = third->id;
    world.options.disk_data_checked = on_checked;
    boot();
    until("LIST segment/");
    EXPECT("LIST segment/1-; HEAD segment/1-1/1 & HEAD segment/1-2/2 & HEAD segment/1-3/0; HEAD segment/1-3/2; HEAD segment/1-3/1; HEAD segment/1-3/0; "
           "GET segment/1-3/0; CREATE segment/1-3/1 (1 0 0, images in 0, closed by next); GET segment/1-2/1; GET segment/1-1/0; "
           "CREATE segment/1-1/1 (all all all, closed by next); disk checked; LIST segment/; closed+2; [reading]");
}

STORY(a_late_segment_moves_the_end_of_an_earlier_process) {
    struct site *first = process(1, 1), *second = process(1, 2);
    put_segments(first, 0, 1);
    put_segments(second, 0, 1);
    script.shown = OBJECTS;
    boot();
    until("CREATE segment/1-1/1");
    put_segments(first, 1, 2);
    pass(0);
    EXPECT("GET segment/1-2/0; CREATE segment/1-2/1 (1 0 0, closed by next); GET segment/1-1/0; CREATE segment/1-1/1 (1 0 0, closed by next); "
           "PEEK segment/1-1/1; GET segment/1-1/1; CREATE segment/1-1/2 (2 0 0, closed by next); GET segment/1-1/0 & GET segment/1-1/1 & "
           "GET segment/1-1/2 & GET segment/1-2/0 & GET segment/1-2/1; closed+2; compared+1; read_objects+5; read_messages+3");
    assert_true(archive_is_closed(me->archive, first->id, false, false));
    assert_false(archive_is_closed(me->archive, first->id, false, true));
}

STORY(a_stream_whose_end_cannot_be_found_stays_open) {
    struct site *first = process(1, 1);
    put_segments(first, 0, 1);
    put_segment(first, 1, WRITE)->unlisted = true;
    fail_requests("HEAD segment*", STORE_MISSING);
    script.shown = OBJECTS;
    boot_and_pass(0);
    EXPECT("GET segment/1-1/0; CREATE segment/1-1/1 (1 0 0, closed by next); PEEK segment/1-1/1; GET segment/1-1/0; "
           "log 'segment/1-1/1 exists, but the store does not list it: that stream stays open'; GET segment/1-1/0; compared+1; read_objects+1; "
           "read_messages+1");
}

STORY(a_node_that_was_given_up_starts_over_once) {
    struct site *first = process(1, 1);
    put_segments(first, 0, 1);
    put_segment(first, 1, CLOSED);
    world.options.before = first->id;
    world.options.disk_data_checked = on_checked;
    script.shown = OBJECTS;
    boot_and_pass(0);
    EXPECT("GET segment/1-1/1; log 'the cluster declared this node gone while it was down: it drops the data on its disk and resyncs'; starts over; "
           "disk checked; GET segment/1-1/0 & GET segment/1-1/1; PEEK segment/1-1/1; read_objects+2; read_messages+1");
    assert_true(archive_is_closed(me->archive, first->id, false, true));
}

STORY(data_that_vanished_from_the_store_during_the_start_is_stored_again) {
    put_segments(process(2, 1), 0, 1);
    put_segments(process(3, 1), 0, 1);
    script.held = "GET segment/3-1/0";
    boot_and_pass(0);
    remove_things("segment/*");
    script.held = NULL;
    skip_story();
    script.shown = WRITES;
    pass(10 * SECOND);
    EXPECT("@10; CREATE segment/1-9/0 (0 0 0, image 0); segments+1; segment_images+1; read_missing+1; read_again+1");
}

/* --------------------------------------------------------------- restoring */

STORY(a_restore_reads_up_to_the_millisecond_and_stores_at_once) {
    struct site *peer = process(2, 1);
    world.options.members_read = on_members;
    put_checkpoint(peer, 1);
    put_segment(peer, 0, WRITE | MEMBERS);
    suspend(MS);
    put_segment(peer, 1, WRITE | MEMBERS);
    put_checkpoint(peer, 2);
    restore(0, 0);
    script.shown = OBJECTS;
    boot_and_pass(0);
    EXPECT("@0.001; GET manifest/2; GET manifest/1; GET manifest/1; members of manifest; GET checkpoint/2-1/1/0; GET segment/2-1/0 & GET segment/2-1/1; "
           "members of segment; CREATE segment/1-9/0 (0 0 0, image 0); segments+1; segment_images+1; read_objects+6; read_images+3; read_messages+1");
}

STORY(a_restore_of_a_manifest_reads_no_segments) {
    struct site *peer = process(2, 1);
    put_segments(peer, 0, 1);
    put_checkpoint(peer, 1);
    put_segments(peer, 1, 2);
    put_checkpoint(peer, 2);
    put_segment(peer, 2, CLOSED);
    restore(1, INT64_MAX);
    script.shown = OBJECTS;
    boot_and_pass(0);
    EXPECT("GET manifest/1; GET manifest/1; GET checkpoint/2-1/1/0; CREATE segment/1-9/0 (0 0 0, image 0); segments+1; segment_images+1; read_objects+3; "
           "read_images+3");
}

STORY(a_restore_of_a_damaged_checkpoint_reads_no_later_writes) {
    struct site *peer = process(2, 1);
    put_checkpoint(peer, 1);
    put_segments(peer, 0, 1);
    damage_body("checkpoint/2-1/1/0");
    restore(1, INT64_MAX);
    boot_quietly();
    assert_false(has(me, 0, "v"));
    assert_int_equal(status_now().read_damaged, 1);
}

STORY(a_restored_node_reads_later_writes_of_the_dead) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    put_segments(peer, 0, 1);
    restore(0, 0);
    boot_and_pass(SECOND);
    write_key(third, 1, "after the restore");
    put_segment(third, 0, 0);
    assert_true(is_closed_after(third, true, true, 1));
    assert_true(has(me, 1, "after the restore"));
}

STORY(a_restore_that_cannot_work_says_why) {
    restore_and_pass(0, INT64_MAX);
    EXPECT("log 'restore-from has no data'; [stopped]");
    next_story();
    put_checkpoint(process(2, 1), 1);
    restore_and_pass(2, INT64_MAX);
    EXPECT("log 'manifest 2 does not exist or cannot be read'; read_objects+3; [stopped]");
    next_story();
    put_segments(process(2, 1), 0, 1);
    put_segments(process(3, 1), 1, 2);
    restore_and_pass(0, 0);
    EXPECT("log 'the store of restore-from no longer has the data of restore-to (object-store-keep sets how long data is kept)'; [stopped]");
    next_story();
    suspend(MS);
    put_segments(process(2, 1), 0, 1);
    put_checkpoint(process(3, 1), 2);
    restore_and_pass(0, 0);
    EXPECT("@0.001; log 'the store of restore-from no longer has the data of restore-to (object-store-keep sets how long data is kept)'; read_objects+1; "
           "[stopped]");
    next_story();
    restore(0, 0);
    put_stray("segment/z");
    boot_and_pass(0);
    EXPECT("LIST segment/; log 'object-store already has objects (segment/z): to restore, choose an empty one with another URL or prefix'; [stopped]");
}

STORY(a_time_before_the_first_manifest_is_restored_from_segments) {
    struct site *peer = process(2, 1);
    put_segments(peer, 0, 2);
    put_stray("segment/0");
    put_stray("manifest/00000000000000000000z");
    suspend(MS);
    put_checkpoint(peer, 1);
    put_checkpoint(peer, 2);
    restore_and_pass(0, 0);
    EXPECT("segments+1; segment_images+1; read_objects+4; read_messages+2");
    next_story();
    put_segments(process(2, 1), 1, 2);
    restore_and_pass(0, INT64_MAX);
    EXPECT("segments+1; segment_images+1; read_objects+1; read_messages+1");
}

/* ---------------------------------------------------------------- segments */

STORY(segments_keep_their_distance_until_a_flush) {
    boot_quietly();
    write_and_pass(0, 100 * MS);
    write_and_pass(1, 100 * MS);
    write_and_pass(1, 100 * MS);
    assert_int_equal(status_now().behind_us, 200 * MS);
    assert_false(archive_is_flushed(me->archive));
    script.held = "CREATE *";
    pass(2700 * MS);
    write_and_pass(2, SECOND);
    assert_int_equal(status_now().behind_us, 3900 * MS);
    assert_int_equal(archive_stored(me->archive, 1), 0);
    script.held = NULL;
    pass(0);
    assert_int_equal(status_now().behind_us, SECOND);
    assert_int_equal(archive_stored(me->archive, 1), 2);
    assert_int_equal(status_now().segment_bytes, thing("segment/1-9/0")->bytes.len + thing("segment/1-9/1")->bytes.len);
    archive_flush(me->archive);
    pass(10 * SECOND);
    EXPECT("CREATE segment/1-9/0 (1 0 0); @2.5; CREATE segment/1-9/1 (1 2 0); @4; CREATE segment/1-9/2 (1 2 1); segments+3");
    archive_dirty(me->archive, 0);
    assert_int_equal(status_now().behind_us, 1);
    pass(0);
    assert_int_equal(status_now().behind_us, 0);
    EXPECT("");
}

STORY(an_idle_archive_looks_for_writes_twice_in_each_interval) {
    boot_quietly();
    world.options.settings.segment_us = 100 * MS;
    archive_set(me->archive, &world.options.settings);
    assert_int_equal(archive_step(me->archive, story_now(NULL)), 50 * MS);
}

STORY(the_table_of_members_is_stored_when_it_changes) {
    boot_quietly();
    archive_members(me->archive, bytes_str("a"));
    archive_members(me->archive, bytes_str("b"));
    script.held = "CREATE *";
    pass(SECOND);
    assert_int_equal(status_now().behind_us, SECOND);
    script.held = NULL;
    write_and_pass(0, 5 * SECOND);
    start_over();
    pass(5 * SECOND);
    EXPECT("CREATE segment/1-9/0 (0 0 0, members b); @2.5; CREATE segment/1-9/1 (1 0 0); @6; CREATE segment/1-11/0 (0 0 0, members b); segments+3");
}

STORY(full_segments_follow_each_other_at_once) {
    world.options.segment_bytes = 300;
    boot_quietly();
    for (uint64_t key = 0; key < SHARDS; key++) write_bytes(key, key < 2 ? 300 : 1);
    suspend(100 * MS);
    until("CREATE segment/1-9/1");
    assert_int_equal(status_now().behind_us, 100 * MS);
    pass(100 * MS);
    EXPECT("@0.1; CREATE segment/1-9/0 (1 0 0); CREATE segment/1-9/1 (1 1 0); CREATE segment/1-9/2 (1 1 1); segments+3");
    write_bytes(0, 300);
    capture(0);
    pass(0);
    EXPECT("@0.2; CREATE segment/1-9/3 (2 1 1); segments+1");
}

STORY(writes_that_cannot_wait_in_memory_are_stored_as_an_image) {
    world.options.waiting_bytes = 100;
    boot_quietly();
    write_bytes(0, 100);
    capture(0);
    capture(2);
    write_key(me, 1, "v");
    capture(1);
    write_key(me, 2, "v");
    until("CREATE segment*");
    assert_true(archive_owes(me->archive));
    pass(0);
    assert_false(archive_owes(me->archive));
    write_and_pass(0, 3 * SECOND);
    write_and_pass(1, 3 * SECOND);
    start_over();
    write_and_pass(1, 3 * SECOND);
    EXPECT("log 'more writes wait than fit into memory: the store will catch up by whole shards'; "
           "CREATE segment/1-9/0 (1 1 1, image 1); @2.5; CREATE segment/1-9/1 (2 1 1, images in 0); @5; CREATE segment/1-9/2 (2 2 1, images in 0); @7.5; "
           "CREATE segment/1-11/0 (0 1 0); segments+4; segment_images+1");
}

STORY(writes_in_an_image_count_as_stored) {
    world.options.waiting_bytes = 0;
    boot_quietly();
    write_key(me, 1, "v");
    capture(1);
    save_and_pass(10 * SECOND);
    assert_int_equal(archive_stored(me->archive, 1), 1);
    assert_int_equal(status_now().checkpoints, 1);
}

STORY(an_image_that_is_too_large_is_left_out) {
    world.options.waiting_bytes = 0;
    world.options.image_bytes_max = 200;
    boot_quietly();
    write_key(me, 0, "v");
    write_bytes(1, 200);
    capture(1);
    pass(0);
    assert_true(matches("the 2?? bytes of shard 1 do not fit into one object: they are not stored until the shard is smaller", status_now().why));
    assert_int_equal(archive_stored(me->archive, 0), 1);
    assert_int_equal(archive_stored(me->archive, 1), 0);
}

STORY(the_logs_of_shards_keep_writes_until_they_are_captured) {
    boot_quietly();
    write_key(me, 0, "v");
    shard_lock(me->shards[0]);
    shard_stable(me->shards[0], shard_applied(me->shards[0]));
    shard_unlock(me->shards[0]);
    pass(0);
    EXPECT("CREATE segment/1-9/0 (1 0 0); segments+1");
}

STORY(data_from_the_disk_is_stored_after_ten_seconds) {
    struct site *peer = process(2, 1);
    write_key(peer, 0, "v");
    write_key(peer, 2, "v");
    merge(me, peer);
    world.options.segment_bytes = 1;
    boot_quietly();
    assert_int_equal(status_now().behind_us, 1);
    archive_dirty(me->archive, 1);
    pass(SECOND);
    assert_int_equal(status_now().behind_us, SECOND);
    pass(30 * SECOND);
    EXPECT("@10; CREATE segment/1-9/0 (0 0 0, image 0) & LIST segment/; CREATE segment/1-9/1 (0 0 0, image 2, images in 0) & LIST manifest/; "
           "HEAD manifest/1; segments+2; segment_images+2");
}

static void owe_last_shard_once(void *self, bool holds) {
    bool *is_done = self;
    if (holds && !*is_done) archive_owe(me->archive, SHARDS - 1);
    *is_done = true;
}

static bool read_no_value(void *self, struct spilled_key key, struct buf *message) { return (void)self, (void)key, (void)message, false; }

/* Gossip owes all shards in turn when it retires replicas, and a segment may be made meanwhile. */
STORY(nothing_stays_owed_if_a_segment_takes_along_what_is_owed_while_it_is_made) {
    static bool is_done;
    static const struct replay_values values = {.hold = owe_last_shard_once, .read = read_no_value, .self = &is_done};
    world.options.values = &values;
    boot_quietly();
    archive_owe(me->archive, 0);
    pass(3 * SECOND);
    assert_int_equal(status_now().segment_images, 2);
    assert_false(archive_owes(me->archive));
    assert_true(archive_is_secure(me->archive));
}

STORY(a_node_that_starts_over_drops_all_that_waited) {
    world.options.waiting_bytes = 100;
    boot_quietly();
    write_and_pass(0, 0);
    write_key(me, 0, "v");
    until("CREATE segment/1-9/1");
    write_bytes(1, 100);
    capture(1);
    write_key(me, 2, "v");
    capture(2);
    start_over();
    assert_false(archive_owes(me->archive));
    assert_int_equal(archive_stored(me->archive, 0), 0);
    pass(3 * SECOND);
    assert_int_equal(archive_stored(me->archive, 0), 0);
    EXPECT("CREATE segment/1-9/0 (1 0 0); @2.5; CREATE segment/1-9/1 (2 0 0); "
           "log 'more writes wait than fit into memory: the store will catch up by whole shards'; segments+1");
    write_key(me, 0, "v");
    write_and_pass(2, 3 * SECOND);
    EXPECT("@7.5; CREATE segment/1-11/0 (1 0 1); segments+1");
}

STORY(a_node_that_starts_over_stores_writes_that_marked_no_shard) {
    boot_quietly();
    start_over();
    shard_lock(me->shards[1]);
    shard_set(me->shards[1], shard_ref(me->shards[1], bytes_str("k")), bytes_str("v"), false, 0);
    shard_unlock(me->shards[1]);
    pass(0);
    EXPECT("CREATE segment/1-11/0 (0 1 0); segments+1");
}

STORY(a_closed_stream_gets_no_more_segments) {
    world.options.stream_closed = NULL;
    boot_quietly();
    put_segment(me, 0, CLOSED);
    write_and_pass(0, 0);
    assert_false(archive_is_flushed(me->archive));
    write_and_pass(0, 5 * SECOND);
    EXPECT("CREATE segment/1-9/0 (1 0 0); PEEK segment/1-9/0; GET segment/1-9/0; "
           "log 'other nodes closed the stream of this node: the cluster has declared it gone'; compared+1");
    start_over();
    write_and_pass(0, 0);
    EXPECT("@5; CREATE segment/1-11/0 (1 0 0); segments+1");
}

STORY(a_segment_of_a_copy_of_this_process_stops_it) {
    boot_quietly();
    put_segment(me, 0, 0);
    write_and_pass(0, 0);
    EXPECT("CREATE segment/1-9/0 (1 0 0); PEEK segment/1-9/0; GET segment/1-9/0; "
           "log 'another process wrote segment/1-9/0: two copies of this process are running, perhaps from a snapshot of a virtual machine'; compared+1; "
           "[stopped]");
}

/* ----------------------------------------------------- processes that died */

STORY(the_last_writes_of_the_dead_are_stored_after_ten_seconds) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    boot_quietly();
    put_segments(peer, 0, 1);
    write_key(peer, 1, "v");
    merge(me, peer);
    put_segments(third, 0, 1);
    merge(me, third);
    archive_alive(me->archive, (struct replica_id[]){third->id, peer->id}, 2);
    pass(21 * SECOND);
    EXPECT("");
    archive_alive(me->archive, &third->id, 1);
    pass(5 * SECOND);
    archive_alive(me->archive, NULL, 0);
    pass(40 * SECOND);
    EXPECT("@35; LIST segment/2-1/; HEAD segment/2-1/1; PEEK segment/2-1/0; LIST manifest/; HEAD manifest/1; CREATE segment/1-9/0 (0 0 0, image 1); @40; "
           "LIST segment/3-1/; HEAD segment/3-1/1; PEEK segment/3-1/0; segments+1; segment_images+1; tails+1");
}

STORY(writes_of_the_dead_that_a_checkpoint_has_are_not_stored_again) {
    struct site *peer = process(2, 1);
    boot_quietly();
    write_key(peer, 2, "v");
    merge(me, peer);
    put_checkpoint(peer, 1);
    pass(40 * SECOND);
    EXPECT("@15; LIST segment/2-1/; HEAD segment/2-1/0; LIST manifest/; HEAD manifest/2; GET manifest/1");
}

STORY(new_segments_of_the_dead_are_read_once) {
    struct site *peer = process(2, 1);
    world.options.poll_us = 8 * SECOND;
    put_segments(peer, 0, 1);
    boot_quietly();
    script.shown = OBJECTS;
    put_segments(peer, 1, 2);
    pass(13 * SECOND);
    put_segments(peer, 2, 3);
    pass(2 * SECOND);
    EXPECT("@14.01; PEEK segment/2-1/2; PEEK segment/2-1/1; PEEK segment/2-1/0; GET segment/2-1/1 & GET segment/2-1/2; read_objects+2; read_messages+2");
    pass(40 * SECOND);
    EXPECT("@25; PEEK segment/2-1/2");
    put_segment(peer, 3, 0);
    pass(5 * SECOND);
    write_key(peer, 1, "v");
    merge(me, peer);
    pass(30 * SECOND);
    EXPECT("@66.14; PEEK segment/2-1/3; CREATE segment/1-9/0 (0 0 0, image 1); segments+1; segment_images+1; tails+1");
    start_over();
    pass(15 * SECOND);
    EXPECT("@102.23; PEEK segment/1-9/0; GET segment/1-9/0; PEEK segment/2-1/3; PEEK segment/2-1/1; PEEK segment/2-1/0; GET segment/2-1/0 & "
           "GET segment/2-1/1 & GET segment/2-1/2 & GET segment/2-1/3; read_objects+5; read_images+1; read_messages+3");
}

STORY(an_open_stream_is_looked_at_every_five_seconds_while_gossip_asks) {
    struct site *peer = process(2, 1);
    boot_quietly();
    archive_alive(me->archive, &peer->id, 1);
    put_segment(peer, 0, WRITE | IMAGE);
    write_key(peer, 1, "v");
    merge(me, peer);
    script.shown = OBJECTS;
    assert_false(is_closed_after(peer, false, false, 9));
    pass(20 * SECOND);
    EXPECT("PEEK segment/2-1/0; @5; PEEK segment/2-1/0");
    assert_false(is_closed_after(peer, false, false, 1));
    script.shown = NULL;
    assert_true(is_closed_after(peer, true, false, 1));
    EXPECT("@28; PEEK segment/2-1/0; LIST segment/2-1/; HEAD segment/2-1/1; PEEK segment/2-1/0; LIST manifest/; HEAD manifest/1; "
           "CREATE segment/2-1/1 (1 0 0, images in 0, closed) & CREATE segment/1-9/0 (0 0 0, image 1); LIST segment/2-1/; HEAD segment/2-1/2; segments+1; "
           "segment_images+1; closed+1; tails+1");
    for (int i = 0; i < 7; i++, pass(SECOND)) assert_true(archive_is_closed(me->archive, peer->id, true, true));
    EXPECT("");
    assert_true(is_closed_after(process(3, 1), true, true, 1));
    EXPECT("@35; LIST segment/3-1/; HEAD segment/3-1/0; LIST manifest/; HEAD manifest/1; CREATE segment/3-1/0 (0 0 0, closed); LIST segment/3-1/; "
           "HEAD segment/3-1/1; closed+1");
}

STORY(a_stream_that_its_next_process_closed_is_closed_again_for_good) {
    struct site *peer = process(2, 1);
    boot_quietly();
    put_segment(peer, 0, BY_NEXT);
    script.shown = OBJECTS;
    assert_true(is_closed_after(peer, true, false, 1));
    EXPECT("PEEK segment/2-1/0");
    assert_true(is_closed_after(peer, true, true, 1));
    EXPECT("PEEK segment/2-1/0; CREATE segment/2-1/1 (0 0 0, closed); closed+1");
    start_over();
    assert_true(is_closed_after(peer, true, true, 6));
    EXPECT("@5; PEEK segment/2-1/1");
}

STORY(an_empty_stream_counts_as_closed_after_ten_seconds) {
    struct site *peer = process(2, 1);
    boot_quietly();
    suspend(20 * SECOND);
    script.shown = "@(LIST|CREATE) segment*";
    assert_false(is_closed_after(peer, true, false, 10));
    assert_true(is_closed_after(peer, true, false, 2));
    EXPECT("@20; LIST segment/2-1/; @25; LIST segment/2-1/; @30; LIST segment/2-1/");
}

STORY(closing_follows_a_writer_that_goes_on) {
    struct site *peer = process(2, 1);
    boot_quietly();
    script.shown = OBJECTS;
    assert_false(archive_is_closed(me->archive, peer->id, true, true));
    until("CREATE segment/2-1/0");
    put_segments(peer, 0, 1);
    until("CREATE segment/2-1/1");
    put_segments(peer, 2, 3);
    pass(0);
    EXPECT("CREATE segment/2-1/0 (0 0 0, closed); PEEK segment/2-1/0; PEEK segment/2-1/0; GET segment/2-1/0; CREATE segment/2-1/1 (1 0 0, closed); "
           "PEEK segment/2-1/2; PEEK segment/2-1/1; GET segment/2-1/2; CREATE segment/2-1/3 (2 0 0, closed); closed+1; compared+1; read_objects+2; "
           "read_messages+2");
    assert_true(archive_is_closed(me->archive, peer->id, true, true));
}

STORY(closing_accepts_the_end_that_the_next_process_has_stored) {
    struct site *peer = process(2, 1);
    boot_quietly();
    script.shown = WRITES;
    put_segment(peer, 0, 0);
    assert_false(archive_is_closed(me->archive, peer->id, true, false));
    until("CREATE segment/2-1/1");
    put_segment(peer, 2, 0);
    until("CREATE segment/2-1/3");
    put_segment(peer, 3, BY_NEXT);
    pass(0);
    EXPECT("CREATE segment/2-1/1 (0 0 0, closed); CREATE segment/2-1/3 (0 0 0, closed); compared+1");
    assert_true(archive_is_closed(me->archive, peer->id, true, false));
}

STORY(closing_waits_if_the_same_name_is_taken_twice) {
    struct site *peer = process(2, 1);
    boot_quietly();
    script.shown = WRITES;
    put_segment(peer, 0, 0)->unlisted = true;
    fail_requests("HEAD segment*", STORE_MISSING);
    assert_false(is_closed_after(peer, true, true, 6));
    EXPECT("CREATE segment/2-1/0 (0 0 0, closed); CREATE segment/2-1/0 (0 0 0, closed); @5; CREATE segment/2-1/0 (0 0 0, closed); compared+3");
}

STORY(deleted_segments_of_the_dead_are_read_from_the_newest_whole_checkpoint) {
    struct site *peer = process(2, 1);
    boot_quietly();
    put_segments(peer, 0, 1);
    for (uint64_t i = 1; i <= 4; i++) put_checkpoint(peer, i);
    put_segments(peer, 1, 2);
    remove_things("segment/2-1/0");
    damage_body("manifest/4");
    damage_body("checkpoint/2-1/3/0");
    script.shown = OBJECTS;
    assert_true(is_closed_after(peer, true, true, 1));
    EXPECT("PEEK segment/2-1/1; GET segment/2-1/1; GET manifest/4; log 'manifest/4 cannot be read: malformed input'; GET manifest/3; "
           "GET checkpoint/2-1/3/0; PEEK segment/2-1/1; GET segment/2-1/1; GET manifest/2; GET checkpoint/2-1/2/0; PEEK segment/2-1/1; GET segment/2-1/1; "
           "CREATE segment/2-1/2 (2 0 0, closed); closed+1; read_objects+5; read_images+3; read_messages+3; read_gaps+2; read_damaged+2");
    assert_same_data(me, peer);
}

STORY(a_stream_that_cannot_be_read_is_tried_with_four_manifests_once_a_minute) {
    struct site *peer = process(2, 1);
    boot_quietly();
    put_segments(peer, 0, 2);
    remove_things("segment/2-1/0");
    for (uint64_t i = 1; i <= 5; i++) put_checkpoint(peer, i)->bytes.len--;
    script.shown = OBJECTS;
    assert_false(is_closed_after(peer, false, false, 62));
    EXPECT("PEEK segment/2-1/1; GET segment/2-1/1; GET manifest/5; log 'manifest/5 cannot be read: malformed input'; GET manifest/4; GET manifest/3; "
           "GET manifest/2; @60; PEEK segment/2-1/1; GET segment/2-1/1; GET manifest/5; log 'manifest/5 cannot be read: malformed input'; GET manifest/4; "
           "GET manifest/3; GET manifest/2; read_objects+2; read_messages+2; read_gaps+2; read_damaged+8");
}

STORY(older_manifests_are_not_read_if_the_newest_is_whole) {
    struct site *peer = process(2, 1);
    boot_quietly();
    put_segments(peer, 0, 1);
    put_checkpoint(peer, 1);
    put_checkpoint(peer, 2);
    put_checkpoint(peer, 3);
    damage_body("checkpoint/2-1/3/0");
    put_segments(peer, 1, 3);
    remove_things("segment/2-1/[01]");
    script.shown = "GET @(manifest|checkpoint)*";
    assert_false(is_closed_after(peer, false, false, 1));
    EXPECT("GET manifest/3; GET checkpoint/2-1/3/0; log 'checkpoint/2-1/3/0 cannot be read: malformed input'; GET manifest/2; GET checkpoint/2-1/2/0; "
           "read_objects+5; read_images+3; read_messages+3; read_gaps+3; read_damaged+1");
}

STORY(missing_objects_of_the_dead_are_looked_for_three_more_times) {
    struct site *peer = process(2, 1);
    boot_quietly();
    put_checkpoint(peer, 1)->only_listed = true;
    script.shown = OBJECTS;
    suspend(300 * MS);
    assert_false(is_closed_after(peer, false, false, 1));
    pass(60 * SECOND);
    EXPECT("@0.3; GET manifest/1; @10.3; GET manifest/1; @20.3; GET manifest/1; @30.3; GET manifest/1");
    remove_things("manifest/*");
    assert_true(is_closed_after(process(3, 1), true, true, 1));
}

STORY(questions_of_gossip_and_dead_processes_take_turns) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    boot_quietly();
    put_segments(peer, 0, 1);
    put_segments(third, 0, 1);
    merge(me, peer);
    merge(me, third);
    pass(14 * SECOND);
    suspend(SECOND);
    script.shown = "LIST segment*";
    for (uint64_t node = 4; node <= 5; node++) assert_false(archive_is_closed(me->archive, (struct replica_id){node, 1}, false, false));
    pass(0);
    assert_true(matches("*/[23]-1/*/[45]-1/*/[23]-1/*/[45]-1/", story) || matches("*/[45]-1/*/[23]-1/*/[45]-1/*/[23]-1/", story));
}

STORY(gossip_may_ask_about_many_streams) {
    boot_quietly();
    script.shown = "";
    for (uint64_t node = 2; node < 52; node++) assert_false(archive_is_closed(me->archive, (struct replica_id){node, 1}, true, true));
    pass(0);
    for (uint64_t node = 2; node < 52; node++) assert_true(archive_is_closed(me->archive, (struct replica_id){node, 1}, true, true));
    EXPECT("closed+50");
}

STORY(a_stream_that_was_read_before_the_node_started_over_is_read_again) {
    struct site *peer = process(2, 1);
    boot_quietly();
    put_segments(peer, 0, 1);
    assert_false(archive_is_closed(me->archive, peer->id, true, true));
    until("CREATE segment/2-1/1");
    start_over();
    assert_false(is_closed_after(peer, true, true, 1));
    assert_true(is_closed_after(peer, true, true, 6));
    assert_true(has(me, 0, "v"));
}

STORY(a_stream_that_gossip_asked_about_is_not_read_again_when_it_is_listed) {
    struct site *peer = process(2, 1);
    world.options.poll_us = 8 * SECOND;
    boot_quietly();
    script.shown = OBJECTS;
    put_segment(peer, 0, CLOSED);
    assert_true(is_closed_after(peer, false, false, 1));
    pass(20 * SECOND);
    EXPECT("PEEK segment/2-1/0");
}

/* ------------------------------------------------------------- checkpoints */

STORY(a_checkpoint_is_stored_in_parts_and_replaces_the_one_before) {
    world.options.part_bytes = 100;
    world.options.settings.checkpoints = 1;
    boot_quietly();
    archive_members(me->archive, bytes_str("a"));
    write_bytes(1, 100);
    pass(SECOND);
    skip_story();
    archive_save(me->archive);
    until("CREATE checkpoint*");
    EXPECT("@1; LIST segment/; LIST manifest/; HEAD manifest/1; CREATE checkpoint/1-9/1000/0; checkpointing");
    until("CREATE manifest*");
    EXPECT("CREATE checkpoint/1-9/1000/2; LIST manifest/; HEAD manifest/1; LIST segment/; PEEK segment/1-9/0; "
           "CREATE manifest/1 (parts 1-9/1000/0 1-9/1000/2, mark 1-9/0, members a); knows manifest 1; checkpointing");
    pass(0);
    EXPECT("LIST manifest/; GET manifest/1; LIST segment/; PEEK segment/1-9/0; LIST checkpoint/; checkpoints+1");
    assert_int_equal(status_now().checkpoint_bytes, thing("checkpoint/1-9/1000/0")->bytes.len + thing("checkpoint/1-9/1000/2")->bytes.len);
    write_key(me, 2, "v");
    save_and_pass(10 * SECOND);
    EXPECT("LIST segment/; LIST manifest/; HEAD manifest/2; CREATE checkpoint/1-9/1001/0; CREATE checkpoint/1-9/1001/2; @2.5; "
           "CREATE segment/1-9/1 (0 1 1); LIST manifest/; HEAD manifest/2; GET manifest/1; LIST segment/; PEEK segment/1-9/1; "
           "CREATE manifest/2 (parts 1-9/1001/0 1-9/1001/2, mark 1-9/0, members a); LIST manifest/; GET manifest/1 & GET manifest/2; LIST segment/; "
           "PEEK segment/1-9/1; LIST checkpoint/; DELETE segment/1-9/0 & DELETE checkpoint/1-9/1000/0 & DELETE checkpoint/1-9/1000/2 & DELETE manifest/1; "
           "segments+1; checkpoints+1; deleted+4; knows manifest 2");
}

STORY(a_checkpoint_is_made_when_new_segments_reach_the_least_size) {
    struct site *peer = process(2, 1);
    world.options.poll_us = 3 * SECOND;
    world.options.settings.rewrite_percent = 1;
    world.options.settings.rewrite_bytes_min = 2 * put_segment(peer, 0, 0)->bytes.len;
    put_thing(bytes_str("segment/z"), bytes_of((char[500]){0}, 500));
    boot_quietly();
    archive_alive(me->archive, &peer->id, 1);
    script.shown = "@(LIST segment/|CREATE manifest*)";
    pass(2 * SECOND);
    EXPECT("@1.51; LIST segment/");
    put_twin(1);
    pass(2 * SECOND);
    EXPECT("@3.02; LIST segment/; @3.03; LIST segment/; LIST segment/; CREATE manifest/1 (parts 1-9/3030/0, mark 2-1/1); checkpoints+1; knows manifest 1");
    put_twin(2);
    pass(SECOND);
    EXPECT("@4.54; LIST segment/");
    put_twin(3);
    pass(2 * SECOND);
    EXPECT("@6.05; LIST segment/; @6.06; LIST segment/; LIST segment/; CREATE manifest/2 (parts 1-9/6060/0, mark 2-1/3); LIST segment/; checkpoints+1; deleted+1; "
           "knows manifest 2");
}

STORY(segments_must_grow_by_a_share_of_the_last_checkpoint) {
    struct site *peer = process(2, 1);
    size_t bytes = put_segment(peer, 0, 0)->bytes.len;
    world.options.poll_us = 2 * SECOND;
    world.options.settings.rewrite_percent = 2;
    world.options.settings.rewrite_bytes_min = 1;
    put_checkpoint_of_size(peer, 1, 100 * bytes + 100);
    boot_quietly();
    put_twin(1);
    script.shown = "CREATE manifest*";
    pass(1500 * MS);
    EXPECT("");
    put_checkpoint_of_size(peer, 2, 100 * bytes);
    pass(SECOND);
    EXPECT("@2.03; CREATE manifest/3 (parts 1-9/2030/0, mark 2-1/1); checkpoints+1; deleted+3; knows manifest 3");
}

STORY(a_thousand_segments_lead_to_a_checkpoint_unless_the_last_one_is_large) {
    struct site *peer = process(2, 1);
    world.options.poll_us = 2 * SECOND;
    boot_quietly();
    script.shown = "";
    put_segment(peer, 0, 0);
    for (uint64_t i = 1; i < 999; i++) put_twin(i);
    assert_false(pass_until(1500 * MS, "CREATE checkpoint*"));
    put_twin(999);
    put_checkpoint_of_size(peer, 1, 1001 * 65536);
    assert_false(pass_until(SECOND, "CREATE checkpoint*"));
    put_checkpoint(peer, 2);
    assert_true(pass_until(SECOND, "CREATE checkpoint*"));
}

STORY(a_rewrite_percent_of_zero_makes_no_checkpoints) {
    world.options.settings.rewrite_percent = world.options.settings.rewrite_bytes_min = 0;
    boot_quietly();
    pass(SECOND);
    EXPECT("");
}

STORY(a_large_last_segment_is_followed_by_an_empty_one) {
    struct site *peer = process(2, 1);
    world.options.poll_us = 8 * SECOND;
    boot_quietly();
    script.shown = WRITES;
    write_bytes(0, 70000);
    pass(SECOND);
    script.held = "CREATE segment*";
    save_and_pass(SECOND);
    script.held = NULL;
    pass(0);
    EXPECT("CREATE segment/1-9/0 (1 0 0); @1; CREATE checkpoint/1-9/1000/0; CREATE segment/1-9/1 (1 0 0); @2; "
           "CREATE manifest/1 (parts 1-9/1000/0, mark 1-9/0); segments+2; checkpoints+1; knows manifest 1");
    write_bytes(2, 70000);
    put_checkpoint(peer, 2);
    pass(6 * SECOND);
    EXPECT("@3.5; CREATE segment/1-9/2 (1 0 1); segments+1; knows manifest 2");
    merge(peer, me);
    put_checkpoint(peer, 3);
    pass(10 * SECOND);
    EXPECT("@10.02; CREATE segment/1-9/3 (1 0 1); segments+1; knows manifest 3");
}

STORY(a_store_that_has_lost_objects_gets_a_checkpoint) {
    world.options.poll_us = 2 * SECOND;
    boot_quietly();
    script.shown = "@(HEAD segment|CREATE manifest)*";
    write_and_pass(0, 0);
    write_and_pass(0, 5500 * MS);
    EXPECT("segments+2");
    thing("segment/1-9/1")->unlisted = true;
    pass(SECOND);
    EXPECT("@6.06; HEAD segment/1-9/1");
    remove_things("segment/1-9/1");
    pass(3 * SECOND);
    EXPECT("@7.07; HEAD segment/1-9/1; log 'the object store has lost segments of this node: it makes a checkpoint to restore the data'; "
           "CREATE manifest/1 (parts 1-9/7070/0, mark 1-9/0); checkpoints+1; knows manifest 1");
    remove_things("@(manifest|segment)/*");
    put_segment(me, 1, 0);
    pass(3 * SECOND);
    EXPECT("@10.1; log 'the object store has lost manifest 1: this node makes a checkpoint to restore the data'; "
           "CREATE manifest/1 (parts 1-9/10100/0, mark 1-9/1); checkpoints+1");
}

STORY(the_empty_stream_of_a_new_replica_is_no_loss) {
    world.options.poll_us = 2 * SECOND;
    boot_quietly();
    write_and_pass(0, 1500 * MS);
    skip_story();
    start_over();
    pass(SECOND);
    EXPECT("@2.02; LIST segment/; LIST manifest/; HEAD manifest/1");
}

STORY(a_checkpoint_that_comes_second_adds_what_it_knows_better_or_is_deleted) {
    struct site *peer = process(2, 1);
    world.options.part_bytes = 1;
    world.options.settings.checkpoints = 9;
    boot_quietly();
    write_and_pass(1, SECOND);
    write_key(peer, 0, "v");
    archive_save(me->archive);
    until("CREATE manifest*");
    skip_story();
    script.shown = WRITES;
    put_checkpoint(peer, 1);
    pass(SECOND);
    EXPECT("CREATE manifest/2 (parts 1-9/1000/1 2-1/1/0, mark 1-9/0); checkpoints+1; manifests_taken+1; compared+1; knows manifest 2");
    merge(peer, me);
    for (uint64_t number = 3; number <= 4; number++) {
        archive_save(me->archive);
        until("CREATE checkpoint*");
        put_checkpoint(peer, number);
        pass(SECOND);
    }
    EXPECT("@2; CREATE checkpoint/1-9/2000/0; CREATE checkpoint/1-9/2000/1; CREATE checkpoint/1-9/2000/2; DELETE checkpoint/1-9/2000/0 & "
           "DELETE checkpoint/1-9/2000/1 & DELETE checkpoint/1-9/2000/2; @3; CREATE checkpoint/1-9/3000/0; CREATE checkpoint/1-9/3000/1; "
           "CREATE checkpoint/1-9/3000/2; DELETE checkpoint/1-9/3000/0 & DELETE checkpoint/1-9/3000/1 & DELETE checkpoint/1-9/3000/2; checkpoints_lost+2; "
           "deleted+6; knows manifest 3");
}

STORY(a_checkpoint_is_deleted_if_the_newest_manifest_cannot_be_found) {
    struct site *peer = process(2, 1);
    boot_quietly();
    script.shown = OBJECTS;
    put_checkpoint(peer, 1)->only_listed = true;
    save_and_pass(SECOND);
    save_and_pass(SECOND);
    EXPECT("GET manifest/1; CREATE checkpoint/1-9/1/0; GET manifest/1; GET manifest/1; GET manifest/1; GET manifest/1; DELETE checkpoint/1-9/1/0; @1; "
           "GET manifest/1; CREATE checkpoint/1-9/1000/0; GET manifest/1; GET manifest/1; GET manifest/1; GET manifest/1; DELETE checkpoint/1-9/1000/0; "
           "checkpoints_lost+2; deleted+2");
    put_checkpoint(peer, 1)->unlisted = true;
    fail_requests("HEAD manifest*", STORE_MISSING);
    save_and_pass(SECOND);
    EXPECT("@2; CREATE checkpoint/1-9/2000/0; CREATE manifest/1 (parts 1-9/2000/0); PEEK manifest/1; DELETE checkpoint/1-9/2000/0; checkpoints_lost+1; "
           "manifests_taken+1; deleted+1; compared+1; knows manifest 1");
}

STORY(a_manifest_names_no_objects_of_a_store_that_was_emptied) {
    struct site *peer = process(2, 1);
    boot_quietly();
    write_key(peer, 0, "v");
    put_checkpoint(peer, 1);
    script.shown = WRITES;
    archive_save(me->archive);
    until("CREATE checkpoint*");
    remove_things("@(manifest|checkpoint)/*");
    pass(0);
    EXPECT("CREATE checkpoint/1-9/1/0; CREATE manifest/1 (parts 1-9/1/0); checkpoints+1; knows manifest 1");
}

STORY(a_checkpoint_is_given_up_after_three_hours_or_if_its_name_is_taken) {
    boot_quietly();
    script.shown = WRITES;
    put_checkpoint(me, 1);
    remove_things("manifest/*");
    save_and_pass(SECOND);
    EXPECT("CREATE checkpoint/1-9/1/0; log 'the checkpoint is aborted: another process uses the same names for its objects'; compared+1");
    for (int64_t over_us = 1; over_us >= 0; over_us--) {
        archive_save(me->archive);
        until("CREATE checkpoint*");
        suspend(3 * HOUR + over_us);
        pass(SECOND - over_us);
    }
    EXPECT("@1; CREATE checkpoint/1-9/1000/0; @10801.000001; log 'the checkpoint is aborted: it took too long'; @10802; CREATE checkpoint/1-9/10802000/0; "
           "@21602; CREATE manifest/1 (parts 1-9/10802000/0); checkpoints+1; knows manifest 1");
}

STORY(a_checkpoint_ends_at_each_step_when_the_node_starts_over) {
    static const char *const steps[] = {"CREATE checkpoint*", "CREATE segment/1-9/1", "LIST manifest/", "GET manifest*", "CREATE manifest*"};
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++, next_story()) {
        put_checkpoint(process(2, 1), 1);
        boot_quietly();
        write_bytes(0, 70000);
        archive_save(me->archive);
        until(steps[0]);
        until(steps[i]);
        fail_requests("CREATE manifest*", STORE_TRANSIENT);
        script.shown = OBJECTS;
        start_over();
        skip_story();
        pass(SECOND);
        assert_false(status_now().checkpointing || strstr(story, "CREATE") || strstr(story, "GET"));
        assert_int_not_equal(status_now().manifest, 2);
    }
}

STORY(a_manifest_is_not_sent_again_after_the_node_started_over) {
    boot_quietly();
    script.shown = WRITES;
    fail_requests("CREATE manifest*", STORE_TRANSIENT);
    save_and_pass(0);
    start_over();
    suspend(SECOND);
    pass(0);
    EXPECT("CREATE checkpoint/1-9/1/0; CREATE manifest/1 (parts 1-9/1/0); log 'manifest/1: failed for now, sorry'; failures+1");
}

STORY(a_lost_manifest_is_no_longer_reported) {
    put_checkpoint(process(2, 1), 1);
    boot_quietly();
    remove_things("manifest/*");
    archive_save(me->archive);
    until("CREATE checkpoint*");
    assert_int_equal(status_now().manifest, 0);
}

/* ----------------------------------------------------------------- garbage */

STORY(objects_that_a_kept_manifest_names_stay) {
    struct site *peer = process(2, 1);
    world.options.settings.checkpoints = 1;
    boot_quietly();
    write_key(peer, 0, "v");
    put_checkpoint(peer, 1);
    script.shown = WRITES;
    save_and_pass(0);
    EXPECT("CREATE checkpoint/1-9/1/0; CREATE manifest/2 (parts 1-9/1/0 2-1/1/0); DELETE manifest/1; checkpoints+1; deleted+1; knows manifest 2");
}

STORY(an_unnamed_object_that_comes_back_waits_anew) {
    world.options.settings.checkpoints = 1;
    boot_quietly();
    put_stray("checkpoint/a");
    save_and_pass(0);
    remove_things("checkpoint/a");
    save_and_pass(0);
    put_stray("checkpoint/a");
    suspend(6 * HOUR);
    save_and_pass(0);
    assert_non_null(thing_in(&own, "checkpoint/a"));
}

STORY(garbage_waits_a_minute_for_the_manifest_to_be_listed) {
    boot_quietly();
    script.listed_late = "CREATE manifest*";
    suspend(300 * MS);
    archive_save(me->archive);
    until("CREATE manifest*");
    skip_story();
    pass(2 * SECOND);
    EXPECT("LIST manifest/; @1.3; LIST manifest/; @2.3; LIST manifest/; checkpoints+1");
    script.shown = "";
    pass(70 * SECOND);
    EXPECT("@60.3; log 'the store does not list manifest 1 yet: garbage is kept until the next checkpoint'");
    save_and_pass(0);
    save_and_pass(SECOND);
    EXPECT("@73.3; log 'the store does not list manifest 2 yet: garbage is kept until the next checkpoint'; checkpoints+2; knows manifest 3");
}

STORY(manifests_are_kept_for_the_configured_time) {
    world.options.settings.checkpoints = 1;
    world.options.settings.keep_ms = 2000;
    boot_quietly();
    script.shown = DELETIONS;
    for (int i = 0; i < 5; i++) save_and_pass(SECOND);
    EXPECT("@3; DELETE checkpoint/1-9/1/0 & DELETE manifest/1; @4; DELETE checkpoint/1-9/1000/0 & DELETE manifest/2; checkpoints+5; deleted+4; "
           "knows manifest 5");
}

STORY(a_damaged_manifest_does_not_count_as_kept) {
    boot_quietly();
    script.shown = DELETIONS;
    save_and_pass(SECOND);
    save_and_pass(SECOND);
    damage_body("manifest/2");
    save_and_pass(SECOND);
    EXPECT("@2; log 'manifest/2 cannot be read: malformed input'; checkpoints+3; read_damaged+2; knows manifest 3");
    save_and_pass(SECOND);
    EXPECT("@3; DELETE checkpoint/1-9/1/0 & DELETE manifest/1 & DELETE manifest/2; checkpoints+1; deleted+3; read_damaged+1; knows manifest 4");
}

STORY(unnamed_objects_and_ends_of_streams_go_after_six_hours) {
    struct site *peer = process(2, 1);
    struct site *third = process(3, 1);
    struct site *open = process(4, 1);
    for (uint64_t i = 0; i < 3; i++) {
        put_segment(peer, i, i < 2 ? WRITE : BY_NEXT);
        put_segment(third, i, i < 2 ? WRITE : CLOSED);
        put_segment(open, i, WRITE);
    }
    put_stray("checkpoint/a");
    put_stray("checkpoint/b");
    world.options.settings.checkpoints = 1;
    boot_quietly();
    script.shown = "DELETE @(segment/*|checkpoint/?)";
    save_and_pass(0);
    EXPECT("DELETE segment/2-1/0 & DELETE segment/3-1/0 & DELETE segment/4-1/0 & DELETE segment/4-1/1; checkpoints+1; deleted+4; knows manifest 1");
    remove_things("checkpoint/a");
    suspend(6 * HOUR - 1);
    save_and_pass(0);
    EXPECT("checkpoints+1; deleted+2; knows manifest 2");
    put_stray("checkpoint/a");
    suspend(1);
    save_and_pass(0);
    EXPECT("@21600; DELETE segment/2-1/1 & DELETE segment/2-1/2 & DELETE segment/3-1/1 & DELETE checkpoint/b; checkpoints+1; deleted+6; knows manifest 3");
    put_segment(third, 3, 0);
    save_and_pass(0);
    EXPECT("DELETE segment/3-1/2; checkpoints+1; deleted+3; knows manifest 4");
}

/* ----------------------------------------------------------------- the end */

/* True if the story was cut short. */
static bool tell_for(void (*told)(void), unsigned rounds) {
    open_story();
    script.rounds_left = rounds;
    if (!setjmp(script.cut)) told();
    close_story();
    return !script.rounds_left;
}

static void an_archive_can_be_freed_with_any_answer_unread(void **state) {
    (void)state;
    static void (*const stories[])(void) = {
        the_search_follows_segments_with_images_told,
        a_segment_of_a_copy_of_this_process_stops_it_told,
        deleted_segments_of_the_dead_are_read_from_the_newest_whole_checkpoint_told,
        a_checkpoint_is_stored_in_parts_and_replaces_the_one_before_told,
    };
    for (size_t i = 0; i < sizeof stories / sizeof *stories; i++)
        for (unsigned rounds = 1; tell_for(stories[i], rounds);) rounds++;
}

STORY(the_names_of_deleted_objects_are_not_kept) {
    world.options.settings.checkpoints = 1;
    boot_quietly();
    script.shown = "";
    for (int i = 0; i < 5; i++) save_and_pass(SECOND);
    assert_int_equal(me->archive->compactor.to_delete.items.count, 2); /* one manifest and its checkpoint */
    skip_story();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_first_start_probes_claims_and_reads),
        cmocka_unit_test(a_probe_that_fails_is_repeated_after_a_second),
        cmocka_unit_test(a_store_without_conditions_is_refused_with_advice),
        cmocka_unit_test(without_conditions_a_name_is_checked_before_it_is_used),
        cmocka_unit_test(waits_between_failed_requests_double_up_to_five_seconds),
        cmocka_unit_test(a_busy_store_is_asked_again_and_an_invalid_request_stops_the_archive),
        cmocka_unit_test(an_object_that_the_store_cannot_take_is_sent_again),
        cmocka_unit_test(a_node_that_serves_outlasts_a_501_for_its_probe),
        cmocka_unit_test(an_unreadable_segment_is_no_sign_of_a_second_process),
        cmocka_unit_test(an_own_stream_is_not_closed_while_its_last_segment_is_withheld),
        cmocka_unit_test(a_start_waits_only_for_objects_whose_writes_are_nowhere_else),
        cmocka_unit_test(an_own_object_is_known_by_its_nonce),
        cmocka_unit_test(lists_are_read_page_by_page),
        cmocka_unit_test(the_ends_of_streams_are_found_by_doubling_and_halving),
        cmocka_unit_test(the_ends_of_many_streams_are_looked_for),
        cmocka_unit_test(a_restart_in_the_same_place_does_not_wait_and_deletes_old_claims),
        cmocka_unit_test(a_start_in_another_place_waits_four_seconds),
        cmocka_unit_test(a_process_that_is_refused_stops),
        cmocka_unit_test(a_claim_whose_number_was_taken_or_passed_is_made_again),
        cmocka_unit_test(a_claim_that_cannot_be_found_stops_the_start),
        cmocka_unit_test(later_claims_are_refused_until_one_was_taken),
        cmocka_unit_test(each_refused_claim_is_logged),
        cmocka_unit_test(a_process_looks_for_its_own_claim_after_a_pause),
        cmocka_unit_test(old_claims_are_deleted_though_requests_fail),
        cmocka_unit_test(a_start_reads_the_newest_checkpoint_and_the_segments),
        cmocka_unit_test(a_start_leaves_out_what_the_disk_has),
        cmocka_unit_test(data_that_a_start_has_read_is_not_stored_again),
        cmocka_unit_test(the_search_follows_segments_with_images),
        cmocka_unit_test(the_search_steps_over_damaged_heads),
        cmocka_unit_test(a_damaged_checkpoint_is_replaced_by_the_one_before_and_repaired),
        cmocka_unit_test(each_kind_of_damage_is_named_and_leads_to_a_checkpoint),
        cmocka_unit_test(foreign_objects_stop_a_start_with_one_line),
        cmocka_unit_test(reading_begins_again_while_newer_manifests_replace_what_vanished),
        cmocka_unit_test(reading_begins_again_when_a_segment_vanishes_during_the_search),
        cmocka_unit_test(segments_are_read_twice_if_an_image_may_have_filled_a_gap),
        cmocka_unit_test(a_start_closes_the_streams_of_earlier_processes),
        cmocka_unit_test(a_late_segment_moves_the_end_of_an_earlier_process),
        cmocka_unit_test(a_stream_whose_end_cannot_be_found_stays_open),
        cmocka_unit_test(a_node_that_was_given_up_starts_over_once),
        cmocka_unit_test(data_that_vanished_from_the_store_during_the_start_is_stored_again),
        cmocka_unit_test(a_restore_reads_up_to_the_millisecond_and_stores_at_once),
        cmocka_unit_test(a_restore_of_a_manifest_reads_no_segments),
        cmocka_unit_test(a_restore_of_a_damaged_checkpoint_reads_no_later_writes),
        cmocka_unit_test(a_restored_node_reads_later_writes_of_the_dead),
        cmocka_unit_test(a_restore_that_cannot_work_says_why),
        cmocka_unit_test(a_time_before_the_first_manifest_is_restored_from_segments),
        cmocka_unit_test(segments_keep_their_distance_until_a_flush),
        cmocka_unit_test(an_idle_archive_looks_for_writes_twice_in_each_interval),
        cmocka_unit_test(the_table_of_members_is_stored_when_it_changes),
        cmocka_unit_test(full_segments_follow_each_other_at_once),
        cmocka_unit_test(writes_that_cannot_wait_in_memory_are_stored_as_an_image),
        cmocka_unit_test(writes_in_an_image_count_as_stored),
        cmocka_unit_test(an_image_that_is_too_large_is_left_out),
        cmocka_unit_test(the_logs_of_shards_keep_writes_until_they_are_captured),
        cmocka_unit_test(data_from_the_disk_is_stored_after_ten_seconds),
        cmocka_unit_test(nothing_stays_owed_if_a_segment_takes_along_what_is_owed_while_it_is_made),
        cmocka_unit_test(a_node_that_starts_over_drops_all_that_waited),
        cmocka_unit_test(a_node_that_starts_over_stores_writes_that_marked_no_shard),
        cmocka_unit_test(a_closed_stream_gets_no_more_segments),
        cmocka_unit_test(a_segment_of_a_copy_of_this_process_stops_it),
        cmocka_unit_test(the_last_writes_of_the_dead_are_stored_after_ten_seconds),
        cmocka_unit_test(writes_of_the_dead_that_a_checkpoint_has_are_not_stored_again),
        cmocka_unit_test(new_segments_of_the_dead_are_read_once),
        cmocka_unit_test(an_open_stream_is_looked_at_every_five_seconds_while_gossip_asks),
        cmocka_unit_test(a_stream_that_its_next_process_closed_is_closed_again_for_good),
        cmocka_unit_test(an_empty_stream_counts_as_closed_after_ten_seconds),
        cmocka_unit_test(closing_follows_a_writer_that_goes_on),
        cmocka_unit_test(closing_accepts_the_end_that_the_next_process_has_stored),
        cmocka_unit_test(closing_waits_if_the_same_name_is_taken_twice),
        cmocka_unit_test(deleted_segments_of_the_dead_are_read_from_the_newest_whole_checkpoint),
        cmocka_unit_test(a_stream_that_cannot_be_read_is_tried_with_four_manifests_once_a_minute),
        cmocka_unit_test(older_manifests_are_not_read_if_the_newest_is_whole),
        cmocka_unit_test(missing_objects_of_the_dead_are_looked_for_three_more_times),
        cmocka_unit_test(questions_of_gossip_and_dead_processes_take_turns),
        cmocka_unit_test(gossip_may_ask_about_many_streams),
        cmocka_unit_test(a_stream_that_was_read_before_the_node_started_over_is_read_again),
        cmocka_unit_test(a_stream_that_gossip_asked_about_is_not_read_again_when_it_is_listed),
        cmocka_unit_test(a_checkpoint_is_stored_in_parts_and_replaces_the_one_before),
        cmocka_unit_test(a_checkpoint_is_made_when_new_segments_reach_the_least_size),
        cmocka_unit_test(segments_must_grow_by_a_share_of_the_last_checkpoint),
        cmocka_unit_test(a_thousand_segments_lead_to_a_checkpoint_unless_the_last_one_is_large),
        cmocka_unit_test(a_rewrite_percent_of_zero_makes_no_checkpoints),
        cmocka_unit_test(a_large_last_segment_is_followed_by_an_empty_one),
        cmocka_unit_test(a_store_that_has_lost_objects_gets_a_checkpoint),
        cmocka_unit_test(the_empty_stream_of_a_new_replica_is_no_loss),
        cmocka_unit_test(a_checkpoint_that_comes_second_adds_what_it_knows_better_or_is_deleted),
        cmocka_unit_test(a_checkpoint_is_deleted_if_the_newest_manifest_cannot_be_found),
        cmocka_unit_test(a_manifest_names_no_objects_of_a_store_that_was_emptied),
        cmocka_unit_test(a_checkpoint_is_given_up_after_three_hours_or_if_its_name_is_taken),
        cmocka_unit_test(a_checkpoint_ends_at_each_step_when_the_node_starts_over),
        cmocka_unit_test(a_manifest_is_not_sent_again_after_the_node_started_over),
        cmocka_unit_test(a_lost_manifest_is_no_longer_reported),
        cmocka_unit_test(objects_that_a_kept_manifest_names_stay),
        cmocka_unit_test(an_unnamed_object_that_comes_back_waits_anew),
        cmocka_unit_test(garbage_waits_a_minute_for_the_manifest_to_be_listed),
        cmocka_unit_test(manifests_are_kept_for_the_configured_time),
        cmocka_unit_test(a_damaged_manifest_does_not_count_as_kept),
        cmocka_unit_test(unnamed_objects_and_ends_of_streams_go_after_six_hours),
        cmocka_unit_test(an_archive_can_be_freed_with_any_answer_unread),
        cmocka_unit_test(the_names_of_deleted_objects_are_not_kept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
