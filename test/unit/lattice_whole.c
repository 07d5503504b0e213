/* A key is whole or absent: under eviction, after a write that took it for expired, and while two nodes overwrite it. */
#include "test/unit/lattice_lifetimes.h"

static void evict(int at) {
    assert_int_equal(evict_all_by(at, (struct eviction){.how = EVICT_KEYS}), 1);
    end_command(at);
}

static int size_at(int at) { return exists(at, "k") ? (int)key_field_count(stored(at, "k"), form->type) : 0; }

static void make_lasting_key(void) {
    for (int i = 0; i < form->size; i++) form->write(A, i);
    meet();
    now = 2000;
}

static const char *field_at(int at, const char *name) {
    static struct scratch scratch;
    struct handle handle;
    uint64_t hash = shard_field_hash(node[at], KIND_FIELD, bytes_str(name));
    if (!exists(at, "k") || !key_field(node[at], stored(at, "k"), KEY_HASH, bytes_str(name))) return "absent";
    assert_true(handle_find(node[at], stored(at, "k"), named("k").hash, hash, bytes_str(name), &handle));
    struct bytes value = type_table[KEY_HASH].read(handle.element, cast.replicas[at], &scratch);
    return text_of("%.*s", (int)value.len, value.data);
}

static void field_reads(const char *name, const char *text) {
    for (int at = A; at < ALL; at++) assert_string_equal(field_at(at, name), text);
}

/* ------------------------------------------------------------------- eviction */

static void races_with_eviction(bool prolongs) {
    write_more(B);
    if (prolongs) expire(B, "k", LATER_END);
    evict(A);
    carry(A, C);
    carry(B, C);
    carry(B, D);
    carry(A, D);
    if (form->write == append_to) {
        check(exists(C, "k") && exists(D, "k"), C, "a whole string is gone");
        return;
    }
    check(!exists(C, "k"), C, "a write after the eviction shows");
    check(!exists(D, "k"), D, "a write before the eviction shows");
    meet();
    is_gone_for_good();
}

static void a_write_goes_with_its_evicted_key(void) {
    make_lasting_key();
    races_with_eviction(false);
}

static void a_write_goes_with_its_evicted_session_although_it_prolongs_it(void) {
    make_key_on_all();
    races_with_eviction(true);
}

static void a_node_that_has_yet_to_evict_a_remainder_tells_those_who_pull(void) {
    if (form->write == append_to || !by_pull) return;
    make_lasting_key();
    write_more(B);
    evict(A);
    pull(B, A);
    carry(A, B);
    check(!exists(B, "k"), B, "a remainder shows");
}

static void a_key_that_is_made_anew_outlives_a_second_eviction_of_the_old_one(void) {
    make_lasting_key();
    evict(A);
    evict(C);
    carry(A, B);
    write_more(B);
    carry(B, D);
    carry(C, D);
    meet();
    has_size(1);
}

static void a_write_wins_over_del_while_other_keys_are_evicted(void) {
    sadd(A, "other", "x");
    evict(A);
    make_lasting_key();
    for (int at = A; at < ALL && by_cells_only; at++) shard_stable(node[at], shard_applied(node[at]));
    write_more(B);
    del(A, "k");
    meet();
    has_size(1);
}

static void a_session_that_is_removed_early_leaves_no_part(void) {
    if (form->type == KEY_STRING) return;
    make_key_on_all();
    write_more(B);
    expire(B, "k", LATER_END);
    now = END;
    assert_int_equal(remove_early(A, UINT64_MAX), 1);
    meet();
    is_gone_for_good();
}

static void a_write_to_a_collection_waits_for_the_rest(void) {
    struct buf message = {0};
    if (form->type == KEY_STRING || by_pull) return;
    make_key();
    carry(A, B);
    write_more(B);
    delta(&cast, B, C, &message);
    struct wire_reader r = opened(C, &message);
    assert_int_equal(shard_offer_delta(node[C], &r, now), STATUS_ERR_GAP);
    wire_close(&r);
    buf_fini(&message);
}

/* ------------------------------------------------- a write to an expired session */

static void begins_anew(int at) {
    now = now > END ? now + 100 : END + 100;
    write_more(at);
    check(size_at(at) == 1, at, "an expired write shows");
}

/* A and C are on one side of a partition. */
static bool is_prolonged_at_home(void) {
    make_key_on_all();
    expire(A, "k", LATER_END);
    carry(A, C);
    return form->type != KEY_STRING;
}

static void a_prolonged_session_survives_a_write_that_took_it_for_expired(void) {
    if (!is_prolonged_at_home()) return;
    begins_anew(B);
    carry(B, A);
    carry(B, C);
    check(size_at(A) == form->size + 1 && size_at(C) == size_at(A), A, "the session is not whole at once");
    meet();
    has_size(form->size + 1);
    if (form->write == count_field) field_reads(nth(0), "1");
    lives_until(LATER_END);
}

static void it_survives_if_two_nodes_write_and_hear_of_the_prolongation_first(void) {
    if (!is_prolonged_at_home()) return;
    form->write(B, 2000);
    write_more(A);
    begins_anew(B);
    begins_anew(D);
    expire(D, "k", LATER_END + 1);
    carry(A, B);
    carry(A, D);
    meet();
    has_size(form->size + 4);
    lives_until(LATER_END + 1);
}

static void it_keeps_the_writes_of_a_third_node_that_also_took_it_for_expired(void) {
    if (!is_prolonged_at_home()) return;
    write_more(D);
    begins_anew(B);
    carry(B, D);
    check(size_at(D) == 1 || form->write == count_field, D, "an expired value shows");
    meet();
    has_size(form->size + 2);
}

static void the_expiry_of_a_new_key_revives_nothing(void) {
    if (form->type == KEY_STRING || form->type == KEY_LIST) return;
    make_key_on_all();
    form->write(D, 2000);
    begins_anew(B);
    now += 10;
    write_more(B);
    expire(B, "k", LATER_END);
    begins_anew(D);
    meet();
    has_size(2);
}

static void it_survives_if_either_node_has_evicted_the_values(void) {
    for (int lacking = A; by_pull && lacking <= B; lacking++) {
        begin();
        if (!is_prolonged_at_home()) return;
        evict_all(lacking);
        begins_anew(B);
        carry(B, A);
        check(size_at(A) == form->size + 1 || has_ghosts(A, "k"), A, "the session is not whole");
        carry(A, B);
        check(size_at(B) == form->size + 1 || has_ghosts(B, "k"), B, "the session is not whole");
    }
}

static void a_session_that_really_expired_stays_ended(void) {
    if (form->type == KEY_STRING) return;
    make_key_on_all();
    expire(A, "k", END + 50);
    begins_anew(B);
    expire(B, "k", LATER_END);
    meet();
    has_size(1);
    lives_until(LATER_END);
}

static void an_expiry_that_was_shortened_is_no_prolongation(void) {
    if (!is_prolonged_at_home()) return;
    meet();
    expire(B, "k", END);
    begins_anew(B);
    meet();
    has_size(1);
}

static void no_logout_is_undone(void) {
    for (int who = A; who < ALL; who++) {
        begin();
        if (!is_prolonged_at_home()) return;
        begins_anew(B);
        carry(B, A);
        if (who == A) carry(B, C);
        del(who, "k");
        meet();
        for (int at = A; at < ALL; at++) check(size_at(at) == (who >= C), at, text_of("the logout on %d is undone", who));
    }
}

static void newer_values_removals_counts_and_ends_of_fields_stay(void) {
    if (form->write != add_field) return;
    hincr(A, "k", "visits");
    shard_set_field_until(node[A], named("k"), bytes_str("token"), bytes_str("t"), LATER_END / 2, now);
    is_prolonged_at_home();
    hset(A, "k", nth(0), "newer");
    hdel(C, "k", nth(1));
    hdel(B, "k", nth(2));
    hincr(A, "k", "visits");
    for (now = END; now < END + 3000; now += 1000) {
        hincr(B, "k", "visits");
        expire(B, "k", now + 900);
    }
    carry(B, A);
    carry(B, C);
    meet();
    field_reads(nth(0), "newer");
    field_reads(nth(1), "absent");
    field_reads(nth(2), "absent");
    field_reads("visits", "5");
    field_reads("token", "t");
    now = LATER_END / 2;
    field_reads("token", "absent");
}

static void a_key_that_begins_anew_all_the_time_keeps_few_copies(void) {
    if (!is_prolonged_at_home()) return;
    for (int i = 0; i < 50; i++) {
        begins_anew(B);
        expire(B, "k", now + 50);
    }
    check(node[B]->elements < 20, B, "copies pile up");
}

/* ----------------------------------------------------------------- overwrites */

static void an_overwritten_key_is_never_absent_on_a_third_node(void) {
    if (form != forms || by_pull) return;
    shard_set_until(node[A], named("k"), bytes_str("first"), END, now);
    meet();
    shard_set_until(node[A], named("k"), bytes_str("second"), END, now += 10);
    pull(A, B);
    shard_set_until(node[B], named("k"), bytes_str("third"), END, now += 10);
    push(B, A);
    push(A, C);
    assert_true(exists(C, "k"));
    has_text(&cast, C, "k", "second");
    push(B, D);
    meet();
    reads("third");
}

/* ------------------------------------------------------------------------ all */

static void run_by_cells_too(void **state) {
    void (*const *story)(void) = *state;
    by_cells_only = false;
    run(state);
    by_pull = by_cells_only = true;
    for (form = forms; form < forms + COUNT(forms); form++) {
        begin();
        (*story)();
    }
}

int main(void) {
    struct CMUnitTest tests[] = {
        STORY(a_write_goes_with_its_evicted_key),
        STORY(a_write_goes_with_its_evicted_session_although_it_prolongs_it),
        STORY(a_node_that_has_yet_to_evict_a_remainder_tells_those_who_pull),
        STORY(a_key_that_is_made_anew_outlives_a_second_eviction_of_the_old_one),
        STORY(a_write_wins_over_del_while_other_keys_are_evicted),
        STORY(a_session_that_is_removed_early_leaves_no_part),
        STORY(a_write_to_a_collection_waits_for_the_rest),
        STORY(a_prolonged_session_survives_a_write_that_took_it_for_expired),
        STORY(it_survives_if_two_nodes_write_and_hear_of_the_prolongation_first),
        STORY(it_keeps_the_writes_of_a_third_node_that_also_took_it_for_expired),
        STORY(the_expiry_of_a_new_key_revives_nothing),
        STORY(it_survives_if_either_node_has_evicted_the_values),
        STORY(a_session_that_really_expired_stays_ended),
        STORY(an_expiry_that_was_shortened_is_no_prolongation),
        STORY(no_logout_is_undone),
        STORY(newer_values_removals_counts_and_ends_of_fields_stay),
        STORY(a_key_that_begins_anew_all_the_time_keeps_few_copies),
        STORY(an_overwritten_key_is_never_absent_on_a_third_node),
    };
    story_level = LEVEL_FAR_LINKS;
    for (size_t i = 0; i < COUNT(tests); i++) tests[i].test_func = run_by_cells_too;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
