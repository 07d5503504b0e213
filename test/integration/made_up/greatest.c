/* A type for tests, as somebody would add one: a map whose fields keep their greatest value. Concurrent writes leave several values in a
 * field; read_greatest (changes.txt) says which of them is seen. */
#include "net/engine/command.h"

static void cmd_maxset(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct scratch scratch;
    int64_t raised = 0;
    if (call->argc % 2) {
        reply_syntax(call);
        return;
    }
    if (!call_expects(call, &place, KEY_GREATEST)) return;
    for (size_t i = 2; i < call->argc; i += 2) {
        const struct field *field = place.key ? key_field(place.shard, place.key, KEY_GREATEST, call->argv[i]) : NULL;
        if (field && bytes_compare(call->argv[i + 1], field_value(place.shard, KEY_GREATEST, field, &scratch)) <= 0) continue;
        shard_write_field(place.shard, place.ref, KEY_GREATEST, call->argv[i], call->argv[i + 1], call->now_ms);
        call_place_again(call, &place);
        raised++;
    }
    resp_integer(call->out, raised);
}

static void cmd_maxgetall(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct scratch scratch;
    if (!call_expects(call, &place, KEY_GREATEST)) return;
    resp_array(call->out, place.key ? 2 * key_field_count(place.key, KEY_GREATEST) : 0);
    if (!place.key) return;
    struct order_walk walk = order_walk(key_order(place.key, KEY_GREATEST), 0);
    for (const struct field *field; (field = order_next(&walk));) {
        resp_bulk(call->out, field_name(field));
        resp_bulk(call->out, field_value(place.shard, KEY_GREATEST, field, &scratch));
    }
}

static const struct command rows[] = {
    {"maxset", cmd_maxset, -4, COMMAND_WRITE | COMMAND_ADDS, USES("RW access update 1"), "", "key field value [field value ...]", "1.0.0",
     "O(N*log(M))", "Raise the values of fields, and count those that rose"},
    {"maxgetall", cmd_maxgetall, 2, COMMAND_READ, USES("RO access 1"), "", "key", "1.0.0", "O(N)", "Get all fields and their values"},
};
COMMAND_TABLE(greatest_commands, "greatest", rows);
