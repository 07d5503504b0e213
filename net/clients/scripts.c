#include "net/clients/scripts.h"

#include <assert.h>

#include "core/locks.h"
#include "lattice/values/hash.h"
#include "net/clients/counts.h"
#include "net/clients/host.h"
#include "net/clients/libraries.h"
#include "net/options/options.h"
#include "net/script/sha1.h"

#define FREE_BYTES (1u << 20) /* texts beyond these count in maxmemory-clients, */
#define QUOTA_SHARE 8         /* and take at most this part of it */

/* -------------------------------------------------------------------- texts */

static uint64_t hash_of(struct bytes sha) {
    uint64_t hash = 0;
    for (size_t i = 0; i < 16; i++) {
        uint8_t c = sha.data[i];
        hash = hash << 4 | (uint64_t)((c & 15) + (c > '9' ? 9 : 0));
    }
    return hash;
}

static bool has_sha(void *item, const void *sha) { return bytes_is(*(const struct bytes *)sha, ((struct script *)item)->sha); }

struct script *script_new(struct bytes body) {
    struct script *script = mem_alloc(sizeof *script + body.len);
    *script = (struct script){.body = bytes_of(script + 1, body.len)};
    atomic_init(&script->refs, 1);
    if (body.len) memcpy(script + 1, body.data, body.len);
    sha1_hex(body, script->sha);
    script->hash = hash_of(bytes_str(script->sha));
    return script;
}

void script_drop(struct script *script) {
    if (atomic_fetch_sub(&script->refs, 1) == 1) mem_free(script);
}

struct script *script_keep(struct script *script) {
    if (script) atomic_fetch_add(&script->refs, 1);
    return script;
}

static void set_decided(struct scripts *front, struct scripts *decided) {
    pthread_mutex_lock(&front->lock);
    front->decided = decided;
    pthread_mutex_unlock(&front->lock);
}

struct scripts *scripts_new(struct host *host) {
    struct scripts *s = mem_zero(1, sizeof *s);
    s->host = host;
    lock_init(&s->lock, host->front ? LOCK_DECIDED_SCRIPTS : LOCK_SCRIPTS);
    if (host->front) set_decided(host->front->scripts, s);
    return s;
}

static size_t counted(size_t bytes) { return bytes > FREE_BYTES ? bytes - FREE_BYTES : 0; }

static bool are_too_long(const struct scripts *s, size_t bytes) {
    size_t most = (size_t)config_integer(s->host->config, OPTION_MAXMEMORY_CLIENTS) / QUOTA_SHARE;
    return most && counted(bytes) > most;
}

static void set_bytes(struct scripts *s, size_t bytes) {
    atomic_fetch_add(&s->host->quota.bytes, counted(bytes) - counted(s->bytes));
    s->bytes = bytes;
}

static void unlink_script(struct scripts *s, const struct script *script) {
    *(script->older ? &script->older->newer : &s->oldest) = script->newer;
    *(script->newer ? &script->newer->older : &s->newest) = script->older;
}

static void link_newest(struct scripts *s, struct script *script) {
    script->older = s->newest;
    script->newer = NULL;
    *(s->newest ? &s->newest->newer : &s->oldest) = script;
    s->newest = script;
}

static void drop_oldest(struct scripts *s) {
    struct script *oldest = s->oldest;
    unlink_script(s, oldest);
    s->count--;
    set_bytes(s, s->bytes - oldest->body.len);
    table_remove(&s->texts, oldest->hash, oldest, &s->account);
    script_drop(oldest);
}

static void drop_all(struct scripts *s) {
    while (s->oldest) drop_oldest(s);
    table_fini(&s->texts, &s->account);
}

int64_t scripts_slow_since(struct scripts *s, bool *is_function) {
    int64_t since_us = 0;
    pthread_mutex_lock(&s->lock);
    for (const struct interpreter *i = s->interpreters; i; i = i->next) {
        if (!i->running.slow || (since_us && i->running.since_us >= since_us)) continue;
        since_us = i->running.since_us;
        *is_function = i->running.is_function;
    }
    pthread_mutex_unlock(&s->lock);
    return since_us;
}

bool scripts_is_too_slow(const struct running *r, const struct host *h, int64_t now_us) {
    return r->slow && now_us - r->since_us >= options_busy_us(h->config);
}

/* A script that has written must not end in the middle, so it is not killed. Of several slow scripts, all others are. */
enum kill_result scripts_kill(struct scripts *s, bool is_function) {
    int64_t now_us = s->host->node->clock.now(s->host->node->clock.self).mono_us;
    pthread_mutex_lock(&s->lock);
    enum kill_result best = s->decided ? scripts_kill(s->decided, is_function) : KILL_NOT_BUSY;
    for (struct interpreter *i = s->interpreters; i; i = i->next) {
        struct running *r = &i->running;
        if (!scripts_is_too_slow(r, s->host, now_us)) continue;
        enum kill_result result = atomic_load(&r->has_written) ? KILL_UNKILLABLE : r->is_function != is_function ? KILL_OTHER_KIND : KILL_DONE;
        if (result == KILL_DONE) atomic_store(&r->killed, true);
        if (result > best) best = result;
    }
    pthread_mutex_unlock(&s->lock);
    return best;
}

bool scripts_is_quick(const struct scripts *s, uint64_t hash) {
    return atomic_load_explicit(&s->quick[hash % SCRIPTS_QUICK_SLOTS], memory_order_relaxed) == hash;
}

void scripts_set_quick(struct scripts *s, uint64_t hash, bool quick) {
    if (scripts_is_quick(s, hash) != quick) atomic_store_explicit(&s->quick[hash % SCRIPTS_QUICK_SLOTS], quick ? hash : 0, memory_order_relaxed);
}

void scripts_free(struct scripts *s) {
    if (s->host->front) set_decided(s->host->front->scripts, NULL);
    for (struct interpreter *next; s->spare; s->spare = next) {
        next = s->spare->next_spare;
        interpreter_free(s, s->spare);
    }
    assert(!s->interpreters);
    drop_all(s);
    pthread_mutex_destroy(&s->lock);
    mem_free(s);
}

void scripts_heard(struct scripts *s, uint64_t flushes_hash) {
    pthread_mutex_lock(&s->lock);
    if (s->heard && s->heard != flushes_hash) {
        drop_all(s);
        atomic_fetch_add(&s->flushes, 1);
    }
    s->heard = flushes_hash;
    pthread_mutex_unlock(&s->lock);
}

/* A text that is found counts as used. */
static struct script *find(struct scripts *s, struct bytes sha) {
    struct script *found = sha.len == SHA_BYTES ? table_find(&s->texts, hash_of(sha), has_sha, &sha) : NULL;
    if (!found) return NULL;
    unlink_script(s, found);
    link_newest(s, found);
    return found;
}

static void insert(struct scripts *s, struct script *script) {
    size_t len = script->body.len;
    if (are_too_long(s, len)) return;
    while (s->count == SCRIPTS_MAX || (s->count && are_too_long(s, s->bytes + len))) drop_oldest(s);
    set_bytes(s, s->bytes + len);
    link_newest(s, script_keep(script));
    s->count++;
    s->added++;
    table_insert(&s->texts, script->hash, script, &s->account);
}

struct script *scripts_find(struct scripts *s, struct bytes sha) {
    pthread_mutex_lock(&s->lock);
    struct script *found = script_keep(find(s, sha));
    pthread_mutex_unlock(&s->lock);
    return found;
}

struct script *scripts_add(struct scripts *s, struct bytes body) {
    struct script *script = script_new(body);
    pthread_mutex_lock(&s->lock);
    struct script *there = script_keep(find(s, bytes_str(script->sha)));
    if (!there) insert(s, script);
    pthread_mutex_unlock(&s->lock);
    if (there) script_drop(script);
    return there ? there : script;
}

size_t scripts_count(struct scripts *s) {
    pthread_mutex_lock(&s->lock);
    size_t count = s->count;
    pthread_mutex_unlock(&s->lock);
    return count;
}

/* ------------------------------------------------------------- interpreters */

struct interpreter *interpreter_new(struct scripts *s) {
    struct interpreter *i = mem_zero(1, sizeof *i);
    i->all = s;
    pthread_mutex_lock(&s->lock);
    i->next = s->interpreters;
    s->interpreters = i;
    pthread_mutex_unlock(&s->lock);
    return i;
}

void interpreter_clear(struct interpreter *i) {
    size_t at = 0;
    for (struct compiled *c; (c = table_next(&i->by_sha, &at));) {
        vm_forget(i->scripts, c->function);
        script_drop(c->script);
        mem_free(c);
    }
    i->bytes = 0;
    table_fini(&i->by_sha, &i->account);
    table_fini(&i->by_body, &i->account);
}

void interpreter_free(struct scripts *s, struct interpreter *i) {
    pthread_mutex_lock(&s->lock);
    struct interpreter **at = &s->interpreters;
    while (*at != i) at = &(*at)->next;
    *at = i->next;
    pthread_mutex_unlock(&s->lock);
    interpreter_clear(i);
    vm_free(i->scripts);
    if (i->copies) node_free(i->copies);
    libraries_free(i->libraries);
    if (i->packed_libraries) script_drop(i->packed_libraries);
    mem_free(i);
}

struct interpreter *interpreter_borrow(struct scripts *s) {
    pthread_mutex_lock(&s->lock);
    struct interpreter *i = s->spare;
    if (i) s->spare = i->next_spare;
    pthread_mutex_unlock(&s->lock);
    return i ? i : interpreter_new(s);
}

void interpreter_give_back(struct scripts *s, struct interpreter *i) {
    pthread_mutex_lock(&s->lock);
    i->next_spare = s->spare;
    s->spare = i;
    pthread_mutex_unlock(&s->lock);
}

struct counts *interpreter_counts(struct interpreter *i, struct host *h) {
    if (!i->counts) i->counts = counts_new(h);
    return i->counts;
}

static bool has_body(void *item, const void *body) { return bytes_equal(((struct compiled *)item)->script->body, *(const struct bytes *)body); }
static bool compiled_has_sha(void *item, const void *sha) { return has_sha(((struct compiled *)item)->script, sha); }

struct compiled *interpreter_find_body(struct interpreter *i, struct bytes body) {
    return i->by_body.count ? table_find(&i->by_body, hash_content(body, 0), has_body, &body) : NULL;
}

struct compiled *interpreter_find_sha(struct interpreter *i, struct bytes sha) {
    return sha.len == SHA_BYTES ? table_find(&i->by_sha, hash_of(sha), compiled_has_sha, &sha) : NULL;
}

void interpreter_touch(struct scripts *s, const struct interpreter *i, struct compiled *c) {
    if (c->touched == atomic_load(&s->added)) return;
    pthread_mutex_lock(&s->lock);
    if (i->flushes == atomic_load(&s->flushes) && !find(s, bytes_str(c->script->sha))) insert(s, c->script);
    c->touched = atomic_load(&s->added);
    pthread_mutex_unlock(&s->lock);
}

struct compiled *interpreter_add(struct interpreter *i, const struct compiled *c) {
    struct compiled *added = mem_alloc(sizeof *added);
    if (i->by_sha.count >= 2 * SCRIPTS_MAX || are_too_long(i->all, i->bytes) || vm_is_half_full(i->scripts)) interpreter_clear(i);
    i->bytes += c->script->body.len;
    *added = *c;
    added->body_hash = hash_content(c->script->body, 0);
    table_insert(&i->by_sha, c->script->hash, added, &i->account);
    table_insert(&i->by_body, added->body_hash, added, &i->account);
    return added;
}
