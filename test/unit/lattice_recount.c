/* Other tests rely on shard_recount. Here a shard is damaged in one place at a time, and the recount must name the damage. */
#include "test/unit/lattice_nodes.h"

static const char *complaint(void) {
    const char *wrong = shard_recount(node[A], &(struct shard_facts){0});
    return wrong ? wrong : "none";
}

/* Gives a variable of A's shard a wrong value for one recount. */
#define FOUND(variable, wrong, text)                          \
    do {                                                      \
        __typeof__(variable) *at = &(variable), right = *at;  \
        assert_string_equal(complaint(), "none");             \
        *at = (__typeof__(variable))(wrong);                  \
        const char *said = complaint();                       \
        *at = right;                                          \
        assert_string_equal(said, text);                      \
    } while (0)

static uint8_t *byte_at(const void *at) { return (uint8_t *)(uintptr_t)at; }
static struct field *field_of(const char *key, enum key_type type, const char *name) { return key_field(node[A], stored(A, key), type, bytes_str(name)); }

static void wrong_sums_of_the_shard_are_found(void **state) {
    (void)state;
    struct shard *a = node[A];
    set_until(A, in_database(1, "k"), 5000);
    FOUND(a->cells[7], 1, "the sum of a cell");
    FOUND(a->live, 2, "the count of keys");
    FOUND(a->elements, 1, "the count of elements");
    FOUND(a->expiring, 0, "the count of keys with an expiry");
    FOUND(a->timed, 0, "the count of keys that expire");
    FOUND(a->account.bytes, 1, "the account's bytes");
    FOUND(a->account.pieces, 1, "the account's pieces");
    FOUND(replication_of(a)->log.count, 1, "the count of records");
    FOUND(a->bases->live, 0, "the count of keys in a database");
    FOUND(a->bases->timed, 0, "the count of keys that expire in a database");
    FOUND(a->bases->database, 2, "a key is in the table of another database");
    FOUND(a->bases->keys.count, 0, "a table is empty and still there");
}

static void a_wrong_context_is_found(void **state) {
    (void)state;
    struct context *c = &node[A]->context;
    set(A, "k", "v");
    FOUND(c->applied.at->counter, 0, "a dot is here that the context lacks");
    evict_all(A);
    FOUND(c->applied.at->counter, 0, "a ghost is here that the context lacks");
    incr(A, "n");
    FOUND(c->applied.at->counter, 1, "an increment is here that the context lacks");
    del(A, "k");
    FOUND(c->applied.at->counter, 2, "the log names what the context lacks");
    vclock_raise(&c->prefix, 2, 4);
    context_add(c, dot_make(2, 6));
    context_add(c, dot_make(2, 8));
    FOUND(c->extra[1].v, c->extra[0].v, "dots of the context are not in order");
    FOUND(c->extra[0].v, dot_make(2, 4).v, "the context lists a dot that its vectors cover");
    FOUND(c->extra[0].v, dot_make(1, 3).v, "the context lists a dot that its vectors cover");
}

static void damaged_keys_are_found(void **state) {
    (void)state;
    set_until(A, "k", 5000);
    FOUND(*byte_at(stored(A, "k")), FORM_PACKED | FORM_TIMED | FORM_WRITTEN | FORM_WRITE, "a packed key keeps a place for what is gone");
    FOUND(*byte_at(stored(A, "k")), FORM_PACKED, "what is gone is still in its table");
    for (int at = A; at <= B; at++) {
        set(at, "both", "1");
        set(at, "n", "1");
        incr(at, "n");
        hset(at, "h", "f", "v");
    }
    push(B, A);
    struct element *n = &stored(A, "n")->string;
    FOUND(n->siblings[1].dot.v, n->siblings[0].dot.v, "siblings are not in order");
    FOUND(n->increments[1].replica, 1, "increments are not in order");
    FOUND(stored(A, "both")->string.sibling_count, 0, "a key is empty and still there");
    FOUND(field_of("h", KEY_HASH, "f")->element.sibling_count, 0, "a field is empty and still there");
    FOUND(stored(A, "h")->parts->live, 2, "the count of live elements in a part");
    FOUND(stored(A, "h")->parts->next, &(struct part){.kind = KIND_NOTE}, "a part is empty and still there");
}

static void damaged_small_collections_are_found(void **state) {
    (void)state;
    put(A, "z", KEY_ZSET, "a", "1");
    put(A, "z", KEY_ZSET, "b", "2");
    FOUND(byte_at(packed_content(stored(A, "z")))[SMALL_COUNT_AT], 3, "the count of elements in a small collection");
    FOUND(*byte_at(small_value(field_of("z", KEY_ZSET, "a")).data), '3', "elements of a small collection are not in their order");
}

static void damaged_orders_are_found(void **state) {
    (void)state;
    struct view view;
    put(A, "z", KEY_ZSET, "a", "1");
    put(A, "z", KEY_ZSET, "b", "1");
    put(A, "z", KEY_ZSET, zeros(200), "2");
    struct field *b = field_of("z", KEY_ZSET, "b");
    struct part *part = stored(A, "z")->parts;
    FOUND(*field_element(b, &view)->siblings->data, '0', "elements are not in their order");
    FOUND(*byte_at(field_name(b).data), 'a', "elements are not in their order");
    ranked_replace(part->order, 1, &(struct field){0});
    assert_string_equal(complaint(), "what is dead is in an order");
    ranked_replace(part->order, 1, b);
    part_leave_order(node[A], part, b);
    assert_string_equal(complaint(), "the count of elements in an order");
    part_join_order(node[A], part, b);
}

static void damaged_runs_are_found(void **state) {
    (void)state;
    for (int i = 0; i < 40; i++) insert(A, "l", i, "item");
    shard_remove_item(node[A], named("l"), 0, now);
    struct run *run = ranked_end(stored(A, "l")->parts->order, false).item;
    FOUND(run->live, 40, "the weight of a run");
    FOUND(run->from, 0, "what is gone is still at the end of a run");
}

static void a_wrong_age_of_a_type_is_found(void **state) {
    (void)state;
    set(A, "k", "v");
    sadd(B, "k", "m");
    push(B, A);
    assert_int_equal(type_at(&cast, A, "k"), KEY_SET);
    FOUND(node[A]->type_ages->ages[0].age.clock, CLOCK(999), "something is newer than the newest of its type");
    FOUND(node[A]->type_ages->ages[0].age.clock, CLOCK(1001), "the newest of a type");
}

static void wrong_notes_about_ghosts_are_found(void **state) {
    (void)state;
    sadd(A, "k", "a");
    evict_all(A);
    sadd(B, "k", "b");
    push(B, A);
    FOUND(node[A]->ghosts.timed, 1, "the count of evicted expiries");
    FOUND(node[A]->ghosts.partial.count, 0, "a key has ghosts and does not look partial");
}

static void facts_are(struct shard_facts expected) {
    struct shard_facts facts = {0};
    assert_null(shard_recount(node[A], &facts));
#define X(name, help) assert_int_equal(facts.name, expected.name);
    SHARD_FACTS(X)
#undef X
    start_again();
}

static void the_facts_say_what_a_shard_holds(void **state) {
    (void)state;
    set(A, "evicted", "v");
    evict_all(A);
    set_until(A, "k", 5000);
    sadd(A, "s", "m");
    for (int i = 0; i < 40; i++) insert(A, "l", i, "item");
    facts_are((struct shard_facts){.ghosts = 1, .packed = 1, .small = 1, .loose = 1, .in_runs = 40});

    hset(A, "h", "f", "a");
    hset(B, "h", "f", "b");
    set(C, "h", "c");
    push(B, A);
    push(C, A);
    facts_are((struct shard_facts){.loose = 2, .concurrent = 1, .mixed_types = 1});

    set(B, "n", "1");
    incr(B, "n");
    push(B, C);
    del(C, "n");
    push(C, A);
    incr(A, "m");
    del(A, "m");
    facts_are((struct shard_facts){.packed = 2, .dead_increments = 2, .early_floors = 1, .early_dots = 1});

    key_write_expiry(node[A], named("one"), 5000, now);
    key_write_expiry(node[A], named("two"), 5000, now);
    key_write_expiry(node[B], named("two"), 6000, now);
    push(B, A);
    facts_are((struct shard_facts){.packed = 1, .loose = 1, .concurrent = 1, .leftovers = 2});
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(wrong_sums_of_the_shard_are_found),
        CASE(a_wrong_context_is_found),
        CASE(damaged_keys_are_found),
        CASE(damaged_small_collections_are_found),
        CASE(damaged_orders_are_found),
        CASE(damaged_runs_are_found),
        CASE(a_wrong_age_of_a_type_is_found),
        CASE(wrong_notes_about_ghosts_are_found),
        CASE(the_facts_say_what_a_shard_holds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
