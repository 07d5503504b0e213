/* Makes one TCP connection to a host, for members, leaves and imports. No function blocks. One thread at a time uses a dialler.
 *
 * The addresses of a name are tried 250 ms apart, and the first to connect wins (Happy Eyeballs, RFC 8305). So one that drops packets costs
 * little, and a far one still gets its time. While lookups fail or are slow, the name's last addresses are used. */
#ifndef ANNEAL_NET_DIAL_DIALLER_POSIX_H
#define ANNEAL_NET_DIAL_DIALLER_POSIX_H

#include "net/dial/resolver_posix.h"

struct dialler_config {
    const char *host; /* must outlive the dialler */
    uint16_t port;
    uint32_t first;     /* the address to begin with, modulo their number */
    int64_t timeout_us; /* counts from dialling the last address; 0: the kernel's timeout */
    bool awaits_lookup; /* the last addresses are used only if the lookup fails, and not while it is slow */
    bool only_chooses;  /* the caller wants the address and no connection, so a single address is not dialled */
};

struct dialler_result {
    int fd;                    /* non-blocking, and owned by the caller; -1: no connection */
    const char *what, *why;    /* after a failure: "cannot connect", "Connection refused" */
    char ip[INET6_ADDRSTRLEN]; /* the address that has connected, or else the first one; "": the name has none */
    bool is_stale;             /* the addresses were those of an earlier lookup */
    bool is_refused;           /* the host has answered that nothing listens on the port */
};

struct dialler;
struct dialler *dialler_open(const struct dialler_config *config);
void dialler_close(struct dialler *d); /* accepts NULL */
/* Returns the microseconds until the next step, or 0 when the dial has ended and *out is set. */
int64_t dialler_step(struct dialler *d, struct dialler_result *out);

#endif
