/* Runs a live import from ANNEAL IMPORT to END: adds up what its followers report, and says in the end whether anything is missing. */
#include <poll.h>
#include <stdio.h>

#include "core/clock_posix.h"
#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "net/clients/sentinel.h"
#include "net/tools/import/follow_posix.h"
#include "net/tools/import/lag.h"
#include "net/routing/routing.h"

#define STEP_MS 10
#define PATIENCE_US (15 * SECOND_US) /* END gives up after this long without progress. An idle source sends PING every 10 s */
#define TOPOLOGY_US (SECOND_US / 2)
#define SILENCE_S 5

static bool is_ending(const struct live *l) { return atomic_load(&l->importer->ends); }

void live_note_progress(struct live *l) {
    if (is_ending(l)) l->progress_us = os_mono_us();
}

bool live_goes_on(struct live *l) {
    if (!l->progress_us) live_note_progress(l);
    return !atomic_load(&l->importer->stops) && (!l->progress_us || os_mono_us() - l->progress_us < PATIENCE_US);
}

void live_sleep(struct live *l, int ms) {
    pthread_mutex_unlock(&l->lock);
    poll(NULL, 0, ms);
    pthread_mutex_lock(&l->lock);
}

/* -------------------------------------------------------------------- status */

static void add_follower(struct applier *all, const struct follower *f) {
    const struct applier *a = &f->source.applier;
#define ADD(field) all->status.field += a->status.field
    ADD(import_loaded_bytes);
    ADD(import_total_bytes);
    ADD(import_keys);
    ADD(import_commands);
    ADD(import_offset);
    ADD(import_full_syncs);
    ADD(import_partial_syncs);
    ADD(import_fetched_keys);
    all->status.import_servers++;
    all->status.import_stale_keys += (int64_t)f->source.stale.wanted.count;
    tally_merge(&all->skipped, &a->skipped);
    tally_merge(&all->failed, &a->failed);
}

static void note_error(struct live *l, struct follower *f) {
    struct import_status *own = &f->source.applier.status;
    if (!*own->import_last_error) return;
    apply_error(&l->importer->applier, "%s%s%s", l->is_cluster ? own->import_source : "", l->is_cluster ? ": " : "",
                own->import_last_error);
    *own->import_last_error = 0;
}

static void warn(struct import_status *s, const char *text) {
    if (*s->import_warning) return;
    snprintf(s->import_warning, METRIC_TEXT_BYTES, "%s", text);
    log_line(LOG_WARNING, "import from %s: %s", s->import_source, s->import_warning);
}

void live_show(struct live *l) {
    static const char *const states[] = {"connecting", "loading", "following"};
    struct applier *all = &l->importer->applier;
    struct import_status fresh = {.import_running = true};
    enum follower_state state = l->followers ? FOLLOWER_FOLLOWING : FOLLOWER_CONNECTING;
    int64_t level_us = l->followers ? INT64_MAX : 0, held_ms = 0;
    memcpy(fresh.import_source, all->status.import_source, METRIC_TEXT_BYTES);
    memcpy(fresh.import_last_error, all->status.import_last_error, METRIC_TEXT_BYTES);
    memcpy(fresh.import_warning, all->status.import_warning, METRIC_TEXT_BYTES);
    all->status = fresh;
    all->skipped = (struct tally){0};
    all->failed = l->failed;
    for (struct follower *f = l->followers; f; f = f->next) {
        add_follower(all, f);
        note_error(l, f);
        if (f->is_one_of_many) warn(&all->status, "only one node of a Redis Cluster is imported. ANNEAL IMPORT url CLUSTER takes all");
        if (f->state < state) state = f->state;
        level_us = min_i64(level_us, f->level_us);
        held_ms = lag_earlier(held_ms, f->source.level_ms);
    }
    if (held_ms != l->held_ms) expire_hold(l->importer->host->node, l->held_ms = held_ms);
    l->was_whole |= state == FOLLOWER_FOLLOWING;
    importer_show(l->importer, states[state], level_us);
}

/* ------------------------------------------------------------------ losses */

/* A member reports how long ago it last lost a key. Unlike a count, that needs no answer at the import's start, and outlasts RESETSTAT. */

#define ANSWER_MS 10000

static int64_t ms_since(const struct import_losses *l, int64_t us) { return (node_now(l->host->node).mono_us - us) / 1000; }

/* Lists the members that have not left and are not gone, this node first. */
static void list_members(struct gossip *g, struct buf *out) {
    struct member_line *all;
    size_t count = gossip_current_members(g, &all);
    buf_put(out, all, count * sizeof *all);
    mem_free(all);
}

static const struct member_line *member_at(const struct buf *members, size_t i) {
    return i < members->len / sizeof(struct member_line) ? (const struct member_line *)(const void *)members->data + i : NULL;
}

static void import_losses_init(struct import_losses *l, struct host *host) {
    *l = (struct import_losses){host, .began_us = node_now(host->node).mono_us};
    list_members(node_wide(host->node), &l->members);
}

static void import_losses_fini(struct import_losses *l) {
    buf_fini(&l->members);
    buf_fini(&l->text);
}

static void blame(struct import_losses *l, const struct member_line *m, const char *what) {
    buf_printf(&l->text, "; node %016llx %s", (unsigned long long)m->id.node, what);
}

struct answer {
    uint64_t node;
    int64_t age_ms, intact_ms;
};

static void take_answer(void *answer, const struct gossip_view *view) {
    struct answer *a = answer;
    if (view->node == a->node) *a = (struct answer){a->node, view->age_ms, sentinel_read_intact_ms(view)};
}

/* Returns false if the member's answer may still come. */
static bool check_evictions(struct import_losses *l, const struct member_line *m, bool is_self) {
    struct answer a = {m->id.node, is_self ? 0 : INT64_MAX, room_intact_ms(l->host->node)};
    int64_t waited_ms = ms_since(l, l->ended_us);
    if (!is_self) gossip_views(node_wide(l->host->node), take_answer, &a);
    if (a.age_ms > waited_ms) {
        blame(l, m, "does not answer, and may have lost keys (see ANNEAL NODES)");
        return m->status == MEMBER_DOWN || waited_ms >= ANSWER_MS;
    }
    if (a.intact_ms && a.intact_ms <= ms_since(l, l->began_us) - a.age_ms) blame(l, m, "has evicted keys meanwhile, at its maxmemory");
    return true;
}

static bool has_process(const struct buf *members, struct replica_id id) {
    const struct member_line *m;
    for (size_t i = 0; (m = member_at(members, i)); i++)
        if (m->id.node == id.node && m->id.incarnation == id.incarnation) return true;
    return false;
}

/* A peer's restart costs nothing if this node has all keys, and no member may evict. */
static void check_restarts(struct import_losses *l, const struct buf *members) {
    bool needs_peers = !routing_has_all_keys(l->host) || gossip_has_met_eviction(l->host->node->gossip);
    const struct member_line *m;
    for (size_t i = 0; (m = member_at(&l->members, i)); i++)
        if ((needs_peers || !i) && !has_process(members, m->id)) blame(l, m, "has restarted or left, and may have lost keys");
}

/* Call it after the import's last write, until it returns true. It waits some seconds for a member's answer. */
static bool import_losses_look(struct import_losses *l) {
    struct buf members = {0};
    const struct member_line *m;
    bool is_done = true;
    if (!l->ended_us) l->ended_us = node_now(l->host->node).mono_us;
    l->text.len = 0;
    gossip_look(node_wide(l->host->node));
    list_members(node_wide(l->host->node), &members);
    check_restarts(l, &members);
    for (size_t i = 0; (m = member_at(&members, i)); i++) is_done &= check_evictions(l, m, !i);
    buf_fini(&members);
    return is_done;
}

/* ------------------------------------------------------------------- the end */

static bool has_failed(const struct live *l) {
    const struct follower *f = l->followers;
    while (f && !f->has_failed) f = f->next;
    return f != NULL;
}

/* All followers go on until the last is done, since each may hand keys over to the others. */
static bool is_done(const struct live *l) {
    bool is_done = true, has_retired = false, have_reached = true;
    for (const struct follower *f = l->followers; f; f = f->next) {
        const struct source *s = &f->source;
        bool can_go_on = f->is_running && follower_may_reach_end(f);
        is_done &= !can_go_on || (f->end.is_reached && !s->applier.has_multi && !(s->can_fetch && s->stale.wanted.count));
        has_retired |= s->is_retired;
        have_reached &= s->is_retired || f->end.is_reached;
    }
    return is_done && !(has_retired && have_reached);
}

static void put_gap(const struct follower *f, struct buf *out) {
    const char *name = f->source.applier.status.import_source;
    if (f->source.is_retired)
        buf_printf(out, "; keys that only the former primary %s had may be left", name);
    else if (!*f->history)
        buf_printf(out, "; no snapshot of %s was loaded whole", name);
    else if (f->query.lacks_primary)
        buf_printf(out, "; the replica %s has lost its primary, whose last writes may be missing", name);
    else if (f->end.offset > f->offset)
        buf_printf(out, "; the last %lld bytes of the writes of %s are missing", (long long)(f->end.offset - f->offset), name);
    else
        buf_printf(out, "; %s was not connected or did not answer, so its last writes may be missing", name);
}

static void put_tally(const struct tally *t, const char *what, struct buf *out) {
    char names[METRIC_TEXT_BYTES];
    tally_write(t, names);
    if (t->total) buf_printf(out, "; %s: %s", what, names);
}

static void put_losses(struct live *l, struct buf *out) {
    while (!import_losses_look(&l->losses) && !atomic_load(&l->importer->stops)) live_sleep(l, STEP_MS);
    buf_put_bytes(out, buf_bytes(&l->losses.text));
}

/* Returns false if the import has failed, or lacks a part of a snapshot. */
static bool judge(struct live *l, bool knows_primaries) {
    struct applier *all = &l->importer->applier;
    const struct follower *behind = NULL;
    struct buf text = {0};
    bool good = !has_failed(l);
    for (struct follower *f = l->followers; f; f = f->next) {
        source_stop_fetching(&f->source);
        if (!f->end.is_reached || f->source.is_retired || f->query.lacks_primary) behind = f;
        good &= *f->history || !f->source.applier.status.import_full_syncs;
        if (!l->is_cluster && f->source.topology.count && topology_has_evaded(&l->importer->last_topology, &f->source.topology))
            buf_put_str(&text, "; slots have moved to a primary that was imported earlier, so use ANNEAL IMPORT url CLUSTER");
    }
    live_show(l);
    if (!good && !has_failed(l)) apply_error(all, "it was ended before its snapshot was loaded");
    if (!knows_primaries && !has_failed(l)) buf_put_str(&text, "; the cluster has not named its primaries");
    if (behind) put_gap(behind, &text);
    if (all->status.import_stale_keys)
        buf_printf(&text, "; keys that may differ, and could not be fetched: %lld", (long long)all->status.import_stale_keys);
    put_tally(&all->skipped, "skipped", &text);
    put_tally(&all->failed, "failed", &text);
    if (good) put_losses(l, &text);
    if (text.len) snprintf(all->status.import_missing, METRIC_TEXT_BYTES, "%.*s", (int)text.len - 2, (const char *)text.data + 2);
    buf_fini(&text);
    return good;
}

static void log_end(const struct import_status *s, bool good) {
    if (!good)
        log_line(LOG_WARNING, "import from %s has failed: %s", s->import_source, s->import_last_error);
    else if (*s->import_missing)
        log_line(LOG_WARNING, "import from %s has ended, and is incomplete: %s", s->import_source, s->import_missing);
    else
        log_line(LOG_NOTICE, "import from %s has ended at offset %lld", s->import_source, (long long)s->import_offset);
}

/* ------------------------------------------------------------------- running */

static bool ask_cluster(struct live *l) {
    struct applier *all = &l->importer->applier;
    bool has_answered = primaries_follow(l);
    if (!has_answered && *l->link.dial.error && strcmp(all->status.import_last_error, l->link.dial.error) != 0) {
        apply_error(all, "%s", l->link.dial.error);
        if (!l->followers) log_line(LOG_WARNING, "import from %s: %s. Retrying", all->status.import_source, all->status.import_last_error);
    }
    live_show(l);
    return has_answered;
}

/* Returns false if the cluster has not named its primaries since END. */
static bool await_end(struct live *l) {
    bool knows_primaries = !l->is_cluster;
    size_t attempts = 0;
    for (int64_t due_us = 0; live_goes_on(l) && !has_failed(l); live_sleep(l, STEP_MS)) {
        bool ends = is_ending(l), must_ask = ends && !knows_primaries && l->followers && attempts++ <= l->topology.count;
        if (l->is_cluster && (must_ask || os_mono_us() >= due_us)) {
            knows_primaries |= ask_cluster(l) && ends;
            due_us = os_mono_us() + TOPOLOGY_US;
        }
        if (ends && !must_ask && is_done(l)) break;
    }
    return knows_primaries;
}

static void live_free(struct live *l) {
    link_close(&l->link);
    import_losses_fini(&l->losses);
    topology_fini(&l->topology);
    source_url_fini(&l->url);
    pthread_mutex_destroy(&l->lock);
    mem_free(l);
}

static bool run(struct importer *i, void *live) {
    struct live *l = live;
    pthread_mutex_lock(&l->lock);
    import_losses_init(&l->losses, i->host);
    if (!l->is_cluster) follower_start(follower_new(l), NULL);
    bool knows_primaries = await_end(l);
    for (struct follower *f = l->followers; f; f = f->next) atomic_store(&f->stops, true);
    for (struct follower *f = l->followers; f; f = f->next) follower_stop(f);
    bool good = judge(l, knows_primaries);
    while (l->followers) follower_free(l->followers);
    pthread_mutex_unlock(&l->lock);
    expire_hold(i->host->node, 0);
    log_end(&i->applier.status, good);
    live_free(l);
    return good;
}

static void waits(void *live, bool begins) { (begins ? pthread_mutex_unlock : pthread_mutex_lock)(&((struct live *)live)->lock); }
static bool goes_on(void *live) { return live_goes_on(live); }

const char *importer_follow(struct importer *i, struct bytes url, bool is_cluster) {
    char source[METRIC_TEXT_BYTES];
    struct live *l = mem_zero(1, sizeof *l);
    l->importer = i;
    l->is_cluster = is_cluster;
    l->owner = (struct link_owner){waits, goes_on, &i->stops, i->host->config, l};
    l->link = (struct link){.owner = &l->owner, .silence_s = SILENCE_S};
    lock_init(&l->lock, LOCK_LIVE_IMPORT);
    const char *error = source_url_read(url, &l->url);
    source_url_name(&l->url, source, sizeof source);
    if (!error) error = importer_start(i, source, run, l);
    if (error) live_free(l);
    return error;
}
