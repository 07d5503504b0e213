/* Checks that a store leaves nothing behind between tidy_begin and tidy_end: no memory, no open file, and no secret in memory that it has freed.
 * New memory is not zero meanwhile. Define _GNU_SOURCE, and include cmocka.h first. */
#ifndef ANNEAL_TEST_PERSIST_TIDY_H
#define ANNEAL_TEST_PERSIST_TIDY_H

#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "core/mem.h"
#include "persist/store/open.h"

#define TIDY_SECRET "a/secret+key"

static _Atomic int tidy_pieces, tidy_secrets, tidy_files;

static void tidy_free(void *old) {
    if (!old) return;
    tidy_pieces--;
    tidy_secrets += memmem(old, malloc_usable_size(old), TIDY_SECRET, strlen(TIDY_SECRET)) != NULL;
    free(old);
}

static void *tidy_resize(void *old, size_t size) {
    size_t was = old ? malloc_usable_size(old) : 0;
    tidy_pieces += !old;
    char *piece = realloc(old, size);
    for (size_t at = was, end = malloc_usable_size(piece); at < end && at < was + 4096; at++) piece[at] = '#';
    return piece;
}

static int tidy_open_files(void) {
    int count = 0;
    for (int fd = 0; fd < 64; fd++) count += fcntl(fd, F_GETFD) >= 0;
    return count;
}

static void tidy_begin(void) {
    static const struct mem_port port = {tidy_resize, tidy_free};
    tidy_pieces = tidy_secrets = 0;
    tidy_files = tidy_open_files();
    mem_use(&port);
}

static void tidy_end(void) {
    mem_use(NULL);
    assert_int_equal(tidy_pieces, 0);
    assert_int_equal(tidy_secrets, 0);
    assert_int_equal(tidy_open_files(), tidy_files);
}

/* Frees the text. */
static void expect_text(struct buf *text, const char *want) {
    buf_put_byte(text, 0);
    assert_string_equal((char *)text->data, want);
    buf_fini(text);
}

/* No thread can be started while each wants a stack that is larger than the address space. */
static inline enum status open_without_threads(const char *url, const struct store_settings *settings, struct buf *error) {
    pthread_attr_t usual, huge;
    struct store store;
    pthread_getattr_default_np(&usual);
    pthread_attr_init(&huge);
    pthread_attr_setstacksize(&huge, (size_t)1 << 60);
    pthread_setattr_default_np(&huge);
    enum status status = store_open(url, settings, &store, error);
    pthread_setattr_default_np(&usual);
    return status;
}

#endif
