/* Shared by reads.c and held_reads.c. A function that takes a copy needs its shard locked. */
#ifndef ANNEAL_NET_LEAF_COPIES_READS_H
#define ANNEAL_NET_LEAF_COPIES_READS_H

#include "net/leaf/copies/state.h"

bool reads_answer(void *state, struct call *call);                                   /* see local_commands.h */
bool reads_run(struct copies *all, struct call *call, const struct held_read *held); /* false: nothing was appended */

/* The commands of a pipeline share one reading of the clocks. */
static inline int64_t time_of(const struct copies *all, const struct call *call) {
    static _Thread_local struct {
        const struct copies *of;
        int64_t mono_us, now_us;
    } last;
    if (last.mono_us == call->mono_us && last.of == all) return last.now_us;
    last.of = all;
    last.mono_us = call->mono_us;
    return last.now_us = age_now_us(all);
}

static inline bool is_readable(const struct copy *c, const struct call *call) {
    return c && copy_has_content(c) && call->now_ms < c->until_ms;
}
static inline bool is_followed(const struct copies *all, const struct copy *c) {
    return c->state == STATE_VALID && !copy_is_silent(all, c);
}

/* A suspect copy is served only while the leaf cannot check it. */
static inline bool is_fresh(const struct copies *all, const struct copy *c, int64_t now_us) {
    if (c->state != STATE_VALID && !copy_is_unverifiable(all, c)) return false;
    return !all->is_flushing && copy_is_young(all, c, now_us);
}

static inline void touch(struct copy *c, const struct call *call) {
    if (call->no_touch) return;
    if (c->uses < COPY_USES_MAX && c->content != CONTENT_NONE) c->uses++;
    c->is_read = c->is_used = true;
}

#endif
