/* Scripted programs at the local sockets of simulated nodes (cluster.h).
 *
 * Unlike the simulator's `weft send` and `weft recv`, they keep all that their node reports,
 * and the test decides how many records they send or ack in each step of 10 ms. A sink reads
 * all that its credit allows, whatever it acks.
 *
 * The simulator checks their records and marks (sim/check.c). They check the node's side
 * of the local protocol: credit, record numbers, sizes of frames, and counts in reports. */
#pragma once

#include "shuffle/wire/record.h"
#include "tests/sim/harness.h"

enum {
    SCRIPT_STEP_MS = 10,
    SCRIPT_ENDLESS = 200000, /* records that outlast a test */
    SCRIPT_ROWS_MAX = 8,
};

struct script {
    struct world_program *program;
    struct script *next;
    bool is_sink;
    uint8_t format;
    size_t pace; /* records sent or acked in a step; SIZE_MAX: a full frame, or all */
    uint64_t step_us; /* of the next step */

    /* Reports of the node. */
    int state; /* of the latest STATE; -1: none */
    char state_text[512];
    struct shuffle_wire_reason reason; /* of the latest REASON */
    uint64_t attached_us; /* of the first one */
    unsigned fails;
    int fail_code; /* of the latest FAIL, as the next two */
    char fail_text[512];
    uint64_t fail_taken;
    unsigned outcomes[4]; /* by code */
    uint64_t outcome_checkpoint; /* of the latest OUTCOME */
    char outcome_text[SHUFFLE_REASON_BYTES];
    bool has_drained; /* MARK with DRAIN: sent by a source, received by a sink */
    bool is_done; /* DONE: received by a source, sent by a sink */
    bool is_closed; /* by the node */

    /* Of a source. */
    uint32_t number; /* at its node */
    uint64_t to_node; /* set by a test that checks where the records of a direct source go */
    uint64_t total; /* records before the end of its input */
    uint64_t sent;
    uint64_t read; /* of these, by the node */
    size_t record_bytes; /* at least 16 */
    /* the sink whose records it forwards, or NULL */
    const struct script *input;
    struct shuffle_summary_row rows[SCRIPT_ROWS_MAX];
    size_t rows_count;

    /* Of a sink. */
    uint64_t sender; /* The node in the latest SENDER. */
    uint64_t received;
    uint64_t received_bytes;
    uint64_t confirmed;
    uint64_t limit; /* its credit, in bytes since the start */
    uint32_t grant_flags;
    size_t echoed; /* marks */
    bool is_mute; /* echoes no mark */
    unsigned lost; /* sources that were reported lost */
    /* the source that forwards its records, or NULL */
    const struct script *output;
};

/* All scripts of the cluster, the latest first. */
extern struct script *scripts;

/* Each attaches a program, which takes 1 ms. `want` is the number of sources or sinks to
 * wait for. A sink of script_attach has no credit; records have 32 bytes. */
struct script *script_attach(
        uint64_t node, uint8_t role, uint8_t format, uint32_t want, const char *stage);
struct script *script_sink(uint64_t node, const char *stage, uint32_t want);
/* The sink of a peer's handle, for the records of ordinary sources. Its GRANTs have `flags`. */
struct script *script_handle(uint64_t node, const char *stage, uint32_t flags);
struct script *script_source(uint64_t node, const char *stage, uint32_t want, uint64_t total);
/* An endless source for the node whose id is `to`. A valid one has an empty `name`. */
struct script *script_direct_source(
        uint64_t node, const char *stage, const char *name, const char *to);
/* `weft recv | weft send`: the sink acks the records that this source has sent. */
struct script *script_relay(struct script *sink, const char *stage);
void script_free_all(void);

/* The program closes its socket, which takes 1 ms. */
void script_leave(struct script *s);
/* Sends a sink's ack with this credit. */
void script_grant(struct script *sink, uint64_t limit);

/* Passes a frame to the node's streams at once, and returns whether they accept it. */
bool script_inject(const struct script *s, uint8_t tag, struct bytes payload);
/* Injects the source's next DATA, like the rest of a read: also if the node has stopped
 * reading. */
void script_inject_records(struct script *source);

/* Injects FAIL, as on Ctrl-C, and settles. */
void script_cancel(const struct script *s);

/* The key and body of a record, valid until the next call. */
struct bytes script_body(const struct script *source, uint64_t number);

/* The number of the source's records at this sink. */
uint64_t script_records_from(const struct script *sink, const struct script *source);
/* The sums of a source's rows. */
struct shuffle_summary_row script_summary(const struct script *source);

static inline bool script_is_attached(const struct script *s)
{
    return !world_has_ended(s->program);
}

static inline bool script_has_succeeded(const struct script *s)
{
    return s->is_closed && s->is_done && s->fails == 0;
}
