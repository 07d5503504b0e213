/* Libraries of functions, as FUNCTION LOAD takes them, compiled in one interpreter.
 *
 *     #!lua name=mylib
 *     redis.register_function('hello', function(keys, args) return 'hello ' .. args[1] end)
 *
 * All nodes know the same libraries (engine/code.h). Each thread that calls functions compiles them for itself. So variables that functions of a
 * library share have a value for each thread. */
#ifndef ANNEAL_NET_CLIENTS_LIBRARIES_H
#define ANNEAL_NET_CLIENTS_LIBRARIES_H

#include "core/status.h"
#include "core/table.h"
#include "net/script/vm.h"

struct function {
    struct function *next;
    const struct library *library;
    struct buf name, description; /* the name ends with a zero byte, which does not count */
    bool has_description;
    unsigned flags; /* enum script_flag */
    vm_function function;
    struct script_history history;
};

struct library {
    struct library *next;
    struct buf name, code;
    struct function *functions; /* the one that was registered last comes first */
    size_t function_count;
};

struct libraries {
    struct vm *vm;
    struct library *first;
    size_t count, function_count;
    struct table functions; /* by name */
    struct mem_account account;
};

struct libraries *libraries_new(struct vm *vm); /* takes over the VM */
void libraries_free(struct libraries *l);

/* Reads the name of a library from the first line of its code. False: *error says why. */
bool library_read_name(struct bytes code, struct bytes *name, struct buf *error) MUST_CHECK;
/* Compiles a library. `arg` is for the vm_user of the VM. False: *error says why, and nothing was added. */
bool libraries_add(struct libraries *l, struct bytes code, void *arg, struct buf *error) MUST_CHECK;
/* These return NULL if there is none. */
struct library *libraries_find(const struct libraries *l, struct bytes name);
struct function *libraries_exact_function(const struct libraries *l, struct bytes name);
/* Ignores capitals. Stored libraries may have both `get` and `GET`, so the exact name comes first. */
struct function *libraries_function(const struct libraries *l, struct bytes name);

#endif
