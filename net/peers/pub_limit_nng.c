/* A PUB socket calls nni_lmq_put for each connection that is busy, in the sender's thread and with the lock of the queues. */
#include "net/peers/pub_limit_nng.h"

#include <nng/nng.h>

#include "core/mem.h"

int __real_nni_lmq_put(void *queue, nng_msg *frame);
int nni_lmq_get(void *queue, nng_msg **frame);
size_t nni_lmq_len(void *queue);
int __wrap_nni_lmq_put(void *queue, nng_msg *frame);

static _Thread_local struct pub_limit *sending;

int __wrap_nni_lmq_put(void *queue, nng_msg *frame) {
    if (sending) {
        for (nng_msg *oldest; nni_lmq_len(queue) >= sending->allowed && nni_lmq_get(queue, &oldest) == 0;) nng_msg_free(oldest);
        if (nni_lmq_len(queue) >= sending->longest) sending->longest = nni_lmq_len(queue) + 1;
    }
    return __real_nni_lmq_put(queue, frame);
}

void pub_limit_init(struct pub_limit *l, uint32_t frames_max) {
    *l = (struct pub_limit){.ends = mem_zero(frames_max + 1, sizeof *l->ends), .frames_max = frames_max};
}

void pub_limit_fini(struct pub_limit *l) { mem_free(l->ends); }

static uint64_t *end_of(const struct pub_limit *l, uint64_t number) { return &l->ends[number % (l->frames_max + 1)]; }

static uint64_t bytes_of_newest(const struct pub_limit *l, uint64_t count) { return *end_of(l, l->newest) - *end_of(l, l->newest - count); }

void pub_limit_begin(struct pub_limit *l, size_t frame_len, uint64_t bytes_max) {
    *end_of(l, l->newest + 1) = *end_of(l, l->newest) + frame_len;
    l->newest++;
    l->allowed += l->allowed < l->frames_max;
    while (l->allowed > 1 && bytes_of_newest(l, l->allowed) > bytes_max) l->allowed--;
    l->longest = 0;
    sending = l;
}

uint64_t pub_limit_end(struct pub_limit *l) {
    sending = NULL;
    return bytes_of_newest(l, l->longest);
}
