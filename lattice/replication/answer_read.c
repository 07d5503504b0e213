/* Reads answers to pulls, and merges them. An answer is parsed and checked completely before it changes anything.
 *
 * Merging has two steps. First it removes what the sender has removed: dots that the sender's context has, and that are not
 * in the answer. Then it adds what is new. README.md ("Catching up") has the rules. */
#include <stdlib.h>

#include "lattice/replication/answer.h"
#include "lattice/replication/delta.h"
#include "lattice/replication/image.h"
#include "lattice/replication/orders.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/plain.h"

static const struct shard_summary nothing;

/* Only pieces may say that an element was removed, or continue one. */
static bool are_flags_of(uint64_t flags, uint64_t kind, bool in_pieces) {
    if (kind == KIND_KEY) return in_pieces && flags == 0;
    return flags == FLAG_NAMED || (in_pieces && (flags == 0 || flags == (FLAG_NAMED | FLAG_GOES_ON)));
}

static bool read_ghost(const struct shard *shard, struct wire_reader *r, struct parsed *p, uint64_t kind, uint64_t flags) {
    struct unit u = {.field_hash = kind, .flags = flags};
    if (kind == KIND_KEY || !unit_read_name(shard, r, p, &u)) return false;
    struct ghost *ghost = MORE(p, ghost);
    *ghost = (struct ghost){.key_hash = u.key_hash, .field_hash = u.field_hash, .dot = wire_read_dot(r), .timed = flags & FLAG_UNTIL, .key = u.key};
    ghost->hash = wire_read_u64(r);
    if (kind == KIND_EXPIRY) ghost->at_ms = (int64_t)wire_read_u64(r);
    uint64_t database = flags & FLAG_DATABASE ? wire_read_u64(r) : 0;
    if (flags & FLAG_KEYED && database != database_of(u.key)) return false;
    ghost->database = (uint8_t)database;
    return !r->bad && database < DATABASES_MAX && dot_counter(ghost->dot) && ghost_takes_time(ghost->at_ms) && ghost_takes_dot(ghost->dot) && !dot_is_our_future(shard, ghost->dot);
}

bool read_whole(const struct shard *shard, struct wire_reader *r, struct parsed *p, uint64_t kind, bool in_pieces) {
    if (kind < KIND_KEY || !kind_exists(kind) || unit_only_adds(&(struct unit){.field_hash = kind})) return false;
    uint64_t flags = wire_read_u64(r);
    if ((flags & ~(uint64_t)(FLAG_UNTIL | FLAG_DATABASE | FLAG_KEYED)) == FLAG_EVICTED) return read_ghost(shard, r, p, kind, flags);
    struct unit *u = MORE(p, unit);
    *u = (struct unit){.field_hash = kind, .flags = flags};
    if (!are_flags_of(u->flags, kind, in_pieces) || !unit_read_name(shard, r, p, u)) return false;
    if (!u->flags) return true;
    uint64_t count = wire_read_u64(r);
    u->dots_at = (uint32_t)p->payload_count;
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        struct dot dot = wire_read_dot(r);
        if (r->bad || dot_is_our_future(shard, dot) || !unit_read_payload(r, p, dot, (enum kind)kind)) return false;
    }
    u->dots_count = (uint32_t)(p->payload_count - u->dots_at);
    return !r->bad && unit_read_increments(shard, r, p, u);
}

/* A record must name an element or a key, and a write that the sender has applied. */
static bool read_answer_record(const struct shard *shard, struct wire_reader *r, struct answer *a) {
    struct record *record = MORE(a, record);
    *record = (struct record){.dot = wire_read_dot(r)};
    record->key_hash = wire_read_u64(r);
    record->field_hash = wire_read_u64(r);
    enum kind kind = kind_of(record->field_hash);
    if (kind == KIND_KEY && record->field_hash >> CAUSE_SHIFT <= REASON_DEL) {
        record_set_reason(record, record->field_hash >> CAUSE_SHIFT);
        record->field_hash = KIND_KEY;
    }
    if (record->cause == CAUSE_BASE) return !r->bad;
    return !r->bad && kind != KIND_FLUSH && !kind_adds(kind) && (kind_has_field(kind) || record->field_hash == kind) &&
           dot_counter(record->dot) <= vclock_get(&a->context.applied, dot_replica(record->dot)) && !dot_is_our_future(shard, record->dot);
}

bool read_wholes(const struct shard *shard, struct wire_reader *r, struct parsed *p, bool in_pieces) {
    uint64_t kind;
    while (!r->bad && (kind = wire_read_u64(r)) != 0)
        if (!read_whole(shard, r, p, kind, in_pieces)) return false;
    return !r->bad;
}

static bool parse_head(const struct shard *shard, struct wire_reader *r, struct answer *a) {
    a->scope = wire_read_u64(r);
    bool has_resets = a->scope & SCOPE_RESETS;
    a->scope &= ~(uint64_t)SCOPE_RESETS;
    if (a->scope >> CAUSE_SHIFT > CAUSE_EVICTED) return false;
    a->cause = (enum record_cause)(a->scope >> CAUSE_SHIFT);
    a->scope -= a->cause << CAUSE_SHIFT;
    if (r->bad || a->scope > SCOPE_ALL || !wire_read_context(r, &a->context)) return false;
    a->clock = wire_read_u64(r);
    if (has_resets) {
        wire_read_vclock(r, &a->parsed.resets);
        a->floors = *r;
        floors_skip(r, &a->compacted);
    }
    if (a->scope == SCOPE_CELLS) a->mask = wire_read_bytes(r);
    if (r->bad || (a->scope == SCOPE_CELLS && a->mask.len != mask_bytes(&a->asked->refinement))) return false;
    uint64_t records = wire_read_u64(r);
    for (uint64_t i = 0; i < records && !r->bad; i++)
        if (!read_answer_record(shard, r, a)) return false;
    return !r->bad;
}

bool parse_answer(const struct shard *shard, struct wire_reader *r, struct answer *a) {
    return parse_head(shard, r, a) && read_wholes(shard, r, &a->parsed, a->gathered != NULL);
}

void answer_fini(struct answer *a) {
    context_fini(&a->context);
    vclock_fini(&a->compacted);
    parsed_fini(&a->parsed);
    mem_free(a->records);
    mem_free(a->names);
    mem_free(a->sent);
    mem_free(a->entries);
}

void shard_peek_image(const struct shard *shard, struct wire_reader reader, struct vclock *out) {
    struct answer a = {.asked = &nothing};
    if (parse_head(shard, &reader, &a)) vclock_copy(out, &a.context.applied);
    answer_fini(&a);
}

bool answer_skip_head(const struct shard *shard, struct wire_reader *r, bool may_have_floors) {
    struct answer a = {.asked = &nothing};
    bool good = parse_head(shard, r, &a) && a.scope == SCOPE_ALL && (may_have_floors || !a.floors.at);
    answer_fini(&a);
    return good;
}

/* ------------------------------------------------------------ gathered pieces Pieces are collected in a shard that clients
 * do not see. Each element there is as the sender described it last. */

static bool is_any_increment(const struct increment *i, const void *arg) { return (void)i, (void)arg, true; }

void gathered_forget(struct shard *gathered, const struct unit *u) {
    struct removal all = {dot_is_any, NULL, is_any_increment, NULL};
    remove_from_unit(gathered, u, &all);
}

void gathered_add(struct shard *gathered, struct parsed *p) {
    void *names = units_find_names(gathered, p);
    for (size_t i = 0; i < p->unit_count; i++) {
        const struct unit *u = &p->units[i];
        if (units_join_timed(gathered, p, u, NULL)) {
            i++; /* without a removal, it takes only a new key's two units */
            continue;
        }
        if (!(u->flags & FLAG_GOES_ON)) gathered_forget(gathered, u);
        if (unit_is_order(u)) field_order_keep(gathered, u->key_hash, u->field);
        else if (u->flags & FLAG_NAMED) unit_join(gathered, p, u);
    }
    mem_free(names);
}

static void note_sent(struct shard *gathered, struct handle *handle, void *arg) {
    (void)gathered;
    struct answer *a = arg;
    const struct element *e = handle->element;
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        a->sent = array_more(a->sent, &a->sent_count, &a->sent_cap, sizeof *a->sent);
        a->sent[a->sent_count - 1] = e->siblings[i].dot;
    }
    for (uint32_t i = 0; i < e->increment_count; i++) {
        a->entries = array_more(a->entries, &a->entry_count, &a->entry_cap, sizeof *a->entries);
        a->entries[a->entry_count - 1] = (struct entry){handle->key_hash, handle->field_hash, e->increments[i].n, e->increments[i].replica};
    }
}

static struct payload payload_of(const struct sibling *s) { return (struct payload){s->dot, s->clock, bytes_of(s->data, s->len)}; }

static void pass_as_unit(const struct handle *handle, struct shard *to, void (*take)(struct shard *, const struct parsed *, const struct unit *)) {
    const struct element *e = handle->element;
    struct parsed p = {.increments = e->increments};
    struct unit u = {.flags = FLAG_NAMED, .key_hash = handle->key_hash, .field_hash = handle->field_hash, .key = key_name(handle->key),
                     .dots_count = e->sibling_count, .increments_count = e->increment_count};
    if (handle->field) u.field = field_name(handle->field);
    for (uint32_t i = 0; i < e->sibling_count; i++) *MORE(&p, payload) = payload_of(&e->siblings[i]);
    take(to, &p, &u);
    mem_free(p.payloads);
}

void add_gathered(struct shard *gathered, struct handle *handle, void *to) { (void)gathered, pass_as_unit(handle, to, unit_join); }
void gathered_comes(struct shard *gathered, struct handle *handle, void *to) { (void)gathered, pass_as_unit(handle, to, unit_comes); }

static void refill_gathered(struct shard *gathered, struct key *key, struct shard *to) {
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    struct parsed p = {0};
    wire_init(&w, to->config.replicas);
    shard_write_key(gathered, &w, key_hash(gathered, key)); /* names in lists and streams have no address that stays */
    wire_end(&w, &message);
    if (wire_open(&r, buf_bytes(&message), to->config.replicas) == STATUS_OK) {
        if (read_wholes(to, &r, &p, false)) refill(to, &p);
        wire_close(&r);
    }
    parsed_fini(&p);
    buf_fini(&message);
}

static void reserve(struct shard *shard, unsigned database, size_t count) {
    if (!count) return;
    struct table *table = table_make(shard, database);
    if (count > table->count) table_reserve(table, count, &shard->account);
}

/* The fast path for a key with just a string and an expiry. */
static bool add_timed(const struct shard *gathered, struct key *key, uint64_t hash, struct shard *to) {
    struct plain plain;
    if (!plain_open(gathered, (struct key_ref){key_name(key), hash}, key, PLAIN_BOTH, &plain)) return false;
    if (plain.string.element.increment_count || !plain.expiry.element.sibling_count) return false;
    struct payload values[] = {payload_of(&plain.string.one), payload_of(&plain.expiry.one)};
    struct unit units[] = {{.key = plain.ref.name, .key_hash = hash, .field_hash = KIND_STRING, .dots_count = 1},
                           {.key = plain.ref.name, .key_hash = hash, .field_hash = KIND_EXPIRY, .dots_count = 1, .dots_at = 1}};
    return units_join_timed(to, &(struct parsed){.units = units, .unit_count = 2, .payloads = values}, units, NULL);
}

static void gathered_move_key(struct shard *gathered, struct key *key, uint64_t hash, struct shard *to) {
    bool is_whole = key_is_whole(to, hash);
    if (!is_whole) refill_gathered(gathered, key, to);
    if (!add_timed(gathered, key, hash, to)) key_each(gathered, key, add_gathered, to);
    order_join_gathered(gathered, is_whole ? key : NULL, hash, to);
    gathered_forget(gathered, &(struct unit){.key_hash = hash, .field_hash = KIND_KEY});
}

/* Moves the content to the real shard. It goes key by key, so that little is in memory twice. */
static void gathered_move(struct shard *gathered, struct shard *to) {
    size_t count;
    struct key **keys = keys_list(gathered, &count);
    reserve(to, 0, gathered->keys.count);
    for (const struct base *base = gathered->bases; base; base = base->next) reserve(to, base->database, base->keys.count);
    while (count--) gathered_move_key(gathered, keys[count], key_hash(gathered, keys[count]), to);
    mem_free(keys);
}

static int by_entry(const void *a, const void *b) {
    const struct entry *x = a, *y = b;
    if (x->key_hash != y->key_hash) return x->key_hash < y->key_hash ? -1 : 1;
    if (x->field_hash != y->field_hash) return x->field_hash < y->field_hash ? -1 : 1;
    return (x->replica > y->replica) - (x->replica < y->replica);
}

static void collect_parsed(struct answer *a) {
    a->sent_count = a->parsed.payload_count;
    a->entry_count = a->parsed.increment_count;
    a->sent_cap = a->sent_count + 1;
    a->sent = mem_alloc(a->sent_cap * sizeof *a->sent);
    for (size_t i = 0; i < a->sent_count; i++) a->sent[i] = a->parsed.payloads[i].dot;
    a->entries = mem_alloc((a->entry_count + 1) * sizeof *a->entries);
    for (size_t i = 0; i < a->parsed.unit_count; i++) {
        const struct unit *u = &a->parsed.units[i];
        for (uint32_t k = u->increments_at; k < u->increments_at + u->increments_count; k++)
            a->entries[k] = (struct entry){u->key_hash, element_of(u->field_hash), a->parsed.increments[k].n, a->parsed.increments[k].replica};
    }
}

static int by_dot(const void *a, const void *b) { return dot_compare(&((const struct ghost *)a)->dot, &((const struct ghost *)b)->dot); }

static void sort_sent(struct answer *a) {
    if (a->sent_count > 1) qsort(a->sent, a->sent_count, sizeof *a->sent, dot_compare);
    if (a->entry_count > 1) qsort(a->entries, a->entry_count, sizeof *a->entries, by_entry);
}

static void collect_sent(struct answer *a) {
    struct key *key;
    if (!a->gathered) collect_parsed(a);
    for (struct keys_at at = {0}; a->gathered && (key = keys_next(a->gathered, &at));) key_each(a->gathered, key, note_sent, a);
    if (a->parsed.ghost_count) qsort(a->parsed.ghosts, a->parsed.ghost_count, sizeof *a->parsed.ghosts, by_dot);
    sort_sent(a);
}

static bool has_value(const struct answer *a, struct dot dot) {
    return a->sent_count && bsearch(&dot, a->sent, a->sent_count, sizeof dot, dot_compare);
}

static bool has_ghost(const struct parsed *p, struct dot dot) {
    return p->ghost_count && bsearch(&(struct ghost){.dot = dot}, p->ghosts, p->ghost_count, sizeof *p->ghosts, by_dot);
}

/* True if the sender has removed the write: its context has the dot, and the answer does not. */
static bool is_unsent(struct dot dot, const void *arg) {
    const struct answer *a = arg;
    return context_has(&a->context, dot) && !has_value(a, dot) && !has_ghost(&a->parsed, dot);
}

/* For cells that were equal when this node asked, and are not in the answer. What was here then, the sender has, too. What
 * came since, and the sender had removed already, must go. */
static bool is_learned_late(struct dot dot, const void *arg) {
    const struct answer *a = arg;
    return !context_has(&a->asked->context, dot) && is_unsent(dot, arg);
}

/* True if the sender has applied the increment, and has no entry for it, or one that was made later for the floor of an
 * earlier reset. So the increment was reset, and the reset was forgotten, because all members that the sender knew had
 * applied it. This node need not have been one of them. If the floor here is beyond what the sender has applied, it belongs
 * to a reset that the sender does not know. Then the entry stays. */
static bool is_forgotten(const struct increment *i, const void *arg) {
    const struct removal_place *place = arg;
    const struct answer *a = place->arg;
    struct entry entry = {place->handle->key_hash, place->handle->field_hash, i->n, i->replica};
    uint64_t theirs = vclock_get(&a->context.applied, i->replica);
    if (!i->n || i->n > theirs || i->floor_n > theirs) return false;
    if (!increment_live(i) && vclock_get(&a->compacted, i->replica)) return false;
    const struct entry *sent = a->entry_count ? bsearch(&entry, a->entries, a->entry_count, sizeof entry, by_entry) : NULL;
    return !sent || sent->n < i->n;
}

/* is_forgotten for cells that were equal: what was live here when this node asked, the sender has, too. */
static bool is_forgotten_late(const struct increment *i, const void *arg) {
    const struct answer *a = ((const struct removal_place *)arg)->arg;
    return i->n > vclock_get(&a->asked->context.applied, i->replica) && is_forgotten(i, arg);
}

static void count_answer(struct shard *shard, const struct answer *a) {
    struct shard_paths *p = &shard->paths;
    p->answers_named += a->scope == SCOPE_NAMED;
    p->answers_whole += a->scope == SCOPE_ALL;
    p->answers_cells += a->scope == SCOPE_CELLS;
    p->answers_finer += a->scope == SCOPE_CELLS && a->asked->refinement.bits;
    p->answers_in_pieces += a->gathered != NULL;
}

static bool in_mask(const struct handle *handle, const void *arg) {
    const struct answer *a = arg;
    struct mask mask = {&a->asked->refinement, (uint8_t *)(uintptr_t)a->mask.data};
    return mask_has(&mask, handle->key_hash, handle->field_hash);
}
static bool off_mask(const struct handle *handle, const void *arg) { return !in_mask(handle, arg); }

/* For is_unsent: the writes that the sender has not applied, and those that it has sent. If it sent the key in pieces, most of it stays. */
static bool outlive_answer(const struct shard *shard, const struct tally *tally, const void *arg, struct survivors *out) {
    const struct answer *a = arg;
    const struct parsed *p = &a->parsed;
    if (a->gathered && shard_key_by_hash(a->gathered, tally->key_hash)) return false;
    for (size_t i = 0; i < p->unit_count; i++)
        if (p->units[i].key_hash == tally->key_hash && kind_of(p->units[i].field_hash) == tally->kind)
            survivors_add(out, p->units[i].field_hash, p->units[i].field);
    for (size_t i = 0; i < p->ghost_count; i++)
        if (p->ghosts[i].key_hash == tally->key_hash && kind_of(p->ghosts[i].field_hash) == tally->kind)
            survivors_add(out, p->ghosts[i].field_hash, (struct bytes){0});
    return survivors_beyond(shard, tally, &a->context.applied, out);
}

static void ghosts_come(struct shard *shard, const struct parsed *p) {
    for (size_t i = 0; i < p->ghost_count; i++)
        if (ghost_is_value(&p->ghosts[i])) remainders_base_comes(shard, p->ghosts[i].key_hash, p->ghosts[i].dot);
}

/* Looks at the keys as they are before the merge, and takes the bases out of the records. */
static void answer_comes(struct shard *shard, struct answer *a) {
    bool has_evicted = replication_of(shard)->remainders.cause;
    size_t kept = 0;
    struct key *key;
    for (size_t i = 0; !a->gathered && i < a->parsed.unit_count; i++) unit_comes(shard, &a->parsed, &a->parsed.units[i]);
    for (struct keys_at at = {0}; a->gathered && (key = keys_next(a->gathered, &at));)
        if (has_evicted || database_is_hidden(database_of(key_name(key)))) key_each(a->gathered, key, gathered_comes, shard);
    if (has_evicted) ghosts_come(shard, &a->parsed);
    for (size_t i = 0; i < a->record_count; i++) {
        struct record one = a->records[i];
        if (one.cause == CAUSE_BASE) remainders_base_comes(shard, one.key_hash, one.dot);
        else if ((a->records[kept++] = one).cause) remainders_eviction_comes(shard, one.key_hash, &a->context);
    }
    a->record_count = kept;
    if (a->asked->has_cells) remainders_cells_come(shard);
    if (a->cause) remainders_evictions_come(shard, &a->context, a->cause);
}

/* `only` is the hash of one key, or NULL for all. */
static void remove_unsent_of(struct shard *shard, struct answer *a, const uint64_t *only) {
    struct removal unsent = {is_unsent, a, is_forgotten, outlive_answer}, late = {is_learned_late, a, is_forgotten_late, NULL};
    orders_come(shard, &a->parsed, a->gathered, only);
    if (a->scope == SCOPE_ALL) remove_from_keys(shard, only, &unsent, NULL, NULL);
    if (a->scope == SCOPE_CELLS) {
        remove_from_keys(shard, only, &unsent, in_mask, a);
        uint64_t before = shard->elements;
        remove_from_keys(shard, only, &late, off_mask, a);
        shard->paths.learned_late += before - shard->elements;
    }
    a->names = records_find_names(shard, a->records, a->record_count);
    for (size_t i = 0; i < a->record_count; i++) {
        struct unit named = {.key_hash = a->records[i].key_hash, .field_hash = a->records[i].field_hash, .field = a->records[i].name};
        if (a->records[i].cause) shard->hooks->eviction_comes(shard, named.key_hash);
        remove_from_unit(shard, &named, &unsent);
    }
}

static void remove_unsent(struct shard *shard, struct answer *a) {
    bool is_empty = !shard_key_total(shard) && !ghosts_count(&shard->ghosts);
    if (!is_empty || a->parsed.ghost_count) collect_sent(a); /* add_ghosts needs it as well */
    if (!is_empty) remove_unsent_of(shard, a, NULL);
}

/* True if adding the unit will make its key, if that does not exist yet. */
static bool makes_key(const struct shard *shard, const struct parsed *p, const struct unit *u) {
    struct increment made;
    for (uint32_t i = 0; i < u->increments_count; i++) {
        const struct increment *inc = &p->increments[u->increments_at + i];
        if (increment_heard(NULL, inc, vclock_get(&shard->context.applied, inc->replica), &made)) return true;
    }
    return unit_has_new_dot(shard, p, u);
}

/* Makes room in the tables for the new keys. Units arrive in the order of their keys' hashes, so repeats are neighbours. */
static void reserve_keys(struct shard *shard, const struct parsed *p) {
    size_t counts[UINT8_MAX + 1] = {0}; /* for each database */
    uint64_t last = 0;
    for (size_t i = 0; i < p->unit_count; i++) {
        const struct unit *u = &p->units[i];
        if (u->key_hash == last || !makes_key(shard, p, u)) continue;
        last = u->key_hash;
        counts[database_of(u->key)]++;
    }
    for (unsigned database = 0; database <= UINT8_MAX; database++) reserve(shard, database, counts[database]);
}

void add_parsed(struct shard *shard, const struct parsed *p) {
    refill(shard, p);
    reserve_keys(shard, p);
    for (size_t i = 0, merged; i < p->unit_count; i += merged)
        if (!(merged = units_join_timed(shard, p, &p->units[i], NULL))) unit_join(shard, p, &p->units[i++]);
}

/* Values that the sender does not have either, or has left out. They can be fetched later. An answer may list a ghost twice. */
static void add_ghosts(struct shard *shard, const struct answer *a) {
    const struct parsed *p = &a->parsed;
    for (size_t i = 0; i < p->ghost_count; i++) {
        const struct ghost *ghost = &p->ghosts[i];
        if (i && !by_dot(ghost, ghost - 1)) continue;
        if (context_has(&shard->context, ghost->dot)) {
            note_may_be_removed(shard, ghost->key_hash, ghost->field_hash, ghost->dot);
            continue;
        }
        bool is_new = !has_value(a, ghost->dot);
        if (is_new) ghosts_learn(shard, ghost);
        ghost_arrived(shard, ghost, is_new);
    }
}

/* Records are sorted by key, with its deletes first. */
static bool is_last_delete(const struct answer *a, const struct record *r) {
    if (!r->is_del) return false;
    for (const struct record *other = r + 1; other < a->records + a->record_count && other->key_hash == r->key_hash; other++)
        if (dot_replica(other->dot) == dot_replica(r->dot) && other->dot.v > r->dot.v && kind_ends_delete(kind_of(other->field_hash))) return false;
    return true;
}

void log_answer(struct shard *shard, const struct answer *a) {
    for (size_t i = 0; i < a->record_count && a->scope == SCOPE_NAMED; i++) {
        struct dot dot = a->records[i].dot;
        if (dot_counter(dot) <= vclock_get(&shard->context.applied, dot_replica(dot))) continue;
        if (is_last_delete(a, &a->records[i])) conflict_delete_met(shard, a->records[i].key_hash);
        shard_log_add(shard, &a->records[i]);
    }
    if (a->scope == SCOPE_NAMED) return;
    /* the log has no records of these writes, so other nodes that pull them from here are compared by cells */
    VCLOCK_EACH(e, &a->context.applied)
        if (e->counter > vclock_get(&shard->context.applied, e->replica)) vclock_raise(&replication_of(shard)->forgotten, e->replica, e->counter);
    vclock_inherit(&replication_of(shard)->forgotten, shard->config.replicas);
}

enum status shard_refill_from_image(struct shard *shard, struct wire_reader *reader, void (*pause)(void *arg), void *arg) {
    shard_assert_held(shard);
    struct answer a = {.asked = &nothing};
    bool good = parse_answer(shard, reader, &a);
    if (good) refill_with_pauses(shard, &a.parsed, pause, arg);
    if (good) shard->hooks->merge_ends(shard);
    answer_fini(&a);
    return good ? STATUS_OK : STATUS_ERR_MALFORMED;
}

enum status shard_read_answer(struct shard *shard, struct wire_reader *reader, const struct shard_summary *asked, int64_t now_ms) {
    return shard_read_last_piece(shard, reader, asked, NULL, now_ms);
}

/* Takes the remembered deletes out of the records. */
static void learn_deletes(struct shard *shard, struct answer *a) {
    size_t kept = 0;
    for (const struct record *r = a->records; r && r < a->records + a->record_count; r++) {
        if (kind_of(r->field_hash) != KIND_LAST_DELETE) a->records[kept++] = *r;
        else if (dot_counter(r->dot) > vclock_get(&shard->context.applied, dot_replica(r->dot)))
            last_deletes_learn(shard, r->key_hash, r->dot, r->field_hash / (KIND_MASK + 1), true);
    }
    a->record_count = kept;
}

enum status answer_admit(struct shard *shard, const struct wire_reader *reader, struct answer *a, int64_t now_ms) {
    assert(!replication_of(shard)->unmerged);
    if (context_claims_our_future(shard, &a->context)) return STATUS_ERR_MALFORMED;
    enum status status = shard_judge_steps(shard, reader, &a->context);
    if (status != STATUS_OK) return status;
    count_answer(shard, a);
    drops_begin(shard, a->asked->context.applied.count);
    shard_observe(shard, a->clock, now_ms);
    lean_guess_prefixes(shard, &a->parsed);
    replication_of(shard)->deletes.source = (struct merge_source){reader->source != WIRE_STORED, &a->context.applied, a->clock};
    learn_deletes(shard, a);
    return STATUS_OK;
}

void answer_ends(struct shard *shard, int64_t now_ms) {
    replication_of(shard)->deletes.source = (struct merge_source){0};
    drops_end(shard, now_ms);
}

void answer_keys_end(struct shard *shard, const struct answer *a) {
    field_orders_fini(shard);
    remove_with_notes(shard);
    shard->hooks->merge_ends(shard);
    remainders_merge_ends(shard, &a->context);
}

void answer_merge_all(struct shard *shard, struct answer *a, int64_t now_ms) {
    answer_comes(shard, a);
    if (!a->is_joined) remove_unsent(shard, a);
    if (a->floors.at) floors_merge(shard, a->floors, &a->context.applied);
    if (a->gathered) gathered_move(a->gathered, shard);
    else add_parsed(shard, &a->parsed);
    add_ghosts(shard, a);
    answer_keys_end(shard, a);
    tables_trim(shard); /* room was made for keys that were removed before they came */
    log_answer(shard, a);
    shard_join_context(shard, &a->context);
    resets_join(shard, &a->parsed.resets);
    answer_ends(shard, now_ms);
}

static enum status merge(struct shard *shard, struct wire_reader *reader, struct answer a, int64_t now_ms) {
    shard_assert_held(shard);
    bool good = parse_answer(shard, reader, &a);
    if (good && a.gathered) gathered_add(a.gathered, &a.parsed);
    enum status status = good ? answer_admit(shard, reader, &a, now_ms) : STATUS_ERR_MALFORMED;
    if (status == STATUS_OK) answer_merge_all(shard, &a, now_ms);
    answer_fini(&a);
    return status;
}

enum status shard_read_last_piece(struct shard *shard, struct wire_reader *reader, const struct shard_summary *asked, struct shard *gathered,
                                  int64_t now_ms) {
    return merge(shard, reader, (struct answer){.asked = asked, .gathered = gathered}, now_ms);
}

enum status answer_merge_head(struct shard *shard, struct wire_reader *r, int64_t now_ms) {
    return merge(shard, r, (struct answer){.asked = &nothing, .is_joined = true}, now_ms);
}

/* ------------------------------------------------------------ one key at a time */

void answer_key_comes(struct shard *shard, const struct answer *part) {
    if (part->has_evicted) ghosts_come(shard, &part->parsed);
    for (size_t i = 0; i < part->record_count + part->base_count; i++) {
        const struct record *one = &part->records[i];
        if (one->cause == CAUSE_BASE && (part->has_evicted || !dot_counter(one->dot))) remainders_base_comes(shard, one->key_hash, one->dot);
        if (one->cause && one->cause != CAUSE_BASE) remainders_eviction_comes(shard, one->key_hash, &part->context);
    }
    if (part->asked->has_cells) remainders_cells_come_to(shard, part->key_hash);
    if (part->cause) remainders_evictions_come_to(shard, part->key_hash, &part->context, part->cause);
}

void answer_merge_key(struct shard *shard, struct answer *part) {
    struct key *sent = shard_key_by_hash(part->gathered, part->key_hash);
    bool is_here = shard_key_by_hash(shard, part->key_hash) || !key_is_whole(shard, part->key_hash);
    if (sent && part->has_evicted && !database_is_hidden(database_of(key_name(sent)))) key_each(part->gathered, sent, gathered_comes, shard);
    if (sent && (is_here || part->parsed.ghost_count)) key_each(part->gathered, sent, note_sent, part);
    sort_sent(part);
    if (is_here) remove_unsent_of(shard, part, &part->key_hash);
    if (sent) gathered_move_key(part->gathered, sent, part->key_hash, shard);
    add_ghosts(shard, part);
}

static bool removes_any(const struct removal *removal, const struct handle *here) {
    const struct element *e = here->element;
    bool any = false;
    for (uint32_t i = 0; i < e->sibling_count; i++) any = any || removal->gone(e->siblings[i].dot, removal->arg);
    for (uint32_t i = 0; i < e->increment_count; i++) any = any || removal->increment_gone(&e->increments[i], &(struct removal_place){here, removal->arg});
    return any;
}

bool answer_removes(struct answer *part, const struct handle *here, bool is_named, struct removal *out) {
    if (!is_named && part->scope == SCOPE_NAMED) return false;
    bool is_sent = is_named || part->scope == SCOPE_ALL || in_mask(here, part);
    *out = is_sent ? (struct removal){is_unsent, part, is_forgotten, NULL} : (struct removal){is_learned_late, part, is_forgotten_late, NULL};
    part->sent_count = part->entry_count = 0;
    if (!removes_any(out, here)) return false; /* whatever was sent */
    struct key *key = shard_key_by_hash(part->gathered, here->key_hash);
    struct handle sent;
    if (key && handle_find(part->gathered, key, here->key_hash, here->field_hash, here->field ? field_name(here->field) : IN_NO_RUN, &sent))
        note_sent(part->gathered, &sent, part);
    sort_sent(part);
    return removes_any(out, here);
}
