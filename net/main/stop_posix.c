/* A node that stops takes these steps. shutdown-timeout bounds the first three together.
 *
 * 1. It waits until every connected peer has its writes. One peer is not enough, since that one may be stopping, too. It waits for a peer without a
 *    connection only for writes that are nowhere else, and never for one that is down. Each region with room must also have the values.
 * 2. A node without data on its disk lets the peers fetch the values that they have evicted. This begins once some peer has all writes.
 * 3. It waits until the object store has its writes.
 * 4. A node without data on its disk leaves the cluster. One with data on its disk is expected back, unless it got ANNEAL LEAVE.
 * 5. It closes its write-ahead log and its object store. Writes that no peer has confirmed are lost unless one of these has them. A node whose
 *    store lacks writes counts only the peers that stay: those without a disk tell each other when they begin to stop.
 *
 * A further SIGINT ends the waiting, as in Redis. A further SIGTERM does not, since supervisors repeat it, or send it after SHUTDOWN. */
#include "net/main/start_posix.h"

#include <signal.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "core/log.h"
#include "core/minmax.h"
#include "gossip/replication/file_loads.h"
#include "net/node/mesh.h"

#define LOOK_US INT64_C(5000)
#define ASK_US INT64_C(200000)          /* the interval between polls of the peers */
#define GRACE_US INT64_C(250000)        /* even without a timeout, the peers get this long to confirm writes */
#define STORE_US_MIN INT64_C(5000000)   /* even without a timeout, the object store gets this long */
#define LAST_WRITES_US INT64_C(1000000) /* for what peers have left to this node while it waited */
#define LAST_FRAMES_US INT64_C(20000)

struct stop {
    struct app *app;
    struct before_stop *before_stop;
    int signals;
    int64_t end_us;
    int64_t ask_us, log_us; /* when the next poll and log line are due */
    struct before_stop_news news;
    bool hands_over;               /* step 2 is not over */
    struct gossip_handover values; /* the result of the last round of step 2 */
};

static int64_t now_us(const struct stop *s) { return node_now(s->app->node).mono_us; }

uint32_t stop_take_signal(int signals) {
    struct signalfd_siginfo info;
    return read(signals, &info, sizeof info) == sizeof info ? info.ssi_signo : 0;
}

static void run_for(struct stop *s, int64_t us) {
    gossip_for(s->app, us);
    s->news = before_stop_look(s->before_stop);
}

/* ------------------------------------------------------------------ waiting */

static bool waits_for_writes(const struct stop *s) {
    return s->news.lagging || s->news.fetching || (s->news.unconfirmed && s->news.may_come && !durable_has_all(s->app->durable));
}

static void hand_over(struct stop *s) {
    s->hands_over = before_stop_hand_over(s->before_stop);
    s->values = *before_stop_values(s->before_stop);
}

static void log_waiting(struct stop *s) {
    s->log_us = now_us(s) + SECOND_US;
    if (s->news.unconfirmed)
        log_line(LOG_NOTICE, "stopping: waiting for other nodes to confirm %llu writes; SIGINT ends the wait",
                 (unsigned long long)s->news.unconfirmed);
    else if (s->hands_over && s->values.keys)
        log_line(LOG_NOTICE, "stopping: waiting for other nodes to fetch %llu values that only this node has",
                 (unsigned long long)s->values.keys);
    else if (s->news.lagging)
        log_line(LOG_NOTICE, "stopping: waiting for %u nodes that lack writes of this one; SIGINT ends the wait", s->news.lagging);
    else if (s->news.fetching)
        log_line(LOG_NOTICE, "stopping: waiting for other regions to fetch values of this node; SIGINT ends the wait");
}

static void take_interrupt(struct stop *s) {
    if (stop_take_signal(s->signals) != SIGINT) return;
    s->end_us = min_i64(s->end_us, now_us(s) + GRACE_US);
    s->app->store_deadline_us = min_i64(s->app->store_deadline_us, now_us(s) + GRACE_US);
}

static void wait_for_peers(struct stop *s) {
    s->news = before_stop_look(s->before_stop);
    while ((waits_for_writes(s) || s->hands_over) && now_us(s) < s->end_us) {
        take_interrupt(s);
        if (now_us(s) >= s->ask_us) {
            s->ask_us = now_us(s) + ASK_US;
            gossip_request_acks(s->app->node->gossip);
        }
        bool had_values = s->values.keys;
        if (s->hands_over && !(s->news.unconfirmed && waits_for_writes(s))) hand_over(s);
        if (now_us(s) >= s->log_us || (!had_values && s->values.keys && s->hands_over)) log_waiting(s);
        run_for(s, LOOK_US);
    }
}

/* The last digest confirms the writes of peers, which may be stopped next. If a peer leaves meanwhile, this node becomes responsible for
 * its writes too. */
static void wait_and_confirm(struct stop *s) {
    do {
        wait_for_peers(s);
        gossip_request_acks(s->app->node->gossip);
        run_for(s, 0);
    } while (waits_for_writes(s) && now_us(s) < s->end_us);
}

int64_t stop_store_deadline_us(const struct app *a) {
    return node_now(a->node).mono_us + max_i64(config_integer(a->config, OPTION_SHUTDOWN_TIMEOUT) * SECOND_US, STORE_US_MIN);
}

static void wait_for_store(struct stop *s) {
    while (durable_is_uploading(s->app->durable) && now_us(s) < s->app->store_deadline_us) {
        take_interrupt(s);
        if (now_us(s) >= s->log_us) {
            s->log_us = now_us(s) + SECOND_US;
            log_line(LOG_NOTICE, "stopping: waiting for the object store to take the last writes; SIGINT ends the wait");
        }
        run_for(s, LOOK_US);
    }
}

static void say_goodbye(struct stop *s, bool leaves) {
    if (leaves) node_leave(s->app->node);
    struct before_stop_news before = s->news;
    int64_t end_us = now_us(s) + SECOND_US;
    do {
        run_for(s, LAST_FRAMES_US);
    } while (s->news.sending && now_us(s) < end_us);
    if (s->news.unconfirmed || leaves) s->news = before; /* a node that has left counts fewer kinds of writes */
}

/* --------------------------------------------------------------- the result */

/* Returns true if more time would have saved values. Values for which no node has room are evicted, as the limits demand. */
static bool log_values(const struct stop *s) {
    const struct gossip_handover *v = &s->values;
    if (v->keys && v->sure)
        log_line(LOG_WARNING, "%llu values that only this node had are lost: the other nodes have evicted them, and %s",
                 (unsigned long long)v->keys, v->fills ? "have not fetched them in time" : "have no room for them");
    else if (v->keys && !v->alone && !s->news.unlimited)
        log_line(LOG_WARNING, "up to %llu values that only this node had are lost: no other node has said which ones it has",
                 (unsigned long long)v->keys);
    return v->keys && v->sure && v->fills;
}

/* Returns true if writes are lost. */
static bool log_writes(const struct stop *s, bool had_left, struct durable_end end) {
    unsigned long long count = s->news.unconfirmed;
    bool kept = end.stored || (end.on_disk && !had_left); /* a node that has left must drop its data when it comes back */
    if (!count || (had_left && atomic_load(&s->app->node->has_handed_on))) return false;
    if (kept)
        log_line(LOG_NOTICE, "no other node has confirmed %llu writes. They are %s", count,
                 end.stored ? "in the object store" : "on the disk, and are sent when this node starts again");
    else if (had_left)
        log_line(LOG_WARNING,
                 "up to %llu writes are lost: no other node had confirmed them when this one got ANNEAL LEAVE, or they came later", count);
    else
        log_line(LOG_WARNING, "up to %llu writes are lost: no other node has confirmed them%s", count,
                 s->news.may_come ? " in time (shutdown-timeout)" : ", and none can be reached");
    return !kept;
}

/* Returns true if writes are lost that peers have confirmed, or that had no peer to confirm them. */
static bool log_unstored(const struct durable_end *end, bool has_left) {
    if (!end->store_lacks || (end->on_disk && !has_left)) return false;
    const char *cause = "the object store has not taken them in time (shutdown-timeout), and no disk and no node that stays has them";
    if (end->unstored)
        log_line(LOG_WARNING, "up to %llu writes of the last %.1f s are lost: %s", (unsigned long long)end->unstored,
                 (double)end->behind_us / 1e6, cause);
    else
        log_line(LOG_WARNING, "recent writes, as those of a node that has stopped before, may be lost: %s", cause);
    return true;
}

enum stop_code stop_node(struct app *a, struct before_stop *before_stop, int signals) {
    bool leaves = !durable_keeps(a->durable), had_left = gossip_has_left(a->node->gossip);
    int64_t timeout_us = config_integer(a->config, OPTION_SHUTDOWN_TIMEOUT) * SECOND_US;
    struct stop s = {
        .app = a, .before_stop = before_stop, .signals = signals, .hands_over = leaves && !had_left}; /* LEAVE has handed over */
    s.end_us = now_us(&s) + (timeout_us ? timeout_us : GRACE_US);
    s.log_us = now_us(&s) + SECOND_US;
    durable_hurry(a->durable);
    if (leaves) before_stop_announce(before_stop);
    wait_and_confirm(&s);
    wait_for_store(&s);
    bool has_heir = !s.news.unconfirmed && before_stop_has_heir(before_stop);
    say_goodbye(&s, leaves && !gossip_loads_files(a->node->gossip)); /* peers must wait for the rest of a load */
    bool only_here = (s.news.unconfirmed || (!has_heir && durable_is_uploading(a->durable))) && !had_left;
    struct durable_end end = durable_close(a->durable, only_here, max_i64(a->store_deadline_us, now_us(&s) + LAST_WRITES_US));
    has_heir |= had_left && atomic_load(&a->node->has_handed_on);
    bool lost_values = log_values(&s), lost_writes = log_writes(&s, had_left, end) || (!has_heir && log_unstored(&end, had_left));
    if (!end.well) return STOP_FAILED;
    return lost_values || lost_writes ? STOP_LOST_WRITES : STOP_WELL;
}
