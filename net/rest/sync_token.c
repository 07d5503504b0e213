#include "net/rest/sync_token.h"

#include <inttypes.h>

#include "core/xxh3.h"
#include "net/reply.h"

#define REMEMBERED 4096U

/* Hashes of tokens. A newer one takes the place of an older one, which then costs another ANNEAL AWAIT. */
static _Atomic uint64_t reached[REMEMBERED];

static uint64_t hash_of(const struct host *h, struct bytes token) { return xxh3(token, h->run_id[0]); }

bool sync_token_is_reached(const struct host *h, struct bytes token) {
    uint64_t hash = hash_of(h, token);
    return atomic_load(&reached[hash % REMEMBERED]) == hash;
}

void sync_token_note_reached(const struct host *h, struct bytes token) {
    uint64_t hash = hash_of(h, token);
    atomic_store(&reached[hash % REMEMBERED], hash);
}

struct bytes sync_token_awaited(struct bytes token) {
    while (token.len && token.data[--token.len] != '.') {
    }
    return token;
}

void sync_token_make(const struct session *s, struct bytes reply, uint32_t number, struct buf *out) {
    if (!reply_is_error(reply)) buf_put_bytes(out, reply_take_text(&reply));
    buf_printf(out, ".%" PRIx64, s->host->run_id[0] + (s->id << 32) + number);
    sync_token_note_reached(s->host, buf_bytes(out));
}
