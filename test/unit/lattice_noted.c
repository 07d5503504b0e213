/* A string with its note in one allocation (noted.h). The model is the loose form, which takes any note. */
#include "test/unit/lattice_nodes.h"

#include "lattice/storage/noted.h"
#include "test/unit/notes.h"

#define NAME "sixteen-bytes-00"

static void write_with(int at, const char *key, const char *value, uint32_t flags, unsigned tags, int64_t until_ms) {
    struct note note = {.flags = flags};
    for (unsigned i = 0; i < tags; i++) assert_true(note_add_tag(&note, shard_tag(node[at], bytes_str(nth((int)i)), now)));
    shard_set_until(node[at], named(key), bytes_str(value), until_ms, now);
    shard_write_note(node[at], named(key), &note, now);
}

static struct note note_at(int at, const char *key) {
    struct note note = NOTE_EMPTY;
    if (stored(at, key)) shard_read_note(node[at], stored(at, key), &note);
    return note;
}

static void flags_or_a_tag_take_at_most_16_bytes_here_and_on_a_peer(void **state) {
    (void)state;
    set(A, NAME, zeros(64));
    uint64_t plain = key_mem_bytes(stored(A, NAME), 0);
    for (unsigned tags = 0; tags < 2; tags++) {
        write_with(A, NAME, zeros(64), tags ? 0 : UINT32_MAX, tags, EXPIRY_NEVER);
        push(A, B);
        for (int at = A; at <= B; at++) {
            assert_in_range(key_mem_bytes(stored(at, NAME), 0), plain, plain + 16);
            assert_int_equal(note_at(at, NAME).flags, tags ? 0 : UINT32_MAX);
            assert_int_equal(note_at(at, NAME).tag_count, tags);
        }
    }
}

static void the_form_comes_back_after_a_change_of_the_expiry(void **state) {
    (void)state;
    write_with(A, "k", "v", 5, 1, now + 10);
    expire(A, "k", now + 20);
    assert_true(key_has_usual_note(stored(A, "k")));
    assert_int_equal(key_expiry(stored(A, "k")), now + 20);
    assert_int_equal(note_at(A, "k").flags, 5);
    set(A, "k", "w");
    assert_true(key_is_plain(stored(A, "k")));
}

static void other_notes_keep_the_loose_form(void **state) {
    (void)state;
    write_with(A, "tags", "v", 0, NOTED_TAGS_MAX + 1, EXPIRY_NEVER);
    assert_false(key_has_usual_note(stored(A, "tags")));
    assert_int_equal(note_at(A, "tags").tag_count, NOTED_TAGS_MAX + 1);
    write_with(A, "stale", "v", 5, 0, EXPIRY_NEVER);
    shard_write_note(node[A], named("stale"), &(struct note){.flags = 5, .stale = 7}, now);
    assert_int_equal(note_at(A, "stale").stale, 7);
    set(A, "theirs", "v");
    push(A, B);
    tag(B, "theirs", "t");
    assert_false(key_has_usual_note(stored(B, "theirs")));
    assert_int_equal(note_at(B, "theirs").tag_count, 1);
}

/* Any bytes may come from a peer. Those that the form takes must come out as they went in. */
static void a_changed_note_is_refused_or_kept_exactly(void **state) {
    (void)state;
    unsigned taken = 0;
    for (int round = 0; round < 2000; round++) {
        struct noted_field room, again;
        struct view view, string, shown;
        write_with(A, "k", "v", (uint32_t)rng_below(&rng, 2) + 1, (unsigned)rng_below(&rng, NOTED_TAGS_MAX + 1), EXPIRY_NEVER);
        const struct field *field = noted_show(node[A], stored(A, "k"), &room);
        struct sibling note = *packed_view(field, &view)->siblings;
        room.bytes[2 + rng_below(&rng, field_name(field).len)] ^= (uint8_t)(rng_below(&rng, 4) == 0);
        note.data[rng_below(&rng, note.len)] ^= (uint8_t)(rng_below(&rng, 2) << rng_below(&rng, 8));
        note.len -= (uint32_t)(rng_below(&rng, 8) == 0);
        note.dot.v += rng_below(&rng, 12) - 2;
        note.clock += rng_below(&rng, 8) == 0;
        const struct element *value = key_string_element(stored(A, "k"), &string);
        if (!noted_takes(node[A], value->siblings, field_name(field), &note)) continue;
        struct mem_account account = {0};
        void *noted = noted_add(packed_new(bytes_str("k"), value, NULL, &account), &note, &account);
        const struct sibling *out = packed_view(noted_show(node[A], noted, &again), &shown)->siblings;
        assert_true(bytes_equal(packed_name(again.bytes), field_name(field)));
        assert_true(bytes_equal(bytes_of(out->data, out->len), bytes_of(note.data, note.len)));
        assert_int_equal(out->dot.v, note.dot.v);
        assert_int_equal(out->clock, note.clock);
        packed_free(noted, &account);
        assert_int_equal(account.bytes, 0);
        taken++;
    }
    assert_in_range(taken, 200, 1800);
}

static void push_any(int from, int to) {
    if (applied(&cast, to, from) < applied(&cast, from, from)) push(from, to);
}

static void take_step(int at, const char *key) {
    switch (rng_below(&rng, 12)) {
    case 0:
        set(at, key, "plain");
        break;
    case 1:
        del(at, key);
        break;
    case 2:
        if (exists(at, key)) expire(at, key, rng_below(&rng, 3) ? now + 100000 : EXPIRY_NEVER);
        break;
    case 3:
        tag(at, key, "later");
        break;
    case 4:
        lease(at, key, now + 100000);
        break;
    case 5:
        incr(at, key);
        break;
    case 6:
        shard_edit(node[at], named(key), bytes_str("7"), now);
        break;
    default: {
        uint32_t flags = (uint32_t)rng_next(&rng) >> rng_below(&rng, 32);
        unsigned tags = (unsigned)rng_below(&rng, NOTED_TAGS_MAX + 2);
        write_with(at, key, "1", flags, tags, rng_below(&rng, 2) ? now + 100000 : EXPIRY_NEVER);
    }
    }
}

/* The sums of cells were made before, so the recount also shows that both forms hash alike. */
static bool reads_as_the_loose_form(int at, const char *key) {
    struct shard_facts facts;
    assert_null(shard_recount(node[at], &facts));
    if (!stored(at, key) || !key_has_usual_note(stored(at, key))) return false;
    struct note packed = note_at(at, key);
    struct key *loose = key_loosen(node[at], stored(at, key), named(key));
    struct note model = note_at(at, key);
    assert_int_equal(packed.flags, model.flags);
    assert_int_equal(packed.tag_count, model.tag_count);
    assert_memory_equal(packed.tags, model.tags, model.tag_count * sizeof *model.tags);
    assert_null(shard_recount(node[at], &facts));
    key_shape(node[at], loose, named(key).hash, true);
    assert_true(key_has_usual_note(stored(at, key)));
    return true;
}

static void concurrent_writes_read_and_hash_as_in_the_loose_form(void **state) {
    (void)state;
    unsigned compared = 0;
    for (int step = 0; step < 1200; step++) {
        int at = A + (int)rng_below(&rng, 2), other = A + B - at;
        char key[16];
        snprintf(key, sizeof key, "k%d", step / 12); /* an old key has increments */
        now += (int64_t)rng_below(&rng, 3);
        take_step(at, key);
        end_command(at);
        if (rng_below(&rng, 2)) push_any(at, other);
        compared += reads_as_the_loose_form(at, key);
        compared += reads_as_the_loose_form(other, key);
    }
    push_any(A, B);
    push_any(B, A);
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
    assert_true(compared > 200);
}

static void an_evicted_value_comes_back_with_its_note(void **state) {
    (void)state;
    write_with(A, "k", zeros(200), 5, 1, EXPIRY_NEVER);
    push(A, B);
    assert_int_equal(evict_all(B), 1);
    assert_false(exists(B, "k"));
    give_back(A, B, "k");
    assert_true(key_has_usual_note(stored(B, "k")));
    assert_int_equal(note_at(B, "k").flags, 5);
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(flags_or_a_tag_take_at_most_16_bytes_here_and_on_a_peer),
        CASE(the_form_comes_back_after_a_change_of_the_expiry),
        CASE(other_notes_keep_the_loose_form),
        CASE(a_changed_note_is_refused_or_kept_exactly),
        CASE(concurrent_writes_read_and_hash_as_in_the_loose_form),
        CASE(an_evicted_value_comes_back_with_its_note),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
