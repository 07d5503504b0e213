#include "net/clients/profile.h"

#include <ctype.h>
#include <stdlib.h>

#include "net/clients/host.h"
#include "net/options/options.h"
#include "net/routing/routing.h"

#define SUMS_MAX 64U

/* Words that do not fit are left out. */
static void copy_words(struct bytes text, char out[PROFILE_TEXT_BYTES]) {
    size_t len = text.len < PROFILE_TEXT_BYTES ? text.len : PROFILE_TEXT_BYTES - 1;
    while (len && len < text.len && text.data[len] != ' ') len--;
    for (size_t i = 0; i < len; i++) out[i] = (char)(isprint(text.data[i]) ? text.data[i] : '?');
    out[len] = 0;
}

static void copy_option(const struct config *config, enum option option, char out[PROFILE_TEXT_BYTES]) {
    struct buf text = {0};
    config_string(config, (int)option, &text);
    copy_words(buf_bytes(&text), out);
    buf_fini(&text);
}

void profile_of(const struct host *h, struct profile *out) {
    struct buf commands = {0};
    *out = (struct profile){.bus_port = (uint16_t)config_integer(h->config, OPTION_CLUSTER_ANNOUNCE_BUS_PORT)};
    copy_option(h->config, OPTION_CLUSTER_ANNOUNCE_IP, out->ip);
    copy_option(h->config, OPTION_CLUSTER_ANNOUNCE_HOSTNAME, out->hostname);
    copy_option(h->config, OPTION_CLUSTER_ANNOUNCE_HUMAN_NODENAME, out->nodename);
    out->sentinel_port = (uint16_t)config_integer(h->config, OPTION_SENTINEL_PORT);
    out->sentinel_tls_port = (uint16_t)config_integer(h->config, OPTION_SENTINEL_TLS_PORT);
    routing_report_cross_slot(h, &commands);
    copy_words(buf_bytes(&commands), out->cross_slot);
    buf_fini(&commands);
}

void profile_pack(const struct profile *p, struct buf *out) {
    pack_text(out, bytes_str(p->ip));
    pack_text(out, bytes_str(p->hostname));
    pack_text(out, bytes_str(p->nodename));
    pack_number(out, p->bus_port);
    pack_text(out, bytes_str(p->cross_slot));
    pack_number(out, p->sentinel_port);
    pack_number(out, p->sentinel_tls_port);
}

void profile_unpack(struct unpacker *u, struct profile *out) {
    char *const names[] = {out->ip, out->hostname, out->nodename};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        struct bytes name = unpack_text(u);
        if (name.len >= PROFILE_TEXT_BYTES || !config_is_host(name)) unpack_fail(u);
        copy_words(name, names[i]);
    }
    out->bus_port = (uint16_t)unpack_at_most(u, UINT16_MAX);
    copy_words(unpack_text(u), out->cross_slot);
    out->sentinel_port = (uint16_t)unpack_at_most(u, UINT16_MAX);
    out->sentinel_tls_port = (uint16_t)unpack_at_most(u, UINT16_MAX);
    if (u->bad) *out = (struct profile){0};
}

/* ------------------------------------------------------ cross-slot commands */

struct sum {
    char command[PROFILE_TEXT_BYTES];
    unsigned long long calls;
};

static void add_sum(struct buf *sums, const struct sum *more) {
    struct sum *all = (struct sum *)(void *)sums->data;
    size_t count = sums->len / sizeof *all, at = 0;
    while (at < count && strcmp(all[at].command, more->command) != 0) at++;
    if (at < count)
        all[at].calls += more->calls;
    else if (count < SUMS_MAX)
        buf_put(sums, more, sizeof *more);
}

void profile_add_cross_slot(const struct profile *p, struct buf *sums) {
    for (struct bytes rest = bytes_str(p->cross_slot), word; (word = bytes_take_word(&rest)).len;) {
        struct sum one = {0};
        copy_words(word, one.command);
        char *sign = strchr(one.command, '=');
        if (!sign) continue;
        *sign = 0;
        one.calls = strtoull(sign + 1, NULL, 10);
        add_sum(sums, &one);
    }
}

static int most_calls_first(const void *a, const void *b) {
    const struct sum *x = a, *y = b;
    return x->calls != y->calls ? (x->calls < y->calls) - (x->calls > y->calls) : strcmp(x->command, y->command);
}

void profile_put_cross_slot(struct buf *sums, struct buf *out) {
    struct sum *all = (struct sum *)(void *)sums->data;
    size_t count = sums->len / sizeof *all;
    if (count) qsort(all, count, sizeof *all, most_calls_first);
    for (size_t i = 0; i < count; i++) buf_printf(out, "%s%s=%llu", i ? " " : "", all[i].command, all[i].calls);
    buf_fini(sums);
}
