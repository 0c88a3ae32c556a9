/* The text form of a sample (state/sample.h), in which the sampler sends it to the other nodes. The
 * format is in docs/internals/wire.md, "Samples". */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

/* Diagnoses the stages of a completed view, and returns the text of their sample, which the caller
 * frees. If it would be longer than `bytes_max`, stages are left out, beginning with those that
 * have no fault, and the sample says so. */
char *pipeline_sample_write(
        const struct node *n, const struct pipeline_view *view, size_t bytes_max);

/* Returns the sample in a text that has arrived at `now_ms`, or NULL if the text is not a sample.
 * The text is not trusted, and invalid stages are skipped. Free the result with sample_free. */
struct sample *pipeline_sample_read(struct bytes text, uint64_t now_ms);
