#include "net/clients/peer_guard.h"

#include "core/log.h"
#include "net/clients/accounts.h"
#include "net/clients/host.h"
#include "net/node/mesh.h"
#include "net/options/options.h"

#define MAKE_KEY "openssl rand -hex 32 > cluster.key, the same file on all nodes, and start them with --cluster-key-file cluster.key"

/* A default user that may not read and write all keys asks for a login, too. */
static bool asks_login(const struct host *h, const struct user *default_user) {
    enum { NO, YES, OPTIONAL };
    int64_t certificates = config_integer(h->config, OPTION_TLS_AUTH_CLIENTS);
    return (h->peer_guard.has_tls && certificates == YES) || !user_is_open(default_user) ||
           !user_may_all_keys(default_user, "get", MAY_READ) || !user_may_all_keys(default_user, "set", MAY_WRITE);
}

static bool asks_login_now(struct host *h) {
    struct user *user = users_user(&h->accounts->users, h->accounts->users.fallback);
    bool asks = asks_login(h, user);
    user_drop(user);
    return asks;
}

static bool has_members(const struct node *node) {
    struct member_info *members;
    bool has = false;
    for (size_t count = node_list_members(node, &members), i = 1; i < count; i++)
        has |= members[i].status != MEMBER_LEFT && members[i].status != MEMBER_GONE && *members[i].address;
    mem_free(members);
    return has;
}

/* --check-config has no node. */
static bool has_peers(const struct host *h) {
    return h->peer_guard.has_join || (h->node && (has_members(h->node) || (h->node->mesh && has_members(h->node->mesh))));
}

bool peer_guard_allows_login(const struct host *h, struct buf *error) {
    if (!h->peer_guard.is_keyless || !has_peers(h)) return true;
    return BUF_FAIL(error, "a cluster that asks its clients to log in needs a key, or any process could join it: " MAKE_KEY);
}

bool peer_guard_allows(const struct host *h, const struct user *default_user, struct buf *error) {
    return !h->peer_guard.is_keyless || h->peer_guard.is_closed || !asks_login(h, default_user) || peer_guard_allows_login(h, error);
}

bool peer_guard_allows_start(struct host *h, struct buf *error) { return !asks_login_now(h) || peer_guard_allows_login(h, error); }

void peer_guard_follow(struct host *h) {
    struct peer_guard *guard = &h->peer_guard;
    struct keyring keys = {0};
    if (!guard->is_keyless || guard->is_closed == asks_login_now(h)) return;
    guard->is_closed = !guard->is_closed;
    keyring_well_known(&keys, KEYRING_GOSSIP);
    for (size_t at = 0; guard->is_closed && at < KEYRING_KEY_BYTES; at += sizeof(uint64_t))
        memcpy(keys.key[0] + at, &(uint64_t){h->node->clock.entropy(h->node->clock.self)}, sizeof(uint64_t));
    node_set_keys(h->node, &keys);
    if (guard->is_closed)
        log_line(has_peers(h) ? LOG_WARNING : LOG_NOTICE, "clients must log in, so this node admits no peers. For a cluster: " MAKE_KEY);
}
