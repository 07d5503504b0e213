/* Roles: services that hand out credentials for some hours. These functions write their addresses and read their answers, without
 * clock or network. renewal_s3.c asks them. */
#ifndef ANNEAL_PERSIST_STORE_ROLE_H
#define ANNEAL_PERSIST_STORE_ROLE_H

#include "persist/store/credentials.h"

enum credentials_kind {
    SOURCE_FIXED,        /* the options or the environment */
    SOURCE_FILE,         /* read again after a refusal */
    SOURCE_WEB_IDENTITY, /* STS gives credentials for a token in a file */
    SOURCE_CONTAINER,    /* the agent of ECS or EKS */
    SOURCE_INSTANCE,     /* the metadata service of EC2, version 2 */
};

/* Strings are NUL-terminated, except `looked`. */
struct credentials_source {
    enum credentials_kind kind;
    struct buf url;
    struct buf token_file;             /* WEB_IDENTITY, CONTAINER: read for each request, since the token changes */
    struct buf token;                  /* CONTAINER: if there is no file */
    struct buf role_arn, session_name; /* WEB_IDENTITY */
    bool own_endpoint;                 /* WEB_IDENTITY: STS is not at its usual address */
    struct buf looked;                 /* INSTANCE: the places that had no credentials, for an error */
};

static inline bool credentials_are_of_role(const struct credentials_source *source) { return source->kind >= SOURCE_WEB_IDENTITY; }
void credentials_source_fini(struct credentials_source *source);

/* These append a NUL-terminated URL. An empty endpoint means the default. */
void role_sts_url(struct bytes endpoint, struct bytes region, struct aws_variant variant, struct buf *out);
void role_instance_url(struct bytes endpoint, struct bytes mode, struct buf *out);
/* False if the URL would send a token unencrypted to a machine that is not the container's own. */
bool role_container_url(struct bytes relative, struct bytes full, struct buf *out);

struct role_answer {
    struct credentials credentials;
    int64_t expires_ms; /* since 1970; 0: the answer does not say */
};

/* False if the answer has no valid credentials. JSON comes from containers and instances, XML from STS. */
bool role_read_json(struct bytes body, struct role_answer *out);
bool role_read_xml(struct bytes body, struct role_answer *out);
/* How long credentials are used before new ones are asked for. */
int64_t role_renew_after_ms(int64_t expires_ms, int64_t now_ms);

#endif
