#include "net/commands/types/members.h"

#include <stdlib.h>

#include "lattice/values/score.h"
#include "net/engine/reply_limit.h"

void members_fini(struct members *m) {
    mem_free(m->at);
    mem_free(m->slots);
    buf_fini(&m->text);
}

void members_add(struct members *m, struct bytes name, double score) {
    if (m->count == m->cap) m->at = mem_realloc(m->at, (m->cap = m->cap ? 2 * m->cap : 16) * sizeof *m->at);
    m->at[m->count++] = (struct scored_member){name, score};
}

static size_t *slot_of(const struct members *m, struct bytes name) {
    size_t mask = m->slot_count - 1, at = hash_key(m->seed, name) & mask;
    while (m->slots[at] && !bytes_equal(m->at[m->slots[at] - 1].name, name)) at = (at + 1) & mask;
    return &m->slots[at];
}

static void grow_slots(struct members *m) {
    mem_free(m->slots);
    m->slot_count = m->slot_count ? 2 * m->slot_count : 64;
    m->slots = mem_zero(m->slot_count, sizeof *m->slots);
    for (size_t i = 0; i < m->count; i++) *slot_of(m, m->at[i].name) = i + 1;
}

struct scored_member *members_once(struct members *m, struct bytes name, bool *is_new) {
    if (2 * m->count >= m->slot_count) grow_slots(m);
    size_t *slot = slot_of(m, name);
    *is_new = !*slot;
    if (*is_new) {
        members_add(m, name, 0);
        *slot = m->count;
    }
    return &m->at[*slot - 1];
}

struct scored_member *members_find(const struct members *m, struct bytes name) {
    size_t at = m->count ? *slot_of(m, name) : 0;
    return at ? &m->at[at - 1] : NULL;
}

void members_copy(struct members *m) {
    size_t bytes = 0;
    for (size_t i = 0; i < m->count; i++) bytes += m->at[i].name.len;
    buf_reserve(&m->text, bytes + 1); /* 1 more, so that an empty name has an address, too */
    for (size_t i = 0; i < m->count; i++) {
        const uint8_t *copy = m->text.data + m->text.len;
        buf_put_bytes(&m->text, m->at[i].name);
        m->at[i].name.data = copy;
    }
}

static int by_score(const void *a, const void *b) {
    const struct scored_member *x = a, *y = b;
    return x->score != y->score ? x->score < y->score ? -1 : 1 : bytes_compare(x->name, y->name);
}

void members_sort(struct members *m) {
    if (m->count) qsort(m->at, m->count, sizeof *m->at, by_score);
}

bool members_fit(struct call *call, size_t *work, size_t count, size_t name_bytes) {
    return reply_limit_reserve(call, work, count * sizeof(struct scored_member) + name_bytes);
}

void store_members(struct call *call, struct bytes key, const struct members *m, enum key_type type) {
    struct place to = call_place(call, key);
    uint8_t packed[SCORE_BYTES_MAX];
    if (to.key) shard_remove(to.shard, to.ref, REMOVAL_REPLACED, call->now_ms);
    for (size_t i = 0; i < m->count; i++) {
        struct bytes value = type == KEY_ZSET ? score_pack(m->at[i].score, packed) : (struct bytes){0};
        shard_write_field(to.shard, to.ref, type, m->at[i].name, value, call->now_ms);
    }
    resp_integer(call->out, (int64_t)m->count);
}
