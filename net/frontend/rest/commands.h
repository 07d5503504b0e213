/* The commands that a whole request asks for, from its path or its JSON body. */
#ifndef ANNEAL_NET_FRONTEND_REST_COMMANDS_H
#define ANNEAL_NET_FRONTEND_REST_COMMANDS_H

#include "net/engine/command.h"
#include "net/frontend/rest/request.h"

enum rest_route { REST_COMMAND, REST_PIPELINE, REST_TRANSACTION, REST_SUBSCRIPTION };

struct rest_command {
    const struct command *row; /* NULL: unknown */
    const char *refusal;       /* not NULL: this error is its reply, and it does not run */
    size_t at, argc;           /* in `args` */
};

/* Starts as {0}. */
struct rest_commands {
    enum rest_route route;
    struct buf list; /* of struct rest_command. A transaction's include MULTI and EXEC */
    struct buf args; /* of struct bytes, which point into the request */
    bool may_write;
};

/* Decodes the request in place. Returns 0, or the HTTP status of a refusal, whose text is appended to *error. */
unsigned rest_commands_read(struct rest_commands *c, struct rest_request *r, struct session *s, struct buf *error);
/* Appends a command of the protocol itself, which rename-command does not concern. `name` may have a subcommand: "anneal|token". */
void rest_commands_add(struct rest_commands *c, const char *name, const struct bytes *argv, size_t argc);
void rest_commands_clear(struct rest_commands *c, size_t kept_bytes);

static inline size_t rest_commands_count(const struct rest_commands *c) { return c->list.len / sizeof(struct rest_command); }
static inline const struct rest_command *rest_command_at(const struct rest_commands *c, size_t index) {
    return (const struct rest_command *)(const void *)c->list.data + index;
}
static inline const struct bytes *rest_command_argv(const struct rest_commands *c, const struct rest_command *one) {
    return (const struct bytes *)(const void *)c->args.data + one->at;
}

#endif
