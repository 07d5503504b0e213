/* A forwarded write invalidates the copies that it may change. The member's INVALID precedes the reply, but both may be lost with the link.
 *
 * A refused write invalidates them only if it would remove data, as a logout does. Other refused writes keep the copies, since an offline
 * leaf cannot replace them. */
#include "net/engine/permit.h"
#include "net/leaf/copies/state.h"

bool copies_user_may(const struct copies *all, const struct call *call) {
    struct user *user = upstream_user(all->host->upstream);
    bool may = user && !permit_check(user, call).denied;
    user_drop(user);
    return may;
}

static void end_copy(struct copies *all, struct copy *c) {
    copy_invalidate(all, c);
    refresh_note_write(c);
    if (c->fetch) c->fetch->outcome = STATE_INVALID;
}

/* Without a connection, the write may yet be refused. The flag is set between two checks of the connection, so that no greeting misses
 * it. */
static bool waits_for_greeting(struct copies *all) {
    if (all->connection) return false;
    all->has_waiting_writes = true;
    return !all->connection;
}

static void end_if_written(struct copies *all, struct copy *c, const void *arg) {
    (void)arg;
    if (c->ends_at_greeting) end_copy(all, c);
    c->ends_at_greeting = false;
}

void copies_end_written(struct copies *all) {
    if (atomic_exchange(&all->has_waiting_writes, false)) copies_visit_all(all, end_if_written, NULL);
}

/* A key that is read and written in turn, like a sliding session, is fetched again as soon as the write has run. */
static void end_named(struct copies *all, const struct call *call, const struct key_use *use) {
    struct key_ref ref;
    uint32_t shard = use_shard(call, use, &ref);
    copies_lock(all, shard);
    struct copy *c = copy_find(all, shard, ref.hash);
    if (c && c->state == STATE_SUSPECT && !call_removes(call, use) && waits_for_greeting(all)) {
        c->ends_at_greeting = true;
    } else if (c) {
        end_copy(all, c);
        c->refetches |= c->is_read && copy_has_content(c);
        c->is_read = false;
    }
    copies_unlock(all, shard);
}

static bool is_database(const struct call *call, size_t at, unsigned database) {
    unsigned named;
    return call_is_database(call, call->argv[at], &named) && named == database;
}

static void end_in_databases(struct copies *all, struct copy *c, const void *arg) {
    const struct call *call = arg;
    unsigned database = database_of(copy_ref(c).name);
    enum fan_out scope = call->command->fan_out;
    if (scope == FAN_OUT_SWAP && !is_database(call, 1, database) && !is_database(call, 2, database)) return;
    if (scope != FAN_OUT_DATABASE || database == call->database) end_copy(all, c);
}

static void end_if_tagged(struct copies *all, struct copy *c, const void *tags) {
    if (tags ? tags_have_any(c, tags) : c->tags != NULL) end_copy(all, c);
}

/* Copies have only the hashes of their tags. A member tells their seed only to a user who may run PURGE. Without it, any tag may be the
 * purged one. */
static void end_purged(struct copies *all, const struct call *call) {
    struct mem_account account = {0};
    struct sorted tags = {.width = sizeof(uint64_t)};
    struct hash_seed seed;
    bool has_seed = upstream_tag_seed(all->host->upstream, &seed);
    if (call->argc > 2 && bytes_is(call->argv[call->argc - 1], "soft")) return;
    for (size_t i = 1; i < call->argc; i++) sorted_add(&tags, &(uint64_t){hash_key(&seed, call->argv[i])}, &account);
    copies_visit_all(all, end_if_tagged, has_seed ? &tags : NULL);
    sorted_fini(&tags, &account);
}

static void end_copies(struct copies *all, const struct call *call, bool is_refused) {
    const struct command *command = call->command;
    struct description d = {.made = false};
    bool writes = command->flags & COMMAND_WRITE || (command->flags & (COMMAND_SCRIPT | COMMAND_READ)) == COMMAND_SCRIPT;
    if (command->on_leaf == ON_LEAF_COPY) return; /* such a command changes no value */
    if (!writes || !copies_user_may(all, call)) return;
    if (command->fan_out == FAN_OUT_DATABASE || command->fan_out == FAN_OUT_DATABASES || (command->fan_out == FAN_OUT_SWAP && !is_refused))
        copies_visit_all(all, end_in_databases, call);
    if (command->removes == REMOVES_TAGGED && (is_refused || !copies_are_online(all))) end_purged(all, call);
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++)
        if (!(d.at[i].flags & USE_RO) && (!is_refused || call_removes(call, &d.at[i]))) end_named(all, call, &d.at[i]);
    description_fini(&d);
}

void copies_note_forwarded(void *state, struct call *call) { end_copies(state, call, false); }
void copies_note_refused(void *state, struct call *call) { end_copies(state, call, true); }
