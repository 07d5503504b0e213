#include "net/engine/renames.h"

#include <strings.h>

#include "core/config_line.h"
#include "core/pack.h"
#include "core/text.h"
#include "net/clients/session.h"
#include "net/options/options.h"
#include "net/routing/routing.h"
#include "net/users/rights.h"

struct renames {
    struct buf packed;
    bool concerns[COUNTED_COMMANDS];
};

struct rename {
    struct bytes original, name;
};

static bool is_same(struct bytes a, struct bytes b) {
    return a.len && a.len == b.len && strncasecmp((const char *)a.data, (const char *)b.data, a.len) == 0;
}

static bool take_rename(struct unpacker *u, struct rename *out) {
    if (!unpack_more(u)) return false;
    out->original = unpack_text(u);
    out->name = unpack_text(u);
    return !u->bad;
}

/* Returns an empty name if the command `name` was renamed or disabled. */
static struct bytes original_of(struct bytes packed, struct bytes name) {
    struct bytes original = name;
    struct rename r;
    for (struct unpacker u = {packed, false}; take_rename(&u, &r);) {
        if (is_same(r.name, name)) return r.original;
        if (is_same(r.original, name)) original.len = 0;
    }
    return original;
}

static struct bytes name_of(struct bytes packed, struct bytes original) {
    struct rename r;
    for (struct unpacker u = {packed, false}; take_rename(&u, &r);)
        if (is_same(r.original, original)) return r.name;
    return original;
}

/* Returns "config" for "config|get". */
static struct bytes family_of(struct bytes name) {
    const uint8_t *bar = name.len ? memchr(name.data, '|', name.len) : NULL;
    return bar ? bytes_of(name.data, (size_t)(bar - name.data)) : name;
}

/* -------------------------------------------------------------- the option */

static void set_name(struct buf *packed, struct bytes original, struct bytes name) {
    struct buf fresh = {0};
    struct rename r;
    pack_text(&fresh, original);
    pack_text(&fresh, name);
    for (struct unpacker u = {buf_bytes(packed), false}; take_rename(&u, &r);) {
        if (is_same(r.original, original)) continue;
        pack_text(&fresh, r.original);
        pack_text(&fresh, r.name);
    }
    buf_fini(packed);
    *packed = fresh;
}

/* Lines apply in order, as in Redis, so three of them can swap two names. Returns NULL, or why this one is wrong. */
static const char *add_rename(struct buf *packed, struct bytes from, struct bytes to) {
    struct bytes original = original_of(buf_bytes(packed), from), holder = original_of(buf_bytes(packed), to);
    if (family_of(original).len < original.len) return "a subcommand cannot be renamed; deny it to users by a rule such as -config|set";
    if (!command_named(original) && !absent_has(original)) return "there is no such command, or an earlier line has renamed it";
    if (command_named(holder) && !is_same(holder, original)) return "another command has the new name";
    if (to.len && memchr(to.data, 0, to.len)) return "the new name has a zero byte";
    set_name(packed, original, to);
    return NULL;
}

static bool read_line(struct buf *packed, struct bytes line, struct buf *error) {
    struct buf from = {0}, to = {0};
    bool is_pair = config_line_take_word(&line, &from) && config_line_take_word(&line, &to) && !line.len;
    const char *why =
        is_pair ? add_rename(packed, buf_bytes(&from), buf_bytes(&to)) : "write a command and its new name, or \"\" to disable it";
    buf_put_byte(&from, 0);
    if (why) buf_printf(error, "'rename-command %.64s': %s", (char *)from.data, why);
    buf_fini(&from);
    buf_fini(&to);
    return !why;
}

/* CONFIG REWRITE copies command-line options into the file, so the next start sees such a line twice. */
static bool is_repeated(struct bytes lines, struct bytes line) {
    while (lines.data < line.data)
        if (bytes_equal(text_take_line(&lines), line)) return true;
    return false;
}

static struct renames *renames_new(struct bytes packed) {
    struct renames *r = mem_zero(1, sizeof *r);
    buf_put_bytes(&r->packed, packed);
    for (size_t i = 0; i < command_count(); i++) {
        struct bytes family = family_of(bytes_str(command_at(i)->name));
        r->concerns[i] = !is_same(name_of(packed, family), family);
    }
    return r;
}

bool renames_read(const struct config *config, struct renames **out, struct buf *error) {
    struct buf lines = {0}, packed = {0};
    bool good = true;
    config_string(config, OPTION_RENAME_COMMAND, &lines);
    for (struct bytes rest = buf_bytes(&lines); good && rest.len;) {
        struct bytes line = text_take_line(&rest);
        good = is_repeated(buf_bytes(&lines), line) || read_line(&packed, line, error);
    }
    if (good && packed.len) *out = renames_new(buf_bytes(&packed));
    buf_fini(&lines);
    buf_fini(&packed);
    return good;
}

void renames_free(struct renames *r) {
    if (r) buf_fini(&r->packed);
    mem_free(r);
}

/* -------------------------------------------------------------- looking up */

static struct bytes packed_of(const struct renames *r) { return r ? buf_bytes(&r->packed) : (struct bytes){0}; }

bool renames_concern(const struct renames *r, const struct command *c) { return r->concerns[command_right(c)]; }

struct bytes renames_to_send(const struct renames *r, struct bytes original) {
    struct bytes name = name_of(packed_of(r), original);
    return name.len ? name : original;
}

struct bytes renames_of_host(const struct host *h) {
    return packed_of(h->renames);
}

struct bytes renames_packed(const struct session *s) {
    if (!s || s->imports) return (struct bytes){0};
    return s->routing ? routing_renames(s) : packed_of(s->host->renames);
}

static void put_rename(struct buf *out, struct bytes original, struct bytes name) {
    pack_text(out, original);
    pack_text(out, name);
}

void renames_combine(const struct host *h, struct bytes of_leaf, struct buf *out) {
    struct bytes own = renames_of_host(h);
    struct rename r;
    for (struct unpacker u = {own, false}; take_rename(&u, &r);)
        put_rename(out, r.original, is_same(name_of(of_leaf, r.original), r.name) ? r.name : bytes_str(""));
    for (struct unpacker u = {of_leaf, false}; take_rename(&u, &r);)
        if (is_same(name_of(own, r.original), r.original)) put_rename(out, r.original, r.name);
}

static const struct command *find(struct bytes packed, const struct bytes *argv, size_t argc) {
    struct bytes words[] = {original_of(packed, argv[0]), argv[argc > 1]};
    return command_find(words, argc > 1 ? 2 : 1);
}

/* Replaces argv[0] by the original name. The array belongs to a parser or a script's call, so it is writable. */
static const struct command *resolve(struct bytes packed, const struct bytes *argv, size_t argc) {
    const struct command *c = find(packed, argv, argc);
    if (!c) return NULL;
    struct bytes original = family_of(bytes_str(c->name));
    if (!is_same(original, argv[0])) *(struct bytes *)argv = original;
    return c;
}

const struct command *renames_find(const struct session *s, const struct bytes *argv, size_t argc) {
    return find(renames_packed(s), argv, argc);
}

const struct command *renames_named(const struct session *s, struct bytes name) {
    struct bytes family = family_of(name);
    if (family.len == name.len) return renames_find(s, &name, 1);
    const struct command *c = renames_find(s, (struct bytes[]){family, text_from(name, family.len + 1)}, 2);
    return c && command_is_subcommand(c) ? c : NULL;
}

const struct command *renames_resolve(const struct session *s, const struct bytes *argv, size_t argc) {
    struct bytes packed = renames_packed(s);
    return packed.len ? resolve(packed, argv, argc) : command_find(argv, argc);
}

void renames_undo(const struct host *h, const struct bytes *argv) {
    struct bytes original = original_of(renames_of_host(h), *argv);
    if (original.len && original.data != argv->data) *(struct bytes *)argv = original;
}

bool renames_disable(const struct session *s, const struct command *c) {
    return !name_of(renames_packed(s), family_of(bytes_str(c->name))).len;
}

bool renames_forbid_unnamed(const struct call *call) {
    const struct session *s = call->session;
    return renames_concern(s->host->renames, call->command) && call->command->split != SPLIT_STEP && !routing_is_remote_session(s, NULL);
}
