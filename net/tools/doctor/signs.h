/* Handlers report the signs of locks and queues here. Only a sample is looked at, so most calls cost a few instructions. */
#ifndef ANNEAL_NET_TOOLS_DOCTOR_SIGNS_H
#define ANNEAL_NET_TOOLS_DOCTOR_SIGNS_H

#include "net/clients/session.h"
#include "net/engine/command.h"

#define TOKEN_BYTES_MIN 16U
#define TOKEN_BYTES_MAX 128U
#define LOCK_MS_BELOW 60000

enum sign {
    SIGN_CLAIM, /* the first of four classes; see claim_class */
    SIGN_NAMED_CLAIM = SIGN_CLAIM + 4,
    SIGN_DELETE,
    SIGN_RELEASE,
    SIGN_POP,
    SIGN_CONSUME,
    SIGN_SCRIPT,
    SIGN_EXEC,
    SIGN_CROSS_SLOT,
    SIGN_REVOKED_WRITE,
    SIGN_LEASE,
    SIGNS
};
#define SIGN_BUCKETS (sizeof((struct host *)0)->doctor_samples / SIGNS)

/* Keys are sampled by their first byte, so that a busy cache does not hide a rare lock. */
static inline size_t doctor_sample_bucket(struct bytes key) { return key.len ? key.data[0] % SIGN_BUCKETS : 0; }

/* Takes one of this second's samples. A race between threads only adds a few. */
static inline __attribute__((always_inline)) bool doctor_takes_sample(const struct call *call, enum sign sign, struct bytes key) {
    if (!call->session) return false;
    _Atomic uint8_t *samples = &call->session->host->doctor_samples[sign * SIGN_BUCKETS + doctor_sample_bucket(key)];
    uint8_t left = atomic_load_explicit(samples, memory_order_relaxed);
    if (!left) return false;
    atomic_store_explicit(samples, (uint8_t)(left - 1), memory_order_relaxed);
    return true;
}

/* Call each function below only if doctor_takes_sample is true for its sign. */
void doctor_note_claim(const struct call *call, struct bytes value, int64_t until_ms); /* argv[1] was absent, and is set; 0: no TTL */
void doctor_note_delete(const struct call *call, struct bytes key, const struct place *place); /* before a string is deleted */
void doctor_note_release(const struct call *call);                                             /* argv[1] is deleted because of its value */
void doctor_note_pop(const struct call *call, struct bytes key);                               /* some items stay, or the key has a TTL */
void doctor_note_consume(const struct call *call, struct bytes key); /* the client waits for items, or takes the last */
void doctor_note_script(const struct call *script);                  /* the script has written */
void doctor_note_exec(const struct call *exec);                      /* before EXEC runs */
void doctor_note_lease(const struct call *call, struct bytes key);   /* the client gets a lease */

void doctor_note_revoked_write(const struct call *call, struct bytes key, int64_t revoked_ms); /* calls doctor_takes_sample itself */

enum cross_slot_remedy { REMEDY_DECIDE, REMEDY_SPLIT };
/* A request would get CROSSSLOT across groups. `key` is one of its keys, or empty. */
void doctor_note_cross_slot(const struct call *call, struct bytes key, enum cross_slot_remedy remedy);

static inline bool claim_is_brief(const struct call *call, int64_t until_ms) { return until_ms && until_ms - call->now_ms < LOCK_MS_BELOW; }

static inline bool spells_lock(const uint8_t *at) {
    uint32_t letters;
    memcpy(&letters, at, sizeof letters);
    letters |= 0x20202020U;
    return !memcmp(&letters, "lock", sizeof letters);
}

/* Locks and caches often share a prefix. So claims are sampled separately by properties that are cheap to test. */
static inline enum sign claim_class(const struct call *call, size_t value_len, int64_t until_ms) {
    struct bytes key = call->argv[1];
    if (key.len >= 4 && (spells_lock(key.data) || spells_lock(key.data + key.len - 4))) return SIGN_NAMED_CLAIM;
    return (enum sign)(SIGN_CLAIM + 2 * claim_is_brief(call, until_ms) + (value_len >= TOKEN_BYTES_MIN));
}

static inline __attribute__((always_inline)) void doctor_note_set_nx(const struct call *call, const struct bytes *value, int64_t until_ms) {
    if (value->len <= TOKEN_BYTES_MAX && doctor_takes_sample(call, claim_class(call, value->len, until_ms), call->argv[1]))
        doctor_note_claim(call, *value, until_ms);
}

static inline __attribute__((always_inline)) void doctor_sample_consume(const struct call *call, size_t key) {
    if (doctor_takes_sample(call, SIGN_CONSUME, call->argv[key])) doctor_note_consume(call, call->argv[key]);
}

/* Feeds and rate limiters pop to trim a key. Unlike queues, they leave the last item, or the key has a TTL. */
static inline __attribute__((always_inline)) void doctor_sample_pop(const struct call *call, size_t key, const struct place *place,
                                                                    bool takes_last) {
    if (!doctor_takes_sample(call, takes_last ? SIGN_CONSUME : SIGN_POP, call->argv[key])) return;
    (takes_last && key_expiry(place->key) == EXPIRY_NEVER ? doctor_note_consume : doctor_note_pop)(call, call->argv[key]);
}

#endif
