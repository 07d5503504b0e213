#include "lattice/values/type.h"

#include "lattice/values/score.h"
#include "lattice/values/stream.h"

/* Fields of hashes: the newest write, plus the increments if it is a number. */
static struct bytes read_text(const struct element *e, const struct replicas *replicas, struct scratch *scratch) {
    const struct sibling *base = element_newest(e, replicas);
    struct bytes text = base ? bytes_of(base->data, base->len) : bytes_of("0", 1);
    if (!element_has_increments(e)) return text;
    __int128 number = 0;
    if (fixed_parse(text, &number) != STATUS_OK) return text;
    return bytes_of(scratch->text, fixed_print(fixed_add(number, element_sum(e)), scratch->text));
}

/* Strings: the same. But if the newest write is a HyperLogLog, all those that were written concurrently are merged, so that no node's PFADD
 * is lost. Each node writes the same bytes, because they depend on the registers only. */
static struct bytes read_string(const struct element *e, const struct replicas *replicas, struct scratch *scratch) {
    struct bytes text = read_text(e, replicas, scratch);
    if (e->sibling_count < 2 || !hll_is(text)) return text;
    struct hll_registers all = {0};
    bool dense = false;
    if (!hll_join(&all, text)) return text;
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        struct bytes other = bytes_of(e->siblings[i].data, e->siblings[i].len);
        if (hll_is(other) && hll_join(&all, other)) dense = dense || hll_is_dense(other);
    }
    return hll_write(&all, dense, (uint8_t *)scratch->text);
}

static struct bytes read_score(const struct element *e, const struct replicas *replicas, struct scratch *scratch) {
    return score_pack(score_of(e, replicas), scratch->text);
}

/* Items of lists, and parts of consumer groups, have no increments. */
static struct bytes read_item(const struct element *e, const struct replicas *replicas, struct scratch *scratch) {
    const struct sibling *newest = element_newest(e, replicas);
    (void)scratch;
    return newest ? bytes_of(newest->data, newest->len) : (struct bytes){0};
}

/* Of concurrent states of a stream, each part is read as the greatest. Of two entries with the same id, the newer one is read. */
static struct bytes read_entry(const struct element *e, const struct replicas *replicas, struct scratch *scratch) {
    struct bytes text = read_item(e, replicas, scratch);
    if (e->sibling_count < 2 || !stream_is_state(text)) return text;
    memcpy(scratch->text, text.data, text.len);
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        struct bytes other = bytes_of(e->siblings[i].data, e->siblings[i].len);
        if (stream_is_state(other)) stream_join_state((uint8_t *)scratch->text, other);
    }
    return bytes_of(scratch->text, text.len);
}

static struct bytes print_score(struct bytes value, struct scratch *scratch) {
    return bytes_of(scratch->text, score_print(score_unpack(value), scratch->text));
}

const struct type type_table[] = {
    [KEY_NONE] = {.name = "none"},
    [KEY_STRING] = {.name = "string", .kind = KIND_STRING, .read = read_string, .is_joinable = hll_is},
    [KEY_SET] = {.name = "set", .encoding = "hashtable", .kind = KIND_MEMBER},
    [KEY_HASH] = {.name = "hash", .encoding = "hashtable", .kind = KIND_FIELD, .read = read_text},
    [KEY_ZSET] = {.name = "zset", .encoding = "skiplist", .kind = KIND_SCORED, .read = read_score, .print = print_score,
                  .sorted = true, .rank_by = score_of, .is_awaited = true},
    [KEY_LIST] = {.name = "list", .encoding = "quicklist", .kind = KIND_ITEM, .read = read_item, .sorted = true, .in_runs = true,
                  .is_awaited = true},
    [KEY_STREAM] = {.name = "stream", .encoding = "stream", .kind = KIND_ENTRY, .read = read_entry, .sorted = true,
                    .in_runs = true, .is_awaited = true, .is_joinable = stream_is_state},
    [KEY_GROUP] = {.name = "stream", .encoding = "stream", .within = KEY_STREAM, .kind = KIND_GROUP, .read = read_item, .sorted = true},
    [KEY_UNKNOWN] = {.name = "unknown", .encoding = "unknown"},
};
_Static_assert(sizeof type_table / sizeof *type_table == KEY_TYPES, "add a row for the new type to type_table");
_Static_assert(KEY_UNKNOWN == 8, "put the new type after KEY_UNKNOWN, whose number other nodes know");

uint8_t type_by_kind[KIND_MASK + 1];

/* Runs before main(). */
__attribute__((constructor)) static void fill_type_by_kind(void) {
    memset(type_by_kind, KEY_UNKNOWN, sizeof type_by_kind);
    for (enum key_type type = KEY_STRING; type < KEY_TYPES; type++)
        if (type != KEY_UNKNOWN) type_by_kind[type_table[type].kind] = (uint8_t)type;
}

enum key_type type_shown(enum kind kind) {
    enum key_type type = type_of_kind(kind);
    return type_table[type].within ? type_table[type].within : type;
}
