#include "net/routing/transfer/key_filter.h"

#define KEYS_PER_POLL 4096U
#define EVICTED_LEAST 256U /* with fewer evicted keys, fetching the values is as fast as asking for the names */

void key_filter_fini(struct key_filter *f, struct node *node) {
    name_scan_end_batch(&f->scan, node, NULL, NULL);
    sorted_fini(&f->unwanted, &f->account);
}

struct answers {
    struct key_filter *filter;
    key_test *wants;
    const void *arg;
    bool skips_lost;
};

static void take_answer(void *answers, const struct key_name *key) {
    const struct answers *a = answers;
    bool is_named = key->type != KEY_NONE && key->name.len && database_of(buf_bytes(&key->name)) < DATABASES_MAX;
    bool is_lost = key->type == KEY_NONE && !key->needs_value;
    if (is_named ? !a->wants(a->arg, buf_bytes(&key->name)) : is_lost && a->skips_lost)
        sorted_add(&a->filter->unwanted, &key->hash, &a->filter->account);
}

enum key_filter_step key_filter_step(struct key_filter *f, struct node *node, uint32_t shard, key_test *wants, const void *arg) {
    struct name_scan *scan = &f->scan;
    if (scan->poll && !key_names_have_come(scan->poll)) return KEY_FILTER_WAIT;
    if (scan->poll) {
        bool skips_lost = key_names_are_complete(scan->poll) && gossip_company_traits(node->gossip) & COMPANY_ALL_EVICT;
        f->unwanted.width = sizeof(uint64_t);
        name_scan_end_batch(scan, node, take_answer, &(struct answers){f, wants, arg, skips_lost});
        return KEY_FILTER_MORE;
    }
    bool pays = atomic_load(&node->memory.ghosts) >= EVICTED_LEAST && gossip_level(node->gossip) >= LEVEL_EVICTED_NAMES;
    if (scan->next_shard > shard || !pays) return KEY_FILTER_DONE;
    if (scan->next_shard < shard) *scan = (struct name_scan){.next_shard = shard};
    name_scan_ask(scan, node, KEYS_PER_POLL, NULL);
    return scan->poll || scan->next_shard == shard ? KEY_FILTER_WAIT : KEY_FILTER_DONE;
}

bool key_filter_takes(struct key_filter *f, uint64_t key_hash) {
    if (!f->unwanted.count || !sorted_has(&f->unwanted, key_hash)) return false;
    sorted_remove(&f->unwanted, sorted_find(&f->unwanted, key_hash), &f->account);
    return true;
}
