/* Which cache lines do threads share? Four threads serve pipelines, in turn, and lines.h counts the lines that move between them.
 *
 *   make contention        all cases. A case that fails prints the places in the code */
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "net/engine/command.h"
#include "test/contention/lines.h"
#include "test/contention/stage.h"

#define BATCHES 50 /* of each thread */
#define PIPELINE 16
#define WARM_BATCHES 10
#define COMMANDS (BATCHES * PIPELINE * STAGE_THREADS)
#define TOTAL_COMMANDS 10U /* for each move of the sum of all memory. A small shard adds to it when its log has grown by 1 kB */

#define GET "GET %s\r\n"
#define SET "SET %s 0123456789012345678901234567890123456789\r\n"
#define LRU "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru\r\n"
#define HASH "HSET %s f 1 g 2\r\n"
#define LARGE_HASH "HINCRBY %s f 1\r\n"
#define SET_OF "SADD %s f g\r\n"
#define SORTED "ZADD %s 1 f 2 g\r\n"
#define TAGGED "SET %s v TAG t\r\n"
#define USER "ACL SETUSER u on >p +@read +@write ~k*\r\n"
#define PEER .plan.has_peer = true
#define LOG .plan.has_log = true
#define MEMCACHED .plan.is_memcached = true
#define HOT .is_hot = true

/* %s stands for a key: the thread's own one, or the hot one. */
static const struct example {
    const char *name, *request;
    const char *fill;               /* makes each key; NULL: SET */
    const char *first, *each_first; /* a command for the node, and one for each client */
    struct stage_plan plan;
    bool is_hot;
    bool is_contended; /* shows that the count finds contention */
} examples[] = {
    {"SET of one key", SET, HOT, .is_contended = true},
    {"GET", .request = GET},
    {"SET", .request = SET},
    {"SET with EX", .request = "SET %s v EX 1000\r\n"},
    {"INCR", "INCR %s\r\n", .fill = "INCR %s\r\n"},
    {"GET with maxmemory", GET, .first = LRU},
    {"SET with maxmemory", SET, .first = LRU},
    {"GET of a user", GET, .first = USER, .each_first = "AUTH u p\r\n"},
    {"SET of a user", SET, .first = USER, .each_first = "AUTH u p\r\n"},
    {"GET with tracking", GET, .each_first = "CLIENT TRACKING on\r\n"},
    {"SET with tracking", SET, .each_first = "CLIENT TRACKING on\r\n"},
    {"GET with idle times", GET, .first = "OBJECT IDLETIME k0\r\n"},
    {"GET of tagged keys after a purge", GET, TAGGED, .first = "PURGE other\r\n"},
    {"SET with a tag after a purge", TAGGED, .first = "PURGE other\r\n"},
    {"memcached's get", "get %s\r\n", MEMCACHED},
    {"memcached's set", "set %s 5 0 1\r\nv\r\n", MEMCACHED},
    {"GET with a peer", GET, PEER},
    {"SET with a peer", SET, PEER},
    {"GET with a peer and a log", GET, PEER, LOG},
    {"SET with a peer and a log", SET, PEER, LOG},
    {"SET with a log", SET, LOG},
    {"transaction with a log", "MULTI\r\nSET %1$s v\r\nEXPIRE %1$s 1000\r\nEXEC\r\n", LOG},
    {"hot GET", GET, HOT},
    {"hot GET of no key", GET, "DEL %s\r\n", HOT},
    {"hot GET with an expiry", GET, "SET %s v EX 1000\r\n", HOT},
    {"hot GET of a counter", GET, "INCR %s\r\n", HOT},
    {"hot GET with maxmemory", GET, HOT, .first = LRU},
    {"hot GET with idle times", GET, HOT, .first = "OBJECT IDLETIME k0\r\n"},
    {"hot GET of a user", GET, HOT, .first = USER, .each_first = "AUTH u p\r\n"},
    {"hot GET of a tagged key after a purge", GET, TAGGED, HOT, .first = "PURGE other\r\n"},
    {"hot GET with a peer and a log", GET, HOT, PEER, LOG},
    {"hot get and gets of memcached", "get %1$s\r\ngets %1$s\r\n", HOT, MEMCACHED},
    {"hot STRLEN, TTL, PTTL, TYPE", "STRLEN %1$s\r\nTTL %1$s\r\nPTTL %1$s\r\nTYPE %1$s\r\n", HOT},
    {"hot small hash", "HGET %1$s f\r\nHMGET %1$s f g\r\nHGETALL %1$s\r\nHEXISTS %1$s f\r\nHLEN %1$s\r\n", HASH, HOT},
    {"hot large hash", "HGET %1$s f\r\nHEXISTS %1$s f\r\nHLEN %1$s\r\n", LARGE_HASH, HOT},
    {"hot set", "SISMEMBER %1$s f\r\nSMEMBERS %1$s\r\nSCARD %1$s\r\n", SET_OF, HOT},
    {"hot sorted set", "ZSCORE %1$s f\r\nZCARD %1$s\r\n", SORTED, HOT},
    {"hot large sorted set", "ZSCORE %1$s f\r\nZCARD %1$s\r\n", "ZINCRBY %s 1 f\r\n", HOT},
};

static char keys[STAGE_THREADS][16];

static const char *with_key(const char *format, const char *key) {
    static char text[256];
    snprintf(text, sizeof text, format, key);
    return text;
}

/* The shards are neighbours, and one client makes all keys: so what belongs to different threads lies as close as it can. Only the keys
 * themselves are kept apart, by others between them. */
static void make_keys(const struct example *e) {
    char other[16];
    for (unsigned thread = 0, n = 0; thread < STAGE_THREADS; thread++) {
        do snprintf(keys[thread], sizeof keys[thread], "k%05u", n++);
        while (node_shard_of(stage_node(), bytes_str(keys[thread])) != thread);
        stage_tell(with_key(e->fill ? e->fill : SET, keys[thread]));
        for (unsigned made = 0; made < 40;) {
            snprintf(other, sizeof other, "k%05u", n++);
            if (node_shard_of(stage_node(), bytes_str(other)) != thread) continue;
            stage_tell(with_key(e->fill ? e->fill : SET, other));
            made++;
        }
    }
}

static void run_batches(const struct example *e, int batches) {
    for (int i = 0; i < batches * STAGE_THREADS; i++)
        stage_say(i % STAGE_THREADS, with_key(e->request, keys[e->is_hot ? 0 : i % STAGE_THREADS]), PIPELINE);
}

static bool peer_has_all(void) {
    for (int i = 0; i < 10; i++) stage_pass_ms(2);
    return node_write_count(stage_peer()) == node_write_count(stage_node());
}

static bool passes(const struct example *e) {
    lines_open();
    stage_open(e->plan);
    make_keys(e);
    if (e->first) stage_tell(e->first);
    for (int i = 0; i < STAGE_THREADS && e->each_first; i++) stage_say(i, e->each_first, 1);
    stage_pass_ms(20);
    run_batches(e, WARM_BATCHES);
    const struct mem_total *total = &stage_node()->memory;
    lines_begin(total->before_sums, offsetof(struct mem_total, behind_sums) - offsetof(struct mem_total, before_sums));
    run_batches(e, BATCHES);
    struct moves moves = lines_end();
    printf("%-40s %6llu moves and %3llu of the memory's sum in %d batches of %d\n", e->name, (unsigned long long)moves.all,
           (unsigned long long)moves.within, BATCHES * STAGE_THREADS, PIPELINE);
    if (e->is_contended) return moves.all >= (uint64_t)BATCHES * STAGE_THREADS;
    bool good = !moves.all && moves.within <= COMMANDS / TOTAL_COMMANDS;
    if (!good) lines_explain();
    return good && moves.accesses > (uint64_t)COMMANDS && (!e->plan.has_peer || peer_has_all());
}

static bool sends(const struct example *e, const struct command *c) {
    const char *bar = strchr(c->name, '|'), *name = c->as && bar ? bar + 1 : c->name;
    for (const char *line = e->request; *line; line = strchr(line, '\n') + 1)
        if (bytes_is(bytes_of(line, strcspn(line, " ")), name)) return e->plan.is_memcached == (c->as != NULL);
    return false;
}

/* A handler that runs without a lock must not write to its shard, and only a hot case shows that. */
static bool covers_shared_reads(void) {
    bool covers_all = true;
    for (size_t i = 0; i < command_count_all(); i++) {
        const struct command *c = command_at(i);
        bool covers = !c->shares;
        for (const struct example *e = examples; e < examples + sizeof examples / sizeof *e; e++)
            covers |= e->is_hot && !e->is_contended && sends(e, c);
        if (!covers) printf("FAILED %s has `shares` in its row, and no hot case\n", c->name);
        covers_all &= covers;
    }
    return covers_all;
}

int main(void) {
    int failed = 0, count = (int)(sizeof examples / sizeof *examples), status = 0;
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (int i = 0; i < count; i++) {
        pid_t child = fork();
        if (!child) {
            alarm(120);
            _exit(!passes(&examples[i]));
        }
        if (child > 0 && waitpid(child, &status, 0) == child && !status) continue;
        printf("FAILED %s\n", examples[i].name);
        failed++;
    }
    failed += !covers_shared_reads();
    printf("%d passed, %d failed\n", count + 1 - failed, failed);
    return failed != 0;
}
