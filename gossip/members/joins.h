/* The option `join` (joins.c). Each of its entries is an address, or a name that stands for several. */
#ifndef ANNEAL_GOSSIP_MEMBERS_JOINS_H
#define ANNEAL_GOSSIP_MEMBERS_JOINS_H

#include "gossip/gossip.h"

#define GOSSIP_NAME_ADDRESSES_MAX 256U /* any further addresses of a name are ignored */

/* Sets the current addresses of an entry of `join`. They are separated by commas, and may be none. NULL: the entry is a name whose first
 * lookup has not ended. Report that before the first step, since an entry is dialled as it is until this function names it. Any thread. */
void gossip_join_addresses(struct gossip *g, const char *entry, const char *addresses);
/* Reports that a lookup got no answer, such as by SERVFAIL or a timeout. The entry keeps its addresses. Any thread. */
void gossip_join_failed(struct gossip *g, const char *entry);

/* True if two addresses differ at most in what follows an @, which is the port for broadcasts. */
bool address_is_same(const char *a, const char *b);
/* Copies an address for people to read: "a:7@7" becomes "a:7". */
void address_show(const char *address, char out[GOSSIP_ADDRESS_MAX]);

/* An address that is dialled. It has a link of its own until a member is found there. */
struct join {
    char address[GOSSIP_ADDRESS_MAX];
    uint64_t token; /* identifies the join messages to this address */
    int link;
    bool up, is_self;
    bool answered;           /* another node has answered there at some time */
    bool is_vacant;          /* its host has refused a connection (gossip_config.is_vacant) */
    bool is_ungrouped;       /* the node that answered has no group */
    bool is_in_mesh;         /* the mesh has found a member there, so this gossip needs no link */
    int64_t self_us;         /* when this node last found itself there; 0: never */
    struct replica_id found; /* the process that answered; {0}: none yet */
    int64_t added_us;        /* when a lookup added the address */
    int64_t dialled_us;      /* when the address last got a link */
    int64_t said_us;         /* when the last join message was sent */
    uint32_t unanswered;     /* join messages since the last answer */
    struct join *next;       /* the entry's next address */
};

struct join_entry {
    char text[GOSSIP_ADDRESS_MAX];
    struct join *first;
    enum { JOIN_ADDRESS, JOIN_NAME_ASKED, JOIN_NAME, JOIN_HINTS } kind; /* HINTS: addresses from joins_hint, not from the option */
    bool is_self;                                                       /* the entry is this node's own address */
    bool answered;                                                      /* the entry has ever led to another node */
    bool found_self;                                                    /* the entry has led to this node */
    bool has_failed;                                                    /* the last lookup got no answer */
};

struct joins {
    struct join_entry entries[GOSSIP_JOINS_MAX + 1];
    uint32_t count;
    uint64_t tokens;
    int64_t names_us; /* when the addresses of names are next compared with those of the members */
};

struct member;
void joins_start(struct gossip *g);
void joins_tick(struct gossip *g);
void joins_free(struct gossip *g);
void joins_answered(struct gossip *g, uint64_t token, struct replica_id sender); /* a table answered the join message with this token */
void joins_note_table(struct gossip *g, const struct member *m);                 /* the member has sent its table */
bool joins_may_hide_node(struct gossip *g);            /* a node that no member knows may be at one of the addresses */
bool members_are_joining(struct gossip *g);            /* no node answers at some address, or some name has none */
const char *joins_silent(const struct gossip *g);      /* an entry where a cluster may be that has not answered; NULL: there is none */
struct join *joins_unanswered(const struct gossip *g); /* an address that may have an unknown node, and is not vacant; NULL: none */
void members_hangup_join(struct gossip *g, struct join *j);

const char *joins_failed(const struct gossip *g);     /* an entry whose last lookup got no answer; NULL: there is none */
const char *joins_unresolved(const struct gossip *g); /* an entry whose last lookup has failed, or whose first has not ended */
int64_t joins_added_us(const struct gossip *g);       /* when a lookup brought the newest address that has not answered; 0: there is none */

/* For the two gossip instances of a node in a group (mesh.c). */
void joins_hint(struct gossip *g, const char *addresses);        /* more addresses to dial; replaces earlier hints */
void joins_write_settled(struct gossip *g, struct buf *out);     /* lists the addresses at which the mesh found members */
void joins_read_settled(struct gossip *g, struct bytes settled); /* passes that list to the group's gossip */
bool joins_name_others(const struct gossip *g);                  /* see join_state.given */
bool joins_led_to_ungrouped(const struct gossip *g);

/* The progress of `join`. ASKED: a first lookup has not ended. SEARCHING: a name has no address, or an entry has led to this node itself,
 * so other addresses may turn up. NOWHERE: none of these. */
enum joins_reach { JOINS_NOWHERE, JOINS_SEARCHING, JOINS_ASKED, JOINS_OTHER_NODE };
enum joins_reach joins_reach(const struct gossip *g);

#endif
