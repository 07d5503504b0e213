#include "net/dial/dialler_posix.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/mem.h"

#define STAGGER_US 250000
#define ATTEMPTS_MAX 8U /* concurrent attempts; one more cancels the oldest */

struct dialler {
    struct dialler_config config;
    struct resolved name;
    bool is_resolved, is_stale;
    int64_t began_us; /* start of the lookup, or of the latest attempt */
    uint32_t tried, open;
    struct attempt {
        int fd;
        union ip_address *address;
    } attempts[ATTEMPTS_MAX]; /* the first `open` entries are in use, oldest first */
    int error;                /* errno of the last failed attempt */
};

struct dialler *dialler_open(const struct dialler_config *config) {
    struct dialler *d = mem_zero(1, sizeof *d);
    d->config = *config;
    d->began_us = os_mono_us();
    return d;
}

static struct attempt take_attempt(struct dialler *d, uint32_t i) {
    struct attempt taken = d->attempts[i];
    memmove(&d->attempts[i], &d->attempts[i + 1], (--d->open - i) * sizeof taken);
    return taken;
}

void dialler_close(struct dialler *d) {
    while (d && d->open) close(take_attempt(d, 0).fd);
    mem_free(d);
}

static bool resolve(struct dialler *d) {
    enum resolver_state state = resolver_ask(d->config.host, &d->name);
    d->is_stale = state != RESOLVER_DONE || d->name.has_failed;
    return state == RESOLVER_DONE || (state == RESOLVER_IS_SLOW && !d->config.awaits_lookup);
}

/* False: no address is left, or its turn has not come. */
static bool try_next(struct dialler *d) {
    if (d->tried == d->name.count || (d->open && os_mono_us() - d->began_us < STAGGER_US)) return false;
    union ip_address *address = &d->name.addresses[((uint64_t)d->config.first + d->tried++) % d->name.count];
    address->v6.sin6_port = htons(d->config.port); /* IPv4 has its port in the same place */
    int fd = socket(address->any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || (connect(fd, &address->any, sizeof *address) && errno != EINPROGRESS)) {
        d->error = errno;
        if (fd >= 0) close(fd);
        return true;
    }
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (d->open == ATTEMPTS_MAX) close(take_attempt(d, 0).fd);
    d->attempts[d->open++] = (struct attempt){fd, address};
    d->began_us = os_mono_us();
    return true;
}

/* Drops the attempts that have failed. True: one has connected. */
static bool take_connection(struct dialler *d, struct dialler_result *out) {
    for (uint32_t i = 0; i < d->open;) {
        if (poll(&(struct pollfd){.fd = d->attempts[i].fd, .events = POLLOUT}, 1, 0) <= 0) {
            i++;
            continue;
        }
        struct attempt ended = take_attempt(d, i);
        getsockopt(ended.fd, SOL_SOCKET, SO_ERROR, &d->error, &(socklen_t){sizeof d->error});
        if (d->error || d->config.only_chooses) close(ended.fd);
        if (d->error) continue;
        if (!d->config.only_chooses) out->fd = ended.fd;
        resolver_write_ip(ended.address, out->ip);
        return true;
    }
    return false;
}

int64_t dialler_step(struct dialler *d, struct dialler_result *out) {
    d->is_resolved = d->is_resolved || resolve(d);
    if (!d->is_resolved) return resolver_pause_us(d->began_us);
    *out = (struct dialler_result){.fd = -1, .is_stale = d->is_stale};
    if (!d->name.count) {
        out->what = "cannot look up the name";
        out->why = d->name.error;
        return 0;
    }
    resolver_write_ip(d->name.addresses, out->ip);
    if (d->config.only_chooses && d->name.count == 1) return 0;
    do {
        if (take_connection(d, out)) return 0;
    } while (try_next(d));
    if (d->open && (!d->config.timeout_us || os_mono_us() - d->began_us < d->config.timeout_us)) return resolver_pause_us(d->began_us);
    out->what = "cannot connect";
    out->is_refused = !d->open && d->error == ECONNREFUSED;
    out->why = strerror(d->open ? ETIMEDOUT : d->error);
    return 0;
}
