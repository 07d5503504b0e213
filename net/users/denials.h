/* The latest refusals of users, for ACL LOG. Any thread. */
#ifndef ANNEAL_NET_USERS_DENIALS_H
#define ANNEAL_NET_USERS_DENIALS_H

#include <pthread.h>

#include "core/bytes.h"

/* Higher values are more specific. */
enum denied { DENIED_NOT, DENIED_COMMAND, DENIED_KEY, DENIED_AUTH, DENIED_CHANNEL, DENIED_DATABASE };

struct denial {
    enum denied reason;
    const char *context; /* "toplevel", "multi", "lua" or "http"; must be a static string */
    struct bytes object, user, client;
    int64_t at_ms;
    /* denials_add sets the rest. Equal denials keep the id and the time of the first one. */
    uint64_t count;
    int64_t id, first_ms;
};

struct denials {
    pthread_mutex_t lock;
    struct kept_denial *newest, *oldest;
    size_t count;
    int64_t next_id;
};

void denials_init(struct denials *d);
void denials_fini(struct denials *d);
/* Copies the texts, and truncates long ones. A repeat of a recent denial only raises its count. Keeps at most `most` entries. */
void denials_add(struct denials *d, const struct denial *denial, size_t most);
void denials_reset(struct denials *d);
/* Visits at most `most`, the newest first, with the lock held. Returns how many. */
size_t denials_each(struct denials *d, size_t most, void (*visit)(void *arg, const struct denial *denial), void *arg);

#endif
