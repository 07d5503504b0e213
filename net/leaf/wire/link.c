#include "net/leaf/wire/link.h"

#include "net/leaf/wire/channel.h"

static struct buf item_of(enum link_item item, const uint64_t *numbers, size_t count) {
    struct buf frame = {0};
    pack_number(&frame, item);
    for (size_t i = 0; i < count; i++) pack_number(&frame, numbers[i]);
    return frame;
}

static void send_item(struct channel *c, struct buf *frame) {
    channel_send(c, LEAF_LINK, LANE_URGENT, buf_bytes(frame));
    buf_fini(frame);
}

void link_send(struct channel *c, enum link_item item, const uint64_t *numbers, size_t count) {
    struct buf frame = item_of(item, numbers, count);
    if (item == LINK_PING) pack_number(&frame, LEAF_REVISION);
    send_item(c, &frame);
}

void link_send_text(struct channel *c, enum link_item item, const uint64_t *numbers, size_t count, struct bytes text) {
    struct buf frame = item_of(item, numbers, count);
    pack_text(&frame, text);
    send_item(c, &frame);
}

void link_send_greeting(struct channel *c, const uint64_t numbers[3], struct bytes user, struct bytes cluster_name) {
    struct buf frame = item_of(LINK_GREETING, numbers, 3);
    pack_text(&frame, user);
    pack_number(&frame, LEAF_REVISION);
    pack_text(&frame, cluster_name);
    send_item(c, &frame);
}

void link_send_report(struct channel *c, const struct leaf_report *report) {
#define X(name) report->name % LINK_NUMBER_MAX,
    const uint64_t numbers[] = {LEAF_REPORT(X)};
#undef X
    link_send(c, LINK_REPORT, numbers, sizeof numbers / sizeof *numbers);
}

struct leaf_report link_take_report(struct unpacker *frame) {
    struct leaf_report report;
#define X(name) report.name = unpack_at_most(frame, LINK_NUMBER_MAX);
    LEAF_REPORT(X)
#undef X
    return report;
}

bool link_is_name(struct bytes name) {
    for (size_t i = 0; i < name.len; i++)
        if (name.data[i] <= ' ' || name.data[i] == 127) return false;
    return name.len && name.len <= LEAF_NAME_MAX;
}
