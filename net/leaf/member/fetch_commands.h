/* The commands by which a member reads a key for a leaf. They have no names, and run on a node that has the key. They trust their
 * arguments: fetches.c checks the user's rights and limits.
 *
 *   leaf_fetch key question      answers ANSWER_COLD in place of waiting for an evicted value
 *   leaf_load key question       waits for it, as any read does
 *   leaf_used key
 *
 *   question := id flags digest bytes-max types
 *   reply    := answer mark count (tag clock)* rest          a bulk string. rest: the leaf's item, behind its `fetch` */
#ifndef ANNEAL_NET_LEAF_MEMBER_FETCH_COMMANDS_H
#define ANNEAL_NET_LEAF_MEMBER_FETCH_COMMANDS_H

#include "net/leaf/wire/copies.h"

#define FETCH_SMALL_BYTES 8192U
#define FETCH_IF_SMALL 64U /* a flag of the question: a longer value gets ANSWER_LARGE */
#define ANSWER_LARGE 126U
#define ANSWER_COLD 127U /* other answers are an enum copy_notice */

struct fetch_question {
    uint64_t id, flags, digest, bytes_max;
    uint64_t types; /* a bit for each enum key_type that the user may read */
};
void fetch_question_pack(const struct fetch_question *q, struct buf *out);

enum fetch_command { COMMAND_OF_FETCH, COMMAND_OF_LOAD, COMMAND_OF_USED, FETCH_COMMANDS };
const struct command *fetch_command(enum fetch_command which);

#endif
