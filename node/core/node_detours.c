/* Connects the detours of the commit core (agreement/commit/state/detours.h) to gossip and
 * streams. */
#include "node/core/node_internal.h"

#include "agreement/commit/state/detours.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/severed.h"

static bool is_severed(const void *commit, struct bytes stage, uint64_t node)
{
    return commit_detours_is_severed(commit, stage, node);
}

void node_publish_detours(struct node *n)
{
    struct control_stage_count sources[COMMIT_STAGES_MAX];
    struct control_stage_count jobs[COMMIT_STAGES_MAX];
    struct control_detours local = {.sources = sources, .jobs = jobs};

    for (size_t i = 0; i < n->commit.decided.placements_count; i++) {
        struct bytes name = bytes_text(n->commit.decided.placements[i].stage);
        const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, name);

        if (stage != NULL && stage->sources_count > 0) {
            sources[local.sources_count++] =
                    (struct control_stage_count){name, stage->sources_count};
        }
    }
    for (const struct shuffle_sink *s = n->streams.sinks; s != NULL; s = s->next) {
        if (shuffle_sink_has_job(s) && local.jobs_count < COMMIT_STAGES_MAX) {
            jobs[local.jobs_count++] =
                    (struct control_stage_count){bytes_text(s->stage->name), s->stage->job.want};
        }
    }
    if (commit_detours_publish(&n->commit, n->now_ms, &local)) {
        node_publish_epochs_if_changed(n);
    }
}

void node_review_detours(struct node *n)
{
    if (n->reviewed_round_ms == n->commit.links.round_ms) {
        return;
    }
    n->reviewed_round_ms = n->commit.links.round_ms;
    node_publish_detours(n);
    if (commit_self(&n->commit)->epochs->detours.avoided_count > 0) {
        n->streams.commit->is_severed = is_severed;
        n->streams.commit->links = &n->commit;
        shuffle_severed_review(&n->streams, n->now_ms);
    }
}
