/* The reason for an abort travels on a second connection, because the node does not read a member's
 * connection while the member waits for a slow receiver. */
#include <poll.h>
#include <sys/socket.h>

#include "clients/c/groups/group_posix.h"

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

void group_send_abort(const struct weft_group *g, const char *reason)
{
    struct request request = {.command = REQUEST_ABORT_GROUP,
            .name = bytes_text(g->name),
            .reason = bytes_text(reason)};
    uint64_t deadline_ms = stream_deadline_ms(ABORT_MS);
    struct client_answer answer;
    struct client client;

    while (!bytes_is_utf8(request.reason)) {
        request.reason.size--;
    }
    if (is_connected(g->stream.client.fd) && stream_connect(&client, g->path, NULL) == 0) {
        (void)stream_ask(&client, &request, deadline_ms, &answer);
        client_close(&client);
    }
}
