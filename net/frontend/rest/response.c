#include "net/frontend/rest/response.h"

#include <llhttp.h>
#include <openssl/evp.h>
#include <time.h>

#include "core/text.h"
#include "net/reply/reply.h"

#define PUT(out, text) resp_put(out, bytes_of(text, sizeof(text) - 1))

/* ------------------------------------------------------------------ strings */

static bool is_plain(uint8_t byte) { return byte >= 0x20 && byte < 0x80 && byte != '"' && byte != '\\'; }

/* Returns how many plain bytes are at the front. Bytes beyond ASCII are negative, so one comparison finds them and the control codes. */
static size_t plain_prefix(struct bytes text) {
    size_t at = 0;
    for (int8_t some __attribute__((vector_size(16))); text.len - at >= sizeof some; at += sizeof some) {
        uint64_t others[2];
        memcpy(&some, text.data + at, sizeof some);
        some = (some < 0x20) | (some == '"') | (some == '\\');
        memcpy(others, &some, sizeof others);
        if (others[0] | others[1]) break;
    }
    while (at < text.len && is_plain(text.data[at])) at++;
    return at;
}

static void put_escape(struct buf *out, uint8_t byte) {
    static const char HEX[] = "0123456789abcdef";
    char letter = byte == '\n' ? 'n' : byte == '\r' ? 'r' : byte == '\t' ? 't' : (char)byte;
    if (letter >= 0x20)
        resp_put(out, bytes_of((char[]){'\\', letter}, 2));
    else
        resp_put(out, bytes_of((char[]){'\\', 'u', '0', '0', HEX[byte >> 4], HEX[byte & 15]}, 6));
}

/* Bytes that are not UTF-8 become U+FFFD. */
static void put_text(struct buf *out, struct bytes text) {
    size_t done = 0;
    PUT(out, "\"");
    for (size_t at = 0; at < text.len;) {
        struct bytes rest = bytes_of(text.data + at, text.len - at);
        size_t len = is_plain(*rest.data) ? plain_prefix(rest) : *rest.data < 0x80 ? 0 : text_read_utf8(rest, NULL);
        at += len;
        if (len) continue;
        resp_put(out, bytes_of(text.data + done, at - done));
        if (text.data[at] < 0x80)
            put_escape(out, text.data[at]);
        else
            PUT(out, "\xef\xbf\xbd");
        done = ++at;
    }
    resp_put(out, bytes_of(text.data + done, text.len - done));
    PUT(out, "\"");
}

static void put_base64(struct buf *out, struct bytes text) {
    if (!resp_reserve(out, (text.len + 2) / 3 * 4 + 2)) return;
    out->data[out->len++] = '"';
    for (size_t at = 0, most = 3U << 20; at < text.len; at += most) /* OpenSSL counts in int */
        out->len += (size_t)EVP_EncodeBlock(out->data + out->len, text.data + at, (int)(text.len - at < most ? text.len - at : most));
    out->data[out->len++] = '"';
}

/* ------------------------------------------------------------------ replies */

struct element {
    uint8_t type;      /* as in RESP2; 0: null */
    struct bytes text; /* of a string, error or integer */
    int64_t count;     /* of an array, whose elements follow */
};

static struct element take_element(struct bytes *replies) {
    struct bytes whole = *replies;
    if (whole.len < 3) return *replies = bytes_str(""), (struct element){0};
    struct element e = {.type = whole.data[0], .count = reply_take_line(replies)};
    if (e.type != '$' && e.type != '*') e.text = bytes_of(whole.data + 1, whole.len - replies->len - 3);
    if ((e.type == '$' || e.type == '*') && e.count < 0) e.type = 0;
    if (e.type != '$') return e;
    if ((uint64_t)e.count + 2 > replies->len) return *replies = bytes_str(""), (struct element){0};
    e.text = bytes_of(replies->data, (size_t)e.count);
    *replies = bytes_of(replies->data + e.count + 2, replies->len - e.text.len - 2);
    return e;
}

void rest_put_error(struct buf *out, struct bytes text) {
    PUT(out, "{\"error\":");
    put_text(out, text);
    PUT(out, "}");
}

/* Only scripts nest deeply, and their conversion from Lua has limited the depth. */
static void put_value(struct buf *out, struct element e, struct bytes *rest, bool as_base64) { // NOLINT(misc-no-recursion)
    if (e.type == '$' || e.type == '+') {
        (as_base64 ? put_base64 : put_text)(out, e.text);
    } else if (e.type == ':') {
        resp_put(out, e.text);
    } else if (e.type == '-') {
        rest_put_error(out, e.text);
    } else if (e.type == '*') {
        PUT(out, "[");
        for (int64_t i = 0; i < e.count && rest->len; i++) {
            if (i) PUT(out, ",");
            put_value(out, take_element(rest), rest, as_base64);
        }
        PUT(out, "]");
    } else {
        PUT(out, "null");
    }
}

void rest_put_result(struct buf *out, struct bytes *replies, bool as_base64) {
    struct element e = take_element(replies);
    if (e.type != '-') PUT(out, "{\"result\":");
    put_value(out, e, replies, as_base64 && !(e.type == '+' && bytes_equal(e.text, bytes_str("OK"))));
    if (e.type != '-') PUT(out, "}");
}

void rest_put_results(struct buf *out, struct bytes replies, bool as_base64) {
    PUT(out, "[");
    while (replies.len) {
        rest_put_result(out, &replies, as_base64);
        if (replies.len) PUT(out, ",");
    }
    PUT(out, "]");
}

/* --------------------------------------------------------------------- head */

static char *put_number(char *at, uint64_t number) { return at + bytes_from_i64((int64_t)number, at); }

/* The text is made once a second, since gmtime_r takes a lock. */
static const char *date_header(int64_t wall_ms) {
    static thread_local time_t second;
    static thread_local char text[48];
    struct tm tm;
    if (!wall_ms) return "";
    if (second != wall_ms / 1000) {
        second = wall_ms / 1000;
        if (!gmtime_r(&second, &tm) || !strftime(text, sizeof text, "\r\nDate: %a, %d %b %Y %H:%M:%S GMT", &tm)) *text = 0;
    }
    return text;
}

static char *put_headers(char *at, const struct rest_head *head, size_t body_bytes) {
    at = put_number(stpcpy(at, "HTTP/1.1 "), head->status);
    if (head->status == 200) at = stpcpy(at, " OK");
    if (head->status != 200) at = stpcpy(stpcpy(at, " "), llhttp_status_name((llhttp_status_t)head->status));
    at = stpcpy(at, date_header(head->wall_ms));
    at = stpcpy(at, head->is_raw ? "\r\nContent-Type: application/octet-stream" : "\r\nContent-Type: application/json");
    at = put_number(stpcpy(at, "\r\nCache-Control: no-store\r\nContent-Length: "), body_bytes);
    if (head->closes || head->is_http_10) at = stpcpy(at, head->closes ? "\r\nConnection: close" : "\r\nConnection: keep-alive");
    if (head->status == 401) at = stpcpy(at, "\r\nWWW-Authenticate: Bearer");
    if (head->status == 405) at = stpcpy(at, head->is_method_known ? "\r\nAllow: POST, PUT" : "\r\nAllow: GET, HEAD, POST, PUT");
    if (head->status == 415) at = stpcpy(at, "\r\nAccept-Encoding: identity");
    if (head->status == 429 || head->status == 503) at = stpcpy(at, "\r\nRetry-After: 1");
    if (head->has_missed_sync) at = stpcpy(at, "\r\nAnneal-Sync: missed");
    return head->sync_token.len ? stpcpy(at, "\r\nUpstash-Sync-Token: ") : at;
}

void rest_insert_head(struct buf *out, size_t at, const struct rest_head *head) {
    char headers[384];
    size_t len = (size_t)(put_headers(headers, head, out->len - at) - headers), all = len + head->sync_token.len + 4;
    if (head->lacks_body) out->len = at;
    if (!resp_reserve(out, all)) return;
    memmove(out->data + at + all, out->data + at, out->len - at);
    memcpy(out->data + at, headers, len);
    if (head->sync_token.len) memcpy(out->data + at + len, head->sync_token.data, head->sync_token.len);
    memcpy(out->data + at + all - 4, "\r\n\r\n", 4); // NOLINT(bugprone-not-null-terminated-result)
    out->len += all;
}

/* ------------------------------------------------------------------- events */

/* X-Accel-Buffering makes nginx pass each event at once. */
void rest_put_events_head(struct buf *out, const struct rest_head *head) {
    buf_printf(out,
               "HTTP/1.1 200 OK%s\r\nContent-Type: text/event-stream\r\nCache-Control: no-store\r\nX-Accel-Buffering: no\r\n"
               "Connection: close\r\n%sUpstash-Sync-Token: %.*s\r\n\r\n",
               date_header(head->wall_ms), head->has_missed_sync ? "Anneal-Sync: missed\r\n" : "", (int)head->sync_token.len,
               (const char *)head->sync_token.data);
}

/* Upstash's client takes each line for an event of its own, also within one event. So a line's end becomes the two characters \n or \r. */
static void put_line(struct buf *out, struct bytes text) {
    size_t done = 0;
    for (size_t at = 0; at < text.len; at++) {
        if (text.data[at] != '\n' && text.data[at] != '\r') continue;
        buf_put(out, text.data + done, at - done);
        put_escape(out, text.data[at]);
        done = at + 1;
    }
    if (done < text.len) buf_put(out, text.data + done, text.len - done);
}

void rest_put_events(struct buf *out, struct bytes messages) {
    while (messages.len) {
        struct element array = take_element(&messages);
        for (int64_t i = 0; array.type == '*' && i < array.count && messages.len; i++) {
            buf_put_str(out, i ? "," : "data: ");
            put_line(out, take_element(&messages).text);
        }
        buf_put_str(out, "\n\n");
    }
}
