/* A **temporary log** is the write-ahead log of a node that otherwise has only checkpoints. It makes keys durable that move between groups.
 * Saving only their shards would not do: a key that was renamed from one shard to another would be lost, or come back twice.
 *
 * Each checkpoint begins a temporary log, and ends with a copy of it. If keeper_log_until has asked for a log, the file then gets its final
 * name, and continues until the first checkpoint that begins after the deadline. It is synced each second. A failure refuses no write: the
 * log ends, and a new one begins.
 *
 * Threads: any. */
#ifndef ANNEAL_PERSIST_DISK_TEMPORARY_LOG_H
#define ANNEAL_PERSIST_DISK_TEMPORARY_LOG_H

#include "persist/disk/keeper.h"

/* Asks for a log until that monotonic time. Any locks may be held. OK: the node has one, temporary or not. ERR_BUSY: it is about to begin.
 * Otherwise the error of the last checkpoint. */
enum status keeper_log_until(struct keeper *k, int64_t until_us);
/* keeper_sync for a log of either kind. ERR_BUSY: there is no log yet. */
enum status keeper_sync_any_log(struct keeper *k) MUST_CHECK;
/* Asks for a checkpoint that is retried until it succeeds. Unlike keeper_save, it makes no SAVE fail. */
void keeper_save_soon(struct keeper *k);

#endif
