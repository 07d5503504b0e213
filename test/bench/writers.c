/* Clients that write as fast as they get replies: writers resp|etcd CLIENTS SECONDS PORT... Prints a line of JSON, as print_ranks does.
 *
 * Each client has a connection to one of the ports, and one write under way: SET, or etcd's Put. The first second does not count.
 * Put is gRPC, and only as much HTTP/2 (RFC 9113) is spoken here as that needs. So both kinds of server meet the same cheap client. */
#include <poll.h>

#include "core/clock_posix.h"
#include "core/mem.h"
#include "core/rng.h"
#include "test/bench/client.h"

enum { KEYS = 10000, CLIENTS_MAX = 1000, WARM_UP_US = 1000000 };

struct writer {
    struct client client;
    int64_t sent_us;
    uint32_t stream;
    bool has_result;
};

/* --------------------------------------------------------------------- RESP */

static void resp_write(struct writer *w, const char *key, const char *value) { CLIENT_ADD(&w->client, "SET", key, value); }

static bool resp_is_done(struct writer *w) {
    if (!client_has_lines(&w->client, 1)) return false;
    expect(buf_bytes(&w->client.in), "+OK\r\n");
    w->client.in.len = 0;
    return true;
}

/* --------------------------------------------------------------------- etcd */

enum frame_type { DATA = 0, HEADERS = 1, SETTINGS = 4, PING = 6, WINDOW_UPDATE = 8 };
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4, FRAME_HEAD_BYTES = 9 };

/* HPACK (RFC 7541). The first request adds four fields to the connection's table, and later ones name them by their index. */
static const char FIRST_FIELDS[] = "\x83\x86\x44\x14/etcdserverpb.KV/Put\x41\x09localhost\x5f\x10"
                                   "application/grpc\x40\x02te\x08trailers";
static const char LATER_FIELDS[] = "\x83\x86\xc1\xc0\xbf\xbe";

static void put_big_endian(struct buf *out, size_t number, unsigned bytes) {
    while (bytes--) buf_put_byte(out, (uint8_t)(number >> 8 * bytes));
}

static void put_frame_head(struct buf *out, enum frame_type type, uint8_t flags, uint32_t stream, size_t len) {
    put_big_endian(out, len, 3);
    buf_put_byte(out, (uint8_t)type);
    buf_put_byte(out, flags);
    put_big_endian(out, stream, 4);
}

/* A field of protobuf with fewer than 128 bytes. */
static void put_field(struct buf *out, unsigned number, const char *text) {
    buf_put_byte(out, (uint8_t)(number << 3 | 2));
    buf_put_byte(out, (uint8_t)strlen(text));
    buf_put_str(out, text);
}

static void etcd_write(struct writer *w, const char *key, const char *value) {
    struct buf *out = &w->client.out;
    const char *fields = w->stream ? LATER_FIELDS : FIRST_FIELDS;
    size_t message_bytes = 2 + strlen(key) + 2 + strlen(value);
    if (!w->stream) {
        buf_put_str(out, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        put_frame_head(out, SETTINGS, 0, 0, 0);
        put_frame_head(out, WINDOW_UPDATE, 0, 0, 4);
        put_big_endian(out, 1U << 30, 4);
    }
    w->stream += w->stream ? 2 : 1;
    w->has_result = false;
    put_frame_head(out, HEADERS, END_HEADERS, w->stream, strlen(fields));
    buf_put_str(out, fields);
    put_frame_head(out, DATA, END_STREAM, w->stream, 5 + message_bytes);
    put_big_endian(out, message_bytes, 5); /* the first byte says that it is not compressed */
    put_field(out, 1, key);
    put_field(out, 2, value);
}

/* Returns true for the last frame of a reply. A Put that has failed has no DATA. */
static bool take_frame(struct writer *w, enum frame_type type, uint8_t flags, struct bytes payload) {
    if ((type == SETTINGS || type == PING) && !(flags & ACK)) {
        put_frame_head(&w->client.out, type, ACK, 0, type == PING ? payload.len : 0);
        if (type == PING) buf_put_bytes(&w->client.out, payload);
    }
    w->has_result |= type == DATA;
    bool is_last = type == HEADERS && flags & END_STREAM;
    if (is_last && !w->has_result) give_up("etcd refuses a Put", (struct bytes){0});
    return is_last;
}

static bool etcd_is_done(struct writer *w) {
    struct buf *in = &w->client.in;
    bool is_done = false;
    while (in->len >= FRAME_HEAD_BYTES) {
        size_t len = (size_t)in->data[0] << 16 | (size_t)in->data[1] << 8 | in->data[2];
        if (in->len < FRAME_HEAD_BYTES + len) break;
        is_done |= take_frame(w, (enum frame_type)in->data[3], in->data[4], bytes_of(in->data + FRAME_HEAD_BYTES, len));
        memmove(in->data, in->data + FRAME_HEAD_BYTES + len, in->len -= FRAME_HEAD_BYTES + len);
    }
    return is_done;
}

/* --------------------------------------------------------------------- load */

static const struct protocol {
    const char *name;
    void (*write)(struct writer *w, const char *key, const char *value);
    bool (*is_done)(struct writer *w);
} protocols[] = {{"resp", resp_write, resp_is_done}, {"etcd", etcd_write, etcd_is_done}};

static void begin_write(const struct protocol *p, struct writer *w, struct rng *rng) {
    char key[32], value[72];
    snprintf(key, sizeof key, "key:%012llu", (unsigned long long)rng_below(rng, KEYS));
    snprintf(value, sizeof value, "%064llu", (unsigned long long)rng_next(rng));
    p->write(w, key, value);
    w->sent_us = os_mono_us();
}

/* Appends the time of each write that counts to *took_us. */
static void run(const struct protocol *p, struct writer *writers, size_t count, int64_t seconds, struct buf *took_us) {
    struct pollfd polls[CLIENTS_MAX];
    struct rng rng;
    rng_seed(&rng, os_entropy());
    for (size_t i = 0; i < count; i++) {
        polls[i] = (struct pollfd){writers[i].client.fd, POLLIN, 0};
        begin_write(p, &writers[i], &rng);
        client_send(&writers[i].client);
    }
    for (int64_t from_us = os_mono_us() + WARM_UP_US, end_us = from_us + seconds * 1000000; os_mono_us() < end_us;) {
        if (poll(polls, count, CLIENT_PATIENCE_S * 1000) <= 0) give_up("the server does not reply", (struct bytes){0});
        for (struct writer *w = writers; w < writers + count; w++) {
            if (!polls[w - writers].revents) continue;
            client_receive(&w->client);
            if (p->is_done(w)) {
                int64_t now_us = os_mono_us();
                if (now_us >= from_us && now_us < end_us) buf_put(took_us, &(uint64_t){(uint64_t)(now_us - w->sent_us)}, sizeof(uint64_t));
                begin_write(p, w, &rng);
            }
            if (w->client.out.len) client_send(&w->client);
        }
    }
}

int main(int argc, char **argv) {
    const struct protocol *p = argc > 4 ? &protocols[strcmp(argv[1], "etcd") == 0] : NULL;
    if (!p || strcmp(argv[1], p->name) != 0 || !number_upto(argv[2], CLIENTS_MAX) || !number_upto(argv[3], 3600))
        give_up("usage: writers resp|etcd CLIENTS SECONDS PORT...", (struct bytes){0});
    size_t count = (size_t)number_upto(argv[2], CLIENTS_MAX);
    struct writer *writers = mem_zero(count, sizeof *writers);
    struct buf took_us = {0};
    for (size_t i = 0; i < count; i++) writers[i].client = client_open(number_upto(argv[4 + i % (size_t)(argc - 4)], UINT16_MAX));
    run(p, writers, count, number_upto(argv[3], 3600), &took_us);
    if (!took_us.len) give_up("no write was answered", (struct bytes){0});
    print_ranks(p->name, (uint64_t *)(void *)took_us.data, took_us.len / sizeof(uint64_t));
    for (size_t i = 0; i < count; i++) client_close(&writers[i].client);
    mem_free(writers);
    buf_fini(&took_us);
    return 0;
}
