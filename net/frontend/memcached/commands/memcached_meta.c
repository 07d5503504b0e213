/* The meta commands of memcached: mg, ms, md, ma and me. Flags in lower case ask for something in the reply, the others change what is done.
 *
 *     mg page v c N30         VA 0 c77 W        there is no value, and this client has the lease (cache.h)
 *     mg page v c N30         VA 0 c77 Z        another client has it
 *     ms page 2 C77 T60       HD                the value is stored, since nothing has invalidated it
 *     md page I               HD                it is stale now
 *     mg page v               VA 2 X W          the stale value, and the lease */
#include <sodium.h>

#include "net/engine/on_leaf.h"
#include "net/engine/idle.h"
#include "net/engine/permit.h"
#include "net/frontend/memcached/commands/memcached.h"

#define OPAQUE_BYTES_MAX 32u
#define LEASE_MS 30000 /* if the client that refreshes a value dies, another one gets the lease after so long */

/* ------------------------------------------------------------------- flags */

static const char BAD_TOKEN[] = "CLIENT_ERROR bad token in command line format";

static const char *read_flag(struct bytes word, struct meta *m) {
    struct bytes rest = bytes_of(word.data + 1, word.len - 1);
    switch (word.data[0]) {
    case 'T': return memcached_signed(rest, &m->ttl) ? NULL : BAD_TOKEN;
    case 'N': return memcached_signed(rest, &m->vivify_ttl) ? NULL : BAD_TOKEN;
    case 'R': return memcached_signed(rest, &m->recache_ttl) ? NULL : BAD_TOKEN;
    case 'C': return memcached_unsigned(rest, &m->cas) ? NULL : BAD_TOKEN;
    case 'E': return memcached_unsigned(rest, &m->new_cas) ? NULL : BAD_TOKEN;
    case 'F': return memcached_unsigned(rest, &m->flags) && m->flags <= UINT32_MAX ? NULL : MEMCACHED_BAD_FORMAT;
    case 'J': return memcached_unsigned(rest, &m->initial) ? NULL : "CLIENT_ERROR invalid numeric initial value";
    case 'D': return memcached_unsigned(rest, &m->delta) ? NULL : "CLIENT_ERROR invalid numeric delta value";
    case 'M': return m->mode = word.data[word.len - 1], rest.len == 1 ? NULL : "CLIENT_ERROR incorrect length for M token";
    default: return NULL;
    }
}

static bool is_one_of(uint8_t letter, const char *letters) { return letter && strchr(letters, letter); }

static const char *read_flags(const struct bytes *words, size_t count, struct meta *m) {
    const char *error = NULL, *one;
    for (size_t i = 0; i < count; i++) {
        uint8_t letter = words[i].data[0];
        if (!is_one_of(letter, "vcftksqbuhlxTNRCEFJDMIOPL")) return "CLIENT_ERROR invalid flag";
        if (meta_has(m, (char)letter)) return "CLIENT_ERROR duplicate flag";
        m->given |= UINT64_C(1) << (letter - 'A');
        if ((one = read_flag(words[i], m))) error = one;
    }
    return error;
}

const char *meta_read(enum memcached_command which, const struct bytes *words, size_t count, struct meta *out) {
    *out = (struct meta){.delta = 1};
    const char *error = read_flags(words, count, out);
    if (error) return which == MC_MD || which == MC_MA ? "CLIENT_ERROR invalid or duplicate flag" : error;
    if (which == MC_MS && meta_has(out, 'M') && !is_one_of(out->mode, "SERAP")) return "CLIENT_ERROR invalid mode for ms M token";
    if (which == MC_MA && meta_has(out, 'M') && !is_one_of(out->mode, "I+D-")) return "CLIENT_ERROR invalid mode for ma M token";
    for (size_t i = 0; i < count; i++)
        if (words[i].data[0] == 'O' && words[i].len > OPAQUE_BYTES_MAX) return "CLIENT_ERROR opaque token too long";
    return NULL;
}

/* ----------------------------------------------------------------- replies */

/* A call with its flags. */
struct request {
    struct call *call;
    const struct bytes *words;
    size_t count;
    struct meta meta;
};

static struct request request_of(struct call *call, size_t first_flag) {
    struct request r = {call, call->argv + first_flag, call->argc - first_flag, {.delta = 1}};
    read_flags(r.words, r.count, &r.meta);
    return r;
}

static bool has(const struct request *r, char letter) { return meta_has(&r->meta, letter); }

enum command_order meta_order_of_set(struct call *call) {
    struct request r = request_of(call, 4);
    return has(&r, 'C') || is_one_of(r.meta.mode, "AP") ? ORDER_ALWAYS : r.meta.mode == 'E' ? ORDER_UNLESS_CACHE : ORDER_NEVER;
}

enum command_order meta_order_of_cas(struct call *call) {
    struct request r = request_of(call, 2);
    return order_if(has(&r, 'C'));
}

static void put_key(const struct request *r) {
    char text[sodium_base64_ENCODED_LEN(MEMCACHED_KEY_BYTES_MAX, sodium_base64_VARIANT_ORIGINAL)];
    struct bytes key = r->call->argv[1];
    buf_put_bytes(r->call->out, has(r, 'b') ? bytes_str(sodium_bin2base64(text, sizeof text, key.data, key.len, sodium_base64_VARIANT_ORIGINAL)) : key);
}

static void put_ttl(const struct call *call, int64_t at_ms) {
    if (at_ms == EXPIRY_NEVER) buf_put(call->out, "-1", 2);
    else memcached_put_number(call->out, at_ms > call->now_ms ? (uint64_t)(at_ms - call->now_ms - 1) / 1000 + 1 : 0);
}

/* How clients of this node had used an item before the present call. */
struct usage {
    int64_t idle_ms;
    bool was_read;
};

/* The empty item of a lease was made by a read. */
static struct usage usage_of(const struct call *call, const struct cached *item) {
    struct usage usage = {0};
    call_idle_ms(call, &item->place, &usage.idle_ms, &usage.was_read);
    return item->place.key ? usage : (struct usage){.was_read = item->leased};
}

/* The facts about an item that flags can ask for. */
struct facts {
    const char *letters; /* the flags that this reply answers, besides k and O */
    uint64_t version, flags, size;
    int64_t at_ms;
    struct usage usage;
};
#define NO_FACTS ((struct facts){.letters = ""})

/* Flags count in their order: a t behind a T tells the new time. */
static void put_flags(const struct request *r, struct facts facts) {
    struct buf *out = r->call->out;
    for (size_t i = 0; i < r->count; i++) {
        uint8_t letter = r->words[i].data[0];
        if (letter == 'T') facts.at_ms = item_time(r->call, r->meta.ttl);
        if (letter != 'k' && letter != 'O' && !is_one_of(letter, facts.letters)) continue;
        buf_put_byte(out, ' ');
        buf_put(out, r->words[i].data, letter == 'O' ? r->words[i].len : 1);
        if (letter == 'k') put_key(r);
        if (letter == 'k' && has(r, 'b')) buf_put(out, " b", 2);
        if (letter == 't') put_ttl(r->call, facts.at_ms);
        if (letter == 'h') memcached_put_number(out, facts.usage.was_read);
        if (letter == 'l') memcached_put_number(out, (uint64_t)facts.usage.idle_ms / 1000);
        if (is_one_of(letter, "cfs")) memcached_put_number(out, letter == 'c' ? facts.version : letter == 'f' ? facts.flags : facts.size);
    }
}

static void reply_code(const struct request *r, const char *code, struct facts facts) {
    buf_put(r->call->out, code, 2);
    put_flags(r, facts);
    buf_put(r->call->out, "\r\n", 2);
}

/* With the flag q, success needs no reply. */
static void reply_outcome(const struct request *r, enum item_outcome outcome, struct facts facts) {
    static const char *const codes[] = {"HD", "NS", "EX", "NF"};
    if (outcome != ITEM_STORED || !has(r, 'q')) reply_code(r, codes[outcome], facts);
}

/* `marks` follow the flags that the client has asked for. */
static void reply_item(const struct request *r, const struct cached *item, const char *letters, struct usage usage, const char *marks) {
    struct buf *out = r->call->out;
    struct scratch scratch;
    struct bytes value = place_text(&item->place, &scratch);
    buf_put(out, has(r, 'v') ? "VA " : "HD", has(r, 'v') ? 3 : 2);
    if (has(r, 'v')) memcached_put_number(out, value.len);
    put_flags(r, (struct facts){letters, item_cas(item), item->note.flags, value.len, item_expiry(item), usage});
    memcached_line(out, marks);
    if (!has(r, 'v')) return;
    resp_put(out, value);
    buf_put(out, "\r\n", 2);
}

/* ---------------------------------------------------------------- commands */

static bool may_touch(const struct request *r, enum ending ending) {
    return !has(r, 'T') || item_may_expire(r->call, item_time(r->call, r->meta.ttl), ending);
}

/* Reads the item after it was written. With the flag E, it gets that cas value until it changes again. */
static void read_written(const struct request *r, struct cached *item) {
    item_peek(r->call, item);
    if (!has(r, 'E') || !item->place.key) return;
    item->note.cas = r->meta.new_cas;
    item->note.cas_of = item->version;
    shard_write_note(item->place.shard, item->place.ref, &item->note, r->call->now_ms);
    item_peek(r->call, item);
}

/* A lease tells all other clients not to refresh the value, so only a user who may store one gets it. */
static bool may_store(const struct call *call) {
    return !call->session || permit_key(call->session, "set", call->argv[1], MAY_WRITE);
}

/* True if this client has got the lease. */
static bool win(const struct request *r, struct cached *item) {
    const struct call *call = r->call;
    if (!item->place.key && (!has(r, 'N') || item->place.type != KEY_NONE)) return false;
    if (!cached_needs_refresh(call, item, r->meta.recache_ttl * 1000) || !may_store(call)) return false;
    cached_lease(call, item, item->place.key ? call->now_ms + LEASE_MS : item_time(call, r->meta.vivify_ttl));
    return true;
}

void meta_get(struct call *call) {
    struct request r = request_of(call, 2);
    struct cached item;
    if ((has(&r, 'T') || has(&r, 'E') || has(&r, 'h') || has(&r, 'l')) && copy_leaves_to_member()) return;
    if (!may_touch(&r, ENDS_ANYWAY)) return;
    call->no_touch = has(&r, 'u');
    item_find(call, &item);
    struct usage usage = has(&r, 'h') || has(&r, 'l') ? usage_of(call, &item) : (struct usage){0};
    bool wins = win(&r, &item);
    if (wins && !item.place.key && has(&r, 'E')) {
        item.version = item.lease.version = r.meta.new_cas;
        cached_lease(call, &item, item.lease.until_ms);
    }
    if (!item_exists(&item)) {
        if (!has(&r, 'q')) reply_code(&r, "EN", NO_FACTS);
        return;
    }
    static const char *const marks[2][3] = {{"", " Z", " W"}, {" X", " Z X", " X W"}};
    reply_item(&r, &item, "cfhlst", usage, marks[item.stale][item.leased + wins]);
    if (has(&r, 'T')) item_touch(call, &item, item_time(call, r.meta.ttl));
}

/* ms key value bytes flags... */
void meta_set(struct call *call) {
    static const char modes[] = "SERAP"; /* MC_SET to MC_PREPEND */
    struct request r = request_of(call, 4);
    struct item_store store = {.how = MC_SET + (has(&r, 'M') ? (unsigned)(strchr(modes, r.meta.mode) - modes) : 0), .value = call->argv[2],
                               .flags = (uint32_t)r.meta.flags, .at_ms = item_time(call, r.meta.ttl), .compares = has(&r, 'C'),
                               .or_stale = has(&r, 'I'), .version = r.meta.cas};
    store.creates = has(&r, 'N') && (store.how == MC_APPEND || store.how == MC_PREPEND);
    if (store.creates) store.at_ms = item_time(call, r.meta.vivify_ttl);
    if (!item_may_store(call, &store)) return;
    enum item_outcome outcome = item_store(call, &store);
    struct facts facts = {.letters = "cs", .size = store.value.len};
    if (outcome == ITEM_STORED && (has(&r, 'c') || has(&r, 's') || has(&r, 'E'))) {
        struct cached item;
        struct scratch scratch;
        read_written(&r, &item);
        facts.version = item_cas(&item);
        if (item.place.key) facts.size = place_text(&item.place, &scratch).len;
    }
    reply_outcome(&r, outcome, facts);
}

static void invalidate(const struct request *r, struct cached *item) {
    cached_mark_stale(r->call, item);
    read_written(r, item);
    if (has(r, 'T')) item_touch(r->call, item, item_time(r->call, r->meta.ttl));
}

/* The flag x leaves an empty item, whose flags and expiry are those of F and T. */
static enum item_outcome remove_value(const struct request *r, struct cached *item) {
    struct item_store store = {.how = MC_REPLACE, .value = bytes_str(""), .flags = (uint32_t)r->meta.flags, .at_ms = item_time(r->call, r->meta.ttl)};
    enum item_outcome outcome = item_store(r->call, &store);
    if (outcome != ITEM_STORED) return ITEM_NOT_FOUND;
    read_written(r, item);
    if (has(r, 'I') && item->place.key) invalidate(r, item);
    return outcome;
}

void meta_delete(struct call *call) {
    struct request r = request_of(call, 2);
    struct cached item;
    enum item_outcome outcome = ITEM_STORED;
    call->no_touch = true;
    item_peek(call, &item);
    if (has(&r, 'C') && (!item_exists(&item) || item_cas(&item) != r.meta.cas)) {
        outcome = item_exists(&item) ? ITEM_EXISTS : ITEM_NOT_FOUND;
    } else if (has(&r, 'x')) {
        if (!may_touch(&r, ENDS_IF_HERE)) return;
        outcome = remove_value(&r, &item);
    } else if (has(&r, 'I') && item.place.key) {
        if (!may_touch(&r, ENDS_IF_HERE)) return;
        invalidate(&r, &item);
    } else if (has(&r, 'I')) { /* there is no value to serve as stale, but leases must end */
        if (item.place.type == KEY_NONE) shard_delete(item.place.shard, item.place.ref, call->now_ms);
        if (!item.leased) outcome = ITEM_NOT_FOUND;
    } else {
        if (!call_may_delete(call, call->argv[1])) return;
        if (!item_delete(call)) outcome = ITEM_NOT_FOUND;
    }
    reply_outcome(&r, outcome, NO_FACTS);
}

void meta_count(struct call *call) {
    struct request r = request_of(call, 2);
    struct cached item;
    uint64_t result;
    enum item_outcome outcome = ITEM_STORED;
    if (!may_touch(&r, ENDS_IF_HERE)) return;
    item_find(call, &item);
    bool existed = item_note(call, is_one_of(r.meta.mode, "D-") ? ITEMS_decr_hits : ITEMS_incr_hits, item_exists(&item));
    if (!existed) outcome = has(&r, 'N') ? item_begin_counter(call, r.meta.initial, item_time(call, r.meta.vivify_ttl)) : ITEM_NOT_FOUND;
    else if (has(&r, 'C') && r.meta.cas != item_cas(&item) && !item_is_empty(&item)) outcome = ITEM_EXISTS;
    else if (!item_count(call, &item, !is_one_of(r.meta.mode, "D-"), r.meta.delta, &result)) {
        memcached_line(call->out, MEMCACHED_NO_NUMBER);
        return;
    }
    if (outcome == ITEM_EXISTS) call->no_touch = true;
    if (outcome == ITEM_STORED) read_written(&r, &item);
    if (outcome == ITEM_STORED && !item.place.key) outcome = ITEM_NOT_STORED; /* it has expired at once */
    if (outcome != ITEM_STORED) {
        reply_outcome(&r, outcome, NO_FACTS);
        return;
    }
    if (!has(&r, 'q') || !existed) reply_item(&r, &item, "ct", (struct usage){0}, "");
    if (has(&r, 'T')) item_touch(call, &item, item_time(call, r.meta.ttl));
}

void meta_examine(struct call *call) {
    struct request r = request_of(call, 2);
    struct cached item;
    call->no_touch = true;
    item_peek(call, &item);
    if (!item_exists(&item)) {
        memcached_line(call->out, "EN");
        return;
    }
    buf_put_str(call->out, "ME ");
    put_key(&r);
    buf_put_str(call->out, " exp=");
    put_ttl(call, item_expiry(&item));
    buf_printf(call->out, " cas=%llu size=%llu", (unsigned long long)item_cas(&item), item.place.key ? (unsigned long long)key_mem_bytes(item.place.key, 0) : 0);
    struct usage usage = usage_of(call, &item);
    buf_printf(call->out, " la=%lld fetch=%s\r\n", (long long)usage.idle_ms / 1000, usage.was_read ? "yes" : "no");
}
