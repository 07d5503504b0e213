#include "net/leaf/driver_posix.h"

#include <errno.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "core/log.h"
#include "core/minmax.h"
#include "core/text.h"
#include "net/leaf/socket_openssl.h"
#include "net/options/options.h"

#define READ_BYTES (64U << 10)
#define SOCKETS 2U

struct leaf_driver {
    struct host *host;
    struct numbered {
        struct leaf_socket *socket;
        uint64_t number; /* 0: the entry is free */
    } sockets[SOCKETS];
    int wake_fd;
    struct buf password;
    bool has_warned;
    char name[LEAF_NAME_MAX + 1];
    uint8_t input[READ_BYTES];
};

static bool take_password(struct bytes text, struct buf *out, struct buf *error) {
    text_skip_bom(&text);
    struct bytes line = text.len ? text_take_line(&text) : text;
    if (!line.len || text_trim(text).len) return BUF_FAIL(error, "the file must have one line, with the password");
    buf_set(out, line);
    return true;
}

/* On failure the last password stays, since the file may be in the middle of its renewal. */
bool leaf_driver_read_password(const struct config *config, struct buf *password, struct buf *error) {
    char *path = config_c_string(config, OPTION_UPSTREAM_PASSWORD_FILE);
    struct buf text = {0}, why = {0};
    bool good = !*path || (config_read_file(config, path, &text, &why) && take_password(buf_bytes(&text), password, &why));
    if (!good) buf_printf(error, "upstream-password-file: %.*s", (int)why.len, (const char *)why.data);
    buf_fini(&text);
    buf_fini(&why);
    mem_free(path);
    return good;
}

static void put_password(void *driver, struct buf *out) {
    struct leaf_driver *d = driver;
    struct buf error = {0};
    if (!leaf_driver_read_password(d->host->config, &d->password, &error) && !d->has_warned)
        log_line(LOG_WARNING, "%.*s; the last password stays in use", (int)error.len, (const char *)error.data);
    d->has_warned = error.len;
    buf_put_bytes(out, buf_bytes(&d->password));
    buf_fini(&error);
}

static struct numbered *find(struct leaf_driver *d, uint64_t number) { return &d->sockets[d->sockets[0].number != number]; }

static void dial(void *driver, uint64_t number, const char *address) {
    struct leaf_driver *d = driver;
    *find(d, 0) = (struct numbered){leaf_socket_open(address, d->host->config), number};
}

static size_t write_socket(void *driver, uint64_t number, struct bytes bytes) {
    return leaf_socket_write(find(driver, number)->socket, bytes);
}

static void close_socket(void *driver, uint64_t number) {
    struct numbered *s = find(driver, number);
    leaf_socket_close(s->socket);
    *s = (struct numbered){0};
}

static void ring(void *driver) { eventfd_write(((struct leaf_driver *)driver)->wake_fd, 1); }

struct leaf_driver *leaf_driver_open(struct host *h, struct buf *error) {
    struct leaf_driver *d = mem_zero(1, sizeof *d);
    char machine[66] = "";
    d->host = h;
    d->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (d->wake_fd < 0) buf_printf(error, "cannot make an eventfd: %s", strerror(errno));
    if (d->wake_fd < 0 || !leaf_driver_read_password(d->host->config, &d->password, error)) {
        leaf_driver_close(d);
        return NULL;
    }
    gethostname(machine, sizeof machine - 1);
    snprintf(d->name, sizeof d->name, "%s:%u", link_is_name(bytes_str(machine)) ? machine : "leaf", atomic_load(&h->port));
    upstream_drive(h->upstream, &(struct upstream_driver){dial, write_socket, close_socket, put_password, d, {ring, d}, d->name});
    return d;
}

void leaf_driver_close(struct leaf_driver *d) {
    if (d->wake_fd >= 0) close(d->wake_fd);
    buf_fini(&d->password);
    mem_free(d);
}

static void read_socket(struct leaf_driver *d, const struct numbered *s) {
    size_t len = leaf_socket_read(s->socket, d->input, sizeof d->input);
    upstream_received(d->host->upstream, s->number, bytes_of(d->input, len));
    if (!leaf_socket_error(s->socket)) return;
    upstream_closed(d->host->upstream, s->number, leaf_socket_error(s->socket));
    close_socket(d, s->number);
}

bool leaf_driver_run(struct leaf_driver *d, int extra_fd) {
    int64_t due_us = upstream_step(d->host->upstream), wait_us = max_i64(due_us - node_now(d->host->node).mono_us, 0);
    struct pollfd fds[] = {{d->wake_fd, POLLIN, 0}, {extra_fd, POLLIN, 0}, {.fd = -1}, {.fd = -1}};
    for (size_t i = 0; i < SOCKETS; i++)
        if (d->sockets[i].number) fds[2 + i] = leaf_socket_awaits(d->sockets[i].socket, &wait_us);
    poll(fds, 2 + SOCKETS, (int)((wait_us + MS - 1) / MS));
    if (fds[0].revents) eventfd_read(d->wake_fd, &(eventfd_t){0});
    for (size_t i = 0; i < SOCKETS; i++)
        if (d->sockets[i].number) read_socket(d, &d->sockets[i]);
    return !fds[1].revents;
}
