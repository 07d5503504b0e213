#include "net/routing/forwarding/protocol.h"

#include "net/clients/host.h"
#include "net/clients/scripts.h"
#include "net/options/options.h"
#include "net/routing/forwarding/route.h"

#define SPARES_MAX 1024U
#define SPARE_BYTES 512U

size_t reply_window(const struct host *h, unsigned share) {
    size_t clients = (size_t)config_integer(h->config, OPTION_MAXMEMORY_CLIENTS);
    size_t most = queues_limit(&(h->front ? h->front : h)->node->queues, QUEUE_STREAMS, FORWARDED_BACKLOG_BYTES);
    return clients && clients / share < most ? clients / share : most;
}

void attached_add(struct attached *b, struct script *script) {
    if (!script) return;
    if (attached_find(b, bytes_str(script->sha))) {
        script_drop(script);
        return;
    }
    b->scripts = mem_realloc(b->scripts, (b->count + 1) * sizeof(struct script *));
    b->scripts[b->count++] = script;
}

const struct script *attached_find(const struct attached *b, struct bytes sha) {
    for (size_t i = 0; i < b->count; i++)
        if (bytes_is(sha, b->scripts[i]->sha)) return b->scripts[i];
    return NULL;
}

void attached_copy(struct attached *to, const struct attached *from) {
    for (size_t i = 0; i < from->count; i++) attached_add(to, script_keep(from->scripts[i]));
    if (from->libraries && to->libraries) script_drop(to->libraries);
    if (from->libraries) to->libraries = script_keep(from->libraries);
}

void attached_fini(struct attached *b) {
    if (b->libraries) script_drop(b->libraries);
    while (b->count) script_drop(b->scripts[--b->count]);
    mem_free(b->scripts);
    *b = (struct attached){0};
}

void token_pack(struct buf *out, const struct gossip_token *token) {
    pack_number(out, token->of.node);
    pack_number(out, token->of.incarnation);
    pack_number(out, token->point);
}

struct gossip_token token_unpack(struct unpacker *u) {
    struct gossip_token token = {.of.node = unpack_number(u)};
    token.of.incarnation = unpack_number(u);
    token.point = unpack_number(u);
    return token;
}

void await_pack(struct buf *out, uint64_t await_id, const struct gossip_token *token) {
    pack_number(out, ITEM_AWAIT);
    pack_number(out, await_id);
    token_pack(out, token);
}

void post_pack(struct buf *out, const struct post *post) {
    pack_number(out, post->sharded);
    pack_text(out, post->channel);
    pack_text(out, post->text);
}

struct post post_unpack(struct unpacker *u) {
    struct post post = {.sharded = unpack_number(u)};
    post.channel = unpack_text(u);
    post.text = unpack_text(u);
    return post;
}

void changed_pack(struct buf *out, unsigned database, struct bytes key, uint64_t writer) {
    pack_number(out, writer ? ITEM_CHANGED_BY : ITEM_CHANGED);
    if (writer) pack_number(out, writer);
    pack_number(out, database);
    pack_text(out, key);
}

struct forwarded *request_pool_take(struct request_pool *s) {
    struct forwarded *e = s->first;
    if (!e) return mem_zero(1, sizeof *e);
    s->first = e->next;
    s->count--;
    if (s->first) forwarded_prefetch(s->first, s->first->next);
    *e = (struct forwarded){.bytes = e->bytes, .report = e->report};
    return e;
}

void request_pool_put(struct request_pool *s, struct forwarded *e) {
    if (e->attached.count || e->attached.libraries) attached_fini(&e->attached);
    if (e->pieces.bytes.cap) buf_fini(&e->pieces.bytes);
    buf_empty(&e->bytes, s->count < SPARES_MAX ? SPARE_BYTES : 0);
    buf_empty(&e->report, s->count < SPARES_MAX ? SPARE_BYTES : 0);
    if (s->count == SPARES_MAX) {
        mem_free(e);
        return;
    }
    e->next = s->first;
    s->first = e;
    s->count++;
}

void request_pool_fini(struct request_pool *s) {
    while (s->first) {
        struct forwarded *e = request_pool_take(s);
        buf_fini(&e->bytes);
        buf_fini(&e->report);
        mem_free(e);
    }
}

void remote_request_fini(struct remote_request *request) {
    if (request->renames.cap) buf_fini(&request->renames);
    if (!request->attached.count && !request->attached.libraries && !request->posts.cap && !request->reads.cap) return;
    attached_fini(&request->attached);
    buf_fini(&request->posts);
    buf_fini(&request->reads);
}
