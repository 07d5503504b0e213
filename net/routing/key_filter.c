#include "net/routing/key_filter.h"

#include "gossip/services/key_names.h"
#include "lattice/cache/spill.h"

#define KEYS_A_POLL 4096U
#define EVICTED_LEAST 256U /* fewer values are fetched as quickly */

static struct key_name *asked_of(const struct key_filter *f) { return (struct key_name *)(void *)f->asked.data; }
static size_t asked_count(const struct key_filter *f) { return f->asked.len / sizeof(struct key_name); }

/* With `wants` NULL, the answers are dropped. */
static void end_poll(struct key_filter *f, struct node *node, key_test *wants, const void *arg) {
    bool skips_lost = f->poll && key_names_are_complete(f->poll) && gossip_company_traits(node->gossip) & COMPANY_ALL_EVICT;
    if (f->poll) key_names_end(node->gossip, f->poll);
    f->poll = NULL;
    f->unwanted.width = sizeof(uint64_t);
    for (size_t i = 0; i < asked_count(f); i++) {
        struct key_name *key = &asked_of(f)[i];
        bool is_named = key->type != KEY_NONE && key->name.len && database_of(buf_bytes(&key->name)) < DATABASES_MAX;
        bool is_lost = key->type == KEY_NONE && !key->needs_value;
        if (wants && (is_named ? !wants(arg, buf_bytes(&key->name)) : is_lost && skips_lost))
            sorted_add(&f->unwanted, &key->hash, &f->account);
        buf_fini(&key->name);
    }
    buf_fini(&f->asked);
}

void key_filter_fini(struct key_filter *f, struct node *node) {
    end_poll(f, node, NULL, NULL);
    sorted_fini(&f->unwanted, &f->account);
}

/* True at the end of the shard. */
static bool list_evicted(struct key_filter *f, const struct shard *shard) {
    while (asked_count(f) < KEYS_A_POLL) {
        struct key_name key = {.shard = f->next_shard};
        if (!shard_lacked_keys(shard, f->next_hash, &key.hash, 1)) return true;
        buf_put(&f->asked, &key, sizeof key);
        f->next_hash = key.hash + 1;
        if (!f->next_hash) return true;
    }
    return false;
}

enum key_filter_step key_filter_step(struct key_filter *f, struct node *node, uint32_t shard, key_test *wants, const void *arg) {
    if (f->poll && !key_names_have_come(f->poll)) return KEY_FILTER_WAIT;
    if (f->poll) {
        end_poll(f, node, wants, arg);
        return KEY_FILTER_MORE;
    }
    bool pays = atomic_load(&node->memory.ghosts) >= EVICTED_LEAST && gossip_level(node->gossip) >= LEVEL_FAR_LINKS;
    if (f->next_shard > shard || !pays) return KEY_FILTER_DONE;
    if (f->next_shard < shard) f->next_hash = 0;
    for (f->next_shard = shard; f->next_shard < node->shard_count && node_enter(node, f->next_shard); f->next_shard++) {
        bool has_ended = list_evicted(f, node->shards[f->next_shard]);
        node_unlock(node, f->next_shard);
        if (!has_ended) break;
        f->next_hash = 0;
    }
    if (asked_count(f)) f->poll = key_names_ask(node->gossip, asked_of(f), asked_count(f));
    return f->poll || f->next_shard == shard ? KEY_FILTER_WAIT : KEY_FILTER_DONE;
}

bool key_filter_takes(struct key_filter *f, uint64_t key_hash) {
    if (!f->unwanted.count || !sorted_has(&f->unwanted, key_hash)) return false;
    sorted_remove(&f->unwanted, sorted_find(&f->unwanted, key_hash), &f->account);
    return true;
}
