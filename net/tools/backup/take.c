/* A key is in the same shard in every group, and slots move one shard at a time. So the backup goes shard by shard, and reads each from all
 * groups. Every page lists the slots that it covers. A shard is complete if each group covered the same slots on all its pages, and each
 * slot was covered exactly once. Otherwise keys have moved meanwhile, and the shard is read again.
 *
 * Clients may move data from a key that is still to be read to one that was read, or back. So all nodes note the keys of such writes, and a
 * **round** before and after each pass collects them. The next pass reads these keys again. The backup is consistent after a pass without
 * such writes. On a busy cluster, short passes pause these writes. A pause that ends too early only costs another pass.
 *
 * SWAPDB and a new rule of decided keys move keys in all shards at once. The whole backup then restarts. */
#include "net/tools/backup/take.h"

#include "lattice/values/hash.h"
#include "net/reply/reply.h"

#define PAUSE_US 100000
#define RESTARTS_MOST 5U
#define PASSES_MOST 9U
#define VAIN_PASSES_MOST 3U
#define SHORT_PASS_SHARE 6 /* a short pass takes at most 1/6 of patience_us */
#define SHARDS_AHEAD 64U
#define PAUSE_MS_LEAST 500U
#define MALFORMED "the node's reply is invalid, or of another release"

/* The node that last answered for a destination. */
struct source {
    uint64_t place, process, window, lost, round;
};

bool backup_error_passes(struct bytes error) {
    static const char *const codes[] = {"TRYAGAIN", "LOADING", "CLUSTERDOWN", "BUSY", "LIMIT"};
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++)
        if (error_has_code(error, codes[i])) return true;
    return false;
}

/* ------------------------------------------------------------------- asking */

static bool is_in_round(const struct taking *t) { return t->stage == TAKE_ROUND || t->stage == TAKE_END; }
static bool is_at_decided(const struct taking *t) { return is_in_round(t) ? !t->places_left.len : t->shard == t->outline.shards; }

static struct bytes ranges_of_shards(const struct taking *t, uint64_t count) {
    size_t len = key_ranges_per_shard(t->outline.shards) / 8;
    if (!t->at.pass) return (struct bytes){0};
    if (count > t->outline.shards - t->shard) count = t->outline.shards - t->shard;
    return t->shard == t->outline.shards ? buf_bytes(&t->round.ranges) : bytes_of(t->round.ranges.data + t->shard * len, count * len);
}

static bool needs_shard(const struct taking *t) {
    struct bytes ranges = ranges_of_shards(t, 1);
    for (size_t i = 0; i < ranges.len; i++)
        if (ranges.data[i]) return true;
    return !t->at.pass;
}

static struct bytes place_of(const struct taking *t) {
    return is_at_decided(t) ? bytes_str(BACKUP_DECIDED) : unpack_text(&(struct unpacker){t->places_left, false});
}

static struct source *source_of(struct taking *t) {
    struct source fresh = {.place = hash_content(place_of(t), 0)};
    for (size_t at = 0;; at += sizeof fresh) {
        if (at == t->sources.len) buf_put(&t->sources, &fresh, sizeof fresh);
        struct source *source = (struct source *)(void *)(t->sources.data + at);
        if (source->place == fresh.place) return source;
    }
}

static struct backup_question question_of(struct taking *t) {
    if (t->stage == TAKE_END) return (struct backup_question){.is_partial = true, .backup = t->round.backup, .round = UINT64_MAX};
    if (t->stage == TAKE_ROUND)
        return (struct backup_question){.is_partial = t->is_partial, t->round.backup, t->round.number, .pause_ms = t->round.pause_ms};
    const struct source *source = source_of(t);
    uint64_t shard = is_at_decided(t) ? 0 : t->shard, process = source->round == t->round.number ? source->process : 0;
    return (struct backup_question){shard, t->cursor, source->window, process, t->is_partial, .ranges = ranges_of_shards(t, SHARDS_AHEAD)};
}

size_t taking_command(struct taking *t, struct bytes argv[TAKE_ARGS]) {
    bool asks_place = t->stage == TAKE_PAGES || is_in_round(t);
    argv[0] = bytes_str("ANNEAL");
    argv[1] = bytes_str("BACKUP");
    argv[2] = asks_place ? place_of(t) : bytes_str(t->stage == TAKE_CODE ? BACKUP_CODE : BACKUP_OUTLINE);
    if (!asks_place) return TAKE_ARGS - 1;
    struct backup_question question = question_of(t);
    t->question.len = 0;
    backup_question_pack(&question, &t->question);
    argv[3] = buf_bytes(&t->question);
    return TAKE_ARGS;
}

/* ----------------------------------------------------------------- failures */

static void fail(struct taking *t, const char *why) {
    buf_put_str(&t->error, why);
    t->stage = TAKE_FAILED;
}

static void pause_until(struct taking *t, int64_t *fails_us, int64_t now_us) {
    if (!*fails_us) *fails_us = now_us + t->patience_us;
    if (now_us >= *fails_us) t->stage = TAKE_FAILED;
    t->pause_us = PAUSE_US;
}

static void repeat_shard(struct taking *t, int64_t now_us) {
    buf_put_str(&t->error, "the nodes do not agree yet which of them has which keys; see ANNEAL GROUPS");
    t->at = t->shard_at;
    t->out.len = 0;
    t->stage = TAKE_OUTLINE;
    pause_until(t, &t->shard_fails_us, now_us);
}

/* ------------------------------------------------------------------ replies */

static void begin_shard(struct taking *t) {
    t->shard_at = t->at;
    t->places_left = t->outline.places;
    t->covered = (struct slot_set){0};
    t->cursor = 0;
    while (t->shard < t->outline.shards && !needs_shard(t)) t->shard++;
    t->stage = t->shard < t->outline.shards + (t->outline.rule != 0) ? TAKE_PAGES : t->at.pass ? TAKE_LAST_OUTLINE : TAKE_CODE;
}

static void skip_place(struct taking *t) {
    struct unpacker places = {t->places_left, false};
    unpack_text(&places);
    t->places_left = places.rest;
}

/* A write may be under way when a pause begins, so two passes in a row pause writes. The third does not. */
static void begin_round(struct taking *t, bool is_first, int64_t now_us) {
    int64_t pass_us = now_us - t->round.began_us;
    bool is_short = pass_us <= t->patience_us / SHORT_PASS_SHARE, pauses = t->at.pass % 3 && is_short;
    t->round.vain = t->at.pass ? t->round.vain + (!is_short && pass_us > t->round.pass_us / 10 * 9) : 0;
    t->round.pass_us = pass_us;
    if (!t->round.number++) t->round.backup = hash_content(buf_bytes(&t->outline_text), (uint64_t)now_us);
    t->round.pause_ms = pauses ? PAUSE_MS_LEAST + 2 * (uint64_t)pass_us / 1000 : 0;
    t->round.members_before = t->round.members;
    t->round.members = t->round.ranges.len = 0;
    t->round.is_first = is_first;
    t->round.began_us = now_us;
    t->places_left = t->outline.places;
    t->stage = TAKE_ROUND;
}

/* If a long pass leaves two thirds of all keys to be read again, clients touch keys faster than it reads them. */
static bool is_outrun(const struct taking *t) {
    size_t count = 0;
    for (size_t i = 0; i < t->round.ranges.len; i++) count += (size_t)__builtin_popcount(t->round.ranges.data[i]);
    return !t->round.is_first && t->round.pass_us > t->patience_us / SHORT_PASS_SHARE && 3 * count > 2 * (size_t)KEY_RANGES;
}

static void end_round(struct taking *t) {
    if (is_outrun(t)) t->round.vain += VAIN_PASSES_MOST - 1; /* one more try, since the cause may have been a burst */
    if (t->round.members != t->round.members_before) key_ranges_add_all(&t->round.ranges); /* a departed node's keys are unknown */
    if (t->round.is_first || (t->round.ranges.len && t->at.pass < PASSES_MOST && t->round.vain < VAIN_PASSES_MOST)) {
        if (!t->round.is_first) backup_write_pass(&t->at, buf_bytes(&t->round.ranges), &t->out);
        t->shard = 0;
        begin_shard(t);
        return;
    }
    if (t->round.ranges.len) t->gaps |= BACKUP_LACKS_MOVES;
    t->places_left = t->outline.places;
    t->stage = TAKE_END;
}

static void end_place_of_round(struct taking *t) {
    bool was_decided = is_at_decided(t);
    if (!was_decided) skip_place(t);
    if (!was_decided && (t->places_left.len || t->outline.rule)) return;
    if (t->stage == TAKE_ROUND) {
        end_round(t);
    } else if (t->gaps && !t->is_partial) {
        fail(t, "clients move data between keys faster than the backup follows. It is quicker through a node without maxmemory. "
                "More --patience lets it pause them for longer, and --partial accepts the result");
    } else {
        backup_write_end(&t->at, t->gaps, &t->out);
        t->stage = TAKE_DONE;
    }
}

static void take_touched(struct taking *t, struct bytes text) {
    struct backup_touched touched;
    if (!backup_touched_unpack(text, &touched) || !key_ranges_join(&t->round.ranges, touched.ranges)) {
        fail(t, MALFORMED);
        return;
    }
    if (touched.is_behind) t->gaps |= BACKUP_LACKS_MEMBER;
    t->round.members += touched.members;
    end_place_of_round(t);
}

static void take_outline(struct taking *t, struct bytes text, int64_t now_us) {
    struct backup_outline was = t->outline, *now = &t->outline;
    buf_set(&t->outline_text, text);
    if (!backup_outline_unpack(buf_bytes(&t->outline_text), now)) {
        fail(t, MALFORMED);
    } else if (was.shards != now->shards || was.rule != now->rule || was.order != now->order) {
        t->at = (struct backup_position){0};
        t->shard = 0;
        t->shard_fails_us = 0;
        backup_write_head(&t->at, now->cluster, (int64_t)now->now_ms, &t->out);
        begin_round(t, true, now_us);
        if (t->restarts++ > RESTARTS_MOST) fail(t, "SWAPDB or a new rule of decided keys has come in between too often");
    } else if (t->stage == TAKE_LAST_OUTLINE) {
        begin_round(t, false, now_us);
    } else {
        begin_shard(t);
    }
}

static void note_source(struct taking *t, const struct backup_page *page) {
    struct source *source = source_of(t);
    if (page->lost_after > (source->process == page->process ? source->lost : page->lost_before)) t->gaps |= BACKUP_LACKS_VALUES;
    if (page->is_behind) t->gaps |= BACKUP_LACKS_MEMBER;
    *source = (struct source){source->place, page->process, page->window, page->lost_after, t->round.number};
}

static bool fits_earlier_pages(struct taking *t, const struct backup_page *page) {
    if (!t->cursor) t->decided_order = page->order;
    if (page->order != (is_at_decided(t) ? t->decided_order : t->outline.order)) return false;
    if (t->cursor) return bytes_equal(page->slots, bytes_of(&t->slots, sizeof t->slots));
    memcpy(&t->slots, page->slots.data, sizeof t->slots);
    for (size_t i = 0; i < SLOTS / 64; i++) {
        if (t->covered.bits[i] & t->slots.bits[i]) return false;
        t->covered.bits[i] |= t->slots.bits[i];
    }
    return true;
}

static void end_place(struct taking *t, int64_t now_us) {
    skip_place(t);
    if (t->places_left.len && !is_at_decided(t)) return;
    if (slot_set_count(&t->covered) < SLOTS) {
        repeat_shard(t, now_us);
        return;
    }
    t->shard++;
    t->shard_fails_us = 0;
    begin_shard(t);
}

static void take_page(struct taking *t, struct bytes text, int64_t now_us) {
    struct backup_page page;
    if (!backup_page_unpack(text, &page) || page.slots.len != sizeof t->slots || !backup_write_entries(&t->at, page.entries, &t->out)) {
        fail(t, MALFORMED);
        return;
    }
    note_source(t, &page);
    if (t->gaps && !t->is_partial) {
        fail(t, "no node has the values of some keys any more (evicted_keys_lost), or only a member that is gone has; --partial saves the "
                "rest. If that member will not come back, send ANNEAL FORGET ID FINAL");
    } else if (!fits_earlier_pages(t, &page)) {
        repeat_shard(t, now_us);
    } else {
        t->cursor = page.cursor;
        if (!t->cursor) end_place(t, now_us);
    }
}

static void take_error(struct taking *t, struct bytes error, int64_t now_us) {
    if (error_has_code(error, BACKUP_NO_PLACE) && is_in_round(t)) {
        t->round.members += t->round.number; /* so no other round has this checksum */
        end_place_of_round(t);
        return;
    }
    if (error_has_code(error, BACKUP_NO_PLACE)) {
        repeat_shard(t, now_us);
        return;
    }
    buf_put_bytes(&t->error, error);
    if (backup_error_passes(error))
        pause_until(t, &t->page_fails_us, now_us);
    else
        t->stage = TAKE_FAILED;
}

void taking_reply(struct taking *t, struct bytes text, bool is_error, int64_t mono_us) {
    t->out.len = t->error.len = 0;
    t->pause_us = 0;
    if (!is_error) t->page_fails_us = 0;
    if (t->stage == TAKE_END)
        end_place_of_round(t); /* even after an error, since key tracking and write pauses time out */
    else if (is_error)
        take_error(t, text, mono_us);
    else if (t->stage == TAKE_ROUND)
        take_touched(t, text);
    else if (t->stage == TAKE_PAGES)
        take_page(t, text, mono_us);
    else if (t->stage != TAKE_CODE)
        take_outline(t, text, mono_us);
    else if (backup_write_entries(&t->at, text, &t->out))
        t->stage = TAKE_LAST_OUTLINE;
    else
        fail(t, MALFORMED);
}

void taking_fini(struct taking *t) {
    buf_fini(&t->out);
    buf_fini(&t->error);
    buf_fini(&t->outline_text);
    buf_fini(&t->question);
    buf_fini(&t->sources);
    buf_fini(&t->round.ranges);
}
