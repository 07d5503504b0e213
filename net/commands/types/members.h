/* A list of members that a command has collected from sets and sorted sets, before it replies with them or stores them. */
#ifndef ANNEAL_NET_COMMANDS_MEMBERS_H
#define ANNEAL_NET_COMMANDS_MEMBERS_H

#include "net/engine/command.h"

struct members {
    struct scored_member {
        struct bytes name; /* points into the set that it came from, until members_copy */
        double score;
    } *at;
    size_t count, cap;
    /* A hash table to find a name, with open addressing, at most half full. A slot is 1 + an index in `at`, or 0. */
    const struct hash_seed *seed;
    size_t *slots, slot_count;
    struct buf text;
};

/* Starts as {0}. members_once and members_find need the seed. */
void members_fini(struct members *m);
void members_add(struct members *m, struct bytes name, double score);
/* Finds the member of this name, or adds it. */
struct scored_member *members_once(struct members *m, struct bytes name, bool *is_new);
struct scored_member *members_find(const struct members *m, struct bytes name); /* NULL: there is none */
/* Copies the names. Call it before a write, which may free the set that they point into. */
void members_copy(struct members *m);
void members_sort(struct members *m); /* by score, then by name */

/* Counts what members_add and members_copy will take for so many members (reply_limit_reserve). */
bool members_fit(struct call *call, size_t *work, size_t count, size_t name_bytes) MUST_CHECK;
/* Replaces a key by a set or a sorted set with these members, and replies with their number. Call members_copy before. */
void store_members(struct call *call, struct bytes key, const struct members *m, enum key_type type);

#endif
