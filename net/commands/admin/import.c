/* ANNEAL IMPORT: follows another server as its replica does. net/tools/import does the work. */
#include "net/clients/import_status.h"
#include "net/clients/session.h"
#include "net/engine/command.h"
#include "net/engine/secrets.h"

#define LOOK_US 10000

static const struct wait_reason IMPORT_END = {.name = "import end", .state_bytes = 1, .in_handler = true};

static void reply_incomplete(struct call *call, const char *head, const struct import_status *status) {
    struct buf text = {0};
    buf_printf(&text, "ERR %s is incomplete: %s", head, status->import_missing);
    if (*status->import_last_error) buf_printf(&text, ". Its last error: %s", status->import_last_error);
    resp_error_taken(call->out, &text);
}

/* Replies once the source's last write is applied, so that no imported write can overwrite the client's next one. */
static void end_import(struct call *call) {
    const struct host *h = call->session->host;
    struct import_status status;
    bool was_running = wait_state(call->session, &IMPORT_END) || h->ports.import_end(h->ports.arg);
    h->ports.import_status(h->ports.arg, &status);
    if (was_running && status.import_running)
        call_park(call, &IMPORT_END, call->mono_us + LOOK_US);
    else if (*status.import_missing)
        reply_incomplete(call, was_running ? "the import has ended, but" : "no import is running, and the last one", &status);
    else if (was_running)
        resp_status(call->out, "OK");
    else
        resp_error(call->out, "ERR no import is running");
}

static void anneal_import(struct call *call) {
    const struct host *h = call->session->host;
    if (!h->ports.import_begin) {
        resp_error(call->out, "ERR this node cannot connect to other servers");
    } else if (call->argc > 4 || (call->argc == 4 && (!bytes_is(call->argv[3], "cluster") || bytes_is(call->argv[2], "end")))) {
        resp_error(call->out, "ERR syntax error; expected ANNEAL IMPORT url, ANNEAL IMPORT url CLUSTER, or ANNEAL IMPORT END");
    } else if (bytes_is(call->argv[2], "end")) {
        end_import(call);
    } else {
        const char *error = h->ports.import_begin(h->ports.arg, call->argv[2], call->argc == 4);
        if (error)
            resp_error(call->out, error);
        else
            resp_status(call->out, "OK");
    }
}

static const struct command rows[] = {
    {"anneal|import", anneal_import, -3,
     COMMAND_ADMIN | COMMAND_ALONE | COMMAND_CLIENT | COMMAND_NO_SCRIPT | COMMAND_NO_MULTI | COMMAND_ANY_KEY, NO_KEYS, "",
     "(url [CLUSTER] | END)", "1.0.0", "O(1)",
     "Copy the data of a running Redis, Valkey or KeyDB, or of its whole cluster, and follow its writes, until END",
     .is_secret = secret_arguments, .on_leaf = ON_LEAF_REFUSED, .audit = secret_hidden},
};
COMMAND_TABLE(import_commands, "cluster", rows);
