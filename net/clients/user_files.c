#include "net/clients/user_files.h"

#include "core/config_line.h"
#include "core/log.h"
#include "core/text.h"
#include "net/clients/accounts.h"
#include "net/clients/host.h"
#include "net/options/options.h"

#define ERRORS_SHOWN 10

struct reading {
    struct host *host;
    struct users users;
    bool has_any, has_default;
};

bool user_files_has_aclfile(const struct host *h) { return config_has_text(h->config, OPTION_ACLFILE); }

/* ----------------------------------------------------------------- reading */

/* A user without channel rules has all channels in Redis 6 and none in Redis 7. The file does not name its version. */
static void warn_of_channels(const struct host *h, const struct user *user, const struct bytes *words, size_t count) {
    if (!config_loaded_foreign(h->config).len || config_is_set(h->config, OPTION_ACL_PUBSUB_DEFAULT) || !user->enabled) return;
    if (user->root.channels.all || user->root.channels.count || user->selector_count) return;
    for (size_t i = 1; i < count; i++)
        if (bytes_is(words[i], "resetchannels")) return;
    if (user_may(user, "publish", NULL, 0) || user_may(user, "subscribe", NULL, 0) || user_may(user, "psubscribe", NULL, 0))
        log_line(LOG_WARNING,
                 "the user '%.*s' may use no channel, as in Redis 7; if it is from Redis 6, write: acl-pubsub-default allchannels",
                 (int)words[0].len, (const char *)words[0].data);
}

/* words[0] is the name. */
static bool define(struct reading *r, const struct bytes *words, size_t count, struct buf *error) {
    struct user_rules rules = accounts_rules(r->host, words + 1, count - 1);
    struct account *existing = users_find(&r->users, words[0]);
    bool is_default = existing == r->users.fallback, is_twice = is_default ? r->has_default : existing != NULL;
    struct user *user = user_new(rules.all_channels);
    unsigned parts = 0;
    account_drop(existing);
    r->has_any = true;
    r->has_default |= is_default;
    for (size_t i = 1; i < count; i++)
        if (text_starts_with(words[i], ">")) options_warn_of_spaces("a line 'user'", text_from(words[i], 1));
    buf_printf(error, "user '%.*s': ", (int)(words[0].len > 64 ? 64 : words[0].len), (const char *)words[0].data);
    bool good = !is_twice && accounts_is_name(words[0]);
    if (!good) buf_put_str(error, is_twice ? "it has a line already; write all its rules into one" : "a name must not have spaces");
    good = good && user_apply(user, &rules, &parts, error);
    if (good) warn_of_channels(r->host, user, words, count);
    if (good)
        account_drop(users_set(&r->users, words[0], user));
    else
        user_drop(user);
    return good;
}

/* An aclfile has no quotes, as in Redis. A # that stands alone begins a comment. */
static bool read_file_line(struct reading *r, struct bytes line, struct buf *error) {
    struct buf spaced = {0}, words = {0};
    for (size_t i = 0; i < line.len; i++) buf_put_byte(&spaced, line.data[i] == '\t' ? ' ' : line.data[i]);
    struct bytes rest = buf_bytes(&spaced), first = bytes_take_word(&rest);
    for (struct bytes word; (word = bytes_take_word(&rest)).len && !bytes_is(word, "#");) buf_put(&words, &word, sizeof word);
    bool is_empty = !first.len || first.data[0] == '#', is_user = bytes_is(first, "user") && words.len;
    bool good = is_empty || (is_user && define(r, (const struct bytes *)(void *)words.data, words.len / sizeof first, error));
    if (!good && !is_user) buf_put_str(error, "a line must begin with 'user' and a name");
    if (!good) config_line_put_hint(error, line);
    buf_fini(&spaced);
    buf_fini(&words);
    return good;
}

/* Words only shrink when their quotes are taken off, so `texts` does not move. */
static bool read_option_line(struct reading *r, struct bytes line, struct buf *error) {
    struct buf texts = {0}, words = {0}, word = {0};
    buf_reserve(&texts, line.len + 1);
    while (config_line_take_word(&line, &word)) {
        struct bytes copy = bytes_of(texts.data + texts.len, word.len);
        buf_put_bytes(&texts, buf_bytes(&word));
        buf_put(&words, &copy, sizeof copy);
    }
    if (line.len) buf_put_str(error, "a line 'user' has unbalanced quotes");
    bool good = !line.len && (!words.len || define(r, (const struct bytes *)(void *)words.data, words.len / sizeof line, error));
    buf_fini(&texts);
    buf_fini(&words);
    buf_fini(&word);
    return good;
}

/* `path` names the aclfile, or is NULL for the option `user`. */
static bool read_lines(struct reading *r, const char *path, struct bytes text, struct buf *error) {
    unsigned errors = 0;
    for (unsigned number = 1; text.len && errors < ERRORS_SHOWN; number++) {
        struct buf why = {0};
        if (!(path ? read_file_line : read_option_line)(r, text_take_line(&text), &why)) {
            if (errors++) buf_put_byte(error, '\n');
            if (path) buf_printf(error, "%s:%u: ", path, number);
            buf_put_bytes(error, buf_bytes(&why));
        }
        buf_fini(&why);
    }
    return !errors;
}

static bool read_aclfile(struct reading *r, struct buf *error) {
    char *path = config_c_string(r->host->config, OPTION_ACLFILE);
    struct buf file = {0};
    bool good = config_read_file(r->host->config, path, &file, error);
    struct bytes text = buf_bytes(&file);
    text_skip_bom(&text);
    good = good && read_lines(r, path, text, error);
    mem_free(path);
    buf_fini(&file);
    return good;
}

/* A file that Redis has rewritten says "user default on nopass". requirepass must protect the node all the same. */
static void add_requirepass(const struct host *h, struct user *user) {
    struct buf rule = {0}, error = {0};
    unsigned parts = 0;
    buf_put_byte(&rule, '>');
    config_string(h->config, OPTION_REQUIREPASS, &rule);
    struct bytes word = buf_bytes(&rule), password = bytes_of(rule.data + 1, rule.len - 1);
    if (password.len && user->nopass)
        user_apply(user, &(struct user_rules){.words = &word, .count = 1}, &parts, &error);
    else if (password.len && user->enabled && !user_accepts(user, password))
        log_line(LOG_WARNING, "requirepass has no effect, since the line of the user 'default' gives its passwords");
    explicit_bzero(rule.data, rule.len);
    buf_fini(&rule);
}

static bool read_users(struct reading *r, struct buf *error) {
    struct buf lines = {0};
    bool has_aclfile = user_files_has_aclfile(r->host);
    users_init(&r->users);
    config_string(r->host->config, OPTION_USER, &lines);
    if (has_aclfile && lines.len) buf_put_str(error, "users are given by 'user' lines and by aclfile; move them all into one place");
    bool good = has_aclfile ? !lines.len && read_aclfile(r, error) : read_lines(r, NULL, buf_bytes(&lines), error);
    if (good) add_requirepass(r->host, r->users.fallback->user);
    if (good && has_aclfile && !r->has_any)
        log_line(
            LOG_WARNING,
            "aclfile has no users, so it leaves all rights to the user 'default', %s; add lines such as: user app on >password ~* +@all",
            r->users.fallback->user->nopass ? "without a password" : "with requirepass");
    buf_fini(&lines);
    return good && peer_guard_allows(r->host, r->users.fallback->user, error);
}

static bool load(struct host *h, bool everywhere, struct session *by, struct buf *error) {
    struct reading r = {.host = h};
    bool good = read_users(&r, error);
    if (good) accounts_replace(h, &r.users, everywhere, by);
    users_fini(&r.users);
    return good;
}

bool user_files_load(struct host *h, struct session *by, struct buf *error) { return load(h, by, by, error); }
bool user_files_reload(struct host *h, struct buf *error) { return load(h, true, NULL, error); }

bool user_files_check(struct host *h, struct buf *error) {
    struct reading r = {.host = h};
    bool good = read_users(&r, error);
    users_fini(&r.users);
    return good;
}

/* ----------------------------------------------------------------- writing */

static void put_quoted_words(struct bytes line, struct buf *out) {
    for (struct bytes word; (word = bytes_take_word(&line)).len;) {
        config_line_put_value(out, word, false);
        if (line.len) buf_put_byte(out, ' ');
    }
}

/* The default user needs no line while requirepass fully describes it. A line would override later changes of that option. */
static bool follows_from_options(const struct host *h, const struct user *user) {
    struct user *plain = users_first_default();
    add_requirepass(h, plain);
    bool follows = user_is_same(user, plain, USER_ALL_PARTS);
    user_drop(plain);
    return follows;
}

static void put_user(struct bytes name, const struct user *user, bool for_option, struct buf *out) {
    struct buf line = {0};
    buf_put_bytes(&line, name);
    user_put(user, USER_ALL_PARTS, &line);
    if (out->len) buf_put_byte(out, '\n');
    if (for_option)
        put_quoted_words(buf_bytes(&line), out);
    else
        buf_printf(out, "user %.*s", (int)line.len, (char *)line.data);
    buf_fini(&line);
}

static void put_users(struct host *h, bool for_option, struct buf *out) {
    struct users *users = &h->accounts->users;
    size_t count;
    struct account **list = users_list(users, &count);
    for (size_t i = 0; i < count; i++) {
        struct user *user = users_user(users, list[i]);
        if (!for_option || list[i] != users->fallback || !follows_from_options(h, user)) put_user(list[i]->name, user, for_option, out);
        user_drop(user);
    }
    users_free_list(list, count);
}

bool user_files_save(struct host *h, struct buf *error) {
    char *path = config_c_string(h->config, OPTION_ACLFILE);
    struct buf text = {0};
    pthread_mutex_lock(&h->accounts->changing);
    put_users(h, false, &text);
    buf_put_byte(&text, '\n');
    bool good = config_write_secret_file(h->config, path, buf_bytes(&text), error);
    pthread_mutex_unlock(&h->accounts->changing);
    mem_free(path);
    buf_fini(&text);
    return good;
}

void user_files_to_options(struct host *h) {
    struct buf text = {0};
    if (user_files_has_aclfile(h) || !atomic_load(&h->accounts->were_changed)) return;
    put_users(h, true, &text);
    config_put(h->config, OPTION_USER, buf_bytes(&text));
    buf_fini(&text);
}
