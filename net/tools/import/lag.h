/* The time at which a command of a followed source runs. Sans-I/O.
 *
 * Example: the source extends a session just before its end, and the command arrives a second after that end. The source sends a DEL for
 * each key that expires there. So until then the key is only held (lattice/expiry/held.h), and the command runs at a time before its end. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_LAG_H
#define ANNEAL_NET_TOOLS_IMPORT_LAG_H

#include "persist/rdb/rdb_reader.h"
#include "net/tools/import/imported.h"
#include "net/tools/import/writer.h"

#define LAG_MARGIN_MS 2000 /* for the link's delay, and a source whose clock differs */

/* Sets the clock back for the writer's next command or transaction, to before the expiry `end_ms`. 0 means no expiry. */
void lag_before(struct writer *w, int64_t end_ms);
static inline int64_t lag_earlier(int64_t a_ms, int64_t b_ms) { return !a_ms || (b_ms && b_ms < a_ms) ? b_ms : a_ms; }
int64_t lag_first_end(struct writer *w, const struct source_key *key); /* the earliest expiry of the key or its fields here, even if held */
int64_t lag_field_end(const struct rdb_value *value);                  /* the earliest field expiry */
int64_t lag_field_end_in_dump(struct bytes dump);

/* Estimates up to which time the source's writes have arrived, since its stream has no timestamps. An import that has caught up waits
 * between commands. On a saturated link it waits within commands, and if it is too slow itself it never waits. Silence proves nothing, so a
 * sample begins when bytes arrive. Starts as {0}. */
struct lag_sample {
    struct now began;
    int64_t idle_us; /* time waited between commands, minus the time waited within them */
};

/* Call it after a wait for input, when all complete commands are applied. Sets *level_ms to the estimate at the end of a sample. */
void lag_note_wait(struct lag_sample *s, struct node *node, int64_t waited_us, bool is_between_commands, bool has_received,
                   int64_t *level_ms);

#endif
