/* Checks databases. The model checks the keys m0, m1 ... of database 0. Clients use keys with the same names in others:
 *
 *   1 and 2   All values begin with the number of the database, and so must all that is read there. FLUSHDB empties these databases, and must
 *             leave database 0 as the model knows it.
 *   3         Keys are only ever written. A node that has shown one must go on showing it, whatever else is flushed, until FLUSHALL or
 *             eviction removes it.
 *   4 and 5   SWAPDB exchanges them, MOVE and COPY write to them. Nodes must agree on them in the end. */
#include <stdio.h>

#include "sim/judges/far_values.h"
#include "sim/judges/run.h"

#define KEYS 6u
enum { OWN = 1, OWNS = 2, KEPT = 3, SWAPPED = 4 };

bool select_database(struct run *r, uint32_t index, unsigned database) {
    char number[8];
    snprintf(number, sizeof number, "%u", database);
    return client_ask(r, index, 2, (const char *[]){"SELECT", number}).data[0] == '+';
}

static void must_be_own(struct run *r, uint32_t index, unsigned database, struct bytes reply) {
    char text[64];
    while (reply.data[0] != '-' && next_text(&reply, text, sizeof text)) {
        r->counts.own_values++;
        if ((unsigned)(text[0] - '0') != database) run_fail(r, index, "database %u shows %s, which was written to another one", database, text);
    }
}

static void use_own(struct run *r, uint32_t index, unsigned database) {
    struct rng *rng = world_rng(r->world);
    char key[16], set[16], value[16];
    name_key(key, sizeof key, 'm', rng_below(rng, KEYS));
    name_key(set, sizeof set, 'u', rng_below(rng, KEYS));
    snprintf(value, sizeof value, "%u:%u", database, (unsigned)rng_below(rng, 100));
    switch (rng_below(rng, 8)) {
    case 0:
    case 1: client_ask(r, index, 3, (const char *[]){"SET", key, value}); break;
    case 2: client_ask(r, index, 3, (const char *[]){"SADD", set, value}); break;
    case 3: client_ask(r, index, 2, (const char *[]){"DEL", rng_percent(rng, 50) ? key : set}); break;
    case 4: must_be_own(r, index, database, client_ask(r, index, 2, (const char *[]){"SMEMBERS", set})); break;
    default: must_be_own(r, index, database, client_ask(r, index, 2, (const char *[]){"GET", key}));
    }
}

static void use_kept(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    struct kept *kept = &r->kept[index];
    uint64_t number = rng_below(rng, KEYS);
    char key[16];
    name_key(key, sizeof key, 'm', number);
    if (rng_percent(rng, 30)) client_ask(r, index, 3, (const char *[]){"SET", key, "3"});
    struct bytes reply = client_ask(r, index, 2, (const char *[]){"EXISTS", key});
    const struct node *node = world_node(r->world, index);
    if (!node || reply.data[0] != ':') return;
    struct replica_id self = self_of(node);
    if (replica_id_compare(kept->self, self) != 0) *kept = (struct kept){.self = self};
    bool shown = reply.data[1] == '1', had = kept->keys >> number & 1;
    r->counts.kept_keys += shown && had;
    if (!shown && had && !key_may_be_absent(r, index, key) && !far_value_was_lost(r, index, key))
        run_fail(r, index, "%s of database 3 is gone, though nobody has removed it", key);
    if (shown) kept->keys |= 1u << number;
}

static void use_swapped(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    char key[16], other[16];
    name_key(key, sizeof key, 'u', rng_below(rng, KEYS));
    name_key(other, sizeof other, 'u', rng_below(rng, KEYS));
    switch (rng_below(rng, 6)) {
    case 0: client_ask(r, index, 3, (const char *[]){"SWAPDB", "4", "5"}); break;
    case 1: client_ask(r, index, 3, (const char *[]){"MOVE", key, "5"}); break;
    case 2: client_ask(r, index, 6, (const char *[]){"COPY", key, other, "DB", "5", "REPLACE"}); break;
    case 3: client_ask(r, index, 2, (const char *[]){"INCR", key}); break;
    case 4: client_ask(r, index, 4, (const char *[]){"HSET", key, "f", other}); break;
    default: client_ask(r, index, 3, (const char *[]){"SET", key, other});
    }
}

void databases_act(struct run *r, uint32_t index) {
    unsigned database = 1 + (unsigned)rng_below(world_rng(r->world), SWAPPED);
    if (rng_percent(world_rng(r->world), 3)) {
        flush_database(r, index, rng_percent(world_rng(r->world), 50) ? OWN : OWNS);
        return;
    }
    if (!select_database(r, index, database)) return;
    if (database <= OWNS) use_own(r, index, database);
    else if (database == KEPT) use_kept(r, index);
    else use_swapped(r, index);
    select_database(r, index, 0);
}
