/* Commands that ask other nodes for keys that they do not find here (ask-peers).
 *
 * All missing keys of a command are asked for at once. Its client is parked until each has an answer, or until the time is over (clients/wait.h).
 *
 * A plain read then runs on shards that show the keys as other nodes have them (shard_shown). This node's own shards do not change.
 * A key that arrives meanwhile may have only the first of several writes, so the command still waits for the answer, and sees both merged.
 * For the same reason, a key that a far peer has just created counts as missing, until an answer has brought nothing new.
 * For reads, so does a key that this node has written as the home of a peer's ordered command, such as the SET NX of a Django login.
 *
 * A write cannot use such a shard: GETDEL removes only what this node has applied, so the value would come back with its delta. If a peer has
 * the key, a write therefore waits until the peer's writes have arrived by the usual way, which it mostly has before the answer. So do transactions and
 * scripts, for the keys that they declare. When the time is over, they run without the key.
 *
 * The command is run from the beginning, since it has not been run yet, so `wait.begun` stays false. */
#include "net/engine/ask.h"

#include "gossip/services/trips.h"
#include "net/clients/lookahead.h"
#include "net/engine/final.h"
#include "net/engine/patience.h"
#include "net/engine/steps.h"
#include "net/options/options.h"

#define LOOK_US 5000 /* and an eighth of the time so far: a key that arrives wakes no client */
#define SHOWN_MS 10000 /* a request that has read a session saves it within this time */
#define NEW_MS 2000    /* plus a round trip: enough for a login of many commands, and a lost packet */

/* OBJECT and SORT_RO ask about more than the value, and SINTER combines keys. */
static bool is_plain_read(const struct call *call, const struct description *d) {
    const struct command *c = call->command;
    bool plain = command_specs(c)->at->first == 1 && !c->describe;
    return (c->flags & (COMMAND_READ | COMMAND_WAITS)) == COMMAND_READ && plain && (c->split || (d->count == 1 && d->at->at == 1));
}

bool ask_is_new(const struct call *call, uint64_t key_hash) {
    if (atomic_load_explicit(&call->node->farthest_peer, memory_order_relaxed) != PEER_FAR) return false;
    if (!recent_has(&call->node->new_keys, key_hash, call->now_ms, NEW_MS + gossip_trip_us(call->node->gossip) / 1000)) return false;
    /* The release of a forwarded lock must not take a second round trip. */
    return call->command->flags & COMMAND_READ || !gossip_forwarder(call->node->gossip, key_hash, call->mono_us);
}

static bool is_missed(const struct call *call, const struct place *place) {
    return (!place_peek(call, place) || ask_is_new(call, place->ref.hash)) && !place_is_revoked(call, place);
}

/* SET does not depend on the old value. DEL does, since it removes only what is here, unless it also revokes the key. Most HSETs of an
 * absent key make a new one. But if a read has just found the key on a peer, the new fields would hide the others until these arrive.
 * A command of memcached asks if the command that it stands for does. */
static bool asks_for(const struct call *call, const struct description *d, const struct key_use *use, uint64_t hash) {
    const struct command *c = call->command;
    bool is_blind = use_need(use) == NEEDS_NOTHING;
    if (is_blind && !(use->flags & USE_DELETE)) return false;
    if (call->in_transaction || c->flags & COMMAND_SCRIPT || use->flags & USE_ASKS || is_plain_read(call, d)) return true;
    if (is_blind && call_final_ms(call, call->argv[use->at])) return false;
    if (command_at(command_right(c))->asks && !(use->flags & USE_OW)) return true;
    return recent_has(&call->node->shown_keys, hash, call->now_ms, SHOWN_MS);
}

/* The default rule, many times faster than its pattern. One of the last two letters of "sess" has an even index. */
static bool has_sess(struct bytes name) {
    for (size_t i = 2; i < name.len; i += 2) {
        if ((name.data[i] | ' ') != 's') continue;
        if (i + 1 < name.len && bytes_is(bytes_of(name.data + i - 2, 4), "sess")) return true;
        if (i > 2 && bytes_is(bytes_of(name.data + i - 3, 4), "sess")) return true;
    }
    return false;
}

static bool may_cover(const struct call *call, size_t at) {
    return !atomic_load_explicit(&call->node->asks_by_default, memory_order_relaxed) || has_sess(call->argv[at]);
}

/* A call with one argument has no other key, even if its command takes many, as DEL does. */
bool ask_may_cover(const struct call *call) {
    size_t only = call->argc == 2 ? 1 : command_specs(call->command)->only;
    return !only || only >= call->argc || may_cover(call, only);
}

static int64_t rule_of(const struct call *call, const struct key_use *use) {
    struct session *s = call->session;
    return matcher_number(config_matcher(s->host->config, OPTION_ASK_PEERS, &s->asked_keys), call_selected(call), call->argv[use->at]);
}

bool ask_covers(const struct call *call, const struct key_use *use) { return may_cover(call, use->at) && rule_of(call, use); }

void ask_note_forwarded(const struct call *call, uint64_t node) {
    struct description d = {.made = false};
    if (!command_specs(call->command)->any || !ask_may_cover(call)) return;
    description_make(call, &d);
    for (const struct key_use *use = d.at; use < d.at + d.keys; use++) {
        struct key_ref ref;
        if (use->flags & USE_NOT_KEY || !ask_covers(call, use)) continue;
        use_shard(call, use, &ref);
        gossip_note_forwarded(call->node->gossip, ref.hash, node, call->mono_us);
        recent_note(&call->node->new_keys, ref.hash, call->now_ms);
    }
    description_fini(&d);
}

/* Notes whose data the client has seen, for ANNEAL TOKEN. */
static void note_seen(struct session *s, const struct gossip_token *by) {
    struct gossip_token *seen = (struct gossip_token *)(void *)s->seen.data;
    for (size_t i = 0; i < s->seen.len / sizeof *seen; i++) {
        if (replica_id_compare(seen[i].of, by->of) != 0) continue;
        if (by->point > seen[i].point) seen[i] = *by;
        return;
    }
    buf_put(&s->seen, by, sizeof *by);
}

/* ---------------------------------------------------------------- questions */

struct missed_key {
    uint64_t hash;
    int64_t rule_ms, since_us;
    struct question *question;
    struct gossip_token by;
    bool is_coming;      /* a peer has it, and the command waits for it */
    bool is_reached;     /* this node has all that the peer had */
    struct shard *shown; /* only while the handler runs */
};

struct asking {
    struct sorted hidden; /* hashes of keys that the handler finds in `empty` */
    struct shard *empty;
    int64_t since_us;
    bool is_of_call;   /* ask_hide has made it, so no wait frees it */
    struct table keys; /* struct missed_key */
    struct mem_account account;
};

static bool has_hash(void *key, const void *hash) { return ((struct missed_key *)key)->hash == *(const uint64_t *)hash; }
static struct missed_key *find(const struct asking *a, uint64_t hash) { return table_find(&a->keys, hash, has_hash, &hash); }

static void end_asking(struct session *s, void *state) {
    struct asking *a = state;
    struct missed_key *key;
    for (size_t at = 0; (key = table_next(&a->keys, &at)); mem_free(key)) gossip_ask_end(s->host->node->gossip, key->question);
    table_fini(&a->keys, &a->account);
}

/* The write may have been lost on its way. Waiting for the peer's token asks for its digest, which starts a pull. */
static void hasten(struct session *s, void *state) {
    struct asking *a = state;
    struct missed_key *key;
    for (size_t at = 0; (key = table_next(&a->keys, &at)); key->is_coming = false)
        if (key->is_coming) key->is_reached = gossip_reaches(s->host->node->gossip, &key->by, s->wait.deadline_us);
}

static const struct wait_reason PEERS = {.name = "ask-peers", .state_bytes = sizeof(struct asking), .is_for_nodes = true, .wake = hasten, .cancel = end_asking};

/* Returns a new shard with the key as it is once the answer's writes have arrived. NULL: this node's shard is as good. */
static struct shard *open_answer(const struct call *call, struct missed_key *key, const struct place *place) {
    struct gossip *gossip = call->node->gossip;
    struct bytes told;
    struct wire_reader r;
    bool is_ahead;
    if (!gossip_told(gossip, key->question, &told, &key->by) || !told.len || !gossip_told_open(gossip, told, &r)) return NULL;
    struct shard *shown = shard_shown(place->shard, &r, &is_ahead);
    wire_close(&r);
    if (!shown || !place_peek(call, place) || (is_ahead && !shard_has_ghosts(place->shard, key->hash))) return shown;
    recent_forget(&call->node->new_keys, key->hash);
    shard_free(shown);
    return NULL;
}

static bool is_coming(const struct call *call, struct missed_key *key, const struct place *place) {
    struct shard *shown = open_answer(call, key, place);
    if (!shown) return false;
    bool exists = shard_peek(shown, place->ref, call->now_ms);
    shard_free(shown);
    return exists;
}

struct question *ask_start_early(const struct call *call, const struct key_use *use, uint32_t shard, struct key_ref ref) {
    struct place place = {.shard = call->node->shards[shard], .ref = ref};
    if (!ask_is_on(call->node) || !may_cover(call, use->at)) return NULL;
    int64_t rule_ms = asks_for(call, call_description(call), use, ref.hash) ? rule_of(call, use) : 0;
    if (!rule_ms || !is_missed(call, &place)) return NULL;
    return gossip_ask(call->node->gossip, shard, ref.hash, patience_of_ask_us(call->session->host, rule_ms));
}

/* ------------------------------------------------------------------ waiting */

/* One look at the keys of a command or a transaction. */
struct look {
    struct asking *asking; /* NULL: nothing was asked */
    bool needs_arrival;
    int64_t until_us;
    struct sorted replaced; /* keys that an earlier call of the transaction replaces as a whole */
    struct mem_account account;
};

static struct missed_key *keep(const struct call *call, struct look *l, struct missed_key fresh) {
    struct session *s = call->session;
    if (!l->asking) {
        l->asking = (s->wait.reason ? wait_keep : wait_begin)(s, &PEERS);
        l->asking->since_us = call->mono_us;
    }
    struct missed_key *key = mem_alloc(sizeof *key);
    *key = fresh;
    table_insert(&l->asking->keys, key->hash, key, &l->asking->account);
    return key;
}

/* NULL: the key was always here, no rule fits it, or its time is over. */
static struct missed_key *ask(const struct call *call, const struct key_use *use, struct look *l, uint32_t shard, const struct place *place) {
    struct missed_key key = {.hash = place->ref.hash, .since_us = l->asking ? l->asking->since_us : call->mono_us};
    key.question = lookahead_take(call->session, key.hash, call->in_transaction, &key.since_us);
    if (!key.question && !is_missed(call, place)) return NULL;
    key.rule_ms = rule_of(call, use);
    if (key.question) return keep(call, l, key);
    int64_t left_us = key.since_us + patience_of_ask_us(call->session->host, key.rule_ms) - call->mono_us;
    if (left_us <= 0) return NULL;
    key.question = gossip_ask(call->node->gossip, shard, key.hash, left_us);
    return keep(call, l, key);
}

static void look_at_missed(const struct call *call, struct look *l, struct missed_key *key, const struct place *place) {
    const struct host *h = call->session->host;
    struct bytes told;
    int64_t until_us = key->since_us + patience_of_ask_us(h, key->rule_ms);
    wait_note_miss(&call->session->wait, call->mono_us - key->since_us);
    if (place_is_revoked(call, place)) return;
    if (call->mono_us >= until_us) gossip_ask_stop(call->node->gossip, key->question);
    bool ended = gossip_told(call->node->gossip, key->question, &told, &key->by);
    key->is_coming = ended && l->needs_arrival && !key->is_reached && is_coming(call, key, place);
    if (key->is_coming) until_us = key->since_us + patience_of_arrival_us(h, key->rule_ms);
    if ((!ended || key->is_coming) && until_us > l->until_us) l->until_us = until_us;
}

static void look_at_key(const struct call *call, const struct description *d, const struct key_use *use, struct look *l) {
    struct place place = {0};
    if (!may_cover(call, use->at)) return;
    uint32_t index = use_shard(call, use, &place.ref);
    if (sorted_has(&l->replaced, place.ref.hash)) return;
    struct missed_key *key = l->asking ? find(l->asking, place.ref.hash) : NULL;
    if (!key && !asks_for(call, d, use, place.ref.hash)) {
        if (call->locks && use->flags & USE_OW) sorted_add(&l->replaced, &place.ref.hash, &l->account);
        return;
    }
    bool locks = call->command->flags & COMMAND_SCRIPT && !call->in_transaction;
    if (locks && !node_enter_merging(call->node, index)) return; /* the command will wait for the slow script first */
    place.shard = call->node->shards[index];
    if (!key) key = ask(call, use, l, index, &place);
    if (key) look_at_missed(call, l, key, &place);
    if (locks) node_unlock(call->node, index);
}

static enum verdict await(struct call *waiter, const struct call *calls, size_t count, bool needs_arrival) {
    struct wait *wait = &waiter->session->wait;
    struct look l = {.asking = wait_state(waiter->session, &PEERS), .needs_arrival = needs_arrival, .replaced.width = sizeof(uint64_t)};
    for (const struct call *call = calls; call < calls + count; call++) {
        struct description own = {.made = false};
        if (!call->description) description_make(call, &own);
        const struct description *d = own.made ? &own : call_description(call);
        for (size_t i = 0; i < d->keys && !(call->command->flags & COMMAND_ALONE); i++) look_at_key(call, d, &d->at[i], &l);
        description_fini(&own);
    }
    sorted_fini(&l.replaced, &l.account);
    if (!l.asking || waiter->mono_us >= l.until_us) return GATE_RUN;
    call_park(waiter, &PEERS, l.until_us);
    int64_t look_us = waiter->mono_us + LOOK_US + (waiter->mono_us - l.asking->since_us) / 8;
    if (look_us < wait->due_us) wait->due_us = look_us;
    return GATE_WAIT;
}

/* The leader has all decided keys, and an import brings its own. */
static bool may_ask(const struct call *call) {
    return call->session && !call->in_transaction && !call->session->host->front && !call->session->imports;
}

enum verdict ask_gather(struct call *waiter, const struct call *calls, size_t count) {
    return may_ask(waiter) && !waiter->session->wait.begun ? await(waiter, calls, count, true) : GATE_RUN;
}

/* ------------------------------------------------------------- after a miss */

static struct asking missed_mark; /* as call->shown, it shows nothing, and makes the gate look after the handler */
static _Thread_local size_t reply_at;

bool ask_takes_miss(const struct call *call) {
    if (call->command->asks_when != ASKS_AFTER_MISS || !ask_is_on(call->node) || !ask_trusts_hit(call)) return false;
    if (call->shown || !may_ask(call) || !ask_may_cover(call)) return false;
    ((struct call *)call)->shown = &missed_mark;
    reply_at = call->out->len;
    return true;
}

bool ask_takes_reply_back(struct call *call) {
    if (call->shown != &missed_mark) return false;
    call->shown = NULL;
    call->has_missed = true;
    call->out->len = reply_at;
    return true;
}

/* ------------------------------------------------------------------ showing */

static void show(struct call *call, const struct description *d, struct asking *a) {
    for (size_t i = 0; i < d->keys; i++) {
        struct place place = use_locate(call, &d->at[i]);
        struct missed_key *key = find(a, place.ref.hash);
        if (!key || key->shown || place_is_revoked(call, &place)) continue;
        key->shown = open_answer(call, key, &place);
        if (!key->shown) continue;
        note_seen(call->session, &key->by);
        recent_note(&call->node->shown_keys, key->hash, call->now_ms);
        call->shown = a;
    }
}

void ask_hide(struct call *call, uint32_t shard, uint64_t key_hash) {
    if (!call->shown) {
        call->shown = mem_zero(1, sizeof *call->shown);
        call->shown->is_of_call = true;
    }
    struct asking *a = call->shown;
    if (!a->empty) {
        a->empty = shard_shown(call->node->shards[shard], NULL, NULL);
        a->hidden = (struct sorted){.width = sizeof key_hash};
    }
    if (!sorted_has(&a->hidden, key_hash)) sorted_add(&a->hidden, &key_hash, &a->account);
}

static void end_hiding(struct asking *a) {
    sorted_fini(&a->hidden, &a->account);
    shard_free(a->empty);
    a->empty = NULL;
    if (a->is_of_call) mem_free(a);
}

struct shard *ask_shown(const struct call *call, uint32_t shard, uint64_t key_hash) {
    if (call->shown->empty && sorted_has(&call->shown->hidden, key_hash)) return call->shown->empty;
    const struct missed_key *key = find(call->shown, key_hash);
    return key && key->shown ? key->shown : call->node->shards[shard];
}

void ask_finish(struct call *call, const struct description *d) {
    struct missed_key *key;
    (void)d;
    for (size_t at = 0; (key = table_next(&call->shown->keys, &at)); key->shown = NULL)
        if (key->shown) shard_free(key->shown);
    if (call->shown->empty) end_hiding(call->shown);
    call->shown = NULL;
}

enum verdict ask_prepare(struct call *call, const struct description *d) {
    if (!may_ask(call)) return GATE_RUN;
    if (!is_plain_read(call, d)) return d->keys ? ask_gather(call, call, 1) : GATE_RUN;
    if (await(call, call, 1, false) != GATE_RUN) return GATE_WAIT;
    struct asking *a = wait_state(call->session, &PEERS);
    if (a) show(call, d, a);
    return GATE_RUN;
}
