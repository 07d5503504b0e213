#include "net/users/guesses.h"

#include <arpa/inet.h>
#include <sodium.h>
#include <stdio.h>

#include "core/locks.h"
#include "core/mem.h"

#define SLOTS 2048U
#define WAYS 4U                     /* associativity of the tables */
#define FIRST_US INT64_C(50000)     /* the first delay; each further guess doubles it */
#define APART_US INT64_C(20000)     /* the minimum gap between answers to one source, however many connections it has */
#define FORGET_US INT64_C(60000000) /* an entry expires this long after its last failure */
#define REMEMBERED 4U               /* wrong passwords kept per address and user */

enum source { BY_PAIR, BY_ADDRESS, BY_USER, SOURCES };
static const uint32_t free_guesses[SOURCES] = {5, 20, 50};

struct entry {
    uint64_t hash;
    uint32_t guesses, failures; /* failures include repeated passwords */
    int64_t failed_us, answer_us;
    uint32_t wrong[REMEMBERED];
};

struct guess_tables {
    uint64_t key[2];
    struct entry entries[SOURCES][SLOTS];
    uint64_t trusted[SLOTS]; /* pairs that have logged in; failures cannot push them out */
};

void guesses_init(struct guesses *g) {
    g->tables = NULL;
    lock_init(&g->lock, LOCK_GUESSES);
}

void guesses_fini(struct guesses *g) {
    mem_free(g->tables);
    pthread_mutex_destroy(&g->lock);
}

static uint64_t hash_of(const struct guess_tables *t, struct bytes text) {
    uint64_t hash;
    crypto_shorthash((uint8_t *)&hash, text.len ? text.data : (const uint8_t *)"", text.len, (const uint8_t *)t->key);
    return hash;
}

/* Leaves the port out. One machine has a whole /64 of IPv6, so only that prefix counts. */
static uint64_t hash_of_address(const struct guess_tables *t, const char *peer) {
    char host[INET6_ADDRSTRLEN];
    struct in6_addr six;
    const char *colon = strrchr(peer, ':'), *begin = peer + (*peer == '[');
    size_t len = *peer == '[' ? strcspn(begin, "]%") : colon ? (size_t)(colon - peer) : strlen(peer);
    snprintf(host, sizeof host, "%.*s", (int)len, begin);
    bool is_six = inet_pton(AF_INET6, host, &six) == 1 && !IN6_IS_ADDR_V4MAPPED(&six);
    return hash_of(t, is_six ? bytes_of(&six, 8) : bytes_str(host));
}

static uint32_t weight(const struct entry *e, int64_t now_us) { return now_us - e->failed_us < FORGET_US ? e->failures : 0; }

/* Returns a source's entry, or an empty one: with `keeps` it replaces the neighbour with the fewest failures, otherwise it is *spare. */
static struct entry *entry_of(struct entry *table, uint64_t hash, int64_t now_us, struct entry *spare, bool keeps) {
    struct entry *least = NULL;
    for (uint32_t i = 0; i < WAYS; i++) {
        struct entry *e = &table[(hash + i) % SLOTS];
        if (e->hash == hash && weight(e, now_us)) return e;
        if (!least || weight(e, now_us) < weight(least, now_us)) least = e;
    }
    if (!keeps) least = spare;
    *least = (struct entry){.hash = hash};
    return least;
}

static int64_t delay_us(uint32_t count, uint32_t free, int64_t longest_us) {
    if (count < free) return 0;
    int64_t us = FIRST_US << (count - free < 16 ? count - free : 16);
    return us < longest_us ? us : longest_us;
}

/* Schedules the answer after those already waiting. */
static int64_t queue(struct entry *e, int64_t us, int64_t now_us, int64_t longest_us) {
    if (!us) return 0;
    if (e->answer_us + APART_US - now_us > us) us = e->answer_us + APART_US - now_us;
    if (us > GUESSES_QUEUED * longest_us) us = GUESSES_QUEUED * longest_us;
    e->answer_us = now_us + us;
    return us;
}

static bool came_before(const struct entry *pair, uint32_t password) {
    for (uint32_t i = 0; i < REMEMBERED && i < pair->guesses; i++)
        if (pair->wrong[i] == password) return true;
    return false;
}

static void count_failure(struct entry *e, uint32_t password, bool is_new, int64_t now_us) {
    if (is_new) e->wrong[e->guesses % REMEMBERED] = password;
    e->guesses += is_new && e->guesses < UINT32_MAX;
    e->failures += e->failures < UINT32_MAX;
    e->failed_us = now_us;
}

static int64_t note(struct guess_tables *t, const struct guess *guess, int64_t now_us, int64_t longest_us) {
    uint64_t hashes[SOURCES] = {0, hash_of_address(t, guess->peer), hash_of(t, guess->user)};
    hashes[BY_PAIR] = hash_of(t, bytes_of(&hashes[BY_ADDRESS], 2 * sizeof *hashes));
    uint64_t *trusted = &t->trusted[hashes[BY_PAIR] % SLOTS];
    uint32_t password = (uint32_t)hash_of(t, guess->password);
    struct entry spare, *pair = entry_of(t->entries[BY_PAIR], hashes[BY_PAIR], now_us, &spare, !guess->is_right);
    bool is_new = guess->is_right || !came_before(pair, password);
    int64_t most_us = is_new ? 0 : delay_us(pair->failures, free_guesses[BY_PAIR], longest_us);
    for (enum source source = 0; source < SOURCES; source++) {
        struct entry *e = entry_of(t->entries[source], hashes[source], now_us, &spare, !guess->is_right);
        bool counts = is_new && (source == BY_PAIR || *trusted != hashes[BY_PAIR]);
        int64_t us = counts ? queue(e, delay_us(e->guesses, free_guesses[source], longest_us), now_us, longest_us) : 0;
        if (us > most_us) most_us = us;
        if (!guess->is_right && (is_new || source == BY_PAIR)) count_failure(e, password, is_new, now_us);
    }
    if (guess->is_right) *trusted = hashes[BY_PAIR];
    return most_us;
}

int64_t guesses_note(struct guesses *g, const struct guess *guess, const struct clock_port *clock, int64_t longest_us) {
    if (!longest_us) return 0;
    pthread_mutex_lock(&g->lock);
    if (!g->tables) {
        g->tables = mem_zero(1, sizeof *g->tables);
        for (int i = 0; i < 2; i++) g->tables->key[i] = clock->entropy(clock->self);
    }
    int64_t us = note(g->tables, guess, clock->now(clock->self).mono_us, longest_us);
    pthread_mutex_unlock(&g->lock);
    return us;
}
