/* Verifies an object store, or dumps its data.
 *
 * It reads what a starting node would read (archive/read.c): the newest manifest, the checkpoint objects that it
 * names, then all segments. If one of these checkpoint objects is damaged, it reads the manifest before as well.
 * `verify` then also reads all other objects, to check them.
 *
 * At the end it finds out what each damaged object costs:
 *
 *   a segment    Its head says which writes it had. If the head is damaged too, the next head of the stream gives an upper limit. Nothing is
 *                lost if the manifest or the recovered shards have these writes. Later segments of the stream may follow the gap, and are
 *                then left out
 *   a part       (an object of a checkpoint) The manifest says which writes it had. Older manifests or segments may have them too
 *   a manifest   Another manifest took its place */
#include <inttypes.h>
#include <stdio.h>

#include "core/mem.h"
#include "core/os_posix.h"
#include "persist/decided/batch.h"
#include "persist/inspect/store.h"

#define AGAIN_MAX 5 /* how often to start again if garbage collection deletes objects while they are read */

struct reading {
    struct catalog *c;
    struct inspect *inspect;
    struct state state;
    struct manifest *manifests; /* all manifests, in order; number 0: it cannot be read */
    struct buf *texts;
    size_t manifest_count;
    const struct manifest *used; /* the newest manifest that could be read; NULL: none */
    struct vclock *covered;      /* by shard: the writes that this manifest contains */
    uint64_t segments;           /* number of segments that were applied */
    bool blind;                  /* manifests or bodies are encrypted, and there is no key */
    bool named;                  /* the name of the cluster is known. Without it, the state still has keys that were deleted */
};

/* ----------------------------------------------------------------- reading */

static void read_manifests(struct reading *r) {
    struct catalog *c = r->c;
    r->manifests = mem_zero(c->count, sizeof *r->manifests);
    r->texts = mem_zero(c->count, sizeof *r->texts);
    for (size_t n = 0; n < c->count; n++) {
        struct store_request request;
        struct object object;
        size_t at = r->manifest_count;
        if (c->items[n].kind != OBJECT_MANIFEST) continue;
        bool good = catalog_read(c, &c->items[n], &request, &object, &r->texts[at]) &&
                    catalog_manifest(c, &c->items[n], buf_bytes(&r->texts[at]), &r->manifests[at]);
        if (!good) r->manifests[at].number = 0;
        r->blind = r->blind || c->items[n].state == ITEM_SEALED;
        r->manifest_count++;
        store_request_fini(&request);
    }
}

/* Finds out the number of shards. Without a manifest, the first readable head of a segment has it. */
static void learn_shards(struct catalog *c) {
    for (size_t n = 0; n < c->count && !c->shard_count; n++) {
        struct item copy = c->items[n];
        struct store_request request;
        struct object object;
        struct segment_head head;
        copy.why = NULL;
        if (copy.kind != OBJECT_SEGMENT) continue;
        if (catalog_read_head(c, &copy, &request, &object) && catalog_segment(c, &copy, &object, &head)) segment_head_fini(&head);
        store_request_fini(&request);
        mem_free(copy.why);
    }
}

/* Checks all records, and applies them if `apply` is set. */
static void read_body(struct reading *r, struct item *item, struct bytes body, bool apply) {
    enum object_record kind;
    struct bytes payload;
    struct tally tally = {0};
    size_t at = 0;
    bool bad;
    apply = apply && r->state.shards;
    while (object_record_next(body, &at, &kind, &payload, &bad)) {
        if (kind != OBJECT_IMAGE && kind != OBJECT_DELTAS)
            tally.malformed++;
        else if (apply && kind == OBJECT_IMAGE)
            state_image(&r->state, payload, &tally);
        else if (apply)
            state_deltas(&r->state, payload, &tally);
    }
    item->gaps = tally.gaps;
    if (bad || tally.malformed) item_damaged(item, "damaged: %" PRIu64 " of its records are invalid", tally.malformed + bad);
}

static void read_plain(struct reading *r, struct item *item, bool apply) {
    struct store_request request;
    struct object object;
    struct segment_head head;
    struct buf plain = {0};
    bool opened = catalog_read(r->c, item, &request, &object, &plain),
         has_records = item->kind == OBJECT_PART || item->kind == OBJECT_SEGMENT;
    if (opened && item->kind == OBJECT_SEGMENT) {
        opened = catalog_segment(r->c, item, &object, &head);
        if (opened) segment_head_fini(&head);
    }
    if (opened && has_records) read_body(r, item, buf_bytes(&plain), apply);
    store_request_fini(&request);
    buf_fini(&plain);
}

static struct item *item_of_part(struct reading *r, const struct manifest_part *part) {
    char key[LAYOUT_KEY_BYTES];
    if (part->key.len >= sizeof key) return NULL;
    memcpy(key, part->key.data, part->key.len);
    key[part->key.len] = 0;
    return catalog_find(r->c, key);
}

/* Reads the checkpoint objects of a manifest. True if none of them is damaged or missing. */
static bool read_parts(struct reading *r, const struct manifest *m) {
    bool whole = true;
    for (uint32_t p = 0; p < m->part_count; p++) {
        struct item *item = item_of_part(r, &m->parts[p]);
        if (item && item->state == ITEM_UNREAD) read_plain(r, item, true);
        whole = whole && item && item->state == ITEM_GOOD;
        r->blind = r->blind || (item && item->state == ITEM_SEALED);
    }
    return whole;
}

static bool is_asked_for(const struct inspect *i, const struct manifest *m) {
    return m->number && (i->manifest ? m->number == i->manifest : m->made_ms <= i->until_ms);
}

static void use_manifest(struct reading *r, const struct manifest *m) {
    r->used = m;
    for (uint32_t p = 0; p < m->part_count; p++)
        for (uint32_t s = 0; s < m->parts[p].count; s++) {
            vclock_join(&r->covered[m->parts[p].first + s], &m->parts[p].applied[s]);
            vclock_join(&r->state.stored[m->parts[p].first + s], &m->parts[p].applied[s]);
        }
}

static void read_images(struct reading *r) {
    bool whole = false;
    for (size_t n = r->manifest_count; n-- > 0 && !whole;) {
        if (!is_asked_for(r->inspect, &r->manifests[n])) continue;
        manifest_learn(&r->manifests[n], buf_bytes(&r->texts[n]), r->c->replicas);
        if (!r->used) use_manifest(r, &r->manifests[n]);
        whole = read_parts(r, &r->manifests[n]);
    }
}

static void expect_segment(struct reading *r, const struct segment_head *head) {
    uint32_t writer;
    if (replicas_intern(r->c->replicas, head->writer, &writer) != STATUS_OK) return;
    for (uint32_t s = 0; s < head->shard_count; s++) vclock_raise(&r->state.stored[s], writer, head->upto[s]);
    for (uint32_t n = 0; n < head->image_count; n++) vclock_join(&r->state.stored[head->images[n].shard], &head->images[n].applied);
}

/* Reads the head of a segment, even if its body is damaged. Call segment_head_fini only if this returns true. */
static bool head_of(struct reading *r, const struct item *item, struct segment_head *out) {
    struct item copy = *item;
    struct store_request request;
    struct object object;
    copy.why = NULL;
    bool good = catalog_read_head(r->c, &copy, &request, &object) && catalog_segment(r->c, &copy, &object, out);
    if (good) out->members = (struct bytes){0}; /* they point into the request, which is freed here */
    store_request_fini(&request);
    mem_free(copy.why);
    return good;
}

static void read_segment(struct reading *r, struct item *item) {
    struct store_request request;
    struct object object;
    struct segment_head head;
    struct buf plain = {0};
    bool opened = catalog_read(r->c, item, &request, &object, &plain);
    bool has_head = opened || item->state == ITEM_SEALED ? catalog_segment(r->c, item, &object, &head) : head_of(r, item, &head);
    if (has_head && head.made_ms <= r->inspect->until_ms) {
        past_read_appended(r->c->replicas, head.members);
        if (r->state.shards) expect_segment(r, &head);
        if (segment_needs_no_bases(&head)) patch_bases_fini(&r->state.bases);
        r->state.has_series = true;
        if (opened) read_body(r, item, buf_bytes(&plain), true);
        r->segments += opened;
    }
    if (has_head) segment_head_fini(&head);
    r->blind = r->blind || item->state == ITEM_SEALED;
    store_request_fini(&request);
    buf_fini(&plain);
}

static void refill_from(struct reading *r, struct item *item, const bool *shards) {
    struct state *s = &r->state;
    struct replay_counts counts = {0};
    struct replay_sink sink = {.to = state_replay(s), .now_ms = s->now_ms, .counts = &counts, .bases = &s->bases, .only_fills = shards};
    struct store_request request;
    struct object object;
    struct segment_head head;
    struct buf plain = {0};
    struct bytes payload;
    enum object_record kind;
    bool bad, opened = catalog_read(r->c, item, &request, &object, &plain) && catalog_segment(r->c, item, &object, &head);
    if (opened && segment_needs_no_bases(&head)) patch_bases_fini(&s->bases);
    for (size_t at = 0; opened && head.made_ms <= r->inspect->until_ms && object_record_next(buf_bytes(&plain), &at, &kind, &payload, &bad);) {
        if (kind == OBJECT_IMAGE) replay_read_image(&sink, payload);
        if (kind == OBJECT_DELTAS) replay_read_deltas(&sink, payload);
    }
    if (opened) segment_head_fini(&head);
    store_request_fini(&request);
    buf_fini(&plain);
}

/* An image with ghosts may have come before the segments with their values. A node finds these, too (archive/refill.c). */
static void refill(struct reading *r) {
    bool *shards = mem_zero(r->state.shard_count, sizeof *shards), any = false;
    for (uint32_t s = 0; s < r->state.shard_count; s++) any |= shards[s] = shard_lacks_values(r->state.shards[s]);
    for (struct item *item = r->c->items; any && item < r->c->items + r->c->count; item++)
        if (item->kind == OBJECT_SEGMENT && item->state == ITEM_GOOD) refill_from(r, item, shards);
    mem_free(shards);
}

struct generation_reader {
    struct reading *reading;
    struct bytes cluster;
    struct item *item; /* the last one that was fetched */
    struct batch_stream stream;
};

static bool get_batches(void *arg, const char *key, struct buf *plain, enum status *status) {
    struct generation_reader *generation = arg;
    struct store_request request;
    struct object object;
    struct item *item = generation->item = catalog_find(generation->reading->c, key);
    *status = STATUS_ERR_NOT_FOUND;
    if (!item) return true;
    if (catalog_read(generation->reading->c, item, &request, &object, plain) && !bytes_equal(object.head, bytes_str(key)))
        item_damaged(item, "damaged: its head is of another object");
    generation->reading->blind = generation->reading->blind || item->state == ITEM_SEALED;
    *status = item->state == ITEM_GOOD ? STATUS_OK : STATUS_ERR_IO; /* report_all tells why */
    store_request_fini(&request);
    return true;
}

static bool take_batches(void *arg, struct bytes batches) {
    struct generation_reader *generation = arg;
    bool is_good = state_decided_object(&generation->reading->state, generation->cluster, &generation->stream, batches);
    if (!is_good) item_damaged(generation->item, "damaged: a batch is invalid");
    return is_good;
}

static void read_decided(struct reading *r, struct bytes cluster) {
    struct catalog *c = r->c;
    struct raft_backup_object *listed = mem_zero(c->count, sizeof *listed);
    struct generation_reader generation = {r, cluster, .item = NULL};
    struct raft_backup_source source = {listed, 0, get_batches, take_batches, &generation};
    struct raft_backup_reading reading = {.until_ms = r->inspect->manifest && r->used ? r->used->made_ms : r->inspect->until_ms, .allows_loss = true};
    for (size_t n = 0; n < c->count; n++)
        if (c->items[n].kind == OBJECT_DECIDED) listed[source.count++] = (struct raft_backup_object){c->items[n].generation, (uint32_t)c->items[n].number};
    raft_backup_read_from(&source, &reading);
    batch_stream_end(&generation.stream);
    buf_fini(&reading.batches);
    mem_free(listed);
}

static void read_state(struct reading *r, struct catalog *c) {
    *r = (struct reading){.c = c, .inspect = c->inspect, .state.now_ms = os_clock().now(NULL).wall_ms};
    read_manifests(r);
    learn_shards(c);
    struct bytes cluster;
    r->named = catalog_cluster_name(c, &cluster);
    if (c->shard_count) state_init(&r->state, cluster, c->shard_count, c->replicas);
    r->covered = mem_zero(r->state.shard_count, sizeof *r->covered);
    read_images(r);
    for (size_t n = 0; n < c->count && !c->inspect->manifest; n++)
        if (c->items[n].kind == OBJECT_SEGMENT) read_segment(r, &c->items[n]);
    if (r->state.shards) refill(r);
    if (r->state.shards) read_decided(r, cluster);
}

static void reading_fini(struct reading *r) {
    for (size_t n = 0; n < r->manifest_count; n++) {
        if (r->manifests[n].number) manifest_fini(&r->manifests[n]);
        buf_fini(&r->texts[n]);
    }
    for (uint32_t s = 0; s < r->state.shard_count; s++) vclock_fini(&r->covered[s]);
    mem_free(r->covered);
    mem_free(r->manifests);
    mem_free(r->texts);
    if (r->state.shards) state_fini(&r->state);
}

/* Reads the objects that a starting node would not read now. */
static void read_rest(struct reading *r) {
    for (size_t n = 0; n < r->c->count; n++)
        if (r->c->items[n].state == ITEM_UNREAD) read_plain(r, &r->c->items[n], false);
}

/* ---------------------------------------------------------------- segments */

static bool same_stream(const struct item *a, const struct item *b) {
    return a->kind == OBJECT_SEGMENT && b->kind == OBJECT_SEGMENT && replica_id_compare(a->writer, b->writer) == 0;
}

static bool is_covered(const struct reading *r, const struct segment_head *head) {
    uint32_t writer;
    if (!r->used || replicas_intern(r->c->replicas, head->writer, &writer) != STATUS_OK) return false;
    for (uint32_t s = 0; s < head->shard_count; s++)
        if (vclock_get(&r->covered[s], writer) < head->upto[s]) return false;
    for (uint32_t n = 0; n < head->image_count; n++)
        if (!vclock_covers(&r->covered[head->images[n].shard], &head->images[n].applied)) return false;
    return true;
}

/* The writes that are lost with this segment: those that it has according to its head, without those of the segment
 * before, of the manifest and of the recovered shards. */
static struct loss loss_of(const struct reading *r, const struct segment_head *head, const struct segment_head *before) {
    struct loss loss = {0};
    uint32_t writer;
    if (replicas_intern(r->c->replicas, head->writer, &writer) != STATUS_OK) return loss;
    for (uint32_t s = 0; s < head->shard_count; s++) {
        uint64_t has = vclock_get(shard_applied(r->state.shards[s]), writer);
        if (before && before->upto[s] > has) has = before->upto[s];
        if (vclock_get(&r->covered[s], writer) > has) has = vclock_get(&r->covered[s], writer);
        if (head->upto[s] <= has) continue;
        loss.mutations += head->upto[s] - has;
        loss.shards++;
    }
    for (uint32_t n = 0; n < head->image_count; n++)
        if (head->upto[head->images[n].shard] <= vclock_get(shard_applied(r->state.shards[head->images[n].shard]), writer))
            state_lacks(&r->state, head->images[n].shard, &head->images[n].applied, &loss);
    return loss;
}

/* Finds the nearest segment of the same stream whose head can be read, before or after `at`. */
static bool nearest_head(struct reading *r, size_t at, bool forward, struct segment_head *out) {
    const struct item *items = r->c->items;
    for (size_t n = at; forward ? ++n < r->c->count : n-- > 0;) {
        if (!same_stream(&items[n], &items[at])) return false;
        if (head_of(r, &items[n], out)) return true;
    }
    return false;
}

/* Appends which later segments follow the gap and could not be applied completely. */
static void describe_followers(const struct reading *r, size_t at, struct buf *out) {
    uint64_t segments = 0, deltas = 0, first = 0, last = 0;
    for (size_t n = at + 1; n < r->c->count && same_stream(&r->c->items[n], &r->c->items[at]); n++) {
        if (!r->c->items[n].gaps) continue;
        if (!segments++) first = r->c->items[n].number;
        last = r->c->items[n].number;
        deltas += r->c->items[n].gaps;
    }
    if (segments == 1)
        buf_printf(out, "; segment %" PRIu64 " of the stream follows the gap", first);
    else if (segments)
        buf_printf(out, "; %" PRIu64 " segments of the stream, %" PRIu64 " to %" PRIu64 ", follow the gap", segments, first, last);
    if (segments) buf_printf(out, ": %" PRIu64 " deltas are left out until a node that has what is missing makes a checkpoint", deltas);
}

static void describe_cost_of_segment(struct reading *r, size_t at, struct buf *out) {
    struct segment_head head, before;
    bool exact = head_of(r, &r->c->items[at], &head), known = exact || nearest_head(r, at, true, &head);
    if (!known) {
        buf_put_str(out, "it is the last of its stream, or the later ones cannot be read either: its writes are lost, unless a node or a checkpoint has them");
        return;
    }
    if (exact && head.made_ms > r->inspect->until_ms) {
        buf_put_str(out, "nothing is lost: it is newer than --until");
    } else if (is_covered(r, &head)) {
        buf_printf(out, "nothing is lost: manifest %" PRIu64 " covers it", r->used->number);
    } else {
        bool has_before = nearest_head(r, at, false, &before);
        struct loss loss = loss_of(r, &head, has_before ? &before : NULL);
        if (has_before) segment_head_fini(&before);
        if (loss.mutations && !exact) buf_put_str(out, "its head is damaged too; according to the next segment, at most ");
        state_cost(&loss, out);
        if (!loss.mutations) buf_put_str(out, ": other objects have its writes");
        describe_followers(r, at, out);
    }
    segment_head_fini(&head);
}

/* Reports missing segments between two others or before the first one. They may be gone if the manifest contains
 * their writes. */
static void report_gap(struct reading *r, size_t at) {
    const struct item *item = &r->c->items[at], *last = at ? item - 1 : NULL;
    bool follows = last && same_stream(last, item);
    uint64_t expected = follows ? last->number + 1 : 0;
    struct segment_head head, before;
    if (item->number == expected || item->state != ITEM_GOOD || !head_of(r, item, &head)) return;
    bool has_before = nearest_head(r, at, false, &before);
    struct loss loss = loss_of(r, &head, has_before ? &before : NULL);
    bool newer = head.made_ms > r->inspect->until_ms;
    if (has_before) segment_head_fini(&before);
    segment_head_fini(&head);
    if (!loss.mutations || newer) return;
    struct buf cost = {0};
    char key[LAYOUT_KEY_BYTES], what[80];
    layout_segment_key(key, item->writer, expected);
    snprintf(what, sizeof what, "missing, with all up to number %" PRIu64, item->number - 1);
    state_cost(&loss, &cost);
    if (item->gaps) buf_printf(&cost, "; segment %" PRIu64 " follows the gap", item->number);
    describe_followers(r, at, &cost);
    buf_put_byte(&cost, 0);
    inspect_problem(r->inspect, key, expected + 1 == item->number ? "missing" : what, (char *)cost.data);
    buf_fini(&cost);
}

/* ------------------------------------------------------- parts and manifests */

static const struct manifest_part *part_in(const struct manifest *m, const char *key) {
    for (uint32_t p = 0; m && p < m->part_count; p++)
        if (bytes_equal(m->parts[p].key, bytes_str(key))) return &m->parts[p];
    return NULL;
}

static void describe_cost_of_used_part(const struct reading *r, const struct manifest_part *part, struct buf *out) {
    struct loss loss = {0};
    for (uint32_t s = 0; s < part->count; s++) state_lacks(&r->state, part->first + s, &part->applied[s], &loss);
    if (part->count == 1)
        buf_printf(out, "of shard %u ", part->first);
    else
        buf_printf(out, "of shards %u to %u ", part->first, part->first + part->count - 1);
    state_cost(&loss, out);
    buf_put_str(out, loss.mutations ? "; what an older manifest and the segments have of them is there"
                                    : ": an older manifest and the segments have the same");
}

static void describe_cost_of_part(const struct reading *r, const char *key, struct buf *out) {
    const struct manifest_part *part = part_in(r->used, key);
    if (part) {
        describe_cost_of_used_part(r, part, out);
        return;
    }
    for (size_t n = 0; n < r->manifest_count; n++)
        if (part_in(&r->manifests[n], key)) {
            buf_printf(out, "nothing is lost: only older manifests name it, as %" PRIu64 "; from those nothing can be restored whole",
                       r->manifests[n].number);
            return;
        }
    buf_put_str(out, "nothing is lost: no manifest names it");
}

static void describe_cost_of_manifest(const struct reading *r, const struct item *item, struct buf *out) {
    if (!r->used) {
        buf_put_str(out, "there is no other manifest: the data of its checkpoint is lost, except what segments have");
    } else if (r->used->number > item->number) {
        buf_printf(out, "nothing is lost: manifest %" PRIu64 " is newer; from this one nothing can be restored", r->used->number);
    } else {
        struct loss loss = state_losses(&r->state, NULL, NULL);
        buf_printf(out, "manifest %" PRIu64 " takes its place, with the segments since: ", r->used->number);
        state_cost(&loss, out);
    }
}

/* Reports objects that a manifest names but that do not exist. */
static void report_missing(struct reading *r) {
    for (size_t n = r->manifest_count; n-- > 0;) {
        const struct manifest *m = &r->manifests[n];
        for (uint32_t p = 0; m->number && p < m->part_count; p++) {
            struct item *item = item_of_part(r, &m->parts[p]);
            struct buf key = {0}, cost = {0};
            bool again = false;
            buf_put_bytes(&key, m->parts[p].key);
            buf_put_byte(&key, 0);
            for (size_t newer = n + 1; newer < r->manifest_count; newer++) again = again || part_in(&r->manifests[newer], (char *)key.data);
            if ((!item || item->state == ITEM_MISSING) && !again) {
                char what[64];
                snprintf(what, sizeof what, "missing, and named by manifest %" PRIu64, m->number);
                describe_cost_of_part(r, (char *)key.data, &cost);
                inspect_problem(r->inspect, (char *)key.data, what, buf_c_string(&cost));
            }
            buf_fini(&key);
            buf_fini(&cost);
        }
    }
}

/* --------------------------------------------------------------- judgement */

static void describe_cost(struct reading *r, size_t at, struct buf *out) {
    const struct item *item = &r->c->items[at];
    if (item->kind == OBJECT_CLAIM || item->kind == OBJECT_VERDICT)
        buf_printf(out, "nothing is lost: the next start of node %016" PRIx64 " may have to wait some seconds", item->writer.node);
    else if (item->kind == OBJECT_DECIDED)
        buf_put_str(out, "a restore from its generation ends in front of it, or uses an older one; the voters have the decided keys, and the next leader begins a new one");
    else if (r->blind)
        buf_put_str(out, "the loss is unknown without --key-file");
    else if (!r->state.shards)
        buf_put_str(out, "the loss is unknown, because no file has the number of shards; set --shards");
    else if (item->kind == OBJECT_SEGMENT && r->inspect->manifest)
        buf_put_str(out, "segments are not read with --manifest");
    else if (item->kind == OBJECT_SEGMENT)
        describe_cost_of_segment(r, at, out);
    else if (item->kind == OBJECT_PART)
        describe_cost_of_part(r, item->key, out);
    else
        describe_cost_of_manifest(r, item, out);
}

static void report_all(struct reading *r) {
    bool replayed = r->state.shards && !r->blind;
    for (size_t n = 0; n < r->c->count; n++) {
        struct item *item = &r->c->items[n];
        bool gone = item->state == ITEM_MISSING && item->kind != OBJECT_PART; /* missing parts are reported by report_missing */
        if (item->kind == OBJECT_SEGMENT && replayed && !r->inspect->manifest) report_gap(r, n);
        if (item->state != ITEM_DAMAGED && !gone) continue;
        struct buf cost = {0};
        describe_cost(r, n, &cost);
        buf_put_byte(&cost, 0);
        inspect_problem(r->inspect, item->key, gone ? "vanished while it was read" : item->why, (char *)cost.data);
        buf_fini(&cost);
    }
    if (replayed) report_missing(r);
    if (replayed) state_report_ghosts(&r->state, r->inspect);
}

static void print_loss(void *arg, struct replica_id writer, struct loss loss) {
    const struct reading *r = arg;
    char name[INSPECT_WRITER_BYTES];
    inspect_writer(name, writer);
    if (r->inspect->json) {
        struct json line = json_new_about("loss");
        json_add_text(line, "writer", name);
        json_add_number(line, "mutations", loss.mutations);
        json_add_number(line, "shards", loss.shards);
        json_print(line);
    }
    inspect_print(r->inspect, "of writer %s %" PRIu64 " mutations in %u shards were stored and cannot be recovered from here\n", name,
                loss.mutations, loss.shards);
}

static uint64_t count_sealed(const struct catalog *c) {
    uint64_t sealed = 0;
    for (size_t n = 0; n < c->count; n++) sealed += c->items[n].state == ITEM_SEALED;
    return sealed;
}

static void print_summary(struct reading *r) {
    struct inspect *i = r->inspect;
    struct catalog *c = r->c;
    bool replayed = r->state.shards && !r->blind;
    uint64_t sealed = count_sealed(c), keys = replayed ? state_keys(&r->state, r->state.now_ms) : 0,
             manifest = r->used ? r->used->number : 0;
    struct loss loss = {0};
    if (replayed) loss = state_losses(&r->state, print_loss, r);
    if (loss.mutations && !i->found) inspect_problem(i, i->where, "something is missing", "");
    inspect_print(i, "%" PRIu64 " objects read, %" PRIu64 " bytes: %" PRIu64 " damaged or missing\n", c->read_objects, c->read_bytes,
                i->found);
    if (sealed)
        inspect_print(i,
                    "%" PRIu64 " bodies are encrypted and were not read, since --key-file is not set; their checksums are correct\n",
                    sealed);
    if (replayed && !r->named)
        inspect_print(i, "the keys were not counted, since --cluster-name is not set\n");
    else if (replayed && manifest)
        inspect_print(i, "the state is %" PRIu64 " keys in %u shards, from manifest %" PRIu64 " and %" PRIu64 " segments\n", keys,
                    c->shard_count, manifest, r->segments);
    else if (replayed)
        inspect_print(i, "the state is %" PRIu64 " keys in %u shards, from %" PRIu64 " segments\n", keys, c->shard_count, r->segments);
    if (!i->json) return;
    struct json line = json_new_about("summary");
    json_add_number(line, "objects", c->read_objects);
    json_add_number(line, "bytes", c->read_bytes);
    json_add_number(line, "found", i->found);
    json_add_number(line, "unopened", sealed);
    json_add_number_if(line, "keys", replayed && r->named, keys);
    json_add_number_if(line, "lost_mutations", replayed, loss.mutations);
    json_add_number_if(line, "manifest", manifest != 0, manifest);
    json_add_number(line, "segments", r->segments);
    json_print(line);
}

static enum inspect_exit refuse(struct inspect *i, const char *why) {
    buf_printf(&i->error, "%s: %s", i->where, why);
    return INSPECT_UNREADABLE;
}

static enum inspect_exit conclude(struct reading *r) {
    struct inspect *i = r->inspect;
    if (!catalog_is_cluster(r->c)) return INSPECT_UNREADABLE;
    if (i->keys.count && r->c->locked && !r->c->opened) return refuse(i, "the objects are encrypted, and no key of the key file opens them");
    if (i->manifest && !r->used && !r->blind) {
        buf_printf(&i->error, "%s: there is no manifest %" PRIu64 " that can be read", i->where, i->manifest);
        return INSPECT_UNREADABLE;
    }
    if (i->action != INSPECT_VERIFY && r->blind) return refuse(i, "the objects are encrypted: --key-file is needed");
    if (i->action != INSPECT_VERIFY && !r->state.shards) return refuse(i, "no segment and no manifest can be read");
    if (i->action != INSPECT_VERIFY && !r->named)
        fprintf(stderr, "warning: no object has the cluster's name, so keys that were deleted after the last checkpoint may be shown: "
                        "set --cluster-name\n");
    if (i->action == INSPECT_VERIFY) read_rest(r);
    report_all(r);
    int64_t then_ms = i->manifest && r->used ? r->used->made_ms : i->until_ms;
    if (i->action != INSPECT_VERIFY) return state_print(&r->state, i, then_ms < r->state.now_ms ? then_ms : r->state.now_ms);
    print_summary(r);
    return i->found ? INSPECT_DAMAGED : INSPECT_WELL;
}

/* True if objects were deleted while they were read. A newer manifest has their data. */
static bool has_vanished(const struct reading *r) {
    bool vanished = false;
    for (size_t n = 0; n < r->c->count; n++) vanished = vanished || r->c->items[n].state == ITEM_MISSING;
    return vanished;
}

enum inspect_exit store_verify(struct catalog *c) {
    struct reading r;
    read_state(&r, c);
    for (int again = 0; again < AGAIN_MAX && has_vanished(&r); again++) {
        reading_fini(&r);
        if (!catalog_list(c)) return INSPECT_UNREADABLE;
        read_state(&r, c);
    }
    enum inspect_exit code = conclude(&r);
    reading_fini(&r);
    return code;
}
