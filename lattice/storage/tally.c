#include "lattice/storage/tally.h"

#include "lattice/storage/state.h"

const struct writer *tally_writer(const struct tally *tally, uint32_t replica) {
    for (uint32_t i = 0; i < tally->writer_count; i++)
        if (tally->writers[i].replica == replica && tally->writers[i].writes) return &tally->writers[i];
    return NULL;
}

static struct writer *new_writer(struct tally *tally, struct mem_account *account) {
    for (uint32_t i = 0; i < tally->writer_count; i++)
        if (!tally->writers[i].writes) return &tally->writers[i];
    size_t bytes = tally->writer_count * sizeof *tally->writers;
    tally->writers = mem_retake(account, tally->writers, bytes, bytes + sizeof *tally->writers);
    return &tally->writers[tally->writer_count++];
}

static void add_write(struct tally *tally, uint32_t replica, uint64_t counter, struct mem_account *account) {
    struct writer *w = (struct writer *)(uintptr_t)tally_writer(tally, replica);
    if (!w) *(w = new_writer(tally, account)) = (struct writer){.replica = replica, .oldest = counter};
    w->writes++;
    if (counter < w->oldest) w->oldest = counter;
    if (counter > w->newest) w->newest = counter;
}

static void drop_write(struct tally *tally, uint32_t replica) { ((struct writer *)(uintptr_t)tally_writer(tally, replica))->writes--; }

static void add_element(struct tally *tally, const struct handle *handle, uint64_t hash, struct mem_account *account) {
    const struct element *e = handle->element;
    tally->cells[cell_index(handle->key_hash, handle->field_hash)] += hash;
    tally->counting += e->increment_count > 0;
    for (uint32_t i = 0; i < e->sibling_count; i++)
        add_write(tally, dot_replica(e->siblings[i].dot), dot_counter(e->siblings[i].dot), account);
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i])) add_write(tally, e->increments[i].replica, e->increments[i].n, account);
}

void tally_leave(struct tally *tally, const struct handle *handle, uint64_t hash) {
    const struct element *e = handle->element;
    tally->cells[cell_index(handle->key_hash, handle->field_hash)] -= hash;
    tally->counting -= e->increment_count > 0;
    for (uint32_t i = 0; i < e->sibling_count; i++) drop_write(tally, dot_replica(e->siblings[i].dot));
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i])) drop_write(tally, e->increments[i].replica);
}

struct counting {
    struct tally *tally;
    struct mem_account *account;
};

static bool count_ttl(struct shard *shard, struct handle *handle, void *arg) {
    const struct counting *c = arg;
    if (kind_of(handle->field_hash) != KIND_FIELD_TTL) return false;
    add_element(c->tally, handle, handle_hash(shard, handle), c->account);
    return true;
}

static struct tally *count_part(struct shard *shard, struct key *key, uint64_t key_hash, const struct part *part,
                                struct mem_account *account) {
    struct tally *tally = mem_take(account, sizeof *tally);
    struct part_walk walk = {.part = part};
    *tally = (struct tally){.key_hash = key_hash, .kind = part->kind};
    if (part->kind == KIND_FIELD_TTL) { /* part_next would miss the inline TTLs */
        key_each_from(shard, key, key_hash, &(struct element_name){key_hash, KIND_FIELD_TTL}, NULL, count_ttl,
                      &(struct counting){tally, account});
        return tally;
    }
    for (struct field *field; (field = part_next(&walk));) {
        struct handle handle;
        handle_field(shard, key, key_hash, part->kind, field, &handle);
        add_element(tally, &handle, handle_hash(shard, &handle), account);
    }
    return tally;
}

static void tally_free(struct tally *tally, struct mem_account *account) {
    mem_give(account, tally->writers, tally->writer_count * sizeof *tally->writers);
    mem_give(account, tally, sizeof *tally);
}

static void tally_begin(struct shard *shard, struct key *key, uint64_t key_hash, struct part *part) {
    struct tally *tally = part->tally = count_part(shard, key, key_hash, part, &shard->aside);
    tally->from = &shard->tallies;
    tally->next = shard->tallies;
    if (tally->next) tally->next->from = &tally->next;
    shard->tallies = tally;
}

void tally_end(struct shard *shard, struct part *part) {
    struct tally *tally = part->tally;
    if (!tally) return;
    *tally->from = tally->next;
    if (tally->next) tally->next->from = tally->from;
    tally_free(tally, &shard->aside);
    part->tally = NULL;
}

/* Each new element of a large collection frees two removed ones. So those that wait for shard_sweep cannot pile up. */
void tally_join(struct shard *shard, struct part *part, const struct handle *handle, uint64_t hash) {
    if (!part->tally) {
        tally_begin(shard, handle->key, handle->key_hash, part);
    } else if (part_count(part) < shard_tallied(shard) / 2) {
        tally_end(shard, part);
    } else {
        add_element(part->tally, handle, hash, &shard->aside);
        if (shard->lazy_free.first && !handle->was_live) shard_sweep(shard, 2);
    }
}

bool tally_is_right(struct shard *shard, struct key *key, const struct part *part) {
    struct mem_account account = {0};
    const struct tally *kept = part->tally;
    struct tally *fresh = count_part(shard, key, key_hash(shard, key), part, &account);
    bool right = kept->key_hash == fresh->key_hash && kept->counting == fresh->counting &&
                 memcmp(kept->cells, fresh->cells, sizeof kept->cells) == 0;
    uint64_t writes = 0;
    for (uint32_t i = 0; i < kept->writer_count; i++) writes += kept->writers[i].writes;
    for (uint32_t i = 0; i < fresh->writer_count; i++) {
        const struct writer *is = &fresh->writers[i], *said = tally_writer(kept, is->replica);
        right = right && said && said->writes == is->writes && said->oldest <= is->oldest && said->newest >= is->newest;
        writes -= is->writes;
    }
    tally_free(fresh, &account);
    return right && !writes;
}

const struct table *tallied_fields(const struct shard *shard, uint64_t key_hash, enum kind kind) {
    const struct key *key = kind_has_field(kind) ? shard_key_by_hash(shard, key_hash) : NULL;
    return key && tally_next(key, NULL) ? key_fields(key, kind) : NULL;
}

const struct tally *tally_next(const struct key *key, const struct tally *after) {
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next)
        if (part->tally && (!after || part->kind > after->kind)) return part->tally;
    return NULL;
}

/* ------------------------------------------------------------ a slice of elements */

/* Names are copied, since each change may move the other elements. */
struct chosen {
    struct buf names;
    size_t seen;
};

static void note_name(void *field, void *arg) {
    struct chosen *c = arg;
    c->seen += packed_is_host(field) ? 2 : 1; /* a host's TTLs are visited, too */
    if (!field_live(field)) return;
    struct bytes name = field_name(field);
    buf_put(&c->names, &name.len, sizeof name.len);
    buf_put_bytes(&c->names, name);
}

static uint32_t mirrored(uint32_t number, unsigned bits) {
    uint32_t out = 0;
    for (; bits--; number >>= 1) out = out << 1 | (number & 1);
    return out;
}

#define BLOCK_BITS 3U /* a block has about 8 elements */

/* Takes blocks from all over the table. If they went in order, the rest would pile up whenever the table shrinks (core/table.h). */
static void choose_scattered(const struct table *table, uint32_t *cursor, size_t most, struct chosen *c) {
    unsigned bits = 0;
    while (bits < TABLE_TAG_BITS && table->count >> BLOCK_BITS >> bits > 1) bits++;
    for (uint32_t blocks = 0; blocks < UINT32_C(1) << bits && c->seen < most; blocks++) {
        uint32_t tag = mirrored((*cursor)++, bits) << (TABLE_TAG_BITS - bits), end = tag + (TABLE_TAGS >> bits);
        while (tag < end) tag = table_scan(table, tag, 1, note_name, c);
    }
}

/* Lists and streams are taken from their end, so the state of a stream is removed last. */
static void choose_some(const struct part *part, size_t most, struct chosen *c) {
    if (!kind_has_runs(part->kind)) {
        choose_scattered(&part->elements, part->tally ? &part->tally->cursor : &(uint32_t){0}, part->tally ? most : SIZE_MAX, c);
        return;
    }
    struct order_walk walk = order_walk(part->order, part->order->count);
    for (struct field *field; most-- && (field = order_prev(&walk));) note_name(field, c);
}

/* Fields are removed before their TTLs, even if only the TTLs' part is still large. Otherwise fields would stay without an expiry. */
static const struct part *first_of_large(const struct key *key) {
    const struct part *first = NULL;
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next) {
        if (!first && part_live(part)) first = part;
        if (part->tally && part->live) return first ? first : part;
    }
    return NULL;
}

struct slice {
    struct shard *shard;
    uint64_t key_hash;
    void (*visit)(struct shard *, struct handle *, void *);
    void *arg;
};

/* True if the visit has removed a field from a hash with field TTLs. */
static bool visit_named(const struct slice *s, enum kind kind, struct bytes name) {
    struct key *key = shard_key_by_hash(s->shard, s->key_hash);
    struct handle handle;
    if (!key || !handle_find(s->shard, key, s->key_hash, shard_field_hash(s->shard, kind, name), name, &handle)) return false;
    bool was_live = key_live(key);
    handle.field_name = name;
    s->visit(s->shard, &handle, s->arg);
    bool may_leave_ttls = kind == KIND_FIELD && !element_live(handle.element) && key_ttl_index(handle.key);
    handle_settle(s->shard, &handle, was_live);
    return may_leave_ttls;
}

/* Field TTLs without their fields are separate, so the key would grow if they stayed until the end. */
static void visit_ttls(const struct slice *s, struct bytes field) {
    struct buf name = {0};
    for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS; sort++) {
        field_ttl_name(&name, field, sort);
        visit_named(s, KIND_FIELD_TTL, buf_bytes(&name));
    }
    buf_fini(&name);
}

bool key_each_some(struct shard *shard, struct key *key, uint64_t key_hash, size_t most,
                   void (*visit)(struct shard *, struct handle *, void *), void *arg) {
    const struct part *part = first_of_large(key);
    if (!part) return false;
    const struct slice slice = {shard, key_hash, visit, arg};
    struct chosen chosen = {0};
    enum kind kind = part->kind;
    choose_some(part, most, &chosen);
    struct buf names = chosen.names;
    for (size_t at = 0, len; at < names.len; at += sizeof len + len) {
        memcpy(&len, names.data + at, sizeof len);
        struct bytes name = bytes_of(names.data + at + sizeof len, len);
        if (visit_named(&slice, kind, name)) visit_ttls(&slice, name);
    }
    buf_fini(&names);
    return true;
}
