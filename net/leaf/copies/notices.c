/* Takes the member's items: invalidations, and the answers to fetches. */
#include "net/leaf/copies/state.h"
#include "net/leaf/order.h"

#define COPY_SHARE 4U /* one copy may take 1/4 of the memory. A collection is much larger than its dump */

/* ------------------------------------------------------------ invalidations */

static void spoil(struct copy_fetch *f, enum copy_state outcome) {
    if (f && f->has_started && f->outcome < outcome) f->outcome = outcome;
}

static void invalidate(struct copies *all, struct copy *c, const void *arg) {
    (void)arg;
    copy_invalidate(all, c);
    spoil(c->fetch, STATE_INVALID);
    if (c->refetches && !c->fetch && fetches_have_room(all)) {
        fetches_begin(all, c, FETCH_PLAIN);
        fetches_flush(all);
    }
    c->refetches = false;
}

static void invalidate_suspect(struct copies *all, struct copy *c, const void *arg) {
    if (copy_is_silent(all, c)) invalidate(all, c, arg);
    if (c->state == STATE_SUSPECT) copy_invalidate(all, c);
    if (c->fetch && c->fetch->outcome == STATE_SUSPECT) spoil(c->fetch, STATE_INVALID);
}

void copies_invalidate_suspect(struct copies *all, uint64_t id) { ids_visit(all, id, invalidate_suspect); }

static void take_flush(struct copies *all) {
    all->is_flushing = true;
    copies_visit_all(all, invalidate, NULL);
    all->is_flushing = false;
}

static void suspect(struct copies *all, struct copy *c, const void *slots) {
    if (slots && !slot_set_has(slots, c->slot)) return;
    spoil(c->fetch, STATE_SUSPECT);
    c->refetches = false;
    if (c->state != STATE_VALID) return;
    c->vouched_us = copy_vouched_us(all, c);
    c->last_epoch = all->epoch;
    copy_set_state(all, c, copy_has_content(c) ? STATE_SUSPECT : STATE_INVALID);
}

void copies_suspect(struct copies *all, const struct slot_set *slots) {
    copies_visit_all(all, suspect, slots);
    all->epoch++;
    sweep_restart_checks(all);
}

static void take_slots(struct copies *all, enum copy_notice notice, struct unpacker *u) {
    struct slot_set slots;
    uint64_t lag_ms = notice == COPY_SILENT ? unpack_number(u) : 0;
    slot_set_unpack(u, &slots);
    if (u->bad) return;
    if (notice == COPY_SUSPECT)
        copies_suspect(all, &slots);
    else
        age_take_lag(all, &slots, (uint32_t)min_u64(lag_ms, UINT32_MAX));
}

static void take_purge(struct copies *all, struct unpacker *u) {
    struct received_purge purge = {.tag = unpack_number(u)};
    purge.how = (enum purge_how)unpack_at_most(u, PURGE_HOWS - 1);
    purge.clock = unpack_number(u);
    if (u->bad) return;
    tags_take_purge(all, purge);
    order_note_purge(all->host->upstream, purge.tag, purge.clock, purge.how == PURGE_SOFT);
}

/* ------------------------------------------------------------------ answers */

static void take_start(struct copies *all, struct copy_fetch *f, uint64_t id) {
    fetch_note_start(all, f);
    if (!ids_take_start(all, f, id)) spoil(f, STATE_INVALID);
}

static void mark_uncopied(struct copies *all, struct copy *c) {
    copy_drop_value(all, c, CONTENT_UNCOPIED);
    c->until_ms = node_now(all->node).wall_ms + UNCOPIED_MS;
}

/* A newer member may send a type that this release cannot read. */
static void take_value(struct copies *all, struct copy *c, struct unpacker *u) {
    uint64_t digest = unpack_number(u), version = unpack_number(u);
    struct key_transfer t;
    if (!key_transfer_unpack(u, &t) || (t.kind != TRANSFER_STRING && t.kind != TRANSFER_DUMP)) {
        unpack_fail(u);
        return;
    }
    costs_note_value(c, t.value.len);
    if (copy_set_value(all, c, &t) && c->value_bytes <= copies_memory_limit(all) / COPY_SHARE) {
        c->digest = digest;
        c->version = version;
    } else {
        mark_uncopied(all, c);
    }
}

static void take_same(struct copies *all, struct copy *c, struct unpacker *u) {
    uint64_t version = unpack_number(u);
    int64_t until_ms = (int64_t)unpack_at_most(u, INT64_MAX);
    if (u->bad) return;
    if (version) c->version = version;
    atomic_fetch_add(&all->counts.unchanged, 1);
    if (!copy_set_expiry(all, c, until_ms ? until_ms : EXPIRY_NEVER)) mark_uncopied(all, c);
}

static enum fetch_end take_answer(struct copies *all, struct copy_fetch *f, enum copy_notice notice, struct unpacker *u) {
    struct copy *c = f->copy;
    c->is_unreachable = notice == COPY_UNREACHABLE;
    c->was_cancelled = notice == COPY_CANCELLED;
    switch (notice) {
    case COPY_VALUE:
        take_value(all, c, u);
        break;
    case COPY_SAME:
        take_same(all, c, u);
        break;
    case COPY_UNCOPIED:
        mark_uncopied(all, c);
        costs_note_uncopied(all, f);
        break;
    case COPY_ABSENT:
        if (c->content != CONTENT_ABSENT) copy_drop_value(all, c, CONTENT_ABSENT);
        break;
    case COPY_CANCELLED:
        atomic_fetch_add(&all->counts.cancelled_fetches, 1);
        return END_NEEDS_VALUE; /* for reads that have joined since */
    case COPY_CHANGED:
        copy_invalidate(all, c);
        copy_drop_value(all, c, CONTENT_NONE);
        return f->kind == FETCH_CHECK ? END_NEEDS_VALUE : END_FAILED;
    default:
        return END_FAILED;
    }
    if (u->bad) return END_FAILED;
    if (c->state == STATE_INVALID) c->first_epoch = all->epoch;
    c->vouched_us = f->asked_us;
    c->is_only_leased = f->mark & MARK_ONLY_LEASED;
    c->leased_until_ms = (int64_t)(f->mark / MARK_LEASE);
    copy_set_state(all, c, f->outcome);
    refresh_take_answer(all, f);
    tags_apply_recent(all, c, f->purges);
    if (f->kind == FETCH_IF_CHANGED) atomic_fetch_add(&all->counts.fetches, 1);
    if (f->is_for_lease)
        all->unleased_bytes = c->content == CONTENT_VALUE && !c->is_marked_stale ? all->unleased_bytes + c->value_bytes : 0;
    return END_ANSWERED;
}

static void take_about_fetch(struct copies *all, enum copy_notice notice, struct unpacker *u) {
    struct copy_fetch *f = fetch_find(all, unpack_number(u));
    if (!f || f->has_started == (notice == COPY_STARTED)) {
        unpack_fail(u);
        return;
    }
    uint32_t shard = f->copy->shard;
    copies_lock(all, shard);
    if (notice == COPY_STARTED)
        take_start(all, f, unpack_number(u));
    else if (notice == COPY_LEASED)
        f->mark = unpack_number(u);
    else
        fetch_end(all, f, take_answer(all, f, notice, u));
    copies_unlock(all, shard);
    eviction_make_room(all);
}

/* The answer renews nothing. A copy may have ended without an INVALID, as by a purge, and its readers then need the value. */
static void end_tracked(struct copies *all, struct copy_fetch *f, int64_t now_us) {
    const struct copy *c = f->copy;
    uint32_t shard = c->shard;
    copies_lock(all, shard);
    take_start(all, f, c->id);
    fetch_end(all, f, c->state == STATE_VALID && copy_is_young(all, c, now_us) ? END_ANSWERED : END_NEEDS_VALUE);
    copies_unlock(all, shard);
}

static void take_tracked(struct copies *all, struct unpacker *u) {
    int64_t now_us = age_now_us(all);
    uint64_t number = unpack_number(u);
    for (uint64_t left = unpack_at_most(u, FETCHES_OPEN_MAX); left && !u->bad; left--) {
        struct copy_fetch *f = fetch_find(all, number++);
        if (f && f->kind == FETCH_IF_CHANGED && !f->has_started)
            end_tracked(all, f, now_us);
        else
            unpack_fail(u);
    }
}

void notices_take(void *state, struct unpacker *frame) {
    struct copies *all = state;
    while (unpack_more(frame)) {
        enum copy_notice notice = (enum copy_notice)unpack_at_most(frame, COPY_NOTICES - 1);
        switch (notice) {
        case COPY_INVALID:
            ids_visit(all, unpack_number(frame), invalidate);
            break;
        case COPY_FLUSHED:
            take_flush(all);
            break;
        case COPY_SUSPECT:
        case COPY_SILENT:
            take_slots(all, notice, frame);
            break;
        case COPY_TRACKED:
            take_tracked(all, frame);
            break;
        case COPY_PURGED:
            take_purge(all, frame);
            break;
        default:
            take_about_fetch(all, notice, frame);
        }
    }
    if (all->counts.suspect_copies) sweep_checks(all, node_now(all->node).mono_us);
}
