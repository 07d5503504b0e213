/* COMMAND INFO says more of commands than their rows have (command.h): flags, ACL categories, tips and key specifications, as Redis 7.0 has them.
 * Clients and proxies choose nodes and check keys by these, so they must be the same. The server itself only looks
 * at "noscript" (scripts cannot call these commands) and at "denyoom".
 *
 * Commands that Redis does not have, or that are not in the table, get traits that follow from their rows. */
#ifndef ANNEAL_NET_COMMANDS_TRAITS_H
#define ANNEAL_NET_COMMANDS_TRAITS_H

#include "net/commands/engine/command.h"

struct traits {
    const char *name;
    const char *flags;      /* "readonly fast" */
    const char *categories; /* those that do not follow from the flags: "string" for @string */
    const char *tips;       /* "nondeterministic_output" */
    /* Where the keys are, as key specifications of Redis 7 (https://redis.io/docs/reference/key-specs). Several are separated by ";". Each has
     * flags, then the place of the first key, then that of the others:
     *
     *     RO access 1              one key, argument 1
     *     OW update 1:-1,2,0       from argument 1 to the last one, every second argument (lastkey, keystep, limit)
     *     RO access 2#0,1,1        argument 2 counts the keys, which follow it (keynumidx, firstkey, keystep)
     *     RO access STREAMS+1:-1,1,2   behind the word STREAMS, which is searched from argument 1 on
     *     OW update ?              somewhere */
    const char *keys;
};

extern const struct traits redis_traits[];
extern const size_t redis_trait_count;
/* NULL: the table has no row for the command. */
const struct traits *command_traits(const struct command *c);

bool traits_has_flag(const struct command *c, const char *flag);
/* Appends the parts of COMMAND INFO. */
void traits_put_flags(struct buf *out, const struct command *c);
void traits_put_range(struct buf *out, const struct command *c); /* first key, last key, step: as far as three numbers can tell */
void traits_put_categories(struct buf *out, const struct command *c);
void traits_put_tips(struct buf *out, const struct command *c);
void traits_put_keys(struct buf *out, const struct command *c);
/* Appends the flags of the key at argv[at]. */
void traits_put_key_flags(struct buf *out, const struct command *c, const struct bytes *argv, size_t argc, size_t at);
/* True if the command reads the key at argv[at], and does not only write it. */
bool traits_reads_key(const struct command *c, const struct bytes *argv, size_t argc, size_t at);
/* True if the command may write a value to the key at argv[at], and does not only remove something. */
bool traits_changes_key(const struct command *c, const struct bytes *argv, size_t argc, size_t at);
/* True if the command is in an ACL category, such as "read". */
bool traits_has_category(const struct command *c, struct bytes category);
/* The names of all categories. NULL is the end. */
extern const char *const traits_categories[];

#endif
