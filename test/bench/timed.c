/* Bytes that a key with an expiry asks for, averaged over names of 8 to 39 bytes and values of 1 to 97. The log is not counted. */
#include <stdio.h>

#include "lattice/cache/state.h"
#include "lattice/shard.h"
#include "test/bench/keys.h"

enum { KEYS = 200000, KEYS_A_MS = 100, HOUR_MS = 3600000 };
#define START_MS INT64_C(1800000000000)

enum load { SET_EX, GETEX, COUNTER, HASH, LOADS };
static const char *const NAMES[LOADS] = {"SET EX", "SET EX, GETEX", "INCR, EXPIRE, INCR", "HSET of 3 fields, EXPIRE, HSET"};

static void make(struct shard *shard, enum load load, struct key_ref ref, struct bytes value, int64_t now_ms) {
    if (load == SET_EX || load == GETEX) {
        shard_set_until(shard, ref, value, now_ms + HOUR_MS, now_ms);
        return;
    }
    if (load == COUNTER) shard_increase(shard, ref, fixed_from_i64(1), now_ms);
    for (int i = 0; load == HASH && i < 3; i++) shard_write_field(shard, ref, KEY_HASH, bytes_of(&"abc"[i], 1), value, now_ms);
    shard_expire(shard, ref, now_ms + HOUR_MS, now_ms);
}

static void change(struct shard *shard, enum load load, struct key_ref ref, struct bytes value, int64_t now_ms) {
    if (load == GETEX) shard_expire(shard, ref, now_ms + HOUR_MS, now_ms);
    if (load == COUNTER) shard_increase(shard, ref, fixed_from_i64(1), now_ms);
    if (load == HASH) shard_write_field(shard, ref, KEY_HASH, bytes_of("b", 1), value, now_ms);
}

static void measure(const struct shard_config *config, enum load load) {
    static struct keys keys;
    struct shard *shards[SHARDS];
    uint64_t asked = 0, held = 0;
    for (uint32_t s = 0; s < SHARDS; s++) shards[s] = shard_new(s, config);
    for (uint64_t i = 0; i < 2 * (uint64_t)KEYS; i++) {
        uint64_t n = i % KEYS;
        keys.name_len = 8 + n % 32;
        keys.value_len = 1 + n % 97;
        struct bytes name = keys_name(&keys, n);
        struct shard *shard = keys_shard(&keys, shards, name);
        shard_lock(shard);
        (i < KEYS ? make : change)(shard, load, shard_ref(shard, name), keys_value(&keys, i), START_MS + (int64_t)(i / KEYS_A_MS));
        shard_unlock(shard);
    }
    for (uint32_t s = 0; s < SHARDS; s++) {
        asked += shards[s]->account.bytes;
        held += shards[s]->account.held;
        shard_free(shards[s]);
    }
    printf("%-32s %6.1f bytes asked for, %6.1f as malloc rounds them\n", NAMES[load], (double)asked / KEYS, (double)held / KEYS);
}

int main(void) {
    struct replicas *replicas = replicas_new();
    struct shard_config config = {.replicas = replicas, .log_bytes_max = (64U << 20) / SHARDS};
    if (replicas_intern(replicas, (struct replica_id){1, 1}, &config.self) != STATUS_OK) return 1;
    for (enum load load = 0; load < LOADS; load++) measure(&config, load);
    replicas_free(replicas);
    return 0;
}
