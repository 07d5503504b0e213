#include "net/leaf/wire/link.h"

#include "net/leaf/wire/channel.h"

static void send_item(struct channel *c, enum link_item item, const uint64_t *numbers, size_t count, const struct bytes *text) {
    struct buf frame = {0};
    pack_number(&frame, item);
    for (size_t i = 0; i < count; i++) pack_number(&frame, numbers[i]);
    if (text) pack_text(&frame, *text);
    if (item == LINK_PING || item == LINK_GREETING) pack_number(&frame, LEAF_REVISION);
    channel_send(c, LEAF_LINK, LANE_URGENT, buf_bytes(&frame));
    buf_fini(&frame);
}

void link_send(struct channel *c, enum link_item item, const uint64_t *numbers, size_t count) { send_item(c, item, numbers, count, NULL); }

void link_send_text(struct channel *c, enum link_item item, const uint64_t *numbers, size_t count, struct bytes text) {
    send_item(c, item, numbers, count, &text);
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
