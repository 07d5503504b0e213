#include "net/engine/patience.h"

#include "core/minmax.h"
#include "gossip/services/trips.h"
#include "net/clients/host.h"
#include "net/options/options.h"

#define SSD_US_LEAST 1000000
#define ASK_MS 100      /* for a peer that is near, but busy */
#define ARRIVAL_MS 3000 /* a lost write has to be pulled */

static int64_t with_distance_us(const struct host *h, int64_t ms) { return 1000 * ms + gossip_distance_us(h->node->gossip); }

static int64_t option_us(const struct host *h, int option) {
    int64_t ms = config_integer(h->config, option);
    return config_is_set(h->config, option) ? 1000 * ms : with_distance_us(h, ms);
}

int64_t patience_of_reads_us(const struct host *h) { return option_us(h, OPTION_EVICTED_READS_MS); }

/* evicted-reads-ms is used without the round trip here, so that it does not lengthen a configured timeout for writes. */
int64_t patience_of_writes_us(const struct host *h) {
    int64_t reads_ms = config_integer(h->config, OPTION_EVICTED_READS_MS);
    return reads_ms ? max_i64(1000 * reads_ms, option_us(h, OPTION_EVICTED_WRITES_MS)) : 0;
}

int64_t patience_with_ssd_us(const struct host *h) { return max_i64(SSD_US_LEAST, option_us(h, OPTION_EVICTED_WRITES_MS)); }

int64_t patience_of_ask_us(const struct host *h, int64_t rule_ms) {
    return rule_ms == MATCHER_AUTO ? with_distance_us(h, ASK_MS) : 1000 * rule_ms;
}

int64_t patience_of_arrival_us(const struct host *h, int64_t rule_ms) {
    return rule_ms == MATCHER_AUTO ? with_distance_us(h, ARRIVAL_MS) : 1000 * rule_ms;
}
