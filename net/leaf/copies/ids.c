/* Finds copies by the ids that the member has given them, and tells it which ids it may forget.
 *
 * A FORGET may cross a STARTED with the same id, since the leaf learns a fetch's id only then. The member reports no changes of that key,
 * so the fetch is spoiled. The leaf remembers one batch of ids for this, until all fetches before it have started. */
#include "net/leaf/copies/state.h"

#define FORGETS_A_FRAME_BYTES 8192U

static bool has_id(void *copy, const void *id) { return ((struct copy *)copy)->id == *(const uint64_t *)id; }

void ids_remove(struct copies *all, struct copy *c) {
    if (!c->has_id) return;
    table_remove(&all->ids.copies, hash_of_number(c->id), c, &all->account);
    c->has_id = false;
    if (!all->connection) return;
    pack_number(&all->ids.unused, c->id);
    pack_number(&all->ids.unused, c->shard);
    pack_number(&all->ids.unused, c->hash);
}

bool ids_take_start(struct copies *all, struct copy_fetch *f, uint64_t id) {
    struct copy *c = f->copy;
    if (c->id != id) ids_remove(all, c);
    if (!c->has_id) table_insert(&all->ids.copies, hash_of_number(id), c, &all->account);
    c->id = id;
    c->has_id = true;
    if (f->number > all->ids.last_crossing) return true;
    all->ids.crossing--;
    return !sorted_get(&all->ids.forgotten, hash_of_number(id));
}

struct id_visit {
    struct copies *all;
    uint64_t id;
    copy_visit *visit;
};

/* Returns false, so that the search goes on to other copies with the id. */
static bool visit_match(void *copy, const void *arg) {
    const struct id_visit *v = arg;
    struct copy *c = copy;
    if (c->id != v->id) return false;
    copies_lock(v->all, c->shard);
    v->visit(v->all, c, NULL);
    copies_unlock(v->all, c->shard);
    return false;
}

void ids_visit(struct copies *all, uint64_t id, copy_visit *visit) {
    table_find(&all->ids.copies, hash_of_number(id), visit_match, &(struct id_visit){all, id, visit});
}

/* A key that is being fetched again will get its old id. */
static bool is_fetched_again(struct copies *all, struct unpacker *unused) {
    uint32_t shard = (uint32_t)unpack_number(unused);
    copies_lock(all, shard);
    const struct copy *c = copy_find(all, shard, unpack_number(unused));
    bool is_fetched = c && !c->has_id;
    copies_unlock(all, shard);
    return is_fetched;
}

static void send_forgets(struct copies *all, struct unpacker *unused) {
    struct buf frame = {0};
    while (unpack_more(unused) && frame.len < FORGETS_A_FRAME_BYTES) {
        uint64_t id = unpack_number(unused), hash = hash_of_number(id);
        if (is_fetched_again(all, unused) || table_find(&all->ids.copies, hash, has_id, &id)) continue;
        sorted_add(&all->ids.forgotten, &hash, &all->account);
        pack_number(&frame, COPY_FORGET);
        pack_number(&frame, id);
    }
    pthread_mutex_lock(&all->fetches.lock);
    all->ids.last_crossing = all->fetches.numbers;
    all->ids.crossing = all->fetches.unstarted;
    if (frame.len) upstream_send(all->host->upstream, all->connection, LEAF_COPIES, LANE_URGENT, buf_bytes(&frame));
    pthread_mutex_unlock(&all->fetches.lock);
    buf_fini(&frame);
}

void ids_send_unused(struct copies *all) {
    if (all->ids.crossing) return;
    sorted_fini(&all->ids.forgotten, &all->account);
    for (struct unpacker unused = {buf_bytes(&all->ids.unused), false}; unpack_more(&unused);) send_forgets(all, &unused);
    buf_fini(&all->ids.unused);
}

void ids_end_connection(struct copies *all) {
    sorted_fini(&all->ids.forgotten, &all->account);
    buf_fini(&all->ids.unused);
    all->ids.crossing = 0;
}
