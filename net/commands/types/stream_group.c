/* Consumer groups: what their commands share, XGROUP and XACK. lattice/values/group.h says how groups are merged. */
#include "net/commands/types/stream_group.h"

#include <ctype.h>

#include "lattice/values/position.h"
#include "lattice/operations/consumers.h"
#include "lattice/cache/unread.h"

/* ------------------------------------------------------------------- reading */

uint64_t group_hash(const struct stream *s, struct bytes name) { return shard_ref(s->place.shard, name).hash; }

struct group_walk walk_from(const struct stream *s, uint64_t group, enum group_part part, struct bytes name) {
    static const struct ranked nothing;
    const struct ranked *order = s->place.key ? key_order(s->place.key, KEY_GROUP) : &nothing;
    uint64_t rank = order->count ? key_fields_below(s->place.key, KEY_GROUP, name) : 0;
    return (struct group_walk){ranked_walk(order, rank), group, part};
}

struct group_walk walk_pending(const struct stream *s, uint64_t group, struct stream_id from) {
    uint8_t name[GROUP_PENDING_BYTES];
    return walk_from(s, group, GROUP_PENDING, group_write_pending_name(group, from, name));
}

struct group_walk walk_group(const struct stream *s, uint64_t group, enum group_part part) {
    uint8_t prefix[GROUP_PREFIX_BYTES];
    return walk_from(s, group, part, group_write_prefix(group, part, prefix));
}

const struct field *next_of_group(struct group_walk *walk, struct bytes *rest) {
    const struct field *field = ranked_next(&walk->walk);
    struct group_name name;
    if (!field || !group_read_name(field_name(field), &name) || name.group != walk->group || name.part != walk->part) return NULL;
    *rest = name.rest;
    return field;
}

struct bytes group_value(const struct stream *s, const struct field *field) {
    struct scratch scratch; /* not used, since values of groups are never computed */
    return field_value(s->place.shard, KEY_GROUP, field, &scratch);
}

bool next_pending(const struct stream *s, struct group_walk *walk, struct stream_id *id, struct group_pending *out) {
    struct bytes rest;
    const struct field *field = next_of_group(walk, &rest);
    if (!field) return false;
    *id = stream_read_id(rest);
    *out = group_read_pending(group_value(s, field));
    return true;
}

static const struct field *part_of_group(const struct stream *s, struct bytes name) {
    return s->place.key ? key_field(s->place.shard, s->place.key, KEY_GROUP, name) : NULL;
}

bool find_pending(const struct stream *s, uint64_t group, struct stream_id id, struct group_pending *out) {
    uint8_t name[GROUP_PENDING_BYTES];
    const struct field *field = part_of_group(s, group_write_pending_name(group, id, name));
    if (field) *out = group_read_pending(group_value(s, field));
    return field != NULL;
}

#define LOST_MS INT64_C(86400000) /* an entry that has not come for a day was lost with the nodes that had it */

bool may_arrive(const struct call *call, const struct stream *s, const struct group_pending *pending) {
    if (partial_is_open(s->place.shard, s->place.ref.hash, NULL)) return true;
    return pending->counter && call->now_ms - pending->time_ms < LOST_MS &&
           !shard_has_heard_of(s->place.shard, pending->writer, pending->counter);
}

bool group_exists(const struct stream *s, uint64_t group) {
    struct group_walk walk = walk_group(s, group, GROUP_POSITION);
    struct bytes node;
    return next_of_group(&walk, &node) != NULL;
}

#define NODE_BYTES 8u

/* A node keeps its id when it is started again, so it has one position in each group. */
static struct bytes own_node(const struct call *call, const struct stream *s, uint8_t out[NODE_BYTES]) {
    uint64_t node = replicas_id(call->node->replicas, shard_self(s->place.shard)).node;
    for (unsigned i = 0; i < NODE_BYTES; i++) out[i] = (uint8_t)(node >> (56 - 8 * i));
    return bytes_of(out, NODE_BYTES);
}

bool open_group(const struct call *call, const struct stream *s, struct bytes name, struct group *g) {
    *g = (struct group){.hash = group_hash(s, name)};
    struct group_walk walk = walk_group(s, g->hash, GROUP_POSITION);
    uint8_t own[NODE_BYTES];
    struct bytes node, self = own_node(call, s, own);
    for (const struct field *field; (field = next_of_group(&walk, &node)); g->positions++) {
        group_join_position(&g->position, group_value(s, field));
        g->has_own = g->has_own || bytes_equal(node, self);
    }
    return g->positions > 0;
}

void close_group(struct group *g) { group_position_fini(&g->position); }

/* ------------------------------------------------------------------- writing */

static void write_part(const struct call *call, const struct stream *s, struct bytes name, struct bytes value) {
    shard_write_field(s->place.shard, s->place.ref, KEY_GROUP, name, value, call->now_ms);
}

static bool remove_part(const struct call *call, const struct stream *s, struct bytes name) {
    return shard_remove_field(s->place.shard, s->place.ref, KEY_GROUP, name, call->now_ms);
}

/* Removes the elements of one part of a group, or only those that belong to a consumer. Returns how many. */
static uint64_t remove_all(const struct call *call, struct stream *s, uint64_t group, enum group_part part, const struct bytes *consumer) {
    struct buf names = {0}; /* copies, one behind the other, since a removal may move others */
    struct group_walk walk = walk_group(s, group, part);
    struct bytes rest;
    uint64_t count = 0;
    for (const struct field *field; (field = next_of_group(&walk, &rest));) {
        if (consumer && !group_is_pending_for(group_read_pending(group_value(s, field)), *consumer)) continue;
        struct bytes name = field_name(field);
        buf_put(&names, &name.len, sizeof name.len);
        buf_put_bytes(&names, name);
        count++;
    }
    for (size_t at = 0, len; at < names.len; at += len) {
        memcpy(&len, names.data + at, sizeof len);
        at += sizeof len;
        remove_part(call, s, bytes_of(names.data + at, len));
    }
    buf_fini(&names);
    if (count) open_again(call, s);
    return count;
}

/* Nodes that are started without their disk get new ids, so positions of nodes that are gone could pile up. Since each position includes
 * all that its node knew, the others can go when there are too many. Nodes that are still there write theirs again. */
#define POSITIONS_MAX 250u

void write_position(const struct call *call, const struct stream *s, struct group *g, struct bytes name) {
    struct buf text = {0}, value = {0};
    uint8_t node[NODE_BYTES];
    if (!g->has_own && g->positions >= POSITIONS_MAX) {
        struct stream now = *s;
        open_again(call, &now);
        remove_all(call, &now, g->hash, GROUP_POSITION, NULL);
        g->positions = 0;
    }
    group_put_position(&value, &g->position, name);
    write_part(call, s, group_write_name(&(struct group_name){g->hash, GROUP_POSITION, own_node(call, s, node)}, &text), buf_bytes(&value));
    g->positions += !g->has_own;
    g->has_own = true;
    buf_fini(&text);
    buf_fini(&value);
}

void write_pending(const struct call *call, const struct stream *s, uint64_t group, struct stream_id id, const struct group_pending *pending) {
    uint8_t name[GROUP_PENDING_BYTES];
    struct buf value = {0};
    group_put_pending(&value, pending);
    write_part(call, s, group_write_pending_name(group, id, name), buf_bytes(&value));
    buf_fini(&value);
}

bool remove_pending(const struct call *call, const struct stream *s, uint64_t group, struct stream_id id) {
    uint8_t name[GROUP_PENDING_BYTES];
    return remove_part(call, s, group_write_pending_name(group, id, name));
}

/* -------------------------------------------------------------------- errors */

void reply_names(struct call *call, const char *format, struct bytes a, struct bytes b) {
    struct buf text = {0};
    buf_printf(&text, format, (int)a.len, (const char *)a.data, (int)b.len, (const char *)b.data);
    resp_error_taken(call->out, &text);
}

/* An error: the subcommand has wrong arguments. */
static void reply_subcommand(struct call *call) {
    struct buf family = {0};
    for (size_t i = 0; i < call->argv[0].len; i++) buf_put_byte(&family, (uint8_t)toupper(call->argv[0].data[i]));
    struct bytes name = call->argv[1];
    if (name.len > 128) name.len = 128;
    reply_names(call, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try %.*s HELP.", name, buf_bytes(&family));
    buf_fini(&family);
}

/* -------------------------------------------------------------------- XGROUP */

struct create_options {
    bool make;    /* MKSTREAM */
    int64_t read; /* ENTRIESREAD */
};

/* Reads the options behind the id. Returns false after an error. */
static bool read_create_options(struct call *call, bool creates, struct create_options *o) {
    *o = (struct create_options){.read = GROUP_READ_UNKNOWN};
    for (size_t i = 5; i < call->argc; i++) {
        if (creates && bytes_is(call->argv[i], "mkstream")) {
            o->make = true;
        } else if (bytes_is(call->argv[i], "entriesread") && i + 1 < call->argc) {
            if (!call_integer(call, call->argv[++i], &o->read)) return false;
            if (o->read >= GROUP_READ_UNKNOWN) continue;
            return call_fail(call, "ERR value for ENTRIESREAD must be positive or -1");
        } else {
            reply_subcommand(call);
            return false;
        }
    }
    return true;
}

/* Opens the stream argv[2]. Returns false after an error: it must exist, unless `make` is true. */
static bool open_for_group(struct call *call, bool make, struct stream *s) {
    if (!open_stream(call, call->argv[2], s)) return false;
    if (s->place.key || make) return true;
    resp_error(call->out, "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to "
                          "create an empty stream automatically.");
    return false;
}

static uint64_t writer_of(const struct call *call, uint32_t replica) { return position_writer_id(replicas_id(call->node->replicas, replica)); }

uint64_t own_writer(const struct call *call, const struct stream *s) { return writer_of(call, shard_self(s->place.shard)); }

struct group_entry entry_for_group(const struct call *call, const struct stream *s, uint64_t index) {
    const struct field *entry = entry_at(s, index);
    struct dot dot = key_field_dot(s->place.shard, s->place.key, entry);
    return (struct group_entry){writer_of(call, dot_replica(dot)), id_of(entry), dot_counter(dot)};
}

#define LATEST 100u

/* Sets the position behind the last entry. Other nodes may just be writing entries with lower ids, which are to be delivered. So the
 * position has an id for each writer of the latest entries, and only what is older than all of these counts as delivered, whoever wrote it.
 * */
static void set_to_end(const struct call *call, const struct stream *s, struct group_position *position) {
    uint64_t first = s->length > LATEST ? s->length - LATEST : 0;
    if (first) position->base = id_of(entry_at(s, first - 1));
    for (uint64_t i = first; i < s->length; i++) {
        struct group_entry entry = entry_for_group(call, s, i);
        group_deliver(position, &entry);
    }
    group_deliver(position, &(struct group_entry){own_writer(call, s), s->state.last, shard_own(s->place.shard)});
}

/* Reads the id argv[4]. Returns false after an error. */
static bool read_new_position(struct call *call, const struct stream *s, enum id_form form, struct group_position *position) {
    bool end = call->argv[4].len == 1 && *call->argv[4].data == '$';
    struct stream_id id = s->state.last;
    if (!end && !read_id(call, call->argv[4], 0, form, &id, NULL)) return false;
    if (end || !stream_id_compare(id, s->state.last)) set_to_end(call, s, position);
    else position->base = id;
    return true;
}

void remove_group(const struct call *call, struct stream *s, uint64_t group) {
    remove_all(call, s, consumer_times_group(group), GROUP_CONSUMER, NULL);
    for (enum group_part part = GROUP_POSITION; part <= GROUP_PENDING; part++) remove_all(call, s, group, part, NULL);
}

/* XGROUP CREATE key group id | $ [MKSTREAM] [ENTRIESREAD entries-read] */
static void xgroup_create(struct call *call) {
    struct create_options o;
    struct stream s;
    struct group g = {0};
    if (!read_create_options(call, true, &o) || !open_for_group(call, o.make, &s)) return;
    if (call->argc > 8) {
        reply_subcommand(call);
        return;
    }
    g.hash = group_hash(&s, call->argv[3]);
    g.position.read = o.read;
    if (read_new_position(call, &s, ID_STRICT, &g.position)) {
        if (group_exists(&s, g.hash)) {
            resp_error(call->out, "BUSYGROUP Consumer Group name already exists");
        } else {
            remove_group(call, &s, g.hash); /* what another node wrote while the group was destroyed */
            if (!s.place.key) write_state(call, &s, &s.state);
            write_position(call, &s, &g, call->argv[3]);
            resp_status(call->out, "OK");
        }
    }
    close_group(&g);
}

/* Opens the stream and the group argv[3]. Returns false after an error. */
static bool open_existing(struct call *call, struct stream *s, struct group *g) {
    if (!open_for_group(call, false, s)) return false;
    if (open_group(call, s, call->argv[3], g)) return true;
    reply_names(call, NO_GROUP, call->argv[3], call->argv[2]);
    return false;
}

/* XGROUP SETID key group id | $ [ENTRIESREAD entries-read] */
static void xgroup_setid(struct call *call) {
    struct create_options o;
    struct stream s;
    struct group g;
    if (!read_create_options(call, false, &o) || !open_existing(call, &s, &g)) return;
    struct group_position position = {.epoch = g.position.epoch + 1, .read = o.read};
    if (call->argc != 5 && call->argc != 7) {
        reply_subcommand(call);
    } else if (read_new_position(call, &s, ID_BORDERS, &position)) {
        close_group(&g);
        g.position = position;
        write_position(call, &s, &g, call->argv[3]);
        resp_status(call->out, "OK");
    }
    close_group(&g);
}

static void xgroup_destroy(struct call *call) {
    struct stream s;
    if (!open_for_group(call, false, &s)) return;
    uint64_t group = group_hash(&s, call->argv[3]);
    bool exists = group_exists(&s, group);
    resp_integer(call->out, exists);
    if (!exists) return;
    if (!s.order->count) { /* without any element there would be no stream */
        write_state(call, &s, &s.state);
        open_again(call, &s);
    }
    remove_group(call, &s, group);
    shard_tell_gone(s.place.shard, s.place.ref.hash);
}

static void xgroup_createconsumer(struct call *call) {
    struct stream s;
    struct group g;
    if (!open_existing(call, &s, &g)) return;
    struct consumer_ref consumer = {g.hash, call->argv[4]};
    struct group_times times = {call->now_ms, GROUP_NEVER_ACTIVE};
    bool there = consumer_read(s.place.shard, s.place.key, consumer, &times);
    if (!there && !g.has_own) write_position(call, &s, &g, call->argv[3]);
    if (!there) consumer_write(s.place.shard, s.place.ref, consumer, times, call->now_ms);
    resp_integer(call->out, !there);
    close_group(&g);
}

/* Removes the consumer with its pending entries, and replies how many these were. */
static void xgroup_delconsumer(struct call *call) {
    struct stream s;
    struct group g;
    if (!open_existing(call, &s, &g)) return;
    uint64_t pending = remove_all(call, &s, g.hash, GROUP_PENDING, &call->argv[4]);
    consumer_remove(s.place.shard, s.place.ref, (struct consumer_ref){g.hash, call->argv[4]}, call->now_ms);
    resp_integer(call->out, (int64_t)pending);
    close_group(&g);
}

/* ---------------------------------------------------------------------- XACK */

static void cmd_xack(struct call *call) {
    struct stream s;
    int64_t removed = 0;
    bool good = true;
    if (!open_stream(call, call->argv[1], &s)) return;
    uint64_t group = group_hash(&s, call->argv[2]);
    if (!group_exists(&s, group)) {
        resp_integer(call->out, 0);
        return;
    }
    size_t count = call->argc - 3;
    struct stream_id *ids = mem_alloc(count * sizeof *ids);
    for (size_t i = 0; good && i < count; i++) good = read_id(call, call->argv[3 + i], 0, ID_STRICT, &ids[i], NULL);
    for (size_t i = 0; good && i < count; i++) removed += remove_pending(call, &s, group, ids[i]);
    if (good) resp_integer(call->out, removed);
    mem_free(ids);
}

#define GROUP_ID "key group (id | $) "

static const struct command rows[] = {
    {"xgroup", NULL, -2, COMMAND_WRITE | COMMAND_FAMILY, NO_KEYS, "", "", "5.0.0", "Depends on subcommand.", "Change the consumer groups of a stream"},
    {"xgroup|create", xgroup_create, -5, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW insert 2"), "",
     GROUP_ID "[MKSTREAM] [ENTRIESREAD entries-read]", "5.0.0", "O(1)", "Create a consumer group that reads the entries behind an id", TELLS("xgroup-create"),
     ORDERED},
    {"xgroup|createconsumer", xgroup_createconsumer, 5, COMMAND_WRITE | COMMAND_ADDS, USES("RW insert 2"), "", "key group consumer", "6.2.0", "O(1)",
     "Create a consumer in a group", TELLS("xgroup-createconsumer"), ORDERED},
    {"xgroup|delconsumer", xgroup_delconsumer, 5, COMMAND_WRITE, USES("RW delete 2"), "", "key group consumer", "5.0.0",
     "O(N) for N pending entries of the group", "Remove a consumer with its pending entries", TELLS("xgroup-delconsumer"), ORDERED},
    {"xgroup|destroy", xgroup_destroy, 4, COMMAND_WRITE, USES("RW delete 2"), "", "key group", "5.0.0", "O(N) for N pending entries",
     "Remove a consumer group", TELLS("xgroup-destroy"), ORDERED},
    COMMAND_HELP("xgroup", "stale"),
    {"xgroup|setid", xgroup_setid, -5, COMMAND_WRITE | COMMAND_NO_NUMBER, USES("RW update 2"), "", GROUP_ID "[ENTRIESREAD entries-read]", "5.0.0", "O(1)",
     "Let a consumer group go on behind another id", TELLS("xgroup-setid"), ORDERED},
    {"xack", cmd_xack, -4, COMMAND_WRITE | COMMAND_LOOKS, USES("RW update 1"), "fast", "key group id [id ...]", "5.0.0", "O(log(N)) for each id",
     "Acknowledge entries, so that they are no longer pending", PARTIAL(KEY_STREAM, partial_exact), ORDERED},
};
COMMAND_TABLE(group_commands, "stream", rows);
