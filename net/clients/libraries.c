#include "net/clients/libraries.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#include "lattice/values/hash.h"

/* Names that differ only in their capitals have one hash. */
static uint64_t hash_of(struct bytes name) {
    uint8_t lower[64];
    uint64_t hash = 0;
    for (size_t at = 0, len; at < name.len; at += len) {
        for (len = 0; len < sizeof lower && at + len < name.len; len++) lower[len] = name.data[at + len] | 0x20;
        hash = hash_content(bytes_of(lower, len), hash);
    }
    return hash;
}

static bool has_name_in_any_case(void *item, const void *arg) {
    const struct buf *own = &((struct function *)item)->name;
    const struct bytes *name = arg;
    return own->len == name->len && !strncasecmp((const char *)own->data, (const char *)name->data, name->len);
}

static bool has_name(void *item, const void *name) { return bytes_equal(buf_bytes(&((struct function *)item)->name), *(const struct bytes *)name); }

struct libraries *libraries_new(struct vm *vm) {
    struct libraries *l = mem_zero(1, sizeof *l);
    l->vm = vm;
    return l;
}

static void function_free(struct libraries *l, struct function *f) {
    table_remove(&l->functions, hash_of(buf_bytes(&f->name)), f, &l->account);
    vm_forget(l->vm, f->function);
    buf_fini(&f->name);
    buf_fini(&f->description);
    mem_free(f);
}

static void library_free(struct libraries *l, struct library *library) {
    for (struct function *next; library->functions; library->functions = next) {
        next = library->functions->next;
        function_free(l, library->functions);
    }
    l->function_count -= library->function_count;
    buf_fini(&library->name);
    buf_fini(&library->code);
    mem_free(library);
}

void libraries_free(struct libraries *l) {
    if (!l) return;
    for (struct library *next; l->first; l->first = next) {
        next = l->first->next;
        library_free(l, l->first);
    }
    table_fini(&l->functions, &l->account);
    vm_free(l->vm);
    mem_free(l);
}

struct library *libraries_find(const struct libraries *l, struct bytes name) {
    struct library *library = l->first;
    while (library && !bytes_equal(buf_bytes(&library->name), name)) library = library->next;
    return library;
}

struct function *libraries_exact_function(const struct libraries *l, struct bytes name) {
    return table_find(&l->functions, hash_of(name), has_name, &name);
}

struct function *libraries_function(const struct libraries *l, struct bytes name) {
    struct function *exact = libraries_exact_function(l, name);
    return exact ? exact : table_find(&l->functions, hash_of(name), has_name_in_any_case, &name);
}

/* ---------------------------------------------------------------------- names */

static const char BAD_NAME[] = "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";

static bool is_name(struct bytes name) {
    bool good = name.len > 0;
    for (size_t i = 0; i < name.len; i++) good = good && (isalnum(name.data[i]) || name.data[i] == '_');
    return good;
}

static bool fail(struct buf *error, const char *format, struct bytes word) {
    char text[130];
    snprintf(text, sizeof text, "%.*s", (int)(word.len < sizeof text ? word.len : sizeof text), word.len ? (const char *)word.data : "");
    return BUF_FAIL(error, format, text);
}

static bool is_lua(struct bytes engine) { return engine.len == 3 && bytes_is(engine, "lua"); }

bool library_read_name(struct bytes code, struct bytes *name, struct buf *error) {
    const struct bytes none = {0};
    if (code.len < 2 || memcmp(code.data, "#!", 2) != 0) return fail(error, "Missing library metadata%s", none);
    const uint8_t *end = memchr(code.data, '\n', code.len);
    if (!end) return fail(error, "Invalid library metadata%s", none);
    struct bytes line = bytes_of(code.data + 2, (size_t)(end - code.data) - 2), engine = bytes_take_word(&line);
    *name = none;
    for (struct bytes word; (word = bytes_take_word(&line)).len;) {
        if (word.len < 5 || !bytes_is(bytes_of(word.data, 5), "name=")) return fail(error, "Invalid metadata value given: %s", word);
        if (name->data) return fail(error, "Invalid metadata value, name argument was given multiple times%s", none);
        *name = bytes_of(word.data + 5, word.len - 5);
    }
    if (!name->data) return fail(error, "Library name was not given%s", none);
    if (!is_name(*name)) return fail(error, "%s", bytes_str(BAD_NAME));
    return is_lua(engine) || fail(error, "Engine '%s' not found", engine);
}

/* -------------------------------------------------------------------- loading */

struct loading {
    struct libraries *l;
    struct library *library;
    char error[160];
};

static const char *register_function(void *arg, const struct vm_registration *r) {
    struct loading *loading = arg;
    struct library *library = loading->library;
    if (!is_name(r->name)) return BAD_NAME;
    const struct function *there = libraries_exact_function(loading->l, r->name);
    if (there && there->library == library) return "Function already exists in the library";
    if (there) {
        snprintf(loading->error, sizeof loading->error, "Function %.*s already exists", (int)(r->name.len < 100 ? r->name.len : 100), (const char *)r->name.data);
        return loading->error;
    }
    struct function *f = mem_zero(1, sizeof *f);
    *f = (struct function){.next = library->functions, .library = library, .has_description = r->has_description, .flags = r->flags, .function = r->function};
    buf_put_bytes(&f->name, r->name);
    buf_put_byte(&f->name, 0);
    f->name.len--;
    buf_put_bytes(&f->description, r->description);
    library->functions = f;
    library->function_count++;
    loading->l->function_count++;
    table_insert(&loading->l->functions, hash_of(r->name), f, &loading->l->account);
    return NULL;
}

bool libraries_add(struct libraries *l, struct bytes code, void *arg, struct buf *error) {
    struct bytes name;
    if (!library_read_name(code, &name, error)) return false;
    if (libraries_find(l, name)) return fail(error, "Library '%s' already exists", name);
    struct library *library = mem_zero(1, sizeof *library);
    struct loading loading = {.l = l, .library = library};
    const uint8_t *line_end = memchr(code.data, '\n', code.len); /* it stays, so that lines keep their numbers */
    buf_put_bytes(&library->name, name);
    buf_put_bytes(&library->code, code);
    bool loaded = vm_load(l->vm, bytes_of(line_end, code.len - (size_t)(line_end - code.data)), register_function, &loading, arg, error);
    if (loaded && !library->functions) loaded = fail(error, "No functions registered%s", (struct bytes){0});
    if (*loading.error) {
        error->len = 0;
        buf_put_str(error, loading.error);
    }
    if (!loaded) {
        library_free(l, library);
        return false;
    }
    library->next = l->first;
    l->first = library;
    l->count++;
    return true;
}
