#include "net/tools/import/writer.h"

#include "core/locks.h"
#include "persist/disk/keeper.h"

#define TURN_COMMANDS 1024u
#define REPLY_BYTES_KEPT (1u << 20)

void writer_init(struct writer *w, struct host *host, struct counts *counts, bool (*rest)(void *arg), void *arg) {
    *w = (struct writer){.worker = {.host = host, .counts = counts}, .rest = rest, .arg = arg};
    w->session =
        (struct session){.host = host, .worker = &w->worker, .counts = counts, .peer = "import", .authenticated = true, .background = true};
    w->session.imports = &w->hints;
    w->session.import_mode = IMPORT_PLAIN;
    lock_init(&w->worker.ready_lock, LOCK_WORKER_READY);
    hotkeys_init(&w->worker.hotkeys, 0);
    login_init(&w->session);
}

void writer_fini(struct writer *w) {
    writer_flush(w);
    session_fini(&w->session);
    worker_fini(&w->worker);
    buf_fini(&w->reply);
}

/* If the write-ahead log fails, the gate refuses the next write. */
void writer_flush(struct writer *w) {
    struct node *node = w->session.host->node;
    if (!w->in_turn) return;
    w->in_turn = false;
    turn_end(&w->turn);
    enum status status = worker_commit(&w->worker);
    if (status == STATUS_OK && node->keeper) status = keeper_commit(node->keeper);
    (void)status;
    node_flush(node);
}

static void await_reply(struct writer *w) {
    struct session *s = &w->session;
    writer_flush(w);
    for (w->rests = 0; s->wait.parked; w->rests++) {
        if (w->rest(w->arg)) {
            request_retry(s, &w->reply);
        } else {
            wait_end(s);
            resp_error(&w->reply, "BUSY the import has ended while a command waited");
        }
    }
    enum status status = worker_commit(&w->worker);
    (void)status; /* the reply has become an error */
    node_flush(s->host->node);
}

struct bytes writer_call(struct writer *w, struct call *call) {
    struct session *s = &w->session;
    if (w->in_turn && w->turn.commands >= TURN_COMMANDS) writer_flush(w);
    buf_empty(&w->reply, REPLY_BYTES_KEPT);
    if (!w->in_turn) turn_begin(&w->turn, s, &w->reply);
    w->in_turn = true;
    s->login.has_rates = false;
    atomic_store_explicit(&s->login.is_free, true, memory_order_relaxed);
    w->hints.has_mixed_keys = false;
    request_run(&w->turn, call);
    s->unsettled.places.len = 0; /* no client waits for this reply */
    if (s->wait.parked) await_reply(w);
    if (!transaction_is_open(s->transaction)) w->hints.latest_ms = 0;
    return buf_bytes(&w->reply);
}
