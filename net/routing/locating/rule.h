/* A rule says which keys are decided. Its text is the values of decided-databases and decided-keys around a bar: "2 3|lock: bull:".
 * Database numbers and key names are those that clients see.
 *
 * Threads: a rule never changes, so any thread may use it. */
#ifndef ANNEAL_NET_ROUTING_LOCATING_RULE_H
#define ANNEAL_NET_ROUTING_LOCATING_RULE_H

#include "core/config.h"

enum key_kinds { KEYS_NONE = 0, KEYS_MERGED = 1, KEYS_DECIDED = 2, KEYS_BOTH = 3 };

/* Appends the configured rule; nothing if no key is decided. */
void rule_text_of(const struct config *config, struct buf *out);

/* The rule as the Raft log and the voters' announcements have it. While it changes (net/decided/rule_change), its text is longer:
 *
 *   text := current | 0 phase is-first current next        packed as core/pack.h says */
enum rule_phase {
    RULE_SETTLED,
    RULE_COPYING,  /* keys are being copied to where `next` wants them, and take no commands */
    RULE_SWEEPING, /* copies that `current` does not want are being deleted, at the voters and among the merged keys */
    RULE_CLEARING  /* like RULE_SWEEPING, but at the voters only */
};
struct rule_state {
    enum rule_phase phase;
    bool is_first; /* no configured rule has been in force yet */
    struct bytes current, next;
};
struct rule_state rule_state_read(struct bytes text); /* `next` equals `current` unless keys are being copied */
void rule_state_write(const struct rule_state *state, struct buf *out);

/* Returns a rule that decides the keys of the logged text, and those of a node's own options. An empty or invalid text decides none. */
struct rule *rule_new(struct bytes logged, struct bytes own);
struct rule *rule_new_assumed(struct bytes own); /* used until a leader has announced its rule */
bool rule_is_assumed(const struct rule *rule);
void rule_free(struct rule *rule);
uint64_t rule_hash(const struct rule *rule); /* hashes the current text */
enum rule_phase rule_phase(const struct rule *rule);
const char *rule_progress(const struct rule *rule); /* for INFO; `rule` may be NULL */

/* These say where commands go. The second returns the kinds of keys that the pattern may match. */
enum key_kinds rule_kind(const struct rule *rule, unsigned database, struct bytes key);
enum key_kinds rule_kinds(const struct rule *rule, unsigned database, struct bytes pattern);
/* These say where the valid copy of a key is: they go by the current text alone. */
enum key_kinds rule_stored_kind(const struct rule *rule, unsigned database, struct bytes key);
enum key_kinds rule_stored_kinds(const struct rule *rule, unsigned database, struct bytes pattern);
/* True if the key is being copied, or only the node's own options decide it. */
bool rule_changes_key(const struct rule *rule, unsigned database, struct bytes key);
bool rule_may_change_to(const struct rule *rule, enum key_kinds kind); /* the next text may give that kind to more keys */

#endif
