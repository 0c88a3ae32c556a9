#include "node/core/cluster/stream_use.h"

#include "node/commit/state/stages.h"
#include "shuffle/endpoint/sink.h"
#include "shuffle/flow/instream.h"
#include "shuffle/flow/outstream.h"
#include "shuffle/flow/sink_state.h"
#include "shuffle/flow/source_state.h"
#include "shuffle/flow/stage.h"

enum {
    /* A stream is stalled when it has made no progress for this long. */
    STALLED_MS = 2000,
};

static void add_stalled(
        struct stage_reasons *stalled, const struct shuffle_stage *stage, uint64_t peer)
{
    stage_reasons_add(stalled, bytes_text(stage->name),
            &(struct shuffle_reason){.code = SHUFFLE_WAIT_DISCONNECTED, .node = peer});
}

/* A source does not know the mode of its stage before it has learned the placement. */
static bool needs_epochs(const struct node *n, const struct shuffle_source *source)
{
    return !shuffle_source_is_lingering(source) &&
           (source->mode->is_exactly_once || (!shuffle_source_is_established(source) &&
                                                     commit_stages_lack_placement(&n->commit)));
}

static bool is_stalled(const struct node *n, const struct shuffle_outstream *out)
{
    if (out->state != SHUFFLE_OUT_OPEN) {
        return out->state != SHUFFLE_OUT_DONE;
    }
    return out->acked_records < out->routed_records && n->now_ms >= out->progress_ms + STALLED_MS;
}

/* Adds the stages with a stalled outgoing stream, and returns whether any source needs epochs. */
static bool check_sources(const struct node *n, struct stage_reasons *stalled)
{
    bool is_in_use = false;

    for (const struct shuffle_source *s = n->streams.sources; s != NULL; s = s->next) {
        if (!needs_epochs(n, s)) {
            continue;
        }
        is_in_use = true;
        for (size_t i = 0; i < s->streams_count; i++) {
            if (s->streams[i]->sink.node != n->options.id && is_stalled(n, s->streams[i])) {
                add_stalled(stalled, s->stage, s->streams[i]->sink.node);
            }
        }
    }
    return is_in_use;
}

/* A sink cannot tell a quiet source from a stalled one, unless the source's node reports this node
 * as unreachable. Returns whether any sink needs epochs. */
static bool check_sinks(const struct node *n, struct stage_reasons *stalled)
{
    bool is_in_use = false;

    for (const struct shuffle_sink *sink = n->streams.sinks; sink != NULL; sink = sink->next) {
        if (!sink->mode->is_exactly_once) {
            continue;
        }
        is_in_use |= shuffle_sink_has_open_stream(sink) || !shuffle_sink_is_fully_committed(sink);
        for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
            if (n->now_ms >= sink->stage->last_commit_ms + STALLED_MS &&
                    commit_links_is_reported_by(&n->commit, in->source.node)) {
                add_stalled(stalled, sink->stage, in->source.node);
            }
        }
    }
    return is_in_use;
}

void node_report_stream_use(struct node *n)
{
    struct stage_reasons stalled = {.items = NULL};
    bool has_source = check_sources(n, &stalled);
    bool has_sink = check_sinks(n, &stalled);

    commit_set_stream_use(&n->commit, has_source || has_sink, &stalled);
    stage_reasons_clear(&stalled);
}
