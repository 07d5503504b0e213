#include "lattice/expiry/revival.h"

#include <stdlib.h>

#include "core/minmax.h"
#include "core/order.h"
#include "lattice/eviction/lacked.h"
#include "lattice/expiry/revival_facts.h"
#include "lattice/ssd/spill.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"
#include "lattice/values/score.h"

#define PLANS_SEARCHED 1024U
#define READ_BYTES_MOST (64U << 10) /* limits the plans that wait for the SSD, which may hang */
#define READ_MS 2000
#define CLOCKS_DIFFER_MS 2000

struct revival {
    uint64_t id; /* the copy's id: the clock at which it was made */
    struct copy_source of;
    struct buf copy;
    struct buf asked; /* the question of another node */
    struct comparison found;
    bool has_waited; /* the revival has waited for the SSD */
};

/* A revival that waits for the SSD. Counted in the shard's memory, since the wait may be long. */
struct waiting_revival {
    struct waiting_revival *next;
    uint64_t id;
    struct copy_source of;
    size_t copy_len, plan_len;
    uint8_t texts[]; /* the copy, then the plan */
};

static void revival_drop(struct revival *one) {
    buf_fini(&one->copy);
    buf_fini(&one->asked);
    buf_fini(&one->found.plan);
    buf_fini(&one->found.removed);
    buf_fini(&one->found.question);
}

/* --------------------------------------------------------------------- merges */

static bool awaits_record(const struct revivals *all, struct copy_source of) {
    for (const struct waiting_revival *w = all->reads; w && !of.field_hash; w = w->next)
        if (w->of.key_hash == of.key_hash) return true;
    return false;
}

/* Checks only the latest revivals, so that a merge of many copies takes linear time. */
static bool is_planned(const struct revivals *all, struct copy_source of) {
    for (size_t i = all->item_count; i-- && all->item_count - i <= PLANS_SEARCHED;)
        if (all->items[i].found.plan.len && all->items[i].of.key_hash == of.key_hash && all->items[i].of.field_hash == of.field_hash)
            return true;
    return awaits_record(all, of);
}

bool revival_is_due(const struct shard *shard) { return __atomic_load_n(&cache_of(shard)->revivals.any, __ATOMIC_RELAXED); }

uint64_t revival_key_hash(const struct shard *shard, size_t item) { return cache_of(shard)->revivals.items[item].of.key_hash; }

void revival_make_due(struct shard *shard) {
    __atomic_store_n(&cache_of(shard)->revivals.any, true, __ATOMIC_RELAXED);
    if (shard->config.total) atomic_store(&shard->config.total->revives, true);
}

static void leave_for_later(struct shard *shard, struct revival one) {
    *MORE(&cache_of(shard)->revivals, item) = one;
    shard->may_repair = true;
    revival_make_due(shard);
}

static size_t waiting_bytes(const struct waiting_revival *w) { return sizeof *w + w->copy_len + w->plan_len; }

/* Takes ownership of the plan and the copy. The merge goes on meanwhile, since gossip must not wait for a disk. */
static void wait_for_record(struct shard *shard, struct revival *one) {
    struct revivals *all = &cache_of(shard)->revivals;
    if (all->read_bytes < READ_BYTES_MOST && (awaits_record(all, one->of) || shard_want(shard, one->of.key_hash, true))) {
        struct waiting_revival *w = mem_take(&shard->aside, sizeof *w + one->copy.len + one->found.plan.len);
        *w = (struct waiting_revival){all->reads, one->id, one->of, one->copy.len, one->found.plan.len};
        memcpy(w->texts, one->copy.data, w->copy_len);
        memcpy(w->texts + w->copy_len, one->found.plan.data, w->plan_len);
        __atomic_fetch_add(&all->read_bytes, waiting_bytes(w), __ATOMIC_RELAXED); /* the tier reads it without the lock */
        all->reads = w;
    }
    buf_fini(&one->copy);
    buf_fini(&one->found.plan);
}

static void drop_waiting(struct shard *shard, struct waiting_revival **link) {
    struct waiting_revival *w = *link;
    *link = w->next;
    __atomic_fetch_sub(&cache_of(shard)->revivals.read_bytes, waiting_bytes(w), __ATOMIC_RELAXED);
    mem_give(&shard->aside, w, waiting_bytes(w));
}

static void resume(struct shard *shard, const struct waiting_revival *w, struct bytes record) {
    struct revival one = {w->id, w->of, .has_waited = true};
    buf_put(&one.copy, w->texts, w->copy_len);
    buf_put(&one.found.plan, w->texts + w->copy_len, w->plan_len);
    if (plan_fill(shard, &one.found.plan, record))
        leave_for_later(shard, one);
    else
        revival_drop(&one);
}

void revival_record_read(struct shard *shard, uint64_t key_hash, const struct bytes *record) {
    for (struct waiting_revival **link = &cache_of(shard)->revivals.reads; *link;) {
        if ((*link)->of.key_hash != key_hash) {
            link = &(*link)->next;
            continue;
        }
        if (record) resume(shard, *link, *record);
        drop_waiting(shard, link);
    }
}

/* A later copy waits with an earlier one, since its counts add to those. False: there is nothing to write. */
static bool compare(struct shard *shard, struct revival *one, struct bytes copy) {
    const struct revivals *all = &cache_of(shard)->revivals;
    struct facts f = facts_of(shard, one->of, 0, NULL);
    bool hides_revived = f.newest_revived == f.newest && shard_has_ghosts(shard, one->of.key_hash); /* ghosts have no marks */
    struct earlier_copies earlier = {clock_ms(f.newest), f.newest && (hides_revived || is_planned(all, one->of))};
    copy_compare(shard, one->of, copy, earlier, &one->found);
    if (f.newest) buf_fini(&one->found.removed); /* the elements may have been removed with another copy */
    if (!one->found.plan.len) return one->found.removed.len || one->found.question.len;
    buf_put_bytes(&one->copy, copy);
    if (one->found.needs_record || awaits_record(all, one->of)) wait_for_record(shard, one);
    return true;
}

void revival_comes(struct shard *shard, const struct arrival *a) {
    struct bytes name = database_shown(a->key.name);
    bool of_field = name.len == sizeof(struct copy_source);
    if ((name.len != sizeof(uint64_t) && !of_field) || !a->field.len || a->field.data[0] == FACT_FIELDS) return;
    struct copy_source of = {facts_word_at(name.data), of_field ? facts_word_at(name.data + sizeof(uint64_t)) : 0};
    if (of_field && kind_of(of.field_hash) != KIND_FIELD) return;
    for (const struct payload *value = a->values; value && value < a->values + a->count; value++) {
        struct revival one = {.id = facts_id_of(a->field), .of = of};
        if (context_has(&shard->context, value->dot)) continue;
        if (a->field.data[0] == FACT_QUESTION && of_field) buf_put_bytes(&one.asked, value->value);
        if ((facts_has_copy(a->field) && compare(shard, &one, value->value)) || a->field.data[0] != FACT_COPY) leave_for_later(shard, one);
    }
}

/* ------------------------------------------------------------------- reviving */

static struct bytes sum_of(const struct copied *c, struct bytes other, struct scratch *scratch) {
    __int128 a, b;
    if (kind_of(c->field_hash) == KIND_SCORED) return score_pack(score_unpack(c->value) + score_unpack(other), scratch->text);
    if (fixed_parse(c->value, &a) != STATUS_OK || fixed_parse(other, &b) != STATUS_OK) return c->value;
    return bytes_of(scratch->text, fixed_print(fixed_add(a, b), scratch->text));
}

/* Reads merge concurrent HyperLogLogs, so an old one is revived beside newer ones, unless it would replace this node's own. */
static bool unites(const struct shard *shard, const struct element *e, const struct copied *c) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (dot_is_own(e->siblings[i].dot, shard) || !hll_is(bytes_of(e->siblings[i].data, e->siblings[i].len))) return false;
    return c->field_hash == KIND_STRING && hll_is(c->value);
}

/* `is_alone`: only this field had expired. It is revived even past its expiry, since the new field may have a later one. */
static void revive_element(struct shard *shard, struct key_ref ref, struct copied c, bool is_alone, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    struct scratch scratch;
    struct handle handle;
    struct buf ttl = {0};
    bool found = key && handle_find(shard, key, ref.hash, c.field_hash, c.name, &handle);
    const struct sibling *newest = found ? element_newest(handle.element, shard->config.replicas) : NULL;
    if (lacked_element(shard, ref.hash, c.field_hash) || (c.end_ms <= now_ms && !is_alone)) return;
    if (newest && clock_of(newest->clock) >= c.clock && !unites(shard, handle.element, &c)) return;
    /* A revived value has no increments that began after its clock, so none counts twice. */
    if (newest && clock_of(newest->clock) < c.adds_from) c.value = sum_of(&c, bytes_of(newest->data, newest->len), &scratch);
    if (kind_of(c.field_hash) != KIND_NOTE) c.clock = revived_clock(c.field_hash, c.clock);
    copied_write(shard, ref, &c, now_ms);
    if (c.end_ms == EXPIRY_NEVER || kind_of(c.field_hash) != KIND_FIELD) return;
    enum field_ttl_sort sort = is_alone ? FIELD_TTL_CARRIED : FIELD_TTL_GIVEN; /* a given TTL would replace the TTL refresh */
    field_ttl_text(shard, shard_key_by_ref(shard, ref), c.name, sort, c.end_ms, &ttl);
    field_write_ttl(shard, ref, c.name, sort, buf_bytes(&ttl), false, now_ms);
    buf_fini(&ttl);
}

/* The joined string takes the clock of the new one, and so wins over it. Zeros of the new string stand for bytes that were not written. */
static void revive_changed(struct shard *shard, struct key_ref ref, struct copied c, enum string_change change, int64_t now_ms) {
    const struct key *key = shard_key_by_ref(shard, ref);
    struct view view;
    const struct sibling *new = key ? element_newest(key_string_element(key, &view), shard->config.replicas) : NULL;
    if (!new || !clock_has(new->clock, WRITE_IF_ENDED) || !key_is_whole(shard, ref.hash)) return;
    size_t at = change == CHANGE_APPEND ? c.value.len : 0, len = max_u64(c.value.len, at + new->len);
    uint8_t *joined = mem_zero(len + 1, 1);
    if (c.value.len) memcpy(joined, c.value.data, c.value.len);
    for (size_t i = 0; i < new->len; i++)
        if (new->data[i]) joined[at + i] = new->data[i] | (change == CHANGE_BITS ? joined[at + i] : 0);
    c.value = bytes_of(joined, len);
    c.clock = revived_clock(KIND_STRING, new->clock);
    copied_write(shard, ref, &c, now_ms);
    mem_free(joined);
}

/* False if the merge has also brought the key's removal, or another type. */
static bool goes_on(const struct shard *shard, struct key_ref ref, const struct copy_head *head, bool is_field) {
    const struct key *key = shard_key_by_ref(shard, ref);
    if (revoked_find(shard, ref.hash) || (key && key_live(key) && key_type(shard, key) != head->type)) return false;
    if (copy_loses_tags(shard, key, ref.hash, head->type)) return false;
    return (key && (is_field ? key_ttl_index(key) != NULL : key_has_expiry(key))) || !key_is_whole(shard, ref.hash);
}

/* Notes go last, since their removal covers only earlier writes (note.h). */
static void revive(struct shard *shard, const struct revival *one, int64_t now_ms) {
    struct facts f = facts_of(shard, one->of, one->id, NULL);
    struct copy_head head;
    struct wire_reader r;
    struct copied c;
    const struct comparison *found = &one->found;
    if (f.newest && found->removed.len) facts_write(shard, one->of, FACT_REMOVED, one->id, buf_bytes(&found->removed), now_ms);
    if (!f.has_it || f.is_revived) return;
    if (found->question.len) facts_write(shard, one->of, FACT_QUESTION, one->id, buf_bytes(&found->question), now_ms);
    if (one->has_waited && facts_end_ms(shard, one->of) < now_ms + CLOCKS_DIFFER_MS) return;
    if (!found->plan.len || !plan_open(shard, buf_bytes(&found->plan), &r, &head)) return;
    struct key_ref ref = {head.key, one->of.key_hash};
    if (head.end_ms > f.deleted_ms && goes_on(shard, ref, &head, one->of.field_hash)) {
        facts_write(shard, one->of, FACT_REVIVED, one->id, buf_bytes(&one->copy), now_ms);
        for (int notes = 0; notes < 2; notes++)
            for (struct wire_reader pass = r; plan_next(&pass, &c);) {
                if ((kind_of(c.field_hash) == KIND_NOTE) != notes) continue;
                if (head.change)
                    revive_changed(shard, ref, c, head.change, now_ms);
                else
                    revive_element(shard, ref, c, one->of.field_hash, now_ms);
            }
        if (shard_key_by_ref(shard, ref)) key_note_partial(shard, ref.hash);
    }
    wire_close(&r);
}

/* A node without the hidden hash would not note a DEL. So all nodes keep it for longer than this one waits for its SSD. */
static void keep_for_read(struct shard *shard, struct copy_source of, int64_t now_ms) {
    facts_keep_until(shard, of, now_ms + READ_MS + CLOCKS_DIFFER_MS, now_ms);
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
    if (!all->any) return;
    for (size_t i = 0; i < all->item_count; i++)
        if (all->items[i].found.needs_record) keep_for_read(shard, all->items[i].of, now_ms);
    if (all->items) qsort(all->items, all->item_count, sizeof *all->items, order_u64);
    for (struct revival *one = all->items; one && one < all->items + all->item_count; one++) {
        if (one->asked.len) question_answer(shard, one->of, buf_bytes(&one->asked), &one->copy, &one->found.plan);
        revive(shard, one, now_ms);
        revival_undo(shard, one->of, now_ms);
        struct key *key = shard_key_by_hash(shard, one->of.key_hash);
        if (key && key_live(key)) key_renew_verdict(shard, key, one->of.key_hash);
    }
    drop_items(all);
}

void revival_fini(struct shard *shard) {
    struct revivals *all = &cache_of(shard)->revivals;
    drop_items(all);
    while (all->reads) drop_waiting(shard, &all->reads);
}
