#include "net/tools/import/lag.h"

#include "lattice/expiry/held.h"

#define SAMPLE_US 1000000
#define TYPE_FIELD_EXPIRIES_FIRST 22U /* the first RDB type with field TTLs */
#define TYPE_FIELD_EXPIRIES_LAST 25U

void lag_note_wait(struct lag_sample *s, struct node *node, int64_t waited_us, bool is_between_commands, bool has_received,
                   int64_t *level_ms) {
    struct now now = node_now(node);
    s->idle_us += is_between_commands ? waited_us : -waited_us;
    if (s->began.mono_us && now.mono_us - s->began.mono_us < SAMPLE_US) return;
    if (s->began.mono_us && s->idle_us >= SAMPLE_US / 10) *level_ms = s->began.wall_ms - LAG_MARGIN_MS;
    *s = (struct lag_sample){.began = has_received ? now : (struct now){0}};
}

/* A held key stays hidden after a step back of up to STEP_BACK_MS. */
void lag_before(struct writer *w, int64_t end_ms) {
    if (end_ms <= STEP_BACK_MS + 1) return;
    int64_t at_ms = end_ms - STEP_BACK_MS - 1;
    if (!w->hints.latest_ms || at_ms < w->hints.latest_ms) w->hints.latest_ms = at_ms;
}

int64_t lag_field_end(const struct rdb_value *value) {
    int64_t end_ms = 0;
    for (size_t i = 0; value->fields_expire && i < value->count; i++) end_ms = lag_earlier(end_ms, value->elements[i].expires_ms);
    return end_ms;
}

int64_t lag_field_end_in_dump(struct bytes dump) {
    struct rdb_value value;
    if (!dump.len || *dump.data < TYPE_FIELD_EXPIRIES_FIRST || *dump.data > TYPE_FIELD_EXPIRIES_LAST) return 0;
    if (!rdb_is_intact(dump) || !rdb_read(dump, &value)) return 0;
    int64_t end_ms = lag_field_end(&value);
    rdb_value_fini(&value);
    return end_ms;
}

int64_t lag_first_end(struct writer *w, const struct source_key *key) {
    struct node *node = w->session.host->node;
    unsigned number = key->stored;
    struct bytes name = key->name;
    uint8_t *stored = number || database_has_head(name) ? mem_alloc(DATABASE_HEAD_BYTES + name.len) : NULL;
    struct key_ref ref;
    uint32_t index = node_locate(node, stored ? database_store(number, name, stored) : name, &ref);
    mem_free(stored);
    while (!node_enter(node, index))
        if (!w->rest(w->arg)) return 0;
    int64_t end_ms = shard_first_end_ms(node->shards[index], ref.hash);
    node_unlock(node, index);
    return end_ms == EXPIRY_NEVER ? 0 : end_ms;
}
