/* The addresses of the option `upstream`, which may change while the leaf runs. */
#include "net/leaf/upstream_private.h"
#include "net/options/options.h"

bool upstream_is_wanted(const struct config *config) { return config_has_text(config, OPTION_UPSTREAM); }

void upstream_addresses_read(struct upstream *u) {
    char *rest = NULL;
    u->list = config_c_string(u->host->config, OPTION_UPSTREAM);
    u->list_hash = hash_content(bytes_str(u->list), 0);
    u->addresses = mem_zero(strlen(u->list), sizeof *u->addresses);
    u->address_count = u->next = u->failures = u->refusals = 0;
    for (char *one = strtok_r(u->list, ", ", &rest); one; one = strtok_r(NULL, ", ", &rest))
        u->addresses[u->address_count++] = (struct upstream_address){one, .trip_us = INT64_MAX};
}

void upstream_addresses_free(struct upstream *u) {
    mem_free(u->addresses);
    mem_free(u->list);
}

static bool has_changed(const struct upstream *u) {
    char *list = config_c_string(u->host->config, OPTION_UPSTREAM);
    bool differs = hash_content(bytes_str(list), 0) != u->list_hash;
    mem_free(list);
    return differs;
}

/* The connection stays if its address is still listed. */
void upstream_addresses_follow(struct upstream *u) {
    if (!has_changed(u)) return;
    upstream_probe_end(u);
    upstream_addresses_free(u);
    upstream_addresses_read(u);
    upstream_probe_restart(u);
    u->dial_us = 0;
    if (!u->dialled.socket) return;
    size_t at = 0;
    while (at < u->address_count && strcmp(u->addresses[at].text, u->dialled.address) != 0) at++;
    if (at < u->address_count)
        u->next = at;
    else
        upstream_move(u, 0, "the option upstream does not list it");
}
