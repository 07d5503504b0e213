#include "net/tools/import/url.h"

#include <stdio.h>
#include <ctype.h>

#include "core/text.h"

#define URL_BYTES_MAX 4096u
#define USUAL_PORT 6379

static bool take_prefix(struct bytes *text, const char *prefix) {
    size_t len = strlen(prefix);
    if (text->len < len || !bytes_is(bytes_of(text->data, len), prefix)) return false;
    *text = bytes_of(text->data + len, text->len - len);
    return true;
}

static bool decode(struct bytes text, struct buf *out) {
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.data[i];
        if (byte == '%') {
            if (text.len - i < 3 || !isxdigit(text.data[i + 1]) || !isxdigit(text.data[i + 2])) return false;
            byte = (uint8_t)(text_hex_digit(text.data[i + 1]) << 4 | text_hex_digit(text.data[i + 2]));
            i += 2;
        }
        buf_put_byte(out, byte);
    }
    return true;
}

/* A single word is a password, as for redis-cli. */
static bool take_login(struct bytes *text, struct source_url *url) {
    size_t end = text->len;
    while (end && text->data[end - 1] != '@') end--;
    if (!end) return true;
    const uint8_t *begin = text->data, *colon = memchr(begin, ':', end);
    size_t from = colon ? (size_t)(colon - begin) + 1 : 0;
    *text = bytes_of(begin + end, text->len - end);
    url->has_password = true;
    return decode(bytes_of(begin, from ? from - 1 : 0), &url->user) && decode(bytes_of(begin + from, end - 1 - from), &url->password);
}

static bool take_host(struct bytes *text, struct source_url *url) {
    bool in_brackets = take_prefix(text, "[");
    size_t len = 0;
    for (; len < text->len && len + 1 < sizeof url->host; len++) {
        uint8_t byte = text->data[len];
        if (!isalnum(byte) && byte != '.' && byte != '-' && byte != '_' && !(in_brackets && byte == ':')) break;
        url->host[len] = (char)byte;
    }
    *text = bytes_of(text->data + len, text->len - len);
    return len && (!in_brackets || take_prefix(text, "]"));
}

static bool read_port(struct bytes text, struct source_url *url) {
    int64_t port = USUAL_PORT;
    if (text.len && text.data[text.len - 1] == '/') text.len--;
    if (text.len && (!take_prefix(&text, ":") || !bytes_to_i64(text, &port))) return false;
    url->port = (uint16_t)port;
    return port > 0 && port <= UINT16_MAX;
}

const char *source_url_read(struct bytes text, struct source_url *out) {
    *out = (struct source_url){.is_secure = take_prefix(&text, "rediss://")};
    bool has_scheme = out->is_secure || take_prefix(&text, "redis://");
    if (has_scheme && text.len <= URL_BYTES_MAX && take_login(&text, out) && take_host(&text, out) && read_port(text, out)) return NULL;
    source_url_fini(out);
    return "ERR expected END, or redis://[user:password@]host:port, or rediss://; all databases are imported, so the URL names none";
}

void source_url_name(const struct source_url *url, char *out, size_t room) {
    snprintf(out, room, strchr(url->host, ':') ? "[%s]:%u" : "%s:%u", url->host, url->port);
}

void source_url_fini(struct source_url *url) {
    buf_fini(&url->user);
    buf_fini(&url->password);
}
