/* SORT: the elements of a list, a set or a sorted set, ordered by themselves or by the values of other keys, and replaced by values of
 * other keys.
 *
 *     SORT friends BY age_* GET name_* GET user_*->city
 *
 * In a pattern, the first * stands for the element. The text behind -> is a field of a hash. The keys that patterns lead to may be in any
 * shard, so all shards are locked while such a command runs. */
#include <errno.h>
#include <stdlib.h>

#include "net/clients/names.h"
#include "net/engine/permit.h"
#include "net/engine/reply_limit.h"
#include "net/engine/command.h"
#include "net/engine/slices.h"

struct item {
    struct bytes name;
    struct bytes text; /* the value to sort by, if `alpha` */
    double number;     /* else this */
    bool has_value;    /* elements without one come first, or count as 0 */
    void *copy;        /* owned: `text`, if it was computed */
};

struct sort {
    struct call *call;
    struct bytes by;
    bool has_by, in_order, descending, alpha; /* in_order: BY has no *, so nothing is sorted */
    int64_t offset, most;                     /* of LIMIT; -1: all */
    struct bytes *gets;
    size_t get_count;
    struct item *items;
    size_t count;
    struct buf key; /* the name of the key that was looked up last */
    bool lacks;     /* such a key is evicted */
    bool stores;
    struct bytes destination;
    struct buf stored; /* the texts to store, one after the other, and their lengths */
    size_t *lens, stored_count;
    size_t work;     /* see reply_limit_reserve */
    bool is_refused; /* by that */
};

static void sort_fini(struct sort *s) {
    for (size_t i = 0; i < s->count; i++) mem_free(s->items[i].copy);
    reply_limit_release(s->call, s->work);
    mem_free(s->gets);
    mem_free(s->lens);
    buf_fini(&s->stored);
    mem_free(s->items);
    buf_fini(&s->key);
}

/* ------------------------------------------------------------------- options */

static const uint8_t *star_of(struct bytes pattern) { return pattern.len ? memchr(pattern.data, '*', pattern.len) : NULL; }

static bool read_limit(struct sort *s, size_t at) {
    const struct bytes *argv = s->call->argv;
    if (bytes_to_i64(argv[at], &s->offset) && bytes_to_i64(argv[at + 1], &s->most)) return true;
    return call_fail(s->call, ERROR_NOT_INTEGER);
}

/* [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA], and for SORT also [STORE destination] */
/* A pattern may lead to any key. */
static bool may_use_pattern(struct call *call, const char *error) {
    return permit_reads_all(call) || call_fail(call, error);
}

static bool read_options(struct sort *s) {
    struct call *call = s->call;
    s->most = -1;
    s->gets = mem_alloc(call->argc * sizeof *s->gets);
    for (size_t i = 2; i < call->argc; i++) {
        struct bytes word = call->argv[i];
        size_t left = call->argc - i - 1;
        if (bytes_is(word, "asc")) {
            s->descending = false;
        } else if (bytes_is(word, "desc")) {
            s->descending = true;
        } else if (bytes_is(word, "alpha")) {
            s->alpha = true;
        } else if (bytes_is(word, "limit") && left >= 2) {
            if (!read_limit(s, i + 1)) return false;
            i += 2;
        } else if (bytes_is(word, "by") && left) {
            s->by = call->argv[++i];
            s->has_by = true;
            s->in_order = s->in_order || !star_of(s->by);
            if (star_of(s->by) && !may_use_pattern(call, "ERR BY option of SORT denied due to insufficient ACL permissions.")) return false;
        } else if (bytes_is(word, "store") && left && call->command->flags & COMMAND_WRITE) {
            s->destination = call->argv[++i];
            s->stores = true;
        } else if (bytes_is(word, "get") && left) {
            if (!may_use_pattern(call, "ERR GET option of SORT denied due to insufficient ACL permissions.")) return false;
            s->gets[s->get_count++] = call->argv[++i];
        } else {
            return call_fail(call, ERROR_SYNTAX);
        }
    }
    return true;
}

static void describe_sort(const struct call *call, struct description *d) {
    for (size_t i = 2; i + 1 < call->argc; i++) {
        struct bytes word = call->argv[i];
        if (bytes_is(word, "limit")) i += 2;
        else if (bytes_is(word, "store") && call->command->flags & COMMAND_WRITE) description_add_result(call, d, 2, ++i);
        else if ((bytes_is(word, "by") || bytes_is(word, "get")) && star_of(call->argv[++i])) description_add(call, d, 1, i)->flags |= USE_PATTERN;
    }
}

/* ------------------------------------------------------------------ patterns */

/* Splits "user_*->city" into a pattern of keys and a field. Without a field, *field has no data. */
static struct bytes split_pattern(struct bytes pattern, const uint8_t *star, struct bytes *field) {
    const uint8_t *end = pattern.data + pattern.len, *arrow = star + 1;
    while (arrow + 2 < end && memcmp(arrow, "->", 2) != 0) arrow++;
    *field = (struct bytes){0};
    if (arrow + 2 >= end) return pattern;
    *field = bytes_of(arrow + 2, (size_t)(end - arrow - 2));
    return bytes_of(pattern.data, (size_t)(arrow - pattern.data));
}

/* Finds the value that a pattern means for an element. Returns false if there is none. */
static bool find_value(struct sort *s, struct bytes pattern, struct bytes name, struct scratch *scratch, struct bytes *out) {
    const uint8_t *star = star_of(pattern);
    *out = name;
    if (bytes_is(pattern, "#")) return true;
    if (!star) return false;
    struct bytes field, keys = split_pattern(pattern, star, &field);
    s->key.len = 0;
    buf_put(&s->key, keys.data, (size_t)(star - keys.data));
    buf_put_bytes(&s->key, name);
    buf_put(&s->key, star + 1, (size_t)(keys.data + keys.len - star - 1));
    if (!call_has_late(s->call, buf_bytes(&s->key))) return s->lacks = true, false;
    if (node_has_busy_keys(s->call->node, s->call->now_ms)) call_merge_key(s->call, buf_bytes(&s->key));
    struct place place = call_place(s->call, buf_bytes(&s->key));
    if (place.type != (field.data ? KEY_HASH : KEY_STRING) || key_is_purged(place.shard, place.key)) return false;
    if (!field.data) {
        *out = place_text(&place, scratch);
        return true;
    }
    const struct field *found = key_field(place.shard, place.key, KEY_HASH, field);
    if (found) *out = field_text(place.shard, KEY_HASH, found, scratch);
    return found != NULL;
}

/* There may be many elements, so the names of their keys are not kept until the command ends. */
static bool look_up(struct sort *s, struct bytes pattern, struct bytes name, struct scratch *scratch, struct bytes *out) {
    struct names *names = call_names(s->call);
    const struct name *before = names->newest;
    bool found = find_value(s, pattern, name, scratch, out);
    names_forget(names, before);
    return found;
}

/* ------------------------------------------------------------------- sorting */

/* Turns LIMIT into a range of `count` elements: *first is included, and *end is not. */
static void clamp(const struct sort *s, size_t count, size_t *first, size_t *end) {
    *first = s->offset < 0 ? 0 : (uint64_t)s->offset > count ? count : (size_t)s->offset;
    *end = s->most < 0 || (uint64_t)s->most > count - *first ? count : *first + (size_t)s->most;
}

static void add_item(struct sort *s, const struct place *place, const struct field *field) {
    struct scratch scratch; /* not used: items of lists are texts as they are */
    struct bytes name = place->type == KEY_LIST ? field_value(place->shard, KEY_LIST, field, &scratch) : field_name(field);
    s->items[s->count++] = (struct item){.name = name};
}

static void collect(struct sort *s, const struct place *place) {
    size_t count = place->key ? (size_t)key_field_count(place->key, place->type) : 0, at = 0;
    s->items = mem_alloc((count + 1) * sizeof *s->items);
    for (struct field *field; place->key && (field = key_field_next(place->key, place->type, &at));) add_item(s, place, field);
}

/* Takes the elements of a list or a sorted set by their rank, and only those that LIMIT wants. */
static void collect_in_order(struct sort *s, const struct place *place) {
    const struct ranked *order = key_order(place->key, place->type);
    size_t first, end, count = (size_t)order->count;
    clamp(s, count, &first, &end);
    s->items = mem_alloc((end - first + 1) * sizeof *s->items);
    for (size_t i = first; i < end; i++) add_item(s, place, order_at(order, s->descending ? count - 1 - i : i));
    s->offset = 0;
    s->most = -1;
}

/* Reads a number as strtod does. As in Redis, the text ends at its first zero byte. */
static bool to_number(struct bytes text, double *out) {
    const uint8_t *zero = text.len ? memchr(text.data, 0, text.len) : NULL;
    if (zero) text.len = (size_t)(zero - text.data);
    return bytes_strtod(text, out) && errno != ERANGE;
}

/* Values that were computed are copied, since the next one will use `scratch` as well. */
static void keep_text(struct item *item, struct bytes text, const struct scratch *scratch) {
    item->text = text;
    if ((const char *)text.data != scratch->text) return;
    item->copy = memcpy(mem_alloc(text.len + 1), text.data, text.len);
    item->text.data = item->copy;
}

/* Finds what each element is sorted by. Returns false if a number is needed and a value is none. */
static bool weigh(struct sort *s) {
    struct scratch scratch;
    bool good = true;
    for (struct item *item = s->items; item < s->items + s->count; item++) {
        struct bytes value = item->name;
        bool found = !s->has_by || look_up(s, s->by, item->name, &scratch, &value);
        item->has_value = found;
        if (found && s->alpha) keep_text(item, value, &scratch);
        if (found && !s->alpha) good = to_number(value, &item->number) && good;
    }
    return good;
}

static int by_number(const void *a, const void *b) {
    const struct item *x = a, *y = b;
    return x->number != y->number ? x->number < y->number ? -1 : 1 : bytes_compare(x->name, y->name);
}

static int by_text(const void *a, const void *b) {
    const struct item *x = a, *y = b;
    int order = x->has_value != y->has_value ? x->has_value - y->has_value : bytes_compare(x->text, y->text);
    return order ? order : bytes_compare(x->name, y->name);
}

static void reverse(struct item *items, size_t count) {
    for (size_t i = 0; i < count / 2; i++) {
        struct item other = items[i];
        items[i] = items[count - 1 - i];
        items[count - 1 - i] = other;
    }
}

/* Returns false after an error. */
static bool arrange(struct sort *s, const struct place *place) {
    bool has_order = s->in_order && (place->type == KEY_ZSET || place->type == KEY_LIST);
    size_t first = 0, end = place->key ? (size_t)key_field_count(place->key, place->type) : 0;
    if (has_order) clamp(s, end, &first, &end);
    if (!reply_limit_reserve(s->call, &s->work, (end - first) * (sizeof *s->items + 2 * sizeof(void *)))) return false; /* qsort needs the pointers */
    if (has_order) {
        collect_in_order(s, place);
        return true;
    }
    collect(s, place);
    if (s->in_order && s->stores) { /* a set has no order that could be stored */
        s->in_order = s->has_by = false;
        s->alpha = true;
    }
    if (s->in_order) return true;
    if (!weigh(s)) return call_fail(s->call, "ERR One or more scores can't be converted into double");
    if (s->count) qsort(s->items, s->count, sizeof *s->items, s->alpha ? by_text : by_number);
    if (s->descending) reverse(s->items, s->count);
    return true;
}

/* ------------------------------------------------------------------ replying */

/* Replies with a text, or keeps a copy of it to store. */
static void put(struct sort *s, struct bytes text) {
    if (s->stores) {
        s->is_refused = s->is_refused || !reply_limit_reserve(s->call, &s->work, text.len);
        if (s->is_refused) return;
        s->lens[s->stored_count++] = text.len;
        buf_put_bytes(&s->stored, text);
    } else {
        resp_bulk(s->call->out, text);
    }
}

/* A value that does not exist is stored as an empty text. */
static void put_value(struct sort *s, struct bytes pattern, struct bytes name) {
    struct scratch scratch;
    struct bytes value;
    if (look_up(s, pattern, name, &scratch, &value))
        put(s, value);
    else if (s->stores)
        put(s, (struct bytes){0});
    else
        resp_null(s->call->out);
}

/* Returns false after an error: the reply would be too long. */
static bool put_all(struct sort *s) {
    struct call *call = s->call;
    size_t first, end, start = call->out->len;
    clamp(s, s->count, &first, &end);
    size_t count = (end - first) * (s->get_count ? s->get_count : 1);
    if (s->stores && !reply_limit_reserve(call, &s->work, count * sizeof *s->lens)) return false;
    if (s->stores)
        s->lens = mem_alloc((count + 1) * sizeof *s->lens);
    else
        resp_array(call->out, count);
    for (size_t i = first; i < end; i++) {
        if (!s->get_count) put(s, s->items[i].name);
        for (size_t k = 0; k < s->get_count; k++) {
            put_value(s, s->gets[k], s->items[i].name);
            if (call_exceeds(call, start)) return false;
        }
    }
    return !s->is_refused;
}

/* Replaces the destination by a list of what was found. */
static void store(struct sort *s) {
    struct call *call = s->call;
    struct place to = call_place(call, s->destination);
    size_t at = 0;
    if (to.key) shard_remove(to.shard, to.ref, REMOVAL_REPLACED, call->now_ms);
    for (size_t i = 0; i < s->stored_count; at += s->lens[i++])
        shard_insert_item(to.shard, to.ref, i, bytes_of(s->lens[i] ? s->stored.data + at : NULL, s->lens[i]), call->now_ms);
    resp_integer(call->out, (int64_t)s->stored_count);
}

static bool is_sortable(struct call *call, const struct place *place) {
    return place->type == KEY_ZSET || place->type == KEY_LIST || call_expects(call, place, KEY_SET);
}

static void cmd_sort(struct call *call) {
    struct sort s = {.call = call};
    size_t start = call->out->len;
    if (read_options(&s)) {
        struct place place = call_place(call, call->argv[1]);
        if (is_sortable(call, &place) && arrange(&s, &place) && put_all(&s) && s.stores && !s.lacks) store(&s);
    }
    if (s.lacks) call->out->len = start;
    if (s.lacks) call_await_late(call);
    sort_fini(&s);
}

#define SORT_COST "O(N+M*log(M)) for N elements, of which M are returned"
#define SORT_OPTIONS "[BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"

static const struct command rows[] = {
    {"sort", cmd_sort, -2, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_ADDS, USES("RO access 1;RO access ?;OW update result ?"),
     "@set @sortedset @list @dangerous -@keyspace", "key " SORT_OPTIONS " [STORE destination]", "1.0.0", SORT_COST,
     "Sort the elements of a list, a set or a sorted set, also by the values of other keys", .describe = describe_sort,
     .events = {"sortstore", NULL, TELL_AS_LIST}, ORDERED_BY_OPTIONS(order_of_update)},
    {"sort_ro", cmd_sort, -2, COMMAND_READ, USES("RO access 1;RO access ?"), "@set @sortedset @list @dangerous -@keyspace", "key " SORT_OPTIONS, "7.0.0",
     SORT_COST, "Sort the elements of a list, a set or a sorted set, also by the values of other keys", .describe = describe_sort,
     .on_leaf = ON_LEAF_UPSTREAM},
};
COMMAND_TABLE(sort_commands, "generic", rows);
