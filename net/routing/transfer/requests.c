#include "net/routing/transfer/requests.h"

#include "core/mem.h"
#include "core/pack.h"

void transfer_request_send(struct gossip *g, uint64_t stream, unsigned kind, uint64_t number, struct bytes text) {
    struct buf out = {0};
    pack_number(&out, kind);
    pack_number(&out, number);
    pack_text(&out, text);
    gossip_stream_send(g, stream, buf_bytes(&out));
    buf_fini(&out);
}

void transfer_requests_add(struct fifo *queue, struct bytes message, unsigned kind_count) {
    struct transfer_request *r = mem_alloc(sizeof *r + message.len);
    if (message.len) memcpy(r + 1, message.data, message.len);
    struct unpacker u = {bytes_of(r + 1, message.len), false};
    *r = (struct transfer_request){.kind = (unsigned)unpack_at_most(&u, kind_count - 1)};
    r->number = unpack_number(&u);
    r->text = unpack_text(&u);
    r->is_malformed = u.bad;
    fifo_add(queue, &r->link, r);
}

void transfer_requests_fini(struct fifo *queue) {
    while (queue->first) mem_free(fifo_pop(queue));
}
