#include "net/engine/audit.h"

#include <ctype.h>

#include "core/minmax.h"
#include "core/text.h"
#include "net/clients/audit_log.h"
#include "net/clients/session.h"

#define ARGUMENT_BYTES_MAX 200U
#define ARGUMENTS_BYTES_MAX 2000U

struct bytes audit_user_rules(const struct call *call, size_t i) {
    struct bytes word = call->argv[i];
    return i > 2 && word.len && strchr("><#!", word.data[0]) ? bytes_str(SECRET_REDACTED) : word;
}

struct bytes audit_key_pattern(const struct call *call, size_t i) {
    struct bytes word = call->argv[i];
    return i == 1 && !(word.len && word.data[word.len - 1] == '*') ? bytes_str(SECRET_REDACTED) : word;
}

/* The name is the row's, since one from rename-command is a secret. */
static void put_command(const struct call *call, struct buf *line) {
    const struct command *c = call->command;
    size_t start = line->len, i = 1 + command_is_subcommand(c);
    for (const char *at = c->name; *at; at++) buf_put_byte(line, (uint8_t)(*at == '|' ? ' ' : toupper(*at)));
    if (command_number(c) >= command_count()) return; /* memcached's may have binary arguments */
    for (; i < call->argc && line->len - start < ARGUMENTS_BYTES_MAX; i++) {
        struct bytes word = c->audit(call, i);
        buf_put_byte(line, ' ');
        text_put_quoted(line, bytes_of(word.data, min_u64(word.len, ARGUMENT_BYTES_MAX)));
        if (word.len > ARGUMENT_BYTES_MAX) buf_put_str(line, "...");
    }
    if (i < call->argc) buf_put_str(line, " ...");
}

void audit_note(const struct call *call, const char *remark) {
    struct session *s = call->session;
    struct bytes user = s->login.account->name;
    struct buf line = {0};
    buf_printf(&line, "%s user ", text_of_time(call->now_ms).text);
    text_put_quoted(&line, bytes_of(user.data, min_u64(user.len, ARGUMENT_BYTES_MAX)));
    buf_printf(&line, " at %s, database %u%s: ", s->peer, atomic_load(&s->database), remark);
    put_command(call, &line);
    audit_log_add(host_front(s->host)->audit_log, hash_content(user, command_number(call->command)), buf_bytes(&line), call->mono_us);
    buf_fini(&line);
}

void audit_run(struct call *call) {
    struct session *s = call->session;
    size_t before = call->out->len;
    command_own_handler(call->command)(call);
    if (!s) return;
    if (!s->wait.is_audited && (call->out->len == before || call->out->data[before] != '-'))
        audit_note(call, call->in_script  ? ", in a script"
                         : s->for_leaf    ? ", for a leaf's client"
                         : s->host->front ? ", on the decided keys"
                                          : "");
    s->wait.is_audited = s->wait.parked;
}
