/* Fuzzes memcached's text and binary protocols. The same bytes go to two nodes: to one at once, to the other in pieces and with short turns. Both must reply the same.
 *
 * input := flags, length of the pieces, bytes */
#include "net/frontend/memcached/commands/memcached_binary.h"
#include "net/frontend/memcached/client.h"
#include "test/fuzz/host.h"

static bool has_reply(const void *out) { return ((const struct buf *)out)->len > 0; }

static void check_only_logins_ran(const struct session *s) {
    CHECK(!s->authenticated);
    static const enum memcached_command allowed[] = {MC_LOGIN, MC_BINARY_LOGIN, MC_BINARY_MECHANISMS, MC_BINARY_VERSION};
    uint64_t calls = 0;
    for (size_t i = 0; i < sizeof allowed / sizeof *allowed; i++) calls += s->counts->of[command_number(memcached_command(allowed[i]))].calls;
    CHECK(lanes_sum(&s->host->commands) == calls);
}

static void check_packets(struct bytes replies) {
    for (size_t at = 0; at < replies.len;) {
        const uint8_t *header = replies.data + at;
        CHECK(replies.len - at >= PACKET_HEADER_BYTES && header[0] == PACKET_REPLY);
        CHECK(header[4] + take_big_endian(header + 2, 2) <= take_big_endian(header + 8, 4));
        at += PACKET_HEADER_BYTES + take_big_endian(header + 8, 4);
        CHECK(at <= replies.len);
    }
}

static void talk(struct bytes text, uint8_t flags, size_t piece, struct buf *replies) {
    struct fuzz_host host;
    struct buf query = {0}, out = {0};
    struct input in = input_of(text.data, text.len);
    fuzz_host_open(&host, flags & 1 ? "login-delay-max-ms 0\nrequirepass x\n"
                                    : "login-delay-max-ms 0\nmemcached-max-item-size 1kb\nfinal-deletes s 9\nprotected-mode no\n");
    struct session *s = session_new(&host.worker, 1, "10.0.0.1:4000", "127.0.0.1:11211", !(flags & 2), &out);
    bool refused = s->closing; /* by protected mode, before the client has chosen a protocol */
    void *client = memcached_protocol.open(s);
    if (piece < text.len) s->turn_over = has_reply, s->turn_over_arg = &out;
    for (bool moves = true; !s->closing && (in.left || moves);) {
        buf_put_bytes(&query, input_bytes(&in, piece));
        struct bytes exact = fuzz_exact(buf_bytes(&query)), left = exact;
        memcached_protocol.data(client, &left, &out);
        moves = left.len < query.len || s->yields;
        buf_drop_front(&query, query.len - left.len);
        fuzz_exact_free(exact);
        buf_put_bytes(replies, buf_bytes(&out));
        out.len = 0;
    }
    if ((flags & 3) == 2) check_only_logins_ran(s); /* another machine, and no password that it could give */
    fuzz_show("<-", buf_bytes(replies));
    if (text.data[0] == PACKET_REQUEST && !refused) check_packets(buf_bytes(replies));
    memcached_protocol.close(client);
    session_free(s);
    fuzz_host_tick(&host);
    fuzz_host_check(&host);
    fuzz_host_close(&host);
    buf_fini(&query);
    buf_fini(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct input in = input_of(data, size);
    uint8_t flags = input_byte(&in), piece = input_byte(&in);
    struct bytes text = input_bytes(&in, in.left);
    struct buf whole = {0}, cut = {0};
    if (!text.len) return 0;
    fuzz_show("->", text);
    talk(text, flags, text.len, &whole);
    talk(text, flags, 1u + piece, &cut);
    CHECK(whole.len == cut.len);
    CHECK(bytes_equal(buf_bytes(&whole), buf_bytes(&cut)));
    buf_fini(&whole);
    buf_fini(&cut);
    return 0;
}

static void put_request(struct buf *out, uint8_t opcode) {
    const struct packet_form *form = packet_form(opcode);
    static const uint8_t zeros[20];
    bool logs_in = form->command == MC_BINARY_LOGIN;
    struct packet_reply parts = {.extras = bytes_of(zeros, form->extras_bytes)};
    if (form->traits & PACKET_NEEDS_KEY) parts.key = bytes_str(logs_in ? "PLAIN" : "a");
    if (form->traits & PACKET_MAY_VALUE) parts.value = logs_in ? bytes_of("\0u\0x", 4) : bytes_str("7");
    size_t at = out->len;
    packet_put(out, (uint64_t)opcode << 32, &parts);
    out->data[at] = PACKET_REQUEST;
}

/* Each opcode, between a login and a set, and a get. */
static void binary_seeds(void) {
    for (uint8_t opcode = 0; opcode <= 0x25; opcode++) {
        const uint8_t opcodes[] = {0x21, 0x01, opcode, 0x00};
        struct buf seed = {0};
        buf_put(&seed, (uint8_t[]){opcode % 4, 2}, 2);
        for (size_t i = 0; i < sizeof opcodes; i++) put_request(&seed, opcodes[i]);
        fuzz_seed(buf_bytes(&seed));
        buf_fini(&seed);
    }
}

void fuzz_seeds(void) {
    binary_seeds();
    static const char *const requests[] = {
        "set a 1 0 3\r\nu x\r\nset a 1 9 1\r\n7\r\nincr a 2\r\ndecr a 99 noreply\r\ngets a b a\r\ngat 5 a\r\nappend a 0 0 1\r\nx\r\ndelete a\r\n",
        "mg a N9 v c t\r\nms a 1 C1 I T5 F3\r\n1\r\nmd a I T9\r\nmg a R99 k s f Ox\r\nma a N1 J5 D2 MD v\r\nme a\r\nmg YQ== b k u\r\nmn\r\n",
        "ms a 1 MA N9 E4 s c\r\n1\r\nma a C4 E5\r\nmg a h l u\r\nmd a x I E6 T9\r\nmg b N9 E7 c h\r\nme a\r\n",
        "set a%b 0 9 1\r\nx\r\nlru_crawler metadump all\r\nstats cachedump 1 1\r\nstats items\r\n",
        "add s 0 0 0\r\n\r\ncas s 0 0 1 5\r\nx\r\ntouch s -1\r\nmd s q\r\nflush_all 1\r\nstats\r\nstats settings\r\nversion\r\nset a 0 0 999\r\nquit\r\n"};
    for (uint8_t flags = 0; flags < 4; flags++)
        for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
            struct buf seed = {0};
            buf_put(&seed, (uint8_t[]){flags, 2}, 2);
            buf_put_str(&seed, requests[i]);
            fuzz_seed(buf_bytes(&seed));
            buf_fini(&seed);
        }
}
