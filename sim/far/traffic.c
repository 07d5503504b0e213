/* The bytes that the links have to carry, and the promise that they carry little more.
 *
 * A model says when a link has had room. It sends each value once, compressed, at three quarters of the link's rate. Whenever it has nothing
 * left to send, all earlier writes count as carried. At 50 % load, that is twice a partition's length after its end. */
#include "sim/far/scenario.h"

#define USABLE_PERCENT 75
#define FULL_PERCENT 90
#define SLACK_PERCENT 10
#define CONFIRM_PERCENT 5   /* of the bytes that go the other way */
#define WRITE_BYTES 400     /* beside its value: key, tag, dots and frames, or the request for a value */
#define PAIR_BYTES_A_S 700  /* heartbeats from one node to another */
#define IN_FLIGHT_US 200000 /* beside a round trip: what a partition may lose of a link's traffic */

struct traffic {
    struct model_link {
        int64_t backlog_us, queue_us_most;
        uint32_t carried; /* the number of a write */
        uint64_t bytes_printed;
    } links[WORLD_REGIONS_MAX][WORLD_REGIONS_MAX];
    int64_t known_full_us; /* from then on, the others can know that the small node is full */
    uint64_t needed_bytes[WORLD_REGIONS_MAX];
};

void traffic_open(struct scenario *s) {
    s->traffic = mem_zero(1, sizeof *s->traffic);
    s->traffic->known_full_us = NEVER_US;
}

/* The first node of a region has the region's number, and only the last of all nodes can be small. */
static bool is_small_region(const struct scenario *s, uint32_t region) { return site_is_small(s, region); }

void traffic_written(struct scenario *s, const struct write *w) {
    uint32_t from = swarm_region(s->swarm, w->writer);
    for (uint32_t to = 0; to < s->regions; to++) {
        uint64_t *needed = &s->traffic->needed_bytes[to];
        if (to == from) continue;
        s->traffic->links[from][to].backlog_us += (int64_t)w->packed_len * 8000 / s->swarm->link_kbit;
        if (!is_small_region(s, to) || w->change != CHANGE_PAGE || s->now_us <= s->traffic->known_full_us) *needed += w->packed_len;
    }
}

/* A read fetches the whole key, which has up to four pages. */
void traffic_visited(struct scenario *s, uint32_t index, const struct write *w) {
    uint32_t region = swarm_region(s->swarm, index);
    if (is_small_region(s, region)) s->traffic->needed_bytes[region] += w->packed_len * (s->swarm->page_shape ? 4 : 1);
}

static void carry(struct scenario *s, uint32_t from, uint32_t to) {
    struct model_link *l = &s->traffic->links[from][to];
    l->queue_us_most = later_of(l->queue_us_most, world_link_queue_us(s->world, from, to));
    /* Pages catch up in any order, so those that the outage has caught on their way may be the last. */
    for (; from != to && s->now_us < s->outage_end_us && l->carried; l->carried--)
        if (swarm_region(s->swarm, write_at(s, l->carried)->writer) == from) write_at(s, l->carried)->carried_us[to] = NEVER_US;
    if (from != to && (s->now_us < s->outage_end_us || !s->sites[to].config)) return;
    l->backlog_us = later_of(0, l->backlog_us - STEP_US * USABLE_PERCENT / 100);
    while (!l->backlog_us && l->carried < write_count(s)) {
        struct write *w = write_at(s, ++l->carried);
        if (swarm_region(s->swarm, w->writer) == from) w->carried_us[to] = s->now_us;
    }
}

static void print_second(struct scenario *s, uint32_t from, uint32_t to) {
    uint64_t bytes = world_link_bytes(s->world, from, to), *printed = &s->traffic->links[from][to].bytes_printed;
    printf("%10lld link r%u to r%u: %lld %% of its rate, queue %lld ms\n", (long long)s->now_us, from, to,
           (long long)(bytes - *printed) * 8 / 10 / s->swarm->link_kbit, (long long)world_link_queue_us(s->world, from, to) / 1000);
    *printed = bytes;
}

/* A node that holds all values is not full while another page fits. */
static bool is_full(const struct scenario *s, const struct node *node) {
    int64_t used = (int64_t)node_mem_about(node), most = s->swarm->small_bytes;
    return used >= most * FULL_PERCENT / 100 && (atomic_load(&node->memory.ghosts) || used + s->swarm->page_bytes > most);
}

/* A node with room takes all values. The news that it is full needs a heartbeat, and a way there and back. */
static void follow_small_node(struct scenario *s) {
    int64_t *known_us = &s->traffic->known_full_us;
    const struct node *node = s->swarm->small_bytes ? world_node(s->world, s->nodes - 1) : NULL;
    if (!node || s->now_us > *known_us) return;
    if (*known_us == NEVER_US ? is_full(s, node) : s->now_us < s->outage_end_us) *known_us = s->now_us + SECOND_US + 2 * s->swarm->far_us;
}

void traffic_step(struct scenario *s) {
    follow_small_node(s);
    for (uint32_t from = 0; from < s->regions; from++)
        for (uint32_t to = 0; to < s->regions; to++) {
            carry(s, from, to);
            if (s->is_verbose && from != to && s->now_us % SECOND_US == 0) print_second(s, from, to);
        }
}

static uint64_t allowed_bytes(const struct scenario *s, uint32_t region) {
    int64_t here = (s->nodes - 1 - region) / s->regions + 1, pairs = here * (s->nodes - here);
    int64_t lost = s->swarm->cut_ms ? (2 * s->swarm->far_us + IN_FLIGHT_US) * s->swarm->link_kbit / 8000 + s->swarm->page_bytes : 0;
    int64_t others = pairs * PAIR_BYTES_A_S * s->now_us / SECOND_US + (int64_t)write_count(s) * WRITE_BYTES + lost;
    for (uint32_t to = 0; to < s->regions; to++) others += (int64_t)world_link_bytes(s->world, region, to) * CONFIRM_PERCENT / 100;
    return s->traffic->needed_bytes[region] * (100 + SLACK_PERCENT) / 100 + (uint64_t)others;
}

static void check_bytes(struct scenario *s, uint32_t to) {
    unsigned long long bytes = 0, needed = s->traffic->needed_bytes[to], allowed = allowed_bytes(s, to);
    int64_t queue_us = 0;
    for (uint32_t from = 0; from < s->regions; from++) {
        bytes += world_link_bytes(s->world, from, to);
        queue_us = later_of(queue_us, s->traffic->links[from][to].queue_us_most);
    }
    if (s->swarm->measures || s->is_verbose)
        printf("into r%u: %llu kB for %llu kB of compressed values (%llu kB allowed), longest queue %lld ms\n", to, bytes / 1000,
               needed / 1000, allowed / 1000, (long long)queue_us / 1000);
    if (bytes > allowed)
        scenario_fail(s, PROMISE_BYTES, "r%u has received %llu kB for %llu kB of compressed values that it needs (%llu kB allowed)", to,
                      bytes / 1000, needed / 1000, allowed / 1000);
}

void traffic_close(struct scenario *s) {
    for (uint32_t to = 0; to < s->regions; to++) check_bytes(s, to);
    mem_free(s->traffic);
}
