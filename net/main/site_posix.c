#include "net/main/site_posix.h"

#include "core/log.h"
#include "core/os_posix.h"
#include "core/thread_posix.h"
#include "net/options/options.h"
#include "persist/archive/sites.h"

#define SITE_FILE "store-site"
#define SITE_FILE_BYTES_MAX 8192U
#define WAIT_US INT64_C(100000) /* signals are checked this often */
#define AGAIN_US INT64_C(1000000)
#define WATCH_US INT64_C(10000000)

_Static_assert(SITE_NAME_BYTES == GOSSIP_GROUP_MAX, "a site has the name of its group");

struct site_watch {
    struct site_watch_config config;
    char *group, *url;
    struct buf path; /* with a terminating 0 */
    enum site site;
    char folder[SITE_FOLDER_BYTES], past_folder[SITE_FOLDER_BYTES];
    struct store home, past; /* roots of object-store and restore-from; {0}: not open */
    uint64_t manifest;       /* the manifest that restore-to names */
    struct bell bell;
    bool is_checked, is_lost;
    struct {
        struct store_request request;
        char line[SITE_NAME_BYTES + 1];
        bool is_asked;
        int64_t next_us;
    } watch;
};

static int64_t now_us(const struct site_watch *s) { return node_now(s->config.host->node).mono_us; }
static const char *text_of(const struct buf *text) { return (const char *)text->data; }
static bool is_unconditional(const struct site_watch *s) { return config_bool(s->config.host->config, OPTION_OBJECT_STORE_UNCONDITIONAL); }

/* ----------------------------------------------------------------- requests */

static void close_store(struct store *store) {
    if (store->submit) store_close(store);
}

static bool open_stores(struct site_watch *s, struct buf *error) {
    struct archive_source source = {0};
    bool is_open = archiver_open_stores(s->config.host, (struct waker){bell_wake, &s->bell}, NULL, &s->home, &source, error);
    s->past = source.store;
    s->manifest = source.manifest;
    return is_open;
}

struct caller {
    struct site_watch *site_watch;
    struct store *store;
    struct buf *error;
    int64_t give_up_us; /* INT64_MAX: never. With a deadline, the first failure also ends the wait */
    bool has_complained;
};

static bool is_failure(const struct store_request *r) { return r->result == STORE_TRANSIENT || r->result == STORE_REFUSED; }

static bool waits(struct caller *c) {
    const struct site_watch_config *config = &c->site_watch->config;
    int64_t before_us = now_us(c->site_watch);
    bell_sleep(&c->site_watch->bell, WAIT_US);
    *config->patience_us -= now_us(c->site_watch) - before_us;
    if (!config->is_interrupted(config->arg)) return now_us(c->site_watch) < c->give_up_us;
    return BUF_FAIL(c->error, "stopped while loading");
}

/* A request can be cancelled only by closing the store. */
static bool ask_once(struct caller *c, struct store_request *r) {
    if (store_submit(c->store, r) != STATUS_OK) {
        store_answer(r, STORE_REFUSED, "the request is invalid");
        return true;
    }
    while (!store_poll(c->store)) {
        if (waits(c)) continue;
        store_close(c->store);
        return false;
    }
    return true;
}

static bool ask(void *self, struct store_request *r) {
    struct caller *c = self;
    while (ask_once(c, r)) {
        archiver_tell_wait(c->site_watch->config.host, is_failure(r) ? r->why : "");
        if (!is_failure(r)) return true;
        if (c->give_up_us != INT64_MAX) return false;
        if (!c->has_complained)
            log_line(LOG_WARNING, "object store: %s; this node asks each second where the objects of its group are", r->why);
        c->has_complained = true;
        for (int64_t again_us = now_us(c->site_watch) + AGAIN_US; now_us(c->site_watch) < again_us;)
            if (!waits(c)) return false;
    }
    return false;
}

static int64_t end_of_patience(const struct site_watch *s) {
    const struct host *h = s->config.host;
    return now_us(s) + (h->has_own_data ? *s->config.patience_us : config_integer(h->config, OPTION_OBJECT_STORE_PATIENCE_MS) * 1000);
}

/* Appends the store's name and the reason to *error, and frees `why`. Returns true if there is no reason. */
static bool is_silent(const char *store, struct buf *why, struct buf *error) {
    bool is = !why->len;
    if (!is) buf_printf(error, "%s: %.*s", store, (int)why->len, text_of(why));
    buf_fini(why);
    return is;
}

/* ----------------------------------------------------------------- the file */

static void put_file(const struct site_watch *s, enum site site, struct buf *out) {
    char folder[SITE_FOLDER_BYTES] = "";
    if (site == SITE_BELOW) site_folder(folder, s->group);
    buf_printf(out, "%s\n%s\n%s\n", s->group, folder, s->url);
}

static void recall(struct site_watch *s) {
    struct buf file = {0}, text = {0};
    if (os_read_file(text_of(&s->path), SITE_FILE_BYTES_MAX, &file, &text) != STATUS_OK) file.len = 0;
    for (enum site site = SITE_ROOT; site <= SITE_BELOW; site++) {
        text.len = 0;
        put_file(s, site, &text);
        if (bytes_equal(buf_bytes(&file), buf_bytes(&text))) s->site = site;
    }
    buf_fini(&file);
    buf_fini(&text);
}

static bool remember(const struct site_watch *s, struct buf *error) {
    struct buf text = {0};
    put_file(s, s->site, &text);
    enum status status = os_write_file(text_of(&s->path), buf_bytes(&text), error);
    buf_fini(&text);
    return status == STATUS_OK;
}

/* ------------------------------------------------------------- restore-from */

static void judge_past(struct site_watch *s, const struct sites *past, struct buf *why) {
    const char *group = s->group;
    bool is_root = strcmp(past->root, group) == 0, is_below = !is_root && sites_has_below(past, group);
    bool has_groups = *past->root || past->count;
    if (*group ? has_groups && !is_below && !is_root : past->count > 0) {
        buf_put_str(why, "it has the groups ");
        sites_put_names(past, why);
        buf_printf(why, ", and this node is in %s. Restore each of them, on a node with its name as --group", *group ? group : "none");
    } else if (past->count && s->manifest) {
        buf_put_str(why, "each of its groups numbers its own manifests, so restore-to must be a time");
    } else if (*group && !has_groups && config_integer(s->config.host->config, OPTION_GROUPS) > 1) {
        buf_put_str(why, "it has no groups. Restore it as one group, with --groups 1, and add the others afterwards");
    }
    if (is_below) site_folder(s->past_folder, group);
}

/* *is_nameless: the store is of a cluster without groups. */
static bool find_past(struct site_watch *s, bool *is_nameless, struct buf *error) {
    struct buf why = {0};
    struct caller caller = {s, &s->past, &why, INT64_MAX, false};
    struct asker asker = {ask, &caller, &why};
    struct sites past = {0};
    if (sites_read_root(&asker, &past) && ((!*past.root && !*s->group) || sites_read_below(&asker, &past))) judge_past(s, &past, &why);
    *is_nameless = !*past.root && !past.count;
    sites_fini(&past);
    return is_silent("restore-from", &why, error);
}

/* ------------------------------------------------------------- object-store */

static bool find_home(struct site_watch *s, struct buf *error) {
    const struct host *h = s->config.host;
    struct keyring keys = {0};
    struct buf why = {0};
    struct caller caller = {s, &s->home, &why, s->site && h->has_own_data ? end_of_patience(s) : INT64_MAX, false};
    struct site_seeker seeker = {.group = s->group,
                                 .node = gossip_self(h->node->gossip).node,
                                 .keys = &keys,
                                 .remembered = s->site,
                                 .has_data = s->config.has_data,
                                 .has_siblings = config_integer(h->config, OPTION_GROUPS) > 1,
                                 .unconditional = is_unconditional(s)};
    keyring_cluster(&keys, bytes_str(h->node->cluster_name), h->node->shard_count);
    if (sites_settle(&(struct asker){ask, &caller, &why}, &seeker, &s->site)) s->watch.next_us = now_us(s) + WATCH_US;
    if (!is_silent("object store", &why, error)) return false;
    if (s->site == SITE_BELOW) site_folder(s->folder, seeker.group);
    log_line(LOG_NOTICE, "object store: the objects of the group %s are in %s", seeker.group, *s->folder ? s->folder : "its root");
    return (s->site == seeker.remembered || remember(s, error)) && (s->home.submit || open_stores(s, error));
}

static bool find(struct site_watch *s, struct buf *error) {
    const char *group = s->group;
    char *from = config_c_string(s->config.host->config, OPTION_RESTORE_FROM);
    bool is_nameless = false;
    bool restores = *from;
    mem_free(from);
    if (*group && !site_name_is_valid(bytes_str(group)))
        return BUF_FAIL(error, "group: \"%.40s\" cannot be the name of a folder in the object store", group);
    if (!*group && !restores) return true;
    recall(s);
    if (!open_stores(s, error) || (restores && !find_past(s, &is_nameless, error)) || (*group && !find_home(s, error))) return false;
    if (!is_nameless || s->site != SITE_BELOW || is_unconditional(s)) return true;
    return BUF_FAIL(error, "restore-from: it has no groups, and another group has restored it. Start this one without restore-from");
}

struct site_watch *site_watch_open(const struct site_watch_config *config, struct archiver_folders *out, struct buf *error) {
    struct site_watch *s = mem_zero(1, sizeof *s);
    s->config = *config;
    bell_init(&s->bell);
    s->group = config_c_string(config->host->config, OPTION_GROUP);
    s->url = config_c_string(config->host->config, OPTION_OBJECT_STORE);
    buf_printf(&s->path, "%s/" SITE_FILE, config->dir);
    buf_put_byte(&s->path, 0);
    if (!find(s, error)) {
        site_watch_close(s);
        return NULL;
    }
    close_store(&s->past);
    if (!*s->group) close_store(&s->home);
    *out = (struct archiver_folders){s->folder, s->past_folder};
    return s;
}

void site_watch_close(struct site_watch *s) {
    close_store(&s->home);
    close_store(&s->past);
    store_request_fini(&s->watch.request);
    bell_fini(&s->bell);
    mem_free(s->group);
    buf_fini(&s->path);
    mem_free(s->url);
    mem_free(s);
}

bool site_watch_fits(struct site_watch *s, struct buf *error) {
    if (*s->group || s->is_checked) return true;
    struct buf why = {0}, ignored = {0};
    struct caller caller = {s, &s->home, &why, end_of_patience(s), false};
    struct asker asker = {ask, &caller, &ignored};
    struct sites home = {0};
    s->is_checked = true;
    if (open_stores(s, &ignored) && sites_read_root(&asker, &home) && *home.root && sites_read_below(&asker, &home) && home.count) {
        buf_put_str(&why, "it has the groups ");
        sites_put_names(&home, &why);
        buf_put_str(&why, ", and this node is in none. Set --group");
    }
    close_store(&s->home);
    close_store(&s->past);
    sites_fini(&home);
    buf_fini(&ignored);
    return is_silent("object store", &why, error);
}

/* ----------------------------------------------------------------- watching */

static void watch(struct site_watch *s, struct store_request request) {
    store_request_fini(&s->watch.request);
    s->watch.request = request;
    s->watch.is_asked = store_submit(&s->home, &s->watch.request) == STATUS_OK;
    s->watch.next_us = now_us(s) + WATCH_US;
}

static void take_marker(struct site_watch *s) {
    const char *group = s->group;
    char root[SITE_NAME_BYTES];
    if (s->watch.request.op != STORE_GET || !sites_marker_read(&s->watch.request, root)) return;
    if (!*root && s->site == SITE_ROOT) watch(s, sites_claim_request(group, is_unconditional(s), s->watch.line));
    s->is_lost = *root && !strcmp(root, group) != (s->site == SITE_ROOT);
    if (s->is_lost) log_line(LOG_WARNING, "object store: its root belongs to the group %s now, so this node stops; start it again", root);
}

bool site_watch_holds(struct site_watch *s, bool is_quiet) {
    if (!s->home.submit || s->is_lost) return !s->is_lost;
    if (s->watch.is_asked && store_poll(&s->home)) {
        s->watch.is_asked = false;
        take_marker(s);
    }
    if (!is_quiet && !s->watch.is_asked && now_us(s) >= s->watch.next_us) watch(s, sites_marker_request());
    return !s->is_lost;
}
