/* For tests of gossip: many real nodes, which start, die and are cut off. A node's address is its number. */
#ifndef ANNEAL_TEST_GOSSIP_SIDES_H
#define ANNEAL_TEST_GOSSIP_SIDES_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/mem.h"
#include "gossip/gossip.h"

#ifndef SIDES
#define SIDES 300
#define STEP_MS 20
#endif
#define MEMBERS_AT_ONCE 201 /* a node, and as many others as it has places for */

struct side {
    struct gossip *gossip; /* NULL: it is dead, or was never started */
    struct replicas *replicas;
    struct shard *shard;
    char address[16];
    int target[GOSSIP_LINKS]; /* -1: not dialled */
    bool broadcasts[GOSSIP_LINKS];
    bool up[GOSSIP_LINKS];
    struct buf *frames; /* that came since its last step */
    size_t frame_count, frame_cap;
    int64_t due_us; /* its next tick */
    uint64_t dials;
    const char *region;
    bool refused, cut;   /* nobody reaches it, nor it others */
    bool cut_off_abroad; /* nobody in another region reaches it, nor it them */
    bool deaf;           /* nothing opens that comes */
    uint32_t complaints;
    struct buf log;
};

static struct side sides[SIDES];
static int64_t now_ms, behind_ms;
static uint64_t dice;
static void (*adjust)(struct gossip_config *config); /* changes the next nodes that start; may be NULL */

static inline struct now now(void *self) {
    (void)self;
    return (struct now){1000000 + now_ms - behind_ms, now_ms * 1000};
}
static inline uint64_t entropy(void *self) {
    (void)self;
    return ++dice * UINT64_C(0x9e3779b97f4a7c15);
}

static inline enum status dial(void *self, int link, const char *address, bool broadcasts) {
    struct side *s = self;
    assert_int_equal(s->target[link], -1);
    s->target[link] = atoi(address);
    s->broadcasts[link] = broadcasts;
    s->dials++;
    return STATUS_OK;
}
static inline void hangup(void *self, int link) {
    struct side *s = self;
    s->target[link] = -1;
    s->up[link] = false;
}
static inline bool reaches(const struct side *s, const struct side *to) {
    if ((s->cut_off_abroad || to->cut_off_abroad) && strcmp(s->region, to->region) != 0) return false;
    return s->gossip && to->gossip && !s->cut && !to->cut;
}

static inline enum status send_frame(void *self, int link, struct bytes frame) {
    struct side *s = self, *to = &sides[s->target[link]];
    if (!reaches(s, to) || to->deaf) return STATUS_OK;
    if (to->frame_count == to->frame_cap)
        to->frames = mem_realloc(to->frames, (to->frame_cap = 2 * to->frame_cap + 8) * sizeof *to->frames);
    to->frames[to->frame_count] = (struct buf){0};
    buf_put_bytes(&to->frames[to->frame_count++], frame);
    return STATUS_OK;
}
static inline void broadcast(void *self, struct bytes frame) {
    for (int link = 0; link < GOSSIP_LINKS; link++)
        if (((struct side *)self)->up[link] && ((struct side *)self)->broadcasts[link])
            assert_int_equal(send_frame(self, link, frame), STATUS_OK);
}

static inline void on_note(void *self, const char *text) {
    int members;
    buf_printf(&((struct side *)self)->log, "%s\n", text);
    ((struct side *)self)->complaints += strstr(text, "does not answer") && !strstr(text, "initial sync");
    if (sscanf(text, "this cluster has its maximum of %d members", &members) == 1) assert_int_equal(members, MEMBERS_AT_ONCE);
}
static inline size_t on_report(void *self, uint64_t numbers[GOSSIP_REPORT_MAX]) {
    (void)self;
    numbers[0] = 42;
    numbers[1] = UINT64_MAX;
    return 2;
}
static inline void on_refused(void *self, bool refused) { ((struct side *)self)->refused = refused; }

/* Starts a node that joins by the addresses of the first two. */
static inline struct side *start_in(int at, uint64_t node, const char *region) {
    struct side *s = &sides[at];
    *s = (struct side){.replicas = replicas_new(), .region = region};
    snprintf(s->address, sizeof s->address, "%d", at);
    for (int i = 0; i < GOSSIP_LINKS; i++) s->target[i] = -1;
    struct gossip_config config = {.clock = {.now = now, .entropy = entropy},
                                   .transport = {dial, hangup, send_frame, broadcast, s},
                                   .replicas = s->replicas,
                                   .shards = &s->shard,
                                   .shard_count = 1,
                                   .self = {node, ++dice},
                                   GOSSIP_CONFIG_DEFAULT};
    config.address = s->address;
    config.cluster_name = "c";
    config.home = (uint64_t)(s - sides) + 1;
    config.join = "0,1";
    config.region = region;
    config.refused = on_refused;
    config.report = on_report;
    config.note = on_note;
    config.arg = s;
    config.applied.self = s;
    assert_int_equal(replicas_intern(s->replicas, config.self, &config.self_index), STATUS_OK);
    struct shard_config shard = {.replicas = s->replicas, .self = config.self_index, .log_bytes_max = 1 << 20};
    s->shard = shard_new(0, &shard);
    keyring_well_known(&config.keys, KEYRING_GOSSIP);
    keyring_cluster(&config.keys, bytes_str("c"), 1);
    if (adjust) adjust(&config);
    s->gossip = gossip_new(&config);
    return s;
}

static inline struct side *start_as(int at, uint64_t node) { return start_in(at, node, ""); }
static inline struct side *start(int at) { return start_as(at, (uint64_t)at + 1); }

static inline void drop_frames(struct side *s) {
    for (size_t i = 0; i < s->frame_count; i++) buf_fini(&s->frames[i]);
    mem_free(s->frames);
    s->frames = NULL;
    s->frame_count = s->frame_cap = 0;
}

static inline void kill_side(struct side *s) {
    if (!s->gossip) return;
    gossip_free(s->gossip);
    shard_free(s->shard);
    replicas_free(s->replicas);
    drop_frames(s);
    buf_fini(&s->log);
    s->gossip = NULL;
}

static inline void tell(struct side *s, struct gossip_event event) { s->due_us = gossip_step(s->gossip, &event, now(NULL)); }

static inline void step(struct side *s) {
    for (int i = 0; i < GOSSIP_LINKS; i++) {
        bool up = s->target[i] >= 0 && reaches(s, &sides[s->target[i]]);
        if (s->target[i] < 0 || up == s->up[i]) continue;
        s->up[i] = up;
        tell(s, (struct gossip_event){.kind = up ? GOSSIP_UP : GOSSIP_DOWN, .link = i});
    }
    struct side came = {.frames = s->frames, .frame_count = s->frame_count};
    s->frames = NULL;
    s->frame_count = s->frame_cap = 0;
    for (size_t i = 0; i < came.frame_count; i++) tell(s, (struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&came.frames[i])});
    drop_frames(&came);
    if (s->due_us <= now_ms * 1000) tell(s, (struct gossip_event){.kind = GOSSIP_TICK});
}

static inline void run(int64_t ms) {
    for (int64_t end = now_ms + ms; now_ms < end; now_ms += STEP_MS)
        for (int i = 0; i < SIDES; i++)
            if (sides[i].gossip) step(&sides[i]);
}

static inline void start_two(void) {
    now_ms = 1000;
    start(0);
    start(1);
    run(2000);
}

static inline void kill_all(void) {
    for (int i = 0; i < SIDES; i++) kill_side(&sides[i]);
}

static inline void write_to(struct side *s, const char *key) {
    shard_lock(s->shard);
    shard_set(s->shard, shard_ref(s->shard, bytes_str(key)), bytes_str("v"), false, now(NULL).wall_ms);
    shard_unlock(s->shard);
    gossip_dirty(s->gossip, 0);
    s->due_us = 0;
}

static inline bool has(struct side *s, const char *key) {
    shard_lock(s->shard);
    bool found = shard_find(s->shard, shard_ref(s->shard, bytes_str(key)), now(NULL).wall_ms);
    shard_unlock(s->shard);
    return found;
}

static inline size_t count_of(struct side *s, enum member_status status) {
    size_t count = gossip_members(s->gossip, NULL, 0), found = 0;
    struct member_info *all = mem_alloc(count * sizeof *all);
    gossip_members(s->gossip, all, count);
    for (size_t i = 0; i < count; i++) found += all[i].status == status;
    mem_free(all);
    return found;
}

static inline int count_links(const struct side *s) {
    int count = 0;
    for (int i = 0; i < GOSSIP_LINKS; i++) count += s->target[i] >= 0;
    return count;
}

static inline bool has_logged(struct side *s, const char *words) {
    buf_put_byte(&s->log, 0);
    s->log.len--;
    return strstr((const char *)s->log.data, words);
}

#endif
