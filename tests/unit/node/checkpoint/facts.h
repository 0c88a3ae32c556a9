/* The state of harness.h, its messages, and what must hold of outcomes and acks. */
#pragma once

#include <inttypes.h>

#include "base/prng.h"
#include "node/checkpoint/checkpoint.h"
#include "tests/cmocka.h"

enum {
    H_NODES_MAX = 7,
    H_MESSAGES_MAX = 1 << 16,
    H_FACTS_MAX = 1 << 14, /* recorded outcomes and acks */
    H_ANSWERS_MAX = 64,
    H_TEXT_MAX = 8192,
    H_MEMBERS_MAX = 16,

    H_MS = 1000,
    H_FRAME_US = 200, /* delay of a frame */
    H_ROUND_US = 500 * H_MS, /* between gossip rounds */
    H_DETECT_US = 4000 * H_MS, /* silence until a node is declared dead */
    H_REFUSE_US = 400, /* until a connection is refused */
    H_ALIGN_MS = 2000,
    H_STORE_MAX_US = 100 * H_MS, /* the longest write of a decision */
};

enum h_type {
    H_CONTROL,
    H_UNREACHABLE,
    H_EVENT, /* progress of the receiver's cut */
    H_STORED,
    H_RESERVED,
};

struct h_message {
    uint64_t due_us;
    uint64_t order;
    enum h_type type;
    size_t from;
    size_t to;
    unsigned to_run; /* a later run of the node does not get it */
    uint64_t from_id;
    enum shuffle_control_kind kind;
    enum shuffle_cut_event event;
    uint64_t cut;
    char *text;
};

/* A published key. Its version shows which nodes have the current text. */
struct h_slot {
    char text[H_TEXT_MAX];
    uint64_t version;
};

struct h_answer {
    uint32_t client;
    bool is_refused;
    char reason[256];
    enum shuffle_outcome_code outcome;
    uint64_t epoch;
    uint64_t at_us;
};

/* What a node knows of another one. */
struct h_view {
    bool is_known;
    struct checkpoint_member facts;
    uint64_t heard_us;
    uint64_t barrier_seen;
    uint64_t ack_seen;
};

struct h_node {
    uint64_t id;
    uint64_t generation;
    unsigned run;
    bool is_up;
    bool is_active;
    bool is_draining;
    uint64_t paused_until_us; /* 0 = not paused */
    uint64_t paused_at_us;
    uint64_t resumed_us;
    unsigned pause_after; /* actions until the pause; 0 = none */
    uint64_t pause_us;
    uint64_t slow_us; /* extra delay of frames from this node */
    struct checkpoint_options options;
    struct checkpoint cp;
    struct h_slot barrier;
    struct h_slot ack;
    uint64_t versions;
    struct h_view views[H_NODES_MAX];
    uint64_t reserved; /* the stored bound of its epochs */
    struct checkpoint_decision disk[H_FACTS_MAX / 16];
    size_t disk_count;
    unsigned disks; /* disks that it lost */

    /* Its streams. */
    uint64_t cut_us; /* duration of a cut */
    bool is_stuck; /* its cuts never end */
    const char *cut_fails_with; /* the error, or NULL */
    uint64_t cut_fails_at; /* the peer that the error names */
    const char *blockers; /* the answer to needs_blockers */
    uint64_t blocking[4];
    size_t blocking_count;
    uint64_t store_us;
    const char *store_fails_with;
    uint64_t reserve_us;
    const char *reserve_fails_with;
    bool reserve_hangs;

    /* Its actions so far. */
    unsigned cuts;
    struct shuffle_cut_order order; /* the latest, without its lists */
    size_t order_weft; /* members that speak Weft */
    char order_rotate[256]; /* names, each followed by a space */
    unsigned commits; /* by outcome */
    unsigned aborts;
    unsigned unknowns;
    char outcome_text[CHECKPOINT_REASON_BYTES];
    uint64_t placed_nodes
            [H_MEMBERS_MAX]; /* in the first placement of the latest Commit */
    size_t placed_count;
    char placed_stage[SHUFFLE_STAGE_MAX + 1];
    size_t places_count;
    struct h_answer answers[H_ANSWERS_MAX];
    size_t answers_count;
    unsigned drained;
    unsigned unfenced;
    unsigned rejoined;
    unsigned warnings;
    unsigned stores;
    unsigned reservations;
    char warning[CHECKPOINT_REASON_BYTES + 128];
    unsigned sent; /* CONTROL frames */
    char last_sent[H_TEXT_MAX];
};

struct h_outcome {
    uint64_t leader;
    uint64_t generation;
    uint64_t epoch;
    bool is_committed;
};

struct h_ack {
    uint64_t member;
    uint64_t member_generation;
    unsigned disk; /* of the member */
    uint64_t leader;
    uint64_t leader_generation;
    uint64_t epoch;
};

/* A published Prepare. */
struct h_prepare {
    uint64_t leader;
    uint64_t generation;
    uint64_t epoch;
    uint64_t checkpoint_id;
    uint64_t members[H_MEMBERS_MAX];
    uint64_t generations[H_MEMBERS_MAX];
    size_t members_count;
};

struct harness {
    uint64_t now_us;
    uint64_t round_us; /* the next gossip round */
    struct prng prng;
    struct h_node *nodes[H_NODES_MAX];
    size_t nodes_count;
    bool cut_off[H_NODES_MAX][H_NODES_MAX]; /* from i to j */
    unsigned lose; /* per thousand frames and rounds */
    unsigned repeat;
    uint64_t
            delay_us; /* the most that frames are delayed; they may overtake each other */
    struct h_message *messages; /* a heap by due time */
    size_t messages_count;
    uint64_t order;
    struct control_memory memory;
    struct h_outcome *outcomes;
    size_t outcomes_count;
    struct h_ack *acks;
    size_t acks_count;
    struct h_prepare *prepares;
    size_t prepares_count;
    bool is_watched; /* asserts the invariants above */
    bool has_fake_records; /* tests or the fuzzer make up records: outcomes and acks prove nothing */
};

static inline void h_drain(struct harness *h, size_t i);

/* --- messages --- */

static inline bool h_before(
        const struct h_message *a, const struct h_message *b)
{
    return a->due_us < b->due_us ||
           (a->due_us == b->due_us && a->order < b->order);
}

static inline void h_swap(struct harness *h, size_t a, size_t b)
{
    struct h_message m = h->messages[a];

    h->messages[a] = h->messages[b];
    h->messages[b] = m;
}

static inline void h_push(struct harness *h, struct h_message m)
{
    size_t at = h->messages_count++;

    assert_true(h->messages_count < H_MESSAGES_MAX);
    m.order = h->order++;
    h->messages[at] = m;
    while (at > 0 && h_before(&h->messages[at], &h->messages[(at - 1) / 2])) {
        h_swap(h, at, (at - 1) / 2);
        at = (at - 1) / 2;
    }
}

static inline struct h_message h_pop(struct harness *h)
{
    struct h_message first = h->messages[0];
    size_t at = 0;

    h->messages[0] = h->messages[--h->messages_count];
    for (;;) {
        size_t least = at;

        for (size_t child = 2 * at + 1;
                child <= 2 * at + 2 && child < h->messages_count; child++) {
            if (h_before(&h->messages[child], &h->messages[least])) {
                least = child;
            }
        }
        if (least == at) {
            return first;
        }
        h_swap(h, at, least);
        at = least;
    }
}

static inline char *h_copy(const char *text)
{
    char *copy = malloc(strlen(text) + 1);

    assert_non_null(copy);
    return strcpy(copy, text);
}

static inline bool h_chance(struct harness *h, unsigned of_a_thousand)
{
    return prng_below(&h->prng, 1000) < of_a_thousand;
}

/* --- invariants --- */

static inline void h_note_outcome(struct harness *h, uint64_t leader,
        uint64_t generation, uint64_t epoch, bool is_committed)
{
    for (size_t i = 0; !h->has_fake_records && i < h->outcomes_count; i++) {
        const struct h_outcome *o = &h->outcomes[i];

        if (o->leader == leader && o->generation == generation &&
                o->epoch == epoch) {
            if (o->is_committed != is_committed) {
                fail_msg("epoch %" PRIu64 " of %" PRIu64 "@%" PRIu64
                         " has two outcomes",
                        epoch, leader, generation);
            }
            return;
        }
    }
    assert_true(h->outcomes_count < H_FACTS_MAX);
    h->outcomes[h->outcomes_count++] =
            (struct h_outcome){leader, generation, epoch, is_committed};
}

static inline const struct h_prepare *h_find_prepare(
        const struct harness *h, uint64_t leader, uint64_t checkpoint_id)
{
    for (size_t i = h->prepares_count; i > 0; i--) {
        const struct h_prepare *p = &h->prepares[i - 1];

        if (p->leader == leader && p->checkpoint_id == checkpoint_id) {
            return p;
        }
    }
    return NULL;
}

static inline void h_note_ack(
        struct harness *h, const struct h_node *n, const char *text)
{
    struct control_ack ack;
    const struct h_prepare *p;

    assert_true(control_read_ack(&h->memory, bytes_text(text), &ack));
    if (!ack.ok || !ack.is_weft || h->has_fake_records) {
        return;
    }
    p = h_find_prepare(h, ack.leader, ack.checkpoint_id);
    if (p == NULL) {
        return; /* made up by a test */
    }
    for (size_t i = 0; i < h->acks_count; i++) {
        const struct h_ack *a = &h->acks[i];

        if (a->member != n->id || a->epoch != ack.epoch) {
            continue;
        }
        if (a->member_generation == n->generation ||
                (n->options.has_disk && a->disk == n->disks)) {
            assert_int_equal(a->leader, ack.leader);
            assert_int_equal(a->leader_generation, p->generation);
        }
        if (a->member_generation == n->generation) {
            return;
        }
    }
    assert_true(h->acks_count < H_FACTS_MAX);
    h->acks[h->acks_count++] = (struct h_ack){n->id, n->generation, n->disks,
            ack.leader, p->generation, ack.epoch};
}

static inline bool h_has_acked(const struct harness *h,
        const struct h_prepare *p, uint64_t member, uint64_t generation)
{
    for (size_t i = 0; i < h->acks_count; i++) {
        const struct h_ack *a = &h->acks[i];

        if (a->member == member && a->member_generation == generation &&
                a->leader == p->leader &&
                a->leader_generation == p->generation && a->epoch == p->epoch) {
            return true;
        }
    }
    return false;
}

static inline void h_note_prepare(
        struct harness *h, const struct control_announcement *a)
{
    struct h_prepare *p = &h->prepares[h->prepares_count++];

    assert_true(h->prepares_count < H_FACTS_MAX);
    assert_true(a->members_count <= H_MEMBERS_MAX);
    *p = (struct h_prepare){.leader = a->leader,
            .generation = a->generation,
            .epoch = a->epoch,
            .checkpoint_id = a->checkpoint_id,
            .members_count = a->members_count};
    memcpy(p->members, a->members, a->members_count * sizeof(uint64_t));
    memcpy(p->generations, a->generations, a->members_count * sizeof(uint64_t));
}

static inline void h_note_announcement(
        struct harness *h, const struct h_node *n, const char *text)
{
    struct control_announcement a;
    const struct h_prepare *p;

    assert_true(control_read_announcement(&h->memory, bytes_text(text), &a));
    assert_true(a.is_weft);
    if (a.phase == CONTROL_PREPARE) {
        h_note_prepare(h, &a);
        return;
    }
    h_note_outcome(
            h, a.leader, a.generation, a.epoch, a.phase == CONTROL_COMMIT);
    if (a.phase != CONTROL_COMMIT || a.leader != n->id) {
        return;
    }
    p = h_find_prepare(h, a.leader, a.checkpoint_id);
    assert_non_null(p);
    for (size_t i = 0; h->is_watched && i < p->members_count; i++) {
        if (p->members[i] != n->id) {
            assert_true(h_has_acked(h, p, p->members[i], p->generations[i]));
        }
    }
}

static inline void h_check(const struct harness *h, const struct h_node *n)
{
    uint64_t since_us;

    if (!n->is_up) {
        return;
    }
    checkpoint_check(&n->cp);
    if (!h->is_watched || !checkpoint_is_running(&n->cp) ||
            n->paused_until_us != 0 || !n->cp.participant.attempt.is_weft) {
        return;
    }
    since_us = checkpoint_history_at(&n->cp.history, 0)->prepared_us;
    if (n->resumed_us > since_us) {
        since_us = n->resumed_us;
    }
    assert_true(h->now_us - since_us <=
                (n->options.align_timeout_ms + 2000) * H_MS + H_STORE_MAX_US);
}
