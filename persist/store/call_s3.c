/* How one request of the store's user is carried out over HTTP. Most requests of the store take one HTTP request. A
 * PUT that is larger than part_bytes takes several, each with its own retries:
 *
 *     S3_UPLOAD -> S3_PART ... S3_PART -> S3_COMPLETE -> done
 *                     |                      |  the reply was lost, and the upload no longer exists: was it completed?
 *                     v                      v
 *                  S3_ABORT <---------- S3_HEAD: does the object have our nonce?
 *
 * If an upload fails, the user gets the answer first. The call then aborts the upload.
 *
 * Each HTTP request goes through these states:
 *
 *     idle -> sent -> answer judged --> next HTTP request, or the user gets the answer -> idle
 *              ^           |
 *              +- waiting -+   (a random pause that grows, or as long as Retry-After says)
 *
 * What is retried: everything that was surely not carried out, and everything that does no harm when it is carried
 * out twice. The exception is a CREATE that was answered with 5xx. The store may or may not have carried it out, or
 * may do so later. So the user gets TRANSIENT with `unsure`.
 *
 * A CREATE whose reply was lost is retried, because the retry has the same condition. If the name is then taken, the
 * first try may have created the object: the result is EXISTS with `unsure`. libcurl itself also repeats requests
 * when a kept connection turns out to be dead. http.sends counts them.
 *
 * A CREATE is always sent in one piece, because radosgw ignores conditions on uploads in parts. */
#include "persist/store/call_s3.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/log.h"
#include "core/text.h"
#include "persist/store/s3_redirect.h"
#include "persist/store/sign.h"

#define ONE_PIECE_BYTES_MAX (5ull << 30) /* S3's limit for a single PUT */
#define PARTS_MAX 10000                  /* S3's limit for one upload */
#define ABORT_MS 10000
#define TRY_US_LEAST 3000 /* timeouts are rounded down, so the last try may end just before the deadline */
#define REDIRECTS_MAX 5
#define GCS_WRITES_APART_US 1000000 /* Google Cloud Storage answers 429 to more frequent writes of one name */
#define KEPT_BYTES_MAX 65536 /* a larger buffer for answers is freed after the request */

static void begin_exchange(struct s3_client *s, struct call *c, enum s3_kind kind);

static int64_t now_us(const struct s3_client *s) { return s->settings.clock.now(s->settings.clock.self).mono_us; }

void call_init(struct call *c) {
    *c = (struct call){.state = CALL_IDLE};
    http_init(&c->http);
}

static void forget_redirects(struct call *c) {
    s3_location_fini(&c->target);
    c->redirects = 0;
}

void call_fini(struct call *c) {
    forget_redirects(c);
    http_fini(&c->http);
    struct buf *bufs[] = {&c->key, &c->url, &c->headers, &c->upload, &c->parts, &c->after};
    for (size_t i = 0; i < sizeof bufs / sizeof *bufs; i++) buf_fini(bufs[i]);
}

/* ------------------------------------------------------------------ sending */

static int64_t transfer_time_us(const struct s3_client *s, uint64_t bytes) {
    return (int64_t)(bytes / s->settings.bytes_per_s_min * 1000000);
}

static uint64_t bytes_of_request(const struct store_request *r) {
    if (r->op == STORE_GET) return r->len > 0 && r->len < r->bytes_max ? r->len : r->bytes_max;
    return r->body.len;
}

/* The body of the current HTTP request. */
static struct bytes body_of(const struct s3_client *s, const struct call *c) {
    if (c->kind == S3_COMPLETE) return buf_bytes(&c->parts);
    if (c->kind == S3_PUT || c->kind == S3_CREATE) return c->request->body;
    if (c->kind != S3_PART) return bytes_of(NULL, 0);
    uint64_t from = (uint64_t)(c->part - 1) * s->settings.part_bytes, left = c->request->body.len - from;
    return bytes_of(c->request->body.data + from, (size_t)(left < s->settings.part_bytes ? left : s->settings.part_bytes));
}

/* S3_COMPLETE may use half of the remaining time: servers take minutes to assemble large objects, and there must be
 * time for a retry. */
static int64_t timeout_ms(const struct s3_client *s, const struct call *c, struct bytes body) {
    int64_t left = c->deadline_us - now_us(s), most = (int64_t)s->settings.try_ms * 1000;
    if (c->kind == S3_COMPLETE && left / 2 > most) most = left / 2;
    most += transfer_time_us(s, body.len + (c->kind == S3_GET ? bytes_of_request(c->request) : 0));
    return (left < most ? left : most) / 1000;
}

static void await_credentials(struct s3_client *s, struct call *c) {
    c->state = CALL_RENEWING;
    c->fetches = s->renewal.ended;
    renewal_hurry(s);
}

void call_send(struct s3_client *s, struct call *c) {
    if (!*s->credentials.access_key_id) return await_credentials(s, c);
    struct bytes body = body_of(s, c);
    struct s3_request ask = {.kind = c->kind, .key = buf_bytes(&c->key), .upload = buf_bytes(&c->upload), .part = c->part, .nonce = c->nonce,
                         .body_hash = c->body_hash, .body_md5 = c->body_md5, .sse = s->location.sse, .kms_key_id = buf_bytes(&s->location.kms_key_id)};
    struct http_request http = {.method = s3_method(c->kind), .body = body, .timeout_ms = timeout_ms(s, c, body),
                            .stall_ms = c->kind == S3_COMPLETE ? 0 : s->settings.try_ms / 2};
    if (c->kind == S3_GET || c->kind == S3_LIST) {
        ask.offset = c->request->offset;
        ask.len = c->request->len;
        ask.after = buf_bytes(&c->after);
        ask.token = c->token;
        ask.limit = c->request->limit;
    }
    if (c->kind == S3_GET) {
        c->request->data.len = 0;
        http.data = &c->request->data;
        http.data_max = c->request->bytes_max;
    }
    c->url.len = c->headers.len = 0;
    const struct s3_location *location = c->target.origin.len ? &c->target : &s->location;
    s3_write(location, &s->credentials, &ask, s->settings.clock.now(s->settings.clock.self).wall_ms, &c->url, &c->headers);
    http.url = buf_c_string(&c->url);
    http.headers = buf_bytes(&c->headers);
    c->credentials_version = s->credentials_version;
    c->tries++;
    if (c->request) c->request->tries++;
    http_prepare(&c->http, &http, &s->settings);
    curl_easy_setopt(c->http.easy, CURLOPT_PRIVATE, c);
    curl_multi_add_handle(s->multi, c->http.easy);
    c->state = CALL_SENT;
}

static void begin_exchange(struct s3_client *s, struct call *c, enum s3_kind kind) {
    c->kind = kind;
    c->tries = 0;
    forget_redirects(c);
    c->refusal[0] = 0;
    sign_hash(body_of(s, c), c->body_hash);
    c->body_md5[0] = 0;
    if (kind == S3_PUT || kind == S3_CREATE || kind == S3_PART) sign_md5(body_of(s, c), c->body_md5); /* Object Lock requires it */
    call_send(s, c);
}

/* ---------------------------------------------------------------- answering */

static void set_idle(struct call *c) {
    c->state = CALL_IDLE;
    c->request = NULL;
    c->upload.len = c->parts.len = c->after.len = 0;
    if (c->http.text.cap > KEPT_BYTES_MAX) buf_fini(&c->http.text);
}

/* Parts of an unfinished upload cost money until the upload is aborted. The user does not wait for this. */
static void abort_upload(struct s3_client *s, struct call *c) {
    c->request = NULL;
    if (c->upload.len == 0) return set_idle(c);
    c->deadline_us = now_us(s) + ABORT_MS * 1000;
    begin_exchange(s, c, S3_ABORT);
}

static void return_request(struct s3_client *s, struct call *c) {
    struct store_request *r = c->request;
    if (r->result != STORE_DONE) {
        store_page_clear(r);
        buf_fini(&r->data);
    }
    if (r->result == STORE_DONE) r->unsure = false;
    work_queue_answer(&s->queue, r);
}

static void done(struct s3_client *s, struct call *c) {
    store_answer(c->request, STORE_DONE, "%s", "");
    return_request(s, c);
    set_idle(c);
}

static void fail(struct s3_client *s, struct call *c, enum store_result result, const char *why) {
    store_answer(c->request, result, "%s", why);
    return_request(s, c);
    abort_upload(s, c);
}

/* ----------------------------------------------------------------- repeating */

static int64_t backoff_us(struct s3_client *s, const struct call *c) {
    uint64_t most = (uint64_t)s->settings.backoff_ms << (c->tries < 16 ? c->tries - 1 : 15);
    if (most > s->settings.backoff_max_ms) most = s->settings.backoff_max_ms;
    return (int64_t)(s->settings.clock.entropy(s->settings.clock.self) % (most * 1000 + 1));
}

/* Only a number of seconds is understood. HTTP also allows a date, which would need synchronized clocks. */
static int64_t retry_after_us(struct call *c) {
    const char *text = http_header(&c->http, "Retry-After");
    int64_t seconds;
    if (!bytes_to_i64(bytes_str(text), &seconds) || seconds < 0 || seconds > 86400) return 0;
    return seconds * 1000000;
}

static void give_up(struct s3_client *s, struct call *c, const char *why) {
    char text[STORE_WHY_BYTES];
    if (!c->request) return set_idle(c);
    snprintf(text, sizeof text, "%s (after %" PRIu32 " tries)", why, c->tries);
    fail(s, c, STORE_TRANSIENT, c->tries > 1 ? text : why);
}

static void retry(struct s3_client *s, struct call *c, const char *why) {
    int64_t wait = backoff_us(s, c), asked = retry_after_us(c);
    if (s->location.is_gcs && http_status(&c->http) == 429) wait += GCS_WRITES_APART_US;
    forget_redirects(c);
    if (wait < asked) wait = asked;
    c->at_us = now_us(s) + wait;
    if (c->tries >= s->settings.tries_max || c->at_us + TRY_US_LEAST > c->deadline_us) return give_up(s, c, why);
    c->state = CALL_WAITING;
}

/* The credentials were refused. Another call may have got newer ones already, or their file or role has some. */
static void retry_with_new_credentials(struct s3_client *s, struct call *c, const char *why) {
    if (c->tries >= s->settings.tries_max) return fail(s, c, STORE_REFUSED, why);
    if (c->credentials_version != s->credentials_version || renewal_read_again(s)) return call_send(s, c);
    if (!credentials_are_of_role(&s->renewal.source) || *c->refusal) return fail(s, c, STORE_REFUSED, why);
    snprintf(c->refusal, sizeof c->refusal, "%s", why);
    await_credentials(s, c);
}

void call_resume(struct s3_client *s, struct call *c) {
    char why[2 * STORE_WHY_BYTES];
    bool refused = *c->refusal, ended = c->fetches != s->renewal.ended;
    if (refused ? c->credentials_version != s->credentials_version : *s->credentials.access_key_id != 0) return call_send(s, c);
    if (!ended && now_us(s) < c->deadline_us) return;
    if (ended && !s->renewal.failed) return fail(s, c, STORE_REFUSED, c->refusal); /* the role has no others */
    snprintf(why, sizeof why, "no %scredentials from %s", refused ? "new " : "", s->renewal.failed ? s->renewal.fetch.why : "the role in time");
    c->tries += ended;
    if (!ended || c->tries >= s->settings.tries_max) return give_up(s, c, why);
    await_credentials(s, c);
}

/* ---------------------------------------------------------------- redirects */

static const char *bucket_region(struct call *c, const struct s3_error *error) {
    return *error->region ? error->region : http_header(&c->http, "x-amz-bucket-region");
}

/* Changes the location of all calls. Another call may have done so already. */
static bool move_to_region(struct s3_client *s, struct call *c, const char *region) {
    bool is_news = strcmp(region, s->location.region) != 0;
    if (!s3_location_move(&s->location, region, &s->settings)) return false;
    if (is_news) log_line(LOG_WARNING, "object store: the bucket is in region %s, so requests go there; set object-store-region", region);
    s3_location_fini(&c->target);
    return true;
}

/* True if the answer names another address, and the call has taken it. Replaces *why if a redirect is refused. */
static bool take_redirect(struct s3_client *s, struct call *c, long status, const struct s3_error *error, struct buf *why) {
    const char *region = bucket_region(c, error), *url = http_header(&c->http, "Location");
    bool may_follow = c->redirects < REDIRECTS_MAX;
    if (status == 301 || strcmp(error->code, "AuthorizationHeaderMalformed") == 0) return may_follow && move_to_region(s, c, region);
    if (status != 307 && status != 308) return false;
    struct s3_redirect redirect = {bytes_str(url), bytes_str(region), c->kind == S3_LIST ? bytes_str("") : buf_bytes(&c->key)};
    const char *refusal = may_follow ? s3_redirect_follow(&s->location, &redirect, &c->target) : "there are too many in a row";
    if (!refusal) return true;
    why->len = 0; /* the store's message would leave no room */
    return BUF_FAIL(why, "the redirect (%ld) is not followed, since %s: %.*s", status, refusal, (int)strcspn(url, "?"), url);
}

static void send_redirected(struct s3_client *s, struct call *c) {
    c->redirects++;
    c->tries--; /* the same try goes on */
    call_send(s, c);
}

/* ------------------------------------------------------------------- judging */

static void explain_skew(struct s3_client *s, struct call *c, struct buf *out) {
    time_t theirs = curl_getdate(http_header(&c->http, "Date"), NULL);
    int64_t ahead = s->settings.clock.now(s->settings.clock.self).wall_ms / 1000 - theirs;
    if (theirs < 0) return buf_put_str(out, "this machine's clock and the store's are too far apart; set this one's");
    buf_printf(out, "this machine's clock is %" PRIi64 " s %s the store's, and S3 allows 900 s: set it", ahead < 0 ? -ahead : ahead,
               ahead < 0 ? "behind" : "ahead of");
}

#define CHECK_PROXY "the answer is not from an object store; check object-store-endpoint and any proxy"

/* True if a success cannot be the store's. Proxies answer 200 with a page for logins or maintenance, or with nothing if no route matches. */
static bool is_false_success(const struct s3_client *s, struct call *c) {
    struct bytes text = buf_bytes(&c->http.text), type = bytes_str(http_header(&c->http, "Content-Type"));
    long status = http_status(&c->http);
    bool has_etag = *http_header(&c->http, "ETag"), lacks_etag = s->sends_etags && !has_etag;
    if (status / 100 != 2) return false;
    switch (c->kind) {
    case S3_PUT:
    case S3_CREATE: return lacks_etag || (text.len && (!has_etag || text_has(type, "html")));
    case S3_HEAD: return text_has(type, "html") || (!has_etag && status != 206);
    case S3_GET:
        if (text_has(type, "html") || (lacks_etag && http_length(&c->http) == 0)) return true;
        return !has_etag && (text_has(type, "text/") || text_has(type, "json"));
    case S3_LIST: return !text_has(text, "ListBucketResult");
    case S3_COMPLETE: return text.len ? !text_has(text, "CompleteMultipartUpload") && !s3_is_error(text) : lacks_etag;
    default: return false;
    }
}

/* One line for the log that says what went wrong. */
static void explain(struct s3_client *s, struct call *c, long status, const struct s3_error *error, struct buf *out) {
    const char *region = bucket_region(c, error);
    if (strcmp(error->code, "RequestTimeTooSkewed") == 0) return explain_skew(s, c, out);
    buf_printf(out, "%s %.*s: %ld %s", s3_method(c->kind), (int)c->key.len, c->key.data ? (char *)c->key.data : "", status, error->code);
    if (s3_judge(c->kind, status, error->code) == S3_TOO_LARGE)
        buf_printf(out, "(%zu bytes; raise the size limit of the store or its proxy, in nginx client_max_body_size)", body_of(s, c).len);
    if (!*error->code && (status == 404 || status == 405 || is_false_success(s, c))) buf_put_str(out, "(" CHECK_PROXY ")");
    if (*error->message) buf_printf(out, ": %s", error->message);
    if ((status / 100 == 3 || strcmp(error->code, "AuthorizationHeaderMalformed") == 0) && *region)
        buf_printf(out, "; the bucket is in region %s (object-store-region)", region);
    bool is_upload = c->kind == S3_PUT || c->kind == S3_CREATE || c->kind == S3_UPLOAD;
    if (is_upload && !s->location.sse && strcmp(error->code, "AccessDenied") == 0)
        buf_put_str(out, "; if a policy demands encryption, set object-store-sse");
    const char *id = http_header(&c->http, "x-amz-request-id");
    if (*id) buf_printf(out, " [%s]", id); /* the store's support asks for this id */
}

static void end_get(struct s3_client *s, struct call *c, long status) {
    struct store_request *r = c->request;
    bool ranged = r->offset > 0 || r->len > 0;
    bool right = status == 206 ? s3_range_is_right(http_header(&c->http, "Content-Range"), r->offset, r->len, r->data.len)
                               /* The server ignored the range, but the answer has the same bytes. */
                               : r->offset == 0 && r->data.len <= r->len;
    if (ranged && !right) return fail(s, c, STORE_MALFORMED, "the server sent another range than the one requested");
    done(s, c);
}

/* The page had no key for the user, and no token. So the list can only go on after the last name that was skipped. */
static void list_after(struct s3_client *s, struct call *c, struct bytes last) {
    if (bytes_compare(last, buf_bytes(&c->after)) <= 0)
        return fail(s, c, STORE_MALFORMED, "the list makes no progress: a truncated page has no new key and no continuation token");
    c->after.len = c->token.len = 0;
    buf_put_bytes(&c->after, last);
    begin_exchange(s, c, S3_LIST);
}

static void end_list(struct s3_client *s, struct call *c) {
    bool more;
    struct bytes body = buf_bytes(&c->http.text);
    struct buf last = {0}, token = {0};
    enum status status = s3_listing_read(body, buf_bytes(&s->location.prefix), c->request, &last, &more);
    if (status != STATUS_OK) {
        fail(s, c, STORE_MALFORMED, "the server's list of objects is invalid");
    } else if (more && s3_text(body, "NextContinuationToken", &token) && token.len > 0 && token.len <= STORE_TOKEN_BYTES_MAX) {
        store_page_end_with_token(c->request, buf_bytes(&token));
        done(s, c);
    } else if (more && c->request->count == 0) {
        list_after(s, c, buf_bytes(&last));
    } else {
        store_page_end(c->request, more);
        done(s, c);
    }
    buf_fini(&last);
    buf_fini(&token);
}

static void end_part(struct s3_client *s, struct call *c) {
    const char *tag = http_header(&c->http, "ETag");
    if (!*tag || strpbrk(tag, "<&>")) return fail(s, c, STORE_MALFORMED, "the server accepted a part, but sent no ETag");
    buf_printf(&c->parts, "<Part><PartNumber>%" PRIu32 "</PartNumber><ETag>%s</ETag></Part>", c->part, tag);
    if (c->part * s->settings.part_bytes < c->request->body.len) {
        c->part++;
        return begin_exchange(s, c, S3_PART);
    }
    buf_put_str(&c->parts, "</CompleteMultipartUpload>");
    begin_exchange(s, c, S3_COMPLETE);
}

static void end_upload_begun(struct s3_client *s, struct call *c) {
    c->upload.len = 0;
    if (!s3_text(buf_bytes(&c->http.text), "UploadId", &c->upload) || c->upload.len == 0 || c->upload.len > 2048) {
        c->upload.len = 0;
        return fail(s, c, STORE_MALFORMED, "the server started an upload, but sent no id");
    }
    c->parts.len = 0;
    buf_put_str(&c->parts, "<CompleteMultipartUpload>");
    c->part = 1;
    begin_exchange(s, c, S3_PART);
}

/* The reply to S3_COMPLETE was lost. If the object has our nonce, the upload was completed. */
static void end_check(struct s3_client *s, struct call *c) {
    if (strcmp(http_header(&c->http, S3_NONCE_HEADER), c->nonce) == 0) return done(s, c);
    give_up(s, c, "the upload no longer exists, and the object is not the one that was uploaded");
}

static void end_head(struct s3_client *s, struct call *c, long status) {
    const char *slash = strchr(http_header(&c->http, "Content-Range"), '/');
    int64_t length = http_length(&c->http);
    if (status == 206 && !(slash && bytes_to_i64(bytes_str(slash + 1), &length))) length = -1;
    if (c->request->op == STORE_PUT) return end_check(s, c);
    if (length < 0) return fail(s, c, STORE_MALFORMED, "the server did not say how large the object is");
    c->request->size = (uint64_t)length;
    done(s, c);
}

static void succeed(struct s3_client *s, struct call *c, long status) {
    switch (c->kind) {
    case S3_PUT:
    case S3_CREATE:
        s->sends_etags |= *http_header(&c->http, "ETag") != 0;
        return done(s, c);
    case S3_DELETE:
    case S3_COMPLETE: return done(s, c);
    case S3_GET: return end_get(s, c, status);
    case S3_HEAD: return end_head(s, c, status);
    case S3_LIST: return end_list(s, c);
    case S3_UPLOAD: return end_upload_begun(s, c);
    case S3_PART: return end_part(s, c);
    case S3_ABORT: return set_idle(c);
    }
}

/* The store may have carried out this HTTP request, though its answer is missing. */
static void mark_unsure(struct call *c) {
    if (c->kind == S3_COMPLETE) c->maybe_completed = true;
    if (c->kind == S3_PUT || c->kind == S3_CREATE || c->kind == S3_COMPLETE || c->kind == S3_DELETE) c->request->unsure = true;
}

static void retry_unless_created(struct s3_client *s, struct call *c, bool answered, const char *why) {
    mark_unsure(c);
    if (c->kind == S3_CREATE && answered) return give_up(s, c, why);
    retry(s, c, why);
}

static void act_on_verdict(struct s3_client *s, struct call *c, enum s3_verdict verdict, long status, const char *why) {
    if (c->kind == S3_ABORT && verdict != S3_RETRY && verdict != S3_UNKNOWN && verdict != S3_REDIRECTED) return set_idle(c);
    switch (verdict) {
    case S3_OK: return succeed(s, c, status);
    case S3_REDIRECTED: return send_redirected(s, c);
    case S3_RETRY: return retry(s, c, why);
    case S3_UNKNOWN: return retry_unless_created(s, c, status > 0, why);
    case S3_EXISTS: return fail(s, c, STORE_EXISTS, why);
    case S3_MISSING:
        if (c->request->op == STORE_PUT) return give_up(s, c, "the upload no longer exists, and neither does the object");
        return fail(s, c, STORE_MISSING, why);
    case S3_NO_UPLOAD:
        c->upload.len = 0;
        if (c->maybe_completed) return begin_exchange(s, c, S3_HEAD);
        return give_up(s, c, why);
    case S3_RANGE_BEYOND_END:
        if (c->request->op == STORE_PUT) return end_check(s, c);
        c->request->data.len = 0;
        return done(s, c);
    case S3_TOO_LARGE: return fail(s, c, STORE_TOO_LARGE, why);
    case S3_UNCONDITIONAL: return fail(s, c, STORE_UNCONDITIONAL, why);
    case S3_BAD_CREDENTIALS: return retry_with_new_credentials(s, c, why);
    case S3_REFUSED: return fail(s, c, STORE_REFUSED, why);
    }
}

static enum s3_verdict verdict_of_transport(struct call *c, CURLcode code) {
    if (c->http.too_large) return S3_TOO_LARGE;
    if (http_is_permanent_error(code)) return S3_REFUSED;
    return c->http.sends == 0 ? S3_RETRY : S3_UNKNOWN;
}

/* For Google Cloud Storage under another name, as behind a proxy. A read or the probe comes before any CREATE that matters. */
static bool is_from_gcs(struct http *http) { return *http_header(http, "x-guploader-uploadid") || *http_header(http, "x-goog-generation"); }

void call_receive(struct s3_client *s, struct call *c, CURLcode code) {
    struct buf why = {0};
    enum s3_verdict verdict;
    long status = code == CURLE_OK ? http_status(&c->http) : 0;
    curl_multi_remove_handle(s->multi, c->http.easy);
    if (c->http.sends > 1 && c->request) {
        c->request->tries += c->http.sends - 1;
        mark_unsure(c);
    }
    if ((status || c->http.too_large) && is_false_success(s, c)) {
        verdict = S3_UNKNOWN;
        explain(s, c, http_status(&c->http), &(struct s3_error){0}, &why);
    } else if (status == 0) {
        verdict = verdict_of_transport(c, code);
        if (c->http.too_large) buf_printf(&why, "more than %" PRIu64 " bytes", c->request->bytes_max);
        else buf_printf(&why, "%s %.*s: %s", s3_method(c->kind), (int)c->key.len, c->key.data ? (char *)c->key.data : "",
                        *c->http.error ? c->http.error : curl_easy_strerror(code));
    } else {
        struct s3_error error = {0};
        struct bytes text = buf_bytes(&c->http.text);
        if (status >= 300 || (c->kind == S3_COMPLETE && s3_is_error(text))) s3_error_read(text, &error);
        verdict = s3_judge(c->kind, status, error.code);
        explain(s, c, status, &error, &why);
        if (is_from_gcs(&c->http)) s->location.is_gcs = true;
        if (take_redirect(s, c, status, &error, &why)) verdict = S3_REDIRECTED;
    }
    act_on_verdict(s, c, verdict, status, buf_c_string(&why));
    buf_fini(&why);
}

/* -------------------------------------------------------------------- starting */

static void start_put(struct s3_client *s, struct call *c) {
    struct store_request *r = c->request;
    bool parts = r->op == STORE_PUT && r->body.len > s->settings.part_bytes;
    if (!parts && r->body.len > ONE_PIECE_BYTES_MAX) return fail(s, c, STORE_TOO_LARGE, "larger than S3 allows for one PUT");
    if (parts && r->body.len > PARTS_MAX * s->settings.part_bytes) return fail(s, c, STORE_TOO_LARGE, "larger than S3 allows for an upload in parts");
    if (!parts) return begin_exchange(s, c, r->op == STORE_CREATE ? S3_CREATE : S3_PUT);
    snprintf(c->nonce, sizeof c->nonce, "%016" PRIx64, s->settings.clock.entropy(s->settings.clock.self));
    begin_exchange(s, c, S3_UPLOAD);
}

void call_start(struct s3_client *s, struct call *c, struct store_request *r) {
    c->request = r;
    c->deadline_us = r->since_us + (int64_t)s->settings.deadline_ms * 1000 + transfer_time_us(s, bytes_of_request(r));
    c->maybe_completed = false;
    c->key.len = c->upload.len = c->after.len = 0;
    buf_put_bytes(&c->key, r->key);
    switch (r->op) {
    case STORE_PUT:
    case STORE_CREATE: return start_put(s, c);
    case STORE_GET: return begin_exchange(s, c, S3_GET);
    case STORE_HEAD: return begin_exchange(s, c, S3_HEAD);
    case STORE_DELETE: return begin_exchange(s, c, S3_DELETE);
    case STORE_LIST:
        c->token = r->token;
        if (r->after.len > 0) {
            buf_put_bytes(&c->after, buf_bytes(&s->location.prefix));
            buf_put_bytes(&c->after, r->after);
        }
        return begin_exchange(s, c, S3_LIST);
    }
}

/* -------------------------------------------------------------------- the end */

void call_cancel(struct s3_client *s, struct call *c) {
    if (c->state == CALL_SENT) curl_multi_remove_handle(s->multi, c->http.easy);
    if (c->state != CALL_IDLE && c->request) {
        enum store_op op = c->request->op;
        c->request->unsure = op == STORE_PUT || op == STORE_CREATE || op == STORE_DELETE;
        store_answer(c->request, STORE_TRANSIENT, "the store was closed");
        return_request(s, c);
    }
    set_idle(c);
}
