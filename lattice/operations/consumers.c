#include "lattice/operations/consumers.h"

static struct bytes seen_name(struct consumer_ref consumer, struct buf *out) {
    return group_write_name(&(struct group_name){consumer.group, GROUP_CONSUMER, consumer.name}, out);
}

static struct bytes times_name(struct consumer_ref consumer, struct buf *out) {
    return seen_name((struct consumer_ref){consumer_times_group(consumer.group), consumer.name}, out);
}

static bool read_element(const struct shard *shard, const struct key *key, struct bytes name, struct group_times *out) {
    struct scratch scratch;
    const struct field *field = key_field(shard, key, KEY_GROUP, name);
    if (field) *out = group_read_times(field_value(shard, KEY_GROUP, field, &scratch));
    return field != NULL;
}

bool consumer_read(const struct shard *shard, const struct key *key, struct consumer_ref consumer, struct group_times *out) {
    struct buf name = {0};
    struct group_times both;
    bool exists = read_element(shard, key, seen_name(consumer, &name), out);
    if (exists && read_element(shard, key, times_name(consumer, &name), &both) && both.seen_ms == out->seen_ms) *out = both;
    buf_fini(&name);
    return exists;
}

void consumer_write(struct shard *shard, struct key_ref ref, struct consumer_ref consumer, struct group_times times, int64_t now_ms) {
    struct buf name = {0};
    uint8_t value[GROUP_TIMES_BYTES];
    shard_write_field(shard, ref, KEY_GROUP, seen_name(consumer, &name), group_write_seen(times.seen_ms, value), now_ms);
    if (times.active_ms == times.seen_ms)
        shard_remove_field(shard, ref, KEY_GROUP, times_name(consumer, &name), now_ms);
    else
        shard_write_field(shard, ref, KEY_GROUP, times_name(consumer, &name), group_write_times(times, value), now_ms);
    buf_fini(&name);
}

void consumer_remove(struct shard *shard, struct key_ref ref, struct consumer_ref consumer, int64_t now_ms) {
    struct buf name = {0};
    shard_remove_field(shard, ref, KEY_GROUP, times_name(consumer, &name), now_ms);
    shard_remove_field(shard, ref, KEY_GROUP, seen_name(consumer, &name), now_ms);
    buf_fini(&name);
}
