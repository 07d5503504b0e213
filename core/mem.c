#include "core/mem.h"

#include <assert.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/locks.h"

static const struct mem_port *port; /* NULL: libc's */

void mem_use(const struct mem_port *other) { port = other; }

static void *must(void *got, size_t size) {
    if (got) return got;
    fprintf(stderr, "anneal: out of memory: %zu bytes were refused\n", size);
    abort();
}

/* False in the server, where this costs one branch that is never taken. */
static bool is_replaced(void) { return __builtin_expect(port != NULL, false) != 0; }

void *mem_alloc(size_t size) {
    if (is_replaced()) return port->resize(NULL, size ? size : 1);
    return must(malloc(size ? size : 1), size);
}

void *mem_zero(size_t count, size_t size) {
    if (!count) count = 1;
    if (!size) size = 1;
    if (is_replaced()) return memset(port->resize(NULL, count * size), 0, count * size);
    return must(calloc(count, size), count * size);
}

/* jemalloc takes its slow path for NULL, here and in free. */
void *mem_realloc(void *old, size_t size) {
    if (!old) return mem_alloc(size);
    if (is_replaced()) return port->resize(old, size ? size : 1);
    return must(realloc(old, size ? size : 1), size);
}

void dallocx(void *old, int flags) __attribute__((weak)); /* jemalloc's */
#define PAST_THE_THREADS_CACHE (1 << 8)                   /* its MALLOCX_TCACHE_NONE */
static _Thread_local bool compacts;

void mem_free(void *old) {
    if (!old) return;
    if (is_replaced()) port->free(old);
    else if (__builtin_expect(compacts, false)) dallocx(old, PAST_THE_THREADS_CACHE);
    else free(old);
}

void mem_compact(bool on) { compacts = on && dallocx; }

/* jemalloc's; builds with sanitizers have other allocators */
int mallctl(const char *name, void *old, size_t *old_len, void *fresh, size_t fresh_len) __attribute__((weak));

/* jemalloc reads its options here. With its own ones, the tables that a growing node has left behind make the process a quarter larger.
 * It would also spread dozens of idle threads over four arenas for each core, and each arena has tables and holes of its own. */
__attribute__((used)) const char *malloc_conf = "dirty_decay_ms:1000,tcache_max:4096,narenas:1";

void mem_tick(void) {
    if (mallctl) mallctl("arena.4096.decay", NULL, NULL, NULL, 0);
}

#define OWN_ARENAS 256U
static atomic_bool is_arena_shared;

void mem_share_arena(void) {
    static _Thread_local bool shares;
    unsigned first = 0;
    if (shares) return;
    if (mallctl) mallctl("thread.arena", NULL, NULL, &first, sizeof first);
    is_arena_shared = shares = true;
}

STATIC_LOCK(arenas_lock, LOCK_ARENAS)

void mem_own_arena(unsigned number) {
    static unsigned arenas[OWN_ARENAS];
    unsigned *arena = &arenas[number % OWN_ARENAS];
    if (!mallctl || is_arena_shared) return;
    pthread_mutex_lock(&arenas_lock);
    if (!*arena) mallctl("arenas.create", arena, &(size_t){sizeof *arena}, NULL, 0);
    mallctl("thread.arena", NULL, NULL, arena, sizeof *arena);
    pthread_mutex_unlock(&arenas_lock);
}

void mem_drop_thread_cache(void) {
    if (mallctl) mallctl("thread.tcache.enabled", NULL, NULL, &(bool){false}, sizeof(bool));
}

void malloc_stats_print(void (*put)(void *arg, const char *text), void *arg, const char *options) __attribute__((weak));

void mem_describe(void (*put)(void *arg, const char *text), void *arg) {
    if (malloc_stats_print)
        malloc_stats_print(put, arg, NULL);
    else
        put(arg, "Stats not supported for the current allocator");
}

void mem_purge(void) {
    if (mallctl) mallctl("arena.4096.purge", NULL, NULL, NULL, 0); /* 4096: all arenas */
}

/* An allocation gets all bytes of its size class, so it can grow without a call to realloc. AddressSanitizer must see the exact size. */
#ifdef __SANITIZE_ADDRESS__
static size_t room_for(size_t size) { return size; }
#else
static size_t room_for(size_t size) { return mem_usable(size); }
#endif

void *mem_take(struct mem_account *account, size_t size) {
    account->bytes += size;
    account->held += mem_held(size);
    account->pieces++;
    /* An aligned allocation leaves its extra page untouched. jemalloc 5.3.0 cannot be told to omit that page. */
    if (size > MEM_SMALL_MAX && mallctl && !is_replaced()) return must(aligned_alloc(MEM_PAGE, room_for(size)), size);
    return mem_alloc(room_for(size));
}

bool mem_resize(struct mem_account *account, size_t was, size_t size) {
    if (room_for(was) != room_for(size)) return false;
    account->bytes += size - was;
    return true;
}

void *mem_retake(struct mem_account *account, void *old, size_t was, size_t size) {
    assert(account->bytes >= was || !old);
    if (old && mem_resize(account, was, size)) return old;
    account->bytes += size - (old ? was : 0);
    account->held += mem_held(size) - (old ? mem_held(was) : 0);
    account->pieces += old == NULL;
    return mem_realloc(old, room_for(size));
}

void mem_give(struct mem_account *account, void *old, size_t size) {
    if (!old) return;
    assert(account->bytes >= size);
    assert(account->pieces > 0);
    account->bytes -= size;
    account->held -= mem_held(size);
    account->pieces--;
    mem_free(old);
}

void mem_tell(struct mem_total *total, uint64_t was, uint64_t now) {
    uint64_t bytes = atomic_fetch_add_explicit(&total->bytes, now - was, memory_order_relaxed) + now - was;
    uint64_t most = atomic_load_explicit(&total->most, memory_order_relaxed);
    while (now > was && bytes > most && !atomic_compare_exchange_weak_explicit(&total->most, &most, bytes, memory_order_relaxed, memory_order_relaxed)) {}
}
