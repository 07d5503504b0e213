/* An object store in memory, shared by the nodes of a simulated cluster. It keeps the promises of persist/store/store.h, and no others.
 *
 * Each request is carried out as a whole, at a random moment between its submission and its answer. A write may also be carried out
 * after its answer, or never, if the answer was TRANSIENT and unsure, or if its client has been closed.
 *
 *     client -> submit -> work -> answer -> poll        the usual order
 *     client -> submit -> answer -> poll ... work       a late write
 *
 * The caller tells the time (bucket_sim_now). The same seed and the same calls give the same answers. One thread. */
#ifndef ANNEAL_SIM_STORE_H
#define ANNEAL_SIM_STORE_H

#include "persist/store/open.h"

#define BUCKET_RATE_ALL 1000000 /* every request */

/* Simulated clusters meet the first ones. Only unit tests meet the others. */
#define BUCKET_RUN_STATS(X)                                                                            \
    X(requests, "requests to the object store")                                                        \
    X(failed, "requests that failed and were not carried out")                                         \
    X(lost, "writes whose answer was lost")                                                            \
    X(repeated, "writes that were carried out again")                                                  \
    X(late, "writes that were answered before they were carried out")                                  \
    X(slow, "requests that were slow")                                                                 \
    X(out, "requests during an outage")                                                                \
    X(orphans, "writes in flight when their client was closed")                                        \
    X(landed, "writes carried out after their client had given up")                                    \
    X(never, "writes with an unsure answer that were never carried out")                               \
    X(hidden, "objects not listed yet because they were new")                                          \
    X(short_pages, "pages of lists that ended early")                                                  \
    X(empty_pages, "pages of lists that were empty though more followed")                              \
    X(proxied, "requests that a proxy answered with an error")                                         \
    X(withheld, "listed objects that a restore was told are missing")                                  \
    X(expired, "requests that were refused because a token had expired")
#define BUCKET_STATS(X)                                                                                \
    BUCKET_RUN_STATS(X)                                                                                \
    X(refused, "requests that were refused")                                                           \
    X(overwritten, "objects overwritten by a create")                                                  \
    X(rots, "bits that flipped in objects")                                                            \
    X(objects, "objects stored") /* now */                                                             \
    X(bytes, "bytes stored")     /* now, without keys */

struct bucket_stats {
#define X(name, help) uint64_t name;
    BUCKET_STATS(X)
#undef X
};

/* What the store does with CREATE, which must fail if the object exists. A store of the last two kinds cannot be used, and store_probe
 * must find that out. */
enum bucket_conditions {
    BUCKET_CONDITIONS_KEPT,
    BUCKET_CONDITIONS_IGNORED, /* CREATE overwrites an existing object, as PUT does */
    BUCKET_CONDITIONS_UNKNOWN, /* the answer to CREATE is UNCONDITIONAL, and nothing is stored */
};

/* Rates are in a million requests. `out`, `refuse` and `conditions` apply to requests that are carried out while they are set. */
struct bucket_faults {
    uint32_t fail; /* the answer is TRANSIENT, and the request is not carried out */
    /* The request is carried out, but its answer is lost. For half of these writes the answer is then TRANSIENT and unsure. The others are
     * sent again: a repeated CREATE finds its own object, so its answer is EXISTS and unsure. */
    uint32_t lose;
    uint32_t late; /* the answer is TRANSIENT and unsure. Half of these writes are carried out later, the others never */
    uint32_t slow; /* the answer may take until the deadline */
    bool out;      /* every answer is TRANSIENT, and nothing is carried out */
    bool refuse;   /* every answer is REFUSED, and nothing is carried out */
    enum bucket_conditions conditions;
    /* A page ends early, as among delete markers, or when the store repeats the key before it and the driver skips that. It may be empty. */
    uint32_t short_page;
    uint32_t expire;     /* the answer is REFUSED: the credentials, or the token of the list, have expired */
    uint32_t proxy;      /* the answer is TOO_LARGE (413), UNCONDITIONAL (501) or MALFORMED, and nothing is carried out */
    uint32_t withhold;   /* a restore gets MISSING for a listed object */
    bool keep_objects;   /* the answer to DELETE is REFUSED */
    bool repeat_token;   /* each page is empty, and has the same token */
    int64_t list_lag_us; /* LIST does not show objects that are younger, unless it has shown them before */
};

struct bucket_sim;
struct bucket_sim *bucket_sim_new(uint64_t seed);
void bucket_sim_free(struct bucket_sim *bucket); /* all clients must be closed */

/* Sets the time, which never goes back, and does all that is due by then, in order. Calls the clients' `ready`. */
void bucket_sim_now(struct bucket_sim *bucket, int64_t now_us);
/* The time at which something is due next, even if it is only a late write. INT64_MAX: nothing is. */
int64_t bucket_sim_next_us(const struct bucket_sim *bucket);
/* Sets the faults from now on. {0}: none. */
void bucket_sim_faults(struct bucket_sim *bucket, const struct bucket_faults *faults);
/* Flips a bit in a random object. False: all objects are empty. */
bool bucket_sim_rot(struct bucket_sim *bucket);
bool bucket_sim_object(const struct bucket_sim *bucket, size_t index, struct bytes *body); /* false: there are no more */
bool bucket_sim_has_late_writes(const struct bucket_sim *bucket); /* that will be carried out, though no client waits for them */
void bucket_sim_stats(const struct bucket_sim *bucket, struct bucket_stats *out);

/* Opens a client. Only requests_max, deadline_ms, ready and ready_arg of the settings are used. */
struct store store_sim_open(struct bucket_sim *bucket, const struct store_settings *settings);
void store_sim_end_restore(const struct store *store); /* nothing is withheld from this client any more */
/* The time at which store_poll next has an answer. The present time: it has one now. INT64_MAX: no request is open. */
int64_t store_sim_next_us(const struct store *store);

#endif
