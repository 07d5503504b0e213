/* The options of a program. One table declares them, and config files, command lines, --help, CONFIG GET, CONFIG SET and
 * CONFIG REWRITE follow from it.
 *
 * A config file is written like redis.conf (config_line.h), and "include PATH" reads others. The command line has "--name value". A secret
 * may be given as "name-file PATH". An unknown name or a bad value is an error, which says where it stands. Options of
 * another program, here Redis, can be declared as foreign. So its files can be read, too.
 *
 * Threads: load files and the command line before other threads start. After that, any thread may read, set and rewrite
 * options: numbers are atomic, texts are copied under a lock, and only one thread sets options at a time. */
#ifndef ANNEAL_CORE_CONFIG_H
#define ANNEAL_CORE_CONFIG_H

#include <stdbool.h>
#include <stdint.h>

#include "core/bytes.h"
#include "core/matcher.h"
#include "core/status.h"

enum config_kind {
    CONFIG_BOOL,    /* yes | no */
    CONFIG_INTEGER, /* within [least, most] */
    CONFIG_BYTES,   /* within [least, most]; may end in k, kb, Ki or KiB, and likewise with m, g and t */
    CONFIG_STRING,  /* if it has `choices`: any number of these */
    CONFIG_CHOICE,  /* one of `choices`, such as "debug|verbose|notice"; config_integer returns its index */
    /* How many bytes may wait for a client: "normal HARD SOFT SECONDS", as in redis.conf, also for several classes one after the other, or
     * HARD alone for all classes. HARD is 0 or within [least, most]. See config_buffer_limit. */
    CONFIG_BUFFER_LIMIT,
    /* Letters for classes of events, as notify-keyspace-events has them. config_integer returns a bit for each: 1 for the first of
     * CONFIG_EVENT_LETTERS, 2 for the second, and so on. A stands for all letters up to d. */
    CONFIG_EVENTS,
    /* Rules that give keys a number within [least, most]: "sess: 86400 except *_LOCK" (matcher.h). config_integer returns how many rules there
     * are. See config_matcher. */
    CONFIG_KEYS,
    CONFIG_NUMBERS, /* any number of integers within [least, most]; config_integer returns how many */
    /* Pairs of seconds and changes, as `save` has them: "3600 1 300 100". Several lines add up, and an empty one drops those before it.
     * config_integer returns how many pairs there are. See config_changes_due. */
    CONFIG_SCHEDULE,
};

#define CONFIG_EVENT_LETTERS "g$lshzxetdnKEm"

enum config_flag {
    CONFIG_LIVE = 1,   /* CONFIG SET may change it while the server runs */
    CONFIG_SECRET = 2, /* is never logged or shown to clients */
    CONFIG_WORDS = 4,  /* may be given as several words, such as "bind 127.0.0.1 ::1"; they are joined with spaces */
    CONFIG_LIST = 8,   /* its lines in files add up, and an empty one drops those before it */
    CONFIG_PASSWORD = 16, /* like CONFIG_SECRET, but CONFIG GET shows it, as in Redis */
    CONFIG_LINES = 32,    /* a secret list whose text has a line for each setting, with words as config_line_take_word reads them */
    /* The program chooses the number unless the user does. A CONFIG_INTEGER may be "auto": it then has its default, and is not set
     * (config_is_set). A rule of CONFIG_KEYS may lack its number (matcher_new_auto). */
    CONFIG_AUTO = 64,
    /* A CONFIG_BYTES may be "75%", of what config_know_memory tells. Only a rewritten file shows the percentage: tools that read the
     * option by CONFIG GET expect a number. One option of a table may have this flag. */
    CONFIG_PERCENT_OF_MEMORY = 128,
    /* A CONFIG_BYTES may be "10%", of the option above. config_integer returns the bytes, and config_text the percentage. */
    CONFIG_PERCENT_OF_LIMIT = 256,
    CONFIG_HOST = 512, /* a CONFIG_STRING of at most `most` bytes that config_is_host accepts */
    CONFIG_CLAMPED = 1024, /* at the start, a number above `most` or a size below `least` becomes that limit, and an unknown choice the default, with a doubt */
    CONFIG_FALLBACK = 2048, /* a CONFIG_KEYS may begin with a number, for keys without a rule (matcher_new_fallback) */
};

/* The classes of clients that have limits of their own. */
enum config_class { CONFIG_NORMAL, CONFIG_REPLICA, CONFIG_PUBSUB, CONFIG_CLASSES };
struct config_limit {
    int64_t hard, soft, seconds; /* 0: no limit. `soft` holds if more wait for so many seconds */
};

struct config_option {
    const char *name;
    enum config_kind kind;
    unsigned flags;
    const char *initial; /* the default, written as in a config file */
    int64_t least, most;
    const char *choices;
    const char *help;
};

static inline bool config_may_be_auto(const struct config_option *o) { return o->kind == CONFIG_INTEGER && o->flags & CONFIG_AUTO; }
/* The default as users write it. */
static inline const char *config_default(const struct config_option *o) { return config_may_be_auto(o) ? "auto" : o->initial; }

enum config_treatment {
    CONFIG_IGNORED,  /* config_ignored lists it */
    CONFIG_REFUSED,  /* an error, since users rely on it */
    CONFIG_WARNED,   /* a doubt of its own */
    CONFIG_REPLACED, /* a value that an option of the table lacks: a doubt, and `value` takes its place */
    CONFIG_ALIAS,    /* another name of the option that `value` names */
};

/* An option that another program has, and that is not in the table. */
struct config_foreign {
    /* A pattern; the first row that matches counts. With a second word, the row is about lines with this first value only:
     * "client-output-buffer-limit pubsub". A row with two words takes precedence over the table of options. */
    const char *name;
    enum config_treatment treatment;
    const char *off;   /* values that ask for nothing, such as "no|0"; an empty value never does */
    const char *why;   /* for users: what is missing, and what to use instead; may be empty if it is ignored */
    const char *value; /* that holds here and cannot be changed, for CONFIG GET; NULL: there is none */
};

struct config;

/* The table must outlive the config. A default value that does not parse fails an assertion. */
struct config *config_new(const struct config_option *table, size_t count);
void config_free(struct config *config);

/* Call this before options are loaded. The table must outlive the config. */
void config_know_foreign(struct config *config, const struct config_foreign *table, size_t count);
/* `bytes` returns how much memory the process may use. It is asked whenever a percentage of that is set, which is 0 without it. */
void config_know_memory(struct config *config, uint64_t (*bytes)(void));
/* How included files and secrets are read. Without this, they are errors. */
struct config_files {
    enum status (*read)(const char *path, struct buf *out, struct buf *error);
    enum status (*list)(const char *pattern, struct buf *out, struct buf *error); /* appends the paths in order, each with a 0 */
    enum status (*write_secret)(const char *path, struct bytes text, struct buf *error); /* only its owner may read the file then */
};
void config_know_files(struct config *config, const struct config_files *files);
/* For other files that options name. They return false on failure, explained in *error. */
bool config_read_file(const struct config *config, const char *path, struct buf *out, struct buf *error);
bool config_write_secret_file(const struct config *config, const char *path, struct bytes text, struct buf *error);
/* Appends a line for each thing that was loaded without an error, and may not do what its author meant. */
void config_doubts(const struct config *config, struct buf *out);
/* Appends the foreign options that were loaded and have no effect, with their lines: "hz (12), databases (14)". */
void config_ignored(const struct config *config, struct buf *out);
/* Has a line for each foreign option in files and arguments. It changes only by loading. */
struct bytes config_loaded_foreign(const struct config *config);
/* Finds an option by its name or an alias. */
bool config_find(const struct config *config, struct bytes name, size_t *out);

/* Returns ERR_INVALID if there are bad lines, and explains each in a line of *error ("anneal.conf:12: ..."). If a name is there more than
 * once, and is no list, its last value counts, as in redis.conf. */
enum status config_load_text(struct config *config, const char *source, struct bytes text, struct buf *error) MUST_CHECK;
/* Reads "--name value ...", and explains the first error. argv begins with the first option, not with the name of the program. */
enum status config_load_args(struct config *config, int argc, char *const *argv, struct buf *error) MUST_CHECK;
/* Overwrites the secrets in a program's arguments, which all users of the machine can read: the values of secret and foreign options, and
 * the credentials in URLs. argv then points to intact copies. Call it once, before other threads start. */
void config_hide_secrets(const struct config *config, int argc, char **argv);
/* Reads variables such as PREFIX_SOME_NAME=value, up to a NULL. Empty ones are passed over, and unknown ones are doubts. */
enum status config_load_environment(struct config *config, const char *prefix, char *const *variables, struct buf *error) MUST_CHECK;
/* Reads the file of a secret again, if it came from one. After CONFIG_REREAD_FAILED the old value stays, and *error says why. */
enum config_reread { CONFIG_REREAD_SAME, CONFIG_REREAD_CHANGED, CONFIG_REREAD_FAILED };
enum config_reread config_reread_secret(struct config *config, int option, struct buf *error);
struct config_pair {
    struct bytes name, value;
};
/* For CONFIG SET: sets all of the pairs, or none if one of them is wrong. Returns ERR_NOT_FOUND for an unknown name. Returns ERR_INVALID
 * for a bad value, for an option that is not CONFIG_LIVE, and for a name that comes twice, and explains it in *error. *failed is the
 * index of the wrong pair. */
enum status config_set(struct config *config, const struct config_pair *pairs, size_t count, size_t *failed,
                       struct buf *error) MUST_CHECK;
/* Replaces the table's default, unless the option is set. A rewritten file does not get the value. Call it before other threads start. */
void config_set_default(struct config *config, int option, const char *text);
/* Sets a CONFIG_STRING as a client would, also if it is not CONFIG_LIVE. */
void config_put(struct config *config, int option, struct bytes text);
void config_follow(struct config *config, int option, int64_t number); /* sets a CONFIG_INTEGER that another node dictates */
/* True if the text has only the characters of host names and IP addresses. */
bool config_is_host(struct bytes text);
/* Reads a size such as 512, 100mb or 1.5Gi. A fraction needs a unit, and is rounded down to whole bytes. */
bool config_read_size(struct bytes text, int64_t *out);

/* `option` is the index in the table. */
bool config_bool(const struct config *config, int option);
int64_t config_integer(const struct config *config, int option); /* also for BYTES and CHOICE */
/* Whether a file, the environment, an argument or a client gave the option a value, even one equal to its default. */
bool config_is_set(const struct config *config, int option);
struct config_limit config_buffer_limit(const struct config *config, int option, enum config_class class);
void config_string(const struct config *config, int option, struct buf *out); /* appends */
char *config_c_string(const struct config *config, int option); /* a copy with a terminating 0, which the caller must free */
bool config_has_text(const struct config *config, int option); /* the text is not empty */
/* The rules of a CONFIG_KEYS. *held is the caller's own reference, NULL at first, which it drops in the end. It is renewed if the option has
 * changed, so that no lock is needed otherwise. */
const struct matcher *config_matcher(const struct config *config, int option, struct matcher **held);
/* The fewest changes that any pair asks for whose seconds are over; INT64_MAX if there is no such pair. */
int64_t config_changes_due(const struct config *config, int option, int64_t seconds);
/* Appends the value of an option of any kind, as CONFIG GET shows it. */
void config_text(const struct config *config, int option, struct buf *out);
const struct config_option *config_table(const struct config *config, size_t *count);

/* For CONFIG REWRITE: copies the file `old` to `out`, with the current values of the options. Changed options that are not in the file
 * are added at its end. Comments stay. Values of the environment stay out. Returns true if it has added a secret. `source`: the path. */
bool config_rewrite(const struct config *config, const char *source, struct bytes old, struct buf *out);
/* For --help: names, texts and [defaults] of the options from `first` on, up to `end`. SIZE_MAX: to the last one. */
void config_help(const struct config *config, size_t first, size_t end, struct buf *out);
/* For --help WORD: the options, also foreign ones, that mention the word. False: there is none, and *out says so. */
bool config_help_search(const struct config *config, const char *word, struct buf *out);
/* Appends "; did you mean maxmemory?" for an unknown name. False: no option is near it. */
bool config_suggest(const struct config *config, struct bytes name, struct buf *out);

#endif
