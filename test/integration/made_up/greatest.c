/* A type for tests, as somebody would add one: a set that keeps its greatest member only. Concurrent writes leave several; read_greatest
 * (changes.txt) says which of them is seen. */
#include "net/commands/engine/command.h"

#define ONLY ((struct bytes){0}) /* the name of its one element */

/* The place, and what is there; {0} if nothing is. False, and WRONGTYPE. */
static bool greatest_at(struct call *call, struct place *place, struct bytes *now, struct scratch *scratch) {
    *place = call_place(call, call->argv[1]);
    if (!call_expects(call, place, KEY_GREATEST)) return false;
    const struct field *field = place->key ? key_field(place->shard, place->key, KEY_GREATEST, ONLY) : NULL;
    *now = field ? field_value(place->shard, KEY_GREATEST, field, scratch) : (struct bytes){0};
    return true;
}

static void cmd_maxadd(struct call *call) {
    struct place place;
    struct bytes greatest;
    struct scratch scratch;
    struct buf copy = {0};
    if (!greatest_at(call, &place, &greatest, &scratch)) return;
    for (size_t i = 2; i < call->argc; i++)
        if (bytes_compare(call->argv[i], greatest) > 0) greatest = call->argv[i];
    buf_put_bytes(&copy, greatest); /* it may be in the shard, and is about to be replaced */
    shard_write_field(place.shard, place.ref, KEY_GREATEST, ONLY, buf_bytes(&copy), call->now_ms);
    resp_bulk(call->out, buf_bytes(&copy));
    buf_fini(&copy);
}

static void cmd_maxget(struct call *call) {
    struct place place;
    struct bytes greatest;
    struct scratch scratch;
    if (!greatest_at(call, &place, &greatest, &scratch)) return;
    if (place.key) resp_bulk(call->out, greatest);
    else resp_null(call->out);
}

static const struct command rows[] = {
    {"maxadd", cmd_maxadd, -3, COMMAND_WRITE, USES("RW access update 1"), "", "key member [member ...]", "1.0.0", "O(N)",
     "Add members, of which the greatest stays"},
    {"maxget", cmd_maxget, 2, COMMAND_READ, USES("RO access 1"), "", "key", "1.0.0", "O(1)", "Get the greatest member"},
};
COMMAND_TABLE(greatest_commands, "greatest", rows);
