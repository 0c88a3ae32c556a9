/* A sample: the state, counters and backlog of the cluster's stages at one moment.
 *
 * It is the compact result of a gathering, and every node holds the latest one (sampling.h). The
 * metrics and the timeline are made from it. The sampler sends it to the other nodes in the format
 * of docs/internals/queries.md, "Samples". */
#pragma once

#include "node/monitor/stages/diagnose.h"

enum {
    SAMPLE_INTERVAL_MS = 5000,
    /* An older sample is not exported. This is enough time to replace a sampler that has died. */
    SAMPLE_EXPIRY_MS = 20000,
};

/* The figures of a stage that the timeline keeps. Each may be ROW_UNKNOWN. */
struct sample_figures {
    uint64_t batches;
    uint64_t bytes;
    uint64_t waiting_records;
    uint64_t processed_per_minute;
    uint64_t wait_percent; /* The largest share of its time that a peer waits for another. */
    uint64_t alignment_ms; /* The longest of the peers' latest alignments. */
};

struct sample_stage {
    char name[SHUFFLE_STAGE_MAX + 1];
    enum monitor_state state;
    struct bytes cause; /* Unless the state is a fault, it is at most a remark about peers. */
    struct bytes summary; /* The cause of a fault, as the list of faults words it. */
    uint64_t stuck_peer; /* The node of a peer that is unresponsive or blocking, or 0. */
    bool is_peer_blocking;
    /* How long the stage has been stalled, or `stuck_peer` unresponsive. It may be ROW_UNKNOWN. */
    uint64_t stuck_ms;
    uint64_t counters_id; /* Counters can be compared only between samples with the same id. */
    uint64_t records_in;
    uint64_t records_out;
    struct sample_figures figures;
};

extern const struct row_field sample_stage_fields[];

struct sample {
    uint64_t taken_ms;
    bool is_truncated; /* Stages were left out, beginning with those that have no fault. */
    size_t stages_count;
    struct sample_stage stages[]; /* Sorted by name. */
};

/* Frees the sample and its causes. `sample` may be NULL. */
void sample_free(struct sample *sample);

/* Returns the stage, or NULL if the sample does not contain it or is NULL. */
const struct sample_stage *sample_find(const struct sample *sample, struct bytes name);

/* Returns the node's latest sample, or an empty sample if it has none or that has expired. */
const struct sample *sample_current(const struct node *n);

/* Diagnoses the stages of a completed view, and returns the text of their sample, which the caller
 * frees. If it would be longer than `bytes_max`, stages are left out, beginning with those that
 * have no fault, and the sample says so. */
char *sample_write(const struct node *n, const struct monitor_view *view, size_t bytes_max);

/* Returns the sample in a text that has arrived at `now_ms`, or NULL if the text is not a sample.
 * The text is not trusted, and invalid stages are skipped. Free the result with sample_free. */
struct sample *sample_read(struct bytes text, uint64_t now_ms);
