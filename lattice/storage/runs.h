/* The elements of a list or a stream. They are sorted by name alone. Nearly all of them are in runs (run.h), which are items of the
 * part's order. Elements that fit into no run, such as long ones and those with concurrent writes, are fields of their own, as in other
 * types. Those have a place in the part's table as well, so that they are found by their hashes.
 *
 * An element in a run is found by its name. To find it by its hash takes as long as to look at all elements between it and the nearer end
 * of the list. So the log has the names of these elements, and names_find looks for many hashes at once.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_RUNS_H
#define ANNEAL_LATTICE_RUNS_H

#include "core/ranked.h"
#include "lattice/storage/run.h"
#include "lattice/values/type.h"

struct shard;
struct part;
struct field;

/* An element in a run, which a `struct field *` can point to. */
struct in_run {
    uint8_t form; /* FORM_IN_RUN */
    uint8_t name[RUN_NAME_MAX]; /* room for field_name */
    uint16_t place;
    struct run *run;
};
static inline bool is_in_run(const void *field) { return form_of(field) == FORM_IN_RUN; }
static inline struct in_run in_run(struct run *run, unsigned place) { return (struct in_run){.form = FORM_IN_RUN, .run = run, .place = (uint16_t)place}; }

/* False if no run has an element with this name. */
bool runs_find(const struct part *part, struct bytes name, struct in_run *out);
bool runs_find_hash(const struct shard *shard, const struct part *part, uint64_t field_hash, struct in_run *out);
/* Adds an element that is not there yet. Look with run_takes whether it fits. `rank` is the one that it gets, or RANK_UNKNOWN. */
#define RANK_UNKNOWN UINT64_MAX
void runs_add(struct shard *shard, struct part *part, uint64_t rank, const struct run_write *write, struct in_run *out);
/* Makes a field of the element. It is in the part's table, and not yet in its order. */
struct field *runs_take_out(struct shard *shard, struct part *part, const struct in_run *element, uint64_t field_hash);
/* Call one of these after elements were removed from a run, or from several. */
void runs_settle(struct shard *shard, struct part *part, struct run *run);
void runs_settle_all(struct shard *shard, struct part *part);
void runs_free(struct shard *shard, struct part *part);

/* Goes through all elements of any part, fields first. Start with {.part = part}. An element may be removed when it was returned, but not
 * others. */
struct part_walk {
    const struct part *part;
    size_t at;
    uint64_t rank;
    struct in_run in;
};
struct field *part_next(struct part_walk *walk);

/* Elements that are known by their hashes, and whose names are wanted. */
struct sought {
    struct element_name element;
    struct bytes *name;
};
/* Sorts the list, and looks at each of these lists and streams once. An element that is not there, or whose name is too long for a run, gets an
 * empty name, whose data is not NULL. Elements that are in no run get their names, too: while the caller changes a list, all of it may move into
 * runs. Free the result when the names are no longer needed. */
void *names_find(const struct shard *shard, struct sought *all, size_t count);

struct field *order_find(const struct ranked *order, struct bytes name); /* NULL if there is none */
/* Puts a field that is in no run at its place in the order. */
void runs_join_order(struct shard *shard, struct part *part, struct field *field);

#endif
