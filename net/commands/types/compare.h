/* Conditions on the value of a string: IFEQ, IFNE, IFDEQ and IFDNE. Only the node that gets the command checks them. */
#ifndef ANNEAL_NET_COMMANDS_COMPARE_H
#define ANNEAL_NET_COMMANDS_COMPARE_H

#include "net/engine/command.h"

enum comparison { COMPARE_NONE, COMPARE_EQUAL, COMPARE_UNEQUAL, COMPARE_DIGEST_EQUAL, COMPARE_DIGEST_UNEQUAL };

/* COMPARE_NONE if the word names no condition. */
enum comparison compare_named(struct bytes word);
/* Sets *holds. An absent key is unequal to everything. Returns false after an error: the key is not a string, or the digest has a wrong
 * length. */
bool compare_string(struct call *call, const struct place *place, enum comparison how, struct bytes with, bool *holds);

#define COMPARE_SYNTAX "IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest"

#endif
