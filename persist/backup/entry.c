#include "persist/backup/entry.h"

#include <inttypes.h>

#include "lattice/invalidation/note.h"
#include "lattice/values/database.h"

void backup_entry_pack(const struct backup_entry *e, struct buf *out) {
    pack_number(out, e->kind);
    pack_number(out, e->database);
    pack_text(out, e->name);
    pack_number(out, (uint64_t)e->until_ms);
    pack_number(out, e->number);
    pack_number(out, e->is_stale);
    pack_text(out, e->tags);
    pack_text(out, e->value);
    pack_number(out, e->range);
}

bool backup_entry_unpack(struct unpacker *u, struct backup_entry *out) {
    if (!unpack_more(u)) return false;
    out->kind = (enum backup_kind)unpack_at_most(u, BACKUP_SCRIPT);
    out->database = (unsigned)unpack_at_most(u, DATABASES_MAX - 1);
    out->name = unpack_text(u);
    /* The time must fit a clock. */
    out->until_ms = (int64_t)unpack_at_most(u, out->kind == BACKUP_REVOCATION ? INT64_MAX >> 18 : INT64_MAX);
    out->number = (uint32_t)unpack_at_most(u, UINT32_MAX);
    out->is_stale = unpack_at_most(u, 1);
    out->tags = unpack_text(u);
    out->value = unpack_text(u);
    out->range = (uint32_t)unpack_at_most(u, KEY_RANGES - 1);
    if (out->tags.len % BACKUP_TAG_BYTES || out->tags.len / BACKUP_TAG_BYTES > NOTE_TAGS_MAX) unpack_fail(u);
    return !u->bad;
}

bool backup_count(struct bytes entries, struct backup_counts *sum) {
    struct unpacker u = {entries, false};
    for (struct backup_entry e; backup_entry_unpack(&u, &e);) {
        sum->keys += e.kind == BACKUP_STRING || e.kind == BACKUP_DUMP;
        sum->tagged += e.tags.len > 0;
        sum->revocations += e.kind == BACKUP_REVOCATION;
        sum->libraries += e.kind == BACKUP_LIBRARY;
        sum->scripts += e.kind == BACKUP_SCRIPT;
        if (e.database >= sum->databases) sum->databases = e.database + 1;
    }
    return !u.bad;
}

void backup_counts_text(const struct backup_counts *counts, struct buf *out) {
    buf_printf(out, "%" PRIu64 " keys, %" PRIu64 " revocations, %" PRIu64 " libraries, %" PRIu64 " scripts", counts->keys,
               counts->revocations, counts->libraries, counts->scripts);
}
