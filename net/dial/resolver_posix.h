/* Resolves names for the whole process, and keeps the last answer for each. Any thread. */
#ifndef ANNEAL_NET_DIAL_RESOLVER_POSIX_H
#define ANNEAL_NET_DIAL_RESOLVER_POSIX_H

#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>

#define RESOLVER_ADDRESSES_MAX 256U

union ip_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

/* The result of a name's last lookup. */
struct resolved {
    const char *error; /* why the lookup found no address, or NULL */
    bool has_failed;   /* SERVFAIL or a timeout, unlike NXDOMAIN. The addresses are then those of the last answer */
    uint32_t count;
    union ip_address addresses[RESOLVER_ADDRESSES_MAX]; /* in the system's order of preference, without ports */
};

enum resolver_state {
    RESOLVER_ASKS,    /* a lookup runs */
    RESOLVER_IS_SLOW, /* a lookup has run for half a second, and *out is the result of an earlier one */
    RESOLVER_DONE,    /* *out is at most a second old */
};

/* Starts a lookup if one is needed, and never waits for it. Call it again after resolver_pause_us. An IP address is done at once. */
enum resolver_state resolver_ask(const char *host, struct resolved *out);
int64_t resolver_pause_us(int64_t asked_us); /* asked_us: os_mono_us of the caller's first resolver_ask */

bool resolver_is_ip(const char *host);
void resolver_write_ip(const union ip_address *address, char out[INET6_ADDRSTRLEN]);

#endif
