/* How long a client waits for values from other nodes. Configured timeouts are exact; defaults grow with the round trip. */
#ifndef ANNEAL_NET_ENGINE_PATIENCE_H
#define ANNEAL_NET_ENGINE_PATIENCE_H

#include <stdint.h>

struct host;

/* evicted-reads-ms and evicted-writes-ms. 0: the client does not wait. */
int64_t patience_of_reads_us(const struct host *h);
int64_t patience_of_writes_us(const struct host *h);
int64_t patience_with_ssd_us(const struct host *h); /* never 0 */

/* Timeouts of ask-peers, given a key's rule: for an answer, and for a write that a peer has reported. */
int64_t patience_of_ask_us(const struct host *h, int64_t rule_ms);
int64_t patience_of_arrival_us(const struct host *h, int64_t rule_ms);

#endif
