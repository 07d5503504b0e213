#include "net/clients/accounts.h"

#include <assert.h>

#include "core/locks.h"
#include "net/clients/session.h"
#include "net/clients/shared_users.h"
#include "net/options.h"

void accounts_open(struct host *h) {
    struct accounts *a = h->accounts = mem_zero(1, sizeof *a);
    users_init(&a->users);
    guesses_init(&a->guesses);
    denials_init(&a->denials);
    lock_init(&a->changing, LOCK_ACCOUNTS);
    if (config_bool(h->config, OPTION_ACL_REPLICATE)) a->shared = shared_users_new(h);
    accounts_follow_password(h, NULL);
}

void accounts_close(struct host *h) {
    struct accounts *a = h->accounts;
    if (a->shared) shared_users_free(a->shared);
    users_fini(&a->users);
    guesses_fini(&a->guesses);
    denials_fini(&a->denials);
    pthread_mutex_destroy(&a->changing);
    mem_free(a);
}

struct user_rules accounts_rules(const struct host *h, const struct bytes *words, size_t count) {
    return (struct user_rules){.words = words, .count = count, .all_channels = config_integer(h->config, OPTION_ACL_PUBSUB_DEFAULT) == 1};
}

bool accounts_is_name(struct bytes name) { return name.len && !rights_has_space(name); }

void accounts_deny(struct host *h, struct denial denial) {
    _Atomic uint64_t *const counters[] = {[DENIED_COMMAND] = &h->acl_access_denied_cmd,
                                          [DENIED_KEY] = &h->acl_access_denied_key,
                                          [DENIED_AUTH] = &h->acl_access_denied_auth,
                                          [DENIED_CHANNEL] = &h->acl_access_denied_channel,
                                          [DENIED_DATABASE] = &h->acl_access_denied_db};
    atomic_fetch_add(counters[denial.reason], 1);
    denial.at_ms = node_now(h->node).wall_ms;
    denials_add(&h->accounts->denials, &denial, (size_t)config_integer(h->config, OPTION_ACLLOG_MAX_LEN));
}

/* ------------------------------------------------------------- connections */

struct review {
    struct account *account;
    const struct user *user; /* NULL: all connections of the account end */
    struct session *by;
};

static void end_connection(const struct review *r, struct session *s) {
    const struct host_ports *ports = &s->host->ports;
    if (s == r->by)
        s->closing = true;
    else if (ports->kill)
        ports->kill(ports->arg, s->id);
}

static void review_subscription(void *review, struct session *s, enum subject subject, struct bytes name) {
    const struct review *r = review;
    if (s->login.account == r->account && !user_may_listen(r->user, name, subject == SUBJECT_PATTERN)) end_connection(r, s);
}

static void review_connections(struct host *h, struct review *r) {
    bool may_monitor = r->user && user_may(r->user, "monitor", NULL, 0);
    pthread_mutex_lock(&h->lock);
    for (struct session *s = h->sessions; s; s = s->next) {
        if (s->login.account != r->account) continue;
        atomic_store(&s->login.is_free, false);
        if (s->next_protocol && (r->user || atomic_load(&r->account->is_deleted)))
            outbox_ring(s->outbox); /* the session's protocol checks the user again, and notifies its client */
        else if (r->user ? atomic_load(&s->monitors) && !may_monitor : s->login.is_counted)
            end_connection(r, s);
    }
    if (r->user && h->sessions && !r->user->root.channels.all) pubsub_review(h->channels, review_subscription, r);
    pthread_mutex_unlock(&h->lock);
}

struct account *accounts_install(struct host *h, struct bytes name, struct user *user, bool ends_all, struct session *by) {
    struct users *users = &h->accounts->users;
    struct account *old = users_find(users, name), *account = NULL;
    bool had_one = old, is_default = old == users->fallback;
    if (!user && is_default) user = user_new(false);
    if (old && !is_default && (!user || ends_all)) users_delete(users, old);
    if (user) account = users_set(users, name, user);
    if (had_one) review_connections(h, &(struct review){old, ends_all ? NULL : user, by});
    account_drop(old);
    return account;
}

/* ----------------------------------------------------------------- changes */

/* With `everywhere`, the changes of other nodes are applied first. */
static struct shared_users *begin(struct host *h, bool everywhere, struct session *by) {
    struct shared_users *shared = everywhere ? h->accounts->shared : NULL;
    if (shared && by) { /* waits for a slow script first, since other threads wait for `changing` */
        session_lock(by, h->node, h->node->code.shard);
        session_unlock(by, h->node, h->node->code.shard);
    }
    pthread_mutex_lock(&h->accounts->changing);
    if (shared) shared_users_follow(shared, true, by);
    return shared;
}

static void change(struct host *h, struct shared_users *shared, struct bytes name, struct user *user, unsigned parts, struct session *by) {
    if (!shared) {
        account_drop(accounts_install(h, name, user, false, by));
        return;
    }
    shared_users_write(shared, name, user, parts, by);
    user_drop(user);
}

static void end(struct host *h, struct shared_users *shared, struct session *by) {
    if (shared) shared_users_follow(shared, true, by);
    pthread_mutex_unlock(&h->accounts->changing);
}

static bool apply(struct host *h, struct shared_users *shared, struct bytes name, const struct user_rules *rules, struct session *by,
                  struct buf *error) {
    struct account *account = users_find(&h->accounts->users, name);
    struct user *user = account ? user_copy(account->user) : user_new(rules->all_channels);
    unsigned parts = account ? 0 : USER_ALL_PARTS;
    bool good = user_apply(user, rules, &parts, error);
    if (good)
        change(h, shared, name, user, parts, by);
    else
        user_drop(user);
    account_drop(account);
    return good;
}

bool accounts_set(struct host *h, struct bytes name, const struct user_rules *rules, struct session *by, struct buf *error) {
    if (!accounts_is_name(name))
        return BUF_FAIL(error, "%s", name.len ? "Usernames can't contain spaces or null characters" : "Usernames can't be empty");
    struct shared_users *shared = begin(h, true, by);
    bool good = apply(h, shared, name, rules, by, error);
    if (good) atomic_store(&h->accounts->were_changed, true);
    end(h, shared, by);
    return good;
}

bool accounts_delete(struct host *h, struct bytes name, struct session *by) {
    struct shared_users *shared = begin(h, true, by);
    struct account *account = users_find(&h->accounts->users, name);
    bool was_there = account;
    if (was_there) {
        change(h, shared, name, NULL, USER_ALL_PARTS, by);
        atomic_store(&h->accounts->were_changed, true);
    }
    end(h, shared, by);
    account_drop(account);
    return was_there;
}

void accounts_replace(struct host *h, struct users *fresh, bool everywhere, struct session *by) {
    struct shared_users *shared = begin(h, everywhere, by);
    size_t count;
    struct account **old = users_list(&h->accounts->users, &count);
    for (size_t i = 0; i < count; i++) {
        struct account *kept = users_find(fresh, old[i]->name);
        if (!kept) change(h, shared, old[i]->name, NULL, USER_ALL_PARTS, by);
        account_drop(kept);
    }
    for (size_t i = 0; i < fresh->count; i++)
        change(h, shared, fresh->accounts[i]->name, user_keep(fresh->accounts[i]->user), USER_ALL_PARTS, by);
    end(h, shared, by);
    users_free_list(old, count);
}

/* Once the default user is replicated, a local change would be undone by the next shared_users_follow. */
void accounts_follow_password(struct host *h, struct session *by) {
    struct buf rule = {0}, error = {0};
    buf_put_byte(&rule, '>');
    config_string(h->config, OPTION_REQUIREPASS, &rule);
    const struct bytes words[] = {bytes_str("resetpass"), rule.len > 1 ? buf_bytes(&rule) : bytes_str("nopass")};
    struct user_rules rules = accounts_rules(h, words, 2);
    struct shared_users *shared = begin(h, atomic_load(&h->accounts->users.fallback->is_shared), by);
    if (!apply(h, shared, bytes_str(USER_DEFAULT), &rules, by, &error)) assert(false);
    if (by) atomic_store(&h->accounts->were_changed, true);
    end(h, shared, by);
    explicit_bzero(rule.data, rule.len);
    buf_fini(&rule);
}

void accounts_follow_cluster(struct host *h, bool now) {
    struct accounts *a = h->accounts;
    if (!a->shared || (now ? pthread_mutex_lock(&a->changing) : pthread_mutex_trylock(&a->changing)) != 0) return;
    shared_users_follow(a->shared, now, NULL);
    pthread_mutex_unlock(&a->changing);
}
