/* A name's states at the sequencer:
 *
 *     USED --a command of one far region has run--> DUE --its reply leaves--> GRANTED --RECALL--> RECALLED --RETURN--> USED
 *
 * Commands of the region may cross the GRANT, and each of them needs a recall. A name is then **busy**, and is OFFERED before its next
 * grant: the region holds its commands back, and the GRANT follows when those in flight have arrived.
 *
 * Each GRANT gets exactly one RETURN. The delegate sends it when no command runs on the name any more, so its stream covers their writes. */
#include "core/minmax.h"
#include "gossip/services/trips.h"
#include "net/ordered/state.h"

#define WAYS 8U
#define BUCKETS 16384U
#define SHARED_S 30 /* a name stays at the sequencer for so long after two regions have used it */
#define UNUSED_S 60
#define SWEEP_US 10000000 /* for the whole table */
#define OFFER_US 50000    /* plus a round trip */
#define SECONDS_MASK 0xffffffU

enum state { FREE, USED, DUE, OFFERED, GRANTED, RECALLED };

struct delegated {
    uint64_t name : 48, running : 16;
    uint32_t used_s : 24, region : 8;
    uint32_t shared_s : 24, state : 3, is_shared : 1, is_pinned : 1, is_busy : 1;
};

struct planned {
    uint64_t name, script;
    int64_t at_us;
};

static uint32_t seconds_of(int64_t now_us) { return (uint32_t)(now_us / 1000000) & SECONDS_MASK; }
/* Another thread's clock may be a moment ahead. */
static uint32_t age_s(uint32_t then_s, int64_t now_us) { return (seconds_of(now_us) + 1 - then_s) & SECONDS_MASK; }

/* -------------------------------------------------------------------- table */

static struct delegated *find(const struct delegations *d, uint64_t name) {
    for (size_t i = 0, at = name % BUCKETS * WAYS; d->table && i < WAYS; i++)
        if (d->table[at + i].state != FREE && d->table[at + i].name == name) return &d->table[at + i];
    return NULL;
}

/* Replaces the name that was unused longest. NULL: all places are taken. */
static struct delegated *add(struct delegations *d, uint64_t name, int64_t now_us) {
    if (!d->table) d->table = mem_zero((size_t)BUCKETS * WAYS, sizeof *d->table);
    struct delegated *bucket = &d->table[name % BUCKETS * WAYS], *oldest = NULL;
    for (struct delegated *e = bucket; e < bucket + WAYS && !(oldest && oldest->state == FREE); e++)
        if (e->state <= USED && !e->running && (!oldest || e->state == FREE || age_s(e->used_s, now_us) > age_s(oldest->used_s, now_us)))
            oldest = e;
    if (oldest) *oldest = (struct delegated){.name = name & UINT64_MAX >> 16, .used_s = seconds_of(now_us) & SECONDS_MASK, .state = USED};
    return oldest;
}

static void set_state(struct ordering *o, struct delegated *e, enum state state) {
    struct delegations *d = &o->delegations;
    size_t change = (size_t)((state >= GRANTED) - (e->state >= GRANTED));
    d->granted += change;
    d->regions[e->region].granted += change;
    e->state = state & 7U;
    atomic_store(&o->delegated_keys, d->granted);
}

static size_t count_names(const struct ordered_keys *keys) { return keys->count + keys->more.len / sizeof(uint64_t); }
static uint64_t name_at(const struct ordered_keys *keys, size_t i) {
    return i < keys->count ? keys->names[i] : ((const uint64_t *)(const void *)keys->more.data)[i - keys->count];
}

void delegations_fini(struct delegations *d) {
    mem_free(d->table);
    mem_free(d->scripts);
    buf_fini(&d->due);
    buf_fini(&d->offers);
}

void delegations_clear(struct ordering *o) {
    struct delegations *d = &o->delegations, kept = {.generation = d->generation + 1, .scripts = d->scripts};
    d->scripts = NULL;
    delegations_fini(d);
    *d = kept;
    atomic_store(&o->delegated_keys, 0);
}

static const struct known_script *find_script(const struct delegations *d, uint64_t script) {
    return d->scripts && d->scripts[script % KNOWN_SCRIPTS].script == script ? &d->scripts[script % KNOWN_SCRIPTS] : NULL;
}

static void note_script(struct delegations *d, uint64_t script, bool is_plain) {
    if (is_plain && find_script(d, script)) return;
    if (!d->scripts) d->scripts = mem_zero(KNOWN_SCRIPTS, sizeof *d->scripts);
    d->scripts[script % KNOWN_SCRIPTS] = (struct known_script){script, is_plain};
}

void delegations_note_undeclared(struct ordering *o, uint64_t script) { note_script(&o->delegations, script, false); }

uint64_t delegations_holder(const struct ordering *o, uint64_t name) {
    const struct delegations *d = &o->delegations;
    const struct delegated *e = find(d, name);
    return !e || e->state < GRANTED ? 0 : o->self.role == ROLE_FOLLOWS ? d->delegate : d->regions[e->region].delegate;
}

/* ------------------------------------------------------------ the sequencer */

static unsigned region_of(struct delegations *d, const struct ordering *o, const struct ordering_peer *asker) {
    unsigned at = 1;
    if (!asker || asker->said.region == o->self.region) return 0;
    while (at <= d->region_count && d->regions[at].region != asker->said.region) at++;
    if (at == DELEGATED_REGIONS) return 0;
    if (at > d->region_count) d->regions[d->region_count = at].region = asker->said.region;
    return at;
}

static void tell_region(const struct ordering *o, unsigned region, struct sequencer_message m) {
    for (const struct ordering_peer *p = o->peers; p < o->peers + o->peer_count; p++)
        if (p->has_answered && p->said.region == o->delegations.regions[region].region) election_send(o, p->stream, m);
}

/* Returns true if the name is at the sequencer. */
static bool recall(struct ordering *o, struct delegated *e) {
    if (e->state == OFFERED || e->state == GRANTED) tell_region(o, e->region, (struct sequencer_message){ITEM_RECALL, .subject = e->name});
    if (e->state == GRANTED) atomic_fetch_add(&o->recalls, 1);
    set_state(o, e, e->state >= GRANTED ? RECALLED : USED);
    return e->state == USED;
}

static bool is_shared(struct delegated *e, int64_t now_us) {
    if (age_s(e->shared_s, now_us) > SHARED_S) e->is_shared = false;
    return e->is_shared || e->is_pinned;
}

/* Notes a use, and returns true if the name is at the sequencer. */
static bool claim(struct ordering *o, struct delegated *e, unsigned region, bool stays, int64_t now_us) {
    if (e->state == USED && age_s(e->used_s, now_us) > SHARED_S) e->region = region & 0xffU;
    if (stays || e->region != region) {
        e->is_shared = true;
        e->shared_s = seconds_of(now_us) & SECONDS_MASK;
    }
    e->used_s = seconds_of(now_us) & SECONDS_MASK;
    e->is_busy |= e->state == GRANTED && !e->is_shared;
    if (e->state < GRANTED && !is_shared(e, now_us)) return true;
    if (!recall(o, e)) return false;
    e->region = region & 0xffU;
    return true;
}

static struct delegated *find_or_add(struct delegations *d, uint64_t name, unsigned region, int64_t now_us) {
    struct delegated *e = find(d, name);
    if (!e && (e = add(d, name, now_us))) e->region = region & 0xffU;
    return e;
}

static bool has_undeclared(const struct delegations *d, uint64_t script) {
    const struct known_script *known = script ? find_script(d, script) : NULL;
    return known && !known->is_plain;
}

static void begin_running(struct delegations *d, struct ordered_keys *keys) {
    for (size_t i = 0; i < keys->count; i++) {
        struct delegated *e = find(d, keys->names[i]);
        if (e)
            e->running++;
        else
            keys->names[i] = UINT64_MAX; /* no name, so the release does not count another command's */
    }
    keys->generation = d->generation;
}

bool delegations_claim(struct ordering *o, struct ordered_keys *keys, const struct ordering_peer *asker, int64_t now_us) {
    struct delegations *d = &o->delegations;
    bool are_here = true, stays = keys->stays || has_undeclared(d, keys->script);
    keys->region = region_of(d, o, asker);
    for (size_t i = 0; i < count_names(keys); i++) {
        struct delegated *e = find_or_add(d, name_at(keys, i), keys->region, now_us);
        if (e && !claim(o, e, keys->region, stays, now_us)) are_here = false;
    }
    if (are_here) begin_running(d, keys);
    return are_here;
}

bool delegations_pin(struct ordering *o, uint64_t name, int64_t now_us) {
    struct delegated *e = find_or_add(&o->delegations, name, 0, now_us);
    if (e) e->is_pinned = true;
    return !e || claim(o, e, 0, true, now_us);
}

/* All keys of a command are delegated, or none. */
static void plan_grant(struct ordering *o, const struct ordered_keys *keys, int64_t now_us) {
    struct delegations *d = &o->delegations;
    struct delegated *all[DELEGATED_KEYS_MAX];
    if (!keys->region || keys->stays || has_undeclared(d, keys->script)) return;
    for (size_t i = 0; i < keys->count; i++)
        if (!(all[i] = find(d, keys->names[i])) || all[i]->region != keys->region || is_shared(all[i], now_us)) return;
    for (size_t i = 0; i < keys->count; i++) {
        if (all[i]->state != USED) continue;
        set_state(o, all[i], DUE);
        buf_put(&d->due, &(struct planned){.name = keys->names[i], .script = keys->script}, sizeof(struct planned));
    }
    atomic_store(&o->has_due_grants, true);
}

/* A region keeps its delegate while that has keys. NULL: it has none that could take more. */
static const struct ordering_peer *choose_delegate(const struct ordering *o, struct delegated_region *r) {
    const struct ordering_peer *best = NULL;
    for (const struct ordering_peer *p = o->peers; p < o->peers + o->peer_count; p++) {
        if (p->said.region != r->region || !p->has_answered || p->said.tier <= TIER_STOPPING) continue;
        if (r->granted ? p->stream == r->stream : !best || election_is_better(&p->said, &best->said)) best = p;
    }
    if (best) r->delegate = best->said.node;
    if (best) r->stream = best->stream;
    return best;
}

static void grant(struct ordering *o, struct delegated *e) {
    const struct ordering_peer *to = e->running ? NULL : choose_delegate(o, &o->delegations.regions[e->region]);
    if (!to) {
        recall(o, e);
        return;
    }
    e->is_busy = false;
    set_state(o, e, GRANTED);
    tell_region(o, e->region, (struct sequencer_message){ITEM_GRANT, e->name, to->said.node, to->said.stamp_us});
}

void delegations_grant_due(struct ordering *o, int64_t now_us) {
    struct delegations *d = &o->delegations;
    struct planned *all = (struct planned *)(void *)d->due.data;
    for (size_t i = 0; i < d->due.len / sizeof *all; i++) {
        struct delegated *e = find(d, all[i].name);
        if (!e || e->state != DUE) continue;
        if (all[i].script) tell_region(o, e->region, (struct sequencer_message){ITEM_PLAIN_SCRIPT, .subject = all[i].script});
        if (!e->is_busy) {
            grant(o, e);
            continue;
        }
        set_state(o, e, OFFERED);
        tell_region(o, e->region, (struct sequencer_message){ITEM_OFFER, .subject = e->name});
        all[i].at_us = now_us + gossip_trip_us(ordering_gossip(o)) + OFFER_US;
        buf_put(&d->offers, &all[i], sizeof *all);
        ordering_ring(o);
    }
    buf_empty(&d->due, 4096);
    atomic_store(&o->has_due_grants, false);
}

static int64_t grant_offered(struct ordering *o, int64_t now_us) {
    struct delegations *d = &o->delegations;
    const struct planned *all = (const struct planned *)(const void *)d->offers.data;
    size_t count = d->offers.len / sizeof *all, done = 0;
    for (; done < count && all[done].at_us <= now_us; done++) {
        struct delegated *e = find(d, all[done].name);
        if (e && e->state == OFFERED) grant(o, e);
    }
    int64_t due_us = done < count ? all[done].at_us : INT64_MAX;
    if (done) buf_drop_front(&d->offers, done * sizeof *all);
    return due_us;
}

/* A delegate that has only lost its stream may still run commands. So the round waits until it is back, or silent. */
bool delegations_need_round(struct ordering *o) {
    const struct delegations *d = &o->delegations;
    for (const struct delegated_region *r = d->regions + 1; r <= d->regions + d->region_count; r++) {
        const struct ordering_peer *p = election_peer(o, r->delegate);
        bool is_back = p && (p->has_answered || (p->stream && p->said.reaches == o->self.node && p->heard_us > p->opened_us));
        if (r->granted && (!p || (is_back && (p->stream != r->stream || p->said.tier <= TIER_STOPPING)))) return true;
    }
    return false;
}

uint64_t delegations_lost(const struct ordering *o) {
    const struct delegations *d = &o->delegations;
    for (const struct delegated_region *r = d->regions + 1; r <= d->regions + d->region_count; r++)
        if (r->granted && !election_peer(o, r->delegate)) return r->delegate;
    return 0;
}

void delegations_put_leases(const struct ordering *o, struct buf *out) {
    const struct delegations *d = &o->delegations;
    for (const struct delegated_region *r = d->regions + 1; r <= d->regions + d->region_count; r++) {
        const struct ordering_peer *p = r->granted ? election_peer(o, r->delegate) : NULL;
        if (!p || p->stream != r->stream) continue;
        pack_number(out, r->delegate);
        pack_number(out, (uint64_t)p->said.stamp_us);
    }
}

void delegations_take_from_member(struct ordering *o, const struct ordering_peer *p, const struct sequencer_message *m) {
    struct delegated *e = find(&o->delegations, m->subject);
    if (e && m->item == ITEM_NEED) recall(o, e);
    if (!e || m->item != ITEM_RETURN || e->state < GRANTED || o->delegations.regions[e->region].stream != p->stream) return;
    if (e->state == GRANTED) tell_region(o, e->region, (struct sequencer_message){ITEM_RECALL, .subject = e->name});
    set_state(o, e, USED);
}

/* ------------------------------------------------------------ other members */

static bool is_delegate(const struct ordering *o) { return o->delegations.delegate == o->self.node; }
bool delegations_are_held(const struct ordering *o) { return is_delegate(o) && o->delegations.granted; }

static void tell_sequencer(const struct ordering *o, enum sequencer_item item, uint64_t name) {
    election_send(o, o->follows.stream, (struct sequencer_message){item, .subject = name});
}

static void drop(struct ordering *o, struct delegated *e) {
    if (is_delegate(o) && e->state >= GRANTED && !e->running) tell_sequencer(o, ITEM_RETURN, e->name);
    set_state(o, e, e->running ? RECALLED : FREE);
}

enum delegation delegations_find(const struct ordering *o, const struct ordered_keys *keys, int64_t now_us) {
    const struct delegations *d = &o->delegations;
    const struct known_script *script = keys->script ? find_script(d, keys->script) : NULL;
    enum delegation found = DELEGATED;
    if (keys->stays || (keys->script && !(script && script->is_plain))) return DELEGATED_NOT;
    for (size_t i = 0; i < keys->count; i++) {
        const struct delegated *e = find(d, keys->names[i]);
        if (!e || e->state == RECALLED) return DELEGATED_NOT;
        if (e->state == OFFERED) found = DELEGATED_SOON;
    }
    bool serves = is_delegate(o) ? now_us < d->lease_us : election_is_fresh(election_peer(o, d->delegate), now_us);
    return serves || found == DELEGATED_SOON ? found : DELEGATED_NOT;
}

void delegations_use(struct ordering *o, struct ordered_keys *keys, int64_t now_us) {
    for (size_t i = 0; i < keys->count; i++) find(&o->delegations, keys->names[i])->used_s = seconds_of(now_us) & SECONDS_MASK;
    begin_running(&o->delegations, keys);
}

/* The sequencer would recall the keys of a pipeline one by one. */
void delegations_give_back(struct ordering *o, const struct ordered_keys *keys) {
    for (size_t i = 0; i < count_names(keys); i++) {
        struct delegated *e = find(&o->delegations, name_at(keys, i));
        if (e && (!is_delegate(o) || e->state == OFFERED)) tell_sequencer(o, ITEM_NEED, e->name);
        if (e) drop(o, e);
    }
}

void delegations_take_leases(struct ordering *o, struct unpacker *u) {
    while (unpack_more(u)) {
        uint64_t node = unpack_number(u);
        int64_t stamp_us = (int64_t)unpack_at_most(u, INT64_MAX / 2);
        if (node == o->self.node && !u->bad) o->delegations.lease_us = max_i64(o->delegations.lease_us, stamp_us + LEASE_US);
    }
}

static void take_grant(struct ordering *o, struct delegated *e, const struct sequencer_message *m) {
    struct delegations *d = &o->delegations;
    if (d->delegate != m->delegate || (is_delegate(o) && !d->granted)) ordering_ring(o);
    d->delegate = m->delegate;
    if (is_delegate(o)) d->lease_us = max_i64(d->lease_us, m->stamp_us + LEASE_US);
    if (e)
        set_state(o, e, GRANTED);
    else if (is_delegate(o))
        tell_sequencer(o, ITEM_RETURN, m->subject);
}

void delegations_take_from_sequencer(struct ordering *o, const struct sequencer_message *m) {
    struct delegations *d = &o->delegations;
    int64_t now_us = node_now(o->host->node).mono_us;
    bool adds = m->item == ITEM_GRANT || m->item == ITEM_OFFER;
    struct delegated *e = adds ? find_or_add(d, m->subject, 0, now_us) : find(d, m->subject);
    if (m->item == ITEM_PLAIN_SCRIPT) note_script(d, m->subject, true);
    if (m->item == ITEM_GRANT) take_grant(o, e, m);
    if (m->item == ITEM_OFFER && e) set_state(o, e, OFFERED);
    if (m->item == ITEM_RECALL && e) drop(o, e);
}

static void sweep(struct ordering *o, int64_t now_us) {
    struct delegations *d = &o->delegations;
    size_t all = (size_t)BUCKETS * WAYS, count = (size_t)min_i64(now_us - d->swept_us, STALL_US) * all / SWEEP_US;
    for (d->swept_us = now_us; count--; d->swept = (d->swept + 1) % all)
        if (d->table[d->swept].state == GRANTED && age_s(d->table[d->swept].used_s, now_us) > UNUSED_S) drop(o, &d->table[d->swept]);
}

/* --------------------------------------------------------------- all nodes */

void delegations_release(struct ordering *o, const struct ordered_keys *keys, bool has_run, int64_t now_us) {
    if (keys->generation != o->delegations.generation) return;
    for (size_t i = 0; i < keys->count; i++) {
        struct delegated *e = find(&o->delegations, keys->names[i]);
        if (e) e->running--;
        if (e && e->state == RECALLED && o->self.role == ROLE_FOLLOWS) drop(o, e);
    }
    if (has_run && o->self.role == ROLE_SERVES) plan_grant(o, keys, now_us);
}

int64_t delegations_step(struct ordering *o, int64_t now_us) {
    if (delegations_are_held(o)) sweep(o, now_us);
    return grant_offered(o, now_us);
}
