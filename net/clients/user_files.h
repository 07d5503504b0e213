/* Users in files: the `user` lines of the options, or the aclfile. Both have lines such as "user app on >password ~app:* +@read".
 * The functions return false on failure, explained in *error, and have changed nothing then. */
#ifndef ANNEAL_NET_CLIENTS_USER_FILES_H
#define ANNEAL_NET_CLIENTS_USER_FILES_H

#include "core/bytes.h"

struct host;
struct session;

bool user_files_has_aclfile(const struct host *h);
/* Loads the users at startup (`by` is NULL) and for ACL LOAD, which changes all nodes if users are replicated. */
bool user_files_load(struct host *h, struct session *by, struct buf *error);
bool user_files_reload(struct host *h, struct buf *error); /* ACL LOAD without a client */
bool user_files_check(struct host *h, struct buf *error);  /* only reads; the host needs only `config` and `peer_guard` */
bool user_files_save(struct host *h, struct buf *error);   /* ACL SAVE */
/* Before CONFIG REWRITE: puts users that commands have changed into the option `user`, unless there is an aclfile. */
void user_files_to_options(struct host *h);

#endif
