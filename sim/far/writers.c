/* The clients that write: pages at a share of the link's rate, and beside them logouts and small values. */
#include "core/compress.h"
#include "sim/far/scenario.h"

#define SESSIONS_US (4 * SECOND_US) /* sessions are made then, so that all nodes have them before the links are full */
#define SMALL_EVERY_US 100000
#define SMALL_PHASE_US 70000 /* all nodes send their heartbeats at the full second, so no link is idle then */
#define RACE_EVERY_US SECOND_US
#define RACE_GAP_US 10000
#define SMALL_BYTES 40
#define FIELDS 4 /* of a hash */
#define APPENDS_MAX 3
#define REMOVED_PERCENT 5 /* of the pages */
#define PHRASE_BYTES 64

enum shape { SHAPE_STRING, SHAPE_FIELD, SHAPE_APPENDED };

struct writers {
    struct source {
        int64_t next_us;
        uint32_t pages;
        struct buf newest; /* for each page, the number of its last write */
    } sources[WORLD_REGIONS_MAX];
    uint32_t sessions, sessions_used, races;
    struct buf value, packed;
};

void writers_open(struct scenario *s) {
    s->writers = mem_zero(1, sizeof *s->writers);
    for (uint32_t region = 0; region < s->regions; region++) s->writers->sources[region].next_us = LOAD_US;
}

/* The first so many nodes write: the others are late or small. */
static uint32_t writer_count(const struct scenario *s) {
    return s->nodes - (uint32_t)(s->swarm->late ? s->swarm->late : s->swarm->small_bytes != 0);
}

static const char *make_value(struct scenario *s, struct write *w, uint32_t number) {
    static const char MARKUP[PHRASE_BYTES + 1] = "<li class=\"item\"><a href=\"/shop/articles/\"><span></span></a><br>";
    struct buf *value = &s->writers->value, *packed = &s->writers->packed;
    size_t body = w->len - NUMBER_DIGITS, noise = (size_t)s->swarm->page_noise * PHRASE_BYTES / 100;
    uint64_t bits = 0;
    buf_reserve(value, w->len + 1);
    for (size_t i = 0; i < body; i++) {
        bool is_noise = i % PHRASE_BYTES < noise;
        if (is_noise) bits = i % 8 ? bits >> 8 : rng_next(&s->rng);
        value->data[i] = is_noise && (uint8_t)bits ? (uint8_t)bits : (uint8_t)MARKUP[i % PHRASE_BYTES];
    }
    snprintf((char *)value->data + body, NUMBER_DIGITS + 1, "%0*x", NUMBER_DIGITS, number);
    packed->len = 0;
    compress_bytes(bytes_of(value->data, w->len), packed);
    w->packed_len = packed->len;
    w->hash = hash_content(bytes_of(value->data, w->len), 0);
    return (const char *)value->data;
}

/* Each string has a tag of its own, with the name of its key. */
static void send_write(struct scenario *s, const struct write *w, const char *value) {
    const char *const commands[CHANGES][6] = {
        [CHANGE_DEL] = {"DEL", w->key},
        [CHANGE_PURGE] = {"PURGE", w->key},
        [CHANGE_EXPIRE] = {"PEXPIRE", w->key, "1"},
        [CHANGE_REVOKE] = {"REVOKE", w->key, "PX", "3600000"},
        [CHANGE_SMALL] = {"SET", w->key, value, "TAG", w->key},
        [CHANGE_PAGE] = {"SET", w->key, value, "TAG", w->key},
    };
    const char *const of_field[] = {value ? "HSET" : "HDEL", w->key, w->field, value, NULL}, *const append[] = {"APPEND", w->key, value,
                                                                                                                NULL};
    const char *const *argv = w->appends ? append : commands[w->change];
    if (*w->field) argv = of_field;
    if (s->is_verbose)
        printf("%10lld n%u write %u: %s %s %s\n", (long long)s->now_us, w->writer, write_count(s), argv[0], w->key, w->field);
    site_ask(s, w->writer, argv);
}

static uint32_t perform(struct scenario *s, struct write w) {
    uint32_t number = write_count(s) + 1;
    const char *value = w.change >= CHANGE_SMALL ? make_value(s, &w, number) : NULL;
    w.at_us = s->now_us;
    for (uint32_t region = 0; region < s->regions; region++) w.carried_us[region] = NEVER_US;
    if (w.previous) write_at(s, w.previous)->next = number;
    buf_put(&s->writes, &w, sizeof w);
    send_write(s, &w, value);
    traffic_written(s, &w);
    if (s->now_us >= START_US) readers_expect(s, number);
    return number;
}

static uint32_t change_again(struct scenario *s, uint32_t previous, enum change change) {
    struct write w = *write_at(s, previous);
    w.change = change;
    w.previous = previous;
    w.packed_len = w.appends = 0;
    return perform(s, w);
}

static void make_sessions(struct scenario *s) {
    s->writers->sessions = (uint32_t)((LOAD_US - START_US + 1000 * s->swarm->load_ms) / SMALL_EVERY_US) + 1;
    for (uint32_t i = 0; i < s->writers->sessions; i++) {
        struct write w = {.change = CHANGE_SMALL, .writer = i % 2 ? scenario_draw(s, writer_count(s)) : 0, .len = SMALL_BYTES};
        snprintf(w.key, sizeof w.key, "session:%u", i);
        perform(s, w);
    }
}

static uint32_t *newest_of(struct source *source, uint32_t page) {
    while (source->newest.len <= page * sizeof(uint32_t)) buf_put(&source->newest, &(uint32_t){0}, sizeof(uint32_t));
    return (uint32_t *)(void *)source->newest.data + page;
}

/* A small field must not wait for the pages beside it. */
static void write_title(struct scenario *s, struct write page) {
    struct write w = {.change = CHANGE_SMALL, .writer = page.writer, .len = SMALL_BYTES, .field = "t"};
    memcpy(w.key, page.key, sizeof w.key);
    change_again(s, perform(s, w), CHANGE_SMALL); /* readers follow only changes */
}

static void write_page(struct scenario *s, uint32_t region) {
    const struct swarm *swarm = s->swarm;
    struct source *source = &s->writers->sources[region];
    uint32_t in_turn = source->pages++ / (swarm->page_shape == SHAPE_APPENDED ? 1 + APPENDS_MAX : 1);
    uint32_t page = swarm->page_keys ? scenario_draw(s, swarm->page_keys) : in_turn, *newest = newest_of(source, page);
    uint32_t key = swarm->page_shape == SHAPE_FIELD ? page / FIELDS : page, writers = (writer_count(s) - 1 - region) / s->regions + 1;
    struct write w = {
        .change = CHANGE_PAGE, .writer = region + key % writers * s->regions, .previous = *newest, .len = (size_t)swarm->page_bytes};
    snprintf(w.key, sizeof w.key, "page:%u:%u", region % WORLD_REGIONS_MAX, key);
    if (swarm->page_shape == SHAPE_FIELD) snprintf(w.field, sizeof w.field, "f%u", page % FIELDS);
    if (swarm->page_shape == SHAPE_APPENDED && *newest && write_at(s, *newest)->change == CHANGE_PAGE)
        w.appends = (write_at(s, *newest)->appends + 1) % (1 + APPENDS_MAX);
    *newest = perform(s, w);
    if (*w.field && !w.previous && page % FIELDS == 0) write_title(s, w);
    source->next_us += 1 + (int64_t)write_at(s, *newest)->packed_len * 8000 * 100 / swarm->link_kbit / swarm->load;
    s->counts.pages++;
}

static void remove_page(struct scenario *s, struct source *source) {
    uint32_t *newest = newest_of(source, scenario_draw(s, (int64_t)(source->newest.len / sizeof(uint32_t))));
    if (!*newest || write_at(s, *newest)->change != CHANGE_PAGE) return;
    *newest = change_again(s, *newest, s->swarm->page_shape == SHAPE_FIELD ? CHANGE_DEL : scenario_draw(s, CHANGE_REVOKE));
}

/* The first two nodes are in two regions. They take turns in being the later one. */
static void race(struct scenario *s, bool is_later) {
    char key[NAME_BYTES];
    snprintf(key, sizeof key, "race:%u", s->writers->races);
    site_ask(s, (s->writers->races + is_later) % 2, (const char *[]){"SET", key, is_later ? "later" : "earlier", NULL});
    s->writers->races += is_later;
}

void writers_step(struct scenario *s) {
    struct writers *all = s->writers;
    if (s->now_us == SESSIONS_US) make_sessions(s);
    if (s->now_us < START_US || s->now_us >= LOAD_US + 1000 * s->swarm->load_ms) return;
    for (uint32_t region = 0; region < s->swarm->page_regions && region < writer_count(s); region++)
        while (all->sources[region].next_us <= s->now_us) {
            write_page(s, region);
            if (rng_percent(&s->rng, REMOVED_PERCENT)) remove_page(s, &all->sources[region]);
        }
    if (s->now_us % SMALL_EVERY_US == SMALL_PHASE_US) change_again(s, ++all->sessions_used, scenario_draw(s, CHANGE_PAGE));
    int64_t phase_us = s->now_us % RACE_EVERY_US;
    if (writer_count(s) > 1 && (phase_us == 0 || phase_us == RACE_GAP_US)) race(s, phase_us);
}

static void check_races(struct scenario *s, uint32_t index) {
    for (uint32_t i = 0; i < s->writers->races; i++) {
        char key[NAME_BYTES];
        snprintf(key, sizeof key, "race:%u", i);
        struct bytes reply = site_ask(s, index, (const char *[]){"GET", key, NULL});
        if (!reply_begins(reply, "$5\r\nlater") && !(site_is_small(s, index) && reply_begins(reply, "$-1")))
            scenario_fail(s, PROMISE_LAST_WRITER, "n%u does not show the later SET of %s", index, key);
    }
}

void writers_close(struct scenario *s) {
    for (uint32_t i = 0; i < s->nodes; i++)
        if (site_is_ready(s, i)) check_races(s, i);
    s->counts.races = s->writers->races;
    for (uint32_t region = 0; region < s->regions; region++) buf_fini(&s->writers->sources[region].newest);
    buf_fini(&s->writers->value);
    buf_fini(&s->writers->packed);
    mem_free(s->writers);
}
