/* ANNEAL DOCTOR. net/doctor does the work. */
#include "net/doctor/doctor.h"

#include "core/text.h"
#include "net/clients/session.h"
#include "net/commands/engine/command.h"
#include "net/doctor/health.h"

static void put_condition(void *arg, const struct condition *c) {
    struct buf *out = arg;
    buf_printf(out, "%s%s: %s. %.*s\n", out->len ? "\n" : "", c->name, c->headline, (int)c->text.len, (const char *)c->text.data);
}

static void put_finding(void *arg, const char *kind, struct bytes text, struct bytes lines) {
    struct buf *out = arg;
    buf_printf(out, "%s%s: %.*s\n", out->len ? "\n" : "", kind, (int)text.len, (const char *)text.data);
    while (lines.len) {
        struct bytes line = text_take_line(&lines);
        buf_printf(out, "    %.*s\n", (int)line.len, (const char *)line.data);
    }
}

static void anneal_doctor(struct call *call) {
    struct host *h = host_front(call->session->host);
    struct buf text = {0}, notes = {0};
    health_tick(h);
    health_each(h, put_condition, &text);
    if (atomic_load(&h->loading) || atomic_load(&h->node->refused))
        buf_put_str(&notes, "Note: this node answers LOADING, and looks for risks once it serves.\n");
    else
        doctor_examine(h, &notes);
    doctor_each(h, put_finding, &text);
    if (!text.len) buf_put_str(&text, "This node has no findings.\n");
    if (notes.len) buf_printf(&text, "\n%.*s", (int)notes.len, (const char *)notes.data);
    resp_text(call->out, buf_bytes(&text));
    buf_fini(&text);
    buf_fini(&notes);
}

static const struct command rows[] = {
    {"anneal|doctor", anneal_doctor, 2, COMMAND_ADMIN | COMMAND_ALONE | COMMAND_CLIENT | COMMAND_LOADING | COMMAND_NO_SCRIPT, NO_KEYS, "",
     "", "1.0.0", "O(N) for N nodes and shards", "Say what is wrong or risky on this node, and how to fix it"},
};
COMMAND_TABLE(doctor_commands, "cluster", rows);
