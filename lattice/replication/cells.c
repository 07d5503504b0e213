/* Compares two copies of a shard when the log no longer has all missing writes. Each node has a sum of hashes for each cell
 * of the hash space, and only cells whose sums differ are sent. README.md ("Catching up") has the rules. */

#include "lattice/replication/exchange.h"
#include "lattice/replication/units.h"

bool shard_flushed_since(const struct shard *shard, const struct vclock *since) {
    struct record record;
    if (!replication_of(shard)->log.flushes) return false; /* each slice of an answer asks */
    for (struct records_at at = records_first(&replication_of(shard)->log); records_next(&at, &record);)
        if (record.flush && dot_counter(record.dot) > vclock_get(since, dot_replica(record.dot))) return true;
    return false;
}

/* If the log has all writes that the asker lacks, the answer has the elements that it names. If there was a FLUSHALL in
 * between, everything is sent: the log does not say what it removed. */
enum scope answer_scope(const struct shard *shard, const struct shard_summary *asker) {
    const struct vclock *theirs = &asker->context.applied;
    if (!theirs->count) return SCOPE_ALL;
    if (shard_flushed_since(shard, theirs)) return SCOPE_ALL;
    return vclock_covers(theirs, &replication_of(shard)->forgotten) ? SCOPE_NAMED : SCOPE_CELLS;
}

bool shard_answer_reads_all(const struct shard *shard, const struct shard_summary *asker) {
    enum scope scope = answer_scope(shard, asker);
    return scope == SCOPE_ALL || (scope == SCOPE_CELLS && asker->has_cells);
}

static bool bit_in(const uint8_t *mask, size_t at) { return mask[at / 8] >> (at % 8) & 1; }
static void set_bit(uint8_t *mask, size_t at) { mask[at / 8] |= (uint8_t)(1u << (at % 8)); }

void shard_summarise(struct shard *shard, bool cells, struct shard_summary *out) {
    shard_assert_held(shard);
    *out = (struct shard_summary){.has_cells = cells};
    context_copy(&out->context, &shard->context);
    if (cells) memcpy(out->cells, shard_cells(shard), sizeof out->cells);
    if (cells) remainders_cells_leave(shard);
}

void shard_summary_fini(struct shard_summary *summary) {
    context_fini(&summary->context);
    mem_free(summary->fine);
    *summary = (struct shard_summary){0};
}

/* ------------------------------------------------------------- finer cells
 * Cells that differ are divided into parts. Parts are numbered from 0 on, cell by cell. */

static size_t refined_count(const struct shard_refinement *r, unsigned before) {
    size_t count = 0;
    for (uint64_t word, i = 0; i < before / 64; i++) {
        memcpy(&word, r->cells + 8 * i, sizeof word);
        count += (size_t)__builtin_popcountll(word);
    }
    for (unsigned i = before / 64 * 8; i < before / 8; i++) count += (size_t)__builtin_popcount(r->cells[i]);
    return before % 8 ? count + (size_t)__builtin_popcount(r->cells[before / 8] & ((1u << (before % 8)) - 1)) : count;
}

size_t parts_count(const struct shard_refinement *r) {
    return r->bits ? refined_count(r, SHARD_CELLS) << r->bits : 0;
}

/* The number of the part that an element is in; false if its cell is not refined. */
bool cell_part(const struct shard_refinement *r, uint64_t key_hash, uint64_t field_hash, size_t *out) {
    unsigned cell = cell_index(key_hash, field_hash);
    if (!r->bits || !bit_in(r->cells, cell)) return false;
    uint64_t below = cell_bits(key_hash, field_hash) << 8 >> (64 - r->bits);
    *out = (refined_count(r, cell) << r->bits) + (size_t)below;
    return true;
}

static void sum_parts(struct shard *shard, const struct shard_refinement *refinement, struct shard_summary *out) {
    struct fine_sums *sums = fine_sums_begin(shard, refinement);
    while (!fine_sums_slice(sums)) continue;
    fine_sums_ask(sums, out);
    fine_sums_free(sums);
}

void shard_summarise_finely(struct shard *shard, const struct shard_refinement *refinement, struct shard_summary *out) {
    shard_summarise(shard, true, out);
    sum_parts(shard, refinement, out);
}

#define ELEMENTS_A_CELL_LEAST 4u /* with fewer elements, one more round trip costs more than it saves */

bool shard_wants_finer(struct shard *shard, const struct shard_summary *asker, struct shard_refinement *out) {
    shard_assert_held(shard);
    *out = (struct shard_refinement){0};
    if (!asker->has_cells || asker->refinement.bits) return false;
    uint64_t elements = shard->elements + shard_evicted_count(shard);
    if ((elements < ELEMENTS_A_CELL_LEAST * SHARD_CELLS && !shard_is_large(shard)) || answer_scope(shard, asker) != SCOPE_CELLS) return false;
    out->bits = 1;
    while (SHARD_CELLS << out->bits < elements && out->bits < SHARD_FINE_BITS_MOST) out->bits++;
    for (unsigned i = 0; i < SHARD_CELLS; i++)
        if (asker->cells[i] != shard_cells(shard)[i]) set_bit(out->cells, i);
    return parts_count(out) > 0;
}

void shard_write_refinement(struct wire_writer *w, const struct shard_refinement *refinement) {
    wire_u64(w, refinement->bits);
    wire_bytes(w, bytes_of(refinement->cells, sizeof refinement->cells));
}

bool shard_read_refinement(struct wire_reader *r, struct shard_refinement *out) {
    *out = (struct shard_refinement){0};
    uint64_t bits = wire_read_u64(r);
    struct bytes cells = wire_read_bytes(r);
    if (bits == 0 || bits > SHARD_FINE_BITS_MOST || cells.len != sizeof out->cells) r->bad = true;
    if (r->bad) return false;
    out->bits = (uint8_t)bits;
    memcpy(out->cells, cells.data, cells.len);
    return true;
}

/* Sums are sent as bytes, the lowest first. */
static void write_sums(struct wire_writer *w, const void *sums, size_t count, size_t size) {
    struct buf bytes = {0};
    buf_reserve(&bytes, count * size);
    for (size_t i = 0; i < count; i++) {
        uint64_t sum = size == 8 ? ((const uint64_t *)sums)[i] : ((const uint32_t *)sums)[i];
        for (size_t k = 0; k < size; k++) buf_put_byte(&bytes, (uint8_t)(sum >> (8 * k)));
    }
    wire_bytes(w, buf_bytes(&bytes));
    buf_fini(&bytes);
}

static uint64_t sum_at(struct bytes sums, size_t at, size_t size) {
    uint64_t sum = 0;
    for (size_t k = size; k > 0; k--) sum = sum << 8 | sums.data[at * size + k - 1];
    return sum;
}

void shard_write_summary(struct wire_writer *w, const struct shard_summary *summary) {
    wire_vclock(w, &summary->context.applied);
    wire_u64(w, !summary->has_cells ? 0 : summary->refinement.bits ? 2 : 1);
    if (!summary->has_cells) return;
    if (!summary->refinement.bits) {
        write_sums(w, summary->cells, SHARD_CELLS, sizeof *summary->cells);
        return;
    }
    uint32_t high[SHARD_CELLS];
    for (unsigned i = 0; i < SHARD_CELLS; i++) high[i] = (uint32_t)(summary->cells[i] >> 32);
    write_sums(w, high, SHARD_CELLS, sizeof *high);
    shard_write_refinement(w, &summary->refinement);
    write_sums(w, summary->fine, parts_count(&summary->refinement), sizeof *summary->fine);
}

static void read_cells(struct wire_reader *r, struct shard_summary *out, size_t size) {
    struct bytes sums = wire_read_bytes(r);
    if (sums.len != SHARD_CELLS * size) r->bad = true;
    for (unsigned i = 0; i < SHARD_CELLS && !r->bad; i++) out->cells[i] = sum_at(sums, i, size) << (64 - 8 * size);
}

static void read_parts(struct wire_reader *r, struct shard_summary *out) {
    if (!shard_read_refinement(r, &out->refinement)) return;
    struct bytes sums = wire_read_bytes(r);
    size_t count = parts_count(&out->refinement);
    if (count == 0 || sums.len != count * sizeof *out->fine) r->bad = true;
    if (r->bad) return;
    out->fine = mem_alloc(sums.len);
    for (size_t i = 0; i < count; i++) out->fine[i] = (uint32_t)sum_at(sums, i, sizeof *out->fine);
}

bool shard_read_summary(struct wire_reader *r, struct shard_summary *out) {
    *out = (struct shard_summary){0};
    wire_read_vclock(r, &out->context.applied);
    uint64_t form = wire_read_u64(r);
    if (form > 2) r->bad = true;
    out->has_cells = form != 0;
    if (form) read_cells(r, out, form == 1 ? sizeof(uint64_t) : sizeof(uint32_t));
    if (form == 2 && !r->bad) read_parts(r, out);
    if (r->bad) shard_summary_fini(out);
    return !r->bad;
}

size_t mask_bytes(const struct shard_refinement *r) { return SHARD_CELLS_BYTES + (parts_count(r) + 7) / 8; }

bool mask_has(const struct mask *mask, uint64_t key_hash, uint64_t field_hash) {
    size_t part;
    if (cell_part(mask->refinement, key_hash, field_hash, &part)) return bit_in(mask->bits, SHARD_CELLS + part);
    return bit_in(mask->bits, cell_index(key_hash, field_hash));
}

static bool cell_differs(const struct shard *shard, const struct shard_summary *asker, unsigned cell) {
    if (!asker->refinement.bits) return asker->cells[cell] != shard_cells(shard)[cell];
    return asker->cells[cell] >> 32 != shard_cells(shard)[cell] >> 32;
}

/* Marks the parts whose sums differ. These sums have 32 bits only. So if a cell differs and none of its parts does, all of
 * the cell is sent. */
static void mask_parts(const struct shard *shard, const struct shard_summary *asker, const uint32_t *fine, struct mask *mask) {
    size_t per = (size_t)1 << asker->refinement.bits, first = 0;
    for (unsigned cell = 0; cell < SHARD_CELLS; cell++) {
        if (!bit_in(asker->refinement.cells, cell)) continue;
        bool all = !memcmp(asker->fine + first, fine + first, per * sizeof *fine) && cell_differs(shard, asker, cell);
        for (size_t i = first; i < first + per; i++)
            mask->bits[SHARD_CELLS_BYTES + i / 8] |= (uint8_t)((all | (asker->fine[i] != fine[i])) << (i % 8));
        first += per;
    }
}

/* Compares the asker's sums with the present state, which is what the answer has. */
struct mask mask_new(struct shard *shard, const struct shard_summary *asker, const uint32_t *fine) {
    struct mask mask = {&asker->refinement, mem_zero(1, mask_bytes(&asker->refinement))};
    for (unsigned cell = 0; cell < SHARD_CELLS; cell++)
        if (!(asker->refinement.bits && bit_in(asker->refinement.cells, cell)) && cell_differs(shard, asker, cell))
            set_bit(mask.bits, cell);
    if (!asker->refinement.bits) return mask;
    struct shard_summary own = {0};
    if (!fine) sum_parts(shard, &asker->refinement, &own);
    mask_parts(shard, asker, fine ? fine : own.fine, &mask);
    mem_free(own.fine);
    return mask;
}
