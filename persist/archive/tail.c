/* Takes care of the last writes of a process that died.
 *
 *                              the store has them          the store lacks them
 *   other nodes have them      nothing to do               they store images of the shards: memory has the only copies
 *   other nodes lack them      they read them              lost
 *
 * So the living nodes read the dead process's stream to its end, and store images of the shards of which they have
 * more.
 *
 * Gossip also asks whether a stream is closed and was read completely (archive_is_closed): only then may the cluster
 * forget resets of which that process has not heard.
 *
 * Retired replicas are not asked about. So a node that has started over **rereads** the whole store, unless peers bring their writes. */
#include "lattice/access/loans.h"
#include "persist/archive/state.h"

/* Wait this long after a death: a segment may still arrive, and a process that stops regularly stores its last writes
 * itself. */
#define GRACE_US INT64_C(10000000)
#define LOOK_US INT64_C(5000000)
#define ASKED_US INT64_C(2000000)
#define LESS_US INT64_C(60000000) /* until a stream that could not be read completely is read again */
#define HURRIED_MAX 16u       /* a stop has no time to read more streams, and stores all shards instead */
#define MANIFESTS_READ_MAX 4u /* if a manifest or its objects are damaged, up to this many are tried */

void archive_alive(struct archive *a, const struct replica_id *ids, size_t count) {
    struct tails *t = &a->tails;
    pthread_mutex_lock(&a->lock);
    t->alive = mem_realloc(t->alive, count * sizeof *ids);
    if (count) memcpy(t->alive, ids, count * sizeof *ids);
    t->alive_count = count;
    pthread_mutex_unlock(&a->lock);
}

void archive_doubt(struct archive *a, const struct replica_id *ids, size_t count) {
    pthread_mutex_lock(&a->lock);
    a->tails.doubted.len = 0;
    if (count) buf_put(&a->tails.doubted, ids, count * sizeof *ids);
    pthread_mutex_unlock(&a->lock);
}

static bool is_in(const struct replica_id *ids, size_t count, struct replica_id id) {
    for (size_t i = 0; i < count; i++)
        if (replica_id_compare(ids[i], id) == 0) return true;
    return false;
}

/* False for a past, and for a retired replica: its stream was closed and read before. */
static bool has_stream(const struct archive *a, uint32_t replica) {
    return !replica_is_past(a->config.replicas, replica) && !replica_is_retired(a->config.replicas, replica);
}

/* The record for a replica. Call with the archive's lock. NULL: there are too many replicas, or it has no stream. */
static struct asked *asked_about(struct archive *a, struct replica_id id) {
    struct tails *t = &a->tails;
    uint32_t index, at = t->asked_count;
    if (replicas_intern(a->config.replicas, id, &index) != STATUS_OK || !has_stream(a, index)) return NULL;
    while (at && t->asked[at - 1].replica >= index) at--;
    if (at < t->asked_count && t->asked[at].replica == index) return &t->asked[at];
    t->asked = mem_realloc(t->asked, (t->asked_count + 1) * sizeof *t->asked);
    memmove(t->asked + at + 1, t->asked + at, (t->asked_count++ - at) * sizeof *t->asked);
    t->asked[at] = (struct asked){.replica = index};
    return &t->asked[at];
}

static void forget_retired(struct archive *a) {
    struct tails *t = &a->tails;
    uint32_t kept = 0;
    pthread_mutex_lock(&a->lock);
    for (uint32_t i = 0; i < t->asked_count; i++)
        if (has_stream(a, t->asked[i].replica)) t->asked[kept++] = t->asked[i];
    t->asked_count = kept;
    pthread_mutex_unlock(&a->lock);
}

static bool is_answered(const struct asked *it, bool for_good) { return it->closed && (it->by_others || !for_good); }

bool archive_is_closed(struct archive *a, struct replica_id id, bool close, bool for_good) {
    int64_t now_us = a->config.clock.now(a->config.clock.self).mono_us;
    bool closed = false;
    pthread_mutex_lock(&a->lock);
    struct asked *it = asked_about(a, id);
    if (it) {
        closed = is_answered(it, for_good);
        if ((close && !it->close) || (for_good && !it->for_good)) it->at_us = 0; /* gossip asks for more than before: look at once */
        it->asked_us = now_us > 0 ? now_us : 1;
        it->close = close;
        it->for_good = for_good;
    }
    pthread_mutex_unlock(&a->lock);
    return closed;
}

/* Call with the archive's lock. */
static void note_closed(struct archive *a, struct replica_id id, bool by_others) {
    struct asked *it = asked_about(a, id);
    if (!it) return;
    it->closed = true;
    it->by_others = it->by_others || by_others;
}

void tail_was_closed(struct archive *a, struct replica_id id, bool by_others) {
    pthread_mutex_lock(&a->lock);
    note_closed(a, id, by_others);
    pthread_mutex_unlock(&a->lock);
}

static bool is_alive(struct archive *a, struct replica_id id) {
    struct tails *t = &a->tails;
    pthread_mutex_lock(&a->lock);
    bool alive = is_in(t->alive, t->alive_count, id);
    pthread_mutex_unlock(&a->lock);
    return alive || replica_id_compare(id, a->config.self) == 0;
}

/* The number of writes that are here, by replica, added up over all shards. */
static struct vclock sums_of(struct archive *a) {
    struct vclock *applied = archive_applied(a), sums = {0};
    for (uint32_t s = 0; s < a->config.shard_count; s++)
        VCLOCK_EACH(e, &applied[s])
            if (has_stream(a, e->replica)) vclock_raise(&sums, e->replica, vclock_get(&sums, e->replica) + e->counter);
    archive_free_vectors(a, applied);
    return sums;
}

void tail_begin(struct archive *a) { a->tails.sums = sums_of(a); }

static void lose(struct tails *t, struct lost lost) {
    for (size_t i = 0; i < t->lost_count; i++)
        if (replica_id_compare(t->lost[i].id, lost.id) == 0) {
            t->lost[i].owes = t->lost[i].owes || lost.owes;
            return;
        }
    t->lost = mem_realloc(t->lost, (t->lost_count + 1) * sizeof *t->lost);
    t->lost[t->lost_count++] = lost;
}

/* Finds processes that died and have written something since the last check at which they were alive. */
static void find_new_dead(struct archive *a) {
    struct tails *t = &a->tails;
    struct vclock now = sums_of(a), sums = {0};
    VCLOCK_EACH(e, &now) {
        uint64_t before = vclock_get(&t->sums, e->replica);
        struct replica_id id = replicas_id(a->config.replicas, e->replica);
        bool alive = is_alive(a, id);
        vclock_raise(&sums, e->replica, alive ? before : e->counter);
        if (!alive && e->counter != before) lose(t, (struct lost){id, a->now.mono_us + GRACE_US, true});
    }
    vclock_fini(&now);
    vclock_fini(&t->sums);
    t->sums = sums;
    forget_retired(a);
}

/* Remembers how many segments of a stream are being read. True: it has more than last time. */
static bool note_segments(struct archive *a, struct replica_id id, uint64_t segments) {
    pthread_mutex_lock(&a->lock);
    struct asked *it = asked_about(a, id);
    bool more = it && segments > it->segments;
    if (more) it->segments = segments;
    pthread_mutex_unlock(&a->lock);
    return more;
}

void tail_was_read(struct archive *a, struct replica_id id, uint64_t segments) { note_segments(a, id, segments); }

void tail_check_listed(struct archive *a, const struct listing *segments) {
    struct replica_id id;
    uint64_t number;
    for (size_t i = 0; i < segments->count; i++) {
        if (!search_is_newest(segments, i, &id, &number) || is_alive(a, id)) continue;
        if (note_segments(a, id, number + 1)) lose(&a->tails, (struct lost){id, a->now.mono_us + GRACE_US, false});
    }
}

bool tail_is_open(struct archive *a, struct replica_id id) {
    if (is_alive(a, id)) return true;
    pthread_mutex_lock(&a->lock);
    const struct asked *it = asked_about(a, id);
    bool is_open = it && !it->closed;
    pthread_mutex_unlock(&a->lock);
    return is_open;
}

bool tail_is_unheard(struct archive *a, struct replica_id id) { return !is_alive(a, id) && tail_is_open(a, id); }

/* True if gossip still waits for the answer. It repeats its question until it no longer needs the answer. */
static bool is_asked(const struct archive *a, const struct asked *it) {
    return it->asked_us && a->now.mono_us - it->asked_us < ASKED_US && !is_answered(it, it->for_good);
}

/* Takes the next stream that gossip asks about and that is due. */
static bool take_asked(struct archive *a, struct replica_id *id, struct asked *out) {
    struct tails *t = &a->tails;
    bool any = false;
    pthread_mutex_lock(&a->lock);
    for (uint32_t i = 0; i < t->asked_count && !any; i++) {
        struct asked *it = &t->asked[i];
        if (!is_asked(a, it) || it->at_us > a->now.mono_us) continue;
        *id = replicas_id(a->config.replicas, it->replica);
        if (!it->since_us) it->since_us = a->now.mono_us;
        it->at_us = a->now.mono_us + LOOK_US;
        *out = *it;
        any = true;
    }
    pthread_mutex_unlock(&a->lock);
    return any;
}

/* Their heads say whether a checkpoint is wanted (wanted.c). */
static void find_doubted(struct archive *a) {
    struct tails *t = &a->tails;
    struct replica_id id;
    pthread_mutex_lock(&a->lock);
    for (size_t at = 0; at < t->doubted.len; at += sizeof id) {
        memcpy(&id, t->doubted.data + at, sizeof id);
        lose(t, (struct lost){id, a->now.mono_us, false});
    }
    pthread_mutex_unlock(&a->lock);
}

/* A node that stops may have the last copy of a dead one's writes, and has no time to wait. */
static void hurry_for_stop(struct archive *a) {
    struct tails *t = &a->tails;
    find_new_dead(a);
    if (t->lost_count > HURRIED_MAX) {
        for (uint32_t s = 0; s < a->config.shard_count; s++) archive_owe(a, s);
        t->lost_count = t->before_stop = 0;
    }
    for (size_t i = 0; i < t->lost_count; i++) {
        t->lost[i].at_us = a->now.mono_us;
        if (t->lost[i].owes) t->before_stop = i + 1;
    }
}

/* Gossip may have hundreds of streams closed, one after the other. Writes that the store lacks are found without that. */
bool tail_delays_stop(struct archive *a) {
    const struct tails *t = &a->tails;
    return atomic_load(&a->flushing) && (atomic_load(&t->must_hurry) || t->before_stop || (t->step != TAIL_IDLE && t->owes && !t->close));
}

/* Takes the next dead process that is due. */
static bool take_lost(struct archive *a, struct lost *out) {
    struct tails *t = &a->tails;
    if (a->now.mono_us >= t->look_at_us) {
        t->look_at_us = a->now.mono_us + LOOK_US;
        find_doubted(a);
        find_new_dead(a);
    }
    archive_wake_by(a, t->lost_count && t->lost[0].at_us < t->look_at_us ? t->lost[0].at_us : t->look_at_us);
    if (!t->lost_count || a->now.mono_us < t->lost[0].at_us) return false;
    *out = t->lost[0];
    t->before_stop -= t->before_stop > 0;
    memmove(t->lost, t->lost + 1, --t->lost_count * sizeof *t->lost);
    return true;
}

/* True if the store has writes of the process that are not here. A reread must assume that. */
static bool is_less_here(struct archive *a) {
    struct tails *t = &a->tails;
    uint32_t index;
    bool any = t->reread.runs;
    if (replicas_intern(a->config.replicas, t->id, &index) != STATUS_OK) return false;
    for (uint32_t s = 0; s < a->config.shard_count && !any; s++) {
        shard_borrow(a->config.shards[s]);
        any = vclock_get(shard_applied(a->config.shards[s]), index) < t->stored[s];
        shard_give_back(a->config.shards[s]);
    }
    return any;
}

/* True if there are writes of the process here that the store lacks. If `owe` is set, images of their shards will be
 * sent. */
static bool is_more_here(struct archive *a, bool owe) {
    struct tails *t = &a->tails;
    uint32_t index;
    bool any = false;
    if (replicas_intern(a->config.replicas, t->id, &index) != STATUS_OK) return false;
    for (uint32_t s = 0; s < a->config.shard_count; s++) {
        shard_borrow(a->config.shards[s]);
        bool more = vclock_get(shard_applied(a->config.shards[s]), index) > t->stored[s];
        shard_give_back(a->config.shards[s]);
        any = any || more;
        if (more && owe) archive_owe(a, s);
    }
    return any;
}

static void store_has(struct archive *a, uint32_t shard, uint64_t counter) {
    if (counter > a->tails.stored[shard]) a->tails.stored[shard] = counter;
}

static void visit_stream(struct archive *a, size_t from, size_t covered, size_t to) {
    struct tails *t = &a->tails;
    (void)from;
    for (size_t i = covered; i < to; i++) listing_add(&t->sweep.items, bytes_str(t->listing.keys[i].key), t->listing.keys[i].size);
}

static void saw_head(struct archive *a, const struct segment_head *head) {
    /* Only the last segment says whether the stream is closed: a closing segment may have been put into a gap, while
     * the writer went on. */
    if (head->number + 1 == a->tails.next) {
        a->tails.is_closed = head->closed;
        a->tails.by_others = head->closed && !head->by_next;
        a->tails.images_before = segment_images_before(head);
    }
    for (uint32_t s = 0; s < head->shard_count; s++) store_has(a, s, head->upto[s]);
    wanted_saw_head(a, head);
}

static void visit_segment(struct archive *a, const struct listed *item, struct fetch *f) { read_segment(a, item, f, saw_head); }

static void list_stream(struct archive *a) {
    struct tails *t = &a->tails;
    char first[LAYOUT_KEY_BYTES];
    layout_segment_key(first, t->id, 0);
    if (t->reread.runs) listing_begin_exact(a, &t->listing, &a->config.store, "segment/", NULL);
    else listing_begin_row(a, &t->listing, &a->config.store, first, true);
    if (!t->has_floors) return;
    listing_keep_within(&t->listing, &a->compactor.older_floors);
    if (t->reread.runs || bounds_of(&t->listing.bounds, t->id).first < 2) return;
    bounds_start(&t->listing.bounds, t->id, first);
    listing_start_after(&t->listing, first);
}

/* The number of the next segment of the stream. */
static uint64_t next_of(const struct listing *stream) {
    struct replica_id id;
    uint64_t number;
    return stream->count && layout_read_segment_key(bytes_str(stream->keys[stream->count - 1].key), &id, &number) ? number + 1 : 0;
}

static void begin(struct archive *a, struct replica_id id, bool close, bool for_good, bool owes) {
    struct tails *t = &a->tails;
    t->id = id;
    t->close = close;
    t->for_good = for_good;
    t->is_closed = t->by_others = t->collected = t->second = false;
    a->reader.vanished = false;
    t->owes = owes;
    t->has_floors = true;
    pthread_mutex_lock(&a->lock);
    t->stale = false;
    pthread_mutex_unlock(&a->lock);
    t->stored = t->stored ? t->stored : mem_zero(a->config.shard_count, sizeof *t->stored);
    memset(t->stored, 0, a->config.shard_count * sizeof *t->stored);
    list_stream(a);
    t->step = TAIL_LISTING;
}

static bool begin_lost(struct archive *a) {
    struct lost lost;
    if (!take_lost(a, &lost)) return false;
    begin(a, lost.id, false, false, lost.owes);
    return true;
}

static bool begin_asked(struct archive *a) {
    struct replica_id id;
    struct asked asked;
    if (!take_asked(a, &id, &asked)) return false;
    begin(a, id, asked.close, asked.for_good, asked.close); /* a process that may be alive stores its writes itself */
    a->tails.collected = !asked.for_good && a->now.mono_us - asked.since_us >= GRACE_US;
    return true;
}

static uint32_t count_shards_without(struct archive *a, struct dot step) {
    uint32_t count = 0;
    for (uint32_t s = 0; s < a->config.shard_count && step.v; s++) {
        shard_borrow(a->config.shards[s]);
        count += vclock_get(shard_applied(a->config.shards[s]), dot_replica(step)) < dot_counter(step);
        shard_give_back(a->config.shards[s]);
    }
    return count;
}

/* A shard with the last step has the writes of all retired replicas. The store is left alone while peers bring more such shards. */
static void look_for_retired(struct archive *a) {
    struct reread *r = &a->tails.reread;
    if (!r->attempts_left || (r->shards && a->now.mono_us - r->looked_us < ASKED_US)) return;
    struct dot last = past_last(a->config.replicas);
    uint32_t shards = count_shards_without(a, last);
    if (shards != r->shards) r->at_us = a->now.mono_us + GRACE_US;
    if (last.v && !shards) r->attempts_left = 0;
    r->looked_us = a->now.mono_us;
    r->shards = shards;
}

void tail_start_over(struct archive *a) {
    struct reread *r = &a->tails.reread;
    r->attempts_left = VANISHED_MAX;
    r->shards = UINT32_MAX;
    r->looked_us = a->now.mono_us - ASKED_US;
}

static bool begin_reread(struct archive *a) {
    struct reread *r = &a->tails.reread;
    struct dot last = r->shards && a->now.mono_us >= r->at_us ? past_last(a->config.replicas) : (struct dot){0};
    r->runs = last.v;
    if (r->runs) begin(a, replicas_id(a->config.replicas, dot_replica(last)), false, false, false);
    return r->runs;
}

static void end_reread(struct archive *a) {
    struct tails *t = &a->tails;
    struct reread *r = &t->reread;
    pthread_mutex_lock(&a->lock);
    if (!t->stale && r->attempts_left) r->attempts_left = a->reader.vanished || t->search.vanished ? r->attempts_left - 1 : 0;
    pthread_mutex_unlock(&a->lock);
    if (!r->attempts_left) r->shards = 0;
    r->runs = false;
}

static void visit_part(struct archive *a, const struct listed *item, struct fetch *f) {
    if (!read_part(a, item, f)) a->tails.is_damaged = true;
}

/* Notes which writes of the process a checkpoint object has, and reads the object if some of them are not here. The
 * segments with these writes have been deleted. */
static void take_part(struct archive *a, const struct manifest_part *part, uint32_t index) {
    struct tails *t = &a->tails;
    bool more = false;
    for (uint32_t s = 0; s < part->count; s++) {
        uint64_t there = vclock_get(&part->applied[s], index);
        store_has(a, part->first + s, there);
        more = more || there > vclock_get(&t->had[part->first + s], index);
        more = more || (t->reread.runs && !vclock_covers(&t->had[part->first + s], &part->applied[s]));
    }
    if (more) listing_add(&t->sweep.items, part->key, part->bytes);
}

/* Reads the manifest that was fetched. False: it is missing or damaged. */
static bool read_manifest(struct archive *a) {
    struct tails *t = &a->tails;
    struct manifest m;
    struct buf text = {0};
    uint32_t index;
    bool good = archive_open_manifest(a, &t->fetch, &text, &m);
    a->reader.vanished = a->reader.vanished || t->fetch.request.result == STORE_MISSING;
    if (good) manifest_learn(&m, buf_bytes(&text), a->config.replicas);
    archive_free_vectors(a, t->had);
    t->had = archive_applied(a);
    sweep_begin(&t->sweep);
    if (good && replicas_intern(a->config.replicas, t->id, &index) == STATUS_OK)
        for (uint32_t i = 0; i < m.part_count; i++) take_part(a, &m.parts[i], index);
    if (good) manifest_fini(&m);
    buf_fini(&text);
    return good;
}

static bool fetch_next_manifest(struct archive *a) {
    struct tails *t = &a->tails;
    t->is_damaged = false;
    if (t->manifests.count - t->look >= MANIFESTS_READ_MAX) return false;
    if (!manifests_fetch(a, &t->fetch, &a->config.store, &t->manifests, &t->look)) return false;
    t->step = TAIL_MANIFEST;
    return true;
}

static void finish(struct archive *a) {
    a->tails.step = TAIL_IDLE;
    a->progress = true;
}

/* The stream is closed and was read. That does not count if this node has started over since, because it has dropped
 * what it had read. */
static void finish_closed(struct archive *a) {
    struct tails *t = &a->tails;
    pthread_mutex_lock(&a->lock);
    if (!t->stale) note_closed(a, t->id, t->by_others);
    pthread_mutex_unlock(&a->lock);
    finish(a);
}

void close_stream(struct archive *a, struct creation *c, struct replica_id writer, uint64_t number, const uint64_t *upto, uint64_t images_before) {
    char key[LAYOUT_KEY_BYTES];
    struct buf text = {0};
    struct segment_head head = {.writer = writer, .number = number, .made_ms = a->now.wall_ms, .closed = true, .by_next = writer.node == a->config.self.node,
                                .shard_count = a->config.shard_count, .images_before = images_before};
    head.upto = (uint64_t *)(uintptr_t)upto; /* it is not changed */
    segment_head_write(&head, a->config.replicas, &text);
    layout_segment_key(key, writer, number);
    creation_begin(a, c, key, OBJECT_SEGMENT, buf_bytes(&text), (struct bytes){0});
    buf_fini(&text);
}

/* Objects were missing. True if the stream must be read again, since a newer manifest should have their writes. After
 * VANISHED_MAX attempts they count as lost. */
static bool must_look_again(struct archive *a, bool missing) {
    pthread_mutex_lock(&a->lock);
    struct asked *it = asked_about(a, a->tails.id);
    bool again = missing && it && it->vanished < VANISHED_MAX;
    if (it) it->vanished = again ? it->vanished + 1 : missing ? VANISHED_MAX : 0;
    pthread_mutex_unlock(&a->lock);
    return again;
}

static void postpone(struct archive *a) {
    pthread_mutex_lock(&a->lock);
    struct asked *it = asked_about(a, a->tails.id);
    if (it && it->close == a->tails.close && it->for_good == a->tails.for_good) it->at_us = a->now.mono_us + LESS_US;
    pthread_mutex_unlock(&a->lock);
}

/* The stream was read to its end. Decides what follows: read it again, store what it lacks, close it, or report that
 * it is closed. */
static void end(struct archive *a) {
    struct tails *t = &a->tails;
    bool needs_older = t->reread.runs ? t->is_damaged : is_less_here(a) || !t->listing.count;
    if (t->has_floors && needs_older && (t->reread.runs || bounds_of(&t->listing.bounds, t->id).first)) { /* the checkpoint did not help */
        t->has_floors = t->second = false;
        list_stream(a);
        t->step = TAIL_LISTING;
        return;
    }
    if (t->reread.runs) {
        end_reread(a);
        finish(a);
        return;
    }
    bool less = is_less_here(a);
    if (must_look_again(a, (a->reader.vanished || t->search.vanished) && (less || !t->listing.count))) {
        lose(t, (struct lost){t->id, a->now.mono_us + GRACE_US, t->owes});
        finish(a);
        return;
    }
    if (less) postpone(a);
    if (t->owes && is_more_here(a, true)) archive_count(a, tails, 1);
    if (t->close && (t->for_good ? !t->by_others : !t->is_closed && t->next)) {
        close_stream(a, &t->creation, t->id, t->next, t->stored, t->images_before);
        t->step = TAIL_CLOSING;
    } else if (t->is_closed || (t->collected && !t->next)) {
        finish_closed(a);
    } else {
        finish(a);
    }
}

static void begin_search(struct archive *a) {
    struct tails *t = &a->tails;
    archive_free_vectors(a, t->had);
    t->had = archive_applied(a);
    sweep_begin(&t->sweep);
    search_begin(&t->search, &t->listing, &a->config.store, t->had);
    t->step = TAIL_SEARCHING;
    a->progress = true;
}

/* Images may have filled gaps before segments. In a reread, those of other streams do that too. */
static void end_checkpoints(struct archive *a, bool has_read_some) {
    a->tails.second = has_read_some || a->tails.reread.runs;
    if (a->tails.second) begin_search(a);
    else end(a);
}

void tail_step(struct archive *a) {
    struct tails *t = &a->tails;
    if (atomic_exchange(&t->must_hurry, false)) {
        hurry_for_stop(a);
        if (t->inheritance == INHERITANCE_NONE) t->inheritance = INHERITANCE_UNREAD;
    }
    if (t->inheritance == INHERITANCE_UNREAD && !tail_delays_stop(a)) t->inheritance = INHERITANCE_READ;
    look_for_retired(a);
    atomic_store(&t->has_unread, t->reread.attempts_left && (t->lost_count || t->step != TAIL_IDLE));
    switch (t->step) {
    case TAIL_IDLE: /* alternates between the two, so that processes which keep writing cannot delay the answers for gossip */
        if (begin_reread(a)) break;
        t->turn = !t->turn;
        if (t->turn ? !begin_lost(a) : !begin_asked(a)) t->turn ? begin_asked(a) : begin_lost(a);
        break;
    case TAIL_LISTING:
        if (!listing_over(a, &t->listing)) break;
        t->next = next_of(&t->listing);
        t->images_before = 0;
        note_segments(a, t->id, t->next);
        begin_search(a);
        break;
    case TAIL_SEARCHING:
        if (!search_over(a, &t->search, visit_stream, saw_head)) break;
        t->step = TAIL_READING;
        a->progress = true;
        break;
    case TAIL_READING:
        if (!sweep_over(a, &t->sweep, &a->config.store, STORE_GET, visit_segment)) break;
        patch_bases_fini(&a->reader.bases);
        if (t->second) {
            if (!t->is_damaged || !is_less_here(a) || !fetch_next_manifest(a)) end(a);
        } else if (!t->listing.count || is_less_here(a) || (t->owes && is_more_here(a, false))) {
            manifests_list_recent(a, &t->manifests);
            t->step = TAIL_MANIFESTS;
        } else {
            end(a);
        }
        break;
    case TAIL_MANIFESTS:
        if (!listing_over(a, &t->manifests)) break;
        t->look = t->manifests.count;
        if (!fetch_next_manifest(a)) end_checkpoints(a, false);
        break;
    case TAIL_MANIFEST:
        if (!fetch_over(a, &t->fetch)) break;
        if (!read_manifest(a) && fetch_next_manifest(a)) break;
        t->step = TAIL_PARTS;
        a->progress = true;
        break;
    case TAIL_PARTS:
        if (!sweep_over(a, &t->sweep, &a->config.store, STORE_GET, visit_part)) break;
        end_checkpoints(a, t->sweep.items.count > 0);
        break;
    case TAIL_CLOSING:
        if (!creation_over(a, &t->creation)) break;
        if (t->creation.state == CREATION_TAKEN) { /* the name is taken by a late segment, or by another node that closes the stream */
            /* The same name is taken again, so that object is not listed yet; gossip will ask again. */
            bool again = strcmp(t->taken, t->creation.key) == 0;
            memcpy(t->taken, t->creation.key, sizeof t->taken);
            if (again) finish(a);
            else begin(a, t->id, true, t->for_good, t->owes);
            break;
        }
        list_stream(a);
        t->step = TAIL_CLOSED;
        break;
    /* If this process was suspended, the writer may have continued, and the segments that were listed may have been
     * deleted. */
    case TAIL_CLOSED:
        if (!listing_over(a, &t->listing)) break;
        if (next_of(&t->listing) > t->next + 1) {
            begin(a, t->id, true, t->for_good, t->owes);
            break;
        }
        archive_count(a, closed, 1);
        t->by_others = t->by_others || t->id.node != a->config.self.node;
        finish_closed(a);
        break;
    }
}

void tail_fini(struct archive *a) {
    struct tails *t = &a->tails;
    listing_fini(&t->listing);
    listing_fini(&t->manifests);
    fetch_fini(&t->fetch);
    fetch_fini(&t->search.fetch);
    sweep_fini(&t->sweep);
    creation_fini(&t->creation);
    mem_free(t->alive);
    buf_fini(&t->doubted);
    mem_free(t->asked);
    mem_free(t->lost);
    mem_free(t->stored);
    vclock_fini(&t->sums);
    archive_free_vectors(a, t->had);
}
