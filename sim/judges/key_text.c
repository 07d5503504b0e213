#include "sim/judges/key_text.h"

#include <ctype.h>

#include "lattice/eviction/lacked.h"
#include "lattice/storage/state.h"

#define SHOWN_BYTES 12U
#define SHOWN_MS 10000000 /* the last digits of a time */

static void put_text(struct buf *out, struct bytes text) {
    for (size_t i = 0; i < text.len && i < SHOWN_BYTES; i++) buf_put_byte(out, isprint(text.data[i]) ? text.data[i] : '.');
}

/* (writer:counter@time/marks), with u for an update and x for an NX */
static void put_origin(struct buf *out, const struct shard *shard, struct dot dot, uint64_t clock) {
    buf_printf(out, "(n%llu:%llu@%lld/%u%s)", (unsigned long long)replicas_id(shard->config.replicas, dot_replica(dot)).node - 1,
               (unsigned long long)dot_counter(dot), (long long)(clock_ms(clock) % SHOWN_MS), (unsigned)(clock >> MARKS_SHIFT),
               is_update_clock(clock) ? "u"
               : is_add_clock(clock)  ? "x"
                                      : "");
}

static void put_element(struct shard *shard, struct handle *handle, void *out) {
    const struct element *e = handle->element;
    if (!element_live(e)) return;
    buf_put_byte(out, ' ');
    put_text(out, handle->field ? field_name(handle->field) : bytes_str(handle->field_hash == KIND_EXPIRY ? "expiry" : ""));
    for (const struct sibling *s = e->siblings; s && s < e->siblings + e->sibling_count; s++) {
        buf_put_byte(out, '=');
        if (handle->field_hash == KIND_EXPIRY)
            buf_printf(out, "%lld", (long long)(expiry_time(s->data) % SHOWN_MS));
        else
            put_text(out, bytes_of(s->data, s->len));
        put_origin(out, shard, s->dot, s->clock);
    }
    for (const struct increment *i = e->increments; i && i < e->increments + e->increment_count; i++) {
        if (!increment_live(i)) continue;
        buf_put_byte(out, '+');
        put_origin(out, shard, dot_make(i->replica, i->n), i->clock);
    }
}

void key_text(struct shard *shard, struct key_ref ref, int64_t now_ms, struct buf *out) {
    shard_lock(shard);
    struct key *key = shard_key_by_ref(shard, ref);
    buf_printf(out, "%s%s", key && key_visible(key, now_ms) ? "there" : "none", shard_has_ghosts(shard, ref.hash) ? ", ghosts" : "");
    if (key) key_each(shard, key, put_element, out);
    shard_unlock(shard);
}

bool key_lacks_field(const struct shard *shard, uint64_t key_hash, struct bytes name) {
    return lacked_element(shard, key_hash, shard_field_hash(shard, KIND_FIELD, name));
}
