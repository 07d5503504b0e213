/* Groups and their mesh (gossip/members/groups.c, mesh.c). The mesh of the node at `i` is the side at NODES + i. */
#define NODES 6
#define SIDES (2 * NODES)
#define STEP_MS 20
#include "test/unit/gossip_sides.h"

static struct {
    const char *group, *join;
    int64_t gone_ms;
} next;
static struct buf tables[SIDES];

static struct side *mesh_of(int at) { return &sides[NODES + at]; }

static void keep_table(void *self, struct bytes table) {
    struct buf *kept = &tables[(struct side *)self - sides];
    kept->len = 0;
    buf_put_bytes(kept, table);
}

static void give_options(struct gossip_config *config) {
    int at = (int)((struct side *)config->arg - sides);
    config->home = (uint64_t)(at % NODES) + 1;
    config->address = sides[at % NODES].address;
    config->group = next.group;
    config->join = next.join;
    config->applied.members = keep_table;
    config->is_mesh = at >= NODES;
    if (!config->is_mesh && next.gone_ms) config->gone_ms = next.gone_ms;
    if (config->is_mesh) config->keys.tag = gossip_mesh_tag("c", 1);
}

static void kill_node(int at) {
    kill_side(&sides[at]);
    kill_side(mesh_of(at));
}

static void start_with_id(int at, uint64_t node, const char *group, const char *join) {
    kill_node(at);
    next.group = group;
    next.join = join;
    start_as(at, node);
    if (*group) start_as(NODES + at, node);
}

static void start_node(int at, const char *group, const char *join) { start_with_id(at, (uint64_t)at + 1, group, join); }

static void restart_with_table(int at, const char *group, const char *join) {
    start_node(at, group, join);
    gossip_recovered(sides[at].gossip, buf_bytes(&tables[at]));
}

static void cut_node(int at, bool cut) { sides[at].cut = mesh_of(at)->cut = cut; }

/* All frames arrive at the address of the node. */
static void pass_to_mesh(struct side *s, struct side *mesh) {
    size_t kept = 0;
    for (size_t i = 0; i < s->frame_count; i++) {
        struct buf frame = s->frames[i];
        if (!gossip_is_for_mesh(s->gossip, buf_bytes(&frame))) {
            s->frames[kept++] = frame;
            continue;
        }
        tell(mesh, (struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&frame)});
        buf_fini(&frame);
    }
    s->frame_count = kept;
    if (gossip_couple(s->gossip, mesh->gossip, now_ms * 1000)) s->due_us = mesh->due_us = 0;
}

static void live(int64_t ms) {
    for (int64_t end = now_ms + ms; now_ms < end; now_ms += STEP_MS)
        for (int i = 0; i < NODES; i++) {
            if (mesh_of(i)->gossip) step(mesh_of(i));
            if (mesh_of(i)->gossip) pass_to_mesh(&sides[i], mesh_of(i));
            if (sides[i].gossip) step(&sides[i]);
        }
}

/* Its status is MEMBER_REFUSED if the side does not know the node that was started at `at`. */
static struct member_line line_of(struct side *s, int at) {
    struct member_line lines[SIDES];
    for (size_t i = 0, count = gossip_roll(s->gossip, lines, (size_t)SIDES); i < count; i++)
        if (lines[i].id.node == (uint64_t)at + 1) return lines[i];
    return (struct member_line){.status = MEMBER_REFUSED};
}

static size_t size_of(struct side *s) { return gossip_roll(s->gossip, NULL, 0); }
static bool serves(int at) { return gossip_has_joined(sides[at].gossip) && gossip_unfit(sides[at].gossip) == UNFIT_NOT; }

static int begin(void **state) {
    (void)state;
    now_ms = 1000;
    adjust = give_options;
    memset(&next, 0, sizeof next);
    return 0;
}

static int end(void **state) {
    (void)state;
    kill_all();
    for (int i = 0; i < SIDES; i++) buf_fini(&tables[i]);
    return 0;
}

/* 0 and 1 are group a. 2 and 3 are group b, and name only nodes of a. */
static void start_two_groups(void) {
    start_node(0, "a", "1");
    start_node(1, "a", "0");
    start_node(2, "b", "0");
    start_node(3, "b", "1");
    live(1000);
}

/* Three nodes without a group, with a key. */
static void start_old_cluster(void) {
    for (int i = 0; i < 3; i++) start_node(i, "", "0,1,2");
    write_to(&sides[0], "old");
    live(15000);
}

static void nodes_find_their_group_through_another_and_keep_their_keys_there(void **state) {
    (void)state;
    start_two_groups();
    write_to(&sides[0], "of a");
    write_to(&sides[2], "of b");
    live(1000);
    for (int i = 0; i < 4; i++) {
        assert_true(serves(i));
        assert_true(has(&sides[i], "of a") == (i < 2) && has(&sides[i], "of b") == (i >= 2));
        assert_true(size_of(&sides[i]) == 2 && count_links(&sides[i]) == 1 && count_links(mesh_of(i)) == 3);
        for (int k = 0; k < 4; k++) assert_string_equal(line_of(mesh_of(i), k).group, k < 2 ? "a" : "b");
    }
    assert_true(has_logged(mesh_of(0), "at 2 of group b is up"));
    assert_false(has_logged(mesh_of(0), "at 1"));
}

static void a_newcomer_serves_only_with_the_data_of_its_group(void **state) {
    (void)state;
    start_two_groups();
    write_to(&sides[2], "of b");
    live(1000);
    start_node(4, "b", "0");
    mesh_of(4)->cut = true;
    live(2000);
    assert_false(serves(4) || gossip_join_state(sides[4].gossip).answered);
    mesh_of(4)->cut = false;
    for (int i = 0; i < 200 && !serves(4); i++) live(STEP_MS);
    assert_true(serves(4) && has(&sides[4], "of b"));
}

static void the_mesh_tells_the_group_of_a_member_that_is_down(void **state) {
    (void)state;
    start_two_groups();
    kill_node(2);
    kill_node(3);
    live(15000);
    start_node(4, "b", "0");
    live(15000);
    struct member_line line = line_of(mesh_of(4), 3);
    assert_true(line.status == MEMBER_DOWN && strcmp(line.group, "b") == 0 && !line.connected);
    assert_true(serves(4));
}

static void an_address_that_another_group_takes_brings_no_member(void **state) {
    (void)state;
    start_old_cluster();
    for (int i = 0; i < 3; i++) {
        restart_with_table(i, "a", "0,1,2");
        live(1000);
    }
    start_with_id(2, 77, "b", "0");
    write_to(&sides[0], "of a");
    write_to(&sides[2], "of b");
    live(15000);
    assert_true(serves(0) && serves(2) && size_of(&sides[2]) == 1 && size_of(&sides[0]) == 3);
    assert_false(has(&sides[2], "of a") || has(&sides[0], "of b"));
    uint64_t dials = sides[0].dials;
    live(20000);
    assert_int_equal(sides[0].dials, dials);
}

static void a_cluster_becomes_a_group_one_node_after_the_other(void **state) {
    (void)state;
    start_old_cluster();
    for (int i = 0; i < 3; i++) {
        start_node(i, "a", "0,1,2");
        live(1500); /* less than a node waits for addresses that do not answer */
        struct join_state joins = gossip_join_state(mesh_of(i)->gossip);
        assert_true(serves(i) && has(&sides[i], "old"));
        assert_true(joins.given && joins.answered);
        live(12000);
        for (int k = 0; k < 3; k++) {
            struct gossip_stats stats;
            gossip_stats(sides[k].gossip, &stats);
            assert_true(serves(k) && count_of(&sides[k], MEMBER_UP) == 2 && !stats.frames_cluster && !sides[k].complaints);
        }
        assert_int_equal(size_of(mesh_of(0)), i + 1);
    }
}

static void the_mesh_finds_the_nodes_that_only_the_stored_table_names(void **state) {
    (void)state;
    start_old_cluster();
    for (int i = 0; i < 3; i++) restart_with_table(i, "a", "");
    live(3000);
    assert_int_equal(count_of(mesh_of(0), MEMBER_UP), 2);
}

static void a_second_name_is_refused_while_nodes_have_none(void **state) {
    (void)state;
    start_old_cluster();
    restart_with_table(0, "a", "0,1,2");
    live(1000);
    restart_with_table(1, "b", "0,1,2");
    live(70000);
    assert_true(serves(0) && serves(2) && !gossip_has_joined(sides[1].gossip) && sides[1].refused);
    assert_int_equal(gossip_unfit(sides[1].gossip), UNFIT_GROUP);
    restart_with_table(1, "a", "0,1,2");
    live(2000);
    assert_true(serves(1) && has(&sides[1], "old"));
}

static void old_data_do_not_begin_a_second_group(void **state) {
    (void)state;
    start_old_cluster();
    for (int i = 0; i < 3; i++) kill_node(i);
    for (int i = 0; i < 3; i++) {
        restart_with_table(i, i < 2 ? "a" : "b", "0");
        live(1000);
    }
    live(5000);
    assert_true(serves(0) && serves(1) && gossip_unfit(sides[2].gossip) == UNFIT_GROUP);
    assert_true(has_logged(&sides[2], "has group \"a\", and this node has group \"b\""));
}

static void a_node_without_a_group_is_refused_by_several_groups(void **state) {
    (void)state;
    start_two_groups();
    live(12000);
    start_node(4, "", "0");
    live(3000);
    assert_true(serves(0) && size_of(&sides[0]) == 2 && gossip_unfit(sides[4].gossip) == UNFIT_GROUP);
    assert_true(has_logged(&sides[4], "each node needs the option group"));
}

static void a_stored_table_fits_only_its_group(void **state) {
    struct buf why = {0};
    (void)state;
    start_node(0, "a", "");
    live(100);
    for (const char *const *name = (const char *const[]){"b", "", "a", NULL}; *name; name++) {
        restart_with_table(0, *name, "");
        live(100);
        assert_int_equal(gossip_fits_stored(sides[0].gossip, &why), **name == 'a');
        assert_int_equal(serves(0), **name == 'a');
    }
    buf_fini(&why);
}

static void a_node_id_is_used_once_in_all_groups(void **state) {
    (void)state;
    start_two_groups();
    live(2000);
    start_with_id(4, 1, "c", "2");
    live(15000);
    assert_true(serves(0) && gossip_unfit(sides[4].gossip) == UNFIT_NODE_ID);
    assert_string_equal(line_of(mesh_of(2), 0).group, "a");
}

static void a_member_that_another_group_forgets_comes_back_in_both_gossips(void **state) {
    (void)state;
    start_two_groups();
    assert_int_equal(gossip_forget(mesh_of(0)->gossip, 4), STATUS_ERR_BUSY);
    cut_node(3, true);
    write_to(&sides[3], "late");
    live(12000);
    assert_int_equal(gossip_forget(mesh_of(0)->gossip, 4), STATUS_OK);
    live(3000);
    assert_int_equal(line_of(&sides[2], 3).status, MEMBER_GONE);
    cut_node(3, false);
    live(30000);
    assert_true(line_of(&sides[2], 3).status == MEMBER_UP && line_of(mesh_of(0), 3).status == MEMBER_UP);
    assert_true(has(&sides[2], "late"));
}

static void a_node_that_resyncs_in_the_mesh_keeps_its_data(void **state) {
    (void)state;
    start_two_groups();
    write_to(&sides[3], "of b");
    struct replica_id in_group = gossip_self(sides[3].gossip), in_mesh = gossip_self(mesh_of(3)->gossip);
    gossip_pause(mesh_of(3)->gossip, true);
    live(12000);
    assert_int_equal(gossip_forget(mesh_of(0)->gossip, 4), STATUS_OK);
    live(3000);
    gossip_pause(mesh_of(3)->gossip, false);
    live(20000);
    assert_true(gossip_self(sides[3].gossip).incarnation == in_group.incarnation && has(&sides[3], "of b"));
    assert_true(gossip_self(mesh_of(3)->gossip).incarnation != in_mesh.incarnation && line_of(mesh_of(0), 3).status == MEMBER_UP);
}

static void a_member_that_its_group_declares_gone_is_gone_in_the_mesh(void **state) {
    (void)state;
    next.gone_ms = 15000;
    start_two_groups();
    start_node(4, "b", "0");
    live(1000);
    kill_node(3);
    live(13000);
    assert_int_equal(line_of(mesh_of(0), 3).status, MEMBER_DOWN);
    live(7000);
    assert_int_equal(line_of(mesh_of(0), 3).status, MEMBER_GONE);
}

static void an_expelled_member_stays_in_the_mesh_for_its_full_time_so_that_moves_wait(void **state) {
    (void)state;
    next.gone_ms = 40000;
    start_two_groups();
    start_node(4, "b", "0");
    live(1000);
    cut_node(3, true);
    gossip_press(sides[2].gossip, PRESS_GIVE_UP);
    live(30000);
    assert_int_equal(line_of(&sides[4], 3).status, MEMBER_GONE);
    assert_int_equal(line_of(mesh_of(0), 3).status, MEMBER_DOWN);
    live(15000);
    assert_int_equal(line_of(mesh_of(0), 3).status, MEMBER_GONE);
}

static void join_counts_as_given_unless_it_leads_only_to_the_node_itself(void **state) {
    (void)state;
    start_node(0, "a", "");
    start_node(1, "a", "1,01");
    start_node(2, "a", "2,5");
    start_node(3, "b", "0");
    live(1000);
    for (int i = 0; i < SIDES; i++) {
        if (!sides[i].gossip) continue;
        struct join_state joins = gossip_join_state(sides[i].gossip);
        assert_true(joins.given == (i % NODES >= 2) && joins.answered == (i % NODES == 3));
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(nodes_find_their_group_through_another_and_keep_their_keys_there),
        TEST(a_newcomer_serves_only_with_the_data_of_its_group),
        TEST(the_mesh_tells_the_group_of_a_member_that_is_down),
        TEST(an_address_that_another_group_takes_brings_no_member),
        TEST(a_cluster_becomes_a_group_one_node_after_the_other),
        TEST(the_mesh_finds_the_nodes_that_only_the_stored_table_names),
        TEST(a_second_name_is_refused_while_nodes_have_none),
        TEST(old_data_do_not_begin_a_second_group),
        TEST(a_node_without_a_group_is_refused_by_several_groups),
        TEST(a_stored_table_fits_only_its_group),
        TEST(a_node_id_is_used_once_in_all_groups),
        TEST(a_member_that_another_group_forgets_comes_back_in_both_gossips),
        TEST(a_node_that_resyncs_in_the_mesh_keeps_its_data),
        TEST(a_member_that_its_group_declares_gone_is_gone_in_the_mesh),
        TEST(join_counts_as_given_unless_it_leads_only_to_the_node_itself),
        TEST(an_expelled_member_stays_in_the_mesh_for_its_full_time_so_that_moves_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
