#include "test/fuzz/recount.h"

#include "lattice/cache/state.h"
#include "lattice/storage/ghosts.h"
#include "lattice/values/varint.h"
#include "test/fuzz/fuzz.h"

struct count {
    uint64_t cells[SHARD_CELLS];
    uint64_t elements, live, expiring;
    struct mem_account account;
};

static void add_piece(struct count *c, size_t bytes) {
    c->account.bytes += bytes;
    c->account.pieces++;
}

static void count_element_memory(struct count *c, const struct element *e) {
    if (e->sibling_count) add_piece(c, e->sibling_count * sizeof *e->siblings);
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        CHECK((e->siblings[i].data != NULL) == (e->siblings[i].len > 0));
        CHECK(i == 0 || e->siblings[i - 1].dot.v < e->siblings[i].dot.v);
        if (e->siblings[i].len) add_piece(c, sibling_size(&e->siblings[i]));
    }
    if (e->increment_count) add_piece(c, e->increment_count * sizeof *e->increments);
    for (uint32_t i = 1; i < e->increment_count; i++) CHECK(e->increments[i - 1].replica < e->increments[i].replica);
}

static bool fits_one_piece(const struct element *e) {
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (!e->increments[i].floor_n && e->increments[i].floor) return false;
    if (e->sibling_count && e->siblings->clock & MARK_PATCHABLE) return false;
    return e->sibling_count < 2 && e->increment_count <= PACKED_COUNTS_MAX;
}

static size_t dot_bytes(struct dot dot) { return varint_len(dot_replica(dot)) + varint_len(dot_counter(dot)) + 8; }

static size_t expiry_bytes(const struct sibling *s) {
    uint64_t lead = ((uint64_t)expiry_time(s->data) - clock_of(s->clock) / 65536) % (UINT64_C(1) << 48);
    return EXPIRY_BYTES + 1 + (dot_replica(s->dot) < 8 ? 0 : varint_len(dot_replica(s->dot))) + varint_len(dot_counter(s->dot)) + varint_len(lead) + varint_len(s->clock % 65536 * 4 + (s->clock >> 62));
}

static size_t number_bytes(__int128 number) {
    size_t bytes = 8;
    while (bytes < 16 && (number < -((__int128)1 << (8 * bytes - 1)) || number >= (__int128)1 << (8 * bytes - 1))) bytes++;
    return 1 + bytes;
}

static size_t count_bytes(const struct increment *i) {
    return dot_bytes(dot_make(i->replica, i->n)) + varint_len(i->gen) + number_bytes(i->total) + varint_len(i->floor_n) +
           (i->floor_n ? number_bytes(i->floor) : 0);
}

/* By the layout in noted.h. A note that was removed takes no place. */
static size_t note_bytes(const uint8_t *head) {
    const uint8_t *at = head + 1;
    CHECK(!(*head & 128));
    if (*head & 64) varint_take(&at);
    for (unsigned tags = *head / 8 % 8; tags; tags--) {
        at += 8;
        varint_take(&at);
    }
    return (size_t)(at - head);
}

/* Counts a packed key by the layout in packed.h. Removed elements take no place, but counts that were reset keep their old floors. */
static void count_packed(struct count *c, const void *packed, struct bytes name) {
    struct view view;
    size_t trailer = packed_trailer(packed).len;
    unsigned form = form_of(packed) - (trailer ? FORM_HOST : 0);
    size_t bytes = 1 + varint_len(name.len) + name.len, counts = 0;
    CHECK(form & FORM_PACKED && (packed_is_noted(packed) || !(form & FORM_HOLES)));
    CHECK(!(form & FORM_TIMED) == !(form & FORM_EXPIRY) && !(form & FORM_WRITTEN) == !(form & FORM_WRITE));
    const struct element *e = trailer ? &(struct element){0} : packed_view_expiry(packed, &view);
    c->expiring += e->sibling_count;
    if (e->sibling_count) bytes += expiry_bytes(e->siblings);
    e = packed_view(packed, &view);
    CHECK(!(form & FORM_COUNTED) == !e->increment_count && !(form & FORM_WRITE) == !e->sibling_count);
    CHECK(!(form & FORM_COUNT) == !element_has_increments(e));
    if (e->sibling_count) bytes += varint_len(e->siblings->len) + dot_bytes(e->siblings->dot) + (e->siblings->len < 1024 ? 0 : 8) + e->siblings->len;
    for (uint32_t i = 0; i < e->increment_count; i++) counts += count_bytes(&e->increments[i]);
    if (counts) bytes += varint_len(counts) + counts;
    if (packed_is_noted(packed)) bytes += note_bytes((const uint8_t *)packed + bytes);
    if (trailer) bytes += 1 + trailer;
    bool reset = form & FORM_COUNTED && !(form & FORM_COUNT);
    CHECK(reset || packed_size(packed) == bytes);
    add_piece(c, packed_size(packed));
}

static void count_element(struct shard *shard, struct handle *handle, void *arg) {
    struct count *c = arg;
    c->cells[cell_index(handle->key_hash, handle->field_hash)] += handle_hash(shard, handle);
    c->elements += element_live(handle->element);
}

/* Checks that slots are in the order of their tags, that none is before its home, and that no gap is between a slot and its home. */
static void check_table(const struct table *t, struct count *c) {
    uint64_t count = 0;
    if (!t->slots) {
        CHECK(!t->count);
        return;
    }
    add_piece(c, table_end(t) * sizeof *t->slots);
    if (t->notes) add_piece(c, table_end(t) * sizeof *t->notes);
    for (size_t at = 0; at < table_end(t); at++) {
        if (!t->slots[at]) continue;
        uint32_t tag = table_slot_tag(t->slots[at]);
        count++;
        CHECK(table_home(t, tag) <= at);
        for (size_t i = table_home(t, tag); i < at; i++) CHECK(t->slots[i] && table_slot_tag(t->slots[i]) <= tag);
    }
    CHECK(count == t->count);
}

static uint32_t count_fields(struct count *c, const struct table *t, enum kind kind) {
    uint32_t live = 0;
    size_t at = 0;
    struct field *field;
    check_table(t, c);
    while ((field = table_next(t, &at))) {
        if (form_of(field) != FORM_LOOSE) {
            count_packed(c, field, field_name(field));
            live += packed_live(field);
            continue;
        }
        const struct element *e = &field->element;
        CHECK(kind_of(field->hash) == kind);
        CHECK(e->sibling_count || e->increment_count);
        CHECK(!fits_one_piece(e));
        add_piece(c, sizeof *field + field->name_len);
        count_element_memory(c, e);
        live += element_live(e);
    }
    return live;
}

/* Counts a small key by the layout in small.h. If the write that made its base was removed, the size tells which it was. */
static void count_small(struct shard *shard, struct count *c, const struct key *key) {
    struct bytes name = key_name(key);
    struct view view;
    struct small_walk walk = small_walk(key);
    enum kind kind = small_kind(key);
    const uint8_t *first = walk.at;
    uint32_t count = 0;
    size_t before = 1 + varint_len(name.len) + name.len + 3 + varint_len(kind);
    CHECK(!small_has_slack(key) && small_has_elements(key) && key_live(key) == (small_count(key) > 0));
    const struct element *expiry = packed_view_expiry(key, &view);
    if (expiry->sibling_count) before += expiry_bytes(expiry->siblings);
    CHECK((size_t)(first - (const uint8_t *)key) == before);
    for (struct field *field; (field = small_next_stored(&walk)); count += small_live(field)) {
        struct bytes of = field_name(field);
        CHECK(small_may_have_hash(field, shard_field_hash(shard, kind, of)));
        CHECK(small_find_stored(key, of) == field);
        CHECK(of.len <= SMALL_NAME_MAX && of.len + small_value(field).len <= SMALL_ELEMENT_MAX);
    }
    CHECK(count == small_count(key) && count <= small_count_max(kind));
    CHECK((size_t)(walk.end - first) <= small_bytes_max(kind));
    size_t base = small_size(key) - (size_t)(walk.end - (const uint8_t *)key);
    if (small_has_ttl_index(key)) {
        base -= sizeof(void *);
        add_piece(c, sizeof(struct ttl_index));
    }
    if (!*walk.end) base -= 1 + POSITION_PREFIX_BYTES;
    CHECK(base >= 1 + 1 + 8 && base <= 3 + 7 + 8);
    c->expiring += expiry->sibling_count;
    add_piece(c, small_size(key));
}

static void count_run(struct count *c, struct ranked_run at) {
    const struct run *run = at.item;
    CHECK(run->live == at.weight && run->live <= run->count - run->from);
    CHECK(run->bytes <= RUN_BYTES_MAX);
    add_piece(c, run->bytes);
}

/* Counts the elements in runs. */
static uint32_t count_in_runs(const struct part *part) {
    uint32_t count = 0;
    struct part_walk walk = {.part = part};
    for (struct field *field; (field = part_next(&walk));) count += is_in_run(field);
    return count;
}

/* Checks that the order has each live element once, and the lowest first. */
static void count_order(struct count *c, const struct shard *shard, const struct part *part) {
    const struct order_key by = order_key(shard, part->kind);
    struct order_walk walk = order_walk(part->order, 0);
    const struct field *before = NULL;
    double last = 0;
    uint32_t count = 0;
    for (const struct field *field; (field = order_next(&walk)); before = field, count++) {
        struct view view;
        double now = order_number(&by, field_element(field, &view));
        CHECK(field_live(field));
        CHECK(part_rank(shard, part, field) == count);
        if (before) CHECK(last < now || (last == now && bytes_compare(field_name(before), field_name(field)) < 0));
        last = now;
        if (is_in_run(field) && walk.at.start == count) count_run(c, walk.at);
    }
    CHECK(count == part->live);
    c->account.bytes += ranked_bytes(part->order, &c->account.pieces);
}

static bool has_hint(const struct shard *shard, uint64_t key_hash) {
    if (held_find(shard, key_hash)) return true; /* it waits for the members, not for a time */
    if (!due_covers(&cache_of(shard)->due, key_expiry(shard_key_by_hash(shard, key_hash)))) return true;
    for (size_t i = 0; i < cache_of(shard)->due.count; i++)
        if (cache_of(shard)->due.items[i].key_hash == key_hash) return true;
    return false;
}

static void count_loose(struct count *c, const struct shard *shard, const struct key *key) {
    bool has_more = key->expiry.sibling_count > 1 || key->parts || key->verdict;
    CHECK(has_more || !fits_one_piece(&key->string));
    CHECK(!key->expiry.increment_count);
    add_piece(c, sizeof *key + key->name_len);
    count_element_memory(c, &key->string);
    count_element_memory(c, &key->expiry);
    for (const struct part *part = key->parts; part; part = part->next) {
        CHECK(!part_is_empty(part));
        uint64_t inline_terms = part->kind == KIND_FIELD_TTL ? pairs_count(&part_ttl_index(part)->index) : 0;
        CHECK(count_fields(c, &part->elements, part->kind) + count_in_runs(part) + inline_terms == part->live);
        add_piece(c, part_size(part->kind));
        if (kind_has_order(part->kind)) count_order(c, shard, part);
    }
    c->expiring += key->expiry.sibling_count > 0;
}

void recount_shard(struct shard *shard) {
    struct count c = {0};
    struct key *key;
    check_table(&shard->keys, &c);
    for (const struct base *base = shard->bases; base; base = base->next) check_table(&base->keys, &c);
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));) {
        uint64_t hash = key_hash(shard, key);
        CHECK(shard_ref(shard, key_name(key)).hash == hash);
        CHECK(shard_key_by_hash(shard, hash) == key);
        uint64_t expiring = c.expiring;
        c.live += key_live(key);
        if (is_small(key))
            count_small(shard, &c, key);
        else if (form_of(key) == FORM_LOOSE)
            count_loose(&c, shard, key);
        else
            count_packed(&c, key, key_name(key));
        bool is_left_over = !key_live(key) && c.expiring > expiring;
        if (key_expiry(key) != EXPIRY_NEVER || is_left_over) CHECK(has_hint(shard, hash));
        key_each(shard, key, count_element, &c);
    }
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_all(); ghosts_next(shard, &w, &ghost);) c.cells[cell_index(ghost.key_hash, ghost.field_hash)] += ghost.hash;
    CHECK(memcmp(c.cells, shard_cells(shard), sizeof c.cells) == 0);
    CHECK(c.live == shard->live);
    CHECK(c.elements == shard->elements);
    CHECK(c.expiring == shard->expiring);
    CHECK(c.account.bytes == shard->account.bytes);
    CHECK(c.account.pieces == shard->account.pieces);
}

void recount_node(struct node *node) {
    for (uint32_t i = 0; i < node->shard_count; i++) {
        shard_lock(node->shards[i]);
        recount_shard(node->shards[i]);
        shard_unlock(node->shards[i]);
    }
}

/* ---------------------------------------------------------------- printing */

static int by_text(const void *a, const void *b) { return bytes_compare(buf_bytes(a), buf_bytes(b)); }

/* Appends the lines in order, and frees them. */
static void put_sorted(struct buf *lines, size_t count, struct buf *out) {
    if (count) qsort(lines, count, sizeof *lines, by_text);
    for (size_t i = 0; i < count; i++) {
        buf_put_bytes(out, buf_bytes(&lines[i]));
        buf_fini(&lines[i]);
    }
    mem_free(lines);
}

static void print_fields(struct shard *shard, const struct key *key, enum key_type type, struct buf *out) {
    uint64_t count = key_field_count(key, type);
    struct buf *lines = mem_zero(count, sizeof *lines);
    struct field *field;
    size_t at = 0, n = 0;
    while ((field = key_field_next(key, type, &at))) {
        struct scratch scratch;
        CHECK(n < count);
        buf_put_bytes(&lines[n], field_name(field));
        buf_put_str(&lines[n], " = ");
        buf_put_bytes(&lines[n], field_text(shard, type, field, &scratch));
        buf_put_byte(&lines[n++], '\n');
    }
    CHECK(n == count);
    put_sorted(lines, n, out);
}

static void print_key(struct shard *shard, const struct key *key, struct buf *out) {
    struct scratch scratch;
    enum key_type type = key_type(shard, key);
    buf_put_bytes(out, key_name(key));
    buf_printf(out, " of type %d until %lld\n", (int)type, (long long)key_expiry(key));
    if (type == KEY_STRING)
        buf_put_bytes(out, key_string(shard, key, &scratch));
    else
        print_fields(shard, key, type, out);
    buf_put_byte(out, '\n');
}

void recount_print(struct shard *shard, int64_t now_ms, struct buf *out) {
    struct buf *lines = mem_zero(shard_key_total(shard), sizeof *lines);
    struct key *key;
    size_t n = 0;
    for (struct keys_at at = {0}; (key = shard_key_next(shard, &at, now_ms));) print_key(shard, key, &lines[n++]);
    put_sorted(lines, n, out);
}
