/* Shared by the commands of consumer groups. lattice/values/group.h says how groups are stored.
 *
 * A command opens the stream (stream.h), then the group. After a write, both are to be opened again before they are read; names, hashes and
 * the position stay valid. */
#ifndef ANNEAL_NET_COMMANDS_GROUP_H
#define ANNEAL_NET_COMMANDS_GROUP_H

#include "persist/rdb/group_content.h"
#include "net/commands/types/stream.h"

struct group {
    uint64_t hash;                  /* of its name */
    struct group_position position; /* of all nodes together */
    uint32_t positions;             /* how many nodes have written one */
    bool has_own;                   /* this node has */
};

uint64_t group_hash(const struct stream *s, struct bytes name);
/* Returns false if there is no such group. */
bool group_exists(const struct stream *s, uint64_t group);
/* The same, and reads its position. If it returns true, call close_group. */
bool open_group(const struct call *call, const struct stream *s, struct bytes name, struct group *g);
void close_group(struct group *g);

/* Walks over the elements of one part of a group, in the order of their names. */
struct group_walk {
    struct ranked_walk walk;
    uint64_t group;
    enum group_part part;
};
struct group_walk walk_group(const struct stream *s, uint64_t group, enum group_part part);
/* Walks from the element on that has this name, or would come next. */
struct group_walk walk_from(const struct stream *s, uint64_t group, enum group_part part, struct bytes name);
struct group_walk walk_pending(const struct stream *s, uint64_t group, struct stream_id from);
/* Returns the element and the rest of its name; NULL at the end. */
const struct field *next_of_group(struct group_walk *walk, struct bytes *rest);
struct bytes group_value(const struct stream *s, const struct field *field);
/* Returns the entry that is pending next; false at the end. Its consumer points into the element. */
bool next_pending(const struct stream *s, struct group_walk *walk, struct stream_id *id, struct group_pending *out);
/* Finds one entry; false if it is not pending. */
bool find_pending(const struct stream *s, uint64_t group, struct stream_id id, struct group_pending *out);
/* For a pending entry that is not in the stream. True if it has not arrived here yet; false if it was removed. */
bool may_arrive(const struct call *call, const struct stream *s, const struct group_pending *pending);

/* Writes. A node that writes a pending entry always has a position, so that a group exists wherever such an entry is. */
void write_position(const struct call *call, const struct stream *s, struct group *g, struct bytes name);
void write_pending(const struct call *call, const struct stream *s, uint64_t group, struct stream_id id, const struct group_pending *pending);
bool remove_pending(const struct call *call, const struct stream *s, uint64_t group, struct stream_id id); /* false: it was not pending */
void remove_group(const struct call *call, struct stream *s, uint64_t group); /* all its elements; it opens the stream again */

/* Notes that the consumer has been seen, and creates it if need be. `is_active`: it has got a pending entry. The stream is as it is now. */
void see_consumer(const struct call *call, const struct stream *s, uint64_t group, struct bytes name, bool is_active);
int64_t last_seen_ms(const struct call *call, const struct stream *s, uint64_t group, const struct consumer *c);

uint64_t entries_added(const struct stream *s); /* also those that were removed */

uint64_t own_writer(const struct call *call, const struct stream *s); /* this node, as a writer of entries */
/* The id and the writer of an entry, as positions need them. */
struct group_entry entry_for_group(const struct call *call, const struct stream *s, uint64_t index);
/* Counts an entry that is delivered. Redis does so, to tell how far a group is behind. */
void count_read(const struct stream *s, struct group_position *position, struct stream_id id);

/* `entries`: with a list of all pending entries, and not only their number. */
void read_content(const struct stream *s, uint64_t group, bool entries, struct group_content *c);

struct named_group {
    struct bytes name;
    uint64_t hash;
};
struct named_group *groups_of(const struct stream *s, size_t *count); /* sorted by name, to be freed by the caller */

/* For XINFO STREAM. */
uint64_t count_groups(const struct stream *s);
void put_groups(struct call *call, const struct stream *s, uint64_t most); /* most: 0 for all entries */

/* Appends an error. Its format has %.*s for each of the names. */
void reply_names(struct call *call, const char *format, struct bytes a, struct bytes b);
#define NO_GROUP "NOGROUP No such consumer group '%.*s' for key name '%.*s'"
#define NO_KEY_OR_GROUP "NOGROUP No such key '%.*s' or consumer group '%.*s'"

/* Removes entries to which consumer groups refer: KEEPREF, DELREF and ACKED. */

enum refs {
    REFS_UNSAID, /* no option given: acts as REFS_KEEP */
    REFS_KEEP,   /* the entry stays pending */
    REFS_DELETE, /* the entry is removed from all pending lists */
    REFS_ACKED,  /* the entry is removed only if all groups have read and acknowledged it */
};
#define REFS_SYNTAX "[KEEPREF | DELREF | ACKED]"

/* Parses KEEPREF, DELREF or ACKED. Returns false for other words, and if *refs is already set. */
bool refs_take(struct bytes word, enum refs *refs);
/* Trims with REFS_DELETE or REFS_ACKED: removes at most `most` of the first `among` entries. Returns how many. */
uint64_t refs_trim(struct call *call, struct stream *s, enum refs refs, uint64_t among, uint64_t most);

#endif
