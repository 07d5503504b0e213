/* A key is fetched by
 *
 *     MULTI, INFO replication, PEXPIRETIME key, DUMP key, EXEC
 *
 * so its value belongs to the offset in that INFO. Redis 6 gets TIME and PTTL for the expiry. */
#include <stdio.h>

#include "core/clock_posix.h"
#include "core/minmax.h"
#include "core/pack.h"
#include "core/text.h"
#include "net/tools/import/follow_posix.h"
#include "net/options/options.h"

#define PIPELINE_KEYS 32U
#define PIPELINES_MAX 32U /* per round, since the fetched keys wait in memory for their offsets */
#define ROUND_BYTES (8U << 20)
#define PAUSE_MS 20    /* the pause between rounds, and between polls of a cluster */
#define PAUSE_FACTOR 4 /* this multiple of a round's duration is added, since DUMP of a large key blocks the source */

static struct bytes info_field(struct bytes info, const char *name) {
    while (info.len) {
        struct bytes line = text_take_until(&info, '\n');
        if (bytes_is(text_take_until(&line, ':'), name)) return text_take_until(&line, '\r');
    }
    return info;
}

static int64_t number_of(struct bytes text) {
    int64_t number;
    return bytes_to_i64(text, &number) && number >= 0 ? number : -1;
}

/* A load balancer may lead the second connection to another server. */
static bool read_offset(struct follower *f, int64_t *offset) {
    struct link_reply info;
    if (!link_read(&f->query.link, &info)) return false;
    *offset = number_of(info_field(info.text, "master_repl_offset"));
    f->query.is_replica = bytes_is(info_field(info.text, "role"), "slave");
    f->query.lacks_primary = bytes_is(info_field(info.text, "master_link_status"), "down");
    if (info.type == '-') return link_fail(&f->query.link, "", info.text);
    if (*offset >= 0 && (!*f->history || bytes_equal(info_field(info.text, "master_replid"), bytes_str(f->history)))) return true;
    return link_fail(&f->query.link, "it leads to another server than the first one", bytes_str(""));
}

/* An attempt that took long is not repeated soon, since the stream waits meanwhile. */
static bool give_up(struct follower *f, int64_t began_us) {
    struct query *q = &f->query;
    if (*q->link.dial.error) apply_error(&f->source.applier, "the second connection to the source has failed: %s", q->link.dial.error);
    link_close(&q->link);
    q->open_us = os_mono_us() + SECOND_US / 2 + (os_mono_us() - began_us);
    return false;
}

/* The source closes a connection that is idle for its `timeout`. */
static bool is_usable(struct link *l) {
    l->heard_us = os_mono_us();
    return l->is_open && link_receive(l, 0) == 0;
}

static bool open_link(struct follower *f) {
    struct query *q = &f->query;
    struct link_reply reply;
    int64_t began_us = os_mono_us();
    if (is_usable(&q->link)) return true;
    if (!q->has_info || began_us < q->open_us) return false;
    if (!link_open(&q->link, &f->url) || (f->source.is_in_cluster && !link_ask(&q->link, "READONLY", &reply)) ||
        !link_ask(&q->link, "INFO server", &reply))
        return give_up(f, began_us);
    struct bytes version = info_field(reply.text, "redis_version");
    q->has_expiretime = version.len > 1 && (*version.data >= '7' || version.data[1] != '.');
    return true;
}

void query_close(struct follower *f) {
    link_close(&f->query.link);
    link_close(&f->query.other);
    buf_fini(&f->query.fetched);
    f->query.taken = 0;
    f->query.open_us = 0;
    f->query.offset = -1;
}

/* ------------------------------------------------------------------- polling */

struct counters {
    int64_t expired, evicted;
};

static bool read_counters(struct link *l, struct counters *c) {
    struct link_reply info;
    if (!link_read(l, &info)) return false;
    c->expired = number_of(info_field(info.text, "expired_keys"));
    c->evicted = number_of(info_field(info.text, "evicted_keys"));
    const char *const of_fields[] = {"expired_subkeys", "expired_fields"};
    for (size_t i = 0; i < 2; i++)
        c->expired += min_i64(max_i64(number_of(info_field(info.text, of_fields[i])), 0), INT64_MAX - 1 - c->expired);
    return true;
}

/* HELLO needs no rights. Its reply has names and values in turn. */
static bool read_mode(struct link *l, bool *is_in_cluster) {
    struct link_reply reply;
    link_put(l, "HELLO 2", NULL);
    bool is_mode = false;
    for (int64_t left = 1; left > 0; left--) {
        if (!link_read(l, &reply)) return false;
        if (reply.type == '*') left += min_i64(number_of(reply.text), UINT16_MAX);
        *is_in_cluster |= is_mode && bytes_is(reply.text, "cluster");
        is_mode = bytes_is(reply.text, "mode");
    }
    return true;
}

/* Other errors, such as BUSY, LOADING and CLUSTERDOWN, are temporary. */
static bool is_lasting(struct bytes error) { return error_has_code(error, "NOPERM") || error_has_code(error, "ERR"); }

bool query_introduce(struct follower *f) {
    struct source *s = &f->source;
    struct link_reply info;
    struct counters c;
    if (!link_ask(&f->link, "INFO cluster", &info)) return false;
    if (info.type == '-' && !is_lasting(info.text)) return link_fail(&f->link, "the source refuses INFO: ", info.text);
    bool is_in_cluster = *s->node_id || number_of(info_field(info.text, "cluster_enabled")) == 1;
    s->is_in_cluster = is_in_cluster;
    s->can_fetch = f->query.has_info = info.type == '$';
    if (!f->query.has_info && !read_mode(&f->link, &is_in_cluster)) return false;
    f->is_one_of_many = is_in_cluster && !*s->node_id;
    if (*f->history || !f->query.has_info) return true;
    link_put(&f->link, "INFO stats", NULL);
    if (!read_counters(&f->link, &c)) return false;
    s->expired.value = c.expired;
    s->evicted.value = c.evicted;
    return true;
}

static void note_counter(struct source_counter *c, int64_t value, int64_t offset) {
    if (value != c->value) *c = (struct source_counter){value, offset};
}

static bool read_topology(struct follower *f) {
    struct link_reply nodes;
    if (!link_ask(&f->query.link, "CLUSTER NODES", &nodes)) return false;
    topology_read(&f->source.topology, nodes.text, &f->url);
    return true;
}

/* The counters cover the DELs before the first offset, and none after the second. A replica does not count its primary's DELs. */
bool query_look(struct follower *f) {
    struct query *q = &f->query;
    struct counters c;
    int64_t before, after, began_us = os_mono_us();
    if (!open_link(f)) return false;
    link_put(&q->link, "INFO replication", NULL);
    link_put(&q->link, "INFO stats", NULL);
    link_put(&q->link, "INFO replication", NULL);
    if (!read_offset(f, &before) || !read_counters(&q->link, &c) || !read_offset(f, &after) ||
        (f->source.is_in_cluster && !read_topology(f)))
        return give_up(f, began_us);
    note_counter(&f->source.expired, c.expired, after);
    f->source.evictions_left += min_i64(max_i64(c.evicted - max_i64(f->source.evicted.value, 0), 0), INT32_MAX);
    note_counter(&f->source.evicted, c.evicted, after);
    if (q->is_replica) f->source.expired.offset = after;
    q->offset = before;
    q->looked_us = os_mono_us();
    return true;
}

/* A source sends the missing writes right after +CONTINUE. A new connection shows them even if the first one is stalled. */
bool query_is_level(struct follower *f) {
    struct link *l = &f->query.link;
    struct link_reply reply;
    char request[96];
    int64_t began_us = os_mono_us();
    if (began_us < f->query.open_us) return false;
    snprintf(request, sizeof request, "PSYNC %s %lld", f->history, (long long)f->offset + 1);
    if (!link_open(l, &f->url) || !link_ask(l, request, &reply)) return give_up(f, began_us);
    struct bytes word = bytes_take_word(&reply.text);
    bool has_forked = bytes_is(word, "fullresync");
    if (has_forked && bytes_equal(bytes_take_word(&reply.text), bytes_str(f->history)))
        f->end.offset = number_of(bytes_take_word(&reply.text));
    f->query.lacks_primary = bytes_is(word, "nomasterlink");
    bool is_level = f->query.lacks_primary || (bytes_is(word, "continue") && !link_unread(l).len && link_receive(l, DIAL_LOOK_MS) == 0);
    give_up(f, began_us);
    if (has_forked) f->query.open_us = INT64_MAX;
    return is_level;
}

static bool look(struct source *s) {
    struct follower *f = (struct follower *)s;
    if (s->offset > f->query.offset) {
        int64_t pause_ms = PAUSE_MS - (os_mono_us() - f->query.looked_us) / 1000;
        if (s->is_in_cluster && pause_ms > 0 && !s->applier.in_transaction) {
            writer_flush(&s->applier.writer);
            live_sleep(f->live, (int)pause_ms);
        }
        if (!query_look(f)) return false;
    }
    return !s->is_in_cluster || s->topology.count;
}

static void put_select(struct link *l, unsigned database) {
    char words[24];
    snprintf(words, sizeof words, "SELECT %u", database);
    link_put(l, words, NULL);
}

/* A primary that does not answer is not asked again for a while, and may have any key. */
static bool may_have(struct source *s, const struct cluster_node *other, const struct source_key *key) {
    struct follower *f = (struct follower *)s;
    struct query *q = &f->query;
    struct source_url url = topology_url(other, &f->url);
    struct link_reply reply = {0};
    if (os_mono_us() < q->other_us) return true;
    bool good = (strcmp(q->other_id, other->id) == 0 && is_usable(&q->other)) || link_open(&q->other, &url);
    memcpy(q->other_id, other->id, sizeof other->id);
    put_select(&q->other, key->database);
    link_put(&q->other, "ASKING", NULL);
    link_put(&q->other, "PTTL", &key->name);
    for (int i = 0; good && i < 3; i++) good = link_read(&q->other, &reply);
    if (good) return !bytes_is(reply.text, "-2");
    link_close(&q->other);
    q->other_us = os_mono_us() + q->other.silence_s * SECOND_US;
    return true;
}

static bool stops(struct source *s) { return atomic_load(&((struct follower *)s)->stops); }

const struct source_port query_port = {look, may_have, stops};

/* ------------------------------------------------------------------ fetching */

/* The names are copied, since siblings may change the stale keys while the replies come. */
struct pipeline_of_keys {
    struct follower *follower;
    struct database_order order;
    struct buf keys; /* (database name)* */
};

static void put_fetch(void *stale, void *pipeline) {
    struct pipeline_of_keys *p = pipeline;
    const struct stale_key *key = stale;
    struct query *q = &p->follower->query;
    struct bytes name = bytes_of(key->name, key->len);
    unsigned database = database_selected(&p->order, key->stored);
    pack_number(&p->keys, database);
    pack_text(&p->keys, name);
    put_select(&q->link, database);
    if (p->follower->source.is_in_cluster) link_put(&q->link, "ASKING", NULL);
    link_put(&q->link, "MULTI", NULL);
    link_put(&q->link, "INFO replication", NULL);
    if (!q->has_expiretime) link_put(&q->link, "TIME", NULL);
    link_put(&q->link, q->has_expiretime ? "PEXPIRETIME" : "PTTL", &name);
    link_put(&q->link, "DUMP", &name);
    link_put(&q->link, "EXEC", NULL);
}

/* Reads up to the head of EXEC's reply. */
static bool read_queued(struct follower *f, bool *is_redirected) {
    struct link *l = &f->query.link;
    for (int left = 6 + f->source.is_in_cluster + !f->query.has_expiretime; left; left--) {
        struct link_reply reply;
        if (!link_read(l, &reply)) return false;
        struct bytes rest = reply.text, code = bytes_take_word(&rest);
        *is_redirected |= error_has_code(code, "MOVED") || error_has_code(code, "ASK");
        if (reply.type != '-' || *is_redirected) continue;
        if (!is_lasting(code)) return link_fail(l, "", code);
        source_stop_fetching(&f->source);
        return link_fail(l, "to fetch keys, its user needs ~* +@read +@transaction +select +asking +time: ", code);
    }
    return true;
}

static bool read_number(struct link *l, int64_t *number) {
    struct link_reply reply;
    if (!link_read(l, &reply)) return false;
    *number = min_i64(number_of(reply.text), EXPIRY_NEVER - 1);
    return true;
}

static bool read_end(struct query *q, int64_t *end_ms) {
    int64_t count, s = 0, us = 0, ms;
    if (!q->has_expiretime && (!read_number(&q->link, &count) || !read_number(&q->link, &s) || !read_number(&q->link, &us))) return false;
    if (!read_number(&q->link, &ms)) return false;
    int64_t now_ms = (int64_t)(uint32_t)s * 1000 + (uint32_t)us / 1000;
    *end_ms = ms < 0 ? 0 : now_ms + min_i64(ms, EXPIRY_NEVER - 1 - now_ms);
    return true;
}

/* A redirected key is parked before the next command, so any later write to it makes it wanted again. */
static bool read_key(struct follower *f, struct unpacker *keys) {
    struct query *q = &f->query;
    struct fetched key = {.database = (unsigned)unpack_number(keys)};
    struct link_reply dump;
    int64_t offset;
    key.name = unpack_text(keys);
    if (!read_queued(f, &key.is_redirected)) return false;
    if (key.is_redirected) {
        pack_number(&q->redirected, key.database);
        pack_text(&q->redirected, key.name);
        return true;
    }
    if (!read_offset(f, &offset) || !read_end(q, &key.end_ms) || !link_read(&q->link, &dump)) return false;
    if (dump.type != '$') return link_fail(&q->link, "DUMP has failed: ", dump.text);
    pack_number(&q->fetched, (uint64_t)offset);
    pack_number(&q->fetched, key.database);
    pack_number(&q->fetched, (uint64_t)key.end_ms);
    pack_text(&q->fetched, key.name);
    pack_text(&q->fetched, dump.text);
    return true;
}

/* A key that cannot be removed now stays wanted. */
static void park_redirected(struct follower *f) {
    struct query *q = &f->query;
    if (q->redirected.len) q->offset = -1; /* slots move without a write */
    for (struct unpacker keys = {buf_bytes(&q->redirected), false}; unpack_more(&keys);) {
        struct fetched key = {.database = (unsigned)unpack_number(&keys), .is_redirected = true};
        key.name = unpack_text(&keys);
        if (!source_repair(&f->source, &key)) break;
    }
    buf_fini(&q->redirected);
}

static void fetch_round(struct follower *f) {
    struct query *q = &f->query;
    struct pipeline_of_keys p = {f, databases_order(&source_node(&f->source)->databases), {0}};
    int64_t began_us = os_mono_us();
    bool good = true, has_more = true;
    for (size_t i = 0; good && has_more && i < PIPELINES_MAX && q->fetched.len < ROUND_BYTES; i++) {
        p.keys.len = 0;
        has_more = stale_scan(&f->source.stale, PIPELINE_KEYS, put_fetch, &p);
        for (struct unpacker keys = {buf_bytes(&p.keys), false}; good && unpack_more(&keys);) good = read_key(f, &keys);
    }
    buf_fini(&p.keys);
    if (!good) give_up(f, began_us);
    if (!has_more) q->fetch_us = os_mono_us() + PAUSE_MS * INT64_C(1000) + min_i64(PAUSE_FACTOR * (os_mono_us() - began_us), 5 * SECOND_US);
    park_redirected(f);
}

/* With final-deletes the counters are read each second, so that an old eviction is not mistaken for the cause of a new DEL. */
void query_step(struct follower *f) {
    struct query *q = &f->query;
    int64_t now_us = os_mono_us();
    if (f->offset > q->offset && now_us - q->looked_us > SECOND_US && config_integer(f->owner.config, OPTION_FINAL_DELETES)) query_look(f);
    if (f->source.stale.wanted.count && f->source.can_fetch && !q->fetched.len && now_us >= q->fetch_us && open_link(f)) fetch_round(f);
}

bool query_apply(struct follower *f) {
    struct query *q = &f->query;
    while (q->taken < q->fetched.len) {
        struct unpacker u = {bytes_of(q->fetched.data + q->taken, q->fetched.len - q->taken), false};
        int64_t offset = (int64_t)unpack_number(&u);
        if (offset > f->offset) return true;
        struct fetched key = {.database = (unsigned)unpack_number(&u)};
        key.end_ms = (int64_t)unpack_number(&u);
        key.name = unpack_text(&u);
        key.dump = unpack_text(&u);
        if (offset == f->offset && !source_repair(&f->source, &key)) return false;
        q->taken = q->fetched.len - u.rest.len;
    }
    if (q->taken) buf_fini(&q->fetched);
    q->taken = 0;
    return true;
}
