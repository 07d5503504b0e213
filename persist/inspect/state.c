/* The data as a starting node would recover it, and next to it the writes that exist according to the files. The
 * difference is what damage has cost. */
#include <inttypes.h>
#include <stdlib.h>

#include "core/mem.h"
#include "persist/inspect/inspect.h"
#include "persist/replay.h"

#define LOG_BYTES 1 /* the smallest log for a shard, since nobody asks for its deltas */

void state_init(struct state *s, struct bytes cluster, uint32_t shard_count, struct replicas *replicas) {
    uint32_t self;
    /* Nothing is written here, so the replica has no owner. */
    enum status status = replicas_intern(replicas, (struct replica_id){0, 0}, &self);
    struct shard_config config = {.replicas = replicas, .seed = cluster_seed(cluster), .self = status == STATUS_OK ? self : 0, .log_bytes_max = LOG_BYTES};
    *s = (struct state){.replicas = replicas, .shard_count = shard_count, .now_ms = s->now_ms};
    s->shards = mem_zero(shard_count, sizeof *s->shards);
    s->stored = mem_zero(shard_count, sizeof *s->stored);
    config.purges = s->purges = mem_alloc(sizeof *s->purges);
    purges_init(s->purges, (uint32_t)((hash_key(&config.seed, bytes_str(PURGES_KEY)) & UINT32_MAX) * shard_count >> 32)); /* as node.c */
    for (uint32_t n = 0; n < shard_count; n++) {
        config.shared = n == s->purges->shard; /* only such a shard tells the others of purges */
        s->shards[n] = shard_new(n, &config);
    }
}

static void free_decided(struct state *decided) {
    struct replicas *replicas = decided->replicas;
    state_fini(decided);
    replicas_free(replicas);
    mem_free(decided);
}

void state_fini(struct state *s) {
    if (s->decided) free_decided(s->decided);
    for (uint32_t n = 0; n < s->shard_count; n++) {
        shard_free(s->shards[n]);
        vclock_fini(&s->stored[n]);
    }
    replay_pieces_fini(&s->pieces);
    patch_bases_fini(&s->bases);
    if (s->purges) purges_fini(s->purges);
    mem_free(s->purges);
    mem_free(s->shards);
    mem_free(s->stored);
    *s = (struct state){.now_ms = s->now_ms};
}

void state_reset(struct state *s) {
    for (uint32_t n = 0; n < s->shard_count; n++) {
        shard_lock(s->shards[n]);
        shard_reset(s->shards[n], shard_self(s->shards[n]));
        shard_unlock(s->shards[n]);
        vclock_fini(&s->stored[n]);
    }
}

/* ----------------------------------------------------------------- reading */

enum form { WHOLE, PIECE, LAST_PIECE };

struct replay state_replay(const struct state *s) {
    return (struct replay){.shards = s->shards, .shard_count = s->shard_count, .replicas = s->replicas};
}

static void read_image(struct state *s, struct bytes payload, enum form form, struct tally *tally) {
    struct replay_counts counts = {0};
    struct replay_sink sink = {.to = state_replay(s), .now_ms = s->now_ms, .counts = &counts};
    if (form == WHOLE) replay_read_image(&sink, payload);
    else replay_read_piece(&sink, &s->pieces, payload, form == LAST_PIECE);
    tally->images += counts.images;
    tally->malformed += counts.malformed;
}

void state_image(struct state *s, struct bytes payload, struct tally *tally) { read_image(s, payload, WHOLE, tally); }

void state_piece(struct state *s, struct bytes payload, bool last, struct tally *tally) {
    read_image(s, payload, last ? LAST_PIECE : PIECE, tally);
}

void state_answer(struct state *s, struct bytes payload, struct tally *tally) {
    struct replay_counts counts = {0};
    replay_read_answer(&(struct replay_sink){.to = state_replay(s), .now_ms = s->now_ms, .counts = &counts}, payload);
    tally->messages += counts.messages;
    tally->gaps += counts.gaps;
    tally->malformed += counts.malformed;
}

bool state_image_shard(const struct state *s, struct bytes payload, uint32_t *shard) {
    struct wire_reader reader;
    if (wire_open_stored(&reader, payload, s->replicas) != STATUS_OK) return false;
    uint64_t number = wire_read_u64(&reader);
    bool good = !reader.bad && number >= 1 && number <= s->shard_count;
    *shard = good ? (uint32_t)(number - 1) : 0;
    wire_close(&reader);
    return good;
}

/* Like replay_read_deltas, but also notes the writes of deltas that are left out. A delta begins with the last dot
 * that it contains. */
static enum status take_delta(struct state *s, struct wire_reader *reader, uint64_t number) {
    if (number < 1 || number > s->shard_count) return STATUS_ERR_MALFORMED;
    struct shard *shard = s->shards[number - 1];
    struct wire_reader ahead = *reader; /* a copy to read ahead; it shares memory with `reader`, so it is not closed */
    struct dot last = wire_read_dot(&ahead);
    shard_lock(shard);
    enum status status = shard_read_delta_of_series(shard, reader, s->has_series ? &s->bases : NULL, s->now_ms);
    shard_unlock(shard);
    if (status == STATUS_OK || status == STATUS_ERR_GAP) vclock_raise(&s->stored[number - 1], dot_replica(last), dot_counter(last));
    return status;
}

void state_deltas(struct state *s, struct bytes payload, struct tally *tally) {
    struct wire_reader reader;
    if (wire_open_stored(&reader, payload, s->replicas) != STATUS_OK) {
        tally->malformed++;
        return;
    }
    uint64_t number = wire_read_u64(&reader);
    bool has_values = replay_has_values(&reader, number);
    while (!reader.bad && (number = wire_read_u64(&reader)) != 0) {
        enum status status = take_delta(s, &reader, number);
        tally->gaps += status == STATUS_ERR_GAP;
        if (status != STATUS_OK && status != STATUS_ERR_GAP) reader.bad = true;
    }
    if (has_values) replay_read_values(&(struct replay_sink){.to = state_replay(s)}, &reader);
    *(reader.bad ? &tally->malformed : &tally->messages) += 1;
    wire_close(&reader);
}

/* ------------------------------------------------------------------ losses */

static uint64_t lacks_of(const struct state *s, uint32_t shard, const struct vclock *of, uint32_t writer) {
    uint64_t has = vclock_get(shard_applied(s->shards[shard]), writer), should = vclock_get(of, writer);
    if (should == DOT_COUNTER_MAX && replica_is_retired(s->replicas, writer)) return 0; /* its heir counts */
    return should <= has ? 0 : replica_is_past(s->replicas, writer) ? 1 : should - has;
}

void state_lacks(const struct state *s, uint32_t shard, const struct vclock *of, struct loss *loss) {
    uint64_t mutations = 0;
    VCLOCK_EACH(e, of) mutations += lacks_of(s, shard, of, e->replica);
    loss->mutations += mutations;
    loss->shards += mutations > 0;
}

struct loss state_losses(const struct state *s, void (*say)(void *arg, struct replica_id writer, struct loss loss), void *arg) {
    struct loss all = {0};
    uint32_t writers = replicas_count(s->replicas);
    for (uint32_t n = 0; n < s->shard_count; n++) state_lacks(s, n, &s->stored[n], &all);
    for (uint32_t w = 1; w < writers && all.mutations; w++) {
        struct loss one = {0};
        for (uint32_t n = 0; n < s->shard_count; n++) {
            uint64_t mutations = lacks_of(s, n, &s->stored[n], w);
            one.mutations += mutations;
            one.shards += mutations > 0;
        }
        if (one.mutations && say) say(arg, replicas_id(s->replicas, w), one);
    }
    return all;
}

void state_cost(const struct loss *loss, struct buf *out) {
    if (!loss->mutations)
        buf_put_str(out, "nothing is lost");
    else
        buf_printf(out, "%" PRIu64 " mutations in %u shards cannot be recovered from here", loss->mutations, loss->shards);
}

/* ------------------------------------------------------------------ values */

uint64_t state_keys(const struct state *s, int64_t now_ms) {
    uint64_t count = s->decided ? state_keys(s->decided, now_ms) : 0;
    const struct key *key;
    for (uint32_t n = 0; n < s->shard_count; n++) {
        shard_lock(s->shards[n]);
        for (struct keys_at at = {0}; (key = shard_key_next(s->shards[n], &at, now_ms));) count += database_of(key_name(key)) != DATABASE_SETTINGS;
        shard_unlock(s->shards[n]);
    }
    return count;
}

void state_report_ghosts(const struct state *s, struct inspect *i) {
    uint64_t keys = 0;
    char what[120];
    for (uint32_t n = 0; n < s->shard_count; n++) {
        shard_lock(s->shards[n]);
        for (uint64_t hash = 0; shard_evicted_keys(s->shards[n], hash, &hash, 1) && ++hash;) keys++;
        shard_unlock(s->shards[n]);
    }
    snprintf(what, sizeof what, "the values of %" PRIu64 " keys are missing: they were evicted, or are in an ssd-dir", keys);
    if (keys) inspect_problem(i, i->where, what, "these keys cannot be recovered from here alone; anneal-server --backup makes a whole copy");
}

static int by_name(const void *a, const void *b) {
    return bytes_compare(field_name(*(struct field *const *)a), field_name(*(struct field *const *)b));
}

static void add_field(struct json list, const struct shard *shard, enum key_type type, const struct field *field) {
    struct scratch scratch;
    struct json to = type_table[type].read ? json_add_array(list, NULL) : list;
    json_add_bytes(to, NULL, field_name(field));
    if (type_table[type].read) json_add_bytes(to, NULL, field_text(shard, type, field, &scratch));
}

/* The items of a list, or the entries of a stream. */
static void add_items(struct json list, const struct shard *shard, const struct key *key, enum key_type type) {
    struct order_walk walk = order_walk(key_order(key, type), 0);
    for (const struct field *field; (field = order_next(&walk));) add_field(list, shard, type, field);
}

/* The members of a set, or the fields and values of a hash, sorted by name. */
static void add_fields(struct json list, const struct shard *shard, const struct key *key, enum key_type type) {
    uint64_t count = key_field_count(key, type), got = 0;
    struct field **fields = mem_zero(count, sizeof *fields), *field;
    for (size_t at = 0; got < count && (field = key_field_next(key, type, &at));) fields[got++] = field;
    if (got) qsort(fields, got, sizeof *fields, by_name);
    for (uint64_t n = 0; n < got; n++) add_field(list, shard, type, fields[n]);
    mem_free(fields);
}

struct database_order state_order(const struct state *s) {
    struct database_order order;
    struct scratch scratch;
    database_order_read((struct bytes){0}, &order);
    for (uint32_t n = 0; n < s->shard_count; n++) {
        struct shard *shard = s->shards[n];
        shard_lock(shard);
        const struct key *key = shard_find(shard, shard_ref(shard, bytes_str(DATABASE_ORDER)), s->now_ms);
        if (key) database_order_read(key_string(shard, key, &scratch), &order);
        shard_unlock(shard);
    }
    return order;
}

static void dump_key(const struct shard *shard, const struct key *key, const struct database_order *order) {
    unsigned database = database_of(key_name(key));
    if (database == DATABASE_SETTINGS) return;
    enum key_type type = key_type(shard, key);
    struct scratch scratch;
    struct json line = json_new();
    json_add_bytes(line, "key", database_shown(key_name(key)));
    json_add_text(line, "type", type_table[type].name);
    if (type == KEY_STRING) json_add_bytes(line, "value", key_string(shard, key, &scratch));
    else if (type_table[type].in_runs) add_items(json_add_array(line, "value"), shard, key, type);
    else add_fields(json_add_array(line, "value"), shard, key, type);
    unsigned number = database_selected(order, database);
    if (number) json_add_number(line, "database", number);
    if (key_expiry(key) != EXPIRY_NEVER) json_add_signed(line, "expires_at_ms", key_expiry(key));
    json_print(line);
}

static void dump_keys(const struct state *s, int64_t now_ms) {
    struct database_order order = state_order(s);
    for (uint32_t n = 0; n < s->shard_count; n++) {
        struct key *key;
        shard_lock(s->shards[n]);
        for (struct keys_at at = {0}; (key = shard_key_next(s->shards[n], &at, now_ms));)
            dump_key(s->shards[n], key, &order);
        shard_unlock(s->shards[n]);
    }
    if (s->decided) dump_keys(s->decided, now_ms);
}

/* Writes to revoked keys may be stored without their removal, which a node makes before its clients see them. */
static void remove_void(const struct state *s, int64_t now_ms) {
    for (uint32_t n = 0; n < s->shard_count; n++) {
        shard_lock(s->shards[n]);
        if (shard_has_void(s->shards[n])) shard_remove_void(s->shards[n], now_ms, true);
        shard_unlock(s->shards[n]);
    }
}

enum inspect_exit state_print(const struct state *s, struct inspect *i, int64_t now_ms) {
    if (!i->expired) remove_void(s, now_ms);
    if (i->action == INSPECT_DUMP) dump_keys(s, i->expired ? INT64_MIN : now_ms);
    if (i->action == INSPECT_RDB && !state_export(s, i, now_ms)) return INSPECT_UNREADABLE;
    return i->found ? INSPECT_DAMAGED : INSPECT_WELL;
}
