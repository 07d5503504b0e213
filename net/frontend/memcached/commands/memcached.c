/* Items, and the classic commands of memcached on them. */
#include "net/frontend/memcached/commands/memcached.h"

#include "net/engine/idle.h"
#include "net/engine/secrets.h"
#include "net/frontend/memcached/commands/memcached_binary.h"

#include <ctype.h>

#include "net/clients/session.h"
#include "net/options/options.h"

/* ----------------------------------------------------------------- numbers */

bool memcached_unsigned(struct bytes text, uint64_t *out) {
    size_t at = 0, digits = 0;
    uint64_t number = 0;
    while (at < text.len && text.data[at] == ' ') at++;
    at += at < text.len && text.data[at] == '+';
    for (; at < text.len && text.data[at] >= '0' && text.data[at] <= '9'; at++, digits++)
        if (__builtin_mul_overflow(number, 10, &number) || __builtin_add_overflow(number, text.data[at] - '0', &number)) return false;
    if (!digits || (at < text.len && !isspace(text.data[at]))) return false;
    *out = number;
    return true;
}

bool memcached_signed(struct bytes text, int64_t *out) {
    bool minus = text.len && text.data[0] == '-';
    uint64_t size;
    if (!memcached_unsigned(minus ? bytes_of(text.data + 1, text.len - 1) : text, &size) || size > UINT32_MAX) return false;
    *out = minus ? -(int64_t)size : (int64_t)size;
    return true;
}

void memcached_put_number(struct buf *out, uint64_t number) {
    buf_reserve(out, 24);
    if (number > INT64_MAX) buf_printf(out, "%llu", (unsigned long long)number);
    else out->len += bytes_from_i64((int64_t)number, (char *)out->data + out->len);
}

/* The parser has checked that the arguments of these two are numbers. */
static uint64_t number_at(const struct call *call, size_t at) {
    uint64_t number = 0;
    memcached_unsigned(call->argv[at], &number);
    return number;
}

static int64_t time_at(const struct call *call, size_t at) {
    int64_t exptime = 0;
    memcached_signed(call->argv[at], &exptime);
    return item_time(call, exptime);
}

/* ------------------------------------------------------------------- items */

#define ITEM_HEAD_BYTES 59u /* memcached stores so many besides key, value and flags */
#define RELATIVE_SECONDS_MAX (30 * 86400) /* a greater exptime is a Unix time */

bool memcached_fits(const struct host *h, size_t key_bytes, uint64_t value_bytes, bool has_flags) {
    return ITEM_HEAD_BYTES + key_bytes + value_bytes + (has_flags ? 4 : 0) <= (uint64_t)config_integer(h->config, OPTION_MEMCACHED_MAX_ITEM_SIZE);
}

int64_t item_time(const struct call *call, int64_t exptime) {
    if (exptime <= 0) return exptime ? 0 : EXPIRY_NEVER;
    return exptime * 1000 + (exptime > RELATIVE_SECONDS_MAX ? 0 : call_later_ms(call));
}

bool item_note(const struct call *call, enum item_counter hits, bool is_hit) {
    struct session *s = call->session;
    if (s->report) counts_renew(s->host, s->counts); /* a remote session has no turn that would do so */
    count_up(&s->counts->items[hits + !is_hit], 1);
    return is_hit;
}

/* place.type still tells of a key of another type, which only set may replace. */
void item_at(const struct call *call, struct place place, struct cached *out) {
    if (place.type != KEY_STRING) place.key = NULL;
    cached_read(call, &place, out);
    if (!place.key && place.type != KEY_NONE) out->leased = false;
}

void item_find(const struct call *call, struct cached *out) { item_at(call, call_place(call, call->argv[1]), out); }

void item_peek(const struct call *call, struct cached *out) {
    struct place place = call_locate(call, call->argv[1]);
    place.key = shard_peek(place.shard, place.ref, call->now_ms);
    if (place.key) place.type = key_type(place.shard, place.key);
    item_at(call, place.key ? place : call_place(call, call->argv[1]), out); /* call_place counts the miss */
}

bool item_is_empty(const struct cached *item) {
    struct scratch scratch;
    return !place_text(&item->place, &scratch).len;
}

int64_t item_expiry(const struct cached *item) { return item->place.key ? key_expiry(item->place.key) : item->lease.until_ms; }

void item_touch(const struct call *call, struct cached *item, int64_t at_ms) {
    if (at_ms <= call->now_ms) shard_delete(item->place.shard, item->place.ref, call->now_ms);
    else if (!item->place.key) cached_lease(call, item, at_ms);
    else if (at_ms != key_expiry(item->place.key)) shard_expire(item->place.shard, item->place.ref, at_ms, call->now_ms);
}

bool item_delete(struct call *call) {
    struct place place = call_locate(call, call->argv[1]);
    struct lease lease;
    bool leased = shard_read_lease(place.shard, place.ref, call->now_ms, &lease);
    return item_note(call, ITEMS_delete_hits, call_delete(call, call->argv[1], &place) || leased);
}

static void write_note(const struct call *call, const struct place *place, const struct note *note) {
    if (note->flags || note->tag_count) shard_write_note(place->shard, place->ref, note, call->now_ms);
}

static void write_item(const struct call *call, const struct place *place, struct bytes value, const struct note *note, int64_t at_ms) {
    if (at_ms <= call->now_ms) {
        shard_delete(place->shard, place->ref, call->now_ms);
        return;
    }
    shard_set_until(place->shard, place->ref, value, at_ms, call->now_ms);
    write_note(call, place, note);
}

static enum item_outcome replace_item(const struct call *call, const struct place *place, const struct item_store *store, int64_t at_ms) {
    struct note note;
    note_clear(&note);
    note.flags = store->flags;
    uint64_t plain = store->how == MC_ADD ? shard_begin_condition(place->shard, WRITE_IF_ABSENT) : 0;
    write_item(call, place, store->value, &note, at_ms);
    if (store->how == MC_ADD) shard_end_condition(place->shard, plain);
    return ITEM_STORED;
}

/* The item keeps its flags, its tags and its expiry. */
static enum item_outcome extend_item(const struct call *call, struct cached *item, const struct item_store *store) {
    struct scratch scratch;
    struct bytes old = place_text(&item->place, &scratch);
    struct buf joined = {0};
    if (!memcached_fits(call->session->host, call->argv[1].len, old.len + store->value.len, item->note.flags)) return ITEM_NOT_STORED;
    item->note.stale = item->note.cas_of = 0;
    if (store->how == MC_APPEND && item->place.key) {
        shard_patch_until(item->place.shard, item->place.ref, old.len, store->value, item_expiry(item), call->now_ms);
        write_note(call, &item->place, &item->note);
        return ITEM_STORED;
    }
    buf_put_bytes(&joined, store->how == MC_APPEND ? old : store->value);
    buf_put_bytes(&joined, store->how == MC_APPEND ? store->value : old);
    write_item(call, &item->place, buf_bytes(&joined), &item->note, item_expiry(item));
    buf_fini(&joined);
    return ITEM_STORED;
}

/* The value was invalidated while its client computed it, but is newer than the stored one. Expiry and tags stay, and no further client gets a lease. */
static enum item_outcome store_as_stale(const struct call *call, const struct cached *old, const struct item_store *store) {
    struct cached item;
    struct note note = old->note;
    note.flags = store->flags;
    note.cas_of = 0;
    write_item(call, &old->place, store->value, &note, item_expiry(old));
    item_find(call, &item);
    cached_mark_stale(call, &item);
    item_find(call, &item);
    if (old->leased) cached_lease(call, &item, old->lease.until_ms);
    return ITEM_STORED;
}

/* add ends no item, and append and prepend keep its expiry. */
bool item_may_store(struct call *call, const struct item_store *store) {
    if (store->how != MC_SET && store->how != MC_REPLACE) return true;
    return item_may_expire(call, store->at_ms, store->how == MC_SET && !store->compares ? ENDS_ANYWAY : ENDS_IF_HERE);
}

static enum item_outcome try_store(const struct call *call, const struct item_store *store) {
    struct place place = call_locate(call, call->argv[1]);
    struct cached item;
    bool extends = store->how == MC_APPEND || store->how == MC_PREPEND;
    if (place_refuses_write(call, &place)) return store->compares ? ITEM_NOT_FOUND : ITEM_NOT_STORED;
    if (store->how == MC_SET && !store->compares) return replace_item(call, &place, store, store->at_ms);
    item_find(call, &item);
    if (store->how == MC_ADD) return item.leased || item.place.type != KEY_NONE ? ITEM_NOT_STORED : replace_item(call, &place, store, store->at_ms);
    if (extends && store->creates && !item.leased && item.place.type == KEY_NONE) return replace_item(call, &place, store, store->at_ms);
    if (!item_exists(&item)) return store->compares && !extends ? ITEM_NOT_FOUND : ITEM_NOT_STORED;
    if (store->compares && store->version != item_cas(&item))
        return store->or_stale && !extends && store->version < item_cas(&item) ? store_as_stale(call, &item, store) : ITEM_EXISTS;
    return extends ? extend_item(call, &item, store) : replace_item(call, &place, store, store->at_ms);
}

enum item_outcome item_store(struct call *call, const struct item_store *store) {
    enum item_outcome outcome = try_store(call, store);
    call_note_write(call, call->argv[1], outcome == ITEM_STORED);
    if (outcome == ITEM_STORED) item_note(call, ITEMS_total_items, true);
    if (store->compares && outcome == ITEM_EXISTS) item_note(call, ITEMS_cas_badval, true);
    else if (store->compares && store->how == MC_SET) item_note(call, ITEMS_cas_hits, outcome == ITEM_STORED);
    return outcome;
}

enum item_outcome item_begin_counter(struct call *call, uint64_t initial, int64_t at_ms) {
    struct buf digits = {0};
    memcached_put_number(&digits, initial);
    enum item_outcome outcome = item_store(call, &(struct item_store){.how = MC_ADD, .value = buf_bytes(&digits), .at_ms = at_ms});
    buf_fini(&digits);
    return outcome;
}

/* Numbers that INCR knows are counted as by INCR, so that concurrent increments all count. Concurrent decrements may then lead below 0, which is
 * taken for 0. */
bool item_count(struct call *call, const struct cached *item, bool up, uint64_t by, uint64_t *result) {
    const struct place *place = &item->place;
    struct scratch scratch;
    struct bytes text = place_text(place, &scratch);
    int64_t stored = 0;
    uint64_t value = 0;
    bool is_integer = bytes_to_i64(text, &stored);
    call_note_write(call, call->argv[1], false);
    if (!memcached_unsigned(text, &value) && !(is_integer && key_is_counter(place->key))) return false;
    *result = up ? value + by : value > by ? value - by : 0;
    if (is_integer && *result <= INT64_MAX) {
        shard_increase(place->shard, place->ref, fixed_from_i64((int64_t)*result) - fixed_from_i64(stored), call->now_ms);
        return true;
    }
    struct buf digits = {0};
    memcached_put_number(&digits, *result);
    shard_edit(place->shard, place->ref, buf_bytes(&digits), call->now_ms);
    buf_fini(&digits);
    return true;
}

/* ---------------------------------------------------------------- commands */

/* `version` may be NULL. */
static void reply_value(struct call *call, const struct place *place, uint32_t flags, const uint64_t *version) {
    struct scratch scratch;
    struct bytes value = place_text(place, &scratch);
    struct buf *out = call->out;
    buf_put(out, "VALUE ", 6);
    buf_put_bytes(out, call->argv[1]);
    buf_put_byte(out, ' ');
    memcached_put_number(out, flags);
    buf_put_byte(out, ' ');
    memcached_put_number(out, value.len);
    if (version) buf_put_byte(out, ' ');
    if (version) memcached_put_number(out, *version);
    buf_put(out, "\r\n", 2);
    if (!resp_reserve(out, value.len + 2)) return;
    buf_put_bytes(out, value);
    buf_put(out, "\r\n", 2);
}

static void retrieve(struct call *call, struct place place, bool with_version) {
    struct cached item;
    if (call->argc > 2 && !item_may_expire(call, time_at(call, 2), ENDS_ANYWAY)) return;
    item_at(call, place, &item);
    if (call->argc > 2) item_note(call, ITEMS_touch_hits, item_exists(&item));
    if (!item_exists(&item)) return;
    reply_value(call, &item.place, item.note.flags, with_version ? &(uint64_t){item_cas(&item)} : NULL);
    if (call->argc > 2) item_touch(call, &item, time_at(call, 2));
}

/* A hit needs neither version nor lease. */
static void cmd_get(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct note note;
    if (place.type != KEY_STRING) {
        retrieve(call, place, false);
        return;
    }
    shard_read_note(place.shard, place.key, &note);
    reply_value(call, &place, note.flags, NULL);
}
static void cmd_gat(struct call *call) { retrieve(call, call_place(call, call->argv[1]), false); }
static void cmd_gets(struct call *call) { retrieve(call, call_place(call, call->argv[1]), true); }

/* name key value flags exptime bytes [cas] */
static void store(struct call *call, enum memcached_command how) {
    static const char *const replies[] = {"STORED", "NOT_STORED", "EXISTS", "NOT_FOUND"};
    struct item_store s = {.how = how == MC_CAS ? MC_SET : how, .value = call->argv[2], .flags = (uint32_t)number_at(call, 3), .at_ms = time_at(call, 4),
                           .compares = how == MC_CAS, .version = how == MC_CAS ? number_at(call, 6) : 0};
    bool too_large = call->argc == 5; /* then the server itself removes the old item, by a set without `bytes` */
    if (too_large ? call_may_end(call, ENDS_NEVER) : item_may_store(call, &s)) memcached_line(call->out, replies[item_store(call, &s)]);
}
static void cmd_set(struct call *call) { store(call, MC_SET); }
static void cmd_add(struct call *call) { store(call, MC_ADD); }
static void cmd_replace(struct call *call) { store(call, MC_REPLACE); }
static void cmd_append(struct call *call) { store(call, MC_APPEND); }
static void cmd_prepend(struct call *call) { store(call, MC_PREPEND); }
static void cmd_cas(struct call *call) { store(call, MC_CAS); }

static void count(struct call *call, bool up) {
    struct cached item;
    uint64_t result;
    item_find(call, &item);
    if (!item_note(call, up ? ITEMS_incr_hits : ITEMS_decr_hits, item_exists(&item))) {
        memcached_line(call->out, "NOT_FOUND");
    } else if (item_count(call, &item, up, number_at(call, 2), &result)) {
        memcached_put_number(call->out, result);
        buf_put(call->out, "\r\n", 2);
    } else {
        memcached_line(call->out, MEMCACHED_NO_NUMBER);
    }
}
static void cmd_incr(struct call *call) { count(call, true); }
static void cmd_decr(struct call *call) { count(call, false); }

static void cmd_touch(struct call *call) {
    struct cached item;
    if (!item_may_expire(call, time_at(call, 2), ENDS_ANYWAY)) return;
    item_find(call, &item);
    memcached_line(call->out, item_note(call, ITEMS_touch_hits, item_exists(&item)) ? "TOUCHED" : "NOT_FOUND");
    if (item_exists(&item)) item_touch(call, &item, time_at(call, 2));
}

static void cmd_delete(struct call *call) {
    if (call_may_delete(call, call->argv[1])) memcached_line(call->out, item_delete(call) ? "DELETED" : "NOT_FOUND");
}

static void cmd_version(struct call *call) { memcached_line(call->out, "VERSION " VERSION_AS_MEMCACHED); }
static void cmd_mn(struct call *call) { memcached_line(call->out, "MN"); }

#define READS (COMMAND_READ | COMMAND_QUICK)
#define WRITES (COMMAND_WRITE | COMMAND_QUICK | COMMAND_SEES_REVOKED)
#define ADDS (WRITES | COMMAND_ADDS)
#define ROW(name, like, handler, flags, keys, ...) {"memcached|" name, handler, -1, flags, USES(keys), "", "", "", "", "", .as = (like), __VA_ARGS__}
#define FLUSH(name, handler) {"memcached|" name, handler, -1, COMMAND_WRITE | COMMAND_EVERY_SHARD, NO_KEYS, "", "", "", "", "", .fan_out = FAN_OUT_DATABASE, .as = "flushdb", .audit = secret_hidden}
#define LOOKS "RO access 1"
#define EDITS "RW access update 1"

static const struct command rows[MC_COMMANDS] = {
    [MC_GET] = ROW("get", "get", cmd_get, READS, LOOKS, .shares = SHARES_ANY),
    [MC_GETS] = ROW("gets", "get", cmd_gets, READS, LOOKS, .shares = SHARES_ANY),
    [MC_GAT] = ROW("gat", "getex", cmd_gat, WRITES | COMMAND_LOOKS, EDITS, .removes = REMOVES_BY_EXPTIME),
    [MC_GATS] = ROW("gats", "getex", cmd_gets, WRITES | COMMAND_LOOKS, EDITS, .removes = REMOVES_BY_EXPTIME),
    [MC_SET] = ROW("set", "set", cmd_set, ADDS, "OW update blind 1"),
    [MC_ADD] = ROW("add", "set", cmd_add, ADDS, EDITS, .order = ORDER_UNLESS_CACHE),
    [MC_REPLACE] = ROW("replace", "set", cmd_replace, ADDS, EDITS),
    [MC_APPEND] = ROW("append", "append", cmd_append, ADDS, EDITS, ORDERED),
    [MC_PREPEND] = ROW("prepend", "append", cmd_prepend, ADDS, EDITS, ORDERED),
    [MC_CAS] = ROW("cas", "set", cmd_cas, ADDS, EDITS, ORDERED),
    [MC_INCR] = ROW("incr", "incrby", cmd_incr, ADDS, EDITS),
    [MC_DECR] = ROW("decr", "decrby", cmd_decr, ADDS, EDITS),
    [MC_TOUCH] = ROW("touch", "expire", cmd_touch, WRITES, EDITS, .removes = REMOVES_BY_EXPTIME),
    [MC_DELETE] = ROW("delete", "del", cmd_delete, WRITES, "RM delete blind 1"),
    [MC_FLUSH_ALL] = FLUSH("flush_all", memcached_flush_all),
    [MC_STATS] = ROW("stats", "info", memcached_stats, COMMAND_ALONE | COMMAND_LOADING, ""),
    [MC_VERSION] = ROW("version", "ping", cmd_version, COMMAND_NO_AUTH | COMMAND_QUICK | COMMAND_LOADING, "", .is_independent = true),
    [MC_VERBOSITY] = ROW("verbosity", "ping", memcached_verbosity, COMMAND_ALONE | COMMAND_LOADING, ""),
    [MC_MG] = ROW("mg", "get", meta_get, READS, LOOKS),
    [MC_MG_WRITES] = ROW("mg_write", "getex", meta_get, ADDS | COMMAND_LOOKS, EDITS, .on_leaf = ON_LEAF_COPY),
    [MC_MS] = ROW("ms", "set", meta_set, ADDS, "OW update blind 1"),
    [MC_MS_READS] = ROW("ms_read", "set", meta_set, ADDS, EDITS, ORDERED_BY(meta_order_of_set)),
    [MC_MD] = ROW("md", "del", meta_delete, WRITES, "RM delete blind 1"),
    [MC_MD_READS] = ROW("md_read", "del", meta_delete, WRITES, EDITS, .removes = REMOVES_ALWAYS, ORDERED_BY(meta_order_of_cas)),
    [MC_MA] = ROW("ma", "incrby", meta_count, ADDS, EDITS, ORDERED_BY(meta_order_of_cas)),
    [MC_MN] = ROW("mn", "ping", cmd_mn, COMMAND_NO_AUTH | COMMAND_QUICK | COMMAND_LOADING, "", .is_independent = true),
    [MC_ME] = ROW("me", "get", meta_examine, READS, LOOKS, .on_leaf = ON_LEAF_UPSTREAM),
    [MC_LOGIN] = {"memcached|login", memcached_login, -1, COMMAND_NO_AUTH | COMMAND_ALWAYS, NO_KEYS, "", "", "", "", "", .as = "auth",
                  .is_secret = secret_arguments},
    [MC_BINARY_GET] = ROW("binary_get", "get", packet_get, READS, LOOKS),
    [MC_BINARY_GAT] = ROW("binary_gat", "getex", packet_get, WRITES | COMMAND_LOOKS, EDITS),
    [MC_BINARY_TOUCH] = ROW("binary_touch", "expire", packet_get, WRITES, EDITS),
    [MC_BINARY_SET] = ROW("binary_set", "set", packet_set, ADDS, "OW update blind 1"),
    [MC_BINARY_ADD] = ROW("binary_add", "set", packet_add, ADDS, EDITS, ORDERED_BY(packet_order_of_add)),
    [MC_BINARY_REPLACE] = ROW("binary_replace", "set", packet_replace, ADDS, EDITS, ORDERED_BY(packet_order_of_cas)),
    [MC_BINARY_APPEND] = ROW("binary_append", "append", packet_append, ADDS, EDITS, ORDERED),
    [MC_BINARY_PREPEND] = ROW("binary_prepend", "append", packet_prepend, ADDS, EDITS, ORDERED),
    [MC_BINARY_CAS] = ROW("binary_cas", "set", packet_set, ADDS, EDITS, ORDERED),
    [MC_BINARY_INCR] = ROW("binary_incr", "incrby", packet_count, ADDS, EDITS, ORDERED_BY(packet_order_of_cas)),
    [MC_BINARY_DECR] = ROW("binary_decr", "decrby", packet_count, ADDS, EDITS, ORDERED_BY(packet_order_of_cas)),
    [MC_BINARY_DELETE] = ROW("binary_delete", "del", packet_delete, WRITES, "RM delete blind 1"),
    [MC_BINARY_DELETE_READS] = ROW("binary_delete_read", "del", packet_delete, WRITES, EDITS, .removes = REMOVES_ALWAYS, ORDERED),
    [MC_BINARY_FLUSH] = FLUSH("binary_flush", packet_flush),
    [MC_BINARY_STATS] = ROW("binary_stats", "info", packet_stats, COMMAND_ALONE | COMMAND_LOADING, ""),
    [MC_BINARY_VERSION] = ROW("binary_version", "ping", packet_version, COMMAND_NO_AUTH | COMMAND_QUICK | COMMAND_LOADING, "", .is_independent = true),
    [MC_BINARY_NOOP] = ROW("binary_noop", "ping", packet_noop, COMMAND_NO_AUTH | COMMAND_QUICK | COMMAND_LOADING, "", .is_independent = true),
    [MC_BINARY_MECHANISMS] = ROW("binary_mechanisms", "auth", packet_list_mechanisms, COMMAND_NO_AUTH | COMMAND_QUICK | COMMAND_ALWAYS, ""),
    [MC_BINARY_LOGIN] = {"memcached|binary_login", packet_login, -1, COMMAND_NO_AUTH | COMMAND_ALWAYS, NO_KEYS, "", "", "", "", "", .as = "auth",
                         .is_secret = secret_arguments},
};
COMMAND_TABLE(memcached_commands, "memcached", rows);
