/* Makes threads pause at random, for up to 3 ms: around locks, writes and the start of threads. A busy machine does that, too, but seldom. So a race
 * that is lost once in a month is lost within seconds. The thread sanitizer does not see these races, since each access has its lock.
 *
 *     make test-races                                        the tests that have threads
 *     LD_PRELOAD=build/test/shake.so build/anneal-server     any program
 *
 * A thread pauses for at most half of the time. Programs without threads, and Python, which runs the tests, are left alone. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define PAUSE_US_MAX 3000
#define SAVED_US_MAX (20 * PAUSE_US_MAX) /* so that a thread that was idle can pause several times in a row */

/* Declares `libc`, the function that is replaced. */
#define REPLACES(name)                       \
    static __typeof__(&name) _Atomic libc; \
    if (!libc) libc = (__typeof__(&name))dlsym(RTLD_NEXT, #name)

static atomic_bool shaking;
static _Thread_local struct {
    uint64_t random;
    int64_t awake_since_us, saved_us;
} self __attribute__((tls_model("initial-exec"))); /* the other models allocate memory, which takes locks */

/* System calls are made directly, since some tests replace the clock. */
static int64_t now_us(void) {
    struct timespec now;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static int64_t random_below(uint64_t limit) {
    if (!self.random) self.random = (uint64_t)now_us() + (uintptr_t)&self;
    self.random = self.random * 6364136223846793005u + 1442695040888963407u;
    return (int64_t)((self.random >> 33) % limit);
}

static void maybe_pause(uint64_t one_in) {
    if (!shaking || random_below(one_in)) return;
    int error = errno;
    int64_t pause_us = random_below(PAUSE_US_MAX);
    self.saved_us += now_us() - self.awake_since_us;
    if (self.saved_us > SAVED_US_MAX) self.saved_us = SAVED_US_MAX;
    if (self.saved_us > pause_us) {
        self.saved_us -= pause_us;
        syscall(SYS_clock_nanosleep, CLOCK_MONOTONIC, 0, &(struct timespec){.tv_nsec = pause_us * 1000}, NULL);
    }
    self.awake_since_us = now_us();
    errno = error;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *how, void *(*function)(void *), void *arg) {
    REPLACES(pthread_create);
    shaking = !strstr(program_invocation_short_name, "python");
    int result = libc(thread, how, function, arg);
    maybe_pause(3);
    return result;
}

int pthread_mutex_lock(pthread_mutex_t *lock) {
    REPLACES(pthread_mutex_lock);
    maybe_pause(24);
    return libc(lock);
}

int pthread_mutex_unlock(pthread_mutex_t *lock) {
    REPLACES(pthread_mutex_unlock);
    int result = libc(lock);
    maybe_pause(12);
    return result;
}

ssize_t write(int fd, const void *data, size_t len) {
    REPLACES(write);
    maybe_pause(6);
    ssize_t result = libc(fd, data, len);
    maybe_pause(6);
    return result;
}

ssize_t send(int fd, const void *data, size_t len, int flags) {
    REPLACES(send);
    maybe_pause(8);
    ssize_t result = libc(fd, data, len, flags);
    maybe_pause(4);
    return result;
}

int close(int fd) {
    REPLACES(close);
    int result = libc(fd);
    maybe_pause(4);
    return result;
}
