/* The keys that the sequencer has delegated to a region (README.md). The sequencer, the delegate and the other members of its region each
 * keep a table of **names**, which are hashes of keys. Keys with one hash share their home, so a collision costs only speed.
 *
 * The caller holds the lock of `struct ordering`. */
#ifndef ANNEAL_NET_ORDERED_DELEGATIONS_H
#define ANNEAL_NET_ORDERED_DELEGATIONS_H

#include "core/pack.h"

#define DELEGATED_KEYS_MAX 8U /* of one command */
#define DELEGATED_REGIONS 64U
#define KNOWN_SCRIPTS 1024U

struct ordering;
struct ordering_peer;
struct sequencer_message;

static inline uint64_t delegated_name(uint64_t key_hash) { return key_hash >> 16; }

/* The keys of one command or transaction. */
struct ordered_keys {
    uint64_t names[DELEGATED_KEYS_MAX];
    size_t count;
    struct buf more; /* further names; the command then stays */
    uint64_t script; /* identifies its script; 0: it has none */
    bool stays;      /* only the sequencer may run it */
    /* Set while it runs here. */
    uint64_t generation;
    unsigned region;
};

/* Starts as {0}. */
struct delegations {
    struct delegated *table; /* NULL while it would be empty */
    uint64_t generation;     /* counts the tables */
    size_t granted, swept;
    int64_t swept_us;
    struct known_script {
        uint64_t script;
        bool is_plain; /* it has used only declared keys */
    } * scripts;
    /* At the sequencer. */
    struct delegated_region {
        uint64_t region, delegate, stream; /* stream: the delegate's when it was chosen */
        size_t granted;
    } regions[DELEGATED_REGIONS]; /* the first is the sequencer's own */
    unsigned region_count;
    struct buf due, offers;
    /* At other members. */
    uint64_t delegate;
    int64_t lease_us;
};

void delegations_clear(struct ordering *o);
void delegations_fini(struct delegations *d);
int64_t delegations_step(struct ordering *o, int64_t now_us);         /* returns when it is due again */
uint64_t delegations_holder(const struct ordering *o, uint64_t name); /* 0: the name is not delegated */
/* A command that ran here by delegations_claim or delegations_use has ended. `has_run`: without an error. */
void delegations_release(struct ordering *o, const struct ordered_keys *keys, bool has_run, int64_t now_us);
void delegations_note_undeclared(struct ordering *o, uint64_t script);

/* ------------------------------------------------------------ the sequencer */

/* Returns false while keys must come back. `asker` is NULL for a client of this node. */
bool delegations_claim(struct ordering *o, struct ordered_keys *keys, const struct ordering_peer *asker, int64_t now_us);
bool delegations_pin(struct ordering *o, uint64_t name, int64_t now_us); /* for an undeclared key; false while it must come back */
void delegations_grant_due(struct ordering *o, int64_t now_us);          /* before replies leave */
bool delegations_need_round(struct ordering *o);                         /* a delegate has failed or stops */
uint64_t delegations_lost(const struct ordering *o);                     /* a delegate with keys that is not heard; 0: none */
void delegations_put_leases(const struct ordering *o, struct buf *out);
void delegations_take_from_member(struct ordering *o, const struct ordering_peer *p, const struct sequencer_message *m);

/* ------------------------------------------------------------ other members */

enum delegation { DELEGATED_NOT, DELEGATED_SOON, DELEGATED };
enum delegation delegations_find(const struct ordering *o, const struct ordered_keys *keys, int64_t now_us);
void delegations_use(struct ordering *o, struct ordered_keys *keys, int64_t now_us); /* the delegate runs a DELEGATED command */
void delegations_give_back(struct ordering *o, const struct ordered_keys *keys);     /* the command goes to the sequencer */
bool delegations_are_held(const struct ordering *o);
void delegations_take_leases(struct ordering *o, struct unpacker *u);
void delegations_take_from_sequencer(struct ordering *o, const struct sequencer_message *m);

#endif
