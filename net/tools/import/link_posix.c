#include "net/tools/import/link_posix.h"

#include <stdio.h>

#include "core/clock_posix.h"
#include "net/reply/reply.h"

#define LINE_BYTES_MAX 1024U
#define KEPT_BYTES_MAX (2U << 20)
#define TEXT_BYTES_MAX (INT64_C(1) << 32)

bool link_fail(struct link *l, const char *why, struct bytes detail) {
    snprintf(l->dial.error, sizeof l->dial.error, "%s%.*s", why, (int)detail.len, (const char *)detail.data);
    return false;
}

static bool fail_protocol(struct link *l) { return link_fail(l, "the source does not speak the protocol of Redis", bytes_str("")); }

void link_put(struct link *l, const char *words, const struct bytes *last) {
    size_t count = last != NULL;
    for (struct bytes rest = bytes_str(words); bytes_take_word(&rest).len;) count++;
    resp_array(&l->out, count);
    for (struct bytes rest = bytes_str(words), word; (word = bytes_take_word(&rest)).len;) resp_bulk(&l->out, word);
    if (last) resp_bulk(&l->out, *last);
}

bool link_flush(struct link *l) {
    l->spoke_us = os_mono_us();
    l->owner->waits(l->owner->arg, true);
    bool is_sent = dial_send(&l->dial, buf_bytes(&l->out));
    l->owner->waits(l->owner->arg, false);
    buf_empty(&l->out, KEPT_BYTES_MAX);
    return is_sent;
}

struct bytes link_unread(const struct link *l) {
    return l->in.len ? bytes_of(l->in.data + l->taken, l->in.len - l->taken) : bytes_str("");
}

ssize_t link_receive(struct link *l, int wait_ms) {
    if (l->taken) buf_drop_front(&l->in, l->taken);
    if (!l->in.len) buf_empty(&l->in, KEPT_BYTES_MAX);
    l->taken = 0;
    l->owner->waits(l->owner->arg, true);
    ssize_t got = dial_receive(&l->dial, &l->in, wait_ms);
    int64_t now_us = os_mono_us();
    l->owner->waits(l->owner->arg, false);
    if (got > 0) l->heard_us = now_us;
    if (!l->owner->goes_on(l->owner->arg)) return link_fail(l, "", bytes_str("")), -1;
    if (got || (now_us - l->heard_us) / 1000000 < l->silence_s) return got;
    snprintf(l->dial.error, sizeof l->dial.error, "the source has been silent for %d s", l->silence_s);
    return -1;
}

bool link_read_line(struct link *l, struct bytes *line) {
    if (l->out.len) {
        if (!link_flush(l)) return false;
        l->heard_us = os_mono_us();
    }
    for (;;) {
        struct bytes rest = link_unread(l);
        const uint8_t *end = memchr(rest.data, '\n', rest.len);
        size_t len = end ? (size_t)(end - rest.data) : rest.len;
        if (len > LINE_BYTES_MAX) return fail_protocol(l);
        if (!end && link_receive(l, DIAL_LOOK_MS) < 0) return false;
        if (!end) continue;
        l->taken += len + 1;
        *line = bytes_of(rest.data, len - (len && end[-1] == '\r'));
        if (line->len) return true;
    }
}

bool link_read(struct link *l, struct link_reply *reply) {
    struct bytes line;
    int64_t len;
    if (!link_read_line(l, &line)) return false;
    *reply = (struct link_reply){(char)*line.data, bytes_of(line.data + 1, line.len - 1)};
    if (reply->type != '$') return true;
    if (!bytes_to_i64(reply->text, &len) || len > TEXT_BYTES_MAX) return fail_protocol(l);
    reply->text.len = 0;
    if (len < 0) return true;
    while (link_unread(l).len < (size_t)len + 2)
        if (link_receive(l, DIAL_LOOK_MS) < 0) return false;
    reply->text = bytes_of(link_unread(l).data, (size_t)len);
    l->taken += (size_t)len + 2;
    return true;
}

bool link_ask(struct link *l, const char *words, struct link_reply *reply) {
    link_put(l, words, NULL);
    return link_read(l, reply);
}

/* The error does not quote the reply, since a server without AUTH would echo the password. */
static bool log_in(struct link *l, const struct source_url *url) {
    struct bytes line;
    resp_array(&l->out, url->user.len ? 3 : 2);
    resp_bulk(&l->out, bytes_str("AUTH"));
    if (url->user.len) resp_bulk(&l->out, buf_bytes(&url->user));
    resp_bulk(&l->out, buf_bytes(&url->password));
    return link_read_line(l, &line) &&
           (*line.data == '+' || link_fail(l, "the source refuses the user or password: ", bytes_take_word(&line)));
}

bool link_open(struct link *l, const struct source_url *url) {
    link_close(l);
    l->is_open = true;
    l->owner->waits(l->owner->arg, true);
    bool good = dial_open(&l->dial, url, l->owner->config, l->owner->stops);
    l->owner->waits(l->owner->arg, false);
    return good && (!url->has_password || log_in(l, url));
}

void link_close(struct link *l) {
    if (l->is_open) dial_close(&l->dial);
    l->is_open = false;
    l->taken = 0;
    buf_fini(&l->in);
    buf_fini(&l->out);
}
