/* Reads and writes JSON. Replies are put together as text: values are stored as JSON text, so a set of thousands is not parsed to be sent. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "sim/maelstrom/maelstrom_state.h"

#define DEPTH_MAX 512u /* values are compared and sorted by recursion */

static bool is_within_limits(yyjson_val *value, unsigned depth) {
    yyjson_val *name, *inner;
    size_t i, count;
    if (depth > DEPTH_MAX || yyjson_is_raw(value) || (yyjson_is_uint(value) && yyjson_get_uint(value) > INT64_MAX)) return false;
    yyjson_arr_foreach(value, i, count, inner) if (!is_within_limits(inner, depth + 1)) return false;
    if (!yyjson_is_obj(value)) return true;
    yyjson_obj_foreach(value, i, count, name, inner) if (!is_within_limits(inner, depth + 1)) return false;
    return true;
}

yyjson_doc *text_parse(struct bytes line) {
    yyjson_doc *doc = yyjson_read((const char *)line.data, line.len, YYJSON_READ_BIGNUM_AS_RAW);
    if (is_within_limits(yyjson_doc_get_root(doc), 0)) return doc;
    yyjson_doc_free(doc);
    return NULL;
}

void text_put_json(struct buf *out, yyjson_val *value) {
    size_t len;
    char *text = yyjson_val_write(value, 0, &len);
    assert(text);
    buf_put(out, text, len);
    free(text);
}

void text_put_string(struct buf *out, struct bytes text) {
    yyjson_val string = {0};
    yyjson_set_strn(&string, text.len ? (const char *)text.data : "", text.len);
    text_put_json(out, &string);
}

static int by_name(const void *a, const void *b) {
    yyjson_val *left = *(yyjson_val *const *)a, *right = *(yyjson_val *const *)b;
    int order = bytes_compare(bytes_of(yyjson_get_str(left), yyjson_get_len(left)), bytes_of(yyjson_get_str(right), yyjson_get_len(right)));
    return order ? order : (left > right) - (left < right);
}

static void put_sorted_object(struct buf *out, yyjson_val *object) {
    size_t count = yyjson_obj_size(object);
    yyjson_val **names = mem_zero(count + 1, sizeof *names);
    yyjson_obj_iter walk = yyjson_obj_iter_with(object);
    for (size_t i = 0; i < count; i++) names[i] = yyjson_obj_iter_next(&walk);
    qsort(names, count, sizeof *names, by_name);
    buf_put_byte(out, '{');
    for (size_t i = 0; i < count; i++) {
        if (i) buf_put_byte(out, ',');
        text_put_json(out, names[i]);
        buf_put_byte(out, ':');
        text_put_canonical(out, yyjson_obj_iter_get_val(names[i]));
    }
    buf_put_byte(out, '}');
    mem_free(names);
}

void text_put_canonical(struct buf *out, yyjson_val *value) {
    yyjson_val *element;
    size_t i, count;
    if (yyjson_is_obj(value)) {
        put_sorted_object(out, value);
    } else if (yyjson_is_arr(value)) {
        buf_put_byte(out, '[');
        yyjson_arr_foreach(value, i, count, element) {
            if (i) buf_put_byte(out, ',');
            text_put_canonical(out, element);
        }
        buf_put_byte(out, ']');
    } else {
        text_put_json(out, value);
    }
}

bool text_of(yyjson_val *value, struct bytes *out) {
    if (!yyjson_is_str(value)) return false;
    *out = bytes_of(yyjson_get_str(value), yyjson_get_len(value));
    return true;
}

bool text_next_of_reply(struct bytes *reply, struct bytes *out) {
    while (reply->len) {
        const uint8_t *end = memchr(reply->data, '\r', reply->len);
        char kind = (char)reply->data[0];
        size_t line = (size_t)(end - reply->data), used = line + 2;
        *out = bytes_of(reply->data + 1, line - 1);
        if (kind == '$' && reply->data[1] == '-') {
            *out = (struct bytes){0};
        } else if (kind == '$') {
            *out = bytes_of(end + 2, (size_t)strtoull((const char *)reply->data + 1, NULL, 10));
            used += out->len + 2;
        }
        *reply = bytes_of(reply->data + used, reply->len - used);
        if (kind != '*') return true;
    }
    return false;
}

/* Before init, the request itself tells the name: it is addressed to this node. */
static struct bytes own_name(const struct request *r) {
    const struct maelstrom *m = r->m;
    return m->node ? buf_bytes(&m->peers[m->self].name) : r->dest;
}

void reply_begin(struct request *r, const char *type) {
    struct buf *out = &r->m->out;
    buf_put_str(out, "{\"src\":");
    text_put_string(out, own_name(r));
    buf_put_str(out, ",\"dest\":");
    text_put_string(out, r->src);
    buf_printf(out, ",\"body\":{\"type\":\"%s\",\"in_reply_to\":%" PRId64, type, r->msg_id);
}

void reply_field(struct request *r, const char *name) { buf_printf(&r->m->out, ",\"%s\":", name); }

void reply_end(struct request *r) { buf_put_str(&r->m->out, "}}\n"); }

void reply_empty(struct request *r, const char *type) {
    if (!r->wants_reply) return;
    reply_begin(r, type);
    reply_end(r);
}

void reply_error(struct request *r, enum maelstrom_error code, const char *text) {
    if (!r->wants_reply) return;
    reply_begin(r, "error");
    buf_printf(&r->m->out, ",\"code\":%d,\"text\":", (int)code);
    text_put_string(&r->m->out, bytes_str(text));
    reply_end(r);
}
