/* Conditions on the value of a string, and the commands built on them: DIGEST, DELEX and DELIFEQ. */
#include "net/commands/types/compare.h"

#include <inttypes.h>
#include <stdio.h>

#include "lattice/values/hash.h"
#include "net/engine/final.h"

#define DIGEST_DIGITS 16U

/* XXH3 without a seed, as in Redis, since clients compute digests themselves. */
static const char *print_digest(struct bytes text, char out[DIGEST_DIGITS + 1]) {
    snprintf(out, DIGEST_DIGITS + 1, "%016" PRIx64, hash_content(text, 0));
    return out;
}

enum comparison compare_named(struct bytes word) {
    static const char *const names[] = {
        [COMPARE_EQUAL] = "ifeq", [COMPARE_UNEQUAL] = "ifne", [COMPARE_DIGEST_EQUAL] = "ifdeq", [COMPARE_DIGEST_UNEQUAL] = "ifdne"};
    for (enum comparison how = COMPARE_EQUAL; how <= COMPARE_DIGEST_UNEQUAL; how++)
        if (bytes_is(word, names[how])) return how;
    return COMPARE_NONE;
}

bool compare_string(struct call *call, const struct place *place, enum comparison how, struct bytes with, bool *holds) {
    bool by_digest = how == COMPARE_DIGEST_EQUAL || how == COMPARE_DIGEST_UNEQUAL;
    struct scratch scratch;
    char digest[DIGEST_DIGITS + 1];
    if (!call_expects(call, place, KEY_STRING)) return false;
    if (place->key && by_digest && with.len != DIGEST_DIGITS) return call_fail(call, "ERR must be exactly 16 hexadecimal characters");
    struct bytes text = place_text(place, &scratch);
    bool equal = place->key && (by_digest ? bytes_is(with, print_digest(text, digest)) : bytes_equal(with, text));
    *holds = equal == (how == COMPARE_EQUAL || how == COMPARE_DIGEST_EQUAL);
    return true;
}

static void cmd_digest(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct scratch scratch;
    char digest[DIGEST_DIGITS + 1];
    if (!call_expects(call, &place, KEY_STRING)) return;
    if (place.key)
        resp_bulk(call->out, bytes_str(print_digest(place_text(&place, &scratch), digest)));
    else
        resp_null(call->out);
}

static void delete_key(struct call *call, const struct place *place) {
    if (call_may_delete(call, call->argv[1])) resp_integer(call->out, call_delete(call, call->argv[1], place));
}

/* The value to compare with is the last argument. */
static void delete_if(struct call *call, const struct place *place, enum comparison how) {
    bool holds = false;
    if (!compare_string(call, place, how, call->argv[call->argc - 1], &holds)) return;
    if (holds)
        delete_key(call, place);
    else
        resp_integer(call->out, 0);
}

static void cmd_delex(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    enum comparison how = call->argc == 4 ? compare_named(call->argv[2]) : COMPARE_NONE;
    if (call->argc == 2)
        delete_key(call, &place);
    else if (call->argc != 4)
        reply_arity(call, "delex");
    else if (!place.key)
        resp_integer(call->out, 0);
    else if (place.type != KEY_STRING)
        resp_error(call->out, "ERR Key should be of string type if conditions are specified");
    else if (how == COMPARE_NONE)
        resp_error(call->out, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    else
        delete_if(call, &place, how);
}

static void describe_delex(const struct call *call, struct description *d) {
    bool compares = false;
    for (size_t i = 2; i < call->argc; i++) compares |= compare_named(call->argv[i]) != COMPARE_NONE;
    d->at->flags = (compares ? USE_RW : USE_RM) | USE_DELETE;
    if (call->argc != 4) d->at->flags |= USE_BLIND;
}

static enum command_order order_of_delex(struct call *call) { return order_if(call->argc == 4); }

static void cmd_delifeq(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    delete_if(call, &place, COMPARE_EQUAL);
}

static const struct command rows[] = {
    {"digest", cmd_digest, 2, COMMAND_READ, USES("RO access 1"), "fast", "key", "8.4.0", "O(N) for the length",
     "Get the hash of a string, for IFDEQ and IFDNE"},
    {"delex", cmd_delex, -2, COMMAND_WRITE, USES("RW delete variable_flags 1"), "fast", "key [" COMPARE_SYNTAX "]", "8.4.0",
     "O(N) for the length", "Delete a key, if its string meets a condition", .describe = describe_delex, .asks = true,
     ORDERED_BY_OPTIONS(order_of_delex)},
    {"delifeq", cmd_delifeq, 3, COMMAND_WRITE, USES("RM delete 1"), "fast", "key value", "9.0.0", "O(N) for the length",
     "Delete a key if it has this string", .asks = true, ORDERED},
};
COMMAND_TABLE(compare_commands, "string", rows);
