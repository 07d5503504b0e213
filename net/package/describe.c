/* Prints the table of the server's options for people. This is a program of its own, and no part of the server.
 *
 *     describe markdown    net/docs/options.md
 *     describe conf        the commented options of /etc/anneal/anneal.conf
 *     describe roff        the options of anneal.conf(5)
 *
 * It takes only the macros of net/options/options.h and links nothing, so it builds in a moment. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "net/options/options.h"

#define COLUMNS 100

static const struct config_option options[] = {
#define X(name, symbol, kind, flags, initial, least, most, choices, help) {name, kind, flags, initial, least, most, choices, help},
    OPTIONS(X)
#undef X
};

static const struct {
    const char *heading;
    size_t first;
} sections[] = {
#define X(heading, first) {heading, OPTION_##first},
    OPTION_SECTIONS(X)
#undef X
};

static const enum option common[] = {COMMON_OPTIONS};

struct text {
    char chars[256];
};

/* A limit as a user would write it: 1048576 bytes are 1mb. */
static struct text limit(const struct config_option *option, int64_t value) {
    static const char *const units[] = {"", "kb", "mb", "gb"};
    size_t unit = 0;
    for (; option->kind == CONFIG_BYTES && value && value % 1024 == 0 && unit < 3; unit++) value /= 1024;
    struct text text;
    snprintf(text.chars, sizeof text.chars, "%" PRId64 "%s", value, units[unit]);
    return text;
}

/* Empty if the help of the option has to say which values it takes. */
static struct text values(const struct config_option *option) {
    struct text text = {""}, least = limit(option, option->least), most = limit(option, option->most);
    bool is_number = option->kind == CONFIG_INTEGER || option->kind == CONFIG_BYTES;
    if (option->kind == CONFIG_BOOL || option->kind == CONFIG_CHOICE)
        snprintf(text.chars, sizeof text.chars, "%s", option->kind == CONFIG_BOOL ? "yes|no" : option->choices);
    else if (is_number && option->most >= INT64_MAX / 1000)
        snprintf(text.chars, sizeof text.chars, "%.32s or more", least.chars);
    else if (is_number)
        snprintf(text.chars, sizeof text.chars, "%.32s to %.32s", least.chars, most.chars);
    return text;
}

static bool is_live(const struct config_option *option) { return option->flags & CONFIG_LIVE; }

/* Prints a text, with a backslash before each character of `special`. */
static void put_escaped(const char *text, const char *special) {
    for (; *text; text++) printf("%s%c", strchr(special, *text) ? "\\" : "", *text);
}

static void put_values(const struct config_option *option) {
    struct text text = values(option);
    for (const char *at = text.chars; *at; at++) *at == '|' ? fputs(", ", stdout) : putchar(*at);
}

static void markdown_heading(const char *heading) {
    printf("\n## %s\n\n| option | default | values | live | meaning |\n|---|---|---|---|---|\n", heading);
}

static void markdown_option(const struct config_option *option) {
    printf(*option->initial ? "| `%s` | `%s` | " : "| `%s` | %s| ", option->name, config_default(option));
    put_values(option);
    printf(" | %s | ", is_live(option) ? "yes" : "");
    put_escaped(option->help, "\\|*_<[$");
    puts(" |");
}

static void conf_heading(const char *heading) { printf("\n################ %s\n", heading); }

static void put_comment(const char *text) {
    while (*text) {
        size_t len = strlen(text);
        if (len > COLUMNS)
            for (len = COLUMNS; len > 1 && text[len] != ' ';) len--;
        printf("# %.*s\n", (int)len, text);
        text += len + (text[len] == ' ');
    }
}

static void conf_option(const struct config_option *option) {
    putchar('\n');
    put_comment(option->help);
    if (*values(option).chars) {
        fputs("# Values: ", stdout);
        put_values(option);
        putchar('\n');
    }
    if (is_live(option)) puts("# CONFIG SET can change it.");
    printf("#%s %s\n", option->name, *option->initial ? config_default(option) : "\"\"");
}

/* The sample has one line for each option, since a second one would override the first. */
static void conf_reference(const struct config_option *option) {
    printf("\n# For %s, see \"" COMMON_OPTIONS_HEADING "\".\n", option->name);
}

static void roff_heading(const char *heading) { printf(".SS %s\n", heading); }

static void roff_option(const struct config_option *option) {
    fputs(".TP\n\\fB", stdout);
    put_escaped(option->name, "-");
    fputs("\\fR ", stdout);
    put_escaped(*option->initial ? config_default(option) : "\"\"", "\\-");
    fputs("\n\\&", stdout);
    put_escaped(option->help, "\\-");
    if (*values(option).chars) {
        fputs(".\nValues: ", stdout);
        put_values(option);
    }
    puts(is_live(option) ? ".\nCONFIG SET can change it." : ".");
}

static const char markdown_head[] =
    "# Options\n\n"
    "`make options` writes this page from the table in `net/options/options.h`. `anneal-server --help` prints the same options.\n"
    "The common options come first, then all options by topic.\n"
    "[Configuration](configuration.md) says how to set them. `CONFIG SET` can change those that are *live*.\n";

static const struct format {
    const char *name, *head;
    void (*heading)(const char *heading);
    void (*option)(const struct config_option *option);
    void (*repeat)(const struct config_option *option); /* prints a common option under its topic */
} formats[] = {
    {"markdown", markdown_head, markdown_heading, markdown_option, markdown_option},
    {"conf", "", conf_heading, conf_option, conf_reference},
    {"roff", "", roff_heading, roff_option, roff_option},
};

static int describe(const struct format *format) {
    size_t section = 0;
    bool is_common[OPTION_COUNT] = {false};
    fputs(format->head, stdout);
    format->heading(COMMON_OPTIONS_HEADING);
    for (size_t i = 0; i < sizeof common / sizeof *common; i++) {
        format->option(&options[common[i]]);
        is_common[common[i]] = true;
    }
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        if (section < sizeof sections / sizeof *sections && sections[section].first == i) format->heading(sections[section++].heading);
        (is_common[i] ? format->repeat : format->option)(&options[i]);
    }
    return fflush(stdout) != 0 || ferror(stdout);
}

int main(int argc, char **argv) {
    for (size_t i = 0; argc == 2 && i < sizeof formats / sizeof *formats; i++)
        if (strcmp(argv[1], formats[i].name) == 0) return describe(&formats[i]);
    fputs("usage: describe markdown|conf|roff\n", stderr);
    return 2;
}
