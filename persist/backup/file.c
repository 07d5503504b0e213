#include "persist/backup/file.h"

#include "core/big_endian.h"
#include "persist/crc32c.h"

#define MAGIC "ANNEAL BACKUP 1\n"
#define MAGIC_BYTES (sizeof MAGIC - 1)
#define FRAME_BYTES 9U /* kind and length */
#define CRC_BYTES 4U

enum block { BLOCK_BAD, BLOCK_HEAD, BLOCK_ENTRIES, BLOCK_END, BLOCK_PASS };

const char *backup_gaps_text(unsigned gaps) {
    static const char *const texts[] = {"nothing is missing", "it lacks the writes that only an unreachable member had",
                                        "it lacks keys whose values no node had any more",
                                        "it lacks the writes that only an unreachable member had, and keys whose values no node had"};
    if (gaps == BACKUP_LACKS_MOVES) return "data that clients moved between keys meanwhile may be missing, or there twice";
    return texts[gaps & (BACKUP_LACKS_MEMBER | BACKUP_LACKS_VALUES)];
}

/* ------------------------------------------------------------------ writing */

static void put_checked(struct backup_position *at, struct bytes bytes, struct buf *out) {
    uint8_t crc[CRC_BYTES];
    at->crc = crc32c(at->crc, bytes);
    at->bytes += bytes.len + CRC_BYTES;
    put_big_endian(crc, at->crc, CRC_BYTES);
    buf_put_bytes(out, bytes);
    buf_put(out, crc, CRC_BYTES);
}

static void put_block(struct backup_position *at, enum block kind, struct bytes body, struct buf *out) {
    uint8_t frame[FRAME_BYTES] = {(uint8_t)kind};
    put_big_endian(frame + 1, body.len, FRAME_BYTES - 1);
    put_checked(at, bytes_of(frame, FRAME_BYTES), out);
    put_checked(at, body, out);
}

void backup_write_head(struct backup_position *at, struct bytes cluster, int64_t began_ms, struct buf *out) {
    struct buf body = {0};
    pack_text(&body, cluster);
    pack_number(&body, (uint64_t)began_ms);
    put_checked(at, bytes_str(MAGIC), out);
    put_block(at, BLOCK_HEAD, buf_bytes(&body), out);
    buf_fini(&body);
}

bool backup_write_entries(struct backup_position *at, struct bytes entries, struct buf *out) {
    if (!backup_count(entries, &at->counts)) return false;
    if (entries.len) put_block(at, BLOCK_ENTRIES, entries, out);
    return true;
}

void backup_write_pass(struct backup_position *at, struct bytes ranges, struct buf *out) {
    put_block(at, BLOCK_PASS, ranges, out);
    at->pass++;
}

void backup_write_end(struct backup_position *at, unsigned gaps, struct buf *out) {
    put_block(at, BLOCK_END, bytes_of(&(uint8_t){(uint8_t)gaps}, 1), out);
}

/* ------------------------------------------------------------------ reading */

static bool fail(struct backup_reader *r, const char *error) {
    if (!r->error) r->error = error;
    return false;
}

static bool take_checked(struct backup_reader *r, uint64_t len) {
    uint64_t left = r->size - r->at.bytes;
    r->block.len = 0;
    if (left < CRC_BYTES || len > left - CRC_BYTES) return fail(r, "it ends early");
    if (!r->read(r->arg, r->at.bytes, len + CRC_BYTES, &r->block) || r->block.len != len + CRC_BYTES) return fail(r, "it cannot be read");
    r->block.len = len;
    r->at.crc = crc32c(r->at.crc, buf_bytes(&r->block));
    if (take_big_endian(r->block.data + len, CRC_BYTES) != r->at.crc) return fail(r, "a checksum is wrong");
    r->at.bytes += len + CRC_BYTES;
    return true;
}

static enum block take_block(struct backup_reader *r) {
    if (!take_checked(r, FRAME_BYTES)) return BLOCK_BAD;
    uint8_t kind = r->block.data[0];
    return kind <= BLOCK_PASS && take_checked(r, take_big_endian(r->block.data + 1, FRAME_BYTES - 1)) ? (enum block)kind : BLOCK_BAD;
}

static bool take_head(struct backup_reader *r) {
    if (!take_checked(r, MAGIC_BYTES) || !bytes_equal(buf_bytes(&r->block), bytes_str(MAGIC))) {
        r->error = "it does not begin as a backup of this release does";
        return false;
    }
    if (take_block(r) != BLOCK_HEAD) return false;
    struct unpacker u = {buf_bytes(&r->block), false};
    buf_set(&r->cluster, unpack_text(&u));
    r->began_ms = (int64_t)unpack_at_most(&u, INT64_MAX >> 18);
    return !u.bad;
}

static bool peek(struct backup_reader *r, uint64_t at, size_t len) {
    r->block.len = 0;
    if (at > r->size || len > r->size - at) return false;
    return (r->read(r->arg, at, len, &r->block) && r->block.len == len) || fail(r, "it cannot be read");
}

/* Skips from block to block. Damage shows later, when the blocks are read with their checksums. */
static bool find_passes(struct backup_reader *r) {
    uint8_t pass = 0;
    for (uint64_t at = r->at.bytes, len = 0; len < r->size && peek(r, at, FRAME_BYTES); at += FRAME_BYTES + len + CRC_BYTES + CRC_BYTES) {
        len = take_big_endian(r->block.data + 1, FRAME_BYTES - 1);
        if (r->block.data[0] != BLOCK_PASS || !peek(r, at + FRAME_BYTES + CRC_BYTES, KEY_RANGES_BYTES)) continue;
        if (!++pass || len != KEY_RANGES_BYTES) return false;
        if (!r->last_pass) r->last_pass = mem_zero(KEY_RANGES, 1);
        for (uint32_t range = 0; range < KEY_RANGES; range++)
            if (key_ranges_have(buf_bytes(&r->block), range)) r->last_pass[range] = pass;
    }
    return !r->error;
}

static bool drop_replaced(struct backup_reader *r) {
    struct unpacker u = {buf_bytes(&r->block), false};
    struct bytes from = u.rest;
    r->block.len = 0;
    for (struct backup_entry e; backup_entry_unpack(&u, &e); from = u.rest) {
        if (e.kind <= BACKUP_DUMP && r->last_pass[e.range] != r->at.pass) continue;
        memmove(r->block.data + r->block.len, from.data, from.len - u.rest.len);
        r->block.len += from.len - u.rest.len;
    }
    return !u.bad;
}

bool backup_read(struct backup_reader *r, struct bytes *entries) {
    enum block kind = r->at.bytes || (take_head(r) && find_passes(r)) ? take_block(r) : BLOCK_BAD;
    for (; kind == BLOCK_PASS; kind = take_block(r)) r->at.pass++;
    if (kind == BLOCK_ENTRIES && r->last_pass && !drop_replaced(r)) kind = BLOCK_BAD;
    *entries = buf_bytes(&r->block);
    if (kind == BLOCK_ENTRIES && backup_count(*entries, &r->at.counts)) return true;
    if (kind != BLOCK_END || entries->len != 1) return fail(r, "a block is invalid");
    r->gaps = entries->data[0];
    return r->at.bytes != r->size && fail(r, "bytes follow its end");
}

bool backup_verify(struct backup_reader *r) {
    for (struct bytes entries; backup_read(r, &entries);) continue;
    return !r->error;
}

void backup_reader_fini(struct backup_reader *r) {
    buf_fini(&r->cluster);
    buf_fini(&r->block);
    mem_free(r->last_pass);
}
