/* Gets back values that this node has evicted (lattice/storage/ghosts.h).
 *
 *   FETCH   := (shard + 1, key hash)* 0            the sender has evicted these keys, and a client wants them
 *   FETCHED := (shard + 1, key hash, key)* 0       what the asked node has of each; it may be nothing
 *
 * The nearest member is asked first. If it has evicted the key as well, or does not answer soon, the next one is asked. When all have answered and
 * none has the value, that is remembered for a while, so that clients that ask again get their answer at once.
 *
 * Nothing else depends on these messages. The receiver takes a value only in place of the ghost of the same write.
 *
 * `lock` guards the table of fetches. It is taken last, so shards may be locked. */
#include <assert.h>

#include "gossip/services/services.h"

#define TRIES 8u          /* members that are asked for one key */
#define FETCHES_MAX 4096u /* at one time */
#define ANSWER_BYTES (64u << 10) /* short keys are sent together, in messages of about this size */
#define PATIENCE_MS 5     /* besides four round trips */
#define REMEMBER_MS 1000
#define GIVE_UP_MS 2000 /* if some do not answer */
#define TICK_MS 5

enum fetch_state { FETCH_WANTED, FETCH_ASKED, FETCH_VAIN };

struct fetch {
    uint64_t key_hash;
    uint32_t shard;
    enum fetch_state state;
    int64_t since_us; /* of the state */
    int64_t patience_us;
    int64_t wanted_us; /* when gossip_fetch was last called for it */
    uint32_t rounds;   /* how often all members were asked in vain, since messages may be lost */
    uint64_t asked[TRIES]; /* nodes */
    uint32_t tries;        /* how many were asked in this round */
    uint32_t silent;       /* a bit for each of them that has not answered. Answers may come twice, so they are not counted */
};

static bool has_hash(void *item, const void *hash) { return ((struct fetch *)item)->key_hash == *(const uint64_t *)hash; }

static struct fetch *find(const struct fetches *f, uint64_t key_hash) { return table_find(&f->keys, key_hash, has_hash, &key_hash); }

static void set_state(struct fetches *f, struct fetch *fetch, enum fetch_state state, int64_t now_us) {
    f->wanted -= fetch->state == FETCH_WANTED;
    fetch->state = state;
    fetch->since_us = now_us;
    f->wanted += state == FETCH_WANTED;
    atomic_store(&f->any_wanted, f->wanted > 0);
}

static void drop(struct fetches *f, struct fetch *fetch) {
    set_state(f, fetch, FETCH_VAIN, 0);
    table_remove(&f->keys, fetch->key_hash, fetch, &f->account);
    mem_free(fetch);
    if (!f->keys.count) table_fini(&f->keys, &f->account);
}

bool gossip_fetch(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->lock);
    struct fetch *fetch = find(f, key_hash);
    bool vain = fetch && fetch->state == FETCH_VAIN, runs = !vain && (fetch || f->keys.count < FETCHES_MAX);
    if (vain && now_us - fetch->since_us > REMEMBER_MS * MS) {
        drop(f, fetch);
        fetch = NULL;
        runs = true;
    }
    if (!fetch && runs) {
        fetch = mem_alloc(sizeof *fetch);
        *fetch = (struct fetch){.key_hash = key_hash, .shard = shard, .state = FETCH_VAIN, .wanted_us = now_us};
        table_insert(&f->keys, key_hash, fetch, &f->account);
        set_state(f, fetch, FETCH_WANTED, now_us);
    }
    if (fetch && runs) fetch->wanted_us = now_us;
    pthread_mutex_unlock(&f->lock);
    if (runs) gossip_hurry(g);
    return runs;
}

/* ------------------------------------------------------------------- asking */

static bool was_asked(const struct fetch *fetch, const struct member *m) {
    for (uint32_t i = 0; i < fetch->tries; i++)
        if (fetch->asked[i] == m->id.node) return true;
    return false;
}

static bool is_nearer(const struct member *a, const struct member *b) { return a->near != b->near ? a->near : a->ack_us < b->ack_us; }

static struct member *next_member(const struct gossip *g, const struct fetch *fetch) {
    struct member *best = NULL;
    for (uint32_t i = 0; i < g->member_count && fetch->tries < TRIES; i++) {
        struct member *m = g->members[i];
        if (m->up && member_counts(m) && !was_asked(fetch, m) && (!best || is_nearer(m, best))) best = m;
    }
    return best;
}

#define ROUNDS_MOST 7u /* each one takes twice as long as the one before, up to this one */

static struct member *next_round(const struct gossip *g, struct fetch *fetch) {
    fetch->tries = fetch->silent = 0;
    fetch->rounds += fetch->rounds < ROUNDS_MOST;
    return next_member(g, fetch);
}

struct asking {
    struct member *member; /* NULL: no message has begun */
    struct wire_writer w;
};

static void ask_end(struct gossip *g, struct asking *a) {
    if (!a->member) return;
    wire_u64(&a->w, 0);
    transfer_send(g, a->member, &a->w);
    a->member = NULL;
}

static void ask(struct gossip *g, struct asking *a, struct member *m, struct fetch *fetch) {
    if (a->member != m) {
        ask_end(g, a);
        a->member = m;
        message_begin(g, &a->w, MESSAGE_FETCH);
    }
    wire_u64(&a->w, fetch->shard + 1);
    wire_u64(&a->w, fetch->key_hash);
    fetch->silent |= 1u << fetch->tries;
    fetch->asked[fetch->tries++] = m->id.node;
    int64_t patience_us = (PATIENCE_MS * MS + 4 * round_trip_us(m)) << fetch->rounds;
    fetch->patience_us = patience_us < GIVE_UP_MS * MS ? patience_us : GIVE_UP_MS * MS;
    set_state(&g->services->fetches, fetch, FETCH_ASKED, g->now.mono_us);
    g->stats.fetches_sent++;
}

/* The table does not change on the way, except that old fetches are dropped at the end. */
static bool look_at_all(struct gossip *g, bool all) {
    struct fetches *f = &g->services->fetches;
    struct asking asking = {0};
    struct fetch *fetch, *old[64];
    size_t old_count = 0;
    bool failed = false;
    for (size_t at = 0; (fetch = table_next(&f->keys, &at));) {
        int64_t age_us = g->now.mono_us - fetch->since_us;
        if (fetch->state == FETCH_VAIN && age_us > REMEMBER_MS * MS && old_count < 64) old[old_count++] = fetch;
        if (fetch->state == FETCH_VAIN || (fetch->state == FETCH_ASKED && (!all || age_us < fetch->patience_us))) continue;
        struct member *m = next_member(g, fetch);
        if (!m && fetch->state == FETCH_ASKED && fetch->silent) m = next_round(g, fetch);
        bool over = !m && (!fetch->silent || g->now.mono_us - fetch->wanted_us > GIVE_UP_MS * MS);
        if (m) ask(g, &asking, m, fetch);
        else set_state(f, fetch, over ? FETCH_VAIN : FETCH_ASKED, g->now.mono_us);
        failed = failed || over;
    }
    ask_end(g, &asking);
    while (old_count) drop(f, old[--old_count]);
    return failed;
}

static int64_t look(struct gossip *g, bool all) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->lock);
    bool failed = f->keys.count && look_at_all(g, all), more = f->keys.count > 0;
    pthread_mutex_unlock(&f->lock);
    if (failed && g->config.fetched) g->config.fetched(g->config.arg);
    return more ? g->now.mono_us + TICK_MS * MS : INT64_MAX;
}

void fetches_send(struct gossip *g) {
    if (atomic_load_explicit(&g->services->fetches.any_wanted, memory_order_relaxed)) g->services->fetches.next_us = look(g, false);
}

int64_t fetches_tick(struct gossip *g) {
    struct fetches *f = &g->services->fetches;
    if (g->now.mono_us >= f->next_us || atomic_load_explicit(&f->any_wanted, memory_order_relaxed)) f->next_us = look(g, true);
    return f->next_us;
}

/* ---------------------------------------------------------------- answering */

void fetch_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct wire_writer w;
    bool open = false;
    for (uint32_t s; message_next_shard(g, r, &s);) {
        uint64_t key_hash = wire_read_u64(r);
        if (r->bad) break;
        if (!shard_view_enter(g, s)) continue; /* a slow script has it; the sender asks again */
        if (!open) message_begin(g, &w, MESSAGE_FETCHED);
        struct shard *shard = g->config.shards[s];
        wire_u64(&w, s + 1);
        wire_u64(&w, key_hash);
        shard_write_key(shard, &w, key_hash);
        shard_unlock(shard);
        open = w.body.len < ANSWER_BYTES;
        if (open) continue;
        wire_u64(&w, 0);
        transfer_send(g, from, &w);
    }
    if (!open) return;
    wire_u64(&w, 0);
    transfer_send(g, from, &w);
}

/* The member has sent what it has of the key. If some of it is still missing, the next member is asked. */
static void note_answer(struct gossip *g, uint64_t key_hash, const struct member *from, bool complete) {
    struct fetches *f = &g->services->fetches;
    pthread_mutex_lock(&f->lock);
    struct fetch *fetch = find(f, key_hash);
    for (uint32_t i = 0; fetch && i < fetch->tries; i++)
        if (fetch->asked[i] == from->id.node) fetch->silent &= ~(1u << i);
    if (fetch && complete) drop(f, fetch);
    else if (fetch && fetch->state == FETCH_ASKED && fetch->asked[fetch->tries - 1] == from->id.node) set_state(f, fetch, FETCH_WANTED, g->now.mono_us);
    pthread_mutex_unlock(&f->lock);
}

void fetched_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    bool any = false;
    for (uint32_t s; message_next_shard(g, r, &s);) {
        uint64_t key_hash = wire_read_u64(r);
        if (r->bad) break;
        struct shard *shard = g->config.shards[s];
        if (!shard_view_enter(g, s)) break; /* a slow script has it; this key and the rest are asked for again */
        if (shard_read_key(shard, r) != STATUS_OK) r->bad = true;
        bool complete = !shard_has_ghosts(shard, key_hash);
        shard_unlock(shard);
        if (r->bad) break;
        note_answer(g, key_hash, from, complete);
        any = any || complete;
        g->stats.fetches_answered += complete;
    }
    if (any && g->config.fetched) g->config.fetched(g->config.arg);
    fetches_send(g);
}

void fetches_init(struct gossip *g) { pthread_mutex_init(&g->services->fetches.lock, NULL); }

void fetches_free(struct gossip *g) {
    struct fetches *f = &g->services->fetches;
    struct fetch *fetch;
    for (size_t at = 0; (fetch = table_next(&f->keys, &at));) mem_free(fetch);
    table_fini(&f->keys, &f->account);
    pthread_mutex_destroy(&f->lock);
}
