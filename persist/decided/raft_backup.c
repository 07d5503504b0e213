#include "persist/decided/raft_backup.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/log.h"

#define PREFIX "decided/"
#define HEX_DIGITS 16U
#define AGAIN_US 1000000
#define COMPLAIN_US 10000000
#define COPIED_BYTES_MAX (6U << 20) /* a larger object is compressed only if that halves it, since it takes a copy */
/* The deadline of a GET grows with its limit. So the limit begins low, and rises while the object is larger. */
#define GET_BYTES_FIRST (UINT64_C(1) << 20)
#define GET_GROWTH 8U

/* -------------------------------------------------------------------- names */

void raft_backup_key(char out[LAYOUT_KEY_BYTES], const struct raft_backup_generation *gen, uint32_t number) {
    snprintf(out, LAYOUT_KEY_BYTES, PREFIX "%016llx-%016llx-%016llx-%016llx/%010u", (unsigned long long)gen->lineage.born_ms,
             (unsigned long long)gen->lineage.id, (unsigned long long)gen->index, (unsigned long long)gen->time_ms, number);
}

bool raft_backup_read_key(struct bytes key, struct raft_backup_generation *generation, uint32_t *number) {
    char text[LAYOUT_KEY_BYTES] = {0}, again[LAYOUT_KEY_BYTES];
    uint64_t parts[4];
    const char *at = text + strlen(PREFIX);
    if (!key.len || key.len >= sizeof text) return false;
    memcpy(text, key.data, key.len);
    for (size_t i = 0; i < 4; i++, at += HEX_DIGITS + 1) parts[i] = strtoull(at, NULL, 16);
    *generation = (struct raft_backup_generation){{parts[0], parts[1]}, parts[2], (int64_t)(parts[3] & INT64_MAX)};
    *number = (uint32_t)strtoul(at, NULL, 10);
    raft_backup_key(again, generation, *number);
    return bytes_equal(key, bytes_str(again));
}

/* ----------------------------------------------------------------- requests */

static int64_t now_us(const struct raft_backup *v) { return v->clock.now(v->clock.self).mono_us; }

static void ask(struct raft_backup *v, enum store_op op) {
    store_request_fini(&v->request);
    v->request = (struct store_request){.op = op, .key = bytes_str(v->key), .body = buf_bytes(&v->body), .bytes_max = GET_BYTES_FIRST};
    v->request.limit = STORE_PAGE_MAX;
    v->stage = RAFT_BACKUP_DUE;
}

void raft_backup_complain(struct raft_backup *v, const char *key, const char *why) {
    snprintf(v->why, sizeof v->why, "%s: %s", key, why);
    v->failures++;
    v->again_us = now_us(v) + AGAIN_US;
    if (now_us(v) < v->complain_us) return;
    v->complain_us = now_us(v) + COMPLAIN_US;
    log_line(LOG_WARNING, "object store: %s; retrying", v->why);
}

static bool fail(struct raft_backup *v, const char *why) {
    raft_backup_complain(v, v->key, why);
    v->has_complained = true;
    v->stage = RAFT_BACKUP_DUE;
    return false;
}

static bool is_polled(struct raft_backup *v) {
    struct store_request *r = &v->request;
    if (v->stage == RAFT_BACKUP_DUE && now_us(v) >= v->again_us) {
        store_request_fini(r);
        if (r->op == STORE_LIST) store_cursor_ask(&v->cursor, r);
        if (r->op == STORE_LIST && v->has_complained) r->token = (struct bytes){0}; /* the token may have expired */
        enum status status = store_submit(&v->store, r);
        if (status != STATUS_OK) return fail(v, status_text(status));
        v->stage = RAFT_BACKUP_ASKED;
    }
    return v->stage == RAFT_BACKUP_ASKED && store_poll(&v->store);
}

static bool is_answered(struct raft_backup *v) {
    struct store_request *r = &v->request;
    for (;; r->bytes_max *= GET_GROWTH, v->stage = RAFT_BACKUP_DUE) {
        if (!is_polled(v)) return false;
        if (r->op != STORE_GET || r->result != STORE_TOO_LARGE || r->bytes_max > OBJECT_PLAIN_BYTES_MAX) break;
    }
    if (r->op == STORE_LIST) store_cursor_advance(&v->cursor, r);
    if (r->op == STORE_DELETE && r->result == STORE_REFUSED) return true;
    return r->result == STORE_DONE || r->result == STORE_MISSING || fail(v, r->why[0] ? r->why : store_result_text(r->result));
}

static bool succeed(struct raft_backup *v) {
    if (v->has_complained) log_line(LOG_NOTICE, "object store: requests for decided keys succeed again");
    store_request_fini(&v->request);
    buf_fini(&v->body);
    v->has_complained = false;
    v->stage = RAFT_BACKUP_IDLE;
    return true;
}

bool raft_backup_put(struct raft_backup *v, const struct raft_backup_generation *generation, uint32_t number, struct buf *batches) {
    if (v->stage == RAFT_BACKUP_IDLE) {
        uint64_t nonce[] = {v->clock.entropy(v->clock.self), v->clock.entropy(v->clock.self)};
        raft_backup_key(v->key, generation, number);
        struct bytes plain = buf_bytes(batches);
        struct buf *taken = plain.len > COPIED_BYTES_MAX && !object_compresses_well(plain) ? batches : NULL;
        object_write_taking(OBJECT_DECIDED, (const uint8_t *)nonce, bytes_str(v->key), plain, taken, &v->keys, &v->body);
        buf_fini(batches);
        ask(v, STORE_PUT);
    }
    return is_answered(v) && succeed(v);
}

bool raft_backup_delete(struct raft_backup *v) {
    const struct raft_backup_object *object = &v->listed[v->listed_count - 1];
    if (v->stage == RAFT_BACKUP_IDLE) {
        raft_backup_key(v->key, &object->generation, object->number);
        ask(v, STORE_DELETE);
    }
    if (!is_answered(v)) return false;
    bool is_refused = v->request.result == STORE_REFUSED;
    if (is_refused) raft_backup_complain(v, v->key, v->request.why);
    v->listed_count = is_refused ? 0 : v->listed_count - 1;
    return succeed(v);
}

bool raft_backup_get(struct raft_backup *v, const char *key, struct buf *plain, enum status *status) {
    struct object object;
    size_t before = plain->len;
    if (v->stage == RAFT_BACKUP_IDLE) {
        snprintf(v->key, sizeof v->key, "%s", key);
        ask(v, STORE_GET);
        while (v->request.bytes_max < v->got_bytes && v->request.bytes_max < RAFT_BACKUP_PART_BYTES) v->request.bytes_max *= GET_GROWTH;
    }
    if (!is_answered(v)) return false;
    v->got_bytes = v->request.data.len;
    *status =
        v->request.result == STORE_MISSING ? STATUS_ERR_NOT_FOUND : object_read(buf_bytes(&v->request.data), &v->keys, &object, plain);
    if (*status == STATUS_OK && object.kind == OBJECT_DECIDED && !bytes_equal(object.head, bytes_str(key))) *status = STATUS_ERR_MALFORMED;
    if (*status != STATUS_OK) plain->len = before;
    if (*status == STATUS_ERR_KEY) return fail(v, "no key of object-store-key-file opens it");
    if (*status == STATUS_ERR_CLUSTER) return fail(v, "it is of a cluster with another name or number of shards");
    return *status == STATUS_ERR_VERSION ? fail(v, "a later release has written it") : succeed(v);
}

/* -------------------------------------------------------------------- lists */

static void add_listed(struct raft_backup *v, struct bytes key) {
    struct raft_backup_object object;
    if (!raft_backup_read_key(key, &object.generation, &object.number)) return;
    if (v->listed_count == v->listed_cap) v->listed = mem_realloc(v->listed, (v->listed_cap = 2 * v->listed_cap + 16) * sizeof *v->listed);
    v->listed[v->listed_count++] = object;
}

static bool has_enough(const struct raft_backup *v, uint32_t young, int64_t since_ms) {
    for (size_t i = v->listed_count; young && i-- > 0 && v->listed[i].generation.time_ms > since_ms;) young -= !v->listed[i].number;
    return !young && v->listed_count;
}

static void begin_list(struct raft_backup *v, const struct raft_backup_generation *from) {
    store_cursor_fini(&v->cursor);
    if (from && from->index) {
        raft_backup_key(v->key, &(struct raft_backup_generation){from->lineage, from->index - 1, INT64_MAX}, UINT32_MAX);
        buf_put_str(&v->cursor.after, v->key);
    }
    snprintf(v->key, sizeof v->key, PREFIX);
    v->listed_count = 0;
    v->lists = true;
    ask(v, STORE_LIST);
}

bool raft_backup_list_some(struct raft_backup *v, const struct raft_backup_generation *from, uint32_t young, int64_t since_ms,
                           bool *is_all) {
    if (!v->lists) begin_list(v, from);
    while (v->lists && is_answered(v)) {
        for (size_t i = 0; i < v->request.count; i++) add_listed(v, v->request.entries[i].key);
        *is_all = !v->request.more;
        v->lists = v->request.more && !has_enough(v, young, since_ms);
        succeed(v);
        if (v->lists) ask(v, STORE_LIST);
    }
    return !v->lists;
}

static bool is_later(const struct raft_backup_generation *a, const struct raft_backup_generation *b) {
    return lineage_is_same(a->lineage, b->lineage) ? a->index > b->index : lineage_is_younger(a->lineage, b->lineage);
}

void raft_backup_keep(struct raft_backup *v, const struct raft_backup_generation *own, uint32_t generations, int64_t since_ms) {
    uint32_t kept = 0;
    for (bool is_enough = false; v->listed_count && !is_enough;) {
        const struct raft_backup_object *last = &v->listed[--v->listed_count];
        is_enough = !last->number && !is_later(&last->generation, own) && ++kept >= generations && last->generation.time_ms <= since_ms;
    }
}

void raft_backup_fini(struct raft_backup *v) {
    store_request_fini(&v->request);
    store_cursor_fini(&v->cursor);
    buf_fini(&v->body);
    mem_free(v->listed);
}
