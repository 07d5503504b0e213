/* A key is whole or absent: under eviction, after a write that took it for expired, and while two nodes overwrite it. */
#include "lattice/expiry/revival.h"
#include "lattice/ssd/spill.h"
#include "test/unit/lattice_lifetimes.h"

static void evict(int at) {
    assert_int_equal(evict_all_by(at, (struct eviction){.how = EVICT_KEYS}), 1);
    end_command(at);
}

/* Of a counter, its value. */
static int size_at(int at) {
    static struct scratch scratch;
    if (!exists(at, "k")) return 0;
    if (form->type != KEY_STRING) return (int)key_field_count(stored(at, "k"), form->type);
    __int128 value = 0;
    assert_int_equal(fixed_parse(key_string(node[at], stored(at, "k"), &scratch), &value), STATUS_OK);
    return (int)(value / FIXED_ONE);
}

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

static void a_write_goes_with_its_evicted_session_although_it_follows_a_persist(void) {
    make_key_on_all();
    expire(B, "k", EXPIRY_NEVER);
    races_with_eviction(false);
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

static void a_write_goes_with_a_key_that_is_evicted_while_its_node_pulls_by_cells(void) {
    if (form->write == append_to || !by_pull) return;
    make_lasting_key();
    write_more(B);
    while (replication_of(node[B])->log.count) shard_log_drop(node[B]);
    assert_true(ask_while(B, A, true, evict));
    if (shard_has_void(node[A])) shard_remove_void(node[A], now, true);
    end_command(A);
    check(!exists(A, "k"), A, "a remainder shows");
    meet();
    is_gone_for_good();
}

static void the_eviction_of_a_remainder_does_not_overtake_that_of_its_key(void) {
    if (form->write == append_to) return;
    make_lasting_key();
    write_more(B);
    carry(B, C);
    evict(A);
    carry(A, B);
    check(!exists(B, "k"), B, "a remainder shows");
    int size = size_at(C);
    offer(B, C);
    check(size_at(C) == size, C, "the key lacks its last write");
    meet();
    is_gone_for_good();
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
    return form->write != append_to;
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

static void it_survives_if_the_node_with_the_prolongation_is_gone_meanwhile(void) {
    if (!is_prolonged_at_home()) return;
    shard_spare_expired(node[B], END - 1);
    now = END;
    for (int round = 0; round < 3; round++, now += 10) {
        look(B);
        confirm(B);
        look(B);
        if (!round) begins_anew(B);
    }
    meet();
    has_size(form->size + 1);
    shard_spare_expired(node[B], 0);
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
    check(size_at(D) == 1 || form->write == count_field || form->write == count_up, D, "an expired value shows");
    meet();
    has_size(form->size + 2);
}

static void the_expiry_of_a_new_key_revives_nothing(void) {
    if (form->write == append_to || form->type == KEY_LIST) return;
    make_key_on_all();
    form->write(D, 2000);
    begins_anew(B);
    now += 10;
    write_more(B);
    expire(B, "k", LATER_END);
    begins_anew(D);
    meet();
    has_size(form->write == count_up ? 3 : 2);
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

static void a_third_node_keeps_its_writes_if_the_revived_key_is_evicted(void) {
    if (form->write != add_field) return;
    is_prolonged_at_home();
    hset(D, "k", "third", "v");
    begins_anew(B);
    carry(B, D);
    carry(B, A);
    carry(A, B);
    evict_all(A);
    carry(D, A);
    carry(A, B);
    assert_string_equal(field_at(B, "third"), "v");
}

static struct {
    struct buf message;
    struct spill_record record;
    bool is_wanted;
} ssd;

static bool ssd_put(void *self, const struct spill_record *record, uint64_t *place) {
    buf_put_bytes(&ssd.message, record->message);
    ssd.record = *record;
    ssd.record.message = buf_bytes(&ssd.message);
    *place = 1;
    return (void)self, true;
}

static void ssd_release(void *self, uint64_t place) { (void)self, (void)place; }

static bool ssd_want(void *self, uint32_t shard, struct spilled_key key, bool is_for_client) {
    (void)self, (void)shard, (void)key, (void)is_for_client;
    return ssd.is_wanted = true;
}

static void ssd_answers(void) {
    if (ssd.is_wanted) shard_unspill(node[A], (struct spilled_key){named("k").hash, 1}, &ssd.record);
    shard_remove_void(node[A], now, true);
    ssd.is_wanted = false;
    buf_fini(&ssd.message);
    meet();
}

/* A has prolonged the key and spilled it. B has evicted it, and begins it anew. */
static bool waits_for_the_ssd(void) {
    static const struct spill_port port = {ssd_put, ssd_release, ssd_want, .key_bytes_max = UINT64_MAX};
    if (form->type == KEY_STRING || form->write == count_field) return false;
    shard_spill_to(node[A], &port);
    make_key_on_all();
    expire(A, "k", LATER_END);
    feed_skip(node[A], FEED_PEERS);
    evict_all_by(A, (struct eviction){.how = EVICT_SPILL, .all_sizes = true, .news = &(struct spill_news){0}});
    evict_all(B);
    begins_anew(B);
    carry(B, A);
    check(ssd.is_wanted, A, "the SSD is not asked");
    return true;
}

static void it_survives_if_its_values_are_only_on_a_slow_ssd(void) {
    if (!waits_for_the_ssd()) return;
    look(A);
    confirm(A);
    look(A);
    ssd_answers();
    has_size(form->size + 1);
    lives_until(LATER_END);
}

static void a_revival_that_waits_for_the_ssd_counts_as_used_memory(void) {
    if (!waits_for_the_ssd()) return;
    uint64_t before = shard_mem_bytes(node[A]);
    revival_record_read(node[A], named("k").hash, NULL);
    check(shard_mem_bytes(node[A]) < before, A, "the revival was not counted");
    ssd_answers();
}

static void a_slow_ssd_undoes_no_logout_on_a_node_that_has_tidied_up(void) {
    for (int wait_ms = 0; by_pull && wait_ms <= 5000; wait_ms += 5000) { /* a delta cannot carry ghosts */
        begin();
        if (!waits_for_the_ssd()) return;
        meet();
        int64_t read_ms = now += wait_ms;
        look(B);
        confirm(B);
        look(B);
        now += LONG_WAIT;
        look(B);
        del(B, "k");
        now = read_ms;
        ssd_answers();
        check(!exists(B, "k"), B, "the logout is undone");
    }
}

static void no_removal_is_undone_by_values_from_the_ssd(void) {
    for (int who = A; who < ALL && form->write == add_field; who++) {
        begin();
        waits_for_the_ssd();
        now = who < C ? now : END - 1;
        who == D ? hdel(who, "k", nth(0)) : (void)del(who, "k");
        now = END + 200;
        ssd_answers();
        field_reads(nth(0), "absent");
        field_reads(nth(1), who == D ? "v" : "absent");
    }
}

static void a_session_that_really_expired_stays_ended(void) {
    if (form->write == append_to) return;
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

static void a_field_that_is_removed_from_the_new_key_stays_absent(void) {
    for (int is_late = 0; form->write == add_field && is_late < 2; is_late++) {
        begin();
        is_prolonged_at_home();
        begins_anew(B);
        if (is_late) carry(B, A);
        hset(B, "k", nth(0), "newer");
        hdel(B, "k", nth(0));
        hdel(B, "k", nth(1));
        meet();
        field_reads(nth(0), "absent");
        field_reads(nth(1), "absent");
        field_reads(nth(2), "v");
    }
}

static void a_key_that_begins_anew_all_the_time_keeps_few_copies(void) {
    if (!is_prolonged_at_home()) return;
    for (int i = 0; i < 50; i++) {
        begins_anew(B);
        expire(B, "k", now + 50);
    }
    check(node[B]->elements < 20, B, "copies pile up");
}

static void a_counter_keeps_the_value_that_it_was_set_to(void) {
    if (form->write != count_up) return;
    shard_set_until(node[A], named("k"), bytes_str("100"), END, now);
    is_prolonged_at_home();
    begins_anew(B);
    expire(B, "k", END + 1000);
    meet();
    reads("104");
    lives_until(LATER_END);
}

static void increments_that_a_set_has_reset_stay_reset(void) {
    for (int who = A; form->write == count_up && who <= C; who += C - A) {
        begin();
        is_prolonged_at_home();
        shard_set_until(node[who], named("k"), bytes_str("100"), LATER_END, now += 10);
        now += 10;
        write_more(B);
        begins_anew(B);
        carry(B, A);
        meet();
        reads("101");
    }
}

static void copies_of_one_millisecond_all_count(void) {
    if (form->write != count_up || !is_prolonged_at_home()) return;
    now = END + 1000;
    set(B, "ahead", "v");
    now = END;
    for (int i = 0; i < 2; i++) {
        begins_anew(B);
        expire(B, "k", now + 50);
    }
    recount(B);
    meet();
    has_size(form->size + 2);
}

static void a_late_set_wins(void) {
    if (form->type != KEY_STRING) return;
    is_prolonged_at_home();
    now = END;
    set(B, "k", "new");
    meet();
    reads("new");
}

static struct bytes sketch(uint8_t first, uint8_t second) {
    static uint8_t text[HLL_DENSE_BYTES];
    return hll_write(&(struct hll_registers){{first, second}}, false, text);
}

static void a_hyperloglog_keeps_its_members(void) {
    static struct scratch scratch;
    if (form != forms) return;
    shard_edit(node[A], named("k"), sketch(1, 0), now);
    expire(A, "k", END);
    meet();
    expire(A, "k", LATER_END);
    shard_edit(node[B], named("k"), sketch(0, 1), now = END);
    meet();
    assert_true(bytes_equal(key_string(node[D], stored(D, "k"), &scratch), sketch(1, 1)));
}

/* --------------------------------------------------- a write to an expired field */

static void expire_field(int at, int i, int64_t at_ms) { shard_expire_field(node[at], named("k"), bytes_str(nth(i)), at_ms, now); }

/* All fields are 1, and end at END. A and C know of a later end. */
static bool fields_are_prolonged_at_home(int64_t until_ms) {
    if (form->type != KEY_HASH) return false;
    for (int i = 0; i < form->size; i++) {
        if (form->write == count_field) hincr(A, "k", nth(i));
        if (form->write == add_field) hset(A, "k", nth(i), "1");
        expire_field(A, i, END);
    }
    meet();
    now = 2000;
    for (int i = 0; i < form->size; i++) expire_field(A, i, until_ms);
    carry(A, C);
    return true;
}

static void counts_anew(int at, int i) {
    hincr(at, "k", nth(i));
    assert_string_equal(field_at(at, nth(i)), "1");
}

static void prolonged_fields_keep_their_counts_until_their_latest_end(void) {
    if (!fields_are_prolonged_at_home(LATER_END)) return;
    now = END + 100;
    for (int i = 0; i < form->size; i++) counts_anew(B, i);
    expire_field(B, 0, now + 50);
    now += 100;
    counts_anew(B, 0);
    expire_field(B, 1, LATER_END + 1);
    expire_field(C, 2, LATER_END + 1);
    carry(B, A);
    meet();
    for (int i = 0; i < form->size; i++) field_reads(nth(i), i ? "2" : "3");
    now = LATER_END;
    has_size(2);
    now++;
    is_gone_for_good();
}

static void a_field_lives_on_by_the_expiry_that_came_with_the_late_write(void) {
    if (!fields_are_prolonged_at_home(END + 1000)) return;
    now = END;
    counts_anew(B, 0);
    expire_field(B, 0, LATER_END);
    now = END + 2000;
    meet();
    field_reads(nth(0), "2");
}

static void a_field_that_really_expired_stays_ended(void) {
    if (!fields_are_prolonged_at_home(END + 50)) return;
    now = END + 100;
    counts_anew(B, 0);
    counts_anew(D, 0);
    expire_field(D, 0, LATER_END);
    meet();
    field_reads(nth(0), "2");
}

/* A has evicted the hash when the copy comes, so only B can read the term. */
static void is_asked_about(int64_t until_ms, int remover) {
    begin();
    fields_are_prolonged_at_home(until_ms);
    if (remover == A || remover == D) hdel(remover, "k", nth(0));
    now = END + 100;
    counts_anew(B, 0);
    expire_field(B, 0, LATER_END + 1);
    carry(A, B);
    evict_all(A);
    carry(B, A);
    if (remover == B) hdel(B, "k", nth(0));
    carry(A, B);
    carry(B, D);
    carry(D, B);
}

static void a_field_survives_if_its_prolongation_is_evicted(void) {
    if (form->write != add_field) return;
    is_asked_about(LATER_END, ALL);
    assert_string_equal(field_at(B, nth(0)), "2");
    is_asked_about(END + 50, ALL);
    assert_string_equal(field_at(B, nth(0)), "1");
    is_asked_about(LATER_END, A);
    assert_string_equal(field_at(B, nth(0)), "1");
    is_asked_about(LATER_END, D);
    assert_string_equal(field_at(B, nth(0)), "1");
    is_asked_about(LATER_END, B);
    assert_string_equal(field_at(B, nth(0)), "absent");
}

static void no_deleted_field_comes_back(void) {
    for (int i = 0; i < 2 * ALL; i++) {
        int who = i / 2;
        begin();
        if (!fields_are_prolonged_at_home(LATER_END)) return;
        if (who >= C) i % 2 ? (void)del(who, "k") : hdel(who, "k", nth(0));
        now = END + 100;
        counts_anew(B, 0);
        carry(B, A);
        if (who == A) carry(B, C);
        if (who < C) i % 2 ? (void)del(who, "k") : hdel(who, "k", nth(0));
        meet();
        field_reads(nth(0), who >= C ? "1" : "absent");
    }
}

/* D does not hear B. */
static void a_replaced_value_does_not_outlive_its_expiry(void) {
    if (form->write != add_field || by_pull) return;
    hset(A, "k", "other", "v");
    shard_set_field_until(node[A], named("k"), bytes_str("f"), bytes_str("1"), END, now);
    meet();
    shard_set_field_until(node[B], named("k"), bytes_str("f"), bytes_str("5"), END, now += 10);
    carry(B, A);
    carry(B, C);
    hincr(A, "k", "f");
    carry(A, C);
    carry(A, D);
    hdel(C, "k", "f");
    carry(C, D);
    now = END;
    assert_string_equal(field_at(D, "f"), "absent");
}

static void prolonged_fields_survive_a_write_to_a_hash_with_an_expiry(void) {
    if (!fields_are_prolonged_at_home(LATER_END)) return;
    expire(B, "k", LATER_END);
    begins_anew(B);
    check(key_expiry(stored(B, "k")) == EXPIRY_NEVER, B, "a new hash has the old expiry");
    meet();
    has_size(form->size + 1);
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

/* B has evicted the winner before the loser's expiry comes. The nodes with the value are slow to remove that expiry. */
static void a_node_without_the_value_does_not_end_it_by_the_expiry_of_a_loser(void) {
    if (form != forms) return;
    shard_set_until(node[C], named("k"), bytes_str("loser"), END, now);
    now += 10;
    set(A, "k", text_of("%0100d", 0));
    carry(A, B);
    evict_all(B);
    push(C, B);
    for (now = END; now < END + 3 * LONG_WAIT; now += LONG_WAIT) {
        look(B);
        remove_early(B, UINT64_MAX);
        confirm(B);
    }
    meet();
    tidy();
    check(exists(A, "k"), A, "a string without an expiry has ended");
    check(!totals[B].held_keys, B, "a key is held");
}

/* ------------------------------------------------------------------------ all */

static void a_flush_leaves_an_unfinished_copy_hidden_on_a_third_node(void) {
    if (form->type == KEY_STRING) return;
    for (int slice = 0; slice < 2; slice++, now += 2000) {
        form->write(A, slice);
        shard_keep_filling(node[A], named("k"), now);
        carry(A, slice ? B : C);
    }
    set(B, "other", "v");
    shard_flush(node[B], now);
    carry(B, C);
    check(shard_is_filling(node[C], named("k").hash, now), C, "the first slice shows");
    check(!exists(C, "other"), C, "another key is left");
}

static void a_full_node_that_deletes_an_unfinished_copy_leaves_no_part_of_it(void) {
    if (form->type == KEY_STRING) return;
    form->write(A, 0);
    shard_keep_filling(node[A], named("k"), now);
    carry(A, B);
    form->write(A, 1);
    expire(A, "k", EXPIRY_NEVER);
    now += FILLING_MS;
    evict_all_by(B, (struct eviction){.how = EVICT_VALUES, .all_sizes = true, .trust = TRUST_WRITERS});
    shard_delete(node[B], named("k"), now);
    end_command(B);
    meet();
    check(size_at(C) != 1, C, "the last slice is left alone");
}

static void a_third_node_keeps_its_writes_if_its_copy_comes_before_the_revival_is_written(void) {
    if (form->type == KEY_STRING || form->write == count_field) return;
    make_key_on_all();
    write_more(D);
    expire(D, "k", END + 1000);
    carry(D, A);
    expire(A, "k", END + 1500);
    now = END + 1200;
    expire(A, "k", LATER_END);
    begins_anew(B);
    carry(B, D);
    end_command(A);
    pull(B, A);
    pull(D, A);
    shard_remove_void(node[A], now, true);
    meet();
    has_size(form->size + 2);
}

/* All writes after this have a time beyond END. */
static void a_clock_was_ahead(void) {
    now += INT64_C(2) * END;
    for (int at = A; at < ALL; at++) sadd(at, "other", "x"), del(at, "other");
    now -= INT64_C(2) * END;
    meet();
}

static void a_prolonged_session_survives_after_a_clock_was_ahead(void) {
    a_clock_was_ahead();
    a_prolonged_session_survives_a_write_that_took_it_for_expired();
}

static void a_prolonged_field_survives_after_a_clock_was_ahead(void) {
    a_clock_was_ahead();
    a_field_lives_on_by_the_expiry_that_came_with_the_late_write();
}

static void an_expired_field_stays_ended_after_a_clock_was_ahead(void) {
    a_clock_was_ahead();
    a_field_that_really_expired_stays_ended();
}

static void a_removed_field_stays_absent_after_a_clock_was_ahead(void) {
    if (form->write != add_field) return;
    a_clock_was_ahead();
    is_prolonged_at_home();
    hdel(C, "k", nth(0));
    begins_anew(B);
    carry(B, A);
    carry(B, C);
    meet();
    field_reads(nth(0), "absent");
    field_reads(nth(1), "v");
}

static void a_copy_that_a_clock_far_ahead_has_left_unfinished_ends(void) {
    if (form->type == KEY_STRING) return;
    int64_t ahead_ms = (int64_t)CLOCK_AHEAD_MS_MAX * 10;
    now += ahead_ms;
    form->write(A, 0);
    shard_keep_filling(node[A], named("k"), now);
    now -= ahead_ms;
    carry(A, B);
    check(shard_is_filling(node[B], named("k").hash, now), B, "the first slice shows");
    now += ahead_ms;
    carry(A, C);
    carry(B, C);
    check(!exists(C, "k"), C, "the first slice stays");
}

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
        STORY(a_write_goes_with_its_evicted_session_although_it_follows_a_persist),
        STORY(the_eviction_of_a_remainder_does_not_overtake_that_of_its_key),
        STORY(a_node_that_has_yet_to_evict_a_remainder_tells_those_who_pull),
        STORY(a_write_goes_with_a_key_that_is_evicted_while_its_node_pulls_by_cells),
        STORY(a_key_that_is_made_anew_outlives_a_second_eviction_of_the_old_one),
        STORY(a_write_wins_over_del_while_other_keys_are_evicted),
        STORY(a_session_that_is_removed_early_leaves_no_part),
        STORY(a_write_to_a_collection_waits_for_the_rest),
        STORY(a_prolonged_session_survives_a_write_that_took_it_for_expired),
        STORY(it_survives_if_the_node_with_the_prolongation_is_gone_meanwhile),
        STORY(it_survives_if_two_nodes_write_and_hear_of_the_prolongation_first),
        STORY(it_keeps_the_writes_of_a_third_node_that_also_took_it_for_expired),
        STORY(the_expiry_of_a_new_key_revives_nothing),
        STORY(it_survives_if_either_node_has_evicted_the_values),
        STORY(a_session_that_really_expired_stays_ended),
        STORY(an_expiry_that_was_shortened_is_no_prolongation),
        STORY(no_logout_is_undone),
        STORY(newer_values_removals_counts_and_ends_of_fields_stay),
        STORY(a_field_that_is_removed_from_the_new_key_stays_absent),
        STORY(a_key_that_begins_anew_all_the_time_keeps_few_copies),
        STORY(a_counter_keeps_the_value_that_it_was_set_to),
        STORY(increments_that_a_set_has_reset_stay_reset),
        STORY(copies_of_one_millisecond_all_count),
        STORY(a_late_set_wins),
        STORY(a_hyperloglog_keeps_its_members),
        STORY(prolonged_fields_keep_their_counts_until_their_latest_end),
        STORY(a_field_lives_on_by_the_expiry_that_came_with_the_late_write),
        STORY(a_field_that_really_expired_stays_ended),
        STORY(no_deleted_field_comes_back),
        STORY(a_field_survives_if_its_prolongation_is_evicted),
        STORY(it_survives_if_its_values_are_only_on_a_slow_ssd),
        STORY(a_revival_that_waits_for_the_ssd_counts_as_used_memory),
        STORY(a_slow_ssd_undoes_no_logout_on_a_node_that_has_tidied_up),
        STORY(a_third_node_keeps_its_writes_if_the_revived_key_is_evicted),
        STORY(no_removal_is_undone_by_values_from_the_ssd),
        STORY(a_replaced_value_does_not_outlive_its_expiry),
        STORY(prolonged_fields_survive_a_write_to_a_hash_with_an_expiry),
        STORY(an_overwritten_key_is_never_absent_on_a_third_node),
        STORY(a_node_without_the_value_does_not_end_it_by_the_expiry_of_a_loser),
        STORY(a_flush_leaves_an_unfinished_copy_hidden_on_a_third_node),
        STORY(a_full_node_that_deletes_an_unfinished_copy_leaves_no_part_of_it),
        STORY(a_third_node_keeps_its_writes_if_its_copy_comes_before_the_revival_is_written),
        STORY(a_prolonged_session_survives_after_a_clock_was_ahead),
        STORY(a_prolonged_field_survives_after_a_clock_was_ahead),
        STORY(an_expired_field_stays_ended_after_a_clock_was_ahead),
        STORY(a_removed_field_stays_absent_after_a_clock_was_ahead),
        STORY(a_copy_that_a_clock_far_ahead_has_left_unfinished_ends),
    };
    for (size_t i = 0; i < COUNT(tests); i++) tests[i].test_func = run_by_cells_too;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
