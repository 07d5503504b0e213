/* Writes the lines of commands that change much to the log file, at a bounded rate (engine/audit.h makes them).
 *
 * Each pair of a command and a user has a limit of its own, so that a loop of CONFIG SET hides no FLUSHALL. Of the lines beyond a limit,
 * the last one follows some seconds later, with their count. Any thread, with any locks held. */
#ifndef ANNEAL_NET_CLIENTS_AUDIT_LOG_H
#define ANNEAL_NET_CLIENTS_AUDIT_LOG_H

#include "core/bytes.h"

struct audit_log *audit_log_new(void);
void audit_log_free(struct audit_log *log); /* writes the lines that wait */
void audit_log_add(struct audit_log *log, uint64_t pair_hash, struct bytes line, int64_t now_us);
void audit_log_tick(struct audit_log *log, int64_t now_us);

#endif
