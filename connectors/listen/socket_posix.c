#define _GNU_SOURCE /* POLLRDHUP */
#include "connectors/listen/socket_posix.h"

#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

/* The struct tcp_info of glibc lacks the byte counters, and musl lacks the kernel's headers. */
#ifdef __GLIBC__
#include <linux/tcp.h>
#else
#include <netinet/tcp.h>
#endif

bool socket_has_hung_up(int fd)
{
    struct pollfd polled = {.fd = fd, .events = POLLRDHUP};

    return poll(&polled, 1, 0) == 1;
}

uint64_t socket_received_bytes(int fd)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof(info);

    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size);
    return info.tcpi_bytes_received;
}
