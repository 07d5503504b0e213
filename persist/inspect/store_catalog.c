/* The catalog: lists all objects of a store, and reads single ones. */
#include "persist/inspect/store.h"
#include "persist/archive/sites.h"
#include "persist/store/cursor.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/mem.h"

#define HEAD_BYTES 8192u      /* read at first; enough for most heads */
#define CLAIM_BYTES_MAX 4096u /* the limit that nodes use as well */

/* ----------------------------------------------------------------- listing */

static enum object_kind object_kind_of(struct bytes key, struct item *item) {
    int64_t began_ms = 0;
    uint32_t number;
    if (layout_read_segment_key(key, &item->writer, &item->number)) return OBJECT_SEGMENT;
    if (layout_read_manifest_key(key, &item->number)) return OBJECT_MANIFEST;
    if (layout_read_claim_key(key, object_kind_name(OBJECT_CLAIM), &item->writer.node, &item->number)) return OBJECT_CLAIM;
    if (layout_read_claim_key(key, object_kind_name(OBJECT_VERDICT), &item->writer.node, &item->number)) return OBJECT_VERDICT;
    if (raft_backup_read_key(key, &item->generation, &number)) return item->number = number, OBJECT_DECIDED;
    if (!layout_read_part_key(key, &item->writer, &began_ms, &item->first)) return OBJECT_NONE;
    item->number = (uint64_t)began_ms;
    return OBJECT_PART;
}

static void clear_items(struct catalog *c) {
    for (size_t n = 0; n < c->count; n++) mem_free(c->items[n].why);
    mem_free(c->items);
    c->items = NULL;
    c->count = 0;
    c->foreign = (struct foreign){0};
}

static bool is_of_other_group(const struct catalog *c, struct bytes key) {
    size_t len = strlen(SITES_FOLDER);
    return c->inspect->has_groups && key.len > len && memcmp(key.data, SITES_FOLDER, len) == 0;
}

/* Moves the cursor behind the objects of the other groups, if it is among them. */
static void skip_other_groups(const struct catalog *c, struct store_cursor *cursor) {
    if (!is_of_other_group(c, buf_bytes(&cursor->after))) return;
    cursor->after.len = strlen(SITES_FOLDER);
    cursor->after.data[cursor->after.len - 1]++;
    cursor->token.len = 0;
}

static void add_entry(struct catalog *c, const struct store_entry *entry, size_t *cap) {
    struct item item = {.size = entry->size};
    if (is_of_other_group(c, entry->key) || bytes_equal(entry->key, bytes_str(SITES_MARKER))) return;
    item.kind = object_kind_of(entry->key, &item);
    if (item.kind == OBJECT_NONE || entry->key.len >= sizeof item.key) {
        if (!c->foreign.count++)
            snprintf(c->foreign.example, sizeof c->foreign.example, "%.*s", (int)entry->key.len, (const char *)entry->key.data);
        c->foreign.bytes += entry->size;
        return;
    }
    memcpy(item.key, entry->key.data, entry->key.len);
    if (c->count == *cap) {
        *cap = *cap ? *cap * 2 : 64;
        c->items = mem_realloc(c->items, *cap * sizeof *c->items);
    }
    c->items[c->count++] = item;
}

bool catalog_list(struct catalog *c) {
    struct store_cursor cursor = {0};
    size_t cap = 0;
    bool more = true, good = true;
    clear_items(c);
    c->read_objects = c->read_bytes = c->opened = c->locked = 0;
    while (more && good) {
        struct store_request r = {.op = STORE_LIST, .limit = STORE_PAGE_MAX};
        store_cursor_ask(&cursor, &r);
        remote_ask(&c->remote, &r);
        store_cursor_advance(&cursor, &r);
        skip_other_groups(c, &cursor);
        good = r.result == STORE_DONE;
        if (!good) buf_printf(&c->inspect->error, "%s: cannot be listed: %s: %s", c->inspect->where, store_result_text(r.result), r.why);
        for (size_t n = 0; n < r.count; n++) add_entry(c, &r.entries[n], &cap);
        more = r.more;
        store_request_fini(&r);
    }
    store_cursor_fini(&cursor);
    return good;
}

static int by_key(const void *key, const void *item) { return bytes_compare(bytes_str(key), bytes_str(((const struct item *)item)->key)); }

struct item *catalog_find(struct catalog *c, const char *key) {
    return c->count ? bsearch(key, c->items, c->count, sizeof *c->items, by_key) : NULL;
}

bool catalog_open(struct catalog *c, struct inspect *i) {
    *c = (struct catalog){.inspect = i, .replicas = replicas_new(), .shard_count = i->shards};
    return remote_open(&c->remote, i) && catalog_list(c);
}

void catalog_close(struct catalog *c) {
    buf_fini(&c->name);
    remote_close(&c->remote);
    clear_items(c);
    replicas_free(c->replicas);
}

/* ----------------------------------------------------------------- objects */

void item_damaged(struct item *item, const char *format, ...) {
    struct buf why = {0};
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_put(&why, text, strlen(text) + 1);
    mem_free(item->why);
    item->why = (char *)why.data;
    item->state = ITEM_DAMAGED;
}

static bool fetch(struct catalog *c, struct item *item, uint64_t len, struct store_request *r) {
    uint64_t bytes_max = len ? len : item->size > CLAIM_BYTES_MAX ? item->size : CLAIM_BYTES_MAX;
    *r = (struct store_request){.op = STORE_GET, .key = bytes_str(item->key), .len = len, .bytes_max = bytes_max};
    remote_ask(&c->remote, r);
    if (r->result == STORE_DONE) return true;
    if (r->result == STORE_MISSING)
        item->state = ITEM_MISSING;
    else
        item_damaged(item, "cannot be read: %s: %s", store_result_text(r->result), r->why);
    return false;
}

/* Sets the state of an item from the result of reading it. */
static bool judge(struct catalog *c, struct item *item, const struct object *object, enum status status) {
    item->state = ITEM_GOOD;
    if (status == STATUS_ERR_MALFORMED || status == STATUS_ERR_GAP)
        item_damaged(item, "damaged: its checksum is wrong");
    else if (status == STATUS_ERR_VERSION)
        item_damaged(item, "written by a newer version of anneal: format level %u, and this release reads up to %d", object->level, FORMAT_LEVEL);
    else if (status == STATUS_ERR_KEY && !c->inspect->keys.count)
        item->state = ITEM_SEALED;
    else if (status == STATUS_ERR_KEY)
        item_damaged(item, "encrypted, and no key of the key file opens it");
    else if (status != STATUS_OK)
        item_damaged(item, "cannot be read: %s", status_text(status));
    if (status != STATUS_OK && status != STATUS_ERR_KEY) return false;
    if (!c->has_cluster) c->cluster = object->cluster;
    c->has_cluster = true;
    if (object->kind != item->kind)
        item_damaged(item, "damaged: its contents are those of a %s", object_kind_name(object->kind));
    else if (object->cluster != c->cluster)
        item_damaged(item, "it belongs to another cluster than the other objects, or has another number of shards");
    return item->state == ITEM_GOOD;
}

bool catalog_read(struct catalog *c, struct item *item, struct store_request *r, struct object *object, struct buf *plain) {
    size_t need;
    struct keyring keys = c->inspect->keys;
    plain->len = 0;
    *object = (struct object){0};
    if (!fetch(c, item, 0, r)) return false;
    c->read_objects++;
    c->read_bytes += r->data.len;
    struct bytes bytes = buf_bytes(&r->data);
    enum status status = object_read_head(bytes, NULL, object, &need);
    keys.tag = object->cluster; /* the name of the cluster is not known; judge() compares the tags */
    if (status == STATUS_OK) status = object_read(bytes, &keys, object, plain);
    c->opened += status == STATUS_OK && object->sealed;
    c->locked += status == STATUS_ERR_KEY;
    return judge(c, item, object, status);
}

bool catalog_read_head(struct catalog *c, struct item *item, struct store_request *r, struct object *object) {
    size_t need = HEAD_BYTES;
    enum status status = STATUS_ERR_GAP;
    *object = (struct object){0};
    for (int tries = 0; tries < 3 && status == STATUS_ERR_GAP; tries++) {
        if (tries) store_request_fini(r);
        if (!fetch(c, item, need, r)) return false;
        bool all = r->data.len < need;
        status = object_read_head(buf_bytes(&r->data), NULL, object, &need);
        if (status == STATUS_ERR_GAP && all) break;
    }
    return judge(c, item, object, status);
}

static bool has_shards(struct catalog *c, struct item *item, uint32_t shard_count) {
    if (!c->shard_count) c->shard_count = shard_count;
    if (shard_count && c->shard_count == shard_count) return true;
    item_damaged(item, "it has %u shards where others have %u", shard_count, c->shard_count);
    return false;
}

bool catalog_segment(struct catalog *c, struct item *item, const struct object *object, struct segment_head *head) {
    if (segment_head_read(object->head, c->replicas, head) != STATUS_OK) {
        item_damaged(item, "damaged: its head is invalid");
        return false;
    }
    bool same = replica_id_compare(head->writer, item->writer) == 0 && head->number == item->number;
    if (!same) item_damaged(item, "damaged: its head is of another segment");
    if (same && has_shards(c, item, head->shard_count)) return true;
    segment_head_fini(head);
    return false;
}

bool catalog_manifest(struct catalog *c, struct item *item, struct bytes plain, struct manifest *m) {
    if (manifest_read(plain, c->replicas, m) != STATUS_OK) {
        item_damaged(item, "damaged: its contents are invalid");
        return false;
    }
    if (m->number != item->number) item_damaged(item, "damaged: its body is of manifest %llu", (unsigned long long)m->number);
    if (m->number == item->number && has_shards(c, item, m->shard_count)) return true;
    manifest_fini(m);
    return false;
}

/* Any name fits if no object can be read. */
static bool is_named(const struct catalog *c, struct bytes name) {
    struct keyring keys;
    if (!c->has_cluster || !c->shard_count) return true;
    keyring_cluster(&keys, name, c->shard_count);
    return keys.tag == c->cluster;
}

/* Reads the name from the head of a claim (archive/claim.c). Claims of b70f733 have none. */
static bool read_name(struct catalog *c, const struct item *claim) {
    struct item copy = *claim;
    struct store_request request = {0};
    struct object outer, inner;
    struct keyring keys = c->inspect->keys;
    copy.why = NULL;
    keys.tag = c->cluster;
    c->name.len = 0;
    bool read = catalog_read_head(c, &copy, &request, &outer) && object_read(outer.head, &keys, &inner, &c->name) == STATUS_OK;
    store_request_fini(&request);
    mem_free(copy.why);
    return read;
}

bool catalog_cluster_name(struct catalog *c, struct bytes *name) {
    *name = buf_bytes(&c->inspect->cluster);
    if (!is_named(c, *name)) *name = bytes_str(CLUSTER_NAME_DEFAULT);
    for (size_t n = 0; n < c->count && !is_named(c, *name); n++) {
        if (c->items[n].kind != OBJECT_CLAIM) continue;
        *name = read_name(c, &c->items[n]) ? buf_bytes(&c->name) : bytes_str("");
    }
    return is_named(c, *name);
}

bool catalog_is_cluster(struct catalog *c) {
    struct inspect *i = c->inspect;
    bool is = !i->cluster.len || is_named(c, buf_bytes(&i->cluster));
    if (!is)
        buf_printf(&i->error, "%s: the objects do not belong to a cluster named %.*s with %u shards", i->where, (int)i->cluster.len,
                   (const char *)i->cluster.data, c->shard_count);
    return is;
}
