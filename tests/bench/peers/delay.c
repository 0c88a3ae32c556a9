/* Relays TCP connections, and adds 1 ms in each direction. TCP's own windows do not see that delay.
 *
 *     delay LISTEN_PORT TARGET_PORT */
#define _GNU_SOURCE /* ppoll */

#include <signal.h>
#include <stdbool.h>
#include <sys/prctl.h>
#include <time.h>

#include "loopback.h"

enum {
    DELAY_NS = 1000000,
    PIECES = 32,
};

static struct piece {
    long due_ns;
    ssize_t size;
    char data[256 << 10];
} pieces[PIECES];

static long now_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000000 + t.tv_nsec;
}

static void relay(int from, int to)
{
    size_t first = 0;
    size_t count = 0;
    bool has_ended = false;

    while (!has_ended || count > 0) {
        struct piece *oldest = &pieces[first % PIECES];
        struct piece *next = &pieces[(first + count) % PIECES];
        struct pollfd input = {has_ended || count == PIECES ? -1 : from, POLLIN, 0};
        struct timespec left = {0, oldest->due_ns - now_ns()};

        if (count > 0 && left.tv_nsec <= 0) {
            has_ended |= write(to, oldest->data, (size_t)oldest->size) != oldest->size;
            first++;
            count--;
        } else if (ppoll(&input, 1, count > 0 ? &left : NULL, NULL) > 0) {
            next->size = read(from, next->data, sizeof(next->data));
            next->due_ns = now_ns() + DELAY_NS;
            has_ended = next->size <= 0;
            count += !has_ended;
        }
    }
    (void)shutdown(to, SHUT_WR);
}

static void start_relay(int from, int to)
{
    if (fork() == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        relay(from, to);
        _exit(0);
    }
}

int main(int count, char **arguments)
{
    int listener;
    int near;

    if (count != 3) {
        return 2;
    }
    (void)signal(SIGCHLD, SIG_IGN);
    listener = loopback_listen((unsigned)strtoul(arguments[1], NULL, 10));
    while ((near = accept(listener, NULL, NULL)) >= 0) {
        int far = loopback_connect((unsigned)strtoul(arguments[2], NULL, 10));

        start_relay(near, far);
        start_relay(far, near);
        (void)close(near);
        (void)close(far);
    }
    return 1;
}
