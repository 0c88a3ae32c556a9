/* Counters of gossip traffic, including the reasons why messages were dropped or not applied.
 *
 * A malformed datagram gets no reply; it is counted under the first of the
 * reasons below that applies (docs/wire.md, "Gossip: what is malformed"). */
#pragma once

#include <stdint.h>

enum {
    GOSSIP_VERSIONS = 2, /* protocol versions: V0 and V1 */
};

/* Why a datagram is malformed. */
enum gossip_drop {
    GOSSIP_DROP_NONE = 0, /* The datagram is well-formed. */
    GOSSIP_DROP_HEADER, /* shorter than the four bytes of a header */
    GOSSIP_DROP_MAGIC, /* not chitchat's magic number */
    GOSSIP_DROP_VERSION, /* neither V0 nor V1 */
    GOSSIP_DROP_TYPE, /* unknown message type */
    GOSSIP_DROP_DIGEST, /* the digest is missing, or ends inside an entry */
    GOSSIP_DROP_DIGEST_LARGE, /* a V1 digest decompresses beyond its bound */
    GOSSIP_DROP_CLUSTER, /* the cluster id is missing or cut */
    GOSSIP_DROP_TEXT, /* a string is not UTF-8 */
    GOSSIP_DROP_FAMILY, /* an address is neither IPv4 nor IPv6 */
    GOSSIP_DROP_BLOCK, /* a block stream ends before its end tag */
    GOSSIP_DROP_BLOCK_TAG, /* unknown kind of block */
    GOSSIP_DROP_BLOCK_ZSTD, /* a compressed block is not valid zstd */
    GOSSIP_DROP_BLOCK_LARGE, /* a block decompresses beyond 65,535 bytes */
    GOSSIP_DROP_OP, /* the delta ends inside an operation */
    GOSSIP_DROP_OP_TAG, /* unknown operation */
    GOSSIP_DROP_OP_ORPHAN, /* an entry before the first Node operation */
    GOSSIP_DROP_OP_TWICE, /* two Node operations for one member */
    GOSSIP_DROP_OP_VERSION, /* a version not above the ones before it */
    GOSSIP_DROP_OP_STATUS, /* unknown status */
    GOSSIP_DROP_OP_LOWERED, /* SetMaxVersion below a version of an entry */
    GOSSIP_DROP_PART, /* a part that contradicts itself or other parts */
    GOSSIP_DROP_COUNT, /* the number of reasons */
};

/* Why a well-formed message, or a piece of it, was not applied or sent. */
enum gossip_refusal {
    GOSSIP_REFUSED_FOREIGN_CLUSTER, /* a Syn of another cluster */
    GOSSIP_REFUSED_BAD_CLUSTER, /* a peer reports that it is in another
            cluster */
    GOSSIP_REFUSED_STRAY, /* a reply to the node that had our address before */
    GOSSIP_REFUSED_MEMBERS_FULL, /* a member not added: the table is full */
    GOSSIP_REFUSED_REMOTE_FULL, /* the rest of a node delta: no memory left */
    GOSSIP_REFUSED_ABOUT_SELF, /* a node delta about this node */
    GOSSIP_REFUSED_GHOST, /* a removed member, without a new heartbeat */
    GOSSIP_REFUSED_UNSENT, /* a reply or Syn that was not fetched in time */
    GOSSIP_REFUSED_COUNT, /* the number of reasons */
};

struct gossip_counters {
    uint64_t rounds;
    uint64_t latest_round_ms; /* The longest time by which a round has been late. */
    uint64_t exchanges; /* SynAcks received with this identity */
    uint64_t sent_packets;
    uint64_t sent_bytes;
    uint64_t received_packets;
    uint64_t received_bytes;
    uint64_t sent_syns[GOSSIP_VERSIONS];
    uint64_t received_syns[GOSSIP_VERSIONS]; /* of any cluster */
    uint64_t truncated; /* Received deltas that were truncated at GOSSIP_PLAIN_MAX_BYTES. */
    uint64_t resets; /* copies that were cleared and filled again */
    uint64_t deaths; /* How often a live member was declared dead. */
    uint64_t malformed[GOSSIP_DROP_COUNT]; /* datagrams */
    uint64_t refused[GOSSIP_REFUSED_COUNT];
};

/* The names of the reasons in `weft info`, such as "members_full"; static. */
const char *gossip_drop_name(enum gossip_drop why);
const char *gossip_refusal_name(enum gossip_refusal why);
