/* HyperLogLogs: PFADD, PFCOUNT, PFMERGE. They are strings, in the format of Redis (lattice/values/hll.h).
 *
 * If two nodes add members at the same time, both count: concurrent HyperLogLogs are merged whenever the string is read (lattice/values/type.c).
 * Redis keeps the last count in the string. Here a read never writes. So each thread remembers the last counts of dense strings, by a hash
 * of the string, which takes a twentieth of the time. */
#include <math.h>

#include "core/hot.h"
#include "lattice/values/hash.h"
#include "net/engine/command.h"

#define INDEX_BITS 14u
#define RANK_TOP (64 - INDEX_BITS + 1) /* the highest rank that a member can have */

/* ------------------------------------------------------------------- members */

/* MurmurHash64A of Austin Appleby, with the seed that Redis uses. */
static uint64_t hash_member(struct bytes member) {
    const uint64_t multiplier = 0xc6a4a7935bd1e995;
    uint64_t hash = 0xadc83b19 ^ member.len * multiplier, word;
    for (; member.len >= sizeof word; member.data += sizeof word, member.len -= sizeof word) {
        memcpy(&word, member.data, sizeof word);
        word *= multiplier;
        hash = (hash ^ (word ^ word >> 47) * multiplier) * multiplier;
    }
    if (member.len) {
        word = 0;
        memcpy(&word, member.data, member.len);
        hash = (hash ^ word) * multiplier;
    }
    hash = (hash ^ hash >> 47) * multiplier;
    return hash ^ hash >> 47;
}

/* The rank is the number of zeros behind the index, plus one. */
static unsigned rank_of(uint64_t hash) { return (unsigned)__builtin_ctzll(hash >> INDEX_BITS | UINT64_C(1) << (RANK_TOP - 1)) + 1; }

/* ------------------------------------------------------------------ counting */

/* The two series of Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017), for registers that are full, and for
 * those that are empty. Each ends when a step no longer changes the sum. */
static double share_of_full(double x) {
    if (x == 0 || x == 1) return 0;
    double sum = 1 - x, weight = 1, last;
    do {
        x = sqrt(x);
        last = sum;
        weight *= 0.5;
        sum -= pow(1 - x, 2) * weight;
    } while (sum != last);
    return sum / 3;
}

static double share_of_empty(double x) {
    if (x == 1) return INFINITY;
    double sum = x, weight = 1, last;
    do {
        x *= x;
        last = sum;
        sum += x * weight;
        weight += weight;
    } while (sum != last);
    return sum;
}

static int64_t estimate_by(const struct hll_ranks *ranks) {
    const double m = HLL_REGISTERS, alpha = 0.721347520444481703680; /* 1 / (2 ln 2) */
    double sum = m * share_of_full((m - ranks->with[RANK_TOP]) / m);
    for (unsigned rank = RANK_TOP - 1; rank; rank--) sum = (sum + ranks->with[rank]) * 0.5;
    sum += m * share_of_empty(ranks->with[0] / m);
    return llroundl((long double)(alpha * m * m / sum));
}

static int64_t estimate(const struct hll_registers *registers) {
    struct hll_ranks ranks;
    hll_count_ranks(registers, &ranks);
    return estimate_by(&ranks);
}

/* ------------------------------------------------------------------ commands */

/* Reads the string at a key, or nothing if there is none. False after an error: it is no HyperLogLog. */
static bool read_text(struct call *call, const struct place *place, struct scratch *scratch, struct bytes *out) {
    if (!call_expects(call, place, KEY_STRING)) return false;
    *out = place_text(place, scratch);
    if (!place->key || hll_is(*out)) return true;
    return call_fail(call, "WRONGTYPE Key is not a valid HyperLogLog string value.");
}

static void reply_corrupted(struct call *call) { resp_error(call->out, "INVALIDOBJ Corrupted HLL object detected"); }

static void write_empty(struct buf *text) {
    static const struct hll_registers nothing;
    uint8_t empty[HLL_DENSE_BYTES];
    buf_put_bytes(text, hll_write(&nothing, false, empty));
}

/* Raises a register to a rank. `text` gets a copy of `old` with the first change. False: the string is corrupted. */
static bool raise_to(struct buf *text, struct bytes old, unsigned index, unsigned rank) {
    struct hll_place place;
    if (!hll_find(text->len ? buf_bytes(text) : old, index, &place)) return false;
    if (place.rank >= rank) return true;
    if (!text->len) buf_put_bytes(text, old);
    return hll_raise(text, &place, rank);
}

#define PATCHES_MAX 64u /* with more, a dense string is copied and sent whole */

/* The changes of a dense string, which is not copied. */
struct raises {
    unsigned count;
    struct { unsigned index, rank; } at[PATCHES_MAX];
};

/* False if there are too many. */
static bool find_raises(const struct call *call, struct bytes text, struct raises *out) {
    out->count = 0;
    for (size_t i = 2; i < call->argc; i++) {
        uint64_t hash = hash_member(call->argv[i]);
        struct hll_place place;
        if (!hll_find(text, (unsigned)(hash % HLL_REGISTERS), &place) || place.rank >= rank_of(hash)) continue;
        if (out->count == PATCHES_MAX) return false;
        out->at[out->count].index = place.index;
        out->at[out->count++].rank = rank_of(hash);
    }
    return true;
}

static void raise_in_place(const struct call *call, struct place *place, struct bytes text, const struct raises *raises) {
    struct scratch scratch;
    uint8_t bytes[HLL_GROUP_BYTES];
    size_t at = hll_outdated_byte(text, bytes);
    if (at) shard_patch(place->shard, place->ref, at, bytes_of(bytes, 1), call->now_ms);
    for (unsigned i = 0; i < raises->count; i++) {
        struct hll_place reg;
        call_place_again(call, place);
        text = place_text(place, &scratch);
        if (!hll_find(text, raises->at[i].index, &reg) || reg.rank >= raises->at[i].rank) continue; /* two members may share a register */
        at = hll_raised_group(text, &reg, raises->at[i].rank, bytes);
        shard_patch(place->shard, place->ref, at, bytes_of(bytes, sizeof bytes), call->now_ms);
    }
}

/* Nothing is written if no register changes: all members were there, or seem so. */
static void cmd_pfadd(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct scratch scratch;
    struct buf text = {0};
    struct bytes old;
    bool good = true;
    if (!read_text(call, &place, &scratch, &old)) return;
    struct raises raises;
    if (place.key && hll_is_dense(old) && shard_patches_in_place(old.len) && find_raises(call, old, &raises)) {
        if (raises.count) raise_in_place(call, &place, old, &raises);
        resp_integer(call->out, raises.count > 0);
        return;
    }
    if (!place.key) write_empty(&text);
    for (size_t i = 2; good && i < call->argc; i++) {
        uint64_t hash = hash_member(call->argv[i]);
        good = raise_to(&text, old, (unsigned)(hash % HLL_REGISTERS), rank_of(hash));
    }
    if (good && text.len) shard_edit(place.shard, place.ref, buf_bytes(&text), call->now_ms);
    if (good)
        resp_integer(call->out, text.len > 0);
    else
        reply_corrupted(call);
    buf_fini(&text);
}

/* The count that Redis had stored. Its highest bit is set if the string has changed since. */
static bool stored_count(struct bytes text, int64_t *count) {
    memcpy(count, text.data + 8, sizeof *count);
    return *count >= 0;
}

/* Merges the HyperLogLogs argv[1 ...]. *dense: one of them was dense. */
static bool join_all(struct call *call, struct hll_registers *all, bool *dense) {
    for (size_t i = 1; i < call->argc; i++) {
        struct place place = call_place(call, call->argv[i]);
        struct scratch scratch;
        struct bytes text;
        if (!read_text(call, &place, &scratch, &text)) return false;
        if (!place.key) continue;
        *dense = *dense || hll_is_dense(text);
        if (hll_join(all, text)) continue;
        reply_corrupted(call);
        return false;
    }
    return true;
}

#define COUNTS_KEPT 64u

/* Returns where this thread keeps the count of this string. *known: it is there. */
static int64_t *count_of(const struct call *call, struct bytes text, bool *known) {
    static _Thread_local struct {
        uint64_t hash;
        int64_t count;
    } counts[COUNTS_KEPT];
    uint64_t seed;
    memcpy(&seed, &call->node->seed, sizeof seed);
    uint64_t hash = hash_content(text, seed), at = hash % COUNTS_KEPT;
    *known = counts[at].hash == hash;
    counts[at].hash = hash;
    return &counts[at].count;
}

static OUTLINED int64_t count_dense(struct bytes text) {
    struct hll_registers registers = {0};
    return hll_join(&registers, text) ? estimate(&registers) : -1;
}

static void count_one(struct call *call, struct bytes text) {
    struct hll_ranks ranks;
    bool known;
    if (hll_is_dense(text)) {
        int64_t *count = count_of(call, text, &known);
        if (!known) *count = count_dense(text);
        resp_integer(call->out, *count);
    } else if (hll_count_sparse(text, &ranks)) {
        resp_integer(call->out, estimate_by(&ranks));
    } else {
        reply_corrupted(call);
    }
}

static void count_at(struct call *call, struct bytes key) {
    struct place place = call_place(call, key);
    struct scratch scratch;
    struct bytes text;
    int64_t count = 0;
    if (!read_text(call, &place, &scratch, &text)) return;
    if (!place.key || stored_count(text, &count)) resp_integer(call->out, count);
    else count_one(call, text);
}

static OUTLINED void count_union(struct call *call) {
    struct hll_registers all = {0};
    bool dense = false;
    if (join_all(call, &all, &dense)) resp_integer(call->out, estimate(&all));
}

static void cmd_pfcount(struct call *call) {
    if (call->argc == 2) count_at(call, call->argv[1]);
    else count_union(call);
}

/* Raises the registers of the destination, which keeps the form that it has, unless a source is dense. False: it is corrupted. */
static bool merge_into(struct buf *text, struct bytes old, const struct hll_registers *all, bool dense) {
    uint8_t whole[HLL_DENSE_BYTES];
    if (!old.len || hll_is_dense(old) || dense) {
        struct bytes merged = hll_write(all, dense, whole);
        buf_put_bytes(text, merged);
        if (old.len) memcpy(text->data + 5, old.data + 5, HLL_HEADER_BYTES - 5);
    } else {
        buf_put_bytes(text, old);
        for (unsigned i = 0; i < HLL_REGISTERS; i++)
            if (all->rank[i] && !raise_to(text, old, i, all->rank[i])) return false;
    }
    text->data[15] |= 0x80;
    return true;
}

/* The destination is one of the sources. */
static void cmd_pfmerge(struct call *call) {
    struct hll_registers all = {0};
    struct buf text = {0};
    struct scratch scratch;
    bool dense = false;
    if (!join_all(call, &all, &dense)) return;
    struct place to = call_locate(call, call->argv[1]);
    call_place_again(call, &to);
    struct bytes old = place_text(&to, &scratch);
    if (merge_into(&text, old, &all, dense)) {
        if (!bytes_equal(buf_bytes(&text), old)) shard_edit(to.shard, to.ref, buf_bytes(&text), call->now_ms);
        resp_status(call->out, "OK");
    } else {
        reply_corrupted(call);
    }
    buf_fini(&text);
}

static const struct command rows[] = {
    {"pfadd", cmd_pfadd, -2, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW insert 1"), "fast", "key [element [element ...]]", "2.8.9",
     "O(1) for each element", "Add elements to a HyperLogLog, which estimates how many different ones there are", TELLS("pfadd"),
     .edits_string = true},
    {"pfcount", cmd_pfcount, -2, COMMAND_READ, USES("RW access exact 1:-1,1,0"), "", "key [key ...]", "2.8.9", "O(N) for N keys",
     "Estimate how many different elements were added to HyperLogLogs", .import = IMPORT_AS_WRITE},
    {"pfmerge", cmd_pfmerge, -2, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access insert 1;RO access 2:-1,1,0"), "",
     "destination [source [source ...]]", "2.8.9", "O(N) for N keys", "Merge HyperLogLogs into one", TELLS("pfadd"), .edits_string = true},
};
COMMAND_TABLE(hyperloglog_commands, "hyperloglog", rows);
