/* Fuzzes the protocol of rest-port. The same bytes go to two nodes: to one at once, to the other in pieces. Both must respond the same,
 * in HTTP that llhttp reads as whole responses, with bodies that yyjson reads.
 *
 * input := flags, length of the pieces, bytes. With the flag 1, the bytes are a body, and with the flag 2 a path, in a good request. */
#include <llhttp.h>
#include <yyjson.h>

#include "core/text.h"
#include "net/frontend/rest/client.h"
#include "test/fuzz/host.h"

#define LOGIN "Authorization: Bearer x\r\n"

struct responses {
    struct buf body, summary; /* the summary lacks the sync tokens, which differ between nodes */
    bool is_json;
};

static int on_header(llhttp_t *parser, const char *text, size_t len) {
    ((struct responses *)parser->data)->is_json |= bytes_equal(bytes_of(text, len), bytes_str("application/json"));
    return 0;
}

static int on_body(llhttp_t *parser, const char *text, size_t len) {
    buf_put(&((struct responses *)parser->data)->body, text, len);
    return 0;
}

static int on_end(llhttp_t *parser) {
    struct responses *r = parser->data;
    yyjson_doc *doc = r->is_json ? yyjson_read((const char *)r->body.data, r->body.len, YYJSON_READ_NUMBER_AS_RAW) : NULL;
    CHECK(doc || !r->is_json);
    CHECK(parser->status_code < 400 || !doc || yyjson_is_str(yyjson_obj_get(yyjson_doc_get_root(doc), "error")));
    yyjson_doc_free(doc);
    buf_printf(&r->summary, "%d ", parser->status_code);
    r->body.len = 0;
    r->is_json = false;
    return 0;
}

/* Returns the statuses. */
static struct buf check_responses(struct bytes text) {
    static const llhttp_settings_t callbacks = {.on_header_value = on_header, .on_body = on_body, .on_message_complete = on_end};
    struct responses r = {0};
    llhttp_t parser;
    llhttp_init(&parser, HTTP_RESPONSE, &callbacks);
    parser.data = &r;
    CHECK(!text.len || llhttp_execute(&parser, (const char *)text.data, text.len) == HPE_OK);
    CHECK(llhttp_finish(&parser) == HPE_OK);
    buf_fini(&r.body);
    return r.summary;
}

static void talk(struct bytes text, size_t piece, struct buf *out) {
    struct fuzz_host host;
    struct buf query = {0};
    struct input in = input_of(text.data, text.len);
    fuzz_host_open(&host, "login-delay-max-ms 0\nrequirepass x\nproto-max-bulk-len 1mb\nmaxmemory-clients 4mb\nbusy-reply-threshold 1\n");
    struct session *s = session_new(&host.worker, 1, "10.0.0.1:4000", "127.0.0.1:8079", false, out);
    void *client = rest_protocol.open(s);
    for (bool stays = true; stays && !s->wait.parked && (in.left || s->yields);) {
        buf_put_bytes(&query, input_bytes(&in, piece));
        struct bytes exact = fuzz_exact(buf_bytes(&query)), left = exact;
        stays = rest_protocol.data(client, &left, out);
        buf_drop_front(&query, query.len - left.len);
        fuzz_exact_free(exact);
    }
    CHECK(text_has(text, "x") || lanes_sum(&s->host->commands) == s->counts->of[command_number(command_named(bytes_str("auth")))].calls);
    fuzz_show("<-", buf_bytes(out));
    rest_protocol.close(client);
    session_free(s);
    fuzz_host_tick(&host);
    fuzz_host_check(&host);
    fuzz_host_close(&host);
    buf_fini(&query);
}

static void put_request(struct buf *out, uint8_t flags, struct bytes text) {
    static const char *const paths[] = {"/", "/pipeline", "/multi-exec", "/set/k"};
    if (flags & 1)
        buf_printf(out, "POST %s HTTP/1.1\r\n" LOGIN "%sContent-Length: %zu\r\n\r\n", paths[flags >> 2 & 3],
                   flags & 16 ? "Upstash-Encoding: base64\r\n" : "", text.len);
    if ((flags & 3) == 2) buf_put_str(out, flags & 4 ? "GET /" : "POST /");
    buf_put_bytes(out, text);
    if ((flags & 3) == 2) buf_put_str(out, " HTTP/1.1\r\n" LOGIN "\r\n");
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct input in = input_of(data, size);
    uint8_t flags = input_byte(&in), piece = input_byte(&in);
    struct buf request = {0}, out[2] = {{0}}, statuses[2] = {{0}};
    put_request(&request, flags, input_bytes(&in, in.left));
    fuzz_show("->", buf_bytes(&request));
    bool has_head = text_has(buf_bytes(&request), "HEAD"); /* the reader cannot know that its response lacks a body */
    for (size_t i = 0; i < 2 && request.len; i++) {
        talk(buf_bytes(&request), i ? 1U + piece : request.len, &out[i]);
        if (!has_head) statuses[i] = check_responses(buf_bytes(&out[i]));
    }
    CHECK(bytes_equal(buf_bytes(&statuses[0]), buf_bytes(&statuses[1])));
    for (size_t i = 0; i < 2; i++) buf_fini(&out[i]), buf_fini(&statuses[i]);
    buf_fini(&request);
    return 0;
}

void fuzz_seeds(void) {
    static const struct {
        uint8_t flags;
        const char *text;
    } seeds[] = {
        {0, "POST /incr/n HTTP/1.1\r\n" LOGIN "Upstash-Sync-Token: 1-2-3.4\r\n\r\nGET /get/n HTTP/1.0\r\n" LOGIN "\r\n"},
        {0, "PUT /set/k?EX=1 HTTP/1.1\r\n" LOGIN "Expect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n1;a\r\nv\r\n0\r\nA: b\r\n\r\n"},
        {0, "POST /get/k HTTP/1.1\r\n" LOGIN
            "Upstash-Response-Format: resp2\r\nUpgrade: h2c\r\nConnection: Upgrade\r\n\r\nHEAD / HTTP/1.1\r\n\r\n"},
        {0, "POST / HTTP/1.1\r\nAuthorization: Bearer a:b\r\nContent-Length: 2\r\n\r\n[]"},
        {1, "[\"ECHO\",\"\\u0000\\ud83d\\ude00\\n\"]"},
        {5, "[[\"HSET\",\"h\",true,-1.5e3],[\"HGETALL\",\"h\"],[],[null],{\"a\":[]},[\"SELECT\",1],[\"GET\",\"h\"]]"},
        {25, "[[\"RPUSH\",\"l\",1,2],[\"LMPOP\",1,\"l\",\"LEFT\"],[\"INCR\",\"l\"]]"},
        {2, "echo/%ff%e2%82+"},
        {2, "hset/h?a=b&c=%20&_token"},
        {6, "psubscribe/a%0a*/b"},
    };
    for (size_t i = 0; i < sizeof seeds / sizeof *seeds; i++) {
        struct buf seed = {0};
        buf_put(&seed, (uint8_t[]){seeds[i].flags, 2}, 2);
        buf_put_str(&seed, seeds[i].text);
        fuzz_seed(buf_bytes(&seed));
        buf_fini(&seed);
    }
}
