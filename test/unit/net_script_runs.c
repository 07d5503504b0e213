/* Where and when scripts run: in jobs, beside slow ones, and anew. Also libraries, and the texts that threads share. One thread plays all parts. */
#include "net/clients/job.h"
#include "net/clients/libraries.h"
#include "net/clients/scripts.h"
#include "net/engine/code.h"
#include "net/engine/holding.h"
#include "test/unit/captured_log.h"
#include "test/unit/net_null_disk.h"
#include "test/unit/net_talk.h"

#define SPIN " for i = 1, 100000 do end " /* the script looks at the clock ten times */
#define SHA_OF_1 "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
#define LIBRARY(name, function, body) "\"#!lua name=" name "\\nredis.register_function('" function "', function() " body " end)\""

static uint32_t shard_of(const char *key) { return node_shard_of(p->node, bytes_str(key)); }

/* ---------------------------------------------------------------- libraries */

static void libraries_are_listed_and_counted(void **state) {
    (void)state;
    talk(&a, "FUNCTION LOAD " LIBRARY("one", "f_1", "return 1") "; FUNCTION LOAD " LIBRARY("one", "x", ""), "one -ERR Library 'one' already exists");
    talk(&a, "FUNCTION LOAD \"#!lua  name=two\\nredis.register_function{function_name='g', callback=function() end, description='d', flags={'no-writes'}}\"",
         "two");
    talk(&a, "FUNCTION LIST LIBRARYNAME T*", "[[library_name two engine LUA functions [[name g description d flags [+no-writes]]]]]");
    talk(&a, "FUNCTION LIST WITHCODE",
         "[[library_name two ...] [library_name one engine LUA functions [[name f_1 description nil flags []]] library_code #!lua ...end)]]");
    talk(&a, "FUNCTION STATS", "[running_script nil engines [LUA [libraries_count :2 functions_count :2]]]");
    talk(&a, "FUNCTION LIST x; FUNCTION LIST LIBRARYNAME", "-ERR Unknown argument x -ERR library name argument was not given");
    talk(&a, "FUNCTION LOAD x y; FUNCTION LOAD x; FUNCTION LOAD #!",
         "-ERR Unknown option given: x -ERR Missing library metadata -ERR Invalid library metadata");
    talk(&a, "FUNCTION LOAD \"#!lua name=\\n\"; FUNCTION LOAD \"#!lua name=a-\\n\"", "-ERR Library names can only... -ERR Library names can only...");
    talk(&a, "FUNCTION LOAD \"#!js name=a\\n\"; FUNCTION LOAD \"#!lua name=a\\n\"", "-ERR Engine 'js' not found -ERR No functions registered");
    talk(&a, "FUNCTION LOAD " LIBRARY("three", "g", "") "; FCALL f_1 x", "-ERR Function g already exists -ERR Bad number of keys provided");
    talk(&a, "FUNCTION LOAD REPLACE " LIBRARY("one", "f_1", "return 2") "; FLUSHALL; FCALL f_1 0", "one +OK :2");
    talk(&a, "FUNCTION DELETE one; FUNCTION DELETE one; FCALL f_1 0", "+OK -ERR Library not found -ERR Function not found");
    talk(&a, "FUNCTION LOAD \"#!lua name=n\\nlocal n = 0 redis.register_function('n', function() n = n + 1 return n end)\"; FCALL n 0", "n :1");
    talk(&a, "SCRIPT FLUSH; FCALL n 0; FUNCTION FLUSH x; FUNCTION FLUSH SYNC; FUNCTION LIST",
         "+OK :2 -ERR FUNCTION FLUSH only supports SYNC|ASYNC option +OK []");
    look_us = 1000;
    talk(&a, "FUNCTION LOAD \"#!lua name=a\\n" SPIN "\"", "-ERR No functions registered");
    look_us = 100000;
    talk(&a, "FUNCTION LOAD \"#!lua name=a\\n" SPIN "\"", "-ERR ...FUNCTION LOAD timeout...");
}

static void restore(const struct buf *dump, const char *policy, const char *want) {
    buf_put_str(&a.query, "*4\r\n$8\r\nFUNCTION\r\n$7\r\nRESTORE\r\n");
    buf_put_bytes(&a.query, buf_bytes(dump));
    talk(&a, text_of("$%zu;%s", strlen(policy), policy), want);
}

static void a_dump_is_restored_as_its_policy_says(void **state) {
    (void)state;
    struct buf dump = {0};
    talk(&a, "FUNCTION LOAD " LIBRARY("one", "f", "return 1") "; FUNCTION LOAD " LIBRARY("two", "g", "return 2"), "one two");
    assert_true(send(&a, "FUNCTION DUMP\r\n"));
    buf_put_bytes(&dump, buf_bytes(&a.out));
    a.out.len = 0;
    talk(&a, "FUNCTION FLUSH; FUNCTION LOAD " LIBRARY("other", "h", "return 3"), "+OK other");
    restore(&dump, "x", "-ERR Wrong restore policy given...");
    restore(&dump, "APPEND", "+OK");
    restore(&dump, "APPEND", "-ERR Library two already exists");
    talk(&a, "FCALL f 0; FCALL g 0; FCALL h 0; FUNCTION DELETE one; FUNCTION LOAD " LIBRARY("a", "f", ""), ":1 :2 :3 +OK a");
    restore(&dump, "REPLACE", "-ERR Function f already exists");
    restore(&dump, "FLUSH", "+OK");
    talk(&a, "FCALL f 0; FCALL h 0", ":1 -ERR Function not found");
    talk(&a, "FUNCTION RESTORE x; FUNCTION RESTORE x y z", "-ERR DUMP payload version or checksum are wrong " ARITY("function|restore"));
    buf_fini(&dump);
}

static void of_concurrent_libraries_with_one_function_the_first_name_wins(void **state) {
    (void)state;
    struct call call = {.node = p->node, .now_ms = 1000};
    for (const char *name = "cab"; *name; name++)
        code_set(&call, CODE_LIBRARY, bytes_of(name, 1), bytes_str(text_of("#!lua name=%c\nlocal function f() return '%c' end redis.register_function('%c', f) "
                                                                           "redis.register_function('f', f)", *name, *name, *name)));
    code_set(&call, CODE_LIBRARY, bytes_str("d"), bytes_str("no code"));
    capture_log(LOG_WARNING);
    talk(&a, "FCALL f 0; FCALL b 0; FUNCTION STATS", "a -ERR Function not found [... [libraries_count :1 functions_count :2]]]");
    expect("the log", logged(),
           "# The library b cannot be used: Function f already exists\n# The library c ...\n# The library d cannot be used: Missing library metadata\n");
    assert_true(code_remove(&call, CODE_LIBRARY, NULL));
    assert_false(code_remove(&call, CODE_LIBRARY, NULL));
}

/* -------------------------------------------------------------------- texts */

/* Client b gets a worker of its own. */
static struct worker second;
static void part(void) {
    go(&b);
    worker_init(&second, &p->host);
    come(&b, &second, 2);
}
static void end_parting(void) {
    go(&b);
    worker_fini(&second);
}

static void threads_share_texts_until_a_flush(void **state) {
    (void)state;
    part();
    talk(&a, "EVAL 'return 1' 0; EVAL '' 0", ":1 nil");
    talk(&b, "EVALSHA " SHA_OF_1 " 0; SCRIPT EXISTS x " SHA_OF_1, ":1 [:0 :1]");
    assert_int_equal(scripts_count(p->host.scripts), 2);
    struct compiled *compiled = interpreter_find_sha(second.interpreter, bytes_str(SHA_OF_1));
    assert_true(compiled && compiled == interpreter_find_body(second.interpreter, bytes_str("return 1")));
    assert_int_equal(compiled->script->hash, UINT64_C(0xe0e1f9fabfc9d480));
    talk(&a, "SCRIPT FLUSH", "+OK");
    assert_int_equal(scripts_count(p->host.scripts), 0);
    talk(&b, "EVALSHA " SHA_OF_1 " 0; EVALSHA x 0; SCRIPT LOAD 'return 1'", "-NOSCRIPT... -NOSCRIPT... " SHA_OF_1);
    scripts_heard(p->host.scripts, 7); /* the text is left only where other nodes have it, too */
    talk(&a, "EVALSHA E0E1F9FABFC9D4800C877A703B823AC0578FF8DB 0; SCRIPT EXISTS " SHA_OF_1 "0; SCRIPT FLUSH; SCRIPT EXISTS " SHA_OF_1, ":1 [:0] +OK [:0]");
    talk(&a, "EVAL 'return 1' 0; EVAL \"redis.call('DEL', 'k')\" 0; EVAL '' 0", ":1 nil nil");
    assert_int_equal(p->worker.interpreter->by_sha.count, 3);
    assert_true(interpreter_find_body(p->worker.interpreter, bytes_str("redis.call('DEL', 'k')"))->history.writes);
    code_count_flush(&(struct call){.node = p->node, .now_ms = 1000}); /* as if it came from another node */
    talk(&a, "SCRIPT EXISTS " SHA_OF_1, "[:0]");
    end_parting();
}

static void a_text_that_is_sent_after_a_flush_in_another_thread_is_known(void **state) {
    (void)state;
    part();
    talk(&a, "EVAL 'return 1' 0", ":1");
    talk(&b, "SCRIPT FLUSH", "+OK");
    talk(&a, "EVAL 'return 1' 0; EVALSHA " SHA_OF_1 " 0", ":1 :1");
    end_parting();
}

static void first_lines_and_writes_are_checked(void **state) {
    (void)state;
    int syncs;
    talk(&a, "EVAL #! 0; EVAL \"#!lua flags=\\nreturn 1\" 0; EVAL \"#!x\\n\" 0",
         "-ERR Invalid script shebang :1 -ERR Unexpected engine in script shebang: #!x");
    talk(&a, "EVAL \"#!lua x\\n\" 0; EVAL \"#!lua flags=allow-oom,x\\n\" 0", "-ERR Unknown lua shebang option: x -ERR Unexpected flag in script shebang: x");
    talk(&a, "EVAL \"#!lua flags=no-writes\\nredis.call('PUBLISH', 1, 1)\" 0", "-ERR Write commands are not allowed from read-only scripts...");
    talk(&a, "EVAL_RO \"#!lua\\n\" 0; EVAL + 0",
         "-ERR Can not execute a script with write flag... -ERR Error compiling script (new function): user_script:1:...");
    talk(&a, "EVAL '' 1; EVAL '' -1; EVAL '' x",
         "-ERR Number of keys can't be greater than number of args -ERR Number of keys can't be negative " NOT_INTEGER);
    talk(&a, "MULTI; SET k 1; EVAL \"redis.call('SWAPDB', 0, 1)\" 0; GET k; SWAPDB 0 1; EXEC", "... [+OK nil nil +OK]");
    struct keeper *keeper = keep_nothing(p->node, &syncs);
    disk_fails = true;
    talk(&a, "EVAL \"redis.call('SET', 'k', 2)\" 0; PING", "-MISCONF... +PONG");
    talk(&a, "EVAL \"#!lua\\n\" 0; EVAL \"redis.call('DEL', 'k')\" 0; EVAL \"return redis.call('GET', 'k')\" 0", "-MISCONF... -MISCONF... 2");
    disk_fails = false;
    node_keep(p->node, NULL, false);
    keeper_free(keeper);
}

/* --------------------------------------------------------------------- jobs */

static struct job *job; /* there is room for one */
static bool take_job(void *arg, struct job *fresh) {
    assert_ptr_equal(arg, p);
    if (job) return false;
    job = fresh;
    job->refs++;
    return true;
}

static void do_job(void) {
    assert_non_null(job);
    job->run(job);
    job->done = true;
    job_drop(job);
    job = NULL;
}

static void a_script_runs_in_a_job_until_it_was_quick(void **state) {
    (void)state;
    static const char sets[] = "EVAL \"redis.call('SET', KEYS[1], 1, 'PX', 50) return {redis.call('GET', 'none'), redis.call('PEXPIRETIME', 'k')}\" 1 k";
    p->host.ports.run = take_job;
    talk(&a, "HELLO 3; SELECT 1", "{...} +OK");
    talk(&a, sets, "");
    talk(&a, "", "");
    talk(&b, "EVAL 'return 1' 0", "");
    assert_int_equal(b.session->wait.deadline_us, mono_us + 10000);
    mono_us += 7000;
    resp_speak(false);
    do_job();
    assert_true(request_retry(a.session, &a.out));
    hears(&a, "*2\r\n_\r\n:1057\r\n");
    assert_int_equal(*a.session->wrote, (SINCE_WAIT | SINCE_MESSAGE) << 2 * node_shard_of(p->node, names_add(&a.session->names, 1, bytes_str("k"))));
    talk(&a, sets, "[nil :1057]");
    talk(&b, "", "");
    go(&b);
    do_job();
    struct script *script = scripts_add(p->host.scripts, bytes_str("return 1"));
    assert_true(scripts_is_quick(p->host.scripts, script->hash));
    script_drop(script);
    assert_null(p->host.scripts->interpreters->next->next); /* both jobs have used the same one */
    assert_int_equal(p->wakes, 0);
}

static void a_script_that_turns_out_slow_moves_unless_it_has_written(void **state) {
    (void)state;
    static const char spins[] = "EVAL \"if ARGV[1] then redis.call('INCR', 'n') end" SPIN "return 7\" 0";
    p->host.ports.run = take_job;
    static const int looks_us[] = {0, 1000, 0}; /* it is unknown; it is quick but turns out slow; it is known as slow */
    for (int i = 0; i < 3; i++) {
        look_us = looks_us[i];
        talk(&a, spins, "");
        do_job();
        talk(&a, "", ":7");
    }
    look_us = 100;
    talk(&a, spins, ":7");
    look_us = 1000;
    talk(&a, text_of("%s writes; GET n", spins), ":7 1");
    assert_int_equal(p->wakes, 2);
}

/* ------------------------------------------------------------- slow scripts */

/* The clock calls this once, when a script has become slow, and stands still meanwhile. */
static void (*meanwhile)(void);
static int64_t slow_since(void) { return scripts_slow_since(p->host.scripts, &(bool){0}); }
static struct now now_and_others(void *self) {
    void (*act)(void) = meanwhile;
    if (act && slow_since()) {
        meanwhile = NULL;
        look_us = 0;
        act();
        look_us = 1000;
    }
    return now(self);
}

static int told_long;
static void on_long(void *owner) { told_long += owner == &a; }

static void run_slowly(const char *commands, void (*act)(void), const char *want) {
    p->node->clock.now = now_and_others;
    a.session->takes_long = on_long;
    meanwhile = act;
    look_us = 1000;
    talk(&a, commands, want);
    look_us = 0;
    assert_true(!meanwhile && !slow_since());
}

static void others_wait_and_kill_the_function(void) {
    int64_t busy_us = slow_since() + 5000000;
    talk(&b, "GET free; FUNCTION KILL", "nil -NOTBUSY...");
    takes(&b, "GET k", busy_us - mono_us, "-" SCRIPTS_BUSY_FUNCTION);
    talk(&b, "FUNCTION STATS", "[running_script [name f command [FCALL f 1 k] duration_ms :5000] engines ...]");
    talk(&b, "KEYS *; EVAL 'return 1' 1 k; EVAL \"redis.call('GET', 'k')\" 0; MGET 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7 8 9 k",
         "-BUSY... -BUSY... -BUSY... -BUSY...NOSAVE.");
    talk(&b, "MULTI; GET k; INFO; EXEC; EXEC",
         "+OK +QUEUED +QUEUED -EXECABORT Transaction discarded because of: " SCRIPTS_BUSY_FUNCTION " -ERR EXEC without MULTI");
    talk(&b, "SCRIPT KILL; FUNCTION KILL", "-" SCRIPTS_BUSY_FUNCTION " +OK");
    talk(&c, "", "");
    assert_int_equal(c.session->wait.due_us, mono_us + 10000);
}

static void a_transaction_waits(void) {
    assert_true(p->node->slow_growing);
    talk(&b, "MULTI; INCR k; EXEC", "+OK +QUEUED");
    assert_int_equal(b.session->shown.queued, 1);
}

static void the_server_stops(void) {
    assert_int_equal(p->node->slow_count, 16);
    mono_us += 5000000;
    talk(&b, "SCRIPT KILL; EVAL '' 1 k; FUNCTION STATS", "-UNKILLABLE... -" SCRIPTS_BUSY_SCRIPT " [running_script [...functions_count :1]]]");
    p->host.scripts->ends = true;
}

static void clients_that_need_the_keys_of_a_slow_script_wait(void **state) {
    (void)state;
    part();
    told_long = 0;
    talk(&a, "FUNCTION LOAD " LIBRARY("l", "f", SPIN), "l");
    talk(&c, "BLPOP k 0", "");
    run_slowly("FCALL f 1 k", others_wait_and_kill_the_function, "-ERR Script killed by user...");
    run_slowly("EVAL \"redis.call('INCR', 'k')" SPIN "return redis.call('INCR', 'k')\" 0", a_transaction_waits, ":2");
    talk(&b, "", "[:3]");
    run_slowly("MULTI; EVAL \"redis.call('INCR', 'k')" SPIN "\" 0; EXEC", the_server_stops, "+OK +QUEUED [-ERR The server stops...]");
    assert_true(told_long == 3 && p->wakes == 3 && !node_has_slow(p->node) && !p->node->slow_growing);
    end_parting();
}

/* As another script would. */
static void hold_slowly(const char *key, bool holds) {
    if (holds) node_lock(p->node, shard_of(key));
    node_set_slow(p->node, shard_of(key), holds);
    if (!holds) node_unlock(p->node, shard_of(key));
}

static void a_slow_script_that_begins_anew_says_again_that_it_is_slow(void **state) {
    (void)state;
    told_long = 0;
    a.session->takes_long = on_long;
    look_us = 1000;
    hold_slowly("k", true);
    talk(&a, "EVAL \"" SPIN "return redis.call('GET', 'k')\" 1 free", "");
    hold_slowly("k", false);
    assert_int_equal(told_long, 2);
    assert_int_equal(slow_since(), 0);
    talk(&a, "", "nil");
    assert_int_equal(told_long, 3);
}

static void the_oldest_of_several_slow_scripts_is_shown(void **state) {
    (void)state;
    static const int64_t began_us[] = {5000, 2000, 9000};
    for (int i = 0; i < 3; i++) {
        struct interpreter *one = interpreter_new(p->host.scripts);
        one->running = (struct running){.slow = true, .since_us = began_us[i]};
        interpreter_give_back(p->host.scripts, one);
    }
    assert_int_equal(slow_since(), 2000);
    assert_true(send(&a, "FUNCTION STATS\r\n"));
    buf_put_byte(&a.out, 0);
    assert_non_null(strstr((char *)a.out.data, "duration_ms\r\n:998\r\n"));
}

static enum held add(struct holding *h, const char *command, const char *key) {
    const struct bytes argv[] = {bytes_str(command), bytes_str(key)};
    return holding_add(h, &(struct call){.node = p->node, .command = command_named(*argv), .argv = argv, .argc = 2});
}
static void other_script_ends(void *owner) { (void)owner, hold_slowly("k", false); }

static void a_script_waits_for_shards_only_when_that_is_safe(void **state) {
    (void)state;
    static struct holding h;
    const struct bytes argv[] = {bytes_str("eval"), bytes_str(""), bytes_str("1"), bytes_str("free")};
    struct call call = {.node = p->node, .command = command_named(*argv), .argv = argv, .argc = 4, .session = a.session, .now_ms = 1000};
    memset(&h, 0xff, sizeof h);
    hold_slowly("k", true);
    assert_int_equal(holding_begin(&h, &call, false, false), HELD);
    assert_int_equal(add(&h, "get", "k"), HELD_NOT);
    assert_int_equal(pthread_mutex_trylock(&p->node->growing), 0);
    assert_int_equal(add(&h, "incr", "free"), HELD_NOT);
    pthread_mutex_unlock(&p->node->growing);
    holding_slow(&h);
    assert_false(p->node->slow_growing);
    assert_int_equal(add(&h, "incr", "free"), HELD);
    assert_true(p->node->slow_growing && h.clock < UINT64_MAX);
    holding_end(&h);
    assert_false(p->node->slow_growing);
    assert_int_equal(holding_begin(&h, &call, true, false), HELD);
    assert_int_equal(add(&h, "get", "k"), HELD_SLOW);
    assert_int_equal(add(&h, "incr", "free"), HELD);
    a.session->takes_long = other_script_ends;
    assert_int_equal(add(&h, "get", "k"), HELD);
    assert_true(node_is_slow(p->node, shard_of("k")) && !node_try_lock(p->node, shard_of("k")));
    holding_end(&h);
    assert_false(node_has_slow(p->node));
}

static void a_client_with_a_worker_of_its_own_keeps_its_messages_and_writes(void **state) {
    (void)state;
    int syncs;
    struct keeper *keeper = keep_nothing(p->node, &syncs);
    talk(&a, "HELLO 3; SUBSCRIBE s; EVAL '' 0", "{...} <subscribe s :1> nil");
    struct interpreter *usual = p->worker.interpreter;
    assert_true(send(&c, "SET c 1\r\n") && send(&a, "SET a 1\r\n") && send(&b, "SET b 1\r\n"));
    worker_split(a.session);
    assert_true(a.session->worker->interpreter == usual && p->worker.interpreter != usual && a.session->counts != p->worker.counts);
    talk(&b, "PUBLISH s x", "+OK :1");
    assert_true(a.out.len == strlen("+OK\r\n") && !c.session->unsettled.listed && !a.session->unsettled.listed);
    assert_true(send(&a, "SET a 2\r\n"));
    worker_rejoin(&p->worker, a.session);
    assert_true(p->worker.interpreter == usual && a.session->counts == p->worker.counts);
    disk_fails = true;
    talk(&a, "", "-MISCONF... -MISCONF... <message s x>");
    disk_fails = false;
    node_keep(p->node, NULL, false);
    keeper_free(keeper);
}

static void a_job_goes_by_the_time_at_which_it_runs(void **state) {
    (void)state;
    p->host.ports.run = take_job;
    talk(&a, "SET k v PX 50; EVAL \"redis.call('MGET', unpack(KEYS)) return redis.call('PTTL', 'k')\" 18 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7 8 9", "+OK");
    mono_us += 7000;
    do_job();
    talk(&a, "EVAL \"#!lua\\nerror('x')\" 0", ":43");
    do_job();
    talk(&a, "", "-ERR user_script:2: x...");
}

static void flushed_scripts_leave_no_memory_behind(void **state) {
    (void)state;
    for (int i = 0; i < 100; i++) talk(&a, text_of("EVAL \"return #'%016000d'\" 0; SCRIPT FLUSH", i), ":16000 +OK");
}

static void compiled_scripts_leave_room_for_running_ones(void **state) {
    (void)state;
    for (int i = 0; i < 200; i++) talk(&a, text_of("EVAL \"return #('%016000d'):rep(2)\" 0", i), ":32000");
}

/* Lua's stack holds 8000 values for a call. The zero behind a text is no part of it. */
static void patterns_stay_within_the_stack_and_the_text(void **state) {
    (void)state;
    talk(&a, "EVAL \"return ('a'):match(('()'):rep(32), 1, unpack({}, 1, 7980))\" 0", "-ERR ...stack overflow (too many captures)...");
    talk(&a, "EVAL \"return ('(ab'):find('%b(' .. string.char(0))\" 0", "nil");
}

/* In place of libc's: the slow script ends while the job sleeps. */
int nanosleep(const struct timespec *span, struct timespec *left) {
    (void)span, (void)left;
    hold_slowly("k", false);
    return 0;
}

static void a_job_sleeps_while_a_slow_script_has_its_key(void **state) {
    (void)state;
    static struct holding h;
    const struct bytes argv[] = {bytes_str("eval"), bytes_str(""), bytes_str("1"), bytes_str("k")};
    struct call call = {.node = p->node, .command = command_named(*argv), .argv = argv, .argc = 4, .session = a.session};
    hold_slowly("k", true);
    assert_int_equal(holding_begin(&h, &call, false, true), HELD);
    assert_false(node_has_slow(p->node));
    holding_end(&h);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        TALK(libraries_are_listed_and_counted),
        TALK(a_dump_is_restored_as_its_policy_says),
        TALK(of_concurrent_libraries_with_one_function_the_first_name_wins),
        TALK(threads_share_texts_until_a_flush),
        TALK(a_text_that_is_sent_after_a_flush_in_another_thread_is_known),
        TALK(first_lines_and_writes_are_checked),
        TALK(a_script_runs_in_a_job_until_it_was_quick),
        TALK(a_script_that_turns_out_slow_moves_unless_it_has_written),
        TALK(clients_that_need_the_keys_of_a_slow_script_wait),
        TALK(a_slow_script_that_begins_anew_says_again_that_it_is_slow),
        TALK(the_oldest_of_several_slow_scripts_is_shown),
        TALK(a_script_waits_for_shards_only_when_that_is_safe),
        TALK(a_client_with_a_worker_of_its_own_keeps_its_messages_and_writes),
        TALK(a_job_goes_by_the_time_at_which_it_runs),
        TALK_WITH(compiled_scripts_leave_room_for_running_ones, "script-memory-max 1mb"),
        TALK_WITH(flushed_scripts_leave_no_memory_behind, "script-memory-max 1mb"),
        TALK(patterns_stay_within_the_stack_and_the_text),
        TALK(a_job_sleeps_while_a_slow_script_has_its_key),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
