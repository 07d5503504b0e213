#include "net/routing/multi_key.h"

#include "net/routing/forward_call.h"
#include "net/routing/joining.h"
#include "net/routing/merge_replies.h"

/* Keys begin at argument 1. Options may follow them. */
struct layout {
    size_t step, keys, options_at;
};

static struct layout layout_of(const struct call *call) {
    const struct key_spec *spec = &command_specs(call->command)->at[0];
    size_t step = (size_t)spec->numbers[1], end = call->argc + 1 - (size_t)-spec->numbers[0];
    return (struct layout){step, (end - 1) / step, end};
}

static void send_part(struct call *call, struct layout l, const uint8_t *parts, uint8_t part, unsigned group) {
    struct bytes *argv = mem_alloc(call->argc * sizeof *argv);
    size_t argc = 0;
    argv[argc++] = call->argv[0];
    for (size_t key = 0; key < l.keys; key++)
        for (size_t i = 0; parts[key] == part && i < l.step; i++) argv[argc++] = call->argv[1 + key * l.step + i];
    for (size_t i = l.options_at; i < call->argc; i++) argv[argc++] = call->argv[i];
    struct forward_options kind = {call->command, group, call->command->flags & COMMAND_WRITE, .is_alone = call->session->background};
    forward_begin(call->session, &kind, &(struct attached){0});
    forward_put(call->session, 0, argv, argc);
    mem_free(argv);
}

static void put_in_order(struct bytes parts, const struct buf *replies, const size_t *ends, size_t count, struct buf *out) {
    struct bytes rests[GROUP_NUMBERS] = {0};
    for (size_t part = 1; part <= count; part++) {
        rests[part] = bytes_of(replies->data + ends[part - 1], ends[part] - ends[part - 1]);
        reply_take_line(&rests[part]);
    }
    resp_array(out, parts.len);
    for (size_t key = 0; key < parts.len; key++) buf_put_bytes(out, reply_take_element(&rests[parts.data[key]]));
}

/* `parts` has one byte per key: the number of its part. */
static void merge_parts(struct session *s, const struct command *command, struct bytes parts, size_t count, struct buf *out) {
    enum split how = command->split;
    struct buf replies = {0}, sum = {0};
    size_t ends[GROUP_NUMBERS] = {0};
    for (size_t i = 0; i < count; ends[++i] = replies.len) {
        forward_take_reply(s, &replies);
        struct bytes reply = replies.len ? bytes_of(replies.data + ends[i], replies.len - ends[i]) : (struct bytes){0};
        if (how != SPLIT_LIST || reply_is_error(reply)) replies_merge(how == SPLIT_SUM ? FAN_OUT_SUM : FAN_OUT_NONE, &sum, reply, false);
    }
    if (!s->closing && !sum.len) put_in_order(parts, &replies, ends, count, out);
    if (!s->closing) buf_put_bytes(out, buf_bytes(&sum));
    buf_fini(&replies);
    buf_fini(&sum);
}

void multi_key_begin(struct call *call) {
    struct session *s = call->session;
    struct layout l = layout_of(call);
    uint8_t groups[GROUP_NUMBERS], part_of[GROUP_NUMBERS] = {0}, count = 0;
    struct buf parts = {0};
    if ((l.options_at - 1) % l.step) {
        reply_arity(call, call->command->name);
        return;
    }
    for (size_t key = 0; key < l.keys; key++) {
        struct key_groups one = {.slot_map = host_slot_map(s->host)};
        key_groups_add(&one, call->database, call->argv[1 + key * l.step]);
        if (!part_of[one.group]) groups[part_of[one.group] = ++count] = one.group;
        buf_put_byte(&parts, part_of[one.group]);
    }
    bool may_overtake = routing_has_pending(s) && s->routing->map_changes != map_changes(s);
    if (!may_overtake) {
        forward_defer(s, call->command, merge_parts, buf_bytes(&parts), count);
        for (unsigned part = 1; part <= count; part++) send_part(call, l, parts.data, (uint8_t)part, groups[part]);
    }
    if (may_overtake || s->background) forward_park(s, call->argv, call->argc);
    buf_fini(&parts);
}
