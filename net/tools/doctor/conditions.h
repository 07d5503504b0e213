/* The checks behind the table of health conditions. */
#ifndef ANNEAL_NET_TOOLS_DOCTOR_CONDITIONS_H
#define ANNEAL_NET_TOOLS_DOCTOR_CONDITIONS_H

#include "net/tools/doctor/health.h"

/* The growth of a counter of errors. */
struct streak {
    uint64_t count;
    int64_t first_us, last_us;
    unsigned rises;
};

struct checkup {
    struct host *host;
    int64_t now_us;
    struct streak *streak; /* each condition has its own */
    struct buf text;       /* stays empty if all is well */
    uint64_t subject;      /* a condition is logged again when this changes */
};

#define X(name, ...) void find_##name(struct checkup *c);
CONDITIONS(X)
#undef X

#endif
