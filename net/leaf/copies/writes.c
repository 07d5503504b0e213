/* A forwarded write ends the copies that it may change. The member's INVALID precedes the reply, but both may be lost with the link. */
#include "net/commands/engine/permit.h"
#include "net/leaf/copies/state.h"

bool copies_user_may(const struct copies *all, const struct call *call) {
    struct user *user = upstream_user(all->host->upstream);
    bool may = user && !permit_check(user, call).denied;
    user_drop(user);
    return may;
}

static void end_copy(struct copies *all, struct copy *c) {
    copy_invalidate(all, c);
    if (c->fetch) c->fetch->outcome = STATE_INVALID;
}

/* A key that is read and written in turn, like a sliding session, is fetched again as soon as the write has run. */
static void end_named(struct copies *all, const struct call *call, const struct key_use *use) {
    struct key_ref ref;
    uint32_t shard = use_shard(call, use, &ref);
    copies_lock(all, shard);
    struct copy *c = copy_find(all, shard, ref.hash);
    if (c) {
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

void copies_note_forwarded(void *state, struct call *call) {
    struct copies *all = state;
    const struct command *command = call->command;
    struct description d = {.made = false};
    bool writes = command->flags & COMMAND_WRITE || (command->flags & (COMMAND_SCRIPT | COMMAND_READ)) == COMMAND_SCRIPT;
    if (command->on_leaf == ON_LEAF_COPY) return; /* it changes no value */
    if (!writes || upstream_stage(all->host->upstream) == UPSTREAM_OFFLINE || !copies_user_may(all, call)) return;
    if (command->fan_out == FAN_OUT_DATABASE || command->fan_out == FAN_OUT_DATABASES || command->fan_out == FAN_OUT_SWAP)
        copies_visit_all(all, end_in_databases, call);
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++)
        if (!(d.at[i].flags & USE_RO)) end_named(all, call, &d.at[i]);
    description_fini(&d);
}
