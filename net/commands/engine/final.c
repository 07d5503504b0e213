/* A key can end in many ways: by DEL, by an expiry in the past, by RENAME, or with its last member. Handlers need not know which of them
 * is final. final_handle notes which keys of a write exist and fit the option, runs the handler, and revokes those that are gone then.
 * So a command that empties a key and fills it again ends nothing. Time stands still during a command, so a key that expires by itself
 * is never taken for one that the command ended. FLUSHALL and FLUSHDB name no keys, and eviction is no command.
 *
 * Two things cannot be seen afterwards:
 *
 *   a key that this node has not heard of   DEL k and EXPIRE k 0 end it all the same. Their handlers say so: call_delete, call_may_end.
 *   a shard that takes no more revocations  The command must be refused before it changes anything. Handlers of deletes and expiries ask.
 *                                           For the other commands, the table below tells whether they could end the key. */
#include "net/commands/engine/final.h"

#include "net/clients/events.h"
#include "net/commands/engine/traits.h"

int64_t call_final_ms(const struct call *call, struct bytes key) {
    struct session *s = call->session;
    return s ? matcher_number(config_matcher(s->host->config, OPTION_FINAL_DELETES, &s->final_keys), key) * 1000 : 0;
}

bool call_may_delete(struct call *call, struct bytes key) {
    if (!call_final_ms(call, key)) return true;
    struct place place = call_locate(call, key);
    return place_may_revoke(call, &place);
}

bool call_delete(const struct call *call, struct bytes key, const struct place *place) {
    int64_t lasts_ms = call_final_ms(call, key);
    return lasts_ms ? place_revoke(call, place, lasts_ms) : shard_delete(place->shard, place->ref, call->now_ms);
}

static bool exists(const struct call *call, const struct place *place) {
    int64_t expiry;
    return shard_peek(place->shard, place->ref, call->now_ms) || shard_is_evicted(place->shard, place->ref, call->now_ms, &expiry);
}

bool call_may_end(struct call *call, enum ending ending) {
    if (ending != ENDS_NEVER && call_final_ms(call, call->argv[1])) {
        struct place place = call_locate(call, call->argv[1]);
        if ((ending == ENDS_ANYWAY || exists(call, &place)) && !place_may_revoke(call, &place)) return false;
    }
    call->ending = (uint8_t)ending;
    return true;
}

/* ------------------------------------------------- commands that could end a key */

enum takes {
    TAKES_ONE,     /* member */
    TAKES_NAMED,   /* the members behind the key */
    TAKES_COUNTED, /* one member, or as many as the argument behind the key says */
    TAKES_ANY,     /* number of members */
    TAKES_PLACE,   /* its result replaces the destination, and may be empty */
};

static const struct taker {
    const char *commands; /* each between spaces */
    enum takes takes;
} takers[] = {
    {" smove lmove rpoplpush blmove brpoplpush blpop brpop bzpopmin bzpopmax ", TAKES_ONE},
    {" hdel srem zrem ", TAKES_NAMED},
    {" spop lpop rpop zpopmin zpopmax ", TAKES_COUNTED},
    {" rename renamenx lrem ltrim lmpop blmpop zmpop bzmpop zremrangebyrank zremrangebyscore zremrangebylex ", TAKES_ANY},
    {" sinterstore sunionstore sdiffstore zinterstore zunionstore zdiffstore zrangestore ", TAKES_PLACE},
    {" geosearchstore georadius georadiusbymember sort bitop ", TAKES_PLACE},
};

static const struct taker *taker_of(const struct command *c) {
    size_t len = strlen(c->name);
    for (size_t i = 0; i < sizeof takers / sizeof *takers; i++)
        for (const char *at = takers[i].commands; (at = strstr(at, c->name)); at++)
            if (at[-1] == ' ' && at[len] == ' ') return &takers[i];
    return NULL;
}

/* RENAME k k and LMOVE k k leave the key where it is. */
static bool moves_to_itself(const struct call *call) {
    return call->command->first_key == 1 && call->command->last_key == 2 && bytes_equal(call->argv[1], call->argv[2]);
}

/* False if the command is sure to leave the key at argv[at], which exists. */
static bool could_end(const struct call *call, size_t at) {
    const struct taker *taker = taker_of(call->command);
    if (!taker) return false;
    bool is_destination = traits_changes_key(call->command, call->argv, call->argc, at);
    if (taker->takes == TAKES_PLACE) return is_destination;
    if (is_destination || moves_to_itself(call)) return false;
    struct place place = call_locate(call, call->argv[at]);
    call_place_again(call, &place);
    if (taker->takes == TAKES_ANY || !place.key) return true;
    int64_t most = taker->takes == TAKES_NAMED ? (int64_t)call->argc - 2 : 1;
    if (taker->takes == TAKES_COUNTED && call->argc > 2 && !bytes_to_i64(call->argv[2], &most)) return false;
    return place.type != KEY_STRING && place.type != KEY_UNKNOWN && (int64_t)key_field_count(place.key, place.type) <= most;
}

/* ---------------------------------------------------------------- the seam */

/* A key of the call that fits the option. */
struct final_key {
    size_t at; /* in argv */
    struct place place;
    int64_t lasts_ms;
    bool existed;
    enum key_type type; /* KEY_NONE if the key is absent or evicted */
};

static bool has_room(struct call *call, const struct final_key *key) {
    if (!key->existed || shard_may_revoke(key->place.shard, key->place.ref, call->now_ms) == REVOCABLE) return true;
    return !could_end(call, key->at) || place_may_revoke(call, &key->place);
}

/* After concurrent writes a key may have a second type, which shows when the last member of the first one is taken. */
static bool is_gone(const struct call *call, const struct final_key *key) {
    const struct key *now = shard_peek(key->place.shard, key->place.ref, call->now_ms);
    if (!now || key->type == KEY_NONE || key_type(key->place.shard, now) == key->type) return !exists(call, &key->place);
    return taker_of(call->command) && !traits_changes_key(call->command, call->argv, call->argc, key->at);
}

static void revoke_if_ended(struct call *call, const struct final_key *key) {
    const struct place *place = &key->place;
    bool meant = call->ending == ENDS_ANYWAY || (call->ending == ENDS_IF_HERE && key->existed);
    if (!meant || !is_gone(call, key) || place_is_revoked(call, place)) return;
    if (events_collected) command_notify(call);
    /* A shard takes fewer revocations of keys that it does not find, and this one must not count as such. Nobody sees the empty value,
     * since the shard stays locked. */
    if (key->existed) shard_set(place->shard, place->ref, bytes_str(""), false, call->now_ms);
    place_revoke(call, place, key->lasts_ms);
    if (events_collected) command_notify_plainly(call);
}

static size_t find_final_keys(const struct call *call, const size_t *at, size_t count, struct final_key *out) {
    size_t found = 0;
    for (size_t i = 0; i < count; i++) {
        int64_t lasts_ms = call_final_ms(call, call->argv[at[i]]);
        if (!lasts_ms) continue;
        struct place place = call_locate(call, call->argv[at[i]]);
        const struct key *key = shard_peek(place.shard, place.ref, call->now_ms);
        out[found++] = (struct final_key){at[i], place, lasts_ms, exists(call, &place), key ? key_type(place.shard, key) : KEY_NONE};
    }
    return found;
}

static void handle_with(struct call *call, const struct final_key *keys, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (!has_room(call, &keys[i])) return;
    size_t reply_at = call->out->len;
    call->command->handler(call);
    if (call->out->len > reply_at && call->out->data[reply_at] == '-') return; /* a command that fails ends nothing */
    for (size_t i = 0; i < count; i++) revoke_if_ended(call, &keys[i]);
}

#define FEW_ARGS 16u

void final_handle(struct call *call) {
    size_t few_at[FEW_ARGS], *at = call->argc < FEW_ARGS ? few_at : mem_alloc((call->argc + 1) * sizeof *at);
    size_t count = command_keys(call->command, call->argv, call->argc, at);
    struct final_key few_keys[FEW_ARGS], *keys = count <= FEW_ARGS ? few_keys : mem_alloc(count * sizeof *keys);
    handle_with(call, keys, find_final_keys(call, at, count, keys));
    if (keys != few_keys) mem_free(keys);
    if (at != few_at) mem_free(at);
}
