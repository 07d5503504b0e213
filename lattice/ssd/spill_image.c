#include "lattice/ssd/spill_image.h"

#include <stdlib.h>

#include "lattice/ssd/spill_state.h"
#include "lattice/replication/orders.h"
#include "lattice/storage/ghosts.h"

struct owed_key {
    struct spilled_key key;
    size_t first, count; /* the range of the key's ghosts */
};

static struct owed_key *keys_of(const struct spilled_rest *rest) { return (struct owed_key *)(void *)rest->keys.data; }
static size_t count_of(const struct spilled_rest *rest) { return rest->keys.len / sizeof(struct owed_key); }

void spilled_rest_begin(struct spilled_rest *rest, const struct shard *shard) {
    struct sorted_at at = {0};
    struct ghost ghost;
    for (const struct spill_entry *e; shard->spill && (e = sorted_next(&shard->spill->entries, &at)); at.at++) {
        struct owed_key owed = {{e->key_hash, e->place}, rest->ghosts.len / sizeof ghost, 0};
        for (struct ghost_walk w = ghosts_of(shard, e->key_hash); ghosts_next(shard, &w, &ghost); owed.count += !ghost.learned)
            if (!ghost.learned) buf_put(&rest->ghosts, &ghost, sizeof ghost);
        if (owed.count) buf_put(&rest->keys, &owed, sizeof owed);
    }
}

static int by_place(const void *a, const void *b) {
    uint64_t x = ((const struct owed_key *)a)->key.place, y = ((const struct owed_key *)b)->key.place;
    return (x > y) - (x < y);
}

void spilled_rest_sort(struct spilled_rest *rest) {
    if (rest->keys.len) qsort(keys_of(rest), count_of(rest), sizeof(struct owed_key), by_place);
}

const struct spilled_key *spilled_rest_ahead(const struct spilled_rest *rest, size_t by) {
    return rest->done + by < count_of(rest) ? &keys_of(rest)[rest->done + by].key : NULL;
}

static int by_dot(const void *a, const void *b) { return dot_compare(&((const struct ghost *)a)->dot, &((const struct ghost *)b)->dot); }

/* Each value is its own unit, since readers accept repeated elements. Ghosts whose values were written are marked `learned`. */
static void write_values(const struct shard *shard, const struct parsed *p, struct ghost *ghosts, size_t count, struct wire_writer *w) {
    for (const struct unit *u = p->units; u < p->units + p->unit_count; u++) {
        if (unit_is_order(u)) order_write_for_answer(w, u->key, u->field);
        for (uint32_t i = 0; i < u->dots_count; i++) {
            const struct payload *value = &p->payloads[u->dots_at + i];
            struct ghost *ghost = bsearch(&(struct ghost){.dot = value->dot}, ghosts, count, sizeof *ghosts, by_dot);
            if (!ghost || ghost->learned || ghost->field_hash != u->field_hash || !ghost_is_of(shard, ghost, value)) continue;
            ghost->learned = true;
            answer_write_value(w, u, value);
        }
    }
}

bool spilled_rest_add(struct spilled_rest *rest, const struct shard *shard, const struct spill_record *record, struct wire_writer *image) {
    const struct owed_key *owed = &keys_of(rest)[rest->done++];
    struct ghost *ghosts = (struct ghost *)(void *)rest->ghosts.data + owed->first;
    struct parsed p = {0};
    struct wire_reader r;
    bool is_whole = true;
    assert(image->body.len && !image->body.data[image->body.len - 1]);
    image->body.len--; /* the 0 that ends the units */
    qsort(ghosts, owed->count, sizeof *ghosts, by_dot);
    if (record && wire_open_from(&r, record->message, shard->config.replicas, WIRE_FOREIGN) == STATUS_OK) {
        if (read_wholes(shard, &r, &p, false)) write_values(shard, &p, ghosts, owed->count, image);
        parsed_fini(&p);
        wire_close(&r);
    }
    for (const struct ghost *ghost = ghosts; ghost < ghosts + owed->count; ghost++) {
        if (!ghost->learned) answer_write_ghost(image, ghost);
        is_whole &= ghost->learned;
    }
    wire_u64(image, 0);
    return is_whole;
}

void spilled_rest_fini(struct spilled_rest *rest) {
    buf_fini(&rest->keys);
    buf_fini(&rest->ghosts);
    rest->done = 0;
}
