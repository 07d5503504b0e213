/* The index of a shard's SSD records, and the counts of spilled keys. */
#include "lattice/ssd/spill_state.h"
#include "lattice/cache/writes.h"
#include "lattice/storage/ghosts.h"

#define PROBATION_PART 16U /* the fraction of in-memory keys on probation */

struct known_sum {
    uint64_t key_hash, sum;
};

void shard_spill_to(struct shard *shard, const struct spill_port *port) {
    assert(!shard->spill && shard_is_whole(shard));
    shard->spill = mem_alloc(sizeof *shard->spill);
    *shard->spill = (struct spill){.port = port, .entries.width = sizeof(struct spill_entry), .sums.width = sizeof(struct known_sum)};
    shard->tells_keys = true;
}

static void remove_from(struct shard *shard, struct sorted *in, uint64_t key_hash) {
    struct sorted_at at = sorted_find(in, key_hash);
    if (sorted_with(in, at, key_hash)) sorted_remove(in, at, &shard->aside);
}

struct spill_entry *spill_find(const struct shard *shard, uint64_t key_hash) {
    return sorted_get(&shard->spill->entries, key_hash);
}

/* ----------------------------------------------------------------- counting */

static void add_to(struct hidden *counts, const struct spill_entry *e, uint64_t sign) {
    __atomic_store_n(&counts->keys, counts->keys + sign * e->is_counted, __ATOMIC_RELAXED);
    __atomic_store_n(&counts->timed, counts->timed + sign * e->is_timed, __ATOMIC_RELAXED);
}

static void set_counted(struct shard *shard, struct spill_entry *e, bool is_counted, bool is_timed) {
    if (e->is_counted == is_counted && e->is_timed == is_timed) return;
    if (e->database) table_make(shard, e->database);
    struct base *base = e->database ? base_find(shard, e->database) : NULL;
    add_to(&shard->spilled, e, UINT64_MAX);
    if (base) add_to(&base->spilled, e, UINT64_MAX);
    e->is_counted = is_counted;
    e->is_timed = is_timed;
    add_to(&shard->spilled, e, 1);
    if (base) add_to(&base->spilled, e, 1);
}

uint64_t shard_spilled_count(const struct shard *shard, unsigned database) {
    uint64_t count = shard->spilled.keys;
    for (const struct base *base = shard->bases; base; base = base->next) {
        if (base->database == database) return base->spilled.keys;
        count -= base->spilled.keys;
    }
    return database ? 0 : count;
}

static void count_records(struct shard *shard, uint64_t more) {
    if (shard->config.total) atomic_fetch_add_explicit(&shard->config.total->records, more, memory_order_relaxed);
}

uint64_t spill_index_bytes(const struct mem_total *total) {
    uint64_t records = atomic_load(&total->records), ghosts = atomic_load(&total->spilled), strings = ghosts < records ? ghosts : records;
    return records * SPILL_ENTRY_BYTES + strings * GHOST_STRING_BYTES + (ghosts - strings) * GHOST_OTHER_BYTES;
}

/* ------------------------------------------------------------------ entries */

void spill_drop(struct shard *shard, uint64_t key_hash) {
    struct spill *s = shard->spill;
    struct spill_entry *e = spill_find(shard, key_hash);
    if (!e) return;
    set_counted(shard, e, false, false);
    s->port->release(s->port->self, e->place);
    if (e->is_resident) remove_from(shard, &s->sums, key_hash);
    remove_from(shard, &s->entries, key_hash);
    count_records(shard, UINT64_MAX);
}

void spill_enter(struct shard *shard, struct spilled_key key, unsigned database) {
    struct spill_entry e = {.key_hash = key.key_hash};
    e.place = key.place & ((UINT64_C(1) << SPILL_PLACE_BITS) - 1);
    e.database = database & 127U;
    spill_drop(shard, key.key_hash);
    sorted_add(&shard->spill->entries, &e, &shard->aside);
    count_records(shard, 1);
}

void spill_note_sum(struct shard *shard, uint64_t key_hash, uint64_t sum) {
    remove_from(shard, &shard->spill->sums, key_hash);
    sorted_add(&shard->spill->sums, &(struct known_sum){key_hash, sum}, &shard->aside);
}

void spill_review(struct shard *shard, uint64_t key_hash) {
    struct spill_entry *e = key_hash == shard->spill->changing ? NULL : spill_find(shard, key_hash);
    if (!e) return;
    const struct key *key = shard_key_by_hash(shard, key_hash);
    struct ghosts_summary ghosts = ghosts_find_spilled(shard, key_hash);
    bool lives = key && key_live(key);
    if (!ghosts.spilled && !(e->is_resident && lives)) {
        spill_drop(shard, key_hash);
        return;
    }
    int64_t expiry = key && key_has_expiry(key) && key_expiry(key) > ghosts.expiry ? key_expiry(key) : ghosts.expiry;
    bool is_counted = ghosts.has_spilled_value && !lives && !held_find(shard, key_hash);
    set_counted(shard, e, is_counted, is_counted && expiry != INT64_MIN && expiry != EXPIRY_NEVER);
}

void spill_refills(struct shard *shard, uint64_t key_hash, bool begins) {
    struct spill_entry *e = spill_find(shard, key_hash);
    shard->spill->changing = begins ? key_hash : 0;
    if (e) e->is_resident = true;
    if (e && !begins) spill_review(shard, key_hash);
}

void spill_clear(struct shard *shard) {
    struct spill *s = shard->spill;
    struct sorted_at at = {0};
    for (struct spill_entry *e; (e = sorted_next(&s->entries, &at)); at.at++) {
        set_counted(shard, e, false, false);
        s->port->release(s->port->self, e->place);
    }
    count_records(shard, 0 - s->entries.count);
    sorted_fini(&s->entries, &shard->aside);
    sorted_fini(&s->sums, &shard->aside);
    buf_fini(&s->probation);
    s->probation_at = 0;
}

void spill_free(struct shard *shard) { mem_free(shard->spill); }

/* ----------------------------------------------------------------- spilling */

static bool put(struct shard *shard, const struct key *key, uint64_t key_hash, uint64_t sum) {
    const struct spill_port *port = shard->spill->port;
    struct wire_writer w;
    struct buf message = {0};
    uint64_t place;
    wire_init(&w, shard->config.replicas);
    shard_write_key(shard, &w, key_hash);
    wire_end(&w, &message);
    bool is_put = port->put(port->self, &(struct spill_record){shard->index, key_hash, sum, buf_bytes(&message)}, &place);
    buf_fini(&message);
    if (is_put) spill_enter(shard, (struct spilled_key){key_hash, place}, database_of(key_name(key)));
    return is_put;
}

bool spill_has_copy(const struct shard *shard, uint64_t key_hash) { return sorted_get(&shard->spill->sums, key_hash); }

bool spill_begin(struct shard *shard, const struct key *key, uint64_t key_hash, uint64_t sum, bool may_put) {
    struct spill *s = shard->spill;
    const struct known_sum *known = sorted_get(&s->sums, key_hash);
    if (known && known->sum == sum) {
        remove_from(shard, &s->sums, key_hash);
        spill_find(shard, key_hash)->is_resident = false;
    } else if (!may_put || !put(shard, key, key_hash, sum)) {
        return false;
    }
    s->changing = key_hash;
    return true;
}

void spill_end(struct shard *shard, bool is_warm) {
    uint64_t key_hash = shard->spill->changing;
    shard->spill->changing = 0;
    ghosts_set_wanted(shard, key_hash, is_warm);
    spill_review(shard, key_hash);
}

struct key *spill_next_on_probation(struct shard *shard) {
    struct spill *s = shard->spill;
    while ((s->probation.len - s->probation_at) / sizeof(uint64_t) > shard_key_total(shard) / PROBATION_PART) {
        struct key *key = shard_key_by_hash(shard, spill_take_from_probation(s));
        if (key && shard_key_uses(shard, key) <= (heat_is_lru(&cache_of(shard)->heat) ? 0 : 1)) return key;
    }
    return NULL;
}

uint64_t spill_take_from_probation(struct spill *s) {
    uint64_t key_hash;
    memcpy(&key_hash, s->probation.data + s->probation_at, sizeof key_hash);
    s->probation_at += sizeof key_hash;
    if (2 * s->probation_at < s->probation.len) return key_hash;
    memmove(s->probation.data, s->probation.data + s->probation_at, s->probation.len -= s->probation_at);
    s->probation_at = 0;
    return key_hash;
}

/* ---------------------------------------------------------------- queries */

bool shard_is_spilled(const struct shard *shard, uint64_t key_hash) { return shard->spill && ghosts_summarise(shard, key_hash).spilled; }

bool shard_lacks_key(const struct shard *shard, uint64_t key_hash) {
    return shard->spill ? shard_lacks_values(shard) && ghosts_summarise(shard, key_hash).lacked : shard_has_ghosts(shard, key_hash);
}

uint64_t shard_lacked_count(const struct shard *shard) { return shard->spill ? shard->ghosts.learned : shard_evicted_count(shard); }

size_t shard_lacked_keys(const struct shard *shard, uint64_t from, uint64_t *out, size_t most) {
    if (!shard->spill) return shard_evicted_keys(shard, from, out, most);
    size_t count = 0;
    while (count < most && shard_lacks_values(shard) && ghosts_next_learned(shard, from, &out[count]))
        if (!(from = out[count++] + 1)) break;
    return count;
}

bool shard_spilled_key(const struct shard *shard, uint64_t key_hash, struct spilled_key *out) {
    if (!shard_is_spilled(shard, key_hash)) return false;
    *out = (struct spilled_key){key_hash, spill_find(shard, key_hash)->place};
    return true;
}

bool shard_spilled_next(const struct shard *shard, unsigned database, uint64_t from, struct spilled_key *out) {
    if (!shard->spill) return false;
    struct sorted_at at = sorted_find(&shard->spill->entries, from);
    for (const struct spill_entry *e; (e = sorted_next(&shard->spill->entries, &at)); at.at++) {
        if (e->database != database || (!e->is_counted && !key_is_partial(shard, e->key_hash))) continue;
        if (shard_spilled_key(shard, e->key_hash, out)) return true;
    }
    return false;
}

void shard_list_records(const struct shard *shard, bool (*chooses)(void *arg, uint64_t place), void *arg, struct buf *out) {
    struct sorted_at at = {0};
    for (const struct spill_entry *e; (e = sorted_next(&shard->spill->entries, &at)); at.at++)
        if (!chooses || chooses(arg, e->place)) buf_put(out, &(struct spilled_key){e->key_hash, e->place}, sizeof(struct spilled_key));
}
