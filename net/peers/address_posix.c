#include "net/peers/address.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
#define SYSTEM_PORTS 1024

static bool is_ipv6(const char *host) {
    struct in6_addr parsed;
    return inet_pton(AF_INET6, host, &parsed) == 1;
}

/* Reads the port after the character at *text, and advances *text. Returns 0 if invalid. */
static uint16_t read_port(const char **text) {
    char *end;
    unsigned long number = strtoul(*text + 1, &end, 10);
    *text = end;
    return number > UINT16_MAX ? 0 : (uint16_t)number;
}

static void read_host(const char *text, size_t len, char out[GOSSIP_ADDRESS_MAX]) {
    bool bracketed = len >= 2 && text[0] == '[' && text[len - 1] == ']';
    snprintf(out, GOSSIP_ADDRESS_MAX, "%.*s", (int)(bracketed ? len - 2 : len), text + bracketed);
}

bool address_read(const char *text, struct address *out) {
    const char *rest = strrchr(text, ':');
    if (!rest || strlen(text) >= GOSSIP_ADDRESS_MAX) return false;
    read_host(text, (size_t)(rest - text), out->host);
    out->port = read_port(&rest);
    if (*rest == '@' && !read_port(&rest)) return false;
    return !*rest && *out->host && out->port;
}

/* "fd00::1:7000" is an address of IPv6, and also fd00::1 with a port. It has a port if that is no system port. */
bool address_read_or(const char *text, uint16_t port, struct address *out) {
    bool has_port = address_read(text, out);
    if (has_port && (!is_ipv6(text) || (is_ipv6(out->host) && out->port >= SYSTEM_PORTS))) return true;
    read_host(text, strlen(text), out->host);
    out->port = port;
    bool is_name = !text[strspn(text, NAME_CHARACTERS)] && text[strspn(text, "0123456789")]; /* a bare number is a port */
    return strlen(text) < GOSSIP_ADDRESS_MAX && (is_name || is_ipv6(out->host));
}

bool address_write(const char *host, uint16_t port, char out[GOSSIP_ADDRESS_MAX]) {
    return snprintf(out, GOSSIP_ADDRESS_MAX, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, port) < GOSSIP_ADDRESS_MAX;
}

void address_of_node(const char *bind, struct peer_ports listens, const char *advertise, char out[GOSSIP_ADDRESS_MAX]) {
    struct address advertised;
    if (*advertise)
        snprintf(out, GOSSIP_ADDRESS_MAX, "%s", advertise);
    else
        address_write(bind, listens.direct, out);
    if (strchr(out, '@') || !address_read(out, &advertised)) return;
    bool one_port = listens.broadcast == listens.direct; /* a router may map the port to another number */
    snprintf(out + strlen(out), GOSSIP_ADDRESS_MAX - strlen(out), "@%u", one_port ? advertised.port : listens.broadcast);
}
