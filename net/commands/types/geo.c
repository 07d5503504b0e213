/* Places on the earth: GEOADD, GEOSEARCH and the like.
 *
 * The places of a key are the members of a sorted set. Their scores are geohashes (geohash.h), so ZREM removes a place, and concurrent
 * writes merge as those of ZADD do. */
#include "core/minmax.h"
#include "net/commands/types/geohash.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "net/engine/reply_limit.h"
#include "net/commands/types/members.h"
#include "net/commands/types/zset.h"

/* --------------------------------------------------------------- arguments */

/* Reads a longitude and a latitude from argv[at] on. */
static bool read_place(struct call *call, size_t at, struct geo_place *out) {
    if (!call_double(call->argv[at], &out->longitude) || !call_double(call->argv[at + 1], &out->latitude))
        return call_fail(call, "ERR value is not a valid float");
    if (geo_is_valid(*out)) return true;
    struct buf text = {0};
    buf_printf(&text, "ERR invalid longitude,latitude pair %f,%f", out->longitude, out->latitude);
    resp_error_taken(call->out, &text);
    return false;
}

static bool read_unit(struct call *call, struct bytes word, double *metres) {
    static const struct {
        const char *name;
        double metres;
    } units[] = {{"m", 1}, {"km", 1000}, {"ft", 0.3048}, {"mi", 1609.34}};
    for (size_t i = 0; i < sizeof units / sizeof *units; i++)
        if (bytes_is(word, units[i].name)) {
            *metres = units[i].metres;
            return true;
        }
    return call_fail(call, "ERR unsupported unit provided. please use M, KM, FT, MI");
}

/* ------------------------------------------------------------------ places */

static void add_places(struct call *call, const struct zadd_options *o, size_t first) {
    size_t count = (call->argc - first) / 3, read = 0;
    double *scores = mem_alloc(count * sizeof *scores);
    for (struct geo_place p; read < count && read_place(call, first + 3 * read, &p); read++) scores[read] = geo_score(p);
    if (read == count) zset_add(call, o, first, 3, scores);
    mem_free(scores);
}

/* key [NX|XX] [CH] longitude latitude member ... */
static void cmd_geoadd(struct call *call) {
    struct zadd_options o = {0};
    size_t first = 2;
    for (; first < call->argc; first++) {
        struct bytes word = call->argv[first];
        bool *set = bytes_is(word, "nx") ? &o.nx : bytes_is(word, "xx") ? &o.xx : bytes_is(word, "ch") ? &o.ch : NULL;
        if (!set) break;
        *set = true;
    }
    size_t left = call->argc - first;
    if (!left || left % 3 || (o.nx && o.xx))
        reply_syntax(call);
    else
        add_places(call, &o, first);
}

static struct geo_place place_of(const struct place *set, const struct field *member) { return geo_place_of(field_score(set->shard, member)); }

static void put_coordinate(struct buf *out, double degrees) {
    char text[32];
    int len = snprintf(text, sizeof text, "%.17f", degrees);
    while (text[len - 1] == '0') len--;
    if (text[len - 1] == '.') len--;
    resp_double(out, bytes_of(text, (size_t)len));
}

static void put_place(struct buf *out, struct geo_place p) {
    resp_array(out, 2);
    put_coordinate(out, p.longitude);
    put_coordinate(out, p.latitude);
}

/* Rounds as Redis does: %.4f would round some halves the other way. */
static void put_distance(struct buf *out, double distance) {
    char text[32];
    long long parts = llrint(distance * 10000);
    resp_bulk(out, bytes_of(text, (size_t)snprintf(text, sizeof text, "%lld.%04lld", parts / 10000, parts % 10000)));
}

static void cmd_geopos(struct call *call) {
    struct place set;
    if (!zset_at(call, 1, &set)) return;
    resp_array(call->out, call->argc - 2);
    for (size_t i = 2; i < call->argc; i++) {
        const struct field *member = zset_member(&set, call->argv[i]);
        if (member)
            put_place(call->out, place_of(&set, member));
        else
            resp_null_array(call->out);
    }
}

static void cmd_geohash(struct call *call) {
    struct place set;
    char text[GEO_TEXT_LEN];
    if (!zset_at(call, 1, &set)) return;
    resp_array(call->out, call->argc - 2);
    for (size_t i = 2; i < call->argc; i++) {
        const struct field *member = zset_member(&set, call->argv[i]);
        if (member) {
            geo_print(place_of(&set, member), text);
            resp_bulk(call->out, bytes_of(text, sizeof text));
        } else {
            resp_null(call->out);
        }
    }
}

/* key member1 member2 [M|KM|FT|MI] */
static void cmd_geodist(struct call *call) {
    struct place set;
    double unit_m = 1;
    if (call_fail_if(call, call->argc > 5, ERROR_SYNTAX)) return;
    if ((call->argc == 5 && !read_unit(call, call->argv[4], &unit_m)) || !zset_at(call, 1, &set)) return;
    const struct field *a = zset_member(&set, call->argv[2]), *b = zset_member(&set, call->argv[3]);
    if (a && b)
        put_distance(call->out, geo_distance_m(place_of(&set, a), place_of(&set, b)) / unit_m);
    else
        resp_null(call->out);
}

/* ------------------------------------------------------------------ search */

enum variant { SEARCH = 1, SEARCH_STORE = 2, RADIUS = 4, RADIUS_RO = 8 };
enum order { UNSORTED, NEAREST_FIRST, FARTHEST_FIRST };

struct search {
    struct call *call;
    enum variant variant;
    struct place set;
    struct geo_area area;
    double unit_m; /* of distances in the reply */
    bool from_member, from_place, by_radius, by_box;
    bool with_distance, with_hash, with_place;
    enum order order;
    int64_t count; /* 0: all */
    bool any;      /* the first that are found will do */
    const struct bytes *store; /* the key that takes the result; NULL: it is the reply */
    bool store_distance;
};

static bool read_count(struct search *s, size_t at) {
    if (!bytes_to_i64(s->call->argv[at], &s->count))
        reply_not_integer(s->call);
    else if (s->count <= 0)
        resp_error(s->call->out, "ERR COUNT must be > 0");
    else
        return true;
    return false;
}

static bool read_store(struct search *s, size_t at) {
    s->store = &s->call->argv[at];
    s->store_distance = false;
    return true;
}

static bool read_store_distance(struct search *s, size_t at) {
    if (s->variant == RADIUS) s->store = &s->call->argv[at];
    s->store_distance = true;
    return true;
}

/* If the key does not exist, errors in later arguments still come first. */
static bool read_member(struct search *s, size_t at) {
    const struct field *member = zset_member(&s->set, s->call->argv[at]);
    if (s->from_place) return call_fail(s->call, ERROR_SYNTAX);
    s->from_member = true;
    if (member) s->area.center = place_of(&s->set, member);
    if (!member && s->set.key) resp_error(s->call->out, "ERR could not decode requested zset member");
    return member || !s->set.key;
}

static bool read_center(struct search *s, size_t at) {
    s->from_place = !s->from_member;
    if (s->from_member) reply_syntax(s->call);
    return s->from_place && read_place(s->call, at, &s->area.center);
}

static bool read_length(struct search *s, size_t at, const char *error, double *out) {
    return call_double(s->call->argv[at], out) || call_fail(s->call, error);
}

static bool read_radius(struct search *s, size_t at) {
    double radius;
    if (s->by_box) return call_fail(s->call, ERROR_SYNTAX);
    if (!read_length(s, at, "ERR need numeric radius", &radius)) return false;
    if (radius < 0) return call_fail(s->call, "ERR radius cannot be negative");
    s->by_radius = read_unit(s->call, s->call->argv[at + 1], &s->unit_m);
    s->area.radius_m = radius * s->unit_m;
    return s->by_radius;
}

static bool read_box(struct search *s, size_t at) {
    double width, height;
    if (s->by_radius) return call_fail(s->call, ERROR_SYNTAX);
    if (!read_length(s, at, "ERR need numeric width", &width) || !read_length(s, at + 1, "ERR need numeric height", &height)) return false;
    if (width < 0 || height < 0) return call_fail(s->call, "ERR height or width cannot be negative");
    s->by_box = s->area.is_box = read_unit(s->call, s->call->argv[at + 2], &s->unit_m);
    s->area.width_m = width * s->unit_m;
    s->area.height_m = height * s->unit_m;
    return s->by_box;
}

/* Options with arguments, and the commands that have them. */
static const struct option {
    const char *name;
    size_t words; /* that follow the name */
    unsigned variants;
    bool (*read)(struct search *s, size_t at);
} options[] = {
    {"count", 1, SEARCH | SEARCH_STORE | RADIUS | RADIUS_RO, read_count},
    {"frommember", 1, SEARCH | SEARCH_STORE, read_member},
    {"fromlonlat", 2, SEARCH | SEARCH_STORE, read_center},
    {"byradius", 2, SEARCH | SEARCH_STORE, read_radius},
    {"bybox", 3, SEARCH | SEARCH_STORE, read_box},
    {"storedist", 0, SEARCH_STORE, read_store_distance},
    {"store", 1, RADIUS, read_store},
    {"storedist", 1, RADIUS, read_store_distance},
};

static const struct option *find_option(const struct call *call, unsigned variant, size_t at) {
    for (const struct option *o = options; o < options + sizeof options / sizeof *options; o++)
        if (o->variants & variant && at + o->words < call->argc && bytes_is(call->argv[at], o->name)) return o;
    return NULL;
}

static void describe_radius(const struct call *call, struct description *d) {
    for (size_t at = (size_t)-call->command->arity; at < call->argc; at++) {
        const struct option *option = find_option(call, RADIUS, at);
        if (option && option->read != read_count) description_add_result(call, d, option->read == read_store ? 1 : 2, at + 1);
        if (option) at += option->words;
    }
}

static bool read_word(struct search *s, struct bytes word) {
    bool *set = bytes_is(word, "withdist")    ? &s->with_distance
                : bytes_is(word, "withhash")  ? &s->with_hash
                : bytes_is(word, "withcoord") ? &s->with_place
                : bytes_is(word, "any")       ? &s->any
                                              : NULL;
    if (set) *set = true;
    else if (bytes_is(word, "asc")) s->order = NEAREST_FIRST;
    else if (bytes_is(word, "desc")) s->order = FARTHEST_FIRST;
    else return false;
    return true;
}

static bool read_options(struct search *s, size_t at) {
    for (; at < s->call->argc; at++) {
        if (read_word(s, s->call->argv[at])) continue;
        const struct option *option = find_option(s->call, s->variant, at);
        if (!option) reply_syntax(s->call);
        if (!option || !option->read(s, at + 1)) return false;
        at += option->words;
    }
    return true;
}

/* Refuses options that do not go together. */
static bool check_options(struct search *s) {
    struct buf text = {0};
    bool searches = s->variant & (SEARCH | SEARCH_STORE);
    struct bytes name = s->call->argv[0];
    if (s->store && (s->with_distance || s->with_hash || s->with_place))
        buf_printf(&text, "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                   searches ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    else if (searches && !s->from_member && !s->from_place)
        buf_printf(&text, "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for %.*s", (int)name.len, (const char *)name.data);
    else if (searches && !s->by_radius && !s->by_box)
        buf_printf(&text, "ERR exactly one of BYRADIUS and BYBOX can be specified for %.*s", (int)name.len, (const char *)name.data);
    else if (s->any && !s->count)
        buf_printf(&text, "ERR the ANY argument requires COUNT argument");
    else
        return true;
    resp_error_taken(s->call->out, &text);
    return false;
}

/* The places that a search has found. Names point into the sorted set. */
struct found {
    struct found_place {
        struct bytes name;
        struct geo_place place;
        double score, distance_m;
        size_t at; /* its index before sorting, which decides between equal distances */
    } *at;
    size_t count, cap;
    size_t work; /* see reply_limit_reserve */
    bool is_refused;
};

static void add_found(struct call *call, struct found *f, struct found_place one) {
    f->is_refused = f->count == f->cap && !reply_limit_reserve(call, &f->work, f->cap * sizeof one);
    if (f->is_refused) return;
    if (f->count == f->cap) f->at = mem_realloc(f->at, (f->cap = f->cap ? 2 * f->cap : 16) * sizeof *f->at);
    one.at = f->count;
    f->at[f->count++] = one;
}

/* Adds the places with scores in the range that are in the area, until there are `most`. */
static void search_range(const struct search *s, struct geo_range range, size_t most, struct found *out) {
    struct ranked_walk walk = ranked_walk(key_order(s->set.key, KEY_ZSET), zset_below(&s->set, range.from));
    for (const struct field *member; out->count < most && !out->is_refused && (member = ranked_next(&walk));) {
        struct found_place one = {.name = field_name(member), .score = field_score(s->set.shard, member)};
        if (one.score >= range.to) return;
        one.place = geo_place_of(one.score);
        if (geo_contains(&s->area, one.place, &one.distance_m)) add_found(s->call, out, one);
    }
}

/* ----------------------------------------------------------------- sorting
 *
 * Redis sorts in two ways, and the order of places at equal distances shows which: all places by a stable sort, but the first few of many by
 * the quicksort of Bentley and McIlroy ("Engineering a Sort Function", 1993), which skips the parts that are not asked for. */

static int by_distance(const struct found_place *x, const struct found_place *y) {
    return (x->distance_m > y->distance_m) - (x->distance_m < y->distance_m);
}

static int nearest_first(const void *a, const void *b) {
    const struct found_place *x = a, *y = b;
    int order = by_distance(x, y);
    return order ? order : (x->at > y->at) - (x->at < y->at);
}

static int farthest_first(const void *a, const void *b) {
    const struct found_place *x = a, *y = b;
    return by_distance(x, y) ? by_distance(y, x) : nearest_first(x, y);
}

static void sort_all(struct found_place *a, size_t count, enum order order) {
    if (count) qsort(a, count, sizeof *a, order == NEAREST_FIRST ? nearest_first : farthest_first);
}

static int compare(const struct found_place *x, const struct found_place *y, enum order order) {
    return order == NEAREST_FIRST ? by_distance(x, y) : by_distance(y, x);
}

static void swap(struct found_place *x, struct found_place *y) {
    struct found_place old = *x;
    *x = *y;
    *y = old;
}

static void swap_many(struct found_place *x, struct found_place *y, ptrdiff_t count) {
    while (count-- > 0) swap(x++, y++);
}

static void insert_each(struct found_place *a, size_t count, enum order order) {
    for (size_t i = 1; i < count; i++)
        for (size_t j = i; j > 0 && compare(&a[j - 1], &a[j], order) > 0; j--) swap(&a[j - 1], &a[j]);
}

static struct found_place *median(struct found_place *x, struct found_place *y, struct found_place *z, enum order order) {
    if (compare(x, y, order) < 0) return compare(y, z, order) < 0 ? y : compare(x, z, order) < 0 ? z : x;
    return compare(y, z, order) > 0 ? y : compare(x, z, order) < 0 ? x : z;
}

static struct found_place *pivot_of(struct found_place *a, size_t count, enum order order) {
    struct found_place *low = a, *middle = a + count / 2, *high = a + count - 1;
    size_t step = count / 8;
    if (count == 7) return middle;
    if (count > 40) {
        low = median(low, low + step, low + 2 * step, order);
        middle = median(middle - step, middle, middle + step, order);
        high = median(high - 2 * step, high - step, high, order);
    }
    return median(low, middle, high, order);
}

/* Moves the places that come before the pivot to the front, and those that come after it to the end. */
static void partition(struct found_place *a, size_t count, enum order order, size_t *before, size_t *after) {
    struct found_place *end = a + count, *equal_low = a + 1, *low = a + 1, *high = end - 1, *equal_high = end - 1;
    swap(a, pivot_of(a, count, order));
    for (;; swap(low++, high--)) {
        for (int sign; low <= high && (sign = compare(low, a, order)) <= 0; low++)
            if (sign == 0) swap(equal_low++, low);
        for (int sign; low <= high && (sign = compare(high, a, order)) >= 0; high--)
            if (sign == 0) swap(high, equal_high--);
        if (low > high) break;
    }
    ptrdiff_t front = min_i64(equal_low - a, low - equal_low), back = min_i64(equal_high - high, end - equal_high - 1);
    swap_many(a, low - front, front);
    swap_many(low, end - back, back);
    *before = (size_t)(low - equal_low);
    *after = (size_t)(equal_high - high);
}

/* Sorts the places that end up in front of `wanted`. Places can be chosen so that the parts hardly shrink; after `depth` parts the stable sort
 * takes over. */
static void sort_first(struct found_place *a, size_t count, const struct found_place *wanted, enum order order, unsigned depth) {
    size_t before, after;
    for (; count >= 7 && depth; depth--) {
        partition(a, count, order, &before, &after);
        if (before > 1 && a < wanted) sort_first(a, before, wanted, order, depth - 1);
        a += count - after;
        count = after;
        if (after < 2 || a >= wanted) return;
    }
    if (count < 7)
        insert_each(a, count, order);
    else
        sort_all(a, count, order);
}

/* Finds the places, sorts them, and applies COUNT, which alone means the nearest ones. */
static void find_places(const struct search *s, struct found *out) {
    struct geo_range ranges[GEO_RANGES_MAX];
    size_t most = s->count ? (size_t)s->count : SIZE_MAX, range_count = geo_cover(&s->area, ranges);
    enum order order = s->count && !s->any && s->order == UNSORTED ? NEAREST_FIRST : s->order;
    for (size_t i = 0; i < range_count; i++) search_range(s, ranges[i], s->any ? most : SIZE_MAX, out);
    if (order != UNSORTED && out->count > most)
        sort_first(out->at, out->count, out->at + most, order, 100);
    else if (order != UNSORTED)
        sort_all(out->at, out->count, order);
    if (out->count > most) out->count = most;
}

static void store_places(const struct search *s, struct found *f) {
    struct members members = {0};
    size_t name_bytes = 0;
    for (size_t i = 0; i < f->count; i++) name_bytes += f->at[i].name.len;
    if (!members_fit(s->call, &f->work, f->count, name_bytes)) return;
    for (size_t i = 0; i < f->count; i++) {
        const struct found_place *p = &f->at[i];
        members_add(&members, p->name, s->store_distance ? p->distance_m / s->unit_m : p->score);
    }
    members_copy(&members);
    store_members(s->call, *s->store, &members, KEY_ZSET);
    members_fini(&members);
}

static void reply_places(const struct search *s, const struct found *f) {
    struct buf *out = s->call->out;
    size_t extras = (size_t)s->with_distance + s->with_hash + s->with_place;
    resp_array(out, f->count);
    for (size_t i = 0; i < f->count; i++) {
        const struct found_place *p = &f->at[i];
        if (extras) resp_array(out, 1 + extras);
        resp_bulk(out, p->name);
        if (s->with_distance) put_distance(out, p->distance_m / s->unit_m);
        if (s->with_hash) resp_integer(out, (int64_t)p->score);
        if (s->with_place) put_place(out, p->place);
    }
}

/* Reads the options from argv[at] on, and searches. */
static void search(struct search *s, size_t at) {
    struct found found = {0};
    if (!read_options(s, at) || !check_options(s)) return;
    if (s->set.key) find_places(s, &found);
    if (!found.is_refused && s->store) store_places(s, &found);
    if (!found.is_refused && !s->store) reply_places(s, &found);
    mem_free(found.at);
    reply_limit_release(s->call, found.work);
}

/* key FROMMEMBER|FROMLONLAT ... BYRADIUS|BYBOX ... */
static void cmd_geosearch(struct call *call) {
    struct search s = {.call = call, .variant = SEARCH};
    if (zset_at(call, 1, &s.set)) search(&s, 2);
}

/* destination source ... */
static void cmd_geosearchstore(struct call *call) {
    struct search s = {.call = call, .variant = SEARCH_STORE, .store = &call->argv[1]};
    if (zset_at(call, 2, &s.set)) search(&s, 3);
}

/* key longitude latitude radius unit ... */
static void around_place(struct call *call, enum variant variant) {
    struct search s = {.call = call, .variant = variant};
    if (zset_at(call, 1, &s.set) && read_center(&s, 2) && read_radius(&s, 4)) search(&s, 6);
}

/* key member radius unit ... As in Redis, a wrong radius is no error if the key does not exist. */
static void around_member(struct call *call, enum variant variant) {
    struct search s = {.call = call, .variant = variant};
    if (zset_at(call, 1, &s.set) && (!s.set.key || (read_member(&s, 2) && read_radius(&s, 3)))) search(&s, 5);
}

static void cmd_georadius(struct call *call) { around_place(call, RADIUS); }
static void cmd_georadius_ro(struct call *call) { around_place(call, RADIUS_RO); }
static void cmd_georadiusbymember(struct call *call) { around_member(call, RADIUS); }
static void cmd_georadiusbymember_ro(struct call *call) { around_member(call, RADIUS_RO); }

#define SEARCH_COST "O(N+log(M)) for N of M members in the cells that cover the area"
#define SEARCH_AREA "(FROMMEMBER member | FROMLONLAT longitude latitude) (BYRADIUS radius (M | KM | FT | MI) | BYBOX width height (M | KM | FT | MI))"
#define SEARCH_COUNT "[ASC | DESC] [COUNT count [ANY]]"
#define SEARCH_WITH "[WITHCOORD] [WITHDIST] [WITHHASH]"
#define SEARCH_STORE_KEY "[STORE key | STOREDIST key]"

static enum command_order order_of_geoadd(struct call *call) {
    size_t at = 2;
    while (at + 1 < call->argc && bytes_is(call->argv[at], "ch")) at++;
    return order_if(bytes_is(call->argv[at], "nx") || bytes_is(call->argv[at], "xx"));
}

static const struct command rows[] = {
    {"geoadd", cmd_geoadd, -5, COMMAND_WRITE | COMMAND_ADDS, USES("RW update 1"), "",
     "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]", "3.2.0", "O(log(N)) for each member, of N", "Add places, or move them",
     ORDERED_BY_OPTIONS(order_of_geoadd)},
    {"geopos", cmd_geopos, -2, COMMAND_READ, USES("RO access 1"), "", "key [member [member ...]]", "3.2.0", "O(N) for N members given",
     "Get the longitudes and latitudes of places"},
    {"geohash", cmd_geohash, -2, COMMAND_READ, USES("RO access 1"), "", "key [member [member ...]]", "3.2.0", "O(N) for N members given",
     "Get the geohashes of places"},
    {"geodist", cmd_geodist, -4, COMMAND_READ, USES("RO access 1"), "", "key member1 member2 [M | KM | FT | MI]", "3.2.0", "O(1)",
     "Get the distance between two places"},
    {"geosearch", cmd_geosearch, -7, COMMAND_READ, USES("RO access 1"), "", "key " SEARCH_AREA " " SEARCH_COUNT " " SEARCH_WITH, "6.2.0", SEARCH_COST,
     "Get the places in a circle or in a box"},
    {"geosearchstore", cmd_geosearchstore, -8, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_ADDS, USES("OW update result 1;RO access 2"), "",
     "destination source " SEARCH_AREA " " SEARCH_COUNT " [STOREDIST]", "6.2.0", SEARCH_COST, "Store the places in a circle or in a box",
     TELLS("geosearchstore"), ORDERED},
    {"georadius", cmd_georadius, -6, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_ADDS, USES("RO access 1;OW update result STORE+6;OW update result STOREDIST+6"),
     "", "key longitude latitude radius (M | KM | FT | MI) " SEARCH_WITH " " SEARCH_COUNT " " SEARCH_STORE_KEY, "3.2.0", SEARCH_COST,
     "Get or store the places in a circle (the old form of GEOSEARCH)", .describe = describe_radius, TELLS("georadiusstore"),
     .outdated = {"6.2.0", "GEOSEARCH and GEOSEARCHSTORE"}, ORDERED_BY_OPTIONS(order_of_update)},
    {"georadius_ro", cmd_georadius_ro, -6, COMMAND_READ, USES("RO access 1"), "",
     "key longitude latitude radius (M | KM | FT | MI) " SEARCH_WITH " " SEARCH_COUNT, "3.2.10", SEARCH_COST,
     "Get the places in a circle (the old form of GEOSEARCH)", .outdated = {"6.2.0", "GEOSEARCH"}},
    {"georadiusbymember", cmd_georadiusbymember, -5, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_ADDS, USES("RO access 1;OW update result STORE+5;OW update result STOREDIST+5"),
     "", "key member radius (M | KM | FT | MI) " SEARCH_WITH " " SEARCH_COUNT " " SEARCH_STORE_KEY, "3.2.0", SEARCH_COST,
     "Get or store the places around a member (the old form of GEOSEARCH)", .describe = describe_radius, TELLS("georadiusstore"),
     .outdated = {"6.2.0", "GEOSEARCH and GEOSEARCHSTORE"}, ORDERED_BY_OPTIONS(order_of_update)},
    {"georadiusbymember_ro", cmd_georadiusbymember_ro, -5, COMMAND_READ, USES("RO access 1"), "",
     "key member radius (M | KM | FT | MI) " SEARCH_WITH " " SEARCH_COUNT, "3.2.10", SEARCH_COST, "Get the places around a member (the old form of GEOSEARCH)",
     .outdated = {"6.2.0", "GEOSEARCH"}},
};
COMMAND_TABLE(geo_commands, "geo", rows);
