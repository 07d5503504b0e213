#include "persist/archive/sites.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/mem.h"
#include "persist/archive/layout.h"
#include "persist/archive/object.h"
#include "persist/store/cursor.h"

#define HEAD_BYTES (64U << 10) /* bytes read from a segment to identify its cluster */
#define KEY_TEXT_BYTES (STORE_KEY_BYTES_MAX + 1)

bool site_name_is_valid(struct bytes name) {
    return name.len < SITE_NAME_BYTES && store_key_valid(name) && !memchr(name.data, '/', name.len);
}

void site_folder(char out[SITE_FOLDER_BYTES], const char *group) { snprintf(out, SITE_FOLDER_BYTES, SITES_FOLDER "%s", group); }

static bool refuse(const struct asker *a, const char *why) {
    buf_put_str(a->error, why);
    return false;
}

/* --------------------------------------------------------------- the marker */

struct store_request sites_claim_request(const char *group, bool unconditional, char line[SITE_NAME_BYTES + 1]) {
    snprintf(line, SITE_NAME_BYTES + 1, "%s\n", group);
    return (struct store_request){.op = unconditional ? STORE_PUT : STORE_CREATE, .key = bytes_str(SITES_MARKER), .body = bytes_str(line)};
}

struct store_request sites_marker_request(void) {
    return (struct store_request){.op = STORE_GET, .key = bytes_str(SITES_MARKER), .bytes_max = SITE_NAME_BYTES};
}

bool sites_marker_read(const struct store_request *request, char root[SITE_NAME_BYTES]) {
    struct bytes text = buf_bytes(&request->data);
    root[0] = 0;
    if (request->result == STORE_MISSING) return true;
    if (request->result != STORE_DONE || !text.len || text.data[--text.len] != '\n' || !site_name_is_valid(text)) return false;
    memcpy(root, text.data, text.len);
    root[text.len] = 0;
    return true;
}

bool sites_read_root(const struct asker *a, struct sites *out) {
    struct store_request r = sites_marker_request();
    bool is_read = a->ask(a->self, &r) &&
                   (sites_marker_read(&r, out->root) ||
                    refuse(a, SITES_MARKER " is damaged; it must be one line, with the name of the group that has the root of the store"));
    store_request_fini(&r);
    return is_read;
}

/* -------------------------------------------------------------------- lists */

/* Finds the first key after `after` that begins with `prefix`, or "". */
static bool first_key(const struct asker *a, const char *prefix, const char *after, char key[KEY_TEXT_BYTES]) {
    struct store_cursor cursor = {0};
    bool is_good = true;
    buf_put_str(&cursor.after, after);
    key[0] = 0;
    for (bool more = true; is_good && more && !*key;) {
        struct store_request r = {.op = STORE_LIST, .key = bytes_str(prefix), .limit = cursor.empty_pages ? STORE_PAGE_MAX : 1};
        store_cursor_ask(&cursor, &r);
        is_good = a->ask(a->self, &r);
        if (is_good) store_cursor_advance(&cursor, &r);
        if (is_good && r.result != STORE_DONE) buf_printf(a->error, "it cannot be listed: %s", r.why);
        is_good = is_good && r.result == STORE_DONE;
        if (is_good && r.count) snprintf(key, KEY_TEXT_BYTES, "%.*s", (int)r.entries->key.len, (const char *)r.entries->key.data);
        more = r.more;
        store_request_fini(&r);
    }
    store_cursor_fini(&cursor);
    return is_good;
}

/* The bucket may have folders of other programs. */
static bool is_of_archive(const char *key) {
    struct replica_id writer;
    uint64_t number;
    int64_t began_ms;
    uint32_t first;
    return strlen(key) < LAYOUT_KEY_BYTES &&
           (layout_read_row_key(key, &number) || layout_read_part_key(bytes_str(key), &writer, &began_ms, &first));
}

static void add_below(struct sites *s, struct bytes name) {
    s->below = mem_realloc(s->below, (s->count + 1) * sizeof *s->below);
    snprintf(s->below[s->count++], SITE_NAME_BYTES, "%.*s", (int)name.len, (const char *)name.data);
}

static int compare_names(const void *a, const void *b) { return strcmp(a, b); }

bool sites_read_below(const struct asker *a, struct sites *out) {
    char key[KEY_TEXT_BYTES], after[KEY_TEXT_BYTES] = "";
    out->count = 0;
    for (size_t i = 0; i < SITES_MAX; i++) {
        if (!first_key(a, SITES_FOLDER, after, key)) return false;
        if (strlen(key) < sizeof SITES_FOLDER) {
            if (out->count) qsort(out->below, out->count, sizeof *out->below, compare_names);
            return true;
        }
        char *name = key + strlen(SITES_FOLDER), *slash = strchr(name, '/');
        if (slash) {
            struct bytes group = bytes_of(name, (size_t)(slash - name));
            if (site_name_is_valid(group) && is_of_archive(slash + 1)) add_below(out, group);
            slash[0] = '/' + 1; /* sorts after all keys of the folder */
            slash[1] = 0;
        }
        memcpy(after, key, strlen(key) + 1);
    }
    return refuse(a, "it has too many folders in " SITES_FOLDER);
}

bool sites_has_below(const struct sites *s, const char *group) {
    for (size_t i = 0; i < s->count; i++)
        if (!strcmp(s->below[i], group)) return true;
    return false;
}

void sites_put_names(const struct sites *s, struct buf *out) {
    buf_put_str(out, s->root);
    for (size_t i = 0; i < s->count; i++) buf_printf(out, "%s%s", i || *s->root ? ", " : "", s->below[i]);
}

void sites_fini(struct sites *s) { mem_free(s->below); }

/* ----------------------------------------------------------------- settling */

struct root {
    bool has_data, knows_node;
};

static bool is_of_cluster(const struct asker *a, const char *key, const struct keyring *keys) {
    struct store_request r = {.op = STORE_GET, .key = bytes_str(key), .len = HEAD_BYTES, .bytes_max = HEAD_BYTES};
    struct object object;
    size_t need;
    bool is = a->ask(a->self, &r) && (object_read_head(buf_bytes(&r.data), keys, &object, &need) != STATUS_ERR_CLUSTER ||
                                      refuse(a, "it belongs to a cluster with another cluster-name or number of shards"));
    store_request_fini(&r);
    return is;
}

static bool look_at_root(const struct asker *a, const struct site_seeker *seeker, struct root *out) {
    char key[KEY_TEXT_BYTES], streams[LAYOUT_KEY_BYTES];
    layout_segment_key(streams, (struct replica_id){seeker->node, 0}, 0);
    strchr(streams, '-')[1] = 0;
    if (!first_key(a, streams, "", key)) return false;
    out->knows_node = *key;
    if (!first_key(a, "segment/", "", key)) return false;
    out->has_data = store_key_valid(bytes_str(key));
    return !out->has_data || is_of_cluster(a, key, seeker->keys);
}

/* The marker is read again afterwards, so a lost answer does no harm. */
static bool claim_root(const struct asker *a, const struct site_seeker *seeker, struct sites *s) {
    char line[SITE_NAME_BYTES + 1];
    struct store_request r = sites_claim_request(seeker->group, seeker->unconditional, line);
    bool is_written = a->ask(a->self, &r);
    if (is_written && r.result == STORE_UNCONDITIONAL)
        is_written =
            refuse(a, "it has no conditional writes. If each group will only ever have one node, set object-store-unconditional yes");
    store_request_fini(&r);
    return is_written && sites_read_root(a, s) && (*s->root || refuse(a, SITES_MARKER " was written, and cannot be read"));
}

/* For a store without a marker. Data at the root predate groups, or the marker was lost. A group that took them for its
 * own would merge them with its keys. Without conditional writes two groups could both take an empty root, so none does. */
static bool settle_unmarked(const struct asker *a, const struct site_seeker *seeker, struct root root, struct sites *s) {
    if (seeker->remembered == SITE_ROOT) return claim_root(a, seeker, s);
    if (sites_has_below(s, seeker->group) || (seeker->unconditional && !root.has_data)) return true;
    if (root.has_data && !root.knows_node && s->count)
        return refuse(a, SITES_MARKER " is missing. Start a node of the group that has the root of the store, with its dir, or create that "
                                      "object with the group's name as its only line");
    if (root.has_data && !root.knows_node && seeker->has_siblings)
        return refuse(a,
                      "it has the data of a cluster without groups. Restart that cluster as one group first, with --group and --groups 1");
    return claim_root(a, seeker, s);
}

/* A group writes the marker before its data. So the marker is read last, or a group that starts meanwhile would seem to lack it. */
static bool settle_first_time(const struct asker *a, const struct site_seeker *seeker, struct sites *s) {
    struct root root;
    if (!look_at_root(a, seeker, &root) || (!*s->root && !sites_read_below(a, s)) || !sites_read_root(a, s)) return false;
    if (!*s->root && !settle_unmarked(a, seeker, root, s)) return false;
    if (seeker->remembered || !seeker->has_data || !root.knows_node || !*s->root || !strcmp(s->root, seeker->group)) return true;
    return BUF_FAIL(a->error, "the data of this node belong to the group %s. Start it with --group %s, or with an empty dir", s->root,
                    s->root);
}

bool sites_settle(const struct asker *a, const struct site_seeker *seeker, enum site *out) {
    struct sites s = {0};
    bool is_settled = sites_read_root(a, &s);
    bool is_plain = !strcmp(s.root, seeker->group) || seeker->remembered == SITE_BELOW;
    is_settled = is_settled && (is_plain || settle_first_time(a, seeker, &s));
    if (is_settled) *out = strcmp(s.root, seeker->group) ? SITE_BELOW : SITE_ROOT;
    sites_fini(&s);
    return is_settled;
}
