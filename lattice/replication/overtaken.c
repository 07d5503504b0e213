#include "lattice/replication/overtaken.h"

#include "lattice/replication/state.h"

/* True if the peers or the store still need this write. The write-ahead log never does, since it has the merge before the delta. */
static bool is_unread(const struct shard *shard, uint64_t counter) {
    const struct shard_replication *r = replication_of(shard);
    const struct feed_place *store = &r->feed.readers[FEED_STORE];
    if (counter <= feed_sent(shard) && !(store->holds && !store->is_owed && counter > store->position)) return false;
    return counter > r->unlisted && counter > vclock_get(&r->forgotten, self_of(shard));
}

static void give_back(struct overtaken *o, const struct overtaken_value *one) {
    mem_give(&o->account, one->value.data, one->value.len + one->key.len + one->field.len + 1);
}

static struct bytes copy_to(uint8_t *to, struct bytes from) {
    if (from.len) memcpy(to, from.data, from.len);
    return bytes_of(to, from.len);
}

void overtaken_keep(struct shard *shard, const struct handle *handle, const struct sibling *own) {
    if (!is_unread(shard, dot_counter(own->dot))) return;
    struct overtaken *o = &replication_of(shard)->overtaken;
    struct bytes key = key_name(handle->key), field = handle->field ? field_name(handle->field) : (struct bytes){0};
    struct overtaken_value one = {.element = cell_bits(handle->key_hash, handle->field_hash), .value = *own};
    one.value.data = mem_take(&o->account, own->len + key.len + field.len + 1);
    copy_to(one.value.data, bytes_of(own->data, own->len));
    one.key = copy_to(one.value.data + own->len, key);
    one.field = copy_to(one.value.data + own->len + key.len, field);
    struct overtaken_value *older = sorted_get(&o->values, one.element);
    o->values.width = sizeof one;
    if (older) {
        give_back(o, older);
        *older = one;
    } else {
        sorted_add(&o->values, &one, &o->account);
    }
    if (dot_counter(own->dot) > o->newest) o->newest = dot_counter(own->dot);
}

/* A lazy free reads no elements, so the replication log must name them. */
void overtaken_keep_freed(struct shard *shard, struct key *key, const struct tally *tally, const struct removal *removal) {
    const struct writer *own = tally_writer(tally, self_of(shard));
    struct record r;
    struct handle handle;
    if (!own || !is_unread(shard, own->newest)) return;
    for (struct records_at at = records_first(&replication_of(shard)->log); records_next(&at, &r);) {
        if (r.key_hash != tally->key_hash || kind_of(r.field_hash) != tally->kind || !dot_is_own(r.dot, shard)) continue;
        if (!is_unread(shard, dot_counter(r.dot)) || !removal->gone(r.dot, removal->arg)) continue;
        bool found = handle_find(shard, key, r.key_hash, r.field_hash, r.name, &handle);
        const struct sibling *value = found ? element_find(handle.element, r.dot) : NULL;
        if (value) overtaken_keep(shard, &handle, value);
    }
}

const struct overtaken_value *overtaken_find(const struct shard *shard, const struct record *record) {
    const struct overtaken_value *one =
        sorted_get(&replication_of(shard)->overtaken.values, cell_bits(record->key_hash, record->field_hash));
    return one && one->value.dot.v == record->dot.v ? one : NULL;
}

void overtaken_drop(struct shard *shard) {
    struct overtaken *o = &replication_of(shard)->overtaken;
    struct sorted_at at = {0};
    if (!o->newest) return;
    if (is_unread(shard, o->newest)) replication_of(shard)->unlisted = o->newest;
    for (const struct overtaken_value *one; (one = sorted_next(&o->values, &at)); at.at++) give_back(o, one);
    sorted_fini(&o->values, &o->account);
    o->newest = 0;
}

void overtaken_tidy(struct shard *shard) {
    uint64_t newest = replication_of(shard)->overtaken.newest;
    if (newest && !is_unread(shard, newest)) overtaken_drop(shard);
}
