#include "core/heap.h"

#include <stdio.h>
#include <string.h>

/* A weak symbol, since builds with sanitizers have other allocators. */
int mallctl(const char *name, void *old, size_t *old_len, void *fresh, size_t fresh_len) __attribute__((weak));
int mallctlnametomib(const char *name, size_t *mib, size_t *len) __attribute__((weak));
int mallctlbymib(const size_t *mib, size_t len, void *old, size_t *old_len, void *fresh, size_t fresh_len) __attribute__((weak));
void *mallocx(size_t size, int flags) __attribute__((weak));
void sdallocx(void *old, size_t size, int flags) __attribute__((weak));
#define NO_THREAD_CACHE (1 << 8) /* MALLOCX_TCACHE_NONE: the cache would return the pieces just freed */

#define BINS_MAX 64U

/* A mallctl name as a MIB. */
struct control {
    size_t mib[8], len;
};

static struct {
    struct control query, allocated, active, resident, dirty;
    size_t page_bytes;
    unsigned bin_count;
    struct bin {
        size_t piece_bytes, slab_bytes;
        struct control pieces, slabs;
    } bins[BINS_MAX];
} known;

static bool find(const char *name, struct control *out) {
    out->len = sizeof out->mib / sizeof *out->mib;
    return mallctlnametomib(name, out->mib, &out->len) == 0;
}

static size_t value_of(const struct control *c) {
    size_t value = 0, len = sizeof value;
    return mallctlbymib(c->mib, c->len, &value, &len, NULL, 0) == 0 ? value : 0;
}

static bool find_of_bin(const char *prefix, unsigned bin, const char *field, struct control *out) {
    char name[64];
    snprintf(name, sizeof name, "%s.%u.%s", prefix, bin, field);
    return find(name, out);
}

/* Arena index 4096 selects all arenas. */
static bool find_bin(unsigned index, struct bin *out) {
    struct control piece, slab;
    if (!find_of_bin("arenas.bin", index, "size", &piece) || !find_of_bin("arenas.bin", index, "slab_size", &slab)) return false;
    out->piece_bytes = value_of(&piece);
    out->slab_bytes = value_of(&slab);
    return find_of_bin("stats.arenas.4096.bins", index, "curregs", &out->pieces) &&
           find_of_bin("stats.arenas.4096.bins", index, "curslabs", &out->slabs);
}

bool heap_init(void) {
    if (!mallctl || mallctl("arenas.nbins", &known.bin_count, &(size_t){sizeof known.bin_count}, NULL, 0) != 0) return false;
    if (known.bin_count > BINS_MAX || mallctl("arenas.page", &known.page_bytes, &(size_t){sizeof(size_t)}, NULL, 0) != 0) return false;
    for (unsigned i = 0; i < known.bin_count; i++)
        if (!find_bin(i, &known.bins[i])) return false;
    return find("experimental.utilization.query", &known.query) && find("stats.allocated", &known.allocated) &&
           find("stats.active", &known.active) && find("stats.resident", &known.resident) &&
           find("stats.arenas.4096.pdirty", &known.dirty) && heap_thread_bytes();
}

struct heap_usage heap_usage(void) {
    mallctl("epoch", NULL, NULL, &(uint64_t){1}, sizeof(uint64_t));
    struct heap_usage u = {.allocated = value_of(&known.allocated),
                           .active = value_of(&known.active),
                           .resident = value_of(&known.resident),
                           .dirty = value_of(&known.dirty) * known.page_bytes};
    for (const struct bin *bin = known.bins; bin < known.bins + known.bin_count; bin++) {
        size_t all = value_of(&bin->slabs) * bin->slab_bytes, used = value_of(&bin->pieces) * bin->piece_bytes;
        u.holes += all > used ? all - used : 0; /* another thread may refresh the statistics in between */
    }
    return u;
}

const volatile uint64_t *heap_thread_bytes(void) {
    uint64_t *bytes = NULL;
    mallctl("thread.allocatedp", &bytes, &(size_t){sizeof bytes}, NULL, 0);
    return bytes;
}

/* The answer of experimental.utilization.query. A large allocation is a slab with one piece. */
struct slab {
    uintptr_t filling; /* the slab from which the next piece of this size comes */
    size_t free, pieces, bytes;
    size_t bin_free, bin_pieces; /* totals over all slabs of this size class */
};

static bool is_worth_leaving(const struct slab *s, const void *piece) {
    if (s->bin_free < s->pieces || (uintptr_t)piece - s->filling < s->bytes) return false;
    return s->free * s->bin_pieces * 8 >= s->bin_free * s->pieces * 7; /* a margin, for slabs that are all about as full */
}

void *heap_move(void *piece, size_t *bytes) {
    struct slab slab;
    *bytes = 0;
    if (mallctlbymib(known.query.mib, known.query.len, &slab, &(size_t){sizeof slab}, &piece, sizeof piece) != 0 || !slab.pieces)
        return piece;
    *bytes = slab.bytes / slab.pieces;
    void *fresh = is_worth_leaving(&slab, piece) ? mallocx(*bytes, NO_THREAD_CACHE) : NULL;
    if (!fresh) return piece;
    memcpy(fresh, piece, *bytes);
    sdallocx(piece, *bytes, NO_THREAD_CACHE);
    return fresh;
}
