#include "net/node/budget.h"

#include "core/minmax.h"
#include "net/node/node.h"

#define TRIM_US 2000            /* the interval between passes over all replication logs */
#define HELD_SPILLED_BYTES 128U /* approximate memory of an expired key whose value is on the SSD */
#define SLACK_BYTES (UINT64_C(2) << 20)
#define WARN_US 10000000
#define WARN_AGAIN_US 60000000
#define DELETES_PART 16U                   /* of maxmemory, for remembered deletes */
#define DELETES_BYTES (UINT64_C(64) << 20) /* without maxmemory */

struct shares {
    uint64_t log, resets, held, revoked;
    uint64_t stuck, ended; /* bytes of resets and of ended revocations that wait for an unreachable member */
};

static uint64_t load(const _Atomic uint64_t *number) { return atomic_load_explicit(number, memory_order_relaxed); }

uint64_t budget_held_bytes(const struct node *node) {
    uint64_t bytes = load(&node->memory.held_bytes);
    return node->tier ? min_u64(bytes, load(&node->memory.held_keys) * HELD_SPILLED_BYTES) : bytes;
}

static struct shares shares_of(const struct node *node) {
    const struct mem_total *m = &node->memory;
    struct shares s = {.log = load(&m->log_bytes),
                       .resets = load(&m->reset_bytes),
                       .held = budget_held_bytes(node),
                       .revoked = load(&m->revoked_bytes),
                       .ended = load(&m->ended_bytes)};
    enum resets_wait wait = gossip_resets_wait(node->gossip);
    s.stuck = wait == RESETS_WAIT_OWN ? load(&m->stuck_bytes) : 0;
    return s;
}

static uint64_t sum_of(const struct shares *s) { return s->log + s->resets + s->held + s->revoked; }

static uint64_t budget_with(const struct node *node, const struct shares *s) {
    uint64_t most = load(&node->room.most);
    return most ? most / 8 : max_u64(sub_or_zero(node_mem_about(node), sum_of(s)) / 4, node->budget.least_bytes);
}

uint64_t budget_bytes(const struct node *node) {
    struct shares s = shares_of(node);
    return budget_with(node, &s);
}

static uint64_t fixed_bytes_max(uint64_t budget) { return budget / 4 * 3; }

void budget_set(struct node *node, bool evicts) {
    atomic_store(&node->memory.unread_log_bytes_max, budget_bytes(node));
    atomic_store(&node->memory.deletes_bytes_max,
                 (load(&node->room.most) ? load(&node->room.most) / DELETES_PART : DELETES_BYTES) / node->shard_count + 1);
    atomic_store(&node->memory.revoked_bytes_max, evicts && load(&node->room.most) ? fixed_bytes_max(budget_bytes(node)) + 1 : 0);
}

static bool is_smaller(const struct node *node) {
    enum company company = gossip_company(node->gossip);
    return (company == COMPANY_HEARD || company == COMPANY_CUT_OFF) && load(&node->room.most) &&
           atomic_load_explicit(&node->room.policy, memory_order_relaxed) != ROOM_NOEVICTION;
}

uint64_t budget_for_expired(const struct node *node) {
    if (is_smaller(node)) return load(&node->room.most) / 2;
    struct shares s = shares_of(node);
    uint64_t budget = budget_with(node, &s);
    return budget - min_u64(s.stuck + s.revoked, fixed_bytes_max(budget));
}

uint64_t budget_slack(const struct node *node) {
    uint64_t most = load(&node->room.most);
    return max_u64(max_u64(most / 32, min_u64(most / 8, SLACK_BYTES)), sub_or_zero(node->room.oom.floor_bytes, most));
}

uint64_t budget_moving_bytes(const struct node *node) {
    struct shares s = shares_of(node);
    return sub_or_zero(s.resets, s.stuck);
}

static uint64_t budget_for_log(const struct shares *s, uint64_t budget) {
    return max_u64(sub_or_zero(budget, sum_of(s) - s->log), budget / 8);
}

/* Records pile up while the thread that sends or stores them is late. So many would cost keys. */
static uint64_t log_overrun(const struct node *node, const struct shares *s, uint64_t budget) {
    return sub_or_zero(s->log, budget_for_log(s, budget) + budget_slack(node));
}

uint64_t budget_excess(const struct node *node) {
    struct shares s = shares_of(node);
    uint64_t budget = budget_with(node, &s);
    uint64_t fixed = s.stuck + s.revoked + (is_smaller(node) ? s.held : 0);
    uint64_t moving = sub_or_zero(s.resets, s.stuck); /* else a deleted counter would free nothing, and many would go at once */
    moving += log_overrun(node, &s, budget);          /* the next pass over the logs cuts it */
    uint64_t rest = sub_or_zero(sum_of(&s) - moving, max_u64(budget, min_u64(fixed, load(&node->room.most) / 2)));
    return moving + (rest ? min_u64(rest, budget_slack(node) + (s.stuck ? load(&node->room.oom.granted) : 0)) : 0);
}

/* Each shard keeps the same fraction of its replication log. */
static void trim_logs(struct node *node, uint64_t bytes, uint64_t aim, void (*trim)(struct shard *shard, uint64_t bytes)) {
    int64_t now_us = node_now(node).mono_us, last_us = atomic_load(&node->budget.trimmed_us);
    if (now_us - last_us < TRIM_US || !atomic_compare_exchange_strong(&node->budget.trimmed_us, &last_us, now_us)) return;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct shard *shard = node->shards[i];
        if (!shard_try_lock(shard)) continue;
        trim(shard, (uint64_t)((unsigned __int128)shard_log_bytes(shard) * aim / bytes));
        shard_unlock(shard);
    }
}

/* A node that has room gives up no member. */
static unsigned press_of(const struct node *node, const struct shares *s, uint64_t budget) {
    uint64_t most = load(&node->room.most), moving = sub_or_zero(s->resets, s->stuck);
    bool is_full = node_mem_about(node) >= most - most / 8;
    bool gives_up = is_full && s->stuck + s->revoked >= fixed_bytes_max(budget) && s->stuck + s->ended >= budget / 4;
    if (most && is_full) budget = min_u64(budget, budget_slack(node));
    return (moving > budget / 4 ? PRESS_ASK : 0U) | (moving > budget / 2 ? PRESS_FORGET : 0U) | (moving > budget ? PRESS_AT_ONCE : 0U) |
           (gives_up ? PRESS_GIVE_UP : 0U);
}

void budget_keep(struct node *node) {
    struct shares s = shares_of(node);
    uint64_t budget = budget_with(node, &s), for_log = budget_for_log(&s, budget), most = load(&node->room.most);
    bool cuts = most && node_mem_about(node) > most && log_overrun(node, &s, budget);
    if (load(&node->memory.unread_log_bytes_max) != for_log) atomic_store(&node->memory.unread_log_bytes_max, for_log);
    if (s.log > for_log) trim_logs(node, s.log, for_log / 4 * 3, cuts ? shard_cut_log : shard_trim_log);
    gossip_press(node->gossip, press_of(node, &s, budget));
}

bool budget_warns(struct node *node) {
    uint64_t most = load(&node->room.most);
    uint64_t used = node_mem_about(node), excess = budget_excess(node);
    bool is_beyond = most && used > most + most / 4 && excess > most / 4 && excess > (used - most) / 2;
    int64_t now_us = is_beyond ? node_now(node).mono_us : 0, *due_us = &node->budget.warns_us;
    bool warns = is_beyond && *due_us && now_us >= *due_us;
    if (!is_beyond || warns || !*due_us) *due_us = !is_beyond ? 0 : now_us + (warns ? WARN_AGAIN_US : WARN_US);
    return warns;
}
