/* The log of slow commands, which SLOWLOG shows. It keeps the last ones, in memory. Sans-I/O.
 *
 * Threads: any thread may add and read entries; a lock guards them. */
#ifndef ANNEAL_NET_CLIENTS_SLOWLOG_H
#define ANNEAL_NET_CLIENTS_SLOWLOG_H

#include "core/bytes.h"

/* Of a longer command, the last argument says how many are left out. Of a longer argument, its end says how many bytes are. */
#define SLOWLOG_ARGS_MAX 32
#define SLOWLOG_ARG_BYTES_MAX 128

struct slow_command {
    uint64_t id;
    int64_t at_s, took_us; /* Unix time; microseconds */
    struct buf peer, name; /* of the client */
    struct slow_command *older;
    size_t arg_count;
    struct buf args[];
};

struct slowlog;
struct slowlog *slowlog_new(void);
void slowlog_free(struct slowlog *log);

/* Copies the arguments. The log takes over the entry, and gives it an id. Then it drops the oldest entries beyond entries_max. */
struct slow_command *slow_command_new(const struct bytes *argv, size_t argc);
struct slow_command *slow_command_blank(size_t arg_count); /* with empty arguments */
void slowlog_add(struct slowlog *log, struct slow_command *entry, uint64_t entries_max);
void slow_command_free(struct slow_command *entry); /* that is in no log; NULL is allowed */
void slowlog_reset(struct slowlog *log); /* ids go on */
uint64_t slowlog_count(struct slowlog *log);
/* Calls `visit` for the newest entries, `most` of them at most, while the log is locked. `begin` gets their number before. */
void slowlog_each(struct slowlog *log, uint64_t most, void (*begin)(void *arg, uint64_t count),
                  void (*visit)(void *arg, const struct slow_command *entry), void *arg);

#endif
