/* The state shared by the sources that implement config.h. */
#ifndef ANNEAL_CORE_CONFIG_STATE_H
#define ANNEAL_CORE_CONFIG_STATE_H

#include <pthread.h>

#include "core/config.h"
#include "core/config_line.h"

#define CONFIG_FILE_SUFFIX "-file"

enum config_origin { CONFIG_FROM_TABLE, CONFIG_FROM_FILE, CONFIG_FROM_ENVIRONMENT, CONFIG_FROM_ARGUMENTS, CONFIG_FROM_CLIENT };

struct config_value {
    _Atomic int64_t number;
    _Atomic int64_t percent;                   /* the percentage from which `number` was computed; 0: none */
    struct buf text;                           /* guarded by `lock` */
    struct matcher *_Atomic matcher;           /* for CONFIG_KEYS; replaced under `lock` */
    _Atomic int64_t limits[CONFIG_CLASSES][3]; /* for CONFIG_BUFFER_LIMIT */
    _Atomic bool is_set;                       /* see config_is_set */
    /* The mutex `setting` guards the fields below. */
    unsigned changed;          /* changed since startup, so config_rewrite saves it. CONFIG_BUFFER_LIMIT has a bit for each class */
    enum config_origin origin; /* where the last change came from */
    struct buf file;           /* the path from which a secret was read; empty: it was given as a value */
};

struct config {
    const struct config_option *table;
    size_t count;
    struct config_value *values;
    const struct config_foreign *foreign;
    size_t foreign_count;
    const struct config_files *files; /* NULL: no files can be read */
    uint64_t (*memory_bytes)(void);   /* see config_know_memory */
    struct buf ignored, doubts;       /* see config_ignored and config_doubts */
    struct buf loaded_foreign;
    pthread_mutex_t lock;    /* guards the texts; held only while one is copied */
    pthread_mutex_t setting; /* held while options are set or rewritten */
};

static inline bool config_is_secret(const struct config_option *o) { return o->flags & (CONFIG_SECRET | CONFIG_PASSWORD); }
static inline bool config_is_list(const struct config_option *o) { return o->flags & CONFIG_LIST || o->kind == CONFIG_SCHEDULE; }

bool config_read_choice(const char *choices, struct bytes text, int64_t *out);
bool config_read_percent(const struct config_option *o, struct bytes text, int64_t *out); /* false if the option takes no percentage */
/* Validates a value. Stores its number in *out, except for CONFIG_STRING; "75%" gives -75. */
bool config_parse(const struct config_option *o, struct bytes text, int64_t *out, struct buf *error);
/* `text` and `number` have passed config_parse. */
void config_assign(struct config *c, size_t option, struct bytes text, int64_t number, enum config_origin origin);
/* A bit for each class that a value of CONFIG_BUFFER_LIMIT names; 1 for other values. */
unsigned config_parts(const struct config_option *o, struct bytes text);
void config_put_limit(const struct config *c, int option, enum config_class class, struct buf *out);

struct config_subject {
    enum { CONFIG_UNKNOWN, CONFIG_OWN, CONFIG_SECRET_FILE, CONFIG_FOREIGN, CONFIG_INCLUDE } is;
    size_t option;                        /* for CONFIG_OWN and CONFIG_SECRET_FILE */
    const struct config_foreign *foreign; /* for CONFIG_FOREIGN, and for an alias */
};
/* Looks up the setting's name. A comment that is really part of the value is moved there, such as "#tag" in "final-deletes sess: 60 #tag
 * 60". */
struct config_subject config_subject_of(const struct config *c, struct config_setting *s);

#endif
