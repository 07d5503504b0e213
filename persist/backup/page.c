#include "persist/backup/page.h"

#define OUTLINE_NUMBERS(X, of) X((of)->version) X((of)->now_ms) X((of)->shards) X((of)->databases) X((of)->rule) X((of)->order)
#define QUESTION_NUMBERS(X, of) X((of)->shard) X((of)->cursor) X((of)->window) X((of)->process) X((of)->is_partial) ROUND_NUMBERS(X, of)
#define ROUND_NUMBERS(X, of) X((of)->backup) X((of)->round) X((of)->pause_ms)
#define PAGE_NUMBERS(X, of)                                                                                                                \
    X((of)->cursor) X((of)->window) X((of)->process) X((of)->order) X((of)->is_behind) X((of)->lost_before) X((of)->lost_after)
#define PACK(field) pack_number(out, field);
#define UNPACK(field) (field) = unpack_number(&u);

void backup_outline_pack(const struct backup_outline *o, struct buf *out) {
    OUTLINE_NUMBERS(PACK, o)
    pack_text(out, o->cluster);
    pack_text(out, o->places);
}

bool backup_outline_unpack(struct bytes packed, struct backup_outline *out) {
    struct unpacker u = {packed, false};
    OUTLINE_NUMBERS(UNPACK, out)
    out->cluster = unpack_text(&u);
    out->places = unpack_text(&u);
    return !u.bad && out->version == BACKUP_VERSION && out->shards && out->shards <= KEY_RANGES_BYTES;
}

void backup_question_pack(const struct backup_question *q, struct buf *out) {
    QUESTION_NUMBERS(PACK, q)
    pack_text(out, q->ranges);
}

bool backup_question_unpack(struct bytes packed, struct backup_question *out) {
    struct unpacker u = {packed, false};
    QUESTION_NUMBERS(UNPACK, out)
    out->ranges = unpack_text(&u);
    return !u.bad;
}

void backup_touched_pack(const struct backup_touched *t, struct buf *out) {
    pack_number(out, t->members);
    pack_number(out, t->is_behind);
    pack_text(out, t->ranges);
}

bool backup_touched_unpack(struct bytes packed, struct backup_touched *out) {
    struct unpacker u = {packed, false};
    out->members = unpack_number(&u);
    out->is_behind = unpack_number(&u);
    out->ranges = unpack_text(&u);
    return !u.bad;
}

void backup_page_pack(const struct backup_page *p, struct buf *out) {
    PAGE_NUMBERS(PACK, p)
    pack_text(out, p->slots);
}

bool backup_page_unpack(struct bytes packed, struct backup_page *out) {
    struct unpacker u = {packed, false};
    PAGE_NUMBERS(UNPACK, out)
    out->slots = unpack_text(&u);
    out->entries = u.rest;
    return !u.bad;
}
