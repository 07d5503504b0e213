#include "lattice/cache/unread.h"

#include <assert.h>

#include "lattice/values/position.h"
#include "lattice/cache/state.h"

struct note {
    struct note *next;
    uint64_t group;
    struct stream_id from;
    struct group_position position; /* what had been delivered when `from` was noted */
};

/* The notes for the groups of one stream. */
struct stream_notes {
    uint64_t key_hash;
    struct note *first;
};

struct unread {
    struct table keys; /* struct stream_notes */
    struct mem_account account; /* memory that is no data, and so is not counted as the shard's */
    size_t count, most; /* notes; when there are more than `most`, those of groups that are gone are dropped */
};

#define NOTES_MIN 64u

static bool has_hash(void *item, const void *hash) { return ((struct stream_notes *)item)->key_hash == *(const uint64_t *)hash; }

static struct stream_notes *find_key(const struct shard *shard, uint64_t key_hash) {
    return cache_of(shard)->unread ? table_find(&cache_of(shard)->unread->keys, key_hash, has_hash, &key_hash) : NULL;
}

static struct note *find(const struct stream_notes *key, uint64_t group) {
    struct note *note = key ? key->first : NULL;
    while (note && note->group != group) note = note->next;
    return note;
}

struct stream_id shard_unread_from(const struct shard *shard, uint64_t key_hash, uint64_t group, const struct group_position *position) {
    shard_assert_held(shard);
    const struct note *note = find(find_key(shard, key_hash), group);
    return note && group_covers(position, &note->position) ? note->from : (struct stream_id){0};
}

void unread_added(struct shard *shard, uint64_t key_hash, struct bytes entry) {
    const struct stream_notes *key = entry.len ? find_key(shard, key_hash) : NULL; /* the state of the stream has no name */
    struct stream_id id = stream_read_id(entry);
    for (struct note *note = key ? key->first : NULL; note; note = note->next)
        if (stream_id_compare(id, note->from) < 0) note->from = id;
}

/* ---------------------------------------------------------------------- notes */

/* A group exists if any of its elements does. */
static bool group_exists(const struct key *key, uint64_t group) {
    struct buf text = {0};
    struct bytes name = group_write_name(&(struct group_name){.group = group}, &text);
    const struct ranked *order = key_order(key, KEY_GROUP);
    uint64_t rank = key_fields_below(key, KEY_GROUP, name);
    struct group_name found;
    bool exists = rank < order->count && group_read_name(field_name(ranked_at(order, rank)), &found) && found.group == group;
    buf_fini(&text);
    return exists;
}

static void note_free(struct unread *u, struct note *note) {
    group_position_fini(&note->position);
    mem_free(note);
    u->count--;
}

/* Drops the notes of groups that are gone, or all of them if `key` is NULL. */
static void drop_gone(struct unread *u, const struct key *key, struct stream_notes *notes) {
    for (struct note **at = &notes->first, *note; (note = *at);) {
        if (key && group_exists(key, note->group)) {
            at = &note->next;
            continue;
        }
        *at = note->next;
        note_free(u, note);
    }
}

static void purge(struct shard *shard) {
    struct unread *u = cache_of(shard)->unread;
    struct stream_notes **all = mem_alloc((u->keys.count + 1) * sizeof *all), *notes;
    size_t count = 0, at = 0;
    while ((notes = table_next(&u->keys, &at))) all[count++] = notes;
    while (count--) { /* backwards, because removing the last item moves no others */
        notes = all[count];
        drop_gone(u, shard_key_by_hash(shard, notes->key_hash), notes);
        if (notes->first) continue;
        table_remove(&u->keys, notes->key_hash, notes, &u->account);
        mem_free(notes);
    }
    mem_free(all);
    u->most = 2 * u->count + NOTES_MIN;
}

static struct note *add(struct shard *shard, uint64_t key_hash, uint64_t group) {
    if (!cache_of(shard)->unread) cache_of(shard)->unread = mem_zero(1, sizeof *cache_of(shard)->unread);
    struct unread *u = cache_of(shard)->unread;
    if (u->count >= u->most) purge(shard);
    struct stream_notes *key = find_key(shard, key_hash);
    if (!key) {
        key = mem_zero(1, sizeof *key);
        key->key_hash = key_hash;
        table_insert(&u->keys, key_hash, key, &u->account);
    }
    struct note *note = mem_zero(1, sizeof *note);
    note->group = group;
    note->next = key->first;
    u->count++;
    return key->first = note;
}

void shard_read_up_to(struct shard *shard, uint64_t key_hash, uint64_t group, const struct group_position *position, struct stream_id from) {
    shard_assert_held(shard);
    struct note *note = find(find_key(shard, key_hash), group);
    if (!note) note = add(shard, key_hash, group);
    group_position_copy(&note->position, position);
    note->from = from;
}

bool shard_has_heard_of(const struct shard *shard, uint64_t writer, uint64_t counter) {
    shard_assert_held(shard);
    const struct replicas *replicas = shard->config.replicas;
    VCLOCK_EACH(e, &shard->context.applied)
        if (position_writer_id(replicas_id(replicas, e->replica)) == writer) return context_has(&shard->context, dot_make(e->replica, counter));
    for (uint32_t i = replicas_count(replicas) - 1; i > 0; i--)
        if (position_writer_id(replicas_id(replicas, i)) == writer) return context_has(&shard->context, dot_make(i, counter));
    return shard->context.applied.heirs; /* a writer that no message has named was retired long ago */
}

void unread_free(struct shard *shard) {
    struct unread *u = cache_of(shard)->unread;
    size_t at = 0;
    if (!u) return;
    for (struct stream_notes *notes; (notes = table_next(&u->keys, &at));) {
        drop_gone(u, NULL, notes);
        mem_free(notes);
    }
    assert(!u->count);
    table_fini(&u->keys, &u->account);
    mem_free(u);
    cache_of(shard)->unread = NULL;
}
