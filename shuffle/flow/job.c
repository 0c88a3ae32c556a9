#include "shuffle/flow/job.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/error.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/flow/context.h"
#include "shuffle/flow/send.h"
#include "shuffle/state/unfinished.h"
#include "shuffle/wire/passed_position.h"

enum {
    /* The most sources that a sink reports as new in one cut. The others follow in later cuts. */
    NEW_SOURCES_MAX = 128,
};

/* True if the job must not succeed while a source that began in it is unfinished. */
static bool tracks_sources(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return shuffle_sink_has_job(sink) && !st->options.allows_partial_jobs;
}

/* A client that does not state when its job began has a job from its first placement on. */
static bool is_in_job(const struct shuffle_sink *sink, struct bytes stage, uint64_t epoch)
{
    const struct shuffle_job *job = &sink->stage->job;
    uint64_t first = job->counts_names ? job->names_since + 1 : job->first_epoch;

    return first != 0 && epoch >= first && bytes_equal_text(stage, sink->stage->name);
}

static bool has_enough_sources(const struct shuffle_job *job)
{
    return job->want > 0 && job->ended_count + job->named_count >= job->want;
}

static const struct shuffle_name *find(
        const struct shuffle_names *table, const struct shuffle_name *name)
{
    return shuffle_names_find(table, name->stage, name->name);
}

/* ---- events of the sources ---- */

void shuffle_job_add_notes(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        uint64_t cut_id, struct shuffle_names *list)
{
    size_t room = tracks_sources(st, sink) ? NEW_SOURCES_MAX : 0;

    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        char text[SHUFFLE_NOTE_NAME_BYTES];
        const struct shuffle_name *entry;
        struct shuffle_name note;

        if (in->mark.cut_id != cut_id || (room == 0 && !in->mark.is_final)) {
            continue;
        }
        note = shuffle_unfinished_note(bytes_text(sink->stage->name), &in->source, text);
        entry = shuffle_unfinished_find(st->options.unfinished, st->options.names, &note);
        if (in->mark.is_final && entry != NULL && entry->node != 0) {
            note.ended = in->mark.epoch;
            shuffle_names_set(list, &note);
        } else if (!in->mark.is_final &&
                   (entry == NULL || !is_in_job(sink, entry->stage, entry->began))) {
            shuffle_names_set(list, &note);
            room--;
        }
    }
}

void shuffle_job_on_source_finished(const struct shuffle_instream *in)
{
    struct shuffle_job *job = &in->sink->stage->job;

    if (!job->counts_names || !shuffle_source_has_name(&in->source)) {
        job->ended_count++;
        job->finished_count++;
    }
}

static void wake(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    shuffle_programs_wake_sink(st, sink);
    st->is_unsettled = true;
}

/* A named source can be resumed, so its loss does not count as its end. */
void shuffle_job_on_source_lost(struct shuffle_streams *st, const struct shuffle_instream *in)
{
    struct shuffle_stage *stage = in->sink->stage;
    char text[SHUFFLE_NOTE_NAME_BYTES];
    const struct shuffle_name note =
            shuffle_unfinished_note(bytes_text(stage->name), &in->source, text);

    if (in->state != SHUFFLE_IN_OPEN) {
        return;
    }
    if (!shuffle_source_has_name(&in->source)) {
        stage->job.ended_count++;
    }
    if (tracks_sources(st, in->sink)) {
        shuffle_unfinished_apply(
                &stage->job.lost_sources, st->options.names, &note, in->sink->placement.epoch);
        wake(st, in->sink);
    }
}

/* The count never falls, although a name may begin again. */
static void count_names(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    struct shuffle_job *job = &sink->stage->job;
    uint64_t count = 0;

    for (size_t i = 0; job->counts_names && i < st->options.names->count; i++) {
        const struct shuffle_name *name = &st->options.names->items[i];

        if (is_in_job(sink, name->stage, name->ended)) {
            count++;
        }
    }
    job->named_count = MAX(job->named_count, count);
}

void shuffle_job_on_epoch(struct shuffle_streams *st)
{
    for (struct shuffle_sink *sink = st->sinks; sink != NULL; sink = sink->next) {
        if (shuffle_sink_has_job(sink)) {
            count_names(st, sink);
            wake(st, sink);
        }
    }
}

void shuffle_job_on_name_removed(struct shuffle_streams *st, const struct shuffle_name *name)
{
    struct shuffle_stage *stage = shuffle_stage_find(st, name->stage);

    if (stage == NULL || name->ended == 0) {
        return;
    }
    shuffle_unfinished_remove(&stage->job.lost_sources, name);
    if (stage->sink != NULL && stage->job.named_count > 0 && name->ended > stage->job.names_since) {
        stage->job.named_count--;
        stage->job.ended_count++;
    }
    shuffle_job_on_epoch(st);
}

/* ---- events of the sink ---- */

/* True if the stage has an unnamed source that has neither finished nor been lost at this node. */
static bool may_have_running_source(
        const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    for (size_t i = 0; i < st->options.unfinished->count; i++) {
        const struct shuffle_name *entry = &st->options.unfinished->items[i];

        if (entry->node != 0 && bytes_equal_text(entry->stage, stage->name) &&
                find(&stage->job.lost_sources, entry) == NULL) {
            return true;
        }
    }
    return false;
}

void shuffle_job_count_names_since(
        const struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t epoch)
{
    struct shuffle_job *job = &sink->stage->job;

    if (!job->counts_names || epoch < job->names_since) {
        job->counts_names = true;
        job->names_since = epoch;
        count_names(st, sink);
    }
}

/* The options of a partition's worker apply only once its claim is granted. */
void shuffle_job_begin(const struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_attach *attach)
{
    struct shuffle_job *job = &sink->stage->job;
    const struct shuffle_job before = *job;

    *job = (struct shuffle_job){.want = attach->want,
            .may_lack_sources = sink->mode->is_exactly_once,
            .had_running_source = before.had_running_source,
            .lost_sources = before.lost_sources,
            .suspended_runs = before.suspended_runs};
    if (attach->role == SHUFFLE_ROLE_PARTITION) {
        return;
    }
    job->ended_count = attach->options.ended;
    if (sink->mode->is_exactly_once && before.evicted_ms != 0 && job->want == before.want &&
            st->now_ms < before.evicted_ms + SHUFFLE_REATTACH_MS) {
        job->first_epoch = before.first_epoch;
        job->ended_count = MAX(job->ended_count, before.ended_count);
        job->may_lack_sources = job->had_running_source || !has_enough_sources(job) ||
                                may_have_running_source(st, sink->stage);
    }
    if (attach->options.has_since) {
        shuffle_job_count_names_since(st, sink, attach->options.since);
    }
}

void shuffle_job_on_worker_joined(struct shuffle_sink *sink)
{
    sink->stage->job.has_reported_loss = false;
}

void shuffle_job_on_placed(struct shuffle_sink *sink)
{
    if (sink->stage->job.first_epoch == 0) {
        sink->stage->job.first_epoch = sink->placement.epoch;
    }
}

void shuffle_job_confirm(struct shuffle_sink *sink)
{
    sink->stage->job.may_lack_sources = false;
}

void shuffle_job_on_commit(
        const struct shuffle_streams *st, struct shuffle_sink *sink, bool has_all_nodes)
{
    bool may_be_resumed = sink->stage->job.had_running_source || !sink->status.had_source;

    if (has_all_nodes || !may_be_resumed ||
            st->now_ms >= sink->attached_ms + shuffle_streams_reconnect_ms(st)) {
        shuffle_job_confirm(sink);
    }
}

void shuffle_job_on_loss_reported(struct shuffle_sink *sink, bool is_told_to_all)
{
    /* The run has failed, and must be able to end even if the cluster can no longer commit. */
    shuffle_job_confirm(sink);
    sink->stage->job.has_reported_loss = is_told_to_all;
}

void shuffle_job_on_evicted(const struct shuffle_streams *st, struct shuffle_sink *sink)
{
    sink->stage->job.evicted_ms = st->now_ms + 1;
}

void shuffle_job_on_sink_left(struct shuffle_sink *sink)
{
    struct shuffle_job *job = &sink->stage->job;

    job->had_running_source = job->may_lack_sources || shuffle_sink_has_open_stream(sink);
}

void shuffle_job_close(struct shuffle_job *job)
{
    shuffle_names_clear(&job->lost_sources);
    free(job->suspended_runs);
}

/* ---- fixed partitions ---- */

void shuffle_job_suspend_run(const struct shuffle_streams *st, struct shuffle_job *job,
        uint32_t index, uint32_t partitions, uint64_t ended)
{
    if (job->suspended_runs == NULL) {
        job->suspended_runs = xcalloc(SHUFFLE_PARTITIONS_MAX, sizeof(*job->suspended_runs));
    }
    job->suspended_runs[index] = (struct shuffle_suspended_run){.ended = ended,
            .want = job->want,
            .partitions = partitions,
            .until_ms = st->now_ms + SHUFFLE_REATTACH_MS};
}

uint64_t shuffle_job_resume_run(struct shuffle_job *job, uint32_t index, uint32_t partitions,
        uint64_t attached_ms, uint64_t ended)
{
    if (job->suspended_runs != NULL) {
        struct shuffle_suspended_run *run = &job->suspended_runs[index];

        if (attached_ms < run->until_ms && run->want == job->want &&
                run->partitions == partitions) {
            ended = MAX(ended, run->ended);
        }
        run->until_ms = 0;
    }
    job->ended_count = MAX(job->ended_count, ended);
    return ended;
}

/* ---- the decision ---- */

/* One unfinished source of each kind, or NULL if the job has none of that kind. */
struct survey {
    const struct shuffle_name *awaited;
    const struct shuffle_name *forgotten;
    const struct shuffle_name *unnamed;
    uint64_t recent_count; /* The unnamed sources that began after the sink's first placement. */
};

static void add_to_survey(const struct shuffle_streams *st, const struct shuffle_job *job,
        const struct shuffle_name *entry, struct survey *survey)
{
    const struct shuffle_name *name = find(st->options.names, entry);

    if (entry->node != 0) {
        survey->unnamed = entry;
        if (job->first_epoch != 0 && entry->began >= job->first_epoch) {
            survey->recent_count++;
        }
    } else if (name == NULL) {
        survey->forgotten = entry;
    } else if (name->ended == 0) {
        survey->awaited = entry;
    }
}

/* The result is empty while the sink has an open stream, and after it has left the job unfinished. */
static struct survey survey_of(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    const struct shuffle_names *lost = &sink->stage->job.lost_sources;
    struct survey survey = {.awaited = NULL};

    if (!tracks_sources(st, sink) || sink->stage->job.is_left_unfinished ||
            shuffle_sink_has_open_stream(sink)) {
        return survey;
    }
    for (size_t i = 0; i < st->options.unfinished->count; i++) {
        const struct shuffle_name *entry = &st->options.unfinished->items[i];

        if (is_in_job(sink, entry->stage, entry->began)) {
            add_to_survey(st, &sink->stage->job, entry, &survey);
        }
    }
    for (size_t i = 0; i < lost->count; i++) {
        const struct shuffle_name *entry = &lost->items[i];

        if (is_in_job(sink, entry->stage, entry->began)) {
            const struct shuffle_name *decided = find(st->options.unfinished, entry);

            if (decided == NULL || !is_in_job(sink, decided->stage, decided->began)) {
                add_to_survey(st, &sink->stage->job, entry, &survey);
            }
        }
    }
    return survey;
}

void shuffle_job_review(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const struct survey survey = survey_of(st, sink);
    struct shuffle_job *job = &sink->stage->job;

    if (job->awaits_name != (survey.awaited != NULL) ||
            job->has_forgotten_name != (survey.forgotten != NULL)) {
        st->must_recheck = true; /* The reason for waiting has changed. */
        st->is_unsettled = true;
    }
    job->awaits_name = survey.awaited != NULL;
    job->has_forgotten_name = survey.forgotten != NULL;
    job->has_recent_loss = survey.recent_count > 0;
    /* The sink has already counted the losses that it saw, or that it inherited in an eviction. */
    if (job->has_recent_loss && !job->may_lack_sources) {
        job->ended_count = MAX(job->ended_count, survey.recent_count + job->finished_count);
    }
}

enum shuffle_job_obstacle shuffle_job_find_obstacle(const struct shuffle_sink *sink)
{
    const struct shuffle_job *job = &sink->stage->job;

    if (job->is_left_unfinished) {
        return SHUFFLE_JOB_LEFT_UNFINISHED;
    }
    if (shuffle_sink_has_open_stream(sink)) {
        return SHUFFLE_JOB_OPEN_STREAM;
    }
    if (sink->placement.is_removed) {
        return SHUFFLE_JOB_NO_OBSTACLE;
    }
    if (job->want == 0) {
        return SHUFFLE_JOB_ENDLESS;
    }
    if (job->awaits_name) {
        return SHUFFLE_JOB_UNFINISHED_NAME;
    }
    if (!has_enough_sources(job)) {
        return SHUFFLE_JOB_TOO_FEW_SOURCES;
    }
    if (job->may_lack_sources) {
        return SHUFFLE_JOB_UNCONFIRMED;
    }
    return SHUFFLE_JOB_NO_OBSTACLE;
}

/* The decision is made now, because the streams to a retired sink end although their sources
 * continue. */
void shuffle_job_on_retiring(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (tracks_sources(st, sink) && !sink->placement.is_removed && !shuffle_sink_is_ending(sink)) {
        count_names(st, sink);
        shuffle_job_review(st, sink);
        sink->stage->job.is_left_unfinished = !shuffle_job_is_over(sink);
    }
}

bool shuffle_job_awaits_commit(const struct shuffle_sink *sink)
{
    const struct shuffle_job *job = &sink->stage->job;

    return !shuffle_sink_is_fully_committed(sink) ||
           (job->may_lack_sources && (has_enough_sources(job) || job->has_recent_loss));
}

bool shuffle_job_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why)
{
    enum shuffle_job_obstacle obstacle = shuffle_job_find_obstacle(sink);
    const struct survey survey = survey_of(st, sink);
    const struct shuffle_name *entry = survey.awaited != NULL ? survey.awaited : survey.forgotten;
    const char *stage = sink->stage->name;

    if (entry == NULL || obstacle == SHUFFLE_JOB_NO_OBSTACLE || shuffle_sink_is_ending(sink)) {
        return false;
    }
    if (survey.awaited == NULL) {
        return shuffle_reason_set(why, SHUFFLE_WAIT_UNFINISHED_SOURCE, 0,
                "waiting for a source in place of \"%.*s\", which was forgotten; send its input "
                "under that name, or let the job fail with: weft send %s /dev/null",
                (int)entry->name.size, (const char *)entry->name.data, stage);
    }
    return shuffle_reason_set(why, SHUFFLE_WAIT_UNFINISHED_SOURCE, 0,
            "waiting for the source \"%.*s\"%s, which began in this job and has not finished; run "
            "it again, or give it up with: weft forget source %s %.*s",
            (int)entry->name.size, (const char *)entry->name.data,
            shuffle_name_is_generated(entry) ? " (a pipe or weft send --from)" : "", stage,
            (int)entry->name.size, (const char *)entry->name.data);
}

static bool has_incomplete_source(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    for (size_t i = 0; tracks_sources(st, sink) && i < st->options.names->count; i++) {
        const struct shuffle_name *name = &st->options.names->items[i];

        if (is_in_job(sink, name->stage, name->ended) && name->position_at == name->records &&
                bytes_equal_text(name->position, SHUFFLE_INCOMPLETE_POSITION)) {
            return true;
        }
    }
    return false;
}

void shuffle_job_report_failure(struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    const struct survey survey = survey_of(st, sink);
    struct error why;

    if (survey.forgotten != NULL) {
        (void)error_set(&why, 0,
                "the source \"%.*s\" was lost, because it was forgotten before it had finished",
                (int)survey.forgotten->name.size, (const char *)survey.forgotten->name.data);
    } else if (survey.unnamed != NULL && !sink->stage->job.has_reported_loss) {
        (void)error_set(&why, 0,
                "source %" PRIu64 " of node %" PRIu64
                " was lost earlier in this job, so the output is incomplete",
                survey.unnamed->number, survey.unnamed->node);
    } else if (has_incomplete_source(st, sink)) {
        (void)error_set(&why, 0,
                "a source was lost upstream of a pipe into stage %s, so the output is incomplete",
                sink->stage->name);
    } else {
        return;
    }
    shuffle_notify_fail(st, sink->program.client, 0, SHUFFLE_FAIL_SOURCE_LOST, why.text);
}
