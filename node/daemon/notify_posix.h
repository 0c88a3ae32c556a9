/* systemd readiness notification (the sd_notify protocol): a datagram to the socket in
 * $NOTIFY_SOCKET. */
#pragma once

enum {
    NOTIFY_TIMEOUT_S = 1, /* The limit on a send, which can block while systemd reloads. */
};

/* Sends "READY=1" or "STOPPING=1". Does nothing if $NOTIFY_SOCKET is not set. The send may block
 * briefly rather than drop the message, because systemd kills a service that never reports
 * READY. */
void notify(const char *state);
