/* A run: neighbouring items of a list, or entries of a stream, in a single allocation. Most were written one after another by one node,
 * so their names, dots and clocks are consecutive, and take no room.
 *
 *   run     := head | element* | free | end*         `end` is where an element's bytes end (2 bytes); the first one is stored last
 *   element := [stamp] value                         no stamp: dot, clock and name follow those of the element before it
 *   stamp   := flags | counter | milliseconds | [logical clock] | [replica] | [high and low half of the name]
 *
 * Numbers in stamps are varints that say how the element differs from the first one of the run. So an item of 10 bytes takes 12. If the
 * items of a list are pushed one at a time, with milliseconds in between, each has a stamp of about 5 bytes.
 *
 * Names follow from the writes, unless the stamp has one. The last number of an item's position is the counter of its dot (position.h),
 * and the id of an entry is the time of its write. `back`: what was written later is in front, as after LPUSH.
 *
 * A removed element keeps its bytes until all elements behind it, or all before it, are gone as well. Elements are counted from 0 in the
 * order in which they are stored, with removed ones: this is their **place**.
 *
 * Each element has one write, no increments, and a short name and value. runs.h keeps those that do not fit beside the runs.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_RUN_H
#define ANNEAL_LATTICE_RUN_H

#include "lattice/storage/packed.h"

#define RUN_NAME_MAX 16u
#define RUN_VALUE_MAX 256u
#define RUN_BYTES_MAX 2048u /* to insert an element, those behind it are written anew */

/* The name of an element, and the dot and time of its write. */
struct run_stamp {
    struct dot dot;
    uint64_t clock;
    unsigned __int128 name; /* the bytes of the name as one big-endian number */
};

struct run {
    uint8_t form; /* FORM_RUN */
    uint8_t name_len; /* of all elements */
    bool back;
    bool timed;       /* names follow clocks, not dots */
    bool at_once;     /* elements without a stamp have the clock of the one before, as those of one command do */
    uint16_t bytes;   /* of the allocation */
    uint16_t from, count; /* the places of the first element that is still there, and behind the last one */
    uint16_t live;    /* elements without removed ones */
    struct run_stamp first, last; /* of the places 0 and count - 1 */
    uint8_t data[];
};

/* The first byte of a run, and of a pointer to one of its elements (forms.h). Fields have no expiry, so theirs differ. */
#define FORM_RUN (FORM_PACKED | FORM_TIMED)
#define FORM_IN_RUN (FORM_PACKED | FORM_EXPIRY)

struct run_write {
    struct bytes name, value;
    struct dot dot;
    uint64_t clock;
};

static inline bool run_takes(struct bytes name, size_t value_len) { return name.len && name.len <= RUN_NAME_MAX && value_len <= RUN_VALUE_MAX; }
struct run *run_new(bool timed, const struct run_write *write, struct mem_account *account);
void run_free(struct run *run, struct mem_account *account);
/* Adds an element behind the last place. False if it does not fit: then the run is as it was. It may be at another address afterwards. */
bool run_append(struct run **run, const struct run_write *write, struct mem_account *account);
/* Frees the room for more elements. */
void run_close(struct run **run, struct mem_account *account);
/* Forgets all elements from a place on. */
void run_cut(struct run *run, unsigned place);
void run_drop(struct run *run, unsigned place); /* removes one; all others keep their places */

enum run_bits { RUN_END = 0x3fff, RUN_STAMPED = 0x4000, RUN_GONE = 0x8000 };
static inline uint16_t *run_end(const struct run *run, unsigned place) {
    return (uint16_t *)(void *)((uint8_t *)(uintptr_t)run + run->bytes) - 1 - place;
}
static inline bool run_has(const struct run *run, unsigned place) { return !(*run_end(run, place) & RUN_GONE); }

/* The place of the element with this rank in the list, counted from the start of the run, and the reverse. */
unsigned run_place(const struct run *run, unsigned rank);
unsigned run_rank(const struct run *run, unsigned place);
/* A name that is looked for. */
struct run_probe {
    struct bytes name;
    unsigned __int128 number; /* its first 16 bytes, as a big-endian number; zeros follow if there are fewer */
};
struct run_probe run_probe(struct bytes name);
/* < 0 if the element at this place has a lower name. */
int run_compare(const struct run *run, unsigned place, const struct run_probe *probe);
/* Returns how many elements have lower names. *place becomes that of the element with this name, or UINT_MAX if there is none. */
unsigned run_find(const struct run *run, const struct run_probe *probe, unsigned *place);

struct bytes run_name(const struct run *run, unsigned place, uint8_t out[RUN_NAME_MAX]);
struct bytes run_value(const struct run *run, unsigned place);
bool run_may_hold(const struct run *run, struct bytes value); /* false: no element has this value */
struct run_write run_read(const struct run *run, unsigned place, uint8_t name[RUN_NAME_MAX]);
const struct element *run_view(const struct run *run, unsigned place, struct view *view);

#endif
