/* A consumer group as a whole, for replies that show all of it, and for copies. Texts point into the stream, or into a dump. */
#ifndef ANNEAL_NET_COMMANDS_GROUP_CONTENT_H
#define ANNEAL_NET_COMMANDS_GROUP_CONTENT_H

#include "lattice/values/group.h"

struct group_content {
    struct consumer {
        struct bytes name;
        struct group_times times;
        uint64_t pending;   /* how many entries are pending for it */
        bool listed;
        size_t first, last; /* indexes of these entries, if they are listed */
    } *consumers; /* sorted by name, unless they are from a dump */
    struct pending_entry {
        struct stream_id id;
        struct group_pending pending;
        size_t next; /* of the same consumer */
    } *pending; /* sorted by id; NULL: they are only counted */
    size_t consumer_count, consumer_cap, pending_count;
    struct stream_id first, last; /* of the pending entries */
};
void free_content(struct group_content *c);
/* Adds the pending entry with this index to the list of a consumer. */
void list_for_consumer(struct group_content *c, size_t consumer, size_t entry);

struct group_copy {
    struct bytes name;
    struct stream_id last; /* entries up to here have been delivered */
    int64_t read;
    struct group_content content; /* with a list of pending entries */
};

#endif
