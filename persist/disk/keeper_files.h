/* Names and records of the files that the disk log (keeper.h) writes. Also used by anneal-inspect. */
#ifndef ANNEAL_PERSIST_DISK_KEEPER_FILES_H
#define ANNEAL_PERSIST_DISK_KEEPER_FILES_H

#include <stdint.h>

#include "core/bytes.h"

#define KEEPER_NAME_BYTES 48
/* A checkpoint deletes older files by these names, so nothing else may use them. */
#define KEEPER_LOG "anneal-log"
#define KEEPER_CHECKPOINT "anneal-checkpoint"
#define KEEPER_DAMAGE "anneal-damage"
#define KEEPER_CHECKPOINT_TMP KEEPER_CHECKPOINT ".tmp"
#define KEEPER_LOG_TMP KEEPER_LOG ".tmp" /* a temporary log whose checkpoint is not complete */
/* An empty file that exists after a write or sync has failed, until a new checkpoint has replaced the logs. */
#define KEEPER_DOUBT "anneal-doubt"

/* "what.N", where N has 20 digits. */
void keeper_file_name(char out[KEEPER_NAME_BYTES], const char *what, uint64_t number);
/* The N of such a name, or 0 for any other name. */
uint64_t keeper_file_number(const char *name, const char *what);

/* The kinds of records. The payload of a header is a line of text (KEEPER_HEADER), that of RECORD_MEMBERS is gossip's
 * table of members. All others are described in replay.h. */
enum keeper_record {
    RECORD_HEADER = 1, RECORD_DELTAS, RECORD_IMAGE, RECORD_RESET, RECORD_END, RECORD_MEMBERS, RECORD_PIECE, RECORD_LAST_PIECE,
    RECORD_ANSWER, RECORD_KINDS
};
/* A stored file may have several headers, with rising format levels. A header of an unknown level is refused at any place.
 * Writes go on while a new log begins, so some records may precede its first header. */
#define KEEPER_HEADER "anneal %u, cluster %s, %u shards\n" /* the format level, the name of the cluster, the number of shards */
unsigned keeper_header_level(struct bytes header); /* 0: it is no header */

#endif
