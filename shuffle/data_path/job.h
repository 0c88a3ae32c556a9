/* Termination detection for jobs. A job is a run of an exactly-once sink whose input is finite. The
 * sink either lists the names of its sources, or states only their number.
 *
 * A *listed* job ends when the cluster's table of source names shows that every listed source has
 * ended. That table outlasts any sink or node, and is current once a commit has assigned keys to
 * the sink. If a name is evicted from the table, the job remembers its last state. An attaching
 * sink also reports the states that it remembers. A name that an operator has forgotten leaves a
 * tombstone (shuffle/tables/unfinished.h), and counts as not ended. The sink refuses sources with
 * other names, but accepts unnamed sources and generated names. These sources do not delay the end
 * of the job, and resend their uncommitted records to the next sink.
 *
 * A *counted* job ends when enough sources have ended, and succeeds only if every source that began
 * during the job has finished. A source has begun once it has a stream to one of the job's sinks.
 * The next cut records that fact in the cluster's table of unfinished sources
 * (shuffle/tables/unfinished.h), so it outlasts any sink or node. A source may be lost before that
 * cut, so each node also keeps a table of the losses that its own sinks have seen.
 *
 * When a sink has no open stream, each source of its job that is still in one of these tables has
 * this effect:
 *
 *   with a name            The job waits until that name has ended.
 *   with a forgotten name  The job fails, unless the name is used again before the job ends.
 *   without a name         The job fails. The source counts as ended only if it began during the
 *                          present run of the sink, because a resumed sink expects another source.
 *
 * Any job fails if one of its sources ends with the position SHUFFLE_INCOMPLETE_POSITION. */
#pragma once

#include "shuffle/data_path/sink_state.h"
#include "shuffle/tables/name_list.h"

enum {
    /* An evicted sink resumes its job if it attaches again within this time. */
    SHUFFLE_REATTACH_MS = 60000,
};

/* What keeps the input of a sink from ending. */
enum shuffle_job_obstacle {
    SHUFFLE_JOB_NO_OBSTACLE,
    /* The node is shutting down before the job is complete, so the sink must fail. */
    SHUFFLE_JOB_LEFT_UNFINISHED,
    SHUFFLE_JOB_MISSING_NAMES, /* A listed source has not ended. */
    SHUFFLE_JOB_OTHER_SOURCES, /* All listed sources have ended, but other streams are open. */
    SHUFFLE_JOB_OPEN_STREAM,
    SHUFFLE_JOB_ENDLESS, /* The sink has set no number of sources, so it never ends. */
    SHUFFLE_JOB_UNFINISHED_NAME, /* A named source has begun, but is not running. */
    SHUFFLE_JOB_TOO_FEW_SOURCES,
    SHUFFLE_JOB_UNCONFIRMED, /* The sink may not know all sources yet. */
};

/* --- the decision --- */

/* Returns what, if anything, keeps the sink's input from ending. The result is used both to decide
 * when to end the input and to tell the client why it is waiting. */
enum shuffle_job_obstacle shuffle_job_find_obstacle(const struct shuffle_sink *sink);

/* True if the sink will receive no more records. */
static inline bool shuffle_job_is_over(const struct shuffle_sink *sink)
{
    return shuffle_job_find_obstacle(sink) == SHUFFLE_JOB_NO_OBSTACLE;
}

/* True if the sink needs a commit, for its records or in order to end its job. */
bool shuffle_job_awaits_commit(const struct shuffle_sink *sink);

/* Updates the job from the tables of unfinished and lost sources. Call this before
 * shuffle_job_find_obstacle(). */
void shuffle_job_review(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Describes in `why` the sources that the job still needs. Returns false if it set no reason. */
bool shuffle_job_describe_progress(const struct shuffle_sink *sink, struct shuffle_reason *why);

/* If the job waits for a source that is not running, fills in `why` and returns true. The code is
 * SHUFFLE_WAIT_UNFINISHED_SOURCE if that source has begun, and otherwise
 * SHUFFLE_WAIT_MORE_SOURCES. */
bool shuffle_job_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why);

/* Tells the client if its job has failed. Call this just before the end of its input. */
void shuffle_job_report_failure(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Sends a new worker of a listed job the states of the listed sources, and the job's failure if
 * that has already been reported. */
void shuffle_job_repeat_status(
        struct shuffle_streams *st, const struct shuffle_sink *sink, uint32_t client);

/* --- jobs that compete for a stage (node/admission/job_turns.h) --- */

/* Hashes a list of names, ignoring their order. Nodes compare these hashes, so the algorithm must
 * not change. */
uint64_t shuffle_job_list_hash(const struct shuffle_job_names *names);

/* Returns SHUFFLE_OPENED_OK if the sink's job accepts the source, SHUFFLE_OPENED_OTHER_PLACEMENT if
 * it never will, and SHUFFLE_OPENED_FULL if this node has yet to learn the source's name. */
enum shuffle_opened_code shuffle_job_admit(const struct shuffle_streams *st,
        const struct shuffle_sink *sink, const struct shuffle_source_id *source);

/* True if this node's table of names, which may be outdated, shows that all these sources have
 * ended. Such a job only has to publish its files, so it need not wait for later jobs. */
bool shuffle_job_seems_finished(const struct shuffle_streams *st, struct bytes stage,
        const struct shuffle_job_names *names);

/* True if a listed job on this node needs exclusive use of the stage. */
bool shuffle_job_wants_turn(const struct shuffle_streams *st, const struct shuffle_stage *stage);

/* Keeps the stage reserved for the job of a sink that is being evicted, so that no other job takes
 * it while the sink's programs reattach. */
void shuffle_job_keep_turn(const struct shuffle_streams *st, struct shuffle_sink *sink);

/* --- events of the sink --- */

/* Begins the run of a new sink, whose list of sources must be valid. A sink that attaches again
 * after an eviction continues its run, with the sources that had already ended. */
void shuffle_job_begin(const struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_attach *attach);

/* Makes the job count every named source that ends after `epoch`, even a source that had no stream
 * to this sink. If this is called more than once, the earliest epoch is used. */
void shuffle_job_count_names_since(
        const struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t epoch);

/* True if the attaching worker waits for the same sources as the sink. */
bool shuffle_job_matches(const struct shuffle_sink *sink, const struct shuffle_wire_attach *attach);

void shuffle_job_on_worker_joined(const struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_attach *attach);

void shuffle_job_on_placed(struct shuffle_sink *sink);

/* Called before a sink whose node is shutting down is removed from its placement. */
void shuffle_job_on_retiring(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Called after a commit that included this sink, if the sink has been assigned keys.
 *
 * Rule: a job ends only after such a commit, because a sink that attaches again does not know which
 * sources are still running. A stage cannot commit until each running source has opened all its
 * streams, so the commit proves that the sink knows every source on the participating nodes. If a
 * node did not participate, the sink may also wait for that node's sources to reconnect. */
void shuffle_job_on_commit(
        const struct shuffle_streams *st, struct shuffle_sink *sink, bool has_all_nodes);

/* Clears `may_lack_sources`, so that the job can end without another commit. This is safe if the
 * sink knows all running sources, or if it lists its sources and has been assigned its keys. */
void shuffle_job_confirm(struct shuffle_sink *sink);

/* Notes that a lost source was reported to the sink. `is_told_to_all` is false if some of its
 * workers missed the report. */
void shuffle_job_on_loss_reported(struct shuffle_sink *sink, bool is_told_to_all);

/* Records the eviction, so that a sink that attaches within SHUFFLE_REATTACH_MS resumes the job. */
void shuffle_job_on_evicted(const struct shuffle_streams *st, struct shuffle_sink *sink);

/* Called before the streams of a departing sink are ended. */
void shuffle_job_on_sink_left(struct shuffle_sink *sink);

void shuffle_job_close(struct shuffle_job *job);

/* --- fixed partitions --- */

/* Saves the count of ended sources when the worker of a partition is detached. */
void shuffle_job_suspend_run(const struct shuffle_streams *st, struct shuffle_job *job,
        uint32_t index, uint32_t partitions, uint64_t ended);

/* Restores the count of ended sources when the worker of a partition attaches again. Returns the
 * larger of the worker's own count, `ended`, and any matching count that shuffle_job_suspend_run
 * has saved. Also raises the job's count to that value. */
uint64_t shuffle_job_resume_run(struct shuffle_job *job, uint32_t index, uint32_t partitions,
        uint64_t attached_ms, uint64_t ended);

/* --- events of the sources --- */

void shuffle_job_on_source_finished(const struct shuffle_instream *in);

/* Records the loss of the stream's source. Call this before the stream changes its state. */
void shuffle_job_on_source_lost(struct shuffle_streams *st, const struct shuffle_instream *in);

/* Appends to `list` the changes that this cut makes to the table of unfinished sources: one entry
 * for each source of the sink that has begun or ended. */
void shuffle_job_add_notes(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        uint64_t cut_id, struct shuffle_names *list);

/* Called after each epoch, which may have changed the tables. */
void shuffle_job_on_epoch(struct shuffle_streams *st);

/* Called when a name is removed from the table of source names. A source that had ended still
 * counts as ended, unless an operator removed it with `weft forget`. */
void shuffle_job_on_name_removed(struct shuffle_streams *st, const struct shuffle_name *name);
