#include "core/clock_posix.h"

#include <stddef.h>
#include <sys/random.h>
#include <time.h>

#include "core/hot.h"

int64_t os_mono_us(void) {
    struct timespec mono;
    clock_gettime(CLOCK_MONOTONIC, &mono);
    return (int64_t)mono.tv_sec * 1000000 + mono.tv_nsec / 1000;
}

static int64_t ms_of(struct timespec t) { return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000; }

struct now os_now(void) {
    struct timespec wall;
    clock_gettime(CLOCK_REALTIME, &wall);
    return (struct now){ms_of(wall), os_mono_us()};
}

uint64_t os_entropy(void) {
    uint64_t value;
    while (getrandom(&value, sizeof value, 0) != sizeof value) {}
    return value;
}

/* Reads the wall clock only when its millisecond has passed. A step of that clock shows then. */
static struct now clock_now(void *self) {
    static _Thread_local int64_t wall_ms, from_us, until_us;
    int64_t mono_us = os_mono_us();
    struct timespec wall;
    (void)self;
    if (likely(mono_us >= from_us && mono_us < until_us)) return (struct now){wall_ms, mono_us};
    clock_gettime(CLOCK_REALTIME, &wall);
    wall_ms = ms_of(wall);
    from_us = mono_us;
    until_us = mono_us + 999 - wall.tv_nsec / 1000 % 1000;
    return (struct now){wall_ms, os_mono_us()};
}

static uint64_t clock_entropy(void *self) {
    (void)self;
    return os_entropy();
}

struct clock_port os_clock(void) { return (struct clock_port){clock_now, clock_entropy, NULL}; }
