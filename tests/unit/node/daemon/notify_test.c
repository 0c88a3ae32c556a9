/* A service manager is notified of the node's state, also if it is busy. */
#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/daemon/notify_posix.h"
#include "tests/cmocka.h"

/* A manager's socket, in Linux's abstract names; $NOTIFY_SOCKET names it. */
static int open_manager(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char name[64];
    int fd = socket(AF_UNIX, SOCK_DGRAM, 0);

    (void)snprintf(name, sizeof(name), "@weft-notify-%ld", (long)getpid());
    assert_int_equal(setenv("NOTIFY_SOCKET", name, 1), 0);
    memcpy(address.sun_path + 1, name + 1, strlen(name) - 1);
    assert_int_equal(bind(fd, (struct sockaddr *)&address,
                             (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(name))),
            0);
    return fd;
}

/* Fills the socket of a manager that does not read. */
static void fill(int manager)
{
    struct sockaddr_un address;
    socklen_t size = sizeof(address);
    int fd = socket(AF_UNIX, SOCK_DGRAM, 0);

    assert_int_equal(getsockname(manager, (struct sockaddr *)&address, &size), 0);
    while (sendto(fd, "WATCHDOG=1", 10, MSG_DONTWAIT, (struct sockaddr *)&address, size) > 0) {
    }
    assert_int_equal(errno, EAGAIN);
    (void)close(fd);
}

TEST(a_busy_manager_receives_the_state)
{
    int manager = open_manager();
    char text[64] = "";
    struct pollfd ended;
    int pair[2];
    pid_t node;

    fill(manager);
    assert_int_equal(pipe(pair), 0);
    (void)fflush(NULL);
    node = fork();
    if (node == 0) {
        notify("READY=1");
        _exit(0);
    }
    (void)close(pair[1]);
    ended = (struct pollfd){pair[0], POLLIN, 0};
    assert_int_equal(poll(&ended, 1, 100), 0);
    while (strcmp(text, "READY=1") != 0) {
        ssize_t size = recv(manager, text, sizeof(text) - 1, 0);

        assert_true(size > 0);
        text[size] = '\0';
    }
    assert_int_equal(waitpid(node, NULL, 0), node);
    (void)close(pair[0]);
    (void)close(manager);
}
