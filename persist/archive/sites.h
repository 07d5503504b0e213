/* Where each group stores its objects. One group has the root of the store, so a cluster that becomes the first group moves nothing.
 *
 *   root-group         the marker: the name of the group at the root, and a line feed. Created once, and never encrypted
 *   groups/NAME/...    the objects of any other group, with the keys of layout.h
 *   decided/...        the decided keys of all groups
 *
 * The functions wait for the store. If they return false, `ask` has given up, or *error says why. */
#ifndef ANNEAL_PERSIST_ARCHIVE_SITES_H
#define ANNEAL_PERSIST_ARCHIVE_SITES_H

#include "core/keyring.h"
#include "persist/store/store.h"

#define SITES_MARKER "root-group"
#define SITES_FOLDER "groups/"
#define SITE_NAME_BYTES 33 /* with its terminating 0 */
#define SITE_FOLDER_BYTES (sizeof SITES_FOLDER + SITE_NAME_BYTES)
#define SITES_MAX 1000U

struct asker {
    /* Blocks until the request has succeeded or failed permanently. False: the store did not answer. */
    bool (*ask)(void *self, struct store_request *request);
    void *self;
    struct buf *error;
};

/* Starts as {0}. */
struct sites {
    char root[SITE_NAME_BYTES]; /* "": there is no marker */
    char (*below)[SITE_NAME_BYTES];
    size_t count;
};

bool site_name_is_valid(struct bytes name);
void site_folder(char out[SITE_FOLDER_BYTES], const char *group);
/* Writes the marker. The request points into `line`. */
struct store_request sites_claim_request(const char *group, bool unconditional, char line[SITE_NAME_BYTES + 1]);
struct store_request sites_marker_request(void);
/* Reads the answer to sites_marker_request. False: the marker is damaged. */
bool sites_marker_read(const struct store_request *request, char root[SITE_NAME_BYTES]);

bool sites_read_root(const struct asker *a, struct sites *out);
bool sites_read_below(const struct asker *a, struct sites *out); /* one request for each group, and one more */
bool sites_has_below(const struct sites *s, const char *group);
void sites_put_names(const struct sites *s, struct buf *out); /* such as "a, b" */
void sites_fini(struct sites *s);

enum site { SITE_UNKNOWN, SITE_ROOT, SITE_BELOW };

struct site_seeker {
    const char *group;
    uint64_t node;
    const struct keyring *keys; /* only the tag is used */
    enum site remembered;
    bool has_data;      /* the node has data on its disk */
    bool has_siblings;  /* other groups start at about the same time */
    bool unconditional; /* as in struct archive_config */
};
/* Finds the site of a group in the store that it writes to, and claims the root if that is free. */
bool sites_settle(const struct asker *a, const struct site_seeker *seeker, enum site *out);

#endif
