/* Takes a backup: asks one node for the pages of all destinations, and makes a file of them. Sans-I/O.
 *
 *     while (t.stage < TAKE_DONE) {
 *         send taking_command(&t, argv), and pass the reply to taking_reply
 *         write t.out to the file at t.at.bytes - t.out.len, and truncate the file there
 *         sleep for t.pause_us
 *     } */
#ifndef ANNEAL_NET_TOOLS_BACKUP_TAKE_H
#define ANNEAL_NET_TOOLS_BACKUP_TAKE_H

#include "net/routing/locating/slots.h"
#include "persist/backup/file.h"
#include "persist/backup/page.h"

#define TAKE_ARGS 4

/* A backup in progress. The caller sets the first two fields, and zeroes the rest. */
struct taking {
    int64_t patience_us; /* how long to retry an unavailable part */
    bool is_partial;     /* unavailable parts are noted in the file, and do not fail the backup */
    enum { TAKE_OUTLINE, TAKE_ROUND, TAKE_PAGES, TAKE_CODE, TAKE_LAST_OUTLINE, TAKE_END, TAKE_DONE, TAKE_FAILED } stage;
    struct buf out, error; /* error: why the backup has failed or is waiting */
    int64_t pause_us;
    struct backup_position at, shard_at;
    unsigned gaps, restarts;
    uint64_t shard, cursor; /* the decided keys count as one more shard */
    struct backup_outline outline;
    struct buf outline_text, question, sources;
    struct bytes places_left; /* destinations left for this shard, including the current one */
    struct slot_set covered, slots;
    uint64_t decided_order;
    struct {
        uint64_t backup, number, pause_ms;
        uint64_t members, members_before; /* checksums of the processes that have answered */
        bool is_first;
        int64_t began_us, pass_us;
        unsigned vain;     /* passes that were too long for a pause, and hardly shorter than the one before */
        struct buf ranges; /* key ranges for the next pass */
    } round;
    int64_t page_fails_us, shard_fails_us; /* retry deadlines; 0: nothing has failed */
};

size_t taking_command(struct taking *t, struct bytes argv[TAKE_ARGS]); /* returns argc */
/* `text` is a bulk string, or an error without its dash. */
void taking_reply(struct taking *t, struct bytes text, bool is_error, int64_t mono_us);
void taking_fini(struct taking *t);

bool backup_error_passes(struct bytes error); /* true if the same command may succeed later */

#endif
