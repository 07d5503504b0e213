/* Finds the option that a mistyped name is nearest to. */
#include <ctype.h>
#include <stdio.h>

#include "core/config_state.h"
#include "core/minmax.h"

#define NAME_BYTES 64
#define EDITS_MAX 3

struct letters {
    uint8_t at[NAME_BYTES];
    size_t len;
};

struct nearest {
    struct letters typed;
    uint64_t edits; /* the least edit distance so far */
    char name[NAME_BYTES];
};

/* Normalises a name: case, dashes and underscores are ignored. */
static struct letters letters_of(struct bytes name) {
    struct letters letters = {0};
    for (size_t i = 0; i < name.len && letters.len < NAME_BYTES; i++)
        if (name.data[i] != '-' && name.data[i] != '_') letters.at[letters.len++] = (uint8_t)tolower(name.data[i]);
    return letters;
}

/* An edit inserts, removes or replaces a letter, or swaps two neighbours. */
static uint64_t edit_distance(const struct letters *a, const struct letters *b) {
    uint8_t edits[NAME_BYTES + 1][NAME_BYTES + 1] = {{0}}; /* distance between the first i letters of a, and the first j of b */
    for (size_t i = 0; i <= a->len; i++)
        for (size_t j = 0; j <= b->len; j++) {
            uint64_t least = i + j;
            if (i && j) least = min_u64(edits[i - 1][j], edits[i][j - 1]) + 1;
            if (i && j) least = min_u64(least, (uint64_t)edits[i - 1][j - 1] + (a->at[i - 1] != b->at[j - 1]));
            if (i > 1 && j > 1 && a->at[i - 1] == b->at[j - 2] && a->at[i - 2] == b->at[j - 1])
                least = min_u64(least, edits[i - 2][j - 2] + 1U);
            edits[i][j] = (uint8_t)least;
        }
    return edits[a->len][b->len];
}

static void consider(struct nearest *n, const char *name, const char *suffix) {
    char whole[NAME_BYTES];
    snprintf(whole, sizeof whole, "%s%s", name, suffix);
    struct letters known = letters_of(bytes_str(whole));
    uint64_t edits = edit_distance(&n->typed, &known);
    /* A prefix is close enough, as cluster-key is to cluster-key-file. */
    if (!memcmp(n->typed.at, known.at, n->typed.len)) edits = min_u64(edits, EDITS_MAX);
    if (edits >= n->edits) return;
    n->edits = edits;
    memcpy(n->name, whole, sizeof whole);
}

bool config_suggest(const struct config *c, struct bytes name, struct buf *out) {
    struct nearest n = {.typed = letters_of(name)};
    n.edits = min_u64(n.typed.len / 3, EDITS_MAX) + 1;
    for (size_t i = 0; i < c->count; i++) {
        consider(&n, c->table[i].name, "");
        if (config_is_secret(&c->table[i])) consider(&n, c->table[i].name, CONFIG_FILE_SUFFIX);
    }
    consider(&n, "include", "");
    for (size_t i = 0; i < c->foreign_count; i++)
        if (!strpbrk(c->foreign[i].name, " *")) consider(&n, c->foreign[i].name, "");
    if (!*n.name || bytes_is(name, n.name)) return false;
    buf_printf(out, "; did you mean %s?", n.name);
    return true;
}
