/* The table of a leaf's dependencies, and their bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lattice/storage/state.h"
#include "net/engine/dependencies.h"
#include "test/unit/net_talk.h"

static const struct replica_id WRITER = {1, 1};

static void add(struct dependencies *all, enum dependency_kind kind, uint64_t id, uint64_t counter) {
    dependencies_add(all, &(struct dependency){kind, .id = id, .count = 1, .dots = &(struct named_dot){WRITER, counter}});
}

static uint64_t counter_of(struct dependencies *all, enum dependency_kind kind, uint64_t id) {
    struct dependency d = {kind, .id = id};
    uint64_t counter = dependencies_find(all, &d) ? dependency_counter(&d, WRITER) : 0;
    dependency_fini(&d);
    return counter;
}

static void only_states_that_the_member_has_are_folded(void **state) {
    (void)state;
    struct dependencies *all = dependencies_new(&(struct dependencies_config){0});
    add(all, DEPENDS_APPLIED, 0, 5);
    add(all, DEPENDS_STRING, 1, 4);
    add(all, DEPENDS_VALUE, 2, 9);
    add(all, DEPENDS_STABLE, 0, 1);
    assert_int_equal(dependencies_size(all).keys, 2);
    add(all, DEPENDS_STABLE, 0, 1);
    assert_int_equal(dependencies_size(all).keys, 1);
    assert_int_equal(counter_of(all, DEPENDS_FOLDED, 0), 4);
    for (uint64_t id = 3; id < 40000; id++) add(all, DEPENDS_STRING, id, 5);
    assert_true(dependencies_size(all).bytes < 3U << 20);
    assert_int_equal(counter_of(all, DEPENDS_FOLDED, 0), 5);
    assert_int_equal(counter_of(all, DEPENDS_VALUE, 2), 9);
    add(all, DEPENDS_ENDED, 0, 3);
    assert_int_equal(counter_of(all, DEPENDS_FOLDED, 0), 3);
    dependencies_drop(all);
}

static void a_logout_outlasts_the_values_and_misses_of_a_busy_leaf(void **state) {
    (void)state;
    struct dependencies *all = dependencies_new(&(struct dependencies_config){0});
    struct dependency read = {DEPENDS_ABSENT, .is_fetch = true, .count = 1, .dots = &(struct named_dot){WRITER, 7}};
    add(all, DEPENDS_ABSENT, 0, 7);
    for (; read.id < 40000; read.id++) {
        read.kind = read.id % 2 ? DEPENDS_STRING : DEPENDS_ABSENT;
        dependencies_add(all, &read);
    }
    assert_int_equal(counter_of(all, DEPENDS_ABSENT, 0), 7);
    dependencies_drop(all);
}

static void items_survive_many_processes_and_fail_if_cut(void **state) {
    (void)state;
    struct buf bytes = {0}, sent = {0}, read = {0};
    struct dependency d;
    for (uint64_t i = 0; i <= 5000; i++)
        dependency_pack(&bytes, &sent, &(struct dependency){.count = 1, .dots = &(struct named_dot){{i / 2, 1}, i + 1}});
    struct unpacker u = {bytes_of(bytes.data, bytes.len - 1), false};
    uint64_t count = 0;
    for (; dependency_unpack(&u, &read, &d); dependency_fini(&d), count++)
        assert_int_equal(dependency_counter(&d, (struct replica_id){count / 2, 1}), count + 1);
    assert_int_equal(count, 5000);
    assert_true(u.bad);
    buf_fini(&bytes);
    buf_fini(&sent);
    buf_fini(&read);
}

static void read_after_a_retired_write(int64_t ahead_ms, const char *reply) {
    struct key_ref ref;
    uint32_t shard = node_locate(p->node, bytes_str("k"), &ref), replica;
    struct named_dot dot = {{77, 1}, 1};
    uint64_t clock = (uint64_t)(node_now(p->node).wall_ms + ahead_ms) << 16;
    assert_int_equal(replicas_intern(p->node->replicas, dot.process, &replica), STATUS_OK);
    vclock_raise(&p->node->shards[shard]->context.applied, replica, DOT_COUNTER_MAX);
    struct dependencies *all = a.session->dependencies = dependencies_new(&(struct dependencies_config){0});
    dependencies_add(all, &(struct dependency){DEPENDS_STRING, .shard = shard, .id = ref.hash, .clock = clock, .count = 1, .dots = &dot});
    talk(&a, "GET k", reply);
    a.session->dependencies = NULL;
    dependencies_drop(all);
}

static void a_string_from_a_clock_far_ahead_hides_no_later_one(void **state) {
    (void)state;
    talk(&b, "SET k v", "+OK");
    read_after_a_retired_write(1000, "nil");
    read_after_a_retired_write(3600000, "v");
}

#define LACKS "-TRYAGAIN the upstream lacks writes that this leaf has seen; see INFO leaf"

/* Client `a` becomes one of a leaf that has just come, and has seen this write to k. Returns the key's shard. */
static struct shard *come_with_write(uint64_t counter) {
    struct key_ref ref;
    uint32_t shard = node_locate(p->node, bytes_str("k"), &ref);
    struct named_dot dot = {{77, 1}, counter};
    dependencies_drop(a.session->dependencies);
    struct dependencies *all = a.session->dependencies =
        dependencies_new(&(struct dependencies_config){.options = a.session->host->config});
    dependencies_add(all, &(struct dependency){DEPENDS_VALUE, .shard = shard, .id = ref.hash, .count = 1, .dots = &dot});
    dependencies_begin_wait(all, mono_us);
    return p->node->shards[shard];
}

static void a_command_waits_then_is_refused_and_then_runs_without_a_write(void **state) {
    (void)state;
    uint32_t replica;
    assert_int_equal(replicas_intern(p->node->replicas, (struct replica_id){77, 1}, &replica), STATUS_OK);
    struct shard *shard = come_with_write(1);
    talk(&a, "MULTI;INCR k;EXEC", "+OK +QUEUED");
    vclock_raise(&shard->context.applied, replica, 1);
    talk(&a, "", "[:1]");
    come_with_write(2);
    takes(&a, "INCR k", SECOND_US, LACKS);
    mono_us += 4 * SECOND_US - 1;
    talk(&a, "DEL k;FLUSHALL", LACKS " " LACKS);
    mono_us++;
    talk(&a, "INCR k", ":2");
    dependencies_drop(a.session->dependencies);
    a.session->dependencies = NULL;
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_states_that_the_member_has_are_folded), cmocka_unit_test(items_survive_many_processes_and_fail_if_cut),
        cmocka_unit_test(a_logout_outlasts_the_values_and_misses_of_a_busy_leaf),
        TALK(a_command_waits_then_is_refused_and_then_runs_without_a_write),
        cmocka_unit_test_setup_teardown(a_string_from_a_clock_far_ahead_hides_no_later_one, begin_talk, end_talk)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
