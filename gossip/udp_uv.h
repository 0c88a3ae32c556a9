/* UDP socket for gossip, over libuv.
 *
 * Fairness. libuv reads at most 32 datagrams in one iteration of the event loop. None
 * is read after GOSSIP_UDP_UV_TURN_MS, so that timers and the shuffle connections are
 * served. Other datagrams wait in the system's buffer.
 *
 * Errors. A failed receive is counted, and reading goes on. A datagram that
 * cannot be sent is counted and dropped, because gossip repeats itself. Sending
 * to an address without a listener is no error.
 *
 * A socket bound to [::] also receives IPv4. Its addresses are then shown and accepted
 * as IPv4, not as mapped IPv6. */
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
    uint64_t receive_refused; /* truncated, or from an invalid address */
    uint64_t sent;
    uint64_t send_errors;
    uint64_t send_dropped; /* the system's buffer was full */
};

struct gossip_udp_uv {
    void *owner; /* the first argument of the callbacks; set before init */

    /* `from` and `datagram` are borrowed for the call. It may send, and may
     * close the socket. */
    void (*on_datagram)(void *owner, const struct addr *from, struct bytes datagram);

    /* The handle is closed; the caller may free the memory. */
    void (*on_closed)(void *owner);

    struct gossip_udp_uv_counters counters;

    uv_udp_t socket;
    struct addr bound; /* ADDR_NONE until it is open */
    uint64_t turn_began_ns; /* 0: nothing was read in this turn */
    uint8_t datagram[64 * 1024];
};

/* Initializes the handle. The caller sets `owner` and the callbacks before. */
void gossip_udp_uv_init(struct gossip_udp_uv *self, uv_loop_t *loop);

/* Binds to this address and starts receiving; port 0 takes a free port. Once.
 * Returns 0 or ERR_IO, for example if the port is in use. */
int gossip_udp_uv_open(struct gossip_udp_uv *self, const struct addr *at, struct error *err);

/* The bound address with its actual port. Asserts that the socket is open. */
const struct addr *gossip_udp_uv_bound(const struct gossip_udp_uv *self);

/* Sends at once, or drops the datagram. Asserts that the socket is open. */
void gossip_udp_uv_send(struct gossip_udp_uv *self, const struct addr *to, struct bytes datagram);

/* Stops, and calls `on_closed` from the loop. May be called twice. */
void gossip_udp_uv_close(struct gossip_udp_uv *self);
