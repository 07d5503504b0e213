/* The compiler calls the first function in each basic block, and the linker puts the others in front of those with the same name. */
#include "test/costs/steps.h"

#include <stdlib.h>

#include "lattice/shard.h"

#define BYTES_A_STEP 16

static uint64_t steps, locked_at, longest_hold;
static unsigned locks;

uint64_t steps_so_far(void) { return steps; }
void steps_add_bytes(size_t bytes) { steps += bytes / BYTES_A_STEP; }

uint64_t steps_take_longest_hold(void) {
    uint64_t longest = longest_hold;
    longest_hold = 0;
    return longest;
}

static bool note_lock(bool locked) {
    if (locked && !locks++) locked_at = steps;
    return locked;
}

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): the tools choose these names
void __sanitizer_cov_trace_pc(void);
void __sanitizer_cov_trace_pc(void) { steps++; }

#define WRAP(name) __typeof__(name) __real_##name, __wrap_##name
WRAP(memcpy);
WRAP(memmove);
WRAP(memset);
WRAP(memcmp);
WRAP(memchr);
WRAP(calloc);
WRAP(shard_lock);
WRAP(shard_try_lock);
WRAP(shard_try_lock_first);
WRAP(shard_lock_until);
WRAP(shard_unlock);

void *__wrap_memcpy(void *to, const void *from, size_t len) { return steps_add_bytes(len), __real_memcpy(to, from, len); }
void *__wrap_memmove(void *to, const void *from, size_t len) { return steps_add_bytes(len), __real_memmove(to, from, len); }
void *__wrap_memset(void *to, int byte, size_t len) { return steps_add_bytes(len), __real_memset(to, byte, len); }
int __wrap_memcmp(const void *a, const void *b, size_t len) { return steps_add_bytes(len), __real_memcmp(a, b, len); }
void *__wrap_calloc(size_t count, size_t size) { return steps_add_bytes(count * size), __real_calloc(count, size); }

void *__wrap_memchr(const void *in, int byte, size_t len) {
    void *found = __real_memchr(in, byte, len);
    steps_add_bytes(found ? (size_t)((const char *)found - (const char *)in) : len);
    return found;
}

void __wrap_shard_lock(struct shard *shard) {
    __real_shard_lock(shard);
    note_lock(true);
}
bool __wrap_shard_try_lock(struct shard *shard) { return note_lock(__real_shard_try_lock(shard)); }
bool __wrap_shard_try_lock_first(struct shard *shard) { return note_lock(__real_shard_try_lock_first(shard)); }
bool __wrap_shard_lock_until(struct shard *shard, int64_t mono_us) { return note_lock(__real_shard_lock_until(shard, mono_us)); }

void __wrap_shard_unlock(struct shard *shard) {
    __real_shard_unlock(shard);
    if (locks && !--locks && steps - locked_at > longest_hold) longest_hold = steps - locked_at;
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming)
