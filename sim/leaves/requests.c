/* Chooses the commands of clients. Each element of a value is NAME=VERSION.INDEX. A counter has a digit to the base 4 for each version. */
#include <stdio.h>

#include "net/leaf/member/fetch_commands.h"
#include "sim/leaves/edge.h"

#define REPLACE_LIST "EVAL redis.call('DEL',KEYS[1])return(redis.call('RPUSH',KEYS[1],unpack(ARGV))) 1"
#define WORDS_BYTES 300U
#define ELEMENT_BYTES (NAME_BYTES + 24U)

static void add_key(struct edge *e) {
    static const struct {
        const char *prefix;
        int64_t stale_ms;
    } kinds[] = {{"page", PAGE_STALE_MS}, {"sess", SESSION_STALE_MS}, {"item", OTHER_STALE_MS}, {SECRET, 0}};
    unsigned kind = edge_draw(e, 10) ? edge_draw(e, 3) : 3;
    struct edge_key *k = &e->keys[e->key_count];
    *k = (struct edge_key){.number = e->key_count++,
                           .stale_us = 1000 * kinds[kind].stale_ms,
                           .is_secret = !kinds[kind].stale_ms,
                           .may_vanish = e->is_flushing,
                           .count = 1,
                           .versions = {{.kind = BY_DEL, .state = VERSION_DONE}}};
    snprintf(k->name, sizeof k->name, "%s:%u", kinds[kind].prefix, k->number);
    k->database = edge_draw(e, 2) ? 0 : edge_draw(e, DATABASES + !!e->swarm->voters);
    k->shape = edge_draw(e, 3) ? (enum shape)edge_draw(e, SHAPES) : SHAPE_KEYS;
    if (k->shape != SHAPE_COUNTER && edge_draw(e, 100) < e->swarm->leaf_pads) k->pad_bytes = (size_t)e->swarm->pad_bytes;
    if (k->number % 2 && k->pad_bytes > FETCH_SMALL_BYTES / 2) k->pad_bytes *= 2;
}

/* Most commands go to the youngest keys. */
static struct edge_key *any_key(struct edge *e) {
    unsigned hot = 2 + (unsigned)e->swarm->keys;
    while (e->key_count < hot) add_key(e);
    if (e->key_count < EDGE_KEYS_MAX && !edge_draw(e, 20 * (e->swarm->leaf_nodes + e->swarm->nodes))) add_key(e);
    return &e->keys[e->key_count - 1 - edge_draw(e, edge_draw(e, 6) ? hot : e->key_count)];
}

/* -------------------------------------------------------------------- reads */

void edge_read_words(const struct edge_key *k, char *out, size_t room) {
    static const char *const verbs[SHAPES] = {"GET", "SMEMBERS", "HVALS", "ZRANGE", "LRANGE", "GET"};
    snprintf(out, room, "%s %s%s", verbs[k->shape], k->name, k->shape == SHAPE_ZSET || k->shape == SHAPE_LIST ? " 0 -1" : "");
}

static void ask_for(const struct edge_site *site, struct edge_request *r, struct edge_key *k) {
    r->keys[r->count++] = (struct asked_key){k, site->shown[k->number], VERSIONS_MAX};
}

static bool is_string(const struct edge_key *k) { return k->shape == SHAPE_KEYS || k->shape == SHAPE_COUNTER; }

static bool has_tag(const struct edge_key *k) { return k->shape == SHAPE_KEYS && !k->pad_bytes && k->database != DECIDED_DATABASE; }

/* With TOUCH, a leaf forwards the transaction, so its reply may be ahead of the leaf's copy. Members refuse one across groups. */
static void put_transaction(struct edge *e, struct connection *c, struct edge_request *r) {
    char words[WORDS_BYTES];
    bool is_forwarded = !edge_draw(e, 3);
    if (e->swarm->groups > 1) r->count = 1;
    words_put(c, "MULTI");
    for (unsigned i = 0; i < r->count; i++) {
        edge_read_words(r->keys[i].key, words, sizeof words);
        words_put(c, words);
    }
    if (is_forwarded) connection_put(c, (const char *[]){"TOUCH", r->keys[0].key->name}, 2);
    words_put(c, "EXEC");
    r->skips += 1 + r->count + is_forwarded;
}

static void put_leased_read(struct edge *e, struct connection *c, struct edge_request *r) {
    const char *name = r->keys[0].key->name;
    bool purges = !edge_draw(e, 4);
    if (purges) connection_put(c, (const char *[]){"PURGE", name, "SOFT"}, 3);
    connection_put(c, (const char *[]){"GETLEASE", name, "300"}, 3);
    r->skips += purges;
}

static void put_read(struct edge *e, const struct edge_site *site, struct connection *c, struct edge_request *r) {
    const struct edge_key *k = r->keys[0].key;
    const char *argv[1 + MGET_MAX] = {"MGET", k->name};
    char words[WORDS_BYTES];
    for (unsigned tries = edge_draw(e, 6); is_string(k) && tries && r->count < MGET_MAX; tries--) {
        struct edge_key *other = any_key(e);
        if (!is_string(other) || other->is_secret || other->database != k->database) continue;
        ask_for(site, r, other);
        argv[r->count] = other->name;
    }
    edge_read_words(k, words, sizeof words);
    if (!edge_draw(e, 5))
        put_transaction(e, c, r);
    else if (r->count > 1)
        connection_put(c, argv, 1 + r->count);
    else if (site->leaf && !c->session->owner && has_tag(k) && !edge_draw(e, 3)) /* CLIENT TRACKING ignores GETLEASE */
        put_leased_read(e, c, r);
    else
        words_put(c, words);
}

/* ------------------------------------------------------------------- writes */

static bool may_write(const struct edge *e, const struct edge_site *site, const struct edge_key *k) {
    const struct key_version *last = &k->versions[k->last];
    if (k->is_closed || k->count == VERSIONS_MAX || last->state != VERSION_DONE) return false;
    if (!k->last || last->everywhere_us || k->database == DECIDED_DATABASE) return true;
    if (site->leaf && k->last <= k->missing) return false;
    return k->writer == site && site->shown[k->number] == k->last && (site->leaf || k->upsets == e->trial->upsets);
}

static struct key_version *add_version(struct edge *e, const struct edge_site *site, struct edge_key *k, enum version_kind kind) {
    k->last = k->count++;
    k->writer = site;
    k->upsets = e->trial->upsets;
    k->is_closed = kind != BY_VALUE && kind != BY_DEL;
    k->versions[k->last] = (struct key_version){kind, VERSION_OPEN, .sent_us = edge_now(e)};
    return &k->versions[k->last];
}

static void put_value(struct connection *c, struct edge_request *r, const struct edge_key *k) {
    char words[WORDS_BYTES], v[ELEMENT_BYTES];
    bool is_transaction = k->shape == SHAPE_SET || k->shape == SHAPE_ZSET;
    snprintf(v, sizeof v, "%s=%u", k->name, k->last);
    if (is_transaction) {
        words_put(c, "MULTI");
        connection_put(c, (const char *[]){"DEL", k->name}, 2);
        r->skips += 3;
    }
    switch (k->shape) {
    case SHAPE_COUNTER:
        snprintf(words, sizeof words, "INCRBY %s %u", k->name, 1U << 2 * k->last);
        break;
    case SHAPE_SET:
        snprintf(words, sizeof words, "SADD %s %s.2 %s.1 %s.0", k->name, v, v, v);
        break;
    case SHAPE_HASH:
        snprintf(words, sizeof words, "HSET %s c %s.2 b %s.1 a %s.0", k->name, v, v, v);
        break;
    case SHAPE_ZSET:
        snprintf(words, sizeof words, "ZADD %s 2 %s.2 1 %s.1 0 %s.0", k->name, v, v, v);
        break;
    case SHAPE_LIST:
        snprintf(words, sizeof words, REPLACE_LIST " %s %s.2 %s.1 %s.0", k->name, v, v, v);
        break;
    default:
        snprintf(words, sizeof words, has_tag(k) ? "SET %s %s.0 TAG %s" : "SET %s %s.0", k->name, v, k->name);
    }
    words_put_padded(c, words, k->pad_bytes);
    if (is_transaction) words_put(c, "EXEC");
}

static enum version_kind any_kind(struct edge *e, const struct edge_key *k) {
    if (k->versions[k->last].kind != BY_VALUE || edge_draw(e, 3)) return BY_VALUE;
    enum version_kind kind = edge_draw(e, 2) ? BY_DEL : (enum version_kind)(BY_REVOKE + edge_draw(e, 3));
    if (!edge_has_right_clocks(e) || (kind == BY_PURGE && !has_tag(k))) return BY_DEL;
    return kind;
}

static void put_write(struct edge *e, const struct edge_site *site, struct edge_client *c, struct edge_request *r) {
    struct edge_key *k = r->keys[0].key;
    char words[WORDS_BYTES];
    r->kind = REQUEST_WRITE;
    r->is_blind = site->shown[k->number] != k->last || (k->last && k->last <= k->missing);
    for (struct edge_request *earlier = c->requests; earlier < c->requests + c->count; earlier++)
        for (struct asked_key *a = earlier->keys; a < earlier->keys + earlier->count; a++)
            if (a->key == k) a->most = k->last;
    struct key_version *v = add_version(e, site, k, any_kind(e, k));
    r->keys[0].most = k->last;
    if (v->kind == BY_EXPIRY) v->ttl_us = INT64_C(1000) * (1 + edge_draw(e, 1500));
    switch (v->kind) {
    case BY_VALUE:
        put_value(&c->connection, r, k);
        return;
    case BY_REVOKE:
        snprintf(words, sizeof words, "REVOKE %s EX 500000", k->name);
        break;
    case BY_EXPIRY:
        snprintf(words, sizeof words, "PEXPIRE %s %lld", k->name, (long long)v->ttl_us / 1000);
        break;
    default:
        snprintf(words, sizeof words, "%s %s", v->kind == BY_DEL ? "DEL" : "PURGE", k->name);
    }
    words_put(&c->connection, words);
}

static struct edge_request put_flush(struct edge *e, const struct edge_site *site, struct connection *c) {
    e->wants_flush = false;
    e->is_flushing = true;
    KEYS_EACH (k, e) {
        if (may_write(e, site, k)) {
            add_version(e, site, k, BY_FLUSH);
            continue;
        }
        k->may_vanish = k->is_closed = true;
        k->has_rivals |= k->last > k->replicated + 1; /* the member may have only the later of two versions, so the earlier one stays */
    }
    words_put(c, "FLUSHALL");
    return (struct edge_request){REQUEST_FLUSH, .is_blind = true, .sent_us = edge_now(e)};
}

struct edge_request edge_request_any(struct edge *e, struct edge_site *site, struct edge_client *c) {
    static const char *const listings[] = {"KEYS *", "SCAN 0 COUNT 20", "RANDOMKEY"};
    if (e->wants_flush && !e->is_flushing && !c->count) return put_flush(e, site, &c->connection);
    if (edge_pushes_announce(e, c)) return (struct edge_request){REQUEST_OTHER, .sent_us = edge_now(e)};
    struct edge_key *last = c->requests[c->count ? c->count - 1 : 0].keys[0].key, *k = last && !edge_draw(e, 3) ? last : any_key(e);
    struct edge_request r = {REQUEST_READ, .sent_us = edge_now(e)};
    if (c->database != k->database) {
        connection_put(&c->connection, (const char *[]){"SELECT", (const char[]){(char)('0' + k->database), 0}}, 2);
        c->database = k->database;
        r.skips++;
    }
    if (k->is_secret && site->leaf) {
        words_put(&c->connection, edge_draw(e, 4) ? "PING" : listings[edge_draw(e, 3)]);
        r.kind = REQUEST_OTHER;
        return r;
    }
    if (site->leaf && c->is_shared) {
        words_put(&c->connection, "DEL item:none");
        r.skips++;
    }
    ask_for(site, &r, k);
    if (!edge_draw(e, 2 + e->swarm->leaf_nodes + e->swarm->nodes) && may_write(e, site, k))
        put_write(e, site, c, &r);
    else
        put_read(e, site, &c->connection, &r);
    return r;
}
