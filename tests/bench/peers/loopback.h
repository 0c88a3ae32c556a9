/* TCP connections on 127.0.0.1. These functions end the program if they fail. */
#pragma once

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static inline struct sockaddr_in loopback_address(unsigned port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
            .sin_port = htons((uint16_t)port),
            .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

static inline int loopback_socket(void)
{
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    return fd;
}

static inline int loopback_listen(unsigned port)
{
    struct sockaddr_in address = loopback_address(port);
    int fd = loopback_socket();

    if (bind(fd, (struct sockaddr *)&address, sizeof(address)) != 0 || listen(fd, 16) != 0) {
        perror("cannot listen");
        exit(1);
    }
    return fd;
}

/* Waits ten seconds for a program that is starting. */
static inline int loopback_connect(unsigned port)
{
    struct sockaddr_in address = loopback_address(port);

    for (int attempt = 0; attempt < 2000; attempt++) {
        int fd = loopback_socket();

        if (connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0) {
            return fd;
        }
        (void)close(fd);
        (void)poll(NULL, 0, 5);
    }
    perror("cannot connect");
    exit(1);
}
