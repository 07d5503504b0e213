#include "net/leaf/wire/commands.h"

#include "core/mem.h"
#include "net/leaf/wire/compression.h"

#define COMMAND_BYTES 160U

void commands_pack_item(struct buf *out, unsigned kind, uint64_t session) {
    pack_number(out, kind);
    pack_number(out, session);
}

void commands_pack_head(struct buf *out, const struct request_head *head) {
    pack_number(out, head->number);
    pack_number(out, head->flags);
    pack_number(out, head->database);
    pack_number(out, head->request_tag);
    pack_number(out, head->watches);
    pack_number(out, head->count);
}

struct request_head commands_unpack_head(struct unpacker *u) {
    struct request_head head = {.number = unpack_number(u)};
    head.flags = unpack_number(u);
    head.database = unpack_at_most(u, UINT16_MAX);
    head.request_tag = unpack_number(u);
    head.watches = unpack_number(u);
    head.count = unpack_count(u);
    if (head.count != 1 && !(head.flags & REQUEST_TRANSACTION)) unpack_fail(u);
    return head;
}

void commands_pack_command(struct buf *out, struct bytes name, const struct bytes *argv, size_t argc) {
    pack_text(out, name);
    pack_number(out, argc);
    for (size_t i = 0; i < argc; i++) pack_text(out, argv[i]);
}

bool commands_unpack_command(struct unpacker *u, size_t argc_max, struct packed_command *out) {
    out->name = unpack_text(u);
    size_t argc = unpack_count(u);
    if (!argc || argc > argc_max) return unpack_fail(u);
    if (argc > out->cap) out->argv = mem_realloc(out->argv, (out->cap = argc) * sizeof *out->argv);
    for (out->argc = 0; out->argc < argc; out->argc++) out->argv[out->argc] = unpack_text(u);
    return !u->bad;
}

/* A transaction copies its commands when it queues them. */
size_t commands_cost(struct bytes request) {
    struct unpacker u = {request, false};
    struct request_head head = commands_unpack_head(&u);
    size_t bytes = request.len + head.count * COMMAND_BYTES;
    for (size_t i = 0; i < head.count; i++) {
        unpack_text(&u);
        for (size_t left = unpack_count(&u); left; left--, bytes += sizeof(struct bytes)) unpack_text(&u);
    }
    return head.flags & REQUEST_TRANSACTION ? 2 * bytes : bytes;
}

void commands_compress(struct buf *frame, size_t bytes) {
    struct compression z = {.frame = frame};
    for (struct unpacker u = {.rest = bytes_of(frame->data + frame->len - bytes, bytes)}; unpack_more(&u);)
        for (size_t commands = commands_unpack_head(&u).count; commands; commands--) {
            unpack_text(&u);
            for (size_t left = unpack_count(&u); left; left--) compression_add(&z, unpack_text(&u));
        }
    compression_end(&z);
}

bool commands_is_relative(const struct bytes *argv, size_t argc) {
    for (size_t i = 1; i < argc; i++)
        if (bytes_is(argv[i], "$") || bytes_is(argv[i], "+")) return true;
    return false;
}
