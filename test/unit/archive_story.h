/* One archive on a store that the test controls. Each request is answered right after the step that sent it, and takes no time. Other
 * processes only hold data: the test puts their objects into the store. Every random wait is 10 ms.
 *
 * EXPECT compares all that the archive did since the last one:
 *
 *     @1.5                            the time in seconds, when it has changed
 *     GET segment/2-1/0               a request; numbers have no leading zeros. PEEK is a GET of a part of the object
 *     HEAD a & HEAD b                 requests that were sent together
 *     CREATE segment/1-9/0 (1 0 2)    a segment with the writes up to these counters, by shard
 *     log '...'                       a line for the log
 *     segments+1                      counters that have grown, at the end */
#ifndef ANNEAL_TEST_ARCHIVE_STORY_H
#define ANNEAL_TEST_ARCHIVE_STORY_H

#include "persist/archive/object.h"
#include "test/unit/archive_world.h"
#include "test/unit/persist_story.h"
#include "test/unit/whole_records.h"

#define MS INT64_C(1000)
#define HOUR (3600 * SECOND)

struct thing {
    char key[128], name[128]; /* the name is the key without leading zeros */
    struct buf bytes;
    bool unlisted, only_listed;
};

struct shelf {
    struct thing things[1100];
    size_t count;
    struct store_queue asked, answered;
};

static struct shelf own, past; /* the store of the node, and one to restore from */
static struct world world;
static struct site *me; /* process 1-9 */

/* Patterns are those of the shell. They match requests such as "GET manifest/1". */
static struct script {
    const char *shown;            /* these requests are told; NULL: all but those of the probe and of claims */
    const char *held;             /* are not answered */
    const char *failing;          /* get `failure` */
    const char *listed_late;      /* create objects that are not listed */
    enum store_result failure;
    enum status refusal;          /* is returned by submit */
    size_t page;                  /* the most entries in a list */
    int64_t told_us;
    uint64_t draws, positions[NODES + 2][SHARDS], images_before[NODES + 2];
    size_t request_end;           /* where the last request of this step ends in the story */
    struct archive_status status; /* at the last EXPECT */
    unsigned rounds_left;         /* jumps to `cut` after so many rounds of answers; 0: never */
    jmp_buf cut;
} script;

/* ---------------------------------------------------------------- the store */

static inline struct thing *thing_in(struct shelf *s, const char *name) {
    for (size_t i = 0; i < s->count; i++)
        if (strcmp(s->things[i].name, name) == 0) return &s->things[i];
    return NULL;
}

static inline struct thing *thing(const char *name) {
    struct thing *t = thing_in(&own, name);
    assert_non_null(t);
    return t;
}

static inline struct thing *put_thing(struct bytes key, struct bytes bytes) {
    size_t at = own.count;
    while (at && bytes_compare(bytes_str(own.things[at - 1].key), key) >= 0) at--;
    struct thing *t = &own.things[at];
    if (at < own.count && bytes_equal(bytes_str(t->key), key)) buf_fini(&t->bytes);
    else memmove(t + 1, t, (own.count++ - at) * sizeof *t);
    *t = (struct thing){0};
    memcpy(t->key, key.data, key.len);
    shorten(t->name, key);
    buf_put_bytes(&t->bytes, bytes);
    return t;
}

static inline void remove_from(struct shelf *s, const char *pattern) {
    size_t kept = 0;
    for (size_t i = 0; i < s->count; i++)
        if (matches(pattern, s->things[i].name)) buf_fini(&s->things[i].bytes);
        else s->things[kept++] = s->things[i];
    s->count = kept;
}

static inline void remove_things(const char *pattern) { remove_from(&own, pattern); }
static inline void put_stray(const char *key) { put_thing(bytes_str(key), bytes_str("not ours")); }
static inline void damage_head(const char *name) { thing(name)->bytes.data[OBJECT_NONCE_AT] ^= 1; }
static inline void damage_body(const char *name) { thing(name)->bytes.data[thing(name)->bytes.len - 1] ^= 1; }

static inline const char *request_text(const struct store_request *r) {
    static const char *const ops[] = {"PUT", "CREATE", "GET", "HEAD", "DELETE", "LIST"};
    static char text[160];
    char name[128];
    shorten(name, r->key);
    snprintf(text, sizeof text, "%s %s", r->op == STORE_GET && r->len ? "PEEK" : ops[r->op], strncmp(name, "probe/", 6) ? name : "probe");
    return text;
}

static inline void list_things(struct shelf *s, struct store_request *r) {
    bool more = false;
    for (struct thing *t = s->things; t < s->things + s->count && !more; t++) {
        if (t->unlisted || memcmp(t->key, r->key.data, r->key.len) != 0 || bytes_compare(bytes_str(t->key), r->after) <= 0) continue;
        more = r->count == r->limit || r->count == script.page;
        if (!more) store_page_add(r, bytes_str(t->key), t->bytes.len);
    }
    store_page_end(r, more);
}

static inline enum store_result carry_out(struct shelf *s, struct store_request *r) {
    char name[128];
    struct thing *t = thing_in(s, shorten(name, r->key));
    if (matches(script.failing, request_text(r))) return script.failure;
    if (r->op == STORE_LIST) {
        list_things(s, r);
    } else if (r->op == STORE_HEAD || r->op == STORE_GET) {
        if (!t || t->only_listed) return STORE_MISSING;
        r->size = t->bytes.len;
        size_t len = r->len && r->len < r->size - r->offset ? r->len : r->size - r->offset;
        if (r->op == STORE_GET && len > r->bytes_max) return STORE_TOO_LARGE;
        if (r->op == STORE_GET) buf_put(&r->data, t->bytes.data + r->offset, len);
    } else {
        assert_ptr_equal(s, &own);
        if (r->op == STORE_CREATE && t) return STORE_EXISTS;
        if (r->op == STORE_DELETE) remove_things(name);
        else put_thing(r->key, r->body)->unlisted = matches(script.listed_late, request_text(r));
    }
    return STORE_DONE;
}

static inline bool answer(struct shelf *s) {
    for (size_t left = s->asked.count; left; left--) {
        struct store_request *r = store_queue_take(&s->asked);
        bool held = matches(script.held, request_text(r));
        if (!held) store_answer(r, carry_out(s, r), "sorry");
        store_queue_put(held ? &s->asked : &s->answered, r);
    }
    return s->answered.count > 0;
}

/* ---------------------------------------------------------------- the story */

/* The story begins at 0 on the wall clock, and at one second on the monotonic one. */
static inline struct now story_now(void *self) {
    (void)self;
    return (struct now){(world.now_us - SECOND) / MS, world.now_us};
}

static inline uint64_t story_entropy(void *self) {
    (void)self;
    return ++script.draws * 1000 * HOUR + 10 * MS;
}

static inline void tell_time(void) {
    if (script.told_us != world.now_us) tell("@%.12g", (double)(world.now_us - SECOND) / SECOND);
    script.told_us = world.now_us;
}

static inline void tell_segment(struct bytes text) {
    struct segment_head h;
    assert_int_equal(segment_head_read(text, world.all, &h), STATUS_OK);
    for (uint32_t s = 0; s < h.shard_count; s++)
        if (h.upto[s] == DOT_COUNTER_MAX) tell_more("%sall", s ? " " : " (");
        else tell_more("%s%d", s ? " " : " (", (int)h.upto[s]);
    for (uint32_t i = 0; i < h.image_count; i++) tell_more(", image %u", h.images[i].shard);
    if (h.images_before) tell_more(", images in %d", (int)h.images_before - 1);
    if (h.members.len) tell_more(", members %.*s", (int)h.members.len, h.members.data);
    tell_more("%s)", !h.closed ? "" : h.by_next ? ", closed by next" : ", closed");
    segment_head_fini(&h);
}

static inline void tell_manifest(struct bytes text) {
    struct manifest m;
    char name[128];
    assert_int_equal(manifest_read(text, world.all, &m), STATUS_OK);
    tell_more(" (parts");
    for (uint32_t i = 0; i < m.part_count; i++) {
        struct thing *part = thing_in(&own, shorten(name, m.parts[i].key));
        if (part) assert_int_equal(m.parts[i].bytes, part->bytes.len);
        tell_more(" %s", name + strlen("checkpoint/"));
    }
    for (struct manifest_mark *k = m.marks; k < m.marks + m.mark_count; k++)
        tell_more(", mark %d-%d/%d", (int)k->writer.node, (int)k->writer.incarnation, (int)k->number);
    if (m.members.len) tell_more(", members %.*s", (int)m.members.len, m.members.data);
    tell_more(")");
    manifest_fini(&m);
}

static inline void tell_object(struct bytes bytes) {
    struct object o;
    struct buf plain = {0};
    if (object_read(bytes, &world.options.keys, &o, &plain) != STATUS_OK) return;
    if (o.kind == OBJECT_SEGMENT) tell_segment(o.head);
    else if (o.kind == OBJECT_MANIFEST) tell_manifest(buf_bytes(&plain));
    else if (o.kind != OBJECT_PART) tell_more(" (%.*s)", (int)plain.len, plain.data);
    enum object_record kind;
    struct bytes payload;
    bool bad = false;
    for (size_t at = 0; o.kind <= OBJECT_PART && object_record_next(buf_bytes(&plain), &at, &kind, &payload, &bad);) assert_true(payload.len > 0);
    assert_false(bad);
    buf_fini(&plain);
}

static inline enum status shelf_submit(void *self, struct store_request *r) {
    const char *text = request_text(r);
    if (script.shown ? matches(script.shown, text) : !strstr(text, "claim") && !strstr(text, "verdict") && !strstr(text, "probe")) {
        tell_time();
        if (story_len && script.request_end == story_len) tell_more(" & %s", text);
        else tell("%s", text);
        if (r->op <= STORE_CREATE) tell_object(r->body);
        script.request_end = story_len;
    }
    if (script.refusal == STATUS_OK) store_queue_put(&((struct shelf *)self)->asked, r);
    return script.refusal;
}

static inline struct store_request *shelf_poll(void *self) { return store_queue_take(&((struct shelf *)self)->answered); }
static inline struct store store_of(struct shelf *s) { return (struct store){.submit = shelf_submit, .poll = shelf_poll, .self = s}; }

static inline void on_note(void *arg, const char *text) {
    tell_time();
    tell_note(arg, text);
}

static inline void on_members(void *arg, struct bytes table) {
    (void)arg;
    tell("members %.*s", (int)table.len, table.data);
}

static inline void on_stream_closed(void *arg, struct replica_id self) {
    tell("starts over");
    on_closed(arg, self);
}

static inline struct archive_status status_now(void) {
    struct archive_status status;
    archive_status(me->archive, world.now_us, &status);
    return status;
}

static inline void tell_status(void) {
    struct archive_status status = status_now();
    tell_counters(&archive_metrics, &script.status, &status);
    if (status.manifest != script.status.manifest) tell("knows manifest %d", (int)status.manifest);
    if (status.checkpointing) tell("checkpointing");
    if (status.phase != ARCHIVE_STREAMING) tell("[%s]", archive_phase_text(status.phase));
    script.status = status;
}

#define EXPECT(text) (tell_status(), assert_story(text, __FILE__, __LINE__))

static inline void skip_story(void) {
    tell_status();
    forget_story();
}

/* Steps the archive only when it has asked for that, or has an answer. True: ended early, because a request matches; that is not carried out yet. */
static inline bool pass_until(int64_t us, const char *pattern) {
    int64_t end_us = world.now_us + us;
    for (int idle = 0, rounds = 0;;) {
        script.request_end = 0;
        int64_t wait_us = archive_step(me->archive, story_now(NULL));
        assert_in_range(wait_us, 0, SECOND);
        for (struct store_request *r = own.asked.first; pattern && r; r = r->next)
            if (matches(pattern, request_text(r))) return true;
        if (answer(&own) + answer(&past)) {
            assert_true(++rounds < 2000);
            if (script.rounds_left && !--script.rounds_left) longjmp(script.cut, 1);
            continue;
        }
        idle = wait_us ? 0 : idle + 1;
        assert_true(idle < 3); /* the archive does not spin */
        if (world.now_us + wait_us > end_us) break;
        world.now_us += wait_us;
    }
    world.now_us = end_us;
    return false;
}

static inline void pass(int64_t us) { pass_until(us, NULL); }
#define until(pattern) assert_true(pass_until(100 * SECOND, pattern))
static inline void suspend(int64_t us) { world.now_us += us; }

static inline void fail_requests(const char *pattern, enum store_result result) {
    script.failing = pattern;
    script.failure = result;
}

/* ------------------------------------------------------------ the processes */

static inline struct site *process(uint64_t node, uint64_t incarnation) {
    uint32_t place = 0;
    while (world.sites[place]) place++;
    world.incarnations = incarnation - 1;
    struct site *s = start(&world, place, node);
    world.incarnations = 0x10; /* a node that starts over becomes 1-11 */
    return s;
}

/* Gives `me` an archive with world.options. No step is made yet. */
static inline void boot(void) {
    struct archive_config config = world.options;
    config.store = store_of(&own);
    config.clock = (struct clock_port){story_now, story_entropy, NULL};
    config.shards = me->shards;
    config.shard_count = SHARDS;
    config.replicas = me->replicas;
    config.self = me->id;
    config.arg = me;
    archive_free(me->archive);
    me->archive = archive_new(&config);
}

static inline void boot_and_pass(int64_t us) {
    boot();
    pass(us);
}

static inline void boot_quietly(void) {
    boot_and_pass(0);
    assert_int_equal(archive_phase(me->archive), ARCHIVE_STREAMING);
    skip_story();
}

static inline struct thing *put_object(const char *key, enum object_kind kind, struct bytes head, struct bytes plain) {
    struct buf object = {0};
    object_write(kind, (const uint8_t[OBJECT_NONCE_BYTES]){0}, head, plain, &world.options.keys, &object);
    struct thing *t = put_thing(bytes_str(key), buf_bytes(&object));
    buf_fini(&object);
    return t;
}

/* Stores a claim of node 1, or its verdict. */
static inline struct thing *put_claim(enum object_kind kind, uint64_t number, const char *text) {
    char key[LAYOUT_KEY_BYTES];
    layout_claim_key(key, object_kind_name(kind), 1, number);
    return put_object(key, kind, (struct bytes){0}, bytes_str(text));
}

enum { WRITE = 1, IMAGE = 2, CLOSED = 4, BY_NEXT = 8, MEMBERS = 16, BAD_RECORD = 32, LONG_HEAD = 64 };

/* Stores the new writes of a process. WRITE: it writes to shard 0 first. IMAGE: with an image of shard 0. */
static inline struct thing *put_segment(struct site *s, uint64_t number, unsigned flags) {
    static const char long_table[9000];
    size_t place = 0;
    while (world.sites[place] != s) place++;
    struct replay from = {s->shards, SHARDS, s->replicas, .values = NULL};
    struct segment_image image = {0};
    struct segment_head head = {.writer = s->id, .number = number, .made_ms = story_now(NULL).wall_ms, .closed = flags & (CLOSED | BY_NEXT),
                                .by_next = flags & BY_NEXT, .shard_count = SHARDS, .upto = script.positions[place], .images = &image,
                                .image_count = (flags & IMAGE) != 0, .images_before = script.images_before[place],
                                .members = flags & LONG_HEAD ? bytes_of(long_table, sizeof long_table) : bytes_str(flags & MEMBERS ? "of segment" : "")};
    struct replay_deltas deltas;
    struct buf body = {0}, text = {0};
    char key[LAYOUT_KEY_BYTES];
    if (flags & WRITE) write_key(s, 0, "v");
    replay_deltas_begin(&deltas, &from);
    for (uint32_t i = 0; i < SHARDS && !head.closed; i++) assert_true(replay_deltas_add(&deltas, &from, i, FEED_STORE, &head.upto[i]));
    if (replay_deltas_end(&deltas, &text)) object_record_write(&body, OBJECT_DELTAS, buf_bytes(&text));
    if (flags & IMAGE) {
        size_t begun = object_record_begin(&body, OBJECT_IMAGE);
        replay_write_image(&from, 0, &body, &image.applied);
        object_record_end(&body, begun);
    }
    if (flags & BAD_RECORD) object_record_write(&body, (enum object_record)9, bytes_str("?"));
    script.images_before[place] = segment_images_before(&head);
    text.len = 0;
    segment_head_write(&head, s->replicas, &text);
    layout_segment_key(key, s->id, number);
    struct thing *t = put_object(key, OBJECT_SEGMENT, buf_bytes(&text), buf_bytes(&body));
    vclock_fini(&image.applied);
    buf_fini(&body);
    buf_fini(&text);
    return t;
}

static inline void put_segments(struct site *s, uint64_t from, uint64_t to) {
    while (from < to) put_segment(s, from++, WRITE);
}

/* Stores all data of a process as checkpoint/ID/NUMBER/0, and a manifest. That says that the object has `bytes`; 0: its true size. */
static inline struct thing *put_checkpoint_of_size(struct site *s, uint64_t number, uint64_t bytes) {
    struct replay from = {s->shards, SHARDS, s->replicas, .values = NULL};
    struct vclock applied[SHARDS] = {0};
    struct buf body = {0};
    char key[LAYOUT_KEY_BYTES];
    for (uint32_t i = 0; i < SHARDS; i++) {
        size_t begun = object_record_begin(&body, OBJECT_IMAGE);
        replay_write_image(&from, i, &body, &applied[i]);
        object_record_end(&body, begun);
    }
    layout_part_key(key, s->id, (int64_t)number, 0);
    struct thing *t = put_object(key, OBJECT_PART, (struct bytes){0}, buf_bytes(&body));
    struct manifest_part part = {bytes_str(key), bytes ? bytes : t->bytes.len, 0, SHARDS, applied};
    struct manifest m = {.number = number, .made_ms = story_now(NULL).wall_ms, .writer = s->id, .shard_count = SHARDS, .part_count = 1, .parts = &part,
                         .members = bytes_str("of manifest")};
    body.len = 0;
    manifest_write(&m, s->replicas, &body);
    layout_manifest_key(key, number);
    t = put_object(key, OBJECT_MANIFEST, (struct bytes){0}, buf_bytes(&body));
    for (uint32_t i = 0; i < SHARDS; i++) vclock_fini(&applied[i]);
    buf_fini(&body);
    return t;
}

static inline struct thing *put_checkpoint(struct site *s, uint64_t number) { return put_checkpoint_of_size(s, number, 0); }

/* All objects move to the store that is restored from. */
static inline void restore(uint64_t manifest, int64_t until_ms) {
    memcpy(past.things, own.things, own.count * sizeof *own.things);
    past.count = own.count;
    own.count = 0;
    world.options.source = (struct archive_source){store_of(&past), manifest, until_ms};
}

/* Segments are 2.5 s apart. The archive looks for growth once, at the start. */
static inline void open_story(void) {
    begin_story();
    open_world(&world, 1);
    world.options.settings.segment_us = 2500 * MS;
    world.options.poll_us = 1000 * HOUR;
    world.options.segment_bytes = world.options.part_bytes = world.options.settings.rewrite_bytes_min = 1 << 20;
    world.options.note = on_note;
    world.options.stream_closed = on_stream_closed;
    script = (struct script){.page = STORE_PAGE_MAX, .told_us = SECOND};
    own.count = past.count = 0;
    store_queue_init(&own.asked);
    store_queue_init(&own.answered);
    store_queue_init(&past.asked);
    store_queue_init(&past.answered);
    me = process(1, 9);
}

static inline void close_story(void) {
    close_world(&world);
    remove_from(&own, "*");
    remove_from(&past, "*");
    end_story();
}

#endif
