#include "persist/store/renewal_s3.h"

#include <sodium.h>
#include <stdio.h>

#include "core/log.h"
#include "persist/store/aws.h"
#include "persist/store/call_s3.h"

#define APART_US INT64_C(1000000)  /* the least pause between fetches: a missing permission fails every request, and services throttle */
#define AGAIN_US INT64_C(10000000) /* the retry delay after a failed fetch */
#define TRIES_AT_START 3

static struct now now_of(const struct s3_client *s) { return s->settings.clock.now(s->settings.clock.self); }

/* Wipes *fresh. True if it differs from the credentials in use. */
static bool adopt(struct s3_client *s, struct credentials *fresh) {
    bool newer = memcmp(fresh, &s->credentials, sizeof *fresh) != 0;
    s->credentials = *fresh;
    s->credentials_version += newer;
    sodium_memzero(fresh, sizeof *fresh);
    return newer;
}

enum role_progress {
    ROLE_SEND, /* http.easy is ready to be performed; then call role_fetch_continue */
    ROLE_DONE, /* `answer` is set */
    ROLE_FAILED,
};

#define TOKEN_BYTES_MAX 32768 /* STS accepts up to 20,000 */
#define NEAR_MS 2000          /* the timeout for a service on this machine; it also bounds the wait where there is none */
#define STS_MS 10000
#define ROLES_PATH "/latest/meta-data/iam/security-credentials/"

enum { STEP_TOKEN, STEP_NAME, STEP_CREDENTIALS };

static void role_fetch_init(struct role_fetch *fetch) {
    *fetch = (struct role_fetch){0};
    http_init(&fetch->http);
}

static void wipe(struct role_fetch *f) {
    credentials_wipe(&f->http.text);
    credentials_wipe(&f->token);
    credentials_wipe(&f->body);
}

static void role_fetch_fini(struct role_fetch *fetch) {
    wipe(fetch);
    http_fini(&fetch->http);
    sodium_memzero(&fetch->answer, sizeof fetch->answer);
}

static enum role_progress fail(struct role_fetch *f, const struct credentials_source *source, struct bytes why) {
    const char *name = source->kind == SOURCE_WEB_IDENTITY ? "web identity"
                       : source->kind == SOURCE_CONTAINER  ? "the container's role"
                                                           : "the instance's role";
    snprintf(f->why, sizeof f->why, "%s: %.*s", name, (int)why.len, (const char *)why.data);
    wipe(f);
    return ROLE_FAILED;
}

/* ------------------------------------------------------------------ requests */

/* Takes a token without its line end. False if it could not be the value of a header. */
static bool trim_token(struct buf *token) {
    while (token->len > 0 && token->data[token->len - 1] <= ' ') token->len--;
    for (size_t i = 0; i < token->len; i++)
        if (token->data[i] < ' ' || token->data[i] > '~') return false;
    return token->len <= TOKEN_BYTES_MAX;
}

/* Services on this machine are never asked through a proxy, which would get the secrets or answer with its own role. */
static enum role_progress ask_near(struct role_fetch *f, const char *method, const char *url, const char *header, struct bytes value) {
    struct buf line = {0};
    if (value.len > 0) {
        buf_printf(&line, "%s: %.*s", header, (int)value.len, (const char *)value.data);
        buf_put_byte(&line, 0);
    }
    struct http_request request = {.method = method, .url = url, .headers = buf_bytes(&line), .timeout_ms = NEAR_MS};
    http_prepare(&f->http, &request, &(struct store_settings){.connect_ms = NEAR_MS / 2});
    curl_easy_setopt(f->http.easy, CURLOPT_NOPROXY, "*");
    credentials_wipe(&line);
    return ROLE_SEND;
}

static enum role_progress ask_instance(struct role_fetch *f, const struct credentials_source *source, struct bytes role_name) {
    struct buf url = {0};
    buf_printf(&url, "%s%s", (const char *)source->url.data, f->step == STEP_TOKEN ? "/latest/api/token" : ROLES_PATH);
    for (size_t i = 0; i < role_name.len && role_name.data[i] > ' '; i++) {
        if (strchr("+=,@", role_name.data[i]))
            buf_put_byte(&url, role_name.data[i]); /* allowed in names of roles, and in paths */
        else
            sign_encode(bytes_of(role_name.data + i, 1), false, &url);
    }
    buf_put_byte(&url, 0);
    if (f->step == STEP_TOKEN)
        ask_near(f, "PUT", (const char *)url.data, "X-aws-ec2-metadata-token-ttl-seconds", bytes_str("300"));
    else
        ask_near(f, "GET", (const char *)url.data, "X-aws-ec2-metadata-token", buf_bytes(&f->token));
    buf_fini(&url);
    return ROLE_SEND;
}

/* The token is in the body, since proxies log URLs. The request needs no signature. */
static enum role_progress ask_sts(struct role_fetch *f, const struct credentials_source *source, const struct store_settings *settings) {
    static const char header[] = "Content-Type: application/x-www-form-urlencoded";
    buf_put_str(&f->body, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    sign_encode(bytes_str((const char *)source->role_arn.data), false, &f->body);
    buf_put_str(&f->body, "&RoleSessionName=");
    sign_encode(bytes_str((const char *)source->session_name.data), false, &f->body);
    buf_put_str(&f->body, "&WebIdentityToken=");
    buf_reserve(&f->body, 3 * f->token.len);
    sign_encode(buf_bytes(&f->token), false, &f->body);
    struct http_request request = {.method = "POST",
                                   .url = (const char *)source->url.data,
                                   .headers = bytes_of(header, sizeof header),
                                   .body = buf_bytes(&f->body),
                                   .timeout_ms = STS_MS};
    http_prepare(&f->http, &request,
                 &(struct store_settings){.connect_ms = STS_MS / 2, .ca_file = source->own_endpoint ? settings->ca_file : NULL});
    return ROLE_SEND;
}

static bool read_token(struct role_fetch *f, const struct credentials_source *source, struct buf *error) {
    const char *path = (const char *)source->token_file.data;
    if (!*path)
        buf_put_str(&f->token, (const char *)source->token.data);
    else if (aws_read_secret_file(path, TOKEN_BYTES_MAX, &f->token, error) != STATUS_OK)
        return false;
    if (trim_token(&f->token)) return true;
    return BUF_FAIL(error, "the token in %s is not one line of text", *path ? path : "AWS_CONTAINER_AUTHORIZATION_TOKEN");
}

static enum role_progress role_fetch_begin(struct role_fetch *fetch, const struct credentials_source *source,
                                           const struct store_settings *settings) {
    struct buf error = {0};
    fetch->step = source->kind == SOURCE_INSTANCE ? STEP_TOKEN : STEP_CREDENTIALS;
    if (source->kind == SOURCE_INSTANCE) return ask_instance(fetch, source, bytes_str(""));
    if (!read_token(fetch, source, &error)) {
        fail(fetch, source, buf_bytes(&error));
        buf_fini(&error);
        return ROLE_FAILED;
    }
    if (source->kind == SOURCE_WEB_IDENTITY) return ask_sts(fetch, source, settings);
    return ask_near(fetch, "GET", (const char *)source->url.data, "Authorization", buf_bytes(&fetch->token));
}

/* ------------------------------------------------------------------- answers */

/* Reports only the body's error code, since a service may quote the token. */
static enum role_progress fail_by_status(struct role_fetch *f, const struct credentials_source *source, long status) {
    struct buf why = {0};
    buf_printf(&why, "its service answers %ld ", status);
    if (!s3_text(buf_bytes(&f->http.text), "Error/Code", &why)) why.len--;
    if (source->kind == SOURCE_INSTANCE && f->step == STEP_NAME && status == 404) buf_put_str(&why, "; attach a role to the instance");
    if (source->kind == SOURCE_WEB_IDENTITY && status / 100 == 4)
        buf_put_str(&why, "; check the token file, the role and its trust policy");
    fail(f, source, buf_bytes(&why));
    buf_fini(&why);
    return ROLE_FAILED;
}

static enum role_progress role_fetch_continue(struct role_fetch *fetch, const struct credentials_source *source, CURLcode code) {
    struct bytes text = buf_bytes(&fetch->http.text);
    if (code != CURLE_OK) return fail(fetch, source, bytes_str(*fetch->http.error ? fetch->http.error : curl_easy_strerror(code)));
    if (http_status(&fetch->http) != 200) return fail_by_status(fetch, source, http_status(&fetch->http));
    if (fetch->step == STEP_CREDENTIALS) {
        bool good = source->kind == SOURCE_WEB_IDENTITY ? role_read_xml(text, &fetch->answer) : role_read_json(text, &fetch->answer);
        if (!good) return fail(fetch, source, bytes_str("the answer of its service has no valid credentials"));
        wipe(fetch);
        return ROLE_DONE;
    }
    if (fetch->step++ == STEP_NAME) return ask_instance(fetch, source, text);
    buf_put_bytes(&fetch->token, text);
    if (!trim_token(&fetch->token) || fetch->token.len == 0) return fail(fetch, source, bytes_str("its service sent no valid token"));
    return ask_instance(fetch, source, bytes_str(""));
}

static void end_fetch(struct s3_client *s, enum role_progress progress) {
    struct renewal *r = &s->renewal;
    struct now now = now_of(s);
    r->running = false;
    r->failed = progress == ROLE_FAILED;
    r->ended++;
    r->earliest_us = now.mono_us + APART_US;
    r->due_us = now.mono_us + (r->failed ? AGAIN_US : role_renew_after_ms(r->fetch.answer.expires_ms, now.wall_ms) * 1000);
    if (r->due_us < r->earliest_us) r->due_us = r->earliest_us;
    if (!r->failed) adopt(s, &r->fetch.answer.credentials);
}

static void go_on(struct s3_client *s, enum role_progress progress) {
    struct renewal *r = &s->renewal;
    if (progress == ROLE_FAILED && !r->failed) log_line(LOG_WARNING, "object store: no new credentials from %s", r->fetch.why);
    if (progress != ROLE_SEND) return end_fetch(s, progress);
    r->running = true;
    curl_multi_add_handle(s->multi, r->fetch.http.easy);
}

int64_t renewal_step(struct s3_client *client) {
    struct renewal *r = &client->renewal;
    if (!credentials_are_of_role(&r->source)) return INT64_MAX;
    if (!r->running && now_of(client).mono_us >= r->due_us) go_on(client, role_fetch_begin(&r->fetch, &r->source, &client->settings));
    return r->running ? INT64_MAX : r->due_us;
}

void renewal_receive(struct s3_client *client, CURLcode code) {
    struct renewal *r = &client->renewal;
    curl_multi_remove_handle(client->multi, r->fetch.http.easy);
    go_on(client, role_fetch_continue(&r->fetch, &r->source, code));
}

void renewal_hurry(struct s3_client *client) { client->renewal.due_us = client->renewal.earliest_us; }

bool renewal_read_again(struct s3_client *client) {
    struct credentials fresh = {0};
    struct credentials_source source;
    struct buf error = {0};
    if (client->renewal.source.kind != SOURCE_FILE) return false;
    bool found = aws_find_credentials(&client->settings, &fresh, &source, &error) == STATUS_OK && !credentials_are_of_role(&source);
    if (error.len > 0) log_line(LOG_WARNING, "object store: %.*s", (int)error.len, (char *)error.data);
    credentials_source_fini(&source);
    buf_fini(&error);
    return found && adopt(client, &fresh);
}

static bool fetch_and_wait(struct s3_client *s) {
    struct renewal *r = &s->renewal;
    enum role_progress progress = role_fetch_begin(&r->fetch, &r->source, &s->settings);
    while (progress == ROLE_SEND) progress = role_fetch_continue(&r->fetch, &r->source, curl_easy_perform(r->fetch.http.easy));
    end_fetch(s, progress);
    return progress == ROLE_DONE;
}

/* A service that throttles is there, so requests ask it again. */
static bool is_overloaded(struct renewal *r) {
    long status = http_status(&r->fetch.http);
    return status == 429 || status == 503;
}

enum status renewal_open(struct s3_client *client, struct buf *error) {
    struct renewal *r = &client->renewal;
    enum status status = aws_find_credentials(&client->settings, &client->credentials, &r->source, error);
    if (status != STATUS_OK || !credentials_are_of_role(&r->source)) return status;
    role_fetch_init(&r->fetch);
    if (r->source.kind != SOURCE_INSTANCE || client->settings.never_waits) return STATUS_OK;
    for (int i = 0; i < TRIES_AT_START; i++)
        if (fetch_and_wait(client) || is_overloaded(r)) return STATUS_OK;
    buf_put_bytes(error, buf_bytes(&r->source.looked));
    buf_printf(error, ", and %s", r->fetch.why);
    return STATUS_ERR_NOT_FOUND;
}

void renewal_close(struct s3_client *client) {
    struct renewal *r = &client->renewal;
    if (r->running) curl_multi_remove_handle(client->multi, r->fetch.http.easy);
    role_fetch_fini(&r->fetch);
    credentials_source_fini(&r->source);
    *r = (struct renewal){0};
}
