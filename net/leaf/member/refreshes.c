/* A refresh is an ordinary command with GT, so the user's rights and limits hold, and any node can serve it. Each has its own session, or
 * one that waits would let later writes overtake the others. Its fetch begins afterwards, so that its INVALID does not spoil that. */
#include "net/leaf/member/refreshes.h"

#include "net/leaf/member/leaf_session.h"
#include "net/leaf/wire/copies.h"
#include "net/leaf/wire/link.h"

struct open_refresh {
    struct fifo_link link;
    struct refreshes *of;
    struct leaf *leaf;
    struct leaf_session *session;
    struct buf fetch;
};

static void drop(struct open_refresh *r) {
    leaf_charge(r->leaf, -(int64_t)r->fetch.cap);
    leaf_session_close(r->session);
    fifo_remove(&r->of->open, &r->link);
    r->of->count--;
    buf_fini(&r->fetch);
    mem_free(r);
}

/* The answer to the fetch shows the leaf whether the refresh has worked. */
static void finish(void *refresh) {
    struct open_refresh *r = refresh;
    leaf_receive(r->leaf, LEAF_COPIES, buf_bytes(&r->fetch));
    drop(r);
}

static void on_reply(void *refresh, uint64_t cookie, struct bytes reply) { (void)cookie, (void)reply, finish(refresh); }

static int64_t time_for(unsigned command, int64_t until_ms, int64_t now_ms) {
    int64_t time = command & REFRESH_RELATIVE ? until_ms - now_ms : until_ms;
    return command & REFRESH_IN_SECONDS ? (time + 999) / 1000 : time;
}

void refreshes_take(struct refreshes *all, struct leaf *leaf, struct unpacker *item) {
    static const struct leaf_session_owner owner = {.reply = on_reply, .lost = finish};
    unsigned command = (unsigned)unpack_at_most(item, REFRESH_COMMANDS - 1);
    int64_t time = time_for(command, link_number(item), node_now(leaf_host(leaf)->node).wall_ms);
    struct bytes fetch = item->rest;
    if (unpack_number(item) != COPY_FETCH || all->count >= FETCHES_OPEN_MAX) unpack_fail(item);
    unpack_number(item);
    unsigned database = (unsigned)unpack_at_most(item, DATABASES_MAX - 1);
    struct bytes key = unpack_text(item);
    for (int i = 0; i < 3; i++) unpack_number(item); /* flags digest bytes-max */
    if (item->bad) return;

    struct open_refresh *r = mem_alloc(sizeof *r);
    *r = (struct open_refresh){.of = all, .leaf = leaf, .session = leaf_session_open(leaf, &owner, r)};
    buf_put(&r->fetch, fetch.data, fetch.len - item->rest.len);
    leaf_charge(leaf, (int64_t)r->fetch.cap);
    fifo_add(&all->open, &r->link, r);
    all->count++;
    char digits[24];
    const struct bytes argv[] = {bytes_str(refresh_command_name(command)), key, bytes_of(digits, bytes_from_i64(time, digits)),
                                 bytes_str("GT")};
    leaf_session_add(r->session, &(struct leaf_request){.database = database, .argv = argv, .argc = 4});
}

void refreshes_fini(struct refreshes *all) {
    while (all->open.first) drop(all->open.first->item);
}
