#include "clients/c/status_posix.h"

#include <sys/socket.h>

#include "clients/c/stream_posix.h"

/* The text may quote a path that is not UTF-8. Showing its beginning is better than nothing. */
void status_report(struct client *c, const char *socket, const char *stage, const char *text)
{
    status_close(c);
    if (stream_connect(c, socket, NULL) == 0) {
        client_call(c, &(struct request){.command = REQUEST_STATUS,
                               .key = bytes_text(stage),
                               .value = bytes_trim_partial_utf8(bytes_text(text))});
        client_flush(c);
    }
}

void status_close(struct client *c)
{
    if (c->fd >= 0) {
        (void)shutdown(c->fd, SHUT_RDWR);
    }
    client_close(c);
}
