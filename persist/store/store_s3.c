/* The S3 driver: its thread, and opening and closing it.
 *
 * One thread runs up to `concurrency` calls (call_s3.c) with libcurl's multi interface, which also keeps connections
 * open for later requests. A thread that submits a request wakes the driver's thread through an eventfd. libcurl has
 * a wakeup function of its own, but a wakeup may get lost in the next curl_multi_perform (seen in 8.21). */
#include <errno.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <sodium.h>

#include "core/mem.h"
#include "core/thread_posix.h"
#include "persist/store/call_s3.h"

#define POLL_MS 1000

struct s3_store {
    struct s3_client client;
    int wake;
    _Atomic bool stop, hurries;
    pthread_t thread;
    struct call *calls; /* as many as settings.concurrency */
};

/* ---------------------------------------------------------------------- thread */

static void take_work(struct s3_store *s) {
    for (uint32_t i = 0; i < s->client.settings.concurrency; i++) {
        struct store_request *r;
        while (s->calls[i].state == CALL_IDLE && (r = work_queue_take(&s->client.queue))) call_start(&s->client, &s->calls[i], r);
    }
}

/* If the store does not answer, all calls may be busy for long. Requests that are still waiting then get the answer
 * TRANSIENT once their own deadline has passed. */
static void answer_expired(struct s3_store *s) {
    struct work_queue *queue = &s->client.queue;
    int64_t before_us = queue->clock.now(queue->clock.self).mono_us - (int64_t)s->client.settings.deadline_ms * 1000;
    for (struct store_request *r; (r = work_queue_take_expired(queue, before_us));) {
        store_answer(r, STORE_TRANSIENT, "all connections were busy until its deadline");
        work_queue_answer(queue, r);
    }
}

/* Begins to renew the credentials if that is due, and lets the calls go on that waited for them. Returns when to look again. */
static int64_t renew(struct s3_store *s) {
    renewal_step(&s->client);
    for (uint32_t i = 0; i < s->client.settings.concurrency; i++)
        if (s->calls[i].state == CALL_RENEWING) call_resume(&s->client, &s->calls[i]);
    take_work(s); /* a call that failed is free again */
    return renewal_step(&s->client);
}

/* Sends the calls whose pause is over. Returns the milliseconds until the next pause ends. */
static int64_t send_due(struct s3_store *s) {
    int64_t now = s->client.settings.clock.now(s->client.settings.clock.self).mono_us, next = POLL_MS * 1000;
    int64_t renewal_us = renew(s);
    if (renewal_us < now + next) next = renewal_us > now ? renewal_us - now : 0;
    for (uint32_t i = 0; i < s->client.settings.concurrency; i++) {
        struct call *c = &s->calls[i];
        if (c->state != CALL_WAITING) continue;
        if (s->hurries && c->at_us > now + STORE_HURRIED_PAUSE_US) c->at_us = now + STORE_HURRIED_PAUSE_US;
        if (c->at_us <= now) call_send(&s->client, c);
        else if (c->at_us - now < next) next = c->at_us - now;
    }
    return next / 1000 + 1;
}

static bool receive_all(struct s3_store *s) {
    int left;
    bool any = false;
    for (CURLMsg *message; (message = curl_multi_info_read(s->client.multi, &left)); any = true) {
        struct call *c;
        CURLcode code = message->data.result; /* read before call_receive, which removes the handle and frees the message */
        if (message->msg != CURLMSG_DONE) continue;
        if (message->easy_handle == s->client.renewal.fetch.http.easy) {
            renewal_receive(&s->client, code);
            continue;
        }
        curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, (char **)&c);
        call_receive(&s->client, c, code);
    }
    return any;
}

/* Reads the eventfd before it looks into the queue. In the other order, a request that is submitted between the two
 * would wait for the next wakeup. TLS libraries may raise SIGPIPE; it is blocked in this thread. */
static void *drive(void *self) {
    struct s3_store *s = self;
    uint64_t count;
    while (!s->stop) {
        if (read(s->wake, &count, sizeof count) < 0 && errno != EAGAIN) break;
        int running;
        do {
            answer_expired(s);
            take_work(s);
            curl_multi_perform(s->client.multi, &running);
        } while (receive_all(s));
        struct curl_waitfd wake = {.fd = s->wake, .events = CURL_WAIT_POLLIN};
        curl_multi_poll(s->client.multi, &wake, 1, (int)send_due(s), NULL);
    }
    for (uint32_t i = 0; i < s->client.settings.concurrency; i++) call_cancel(&s->client, &s->calls[i]);
    return NULL;
}

static void wake(struct s3_store *s) {
    uint64_t one = 1;
    if (write(s->wake, &one, sizeof one) < 0) return; /* the counter is full, so the thread will wake anyway */
}

/* ------------------------------------------------------------------------ port */

static enum status s3_submit(void *self, struct store_request *r) {
    struct s3_store *s = self;
    enum status status = work_queue_submit(&s->client.queue, r);
    if (status == STATUS_OK) wake(s);
    return status;
}

static struct store_request *s3_poll(void *self) { return work_queue_poll(&((struct s3_store *)self)->client.queue); }

static void s3_hurry(void *self) {
    struct s3_store *s = self;
    if (!atomic_exchange(&s->hurries, true)) wake(s);
}

static void wipe_text(const char *text) {
    if (!text) return;
    sodium_memzero((char *)text, strlen(text));
    free((char *)text);
}

static void wipe_and_free(struct s3_store *s) {
    struct store_settings *settings = &s->client.settings;
    wipe_text(settings->access_key_id);
    wipe_text(settings->secret_access_key);
    wipe_text(settings->session_token);
    wipe_text(settings->credentials_file);
    wipe_text(settings->ca_file);
    renewal_close(&s->client);
    s3_location_fini(&s->client.location);
    sodium_memzero(&s->client.credentials, sizeof s->client.credentials);
    mem_free(s);
}

/* Frees everything that start_thread created. */
static void release(struct s3_store *s) {
    for (uint32_t i = 0; i < s->client.settings.concurrency; i++) call_fini(&s->calls[i]);
    renewal_close(&s->client); /* its request must leave the multi handle first */
    curl_multi_cleanup(s->client.multi);
    if (s->wake >= 0) close(s->wake);
    mem_free(s->calls);
    work_queue_fini(&s->client.queue);
    wipe_and_free(s);
}

static void s3_close(void *self) {
    struct s3_store *s = self;
    work_queue_close(&s->client.queue);
    s->stop = true;
    wake(s);
    pthread_join(s->thread, NULL);
    release(s);
}

/* ---------------------------------------------------------------------- opening */

static void init_curl(void) { curl_global_init(CURL_GLOBAL_DEFAULT); }

static void keep_text(const char **text) { *text = *text ? strdup(*text) : strdup(""); }

static void keep_texts(struct store_settings *settings) {
    settings->endpoint = settings->region = settings->kms_key_id = NULL; /* these are part of client.location */
    keep_text(&settings->access_key_id);
    keep_text(&settings->secret_access_key);
    keep_text(&settings->session_token);
    keep_text(&settings->credentials_file);
    keep_text(&settings->ca_file);
}

static bool start_thread(struct s3_store *s) {
    struct s3_client *client = &s->client;
    work_queue_init(&client->queue, &client->settings);
    client->multi = curl_multi_init();
    curl_multi_setopt(client->multi, CURLMOPT_MAXCONNECTS, (long)client->settings.concurrency);
    s->calls = mem_zero(client->settings.concurrency, sizeof *s->calls);
    for (uint32_t i = 0; i < client->settings.concurrency; i++) call_init(&s->calls[i]);
    s->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    return s->wake >= 0 && thread_start(&s->thread, drive, s);
}

static enum status find_credentials(struct s3_client *client, struct buf *error) {
    struct buf why = {0};
    client->settings.region = client->location.region; /* STS is asked there */
    enum status status = renewal_open(client, &why);
    if (status != STATUS_OK) buf_printf(error, "object store: %.*s", (int)why.len, (char *)why.data);
    buf_fini(&why);
    return status;
}

enum status store_s3_open(struct bytes bucket, struct bytes prefix, const struct store_settings *settings, struct store *store,
                          struct buf *error) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct s3_store *s = mem_zero(1, sizeof *s);
    pthread_once(&once, init_curl);
    s->client.settings = *settings;
    keep_texts(&s->client.settings);
    enum status status = s3_location_init(&s->client.location, bucket, prefix, settings, error);
    if (status == STATUS_OK) status = find_credentials(&s->client, error);
    if (status != STATUS_OK) {
        wipe_and_free(s);
        return status;
    }
    if (!start_thread(s)) {
        buf_put_str(error, "object store: no thread can be started");
        release(s);
        return STATUS_ERR_LIMIT;
    }
    *store = (struct store){s3_submit, s3_poll, s3_close, s, s3_hurry};
    return STATUS_OK;
}
