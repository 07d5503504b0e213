#define _GNU_SOURCE /* pipe2 */
#include "core/daemon_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static int waits = -1; /* a pipe to the process that called daemon_start */

static enum status failed(struct buf *error, const char *what, const char *path) {
    buf_printf(error, "cannot %s%s: %s", what, path, strerror(errno));
    return STATUS_ERR_IO;
}

/* Returns the exit code of the process that stays in the foreground. */
static int wait_until_ready(int from) {
    char ready;
    ssize_t got;
    while ((got = read(from, &ready, 1)) < 0 && errno == EINTR) {}
    return got == 1 ? 0 : 1;
}

enum status daemon_start(struct buf *error) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) < 0) return failed(error, "run in the background", "");
    fflush(NULL);
    pid_t child = fork();
    if (child > 0) {
        close(ends[1]);
        _exit(wait_until_ready(ends[0]));
    }
    close(ends[0]);
    if (child < 0) {
        close(ends[1]);
        return failed(error, "run in the background", "");
    }
    setsid();
    waits = ends[1];
    return STATUS_OK;
}

void daemon_ready(void) {
    if (waits < 0) return;
    int nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);
    for (int fd = 0; fd < 3 && nowhere >= 0; fd++) dup2(nowhere, fd);
    if (nowhere > 2) close(nowhere);
    (void)!write(waits, "+", 1); /* fails if the other process was ended meanwhile, which does no harm */
    close(waits);
    waits = -1;
}

bool daemon_is_supervised(void) {
    const char *path = getenv("NOTIFY_SOCKET");
    return path && *path;
}

/* The path of the socket is in the environment. One that begins with '@' is in the abstract namespace, where a zero byte stands for it. */
enum status daemon_notify(struct bytes message, struct buf *error) {
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    const char *path = getenv("NOTIFY_SOCKET");
    size_t len = path ? strlen(path) : 0;
    if (!len || len >= sizeof at.sun_path) {
        buf_put_str(error, "cannot tell systemd that the server is ready: NOTIFY_SOCKET has no path of a socket");
        return STATUS_ERR_INVALID;
    }
    memcpy(at.sun_path, path, len);
    if (*path == '@') at.sun_path[0] = 0;
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    bool sent = fd >= 0 && sendto(fd, message.data, message.len, MSG_NOSIGNAL, (struct sockaddr *)&at, size) >= 0;
    enum status status = sent ? STATUS_OK : failed(error, "tell systemd that the server is ready, at ", path);
    if (fd >= 0) close(fd);
    return status;
}

enum status daemon_write_pid(const char *path, struct buf *error) {
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    bool written = fd >= 0 && dprintf(fd, "%d\n", (int)getpid()) > 0;
    enum status status = written ? STATUS_OK : failed(error, "write pidfile ", path);
    if (fd >= 0) close(fd);
    return status;
}
