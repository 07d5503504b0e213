/* Hit ratios: how many requests find their key when a cache holds a part of the keys.
 *
 *   hits [requests] [keys] [room, in keys]
 *
 * The same requests go to shards of this server, and to small models of other caches: Redis's LRU and LFU (with exact
 * times, which Redis does not have), SIEVE (Zhang et al. 2024), S3-FIFO (Yang et al. 2023), and W-TinyLFU (Einziger et al. 2017). A key that is
 * missed is stored. All values have the same size. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "lattice/shard.h"
#include "test/bench/keys.h"

enum { PARTS = 8, ROUND_BYTES = 1024 }; /* a node also evicts some 32 keys at a time */

static uint32_t keys, room; /* keys are numbers below `keys`; a cache has room for `room` of them */
static struct rng rng;

/* A cache says whether it had the key, and stores it if not. */
struct cache {
    const char *name;
    void (*open)(void);
    bool (*get)(uint32_t key);
    void (*close)(void);
};

static void *zeroed(size_t size) {
    void *all = calloc(keys + 1, size);
    if (!all) abort();
    return all;
}

/* -------------------------------------------------------------- this server */

static struct {
    struct replicas *replicas;
    struct shard *shards[PARTS];
    uint64_t requests;
} ours;

static void ours_open(void) {
    ours.replicas = replicas_new();
    struct shard_config config = {.replicas = ours.replicas, .log_bytes_max = 1 << 16};
    if (replicas_intern(ours.replicas, (struct replica_id){1, 1}, &config.self) != STATUS_OK) abort();
    for (uint32_t i = 0; i < PARTS; i++) {
        ours.shards[i] = shard_new(i, &config);
        shard_watch_use(ours.shards[i], true);
    }
}

static bool ours_get(uint32_t key) {
    char name[16];
    struct eviction how = {.by = EVICT_UNUSED, .how = EVICT_KEYS};
    struct key_ref ref = shard_ref(ours.shards[0], bytes_of(name, (size_t)snprintf(name, sizeof name, "%u", key)));
    struct shard *shard = ours.shards[(ref.hash & UINT32_MAX) * PARTS >> 32];
    if (++ours.requests % 1024 == 0)
        for (int i = 0; i < PARTS; i++) shard_watch_use(ours.shards[i], true);
    if (shard_find(shard, ref, 1)) return true;
    shard_set(shard, ref, bytes_str("value"), false, 1);
    uint64_t count = 0;
    for (int i = 0; i < PARTS; i++) count += shard_key_count(ours.shards[i]);
    while (count > room) {
        size_t gone = shard_evict(ours.shards[rng_below(&rng, PARTS)], &how, &rng, ROUND_BYTES, 1);
        count -= gone;
    }
    return false;
}

static void ours_close(void) {
    for (uint32_t i = 0; i < PARTS; i++) shard_free(ours.shards[i]);
    replicas_free(ours.replicas);
}

/* ----------------------------------------------------- Redis: a pool of samples */

enum { REDIS_SAMPLES = 5, POOL = 16, LFU_START = 5, LFU_FACTOR = 10, LFU_DECAY = 600000 /* requests in a minute, at 10,000 a second */ };

static struct {
    uint32_t *held, *place; /* keys in the cache; where each is, from 1 on */
    uint64_t *used;         /* when */
    uint8_t *often;
    uint32_t count;
    uint64_t now;
    bool lfu;
    struct {
        uint32_t key;
        double idle;
    } pool[POOL];
    uint32_t pooled;
} redis;

static void redis_open(bool lfu) {
    memset(&redis, 0, sizeof redis);
    redis.held = zeroed(4);
    redis.place = zeroed(4);
    redis.used = zeroed(8);
    redis.often = zeroed(1);
    redis.lfu = lfu;
}
static void redis_lru_open(void) { redis_open(false); }
static void redis_lfu_open(void) { redis_open(true); }

static uint8_t decayed(uint32_t key) {
    uint64_t minutes = (redis.now - redis.used[key]) / LFU_DECAY;
    return minutes > redis.often[key] ? 0 : (uint8_t)(redis.often[key] - minutes);
}

static double idle_of(uint32_t key) { return redis.lfu ? 255 - decayed(key) : (double)(redis.now - redis.used[key]); }

static void pool_add(uint32_t key) {
    double idle = idle_of(key);
    uint32_t at = 0;
    for (uint32_t i = 0; i < redis.pooled; i++)
        if (redis.pool[i].key == key) return;
    while (at < redis.pooled && redis.pool[at].idle < idle) at++;
    if (redis.pooled == POOL) {
        if (!at) return;
        memmove(&redis.pool[0], &redis.pool[1], --at * sizeof *redis.pool);
    } else {
        memmove(&redis.pool[at + 1], &redis.pool[at], (redis.pooled++ - at) * sizeof *redis.pool);
    }
    redis.pool[at].key = key;
    redis.pool[at].idle = idle;
}

static void redis_evict(void) {
    for (;;) {
        for (int i = 0; i < REDIS_SAMPLES; i++) pool_add(redis.held[rng_below(&rng, redis.count)]);
        while (redis.pooled) {
            uint32_t key = redis.pool[--redis.pooled].key, place = redis.place[key];
            if (!place) continue;
            redis.held[place - 1] = redis.held[--redis.count];
            redis.place[redis.held[place - 1]] = place;
            redis.place[key] = 0;
            return;
        }
    }
}

static bool redis_get(uint32_t key) {
    redis.now++;
    bool had = redis.place[key];
    if (had) {
        uint8_t count = decayed(key);
        double base = count > LFU_START ? count - LFU_START : 0;
        redis.often[key] = (uint8_t)(count + (count < 255 && (double)rng_below(&rng, 1 << 30) / (1 << 30) < 1 / (base * LFU_FACTOR + 1)));
    } else {
        if (redis.count == room) redis_evict();
        redis.held[redis.count++] = key;
        redis.place[key] = redis.count;
        redis.often[key] = LFU_START;
    }
    redis.used[key] = redis.now;
    return had;
}

static void redis_close(void) {
    free(redis.held);
    free(redis.place);
    free(redis.used);
    free(redis.often);
}

/* ------------------------------------------------------------------- queues */

/* Doubly linked lists of keys. Each key is in one list at most. Key + 1 is its number; 0 is none. */
struct list {
    uint32_t first, last, count;
};
static struct {
    uint32_t *next, *before;
    uint8_t *in, *seen; /* which list it is in, 0: none; how often it was used */
} links;

static void links_open(void) {
    links.next = zeroed(4);
    links.before = zeroed(4);
    links.in = zeroed(1);
    links.seen = zeroed(1);
}
static void links_close(void) {
    free(links.next);
    free(links.before);
    free(links.in);
    free(links.seen);
}

static void list_push(struct list *l, uint32_t key, uint8_t in) { /* at the front */
    uint32_t n = key + 1;
    links.next[key] = l->first;
    links.before[key] = 0;
    if (l->first) links.before[l->first - 1] = n;
    else l->last = n;
    l->first = n;
    l->count++;
    links.in[key] = in;
}

static void list_remove(struct list *l, uint32_t key) {
    uint32_t next = links.next[key], before = links.before[key];
    if (next) links.before[next - 1] = before;
    else l->last = before;
    if (before) links.next[before - 1] = next;
    else l->first = next;
    l->count--;
    links.in[key] = 0;
}

static struct list a, b, c; /* what they are for depends on the cache */
static uint32_t hand;

static void lists_open(void) {
    links_open();
    a = b = c = (struct list){0};
    hand = 0;
}

/* -------------------------------------------------------------------- SIEVE */

static bool sieve_get(uint32_t key) {
    if (links.in[key]) {
        links.seen[key] = 1;
        return true;
    }
    if (a.count == room) {
        uint32_t at = hand ? hand : a.last;
        while (links.seen[at - 1]) {
            links.seen[at - 1] = 0;
            at = links.before[at - 1] ? links.before[at - 1] : a.last;
        }
        hand = links.before[at - 1];
        list_remove(&a, at - 1);
    }
    links.seen[key] = 0;
    list_push(&a, key, 1);
    return false;
}

/* ------------------------------------------------------------------ S3-FIFO */

enum { SMALL = 1, MAIN, GHOST };

static void s3_evict_main(void) {
    for (;;) {
        uint32_t key = b.last - 1;
        list_remove(&b, key);
        if (!links.seen[key]) return;
        links.seen[key]--;
        list_push(&b, key, MAIN);
    }
}

static void s3_evict(void) {
    if (a.count < room / 10 && b.count) {
        s3_evict_main();
        return;
    }
    while (a.count) {
        uint32_t key = a.last - 1;
        list_remove(&a, key);
        if (links.seen[key] > 1) {
            links.seen[key] = 0;
            list_push(&b, key, MAIN);
            if (b.count > room - room / 10) s3_evict_main();
            if (a.count + b.count < room) return;
            continue;
        }
        if (c.count >= room - room / 10) list_remove(&c, c.last - 1);
        list_push(&c, key, GHOST);
        return;
    }
    s3_evict_main();
}

static bool s3_get(uint32_t key) {
    uint8_t in = links.in[key];
    if (in == SMALL || in == MAIN) {
        if (links.seen[key] < 3) links.seen[key]++;
        return true;
    }
    if (in == GHOST) list_remove(&c, key);
    while (a.count + b.count >= room) s3_evict();
    links.seen[key] = 0;
    list_push(in == GHOST ? &b : &a, key, in == GHOST ? MAIN : SMALL);
    return false;
}

/* --------------------------------------------------------------- W-TinyLFU */

enum { WINDOW = 1, PROBATION, PROTECTED };
static uint8_t *sketch;
static uint32_t sketch_mask, sketched;

static uint32_t row_of(uint32_t key, uint64_t row) {
    uint64_t state = key * UINT64_C(0x9e3779b97f4a7c15) + row * UINT64_C(0x632be59bd9b4e019);
    return (uint32_t)(rng_mix(&state) & sketch_mask) + (uint32_t)row * (sketch_mask + 1);
}

static uint8_t frequency(uint32_t key) {
    uint8_t least = 255;
    for (uint64_t row = 0; row < 4; row++)
        if (sketch[row_of(key, row)] < least) least = sketch[row_of(key, row)];
    return least;
}

static void sketch_add(uint32_t key) {
    for (uint64_t row = 0; row < 4; row++) {
        uint8_t *count = &sketch[row_of(key, row)];
        if (*count < 15) ++*count;
    }
    if (++sketched < 10 * room) return;
    for (uint32_t i = 0; i < 4 * (sketch_mask + 1); i++) sketch[i] /= 2;
    sketched /= 2;
}

static void tiny_open(void) {
    lists_open();
    for (sketch_mask = 1; sketch_mask < room; sketch_mask = sketch_mask * 2 + 1) {}
    sketch = calloc(4, (size_t)sketch_mask + 1);
    if (!sketch) abort();
    sketched = 0;
}

static void tiny_close(void) {
    free(sketch);
    links_close();
}

static bool tiny_get(uint32_t key) {
    uint8_t in = links.in[key];
    uint32_t window = room / 100 + 1, protected = (room - window) * 4 / 5;
    sketch_add(key);
    if (in) {
        list_remove(in == WINDOW ? &a : in == PROBATION ? &b : &c, key);
        list_push(in == WINDOW ? &a : &c, key, in == WINDOW ? WINDOW : PROTECTED);
        if (c.count > protected) {
            uint32_t down = c.last - 1;
            list_remove(&c, down);
            list_push(&b, down, PROBATION);
        }
        return true;
    }
    list_push(&a, key, WINDOW);
    if (a.count <= window) return false;
    uint32_t candidate = a.last - 1;
    list_remove(&a, candidate);
    if (a.count + b.count + c.count + 1 > room) {
        uint32_t victim = b.last ? b.last - 1 : c.last - 1;
        if (frequency(candidate) <= frequency(victim)) return false;
        list_remove(b.last ? &b : &c, victim);
    }
    list_push(&b, candidate, PROBATION);
    return false;
}

/* ----------------------------------------------------------------- requests */

static double *sums; /* of the weights of keys 0 to i */

static void zipf_init(double skew) {
    sums = zeroed(sizeof *sums);
    for (uint32_t i = 0; i < keys; i++) sums[i] = (i ? sums[i - 1] : 0) + pow(i + 1, -skew);
}

static uint32_t zipf(void) {
    double at = (double)(rng_next(&rng) >> 11) / (double)(UINT64_C(1) << 53) * sums[keys - 1];
    uint32_t low = 0, high = keys - 1;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (sums[middle] < at) low = middle + 1;
        else high = middle;
    }
    return low;
}

enum requests { PLAIN, SCANS, LOOP, SHIFTS };

static uint32_t request(enum requests kind, uint64_t i) {
    if (kind == LOOP) return (uint32_t)(i % (room + room / 4)); /* a quarter too many */
    if (kind == SCANS && i / room % 5 == 4) return (uint32_t)((keys - 1) - i % (keys / 2)); /* a fifth of the time, keys that are seldom used */
    uint32_t key = zipf();
    return kind == SHIFTS ? (uint32_t)((key + i / (20 * (uint64_t)room) * (keys / 50)) % keys) : key; /* other keys are popular after a while */
}

int main(int argc, char **argv) {
    static const struct cache caches[] = {{"anneal", ours_open, ours_get, ours_close},
                                          {"redis lru", redis_lru_open, redis_get, redis_close}, {"redis lfu", redis_lfu_open, redis_get, redis_close},
                                          {"SIEVE", lists_open, sieve_get, links_close}, {"S3-FIFO", lists_open, s3_get, links_close},
                                          {"W-TinyLFU", tiny_open, tiny_get, tiny_close}};
    static const struct {
        const char *name;
        enum requests kind;
        double skew;
    } sequences[] = {{"zipf 0.7", PLAIN, 0.7}, {"zipf 0.9", PLAIN, 0.9}, {"zipf 1.1", PLAIN, 1.1}, {"zipf 0.9 + scans", SCANS, 0.9},
                     {"zipf 0.9, shifting", SHIFTS, 0.9}, {"zipf 1.1, shifting", SHIFTS, 1.1}, {"loop", LOOP, 0}};
    enum { CACHES = sizeof caches / sizeof *caches, SEQUENCES = sizeof sequences / sizeof *sequences };
    uint64_t requests = argument(argc, argv, 1, 1000000);
    keys = (uint32_t)argument(argc, argv, 2, 200000);
    room = (uint32_t)argument(argc, argv, 3, 20000);
    if (room < 100 || keys < 2 * room) return fprintf(stderr, "hits [requests] [keys] [room]: at least 100 keys of room, and twice as many keys\n"), 1;
    printf("%-20s", "hits, percent");
    for (int k = 0; k < CACHES; k++) printf("%11s", caches[k].name);
    printf("\n");
    for (int s = 0; s < SEQUENCES; s++) {
        printf("%-20s", sequences[s].name);
        zipf_init(sequences[s].skew);
        for (int k = 0; k < CACHES; k++) {
            uint64_t hits = 0;
            uint32_t *asked = malloc(requests * sizeof *asked);
            rng_seed(&rng, 7);
            for (uint64_t i = 0; i < requests; i++) asked[i] = request(sequences[s].kind, i);
            caches[k].open();
            for (uint64_t i = 0; i < requests; i++) hits += caches[k].get(asked[i]) && i >= requests / 5; /* the first fifth fills the cache */
            caches[k].close();
            free(asked);
            printf("%11.2f", 100 * (double)hits / (double)(requests - requests / 5));
            fflush(stdout);
        }
        free(sums);
        printf("\n");
    }
    return 0;
}
