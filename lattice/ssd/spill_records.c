/* Reads back, moves and drops a shard's SSD records, and finds them again after a restart. */
#include "lattice/eviction/oldest.h"
#include "lattice/ssd/spill_state.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"
#include "lattice/storage/ghosts.h"

#define CULL_LOOKS 64U
#define CULL_CHOICE 4U
#define SWEEP_LOOKS 64U /* entries checked per call; at most one is read back */

static struct spill_entry *entry_at(const struct shard *shard, struct spilled_key key) {
    struct spill_entry *e = spill_find(shard, key.key_hash);
    return e && e->place == key.place ? e : NULL;
}

/* Marks the key's spilled values as missing. */
static void lose(struct shard *shard, uint64_t key_hash) {
    if (shard_is_spilled(shard, key_hash)) note_dropped(shard);
    ghosts_set_learned(shard, key_hash, true);
    spill_drop(shard, key_hash);
}

/* ------------------------------------------------------------- reading back */

bool shard_want(struct shard *shard, uint64_t key_hash, bool is_for_client) {
    shard_assert_held(shard);
    if (!shard_is_spilled(shard, key_hash)) return false;
    const struct spill_port *port = shard->spill->port;
    struct spill_entry *e = spill_find(shard, key_hash);
    if (!e->is_wanted) e->is_wanted = port->want(port->self, shard->index, (struct spilled_key){key_hash, e->place}, is_for_client);
    return true;
}

void spill_read_now(struct shard *shard, uint64_t key_hash) {
    if (shard_is_spilled(shard, key_hash)) shard->spill->port->read_now(shard->spill->port->self, shard->index, key_hash);
}

bool shard_wants(const struct shard *shard, uint64_t key_hash) {
    const struct spill_entry *e = shard->spill ? spill_find(shard, key_hash) : NULL;
    return e && e->is_wanted;
}

/* Clients that watch or track the key notice nothing. */
static void read_back(struct shard *shard, const struct spill_record *record) {
    struct wire_reader r;
    if (wire_open_from(&r, record->message, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return;
    if (cache_of(shard)->watched) watched_pause(shard, true);
    enum status status = shard_read_key(shard, &r);
    (void)status; /* the remaining ghosts show what is still missing */
    if (cache_of(shard)->watched) watched_pause(shard, false);
    wire_close(&r);
}

/* A key that returns right after spilling skips probation. */
static void put_on_probation(struct shard *shard, uint64_t key_hash) {
    struct spill *s = shard->spill;
    if (heat_gone(&cache_of(shard)->heat, key_hash) != GONE_UNKNOWN) return;
    buf_put(&s->probation, &key_hash, sizeof key_hash);
    while ((s->probation.len - s->probation_at) / sizeof key_hash > shard_key_total(shard) + 1) spill_take_from_probation(s);
}

enum unspill shard_unspill(struct shard *shard, struct spilled_key key, const struct spill_record *record) {
    shard_assert_held(shard);
    struct spill_entry *e = spill_find(shard, key.key_hash);
    if (e) e->is_wanted = false;
    bool is_asked_again = e && e->place != key.place && shard_is_spilled(shard, key.key_hash);
    if (record || !is_asked_again) revival_record_read(shard, key.key_hash, record ? &record->message : NULL);
    if (!e || !shard_is_spilled(shard, key.key_hash)) return UNSPILL_NEEDLESS;
    if (is_asked_again) return shard_want(shard, key.key_hash, true), UNSPILL_MOVED;
    e->was_read = true;
    if (record) read_back(shard, record);
    if (!record || shard_is_spilled(shard, key.key_hash)) return lose(shard, key.key_hash), UNSPILL_LOST;
    if (spill_find(shard, key.key_hash)) spill_note_sum(shard, key.key_hash, record->sum);
    put_on_probation(shard, key.key_hash);
    return UNSPILL_DONE;
}

void shard_end_purged(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    struct key *here = shard_key_by_hash(shard, key_hash);
    if (here && key_live(here) && key_is_whole(shard, key_hash) && key_is_purged(shard, here))
        key_clear(shard, here, REMOVAL_PURGED, now_ms);
}

bool spill_delays_expiry(struct shard *shard, const struct key *key, uint64_t key_hash) {
    if (!shard_is_spilled(shard, key_hash)) return false;
    return (watched_is_observed(shard) || evicted_expiry_is_unsure(shard, key_hash, key)) && shard_want(shard, key_hash, false);
}

void spill_sweep_purged(struct shard *shard) {
    struct spill *s = shard->spill;
    if (!s->sweep.runs && s->sweep.heard == purges_heard(shard->config.purges)) return;
    if (!s->sweep.runs) s->sweep.heard = purges_heard(shard->config.purges);
    struct sorted_at at = sorted_find(&s->entries, s->sweep.runs ? s->sweep.from : 0);
    const struct spill_entry *e = NULL;
    for (unsigned looks = 0; looks < SWEEP_LOOKS && (e = sorted_next(&s->entries, &at)); looks++, at.at++) {
        s->sweep.from = e->key_hash + 1;
        if (key_lacks_notes(shard, e->key_hash) && shard_want(shard, e->key_hash, false)) break;
    }
    s->sweep.runs = e && s->sweep.from;
}

/* -------------------------------------------------------- keeping the files */

static bool has_write_of(struct shard *shard, struct key *key, const struct parsed *p) {
    struct handle handle;
    for (const struct unit *u = p->units; u < p->units + p->unit_count; u++) {
        if (!u->dots_count || !handle_find(shard, key, u->key_hash, u->field_hash, u->field, &handle)) continue;
        for (uint32_t i = 0; i < u->dots_count; i++)
            if (element_find(handle.element, p->payloads[u->dots_at + i].dot)) return true;
    }
    return false;
}

static bool is_of_resident(struct shard *shard, const struct spill_record *record) {
    struct key *key = shard_key_by_hash(shard, record->key_hash);
    struct parsed p = {0};
    struct wire_reader r;
    if (!key || wire_open_from(&r, record->message, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return false;
    bool is_so = read_wholes(shard, &r, &p, false) && has_write_of(shard, key, &p);
    parsed_fini(&p);
    wire_close(&r);
    return is_so;
}

bool shard_needs_record(struct shard *shard, const struct spill_record *record, uint64_t place) {
    shard_assert_held(shard);
    if (!entry_at(shard, (struct spilled_key){record->key_hash, place})) return false;
    if (shard_is_spilled(shard, record->key_hash) || is_of_resident(shard, record)) return true;
    spill_drop(shard, record->key_hash);
    return false;
}

bool shard_move_record(struct shard *shard, struct spilled_key key, uint64_t to) {
    shard_assert_held(shard);
    struct spill_entry *e = entry_at(shard, key);
    if (!e) return false;
    e->place = to & ((UINT64_C(1) << SPILL_PLACE_BITS) - 1);
    shard->spill->port->release(shard->spill->port->self, key.place);
    return true;
}

void shard_drop_record(struct shard *shard, struct spilled_key key) {
    shard_assert_held(shard);
    if (entry_at(shard, key)) lose(shard, key.key_hash);
}

static bool is_all_elsewhere(const struct shard *shard, uint64_t key_hash) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (!dot_is_elsewhere(shard, ghost.dot)) return false;
    return true;
}

bool shard_cull_needs_record(const struct shard *shard, const struct eviction *how) {
    return how->how != EVICT_VALUES && watched_wants_evictions(shard);
}

static void delete_spilled(struct shard *shard, struct spilled_key key, const struct spill_record *record, int64_t now_ms) {
    if (record)
        shard_unspill(shard, key, record);
    else if (watched_wants_evictions(shard))
        spill_read_now(shard, key.key_hash);
    key_evict(shard, shard_key_by_hash(shard, key.key_hash), key.key_hash, REMOVAL_EVICTED_SSD, now_ms);
}

/* True if the key may be dropped. A key that was read is spared once. */
static bool takes_turn(struct shard *shard, struct spill_entry *e, const struct eviction *how) {
    uint32_t origin;
    if (e->is_resident || e->is_wanted || eviction_spares(shard, how, e->key_hash)) return false;
    bool was_used = ghosts_set_wanted(shard, e->key_hash, false) || e->was_read;
    e->was_read = false;
    if (was_used && how->by == EVICT_UNUSED) return false;
    return !how->expiring || evicted_due(shard, e->key_hash, shard_key_by_hash(shard, e->key_hash), &origin) != EXPIRY_NEVER;
}

bool shard_cull_record(struct shard *shard, struct spilled_key key, const struct spill_record *record, const struct eviction *how,
                       int64_t now_ms) {
    shard_assert_held(shard);
    struct spill_entry *e = entry_at(shard, key);
    if (!e || !takes_turn(shard, e, how)) return false;
    bool may_lack = how->how == EVICT_VALUES || how->how == EVICT_UNSHARED;
    if (may_lack && is_all_elsewhere(shard, key.key_hash)) {
        lose(shard, key.key_hash);
    } else if (how->how != EVICT_VALUES) {
        if (how->gives_up) how->gives_up(how->owner, shard, key.key_hash);
        delete_spilled(shard, key, record, now_ms);
    }
    return !spill_find(shard, key.key_hash);
}

/* A CLOCK hand spares the keys that were read since it last came by. Of the next few others, the least recently written one is dropped. */
bool spill_cull_any(struct shard *shard, const struct eviction *how, int64_t now_ms) {
    const struct sorted *entries = &shard->spill->entries;
    uint64_t *hand = &cache_of(shard)->uses.hand;
    struct oldest oldest = {0};
    for (unsigned looks = 0, offers = 0; looks < CULL_LOOKS && looks <= entries->count && offers < CULL_CHOICE; looks++) {
        struct sorted_at at = sorted_find(entries, *hand);
        struct spill_entry *e = sorted_next(entries, &at);
        *hand = e ? e->key_hash + 1 : 0;
        if (!e || !takes_turn(shard, e, how)) continue;
        oldest_offer(&oldest, shard, NULL, e->key_hash);
        offers++;
    }
    if (!oldest.is_found) return false;
    return shard_cull_record(shard, (struct spilled_key){oldest.hash, spill_find(shard, oldest.hash)->place}, NULL, how, now_ms);
}

/* ---------------------------------------------------------- after a restart */

uint64_t shard_spilled_sum(const struct shard *shard, uint64_t key_hash) {
    struct ghosts_summary ghosts = ghosts_summarise(shard, key_hash);
    return ghosts.spilled && !ghosts.lacked ? ghosts.sum : 0;
}

enum claim_news shard_claim_record(struct shard *shard, const struct spill_record *record, uint64_t place) {
    shard_assert_held(shard);
    uint64_t hash = record->key_hash;
    struct ghosts_summary before = ghosts_summarise(shard, hash);
    if (!before.lacked) return CLAIM_NEEDLESS;
    if (!before.spilled && before.sum == record->sum && !spill_find(shard, hash)) {
        spill_enter(shard, (struct spilled_key){hash, place}, before.database);
        ghosts_set_learned(shard, hash, false);
        ghosts_set_wanted(shard, hash, false);
        spill_review(shard, hash);
        return CLAIM_KEPT;
    }
    read_back(shard, record);
    if (ghosts_summarise(shard, hash).lacked == before.lacked) return CLAIM_NEEDLESS;
    if (spill_find(shard, hash)) return CLAIM_READ;
    spill_enter(shard, (struct spilled_key){hash, place}, before.database);
    spill_find(shard, hash)->is_resident = true;
    spill_note_sum(shard, hash, record->sum);
    return CLAIM_KEPT;
}
