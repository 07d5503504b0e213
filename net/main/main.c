/* anneal-server: reads the options, starts a node, its peers and its clients, and waits for a signal that ends it. */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "core/sampled.h"
#include "core/config_posix.h"
#include "core/cores_posix.h"
#include "core/daemon_posix.h"
#include "core/os_posix.h"
#include "core/stack_posix.h"
#include "core/version.h"
#include "gossip/members/node_name.h"
#include "net/tools/backup/tool_posix.h"
#include "net/clients/accounts.h"
#include "net/clients/scripts.h"
#include "net/clients/sentinel.h"
#include "net/clients/user_files.h"
#include "net/engine/command.h"
#include "net/engine/renames.h"
#include "net/tools/init/init_posix.h"
#include "net/main/bind_posix.h"
#include "net/main/start_posix.h"
#include "net/tools/doctor/doctor.h"
#include "net/tools/doctor/health.h"
#include "net/node/defrag.h"
#include "net/main/durable_posix.h"
#include "net/frontend/http/report.h"
#include "net/frontend/http/web.h"
#include "net/tools/import/files/peers_posix.h"
#include "net/tools/import/importer_posix.h"
#include "net/main/jobs_posix.h"
#include "net/leaf/driver_posix.h"
#include "net/main/logfile_posix.h"
#include "net/metrics.h"
#include "net/options/options.h"
#include "net/ordered/ordering.h"
#include "net/routing/cross_group/redo.h"
#include "net/peers/replicator_nng.h"
#include "net/frontend/server/clients.h"
#include "net/frontend/tls/tls.h"
#include "net/groups/group.h"

#define REMEMBER_US 1000000
#define LAST_REPLIES_US 1000000
#define SENTINEL_US 100000

/* --------------------------------------------------------------- starting */

/* Prints the error and ends the process, without closing what is open. */
static int complain(struct app *a) {
    logfile_last_error(buf_bytes(&a->error));
    status_tell(buf_bytes(&a->error));
    _exit(1);
}

/* A signal came while the node was loading its data. */
static int give_up(struct app *a) {
    log_line(LOG_NOTICE, "bye: %.*s", (int)a->error.len, (char *)a->error.data);
    logfile_flush();
    _exit(0);
}

static void put_options(const struct app *a, struct buf *out) {
    static const struct {
        const char *heading;
        enum option first;
    } sections[] = {
#define X(heading, first) {heading, OPTION_##first},
        OPTION_SECTIONS(X)
#undef X
            {"", OPTION_COUNT},
    };
    static const enum option common[] = {COMMON_OPTIONS};
    buf_put_str(out, "\n" COMMON_OPTIONS_HEADING "\n");
    for (size_t i = 0; i < sizeof common / sizeof *common; i++) config_help(a->config, common[i], common[i] + 1, out);
    for (size_t i = 0; sections[i].first != OPTION_COUNT; i++) {
        buf_printf(out, "\n%s\n", sections[i].heading);
        config_help(a->config, sections[i].first, sections[i + 1].first, out);
    }
}

static int help(struct app *a) {
    struct buf text = {0};
    put_options(a, &text);
    printf("anneal-server %s: a cache for Redis clients. Every node of a cluster answers reads and writes.\n\n"
           "Usage: anneal-server [config-file] [--name value ...]\n\n"
           "  anneal-server                                             one node, for clients on this machine\n"
           "  anneal-server --port 6380 --dir b --join 127.0.0.1:16379  a second node, which joins the first\n"
           "  anneal-server --port 6381 --upstream 127.0.0.1:6379       a leaf, which keeps copies of what its clients read\n"
           "  anneal-server --init DIR eu=HOST us=HOST ap=HOST          write the files of a secure cluster; see --init --help\n"
           "  anneal-server --backup FILE redis://host:port             back up the cluster of that node\n"
           "  anneal-server --restore FILE redis://host:port            write a backup into a cluster\n"
           "  anneal-server --check-config FILE [--name value ...]      check options and their files, without starting\n"
           "  anneal-server --help WORD                                 list the options that mention this word\n"
           "  anneal-server --commands                                  list the commands that clients can use\n"
           "  anneal-server --metrics                                   list the fields of INFO\n"
           "  anneal-server --version                                   print the version\n\n"
           "The config file has one option per line, as redis.conf does: port 6380\n"
           "Variables such as ANNEAL_MAXMEMORY=2gb override the file, and the command line overrides both.\n"
           "The common options come first, then all options by topic, each with its [default].\n%.*s",
           ANNEAL_VERSION, (int)text.len, (char *)text.data);
    buf_fini(&text);
    config_free(a->config);
    return 0;
}

static int search_help(struct app *a, const char *word) {
    struct buf text = {0};
    bool found = config_help_search(a->config, word, &text);
    fwrite(text.data, 1, text.len, found ? stdout : stderr);
    buf_fini(&text);
    config_free(a->config);
    return !found;
}

static void put_version(struct buf *out) { buf_printf(out, "anneal-server %s\n", ANNEAL_VERSION); }

static int print_list(struct app *a, void (*write_list)(struct buf *out)) {
    struct buf text = {0};
    write_list(&text);
    bool written = fwrite(text.data, 1, text.len, stdout) == text.len && fflush(stdout) == 0;
    buf_fini(&text);
    config_free(a->config);
    return !written;
}

static bool load_options(struct app *a, int argc, char **argv) {
    if (argc > 1 && strncmp(argv[1], "--", 2) != 0) a->config_file = argv[1];
    int first = a->config_file ? 2 : 1;
    a->argc = argc - first;
    a->argv = argv + first;
    return start_load_options(a, a->config, &a->error) && renames_read(a->config, &a->renames, &a->error);
}

/* ---------------------------------------------------------------- running */

static bool port_kill(void *arg, uint64_t id) { return clients_kill(((struct app *)arg)->clients, id); }
static void port_shutdown(void *arg) {
    (void)arg;
    kill(getpid(), SIGTERM);
}
static struct process_usage port_usage(void *arg) {
    struct process_usage usage = os_usage();
    struct peers_stats peers = {0};
    usage.connections_rejected = clients_rejected(((struct app *)arg)->clients);
    usage.client_buffer_bytes = clients_buffer_bytes(((struct app *)arg)->clients);
    if (((struct app *)arg)->replicator) replicator_stats(((struct app *)arg)->replicator, &peers);
    usage.strangers = peers.strangers;
    usage.strangers_ended = peers.strangers_ended;
    return usage;
}
static uint64_t port_memory_bytes(void) { return SAMPLED(os_memory_bytes(), os_mono_us()); }
static void port_traffic(void *arg, struct host_traffic *out) {
    struct server_traffic now = clients_traffic(((struct app *)arg)->clients);
    out->received = now.received;
    out->sent = now.sent;
    out->reads = now.reads;
    out->writes = now.writes;
}

static bool port_run(void *arg, struct job *job) { return jobs_run(&((struct app *)arg)->jobs, job); }

static const char *port_import_begin(void *arg, struct bytes url, bool is_cluster) {
    return importer_follow(((struct app *)arg)->importer, url, is_cluster);
}
static bool port_import_end(void *arg) { return importer_end(((struct app *)arg)->importer); }
static void port_import_status(void *arg, struct import_status *out) { importer_status(((struct app *)arg)->importer, out); }

static enum status port_rewrite(void *arg, struct buf *error) {
    struct app *a = arg;
    if (!a->config_file) {
        buf_put_str(error, "The server is running without a config file");
        return STATUS_ERR_INVALID;
    }
    return config_save(a->config, a->config_file, error);
}

static bool asks_for_login(const struct app *a, struct config_pair pair) {
    size_t option;
    if (!config_find(a->config, pair.name, &option)) return false;
    return option == OPTION_REQUIREPASS ? pair.value.len : option == OPTION_TLS_AUTH_CLIENTS && a->tls && bytes_is(pair.value, "yes");
}

static enum status port_set(void *arg, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) {
    struct app *a = arg;
    if (!leaf_allows(a, pairs, count, failed, error)) return STATUS_ERR_INVALID;
    if (!listeners_allow(a, pairs, count, failed, error)) return STATUS_ERR_INVALID;
    for (*failed = 0; *failed < count; ++*failed)
        if (asks_for_login(a, pairs[*failed]) && !peer_guard_allows_login(&a->host, error)) return STATUS_ERR_INVALID;
    enum status status = a->tls ? tls_set_options(a->tls, pairs, count, failed, error) : config_set(a->config, pairs, count, failed, error);
    if (status == STATUS_OK) listeners_follow_options(a);
    if (a->tls) accounts_follow_certificates(&a->host);
    logfile_follow_options(a->config);
    start_fit_removal_log(a);
    return status;
}

struct joining {
    struct app *app;
    int signals;
};

static bool has_signal(int signals) { return poll(&(struct pollfd){.fd = signals, .events = POLLIN}, 1, 0) > 0; }

/* Every wait of a start asks this, so a long one shows as a health condition. */
static bool is_interrupted(void *joining) {
    struct joining *j = joining;
    health_tick(&j->app->host);
    return has_signal(j->signals);
}

/* Loads the data of the node. Clients are connected already, and get the error LOADING. */
static bool load(struct app *a, int signals) {
    char *dir = option_text(a, OPTION_DIR);
    struct joining j = {a, signals};
    health_tick(&a->host);
    a->durable = durable_open(&a->host, dir, a->cluster_name, is_interrupted, &j, &a->error);
    mem_free(dir);
    if (a->durable && a->host.peer_guard.is_keyless) accounts_follow_cluster(&a->host, true); /* before any peer is heard */
    return a->durable && peer_guard_allows_start(&a->host, &a->error) && consensus_threads_open(a, is_interrupted, &j);
}

#define JOIN_LOOK_US 10000

/* Returns false if a signal has come. */
static bool gossip_briefly(void *joining) {
    struct joining *j = joining;
    replicator_run(j->app->replicator, j->app->node, j->signals, node_now(j->app->node).mono_us + JOIN_LOOK_US);
    return !is_interrupted(j);
}

/* Gets the data of the other nodes, or else those of Redis's files. Clients still get the error LOADING. */
static void join(struct app *a, struct load_peers *peers) {
    atomic_store(&a->host.joining, true);
    if (!importer_load_file(a->importer, peers, &a->error)) complain(a);
    load_progress_end(&a->host.load_progress);
    load_peers_await(peers);
    if (!slots_threads_joined(a)) complain(a);
    while (!global_state_is_current(host_global_state(&a->host)) && load_peers_gossip(peers)) {}
    accounts_follow_cluster(&a->host, true);
    write_guards_count_peers(&a->host);
    doctor_tick(&a->host);
    if (peers->is_stopped) return; /* it may lack keys */
    redo_tick(&a->host);
    atomic_store(&a->host.loading, false);
    atomic_store(&a->host.joining, false);
}

static bool open_clients(struct app *a) {
    struct host_ports ports = {.kill = port_kill, .shutdown = port_shutdown, .wake = wake_sessions, .rewrite = port_rewrite, .set = port_set,
                               .import_begin = port_import_begin, .import_end = port_import_end, .import_status = port_import_status,
                               .run = port_run, .usage = port_usage, .traffic = port_traffic, .memory_bytes = port_memory_bytes, .arg = a};
    a->importer = importer_new(&a->host);
    jobs_init(&a->jobs, wake_sessions, a);
    bind_announce_name(a->config);
    host_init(&a->host, a->node, a->config, &ports);
    if (!a->host.upstream) a->host.peer_guard = start_peer_guard(a);
    a->host.renames = a->renames;
    a->host.config_file = a->config_file;
    atomic_store(&a->host.loading, !a->host.upstream);
    if (!user_files_load(&a->host, NULL, &a->error)) return false;
    if (tls_is_wanted(a->config) && !(a->tls = tls_open(&a->host, &a->error))) return false;
    return listeners_open(a);
}

/* Opened before the data are loaded, so that it can tell how far the node is. */
static bool open_web(struct app *a) {
    uint16_t port = (uint16_t)config_integer(a->config, OPTION_HTTP_PORT);
    struct listener secure = {.port = (uint16_t)config_integer(a->config, OPTION_HTTP_TLS_PORT), .kind = &tls_kind, .settings = a->tls};
    a->node->report.arg = &a->host;
    a->node->report.write = report_write;
    if (a->node->mesh) a->node->mesh->report = a->node->report;
    if (!port && !secure.port) return true;
    char *bind = bind_resolve(a->config, OPTION_HTTP_BIND, &a->error);
    if (!bind) return false;
    enum status status = web_open(&a->host, bind, port, secure.port ? &secure : NULL, &a->web, &a->error);
    if (status == STATUS_OK && (!is_loopback(bind) || is_loopback(a->address))) atomic_store(&a->host.http_port, port);
    mem_free(bind);
    return status == STATUS_OK;
}

/* Blocks signals before any thread is started, since threads inherit that. The main thread reads those that end the server from a
 * descriptor, and reload_posix.c waits for SIGHUP. SIGXFSZ is ignored, so that a file that may not grow (ulimit -f) is handled like a
 * full disk. */
static int take_signals(void) {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGHUP);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
    sigdelset(&set, SIGHUP);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
    return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

static bool is_supervised(const struct app *a) {
    enum { NO, SYSTEMD, AUTO };
    int64_t who = config_integer(a->config, OPTION_SUPERVISED);
    return who == SYSTEMD || (who == AUTO && daemon_is_supervised());
}

/* Says that the data are loaded and clients are served. The server works without those who would like to know, so it only logs a failure.
 * Returns true if it has written the pid file. */
static bool announce(struct app *a, const char *pidfile) {
    struct buf why = {0};
    bool written = *pidfile && daemon_write_pid(pidfile, &why) == STATUS_OK;
    if (why.len) log_line(LOG_WARNING, "%.*s", (int)why.len, (char *)why.data);
    why.len = 0;
    if (is_supervised(a) && daemon_notify(bytes_str("READY=1"), &why) != STATUS_OK) log_line(LOG_WARNING, "%.*s", (int)why.len, (char *)why.data);
    buf_fini(&why);
    if (config_bool(a->config, OPTION_DAEMONIZE)) logfile_flush();
    daemon_ready();
    return written;
}

static void log_tls_ports(const struct app *a) {
    for (int i = OPTION_TLS_PORT; i <= OPTION_HTTP_TLS_PORT; i++)
        if (config_integer(a->config, i)) log_line(LOG_NOTICE, "TLS on port %lld (%s)", (long long)config_integer(a->config, i), option_table[i].name);
}

static int serve(struct app *a, int signals) {
    char *pidfile = option_text(a, OPTION_PIDFILE);
    log_line(LOG_NOTICE, "anneal %s: clients on port %u, node %s, %u shards", ANNEAL_VERSION,
             clients_port(a->clients), gossip_node_name(gossip_self(a->node->gossip).node, a->address).text,
             a->node->shard_count);
    log_tls_ports(a);
    if (config_integer(a->config, OPTION_HTTP_PORT)) log_line(LOG_NOTICE, "dashboard and /metrics on HTTP port %lld", (long long)config_integer(a->config, OPTION_HTTP_PORT));
    struct before_stop *before_stop = before_stop_new(a->node->gossip);
    before_stop_loaded(before_stop);
    if (!ordering_thread_open(a) || !slots_threads_open(a) || !leaves_thread_open(a)) complain(a);
    struct load_peers peers = {.host = &a->host, .meanwhile = gossip_briefly, .arg = &(struct joining){a, signals}};
    join(a, &peers);
    bool has_pidfile = announce(a, pidfile);
    while (!stop_take_signal(signals)) {
        int64_t wait_us = sentinel_tick(&a->host) ? SENTINEL_US : REMEMBER_US;
        replicator_run(a->replicator, a->node, signals, node_now(a->node).mono_us + wait_us);
        load_peers_await(&peers);
        before_stop_remember(before_stop);
        known_peers_note(a);
        write_guards_count_peers(&a->host);
        doctor_tick(&a->host);
    }
    status_thread_close(a->status);
    log_line(LOG_NOTICE, "stopping: disconnecting clients, then sending the last writes to peers");
    a->store_deadline_us = stop_store_deadline_us(a);
    if (a->web) web_close(a->web); /* first, so that load balancers send no more clients */
    ordering_thread_hand_over(a, ordering_prepare_stop);
    leaves_thread_hand_over(a);
    atomic_store(&a->host.scripts->ends, true);
    importer_stop(a->importer);
    slots_threads_hand_over(a);
    consensus_threads_hand_over(a);
    ordering_thread_hand_over(a, ordering_hand_over);
    sentinel_stop(&a->host);
    listeners_close(a);
    leaves_thread_stop(a);
    slots_threads_stop_serving(a);
    jobs_fini(&a->jobs);
    ordering_thread_close(a);
    consensus_threads_close(a);
    slots_threads_close(a);
    enum stop_code code = stop_node(a, before_stop, signals);
    before_stop_free(before_stop);
    ssd_threads_stop(a);
    clients_free(a->clients); /* only now, since durable_close may still wake clients */
    if (has_pidfile) unlink(pidfile);
    mem_free(pidfile);
    log_line(LOG_NOTICE, "bye");
    return (int)code;
}

static void close_host(struct app *a) {
    if (a->tls) tls_close(a->tls);
    importer_free(a->importer);
    host_fini(&a->host);
    defrag_free(a->node->defrag);
}

static int run_member(struct app *a, int signals) {
    struct peering_names names;
    if (!leaf_is_not_meant(a) || !check_owners(a)) return complain(a);
    if (!peering_open(a) || !start_node(a) || !ssd_threads_open(a) || !peering_names_open(a, &names)) return complain(a);
    if (!listeners_fit_clients(a) || !open_clients(a) || !open_web(a) || !ssd_threads_start(a)) return complain(a);
    struct reloader *reloader = reloader_open(a);
    if (!reloader) return complain(a);
    if (is_supervised(a)) a->status = status_thread_open(&a->host);
    if (!load(a, signals)) return has_signal(signals) ? give_up(a) : complain(a);
    int code = serve(a, signals);
    reloader_close(reloader);
    peering_names_close(&names);
    close_host(a);
    leaves_thread_free(a);
    replicator_count_in(a->replicator, NULL);
    node_free(a->node);
    ssd_threads_free(a);
    replicator_close(a->replicator);
    return code;
}

static void serve_as_leaf(struct app *a, struct leaf_driver *driver, int signals) {
    char *pidfile = option_text(a, OPTION_PIDFILE);
    log_line(LOG_NOTICE, "anneal %s: a leaf, with clients on port %u", ANNEAL_VERSION, clients_port(a->clients));
    log_tls_ports(a);
    bool has_pidfile = announce(a, pidfile);
    while (leaf_driver_run(driver, signals)) doctor_tick(&a->host);
    status_thread_close(a->status);
    log_line(LOG_NOTICE, "stopping: waiting for the last replies, then disconnecting clients");
    if (a->web) web_close(a->web);
    int64_t end_us = node_now(a->node).mono_us + LAST_REPLIES_US;
    while (upstream_is_busy(a->host.upstream) && us_until(a->node, end_us) > 0) leaf_driver_run(driver, -1);
    upstream_drive(a->host.upstream, NULL);
    importer_stop(a->importer);
    listeners_close(a);
    jobs_fini(&a->jobs);
    if (has_pidfile) unlink(pidfile);
    mem_free(pidfile);
    log_line(LOG_NOTICE, "bye");
}

static int run_leaf(struct app *a, int signals) {
    if (!leaf_start_node(a) || !listeners_fit_clients(a) || !open_clients(a) || !open_web(a)) return complain(a);
    struct leaf_driver *driver = leaf_driver_open(&a->host, &a->error);
    struct reloader *reloader = driver ? reloader_open(a) : NULL;
    if (!reloader) return complain(a);
    if (is_supervised(a)) a->status = status_thread_open(&a->host);
    serve_as_leaf(a, driver, signals);
    reloader_close(reloader);
    clients_free(a->clients);
    a->clients = NULL;
    leaf_driver_close(driver);
    close_host(a);
    node_free(a->node);
    return 0;
}

/* The kernel would fill the holes of the heap, which the allocator has given back, to make huge pages. */
static void disable_huge_pages(void) {
    if (prctl(PR_SET_THP_DISABLE, 1UL, 0UL, 0UL, 0UL) == 0) return;
    log_line(LOG_WARNING, "cannot disable transparent huge pages: %s. If /sys/kernel/mm/transparent_hugepage/enabled is 'always', set it to 'madvise'",
             strerror(errno));
}

static int run_node(struct app *a) {
    reloader_note_options(a);
    if (config_bool(a->config, OPTION_DAEMONIZE) && !is_supervised(a) && daemon_start(&a->error) != STATUS_OK) return complain(a);
    if (!logfile_open(a->config, &a->error)) return complain(a);
    options_log_doubts(a->config, a->config_file);
    if (config_bool(a->config, OPTION_DISABLE_THP)) disable_huge_pages();
    if (tls_is_wanted(a->config)) tls_reuse_buffers();
    if (config_integer(a->config, OPTION_MAXMEMORY)) mem_share_arena();
    int signals = take_signals();
    if (signals < 0) return complain(a);
    int code = upstream_is_wanted(a->config) ? run_leaf(a, signals) : run_member(a, signals);
    close(signals);
    return code;
}

static int run_main(int argc, char **argv) {
    struct app a = {.config = options_new()};
    config_hide_secrets(a.config, argc, argv);
    if (argc > 1 && (!strcmp(argv[1], "--help") || !strcmp(argv[1], "-h"))) return argc > 2 ? search_help(&a, argv[2]) : help(&a);
    if (argc == 2 && !strcmp(argv[1], "--commands")) return print_list(&a, command_list_markdown);
    if (argc == 2 && !strcmp(argv[1], "--metrics")) return print_list(&a, metrics_list_markdown);
    if (argc == 2 && (!strcmp(argv[1], "--version") || !strcmp(argv[1], "-v"))) return print_list(&a, put_version);
    config_know_memory(a.config, os_memory_bytes);
    if (argc > 1 && !strcmp(argv[1], "--init")) init_run(a.config, argc - 2, argv + 2);
    if (backup_tool_is_meant(argc, argv)) return backup_tool_run(a.config, argc, argv);
    bool only_checks = check_take_flag(&argc, argv);
    if (!load_options(&a, argc, argv)) return complain(&a);
    int code = only_checks ? check_config(&a) : run_node(&a);
    renames_free(a.renames);
    config_free(a.config);
    buf_fini(&a.join);
    buf_fini(&a.known_peers);
    mem_free(a.cluster_name);
    mem_free(a.region);
    mem_free(a.group);
    buf_fini(&a.error);
    return code;
}

int main(int argc, char **argv) { return stack_run_main(run_main, argc, argv); }
