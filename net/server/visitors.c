#include "net/server/visitors.h"

#include <stdio.h>

#include "gossip/services/written.h"
#include "net/clients/forward.h"
#include "net/clients/grouped.h"
#include "net/clients/scripts.h"
#include "persist/decided/batch.h"

#define KEPT_BYTES (256U << 10)
#define LOOK_US 100
#define LOOK_US_MOST 50000
#define ROOM_LOOK_US 1000 /* a line does not tell when it has room again */
#define WINDOW_BYTES_LEAST (64U << 10)
#define DOOR_SHARE 16U    /* of maxmemory-clients, for the replies on their way to a node, */
#define VISITOR_SHARE 64U /* and to one client */

/* An errand that has not ended. Its texts point into its own memory, or into a letter. */
struct task {
    struct task *next;
    size_t bytes; /* of its own memory */
    uint64_t visitor, number, request_tag, watches;
    unsigned database, flags;
    bool is_logged;
    struct bytes user, rules, commands; /* those that have not begun */
    struct brought brought;
};

struct visitor {
    struct deadline due; /* it comes first, so it leads to its visitor */
    struct door *door;
    uint64_t number;
    struct session *session;
    struct visiting visit;
    struct users *users;    /* has only its user */
    struct buf user, rules; /* the name is empty if it may do everything */
    uint64_t watches;       /* WATCH commands in force */
    uint64_t passed_on;     /* its forwarding's count of errands, when the present one began */
    int64_t parked_us;
    struct task *first, **end;             /* the first one waits, and the others wait for it */
    enum { FLOWING, QUEUED, PAUSED } flow; /* unless FLOWING, the first one has not begun */
    struct visitor *behind;                /* in its door's queue */
    uint64_t message;                      /* of its door, that has brought the present run */
    size_t unread_bytes;                   /* of replies since then, or since RESUME */
    enum unblock unblock;                  /* for a command of the present run that has not blocked yet */
};

static bool has_number(void *visitor, const void *number) { return ((struct visitor *)visitor)->number == *(const uint64_t *)number; }
static bool has_hash(void *script, const void *hash) { return ((struct script *)script)->hash == *(const uint64_t *)hash; }

static struct node *front_node(const struct doors *doors) {
    const struct host *h = doors->worker->host;
    return h->front ? h->front->node : h->node;
}

/* ------------------------------------------------------------- flow control */

static void count_tasks(struct doors *doors, uint64_t bytes) {
    doors->task_bytes = bytes;
    queues_count(&front_node(doors)->queues, QUEUE_STREAMS, &doors->counted, bytes);
}

static void look_at_line(const struct doors *doors, struct door *door) {
    door->backlog = gossip_line_backlog(node_wide(front_node(doors)), door->line);
}

static size_t waiting_bytes(const struct door *door) {
    return door->out.len + door->held_bytes + door->detours.first.len + door->detours.later.len + door->backlog;
}

static bool fills_window(const struct doors *doors, size_t bytes, unsigned share) {
    return bytes >= WINDOW_BYTES_LEAST && bytes >= errands_window(doors->worker->host, share);
}

static void enqueue(struct visitor *v) {
    struct door *door = v->door;
    *(door->queued ? &door->last_queued->behind : &door->queued) = v;
    door->last_queued = v;
    door->is_full = true;
    v->behind = NULL;
    v->flow = QUEUED;
}

static void dequeue(struct visitor *v) {
    struct visitor *before = NULL;
    for (struct visitor *other = v->door->queued; other != v; other = other->behind) before = other;
    *(before ? &before->behind : &v->door->queued) = v->behind;
    if (!v->behind) v->door->last_queued = before;
    v->flow = FLOWING;
}

/* Returns false if the visitor is paused or queued instead. */
static bool may_begin(const struct doors *doors, struct visitor *v) {
    if (fills_window(doors, v->unread_bytes, VISITOR_SHARE) && gossip_level(node_wide(front_node(doors))) >= LEVEL_FAR_LINKS) {
        pack_number(&v->door->out, ITEM_PAUSED);
        pack_number(&v->door->out, v->number);
        v->flow = PAUSED;
    } else if (v->door->is_full || fills_window(doors, waiting_bytes(v->door), DOOR_SHARE)) {
        enqueue(v);
    }
    return v->flow == FLOWING;
}

/* ----------------------------------------------------------------- visitors */

static void forget_user(struct visitor *v) {
    if (v->users) users_fini(v->users);
    mem_free(v->users);
    buf_fini(&v->user);
    buf_fini(&v->rules);
}

/* Rules that cannot be read allow nothing. */
static void set_user(struct visitor *v, const struct task *t) {
    struct buf error = {0};
    if (v->users && bytes_equal(buf_bytes(&v->user), t->user) && bytes_equal(buf_bytes(&v->rules), t->rules)) return;
    forget_user(v);
    users_init(v->users = mem_alloc(sizeof *v->users));
    buf_put_bytes(&v->user, t->user);
    buf_put_bytes(&v->rules, t->rules);
    struct user *user = t->user.len ? user_new(false) : users_first_default();
    if (t->user.len && !user_apply_text(user, t->rules, (struct user_rules){.lenient = true}, &error)) {
        user_drop(user);
        user = user_new(false);
    }
    struct account *account = users_set(v->users, t->user.len ? t->user : bytes_str(USER_DEFAULT), user);
    login_borrow(v->session, account);
    account_drop(account);
    buf_fini(&error);
}

static struct visitor *visitor_of(struct doors *doors, struct door *door, uint64_t number) {
    struct visitor *v = table_find(&door->visitors, visitor_hash(number), has_number, &number);
    char peer[32];
    if (v) return v;
    v = mem_alloc(sizeof *v);
    *v = (struct visitor){.door = door, .number = number, .end = &v->first};
    snprintf(peer, sizeof peer, "node-%016llx:0", (unsigned long long)door->node);
    v->session = session_new_visitor(doors->worker, &v->visit, peer);
    v->session->owner = v;
    table_insert(&door->visitors, visitor_hash(number), v, &door->account);
    return v;
}

static void drop_first(struct doors *doors, struct visitor *v) {
    struct task *t = v->first;
    count_tasks(doors, doors->task_bytes - t->bytes);
    if (!(v->first = t->next)) v->end = &v->first;
    brought_fini(&t->brought);
    mem_free(t);
}

static void end_visit(struct visiting *visit) {
    if (!visit->brought.count && !visit->brought.libraries && !visit->posts.cap && !visit->reads.cap) return;
    brought_fini(&visit->brought);
    buf_fini(&visit->posts);
    buf_fini(&visit->reads);
}

static void visitor_free(struct doors *doors, struct visitor *v) {
    deadlines_clear(&doors->deadlines, &v->due);
    if (v->flow == QUEUED) dequeue(v);
    request_finish(v->session);
    if (v->session->unsettled.listed) doors_commit(doors);
    session_free(v->session);
    while (v->first) drop_first(doors, v);
    forget_user(v);
    end_visit(&v->visit);
    mem_free(v);
}

/* ------------------------------------------------------------------ running */

static uint64_t count_passed_on(const struct session *s) { return s->forwarding ? s->forwarding->numbers : 0; }

static unsigned reply_flags(const struct session *s) {
    const struct grouped *g = s->host->grouped;
    return (s->closing ? REPLY_CLOSES : 0U) | (g && atlas_is_unsettled(g->atlas, s->active_us) ? REPLY_UNSETTLED : 0U);
}

/* No node tells the door of the keys of an errand that was passed on. */
static void drop_copies(struct visitor *v) {
    pack_number(&v->door->stale, ITEM_STALE);
    pack_number(&v->door->stale, SLOTS);
    if (v->door->wants & WANT_TOLD) pack_number(&v->door->out, ITEM_FLUSHED);
}

/* The turn may end later, and would not see these writes. Their replies leave after doors_commit, which sees to a disk that fails. */
static void owe_commit(struct session *s) {
    if (s->unsettled.places.len) worker_add_unsettled(s->worker, s);
    s->unsettled.places.len = 0;
}

static void note_detour(struct detours *d, const struct session *s) {
    size_t words = (s->host->node->shard_count + 63) / 64;
    if (!d->shards) d->shards = mem_zero(words, sizeof *d->shards);
    for (size_t i = 0; i < words; i++) d->shards[i] |= s->wrote[i];
    written_take(s->host->node->gossip, &d->written, s->written);
}

static void put_reply(struct doors *doors, struct visitor *v, const struct task *t) {
    struct session *s = v->session;
    struct buf *packed = &doors->packed;
    bool is_passed_on = count_passed_on(s) != v->passed_on;
    s->closing |= v->door->out.len > s->host->out_bytes_max;
    pack_number(packed, v->door->origin);
    size_t at = packed->len;
    pack_number(packed, v->number);
    pack_number(packed, t->number);
    pack_number(packed, s->database);
    pack_number(packed, reply_flags(s));
    pack_text(packed, buf_bytes(&doors->reply));
    pack_text(packed, buf_bytes(&v->visit.posts));
    if (v->visit.tracks && is_passed_on) buf_put(&v->visit.reads, "\0", 2); /* a key, so that FLUSHED finds a client */
    pack_text(packed, buf_bytes(&v->visit.reads));
    pack_number(packed, v->visit.lasts_ms);
    pack_number(&v->door->out, ITEM_REPLY);
    pack_text(&v->door->out, bytes_of(packed->data + at, packed->len - at));
    v->unread_bytes += doors->reply.len;
    if (v->door->wants && is_passed_on) drop_copies(v);
    if (v->visit.hops && t->is_logged && s->wrote && !s->host->front) note_detour(&v->door->detours, s);
    owe_commit(s);
    doors->served++;
    if (t->is_logged && s->host->front) batch_put(&doors->outcomes, PART_OUTCOME, buf_bytes(packed));
    buf_empty(packed, KEPT_BYTES);
    buf_empty(&doors->reply, KEPT_BYTES);
    end_visit(&v->visit);
}

static void prepare(struct visitor *v, struct task *t) {
    struct session *s = v->session;
    atomic_store_explicit(&s->database, t->database, memory_order_relaxed);
    atomic_store_explicit(&s->resp3, t->flags & ERRAND_RESP3, memory_order_relaxed);
    atomic_store_explicit(&s->no_touch, t->flags & ERRAND_NO_TOUCH, memory_order_relaxed);
    s->request_tag = t->request_tag;
    v->visit.listener = v->door->listener;
    v->visit.tracks = t->flags & ERRAND_TRACKS && (s->host->front || v->door->listener);
    v->visit.is_part = t->flags & ERRAND_PART;
    v->visit.hops = t->flags / ERRAND_HOP;
    v->visit.lasts_ms = 0;
    v->visit.waiting_bytes = waiting_bytes(v->door);
    v->passed_on = count_passed_on(s);
    v->parked_us = 0;
    v->visit.brought = t->brought;
    t->brought = (struct brought){0};
    set_user(v, t);
    if (t->watches) return;
    if (s->transaction) transaction_discard(s);
    v->watches = 0;
}

/* False: the errand is malformed. */
static bool read_call(struct doors *doors, struct unpacker *u, struct call *out) {
    size_t unnamed = unpack_at_most(u, command_count_all() - command_count()), argc = unpack_count(u);
    if (argc > doors->argv_cap) doors->argv = mem_realloc(doors->argv, (doors->argv_cap = argc) * sizeof *doors->argv);
    for (size_t i = 0; i < argc; i++) doors->argv[i] = unpack_text(u);
    if (u->bad || !argc) return false;
    *out = (struct call){.argv = doors->argv, .argc = argc};
    out->command = unnamed ? command_at(command_count() + unnamed - 1) : command_find(doors->argv, argc);
    return true;
}

/* A command was refused behind MULTI. Its own node has accepted it, so only EXEC can tell the client why. */
static void abort_transaction(struct session *s, struct buf *reply) {
    struct buf text = {0};
    buf_put_str(&text, "-EXECABORT Transaction discarded because of: ");
    buf_put(&text, reply->data + 1, reply->len - 1);
    buf_fini(reply);
    *reply = text;
    transaction_discard(s);
}

/* A turn lasts over the errands of one visitor that have come together. */
static void end_turn(struct doors *doors) {
    if (doors->turn.session) turn_end(&doors->turn);
    doors->turn.session = NULL;
    pipeline_init(&doors->pipeline);
}

/* Returns false if the command that has just replied is the errand's last one. */
static bool goes_on(struct doors *doors, struct visitor *v, const struct task *t) {
    bool has_failed = doors->reply.len && doors->reply.data[0] == '-';
    v->watches += v->session->last && v->session->last->watches && !has_failed;
    if (has_failed && t->commands.len) abort_transaction(v->session, &doors->reply);
    return !has_failed && t->commands.len;
}

static void run_commands(struct doors *doors, struct visitor *v, struct task *t) {
    struct session *s = v->session;
    struct buf *reply = &doors->reply;
    struct call call;
    if (!doors->turn.session) turn_begin(&doors->turn, s, reply);
    resp_speak(s->resp3);
    do {
        struct unpacker u = {t->commands, false};
        reply->len = 0;
        if (!read_call(doors, &u, &call)) {
            resp_error(reply, "ERR the node that has the keys cannot read this command");
            return;
        }
        t->commands = u.rest;
        if (call.command && call.command->flags & COMMAND_EXECUTES && v->watches != t->watches) { /* another node has watched */
            transaction_discard(s);
            resp_null_array(reply);
            return;
        }
        pipeline_take(&doors->pipeline, &call);
        request_run(&doors->turn, &call);
        if (s->wait.parked || forward_is_busy(s)) end_turn(doors);
    } while (!s->wait.parked && goes_on(doors, v, t));
}

static void try_unblock(struct visitor *v) {
    struct session *s = v->session;
    if (!v->unblock || !wait_is_blocked(s) || !(s->last->flags & COMMAND_WAITS)) return;
    wait_unblock(s, v->unblock == UNBLOCK_ERROR);
    v->unblock = UNBLOCK_NONE;
}

/* Nothing wakes this thread for a reason that is not told, so the visitor looks again, and less often as time passes. */
static void keep_parked(struct doors *doors, struct visitor *v) {
    const struct wait *w = &v->session->wait;
    int64_t due_us = w->due_us;
    if (!w->reason->is_told) {
        int64_t now_us = node_now(v->session->host->node).mono_us;
        if (!v->parked_us) v->parked_us = now_us;
        int64_t look_us = LOOK_US + (now_us - v->parked_us) / 8, at_us = now_us + (look_us < LOOK_US_MOST ? look_us : LOOK_US_MOST);
        if (at_us < due_us) due_us = at_us;
    }
    owe_commit(v->session);
    deadlines_set(&doors->deadlines, &v->due, due_us);
    try_unblock(v);
}

/* Returns false if the errand waits. */
static bool run(struct doors *doors, struct visitor *v, struct task *t) {
    struct errand_id id = {v->door->origin, v->number, t->number};
    if (v->session->closing) return true;
    if (!may_begin(doors, v)) return false;
    prepare(v, t);
    if (memcmp(&id, &doors->stopped, sizeof id) == 0)
        resp_error(&doors->reply, "ERR " SCRIPTS_TOO_LONG);
    else
        run_commands(doors, v, t);
    if (v->visit.must_be_undone) doors->stopped = id;
    doors->must_undo |= v->visit.must_be_undone;
    if (v->session->wait.parked) {
        keep_parked(doors, v);
        return false;
    }
    put_reply(doors, v, t);
    return true;
}

static void run_kept(struct doors *doors, struct visitor *v) {
    while (v->first && v->door->stage != DOOR_WELCOME) drop_first(doors, v);
    while (v->first && !doors->must_undo && run(doors, v, v->first)) drop_first(doors, v);
    end_turn(doors);
}

static void go_on(struct doors *doors, struct visitor *v) {
    struct session *s = v->session;
    if (!s->wait.parked) return;
    if (request_retry(s, &doors->reply) && !s->closing && goes_on(doors, v, v->first)) run_commands(doors, v, v->first);
    if (s->wait.parked) {
        keep_parked(doors, v);
        return;
    }
    deadlines_clear(&doors->deadlines, &v->due);
    put_reply(doors, v, v->first);
    drop_first(doors, v);
    if (v->first) look_at_line(doors, v->door);
    run_kept(doors, v);
}

static void run_queued(struct doors *doors, struct door *door) {
    look_at_line(doors, door);
    door->is_full = false;
    while (door->queued && !doors->must_undo && !fills_window(doors, waiting_bytes(door), DOOR_SHARE) && !door->is_full) {
        struct visitor *v = door->queued;
        dequeue(v);
        run_kept(doors, v);
    }
    door->is_full = door->queued;
}

static int64_t retry_parked(struct doors *doors, int64_t now_us) {
    for (size_t due = doors->deadlines.count; !doors->must_undo;) {
        struct session *s = worker_next_ready(doors->worker);
        struct deadline *first = deadlines_first(&doors->deadlines);
        if (!s && (!first || first->at_us > now_us || !due--)) return first ? first->at_us : INT64_MAX;
        go_on(doors, s ? s->owner : (struct visitor *)first);
    }
    return now_us;
}

int64_t doors_go_on(struct doors *doors, int64_t now_us) {
    for (struct door *door = doors->first; door; door = door->next)
        if (door->is_full) run_queued(doors, door);
    int64_t next_us = retry_parked(doors, now_us);
    for (const struct door *door = doors->first; door && next_us > now_us + ROOM_LOOK_US; door = door->next)
        if (door->is_full) next_us = now_us + ROOM_LOOK_US;
    return next_us;
}

/* -------------------------------------------------------------------- items */

static struct script *code_of(struct door *door, uint64_t hash) {
    return hash ? script_keep(table_find(&door->codes, hash, has_hash, &hash)) : NULL;
}

static struct bytes copy_to(uint8_t **at, struct bytes text) {
    if (text.len) memcpy(*at, text.data, text.len);
    *at += text.len;
    return bytes_of(*at - text.len, text.len);
}

/* The letter will be gone when the errand goes on. */
static void keep_task(struct doors *doors, struct visitor *v, const struct task *t) {
    size_t bytes = sizeof *t + t->user.len + t->rules.len + t->commands.len;
    struct task *kept = mem_alloc(bytes);
    uint8_t *at = (uint8_t *)(kept + 1);
    *kept = *t;
    kept->bytes = bytes;
    count_tasks(doors, doors->task_bytes + bytes);
    kept->user = copy_to(&at, t->user);
    kept->rules = copy_to(&at, t->rules);
    kept->commands = copy_to(&at, t->commands);
    *v->end = kept;
    v->end = &kept->next;
}

static struct task read_task(struct door *door, struct unpacker *items) {
    struct task t = {.is_logged = unpack_number(items)};
    struct unpacker u = {unpack_text(items), false};
    t.visitor = unpack_number(&u);
    t.number = unpack_number(&u);
    t.database = (unsigned)unpack_at_most(&u, DATABASES_MAX - 1);
    t.flags = (unsigned)unpack_at_most(&u, UINT8_MAX);
    t.request_tag = unpack_number(&u);
    t.watches = unpack_number(&u);
    t.user = unpack_text(&u);
    t.rules = unpack_text(&u);
    t.brought.libraries = code_of(door, unpack_number(&u));
    for (size_t left = unpack_count(&u); left; left--) brought_add(&t.brought, code_of(door, unpack_number(&u)));
    t.commands = u.rest;
    if (u.bad || door->stage < DOOR_WELCOME) unpack_fail(items);
    return t;
}

/* True if the next item is an errand of this visitor. Then its kind is taken. */
static bool has_next_of(uint64_t visitor, struct unpacker *items) {
    struct unpacker u = *items;
    if (!unpack_more(&u) || unpack_number(&u) != ITEM_ERRAND) return false;
    struct unpacker next = u;
    unpack_number(&u);
    u.rest = unpack_text(&u);
    if (unpack_number(&u) != visitor || u.bad) return false;
    *items = next;
    return true;
}

static void prefetch(struct doors *doors, struct session *s, const struct task *tasks, size_t count) {
    atomic_store_explicit(&s->database, tasks->database, memory_order_relaxed);
    doors->pipeline.writes = tasks->is_logged;
    for (const struct task *t = tasks; t < tasks + count && t->database == tasks->database; t++) {
        struct unpacker u = {t->commands, false};
        unpack_number(&u);
        if (unpack_number(&u) < 2) continue;
        unpack_text(&u);
        pipeline_add(&doors->pipeline, s, unpack_text(&u));
    }
    pipeline_fetch(&doors->pipeline, s->host->node);
}

static void take_errands(struct doors *doors, struct door *door, struct unpacker *items) {
    struct task tasks[PIPELINE_AHEAD];
    size_t count = 0;
    do tasks[count++] = read_task(door, items);
    while (count < PIPELINE_AHEAD && has_next_of(tasks->visitor, items));
    struct visitor *v = items->bad || door->stage != DOOR_WELCOME ? NULL : visitor_of(doors, door, tasks->visitor);
    if (v && v->message != door->messages) { /* a run comes in one message, when its client has taken the replies of the last one */
        v->message = door->messages;
        v->unblock = UNBLOCK_NONE;
        v->unread_bytes = 0;
    }
    if (v && !v->first && count > 1) prefetch(doors, v->session, tasks, count);
    for (struct task *t = tasks; t < tasks + count; t++) {
        if (v && !doors->must_undo && (v->first || !run(doors, v, t)))
            keep_task(doors, v, t);
        else
            brought_fini(&t->brought);
    }
    end_turn(doors);
}

static void forget_codes(struct door *door) {
    size_t at = 0;
    for (struct script *script; (script = table_next(&door->codes, &at));) script_drop(script);
    table_fini(&door->codes, &door->account);
}

static void take_hello(struct doors *doors, struct door *door, struct unpacker *u) {
    door->origin = unpack_number(u);
    door->lineage = lineage_unpack(u);
    door->seen = unpack_number(u);
    door->token = token_unpack(u);
    door->stage = DOOR_GREETED;
    door->since_us = node_now(doors->worker->host->node).mono_us;
    for (struct door *other = doors->first, *next; other; other = next) {
        next = other->next;
        if (other != door && other->node == door->node) door_close(doors, other);
    }
}

static void take_news_of_visitor(struct doors *doors, struct door *door, enum asking_item item, struct unpacker *u) {
    uint64_t number = unpack_number(u);
    bool error = item == ITEM_UNBLOCK && unpack_number(u);
    struct visitor *v = table_find(&door->visitors, visitor_hash(number), has_number, &number);
    if (v && item == ITEM_UNBLOCK) {
        v->unblock = error ? UNBLOCK_ERROR : UNBLOCK_TIMEOUT;
        try_unblock(v);
    } else if (v && item == ITEM_RESUME && v->flow == PAUSED) {
        v->unread_bytes = 0;
        enqueue(v);
    } else if (v && item == ITEM_END) {
        table_remove(&door->visitors, visitor_hash(number), v, &door->account);
        visitor_free(doors, v);
    }
}

static void take_item(struct doors *doors, struct door *door, struct unpacker *u) {
    enum asking_item item = (enum asking_item)unpack_at_most(u, ITEM_RESUME);
    if (!doors->take_facts && (item == ITEM_LEAVE || item == ITEM_FACTS)) unpack_fail(u);
    if ((item == ITEM_HELLO) != (door->stage == DOOR_OPEN) || u->bad) {
        unpack_fail(u);
    } else if (item == ITEM_ERRAND) {
        take_errands(doors, door, u);
    } else if (item == ITEM_HELLO) {
        take_hello(doors, door, u);
    } else if (item == ITEM_WANT) {
        door->wanted_events = (int64_t)unpack_at_most(u, INT32_MAX);
        door->wants = (unsigned)unpack_at_most(u, 2 * WANT_ALL - 1);
        doors->follow_wants(doors);
    } else if (item == ITEM_CODE) {
        struct script *script = script_new(unpack_text(u));
        table_insert(&door->codes, script->hash, script, &door->account);
    } else if (item == ITEM_FORGET) {
        forget_codes(door);
    } else if (item == ITEM_LEAVE) {
        door_leave(door, node_now(doors->worker->host->node).mono_us);
    } else if (item == ITEM_FACTS && doors->take_facts) {
        doors->take_facts(doors, unpack_text(u));
    } else {
        take_news_of_visitor(doors, door, item, u);
    }
}

/* -------------------------------------------------------------------- doors */

struct door *doors_find(const struct doors *doors, uint64_t line) {
    struct door *door = doors->first;
    while (door && door->line != line) door = door->next;
    return door;
}

static void take_message(struct doors *doors, uint64_t line, uint64_t node, struct bytes message) {
    struct door *door = doors_find(doors, line);
    struct unpacker u = {message, false};
    if (!door) {
        door = mem_alloc(sizeof *door);
        *door = (struct door){.next = doors->first, .line = line, .node = node};
        doors->first = door;
    }
    door->messages++;
    look_at_line(doors, door);
    while (unpack_more(&u) && !doors->must_undo) take_item(doors, door, &u);
    if (u.bad) door_close(doors, door);
}

void doors_take_mail(struct doors *doors, struct mailbox *mail) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(mail); letter_next(&letters, &letter);) {
        struct door *ended = letter.is_end ? doors_find(doors, letter.line) : NULL;
        if (ended) door_close(doors, ended);
        if (!letter.is_end) take_message(doors, letter.line, letter.node, letter.bytes);
    }
}

void doors_commit(struct doors *doors) {
    if (worker_commit(doors->worker) == STATUS_OK) return;
    for (struct door *door = doors->first; door; door = door->next) door->has_failed |= door->out.len > 0;
}

void door_leave(struct door *door, int64_t now_us) {
    if (door->stage != DOOR_WELCOME) return;
    door->stage = DOOR_LEAVING;
    door->since_us = now_us;
}

bool door_is_idle(const struct door *door) {
    size_t slot = 0;
    for (const struct visitor *v; (v = table_next(&door->visitors, &slot));) {
        const struct session *s = v->session;
        bool has_acted = forward_is_busy(s) || s->unsettled.writes || (s->wait.begun && !(s->last->flags & COMMAND_WAITS));
        if (v->first && v->flow == FLOWING && has_acted) return false;
    }
    return true;
}

void door_end_visits(struct doors *doors, struct door *door) {
    size_t slot = 0;
    for (struct visitor *v; (v = table_next(&door->visitors, &slot));) visitor_free(doors, v);
    table_fini(&door->visitors, &door->account);
}

void door_close(struct doors *doors, struct door *door) {
    struct door **at = &doors->first;
    while (*at != door) at = &(*at)->next;
    *at = door->next;
    gossip_line_close(node_wide(front_node(doors)), door->line);
    door_end_visits(doors, door);
    if (door->listener) session_free(door->listener);
    buf_fini(&door->stale);
    mem_free(door->detours.shards);
    mem_free(door->detours.written);
    mem_free(door->detours.awaited);
    buf_fini(&door->detours.first);
    buf_fini(&door->detours.later);
    buf_fini(&door->detours.marks);
    forget_codes(door);
    buf_fini(&door->out);
    mem_free(door);
    doors->follow_wants(doors);
}

void doors_fini(struct doors *doors) {
    while (doors->first) door_close(doors, doors->first);
    buf_fini(&doors->outcomes);
    buf_fini(&doors->reply);
    buf_fini(&doors->packed);
    mem_free(doors->argv);
}
