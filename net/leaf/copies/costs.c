/* Decides whether a large key is worth its copy.
 *
 * A value costs its bytes. Each read pays back those of its reply, and TRIP_BYTES for the round trip. A copy is wasted if it changes before
 * its reads have paid for it. After two wasted copies in a row, fetches decline a large value, so reads are forwarded while the member still
 * reports changes. The key is copied again once the reads between two changes would have paid, or after UNCOPIED_MS without a change. */
#include "net/clients/session.h"
#include "net/leaf/copies/state.h"
#include "net/leaf/wire/commands.h"

#define TRIP_BYTES (16U << 10) /* the unit of `cost` and `unpaid` */
#define KEYS_MAX 64U           /* keys considered per forwarded read */

void costs_note_value(struct copy *c, size_t bytes) {
    c->was_wasted = c->unpaid && c->has_paid_some;
    c->has_paid_some = false; /* a page whose clients have timed out must not count as wasted */
    c->unpaid = c->cost = bytes > COPY_LARGE_BYTES ? (uint16_t)min_u64(bytes / TRIP_BYTES, UINT16_MAX) : 0;
}

void costs_note_uncopied(struct copies *all, const struct copy_fetch *f) {
    struct copy *c = f->copy;
    if (f->declines_large) atomic_fetch_add(&all->counts.declined_fetches, 1);
    if (f->declines_large && !c->unpaid) c->until_ms = 0;
    c->unpaid = f->declines_large && c->unpaid ? c->cost : 0;
}

void costs_note_read(const struct copies *all, struct copy *c, size_t reply_bytes) {
    bool is_quiet = c->state == STATE_VALID && age_now_us(all) - c->vouched_us >= UNCOPIED_MS * MS;
    c->unpaid = is_quiet ? 0 : (uint16_t)(c->unpaid - min_u64(c->unpaid, 1 + reply_bytes / TRIP_BYTES));
    c->has_paid_some = true;
    if (!c->unpaid && c->content == CONTENT_UNCOPIED && c->was_wasted) c->until_ms = 0; /* the next read fetches it */
}

/* An argument that is not a key finds no copy, or at worst causes an early fetch. */
void copies_note_reply(struct copies *all, struct bytes request, size_t bytes) {
    if (bytes < TRIP_BYTES || !all->counts.declined_fetches) return;
    struct unpacker u = {.rest = request};
    struct names names = {0};
    struct request_head head = commands_unpack_head(&u);
    struct call call = {.node = all->node, .names = &names, .database = (uint8_t)head.database};
    struct packed_command command = {0};
    for (size_t left = KEYS_MAX; left && head.count-- && commands_unpack_command(&u, SIZE_MAX, &command);)
        for (size_t i = 1; i < command.argc && left; i++, left--) {
            struct key_ref ref;
            uint32_t shard = call_shard_of(&call, command.argv[i], &ref);
            buf_put(&all->long_replies, &(struct paying_key){ref.hash, bytes, shard}, sizeof(struct paying_key));
        }
    names_forget(&names, NULL);
    mem_free(command.argv);
}

void costs_note_keys(struct copies *all, struct buf *keys, size_t more_bytes) {
    const struct paying_key *k = (const void *)keys->data;
    for (size_t left = keys->len / sizeof *k; left; left--, k++) {
        copies_lock(all, k->shard);
        struct copy *c = copy_find(all, k->shard, k->hash);
        if (c && c->unpaid) costs_note_read(all, c, k->reply_bytes + more_bytes);
        copies_unlock(all, k->shard);
    }
    buf_fini(keys);
}
