/* The sentences that say what a job is waiting for (job.h). They decide nothing. */
#include <inttypes.h>

#include "shuffle/data_path/context.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/job.h"

bool shuffle_job_describe_progress(const struct shuffle_sink *sink, struct shuffle_reason *why)
{
    const struct shuffle_job *job = &sink->stage->commit->job;
    uint64_t ended = job->ended_count + job->named_count;
    char names[SHUFFLE_JOB_NAMES_TEXT_BYTES];

    if (!shuffle_sink_has_job(sink) || shuffle_sink_is_ending(sink)) {
        return false;
    }
    if (job->listed != NULL) {
        return job->missing_count > 0 &&
               shuffle_reason_set(why, SHUFFLE_WAIT_MORE_SOURCES, 0,
                       "waiting for %zu of the %" PRIu32 " listed sources: %s", job->missing_count,
                       job->want,
                       shuffle_job_names_describe(
                               job->listed, SHUFFLE_NAME_MISSING, names, sizeof(names)));
    }
    return ended > 0 && ended < job->want &&
           shuffle_reason_set(why, SHUFFLE_WAIT_MORE_SOURCES, 0,
                   "waiting for another source: %" PRIu64 " of %" PRIu32 " sources %s ended", ended,
                   job->want, ended == 1 ? "has" : "have");
}

/* True if the source that holds the name has an open stream to the sink. */
static bool is_sending(const struct shuffle_sink *sink, const struct shuffle_name *entry)
{
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state == SHUFFLE_IN_OPEN && shuffle_name_is_held_by(entry, &in->source)) {
            return true;
        }
    }
    return false;
}

/* Explains which listed sources the job is waiting for. Sources that have not started are not
 * reported while another listed source is sending. */
static bool explain_missing_names(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why)
{
    bool has_running_source = false;

    for (size_t i = 0; i < st->commit->names->count; i++) {
        const struct shuffle_name *entry = &st->commit->names->items[i];
        const struct shuffle_job_name *item = shuffle_job_find_listed(sink->stage, entry);

        if (item == NULL || entry->ended != 0) {
            continue;
        }
        if (!is_sending(sink, entry)) {
            return shuffle_reason_set(why, SHUFFLE_WAIT_UNFINISHED_SOURCE, 0,
                    "waiting for the source \"%s\", which has begun but is not sending; if it has "
                    "exited, run it again",
                    item->text);
        }
        has_running_source = true;
    }
    return !has_running_source && shuffle_job_describe_progress(sink, why);
}

bool shuffle_job_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why)
{
    const struct shuffle_job_survey survey = shuffle_job_survey(st, sink);
    enum shuffle_job_obstacle obstacle = shuffle_job_find_obstacle(sink);

    if (shuffle_sink_is_ending(sink)) {
        return false;
    }
    if (obstacle == SHUFFLE_JOB_MISSING_NAMES) {
        return explain_missing_names(st, sink, why);
    }
    if (obstacle == SHUFFLE_JOB_UNFINISHED_NAME && survey.awaited != NULL) {
        struct bytes name = survey.awaited->name;

        return shuffle_reason_set(why, SHUFFLE_WAIT_UNFINISHED_SOURCE, 0,
                "waiting for the source \"%.*s\"%s, which began in this job and has not finished; "
                "run it again, or give it up with: weft forget source %s %.*s",
                (int)name.size, (const char *)name.data,
                shuffle_name_is_generated(survey.awaited) ? " (a pipe or weft send --from)" : "",
                sink->stage->name, (int)name.size, (const char *)name.data);
    }
    if (obstacle == SHUFFLE_JOB_TOO_FEW_SOURCES && survey.forgotten != NULL) {
        return shuffle_reason_set(why, SHUFFLE_WAIT_UNFINISHED_SOURCE, 0,
                "waiting for a source in place of \"%.*s\", which was forgotten; send its input "
                "under that name, or let the job fail with: weft send %s /dev/null",
                (int)survey.forgotten->name.size, (const char *)survey.forgotten->name.data,
                sink->stage->name);
    }
    return obstacle == SHUFFLE_JOB_TOO_FEW_SOURCES && shuffle_job_describe_progress(sink, why);
}
