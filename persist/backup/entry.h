/* An entry of a backup: a key, a revocation, a library or a script. persist/FORMATS.md has the format. Any thread. */
#ifndef ANNEAL_PERSIST_BACKUP_ENTRY_H
#define ANNEAL_PERSIST_BACKUP_ENTRY_H

#include "core/pack.h"
#include "core/status.h"
#include "lattice/values/key_ranges.h"

enum backup_kind { BACKUP_STRING, BACKUP_DUMP, BACKUP_REVOCATION, BACKUP_LIBRARY, BACKUP_SCRIPT };

#define BACKUP_TAG_BYTES 8U

struct backup_entry {
    enum backup_kind kind;
    unsigned database; /* as clients select it */
    struct bytes name;
    int64_t until_ms; /* 0: for ever */
    uint32_t number;  /* memcached's flags, or the owner of a revocation */
    bool is_stale;
    struct bytes tags; /* the tags' hashes, which depend on the cluster's name */
    struct bytes value;
    uint32_t range; /* the key's hash range (lattice/values/key_ranges.h) */
};

void backup_entry_pack(const struct backup_entry *e, struct buf *out);
/* *out points into the bytes. False: the bytes have ended, or are malformed, as u->bad tells. */
bool backup_entry_unpack(struct unpacker *u, struct backup_entry *out) MUST_CHECK;

struct backup_counts {
    uint64_t keys, tagged, revocations, libraries, scripts;
    unsigned databases; /* the highest database in use + 1 */
};
bool backup_count(struct bytes entries, struct backup_counts *sum) MUST_CHECK; /* false: the entries are malformed */
void backup_counts_text(const struct backup_counts *counts, struct buf *out);

#endif
