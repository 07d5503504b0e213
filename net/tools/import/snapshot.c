/* The part of the applier that writes the keys and libraries of an RDB file. */
#include "net/tools/import/apply.h"
#include "net/tools/import/lag.h"
#include "net/tools/import/source.h"
#include "net/routing/routing.h"
#include "net/frontend/server/pipeline.h"

/* Libraries are at the front of a snapshot, so they are missing only for a moment. */
static void delete_libraries(struct applier *a) {
    for (struct bytes rest = buf_bytes(&a->libraries), name; (name = bytes_take_word(&rest)).len;)
        WRITER_RUN(&a->writer, bytes_str("function"), bytes_str("delete"), name);
    a->libraries.len = 0;
}

void apply_begin_snapshot(struct applier *a) {
    rdb_reader_fini(&a->reader);
    a->reader = (struct rdb_reader){0};
    a->skipped = (struct tally){0};
    a->status.import_keys = a->status.import_loaded_bytes = a->status.import_total_bytes = 0;
    a->envelopes = (struct envelopes){0};
    a->has_multi = false;
    if (a->source) source_begin_snapshot(a->source);
}

/* RESTORE takes the parsed value, which saves a copy and a checksum. Only a key that is forwarded to another node needs a dump. */
static struct bytes write_key(struct applier *a) {
    const struct rdb_reader *r = &a->reader;
    char text[24];
    struct bytes expiry = bytes_of(text, bytes_from_i64(r->expires_ms, text));
    if (r->value.type == KEY_STRING && !a->filter.replaces_nothing) {
        struct bytes argv[] = {bytes_str("set"), r->key, r->value.elements->name, bytes_str("pxat"), expiry};
        return writer_call(&a->writer, &(struct call){.argv = argv, .argc = r->expires_ms ? 5 : 3});
    }
    struct buf dump = {0};
    if (routing_may_forward(a->writer.session.host, (unsigned)r->database, r->key)) rdb_reader_dump(r, &dump);
    a->writer.hints.restores = &r->value;
    struct bytes argv[] = {bytes_str("restore"), r->key, expiry, buf_bytes(&dump), bytes_str("absttl"), bytes_str("replace")};
    struct bytes reply = writer_call(&a->writer, &(struct call){.argv = argv, .argc = a->filter.replaces_nothing ? 5 : 6});
    a->writer.hints.restores = NULL;
    buf_fini(&dump);
    return reply;
}

static bool load_key(struct applier *a) {
    const struct rdb_reader *r = &a->reader;
    if (!apply_select(a, r->database, &a->skipped)) return true;
    struct source_key key = source_key_of(a->writer.session.host->node, (unsigned)r->database, r->key);
    int64_t field_end_ms = lag_field_end(&r->value);
    if (a->source) imported_prefetch(&a->source->keys, key.hash);
    if (a->remembers) lag_before(&a->writer, lag_earlier(r->expires_ms, field_end_ms));
    struct bytes reply = write_key(a);
    if (apply_is_refused(a, reply)) return false;
    if (*reply.data == '-') {
        apply_count_error(&a->skipped, r->value.fields_expire ? "hash-with-expiries" : type_table[r->value.type].name, reply);
        return true;
    }
    a->status.import_keys++;
    if (a->filter.loaded) a->filter.loaded(a->filter.arg, r);
    if (a->source) source_note_value(a->source, &key, r->expires_ms, field_end_ms);
    return true;
}

/* KeyDB stores member expiries after their key. In anneal, only hash fields can expire. */
static bool load_member_expiry(struct applier *a) {
    const struct rdb_reader *r = &a->reader;
    char text[24];
    if (!apply_select(a, r->database, &a->skipped)) return true;
    struct source_key key = source_key_of(a->writer.session.host->node, (unsigned)r->database, r->key);
    struct bytes end = bytes_of(text, bytes_from_i64(r->member_expires_ms, text));
    if (a->remembers) lag_before(&a->writer, lag_earlier(r->member_expires_ms, lag_first_end(&a->writer, &key)));
    struct bytes reply =
        WRITER_RUN(&a->writer, bytes_str("hpexpireat"), key.name, end, bytes_str("fields"), bytes_str("1"), buf_bytes(&r->member));
    if (apply_is_refused(a, reply)) return false;
    const struct imported_key *known = a->source ? imported_find(&a->source->keys, key.hash) : NULL;
    if (reply_is_error(reply)) {
        apply_count_error(&a->skipped, "expiremember", reply);
    } else if (known) {
        a->source->has_member_expiries = true;
        source_note_value(a->source, &key, known->end_ms, r->member_expires_ms);
    }
    return true;
}

static bool load_library(struct applier *a) {
    struct bytes reply = WRITER_RUN(&a->writer, bytes_str("function"), bytes_str("load"), bytes_str("replace"), a->reader.key);
    if (apply_is_refused(a, reply)) return false;
    if (*reply.data == '-')
        apply_count_error(&a->skipped, "function", reply);
    else
        apply_note_library(a, reply);
    return true;
}

static enum applied end_snapshot(struct applier *a) {
    a->selected = 0;
    a->database = a->settled_database = a->reader.stream_database;
    a->status.import_total_bytes = a->status.import_loaded_bytes;
    return !a->source || source_end_snapshot(a->source) ? APPLIED_ALL : APPLIED_REFUSED;
}

/* Lets the cache misses of the next keys overlap, as in a pipeline. Returns how many there are. */
static size_t prefetch(struct applier *a, struct bytes ahead) {
    struct session *s = &a->writer.session;
    struct pipeline pipeline;
    size_t count = 0;
    pipeline_init(&pipeline);
    for (struct bytes key; count < PIPELINE_AHEAD && (key = rdb_reader_peek(&ahead)).len; count++) pipeline_add(&pipeline, s, key);
    pipeline_fetch(&pipeline, s->host->node);
    return count;
}

enum applied apply_snapshot(struct applier *a, struct bytes *bytes) {
    if (!a->reader.offset) delete_libraries(a);
    size_t fetched = 0;
    for (bool good = true; good; fetched -= fetched > 0) {
        if (!fetched) fetched = prefetch(a, *bytes);
        enum rdb_found found = rdb_reader_next(&a->reader, bytes);
        a->status.import_loaded_bytes = (int64_t)a->reader.offset;
        if (found < RDB_FOUND_END && a->filter.wants && !a->filter.wants(a->filter.arg, found, &a->reader)) continue;
        switch (found) {
        case RDB_FOUND_KEY:
            good = load_key(a);
            break;
        case RDB_FOUND_LIBRARY:
            good = load_library(a);
            break;
        case RDB_FOUND_MEMBER_EXPIRY:
            good = load_member_expiry(a);
            break;
        case RDB_FOUND_FOREIGN:
            tally_add(&a->skipped, bytes_str(a->reader.foreign), bytes_str("anneal has no such type"));
            break;
        case RDB_FOUND_END:
            return end_snapshot(a);
        case RDB_FOUND_PART:
            return APPLIED_PART;
        case RDB_FOUND_DAMAGE:
            apply_error(a, "the snapshot cannot be read: %s", a->reader.error);
            good = false;
        }
    }
    return APPLIED_REFUSED;
}
