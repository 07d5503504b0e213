/* Writes the entries of a stream, in listpacks of up to a hundred. Each entry has its own fields. */
#include "lattice/values/stream.h"
#include "persist/rdb/value.h"

#define NODE_ENTRIES_MAX 100U
#define NODE_BYTES_MAX 4096U

/* Each entry of a listpack is followed by its length, in groups of seven bits, to be read backwards. */
static void put_back_length(struct buf *out, size_t begin) {
    size_t len = out->len - begin;
    unsigned groups = rdb_back_length_bytes(len);
    for (unsigned i = groups; i > 0; i--) buf_put_byte(out, (uint8_t)((len >> (7 * (i - 1)) & 127) | (i < groups ? 128 : 0)));
}

static void put_number(struct buf *out, uint64_t number) {
    size_t begin = out->len;
    bool small = number < 128;
    buf_put_byte(out, small ? (uint8_t)number : 0xf4);
    if (!small) rdb_put_little_endian(out, number, 8);
    put_back_length(out, begin);
}

static void put_text(struct buf *out, struct bytes text) {
    size_t begin = out->len;
    buf_put_byte(out, text.len < 64 ? (uint8_t)(0x80 | text.len) : 0xf0);
    if (text.len >= 64) rdb_put_little_endian(out, text.len, 4);
    buf_put_bytes(out, text);
    put_back_length(out, begin);
}

static void put_entry(struct buf *out, struct stream_id first, struct stream_id id, struct bytes value) {
    uint64_t texts = stream_text_count(value) / 2 * 2;
    struct bytes text;
    size_t at = 0;
    put_number(out, 0);
    put_number(out, id.ms - first.ms);
    put_number(out, id.number - first.number);
    put_number(out, texts / 2);
    for (uint64_t i = 0; i < texts && stream_next_text(value, &at, &text); i++) put_text(out, text);
    put_number(out, texts + 4);
}

static struct stream_id id_at(const struct ranked *order, uint64_t rank) { return stream_read_id(field_name(order_at(order, rank))); }

/* Writes as many entries from `rank` on as belong into one listpack. Returns how many. */
static uint64_t put_node(struct buf *out, const struct shard *shard, const struct ranked *order, uint64_t rank) {
    struct buf body = {0}, head = {0};
    struct stream_id first = id_at(order, rank);
    struct order_walk walk = order_walk(order, rank);
    struct scratch scratch;
    uint8_t id[STREAM_ID_BYTES];
    uint64_t done = 0;
    for (; rank + done < order->count && done < NODE_ENTRIES_MAX && body.len < NODE_BYTES_MAX; done++) {
        const struct field *entry = order_next(&walk);
        struct bytes value = field_value(shard, KEY_STREAM, entry, &scratch);
        put_entry(&body, first, stream_read_id(field_name(entry)), value);
    }
    put_number(&head, done);
    for (int i = 0; i < 3; i++) put_number(&head, 0); /* no deleted entries, and no master fields */
    size_t len = 6 + head.len + body.len + 1;
    rdb_put_length(out, sizeof id);
    buf_put_bytes(out, stream_write_id(first, id));
    rdb_put_length(out, len);
    rdb_put_little_endian(out, len, 4);
    rdb_put_little_endian(out, 0xffff, 2); /* the number of entries is unknown */
    buf_put_bytes(out, buf_bytes(&head));
    buf_put_bytes(out, buf_bytes(&body));
    buf_put_byte(out, 0xff);
    buf_fini(&head);
    buf_fini(&body);
    return done;
}

static void put_id(struct buf *out, struct stream_id id) {
    rdb_put_length(out, id.ms);
    rdb_put_length(out, id.number);
}

void rdb_put_entries(struct buf *out, const struct rdb_key *k) {
    const struct ranked *order = key_order(k->key, KEY_STREAM);
    struct scratch scratch;
    struct stream_state state = {0};
    struct buf nodes = {0};
    bool has_state = order->count && !field_name(order_at(order, 0)).len;
    if (has_state) state = stream_read_state(field_value(k->shard, KEY_STREAM, order_at(order, 0), &scratch));
    uint64_t node_count = 0, count = order->count - has_state;
    struct stream_id last = count ? id_at(order, order->count - 1) : state.last;
    for (uint64_t rank = has_state; rank < order->count; node_count++) rank += put_node(&nodes, k->shard, order, rank);
    rdb_put_length(out, node_count);
    buf_put_bytes(out, buf_bytes(&nodes));
    rdb_put_length(out, count);
    put_id(out, stream_id_compare(last, state.last) > 0 ? last : state.last);
    put_id(out, count ? id_at(order, has_state) : (struct stream_id){0});
    put_id(out, state.removed);
    rdb_put_length(out, count + state.removed_count);
    buf_fini(&nodes);
}
