/* Termination detection for jobs. A job is a run of an exactly-once sink whose input is finite.
 *
 * In a *listed* job, the sink lists its sources by name. The job ends when all of them have ended,
 * according to the cluster's table of source names. That table survives the loss of any sink or
 * node. The local copy is up to date once a commit has assigned keys to the sink. If a name is
 * evicted from the table, the job remembers its last state. If an operator removes a name with
 * `weft forget`, that source counts as not ended.
 *
 * The sink accepts an unlisted source only if that source has no name or an auto-generated one.
 * Such sources do not delay the end of the job, and resend their uncommitted records to the next
 * sink.
 *
 * In a *counted* job, the sink states only how many sources must end. The job succeeds only if
 * every source that began during the job has finished. A source has begun once it has a stream to
 * one of the job's sinks, or is granted its name during the job. The grant, or else the next cut,
 * adds the source to the cluster's table of unfinished sources (tables/unfinished.h). A
 * source may be lost before that cut, so each node also keeps its own table of lost sources. Once
 * the sink has no open stream, it checks both tables:
 *
 *  - If a named source is unfinished, the job waits for it.
 *  - If an unfinished source's name was forgotten and has not been used again, the job fails.
 *  - If an unnamed source is unfinished, the job fails. That source counts as ended only if it
 *    began during the sink's present run. Otherwise the sink waits for another source instead.
 *
 * The cluster's table may have dropped sources of the job. The node then relies on its *watch*: it
 * also remembers which sources were running whenever its sink left or arrived, and treats them as
 * lost until they finish. The job fails if a source was dropped before the watch began, or was
 * dropped from the node's own table of lost sources.
 *
 * Any job fails if one of its sources reports incomplete input (SHUFFLE_INCOMPLETE_POSITION). */
#pragma once

#include "shuffle/data_path/sink_state.h"
#include "shuffle/exactly_once/stage_state.h"
#include "shuffle/exactly_once/tables/name_list.h"

enum {
    /* An evicted sink resumes its job if it attaches again within this time. */
    SHUFFLE_REATTACH_MS = 60000,
    SHUFFLE_JOB_NAMES_TEXT_BYTES = 400,
};

/* The reasons why the input of a sink cannot end yet. */
enum shuffle_job_obstacle {
    SHUFFLE_JOB_NO_OBSTACLE,
    /* The node is shutting down before the job is complete, so the sink must fail. */
    SHUFFLE_JOB_LEFT_UNFINISHED,
    SHUFFLE_JOB_MISSING_NAMES, /* A listed source has not ended. */
    SHUFFLE_JOB_OTHER_SOURCES, /* All listed sources have ended, but other streams are open. */
    SHUFFLE_JOB_OPEN_STREAM,
    SHUFFLE_JOB_ENDLESS, /* The sink expects endless input. */
    SHUFFLE_JOB_UNFINISHED_NAME, /* A named source has begun, but is not running. */
    SHUFFLE_JOB_TOO_FEW_SOURCES,
    SHUFFLE_JOB_UNCONFIRMED, /* The sink may not know all sources yet. */
};

/* A *job* is an exactly-once sink with finite input. If the input is endless, it is a *service*. */
static inline bool shuffle_sink_has_job(const struct shuffle_sink *sink)
{
    return sink->stage->commit->job.want > 0;
}

static inline bool shuffle_sink_is_service(const struct shuffle_sink *sink)
{
    return sink->mode->is_exactly_once && !shuffle_sink_has_job(sink);
}

/* --- for job_explain.c --- */

/* A summary of a job's unfinished sources. Each pointer is one example of that kind of source, or
 * NULL. An `awaited` source has a name and may still finish. */
struct shuffle_job_survey {
    const struct shuffle_name *awaited;
    const struct shuffle_name *forgotten;
    const struct shuffle_name *unnamed;
    uint64_t recent_count; /* How many unnamed sources began since the sink was first placed. */
};

/* Summarizes the job's unfinished sources. The result is empty if the sink has an open stream, or
 * is shutting down without finishing the job. */
struct shuffle_job_survey shuffle_job_survey(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Returns the listed source that has the same stage and name as `entry`, or NULL. */
struct shuffle_job_name *shuffle_job_find_listed(
        const struct shuffle_stage *stage, const struct shuffle_name *entry);

/* --- the decision --- */

/* Returns the reason why the sink's input cannot end yet, or SHUFFLE_JOB_NO_OBSTACLE. */
enum shuffle_job_obstacle shuffle_job_find_obstacle(const struct shuffle_sink *sink);

/* True if the sink will receive no more records. */
static inline bool shuffle_job_is_over(const struct shuffle_sink *sink)
{
    return shuffle_job_find_obstacle(sink) == SHUFFLE_JOB_NO_OBSTACLE;
}

/* True if the sink has uncommitted records, or cannot end its job without another commit. */
bool shuffle_job_awaits_commit(const struct shuffle_sink *sink);

/* True if a named source is sending to the job, and only a cut can record that it has begun. */
bool shuffle_job_has_unrecorded_name(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Updates the job from the tables of unfinished and lost sources, and ends the streams that a
 * complete listed job does not need. Returns false if that has freed the sink. Call this before
 * shuffle_job_find_obstacle(). */
bool shuffle_job_review(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Describes in `why` the sources that the job still needs. Returns false if `why` was not set. */
bool shuffle_job_describe_progress(const struct shuffle_sink *sink, struct shuffle_reason *why);

/* If the job waits for a source that is not running, fills in `why` and returns true. The code is
 * SHUFFLE_WAIT_UNFINISHED_SOURCE if that source has begun, and otherwise
 * SHUFFLE_WAIT_MORE_SOURCES. */
bool shuffle_job_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why);

/* Tells a client of the sink if its job has failed. Call this just before the end of its input. */
void shuffle_job_report_failure(
        struct shuffle_streams *st, const struct shuffle_sink *sink, uint32_t client);

/* Sends the states of the listed sources to a worker that has just joined the sink. If the other
 * workers have been told that the job failed, tells the new worker as well. */
void shuffle_job_repeat_status(struct shuffle_streams *st, const struct shuffle_worker *worker);

/* --- jobs that compete for a stage (node/admission/job_turns.h) --- */

/* Hashes a list of names, ignoring their order. Nodes compare these hashes, so the algorithm must
 * not change. */
uint64_t shuffle_job_list_hash(const struct shuffle_job_names *names);

/* Returns SHUFFLE_OPENED_OK if the sink's job accepts the source, and
 * SHUFFLE_OPENED_OTHER_PLACEMENT if not. Returns SHUFFLE_OPENED_FULL if this node does not know the
 * source's name yet, or if the job has ended and the sink is about to. */
enum shuffle_opened_code shuffle_job_admit(const struct shuffle_streams *st,
        const struct shuffle_sink *sink, const struct shuffle_source_id *source);

/* True if all these sources have ended, according to this node's possibly outdated table of names.
 * Their job then only has to publish its files, and need not wait for other jobs. */
bool shuffle_job_seems_finished(const struct shuffle_streams *st, struct bytes stage,
        const struct shuffle_job_names *names);

/* True if a listed job on this node needs exclusive use of the stage. */
bool shuffle_job_wants_turn(const struct shuffle_streams *st, const struct shuffle_stage *stage);

/* --- events of the sink --- */

/* Starts the job of a new sink, or adds a worker to the job of the stage's sink. The list of
 * sources must be valid. If the sink is reattaching after an eviction, the sources that ended
 * earlier still count as ended. An at-most-once sink has no job, and only ends the previous one.
 * Call this before the sink is created. */
void shuffle_job_attach(struct shuffle_streams *st, const struct shuffle_wire_attach *attach);

/* True if the attaching worker expects the same sources as the sink. */
bool shuffle_job_matches(const struct shuffle_sink *sink, const struct shuffle_wire_attach *attach);

/* `is_first` is true if the sink has had no placement since it attached. */
void shuffle_job_on_placed(
        const struct shuffle_streams *st, struct shuffle_sink *sink, bool is_first);

/* Called before a sink whose node is shutting down is removed from its placement. */
void shuffle_job_on_retiring(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Called after each commit that includes this sink, once the sink has been assigned keys.
 *
 * Rule: a job ends only after such a commit. Until then, a sink that has reattached does not know
 * which sources are still running. A stage cannot commit until each running source has opened all
 * its streams, so the commit proves that the sink knows every source on the participating nodes. If
 * a node did not participate, the sink may have to wait for that node's sources to reconnect. */
void shuffle_job_on_commit(
        const struct shuffle_streams *st, struct shuffle_sink *sink, bool has_all_nodes);

/* Returns true if the sink must be told of the stream's lost source, and then fails its job. */
bool shuffle_job_reports_loss(struct shuffle_sink *sink, const struct shuffle_instream *in);

/* Records the eviction, so that a sink that attaches within SHUFFLE_REATTACH_MS resumes the job. A
 * listed job keeps the stage for a few seconds, so that its programs can attach again before
 * another job takes it. */
void shuffle_job_on_evicted(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Called when a sink leaves, before its streams are ended. The active workers of fixed partitions
 * may continue their runs if they attach again soon. */
void shuffle_job_on_sink_left(struct shuffle_streams *st, struct shuffle_sink *sink);

void shuffle_job_close(struct shuffle_job *job);

/* --- fixed partitions --- */

/* Saves the count of ended sources when a partition's worker detaches. */
void shuffle_job_suspend_run(const struct shuffle_streams *st, const struct shuffle_worker *worker);

/* Adds the run of a worker that has been granted its partition to the job. The worker's count of
 * ended sources becomes the larger of the reported count and the saved count. */
void shuffle_job_resume_run(const struct shuffle_streams *st, struct shuffle_worker *worker);

/* --- events of the sources --- */

void shuffle_job_on_source_finished(const struct shuffle_instream *in);

/* Records the loss of the stream's source. Call this before the stream changes its state. */
void shuffle_job_on_source_lost(struct shuffle_streams *st, const struct shuffle_instream *in);

/* Appends an entry to `list` for each source of the sink that has begun or ended. The cut `cut_id`
 * applies these entries to the table of unfinished sources. */
void shuffle_job_add_notes(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        uint64_t cut_id, struct shuffle_names *list);

/* Called after each epoch, because the epoch may have changed the tables of source names and of
 * unfinished sources. */
void shuffle_job_on_epoch(struct shuffle_streams *st);

/* Called when a name is removed from the table of source names. A source that had ended still
 * counts as ended, unless an operator removed it with `weft forget`. */
void shuffle_job_on_name_removed(struct shuffle_streams *st, const struct shuffle_name *name);
