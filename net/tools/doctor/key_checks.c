/* The findings about how clients use keys. A suggested line has the option's current value plus the rules of all findings, so that one
 * CONFIG SET does not undo another. */
#include "core/minmax.h"
#include "net/tools/doctor/caches.h"
#include "net/tools/doctor/facts.h"
#include "net/tools/doctor/overwrites.h"
#include "net/options/options.h"

#define VOTERS_WANTED 3U
#define REVOKED_WRITES_LEAST 5U

static bool is_rare(const struct clue *c) { return c->kind == FINDING_LOST_UPDATES && c->count < OVERWRITES_LEAST; }

static bool matters(const struct facts *facts, const struct clue *c) {
    if (facts->accepts[c->kind] || is_rare(c)) return false;
    return c->kind == FINDING_CROSS_SLOT ? facts->has_other_groups : facts->peers > 0;
}

static int option_for(const struct clue *c) {
    if (c->kind == FINDING_UNDONE_LOGOUTS) return OPTION_FINAL_DELETES;
    if (c->kind != FINDING_CROSS_SLOT || c->remedy != REMEDY_DECIDE) return OPTION_COUNT;
    return c->needs_database ? OPTION_DECIDED_DATABASES : OPTION_DECIDED_KEYS;
}

static bool repeats_rule(const struct facts *facts, const struct clue *c) {
    for (const struct clue *before = facts->clues.at; before < c; before++) {
        bool is_same = c->needs_database ? before->database == c->database : !strcmp(before->pattern.text, c->pattern.text);
        if (is_same && option_for(before) == option_for(c) && matters(facts, before)) return true;
    }
    return false;
}

static void put_rule(const struct clue *c, struct buf *value) {
    if (value->len) buf_put_byte(value, ' ');
    if (c->needs_database)
        buf_printf(value, "%u", c->database);
    else
        key_pattern_put_rule(&c->pattern, value);
    if (c->kind == FINDING_UNDONE_LOGOUTS) buf_put_str(value, " 86400 except *_LOCK except *[.:]lock*");
}

static void put_rules(const struct facts *facts, const struct clue *of, struct finding *f) {
    struct buf value = {0};
    config_text(facts->config, option_for(of), &value);
    CLUES_EACH (c, &facts->clues)
        if (option_for(c) == option_for(of) && matters(facts, c) && !repeats_rule(facts, c)) put_rule(c, &value);
    finding_put_option(f, option_for(of), &value);
}

static void put_deciding(const struct facts *facts, const struct clue *c, struct finding *f) {
    if (c->needs_database)
        buf_printf(&f->text,
                   " %s, so the line decides their whole database. Keep caches in another one, or name the keys in decided-keys yourself.",
                   *c->pattern.text ? "They are used together with other keys" : "They have no prefix that can be shown");
    put_rules(facts, c, f);
    if (facts->voters || config_bool(facts->config, OPTION_VOTER)) {
        buf_put_str(&f->text, " Set this on all nodes:");
        return;
    }
    buf_put_str(&f->text,
                " Decided keys need voters, and three of these survive the loss of one. Set this on all nodes, and restart them:");
    buf_printf(&f->lines, "voter yes\nvoters %u\n", (unsigned)min_u64(facts->nodes, VOTERS_WANTED));
}

static void put_remedy(const struct facts *facts, const struct clue *c, struct finding *f) {
    if (c->kind == FINDING_UNDONE_LOGOUTS) {
        buf_put_str(&f->text, " If each login gets a new key, set this on all nodes:");
        put_rules(facts, c, f);
    } else if (c->remedy == REMEDY_SPLIT) {
        buf_put_str(&f->text, " Or, if these transactions need not be atomic, set this on all nodes:");
        buf_put_str(&f->lines, "split-transactions yes\n");
    } else if (c->kind == FINDING_CROSS_SLOT) {
        buf_put_str(&f->text, " Or make them decided keys, which belong to no group.");
        put_deciding(facts, c, f);
    }
}

static void put_use(const struct clue *c, const char *use, struct buf *out) {
    buf_printf(out, "%s%s%s in database %u. ", use, *c->pattern.text ? " like " : "", c->pattern.text, c->database);
}

static void put_note(const struct clue *c, const char *use, struct buf *notes) {
    buf_put_str(notes, "Note: ");
    put_use(c, use, notes);
    buf_printf(notes, "That becomes a risk with a second %s.\n", c->kind == FINDING_CROSS_SLOT ? "group" : "node");
}

static void report(const struct facts *facts, struct findings *out, const char *use, const char *harm) {
    CLUES_EACH (c, &facts->clues) {
        if (c->kind != out->kind || is_rare(c)) continue;
        if (!matters(facts, c)) {
            if (out->notes) put_note(c, use, out->notes);
            continue;
        }
        struct finding *f = findings_add(out, c->pattern.text, (unsigned)option_for(c) * DATABASES_MAX + c->database);
        put_use(c, use, &f->text);
        buf_put_str(&f->text, harm);
        put_remedy(facts, c, f);
    }
}

void check_undone_logouts(const struct facts *facts, struct findings *out) {
    report(facts, out, "A concurrent write has undone a logout on keys",
           "Another node deleted a session while this one saved it, so its user stayed logged in.");
}

void check_cross_slot(const struct facts *facts, struct findings *out) {
    report(facts, out, "Requests span several slots with keys",
           "They get CROSSSLOT when these slots are in different groups. Give keys that are used together one {tag}.");
}

void check_lost_updates(const struct facts *facts, struct findings *out) {
    report(facts, out, "Concurrent writes overwrite each other on keys",
           "The last writer wins, so a value that clients read and write back loses updates, as a list in one string does. "
           "Change such a value in a script or after WATCH, and keep it out of local-keys. Or count with INCR, and keep lists in "
           "sets or hashes. If any of the values will do, add lost_updates to doctor-accept.");
}

static void put_cache_rules(const struct facts *facts, struct finding *f) {
    struct buf value = {0};
    config_text(facts->config, OPTION_CACHE_KEYS, &value);
    for (const struct cache *c = facts->caches.at; c < facts->caches.at + facts->caches.count; c++) {
        if (!cache_is_reported(c) || cache_is_mixed(c)) continue;
        put_rule(&c->clue, &value);
        cache_put_exceptions(c->exceptions, &value);
    }
    finding_put_option(f, OPTION_CACHE_KEYS, &value);
}

void check_stale_caches(const struct facts *facts, struct findings *out) {
    for (const struct cache *c = facts->caches.at; c < facts->caches.at + facts->caches.count; c++) {
        if (!cache_is_reported(c)) continue;
        struct finding *f = findings_add(out, c->clue.pattern.text, cache_is_mixed(c));
        buf_printf(&f->text,
                   "Keys like %s look like a cache. An entry that one node stores while another invalidates it stays stale, as after "
                   "a partition (caches.md in the manual). ",
                   c->clue.pattern.text);
        if (cache_is_mixed(c)) {
            buf_put_str(&f->text, "Sessions or other data share this prefix, and a rule for it could delete them. "
                                  "Give them another prefix, send CONFIG RESETSTAT, and ask again.");
            continue;
        }
        buf_put_str(&f->text, "If the application can rebuild each of these keys, and none is a lock, set this on all nodes:");
        put_cache_rules(facts, f);
    }
}

void check_revoked_writes(const struct facts *facts, struct findings *out) {
    CLUES_EACH (c, &facts->clues) {
        if (c->kind != out->kind || c->count < REVOKED_WRITES_LEAST) continue;
        struct finding *f = findings_add(out, c->pattern.text, c->database);
        put_use(c, "Clients keep writing revoked keys", &f->text);
        buf_put_str(&f->text, "These writes have no effect, so a user may be unable to log in. Give each login a new id (in PHP, set "
                              "session.use_strict_mode=1), and leave locks and indexes out of final-deletes with 'except'. "
                              "REVOCATIONS lists the keys, and UNREVOKE frees them.");
    }
}
