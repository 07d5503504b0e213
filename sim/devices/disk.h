/* A disk in memory, with the faults of real disks. When the machine stops, writes that were not synced are lost, and the last one may be
 * torn. Disks are full, and writes and syncs fail. What a failed sync should have written is lost for good: no later sync writes it.
 *
 * The names of files are durable at once. The port (persist/disk/disk.h) promises this for a rename, and for a new file that is synced. */
#ifndef ANNEAL_SIM_DISK_H
#define ANNEAL_SIM_DISK_H

#include "core/rng.h"
#include "persist/disk/disk.h"

#define DISK_STATS(X)                                                                                  \
    X(appends_failed, "appends that failed")                                                           \
    X(syncs_failed, "syncs that failed")                                                               \
    X(full, "appends to full disks")                                                                   \
    X(unsynced, "files that lost unsynced bytes")                                                      \
    X(holes, "files that lost a part and kept later ones")                                             \
    X(doomed, "files that lost bytes on which a sync had failed")

struct disk_stats {
#define X(name, help) uint64_t name;
    DISK_STATS(X)
#undef X
};

struct disk_sim;
struct disk_sim *disk_sim_new(uint64_t seed);
void disk_sim_free(struct disk_sim *disk);
struct disk_port disk_sim_port(struct disk_sim *disk);

/* The machine stops. Of the bytes that were not synced, a random part stays. Its last bytes may be garbage, and parts of it may be zeros.
 * Bytes on which a sync had failed are zeros, even if a later sync succeeded. All files are closed. */
void disk_sim_crash(struct disk_sim *disk);
/* Only the process stops: all that was written stays, and all files are closed. */
void disk_sim_kill(struct disk_sim *disk);
/* How many in a million appends and syncs fail. An append that fails may have written a part. */
void disk_sim_fail(struct disk_sim *disk, uint32_t appends, uint32_t syncs);
/* When the machine stops, `percent` of the files with unsynced bytes get holes: any of their unsynced sectors may be zeros. */
void disk_sim_holes(struct disk_sim *disk, unsigned percent);
/* Ends the process that uses the disk (memory_end) at the operation with this number, counted from now, either just before or just after
 * it is carried out, but never between a failed sync and the next operation. Operations that only read do not count. 0: does not end it. Afterwards
 * disk_sim_is_dark returns true, until disk_sim_crash or disk_sim_kill is called. */
void disk_sim_dark(struct disk_sim *disk, uint64_t operations);
bool disk_sim_is_dark(const struct disk_sim *disk);
/* The disk is full when all files together have this many bytes. UINT64_MAX: no limit. */
void disk_sim_limit(struct disk_sim *disk, uint64_t bytes);
/* Flips a random bit. False: the disk is empty. */
bool disk_sim_rot(struct disk_sim *disk);
void disk_sim_rot_at(struct disk_sim *disk, const char *name, size_t at); /* flips a bit of that byte, if the file has it */
bool disk_sim_has(const struct disk_sim *disk, const char *name);
uint64_t disk_sim_bytes(const struct disk_sim *disk);
void disk_sim_stats(const struct disk_sim *disk, struct disk_stats *out);

#endif
