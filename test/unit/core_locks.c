/* The checker of the order of locks (sim/locks). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/lanes.h"
#include "core/latch.h"
#include "core/locks.h"

STATIC_LOCK(gossip, LOCK_GOSSIP)
STATIC_LOCK(growing, LOCK_GROWING)
STATIC_LOCK(shard, LOCK_SHARD)
STATIC_LOCK(other_shard, LOCK_SHARD)

static void await_abort(pid_t child, const int errors[2], const char *expected) {
    char text[200] = "";
    int status;
    close(errors[1]);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == SIGABRT);
    assert_true(read(errors[0], text, sizeof text - 1) > 0);
    assert_non_null(strstr(text, expected));
    close(errors[0]);
}

/* True in a child process, which must abort with this text. */
static bool is_child(const char *expected) {
    int errors[2];
    assert_int_equal(pipe(errors), 0);
    pid_t child = fork();
    if (child) {
        await_abort(child, errors, expected);
        return false;
    }
    dup2(errors[1], STDERR_FILENO);
    signal(SIGABRT, _exit); /* leaves no core file */
    return true;
}

#define ASSERT_ABORTS(call, expected) (is_child(expected) ? ((void)(call), _exit(0)) : (void)0)

static void a_wrong_order_aborts_with_both_names(void **state) {
    (void)state;
    pthread_rwlock_t persistence;
    rwlock_init(&persistence, LOCK_TIER_PERSISTENCE);
    pthread_mutex_lock(&gossip);
    pthread_mutex_lock(&shard);
    pthread_mutex_unlock(&gossip);
    ASSERT_ABORTS(pthread_mutex_lock(&gossip), "LOCK_GOSSIP while it holds LOCK_SHARD");
    ASSERT_ABORTS(lock_try_first(&gossip), "LOCK_GOSSIP while it holds LOCK_SHARD");
    ASSERT_ABORTS(pthread_rwlock_rdlock(&persistence), "LOCK_TIER_PERSISTENCE while it holds LOCK_SHARD");
    pthread_mutex_unlock(&shard);
    pthread_rwlock_destroy(&persistence);
}

static void only_the_holder_of_growing_waits_for_a_second_shard(void **state) {
    (void)state;
    assert_int_equal(pthread_mutex_trylock(&shard), 0);
    ASSERT_ABORTS(pthread_mutex_lock(&other_shard), "LOCK_SHARD while it holds LOCK_SHARD");
    ASSERT_ABORTS(pthread_mutex_lock(&growing), "LOCK_GROWING while it holds LOCK_SHARD");
    assert_int_equal(pthread_mutex_trylock(&growing), 0);
    pthread_mutex_lock(&other_shard);
    pthread_mutex_unlock(&other_shard);
    pthread_mutex_unlock(&shard);
    pthread_mutex_unlock(&growing);
}

static void all_lanes_count_as_one_lock(void **state) {
    (void)state;
    struct lanes lanes;
    lanes_plan(3);
    lanes_init_lock(&lanes, LOCK_PURGES);
    lanes_lock_all(&lanes);
    lanes_unlock_all(&lanes);
    lanes_lock_own(&lanes);
    ASSERT_ABORTS(lanes_lock_all(&lanes), "LOCK_PURGES while it holds LOCK_PURGES");
    lanes_unlock_own(&lanes);
    lanes_fini_lock(&lanes);
}

static void a_reader_in_a_latch_waits_for_no_shard(void **state) {
    (void)state;
    _Atomic uint64_t seat = 0;
    struct latch latch = {.slots = &seat, .count = 1};
    latch_open(&latch, 0);
    assert_true(latch_enter(&latch, 0));
    ASSERT_ABORTS(pthread_mutex_lock(&shard), "LOCK_SHARD while it holds LOCK_LATCH");
    latch_leave(&latch, 0);
}

static void a_mutex_without_a_rank_aborts(void **state) {
    (void)state;
    pthread_mutex_t zeroed = PTHREAD_MUTEX_INITIALIZER;
    ASSERT_ABORTS(pthread_mutex_lock(&zeroed), "has no rank");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wrong_order_aborts_with_both_names), cmocka_unit_test(only_the_holder_of_growing_waits_for_a_second_shard),
        cmocka_unit_test(all_lanes_count_as_one_lock),          cmocka_unit_test(a_reader_in_a_latch_waits_for_no_shard),
        cmocka_unit_test(a_mutex_without_a_rank_aborts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
