#define _GNU_SOURCE /* memmem */
#include "gossip/eviction/prefixes.h"

#include "lattice/values/patchable.h"

#define KEPT_BYTES_MAX (UINT64_C(32) << 20)
#define KEPT_BYTES_LEAST (UINT64_C(1) << 20)
#define KEPT_PART 32U /* prefixes take at most this fraction of maxmemory */
#define KEPT_MAX 1024U
_Static_assert(PATCHABLE_BYTES_MIN >= sizeof((struct prefix_name *)0)->head, "each prefix has a whole head");

struct prefix {
    struct prefix *next; /* the next older prefix */
    uint64_t key_hash, hash;
    struct buf text;
};

static struct prefix **find(struct gossip *g, uint64_t key_hash) {
    struct prefix **at = &g->replication->prefixes;
    while (*at && (*at)->key_hash != key_hash) at = &(*at)->next;
    return at;
}

static void drop(struct prefix **at) {
    struct prefix *p = *at;
    if (!p) return;
    *at = p->next;
    buf_fini(&p->text);
    mem_free(p);
}

void prefix_drop(struct gossip *g, uint64_t key_hash) { drop(find(g, key_hash)); }

void prefixes_drop(struct gossip *g) {
    while (g->replication->prefixes) drop(&g->replication->prefixes);
}

uint64_t prefixes_bytes(const struct gossip *g) {
    uint64_t bytes = 0;
    for (const struct prefix *p = g->replication->prefixes; p; p = p->next) bytes += p->text.len;
    return bytes;
}

void prefix_keep(void *gossip, uint64_t key_hash, struct bytes text) {
    struct gossip *g = gossip;
    uint64_t share = (gossip_spill_memory(g) ? gossip_spill_memory(g) : own_maxmemory(g)) / KEPT_PART;
    uint64_t left = share < KEPT_BYTES_LEAST ? KEPT_BYTES_LEAST : share < KEPT_BYTES_MAX ? share : KEPT_BYTES_MAX;
    if (text.len < PATCHABLE_BYTES_MIN || text.len > left) return;
    prefix_drop(g, key_hash);
    struct prefix *p = mem_alloc(sizeof *p), **at = &g->replication->prefixes;
    *p = (struct prefix){.next = *at, .key_hash = key_hash, .hash = patchable_sum(text)};
    buf_put_bytes(&p->text, text);
    *at = p;
    for (uint32_t count = 0; *at && (*at)->text.len <= left && count < KEPT_MAX; at = &(*at)->next, count++) left -= (*at)->text.len;
    while (*at) drop(at);
}

void prefix_write_name(struct gossip *g, struct wire_writer *w, uint64_t key_hash) {
    const struct prefix *p = *find(g, key_hash);
    wire_u64(w, p ? p->text.len : 0);
    if (!p) return;
    wire_bytes(w, bytes_of(p->text.data, sizeof((struct prefix_name *)0)->head));
    wire_u64(w, p->hash);
}

void prefix_read_name(struct wire_reader *r, struct prefix_name *out) {
    *out = (struct prefix_name){.len = wire_read_u64(r)};
    if (!out->len) return;
    struct bytes head = wire_read_bytes(r);
    out->hash = wire_read_u64(r);
    r->bad = r->bad || head.len != sizeof out->head;
    if (!r->bad) memcpy(out->head, head.data, head.len);
}

void prefix_leave_out(struct gossip *g, struct wire_writer *message, uint64_t key_hash, const struct prefix_name *name) {
    struct buf whole = {0};
    const uint8_t *at = name->len ? memmem(message->body.data, message->body.len, name->head, sizeof name->head) : NULL;
    size_t left = at ? (size_t)(message->body.data + message->body.len - at) : 0;
    if (!at || name->len > left || patchable_sum(bytes_of(at, name->len)) != name->hash) return;
    wire_end(message, &whole);
    message_begin(g, message, MESSAGE_SUFFIX);
    wire_u64(message, key_hash);
    wire_u64(message, name->hash);
    wire_bytes(message, bytes_of(whole.data, whole.len - left));
    wire_bytes(message, bytes_of(whole.data + whole.len - left + name->len, left - name->len));
    buf_fini(&whole);
}

/* Without the prefix, the answer counts as lost. */
void suffix_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct buf whole = {0};
    uint64_t key_hash = wire_read_u64(r), hash = wire_read_u64(r);
    struct bytes front = wire_read_bytes(r), rest = wire_read_bytes(r);
    struct prefix **at = find(g, key_hash);
    if (r->bad || !*at || (*at)->hash != hash) return;
    buf_put_bytes(&whole, front);
    buf_put_bytes(&whole, buf_bytes(&(*at)->text));
    buf_put_bytes(&whole, rest);
    drop(at);
    transfer_take(g, buf_bytes(&whole), from->id);
    buf_fini(&whole);
}
