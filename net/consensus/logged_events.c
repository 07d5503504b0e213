#include "net/consensus/logged_events.h"

#include "persist/decided/batch.h"

void logged_events_put(struct buf *batch, int64_t classes, struct bytes items) {
    struct buf text = {0};
    pack_number(&text, ORIGIN_OF_EVENTS);
    pack_number(&text, (uint64_t)classes);
    buf_put_bytes(&text, items);
    batch_put(batch, PART_OUTCOME, buf_bytes(&text));
    buf_fini(&text);
}

struct bytes logged_events_of(struct bytes batch) {
    struct unpacker u;
    enum batch_part kind;
    batch_open(&u, batch);
    for (struct bytes text; batch_next(&u, &kind, &text);) {
        struct unpacker part = {text, false};
        if (kind != PART_OUTCOME || unpack_number(&part) != ORIGIN_OF_EVENTS) continue;
        unpack_number(&part);
        return part.rest;
    }
    return (struct bytes){0};
}
