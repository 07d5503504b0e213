/* Options that should be equal on all nodes (settings.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_SETTINGS_H
#define ANNEAL_GOSSIP_MEMBERS_SETTINGS_H

#include "gossip/members/sender_info.h"

struct settings {
    struct setting at[GOSSIP_SETTINGS_MAX];
    uint32_t count;
    bool has_news; /* the cluster keys have changed */
    int64_t next_us;
};

struct member;
void settings_tick(struct gossip *g);
void settings_compare(struct gossip *g, struct member *m, const struct sender_info *info);
void settings_info(const struct gossip *g, const struct member *m, struct member_info *out); /* NULL: this node */

#endif
