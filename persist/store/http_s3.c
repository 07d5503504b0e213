#include "persist/store/http_s3.h"

#include <strings.h>

#define HEADERS_BYTES_MAX 65536

/* Called by libcurl for the next bytes of the body. */
static size_t send_body(char *out, size_t size, size_t count, void *self) {
    struct http *h = self;
    size_t len = size * count, left = h->body.len - h->sent;
    if (len > left) len = left;
    if (len > 0) memcpy(out, h->body.data + h->sent, len);
    h->sent += len;
    return len;
}

/* Called by libcurl each time that it sends the request. libcurl silently repeats a request if a kept connection
 * breaks, although the server may have carried out the first one. */
static int count_sends(void *self, char *ip, char *local_ip, int port, int local_port) {
    (void)ip, (void)local_ip, (void)port, (void)local_port;
    ((struct http *)self)->sends++;
    return CURL_PREREQFUNC_OK;
}

static int rewind_body(void *self, curl_off_t offset, int origin) {
    struct http *h = self;
    if (origin != SEEK_SET || offset < 0 || (uint64_t)offset > h->body.len) return CURL_SEEKFUNC_CANTSEEK;
    h->sent = (size_t)offset;
    return CURL_SEEKFUNC_OK;
}

static size_t receive_body(char *bytes, size_t size, size_t count, void *self) {
    struct http *h = self;
    size_t len = size * count, kept = len;
    long status = http_status(h);
    if (h->data && status >= 200 && status < 300) {
        if (len > h->data_max - h->data->len) {
            h->too_large = true;
            return 0;
        }
        int64_t announced = h->data->len == 0 ? http_length(h) : 0;
        if (announced > 0 && (uint64_t)announced <= h->data_max) buf_reserve(h->data, (size_t)announced);
        buf_put(h->data, bytes, len);
        return len;
    }
    if (kept > HTTP_TEXT_BYTES_MAX - h->text.len) kept = HTTP_TEXT_BYTES_MAX - h->text.len;
    buf_put(&h->text, bytes, kept);
    return len;
}

static bool is_space(char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }

/* Called by libcurl for each line before the body. curl_easy_header would do this, but needs libcurl 7.83. */
static size_t receive_header(char *line, size_t size, size_t count, void *self) {
    struct http *h = self;
    size_t len = size * count;
    const char *colon = memchr(line, ':', len), *end = line + len;
    if (len >= 5 && memcmp(line, "HTTP/", 5) == 0) h->headers.len = 0; /* those before were of a proxy, or of a status 100 */
    if (!colon || memchr(line, 0, len) || len >= HEADERS_BYTES_MAX - h->headers.len) return len;
    const char *value = colon + 1;
    while (value < end && is_space(*value)) value++;
    while (value < end && is_space(end[-1])) end--;
    buf_put(&h->headers, line, (size_t)(colon - line));
    buf_put_byte(&h->headers, 0);
    buf_put(&h->headers, value, (size_t)(end - value));
    buf_put_byte(&h->headers, 0);
    return len;
}

void http_init(struct http *http) {
    *http = (struct http){.easy = curl_easy_init()};
}

void http_fini(struct http *http) {
    curl_easy_cleanup(http->easy);
    curl_slist_free_all(http->lines);
    buf_fini(&http->text);
    buf_fini(&http->headers);
    *http = (struct http){0};
}

static void set_headers(struct http *h, struct bytes headers) {
    curl_slist_free_all(h->lines);
    /* libcurl would send "Expect: 100-continue" and wait a second for servers that do not know it. */
    h->lines = curl_slist_append(NULL, "Expect:");
    for (size_t at = 0; at < headers.len; at += strlen((const char *)headers.data + at) + 1)
        h->lines = curl_slist_append(h->lines, (const char *)headers.data + at);
    curl_easy_setopt(h->easy, CURLOPT_HTTPHEADER, h->lines);
}

static void set_method(struct http *h, const char *method) {
    bool has_body = strcmp(method, "PUT") == 0 || strcmp(method, "POST") == 0;
    curl_easy_setopt(h->easy, CURLOPT_CUSTOMREQUEST, method);
    if (!has_body) return;
    curl_easy_setopt(h->easy, CURLOPT_UPLOAD, 1L);
    curl_easy_setopt(h->easy, CURLOPT_INFILESIZE_LARGE, (curl_off_t)h->body.len);
    curl_easy_setopt(h->easy, CURLOPT_READFUNCTION, send_body);
    curl_easy_setopt(h->easy, CURLOPT_READDATA, h);
    curl_easy_setopt(h->easy, CURLOPT_SEEKFUNCTION, rewind_body);
    curl_easy_setopt(h->easy, CURLOPT_SEEKDATA, h);
}

static void set_times(struct http *h, const struct http_request *r, const struct store_settings *settings) {
    long stall_s = (long)((r->stall_ms + 999) / 1000);
    curl_easy_setopt(h->easy, CURLOPT_CONNECTTIMEOUT_MS, (long)settings->connect_ms);
    curl_easy_setopt(h->easy, CURLOPT_TIMEOUT_MS, (long)(r->timeout_ms > 0 ? r->timeout_ms : 1));
    curl_easy_setopt(h->easy, CURLOPT_LOW_SPEED_LIMIT, 1024L);
    curl_easy_setopt(h->easy, CURLOPT_LOW_SPEED_TIME, stall_s);
    curl_easy_setopt(h->easy, CURLOPT_TCP_KEEPALIVE, 1L);
    curl_easy_setopt(h->easy, CURLOPT_TCP_KEEPIDLE, 3L); /* else each dead connection of the pool would stall one request */
    curl_easy_setopt(h->easy, CURLOPT_TCP_KEEPINTVL, 1L);
}

/* Redirects are not followed: the signature is only valid for the host that it names. */
void http_prepare(struct http *h, const struct http_request *r, const struct store_settings *settings) {
    bool was_unanswered = h->sends && !http_status(h); /* the pool's other connections may be dead, too */
    curl_easy_reset(h->easy);
    curl_easy_setopt(h->easy, CURLOPT_FRESH_CONNECT, (long)was_unanswered);
    h->body = r->body;
    h->sent = 0;
    h->data = r->data;
    h->data_max = r->data_max;
    h->text.len = h->headers.len = 0;
    h->too_large = false;
    h->sends = 0;
    h->error[0] = 0;
    set_headers(h, r->headers);
    set_method(h, r->method);
    set_times(h, r, settings);
    curl_easy_setopt(h->easy, CURLOPT_URL, r->url);
    curl_easy_setopt(h->easy, CURLOPT_PATH_AS_IS, 1L);
#if CURL_AT_LEAST_VERSION(7, 85, 0)
    curl_easy_setopt(h->easy, CURLOPT_PROTOCOLS_STR, "http,https");
#else
    curl_easy_setopt(h->easy, CURLOPT_PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS));
#endif
    curl_easy_setopt(h->easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(h->easy, CURLOPT_USERAGENT, "anneal");
    curl_easy_setopt(h->easy, CURLOPT_NOSIGNAL, 1L);
#if CURL_AT_LEAST_VERSION(7, 87, 0)
    curl_easy_setopt(h->easy, CURLOPT_QUICK_EXIT, 1L); /* closing does not wait for a name server that hangs */
#endif
    curl_easy_setopt(h->easy, CURLOPT_ERRORBUFFER, h->error);
    curl_easy_setopt(h->easy, CURLOPT_WRITEFUNCTION, receive_body);
    curl_easy_setopt(h->easy, CURLOPT_WRITEDATA, h);
    curl_easy_setopt(h->easy, CURLOPT_HEADERFUNCTION, receive_header);
    curl_easy_setopt(h->easy, CURLOPT_HEADERDATA, h);
    curl_easy_setopt(h->easy, CURLOPT_PREREQFUNCTION, count_sends);
    curl_easy_setopt(h->easy, CURLOPT_PREREQDATA, h);
    curl_easy_setopt(h->easy, CURLOPT_BUFFERSIZE, 256L << 10);
    curl_easy_setopt(h->easy, CURLOPT_UPLOAD_BUFFERSIZE, 256L << 10);
    if (settings->ca_file && *settings->ca_file) curl_easy_setopt(h->easy, CURLOPT_CAINFO, settings->ca_file);
}

long http_status(struct http *http) {
    long status = 0;
    curl_easy_getinfo(http->easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

const char *http_header(struct http *http, const char *name) {
    for (size_t at = 0; at < http->headers.len;) {
        const char *found = (const char *)http->headers.data + at, *value = found + strlen(found) + 1;
        if (strcasecmp(found, name) == 0) return value;
        at += strlen(found) + strlen(value) + 2;
    }
    return "";
}

int64_t http_length(struct http *http) {
    curl_off_t length = -1;
    curl_easy_getinfo(http->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &length);
    return length;
}

bool http_is_permanent_error(CURLcode code) {
    return code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE || code == CURLE_URL_MALFORMAT ||
           code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_SSL_ISSUER_ERROR || code == CURLE_SSL_CERTPROBLEM;
}
