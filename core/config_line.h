/* Parses one line of a config file, without knowing the options.
 *
 *   maxmemory 2gb        maxmemory = 2gb        maxmemory: 2gb        maxmemory "2gb"  # a comment */
#ifndef ANNEAL_CORE_CONFIG_LINE_H
#define ANNEAL_CORE_CONFIG_LINE_H

#include "core/bytes.h"

/* An option as it was written. It starts as {0}. */
struct config_setting {
    struct buf name, value; /* the values are joined with spaces */
    struct buf quoted;      /* the values, quoted where needed */
    size_t values;
    struct bytes comment; /* the trailing comment, from its '#' on; points into the line */
};

enum config_line { CONFIG_LINE_EMPTY, CONFIG_LINE_SETTING, CONFIG_LINE_BAD_QUOTES };

enum config_line config_line_read(struct bytes line, struct config_setting *out);
/* Takes the next word, without its quotes. Returns false at the end, and at a bad quote, which stays in *line. */
bool config_line_take_word(struct bytes *line, struct buf *word);
/* Appends a value so that config_line_read reads it back. `words`: single spaces need no quotes. */
void config_line_put_value(struct buf *out, struct bytes value, bool words);
/* Appends a non-obvious reason why the line was refused, in parentheses, if there is one: another syntax, or an invisible byte. */
void config_line_put_hint(struct buf *error, struct bytes line);

void config_setting_add(struct config_setting *s, struct bytes value);
void config_setting_fini(struct config_setting *s);

#endif
