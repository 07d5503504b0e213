#include "persist/inspect/json.h"

#include <assert.h>
#include <sodium.h>
#include <stdio.h>

#include "core/mem.h"
#include "core/text.h"

struct json json_new(void) {
    yyjson_mut_doc *line = yyjson_mut_doc_new(NULL);
    yyjson_mut_val *root = yyjson_mut_obj(line);
    assert(root);
    yyjson_mut_doc_set_root(line, root);
    return (struct json){line, root};
}

struct json json_new_about(const char *what) {
    struct json line = json_new();
    json_add_text(line, "what", what);
    return line;
}

void json_print(struct json line) {
    yyjson_mut_write_fp(stdout, line.line, 0, NULL, NULL);
    putchar('\n');
    json_free(line);
}

void json_free(struct json line) { yyjson_mut_doc_free(line.line); }

static struct json add(struct json to, const char *name, yyjson_mut_val *value) {
    assert(value);
    if (name)
        yyjson_mut_obj_put(to.container, yyjson_mut_strcpy(to.line, name), value);
    else
        yyjson_mut_arr_append(to.container, value);
    return (struct json){to.line, value};
}

struct json json_add_object(struct json to, const char *name) {
    return add(to, name, yyjson_mut_obj(to.line));
}
struct json json_add_array(struct json to, const char *name) {
    return add(to, name, yyjson_mut_arr(to.line));
}

static bool is_utf8(struct bytes text) {
    for (size_t len; text.len && (len = text_read_utf8(text, NULL));) text = text_from(text, len);
    return !text.len;
}

void json_add_bytes(struct json to, const char *name, struct bytes bytes) {
    if (is_utf8(bytes)) {
        add(to, name, yyjson_mut_strncpy(to.line, bytes.len ? (const char *)bytes.data : "", bytes.len));
        return;
    }
    size_t size = sodium_base64_ENCODED_LEN(bytes.len, sodium_base64_VARIANT_ORIGINAL);
    char *encoded = mem_alloc(size);
    sodium_bin2base64(encoded, size, bytes.data, bytes.len, sodium_base64_VARIANT_ORIGINAL);
    add(json_add_object(to, name), "base64", yyjson_mut_strcpy(to.line, encoded));
    mem_free(encoded);
}

void json_add_text(struct json to, const char *name, const char *text) {
    if (text)
        json_add_bytes(to, name, bytes_str(text));
    else
        add(to, name, yyjson_mut_null(to.line));
}

void json_add_number(struct json to, const char *name, uint64_t number) { add(to, name, yyjson_mut_uint(to.line, number)); }
void json_add_signed(struct json to, const char *name, int64_t number) { add(to, name, yyjson_mut_sint(to.line, number)); }

void json_add_number_if(struct json to, const char *name, bool is_known, uint64_t number) {
    add(to, name, is_known ? yyjson_mut_uint(to.line, number) : yyjson_mut_null(to.line));
}

void json_add_bool(struct json to, const char *name, bool value) { add(to, name, yyjson_mut_bool(to.line, value)); }
