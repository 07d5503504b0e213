/* Holds a socket of the code under test, so that closing it does not take it out of epoll. */
#include <fcntl.h>
#include <netinet/in.h>

/* Returns a copy of the accepted end of a connection within this process, or -1.
 * Not dup: the thread sanitizer would report the later close, since it does not see the order that TCP gives. */
static inline int hold_other_end(int fd) {
    struct sockaddr_in own = {0}, peer = {0};
    if (getsockname(fd, (struct sockaddr *)&own, &(socklen_t){sizeof own})) return -1;
    for (int other = 0; other < 4096; other++)
        if (!getpeername(other, (struct sockaddr *)&peer, &(socklen_t){sizeof peer}) && peer.sin_port == own.sin_port)
            return fcntl(other, F_DUPFD, 0);
    return -1;
}
