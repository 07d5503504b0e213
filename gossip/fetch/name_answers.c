/* Answers NAME (key_names.c). A question with a pattern comes from a scan, which would have to fetch the value of each key that gets no
 * name. So its answer waits for keys on the SSD, which are read back a few at a time, and for busy shards. */
#include "core/glob.h"
#include "core/minmax.h"
#include "gossip/fetch/far_values.h"
#include "gossip/fetch/key_names.h"

#define ANSWER_BYTES (512U << 10)
#define WAITING_MAX 64U /* a further question is dropped, and its sender asks again */
#define READ_TOGETHER 64U
#define STALL_MS 2000
#define LOOK_US 250

struct asked_name {
    uint64_t index, hash;
    uint32_t shard;
};

struct name_answer {
    struct fifo_link link;
    struct replica_id to;
    uint64_t number;
    bool has_pattern;
    struct buf pattern;
    struct wire_writer w;
    struct buf keys;         /* array of struct asked_name */
    size_t next, pinned_end; /* the keys between these are being read back */
    int64_t progress_us;
};

static struct asked_name *keys_of(const struct name_answer *a) { return (struct asked_name *)(void *)a->keys.data; }
static size_t count_of(const struct name_answer *a) { return a->keys.len / sizeof(struct asked_name); }

static void put_name(struct name_answer *a, struct asked_name asked, uint64_t type, struct bytes name) {
    wire_u64(&a->w, asked.index + 1);
    wire_u64(&a->w, type);
    wire_bytes(&a->w, name);
}

/* Returns false if the key must wait. */
static bool answer_for(struct gossip *g, struct name_answer *a, struct asked_name asked, bool may_wait) {
    struct shard *shard = g->config.shards[asked.shard];
    if (!shard_view_try_lock(g, asked.shard)) {
        if (!may_wait) put_name(a, asked, KEY_NONE, bytes_str(""));
        return !may_wait;
    }
    const struct key *key = shard_listed_key(shard, asked.hash, g->now.wall_ms);
    bool waits = !key && may_wait && shard_is_spilled(shard, asked.hash);
    bool is_catching_up = a->has_pattern && !joining_has_writes(g);
    if (key && a->has_pattern && !glob_match(buf_bytes(&a->pattern), database_shown(key_name(key)), false))
        put_name(a, asked, KEY_NAME_MISMATCH, bytes_str(""));
    else if (key && a->w.body.len + key_name(key).len < ANSWER_BYTES)
        put_name(a, asked, key_type(shard, key), key_name(key));
    else if (key || (!waits && (is_catching_up || !fetch_can_tell(g, asked.shard, asked.hash))))
        put_name(a, asked, KEY_NONE, bytes_str(""));
    shard_unlock(shard);
    return !waits;
}

/* Sends the answer unless `to` is NULL, and frees it. */
static void finish(struct gossip *g, struct name_answer *a, struct member *to) {
    wire_u64(&a->w, 0);
    if (to)
        transfer_send(g, to, &a->w);
    else
        wire_fini(&a->w);
    fifo_remove(&g->services->key_names.answers, &a->link);
    buf_fini(&a->keys);
    buf_fini(&a->pattern);
    mem_free(a);
}

static bool may_queue(const struct fifo *answers, const struct name_answer *a) {
    size_t count = 0;
    for (const struct name_answer *other = fifo_first(answers); other; other = fifo_next(&other->link), count++)
        if (other->to.node == a->to.node && other->number == a->number) return false;
    return count < WAITING_MAX;
}

void key_names_read_question(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct fifo *answers = &g->services->key_names.answers;
    struct name_answer *a = mem_alloc(sizeof *a);
    *a = (struct name_answer){.to = from->id, .number = wire_read_u64(r)};
    for (struct asked_name asked; message_next_shard(g, r, &asked.shard);) {
        asked.index = wire_read_u64(r);
        asked.hash = wire_read_u64(r);
        buf_put(&a->keys, &asked, sizeof asked);
    }
    a->has_pattern = !r->bad && r->at < r->end;
    if (a->has_pattern) buf_put_bytes(&a->pattern, wire_read_bytes(r));
    r->bad |= a->pattern.len > KEY_NAMES_PATTERN_BYTES_MAX;
    message_begin(g, &a->w, MESSAGE_NAMED);
    wire_u64(&a->w, a->number);
    size_t waiting = 0;
    for (size_t i = 0; i < count_of(a) && !r->bad; i++)
        if (!answer_for(g, a, keys_of(a)[i], a->has_pattern)) keys_of(a)[waiting++] = keys_of(a)[i];
    a->keys.len = waiting * sizeof(struct asked_name);
    if (waiting && may_queue(answers, a))
        fifo_add(answers, &a->link, a);
    else
        finish(g, a, waiting || r->bad ? NULL : from);
}

static void set_pin(struct gossip *g, struct asked_name key, bool pins) {
    if (gossip_spill_memory(g)) g->config.pin(g->config.applied.self, key.hash, pins);
}

/* Returns true when all keys are answered. */
static bool go_on(struct gossip *g, struct name_answer *a) {
    if (!a->progress_us) a->progress_us = g->now.mono_us;
    bool may_wait = g->now.mono_us - a->progress_us < STALL_MS * MS;
    for (; a->next < count_of(a); a->next++, a->progress_us = g->now.mono_us) {
        while (a->pinned_end < min_u64(count_of(a), a->next + READ_TOGETHER)) set_pin(g, keys_of(a)[a->pinned_end++], true);
        assert(a->next < a->pinned_end);
        if (!answer_for(g, a, keys_of(a)[a->next], may_wait)) break;
        set_pin(g, keys_of(a)[a->next], false);
    }
    for (size_t i = a->next; i < a->pinned_end && gossip_spill_memory(g); i++) fetch_reads_back(g, keys_of(a)[i].shard, keys_of(a)[i].hash);
    return a->next == count_of(a);
}

int64_t name_answers_tick(struct gossip *g) {
    struct name_answer *a = fifo_first(&g->services->key_names.answers);
    if (!a) return INT64_MAX;
    if (go_on(g, a)) finish(g, a, member_known(g, a->to));
    return g->now.mono_us + LOOK_US;
}

void name_answers_free(struct gossip *g) {
    for (struct name_answer *a; (a = fifo_pop(&g->services->key_names.answers));) finish(g, a, NULL);
}
