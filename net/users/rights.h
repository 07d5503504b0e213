/* Commands, keys and channels that may be used together. Redis calls this a selector. A user has one or more, and may run a call if one of
 * them allows all that the call needs. Starts as {0}, which allows nothing. */
#ifndef ANNEAL_NET_USERS_RIGHTS_H
#define ANNEAL_NET_USERS_RIGHTS_H

#include "net/users/catalog.h"
#include "net/users/patterns.h"

#define RIGHTS_DATABASES 128U /* no node has more */

struct rights {
    uint64_t commands[CATALOG_MAX / 64];
    bool from_all;              /* the rules begin with +@all */
    struct buf rules;           /* the rules that produced `commands`, each after a space: " -@admin +info" */
    struct patterns first_args; /* "select|0": commands that are allowed with this first argument only; in lower case */
    struct patterns keys, channels;
    bool lists_databases; /* Valkey's rule "db=1,2". Otherwise the rights apply in all databases */
    uint64_t databases[RIGHTS_DATABASES / 64];
};

/* Applies a rule such as "+get" or "~app:*". Returns NULL, or why it is wrong, in the words of Redis. `lenient`: a rule about an unknown
 * command is kept without effect, since a later release may know the command. */
const char *rights_apply(struct rights *r, struct bytes rule, bool lenient);
void rights_copy(struct rights *to, const struct rights *from);
void rights_fini(struct rights *r);
/* Makes *out, which is {0}, allow only what both allow. */
void rights_intersect(struct rights *out, const struct rights *a, const struct rights *b);

/* These append rules, separated by spaces. */
void rights_put(const struct rights *r, struct buf *out); /* all rules needed to rebuild *r */
void rights_put_commands(const struct rights *r, struct buf *out);
void rights_put_keys(const struct rights *r, struct buf *out);
void rights_put_channels(const struct rights *r, struct buf *out);
void rights_put_databases(const struct rights *r, struct buf *out); /* only if lists_databases */

/* The number RIGHTS_DATABASES means all databases. */
static inline bool rights_have_database(const struct rights *r, unsigned number) {
    return !r->lists_databases || (number < RIGHTS_DATABASES && r->databases[number / 64] >> (number % 64) & 1);
}
static inline bool rights_have_command(const struct rights *r, size_t number) { return r->commands[number / 64] >> (number % 64) & 1; }
bool rights_have_first_arg(const struct rights *r, size_t number, struct bytes arg);
static inline bool rights_have_all_keys(const struct rights *r, unsigned need) { return patterns_have(&r->keys, bytes_str("*"), need); }
bool rights_have_all(const struct rights *r);

extern const char RULE_SYNTAX[];
bool rights_has_space(struct bytes rule); /* also true for a NUL byte; either would break the rule's line */

#endif
