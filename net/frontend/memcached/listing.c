#include "net/frontend/memcached/listing.h"

#include <ctype.h>

#include "net/frontend/server/request.h"

#define PAGE_KEYS "256"

struct listing {
    struct session *session;
    bool is_cachedump;
    uint64_t left;       /* so many more items are wanted; 0 also after the last page */
    struct buf page;     /* the last reply to SCAN; empty while the next is awaited */
    struct bytes unread; /* the keys of the page whose commands have not run */
    struct buf cursor, replies;
    bool has_scanned, has_asked_expiry;
};

struct listing *listing_new(struct session *s, const struct line *l) {
    struct listing *listing = mem_alloc(sizeof *listing);
    *listing = (struct listing){.session = s, .is_cachedump = l->command == MC_STATS, .left = l->listed_max};
    buf_put_byte(&listing->cursor, '0');
    return listing;
}

void listing_free(struct listing *listing) {
    if (!listing) return;
    buf_fini(&listing->page);
    buf_fini(&listing->cursor);
    buf_fini(&listing->replies);
    mem_free(listing);
}

struct buf *listing_replies(struct listing *listing) {
    return &listing->replies;
}

static void run(struct listing *listing, struct turn *turn, const struct bytes *argv, size_t argc) {
    listing->session->reply_number++;
    request_run(turn, &(struct call){.command = command_named(argv[0]), .argv = argv, .argc = argc});
}

/* Returns true once all replies for the page, or to SCAN, are there. */
static bool run_commands(struct listing *listing) {
    struct turn turn;
    turn_begin(&turn, listing->session, &listing->replies);
    if (!listing->has_scanned && turn_goes_on(&turn)) {
        const struct bytes scan[] = {bytes_str("scan"),    buf_bytes(&listing->cursor), bytes_str("count"),
                                     bytes_str(PAGE_KEYS), bytes_str("type"),           bytes_str("string")};
        run(listing, &turn, scan, sizeof scan / sizeof *scan);
        listing->has_scanned = true;
    }
    while (listing->unread.len && turn_goes_on(&turn)) {
        struct bytes rest = listing->unread, key = reply_take_text(&rest);
        run(listing, &turn, (struct bytes[]){bytes_str(listing->has_asked_expiry ? "strlen" : "expiretime"), key}, 2);
        if (listing->has_asked_expiry) listing->unread = rest;
        listing->has_asked_expiry = !listing->has_asked_expiry;
    }
    turn_end(&turn);
    return listing->has_scanned && !listing->unread.len && !listing->session->wait.parked;
}

/* Returns the keys of a reply to SCAN, and sets the cursor. */
static struct bytes open_page(struct listing *listing) {
    struct bytes rest = buf_bytes(&listing->page);
    reply_take_line(&rest);
    buf_set(&listing->cursor, reply_take_text(&rest));
    reply_take_line(&rest);
    return rest;
}

/* Redis clients can make keys that a line of memcached cannot name. */
static bool is_item_key(struct bytes key) {
    for (size_t i = 0; i < key.len; i++)
        if (key.data[i] <= ' ') return false;
    return key.len && key.len <= MEMCACHED_KEY_BYTES_MAX;
}

static void put_item(const struct listing *listing, struct bytes key, long long expiry, long long size, struct buf *out) {
    if (listing->is_cachedump) {
        buf_printf(out, "ITEM %.*s [%lld b; %lld s]\r\n", (int)key.len, (const char *)key.data, size, expiry < 0 ? 0 : expiry);
        return;
    }
    buf_put_str(out, "key=");
    for (const uint8_t *c = key.data; c < key.data + key.len; c++) buf_printf(out, isalnum(*c) || strchr("-._~", *c) ? "%c" : "%%%02X", *c);
    buf_printf(out, " exp=%lld cls=1 size=%lld\n", expiry, size);
}

/* Passes on the first reply if it lacks this type. It is then an error, in memcached's words already. */
static bool has_failed(struct bytes replies, uint8_t type, struct buf *out) {
    struct bytes rest = replies;
    if (replies.len && replies.data[0] == type) return false;
    reply_take_line(&rest);
    buf_put(out, replies.data, replies.len - rest.len);
    return true;
}

/* False after an error. */
static bool put_page(struct listing *listing, struct buf *out) {
    struct bytes replies = buf_bytes(&listing->replies);
    for (struct bytes keys = open_page(listing); keys.len && listing->left;) {
        struct bytes key = reply_take_text(&keys);
        int64_t facts[2];
        for (size_t i = 0; i < 2; i++) {
            if (has_failed(replies, ':', out)) return false;
            facts[i] = reply_take_line(&replies);
        }
        if (facts[0] == -2 || !is_item_key(key)) continue;
        put_item(listing, key, facts[0], facts[1], out);
        listing->left--;
    }
    return true;
}

bool listing_step(struct listing *listing, struct buf *out) {
    if (!listing->left) return memcached_line(out, "END"), true;
    if (!run_commands(listing)) return false;
    if (!listing->page.len) {
        if (has_failed(buf_bytes(&listing->replies), '*', out)) return true;
        buf_set(&listing->page, buf_bytes(&listing->replies));
        listing->unread = open_page(listing);
        listing->replies.len = 0;
        return false;
    }
    if (!put_page(listing, out)) return true;
    listing->page.len = listing->replies.len = 0;
    listing->has_scanned = false;
    if (bytes_equal(buf_bytes(&listing->cursor), bytes_str("0"))) listing->left = 0;
    return false;
}
