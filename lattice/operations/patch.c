/* Writes that change a part of a string. Each is a write of the whole string, with a new dot, so it merges as SET does. But a long string
 * keeps its bytes where they are (values/patchable.h), and the replication log notes which of them have changed (replication/patches.h). */
#include "lattice/operations/patch.h"

#include "lattice/replication/patches.h"
#include "lattice/shard.h"

bool shard_patches_in_place(size_t len) { return len >= PATCHABLE_BYTES_MIN; }

/* A peer that has replaced the base meanwhile must pull. So a string that other nodes write too is sent whole, unless that costs more. */
#define SHARED_MS 1000
#define SHARED_BYTES_MAX (64U << 10)

static bool has_foreign(const struct shard *shard, const struct element *string) {
    for (uint32_t i = 0; i < string->sibling_count; i++)
        if (!dot_is_own(string->siblings[i].dot, shard)) return true;
    return false;
}

/* The sibling whose bytes clients read. NULL: they read something else, such as merged HyperLogLogs. */
static const struct sibling *source_of(const struct element *string, struct bytes old) {
    for (uint32_t i = 0; i < string->sibling_count; i++)
        if (old.len && string->siblings[i].data == old.data) return &string->siblings[i];
    return NULL;
}

/* Returns the old string as patchable bytes, and chooses the patch's base. */
static struct bytes take_in_place(const struct shard *shard, const struct key *key, struct bytes old, struct patch *patch, int64_t now_ms) {
    static const struct element nothing;
    struct view view;
    const struct element *string = key ? key_string_element(key, &view) : &nothing;
    const struct sibling *source = source_of(string, old);
    bool has_base = source && dot_is_own(source->dot, shard) && patch_base_is_logged(shard, source);
    struct bytes text = source ? patch_base_hold(source) : patchable_new(old);
    struct patchable *head = patchable_head(text.data);
    head->is_refilled = false;
    if (has_foreign(shard, string)) head->shared_ms = now_ms;
    if (now_ms < head->shared_ms || now_ms - head->shared_ms >= SHARED_MS) head->shared_ms = 0;
    patch->is_patchable = true;
    if (!has_base || (head->shared_ms && old.len < SHARED_BYTES_MAX)) return text;
    size_t from = patch->at < old.len ? patch->at : old.len;
    patch->record = (struct record_patch){.base = dot_counter(source->dot) & DOT_COUNTER_MAX,
                                          .base_is_patchable = sibling_is_patchable(source),
                                          .at = (uint32_t)from,
                                          .len = (uint32_t)(patch->at + patch->bytes.len - from)};
    return text;
}

static struct bytes changed_copy(struct bytes old, const struct patch *patch, size_t len) {
    uint8_t *text = mem_alloc(len);
    if (old.len) memcpy(text, old.data, old.len);
    if (patch->at > old.len) memset(text + old.len, 0, patch->at - old.len);
    if (patch->bytes.len) memcpy(text + patch->at, patch->bytes.data, patch->bytes.len);
    return bytes_of(text, len);
}

/* `until_ms` is NULL if the key keeps its expiry and its note. */
static void write_string(struct shard *shard, struct key_ref ref, struct bytes value, const struct patch *patch, const int64_t *until_ms,
                         int64_t now_ms) {
    if (until_ms)
        string_set_until(shard, ref, value, patch, *until_ms, now_ms);
    else
        string_edit(shard, ref, value, patch, now_ms);
}

static void patch_string(struct shard *shard, struct key_ref ref, struct patch *patch, const int64_t *until_ms, int64_t now_ms) {
    struct key *key = shard_peek(shard, ref, now_ms);
    struct scratch scratch;
    struct bytes old = key ? key_string(shard, key, &scratch) : (struct bytes){0};
    size_t end = patch->at + patch->bytes.len, len = end > old.len ? end : old.len;
    if (len >= PATCHABLE_BYTES_MIN) {
        struct bytes text = take_in_place(shard, key, old, patch, now_ms);
        write_string(shard, ref, text, patch, until_ms, now_ms);
    } else if (key && len == old.len && patch->bytes.len && !until_ms && key_changes_in_place(key)) {
        choose_marks(shard, key_expiry(key), now_ms);
        write_patched(shard, ref, key, KIND_STRING, (struct bytes){0}, old, patch, now_ms);
    } else {
        struct bytes text = changed_copy(old, patch, len);
        write_string(shard, ref, text, NULL, until_ms, now_ms);
        mem_free((void *)text.data);
    }
}

void shard_patch(struct shard *shard, struct key_ref ref, size_t at, struct bytes part, int64_t now_ms) {
    patch_string(shard, ref, &(struct patch){.at = at, .bytes = part}, NULL, now_ms);
}

void shard_change(struct shard *shard, struct key_ref ref, enum string_change change, size_t at, struct bytes part, int64_t now_ms) {
    bool continues =
        cache_of(shard)->held.has_members && revival_string_changes(shard, ref, shard_peek(shard, ref, now_ms), change, now_ms);
    uint64_t plain = continues ? shard_begin_condition(shard, WRITE_IF_ENDED) : 0;
    shard_patch(shard, ref, at, part, now_ms);
    if (continues) shard_end_condition(shard, plain);
}

void shard_patch_until(struct shard *shard, struct key_ref ref, size_t at, struct bytes part, int64_t at_ms, int64_t now_ms) {
    patch_string(shard, ref, &(struct patch){.at = at, .bytes = part}, &at_ms, now_ms);
}
