#include "net/routing/transfer/key_stage.h"

#include <assert.h>

#include "core/minmax.h"

#define GROWTH_MOST 16U /* short elements take many times more memory than their records */

struct staged_record {
    struct fifo_link link;
    size_t len;
    uint8_t data[];
};

static void count(struct key_stage *s, struct node *node, uint64_t bytes) {
    atomic_fetch_add(&node->staged_bytes, bytes - s->counted);
    mem_tell(&node->memory, s->counted, bytes);
    s->counted = bytes;
}

static void append(struct key_stage *s, struct bytes record) {
    struct staged_record *r = mem_alloc(sizeof *r + record.len);
    *r = (struct staged_record){.len = record.len};
    memcpy(r->data, record.data, record.len);
    fifo_add(&s->records, &r->link, r);
    s->bytes += record.len;
}

bool key_stage_add(struct key_stage *s, struct node *node, struct bytes records) {
    struct unpacker u = {records, false};
    for (struct key_transfer t; key_transfer_unpack(&u, &t); records = u.rest) {
        if (s->is_whole || key_transfer_revokes(&t) || (t.kind == TRANSFER_SLICE && !t.slice.type)) return false;
        if (t.kind != TRANSFER_SLICE || t.slice.is_first)
            key_stage_fini(s, node);
        else if (!s->records.first)
            return false;
        append(s, bytes_of(records.data, records.len - u.rest.len));
        s->is_whole = !key_transfer_goes_on(&t);
        s->key_bytes = t.slice.key_bytes;
    }
    if (s->key_bytes) count(s, node, max_u64(s->bytes, min_u64(s->key_bytes, GROWTH_MOST * s->bytes)));
    return s->records.first && !u.bad;
}

void key_stage_peek(const struct key_stage *s, struct key_transfer *out) {
    const struct staged_record *r = fifo_first(&s->records);
    bool is_read = key_transfer_unpack(&(struct unpacker){bytes_of(r->data, r->len), false}, out);
    assert(is_read);
}

void key_stage_pop(struct key_stage *s, struct node *node) {
    struct staged_record *r = fifo_pop(&s->records);
    count(s, node, s->records.first ? s->counted - s->counted * r->len / s->bytes : 0);
    s->bytes -= r->len;
    mem_free(r);
    if (!s->records.first) *s = (struct key_stage){0};
}

void key_stage_fini(struct key_stage *s, struct node *node) {
    while (s->records.first) key_stage_pop(s, node);
}
