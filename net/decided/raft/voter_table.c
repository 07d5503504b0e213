/* An announcement is packed (core/pack.h) in the order of `struct voter_announcement`, followed by the rule. Later releases may append to it. */
#include "net/decided/raft/voter_table.h"

#include <pthread.h>

#include "core/locks.h"
#include "lattice/values/hash.h"

#define COPY_WAIT_MS 15000   /* how long commands wait for keys that are being copied */
#define OPTIONS_WAIT_MS 3000 /* how long commands wait for the operator to give all nodes the same options */

struct voter_table {
    struct voter_table_config config;
    pthread_mutex_t lock;
    struct announcements last;
    struct voter_announcement leader; /* the last announcement of a leader */
    struct announced led;             /* sender and time of `leader`; node 0 once that node has stepped down */
    struct voter_announcement own;    /* last_index 0: this node has no Raft log */
    struct lineage lineage;
    int64_t observed_us;
    struct buf own_rule, logged_rule;
    struct lineage rule_lineage;
    uint64_t rule_index;
    struct rule **rules; /* every rule so far: clients read them without a lock, so none is freed early */
    size_t rule_count;
};

static int64_t now_us(const struct voter_table *t) { return t->config.clock.now(t->config.clock.self).mono_us; }
static int64_t oldest_us(const struct voter_table *t) { return now_us(t) - VOTER_ANNOUNCEMENT_FRESH_MS * MS + 1; }
static bool is_fresh(const struct voter_table *t, const struct announced *a) { return a && a->node && a->at_us >= oldest_us(t); }
static const struct voter_announcement *content_at(const struct voter_table *t, size_t i) { return t->last.at[i].content; }

/* -------------------------------------------------------------------- rules */

/* A key that the options name is never merged, also if the voters do not decide it yet. Its commands fail then, and say why. */
static void make_rule(struct voter_table *t) {
    struct rule *rule = NULL;
    if (t->own_rule.len || t->logged_rule.len) {
        t->rules = mem_realloc(t->rules, (t->rule_count + 1) * sizeof(struct rule *));
        struct bytes own = buf_bytes(&t->own_rule);
        rule = t->rules[t->rule_count++] = t->rule_index ? rule_new(buf_bytes(&t->logged_rule), own) : rule_new_assumed(own);
        int64_t wait_ms = rule_phase(rule) == RULE_COPYING ? COPY_WAIT_MS : OPTIONS_WAIT_MS;
        if (t->config.rule_is_new_until_us) atomic_store(t->config.rule_is_new_until_us, now_us(t) + wait_ms * MS);
    }
    atomic_store(t->config.rule, rule);
    waker_ring(&t->config.rule_waker);
}

static void set_text(struct voter_table *t, struct buf *text, struct bytes fresh) {
    if (bytes_equal(buf_bytes(text), fresh)) return;
    buf_set(text, fresh);
    make_rule(t);
}

void voter_table_follow_options(struct voter_table *t) {
    struct buf text = {0};
    pthread_mutex_lock(&t->lock);
    rule_text_of(t->config.options, &text);
    set_text(t, &t->own_rule, buf_bytes(&text));
    pthread_mutex_unlock(&t->lock);
    buf_fini(&text);
}

uint64_t voter_table_options(struct voter_table *t) {
    pthread_mutex_lock(&t->lock);
    uint64_t hash = hash_content(buf_bytes(&t->own_rule), 0);
    pthread_mutex_unlock(&t->lock);
    return hash;
}

static void note_rule(struct voter_table *t, struct lineage lineage, uint64_t index, struct bytes rule) {
    if (!index || (lineage_is_same(lineage, t->rule_lineage) && index <= t->rule_index)) return;
    t->rule_lineage = lineage;
    t->rule_index = index;
    buf_set(&t->logged_rule, rule);
    make_rule(t);
}

void voter_table_pack_rule(struct voter_table *t, struct buf *out) {
    pthread_mutex_lock(&t->lock);
    if (t->rule_index) {
        lineage_pack(out, t->rule_lineage);
        pack_number(out, t->rule_index);
        pack_text(out, buf_bytes(&t->logged_rule));
    }
    pthread_mutex_unlock(&t->lock);
}

/* The table's own lineage stays unknown, so that new voters can begin after the loss of all old ones. */
void voter_table_restore_rule(struct voter_table *t, struct bytes packed) {
    struct unpacker u = {packed, false};
    struct lineage lineage = lineage_unpack(&u);
    uint64_t index = unpack_number(&u);
    struct bytes rule = unpack_text(&u);
    pthread_mutex_lock(&t->lock);
    if (!u.bad && (!t->rule_index || lineage_is_same(lineage, t->rule_lineage))) note_rule(t, lineage, index, rule);
    pthread_mutex_unlock(&t->lock);
}

uint64_t voter_table_rule_number(struct voter_table *t, struct lineage lineage) {
    pthread_mutex_lock(&t->lock);
    uint64_t number = lineage_is_same(lineage, t->rule_lineage) ? t->rule_index : 0;
    pthread_mutex_unlock(&t->lock);
    return number;
}

/* ------------------------------------------------------------ announcements */

static void send_announcement(struct voter_table *t, const struct voter_announcement *own, struct bytes rule) {
    const uint64_t numbers[] = {own->term, own->leadership, own->last_index, own->last_term, own->options, own->rule_index};
    struct buf out = {0};
    size_t databases = DATABASES_MAX;
    while (databases && !own->summary.databases[databases - 1].keys) databases--;
    pack_number(&out, own->role);
    pack_number(&out, own->id);
    pack_number(&out, own->drawn_ms);
    lineage_pack(&out, own->lineage);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(&out, numbers[i]);
    membership_pack(&out, &own->membership);
    pack_number(&out, own->is_committed);
    for (size_t i = 0; i < own->membership.count; i++) pack_number(&out, own->lags[i]);
    pack_number(&out, own->summary.bytes);
    pack_number(&out, databases);
    for (size_t i = 0; i < databases; i++) {
        pack_number(&out, own->summary.databases[i].keys);
        pack_number(&out, own->summary.databases[i].expiring);
    }
    pack_text(&out, rule);
    pack_number(&out, own->trip_ms);
    pack_number(&out, own->sync_ms);
    pack_number(&out, own->capacity.maxmemory);
    pack_number(&out, own->capacity.limit);
    pack_number(&out, own->capacity.offered);
    pack_number(&out, own->is_voter_only);
    for (size_t i = 0; i < databases; i++) {
        pack_number(&out, own->summary.ttls[i].mean_ms);
        pack_number(&out, own->summary.ttls[i].timed_hashes);
    }
    gossip_announce(t->config.gossip, TOPIC_VOTERS, buf_bytes(&out));
    buf_fini(&out);
}

void voter_table_announce(struct voter_table *t, const struct voter_announcement *own, struct bytes rule) {
    pthread_mutex_lock(&t->lock);
    t->own = *own;
    pthread_mutex_unlock(&t->lock);
    send_announcement(t, own, rule);
}

static bool read_announcement(struct bytes bytes, struct voter_announcement *out, struct bytes *rule) {
    struct unpacker u = {bytes, false};
    uint64_t *const numbers[] = {&out->term, &out->leadership, &out->last_index, &out->last_term, &out->options, &out->rule_index};
    *out = (struct voter_announcement){.role = (enum voter_role)unpack_at_most(&u, VOTER_ROLES - 1)};
    out->id = unpack_number(&u);
    out->drawn_ms = unpack_at_most(&u, INT64_MAX);
    out->lineage = lineage_unpack(&u);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) *numbers[i] = unpack_number(&u);
    membership_unpack(&u, &out->membership);
    out->is_committed = unpack_number(&u);
    for (size_t i = 0; i < out->membership.count; i++) out->lags[i] = unpack_number(&u);
    out->summary.bytes = unpack_number(&u);
    size_t databases = unpack_at_most(&u, DATABASES_MAX);
    for (size_t i = 0; i < databases; i++) {
        out->summary.databases[i].keys = unpack_number(&u);
        out->summary.databases[i].expiring = unpack_number(&u);
    }
    *rule = unpack_text(&u);
    out->trip_ms = (unsigned)unpack_at_most(&u, UINT32_MAX);
    out->sync_ms = (unsigned)unpack_at_most(&u, UINT32_MAX);
    out->capacity.maxmemory = unpack_number(&u);
    out->capacity.limit = unpack_number(&u);
    out->capacity.offered = unpack_number(&u);
    out->is_voter_only = unpack_number(&u);
    for (size_t i = 0; i < databases; i++) {
        out->summary.ttls[i].mean_ms = unpack_at_most(&u, INT64_MAX);
        out->summary.ttls[i].timed_hashes = unpack_number(&u);
    }
    return !u.bad;
}

static void remember(struct voter_table *t, uint64_t node, const struct voter_announcement *a) {
    announcements_expire(&t->last, oldest_us(t), NULL, NULL);
    if (t->last.count < GOSSIP_LINKS || announcements_find(&t->last, node)) announcements_put(&t->last, node, now_us(t), a, sizeof *a);
}

static bool is_rival(const struct voter_table *t, const struct voter_announcement *a) {
    if (a->role != VOTER_LEADER || !t->own.last_index || lineage_is_same(a->lineage, t->own.lineage)) return false;
    return !voter_replaces(a, t->own.lineage) && !voter_replaces(&t->own, a->lineage);
}

/* A silent leader may come back, so a lineage that was founded later never takes its clients. */
static bool follows(const struct voter_table *t, const struct voter_announcement *is) {
    const struct voter_announcement *was = &t->leader;
    if (is_rival(t, is) || voter_replaces(was, is->lineage)) return false;
    if (lineage_is_same(was->lineage, is->lineage)) return is->term >= was->term;
    if (!was->lineage.id || voter_replaces(is, was->lineage)) return true;
    return lineage_is_younger(was->lineage, is->lineage) && !is_fresh(t, &t->led);
}

/* Returns true if the leader or its leadership has changed. */
static bool note_leader(struct voter_table *t, uint64_t node, const struct voter_announcement *is) {
    const struct voter_announcement *was = &t->leader;
    bool is_same_lineage = lineage_is_same(was->lineage, is->lineage);
    if (!follows(t, is)) return false;
    bool is_new = !is_same_lineage || is->term != was->term || is->leadership != was->leadership || node != t->led.node;
    t->leader = *is;
    t->led = (struct announced){node, now_us(t), NULL};
    t->lineage = is->lineage;
    return is_new;
}

/* A non-voter tells new voters of the existing lineage. They would found an empty one otherwise. */
static void announce_lineage(struct voter_table *t) {
    if (!t->lineage.id || t->config.is_voter || now_us(t) - t->observed_us < VOTER_ANNOUNCE_EVERY_MS * MS / 2) return;
    t->observed_us = now_us(t);
    send_announcement(t, &(struct voter_announcement){.role = VOTER_OBSERVER, .lineage = t->lineage}, (struct bytes){0});
}

static void on_announcement(void *arg, uint64_t node, struct bytes bytes) {
    struct voter_table *t = arg;
    struct voter_announcement a;
    struct bytes rule;
    if (!read_announcement(bytes, &a, &rule)) return;
    pthread_mutex_lock(&t->lock);
    if (a.role != VOTER_OBSERVER) remember(t, node, &a);
    if (a.role != VOTER_LEADER && node == t->led.node) t->led.node = 0;
    bool has_new_leader = a.role == VOTER_LEADER && note_leader(t, node, &a);
    if (a.role == VOTER_FOUNDING || !a.lineage.id)
        announce_lineage(t);
    else if (!t->lineage.id)
        t->lineage = a.lineage;
    if (lineage_is_same(a.lineage, t->lineage)) note_rule(t, a.lineage, a.rule_index, rule);
    pthread_mutex_unlock(&t->lock);
    if (has_new_leader) t->config.led(t->config.arg, node);
}

/* ------------------------------------------------------------------ queries */

bool voter_table_get(struct voter_table *t, uint64_t node, struct voter_announcement *out) {
    pthread_mutex_lock(&t->lock);
    const struct announced *a = announcements_find(&t->last, node);
    bool found = is_fresh(t, a);
    if (found) *out = *(const struct voter_announcement *)a->content;
    pthread_mutex_unlock(&t->lock);
    return found;
}

bool voter_table_member(struct voter_table *t, const struct raft_member *m, struct voter_announcement *out) {
    return voter_table_get(t, m->node, out) && out->id == m->id && out->role != VOTER_FAILED;
}

bool voter_table_leader(struct voter_table *t, uint64_t *node, struct voter_announcement *out) {
    pthread_mutex_lock(&t->lock);
    bool leads = is_fresh(t, &t->led);
    *node = leads ? t->led.node : 0;
    *out = t->leader;
    for (size_t i = 0; i < t->last.count && t->lineage.id && !out->membership.count; i++)
        if (lineage_is_same(content_at(t, i)->lineage, t->lineage)) *out = *content_at(t, i);
    pthread_mutex_unlock(&t->lock);
    return leads;
}

uint64_t voter_table_rival(struct voter_table *t, struct voter_announcement *out) {
    uint64_t node = 0;
    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < t->last.count && !node; i++) {
        if (!is_rival(t, content_at(t, i)) || !is_fresh(t, &t->last.at[i])) continue;
        node = t->last.at[i].node;
        *out = *content_at(t, i);
    }
    pthread_mutex_unlock(&t->lock);
    return node;
}

size_t voter_table_nodes(struct voter_table *t, uint64_t nodes[GOSSIP_LINKS]) {
    size_t count = 0;
    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < t->last.count; i++)
        if (is_fresh(t, &t->last.at[i])) nodes[count++] = t->last.at[i].node;
    pthread_mutex_unlock(&t->lock);
    return count;
}

unsigned voter_table_trip_ms(struct voter_table *t) {
    pthread_mutex_lock(&t->lock);
    unsigned ms = t->leader.trip_ms;
    for (size_t i = 0; i < t->last.count; i++)
        if (content_at(t, i)->trip_ms > ms && is_fresh(t, &t->last.at[i])) ms = content_at(t, i)->trip_ms;
    pthread_mutex_unlock(&t->lock);
    return ms;
}

unsigned voter_table_sync_ms(struct voter_table *t) {
    struct voter_announcement known, b;
    unsigned sorted[RAFT_MEMBERS_MAX];
    size_t count = 0;
    voter_table_leader(t, &(uint64_t){0}, &known);
    for (const struct raft_member *m = known.membership.at; m < known.membership.at + known.membership.count; m++) {
        if (!m->votes || !voter_table_member(t, m, &b)) continue;
        size_t at = count++;
        for (; at && sorted[at - 1] > b.sync_ms; at--) sorted[at] = sorted[at - 1];
        sorted[at] = b.sync_ms;
    }
    size_t middle = membership_voters(&known.membership) / 2;
    return middle < count ? sorted[middle] : 0;
}

struct lineage voter_table_lineage(struct voter_table *t) {
    pthread_mutex_lock(&t->lock);
    struct lineage lineage = t->lineage;
    pthread_mutex_unlock(&t->lock);
    return lineage;
}

struct voter_table *voter_table_new(const struct voter_table_config *config) {
    struct voter_table *t = mem_zero(1, sizeof *t);
    t->config = *config;
    lock_init(&t->lock, LOCK_VOTER_TABLE);
    voter_table_follow_options(t);
    gossip_on_announcement(config->gossip, TOPIC_VOTERS, on_announcement, t);
    return t;
}

void voter_table_free(struct voter_table *t) {
    gossip_on_announcement(t->config.gossip, TOPIC_VOTERS, NULL, NULL);
    for (size_t i = 0; i < t->rule_count; i++) rule_free(t->rules[i]);
    mem_free(t->rules);
    announcements_expire(&t->last, INT64_MAX, NULL, NULL);
    buf_fini(&t->own_rule);
    buf_fini(&t->logged_rule);
    pthread_mutex_destroy(&t->lock);
    mem_free(t);
}
