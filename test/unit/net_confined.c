/* Which scripts are proved to use only the keys of KEYS. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "net/script/confined.h"

static enum command_keys keys_of(struct bytes name) {
    if (bytes_is(name, "get") || bytes_is(name, "incr")) return TAKES_ONE_KEY;
    return bytes_is(name, "del") ? TAKES_ONLY_KEYS : bytes_is(name, "time") ? TAKES_NO_KEY : TAKES_OTHER_KEYS;
}

static void expect(bool is_confined, const char *const *scripts) {
    for (; *scripts; scripts++)
        if (script_is_confined(bytes_str(*scripts), keys_of) != is_confined) fail_msg("wrong for: %s", *scripts);
}

static void limiters_and_locks_are_confined(void **state) {
    (void)state;
    expect(true, (const char *const[]){
                     "return 1",
                     "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call(\"DEL\", KEYS[1], KEYS[2]) end",
                     "local key = KEYS[1]\nlocal n = server.pcall('INCR', key) -- counts the key\nreturn {n, redis.call('TIME')}",
                     "local a = KEYS[1]; local b = KEYS[2] redis.call('del', a, b) return redis.error_reply('KEYS \\' redis')",
                     NULL,
                 });
}

static void no_script_that_may_reach_another_key_is(void **state) {
    (void)state;
    expect(false, (const char *const[]){
                      "redis.call('get', ARGV[1])",
                      "redis.call('get', 'k')",
                      "redis.call('get', KEYS[1] .. ':x')",
                      "redis.call('get', KEYS[i])",
                      "redis.call('del', KEYS[1], ARGV[1])",
                      "redis.call('del', KEYS[1], unpack(ARGV))",
                      "redis.call('rename', KEYS[1], KEYS[2])",
                      "redis.call(ARGV[1], KEYS[1])",
                      "redis.call('get' .. 'del', KEYS[1])",
                      "redis.call'time'",
                      "local call = redis.call call('get', 'k')",
                      "local r = redis r.call('get', 'k')",
                      "redis['call']('get', 'k')",
                      "pcall(redis.call, 'get', 'k')",
                      "_G['re' .. 'dis'].call('get', 'k')",
                      "getfenv()['re' .. 'dis'].call('get', 'k')",
                      "loadstring(ARGV[1])()",
                      "KEYS[1] = 'k' redis.call('get', KEYS[1])",
                      "table.insert(KEYS, 1, 'k') redis.call('get', KEYS[1])",
                      "local KEYS = ARGV redis.call('get', KEYS[1])",
                      "local key = KEYS[1] .. 'x' redis.call('get', key)",
                      "local key = KEYS[9] or 'k' redis.call('get', key)",
                      "local key = KEYS[1] key = 'k' redis.call('get', key)",
                      "local key = KEYS[1] for _, key in ipairs(ARGV) do redis.call('get', key) end",
                      "local key = 'k' do local key = KEYS[1] end redis.call('get', key)",
                      "do local _VERSION = KEYS[1] end redis.call('get', _VERSION)",
                      "--[[ ]] redis.call('get', 'k')",
                      "-- a comment\rredis.call('get', 'k')",
                      "local s = [[']] redis.call('get', 'k') --'",
                      "local s = [=[']=] redis.call('get', 'k') --'",
                      "local s = '\\\\' redis.call('get', 'k') --'",
                      NULL,
                  });
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(limiters_and_locks_are_confined),
                                       cmocka_unit_test(no_script_that_may_reach_another_key_is)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
