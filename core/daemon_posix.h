/* How the server tells others that it is ready: the shell that started it in the background, systemd, and readers of its pid file. */
#ifndef ANNEAL_CORE_DAEMON_POSIX_H
#define ANNEAL_CORE_DAEMON_POSIX_H

#include <stdbool.h>

#include "core/bytes.h"
#include "core/status.h"

/* Goes on in a new process, in the background. The old one waits until the new one calls daemon_ready, and then ends with exit code 0. If the
 * new one ends before, the old one ends with 1. Until then errors can be printed as usual. Call this before any thread is started. */
enum status daemon_start(struct buf *error) MUST_CHECK;
/* Ends the wait of daemon_start. Then standard input, output and error lead nowhere. Does nothing without daemon_start. */
void daemon_ready(void);

/* True if systemd waits for daemon_notify (Type=notify). */
bool daemon_is_supervised(void);
enum status daemon_notify(struct bytes message, struct buf *error) MUST_CHECK; /* such as READY=1 */

/* Writes the id of this process. Everybody may read the file. */
enum status daemon_write_pid(const char *path, struct buf *error) MUST_CHECK;

#endif
