/* Reads an answer without the shard's lock, and arranges a large one by keys. */
#include <stdlib.h>

#include "core/order.h"
#include "lattice/merging/merging_state.h"
#include "lattice/storage/ghosts.h"

struct glance shard_glance(const struct shard *shard) {
    shard_assert_held(shard);
    return (struct glance){.own = shard_own(shard), .elements = elements_and_ghosts(shard)};
}

/* The parser gets a stand-in shard with just the fields that it reads. `piece` is NULL for the last piece. */
static bool parse(struct merge *m, struct glance glance, struct wire_reader *reader, struct parsed *piece) {
    struct vclock_entry own = {self_of(m->shard), glance.own};
    struct shard stand_in = {.config = m->shard->config, .context.applied = {.at = &own, .count = glance.own != 0}};
    return piece ? read_wholes(&stand_in, reader, piece, true) : parse_answer(&stand_in, reader, &m->answer);
}

static void stage(struct merge *m, struct parsed *p) {
    if (!m->answer.gathered) m->answer.gathered = shard_new_staging(m->shard);
    gathered_add(m->answer.gathered, p);
}

bool merge_read_piece(struct merge *m, struct glance glance, struct wire_reader *reader) {
    struct parsed p = {0};
    bool good = parse(m, glance, reader, &p) && !p.ghost_count; /* ghosts are in the last piece */
    if (good) stage(m, &p);
    m->pieces++;
    parsed_fini(&p);
    return good;
}

uint64_t merge_bytes(const struct merge *m) { return m->answer.gathered ? shard_mem_bytes(m->answer.gathered) : 0; }

/* ------------------------------------------------------------ large answers */

static int by_name(const void *a, const void *b) {
    const struct record *x = a, *y = b;
    return element_name_compare(&(struct element_name){x->key_hash, x->field_hash}, &(struct element_name){y->key_hash, y->field_hash});
}

/* Sorts in the sender's order, but each key's bases follow its other records. */
static int by_key(const void *a, const void *b) {
    const struct record *x = a, *y = b;
    int order = x->key_hash == y->key_hash ? (x->cause == CAUSE_BASE) - (y->cause == CAUSE_BASE) : 0;
    if (!order) order = by_name(a, b);
    return order ? order : dot_compare(&x->dot, &y->dot);
}

static int by_key_and_dot(const void *a, const void *b) {
    const struct ghost *x = a, *y = b;
    return x->key_hash != y->key_hash ? order_u64(&x->key_hash, &y->key_hash) : dot_compare(&x->dot, &y->dot);
}

static void keep_text(struct buf *texts, struct bytes *text) {
    if (!text->data) return;
    buf_put_bytes(texts, *text);
    text->data = texts->data + texts->len - text->len;
}

/* Copies what the answer points to, so that it outlives its message and the pull. */
static void detach(struct merge *m) {
    struct answer *a = &m->answer;
    struct parsed kept = {.ghosts = a->parsed.ghosts, .ghost_count = a->parsed.ghost_count, .resets = a->parsed.resets};
    size_t bytes = a->mask.len + 1;
    a->parsed.ghosts = NULL;
    a->parsed.resets = (struct vclock){0};
    parsed_fini(&a->parsed);
    a->parsed = kept;
    for (size_t i = 0; i < kept.ghost_count; i++) bytes += kept.ghosts[i].key.len;
    buf_reserve(&m->texts, bytes);
    keep_text(&m->texts, &a->mask);
    for (size_t i = 0; i < kept.ghost_count; i++) keep_text(&m->texts, &kept.ghosts[i].key);
    m->asked = (struct shard_summary){.has_cells = a->asked->has_cells, .refinement = a->asked->refinement};
    context_copy(&m->asked.context, &a->asked->context);
    a->asked = &m->asked;
}

/* Estimates the elements that the merge reads or writes. */
static uint64_t work_of(const struct merge *m, struct glance glance) {
    const struct answer *a = &m->answer;
    uint64_t sent = a->parsed.unit_count + a->parsed.ghost_count;
    if (a->gathered) sent += a->gathered->elements + a->gathered->account.bytes / ELEMENT_WORK_BYTES;
    return (sent > a->record_count ? sent : a->record_count) + (a->scope == SCOPE_NAMED ? 0 : glance.elements);
}

bool merge_read_last_piece(struct merge *m, struct glance glance, struct wire_reader *reader, const struct shard_summary *asked) {
    struct answer *a = &m->answer;
    a->asked = asked;
    if (!parse(m, glance, reader, NULL)) return false;
    /* Compact floors do not say to which keys they belong. */
    m->is_large = work_of(m, glance) > shard_step_most(m->shard) && !a->compacted.count;
    if (glance.is_unused && !glance.elements && !a->gathered) m->is_large = false;
    if (a->gathered || m->is_large) stage(m, &a->parsed);
    if (!m->is_large) return true;
    detach(m);
    if (a->record_count) qsort(a->records, a->record_count, sizeof *a->records, by_key);
    if (a->parsed.ghost_count) qsort(a->parsed.ghosts, a->parsed.ghost_count, sizeof *a->parsed.ghosts, by_key_and_dot);
    return true;
}

/* The key hashes in a sorted array of records or ghosts. */
struct column {
    const void *items;
    size_t count, size, offset;
};

static struct column records_of(const struct answer *a) {
    return (struct column){a->records, a->record_count, sizeof(struct record), offsetof(struct record, key_hash)};
}

static struct column ghosts_in(const struct answer *a) {
    return (struct column){a->parsed.ghosts, a->parsed.ghost_count, sizeof(struct ghost), offsetof(struct ghost, key_hash)};
}

static const uint64_t *hash_at(struct column c, size_t at) { return (const void *)((const char *)c.items + at * c.size + c.offset); }

/* Returns how many items are in the range. *first is the index of the first one. */
static size_t find_range(struct column c, struct hash_range range, size_t *first) {
    size_t low = 0, high = c.count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (*hash_at(c, middle) < range.first)
            low = middle + 1;
        else
            high = middle;
    }
    while (high < c.count && *hash_at(c, high) <= range.last) high++;
    *first = low;
    return high - low;
}

static void list_range(struct column c, struct hash_range range, struct buf *hashes) {
    size_t first, count = find_range(c, range, &first);
    for (size_t i = first; i < first + count; i++)
        if (i == first || *hash_at(c, i) != *hash_at(c, i - 1)) buf_put(hashes, hash_at(c, i), sizeof(uint64_t));
}

void merge_list_named(const struct merge *m, struct hash_range range, struct buf *hashes) {
    list_range(records_of(&m->answer), range, hashes);
    list_range(ghosts_in(&m->answer), range, hashes);
}

struct answer merge_part(const struct merge *m, uint64_t key_hash) {
    struct answer part = m->answer;
    struct hash_range one = {key_hash, key_hash};
    size_t first;
    part.key_hash = key_hash;
    part.record_count = find_range(records_of(&m->answer), one, &first);
    if (part.record_count) part.records += first;
    for (; part.record_count && part.records[part.record_count - 1].cause == CAUSE_BASE; part.record_count--) part.base_count++;
    part.parsed.ghost_count = find_range(ghosts_in(&m->answer), one, &first);
    if (part.parsed.ghost_count) part.parsed.ghosts += first;
    return part;
}

bool part_names_element(const struct answer *part, uint64_t field_hash) {
    struct record sought = {.key_hash = part->key_hash, .field_hash = field_hash};
    return part_names_key(part) || (part->record_count && bsearch(&sought, part->records, part->record_count, sizeof sought, by_name));
}
