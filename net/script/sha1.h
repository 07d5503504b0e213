/* SHA-1, which names scripts. */
#ifndef ANNEAL_NET_SCRIPT_SHA1_H
#define ANNEAL_NET_SCRIPT_SHA1_H

#include "core/bytes.h"

#define SHA1_HEX_BYTES 40U
void sha1_hex(struct bytes text, char out[SHA1_HEX_BYTES]); /* in lower case, without a NUL */

#endif
