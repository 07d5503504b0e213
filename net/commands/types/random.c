/* Random members and fields: SPOP, SRANDMEMBER, ZRANDMEMBER, HRANDFIELD.
 *
 * There are two ways to choose `want` different members of `have`:
 * - Few members are drawn one by one. A member that was drawn before is drawn again. The time depends on `want`, not on the size of the
 *   set.
 * - Many members are chosen in one pass over the set. Each is taken with the probability (members still wanted / members still to come).
 *   This is selection sampling (Knuth 3.4.2).
 * Up to a third of the set counts as few, so that less than half of the draws repeat. */
#include "net/engine/command.h"

struct pick {
    struct call *call;
    struct place place;
    struct rng rng;
    uint64_t have;
    bool values; /* reply with values or scores, too */
    bool pops;   /* SPOP, whose reply is a set; that of SRANDMEMBER is an array */
};

/* Returns false after the error WRONGTYPE. */
static bool pick_from(struct call *call, enum key_type type, struct pick *p) {
    *p = (struct pick){.call = call, .place = call_place(call, call->argv[1]), .rng = call_rng(call)};
    if (!call_expects(call, &p->place, type)) return false;
    p->have = p->place.key ? key_field_count(p->place.key, type) : 0;
    return true;
}

static struct field *draw(struct pick *p) { return key_field_random(p->place.key, p->place.type, &p->rng); }

static void put(struct pick *p, const struct field *field) {
    struct scratch scratch;
    struct buf *out = p->call->out;
    if (p->values) resp_pair(out);
    resp_bulk(out, field_name(field));
    if (!p->values) return;
    struct bytes value = field_text(p->place.shard, p->place.type, field, &scratch);
    if (p->place.type == KEY_ZSET) resp_double(out, value);
    else resp_bulk(out, value);
}

static void put_one(struct pick *p) {
    if (p->have)
        put(p, draw(p));
    else
        resp_null(p->call->out);
}

/* Adds a field to a hash table with open addressing, which is at most half full. Returns false if it was there. */
static bool remember(const struct field **seen, uint64_t mask, const struct field *field) {
    uint64_t state = (uintptr_t)field, at = rng_mix(&state) & mask;
    while (seen[at] && seen[at] != field) at = (at + 1) & mask;
    bool fresh = !seen[at];
    seen[at] = field;
    return fresh;
}

static void put_few(struct pick *p, uint64_t want) {
    uint64_t slots = 16;
    while (slots < want * 2) slots *= 2;
    const struct field **seen = mem_zero(slots, sizeof *seen);
    while (want) {
        const struct field *field = draw(p);
        if (!remember(seen, slots - 1, field)) continue;
        put(p, field);
        want--;
    }
    mem_free(seen);
}

static void put_many(struct pick *p, uint64_t want) {
    uint64_t left = p->have;
    size_t at = 0;
    for (struct field *f; want && (f = key_field_next(p->place.key, p->place.type, &at)); left--) {
        if (rng_below(&p->rng, left) >= want) continue;
        put(p, f);
        want--;
    }
}

static void put_head(const struct pick *p, uint64_t count) {
    if (p->pops) resp_set(p->call->out, count);
    else if (p->values) resp_pairs(p->call->out, count);
    else resp_array(p->call->out, count);
}

static void put_different(struct pick *p, uint64_t want) {
    if (want > p->have) want = p->have;
    put_head(p, want);
    if (want < p->have / 3)
        put_few(p, want);
    else
        put_many(p, want);
}

/* Draws from a copy of the pick, and so the very members that the reply would have. Returns true after the error. */
static bool repeats_exceed(struct pick trial, uint64_t want) {
    struct call *call = trial.call;
    uint64_t bytes = want >> 60 ? UINT64_MAX : want * (sizeof "$0\r\n\r\n" - 1);
    for (; !call_would_exceed(call, call->out->len, bytes); want--) {
        if (!want) return false;
        struct scratch scratch;
        const struct field *field = draw(&trial);
        bytes += field_name(field).len + (trial.values ? field_text(trial.place.shard, trial.place.type, field, &scratch).len : 0);
    }
    return true;
}

static void put_repeats(struct pick *p, uint64_t want) {
    struct buf *out = p->call->out;
    size_t start = out->len;
    if (!p->have) want = 0;
    if (repeats_exceed(*p, want)) return;
    put_head(p, want);
    for (; want && !call_exceeds(p->call, start); want--) put(p, draw(p));
}

/* Refuses INT64_MIN, because it cannot be negated. */
static bool read_count(struct call *call, int64_t *count) {
    bool number = bytes_to_i64(call->argv[2], count);
    if (!number)
        reply_not_integer(call);
    else if (*count == INT64_MIN)
        resp_error(call->out, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807");
    return number && *count != INT64_MIN;
}

static void put_counted(struct pick *p, int64_t count) {
    if (count < 0)
        put_repeats(p, (uint64_t)-count);
    else
        put_different(p, (uint64_t)count);
}

/* SRANDMEMBER key [count] */
static void cmd_srandmember(struct call *call) {
    struct pick pick;
    int64_t count = 0;
    if (call_fail_if(call, call->argc > 3, ERROR_SYNTAX)) return;
    if (call->argc == 3 && !read_count(call, &count)) return;
    if (!pick_from(call, KEY_SET, &pick)) return;
    if (call->argc == 3)
        put_counted(&pick, count);
    else
        put_one(&pick);
}

/* key [count [WITHVALUES]]; sorted sets have WITHSCORES instead */
static void random_fields(struct call *call, enum key_type type, const char *with_values) {
    struct pick pick;
    int64_t count = 0;
    bool values = call->argc == 4 && bytes_is(call->argv[3], with_values);
    if (call->argc > 2 && !read_count(call, &count)) return;
    if (call_fail_if(call, call->argc > 4 || (call->argc == 4 && !values), ERROR_SYNTAX)) return;
    if (call_fail_if(call, values && (count > INT64_MAX / 2 || count < -(INT64_MAX / 2)), "ERR value is out of range")) return;
    if (!pick_from(call, type, &pick)) return;
    pick.values = values;
    if (call->argc > 2)
        put_counted(&pick, count);
    else
        put_one(&pick);
}

static void cmd_hrandfield(struct call *call) { random_fields(call, KEY_HASH, "withvalues"); }
static void cmd_zrandmember(struct call *call) { random_fields(call, KEY_ZSET, "withscores"); }

/* Copies the name, since removing the member frees it. */
static void pop_one(struct pick *p, struct buf *name) {
    buf_set(name, field_name(draw(p)));
    resp_bulk(p->call->out, buf_bytes(name));
    shard_remove_field(p->place.shard, p->place.ref, KEY_SET, buf_bytes(name), p->call->now_ms);
}

static void pop_all(struct pick *p) {
    put_different(p, p->have);
    if (p->have) shard_remove(p->place.shard, p->place.ref, REMOVAL_EMPTIED, p->call->now_ms);
}

static void pop_many(struct pick *p, uint64_t want) {
    struct buf name = {0};
    put_head(p, want);
    for (; want; want--) {
        pop_one(p, &name);
        p->place.key = shard_find(p->place.shard, p->place.ref, p->call->now_ms);
    }
    buf_fini(&name);
}

/* SPOP key [count] */
static void cmd_spop(struct call *call) {
    struct pick pick;
    int64_t count = 1;
    if (call_fail_if(call, call->argc > 3, ERROR_SYNTAX)) return;
    if (call->argc == 3 && !call_at_least(call, call->argv[2], 0, "ERR value is out of range, must be positive", &count)) return;
    if (!pick_from(call, KEY_SET, &pick)) return;
    pick.pops = true;
    struct buf name = {0};
    if (call->argc == 2 && pick.have)
        pop_one(&pick, &name);
    else if (call->argc == 2)
        resp_null(call->out);
    else if ((uint64_t)count >= pick.have)
        pop_all(&pick);
    else
        pop_many(&pick, (uint64_t)count);
    buf_fini(&name);
}

static const struct command hash_rows[] = {
    {"hrandfield", cmd_hrandfield, -2, COMMAND_READ, USES("RO access 1"), "nondeterministic_output", "key [count [WITHVALUES]]", "6.2.0",
     "O(N) for N fields returned", "Get random fields"},
};
COMMAND_TABLE(random_hash_commands, "hash", hash_rows);

static const struct command zset_rows[] = {
    {"zrandmember", cmd_zrandmember, -2, COMMAND_READ, USES("RO access 1"), "nondeterministic_output", "key [count [WITHSCORES]]", "6.2.0",
     "O(N) for N members returned", "Get random members"},
};
COMMAND_TABLE(random_zset_commands, "sorted-set", zset_rows);

static const struct command set_rows[] = {
    {"spop", cmd_spop, -2, COMMAND_WRITE, USES("RW access delete takes_counted 1"), "fast nondeterministic_output", "key [count]", "1.0.0",
     "O(N) for N members returned", "Remove and return random members", TELLS_TAKING("spop"), ORDERED},
    {"srandmember", cmd_srandmember, -2, COMMAND_READ, USES("RO access 1"), "nondeterministic_output", "key [count]", "1.0.0", "O(N) for N members returned",
     "Get random members"},
};
COMMAND_TABLE(random_set_commands, "set", set_rows);
