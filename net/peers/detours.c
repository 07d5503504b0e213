#include "net/peers/detours.h"

#include <stdio.h>
#include <string.h>

static struct detour *find(struct detours *d, const char *url) {
    for (uint32_t i = 0; i < d->count; i++)
        if (strcmp(d->at[i].url, url) == 0) return &d->at[i];
    return NULL;
}

static struct detour *make_room(struct detours *d) {
    struct detour *oldest = d->at;
    if (d->count < PEER_LINKS) return &d->at[d->count++];
    for (uint32_t i = 0; i < d->count; i++)
        if (d->at[i].last_ms < oldest->last_ms) oldest = &d->at[i];
    return oldest;
}

int64_t detours_missed(struct detours *d, const char *url, int64_t now_ms, int64_t pause_ms) {
    struct detour *one = find(d, url);
    if (!one) {
        one = make_room(d);
        *one = (struct detour){.since_ms = now_ms, .last_ms = now_ms};
        snprintf(one->url, sizeof one->url, "%s", url);
    }
    if (now_ms - one->last_ms >= pause_ms) one->since_ms = now_ms;
    one->last_ms = now_ms;
    return now_ms - one->since_ms;
}

void detours_reached(struct detours *d, const char *url) {
    struct detour *one = find(d, url);
    if (one) *one = d->at[--d->count];
}

void detours_take(struct detours *d, const char *url) {
    struct detour *one = find(d, url);
    if (one) one->taken = true;
}

bool detours_is_taken(struct detours *d, const char *url) {
    const struct detour *one = find(d, url);
    return one && one->taken;
}
