#include "lattice/expiry/revival_facts.h"

#include "lattice/expiry/revival.h"
#include "lattice/cache/writes.h"

#define LONG_AGO_MS 1

struct hidden_name {
    uint8_t text[DATABASE_HEAD_BYTES + sizeof(struct copy_source)];
};

static struct key_ref hidden_ref(const struct shard *shard, struct copy_source of, struct hidden_name *name) {
    uint64_t words[] = {htobe64(of.key_hash), htobe64(of.field_hash)};
    return shard_ref(shard, database_store(DATABASE_EXPIRED, bytes_of(words, of.field_hash ? sizeof words : sizeof *words), name->text));
}

uint64_t revival_hidden_hash(const struct shard *shard, uint64_t key_hash, struct bytes field) {
    struct copy_source of = {key_hash, field.data ? shard_field_hash(shard, KIND_FIELD, field) : 0};
    struct hidden_name name;
    return hidden_ref(shard, of, &name).hash;
}

struct key *facts_key(const struct shard *shard, struct copy_source of) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_EXPIRED) : NULL;
    struct hidden_name name;
    struct key *key = base && base->keys.count ? shard_key_by_ref(shard, hidden_ref(shard, of, &name)) : NULL;
    return key && key_live(key) ? key : NULL;
}

int64_t facts_end_ms(const struct shard *shard, struct copy_source of) {
    const struct key *key = facts_key(shard, of);
    struct view view;
    return key && key_has_expiry(key) ? expiry_latest(key_expiry_element(key, &view)) : LONG_AGO_MS;
}

uint64_t facts_id_of(struct bytes field) { return field.len == 1 + sizeof(uint64_t) ? facts_word_at(field.data + 1) : 0; }

bool facts_has_copy(struct bytes field) { return field.data[0] == FACT_COPY || field.data[0] == FACT_REVIVED; }

void copied_write(struct shard *shard, struct key_ref ref, const struct copied *c, int64_t now_ms) {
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
void facts_write(struct shard *shard, struct copy_source of, uint8_t what, uint64_t id, struct bytes value, int64_t now_ms) {
    struct hidden_name name;
    struct key_ref ref = hidden_ref(shard, of, &name);
    uint8_t text[1 + sizeof id] = {what};
    memcpy(text + 1, &(uint64_t){htobe64(id)}, sizeof id);
    struct copied c = {.clock = shard->clock, .name = bytes_of(text, id ? sizeof text : 1), .value = value};
    c.field_hash = shard_field_hash(shard, KIND_FIELD, c.name);
    if ((what == FACT_COPY || what == FACT_FIELDS) && held_is_spared(shard, of.key_hash)) c.clock = (uint64_t)(LONG_AGO_MS + 1) << 16;
    copied_write(shard, ref, &c, now_ms);
    key_write_expiry(shard, ref, facts_end_ms(shard, of), now_ms);
}

void facts_write_time(struct shard *shard, struct copy_source of, uint8_t what, int64_t at_ms, int64_t now_ms) {
    facts_write(shard, of, what, 0, bytes_of(&(uint64_t){htobe64((uint64_t)at_ms)}, sizeof at_ms), now_ms);
}

void facts_keep_until(struct shard *shard, struct copy_source of, int64_t end_ms, int64_t now_ms) {
    struct hidden_name name;
    if (facts_key(shard, of) && facts_end_ms(shard, of) == LONG_AGO_MS)
        key_write_expiry(shard, hidden_ref(shard, of, &name), end_ms, now_ms);
}

static void read_fact(struct shard *shard, struct handle *handle, void *arg) {
    struct facts *f = arg;
    const struct element *e = handle->element;
    struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
    uint64_t id = facts_id_of(name);
    (void)shard;
    if (!name.len || !e->sibling_count) return;
    if (name.data[0] == FACT_QUESTION) return; /* a question may arrive before its copy, and must not count as an earlier one */
    f->has_it |= name.data[0] == FACT_COPY && id == f->id;
    f->is_revived |= name.data[0] == FACT_REVIVED && id == f->id;
    if (name.data[0] == FACT_REVIVED && id > f->newest_revived) f->newest_revived = id;
    if (id > f->newest) f->newest = id;
    if (id && id != f->oldest && id < f->second) f->second = id < f->oldest ? f->oldest : id;
    if (id && id < f->oldest) f->oldest = id;
    for (const struct sibling *s = e->siblings; s < e->siblings + e->sibling_count; s++)
        for (size_t at = 0; !facts_has_copy(name) && at + sizeof id <= s->len; at += sizeof id) {
            uint64_t word = facts_word_at(s->data + at);
            if (name.data[0] == FACT_DELETED && (int64_t)word > f->deleted_ms) f->deleted_ms = (int64_t)word;
            if (name.data[0] == FACT_FIELDS && (int64_t)word > f->fields_ms) f->fields_ms = (int64_t)word;
            if (name.data[0] == FACT_REMOVED && f->removed)
                buf_put(f->removed, &(struct removed_field){word, id}, sizeof(struct removed_field));
        }
}

struct facts facts_of(struct shard *shard, struct copy_source of, uint64_t id, struct buf *removed) {
    struct facts f = {.id = id, .oldest = UINT64_MAX, .second = UINT64_MAX, .removed = removed};
    struct key *key = facts_key(shard, of), *outer = key && of.field_hash ? facts_key(shard, copy_of_key(of.key_hash)) : NULL;
    struct facts of_key = {0};
    if (outer) key_each_live(shard, outer, read_fact, &of_key);
    f.deleted_ms = of_key.deleted_ms;
    if (key) key_each_live(shard, key, read_fact, &f);
    return f;
}

enum revival_state revival_state_of(struct shard *shard, uint64_t key_hash) {
    struct facts f = facts_of(shard, copy_of_key(key_hash), 0, NULL);
    return clock_ms(f.newest_revived) > f.deleted_ms ? REVIVAL_DONE : clock_ms(f.newest) > f.deleted_ms ? REVIVAL_POSSIBLE : REVIVAL_NONE;
}
