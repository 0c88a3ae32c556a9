/* Counters of gossip traffic, including the reasons why messages were dropped or not applied.
 *
 * A malformed datagram gets no reply; it is counted under the first of the
 * reasons below that applies (docs/internals/gossip.md, "Gossip: what is malformed"). */
#pragma once

#include <stdint.h>

enum {
    GOSSIP_VERSIONS = 2, /* The number of protocol versions: V0 and V1. */
};

/* Why a datagram is malformed. */
enum gossip_drop {
    GOSSIP_DROP_NONE = 0, /* The datagram is well-formed. */
    GOSSIP_DROP_HEADER, /* The datagram is shorter than the four-byte header. */
    GOSSIP_DROP_MAGIC, /* The magic number is not chitchat's. */
    GOSSIP_DROP_VERSION, /* The version is neither V0 nor V1. */
    GOSSIP_DROP_TYPE, /* The message type is unknown. */
    GOSSIP_DROP_DIGEST, /* The digest is missing, or ends in the middle of an entry. */
    GOSSIP_DROP_DIGEST_LARGE, /* A V1 digest is too large when decompressed. */
    GOSSIP_DROP_CLUSTER, /* The cluster's name is missing or truncated. */
    GOSSIP_DROP_TEXT, /* A string is not valid UTF-8. */
    GOSSIP_DROP_FAMILY, /* An address is neither IPv4 nor IPv6. */
    GOSSIP_DROP_BLOCK, /* A block stream ends before its end tag. */
    GOSSIP_DROP_BLOCK_TAG, /* A block has an unknown tag. */
    GOSSIP_DROP_BLOCK_ZSTD, /* A compressed block is not valid zstd. */
    GOSSIP_DROP_BLOCK_LARGE, /* A block decompresses to more than 65,535 bytes. */
    GOSSIP_DROP_OP, /* The delta ends in the middle of an operation. */
    GOSSIP_DROP_OP_TAG, /* An operation has an unknown tag. */
    GOSSIP_DROP_OP_ORPHAN, /* An entry precedes the first Node operation. */
    GOSSIP_DROP_OP_TWICE, /* One member has two Node operations. */
    GOSSIP_DROP_OP_VERSION, /* An entry's version is not higher than the previous version. */
    GOSSIP_DROP_OP_STATUS, /* An entry has an unknown status. */
    GOSSIP_DROP_OP_LOWERED, /* SetMaxVersion is lower than a preceding entry's version. */
    GOSSIP_DROP_PART, /* A fragment is invalid, or the reassembled message has the wrong hash. */
    GOSSIP_DROP_COUNT, /* The number of reasons. */
};

/* Why a well-formed message, or a piece of it, was not applied or sent. */
enum gossip_refusal {
    GOSSIP_REFUSED_FOREIGN_CLUSTER, /* A Syn came from another cluster. */
    GOSSIP_REFUSED_BAD_CLUSTER, /* A peer replied that it belongs to another cluster. */
    GOSSIP_REFUSED_STRAY, /* A reply was meant for a previous user of this node's address. */
    GOSSIP_REFUSED_MEMBERS_FULL, /* A member was not added because the table is full. */
    /* Entries were rejected because they exceeded `remote_max_bytes`. */
    GOSSIP_REFUSED_REMOTE_FULL,
    /* A peer sent updates to this node's own entries, which only this node may write. */
    GOSSIP_REFUSED_ABOUT_SELF,
    GOSSIP_REFUSED_GHOST, /* A digest listed a removed member without a newer heartbeat. */
    /* A reply was discarded before the caller fetched it, or the queue of Syns was full. */
    GOSSIP_REFUSED_UNSENT,
    GOSSIP_REFUSED_COUNT, /* The number of reasons. */
};

struct gossip_counters {
    uint64_t rounds;
    uint64_t latest_round_ms; /* The longest delay of any round past its scheduled time. */
    /* The number of SynAcks received since this node's identity last changed. */
    uint64_t exchanges;
    uint64_t sent_packets;
    uint64_t sent_bytes;
    uint64_t received_packets;
    uint64_t received_bytes;
    uint64_t sent_syns[GOSSIP_VERSIONS];
    uint64_t received_syns[GOSSIP_VERSIONS]; /* Includes Syns from other clusters. */
    uint64_t truncated; /* Received deltas that were truncated at GOSSIP_PLAIN_MAX_BYTES. */
    uint64_t resets; /* How often a member's entries were cleared in order to receive them again. */
    uint64_t malformed[GOSSIP_DROP_COUNT]; /* The number of malformed datagrams, by reason. */
    uint64_t refused[GOSSIP_REFUSED_COUNT];
};

/* These return the name that `weft info` shows for a reason, such as "members_full". */
const char *gossip_drop_name(enum gossip_drop why);
const char *gossip_refusal_name(enum gossip_refusal why);
