/* Prints a line for each object, from its key and its head. */
#include <inttypes.h>
#include <stdio.h>

#include "core/mem.h"
#include "persist/inspect/store.h"

#define KEY_COLUMN 71 /* the length of the longest key */

/* The current stream. */
struct stream {
    struct replica_id writer;
    uint64_t segments, bytes, first, last; /* numbers */
    uint64_t missing, mutations;           /* writes in all segments so far */
    int64_t from_ms, to_ms;
};
struct lister {
    struct catalog *c;
    struct stream stream;
    uint64_t count[OBJECT_KIND_COUNT], bytes[OBJECT_KIND_COUNT];
    bool damaged;
};

/* The beginning that all lines have in common. */
static struct json json_of(const struct item *item) {
    struct json line = json_new_about(object_kind_name(item->kind));
    json_add_text(line, "key", item->key);
    json_add_number(line, "bytes", item->size);
    if (item->kind == OBJECT_SEGMENT || item->kind == OBJECT_PART) inspect_add_writer(line, "writer", item->writer);
    if (item->kind == OBJECT_PART) {
        inspect_add_time(line, "time", (int64_t)item->number);
        json_add_number(line, "first_shard", item->first);
    } else
        json_add_number(line, "number", item->number);
    return line;
}

static void add_flags(const struct object *object, struct json line, struct buf *text) {
    json_add_text(line, "codec", object_codec_name(object->codec));
    json_add_bool(line, "sealed", object->sealed);
    json_add_number(line, "plain_bytes", object->plain_bytes);
    if (object->codec != CODEC_NONE) buf_printf(text, ", compressed from %" PRIu64 " by %s", object->plain_bytes, object_codec_name(object->codec));
    if (object->sealed) buf_put_str(text, ", encrypted");
}

static void add_time(int64_t unix_ms, struct json line, struct buf *text) {
    char time[INSPECT_TIME_BYTES];
    inspect_time(time, unix_ms);
    json_add_text(line, "time", time);
    buf_put_str(text, time);
}

/* ----------------------------------------------------------------- streams */

static void end_stream(struct lister *l) {
    struct stream *s = &l->stream;
    char writer[INSPECT_WRITER_BYTES], from[INSPECT_TIME_BYTES], to[INSPECT_TIME_BYTES];
    if (!s->segments) return;
    inspect_writer(writer, s->writer);
    inspect_time(from, s->from_ms);
    inspect_time(to, s->to_ms);
    if (l->c->inspect->json) {
        struct json line = json_new_about("stream");
        json_add_text(line, "writer", writer);
        json_add_number(line, "segments", s->segments);
        json_add_number(line, "bytes", s->bytes);
        json_add_number(line, "first", s->first);
        json_add_number(line, "last", s->last);
        json_add_number(line, "absent", s->missing);
        json_add_number(line, "mutations", s->mutations);
        json_add_text(line, "from", from);
        json_add_text(line, "to", to);
        json_print(line);
    }
    inspect_print(
        l->c->inspect,
        "  stream %s: %" PRIu64 " segments, %" PRIu64 " to %" PRIu64 "%s, %" PRIu64 " bytes, mutations up to %" PRIu64 ", %s to %s\n",
        writer, s->segments, s->first, s->last, s->missing ? " (some between them are not there)" : "", s->bytes, s->mutations, from, to);
    *s = (struct stream){0};
}

static void describe_segment(struct lister *l, const struct item *item, const struct segment_head *head, struct json line, struct buf *text) {
    struct stream *s = &l->stream;
    uint64_t upto = 0, next = s->segments ? s->last + 1 : 0;
    bool follows = item->number == next;
    for (uint32_t n = 0; n < head->shard_count; n++) upto += head->upto[n];
    add_time(head->made_ms, line, text);
    if (follows && upto > s->mutations)
        buf_printf(text, ", mutations %" PRIu64 "..%" PRIu64, s->mutations + 1, upto);
    else if (follows)
        buf_put_str(text, ", no mutations");
    else
        buf_printf(text, ", mutations up to %" PRIu64, upto);
    if (head->image_count) buf_printf(text, ", images of %u shards", head->image_count);
    if (head->members.len) buf_put_str(text, ", members");
    if (follows && upto > s->mutations) json_add_number(line, "first_mutation", s->mutations + 1);
    json_add_number(line, "last_mutation", upto);
    json_add_number(line, "images", head->image_count);
    json_add_bool(line, "members", head->members.len);
    if (!s->segments)
        *s = (struct stream){.writer = item->writer, .first = item->number, .from_ms = head->made_ms};
    else
        s->missing += item->number - next;
    s->segments++;
    s->bytes += item->size;
    s->last = item->number;
    s->mutations = upto;
    s->to_ms = head->made_ms;
}

/* ----------------------------------------------------------------- objects */

static void describe_manifest(const struct manifest *m, struct json line, struct buf *text) {
    uint64_t bytes = 0;
    char writer[INSPECT_WRITER_BYTES];
    for (uint32_t p = 0; p < m->part_count; p++) bytes += m->parts[p].bytes;
    inspect_writer(writer, m->writer);
    add_time(m->made_ms, line, text);
    buf_printf(text, " by %s, %u parts of %u shards, %" PRIu64 " bytes, %u streams", writer, m->part_count, m->shard_count, bytes,
               m->mark_count);
    json_add_text(line, "writer", writer);
    json_add_number(line, "parts", m->part_count);
    json_add_number(line, "parts_bytes", bytes);
    json_add_number(line, "shards", m->shard_count);
    json_add_number(line, "streams", m->mark_count);
}

static void describe_text(struct bytes plain, struct json line, struct buf *text) {
    json_add_bytes(line, "text", plain);
    for (size_t n = 0; n < plain.len; n++) buf_put_byte(text, plain.data[n] >= ' ' && plain.data[n] < 127 ? plain.data[n] : '?');
}

static void describe_part(const struct item *item, struct json line, struct buf *text) {
    add_time((int64_t)item->number, line, text);
    buf_printf(text, ", images of shards from %u on", item->first);
}

/* Describes an object. Reads the bodies only of small objects; the head tells enough about segments and checkpoint
 * objects. */
static void describe(struct lister *l, struct item *item, struct json line, struct buf *text) {
    struct catalog *c = l->c;
    struct store_request r;
    struct object object;
    struct segment_head head;
    struct manifest m;
    struct buf plain = {0};
    bool whole = item->kind != OBJECT_SEGMENT && item->kind != OBJECT_PART && item->kind != OBJECT_DECIDED;
    bool good = whole ? catalog_read(c, item, &r, &object, &plain) : catalog_read_head(c, item, &r, &object);
    if (good && item->kind == OBJECT_SEGMENT && catalog_segment(c, item, &object, &head)) {
        describe_segment(l, item, &head, line, text);
        segment_head_fini(&head);
    } else if (good && item->kind == OBJECT_MANIFEST && catalog_manifest(c, item, buf_bytes(&plain), &m)) {
        describe_manifest(&m, line, text);
        manifest_fini(&m);
    } else if (good && item->kind == OBJECT_PART) {
        describe_part(item, line, text);
    } else if (good && item->kind == OBJECT_DECIDED && !item->number) {
        add_time(item->generation.time_ms, line, text);
    } else if (good && whole && item->kind != OBJECT_MANIFEST) {
        describe_text(buf_bytes(&plain), line, text);
    }
    if (item->state == ITEM_GOOD || item->state == ITEM_SEALED)
        add_flags(&object, line, text);
    else
        buf_put_str(text, item->why ? item->why : "deleted meanwhile");
    if (item->why) json_add_text(line, "problem", item->why);
    store_request_fini(&r);
    buf_fini(&plain);
}

static void list_item(struct lister *l, struct item *item) {
    struct buf text = {0};
    struct json line = json_of(item);
    if (item->kind != OBJECT_SEGMENT || replica_id_compare(item->writer, l->stream.writer) != 0) end_stream(l);
    describe(l, item, line, &text);
    l->count[item->kind]++;
    l->bytes[item->kind] += item->size;
    l->damaged = l->damaged || item->state == ITEM_DAMAGED;
    if (l->c->inspect->json) json_print(line);
    else json_free(line);
    const char *said = (const char *)text.data;
    size_t skip = text.len > 2 && memcmp(said, ", ", 2) == 0 ? 2 : 0;
    inspect_print(l->c->inspect, "%-*s %10" PRIu64 "  %.*s\n", KEY_COLUMN, item->key, item->size, (int)(text.len - skip),
                said ? said + skip : "");
    buf_fini(&text);
}

static void add_total(struct json line, const char *name, uint64_t objects, uint64_t bytes) {
    struct json total = json_add_object(line, name);
    json_add_number(total, "objects", objects);
    json_add_number(total, "bytes", bytes);
}

static void print_totals(const struct lister *l) {
    const struct foreign *foreign = &l->c->foreign;
    struct json line = json_new_about("total");
    for (int kind = 1; kind < OBJECT_KIND_COUNT; kind++) {
        const char *name = object_kind_name((enum object_kind)kind);
        if (kind == OBJECT_DECIDED && !l->count[kind]) continue;
        add_total(line, name, l->count[kind], l->bytes[kind]);
        if (l->count[kind])
            inspect_print(l->c->inspect, "%-10s %8" PRIu64 " objects %14" PRIu64 " bytes\n", name, l->count[kind], l->bytes[kind]);
    }
    add_total(line, "other", foreign->count, foreign->bytes);
    if (foreign->count)
        inspect_print(l->c->inspect, "%-10s %8" PRIu64 " objects %14" PRIu64 " bytes, as %s\n", "not ours", foreign->count, foreign->bytes,
                    foreign->example);
    if (l->c->inspect->json)
        json_print(line);
    else
        json_free(line);
}

enum inspect_exit store_list(struct catalog *c) {
    struct lister l = {.c = c};
    for (size_t n = 0; n < c->count; n++) list_item(&l, &c->items[n]);
    end_stream(&l);
    print_totals(&l);
    if (!catalog_is_cluster(c)) return INSPECT_UNREADABLE;
    return l.damaged ? INSPECT_DAMAGED : INSPECT_WELL;
}

/* ------------------------------------------------------------- one object */

static void add_segment(struct json to, const struct catalog *c, const struct segment_head *head) {
    inspect_add_writer(to, "writer", head->writer);
    json_add_number(to, "number", head->number);
    inspect_add_time(to, "time", head->made_ms);
    json_add_number(to, "shards", head->shard_count);
    struct json upto = json_add_array(to, "upto"), images = json_add_array(to, "images");
    for (uint32_t n = 0; n < head->shard_count; n++) json_add_number(upto, NULL, head->upto[n]);
    for (uint32_t n = 0; n < head->image_count; n++) {
        struct json image = json_add_object(images, NULL);
        json_add_number(image, "shard", head->images[n].shard);
        inspect_add_vclock(image, "applied", c->replicas, &head->images[n].applied);
    }
    json_add_number(to, "members_bytes", head->members.len);
}

static void add_part(struct json to, const struct catalog *c, const struct manifest_part *part) {
    json_add_bytes(to, "key", part->key);
    json_add_number(to, "bytes", part->bytes);
    json_add_number(to, "first_shard", part->first);
    json_add_number(to, "shards", part->count);
    struct json applied = json_add_array(to, "applied");
    for (uint32_t n = 0; n < part->count; n++) inspect_add_vclock(applied, NULL, c->replicas, &part->applied[n]);
}

static void add_manifest(struct json to, const struct catalog *c, const struct manifest *m) {
    char writer[INSPECT_WRITER_BYTES];
    inspect_add_writer(to, "writer", m->writer);
    json_add_number(to, "number", m->number);
    inspect_add_time(to, "time", m->made_ms);
    json_add_number(to, "shards", m->shard_count);
    struct json parts = json_add_array(to, "parts"), marks = json_add_object(to, "last_segments");
    for (uint32_t n = 0; n < m->part_count; n++) add_part(json_add_object(parts, NULL), c, &m->parts[n]);
    for (uint32_t n = 0; n < m->mark_count; n++) {
        inspect_writer(writer, m->marks[n].writer);
        json_add_number(marks, writer, m->marks[n].number);
    }
    json_add_number(to, "members_bytes", m->members.len);
}

/* Lists the records in a body, with their sizes. */
static void add_records(struct json list, struct item *item, struct bytes body) {
    enum object_record kind;
    struct bytes payload;
    size_t at = 0;
    bool bad;
    while (object_record_next(body, &at, &kind, &payload, &bad)) {
        struct json record = json_add_object(list, NULL);
        json_add_text(record, "kind", kind == OBJECT_IMAGE ? "image" : kind == OBJECT_DELTAS ? "deltas" : "?");
        json_add_number(record, "bytes", payload.len);
    }
    if (bad) item_damaged(item, "damaged: its records do not end where they should");
}

static void add_body(struct catalog *c, struct item *item, struct bytes plain, struct json line) {
    struct manifest m;
    if (item->kind == OBJECT_SEGMENT || item->kind == OBJECT_PART) {
        add_records(json_add_array(line, "records"), item, plain);
    } else if (item->kind == OBJECT_MANIFEST) {
        if (!catalog_manifest(c, item, plain, &m)) return;
        add_manifest(json_add_object(line, "body"), c, &m);
        manifest_fini(&m);
    } else if (item->kind != OBJECT_DECIDED)
        json_add_bytes(line, "text", plain);
}

static void add_head(struct catalog *c, struct item *item, const struct object *object, struct json line) {
    struct segment_head head;
    struct buf ignored = {0};
    char nonce[2 * OBJECT_NONCE_BYTES + 1], cluster[17];
    add_flags(object, line, &ignored);
    buf_fini(&ignored);
    for (size_t n = 0; n < OBJECT_NONCE_BYTES; n++) snprintf(nonce + 2 * n, 3, "%02x", object->nonce[n]);
    json_add_text(line, "nonce", nonce);
    snprintf(cluster, sizeof cluster, "%016" PRIx64, object->cluster);
    json_add_text(line, "cluster", cluster);
    if (item->kind != OBJECT_SEGMENT || !catalog_segment(c, item, object, &head)) return;
    add_segment(json_add_object(line, "head"), c, &head);
    segment_head_fini(&head);
}

/* Dumps one object. If its body is damaged, the head may still be readable. */
enum inspect_exit store_one(struct catalog *c) {
    struct inspect *i = c->inspect;
    struct item *item = catalog_find(c, i->object);
    struct store_request r;
    struct object object;
    struct buf plain = {0};
    if (!item) {
        buf_printf(&i->error, "%s: there is no object %s", i->where, i->object);
        return INSPECT_UNREADABLE;
    }
    struct json line = json_of(item);
    bool body = catalog_read(c, item, &r, &object, &plain), head = body || item->state == ITEM_SEALED;
    if (body) add_body(c, item, buf_bytes(&plain), line);
    if (!head && item->state == ITEM_DAMAGED) {
        struct item copy = *item;
        copy.why = NULL;
        store_request_fini(&r);
        if (catalog_read_head(c, &copy, &r, &object)) add_head(c, &copy, &object, line);
        mem_free(copy.why);
    } else if (head)
        add_head(c, item, &object, line);
    if (item->state == ITEM_SEALED) json_add_text(line, "body", NULL);
    if (item->state == ITEM_DAMAGED) inspect_problem(i, item->key, item->why, "");
    enum inspect_exit code = item->state == ITEM_DAMAGED ? INSPECT_DAMAGED : INSPECT_WELL;
    json_print(line);
    store_request_fini(&r);
    buf_fini(&plain);
    return code;
}
