#include "net/users/denials.h"

#include "core/locks.h"
#include "core/mem.h"

#define TEXT_BYTES_MAX 1024U
#define COMPARED 10   /* recent denials searched for a duplicate, as in Redis */
#define SAME_MS 60000 /* maximum age of a duplicate, as in Redis */

struct kept_denial {
    struct denial denial;
    struct kept_denial *older, *newer;
    uint8_t texts[];
};

static struct bytes cut(struct bytes text) { return bytes_of(text.data, text.len < TEXT_BYTES_MAX ? text.len : TEXT_BYTES_MAX); }

static struct kept_denial *copy(const struct denial *denial) {
    struct kept_denial *k = mem_zero(1, sizeof *k + cut(denial->object).len + cut(denial->user).len + cut(denial->client).len);
    struct bytes *texts[] = {&k->denial.object, &k->denial.user, &k->denial.client};
    uint8_t *at = k->texts;
    k->denial = *denial;
    k->denial.count = 1;
    for (size_t i = 0; i < 3; i++) {
        struct bytes text = cut(*texts[i]);
        if (text.len) memcpy(at, text.data, text.len);
        *texts[i] = bytes_of(at, text.len);
        at += text.len;
    }
    return k;
}

static void drop(struct denials *d, struct kept_denial *k) {
    *(k == d->newest ? &d->newest : &k->newer->older) = k->older;
    *(k == d->oldest ? &d->oldest : &k->older->newer) = k->newer;
    d->count--;
    mem_free(k);
}

static bool is_same(const struct denial *a, const struct denial *b) {
    return a->reason == b->reason && strcmp(a->context, b->context) == 0 && b->at_ms - a->at_ms <= SAME_MS &&
           bytes_equal(a->object, b->object) && bytes_equal(a->user, b->user);
}

void denials_add(struct denials *d, const struct denial *denial, size_t most) {
    struct kept_denial *fresh = copy(denial);
    pthread_mutex_lock(&d->lock);
    struct kept_denial *k = d->newest;
    for (int i = 1; k && !is_same(&k->denial, &fresh->denial); i++) k = i < COMPARED ? k->older : NULL;
    fresh->denial.id = k ? k->denial.id : d->next_id++;
    fresh->denial.first_ms = k ? k->denial.first_ms : denial->at_ms;
    if (k) {
        fresh->denial.count += k->denial.count;
        drop(d, k);
    }
    fresh->older = d->newest;
    *(d->newest ? &d->newest->newer : &d->oldest) = fresh;
    d->newest = fresh;
    for (d->count++; d->count > most && d->oldest;) drop(d, d->oldest);
    pthread_mutex_unlock(&d->lock);
}

void denials_reset(struct denials *d) {
    pthread_mutex_lock(&d->lock);
    while (d->oldest) drop(d, d->oldest);
    pthread_mutex_unlock(&d->lock);
}

size_t denials_each(struct denials *d, size_t most, void (*visit)(void *arg, const struct denial *denial), void *arg) {
    size_t count = 0;
    pthread_mutex_lock(&d->lock);
    for (const struct kept_denial *k = d->newest; k && count < most; k = k->older, count++) visit(arg, &k->denial);
    pthread_mutex_unlock(&d->lock);
    return count;
}

void denials_init(struct denials *d) {
    *d = (struct denials){0};
    lock_init(&d->lock, LOCK_DENIALS);
}

void denials_fini(struct denials *d) {
    denials_reset(d);
    pthread_mutex_destroy(&d->lock);
}
