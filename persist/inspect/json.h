/* Lines of JSON, each an object that is filled in place:
 *
 *     struct json line = json_new();
 *     json_add_number(json_add_object(line, "other"), "bytes", 7);
 *     json_print(line);                                                  {"other":{"bytes":7}}
 *
 * Names and values are copied. A name that is given again replaces its value. The elements of an array have the name NULL. */
#ifndef ANNEAL_PERSIST_INSPECT_JSON_H
#define ANNEAL_PERSIST_INSPECT_JSON_H

#include <yyjson.h>

#include "core/bytes.h"

/* A line, or an object or array in it. */
struct json {
    yyjson_mut_doc *line;
    yyjson_mut_val *container;
};

struct json json_new(void);
struct json json_new_about(const char *what); /* begins with the field "what" */
void json_print(struct json line);            /* to standard output; frees the line */
void json_free(struct json line);

struct json json_add_object(struct json to, const char *name);
struct json json_add_array(struct json to, const char *name);
/* A string if the bytes are UTF-8, else {"base64": "..."}. */
void json_add_bytes(struct json to, const char *name, struct bytes bytes);
void json_add_text(struct json to, const char *name, const char *text); /* NULL: null */
void json_add_number(struct json to, const char *name, uint64_t number);
void json_add_signed(struct json to, const char *name, int64_t number);
void json_add_number_if(struct json to, const char *name, bool is_known, uint64_t number); /* else null */
void json_add_bool(struct json to, const char *name, bool value);

#endif
