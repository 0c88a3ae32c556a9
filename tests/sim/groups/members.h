/* Simulated members of groups (shuffle/group/groups.h), which check these invariants:
 *
 *   1  each record arrives once, in order, and between the barriers between which it was sent
 *   2  a member passes a barrier only after all members of its run have arrived there
 *   3  no member succeeds unless every member has received everything
 *   4  the members of a run agree on their ranks, and a member starts at most one run
 *   5  a member fails only after a loss, and its error names a member that had been lost by then
 *   6  the frames on a node fit into the memory that its groups have reserved
 *
 * The content of a record depends on the sending process, so invariant 1 also detects a record of
 * another run. A violation aborts the process.
 *
 * A member follows its plan and then finishes. A member without a plan only receives, and the test
 * sends its records and barriers. */
#pragma once

#include "tests/sim/harness.h"

enum {
    MEMBER_NOISE_OFFSETS = 4096,
};

struct member_plan {
    uint64_t rounds; /* A barrier follows each round but the last. 0 means that there is no plan. */
    uint64_t frames_max; /* Each round has a random number of frames, up to this many. */
    size_t record_max; /* The largest size of a record. */
    uint64_t pace_us; /* The time that the member needs for each frame that it sends or receives. */
};

struct member_traffic {
    uint64_t records;
    uint64_t bytes;
};

/* What a member has exchanged with the member of one rank. */
struct member_peer {
    struct member *member;
    struct member_traffic sent;
    /* The value of `sent` at the latest two barriers, indexed by the parity of their number. */
    struct member_traffic marked[2];
    struct member_traffic received;
};

/* Times are in the world's microseconds, and are 0 until the event has happened. */
struct member {
    struct members *all;
    struct world_program *program;
    struct member_plan plan;
    uint32_t size;
    uint32_t rank;
    uint64_t run; /* The latest run that its node has tried to form for it. */
    uint64_t life; /* The `life` of its node. */
    bool has_joined;
    struct member_peer peers[SHUFFLE_GROUP_SIZE_MAX];

    uint64_t frames_left; /* The frames that the plan has left for this round. */
    struct shuffle_wire_meet meet; /* The latest barrier. */
    uint64_t arrivals;
    uint64_t passes;
    bool has_everything; /* It has passed the first barrier of its finish. */
    uint64_t busy_until_us;

    bool is_attached; /* Its node has a group for it. */
    uint64_t released_us; /* When its node gave that group up. */
    uint64_t lost_us; /* When it crashed, or when its node was killed or told to stop. */
    uint64_t vanished_us; /* When the process of its node ended. */
};

/* One attempt of a member to form a run. */
struct member_attempt {
    uint64_t run;
    struct member *member;
};

struct members {
    struct world *w;
    /* The test makes members fail without a loss, so invariant 5 is not checked. */
    bool expects_errors;
    const char *launch; /* The launch of the members that start next, or NULL for none. */
    struct member **items;
    size_t count;
    struct member_attempt *attempts;
    size_t attempts_count;
    uint64_t abandoned; /* The attempts after which a member has tried another run. */
    uint8_t noise[MEMBER_NOISE_OFFSETS + SHUFFLE_GROUP_RECORD_MAX];
    uint8_t frame[SHUFFLE_GROUP_RECORDS_MAX];
};

/* Takes over the world's callbacks. members_free also frees the world. */
struct members *members_new(struct world *w);
void members_free(struct members *all);

/* Starts a member of the group `ranks` on a node that is up. `plan` may be NULL. */
struct member *member_start(
        struct members *all, uint64_t node, uint32_t size, const struct member_plan *plan);

/* Sends `frames` frames with one record each. */
void member_send(struct member *m, uint32_t rank, size_t frames, size_t record_bytes);

/* Arrives at a barrier. The member goes from SHUFFLE_MEET_FINISH to the final barrier by itself. */
void member_meet(struct member *m, uint64_t id, enum shuffle_meet_kind kind);

/* The member neither sends nor receives for this long. */
void member_compute(struct member *m, uint64_t ms);

void member_kill(struct member *m);

/* Returns the member on that node that has tried to form the run, or NULL. */
struct member *members_find_attempt(const struct members *all, uint64_t run, uint64_t node);

/* Sends SIGTERM to a node. */
void members_stop_node(struct members *all, uint64_t node);

/* Checks that no node has a group, a frame or a KV entry of a group left. */
void members_check_idle(struct members *all);

/* Returns the default settings, with the smallest memory budget in which a group of this size gets
 * this window. */
struct node_options members_settings(uint32_t size, uint32_t window);
