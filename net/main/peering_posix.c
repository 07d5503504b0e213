#include "net/main/start_posix.h"

#include <stdio.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/minmax.h"
#include "core/os_posix.h"
#include "gossip/members/joins.h"
#include "net/dial/dialler_posix.h"

#define EARLY_LOOKUPS 30U /* nodes that start together appear under their name within seconds */
#define EARLY_US SECOND_US
#define LATER_US (5 * SECOND_US)
#define PROBE_US (3 * SECOND_US) /* the timeout of a probe, and the pause after one that was not refused */
#define MISSES_LOGGED 10U        /* fewer misses are not logged, since they are normal at startup */

/* -------------------------------------------------------------------- ports */

/* gossip-port 0 means port + 10000, or any free port if `port` is 0 as well. */
static bool choose_ports(struct app *a, struct peers_config *out) {
    int64_t port = config_integer(a->config, OPTION_GOSSIP_PORT), client = config_integer(a->config, OPTION_PORT);
    if (!client) client = config_integer(a->config, OPTION_TLS_PORT);
    if (!port && client) port = client + 10000;
    if (port > UINT16_MAX) return BUF_FAIL(&a->error, "port %lld + 10000 is not a valid port: set gossip-port", (long long)client);
    out->ports = (struct peer_ports){(uint16_t)port, (uint16_t)config_integer(a->config, OPTION_GOSSIP_BROADCAST_PORT)};
    out->one_port = !out->ports.broadcast;
    if (out->one_port) out->ports.broadcast = out->ports.direct;
    return true;
}

/* Strangers (net/peers/inbound.h) may take at most a sixteenth of the file descriptors. */
static uint32_t strangers_max(void) {
    uint64_t most = os_files(UINT64_C(16) * PEER_STRANGERS) / 16;
    if (most > PEER_STRANGERS) return PEER_STRANGERS;
    return most ? (uint32_t)most : 1;
}

static bool listen_for_peers(struct app *a, const char *bind, struct peers_config config) {
    enum status status;
    config.host = bind;
    config.frame_bytes_max = GOSSIP_FRAME_BYTES_MAX;
    config.strangers_max = strangers_max();
    a->replicator = replicator_open(&config, &status);
    if (a->replicator) return true;
    buf_printf(&a->error, "cannot listen for peers on %s, ", bind);
    if (config.one_port)
        buf_printf(&a->error, "port %u (gossip-port)", config.ports.direct);
    else
        buf_printf(&a->error, "ports %u (gossip-port) and %u (gossip-broadcast-port)", config.ports.direct, config.ports.broadcast);
    return BUF_FAIL(&a->error, ": %s", status == STATUS_ERR_BUSY ? "something listens there already" : status_text(status));
}

static bool may_advertise(struct app *a, const char *bind, const char *advertise) {
    struct address advertised;
    bool any = strcmp(bind, "0.0.0.0") == 0 || !*bind || strcmp(bind, "::") == 0;
    if (*advertise ? address_read(advertise, &advertised) : !any) return true;
    if (*advertise) return BUF_FAIL(&a->error, "gossip-advertise: '%s' is not host:port", advertise);
    return BUF_FAIL(&a->error, "gossip-bind listens on every address: set gossip-advertise to the host:port that other nodes shall use");
}

/* The entries of the list are separated by commas or spaces. Those without a port get this node's. */
static bool complete_join(struct app *a, char *list, uint16_t port) {
    char *rest = NULL, text[GOSSIP_ADDRESS_MAX];
    size_t count = 0;
    for (const char *entry = strtok_r(list, ", ", &rest); entry; entry = strtok_r(NULL, ", ", &rest)) {
        struct address at;
        if (++count > GOSSIP_JOINS_MAX)
            return BUF_FAIL(&a->error, "join: more than %d addresses; one that can be reached is enough", GOSSIP_JOINS_MAX);
        if (!address_read_or(entry, port, &at) || !address_write(at.host, at.port, text))
            return BUF_FAIL(&a->error, "join: '%s' is not host:port", entry);
        buf_printf(&a->join, "%s%s", a->join.len ? "," : "", text);
    }
    buf_put_byte(&a->join, 0);
    return true;
}

static bool read_addresses(struct app *a, bool listens, struct peer_ports *ports) {
    char *bind = option_text(a, OPTION_GOSSIP_BIND), *advertise = option_text(a, OPTION_GOSSIP_ADVERTISE);
    known_peers_recall(a);
    char *join = option_text(a, OPTION_JOIN);
    struct peers_config config = PEERS_CONFIG_DEFAULT;
    bool good = may_advertise(a, bind, advertise) && choose_ports(a, &config) && (!listens || listen_for_peers(a, bind, config));
    *ports = a->replicator ? replicator_listens(a->replicator) : config.ports;
    address_of_node(bind, *ports, advertise, a->address);
    good = good && complete_join(a, join, ports->direct ? ports->direct : 1); /* --check-config has bound no port */
    mem_free(bind);
    mem_free(advertise);
    mem_free(join);
    return good;
}

bool peering_open(struct app *a) { return read_addresses(a, true, &(struct peer_ports){0}); }
bool peering_check(struct app *a, struct peer_ports *ports) { return read_addresses(a, false, ports); }

/* ------------------------------------------------------------------- probes */

static void step_probe(struct peering_probe *p) {
    struct dialler_result result;
    if (dialler_step(p->dialler, &result)) return;
    if (result.fd >= 0) close(result.fd);
    dialler_close(p->dialler);
    p->dialler = NULL;
    if (result.is_refused) memcpy(p->refused, p->address, sizeof p->refused);
    p->next_us = os_mono_us() + (result.is_refused ? 0 : PROBE_US);
}

/* nng does not say why a dial has failed, so this makes a connection of its own. A group and its mesh may ask in turns. */
bool peering_is_vacant(void *app, const char *address) {
    struct peering_probe *p = &((struct app *)app)->probe;
    if (p->dialler) step_probe(p);
    if (*p->refused && strcmp(p->refused, address) == 0) {
        *p->refused = 0;
        return true;
    }
    if (p->dialler || os_mono_us() < p->next_us || !address_read(address, &p->to)) return false;
    snprintf(p->address, sizeof p->address, "%s", address);
    p->dialler = dialler_open(&(struct dialler_config){.host = p->to.host, .port = p->to.port, .timeout_us = PROBE_US});
    return false;
}

/* -------------------------------------------------------------------- names */

static void tell_addresses(struct node *node, const char *entry, const char *addresses) {
    if (node->mesh) gossip_join_addresses(node->mesh->gossip, entry, addresses);
    gossip_join_addresses(node->gossip, entry, addresses);
}

static void tell_failure(struct node *node, const char *entry) {
    if (node->mesh) gossip_join_failed(node->mesh->gossip, entry);
    gossip_join_failed(node->gossip, entry);
}

static void log_lookup(struct join_name *name, const struct resolved *found) {
    name->misses = found->count ? 0 : name->misses + 1;
    if (found->has_failed && !name->has_failed)
        log_line(LOG_WARNING, "join: the lookup of %s has failed (%s), and is retried. Check the name servers", name->address.host,
                 found->error);
    if (name->misses == MISSES_LOGGED)
        log_line(LOG_NOTICE, "join: no address was found for %s (%s). It is looked up again every few seconds", name->address.host,
                 found->error);
    name->has_failed = found->has_failed;
}

static void tell_answer(struct node *node, const struct join_name *name, const struct resolved *found) {
    struct buf list = {0};
    for (uint32_t i = 0; i < found->count; i++) {
        char ip[INET6_ADDRSTRLEN], address[GOSSIP_ADDRESS_MAX];
        resolver_write_ip(&found->addresses[i], ip);
        if (address_write(ip, name->address.port, address)) buf_printf(&list, "%s,", address);
    }
    tell_addresses(node, name->entry, buf_c_string(&list));
    buf_fini(&list);
}

static int64_t look_up_names(void *arg) {
    struct peering_names *names = arg;
    struct resolved found;
    int64_t sleep_us = LATER_US;
    for (struct join_name *name = names->at; name < names->at + names->count; name++) {
        if (os_mono_us() >= name->due_us && resolver_ask(name->address.host, &found) == RESOLVER_DONE) {
            name->due_us = os_mono_us() + (name->lookups++ < EARLY_LOOKUPS ? EARLY_US : LATER_US);
            log_lookup(name, &found);
            if (found.has_failed)
                tell_failure(names->app->node, name->entry);
            else
                tell_answer(names->app->node, name, &found);
            replicator_wake(names->app->replicator);
        }
        int64_t left_us = name->due_us - os_mono_us();
        sleep_us = min_i64(sleep_us, left_us > 0 ? left_us : resolver_pause_us(name->due_us));
    }
    return sleep_us;
}

bool peering_names_open(struct app *a, struct peering_names *names) {
    *names = (struct peering_names){.app = a};
    bell_init(&names->stepper.bell);
    for (const char *list = (const char *)a->join.data; *list;) {
        struct join_name name = {.due_us = os_mono_us()};
        size_t len = strcspn(list, ",");
        snprintf(name.entry, sizeof name.entry, "%.*s", (int)len, list);
        list += len + (list[len] != 0);
        if (!address_read(name.entry, &name.address) || resolver_is_ip(name.address.host) || address_is_same(name.entry, a->address))
            continue;
        tell_addresses(a->node, name.entry, NULL);
        names->at[names->count++] = name;
    }
    return !names->count || stepper_start(&names->stepper, look_up_names, names) || BUF_FAIL(&a->error, "cannot start a thread");
}

void peering_names_close(struct peering_names *names) {
    if (names->count) steppers_stop(&names->stepper, 1);
    bell_fini(&names->stepper.bell);
    dialler_close(names->app->probe.dialler);
}
