#include "net/routing/serving/node_request.h"

#include "core/locks.h"
#include "net/clients/scripts.h"

static void read_head(struct unpacker *u, struct node_head *h) {
    *h = (struct node_head){.packed = u->rest};
    h->database = (unsigned)unpack_at_most(u, DATABASES_MAX - 1);
    h->flags = (unsigned)unpack_at_most(u, (IMPORT_FINAL + 1) * FORWARDED_IMPORT - 1);
    if (!(h->flags & FORWARDED_REPORTS)) unpack_fail(u);
    h->slower_us = (int64_t)(unpack_number(u) - 1);
    h->address = unpack_text(u);
    h->noloop = unpack_number(u);
    if (h->flags & FORWARDED_RENAMES) h->renames = unpack_text(u);
    h->request_tag = unpack_number(u);
    h->watches = unpack_number(u);
    h->user = unpack_text(u);
    h->rules = unpack_text(u);
    h->packed.len -= u->rest.len;
}

static bool begins_with(struct bytes text, struct bytes front) {
    return text.len >= front.len && memcmp(text.data, front.data, front.len) == 0;
}

struct forwarded_scripts {
    atomic_size_t refs;
    pthread_mutex_t lock;
    struct table scripts;
    struct mem_account account;
};

static bool has_hash(void *script, const void *hash) { return ((struct script *)script)->hash == *(const uint64_t *)hash; }

void forwarded_scripts_add(struct forwarded_scripts **all, struct bytes text) {
    struct script *script = script_new(text);
    if (!*all) {
        *all = forwarded_scripts_keep(mem_zero(1, sizeof **all));
        lock_init(&(*all)->lock, LOCK_FORWARDED_SCRIPTS);
    }
    pthread_mutex_lock(&(*all)->lock);
    table_insert(&(*all)->scripts, script->hash, script, &(*all)->account);
    pthread_mutex_unlock(&(*all)->lock);
}

/* Returns a reference, or NULL. */
static struct script *forwarded_scripts_find(struct forwarded_scripts *all, uint64_t hash) {
    if (!all || !hash) return NULL;
    pthread_mutex_lock(&all->lock);
    struct script *script = script_keep(table_find(&all->scripts, hash, has_hash, &hash));
    pthread_mutex_unlock(&all->lock);
    return script;
}

struct forwarded_scripts *forwarded_scripts_keep(struct forwarded_scripts *all) {
    if (all) atomic_fetch_add(&all->refs, 1);
    return all;
}

void forwarded_scripts_drop(struct forwarded_scripts **all) {
    struct forwarded_scripts *old = *all;
    size_t at = 0;
    *all = NULL;
    if (!old || atomic_fetch_sub(&old->refs, 1) > 1) return;
    for (struct script *script; (script = table_next(&old->scripts, &at));) script_drop(script);
    table_fini(&old->scripts, &old->account);
    pthread_mutex_destroy(&old->lock);
    mem_free(old);
}

bool node_requests_add(struct node_requests *all, const struct session_items *from, bool is_logged, struct bytes request) {
    struct node_request *r = &all->at[all->count];
    struct unpacker u = {request, false};
    uint64_t session = unpack_number(&u);
    *r = (struct node_request){.number = unpack_number(&u), .is_logged = is_logged, .is_late = from->is_late};
    r->has_same_head = all->count && begins_with(u.rest, r[-1].head->packed);
    r->head = r->has_same_head ? r[-1].head : &all->heads[all->count];
    if (!r->has_same_head) read_head(&(struct unpacker){u.rest, false}, &all->heads[all->count]);
    all->count++;
    if (u.rest.len <= r->head->packed.len) return false; /* a malformed head takes all */
    u.rest = bytes_of(u.rest.data + r->head->packed.len, u.rest.len - r->head->packed.len);
    uint64_t libraries = unpack_number(&u);
    if (libraries) r->attached.libraries = forwarded_scripts_find(from->scripts, libraries);
    for (size_t left = unpack_count(&u); left; left--) attached_add(&r->attached, forwarded_scripts_find(from->scripts, unpack_number(&u)));
    r->commands = u.rest;
    return !u.bad && session == from->session;
}

void node_requests_prefetch(struct node_requests *all, struct session *s) {
    unsigned database = all->at->head->database;
    atomic_store_explicit(&s->database, database, memory_order_relaxed);
    pipeline_init(&all->pipeline);
    all->pipeline.writes = all->at->is_logged;
    for (struct node_request *r = all->at; r < all->at + all->count && r->head->database == database; r++) {
        struct unpacker u = {r->commands, false};
        unpack_number(&u);
        if (unpack_number(&u) < 2) continue;
        unpack_text(&u);
        pipeline_add(r->pipeline = &all->pipeline, s, unpack_text(&u));
    }
    pipeline_fetch(&all->pipeline, s->host->node);
}

static struct bytes copy_to(uint8_t **at, struct bytes text) {
    if (text.len) memcpy(*at, text.data, text.len);
    *at += text.len;
    return bytes_of(*at - text.len, text.len);
}

struct node_request *node_request_copy(const struct node_request *r) {
    size_t bytes = sizeof *r + sizeof *r->head + r->head->packed.len + r->commands.len;
    struct node_request *copy = mem_alloc(bytes);
    struct node_head *head = (struct node_head *)(copy + 1);
    uint8_t *at = (uint8_t *)(head + 1);
    read_head(&(struct unpacker){copy_to(&at, r->head->packed), false}, head);
    *copy = *r;
    copy->bytes = bytes;
    copy->head = head;
    copy->commands = copy_to(&at, r->commands);
    copy->pipeline = NULL;
    return copy;
}

bool node_command_take(struct bytes *commands, struct node_command *out) {
    struct unpacker u = {*commands, false};
    out->has_dependencies = unpack_number(&u) == 0 && unpack_count(&u) == 0;
    if (out->has_dependencies)
        out->dependencies = unpack_text(&u);
    else
        u.rest = *commands;
    size_t unnamed = unpack_at_most(&u, command_count_all() - command_count()), argc = unpack_count(&u);
    out->many = argc > sizeof out->few / sizeof *out->few ? mem_alloc(argc * sizeof *out->many) : NULL;
    struct bytes *argv = out->many ? out->many : out->few;
    for (size_t i = 0; i < argc; i++) argv[i] = unpack_text(&u);
    *commands = u.rest;
    if (u.bad || !argc) return false;
    out->call = (struct call){.argv = argv, .argc = argc};
    out->call.command = unnamed ? command_at(command_count() + unnamed - 1) : command_find(argv, argc);
    return true;
}
