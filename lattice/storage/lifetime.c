#include "lattice/storage/lifetime.h"

#include "core/minmax.h"
#include "core/rng.h"
#include "lattice/storage/state.h"

#define WEAK_COVERS 1U /* a flag in a weak expiry's clock: it also applies to writes that are not timed */

/* ---------------------------------------------------------- expiries and values */

/* Two values get the same tie with a chance of 1 in 65,536. An EXPIRE of the loser then acts as if it had come after the winner. */
static uint64_t tie_of(const struct shard *shard, const struct sibling *value) {
    uint64_t state = value->clock ^ replicas_id(shard->config.replicas, dot_replica(value->dot)).incarnation;
    return rng_mix(&state) & UINT16_MAX;
}

static bool belongs_to(const struct shard *shard, const struct sibling *expiry, const struct sibling *value) {
    if (!(value->clock & MARK_FIRST)) return false;
    if (marks_of(expiry->clock) == MARK_TIED) return (expiry->clock & UINT16_MAX) == tie_of(shard, value);
    return marks_of(expiry->clock) == MARK_OWN && clock_of(expiry->clock) == clock_of(value->clock) &&
           dot_replica(expiry->dot) == dot_replica(value->dot);
}

/* The write of the string that clients see. NULL if they see another type, or only increments. */
static const struct sibling *winner_of(const struct shard *shard, const struct key *key, const struct element *string) {
    if (!string->sibling_count || (form_of(key) == FORM_LOOSE && key->parts && key_type(shard, key) != KEY_STRING)) return NULL;
    assert(string->siblings);
    return string->sibling_count == 1 ? string->siblings : element_newest(string, shard->config.replicas);
}

/* The winner, if a SET has written it; else NULL. */
static const struct sibling *set_winner(const struct shard *shard, const struct key *key, const struct element *string) {
    const struct sibling *value = winner_of(shard, key, string);
    return value && value->clock & MARK_FIRST ? value : NULL;
}

static bool take_clock(struct write w, void *clock) {
    *(uint64_t *)clock = clock_of(w.clock);
    return false;
}

/* An expiry that is older than all writes of its key counts as left over from an earlier key of that name. The shard's clock can be behind
 * those writes, if they came while this node's time was wrong. */
static uint64_t clock_after_writes(const struct shard *shard, const struct key *key, const struct element *string) {
    uint64_t seen = 0;
    if (each_write_of(string, take_clock, &seen)) each_write(key, take_clock, &seen);
    int64_t ahead_ms = clock_ms(seen) - clock_ms(shard->clock);
    return ahead_ms > 0 && ahead_ms <= CLOCK_AHEAD_MS_MAX ? seen : shard->clock;
}

/* A command with a conditional write is the last one in its block of clocks. */
static bool is_of_this_command(const struct shard *shard, const struct sibling *value) {
    uint64_t ignored = clock_is_conditional(value->clock) ? CLOCK_BLOCK_MASK : 0;
    return (clock_of(value->clock) | ignored) == (shard->clock | ignored) && dot_replica(value->dot) == self_of(shard);
}

uint64_t lifetime_expiry_clock(const struct shard *shard, const struct key *key) {
    struct view view;
    const struct element *string = key_string_element(key, &view);
    const struct sibling *value = set_winner(shard, key, string);
    if (!value) return clock_after_writes(shard, key, string);
    if (is_of_this_command(shard, value)) return clock_of(value->clock) | MARK_OWN;
    return (clock_after_writes(shard, key, string) & ~(uint64_t)UINT16_MAX) | tie_of(shard, value) | MARK_TIED;
}

uint64_t lifetime_weak_clock(const struct shard *shard, const struct key *key, int64_t written_ms, bool covers) {
    struct view view;
    const struct sibling *value = covers ? set_winner(shard, key, key_string_element(key, &view)) : NULL;
    return clock_of((uint64_t)written_ms << 16) | (value ? tie_of(shard, value) : 0) | (covers ? WEAK_COVERS : 0) | MARK_WEAK;
}

int64_t expiry_latest(const struct element *expiry) {
    if (!expiry->sibling_count) return EXPIRY_NEVER;
    int64_t latest = INT64_MIN;
    for (uint32_t i = 0; i < expiry->sibling_count; i++) {
        int64_t at = expiry_time(expiry->siblings[i].data);
        if (at > latest) latest = at;
    }
    return latest;
}

int64_t key_expiry(const struct key *key) {
    if (form_of(key) != FORM_LOOSE) {
        const uint8_t *at = packed_expiry(key);
        return at ? expiry_time(at) : EXPIRY_NEVER;
    }
    return key->verdict ? lifetime_end(key, key->verdict) : expiry_latest(&key->expiry);
}

uint32_t expiry_origin(const struct key *key) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    int64_t at = key_expiry(key);
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (expiry_time(expiry->siblings[i].data) == at) return dot_replica(expiry->siblings[i].dot);
    return 0;
}

/* ------------------------------------------------------------ which expiry applies */

enum weight {
    SPARE,   /* applies only if no other expiry does, and the value is timed */
    EXTENDS, /* applies only beside an expiry that decides */
    COVERS,  /* decides only if no other expiry does */
    DECIDES,
    WEIGHTS
};

/* An EXPIRE that did not know the winner counts if it came later, but never expires a value that was set without an expiry. */
static enum weight weigh_for_set(const struct shard *shard, const struct sibling *expiry, const struct sibling *winner) {
    if (belongs_to(shard, expiry, winner)) return DECIDES;
    if (marks_of(expiry->clock) == MARK_OWN || clock_ms(expiry->clock) < clock_ms(winner->clock)) return SPARE;
    return winner->clock & MARK_TIMED ? DECIDES : EXTENDS;
}

/* The winner kept an existing expiry, as APPEND does. That cannot be a loser's expiry. */
static enum weight weigh_for_timed(const struct element *string, const struct sibling *expiry, const struct sibling *winner) {
    for (uint32_t i = 0; i < string->sibling_count && marks_of(expiry->clock) == MARK_OWN; i++)
        if (&string->siblings[i] != winner && dot_replica(string->siblings[i].dot) == dot_replica(expiry->dot)) return SPARE;
    return DECIDES;
}

static enum weight weigh_weak(const struct shard *shard, const struct sibling *expiry, const struct sibling *winner) {
    if (!(expiry->clock & WEAK_COVERS)) return SPARE;
    bool is_for_other = winner && winner->clock & MARK_FIRST && (expiry->clock & UINT16_MAX) != (tie_of(shard, winner) | WEAK_COVERS);
    return is_for_other ? SPARE : COVERS;
}

static enum weight weigh(const struct shard *shard, const struct element *string, const struct sibling *expiry,
                         const struct sibling *winner) {
    if (marks_of(expiry->clock) == MARK_WEAK) return weigh_weak(shard, expiry, winner);
    if (winner && winner->clock & MARK_FIRST) return weigh_for_set(shard, expiry, winner);
    if (winner && winner->clock & MARK_TIMED) return weigh_for_timed(string, expiry, winner);
    for (uint32_t i = 0; i < string->sibling_count; i++)
        if (belongs_to(shard, expiry, &string->siblings[i])) return SPARE;
    return marks_of(expiry->clock) == MARK_OWN ? SPARE : DECIDES; /* a write that had seen such an expiry would be timed */
}

static const struct sibling *later(const struct sibling *a, const struct sibling *b) {
    return !a || (b && expiry_time(b->data) > expiry_time(a->data)) ? b : a;
}

/* Returns the expiry that applies, or NULL if none decides. Then *spare is the latest weak one, or else the latest of all. */
static const struct sibling *deciding_for(const struct shard *shard, const struct element *string, const struct sibling *winner,
                                          const struct element *expiry, const struct sibling **spare) {
    const struct sibling *latest[WEIGHTS] = {NULL}, *weak = NULL;
    for (uint32_t i = 0; i < expiry->sibling_count; i++) {
        const struct sibling *one = &expiry->siblings[i];
        enum weight weight = weigh(shard, string, one, winner);
        latest[weight] = later(latest[weight], one);
        if (marks_of(one->clock) == MARK_WEAK) weak = later(weak, one);
    }
    *spare = weak ? weak : later(latest[SPARE], latest[EXTENDS]);
    const struct sibling *decides = latest[DECIDES] ? latest[DECIDES] : latest[COVERS];
    return decides ? later(decides, latest[EXTENDS]) : NULL;
}

static const struct sibling *deciding(const struct shard *shard, const struct key *key, const struct element *expiry,
                                      const struct sibling **spare) {
    struct view view;
    const struct element *string = key_string_element(key, &view);
    return deciding_for(shard, string, winner_of(shard, key, string), expiry, spare);
}

int64_t lifetime_end_of_string(const struct shard *shard, const struct key *key, const struct sibling *value) {
    struct view views[2];
    const struct element *string = key_string_element(key, &views[0]), *expiry = key_expiry_element(key, &views[1]);
    const struct sibling *spare, *counts = deciding_for(shard, string, value, expiry, &spare);
    return counts ? expiry_time(counts->data) : value->clock & MARK_TIMED ? EXPIRY_OF_ORPHAN : EXPIRY_NEVER;
}

int64_t lifetime_first_end(const struct key *key) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    int64_t first = EXPIRY_NEVER;
    for (uint32_t i = 0; i < expiry->sibling_count; i++) first = min_i64(first, expiry_time(expiry->siblings[i].data));
    return first;
}

/* The key must be live. */
static bool all_are_timed(const struct key *key) {
    struct view view;
    if (is_small(key)) {
        struct small_walk walk = small_walk(key);
        for (const void *element; (element = small_next(&walk));)
            if (!element_is_timed(small_view(key, element, &view))) return false;
        return true;
    }
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next)
        if (part_live(part) && part->timed < part->live) return false;
    const struct element *string = key_string_element(key, &view);
    return !element_live(string) || element_is_timed(string);
}

/* True if a spare expiry applies: the value that clients see was written under an expiry. */
static bool takes_spare(const struct shard *shard, const struct key *key) {
    struct view view;
    const struct sibling *winner = winner_of(shard, key, key_string_element(key, &view));
    return winner ? winner->clock & MARK_TIMED : all_are_timed(key);
}

uint16_t lifetime_verdict(const struct shard *shard, const struct key *key) {
    if (!key_live(key)) return VERDICT_LATEST;
    if (!key_has_expiry(key)) return all_are_timed(key) ? VERDICT_ORPHAN : VERDICT_LATEST;
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    const struct sibling *spare, *counts = deciding(shard, key, expiry, &spare);
    if (!counts && takes_spare(shard, key)) counts = spare;
    if ((counts ? expiry_time(counts->data) : EXPIRY_NEVER) == expiry_latest(expiry)) return VERDICT_LATEST;
    if (!counts) return VERDICT_NEVER;
    size_t place = (size_t)(counts - expiry->siblings);
    return place <= UINT16_MAX - VERDICT_SIBLING ? (uint16_t)(VERDICT_SIBLING + place) : VERDICT_LATEST;
}

int64_t lifetime_end(const struct key *key, uint16_t verdict) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    if (verdict == VERDICT_LATEST) return expiry_latest(expiry);
    if (verdict == VERDICT_NEVER) return EXPIRY_NEVER;
    return verdict == VERDICT_ORPHAN ? EXPIRY_OF_ORPHAN : expiry_time(expiry->siblings[verdict - VERDICT_SIBLING].data);
}

bool lifetime_would_count(const struct shard *shard, const struct key *key, const struct sibling *expiry) {
    struct view view;
    const struct element *string = key_string_element(key, &view);
    const struct sibling *winner = winner_of(shard, key, string);
    if (weigh(shard, string, expiry, winner) >= COVERS) return true;
    for (uint32_t i = 0; i < string->sibling_count; i++)
        if (marks_of(string->siblings[i].clock) != MARK_TIMED) return false;
    return winner && key_expiry_element(key, &view)->sibling_count == 1; /* concurrent APPENDs have all kept the same one */
}

bool lifetime_spares(const struct shard *shard, const struct element *string, const struct sibling *expiry, const struct sibling *value,
                     bool has_lost) {
    return !(value->clock & MARK_TIMED) && weigh(shard, string, expiry, value) <= (has_lost ? SPARE : EXTENDS);
}

bool lifetime_has_losers(const struct shard *shard, const struct key *key) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    for (uint32_t i = 0; expiry->sibling_count > 1 && i < expiry->sibling_count; i++)
        if (marks_of(expiry->siblings[i].clock) != MARK_WEAK && !lifetime_would_count(shard, key, &expiry->siblings[i])) return true;
    return false;
}

bool lifetime_lacks_expiry(const struct shard *shard, const struct key *key) {
    struct view view;
    const struct sibling *spare;
    return key_live(key) && takes_spare(shard, key) && !deciding(shard, key, key_expiry_element(key, &view), &spare);
}
