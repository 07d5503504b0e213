#include "net/decided/voting.h"

#include "lattice/values/hash.h"
#include "net/decided/destination.h"
#include "net/options/options.h"
#include "net/routing/locating/slot_map.h"

#define PIECES_A_PART (RAFT_BACKUP_PART_BYTES / VOTER_PIECE_BYTES)

struct voting *voting_open(const struct voting_config *config, struct buf *error) {
    struct host *h = config->host;
    struct voter_config own = {node_wide(h->node),
                               h->node->clock,
                               host_consensus(h)->voter_table,
                               config->disk,
                               hash_content(bytes_str(h->node->cluster_name), 0),
                               .group = h->node->gossip,
                               .founders = (unsigned)config_integer(h->config, OPTION_VOTERS),
                               .election_ms = (unsigned)config_integer(h->config, OPTION_DECIDED_ELECTION_MS),
                               .is_election_set = config_is_set(h->config, OPTION_DECIDED_ELECTION_MS),
                               .log_bytes = config->log_bytes ? config->log_bytes : VOTER_LOG_BYTES,
                               .piece_bytes = config->piece_bytes ? config->piece_bytes : VOTER_PIECE_BYTES,
                               .voter_only = options_voter_only(h->config),
                               .has_backup = config->store.submit,
                               .own = config->wakers[VOTING_VOTER],
                               .writer = config->wakers[VOTING_WRITER],
                               .reader = config->wakers[VOTING_DECIDER]};
    struct voter *voter = voter_open(&own, error);
    if (!voter) return NULL;
    struct voting *v = mem_alloc(sizeof *v);
    *v = (struct voting){h, voter, .store = config->store};
    if (v->store.submit)
        v->backup = backup_new(&(struct backup_config){h, voter, v->store, config->keys, config->wakers[VOTING_BACKUP], own.reader,
                                                       PIECES_A_PART * own.piece_bytes});
    v->decider = decider_new(&(struct decider_config){h, voter, own.reader, v->backup});
    atomic_store(&host_consensus(h)->voter, voter);
    return v;
}

/* A node with `voter only` reaches no voter until another node has a group. It must not found a second lineage meanwhile. */
static bool has_joined(const struct host *h) {
    return !atomic_load(&h->loading) && (!options_voter_only(h->config) || slot_map_is_published(host_slot_map(h)));
}

int64_t voting_step(struct voting *v, enum voting_part part) {
    if (part == VOTING_WRITER) return voter_write(v->voter);
    if (part == VOTING_BACKUP) return v->backup ? backup_step(v->backup) : INT64_MAX;
    return part == VOTING_VOTER ? voter_step(v->voter, has_joined(v->host)) : decider_step(v->decider);
}

void voting_close(struct voting *v) {
    atomic_store(&host_consensus(v->host)->voter, NULL);
    decider_free(v->decider);
    if (v->backup) store_close(&v->store);
    if (v->backup) backup_free(v->backup);
    voter_close(v->voter);
    mem_free(v);
}
