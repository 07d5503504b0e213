#include "net/engine/report.h"

#include "core/pack.h"
#include "net/clients/session.h"
#include "net/clients/slowlog.h"
#include "net/engine/dependencies.h"
#include "net/engine/permit.h"

#define KEPT_BYTES 256U
#define DENIALS_BYTES_MAX (1U << 20) /* a script may be denied in a loop */
#define SLOW_BYTES_MAX (64U << 10)
#define ERROR_BYTES_MAX 64U /* error statistics need only the error code */

enum record_kind { RECORD_RAN, RECORD_FAILED, RECORD_DENIED, RECORD_DEPENDENCIES, RECORD_MISSED };
enum lookup { LOOKED_IN_VAIN = 1, LOOKED_AND_FOUND = 2, QUICK_MISS = 4 };

/* --------------------------------------------------------------- collecting */

static void pack_arguments(struct buf *out, const struct slow_command *slow) {
    pack_number(out, slow ? slow->arg_count : 0);
    for (size_t i = 0; slow && i < slow->arg_count; i++) pack_text(out, buf_bytes(&slow->args[i]));
}

void report_pack_slow(const struct command_record *record, struct buf *out) {
    if (out->len > SLOW_BYTES_MAX) return;
    pack_number(out, (uint64_t)record->took_us);
    pack_arguments(out, record->slow);
}

void report_ran(struct command_report *r, const struct command_record *record) {
    pack_number(&r->records, RECORD_RAN);
    pack_text(&r->records, bytes_str(record->is_queued ? record->command->name : ""));
    pack_number(&r->records, record->is_quick);
    pack_number(&r->records, (uint64_t)record->took_us);
    pack_number(&r->records, record->missed + r->missed);
    pack_text(&r->records, record->lines);
    pack_arguments(&r->records, record->slow);
    slow_command_free(record->slow);
    r->missed = 0;
}

void report_untimed(struct command_report *r) {
    if (r->missed) pack_number(&r->records, RECORD_MISSED);
    r->missed = 0;
}

void report_failed(struct command_report *r, const struct command *queued, struct bytes error, bool has_run) {
    pack_number(&r->records, RECORD_FAILED);
    pack_text(&r->records, bytes_str(queued->name));
    pack_number(&r->records, has_run);
    pack_text(&r->records, bytes_of(error.data, error.len < ERROR_BYTES_MAX ? error.len : ERROR_BYTES_MAX));
}

void report_denied(struct command_report *r, enum denied reason, bool in_script, struct bytes object) {
    if (r->records.len > DENIALS_BYTES_MAX) return;
    pack_number(&r->records, RECORD_DENIED);
    pack_number(&r->records, reason);
    pack_number(&r->records, in_script);
    pack_text(&r->records, object);
}

void report_dependencies(struct command_report *r, struct bytes items) {
    pack_number(&r->records, RECORD_DEPENDENCIES);
    pack_text(&r->records, items);
}

void report_add(struct command_report *to, const struct command_report *from) {
    for (int found = 0; found < 2; found++) to->looked[found] += from->looked[found];
    buf_put_bytes(&to->records, buf_bytes(&from->records));
}

void report_clear(struct command_report *r) {
    r->looked[0] = r->looked[1] = r->missed = 0;
    buf_empty(&r->records, KEPT_BYTES);
}

static size_t packed_bytes(uint64_t number) {
    size_t bytes = 1;
    while (number >>= 7) bytes++;
    return bytes;
}

void report_pack(const struct command_report *r, struct buf *out) {
    uint8_t *at = pack_number_at(pack_at_begin(out, 3, 0), packed_bytes(r->looked[0]) + packed_bytes(r->looked[1]) + r->records.len);
    pack_at_end(out, pack_number_at(pack_number_at(at, r->looked[0]), r->looked[1]));
    buf_put_bytes(out, buf_bytes(&r->records));
}

/* ------------------------------------------------------------------ showing */

static struct slow_command *read_arguments(struct unpacker *u) {
    size_t count = unpack_at_most(u, SLOWLOG_ARGS_MAX);
    struct slow_command *slow = count ? slow_command_blank(count) : NULL;
    for (size_t i = 0; i < count; i++) buf_put_bytes(&slow->args[i], unpack_text(u));
    return slow;
}

void report_show_slow(struct session *s, const struct command *command, struct bytes entries) {
    int64_t slower_us = command_slower_us(s);
    for (struct unpacker u = {entries, false}; unpack_more(&u);) {
        struct command_record record = {command, .took_us = (int64_t)unpack_at_most(&u, INT64_MAX)};
        record.slow = read_arguments(&u);
        if (!u.bad && slower_us >= 0 && record.took_us >= slower_us)
            command_show_slow(s, &record);
        else
            slow_command_free(record.slow);
    }
}

static struct command_record read_ran(struct unpacker *u, const struct command *outer) {
    struct bytes name = unpack_text(u);
    struct command_record record = {name.len ? command_named(name) : outer, .is_queued = name.len};
    record.is_quick = unpack_number(u);
    record.took_us = (int64_t)unpack_at_most(u, INT64_MAX);
    record.missed = unpack_number(u) != 0;
    record.lines = unpack_text(u);
    record.slow = read_arguments(u);
    return record;
}

static void add_part(struct session *s, enum report_of of, const struct command_record *part) {
    int64_t before_us = s->wait.worked_us;
    bool is_late = of == REPORT_OF_LATE_PART && !s->report && part->took_us >= before_us;
    if (part->took_us >= before_us) s->wait.worked_us = part->took_us;
    if (is_late) count_up(&s->counts->of[command_number(part->command)].us, (uint64_t)(part->took_us - before_us));
    if (is_late && (!part->slow || before_us < command_slower_us(s)))
        command_show_slow(s, part);
    else
        slow_command_free(part->slow);
}

/* Returns true if it has counted the client's command itself. */
static bool show_ran(struct session *s, const struct command *outer, enum report_of of, struct unpacker *u) {
    struct command_record record = read_ran(u, outer);
    bool shows = !u->bad && record.command && (record.is_queued ? outer->flags & COMMAND_EXECUTES : of == REPORT_OF_WHOLE);
    if (!shows && !u->bad && !record.is_queued) {
        add_part(s, of, &record);
    } else if (!shows) {
        slow_command_free(record.slow);
    } else if (s->report) {
        report_ran(s->report, &record);
    } else {
        struct command_count *count = &s->counts->of[command_number(record.command)];
        command_show(s, &record);
        count_up(&count->calls, 1);
        count_up(&count->missed, record.missed);
    }
    return shows && !record.is_queued;
}

static void show_failed(struct session *s, const struct command *outer, struct unpacker *u) {
    struct bytes name = unpack_text(u);
    bool has_run = unpack_number(u);
    struct bytes error = unpack_text(u);
    const struct command *queued = u->bad || !name.len ? NULL : command_named(name);
    if (!queued || !(outer->flags & COMMAND_EXECUTES)) return;
    if (s->report) report_failed(s->report, queued, error, has_run);
    command_erred(s, queued, error, has_run);
}

static void show_denied(struct session *s, const struct command *outer, struct unpacker *u) {
    enum denied reason = (enum denied)unpack_at_most(u, DENIED_DATABASE);
    bool in_script = unpack_number(u);
    struct bytes object = unpack_text(u);
    if (!u->bad && reason != DENIED_NOT) permit_log(s, reason, in_script, outer->flags & COMMAND_EXECUTES, object);
}

static void pass_dependencies(struct session *s, struct bytes items) {
    if (s->dependencies) dependencies_unpack(s->dependencies, items, dependencies_tell);
}

/* Counts a request without a timing: it was not sampled, was refused, or its reply was lost. */
static void count_untimed(struct session *s, const struct command *command) {
    struct command_count *count = &s->counts->of[command_number(command)];
    count->timed_next += count_times_next(count);
    count_up(&count->calls, 1);
}

void report_show(struct session *s, const struct command *command, enum report_of of, struct bytes report) {
    struct unpacker u = {report, false};
    bool is_whole = of == REPORT_OF_WHOLE, is_counted = false, reads = is_whole || command->flags & (COMMAND_LOOKS | COMMAND_EXECUTES);
    for (int found = 0; found < 2; found++) {
        uint64_t keys = unpack_number(&u);
        if (reads && s->report) s->report->looked[found] += keys;
        if (reads && !s->report) count_up(&s->counts->looked[found], keys);
    }
    while (unpack_more(&u)) {
        enum record_kind kind = (enum record_kind)unpack_at_most(&u, RECORD_MISSED);
        if (kind == RECORD_RAN) is_counted |= show_ran(s, command, of, &u);
        if (kind == RECORD_MISSED) count_up(&s->counts->of[command_number(command)].missed, 1);
        if (kind == RECORD_FAILED) show_failed(s, command, &u);
        if (kind == RECORD_DENIED) show_denied(s, command, &u);
        if (kind == RECORD_DEPENDENCIES) pass_dependencies(s, unpack_text(&u));
    }
    if (is_whole && !is_counted && !s->report) count_untimed(s, command);
}

/* --------------------------------------------------------------- hot copies */

uint8_t report_lookup(struct bytes report) {
    struct unpacker u = {report, false};
    unsigned lookup = unpack_number(&u) ? LOOKED_IN_VAIN : 0U;
    if (unpack_number(&u)) lookup |= LOOKED_AND_FOUND;
    unpack_at_most(&u, RECORD_RAN);
    struct command_record record = read_ran(&u, NULL);
    slow_command_free(record.slow);
    return (uint8_t)(lookup | (record.missed ? QUICK_MISS : 0U));
}

void report_repeat_lookup(const struct call *call, uint8_t lookup) {
    struct counts *counts = call->session->counts;
    if (lookup & LOOKED_IN_VAIN) count_up(&counts->looked[0], 1);
    if (lookup & LOOKED_AND_FOUND) count_up(&counts->looked[1], 1);
    if (lookup & QUICK_MISS) count_up(&counts->of[command_number(call->command)].missed, 1);
}
