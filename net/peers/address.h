/* The address of a node, as text: "host:port", "[::1]:port", and either with "@port" for broadcasts.
 *
 * An address without @ is that of release b70f733, which takes broadcasts 1000 ports higher. So a node with one port names it twice. */
#ifndef ANNEAL_NET_PEERS_ADDRESS_H
#define ANNEAL_NET_PEERS_ADDRESS_H

#include "net/node/node.h"
#include "net/peers/peer.h"

struct address {
    char host[GOSSIP_ADDRESS_MAX]; /* without brackets */
    struct peer_ports ports;
};

/* Returns false if the text is not an address. */
bool address_read(const char *text, struct address *out) MUST_CHECK;
/* Like address_read, but the port may be left out: "name", "10.0.0.1", "[::1]" and "::1" get `port`. */
bool address_read_or(const char *text, uint16_t port, struct address *out) MUST_CHECK;
/* Writes "host:port". Returns false if that is too long. */
bool address_write(const char *host, uint16_t port, char out[GOSSIP_ADDRESS_MAX]);
/* The broadcast port of an address without @: 17379 for the direct port 16379. */
uint16_t address_implied_port(uint16_t direct);
/* Writes the address that peers dial, for a node that listens on these ports. `advertise` is an address, or "". */
void address_of_node(const char *bind, struct peer_ports listens, const char *advertise, char out[GOSSIP_ADDRESS_MAX]);

#endif
