/* Sending of Syns and replies, whole or in spans.
 *
 * chitchat and older Weft nodes get each message as one datagram of up to
 * 65,507 bytes. Networks that drop IP fragments lose every datagram above about
 * 1,472 bytes. Therefore Weft nodes send each other datagrams of at most
 * GOSSIP_SMALL_BYTES:
 *
 *   initiator                               responder
 *     Syn(members 1 to 40)     --->
 *                              <---    SynAck(entries that differ, delta)
 *     Ack(delta), unless empty --->
 *     Syn(members 40 to 79)    --->    ... each span is an exchange of its own
 *
 * A Syn covers a *span* of the sorted members (gossip/wire/message.h), and only
 * these are compared. A reply takes as many datagrams as it needs, up to
 * GOSSIP_BURST_BYTES. If there is more, its last datagram says so, and a
 * receiver that has made progress sends another Syn for the same span at once.
 * So a large state is transferred at the speed of the network, one burst at a
 * time, and no peer gets more than it can take. Messages that cannot be made
 * small are sent in parts (gossip/wire/parts.h).
 *
 * The exchanges of a round take turns, span by span, so that each span is written
 * once and sent to all of their peers.
 *
 * The reply to a message with a trailer has spans. A Syn has spans if the
 * address reads them (gossip/versions.h). If that is unknown, the first Syn is
 * a single span: every node answers it, and the reply shows what the node
 * reads. */
#pragma once

#include "gossip/wire/parts.h"

enum {
    GOSSIP_BURST_BYTES = 32 * 1024, /* of one reply; a socket's receive buffer
            holds several */
    GOSSIP_EXCHANGE_BYTES = 64 * 1024, /* of the Syns of one exchange */
    GOSSIP_PENDING_MAX = 64, /* Syns waiting to be sent */
};

struct gossip;

/* An exchange that begins with a Syn, or several, span after span. The caller sets the
 * first four fields. */
struct gossip_pending_syn {
    struct addr to;
    uint32_t index; /* of the first member of the next span */
    bool is_single; /* no further spans follow */
    /* the name of a suspect (gossip/suspects.h), or nothing; in its member's memory */
    struct bytes wanted;
    bool is_open; /* the first span was sent */
    bool is_misaddressed; /* no member advertises `to` */
    enum gossip_version version;
    size_t left_bytes;
};

/* A reply that is being written. The candidates of its delta are in
 * `g->ranking`. */
struct gossip_reply {
    bool is_due;
    bool is_small; /* in spans */
    bool is_begun; /* its first datagram was sent */
    enum gossip_type type;
    enum gossip_version version;
    struct addr to;
    size_t next; /* index of the next member that may go into the digest */
    size_t end; /* index after the last one */
    size_t wanted; /* index of the first member of the requested name */
    size_t wanted_end; /* index after the last one */
    size_t left_bytes;
    struct gossip_trailer trailer;
};

struct gossip_sending {
    /* those with further spans take turns */
    struct gossip_pending_syn pending[GOSSIP_PENDING_MAX];
    size_t pending_count;
    struct bytes span; /* the latest span of a Syn, while `datagram` holds it */
    struct gossip_pending_syn span_start; /* its Syn before and after it */
    struct gossip_pending_syn span_end;
    struct gossip_reply reply;
    struct gossip_split split; /* of `datagram`, if that is too large */
    struct addr split_to;
    /* estimated plain size of the entries that fit into a Syn */
    size_t span_bytes[GOSSIP_VERSIONS];
    size_t rotation; /* index of the member with which the next exchange
            starts */
    uint8_t *datagram; /* GOSSIP_DATAGRAM_BYTES */
};

/* Returns 0, or ERR_FULL without memory. */
int gossip_sending_init(struct gossip_sending *s);
void gossip_sending_close(struct gossip_sending *s);

/* Queues a Syn. Returns 0, or ERR_FULL beyond GOSSIP_PENDING_MAX. */
int gossip_send_syn(struct gossip *g, const struct gossip_pending_syn *syn);

/* Prepares the reply of this type to a message, which need not stay valid. */
void gossip_send_reply(struct gossip *g, const struct gossip_message *m, enum gossip_type type,
        const struct addr *to);

/* Discards and counts a reply that was not fetched. */
void gossip_send_discard(struct gossip *g);

/* The next datagram; false when there is none. It is written now, with the
 * present state, and borrowed until the next call. */
bool gossip_send_next(struct gossip *g, struct addr *to, struct bytes *datagram);
