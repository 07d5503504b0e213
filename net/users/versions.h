/* How the users of a cluster are stored, and merged.
 *
 * A change writes a new **version** of each part of the user that it touches (user.h), and names the versions that it replaces. Versions
 * that no other replaces are concurrent. The part is then what all of them allow, so a right that one has taken away stays away. The next
 * change begins from that result, and replaces them all.
 *
 * Each version is one field of a replicated hash, and never changes. The merge needs only the set of fields. So it does no harm that
 * FLUSHALL writes the fields again, or that a replaced one comes back that way.
 *
 *   field := 'u' part:1 id:8 name
 *   value := format:1 deaths:8 deleted:1 count:1 replaced:8*count rules
 *
 * Numbers are big-endian, and `format` is 1. `rules` are those of ACL SETUSER. `deaths` counts how often the name was deleted, so a node
 * ends the old connections even if it learns of a deletion and a new user at once. A version that cannot be read allows nothing. */
#ifndef ANNEAL_NET_USERS_VERSIONS_H
#define ANNEAL_NET_USERS_VERSIONS_H

#include "net/users/user.h"

#define VERSION_LETTER 'u'

struct version {
    struct bytes field, value;
};

/* Returns false if the field is not a version. */
bool version_name(struct bytes field, struct bytes *name);
/* For qsort: by name, then part, then id. */
int version_compare(const void *a, const void *b);

/* All versions of one name, in order. */
struct versions {
    const struct version *at;
    size_t count;
};

struct merged {
    bool is_deleted;
    uint64_t deaths;
    unsigned parts, concurrent; /* bit sets of the parts that have a version, and of those that have several */
};

/* Sets the parts of *user that have versions. */
struct merged versions_merge(struct versions all, struct user *user);
/* Changes when the versions do. */
uint64_t versions_hash(struct versions all);

struct fresh_version {
    struct bytes name;
    enum user_part part;
    uint64_t id, deaths;
    const struct user *user; /* NULL: deleted */
};
/* Appends the field and the value of a version that replaces all versions of its part. */
void version_write(struct versions all, const struct fresh_version *fresh, struct buf *field, struct buf *value);
static inline unsigned version_part(const struct version *v) { return v->field.data[1]; }

#endif
