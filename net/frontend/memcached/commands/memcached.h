/* The commands of memcached 1.6 (doc/protocol.txt there), on the strings of database 0. net/frontend/memcached parses their requests.
 *
 * They run like other commands, but write memcached's replies. Errors of the code that all commands share are Redis's, and the protocol rewords them.
 * Their arguments are:
 *
 *   get, gets               name key                      one call for each key of a request, without the last line END
 *   gat, gats               name key exptime
 *   commands that store     name key value, and the other words of the request
 *   meta commands           name key, and the other words. A key in base64 is decoded already
 *   the binary protocol     see memcached_binary.h
 *
 * The parser has checked keys, numbers and flags; memcached_check.h does so for the calls of a leaf. */
#ifndef ANNEAL_NET_COMMANDS_MEMCACHED_H
#define ANNEAL_NET_COMMANDS_MEMCACHED_H

#include "net/commands/types/cache.h"
#include "net/engine/final.h"

#define VERSION_AS_MEMCACHED "1.6.18"
#define MEMCACHED_KEY_BYTES_MAX 250u
#define MEMCACHED_NO_NUMBER "CLIENT_ERROR cannot increment or decrement non-numeric value"
#define MEMCACHED_BAD_FORMAT "CLIENT_ERROR bad command line format"

/* MG_WRITES is mg with a flag that changes something. MS_READS and MD_READS have a flag that needs the old value. */
enum memcached_command {
    MC_GET, MC_GETS, MC_GAT, MC_GATS, MC_SET, MC_ADD, MC_REPLACE, MC_APPEND, MC_PREPEND, MC_CAS, MC_INCR, MC_DECR, MC_TOUCH, MC_DELETE,
    MC_FLUSH_ALL, MC_STATS, MC_VERSION, MC_VERBOSITY, MC_MG, MC_MG_WRITES, MC_MS, MC_MS_READS, MC_MD, MC_MD_READS, MC_MA, MC_MN, MC_ME, MC_LOGIN,
    MC_BINARY_GET, MC_BINARY_GAT, MC_BINARY_TOUCH, MC_BINARY_SET, MC_BINARY_ADD, MC_BINARY_REPLACE, MC_BINARY_APPEND, MC_BINARY_PREPEND, MC_BINARY_CAS,
    MC_BINARY_INCR, MC_BINARY_DECR, MC_BINARY_DELETE, MC_BINARY_DELETE_READS, MC_BINARY_FLUSH, MC_BINARY_STATS, MC_BINARY_VERSION, MC_BINARY_NOOP,
    MC_BINARY_MECHANISMS, MC_BINARY_LOGIN,
    MC_COMMANDS
};
static inline const struct command *memcached_command(enum memcached_command which) { return command_at(command_count() + which); }

/* Numbers as memcached reads them: a plus, zeros in front and spaces behind are allowed. */
bool memcached_unsigned(struct bytes text, uint64_t *out);
bool memcached_signed(struct bytes text, int64_t *out);
/* True if an item is not larger than memcached-max-item-size, counted as memcached does. */
bool memcached_fits(const struct host *h, size_t key_bytes, uint64_t value_bytes, bool has_flags);

static inline void memcached_line(struct buf *out, const char *text) {
    buf_put(out, text, strlen(text));
    buf_put(out, "\r\n", 2);
}
void memcached_put_number(struct buf *out, uint64_t number);

/* The flags of a meta command. */
struct meta {
    uint64_t given; /* a bit for each letter */
    int64_t ttl, vivify_ttl, recache_ttl; /* T, N, R */
    uint64_t cas, flags, initial, delta;  /* C, F, J, D */
    uint64_t new_cas;                     /* E */
    uint8_t mode;                         /* M */
};
static inline bool meta_has(const struct meta *m, char letter) { return m->given >> (letter - 'A') & 1; }
/* The row that runs a meta command with these flags. */
static inline enum memcached_command meta_command(enum memcached_command which, const struct meta *m) {
    if (which == MC_MG && (meta_has(m, 'N') || meta_has(m, 'T'))) return MC_MG_WRITES;
    if (which == MC_MS && (meta_has(m, 'C') || (m->mode && m->mode != 'S'))) return MC_MS_READS;
    return which == MC_MD && (meta_has(m, 'C') || meta_has(m, 'I') || meta_has(m, 'x')) ? MC_MD_READS : which;
}
/* Returns NULL, or the error to reply. */
const char *meta_read(enum memcached_command which, const struct bytes *words, size_t count, struct meta *out);

/* ------------------------------------------------ for the files memcached*.c
 * An **item** is a string. A key without a value, for which a client has a lease, is an empty item, as in memcached. Keys of other types look absent. */

bool item_note(const struct call *call, enum item_counter hits, bool is_hit); /* counts an outcome for `stats`, and returns is_hit */
void item_at(const struct call *call, struct place place, struct cached *out);
void item_find(const struct call *call, struct cached *out); /* at the key of the call */
void item_peek(const struct call *call, struct cached *out); /* item_find that counts as no use, which would keep the item from being evicted */
bool item_is_empty(const struct cached *item); /* memcached calls an empty value no number before it compares versions */
static inline bool item_exists(const struct cached *item) { return item->place.key || item->leased; }
/* The item's version, unless a client has chosen another number for this version. */
static inline uint64_t item_cas(const struct cached *item) { return item->note.cas_of && item->note.cas_of == item->version ? item->note.cas : item->version; }
int64_t item_expiry(const struct cached *item);
/* When an item expires that gets this exptime now. */
int64_t item_time(const struct call *call, int64_t exptime);
/* Ask before the item gets this expiry, and before the reply. False after an error: the time has passed, and the item may not end (final.h). */
static inline bool item_may_expire(struct call *call, int64_t at_ms, enum ending ending) { return at_ms > call->now_ms || call_may_end(call, ending); }
/* These change the item, and leave *item out of date. */
void item_touch(const struct call *call, struct cached *item, int64_t at_ms);
bool item_delete(struct call *call); /* true if it existed. Ask call_may_delete first */

enum item_outcome { ITEM_STORED, ITEM_NOT_STORED, ITEM_EXISTS, ITEM_NOT_FOUND };
struct item_store {
    enum memcached_command how; /* MC_SET to MC_PREPEND */
    struct bytes value;
    uint32_t flags;
    int64_t at_ms;
    bool compares, or_stale; /* the version must be `version`; or if that is an older one, the value is stored as stale */
    uint64_t version;
    bool creates; /* MC_APPEND and MC_PREPEND store a missing item, with `flags` and `at_ms` */
};
enum item_outcome item_store(struct call *call, const struct item_store *store);
bool item_may_store(struct call *call, const struct item_store *store); /* item_may_expire for item_store */
enum item_outcome item_begin_counter(struct call *call, uint64_t initial, int64_t at_ms);
/* False if the value is no number. */
bool item_count(struct call *call, const struct cached *item, bool up, uint64_t by, uint64_t *result);

/* Empties database 0 at this exptime, or now if it is 0. A later call replaces one that still waits for its time. */
bool memcached_flush(struct call *call, int64_t exptime) MUST_CHECK; /* false: the call is parked */
/* Calls `put` for each figure of a group, whose name may be empty. False if there is no such group. */
typedef void memcached_put_stat(struct call *call, const char *name, struct bytes value);
bool memcached_list_stats(struct call *call, struct bytes group, memcached_put_stat *put);

void meta_get(struct call *call);
void meta_set(struct call *call);
void meta_delete(struct call *call);
void meta_count(struct call *call);
void meta_examine(struct call *call);
enum command_order meta_order_of_set(struct call *call);
enum command_order meta_order_of_cas(struct call *call); /* of md and ma */
void memcached_flush_all(struct call *call);
void memcached_login(struct call *call);
void memcached_stats(struct call *call);
void memcached_verbosity(struct call *call);

#endif
