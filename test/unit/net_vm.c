/* The interpreter that runs scripts: its limits, and that a script leaves nothing behind. test/integration/test_scripts.py compares what its
 * libraries do with Redis. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include <cmocka.h>

#include "core/mem.h"
#include "net/reply/reply.h"
#include "net/script/vm.h"
#include "test/unit/captured_log.h"
#include "test/unit/counted_memory.h"

#define MEMORY (16u << 20)
#define SHOWN "script: name, on @user_script:1."

struct world {
    struct vm *vm;
    int asked, patience; /* how often the script may be asked whether it may go on */
    struct buf calls;
};

/* Every command replies with its first argument. That of "raw" is the whole reply. */
static const char *call(void *arg, const struct bytes *argv, size_t argc, bool resp3, struct buf *reply) {
    struct world *w = arg;
    for (size_t i = 0; i < argc; i++) buf_printf(&w->calls, "%.*s%s", (int)argv[i].len, (const char *)argv[i].data, i + 1 < argc ? " " : resp3 ? "!;" : ";");
    if (bytes_is(argv[0], "stop")) return "Stopped.";
    if (bytes_is(argv[0], "fail")) resp_error(reply, "ERR it failed");
    else if (bytes_is(argv[0], "raw")) buf_put_bytes(reply, argv[1]);
    else if (argc > 1) resp_bulk(reply, argv[1]);
    else resp_null(reply);
    return NULL;
}
static const char *stops(void *arg) {
    struct world *w = arg;
    return ++w->asked > w->patience ? "Killed." : NULL;
}
static int may_call(void *arg, const struct bytes *argv, size_t argc) {
    (void)arg, (void)argc;
    return !bytes_is(argv[0], "forbidden");
}
static const struct vm_user user = {call, stops, may_call};

static int open_world(void **state) {
    struct world *w = mem_zero(1, sizeof *w);
    w->vm = vm_new(VM_SCRIPTS, &user, MEMORY, 1);
    w->patience = 100;
    *state = w;
    return 0;
}
static int close_world(void **state) {
    struct world *w = *state;
    vm_free(w->vm);
    buf_fini(&w->calls);
    mem_free(w);
    return 0;
}

static void run(struct world *w, const char *script, struct buf *out) {
    struct bytes key = bytes_str("k"), arg = bytes_str("a");
    struct vm_run how = {.name = "name", .keys = &key, .args = &arg, .key_count = 1, .arg_count = 1, .reply_bytes_max = 100000, .arg = w};
    w->asked = 0;
    how.function = vm_compile(w->vm, bytes_str(script), out);
    assert_int_not_equal(how.function, VM_NO_FUNCTION);
    vm_run(w->vm, &how, out);
    vm_forget(w->vm, how.function);
    buf_put_byte(out, 0);
}

static void says(struct world *w, const char *script, const char *want) {
    struct buf out = {0};
    run(w, script, &out);
    assert_string_equal((char *)out.data, want);
    buf_fini(&out);
}

/* ---------------------------------------------------------------------- limits */

#define KILLED "-ERR Killed. " SHOWN "\r\n"

/* Scripts that would run for ever, or nearly so. */
static void endless_scripts_are_stopped(void **state) {
    static const char *const scripts[] = {
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do pcall(error) end",
        "while true do xpcall(function() while true do end end, function() while true do end end) end",
        "local f = coroutine.wrap(function() while true do end end) f()",
        "while true do coroutine.wrap(function() pcall(function() while true do end end) end)() end",
        "local f f = function() return f() end return f()",
        "return string.find(string.rep('a', 40), string.rep('a?', 40) .. string.rep('a', 40))",
        "return string.find(string.rep('a', 100000), '.-.-.-.-b')",
        "return string.gsub(string.rep('a', 100000), '.-.-.-b', '')",
        "for a in string.gmatch(string.rep('a', 100000), '.-.-.-b') do end",
        "table.insert({}, -2000000000, 1)",
        "return string.rep('', 2000000000) .. string.rep('x', 2000000000)",
        "local t = {1} for i = 1, 60 do t = {t, t} end return cjson.encode(t)",
        "local t = {1} for i = 1, 14 do t = {t, t, t, t, t, t, t, t} end return cmsgpack.pack(t)",
        "return load(function() return ' ' end)",
        "table.sort({3, 1, 2}, function() while true do end end)",
        "return tostring(setmetatable({}, {__tostring = function() while true do end end}))",
    };
    for (size_t i = 0; i < sizeof scripts / sizeof *scripts; i++) {
        struct buf out = {0};
        run(*state, scripts[i], &out);
        if (strncmp((char *)out.data, "-ERR Killed.", 12) != 0 && !strstr((char *)out.data, "not enough memory")) fail_msg("%s: %s", scripts[i], (char *)out.data);
        buf_fini(&out);
        says(*state, "return 1", ":1\r\n");
    }
}

static void memory_is_limited(void **state) {
    static const char *const scripts[] = {
        "local t = {} while true do t[#t + 1] = string.rep('x', 100000) .. #t end",
        "local s = 'x' while true do s = s .. s end",
        "return string.rep('x', 100000000)",
        "local t = {} for i = 1, 1e9 do t[i] = i end",
        "local t = {} while true do t[#t + 1] = coroutine.create(function() end) end",
    };
    struct world *w = *state;
    w->patience = INT32_MAX;
    for (size_t i = 0; i < sizeof scripts / sizeof *scripts; i++) {
        says(w, scripts[i], "-ERR Error running script name, not enough memory\r\n");
        assert_true(vm_memory(w->vm) < MEMORY / 2);
    }
    says(w, "local ok, why = pcall(string.rep, 'x', 100000000) return {ok, why}", "*2\r\n$-1\r\n$17\r\nnot enough memory\r\n");
}

/* What is nested too deeply gets an error, and does not use up the C stack. */
static void depth_is_limited(void **state) {
    static const char *const scripts[] = {
        "local function f() return f() + 1 end return f()",
        "local function f() return coroutine.wrap(f)() end return f()",
        "local t = setmetatable({}, {}) getmetatable(t).__index = function(t, k) return t[k] end return t.x",
        "local s = string.rep('(', 100000) return assert(loadstring('return ' .. s))",
        "return string.find(string.rep('a', 1000), string.rep('a?', 1000))",
        "return string.gsub('a', string.rep('(', 33), '')",
        "return cjson.decode(string.rep('[', 100000))",
        "return {unpack({}, 1, 1e8)}",
        "return {unpack({}, -2147483648, 2147483647)}",
        "return {cmsgpack.unpack(string.rep('\\145', 100000) .. 'a')}",
        "local t = {} for i = 1, 100000 do t = {t} end return cjson.encode(t)",
        "return string.format('%1000d', 1)",
    };
    for (size_t i = 0; i < sizeof scripts / sizeof *scripts; i++) {
        struct buf out = {0};
        run(*state, scripts[i], &out);
        if (strncmp((char *)out.data, "-ERR ", 5) != 0 || strstr((char *)out.data, "Killed")) fail_msg("%s: %s", scripts[i], (char *)out.data);
        buf_fini(&out);
    }
    struct buf out = {0};
    run(*state, "local t = {} t[1] = t return t", &out); /* this one becomes an error inside of the reply */
    assert_non_null(strstr((char *)out.data, "*1\r\n-ERR reached lua stack limit\r\n"));
    buf_fini(&out);
}

static void replies_are_limited(void **state) {
    says(*state, "local t = {1} for i = 1, 60 do t = {t, t} end return t", "-ERR the reply would exceed client-output-buffer-limit\r\n");
    says(*state, "local t = {a = 1} for i = 1, 60 do t = {map = {a = t, b = t}} end return t", "-ERR the reply would exceed client-output-buffer-limit\r\n");
}

/* -------------------------------------------------------------------- isolation */

#define READONLY "-ERR user_script:1: Attempt to modify a readonly table " SHOWN "\r\n"

static void a_script_leaves_nothing_behind(void **state) {
    static const char *const writes[] = {"x = 1", "string.rep = 1", "redis.call = nil", "_G.x = 1", "getmetatable = 1", "cjson.null = 1", "_G._G = 1", "KEYS = 1"};
    for (size_t i = 0; i < sizeof writes / sizeof *writes; i++) says(*state, writes[i], READONLY);
    says(*state, "rawset(string, 'rep', 1)", "-ERR Attempt to modify a readonly table " SHOWN "\r\n");
    says(*state, "setmetatable(_G, {})", "-ERR Attempt to modify a readonly table " SHOWN "\r\n");
    says(*state, "return tostring(getmetatable('')) .. tostring(getmetatable(_G)) .. tostring(getmetatable(redis))", "$15\r\nfalsefalsefalse\r\n");
    says(*state, "for k, v in pairs(_G) do if type(v) == 'table' then local ok = pcall(function() v.x = 1 end) if ok and k ~= 'KEYS' and k ~= 'ARGV' then return k end end end",
         "$-1\r\n");
    says(*state, "local f, t = pairs(string) return tostring(pcall(function() t.x = 1 end))", "$5\r\nfalse\r\n");
    says(*state, "KEYS[1] = 'other' cjson.encode_max_depth(1) redis.setresp(3) return KEYS[1]", "$5\r\nother\r\n");
    says(*state, "return {KEYS[1], cjson.encode({{1}}), redis.call('x')}", "*3\r\n$1\r\nk\r\n$5\r\n[[1]]\r\n$-1\r\n");
    says(*state, "return nosuch", "-ERR user_script:1: Script attempted to access nonexistent global variable 'nosuch' " SHOWN "\r\n");
}

/* No files, no processes, no bytecode, no finalizers, no way to the variables of others. */
static void there_is_no_way_out(void **state) {
    static const char *const names[] = {"io", "debug", "package", "require", "module", "dofile", "loadfile", "print", "newproxy", "getfenv", "setfenv"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        char script[64];
        snprintf(script, sizeof script, "return rawget(_G, '%s')", names[i]);
        says(*state, script, "$-1\r\n");
    }
    says(*state, "local names = {} for name in pairs(os) do names[#names + 1] = name end return names", "*1\r\n$5\r\nclock\r\n");
    says(*state, "return loadstring(string.dump(function() return 1 end))", "$-1\r\n");
    says(*state, "local code = string.dump(function() return 1 end) return load(function() local c = code code = nil return c end)", "$-1\r\n");
    says(*state, "return loadstring('return x')()",
         "-ERR [string \"return x\"]:1: Script attempted to access nonexistent global variable 'x' script: name, on return x:1.\r\n");
}

/* A script that asks for a command at which it must stop cannot catch that, and runs no further one. */
static void a_stopped_script_calls_nothing_more(void **state) {
    struct world *w = *state;
    says(w, "pcall(redis.call, 'stop') redis.call('more') return 1", "-ERR Stopped. " SHOWN "\r\n");
    says(w, "while true do redis.pcall('stop') redis.pcall('more') end", "-ERR Stopped. " SHOWN "\r\n");
    buf_put_byte(&w->calls, 0);
    assert_string_equal((char *)w->calls.data, "stop;stop;");
}

static void commands_get_texts(void **state) {
    struct world *w = *state;
    says(w, "return redis.call('a', 1, 1.5, 0.1, -0, 2^53, 'x')", "$1\r\n1\r\n");
    says(w, "redis.setresp(3) return redis.call('b')", ":0\r\n");
    says(w, "return redis.pcall('fail')", "-ERR it failed\r\n");
    says(w, "return redis.call('fail')", "-ERR it failed " SHOWN "\r\n");
    buf_put_byte(&w->calls, 0);
    assert_string_equal((char *)w->calls.data, "a 1 1.5 0.1 0 9007199254740992 x;b!;fail;fail;");
}

/* Error objects are tables of the script, whose metatables must not run where no pcall is. */
static void strange_errors_are_described(void **state) {
    says(*state, "error({foo = 1})", "-ERR unknown error " SHOWN "\r\n");
    says(*state, "error(setmetatable({}, {__index = function() error('x') end}))", "-ERR unknown error " SHOWN "\r\n");
    says(*state, "error(setmetatable({}, {__newindex = function() error('x') end}))", "-ERR user_script:1: x " SHOWN "\r\n");
    says(*state, "return setmetatable({}, {__index = function() error('x') end})", "*0\r\n");
}

static void nothing_is_inserted_into_a_library(void **state) {
    says(*state, "table.insert(string, 'secret')", "-ERR Attempt to modify a readonly table " SHOWN "\r\n");
    says(*state, "table.insert(_G, 1, 'secret')", "-ERR Attempt to modify a readonly table " SHOWN "\r\n");
    says(*state, "return #string + #_G", ":0\r\n");
}

static const char *register_numbered(void *arg, const struct vm_registration *r) {
    int64_t *count = arg, name, description;
    assert_true(bytes_to_i64(r->name, &name) && name == ++*count);
    assert_true(bytes_to_i64(r->description, &description) && description < 0);
    return NULL;
}

/* The text of a number is in no table. The word "description" has many spellings here, so garbage is collected while they are read. */
static void a_number_may_name_a_function(void **state) {
    const char *code = "local words, t = {''}, {callback = redis.log} "
                       "for c in ('descript'):gmatch('.') do "
                       "  local count = #words for i = 1, count do words[i], words[count + i] = words[i] .. c, words[i] .. c:upper() end "
                       "end "
                       "for name = 1, 60 do "
                       "  for i = 1, #words do t[words[i] .. 'ion'] = -1000 * name - i end "
                       "  t.function_name = name redis.register_function(t) "
                       "end";
    struct vm *vm = vm_new(VM_FUNCTIONS, &user, MEMORY, 1);
    struct buf error = {0};
    int64_t count = 0;
    assert_true(vm_load(vm, bytes_str(code), register_numbered, &count, *state, &error));
    assert_int_equal(count, 60);
    vm_free(vm);
}

/* ------------------------------------------- what cannot be compared with Redis */

static void holds(struct world *w, const char *script) { says(w, script, ":1\r\n"); }

static void rare_replies_become_values(void **state) {
    holds(*state, "local v = redis.call('raw', '=6\\r\\ntxt:ab\\r\\n').verbatim_string return v.format == 'txt' and v.string == 'ab'");
    holds(*state, "local t = redis.call('raw', '*3\\r\\n#t\\r\\n#f\\r\\n(12\\r\\n') return t[1] == true and t[2] == false and t[3].big_number == '12'");
    holds(*state, "return #cjson.encode(redis.call('raw', ('*1\\r\\n'):rep(500) .. ':1\\r\\n')) == 1001");
    holds(*state, "return redis.acl_check_cmd('forbidden') == false");
    holds(*state, "return table.concat{cmsgpack.unpack('\\196\\1a\\197\\0\\1b\\198\\0\\0\\0\\1c')} == 'abc'");
    says(*state, "redis.set_repl(redis.REPL_NONE)",
         "-ERR redis.set_repl: every write goes to all nodes here, so only redis.REPL_ALL is possible. " SHOWN "\r\n");
    says(*state, "pcall()", "-ERR user_script:1: bad argument #1 to 'pcall' (value expected) " SHOWN "\r\n");
}

static void a_script_logs_its_words(void **state) {
    capture_log(LOG_DEBUG);
    holds(*state, "redis.log(redis.LOG_DEBUG, 'one', {}, 2, 'three') redis.log(redis.LOG_WARNING, 'four') return 1");
    assert_string_equal(logged(), ". script: one 2 three\n# script: four\n");
}

/* Each script has few instructions, and one call of more than 16,384 steps. */
static void a_long_call_of_a_library_is_stopped(void **state) {
    static const char *const scripts[] = {
        "local s = ('x'):rep(20000)",
        "cjson.decode('[' .. ('1,'):rep(200):rep(100) .. '1]')",
        "cmsgpack.unpack('\\220\\78\\32' .. ('\\1'):rep(200):rep(100))",
        "load(math.random)",
        "('('):rep(500):find('%b()')",
    };
    struct world *w = *state;
    w->patience = 0;
    for (size_t i = 0; i < sizeof scripts / sizeof *scripts; i++) says(w, scripts[i], KILLED);
    for (int i = 0; i < 2; i++) holds(w, "return #('x'):rep(10000) == 10000"); /* steps of earlier scripts do not count */
    w->patience = 100;
    holds(w, "for i = 1, 20000 do end return 1");
}

static void limits_are_exact(void **state) {
    struct buf out = {0};
    holds(*state, "return ('a'):rep(199):find(('a?'):rep(199))");
    says(*state, "return ('a'):rep(200):find(('a?'):rep(200))", "-ERR user_script:1: pattern too complex " SHOWN "\r\n");
    says(*state, "struct.size('c2147483639c9')", "-ERR user_script:1: bad argument #1 to 'size' (integral size overflow) " SHOWN "\r\n");
    run(*state, "return {('x'):rep(99986), 1}", &out); /* the limit is reached, but not exceeded, before the last value */
    assert_memory_equal(out.data + 100000, ":1\r\n", 4);
    buf_fini(&out);
    says(*state, "return {('x'):rep(99987), 1}", "-ERR the reply would exceed client-output-buffer-limit\r\n");
    holds(*state, "return 1");
}

static const char *refuse(void *arg, const struct vm_registration *r) {
    (void)arg, (void)r;
    return "No.";
}

/* Each library is refused. The function of the first one holds a string of a megabyte, and the last one wants more memory than there is. */
static void a_library_that_fails_leaves_nothing_behind(void **state) {
    static const char *const cases[][2] = {
        {"local s = ('x'):rep(1000):rep(1000) redis.register_function('f', function() return s end)", "Error registering functions: ERR No."},
        {"+", "Error compiling function: user_function:1: unexpected symbol near '+'"},
        {"local s = 'x' while true do s = s .. s end", "Error registering functions: ERR not enough memory"},
    };
    struct world *w = *state;
    vm_free(w->vm);
    w->vm = vm_new(VM_FUNCTIONS, &user, MEMORY / 2, 1);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buf error = {0};
        assert_false(vm_load(w->vm, bytes_str(cases[i][0]), refuse, NULL, w, &error));
        buf_put_byte(&error, 0);
        assert_string_equal((char *)error.data, cases[i][1]);
        buf_fini(&error);
        holds(w, "for i = 1, 10 do collectgarbage() end return collectgarbage('count') < 500");
        says(w, "error('x', 0)", "-ERR x " SHOWN "\r\n");
    }
}

static void large_buffers_are_not_kept(void **state) {
    struct world *w = *state;
    int64_t lua_before = (int64_t)vm_memory(w->vm);
    count_memory();
    holds(w, "local s = ('x'):rep(500):rep(200) cjson.encode(s) redis.call('echo', s) redis.call(s:byte(1, 7000)) return 1");
    holds(w, "for i = 1, 10 do collectgarbage() end return 1");
    buf_fini(&w->calls);
    mem_use(NULL);
    assert_true(heap.bytes - ((int64_t)vm_memory(w->vm) - lua_before) < 50000);
}

/* The limit is for running scripts. Lua would end the process if it had no memory for a source or for an argument. */
static void a_source_may_be_larger_than_the_memory_limit(void **state) {
    struct world *w = *state;
    struct buf source = {0}, error = {0};
    vm_free(w->vm);
    w->vm = vm_new(VM_FUNCTIONS, &user, 200000, 1);
    buf_printf(&source, "return '%300000s'", "");
    holds(w, "return 1");
    assert_int_not_equal(vm_compile(w->vm, buf_bytes(&source), &error), VM_NO_FUNCTION);
    vm_load(w->vm, bytes_str(""), refuse, NULL, w, &error);
    assert_int_not_equal(vm_compile(w->vm, buf_bytes(&source), &error), VM_NO_FUNCTION);
    buf_fini(&source);
    buf_fini(&error);
}

/* Scripts are kept, so a run may follow any failure without a compilation in between. */
static void a_script_runs_again_after_others_have_failed(void **state) {
    struct world *w = *state;
    struct buf out = {0}, error = {0};
    vm_free(w->vm);
    w->vm = vm_new(VM_FUNCTIONS, &user, MEMORY, 1);
    struct vm_run how = {.name = "name", .function = vm_compile(w->vm, bytes_str("error('x', 0)"), &error), .arg = w};
    assert_false(vm_load(w->vm, bytes_str("x()"), refuse, NULL, w, &error));
    vm_run(w->vm, &how, &out);
    assert_int_equal(vm_compile(w->vm, bytes_str("+"), &error), VM_NO_FUNCTION);
    vm_run(w->vm, &how, &out);
    assert_false(vm_load(w->vm, bytes_str("+"), refuse, NULL, w, &error));
    vm_run(w->vm, &how, &out);
    how.function = vm_compile(w->vm, bytes_str("return 1"), &error);
    vm_run(w->vm, &how, &out); /* earlier replies do not count towards its limit */
    buf_put_byte(&out, 0);
    assert_string_equal((char *)out.data, "-ERR x " SHOWN "\r\n-ERR x " SHOWN "\r\n-ERR x " SHOWN "\r\n:1\r\n");
    buf_fini(&out);
    buf_fini(&error);
}

static void random_numbers_follow_from_the_seed(void **state) {
    holds(*state, "return math.random() == math.floor((0x5DEECE66D * 1 + 11) / 2^17) / (2^31 - 1)"); /* one step of lrand48 from 1 */
}

/* A coroutine begins with a small stack. */
static void libraries_make_room_in_the_stack(void **state) {
    holds(*state, "return select('#', coroutine.wrap(function() return ('a'):find(('()'):rep(32), 1, nil, ('x'):rep(15):byte(1, 15)) end)()) == 34");
    holds(*state, "local t = 0 for i = 1, 16 do t = {[t] = 1} end return #coroutine.wrap(function() return cmsgpack.pack(t) end)() == 33");
}

/* ------------------------------- the tables of net/script/README.md */

static size_t comparisons;
int __real_memcmp(const void *a, const void *b, size_t len);
int __wrap_memcmp(const void *a, const void *b, size_t len);
int __wrap_memcmp(const void *a, const void *b, size_t len) {
    comparisons++;
    return __real_memcmp(a, b, len);
}

static void fails_with(struct world *w, const char *script, const char *part) {
    struct buf out = {0};
    run(w, script, &out);
    if (out.data[0] != '-' || !strstr((char *)out.data, part)) fail_msg("%s: %s", script, (char *)out.data);
    buf_fini(&out);
    holds(w, "return 1");
}

static void limit_memory(struct world *w, size_t bytes) {
    vm_free(w->vm);
    w->vm = vm_new(VM_SCRIPTS, &user, bytes, 1);
    w->patience = INT32_MAX;
}

/* 1,000 strings differ in three bytes, at each place that sampling could skip. */
static void similar_strings_are_not_compared_with_each_other(void **state) {
    static const char *const makers[] = {"s", "redis.call('echo', s)", "cjson.decode(cjson.encode(s))", "s:upper()"};
    for (int i = 0; i < 32; i++) {
        char script[256];
        snprintf(script, sizeof script, "local t, a, b = {}, ('x'):rep(%d), ('y'):rep(%d) for i = 0, 999 do "
                 "local s = a .. ('%%03d'):format(i) .. b t[%s] = i end return 1", i < 16 ? 100 : 400, i / 4 % 4, makers[i % 4]);
        comparisons = 0;
        holds(*state, script);
        assert_in_range(comparisons, 0, 20000);
    }
}

/* Strings are made again while they wait for the sweep. Freed memory is overwritten here. */
static void equal_strings_stay_equal_during_a_collection(void **state) {
    count_memory();
    holds(*state, "local long = ('x'):rep(127) for steps = 1, 100 do local t = {} collectgarbage() "
                  "for i = 1, 50 do local garbage = long .. i end for i = 1, steps do collectgarbage('step') end "
                  "for i = 1, 50 do t[i] = long .. i end collectgarbage() for i = 1, 50 do assert(t[i]:sub(128) + 0 == i and t[i] == long .. i) end end return 1");
    mem_use(NULL);
}

static void a_command_may_fill_the_stack_with_arguments(void **state) {
    holds(*state, "local t = {} for i = 1, 7999 do t[i] = 'a' end return redis.call('echo', unpack(t)) == 'a'");
}

static void extreme_arguments_are_safe(void **state) {
    holds(*state, "return bit.tohex(65535, -2^31) == '0000FFFF'");
    holds(*state, "return unpack({[-2^31] = 1}, -2^31, -2^31) == 1 and select('#', unpack({}, 2^31 - 2, 2^31 - 1)) == 2");
    holds(*state, "for n = 1, 190 do assert(coroutine.wrap(loadstring('return function(' .. ('a, '):rep(n) .. '...) return 1 end')())() == 1) end return 1");
    holds(*state, "return #cmsgpack.pack(('a'):rep(7000):byte(1, -1)) == 7000");
    fails_with(*state, "unpack({}, 0, 2^31 - 1)", "too many results");
    fails_with(*state, "cmsgpack.unpack('\\219\\255\\255\\255\\255a')", "Missing bytes");
    fails_with(*state, "cmsgpack.unpack(('a'):rep(9000))", "too many return values");
    fails_with(*state, "struct.pack('I4294967297', 1)", "integral size overflow");
    fails_with(*state, "struct.unpack('b', 'a', -1)", "offset must be");
    fails_with(*state, "struct.unpack('bc0', '\\255a')", "data string too short");
    fails_with(*state, "struct.unpack(('b'):rep(9000), ('a'):rep(9000))", "too many results");
    fails_with(*state, "setmetatable('', {})", "table expected");
    holds(*state, "return not (getmetatable(nil) or getmetatable(1) or getmetatable(true) or getmetatable(type) or getmetatable(cjson.null))");
    says(*state, "return redis.error_reply('NO a\\r\\n+OK')", "-NO a  +OK\r\n");
    says(*state, "error('a\\r\\n+OK', 0)", "-ERR a  +OK " SHOWN "\r\n");
}

static void a_reader_may_collect_garbage(void **state) {
    count_memory();
    fails_with(*state, "local parts = {'error(1)'} load(function() collectgarbage() return table.remove(parts) end)()", "ERR (load):1: 1");
    mem_use(NULL);
}

static void a_source_is_too_short_to_overflow_the_lexer(void **state) {
    struct world *w = *state;
    struct buf error = {0};
    size_t len = (1u << 30) + 1;
    void *zeros = mmap(NULL, len, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert_int_equal(vm_compile(w->vm, bytes_of(zeros, len), &error), VM_NO_FUNCTION);
    assert_true(bytes_equal(buf_bytes(&error), bytes_str("the source is longer than 1 GB")));
    munmap(zeros, len);
    buf_fini(&error);
    holds(w, "local s = ('='):rep(100000) return loadstring('return [' .. s .. '[a]' .. s .. ']')() == 'a'");
}

static void escapes_do_not_outgrow_the_memory_limit(void **state) {
    limit_memory(*state, 1u << 20);
    fails_with(*state, "cjson.encode(('\\1'):rep(200000))", "user_script:1: not enough memory"); /* from the encoder, before its end */
}

static void garbage_leaves_room_for_the_next_script(void **state) {
    limit_memory(*state, 1u << 20);
    for (int i = 0; i < 3; i++) {
        fails_with(*state, "local list while true do list = {list} end", "not enough memory");
        holds(*state, "return #('x'):rep(100000) == 100000");
    }
}

/* The garbage of one script is still there for the next. */
static void many_compiled_scripts_cause_no_collection_for_each_run(void **state) {
    struct world *w = *state;
    struct buf text = {0};
    limit_memory(w, 256u << 20);
    for (int i = 0; i < 100; i++, text.len = 0) {
        buf_printf(&text, "return '%100000d'", i);
        assert_int_not_equal(vm_compile(w->vm, buf_bytes(&text), &text), VM_NO_FUNCTION);
    }
    struct vm_run how = {.name = "name", .function = vm_compile(w->vm, bytes_str("return {}"), &text), .arg = w};
    int grown = 0;
    for (int i = 0; i < 100; i++) {
        size_t before = vm_memory(w->vm);
        vm_run(w->vm, &how, &text);
        grown += vm_memory(w->vm) > before;
    }
    assert_in_range(grown, 50, 100);
    buf_fini(&text);
}

static void a_coroutine_without_memory_fails(void **state) {
    limit_memory(*state, 1u << 20);
    fails_with(*state, "local t = {} while true do t[#t + 1] = coroutine.wrap(function() coroutine.yield() end) t[#t](unpack({}, 1, 7000)) end", "not enough memory");
    fails_with(*state, "local t = {} while true do t[#t + 1] = coroutine.create(function() end) coroutine.resume(t[#t], unpack({}, 1, 7000)) end", "not enough memory");
}

static void a_stop_ends_all_coroutines(void **state) {
    struct world *w = *state;
    says(w, "coroutine.resume(coroutine.create(function() redis.call('stop') end)) redis.call('more')", "-ERR Stopped. " SHOWN "\r\n");
    assert_true(bytes_equal(buf_bytes(&w->calls), bytes_str("stop;")));
    w->patience = 0;
    says(w, "local function f(n) for i = 1, n do coroutine.wrap(f)(n - 1) end end f(8)", KILLED);
}

#define IN_A_WORLD(test) cmocka_unit_test_setup_teardown(test, open_world, close_world)

int main(void) {
    const struct CMUnitTest tests[] = {
        IN_A_WORLD(endless_scripts_are_stopped),
        IN_A_WORLD(memory_is_limited),
        IN_A_WORLD(depth_is_limited),
        IN_A_WORLD(replies_are_limited),
        IN_A_WORLD(a_script_leaves_nothing_behind),
        IN_A_WORLD(there_is_no_way_out),
        IN_A_WORLD(a_stopped_script_calls_nothing_more),
        IN_A_WORLD(commands_get_texts),
        IN_A_WORLD(strange_errors_are_described),
        IN_A_WORLD(nothing_is_inserted_into_a_library),
        IN_A_WORLD(a_number_may_name_a_function),
        IN_A_WORLD(rare_replies_become_values),
        IN_A_WORLD(a_script_logs_its_words),
        IN_A_WORLD(a_long_call_of_a_library_is_stopped),
        IN_A_WORLD(limits_are_exact),
        IN_A_WORLD(a_library_that_fails_leaves_nothing_behind),
        IN_A_WORLD(large_buffers_are_not_kept),
        IN_A_WORLD(a_source_may_be_larger_than_the_memory_limit),
        IN_A_WORLD(a_script_runs_again_after_others_have_failed),
        IN_A_WORLD(random_numbers_follow_from_the_seed),
        IN_A_WORLD(libraries_make_room_in_the_stack),
        IN_A_WORLD(similar_strings_are_not_compared_with_each_other),
        IN_A_WORLD(equal_strings_stay_equal_during_a_collection),
        IN_A_WORLD(a_command_may_fill_the_stack_with_arguments),
        IN_A_WORLD(extreme_arguments_are_safe),
        IN_A_WORLD(a_reader_may_collect_garbage),
        IN_A_WORLD(a_source_is_too_short_to_overflow_the_lexer),
        IN_A_WORLD(escapes_do_not_outgrow_the_memory_limit),
        IN_A_WORLD(garbage_leaves_room_for_the_next_script),
        IN_A_WORLD(many_compiled_scripts_cause_no_collection_for_each_run),
        IN_A_WORLD(a_stop_ends_all_coroutines),
        IN_A_WORLD(a_coroutine_without_memory_fails),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
