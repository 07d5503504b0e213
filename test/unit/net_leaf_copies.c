/* The copies of a leaf, against a member that the tests play. Fetches are numbered from 1. An empty reply means that the read waits. */
#include "net/leaf/copies/copies.h"
#include "net/leaf/upstream_private.h"
#include "net/leaf/wire/copies.h"
#include "net/routing/transfer/key_transfer.h"
#include "net/routing/locating/slots.h"
#include "test/unit/net_talk.h"

#define REFUSED "-TRYAGAIN ..."
enum { ID = 7, OTHER_ID = 8, TAG = 9, TAG_CLOCK = 50 };

static const struct upstream_service *const service = &copies_upstream_service;
static int64_t suspended_ms;

static struct now clocks(void *self) { return (struct now){now(self).wall_ms + suspended_ms, mono_us}; }
static void *copies(void) { return host_copies(&p->host); }
static void tick(void) { service->tick(copies(), mono_us); }

static void configure(struct node_config *node, struct config *options) {
    read_config_file(node, options);
    node->clock.now = clocks;
}

static void online(void) {
    struct upstream *u = p->host.upstream;
    if (!u->user) {
        u->user = user_new(true);
        assert_true(user_apply_text(u->user, bytes_str("on ~* +@all -strlen"), (struct user_rules){0}, &(struct buf){0}));
    }
    u->connection = ++u->status.connections;
    service->greeted(copies());
    u->stage = UPSTREAM_ONLINE;
}

static void offline(void) {
    p->host.upstream->connection = 0;
    p->host.upstream->stage = UPSTREAM_OFFLINE;
    service->offline(copies());
}

static void beat_after(int64_t ms) {
    mono_us += ms * MS;
    service->heartbeat(copies(), mono_us);
}

static bool takes_item(const uint64_t *numbers, size_t count, const struct key_transfer *record) {
    struct buf frame = {0};
    for (size_t i = 0; i < count; i++) pack_number(&frame, numbers[i]);
    if (record) key_transfer_pack(record, &frame);
    struct unpacker u = {buf_bytes(&frame), false};
    service->take(copies(), &u);
    buf_fini(&frame);
    return !u.bad;
}
#define TAKES(...) takes_item((uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t), NULL)
#define TELL(...) assert_true(TAKES(__VA_ARGS__))

static void tell_value(uint64_t fetch, const char *value) {
    struct key_transfer t = {.kind = TRANSFER_STRING, .value = bytes_str(value), .until_ms = EXPIRY_NEVER, .has_note = true};
    assert_true(note_add_tag(&t.note, (struct tag){TAG, TAG_CLOCK}));
    assert_true(takes_item((uint64_t[]){COPY_VALUE, fetch, fetch, 1}, 4, &t));
}

static void misses(const char *read, uint64_t fetch, uint64_t id, const char *value) {
    talk(&a, read, "");
    TELL(COPY_STARTED, fetch, id);
    tell_value(fetch, value);
    talk(&a, "", value);
}

static void overtake_value(const uint64_t *item, size_t count) {
    online();
    talk(&a, "GET k", "");
    TELL(COPY_STARTED, 1, ID);
    assert_true(takes_item(item, count, NULL));
    talk(&b, "GET k", "");
    tell_value(1, "old");
    talk(&a, "", "old");
    talk(&b, "", "");
    talk(&a, "GET k", "");
    TELL(COPY_STARTED, 2, ID, COPY_ABSENT, 2);
    talk(&b, "", "nil");
    talk(&a, "", "nil");
}

static void only_earlier_reads_use_an_invalidated_value(void **state) { (void)state, overtake_value((uint64_t[]){COPY_INVALID, ID}, 2); }

static void only_earlier_reads_use_a_purged_value(void **state) {
    (void)state;
    overtake_value((uint64_t[]){COPY_PURGED, TAG, PURGE_HARD, TAG_CLOCK}, 4);
}

static void a_floor_ends_older_copies_once(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "v");
    TELL(COPY_PURGED, 0, PURGE_HARD, TAG_CLOCK - 1);
    talk(&a, "GET k", "v");
    TELL(COPY_PURGED, 0, PURGE_HARD, TAG_CLOCK);
    misses("GET k", 2, ID, "v");
    talk(&a, "GET k", "v");
}

static void a_forget_spoils_the_fetch_that_it_crosses(void **state) {
    (void)state;
    online();
    talk(&b, "GET same-id", "");
    TELL(COPY_STARTED, 1, ID, COPY_FAILED, 1);
    talk(&a, "GET k", "");
    tick();
    tick();
    misses("", 2, ID, "untracked");
    misses("GET k", 3, ID, "v");
    talk(&a, "GET k", "v");
}

static void a_key_that_is_fetched_again_is_not_forgotten(void **state) {
    (void)state;
    online();
    talk(&b, "GET k", "");
    TELL(COPY_STARTED, 1, ID, COPY_FAILED, 1);
    talk(&a, "GET k", "");
    tick();
    misses("", 2, ID, "v");
    talk(&a, "GET k", "v");
}

static void a_flapping_link_neither_renews_nor_loses_copies(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "v");
    beat_after(60000);
    offline();
    for (int second = 1; second <= 5; second++) {
        online();
        tick();
        beat_after(1000);
        talk(&a, "GET k", "");
        offline();
        talk(&a, "", second < 5 ? "v" : REFUSED);
    }
}

static void several_copies_must_have_held_at_one_moment(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "old");
    offline();
    online();
    misses("GET l", 2, OTHER_ID, "new");
    offline();
    talk(&a, "GET k; GET l; MGET k l", "old new");
    talk(&a, "", REFUSED);
}

static void a_waiting_mget_also_fetches_the_keys_that_change_meanwhile(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "old");
    misses("GET l", 2, OTHER_ID, "same");
    talk(&a, "MGET k l none", "");
    talk(&b, "GET l", "same");
    assert_false(TAKES(COPY_TRACKED, 3, 1) || TAKES(COPY_TRACKED, 6, 1));
    TELL(COPY_INVALID, ID, COPY_STARTED, 3, 0, COPY_STARTED, 4, ID, COPY_TRACKED, 5, 1, COPY_ABSENT, 3);
    talk(&a, "", "");
    tell_value(4, "new");
    talk(&a, "", "[new same nil]");
}

static void a_tracked_copy_that_was_purged_is_fetched(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "purged");
    talk(&a, "MGET k none", "");
    TELL(COPY_PURGED, TAG, PURGE_HARD, TAG_CLOCK);
    talk(&b, "GET k", "");
    TELL(COPY_TRACKED, 3, 1);
    talk(&b, "", "");
    TELL(COPY_STARTED, 4, ID, COPY_ABSENT, 4);
    talk(&b, "", "nil");
}

static void a_forwarded_read_ends_the_copy_of_a_silent_group(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "v");
    copies_invalidate_suspect(copies(), ID);
    TELL(COPY_SILENT, 2000, 1, 0, SLOTS - 1);
    beat_after(2000);
    talk(&a, "GET k", "v");
    copies_invalidate_suspect(copies(), ID);
    misses("GET k", 2, ID, "newer");
}

static void a_heartbeat_from_before_a_suspension_vouches_for_nothing(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "v");
    suspended_ms += 5000;
    mono_us += MS;
    talk(&a, "GET k", "");
    service->heartbeat(copies(), mono_us - 1);
    talk(&b, "GET k", "");
    beat_after(1);
    talk(&c, "GET k", "v");
}

static void copies_of_a_silent_group_grow_old(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "v");
    misses("GET l", 2, OTHER_ID, "w");
    TELL(COPY_SILENT, 5000, 1, slot_of(bytes_str("k")), slot_of(bytes_str("k")));
    beat_after(6000);
    talk(&a, "GET l; GET k", "w");
    beat_after(1);
    talk(&b, "GET k", "v");
}

static void copies_need_the_rights_of_the_upstream_user(void **state) {
    (void)state;
    online();
    misses("GET k", 1, ID, "v");
    offline();
    talk(&a, "GET k; STRLEN k", "v " REFUSED);
    service->revoked(copies());
    talk(&a, "GET k", REFUSED);
}

static void answers_out_of_turn_are_errors(void **state) {
    (void)state;
    online();
    talk(&a, "GET k", "");
    assert_false(TAKES(COPY_STARTED, 2, ID) || TAKES(COPY_ABSENT, 1) || TAKES(COPY_NOTICES) || TAKES(COPY_SUSPECT, 1, 0, SLOTS));
    TELL(COPY_STARTED, 1, ID);
    assert_false(TAKES(COPY_STARTED, 1, ID) || TAKES(COPY_VALUE, 1, 1, 1));
    offline();
    talk(&a, "", REFUSED);
}

static void a_large_key_is_copied_again_once_it_is_quiet(void **state) {
    static char large[200000];
    struct copies_stats stats;
    (void)state;
    memset(large, 'x', sizeof large - 1);
    online();
    for (uint64_t fetch = 1; fetch <= 2; fetch++) {
        talk(&a, "GETRANGE k 0 0", "");
        TELL(COPY_STARTED, fetch, ID);
        tell_value(fetch, large);
        talk(&a, "", "x");
        TELL(COPY_INVALID, ID);
    }
    talk(&a, "GETRANGE k 0 0", "");
    TELL(COPY_STARTED, 3, ID, COPY_UNCOPIED, 3);
    suspended_ms += 10000;
    beat_after(10000);
    tick();
    talk(&b, "GETRANGE k 0 0", "");
    TELL(COPY_STARTED, 4, ID, COPY_UNCOPIED, 4);
    copies_stats(copies(), &stats);
    assert_int_equal(stats.declined_fetches, 1);
}

static void a_read_that_joins_a_cancelled_fetch_gets_the_next_one(void **state) {
    (void)state;
    online();
    talk(&a, "GET k", "");
    TELL(COPY_STARTED, 1, ID, COPY_CANCELLED, 1);
    misses("", 2, ID, "v");
}

#define LEAF(test) TALK_WITH(test, "upstream member:1")

int main(void) {
    const struct CMUnitTest tests[] = {
        LEAF(only_earlier_reads_use_an_invalidated_value),
        LEAF(only_earlier_reads_use_a_purged_value),
        LEAF(a_floor_ends_older_copies_once),
        LEAF(a_forget_spoils_the_fetch_that_it_crosses),
        LEAF(a_key_that_is_fetched_again_is_not_forgotten),
        LEAF(a_flapping_link_neither_renews_nor_loses_copies),
        LEAF(several_copies_must_have_held_at_one_moment),
        LEAF(a_waiting_mget_also_fetches_the_keys_that_change_meanwhile),
        LEAF(a_tracked_copy_that_was_purged_is_fetched),
        LEAF(a_forwarded_read_ends_the_copy_of_a_silent_group),
        LEAF(a_heartbeat_from_before_a_suspension_vouches_for_nothing),
        LEAF(copies_of_a_silent_group_grow_old),
        LEAF(copies_need_the_rights_of_the_upstream_user),
        LEAF(a_large_key_is_copied_again_once_it_is_quiet),
        LEAF(a_read_that_joins_a_cancelled_fetch_gets_the_next_one),
        LEAF(answers_out_of_turn_are_errors),
    };
    before_place_opens = configure;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
