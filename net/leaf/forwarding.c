/* A client has a session on the member from its first batch on. The session knows the client's watches, and its writes for WAIT. One that
 * knows neither is ended after a while, and the one that was idle longest makes room if there are too many. */
#include "net/leaf/forwarding.h"

#include "core/locks.h"
#include "net/clients/tracking.h"
#include "net/engine/renames.h"
#include "net/leaf/blocking.h"
#include "net/leaf/copies/copies.h"
#include "net/leaf/wire/commands.h"

#define SHORT_BYTES 1024U /* such a batch does not wait for longer ones */
#define WINDOW_SHARE 16U  /* of maxmemory-clients, for the unread replies of one client */
#define KEPT_BYTES (64U << 10)
#define IDLE_US 10000000
#define SENDS_MAX 3 /* of a read, which may itself end the connections */

#define X(...) METRIC_ROW(struct forwarding_counts, __VA_ARGS__)
const struct metric_table forwarding_metrics = METRIC_TABLE("", FORWARDING_COUNTS(X));
#undef X

struct forwarding {
    struct host *host;
    pthread_mutex_t lock;
    uint64_t connection; /* 0: the leaf is not online */
    int64_t lost_us;     /* when the last one ended; 0: none has */
    struct table sessions;
    struct mem_account account;
    uint64_t numbers;
    struct fifo waiting, sent, idle, idle_with_state; /* clients */
    struct fifo blocked;                              /* clients whose blocking command waits while the leaf is offline */
    struct commands_budget budget;                    /* 0 until the member has told it */
    size_t flight_bytes, ended_bytes;
    struct buf frame;
    struct forwarding_counts counts;
};

struct client {
    struct sender sender; /* must be first. Its number is that of the session; 0: there is none */
    struct forwarding *all;
    struct leaf_batch batch;
    struct fifo *in; /* by sender.queued; may be NULL */
    struct user *user;
    struct buf rules; /* of `user` */
    unsigned flags, sends;
    uint32_t writer;
    enum leaf_lane lane; /* of its last batch, which later items must not overtake */
    size_t bytes, cost;  /* of the batch */
    size_t flight_bytes; /* its part of those of all clients */
    int64_t idle_us, vouched_us, blocked_until_us;
    bool has_sent_rules, has_tracked, has_state;
    bool is_recalled;                  /* see `recall` */
    bool has_written, has_lost_writes; /* in this session; in an earlier one */
    bool awaits_wait;                  /* no WAIT has confirmed its last writes, or told of their loss */
};

static struct forwarding *forwarding_of(const struct host *h) { return upstream_state(h->upstream, LEAF_COMMANDS); }
static struct client *client_of(struct sender *sender) { return (struct client *)sender; }
static struct client *first_of(const struct fifo *list) { return list->first ? list->first->item : NULL; }
static bool has_number(void *client, const void *number) { return ((struct client *)client)->sender.number == *(const uint64_t *)number; }
static void wake(const struct client *c) { worker_add_ready(c->sender.worker, c->sender.session); }

/* A batch that blocks, or whose client does not read, may stay for ever. So no other one waits for it. */
static void count_flight(struct client *c) {
    const struct forwarded *e = c->sender.open;
    bool counts = c->in == &c->all->sent && c->bytes > SHORT_BYTES && e && !e->blocks && !e->is_paused;
    c->all->flight_bytes -= c->flight_bytes;
    c->flight_bytes = counts ? c->cost : 0;
    c->all->flight_bytes += c->flight_bytes;
}

static void move(struct client *c, struct fifo *to) {
    if (c->in) fifo_remove(c->in, &c->sender.queued);
    c->in = to;
    if (to) fifo_add(to, &c->sender.queued, c);
    count_flight(c);
}

static bool send_frame(struct forwarding *f, enum leaf_lane lane) {
    bool is_sent = f->connection && upstream_send(f->host->upstream, f->connection, LEAF_COMMANDS, lane, buf_bytes(&f->frame));
    buf_empty(&f->frame, KEPT_BYTES);
    return is_sent;
}

/* ----------------------------------------------------------------- sessions */

/* The batch of a client that has left may still wait in the connection, so it counts until ENDED. */
static void end_session(struct client *c) {
    struct forwarding *f = c->all;
    size_t unanswered = c->in == &f->sent ? c->cost : 0;
    move(c, NULL);
    if (!c->sender.number) return;
    commands_pack_item(&f->frame, COMMANDS_END, c->sender.number);
    pack_number(&f->frame, unanswered);
    if (send_frame(f, c->lane)) f->ended_bytes += unanswered;
    table_remove(&f->sessions, remote_hash(c->sender.number), c, &f->account);
    c->sender.number = 0;
    c->has_lost_writes |= c->has_written;
    if (c->has_tracked) tracking_pass_on(c->sender.session, bytes_str(TRACKING_ALL_CHANGED));
    c->has_written = c->has_sent_rules = c->has_tracked = false;
}

static bool open_session(struct client *c) {
    struct forwarding *f = c->all;
    if (f->sessions.count == LEAF_CLIENTS_MAX) {
        struct client *oldest = first_of(f->idle.first ? &f->idle : &f->idle_with_state);
        if (!oldest) return false;
        end_session(oldest);
    }
    c->sender.number = ++f->numbers;
    table_insert(&f->sessions, remote_hash(c->sender.number), c, &f->account);
    return true;
}

/* ----------------------------------------------------------------- requests */

/* The client owns the request from now on. */
static void end_request(struct client *c, enum forwarded_state state) {
    struct forwarded *e = c->sender.open;
    c->sender.open = e->later;
    c->has_tracked |= e->tracks && state == FORWARDED_REPLIED;
    if (e->later && e->is_paused) e->later->is_paused = true;
    c->all->counts.leaf_commands_unknown += state == FORWARDED_UNKNOWN;
    atomic_store_explicit(&e->state, state, memory_order_release);
    count_flight(c);
    if (c->sender.open) return;
    c->lane = LANE_URGENT;
    c->idle_us = node_now(c->all->host->node).mono_us;
    move(c, !c->sender.number ? NULL : c->has_state || c->has_written ? &c->all->idle_with_state : &c->all->idle);
    wake(c);
}

static void give_up(struct client *c, enum forwarded_state first) {
    if (c->sender.open) end_request(c, first);
    while (c->sender.open) end_request(c, FORWARDED_REFUSED);
}

static void refuse(struct client *c, const char *error) {
    while (c->sender.open) {
        c->sender.open->bytes.len = 0;
        resp_error(&c->sender.open->bytes, error);
        end_request(c, FORWARDED_REPLIED);
    }
}

static void measure_batch(struct client *c) {
    c->bytes = c->cost = 0;
    for (const struct forwarded *e = c->sender.open; e; e = e->later) {
        c->bytes += e->bytes.len;
        c->cost += commands_cost(buf_bytes(&e->bytes));
    }
}

/* The member would disconnect the whole leaf for such a request. */
static void refuse_oversized(struct client *c) {
    for (struct forwarded **at = &c->sender.open, *e; (e = *at);) {
        if (commands_cost(buf_bytes(&e->bytes)) <= c->all->budget.request_bytes) {
            at = &e->later;
            continue;
        }
        buf_fini(&e->bytes);
        resp_error(&e->bytes, "ERR the request exceeds the upstream's client-query-buffer-limit, or half of its maxmemory-clients");
        *at = e->later; /* end_request takes the first one */
        e->later = c->sender.open;
        c->sender.open = e;
        end_request(c, FORWARDED_REPLIED);
        wake(c);
    }
    measure_batch(c);
}

static bool has_room(const struct forwarding *f, size_t cost) {
    size_t used = f->flight_bytes + f->ended_bytes;
    return f->budget.request_bytes && (!used || (used <= f->budget.flight_bytes && used + cost <= f->budget.request_bytes));
}

static size_t put_batch(const struct client *c, struct buf *out) {
    size_t count = 0;
    if (!c->has_sent_rules) {
        commands_pack_item(out, COMMANDS_LIMITS, c->sender.number);
        pack_text(out, buf_bytes(&c->rules));
        pack_text(out, renames_of_host(c->all->host));
    }
    commands_pack_item(out, COMMANDS_BATCH, c->sender.number);
    pack_number(out, c->flags | (c->has_lost_writes && c->awaits_wait ? BATCH_LOST_WRITES : 0U));
    if (c->writer) pack_number(out, c->writer);
    pack_number(out, reply_window(c->all->host, WINDOW_SHARE));
    for (const struct forwarded *e = c->sender.open; e; e = e->later) count++;
    pack_number(out, count);
    size_t head_bytes = out->len;
    for (const struct forwarded *e = c->sender.open; e; e = e->later) buf_put_bytes(out, buf_bytes(&e->bytes));
    if (c->bytes > SHORT_BYTES) commands_compress(out, out->len - head_bytes);
    return count;
}

static void send_unblock(const struct client *c, const struct forwarded *e) {
    commands_pack_item(&c->all->frame, COMMANDS_UNBLOCK, c->sender.number);
    pack_number(&c->all->frame, e->number);
    pack_number(&c->all->frame, e->unblock != UNBLOCK_TIMEOUT);
    send_frame(c->all, c->lane);
}

/* A short batch overtakes long ones. Near the limit of sessions, it must not overtake the END that has made room for it. */
static bool try_send(struct client *c) {
    struct forwarding *f = c->all;
    bool is_short = c->bytes <= SHORT_BYTES;
    if (!f->connection || upstream_stage(f->host->upstream) != UPSTREAM_ONLINE || (!is_short && !has_room(f, c->cost))) return false;
    if (!is_short && c->cost > f->budget.request_bytes) refuse_oversized(c);
    if (!c->sender.open) return true;
    if (!c->sender.number && !open_session(c)) {
        refuse(c, "TRYAGAIN too many clients of this leaf wait for the upstream");
        return true;
    }
    size_t count = put_batch(c, &f->frame);
    c->lane = is_short && f->sessions.count < LEAF_CLIENTS_MAX / 2 ? LANE_URGENT : LANE_BULK;
    if (!send_frame(f, c->lane)) return false;
    f->counts.leaf_commands_forwarded += count;
    c->has_sent_rules = true;
    c->is_recalled = false;
    c->sends++;
    move(c, &f->sent);
    for (const struct forwarded *e = c->sender.open; e; e = e->later)
        if (e->unblock) send_unblock(c, e);
    return true;
}

/* The caller frees argv. */
static struct packed_command command_of(const struct forwarded *e) {
    struct unpacker u = {buf_bytes(&e->bytes), false};
    struct packed_command command = {0};
    commands_unpack_head(&u);
    commands_unpack_command(&u, SIZE_MAX, &command);
    return command;
}

/* Refuses a batch, except for a blocking command at its end (blocking.h). */
static void keep_only_blocking(struct client *c) {
    while (c->sender.open->later) end_request(c, FORWARDED_REFUSED);
    struct packed_command last = command_of(c->sender.open);
    int64_t timeout_us = blocking_timeout_us(c->sender.open->command, last.argv, last.argc);
    mem_free(last.argv);
    if (!timeout_us) {
        end_request(c, FORWARDED_REFUSED);
        return;
    }
    int64_t now_us = node_now(c->all->host->node).mono_us;
    c->blocked_until_us = c->sends < SENDS_MAX ? now_us + timeout_us : now_us;
    measure_batch(c);
    move(c, &c->all->blocked);
    wake(c);
}

/* At its timeout the client is disconnected, since a null reply would claim that there are no items. */
static void review_blocked(struct forwarding *f, int64_t now_us) {
    for (const struct fifo_link *link = f->blocked.first; link;) {
        struct client *c = link->item;
        link = link->behind;
        if (c->sender.open->unblock) {
            end_request(c, FORWARDED_REFUSED);
        } else if (c->blocked_until_us <= now_us) {
            c->sender.open->bytes.len = 0;
            c->sender.open->flags |= REPLY_CLOSES;
            end_request(c, FORWARDED_REPLIED);
        } else if (f->connection) {
            move(c, &f->waiting);
        }
    }
}

static void send_waiting(struct forwarding *f) {
    for (bool goes_on = true; goes_on && f->waiting.first;) goes_on = try_send(first_of(&f->waiting));
    while (f->waiting.first && upstream_stage(f->host->upstream) == UPSTREAM_OFFLINE) keep_only_blocking(first_of(&f->waiting));
}

/* Copies what the driver's thread needs of the client's session. */
static void look_at_session(struct client *c) {
    struct session *s = c->sender.session;
    c->flags = (s->resp3 ? BATCH_RESP3 : 0U) | (s->no_touch ? BATCH_NO_TOUCH : 0U);
    c->writer = (uint32_t)tracking_noloop(s);
    c->flags |= c->writer ? BATCH_NOLOOP : 0U;
    c->has_state = s->transaction || tracking_choice(s);
    if (c->user == s->login.user) return;
    user_drop(c->user);
    c->user = user_keep(s->login.user);
    c->rules.len = 0;
    c->has_sent_rules = false;
    if (!rights_have_all(&c->user->root)) user_put(c->user, 1U << USER_RIGHTS, &c->rules);
}

void forwarding_send(struct sender *sender) {
    struct client *c = client_of(sender);
    struct forwarding *f = c->all;
    pthread_mutex_lock(&f->lock);
    look_at_session(c);
    sender->open = sender->unsent;
    sender->unsent = NULL;
    c->sends = 0;
    measure_batch(c);
    move(c, &f->waiting);
    if (c->rules.len > LEAF_RULES_BYTES_MAX || renames_of_host(f->host).len > LEAF_RENAMES_BYTES_MAX)
        refuse(c, "ERR on a leaf, a user's ACL rules may take at most 64 KB, and rename-command 16 KB");
    else if (c->bytes <= SHORT_BYTES)
        try_send(c);
    send_waiting(f);
    pthread_mutex_unlock(&f->lock);
}

void forwarding_unblock(struct forwarded *e, bool with_error) {
    struct client *c = client_of(e->sender);
    pthread_mutex_lock(&c->all->lock);
    e->unblock = with_error ? UNBLOCK_ERROR : UNBLOCK_TIMEOUT;
    if (c->in == &c->all->sent) send_unblock(c, e);
    pthread_mutex_unlock(&c->all->lock);
}

void forwarding_resume(struct forwarded *paused) {
    struct client *c = client_of(paused->sender);
    pthread_mutex_lock(&c->all->lock);
    if (c->sender.open && atomic_exchange(&c->sender.open->is_paused, false)) {
        commands_pack_item(&c->all->frame, COMMANDS_RESUME, c->sender.number);
        send_frame(c->all, LANE_URGENT);
    }
    pthread_mutex_unlock(&c->all->lock);
}

/* ------------------------------------------------------------------ replies */

/* A new session knows nothing of the client's earlier writes, and a new member may lack what the client has seen. */
static void mind_lost_session(struct client *c, struct forwarded *e) {
    bool is_memcached = command_number(e->command) >= command_count(); /* which has no WAIT */
    if (is_memcached || (reply_is_error(buf_bytes(&e->bytes)) && !e->writes)) return;
    if (e->writes) {
        c->has_lost_writes &= c->awaits_wait;
        c->has_written = c->awaits_wait = true;
    } else if (e->command->fan_out == FAN_OUT_WRITES) {
        c->awaits_wait &= !c->has_lost_writes && bytes_equal(buf_bytes(&e->bytes), bytes_str(e->command->lost_reply));
        if (c->has_lost_writes) buf_set(&e->bytes, bytes_str(e->command->lost_reply));
    } else if (e->command->fan_out == FAN_OUT_TOKEN && c->vouched_us < c->all->lost_us) {
        c->vouched_us = c->all->lost_us;
        e->bytes.len = 0;
        resp_error(&e->bytes, "ERR this leaf has lost the upstream that served this connection; from now on, tokens count again");
    }
}

/* The request keeps its own bytes until the last piece, since it may be resent. */
static void take_piece(struct client *c, uint64_t rest, struct bytes piece) {
    struct forwarded *e = c->sender.open;
    struct arriving *a = &e->pieces;
    if (!a->total) a->is_refused = !forwarded_admit_reply(c->all->host, e, a->total = piece.len + rest);
    if (!a->is_refused && (rest || a->bytes.len)) {
        buf_reserve(&a->bytes, piece.len + rest);
        buf_put_bytes(&a->bytes, piece);
    }
    if (rest) return;
    copies_note_reply(host_copies(c->all->host), buf_bytes(&e->bytes), a->total);
    e->bytes.len = 0;
    if (a->is_refused) {
        resp_error(&e->bytes, QUOTA_REFUSAL);
    } else if (a->bytes.len) {
        buf_fini(&e->bytes);
        e->bytes = a->bytes;
    } else {
        buf_put_bytes(&e->bytes, piece);
    }
    bool wakes = e->later && (e->later->blocks || e->is_paused || a->total > RESP_SHORT_BYTES);
    *a = (struct arriving){0};
    mind_lost_session(c, e);
    end_request(c, FORWARDED_REPLIED);
    if (wakes) wake(c);
}

static void take_resolved(struct forwarded *e, struct bytes command) {
    struct unpacker request = {buf_bytes(&e->bytes), false};
    commands_unpack_head(&request);
    e->bytes.len -= request.rest.len;
    buf_put_bytes(&e->bytes, command);
}

static void take_budget(struct forwarding *f, struct unpacker *u) {
    f->budget.request_bytes = unpack_number(u);
    f->budget.flight_bytes = unpack_number(u);
}

static bool answers_recall(const struct client *c, struct bytes piece) {
    const struct forwarded *e = c->sender.open;
    return c->is_recalled && !e->unblock && !e->pieces.total && reply_has_code(piece, "UNBLOCKED");
}

static void take_item(struct forwarding *f, struct unpacker *u) {
    enum reply_item item = (enum reply_item)unpack_at_most(u, REPLY_ITEMS - 1);
    uint64_t number = unpack_number(u), rest = item == COMMANDS_REPLY ? unpack_at_most(u, UINT32_MAX) : 0;
    bool has_text = item == COMMANDS_REPLY || item == COMMANDS_PUSH || item == COMMANDS_SLOW || item == COMMANDS_RESOLVED;
    struct bytes piece = has_text ? unpack_text(u) : (struct bytes){0};
    struct client *c = table_find(&f->sessions, remote_hash(number), has_number, &number);
    if (item == COMMANDS_ENDED) f->ended_bytes -= unpack_at_most(u, f->ended_bytes);
    if (item == COMMANDS_BUDGET) take_budget(f, u);
    if (!c || u->bad) return; /* its client has left */
    if (item == COMMANDS_LOST) {
        end_session(c);
        give_up(c, FORWARDED_UNKNOWN);
    } else if (item == COMMANDS_PUSH && piece.len && piece.data[0] == '>') {
        tracking_pass_on(c->sender.session, piece);
    } else if (item == COMMANDS_PUSH || c->in != &f->sent) {
        unpack_fail(u);
    } else if (item == COMMANDS_REPLY && answers_recall(c, piece)) {
        c->sends--;
        measure_batch(c);
        move(c, &f->waiting);
    } else if (item == COMMANDS_REPLY) {
        take_piece(c, rest, piece);
    } else if (item == COMMANDS_SLOW) {
        report_show_slow(c->sender.session, c->sender.open->command, piece);
    } else if (item == COMMANDS_CLOSES) {
        c->sender.open->flags |= REPLY_CLOSES;
    } else if (item == COMMANDS_RESOLVED) {
        take_resolved(c->sender.open, piece);
    } else {
        c->sender.open->is_paused = true;
        count_flight(c);
        wake(c);
    }
}

static void take(void *state, struct unpacker *frame) {
    struct forwarding *f = state;
    pthread_mutex_lock(&f->lock);
    while (unpack_more(frame)) take_item(f, frame);
    send_waiting(f);
    pthread_mutex_unlock(&f->lock);
}

/* ----------------------------------------------------------- the connection */

static void online(void *state) {
    struct forwarding *f = state;
    pthread_mutex_lock(&f->lock);
    f->connection = upstream_connection(f->host->upstream);
    send_waiting(f);
    pthread_mutex_unlock(&f->lock);
}

static bool ends_with_relative_read(const struct forwarded *e) {
    while (e->later) e = e->later;
    struct packed_command command = command_of(e);
    bool is_relative = e->blocks && commands_is_relative(command.argv, command.argc);
    mem_free(command.argv);
    return is_relative;
}

/* A write that may have run is never repeated. Nor is an unresolved XREAD with $, which would silently skip entries. */
static void lose_session(struct client *c) {
    struct forwarded *e = c->sender.open;
    bool was_sent = c->in == &c->all->sent;
    end_session(c);
    if (!e) return;
    e->is_paused = false;
    forwarded_forget_pieces(c->all->host, e);
    if (was_sent && (e->is_logged || ends_with_relative_read(e)))
        give_up(c, FORWARDED_UNKNOWN);
    else if (c->sends >= SENDS_MAX)
        keep_only_blocking(c);
    else
        move(c, &c->all->waiting);
}

static void offline(void *state) {
    struct forwarding *f = state;
    pthread_mutex_lock(&f->lock);
    if (f->connection) f->lost_us = node_now(f->host->node).mono_us + 1;
    f->connection = f->ended_bytes = 0;
    f->budget = (struct commands_budget){0};
    while (f->sessions.count) lose_session(table_next(&f->sessions, &(size_t){0}));
    send_waiting(f);
    pthread_mutex_unlock(&f->lock);
}

/* A blocked pop could take an item just as the leaf hangs up. So a leaf that moves unblocks it first, and resends it to the next member. */
static void recall(struct client *c) {
    const struct forwarded *e = c->sender.open;
    if (c->is_recalled || !e->blocks || !e->writes || upstream_stage(c->all->host->upstream) == UPSTREAM_ONLINE) return;
    c->is_recalled = true;
    send_unblock(c, e);
}

static bool is_busy(void *state) {
    struct forwarding *f = state;
    bool awaits_reply = false;
    pthread_mutex_lock(&f->lock);
    for (const struct fifo_link *link = f->sent.first; link; link = link->behind) {
        struct client *c = link->item;
        recall(c);
        awaits_reply |= !c->sender.open->blocks || c->is_recalled;
    }
    pthread_mutex_unlock(&f->lock);
    return awaits_reply;
}

static void tick(void *state, int64_t now_us) {
    struct forwarding *f = state;
    pthread_mutex_lock(&f->lock);
    for (struct client *c; (c = first_of(&f->idle)) && now_us - c->idle_us > IDLE_US;) end_session(c);
    review_blocked(f, now_us);
    send_waiting(f);
    pthread_mutex_unlock(&f->lock);
}

/* ----------------------------------------------------------------- lifetime */

struct sender *forwarding_add_sender(struct session *s, unsigned destination) {
    struct client *c = mem_alloc(sizeof *c);
    *c = (struct client){{s, s->worker, .destination = destination}, forwarding_of(s->host), .vouched_us = s->vouched_us};
    return &c->sender;
}

void forwarding_drop_sender(struct sender *sender) {
    struct client *c = client_of(sender);
    pthread_mutex_lock(&c->all->lock);
    c->has_tracked = false;
    end_session(c);
    pthread_mutex_unlock(&c->all->lock);
    user_drop(c->user);
    buf_fini(&c->rules);
    mem_free(c);
}

struct leaf_batch *forwarding_batch(struct sender *sender) {
    return &client_of(sender)->batch;
}

void forwarding_put_down_error(const struct host *h, unsigned destination, struct buf *out) {
    struct forwarding *f = forwarding_of(h);
    (void)destination;
    pthread_mutex_lock(&f->lock);
    f->counts.leaf_commands_refused++;
    pthread_mutex_unlock(&f->lock);
    upstream_put_down_error(h->upstream, out);
}

struct forwarding_counts forwarding_counts(const struct host *h) {
    struct forwarding *f = forwarding_of(h);
    pthread_mutex_lock(&f->lock);
    struct forwarding_counts counts = f->counts;
    pthread_mutex_unlock(&f->lock);
    return counts;
}

static void *open_service(struct host *h) {
    struct forwarding *f = mem_zero(1, sizeof *f);
    f->host = h;
    lock_init(&f->lock, LOCK_LEAF_FORWARDING);
    h->router->sole = &leaf_destination;
    return f;
}

static void close_service(void *state) {
    struct forwarding *f = state;
    table_fini(&f->sessions, &f->account);
    buf_fini(&f->frame);
    pthread_mutex_destroy(&f->lock);
    mem_free(f);
}

const struct upstream_service commands_upstream_service = {
    .open = open_service, .close = close_service, .online = online, .offline = offline, .take = take, .is_busy = is_busy, .tick = tick};
