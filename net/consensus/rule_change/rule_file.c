#include "net/consensus/rule_change/rule_file.h"

#include "core/log.h"
#include "lattice/values/hash.h"
#include "net/consensus/destination.h"
#include "net/node/record_file.h"
#include "net/options.h"

#define NAME "anneal-rule"

/* A single node that starts without `voter` and without decided keys has given them up. */
static bool expects_voters(const struct host *h) {
    bool has_peers = config_has_text(h->config, OPTION_JOIN) || h->node->mesh || gossip_roll(h->node->gossip, NULL, 0) > 1;
    return has_peers || host_rule(h) || config_bool(h->config, OPTION_VOTER);
}

void rule_file_read(struct host *h) {
    struct voter_table *table = host_consensus(h)->voter_table;
    struct buf packed = {0};
    if (!h->node->keeper || !expects_voters(h)) return;
    if (!record_file_read(h->node, NAME, &packed))
        log_line(LOG_WARNING, "voter: " NAME " cannot be read, so only the options decide keys until this node reaches a voter");
    if (packed.len)
        gossip_level_found(h->node->gossip, LEVEL_RULE_CHANGES); /* anneal-votes alone would bring the cluster back at level 2 */
    voter_table_restore_rule(table, buf_bytes(&packed));
    if (packed.len && host_rule(h) && rule_hash(host_rule(h)) != voter_table_options(table))
        log_line(LOG_NOTICE, "voter: the voters' last rule differs from the options, and its keys stay decided. If the cluster has no "
                             "voters any more, start without the file " NAME);
    buf_fini(&packed);
}

bool rule_file_follow(struct rule_file *f, struct host *h) {
    struct buf packed = {0};
    voter_table_pack_rule(host_consensus(h)->voter_table, &packed);
    uint64_t hash = packed.len && h->node->keeper ? hash_content(buf_bytes(&packed), 0) : f->hash;
    if (hash != f->hash && gossip_level(node_wide(h->node)) >= LEVEL_RULE_CHANGES) {
        enum status status = record_file_write(h->node, NAME, buf_bytes(&packed));
        if (status == STATUS_OK)
            f->hash = hash;
        else if (!f->has_failed)
            log_line(LOG_WARNING, "voter: " NAME " cannot be saved in dir, so check decided-keys before a restart: %s",
                     status_text(status));
        f->has_failed = status != STATUS_OK;
    }
    buf_fini(&packed);
    return hash == f->hash;
}
