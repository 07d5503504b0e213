#include "net/engine/idle.h"

#include "net/clients/session.h"

bool call_idle_ms(const struct call *call, const struct place *place, int64_t *ms, bool *was_read) {
    struct key_uses *uses = call->session ? &call->session->host->key_uses : NULL;
    bool were_noted = uses && key_uses_are_noted(uses);
    struct key_usage usage = {call->mono_us, false};
    struct key_ref ref;
    if (were_noted) usage = key_uses_find(uses, node_locate(call->node, place->ref.name, &ref), place->ref.hash);
    if (uses) key_uses_begin(uses, call->mono_us);
    *ms = call->mono_us > usage.at_us ? (call->mono_us - usage.at_us) / 1000 : 0;
    *was_read = usage.was_read;
    return were_noted;
}

void call_note_write(struct call *call, struct bytes key, bool is_new) {
    struct key_uses *uses = &call->session->host->key_uses;
    struct key_ref ref;
    if (!key_uses_are_noted(uses)) return;
    uint32_t shard = call_shard_of(call, key, &ref);
    call->no_touch = true;
    if (!shard_peek(call->node->shards[shard], ref, call->now_ms)) return;
    bool was_read = !is_new && key_uses_find(uses, shard, ref.hash).was_read;
    key_uses_note(uses, call->node, shard, ref.hash, (struct key_usage){call->mono_us, was_read});
}

void idle_finish(struct call *call, const struct description *d) {
    struct key_uses *uses = &call->session->host->key_uses;
    for (size_t i = 0; i < d->keys; i++) {
        struct key_ref ref;
        uint32_t shard = use_shard(call, &d->at[i], &ref);
        unsigned flags = d->at[i].flags;
        if (!shard_peek(call->node->shards[shard], ref, call->now_ms)) continue;
        bool was_read = !(flags & USE_OW) && (flags & USE_ACCESS || key_uses_find(uses, shard, ref.hash).was_read);
        key_uses_note(uses, call->node, shard, ref.hash, (struct key_usage){call->mono_us, was_read});
    }
}
