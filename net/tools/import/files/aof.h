/* The syntax of Redis's append-only files. Sans-I/O. The bytes are untrusted.
 *
 *   manifest := ("file" name "seq" number "type" b|i|h (word word)* LF)*      base, increment, history
 *   file     := [RDB file] (command in RESP | "#" annotation CRLF)* */
#ifndef ANNEAL_NET_TOOLS_IMPORT_FILES_AOF_H
#define ANNEAL_NET_TOOLS_IMPORT_FILES_AOF_H

#include "core/bytes.h"
#include "core/status.h"

/* Appends the names of the files in the order in which they are loaded, each followed by a 0. */
bool aof_read_manifest(struct bytes text, struct buf *names, struct buf *error) MUST_CHECK;

#define AOF_SIGNATURE_BYTES 6u
bool aof_begins_with_snapshot(struct bytes file);

enum aof_found {
    AOF_FOUND_COMMAND,
    AOF_FOUND_ANNOTATION,
    AOF_FOUND_PART, /* call again with more bytes */
    AOF_FOUND_DAMAGE,
};

/* Starts as {0}. The arguments point into the caller's bytes. */
struct aof_command {
    const struct bytes *argv;
    size_t argc;
    struct buf room;
};

/* Moves *bytes past a whole command or annotation. It is stricter than the parser for clients, since an AOF has no checksum. */
enum aof_found aof_read_command(struct bytes *bytes, struct aof_command *out);
static inline void aof_command_fini(struct aof_command *c) { buf_fini(&c->room); }

#endif
