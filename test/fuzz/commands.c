/* Fuzzes every command of the table with plausible arguments. The input chooses the command, the number of arguments, and a word for
 * each. Each command must get one reply.
 *
 * input := step*
 * step  := command count argument* | TIME by | EXPIRE
 * argument := number of a word | RAW length bytes */
#include "test/fuzz/host.h"

enum { STEP_TIME = 254, STEP_TICK = 255, ARGUMENT_RAW = 255, ARGUMENT_ANY = 192 };
enum { ARGUMENTS_MAX = 12, STEPS_MAX = 200 };

static const char *const keys[] = {"a", "b", "c", "{a}d", "{b}", "", "s1", "h1"};

/* Words cannot contain zeros, but raw arguments can. */
static const char *const words[] = {
    /* members, values, numbers */
    "m", "n", "", "x", "7", "0", "1", "-1", "2", "3", "10", "-7", "100", "1.5", "-0.25", "1e3", "9223372036854775807",
    "-9223372036854775808", "9223372036854775808", "01", " 1", "abc", "inf", "nan", "1e400", "1701411834604692317316", "-1e21",
    "0.00000000000000001", "ohmytext", "mynewtext", "\xff\r\n", "300", "1700000000", "1700000005000", "1700009999", "1699999999999",
    "9999999999999", "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
    /* options */
    "NX", "XX", "GT", "LT", "GET", "EX", "PX", "EXAT", "PXAT", "KEEPTTL", "PERSIST", "LIMIT", "COUNT", "MATCH", "TYPE", "string", "set",
    "hash", "WITHVALUES", "REPLACE", "DB", "ASYNC", "SYNC", "LEN", "IDX", "WITHMATCHLEN", "MINMATCHLEN", "AUTH", "SETNAME", "default",
    /* patterns */
    "*", "?", "[a-c]*", "*1", "\\*", "[^a]",
    /* subcommands and their words */
    "HELP", "ENCODING", "REFCOUNT", "IDLETIME", "FREQ", "ID", "GETNAME", "LIST", "INFO", "KILL", "ADDR", "LADDR", "SKIPME", "yes", "no",
    "REPLY", "ON", "OFF", "SKIP", "PAUSE", "UNPAUSE", "WRITE", "ALL", "NO-EVICT", "normal", "REWRITE", "RESETSTAT", "SET", "maxclients",
    "loglevel", "debug", "requirepass", "protected-mode", "timeout", "SLEEP", "OBJECT", "GOSSIP", "RESUME", "NODES", "LAG", "DIGEST",
    "LEAVE", "FORGET", "DOCS", "GETKEYS", "FILTERBY", "PATTERN", "ACLCAT", "MODULE", "server", "memory", "everything", "NOSAVE", "NOW",
    "ABORT", "127.0.0.1:1", "user", "0000000000000001",
    /* sorting, streams */
    "BY", "a*", "#", "ALPHA", "DESC", "STORE", "STREAMS", "MAXLEN", "~", "5-5", "5-*", "$", "-", "+", "STREAM", "FULL",
    /* tags, leases */
    "TAG", "SOFT", "LEASE", "EARLY"};
enum { KEYS = sizeof keys / sizeof *keys, WORDS = sizeof words / sizeof *words };
_Static_assert(WORDS < ARGUMENT_ANY, "a byte for each");

struct client {
    struct fuzz_host *host;
    struct session *session;
    struct resp_client *resp;
    struct buf query, out;
};

/* The client is logged in, whether a password is set or not. Clients without one are tested by session.c. */
static void connect(struct client *c) {
    c->session = session_new(&c->host->worker, 1, "127.0.0.1:1", "127.0.0.1:2", true, &c->out);
    c->session->authenticated = true;
    c->resp = resp_client_new(c->session);
    c->out.len = 0;
}

static void hang_up(struct client *c) {
    resp_client_free(c->resp);
    session_free(c->session);
    c->query.len = c->out.len = 0;
}

/* ------------------------------------------------------------ the commands */

static bool is_key(const struct command *c, int at) {
    const struct key_specs *specs = command_specs(c);
    for (const struct key_spec *s = specs->at; specs->any && s < specs->at + specs->count; s++) {
        if (s->unknown || s->word.len || at < s->first + s->counted) continue;
        if (s->counted || s->numbers[0] < 0 ? (at - s->first) % s->numbers[1] == 0 : at <= s->first + s->numbers[0]) return true;
    }
    return false;
}

/* "client|list" is sent as two words. */
static int word_count(const struct command *c) { return command_is_subcommand(c) ? 2 : 1; }

/* An argument that is no key may still be given a key's name, for commands that count their keys and for COMMAND GETKEYS. */
static void put_argument(struct input *in, bool wants_key, struct buf *query) {
    uint8_t byte = input_byte(in);
    if (byte == ARGUMENT_RAW)
        resp_bulk(query, input_bytes(in, input_below(in, 64)));
    else if ((wants_key && byte < ARGUMENT_ANY) || (!wants_key && byte >= ARGUMENT_ANY))
        resp_bulk(query, bytes_str(keys[byte % KEYS]));
    else
        resp_bulk(query, bytes_str(words[byte % WORDS]));
}

/* The low bits of a byte are the number of optional arguments. If its high bit is set, the number of arguments may be wrong. */
static void put_command(struct input *in, const struct command *c, struct buf *query) {
    uint8_t byte = input_byte(in);
    int named = word_count(c), least = abs(c->arity) - named, count = c->arity > 0 ? least : least + byte % 8;
    if (byte >= 128) count = byte % (ARGUMENTS_MAX + 1);
    resp_array(query, (size_t)(named + count));
    struct bytes name = bytes_str(c->name);
    if (named == 2) {
        size_t family = (size_t)(strchr(c->name, '|') - c->name);
        resp_bulk(query, bytes_of(name.data, family));
        name = bytes_of(name.data + family + 1, name.len - family - 1);
    }
    resp_bulk(query, name);
    for (int i = named; i < named + count; i++) put_argument(in, is_key(c, i), query);
}

/* Moves the clock to the end of a wait. A client that waits for ever is disconnected, which also ends a CLIENT PAUSE of it. */
static void wait_for(struct client *c) {
    struct fuzz_clock *clock = &c->host->clock;
    int64_t us = c->session->wait.deadline_us - clock->mono_us;
    CHECK(c->out.len == 0);
    if (us <= INT64_C(3600000000)) {
        if (us > 0) fuzz_clock_move(clock, (us + 999) / 1000);
        CHECK(request_retry(c->session, &c->out));
        return;
    }
    hang_up(c);
    host_unpause(&c->host->host);
    connect(c);
}

static void run(struct client *c, struct input *in, const struct command *command) {
    c->query.len = 0;
    put_command(in, command, &c->query);
    enum reply_mode mode = c->session->reply_mode;
    fuzz_show("->", buf_bytes(&c->query));
    struct bytes left = buf_bytes(&c->query);
    bool stays = resp_client_data(c->resp, &left, &c->out), waited = c->session->wait.parked;
    CHECK(left.len == 0 || c->session->closing); /* after RESET the client is not logged in, and its requests must be shorter */
    if (waited) wait_for(c);
    fuzz_show("<-", buf_bytes(&c->out));
    size_t replies = fuzz_reply_count(buf_bytes(&c->out));
    bool several = strstr(command->name, "subscribe"); /* SUBSCRIBE and its kin reply once for each channel */
    CHECK(replies <= 1 || several);
    bool answers = mode == REPLY_ON && c->session->reply_mode == REPLY_ON && !c->session->closing; /* SHUTDOWN gets no reply */
    if (answers && !waited) CHECK(replies > 0);
    c->out.len = 0;
    if (stays && !c->session->closing) return;
    hang_up(c);
    connect(c);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct input in = input_of(data, size);
    struct fuzz_host host;
    fuzz_host_open(&host, "enable-debug-command yes\nproto-max-bulk-len 1mb\nclient-query-buffer-limit 1mb\n");
    struct client c = {.host = &host};
    connect(&c);
    for (int i = 0; i < STEPS_MAX && in.left; i++) {
        uint8_t step = input_byte(&in);
        if (step == STEP_TIME)
            fuzz_clock_move(&host.clock, 1 << input_below(&in, 16));
        else if (step == STEP_TICK)
            fuzz_host_tick(&host);
        else
            run(&c, &in, command_at(step % command_count()));
    }
    hang_up(&c);
    buf_fini(&c.query);
    buf_fini(&c.out);
    fuzz_host_check(&host);
    fuzz_host_close(&host);
    return 0;
}

/* ------------------------------------------------------------------- seeds */

static void put_word(struct buf *seed, const char *word, bool key_place) {
    for (size_t i = 0; i < KEYS && key_place; i++)
        if (strcmp(keys[i], word) == 0) {
            buf_put_byte(seed, (uint8_t)i);
            return;
        }
    for (size_t i = 0; i < WORDS && !key_place; i++)
        if (strcmp(words[i], word) == 0) {
            buf_put_byte(seed, (uint8_t)i);
            return;
        }
    buf_put_byte(seed, ARGUMENT_RAW);
    buf_put_byte(seed, (uint8_t)strlen(word));
    buf_put_str(seed, word);
}

static uint8_t number_of(const struct command *c) {
    size_t i = 0;
    while (command_at(i) != c) i++;
    return (uint8_t)i;
}

/* Appends the words of a line, which are separated by single spaces. */
static void put_line(struct buf *seed, const char *line) {
    char copy[256], *rest = copy;
    struct bytes argv[ARGUMENTS_MAX];
    int argc = 0;
    snprintf(copy, sizeof copy, "%s", line);
    while (rest) argv[argc++] = bytes_str(strsep(&rest, " "));
    const struct command *c = command_find(argv, (size_t)argc);
    CHECK(c);
    buf_put_byte(seed, number_of(c));
    int beyond = argc - abs(c->arity);
    CHECK(beyond >= 0 && beyond < 8);
    buf_put_byte(seed, (uint8_t)beyond);
    for (int i = word_count(c); i < argc; i++) put_word(seed, (const char *)argv[i].data, is_key(c, i));
}

void fuzz_seeds(void) {
    static const char *const scripts[][10] = {{"set a 1 EX 10 GET", "incr a", "incrbyfloat a 1.5", "append a x", "getex a PERSIST",
                                               "setrange a 300 m", "lcs a b IDX", "getrange a 0 -1"},
                                              {"sadd a m n x", "sadd b n 7", "sinterstore c a b", "sunion a b", "sdiff a b", "smove a b m",
                                               "spop b 2", "sscan a 0 COUNT 10", "sintercard 2 a b LIMIT 1"},
                                              {"hset a m 7 n x", "hincrby a m 10", "hincrbyfloat a m 1.5", "hgetall a",
                                               "hrandfield a -7 WITHVALUES", "hdel a m n", "hsetnx a m x", "hscan a 0 MATCH *"},
                                              {"mset a 1 b x", "expire a 100 NX", "pexpireat b 1700000005000", "copy a c REPLACE",
                                               "rename c b", "object ENCODING b", "keys *", "scan 0 COUNT 10", "del a b"},
                                              {"client LIST", "client PAUSE 100 WRITE", "set a 1", "client REPLY SKIP",
                                               "config SET requirepass x", "auth x", "hello 2", "debug SLEEP 1", "wait 1 100"},
                                              {"anneal NODES", "anneal DIGEST", "info everything", "command GETKEYS mset a 1",
                                               "config GET *", "flushall", "incr a", "del a", "incr a"}};
    for (size_t i = 0; i < sizeof scripts / sizeof *scripts; i++) {
        struct buf seed = {0};
        for (size_t k = 0; k < 10 && scripts[i][k]; k++) put_line(&seed, scripts[i][k]);
        buf_put(&seed, (uint8_t[]){STEP_TIME, 12, STEP_TICK}, 3);
        fuzz_seed(buf_bytes(&seed));
        buf_fini(&seed);
    }
}
