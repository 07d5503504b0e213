/* The tables of commands are correct, and COMMAND shows them to clients. */
#include <stdio.h>
#include <stdlib.h>

#include "net/clients/types.h"
#include "net/engine/syntax.h"
#include "net/engine/traits.h"
#include "test/unit/net_says.h"

/* Counts the words that a call must have: those outside [ ], and the first choice of ( | ). */
static int words_needed(const struct command *c) {
    int words = command_is_subcommand(c) ? 2 : 1, optional = 0;
    bool other = false;
    for (const char *at = c->syntax; *at; at++) {
        if (*at == '[') optional++;
        if (*at == ']') optional--;
        if (*at == '|') other = !optional;
        if (*at == ')' && !optional) other = false;
        bool begins = at == c->syntax || strchr(" (", at[-1]);
        words += !optional && !other && begins && !strchr(" ([|", *at);
    }
    return words;
}

static bool takes_more(const struct command *c) { return strchr(c->syntax, '[') || strchr(c->syntax, '|') != NULL; }

static void rows_agree_with_their_syntax(void **state) {
    (void)state;
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);
        bool choice = strchr(c->syntax, '(') != NULL, more = takes_more(c) && !(choice && c->arity > 0);
        if (c->flags & COMMAND_FAMILY || c->arity == -1) continue; /* QUIT takes anything */
        if (abs(c->arity) != words_needed(c) || more != (c->arity < 0)) fail_msg("%s: arity %d, syntax \"%s\"", c->name, c->arity, c->syntax);
    }
}

static void rows_are_found_by_their_names(void **state) {
    (void)state;
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);
        assert_ptr_equal(command_named(bytes_str(c->name)), c); /* no two have one name */
        assert_true(c->handler || c->flags & COMMAND_FAMILY);
        assert_true(*c->summary && *c->since && *c->complexity);
        if (!command_is_subcommand(c)) continue;
        const char *bar = strchr(c->name, '|');
        struct bytes words[] = {bytes_of(c->name, (size_t)(bar - c->name)), bytes_str(bar + 1)};
        assert_ptr_equal(command_find(words, 2), c);
        assert_true(command_find(words, 1)->flags & COMMAND_FAMILY);
    }
}

#define ROW_HOLDS(c, claim) do { if (!(claim)) fail_msg("%s: %s", (c)->name, #claim); } while (0)

static void only_the_case_of_a_name_may_differ(void **state) {
    (void)state;
    assert_null(command_named(bytes_str("")));
    assert_null(command_named(bytes_str("incrincr")));
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);
        uint8_t name[64];
        size_t len = strlen(c->name);
        for (size_t bit = 0; bit < 8 * len; bit++) {
            memcpy(name, c->name, len);
            name[bit / 8] ^= (uint8_t)(1u << bit % 8);
            ROW_HOLDS(c, (command_named(bytes_of(name, len)) == c) == bytes_is(bytes_of(name, len), c->name));
        }
    }
}

static void only_plain_reads_of_one_key_run_without_a_lock(void **state) {
    (void)state;
    for (size_t i = 0; i < command_count_all(); i++) {
        const struct command *c = command_at(i);
        if (!c->shares) continue;
        ROW_HOLDS(c, c->flags & COMMAND_READ && !(c->flags & (COMMAND_WRITE | COMMAND_WAITS | COMMAND_SCRIPT | COMMAND_EVERY_SHARD | COMMAND_ALONE)));
        ROW_HOLDS(c, command_specs(c)->only && command_specs(c)->at->flags & USE_RO && !c->describe);
        ROW_HOLDS(c, c->shares == SHARES_SMALL || c->as || strcmp(c->complexity, "O(1)") == 0);
    }
}

/* The argument at which `part` begins in a row's syntax. */
static size_t argument_at(const struct command *c, const char *part) {
    size_t number = 1;
    ROW_HOLDS(c, part);
    for (const char *at = c->syntax; at < part; at++) number += *at == ' ';
    return number;
}

static void absolute_expiries_are_where_the_syntax_has_them(void **state) {
    (void)state;
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);
        const struct absolute_expiry *e = &c->expiry;
        bool sets_value = c->flags & COMMAND_ADDS && strstr(c->syntax, " value "); /* Redis replicates GETEX and the like as other commands */
        const char *option = strstr(c->syntax, "ABSTTL") ? "absttl" : sets_value && strstr(c->syntax, "PXAT") ? "pxat" : "";
        const char *time = strstr(c->syntax, "key unix-time-milliseconds") ? "unix-time" : *option == 'a' ? "ttl" : NULL;
        ROW_HOLDS(c, strcmp(e->option ? e->option : "", option) == 0);
        ROW_HOLDS(c, e->at == (time ? argument_at(c, strstr(c->syntax, time)) : 0));
        if (e->option) ROW_HOLDS(c, e->from + 2u * command_specs(c)->at->counted == argument_at(c, strchr(c->syntax, '[')));
    }
}

static void roles_agree_with_flags(void **state) {
    (void)state;
    for (size_t i = 0; i < command_count_all(); i++) {
        const struct command *c = command_at(i);
        bool writes = c->flags & COMMAND_WRITE, changes_key = command_specs(c)->count && command_specs(c)->at->flags & USE_RW;
        ROW_HOLDS(c, !c->import || writes == (c->import == IMPORT_NEEDS_KEY || c->import == IMPORT_LIBRARY || c->import == IMPORT_DELETES_LIBRARY));
        ROW_HOLDS(c, (c->import == IMPORT_AS_WRITE) == (changes_key && !writes && !(c->flags & COMMAND_SCRIPT)));
        ROW_HOLDS(c, (c->fan_out == FAN_OUT_WRITES) == (c->lost_reply != NULL));
    }
}

static void a_trait_is_a_whole_word(void **state) {
    (void)state;
    assert_true(traits_has(command_named(bytes_str("srandmember")), "nondeterministic_output"));
    assert_true(traits_has(command_named(bytes_str("smembers")), "nondeterministic_output_order"));
    assert_false(traits_has(command_named(bytes_str("smembers")), "nondeterministic_output"));
}

/* `make commands` writes this file. */
static void the_list_of_commands_is_fresh(void **state) {
    (void)state;
    struct buf fresh = {0}, kept = {0};
    char part[4096];
    FILE *file = fopen("net/docs/commands.md", "r"); /* tests run at the top of the tree */
    assert_non_null(file);
    for (size_t len; (len = fread(part, 1, sizeof part, file));) buf_put(&kept, part, len);
    fclose(file);
    command_list_markdown(&fresh);
    if (!bytes_equal(buf_bytes(&fresh), buf_bytes(&kept))) fail_msg("net/docs/commands.md is stale: run make commands");
    buf_fini(&fresh);
    buf_fini(&kept);
}

#define B(len, text) "$" #len "\r\n" text "\r\n"

static void commands_are_described(void **state) {
    (void)state;
    says(n, "COMMAND INFO mget",
         "*1\r\n*10\r\n" B(4, "mget") ":-2\r\n*2\r\n+readonly\r\n+fast\r\n:1\r\n:-1\r\n:1\r\n*3\r\n+@read\r\n+@string\r\n+@fast\r\n*1\r\n"
         B(26, "request_policy:multi_shard") "*1\r\n*6\r\n" B(5, "flags") "*2\r\n+RO\r\n+access\r\n" B(12, "begin_search") "*4\r\n"
         B(4, "type") B(5, "index") B(4, "spec") "*2\r\n" B(5, "index") ":1\r\n" B(9, "find_keys") "*4\r\n" B(4, "type") B(5, "range")
         B(4, "spec") "*6\r\n" B(7, "lastkey") ":-1\r\n" B(7, "keystep") ":1\r\n" B(5, "limit") ":0\r\n*0\r\n");
    says(n, "COMMAND INFO xread",
         "*1\r\n*10\r\n" B(5, "xread")
         ":-4\r\n*3\r\n+readonly\r\n+blocking\r\n+movablekeys\r\n:0\r\n:0\r\n:0\r\n*4\r\n+@read\r\n+@stream\r\n+@slow\r\n+@blocking\r\n*0\r\n*1\r\n*6\r\n"
         B(5, "flags") "*2\r\n+RO\r\n+access\r\n" B(12, "begin_search") "*4\r\n" B(4, "type") B(7, "keyword") B(4, "spec") "*4\r\n"
         B(7, "keyword") B(7, "STREAMS") B(9, "startfrom") ":1\r\n" B(9, "find_keys") "*4\r\n" B(4, "type") B(5, "range") B(4, "spec")
         "*6\r\n" B(7, "lastkey") ":-1\r\n" B(7, "keystep") ":1\r\n" B(5, "limit") ":2\r\n*0\r\n");
    says(n, "COMMAND GETKEYS xread COUNT 1 STREAMS a b 0 0", "*2\r\n" B(1, "a") B(1, "b"));
    says(n, "COMMAND LIST FILTERBY PATTERN con*|*et", "*2\r\n" B(10, "config|get") B(10, "config|set"));
    says(n, "COMMAND INFO no", "*1\r\n" NIL);
    says(n, "COMMAND LIST FILTERBY ACLCAT transaction", "*5\r\n" B(5, "multi") B(4, "exec") B(7, "discard") B(5, "watch") B(7, "unwatch"));
    says(n, "COMMAND GETKEYSANDFLAGS SORT a STORE b",
         "*2\r\n*2\r\n" B(1, "a") "*2\r\n+RO\r\n+access\r\n*2\r\n" B(1, "b") "*2\r\n+OW\r\n+update\r\n");
}

/* redis-cli 7 asks for all of this and crashes where a field is missing. */
static void commands_are_documented(void **state) {
    (void)state;
    struct buf earlier = {0}; /* keys are numbered from 0 in each command */
    ask(n, "COMMAND DOCS get", &earlier);
    buf_fini(&earlier);
    says(n, "COMMAND DOCS no set|no ttl",
         "*2\r\n" B(3, "ttl") "*10\r\n" B(7, "summary") B(35, "Get the seconds until a key expires") B(5, "since") B(5, "1.0.0") B(5, "group") B(7, "generic")
         B(10, "complexity") B(4, "O(1)") B(9, "arguments") "*1\r\n*8\r\n" B(4, "name") B(3, "key") B(4, "type") B(3, "key")
         B(12, "display_text") B(3, "key") B(14, "key_spec_index") ":0\r\n");
}

/* The arguments of a command as `name type token flags (parts)`. */
static const char *text_at(const char *at, char *out) { /* past a status or a bulk */
    int len = 0;
    if (*at == '$') at = strchr(at, '\n');
    sscanf(at + 1, "%[^\r]%n", out, &len);
    return at + 1 + len + 2;
}

static const char *show_arguments(const char *at, struct buf *out) {
    char text[128];
    long count = strtol(at + 1, NULL, 10);
    at = strchr(at, '\n') + 1;
    for (long i = 0; i < count; i++) {
        long fields = strtol(at + 1, NULL, 10) / 2;
        at = strchr(at, '\n') + 1;
        buf_put_str(out, i ? ", " : "");
        for (long f = 0; f < fields; f++) {
            at = text_at(at, text);
            if (strcmp(text, "arguments") == 0) {
                buf_put_str(out, " (");
                at = show_arguments(at, out);
                buf_put_str(out, ")");
            } else if (strcmp(text, "key_spec_index") == 0) {
                at = strchr(at, '\n') + 1;
            } else if (strcmp(text, "display_text") == 0) {
                at = text_at(at, text);
            } else if (strcmp(text, "flags") == 0) {
                long flags = strtol(at + 1, NULL, 10);
                for (at = strchr(at, '\n') + 1; flags--;) at = text_at(at, text), buf_printf(out, " %s", text);
            } else {
                at = text_at(at, text);
                buf_printf(out, "%s%s", f ? " " : "", text);
            }
        }
    }
    return at;
}

static void arguments_are(const char *syntax, const char *shown) {
    struct buf reply = {0}, out = {0};
    syntax_reply(syntax, &reply);
    buf_put_byte(&reply, 0);
    assert_int_equal(*show_arguments((const char *)reply.data, &out), 0);
    buf_put_byte(&out, 0);
    assert_string_equal((char *)out.data, shown);
    buf_fini(&reply);
    buf_fini(&out);
}

static void a_syntax_becomes_a_tree_of_arguments(void **state) {
    (void)state;
    arguments_are("key value", "key key, value string");
    arguments_are("key [key ...]", "key key multiple");
    arguments_are("name [arg ...]", "name string, arg string optional multiple");
    arguments_are("key field value [field value ...]", "key key, field block multiple (field string, value string)");
    arguments_are("[NX | XX] [EX seconds | KEEPTTL]",
                  "nx oneof optional (nx pure-token NX, xx pure-token XX), seconds oneof optional (seconds integer EX, keepttl pure-token KEEPTTL)");
    arguments_are("x [x ...] [= | ~] score", "x string multiple, = oneof optional (= pure-token =, ~ pure-token ~), score double");
    arguments_are("a [b ...]", "a string, b string optional multiple");
    arguments_are("(ON | OFF)", "on oneof (on pure-token ON, off pure-token OFF)");
    arguments_are("[(GET offset | SET value) ...]", "offset oneof optional multiple (offset integer GET, value string SET)");
    arguments_are("[LIMIT offset count] [GET pattern [GET pattern ...]]",
                  "offset block LIMIT optional (offset integer, count integer), pattern pattern GET optional multiple multiple_token");
    arguments_are("[version [AUTH username password]]",
                  "version block optional (version string, username block AUTH optional (username string, password string))");
    arguments_are("[FILTERBY (MODULE name | PATTERN pattern)]", "name oneof FILTERBY optional (name string MODULE, pattern pattern PATTERN)");
}

static void subcommands_are_commands(void **state) {
    (void)state;
    says(n, "SET a 1", OK);
    says(n, "object Encoding a", B(3, "int"));
    says(n, "OBJECT", "-ERR wrong number of arguments for 'object' command\r\n");
    says(n, "OBJECT ENCODING", "-ERR wrong number of arguments for 'object|encoding' command\r\n");
    says(n, "OBJECT no a", "-ERR unknown subcommand 'no'. Try OBJECT HELP.\r\n");
    says(n, "object|encoding a", "-ERR unknown command 'object|encoding', with args beginning with: 'a' \r\n");
    says(n, "OBJECT HELP", "*6\r\n+OBJECT <subcommand> [<arg> ...]. Subcommands are:\r\n"
                           "+ENCODING key -- Get the encoding of a value: int, embstr, raw, intset, listpack, listpackex, hashtable, quicklist or skiplist\r\n"
                           "+FREQ key -- Get how often a key was used lately, from 0 to 31. Only nodes that may evict keys count that\r\n"
                           "+IDLETIME key -- Get the seconds since a client of this node used a key, but at most since the node began to note that\r\n"
                           "+REFCOUNT key -- Always 1: values are not shared\r\n+HELP -- List these subcommands\r\n");
    says(n, "COMMAND HELP me", "-ERR wrong number of arguments for 'command|help' command\r\n");
}

static void keys_are_found_in_calls(void **state) {
    (void)state;
    says(n, "COMMAND GETKEYS sintercard 2 a b", "*2\r\n" B(1, "a") B(1, "b"));
    says(n, "COMMAND GETKEYS MSET a 1 b 2", "*2\r\n" B(1, "a") B(1, "b"));
    says(n, "COMMAND GETKEYS georadius a 1 2 3 km STOREDIST b ASC STORE c", "*3\r\n" B(1, "a") B(1, "c") B(1, "b"));
    says(n, "COMMAND GETKEYS georadius a 1 2 3 km ASC STORE", "*1\r\n" B(1, "a"));
    says(n, "COMMAND GETKEYS object encoding a", "*1\r\n" B(1, "a"));
    says(n, "COMMAND GETKEYS object no a", "-ERR Invalid command specified\r\n");
    says(n, "COMMAND GETKEYS object help", "-ERR The command has no key arguments\r\n");
    says(n, "COMMAND GETKEYS object encoding", "-ERR Invalid number of arguments specified for command\r\n");
    says(n, "COMMAND GETKEYS sintercard 3 a b", "-ERR Invalid arguments specified for command\r\n");
}

static void expect_of_type(enum key_type type, bool holds, const char *advice) {
    if (!holds) fail_msg("type %d of enum key_type: %s", type, advice);
}

static void each_type_has_complete_rows(void **state) {
    (void)state;
    for (enum key_type type = KEY_STRING; type < KEY_TYPES; type++) {
        const struct type *row = &type_table[type];
        if (type == KEY_UNKNOWN || type == KEY_GROUP) continue;
        expect_of_type(type, row->name && (row->encoding || type == KEY_STRING), "add its name and encoding to lattice/values/type.c");
        expect_of_type(type, row->kind && type_of_kind(row->kind) == type, "give it a kind of its own in lattice/values/type.c");
        expect_of_type(type, type < KEY_UNKNOWN || !(row->in_runs || row->within), "RDB_TYPE_ELEMENTS cannot hold in_runs or within");
        expect_of_type(type, CLIENT_TYPES[type].class && CLIENT_TYPES[type].added && CLIENT_TYPES[type].removed,
                       "add its events to net/clients/types.h");
        for (size_t i = 0; i < 2 && (!i || CLIENT_TYPES[type].readers[i]); i++) {
            const struct command *c = CLIENT_TYPES[type].readers[i] ? command_named(bytes_str(CLIENT_TYPES[type].readers[i])) : NULL;
            expect_of_type(type, c && c->flags & COMMAND_READ, "name a command that reads the whole key in net/clients/types.h");
        }
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rows_agree_with_their_syntax),
        cmocka_unit_test(rows_are_found_by_their_names),
        cmocka_unit_test(only_the_case_of_a_name_may_differ),
        cmocka_unit_test(only_plain_reads_of_one_key_run_without_a_lock),
        cmocka_unit_test(absolute_expiries_are_where_the_syntax_has_them),
        cmocka_unit_test(roles_agree_with_flags),
        cmocka_unit_test(each_type_has_complete_rows),
        cmocka_unit_test(a_trait_is_a_whole_word),
        cmocka_unit_test(the_list_of_commands_is_fresh),
        ON_A_NODE(commands_are_described),
        ON_A_NODE(commands_are_documented),
        cmocka_unit_test(a_syntax_becomes_a_tree_of_arguments),
        ON_A_NODE(subcommands_are_commands),
        ON_A_NODE(keys_are_found_in_calls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
