#include "lattice/cache/revival.h"

#include <stdlib.h>

#include "core/order.h"
#include "lattice/cache/lacked.h"
#include "lattice/cache/revival_copy.h"
#include "lattice/cache/spill.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"
#include "lattice/values/score.h"

#define FIELDS_MOST 8U     /* a key that is begun anew each second would else keep all its copies */
#define REMOVALS_MOST 256U /* each one writes the whole list again */
#define PLANS_SEARCHED 1024U
#define READ_BYTES_MOST (64U << 10) /* no further plan waits beyond this, since an SSD may hang */
#define READ_MS 2000
#define CLOCKS_DIFFER_MS 2000
#define LONG_AGO_MS 1
enum { COPY = 'c', REVIVED = 'r', REMOVED = 'x', DELETED = 'd', FIELDS = 'f', QUESTION = 'q' };

struct revival {
    uint64_t id; /* of a copy: the clock at which it was made */
    struct copy_source of;
    struct buf copy;
    struct buf asked; /* the question of another node */
    struct comparison found;
    bool has_waited; /* for the SSD */
};

static void revival_drop(struct revival *one) {
    buf_fini(&one->copy);
    buf_fini(&one->asked);
    buf_fini(&one->found.plan);
    buf_fini(&one->found.removed);
    buf_fini(&one->found.question);
}

/* ------------------------------------------------------------ the hidden hash */

struct hidden_name {
    uint8_t text[DATABASE_HEAD_BYTES + sizeof(struct copy_source)];
};

static struct copy_source whole(uint64_t key_hash) { return (struct copy_source){key_hash, 0}; }

static struct key_ref hidden_ref(const struct shard *shard, struct copy_source of, struct hidden_name *name) {
    uint64_t words[] = {htobe64(of.key_hash), htobe64(of.field_hash)};
    return shard_ref(shard, database_store(DATABASE_EXPIRED, bytes_of(words, of.field_hash ? sizeof words : sizeof *words), name->text));
}

uint64_t revival_hidden_hash(const struct shard *shard, uint64_t key_hash, struct bytes field) {
    struct copy_source of = {key_hash, field.data ? shard_field_hash(shard, KIND_FIELD, field) : 0};
    struct hidden_name name;
    return hidden_ref(shard, of, &name).hash;
}

static struct key *hidden_key(const struct shard *shard, struct copy_source of) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_EXPIRED) : NULL;
    struct hidden_name name;
    struct key *key = base && base->keys.count ? shard_key_by_ref(shard, hidden_ref(shard, of, &name)) : NULL;
    return key && key_live(key) ? key : NULL;
}

static int64_t hidden_end_ms(const struct shard *shard, struct copy_source of) {
    const struct key *key = hidden_key(shard, of);
    struct view view;
    return key && key_has_expiry(key) ? expiry_latest(key_expiry_element(key, &view)) : LONG_AGO_MS;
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
    handle_end_change(shard, &handle); /* a small key that the new value unpacks counts its elements anew */
    handle_begin_change(shard, &handle);
    handle_add(shard, &handle, dot_make(self_of(shard), n), c->clock, c->value);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, c->field_hash, c->name);
    handle_settle(shard, &handle, was_live);
}

/* A copy of a key that is kept for a gone member gets an old timestamp, so that held_is_spared keeps the copy too. */
static void write_hidden(struct shard *shard, struct copy_source of, uint8_t what, uint64_t id, struct bytes value, int64_t now_ms) {
    struct hidden_name name;
    struct key_ref ref = hidden_ref(shard, of, &name);
    uint8_t text[1 + sizeof id] = {what};
    memcpy(text + 1, &(uint64_t){htobe64(id)}, sizeof id);
    struct copied c = {.clock = shard->clock, .name = bytes_of(text, id ? sizeof text : 1), .value = value};
    c.field_hash = shard_field_hash(shard, KIND_FIELD, c.name);
    if ((what == COPY || what == FIELDS) && held_is_spared(shard, of.key_hash)) c.clock = (uint64_t)(LONG_AGO_MS + 1) << 16;
    write_beside(shard, ref, &c, now_ms);
    key_write_expiry(shard, ref, hidden_end_ms(shard, of), now_ms);
}

static void write_time(struct shard *shard, struct copy_source of, uint8_t what, int64_t at_ms, int64_t now_ms) {
    write_hidden(shard, of, what, 0, bytes_of(&(uint64_t){htobe64((uint64_t)at_ms)}, sizeof at_ms), now_ms);
}

/* What the hidden hash says. */
struct facts {
    uint64_t id; /* the copy that is asked for */
    bool has_it, is_revived;
    uint64_t oldest, second, newest, newest_revived; /* ids of copies */
    int64_t deleted_ms, fields_ms;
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
    if (name.data[0] == QUESTION) return; /* it may arrive before its copy, and must not count as an earlier one */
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
            if (name.data[0] == FIELDS && (int64_t)word > f->fields_ms) f->fields_ms = (int64_t)word;
            if (name.data[0] == REMOVED && f->removed) buf_put(f->removed, &(struct removed_field){word, id}, sizeof(struct removed_field));
        }
}

static struct facts facts_of(struct shard *shard, struct copy_source of, uint64_t id, struct buf *removed) {
    struct facts f = {.id = id, .oldest = UINT64_MAX, .second = UINT64_MAX, .removed = removed};
    struct key *key = hidden_key(shard, of), *outer = key && of.field_hash ? hidden_key(shard, whole(of.key_hash)) : NULL;
    struct facts of_key = {0};
    if (outer) key_each_live(shard, outer, read_fact, &of_key);
    f.deleted_ms = of_key.deleted_ms;
    if (key) key_each_live(shard, key, read_fact, &f);
    return f;
}

enum revival_state revival_state_of(struct shard *shard, uint64_t key_hash) {
    struct facts f = facts_of(shard, whole(key_hash), 0, NULL);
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
static void make_room(struct shard *shard, struct copy_source of, int64_t now_ms) {
    struct key *key = hidden_key(shard, of);
    if (!key || key_live_elements(key) < FIELDS_MOST) return;
    key_each_live(shard, key, drop_if_of, &(struct dropping){facts_of(shard, of, 0, NULL).second, now_ms});
    key_settle(shard, key, key_hash(shard, key), true);
}

static bool makes_copies(const struct shard *shard) { return cache_of(shard)->held.has_members && shard_level(shard) >= LEVEL_FAR_LINKS; }

static bool may_be_prolonged(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms) {
    const struct held_keys *held = &cache_of(shard)->held;
    if (!makes_copies(shard)) return false;
    const struct held_key *one = held_find(shard, key_hash);
    int64_t end_ms = expiry_due(shard, key, key_hash, NULL);
    return end_ms > EXPIRY_OF_ORPHAN && (one ? !held_is_confirmed(held, one->ticket) || held_is_spared(shard, key_hash) : end_ms <= now_ms);
}

bool revival_needs_values(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    return shard_has_ghosts(shard, key_hash) && may_be_prolonged(shard, shard_key_by_hash(shard, key_hash), key_hash, now_ms);
}

static void write_copy(struct shard *shard, struct key *key, struct copy_source of, const struct copy_head *head, int64_t now_ms) {
    struct buf copy = {0};
    if (!copy_make(shard, key, of, head, &copy)) return;
    make_room(shard, of, now_ms);
    int64_t at_ms = clock_ms(shard->clock) > now_ms ? clock_ms(shard->clock) : now_ms;
    int64_t newest_ms = clock_ms(facts_of(shard, of, 0, NULL).newest);
    if (at_ms <= newest_ms) at_ms = newest_ms + 1;               /* a clock that is ahead stands still */
    struct position_writer writer = next_position_writer(shard); /* so that copies of one millisecond differ */
    if (of.field_hash) write_time(shard, whole(of.key_hash), FIELDS, at_ms, now_ms);
    write_hidden(shard, of, COPY, (uint64_t)at_ms << 16 | (writer.id & UINT16_MAX), buf_bytes(&copy), now_ms);
    buf_fini(&copy);
}

/* The note of a string names the writer of its value, so a revived one would have lost its tags. */
static bool is_noted_string(const struct shard *shard, const struct key *key, uint64_t key_hash, enum key_type type) {
    return type == KEY_STRING && ((key && key_has_notes(key)) || key_lacks_notes(shard, key_hash));
}

void revival_key_begins(struct shard *shard, struct key_ref ref, struct key *key, enum key_type type, int64_t now_ms) {
    if (type == KEY_NONE || !may_be_prolonged(shard, key, ref.hash, now_ms) || is_noted_string(shard, key, ref.hash, type)) return;
    struct copy_head head = {ref.name, type_shown(type_kind(type)), expiry_due(shard, key, ref.hash, NULL), now_ms, false};
    write_copy(shard, key, whole(ref.hash), &head, now_ms);
}

void revival_field_begins(struct shard *shard, struct key_ref ref, struct key *key, const struct field_life *life, int64_t now_ms) {
    if (!life->is_live || !makes_copies(shard)) return;
    struct copy_head head = {ref.name, KEY_HASH, life->end_ms, now_ms, false};
    write_copy(shard, key, (struct copy_source){ref.hash, life->field_hash}, &head, now_ms);
}

bool revival_part_ends(struct shard *shard, struct key *key, uint64_t key_hash, int64_t end_ms, int64_t now_ms) {
    if (!revival_state_of(shard, key_hash)) return false;
    write_copy(shard, key, whole(key_hash), &(struct copy_head){key_name(key), key_type(shard, key), end_ms, key_begun_ms(key), true},
               now_ms);
    return true;
}

static void note_deleted(struct shard *shard, struct copy_source of, int64_t now_ms) {
    struct facts f = facts_of(shard, of, 0, NULL);
    int64_t copied_ms = clock_ms(f.newest) > f.fields_ms ? clock_ms(f.newest) : f.fields_ms;
    if (copied_ms > f.deleted_ms) write_time(shard, of, DELETED, copied_ms > now_ms ? copied_ms : now_ms, now_ms);
}

void revival_key_deleted(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    if (shard->bases) note_deleted(shard, whole(key_hash), now_ms);
}

struct holding_copies {
    uint64_t field_hash;
    struct buf ids;
};

static void add_if_holding(struct shard *shard, struct handle *handle, void *arg) {
    struct holding_copies *h = arg;
    const struct sibling *s = handle->element->siblings;
    uint64_t id = handle->field && handle->element->sibling_count ? id_of(field_name(handle->field)) : 0;
    (void)shard;
    if (id && field_name(handle->field).data[0] == COPY && copy_may_have(bytes_of(s->data, s->len), h->field_hash))
        buf_put(&h->ids, &(uint64_t){htobe64(id)}, sizeof id);
}

/* If the list is full, the copy is given up, so that no removal is undone. But what this node has got back stays. */
static void note_removed(struct shard *shard, uint64_t key_hash, struct removed_field one, int64_t now_ms) {
    struct buf all = {0}, list = {0};
    struct facts f = facts_of(shard, whole(key_hash), one.id, &all);
    bool is_known = f.is_revived;
    for (size_t at = 0; at < all.len; at += sizeof one) {
        const struct removed_field *other = (const void *)(all.data + at);
        if (other->id != one.id) continue;
        is_known |= other->field_hash == one.field_hash;
        buf_put(&list, &(uint64_t){htobe64(other->field_hash)}, sizeof one.field_hash);
    }
    buf_put(&list, &(uint64_t){htobe64(one.field_hash)}, sizeof one.field_hash);
    if (!is_known && list.len <= REMOVALS_MOST * sizeof one.field_hash)
        write_hidden(shard, whole(key_hash), REMOVED, one.id, buf_bytes(&list), now_ms);
    else if (!is_known && !f.newest_revived)
        note_deleted(shard, whole(key_hash), now_ms);
    buf_fini(&all);
    buf_fini(&list);
}

void revival_field_deleted(struct shard *shard, uint64_t key_hash, enum key_type type, struct bytes name, int64_t now_ms) {
    if (!shard->bases) return;
    struct holding_copies h = {.field_hash = shard_field_hash(shard, type_kind(type), name)};
    if (type == KEY_HASH) note_deleted(shard, (struct copy_source){key_hash, h.field_hash}, now_ms);
    if ((type != KEY_HASH && type != KEY_SET && type != KEY_ZSET) || !revival_state_of(shard, key_hash)) return; /* others reuse no names */
    key_each_live(shard, hidden_key(shard, whole(key_hash)), add_if_holding, &h);
    for (size_t at = 0; at < h.ids.len; at += sizeof(uint64_t))
        note_removed(shard, key_hash, (struct removed_field){h.field_hash, word_at(h.ids.data + at)}, now_ms);
    buf_fini(&h.ids);
}

/* --------------------------------------------------------------------- merges */

static bool awaits_record(const struct revivals *all, struct copy_source of) {
    for (size_t i = 0; i < all->read_count && !of.field_hash; i++)
        if (all->reads[i].of.key_hash == of.key_hash) return true;
    return false;
}

/* Looks only at the latest ones, so that a merge of many copies takes linear time. */
static bool is_planned(const struct revivals *all, struct copy_source of) {
    for (size_t i = all->item_count; i-- && all->item_count - i <= PLANS_SEARCHED;)
        if (all->items[i].found.plan.len && all->items[i].of.key_hash == of.key_hash && all->items[i].of.field_hash == of.field_hash)
            return true;
    return awaits_record(all, of);
}

bool revival_is_due(const struct shard *shard) { return __atomic_load_n(&cache_of(shard)->revivals.any, __ATOMIC_RELAXED); }

static void leave_for_later(struct shard *shard, struct revival one) {
    *MORE(&cache_of(shard)->revivals, item) = one;
    __atomic_store_n(&cache_of(shard)->revivals.any, true, __ATOMIC_RELAXED);
    if (shard->config.total) atomic_store(&shard->config.total->revives, true);
}

static size_t waiting_bytes(const struct revival *one) { return sizeof *one + one->copy.len + one->found.plan.len; }

/* Takes the plan and the copy. The merge goes on meanwhile, since gossip must not wait for a disk. */
static void wait_for_record(struct shard *shard, struct revival *one) {
    struct revivals *all = &cache_of(shard)->revivals;
    struct revival waits = {one->id, one->of, one->copy, .found.plan = one->found.plan, .has_waited = true};
    one->copy = one->found.plan = (struct buf){0};
    if (all->read_bytes < READ_BYTES_MOST && (awaits_record(all, one->of) || shard_want(shard, one->of.key_hash, true))) {
        all->read_bytes += waiting_bytes(&waits);
        *MORE(all, read) = waits;
    } else {
        revival_drop(&waits);
    }
}

void revival_record_read(struct shard *shard, uint64_t key_hash, const struct bytes *record) {
    struct revivals *all = &cache_of(shard)->revivals;
    for (size_t i = all->read_count; i--;) {
        if (all->reads[i].of.key_hash != key_hash) continue;
        struct revival one = all->reads[i];
        all->reads[i] = all->reads[--all->read_count];
        all->read_bytes -= waiting_bytes(&one);
        if (record && plan_fill(shard, &one.found.plan, *record))
            leave_for_later(shard, one);
        else
            revival_drop(&one);
    }
}

/* A later copy waits with an earlier one, since its counts add to those. False: there is nothing to write. */
static bool compare(struct shard *shard, struct revival *one, struct bytes copy) {
    const struct revivals *all = &cache_of(shard)->revivals;
    struct facts f = facts_of(shard, one->of, 0, NULL);
    bool hides_revived = f.newest_revived == f.newest && shard_has_ghosts(shard, one->of.key_hash); /* ghosts have no marks */
    struct earlier_copies earlier = {clock_ms(f.newest), f.newest && (hides_revived || is_planned(all, one->of))};
    copy_compare(shard, one->of, copy, earlier, &one->found);
    if (f.newest) buf_fini(&one->found.removed); /* they may have gone with another copy */
    if (!one->found.plan.len) return one->found.removed.len || one->found.question.len;
    buf_put_bytes(&one->copy, copy);
    if (one->found.needs_record || awaits_record(all, one->of)) wait_for_record(shard, one);
    return true;
}

void revival_comes(struct shard *shard, const struct arrival *a) {
    struct bytes name = database_shown(a->key.name);
    bool of_field = name.len == sizeof(struct copy_source);
    if ((name.len != sizeof(uint64_t) && !of_field) || !a->field.len || a->field.data[0] == FIELDS) return;
    struct copy_source of = {word_at(name.data), of_field ? word_at(name.data + sizeof(uint64_t)) : 0};
    if (of_field && kind_of(of.field_hash) != KIND_FIELD) return;
    for (const struct payload *value = a->values; value && value < a->values + a->count; value++) {
        struct revival one = {.id = id_of(a->field), .of = of};
        if (context_has(&shard->context, value->dot)) continue;
        if (a->field.data[0] == QUESTION && of_field) buf_put_bytes(&one.asked, value->value);
        if ((has_copy(a->field) && compare(shard, &one, value->value)) || a->field.data[0] != COPY) leave_for_later(shard, one);
    }
}

/* ------------------------------------------------------------------- reviving */

static struct bytes sum_of(const struct copied *c, struct bytes other, struct scratch *scratch) {
    __int128 a, b;
    if (kind_of(c->field_hash) == KIND_SCORED) return score_pack(score_unpack(c->value) + score_unpack(other), scratch->text);
    if (fixed_parse(c->value, &a) != STATUS_OK || fixed_parse(other, &b) != STATUS_OK) return c->value;
    return bytes_of(scratch->text, fixed_print(fixed_add(a, b), scratch->text));
}

/* Readers unite concurrent HyperLogLogs, so an old one counts beside newer ones. It would replace one that this node has written. */
static bool unites(const struct shard *shard, const struct element *e, const struct copied *c) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (dot_is_own(e->siblings[i].dot, shard) || !hll_is(bytes_of(e->siblings[i].data, e->siblings[i].len))) return false;
    return c->field_hash == KIND_STRING && hll_is(c->value);
}

/* `is_alone`: only this field had expired. It comes back also after its end, since the new field may have got a later one. */
static void revive_element(struct shard *shard, struct key_ref ref, struct copied c, bool is_alone, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    struct scratch scratch;
    struct handle handle;
    struct buf term = {0};
    bool found = key && handle_find(shard, key, ref.hash, c.field_hash, c.name, &handle);
    const struct sibling *newest = found ? element_newest(handle.element, shard->config.replicas) : NULL;
    if (lacked_element(shard, ref.hash, c.field_hash) || (c.end_ms <= now_ms && !is_alone)) return;
    if (newest && clock_of(newest->clock) >= c.clock && !unites(shard, handle.element, &c)) return;
    /* A revived value has no increments that began after its clock, so none counts twice. */
    if (newest && clock_of(newest->clock) < c.adds_from) c.value = sum_of(&c, bytes_of(newest->data, newest->len), &scratch);
    if (kind_of(c.field_hash) != KIND_NOTE) c.clock = revived_clock(c.field_hash, c.clock);
    write_beside(shard, ref, &c, now_ms);
    if (c.end_ms == EXPIRY_NEVER || kind_of(c.field_hash) != KIND_FIELD) return;
    enum term_sort sort = is_alone ? TERM_CARRIED : TERM_GIVEN; /* a given one would replace the prolongation */
    term_text(shard, shard_key_by_ref(shard, ref), c.name, sort, c.end_ms, &term);
    field_write_term(shard, ref, c.name, sort, buf_bytes(&term), false, now_ms);
    buf_fini(&term);
}

/* False if the merge has also brought the key's end, or another type. */
static bool goes_on(const struct shard *shard, struct key_ref ref, const struct copy_head *head, bool is_field) {
    const struct key *key = shard_key_by_ref(shard, ref);
    if (revoked_find(shard, ref.hash) || (key && key_live(key) && key_type(shard, key) != head->type)) return false;
    if (is_noted_string(shard, key, ref.hash, head->type)) return false;
    return (key && (is_field ? key_agenda(key) != NULL : key_has_expiry(key))) || !key_is_whole(shard, ref.hash);
}

/* Notes go last, since they take only earlier writes along (note.h). */
static void revive(struct shard *shard, const struct revival *one, int64_t now_ms) {
    struct facts f = facts_of(shard, one->of, one->id, NULL);
    struct copy_head head;
    struct wire_reader r;
    struct copied c;
    const struct comparison *found = &one->found;
    if (f.newest && found->removed.len) write_hidden(shard, one->of, REMOVED, one->id, buf_bytes(&found->removed), now_ms);
    if (!f.has_it || f.is_revived) return;
    if (found->question.len) write_hidden(shard, one->of, QUESTION, one->id, buf_bytes(&found->question), now_ms);
    if (one->has_waited && hidden_end_ms(shard, one->of) < now_ms + CLOCKS_DIFFER_MS) return;
    if (!found->plan.len || !plan_open(shard, buf_bytes(&found->plan), &r, &head)) return;
    struct key_ref ref = {head.key, one->of.key_hash};
    if (head.end_ms > f.deleted_ms && goes_on(shard, ref, &head, one->of.field_hash)) {
        write_hidden(shard, one->of, REVIVED, one->id, buf_bytes(&one->copy), now_ms);
        for (int notes = 0; notes < 2; notes++)
            for (struct wire_reader pass = r; plan_next(&pass, &c);)
                if ((kind_of(c.field_hash) == KIND_NOTE) == notes) revive_element(shard, ref, c, one->of.field_hash, now_ms);
        if (shard_key_by_ref(shard, ref)) key_note_partial(shard, ref.hash);
    }
    wire_close(&r);
}

struct undoing {
    struct buf removed;
    int64_t deleted_ms, now_ms;
};

static int by_field_and_id(const void *a, const void *b) {
    int order = order_u64(a, b);
    return order ? order : order_u64(&((const struct removed_field *)a)->id, &((const struct removed_field *)b)->id);
}

static bool is_void(const struct undoing *u, uint64_t field_hash, uint64_t clock) {
    size_t count = u->removed.len / sizeof(struct removed_field);
    const struct removed_field *one = count ? bsearch(&field_hash, u->removed.data, count, sizeof *one, order_u64) : NULL;
    while (one && (const uint8_t *)(one + 1) < u->removed.data + u->removed.len && one[1].field_hash == field_hash) one++;
    return is_revived(field_hash, clock) && (clock_ms(clock) <= u->deleted_ms || (one && clock_ms(clock) <= clock_ms(one->id)));
}

struct void_values {
    struct shard *shard;
    struct buf dots;
};

static bool remove_if_listed(struct dot dot, const void *arg) {
    const struct void_values *p = arg;
    return bsearch(&dot.v, p->dots.data, p->dots.len / sizeof dot, sizeof dot, order_u64) && see_and_remove(dot, (const void *)&p->shard);
}

/* A write removes the earlier value of its replica. So a node whose own value is to stay leaves the element to the one that revived it. */
static void remove_if_void(struct shard *shard, struct handle *handle, void *arg) {
    const struct undoing *u = arg;
    const struct element *e = handle->element;
    struct void_values p = {.shard = shard};
    bool keeps_own = false;
    if (handle->field_hash == KIND_EXPIRY || kind_is_remark(kind_of(handle->field_hash))) return;
    for (const struct sibling *s = e->siblings; s && s < e->siblings + e->sibling_count; s++) {
        bool goes = is_void(u, handle->field_hash, s->clock);
        if (goes) buf_put(&p.dots, &s->dot, sizeof s->dot);
        keeps_own |= !goes && dot_is_own(s->dot, shard);
    }
    if (p.dots.len && !keeps_own) {
        struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
        uint64_t n = next_dot(shard, u->now_ms);
        handle_begin_change(shard, handle);
        handle_drop_if(shard, handle, remove_if_listed, &p);
        handle_end_change(shard, handle);
        log_mutation(shard, n, handle->key_hash, handle->field_hash, name);
    }
    buf_fini(&p.dots);
}

static void undo(struct shard *shard, struct copy_source of, int64_t now_ms) {
    struct undoing u = {.now_ms = now_ms};
    struct facts f = facts_of(shard, of, 0, &u.removed);
    struct key *key = shard_key_by_hash(shard, of.key_hash);
    struct handle handle;
    u.deleted_ms = f.deleted_ms;
    if (u.removed.len) qsort(u.removed.data, u.removed.len / sizeof(struct removed_field), sizeof(struct removed_field), by_field_and_id);
    bool may_be_void = (f.newest_revived || f.fields_ms) && (u.deleted_ms || u.removed.len) && key && key_live(key);
    if (may_be_void && !of.field_hash) {
        key_each_live(shard, key, remove_if_void, &u);
        key_settle(shard, key, of.key_hash, true);
    } else if (may_be_void && handle_find(shard, key, of.key_hash, of.field_hash, IN_NO_RUN, &handle)) {
        remove_if_void(shard, &handle, &u);
        handle_settle(shard, &handle, true);
    }
    buf_fini(&u.removed);
}

/* A node without the hidden hash would not note a DEL. So all nodes keep it for longer than this one waits for its SSD. */
static void keep_for_read(struct shard *shard, struct copy_source of, int64_t now_ms) {
    struct hidden_name name;
    if (hidden_key(shard, of) && hidden_end_ms(shard, of) == LONG_AGO_MS)
        key_write_expiry(shard, hidden_ref(shard, of, &name), now_ms + READ_MS + CLOCKS_DIFFER_MS, now_ms);
}

static void drop_items(struct revivals *all) {
    for (size_t i = 0; i < all->item_count; i++) revival_drop(&all->items[i]);
    mem_free(all->items);
    all->items = NULL;
    all->item_count = all->item_cap = 0;
    __atomic_store_n(&all->any, false, __ATOMIC_RELAXED);
}

void revival_write(struct shard *shard, int64_t now_ms) {
    struct revivals *all = &cache_of(shard)->revivals;
    if (!all->item_count) return;
    for (size_t i = 0; i < all->item_count; i++)
        if (all->items[i].found.needs_record) keep_for_read(shard, all->items[i].of, now_ms);
    qsort(all->items, all->item_count, sizeof *all->items, order_u64);
    for (struct revival *one = all->items; one < all->items + all->item_count; one++) {
        if (one->asked.len) question_answer(shard, one->of, buf_bytes(&one->asked), &one->copy, &one->found.plan);
        revive(shard, one, now_ms);
        undo(shard, one->of, now_ms);
        struct key *key = shard_key_by_hash(shard, one->of.key_hash);
        if (key && key_live(key)) key_renew_verdict(shard, key, one->of.key_hash);
    }
    drop_items(all);
}

void revival_fini(struct shard *shard) {
    struct revivals *all = &cache_of(shard)->revivals;
    drop_items(all);
    for (size_t i = 0; i < all->read_count; i++) revival_drop(&all->reads[i]);
    mem_free(all->reads);
    all->reads = NULL;
    all->read_count = all->read_cap = all->read_bytes = 0;
}
