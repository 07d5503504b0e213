/* Runs scripts and functions for clients: what EVAL and FCALL share. */
#ifndef ANNEAL_NET_COMMANDS_SCRIPT_H
#define ANNEAL_NET_COMMANDS_SCRIPT_H

#include "net/clients/scripts.h"
#include "net/engine/command.h"

/* The interpreter of the client's thread. */
struct interpreter *call_interpreter(const struct call *call);
struct vm *call_new_vm(const struct call *call, enum vm_kind kind);
struct libraries;
/* As libraries_add. */
bool call_load_library(struct call *call, struct libraries *to, struct bytes code, struct buf *error) MUST_CHECK;

struct script_run {
    struct vm *vm;
    vm_function function;
    const char *name; /* for errors: the SHA1, or the function's name */
    unsigned flags;   /* enum script_flag */
    bool declares;    /* it has said which flags it has; scripts without "#!lua" have not */
    bool read_only;   /* EVAL_RO and its kin */
    bool is_function;
    struct script_history *history;
    uint64_t hash;    /* for scripts_is_quick */
};
/* False: argv[2] is no valid number of keys. An error was appended. */
bool call_script_keys(struct call *call);
/* Runs it with the keys and arguments from argv[3] on, and appends its reply. If it may take long, it gets a thread of its own, and the client is
 * parked. Then the handler is called again, and must begin with call_collects. */
void call_script(struct call *call, const struct script_run *run);
/* True if the client waits for a script that runs elsewhere. The handler has nothing more to do. */
bool call_collects(struct call *call);
/* SCRIPT KILL, and FUNCTION KILL. */
void call_kill(struct call *call, bool function);
/* [ASYNC | SYNC]. False: an error was appended. */
bool call_flush_option(struct call *call, const char *error);

#endif
