#include "net/routing/cross_group/multi_key.h"

#include "net/routing/forwarding/forward_call.h"
#include "net/routing/forwarding/batching.h"
#include "net/routing/cross_group/merge_replies.h"

/* Keys begin at argument 1. Options may follow them. */
struct layout {
    size_t step, keys, options_at;
};

static struct layout layout_of(const struct call *call) {
    const struct key_spec *spec = &command_specs(call->command)->at[0];
    size_t step = (size_t)spec->numbers[1], end = call->argc + 1 - (size_t)-spec->numbers[0];
    return (struct layout){step, (end - 1) / step, end};
}

bool multi_key_locate(const struct call *call, struct buf *groups) {
    struct layout l = layout_of(call);
    if ((l.options_at - 1) % l.step) return false;
    for (size_t key = 0; key < l.keys; key++) {
        struct key_groups one = {.slot_map = host_slot_map(call->session->host)};
        key_groups_add(&one, call->database, call->argv[1 + key * l.step]);
        buf_put_byte(groups, one.group);
    }
    return true;
}

struct bytes *multi_key_part(const struct call *call, const uint8_t *groups, unsigned group, size_t *argc) {
    struct layout l = layout_of(call);
    struct bytes *argv = mem_alloc(call->argc * sizeof *argv);
    size_t count = 0;
    argv[count++] = call->argv[0];
    for (size_t key = 0; key < l.keys; key++)
        for (size_t i = 0; groups[key] == group && i < l.step; i++) argv[count++] = call->argv[1 + key * l.step + i];
    for (size_t i = l.options_at; i < call->argc; i++) argv[count++] = call->argv[i];
    *argc = count;
    return argv;
}

/* Lists each group once, and returns their number. */
static size_t list_parts(struct bytes groups, uint8_t parts[GROUP_NUMBERS]) {
    bool is_listed[GROUP_NUMBERS] = {0};
    size_t count = 0;
    for (size_t key = 0; key < groups.len; is_listed[groups.data[key++]] = true)
        if (!is_listed[groups.data[key]]) parts[count++] = groups.data[key];
    return count;
}

void multi_key_merge(const struct command *command, struct bytes groups, struct bytes *replies, struct buf *out) {
    enum split how = command->split;
    uint8_t parts[GROUP_NUMBERS];
    struct buf sum = {0};
    for (size_t i = 0, count = list_parts(groups, parts); i < count; i++) {
        struct bytes *reply = &replies[parts[i]];
        if (how != SPLIT_LIST || reply_is_error(*reply)) replies_merge(how == SPLIT_SUM ? FAN_OUT_SUM : FAN_OUT_NONE, &sum, *reply, false);
        reply_take_line(reply);
    }
    if (!sum.len) resp_array(out, groups.len);
    for (size_t key = 0; !sum.len && key < groups.len; key++) buf_put_bytes(out, reply_take_element(&replies[groups.data[key]]));
    buf_pour(&sum, out);
}

static void send_part(struct call *call, const uint8_t *groups, unsigned group) {
    size_t argc;
    struct bytes *argv = multi_key_part(call, groups, group, &argc);
    struct forward_options kind = {call->command, group, call->command->flags & COMMAND_WRITE, .is_alone = call->session->background};
    forward_begin(call->session, &kind, &(struct attached){0});
    forward_put_command(call->session, call->command, argv, argc);
    mem_free(argv);
}

static void merge_parts(struct session *s, const struct command *command, struct bytes groups, size_t count, struct buf *out) {
    uint8_t parts[GROUP_NUMBERS] = {0};
    struct buf taken[GROUP_NUMBERS];
    struct bytes replies[GROUP_NUMBERS];
    list_parts(groups, parts);
    for (size_t i = 0; i < count; i++) {
        taken[i] = (struct buf){0};
        forward_take_reply(s, &taken[i]);
        replies[parts[i]] = buf_bytes(&taken[i]);
    }
    if (!s->closing) multi_key_merge(command, groups, replies, out);
    while (count) buf_fini(&taken[--count]);
}

void multi_key_begin(struct call *call) {
    struct session *s = call->session;
    uint8_t parts[GROUP_NUMBERS];
    struct buf groups = {0};
    if (!multi_key_locate(call, &groups)) {
        reply_arity(call, call->command->name);
        return;
    }
    size_t count = list_parts(buf_bytes(&groups), parts);
    bool may_overtake = routing_has_pending(s) && s->routing->map_changes != map_changes(s);
    if (!may_overtake) {
        forward_defer(s, call->command, merge_parts, buf_bytes(&groups), count);
        for (size_t i = 0; i < count; i++) send_part(call, groups.data, parts[i]);
    }
    if (may_overtake || s->background) forward_park(s, call->argv, call->argc);
    buf_fini(&groups);
}
