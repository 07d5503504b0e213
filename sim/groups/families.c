/* The commands on families (trial.h), and the judge of their replies. It knows only what clients have sent and got. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/groups/misses.h"

#define SCRIPT "EVAL return(redis.call(ARGV[1],KEYS[1],unpack(ARGV,2))) 1"

static const struct verbs {
    const char *add, *remove, *read, *range;
} verbs[SHAPES] = {{"INCRBY", NULL, "GET", ""},         {"SADD", "SREM", "SMEMBERS", ""},   {"HSET", "HDEL", "HKEYS", ""},
                   {"ZADD", "ZREM", "ZRANGE", " 0 -1"}, {"RPUSH", NULL, "LRANGE", " 0 -1"}, {"SET", "DEL", "MGET", ""}};

void family_key(const struct family *f, unsigned item, char out[NAME_BYTES]) {
    snprintf(out, NAME_BYTES, f->shape == SHAPE_KEYS ? "f%u.%u" : "f%u", f->number, item);
}

/* ----------------------------------------------------------------- commands */

/* Most commands go to the youngest families, so that these are hot. */
static struct family *family_to_use(struct trial *t) {
    unsigned hot = (unsigned)t->swarm->keys;
    if (t->family_count < hot || (t->family_count < FAMILIES_MAX && t->families[t->family_count - hot].count >= ITEMS / 2)) {
        t->families[t->family_count] =
            (struct family){(enum shape)trial_draw(t, SHAPES), t->family_count, .database = t->family_count % DATABASES};
        return &t->families[t->family_count++];
    }
    return &t->families[t->family_count - 1 - trial_draw(t, trial_draw(t, 4) ? hot : t->family_count)];
}

static bool may_be_padded(const struct trial *t, const struct family *f) {
    return t->swarm->pads && (f->shape == SHAPE_HASH || f->shape == SHAPE_LIST || f->shape == SHAPE_KEYS);
}

/* Sends a command on one key: as it is, in a script, or in a transaction. */
static void put_write(struct trial *t, struct connection *c, struct order *o, const char *verb, const char *rest) {
    char key[NAME_BYTES], words[160];
    unsigned way = trial_draw(t, 8);
    family_key(o->family, o->item, key);
    if (way)
        snprintf(words, sizeof words, "%s %s%s", verb, key, rest);
    else
        snprintf(words, sizeof words, SCRIPT " %s %s%s", key, verb, rest);
    o->is_transaction = way == 1;
    o->skips += 2U * o->is_transaction;
    if (o->is_transaction) words_put(c, "MULTI");
    bool is_padded = o->kind == ORDER_ADD && may_be_padded(t, o->family) && trial_draw(t, 100) < t->swarm->pads;
    words_put_padded(c, words, is_padded ? (size_t)t->swarm->pad_bytes : 0);
    if (o->is_transaction) words_put(c, "EXEC");
}

static void put_add(struct trial *t, struct connection *c, struct order *o) {
    struct family *f = o->family;
    char text[80];
    o->kind = ORDER_ADD;
    o->item = f->count;
    o->count = f->shape == SHAPE_KEYS && f->count + 1 < ITEMS ? 1 + trial_draw(t, 2) : 1;
    for (unsigned i = 0; i < o->count; i++) f->items[f->count++].add.state = WRITE_OPEN;
    if (o->count == 2) {
        snprintf(text, sizeof text, "MSET f%u.%u %u f%u.%u %u", f->number, o->item, o->item, f->number, o->item + 1, o->item + 1);
        words_put(c, text);
        return;
    }
    unsigned value = f->shape == SHAPE_COUNTER ? 1U << 2 * o->item : o->item; /* an increment that counts twice gives the digit 2 */
    snprintf(text, sizeof text, f->shape == SHAPE_HASH || f->shape == SHAPE_ZSET ? " %u %u" : " %u", value, value);
    put_write(t, c, o, verbs[f->shape].add, text);
}

static void put_removal(struct trial *t, struct connection *c, struct order *o) {
    struct family *f = o->family;
    struct item *item = &f->items[o->item];
    char text[80] = "";
    o->kind = f->shape == SHAPE_LIST ? ORDER_POP : ORDER_REMOVE;
    if (o->kind == ORDER_POP) {
        f->blind_pops++;
        snprintf(text, sizeof text, "BLPOP f%u 0.5", f->number);
        words_put(c, text);
        return;
    }
    item->removal.state = WRITE_OPEN;
    item->is_revoked = f->shape == SHAPE_KEYS && trial_draw(t, 2);
    if (f->shape != SHAPE_KEYS) snprintf(text, sizeof text, " %u", o->item);
    put_write(t, c, o, item->is_revoked ? "REVOKE" : verbs[f->shape].remove, item->is_revoked ? " EX 500000" : text);
}

void order_put_read(const struct family *f, struct buf *words) {
    char key[NAME_BYTES];
    buf_put_str(words, verbs[f->shape].read);
    for (unsigned item = 0; item < (f->shape == SHAPE_KEYS ? ITEMS : 1); item++) {
        family_key(f, item, key);
        buf_printf(words, " %s", key);
    }
    buf_put(words, verbs[f->shape].range, strlen(verbs[f->shape].range) + 1);
}

/* Half of a client's commands are on the family that it has used last, so it often reads what it has just written. */
struct order order_any_of_family(struct trial *t, struct visit_of_client *v) {
    struct family *last = v->orders[v->count ? v->count - 1 : 0].family, *f = last && trial_draw(t, 2) ? last : family_to_use(t);
    struct order o = {ORDER_READ, f, trial_draw(t, f->count + !f->count), .by = v->number, .upsets = t->upsets, .losses = t->losses};
    o.sent_us = trial_now(t);
    o.splits = t->splits;
    struct buf words = {0};
    unsigned choice = trial_draw(t, 10);
    if (v->database != f->database) {
        connection_put(&v->connection, (const char *[]){"SELECT", (const char[]){(char)('0' + f->database), 0}}, 2);
        v->database = f->database;
        o.skips++;
    }
    if (choice < 4 && f->count < ITEMS) {
        put_add(t, &v->connection, &o);
    } else if (choice == 4 && f->shape != SHAPE_COUNTER && f->count && !f->items[o.item].removal.state) {
        put_removal(t, &v->connection, &o);
    } else {
        o.sure_us = losses_agreed_us(t) - INT64_C(1000) * COPY_MS;
        order_put_read(f, &words);
        words_put(&v->connection, (const char *)words.data);
        buf_fini(&words);
    }
    return o;
}

/* ------------------------------------------------------------------ replies */

/* Takes the next string that is a number. */
static bool take_number(struct bytes *reply, uint64_t *out) {
    for (const uint8_t *end; reply->len && (end = memchr(reply->data, '\n', reply->len));) {
        const char *line = (const char *)reply->data;
        *reply = bytes_of(end + 1, reply->len - (size_t)(end + 1 - reply->data));
        if (*line < '0' || *line > '9') continue;
        *out = strtoull(line, NULL, 10);
        return true;
    }
    return false;
}

static uint32_t items_in(struct trial *t, const struct family *f, struct bytes reply) {
    uint32_t items = 0;
    for (uint64_t number; take_number(&reply, &number);) {
        bool is_twice = f->shape == SHAPE_COUNTER ? number & ~UINT64_C(0x55555555) : number >= ITEMS || items >> number & 1;
        if (is_twice) trial_fail(t, "a write to f%u counts twice: n%u shows %llx", f->number, t->running, (unsigned long long)number);
        if (f->shape != SHAPE_COUNTER) items |= 1U << number % ITEMS;
        for (unsigned i = 0; f->shape == SHAPE_COUNTER && i < ITEMS; i++) items |= (uint32_t)(number >> 2 * i & 1) << i;
    }
    return items;
}

/* A client reads its own writes while no node fails and no group is partitioned. In a partition, its node must keep its routes. */
static bool must_show(struct trial *t, const struct order *read, const struct change *c) {
    if (c->state != WRITE_DONE || t->has_two_maps) return false;
    if (read->sure_us == INT64_MAX) return true;
    if (read->sure_us <= 0 || t->has_given_up) return false;
    bool is_own = c->by == read->by && (c->splits == t->splits || (!c->was_slow && c->upsets == t->upsets));
    t->counts.own_reads += is_own;
    return is_own || (read->upsets == t->upsets && c->done_us < read->sure_us);
}

/* The reason why a read may miss a change. EXCUSE_NONE: the change was not acknowledged, or may still be on its way. */
static enum excuse excuse_for_miss(const struct trial *t, const struct order *read, const struct change *c) {
    if (c->by != read->by && c->done_us >= read->sure_us) return EXCUSE_NONE;
    if (c->state != WRITE_DONE) return c->loss;
    if (t->has_two_maps) return t->why_two_maps;
    return EXCUSE_GROUP_STALE_AFTER_FAULT;
}

/* A key is a miss as a whole while one of its values is on its way from another region. */
static bool may_be_coming(const struct trial *t, const struct order *read, uint32_t items) {
    bool is_miss = may_be_padded(t, read->family) && (read->family->shape == SHAPE_KEYS || !items);
    return excuse(EXCUSE_FAR_VALUE_COMING, is_miss && read->sure_us != INT64_MAX && t->lacked_us >= read->sent_us);
}

static bool was_evicted(struct trial *t, const struct family *f, unsigned item) {
    char key[NAME_BYTES];
    if (!t->swarm->caps || f->is_settled) return false;
    family_key(f, item, key);
    return journal_evicted(journal_key(world_process(t->world, t->running), f->database, key));
}

/* An evicted key is a miss as a whole, and only if its value has not come in time. */
static bool was_late(struct trial *t, const struct order *read, unsigned item, uint32_t items) {
    const struct family *f = read->family;
    char key[NAME_BYTES];
    if (read->sure_us == INT64_MAX || (f->shape != SHAPE_KEYS && items)) return false;
    family_key(f, item, key);
    uint64_t hash = journal_key(world_process(t->world, t->running), f->database, key);
    return excuse(EXCUSE_EVICTED_NOT_AWAITED, misses_have(hash, read->sent_us));
}

uint32_t family_check(struct trial *t, const struct order *read, struct bytes reply) {
    const struct family *f = read->family;
    uint32_t items = items_in(t, f, reply);
    unsigned popped = 0;
    for (unsigned i = 0; i < ITEMS; i++) {
        const struct item *item = &f->items[i];
        const struct change *c = items >> i & 1 ? &item->removal : &item->add;
        const char *wrong = NULL;
        bool must_have = must_show(t, read, &item->add) && !item->removal.state && !was_evicted(t, f, i);
        if (items >> i & 1)
            wrong = !item->add.state ? "was refused, and is there" : must_show(t, read, c) ? "was removed, and is there" : NULL;
        else if (must_have && ++popped > f->blind_pops && !may_be_coming(t, read, items) && !was_late(t, read, i, items))
            wrong = "was acknowledged, and is missing";
        bool is_missed = c->state && (items >> i & 1 || (!item->removal.state && !f->blind_pops));
        excuse(excuse_for_miss(t, read, c), is_missed && !wrong && !must_show(t, read, c));
        excuse(EXCUSE_GROUP_REFUSED_WROTE, items >> i & 1 && item->add.got_error && !wrong);
        if (wrong)
            trial_fail(t, "item %u of f%u %s on n%u (written at %lld%s)", i, f->number, wrong, t->running, (long long)c->done_us,
                       c->by == read->by ? " by this client" : "");
    }
    return items;
}

static bool begins_with_any(struct bytes reply, const char *const *texts) {
    while (*texts && !reply_begins(reply, *texts)) texts++;
    return *texts;
}

/* A write whose key has just moved waits for each node of the new group, until that counts as unreachable. */
static void end_change(struct trial *t, const struct order *o, struct change *c, bool is_sure) {
    *c = (struct change){is_sure && o->losses == t->losses ? WRITE_DONE : WRITE_UNSURE, trial_now(t), o->by, .upsets = o->upsets};
    c->splits = o->splits;
    c->was_slow = t->swarm->plans && trial_now(t) - o->sent_us >= SECOND_US;
    if (is_sure && c->state == WRITE_UNSURE) c->loss = EXCUSE_GROUP_WRITE_LOST;
    t->counts.writes += is_sure;
}

void order_answered(struct trial *t, const struct order *o, struct bytes reply) {
    static const char *const refusals[] = {"-TRYAGAIN", "-CLUSTERDOWN", "-LOADING", "-OOM", "-ERR revocations take all", NULL};
    static const char *const doubts[] = {"-MISCONF", "-EXECABORT", "-ERR this node has left", NULL};
    struct family *f = o->family;
    struct item *item = &f->items[o->item];
    uint64_t number;
    if (o->is_transaction && reply_begins(reply, "*1\r\n")) reply = bytes_of(reply.data + 4, reply.len - 4);
    bool is_refused = begins_with_any(reply, refusals), is_well = reply.len && !reply_begins(reply, "-");
    if (t->is_verbose)
        printf("%10lld n%u client %llu, %s of f%u %u: %.*s\n", (long long)trial_now(t), t->running, (unsigned long long)o->by,
               (const char *[]){"add", "removal", "pop", "read"}[o->kind], f->number, o->item,
               reply.len ? (int)strcspn((const char *)reply.data, "\r") : 0, reply.data);
    world_trace_add(t->world, reply);
    if (reply.len && !is_well && !excuse(EXCUSE_GROUP_REFUSAL, is_refused || begins_with_any(reply, doubts)))
        trial_fail(t, "n%u answers for f%u: %.*s", t->running, f->number, (int)reply.len - 2, reply.data);
    bool is_nil = reply_begins(reply, "$-1"); /* a key is revoked */
    if (reply_begins(reply, "+QUEUED")) trial_fail(t, "n%u answers QUEUED for EXEC", t->running);
    if (o->kind == ORDER_READ && is_well) family_check(t, o, reply);
    for (unsigned i = 0; o->kind == ORDER_ADD && i < o->count; i++) {
        end_change(t, o, &item[i].add, is_well && !is_nil);
        item[i].add.got_error = reply.len && !is_well;
    }
    if (o->kind == ORDER_ADD && o->count == 1 && is_refused) item->add.state = WRITE_NONE;
    bool found_none = !item->is_revoked && reply_begins(reply, ":0"); /* such a DEL may still remove an older string that is on its way */
    if (o->kind == ORDER_REMOVE) end_change(t, o, &item->removal, is_well && !found_none);
    if (o->kind == ORDER_REMOVE && (is_refused || (found_none && f->shape != SHAPE_KEYS))) item->removal.state = WRITE_NONE;
    if (o->kind == ORDER_POP && (is_well || is_refused)) f->blind_pops--;
    if (o->kind == ORDER_POP && is_well && take_number(&reply, &number)) end_change(t, o, &f->items[number % ITEMS].removal, true);
}
