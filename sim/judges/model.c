#include "sim/judges/model.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/mem.h"

/* A list of writes, by their number in model.ops, in order. `slot` is the element that a write is about, as a bit, and `takes` has the
 * bits of all elements that it may remove. Most pairs of writes have no bit in common, and are skipped quickly. */
struct numbers {
    struct numbered {
        uint32_t number, slot, takes;
    } *at;
    size_t count, cap;
};

struct origin {
    uint64_t node, incarnation;
};

struct model {
    struct origin *origins;
    uint32_t origin_count;
    struct model_op *ops;
    /* By write: another write that removed it in an earlier question. It is tried first, since the answer is often the same. 0: none. */
    uint32_t *gone_by;
    size_t count, cap;
    struct numbers evictions[MODEL_KEYS];
    struct numbers of_key[MODEL_KEYS + 1]; /* by key: the writes to it, and all FLUSHALLs. The last list has all writes */
};

struct model *model_new(void) { return mem_zero(1, sizeof(struct model)); }

void model_free(struct model *m) {
    for (size_t i = 0; i < m->count; i++) {
        mem_free(m->ops[i].had);
        mem_free(m->ops[i].removed);
        mem_free(m->ops[i].dead);
    }
    for (size_t k = 0; k <= MODEL_KEYS; k++) mem_free(m->of_key[k].at);
    for (size_t k = 0; k < MODEL_KEYS; k++) mem_free(m->evictions[k].at);
    mem_free(m->origins);
    mem_free(m->ops);
    mem_free(m->gone_by);
    mem_free(m);
}

static void numbers_add(struct numbers *n, struct numbered write) {
    if (n->count == n->cap) n->at = mem_realloc(n->at, (n->cap = n->cap ? n->cap * 2 : 64) * sizeof *n->at);
    n->at[n->count++] = write;
}

/* The place of the first write after `number`. */
static size_t numbers_after(const struct numbers *n, size_t number) {
    size_t low = 0, high = n->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (n->at[middle].number > number) high = middle;
        else low = middle + 1;
    }
    return low;
}

/* Searches from the end, because the newest origins are asked for most. */
static uint32_t origin_of(struct model *m, const struct model_seen *at) {
    for (uint32_t i = m->origin_count; i > 0; i--)
        if (m->origins[i - 1].incarnation == at->incarnation && m->origins[i - 1].node == at->node) return i - 1;
    m->origins = mem_realloc(m->origins, (m->origin_count + 1) * sizeof *m->origins);
    m->origins[m->origin_count] = (struct origin){at->node, at->incarnation};
    return m->origin_count++;
}

static uint64_t *by_origin(struct model *m, const struct model_seen *seen, uint32_t seen_count, uint32_t *count) {
    uint64_t *upto = mem_zero((size_t)m->origin_count + seen_count + 1, sizeof *upto);
    for (uint32_t i = 0; i < seen_count; i++) upto[origin_of(m, &seen[i])] = seen[i].counter;
    *count = m->origin_count;
    return upto;
}

struct model_cut model_cut(struct model *m, uint32_t shard, const struct model_seen *seen, uint32_t count) {
    struct model_cut cut = {.shard = shard};
    cut.upto = by_origin(m, seen, count, &cut.count);
    return cut;
}

void model_cut_fini(struct model_cut *cut) { mem_free(cut->upto); }

static bool covers(const uint64_t *upto, uint32_t count, const struct model_op *op) {
    return op->origin < count && upto[op->origin] >= op->at.counter;
}

static bool in_cut(const struct model_op *op, const struct model_cut *cut) { return op->shard == cut->shard && covers(cut->upto, cut->count, op); }
static bool had(const struct model_op *b, const struct model_op *a) { return covers(b->had, b->had_count, a); }

static const struct {
    const char *name;
    enum model_type type;
    bool takes_away, adds_up; /* it only removes; concurrent ones are added up */
} KINDS[MODEL_KINDS] = {
    [MODEL_SET] = {"SET", MODEL_STRING, false, false},   [MODEL_INCR] = {"INCR", MODEL_STRING, false, true},
    [MODEL_DEL] = {"DEL", MODEL_ANY, true, false},       [MODEL_SADD] = {"SADD", MODEL_MEMBERS, false, false},
    [MODEL_SREM] = {"SREM", MODEL_MEMBERS, true, false}, [MODEL_HSET] = {"HSET", MODEL_HASH, false, false},
    [MODEL_HDEL] = {"HDEL", MODEL_HASH, true, false},    [MODEL_HINCR] = {"HINCR", MODEL_HASH, false, true},
    [MODEL_ZADD] = {"ZADD", MODEL_ZSET, false, false},   [MODEL_ZREM] = {"ZREM", MODEL_ZSET, true, false},
    [MODEL_ZINCR] = {"ZINCR", MODEL_ZSET, false, true},
};

enum model_type model_type_of(enum model_kind kind) { return KINDS[kind].type; }
bool model_takes_away(enum model_kind kind) { return KINDS[kind].takes_away; }

static bool is_of_field(enum model_kind kind) { return kind >= MODEL_SADD; }

/* Does b remove what a wrote, if b's node showed that? */
static bool removes(const struct model_op *b, const struct model_op *a) {
    if (b->key != a->key && b->key != MODEL_KEYS) return false;
    switch (b->kind) {
    case MODEL_DEL:
    case MODEL_SET: return true;
    case MODEL_INCR: return false;
    default: /* SADD and ZADD also remove older writes of their member, which stays because of the new one */
        return !KINDS[b->kind].adds_up && !KINDS[a->kind].takes_away && KINDS[a->kind].type == KINDS[b->kind].type && a->field == b->field;
    }
}

/* The element that a write is about, as a bit: one for the string, and one for each member or field of each other type. */
static uint32_t slot_of(enum model_kind kind, uint32_t field) {
    if (!is_of_field(kind)) return 1;
    uint32_t before = KINDS[kind].type == MODEL_MEMBERS ? 0 : KINDS[kind].type == MODEL_HASH ? 1 : 2;
    return 1u << (1 + field + before * MODEL_FIELDS);
}

/* The elements of its key that b may remove, as bits. `removes` has the exact rule. */
static uint32_t slots_taken(const struct model_op *b) {
    if (b->kind == MODEL_DEL || b->kind == MODEL_SET) return UINT32_MAX;
    return KINDS[b->kind].adds_up ? 0 : slot_of(b->kind, b->field);
}

enum life { GONE, OPEN, LIVES }; /* OPEN: may be there or not, see model.h */

static bool has_number(const uint32_t *numbers, uint32_t count, size_t number) {
    uint32_t low = 0, high = count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (numbers[middle] < number) low = middle + 1;
        else high = middle;
    }
    return low < count && numbers[low] == number;
}

static bool took(const struct model_op *b, size_t number) { return has_number(b->removed, b->removed_count, number); }
static bool took_dead(const struct model_op *b, size_t number) { return has_number(b->dead, b->dead_count, number); }

/* Does the cut have a later write whose node had seen b? */
static bool was_seen(const struct model *m, const struct model_cut *cut, const struct model_op *b) {
    for (size_t i = (size_t)(b - m->ops) + 1; i < m->count; i++)
        if (in_cut(&m->ops[i], cut) && had(&m->ops[i], b)) return true;
    return false;
}

/* Does the cut have a flush whose node had seen b? That also removes what b had replaced. */
static bool was_flushed(const struct model *m, const struct model_cut *cut, const struct model_op *b) {
    for (const struct model_op *flush = b + 1; flush < m->ops + m->count; flush++)
        if (flush->key == MODEL_KEYS && in_cut(flush, cut) && had(flush, b)) return true;
    return false;
}

/* Is a an increment by the cut's own node? If that node was declared gone, it may come back with increments that the others have reset
 * and forgotten. Until it learns that it was declared gone, it goes on adding to them. */
static bool is_brought_back(const struct model_op *a, const struct model_cut *cut) { return KINDS[a->kind].adds_up && a->at.node == cut->node; }

static bool has_past_of(const struct model_cut *cut, const struct model_op *b) {
    for (uint32_t i = 0; i < b->had_count; i++)
        if (b->had[i] > (i < cut->count ? cut->upto[i] : 0)) return false;
    return true;
}

/* Is the write surely gone because b removed it? Not if b removed an increment that had been reset before, and the node may not know of
 * that earlier reset. An outdated SET may have been removed before b, too. */
static bool is_gone_by(const struct model *m, const struct model_cut *cut, const struct model_op *b, size_t number) {
    if (!in_cut(b, cut) || !took(b, number)) return false;
    if (cut->behind && is_brought_back(&m->ops[number], cut)) return false;
    if (m->ops[number].outdated && !has_past_of(cut, b)) return false;
    return !took_dead(b, number) || !cut->lacks_resets;
}

static bool races_eviction(const struct model *m, const struct model_op *a) {
    for (size_t k = 0; a->key < MODEL_KEYS && k < m->evictions[a->key].count; k++)
        if (!had(a, &m->ops[m->evictions[a->key].at[k].number])) return true;
    return false;
}

static enum life life_if_valid(const struct model *m, const struct model_cut *cut, size_t number) {
    const struct model_op *a = &m->ops[number];
    enum life life = a->dropped ? OPEN : LIVES;
    if (!in_cut(a, cut)) return GONE;
    uint32_t taker = m->gone_by[number], slot = slot_of(a->kind, a->field);
    if (taker && !cut->behind && in_cut(&m->ops[taker], cut)) return GONE; /* is_gone_by would say the same, but later */
    const struct numbers *later = &m->of_key[a->key];
    for (size_t k = numbers_after(later, number); k < later->count; k++) {
        if (!(later->at[k].takes & slot)) continue;
        const struct model_op *b = &m->ops[later->at[k].number];
        if (b->shard != a->shard || !removes(b, a)) continue;
        if (is_gone_by(m, cut, b, number)) {
            if (!took_dead(b, number) && !a->outdated) m->gone_by[number] = later->at[k].number;
            return GONE;
        }
        bool is_coming = !KINDS[b->kind].takes_away && !in_cut(b, cut);
        if (is_coming && !(KINDS[a->kind].adds_up ? cut->lacks_resets : life == LIVES && had(b, a) && was_flushed(m, cut, b))) continue;
        /* A delta has its elements as they are when it is sent. What b had removed by then is missing before b is in the cut. */
        if (took(b, number)) life = OPEN;
        if (life == LIVES && had(b, a) && (in_cut(b, cut) || was_seen(m, cut, b))) life = OPEN;
    }
    return life == LIVES && races_eviction(m, a) ? OPEN : life;
}

static enum life life(const struct model *m, const struct model_cut *cut, size_t number) {
    enum life life = life_if_valid(m, cut, number);
    return life == LIVES && m->ops[number].outdated ? OPEN : life;
}

static struct model_cut before_of(const struct model_op *b) {
    return (struct model_cut){.shard = b->shard, .upto = b->had, .count = b->had_count, .lacks_resets = true};
}

static bool takes(const struct model *m, const struct model_op *b, size_t number) {
    const struct model_op *a = &m->ops[number];
    struct model_cut before = before_of(b);
    if (a->shard != b->shard || !removes(b, a) || !had(b, a)) return false;
    /* A replica's new write to an element always replaces its own older ones. But a SET writes only the string, no field or member. */
    bool own = a->at.node == b->at.node && a->at.incarnation == b->at.incarnation &&
               !(b->kind == MODEL_SET && is_of_field(a->kind));
    return own || KINDS[a->kind].adds_up || b->key == MODEL_KEYS || life_if_valid(m, &before, number) == LIVES;
}

/* Is the write an increment that had been reset before b removed it? */
static bool finds_reset(const struct model *m, const struct model_op *b, size_t number) {
    struct model_cut before = before_of(b);
    return KINDS[m->ops[number].kind].adds_up && life(m, &before, number) != LIVES;
}

void model_add(struct model *m, struct model_op op) {
    op.had = by_origin(m, op.seen, op.seen_count, &op.had_count);
    op.origin = origin_of(m, &op.at);
    op.seen = NULL; /* it belongs to the caller */
    const struct numbers *before = &m->of_key[op.key];
    op.removed = mem_alloc((before->count + 1) * sizeof *op.removed);
    op.dead = mem_alloc((before->count + 1) * sizeof *op.dead);
    op.removed_count = op.dead_count = 0;
    for (size_t k = 0; k < before->count; k++) {
        uint32_t number = before->at[k].number;
        if (!(before->at[k].slot & slots_taken(&op)) || !takes(m, &op, number)) continue;
        op.removed[op.removed_count++] = number;
        if (finds_reset(m, &op, number)) op.dead[op.dead_count++] = number;
    }
    op.removed = mem_realloc(op.removed, (op.removed_count + 1) * sizeof *op.removed);
    op.dead = mem_realloc(op.dead, (op.dead_count + 1) * sizeof *op.dead);
    if (m->count == m->cap) {
        m->cap = m->cap ? m->cap * 2 : 256;
        m->ops = mem_realloc(m->ops, m->cap * sizeof *m->ops);
        m->gone_by = mem_realloc(m->gone_by, m->cap * sizeof *m->gone_by);
    }
    m->gone_by[m->count] = 0;
    struct numbered write = {(uint32_t)m->count, slot_of(op.kind, op.field), slots_taken(&op)};
    for (uint32_t k = 0; k <= MODEL_KEYS; k++)
        if (op.key == MODEL_KEYS || op.key == k || k == MODEL_KEYS) numbers_add(&m->of_key[k], write);
    if (op.evicts) numbers_add(&m->evictions[op.key], write);
    m->ops[m->count++] = op;
}

void model_drop(struct model *m, const struct model_op *like) {
    for (size_t i = 0; i < m->count; i++) {
        struct model_op *op = &m->ops[i];
        bool is_of_replica = op->at.node == like->at.node && op->at.incarnation == like->at.incarnation && op->at.counter <= like->at.counter;
        op->dropped |= is_of_replica && op->kind == like->kind && op->key == like->key && op->field == like->field;
    }
}

void model_outdate(struct model *m, uint32_t key, struct model_seen at) {
    for (size_t n = 0; n < m->of_key[key].count; n++) {
        struct model_op *op = &m->ops[m->of_key[key].at[n].number];
        op->outdated |= op->kind == MODEL_SET && op->at.node == at.node && op->at.incarnation == at.incarnation && op->at.counter == at.counter;
    }
}

static bool is_claimed(const struct model_op *a, const struct model_seen *claims, uint32_t count) {
    for (uint32_t i = 0; i < count; i++)
        if (claims[i].counter == a->at.counter && claims[i].incarnation == a->at.incarnation && claims[i].node == a->at.node) return true;
    return false;
}

static bool was_removed(const struct model *m, size_t number) {
    const struct model_op *a = &m->ops[number];
    const struct numbers *later = &m->of_key[a->key];
    for (size_t k = numbers_after(later, number); k < later->count; k++) {
        const struct model_op *b = &m->ops[later->at[k].number];
        if (b->shard == a->shard && removes(b, a) && had(b, a)) return true;
    }
    return a->outdated || races_eviction(m, a);
}

void model_outdate_replaced(struct model *m, uint32_t key, struct model_seen at) {
    for (size_t n = 0; n < m->of_key[key].count; n++) {
        size_t number = m->of_key[key].at[n].number;
        struct model_op *op = &m->ops[number];
        op->outdated |= op->kind == MODEL_SET && op->at.node == at.node && op->at.incarnation == at.incarnation && was_removed(m, number);
    }
}

const struct model_op *model_unfounded(struct model *m, const struct model_cut *cut, const struct model_seen *claims, uint32_t count,
                                       const struct model_cut *claimed_upto) {
    for (size_t i = 0; i < m->count; i++) {
        const struct model_op *a = &m->ops[i];
        if (a->shard != cut->shard || in_cut(a, cut)) continue;
        if ((in_cut(a, claimed_upto) || is_claimed(a, claims, count)) && !was_removed(m, i)) return a;
    }
    return NULL;
}

/* The writes that a string, a field or a score may have. Its value is one of `bases`, plus `sum`, plus any of the `open` increments. */
struct known {
    struct numbers bases, open;
    const struct model_op *winner; /* of the bases that must be there; NULL: there is none */
    int64_t sum;
    bool has, must; /* it may be there; it must be there */
};

static bool is_later(const struct model_op *a, const struct model_op *b) {
    return a->timestamp != b->timestamp ? a->timestamp > b->timestamp : a->at.node > b->at.node;
}

static struct known known_of(const struct model *m, const struct model_cut *cut, uint32_t key, enum model_kind set,
                             enum model_kind incr, uint32_t field) {
    struct known k = {0};
    for (size_t n = 0; n < m->of_key[key].count; n++) {
        if (m->of_key[key].at[n].slot != slot_of(set, field)) continue;
        size_t i = m->of_key[key].at[n].number;
        const struct model_op *a = &m->ops[i];
        if (a->key != key || a->field != field || (a->kind != set && a->kind != incr)) continue;
        enum life l = life(m, cut, i);
        if (l == GONE) continue;
        k.has = true;
        k.must = k.must || l == LIVES;
        if (a->kind == set && l == LIVES && (!k.winner || is_later(a, k.winner))) k.winner = a;
        if (a->kind == incr && l == LIVES) k.sum += a->value;
        else numbers_add(a->kind == set ? &k.bases : &k.open, m->of_key[key].at[n]);
    }
    return k;
}

/* The sums of all subsets of some increments. Bit 0 stands for the least one. */
struct sums {
    int64_t least, span;
    uint64_t *bits;
};

static struct sums sums_of(const struct model *m, const struct numbers *increments) {
    struct sums s = {0};
    for (size_t i = 0; i < increments->count; i++) s.span += llabs(m->ops[increments->at[i].number].value);
    size_t words = (size_t)s.span / 64 + 1;
    s.bits = mem_zero(words + 1, sizeof *s.bits);
    s.bits[0] = 1;
    for (size_t i = 0; i < increments->count; i++) {
        int64_t value = m->ops[increments->at[i].number].value;
        size_t far = (size_t)llabs(value) / 64, shift = (size_t)llabs(value) % 64;
        if (value < 0) s.least += value;
        for (size_t w = words - far; w--;) {
            s.bits[w + far + 1] |= shift ? s.bits[w] >> (64 - shift) : 0;
            s.bits[w + far] |= s.bits[w] << shift;
        }
    }
    return s;
}

static bool sums_have(const struct sums *s, int64_t sum) {
    int64_t at = sum - s->least;
    return at >= 0 && at <= s->span && s->bits[at / 64] >> at % 64 & 1;
}

static bool is_value(const struct model *m, const struct known *k, int64_t value) {
    struct sums open = sums_of(m, &k->open);
    bool is = !k->winner && sums_have(&open, value - k->sum);
    for (size_t i = 0; i < k->bases.count && !is; i++) {
        const struct model_op *base = &m->ops[k->bases.at[i].number];
        is = !(k->winner && is_later(k->winner, base)) && sums_have(&open, value - k->sum - base->value);
    }
    mem_free(open.bits);
    return is;
}

/* Frees k. `value` is NULL if the node shows none. */
static bool allows(const struct model *m, struct known k, const int64_t *value) {
    bool is_allowed = value ? k.has && is_value(m, &k, *value) : !k.must;
    mem_free(k.bases.at);
    mem_free(k.open.at);
    return is_allowed;
}

static enum life life_of_member(const struct model *m, const struct model_cut *cut, uint32_t key, uint32_t field) {
    enum life best = GONE;
    for (size_t n = 0; n < m->of_key[key].count; n++) {
        if (m->of_key[key].at[n].slot != slot_of(MODEL_SADD, field)) continue;
        size_t i = m->of_key[key].at[n].number;
        const struct model_op *a = &m->ops[i];
        if (a->kind != MODEL_SADD || a->key != key || a->field != field) continue;
        enum life l = life(m, cut, i);
        if (l > best) best = l;
    }
    return best;
}

bool model_allows_absent(const struct model *m, const struct model_cut *cut, uint32_t key) {
    for (size_t n = 0; n < m->of_key[key].count; n++) {
        size_t i = m->of_key[key].at[n].number;
        if (!KINDS[m->ops[i].kind].takes_away && m->ops[i].key == key && life(m, cut, i) == LIVES) return false;
    }
    return true;
}

/* The increments of one replica to one counter share the timestamp of the first. */
static bool has_own_timestamp(const struct model *m, const struct numbers *writes, size_t place) {
    const struct model_op *a = &m->ops[writes->at[place].number];
    for (size_t n = 0; n < place && KINDS[a->kind].adds_up; n++) {
        const struct model_op *b = &m->ops[writes->at[n].number];
        if (b->kind == a->kind && b->field == a->field && b->origin == a->origin) return false;
    }
    return true;
}

bool model_allows_type(const struct model *m, const struct model_cut *cut, uint32_t key, enum model_type type) {
    uint64_t own = 0, other = 0;
    for (size_t n = m->of_key[key].count; n--;) {
        size_t i = m->of_key[key].at[n].number;
        const struct model_op *a = &m->ops[i];
        if (KINDS[a->kind].takes_away || a->timestamp <= own) continue;
        if (KINDS[a->kind].type == type && life(m, cut, i) != GONE) own = a->timestamp;
        if (KINDS[a->kind].type != type && a->timestamp > other && life(m, cut, i) == LIVES && has_own_timestamp(m, &m->of_key[key], n))
            other = a->timestamp;
    }
    return own >= other;
}

bool model_allows_string(const struct model *m, const struct model_cut *cut, uint32_t key, int64_t value) {
    return allows(m, known_of(m, cut, key, MODEL_SET, MODEL_INCR, 0), &value);
}

bool model_allows_set(const struct model *m, const struct model_cut *cut, uint32_t key, uint32_t members) {
    for (uint32_t f = 0; f < MODEL_FIELDS; f++) {
        enum life l = life_of_member(m, cut, key, f);
        if (l != OPEN && (l == LIVES) != (members >> f & 1)) return false;
    }
    return members != 0;
}

bool model_allows_values(const struct model *m, const struct model_cut *cut, uint32_t key, enum model_type type, uint32_t fields,
                         const int64_t values[MODEL_FIELDS]) {
    bool hash = type == MODEL_HASH;
    for (uint32_t f = 0; f < MODEL_FIELDS; f++) {
        struct known k = known_of(m, cut, key, hash ? MODEL_HSET : MODEL_ZADD, hash ? MODEL_HINCR : MODEL_ZINCR, f);
        if (!allows(m, k, fields >> f & 1 ? &values[f] : NULL)) return false;
    }
    return fields != 0;
}

void model_explain(const struct model *m, const struct model_cut *cut, uint32_t key) {
    for (size_t i = 0; i < m->count; i++) {
        const struct model_op *a = &m->ops[i];
        if ((a->key != key && a->key != MODEL_KEYS) || !in_cut(a, cut)) continue;
        printf("  %s%s key %u field %u value %lld by n%llu/%llx:%llu having seen", (const char *[]){"  ", "? ", "* "}[life(m, cut, i)],
               a->evicts ? "eviction" : KINDS[a->kind].name, a->key, a->field, (long long)a->value, (unsigned long long)a->at.node - 1,
               (unsigned long long)a->at.incarnation >> 48, (unsigned long long)a->at.counter);
        for (uint32_t k = 0; k < a->had_count; k++)
            if (a->had[k])
                printf(" n%llu/%llx:%llu", (unsigned long long)m->origins[k].node - 1, (unsigned long long)m->origins[k].incarnation >> 48,
                       (unsigned long long)a->had[k]);
        printf(", timestamp %llx\n", (unsigned long long)a->timestamp);
    }
}
