/* A login waits for its answer if there were failures before (net/users/guesses.h). The client is parked meanwhile. */
#include "net/clients/session.h"
#include "net/engine/permit.h"

#define STEP_US 10000 /* delays are rounded to this, so that a flood of logins causes few wakeups */

static const struct wait_reason LOGIN = {.name = "login", .state_bytes = sizeof(bool), .is_woken = true};

static int64_t note(struct call *call, struct attempt *attempt, bool is_right) {
    struct session *s = call->session;
    struct buf client = {0};
    if (!is_right) client_line(s, call->mono_us, &client);
    attempt->client = bytes_of(client.data, client.len ? client.len - 1 : 0);
    attempt->context = call->in_transaction ? "multi" : "toplevel";
    attempt->peer = s->peer;
    int64_t us = login_note(s->host, attempt, is_right);
    buf_fini(&client);
    return us;
}

/* Returns false if the answer must wait. *is_right must hold both before the wait and after it. */
static bool has_waited(struct call *call, struct attempt *attempt, bool *is_right) {
    struct session *s = call->session;
    const bool *was_right = wait_state(s, &LOGIN);
    int64_t until_us = was_right ? s->wait.deadline_us : note(call, attempt, *is_right);
    if (was_right) *is_right = *is_right && *was_right;
    if (!was_right && until_us) until_us = (call->mono_us + until_us + STEP_US - 1) / STEP_US * STEP_US;
    if (!until_us || until_us <= call->mono_us) return true;
    if (call->in_transaction)
        resp_error(call->out, "ERR too many logins have failed, so this one must wait; send it outside a transaction");
    else
        *(bool *)call_park(call, &LOGIN, until_us) = *is_right;
    return false;
}

enum log_in call_log_in(struct call *call, struct attempt *attempt) {
    struct account *account = login_verify(call->session->host, attempt);
    bool is_right = account;
    enum log_in result = !has_waited(call, attempt, &is_right) ? LOG_IN_LATER : is_right ? LOG_IN_DONE : LOG_IN_WRONG;
    if (result == LOG_IN_DONE && !login_as(call->session, account)) {
        reply_too_many_connections(call, account);
        result = LOG_IN_LATER;
    }
    account_drop(account);
    return result;
}
