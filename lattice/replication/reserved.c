#include "lattice/replication/reserved.h"

#include <assert.h>

#include "lattice/replication/state.h"

#define ASKED_US 100000
#define TURN_US 2000000 /* a reservation may last long, so new ones wait only in every other turn */

struct reservation {
    uint64_t key_hash;
    const void *owner;
    struct waiting_write waiting;
};

/* The content of `reserved`, unless that is empty. */
struct reservations {
    int64_t asked_since_us, asked_until_us; /* the period in which a quiet shard is requested */
    struct reservation all[];
};

static struct reservations *head_of(const struct shard *shard) { return (void *)replication_of(shard)->reserved.data; }
static struct reservation *all_of(const struct shard *shard) { return head_of(shard)->all; }

static size_t count_of(const struct shard *shard) {
    return head_of(shard) ? (replication_of(shard)->reserved.len - sizeof(struct reservations)) / sizeof(struct reservation) : 0;
}

static struct reservation *find(const struct shard *shard, uint64_t key_hash) {
    for (size_t i = 0; i < count_of(shard); i++)
        if (all_of(shard)[i].key_hash == key_hash) return &all_of(shard)[i];
    return NULL;
}

void shard_reserve(struct shard *shard, uint64_t key_hash, const void *owner) {
    shard_assert_held(shard);
    assert(!find(shard, key_hash));
    if (!replication_of(shard)->reserved.len)
        buf_put(&replication_of(shard)->reserved, &(struct reservations){0}, sizeof(struct reservations));
    buf_put(&replication_of(shard)->reserved, &(struct reservation){key_hash, .owner = owner}, sizeof(struct reservation));
    if (shard->config.total) atomic_fetch_add(&shard->config.total->reserved, 1);
}

void shard_release(struct shard *shard, uint64_t key_hash) {
    struct reservation *one = find(shard, key_hash);
    shard_assert_held(shard);
    assert(one && head_of(shard));
    *one = all_of(shard)[count_of(shard) - 1];
    replication_of(shard)->reserved.len -= sizeof *one;
    if (!count_of(shard) && !head_of(shard)->asked_until_us) buf_fini(&replication_of(shard)->reserved);
    if (shard->config.total) atomic_fetch_sub(&shard->config.total->reserved, 1);
}

const void *shard_reserver(const struct shard *shard, uint64_t key_hash) {
    const struct reservation *one = find(shard, key_hash);
    const struct unmerged *unmerged = replication_of(shard)->unmerged;
    if (one) return one->owner;
    return unmerged && unmerged_has(unmerged, key_hash) ? unmerged : NULL;
}

struct waiting_write shard_waiting_write(const struct shard *shard, uint64_t key_hash) {
    const struct reservation *one = find(shard, key_hash);
    return one ? one->waiting : (struct waiting_write){0};
}

bool reserved_delays(struct shard *shard, uint64_t key_hash, struct waiting_write write) {
    struct reservation *one = find(shard, key_hash);
    if (one) one->waiting = write;
    return one;
}

bool shard_has_reserved(const struct shard *shard, const void *owner) {
    for (size_t i = 0; i < count_of(shard); i++)
        if (all_of(shard)[i].owner != owner) return true;
    return replication_of(shard)->unmerged;
}

bool shard_ask_quiet(struct shard *shard, const void *owner, int64_t now_us) {
    struct reservations *r = head_of(shard);
    if (!shard_has_reserved(shard, owner)) return true;
    if (!r) return false; /* a merge is under way */
    if (now_us >= r->asked_until_us) r->asked_since_us = now_us;
    r->asked_until_us = now_us + ASKED_US;
    return false;
}

bool shard_wants_quiet(const struct shard *shard, int64_t now_us) {
    const struct reservations *r = head_of(shard);
    return r && now_us < r->asked_until_us && (now_us - r->asked_since_us) / TURN_US % 2 == 0;
}
