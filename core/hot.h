/* Hints for the code that every request runs. Most requests wake their thread, which then has cold caches and branch predictors. So a call
 * or a taken branch costs as much as dozens of instructions there. */
#ifndef ANNEAL_CORE_HOT_H
#define ANNEAL_CORE_HOT_H

#include <limits.h> /* for __GLIBC__ */

#define likely(condition) __builtin_expect((_Bool)(condition), 1)
#define unlikely(condition) __builtin_expect((_Bool)(condition), 0)

/* Inlines a function that is small or has few callers. Link-time optimisation also inlines it into other files. */
#if defined(__clang__) || !defined(__OPTIMIZE__)
#define INLINED
#else
#define INLINED inline __attribute__((always_inline))
#endif
/* Keeps rarely used code out of its caller, where it would take space and registers. */
#define OUTLINED __attribute__((noinline))

/* Compiles a loop over many bytes also for processors with AVX2, and lets the loader choose. musl and the sanitizers cannot do that. */
#if defined(__x86_64__) && defined(__GLIBC__) && !defined(__clang__) && !defined(__SANITIZE_THREAD__) && !defined(__SANITIZE_ADDRESS__)
#define VECTORISED __attribute__((target_clones("arch=x86-64-v3", "default")))
#else
#define VECTORISED
#endif

#endif
