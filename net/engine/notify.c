/* Names what a command did to its keys as Redis names it, for notify-keyspace-events (clients/events.h).
 *
 * Many events follow from what changed: SET writes a string, so the event is "set". The rows of other commands name their events (keys.h). */
#include "net/clients/events.h"
#include "net/clients/session.h"
#include "net/engine/command.h"

static void tell_expiry(struct host *host, const struct event_names *rule, const struct key_event *event) {
    if (!event->expiry || rule->flags & TELL_WHOLE) return;
    if (event->expires) events_send(host, EVENT_GENERIC, "expire", event_key(event));
    else if (event->type == KEY_NONE) events_send(host, EVENT_GENERIC, "persist", event_key(event));
}

static void tell_elements(const struct call *call, const struct event_names *rule, const struct key_event *event, bool second) {
    struct host *host = call->session->host;
    const char *name = !rule->first ? event_plain_name(event) : second ? rule->second : rule->first;
    enum event_class class = rule->flags & TELL_WHOLE ? EVENT_GENERIC : rule->flags & TELL_AS_LIST ? EVENT_LIST : event_class_of(event->type);
    if (rule->flags & TELL_BY_FATE && event->exists) name = rule->second;
    if (!name) return;
    events_send(host, class, name, event_key(event));
    if (rule->flags & TELL_TRIMS && event->removed) events_send(host, class, rule->second, event_key(event));
}

static void tell_begin(const struct call *call, const struct event_names *rule, const struct key_event *event) {
    struct host *host = call->session->host;
    bool is_new = !event->existed || event->expired || event->evicted || rule->flags & TELL_WHOLE; /* Redis deletes a key before another one takes its place */
    if (event->fields_expired) events_send(host, EVENT_HASH, "hexpired", event_key(event));
    if (event->evicted) events_send(host, EVENT_EVICTED, "evicted", event_key(event));
    if (event->expired) events_send_expired(host, event);
    if (event->exists && is_new) events_send(host, EVENT_NEW, "new", event_key(event));
}

static void tell(const struct call *call, const struct event_names *rule, const struct key_event *event, bool second) {
    struct host *host = call->session->host;
    bool existed = event->existed && !event->expired && !event->evicted;
    if (event->type != KEY_NONE && (event->exists || (existed && rule->flags & TELL_TAKES))) tell_elements(call, rule, event, second);
    if (event->exists && !rule->first) events_send_field_expiry(host, event);
    if (event->exists) tell_expiry(host, rule, event);
    else if (existed && (rule->flags & (TELL_WHOLE | TELL_TAKES)) != (TELL_WHOLE | TELL_TAKES)) events_send(host, EVENT_GENERIC, "del", event_key(event));
}

static void tell_pair(const struct call *call, const struct event_names *rule, const struct key_event *list) {
    const struct key_event *first = NULL, *second = NULL;
    for (const struct key_event *event = list; event; event = event->next) {
        if (bytes_equal(database_shown(event_key(event)), call->argv[1])) first = event;
        if (bytes_equal(database_shown(event_key(event)), call->argv[2])) second = event;
    }
    if (second && rule->flags & (TELL_SECOND_FIRST | TELL_WHOLE)) tell_begin(call, rule, second);
    if (second && rule->flags & TELL_SECOND_FIRST) tell(call, rule, second, true);
    if (first) tell(call, rule, first, false);
    if (second && !(rule->flags & (TELL_SECOND_FIRST | TELL_WHOLE))) tell_begin(call, rule, second);
    if (second && !(rule->flags & TELL_SECOND_FIRST)) tell(call, rule, second, true);
}

/* MOVE: the key goes in one database, and comes in another. */
static void tell_move(const struct call *call, const struct event_names *rule, const struct key_event *list) {
    for (const struct key_event *event = list; event; event = event->next) tell_begin(call, rule, event);
    for (int exists = 0; exists < 2; exists++)
        for (const struct key_event *event = list; event; event = event->next)
            if (event->exists == exists) tell(call, rule, event, false);
}

void command_notify(const struct call *call, const struct event_names *rule) {
    struct key_event *list = events_take();
    if (rule->flags & TELL_PAIR) tell_pair(call, rule, list);
    else if (rule->flags & TELL_BY_FATE) tell_move(call, rule, list);
    else
        for (const struct key_event *event = list; event; event = event->next) {
            tell_begin(call, rule, event);
            tell(call, rule, event, false);
        }
    events_finish(call->session->host, list);
}

void command_notify_plainly(const struct call *call) { command_notify(call, &(struct event_names){0}); }

void command_missed(const struct call *call, struct bytes key) {
    if (!events_want(call->session->host, EVENT_MISS) || call->command->flags & COMMAND_NO_KEYMISS) return;
    events_send(call->session->host, EVENT_MISS, "keymiss", call_stored(call, key));
}
