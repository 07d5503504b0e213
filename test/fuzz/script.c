/* Runs random bytes as scripts, and passes them to the libraries of scripts: cjson, cmsgpack, struct and patterns. No script crashes the
 * interpreter, runs on for ever, uses more memory than it may, or changes what later ones see. What was decoded can be encoded, and then means
 * the same.
 *
 * input := way | length | first argument | second argument */
#include "net/reply/reply.h"
#include "net/script/vm.h"
#include "test/fuzz/fuzz.h"

#define MEMORY (8u << 20)
#define PATIENCE 20

static const char *const WAYS[] = {
    NULL, /* the first argument is the script */
    "local v = cjson.decode(ARGV[1]) local s = cjson.encode(v) return #cjson.encode(cjson.decode(s)) == #s and 'same'",
    "local v = {cmsgpack.unpack(ARGV[1])} if #v == 0 then return 'same' end "
    "local s = cmsgpack.pack((cmsgpack.unpack(cmsgpack.pack(v[1])))) " /* what is nested too deeply was written as nil, and is left out then */
    "return #cmsgpack.pack((cmsgpack.unpack(s))) == #s and 'same'",
    "return {struct.unpack(ARGV[1], ARGV[2])}",
    "return struct.size(ARGV[1])",
    "return {string.find(ARGV[1], ARGV[2])}",
    "return {string.gsub(ARGV[1], ARGV[2], '%1%0')}",
    "for a in string.gmatch(ARGV[1], ARGV[2]) do end",
    "return string.format(ARGV[1], 1, 2, 3)",
};
enum { WAY_COUNT = sizeof WAYS / sizeof *WAYS, WAYS_SAME = 3 };

static int asked;
static const char *call(void *arg, const struct bytes *argv, size_t argc, bool resp3, struct buf *reply) {
    (void)arg, (void)resp3;
    resp_array(reply, argc);
    for (size_t i = 0; i < argc; i++) resp_bulk(reply, argv[i]);
    return NULL;
}
static const char *stops(void *arg) {
    (void)arg;
    return ++asked > PATIENCE ? "Stopped." : NULL;
}
static int may_call(void *arg, const struct bytes *argv, size_t argc) {
    (void)arg, (void)argv;
    return argc % 2;
}
static const struct vm_user user = {call, stops, may_call};

/* Appends the reply, or an error if it is no script. */
static void run(struct vm *vm, struct bytes script, const struct bytes args[2], struct buf *out) {
    struct vm_run how = {.name = "fuzz", .args = args, .arg_count = 2, .reply_bytes_max = 100000};
    asked = 0;
    how.function = vm_compile(vm, script, out);
    if (how.function == VM_NO_FUNCTION) return;
    vm_run(vm, &how, out);
    vm_forget(vm, how.function);
    CHECK(out->len > 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct input in = input_of(data, size);
    unsigned way = input_byte(&in) % WAY_COUNT;
    size_t len = input_byte(&in);
    struct vm *vm = vm_new(VM_SCRIPTS, &user, MEMORY, 1);
    struct bytes first = input_bytes(&in, way ? len : 10000), second = input_bytes(&in, 10000), args[2] = {first, second};
    struct buf out = {0};
    run(vm, way ? bytes_str(WAYS[way]) : first, args, &out);
    CHECK(vm_memory(vm) <= MEMORY + (1u << 20));
    if (way && way < WAYS_SAME) CHECK(out.data[0] == '-' || bytes_equal(buf_bytes(&out), bytes_str("$4\r\nsame\r\n")));
    out.len = 0;
    run(vm, bytes_str("return {#ARGV, string.rep('x', 3), cjson.encode({1}), type(redis.call)}"), args, &out);
    CHECK(bytes_equal(buf_bytes(&out), bytes_str("*4\r\n:2\r\n$3\r\nxxx\r\n$3\r\n[1]\r\n$8\r\nfunction\r\n")));
    buf_fini(&out);
    vm_free(vm);
    return 0;
}

void fuzz_seeds(void) {
    static const char *const seeds[] = {
        "while true do pcall(redis.call, 'x') end", "local t = {} for i = 1, 1e9 do t[i] = {} end", "return loadstring(string.rep('(', 300))",
        "\1\40{\"a\":[1,2.5,null,true,\"\\u00e9\\n\"]}", "\1\40[[[]],{}]", "\2\20\x93\1\xa1x\xcb?\xf0\0\0\0\0\0\0", "\2\20\x82\xa1" "a\1\xa1" "b\xc0",
        "\3\6>i4sc0abcdefgh", "\3\4!8dbxyz", "\5\4aaab(a*)b%1", "\5\3axb%f[x]x", "\6\3abc(%w)", "\7\3a,b[^,]+", "\10\7%5.2f%q%s",
    };
    for (size_t i = 0; i < sizeof seeds / sizeof *seeds; i++) fuzz_seed(bytes_str(seeds[i]));
}
