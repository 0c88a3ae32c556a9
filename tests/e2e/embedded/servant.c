/* usage: servant threads|loop
 *
 * A peer of the stage "orders" that waits in a thread or in an event loop. It obeys these records,
 * and returns any other to its sender:
 *
 *   compute   Stays away from Weft until a line arrives on standard input.
 *   fill      Sends until it is held back, prints the number of records, and then computes.
 *   flood     Sends until its receiver is lost, and prints the number of the error.
 *   exit      Sends ten records, and exits with an open handle.
 *   commit    Sends a record to the stage "rows", and exits with an open source.
 *   die       Exits in the middle of the node's next write, as a signal handler might.
 *   fork      Prints the status of a child that calls exit(). */
#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "clients/c/weft.h"

static _Thread_local bool must_die;

/* This function replaces that of libc for the libraries too. */
__attribute__((visibility("default"))) ssize_t sendmsg(
        int fd, const struct msghdr *message, int flags)
{
    if (must_die) {
        must_die = false;
        exit(7);
    }
    return syscall(SYS_sendmsg, fd, message, flags);
}

static void fork_and_wait(void)
{
    int status;

    if (fork() == 0) {
        exit(0);
    }
    assert(wait(&status) > 0);
    (void)printf("%d\n", status);
}

static bool is_order(const struct weft_message *message, const char *order)
{
    return message->record.size == strlen(order) &&
           memcmp(message->record.data, order, strlen(order)) == 0;
}

static void flood(struct weft_peers *peers, uint64_t node)
{
    static const char record[1 << 20];
    sigset_t mask;

    while (weft_peers_send_to(peers, node, record, sizeof(record)) == WEFT_OK) {
    }
    (void)printf("%d\n", errno);
    assert(sigprocmask(SIG_BLOCK, NULL, &mask) == 0 && !sigismember(&mask, SIGPIPE));
}

static void fill(struct weft_peers *peers, uint64_t node)
{
    static const char record[10000];
    int count = 0;

    weft_peers_set_timeout(peers, 500);
    while (weft_peers_send_to(peers, node, record, sizeof(record)) == WEFT_OK) {
        count++;
    }
    weft_peers_set_timeout(peers, -1);
    (void)printf("%d\n", count);
    assert(getchar() == '\n');
}

static void obey(struct weft_peers *peers, const struct weft_message *m)
{
    assert(weft_peers_send_to(peers, m->from, m->record.data, m->record.size) == WEFT_OK);
    if (is_order(m, "compute")) {
        assert(getchar() == '\n');
    } else if (is_order(m, "fill")) {
        fill(peers, m->from);
    } else if (is_order(m, "flood")) {
        flood(peers, m->from);
    } else if (is_order(m, "fork")) {
        fork_and_wait();
    } else if (is_order(m, "die")) {
        must_die = true;
        flood(peers, m->from);
    } else if (is_order(m, "commit")) {
        assert(weft_peers_flush(peers) == WEFT_OK);
        assert(weft_source_send(weft_source_open(NULL, "rows", 1), "row", 3) == WEFT_OK);
        exit(0);
    } else if (is_order(m, "exit")) {
        for (int i = 0; i < 10; i++) {
            assert(weft_peers_send_to(peers, m->from, "last", 4) == WEFT_OK);
        }
        exit(0);
    }
}

static void wake(void *context)
{
    *(bool *)context = true;
}

int main(int count, char **arguments)
{
    struct weft_peers *peers = weft_peers_open(NULL, "orders");
    bool is_woken = false;
    struct weft_peers *task = weft_peers_open_task(peers, wake, &is_woken);
    bool has_loop = count == 2 && strcmp(arguments[1], "loop") == 0;
    struct pollfd event = {has_loop ? weft_peers_serve(peers).fd : -1, POLLIN, 0};
    struct weft_message message;
    int rc;

    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    while ((rc = weft_peers_recv(has_loop ? task : peers, &message)) != WEFT_ERROR) {
        if (rc == WEFT_OK && message.kind == WEFT_MESSAGE_RECORD) {
            obey(peers, &message);
        }
        is_woken = rc == WEFT_OK;
        while (!is_woken) {
            (void)poll(&event, 1, -1);
            (void)weft_peers_serve(peers);
        }
    }
    weft_peers_close(task);
    weft_peers_close(peers);
    return 0;
}
