/* For a figure that is slow to get, and that each client asks for when it connects. A thread evaluates it at most once in 10 ms. */
#ifndef ANNEAL_CORE_SAMPLED_H
#define ANNEAL_CORE_SAMPLED_H

#include <stdint.h>

#define SAMPLED(figure, now_us)                                                                                                            \
    ({                                                                                                                                     \
        static _Thread_local typeof(figure) kept;                                                                                          \
        static _Thread_local int64_t kept_until_us;                                                                                        \
        int64_t asked_us = (now_us);                                                                                                       \
        if (asked_us >= kept_until_us) kept = (figure), kept_until_us = asked_us + 10000;                                                  \
        kept;                                                                                                                              \
    })

#endif
