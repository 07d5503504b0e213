/* Says which writes of a story lose against a concurrent DEL. It knows only what the clients saw, and the times of their nodes.
 *
 *   outdated      a string that is older than the DEL, or than a value which the DEL removed (journal.h)
 *   void update   a write that replaced a value of a key with a TTL, if the DEL found the key
 *
 * Some of these writes may stay, such as an update within DEL_MARGIN_MS of a DEL in its region. So there are two questions: whether a
 * write may be gone, and whether it must be. */
#include "sim/judges/story.h"

#define LONG_AFTER_MS (60000 - DEL_MARGIN_MS)

/* NULL: the deed is no DEL. A flush is none. */
static const struct mutation *del_of(const struct deed *d) {
    const struct mutation *m = journal_at(d->mutation);
    return m && m->deleted_ms ? m : NULL;
}

static bool is_string(const struct deed *d) { return d->mutation && journal_at(d->mutation)->sets; }
static bool is_update(const struct deed *d) { return d->replaces && d->found_ms != NEVER; }

/* The values of a field that a deed has replaced or deleted. */
static uint64_t found_by(const struct story *s, const struct deed *d, unsigned field) {
    uint64_t writes = d->saw & writes_of(s, field);
    return d->replaces || d->kind & DEED_DELETE ? writes & ~seen_by(s, writes | (d->saw & deeds_of(s, DEED_DELETE))) : 0;
}

/* Those values, the ones that they have replaced, and so on. */
static uint64_t history_of(const struct story *s, const struct deed *d, unsigned field) {
    uint64_t history = found_by(s, d, field);
    for (uint32_t i = s->count; i--;)
        if (history & deed_bit(i) && s->deeds[i].replaces) history |= found_by(s, &s->deeds[i], field);
    return history;
}

/* --------------------------------------------------------------- may be void */

bool deed_may_be_void(const struct story *s, uint32_t number) {
    const struct deed *d = &s->deeds[number];
    uint64_t rivals = concurrent_with(s, number);
    bool meets_other_value = false;
    if (is_string(d) && journal_at(d->mutation)->is_outdated) return true;
    for (uint32_t i = 0; i < s->count && is_update(d); i++) {
        const struct deed *del = &s->deeds[i];
        if (!(rivals & deed_bit(i)) || !del_of(del)) continue;
        if (del->saw & history_of(s, d, d->field)) return true;
        meets_other_value |= !d->field && del->saw & writes_of(s, 0);
    }
    return excuse(EXCUSE_UPDATE_OF_OTHER_VALUE, meets_other_value);
}

/* -------------------------------------------------------------- must be void */

static bool follows_removal(const struct story *s, const struct deed *d) {
    return d->saw & deeds_of(s, DEED_DELETE) || seen_by(s, d->saw & creations_of(s));
}

/* The updates of which other nodes can tell that they are updates. The value that they replace must have left its node, or be such an
 * update. A field that was replaced otherwise counts as an added one. */
static uint64_t known_updates(const struct story *s) {
    uint64_t known = 0;
    for (uint32_t i = 0; i < s->count; i++) {
        const struct deed *d = &s->deeds[i];
        uint64_t replaced = found_by(s, d, 0);
        bool is_one = !(replaced & (replaced - 1)) && (is_string(d) || replaced & creations_of(s));
        if (d->field || !is_update(d) || d->is_blind || follows_removal(s, d)) continue;
        if (!(replaced & ~known) || (is_one && replaced & d->spread)) known |= deed_bit(i);
    }
    return known;
}

/* The margin after the DEL grows by what the deleted value is younger than the margin before it. */
static bool is_within_margin(const struct deed *update, const struct deed *del) {
    int64_t from_ms = del_of(del)->deleted_ms - DEL_MARGIN_MS, at_ms = timestamp_ms(update->timestamp);
    return at_ms >= from_ms && at_ms <= del_of(del)->voids_before_ms + INT64_C(2) * DEL_MARGIN_MS;
}

/* A program may delete a key through one node, and at once store it through another one of that region. */
static bool may_follow_del(const struct visit *v, const struct deed *update) {
    uint32_t region = swarm_region(&v->r->swarm, update->node);
    for (const struct deed *del = v->story->deeds; del < v->story->deeds + v->story->count; del++)
        if (del_of(del) && swarm_region(&v->r->swarm, del->node) == region && is_within_margin(update, del)) return true;
    return false;
}

/* True if a value that the DEL has not seen may stay. Nodes then take later updates for updates of that value. */
static bool has_survivor(const struct visit *v, const struct deed *del) {
    const struct story *s = v->story;
    uint64_t unseen = writes_of(s, 0) & ~del->saw;
    for (uint32_t i = 0; i < s->count; i++)
        if (unseen & deed_bit(i) && may_follow_del(v, &s->deeds[i])) return true;
    return unseen & ~known_updates(s);
}

/* Why a void update may be shown all the same. */
static enum excuse excuse_for_update(const struct visit *v, uint32_t number, const struct deed *del) {
    const struct story *s = v->story;
    if (follows_removal(s, &s->deeds[number])) return EXCUSE_UPDATE_SOON_AFTER_DEL;
    if (!(known_updates(s) & deed_bit(number))) return EXCUSE_UPDATE_NOT_MARKED;
    if (has_survivor(v, del)) return EXCUSE_UPDATE_BESIDE_NEW_VALUE;
    if (!v->healed && timestamp_ms(s->deeds[number].timestamp) > del_of(del)->deleted_ms + LONG_AFTER_MS)
        return EXCUSE_UPDATE_LONG_AFTER_DEL;
    bool may_come_from_store = v->r->swarm.stores && (!v->healed || deed_has_restarted(v, &s->deeds[number]));
    return may_come_from_store || (!v->healed && deed_has_restarted(v, del)) ? EXCUSE_UPDATE_FROM_STORAGE : EXCUSE_NONE;
}

static bool has_forgotten_early(const struct visit *v) {
    for (uint32_t i = 0; i < world_node_count(v->r->world); i++) {
        const struct node *node = world_node(v->r->world, i);
        if (node && shard_paths(node->shards[v->story->shard])->deletes_forgotten_early) return true;
    }
    return v->r->paths.deletes_forgotten_early;
}

/* Why any void write may be. */
static enum excuse excuse_for_write(const struct visit *v, const struct deed *d, const struct deed *del) {
    const struct swarm *swarm = &v->r->swarm;
    uint64_t unseen = deeds_of(v->story, DEED_MAKE | DEED_CHANGE) & ~del->saw;
    bool has_several = unseen & (unseen - 1);
    if (del->has_strangers) return EXCUSE_DEL_AMONG_STRANGERS;
    if (has_forgotten_early(v)) return EXCUSE_DEL_FORGOTTEN;
    if (has_several ? may_have_ghosts(v->r) : !v->healed && v->index != del->node && swarm_limit(swarm, v->index))
        return EXCUSE_VOID_BESIDE_GHOST;
    bool was_ahead = timestamp_ms(del->timestamp) > del->at_ms + CLOCK_AHEAD_MS_MAX;
    return was_ahead || (swarm->skew_ms > CLOCK_AHEAD_MS_MAX && (deed_has_restarted(v, del) || deed_has_restarted(v, d)))
               ? EXCUSE_DEL_WRONG_CLOCK
               : EXCUSE_NONE;
}

static bool is_outdated(const struct story *s, const struct deed *d, const struct deed *del) {
    uint64_t removed = del->found_ms == ABSENT ? 0 : del->saw & writes_of(s, 0) & ~seen_by(s, del->saw);
    bool is_older_than_value = removed && !(del->saw & deeds_of(s, DEED_DELETE));
    for (uint32_t i = 0; i < s->count; i++)
        is_older_than_value &= !(removed & deed_bit(i)) || timestamp_ms(d->timestamp) < timestamp_ms(s->deeds[i].timestamp);
    return is_string(d) && (is_older_than_value || timestamp_ms(d->timestamp) < del_of(del)->deleted_ms - DEL_MARGIN_MS);
}

/* Other nodes than the two may show it until one of these has removed it. */
static bool is_void_update(const struct visit *v, const struct deed *d, const struct deed *del) {
    bool is_of_deleted = del->found_ms != ABSENT && del->saw & history_of(v->story, d, 0);
    bool must_know = v->healed || v->index == del->node || v->index == d->node;
    return must_know && is_update(d) && !d->field && is_of_deleted && !v->evicted && !may_follow_del(v, d);
}

static enum loss loss_of(const struct visit *v, uint32_t number, enum excuse *why) {
    const struct story *s = v->story;
    const struct deed *d = &s->deeds[number];
    uint64_t rivals = s->excused ? 0 : concurrent_with(s, number) & v->here;
    for (uint32_t i = 0; i < s->count; i++) {
        const struct deed *del = &s->deeds[i];
        if (!(rivals & deed_bit(i)) || !del_of(del)) continue;
        bool is_old = is_outdated(s, d, del);
        if (!is_old && !is_void_update(v, d, del)) continue;
        *why = is_old ? EXCUSE_NONE : excuse_for_update(v, number, del);
        if (!*why) *why = excuse_for_write(v, d, del);
        if (!*why) return is_old ? LOSS_OUTDATED : LOSS_VOID_UPDATE;
    }
    return LOSS_NONE;
}

enum loss deed_loss(const struct visit *v, uint32_t number) { return loss_of(v, number, &(enum excuse){0}); }

enum loss deed_must_be_void(const struct visit *v, uint32_t number) {
    enum excuse why = EXCUSE_NONE;
    enum loss loss = loss_of(v, number, &why);
    excuse(why, why && !loss);
    return loss;
}
