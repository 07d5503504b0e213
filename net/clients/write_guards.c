#include "net/clients/write_guards.h"

#include "net/clients/host.h"
#include "net/options/options.h"

enum trouble { SAVE_FAILED = 1, FEW_PEERS = 2, IMPOSED = 4 };

static void note(struct host *h, unsigned trouble, bool is_there) {
    if (is_there)
        atomic_fetch_or(&h->write_guards.troubles, trouble);
    else
        atomic_fetch_and(&h->write_guards.troubles, ~trouble);
}

static bool has(const struct host *h, unsigned trouble) { return atomic_load(&h->write_guards.troubles) & trouble; }

static int64_t peers_needed(const struct host *h) {
    return config_integer(h->config, OPTION_MIN_REPLICAS_MAX_LAG) ? config_integer(h->config, OPTION_MIN_REPLICAS_TO_WRITE) : 0;
}

void write_guards_note_save(struct host *h, bool has_failed) { note(h, SAVE_FAILED, has_failed); }

void write_guards_impose(struct host *h, const char *refusal) {
    h->write_guards.imposed = refusal;
    note(h, IMPOSED, refusal);
}

void write_guards_count_peers(struct host *h) {
    if (!peers_needed(h)) return;
    struct member_info *members;
    size_t count = node_list_members(h->node, &members);
    int64_t good = 0, lag_s = config_integer(h->config, OPTION_MIN_REPLICAS_MAX_LAG);
    for (size_t i = 1; i < count; i++)
        good += members[i].status == MEMBER_UP && members[i].id.node != members->id.node && members[i].silent_ms / 1000 <= lag_s;
    mem_free(members);
    note(h, FEW_PEERS, good < peers_needed(h));
}

bool write_guards_need_save(const struct host *h) {
    return has(h, SAVE_FAILED) && config_integer(h->config, OPTION_SAVE) && config_bool(h->config, OPTION_STOP_WRITES_ON_BGSAVE_ERROR);
}

const char *write_guards_refusal(const struct host *h) {
    if (has(h, IMPOSED)) return h->write_guards.imposed;
    if (write_guards_need_save(h))
        return "MISCONF the last checkpoint has failed, so stop-writes-on-bgsave-error refuses writes; the log file says why";
    return has(h, FEW_PEERS) && peers_needed(h) ? "NOREPLICAS Not enough good replicas to write." : NULL;
}
