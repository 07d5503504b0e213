#include "net/rest/sync_token.h"

#include <inttypes.h>

#include "core/text.h"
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

/* With groups, a token has a part such as "a:1f-2e-7" for each. A part without a group stands for all keys. */
static bool replaces(struct bytes parts, struct bytes old_part) {
    struct bytes group = text_take_until(&old_part, ':');
    while (parts.len) {
        struct bytes part = text_take_until(&parts, ','), name = text_take_until(&part, ':');
        if (!part.len || !old_part.len || bytes_equal(name, group)) return true;
    }
    return false;
}

/* ANNEAL TOKEN covers only the groups that this connection has used, and the client may have written to others over another one. */
void sync_token_make(const struct session *s, struct bytes reply, struct bytes brought, uint32_t number, struct buf *out) {
    struct bytes fresh = reply_is_error(reply) ? bytes_str("") : reply_take_text(&reply);
    buf_put_bytes(out, fresh);
    for (struct bytes old = sync_token_awaited(brought); old.len;) {
        struct bytes part = text_take_until(&old, ',');
        if (!replaces(fresh, part)) buf_printf(out, "%s%.*s", out->len ? "," : "", (int)part.len, (const char *)part.data);
    }
    buf_printf(out, ".%" PRIx64, s->host->run_id[0] + (s->id << 32) + number);
    sync_token_note_reached(s->host, buf_bytes(out));
}
