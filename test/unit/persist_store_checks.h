/* Checks that a store leaves nothing behind between tidy_begin and tidy_end: no memory, no open file, and no secret in memory that it has freed.
 * Define _GNU_SOURCE, and include cmocka.h first. */
#ifndef ANNEAL_TEST_PERSIST_STORE_CHECKS_H
#define ANNEAL_TEST_PERSIST_STORE_CHECKS_H

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "persist/store/open.h"
#include "test/unit/counted_memory.h"
#include "test/unit/open_files.h"

#define TIDY_SECRET "a/secret+key"

static _Atomic int tidy_secrets, tidy_files;

static void look_for_secret(const void *block, size_t size) { tidy_secrets += memmem(block, size, TIDY_SECRET, strlen(TIDY_SECRET)) != NULL; }

static void tidy_begin(void) {
    tidy_secrets = 0;
    tidy_files = open_files();
    count_memory();
    heap.before_free = look_for_secret;
}

static void tidy_end(void) {
    assert_no_leak();
    assert_int_equal(tidy_secrets, 0);
    assert_int_equal(open_files(), tidy_files);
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
