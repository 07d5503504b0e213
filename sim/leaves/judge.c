/* The judge of a leaf's replies. It knows what clients have sent and got, when bytes have reached a leaf, and when all members had the same
 * writes. It knows nothing of copies, invalidations or heartbeats. Replies of members are not judged: they tell what a leaf must show. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/connection/padding.h"
#include "sim/groups/misses.h"
#include "sim/leaves/edge.h"

#define SLACK_US 20000
#define CLOCK_US 5000                /* expiries count in milliseconds */
#define PATIENCE_US (12 * SECOND_US) /* the longest automatic upstream-timeout-ms is 10 s, and runs from the next PING */

static const char *const KINDS[] = {"DEL", "REVOKE", "PEXPIRE", "PURGE", "FLUSHALL", "a value"};

static void fail(struct edge *e, const struct edge_site *site, const struct edge_key *k, unsigned version, const char *what) {
    if (e->trial->has_failed) return;
    trial_fail(e->trial, "%s %s: version %u of %s in database %u", site->name, what, version, k->name, k->database);
    for (unsigned i = 1; i < k->count; i++) {
        const struct key_version *v = &k->versions[i];
        printf("  %u: %s, sent at %lld, %s at %lld, on all members at %lld\n", i, KINDS[v->kind], (long long)v->sent_us,
               (const char *[]){"open", "done", "refused"}[v->state], (long long)v->done_us, (long long)v->everywhere_us);
    }
}

/* --------------------------------------------------------- what members have */

/* A write that is on its way may then run without the one before it. */
void edge_judge_move(struct edge *e) {
    if (e->swarm->leaf_waits || edge_now(e) > e->healed_us) return;
    KEYS_EACH (k, e) {
        if (k->versions[k->last].everywhere_us || k->database == DECIDED_DATABASE) continue;
        k->missing = k->last;
        if (k->last > 1 && k->versions[k->last].state == VERSION_OPEN && !k->versions[k->last - 1].everywhere_us)
            k->has_rivals = k->is_closed = true;
    }
}

void edge_judge_forget(struct edge *e, uint32_t member) {
    struct edge_member *m = &e->members[member];
    memset(m->shown_us, 0, e->key_count * sizeof *m->shown_us);
    memset(m->site.shown, 0, e->key_count);
    KEYS_EACH (k, e)
        for (unsigned i = 0; i < k->count; i++) k->versions[i].everywhere_us = 0;
    edge_judge_move(e);
}

void edge_judge_doubt(void *edge, int64_t since_us, enum excuse why) {
    KEYS_EACH (k, (struct edge *)edge) {
        const struct key_version *last = &k->versions[k->last];
        if (!k->last || (last->state == VERSION_DONE && last->done_us < since_us)) continue;
        k->loss = why;
        k->is_closed = true;
    }
}

/* A member that forwards to another node of a group than before may show less. */
static void follow_routes(struct edge *e) {
    for (uint32_t i = 0; e->swarm->groups > 1 && e->upsets != e->trial->upsets && i < e->trial->nodes; i++) edge_judge_forget(e, i);
    e->upsets = e->trial->upsets;
}

/* A purge is acknowledged before other groups have it. */
static bool is_local(const struct edge *e, const struct key_version *v) { return v->kind == BY_PURGE && e->swarm->groups > 1; }

/* A node that has not learnt of a migration yet still shows the old group's value, and so do the leaves behind it. */
static bool has_two_owners(const struct edge *e, const struct edge_key *k) {
    const struct group_id *first = NULL;
    for (uint32_t i = 0; i < e->trial->nodes && edge_now(e) > e->healed_us; i++) {
        const struct slot_map *map = server_up(e->trial, i) ? host_slot_map(&e->trial->servers[i].host) : NULL;
        uint8_t group = map ? slot_map_locate(map, slot_of(bytes_str(k->name)), k->database, bytes_str(k->name)).group : GROUP_NONE;
        if (group == GROUP_NONE) continue;
        if (first && !group_is(first, &map->names[group])) return true;
        first = &map->names[group];
    }
    return false;
}

static bool has_trouble(struct edge *e, const struct sim_leaf *l) {
    SOCKETS_EACH (s, l) {
        if (s->streams[TO_MEMBER].closed_us) continue;
        if (s->is_dropped || s->streams[TO_LEAF].closed_us || world_stands_still(e->trial->world, s->member)) return true;
    }
    return !sim_leaf_is_online(l);
}

/* The others take the writes of such a member for lost, although it may still serve leaves. */
static bool has_gone_member(const struct edge *e) {
    for (uint32_t i = 0; i < e->trial->nodes; i++) {
        bool is_apart = edge_now(e) - e->trial->groups[swarm_group(e->swarm, i)].agreed_us > 1000 * e->swarm->heartbeat_ms;
        if (is_apart && !e->trial->is_calm && world_was_declared_gone(e->trial->world, i)) return true;
    }
    return false;
}

void edge_judge_look(struct edge *e) {
    bool has_gone = has_gone_member(e);
    int64_t agreed_us = losses_agreed_us(e->trial);
    follow_routes(e);
    SIM_LEAVES_EACH (l, e)
        if (has_trouble(e, l)) sim_leaf_trouble(l, edge_now(e) + e->swarm->pause_us);
    KEYS_EACH (k, e) {
        struct key_version *v = &k->versions[k->last];
        if (v->state == VERSION_DONE && !v->everywhere_us && v->done_us < agreed_us && !is_local(e, v) && !has_two_owners(e, k))
            v->everywhere_us = max_i64(edge_now(e), v->done_us + v->ttl_us + CLOCK_US);
        if (v->everywhere_us && !k->loss) k->replicated = k->last;
        if (has_gone && !k->loss && k->last > k->replicated) k->loss = EXCUSE_GROUP_STALE_AFTER_FAULT;
    }
}

static bool is_by(int64_t us, int64_t by_us) { return us && us <= by_us; }

static unsigned version_on(const struct edge *e, uint32_t member, const struct edge_key *k, int64_t at_us) {
    unsigned i = k->count - 1;
    while (i && !is_by(e->members[member].shown_us[k->number][i], at_us) && !is_by(k->versions[i].everywhere_us, at_us)) i--;
    return i;
}

/* The oldest version that the members had at this time, of those that the leaf has heard since. VERSIONS_MAX: it has heard none. */
static unsigned version_upstream(const struct edge *e, const struct sim_leaf *l, const struct edge_key *k, int64_t at_us) {
    unsigned least = VERSIONS_MAX;
    for (uint32_t i = 0; i < e->trial->nodes; i++)
        if (l->paths[i].heard_us && l->paths[i].heard_us >= at_us) least = (unsigned)min_i64(least, version_on(e, i, k, at_us));
    return least;
}

/* A change in another group must reach the leaf's member first. */
int64_t edge_trip_us(const struct edge *e) {
    const struct swarm *s = e->swarm;
    int64_t hop_us = s->groups > 1 ? 2 * (s->latency_us + 6 * s->batch_us + (s->regions ? s->far_us : 0)) : 0;
    return s->leaf_us + SLACK_US + 3 * s->wake_us + hop_us;
}

static void note_shown(struct edge *e, struct edge_site *site, struct edge_client *c, const struct edge_key *k, unsigned version) {
    uint64_t *const removals[] = {&e->counts.deletes, &e->counts.revokes, &e->counts.expiries, &e->counts.purges, &e->counts.flushes};
    uint8_t *shown = &site->shown[k->number];
    for (struct edge_request *later = c->requests + c->answered + 1; later < c->requests + c->count; later++)
        for (struct asked_key *a = later->keys; a < later->keys + later->count; a++)
            if (a->key == k && a->least < version) a->least = version;
    if (version <= *shown) return;
    if (site->leaf && k->versions[*shown].kind == BY_VALUE && k->versions[version].kind != BY_VALUE) ++*removals[k->versions[version].kind];
    if (!site->leaf) e->members[site->index].shown_us[k->number][version] = edge_now(e);
    *shown = (uint8_t)version;
}

/* -------------------------------------------------------------------- reads */

bool edge_take_string(struct bytes *reply, struct bytes *out) {
    const uint8_t *head = reply->data, *end = reply->data + reply->len;
    char *digits_end = NULL;
    while (head < end && *head != '$' && *head != '_') head++;
    if (head == end) return false;
    size_t len = *head == '$' ? (size_t)max_i64(0, strtol((const char *)head + 1, &digits_end, 10)) : 0;
    *out = len ? bytes_of(digits_end + 2, len) : bytes_of(head + 1, 0);
    *reply = bytes_of(out->data + out->len, (size_t)(end - out->data) - out->len);
    return true;
}

uint64_t edge_content(struct bytes reply) {
    uint64_t sum = 0;
    for (struct bytes text; edge_take_string(&reply, &text);) sum += hash_content(text, 0);
    return sum;
}

struct sight {
    unsigned version; /* 0: the key is absent */
    bool is_partial;
    const char *wrong;
};

static struct sight counter_in(const struct edge_key *k, struct bytes text) {
    int64_t sum = 0;
    struct sight s = {0};
    if (!bytes_to_i64(text, &sum) || sum & ~INT64_C(0x55555554)) return (struct sight){.wrong = "shows an increment that has run twice"};
    while (sum >> 2 * (s.version + 1)) s.version++;
    for (unsigned i = s.version; i && (k->versions[i].kind == BY_VALUE || k->versions[i].state == VERSION_REFUSED); i--)
        s.is_partial |= (k->versions[i].state == VERSION_REFUSED) == (sum >> 2 * i & 1);
    return s;
}

/* False: no client has written this. */
static bool read_element(const struct edge_key *k, struct bytes text, unsigned *version, unsigned *index) {
    char plain[NAME_BYTES + 24], *end;
    struct buf wanted = {0};
    if (!reply_begins(text, k->name)) return false;
    *version = (unsigned)strtoul((const char *)text.data + strlen(k->name) + 1, &end, 10);
    *index = (unsigned)(end[1] - '0') % ELEMENTS;
    snprintf(plain, sizeof plain, "%s=%u.%u", k->name, *version, *index);
    if (!k->pad_bytes || *index) return bytes_equal(text, bytes_str(plain));
    struct memory *caller = memory_switch(NULL);
    padding_put(&wanted, bytes_str(plain), k->pad_bytes);
    memory_switch(caller);
    bool is_equal = bytes_equal(text, buf_bytes(&wanted));
    buf_fini(&wanted);
    return is_equal;
}

static struct sight take_sight(const struct edge_key *k, struct bytes *reply) {
    struct sight s = {0};
    unsigned indexes = 0, version, index;
    for (struct bytes text; edge_take_string(reply, &text) && text.len;) {
        if (k->shape == SHAPE_COUNTER) return counter_in(k, text);
        if (!read_element(k, text, &version, &index) || version >= k->count)
            return (struct sight){.wrong = "shows a value that was not written"};
        s.is_partial |= (s.version && s.version != version) || indexes >> index & 1;
        if (version > s.version) s.version = version;
        indexes |= 1U << index;
        if (k->shape == SHAPE_KEYS) return s;
    }
    s.is_partial |= indexes && indexes != (1U << ELEMENTS) - 1;
    return s;
}

unsigned edge_version_in(const struct edge_key *k, struct bytes reply) { return take_sight(k, &reply).version; }

/* The first removal from this version on that may have taken effect. VERSIONS_MAX: there is none. */
static unsigned removal_from(const struct edge *e, const struct edge_key *k, unsigned least) {
    for (unsigned i = least; i < k->count; i++) {
        const struct key_version *v = &k->versions[i];
        if (v->kind != BY_VALUE && v->state != VERSION_REFUSED && v->sent_us + v->ttl_us <= edge_now(e) + CLOCK_US) return i;
    }
    return VERSIONS_MAX;
}

static bool may_be_deleted(const struct edge *e, const struct edge_key *k) {
    return k->may_vanish || (e->swarm->caps && journal_evicted(k->hash));
}

/* Why a member may have answered this read with a miss. That excuses no later read. */
static enum excuse why_missed(const struct edge *e, const struct edge_key *k, int64_t sent_us) {
    if (edge_now(e) == sent_us) return EXCUSE_NONE;
    if (k->pad_bytes && e->trial->lacked_us >= sent_us) return EXCUSE_FAR_VALUE_COMING;
    return misses_have(k->hash, sent_us) ? EXCUSE_EVICTED_NOT_AWAITED : EXCUSE_NONE;
}

struct demand {
    unsigned least;
    const char *breach;
};

static bool raise_demand(struct demand *d, unsigned least, const char *breach) {
    if (least <= d->least) return false;
    *d = (struct demand){least, breach};
    return true;
}

/* An invalidation from another group may wait behind values, if the link between their regions is slow. */
static bool has_bounded_trip(const struct edge *e, int64_t since_us) {
    return e->swarm->groups == 1 || (e->healed_us < since_us && !(e->swarm->regions && e->swarm->link_kbit));
}

static struct demand demand_of(struct edge *e, const struct sim_leaf *l, const struct asked_key *a, int64_t sent_us) {
    const struct edge_key *k = a->key;
    struct demand d = {a->least > k->missing ? a->least : 0, "goes back behind what it has shown or acknowledged"};
    int64_t left_us = sent_us - edge_trip_us(e);
    for (unsigned i = 0; k->database == DECIDED_DATABASE && i < k->count; i++)
        if (k->versions[i].state == VERSION_DONE && !k->versions[i].ttl_us && k->versions[i].done_us < sent_us)
            raise_demand(&d, i, "misses a write to a decided key");
    e->counts.overdue +=
        raise_demand(&d, version_upstream(e, l, k, sent_us - k->stale_us), "misses a change for longer than leaf-stale-ms");
    if (l->troubled_us < left_us && !has_trouble(e, l) && has_bounded_trip(e, left_us))
        e->counts.timed += raise_demand(&d, version_on(e, l->upstream, k, left_us), "misses a change for longer than one trip");
    return d;
}

static void count_read(struct edge *e, const struct sim_leaf *l, const struct asked_key *a, int64_t sent_us) {
    e->counts.reads++;
    e->counts.hits += edge_now(e) == sent_us;
    e->counts.offline_hits += !sim_leaf_is_online(l);
    e->counts.decided += a->key->database == DECIDED_DATABASE;
    e->counts.ahead += a->least && !a->key->versions[a->key->last].everywhere_us;
}

/* A logout or a string that dies with one member must not go back on a leaf, unless its key migrates. */
static bool outlasts_loss(const struct edge_key *k, unsigned version) {
    return version > k->replicated && (k->shape == SHAPE_KEYS || k->versions[version].kind != BY_VALUE);
}

/* A string is a miss while the leaf's member lacks its latest write. */
static bool may_be_hidden(const struct edge *e, const struct sim_leaf *l, const struct edge_key *k, int64_t sent_us) {
    return k->shape == SHAPE_KEYS && sent_us < e->healed_us && version_upstream(e, l, k, sent_us) < k->missing;
}

/* Returns the version that the leaf has shown. */
static unsigned judge_sight(struct edge *e, const struct edge_site *site, const struct asked_key *a, int64_t sent_us, struct sight s) {
    const struct edge_key *k = a->key;
    struct demand d = demand_of(e, site->leaf, a, sent_us);
    unsigned version = s.version ? s.version : removal_from(e, k, d.least);
    enum excuse loss = e->trial->has_two_maps ? e->trial->why_two_maps : k->loss,
                miss = s.version ? EXCUSE_NONE : why_missed(e, k, sent_us);
    if (s.wrong) fail(e, site, k, s.version, s.wrong);
    if (s.version && k->versions[s.version].state == VERSION_REFUSED) fail(e, site, k, s.version, "shows a write that was refused");
    if (d.least == VERSIONS_MAX) fail(e, site, k, s.version, "serves a key although it has heard no member for leaf-stale-ms");
    if (k->has_rivals || (!s.version && (may_be_deleted(e, k) || may_be_hidden(e, site->leaf, k, sent_us)))) return 0;
    if (!loss) count_read(e, site->leaf, a, sent_us);
    const char *breach = version < d.least || version == VERSIONS_MAX ? d.breach : NULL;
    if (!breach && version > a->most) breach = "shows a later write of the same pipeline";
    bool may_overtake = k->mover && k->mover != site; /* increments of different members arrive in any order */
    if (s.is_partial && !(k->shape == SHAPE_COUNTER && (may_be_deleted(e, k) || may_overtake))) breach = "shows a part of a key";
    if (s.version && s.version < a->least && outlasts_loss(k, a->least)) {
        breach = "goes back behind a logout or string that it has shown or acknowledged";
        if (e->swarm->groups == 1) loss = EXCUSE_NONE;
    }
    if (breach && !excuse(loss, loss) && !excuse(miss, miss)) fail(e, site, k, s.version, breach);
    return breach || miss || (loss && !s.version) ? 0 : version;
}

/* A member may miss a value that it has evicted, so only one without such values proves a removal. */
static unsigned version_of_member(const struct edge *e, const struct asked_key *a, struct sight s) {
    const struct swarm *swarm = e->swarm;
    if (s.version || swarm->rooms || swarm->caps || swarm->ssds || swarm->pads || a->key->may_vanish) return s.version;
    return removal_from(e, a->key, a->least) % VERSIONS_MAX;
}

static void judge_read(struct edge *e, struct edge_site *site, struct edge_client *c, struct bytes reply) {
    const struct edge_request *r = &c->requests[c->answered];
    for (const struct asked_key *a = r->keys; a < r->keys + r->count; a++) {
        struct sight s = take_sight(a->key, &reply);
        edge_say(e, "%s shows %s as %u%s, asked at %lld", site->name, a->key->name, s.version, s.is_partial ? " in part" : "",
                 (long long)r->sent_us);
        c->kept[a->key->number] = (uint8_t)s.version;
        note_shown(e, site, c, a->key, site->leaf ? judge_sight(e, site, a, r->sent_us, s) : version_of_member(e, a, s));
    }
}

/* ------------------------------------------------------------------- writes */

static void refuse(struct edge_key *k) {
    k->versions[k->last].state = VERSION_REFUSED;
    while (k->versions[k->last].state == VERSION_REFUSED) k->last--;
    k->writer = NULL;
}

static void note_member(const struct edge_site *site, struct edge_key *k) {
    const struct key_version *before = &k->versions[k->last - 1];
    k->versions[k->last].member = site->leaf->upstream;
    if (k->last > 1 && before->state == VERSION_DONE && !before->everywhere_us && before->member != site->leaf->upstream) k->mover = site;
}

/* A blind write may have met a member that had restarted, and lacked the last version. */
static void end_write(struct edge *e, struct edge_site *site, struct edge_client *c, struct edge_key *k, bool is_done) {
    struct key_version *v = &k->versions[k->last];
    bool is_ordered = site->leaf ? !c->requests[c->answered].is_blind : e->swarm->groups == 1;
    edge_say(e, "%s %s %s as %u: %s", site->name, is_done ? "has written" : "may write", k->name, k->last, KINDS[v->kind]);
    if (!is_ordered && k->upsets != e->trial->upsets) k->has_rivals = k->is_closed = true;
    if (site->leaf) ++*(is_done ? &e->counts.writes : &e->counts.unsure);
    if (!is_done) return;
    e->counts.secrets += k->is_secret;
    if (site->leaf) note_member(site, k);
    v->state = VERSION_DONE;
    v->done_us = edge_now(e);
    if (!v->ttl_us) note_shown(e, site, c, k, k->last);
}

static void end_flush(struct edge *e, struct edge_site *site, struct edge_client *c, bool is_done) {
    e->is_flushing = !is_done;
    KEYS_EACH (k, e)
        if (k->versions[k->last].kind == BY_FLUSH && k->versions[k->last].state == VERSION_OPEN) end_write(e, site, c, k, is_done);
}

/* ------------------------------------------------------------------ replies */

/* The first error of a reply, also within that of EXEC. Empty: there is none. */
static struct bytes error_in(struct bytes reply) {
    for (size_t i = 0; i < reply.len; i++)
        if (reply.data[i] == '-' && (!i || reply.data[i - 1] == '\n')) return bytes_of(reply.data + i, reply.len - i - 2);
    return bytes_str("");
}

static bool is_passing(struct bytes error) {
    static const char *const codes[] = {
        "-TRYAGAIN", "-CLUSTERDOWN", "-LOADING", "-OOM", "-MISCONF", "-EXECABORT", "-ERR revocations take all", "-ERR this node has left"};
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++)
        if (reply_begins(error, codes[i])) return true;
    return false;
}

void edge_judge_reply(struct edge *e, struct edge_site *site, struct edge_client *c, struct bytes reply) {
    const struct edge_request *r = &c->requests[c->answered];
    struct bytes error = error_in(reply);
    bool is_well = reply.len && !error.len;
    const char *name = r->count ? r->keys[0].key->name : "all keys";
    world_trace_add(e->trial->world, reply);
    follow_routes(e);
    if (error.len) edge_say(e, "%s answers for %s: %.*s", site->name, name, (int)error.len, error.data);
    if (site->leaf && !is_well && r->kind != REQUEST_OTHER && (r->sent_us > e->healed_us || (error.len && r->count && !is_passing(error))))
        trial_fail(e->trial, "%s fails a command on %s: %.*s", site->name, name, (int)error.len, error.data);
    if (site->leaf && reply_begins(error, LACKS_WRITES) && !e->swarm->leaf_waits && e->swarm->groups == 1 &&
        r->sent_us > site->leaf->troubled_us + RECOVERY_US)
        trial_fail(e->trial, "%s still refuses %s for missing writes", site->name, name);
    e->counts.refusals += site->leaf && error.len;
    if (r->kind == REQUEST_READ && is_well) judge_read(e, site, c, reply);
    if (r->kind == REQUEST_FLUSH) end_flush(e, site, c, is_well);
    if (r->kind != REQUEST_WRITE) return;
    struct edge_key *k = r->keys[0].key;
    if (error.len && error.data != reply.data) k->may_vanish = true;           /* the DEL of its transaction may have run */
    if (reply_begins(error, "-MISCONF")) k->loss = EXCUSE_GROUP_REFUSED_WROTE; /* it may show until its member restarts */
    if (reply_begins(reply, "-TRYAGAIN") || reply_begins(reply, "-CLUSTERDOWN") || reply_begins(reply, "-LOADING"))
        refuse(k);
    else
        end_write(e, site, c, k, is_well);
}

void edge_judge_wait(struct edge *e, const struct sim_leaf *l, const struct edge_request *r) {
    int64_t since_us = max_i64(max_i64(r->sent_us, l->paused_until_us), min_i64(l->paths[l->upstream].heard_us, e->healed_us));
    if (edge_now(e) > since_us + PATIENCE_US)
        trial_fail(e->trial, "%s does not answer a command on %s from %lld", l->site.name, r->count ? r->keys[0].key->name : "all keys",
                   (long long)r->sent_us);
}
