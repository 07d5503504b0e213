/* Commands that wait, for example WAIT. clients/wait.h explains how. */
#include <assert.h>
#include <math.h>

#include "net/clients/scripts.h"
#include "net/clients/session.h"
#include "net/engine/command.h"
#include "net/options/options.h"

#define ASIDE_US 10000 /* a command that was set aside tries again after so long, if nothing wakes it before */

static const struct wait_reason SLOW_SCRIPT = {.name = "slow script"};

void *call_park(struct call *call, const struct wait_reason *reason, int64_t deadline_us) {
    assert(!call->in_transaction);
    return wait_park(call->session, reason, deadline_us, call->argv, call->argc);
}

/* A client that already waits for items goes on waiting. */
bool command_set_aside(struct call *call) {
    struct session *s = call->session;
    bool function = false;
    int64_t now_us = call->node->clock.now(call->node->clock.self).mono_us, since_us = scripts_slow_since(s->host->scripts, &function);
    int64_t until_us = since_us + options_busy_us(s->host->config);
    if (since_us && now_us >= until_us && !s->wait.begun) return call_fail(call, function ? SCRIPTS_BUSY_FUNCTION : SCRIPTS_BUSY_SCRIPT);
    bool soon = s->wait.begun || !since_us; /* without since_us, the script has ended just now */
    call_park(call, &SLOW_SCRIPT, soon ? now_us + ASIDE_US : until_us);
    return true;
}

/* A parked command keeps the deadline of its first call. */
static bool set_deadline(struct call *call, int64_t timeout_ms, int64_t now_us, int64_t *deadline_us) {
    if (timeout_ms < 0) return call_fail(call, "ERR timeout is negative");
    if (call->in_transaction)
        *deadline_us = now_us;
    else
        *deadline_us = call->session->wait.begun ? call->session->wait.deadline_us : timeout_ms ? now_us + timeout_ms * 1000 : INT64_MAX;
    return true;
}

#define TIMEOUT_MS_MAX (INT64_MAX / 4000)

bool call_deadline(struct call *call, struct bytes timeout, int64_t now_us, int64_t *deadline_us) {
    int64_t timeout_ms;
    if (!bytes_to_i64(timeout, &timeout_ms)) return call_fail(call, "ERR timeout is not an integer or out of range");
    if (timeout_ms > TIMEOUT_MS_MAX) return call_fail(call, "ERR timeout is out of range");
    return set_deadline(call, timeout_ms, now_us, deadline_us);
}

bool call_deadline_s(struct call *call, struct bytes timeout, int64_t now_us, int64_t *deadline_us) {
    double seconds;
    if (!timeout.len || timeout.data[0] == ' ' || !bytes_strtod(timeout, &seconds) || isnan(seconds))
        return call_fail(call, "ERR timeout is not a float or out of range");
    double ms = ceil(seconds * 1000);
    if (ms >= (double)INT64_MAX) return call_fail(call, "ERR timeout is out of range");
    if (ms < 0) ms = -1;
    else if (ms > (double)TIMEOUT_MS_MAX) ms = 0; /* no end */
    return set_deadline(call, (int64_t)ms, now_us, deadline_us);
}
