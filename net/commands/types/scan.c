/* SCAN and its variants, KEYS and RANDOMKEY.
 *
 * SCAN's cursor is shard * TABLE_TAGS + the upper bits of a hash. A scan goes through one shard after the other, and through the keys of a
 * shard in the order of their hashes. That order does not change when a table grows. So a scan returns every key that exists from its
 * first call to its last, as Redis promises. */
#include <stdlib.h>

#include "gossip/fetch/holders.h"
#include "lattice/eviction/evicted_keys.h"
#include "net/routing/routing.h"
#include "net/clients/session.h"
#include "net/engine/command.h"
#include "net/engine/reply_limit.h"
#include "net/commands/types/scan_evicted.h"
#include "core/glob.h"
#include "core/minmax.h"

#define COUNT_DEFAULT 10
#define COUNT_MAX (1u << 20) /* a larger COUNT is taken for this */

/* Reads a cursor as Redis does, which uses strtoul: 64 bits, perhaps with a sign, and "" is 0. */
bool call_scan_cursor(struct call *call, struct bytes text, uint64_t most, uint64_t *out) {
    uint64_t value = 0;
    bool sign = text.len && (text.data[0] == '-' || text.data[0] == '+'), good = text.len != 1 || !sign;
    for (size_t i = sign; i < text.len && good; i++) {
        unsigned digit = (unsigned)text.data[i] - '0';
        good = digit <= 9 && !__builtin_mul_overflow(value, 10u, &value) && !__builtin_add_overflow(value, digit, &value);
    }
    if (!good) resp_error(call->out, "ERR invalid cursor");
    if (sign && text.data[0] == '-') value = 0 - value;
    *out = value < most ? value : most;
    return good;
}

static bool read_options(struct call *call, size_t at, enum key_type type, struct scan_options *o) {
    *o = (struct scan_options){.count = COUNT_DEFAULT};
    for (; at < call->argc; at += 2) {
        bool valued = at + 1 < call->argc;
        int64_t count;
        if (valued && bytes_is(call->argv[at], "match")) {
            o->match = call->argv[at + 1];
            o->has_match = true;
        } else if (valued && bytes_is(call->argv[at], "count")) {
            if (!call_integer(call, call->argv[at + 1], &count)) return false;
            if (count < 1) return call_fail(call, ERROR_SYNTAX);
            o->count = (uint64_t)count < COUNT_MAX ? (size_t)count : COUNT_MAX;
        } else if (valued && type == KEY_NONE && bytes_is(call->argv[at], "type")) {
            o->type = call->argv[at + 1];
            o->has_type = true;
        } else if (type == KEY_NONE && bytes_is(call->argv[at], "withtype")) { /* Upstash's */
            o->with_types = true;
            at--;
        } else if ((type == KEY_HASH && bytes_is(call->argv[at], "novalues")) || (type == KEY_ZSET && bytes_is(call->argv[at], "noscores"))) {
            o->names_only = true;
            at--; /* it has no argument */
        } else {
            if (bytes_is(call->argv[at], "novalues")) resp_error(call->out, "ERR NOVALUES option can only be used in HSCAN");
            else reply_syntax(call);
            return false;
        }
    }
    return true;
}

/* The elements that a scan has found. `replies` has the elements of an array, without its head, since their number is not known before. */
struct found {
    struct call *call;
    const struct scan_options *options;
    struct shard *shard;
    enum key_type type;
    struct buf replies;
    size_t count, seen;
    size_t refused_bytes; /* the replies would have taken so many, and lack something; 0: they are whole */
};

static bool matches(const struct scan_options *o, struct bytes name) { return !o->has_match || glob_match(o->match, name, false); }

static bool is_shown(const struct call *call, struct bytes stored_name) {
    return !call->session || routing_shows(call->session->host, stored_name);
}

/* The replies are copied once their number is known, so they must fit twice. */
static void add_found(struct found *f, struct bytes text) {
    size_t bytes = 2 * (f->replies.len + text.len);
    if (bytes > 2 * RESP_SHORT_BYTES && bytes > reply_limit_bytes(f->call)) f->refused_bytes = bytes;
    if (!f->refused_bytes) resp_bulk(&f->replies, text);
}

static void put_found(struct call *call, const struct found *f) {
    if (f->refused_bytes) reply_limit_refuse(call, f->refused_bytes);
    resp_put(call->out, buf_bytes(&f->replies));
}

static void list_name(struct bytes stored_name, enum key_type type, void *arg) {
    struct found *f = arg;
    struct bytes name = database_shown(stored_name);
    if (!matches(f->options, name) || !is_shown(f->call, stored_name)) return;
    if (f->options->has_type && !bytes_is(f->options->type, type_table[type].name)) return;
    add_found(f, name);
    if (f->options->with_types) add_found(f, bytes_str(type_table[type].name));
    f->count += 1U + f->options->with_types;
}

static void list_key(struct shard *shard, struct key *key, void *arg) {
    list_name(key_name(key), scan_needs_types(((struct found *)arg)->options) ? key_type(shard, key) : KEY_NONE, arg);
}

static void visit_key(struct shard *shard, struct key *key, void *arg) {
    ((struct found *)arg)->seen++;
    list_key(shard, key, arg);
}

static void visit_field(struct field *field, void *arg) {
    struct found *f = arg;
    f->seen++;
    if (!matches(f->options, field_name(field))) return;
    add_found(f, field_name(field));
    f->count++;
    if (!type_table[f->type].read || f->options->names_only) return;
    struct scratch scratch;
    add_found(f, field_text(f->shard, f->type, field, &scratch));
    f->count++;
}

static void reply_found(struct call *call, struct found *f, uint64_t cursor) {
    char digits[24];
    resp_array(call->out, 2);
    resp_bulk(call->out, bytes_of(digits, bytes_from_i64((int64_t)cursor, digits)));
    resp_array(call->out, f->count);
    put_found(call, f);
    buf_fini(&f->replies);
}

/* key cursor [MATCH pattern] [COUNT count] */
void call_scan_fields(struct call *call, enum key_type type) {
    struct scan_options options;
    uint64_t cursor;
    if (!call_scan_cursor(call, call->argv[2], TABLE_TAGS, &cursor)) return;
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, type)) return;
    struct found found = {.call = call, .options = &options, .shard = place.shard, .type = type};
    uint32_t next = TABLE_TAGS;
    if (place.key) { /* Redis looks at the options of a key that is there only */
        if (!read_options(call, 3, type, &options)) return;
        next = key_field_scan(place.shard, place.key, type, (uint32_t)cursor, options.count, visit_field, &found);
    }
    reply_found(call, &found, next >= TABLE_TAGS ? 0 : next);
}

#define KEYS_AT_ONCE 8192 /* that KEYS looks at before other clients get a turn */
#define FAR_PAGE_NAMES 1000 /* a page may get a few times as many, and Lua unpacks at most 8,000 */

/* The state of a command between its turns. */
struct scan {
    struct found found;
    struct met_keys met;
    struct unnamed_keys unnamed;
    uint64_t cursor;
    size_t names_max; /* the page ends once it has so many */
    uint8_t database; /* the stored one: SWAPDB may come in between */
    bool is_spent;    /* it has looked at enough keys for now, although some had expired */
};

static void drop_scan(struct session *s, void *state) {
    struct scan *scan = state;
    buf_fini(&scan->found.replies);
    met_keys_fini(&scan->met, s->host->node);
    unnamed_fini(&scan->unnamed, s->host->node, true);
}

static const struct wait_reason LISTING = {.name = "keys", .state_bytes = sizeof(struct scan), .in_handler = true, .cancel = drop_scan};

/* Transactions and scripts cannot pause. */
static bool may_pause(const struct call *call) { return call->session && !call->in_transaction; }

static struct scan resume(struct call *call, uint64_t cursor, const struct scan_options *options) {
    struct scan *kept = may_pause(call) ? wait_state(call->session, &LISTING) : NULL;
    struct scan scan = kept ? *kept : (struct scan){.cursor = cursor, .names_max = SIZE_MAX, .database = call->database};
    if (kept) *kept = (struct scan){0};
    scan.found.call = call;
    scan.found.options = options;
    scan.unnamed.options = options;
    scan.unnamed.visit = list_name;
    call->database = scan.database;
    return scan;
}

static void pause_scan(struct call *call, const struct scan *scan, int64_t for_us) {
    *(struct scan *)call_park(call, &LISTING, call->mono_us + for_us) = *scan;
}

/* Lists the keys that are not in memory. False: the client waits for them, or has an error. */
static bool has_met_all(struct call *call, struct scan *scan) {
    enum met_news news;
    scan->unnamed.arg = &scan->found;
    while ((news = met_keys_visit(&scan->met, call, may_pause(call), list_key, &scan->found)) == MET_ALL && unnamed_count(&scan->unnamed))
        if ((news = unnamed_visit_some(&scan->unnamed, call, may_pause(call), &scan->met, scan->cursor)) != MET_ALL) break;
    if (news == MET_WAITS) pause_scan(call, scan, MET_LOOK_US);
    if (news == MET_LATE) drop_scan(call->session, scan);
    return news == MET_ALL;
}

static uint64_t end_of_keys(const struct call *call) { return (uint64_t)call->node->shard_count * TABLE_TAGS; }

static bool is_page_done(const struct call *call, const struct scan *scan) {
    const struct found *f = &scan->found;
    return scan->cursor >= end_of_keys(call) || scan->is_spent || f->seen >= f->options->count || f->count >= scan->names_max;
}

static bool takes_more(const struct call *call, const struct scan *scan) {
    return !is_page_done(call, scan) && !met_keys_are_enough(&scan->met, call->node) && unnamed_count(&scan->unnamed) < UNNAMED_MOST;
}

static bool scan_shard(struct call *call, uint32_t index, void *arg) {
    struct scan *scan = arg;
    struct found *found = &scan->found;
    size_t want = min_u64(found->options->count - found->seen, scan->names_max);
    uint32_t cursor = (uint32_t)(scan->cursor % TABLE_TAGS), end = unnamed_find_end(call, index, cursor, want);
    uint32_t next = met_keys_scan(&scan->met, call, index, cursor, end, want, visit_key, found, &found->seen);
    size_t unnamed = unnamed_add(&scan->unnamed, call, index, cursor, next);
    found->seen += unnamed;
    scan->cursor = (uint64_t)index * TABLE_TAGS + next;
    scan->is_spent = next != TABLE_TAGS && !scan->met.keys.len && !unnamed && found->options->count != SIZE_MAX;
    return next == TABLE_TAGS && takes_more(call, scan);
}

/* Goes on until it has seen as many keys as the options say. False: as has_met_all. */
static bool scan_on(struct call *call, struct scan *scan) {
    while (has_met_all(call, scan)) {
        if (is_page_done(call, scan)) return true;
        do call_each_shard(call, (uint32_t)(scan->cursor / TABLE_TAGS), scan_shard, scan);
        while (!met_keys_wait(&scan->met) && takes_more(call, scan));
    }
    return false;
}

/* Keys on the SSD have ghosts too. */
static bool may_lack_names(const struct node *node) {
    if (!node->tier) return node->memory.ghosts;
    for (uint32_t i = 0; i < node->shard_count; i++)
        if (shard_lacks_values(node->shards[i])) return true;
    return false;
}

static bool parse_scan(struct call *call, uint64_t *cursor, struct scan_options *options) {
    return call_scan_cursor(call, call->argv[1], end_of_keys(call), cursor) && read_options(call, 2, KEY_NONE, options);
}

static void cmd_scan(struct call *call) {
    struct scan_options options;
    uint64_t cursor;
    if (!parse_scan(call, &cursor, &options)) return;
    struct scan scan = resume(call, cursor, &options);
    bool may_ask_far = call->node->memory.ghosts && gossip_gets_ghosts(call->node->gossip);
    if (may_ask_far && options.count < UNNAMED_MOST / 2) options.count = UNNAMED_MOST / 2;
    if (may_ask_far && may_lack_names(call->node)) { /* a newly evicted key costs its page a far round trip */
        scan.names_max = max_u64(options.count, FAR_PAGE_NAMES);
        options.count = max_u64(options.count, KEYS_AT_ONCE);
    }
    if (!scan_on(call, &scan)) return;
    bool has_ended = scan.cursor >= end_of_keys(call);
    unnamed_fini(&scan.unnamed, call->node, has_ended);
    reply_found(call, &scan.found, has_ended ? 0 : scan.cursor);
}

static void cmd_keys(struct call *call) {
    struct scan_options options = {.match = call->argv[1], .has_match = true, .count = may_pause(call) ? KEYS_AT_ONCE : SIZE_MAX};
    struct scan scan = resume(call, 0, &options);
    scan.found.seen = 0;
    scan.is_spent = false;
    if (!scan_on(call, &scan)) return;
    if (scan.cursor < end_of_keys(call)) {
        pause_scan(call, &scan, 0);
        return;
    }
    unnamed_fini(&scan.unnamed, call->node, true);
    resp_array(call->out, scan.found.count);
    put_found(call, &scan.found);
    buf_fini(&scan.found.replies);
}

bool call_needs_names(const struct call *call) {
    if (call->command->handler != cmd_scan && call->command->handler != cmd_keys) return false;
    return may_lack_names(call->node) && call->session->host->ports.run;
}

void call_prefetch_names(const struct call *call) {
    struct buf error = {0};
    struct call unlocked = {.node = call->node, .command = call->command, .argv = call->argv, .argc = call->argc, .out = &error,
                            .now_ms = call->now_ms, .session = call->session, .database = call->database};
    struct scan_options options = {.match = call->argv[1], .has_match = true};
    uint64_t cursor = 0;
    if (call->command->handler == cmd_keys || parse_scan(&unlocked, &cursor, &options)) unnamed_prefetch(&unlocked, &options, cursor);
    buf_fini(&error);
}

#define DRAWS_EVICTED 8u /* after so many keys that have gone meanwhile, it takes one in memory */

struct draw {
    struct rng rng;
    struct scan *scan;
};

static bool awaits_name(const struct scan *scan) { return met_keys_wait(&scan->met) || unnamed_count(&scan->unnamed); }

static bool draw_key(struct call *call, uint32_t index, void *arg) {
    struct draw *draw = arg;
    struct shard *shard = call->node->shards[index];
    struct found *found = &draw->scan->found;
    bool may_wait = found->seen < DRAWS_EVICTED;
    uint64_t keys = shard_database_counts(shard, call->database).keys, spilled = may_wait ? shard_spilled_count(shard, call->database) : 0;
    uint64_t evicted = may_wait ? evicted_key_count(shard, call->database) : 0, pick = evicted ? rng_below(&draw->rng, keys) : 0;
    if (pick >= spilled && pick < evicted && unnamed_draw(&draw->scan->unnamed, call, index, &draw->rng)) {
        found->seen++;
        return false;
    }
    struct key *key = pick >= spilled ? shard_key_random(shard, call->database, &draw->rng, call->now_ms) : NULL;
    if (key) list_key(shard, key, found);
    if (!found->count && spilled) found->seen += met_keys_draw(&draw->scan->met, call, index, &draw->rng);
    if (!found->count && !spilled && keys && may_wait) found->seen += unnamed_draw(&draw->scan->unnamed, call, index, &draw->rng);
    return !found->count && !awaits_name(draw->scan);
}

/* Chooses a shard, with a probability by its number of keys, and then one of its keys. If all keys of the shard have expired, the next
 * shard that has a key is taken. */
static void draw_once(struct call *call, struct draw *draw) {
    uint64_t keys = node_database_counts(call->node, call->database).keys, pick = keys ? rng_below(&draw->rng, keys) : 0, here;
    uint32_t first = 0, shards = call->node->shard_count;
    for (; first < shards - 1 && pick >= (here = shard_database_counts(call->node->shards[first], call->database).keys); first++) pick -= here;
    if (keys) call_each_shard(call, first, draw_key, draw);
    if (keys && !draw->scan->found.count && !awaits_name(draw->scan)) call_each_shard(call, 0, draw_key, draw);
}

static void cmd_randomkey(struct call *call) {
    struct scan_options options = {0};
    struct scan scan = resume(call, 0, &options);
    struct draw draw = {call_rng(call), &scan};
    scan.met.may_omit = true;
    do {
        if (!has_met_all(call, &scan)) return;
        if (!scan.found.count) draw_once(call, &draw);
    } while (awaits_name(&scan));
    if (!scan.found.count) resp_null(call->out);
    put_found(call, &scan.found);
    buf_fini(&scan.found.replies);
}

static const struct command rows[] = {
    {"keys", cmd_keys, 2, COMMAND_READ | COMMAND_EVERY_SHARD, NO_KEYS, "@dangerous request_policy:all_shards nondeterministic_output_order", "pattern",
     "1.0.0", "O(N) for N keys", "List the keys that match a pattern", .fan_out = FAN_OUT_LIST},
    {"scan", cmd_scan, -2, COMMAND_READ | COMMAND_EVERY_SHARD, NO_KEYS, "nondeterministic_output request_policy:special response_policy:special",
     "cursor [MATCH pattern] [COUNT count] [TYPE type] [WITHTYPE]", "2.8.0", "O(1) a call, O(N) for all N keys",
     "List the keys, some at a time", .fan_out = FAN_OUT_CURSORS},
    {"randomkey", cmd_randomkey, 1, COMMAND_READ | COMMAND_EVERY_SHARD, NO_KEYS,
     "request_policy:all_shards response_policy:special nondeterministic_output", "", "1.0.0", "O(1)",
     "Get a random key", .fan_out = FAN_OUT_ANY},
};
COMMAND_TABLE(scan_commands, "generic", rows);
