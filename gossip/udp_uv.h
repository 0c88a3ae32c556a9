/* UDP socket for gossip, over libuv.
 *
 * Fairness. libuv reads at most 32 datagrams per iteration of the event loop. This adaptor also
 * stops reading after GOSSIP_UDP_UV_TURN_MS, so that timers and shuffle connections are not
 * starved. The remaining datagrams wait in the kernel's buffer.
 *
 * Errors. A failed receive is counted, and reading continues. A datagram that cannot be sent is
 * counted and dropped, because the next round repeats its content. Sending to an address where
 * nothing listens is not an error.
 *
 * A socket bound to [::] also receives IPv4. The functions below represent such peers by IPv4
 * addresses, and never by IPv4-mapped IPv6 addresses. */
#pragma once

#include <uv.h>

#include "base/addr.h"
#include "base/bytes.h"
#include "base/error.h"

enum {
    GOSSIP_UDP_UV_TURN_MS = 10,
};

struct gossip_udp_uv_counters {
    uint64_t receive_errors;
    uint64_t receive_refused; /* Datagrams that were truncated or came from an invalid address. */
    uint64_t sent;
    uint64_t send_errors;
    uint64_t send_dropped; /* Datagrams that were dropped because the kernel's buffer was full. */
};

struct gossip_udp_uv {
    void *owner; /* The first argument of the callback. */

    /* Called for each datagram. `from` and `datagram` are valid only during the call. The callback
     * may send, and may close the socket. */
    void (*on_datagram)(void *owner, const struct addr *from, struct bytes datagram);

    struct gossip_udp_uv_counters counters;

    uv_udp_t socket;
    struct addr bound; /* With its actual port, or ADDR_NONE until the socket is open. */
    /* When the socket began to read the current batch of datagrams, or 0 between batches. */
    uint64_t turn_began_ns;
    uint8_t datagram[64 * 1024];
};

/* Initializes the handle. The caller must first set `owner` and `on_datagram`. */
void gossip_udp_uv_init(struct gossip_udp_uv *self, uv_loop_t *loop);

/* Binds to `at` and starts receiving. Port 0 selects a free port. Call this only once. Returns 0,
 * or ERR_IO if, for example, the port is in use. */
int gossip_udp_uv_open(struct gossip_udp_uv *self, const struct addr *at, struct error *err);

/* Sends the datagram immediately, or drops it if that is not possible. The socket must be open. */
void gossip_udp_uv_send(struct gossip_udp_uv *self, const struct addr *to, struct bytes datagram);

/* Closes the socket, unless it is already closing. The loop must run before `self` is freed. */
void gossip_udp_uv_close(struct gossip_udp_uv *self);
