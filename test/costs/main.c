/* Runs each case of cases.txt with values and keys of size n, then with values of 10 n, then with 10 n other keys. Its steps may grow only as
 * its class says. Every command must have a case.
 *
 *     costs cases.txt n pattern [verbose]
 *
 * The data of each size are made once. Each case runs in a copy of that process, so no case sees what another has done. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/glob.h"
#include "core/log.h"
#include "test/costs/script.h"

#define LINES_MAX 2000
#define FACTOR 10
#define TURN_FACTOR 4 /* in one of the turns a hash table is copied, which takes a few steps for each element */
#define SLACK 1000    /* steps by which equal work may differ, as where a key lies in its table */

enum world { BASE, LARGE_VALUES, MANY_KEYS, WORLDS };
enum { NODE = 1, PEER = 2 };

static const struct class {
    const char *name;
    unsigned grows[WORLDS]; /* the sides on which the steps may grow with the size */
    bool is_sliced;         /* those of one turn of a thread may hardly */
} classes[] = {
    {"flat", {0}, false},
    {"read", {[LARGE_VALUES] = NODE}, false},
    {"value", {[LARGE_VALUES] = NODE | PEER}, false},
    {"keys", {[MANY_KEYS] = NODE}, false},
    {"sliced", {0, NODE | PEER, NODE | PEER}, true},
    {"all", {0, NODE | PEER, NODE | PEER}, false},
    {"owed", {0, NODE | PEER, NODE | PEER}, false},
};

static struct line {
    const struct class *class; /* NULL: the line makes data */
    struct bytes script;
} lines[LINES_MAX];
static size_t line_count;
static struct outcome (*outcomes)[WORLDS]; /* for each line; shared by all processes */
static bool *is_covered;                   /* for each command */
static unsigned passed, failed;

static void fail(struct bytes about, const char *why) {
    printf("FAILED %.*s: %s\n", (int)about.len, about.data, why);
    failed++;
}

/* ------------------------------------------------------------------ the cases */

static const struct class *class_named(struct bytes name) {
    for (size_t i = 0; i < sizeof classes / sizeof *classes; i++)
        if (bytes_is(name, classes[i].name)) return &classes[i];
    return NULL;
}

/* The names end at a colon, and the reason follows. */
static void excuse(struct bytes names) {
    for (struct bytes name; (name = bytes_take_word(&names)).len && !bytes_is(name, ":");) {
        bool found = false;
        for (size_t i = 0; i < command_count_all(); i++)
            if (glob_match(name, bytes_str(command_at(i)->name), true)) found = is_covered[i] = true;
        if (!found) fail(name, "there is no such command");
    }
}

static void read_line(struct bytes text, struct bytes pattern) {
    struct bytes word = bytes_take_word(&text);
    const struct class *class = class_named(word);
    while (text.len && *text.data == ' ') text = bytes_of(text.data + 1, text.len - 1);
    if (!word.len || *word.data == '#') return;
    if (bytes_is(word, "none")) {
        excuse(text);
    } else if ((!class && !bytes_is(word, "data")) || line_count == LINES_MAX) {
        fail(word, "there is no such class, or there are too many lines");
    } else {
        const struct command *c = class ? script_command(text) : NULL;
        if (c) is_covered[command_number(c)] = true;
        if (!class || glob_match(pattern, text, true)) lines[line_count++] = (struct line){class, text};
    }
}

static bool read_cases(const char *path, struct bytes pattern) {
    static char text[1 << 17];
    FILE *file = fopen(path, "r");
    if (!file) return false;
    size_t len = fread(text, 1, sizeof text, file);
    fclose(file);
    for (char *at = text, *end; (end = memchr(at, '\n', len - (size_t)(at - text))); at = end + 1)
        read_line(bytes_of(at, (size_t)(end - at)), pattern);
    return len < sizeof text;
}

static void check_that_all_commands_have_cases(void) {
    for (size_t i = 0; i < command_count_all(); i++)
        if (!is_covered[i] && command_at(i)->handler && command_at(i)->split != SPLIT_STEP)
            fail(bytes_str(command_at(i)->name), "the command has no case");
}

/* ---------------------------------------------------------------- running them */

static bool ends_well(pid_t child) {
    int status;
    return child > 0 && waitpid(child, &status, 0) == child && status == 0;
}

static void run_world(enum world world, size_t n) {
    struct sizes sizes = {world == LARGE_VALUES ? FACTOR * n : n, world == MANY_KEYS ? FACTOR * n : n};
    pair_open();
    for (size_t i = 0; i < line_count; i++) {
        struct outcome *out = &outcomes[i][world];
        pid_t child = lines[i].class ? fork() : 0;
        if (child == 0) script_run(lines[i].script, sizes, out);
        if (child == 0 && lines[i].class) _exit(0);
        if (child != 0 && !ends_well(child)) snprintf(out->error, sizeof out->error, "the process has crashed");
    }
}

static bool run_worlds(size_t n) {
    pid_t children[WORLDS];
    bool well = true;
    fflush(stdout);
    for (enum world world = BASE; world < WORLDS; world++) {
        if ((children[world] = fork()) != 0) continue;
        run_world(world, n);
        _exit(0);
    }
    for (enum world world = BASE; world < WORLDS; world++) well = ends_well(children[world]) && well;
    return well;
}

/* ---------------------------------------------------------------- judging them */

/* Half as much again is room for a logarithm. */
static bool is_within(uint64_t small, uint64_t large, bool grows) { return large <= small * (grows ? FACTOR : 1) * 3 / 2 + SLACK; }

static const char *fault_of(const struct line *line, const struct outcome of[WORLDS]) {
    static const char *const faults[WORLDS][2] = {
        [LARGE_VALUES] = {"too many steps with large values", "too many steps on the peer with large values"},
        [MANY_KEYS] = {"too many steps with many keys", "too many steps on the peer with many keys"},
    };
    for (enum world world = BASE; world < WORLDS; world++)
        if (of[world].error[0]) return of[world].error;
    for (enum world world = LARGE_VALUES; line->class && world < WORLDS; world++)
        for (int side = 0; side < 2; side++)
            if (!is_within(of[BASE].cost.of[side], of[world].cost.of[side], line->class->grows[world] & (side ? PEER : NODE)))
                return faults[world][side];
    for (int side = 0; line->class && line->class->is_sliced && side < 2; side++)
        if (of[LARGE_VALUES].cost.of_turn[side] > of[BASE].cost.of_turn[side] * TURN_FACTOR)
            return side ? "too many steps in one turn of the peer" : "too many steps in one turn";
    return NULL;
}

static void print_steps(const struct line *line, const struct outcome of[WORLDS]) {
    for (int side = 0; side < 2; side++) {
        printf(side ? "  peer" : "node");
        for (enum world world = BASE; world < WORLDS; world++) printf(" %8llu", (unsigned long long)of[world].cost.of[side]);
    }
    for (int side = 0; line->class && line->class->is_sliced && side < 2; side++)
        printf("  turn %llu %llu", (unsigned long long)of[BASE].cost.of_turn[side],
               (unsigned long long)of[LARGE_VALUES].cost.of_turn[side]);
    printf("  %-5s %.*s\n", line->class ? line->class->name : "data", (int)line->script.len, line->script.data);
}

static void judge(bool verbose) {
    for (size_t i = 0; i < line_count; i++) {
        const char *fault = fault_of(&lines[i], outcomes[i]);
        if (fault) fail(lines[i].script, fault);
        if (fault || verbose) print_steps(&lines[i], outcomes[i]);
        passed += !fault && lines[i].class;
    }
}

int main(int argc, char **argv) {
    int64_t n;
    is_covered = mem_zero(command_count_all(), sizeof *is_covered);
    outcomes = mmap(NULL, LINES_MAX * sizeof *outcomes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (argc < 4 || !bytes_to_i64(bytes_str(argv[2]), &n) || n < 100 || n > 99999 || outcomes == MAP_FAILED ||
        !read_cases(argv[1], bytes_str(argv[3]))) {
        fprintf(stderr, "usage: costs cases.txt n pattern [verbose], with n from 100 to 99999\n");
        return 2;
    }
    check_that_all_commands_have_cases();
    if (run_worlds((size_t)n))
        judge(argc > 4);
    else
        fail(bytes_str("the data"), "the process has crashed");
    mem_free(is_covered);
    printf("%u passed, %u failed\n", passed, failed);
    return failed > 0;
}
