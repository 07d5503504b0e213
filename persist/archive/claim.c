/* Makes sure that only one process acts as a node.
 *
 * Data is safe without this, because each process writes as a replica of its own. But if an operator starts a copy of
 * a node's directory, two processes claim to be one node, and the cluster takes turns in declaring one of them gone.
 * The operator should get an error instead.
 *
 *   claim/NODE/NUMBER     Each process creates one when it starts, with the next free number. It names the directory and the boot of the
 *                         machine. The claim with the greatest number counts; earlier ones are deleted
 *   verdict/NODE/NUMBER   The decision about that claim. The new process creates it with the text "taken" after WAIT_US. The process that
 *                         is already the node looks for new claims every WATCH_US, and creates it with the text "refused". Only one of
 *                         them can create the object, so both agree on the decision
 *   verdict/NODE/0        The idle mark (idle.c). The process that is the node looks only every SLOW_WATCH_US, so a new one waits that much
 *                         longer. It asks for the mark after its claim is stored, and the other one looks once more after the mark is stored.
 *                         So one of them sees the other's object
 *
 * A restart need not wait: if the last claim that was not refused was taken and came from the same directory, that
 * process is dead, since the directory is locked.
 *
 * A process that was suspended may find that a later claim was taken, or that its own claim was deleted because of
 * that. Another process is the node then, so it stops. */
#include "persist/archive/state.h"

#define WATCH_US INT64_C(1000000)
#define SLOW_WATCH_US INT64_C(30000000)
#define WAIT_US INT64_C(4000000)
/* Check every so many times whether our own claim still exists; and also after each gap in which another process
 * could have taken over. */
#define OWN_EVERY 10u

static const char TAKEN[] = "taken", REFUSED[] = "refused";

/* A reader needs the cluster's name to apply removals (cluster_seed). Heads are not encrypted, so the name is the body of an object within the head. */
static void put_name(struct archive *a, struct buf *head) {
    uint64_t nonce[2];
    for (int i = 0; i < 2; i++) nonce[i] = a->config.clock.entropy(a->config.clock.self);
    object_write(OBJECT_CLAIM, (const uint8_t *)nonce, (struct bytes){0}, bytes_str(a->config.cluster), &a->config.keys, head);
}

static void create(struct archive *a, const char *what, enum object_kind kind, uint64_t number, const char *text) {
    char key[LAYOUT_KEY_BYTES];
    struct buf head = {0};
    if (kind == OBJECT_CLAIM && a->config.cluster) put_name(a, &head);
    layout_claim_key(key, what, a->config.self.node, number);
    creation_begin(a, &a->claim.creation, key, kind, buf_bytes(&head), bytes_str(text));
    buf_fini(&head);
}

static void get(struct archive *a, const char *what, uint64_t number) {
    char key[LAYOUT_KEY_BYTES];
    layout_claim_key(key, what, a->config.self.node, number);
    fetch_get(a, &a->claim.fetch, &a->config.store, key, 0, 0, 4096);
}

/* True if the fetched object has this text. False also if it is missing or damaged. */
static bool object_says(struct archive *a, enum object_kind kind, const char *text) {
    struct object object;
    struct buf plain = {0};
    const struct fetch *f = &a->claim.fetch;
    bool same = f->request.result == STORE_DONE && archive_open(a, f->key, kind, buf_bytes(&f->request.data), &object, &plain) &&
                bytes_equal(buf_bytes(&plain), bytes_str(text));
    buf_fini(&plain);
    return same;
}

static void list(struct archive *a, bool exact) {
    char first[LAYOUT_KEY_BYTES];
    layout_claim_key(first, "claim", a->config.self.node, 1);
    listing_begin_row(a, &a->claim.listing, &a->config.store, first, exact);
}

static void wait_for_claims(struct archive *a) {
    a->claim.step = CLAIM_OURS;
    a->claim.at_us = a->now.mono_us + WATCH_US;
}

static void head(struct archive *a, const char *what, uint64_t number) {
    char key[LAYOUT_KEY_BYTES];
    layout_claim_key(key, what, a->config.self.node, number);
    fetch_begin(a, &a->claim.fetch, &a->config.store, STORE_HEAD, key);
}

static void stop_for_another(struct archive *a) {
    archive_stop(a, "another process has become node %016llx while this one did not answer", (unsigned long long)a->config.self.node);
}

static uint64_t greatest(const struct claim *c) {
    uint64_t node, number, most = 0;
    for (size_t i = 0; i < c->listing.count; i++)
        if (layout_read_claim_key(bytes_str(c->listing.keys[i].key), "claim", &node, &number) && number > most) most = number;
    return most;
}

/* Remembers all claims and verdicts, to delete them once a greater claim is listed. */
static void note_old(struct claim *c) {
    uint64_t node, number;
    sweep_begin(&c->old);
    for (size_t i = 0; i < c->listing.count; i++) {
        char verdict[LAYOUT_KEY_BYTES];
        if (!layout_read_claim_key(bytes_str(c->listing.keys[i].key), "claim", &node, &number)) continue;
        layout_claim_key(verdict, "verdict", node, number);
        listing_add(&c->old.items, bytes_str(verdict), 0);
        listing_add(&c->old.items, bytes_str(c->listing.keys[i].key), 0);
    }
}

static void take_node(struct archive *a) {
    struct claim *c = &a->claim;
    c->asked_us = a->now.mono_us;
    create(a, "verdict", OBJECT_VERDICT, c->number, TAKEN);
    c->step = CLAIM_JUDGING;
}

static void wait_for_idle_process(struct archive *a) {
    struct claim *c = &a->claim;
    archive_log(a, "the last process of this node was idle, and may answer late: waiting %d s more", (int)(SLOW_WATCH_US / 1000000));
    c->saw_mark = a->progress = true;
    c->at_us = a->now.mono_us + SLOW_WATCH_US;
    c->step = CLAIM_WAITING;
}

bool claim_step(struct archive *a) {
    struct claim *c = &a->claim;
    uint64_t next;
    switch (c->step) {
    case CLAIM_BEGIN:
        list(a, true);
        c->step = CLAIM_LISTING;
        break;
    case CLAIM_LISTING:
        if (!listing_over(a, &c->listing)) break;
        note_old(c);
        next = greatest(c) + 1;
        /* The object exists but is not listed, or there are no greater numbers. */
        if (c->creation.state == CREATION_TAKEN && next <= c->number) {
            archive_stop(a, "%s exists, but the store does not list it: delete the claims and verdicts of node %016llx", c->creation.key, (unsigned long long)a->config.self.node);
            break;
        }
        c->number = next;
        c->before = c->number - 1;
        get(a, "claim", c->before); /* there is no claim 0, so this fetches nothing for the first claim */
        c->step = CLAIM_LOOKING;
        break;
    case CLAIM_LOOKING:
        if (!fetch_over(a, &c->fetch)) break;
        c->from_here = object_says(a, OBJECT_CLAIM, a->config.place);
        get(a, "verdict", c->before);
        c->step = CLAIM_LOOKING_CLOSER;
        break;
    case CLAIM_LOOKING_CLOSER:
        if (!fetch_over(a, &c->fetch)) break;
        if (object_says(a, OBJECT_VERDICT, REFUSED)) {
            get(a, "claim", --c->before);
            c->step = CLAIM_LOOKING;
            break;
        }
        c->at_once = c->number == 1 || (c->from_here && object_says(a, OBJECT_VERDICT, TAKEN));
        create(a, "claim", OBJECT_CLAIM, c->number, a->config.place);
        c->step = CLAIM_MAKING;
        break;
    case CLAIM_MAKING:
        if (!creation_over(a, &c->creation)) break;
        a->progress = true;
        c->step = CLAIM_BEGIN;
        if (c->creation.state == CREATION_TAKEN) break;
        list(a, true);
        c->step = CLAIM_CHECKING;
        break;
    case CLAIM_CHECKING: /* if this process was suspended, another one may have used the number and deleted the claim */
        if (!listing_over(a, &c->listing)) break;
        a->progress = true;
        c->step = greatest(c) > c->number ? CLAIM_BEGIN : CLAIM_WAITING;
        if (c->step == CLAIM_BEGIN) break;
        c->at_us = c->at_once ? 0 : a->now.mono_us + WAIT_US;
        if (!c->at_once) archive_log_failure(a, "node %016llx was last claimed from elsewhere: waiting to see whether that process is still running", (unsigned long long)a->config.self.node);
        break;
    case CLAIM_WAITING:
        archive_wake_by(a, c->at_us);
        if (a->now.mono_us < c->at_us) break;
        if (c->at_once || c->saw_mark) {
            take_node(a);
            break;
        }
        head(a, "verdict", IDLE_MARK_NUMBER);
        c->step = CLAIM_LOOKING_FOR_MARK;
        break;
    case CLAIM_LOOKING_FOR_MARK:
        if (!fetch_over(a, &c->fetch)) break;
        if (c->fetch.request.result == STORE_DONE) wait_for_idle_process(a);
        else take_node(a);
        break;
    case CLAIM_JUDGING:
        if (!creation_over(a, &c->creation)) break;
        if (c->creation.state == CREATION_TAKEN) {
            get(a, "verdict", c->number);
            c->step = CLAIM_READING_VERDICT;
            break;
        }
        idle_begin(a, c->saw_mark || (c->at_once && c->number > 1));
        c->watched = c->number + 1;
        c->watched_us = c->asked_us;
        wait_for_claims(a);
        return true;
    case CLAIM_READING_VERDICT:
        if (!fetch_over(a, &c->fetch)) break;
        archive_stop(a, "another process is node %016llx: give this one a directory and a node-id of its own", (unsigned long long)a->config.self.node);
        break;
    default: break;
    }
    return false;
}

/* No other process was the node when the check began. */
static void watch_again(struct archive *a) {
    struct claim *c = &a->claim;
    c->watched_us = c->asked_us;
    if (c->old.items.count) {
        list(a, false);
        c->step = CLAIM_LISTING_OURS;
    } else {
        wait_for_claims(a);
    }
}

bool claim_is_fresh(const struct archive *a) { return a->now.mono_us - a->claim.watched_us < ORPHAN_US / 2; }

static void watch_if_due(struct archive *a) {
    struct claim *c = &a->claim;
    bool has_mark = a->idle.mark == MARK_STORED;
    int64_t more_us = c->is_slow && has_mark ? SLOW_WATCH_US - WATCH_US : 0;
    archive_wake_by(a, c->at_us + more_us);
    if (a->now.mono_us < c->at_us + more_us) return;
    c->asked_us = a->now.mono_us;
    c->had_gap = c->asked_us - c->watched_us >= WAIT_US + more_us;
    c->is_slow = has_mark;
    head(a, "claim", c->watched);
    c->step = CLAIM_WATCHING;
}

void claim_watch(struct archive *a) {
    struct claim *c = &a->claim;
    switch (c->step) {
    case CLAIM_LISTING_OURS: /* our next process finds our claim through the earlier ones, so they stay until ours is listed */
        if (!listing_over(a, &c->listing)) break;
        if (greatest(c) >= c->number) c->step = CLAIM_SWEEPING;
        else wait_for_claims(a);
        a->progress = true;
        break;
    case CLAIM_SWEEPING:
        if (!sweep_over(a, &c->old, &a->config.store, STORE_DELETE, NULL)) break;
        sweep_begin(&c->old);
        wait_for_claims(a);
        break;
    case CLAIM_OURS:
        watch_if_due(a);
        break;
    case CLAIM_WATCHING:
        if (!fetch_over(a, &c->fetch)) break;
        if (c->fetch.request.result == STORE_DONE) {
            create(a, "verdict", OBJECT_VERDICT, c->watched, REFUSED);
            c->is_slow = false; /* the next claim may be there already */
            c->step = CLAIM_OBJECTING;
        } else if (++c->watches % OWN_EVERY == 0 || c->had_gap) {
            head(a, "claim", c->number);
            c->step = CLAIM_LOOKING_FOR_OURS;
        } else {
            watch_again(a);
        }
        break;
    case CLAIM_LOOKING_FOR_OURS:
        if (!fetch_over(a, &c->fetch)) break;
        if (c->fetch.request.result == STORE_DONE) {
            watch_again(a);
        } else {
            list(a, true);
            c->step = CLAIM_LISTING_GREATER;
        }
        break;
    case CLAIM_LISTING_GREATER: /* without a greater claim, the store was emptied */
        if (!listing_over(a, &c->listing)) break;
        if (greatest(c) > c->number) stop_for_another(a);
        else watch_again(a);
        a->idle.list_at_us = 0;
        a->progress = true;
        break;
    case CLAIM_OBJECTING:
        if (!creation_over(a, &c->creation)) break;
        if (c->creation.state == CREATION_MADE) {
            archive_log(a, "another process that claims to be this node was refused");
            c->watched++;
            wait_for_claims(a);
        } else {
            get(a, "verdict", c->watched);
            c->step = CLAIM_READING_ANSWER;
        }
        break;
    case CLAIM_READING_ANSWER:
        if (!fetch_over(a, &c->fetch)) break;
        if (object_says(a, OBJECT_VERDICT, TAKEN)) stop_for_another(a);
        c->watched++;
        wait_for_claims(a);
        break;
    default: break;
    }
}
