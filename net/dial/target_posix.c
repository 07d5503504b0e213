#include "net/dial/target_posix.h"

#include <stdio.h>
#include <string.h>

#include "core/clock_posix.h"
#include "core/minmax.h"

#define TIMEOUT_US 3000000 /* after this timeout the name is looked up again, since the peer may have moved */
#define PAUSE_US_MIN 250000
#define PAUSE_US_MAX 3000000

void target_end_search(struct target *t) {
    dialler_close(t->dialler);
    t->dialler = NULL;
}

void target_set(struct target *t, const char *host, uint16_t port) {
    if (strcmp(t->host, host) != 0 || t->port != port || t->was_connected) target_end_search(t);
    *t = (struct target){.port = port, .is_name = !resolver_is_ip(host), .dialler = t->dialler};
    snprintf(t->host, sizeof t->host, "%s", host);
    if (!t->is_name) snprintf(t->ip, sizeof t->ip, "%s", host);
}

/* An existing connection is dropped only for an address from a fresh DNS answer. */
static bool take_result(struct target *t, bool is_connected, const struct dialler_result *found) {
    target_end_search(t);
    t->pause_us = min_i64(max_i64(2 * t->pause_us, PAUSE_US_MIN), PAUSE_US_MAX);
    t->due_us = os_mono_us() + t->pause_us;
    t->is_stale = found->is_stale || found->why;
    if ((is_connected && t->is_stale) || strcmp(t->ip, found->ip) == 0) return false;
    memcpy(t->ip, found->ip, sizeof t->ip);
    return true;
}

bool target_step(struct target *t, bool is_connected, int64_t *sleep_us) {
    struct dialler_result found;
    if (t->was_connected && !is_connected) target_end_search(t); /* the running search would wait for a slow lookup */
    t->was_connected = is_connected;
    if (!t->is_name || (is_connected && !t->is_stale && !t->dialler)) {
        t->pause_us = 0;
        return false;
    }
    if (!t->dialler && os_mono_us() >= t->due_us)
        t->dialler = dialler_open(&(struct dialler_config){
            .host = t->host, .port = t->port, .timeout_us = TIMEOUT_US, .awaits_lookup = is_connected, .only_chooses = true});
    int64_t step_us = t->dialler ? dialler_step(t->dialler, &found) : 0;
    bool has_changed = t->dialler && !step_us && take_result(t, is_connected, &found);
    *sleep_us = min_i64(*sleep_us, t->dialler ? step_us : t->due_us - os_mono_us());
    return has_changed;
}
