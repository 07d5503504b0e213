#include "net/commands/types/copy.h"

#include "lattice/transfer/intents.h"
#include "net/engine/slices.h"
#include "net/commands/types/stream.h"
#include "net/routing/transfer/key_transfer.h"

#define SLICE_BYTES (48U << 10) /* larger deltas are paced */
#define WRITE_BYTES 24U         /* delta overhead per element, besides its names and value */

/* Elements are copied twice, since writing one key may move the other in memory. */
struct batch {
    const struct place *from;
    bool has_expiries;
    size_t key_bytes;
    struct buf text; /* for each element a struct head, its name and its value */
    size_t count, sent_bytes;
};

struct head {
    size_t name_len, value_len;
    int64_t expiry;
};

static void collect(struct field *field, void *arg) {
    struct batch *b = arg;
    struct scratch scratch;
    struct bytes value = field_value(b->from->shard, b->from->type, field, &scratch);
    struct head head = {field_name(field).len, value.len, b->has_expiries ? field_expiry(b->from->shard, b->from->key, field) : 0};
    buf_put(&b->text, &head, sizeof head);
    buf_put_bytes(&b->text, field_name(field));
    buf_put_bytes(&b->text, value);
    b->count++;
    b->sent_bytes += WRITE_BYTES + b->key_bytes + head.name_len + head.value_len;
}

static struct batch batch_of(const struct place *from, const struct place *to) {
    return (struct batch){from, from->type == KEY_HASH && key_has_field_expiries(from->key), .key_bytes = to->ref.name.len};
}

static void write_batch(const struct call *call, struct batch *b, enum key_type type, const struct place *to) {
    struct head head;
    for (size_t at = 0; at < b->text.len; at += sizeof head + head.name_len + head.value_len) {
        memcpy(&head, b->text.data + at, sizeof head);
        struct bytes name = bytes_of(b->text.data + at + sizeof head, head.name_len);
        struct bytes value = bytes_of(name.data + name.len, head.value_len);
        if (b->has_expiries)
            shard_set_field_until(to->shard, to->ref, name, value, head.expiry, call->now_ms);
        else
            shard_write_field(to->shard, to->ref, type, name, value, call->now_ms);
    }
    buf_fini(&b->text);
}

static void read_attributes(const struct call *call, const struct place *from, struct key_transfer *out) {
    key_transfer_read_attributes(&(struct rdb_key){from->shard, from->key, call->node->replicas, call->now_ms}, out);
}

/* A key that was filled in slices has a temporary expiry, which must be replaced. */
static void write_attributes(const struct call *call, const struct place *to, struct key_transfer *t, bool was_filled) {
    key_transfer_write_attributes(call, to, t, was_filled || t->until_ms != EXPIRY_NEVER);
    key_transfer_fini(t);
}

/* ------------------------------------------------------------- in one step */

static void copy_elements(struct call *call, const struct place *from, const struct place *to) {
    struct batch b = batch_of(from, to);
    enum key_type type = from->type;
    size_t at = 0;
    for (struct field *field; (field = key_field_next(from->key, type, &at));) collect(field, &b);
    if (to->key) shard_remove(to->shard, to->ref, REMOVAL_REPLACED, call->now_ms);
    write_batch(call, &b, type, to);
    /* A stream that was deleted while another node used a group may have only a consumer left, which is not copied. */
    if (type == KEY_STREAM && !b.count) write_state(call, &(struct stream){.place = *to}, &(struct stream_state){.removed_count = 0});
}

static void copy_at_once(struct call *call, const struct place *from, const struct place *to) {
    struct key_transfer attributes;
    read_attributes(call, from, &attributes);
    if (from->type == KEY_STRING) {
        struct scratch scratch;
        struct buf value = {0};
        buf_put_bytes(&value, key_string(from->shard, from->key, &scratch));
        shard_set(to->shard, to->ref, buf_bytes(&value), false, call->now_ms);
        buf_fini(&value);
    } else {
        copy_elements(call, from, to);
    }
    write_attributes(call, to, &attributes, false);
}

/* ---------------------------------------------------------------- in slices */

enum { STAGE, CURSOR, COPIED }; /* indexes into slices.numbers */
enum { BEGINS, CLEARS, DELETES_TARGET, FILLS, DELETES_SOURCE, DONE };

static bool is_full(const void *batch) {
    const struct batch *b = batch;
    return b->count >= shard_slice(b->from->shard) || b->sent_bytes >= SLICE_BYTES;
}

/* Even reserved keys can change: by data from an object store, by a purge, or by expiry. */
static bool is_disturbed(const struct slices *job, const struct call *call, const struct place *from, const struct place *to) {
    if (slices_key_changed(job, call, 0)) return true;
    if (!job->numbers[COPIED]) return false;
    return !key_is_being_filled(to->key, call->now_ms) || key_field_count(to->key, from->type) < job->numbers[COPIED];
}

/* Returns true when the copy is complete. */
static bool fill(struct slices *job, struct call *call, struct place *from, struct place *to) {
    struct key_transfer attributes;
    if (is_disturbed(job, call, from, to)) {
        shard_remove(to->shard, to->ref, REMOVAL_UNFINISHED, call->now_ms);
        call_place_again(call, from);
        call_place_again(call, to);
        if (from->key && from->type != KEY_UNKNOWN) copy_at_once(call, from, to); /* if the source is gone, the copy is gone too */
        return true;
    }
    struct batch b = batch_of(from, to);
    bool more = key_slices_walk(from->shard, from->key, from->type, &job->numbers[CURSOR], collect, is_full, &b);
    if (!more) read_attributes(call, from, &attributes);
    if (!job->numbers[COPIED]) shard_begin_filling(to->shard);
    write_batch(call, &b, from->type, to);
    job->numbers[COPIED] += b.count;
    if (!more)
        write_attributes(call, to, &attributes, true);
    else if (job->numbers[COPIED])
        shard_keep_filling(to->shard, to->ref, call->now_ms);
    return !more;
}

/* Returns true if the key is too large for one step, and a hidden part of it remains to be deleted. */
static bool begin_delete(const struct call *call, struct place *place, enum removal_reason reason) {
    call_place_again(call, place);
    if (key_needs_slices(place->shard, place->key)) return shard_delete_slice(place->shard, place->ref.hash, reason, call->now_ms);
    shard_remove(place->shard, place->ref, reason, call->now_ms);
    return false;
}

/* The intent takes a step of its own, so that it is logged and sent before the target changes. From then until the copy is whole, each step
 * leaves the target unfinished, which lets net/routing/cross_group/redo.h tell that no client has written it. */
static uint64_t do_slice(struct slices *job, struct call *call, struct place *from, struct place *to, bool moves) {
    struct intent intent = {replicas_id(call->node->replicas, shard_self(from->shard)), moves, from->ref.name, .target = to->ref.name};
    uint64_t stage = job->numbers[STAGE];
    if (stage == BEGINS && place_exists(call, to, NULL)) return intent_write(from->shard, &intent, call->now_ms), CLEARS;
    if (stage == DELETES_SOURCE)
        return shard_delete_slice(from->shard, from->ref.hash, REMOVAL_DELETED, call->now_ms) ? DELETES_SOURCE : DONE;
    if (stage <= CLEARS && begin_delete(call, to, REMOVAL_REPLACED)) return DELETES_TARGET;
    if (stage == DELETES_TARGET && shard_delete_slice(to->shard, to->ref.hash, REMOVAL_REPLACED, call->now_ms)) return DELETES_TARGET;
    call_place_again(call, from);
    call_place_again(call, to);
    while (!fill(job, call, from, to))
        if (job->numbers[COPIED]) return FILLS;
    intent_remove(from->shard, &intent, call->now_ms);
    return moves && begin_delete(call, from, REMOVAL_DELETED) ? DELETES_SOURCE : DONE;
}

static bool is_worth_slices(const struct place *from) {
    return from->type != KEY_STRING && key_field_count(from->key, from->type) > shard_step_most(from->shard);
}

static bool go_on(struct slices *job, struct call *call, bool moves) {
    if (slices_wait(job, call)) return false;
    struct place from = slices_place(job, call, 0), to = slices_place(job, call, 1);
    while ((job->numbers[STAGE] = do_slice(job, call, &from, &to, moves)) != DONE)
        if (!slices_hurry(call)) return slices_pause(job, call), false;
    return true;
}

bool copy_goes_on(struct call *call, bool moves, bool *done) {
    struct slices *job = slices_of(call);
    if (job) *done = go_on(job, call, moves);
    return job;
}

bool copy_key(struct call *call, struct place *from, struct place *to, bool moves) {
    if (from->type == KEY_UNKNOWN)
        return call_fail(call,
                         "ERR the value has a type that this version of anneal does not know, so it cannot be copied or renamed here");
    struct slices *job = is_worth_slices(from) ? slices_begin(call) : NULL;
    if (job) {
        slices_reserve(job, call, from);
        slices_reserve(job, call, to);
        return go_on(job, call, moves);
    }
    copy_at_once(call, from, to);
    if (moves) shard_delete(from->shard, from->ref, call->now_ms);
    return true;
}
