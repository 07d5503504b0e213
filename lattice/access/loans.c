#include "lattice/access/loans.h"

#include <time.h>

#include "lattice/storage/state.h"

#define PATIENCE_US 2000
#define POLL_US 50

static atomic_uint askers;

/* Only a contended lock reads the clock, so the simulator never does. */
static bool lock_within(struct shard *shard, int64_t us) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return shard_lock_until(shard, (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000 + us);
}

bool shard_wait_unless_slow(struct shard *shard) {
    while (!shard_is_slow(shard))
        if (lock_within(shard, PATIENCE_US)) return true;
    return false;
}

bool shard_lock_or_give_up(struct shard *shard) { return shard_lock_unless_slow(shard) || lock_within(shard, PATIENCE_US); }

static bool is_lent(const struct shard *shard) { return shard->loan > LOAN_ASKED; }

enum loan shard_borrow(struct shard *shard) {
    if (shard_lock_unless_slow(shard)) return LOAN_NONE;
    while (!atomic_compare_exchange_strong(&shard->loan, &(uint8_t){LOAN_NONE}, LOAN_ASKED))
        if (lock_within(shard, POLL_US)) return LOAN_NONE;
    askers++;
    while (!is_lent(shard) && !lock_within(shard, POLL_US)) continue;
    askers--;
    if (!is_lent(shard)) {
        shard->loan = LOAN_NONE;
        return LOAN_NONE;
    }
    note_borrower(shard);
    return (enum loan)atomic_load(&shard->loan);
}

void shard_give_back(struct shard *shard) {
    if (is_lent(shard))
        shard->loan = LOAN_NONE;
    else
        shard_unlock(shard);
}

uint64_t shard_own_before_script(const struct shard *shard) { return shard->own_marked; }

bool loans_are_asked(void) { return askers; }

void shard_lend(struct shard *shard, bool has_written) {
    if (shard->loan != LOAN_ASKED) return;
    shard->loan = has_written ? LOAN_HALF_WRITTEN : LOAN_UNCHANGED;
    while (is_lent(shard)) nanosleep(&(struct timespec){.tv_nsec = 1000L * POLL_US}, NULL);
    note_borrower(shard);
}
