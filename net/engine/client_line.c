/* A client as CLIENT LIST and ACL LOG show it. */
#include "net/clients/session.h"
#include "net/engine/permit.h"

static unsigned long long shown(const _Atomic uint64_t *number) { return atomic_load_explicit(number, memory_order_relaxed); }

static bool is_by_unix_socket(const struct session *s) {
    const char *port = strrchr(s->peer, ':');
    return port && strcmp(port, ":0") == 0;
}

/* The flags of CLIENT LIST: a letter for each, or N. */
static void put_flags(const struct session *s, bool in_multi, bool tracks, char out[12]) {
    size_t count = 0;
    if (atomic_load(&s->monitors)) out[count++] = 'O';
    if (pubsub_is_subscribed(s)) out[count++] = 'P';
    if (in_multi) out[count++] = 'x';
    if (wait_is_blocked(s)) out[count++] = 'b';
    if (tracks) out[count++] = 't';
    if (atomic_load(&s->no_evict)) out[count++] = 'e';
    if (atomic_load(&s->no_touch)) out[count++] = 'T';
    if (is_by_unix_socket(s)) out[count++] = 'U';
    if (!count) out[count++] = 'N';
    out[count] = 0;
}

void client_line(const struct session *s, int64_t now_us, struct buf *out) {
    const struct command *last = atomic_load_explicit(&s->last, memory_order_relaxed);
    int64_t active = atomic_load_explicit(&s->active_us, memory_order_relaxed),
            queued = atomic_load_explicit(&s->shown.queued, memory_order_relaxed);
    int64_t redirect = atomic_load_explicit(&s->shown.redirect, memory_order_relaxed);
    unsigned long long replies = shown(&s->shown.replies);
    char flags[12];
    put_flags(s, queued >= 0, redirect >= 0, flags);
    buf_printf(
        out,
        "id=%llu addr=%s laddr=%s fd=%d name=%.*s age=%lld idle=%lld flags=%s db=%u sub=%llu psub=%llu ssub=%llu multi=%lld watch=%llu ",
        (unsigned long long)s->id, s->peer, s->at, s->fd, (int)s->name.len, s->name.data ? (char *)s->name.data : "",
        (long long)((now_us - s->since_us) / 1000000), (long long)((now_us - active) / 1000000), flags,
        atomic_load_explicit(&s->database, memory_order_relaxed), shown(&s->shown.subscribed[SUBJECT_CHANNEL]),
        shown(&s->shown.subscribed[SUBJECT_PATTERN]), shown(&s->shown.subscribed[SUBJECT_SHARD_CHANNEL]), (long long)queued,
        shown(&s->shown.watching));
    /* Arguments stay in the buffer of requests, and replies are in one buffer, not in a list: argv-mem and oll are 0. */
    buf_printf(
        out,
        "qbuf=%llu qbuf-free=%llu argv-mem=0 multi-mem=%llu rbs=%llu rbp=%llu obl=%llu oll=0 omem=%llu tot-mem=%llu events=%s cmd=%s "
        "user=%.*s redir=%lld resp=%d",
        shown(&s->shown.requests), shown(&s->shown.requests_free), shown(&s->shown.queued_bytes), replies, replies, replies, replies,
        shown(&s->shown.memory), replies ? "rw" : "r", last ? last->name : "NULL", (int)s->login.account->name.len,
        (const char *)s->login.account->name.data, (long long)redirect, atomic_load_explicit(&s->resp3, memory_order_relaxed) ? 3 : 2);
    buf_put_str(out, " lib-name=");
    buf_put_bytes(out, buf_bytes(&s->lib_name));
    buf_put_str(out, " lib-ver=");
    buf_put_bytes(out, buf_bytes(&s->lib_version));
    buf_put_byte(out, '\n');
}
