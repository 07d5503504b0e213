/* Servers replicate some writes, and store them in an AOF, in forms that no client may send. This turns them into anneal's commands.
 *
 * It also drops conditions such as NX, since a source passes on only the writes that have happened. Sans-I/O. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_FORMS_H
#define ANNEAL_NET_TOOLS_IMPORT_FORMS_H

#include "net/engine/command.h"

enum form_kind {
    FORM_COMMAND,
    FORM_NOTHING,       /* the command changes no data */
    FORM_MIGRATED,      /* the RESTORE of a key from another primary of a Redis Cluster */
    FORM_MEMBER_EXPIRY, /* an HPEXPIREAT, which KeyDB also has for sets and sorted sets */
    FORM_ENVELOPE,      /* RREPLAY: see apply.h */
    FORM_FOREIGN,       /* no anneal command can repeat this write to the key argv[1] */
    FORM_DROP_SLOTS,    /* removes all keys of some slots. From argv[1] on, each two arguments are the first and last slot of a range */
};

/* Starts as {0}. */
struct form {
    enum form_kind kind;
    const struct command *command; /* NULL: no command has this name and arity */
    struct bytes *argv;
    size_t argc;
    int64_t end_ms;       /* the expiry in the arguments, in Unix time; 0: none */
    int64_t field_end_ms; /* the earliest field expiry in the dump */
    bool moves_slots;     /* the command is part of an atomic slot migration */
    bool was_relative;    /* Redis 6 sends a relative TTL, which started when the source ran the command */
    int64_t now_ms;
    /* The fields below are private. */
    struct buf words, dump;
    char number[24];
};

/* The result points into the arguments, and is valid until the next call. TTLs count from now_ms. */
void form_read(struct form *f, const struct bytes *argv, size_t argc, int64_t now_ms);
void form_fini(struct form *f);

#endif
