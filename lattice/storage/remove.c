#include "lattice/storage/remove.h"

#include "lattice/storage/ghosts.h"

struct doubted_note {
    struct element_name name;
    struct dot dot;
};

void note_may_be_removed(struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct dot dot) {
    if (kind_of(field_hash) != KIND_NOTE) return;
    struct doubted_note note = {{key_hash, field_hash}, dot};
    buf_put(&shard->doubted_notes, &note, sizeof note);
}

static void evicted_notes_may_be_removed(struct shard *shard, struct ghost_walk ghosts, const struct removal *removal) {
    for (struct ghost ghost; ghosts_next(shard, &ghosts, &ghost);)
        if (kind_of(ghost.field_hash) == KIND_NOTE && removal->gone(ghost.dot, removal->arg))
            note_may_be_removed(shard, ghost.key_hash, ghost.field_hash, ghost.dot);
}

struct scoped_removal {
    struct removal *removal;
    bool (*in_scope)(const struct handle *, const void *);
    const void *scope;
};

static bool ghost_in_scope(const struct ghost *ghost, const void *arg) {
    const struct scoped_removal *j = arg;
    struct handle handle;
    handle_init(&handle, NULL, ghost->key_hash, ghost->field_hash);
    return j->in_scope(&handle, j->scope);
}

static bool ghost_goes(const struct ghost *ghost, const struct scoped_removal *j) {
    return (!j->in_scope || ghost_in_scope(ghost, j)) && j->removal->gone(ghost->dot, j->removal->arg);
}

static bool may_keep_value(const struct shard *shard, const struct key *key, uint64_t key_hash, const struct scoped_removal *j) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost_is_value(&ghost) && !ghost_goes(&ghost, j)) return true;
    return key && key_live(key);
}

/* `is_alone`: only the expiry is removed. The hook gets no clock, and a dot only if the expiry applied to all surviving writes. */
static void evicted_expiry_may_be_lost(struct shard *shard, const struct ghost *ghost, const struct scoped_removal *j, bool is_alone) {
    if (ghost->field_hash != KIND_EXPIRY || !ghost_goes(ghost, j)) return;
    const struct key *key = shard_key_by_hash(shard, ghost->key_hash);
    uint64_t text = htobe64((uint64_t)ghost->at_ms);
    struct sibling expiry = {is_alone && !ghost->learned ? ghost->dot : (struct dot){0}, 0, (uint8_t *)&text, EXPIRY_BYTES};
    if (is_alone || may_keep_value(shard, key, ghost->key_hash, j)) shard->hooks->expiry_lost(shard, key, ghost->key_hash, &expiry);
}

static bool is_earlier_write(struct dot dot, const void *of_same_replica) {
    const struct dot *later = of_same_replica;
    return dot_replica(dot) == dot_replica(*later) && dot_counter(dot) < dot_counter(*later);
}

static bool is_or_replaces(struct dot dot, struct dot note) { return dot.v == note.v || is_earlier_write(note, &dot); }

static bool note_stays(struct shard *shard, const struct doubted_note *note) {
    struct key *key = shard_key_by_hash(shard, note->name.key_hash);
    struct handle handle;
    struct ghost ghost;
    bool found = key && handle_find(shard, key, note->name.key_hash, note->name.field_hash, IN_NO_RUN, &handle);
    for (uint32_t i = 0; found && i < handle.element->sibling_count; i++)
        if (is_or_replaces(handle.element->siblings[i].dot, note->dot)) return true;
    for (struct ghost_walk w = ghosts_of(shard, note->name.key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost.field_hash == note->name.field_hash && is_or_replaces(ghost.dot, note->dot)) return true;
    return false;
}

void remove_with_notes(struct shard *shard) {
    struct doubted_note note;
    for (size_t at = 0; at < shard->doubted_notes.len; at += sizeof note) { /* the removals may add older notes */
        memcpy(&note, shard->doubted_notes.data + at, sizeof note);
        if (note_stays(shard, &note)) continue;
        remove_from_key(shard, note.name.key_hash, KIND_KEY, (struct bytes){0}, &(struct removal){is_earlier_write, &note.dot, NULL, NULL});
    }
    buf_fini(&shard->doubted_notes);
}

/* Begins a change of the element with the removal of its writes. */
static void begin_removal(struct shard *shard, struct handle *handle, const struct removal *removal) {
    for (uint32_t i = 0; kind_of(handle->field_hash) == KIND_NOTE && i < handle->element->sibling_count; i++) {
        struct dot dot = handle->element->siblings[i].dot;
        if (removal->gone(dot, removal->arg)) note_may_be_removed(shard, handle->key_hash, handle->field_hash, dot);
    }
    for (uint32_t i = 0; handle->field_hash == KIND_EXPIRY && i < handle->element->sibling_count; i++) {
        const struct sibling *expiry = &handle->element->siblings[i];
        if (removal->gone(expiry->dot, removal->arg)) shard->hooks->expiry_lost(shard, handle->key, handle->key_hash, expiry);
    }
    for (uint32_t i = 0; i < handle->element->sibling_count; i++) {
        const struct sibling *one = &handle->element->siblings[i];
        if (dot_replica(one->dot) == self_of(shard) && removal->gone(one->dot, removal->arg)) shard->hooks->own_removed(shard, handle, one);
    }
    handle_begin_change(shard, handle);
    handle_drop_if(shard, handle, removal->gone, removal->arg);
}

static void remove_from_element(struct shard *shard, struct handle *handle, void *arg) {
    const struct removal *removal = arg;
    bool counts = removal->increment_gone && handle->element->increment_count;
    if (!handle->element->sibling_count && !counts) return;
    begin_removal(shard, handle, removal);
    if (counts) handle_drop_increments_if(shard, handle, removal->increment_gone, &(struct removal_place){handle, removal->arg});
    handle_end_change(shard, handle);
}

void key_free_large_lazily(struct shard *shard, struct key *key, bool (*may)(struct shard *shard, const struct tally *tally)) {
    for (const struct tally *tally = tally_next(key, NULL), *next; tally; tally = next) {
        next = tally_next(key, tally);
        if (key_may_free_lazily(key, tally) && (!may || may(shard, tally))) key_free_lazily(shard, key, tally, NULL, 0);
    }
}

/* Restoring an element costs more than removing one. So a collection is freed lazily only if most of it is removed. */
static void free_removed_lazily(struct shard *shard, struct key *key, const struct removal *removal) {
    for (const struct tally *tally = tally_next(key, NULL), *next; tally; tally = next) {
        struct survivors some = {0};
        next = tally_next(key, tally);
        if (key_may_free_lazily(key, tally) && removal->survivors(shard, tally, removal->arg, &some) &&
            some.item_count <= key_part(key, tally->kind)->live / 2) {
            shard->hooks->buries(shard, key, tally, removal);
            key_free_lazily(shard, key, tally, some.items, some.item_count);
        }
        mem_free(some.items);
    }
}

/* The hooks see the expiry's removal while the elements are still there, whether these are freed lazily or not. */
static void remove_from_all_of(struct shard *shard, struct key *key, uint64_t key_hash, struct removal *removal) {
    struct handle handle;
    if (removal->survivors && shard->tallies && tally_next(key, NULL)) {
        if (handle_find(shard, key, key_hash, KIND_STRING, IN_NO_RUN, &handle)) remove_from_element(shard, &handle, removal);
        if (handle_find(shard, key, key_hash, KIND_EXPIRY, IN_NO_RUN, &handle)) remove_from_element(shard, &handle, removal);
        free_removed_lazily(shard, key, removal);
    }
    key_each(shard, key, remove_from_element, removal);
}

static void tell_removed(struct shard *shard, const struct key *key, uint64_t key_hash, bool was_live, bool by_delete) {
    if (was_live && !key_live(key) && !database_is_hidden(database_of(key_name(key)))) removal_suspect(shard, key_hash);
    shard->hooks->removed(shard, key, key_hash, by_delete);
}

bool remove_from_key(struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct bytes field, struct removal *removal) {
    if (ghosts_count(&shard->ghosts) && (field_hash == KIND_KEY || kind_of(field_hash) == KIND_NOTE))
        evicted_notes_may_be_removed(shard, ghosts_of(shard, key_hash), removal);
    struct ghost ghost;
    if (shard->ghosts.timed && (field_hash == KIND_KEY || field_hash == KIND_EXPIRY))
        for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_seek(shard, &w, KIND_EXPIRY, &ghost);)
            evicted_expiry_may_be_lost(shard, &ghost, &(struct scoped_removal){.removal = removal}, field_hash == KIND_EXPIRY);
    uint64_t ghosts = ghosts_count(&shard->ghosts);
    ghosts_drop_if(shard, key_hash, field_hash, removal->gone, removal->arg);
    if (ghosts_count(&shard->ghosts) < ghosts && field_hash != KIND_EXPIRY) removal_suspect(shard, key_hash);
    struct key *key = shard_key_by_hash(shard, key_hash);
    if (!key) return false;
    bool was_live = key_live(key), survives = false;
    struct handle handle;
    if (kind_of(field_hash) == KIND_KEY) {
        remove_from_all_of(shard, key, key_hash, removal);
        tell_removed(shard, key, key_hash, was_live, true);
        survives = key_live(key);
        key_settle(shard, key, key_hash, was_live);
    } else if (handle_find(shard, key, key_hash, field_hash, field, &handle)) {
        remove_from_element(shard, &handle, removal);
        tell_removed(shard, key, key_hash, was_live, false);
        handle_settle(shard, &handle, was_live);
    }
    return survives;
}

bool may_remove_in_write(const struct shard *shard, struct key_ref ref, const struct key *key, enum kind kind) {
    if (kind_is_remark(kind) || (!shard_is_whole(shard) && !key_is_whole(shard, ref.hash))) return false;
    if (!key) return true;
    if (!key_live(key) || key_has_usual_note(key)) return false;
    bool may_end = kind != KIND_EXPIRY && key_live_elements(key) == 1;
    if (!may_end) return true;
    /* A key that is freed begins anew in the smallest form, and loses its count of uses. One with an expiry is due at once. */
    return form_of(key) != FORM_LOOSE && !key_has_expiry(key) && !shard->tells_all && !shard_table(shard, ref.name)->notes;
}

void remove_in_write(struct shard *shard, struct handle *handle, const struct removal *removal, bool *key_was_live) {
    begin_removal(shard, handle, removal);
    if (!element_live(handle->element) && !shard->tells_all && !shard->tells_keys) {
        if (!key_live(handle->key)) shard->hooks->removed(shard, handle->key, handle->key_hash, false);
        return;
    }
    handle_end_change(shard, handle);
    shard->hooks->removed(shard, handle->key, handle->key_hash, false);
    key_recount(shard, handle->key, handle->key_hash, *key_was_live);
    *key_was_live = key_live(handle->key);
    handle_begin_change(shard, handle);
}

static void remove_in_scope(struct shard *shard, struct handle *handle, void *arg) {
    struct scoped_removal *j = arg;
    if (j->in_scope(handle, j->scope)) remove_from_element(shard, handle, j->removal);
}

static void remove_from_listed(struct shard *shard, struct key *key, struct scoped_removal *j) {
    bool was_live = key_live(key);
    uint64_t hash = key_hash(shard, key);
    if (j->in_scope)
        key_each(shard, key, remove_in_scope, j);
    else
        remove_from_all_of(shard, key, hash, j->removal);
    tell_removed(shard, key, hash, was_live, false);
    key_settle(shard, key, hash, was_live);
}

void remove_from_keys(struct shard *shard, const uint64_t *only, struct removal *removal,
                      bool (*in_scope)(const struct handle *, const void *), const void *scope) {
    struct scoped_removal j = {removal, in_scope, scope};
    size_t count = 0;
    struct key **keys = only ? NULL : keys_list(shard, &count), *one = only ? shard_key_by_hash(shard, *only) : NULL;
    if (one) remove_from_listed(shard, one, &j);
    while (count--) remove_from_listed(shard, keys[count], &j);
    mem_free(keys);
    if (shard_is_whole(shard)) return;
    struct ghost_walk w = only ? ghosts_of(shard, *only) : ghosts_all();
    evicted_notes_may_be_removed(shard, w, removal);
    for (struct ghost ghost; ghosts_next(shard, &w, &ghost);) {
        evicted_expiry_may_be_lost(shard, &ghost, &j, false);
        if (ghost_is_value(&ghost) && ghost_goes(&ghost, &j)) removal_suspect(shard, ghost.key_hash);
    }
    ghosts_drop_all_if(shard, only, in_scope ? ghost_in_scope : NULL, &j, removal->gone, removal->arg);
}

bool dot_is_seen(struct dot dot, const void *context) { return context_has(context, dot); }
bool dot_is_any(struct dot dot, const void *arg) { return (void)dot, (void)arg, true; }

void key_drop_all(struct shard *shard, struct key *key, uint64_t key_hash, void (*clear)(struct shard *, struct handle *, void *),
                  bool (*gone)(struct dot dot, const void *arg), const void *arg) {
    if (key) key_each_live(shard, key, clear, NULL);
    ghosts_drop_if(shard, key_hash, KIND_KEY, gone, arg);
}

void shard_drop_evicted(struct shard *shard) { ghosts_drop_all_if(shard, NULL, NULL, NULL, dot_is_any, NULL); }
