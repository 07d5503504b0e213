/* Runs a call of a client, counts it (clients/counts.h), and times it if it may be slow or is one of a sample. For requests, and for the
 * commands of a transaction or script. */
#ifndef ANNEAL_NET_COMMANDS_TIMED_H
#define ANNEAL_NET_COMMANDS_TIMED_H

#include "core/hot.h"
#include "net/clients/session.h"
#include "net/engine/gate.h"

/* `run`: gate_run, or gate_run_locked if the shards are locked already. `before`: where its reply will begin. If the session is parked,
 * the call is counted when it has replied. */
static inline void command_timed(struct session *s, struct call *call, size_t before, void (*run)(struct call *call)) {
    struct command_count *count = &s->counts->of[command_number(call->command)];
    bool timed = count_times_next(count) || s->timing.follows_all;
    if (unlikely(timed)) command_begins(s);
    run(call);
    if (unlikely(s->wait.parked | call->is_reported)) return;
    bool quick = command_was_quick(call, before) && !s->wait.missed_us;
    if (unlikely(timed || !quick) && !command_ended(call, quick)) return;
    count_up(&count->calls, 1);
}

#endif
