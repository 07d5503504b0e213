/* Commands of pub/sub: SUBSCRIBE, PUBLISH, PUBSUB and their kin (clients/pubsub.h). */
#include "gossip/services/trips.h"
#include "net/clients/pubsub.h"

#include "net/clients/session.h"
#include "net/engine/command.h"
#include "core/glob.h"
#include "net/routing/serving/node_session.h"

/* How many subscriptions the client has. Channels and patterns count together, shard channels alone. */
static int64_t count_of(const struct session *s, enum subject subject) {
    if (subject == SUBJECT_SHARD_CHANNEL) return (int64_t)atomic_load(&s->shown.subscribed[subject]);
    return (int64_t)(atomic_load(&s->shown.subscribed[SUBJECT_CHANNEL]) + atomic_load(&s->shown.subscribed[SUBJECT_PATTERN]));
}

/* Each name has a reply of its own, which is a push message in RESP3. */
static void confirm(struct call *call, enum subject subject, const struct bytes *name) {
    resp_push(call->out, 3);
    resp_bulk(call->out, bytes_str(call->command->name));
    if (name) resp_bulk(call->out, *name);
    else resp_null(call->out);
    resp_integer(call->out, count_of(call->session, subject));
}

static void subscribe(struct call *call, enum subject subject) {
    if (subject == SUBJECT_SHARD_CHANNEL && call->in_transaction) {
        resp_error(call->out, "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
        return;
    }
    if (call->session->for_leaf) { /* the leaf asks only whether the gate admits it */
        resp_status(call->out, "OK");
        return;
    }
    for (size_t i = 1; i < call->argc; i++) {
        pubsub_subscribe(call->session, subject, call->argv[i]);
        /* The user may have changed since the gate, too early to see this subscription. */
        if (!user_may_listen(login_user(call->session), call->argv[i], subject == SUBJECT_PATTERN)) call->session->closing = true;
        confirm(call, subject, &call->argv[i]);
    }
}

static void leave_all(struct call *call, enum subject subject) {
    struct session *s = call->session;
    if (!atomic_load(&s->shown.subscribed[subject])) confirm(call, subject, NULL);
    while (atomic_load(&s->shown.subscribed[subject])) {
        struct buf name = {0};
        buf_put_bytes(&name, pubsub_latest(s, subject));
        struct bytes copy = buf_bytes(&name);
        pubsub_unsubscribe(s, subject, copy);
        confirm(call, subject, &copy);
        buf_fini(&name);
    }
}

static void unsubscribe(struct call *call, enum subject subject) {
    if (call->argc == 1) leave_all(call, subject);
    for (size_t i = 1; i < call->argc; i++) {
        pubsub_unsubscribe(call->session, subject, call->argv[i]);
        confirm(call, subject, &call->argv[i]);
    }
}

static void cmd_subscribe(struct call *call) { subscribe(call, SUBJECT_CHANNEL); }
static void cmd_psubscribe(struct call *call) { subscribe(call, SUBJECT_PATTERN); }
static void cmd_ssubscribe(struct call *call) { subscribe(call, SUBJECT_SHARD_CHANNEL); }
static void cmd_unsubscribe(struct call *call) { unsubscribe(call, SUBJECT_CHANNEL); }
static void cmd_punsubscribe(struct call *call) { unsubscribe(call, SUBJECT_PATTERN); }
static void cmd_sunsubscribe(struct call *call) { unsubscribe(call, SUBJECT_SHARD_CHANNEL); }

#define HELD_BYTES_MAX (16U << 20)

/* A message of a script or transaction on decided keys must not be heard before its writes are committed. So it goes back with the reply.
 * That of a request from another group does too, since only the client's node knows the client's earlier writes. */
static enum status hold_post(const struct session *s, const struct post *post, uint64_t *receivers) {
    if (post->channel.len + post->text.len > GOSSIP_POST_BYTES_MAX) return STATUS_ERR_TOO_LARGE;
    if (!s->host->front && session_remote(s)->posts.len >= HELD_BYTES_MAX) return STATUS_ERR_LIMIT;
    remote_note_message(s);
    post_pack(&session_remote(s)->posts, post);
    *receivers = pubsub_subscribers(host_front(s->host)->channels, post->sharded ? SUBJECT_SHARD_CHANNEL : SUBJECT_CHANNEL, post->channel);
    return STATUS_OK;
}

static void publish(struct call *call, bool to_shard) {
    struct session *s = call->session;
    struct post post = {to_shard, call->argv[1], call->argv[2]};
    uint64_t receivers;
    bool is_nested = call->in_script || call->in_transaction;
    enum status status = session_remote(s) ? hold_post(s, &post, &receivers) : pubsub_publish(s->host, &post, s, is_nested, &receivers);
    if (status == STATUS_OK)
        resp_integer(call->out, (int64_t)receivers);
    else if (status == STATUS_ERR_LIMIT)
        resp_error(call->out, "ERR a forwarded transaction or script may publish at most 16 MB: publish the rest in another one");
    else
        resp_error(call->out, "ERR channel and message are longer than 4 MB, which is the most that nodes send to each other");
}
static void cmd_publish(struct call *call) { publish(call, false); }
static void cmd_spublish(struct call *call) { publish(call, true); }

/* ------------------------------------------------------------------ PUBSUB */

struct listing {
    const struct bytes *pattern; /* NULL: all */
    struct buf names;
    size_t count;
};

static void add_name(void *arg, struct bytes name) {
    struct listing *l = arg;
    if (l->pattern && !glob_match(*l->pattern, name, false)) return;
    resp_bulk(&l->names, name);
    l->count++;
}

static void list_channels(struct call *call, enum subject subject) {
    struct listing l = {.pattern = call->argc == 3 ? &call->argv[2] : NULL};
    if (call->argc > 3) {
        reply_subcommand_or_arity(call);
        return;
    }
    pubsub_each(call->session->host->channels, subject, add_name, &l);
    resp_array(call->out, l.count);
    buf_pour(&l.names, call->out);
}

static void pubsub_channels(struct call *call) { list_channels(call, SUBJECT_CHANNEL); }
static void pubsub_shardchannels(struct call *call) { list_channels(call, SUBJECT_SHARD_CHANNEL); }

#define COUNT_US 500000 /* other nodes have so long to answer, and two round trips */

/* `elsewhere` has the subscribers on other nodes, or is NULL. */
static void put_counts(struct call *call, enum subject subject, const uint64_t *elsewhere) {
    resp_array(call->out, 2 * (call->argc - 2));
    for (size_t i = 2; i < call->argc; i++) {
        uint64_t here = pubsub_subscribers(call->session->host->channels, subject, call->argv[i]);
        resp_bulk(call->out, call->argv[i]);
        resp_integer(call->out, (int64_t)(here + (elsewhere ? elsewhere[i - 2] : 0)));
    }
}

/* A node's own gossip counts in its group, and the mesh in the others. */
struct censuses {
    struct census *group, *mesh; /* `mesh` is NULL without groups */
};

static void end_censuses(struct session *s, void *state) {
    const struct censuses *c = state;
    gossip_census_free(s->host->node->gossip, c->group);
    if (c->mesh) gossip_census_free(node_wide(s->host->node), c->mesh);
}

static const struct wait_reason CENSUS = {.name = "census", .state_bytes = sizeof(struct censuses), .in_handler = true, .cancel = end_censuses};

static bool begin_censuses(const struct call *call, bool sharded, struct censuses *c) {
    const struct node *node = call->node;
    if (gossip_census(node->gossip, sharded, call->argv + 2, call->argc - 2, &c->group) != STATUS_OK) return false;
    if (node->mesh && gossip_census(node->mesh->gossip, sharded, call->argv + 2, call->argc - 2, &c->mesh) != STATUS_OK) c->mesh = NULL;
    return true;
}

/* `counts` has room for two rows, and gets their sum in the first. */
static bool censuses_ended(const struct call *call, const struct censuses *c, uint64_t *counts) {
    size_t row = call->argc - 2;
    bool ended = gossip_census_ended(call->node->gossip, c->group, counts);
    if (c->mesh && !gossip_census_ended(node_wide(call->node), c->mesh, counts + row)) ended = false;
    for (size_t i = 0; i < row; i++) counts[i] += counts[row + i];
    return ended;
}

/* Asks the other nodes, and waits for their answers. */
static void count_everywhere(struct call *call, enum subject subject) {
    struct session *s = call->session;
    int64_t deadline_us = s->wait.begun ? s->wait.deadline_us : call->mono_us + COUNT_US + 2 * gossip_trip_us(node_wide(call->node));
    struct censuses *kept = wait_state(s, &CENSUS), c = kept ? *kept : (struct censuses){0};
    if (!kept && !begin_censuses(call, subject == SUBJECT_SHARD_CHANNEL, &c)) {
        resp_error(call->out, "ERR the names of the channels are longer than 1 MB, which is the most that nodes ask each other for");
        return;
    }
    uint64_t *elsewhere = mem_zero(2 * (call->argc - 2), sizeof *elsewhere);
    if (censuses_ended(call, &c, elsewhere) || call->mono_us >= deadline_us) {
        if (!kept) end_censuses(s, &c);
        put_counts(call, subject, elsewhere);
    } else {
        *(struct censuses *)call_park(call, &CENSUS, deadline_us) = c;
    }
    mem_free(elsewhere);
}

/* A transaction or a script does not wait, so it counts the subscribers on this node. */
static void count_subscribers(struct call *call, enum subject subject) {
    if (call->in_transaction || call->argc == 2) put_counts(call, subject, NULL);
    else count_everywhere(call, subject);
}

static void pubsub_numsub(struct call *call) { count_subscribers(call, SUBJECT_CHANNEL); }
static void pubsub_shardnumsub(struct call *call) { count_subscribers(call, SUBJECT_SHARD_CHANNEL); }
static void pubsub_numpat(struct call *call) {
    resp_integer(call->out, (int64_t)pubsub_names(call->session->host->channels, SUBJECT_PATTERN));
}

#define PUBSUB (COMMAND_PUBSUB | COMMAND_CLIENT | COMMAND_LOADING)
#define SUBSCRIBE (PUBSUB | COMMAND_SUBSCRIBED | COMMAND_NO_SCRIPT)

static const struct command rows[] = {
    {"subscribe", cmd_subscribe, -2, SUBSCRIBE | COMMAND_HEARS, NO_KEYS, "stale", "channel [channel ...]", "2.0.0", "O(N) for N channels",
     "Get the messages that are published on channels, on any node"},
    {"unsubscribe", cmd_unsubscribe, -1, SUBSCRIBE, NO_KEYS, "stale", "[channel [channel ...]]", "2.0.0", "O(N) for N channels",
     "Get no more messages of these channels, or of all"},
    {"psubscribe", cmd_psubscribe, -2, SUBSCRIBE | COMMAND_HEARS_PATTERNS, NO_KEYS, "stale", "pattern [pattern ...]", "2.0.0", "O(N) for N patterns",
     "Get the messages of all channels that match patterns"},
    {"punsubscribe", cmd_punsubscribe, -1, SUBSCRIBE, NO_KEYS, "stale", "[pattern [pattern ...]]", "2.0.0", "O(N) for N patterns",
     "Get no more messages for these patterns, or for all"},
    {"ssubscribe", cmd_ssubscribe, -2, SUBSCRIBE | COMMAND_HEARS, USES("not_key 1:-1,1,0"), "stale", "shardchannel [shardchannel ...]", "7.0.0",
     "O(N) for N channels", "Get the messages that are published with SPUBLISH"},
    {"sunsubscribe", cmd_sunsubscribe, -1, SUBSCRIBE, USES("not_key 1:-1,1,0"), "stale", "[shardchannel [shardchannel ...]]", "7.0.0",
     "O(N) for N channels", "Get no more messages of these shard channels, or of all"},
    {"publish", cmd_publish, 3, PUBSUB | COMMAND_PUBLISHES, NO_KEYS, "stale fast", "channel message", "2.0.0",
     "O(N+M) for N subscribers on this node and M patterns", "Send a message to the subscribers on all nodes, and count those on this one"},
    {"spublish", cmd_spublish, 3, PUBSUB | COMMAND_PUBLISHES, USES("not_key 1"), "stale fast", "shardchannel message", "7.0.0",
     "O(N) for N subscribers on this node", "Do the same for the subscribers of SSUBSCRIBE"},
    {"pubsub", NULL, -2, PUBSUB | COMMAND_FAMILY, NO_KEYS, "", "", "2.8.0", "Depends on subcommand.", "Describe the subscriptions"},
    {"pubsub|channels", pubsub_channels, -2, PUBSUB, NO_KEYS, "stale", "[pattern]", "2.8.0", "O(N) for N channels",
     "List the channels that have subscribers on this node", .on_leaf = ON_LEAF_UPSTREAM},
    {"pubsub|numpat", pubsub_numpat, 2, PUBSUB, NO_KEYS, "stale", "", "2.8.0", "O(1)", "Count the patterns that clients of this node have subscribed to",
     .on_leaf = ON_LEAF_UPSTREAM},
    {"pubsub|numsub", pubsub_numsub, -2, PUBSUB, NO_KEYS, "stale", "[channel [channel ...]]", "2.8.0", "O(N) for N channels",
     "Count the subscribers of channels on all nodes", .on_leaf = ON_LEAF_UPSTREAM},
    {"pubsub|shardchannels", pubsub_shardchannels, -2, PUBSUB, NO_KEYS, "stale", "[pattern]", "7.0.0", "O(N) for N channels",
     "List the shard channels that have subscribers on this node", .on_leaf = ON_LEAF_UPSTREAM},
    {"pubsub|shardnumsub", pubsub_shardnumsub, -2, PUBSUB, NO_KEYS, "stale", "[shardchannel [shardchannel ...]]", "7.0.0", "O(N) for N channels",
     "Count the subscribers of shard channels on all nodes", .on_leaf = ON_LEAF_UPSTREAM},
    COMMAND_HELP("pubsub", "stale"),
};
COMMAND_TABLE(pubsub_commands, "pubsub", rows);
