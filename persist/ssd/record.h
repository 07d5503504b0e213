/* The records of the files on the SSD. persist/FORMATS.md has their format. */
#ifndef ANNEAL_PERSIST_SSD_RECORD_H
#define ANNEAL_PERSIST_SSD_RECORD_H

#include "core/keyring.h"
#include "lattice/ssd/spill.h"

#define RECORD_UNIT 16U /* the alignment of records */
#define RECORD_HEAD_BYTES 12U
#define RECORD_NONCE_BYTES 24U
#define RECORD_MESSAGE_BYTES_MAX (1U << 30)

/* A **place** names a file by its slot, and has the record's offset and length. Places of one file are in the order of their offsets. */
#define PLACE_SLOTS 4096U
#define PLACE_OFFSET_MAX ((UINT64_C(1) << 30) - RECORD_UNIT)
uint64_t place_make(uint32_t slot, uint64_t offset, uint64_t bytes);
uint32_t place_slot(uint64_t place);
uint64_t place_offset(uint64_t place);
uint64_t place_bytes(uint64_t place);

/* Appends the record, with its padding. It is encrypted if the ring has a key: no nonce may then be used twice. */
void record_write(const struct spill_record *record, const struct keyring *keys, const uint8_t nonce[RECORD_NONCE_BYTES], struct buf *out);
/* The length of the record that begins with these RECORD_HEAD_BYTES, with its padding. 0: the head is invalid. */
uint64_t record_length(const uint8_t *head);
/* *out points into `bytes` or `plain`. ERR_MALFORMED: the record is damaged. ERR_KEY: it is intact, but no key decrypts it. */
enum status record_read(struct bytes bytes, const struct keyring *keys, struct buf *plain, struct spill_record *out) MUST_CHECK;

#endif
