#include "net/main/start_posix.h"

#include "core/daemon_posix.h"
#include "core/thread_posix.h"
#include "net/clients/ready.h"
#include "net/decided/destination.h"
#include "net/tools/doctor/health.h"

#define LOOK_US 1000000
#define TEXT_BYTES_MAX 1000U

struct status_thread {
    struct stepper stepper;
    struct host *host;
    struct buf last_sent;
};

/* A line end would begin another assignment. */
void status_tell(struct bytes text) {
    struct buf message = {0}, ignored = {0};
    buf_put_str(&message, "STATUS=");
    for (size_t i = 0; i < text.len && i < TEXT_BYTES_MAX; i++)
        buf_put_byte(&message, text.data[i] < ' ' || text.data[i] > '~' ? ' ' : text.data[i]);
    if (daemon_notify(buf_bytes(&message), &ignored) != STATUS_OK) buf_fini(&ignored);
    buf_fini(&message);
}

static void put_if_first(void *text, const struct condition *c) {
    if (!((struct buf *)text)->len) buf_printf(text, "%s. %.*s", c->headline, (int)c->text.len, (const char *)c->text.data);
}

static int64_t step(void *thread) {
    struct status_thread *t = thread;
    struct readiness readiness = ready_check(t->host);
    const char *why = readiness.why_not ? readiness.why_not : consensus_why_unready(t->host);
    struct buf text = {0};
    if (why) buf_put_str(&text, why);
    if (why) health_put_progress(t->host, readiness.is_syncing, ": ", &text);
    health_tick(t->host);
    health_each(t->host, put_if_first, &text);
    if (!text.len) buf_put_str(&text, "Ready to accept connections");
    if (!bytes_equal(buf_bytes(&text), buf_bytes(&t->last_sent))) status_tell(buf_bytes(&text));
    buf_fini(&t->last_sent);
    t->last_sent = text;
    return LOOK_US;
}

struct status_thread *status_thread_open(struct host *h) {
    struct status_thread *t = mem_zero(1, sizeof *t);
    t->host = h;
    bell_init(&t->stepper.bell);
    if (stepper_start(&t->stepper, step, t)) return t;
    bell_fini(&t->stepper.bell);
    mem_free(t);
    return NULL;
}

void status_thread_close(struct status_thread *t) {
    if (!t) return;
    steppers_stop(&t->stepper, 1);
    status_tell(bytes_str("Stopping"));
    bell_fini(&t->stepper.bell);
    buf_fini(&t->last_sent);
    mem_free(t);
}
