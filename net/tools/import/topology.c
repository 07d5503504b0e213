/* line := id ip:port@bus[,hostname[,...]] flags primary ping pong epoch link slots*
 * slots := 7 | 0-5460 | [7->-id] for a slot that leaves | [7-<-id] for one that arrives */
#include "net/tools/import/topology.h"

#include <stdio.h>

#include "core/mem.h"
#include "core/text.h"

#define NODES_MAX 4096U
#define WORDS_BEFORE_SLOTS 8U

static bool copy_text(char *to, size_t room, struct bytes text) {
    return text.len < room && (size_t)snprintf(to, room, "%.*s", (int)text.len, (const char *)text.data) == text.len;
}

/* With TLS the host name is preferred, since certificates name hosts. A node that has met no other does not know its own address. */
static bool read_address(struct cluster_node *node, struct bytes text, const struct source_url *asked) {
    struct bytes ports = text_take_until(&text, ','), name = text_take_until(&text, ','), address = text_take_until(&ports, '@');
    size_t at = address.len;
    int64_t port;
    while (at && address.data[at - 1] != ':') at--;
    if (!at || !bytes_to_i64(bytes_of(address.data + at, address.len - at), &port) || (uint64_t)port > UINT16_MAX) return false;
    node->port = (uint16_t)port;
    if (!name.len || !asked->is_secure) name = at > 1 ? bytes_of(address.data, at - 1) : bytes_str(asked->host);
    return copy_text(node->host, sizeof node->host, name);
}

static bool read_node(struct topology *t, size_t index, struct bytes line, const struct source_url *asked) {
    struct cluster_node *node = &t->nodes[index];
    struct bytes id = bytes_take_word(&line);
    if (!copy_text(node->id, sizeof node->id, id) || !read_address(node, bytes_take_word(&line), asked)) return false;
    for (struct bytes flags = bytes_take_word(&line); flags.len;) {
        struct bytes flag = text_take_until(&flags, ',');
        if (bytes_is(flag, "myself")) t->self = index;
        node->is_primary |= bytes_is(flag, "master");
        node->is_down |= bytes_is(flag, "fail") || bytes_is(flag, "fail?") || bytes_is(flag, "noaddr") || bytes_is(flag, "handshake");
    }
    return copy_text(node->primary, sizeof node->primary, node->is_primary ? id : bytes_take_word(&line));
}

static bool read_slot(struct bytes text, int64_t *slot) { return bytes_to_i64(text, slot) && (uint64_t)*slot < SLOTS; }

static bool read_migration(struct topology *t, size_t index, struct bytes text) {
    int64_t slot;
    text_take_until(&text, '[');
    if (!read_slot(text_take_until(&text, '-'), &slot)) return false;
    bool leaves = bytes_is(text_take_until(&text, '-'), ">");
    struct cluster_node *target = leaves ? topology_find(t, text_take_until(&text, ']')) : &t->nodes[index];
    if (!target) return true;
    t->owners[slot] = (uint16_t)(target - t->nodes + 1);
    target->has_slots = true;
    return true;
}

static bool read_range(struct topology *t, size_t index, struct bytes text) {
    int64_t slot, last;
    struct bytes first = text_take_until(&text, '-');
    if (!read_slot(first, &slot) || !read_slot(text.len ? text : first, &last)) return false;
    for (; slot <= last; slot++)
        if (!t->owners[slot]) t->owners[slot] = (uint16_t)(index + 1);
    t->nodes[index].has_slots = true;
    return true;
}

static bool read_slots(struct topology *t, size_t index, struct bytes line) {
    for (size_t i = 0; i < WORDS_BEFORE_SLOTS; i++) bytes_take_word(&line);
    for (struct bytes word; (word = bytes_take_word(&line)).len;)
        if (!(*word.data == '[' ? read_migration : read_range)(t, index, word)) return false;
    return true;
}

bool topology_read(struct topology *t, struct bytes text, const struct source_url *asked) {
    size_t count = 0;
    topology_fini(t);
    for (struct bytes rest = text; rest.len; count++) text_take_until(&rest, '\n');
    if (!count || count > NODES_MAX) return false;
    t->nodes = mem_zero(count, sizeof *t->nodes);
    t->count = t->self = count;
    bool good = true;
    struct bytes rest = text;
    for (size_t i = 0; good && i < count; i++) good = read_node(t, i, text_take_until(&rest, '\n'), asked);
    for (size_t i = 0; good && i < count; i++) good = read_slots(t, i, text_take_until(&text, '\n'));
    if (!good || t->self == count) topology_fini(t);
    return t->count != 0;
}

void topology_fini(struct topology *t) {
    mem_free(t->nodes);
    memset(t, 0, sizeof *t);
}

struct cluster_node *topology_find(const struct topology *t, struct bytes id) {
    for (size_t i = 0; i < t->count; i++)
        if (bytes_equal(bytes_str(t->nodes[i].id), id)) return &t->nodes[i];
    return NULL;
}

struct source_url topology_url(const struct cluster_node *node, const struct source_url *like) {
    struct source_url url = *like;
    memcpy(url.host, node->host, sizeof url.host);
    url.port = node->port;
    return url;
}

const struct cluster_node *topology_target(const struct topology *t, struct bytes key) {
    unsigned owner = t->count ? t->owners[slot_of(key)] : 0;
    return owner && strcmp(t->nodes[owner - 1].id, t->nodes[t->self].primary) != 0 ? &t->nodes[owner - 1] : NULL;
}

/* A primary that is imported again begins a new round. */
bool topology_has_evaded(struct topology *last, const struct topology *now) {
    const char *self = now->nodes[now->self].primary;
    const struct cluster_node *known = topology_find(last, bytes_str(self));
    if (known && known->was_imported) topology_fini(last);
    struct cluster_node *nodes = mem_alloc(now->count * sizeof *nodes);
    bool has_evaded = false;
    for (size_t i = 0; i < now->count; i++) {
        nodes[i] = now->nodes[i];
        known = topology_find(last, bytes_str(nodes[i].id));
        nodes[i].was_imported = known && known->was_imported;
        for (size_t slot = 0; nodes[i].was_imported && slot < SLOTS; slot++)
            has_evaded |= now->owners[slot] == i + 1 && last->owners[slot] && !last->nodes[last->owners[slot] - 1].was_imported;
        nodes[i].was_imported |= strcmp(nodes[i].id, self) == 0;
    }
    topology_fini(last);
    *last = *now;
    last->nodes = nodes;
    return has_evaded;
}
