#include "net/main/start_posix.h"

#include <unistd.h>

#include "core/os_posix.h"
#include "net/leaf/driver_posix.h"
#include "net/leaf/wire/link.h"
#include "net/node/defrag.h"
#include "net/peers/address.h"
#include "net/frontend/tls/client_openssl.h"

#define SHARDS_A_THREAD 16U

static const char NO_PEERS[] = "is no member of the cluster", NO_FILES[] = "stores nothing",
                  NO_RULES[] = "follows the rules of its members", NO_TOPOLOGY[] = "serves clients as a single server";

/* The ranges of option_table that only members may set. */
static const struct {
    enum option first, last;
    const char *why;
} FOR_MEMBERS[] = {
    {OPTION_JOIN, OPTION_JOIN, NO_PEERS},
    {OPTION_CLUSTER_KEY_FILE, OPTION_NODE_ID, NO_PEERS},
    {OPTION_ACL_REPLICATE, OPTION_ACL_REPLICATE, NO_PEERS},
    {OPTION_GROUP, OPTION_GROUPS, NO_PEERS},
    {OPTION_VOTER, OPTION_VOTERS, NO_PEERS},
    {OPTION_DECIDED_KEYS, OPTION_DECIDED_DATABASES, NO_RULES},
    {OPTION_FINAL_DELETES, OPTION_FINAL_DELETES, NO_RULES},
    {OPTION_LEAF_MISSING_WRITES_MS, OPTION_LEAF_MISSING_WRITES_MS, NO_RULES},
    {OPTION_ASK_PEERS, OPTION_CACHE_KEYS, NO_RULES},
    {OPTION_SPLIT_TRANSACTIONS, OPTION_SPLIT_TRANSACTIONS, NO_RULES},
    {OPTION_MIN_REPLICAS_TO_WRITE, OPTION_MIN_REPLICAS_TO_WRITE, NO_RULES},
    {OPTION_SSD_DIR, OPTION_SSD_THREADS, NO_FILES},
    {OPTION_APPENDONLY, OPTION_APPENDONLY, NO_FILES},
    {OPTION_SAVE, OPTION_SAVE, NO_FILES},
    {OPTION_OBJECT_STORE, OPTION_RESTORE_TO, NO_FILES},
    {OPTION_SENTINEL_PORT, OPTION_SENTINEL_PORT, NO_TOPOLOGY},
    {OPTION_SENTINEL_TLS_PORT, OPTION_SENTINEL_TLS_PORT, NO_TOPOLOGY},
    {OPTION_CLUSTER_CLIENT_PORT, OPTION_CLUSTER_CLIENT_PORT, NO_TOPOLOGY},
    {OPTION_CLUSTER_CLIENT_TLS_PORT, OPTION_CLUSTER_CLIENT_TLS_PORT, NO_TOPOLOGY},
};

static bool is_default(size_t option, struct bytes value) {
    struct config *defaults = options_new();
    struct buf usual = {0};
    options_default_as_leaf(defaults);
    config_text(defaults, (int)option, &usual);
    bool is_equal = bytes_equal(value, buf_bytes(&usual));
    buf_fini(&usual);
    config_free(defaults);
    return is_equal;
}

/* Rejects leaf options without `upstream`: the node would form its own cluster, and accept writes that reach no member. */
bool leaf_is_not_meant(struct app *a) {
    bool good = true;
    for (int i = OPTION_UPSTREAM_USER; i <= OPTION_UPSTREAM_TLS && good; i++) {
        struct buf value = {0};
        config_text(a->config, i, &value);
        good = !config_is_set(a->config, i) || is_default((size_t)i, buf_bytes(&value)) ||
               BUF_FAIL(&a->error, "%s is for a leaf, but upstream is empty. Set upstream to HOST:PORT of members", option_table[i].name);
        buf_fini(&value);
    }
    return good;
}

/* An entry with @ is not shown, since it may have a password. */
static bool check_address(const char *entry, struct buf *error) {
    struct address at;
    if (strpbrk(entry, "@/"))
        return BUF_FAIL(error, "upstream takes host:port, not a URL; see upstream-user, upstream-password-file and upstream-tls");
    return (address_read(entry, &at) && config_is_host(bytes_str(at.host))) ||
           BUF_FAIL(error, "upstream: '%.200s' is not host:port, such as cache.example.com:6379 or [::1]:6379", entry);
}

static bool check_addresses(struct bytes text, struct buf *error) {
    struct buf list = {0};
    char *rest = NULL;
    buf_put_bytes(&list, text);
    const char *entry = strtok_r(buf_c_string(&list), ", ", &rest);
    bool good = check_address(entry ? entry : "", error);
    while (good && (entry = strtok_r(NULL, ", ", &rest))) good = check_address(entry, error);
    buf_fini(&list);
    return good;
}

/* A leaf's default is allowed, so that `appendonly no` is no error. */
static bool allows(size_t option, struct bytes value, struct buf *error) {
    const char *why = NULL;
    if (option == OPTION_UPSTREAM) return check_addresses(value, error);
    for (size_t i = 0; i < sizeof FOR_MEMBERS / sizeof *FOR_MEMBERS; i++)
        if (option >= FOR_MEMBERS[i].first && option <= FOR_MEMBERS[i].last) why = FOR_MEMBERS[i].why;
    if (!why || !value.len || is_default(option, value)) return true;
    return BUF_FAIL(error, "%s does not go with upstream: a leaf %s. %s", option_table[option].name, why,
                    option == OPTION_APPENDONLY ? "Set appendonly no" : "Set it only on members");
}

static bool member_allows(size_t option, struct bytes value, struct buf *error) {
    return option != OPTION_UPSTREAM || !value.len || BUF_FAIL(error, "this node is a member; a leaf must have upstream from its start");
}

bool leaf_allows(const struct app *a, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) {
    for (size_t i = 0, option; i < count; i++) {
        if (!config_find(a->config, pairs[i].name, &option) || (a->host.upstream ? allows : member_allows)(option, pairs[i].value, error))
            continue;
        *failed = i;
        return false;
    }
    return true;
}

static bool check_options(struct app *a) {
    bool good = true;
    for (int i = 0; i < OPTION_COUNT && good; i++) {
        struct buf value = {0};
        if (config_is_set(a->config, i)) config_text(a->config, i, &value);
        good = allows((size_t)i, buf_bytes(&value), &a->error);
        if (i == OPTION_LEAF_NAME && value.len && !link_is_name(buf_bytes(&value)))
            good = BUF_FAIL(&a->error, "leaf-name must have at most %d bytes, and no spaces or control characters", LEAF_NAME_MAX);
        buf_fini(&value);
    }
    return good;
}

/* Refuses the dir of a former member: its last writes may be nowhere else, and its peers would wait for it. */
static bool check_dir(struct app *a) {
    char *dir = option_text(a, OPTION_DIR);
    struct buf path = {0};
    buf_printf(&path, "%s/node-id%c", dir, 0);
    bool good = !config_is_set(a->config, OPTION_DIR) || access((const char *)path.data, F_OK) != 0;
    if (!good)
        buf_printf(&a->error,
                   "dir %s has the data of a member, which a leaf would not serve. A leaf needs no dir: remove that option. "
                   "To retire the member, start it without upstream and send it ANNEAL LEAVE",
                   dir);
    buf_fini(&path);
    mem_free(dir);
    return good;
}

bool leaf_check(struct app *a) {
    if (!check_options(a) || !check_dir(a)) return false;
    if (config_bool(a->config, OPTION_UPSTREAM_TLS) && !tls_client_check(a->config, &a->error)) return false;
    struct buf password = {0};
    bool good = leaf_driver_read_password(a->config, &password, &a->error);
    options_warn_of_spaces("upstream-password-file", buf_bytes(&password));
    buf_fini(&password);
    return good;
}

bool leaf_start_node(struct app *a) {
    if (!leaf_check(a)) return false;
    a->cluster_name = option_text(a, OPTION_CLUSTER_NAME);
    struct node_config config = {.clock = os_clock(),
                                 .shards = (uint32_t)config_integer(a->config, OPTION_SHARDS),
                                 .cluster_name = a->cluster_name,
                                 .threads = start_thread_count(a),
                                 .node_id = os_entropy() | 1,
                                 .log_bytes_max = (uint64_t)config_integer(a->config, OPTION_GOSSIP_LOG_BYTES),
                                 .gossip = {GOSSIP_CONFIG_DEFAULT}};
    if (!config_is_set(a->config, OPTION_SHARDS) && config.shards > config.threads * SHARDS_A_THREAD)
        config.shards = config.threads * SHARDS_A_THREAD;
    lanes_plan(config.threads);
    a->node = node_new(&config);
    a->node->defrag = defrag_new(a->node, a->config);
    return true;
}
