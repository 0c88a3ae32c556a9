#include "shuffle/exactly_once/severed.h"

#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/sources_sinks/sink.h"

enum {
    RETRY_MS = 200,
};

static bool is_severed(
        const struct shuffle_streams *st, const struct shuffle_stage *stage, uint64_t node)
{
    return st->commit->is_severed != NULL &&
           st->commit->is_severed(st->options.owner, bytes_text(stage->name), node);
}

static bool is_unopened(const struct shuffle_outstream *out)
{
    return out->state == SHUFFLE_OUT_WANTED && !out->was_open;
}

static void review_source(struct shuffle_streams *st, const struct shuffle_source *source)
{
    for (size_t i = 0; i < source->streams_count; i++) {
        struct shuffle_outstream *out = source->streams[i];

        if (out->state == SHUFFLE_OUT_DONE || !is_severed(st, source->stage, out->sink.node)) {
            continue;
        }
        st->must_recheck = true;
        shuffle_streams_request_turn(st);
        if (is_unopened(out)) {
            shuffle_open_send_arm_deadline(st, out);
        } else if (shuffle_commit_needs_mark(out)) {
            (void)shuffle_commit_on_sink_lost(st, out);
        } else {
            shuffle_outstream_finish(st, out);
        }
    }
}

static void review_sink(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state == SHUFFLE_IN_OPEN && is_severed(st, sink->stage, in->source.node)) {
            shuffle_sink_evict(st, sink, "was detached, because another node could not reach it");
            return;
        }
    }
}

void shuffle_severed_review(struct shuffle_streams *st, uint64_t now_ms)
{
    struct shuffle_sink *next;

    shuffle_streams_enter(st, now_ms);
    for (const struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->mode->is_exactly_once) {
            review_source(st, s);
        }
    }
    for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink); sink = next) {
        next = sink->next;
        if (sink->mode->is_exactly_once) {
            review_sink(st, sink);
        }
    }
}

/* A stream that opened during a cut that this node skips would keep its sink waiting for a mark. */
bool shuffle_severed_withholds_open(struct shuffle_streams *st, struct shuffle_outstream *out)
{
    const struct shuffle_stage *stage = out->source->stage;
    bool is_skipped = st->commit->cut.phase != SHUFFLE_PHASE_NONE &&
                      stage_set_has(&st->commit->cut_off_stages, bytes_text(stage->name));

    if (out->was_open || !(is_skipped || is_severed(st, stage, out->sink.node))) {
        return false;
    }
    out->retry_ms = st->now_ms + RETRY_MS;
    shuffle_stage_arm(st, out->source->stage, out->retry_ms);
    return true;
}

bool shuffle_severed_is_cut_off(const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    bool has_stream = false;

    for (const struct shuffle_source *s = stage->sources; s != NULL; s = s->next_of_stage) {
        for (size_t i = 0; i < s->streams_count; i++) {
            const struct shuffle_outstream *out = s->streams[i];

            if (out->state == SHUFFLE_OUT_DONE || !shuffle_commit_needs_mark(out)) {
                continue;
            }
            if (!is_unopened(out) || !is_severed(st, stage, out->sink.node)) {
                return false;
            }
            has_stream = true;
        }
    }
    return has_stream;
}

void shuffle_severed_skip_stages(struct shuffle_streams *st)
{
    struct shuffle_commit *commit = st->commit;

    stage_set_clear(&commit->cut_off_stages);
    for (const struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s == s->stage->sources && shuffle_severed_is_cut_off(st, s->stage)) {
            struct bytes stage = bytes_text(s->stage->name);

            (void)stage_set_add(&commit->cut_off_stages, stage);
            (void)stage_set_add(&commit->cut.skipped_stages, stage);
            /* This keeps the stage's requests for cuts from being urgent. */
            stage_reasons_add(&commit->skipped_by_leader, stage,
                    &(struct shuffle_reason){.code = SHUFFLE_WAIT_DISCONNECTED});
        }
    }
}
