#include "net/clients/shared_users.h"

#include <stdlib.h>

#include "core/log.h"
#include "net/clients/accounts.h"
#include "net/clients/session.h"
#include "net/node/stamps.h"
#include "net/routing/routing.h"
#include "net/users/versions.h"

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

struct shared_users *shared_users_new(struct host *h) {
    struct shared_users *s = mem_zero(1, sizeof *s);
    s->host = h;
    s->changes = UINT64_MAX;
    return s;
}

void shared_users_free(struct shared_users *s) {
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

void shared_users_follow(struct shared_users *s, bool now, struct session *by) {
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
        stamps_note_field(node, all.at[i].field, now_ms, news);
    }
    stamps_note_field(node, buf_bytes(&field), now_ms, news); /* last, so that it is later than the floors */
    buf_fini(&field);
    buf_fini(&value);
}

void shared_users_write(struct shared_users *s, struct bytes name, const struct user *user, unsigned parts, struct session *by) {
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
        struct fresh_version fresh = {name, part, stamps_version_id(node, id, now_ms), m.deaths + !user, user};
        write_part(node, all, &fresh, now_ms, &news);
    }
    routing_broadcast(s->host, &news);
    bool wrote = session_unlock(by, node, node->code.shard);
    if (wrote && !by) node_flush(node);
}
