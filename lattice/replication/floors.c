#include "lattice/replication/floors.h"

#include "lattice/replication/state.h"

#define SMALL_BITS (64 - DOT_COUNTER_BITS)
#define TABLES_MOST 8U   /* tables for each replica */
#define RECORD_BYTES 20U /* a floor's approximate memory, with its share of a page */

/* Most totals are small whole numbers. */
struct short_floor {
    uint64_t element;
    uint64_t n : DOT_COUNTER_BITS, total : SMALL_BITS;
};

struct floor {
    uint64_t element, n;
    __int128 total;
} __attribute__((packed, aligned(8)));

/* A table is dropped as a whole. It takes no new floors once its replica may confirm it, or it would never be confirmed. */
struct floors {
    struct floors *next;
    uint32_t replica;
    bool is_open;
    uint64_t late_bytes;   /* the table's share of `late_floor_bytes` */
    struct vclock dead_at; /* covers the resets of these floors */
    struct sorted small, others;
};

static struct floor widened(const struct short_floor *small) { return (struct floor){small->element, small->n, small->total * FIXED_ONE}; }

static struct floors *table_for(struct shard *shard, uint32_t replica, bool is_open) {
    struct floors *f, *newest = NULL;
    unsigned count = 0;
    for (f = replication_of(shard)->floors; f; f = f->next) {
        if (f->replica != replica) continue;
        if (is_open && f->is_open) return f;
        if (!count++) newest = f;
    }
    if (count >= TABLES_MOST) return newest;
    f = mem_take(&shard->aside, sizeof *f);
    *f = (struct floors){.next = replication_of(shard)->floors,
                         .replica = replica,
                         .is_open = is_open,
                         .small.width = sizeof(struct short_floor),
                         .others.width = sizeof(struct floor)};
    return replication_of(shard)->floors = f;
}

static struct floor find(const struct floors *f, uint64_t element) {
    const struct short_floor *small = sorted_get(&f->small, element);
    const struct floor *other = sorted_get(&f->others, element);
    return small ? widened(small) : other ? *other : (struct floor){0};
}

static bool is_later(struct floor one, uint64_t n, __int128 total) { return one.n > n || (one.n && one.n == n && one.total > total); }

static struct floor latest(const struct shard *shard, uint32_t replica, uint64_t element) {
    struct floor best = {0};
    for (const struct floors *f = replication_of(shard)->floors; f; f = f->next) {
        struct floor one = f->replica == replica ? find(f, element) : best;
        if (is_later(one, best.n, best.total)) best = one;
    }
    return best;
}

static bool is_new(const struct shard *shard, uint32_t replica, struct floor one) {
    struct floor old = latest(shard, replica, one.element);
    return is_later(one, old.n, old.total);
}

static void put(struct shard *shard, struct floors *f, struct floor one) {
    if (find(f, one.element).n) {
        struct sorted *from = sorted_get(&f->small, one.element) ? &f->small : &f->others;
        sorted_remove(from, sorted_find(from, one.element), &shard->aside);
    }
    struct short_floor small = {one.element, one.n & DOT_COUNTER_MAX, (uint64_t)(one.total / FIXED_ONE) & ((1U << SMALL_BITS) - 1)};
    if (widened(&small).total == one.total)
        sorted_add(&f->small, &small, &shard->aside);
    else
        sorted_add(&f->others, &one, &shard->aside);
}

/* The key is mixed first, since the field x of y must differ from the field y of x. */
static uint64_t element_hash_of(uint64_t key_hash, uint64_t field_hash) { return cell_bits(cell_bits(key_hash, KIND_KEY), field_hash); }
static uint64_t hash_of(const struct handle *handle) { return element_hash_of(handle->key_hash, handle->field_hash); }

void floors_keep(struct shard *shard, const struct handle *handle, const struct increment *dead, bool is_late) {
    struct floor one = {hash_of(handle), dead->floor_n, dead->floor};
    if (!is_new(shard, dead->replica, one)) return;
    struct floors *f = table_for(shard, dead->replica, true);
    put(shard, f, one);
    vclock_join(&f->dead_at, &shard->context.applied);
    if (!is_late) return;
    f->late_bytes += RECORD_BYTES;
    replication_of(shard)->late_floor_bytes += RECORD_BYTES;
}

bool floors_apply(const struct shard *shard, const struct handle *handle, struct increment *entry) {
    struct floor one = latest(shard, entry->replica, hash_of(handle));
    if (!is_later(one, entry->floor_n, entry->floor)) return false;
    entry->floor_n = one.n;
    entry->floor = one.total;
    return true;
}

bool floors_have(const struct shard *shard, uint32_t replica, uint64_t key_hash, uint64_t field_hash) {
    return latest(shard, replica, element_hash_of(key_hash, field_hash)).n;
}

void floors_forget(struct shard *shard, const struct vclock *among, const struct vclock *confirmed) {
    for (struct floors **link = &replication_of(shard)->floors; *link;) {
        struct floors *f = *link;
        bool is_reachable = !among || vclock_get(among, f->replica), is_due = !confirmed || vclock_covers(confirmed, &f->dead_at);
        if (is_reachable) f->is_open = false;
        if (is_due || !is_reachable) {
            replication_of(shard)->late_floor_bytes -= f->late_bytes;
            f->late_bytes = 0;
        }
        if (!is_due || !is_reachable) {
            link = &f->next;
            continue;
        }
        *link = f->next;
        shard->paths.resets_forgotten += f->small.count + f->others.count;
        vclock_fini(&f->dead_at);
        sorted_fini(&f->small, &shard->aside);
        sorted_fini(&f->others, &shard->aside);
        mem_give(&shard->aside, f, sizeof *f);
    }
}

uint64_t floors_bytes(const struct shard *shard) {
    uint64_t bytes = 0;
    for (const struct floors *f = replication_of(shard)->floors; f; f = f->next)
        bytes += f->small.count * f->small.width + f->others.count * f->others.width;
    return bytes;
}

/* ------------------------------------------------------------------ answers */

static void write_floor(struct wire_writer *w, struct floor one) {
    wire_u64(w, one.element);
    wire_u64(w, one.n);
    wire_fixed(w, one.total);
}

void floors_write(const struct shard *shard, struct wire_writer *w, const struct vclock *asker) {
    uint64_t count = 0;
    for (const struct floors *f = replication_of(shard)->floors; f; f = f->next) count++;
    wire_u64(w, count);
    for (const struct floors *f = replication_of(shard)->floors; f; f = f->next) {
        const struct short_floor *small;
        const struct floor *other;
        bool is_known = vclock_covers(asker, &f->dead_at);
        wire_dot(w, dot_make(f->replica, 0));
        wire_vclock(w, is_known ? &(struct vclock){0} : &f->dead_at);
        wire_u64(w, is_known ? 0 : f->small.count + f->others.count);
        if (is_known) continue;
        for (struct sorted_at at = {0}; (small = sorted_next(&f->small, &at)); at.at++) write_floor(w, widened(small));
        for (struct sorted_at at = {0}; (other = sorted_next(&f->others, &at)); at.at++) write_floor(w, *other);
    }
}

static struct floor read_floor(struct wire_reader *r) {
    struct floor one = {.element = wire_read_u64(r)};
    one.n = wire_read_u64(r);
    one.total = wire_read_fixed(r);
    if (one.n > DOT_COUNTER_MAX) r->bad = true;
    return one;
}

void floors_skip(struct wire_reader *r, struct vclock *replicas) {
    for (uint64_t tables = wire_read_u64(r); tables && !r->bad; tables--) {
        struct vclock dead_at = {0};
        uint32_t replica = dot_replica(wire_read_dot(r));
        if (!r->bad) vclock_raise(replicas, replica, 1);
        wire_read_vclock(r, &dead_at);
        vclock_fini(&dead_at);
        for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) read_floor(r);
    }
}

struct raised {
    struct element_name name;
    struct increment entry;
};

static void list_raised(struct shard *shard, struct handle *handle, void *list) {
    for (uint32_t i = 0; i < handle->element->increment_count; i++) {
        struct raised one = {{handle->key_hash, handle->field_hash}, handle->element->increments[i]};
        if (increment_live(&one.entry) && floors_apply(shard, handle, &one.entry)) buf_put(list, &one, sizeof one);
    }
}

static void apply_to_all(struct shard *shard) {
    struct buf list = {0};
    struct raised one;
    struct key *key;
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));)
        if (key_may_count(key)) key_each_live(shard, key, list_raised, &list);
    for (size_t at = 0; at < list.len; at += sizeof one) {
        memcpy(&one, list.data + at, sizeof one);
        fold_join_entry(shard, one.name, &one.entry);
    }
    buf_fini(&list);
}

/* True if any floor was new. Floors keep their vector, or lagging nodes could exchange them for ever. */
static bool merge_table(struct shard *shard, struct wire_reader *r, const struct vclock *theirs) {
    uint32_t replica = dot_replica(wire_read_dot(r));
    struct vclock dead_at = {0};
    struct floors *f = NULL;
    wire_read_vclock(r, &dead_at);
    vclock_meet(&dead_at, theirs);
    for (uint64_t count = wire_read_u64(r); count; count--) {
        struct floor one = read_floor(r);
        if (!is_new(shard, replica, one)) continue;
        if (!f) f = table_for(shard, replica, false);
        put(shard, f, one);
    }
    if (f) vclock_join(&f->dead_at, &dead_at);
    vclock_fini(&dead_at);
    return f;
}

void floors_merge(struct shard *shard, struct wire_reader r, const struct vclock *theirs) {
    bool any = false;
    for (uint64_t tables = wire_read_u64(&r); tables; tables--) any |= merge_table(shard, &r, theirs);
    if (any) apply_to_all(shard);
}
