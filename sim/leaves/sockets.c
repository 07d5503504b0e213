/* Byte streams as TCP has them: in order, with a delay, a rate and a window. Bytes arrive in segments that are cut at any place. */
#include "sim/leaves/edge.h"

#define QUEUE_US 5000 /* a link with a longer queue is not healthy */

struct segment_of_stream {
    int64_t arrives_us;
    size_t len;
};

static enum direction reverse(enum direction d) { return d == TO_LEAF ? TO_MEMBER : TO_LEAF; }

void sim_socket_open(struct sim_leaf *l, uint64_t number, uint32_t member) {
    struct edge *e = l->edge;
    struct memory *caller = memory_switch(NULL);
    struct sim_socket *s = mem_alloc(sizeof *s);
    memory_switch(caller);
    *s = (struct sim_socket){l->sockets, l, member, number, .window_bytes = (size_t)4096 << edge_draw(e, 7)};
    s->streams[TO_MEMBER].sent_us = edge_now(e) + 2 * e->swarm->leaf_us; /* the handshake */
    l->sockets = s;
    edge_say(e, "%s dials n%u", l->site.name, member);
    if (!server_up(e->trial, member)) sim_socket_close(s, TO_LEAF);
}

void sim_socket_wake(struct sim_socket *s, enum direction d) {
    struct trial *t = s->leaf->edge->trial;
    struct waker member = world_waker(t->world, s->member, 0);
    if (d == TO_LEAF)
        world_set_timer(t->world, &s->leaf->link_timer, 0);
    else if (server_up(t, s->member))
        waker_ring(&member);
}

static void look_for_secrets(struct sim_socket *s, struct bytes bytes) {
    for (size_t i = 0; i < bytes.len; i++) {
        s->secret_bytes = bytes.data[i] == (uint8_t)SECRET[s->secret_bytes] ? s->secret_bytes + 1 : bytes.data[i] == (uint8_t)SECRET[0];
        if (SECRET[s->secret_bytes]) continue;
        trial_fail(s->leaf->edge->trial, "n%u sends %s a name or value that its user may not read", s->member, s->leaf->site.name);
        s->secret_bytes = 0;
    }
}

size_t sim_socket_write(struct sim_socket *s, enum direction d, struct bytes bytes) {
    struct edge *e = s->leaf->edge;
    struct byte_stream *stream = &s->streams[d];
    size_t len = min_u64(bytes.len, s->window_bytes - stream->bytes.len);
    struct memory *caller = memory_switch(NULL);
    buf_put(&stream->bytes, bytes.data, len);
    for (size_t left = len, part; left; left -= part) {
        part = edge_draw(e, 3) ? min_u64(left, 1400) : 1 + edge_draw(e, (int64_t)min_u64(left, 1400));
        stream->sent_us = max_i64(stream->sent_us, edge_now(e)) + 1 + (int64_t)part * 8000 / e->swarm->leaf_kbit;
        struct segment_of_stream segment = {stream->sent_us + e->swarm->leaf_us + s->leaf->paths[s->member].detour_us, part};
        buf_put(&stream->segments, &segment, sizeof segment);
    }
    memory_switch(caller);
    e->counts.full += len < bytes.len;
    if (len < bytes.len || stream->sent_us > edge_now(e) + QUEUE_US) sim_leaf_trouble(s->leaf, stream->sent_us + e->swarm->leaf_us);
    if (d == TO_LEAF) look_for_secrets(s, bytes_of(bytes.data, len));
    if (len && len == stream->bytes.len) sim_socket_wake(s, d);
    return len;
}

static const struct segment_of_stream *first_segment(const struct byte_stream *stream) {
    return stream->segments.len ? (const void *)stream->segments.data : NULL;
}

int64_t sim_socket_due_us(const struct sim_socket *s, enum direction d) {
    const struct byte_stream *stream = &s->streams[d];
    if (s->streams[reverse(d)].closed_us || s->is_dropped) return INT64_MAX;
    if (s->is_reset && d == TO_LEAF) return 0; /* the member may still get what is on its way */
    int64_t end_us = stream->closed_us ? stream->closed_us + s->leaf->edge->swarm->leaf_us : INT64_MAX;
    return max_i64(first_segment(stream) ? first_segment(stream)->arrives_us : end_us, s->leaf->paths[s->member].stalled_until_us[d]);
}

bool sim_socket_read(struct sim_socket *s, enum direction d, struct buf *out) {
    struct byte_stream *stream = &s->streams[d];
    const struct segment_of_stream *segment = first_segment(stream);
    if (!segment || (s->is_reset && d == TO_LEAF)) return false;
    if (stream->bytes.len == s->window_bytes) sim_socket_wake(s, reverse(d));
    buf_put(out, stream->bytes.data, segment->len);
    buf_drop_front(&stream->bytes, segment->len);
    buf_drop_front(&stream->segments, sizeof *segment);
    return true;
}

void sim_socket_close(struct sim_socket *s, enum direction d) {
    struct edge *e = s->leaf->edge;
    if (s->streams[d].closed_us) return;
    edge_say(e, "%s and n%u: the %s closes", s->leaf->site.name, s->member, d == TO_LEAF ? "member" : "leaf");
    s->streams[d].closed_us = edge_now(e);
    sim_leaf_trouble(s->leaf, edge_now(e));
    sim_socket_wake(s, d);
}

void sim_sockets_sweep(struct sim_leaf *l) {
    for (struct sim_socket **at = &l->sockets, *s; (s = *at);) {
        if (!s->streams[TO_LEAF].closed_us || !s->streams[TO_MEMBER].closed_us) {
            at = &s->next;
            continue;
        }
        *at = s->next;
        for (unsigned d = 0; d < DIRECTIONS; d++) {
            buf_fini(&s->streams[d].bytes);
            buf_fini(&s->streams[d].segments);
        }
        mem_free(s);
    }
}
