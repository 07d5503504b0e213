#include "net/node/cluster_facts.h"

#include "core/big_endian.h"
#include "core/hlc.h"
#include "core/text.h"
#include "lattice/storage/keys.h"

#define ORDER_STAMPS DATABASE_HEAD "\xffstamps{" DATABASE_ORDER "}" /* the hash tag puts it into the shard of the order */
#define CLOCK_UNSTAMPED 1
#define CLOCK_MOST (UINT64_MAX >> 1) /* leaves room for a later clock */
enum { STAMP_LETTER = 'c', STAMP_BYTES = 17 };
enum { WRITER_END = 6, VERSION_NAME_AT = 10 }; /* offsets in the field of a user's version */

struct stamp {
    uint64_t clock, hash;
    bool is_there;
};

void fact_pack(struct buf *out, const struct fact *fact) {
    pack_text(out, fact->name);
    pack_number(out, fact->clock);
    pack_number(out, fact->is_there);
    pack_text(out, fact->text);
}

struct fact fact_unpack(struct unpacker *u) {
    struct fact fact = {.name = unpack_text(u)};
    fact.clock = unpack_at_most(u, CLOCK_MOST);
    fact.is_there = unpack_at_most(u, 1);
    fact.text = unpack_text(u);
    return fact;
}

/* -------------------------------------------------------------------- names */

static uint8_t letter_of(struct bytes name) { return name.len ? name.data[0] : 0; }
static bool is_version(struct bytes name) { return letter_of(name) == 'u' && name.len >= VERSION_NAME_AT; }
static bool is_writer_floor(struct bytes name) { return letter_of(name) == 'U' && name.len >= WRITER_END; }
static bool is_code(struct bytes name) { return letter_of(name) == 's' || letter_of(name) == 'l' || is_version(name); }
static bool is_floor(struct bytes name) { return is_writer_floor(name) || (name.len == 1 && (*name.data == 'S' || *name.data == 'L')); }

uint64_t fact_place(const struct fact *fact) {
    return hash_content(text_from(fact->name, is_version(fact->name) ? VERSION_NAME_AT : is_writer_floor(fact->name) ? WRITER_END : 0), 0);
}

static struct bytes floor_name(struct fact_set *b, struct bytes name) {
    b->floor.len = 0;
    buf_put_byte(&b->floor, (uint8_t)(*name.data - 'a' + 'A'));
    if (is_version(name)) {
        buf_put(&b->floor, name.data + 1, WRITER_END - 1);
        buf_put_bytes(&b->floor, text_from(name, VERSION_NAME_AT));
    }
    return buf_bytes(&b->floor);
}

static struct bytes stamp_name(struct fact_set *b, struct bytes name) {
    b->field.len = 0;
    buf_put_byte(&b->field, STAMP_LETTER);
    buf_put_bytes(&b->field, name);
    return buf_bytes(&b->field);
}

/* ------------------------------------------------------------------ reading */

uint32_t fact_set_shard(const struct node *node, enum fact_set_kind kind) {
    return kind == FACT_SET_CODE ? node->code.shard : node->databases.shard;
}

struct fact_set fact_set_open(struct node *node, enum fact_set_kind kind, int64_t now_ms) {
    struct shard *shard = node->shards[fact_set_shard(node, kind)];
    struct key_ref stamps = kind == FACT_SET_CODE ? node->code.key : shard_ref(shard, bytes_str(ORDER_STAMPS));
    return (struct fact_set){.node = node, .kind = kind, .shard = shard, .stamps = stamps, .now_ms = now_ms};
}

static const struct key *find_key(const struct fact_set *b, struct key_ref ref, enum key_type type) {
    const struct key *key = shard_find(b->shard, ref, b->now_ms);
    return key && key_type(b->shard, key) == type ? key : NULL;
}

static const struct field *find_field(const struct fact_set *b, struct bytes name) {
    const struct key *key = find_key(b, b->stamps, KEY_HASH);
    return key ? key_field(b->shard, key, KEY_HASH, name) : NULL;
}

/* A fact's text is a hash field or a string key. Both are NULL if it has none. */
struct text {
    const struct field *field;
    const struct key *string;
};

static struct text find_text(const struct fact_set *b, struct bytes name) {
    if (b->kind == FACT_SET_ORDER) return (struct text){.string = find_key(b, b->node->databases.key, KEY_STRING)};
    return (struct text){.field = is_code(name) ? find_field(b, name) : NULL};
}

static struct stamp stamp_for(uint64_t clock, bool is_there, struct bytes text) {
    return (struct stamp){clock, is_there ? hash_content(text, 0) : 0, is_there};
}

/* Returns a stamp with CLOCK_UNSTAMPED for the text that readers see. */
static struct stamp shown(const struct fact_set *b, struct text t) {
    struct scratch scratch;
    if (!t.field && !t.string) return (struct stamp){0};
    return stamp_for(CLOCK_UNSTAMPED, true,
                     t.field ? field_value(b->shard, KEY_HASH, t.field, &scratch) : key_string(b->shard, t.string, &scratch));
}

static bool has_sibling(struct text t, uint64_t hash, struct bytes *out) {
    for (uint32_t i = 0; t.field ? field_sibling(t.field, i, out) : t.string && key_string_sibling(t.string, i, out); i++)
        if (hash_content(*out, 0) == hash) return true;
    return false;
}

static struct stamp stamp_in(struct bytes value) {
    if (value.len != STAMP_BYTES || take_big_endian(value.data, 8) > CLOCK_MOST) return (struct stamp){0};
    return (struct stamp){take_big_endian(value.data, 8), take_big_endian(value.data + 9, 8), value.data[8]};
}

static bool is_greater(struct stamp a, struct stamp b) {
    if (a.clock != b.clock) return a.clock > b.clock;
    return a.is_there != b.is_there ? b.is_there : a.hash > b.hash;
}

static uint64_t latest_in(const struct field *stamps) {
    uint64_t clock = 0;
    struct bytes value;
    for (uint32_t i = 0; stamps && field_sibling(stamps, i, &value); i++) clock = later_clock(clock, stamp_in(value).clock);
    return clock;
}

static uint64_t latest_of(struct fact_set *b, struct bytes name) { return latest_in(find_field(b, stamp_name(b, name))); }
static uint64_t floor_of(struct fact_set *b, struct bytes name) { return is_code(name) ? latest_of(b, floor_name(b, name)) : 0; }

struct finding {
    struct stamp stamp;
    struct bytes text; /* points into the shard */
    bool is_settled;
};

/* A stamp is valid only with a matching text. A node without a group may have changed the text alone. */
static struct finding find(struct fact_set *b, struct bytes name) {
    struct text t = find_text(b, name);
    struct stamp seen = shown(b, t);
    struct finding f = {0};
    if (seen.is_there && has_sibling(t, seen.hash, &f.text)) f.stamp = seen;
    const struct field *stamps = find_field(b, stamp_name(b, name));
    struct bytes value;
    bool has_other_stamp = false;
    for (uint32_t i = 0; stamps && field_sibling(stamps, i, &value); i++) {
        struct stamp one = stamp_in(value);
        struct bytes text = {0};
        if (is_greater(one, f.stamp) && (!one.is_there || has_sibling(t, one.hash, &text))) f = (struct finding){one, text, false};
    }
    if (f.stamp.clock <= floor_of(b, name)) return (struct finding){.is_settled = !stamps && !seen.is_there};
    for (uint32_t i = 0; stamps && field_sibling(stamps, i, &value); i++)
        has_other_stamp |= is_greater(stamp_in(value), f.stamp) || is_greater(f.stamp, stamp_in(value));
    f.is_settled = !has_other_stamp && seen.is_there == f.stamp.is_there && seen.hash == f.stamp.hash;
    return f;
}

/* ------------------------------------------------------------------ writing */

bool fact_set_is_marked(struct fact_set *b) { return find_field(b, stamp_name(b, (struct bytes){0})); }

void fact_set_mark(struct fact_set *b) {
    if (!fact_set_is_marked(b)) shard_set_field(b->shard, b->stamps, stamp_name(b, (struct bytes){0}), (struct bytes){0}, b->now_ms);
}

static void write_stamp(struct fact_set *b, struct bytes name, struct stamp stamp) {
    uint8_t value[STAMP_BYTES] = {[8] = stamp.is_there};
    put_big_endian(value, stamp.clock, 8);
    put_big_endian(value + 9, stamp.hash, 8);
    fact_set_mark(b);
    if (stamp.clock)
        shard_set_field(b->shard, b->stamps, stamp_name(b, name), bytes_of(value, sizeof value), b->now_ms);
    else
        shard_remove_field(b->shard, b->stamps, KEY_HASH, stamp_name(b, name), b->now_ms);
    if (b->kind == FACT_SET_CODE) atomic_fetch_add(&b->node->code.changes, 1);
}

/* Text and stamp are always written together, so a concurrent write in this group replaces both or none. */
static void write_fact(struct fact_set *b, struct bytes name, struct stamp stamp, struct bytes text) {
    if (b->kind == FACT_SET_ORDER && stamp.is_there) {
        shard_set(b->shard, b->node->databases.key, text, false, b->now_ms);
        databases_look(b->node, b->node->databases.shard);
    } else if (stamp.is_there) {
        shard_set_field(b->shard, b->stamps, name, text, b->now_ms);
    } else if (is_code(name)) {
        shard_remove_field(b->shard, b->stamps, KEY_HASH, name, b->now_ms);
    }
    write_stamp(b, name, stamp);
}

static void settle(struct fact_set *b, struct bytes name) {
    struct finding f = find(b, name);
    struct buf text = {0};
    buf_put_bytes(&text, f.text);
    write_fact(b, name, f.stamp, buf_bytes(&text));
    buf_fini(&text);
}

static bool belongs(const struct fact_set *b, const struct fact *fact) {
    if (b->kind == FACT_SET_ORDER) return fact->is_there && bytes_equal(fact->name, bytes_str(FACT_ORDER));
    return is_code(fact->name) || (is_floor(fact->name) && !fact->is_there);
}

bool fact_set_join(struct fact_set *b, const struct fact *fact) {
    if (!belongs(b, fact) || fact->clock <= floor_of(b, fact->name)) return false;
    struct stamp stamp = stamp_for(fact->clock, fact->is_there, fact->text);
    if (!is_greater(stamp, find(b, fact->name).stamp)) return false;
    write_fact(b, fact->name, stamp, fact->text);
    b->is_unsettled |= is_floor(fact->name);
    /* Nodes forget the scripts that came with EVAL when this counter changes (engine/code.h). */
    if (letter_of(fact->name) == 'S') shard_increase_field(b->shard, b->stamps, bytes_str("f"), fixed_from_i64(1), b->now_ms);
    return true;
}

/* Returns the name of the fact for a field of node->code, or nothing. A stamp is skipped if its text exists. */
static struct bytes name_in(const struct fact_set *b, struct bytes field) {
    if (letter_of(field) != STAMP_LETTER) return is_code(field) ? field : (struct bytes){0};
    struct bytes name = text_from(field, 1);
    return is_floor(name) || (is_code(name) && !find_field(b, name)) ? name : (struct bytes){0};
}

static struct bytes next_name(const struct fact_set *b, size_t *at) {
    if (b->kind == FACT_SET_ORDER) return (*at)++ ? (struct bytes){0} : bytes_str(FACT_ORDER);
    const struct key *key = find_key(b, b->stamps, KEY_HASH);
    struct bytes name = {0};
    for (const struct field *field; key && !name.len && (field = key_field_next(key, KEY_HASH, at));) name = name_in(b, field_name(field));
    return name;
}

void fact_set_read(struct fact_set *b, void (*visit)(void *arg, const struct fact *fact, uint64_t hash), void *arg) {
    struct buf unsettled = {0};
    size_t at = 0;
    for (struct bytes name; (name = next_name(b, &at)).len;) {
        struct finding f = find(b, name);
        if (!f.is_settled) pack_text(&unsettled, name);
        if (visit && f.stamp.clock) visit(arg, &(struct fact){name, f.text, f.stamp.clock, f.stamp.is_there}, f.stamp.hash);
    }
    for (struct unpacker names = {buf_bytes(&unsettled), false}; unpack_more(&names);) settle(b, unpack_text(&names));
    buf_fini(&unsettled);
    b->is_unsettled = false;
}

void fact_set_close(struct fact_set *b) {
    if (b->is_unsettled) fact_set_read(b, NULL, NULL);
    buf_fini(&b->field);
    buf_fini(&b->floor);
}

/* ----------------------------------------------------------------- commands */

static bool takes_stamps(struct fact_set *b) { return b->node->mesh || fact_set_is_marked(b); }

static void note_end(struct fact_set *b, struct bytes name, uint64_t clock, struct buf *news) {
    write_stamp(b, name, (struct stamp){.clock = clock});
    fact_pack(news, &(struct fact){.name = name, .clock = clock});
}

static uint64_t known_clock(struct fact_set *b, struct bytes name) {
    uint64_t floor = floor_of(b, name);
    return later_clock(later_clock(floor, CLOCK_UNSTAMPED), latest_of(b, name));
}

/* A deletion's clock is just above that of the removed fact. So an unseen write survives, as it does inside a group. */
static void note(struct fact_set *b, struct bytes name, struct buf *news) {
    struct text t = find_text(b, name);
    struct stamp stamp = shown(b, t);
    struct bytes text;
    uint64_t clock = known_clock(b, name);
    if (stamp.is_there && has_sibling(t, stamp.hash, &text)) {
        stamp.clock = hlc_tick(&clock, b->now_ms);
        fact_pack(news, &(struct fact){name, text, stamp.clock, true});
        write_stamp(b, name, stamp);
    } else if (is_version(name)) {
        write_stamp(b, name, (struct stamp){0});
        note_end(b, floor_name(b, name), clock, news);
    } else {
        note_end(b, name, clock + 1, news);
    }
}

static void note_in(struct fact_set b, struct bytes name, struct buf *news) {
    if (takes_stamps(&b)) note(&b, name, news);
    fact_set_close(&b);
}

void cluster_facts_note_field(struct node *node, struct bytes field, int64_t now_ms, struct buf *news) {
    note_in(fact_set_open(node, FACT_SET_CODE, now_ms), field, news);
}

void cluster_facts_note_order(struct node *node, int64_t now_ms, struct buf *news) {
    note_in(fact_set_open(node, FACT_SET_ORDER, now_ms), bytes_str(FACT_ORDER), news);
}

uint64_t cluster_facts_order_clock(struct node *node, int64_t now_ms) {
    struct fact_set b = fact_set_open(node, FACT_SET_ORDER, now_ms);
    uint64_t clock = find(&b, bytes_str(FACT_ORDER)).stamp.clock;
    fact_set_close(&b);
    return clock;
}

static uint64_t latest_with(struct fact_set *b, uint8_t letter) {
    uint64_t clock = known_clock(b, bytes_of(&letter, 1));
    size_t at = 0;
    for (struct bytes name; (name = next_name(b, &at)).len;)
        if (*name.data == letter) clock = later_clock(clock, latest_of(b, name));
    return clock;
}

void cluster_facts_note_flush(struct node *node, uint8_t letter, int64_t now_ms, struct buf *news) {
    struct fact_set b = fact_set_open(node, FACT_SET_CODE, now_ms);
    if (takes_stamps(&b)) {
        uint64_t clock = latest_with(&b, letter) + 1;
        note_end(&b, floor_name(&b, bytes_of(&letter, 1)), clock, news);
        b.is_unsettled = true;
    }
    fact_set_close(&b);
}

uint64_t cluster_facts_version_id(struct node *node, uint64_t random, int64_t now_ms) {
    struct fact_set b = fact_set_open(node, FACT_SET_CODE, now_ms);
    uint64_t writer = replicas_id(node->replicas, shard_self(b.shard)).node;
    uint64_t id = takes_stamps(&b) ? rng_mix(&writer) << 32 | (random & UINT32_MAX) : random;
    fact_set_close(&b);
    return id;
}

/* FLUSHALL rewrites only the texts that readers see, so the facts are settled first. */
uint64_t cluster_facts_flush_begins(struct node *node, uint32_t shard, int64_t now_ms) {
    uint64_t order_clock = 0;
    for (enum fact_set_kind kind = 0; kind < FACT_SETS; kind++) {
        if (shard != fact_set_shard(node, kind)) continue;
        struct fact_set b = fact_set_open(node, kind, now_ms);
        if (fact_set_is_marked(&b)) {
            fact_set_read(&b, NULL, NULL);
            if (kind == FACT_SET_ORDER) order_clock = later_clock(CLOCK_UNSTAMPED, latest_of(&b, bytes_str(FACT_ORDER)));
        }
        fact_set_close(&b);
    }
    return order_clock;
}

void cluster_facts_flush_ends(struct node *node, uint64_t order_clock, int64_t now_ms) {
    if (!order_clock) return;
    struct fact_set b = fact_set_open(node, FACT_SET_ORDER, now_ms);
    struct stamp stamp = shown(&b, find_text(&b, bytes_str(FACT_ORDER)));
    if (stamp.is_there) stamp.clock = order_clock;
    write_stamp(&b, bytes_str(FACT_ORDER), stamp);
    fact_set_close(&b);
}
