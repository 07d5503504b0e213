/* For tests of code that uses the operating system. These functions replace those of libc, so that a test decides
 *
 *   when time passes         the clock stands still until pass_ms
 *   when a loop runs         after hold_loop, its thread only runs within `run` and `settle`
 *   how much a client reads  see struct file_notes
 *   which call fails         see `failing` and `fails_in`
 *
 * Sockets are real. Define _GNU_SOURCE before the first include. */
#ifndef ANNEAL_TEST_NET_SYSTEM_H
#define ANNEAL_TEST_NET_SYSTEM_H

#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cmocka.h>

#include "core/bytes.h"
#include "test/unit/captured_log.h"
#include "test/unit/open_files.h"

#define LIBC(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define TEST(name) static void name(void **state __attribute__((unused)))
#define COUNT(array) (sizeof(array) / sizeof *(array))
/* Waits for other threads. The alarm of `main` ends a test that hangs. */
#define UNTIL(condition) while (!(condition)) usleep(100)

/* -------------------------------------------------------------------- time */

static _Atomic int64_t clock_us = 1000000000;
static _Atomic int64_t asleep_at_us; /* a thread of thread_start has nothing to do at this time */
static atomic_bool hurried;          /* time passes while the test's own thread sleeps */

int clock_gettime(clockid_t which, struct timespec *out) {
    if (which != CLOCK_MONOTONIC) return (int)syscall(SYS_clock_gettime, which, out);
    static _Thread_local int64_t last_us, looks;
    int64_t us = clock_us;
    looks = us == last_us ? looks + 1 : 0;
    last_us = us;
    if (looks % 20000 == 19999) us += 1000; /* nng spins through the last millisecond of a timer, with a lock */
    *out = (struct timespec){us / 1000000, us % 1000000 * 1000};
    return 0;
}

static inline int64_t us_of(const struct timespec *t) { return t->tv_sec > INT32_MAX ? INT64_MAX : t->tv_sec * 1000000 + t->tv_nsec / 1000; }

int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *lock, const struct timespec *until) {
    int64_t now_us = clock_us;
    struct timespec soon;
    sigset_t blocked;
    if (now_us >= us_of(until)) return ETIMEDOUT;
    pthread_sigmask(SIG_BLOCK, NULL, &blocked);
    if (sigismember(&blocked, SIGUSR1)) asleep_at_us = now_us;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &soon);
    int64_t soon_us = us_of(&soon) + 300;
    soon = (struct timespec){soon_us / 1000000, soon_us % 1000000 * 1000};
    if (pthread_cond_clockwait(cond, lock, CLOCK_MONOTONIC, &soon) && hurried && gettid() == getpid()) clock_us = us_of(until);
    return 0;
}

/* For a test with one thread that sleeps on a bell: returns when that thread has done what is due. */
static inline void sleep_ms(int64_t ms) {
    asleep_at_us = 0;
    clock_us += ms * 1000;
    UNTIL(asleep_at_us == clock_us);
}

/* ---------------------------------------------------------------- failures */

static const char *_Atomic failing = ""; /* the next call of this function fails, */
static atomic_int failing_with;          /* with this errno */
static _Thread_local int fails_in;       /* 3: the third call of this thread that needs a resource fails */

static inline void fail_next(const char *name, int error) {
    failing_with = error;
    failing = name;
}

static inline bool fails(const char *name) {
    if (strcmp(failing, name)) return false;
    failing = "";
    errno = failing_with;
    return true;
}

static inline bool lacks(const char *name) { return fails_in && !--fails_in ? errno = ENOMEM, true : fails(name); }

int socket(int domain, int type, int protocol) { return lacks("socket") ? -1 : LIBC(socket)(domain, type, protocol); }
int eventfd(unsigned count, int flags) { return lacks("eventfd") ? -1 : LIBC(eventfd)(count, flags); }
ssize_t recv(int fd, void *data, size_t len, int flags) { return fails("recv") ? -1 : LIBC(recv)(fd, data, len, flags); }

static atomic_int threads_unjoined;
int pthread_create(pthread_t *thread, const pthread_attr_t *how, void *(*function)(void *), void *arg) {
    return lacks("pthread_create") ? EAGAIN : (atomic_fetch_add(&threads_unjoined, 1), LIBC(pthread_create)(thread, how, function, arg));
}
int pthread_join(pthread_t thread, void **result) { return atomic_fetch_sub(&threads_unjoined, 1), LIBC(pthread_join)(thread, result); }
int pthread_detach(pthread_t thread) { return atomic_fetch_sub(&threads_unjoined, 1), LIBC(pthread_detach)(thread); }

/* ------------------------------------------------------------------- files */

#define FILES_MAX 700
static struct file_notes {
    atomic_bool narrow; /* the socket takes `room` more bytes, and drops them */
    atomic_size_t room;
    atomic_int unacked; /* what SIOCOUTQ says of it */
    void *_Atomic watched_as;
} files[FILES_MAX];
static atomic_int accepted_fd, accepts, listener_fd, listener_backlog, bad_closes, epoll_changes;
static atomic_bool from_afar; /* callers seem to come from 192.0.2.1 */

int listen(int fd, int backlog) {
    listener_fd = fd;
    listener_backlog = backlog;
    return lacks("listen") ? -1 : LIBC(listen)(fd, backlog);
}

int accept4(int listener, __SOCKADDR_ARG from, socklen_t *len, int flags) {
    accepts++;
    int fd = fails("accept4") ? -1 : LIBC(accept4)(listener, from, len, flags);
    if (fd >= 0 && from_afar) inet_pton(AF_INET, "192.0.2.1", &from.__sockaddr_in__->sin_addr);
    if (fd >= 0) accepted_fd = fd;
    return fd;
}

ssize_t send(int fd, const void *data, size_t len, int flags) {
    if (fails("send")) return -1;
    if (!files[fd].narrow) return LIBC(send)(fd, data, len, flags);
    if (len > files[fd].room) len = files[fd].room;
    files[fd].room -= len;
    return len ? (ssize_t)len : (errno = EAGAIN, -1);
}

int ioctl(int fd, unsigned long request, ...) {
    va_list args;
    va_start(args, request);
    int *out = va_arg(args, int *);
    va_end(args);
    return request == SIOCOUTQ ? (*out = files[fd].unacked, 0) : (int)syscall(SYS_ioctl, fd, request, out);
}

int epoll_ctl(int epoll, int what, int fd, struct epoll_event *e) {
    if (lacks("epoll_ctl")) return -1;
    epoll_changes++;
    if (e && fd >= 0) files[fd].watched_as = e->data.ptr;
    return LIBC(epoll_ctl)(epoll, what, fd, e);
}

/* Open files and threads. The number is the same after everything was closed, and closed only once. */
static inline int resources(void) { return open_files() + 1000 * threads_unjoined + 100000 * bad_closes; }

static inline int option_of(int fd, int level, int name) {
    int value = 0;
    assert_int_equal(getsockopt(fd, level, name, &value, &(socklen_t){sizeof value}), 0);
    return value;
}

/* ------------------------------------------------------------------- loops */

static struct {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    atomic_int made_in, epoll; /* epoll: the set of the loop that is held; 0: none */
    bool runs;
    int wakes_left, timeout_ms; /* timeout_ms: of its last wait */
} loop = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

/* Holds the loop whose epoll set is made as the n-th from now on. */
static inline void hold_loop(int nth) { loop.made_in = nth; }

static inline void free_loop(void) {
    pthread_mutex_lock(&loop.lock);
    for (int fd = 0; fd < FILES_MAX; fd++) files[fd].room = SIZE_MAX;
    loop.epoll = loop.runs = false;
    pthread_cond_broadcast(&loop.changed);
    pthread_mutex_unlock(&loop.lock);
}

int epoll_create1(int flags) {
    int fd = lacks("epoll_create1") ? -1 : LIBC(epoll_create1)(flags);
    if (loop.made_in && !--loop.made_in) loop.epoll = fd;
    return fd;
}

int close(int fd) {
    if (fd > 0 && fd == loop.epoll) free_loop();
    if (fd >= 0 && fd < FILES_MAX) files[fd].narrow = false;
    if (fd >= 0 && fd < FILES_MAX) files[fd].unacked = 0;
    int result = LIBC(close)(fd);
    bad_closes += result < 0;
    return result;
}

/* Waits until the loop may run, and `look` finds something or the time is over. -1: the loop is not held. */
static inline int wait_held(int epoll, int timeout_ms, int (*look)(void *events, int most), void *events, int most) {
    int64_t end_us = timeout_ms < 0 ? INT64_MAX : clock_us + timeout_ms * INT64_C(1000);
    int found = -1;
    pthread_mutex_lock(&loop.lock);
    for (; epoll == loop.epoll; found = -1) {
        loop.timeout_ms = timeout_ms;
        if (loop.runs && loop.wakes_left && ((found = look(events, most)) || clock_us >= end_us)) break;
        loop.runs = false;
        pthread_cond_broadcast(&loop.changed);
        pthread_cond_wait(&loop.changed, &loop.lock);
    }
    if (found >= 0) loop.wakes_left--;
    pthread_mutex_unlock(&loop.lock);
    return found;
}

static inline int look_at_epoll(void *out, int most) {
    struct epoll_event *events = out;
    int count = LIBC(epoll_wait)(loop.epoll, events, most, 0), kept = 0;
    for (int i = 0; i < count; i++) {
        for (int fd = 0; fd < FILES_MAX && events[i].events & EPOLLOUT; fd++)
            if (files[fd].narrow && !files[fd].room && files[fd].watched_as == events[i].data.ptr) events[i].events &= ~(uint32_t)EPOLLOUT;
        if (events[i].events) events[kept++] = events[i];
    }
    return kept;
}

int epoll_wait(int epoll, struct epoll_event *events, int most, int timeout_ms) {
    int found = wait_held(epoll, timeout_ms, look_at_epoll, events, most);
    return found >= 0 ? found : LIBC(epoll_wait)(epoll, events, most, timeout_ms ? -1 : 0);
}

/* Lets the loop wake so often at most. Returns how often it did before it had nothing to do. */
static inline int run(int wakes) {
    pthread_mutex_lock(&loop.lock);
    loop.wakes_left = wakes;
    loop.runs = loop.epoll;
    pthread_cond_broadcast(&loop.changed);
    while (loop.runs) pthread_cond_wait(&loop.changed, &loop.lock);
    wakes -= loop.wakes_left;
    pthread_mutex_unlock(&loop.lock);
    return wakes;
}

/* A loop that never goes to sleep is a failure. */
static inline int settle(void) {
    int wakes = run(200);
    assert_true(wakes < 200);
    return wakes;
}

static inline int pass_ms(int64_t ms) {
    clock_us += ms * 1000;
    return settle();
}

/* ----------------------------------------------------------------- callers */

struct caller {
    int fd, far; /* far: the server's end */
};

static inline void await_file(int fd, short what) { LIBC(poll)(&(struct pollfd){fd, what, 0}, 1, -1); }

/* Returns -1 if the address cannot be reached. */
static inline int connect_to(const char *address, uint16_t port) {
    struct sockaddr_in four = {.sin_family = AF_INET, .sin_port = htons(port)};
    struct sockaddr_in6 six = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
    bool is_six = !inet_pton(AF_INET, address, &four.sin_addr) && inet_pton(AF_INET6, address, &six.sin6_addr);
    int fd = socket(is_six ? AF_INET6 : AF_INET, SOCK_STREAM, 0);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (fd < 0 || !(is_six ? connect(fd, &six, sizeof six) : connect(fd, &four, sizeof four))) return fd;
    close(fd);
    return -1;
}

static inline uint16_t port_of(int fd) {
    struct sockaddr_in6 at = {0}; /* the port has the same place for IPv4 */
    assert_int_equal(getsockname(fd, &at, &(socklen_t){sizeof at}), 0);
    return ntohs(at.sin6_port);
}

/* Returns a port that the system gives to no other process. A socket holds it without listening, so a listener with SO_REUSEADDR may use it.
 * The socket stays open: call this before counting resources. */
static inline uint16_t reserve_port(void) {
    struct sockaddr_in any = {.sin_family = AF_INET};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, &any, sizeof any), 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)), 0);
    return port_of(fd);
}

static inline struct caller call_at(const char *address, uint16_t port) {
    accepted_fd = 0;
    int fd = connect_to(address, port);
    assert_true(fd >= 0);
    UNTIL((settle(), accepted_fd));
    return (struct caller){fd, accepted_fd};
}

static inline size_t unread(int fd) {
    int bytes = 0;
    assert_int_equal(ioctl(fd, FIONREAD, &bytes), 0);
    return (size_t)bytes;
}

/* The bytes arrive, and the loop, which is held, has not seen them yet. */
static inline void put_bytes(struct caller c, const void *data, size_t len) {
    size_t before = unread(c.far);
    assert_int_equal(LIBC(send)(c.fd, data, len, MSG_NOSIGNAL), len);
    UNTIL(unread(c.far) == before + len);
}
static inline void put(struct caller c, const char *text) { put_bytes(c, text, strlen(text)); }
static inline int say(struct caller c, const char *text) { return put(c, text), settle(); }

static inline void shut(struct caller c) {
    shutdown(c.fd, SHUT_WR);
    await_file(c.far, POLLRDHUP);
}

/* The server has sent this, and no more. */
static inline void hear(struct caller c, const char *want) {
    char text[1000] = "";
    if (*want) assert_true(recv(c.fd, text, strlen(want), MSG_WAITALL) > 0);
    assert_string_equal(text, want);
    assert_int_equal(unread(c.fd), 0);
}

static inline void stop_reading(struct caller c) {
    files[c.far].room = 0;
    files[c.far].narrow = true;
}

/* For a caller that has stopped reading: it reads up to so many bytes. Returns how many came. */
static inline size_t read_up_to(struct caller c, size_t bytes) {
    files[c.far].room = bytes;
    settle();
    return bytes - atomic_exchange(&files[c.far].room, 0);
}

#endif
