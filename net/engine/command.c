#include "net/engine/command.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/hot.h"
#include "lattice/values/score.h"
#include "net/clients/session.h"
#include "net/engine/audit.h"
#include "net/engine/reply_limit.h"
#include "net/engine/invalidating.h"
#include "net/engine/missing.h"
#include "net/engine/renames.h"
#include "net/options/options.h"

/* ------------------------------------------------------------------ finding */

/* A hash table from names to commands, with open addressing. Subcommands have their own, so that a client cannot call "client|list" as
 * one word. */
#define INDEX_SLOTS 1024u
struct index {
    struct slot {
        uint64_t ends;   /* see ends_of */
        uint16_t number; /* of the command */
        uint8_t len;     /* 0: the slot is free */
        bool is_whole;   /* `ends` has the whole name, which has only letters */
    } slots[INDEX_SLOTS];
};
static struct index commands, subcommands;
static struct numbered_command all[COUNTED_COMMANDS]; /* copies of the rows of all tables */
static const char *groups[COUNTED_COMMANDS];
static size_t all_count, named_count;
static pthread_once_t indexed = PTHREAD_ONCE_INIT;
static atomic_bool is_indexed; /* saves each command the call of pthread_once */

/* The first and the last four bytes of a name that is not empty, with letters in lower case. */
static inline uint64_t ends_of(struct bytes name) {
    uint32_t first, last;
    if (name.len < sizeof first) return name.data[0] | (uint32_t)name.data[name.len / 2] << 8 | (uint32_t)name.data[name.len - 1] << 16 | 0x202020u;
    memcpy(&first, name.data, sizeof first);
    memcpy(&last, name.data + name.len - sizeof last, sizeof last);
    return first | (uint64_t)last << 32 | UINT64_C(0x2020202020202020);
}

static uint32_t slot_of(uint64_t ends) { return (uint32_t)(ends * UINT64_C(0x9e3779b97f4a7c15) >> 54) % INDEX_SLOTS; }

static const struct command *add(const struct command *row, const char *group) {
    assert(all_count < COUNTED_COMMANDS); /* also: lookups would be slow in a table of names that is more than half full */
    struct command *c = &all[all_count].command;
    *c = *row;
    all[all_count].own_handler = row->handler;
    if (row->audit) c->handler = audit_run;
    all[all_count].number = all[all_count].right = all_count;
    if (c->flags & COMMAND_READ && !(c->flags & COMMAND_QUICK)) c->flags |= COMMAND_LOOKS;
    key_specs_read(c->keys, &all[all_count].specs);
    if (!c->invalidates) c->invalidates = invalidating_of(c, group);
    groups[all_count++] = group;
    return c;
}

static void add_name(const struct command *c) {
    struct index *index = command_is_subcommand(c) ? &subcommands : &commands;
    struct bytes name = bytes_str(c->name);
    uint64_t ends = ends_of(name);
    uint32_t slot = slot_of(ends);
    bool is_whole = name.len <= sizeof ends && strspn(c->name, "abcdefghijklmnopqrstuvwxyz") == name.len;
    while (index->slots[slot].len) slot = (slot + 1) % INDEX_SLOTS;
    index->slots[slot] = (struct slot){ends, (uint16_t)command_number(c), (uint8_t)name.len, is_whole};
}

static void add_unnamed(const struct command *row, const char *group) {
    size_t number = command_number(add(row, group)), right = 0;
    while (right < number && strcmp(all[right].command.name, row->as) != 0) right++;
    assert(right < number);
    all[number].right = right;
}

static void build_index(void) {
    for (const struct command_table *const *t = command_tables; *t; t++)
        for (size_t i = 0; i < (*t)->count; i++) add_name(add(&(*t)->rows[i], (*t)->group));
    named_count = all_count;
    for (const struct command_table *const *t = command_tables_unnamed; *t; t++)
        for (size_t i = 0; i < (*t)->count; i++) add_unnamed(&(*t)->rows[i], (*t)->group);
    atomic_store(&is_indexed, true);
}

#define NAME_BYTES_MAX 32u

static INLINED const struct command *look_up(const struct index *index, struct bytes name) {
    if (unlikely(!name.len || name.len > NAME_BYTES_MAX)) return NULL;
    uint64_t ends = ends_of(name);
    for (uint32_t at = slot_of(ends); index->slots[at].len; at = (at + 1) % INDEX_SLOTS) {
        const struct slot *slot = &index->slots[at];
        const struct command *c = &all[slot->number].command;
        if (likely(slot->ends == ends && slot->len == name.len) && (likely(slot->is_whole) || bytes_is(name, c->name))) return c;
    }
    return NULL;
}

static OUTLINED const struct command *find_subcommand(const struct command *family, struct bytes name) {
    char whole[2 * NAME_BYTES_MAX];
    if (name.len > NAME_BYTES_MAX) return NULL;
    int len = snprintf(whole, sizeof whole, "%s|%.*s", family->name, (int)name.len, (const char *)name.data);
    return look_up(&subcommands, bytes_of(whole, (size_t)len));
}

const struct command *command_find(const struct bytes *argv, size_t argc) {
    if (unlikely(!atomic_load_explicit(&is_indexed, memory_order_acquire))) pthread_once(&indexed, build_index);
    const struct command *c = look_up(&commands, argv[0]);
    return c && unlikely(c->flags & COMMAND_FAMILY) && argc > 1 ? find_subcommand(c, argv[1]) : c;
}

const struct command *command_named(struct bytes name) {
    pthread_once(&indexed, build_index);
    const struct command *c = look_up(&commands, name);
    return c ? c : look_up(&subcommands, name);
}

size_t command_count(void) {
    command_count_all(); /* builds the index */
    return named_count;
}

size_t command_count_all(void) {
    pthread_once(&indexed, build_index);
    return all_count;
}

const struct command *command_at(size_t index) {
    assert(index < command_count_all());
    return &all[index].command;
}

const struct command *command_unnamed(const struct command_table *table, size_t row) {
    for (const struct command_table *const *t = command_tables_unnamed; *t != table; t++) row += (*t)->count;
    return command_at(command_count() + row);
}

const char *command_group(const struct command *c) { return groups[command_number(c)]; }

bool command_is_subcommand(const struct command *c) { return strchr(c->name, '|') != NULL; }

/* ----------------------------------------------------------------- checking */

#define SHOWN_BYTES_MAX 128u /* of the name, and of all arguments together */

static void reply_unknown(const struct bytes *argv, size_t argc, struct buf *out) {
    const char *advice = missing_advice(argv, argc);
    struct buf text = {0};
    buf_printf(&text, "ERR unknown command '%.*s', with args beginning with: ",
               (int)(argv[0].len > SHOWN_BYTES_MAX ? SHOWN_BYTES_MAX : argv[0].len), (const char *)argv[0].data);
    size_t end = text.len + SHOWN_BYTES_MAX;
    for (size_t i = 1; i < argc && text.len < end; i++)
        buf_printf(&text, "'%.*s' ", (int)(argv[i].len > end - text.len ? end - text.len : argv[i].len), (const char *)argv[i].data);
    if (advice) buf_printf(&text, "(%s)", advice);
    resp_error_taken(out, &text);
}

/* Replies that the command, or its subcommand, is unknown. */
static void reply_not_found(const struct call *call) {
    const struct command *family = renames_named(call->session, call->argv[0]);
    if (!family || !(family->flags & COMMAND_FAMILY) || call->argc < 2) {
        const struct command *renamed = command_find(call->argv, call->argc);
        reply_unknown(call->argv, renamed && renamed->is_secret ? 1 : call->argc, call->out);
        return;
    }
    struct buf text = {0};
    struct bytes name = call->argv[1];
    buf_printf(&text, "ERR unknown subcommand '%.*s'. Try ", (int)(name.len > SHOWN_BYTES_MAX ? SHOWN_BYTES_MAX : name.len),
               (const char *)name.data);
    for (const char *letter = family->name; *letter; letter++) buf_put_byte(&text, (uint8_t)toupper(*letter));
    buf_put_str(&text, " HELP.");
    const char *advice = missing_advice(call->argv, call->argc);
    if (advice) buf_printf(&text, " (%s)", advice);
    resp_error_taken(call->out, &text);
}

void command_reply_unfit(struct call *call) {
    const struct command *c = call->command;
    assert(call->argc > 0);
    if (call->in_script && (!c || !command_arity_fits(c, call->argc)))
        resp_error(call->out, c ? "ERR Wrong number of args calling Redis command from script" : "ERR Unknown Redis command called from script");
    else if (!c)
        reply_not_found(call);
    else if (call->argc > 2 && missing_advice(call->argv, call->argc))
        resp_errorf(call->out, "ERR %s", missing_advice(call->argv, call->argc));
    else if (!command_arity_fits(c, call->argc))
        reply_arity(call, c->name);
    else
        resp_error(call->out, "ERR this command needs a connection");
}

/* ------------------------------------------------------------- for handlers */

uint64_t call_string_bytes_max(const struct call *call) {
    return call->session ? call->session->host->limits.bulk_bytes_max : REQUEST_BULK_BYTES_MAX;
}

bool call_fits(struct call *call, uint64_t bytes) {
    return bytes <= call_string_bytes_max(call) || call_fail(call, "ERR string exceeds maximum allowed size (proto-max-bulk-len)");
}

#define REPLY_BYTES_MAX (512u << 20) /* for calls without a client */

bool call_would_exceed(struct call *call, size_t start, uint64_t more) {
    size_t most = call->session ? call->session->host->out_bytes_max : REPLY_BYTES_MAX;
    bool is_within = more <= most && call->out->len - start <= most - more;
    /* A transaction is done as a whole, whatever becomes of its replies. */
    if (is_within && more > RESP_SHORT_BYTES && !call->in_transaction && more > reply_limit_bytes(call)) reply_limit_refuse(call, more);
    if (is_within && !(call->session && resp_guard.is_refused)) return false;
    call->out->len = start;
    resp_error(call->out, "ERR the reply would exceed client-output-buffer-limit");
    return true;
}

/* A worker's generator is all zeros until its first use. */
struct rng call_rng(const struct call *call) {
    struct rng rng = {0}, *seeds = call->session ? &call->session->worker->rng : &rng;
    if (memcmp(seeds, &(struct rng){0}, sizeof *seeds) == 0) rng_seed(seeds, call->node->clock.entropy(call->node->clock.self));
    rng_seed(&rng, rng_next(seeds));
    return rng;
}

bool call_is_database(const struct call *call, struct bytes text, unsigned *out) {
    int64_t index, count = call->session ? config_integer(call->session->host->config, OPTION_DATABASES) : DATABASES_MAX;
    if (!bytes_to_i64(text, &index) || index < 0 || index >= count) return false;
    *out = (unsigned)index;
    return true;
}

bool call_expects_int(struct call *call, struct bytes text, const char *wrong) {
    int64_t number;
    bool is_number = bytes_to_i64(text, &number);
    if (is_number && number >= INT32_MIN && number <= INT32_MAX) return true;
    if (wrong) resp_error(call->out, wrong);
    else if (is_number) resp_error(call->out, "ERR value is out of range, value must between -2147483648 and 2147483647");
    else reply_not_integer(call);
    return false;
}

bool call_database(struct call *call, struct bytes text, unsigned *out) {
    if (!call_expects_int(call, text, NULL)) return false;
    return call_is_database(call, text, out) || call_fail(call, "ERR DB index is out of range");
}

bool call_is_infinite(struct bytes text) {
    bool sign = text.len && (text.data[0] == '-' || text.data[0] == '+');
    struct bytes word = sign ? bytes_of(text.data + 1, text.len - 1) : text;
    return bytes_is(word, "inf") || bytes_is(word, "infinity");
}

enum status call_decimal(struct bytes text, __int128 *out) {
    return call_is_infinite(text) ? STATUS_ERR_OVERFLOW : fixed_parse(text, out);
}

bool call_double(struct bytes text, double *out) {
    if (!text.len || isspace(text.data[0]) || !bytes_strtod(text, out)) return false;
    return errno != ERANGE || !(isinf(*out) || *out == 0);
}

void reply_syntax(struct call *call) { resp_error(call->out, ERROR_SYNTAX); }
void reply_not_integer(struct call *call) { resp_error(call->out, ERROR_NOT_INTEGER); }

void reply_subcommand_or_arity(struct call *call) {
    char text[256], family[NAME_BYTES_MAX] = {0};
    for (size_t i = 0; call->command->name[i] != '|'; i++) family[i] = (char)toupper(call->command->name[i]);
    snprintf(text, sizeof text, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
             (int)(call->argv[1].len > 128 ? 128 : call->argv[1].len), (const char *)call->argv[1].data, family);
    resp_error(call->out, text);
}

void reply_arity(struct call *call, const char *name) {
    resp_errorf(call->out, "ERR wrong number of arguments for '%s' command", name);
}

void reply_expire_time(struct call *call) {
    resp_errorf(call->out, "ERR invalid expire time in '%s' command", call->command->name);
}

void reply_score(struct buf *out, double score) {
    char text[SCORE_TEXT_MAX];
    resp_double(out, bytes_of(text, score_print(score, text)));
}
