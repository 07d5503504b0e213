/* Reads the decided keys back. The objects of a generation are fetched by their names, since a store may list new ones late. */
#include "core/log.h"
#include "persist/decided/batch.h"
#include "persist/decided/raft_backup.h"

#define LACKED "it is missing or damaged, so the restore waits. Put it back, or set restore-allow-loss yes to go on without it"

/* Returns false if reading must wait for the object. */
static bool gives_up(struct raft_backup_reading *r, const char key[LAYOUT_KEY_BYTES]) {
    if (r->allows_loss)
        log_line(LOG_WARNING, "object store: %s is damaged or missing, so the decided keys are restored as they were before it", key);
    else
        memcpy(r->lacked, key, sizeof r->lacked);
    return r->allows_loss;
}

/* The archive has read the same manifest before, so it is there. */
static bool learn_time(struct raft_backup *v, struct raft_backup_reading *r) {
    char key[LAYOUT_KEY_BYTES];
    struct manifest manifest;
    enum status status;
    layout_manifest_key(key, r->manifest);
    if (!raft_backup_get(v, key, &r->batches, &status) || (status != STATUS_OK && !gives_up(r, key))) return false;
    struct replicas *replicas = replicas_new();
    r->until_ms = -1;
    if (status == STATUS_OK && manifest_read(buf_bytes(&r->batches), replicas, &manifest) == STATUS_OK) {
        r->until_ms = manifest.made_ms;
        manifest_fini(&manifest);
    }
    replicas_free(replicas);
    r->batches.len = r->manifest = 0;
    return true;
}

/* Drops the batches after until_ms. Returns true if there were none. */
static bool cut_off(struct raft_backup_reading *r) {
    if (!raft_backup_has_batches(buf_bytes(&r->batches))) return true;
    for (struct unpacker u = {buf_bytes(&r->batches), false}, batch; unpack_more(&u);) {
        size_t before = r->batches.len - u.rest.len;
        if (batch_open(&batch, unpack_text(&u)) <= r->until_ms) continue;
        r->batches.len = before;
        return false;
    }
    return true;
}

static const struct raft_backup_generation *generation_to_read(const struct raft_backup_source *s, struct raft_backup_reading *r) {
    for (; r->passed < s->count; r->passed++) {
        const struct raft_backup_object *object = &s->listed[s->count - 1 - r->passed];
        if (!object->number && object->generation.time_ms <= r->until_ms) return &object->generation;
    }
    return NULL;
}

static bool is_same(const struct raft_backup_generation *a, const struct raft_backup_generation *b) {
    return lineage_is_same(a->lineage, b->lineage) && a->index == b->index && a->time_ms == b->time_ms;
}

static bool is_listed_up_to(const struct raft_backup_source *s, const struct raft_backup_generation *generation, uint32_t number) {
    for (size_t i = 0; i < s->count; i++)
        if (is_same(&s->listed[i].generation, generation) && s->listed[i].number >= number) return true;
    return false;
}

static bool hand_over(const struct raft_backup_source *s, struct raft_backup_reading *r) {
    if (!s->take) return true;
    bool is_taken = s->take(s->arg, buf_bytes(&r->batches));
    r->batches.len = 0;
    return is_taken;
}

static uint32_t needed_by(struct bytes first) {
    struct unpacker u = {first, false};
    return !unpack_number(&u) && unpack_number(&u) == BODY_BEGIN ? (uint32_t)unpack_at_most(&u, UINT32_MAX) : 0;
}

/* Falls back to the previous generation. The reader must drop the keys that it got from the current one. */
static void pass_over(const struct raft_backup_source *s, struct raft_backup_reading *r) {
    if (r->number) {
        r->batches.len = 0;
        raft_backup_pack_begin(&r->batches, 0);
        hand_over(s, r);
    }
    r->number = r->needed = 0;
    r->passed++;
}

bool raft_backup_read_from(const struct raft_backup_source *source, struct raft_backup_reading *r) {
    for (const struct raft_backup_generation *generation; !r->is_done && (generation = generation_to_read(source, r));) {
        char key[LAYOUT_KEY_BYTES];
        enum status status;
        raft_backup_key(key, generation, r->number);
        if (r->batches.len || !source->get(source->arg, key, &r->batches, &status)) return false;
        if (status != STATUS_OK) r->batches.len = 0;
        if (!r->number) r->needed = needed_by(buf_bytes(&r->batches));
        bool is_needed = r->number <= r->needed, is_in_time = cut_off(r);
        bool is_missing = status == STATUS_ERR_NOT_FOUND && (is_needed || is_listed_up_to(source, generation, r->number));
        if ((is_missing || status == STATUS_ERR_MALFORMED) && !gives_up(r, key)) return false;
        r->generation = *generation;
        if (status == STATUS_OK && hand_over(source, r)) {
            r->number++;
            r->is_done = !is_in_time;
        } else if (is_needed) {
            pass_over(source, r);
        } else {
            r->is_done = true;
        }
    }
    return true;
}

static bool get(void *raft_backup, const char *key, struct buf *plain, enum status *status) {
    return raft_backup_get(raft_backup, key, plain, status);
}

/* The newest generation may lack its object 0 only if it was left unfinished. Its object 1 is a part of the snapshot then. */
static bool check_newest(struct raft_backup *v, struct raft_backup_reading *r) {
    const struct raft_backup_object *first = NULL;
    char key[LAYOUT_KEY_BYTES];
    enum status status;
    for (const struct raft_backup_object *o = v->listed; o < v->listed + v->listed_count; o++)
        if (o->generation.time_ms <= r->until_ms && !(first && is_same(&first->generation, &o->generation))) first = o;
    if (!first || !first->number) return true;
    raft_backup_key(key, &first->generation, 1);
    if (!raft_backup_get(v, key, &r->batches, &status)) return false;
    bool is_unfinished = !raft_backup_has_batches(buf_bytes(&r->batches));
    r->batches.len = 0;
    raft_backup_key(key, &first->generation, 0);
    return is_unfinished || gives_up(r, key);
}

/* A leader may have replaced the generation while this node waited for it. */
static void resume(const struct raft_backup_source *s, struct raft_backup_reading *r) {
    r->passed = 0;
    const struct raft_backup_generation *newest = generation_to_read(s, r);
    if (newest && is_same(newest, &r->generation)) return;
    pass_over(s, r);
    r->passed = 0;
}

static bool list_and_read(struct raft_backup *v, struct raft_backup_reading *r) {
    if (!r->is_listed) r->is_listed = r->manifest ? raft_backup_list(v) : raft_backup_list_until(v, r->until_ms);
    if (!r->is_listed) return false;
    if (r->manifest && v->listed_count && !learn_time(v, r)) return false;
    struct raft_backup_source source = {v->listed, v->listed_count, get, NULL, v};
    if (!r->is_checked) {
        if (v->listed_count && !check_newest(v, r)) return false;
        r->is_checked = true;
        resume(&source, r);
    }
    return raft_backup_read_from(&source, r);
}

bool raft_backup_read(struct raft_backup *v, struct raft_backup_reading *r) {
    if (!list_and_read(v, r)) {
        if (!*r->lacked) return false;
        raft_backup_complain(v, r->lacked, LACKED);
        r->lacked[0] = 0;
        r->is_listed = r->is_checked = false;
        r->lacks_object = true;
        return false;
    }
    if (v->listed_count && !r->number)
        log_line(LOG_WARNING, "object store: no complete backup of the decided keys is old enough, so none is restored");
    return true;
}
