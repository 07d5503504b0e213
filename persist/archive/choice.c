/* Finds the manifest with which reading begins: the newest one, or by bisection the last one before restore-to. Its floors say where each
 * stream is first needed, and the marks of the next manifest where restore-to ends. So the history before and after is not even listed.
 *
 * The choice only saves requests. read.c reads the manifest again, reports damage, and gives the bounds up if they prove too narrow. */
#include "persist/archive/state.h"

void choice_begin(struct archive *a) {
    struct choice *c = &a->reader.choice;
    manifests_list(a, &c->manifests, a->source, 1);
}

static void ask(struct archive *a, size_t index) {
    struct choice *c = &a->reader.choice;
    c->asked = index;
    fetch_get(a, &c->fetch, a->source, c->manifests.keys[index].key, 0, 0, c->manifests.keys[index].size);
}

/* Drops foreign names, and the manifests after one that restore-to names by its number. */
static void begin_bisection(struct archive *a) {
    struct choice *c = &a->reader.choice;
    uint64_t number, named = a->config.source.manifest;
    for (size_t i = 0; i < c->manifests.count; i++)
        if (layout_read_manifest_key(bytes_str(c->manifests.keys[i].key), &number) && (!named || number <= named))
            c->manifests.keys[c->high++] = c->manifests.keys[i];
    c->too_late = named ? named + 1 : 0;
    c->is_listed = true;
    if (c->high) ask(a, c->high - 1);
}

static bool open_quietly(struct archive *a, const struct fetch *f, struct buf *text, struct manifest *out) {
    struct object object;
    if (f->request.result != STORE_DONE) return false;
    archive_count(a, read_objects, 1);
    archive_count(a, read_bytes, f->request.data.len);
    if (object_read(buf_bytes(&f->request.data), &a->config.keys, &object, text) != STATUS_OK) return false;
    return object.kind == OBJECT_MANIFEST && archive_read_manifest(a, f->key, &object, buf_bytes(text), out);
}

static void judge(struct archive *a, const struct manifest *m) {
    struct choice *c = &a->reader.choice;
    bool is_in_time = m->made_ms <= a->config.source.until_ms;
    if (!is_in_time || a->config.source.manifest) bounds_set_ceilings(&c->bounds, m, a->config.page_names);
    if (!is_in_time) {
        c->high = c->asked;
        c->too_late = m->number;
        return;
    }
    c->low = c->asked + 1;
    c->number = m->number;
    bounds_set_floors(&c->bounds, m);
}

bool choice_over(struct archive *a) {
    struct choice *c = &a->reader.choice;
    if (!c->is_listed && !listing_over(a, &c->manifests)) return false;
    if (!c->is_listed) begin_bisection(a);
    while (c->low < c->high) {
        struct manifest m;
        struct buf text = {0};
        if (!fetch_over(a, &c->fetch)) return false;
        bool is_read = open_quietly(a, &c->fetch, &text, &m);
        if (is_read) {
            judge(a, &m);
            manifest_fini(&m);
        } else { /* its neighbours stand in for it */
            memmove(c->manifests.keys + c->asked, c->manifests.keys + c->asked + 1, (--c->high - c->asked) * sizeof *c->manifests.keys);
        }
        buf_fini(&text);
        if (c->low < c->high) ask(a, c->too_late && !a->config.source.manifest ? c->low + (c->high - c->low) / 2 : c->high - 1);
    }
    listing_fini(&c->manifests);
    fetch_fini(&c->fetch);
    return true;
}

void choice_drop_floors(struct choice *c) {
    bounds_set_floors(&c->bounds, &(struct manifest){0});
    c->number = 0;
}

void choice_fini(struct choice *c) {
    listing_fini(&c->manifests);
    fetch_fini(&c->fetch);
    bounds_fini(&c->bounds);
}
