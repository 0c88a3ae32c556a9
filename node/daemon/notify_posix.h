/* systemd readiness notification (the sd_notify protocol): a datagram to the socket in
 * $NOTIFY_SOCKET. */
#pragma once

enum {
    NOTIFY_TIMEOUT_S = 1, /* longest wait, for instance while systemd reloads */
};

/* Sends "READY=1" or "STOPPING=1"; no effect without $NOTIFY_SOCKET. It may block
 * for a moment, since systemd would otherwise end a node whose READY was lost. */
void notify(const char *state);
