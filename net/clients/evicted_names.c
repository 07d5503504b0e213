#include "net/clients/evicted_names.h"

#include "lattice/eviction/evicted_keys.h"

#define KEYS_A_TICK 2048U
#define PAUSE_US 500000 /* the pause between passes; doubles while keys get no answer */
#define PAUSE_US_MOST 64000000

struct answers {
    struct evicted_names *names;
    struct node *node;
};

static void take_answer(void *answers, const struct key_name *key) {
    const struct answers *a = answers;
    if (key->type == KEY_NONE || !node_enter(a->node, key->shard)) {
        a->names->has_missed = true;
        return;
    }
    evicted_give_name(a->node->shards[key->shard], (struct key_ref){buf_bytes(&key->name), key->hash});
    node_unlock(a->node, key->shard);
}

static void begin_pass_if_due(struct evicted_names *n, const struct node *node) {
    uint64_t learned = atomic_load(&node->memory.learned);
    int64_t pause_us = n->has_missed && n->pause_us ? n->pause_us : PAUSE_US;
    if ((!n->has_missed && learned == n->learned) || node_now(node).mono_us - n->asked_us < pause_us) return;
    *n = (struct evicted_names){.learned = learned, .pause_us = pause_us < PAUSE_US_MOST ? 2 * pause_us : pause_us};
}

/* A node that does not evict fetches the values, and the names with them. */
void evicted_names_tick(struct evicted_names *n, struct node *node) {
    if (n->scan.poll && !key_names_have_come(n->scan.poll)) return;
    name_scan_end_batch(&n->scan, node, take_answer, &(struct answers){n, node});
    if (!atomic_load(&node->memory.ghosts) || !room_evicts(node)) return;
    if (n->scan.next_shard == node->shard_count) begin_pass_if_due(n, node);
    if (n->scan.next_shard == node->shard_count) return;
    n->asked_us = node_now(node).mono_us;
    name_scan_ask(&n->scan, node, KEYS_A_TICK, evicted_needs_name);
}

void evicted_names_fini(struct evicted_names *n, struct node *node) {
    name_scan_end_batch(&n->scan, node, NULL, NULL);
    *n = (struct evicted_names){0};
}
