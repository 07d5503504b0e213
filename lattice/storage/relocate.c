/* Each allocation has one pointer to it, with three exceptions. A tally is also in the list of its shard. A live field of an ordered type is in its part's table and in the order, so
 * it moves when the order is walked. The bytes of a patchable string may have other holders, and are not moved then. */
#include "lattice/storage/relocate.h"

#include "lattice/storage/state.h"

static void move_value(struct relocator *r, struct sibling *s) {
    if (!sibling_is_patchable(s))
        s->data = relocate(r, s->data);
    else if (patchable_head(s->data)->holders == 1)
        s->data = (uint8_t *)relocate(r, patchable_head(s->data)) + sizeof(struct patchable);
}

static void move_element(struct relocator *r, struct element *e) {
    e->siblings = relocate(r, e->siblings);
    e->increments = relocate(r, e->increments);
    for (uint32_t i = 0; i < e->sibling_count; i++) move_value(r, &e->siblings[i]);
}

static struct field *move_field(struct relocator *r, struct field *field) {
    if (form_of(field) == FORM_LOOSE) move_element(r, &field->element);
    return relocate(r, field);
}

struct owner {
    const struct shard *shard;
    struct part *part;
};

static void *move_in_table(struct relocator *r, void *field, void *arg) {
    const struct owner *o = arg;
    if (!kind_has_order(o->part->kind) || !field_live(field)) return move_field(r, field);
    r->left--;
    return field;
}

static void *move_in_order(struct relocator *r, void *item, void *arg) {
    const struct owner *o = arg;
    if (form_of(item) == FORM_RUN) return relocate(r, item);
    struct field *fresh = move_field(r, item);
    if (fresh != item) table_replace(&o->part->elements, field_hash(o->shard, fresh, o->part->kind), item, fresh);
    return fresh;
}

enum stage { IN_TABLE, IN_ORDER, IN_INDEX };

static bool move_ttl_index(struct relocator *r, struct loose_ttl_index *ttl_index, struct key_cursor *c) {
    if (c->stage == IN_ORDER) {
        if (!relocate_ranked(r, &ttl_index->ends.blocks, &c->at, relocate_plain, NULL)) return false;
        c->stage = IN_INDEX;
        c->at = 0;
    }
    return relocate_ranked(r, &ttl_index->index.blocks, &c->at, relocate_plain, NULL);
}

static bool move_part(struct relocator *r, struct owner o, struct key_cursor *c) {
    if (c->stage == IN_TABLE) {
        if (!relocate_table(r, &o.part->elements, &c->at, move_in_table, &o)) return false;
        c->stage = IN_ORDER;
        c->at = 0;
    }
    if (o.part->kind == KIND_FIELD_TTL) return move_ttl_index(r, part_ttl_index(o.part), c);
    return !kind_has_order(o.part->kind) || relocate_ranked(r, o.part->order, &c->at, move_in_order, &o);
}

static void move_parts(const struct shard *shard, const struct key *key, struct relocator *r, struct key_cursor *c) {
    for (struct part *part = key->parts; part && !c->is_open; part = part->next) {
        if (part->kind < c->kind) continue;
        if (part->kind > c->kind) *c = (struct key_cursor){.key_hash = key->hash, .kind = part->kind};
        c->is_open = !move_part(r, (struct owner){shard, part}, c);
    }
}

static struct tally *move_tally(struct relocator *r, struct tally *old) {
    struct tally *tally = relocate(r, old);
    tally->writers = relocate(r, tally->writers);
    *tally->from = tally;
    if (tally->next) tally->next->from = &tally->next;
    return tally;
}

struct key *key_relocate(struct shard *shard, struct key *key, struct relocator *r, struct key_cursor *rest) {
    assert(!rest->is_open);
    void *moved = relocate(r, key);
    if (small_has_ttl_index(moved)) small_set_ttl_index(&moved, relocate(r, small_ttl_index(moved)), &shard->account);
    key = moved;
    if (form_of(key) != FORM_LOOSE) return key;
    move_element(r, &key->string);
    move_element(r, &key->expiry);
    for (struct part **at = &key->parts; *at; at = &(*at)->next) {
        *at = relocate(r, *at);
        if ((*at)->tally) (*at)->tally = move_tally(r, (*at)->tally);
    }
    *rest = (struct key_cursor){.key_hash = key->hash};
    move_parts(shard, key, r, rest);
    return key;
}

void key_relocate_rest(struct shard *shard, struct relocator *r, struct key_cursor *rest) {
    const struct key *key = shard_key_by_hash(shard, rest->key_hash);
    rest->is_open = false;
    if (key && form_of(key) == FORM_LOOSE) move_parts(shard, key, r, rest);
}

struct sorted *evicted_list(struct shard *shard, unsigned index) {
    struct sorted *overflows = &shard->ghosts.overflows;
    struct sorted *lists[] = {&shard->ghosts.strings, &shard->ghosts.others, &shard->ghosts.partial, overflows};
    unsigned count = sizeof lists / sizeof(struct sorted *);
    struct ghost_overflow *one;
    if (index < count) return lists[index];
    for (struct sorted_at at = {0}; (one = sorted_next(overflows, &at)); at.at++)
        if (count++ == index) return &one->fields;
    return NULL;
}
