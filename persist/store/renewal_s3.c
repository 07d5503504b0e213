#include "persist/store/renewal_s3.h"

#include <sodium.h>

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
