/*   TOUCHED := backup, round, 0, pause in ms        the request, which may be repeated
 *            | backup, round, 1, key ranges         the answer
 *
 * A member that has missed the round before, as after a restart, answers with all keys. */
#include "gossip/services/touched.h"

#include "core/locks.h"
#include "gossip/services/services.h"

#define BACKUPS_MOST 4U
#define PAUSE_MS_MOST 60000
#define ROUND_MS_MOST (INT64_C(24) * 3600 * 1000) /* a timeout, since a killed tool never ends its backup */
#define REPEAT_MS 200

struct touched {
    pthread_mutex_t lock; /* guards `backups` */
    struct backup_notes {
        uint64_t backup, round;
        int64_t ends_us, paused_until_us;
        struct buf present, before;
    } backups[BACKUPS_MOST];
    atomic_bool *is_noting;
    struct touched_poll *polls;
};

#define EACH_BACKUP(b, t) for (struct backup_notes * (b) = (t)->backups; (b) < (t)->backups + BACKUPS_MOST; (b)++)

/* -------------------------------------------------------------------- notes */

static void drop_ended(struct touched *t, int64_t mono_us) {
    bool any = false;
    EACH_BACKUP(b, t) {
        any |= b->ends_us > mono_us;
        if (b->ends_us > mono_us || !b->ends_us) continue;
        buf_fini(&b->present);
        buf_fini(&b->before);
        *b = (struct backup_notes){b->backup, .round = b->round == UINT64_MAX ? b->round : 0};
    }
    if (t->is_noting && *t->is_noting != any) *t->is_noting = any;
}

void touched_init(struct gossip *g) {
    g->services->touched = mem_zero(1, sizeof(struct touched));
    lock_init(&g->services->touched->lock, LOCK_TOUCHED);
}

void touched_free(struct gossip *g) {
    drop_ended(g->services->touched, INT64_MAX);
    pthread_mutex_destroy(&g->services->touched->lock);
    mem_free(g->services->touched);
}

void touched_set_flag(struct gossip *g, atomic_bool *is_noting) { g->services->touched->is_noting = is_noting; }

void touched_note(struct gossip *g, const uint32_t *ranges, size_t count, int64_t mono_us) {
    struct touched *t = g->services->touched;
    pthread_mutex_lock(&t->lock);
    drop_ended(t, mono_us);
    EACH_BACKUP(b, t) {
        for (size_t i = 0; i < count && b->ends_us; i++) key_ranges_add(&b->present, ranges[i]);
    }
    pthread_mutex_unlock(&t->lock);
}

bool touched_must_wait(struct gossip *g, int64_t mono_us) {
    struct touched *t = g->services->touched;
    bool waits = false;
    pthread_mutex_lock(&t->lock);
    EACH_BACKUP(b, t) waits |= b->paused_until_us > mono_us;
    pthread_mutex_unlock(&t->lock);
    return waits;
}

static struct backup_notes *notes_of(struct touched *t, uint64_t backup) {
    struct backup_notes *oldest = t->backups;
    EACH_BACKUP(b, t) {
        if (b->backup == backup) return b;
        if (b->ends_us < oldest->ends_us) oldest = b;
    }
    oldest->backup = backup;
    oldest->round = oldest->present.len = 0;
    return oldest;
}

static void begin_round(struct touched *t, struct touched_poll *p, int64_t mono_us) {
    pthread_mutex_lock(&t->lock);
    struct backup_notes *b = notes_of(t, p->backup);
    if (p->round > b->round) {
        if (p->round != b->round + 1) key_ranges_add_all(&b->present);
        buf_fini(&b->before);
        b->before = b->present;
        b->present = (struct buf){0};
        b->round = p->round;
        b->ends_us = p->round == UINT64_MAX ? INT64_MIN : mono_us + ROUND_MS_MOST * MS;
        b->paused_until_us = p->pause_ms ? mono_us + (int64_t)(p->pause_ms < PAUSE_MS_MOST ? p->pause_ms : PAUSE_MS_MOST) * MS : 0;
    }
    drop_ended(t, mono_us);
    key_ranges_join(&p->ranges, buf_bytes(&b->before));
    if (p->round != b->round) key_ranges_add_all(&p->ranges);
    pthread_mutex_unlock(&t->lock);
}

/* -------------------------------------------------------------------- polls */

static bool has_answered(const struct touched_poll *p, struct replica_id id) {
    for (size_t at = 0; at < p->answered.len; at += sizeof id)
        if (memcmp(p->answered.data + at, &id, sizeof id) == 0) return true;
    return false;
}

static void count_answer(struct touched_poll *p, struct replica_id id) {
    buf_put(&p->answered, &id, sizeof id);
    p->members += hash_content(bytes_of(&id, sizeof id), 0);
}

static void send_to(struct gossip *g, struct member *m, const struct touched_poll *p, bool is_answer) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_TOUCHED);
    wire_u64(&w, p->backup);
    wire_u64(&w, p->round);
    wire_u64(&w, is_answer);
    if (is_answer)
        wire_bytes(&w, buf_bytes(&p->ranges));
    else
        wire_u64(&w, p->pause_ms);
    transfer_send(g, m, &w);
}

uint64_t touched_poll(struct gossip *g, struct touched_poll *p, int64_t mono_us) {
    struct touched *t = g->services->touched;
    struct replica_id self = gossip_self(g);
    uint64_t missing = 0;
    pthread_mutex_lock(&g->lock);
    if (!p->answered.len) {
        begin_round(t, p, mono_us);
        count_answer(p, self);
        p->next = t->polls;
        t->polls = p;
    }
    bool asks = mono_us >= p->asks_us && !atomic_load(&g->paused);
    if (asks) p->asks_us = mono_us + REPEAT_MS * MS;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (!member_may_hold(m) || m->unidentified || has_answered(p, m->id)) continue;
        if (p->skips_down && member_status_of(g, m) != MEMBER_UP) continue;
        if (asks && m->present && m->up) send_to(g, m, p, false);
        missing = m->id.node;
    }
    pthread_mutex_unlock(&g->lock);
    return missing;
}

void touched_poll_stop(struct gossip *g, struct touched_poll *p) {
    pthread_mutex_lock(&g->lock);
    struct touched_poll **at = &g->services->touched->polls;
    while (*at && *at != p) at = &(*at)->next;
    if (*at) *at = p->next;
    pthread_mutex_unlock(&g->lock);
    buf_fini(&p->answered);
}

void touched_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct touched_poll asked = {.backup = wire_read_u64(r)};
    asked.round = wire_read_u64(r);
    if (!wire_read_u64(r)) {
        asked.pause_ms = wire_read_u64(r);
        if (r->bad) return;
        begin_round(g->services->touched, &asked, g->now.mono_us);
        send_to(g, from, &asked, true);
        buf_fini(&asked.ranges);
        return;
    }
    struct bytes ranges = wire_read_bytes(r);
    for (struct touched_poll *p = g->services->touched->polls; p && !r->bad; p = p->next) {
        if (p->backup != asked.backup || p->round != asked.round || has_answered(p, from->id)) continue;
        r->bad = !key_ranges_join(&p->ranges, ranges);
        if (!r->bad) count_answer(p, from->id);
    }
}
