/* Connection statistics: traffic counters, and the reasons for dropping a frame or a connection.
 *
 * Malformed input from a remote increments a counter and is not logged. F1 to F9 refer to the
 * table of malformed frames in docs/internals/transport.md, "Frames". Every reason is reported,
 * even if its counter is zero. */
#pragma once

#include <stdint.h>

enum shuffle_drop {
    SHUFFLE_DROP_TRUNCATED, /* F1: end of stream inside a frame */
    SHUFFLE_DROP_EMPTY, /* F2: a frame of length 0 */
    SHUFFLE_DROP_TOO_LONG, /* F3: a frame longer than max_frame or the limit for its tag */
    SHUFFLE_DROP_BARRIER, /* F4: a Barrier that is not 24 bytes long */
    SHUFFLE_DROP_HELLO, /* F5: a Hello that is not 8 bytes long */
    SHUFFLE_DROP_VNODE_DATA, /* F6: VnodeData that is too short to contain a vnode */
    SHUFFLE_DROP_ARROW, /* F7: VnodeData that does not begin an Arrow stream */
    SHUFFLE_DROP_CLOSE, /* F8: a Close whose reason is not UTF-8 */
    SHUFFLE_DROP_TAG, /* F9: an unknown tag that may not be skipped */
    SHUFFLE_DROP_SKIPPED, /* an unknown tag from 80 to BF, which is skipped */
    SHUFFLE_DROP_UNUSED, /* CONTROL, Barrier or a second Hello that no component uses */
    SHUFFLE_DROP_WRONG_STATE, /* a known frame in the wrong state or direction */
    SHUFFLE_DROP_MALFORMED, /* a Weft frame with invalid fields */
    SHUFFLE_DROP_NO_HELLO, /* the first frame was not Hello */
    SHUFFLE_DROP_HELLO_LATE, /* no Hello within connect_timeout */
    SHUFFLE_DROP_HELLO_ID, /* Hello with id 0 or this node's own id */
    SHUFFLE_DROP_GREET, /* GREET or WELCOME of an incompatible remote */
    SHUFFLE_DROP_GREET_LATE, /* no WELCOME within connect_timeout */
    SHUFFLE_DROP_SUPERSEDED, /* the remote greeted on a newer connection */
    SHUFFLE_DROP_LINK_LIMIT, /* a connection refused because of links_max */
    SHUFFLE_DROP_HOST_LIMIT, /* a connection refused because of links_per_host_max */
    SHUFFLE_DROP_LEAVING, /* a connection refused because this node is leaving */
    SHUFFLE_DROP_CONNECT, /* a connect failed or timed out */
    SHUFFLE_DROP_STALLED, /* no output progress for peer_timeout */
    SHUFFLE_DROP_SILENT, /* no PONG, or no data on a link with open streams */
    SHUFFLE_DROP_UNFINISHED, /* an incomplete frame made no progress for 10 s */
    SHUFFLE_DROP_MEMORY, /* no memory for a short frame */
    SHUFFLE_DROP_QUEUE, /* a frame that exceeded queue_max_bytes or found no memory */
    SHUFFLE_DROP_UNSENT, /* frames still queued when their connection ended */
    SHUFFLE_DROP_UNENCRYPTED, /* a connection without encryption, refused */
    SHUFFLE_DROP_UNKNOWN_KEY, /* encrypted with a key that this node lacks */
    SHUFFLE_DROP_OTHER_CLUSTER, /* encrypted for another cluster */
    SHUFFLE_DROP_FORGED, /* not encrypted with the key that it names, or damaged */
    SHUFFLE_DROP_COUNT,
};

struct shuffle_count {
    uint64_t frames_in;
    uint64_t frames_out; /* frames queued on a connection */
    uint64_t bytes_in;
    uint64_t bytes_out; /* bytes written to the socket */
};

/* Returns the reason's stable name in snake_case, for `weft info`. */
const char *shuffle_drop_name(enum shuffle_drop drop);

/* Returns LaminarDB's error class for F1 to F9: "unexpected EOF", "invalid data" or "invalid
 * input". The class of every other reason is "protocol" or "limit". */
const char *shuffle_drop_class(enum shuffle_drop drop);
