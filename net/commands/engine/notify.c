/* Names what a command did to its keys as Redis names it, for notify-keyspace-events (clients/events.h).
 *
 * Many events follow from what changed: SET writes a string, so the event is "set". The table has the others. For commands that have two
 * keys, it has an event for each. */
#include <stdio.h>

#include "net/clients/events.h"
#include "net/clients/session.h"
#include "net/commands/engine/command.h"

enum rule_flag {
    TAKES = 1,      /* the event is told although the key is gone; "del" follows */
    PAIR = 2,       /* `event` is for the first key, `other` for the second */
    OTHER_FIRST = 4,
    MOVES = 8,      /* the whole key moves: no "del" for the first key, no "expire" for the new one */
    BY_WORD = 16,   /* an argument says which end of a list or sorted set is meant: see word_of */
    TRIMS = 32,     /* if elements were removed, too, `other` follows */
    BY_FATE = 64,   /* `event` is for a key that is gone, `other` for one that is there */
};
#define MOVE (TAKES | PAIR | OTHER_FIRST)
#define CHANGE(command, event) {command, event, NULL, 0, 0}
#define TAKE(command, event) {command, event, NULL, TAKES, 0}

static const struct rule {
    const char *command, *event, *other;
    unsigned flags;
    enum event_class class; /* 0: that of the type */
} rules[] = {
    CHANGE("append", "append"), CHANGE("setrange", "setrange"), CHANGE("incr", "incrby"), CHANGE("decr", "incrby"),
    CHANGE("incrby", "incrby"), CHANGE("decrby", "incrby"), CHANGE("incrbyfloat", "incrbyfloat"), CHANGE("setbit", "setbit"),
    CHANGE("bitfield", "setbit"), CHANGE("pfadd", "pfadd"), CHANGE("pfmerge", "pfadd"), CHANGE("hincrby", "hincrby"),
    CHANGE("hincrbyfloat", "hincrbyfloat"), TAKE("hdel", "hdel"), TAKE("srem", "srem"), TAKE("spop", "spop"),
    {"smove", "srem", "sadd", TAKES | PAIR, 0}, CHANGE("sinterstore", "sinterstore"), CHANGE("sunionstore", "sunionstore"),
    CHANGE("sdiffstore", "sdiffstore"), CHANGE("lpush", "lpush"), CHANGE("lpushx", "lpush"), CHANGE("rpush", "rpush"),
    CHANGE("rpushx", "rpush"), CHANGE("linsert", "linsert"), CHANGE("lset", "lset"), TAKE("lrem", "lrem"), TAKE("ltrim", "ltrim"),
    TAKE("lpop", "lpop"), TAKE("rpop", "rpop"), TAKE("blpop", "lpop"), TAKE("brpop", "rpop"), {"lmpop", "pop", NULL, TAKES | BY_WORD, 0},
    {"blmpop", "pop", NULL, TAKES | BY_WORD, 0}, {"lmove", "pop", "push", MOVE | BY_WORD, 0}, {"blmove", "pop", "push", MOVE | BY_WORD, 0},
    {"rpoplpush", "rpop", "lpush", MOVE, 0}, {"brpoplpush", "rpop", "lpush", MOVE, 0}, {"zadd", "zadd", NULL, BY_WORD, 0},
    CHANGE("zincrby", "zincr"), TAKE("zrem", "zrem"), TAKE("zremrangebyrank", "zremrangebyrank"),
    TAKE("zremrangebyscore", "zremrangebyscore"), TAKE("zremrangebylex", "zremrangebylex"), TAKE("zpopmin", "zpopmin"),
    TAKE("zpopmax", "zpopmax"), TAKE("bzpopmin", "zpopmin"), TAKE("bzpopmax", "zpopmax"), {"zmpop", "zpop", NULL, TAKES | BY_WORD, 0},
    {"bzmpop", "zpop", NULL, TAKES | BY_WORD, 0}, CHANGE("zrangestore", "zrangestore"), CHANGE("zunionstore", "zunionstore"),
    CHANGE("zinterstore", "zinterstore"), CHANGE("zdiffstore", "zdiffstore"), CHANGE("geosearchstore", "geosearchstore"),
    CHANGE("georadius", "georadiusstore"), CHANGE("georadiusbymember", "georadiusstore"), {"xadd", "xadd", "xtrim", TRIMS, 0},
    CHANGE("xtrim", "xtrim"), CHANGE("xdel", "xdel"), CHANGE("xsetid", "xsetid"),
    {"rename", "rename_from", "rename_to", TAKES | PAIR | MOVES, EVENT_GENERIC},
    {"renamenx", "rename_from", "rename_to", TAKES | PAIR | MOVES, EVENT_GENERIC}, {"copy", "copy_to", NULL, MOVES, EVENT_GENERIC},
    {"move", "move_from", "move_to", TAKES | MOVES | BY_FATE, EVENT_GENERIC}, CHANGE("xgroup|create", "xgroup-create"),
    CHANGE("xgroup|setid", "xgroup-setid"), CHANGE("xgroup|destroy", "xgroup-destroy"),
    CHANGE("xgroup|createconsumer", "xgroup-createconsumer"), CHANGE("xgroup|delconsumer", "xgroup-delconsumer"),
    {"restore", "restore", NULL, MOVES, EVENT_GENERIC}, {"sort", "sortstore", NULL, 0, EVENT_LIST},
};

static const struct rule plain;

static const struct rule *rule_of(const struct command *c) {
    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        if (strcmp(rules[i].command, c->name) == 0) return &rules[i];
    return &plain;
}

/* Returns the word that follows the keys of LMPOP, ZMPOP and their kin. */
static struct bytes word_behind_keys(const struct call *call) {
    size_t counted = (size_t)-call->command->first_key;
    int64_t keys = 0;
    bool there = bytes_to_i64(call->argv[counted], &keys) && keys > 0 && counted + (size_t)keys + 1 < call->argc;
    return there ? call->argv[counted + (size_t)keys + 1] : (struct bytes){0};
}

static bool has_incr(const struct call *call) {
    static const char *const options[] = {"nx", "xx", "gt", "lt", "ch"};
    for (size_t i = 2; i < call->argc; i++) {
        size_t known = 0;
        if (bytes_is(call->argv[i], "incr")) return true;
        while (known < 5 && !bytes_is(call->argv[i], options[known])) known++;
        if (known == 5) return false;
    }
    return false;
}

/* Appends or prepends what an argument of the command says: "lpop" of LMPOP ... LEFT, "zpopmin" of ZMPOP ... MIN, "zincr" of ZADD ... INCR.
 * `second`: the name is for the second key. */
static const char *name_by_word(const struct call *call, const char *name, bool second, char *out, size_t size) {
    bool counted = call->command->first_key < 0;
    if (strcmp(name, "zadd") == 0) return has_incr(call) ? "zincr" : name;
    struct bytes word = counted ? word_behind_keys(call) : call->argv[second ? 4 : 3];
    if (*name == 'z') snprintf(out, size, "%s%s", name, bytes_is(word, "min") ? "min" : "max");
    else snprintf(out, size, "%c%s", bytes_is(word, "left") ? 'l' : 'r', name);
    return out;
}

static void tell_expiry(struct host *host, const struct rule *rule, const struct key_event *event) {
    if (!event->expiry || rule->flags & MOVES) return;
    if (event->expires) events_send(host, EVENT_GENERIC, "expire", event_key(event));
    else if (event->type == KEY_NONE) events_send(host, EVENT_GENERIC, "persist", event_key(event));
}

static void tell_elements(const struct call *call, const struct rule *rule, const struct key_event *event, bool second) {
    char text[16];
    struct host *host = call->session->host;
    const char *name = !rule->event ? event_plain_name(event) : second ? rule->other : rule->event;
    enum event_class class = rule->class ? rule->class : event_class_of(event->type);
    if (rule->flags & BY_FATE && event->exists) name = rule->other;
    if (!name) return;
    if (rule->flags & BY_WORD) name = name_by_word(call, name, second, text, sizeof text);
    events_send(host, class, name, event_key(event));
    if (rule->flags & TRIMS && event->removed) events_send(host, class, rule->other, event_key(event));
}

static void tell_begin(const struct call *call, const struct rule *rule, const struct key_event *event) {
    struct host *host = call->session->host;
    bool is_new = !event->existed || event->expired || rule->flags & MOVES; /* Redis deletes a key before another one takes its place */
    if (event->expired) events_send(host, EVENT_EXPIRED, "expired", event_key(event));
    if (event->exists && is_new) events_send(host, EVENT_NEW, "new", event_key(event));
}

static void tell(const struct call *call, const struct rule *rule, const struct key_event *event, bool second) {
    struct host *host = call->session->host;
    bool existed = event->existed && !event->expired;
    if (event->type != KEY_NONE && (event->exists || (existed && rule->flags & TAKES))) tell_elements(call, rule, event, second);
    if (event->exists) tell_expiry(host, rule, event);
    else if (existed && (rule->flags & (MOVES | TAKES)) != (MOVES | TAKES)) events_send(host, EVENT_GENERIC, "del", event_key(event));
}

static void tell_pair(const struct call *call, const struct rule *rule, const struct key_event *list) {
    const struct key_event *first = NULL, *second = NULL;
    for (const struct key_event *event = list; event; event = event->next) {
        if (bytes_equal(database_shown(event_key(event)), call->argv[1])) first = event;
        if (bytes_equal(database_shown(event_key(event)), call->argv[2])) second = event;
    }
    if (second && rule->flags & (OTHER_FIRST | MOVES)) tell_begin(call, rule, second);
    if (second && rule->flags & OTHER_FIRST) tell(call, rule, second, true);
    if (first) tell(call, rule, first, false);
    if (second && !(rule->flags & (OTHER_FIRST | MOVES))) tell_begin(call, rule, second);
    if (second && !(rule->flags & OTHER_FIRST)) tell(call, rule, second, true);
}

/* MOVE: the key goes in one database, and comes in another. */
static void tell_move(const struct call *call, const struct rule *rule, const struct key_event *list) {
    for (const struct key_event *event = list; event; event = event->next) tell_begin(call, rule, event);
    for (int exists = 0; exists < 2; exists++)
        for (const struct key_event *event = list; event; event = event->next)
            if (event->exists == exists) tell(call, rule, event, false);
}

static void notify(const struct call *call, const struct rule *rule) {
    struct key_event *list = events_take();
    if (rule->flags & PAIR) tell_pair(call, rule, list);
    else if (rule->flags & BY_FATE) tell_move(call, rule, list);
    else
        for (const struct key_event *event = list; event; event = event->next) {
            tell_begin(call, rule, event);
            tell(call, rule, event, false);
        }
    events_drop(list);
}

void command_notify(const struct call *call) { notify(call, rule_of(call->command)); }
void command_notify_plainly(const struct call *call) { notify(call, &plain); }

void command_missed(const struct call *call, struct bytes key) {
    if (!events_want(call->session->host, EVENT_MISS)) return;
    bool asks_about = strncmp(call->command->name, "object|", 7) == 0; /* these do not want to read the value */
    if (!asks_about) events_send(call->session->host, EVENT_MISS, "keymiss", call_stored(call, key));
}
