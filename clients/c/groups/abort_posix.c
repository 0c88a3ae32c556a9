#include "clients/c/groups/abort_posix.h"

#include <poll.h>
#include <sys/socket.h>

#include "clients/c/stream_posix.h"

enum {
    ABORT_MS = 1000,
    DRAIN_MS = 50,
};

/* A member that the node has already failed must not abort, because another program may have opened
 * the group since. The end of its connection can be hidden behind unread records. */
static bool is_connected(int fd)
{
    uint64_t deadline_ms = stream_deadline_ms(DRAIN_MS);
    struct pollfd input = {fd, POLLIN, 0};
    uint8_t discarded[16 << 10];
    int wait_ms = 0;

    while (poll(&input, 1, wait_ms) > 0) {
        if (recv(fd, discarded, sizeof(discarded), 0) <= 0) {
            return false;
        }
        wait_ms = client_remaining_ms(deadline_ms);
        if (wait_ms == 0) {
            break;
        }
    }
    return true;
}

void abort_send(const char *path, const char *name, int member_fd, const char *reason)
{
    struct request request = {
            .command = REQUEST_ABORT_GROUP, .name = bytes_text(name), .reason = bytes_text(reason)};
    uint64_t deadline_ms = stream_deadline_ms(ABORT_MS);
    struct client_answer answer;
    struct client client;

    while (!bytes_is_utf8(request.reason)) {
        request.reason.size--;
    }
    if (is_connected(member_fd) && stream_connect(&client, path, NULL) == 0) {
        (void)stream_ask(&client, &request, deadline_ms, &answer);
        client_close(&client);
    }
}
