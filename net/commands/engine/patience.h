/* How long a client waits for values of other nodes. A time that the user has set counts as it is. Others grow with the round trip. */
#ifndef ANNEAL_NET_COMMANDS_PATIENCE_H
#define ANNEAL_NET_COMMANDS_PATIENCE_H

#include <stdint.h>

struct host;

/* evicted-reads-ms and evicted-writes-ms. 0: the client does not wait. */
int64_t patience_of_reads_us(const struct host *h);
int64_t patience_of_writes_us(const struct host *h);
int64_t patience_with_ssd_us(const struct host *h); /* never 0 */

/* ask-peers, for the number of a key's rule: until an answer comes, and until a write arrives that a peer has told of. */
int64_t patience_of_ask_us(const struct host *h, int64_t rule_ms);
int64_t patience_of_arrival_us(const struct host *h, int64_t rule_ms);

#endif
