/* A fetch is answered in this order: STARTED, the entry in the index, the read (fetch_commands.h). So each change after the read sends an
 * INVALID that follows STARTED.
 *
 * The reads run in leaf sessions, which answer in order. So that a fetch that waits holds up few others, each group has its own sessions,
 * evicted values have further ones, and a session that is parked gets no more work while another may be opened. An idle leaf has none.
 *
 * Sessions that may bring large values pause while LANE_LARGE is full. A fetch that could wait behind them is first tried with
 * FETCH_IF_SMALL, in sessions that go on. */
#include "net/leaf/member/leaves_private.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "net/clients/accounts.h"
#include "net/clients/types.h"
#include "net/engine/renames.h"
#include "net/leaf/member/fetch_commands.h"
#include "net/leaf/member/invalidations.h"
#include "net/leaf/member/leaf_session.h"
#include "net/leaf/member/values.h"
#include "net/leaf/wire/link.h"
#include "net/options/options.h"
#include "net/routing/invalidation/copy_streams.h"

#define VALUE_BYTES_MAX (64U << 20)
#define USES_OPEN_MAX 4096U /* further ones are dropped */

static const size_t SESSIONS_MAX[FETCH_COMMANDS] = {[COMMAND_OF_FETCH] = 16, [COMMAND_OF_LOAD] = 32, [COMMAND_OF_USED] = 1}; /* a group */

/* Runs the REFRESH items of one leaf (../wire/copies.h), in its runner.
 *
 * A refresh is an ordinary command with GT, so the user's rights and limits hold, and any node can serve it. Each has its own session, or
 * one that waits would let later writes overtake the others. Its fetch begins afterwards, so that its INVALID does not spoil that. */

/* Starts as {0}. */
struct refreshes {
    struct fifo open;
    size_t count;
};

struct open_refresh {
    struct fifo_link link;
    struct refreshes *of;
    struct leaf *leaf;
    struct leaf_session *session;
    struct buf fetch;
};

static void drop(struct open_refresh *r) {
    leaf_charge(r->leaf, -(int64_t)r->fetch.cap);
    leaf_session_close(r->session);
    fifo_remove(&r->of->open, &r->link);
    r->of->count--;
    buf_fini(&r->fetch);
    mem_free(r);
}

/* The answer to the fetch shows the leaf whether the refresh has worked. */
static void finish(void *refresh) {
    struct open_refresh *r = refresh;
    leaf_receive(r->leaf, LEAF_COPIES, buf_bytes(&r->fetch));
    drop(r);
}

static void on_refresh_reply(void *refresh, uint64_t cookie, struct bytes reply) { (void)cookie, (void)reply, finish(refresh); }

static int64_t time_for(unsigned command, int64_t until_ms, int64_t now_ms) {
    int64_t time = command & REFRESH_RELATIVE ? until_ms - now_ms : until_ms;
    return command & REFRESH_IN_SECONDS ? (time + 999) / 1000 : time;
}

static void refreshes_take(struct refreshes *all, struct leaf *leaf, struct unpacker *item) {
    static const struct leaf_session_owner owner = {.reply = on_refresh_reply, .lost = finish};
    unsigned command = (unsigned)unpack_at_most(item, REFRESH_COMMANDS - 1);
    int64_t time = time_for(command, link_number(item), node_now(leaf_host(leaf)->node).wall_ms);
    struct bytes fetch = item->rest;
    if (unpack_number(item) != COPY_FETCH || all->count >= FETCHES_OPEN_MAX) unpack_fail(item);
    unpack_number(item);
    unsigned database = (unsigned)unpack_at_most(item, DATABASES_MAX - 1);
    struct bytes key = unpack_text(item);
    for (int i = 0; i < 3; i++) unpack_number(item); /* flags digest bytes-max */
    if (item->bad) return;

    struct open_refresh *r = mem_alloc(sizeof *r);
    *r = (struct open_refresh){.of = all, .leaf = leaf, .session = leaf_session_open(leaf, &owner, r)};
    buf_put(&r->fetch, fetch.data, fetch.len - item->rest.len);
    leaf_charge(leaf, (int64_t)r->fetch.cap);
    fifo_add(&all->open, &r->link, r);
    all->count++;
    char digits[24];
    const struct bytes argv[] = {bytes_str(refresh_command_name(command)), key, bytes_of(digits, bytes_from_i64(time, digits)),
                                 bytes_str("GT")};
    leaf_session_add(r->session, &(struct leaf_request){.database = database, .argv = argv, .argc = 4});
}

static void refreshes_fini(struct refreshes *all) {
    while (all->open.first) drop(all->open.first->item);
}

/* The state of one leaf. */
struct fetches {
    struct invalidations invalidations;
    struct leaf *leaf;
    struct host *host;
    struct user *user;
    struct refreshes refreshes;
    struct fifo queues;
    struct table open; /* fetches without an answer, by number */
    struct mem_account account;
    size_t open_uses, large_queues;
    uint64_t first_tracked, tracked; /* for the next TRACKED */
};

/* A FETCH or USED. If it is queued, its key follows it in the same allocation. */
struct fetch {
    struct fifo_link link;
    uint64_t number;
    unsigned database;
    struct bytes key;
    struct fetch_question question;
    bool is_open; /* a cancelled one stays queued until its turn */
};

/* A session, with its unanswered requests. */
struct fetch_queue {
    struct fifo_link link;
    struct fetches *of;
    struct leaf_session *session;
    enum fetch_command command;
    unsigned group;
    struct fifo fetches;
    size_t count;
    bool is_large;
};

static bool has_number(void *fetch, const void *number) { return ((struct fetch *)fetch)->number == *(const uint64_t *)number; }
static struct fetch *find_open(const struct fetches *all, uint64_t number) {
    return table_find(&all->open, remote_hash(number), has_number, &number);
}
static bool may_be_large(const struct fetch *f) { return !(f->question.flags & (FETCH_IF_SMALL | FETCH_CHECK)); }

static void close_fetch(struct fetches *all, struct fetch *f) {
    if (f->is_open) table_remove(&all->open, remote_hash(f->number), f, &all->account);
    f->is_open = false;
}

static void follow_room(void *state) {
    struct fetches *all = state;
    bool is_full = !leaf_has_large_room(all->leaf);
    for (const struct fifo_link *link = all->queues.first; link; link = link->behind) {
        const struct fetch_queue *q = link->item;
        if (q->is_large) remote_session_pause(&q->session->base, PAUSE_UNSENT, is_full);
    }
}

/* ----------------------------------------------------------------- the user */

static const struct user *user_of(struct fetches *all) {
    const struct account *account = leaf_account(all->leaf);
    if (all->user == atomic_load(&account->user)) return all->user;
    user_drop(all->user);
    return all->user = users_user(&all->host->accounts->users, account);
}

static bool may_run(struct fetches *all, const char *command, const struct fetch *f) {
    const struct command *c = command_named(bytes_str(command));
    const struct user *user = user_of(all);
    if (all->host->renames && renames_concern(all->host->renames, c)) return false;
    for (size_t i = 0; i <= user->selector_count; i++) {
        const struct rights *r = user_rights(user, i);
        bool has_key = !command_specs(c)->any || patterns_allow(&r->keys, f->key, MAY_READ);
        if (has_key && rights_have_command(r, command_right(c)) && rights_have_database(r, f->database)) return true;
    }
    return false;
}

/* The types with which the user could read all of the key by an ordinary command. */
static unsigned readable_types(struct fetches *all, const struct fetch *f) {
    unsigned types = 0;
    if (f->database >= config_integer(all->host->config, OPTION_DATABASES) || (f->database && !may_run(all, "select", f))) return 0;
    for (enum key_type type = 0; type < KEY_TYPES; type++)
        for (size_t i = 0; i < 2 && CLIENT_TYPES[type].readers[i]; i++)
            if (may_run(all, CLIENT_TYPES[type].readers[i], f)) types |= 1U << type;
    return types;
}

/* Checks are free, or those after a reconnect would lock the leaf's clients out. */
static bool is_within_limits(struct fetches *all, const struct fetch *f) {
    enum user_limit limit;
    if (f->question.flags & FETCH_CHECK || !user_has_rates(user_of(all))) return true;
    return !account_admit(leaf_account(all->leaf), all->user, f->key.len, node_now(all->host->node).mono_us, &limit);
}

static void charge_value(struct fetches *all, size_t bytes) {
    int64_t rate = user_of(all)->limits[LIMIT_BYTES];
    if (rate) token_bucket_charge(&leaf_account(all->leaf)->bytes, rate, bytes, node_now(all->host->node).mono_us);
}

/* ------------------------------------------------------------------ the key */

static uint64_t id_of(const struct host *h, const struct fetch *f) {
    struct names names = {0};
    struct call call = {.node = h->node, .names = &names, .database = (uint8_t)databases_stored(&h->node->databases, f->database)};
    struct key_ref ref;
    call_shard_of(&call, f->key, &ref);
    names_forget(&names, NULL);
    return copy_id(ref.hash);
}

static unsigned group_of(const struct host *h, const struct fetch *f) {
    if (slot_map_owns_all(host_slot_map(h))) return GROUP_OWN;
    return slot_map_locate(host_slot_map(h), slot_of(f->key), databases_stored(&h->node->databases, f->database), f->key).group;
}

static bool may_be_copied(const struct host *h, const struct fetch *f) {
    const struct rule *rule = host_rule(h);
    return !rule || (rule_kind(rule, f->database, f->key) != KEYS_DECIDED && !rule_changes_key(rule, f->database, f->key));
}

/* ------------------------------------------------------------------ answers */

static void tell(struct fetches *all, enum copy_notice notice, const struct fetch *f, struct bytes rest) {
    struct buf item = {0};
    pack_number(&item, notice);
    pack_number(&item, f->number);
    if (notice == COPY_STARTED) pack_number(&item, f->question.id);
    buf_put_bytes(&item, rest);
    if (notice == COPY_VALUE && compression_suits(item.len)) values_compress_copy(&item);
    bool is_large = rest.len > FETCH_SMALL_BYTES && may_be_large(f);
    leaf_send(all->leaf, LEAF_COPIES, notice != COPY_VALUE ? LANE_URGENT : is_large ? LANE_LARGE : LANE_BULK, buf_bytes(&item));
    if (is_large) follow_room(all);
    buf_fini(&item);
}

static void tell_lease(struct fetches *all, const struct fetch *f, uint64_t mark) {
    struct buf rest = {0};
    if (mark <= MARK_STALE) return;
    pack_number(&rest, mark);
    tell(all, COPY_LEASED, f, buf_bytes(&rest));
    buf_fini(&rest);
}

static void enqueue(struct fetches *all, enum fetch_command command, const struct fetch *f);

static enum copy_notice failure_of(struct bytes reply) { return reply_has_code(reply, "CLUSTERDOWN") ? COPY_UNREACHABLE : COPY_FAILED; }

static void answer(struct fetches *all, enum fetch_command command, struct fetch *f, struct bytes reply) {
    struct unpacker u = {reply.len && reply.data[0] == '$' ? reply_take_text(&reply) : bytes_str(""), false};
    uint64_t notice = unpack_number(&u);
    uint64_t mark = unpack_number(&u);
    if (notice == COPY_VALUE || notice == COPY_SAME) tell_lease(all, f, mark);
    for (size_t left = unpack_count(&u); left; left--) {
        struct tag tag = {.hash = unpack_number(&u)};
        tag.clock = unpack_number(&u);
        invalidations_note_tag(&all->invalidations, tag, mark & MARK_STALE);
    }
    if (notice == COPY_VALUE) charge_value(all, u.rest.len);
    close_fetch(all, f);
    /* A large evicted value may have to be loaded twice, so it is tried as a small one only if it would wait. */
    if (notice == ANSWER_LARGE || (notice == ANSWER_COLD && leaf_has_large_room(all->leaf))) f->question.flags &= ~FETCH_IF_SMALL;
    if (notice == ANSWER_LARGE)
        enqueue(all, COMMAND_OF_FETCH, f);
    else if (notice == ANSWER_COLD && command == COMMAND_OF_FETCH)
        enqueue(all, COMMAND_OF_LOAD, f);
    else if (u.bad || notice < COPY_VALUE || notice > COPY_FAILED)
        tell(all, failure_of(reply), f, bytes_str(""));
    else
        tell(all, (enum copy_notice)notice, f, u.rest);
}

/* ------------------------------------------------------------------- queues */

/* The last one closes the queue. */
static void drop_first(struct fetch_queue *q) {
    struct fetch *f = fifo_remove(&q->fetches, q->fetches.first);
    leaf_charge(q->of->leaf, -(int64_t)(sizeof *f + f->key.len));
    close_fetch(q->of, f);
    mem_free(f);
    q->of->open_uses -= q->command == COMMAND_OF_USED;
    if (--q->count) return;
    q->of->large_queues -= q->is_large;
    leaf_session_close(q->session);
    fifo_remove(&q->of->queues, &q->link);
    mem_free(q);
}

static void on_reply(void *queue, uint64_t cookie, struct bytes reply) {
    struct fetch_queue *q = queue;
    struct fetch *f = q->fetches.first->item;
    (void)cookie;
    assert(f);
    if (q->is_large) fifo_add(&q->of->queues, &q->link, fifo_remove(&q->of->queues, &q->link)); /* the others resume first */
    if (f->is_open) answer(q->of, q->command, f, reply);
    drop_first(q);
}

static void on_lost(void *queue) {
    for (size_t left = ((struct fetch_queue *)queue)->count; left; left--) on_reply(queue, 0, bytes_str(""));
}

static bool is_wanted(void *queue, uint64_t cookie, struct call *call) {
    const struct fetch_queue *q = queue;
    (void)call;
    return q->command == COMMAND_OF_USED || find_open(q->of, cookie);
}

static struct fetch_queue *open_queue(struct fetches *all, enum fetch_command command, unsigned group, bool is_large) {
    static const struct leaf_session_owner owner = {.reply = on_reply, .lost = on_lost, .admit = is_wanted};
    struct fetch_queue *q = mem_alloc(sizeof *q);
    *q = (struct fetch_queue){.of = all, .session = leaf_session_open(all->leaf, &owner, q), .command = command, .group = group};
    leaf_session_client(q->session)->login.has_rates = false; /* see is_within_limits */
    fifo_add(&all->queues, &q->link, q);
    q->is_large = is_large;
    all->large_queues += is_large;
    if (is_large) follow_room(all);
    return q;
}

static struct fetch_queue *choose_queue(struct fetches *all, enum fetch_command command, unsigned group, bool is_large) {
    struct fetch_queue *shortest = NULL;
    size_t count = 0;
    for (const struct fifo_link *link = all->queues.first; link; link = link->behind) {
        struct fetch_queue *q = link->item;
        if (q->command != command || q->group != group || q->is_large != is_large) continue;
        if (command != COMMAND_OF_LOAD && !leaf_session_waits(q->session)) return q;
        if (!shortest || q->count < shortest->count) shortest = q;
        count++;
    }
    return shortest && count >= SESSIONS_MAX[command] ? shortest : open_queue(all, command, group, is_large);
}

static void enqueue(struct fetches *all, enum fetch_command command, const struct fetch *f) {
    bool is_use = command == COMMAND_OF_USED;
    struct fetch_queue *q = choose_queue(all, command, group_of(all->host, f), !is_use && may_be_large(f));
    struct fetch *kept = mem_alloc(sizeof *f + f->key.len);
    *kept = (struct fetch){{0}, f->number, f->database, bytes_of(kept + 1, f->key.len), f->question, .is_open = !is_use};
    if (f->key.len) memcpy(kept + 1, f->key.data, f->key.len);
    fifo_add(&q->fetches, &kept->link, kept);
    q->count++;
    all->open_uses += is_use;
    if (!is_use) table_insert(&all->open, remote_hash(f->number), kept, &all->account);
    leaf_charge(all->leaf, (int64_t)(sizeof *f + f->key.len));

    const struct command *c = fetch_command(command);
    struct buf question = {0};
    fetch_question_pack(&f->question, &question);
    const struct bytes argv[] = {bytes_str(c->name), f->key, buf_bytes(&question)};
    leaf_session_add(q->session, &(struct leaf_request){f->number, f->database, .command = c, .argv = argv, .argc = (size_t)c->arity});
    buf_fini(&question);
}

/* -------------------------------------------------------------------- items */

static void unpack_key(struct unpacker *u, struct fetch *f) {
    f->database = (unsigned)unpack_at_most(u, DATABASES_MAX - 1);
    f->key = unpack_text(u);
}

/* A key that the user may not read gets no entry, or the leaf would learn when it changes. Nor does it get its true id: tags have
 * the same hash, so the leaf could guess the names in PURGED. */
static void begin(struct fetches *all, struct fetch *f) {
    const struct host *h = all->host;
    uint64_t most = (uint64_t)config_integer(h->config, OPTION_LEAF_MAX_COPIES);
    f->question.types = readable_types(all, f);
    f->question.id = f->question.types ? id_of(h, f) : copy_id(hash_content(f->key, f->database));
    if (may_be_large(f) && (all->large_queues || !leaf_has_large_room(all->leaf))) f->question.flags |= FETCH_IF_SMALL;
    tell(all, COPY_STARTED, f, bytes_str(""));
    bool is_tracked = f->question.types && copy_index_add(host_copy_index(h), &all->invalidations.holder, f->question.id, most);
    if (!is_tracked || !may_be_copied(h, f))
        tell(all, COPY_UNCOPIED, f, bytes_str(""));
    else if (!is_within_limits(all, f))
        tell(all, COPY_FAILED, f, bytes_str(""));
    else
        enqueue(all, COMMAND_OF_FETCH, f);
}

static void tell_tracked(struct fetches *all) {
    struct buf count = {0};
    if (!all->tracked) return;
    pack_number(&count, all->tracked);
    tell(all, COPY_TRACKED, &(struct fetch){.number = all->first_tracked}, buf_bytes(&count));
    buf_fini(&count);
    all->tracked = 0;
}

static void begin_if_changed(struct fetches *all, struct fetch *f) {
    if (!copy_index_has(host_copy_index(all->host), &all->invalidations.holder, id_of(all->host, f))) {
        begin(all, f);
        return;
    }
    if (f->number != all->first_tracked + all->tracked) tell_tracked(all);
    if (!all->tracked++) all->first_tracked = f->number;
}

static void take_fetch(struct fetches *all, struct unpacker *u) {
    struct fetch f = {.number = unpack_number(u)};
    unpack_key(u, &f);
    f.question.flags = unpack_at_most(u, FETCH_IF_CHANGED);
    f.question.digest = unpack_number(u);
    f.question.bytes_max = min_u64(unpack_number(u), VALUE_BYTES_MAX);
    if (all->open.count >= FETCHES_OPEN_MAX || find_open(all, f.number)) unpack_fail(u);
    if (!u->bad) (f.question.flags == FETCH_IF_CHANGED ? begin_if_changed : begin)(all, &f);
}

static void take_cancel(struct fetches *all, struct unpacker *u) {
    struct fetch *f = find_open(all, unpack_number(u));
    if (!f) return;
    close_fetch(all, f);
    tell(all, COPY_CANCELLED, f, bytes_str(""));
}

static void take_used(struct fetches *all, struct unpacker *u) {
    struct fetch f = {0};
    unpack_key(u, &f);
    if (u->bad || all->open_uses >= USES_OPEN_MAX) return;
    if (readable_types(all, &f) && may_be_copied(all->host, &f)) enqueue(all, COMMAND_OF_USED, &f);
}

static void take_forget(struct fetches *all, struct unpacker *u, struct buf *unheld) {
    uint64_t id = unpack_at_most(u, COPY_ID_MAX);
    if (!u->bad && copy_index_forget(host_copy_index(all->host), &all->invalidations.holder, id)) buf_put(unheld, &id, sizeof id);
}

static void take_items(struct fetches *all, struct unpacker *frame, struct copy_streams *streams) {
    struct buf unheld = {0}; /* ids that no leaf has any more */
    while (unpack_more(frame)) {
        enum copy_request request = (enum copy_request)unpack_at_most(frame, COPY_REQUESTS - 1);
        if (request == COPY_FETCH)
            take_fetch(all, frame);
        else if (request == COPY_REFRESH)
            refreshes_take(&all->refreshes, all->leaf, frame);
        else if (request == COPY_USED)
            take_used(all, frame);
        else if (request == COPY_CANCEL)
            take_cancel(all, frame);
        else
            take_forget(all, frame, &unheld);
    }
    tell_tracked(all);
    if (streams) copy_streams_forget(streams, (const void *)unheld.data, unheld.len / sizeof(uint64_t));
    buf_fini(&unheld);
}

/* Another group has one entry for all leaves. Without this lock, one runner's FORGET could follow another's fetch, and remove its entry. */
static pthread_mutex_t *streams_lock(const struct host *h) { return leaves_common(h->leaves, LEAF_COPIES); }

static void take(void *state, struct unpacker *frame) {
    struct fetches *all = state;
    struct copy_streams *streams = all->host->router->copy_streams;
    if (streams) pthread_mutex_lock(streams_lock(all->host));
    take_items(all, frame, streams);
    if (streams) pthread_mutex_unlock(streams_lock(all->host));
}

/* -------------------------------------------------------------- the service */

static void *open_lock(struct host *h) {
    pthread_mutex_t *lock = mem_alloc(sizeof(pthread_mutex_t));
    (void)h;
    lock_init(lock, LOCK_MEMBER_FETCHES);
    return lock;
}

static void close_lock(void *lock) {
    pthread_mutex_destroy(lock);
    mem_free(lock);
}

static void *open_service(struct host *h, struct leaf_runner *r) {
    (void)r;
    return h;
}

static int64_t step(void *host, int64_t now_us) {
    struct copy_streams *streams = ((struct host *)host)->router->copy_streams;
    if (!streams) return INT64_MAX;
    pthread_mutex_lock(streams_lock(host));
    int64_t due_us = copy_streams_step(streams, now_us);
    pthread_mutex_unlock(streams_lock(host));
    return due_us;
}

static void *attach(void *host, struct leaf *leaf) {
    struct fetches *all = mem_zero(1, sizeof *all);
    all->leaf = leaf;
    all->host = host;
    invalidations_init(&all->invalidations, leaf);
    step(host, node_now(all->host->node).mono_us); /* ahead of the first heartbeat */
    return all;
}

static void detach(void *state) {
    struct fetches *all = state;
    while (all->queues.first) drop_first(all->queues.first->item);
    table_fini(&all->open, &all->account);
    refreshes_fini(&all->refreshes);
    invalidations_fini(&all->invalidations);
    user_drop(all->user);
    mem_free(all);
}

static void heartbeat(void *state) { invalidations_tell_ages(&((struct fetches *)state)->invalidations); }

const struct member_service copies_member_service = {.open_common = open_lock,
                                                     .close_common = close_lock,
                                                     .open = open_service,
                                                     .attach = attach,
                                                     .detach = detach,
                                                     .take = take,
                                                     .has_room = follow_room,
                                                     .heartbeat = heartbeat,
                                                     .step = step};
