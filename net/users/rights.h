/* Commands, keys and channels that may be used together. Redis calls this a selector. A user has one or more, and may run a call if one of
 * them allows all that the call needs. Starts as {0}, which allows nothing. */
#ifndef ANNEAL_NET_USERS_RIGHTS_H
#define ANNEAL_NET_USERS_RIGHTS_H

#include "core/glob.h"

#define RIGHTS_DATABASES 128U /* no node has more */

/* A list of patterns for keys or channels, each with what it allows. Starts as {0}. */

enum may { MAY_READ = 1, MAY_WRITE = 2, MAY_ALL = 3 };

struct pattern {
    struct bytes text;
    unsigned may;
    bool is_prefix; /* plain characters and then a star, as most patterns are */
};

struct patterns {
    bool all; /* "allkeys": the list is empty then */
    size_t count;
    struct pattern *at;
};

/* True if one pattern matches the name and allows all of `need`, which may be 0. */
static inline bool patterns_allow(const struct patterns *p, struct bytes name, unsigned need) {
    for (size_t i = 0; i < p->count; i++) {
        const struct pattern *one = &p->at[i];
        size_t len = one->text.len - 1;
        if (need & ~one->may) continue;
        if (one->is_prefix ? name.len >= len && (!len || !memcmp(name.data, one->text.data, len)) : glob_match(one->text, name, false))
            return true;
    }
    return p->all;
}
/* True if the list has this very pattern, with all of `need`. */
bool patterns_have(const struct patterns *p, struct bytes text, unsigned need);

/* The commands, as rules see them. Each command and subcommand has a number, and a family comes before its subcommands.
 * net/engine/catalog.c defines these functions from the tables of commands. Any thread. */

#define CATALOG_MAX 512U

size_t catalog_count(void);
const char *catalog_name(size_t number); /* "get", "client|list" */
bool catalog_find(struct bytes name, size_t *number);
bool catalog_is_family(size_t number);
/* Sets a bit in `members` for each command of a category, such as "read". Returns false if there is no such category. */
bool catalog_category(struct bytes name, uint64_t members[CATALOG_MAX / 64]);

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

/* Commands and categories that Redis, Valkey, KeyDB or their modules have, and this server lacks. ACL rules and rename-command may name
 * them, without effect. Other unknown names stay errors, since a mistyped "-flushal" would leave FLUSHALL allowed. */
bool absent_has(struct bytes name); /* "pfdebug", "script|show" or "@json" */

#endif
