#include "sim/recount/storage.h"

#include "lattice/storage/field_order.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/inline_ttls.h"

struct recount {
    struct shard *shard;
    struct shard_facts *facts;
    const char *wrong; /* the first mistake that was found */
    uint64_t cells[SHARD_CELLS];
    uint64_t bytes, pieces, live, elements, counted_bytes, expiring, timed;
    uint64_t parts_live;           /* of the present key */
    uint64_t inline_terms, inline_timed, timed_fields, ends; /* of the present key; `ends` is a checksum */
    bool newest_seen[TYPE_AGES_MAX]; /* an element is as new as the cache says of its type */
};

static void must(struct recount *r, bool right, const char *wrong) {
    if (!right && !r->wrong) r->wrong = wrong;
}

static void add_piece(struct recount *r, size_t bytes) {
    r->bytes += bytes;
    r->pieces += bytes != 0;
}

static void add_table(struct recount *r, const struct table *t) {
    add_piece(r, t->slots ? table_end(t) * sizeof *t->slots : 0);
    add_piece(r, t->notes ? table_end(t) * sizeof *t->notes : 0);
    must(r, t->count || !t->slots, "a table is empty and still there");
}

static void add_packed(struct recount *r, const void *packed) {
    add_piece(r, packed_size(packed));
    must(r, !packed_empty(packed), "what is gone is still in its table");
    r->facts->packed++;
}

static void add_loose(struct recount *r, const struct element *e) {
    add_piece(r, e->sibling_count * sizeof *e->siblings);
    add_piece(r, e->increment_count * sizeof *e->increments);
    for (uint32_t i = 0; i < e->sibling_count; i++) add_piece(r, sibling_size(&e->siblings[i]));
}

static void check_increments(struct recount *r, const struct handle *handle) {
    const struct element *e = handle->element;
    for (uint32_t i = 0; i < e->increment_count; i++) {
        const struct increment *inc = &e->increments[i];
        struct dot dot = dot_make(inc->replica, inc->n);
        must(r, i == 0 || e->increments[i - 1].replica < inc->replica, "increments are not in order");
        must(r, !inc->n || context_has(&r->shard->context, dot), "an increment is here that the context lacks");
        r->facts->dead_increments += !increment_live(inc);
        r->facts->early_floors += inc->floor_n > inc->n;
    }
}

/* Checks the cache of newest.c: no element may be newer than it says. */
static void check_age(struct recount *r, const struct handle *handle) {
    struct type_ages *c = r->shard->type_ages;
    enum kind kind = kind_of(handle->field_hash);
    if (!ages_are_of(r->shard, handle->key_hash) || !kind_has_field(kind)) return;
    for (unsigned i = 0; i < TYPE_AGES_MAX; i++) {
        if (c->ages[i].kind != kind) continue;
        int order = age_compare(shard_age(r->shard, handle->element), c->ages[i].age);
        must(r, order <= 0, "something is newer than the newest of its type");
        if (order == 0) r->newest_seen[i] = true;
    }
}

static void check_inline_term(struct recount *r, const struct handle *handle) {
    struct handle found;
    bool is_found = handle_find(r->shard, handle->key, handle->key_hash, handle->field_hash, IN_NO_RUN, &found);
    must(r, is_found && handle_is_inline(&found) && found.ttl.host == handle->ttl.host, "an inline term is not found by its hash");
    r->inline_terms++;
    r->inline_timed += element_is_timed(handle->element);
    r->facts->inline_terms++;
}

static void count_end(struct recount *r, const struct handle *handle) {
    struct field_life life = field_life(r->shard, handle->key, field_name(handle->field));
    must(r, key_ttl_index(handle->key)->bound_ms <= life.end_ms, "a field ends before the bound of its TTL index");
    r->timed_fields += life_is_timed(&life);
    r->ends += life_is_timed(&life) ? life.field_hash ^ (uint64_t)life.end_ms : 0;
}

static void check_element(struct shard *shard, struct handle *handle, void *arg) {
    struct recount *r = arg;
    const struct element *e = handle->element;
    bool live = element_live(e);
    uint64_t hash = element_hash(e, shard->config.replicas, handle->key_hash, handle->field_hash);
    r->cells[cell_index(handle->key_hash, handle->field_hash)] += hash;
    must(r, handle_hash(shard, handle) == hash, "the hash that a long value keeps");
    r->elements += live;
    r->counted_bytes += field_counted_bytes(handle);
    r->parts_live += live && handle->field;
    r->facts->concurrent += e->sibling_count > 1;
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        must(r, i == 0 || e->siblings[i - 1].dot.v < e->siblings[i].dot.v, "siblings are not in order");
        must(r, context_has(&shard->context, e->siblings[i].dot), "a dot is here that the context lacks");
        if (!sibling_is_patchable(&e->siblings[i])) continue;
        const struct patchable *head = patchable_head(e->siblings[i].data);
        must(r, head->sum == patchable_sum(bytes_of(e->siblings[i].data, e->siblings[i].len)), "the sum of a long string's blocks");
        must(r, head->holders == 1, "a long string has another holder");
    }
    check_increments(r, handle);
    check_age(r, handle);
    if (kind_of(handle->field_hash) == KIND_FIELD && key_ttl_index(handle->key)) count_end(r, handle);
    if (handle_is_inline(handle)) check_inline_term(r, handle);
    else if (handle->field && is_in_run(handle->field)) r->facts->in_runs++;
    else if (handle->field && handle->loose) {
        add_piece(r, sizeof *handle->field + handle->field->name_len);
        must(r, e->sibling_count || e->increment_count, "a field is empty and still there");
        r->facts->loose++;
    } else if (handle->field && form_of(handle->key) == FORM_LOOSE) {
        add_packed(r, handle->field);
        must(r, !inline_has_slack(handle->field), "a host keeps a place for what is gone");
    }
    if (handle->loose) add_loose(r, handle->loose);
}

static void check_run(struct recount *r, struct ranked_run at) {
    const struct run *run = at.item;
    add_piece(r, run->bytes);
    must(r, run->live == at.weight, "the weight of a run");
    must(r, run_has(run, run->from) && run_has(run, run->count - 1u), "what is gone is still at the end of a run");
    must(r, run_rank(run, run_place(run, run->live / 2u)) == run->live / 2u, "the rank of an element in a run");
}

/* Checks that an order has each live element once, sorted. */
static void check_order(struct recount *r, const struct part *part) {
    const struct order_key key = order_key(r->shard, part->kind);
    struct order_walk walk = order_walk(part->order, 0);
    struct bytes before = {0};
    double last = 0;
    uint64_t count = 0;
    for (struct field *field; (field = order_next(&walk)); count++) {
        struct view view;
        const struct element *e = field_element(field, &view);
        if (is_in_run(field) && walk.at.start == count) check_run(r, walk.at);
        double now = order_number(&key, e);
        must(r, element_live(e), "what is dead is in an order");
        must(r, !count || last < now || (last == now && bytes_compare(before, field_name(field)) < 0), "elements are not in their order");
        last = now;
        before = field_name(field);
    }
    must(r, count == part->live, "the count of elements in an order");
    r->bytes += ranked_bytes(part->order, &r->pieces);
}

/* Checks that a small collection has all its elements, sorted. */
static void check_small(struct recount *r, const struct key *key) {
    enum kind kind = small_kind(key);
    const struct ranked *order = small_order(key);
    add_piece(r, small_size(key));
    must(r, small_has_elements(key) && order->count == small_count(key), "the count of elements in a small collection");
    must(r, !small_has_slack(key) && order->count + r->inline_terms == r->parts_live, "what is gone is still in a small collection");
    for (uint64_t i = 0; i < order->count && kind_has_order(kind); i++) {
        struct view view;
        const struct field *field = ranked_at(order, i);
        must(r, order_rank(r->shard, kind, order, field_element(field, &view), field_name(field)) == i, "elements of a small collection are not in their order");
    }
    r->facts->small++;
}

static bool uncount_end(const struct field *field, int64_t end_ms, void *arg) {
    struct recount *r = arg;
    r->ends -= field_hash(r->shard, field, KIND_FIELD) ^ (uint64_t)end_ms;
    return true;
}

static void check_ttl_index(struct recount *r, const struct key *key) {
    const struct ttl_index ttl_index = *key_ttl_index(key);
    int64_t next_ms = ttl_index_first_after(key, ttl_index.held_until_ms);
    ttl_index_each_after(key, INT64_MIN, uncount_end, r);
    *key_ttl_index(key) = ttl_index; /* a check must not tighten the bound */
    must(r, r->timed_fields == ttl_index.timed && !r->ends, "the TTL index of a hash");
    must(r, (ttl_index.next_ms ? ttl_index.next_ms : EXPIRY_NEVER) <= next_ms, "a field ends before its hash is scheduled");
    if (is_small(key)) {
        add_piece(r, sizeof ttl_index);
        must(r, r->inline_terms, "a small hash has a TTL index and no field TTLs");
    } else {
        must(r, pairs_count(&key_loose_ttl_index(key)->ends) == ttl_index.timed, "the ends in a TTL index");
        must(r, pairs_count(&key_loose_ttl_index(key)->index) == r->inline_terms, "the index of inline terms");
    }
}

static uint64_t check_part(struct recount *r, const struct part *part) {
    uint64_t live = part->kind == KIND_FIELD_TTL ? r->inline_terms : 0, timed = part->kind == KIND_FIELD_TTL ? r->inline_timed : 0;
    struct view view;
    struct part_walk walk = {.part = part};
    for (struct field *field; (field = part_next(&walk));) {
        live += element_live(field_element(field, &view));
        timed += element_is_timed(field_element(field, &view));
    }
    must(r, part->timed == timed, "the count of timed elements in a part");
    must(r, part->live == live, "the count of live elements in a part");
    must(r, !part_is_empty(part), "a part is empty and still there");
    add_piece(r, part_size(part->kind));
    if (kind_has_order(part->kind)) check_order(r, part);
    uint64_t ranked = 0;
    for (size_t at = 0; part_has_ranks(part) && ranked_field_next(part, &at, NULL);) ranked++;
    must(r, !part_has_ranks(part) || ranked == live, "the count of fields with a rank");
    add_table(r, &part->elements);
    return live;
}

static void check_key(struct recount *r, struct key *key) {
    struct shard *shard = r->shard;
    r->parts_live = r->inline_terms = r->inline_timed = r->timed_fields = r->ends = 0;
    key_each(shard, key, check_element, r);
    if (key_ttl_index(key)) check_ttl_index(r, key);
    r->live += key_live(key);
    r->timed += lifetime_end(key, VERDICT_LATEST) != EXPIRY_NEVER;
    struct type_ages ages = *shard->type_ages; /* they are being checked, so they must not change */
    bool has_ages = shard->has_ages;
    must(r, key_verdict(key) == lifetime_verdict(shard, key), "which expiry of a key counts");
    *shard->type_ages = ages;
    shard->has_ages = has_ages;
    if (form_of(key) != FORM_LOOSE) {
        bool expiring = form_of(key) & FORM_EXPIRY;
        must(r, is_small(key) || !packed_has_slack(key), "a packed key keeps a place for what is gone");
        if (is_small(key)) check_small(r, key);
        else add_packed(r, key);
        r->expiring += expiring;
        r->facts->leftovers += expiring && !key_live(key);
        return;
    }
    must(r, key->string.sibling_count || key->string.increment_count || key->expiry.sibling_count || key->parts,
         "a key is empty and still there");
    add_piece(r, sizeof *key + key->name_len);
    uint64_t live = 0, types = element_live(&key->string);
    for (const struct part *part = key->parts; part; part = part->next) {
        live += check_part(r, part);
        must(r, !part->tally || tally_is_right(shard, key, part), "the tally of a large collection");
        types += part_live(part);
    }
    must(r, live == r->parts_live, "the count of live elements at a key");
    r->expiring += key->expiry.sibling_count > 0;
    r->facts->leftovers += key->expiry.sibling_count && !key_live(key);
    r->facts->mixed_types += types > 1;
    r->facts->loose++;
}

static void check_type_ages(struct recount *r) {
    const struct type_ages *c = r->shard->type_ages;
    static const struct age nothing;
    for (unsigned i = 0; r->shard->has_ages && i < TYPE_AGES_MAX; i++)
        must(r, !c->ages[i].known || r->newest_seen[i] || age_compare(c->ages[i].age, nothing) == 0, "the newest of a type");
}

static void check_context(struct recount *r) {
    const struct context *c = &r->shard->context;
    r->facts->early_dots += c->extra_count;
    for (uint32_t i = 0; i < c->extra_count; i++) {
        uint64_t counter = dot_counter(c->extra[i]);
        uint32_t replica = dot_replica(c->extra[i]);
        must(r, i == 0 || c->extra[i - 1].v < c->extra[i].v, "dots of the context are not in order");
        must(r, counter > vclock_get(&c->applied, replica) && counter > vclock_get(&c->prefix, replica),
             "the context lists a dot that its vectors cover");
    }
}

static void count_ghosts(struct recount *r) {
    struct ghost ghost;
    uint64_t timed = 0;
    for (struct ghost_walk w = ghosts_all(); ghosts_next(r->shard, &w, &ghost);) {
        r->cells[cell_index(ghost.key_hash, ghost.field_hash)] += ghost.hash;
        timed += ghost.field_hash == KIND_EXPIRY;
        must(r, context_has(&r->shard->context, ghost.dot), "a ghost is here that the context lacks");
        const struct key *key = shard_key_by_hash(r->shard, ghost.key_hash);
        must(r, !key || !key_live(key) || key_is_partial(r->shard, ghost.key_hash), "a key has ghosts and does not look partial");
        r->facts->ghosts++;
    }
    must(r, timed == r->shard->ghosts.timed, "the count of evicted expiries");
}

static void check_base(struct recount *r, const struct base *base) {
    uint64_t live = r->live, timed = r->timed;
    struct key *key;
    for (size_t at = 0; (key = table_next(&base->keys, &at));) {
        check_key(r, key);
        must(r, database_of(key_name(key)) == base->database, "a key is in the table of another database");
    }
    add_table(r, &base->keys);
    must(r, r->live - live == base->live, "the count of keys in a database");
    must(r, r->timed - timed == base->timed, "the count of keys that expire in a database");
}

static void add_unfreed(struct recount *r, const struct field *field) {
    add_piece(r, form_of(field) == FORM_LOOSE ? sizeof *field + field->name_len : packed_size(field));
    if (form_of(field) != FORM_LOOSE) return;
    add_piece(r, field->element.sibling_count * sizeof *field->element.siblings);
    for (uint32_t i = 0; i < field->element.sibling_count; i++) add_piece(r, field->element.siblings[i].len);
}

static void count_unfreed(struct recount *r) {
    for (const struct part *part = r->shard->lazy_free.first; part; part = part->next) {
        size_t at = part == r->shard->lazy_free.first ? r->shard->lazy_free.at : 0;
        for (const struct field *field; (field = table_next(&part->elements, &at));) add_unfreed(r, field);
        for (uint64_t rank = 0; kind_has_runs(part->kind) && rank < part->order->count;) {
            struct ranked_run one = ranked_run_at(part->order, rank);
            if (form_of(one.item) == FORM_RUN) add_piece(r, ((const struct run *)one.item)->bytes);
            rank += one.weight;
        }
        if (kind_has_order(part->kind)) r->bytes += ranked_bytes(part->order, &r->pieces);
        add_piece(r, part->elements.slots ? table_end(&part->elements) * sizeof *part->elements.slots : 0);
        add_piece(r, part->elements.notes ? table_end(&part->elements) * sizeof *part->elements.notes : 0);
        add_piece(r, part_size(part->kind));
    }
}

const char *keys_recount(struct shard *shard, struct shard_facts *facts) {
    struct recount r = {.shard = shard, .facts = facts};
    struct key *key;
    for (size_t at = 0; (key = table_next(&shard->keys, &at));) check_key(&r, key);
    add_table(&r, &shard->keys);
    for (const struct base *base = shard->bases; base; base = base->next) check_base(&r, base);
    count_ghosts(&r);
    count_unfreed(&r);
    must(&r, memcmp(r.cells, shard_cells(shard), sizeof r.cells) == 0, "the sum of a cell");
    must(&r, r.live == shard->live, "the count of keys");
    must(&r, r.counted_bytes == shard->counted_bytes, "the bytes of fields with increments");
    must(&r, r.elements == shard->elements, "the count of elements");
    must(&r, r.expiring == shard->expiring, "the count of keys with an expiry");
    must(&r, r.timed == shard->timed, "the count of keys that expire");
    must(&r, r.bytes == shard->account.bytes, "the account's bytes");
    must(&r, r.pieces == shard->account.pieces, "the account's pieces");
    check_type_ages(&r);
    check_context(&r);
    return r.wrong;
}
