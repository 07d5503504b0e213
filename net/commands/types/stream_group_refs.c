/* Removing entries with regard to consumer groups: XDELEX, XACKDEL, and the trimming of XADD and XTRIM.
 *
 * The groups count as this node knows them. ACKED asks each group's position about the entry itself, and not only about its id: an entry of
 * another node that arrived below the last delivered id has not been read, and stays. */

#include "net/commands/types/stream_group.h"

bool refs_take(struct bytes word, enum refs *refs) {
    if (*refs != REFS_UNSAID) return false;
    if (bytes_is(word, "keepref")) *refs = REFS_KEEP;
    if (bytes_is(word, "delref")) *refs = REFS_DELETE;
    if (bytes_is(word, "acked")) *refs = REFS_ACKED;
    return *refs != REFS_UNSAID;
}

/* The consumer groups that a removal must check. */
struct readers {
    enum refs refs;
    struct group *groups;
    size_t count;
    struct stream_id read_up_to; /* some group has read nothing after this id */
};

static struct readers open_readers(const struct call *call, const struct stream *s, enum refs refs) {
    struct readers r = {.refs = refs, .read_up_to = ID_MAX};
    if (refs != REFS_DELETE && refs != REFS_ACKED) return r;
    struct named_group *names = groups_of(s, &r.count);
    r.groups = mem_zero(r.count + 1, sizeof *r.groups);
    for (size_t i = 0; i < r.count; i++) {
        open_group(call, s, names[i].name, &r.groups[i]);
        struct stream_id last = group_last(&r.groups[i].position);
        if (stream_id_compare(last, r.read_up_to) < 0) r.read_up_to = last;
    }
    mem_free(names);
    return r;
}

static void close_readers(struct readers *r) {
    for (size_t i = 0; i < r->count; i++) close_group(&r->groups[i]);
    mem_free(r->groups);
}

/* True if ACKED keeps the entry. */
static bool is_needed(const struct call *call, const struct stream *s, const struct readers *r, struct stream_id id) {
    if (r->refs != REFS_ACKED) return false;
    if (stream_id_compare(id, r->read_up_to) > 0) return true;
    bool exists = has_entry(s, id);
    struct group_entry entry = exists ? entry_for_group(call, s, entries_below(s, id)) : (struct group_entry){0};
    struct group_pending pending;
    for (const struct group *g = r->groups; g < r->groups + r->count; g++)
        if (find_pending(s, g->hash, id, &pending) || (exists && !group_has_delivered(&g->position, &entry))) return true;
    return false;
}

static void drop_references(const struct call *call, const struct stream *s, const struct readers *r, struct stream_id id) {
    for (size_t i = 0; i < r->count && r->refs == REFS_DELETE; i++) remove_pending(call, s, r->groups[i].hash, id);
}

uint64_t refs_trim(struct call *call, struct stream *s, enum refs refs, uint64_t among, uint64_t most) {
    if (!among || !most) return 0;
    struct readers r = open_readers(call, s, refs);
    struct stream_id *ids = mem_alloc((size_t)most * sizeof *ids);
    struct stream_state state = s->state;
    size_t count = 0;
    for (uint64_t i = 0; i < among && count < most; i++) {
        struct stream_id id = id_of(entry_at(s, i));
        if (refs == REFS_ACKED && stream_id_compare(id, r.read_up_to) > 0) break;
        if (!is_needed(call, s, &r, id)) ids[count++] = id;
    }
    state.removed_count += count;
    if (count) write_state(call, s, &state); /* written first, since a stream without any element does not exist */
    for (size_t i = 0; i < count; i++) {
        drop_references(call, s, &r, ids[i]);
        remove_id(call, s, ids[i]);
    }
    mem_free(ids);
    close_readers(&r);
    return count;
}

/* -------------------------------------------------------- XDELEX and XACKDEL */

enum fate { FATE_UNKNOWN = -1, FATE_REMOVED = 1, FATE_NEEDED = 2 }; /* the reply for each id */

struct removal {
    enum refs refs;
    size_t first, count; /* the ids' position in argv */
    bool acknowledges;
    uint64_t group; /* the group in which the ids are acknowledged */
};

/* [KEEPREF | DELREF | ACKED] IDS numids id ..., in any order from argv[at] on. Returns an error, or NULL. */
static const char *read_removal(const struct call *call, size_t at, struct removal *r) {
    for (; at < call->argc; at++) {
        int64_t count = 0;
        if (refs_take(call->argv[at], &r->refs)) continue;
        if (!bytes_is(call->argv[at], "ids") || at + 1 == call->argc) return ERROR_SYNTAX;
        if (!bytes_to_i64(call->argv[++at], &count) || count < 1) return "ERR Number of IDs must be a positive integer";
        if ((uint64_t)count >= call->argc - at) return "ERR The `numids` parameter must match the number of arguments";
        r->first = at + 1;
        r->count = (size_t)count;
        at += r->count;
    }
    return r->count ? NULL : "ERR IDS option is required";
}

static enum fate remove_one(struct call *call, struct stream *s, const struct removal *r, const struct readers *readers,
                            struct stream_id id) {
    if (r->acknowledges && !remove_pending(call, s, r->group, id)) return FATE_UNKNOWN;
    drop_references(call, s, readers, id);
    open_again(call, s);
    if (is_needed(call, s, readers, id)) return FATE_NEEDED;
    bool removed = remove_entries(call, s, &id, 1);
    open_again(call, s);
    return removed || r->acknowledges ? FATE_REMOVED : FATE_UNKNOWN;
}

/* An acknowledgement alone sends no keyspace event. */
static void tell_nothing(struct call *call) {
    if (call->description && call_description(call)->events.first) call->description->events.first = NULL;
}

static void remove_all(struct call *call, struct stream *s, const struct removal *r) {
    struct stream_id id;
    for (size_t i = 0; i < r->count; i++)
        if (!read_id(call, call->argv[r->first + i], 0, ID_STRICT, &id, NULL)) return;
    struct readers readers = open_readers(call, s, r->refs);
    uint64_t length = s->length;
    resp_array(call->out, r->count);
    for (size_t i = 0; i < r->count; i++) {
        read_id(call, call->argv[r->first + i], 0, ID_STRICT, &id, NULL);
        resp_integer(call->out, remove_one(call, s, r, &readers, id));
    }
    if (s->length == length) tell_nothing(call);
    close_readers(&readers);
}

static void remove_named(struct call *call, bool acknowledges) {
    struct removal r = {.acknowledges = acknowledges};
    struct stream s;
    if (!open_stream(call, call->argv[1], &s)) return;
    const char *error = read_removal(call, acknowledges ? 3 : 2, &r);
    if (acknowledges) r.group = group_hash(&s, call->argv[2]);
    if (error) {
        resp_error(call->out, error);
    } else if (acknowledges ? group_exists(&s, r.group) : s.place.key != NULL) {
        remove_all(call, &s, &r);
    } else {
        resp_array(call->out, r.count);
        for (size_t i = 0; i < r.count; i++) resp_integer(call->out, FATE_UNKNOWN);
    }
}

static void cmd_xdelex(struct call *call) { remove_named(call, false); }
static void cmd_xackdel(struct call *call) { remove_named(call, true); }

static const struct command rows[] = {
    {"xdelex", cmd_xdelex, -5, COMMAND_WRITE, USES("RW delete 1"), "fast", "key " REFS_SYNTAX " IDS numids id [id ...]", "8.2.0",
     "O(log(N)) for each id and group", "Remove entries from a stream, with regard to its consumer groups", TELLS("xdel"), ORDERED},
    {"xackdel", cmd_xackdel, -6, COMMAND_WRITE | COMMAND_NO_NUMBER, USES("RW update delete 1"), "fast",
     "key group " REFS_SYNTAX " IDS numids id [id ...]", "8.2.0", "O(log(N)) for each id and group",
     "Acknowledge entries, and remove them from the stream", TELLS("xdel"), ORDERED},
};
COMMAND_TABLE(group_refs_commands, "stream", rows);
