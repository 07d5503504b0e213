#include "lattice/cache/revival.h"

#include <stdlib.h>

#include "core/order.h"
#include "lattice/cache/lacked.h"
#include "lattice/cache/revival_copy.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"
#include "lattice/values/score.h"

#define FIELDS_MOST 8U /* a key that is begun anew each second would else keep all its copies */
#define LONG_AGO_MS 1
enum { COPY = 'c', REVIVED = 'r', REMOVED = 'x', DELETED = 'd' };

struct revival {
    uint64_t id; /* of a copy: the clock at which it was made */
    uint64_t key_hash;
    struct buf copy, plan, removed;
};

/* ------------------------------------------------------------ the hidden hash */

struct hidden_name {
    uint8_t text[DATABASE_HEAD_BYTES + sizeof(uint64_t)];
};

static struct key_ref hidden_ref(const struct shard *shard, uint64_t key_hash, struct hidden_name *name) {
    return shard_ref(shard, database_store(DATABASE_EXPIRED, bytes_of(&(uint64_t){htobe64(key_hash)}, sizeof key_hash), name->text));
}

static struct key *hidden_key(const struct shard *shard, uint64_t key_hash) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_EXPIRED) : NULL;
    struct hidden_name name;
    struct key *key = base && base->keys.count ? shard_key_by_ref(shard, hidden_ref(shard, key_hash, &name)) : NULL;
    return key && key_live(key) ? key : NULL;
}

static uint64_t word_at(const uint8_t *at) {
    uint64_t word;
    memcpy(&word, at, sizeof word);
    return be64toh(word);
}

static uint64_t id_of(struct bytes field) { return field.len == 1 + sizeof(uint64_t) ? word_at(field.data + 1) : 0; }

static bool has_copy(struct bytes field) { return field.data[0] == COPY || field.data[0] == REVIVED; }

/* Adds a value beside those of other nodes, and leaves the increments alone. */
static void write_beside(struct shard *shard, struct key_ref ref, const struct copied *c, int64_t now_ms) {
    struct handle handle;
    uint64_t n = next_dot(shard, now_ms);
    handle_make(shard, ref, shard_key_by_ref(shard, ref), c->field_hash, c->name, &handle);
    bool was_live = handle.key && key_live(handle.key);
    handle_begin_change(shard, &handle);
    handle_drop_if(shard, &handle, dot_is_own, shard);
    handle_add(shard, &handle, dot_make(self_of(shard), n), c->clock, c->value);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, c->field_hash, c->name);
    handle_settle(shard, &handle, was_live);
}

static void write_hidden(struct shard *shard, uint64_t key_hash, uint8_t what, uint64_t id, struct bytes value, int64_t now_ms) {
    struct hidden_name name;
    struct key_ref ref = hidden_ref(shard, key_hash, &name);
    uint8_t text[1 + sizeof id] = {what};
    memcpy(text + 1, &(uint64_t){htobe64(id)}, sizeof id);
    struct copied c = {.clock = shard->clock, .name = bytes_of(text, id ? sizeof text : 1), .value = value};
    c.field_hash = shard_field_hash(shard, KIND_FIELD, c.name);
    write_beside(shard, ref, &c, now_ms);
    key_write_expiry(shard, ref, LONG_AGO_MS, now_ms);
}

/* What the hidden hash says. */
struct facts {
    uint64_t id; /* the copy that is asked for */
    bool has_it, is_revived;
    uint64_t oldest, second, newest, newest_revived; /* ids of copies */
    int64_t deleted_ms;
    struct buf *removed; /* gets a struct removed_field for each; may be NULL */
};

struct removed_field {
    uint64_t field_hash, id;
};

static void read_fact(struct shard *shard, struct handle *handle, void *arg) {
    struct facts *f = arg;
    const struct element *e = handle->element;
    struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
    uint64_t id = id_of(name);
    (void)shard;
    if (!name.len || !e->sibling_count) return;
    f->has_it |= name.data[0] == COPY && id == f->id;
    f->is_revived |= name.data[0] == REVIVED && id == f->id;
    if (name.data[0] == REVIVED && id > f->newest_revived) f->newest_revived = id;
    if (id > f->newest) f->newest = id;
    if (id && id != f->oldest && id < f->second) f->second = id < f->oldest ? f->oldest : id;
    if (id && id < f->oldest) f->oldest = id;
    for (const struct sibling *s = e->siblings; s < e->siblings + e->sibling_count; s++)
        for (size_t at = 0; !has_copy(name) && at + sizeof id <= s->len; at += sizeof id) {
            uint64_t word = word_at(s->data + at);
            if (name.data[0] == DELETED && (int64_t)word > f->deleted_ms) f->deleted_ms = (int64_t)word;
            if (name.data[0] == REMOVED && f->removed) buf_put(f->removed, &(struct removed_field){word, id}, sizeof(struct removed_field));
        }
}

static struct facts facts_of(struct shard *shard, uint64_t key_hash, uint64_t id, struct buf *removed) {
    struct facts f = {.id = id, .oldest = UINT64_MAX, .second = UINT64_MAX, .removed = removed};
    struct key *key = hidden_key(shard, key_hash);
    if (key) key_each_live(shard, key, read_fact, &f);
    return f;
}

enum revival_state revival_state_of(struct shard *shard, uint64_t key_hash) {
    struct facts f = facts_of(shard, key_hash, 0, NULL);
    return clock_ms(f.newest_revived) > f.deleted_ms ? REVIVAL_DONE : clock_ms(f.newest) > f.deleted_ms ? REVIVAL_POSSIBLE : REVIVAL_NONE;
}

/* ------------------------------------------------------------ writes of clients */

struct dropping {
    uint64_t id;
    int64_t now_ms;
};

static void drop_if_of(struct shard *shard, struct handle *handle, void *arg) {
    const struct dropping *d = arg;
    if (handle->field && id_of(field_name(handle->field)) == d->id) remove_element(shard, handle, field_name(handle->field), d->now_ms);
}

/* The oldest copy stays, since it has what nodes beyond a partition know. */
static void make_room(struct shard *shard, uint64_t hash, int64_t now_ms) {
    struct key *key = hidden_key(shard, hash);
    if (!key || key_live_elements(key) < FIELDS_MOST) return;
    key_each_live(shard, key, drop_if_of, &(struct dropping){facts_of(shard, hash, 0, NULL).second, now_ms});
    key_settle(shard, key, key_hash(shard, key), true);
}

static bool may_be_prolonged(const struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms) {
    const struct held_keys *held = &cache_of(shard)->held;
    if (!held->has_members || shard_level(shard) < LEVEL_FAR_LINKS) return false;
    const struct held_key *one = held_find(shard, key_hash);
    int64_t end_ms = expiry_due(shard, key, key_hash, NULL);
    return end_ms > EXPIRY_OF_ORPHAN && (one ? !held_is_confirmed(held, one->ticket) : end_ms <= now_ms);
}

bool revival_needs_spilled(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    return shard_is_spilled(shard, key_hash) && !lacked_element(shard, key_hash, KIND_STRING) &&
           may_be_prolonged(shard, shard_key_by_hash(shard, key_hash), key_hash, now_ms);
}

static void write_copy(struct shard *shard, struct key *key, uint64_t key_hash, const struct copy_head *head, int64_t now_ms) {
    struct buf copy = {0};
    if (!copy_make(shard, key, key_hash, head, &copy)) return;
    make_room(shard, key_hash, now_ms);
    int64_t at_ms = clock_ms(shard->clock) > now_ms ? clock_ms(shard->clock) : now_ms;
    struct position_writer writer = next_position_writer(shard); /* so that copies of one millisecond differ */
    write_hidden(shard, key_hash, COPY, (uint64_t)at_ms << 16 | (writer.id & UINT16_MAX), buf_bytes(&copy), now_ms);
    buf_fini(&copy);
}

void revival_key_begins(struct shard *shard, struct key_ref ref, struct key *key, enum key_type type, int64_t now_ms) {
    if (type == KEY_NONE || !may_be_prolonged(shard, key, ref.hash, now_ms)) return;
    struct copy_head head = {ref.name, type_shown(type_kind(type)), expiry_due(shard, key, ref.hash, NULL), now_ms, false};
    write_copy(shard, key, ref.hash, &head, now_ms);
}

bool revival_part_ends(struct shard *shard, struct key *key, uint64_t key_hash, int64_t end_ms, int64_t now_ms) {
    if (!revival_state_of(shard, key_hash)) return false;
    write_copy(shard, key, key_hash, &(struct copy_head){key_name(key), key_type(shard, key), end_ms, key_begun_ms(key), true}, now_ms);
    return true;
}

void revival_key_deleted(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    if (!shard->bases) return;
    struct facts f = facts_of(shard, key_hash, 0, NULL);
    if (clock_ms(f.newest) <= f.deleted_ms) return;
    uint64_t text = htobe64((uint64_t)(clock_ms(f.newest) > now_ms ? clock_ms(f.newest) : now_ms));
    write_hidden(shard, key_hash, DELETED, 0, bytes_of(&text, sizeof text), now_ms);
}

/* --------------------------------------------------------------------- merges */

void revival_comes(struct shard *shard, const struct arrival *a) {
    struct bytes name = database_shown(a->key.name);
    if (name.len != sizeof(uint64_t) || !a->field.len) return;
    for (const struct payload *value = a->values; value && value < a->values + a->count; value++) {
        struct revival one = {.id = id_of(a->field), .key_hash = word_at(name.data)};
        if (context_has(&shard->context, value->dot)) continue;
        if (has_copy(a->field))
            copy_compare(shard, one.key_hash, value->value, clock_ms(facts_of(shard, one.key_hash, 0, NULL).newest), &one.plan,
                         &one.removed);
        if (hidden_key(shard, one.key_hash)) buf_fini(&one.removed); /* they may have gone with another copy */
        if (one.plan.len) buf_put_bytes(&one.copy, value->value);
        if (a->field.data[0] != COPY || one.plan.len || one.removed.len) *MORE(&cache_of(shard)->revivals, item) = one;
    }
}

/* ------------------------------------------------------------------- reviving */

static struct bytes sum_of(const struct copied *c, struct bytes other, struct scratch *scratch) {
    __int128 a, b;
    if (kind_of(c->field_hash) == KIND_SCORED) return score_pack(score_unpack(c->value) + score_unpack(other), scratch->text);
    if (fixed_parse(c->value, &a) != STATUS_OK || fixed_parse(other, &b) != STATUS_OK) return c->value;
    return bytes_of(scratch->text, fixed_print(fixed_add(a, b), scratch->text));
}

static void revive_element(struct shard *shard, struct key_ref ref, struct copied c, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    struct scratch scratch;
    struct handle handle;
    struct buf term = {0};
    bool found = key && handle_find(shard, key, ref.hash, c.field_hash, c.name, &handle);
    const struct sibling *newest = found ? element_newest(handle.element, shard->config.replicas) : NULL;
    if (lacked_element(shard, ref.hash, c.field_hash) || c.end_ms <= now_ms) return;
    if (newest && clock_of(newest->clock) >= c.clock) return;
    /* A revived value has no increments that began after its clock, so none counts twice. */
    if (newest && clock_of(newest->clock) < c.adds_from) c.value = sum_of(&c, bytes_of(newest->data, newest->len), &scratch);
    if (kind_of(c.field_hash) != KIND_NOTE) c.clock |= MARK_REVIVED;
    write_beside(shard, ref, &c, now_ms);
    if (c.end_ms == EXPIRY_NEVER || kind_of(c.field_hash) != KIND_FIELD) return;
    term_text(shard, shard_key_by_ref(shard, ref), c.name, TERM_GIVEN, c.end_ms, &term);
    field_write_term(shard, ref, c.name, TERM_GIVEN, buf_bytes(&term), false, now_ms);
    buf_fini(&term);
}

/* False if the merge has also brought the key's end, or another type. */
static bool goes_on(const struct shard *shard, struct key_ref ref, const struct copy_head *head) {
    const struct key *key = shard_key_by_ref(shard, ref);
    if (revoked_find(shard, ref.hash) || (key && key_live(key) && key_type(shard, key) != head->type)) return false;
    return (key && key_has_expiry(key)) || !key_is_whole(shard, ref.hash);
}

/* Notes go last, since they take only earlier writes along (note.h). */
static void revive(struct shard *shard, const struct revival *one, int64_t now_ms) {
    struct facts f = facts_of(shard, one->key_hash, one->id, NULL);
    struct copy_head head;
    struct wire_reader r;
    struct copied c;
    if (f.newest && one->removed.len) write_hidden(shard, one->key_hash, REMOVED, one->id, buf_bytes(&one->removed), now_ms);
    if (!one->plan.len || !f.has_it || f.is_revived || !plan_open(shard, buf_bytes(&one->plan), &r, &head)) return;
    struct key_ref ref = {head.key, one->key_hash};
    if (head.end_ms > f.deleted_ms && goes_on(shard, ref, &head)) {
        write_hidden(shard, ref.hash, REVIVED, one->id, buf_bytes(&one->copy), now_ms);
        for (int notes = 0; notes < 2; notes++)
            for (struct wire_reader pass = r; plan_next(&pass, &c);)
                if ((kind_of(c.field_hash) == KIND_NOTE) == notes) revive_element(shard, ref, c, now_ms);
        if (shard_key_by_ref(shard, ref)) key_note_partial(shard, ref.hash);
    }
    wire_close(&r);
}

struct undoing {
    struct buf removed;
    int64_t deleted_ms, now_ms;
};

static bool is_void(const struct undoing *u, uint64_t field_hash, uint64_t clock) {
    size_t count = u->removed.len / sizeof(struct removed_field);
    const struct removed_field *one = count ? bsearch(&field_hash, u->removed.data, count, sizeof *one, order_u64) : NULL;
    return marks_of(clock) == MARK_REVIVED && (clock_ms(clock) <= u->deleted_ms || (one && clock_ms(clock) < clock_ms(one->id)));
}

/* Beside a newer value, a revived one does not show. */
static void remove_if_void(struct shard *shard, struct handle *handle, void *arg) {
    const struct undoing *u = arg;
    const struct element *e = handle->element;
    if (!handle->field || kind_is_remark(kind_of(handle->field_hash)) || !e->sibling_count) return;
    if (!is_void(u, handle->field_hash, element_newest(e, shard->config.replicas)->clock)) return;
    struct bytes name = field_name(handle->field);
    uint64_t n = next_dot(shard, u->now_ms);
    handle_begin_change(shard, handle);
    handle_drop_if(shard, handle, see_and_remove, (const void *)&shard);
    handle_end_change(shard, handle);
    log_mutation(shard, n, handle->key_hash, handle->field_hash, name);
}

static void undo(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    struct undoing u = {.now_ms = now_ms};
    struct facts f = facts_of(shard, key_hash, 0, &u.removed);
    struct key *key = shard_key_by_hash(shard, key_hash);
    u.deleted_ms = f.deleted_ms;
    if (u.removed.len) qsort(u.removed.data, u.removed.len / sizeof(struct removed_field), sizeof(struct removed_field), order_u64);
    if (f.newest_revived && (u.deleted_ms || u.removed.len) && key && key_live(key)) {
        key_each_live(shard, key, remove_if_void, &u);
        key_settle(shard, key, key_hash, true);
    }
    buf_fini(&u.removed);
}

void revival_write(struct shard *shard, int64_t now_ms) {
    struct revivals *all = &cache_of(shard)->revivals;
    if (!all->item_count) return;
    qsort(all->items, all->item_count, sizeof *all->items, order_u64);
    for (const struct revival *one = all->items; one < all->items + all->item_count; one++) {
        revive(shard, one, now_ms);
        undo(shard, one->key_hash, now_ms);
        struct key *key = shard_key_by_hash(shard, one->key_hash);
        if (key && key_live(key)) key_renew_verdict(shard, key, one->key_hash);
    }
    revival_fini(shard);
}

void revival_fini(struct shard *shard) {
    struct revivals *all = &cache_of(shard)->revivals;
    for (size_t i = 0; i < all->item_count; i++) {
        buf_fini(&all->items[i].copy);
        buf_fini(&all->items[i].plan);
        buf_fini(&all->items[i].removed);
    }
    mem_free(all->items);
    *all = (struct revivals){0};
}
