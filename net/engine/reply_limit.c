#include "net/engine/reply_limit.h"

#include "core/minmax.h"
#include "net/engine/holding.h"
#include "net/options/options.h"
#include "net/routing/routing.h"

#define UNLIMITED (SIZE_MAX / 4)
#define FORWARDED_COPIES 4U /* a forwarded reply is held as reply, item, message and in the send queue */

static struct host *front_of(const struct call *call) { return host_front(call->session->host); }

static size_t limit_of(const struct call *call) {
    const struct session *s = call->session;
    if (!s || s->imports || (s->no_evict && !call->in_script)) return UNLIMITED;
    size_t most = (size_t)config_integer(s->host->config, call->in_script ? OPTION_SCRIPT_MEMORY_MAX : OPTION_MAXMEMORY_CLIENTS);
    return most ? min_u64(most, UNLIMITED) : UNLIMITED;
}

/* The reply of LPOP is the only copy of its item. So a write is not refused for other clients' memory: those are disconnected
 * afterwards. */
static size_t room_beside(const struct call *call, size_t others) {
    size_t most = limit_of(call);
    if (most == UNLIMITED || call->in_script) return most;
    size_t waiting_bytes = 0;
    bool is_remote = routing_is_remote_session(call->session, &waiting_bytes);
    bool writes = resp_guard.writes || call->command->flags & COMMAND_WRITE;
    others += FORWARDED_COPIES * waiting_bytes;
    size_t room = min_u64(most, sub_or_zero(most + QUOTA_OVERDRAFT_BYTES + (writes ? most : 0), others));
    return is_remote ? room / FORWARDED_COPIES : room;
}

size_t reply_limit_bytes(const struct call *call) {
    if (!call->session || !resp_guard.out) return UNLIMITED;
    size_t room = room_beside(call, sub_or_zero(front_of(call)->quota.bytes, resp_guard.claimed));
    return room > RESP_SHORT_BYTES ? room : RESP_SHORT_BYTES;
}

void reply_limit_refuse(const struct call *call, uint64_t bytes) {
    resp_guard.is_refused = true;
    if (bytes <= room_beside(call, 0)) atomic_fetch_add(&front_of(call)->quota.shortages, 1);
}

/* Reallocation briefly needs both buffers. So the last one happens at a third of the limit: untouched pages take no memory. */
bool reply_limit_grow(struct buf *out, size_t more) {
    const struct call *call = resp_guard.arg;
    atomic_size_t *total = &front_of(call)->quota.bytes;
    size_t need = out->len + more, seen = *total, room, cap;
    do {
        room = resp_guard.start + room_beside(call, sub_or_zero(seen, resp_guard.claimed));
        if (need > room) {
            reply_limit_refuse(call, need - resp_guard.start);
            return false;
        }
        cap = min_u64(room, need + out->len / 2 + 64);
    } while (!call->in_script && !atomic_compare_exchange_weak(total, &seen, seen + cap - out->cap));
    if (!call->in_script) resp_guard.claimed += cap - out->cap;
    out->data = mem_realloc(out->data, cap > room / 3 ? room : cap);
    out->cap = cap;
    return true;
}

static size_t counted(size_t work) { return sub_or_zero(work, RESP_SHORT_BYTES); }

bool reply_limit_reserve(struct call *call, size_t *work, size_t bytes) {
    const struct session *s = call->session;
    size_t more = counted(*work + bytes) - counted(*work);
    if (s && more) {
        size_t most = (size_t)config_integer(s->host->config, OPTION_MAXMEMORY_CLIENTS);
        size_t total = atomic_fetch_add(&front_of(call)->quota.bytes, more) + more;
        bool must_run = s->imports || s->no_evict || (call->holding ? call->holding->writes : resp_guard.writes);
        if (most && total > most + QUOTA_OVERDRAFT_BYTES && !must_run) {
            atomic_fetch_sub(&front_of(call)->quota.bytes, more);
            atomic_fetch_add(&front_of(call)->quota.shortages, *work + bytes <= most);
            atomic_fetch_add(&front_of(call)->replies_refused, 1);
            return call_fail(call, "ERR the working memory of the command would exceed maxmemory-clients");
        }
    }
    *work += bytes;
    return true;
}

void reply_limit_release(const struct call *call, size_t work) {
    if (call->session && counted(work)) atomic_fetch_sub(&front_of(call)->quota.bytes, counted(work));
}

static void put_refusal(struct call *call) {
    struct session *s = call->session;
    if (call_fail_if(call, call->in_script, "ERR the reply would exceed script-memory-max")) return;
    bool is_exec = call->command->flags & COMMAND_EXECUTES;
    atomic_fetch_add(&front_of(call)->replies_refused, 1);
    s->closing |= is_exec || s->unsettled.writes; /* an error alone would suggest that nothing was done */
    resp_error(call->out, is_exec               ? "ERR the transaction was done, but its replies exceed maxmemory-clients"
                          : s->unsettled.writes ? "ERR the command was done, but its reply exceeds maxmemory-clients"
                                                : QUOTA_REFUSAL);
}

/* From now on the connection counts the buffer, by its capacity. */
void reply_limit_settle(struct call *call) {
    struct buf *out = call->out;
    if (resp_guard.is_refused) out->len = resp_guard.start;
    if (resp_guard.is_refused && !call->session->wait.parked) put_refusal(call);
    if (out->cap > out->len + QUOTA_OVERDRAFT_BYTES / 8 && (resp_guard.is_refused || out->len > 2 * resp_guard.start))
        out->data = mem_realloc(out->data, out->cap = out->len + 64);
    atomic_fetch_sub(&front_of(call)->quota.bytes, resp_guard.claimed);
    resp_guard = (struct resp_guard){0};
}
