/* A single node without peers, and a clock that the target moves. */
#ifndef ANNEAL_TEST_FUZZ_HOST_H
#define ANNEAL_TEST_FUZZ_HOST_H

#include "net/options/options.h"
#include "net/frontend/resp/client.h"
#include "test/fuzz/follower.h"
#include "test/fuzz/fuzz.h"

#define FUZZ_SHARDS 3

struct fuzz_host {
    struct fuzz_clock clock;
    struct config *config;
    struct node *node;
    struct host host;
    struct worker worker;
    struct follower follower;
};

/* options: lines of a configuration file. */
void fuzz_host_open(struct fuzz_host *h, const char *options);
void fuzz_host_close(struct fuzz_host *h); /* after its sessions */
/* Removes what has expired, tells the follower, and lets gossip do what is due. */
void fuzz_host_tick(struct fuzz_host *h);
/* Checks that all counts are right, that the follower holds the same, that an empty node could be told everything, and that nothing is
 * left after a flush. */
void fuzz_host_check(struct fuzz_host *h);

/* Returns the end of the reply that begins at `at`, or 0 if there is no whole reply. */
size_t fuzz_reply_end(struct bytes replies, size_t at);
/* Returns the number of replies, which must all be whole. */
size_t fuzz_reply_count(struct bytes replies);

#endif
