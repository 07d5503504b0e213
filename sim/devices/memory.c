#include "sim/devices/memory.h"

#include <assert.h>
#include <malloc.h>
#include <setjmp.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/mem.h"

struct memory {
    uint64_t pieces; /* allocations that are not freed yet */
    uint64_t left;   /* allocations until one is refused; 0: none will be */
    bool spared;     /* `left` does not count down */
    bool running;    /* code of the process runs, and can be ended by a jump to `end` */
    jmp_buf end;
};

static struct memory *current; /* the owner of new allocations; NULL: the simulator */
static uint32_t processes;

/* ----------------------------------------------------- owners of allocations
 * A hash table by address, with linear probing. Addresses differ from run to run, and so does the order in the table. The simulation must
 * not depend on that order. */

struct piece {
    void *at; /* NULL: free */
    struct memory *owner;
};
static struct {
    struct piece *places;
    size_t count, cap; /* cap: a power of two */
} table;

static void *must(void *got) {
    if (got) return got;
    fprintf(stderr, "the simulator itself has run out of memory\n");
    abort();
}

/* The allocations of one process at its snapshot, sorted by address. They keep their addresses, so they are not really freed. */
static struct {
    struct saved {
        void *at, *copy;
    } *pieces;
    size_t count;
} snapshot;

static int by_address(const void *a, const void *b) {
    uintptr_t x = (uintptr_t)((const struct saved *)a)->at, y = (uintptr_t)((const struct saved *)b)->at;
    return (x > y) - (x < y);
}

static bool is_saved(void *at) {
    return snapshot.count && bsearch(&(struct saved){at, NULL}, snapshot.pieces, snapshot.count, sizeof *snapshot.pieces, by_address);
}

static void let_go(void *at) {
    if (!is_saved(at)) free(at);
}

static size_t place_of(const void *at) { return (size_t)((uintptr_t)at * UINT64_C(0x9e3779b97f4a7c15) >> 24) & (table.cap - 1); }

static void put(void *at, struct memory *owner) {
    size_t i = place_of(at);
    while (table.places[i].at) i = (i + 1) & (table.cap - 1);
    table.places[i] = (struct piece){at, owner};
    table.count++;
}

/* Moves all entries to a new table of size `cap`. Frees the memory of `without` instead. */
static void rebuild(size_t cap, const struct memory *without) {
    struct piece *old = table.places;
    size_t old_cap = table.cap;
    table.places = must(calloc(cap, sizeof *table.places));
    table.cap = cap;
    table.count = 0;
    for (size_t i = 0; i < old_cap; i++) {
        if (!old[i].at) continue;
        if (old[i].owner == without) let_go(old[i].at);
        else put(old[i].at, old[i].owner);
    }
    free(old);
}

static void own(void *at, struct memory *owner) {
    if (!owner) return;
    if (2 * (table.count + 1) > table.cap) rebuild(table.cap ? 2 * table.cap : 1024, NULL);
    put(at, owner);
    owner->pieces++;
}

/* Fills a place that became free: moves later entries up, but none to before the place where its search begins. */
static void close_gap(size_t gap) {
    for (size_t i = (gap + 1) & (table.cap - 1); table.places[i].at; i = (i + 1) & (table.cap - 1)) {
        size_t wants = place_of(table.places[i].at);
        if (((i - wants) & (table.cap - 1)) < ((i - gap) & (table.cap - 1))) continue;
        table.places[gap] = table.places[i];
        gap = i;
    }
    table.places[gap] = (struct piece){0};
}

/* Removes an allocation from the table. Returns its owner; NULL: the simulator. */
static struct memory *disown(const void *at) {
    if (!table.cap) return NULL;
    size_t i = place_of(at);
    while (table.places[i].at != at)
        if (!table.places[i].at) return NULL;
        else i = (i + 1) & (table.cap - 1);
    struct memory *owner = table.places[i].owner;
    close_gap(i);
    table.count--;
    owner->pieces--;
    return owner;
}

/* ---------------------------------------------------------- in place of libc */

static bool is_refused(struct memory *m) { return m->running && !m->spared && m->left && --m->left == 0; }

_Noreturn void memory_end(void) {
    assert(current);
    assert(current->running);
    longjmp(current->end, 1);
}

static void *resize(void *old, size_t size) {
    if (current && is_refused(current)) memory_end();
    struct memory *owner = old ? disown(old) : current;
    size_t kept = is_saved(old) ? malloc_usable_size(old) : 0;
    void *piece = kept ? memcpy(must(malloc(size)), old, kept < size ? kept : size) : must(realloc(old, size));
    own(piece, owner);
    return piece;
}

static void release(void *old) {
    if (old) disown(old);
    let_go(old);
}

void *memory_move(void *unused, void *piece) {
    size_t size = malloc_usable_size(piece);
    void *fresh = memcpy(must(malloc(size)), piece, size);
    (void)unused;
    own(fresh, disown(piece));
    explicit_bzero(piece, size);
    let_go(piece);
    return fresh;
}

struct memory *memory_new(void) {
    static const struct mem_port port = {resize, release};
    if (!processes++) mem_use(&port);
    return must(calloc(1, sizeof(struct memory)));
}

void memory_free(struct memory *m) {
    assert(m->pieces == 0);
    free(m);
    if (--processes) return;
    assert(table.count == 0);
    free(table.places);
    table.places = NULL;
    table.cap = 0;
    mem_use(NULL);
}

/* ----------------------------------------------------------------- processes */

static void leave(struct memory *m) {
    m->running = false;
    current = NULL;
}

bool memory_run(struct memory *m, void (*code)(void *arg), void *arg) {
    assert(!current);
    if (!m) {
        code(arg);
        return true;
    }
    if (setjmp(m->end) != 0) {
        leave(m);
        return false;
    }
    m->running = true;
    current = m;
    code(arg);
    assert(current == m);
    leave(m);
    return true;
}

struct memory *memory_switch(struct memory *m) {
    struct memory *was = current;
    current = m;
    return was;
}

void memory_arm(struct memory *m, uint64_t allocations) { m->left = allocations; }
void memory_spare(struct memory *m, bool spared) { m->spared = spared; }
uint64_t memory_pieces(const struct memory *m) { return m->pieces; }

uint64_t memory_bytes(const struct memory *m) {
    uint64_t bytes = 0;
    for (size_t i = 0; i < table.cap; i++)
        if (table.places[i].owner == m) bytes += malloc_usable_size(table.places[i].at);
    return bytes;
}

void memory_give_back(struct memory *m) {
    assert(!current);
    if (m->pieces) rebuild(table.cap, m);
    m->pieces = 0;
    m->left = 0;
}

void memory_save(const struct memory *m) {
    assert(!snapshot.count);
    snapshot.pieces = must(calloc(m->pieces, sizeof *snapshot.pieces));
    for (size_t i = 0; i < table.cap; i++) {
        void *at = table.places[i].at;
        if (!at || table.places[i].owner != m) continue;
        snapshot.pieces[snapshot.count++] = (struct saved){at, memcpy(must(malloc(malloc_usable_size(at))), at, malloc_usable_size(at))};
    }
    qsort(snapshot.pieces, snapshot.count, sizeof *snapshot.pieces, by_address);
}

void memory_revert(struct memory *m) {
    memory_give_back(m);
    for (struct saved *s = snapshot.pieces; s < snapshot.pieces + snapshot.count; s++) {
        own(memcpy(s->at, s->copy, malloc_usable_size(s->at)), m);
        free(s->copy);
    }
    free(snapshot.pieces);
    snapshot.count = 0;
}
