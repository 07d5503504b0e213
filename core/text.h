/* Text files as editors and shells save them: with a byte order mark or without, and with LF, CRLF or CR at the ends of lines. */
#ifndef ANNEAL_CORE_TEXT_H
#define ANNEAL_CORE_TEXT_H

#include "core/bytes.h"

/* Strips the byte order mark of UTF-8, if the text begins with it. */
void text_skip_bom(struct bytes *text);
/* Takes the next line, and returns it without its line ending. The text must not be empty. */
struct bytes text_take_line(struct bytes *text);
/* Strips spaces, tabs and line endings from both ends. */
struct bytes text_trim(struct bytes text);
bool text_has(struct bytes text, const char *part);
struct bytes text_take_until(struct bytes *text, char end); /* takes the text before `end`, or all of it, and skips `end` */
bool text_starts_with(struct bytes text, const char *prefix);
/* These strip a prefix or suffix. They return false, and change nothing, if the text lacks it. */
bool text_take_prefix(struct bytes *text, struct bytes prefix);
bool text_take_suffix(struct bytes *text, struct bytes suffix);
void text_put_quoted(struct buf *out, struct bytes text); /* in double quotes and printable ASCII, as MONITOR shows it */
/* Returns the length of the UTF-8 character at the front of a text that is not empty, or 0 if it is malformed. `out` may be NULL. */
size_t text_read_utf8(struct bytes text, uint32_t *out);
size_t text_printable_bytes(struct bytes text); /* as text_read_utf8, but also 0 for a control character */
int text_hex_digit(uint8_t c);                  /* -1: it is none */
uint8_t text_unescape(uint8_t c);               /* what `c` means behind a backslash: 'n' is a line feed */

struct time_text {
    char text[32];
};
struct time_text text_of_time(int64_t unix_ms); /* 2026-11-21T11:12:13.456Z */
static inline struct bytes text_from(struct bytes text, size_t at) { return bytes_of(text.data + at, text.len - at); }

#endif
