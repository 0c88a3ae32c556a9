#include "clients/records/fail_posix.h"

#include <poll.h>
#include <stdbool.h>

#include "clients/commands/cmd.h"
#include "clients/commands/settings_posix.h"
#include "clients/protocol/client_posix.h"

enum {
    FAIL_MS = 500, /* How long to wait for sinks that have just started, and for the answers. */
};

static int on_event(void *context, const struct weft_event *event)
{
    struct weft_source *source = context;

    if (event->type == WEFT_STARTED) {
        weft_source_fail(source, "its input cannot be read");
    }
    return 0;
}

/* Waits until the node has forwarded the failure to the sinks. */
static void wait(struct weft_source *source)
{
    uint64_t deadline_ms = client_now_ms() + FAIL_MS;

    while (weft_source_advance(source) == WEFT_OK && client_remaining_ms(deadline_ms) > 0) {
        struct weft_poll next = weft_source_poll(source);

        (void)poll(&(struct pollfd){next.fd, next.events, 0}, 1, client_remaining_ms(deadline_ms));
    }
}

void fail_at_sinks(
        const struct cli *cli, const char *stage, uint32_t sinks, enum weft_format format)
{
    char socket[CONF_SOCKET_BYTES];
    struct weft_source *source;
    struct client client;

    if (settings_socket(cli, socket) != CLI_EXIT_DONE ||
            client_connect(&client, socket, NULL) != 0) {
        return;
    }
    source = weft_source_attach(client_release(&client), stage, sinks, format);
    weft_source_set_timeout(source, 0);
    weft_source_on_event(source, on_event, source);
    wait(source);
    weft_source_close(source);
}
