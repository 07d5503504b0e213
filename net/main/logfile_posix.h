/* The server's sink for core/log.h: the option logfile, or standard error. Any thread may call these functions after logfile_open. */
#ifndef ANNEAL_NET_MAIN_LOGFILE_POSIX_H
#define ANNEAL_NET_MAIN_LOGFILE_POSIX_H

#include "core/config.h"

/* Call it once, after daemon_start, since it may start a thread. False: *error says why. */
bool logfile_open(const struct config *config, struct buf *error) MUST_CHECK;
void logfile_follow_options(const struct config *config); /* log-format and log-timestamp-format */
void logfile_reopen(void);
/* Waits until all lines are written, for two seconds at most. exit() and a crash do so by themselves, but _exit() does not. */
void logfile_flush(void);
/* Flushes, and prints to standard error why the process ends. It works without logfile_open. */
void logfile_last_error(struct bytes why);

#endif
