/* A node for Maelstrom (github.com/jepsen-io/maelstrom, doc/protocol.md): the shipped node, which reads and writes lines of JSON.
 *
 *     stdin ── lines ── request ── command_run ── shard
 *                    └─ frame ──── gossip_step ──┘ │
 *     stdout ─ replies, frames in base64 ──────────┘
 *
 * Requests of clients become commands of the shipped table. The shipped gossip replicates them, and its frames travel in messages
 * {"type": "anneal", "frame": "..."}. Values are kept as JSON text. A message that cannot be understood is counted, and answered with an
 * error if it has a sender.
 *
 * This code does no I/O: the caller passes input, and takes output from a buffer. It is used by one thread. */
#ifndef ANNEAL_SIM_MAELSTROM_H
#define ANNEAL_SIM_MAELSTROM_H

#include "core/bytes.h"
#include "core/port.h"

/* The workload decides what a `read` without a key returns: broadcast, g-set and the counters all send the same request, and expect
 * different replies. */
enum maelstrom_kind { KIND_UNKNOWN, KIND_BROADCAST, KIND_SET, KIND_COUNTER };

struct maelstrom_config {
    struct clock_port clock;
    /* KIND_UNKNOWN: the first write that this node or a peer gets tells the workload */
    enum maelstrom_kind kind;
    /* Registers are decided keys, so they are linearizable, and need a majority */
    bool decides;
    /* logs a line; may be NULL */
    void (*say)(const char *line);
};

struct maelstrom;
struct maelstrom *maelstrom_new(const struct maelstrom_config *config);
void maelstrom_free(struct maelstrom *m);

/* Reads Maelstrom's name of a workload. Returns false if there is none with this name. */
bool maelstrom_take_workload(const char *workload, struct maelstrom_config *config);

/* Takes input, in pieces of any size. */
void maelstrom_input(struct maelstrom *m, struct bytes bytes);
/* Does the work that is due, and returns the time (mono_us) of the next call. Also call it after each input. */
int64_t maelstrom_tick(struct maelstrom *m);

/* The output. The caller writes it, removes what was written from the front, and calls maelstrom_written. While maelstrom_is_full, it
 * passes no input. */
struct buf *maelstrom_output(struct maelstrom *m);
void maelstrom_written(struct maelstrom *m);
bool maelstrom_is_full(const struct maelstrom *m);

/* Logs all counters that are not 0. */
void maelstrom_summary(const struct maelstrom *m);

#endif
