#include "net/users/users.h"

#include <assert.h>
#include <sodium.h>

#include "core/locks.h"
#include "core/mem.h"

#define SUMMARY_BYTES 100U

struct account *account_keep(struct account *a) {
    atomic_fetch_add(&a->references, 1);
    return a;
}

void account_drop(struct account *a) {
    if (!a || atomic_fetch_sub(&a->references, 1) > 1) return;
    user_drop(a->user);
    mem_free(a);
}

static struct account *account_new(struct bytes name) {
    struct account *a = mem_zero(1, sizeof *a + name.len);
    if (name.len) memcpy(a + 1, name.data, name.len);
    a->name = bytes_of(a + 1, name.len);
    a->references = 1;
    return a;
}

struct user *users_first_default(void) {
    struct user *user = user_new(true);
    struct buf error = {0};
    if (!user_apply_text(user, bytes_str("on nopass ~* +@all"), (struct user_rules){0}, &error)) assert(false);
    return user;
}

void users_init(struct users *u) {
    *u = (struct users){0};
    lock_init(&u->lock, LOCK_USERS);
    u->fallback = users_set(u, bytes_str(USER_DEFAULT), users_first_default());
}

void users_fini(struct users *u) {
    buf_fini(&u->summary);
    account_drop(u->fallback);
    users_free_list(u->accounts, u->count);
    pthread_mutex_destroy(&u->lock);
}

/* Returns true if the name exists. *at is its index, or the insertion point. */
static bool find(const struct users *u, struct bytes name, size_t *at) {
    size_t end = u->count;
    for (*at = 0; *at < end;) {
        size_t middle = (*at + end) / 2;
        if (bytes_compare(u->accounts[middle]->name, name) < 0)
            *at = middle + 1;
        else
            end = middle;
    }
    return *at < u->count && bytes_equal(u->accounts[*at]->name, name);
}

struct account *users_find(struct users *u, struct bytes name) {
    size_t at;
    pthread_mutex_lock(&u->lock);
    struct account *a = find(u, name, &at) ? account_keep(u->accounts[at]) : NULL;
    pthread_mutex_unlock(&u->lock);
    return a;
}

struct user *users_user(struct users *u, const struct account *a) {
    pthread_mutex_lock(&u->lock);
    struct user *user = user_keep(a->user);
    pthread_mutex_unlock(&u->lock);
    return user;
}

struct account **users_list(struct users *u, size_t *count) {
    pthread_mutex_lock(&u->lock);
    struct account **list = mem_alloc(u->count * sizeof(struct account *));
    for (*count = 0; *count < u->count; ++*count) list[*count] = account_keep(u->accounts[*count]);
    pthread_mutex_unlock(&u->lock);
    return list;
}

void users_free_list(struct account **list, size_t count) {
    for (size_t i = 0; i < count; i++) account_drop(list[i]);
    mem_free(list);
}

static void summarise(struct users *u) {
    struct buf all = {0};
    uint8_t hash[crypto_generichash_BYTES_MIN];
    for (size_t i = 0; i < u->count; i++) {
        struct bytes name = u->accounts[i]->name;
        if (u->summary.len < SUMMARY_BYTES) buf_printf(&u->summary, "%s%.*s", i ? " " : "", (int)name.len, (const char *)name.data);
        buf_printf(&all, "\n%.*s", (int)name.len, (const char *)name.data);
        user_put(u->accounts[i]->user, USER_ALL_PARTS, &all);
    }
    crypto_generichash(hash, sizeof hash, all.data, all.len, NULL, 0);
    buf_put_byte(&u->summary, 0);
    buf_put(&u->summary, hash, sizeof hash);
    buf_fini(&all);
}

void users_put_summary(struct users *u, struct buf *out) {
    pthread_mutex_lock(&u->lock);
    if (!u->summary.len) summarise(u);
    buf_put_bytes(out, buf_bytes(&u->summary));
    pthread_mutex_unlock(&u->lock);
}

/* A debt that was run up under another rate must not outlast a change of the limit. */
static void refill(struct account *a, const struct user *before, const struct user *now) {
    if (before->limits[LIMIT_REQUESTS] != now->limits[LIMIT_REQUESTS]) atomic_store(&a->requests.full_ns, 0);
    if (before->limits[LIMIT_BYTES] != now->limits[LIMIT_BYTES]) atomic_store(&a->bytes.full_ns, 0);
}

struct account *users_set(struct users *u, struct bytes name, struct user *user) {
    size_t at;
    pthread_mutex_lock(&u->lock);
    if (!find(u, name, &at)) {
        u->accounts = mem_realloc(u->accounts, (u->count + 1) * sizeof(struct account *));
        memmove(&u->accounts[at + 1], &u->accounts[at], (u->count++ - at) * sizeof(struct account *));
        u->accounts[at] = account_new(name);
    }
    struct account *a = account_keep(u->accounts[at]);
    struct user *before = atomic_exchange(&a->user, user);
    if (before) refill(a, before, user);
    buf_fini(&u->summary);
    pthread_mutex_unlock(&u->lock);
    user_drop(before);
    return a;
}

void users_delete(struct users *u, struct account *a) {
    size_t at;
    pthread_mutex_lock(&u->lock);
    if (a == u->fallback || !find(u, a->name, &at) || u->accounts[at] != a) assert(false);
    memmove(&u->accounts[at], &u->accounts[at + 1], (--u->count - at) * sizeof(struct account *));
    buf_fini(&u->summary);
    atomic_store(&a->is_deleted, true);
    struct user *before = atomic_exchange(&a->user, user_new(false));
    pthread_mutex_unlock(&u->lock);
    user_drop(before);
    account_drop(a);
}

#define SECOND_NS INT64_C(1000000000)
#define DEBT_NS_MAX (3600 * SECOND_NS)

static int64_t full_after(int64_t full_ns, int64_t rate, uint64_t tokens, int64_t now_ns) {
    __int128 ahead_ns = (full_ns > now_ns ? full_ns - now_ns : 0) + (__int128)tokens * SECOND_NS / rate;
    return now_ns + (ahead_ns < DEBT_NS_MAX ? (int64_t)ahead_ns : DEBT_NS_MAX);
}

static int64_t wait_us(int64_t full_ns, int64_t now_ns) {
    return full_ns - now_ns > SECOND_NS ? (full_ns - now_ns - SECOND_NS + 999) / 1000 : 0;
}

/* Takes one token and returns 0, or returns in how many microseconds there will be one. */
static int64_t token_bucket_take(struct token_bucket *b, int64_t rate, int64_t now_us) {
    int64_t full_ns = atomic_load_explicit(&b->full_ns, memory_order_relaxed), after_ns, us;
    do {
        after_ns = full_after(full_ns, rate, 1, now_us * 1000);
        us = wait_us(after_ns, now_us * 1000);
    } while (!us && !atomic_compare_exchange_weak(&b->full_ns, &full_ns, after_ns));
    return us;
}

void token_bucket_charge(struct token_bucket *b, int64_t rate, uint64_t tokens, int64_t now_us) {
    int64_t full_ns = atomic_load_explicit(&b->full_ns, memory_order_relaxed);
    while (!atomic_compare_exchange_weak(&b->full_ns, &full_ns, full_after(full_ns, rate, tokens, now_us * 1000))) {
    }
}

static int64_t token_bucket_wait_us(const struct token_bucket *b, int64_t now_us) {
    return wait_us(atomic_load_explicit(&b->full_ns, memory_order_relaxed), now_us * 1000);
}

int64_t account_admit(struct account *a, const struct user *user, uint64_t bytes, int64_t now_us, enum user_limit *limit) {
    int64_t byte_rate = user->limits[LIMIT_BYTES], request_rate = user->limits[LIMIT_REQUESTS];
    int64_t wait_us = byte_rate ? token_bucket_wait_us(&a->bytes, now_us) : 0;
    *limit = wait_us ? LIMIT_BYTES : LIMIT_REQUESTS;
    if (!wait_us && request_rate) wait_us = token_bucket_take(&a->requests, request_rate, now_us);
    if (!wait_us && byte_rate) token_bucket_charge(&a->bytes, byte_rate, bytes, now_us);
    return wait_us;
}
