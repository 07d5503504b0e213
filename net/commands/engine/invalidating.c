#include "net/commands/engine/invalidating.h"

#include "core/matcher.h"
#include "net/clients/session.h"
#include "net/commands/engine/removals.h"
#include "net/options.h"

enum invalidates invalidating_of(const struct command *c, const char *group) {
    const struct key_specs *specs = command_specs(c);
    unsigned uses = 0;
    for (size_t i = 0; i < specs->count; i++) uses |= specs->at[i].flags;
    if (c->fan_out == FAN_OUT_LIST || c->fan_out == FAN_OUT_CURSORS) return INVALIDATES_BY_PATTERN;
    if (c->fan_out == FAN_OUT_DATABASE || c->fan_out == FAN_OUT_DATABASES) return INVALIDATES_ALL;
    if (uses & USE_RO && (!strcmp(group, "set") || !strcmp(group, "sorted-set"))) return INVALIDATES_BY_SET;
    return c->removes || uses & (USE_DELETE | USE_MOVES) ? INVALIDATES_IF_REMOVES : INVALIDATES_NOTHING;
}

static const struct matcher *rules_of(struct session *s) { return config_matcher(s->host->config, OPTION_CACHE_KEYS, &s->cache_keys); }

static struct bytes pattern_of(const struct call *call) {
    struct bytes pattern = call->command->fan_out == FAN_OUT_LIST ? call->argv[1] : bytes_str("*");
    for (size_t i = 2; i + 1 < call->argc; i += 2)
        if (bytes_is(call->argv[i], "match")) pattern = call->argv[i + 1];
    return pattern;
}

static bool invalidates(const struct call *call, const struct description *d, const struct matcher *rules) {
    enum invalidates how = call->command->invalidates;
    if (how == INVALIDATES_BY_PATTERN) return matcher_share(rules, pattern_of(call)) != MATCHES_NONE;
    for (const struct key_use *use = d->at; use < d->at + d->keys; use++)
        if ((call->in_script || how == INVALIDATES_BY_SET || call_removes(call, use)) && matcher_number(rules, call->argv[use->at]))
            return true;
    return how == INVALIDATES_ALL;
}

/* An import replaces keys by DEL and a write, and its source has ordered its deletes already. */
enum verdict invalidating_prepare(struct call *call, const struct description *d) {
    struct session *s = call->session;
    if (s && !s->import_mode && invalidates(call, d, rules_of(s))) last_invalidation_note(call->node, call->now_ms);
    return GATE_RUN;
}

bool invalidating_reads_tags(const struct call *call) {
    enum invalidates how = call->command->invalidates;
    if (!call->session || !invalidating_applies(call)) return false;
    return how == INVALIDATES_ALL || (how == INVALIDATES_BY_SET && matcher_number(rules_of(call->session), call->argv[1]));
}
