/* The option `join`. Each of its addresses has a link of its own until a member is found there, and again when that member is down.
 *
 * A name, such as a headless service of Kubernetes, has a list of addresses that changes. The list is looked up periodically outside
 * gossip, and all of its addresses are dialled. So two parts that started apart merge when the name lists a node of the other part.
 *
 * There are GOSSIP_JOINS_MAX links for all addresses together. If more addresses need one, they take turns. */
#include <stdio.h>

#include "core/minmax.h"
#include "gossip/members/state.h"

#define TURN_BEATS 2 /* how long an address keeps its link while others wait */

/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument names a new variable */
#define EACH_ENTRY(e, g) for (__typeof__(&(g)->joins.entries[0]) e = (g)->joins.entries; e < (g)->joins.entries + (g)->joins.count; e++)
#define EACH_JOIN(j, e) for (struct join *j = (e)->first; j; j = j->next)
/* NOLINTEND(bugprone-macro-parentheses) */

bool address_is_same(const char *a, const char *b) {
    size_t len = strcspn(a, "@");
    return len == strcspn(b, "@") && memcmp(a, b, len) == 0;
}

void address_show(const char *address, char out[GOSSIP_ADDRESS_MAX]) {
    const char *port = strrchr(address, ':'), *second = strchr(address, '@');
    size_t len = second ? strlen(second) : 0;
    bool twice = port && second && port + len == second && memcmp(port + 1, second + 1, len - 1) == 0;
    snprintf(out, GOSSIP_ADDRESS_MAX, "%.*s", (int)(strlen(address) - (twice ? len : 0)), address);
}

struct node_name gossip_node_name(uint64_t node, const char *address) {
    struct node_name name;
    char shown[GOSSIP_ADDRESS_MAX];
    address_show(address, shown);
    snprintf(name.text, sizeof name.text, "%016llx%s%s", (unsigned long long)node, *shown ? " at " : "", shown);
    return name;
}

void members_hangup_join(struct gossip *g, struct join *j) {
    if (j->link >= 0) {
        assert(g->links.join[j->link] == j);
        g->config.transport.hangup(g->config.transport.self, j->link);
        g->links.join[j->link] = NULL;
    }
    j->link = -1;
    j->up = false;
}

/* ---------------------------------------------------------------- addresses */

/* Takes the next address off a list. False: the list has ended. */
static bool take_address(const char **list, char out[GOSSIP_ADDRESS_MAX]) {
    while (**list) {
        const char *at = *list;
        size_t len = strcspn(at, ", ");
        *list += len + (at[len] != 0);
        if (!len || len >= GOSSIP_ADDRESS_MAX) continue;
        memcpy(out, at, len);
        out[len] = 0;
        return true;
    }
    return false;
}

static struct join *join_new(struct gossip *g, const char *address) {
    assert(strlen(address) < GOSSIP_ADDRESS_MAX);
    struct join *j = mem_alloc(sizeof *j);
    *j = (struct join){.link = -1, .token = ++g->joins.tokens, .is_self = address_is_same(address, g->config.address)};
    memcpy(j->address, address, strlen(address));
    return j;
}

/* Returns the pointer that leads to the address in a list, or else the NULL at the end of the list. */
static struct join **place_of(struct join **list, const char *address) {
    while (*list && strcmp((*list)->address, address) != 0) list = &(*list)->next;
    return list;
}

static void free_list(struct gossip *g, struct join *list) {
    for (struct join *next; list; list = next) {
        next = list->next;
        members_hangup_join(g, list);
        mem_free(list);
    }
}

/* An address that is still listed keeps its link and its state. */
static void set_addresses(struct gossip *g, struct join_entry *e, const char *addresses) {
    struct join *old = e->first;
    char address[GOSSIP_ADDRESS_MAX];
    e->first = NULL;
    for (uint32_t count = 0; count < GOSSIP_NAME_ADDRESSES_MAX && take_address(&addresses, address);) {
        struct join **end = place_of(&e->first, address), **was = place_of(&old, address);
        if (*end) continue;
        struct join *j = *was;
        if (j) {
            *was = j->next;
        } else {
            j = join_new(g, address);
            g->joins.names_us = 0;
        }
        j->next = NULL;
        *end = j;
        e->found_self = e->found_self || j->is_self;
        count++;
    }
    free_list(g, old);
}

void gossip_join_addresses(struct gossip *g, const char *entry, const char *addresses) {
    pthread_mutex_lock(&g->lock);
    EACH_ENTRY(e, g) {
        if (e->is_self || strcmp(e->text, entry) != 0) continue;
        e->kind = addresses ? JOIN_NAME : JOIN_NAME_ASKED;
        e->has_failed = false;
        set_addresses(g, e, addresses ? addresses : "");
    }
    pthread_mutex_unlock(&g->lock);
}

void gossip_join_failed(struct gossip *g, const char *entry) {
    pthread_mutex_lock(&g->lock);
    EACH_ENTRY(e, g) {
        if (e->is_self || strcmp(e->text, entry) != 0) continue;
        e->kind = JOIN_NAME;
        e->has_failed = true;
    }
    pthread_mutex_unlock(&g->lock);
}

void joins_start(struct gossip *g) {
    char address[GOSSIP_ADDRESS_MAX];
    for (const char *list = g->config.join; g->joins.count < GOSSIP_JOINS_MAX && take_address(&list, address);) {
        struct join_entry *e = &g->joins.entries[g->joins.count++];
        *e = (struct join_entry){.first = join_new(g, address)};
        memcpy(e->text, address, strlen(address));
        e->is_self = e->first->is_self;
    }
    if (*g->config.group) g->joins.entries[g->joins.count++] = (struct join_entry){.text = "a member of its group", .kind = JOIN_HINTS};
}

void joins_free(struct gossip *g) {
    EACH_ENTRY(e, g) free_list(g, e->first);
    g->joins.count = 0;
}

/* ------------------------------------------------------------------ answers */

static void on_answer(struct gossip *g, struct join_entry *e, struct join *j, struct replica_id sender) {
    j->found = sender;
    j->unanswered = 0;
    if (replica_id_compare(sender, g->config.self) == 0) {
        j->self_us = g->now.mono_us;
        e->found_self = true;
        members_hangup_join(g, j);
    } else {
        e->answered = j->answered = true;
    }
}

void joins_answered(struct gossip *g, uint64_t token, struct replica_id sender) {
    if (!token) return;
    EACH_ENTRY(e, g) {
        EACH_JOIN(j, e) {
            if (j->token == token) on_answer(g, e, j, sender);
        }
    }
}

/* A member's table counts as an answer from its address, since the join link may take seconds to retry. */
void joins_note_table(struct gossip *g, const struct member *m) {
    EACH_ENTRY(e, g) {
        if (!e->is_self && address_is_same(e->text, m->address)) e->answered = true;
        EACH_JOIN(j, e) {
            bool is_there = !j->is_self && address_is_same(j->address, m->address);
            if (is_there) e->answered = j->answered = true;
            if (!*m->group && (is_there || replica_id_compare(j->found, m->id) == 0)) j->is_ungrouped = true;
        }
    }
}

static bool is_alive(const struct gossip *g, const struct member *m) {
    return member_counts(m) && (m->up || member_status_of(g, m) < MEMBER_DOWN);
}

/* True if an address needs no link: a member was found there, or this node itself. If it was this node, the address is tried again later,
 * since it may be that of a load balancer. */
static bool is_settled(struct gossip *g, const struct join *j) {
    struct member *m = j->found.node || j->found.incarnation ? member_find(g, j->found) : NULL;
    if (j->self_us && g->now.mono_us - j->self_us < g->config.down_ms * MS) return true;
    return j->is_self || j->is_in_mesh || (m && is_alive(g, m));
}

/* ----------------------------------------------------------------- dialling */

/* A name may list every member. Reachable ones need no second link. */
static void find_members(struct gossip *g, struct join_entry *e) {
    EACH_JOIN(j, e) {
        if (!j->added_us) j->added_us = g->now.mono_us;
        for (uint32_t i = 0; i < g->member_count && !is_settled(g, j); i++) {
            const struct member *m = g->members[i];
            if (member_counts(m) && member_is_heard(g, m) && address_is_same(m->address, j->address)) on_answer(g, e, j, m->id);
        }
    }
}

static void knock(struct gossip *g, struct join *j) {
    if (!j->up || (j->said_us && g->now.mono_us - j->said_us < g->config.heartbeat_ms * MS)) return;
    j->said_us = g->now.mono_us;
    struct wire_writer w;
    members_write_join(g, &w, j->token);
    transfer_send_link(g, j->link, &w);
    foreign_unanswered(g, j->address, ++j->unanswered);
}

static void dial(struct gossip *g, struct join *j) {
    assert(j->link < 0);
    j->dialled_us = g->now.mono_us;
    j->link = members_dial(g, j->address, false);
    if (j->link >= 0) g->links.join[j->link] = j;
}

/* Returns the least recently dialled address that needs a link, among those that match `has_link`; NULL: there is none. */
static struct join *longest_ago(struct gossip *g, bool has_link) {
    struct join *found = NULL;
    EACH_ENTRY(e, g) {
        EACH_JOIN(j, e) {
            if ((j->link >= 0) == has_link && (!found || j->dialled_us < found->dialled_us) && !is_settled(g, j)) found = j;
        }
    }
    return found;
}

/* Gives links to `waiting` addresses. `used` links are taken. */
static void take_turns(struct gossip *g, uint32_t waiting, uint32_t used) {
    for (; waiting; waiting--, used++) {
        struct join *next = longest_ago(g, false), *old = used >= GOSSIP_JOINS_MAX ? longest_ago(g, true) : NULL;
        if (old && g->now.mono_us - old->dialled_us < TURN_BEATS * g->config.heartbeat_ms * MS) return;
        if (old) members_hangup_join(g, old);
        if (next) dial(g, next);
    }
}

void joins_tick(struct gossip *g) {
    uint32_t waiting = 0, used = 0;
    bool names_are_due = g->now.mono_us >= g->joins.names_us;
    if (names_are_due) g->joins.names_us = g->now.mono_us + g->config.heartbeat_ms * MS;
    EACH_ENTRY(e, g) {
        if (e->kind == JOIN_NAME && names_are_due) find_members(g, e);
        EACH_JOIN(j, e) {
            if (e->kind == JOIN_NAME && !names_are_due && j->link < 0) continue; /* a long list would slow down every step */
            if (is_settled(g, j)) {
                members_hangup_join(g, j);
                continue;
            }
            j->found = (struct replica_id){0};
            waiting += j->link < 0;
            used += j->link >= 0;
            knock(g, j);
        }
    }
    take_turns(g, waiting, used);
}

/* ------------------------------------------------------------ what was found */

bool members_are_joining(struct gossip *g) {
    EACH_ENTRY(e, g) {
        if (!e->first && e->kind != JOIN_HINTS) return true;
        EACH_JOIN(j, e) {
            if (!is_settled(g, j)) return true;
        }
    }
    return false;
}

enum joins_reach joins_reach(const struct gossip *g) {
    enum joins_reach reach = JOINS_NOWHERE;
    EACH_ENTRY(e, g) {
        if (e->kind == JOIN_HINTS) continue;
        if (e->answered) return JOINS_OTHER_NODE;
        if (e->kind == JOIN_NAME_ASKED) reach = JOINS_ASKED;
        if (reach == JOINS_NOWHERE && (e->found_self || !e->first)) reach = JOINS_SEARCHING;
    }
    return reach;
}

const char *joins_failed(const struct gossip *g) {
    EACH_ENTRY(e, g) {
        if (e->has_failed) return e->text;
    }
    return NULL;
}

const char *joins_unresolved(const struct gossip *g) {
    EACH_ENTRY(e, g) {
        if (e->kind == JOIN_NAME_ASKED) return e->text;
    }
    return joins_failed(g);
}

int64_t joins_added_us(const struct gossip *g) {
    int64_t newest_us = 0;
    EACH_ENTRY(e, g) {
        EACH_JOIN(j, e) {
            if (e->kind == JOIN_NAME && !j->is_self && !j->self_us && !j->answered)
                newest_us = max_i64(newest_us, j->added_us ? j->added_us : g->now.mono_us);
        }
    }
    return newest_us;
}

/* A name may list addresses where no node will ever be, such as those of IPv6 if nodes listen on IPv4. So its silent addresses count only
 * for new_cluster_ms, once another one has answered. */
static bool is_silent(const struct gossip *g, const struct join_entry *e) {
    if (e->kind != JOIN_HINTS && !e->is_self && !e->answered && !e->found_self) return true;
    EACH_JOIN(j, e) {
        if (e->kind == JOIN_HINTS && !j->is_self && !j->answered) return true;
        bool is_new = !j->added_us || g->now.mono_us - j->added_us < g->config.new_cluster_ms * MS;
        if (e->kind == JOIN_NAME && is_new && !j->is_self && !j->self_us && !j->answered) return true;
    }
    return false;
}

const char *joins_silent(const struct gossip *g) {
    EACH_ENTRY(e, g) {
        if (is_silent(g, e)) return e->text;
    }
    return NULL;
}

/* True if a member has this address, even if it has left or is gone. */
static bool is_address_known(const struct gossip *g, const char *address) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (!g->known[i]->unidentified && address_is_same(g->known[i]->address, address)) return true;
    return false;
}

/* True if the name's nodes answer only in the other address family (IPv4 or IPv6). */
static bool is_of_unused_family(const struct join_entry *e, const struct join *of) {
    bool other = false;
    EACH_JOIN(j, e) {
        if (!j->answered && !j->is_self && !j->self_us) continue;
        if ((*j->address == '[') == (*of->address == '[')) return false;
        other = true;
    }
    return other;
}

bool joins_may_hide_node(struct gossip *g) {
    EACH_ENTRY(e, g) {
        if (is_address_known(g, e->text)) continue;
        if (!e->first && e->kind != JOIN_HINTS) return true;
        EACH_JOIN(j, e) {
            if (!is_settled(g, j) && !is_address_known(g, j->address) && !is_of_unused_family(e, j)) return true;
        }
    }
    return false;
}

struct join *joins_unanswered(const struct gossip *g) {
    EACH_ENTRY(e, g) {
        if (e->kind == JOIN_HINTS) break;
        EACH_JOIN(j, e) {
            bool has_answered = j->answered || j->is_self || j->self_us || j->is_vacant;
            if (!has_answered && !is_address_known(g, j->address) && !is_of_unused_family(e, j)) return j;
        }
    }
    return NULL;
}

/* ------------------------------------------------------------ with a mesh */

void joins_hint(struct gossip *g, const char *addresses) { set_addresses(g, &g->joins.entries[g->joins.count - 1], addresses); }

enum { MESH_SILENT, MESH_VACANT, MESH_ANSWERED, MESH_HAS_MEMBER };

/* Writes each address, NUL-terminated, and a MESH_ state byte. */
void joins_write_settled(struct gossip *g, struct buf *out) {
    EACH_ENTRY(e, g) {
        EACH_JOIN(j, e) {
            if (e->kind == JOIN_HINTS) return;
            const struct member *m = member_find(g, j->found);
            buf_put(out, j->address, strlen(j->address) + 1);
            buf_put_byte(out, m && is_alive(g, m) ? MESH_HAS_MEMBER
                              : j->answered       ? MESH_ANSWERED
                              : j->is_vacant      ? MESH_VACANT
                                                  : MESH_SILENT);
        }
    }
}

/* Both gossips have the same addresses in the same order, except while a lookup has reached only one of them. */
void joins_read_settled(struct gossip *g, struct bytes settled) {
    EACH_ENTRY(e, g) {
        EACH_JOIN(j, e) {
            size_t len = strlen(j->address) + 1;
            if (e->kind == JOIN_HINTS || settled.len <= len || memcmp(settled.data, j->address, len) != 0) return;
            j->is_in_mesh = settled.data[len] == MESH_HAS_MEMBER;
            j->is_vacant = settled.data[len] == MESH_VACANT;
            if (settled.data[len] >= MESH_ANSWERED) e->answered = j->answered = true;
            if (j->is_in_mesh) j->unanswered = 0;
            settled = bytes_of(settled.data + len + 1, settled.len - len - 1);
        }
    }
}

bool joins_name_others(const struct gossip *g) {
    EACH_ENTRY(e, g) {
        if (e->kind == JOIN_HINTS) break;
        if (!e->first || e->answered) return true;
        EACH_JOIN(j, e) {
            if (!j->is_self && !j->self_us && !is_of_unused_family(e, j)) return true;
        }
    }
    return false;
}

bool joins_led_to_ungrouped(const struct gossip *g) {
    EACH_ENTRY(e, g) {
        EACH_JOIN(j, e) {
            if (e->kind != JOIN_HINTS && j->is_ungrouped) return true;
        }
    }
    return false;
}
