/* A small file in `dir` with one record (persist/disk/journal.h), which is replaced as a whole. Both functions need node->keeper. */
#ifndef ANNEAL_NET_NODE_RECORD_FILE_H
#define ANNEAL_NET_NODE_RECORD_FILE_H

#include "net/node/node.h"

/* Appends the payload, or nothing if there is no such file. False: the file is damaged. */
bool record_file_read(struct node *node, const char *name, struct buf *out);
enum status record_file_write(struct node *node, const char *name, struct bytes payload) MUST_CHECK;

#endif
