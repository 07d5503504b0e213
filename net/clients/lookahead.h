/* The asks and fetches that were started for requests behind a parked one. Sans-I/O.
 *
 * A connection's requests run in order, so 30 misses would take 30 round trips. While a client waits for other nodes, its protocol
 * therefore passes the requests behind to gate_look_ahead.
 *
 * A request is known by its **position**, a number that grows along the connection. The protocol sets session.position before it runs one.
 * A question serves only its own request, since the answer could be too old for one that has arrived later. */
#ifndef ANNEAL_NET_CLIENTS_LOOKAHEAD_H
#define ANNEAL_NET_CLIENTS_LOOKAHEAD_H

#include "core/fifo.h"
#include "core/sorted.h"
#include "net/clients/session.h"

struct lookahead {
    struct fifo misses;
    size_t weight;
    uint64_t position; /* the last request looked at. The next three fields hold the state after that request */
    unsigned database;
    bool in_multi;
    struct sorted written; /* hashes of the keys that earlier requests will write */
    struct mem_account account;
};

bool lookahead_is_wanted(const struct session *s); /* the client waits for other nodes, and there is room for more misses */
struct lookahead *lookahead_of(struct session *s); /* allocates on first use */
void lookahead_note_write(struct lookahead *l, uint64_t key_hash);
/* Takes over the question. NULL stands for a fetch, which only counts against the limit. */
void lookahead_add(struct lookahead *l, uint64_t key_hash, struct question *question, int64_t now_us);
/* Hands over the running request's question for this key, or returns NULL. EXEC also gets those of its queued commands. */
struct question *lookahead_take(struct session *s, uint64_t key_hash, bool is_queued, int64_t *asked_us);
void lookahead_end_request(struct session *s); /* the running request has replied */
void lookahead_free(struct session *s);

#endif
