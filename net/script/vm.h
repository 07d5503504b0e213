/* Runs Lua 5.1 as Redis 7.0 does: EVAL's scripts, and libraries of functions.
 *
 * A VM is an interpreter with its own memory. One thread uses it. It knows no commands: redis.call passes them to its user (struct vm_user).
 *
 * Scripts are strangers' code:
 *
 * - They see no files, no processes and no bytecode (sandbox.c). Libraries and global variables are read-only, so a script leaves nothing
 *   behind for the next one.
 * - The memory of an interpreter is limited. A script that needs more gets the error "not enough memory".
 * - The user is asked about every 10,000 instructions whether the script may go on (vm_user.stops). A script that was stopped cannot catch
 *   the error and continue. Library functions that can take long, such as string.gsub, ask as well.
 *
 * A script has no clock, and its random numbers follow from the seed of its VM. */
#ifndef ANNEAL_NET_SCRIPT_VM_H
#define ANNEAL_NET_SCRIPT_VM_H

#include "core/bytes.h"

/* What scripts see as redis.REDIS_VERSION. */
#define VM_REDIS_VERSION "7.4.0"
#define VM_REDIS_VERSION_NUMBER 0x00070400

struct vm;

/* The code that runs scripts. */
struct vm_user {
    /* redis.call and redis.pcall: appends the reply of one command, in RESP3 if `resp3`. Returns NULL, or why the script must stop. */
    const char *(*call)(void *arg, const struct bytes *argv, size_t argc, bool resp3, struct buf *reply);
    /* Returns NULL, or why the script must stop. */
    const char *(*stops)(void *arg);
    /* redis.acl_check_cmd: 1 if the client may run it, 0 if not, -1 if there is no such command. */
    int (*may_call)(void *arg, const struct bytes *argv, size_t argc);
};

/* Scripts get KEYS and ARGV as global variables. Functions get them as arguments, and are registered by libraries. */
enum vm_kind { VM_SCRIPTS, VM_FUNCTIONS };
struct vm *vm_new(enum vm_kind kind, const struct vm_user *user, size_t memory_max, uint64_t seed);
void vm_free(struct vm *vm);
size_t vm_memory(const struct vm *vm);
bool vm_is_half_full(const struct vm *vm); /* between scripts, without garbage */

/* A function in the VM: a script, or one that a library has registered. */
typedef int vm_function;
#define VM_NO_FUNCTION (-1)

/* Compiles a script. VM_NO_FUNCTION: *error says why. */
vm_function vm_compile(struct vm *vm, struct bytes body, struct buf *error);
void vm_forget(struct vm *vm, vm_function function);

/* A function that a library registers. `name` and `description` are valid during the call. */
struct vm_registration {
    struct bytes name, description;
    bool has_description;
    unsigned flags; /* enum script_flag */
    vm_function function;
};
/* Loads the code of a library, which calls redis.register_function. False: *error says why. Functions that were registered until then stay, so
 * the caller must forget them. */
typedef const char *vm_register(void *add_arg, const struct vm_registration *r); /* returns an error, or NULL */
bool vm_load(struct vm *vm, struct bytes code, vm_register *add, void *add_arg, void *user_arg, struct buf *error);

/* What a script says of itself: "#!lua flags=no-writes,allow-oom", or the flags of redis.register_function. */
enum script_flag {
    SCRIPT_NO_WRITES = 1,
    SCRIPT_ALLOW_OOM = 2,
    SCRIPT_ALLOW_STALE = 4,
    SCRIPT_NO_CLUSTER = 8,
    SCRIPT_CROSS_SLOT = 16,
    SCRIPT_KEY_LOCKING = 32, /* Upstash's: the server may lock only the script's keys, as anneal always does */
};
#define SCRIPT_FLAGS 6
extern const char *const script_flag_names[SCRIPT_FLAGS]; /* in the order of enum script_flag */
/* Returns 0 if there is no such flag. */
unsigned script_flag_of(struct bytes name);

struct vm_run {
    vm_function function;
    const char *name; /* for errors: the script's SHA1, or the function's name */
    const struct bytes *keys, *args;
    size_t key_count, arg_count;
    size_t reply_bytes_max;
    void *arg; /* for vm_user */
};
/* Runs it, and appends its reply, or an error, in the protocol of the thread (reply.h). Returns false if vm_user has stopped it. The reply is an
 * error then that says why. */
bool vm_run(struct vm *vm, const struct vm_run *run, struct buf *out);

uint64_t *vm_random(struct vm *vm); /* the state of math.random */

/* For the users of a vm: what earlier runs of a function did. Starts as {0}. */
struct script_history {
    bool writes;         /* it wrote when it ran last */
    bool is_confined;    /* see net/script/confined.h */
    bool had_dry_run;    /* see commands/admin/dry_run.h */
    bool has_undeclared; /* it has used a key that KEYS lacked, while dry runs were needed */
};

#endif
