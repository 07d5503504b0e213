#include "persist/store/cursor.h"

void store_cursor_ask(const struct store_cursor *cursor, struct store_request *request) {
    request->after = buf_bytes(&cursor->after);
    request->token = buf_bytes(&cursor->token);
}

/* Brent's method finds a cycle of any length with one saved token: that of empty page 1, 2, 4, 8 ... NULL: the list may go on. */
static const char *count_empty_page(struct store_cursor *c, const struct store_request *r) {
    if (c->empty_pages && bytes_equal(r->next_token, buf_bytes(&c->earlier_token))) return "the store repeats its continuation token";
    if (++c->empty_pages > STORE_EMPTY_PAGES_MAX) return "the store sends only empty pages; let a lifecycle rule remove delete markers";
    if ((c->empty_pages & (c->empty_pages - 1)) == 0) buf_set(&c->earlier_token, r->next_token);
    return NULL;
}

void store_cursor_advance(struct store_cursor *cursor, struct store_request *request) {
    if (request->result != STORE_DONE || !request->more) return;
    if (request->count > 0 || request->token.len == 0) cursor->empty_pages = 0;
    const char *stuck = request->count == 0 ? count_empty_page(cursor, request) : NULL;
    if (stuck) {
        store_page_clear(request);
        return store_answer(request, STORE_MALFORMED, "the list makes no progress: %s", stuck);
    }
    if (request->count > 0) buf_set(&cursor->after, request->entries[request->count - 1].key);
    buf_set(&cursor->token, request->next_token);
    store_cursor_ask(cursor, request); /* the buffers may have moved */
}

void store_cursor_fini(struct store_cursor *cursor) {
    buf_fini(&cursor->after);
    buf_fini(&cursor->token);
    buf_fini(&cursor->earlier_token);
    cursor->empty_pages = 0;
}
