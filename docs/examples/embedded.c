/* usage: embedded [SETTING...]
 *
 * Starts a node inside this program, waits for a second copy, and exchanges a greeting with it. */
#include <inttypes.h>
#include <stdio.h>

#include <weft.h>
#include <weft_embedded.h>

static int greet(struct weft_peers *peers, uint64_t self)
{
    struct weft_message message;
    uint64_t nodes[2];
    size_t count;

    if (weft_peers_list(peers, 2, nodes, 2, &count) != WEFT_OK ||
            weft_peers_send_to(peers, nodes[nodes[0] == self], "hello", 5) != WEFT_OK ||
            weft_peers_recv(peers, &message) != WEFT_OK || weft_peers_flush(peers) != WEFT_OK) {
        (void)fprintf(stderr, "%s\n", weft_peers_error(peers));
        return 1;
    }
    if (message.kind != WEFT_MESSAGE_RECORD || message.from != nodes[nodes[0] == self]) {
        (void)fprintf(stderr, "unexpected message from node %" PRIu64 "\n", message.from);
        return 1;
    }
    (void)printf("%.*s from node %" PRIu64 "\n", (int)message.record.size, message.record.data,
            message.from);
    return 0;
}

int main(int argc, char **argv)
{
    struct weft_embedded *node = weft_embedded_start(NULL, (const char *const *)argv + (argc > 0));
    int status = 1;

    if (weft_embedded_error(node) != NULL) {
        (void)fprintf(stderr, "%s\n", weft_embedded_error(node));
    } else {
        struct weft_peers *peers = weft_peers_open(weft_embedded_path(node), "greetings");

        status = greet(peers, weft_embedded_id(node));
        weft_peers_close(peers);
    }
    weft_embedded_stop(node);
    return status;
}
