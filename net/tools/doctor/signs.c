/* Distinguishes locks and queues from caches that use the same commands. A cache also sets keys with NX, deletes them, and pops from lists.
 * So a command alone is no evidence: the key's name, its value, or how it is deleted must fit too. */
#include "net/tools/doctor/signs.h"

#include <ctype.h>

#include "net/engine/holding.h"
#include "net/tools/doctor/evidence.h"
#include "net/routing/forwarding/forward_call.h"

#define RELEASES_OF_A_LOCK 3U
#define REQUEST_MS 5000

/* ------------------------------------------------------ the keys of a request */

static bool is_full(const struct key_list *keys) { return keys->count == sizeof keys->at / sizeof *keys->at; }

/* BullMQ passes empty names for keys that a script does not need. */
static void list_key(struct key_list *keys, struct bytes key) {
    if (key.len && !is_full(keys)) keys->at[keys->count++] = key;
}

static void list_call(struct key_list *keys, const struct call *call) {
    struct description d = {.made = false};
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++)
        if (!(d.at[i].flags & USE_NOT_KEY)) list_key(keys, call->argv[d.at[i].at]);
    description_fini(&d);
}

static void list_request(struct key_list *keys, const struct call *call) {
    keys->count = 0;
    list_call(keys, call);
    if (call->holding) list_call(keys, call->holding->call);
    if (!call_is_exec(call)) return;
    for (const struct watching *w = call->session->transaction->watches; w && !is_full(keys); w = w->next)
        list_key(keys, database_shown(w->ref.name));
    for (const struct queued *q = call->session->transaction->first; q && !is_full(keys); q = q->next) {
        struct call queued = call_of_queued(call, q);
        list_call(keys, &queued);
    }
}

static struct evidence *evidence_of(const struct call *call) { return host_evidence(call->session->host); }

static struct clue clue_of(const struct call *call, enum finding_kind kind) {
    return (struct clue){kind, .database = call->session->database, .seen_us = call->mono_us};
}

static void note(const struct call *call, enum finding_kind kind, struct bytes key) {
    struct clue clue = clue_of(call, kind);
    struct key_list keys;
    enum topic topic = kind == FINDING_MERGED_LOCKS ? TOPIC_LOCK : TOPIC_QUEUE;
    if (!key_pattern_by_library(key, &clue.pattern) && !key_pattern_by_topic(key, topic, &clue.pattern))
        clue.pattern = key_pattern_by_prefix(key);
    list_request(&keys, call);
    evidence_add(evidence_of(call), clue, key, &keys);
}

/* -------------------------------------------------------------------- locks */

static bool is_among(uint8_t c, const char *set) { return c && strchr(set, c); }

/* True if the value could name a lock's holder. HTML and JSON are cached values, and rate limiters start at 0. */
static bool may_name_holder(struct bytes value) {
    return !value.len || (value.len <= TOKEN_BYTES_MAX && !is_among(value.data[0], "<{[") && !bytes_is(value, "0"));
}

static bool is_token(struct bytes value) {
    for (size_t i = 0; i < value.len; i++)
        if (!isalnum(value.data[i]) && !is_among(value.data[i], "-_:.+/=@")) return false;
    return true;
}

/* Letters and digits alternate often in a UUID or a hex token. */
static bool is_random(struct bytes token) {
    size_t turns = 0;
    for (size_t i = 1; i < token.len; i++) turns += isalpha(token.data[i - 1]) && isdigit(token.data[i]);
    return token.len >= TOKEN_BYTES_MIN && turns >= 3;
}

void doctor_note_claim(const struct call *call, struct bytes value, int64_t until_ms) {
    struct bytes key = call->argv[1];
    if (!may_name_holder(value)) return;
    bool is_brief = claim_is_brief(call, until_ms);
    if (key_pattern_by_topic(key, TOPIC_LOCK, NULL) || (is_brief && is_token(value) && is_random(value)))
        note(call, FINDING_MERGED_LOCKS, key);
    else if ((is_brief || !until_ms) && is_token(value))
        evidence_claim(evidence_of(call), call->session->id, key);
}

/* Redlock's script deletes the key if it has the token that the client has passed. */
static bool script_has_token(const struct call *script, struct bytes value) {
    bool has = false;
    for (size_t i = 3; i < script->argc && !has; i++) has = bytes_equal(script->argv[i], value);
    return has && value.len > 1 && may_name_holder(value);
}

void doctor_note_delete(const struct call *call, struct bytes key, const struct place *place) {
    struct scratch scratch;
    if (key_is_counter(place->key)) return;
    if ((call->holding && script_has_token(call->holding->call, place_text(place, &scratch))) ||
        evidence_release(evidence_of(call), call->session->id, key) >= RELEASES_OF_A_LOCK)
        note(call, FINDING_MERGED_LOCKS, key);
}

void doctor_note_release(const struct call *call) {
    if (may_name_holder(call->argv[call->argc - 1])) note(call, FINDING_MERGED_LOCKS, call->argv[1]);
}

/* ------------------------------------------------------------------- queues */

void doctor_note_consume(const struct call *call, struct bytes key) { note(call, FINDING_MERGED_QUEUES, key); }

void doctor_note_pop(const struct call *call, struct bytes key) {
    if (key_pattern_by_topic(key, TOPIC_QUEUE, NULL)) doctor_note_consume(call, key);
}

/* ------------------------------------------------- scripts and transactions */

/* Redisson's locks are hashes, and semaphores are sorted sets. Bull's producers lose jobs before any worker runs, since INCR numbers them. */
void doctor_note_script(const struct call *script) {
    struct key_list keys;
    struct key_pattern library;
    list_request(&keys, script);
    if (keys.count && key_pattern_by_library(keys.at[0], &library)) note(script, FINDING_MERGED_QUEUES, keys.at[0]);
    for (size_t i = 0; i < keys.count; i++) {
        if (!key_pattern_by_topic(keys.at[i], TOPIC_LOCK, NULL)) continue;
        note(script, FINDING_MERGED_LOCKS, keys.at[i]);
        break;
    }
    evidence_widen(evidence_of(script), script->session->database, &keys);
}

void doctor_note_exec(const struct call *exec) {
    const struct transaction *t = exec->session->transaction;
    struct key_list keys;
    list_request(&keys, exec);
    for (size_t i = 0; t->writes && i < keys.count && i < t->watch_count; i++)
        if (key_pattern_by_topic(keys.at[i], TOPIC_LOCK, NULL)) note(exec, FINDING_MERGED_LOCKS, keys.at[i]);
    evidence_widen(evidence_of(exec), exec->session->database, &keys);
}

void doctor_note_cross_slot(const struct call *call, struct bytes key, enum cross_slot_remedy remedy) {
    struct clue clue = clue_of(call, FINDING_CROSS_SLOT);
    struct key_list keys;
    clue.remedy = remedy;
    clue.pattern = key_pattern_by_prefix(key);
    list_request(&keys, call);
    evidence_add(evidence_of(call), clue, key, &keys);
}

/* ------------------------------------------------------------------- leases */

void doctor_note_lease(const struct call *call, struct bytes key) { evidence_lease(evidence_of(call), key); }

/* ------------------------------------------------------------- revoked keys */

/* A request that was running during the logout may still save its session, and a stale cookie may refresh it. Both are harmless. */
void doctor_note_revoked_write(const struct call *call, struct bytes key, int64_t revoked_ms) {
    struct host *h = host_front(call->session->host);
    struct clue clue = clue_of(call, FINDING_REVOKED_WRITES);
    if (call->now_ms - revoked_ms < REQUEST_MS || !(call->command->flags & COMMAND_ADDS)) return;
    if (h == call->session->host && !doctor_takes_sample(call, SIGN_REVOKED_WRITE, key)) return; /* decided keys get no samples */
    if (!key_pattern_by_topic(key, TOPIC_LOCK, &clue.pattern)) clue.pattern = key_pattern_by_prefix(key);
    clue.count = 1;
    evidence_add(host_evidence(h), clue, key, NULL);
}
