#include "net/leaf/subscribing.h"

#include "net/clients/sentinel.h"
#include "net/commands/engine/permit.h"
#include "net/leaf/requests.h"
#include "net/leaf/wire/messages.h"

#define RETRY_US 100000

bool subscribing_is_local(enum subject subject, struct bytes name) {
    if (subject != SUBJECT_CHANNEL) return false;
    return bytes_equal(name, bytes_str("__redis__:invalidate")) || bytes_equal(name, bytes_str(SENTINEL_CHANNEL));
}

/* A client whose subscription has failed is disconnected, since the later commands of its batch assumed success. */
static void confirm(struct session *s, const struct command *command, struct bytes confirmations, size_t parts, struct buf *out) {
    struct buf reply = {0};
    bool is_refused = s->routing->first->state == FORWARDED_REFUSED;
    (void)command, (void)parts;
    forward_take_reply(s, &reply);
    if (reply_is_error(buf_bytes(&reply)) && !is_refused) {
        buf_put_bytes(out, buf_bytes(&reply));
        s->closing |= confirmations.len > 0;
    } else if (is_refused || !confirmations.len) { /* the upstream is lost, or its user's rights have changed */
        s->closing = true;
    } else if (!s->closing) {
        buf_put_bytes(out, confirmations);
    }
    buf_fini(&reply);
}

/* `remote` is the call without its local channels. */
static void subscribe(struct call *call, struct call *remote) {
    struct session *s = call->session;
    struct user *user = upstream_user(s->host->upstream);
    struct buf confirmations = {0};
    struct call here = *call;
    here.out = &confirmations;
    if (user && !permit_check(user, remote).denied) gate_run(&here);
    forward_defer(s, call->command, confirm, buf_bytes(&confirmations), 1);
    requests_add(remote, false);
    s->routing->holds_messages = true;
    buf_fini(&confirmations);
    user_drop(user);
}

void subscribing_run(struct call *call) {
    static const struct wait_reason UPSTREAM = {.name = "upstream", .is_told = true};
    const struct command *c = call->command;
    enum subject subject = c->flags & COMMAND_HEARS_PATTERNS ? SUBJECT_PATTERN : *c->keys ? SUBJECT_SHARD_CHANNEL : SUBJECT_CHANNEL;
    struct bytes *argv = mem_alloc(call->argc * sizeof *argv);
    struct call remote = *call;
    bool fits = true;
    remote.argv = argv;
    remote.argc = 0;
    for (size_t i = 0; i < call->argc; i++) {
        if (!i || !subscribing_is_local(subject, call->argv[i])) argv[remote.argc++] = call->argv[i];
        fits &= call->argv[i].len <= MESSAGE_NAME_BYTES_MAX;
    }
    if (!fits)
        resp_error(call->out, "ERR on a leaf, the name of a channel or pattern may take at most 64 KB");
    else if (remote.argc == 1)
        gate_run(call);
    else if (upstream_stage(call->session->host->upstream) == UPSTREAM_ONLINE || routing_has_pending(call->session))
        subscribe(call, &remote);
    else
        call_park(call, &UPSTREAM, call->mono_us + RETRY_US);
    mem_free(argv);
}

bool subscribing_has_batch(const struct session *s) { return s->routing->first->finish == confirm; }
bool subscribing_can_batch(const struct call *call) {
    return call->command->flags & COMMAND_PUBSUB && call->command->flags & COMMAND_SUBSCRIBED;
}
