/* Each row describes its keys as its handler uses them. Calls are drawn from the syntax of each command, and run on two nodes. One has
 * all values. The other has evicted those that the call does not need by its description. Both must do the same. */
#include <ctype.h>
#include <stdio.h>

#include "net/clients/names.h"
#include "test/unit/net_says.h"

#define CALLS 75 /* of each command */
#define WORDS_MAX 64
#define COUNT(array) (sizeof(array) / sizeof *(array))

/* The keys are named like options, so that a search for words is misled. A pattern leads from the member 1 to the key w1. */
static const char *const keys[] = {"get", "store", "streams", "nx", "w1"};
static const char *const numbers[] = {"0", "1", "1", "1"};
static struct rng rng;

static size_t draw(size_t below) { return (size_t)(rng_next(&rng) % below); }

struct line {
    char words[WORDS_MAX][40];
    struct bytes argv[WORDS_MAX];
    size_t argc;
};

static void add_word(struct line *l, const char *word, size_t len) {
    assert_true(l->argc < WORDS_MAX && len < sizeof *l->words);
    memcpy(l->words[l->argc], word, len);
    l->argv[l->argc] = bytes_of(l->words[l->argc], len);
    l->argc++;
}

static const char *example_of(const char *word) {
    static const char *const examples[][2] = {
        {"operation", "or"}, {"encoding", "u8"}, {"pattern", "w*"}, {"min", "-"}, {"max", "+"}, {"value", "get"}, {"value", "lease"},
    };
    for (size_t i = 0; i < COUNT(examples); i++)
        if (!strcmp(word, examples[i][0]) && draw(3)) return examples[i][1];
    bool is_key = (strstr(word, "key") && !strstr(word, "numkeys")) || !strcmp(word, "destination") || !strcmp(word, "source") ||
                  !strcmp(word, "dst") || !strcmp(word, "src");
    return is_key ? keys[draw(COUNT(keys))] : numbers[draw(COUNT(numbers))];
}

/* Draws one of the choices from `at` on, and returns where their bracket closes. */
static const char *draw_words(struct line *l, const char *at) { // NOLINT(misc-no-recursion): brackets nest
    size_t begin = l->argc, choices = 1;
    bool chosen = true;
    while (*at && !strchr("])", *at)) {
        size_t len = strcspn(at, " []()|"), before = l->argc;
        char word[40];
        snprintf(word, sizeof word, "%.*s", (int)len, at);
        if (*at == '[' || *at == '(') {
            bool left_out = *at == '[' && draw(3);
            at = draw_words(l, at + 1);
            if (left_out) l->argc = before;
        } else if (*at == '|') {
            chosen = !draw(++choices);
            if (chosen) l->argc = begin;
        } else if (!strcmp(word, "entry")) {
            add_word(l, "\0\0\0\0\0\0\0\1v\0", 10); /* of a backup: the string v */
        } else if (len && *at != '.') {
            const char *text = islower((unsigned char)*at) ? example_of(word) : word;
            add_word(l, text, strlen(text));
        }
        if (!chosen) l->argc = before;
        at += len ? len : 1;
    }
    return at;
}

static void draw_call(const struct command *c, struct line *l) {
    const char *bar = strchr(c->name, '|');
    l->argc = 0;
    add_word(l, c->name, strcspn(c->name, "|"));
    if (bar) add_word(l, bar + 1, strlen(bar + 1));
    draw_words(l, c->syntax);
}

static void run_about(struct node *node, const char *command, const char *key, const char *rest, struct buf *out) {
    char text[128];
    snprintf(text, sizeof text, "%s %s %s", command, key, rest);
    ask(node, text, out);
}

/* Gives the key a value that the command can use. */
static void fill(struct node *node, const struct command *c, const char *key) {
    static const char *const fills[][3] = {
        {"hash", "HSET", "1 1"},    {"set", "SADD", "1"},        {"sorted-set", "ZADD", "1 1"}, {"list", "RPUSH", "1"},
        {"geo", "GEOADD", "1 1 1"}, {"stream", "XADD", "1 1 1"}, {"hyperloglog", "PFADD", "1"}, {"", "SET", "1"},
    };
    struct buf out = {0};
    const char *group = strncmp(c->name, "sort", 4) != 0 ? command_group(c) : strcmp(key, "w1") != 0 ? "list" : "";
    size_t i = 0;
    while (*fills[i][0] && strcmp(fills[i][0], group) != 0) i++;
    run_about(node, fills[i][1], key, fills[i][2], &out);
    if (!strcmp(group, "stream")) run_about(node, "XGROUP CREATE", key, "1 0", &out);
    buf_fini(&out);
}

static void evict_all(struct node *node) {
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct shard *shard = node->shards[i];
        shard_lock(shard);
        shard_set_elsewhere(shard, shard_applied(shard));
        shard_evict(shard, &(struct eviction){.by = EVICT_RANDOM, .how = EVICT_VALUES, .all_sizes = true}, &rng, 1 << 20, wall_ms);
        shard_unlock(shard);
    }
}

struct trial {
    struct call call;
    struct description d;
    size_t changes, strays; /* the second counts keys that were changed, and that the description does not let the call change */
};

static bool needs_value(const struct trial *t, const char *key) {
    for (const struct key_use *use = t->d.at; use < t->d.at + t->d.count; use++) {
        bool means = use->flags & USE_PATTERN ? *key == 'w' : bytes_equal(t->call.argv[use->at], bytes_str(key));
        if (means && !(use->flags & USE_OVERRIDDEN) && use_need(use) == NEEDS_VALUE) return true;
    }
    return false;
}

/* Redis calls the keys of XREADGROUP read-only, though it writes their groups. */
static void changed(void *arg, uint32_t shard, struct key_ref key) {
    struct trial *t = arg;
    bool described = database_is_hidden(database_of(key.name)); /* a revocation */
    for (const struct key_use *use = t->d.at; use < t->d.at + t->d.keys; use++) {
        struct key_ref ref;
        bool writes = use->flags & (USE_WRITES | USE_DELETE) || !strcmp(t->call.command->name, "xreadgroup");
        described = described || (writes && use_shard(&t->call, use, &ref) == shard && ref.hash == key.hash);
    }
    t->changes++;
    t->strays += !described;
}

static void track(struct node *node, const struct shard_tracker *tracker) {
    for (uint32_t i = 0; i < node->shard_count; i++) {
        shard_lock(node->shards[i]);
        shard_track(node->shards[i], tracker);
        shard_unlock(node->shards[i]);
    }
}

/* Appends the reply, and the types of all keys that the call could write. `there` has a bit for each key. */
static void try_on_node(struct trial *t, unsigned there, bool evicts, struct buf *out) {
    struct node *node = t->call.node = fresh_node();
    struct shard_tracker tracker = {changed, t};
    for (int needed = 0; needed < 2; needed++) {
        for (size_t k = 0; k < COUNT(keys); k++)
            if (there >> k & 1 && needs_value(t, keys[k]) == needed) fill(node, t->call.command, keys[k]);
        if (evicts && !needed) evict_all(node);
    }
    track(node, &tracker);
    command_run(node, t->call.argv, t->call.argc, out);
    track(node, NULL);
    for (size_t k = 0; k < COUNT(keys); k++) run_about(node, "EXISTS", keys[k], "", out);
    node_free(node);
}

/* Returns true if the call has succeeded. */
static bool try_call(const struct command *c, const struct line *l, size_t *changes) {
    struct names names = {0};
    struct trial t = {.call = {.command = c, .argv = l->argv, .argc = l->argc, .names = &names}};
    struct buf whole = {0}, evicted = {0}, text = {0};
    unsigned there = (unsigned)draw(32);
    there |= (unsigned)draw(32);
    description_make(&t.call, &t.d);
    try_on_node(&t, there, false, &whole);
    try_on_node(&t, there, true, &evicted);
    for (size_t i = 0; i < l->argc; i++) buf_printf(&text, "%.*s ", (int)l->argv[i].len, l->words[i]);
    buf_put_byte(&text, 0);
    if (t.strays) fail_msg("%s changes a key against its row", text.data);
    if (!bytes_equal(buf_bytes(&whole), buf_bytes(&evicted))) fail_msg("%s: %s but after eviction %s", text.data, whole.data, evicted.data);
    bool succeeded = whole.data[0] != '-';
    *changes += t.changes;
    description_fini(&t.d);
    names_forget(&names, NULL);
    buf_fini(&whole);
    buf_fini(&evicted);
    buf_fini(&text);
    return succeeded;
}

/* Commands that need a connection are left out. */
static void handlers_use_keys_as_their_rows_say(void **state) {
    (void)state;
    static const char never_succeed[] = " restore object|freq "; /* with these arguments, on these nodes */
    size_t changes = 0;
    rng_seed(&rng, 1);
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);
        size_t succeeded = 0;
        struct line l;
        if (!command_specs(c)->any || c->flags & COMMAND_CLIENT) continue;
        size_t least = strchr(c->syntax, '[') || strchr(c->syntax, '(') ? CALLS : CALLS / 8;
        for (size_t calls = 0; calls < (succeeded ? least : 4 * least); calls++) {
            draw_call(c, &l);
            if (command_arity_fits(c, l.argc)) succeeded += try_call(c, &l, &changes);
        }
        if (!succeeded && !strstr(never_succeed, c->name)) fail_msg("no call of %s has succeeded", c->name);
    }
    assert_true(changes > 1000);
}

static void rows_agree_with_their_keys(void **state) {
    (void)state;
    for (size_t i = 0; i < command_count_all(); i++) {
        const struct command *c = command_at(i);
        const struct key_specs *specs = command_specs(c);
        for (const struct key_spec *s = specs->at; s < specs->at + specs->count; s++) {
            bool writes = s->flags & (USE_WRITES | USE_DELETE), ends = s->flags & (USE_TAKES | USE_RESULT | USE_MOVES);
            if (writes && !(c->flags & (COMMAND_WRITE | COMMAND_SCRIPT))) fail_msg("%s writes a key, and is no write", c->name);
            if (ends && !writes) fail_msg("%s ends a key that it does not write", c->name);
            if ((s->unknown || s->word.len) && !c->describe && !(s->flags & USE_INCOMPLETE)) fail_msg("%s needs a function", c->name);
        }
    }
}

static void a_value_is_not_taken_for_an_option(void **state) {
    (void)state;
    says(n, "MSET k old l old", OK);
    evict_all(n);
    says(n, "SET l new GET", "-TRYAGAIN the old value was evicted here, and no other node has sent it in time; nothing was written\r\n");
    says(n, "MSET k 1 method get", OK);
    says(n, "GET k", "$1\r\n1\r\n");
    says(n, "SET l new TAG get lease", OK);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(handlers_use_keys_as_their_rows_say),
        cmocka_unit_test(rows_agree_with_their_keys),
        ON_A_NODE(a_value_is_not_taken_for_an_option),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
