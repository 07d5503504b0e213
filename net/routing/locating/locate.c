#include "net/routing/locating/locate.h"

#include "net/routing/cross_group/fan_out.h"
#include "net/routing/forwarding/forward_call.h"

void key_groups_add(struct key_groups *s, unsigned stored_database, struct bytes key) {
    unsigned slot = slot_of(key);
    uint64_t word = s->has_keys && slot == s->slot ? s->word : slot_map_word(s->slot_map, slot);
    struct key_location spot = slot_map_locate_by(s->slot_map, word, stored_database, key);
    uint8_t group = spot.is_incoming || !spot.group ? GROUP_OWN : spot.group;
    if (!s->has_keys) {
        s->has_keys = true;
        s->group = group;
        s->owner = spot.owner;
        s->slot = slot;
        s->word = word;
        s->first = key;
    }
    if (group != s->group && !s->is_cross_group) s->other = key;
    s->is_cross_group |= group != s->group;
    s->has_other_slots |= slot != s->slot;
    s->is_frozen |= spot.is_frozen;
    s->is_incoming |= spot.is_incoming || !spot.group;
    s->is_near |= spot.is_near;
}

static void add_use(struct key_groups *s, const struct call *call, const struct key_use *use, unsigned stored_database) {
    struct bytes key = call->argv[use->at];
    if (use->flags & (USE_OVERRIDDEN | USE_NOT_KEY) || (!key.len && call->command->flags & COMMAND_SCRIPT)) return;
    if (use->flags & USE_PATTERN && slot_is_wild(key))
        s->has_wild_pattern = true;
    else
        key_groups_add(s, use->flags & USE_ELSEWHERE ? databases_stored(&call->node->databases, use->database) : stored_database, key);
}

void key_groups_add_call(struct key_groups *s, const struct call *call, unsigned stored_database) {
    const struct key_specs *specs = command_specs(call->command);
    struct description d = {.made = false};
    if (specs->only && specs->only < call->argc && !(specs->at[0].flags & USE_NOT_KEY)) {
        key_groups_add(s, stored_database, call->argv[specs->only]);
        return;
    }
    if (specs->any) description_make(call, &d);
    for (size_t i = 0; i < d.count; i++) add_use(s, call, &d.at[i], stored_database);
    description_fini(&d);
}

static void begin(const struct session *session, struct location *s) {
    const struct slot_map *map = host_slot_map(session->host);
    s->rule = host_rule(session->host);
    s->selected = atomic_load_explicit(&session->database, memory_order_relaxed);
    s->used = KEYS_NONE;
    s->is_changing = false;
    s->local_only = s->fans_out = NULL;
    s->key_groups = (struct key_groups){.slot_map = slot_map_owns_all(map) ? NULL : map};
}

static void use(struct location *s, enum key_kinds kinds, struct example example) {
    for (enum key_kinds kind = KEYS_MERGED; kind < KEYS_BOTH; kind++)
        if (kinds & kind & ~s->used) s->of[kind] = example;
    s->used |= kinds;
}

/* BullMQ passes empty names for keys that a script does not need. */
static void use_keys(struct location *s, const struct call *call) {
    struct description d = {.made = false};
    size_t only = command_specs(call->command)->only;
    if (only && only < call->argc && !call->command->describe && !(command_specs(call->command)->at->flags & USE_NOT_KEY)) {
        use(s, rule_kind(s->rule, s->selected, call->argv[only]), (struct example){.key = call->argv[only]});
        s->is_changing |= rule_changes_key(s->rule, s->selected, call->argv[only]);
        return;
    }
    description_make(call, &d);
    for (const struct key_use *u = d.at; u < d.at + d.count; u++) {
        struct bytes key = call->argv[u->at];
        unsigned database = u->flags & USE_ELSEWHERE ? u->database : s->selected;
        if (u->flags & (USE_OVERRIDDEN | USE_NOT_KEY) || (!key.len && call->command->flags & COMMAND_SCRIPT)) continue;
        use(s, (u->flags & USE_PATTERN ? rule_kinds : rule_kind)(s->rule, database, key), (struct example){.key = key});
        s->is_changing |= rule_changes_key(s->rule, database, key);
    }
    description_fini(&d);
}

static void add_to_rule(struct location *s, const struct call *call) {
    const struct command *c = call->command;
    if (c->fan_out)
        use(s, fan_out_kinds(s->rule, s->selected, call), (struct example){.command = c->name});
    else if (command_specs(c)->any)
        use_keys(s, call);
    s->is_changing |= c->fan_out && c->flags & COMMAND_WRITE && s->used & KEYS_DECIDED && rule_phase(s->rule) == RULE_COPYING;
    if (c->flags & COMMAND_SCRIPT && rule_kinds(s->rule, s->selected, bytes_str("*")) == KEYS_DECIDED)
        use(s, KEYS_DECIDED, (struct example){.command = c->name});
}

bool locate_is_local_only(const struct command *c) {
    unsigned travels = COMMAND_SELECTS | COMMAND_PUBLISHES, local = COMMAND_ALONE | COMMAND_ADMIN | COMMAND_NO_SCRIPT | COMMAND_EVERY_SHARD;
    return !fan_out_uses_keys(c->fan_out) && !command_specs(c)->any && c->flags & (local | COMMAND_PUBSUB) && !(c->flags & travels) &&
           !c->is_idle_in_multi;
}

static void add_call(struct location *s, const struct call *call) {
    const struct command *c = call->command;
    if (s->rule) add_to_rule(s, call);
    if (s->key_groups.slot_map) key_groups_add_call(&s->key_groups, call, databases_stored(&call->node->databases, s->selected));
    if (fan_out_uses_keys(c->fan_out) && c->fan_out != FAN_OUT_SWAP) s->fans_out = c;
    if (locate_is_local_only(c)) s->local_only = c;
    if (c->flags & COMMAND_SELECTS) call_is_database(call, call->argv[1], &s->selected);
}

static _Thread_local struct kept_rule {
    bool is_set;
    const struct rule *rule;
} kept;

void locate_keep_rule(const struct host *h) {
    if (!kept.is_set) kept = (struct kept_rule){true, host_rule(h)};
}

void locate_release_rule(void) { kept.is_set = false; }

void locate_calls(const struct call *calls, size_t count, struct location *out) {
    begin(calls->session, out);
    if (calls->in_script && kept.is_set) out->rule = kept.rule;
    for (size_t i = 0; i < count; i++) add_call(out, &calls[i]);
}

void locate_call(const struct call *call, struct location *out) { locate_calls(call, 1, out); }

static enum key_kinds kind_of_host(const struct host *h) { return h->front ? KEYS_DECIDED : KEYS_MERGED; }

bool locate_watch_has_moved(const struct host *h, const struct transaction *t) {
    const struct rule *rule = host_rule(h);
    for (const struct watching *w = rule && t ? t->watches : NULL; w; w = w->next) {
        struct bytes key = database_shown(w->ref.name);
        if (rule_changes_key(rule, w->selected, key) || rule_kind(rule, w->selected, key) != kind_of_host(h)) return true;
    }
    return false;
}

void locate_request(const struct call *call, struct location *out) {
    const struct transaction *t = call->session->transaction;
    begin(call->session, out);
    if (!transaction_is_open(t)) add_call(out, call);
    if (!t || !call_is_exec(call)) return;
    for (const struct queued *q = t->first; q; q = q->next) {
        struct call queued = call_of_queued(call, q);
        add_call(out, &queued);
    }
    if (t->watches) use(out, kind_of_host(call->session->host), (struct example){.key = database_shown(t->watches->ref.name)});
    if (t->watches_elsewhere)
        use(out, t->watched_destination == DESTINATION_LEADER ? KEYS_DECIDED : KEYS_MERGED, (struct example){.command = "watch"});
}

/* ------------------------------------------------------------------- errors */

#define SHOWN_BYTES 100

static void put_key(struct buf *text, struct bytes key) {
    buf_put_byte(text, '\'');
    for (size_t i = 0; i < key.len && i < SHOWN_BYTES; i++) buf_put_byte(text, key.data[i] ? key.data[i] : '?');
    buf_printf(text, "%s'", key.len > SHOWN_BYTES ? "..." : "");
}

static void put_example(struct buf *text, const struct example *e, const char *kind) {
    if (e->command) {
        buf_printf(text, "'%s' uses %s keys", e->command, kind);
        return;
    }
    buf_put_str(text, "the key ");
    put_key(text, e->key);
    buf_printf(text, " is %s", kind);
}

static struct buf begin_error(const struct call *call, const char *code) {
    struct buf text = {0};
    if (call_is_exec(call)) buf_put_str(&text, "EXECABORT Transaction discarded because of: ");
    if (!call_is_exec(call) || strcmp(code, "ERR") != 0) buf_printf(&text, "%s ", code);
    return text;
}

static void end_error(struct call *call, struct buf *text) {
    resp_error_taken(call->out, text);
    if (call_is_exec(call)) transaction_discard(call->session);
}

void locate_refuse_mixed(struct call *call, const struct location *s) {
    const struct example *decided = &s->of[KEYS_DECIDED], *merged = &s->of[KEYS_MERGED];
    struct buf text = begin_error(call, "ERR");
    bool is_same = decided->command == merged->command && bytes_equal(decided->key, merged->key);
    put_example(&text, decided,
                !is_same           ? "decided"
                : decided->command ? "decided and merged"
                                   : "decided in one of its databases and merged in the other");
    if (!is_same) buf_put_str(&text, " and ");
    if (!is_same) put_example(&text, merged, "merged");
    buf_put_str(&text, "; one command, transaction or script cannot use both kinds (decided-keys, decided-databases)");
    if (call->session->imports) call->session->imports->has_mixed_keys = true;
    end_error(call, &text);
}

void locate_refuse_local_only(struct call *call, const struct location *s) {
    struct buf text = begin_error(call, "ERR");
    bool is_decided = s->used & KEYS_DECIDED;
    if (is_decided) put_example(&text, &s->of[KEYS_DECIDED], "decided");
    buf_printf(&text, "%s, so the transaction runs %s, and '%s' cannot be part of it", is_decided ? "" : "its keys are in another group",
               is_decided ? "at the leader" : "there", s->local_only->name);
    end_error(call, &text);
}

void locate_refuse_other(struct call *call, const struct location *s, enum key_kinds other) {
    struct buf text = begin_error(call, call->in_script ? "ERR" : "TRYAGAIN");
    put_example(&text, &s->of[other], other == KEYS_MERGED ? "merged" : "decided");
    if (!call->in_script)
        buf_put_str(&text, " by the rule of the voters, and decided by the options of this node; give all voters the same decided-keys and "
                           "decided-databases, and wait until the leader has moved the keys; its log file names any obstacle");
    else if (other == KEYS_MERGED)
        buf_put_str(&text, ", and this script runs on decided keys; a script cannot use both kinds");
    else
        buf_put_str(&text, ", and this script runs on merged keys; pass a decided key in KEYS, and use no other kind");
    end_error(call, &text);
}

void locate_refuse_changing(struct call *call) {
    struct buf text = begin_error(call, "TRYAGAIN");
    buf_put_str(&text,
                "keys are moving to or from the voters, after a change of decided-keys or decided-databases; see the leader's log file");
    end_error(call, &text);
}

static const char *other_remedy(const struct call *call, const struct command *c) {
    const struct transaction *t = call->session->transaction;
    if (!(c->flags & COMMAND_EXECUTES)) return "";
    return t->watches || t->watches_elsewhere ? "; split-transactions does not apply after WATCH"
                                              : ", or set split-transactions if the transaction need not be atomic";
}

void locate_refuse_keys(struct call *call, const struct command *c, const struct key_groups *keys) {
    struct buf text = begin_error(call, keys->has_other_slots ? "CROSSSLOT" : "TRYAGAIN");
    buf_put_str(&text, "the keys ");
    put_key(&text, keys->first);
    buf_put_str(&text, " and ");
    put_key(&text, keys->other);
    if (c != call->command) buf_printf(&text, " of '%s'", c->name);
    buf_printf(&text, " are in different groups%s; give keys that are used together one {tag}%s",
               keys->has_other_slots ? "" : " while their slot moves", other_remedy(call, c));
    end_error(call, &text);
}

void locate_refuse_cross_group(struct call *call, const struct location *s) {
    const struct key_groups *keys = &s->key_groups;
    if (keys->is_cross_group && !keys->has_wild_pattern && !s->fans_out) {
        locate_refuse_keys(call, call->command, keys);
        return;
    }
    struct buf text = begin_error(call, "CROSSSLOT");
    if (keys->has_wild_pattern) {
        buf_put_str(&text, "a pattern may name keys of any group; put the {tag} of the key in front of its *");
    } else if (s->fans_out) {
        buf_printf(&text, "'%s' uses the keys of all groups, so it cannot be part of a transaction", s->fans_out->name);
    } else {
        buf_put_str(&text, "the watched keys and those of the transaction are in different groups; give them one {tag}");
    }
    end_error(call, &text);
}
