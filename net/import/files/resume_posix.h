/* Lets the next start finish an interrupted load. The file anneal-loading exists from before the first key until all keys are durable.
 *
 * Meanwhile the peers may have served clients: after ANNEAL FORGET, or with release 0.3.0. So a resumed load replaces no key.
 * An absent key was either never loaded, or lost in the crash, or deleted by a client. The file tells these apart, since it has the dot of
 * each loaded key: if the node has applied that dot, the key was deleted, and must not come back.
 *
 *   file := size and checksum of Redis's files | (replica, hash of a key, shard, counter)* */
#ifndef ANNEAL_NET_IMPORT_FILES_RESUME_POSIX_H
#define ANNEAL_NET_IMPORT_FILES_RESUME_POSIX_H

#include "net/import/apply.h"
#include "net/import/files/find_posix.h"

struct resume {
    enum { RESUME_NOTHING, RESUME_THESE_FILES, RESUME_OTHER_FILES } found;
    bool is_unfinished; /* the file exists */
    char *path;
    /* The fields below are private. */
    uint64_t header[2];
    int fd;
    struct node *node;
    struct buf loaded; /* sorted hashes of the keys that earlier starts have loaded, and whose writes have survived */
    struct buf unwritten;
};

void resume_open(struct resume *r, const struct host *host, const struct redis_files *files);
void resume_close(struct resume *r);
/* Call it as soon as the node has its peers' writes, since the dots of an earlier start are retired some time later. */
void resume_read(struct resume *r);
/* For the import's thread. If resume_begin fails, it sets the applier's error. */
bool resume_begin(struct resume *r, struct applier *a) MUST_CHECK;
bool resume_lacks_key(const struct resume *r, const struct rdb_reader *reader, bool is_forwarded);
void resume_note_key(struct resume *r, const struct rdb_reader *reader); /* records the key as loaded */
void resume_flush(struct resume *r);
void resume_remove(struct resume *r); /* the load is complete */

#endif
