#include "net/engine/keys.h"

#include <assert.h>
#include <stdlib.h>

#include "core/minmax.h"
#include "net/engine/command.h"

const char *const key_flag_words[] = {"RO",
                                      "RW",
                                      "OW",
                                      "RM",
                                      "access",
                                      "update",
                                      "insert",
                                      "delete",
                                      "not_key",
                                      "incomplete",
                                      "variable_flags",
                                      "blind",
                                      "exists",
                                      "takes_one",
                                      "takes_named",
                                      "takes_counted",
                                      "takes_any",
                                      "result",
                                      "moves",
                                      "unlisted",
                                      "exact",
                                      NULL};

static unsigned flag_of(struct bytes word) {
    unsigned bit = 0;
    while (key_flag_words[bit] && !bytes_equal(word, bytes_str(key_flag_words[bit]))) bit++;
    assert(key_flag_words[bit]);
    return 1u << bit;
}

/* Returns the text after the specification. */
static const char *read_spec(const char *text, struct key_spec *s) {
    size_t len;
    char *rest;
    *s = (struct key_spec){.numbers = {0, 1, 0}};
    for (; text[len = strcspn(text, " ;+")] == ' '; text += len + 1) s->flags |= flag_of(bytes_of(text, len));
    s->unknown = *text == '?';
    if (s->unknown) return text + 1;
    if (text[len] == '+') s->word = bytes_of(text, len);
    s->first = (int)strtol(s->word.len ? text + len + 1 : text, &rest, 10);
    s->counted = *rest == '#';
    for (int i = 0; i < 3 && *rest && *rest != ';'; i++) s->numbers[i] = (int)strtol(rest + 1, &rest, 10);
    return rest;
}

static bool needs_options(const struct key_spec *s) { return s->unknown || s->word.len; }

void key_specs_read(const char *text, struct key_specs *out) {
    const struct key_spec *first = out->at;
    *out = (struct key_specs){0};
    while (*text) {
        assert(out->count < KEY_SPECS_MAX);
        text = read_spec(text + (*text == ';'), &out->at[out->count++]);
    }
    out->any = out->count && !(first->flags & USE_NOT_KEY);
    if (out->any && out->count == 1 && !needs_options(first) && !first->counted && !first->numbers[0]) out->only = (size_t)first->first;
}

struct key_use *description_add(const struct call *call, struct description *d, size_t spec, size_t at) {
    assert(at < call->argc);
    if (d->count == d->room) {
        d->room = max_u64(call->argc, 2 * d->room);
        struct key_use *more = mem_alloc(d->room * sizeof *more);
        memcpy(more, d->at, d->count * sizeof *more);
        description_fini(d);
        d->at = more;
    }
    d->at[d->count] = (struct key_use){.at = at, .flags = command_specs(call->command)->at[spec].flags, .spec = (uint8_t)spec};
    return &d->at[d->count++];
}

void description_add_result(const struct call *call, struct description *d, size_t spec, size_t at) {
    size_t behind = d->count;
    while (behind && !(d->at[behind - 1].flags & USE_RESULT)) behind--;
    if (behind) d->at[behind - 1].flags |= USE_OVERRIDDEN;
    description_add(call, d, spec, at);
}

/* Returns false if the key count is wrong. The handler then replies with an error, and uses no key. */
static bool add_keys(const struct call *call, struct description *d, size_t spec) {
    const struct key_spec *s = &command_specs(call->command)->at[spec];
    size_t first = (size_t)s->first, step = (size_t)s->numbers[s->counted ? 2 : 1];
    size_t last = (s->numbers[0] < 0 ? call->argc : first) + (size_t)s->numbers[0];
    int64_t count = 0;
    if (needs_options(s) || s->flags & USE_NOT_KEY || first >= call->argc) return true;
    if (s->counted) {
        if (!bytes_to_i64(call->argv[first], &count) || count < 1 || (uint64_t)count > (call->argc - first - 1) / step) return false;
        last = first++ + (size_t)count * step;
    }
    for (size_t at = first; at <= last && at < call->argc; at += step) description_add(call, d, spec, at);
    return true;
}

static bool is_key(const struct key_use *use) { return !(use->flags & (USE_PATTERN | USE_OVERRIDDEN)); }

static int keys_first(const void *a, const void *b) {
    const struct key_use *x = a, *y = b;
    return is_key(x) != is_key(y) ? is_key(y) - is_key(x) : (x->at > y->at) - (x->at < y->at);
}

void description_make(const struct call *call, struct description *d) {
    const struct command *c = call->command;
    d->made = true;
    d->no_number = c->flags & COMMAND_NO_NUMBER;
    d->events = c->events;
    d->at = d->few;
    d->room = sizeof d->few / sizeof *d->few;
    d->keys = d->count = d->last_found = 0;
    for (size_t spec = 0; spec < command_specs(c)->count; spec++) {
        if (add_keys(call, d, spec)) continue;
        d->count = 0;
        return;
    }
    if (c->describe) c->describe(call, d);
    for (size_t i = 0; i < d->count; i++) d->keys += is_key(&d->at[i]);
    if (d->keys < d->count) qsort(d->at, d->count, sizeof *d->at, keys_first);
}
