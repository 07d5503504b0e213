/* The cluster that --init is to write: the nodes of earlier runs, and what the command line adds. Sans-I/O. */
#ifndef ANNEAL_NET_TOOLS_INIT_PLAN_H
#define ANNEAL_NET_TOOLS_INIT_PLAN_H

#include "core/config.h"

struct library {
    const char *purpose, *name; /* the flag, and its argument or "" */
    const char *options;        /* lines of configuration */
    const char *rules;          /* of the user app */
};
extern const struct library libraries[]; /* the first is for a cluster without a purpose, and the last has none of the fields */

enum role { ROLE_MEMBER, ROLE_LEAF, ROLE_ALIAS, ROLES }; /* ALIAS: a further name in all certificates, such as a load balancer's */
struct planned {
    enum role role;
    char name[33], host[254]; /* name: a member's region, or a leaf's name */
    bool is_new, is_voter, has_changed;
};

#define PLAN_NODES_MAX 1000U
struct plan {
    const char *dir;
    struct planned nodes[PLAN_NODES_MAX];
    size_t count, voters;
    bool is_first, renews;
    const struct library *library;
    struct buf options, users; /* lines from the command line: "name value", and "name rules" */
    struct config *config;     /* has the members' options */
    struct buf error;
};

/* These return false after an error. */
bool plan_read_list(struct plan *p, struct bytes list);
bool plan_read_arguments(struct plan *p, int argc, char **argv);
bool plan_read_options(struct plan *p, const char *source, struct bytes text);
void plan_put_list(const struct plan *p, struct buf *out);
void plan_choose_voters(struct plan *p);
bool host_is_local(const char *host); /* such a node runs from its folder, without the package */

/* ------------------------------------------------------------------ texts.c */

void texts_put_members(const struct plan *p, const char *cluster_name, struct buf *out);
void texts_put_leaves(const struct plan *p, struct buf *out);
void texts_put_node(const struct plan *p, const struct planned *node, struct buf *out);
void texts_put_steps(const struct plan *p, struct buf *out);

/* Makes keys and certificates, in PEM. The functions append to *out, and return false if OpenSSL fails. */

bool certificate_make_key(struct buf *out);

struct certificate_request {
    const char *name;
    const char *alternative_names; /* such as "IP:10.0.0.1,DNS:localhost". NULL: the certificate is the CA's own, and `ca` is empty */
    struct bytes key, ca_key, ca;
};
bool certificate_make(const struct certificate_request *request, struct buf *out); /* also false if `ca_key` is not that of `ca` */

#endif
