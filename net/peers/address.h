/* The address of a node, as text: "host:port", "[::1]:port", and either with "@port" for broadcasts.
 *
 * Only peers of 0.5.0 dial the port behind the @. Without one they would dial 1000 ports higher, so a node with one port names it twice. */
#ifndef ANNEAL_NET_PEERS_ADDRESS_H
#define ANNEAL_NET_PEERS_ADDRESS_H

#include "net/node/node.h"
#include "net/peers/peer.h"

struct address {
    char host[GOSSIP_ADDRESS_MAX]; /* without brackets */
    uint16_t port;
};

/* Returns false if the text is not an address. */
bool address_read(const char *text, struct address *out) MUST_CHECK;
/* Like address_read, but the port may be left out: "name", "10.0.0.1", "[::1]" and "::1" get `port`. */
bool address_read_or(const char *text, uint16_t port, struct address *out) MUST_CHECK;
/* Writes "host:port". Returns false if that is too long. */
bool address_write(const char *host, uint16_t port, char out[GOSSIP_ADDRESS_MAX]);
/* Writes the address that peers dial, for a node that listens on these ports. `advertise` is an address, or "". */
void address_of_node(const char *bind, struct peer_ports listens, const char *advertise, char out[GOSSIP_ADDRESS_MAX]);

#endif
