/* Answers QUERY (eviction/holdings.c), and fetches the values for which its sender waits, as for a client. Nothing is remembered: the
 * sender asks again for as long as it waits. */
#include "gossip/eviction/holdings.h"
#include "gossip/services/services.h"

/* False: a slow script holds the shard. */
static bool answer(struct gossip *g, struct had *had, struct member *from, uint32_t shard, const struct dot_set *asked, struct buf *keys) {
    size_t at = keys ? keys->len : 0;
    if (!shard_view_try_lock(g, shard)) return false;
    had_add(g, had, from, shard, asked, keys);
    shard_unlock(g->config.shards[shard]);
    for (uint64_t hash; keys && at < keys->len; at += sizeof hash) {
        memcpy(&hash, keys->data + at, sizeof hash);
        gossip_fetch_optional(g, shard, hash, g->now.mono_us);
    }
    return true;
}

void query_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number = wire_read_u64(r), query = wire_read_u64(r);
    bool has_room = fill_has_room(g), fetches = query == QUERY_FETCHES || (query == QUERY_OFFERS && has_room);
    struct had had = {0};
    struct buf keys = {0};
    r->bad = r->bad || query >= QUERIES;
    for (uint32_t shard, least = 0; message_next_shard(g, r, &shard); least = shard + 1) {
        struct dot_set asked = {0};
        r->bad = shard < least;
        if (holdings_read_set(r, &asked) && !answer(g, &had, from, shard, &asked, fetches ? &keys : NULL)) number = 0;
        dot_set_fini(&asked);
    }
    had_send(g, &had, from, r->bad ? 0 : number, has_room ? HAD_ROOM : HAD_FULL);
    buf_fini(&keys);
}
