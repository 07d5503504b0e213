#include "net/routing/serving/forwarded_scripts.h"

#include "core/locks.h"
#include "core/table.h"
#include "net/clients/scripts.h"

struct forwarded_scripts {
    atomic_size_t refs;
    pthread_mutex_t lock;
    struct table scripts;
    struct mem_account account;
};

static bool has_hash(void *script, const void *hash) { return ((struct script *)script)->hash == *(const uint64_t *)hash; }

void forwarded_scripts_add(struct forwarded_scripts **all, struct bytes text) {
    struct script *script = script_new(text);
    if (!*all) {
        *all = forwarded_scripts_keep(mem_zero(1, sizeof **all));
        lock_init(&(*all)->lock, LOCK_FORWARDED_SCRIPTS);
    }
    pthread_mutex_lock(&(*all)->lock);
    table_insert(&(*all)->scripts, script->hash, script, &(*all)->account);
    pthread_mutex_unlock(&(*all)->lock);
}

struct script *forwarded_scripts_find(struct forwarded_scripts *all, uint64_t hash) {
    if (!all || !hash) return NULL;
    pthread_mutex_lock(&all->lock);
    struct script *script = script_keep(table_find(&all->scripts, hash, has_hash, &hash));
    pthread_mutex_unlock(&all->lock);
    return script;
}

struct forwarded_scripts *forwarded_scripts_keep(struct forwarded_scripts *all) {
    if (all) atomic_fetch_add(&all->refs, 1);
    return all;
}

void forwarded_scripts_drop(struct forwarded_scripts **all) {
    struct forwarded_scripts *old = *all;
    size_t at = 0;
    *all = NULL;
    if (!old || atomic_fetch_sub(&old->refs, 1) > 1) return;
    for (struct script *script; (script = table_next(&old->scripts, &at));) script_drop(script);
    table_fini(&old->scripts, &old->account);
    pthread_mutex_destroy(&old->lock);
    mem_free(old);
}
