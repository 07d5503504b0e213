#include "net/engine/secrets.h"

#include "net/engine/renames.h"
#include "net/options/options.h"

static bool follows(const struct call *call, size_t i, size_t by, const char *word) { return i > by && bytes_is(call->argv[i - by], word); }

bool secret_arguments(const struct call *call, size_t i) { return i > command_is_subcommand(call->command); }
bool secret_login(const struct call *call, size_t i) { return follows(call, i, 1, "auth") || follows(call, i, 2, "auth"); }

bool secret_remote_login(const struct call *call, size_t i) {
    return follows(call, i, 1, "auth") || follows(call, i, 1, "auth2") || follows(call, i, 2, "auth2");
}

static const struct config_option *option_named(struct bytes name) {
    for (size_t k = 0; k < OPTION_COUNT; k++)
        if (bytes_is(name, option_table[k].name)) return &option_table[k];
    return NULL;
}

static bool names_option(struct bytes name) {
    for (size_t k = 0; k < redis_option_count; k++)
        if (bytes_is(name, redis_options[k].name)) return true;
    return option_named(name);
}

/* With a mistyped name, or a word too few or too many, a password may stand anywhere. So only words that are known to be harmless show. */
bool secret_options(const struct call *call, size_t i) {
    if (i < 2) return false;
    if (i % 2 == 0) return !names_option(call->argv[i]);
    const struct config_option *o = option_named(call->argv[i - 1]);
    return !o || (o->flags & (CONFIG_LIVE | CONFIG_SECRET | CONFIG_PASSWORD)) != CONFIG_LIVE;
}

/* The command's name is argv[2] in COMMAND GETKEYS, and argv[3] in ACL DRYRUN. */
bool secret_inner_command(const struct call *call, size_t i) {
    for (size_t at = 2; at <= 3 && at < i; at++) {
        const struct command *inner = renames_find(call->session, call->argv + at, call->argc - at);
        if (!inner) inner = command_find(call->argv + at, call->argc - at);
        if (inner && inner->is_secret) return true;
    }
    return false;
}

static bool is_secret(const struct call *call, size_t i) {
    return call->passes_secret ? i > 0 : call->command && call->command->is_secret && call->command->is_secret(call, i);
}

struct bytes secret_hidden(const struct call *call, size_t i) {
    return is_secret(call, i) ? bytes_str(SECRET_REDACTED) : call->argv[i];
}

bool secret_is_in(const struct call *call) {
    if (!call->command) return call->argc > 1;
    for (size_t i = 1; call->command->is_secret && i < call->argc; i++)
        if (is_secret(call, i)) return true;
    return false;
}
