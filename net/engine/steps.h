/* The steps of the gate that have files of their own. Only gate.c and dry runs use them. The shards of the call are locked. */
#ifndef ANNEAL_NET_ENGINE_STEPS_H
#define ANNEAL_NET_ENGINE_STEPS_H

#include "net/engine/gate.h"

enum verdict evicted_prepare(struct call *call, const struct description *d);
/* Sets call->shown if another node has one of the keys. The handler and ask_finish must follow then. */
enum verdict ask_prepare(struct call *call, const struct description *d);
struct shard *ask_shown(const struct call *call, uint32_t shard, uint64_t key_hash); /* the shard that has the key for this call */
void ask_hide(struct call *call, uint32_t shard, uint64_t key_hash);                 /* sets call->shown, so that a read misses the key */
bool ask_is_new(const struct call *call, uint64_t key_hash); /* true if peers are asked for the key although it exists here */
void ask_finish(struct call *call, const struct description *d);
enum verdict revoked_prepare(struct call *call, const struct description *d);
/* Sets call->finals if keys of the call match final-deletes. The handler and final_finish must follow then. */
enum verdict final_prepare(struct call *call, const struct description *d);
void final_finish(struct call *call, const struct description *d);
/* Sets call->has_opened if keys of the call are partial. The handler and partial_finish must follow then. */
enum verdict partial_prepare(struct call *call, const struct description *d);
void partial_finish(struct call *call, const struct description *d);
/* Lets a call wait for memory. No shard is locked, and GATE_REFUSE appends no reply. */
enum verdict evicted_await_room(struct call *call);
/* On a node with a larger peer, parks a large write while too many large values are unconfirmed. No shard is locked. */
enum verdict evicted_await_share(struct call *call);
/* Refuses a call for lack of memory: with TRYAGAIN if a peer's confirmations will free some, and otherwise with `oom_error`. */
enum verdict evicted_refuse_full(struct call *call, const char *oom_error);
enum verdict busy_prepare(struct call *call, const struct description *d);
/* See gate_gather. */
enum verdict busy_gather(struct call *waiter, const struct call *calls, size_t count);
enum verdict ask_gather(struct call *waiter, const struct call *calls, size_t count);
enum verdict evicted_gather(struct call *waiter, const struct call *calls, size_t count);
/* See gate_look_ahead. Only the key's shard is locked. NULL and false: the call will not wait for this key. */
struct question *ask_start_early(const struct call *call, const struct key_use *use, uint32_t shard, struct key_ref ref);
bool evicted_start_early(const struct call *call, const struct key_use *use, uint32_t shard, struct key_ref ref);

/* True if this read-only transaction or script misses the value, so EXISTS and TTL in it must not find the key either. */
bool evicted_is_absent(const struct call *call, const struct place *place);

#endif
