/* The log of the process. The server's main sets a sink, which writes the lines. Tests and the simulator set none, so they log nothing.
 * Any thread may log. */
#ifndef ANNEAL_CORE_LOG_H
#define ANNEAL_CORE_LOG_H

enum log_level { LOG_DEBUG, LOG_VERBOSE, LOG_NOTICE, LOG_WARNING };

/* Sets the sink, before other threads start. It gets each line without a line end, in the thread that logs, so it must be thread-safe.
 * NULL: nothing is logged. Lines below the level `least` are left out. */
void log_to(void (*sink)(enum log_level level, const char *line), enum log_level least);
void log_level_set(enum log_level least);
#define LOG_LINE_MAX 4096
/* Lines are cut at LOG_LINE_MAX - 1 bytes. Control characters become '?', since lines may contain names and addresses that clients or peers sent. */
void log_line(enum log_level level, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* The lines that the sink could not write. */
void log_count_dropped(void);
unsigned long long log_dropped(void);

#endif
