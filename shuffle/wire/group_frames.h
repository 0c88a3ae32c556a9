/* The payloads of the frames of groups (shuffle/group/groups.h), which shuffle_wire_encode and
 * shuffle_wire_decode convert. docs/internals/local.md and streams.md describe them. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_GROUP_SIZE_MAX = 64,
    SHUFFLE_GROUP_RECORD_MAX = 64 << 10, /* The limit for a record, without its header. */
    /* The limit for the records of one frame, with their headers of four bytes. */
    SHUFFLE_GROUP_RECORDS_MAX = SHUFFLE_GROUP_RECORD_MAX + 4,
    SHUFFLE_RECORDS_HEAD_BYTES = 4,
};

/* A group finishes with two barriers. After the second, every member knows that all the others have
 * received everything. */
enum shuffle_meet_kind {
    SHUFFLE_MEET_BARRIER,
    SHUFFLE_MEET_FINISH,
    SHUFFLE_MEET_FINAL,
};

/* --- between a member and its node --- */

/* MEMBERS tells a member that its group has formed. */
struct shuffle_wire_members {
    uint32_t rank;
    struct bytes nodes; /* The id of each member's node as a u64, in the order of their ranks. */
};

struct shuffle_wire_records {
    uint32_t rank; /* The receiver in a frame to the node, and the sender in a frame from it. */
    struct bytes records; /* In format 1. Only the receiving program validates them. */
};

/* With MEET a member arrives at a barrier. The node returns the frame when the member may pass. */
struct shuffle_wire_meet {
    uint64_t id;
    uint8_t kind; /* enum shuffle_meet_kind, checked by decode */
};

/* --- between nodes --- */

/* GROUP_DATA and GROUP_MARK share one sequence of numbers, which starts at 0. */
struct shuffle_wire_group_data {
    uint64_t run;
    uint64_t number;
    struct bytes records;
};

struct shuffle_wire_group_mark {
    uint64_t run;
    uint64_t number;
    struct shuffle_wire_meet meet;
};

/* GROUP_GRANT is the greeting, the acknowledgement and the heartbeat of a member's node. */
struct shuffle_wire_group_grant {
    uint64_t run;
    uint64_t ticket; /* The ticket of the member that receives this frame. */
    uint64_t taken; /* The number of frames that have been passed on to the sender's member. */
    uint32_t window; /* The size of the sender's window. */
};

struct shuffle_wire_group_fail {
    uint64_t run;
    /* In UTF-8. It is empty if the sender does not know the run. It ends with a NUL byte if a
     * member had started the run. */
    struct bytes text;
};
