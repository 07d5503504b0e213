/* getaddrinfo may take half a minute, and cannot be cancelled. So each lookup has a thread of its own, and its result belongs to the name.
 * A caller that gives up and dials again finds the same lookup running, or its answer. */
#define _GNU_SOURCE /* for EAI_NODATA */
#include "net/dial/resolver_posix.h"

#include <arpa/inet.h>
#include <netdb.h>

#include "core/bytes.h"
#include "core/clock_posix.h"
#include "core/locks.h"
#include "core/mem.h"
#include "core/minmax.h"
#include "core/thread_posix.h"

#define FRESH_US 1000000
#define SLOW_US 500000
#define PAUSE_US_MIN 1000
#define PAUSE_US_MAX 100000
#define NAMES_MAX 1024U /* beyond this count, the name looked up longest ago is forgotten */

struct name {
    struct name *next;
    int64_t began_us, ended_us; /* times of the last lookup; 0: none yet */
    bool is_asked;              /* a lookup thread is using this entry */
    int error;                  /* the result of getaddrinfo */
    struct buf addresses;       /* array of union ip_address */
    char host[];
};

STATIC_LOCK(lock, LOCK_RESOLVER) /* guards all names */
static struct name *names;

static bool is_answer(int error) { return !error || error == EAI_NONAME || error == EAI_NODATA; }

static void *look_up(void *name) {
    struct name *n = name;
    struct addrinfo *list = NULL;
    int error = getaddrinfo(n->host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list);
    pthread_mutex_lock(&lock);
    if (is_answer(error)) n->addresses.len = 0;
    for (const struct addrinfo *one = error ? NULL : list; one; one = one->ai_next) {
        union ip_address address = {.v6 = {0}};
        memcpy(&address, one->ai_addr, min_u64(one->ai_addrlen, sizeof address));
        if (n->addresses.len < RESOLVER_ADDRESSES_MAX * sizeof address) buf_put(&n->addresses, &address, sizeof address);
    }
    n->error = error;
    n->ended_us = os_mono_us();
    n->is_asked = false;
    pthread_mutex_unlock(&lock);
    if (!error) freeaddrinfo(list);
    return NULL;
}

static void start_lookup(struct name *n, int64_t now_us) {
    pthread_t thread;
    n->began_us = now_us;
    n->is_asked = thread_start(&thread, look_up, n);
    if (n->is_asked) {
        pthread_detach(thread);
    } else {
        n->error = EAI_MEMORY;
        n->ended_us = now_us;
    }
}

static struct name *find_or_add(const char *host) {
    struct name **oldest = NULL;
    size_t count = 0;
    for (struct name **at = &names; *at; at = &(*at)->next, count++) {
        if (strcmp((*at)->host, host) == 0) return *at;
        if (!(*at)->is_asked && (!oldest || (*at)->ended_us < (*oldest)->ended_us)) oldest = at;
    }
    if (count >= NAMES_MAX && oldest) {
        struct name *forgotten = *oldest;
        *oldest = forgotten->next;
        buf_fini(&forgotten->addresses);
        mem_free(forgotten);
    }
    struct name *n = mem_zero(1, sizeof *n + strlen(host) + 1);
    memcpy(n->host, host, strlen(host) + 1);
    n->next = names;
    return names = n;
}

static bool read_ip(const char *host, union ip_address *out) {
    bool is_v6 = strchr(host, ':');
    *out = (union ip_address){.v6.sin6_family = is_v6 ? AF_INET6 : AF_INET};
    return (is_v6 ? inet_pton(AF_INET6, host, &out->v6.sin6_addr) : inet_pton(AF_INET, host, &out->v4.sin_addr)) == 1;
}

enum resolver_state resolver_ask(const char *host, struct resolved *out) {
    *out = (struct resolved){.count = 1};
    if (read_ip(host, out->addresses)) return RESOLVER_DONE;
    pthread_mutex_lock(&lock);
    int64_t now_us = os_mono_us();
    struct name *n = find_or_add(host);
    if (!n->is_asked && (!n->ended_us || now_us - n->ended_us >= FRESH_US)) start_lookup(n, now_us);
    out->error = n->error ? gai_strerror(n->error) : NULL;
    out->has_failed = !is_answer(n->error);
    out->count = (uint32_t)(n->addresses.len / sizeof *out->addresses);
    if (out->count) memcpy(out->addresses, n->addresses.data, n->addresses.len);
    enum resolver_state state = RESOLVER_DONE;
    if (n->is_asked) state = n->ended_us && now_us - n->began_us >= SLOW_US ? RESOLVER_IS_SLOW : RESOLVER_ASKS;
    pthread_mutex_unlock(&lock);
    return state;
}

/* Polling at this pace adds an eighth to the wait, and no thread has to wake a caller that may be gone. */
int64_t resolver_pause_us(int64_t asked_us) { return min_i64(PAUSE_US_MIN + (os_mono_us() - asked_us) / 8, PAUSE_US_MAX); }

bool resolver_is_ip(const char *host) { return read_ip(host, &(union ip_address){0}); }

void resolver_write_ip(const union ip_address *address, char out[INET6_ADDRSTRLEN]) {
    int family = address->any.sa_family;
    if (!inet_ntop(family, family == AF_INET ? (const void *)&address->v4.sin_addr : &address->v6.sin6_addr, out, INET6_ADDRSTRLEN))
        *out = 0;
}
