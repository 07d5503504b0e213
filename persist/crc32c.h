/* CRC-32C (Castagnoli; RFC 3720, appendix B.4). Uses the processor's instruction if it has one. */
#ifndef ANNEAL_PERSIST_CRC32C_H
#define ANNEAL_PERSIST_CRC32C_H

#include "core/bytes.h"

/* The checksum of a followed by b is crc32c(crc32c(0, a), b). */
uint32_t crc32c(uint32_t crc, struct bytes bytes);
/* The table-driven fallback, for processors without CRC instructions. */
uint32_t crc32c_portable(uint32_t crc, struct bytes bytes);

#endif
