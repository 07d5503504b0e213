#include "net/slots/ordered_replies.h"

#include "net/slots/relayed_writes.h"

struct waiting_replies {
    struct waiting_replies *next;
    uint64_t seq;
    struct relayed_writes *relayed;
    struct buf items;
};

static void append(struct waiting_replies *w, struct downstream *whole, struct bytes items) {
    buf_put_bytes(&w->items, items);
    atomic_fetch_add(&whole->unsent.bytes, (int64_t)items.len);
}

void ordered_replies_draw(struct ordered_replies *all, const struct share *share, struct seqs *t) {
    uint64_t seq = atomic_fetch_add(&all->last_seq, 1) + 1;
    if (!t->drawn.len) atomic_store(&t->first, seq);
    pack_number(&t->drawn, share->out.len);
    pack_number(&t->drawn, seq);
}

void ordered_replies_add(struct ordered_replies *all, const struct share *share, struct seqs *t, struct relayed_writes **relayed) {
    struct unpacker seqs = {buf_bytes(&t->drawn), false};
    struct waiting_replies **at = &all->first;
    for (size_t from = 0, to; from < share->out.len; from = to) {
        to = unpack_more(&seqs) ? unpack_number(&seqs) : share->out.len;
        while (*at && (*at)->seq <= t->last_added) at = &(*at)->next;
        if (to > from) {
            struct waiting_replies *w = mem_alloc(sizeof *w);
            *w = (struct waiting_replies){*at, t->last_added, .relayed = *relayed};
            *relayed = NULL;
            append(*at = w, share->whole, bytes_of(share->out.data + from, to - from));
        }
        if (unpack_more(&seqs)) t->last_added = unpack_number(&seqs);
    }
    buf_fini(&t->drawn);
    atomic_store(&t->first, 0);
}

void ordered_replies_release(struct ordered_replies *all, struct downstream *whole, uint64_t before) {
    for (struct waiting_replies *w; (w = all->first) && w->seq < before; mem_free(w)) {
        all->first = w->next;
        relayed_writes_take(whole, &w->relayed);
        buf_put_bytes(&whole->out, buf_bytes(&w->items));
        atomic_fetch_sub(&whole->unsent.bytes, (int64_t)w->items.len);
        buf_fini(&w->items);
    }
    all->have_reads &= all->first != NULL;
}

void ordered_replies_note_change(struct ordered_replies *all, struct downstream *whole, struct bytes item) {
    struct waiting_replies *w = all->have_reads ? all->first : NULL;
    while (w && w->next) w = w->next;
    if (w) append(w, whole, item);
}
