#include "net/clients/accounts.h"

#include <assert.h>
#include <stdlib.h>

#include "core/locks.h"
#include "core/log.h"
#include "net/clients/session.h"
#include "net/node/cluster_facts.h"
#include "net/options/options.h"
#include "net/routing/routing.h"
#include "net/users/versions.h"

/* The users that all nodes share with acl-replicate. Their versions (net/users/versions.h) are fields of the hash that holds the scripts,
 * so they are replicated and stored like data, are never evicted, and outlive FLUSHALL.
 *
 * A user of the cluster takes the place of a node's own user of that name. The caller holds accounts.changing. */

#define PAUSE_US_A_FIELD 10 /* pause between reads, so that a hash with many scripts costs little */

struct shared_users {
    struct host *host;
    struct buf bytes; /* storage for the versions */
    struct version *versions;
    size_t count;
    uint64_t hash;    /* covers all versions */
    uint64_t changes; /* node->code.changes at the last read */
    int64_t look_us;
};

static struct shared_users *shared_users_new(struct host *h) {
    struct shared_users *s = mem_zero(1, sizeof *s);
    s->host = h;
    s->changes = UINT64_MAX;
    return s;
}

static void shared_users_free(struct shared_users *s) {
    buf_fini(&s->bytes);
    mem_free(s->versions);
    mem_free(s);
}

/* ----------------------------------------------------------------- reading */

/* Copies the versions out of the locked shard. Returns how many fields the hash has. */
static size_t copy_versions(struct shared_users *s, struct shard *shard, int64_t now_ms) {
    const struct key *key = shard_find(shard, s->host->node->code.key, now_ms);
    struct buf list = {0};
    struct scratch scratch;
    size_t at = 0, fields = 0;
    s->bytes.len = 0;
    for (const struct field *field; key && key_type(shard, key) == KEY_HASH && (field = key_field_next(key, KEY_HASH, &at)); fields++) {
        struct bytes name;
        if (!version_name(field_name(field), &name)) continue;
        struct version v = {field_name(field), field_value(shard, KEY_HASH, field, &scratch)};
        buf_put_bytes(&s->bytes, v.field);
        buf_put_bytes(&s->bytes, v.value);
        buf_put(&list, &v, sizeof v);
    }
    mem_free(s->versions);
    s->versions = (struct version *)(void *)list.data;
    s->count = list.len / sizeof *s->versions;
    return fields;
}

static void point_to_copies(struct shared_users *s) {
    const uint8_t *at = s->bytes.data;
    for (size_t i = 0; i < s->count; i++) {
        struct version *v = &s->versions[i];
        v->field.data = at;
        v->value.data = at + v->field.len;
        at += v->field.len + v->value.len;
    }
    if (s->count) qsort(s->versions, s->count, sizeof *s->versions, version_compare);
}

static struct bytes name_at(const struct shared_users *s, size_t i) {
    struct bytes name = {0};
    version_name(s->versions[i].field, &name);
    return name;
}

static struct versions versions_of(const struct shared_users *s, struct bytes name) {
    size_t from = 0, end = s->count;
    while (from < end) {
        size_t middle = (from + end) / 2;
        if (bytes_compare(name_at(s, middle), name) < 0)
            from = middle + 1;
        else
            end = middle;
    }
    while (end < s->count && bytes_equal(name_at(s, end), name)) end++;
    return end > from ? (struct versions){s->versions + from, end - from} : (struct versions){0};
}

/* While a node starts, logins are checked against its local users. Those clients must log in again if the cluster's passwords differ. */
static bool ends_connections(const struct shared_users *s, const struct account *old, const struct user *user, const struct merged *m) {
    if (!old) return false;
    if (old->deaths != m->deaths) return true;
    return atomic_load(&s->host->loading) && !user_is_same(old->user, user, 1U << USER_FLAGS | 1U << USER_PASSWORDS);
}

static void install(struct shared_users *s, struct bytes name, struct versions all, const struct account *old, struct session *by) {
    bool was_shared = old && old->is_shared;
    struct user *user = was_shared ? user_copy(old->user) : user_new(false);
    struct merged m = versions_merge(all, user);
    if (m.is_deleted || (!was_shared && m.parts != USER_ALL_PARTS)) { /* the other parts are on their way */
        user_drop(user);
        if (m.is_deleted && old) account_drop(accounts_install(s->host, name, NULL, true, by));
        return;
    }
    if (m.concurrent)
        log_line(LOG_WARNING,
                 "the user '%.*s' was changed on several nodes at the same time, and may do only what all these changes allow; "
                 "check it with ACL GETUSER",
                 (int)(name.len > 64 ? 64 : name.len), (const char *)name.data);
    struct account *account = accounts_install(s->host, name, user, ends_connections(s, old, user, &m), by);
    account->is_shared = true;
    account->deaths = m.deaths;
    account->versions = versions_hash(all);
    account_drop(account);
}

static void install_changed(struct shared_users *s, struct session *by) {
    for (size_t at = 0; at < s->count;) {
        struct bytes name = name_at(s, at);
        struct versions all = versions_of(s, name);
        struct account *old = users_find(&s->host->accounts->users, name);
        if (accounts_is_name(name) && !(old && old->is_shared && old->versions == versions_hash(all))) install(s, name, all, old, by);
        account_drop(old);
        at += all.count;
    }
}

static bool enter(struct shared_users *s, bool now, int64_t now_us) {
    struct host *h = s->host;
    if (now) {
        node_lock(h->node, h->node->code.shard);
        return true;
    }
    bool reads_disk = atomic_load(&h->loading) && !atomic_load(&h->joining);
    return !reads_disk && now_us >= s->look_us && s->changes != atomic_load(&h->node->code.changes) &&
           node_enter_merging(h->node, h->node->code.shard);
}

/* Reads the versions, and installs the changed users. Without `now` it runs only when due, and waits for no slow script. */
static void shared_users_follow(struct shared_users *s, bool now, struct session *by) {
    struct node *node = s->host->node;
    struct now time = node_now(node);
    if (!enter(s, now, time.mono_us)) return;
    s->changes = atomic_load(&node->code.changes);
    s->look_us = time.mono_us + PAUSE_US_A_FIELD * (int64_t)copy_versions(s, node->shards[node->code.shard], time.wall_ms);
    node_unlock(node, node->code.shard);
    point_to_copies(s);
    uint64_t before = s->hash;
    s->hash = versions_hash((struct versions){s->versions, s->count});
    if (s->hash != before) install_changed(s, by);
}

/* ----------------------------------------------------------------- writing */

static void write_part(struct node *node, struct versions all, const struct fresh_version *fresh, int64_t now_ms, struct buf *news) {
    struct shard *shard = node->shards[node->code.shard];
    struct buf field = {0}, value = {0};
    version_write(all, fresh, &field, &value);
    shard_set_field(shard, node->code.key, buf_bytes(&field), buf_bytes(&value), now_ms);
    for (size_t i = 0; i < all.count; i++) {
        if (version_part(&all.at[i]) != fresh->part) continue;
        shard_remove_field(shard, node->code.key, KEY_HASH, all.at[i].field, now_ms);
        cluster_facts_note_field(node, all.at[i].field, now_ms, news);
    }
    cluster_facts_note_field(node, buf_bytes(&field), now_ms, news); /* last, so that it is later than the floors */
    buf_fini(&field);
    buf_fini(&value);
}

/* Writes some parts of a user, or its deletion if `user` is NULL. This replaces the versions that shared_users_follow read last. */
static void shared_users_write(struct shared_users *s, struct bytes name, const struct user *user, unsigned parts, struct session *by) {
    struct node *node = s->host->node;
    struct versions all = versions_of(s, name);
    struct user *unused = user_new(false);
    struct merged m = versions_merge(all, unused);
    int64_t now_ms = node_now(node).wall_ms;
    struct buf news = {0};
    user_drop(unused);
    node_lock(node, node->code.shard);
    for (enum user_part part = 0; part < USER_PARTS; part++) {
        if (!((parts | ~m.parts) >> part & 1)) continue;
        uint64_t id = rng_mix(&(uint64_t){node->clock.entropy(node->clock.self) + s->hash});
        struct fresh_version fresh = {name, part, cluster_facts_version_id(node, id, now_ms), m.deaths + !user, user};
        write_part(node, all, &fresh, now_ms, &news);
    }
    routing_broadcast(s->host, &news);
    bool wrote = session_unlock(by, node, node->code.shard);
    if (wrote && !by) node_flush(node);
}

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
    if (is_default) peer_guard_follow(h);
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

static bool apply(struct host *h, struct shared_users *shared, struct bytes name, const struct user_rules *rules, bool is_command,
                  struct session *by, struct buf *error) {
    struct account *account = users_find(&h->accounts->users, name);
    struct user *user = account ? user_copy(account->user) : user_new(rules->all_channels);
    unsigned parts = account ? 0 : USER_ALL_PARTS;
    bool is_checked = is_command && account == h->accounts->users.fallback;
    bool good = user_apply(user, rules, &parts, error) && (!is_checked || peer_guard_allows(h, user, error));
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
    bool good = apply(h, shared, name, rules, true, by, error);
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
    if (!apply(h, shared, bytes_str(USER_DEFAULT), &rules, false, by, &error)) assert(false);
    if (by) atomic_store(&h->accounts->were_changed, true);
    end(h, shared, by);
    explicit_bzero(rule.data, rule.len);
    buf_fini(&rule);
}

void accounts_follow_certificates(struct host *h) {
    pthread_mutex_lock(&h->accounts->changing);
    peer_guard_follow(h);
    pthread_mutex_unlock(&h->accounts->changing);
}

void accounts_follow_cluster(struct host *h, bool now) {
    struct accounts *a = h->accounts;
    if (!a->shared || (now ? pthread_mutex_lock(&a->changing) : pthread_mutex_trylock(&a->changing)) != 0) return;
    shared_users_follow(a->shared, now, NULL);
    pthread_mutex_unlock(&a->changing);
}
