/* The messages that a stream remembers of its producers, and XCFGSET, which says for how long.
 *
 * The records are elements of consumer groups (lattice/values/group.h), in the part for consumers of three fixed groups. These have no
 * position, so no command and no release takes them for groups. They travel and merge like other elements, and go with their stream.
 *
 *   group      name                          value
 *   BY_MESSAGE producer (8) | message (8)    when it was added (8) | id of the entry (16)
 *   BY_AGE     producer (8) | entry id (16)  when it was added (8) | message (8)
 *   LIMITS                                   seconds (8) | messages of each producer (8)
 *
 * Producers and messages are known by their keyed hashes. Each new record removes old ones of its own producer, and expired ones of another
 * producer, which may never send again. Two nodes that get a message concurrently both add it. */
#include "net/commands/types/producer.h"

#include "core/big_endian.h"
#include "net/clients/events.h"
#include "net/commands/types/stream_group.h"

enum record { BY_MESSAGE = 1, BY_AGE, LIMITS };

#define NUMBER_BYTES ((size_t)8)
#define NAME_BYTES_MAX (GROUP_PREFIX_BYTES + NUMBER_BYTES + STREAM_ID_BYTES)
#define FORGOTTEN_MAX 4 /* records of one producer that one XADD may remove */

/* A name or a value: up to three numbers. */
struct numbers {
    size_t count;
    uint64_t at[3];
};

static struct bytes put_numbers(struct numbers numbers, uint8_t *out) {
    for (size_t i = 0; i < numbers.count; i++) put_big_endian(out + i * NUMBER_BYTES, numbers.at[i], NUMBER_BYTES);
    return bytes_of(out, numbers.count * NUMBER_BYTES);
}

/* Missing numbers read as 0, since a peer may have sent any bytes. */
static struct numbers take_numbers(struct bytes text) {
    struct numbers numbers = {0};
    for (; numbers.count < 3 && (numbers.count + 1) * NUMBER_BYTES <= text.len; numbers.count++)
        numbers.at[numbers.count] = take_big_endian(text.data + numbers.count * NUMBER_BYTES, NUMBER_BYTES);
    return numbers;
}

static struct bytes name_of(enum record record, struct numbers name, uint8_t out[NAME_BYTES_MAX]) {
    group_write_prefix(record, GROUP_CONSUMER, out);
    return bytes_of(out, GROUP_PREFIX_BYTES + put_numbers(name, out + GROUP_PREFIX_BYTES).len);
}

/* The count of the result is 0 if there is no such record. */
static struct numbers read_record(const struct stream *s, enum record record, struct numbers name) {
    uint8_t text[NAME_BYTES_MAX];
    const struct field *field = s->place.key ? key_field(s->place.shard, s->place.key, KEY_GROUP, name_of(record, name, text)) : NULL;
    return take_numbers(field ? group_value(s, field) : (struct bytes){0});
}

static void write_record(const struct call *call, const struct stream *s, enum record record, struct numbers name, struct numbers value) {
    uint8_t name_text[NAME_BYTES_MAX], value_text[sizeof value.at];
    struct bytes stored = name_of(record, name, name_text);
    shard_write_field(s->place.shard, s->place.ref, KEY_GROUP, stored, put_numbers(value, value_text), call->now_ms);
}

static void remove_record(const struct call *call, const struct stream *s, enum record record, struct numbers name) {
    uint8_t text[NAME_BYTES_MAX];
    shard_remove_field(s->place.shard, s->place.ref, KEY_GROUP, name_of(record, name, text), call->now_ms);
}

/* -------------------------------------------------------------------- limits */

enum limit { SECONDS, MESSAGES, LIMIT_COUNT };

static struct numbers limits_of(const struct stream *s) {
    struct numbers limits = read_record(s, LIMITS, (struct numbers){0});
    return limits.count == LIMIT_COUNT ? limits : (struct numbers){LIMIT_COUNT, {[SECONDS] = 100, [MESSAGES] = 100}};
}

static bool has_expired(const struct call *call, const struct numbers *limits, uint64_t added_ms) {
    return added_ms < (uint64_t)call->now_ms && ((uint64_t)call->now_ms - added_ms) / 1000 >= limits->at[SECONDS];
}

/* ---------------------------------------------------------------- forgetting */

/* Walks over the records BY_AGE from this name on. */
static struct group_walk walk_by_age(const struct stream *s, struct numbers name) {
    uint8_t text[NAME_BYTES_MAX];
    return walk_from(s, BY_AGE, GROUP_CONSUMER, name_of(BY_AGE, name, text));
}

struct aged {
    struct numbers name, value;
};

/* Finds the oldest record of this producer, or else of the next one. False: there is none. */
static bool find_oldest(const struct stream *s, uint64_t producer, struct aged *out) {
    struct group_walk walk = walk_by_age(s, (struct numbers){1, {producer}});
    struct bytes name;
    const struct field *field = next_of_group(&walk, &name);
    if (field) *out = (struct aged){take_numbers(name), take_numbers(group_value(s, field))};
    return field != NULL;
}

static uint64_t count_records(const struct stream *s, uint64_t producer) {
    return walk_by_age(s, (struct numbers){3, {producer, UINT64_MAX, UINT64_MAX}}).walk.rank -
           walk_by_age(s, (struct numbers){1, {producer}}).walk.rank;
}

/* If the message has a newer entry by now, that record stays. */
static void forget(const struct call *call, struct stream *s, const struct aged *aged) {
    struct numbers message = {2, {aged->name.at[0], aged->value.at[1]}}, known = read_record(s, BY_MESSAGE, message);
    if (known.at[1] == aged->name.at[1] && known.at[2] == aged->name.at[2]) remove_record(call, s, BY_MESSAGE, message);
    remove_record(call, s, BY_AGE, aged->name);
    open_again(call, s);
}

static void make_room(const struct call *call, struct stream *s, struct message m) {
    struct numbers limits = limits_of(s);
    struct aged aged;
    for (int i = 0; i < FORGOTTEN_MAX && find_oldest(s, m.producer, &aged) && aged.name.at[0] == m.producer; i++) {
        if (count_records(s, m.producer) < limits.at[MESSAGES] && !has_expired(call, &limits, aged.value.at[0])) break;
        forget(call, s, &aged);
    }
    for (int i = 0; i < FORGOTTEN_MAX; i++) { /* the hash of the message picks a producer at random */
        if (!(find_oldest(s, m.hash, &aged) || find_oldest(s, 0, &aged)) || !has_expired(call, &limits, aged.value.at[0])) break;
        forget(call, s, &aged);
    }
}

/* ---------------------------------------------------------------------- XADD */

bool producer_is_option(const struct call *call, size_t at) {
    return (at + 2 < call->argc && bytes_is(call->argv[at], "idmp")) || (at + 1 < call->argc && bytes_is(call->argv[at], "idmpauto"));
}

bool producer_read_option(struct call *call, size_t *at, struct message_name *name) {
    bool named = bytes_is(call->argv[*at], "idmp"), again = name->producer.len;
    name->producer = call->argv[++*at];
    if (named) name->message = call->argv[++*at];
    if (again)
        resp_error(call->out, "ERR syntax error, IDMP/IDMPAUTO specified multiple times");
    else if (!name->producer.len && named)
        resp_error(call->out, "ERR syntax error, IDMP requires a non-empty producer ID");
    else if (!name->producer.len)
        resp_error(call->out, "ERR syntax error, IDMPAUTO requires a non-empty producer ID");
    else if (named && !name->message.len)
        resp_error(call->out, "ERR syntax error, IDMP requires a non-empty idempotent ID");
    else
        return true;
    return false;
}

struct message producer_message(const struct call *call, const struct stream *s, const struct message_name *name, size_t fields) {
    struct message m = {group_hash(s, name->producer), group_hash(s, name->message)};
    for (size_t i = fields; i < call->argc && !name->message.len; i += 2) { /* a sum, since the order of the fields does not count */
        struct numbers pair = {2, {group_hash(s, call->argv[i]), group_hash(s, call->argv[i + 1])}};
        uint8_t text[sizeof pair.at];
        m.hash += group_hash(s, put_numbers(pair, text));
    }
    return m;
}

bool producer_recall(const struct call *call, const struct stream *s, struct message m, struct stream_id *id) {
    struct numbers known = read_record(s, BY_MESSAGE, (struct numbers){2, {m.producer, m.hash}}), limits = limits_of(s);
    if (!known.count || has_expired(call, &limits, known.at[0])) return false;
    *id = (struct stream_id){known.at[1], known.at[2]};
    return true;
}

void producer_remember(struct call *call, struct stream *s, struct message m, struct stream_id id) {
    uint64_t now_ms = (uint64_t)call->now_ms;
    make_room(call, s, m);
    if (events_collected) command_notify_plainly(call); /* else the removal of records would be reported as "xtrim" */
    write_record(call, s, BY_MESSAGE, (struct numbers){2, {m.producer, m.hash}}, (struct numbers){3, {now_ms, id.ms, id.number}});
    write_record(call, s, BY_AGE, (struct numbers){3, {m.producer, id.ms, id.number}}, (struct numbers){2, {now_ms, m.hash}});
    open_again(call, s);
}

/* ------------------------------------------------------------------- XCFGSET */

/* Returns an error, or NULL. */
static const char *read_limits(const struct call *call, struct numbers *limits) {
    static const struct {
        const char *word, *twice, *outside;
        int64_t most;
    } options[LIMIT_COUNT] = {
        {"idmp-duration", "ERR IDMP-DURATION specified multiple times", "ERR IDMP-DURATION must be between 1 and 86400 seconds", 86400},
        {"idmp-maxsize", "ERR IDMP-MAXSIZE specified multiple times", "ERR IDMP-MAXSIZE must be between 1 and 10000 entries", 10000}};
    bool given[LIMIT_COUNT] = {false};
    for (size_t i = 2; i < call->argc; i += 2) {
        enum limit limit = bytes_is(call->argv[i], options[SECONDS].word) ? SECONDS : MESSAGES;
        int64_t value = 0;
        if (!bytes_is(call->argv[i], options[limit].word) || i + 1 == call->argc) return ERROR_SYNTAX;
        if (given[limit]) return options[limit].twice;
        if (!bytes_to_i64(call->argv[i + 1], &value)) return ERROR_NOT_INTEGER;
        if (value < 1 || value > options[limit].most) return options[limit].outside;
        given[limit] = true;
        limits->at[limit] = (uint64_t)value;
    }
    return call->argc > 2 ? NULL : "ERR At least one parameter must be specified";
}

/* Changing the limits removes all records, as in Redis. */
static void cmd_xcfgset(struct call *call) {
    struct stream s;
    if (!open_stream(call, call->argv[1], &s)) return;
    struct numbers before = limits_of(&s), limits = before;
    const char *error = s.place.key ? read_limits(call, &limits) : "ERR no such key";
    if (error) {
        resp_error(call->out, error);
        return;
    }
    resp_status(call->out, "OK");
    if (limits.at[SECONDS] == before.at[SECONDS] && limits.at[MESSAGES] == before.at[MESSAGES]) return;
    write_record(call, &s, LIMITS, (struct numbers){0}, limits);
    open_again(call, &s);
    remove_group(call, &s, BY_MESSAGE);
    remove_group(call, &s, BY_AGE);
}

static const struct command rows[] = {
    {"xcfgset", cmd_xcfgset, -2, COMMAND_WRITE | COMMAND_NO_NUMBER, USES("RW update 1"), "fast",
     "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]", "8.6.0", "O(N*log(N)) for N messages that are remembered",
     "Set for how long a stream remembers the messages of XADD IDMP, and how many of each producer", ORDERED},
};
COMMAND_TABLE(producer_commands, "stream", rows);
