#include "net/frontend/http/report.h"

#include "lattice/replication/conflicts.h"
#include "net/clients/host.h"
#include "net/clients/sentinel.h"
#include "net/leaf/member/leaves.h"

static uint64_t count_clients(struct host *h) {
    pthread_mutex_lock(&h->lock);
    uint64_t count = h->session_count;
    pthread_mutex_unlock(&h->lock);
    return count;
}

struct report report_of(struct host *h) {
    return (struct report){.http_port = atomic_load(&h->http_port), .port = atomic_load(&h->port), .keys = databases_count_keys(h->node), .memory = node_mem_bytes(h->node, NULL),
                           .clients = count_clients(h), .commands = (uint64_t)host_rates(h).commands,
                           .conflicts = conflicts_count(h->node->conflicts), .leaves = h->leaves ? leaves_count(h->leaves) : 0};
}

size_t report_write(void *host, uint64_t numbers[GOSSIP_REPORT_MAX]) {
    struct report report = report_of(host);
    memcpy(numbers, &report, offsetof(struct report, leaves));
    numbers[SENTINEL_BEACON_END] = report.leaves;
    _Static_assert(offsetof(struct report, leaves) == SENTINEL_REPORT_AT * sizeof *numbers, "further numbers go behind the beacon");
    return sentinel_report(host, numbers);
}

struct report report_read(const uint64_t *numbers, size_t count) {
    struct report report = {0};
    size_t known = SENTINEL_REPORT_AT;
    if (count) memcpy(&report, numbers, (count < known ? count : known) * sizeof *numbers);
    if (count > SENTINEL_BEACON_END) report.leaves = numbers[SENTINEL_BEACON_END];
    return report;
}
