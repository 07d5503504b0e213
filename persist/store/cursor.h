/* A cursor for paginated listings.
 *
 *     do { store_cursor_ask(&cursor, &request); ... submit, poll ...; store_cursor_advance(&cursor, &request); ... use the entries ... }
 *     while (request.result == STORE_DONE && request.more);
 *
 * A page may be empty although more follow: S3 counts delete markers towards the size of a page. Only the store's token then
 * tells where to go on. */
#ifndef ANNEAL_PERSIST_STORE_CURSOR_H
#define ANNEAL_PERSIST_STORE_CURSOR_H

#include "persist/store/store.h"

#define STORE_EMPTY_PAGES_MAX 100000 /* consecutive empty pages; at AWS these are 100 million delete markers */

/* Starts as {0}. */
struct store_cursor {
    struct buf after, token;
    struct buf earlier_token; /* from an earlier empty page, to detect a cycle */
    uint32_t empty_pages;
};

/* Sets `after` and `token` of the request. They point into the cursor. */
void store_cursor_ask(const struct store_cursor *cursor, struct store_request *request);
/* Advances past the page that the request got. If the list makes no progress, the request's result becomes MALFORMED. The cursor does
 * not move after a failure. The request may then be repeated, also without its token. */
void store_cursor_advance(struct store_cursor *cursor, struct store_request *request);
void store_cursor_fini(struct store_cursor *cursor); /* leaves the cursor {0} */

#endif
