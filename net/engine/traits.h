/* Command metadata for COMMAND INFO: flags, ACL categories, tips and key specifications, as Redis 7.4 has them. Clients and proxies choose nodes
 * and check keys by these, so they must be the same. test_commands.py compares them with a redis-server.
 *
 * Most flags follow from the row's flags and keys, and a category from its table's group. The row's `traits` has the rest, as words:
 *
 *     fast  @dangerous  request_policy:all_shards     a further flag, a further category, a tip
 *     -readonly  -@string                             a flag or category that would follow, but that Redis does not show
 *     syscmd                                          COMMAND DOCS says that only servers and tools use the command */
#ifndef ANNEAL_NET_COMMANDS_TRAITS_H
#define ANNEAL_NET_COMMANDS_TRAITS_H

#include "net/engine/command.h"

/* Appends the parts of COMMAND INFO. */
void traits_put_flags(struct buf *out, const struct command *c);
void traits_put_range(struct buf *out, const struct command *c); /* first key, last key, step: as far as three numbers can tell */
void traits_put_categories(struct buf *out, const struct command *c);
void traits_put_tips(struct buf *out, const struct command *c);
void traits_put_keys(struct buf *out, const struct command *c);
void traits_put_key_flags(struct buf *out, unsigned key_flags); /* enum key_flag */
bool traits_has(const struct command *c, const char *word); /* the row's `traits` has this whole word */
/* True if the command is in an ACL category, such as "read". */
bool traits_has_category(const struct command *c, struct bytes category);
/* The names of all categories. NULL is the end. */
extern const char *const traits_categories[];

#endif
