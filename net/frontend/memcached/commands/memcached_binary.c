/* The commands of memcached's binary protocol. They work on the same items as those of the text protocol. */
#include "net/frontend/memcached/commands/memcached_binary.h"

#include "net/engine/permit.h"

/* ----------------------------------------------------------------- packets */

#define KEYED PACKET_NEEDS_KEY
#define STORES (PACKET_NEEDS_KEY | PACKET_MAY_VALUE)

static const struct packet_form forms[] = {
    [0x00] = {"get", MC_BINARY_GET, 0, KEYED},
    [0x01] = {"set", MC_BINARY_SET, 8, STORES},
    [0x02] = {"add", MC_BINARY_ADD, 8, STORES},
    [0x03] = {"replace", MC_BINARY_REPLACE, 8, STORES},
    [0x04] = {"delete", MC_BINARY_DELETE, 0, KEYED},
    [0x05] = {"increment", MC_BINARY_INCR, 20, KEYED},
    [0x06] = {"decrement", MC_BINARY_DECR, 20, KEYED},
    [0x07] = {"quit", MC_BINARY_NOOP, 0, PACKET_QUITS},
    [0x08] = {"flush", MC_BINARY_FLUSH, 4, PACKET_MAY_LACK},
    [0x09] = {"getq", MC_BINARY_GET, 0, KEYED | PACKET_QUIET},
    [0x0a] = {"noop", MC_BINARY_NOOP, 0, 0},
    [0x0b] = {"version", MC_BINARY_VERSION, 0, PACKET_FOR_ANYONE},
    [0x0c] = {"getk", MC_BINARY_GET, 0, KEYED | PACKET_TELLS_KEY},
    [0x0d] = {"getkq", MC_BINARY_GET, 0, KEYED | PACKET_TELLS_KEY | PACKET_QUIET},
    [0x0e] = {"append", MC_BINARY_APPEND, 0, STORES},
    [0x0f] = {"prepend", MC_BINARY_PREPEND, 0, STORES},
    [0x10] = {"stat", MC_BINARY_STATS, 0, PACKET_MAY_KEY},
    [0x11] = {"setq", MC_BINARY_SET, 8, STORES | PACKET_QUIET},
    [0x12] = {"addq", MC_BINARY_ADD, 8, STORES | PACKET_QUIET},
    [0x13] = {"replaceq", MC_BINARY_REPLACE, 8, STORES | PACKET_QUIET},
    [0x14] = {"deleteq", MC_BINARY_DELETE, 0, KEYED | PACKET_QUIET},
    [0x15] = {"incrementq", MC_BINARY_INCR, 20, KEYED | PACKET_QUIET},
    [0x16] = {"decrementq", MC_BINARY_DECR, 20, KEYED | PACKET_QUIET},
    [0x17] = {"quitq", MC_BINARY_NOOP, 0, PACKET_QUITS | PACKET_QUIET},
    [0x18] = {"flushq", MC_BINARY_FLUSH, 4, PACKET_MAY_LACK | PACKET_QUIET},
    [0x19] = {"appendq", MC_BINARY_APPEND, 0, STORES | PACKET_QUIET},
    [0x1a] = {"prependq", MC_BINARY_PREPEND, 0, STORES | PACKET_QUIET},
    [0x1c] = {"touch", MC_BINARY_TOUCH, 4, KEYED},
    [0x1d] = {"gat", MC_BINARY_GAT, 4, KEYED},
    [0x1e] = {"gatq", MC_BINARY_GAT, 4, KEYED | PACKET_QUIET},
    [0x20] = {"sasl_list_mechs", MC_BINARY_MECHANISMS, 0, PACKET_FOR_ANYONE},
    [0x21] = {"sasl_auth", MC_BINARY_LOGIN, 0, STORES | PACKET_FOR_ANYONE},
    [0x22] = {"sasl_step", MC_BINARY_LOGIN, 0, STORES | PACKET_FOR_ANYONE},
    [0x23] = {"gatk", MC_BINARY_GAT, 4, KEYED | PACKET_TELLS_KEY},
    [0x24] = {"gatkq", MC_BINARY_GAT, 4, KEYED | PACKET_TELLS_KEY | PACKET_QUIET},
};

const struct packet_form *packet_form(uint8_t opcode) {
    static const struct packet_form unknown = {.command = MC_COMMANDS};
    return opcode < sizeof forms / sizeof *forms && forms[opcode].name ? &forms[opcode] : &unknown;
}

void packet_put(struct buf *out, uint64_t tag, const struct packet_reply *reply) {
    uint8_t header[PACKET_HEADER_BYTES] = {PACKET_REPLY, (uint8_t)(tag >> 32), [4] = (uint8_t)reply->extras.len};
    put_big_endian(header + 2, reply->key.len, 2);
    put_big_endian(header + 6, reply->status, 2);
    put_big_endian(header + 8, reply->extras.len + reply->key.len + reply->value.len, 4);
    put_big_endian(header + 12, tag, 4);
    put_big_endian(header + 16, reply->cas, 8);
    buf_put(out, header, sizeof header);
    buf_put_bytes(out, reply->extras);
    buf_put_bytes(out, reply->key);
    resp_put(out, reply->value);
}

void packet_put_failure(struct buf *out, uint64_t tag, enum packet_status status) {
    static const char *const texts[PACKET_TRY_AGAIN + 1] = {
        [PACKET_NOT_FOUND] = "Not found",    [PACKET_EXISTS] = "Data exists for key.",
        [PACKET_TOO_LARGE] = "Too large.",   [PACKET_INVALID] = "Invalid arguments",
        [PACKET_NOT_STORED] = "Not stored.", [PACKET_NO_NUMBER] = "Non-numeric server-side value for incr or decr",
        [PACKET_DENIED] = "Auth failure.",   [PACKET_UNKNOWN] = "Unknown command"};
    packet_put(out, tag, &(struct packet_reply){.status = status, .value = bytes_str(texts[status] ? texts[status] : "")});
}

/* ------------------------------------------------------- a call as a packet */

static const uint8_t *header_of(const struct call *call) { return call->argv[PACKET_HEAD].data; }
static const struct packet_form *form_of(const struct call *call) { return packet_form(header_of(call)[1]); }
static bool is_quiet(const struct call *call) { return form_of(call)->traits & PACKET_QUIET; }
static bool has_extras(const struct call *call) { return call->argv[PACKET_HEAD].len > PACKET_HEADER_BYTES; }

static uint64_t extra(const struct call *call, size_t at, unsigned size) {
    return take_big_endian(header_of(call) + PACKET_HEADER_BYTES + at, size);
}

static int64_t time_at(const struct call *call, size_t at) { return item_time(call, (int64_t)extra(call, at, 4)); }
static void reply(const struct call *call, struct packet_reply packet) { packet_put(call->out, packet_tag(header_of(call)), &packet); }
static void fail(const struct call *call, enum packet_status status) { packet_put_failure(call->out, packet_tag(header_of(call)), status); }

static void reply_done(const struct call *call) {
    if (!is_quiet(call)) reply(call, (struct packet_reply){.status = PACKET_OK});
}

/* Clients treat a cas of 0 as a failure, so even an item that expires at once gets a nonzero cas. */
static void reply_written(const struct call *call, struct bytes value) {
    struct cached item;
    if (is_quiet(call)) return;
    item_peek(call, &item);
    reply(call, (struct packet_reply){.cas = item.place.key ? item_cas(&item) : shard_new_version(item.place.shard, call->now_ms),
                                      .value = value});
}

/* ------------------------------------------------------------------- items */

void packet_get(struct call *call) {
    const struct packet_form *form = form_of(call);
    struct packet_reply packet = {.key = form->traits & PACKET_TELLS_KEY ? call->argv[PACKET_KEY] : bytes_str("")};
    struct cached item;
    struct scratch scratch;
    uint8_t flags[4];
    if (has_extras(call) && !item_may_expire(call, time_at(call, 0), ENDS_ANYWAY)) return;
    item_find(call, &item);
    if (has_extras(call)) item_note(call, ITEMS_touch_hits, item_exists(&item));
    if (!item_exists(&item)) {
        packet.status = PACKET_NOT_FOUND;
        if (is_quiet(call)) return;
        if (packet.key.len)
            reply(call, packet);
        else
            fail(call, PACKET_NOT_FOUND);
        return;
    }
    put_big_endian(flags, item.note.flags, sizeof flags);
    packet.extras = bytes_of(flags, sizeof flags);
    packet.cas = item_cas(&item);
    if (form->command != MC_BINARY_TOUCH) packet.value = place_text(&item.place, &scratch);
    reply(call, packet);
    if (has_extras(call)) item_touch(call, &item, time_at(call, 0));
}

/* With a cas, set, add and replace are all the same. `refusal` is the status if the command's own condition fails. */
static void store(struct call *call, enum memcached_command how, enum packet_status refusal) {
    uint64_t cas = packet_cas(header_of(call));
    struct item_store s = {.how = how, .value = call->argv[PACKET_VALUE], .compares = cas != 0, .version = cas};
    if (has_extras(call)) {
        s.how = cas ? MC_SET : how;
        s.flags = (uint32_t)extra(call, 0, 4);
        s.at_ms = time_at(call, 4);
    }
    if (!item_may_store(call, &s)) return;
    enum item_outcome outcome = item_store(call, &s);
    if (outcome == ITEM_STORED)
        reply_written(call, bytes_str(""));
    else if (outcome == ITEM_NOT_STORED)
        fail(call, refusal);
    else
        fail(call, outcome == ITEM_EXISTS ? PACKET_EXISTS : PACKET_NOT_FOUND);
}

void packet_set(struct call *call) { store(call, MC_SET, PACKET_NOT_STORED); }
void packet_add(struct call *call) { store(call, MC_ADD, PACKET_EXISTS); }
void packet_replace(struct call *call) { store(call, MC_REPLACE, PACKET_NOT_FOUND); }
void packet_append(struct call *call) { store(call, MC_APPEND, PACKET_NOT_STORED); }
void packet_prepend(struct call *call) { store(call, MC_PREPEND, PACKET_NOT_STORED); }

/* extras := delta (8) | initial value (8) | exptime (4). An exptime of all ones means that a missing counter is not created. */
static enum packet_status count(struct call *call, uint64_t *result) {
    uint64_t cas = packet_cas(header_of(call));
    struct cached item;
    item_find(call, &item);
    if (!item_note(call, form_of(call)->command == MC_BINARY_INCR ? ITEMS_incr_hits : ITEMS_decr_hits, item_exists(&item))) {
        *result = extra(call, 8, 8);
        if (extra(call, 16, 4) == UINT32_MAX) return PACKET_NOT_FOUND;
        return item_begin_counter(call, *result, time_at(call, 16)) == ITEM_STORED ? PACKET_OK : PACKET_NOT_STORED;
    }
    if (cas && cas != item_cas(&item) && !item_is_empty(&item)) {
        call->no_touch = true;
        return PACKET_EXISTS;
    }
    return item_count(call, &item, form_of(call)->command == MC_BINARY_INCR, extra(call, 0, 8), result) ? PACKET_OK : PACKET_NO_NUMBER;
}

void packet_count(struct call *call) {
    uint64_t result = 0;
    uint8_t number[8];
    enum packet_status status = count(call, &result);
    put_big_endian(number, result, sizeof number);
    if (status == PACKET_OK)
        reply_written(call, bytes_of(number, sizeof number));
    else
        fail(call, status);
}

void packet_delete(struct call *call) {
    uint64_t cas = packet_cas(header_of(call));
    struct cached item;
    call->no_touch = true;
    if (cas) item_peek(call, &item);
    if (cas && (!item_exists(&item) || item_cas(&item) != cas)) {
        fail(call, item_exists(&item) ? PACKET_EXISTS : PACKET_NOT_FOUND);
        return;
    }
    if (!call_may_delete(call, call->argv[PACKET_KEY])) return;
    if (item_delete(call))
        reply_done(call);
    else
        fail(call, PACKET_NOT_FOUND);
}

/* -------------------------------------------------------------- the server */

void packet_flush(struct call *call) {
    if (memcached_flush(call, has_extras(call) ? (int64_t)extra(call, 0, 4) : 0)) reply_done(call);
}

static void put_stat(struct call *call, const char *name, struct bytes value) {
    reply(call, (struct packet_reply){.key = bytes_str(name), .value = value});
}

/* A packet without a key ends the list. */
void packet_stats(struct call *call) {
    if (memcached_list_stats(call, call->argv[PACKET_KEY], put_stat))
        reply_done(call);
    else
        fail(call, PACKET_NOT_FOUND);
}

void packet_version(struct call *call) { reply(call, (struct packet_reply){.value = bytes_str(VERSION_AS_MEMCACHED)}); }
void packet_noop(struct call *call) { reply_done(call); }
void packet_list_mechanisms(struct call *call) { reply(call, (struct packet_reply){.value = bytes_str("PLAIN")}); }

/* RFC 4616: the identity to act as, 0, the name, 0, the password. A client cannot act as another user, so the first is ignored: some
 * clients put anything there. */
static bool read_plain(struct bytes text, struct attempt *out) {
    const uint8_t *end = text.data + text.len;
    const uint8_t *first = memchr(text.data, 0, text.len);
    const uint8_t *second = first ? memchr(first + 1, 0, (size_t)(end - first - 1)) : NULL;
    if (!second) return false;
    out->name = bytes_of(first + 1, (size_t)(second - first - 1));
    out->password = bytes_of(second + 1, (size_t)(end - second - 1));
    return true;
}

void packet_login(struct call *call) {
    struct attempt attempt = {.any_name = true, .needs_password = true};
    if (!bytes_is(call->argv[PACKET_KEY], "plain") || !read_plain(call->argv[PACKET_VALUE], &attempt)) {
        resp_error(call->out, "CLIENT_ERROR the login needs the mechanism PLAIN, with a name and a password");
        return;
    }
    enum log_in result = call_log_in(call, &attempt);
    if (result == LOG_IN_DONE) reply(call, (struct packet_reply){.value = bytes_str("Authenticated")});
    if (result == LOG_IN_WRONG) resp_error(call->out, "CLIENT_ERROR Auth failure.");
}

enum command_order packet_order_of_cas(struct call *call) { return order_if(packet_cas(header_of(call))); }
enum command_order packet_order_of_add(struct call *call) { return packet_cas(header_of(call)) ? ORDER_ALWAYS : ORDER_UNLESS_CACHE; }
