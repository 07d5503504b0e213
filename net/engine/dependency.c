/* One dependency, and its wire format. */
#include "core/minmax.h"
#include "net/engine/dependencies.h"
#include "net/node/node.h"

#define PROCESSES_MAX 1024U /* beyond this count, the indexes restart */

void dependency_fini(struct dependency *d) {
    mem_free(d->dots);
    d->dots = NULL;
    d->count = 0;
}

static struct named_dot *dot_of(const struct dependency *d, struct replica_id process) {
    for (uint32_t i = 0; i < d->count; i++)
        if (d->dots[i].process.node == process.node && d->dots[i].process.incarnation == process.incarnation) return &d->dots[i];
    return NULL;
}

uint64_t dependency_counter(const struct dependency *d, struct replica_id process) {
    const struct named_dot *dot = dot_of(d, process);
    return dot ? dot->counter : 0;
}

void dependency_raise(struct dependency *d, struct named_dot dot) {
    struct named_dot *old = dot_of(d, dot.process);
    if (old) {
        old->counter = max_u64(old->counter, dot.counter);
        return;
    }
    if (d->count == DEPENDENCY_DOTS_MAX) memmove(d->dots, d->dots + 1, --d->count * sizeof dot);
    d->dots = mem_realloc(d->dots, (d->count + 1) * sizeof dot);
    d->dots[d->count++] = dot;
}

uint32_t dependency_group(const char *name) { return *name ? (uint32_t)hash_content(bytes_str(name), 0) | 1U : 0; }
uint32_t dependency_source(struct replica_id process) { return (uint32_t)hash_content(bytes_of(&process, sizeof process), 0) | 1U; }

static void define(struct buf *processes, struct replica_id process) {
    buf_put(processes, &process, sizeof process);
    if (processes->len == PROCESSES_MAX * sizeof process) processes->len = 0;
}

static void pack_process(struct buf *out, struct buf *processes, struct replica_id process) {
    size_t at = 0;
    while (at < processes->len && memcmp(processes->data + at, &process, sizeof process) != 0) at += sizeof process;
    pack_number(out, at / sizeof process);
    if (at < processes->len) return;
    pack_number(out, process.node);
    pack_number(out, process.incarnation);
    define(processes, process);
}

static struct replica_id unpack_process(struct unpacker *u, struct buf *processes) {
    struct replica_id process;
    size_t at = unpack_at_most(u, processes->len / sizeof process) * sizeof process;
    if (at < processes->len) {
        memcpy(&process, processes->data + at, sizeof process);
        return process;
    }
    process.node = unpack_number(u);
    process.incarnation = unpack_number(u);
    define(processes, process);
    return process;
}

void dependency_pack(struct buf *out, struct buf *processes, const struct dependency *d) {
    const uint64_t numbers[] = {d->kind,     d->group,     d->shard,       d->id,   d->clock, d->digest, (uint64_t)d->until_ms,
                                d->is_fetch, d->is_expiry, d->has_sibling, d->count};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(out, numbers[i]);
    for (uint32_t i = 0; i < d->count; i++) {
        pack_process(out, processes, d->dots[i].process);
        pack_number(out, d->dots[i].counter);
    }
}

bool dependency_unpack(struct unpacker *u, struct buf *processes, struct dependency *out) {
    if (!unpack_more(u)) return false;
    *out = (struct dependency){.kind = (enum dependency_kind)unpack_at_most(u, DEPENDENCY_KINDS - 1)};
    out->group = (uint32_t)unpack_at_most(u, UINT32_MAX);
    out->shard = (uint32_t)unpack_at_most(u, NODE_SHARDS_MAX - 1);
    out->id = unpack_number(u);
    out->clock = unpack_number(u);
    out->digest = (uint32_t)unpack_at_most(u, UINT32_MAX);
    out->until_ms = (int64_t)unpack_at_most(u, INT64_MAX);
    out->is_fetch = unpack_at_most(u, 1);
    out->is_expiry = unpack_at_most(u, 1);
    out->has_sibling = unpack_at_most(u, 1);
    out->count = (uint32_t)unpack_at_most(u, min_u64(DEPENDENCY_DOTS_MAX, u->rest.len));
    if (out->count) out->dots = mem_alloc(out->count * sizeof *out->dots);
    for (uint32_t i = 0; i < out->count; i++) {
        out->dots[i].process = unpack_process(u, processes);
        out->dots[i].counter = unpack_at_most(u, DOT_COUNTER_MAX);
    }
    if (u->bad) dependency_fini(out);
    return !u->bad;
}
