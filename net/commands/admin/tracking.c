/* The subcommands of CLIENT for clients that cache keys (tracking.h). */
#include "net/clients/tracking.h"

#include "net/clients/session.h"
#include "net/engine/command.h"

/* The options of CLIENT TRACKING behind ON or OFF. */
struct wish {
    struct tracking_choice choice;
    struct outbox *to;
    struct bytes *prefixes; /* room for argc */
    size_t count;
};

static bool read_redirect(struct call *call, struct bytes text, struct wish *w) {
    int64_t id;
    if (w->choice.redirect)
        resp_error(call->out, "ERR A client can only redirect to a single other client");
    else if (!bytes_to_i64(text, &id))
        reply_not_integer(call);
    else if (!(w->to = host_outbox(call->session->host, (uint64_t)id)))
        resp_error(call->out, "ERR The client ID you want redirect to does not exist");
    else
        return w->choice.redirect = (uint64_t)id, true;
    return false;
}

static bool read_wish(struct call *call, struct wish *w) {
    struct {
        const char *word;
        bool *set;
    } words[] = {{"bcast", &w->choice.bcast}, {"optin", &w->choice.optin}, {"optout", &w->choice.optout}, {"noloop", &w->choice.noloop}};
    for (size_t i = 3; i < call->argc; i++) {
        size_t known = 0;
        bool more = i + 1 < call->argc;
        while (known < 4 && !bytes_is(call->argv[i], words[known].word)) known++;
        if (known < 4) {
            *words[known].set = true;
        } else if (more && bytes_is(call->argv[i], "redirect")) {
            if (!read_redirect(call, call->argv[++i], w)) return false;
        } else if (more && bytes_is(call->argv[i], "prefix")) {
            w->prefixes[w->count++] = call->argv[++i];
        } else {
            return call_fail(call, ERROR_SYNTAX);
        }
    }
    return true;
}

static bool overlap(struct bytes a, struct bytes b) {
    size_t len = a.len < b.len ? a.len : b.len;
    return !len || memcmp(a.data, b.data, len) == 0;
}

static void reply_overlap(struct call *call, struct bytes prefix, const char *which, struct bytes other) {
    struct buf text = {0};
    buf_printf(&text, "ERR Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not overlap.", (int)prefix.len,
               (const char *)prefix.data, which, (int)other.len, (const char *)other.data);
    resp_error_taken(call->out, &text);
}

static bool are_apart(struct call *call, const struct wish *w) {
    const struct bytes *old;
    size_t olds = tracking_prefixes(call->session, &old);
    for (size_t i = 0; i < w->count; i++) {
        for (size_t k = 0; k < olds; k++)
            if (overlap(w->prefixes[i], old[k])) return reply_overlap(call, w->prefixes[i], "an existing", old[k]), false;
        for (size_t k = i + 1; k < w->count; k++)
            if (overlap(w->prefixes[i], w->prefixes[k])) return reply_overlap(call, w->prefixes[i], "another provided", w->prefixes[k]), false;
    }
    return true;
}

/* The checks come in the same order as in Redis. */
static bool may_begin(struct call *call, const struct wish *w) {
    const struct tracking_choice *now = tracking_choice(call->session), *c = &w->choice;
    if (!c->bcast && w->count)
        resp_error(call->out, "ERR PREFIX option requires BCAST mode to be enabled");
    else if (now && now->bcast != c->bcast)
        resp_error(call->out, "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a "
                              "different mode.");
    else if (c->bcast && (c->optin || c->optout))
        resp_error(call->out, "ERR OPTIN and OPTOUT are not compatible with BCAST");
    else if (c->optin && c->optout)
        resp_error(call->out, "ERR You can't specify both OPTIN mode and OPTOUT mode");
    else if (now && ((c->optin && now->optout) || (c->optout && now->optin)))
        resp_error(call->out, "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a "
                              "different mode.");
    else
        return !c->bcast || are_apart(call, w);
    return false;
}

/* CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP] */
static void client_tracking(struct call *call) {
    struct wish w = {.prefixes = mem_alloc(call->argc * sizeof *w.prefixes)};
    if (read_wish(call, &w)) {
        if (bytes_is(call->argv[2], "on")) {
            if (may_begin(call, &w)) {
                tracking_on(call->session, &w.choice, w.to, w.prefixes, w.count);
                resp_status(call->out, "OK");
            }
        } else if (bytes_is(call->argv[2], "off")) {
            tracking_off(call->session);
            resp_status(call->out, "OK");
        } else {
            reply_syntax(call);
        }
    }
    if (w.to) outbox_drop(w.to);
    mem_free(w.prefixes);
}

static void client_caching(struct call *call) {
    const struct tracking_choice *now = tracking_choice(call->session);
    bool yes = bytes_is(call->argv[2], "yes");
    if (!now)
        resp_error(call->out, "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled");
    else if (!yes && !bytes_is(call->argv[2], "no"))
        reply_syntax(call);
    else if (yes && !now->optin)
        resp_error(call->out, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
    else if (!yes && !now->optout)
        resp_error(call->out, "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
    else {
        tracking_except(call->session, true);
        resp_status(call->out, "OK");
    }
}

static int64_t redirection(const struct session *s) {
    const struct tracking_choice *now = tracking_choice(s);
    return now ? (int64_t)now->redirect : -1;
}

static void client_getredir(struct call *call) { resp_integer(call->out, redirection(call->session)); }

static void put_flags(struct call *call) {
    static const struct tracking_choice off;
    const struct session *s = call->session;
    const struct tracking_choice *now = tracking_choice(s), *c = now ? now : &off;
    bool except = tracking_excepts(s);
    const struct {
        bool is;
        const char *name;
    } flags[] = {{now, "on"}, {!now, "off"}, {c->bcast, "bcast"}, {c->optin, "optin"}, {c->optin && except, "caching-yes"},
                 {c->optout, "optout"}, {c->optout && except, "caching-no"}, {c->noloop, "noloop"}, {tracking_is_broken(s), "broken_redirect"}};
    size_t count = 0;
    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) count += flags[i].is;
    resp_set(call->out, count);
    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++)
        if (flags[i].is) resp_bulk(call->out, bytes_str(flags[i].name));
}

static void client_trackinginfo(struct call *call) {
    const struct bytes *prefixes;
    size_t count = tracking_prefixes(call->session, &prefixes);
    resp_map(call->out, 3);
    resp_bulk(call->out, bytes_str("flags"));
    put_flags(call);
    resp_field_integer(call->out, "redirect", redirection(call->session));
    resp_bulk(call->out, bytes_str("prefixes"));
    resp_array(call->out, count);
    for (size_t i = 0; i < count; i++) resp_bulk(call->out, prefixes[i]);
}

#define CLIENT (COMMAND_ALWAYS | COMMAND_CLIENT | COMMAND_NO_SCRIPT | COMMAND_KEEPS_CACHING)

static const struct command rows[] = {
    {"client|tracking", client_tracking, -3, CLIENT | COMMAND_ALONE, NO_KEYS, "stale",
     "(ON | OFF) [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]", "6.0.0",
     "O(1). Some options may introduce additional complexity.", "Get a message when a key changes that this client has read"},
    {"client|caching", client_caching, 3, CLIENT, NO_KEYS, "stale", "(YES | NO)", "6.0.0", "O(1)",
     "Let the next command be tracked (OPTIN), or not (OPTOUT)", .in_forwarded = IN_FORWARDED_BEFORE},
    {"client|getredir", client_getredir, 2, CLIENT, NO_KEYS, "stale", "", "6.0.0", "O(1)",
     "Get the id of the client that gets the messages of CLIENT TRACKING"},
    {"client|trackinginfo", client_trackinginfo, 2, CLIENT, NO_KEYS, "stale", "", "6.2.0", "O(1)",
     "Describe what this client tracks"},
};
COMMAND_TABLE(tracking_commands, "connection", rows);
