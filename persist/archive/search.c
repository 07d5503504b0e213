/* Finds out how much of each stream is contained in given vectors, for example in those of a manifest. It reads only
 * heads of segments, and searches each stream by halves.
 *
 * A later segment has later writes, so if the vectors cover a segment, they cover the writer's own writes in all
 * segments before it. Images of shards are an exception: an image also has writes of other nodes. So every earlier
 * segment with an image is checked too; images_before in the head leads from one to the next. */
#include "persist/archive/state.h"

#define HEAD_BYTES 8192u /* read at first; enough for most heads */

bool search_same_stream(const struct listed *x, const struct listed *y) {
    struct replica_id a, b;
    uint64_t number;
    return layout_read_segment_key(bytes_str(x->key), &a, &number) && layout_read_segment_key(bytes_str(y->key), &b, &number) &&
           replica_id_compare(a, b) == 0;
}

bool search_is_newest(const struct listing *l, size_t i, struct replica_id *writer, uint64_t *number) {
    return layout_read_segment_key(bytes_str(l->keys[i].key), writer, number) && (i + 1 == l->count || !search_same_stream(&l->keys[i], &l->keys[i + 1]));
}

void search_begin(struct search *s, const struct listing *segments, const struct store *store, const struct vclock *covered) {
    fetch_fini(&s->fetch);
    s->segments = segments;
    s->store = store;
    s->covered = covered;
    s->from = s->to = s->low = s->high = 0;
    s->covers = false;
    s->vanished = false;
}

/* Starts with the stream at `from`. Segments [low, high) are still to be judged. */
static bool begin_stream(struct search *s, size_t from) {
    const struct listing *l = s->segments;
    struct replica_id writer;
    uint64_t number;
    while (from < l->count && !layout_read_segment_key(bytes_str(l->keys[from].key), &writer, &number)) from++;
    s->from = s->low = s->to = from;
    while (s->to < l->count && search_same_stream(&l->keys[from], &l->keys[s->to])) s->to++;
    s->high = s->to;
    s->asked_series = s->series = 0;
    return from < l->count;
}

static void ask_head(struct archive *a, struct search *s, size_t which, uint64_t bytes) {
    s->asked = which;
    fetch_get(a, &s->fetch, s->store, s->segments->keys[which].key, 0, bytes, bytes);
}

/* Begins with the newest segment: all segments of a dead process are often covered. */
static void ask_middle(struct archive *a, struct search *s) {
    s->middle = s->low == s->from && s->high == s->to ? s->high - 1 : s->low + (s->high - s->low) / 2;
    ask_head(a, s, s->middle, HEAD_BYTES);
}

bool search_predates_history(struct archive *a, const struct segment_head *head) {
    struct replicas *replicas = a->config.replicas;
    uint32_t past = dot_replica(past_last(replicas));
    uint64_t forgotten = past_forgotten(replicas, past);
    if (!forgotten || !head->image_count) return false;
    for (uint32_t i = 0; i < head->image_count; i++)
        if (vclock_get(&head->images[i].applied, past) >= forgotten) return false;
    /* The images of a node that has yet to meet the cluster lack the step too, but they are new. */
    return head->made_ms < (int64_t)forgotten || past_has_forgotten(replicas, replicas_find(replicas, head->writer));
}

/* A step is taken only with all that the members have. So any step of the history covers the images from before it. */
static bool has_step_of_history(struct archive *a, const struct vclock *v) {
    uint32_t past = dot_replica(past_last(a->config.replicas));
    return vclock_get(v, past) > past_forgotten(a->config.replicas, past);
}

bool search_covers(struct archive *a, const struct vclock *covered, const struct segment_head *head) {
    uint32_t writer;
    if (replicas_intern(a->config.replicas, head->writer, &writer) != STATUS_OK) return false;
    for (uint32_t s = 0; s < head->shard_count; s++)
        if (vclock_get(&covered[s], writer) < head->upto[s]) return false;
    bool is_old = search_predates_history(a, head);
    for (uint32_t i = 0; i < head->image_count; i++) {
        const struct vclock *v = &covered[head->images[i].shard];
        if (!vclock_covers(v, &head->images[i].applied) && !(is_old && has_step_of_history(a, v))) return false;
    }
    return true;
}

/* Finds the earlier segment with images to check next: the one with number `before` - 1. */
static bool find_images(struct search *s, uint64_t before) {
    struct replica_id writer;
    uint64_t number;
    for (size_t i = s->low; before && i < s->asked; i++)
        if (layout_read_segment_key(bytes_str(s->segments->keys[i].key), &writer, &number) && number + 1 == before) {
            s->asked = i;
            return true;
        }
    return false;
}

/* Judges the head that was fetched. If it cannot be read, the next one is read instead. */
static void judge(struct archive *a, struct search *s, void (*saw)(struct archive *a, const struct segment_head *head)) {
    const struct store_request *r = &s->fetch.request;
    struct object object;
    struct segment_head head;
    size_t need = 0;
    bool covered = r->result == STORE_MISSING && !s->needs_missing; /* another node has deleted it as garbage */
    s->vanished = s->vanished || covered;
    enum status status = r->result == STORE_DONE ? object_read_head(buf_bytes(&r->data), &a->config.keys, &object, &need) : STATUS_ERR_MALFORMED;
    if (status == STATUS_ERR_GAP && need > r->bytes_max && r->data.len == r->bytes_max) {
        ask_head(a, s, s->asked, need);
        return;
    }
    uint64_t before = 0;
    if (status == STATUS_OK && archive_read_head(a, s->segments->keys[s->asked].key, &object, &head)) {
        covered = search_covers(a, s->covered, &head);
        before = head.images_before;
        if (!s->covers) s->asked_series = head.series;
        if (saw) saw(a, &head);
        segment_head_fini(&head);
    } else if (!covered && !s->covers && s->asked + 1 < s->high) {
        ask_head(a, s, s->asked + 1, HEAD_BYTES);
        return;
    }
    if (covered && !s->covers) s->reached = s->asked + 1;
    if (covered && find_images(s, before)) {
        s->covers = true;
        ask_head(a, s, s->asked, HEAD_BYTES);
        return;
    }
    s->covers = false;
    if (covered) s->low = s->reached;
    else s->high = s->middle;
    if (!covered || (s->low == s->to && s->keeps_series)) s->series = s->asked_series;
    fetch_fini(&s->fetch);
}

/* The first segment that is needed: one that is not covered, or one with bases for it. */
static size_t first_needed(const struct search *s) {
    struct replica_id writer;
    uint64_t number;
    size_t at = s->low;
    while (s->series && at > s->from && layout_read_segment_key(bytes_str(s->segments->keys[at - 1].key), &writer, &number) && number + 1 >= s->series) at--;
    return at;
}

bool search_over(struct archive *a, struct search *s, void (*visit)(struct archive *a, size_t from, size_t covered, size_t to),
                 void (*saw)(struct archive *a, const struct segment_head *head)) {
    for (;;) {
        if (s->fetch.state != FETCH_IDLE) {
            if (!fetch_over(a, &s->fetch)) return false;
            judge(a, s, saw);
        } else if (s->low < s->high) {
            ask_middle(a, s);
        } else {
            if (s->to > s->from) visit(a, s->from, first_needed(s), s->to);
            if (!begin_stream(s, s->to)) return true;
        }
    }
}
