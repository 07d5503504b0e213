/* Judges ask-peers on six simulated nodes in three regions. SEEDS in the environment runs more clusters.
 *
 * Users log in with several writes, and come to another region at once, or just when the first write does. There they share one connection with old cookies. Each must be
 * logged in, and no request may wait much longer than one round trip. */
#include "test/unit/sim_cluster.h"

enum { NODES = 6, REGIONS = 3, REQUESTS = 300, WAY_US = 75000, SPARE_US = 20000 };

static char key[32];

static struct request {
    int64_t at_us;
    bool is_user;
} requests[REQUESTS];
static unsigned sent, answered;

static void serve_for(uint64_t seed, unsigned ms) {
    struct bytes reply;
    for (; ms; ms--, pass(1000)) {
        connection_serve(&servers->client);
        worker_flush(&servers->worker);
        for (; connection_reply(&servers->client, &reply); answered++)
            if (!reply_begins(reply, requests[answered].is_user ? "$4\r\nanna" : "$-1"))
                fail_msg("seed %u: request %u got %.*s", (unsigned)seed, answered, (int)reply.len, (const char *)reply.data);
        if (answered < sent && world_now_us(world) - requests[answered].at_us > 2 * WAY_US + SPARE_US)
            fail_msg("seed %u: request %u waits for more than a round trip", (unsigned)seed, answered);
    }
}

static void log_in_elsewhere(uint64_t seed) {
    unsigned node = 1 + draw(REGIONS - 1) + REGIONS * draw(2);
    for (unsigned writes = draw(3); writes; writes--) {
        ASK(node, "SET", key, "nobody", "EX", "99");
        serve_for(seed, draw(12));
    }
    ASK(node, "SET", key, "anna", "EX", "99");
    if (!draw(4)) serve_for(seed, draw(100));
}

static void users_are_logged_in_within_a_round_trip_among_old_cookies(void **state) {
    const char *seeds = getenv("SEEDS");
    (void)state;
    for (uint64_t seed = 1; seed <= (seeds ? strtoull(seeds, NULL, 10) : 4); seed++) {
        struct swarm swarm = {.nodes = NODES, .regions = REGIONS, .far_us = WAY_US};
        open_cluster(seed, &swarm);
        ASK(0, "CONFIG", "SET", "ask-peers", "sess:");
        for (sent = answered = 0; sent < REQUESTS; serve_for(seed, 1 + draw(10))) {
            bool is_user = draw(2);
            snprintf(key, sizeof key, "sess:%u", sent);
            if (is_user) log_in_elsewhere(seed);
            requests[sent++] = (struct request){world_now_us(world), is_user};
            connection_put(&servers->client, (const char *[]){"GET", key}, 2);
        }
        serve_for(seed, 1000);
        assert_int_equal(answered, REQUESTS);
        close_cluster();
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(users_are_logged_in_within_a_round_trip_among_old_cookies)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
