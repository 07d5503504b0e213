/* OpenSSL allocates a buffer of about 17 kB for each read and each write, so that an idle connection has none. The allocator's thread
 * caches do not take that size. So each thread that serves clients keeps one such buffer here. */
#include "net/frontend/tls/tls.h"

#include <malloc.h>
#include <openssl/crypto.h>
#include <stdlib.h>

#include "core/lanes.h"
#include "net/frontend/server/server.h"

#define RECORD_BYTES (16U << 10)
#define BUFFER_BYTES (20U << 10)

/* Indexed by lane rather than thread-local: a thread that stands in during a slow script exits again, and would leak its buffer. */
static struct { _Alignas(LINE_BYTES) void *_Atomic buffer; } spares[SERVER_THREADS_MAX];

static void *swap_spare(void *buffer) { return atomic_exchange(&spares[lane_of_thread % SERVER_THREADS_MAX].buffer, buffer); }

static void *allocate(size_t size, const char *file, int line) {
    (void)file, (void)line;
    if (!lane_of_thread || size <= RECORD_BYTES || size > BUFFER_BYTES) return malloc(size);
    void *spare = swap_spare(NULL);
    return spare ? spare : malloc(BUFFER_BYTES);
}

static void release(void *old, const char *file, int line) {
    size_t size = old && lane_of_thread ? malloc_usable_size(old) : 0;
    (void)file, (void)line;
    free(size >= BUFFER_BYTES && size < BUFFER_BYTES + LINE_BYTES ? swap_spare(old) : old);
}

void tls_reuse_buffers(void) { CRYPTO_set_mem_functions(allocate, NULL, release); }
