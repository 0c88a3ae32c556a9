/* Sending Syns and replies, either as whole messages or divided into small datagrams.
 *
 * chitchat nodes expect each message in one datagram of up to 65,507 bytes. However, a network that
 * drops IP fragments loses every datagram above about 1,472 bytes. Weft nodes therefore send each
 * other datagrams of at most GOSSIP_SMALL_BYTES:
 *
 *   initiator                               responder
 *     Syn(members 1 to 40)     --->
 *                              <---    SynAck(digest of the members that differ, delta)
 *     Ack(delta), unless empty --->
 *     Syn(members 40 to 79)    --->    ... and so on for each range of members
 *
 * A Syn covers a *span*, a contiguous range of the sorted members (gossip/wire/message.h), and only
 * those members are compared. A reply uses as many datagrams as it needs, up to GOSSIP_BURST_BYTES.
 * If data remains after that, the reply's last datagram sets `has_more`. The receiver then
 * immediately sends another Syn for the same span, provided that the reply contained something new.
 * A large state is thus transferred at network speed, one burst at a time, without overrunning the
 * receiver. A message that cannot be made small is fragmented (gossip/wire/parts.h).
 *
 * A round sends the first span to all of its peers, then the second span, and so on. Each span
 * therefore has to be encoded only once.
 *
 * A reply uses spans if the request had a trailer (gossip/wire/message.h). A Syn uses spans if its
 * destination is known to support them (gossip/versions.h). If the destination's support is
 * unknown, this node sends only one Syn, for one span. Every implementation replies to that Syn,
 * and the reply shows whether spans are supported. */
#pragma once

#include "gossip/wire/parts.h"

enum {
    /* The most bytes sent in one reply. A socket's receive buffer holds several such bursts. */
    GOSSIP_BURST_BYTES = 32 * 1024,
    GOSSIP_EXCHANGE_BYTES = 64 * 1024, /* The maximum total size of the Syns in one exchange. */
    GOSSIP_PENDING_MAX = 64, /* The capacity of the queue of exchanges with Syns to send. */
};

struct gossip;

/* An exchange that this node has started and that has Syns left to send. The caller of
 * gossip_send_syn sets the fields up to and including `is_compact`. */
struct gossip_pending_syn {
    struct addr to;
    uint32_t index; /* The table index at which the digest of the next Syn starts. */
    bool is_single; /* Send only one Syn, even if its digest cannot cover all members. */
    /* The name of a suspected member (gossip/suspects.h) that the peer should probe, or empty. The
     * bytes are borrowed from the member. */
    struct bytes wanted;
    bool is_early; /* The Syn belongs to an early round (gossip/early_rounds.h). */
    bool is_compact; /* Send compact digests, if the peer can expand them (gossip/digest.h). */
    bool is_open; /* The first Syn has been sent, and more are to follow. */
    bool is_misaddressed; /* No member advertises the address `to`. */
    enum gossip_version version;
    /* How much of GOSSIP_EXCHANGE_BYTES this exchange may still send. */
    size_t remaining_bytes;
};

/* A reply that is being sent. Its remaining KV entries are tracked in `g->ranking`. */
struct gossip_reply {
    /* A datagram of the reply is still to be sent. */
    bool is_due;
    bool is_small; /* The reply is divided into small datagrams. */
    bool has_started; /* The first datagram of the reply has been sent. */
    enum gossip_digest_form request_form;
    enum gossip_type type;
    enum gossip_version version;
    struct addr to;
    /* The members with indexes in [next, end) have yet to be considered for the digest. */
    size_t next;
    size_t end;
    /* The members with indexes in [wanted, wanted_end) have the name that the peer asked about. */
    size_t wanted;
    size_t wanted_end;
    /* How much of GOSSIP_BURST_BYTES this reply may still send. */
    size_t remaining_bytes;
    struct gossip_trailer trailer;
};

struct gossip_sending {
    /* A round-robin queue. After sending a Syn, an unfinished exchange moves to the back. */
    struct gossip_pending_syn pending[GOSSIP_PENDING_MAX];
    size_t pending_count;
    /* The most recently encoded Syn. It is reused for other peers until `datagram` changes. */
    struct bytes span;
    /* The state of the exchange before and after `span` was encoded. */
    struct gossip_pending_syn span_start;
    struct gossip_pending_syn span_end;
    struct gossip_reply reply;
    struct gossip_split split; /* The fragments of `datagram`, if it is too large to send whole. */
    struct addr split_to;
    /* An estimate of how many uncompressed bytes of digest entries fit into a small datagram, for
     * each protocol version. */
    size_t span_bytes[GOSSIP_VERSIONS];
    size_t rotation; /* The index of the member at which the next exchange starts. */
    uint8_t *datagram; /* The buffer in which messages are encoded, of GOSSIP_DATAGRAM_BYTES. */
};

void gossip_sending_init(struct gossip_sending *s);
void gossip_sending_close(struct gossip_sending *s);

/* Queues a Syn. Returns 0, or ERR_FULL if GOSSIP_PENDING_MAX exchanges are already waiting. */
int gossip_send_syn(struct gossip *g, const struct gossip_pending_syn *syn);

/* Prepares a reply of the given type to `m`. The message is not needed after the call. */
void gossip_send_reply(struct gossip *g, const struct gossip_message *m, enum gossip_type type,
        const struct addr *to);

/* Discards any pending reply, counting it as GOSSIP_REFUSED_UNSENT, and clears the cached Syn. */
void gossip_send_discard(struct gossip *g);

/* Encodes the next datagram from the current state. Returns false if there is none. The datagram is
 * valid until the next call. */
bool gossip_send_next(struct gossip *g, struct addr *to, struct bytes *datagram);
