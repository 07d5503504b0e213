/* A **topic** is a channel or a pattern that has subscribers. Each subscription is in two lists, one of its topic and one of its client,
 * and in a table of its client:
 *
 *     channels.topics -> topic "news" -> subscription <-> subscription
 *                                             |                |
 *                                        client 1, in its table and its list
 *
 * Late messages. A message may still be in a client's outbox when the client unsubscribes. A client that speaks RESP2 would take it for the
 * reply to its next command. So UNSUBSCRIBE sends the client an empty message, a mark. Until the mark arrives, the client drops messages of
 * names that it is not subscribed to. */
#include "net/clients/pubsub.h"

#include <assert.h>

#include "core/locks.h"
#include "core/minmax.h"
#include "core/table.h"
#include "net/clients/pubsub_leaves.h"
#include "net/clients/session.h"
#include "core/glob.h"
#include "net/reply/reply.h"
#include "net/routing/routing.h"

struct topic {
    uint64_t hash;
    struct subscription *first, *last;
    uint64_t count;
    size_t len;
    uint8_t name[];
};

struct subscription {
    struct topic *topic;
    struct session *session;
    uint64_t count;                           /* of the clients that it stands for */
    struct subscription *next, *prev;         /* of the topic */
    struct subscription *next_own, *prev_own; /* of the client; the latest is first */
    int64_t since_us;
    _Atomic uint32_t waiting_bytes;           /* in the outbox; counted only with a filter */
    bool is_refused;                          /* by the filter; guarded by the lock */
};

struct subscriber {
    struct {
        struct table table;
        struct subscription *latest;
    } of[SUBJECTS];
    struct mem_account account;
    size_t bytes; /* of its subscriptions and their topics */
    uint64_t marks; /* that are on their way to the client */
    struct message_filter filter;
    bool is_cut; /* it is being disconnected; guarded by the lock */
};

struct channels {
    struct host *host;
    pthread_mutex_t lock;
    struct table topics[SUBJECTS];
    int64_t subscribed_us; /* since when there are topics; INT64_MAX: there are none */
    struct post_listener listener;
    struct pubsub_observer observer;
    struct mem_account account;
};

static struct bytes name_of(const struct topic *topic) { return bytes_of(topic->name, topic->len); }
static bool is_topic(void *item, const void *name) { return bytes_equal(name_of(item), *(const struct bytes *)name); }
static bool is_subscription(void *item, const void *name) { return is_topic(((struct subscription *)item)->topic, name); }

static uint64_t hash_of(const struct host *h, struct bytes name) { return hash_key(&h->node->seed, name); }

static struct topic *find_topic(struct channels *c, enum subject subject, struct bytes name) {
    struct table *topics = &c->topics[subject];
    return topics->count ? table_find(topics, hash_of(c->host, name), is_topic, &name) : NULL;
}

static struct subscription *find_own(const struct session *s, enum subject subject, struct bytes name) {
    return s->subscriber ? table_find(&s->subscriber->of[subject].table, hash_of(s->host, name), is_subscription, &name) : NULL;
}

/* ---------------------------------------------------------------- messages */

static struct message *message_of(const char *kind, const struct bytes *parts, size_t count, size_t *len) {
    struct buf text = {0};
    buf_reserve(&text, parts[0].len + parts[count - 1].len + 96); /* so that it seldom grows */
    resp_array(&text, count + 1);
    resp_bulk(&text, bytes_str(kind));
    for (size_t i = 0; i < count; i++) resp_bulk(&text, parts[i]);
    struct message *m = message_new(buf_bytes(&text));
    *len = text.len;
    buf_fini(&text);
    return m;
}

static bool hears(const struct subscriber *of, const struct keyspace_event *event) {
    return !of->is_cut && (!event || (of->filter.wants ? of->filter.wants(of->filter.arg, event) : event->is_chosen));
}

static const char *const KINDS[SUBJECTS] = {"message", "pmessage", "smessage"};

/* Ends a subscription that has a filter. */
static bool refuse(struct subscription *one, enum subject subject) {
    size_t len;
    if (one->is_refused) return false;
    struct message *last = message_of(KINDS[subject], (struct bytes[]){name_of(one->topic)}, 1, &len);
    outbox_send(one->session->outbox, last);
    message_drop(last);
    return one->is_refused = true;
}

static bool admits(struct subscription *one, enum subject subject, size_t len) {
    const struct message_filter *filter = &one->session->subscriber->filter;
    if (!filter->admits) return true;
    if (one->is_refused) return false;
    if (filter->admits(filter->arg, len, one->waiting_bytes)) {
        one->waiting_bytes += (uint32_t)len;
        return true;
    }
    refuse(one, subject);
    return false;
}

/* `event` is NULL for a message of PUBLISH. */
static uint64_t send_all(const struct topic *topic, enum subject subject, const struct post *post, const struct keyspace_event *event) {
    const struct bytes parts[] = {name_of(topic), post->channel, post->text};
    const char *kind = KINDS[subject];
    size_t len;
    struct message *m = subject == SUBJECT_PATTERN ? message_of(kind, parts, 3, &len) : message_of(kind, parts + 1, 2, &len);
    message_count(m, &topic->first->session->host->quota.bytes);
    for (struct subscription *one = topic->first; one; one = one->next)
        if (hears(one->session->subscriber, event) && admits(one, subject, len)) outbox_send(one->session->outbox, m);
    message_drop(m);
    return topic->count;
}

static uint64_t tell(struct channels *c, const struct post *post, const struct keyspace_event *event) {
    size_t at = 0;
    uint64_t count = 0;
    enum subject subject = post->sharded ? SUBJECT_SHARD_CHANNEL : SUBJECT_CHANNEL;
    pthread_mutex_lock(&c->lock);
    struct topic *topic = find_topic(c, subject, post->channel);
    if (topic) count += send_all(topic, subject, post, event);
    while (!post->sharded && (topic = table_next(&c->topics[SUBJECT_PATTERN], &at)))
        if (glob_match(name_of(topic), post->channel, false)) count += send_all(topic, SUBJECT_PATTERN, post, event);
    pthread_mutex_unlock(&c->lock);
    return count;
}

uint64_t pubsub_tell(struct channels *c, const struct post *post) { return tell(c, post, NULL); }
void pubsub_tell_event(struct channels *c, const struct post *post, const struct keyspace_event *event) { tell(c, post, event); }

void pubsub_tell_topic(struct channels *c, enum subject subject, struct bytes name, const struct post *post) {
    pthread_mutex_lock(&c->lock);
    const struct topic *topic = find_topic(c, subject, name);
    if (topic) send_all(topic, subject, post, NULL);
    pthread_mutex_unlock(&c->lock);
}

static void on_posted(void *channels, const struct post *post) { pubsub_tell(channels, post); }
static uint64_t subscribers_of(void *channels, bool sharded, struct bytes channel) {
    return pubsub_subscribers(channels, sharded ? SUBJECT_SHARD_CHANNEL : SUBJECT_CHANNEL, channel);
}

enum status pubsub_publish(struct host *h, const struct post *post, struct session *by, bool is_nested, uint64_t *receivers) {
    if (post->channel.len + post->text.len > GOSSIP_POST_BYTES_MAX) return STATUS_ERR_TOO_LARGE;
    routing_post(h, post, by, is_nested);
    *receivers = pubsub_tell(h->channels, post);
    return STATUS_OK;
}

/* ------------------------------------------------------------ subscriptions */

static struct topic *find_or_add(struct channels *c, enum subject subject, struct bytes name) {
    struct topic *topic = find_topic(c, subject, name);
    if (topic) return topic;
    topic = mem_alloc(sizeof *topic + name.len);
    *topic = (struct topic){.hash = hash_of(c->host, name), .len = name.len};
    if (name.len) memcpy(topic->name, name.data, name.len);
    table_insert(&c->topics[subject], topic->hash, topic, &c->account);
    return topic;
}

static size_t bytes_for(const struct topic *topic) { return mem_held(sizeof(struct subscription)) + mem_held(sizeof *topic + topic->len); }
size_t pubsub_bytes(const struct session *s) { return s->subscriber->bytes + 2 * s->subscriber->account.held; }

static bool tell_observer(const struct channels *c, enum subject subject, const struct topic *topic) {
    return !c->observer.counted || c->observer.counted(c->observer.arg, subject, name_of(topic), topic->count);
}

static bool cut(struct session *s) {
    if (s->subscriber->is_cut) return false;
    s->subscriber->is_cut = true;
    if (s->host->ports.kill) s->host->ports.kill(s->host->ports.arg, s->id);
    return true;
}

bool pubsub_subscribe(struct session *s, enum subject subject, struct bytes name) {
    struct channels *c = s->host->channels;
    if (find_own(s, subject, name)) return false;
    if (!s->subscriber) s->subscriber = mem_zero(1, sizeof *s->subscriber);
    struct subscription *one = mem_alloc(sizeof *one), **latest = &s->subscriber->of[subject].latest;
    int64_t now_us = node_now(s->host->node).mono_us;
    pthread_mutex_lock(&c->lock);
    struct topic *topic = find_or_add(c, subject, name);
    *one = (struct subscription){.topic = topic, .session = s, .count = 1, .prev = topic->last, .next_own = *latest, .since_us = now_us};
    c->subscribed_us = min_i64(c->subscribed_us, now_us);
    *(topic->last ? &topic->last->next : &topic->first) = one;
    topic->last = one;
    topic->count++;
    if (!tell_observer(c, subject, topic)) cut(s);
    pthread_mutex_unlock(&c->lock);
    if (*latest) (*latest)->prev_own = one;
    *latest = one;
    s->subscriber->bytes += bytes_for(topic);
    table_insert(&s->subscriber->of[subject].table, topic->hash, one, &s->subscriber->account);
    atomic_fetch_add(&s->shown.subscribed[subject], 1);
    return true;
}

/* Takes the subscription out of its topic, which is freed if no other client has subscribed to it. */
static void leave_topic(struct channels *c, enum subject subject, struct subscription *one) {
    struct topic *topic = one->topic;
    pthread_mutex_lock(&c->lock);
    *(one->prev ? &one->prev->next : &topic->first) = one->next;
    *(one->next ? &one->next->prev : &topic->last) = one->prev;
    topic->count -= one->count;
    tell_observer(c, subject, topic);
    if (!topic->count) {
        table_remove(&c->topics[subject], topic->hash, topic, &c->account);
        mem_free(topic);
    }
    if (!c->topics[SUBJECT_CHANNEL].count && !c->topics[SUBJECT_PATTERN].count && !c->topics[SUBJECT_SHARD_CHANNEL].count)
        c->subscribed_us = INT64_MAX;
    pthread_mutex_unlock(&c->lock);
}

static void drop(struct session *s, enum subject subject, struct subscription *one) {
    struct subscriber *of = s->subscriber;
    of->bytes -= bytes_for(one->topic);
    table_remove(&of->of[subject].table, one->topic->hash, one, &of->account);
    *(one->prev_own ? &one->prev_own->next_own : &of->of[subject].latest) = one->next_own;
    if (one->next_own) one->next_own->prev_own = one->prev_own;
    leave_topic(s->host->channels, subject, one);
    atomic_fetch_sub(&s->shown.subscribed[subject], 1);
    mem_free(one);
}

static void send_mark(struct session *s) {
    struct message *m = message_new((struct bytes){0});
    s->subscriber->marks += outbox_send(s->outbox, m);
    message_drop(m);
}

bool pubsub_unsubscribe(struct session *s, enum subject subject, struct bytes name) {
    struct subscription *one = find_own(s, subject, name);
    if (!one) return false;
    drop(s, subject, one);
    send_mark(s);
    return true;
}

static void drop_all(struct session *s) {
    for (enum subject subject = 0; subject < SUBJECTS; subject++)
        while (s->subscriber->of[subject].latest) drop(s, subject, s->subscriber->of[subject].latest);
}

void pubsub_leave(struct session *s) {
    if (!pubsub_is_subscribed(s)) return;
    drop_all(s);
    send_mark(s);
}

void pubsub_free(struct session *s) {
    if (!s->subscriber) return;
    drop_all(s);
    for (enum subject subject = 0; subject < SUBJECTS; subject++) table_fini(&s->subscriber->of[subject].table, &s->subscriber->account);
    mem_free(s->subscriber);
    s->subscriber = NULL;
}

struct bytes pubsub_latest(const struct session *s, enum subject subject) {
    const struct subscription *one = s->subscriber ? s->subscriber->of[subject].latest : NULL;
    return one ? name_of(one->topic) : (struct bytes){0};
}

bool pubsub_is_subscribed(const struct session *s) {
    for (enum subject subject = 0; subject < SUBJECTS; subject++)
        if (atomic_load_explicit(&s->shown.subscribed[subject], memory_order_relaxed)) return true;
    return false;
}

/* Reads the second part of a message, the name that the client subscribed to: "*3 $7 message $4 news ..." */
static struct bytes name_in(struct bytes message) {
    const uint8_t *at = message.data, *end = at + message.len;
    for (int lines = 0; lines < 3; lines++) at = (const uint8_t *)memchr(at, '\n', (size_t)(end - at)) + 1;
    size_t len = 0;
    assert(*at == '$');
    for (at++; *at != '\r'; at++) len = len * 10 + (size_t)(*at - '0');
    assert(len <= (size_t)(end - at));
    return bytes_of(at + 2, len);
}

bool pubsub_accepts(struct session *s, struct bytes message) {
    if (!s->subscriber || !s->subscriber->marks) return true;
    if (!message.len) {
        s->subscriber->marks--;
        return false;
    }
    if (message.data[0] != '*') return true;
    uint8_t kind = message.data[strlen("*3\r\n$7\r\n")]; /* of "message", "pmessage" or "smessage" */
    enum subject subject = kind == 'p' ? SUBJECT_PATTERN : kind == 's' ? SUBJECT_SHARD_CHANNEL : SUBJECT_CHANNEL;
    return find_own(s, subject, name_in(message)) != NULL;
}

/* ----------------------------------------------------------- lost messages */

static int64_t subscribed_us(void *channels) {
    struct channels *c = channels;
    pthread_mutex_lock(&c->lock);
    int64_t since_us = c->subscribed_us;
    pthread_mutex_unlock(&c->lock);
    return since_us;
}

/* Disconnects the clients that had subscribed at `at_us`. A leaf does that for its own. */
static uint64_t cut_topic(struct topic *topic, enum subject subject, int64_t at_us) {
    uint64_t count = 0;
    for (struct subscription *one = topic ? topic->first : NULL; one; one = one->next)
        if (one->since_us <= at_us && (one->session->subscriber->filter.admits ? refuse(one, subject) : cut(one->session))) count += one->count;
    return count;
}

static uint64_t on_lost(void *channels, const struct post *where, int64_t at_us) {
    struct channels *c = channels;
    uint64_t count = 0;
    pthread_mutex_lock(&c->lock);
    for (enum subject subject = 0; subject < SUBJECTS; subject++) {
        size_t at = 0;
        if (where && where->sharded != (subject == SUBJECT_SHARD_CHANNEL)) continue;
        if (where && subject != SUBJECT_PATTERN) count += cut_topic(find_topic(c, subject, where->channel), subject, at_us);
        else for (struct topic *topic; (topic = table_next(&c->topics[subject], &at));)
            if (!where || glob_match(name_of(topic), where->channel, false)) count += cut_topic(topic, subject, at_us);
    }
    pthread_mutex_unlock(&c->lock);
    atomic_fetch_add(&c->host->pubsub_messages_dropped, count > 0);
    atomic_fetch_add(&c->host->pubsub_subscribers_closed, count);
    return count;
}

/* ------------------------------------------------------------------ leaves */

void pubsub_observe(struct channels *c, struct pubsub_observer observer) {
    pthread_mutex_lock(&c->lock);
    c->observer = observer;
    pthread_mutex_unlock(&c->lock);
}

uint64_t pubsub_disconnect(struct channels *c, enum subject subject, struct bytes name) {
    pthread_mutex_lock(&c->lock);
    uint64_t count = cut_topic(find_topic(c, subject, name), subject, INT64_MAX);
    pthread_mutex_unlock(&c->lock);
    return count;
}

uint64_t pubsub_disconnect_all(struct channels *c, bool (*is_spared)(enum subject subject, struct bytes name)) {
    uint64_t count = 0;
    pthread_mutex_lock(&c->lock);
    for (enum subject subject = 0; subject < SUBJECTS; subject++) {
        size_t at = 0;
        for (struct topic *topic; (topic = table_next(&c->topics[subject], &at));)
            if (!is_spared(subject, name_of(topic))) count += cut_topic(topic, subject, INT64_MAX);
    }
    pthread_mutex_unlock(&c->lock);
    return count;
}

void pubsub_subscribe_for(struct session *s, enum subject subject, struct bytes name, uint64_t count) {
    (count ? pubsub_subscribe : pubsub_unsubscribe)(s, subject, name);
    struct subscription *one = find_own(s, subject, name);
    if (!one) return;
    pthread_mutex_lock(&s->host->channels->lock);
    one->topic->count += count - one->count;
    one->count = count;
    pthread_mutex_unlock(&s->host->channels->lock);
}

void pubsub_filter(struct session *s, struct message_filter filter) {
    assert(!s->subscriber);
    s->subscriber = mem_zero(1, sizeof *s->subscriber);
    s->subscriber->filter = filter;
}

/* The message may be of an earlier subscription to that name. */
void pubsub_taken(struct session *s, enum subject subject, struct bytes name, size_t len) {
    struct subscription *one = find_own(s, subject, name);
    if (one) one->waiting_bytes -= (uint32_t)min_u64(len, one->waiting_bytes);
}

/* --------------------------------------------------------------- questions */

void pubsub_each(struct channels *c, enum subject subject, void (*visit)(void *arg, struct bytes name), void *arg) {
    size_t at = 0;
    pthread_mutex_lock(&c->lock);
    for (struct topic *topic; (topic = table_next(&c->topics[subject], &at));) visit(arg, name_of(topic));
    pthread_mutex_unlock(&c->lock);
}

void pubsub_review(struct channels *c, void (*visit)(void *arg, struct session *s, enum subject subject, struct bytes name), void *arg) {
    pthread_mutex_lock(&c->lock);
    for (enum subject subject = 0; subject < SUBJECTS; subject++) {
        size_t at = 0;
        for (struct topic *topic; (topic = table_next(&c->topics[subject], &at));)
            for (struct subscription *one = topic->first; one; one = one->next) visit(arg, one->session, subject, name_of(topic));
    }
    pthread_mutex_unlock(&c->lock);
}

uint64_t pubsub_subscribers(struct channels *c, enum subject subject, struct bytes name) {
    pthread_mutex_lock(&c->lock);
    const struct topic *topic = find_topic(c, subject, name);
    uint64_t count = topic ? topic->count : 0;
    pthread_mutex_unlock(&c->lock);
    return count;
}

uint64_t pubsub_names(struct channels *c, enum subject subject) {
    pthread_mutex_lock(&c->lock);
    uint64_t count = c->topics[subject].count;
    pthread_mutex_unlock(&c->lock);
    return count;
}

struct channels *channels_new(struct host *host) {
    struct channels *c = mem_zero(1, sizeof *c);
    c->host = host;
    lock_init(&c->lock, LOCK_PUBSUB);
    c->subscribed_us = INT64_MAX;
    c->listener = (struct post_listener){on_posted, subscribers_of, subscribed_us, on_lost, c};
    node_hear_posts(host->node, &c->listener);
    return c;
}

void channels_free(struct channels *c) {
    node_hear_posts(c->host->node, NULL);
    for (enum subject subject = 0; subject < SUBJECTS; subject++) {
        assert(!c->topics[subject].count);
        table_fini(&c->topics[subject], &c->account);
    }
    pthread_mutex_destroy(&c->lock);
    mem_free(c);
}
