/* Local writes and the replication log.
 *
 * A write takes the next dot, removes every dot of its element that this node has seen, adds its own, and appends a record
 * to the log. The record lists the removed dots of other replicas. Those of this node are left out: its newer write implies
 * that they are gone. The shard stays locked for all of this. */
#include <assert.h>
#include <stdlib.h>

#include "core/hlc.h"
#include "core/hot.h"
#include "core/minmax.h"
#include "lattice/replication/state.h"

INLINED uint64_t shard_tick(struct shard *shard, int64_t now_ms) {
    shard_assert_held(shard);
    end_conditions(shard);
    if (clock_is_conditional(hlc_tick(&shard->clock, now_ms))) shard->clock = clock_aligned(shard->clock);
    return shard->clock;
}

uint64_t shard_begin_condition(struct shard *shard, enum write_condition condition) {
    uint64_t plain = shard->clock;
    if (replication_of(shard)->clock_held) shard->clock = conditional_clock(shard, plain, condition);
    return plain;
}

void shard_end_condition(struct shard *shard, uint64_t plain) {
    if (replication_of(shard)->clock_held && clock_is_conditional(shard->clock)) shard->clock = plain;
}

void shard_write_at(struct shard *shard, uint64_t clock) {
    shard_assert_held(shard);
    assert(clock >= shard->clock);
    shard->clock = clock;
    replication_of(shard)->clock_held = true;
}

static __attribute__((noinline)) uint64_t apply_next(struct context *c, uint32_t self) {
    uint64_t n = vclock_get(&c->applied, self) + 1;
    context_apply(c, self, n);
    return n;
}

INLINED uint64_t next_dot(struct shard *shard, int64_t now_ms) {
    shard_assert_held(shard);
    struct context *c = &shard->context;
    bool is_first = c->applied.count && c->applied.at->replica == self_of(shard);
    uint64_t n = is_first && !c->extra_count ? ++c->applied.at->counter : apply_next(c, self_of(shard));
    assert(n < DOT_COUNTER_MAX);
    if (!replication_of(shard)->clock_held) hlc_tick(&shard->clock, now_ms);
    if (replication_of(shard)->removed) replication_of(shard)->removed->count = 0;
    return n;
}

void shard_note_expiring(struct shard *shard) {
    struct shard_replication *r = replication_of(shard);
    if (r->expiring.upto != shard->own_marked) r->expiring.after = shard->own_marked;
    r->expiring.upto = shard_own(shard);
}

uint64_t shard_own_to_keep(const struct shard *shard) {
    const struct shard_replication *r = replication_of(shard);
    return r->expiring.upto == shard_own(shard) ? r->expiring.after : shard_own(shard);
}

bool see_and_remove(struct dot dot, const void *arg) {
    struct shard *shard = *(struct shard *const *)arg;
    if (dot_replica(dot) == self_of(shard)) return true;
    struct shard_replication *r = replication_of(shard);
    uint32_t count = r->removed ? r->removed->count : 0;
    if (!r->removed || count == r->removed_cap) {
        r->removed_cap = r->removed_cap ? r->removed_cap * 2 : 8;
        r->removed = mem_realloc(r->removed, sizeof *r->removed + r->removed_cap * sizeof(struct dot));
    }
    assert(r->removed);
    r->removed->dot[count] = dot;
    r->removed->count = count + 1;
    return true;
}

bool dot_is_own(struct dot dot, const void *shard) { return dot_replica(dot) == self_of(shard); }

void begin_clearing(struct shard *shard, struct handle *handle) {
    if (handle->element->increment_count) {
        fold_note_reset(shard, handle);
        resets_note_own(shard);
    }
    handle_begin_change(shard, handle);
    handle_drop_if(shard, handle, see_and_remove, &shard);
    handle_reset_increments(handle);
}

/* Removes all siblings of the element, and resets its increments. An element that is dead already is left alone. While a
 * member is down there may be many of them, and resetting them again would only delay when they are forgotten. */
void clear_element(struct shard *shard, struct handle *handle, void *arg) {
    (void)arg;
    if (!element_live(handle->element)) return;
    begin_clearing(shard, handle);
    handle_end_change(shard, handle);
}

/* Listing other replicas' dots means reading each element. So for a very large collection the readers of the feed get no delta: peers
 * pull, and disk and store get an image of the shard. Both have the context, which tells what was removed. */
bool may_free_own_lazily(struct shard *shard, const struct tally *tally) {
    uint64_t of_others = 0;
    for (const struct writer *w = tally->writers; w < tally->writers + tally->writer_count; w++)
        of_others += w->replica == self_of(shard) ? 0 : w->writes;
    const struct writer *own = tally_writer(tally, self_of(shard));
    if (!of_others) return true;
    if (of_others + (own ? own->writes : 0) <= shard_step_most(shard)) return false;
    replication_of(shard)->unlisted = shard_own(shard);
    return true;
}

void remove_element(struct shard *shard, struct handle *handle, struct bytes name, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    clear_element(shard, handle, NULL);
    log_mutation(shard, n, handle->key_hash, handle->field_hash, name);
}

struct listed_dots {
    struct shard *shard;
    struct buf dots; /* sorted, as the siblings are */
};

static bool remove_if_listed(struct dot dot, const void *arg) {
    const struct listed_dots *l = arg;
    return bsearch(&dot, l->dots.data, l->dots.len / sizeof dot, sizeof dot, dot_compare) && see_and_remove(dot, &l->shard);
}

void remove_siblings(struct shard *shard, struct handle *handle, sibling_test *goes, const void *arg, int64_t now_ms) {
    const struct element *e = handle->element;
    struct listed_dots l = {.shard = shard};
    bool keeps_own = false;
    for (const struct sibling *s = e->siblings; s && s < e->siblings + e->sibling_count; s++) {
        if (goes(shard, handle, s, arg))
            buf_put(&l.dots, &s->dot, sizeof s->dot);
        else
            keeps_own |= dot_is_own(s->dot, shard);
    }
    if (l.dots.len && !keeps_own) {
        struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
        uint64_t n = next_dot(shard, now_ms);
        handle_begin_change(shard, handle);
        handle_drop_if(shard, handle, remove_if_listed, &l);
        handle_end_change(shard, handle);
        log_mutation(shard, n, handle->key_hash, handle->field_hash, name);
    }
    buf_fini(&l.dots);
}

/* --------------------------------------------------------------------- log */

#define LOG_SHARE 128u /* the replication log may always take 1/128 of a shard, since it must span the long transfer of a large one */

#define IMAGE_LOG_SHARE 8U /* the share while an image is in progress, which could not be sliced otherwise */

#define BUSY_LOG_SHARE 4U /* of the node's replication log, for one shard */

/* A queue gets all its writes in one shard, whose share would last a few milliseconds. A peer that misses more must compare the whole queue. */
static uint64_t spare_log_bytes(const struct shard *shard) {
    const struct mem_total *total = shard->config.total;
    uint64_t most = total ? total->log_bytes_max : 0;
    return most && atomic_load_explicit(&total->log_bytes, memory_order_relaxed) <= most ? most / BUSY_LOG_SHARE : 0;
}

static uint64_t least_log_bytes(const struct shard *shard) {
    return shard->account.bytes / (image_is_under_way(shard) ? IMAGE_LOG_SHARE : LOG_SHARE);
}

static bool log_is_long(const struct shard *shard) {
    uint64_t bytes = replication_of(shard)->log.bytes;
    return bytes > shard->config.log_bytes_max && bytes > spare_log_bytes(shard) && bytes > least_log_bytes(shard);
}

void shard_log_drop(struct shard *shard) {
    struct record oldest;
    if (!records_pop(&replication_of(shard)->log, &oldest)) return;
    vclock_raise(&replication_of(shard)->forgotten, dot_replica(oldest.dot), dot_counter(oldest.dot));
    if (!oldest.flush) return;
    context_fini(&oldest.flush->seen);
    mem_free(oldest.flush);
}

void shard_log_drop_while(struct shard *shard, bool (*may_go)(struct dot dot, const void *arg), const void *arg) {
    struct shard_replication *r = replication_of(shard);
    for (struct dot dot; records_peek(&r->log, &dot) && may_go(dot, arg);) {
        dot = records_peek_chunk(&r->log);
        if (dot.v && may_go(dot, arg)) {
            vclock_raise(&r->forgotten, dot_replica(dot), dot_counter(dot));
            records_drop_chunk(&r->log);
        } else {
            shard_log_drop(shard);
        }
    }
}

static bool is_unread(const struct shard *shard, struct dot dot) {
    return dot_replica(dot) == self_of(shard) && (dot_counter(dot) > feed_read_by_all(shard) || dot_counter(dot) > feed_sent(shard));
}

/* Without its records, a reader needs the whole shard. So a large command may take the room of other shards. */
static bool keeps_oldest(const struct shard *shard) {
    const struct mem_total *total = shard->config.total;
    const struct records *log = &replication_of(shard)->log;
    struct dot oldest;
    uint64_t most = total ? atomic_load_explicit(&total->unread_log_bytes_max, memory_order_relaxed) : 0;
    if (log->bytes > most || atomic_load_explicit(&total->log_bytes, memory_order_relaxed) > most) return false;
    return records_peek(log, &oldest) && is_unread(shard, oldest);
}

static __attribute__((noinline)) void cut_log(struct shard *shard) {
    for (; log_is_long(shard) && !keeps_oldest(shard); shard->paths.records_cut++) shard_log_drop(shard);
}

void shard_log_add(struct shard *shard, const struct record *record) {
    records_add(&replication_of(shard)->log, record, shard->config.self);
    if (record->cause) remainders_note_key(shard, record);
    if (log_is_long(shard)) cut_log(shard);
}

INLINED void log_key_write(struct shard *shard, uint64_t n, uint64_t key_hash, enum kind kind) {
    struct shard_replication *r = replication_of(shard);
    if (r->removed && r->removed->count) {
        log_mutation(shard, n, key_hash, kind, (struct bytes){0});
        return;
    }
    records_add_bare(&r->log, dot_make(self_of(shard), n), key_hash, kind);
    if (log_is_long(shard)) cut_log(shard);
}

void shard_trim_log(struct shard *shard, uint64_t bytes) {
    shard_assert_held(shard);
    const struct records *log = &replication_of(shard)->log;
    if (bytes < shard->account.bytes / LOG_SHARE) bytes = shard->account.bytes / LOG_SHARE;
    uint64_t copies = replication_of(shard)->overtaken.account.held;
    if (copies > bytes && copies > shard->account.bytes / IMAGE_LOG_SHARE) overtaken_drop(shard);
    for (struct dot dot; log->bytes > bytes && records_peek(log, &dot); shard->paths.records_cut++) {
        if (is_unread(shard, dot)) return;
        shard_log_drop(shard);
    }
}

void shard_cut_log(struct shard *shard, uint64_t bytes) {
    shard_trim_log(shard, bytes);
    const struct records *log = &replication_of(shard)->log;
    bytes = max_u64(bytes, least_log_bytes(shard));
    for (; log->count && log->bytes > bytes; shard->paths.records_cut++) shard_log_drop(shard);
}

uint64_t shard_last_patch(const struct shard *shard) { return replication_of(shard)->last_patch; }

uint64_t shard_log_bytes(const struct shard *shard) {
    return replication_of(shard)->log.bytes + replication_of(shard)->feed.delta.bytes.len + replication_of(shard)->overtaken.account.held;
}
