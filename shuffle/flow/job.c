#include "shuffle/flow/job.h"

#include <inttypes.h>

#include "base/error.h"
#include "shuffle/flow/context.h"
#include "shuffle/flow/send.h"
#include "shuffle/state/unfinished.h"
#include "shuffle/wire/passed_position.h"

enum {
    /* The most sources that a sink reports as new in one cut. The others follow in later cuts. */
    NEW_SOURCES_MAX = 128,
};

static bool is_job(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return sink->mode->is_exactly_once && sink->want > 0 && !st->options.allows_partial_jobs;
}

/* A client that does not state when its job began has a job from its first placement on. */
static bool is_in_job(const struct shuffle_sink *sink, struct bytes stage, uint64_t epoch)
{
    uint64_t first =
            sink->ended.counts_names ? sink->ended.names_since + 1 : sink->stage->job_epoch;

    return first != 0 && epoch >= first && bytes_equal_text(stage, sink->stage->name);
}

static const struct shuffle_name *find(
        const struct shuffle_names *table, const struct shuffle_name *name)
{
    return shuffle_names_find(table, name->stage, name->name);
}

/* ---- the tables ---- */

void shuffle_job_add_notes(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        uint64_t cut_id, struct shuffle_names *list)
{
    size_t room = is_job(st, sink) ? NEW_SOURCES_MAX : 0;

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

void shuffle_job_on_source_lost(struct shuffle_streams *st, const struct shuffle_instream *in)
{
    char text[SHUFFLE_NOTE_NAME_BYTES];
    const struct shuffle_name note =
            shuffle_unfinished_note(bytes_text(in->sink->stage->name), &in->source, text);

    if (is_job(st, in->sink) && in->state == SHUFFLE_IN_OPEN) {
        shuffle_unfinished_apply(
                &st->lost_sources, st->options.names, &note, in->sink->placement.epoch);
        shuffle_job_on_epoch(st);
    }
}

void shuffle_job_on_epoch(struct shuffle_streams *st)
{
    for (size_t i = st->lost_sources.count; i > 0; i--) {
        const struct shuffle_name *entry = &st->lost_sources.items[i - 1];
        const struct shuffle_name *name = entry->node == 0 ? find(st->options.names, entry) : NULL;

        if (name != NULL && name->ended != 0) {
            shuffle_names_remove(&st->lost_sources, i - 1);
        }
    }
    for (struct shuffle_sink *sink = st->sinks; sink != NULL; sink = sink->next) {
        if (is_job(st, sink)) {
            shuffle_programs_wake_sink(st, sink);
            st->is_unsettled = true;
        }
    }
}

bool shuffle_job_may_have_running_source(
        const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    for (size_t i = 0; i < st->options.unfinished->count; i++) {
        const struct shuffle_name *entry = &st->options.unfinished->items[i];

        if (entry->node != 0 && bytes_equal_text(entry->stage, stage->name) &&
                find(&st->lost_sources, entry) == NULL) {
            return true;
        }
    }
    return false;
}

/* ---- the state of a job ---- */

/* One unfinished source of each kind, or NULL if the job has none of that kind. */
struct survey {
    const struct shuffle_name *awaited;
    const struct shuffle_name *forgotten;
    const struct shuffle_name *unnamed;
    uint64_t unnamed_count;
};

static void add_to_survey(
        const struct shuffle_streams *st, const struct shuffle_name *entry, struct survey *survey)
{
    const struct shuffle_name *name = find(st->options.names, entry);

    if (entry->node != 0) {
        survey->unnamed = entry;
        survey->unnamed_count++;
    } else if (name == NULL) {
        survey->forgotten = entry;
    } else if (name->ended == 0) {
        survey->awaited = entry;
    }
}

/* The result is empty while the sink has an open stream, and after it has left its job to others
 * because its node is shutting down. */
static struct survey survey_of(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    struct survey survey = {.awaited = NULL};

    if (!is_job(st, sink) || sink->placement.is_removed || shuffle_sink_has_open_stream(sink)) {
        return survey;
    }
    for (size_t i = 0; i < st->options.unfinished->count; i++) {
        const struct shuffle_name *entry = &st->options.unfinished->items[i];

        if (is_in_job(sink, entry->stage, entry->began)) {
            add_to_survey(st, entry, &survey);
        }
    }
    for (size_t i = 0; i < st->lost_sources.count; i++) {
        const struct shuffle_name *entry = &st->lost_sources.items[i];

        if (is_in_job(sink, entry->stage, entry->began)) {
            const struct shuffle_name *decided = find(st->options.unfinished, entry);

            if (decided == NULL || !is_in_job(sink, decided->stage, decided->began)) {
                add_to_survey(st, entry, &survey);
            }
        }
    }
    return survey;
}

void shuffle_job_review(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const struct survey survey = survey_of(st, sink);
    const struct shuffle_sink_job job = {.awaits_name = survey.awaited != NULL,
            .has_forgotten_name = survey.forgotten != NULL,
            .lacks_unnamed_source = survey.unnamed != NULL};
    uint64_t ended = survey.unnamed_count + sink->ended.finished_count;

    if (job.awaits_name != sink->job.awaits_name ||
            job.has_forgotten_name != sink->job.has_forgotten_name) {
        st->must_recheck = true; /* The reason for waiting has changed. */
        st->is_unsettled = true;
    }
    sink->job = job;
    /* The sink has already counted the losses that it saw, or that it inherited in an eviction. */
    if (job.lacks_unnamed_source && !sink->may_lack_sources &&
            ended > shuffle_sink_ended_in_streams(sink)) {
        shuffle_sink_count_ended(sink, ended - shuffle_sink_ended_in_streams(sink));
    }
}

bool shuffle_job_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why)
{
    const struct survey survey = survey_of(st, sink);
    const struct shuffle_name *entry = survey.awaited != NULL ? survey.awaited : survey.forgotten;
    const char *stage = sink->stage->name;

    if (entry == NULL || shuffle_sink_is_ending(sink)) {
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
    for (size_t i = 0; is_job(st, sink) && i < st->options.names->count; i++) {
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
    } else if (survey.unnamed != NULL && !sink->status.has_reported_loss) {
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
