/* CONFIG REWRITE. The lines of the file get the current values first. The result is then loaded, with the files that it includes, and
 * each option that still has a wrong value gets a line at the end. */
#include "core/config_state.h"
#include "core/mem.h"
#include "core/text.h"

struct rewriting {
    const struct config *config;
    struct buf *out;
    unsigned *done;  /* for each option, as config_value.changed */
    bool has_secret; /* a secret was written */
};

/* True if the option is not written: the environment is read again at the next start, and a secret from a file stays in that file. */
static bool stays_out(const struct config *c, size_t option) {
    enum config_origin origin = c->values[option].origin;
    return origin == CONFIG_FROM_ENVIRONMENT ||
           (origin == CONFIG_FROM_FILE && (config_is_secret(&c->table[option]) || c->table[option].flags & CONFIG_LINES));
}

static void end_line(struct buf *out, struct bytes *comment) {
    if (comment->len) buf_put_byte(out, ' ');
    buf_put_bytes(out, *comment);
    buf_put_byte(out, '\n');
    comment->len = 0;
}

/* `parts`: a bit for each class of a CONFIG_BUFFER_LIMIT that gets a line. */
static void put_limits(struct rewriting *r, size_t option, unsigned parts, struct bytes comment) {
    for (enum config_class class = 0; class < CONFIG_CLASSES; class ++) {
        if (!(parts >> class & 1)) continue;
        buf_printf(r->out, "%s ", r->config->table[option].name);
        config_put_limit(r->config, (int)option, class, r->out);
        end_line(r->out, &comment);
    }
}

static void put_lines(struct rewriting *r, size_t option, struct bytes comment) {
    struct buf text = {0};
    config_text(r->config, (int)option, &text);
    for (struct bytes rest = buf_bytes(&text); rest.len; r->has_secret = true) {
        buf_printf(r->out, "%s ", r->config->table[option].name);
        buf_put_bytes(r->out, text_take_line(&rest));
        end_line(r->out, &comment);
    }
    buf_fini(&text);
}

/* CONFIG GET shows the default number for "auto". In a file, that number would count as set. */
static void put_text(const struct config *c, size_t option, struct buf *out) {
    if (config_may_be_auto(&c->table[option]) && !config_is_set(c, (int)option))
        buf_put_str(out, "auto");
    else if (c->values[option].percent)
        buf_printf(out, "%lld%%", (long long)c->values[option].percent);
    else
        config_text(c, (int)option, out);
}

static void put_option(struct rewriting *r, size_t option, unsigned parts, struct bytes comment) {
    const struct config_option *o = &r->config->table[option];
    struct bytes file = buf_bytes(&r->config->values[option].file);
    struct buf text = {0};
    r->done[option] |= parts;
    if (o->kind == CONFIG_BUFFER_LIMIT) put_limits(r, option, parts, comment);
    if (o->flags & CONFIG_LINES) put_lines(r, option, comment);
    if (o->kind == CONFIG_BUFFER_LIMIT || o->flags & CONFIG_LINES) return;
    put_text(r->config, option, &text);
    r->has_secret |= config_is_secret(o) && text.len && !file.len;
    buf_printf(r->out, "%s%s ", o->name, file.len ? CONFIG_FILE_SUFFIX : "");
    config_line_put_value(r->out, file.len ? file : buf_bytes(&text), o->flags & CONFIG_WORDS);
    end_line(r->out, &comment);
    buf_fini(&text);
}

static bool has_same_text(const struct config *a, const struct config *b, size_t option) {
    struct buf x = {0}, y = {0};
    put_text(a, option, &x);
    put_text(b, option, &y);
    bool same = bytes_equal(buf_bytes(&x), buf_bytes(&y));
    buf_fini(&x);
    buf_fini(&y);
    return same;
}

/* Returns the options that a text sets. A bad line is skipped, since the file may have been edited since startup. */
static struct config *load_beside(const struct config *c, const char *source, struct bytes text) {
    struct config *other = config_new(c->table, c->count);
    struct buf error = {0};
    config_know_foreign(other, c->foreign, c->foreign_count);
    config_know_files(other, c->files);
    enum status unused = config_load_text(other, source, text, &error);
    (void)unused;
    buf_fini(&error);
    return other;
}

/* `before` has the options of the old file. The lines of a list that has not changed stay apart, each with its comment. */
static void rewrite_line(struct rewriting *r, const struct config *before, struct bytes line) {
    struct config_setting s = {0};
    struct config_subject subject = {0};
    if (config_line_read(line, &s) == CONFIG_LINE_SETTING) subject = config_subject_of(r->config, &s);
    /* An included file may override any option, so later lines of each option must be kept. */
    for (size_t i = 0; subject.is == CONFIG_INCLUDE && i < r->config->count; i++)
        if (!config_is_list(&r->config->table[i])) r->done[i] = 0;
    bool is_ours = subject.is == CONFIG_OWN || subject.is == CONFIG_SECRET_FILE;
    const struct config_option *o = is_ours ? &r->config->table[subject.option] : NULL;
    if (!o || stays_out(r->config, subject.option) || (config_is_list(o) && has_same_text(r->config, before, subject.option))) {
        buf_put_bytes(r->out, line);
        buf_put_byte(r->out, '\n');
    } else {
        unsigned parts = config_parts(o, buf_bytes(&s.value)) & ~r->done[subject.option];
        if (parts) put_option(r, subject.option, parts, s.comment);
    }
    config_setting_fini(&s);
}

static void add_missing(struct rewriting *r, const struct config *after) {
    const struct config *c = r->config;
    for (size_t i = 0; i < c->count; i++) {
        bool is_right = has_same_text(c, after, i);
        unsigned parts = c->values[i].changed & (is_right ? ~after->values[i].changed : ~0U);
        if (c->table[i].kind == CONFIG_BUFFER_LIMIT && parts & ~after->values[i].changed) parts &= ~r->done[i];
        if (!parts || stays_out(c, i)) continue;
        if (config_is_list(&c->table[i]) && after->values[i].changed) buf_printf(r->out, "%s \"\"\n", c->table[i].name);
        put_option(r, i, parts, (struct bytes){0});
    }
}

bool config_rewrite(const struct config *config, const char *source, struct bytes old, struct buf *out) {
    struct rewriting r = {.config = config, .out = out, .done = mem_zero(config->count, sizeof *r.done)};
    struct config *before = load_beside(config, source, old);
    pthread_mutex_t *setting = (pthread_mutex_t *)&config->setting;
    text_skip_bom(&old);
    pthread_mutex_lock(setting);
    while (old.len) rewrite_line(&r, before, text_take_line(&old));
    struct config *after = load_beside(config, source, buf_bytes(out));
    add_missing(&r, after);
    pthread_mutex_unlock(setting);
    config_free(before);
    config_free(after);
    mem_free(r.done);
    return r.has_secret;
}
