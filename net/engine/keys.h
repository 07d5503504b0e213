/* The keys of a command: where its row says they are, and what one call does with each.
 *
 * A row has key specifications as Redis 7 has them (https://redis.io/docs/reference/key-specs), separated by ";". Each is a list of words,
 * then the place of its keys:
 *
 *     RO access 1                  one key, argument 1
 *     OW update blind 1:-1,2,0     from argument 1 to the last one, every second argument (lastkey, keystep, limit)
 *     RO access 2#0,1,1            argument 2 counts the keys, which follow it (keynumidx, firstkey, keystep)
 *     RO access STREAMS+1:-1,1,2   behind the option STREAMS, which may stand from argument 1 on
 *     OW update ?                  somewhere
 *
 * The words are those of `enum key_flag`. Only the row's function `describe` can find keys of the last two kinds, since it knows the
 * options. It also corrects what else depends on options: SET needs the old value only with GET or LEASE. */
#ifndef ANNEAL_NET_ENGINE_KEYS_H
#define ANNEAL_NET_ENGINE_KEYS_H

#include "core/bytes.h"
#include "core/mem.h"
#include "lattice/storage/keys.h"

/* The words in keys.c have this order. */
enum key_flag {
    /* The flags of Redis, which COMMAND shows. */
    USE_RO = 1 << 0,
    USE_RW = 1 << 1,
    USE_OW = 1 << 2,
    USE_RM = 1 << 3,
    USE_ACCESS = 1 << 4,
    USE_UPDATE = 1 << 5,
    USE_INSERT = 1 << 6,
    USE_DELETE = 1 << 7,
    USE_NOT_KEY = 1 << 8,
    USE_INCOMPLETE = 1 << 9,
    USE_VARIABLE_FLAGS = 1 << 10,
    /* The handler needs the key's value, unless one of these is set. */
    USE_BLIND = 1 << 11,  /* needs nothing */
    USE_EXISTS = 1 << 12, /* needs only existence and expiry (place_exists) */
    /* How the command could end the key, if its handler does not ask itself (final.h). */
    USE_TAKES_ONE = 1 << 13,     /* removes one member */
    USE_TAKES_NAMED = 1 << 14,   /* removes the members named after the key */
    USE_TAKES_COUNTED = 1 << 15, /* removes one member, or the count after the key */
    USE_TAKES_ANY = 1 << 16,     /* removes any number of members */
    USE_RESULT = 1 << 17,        /* the command's result replaces the key, and may be empty */
    USE_MOVES = 1 << 18,         /* the key lives on in another database */
    USE_UNLISTED = 1 << 19,      /* COMMAND does not show it */
    USE_EXACT = 1 << 20,         /* a read that would give a wrong result if it took an evicted key for absent */
    /* A row's function sets these. */
    USE_ELSEWHERE = 1 << 21,  /* the key is in the database with the number `database`, not in the client's */
    USE_PATTERN = 1 << 22,    /* the argument has a *, and stands for keys that only the handler can name */
    USE_OVERRIDDEN = 1 << 23, /* a later option names another key instead; only COMMAND GETKEYS shows this one */
    USE_ASKS = 1 << 24,       /* ask-peers covers this call */

    USE_SHOWN = USE_BLIND - 1,
    USE_WRITES = USE_UPDATE | USE_INSERT, /* writes a value, rather than only removing */
    USE_TAKES = USE_TAKES_ONE | USE_TAKES_NAMED | USE_TAKES_COUNTED | USE_TAKES_ANY,
};
extern const char *const key_flag_words[];

struct key_spec {
    unsigned flags;
    struct bytes word; /* the keys follow this option; empty: there is none */
    bool unknown, counted;
    int first;      /* argument of the first key, or from which the option may stand */
    int numbers[3]; /* lastkey, keystep, limit; or keynumidx, firstkey, keystep */
};

#define KEY_SPECS_MAX 3
struct key_specs {
    size_t only; /* index of the command's only key; 0: it has none, or may have more */
    bool any;    /* the command has keys */
    size_t count;
    struct key_spec at[KEY_SPECS_MAX];
};
void key_specs_read(const char *text, struct key_specs *out);

/* Redis's names for what a command does to its keys (notify.c). Without a name, the event follows from what has changed. */
struct event_names {
    const char *first, *second;
    unsigned flags;
};
enum event_flag {
    TELL_TAKES = 1,        /* the event is sent although the key is gone; "del" follows */
    TELL_PAIR = 2,         /* `first` is for the first key, `second` for the second */
    TELL_SECOND_FIRST = 4, /* the order of a pair */
    TELL_WHOLE = 8,        /* the whole key moves: no "del" for the first key, no "expire" for the new one */
    TELL_TRIMS = 16,       /* if elements were removed, too, `second` follows */
    TELL_BY_FATE = 32,     /* `first` is for a key that is gone, `second` for one that is there */
    TELL_AS_LIST = 64,     /* whatever type the key had */
    TELL_HANDS_OVER = TELL_TAKES | TELL_PAIR | TELL_SECOND_FIRST,
};

struct key_use {
    size_t at; /* index in argv */
    unsigned flags;
    uint8_t spec, database;
    uint16_t shard;     /* valid if `ref` has a name */
    struct key_ref ref; /* set when the shards of the call are chosen, so that the key is hashed once */
};

enum need { NEEDS_NOTHING, NEEDS_EXISTENCE, NEEDS_VALUE };
static inline enum need use_need(const struct key_use *use) {
    return use->flags & USE_BLIND ? NEEDS_NOTHING : use->flags & USE_EXISTS ? NEEDS_EXISTENCE : NEEDS_VALUE;
}

/* One call, as its row describes it. `at` has the keys that it uses, then the patterns and overridden keys. */
struct description {
    bool made;
    bool no_number; /* COMMAND_NO_NUMBER */
    struct event_names events;
    size_t keys, count, room;
    size_t last_found; /* in `at`. Handlers mostly take their keys in order */
    struct key_use *at, few[8];
};

struct call;
void description_make(const struct call *call, struct description *d);
static inline void description_fini(struct description *d) {
    if (d->made && d->at != d->few) mem_free(d->at);
}
/* For a row's function: argv[at] is a key of the row's specification number `spec`. The result is valid until the next key is added. */
struct key_use *description_add(const struct call *call, struct description *d, size_t spec, size_t at);
/* Like description_add, for an option such as STORE, where the last one wins. */
void description_add_result(const struct call *call, struct description *d, size_t spec, size_t at);

#endif
