/* Idle times of keys, and what a client tells of itself. */
#include "test/unit/net_talk.h"

#define SECONDS INT64_C(1000000)

static void the_time_counts_from_the_last_use_or_the_first_question(void **state) {
    (void)state;
    talk(&a, "MSET k 1 l 2", "+OK");
    mono_us += 50 * SECONDS;
    talk(&a, "OBJECT IDLETIME k; OBJECT IDLETIME none", ":0 nil");
    mono_us += 10 * SECONDS + 1;
    talk(&a, "GET l; TTL k; EXISTS k; TYPE k; OBJECT ENCODING k", "2 :-1 :1 +string int");
    mono_us += 3 * SECONDS;
    talk(&a, "OBJECT IDLETIME k; OBJECT IDLETIME l", ":13 :3");
    talk(&a, "SELECT 1; SET k 1; OBJECT IDLETIME k; SELECT 0; OBJECT IDLETIME k", "+OK +OK :0 +OK :13");
    talk(&a, "EVAL \"return redis.call('get','k')\" 0; OBJECT IDLETIME k", "1 :0");
}

static void a_client_may_look_without_touching(void **state) {
    (void)state;
    talk(&a, "SET k 1; CLIENT NO-TOUCH on", "+OK +OK");
    mono_us += 5 * SECONDS + 1;
    talk(&a, "GET k; MULTI; GET k; EXEC; EVAL \"return redis.call('get','k')\" 0; OBJECT IDLETIME k", "1 +OK +QUEUED [1] 1 :5");
    talk(&a, "CLIENT INFO; TOUCH k; OBJECT IDLETIME k", "...flags=T ... :1 :0");
}

static void times_outlive_the_growth_of_the_table_and_deleted_keys_leave_it(void **state) {
    (void)state;
    mono_us += 7 * SECONDS;
    talk(&a, "SET old 1", "+OK");
    mono_us += 2 * SECONDS + 1;
    for (int i = 0; i < 5000; i++) talk(&a, text_of("SET k%d 1; DEL k%d", i, i), "+OK :1");
    assert_in_range(p->node->idle_bytes, 1, 4096);
    for (int i = 0; i < 2000; i++) talk(&a, text_of("SET k%d 1", i), "+OK");
    talk(&a, "OBJECT IDLETIME old; OBJECT IDLETIME k0; OBJECT IDLETIME k1999", ":2 :0 :0");
}

static void a_client_names_its_library(void **state) {
    (void)state;
    talk(&a, "CLIENT SETINFO LIB-NAME py(x); CLIENT SETINFO lib-ver 1.2; CLIENT INFO", "+OK +OK ... lib-name=py(x) lib-ver=1.2\n");
    talk(&a, "CLIENT SETINFO lib-ver 'a b'; CLIENT SETINFO colour red",
         "-ERR lib-ver cannot contain spaces... -ERR Unrecognized option 'colour'");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        TALK(the_time_counts_from_the_last_use_or_the_first_question),
        TALK_WITH(a_client_may_look_without_touching, "note-idle-times yes"),
        TALK_WITH(times_outlive_the_growth_of_the_table_and_deleted_keys_leave_it, "note-idle-times yes"),
        TALK(a_client_names_its_library),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
