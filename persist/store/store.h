/* An object store holds named byte strings that outlive the machines: a directory (dir_posix.c), an S3 bucket
 * (store_s3.c), or a simulated store (sim/devices/store.c). All of them are used through `struct store`.
 *
 * The caller fills a request and submits it. The driver works on it and puts the answered request into a queue, which
 * the caller polls:
 *
 *     submit -> [ waiting -> at work (at most concurrency) -> answered ] -> poll
 *                            (at most requests_max in all)
 *
 * From submit until poll returns it, the request belongs to the driver, with everything that it points to: do not
 * read, change or free any of it. The answer belongs to the request and is freed by store_request_fini.
 *
 * Order: requests may be carried out in any order. To order two requests, submit the second one after the first was
 * answered.
 *
 * Time: each request is answered within its deadline (open.h), whatever the store does. The driver itself repeats
 * what failed and may succeed when repeated. If the deadline passes, the result is TRANSIENT.
 *
 * Promises of every driver:
 *   - readers see the whole object or none
 *   - after a PUT, CREATE or DELETE was DONE, each later GET and HEAD shows it, and it survives a power failure. LIST may show it later
 *   - if several CREATEs name the same key and nobody deletes it, at most one of them is DONE
 *   - LIST returns keys in the order of bytes_compare
 *
 * Lost replies: if the reply to a write was lost, the driver cannot know whether the store carried it out. It sets
 * `unsure`. EXISTS with `unsure` means that the object there may be the one that this request created: read it and
 * compare the nonce that each of our objects carries. TRANSIENT with `unsure` means that the write may have happened,
 * or may still happen later. So after an unsure PUT, never PUT different content under that key.
 *
 * Memory: bodies are not copied. GET reads at most bytes_max, LIST reads one page, and there are at most requests_max
 * requests.
 *
 * Threads: any thread may submit and poll; neither waits for the store. Only one thread may close, when no other call
 * is running. */
#ifndef ANNEAL_PERSIST_STORE_STORE_H
#define ANNEAL_PERSIST_STORE_STORE_H

#include "core/bytes.h"
#include "core/status.h"

#define STORE_KEY_BYTES_MAX 512 /* S3 allows 1024, which must also hold the prefix in the bucket */
#define STORE_NAME_BYTES_MAX 200 /* one name between two slashes; file systems allow 255 */
#define STORE_PAGE_MAX 1000
#define STORE_TOKEN_BYTES_MAX 4096
#define STORE_WHY_BYTES 1024 /* a denial by AWS names the role, the object and the policy */

enum store_op {
    STORE_PUT,    /* key, body: replaces the object if there is one */
    STORE_CREATE, /* key, body: only if the key is free (If-None-Match: *) */
    STORE_GET,    /* key, offset, len, bytes_max -> data */
    STORE_HEAD,   /* key -> size */
    STORE_DELETE, /* key: DONE also if there was no object */
    STORE_LIST,   /* key is a prefix of the text (not of whole names), after, token, limit -> entries, more, next_token */
};

#define STORE_RESULTS(X)                                                                                 \
    X(DONE, "done")                                                                                      \
    X(EXISTS, "there is an object of this name")    /* CREATE */                                         \
    X(MISSING, "no such object")                    /* GET, HEAD */                                      \
    X(TRANSIENT, "failed for now")                  /* the same request may succeed later */             \
    X(REFUSED, "refused")                           /* an operator must change credentials, rights or names */ \
    X(UNCONDITIONAL, "the store has no conditional writes")  /* CREATE: the store has no conditional writes */                 \
    X(TOO_LARGE, "larger than the limit")           /* GET: larger than bytes_max; PUT, CREATE: larger than the store allows */ \
    X(MALFORMED, "the store's answer is invalid")

enum store_result {
#define X(name, text) STORE_##name,
    STORE_RESULTS(X)
#undef X
        STORE_RESULT_COUNT
};

const char *store_result_text(enum store_result result); /* never NULL; static storage */

struct store_entry {
    struct bytes key; /* points into the request's data */
    uint64_t size;
};

/* Set everything to zero except the fields that describe the request. */
struct store_request {
    /* The request: set by the caller, not changed by the driver. */
    enum store_op op;
    struct bytes key;
    struct bytes body;
    uint64_t offset, len; /* GET: a range; len 0 reads to the end. An offset beyond the end gives no bytes */
    uint64_t bytes_max;   /* GET: if there are more bytes, the result is TOO_LARGE */
    struct bytes after;   /* LIST: only keys greater than this; "" lists from the first */
    struct bytes token;   /* LIST: next_token of the page before, or "". cursor.h keeps both from page to page */
    uint32_t limit;       /* LIST: the most entries to return, 1 to STORE_PAGE_MAX */
    void *user;
    /* The answer. */
    enum store_result result;
    bool unsure;
    uint32_t tries;
    char why[STORE_WHY_BYTES]; /* one line for the log, empty if DONE; contains no secrets */
    struct buf data;           /* GET: the bytes */
    uint64_t size;             /* HEAD: of the object */
    struct store_entry *entries; /* LIST */
    size_t count;
    bool more; /* LIST: more keys may follow. The page may then be short, and even empty if it has a next_token */
    struct bytes next_token; /* LIST: where the store goes on; "" if `after` is enough. Points into the request's data */
    /* Used by the driver. */
    struct store_request *next;
    int64_t since_us; /* when it was submitted */
};

struct store {
    /* ERR_BUSY: there are already requests_max requests that were not polled. The request then still belongs to the
     * caller. */
    enum status (*submit)(void *self, struct store_request *request);
    struct store_request *(*poll)(void *self); /* an answered request; NULL: there is none now */
    /* Ends all requests without waiting for the network, and frees self. All requests belong to the caller again,
     * including those that poll did not return: their result is TRANSIENT. */
    void (*close)(void *self);
    void *self;
    /* For a node that stops: from now on, no pause before a retry is longer than STORE_HURRIED_PAUSE_US. NULL: the driver makes no pauses. */
    void (*hurry)(void *self);
};
#define STORE_HURRIED_PAUSE_US INT64_C(250000)

/* ERR_INVALID if the request makes no sense: an invalid key (store_key_valid), or a limit or bytes_max of 0. Nothing
 * is submitted then. */
enum status store_submit(const struct store *store, struct store_request *request) MUST_CHECK;
static inline struct store_request *store_poll(const struct store *store) { return store->poll(store->self); }
static inline void store_hurry(const struct store *store) {
    if (store->hurry) store->hurry(store->self);
}
static inline void store_close(struct store *store) {
    store->close(store->self);
    *store = (struct store){0};
}

/* Frees the answer. The fields that describe the request stay, so it can be submitted again. */
void store_request_fini(struct store_request *request);

/* A key consists of names with single slashes between them. A name has 1 to STORE_NAME_BYTES_MAX bytes of UTF-8
 * without control characters and does not begin with a dot, which excludes "..", "." and hidden files. If "a/b" is a
 * key, "a" cannot be one: a directory store refuses the second of them. */
bool store_key_valid(struct bytes key);

/* ---- for drivers ---- */

/* A first-in, first-out list of requests. It has no lock: its owner must guard it. */
struct store_queue {
    struct store_request *first, **last;
    size_t count;
};

void store_queue_init(struct store_queue *queue);
void store_queue_put(struct store_queue *queue, struct store_request *request);
struct store_request *store_queue_take(struct store_queue *queue); /* NULL: empty */

/* Sets the result, and the text unless the result is DONE. */
void store_answer(struct store_request *request, enum store_result result, const char *why, ...) __attribute__((format(printf, 3, 4)));
/* A driver builds a page of a list with one store_page_add for each entry, in order, then store_page_end, which sets
 * the pointers to the keys. */
void store_page_add(struct store_request *request, struct bytes key, uint64_t size);
void store_page_end(struct store_request *request, bool more);
/* Instead of store_page_end, if more keys may follow and the store has a token for them. */
void store_page_end_with_token(struct store_request *request, struct bytes token);
void store_page_clear(struct store_request *request);

/* ---- probing ---- */

/* Checks whether the store has conditional writes. Some stores ignore the condition, so a second CREATE of the same
 * key replaces the object and is DONE as well. The probe sends three or four requests, one after the other, for one
 * object that it removes at the end.
 *
 *     store_probe_start(&probe, store, "probe/<something unique>");
 *     ... request = store_poll(store): if (store_probe_owns(&probe, request)) store_probe_step(&probe) ...
 *     until probe.finished
 *
 * probe.result is then DONE (CREATE works), UNCONDITIONAL (it does not), or the reason why the probe failed. */
struct store_probe {
    const struct store *store;
    struct store_request request;
    char key[STORE_KEY_BYTES_MAX];
    unsigned step;
    bool has_created; /* the store has confirmed the first CREATE */
    bool finished;
    enum store_result result;
    char why[STORE_WHY_BYTES];
};

enum status store_probe_start(struct store_probe *probe, const struct store *store, const char *key) MUST_CHECK;
static inline bool store_probe_owns(const struct store_probe *probe, const struct store_request *request) {
    return request == &probe->request;
}
void store_probe_step(struct store_probe *probe);

#endif
