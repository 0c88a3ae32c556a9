#include "shuffle/exactly_once/job.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/error.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/send.h"
#include "shuffle/exactly_once/claims.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/placements.h"
#include "shuffle/exactly_once/tables/unfinished.h"
#include "shuffle/sources_sinks/latest_placement.h"
#include "shuffle/sources_sinks/sink.h"

enum {
    /* The limit on the new sources that a sink records in one cut. Later cuts record the rest. */
    NEW_SOURCES_MAX = 128,
    KEEP_TURN_MS = 3000,
    /* How long a sink waits for the news that its job has just ended on another node. */
    SERVED_NEWS_MS = 1500,
    /* If more sources than this are interrupted, the node no longer counts as having watched the
     * job from its start. */
    INTERRUPTED_MAX = 4096,
};

/* True if the job must track its unfinished sources. Only a counted job (job.h) does so. */
static bool tracks_sources(const struct shuffle_sink *sink)
{
    return shuffle_sink_has_job(sink) && sink->stage->commit->job.listed == NULL;
}

/* True if `epoch` falls within the stage's job. If the client did not say when the job began, the
 * job starts at the sink's first placement. */
static bool is_in_job(const struct shuffle_stage *stage, uint64_t epoch)
{
    const struct shuffle_job *job = &stage->commit->job;
    uint64_t first = job->counts_names ? job->names_since + 1 : job->first_epoch;

    return first != 0 && epoch >= first;
}

static bool has_begun_in_job(const struct shuffle_stage *stage, const struct shuffle_name *entry)
{
    return entry != NULL && is_in_job(stage, entry->began) &&
           bytes_equal_text(entry->stage, stage->name);
}

static bool has_ended_in_job(const struct shuffle_stage *stage, const struct shuffle_name *entry)
{
    return is_in_job(stage, entry->ended) && bytes_equal_text(entry->stage, stage->name);
}

static bool has_enough_sources(const struct shuffle_job *job)
{
    return job->listed == NULL && job->want > 0 && job->ended_count + job->named_count >= job->want;
}

static const struct shuffle_name *find(
        const struct shuffle_names *table, const struct shuffle_name *name)
{
    return shuffle_names_find(table, name->stage, name->name);
}

static bool find_archived(const struct shuffle_streams *st, const struct shuffle_name *name,
        struct shuffle_name *entry)
{
    return st->commit->find_archived_name != NULL &&
           st->commit->find_archived_name(st->options.owner, name, entry);
}

/* ---- listed sources ---- */

struct shuffle_job_name *shuffle_job_find_listed(
        const struct shuffle_stage *stage, const struct shuffle_name *entry)
{
    struct shuffle_job_names *listed = stage->commit->job.listed;
    size_t at;

    if (!bytes_equal_text(entry->stage, stage->name)) {
        return NULL;
    }
    at = shuffle_job_names_find(listed, entry->name);
    return at < listed->count ? &listed->items[at] : NULL;
}

/* Updates the state of a listed source from its table entry. The states are frozen once the sink is
 * ending, because they determine the result of the job. */
static void update_listed(struct shuffle_stage *stage, const struct shuffle_name *entry)
{
    struct shuffle_job_name *item = shuffle_job_find_listed(stage, entry);
    uint8_t state = SHUFFLE_NAME_MISSING;

    if (item == NULL || (stage->sink != NULL && shuffle_sink_is_ending(stage->sink))) {
        return;
    }
    if (entry->ended != 0) {
        state = shuffle_name_is_incomplete(entry) ? SHUFFLE_NAME_INCOMPLETE : SHUFFLE_NAME_FINISHED;
    }
    if (item->state != state) {
        item->state = state;
        stage->commit->job.is_list_reported = false;
    }
}

/* Refreshes the states of the listed sources from the table of names and the archive. While
 * `may_lack_sources` is set, this node's copies may be stale, so they are ignored. */
static void read_listed(const struct shuffle_streams *st, struct shuffle_stage *stage)
{
    struct shuffle_job *job = &stage->commit->job;

    for (size_t i = 0; !job->may_lack_sources && i < st->commit->names->count; i++) {
        update_listed(stage, &st->commit->names->items[i]);
    }
    for (size_t i = 0; !job->may_lack_sources && i < job->listed->count; i++) {
        const struct shuffle_job_name *item = &job->listed->items[i];
        const struct shuffle_name missing = {
                .stage = bytes_text(stage->name), .name = bytes_text(item->text)};
        struct shuffle_name archived;

        if (shuffle_unfinished_has_tombstone(st->commit->unfinished, &missing)) {
            update_listed(stage, &missing);
        } else if (item->state == SHUFFLE_NAME_MISSING && find_archived(st, &missing, &archived)) {
            update_listed(stage, &archived);
        }
    }
    job->missing_count = shuffle_job_names_count(job->listed, SHUFFLE_NAME_MISSING);
}

static void parse_listed(struct shuffle_job_names *names, const struct shuffle_wire_attach *attach)
{
    int rc = shuffle_job_names_parse(names, attach->options.sources, true, NULL);

    assert(rc == 0);
}

static void send_names(
        struct shuffle_streams *st, const struct shuffle_job_names *names, uint32_t client)
{
    uint8_t text[SHUFFLE_JOB_NAMES_BYTES];
    struct writer w = writer_of(text, sizeof(text));

    shuffle_job_names_format(names, &w);
    shuffle_notify(
            st, client, SHUFFLE_TAG_SOURCES, &(struct shuffle_wire_sources){writer_bytes(&w)});
}

/* Marks the names as finished that are missing only because a rerun has reopened them. Returns
 * whether there are any. */
static bool restore_earlier_ends(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, struct shuffle_job_names *names)
{
    bool has_any = false;

    for (size_t i = 0; i < names->count; i++) {
        const struct shuffle_name *entry = shuffle_names_find(
                st->commit->names, bytes_text(stage->name), bytes_text(names->items[i].text));

        if (entry != NULL && entry->is_reopened && entry->records > 0) {
            names->items[i].state = SHUFFLE_NAME_FINISHED;
            has_any = true;
        }
    }
    return has_any;
}

/* A client fails if a source has ended before the client's directory began to wait for it. A client
 * that joins a running job, or is late for it, is therefore first told that no source has ended.
 * Any other client is first told which sources had ended before a rerun reopened their names. */
static void send_listed(struct shuffle_streams *st, const struct shuffle_stage *stage,
        uint32_t client, bool is_joining)
{
    const struct shuffle_job *job = &stage->commit->job;
    struct shuffle_job_names first = *job->listed;

    is_joining |= job->arrival == SHUFFLE_ARRIVAL_LATE;
    if (is_joining && job->missing_count < job->listed->count) {
        shuffle_job_names_clear_states(&first);
        send_names(st, &first, client);
    } else if (!is_joining && restore_earlier_ends(st, stage, &first)) {
        send_names(st, &first, client);
    }
    send_names(st, job->listed, client);
}

/* ---- jobs that compete for a stage ---- */

uint64_t shuffle_job_list_hash(const struct shuffle_job_names *names)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < names->count; i++) {
        sum += hash_xxh3(bytes_text(names->items[i].text));
    }
    return sum;
}

/* True if the sink's listed sources have ended, and it waits only to learn whether it was late. */
static bool awaits_only_news(const struct shuffle_job *job)
{
    return job->listed != NULL && !job->may_lack_sources && job->missing_count == 0 &&
           job->arrival == SHUFFLE_ARRIVAL_UNKNOWN;
}

enum shuffle_opened_code shuffle_job_admit(const struct shuffle_streams *st,
        const struct shuffle_sink *sink, const struct shuffle_source_id *source)
{
    /* If this sink accepted records, it would have to roll them back and attach again. That would
     * restart its wait, so it would never end. */
    if (awaits_only_news(&sink->stage->commit->job)) {
        return SHUFFLE_OPENED_FULL;
    }
    if (sink->stage->commit->job.listed == NULL || !shuffle_source_has_name(source)) {
        return SHUFFLE_OPENED_OK;
    }
    for (size_t i = 0; i < st->commit->names->count; i++) {
        const struct shuffle_name *entry = &st->commit->names->items[i];

        if (!shuffle_name_is_held_by(entry, source)) {
            continue;
        }
        if (shuffle_name_is_generated(entry) ||
                shuffle_job_find_listed(sink->stage, entry) != NULL) {
            return SHUFFLE_OPENED_OK;
        }
        return SHUFFLE_OPENED_OTHER_PLACEMENT;
    }
    return SHUFFLE_OPENED_FULL;
}

bool shuffle_job_seems_finished(
        const struct shuffle_streams *st, struct bytes stage, const struct shuffle_job_names *names)
{
    for (size_t i = 0; i < names->count; i++) {
        const struct shuffle_name name = {.stage = stage, .name = bytes_text(names->items[i].text)};
        const struct shuffle_name *entry = find(st->commit->names, &name);
        struct shuffle_name archived;

        if (find_archived(st, &name, &archived)) {
            continue;
        }
        if (shuffle_unfinished_has_tombstone(st->commit->unfinished, &name)) {
            return false;
        }
        if (entry != NULL ? entry->ended == 0 : names->items[i].state == SHUFFLE_NAME_MISSING) {
            return false;
        }
    }
    return true;
}

bool shuffle_job_wants_turn(const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    const struct shuffle_job *job = &stage->commit->job;

    if (job->listed == NULL) {
        return false;
    }
    if (stage->sink == NULL) {
        return st->now_ms < job->turn_until_ms;
    }
    if (job->may_lack_sources) {
        return !job->seemed_finished;
    }
    return job->missing_count > 0;
}

/* The node reviews the turns of listed jobs in its ticks. */
static void request_turn_review(struct shuffle_streams *st, const struct shuffle_job *job)
{
    if (job->listed != NULL) {
        shuffle_streams_arm(st, st->now_ms);
    }
}

/* Sets the job's title and list hash, which distinguish it from other jobs that want the same
 * stage. A job whose sink is reattaching after an eviction keeps its first epoch. */
static void identify_listed(const struct shuffle_streams *st, struct shuffle_stage *stage,
        const struct shuffle_job *before)
{
    struct shuffle_job *job = &stage->commit->job;
    struct shuffle_job_names all = *job->listed;

    shuffle_job_names_clear_states(&all);
    (void)shuffle_job_names_describe(&all, SHUFFLE_NAME_MISSING, job->title, sizeof(job->title));
    job->list_hash = shuffle_job_list_hash(job->listed);
    job->seemed_finished = shuffle_job_seems_finished(st, bytes_text(stage->name), job->listed);
    if (job->list_hash == before->list_hash && st->now_ms < before->turn_until_ms) {
        job->first_epoch = before->first_epoch;
    }
}

/* ---- the watch ---- */

static uint64_t dropped_epoch(const struct shuffle_names *table, const struct shuffle_stage *stage)
{
    return shuffle_unfinished_dropped_epoch(table, bytes_text(stage->name));
}

/* Begins or resumes the watch, when a sink gets its first placement. */
static void resume_watch(const struct shuffle_streams *st, struct shuffle_stage *stage)
{
    struct shuffle_job_watch *watch = &stage->commit->job.watch;

    if (watch->placement_epoch == 0) {
        watch->unseen_epoch = dropped_epoch(st->commit->unfinished, stage);
    }
    for (size_t i = 0; i < st->commit->unfinished->count; i++) {
        const struct shuffle_name *entry = &st->commit->unfinished->items[i];

        if (bytes_equal_text(entry->stage, stage->name)) {
            shuffle_names_set(&watch->interrupted, entry);
        }
    }
}

/* Remembers the running sources of a sink that leaves. */
static void suspend_watch(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    struct shuffle_job_watch *watch = &sink->stage->commit->job.watch;

    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        char text[SHUFFLE_NOTE_NAME_BYTES];
        const struct shuffle_name note =
                shuffle_unfinished_note(bytes_text(in->stage), &in->source, text);
        struct shuffle_name entry = shuffle_unfinished_entry(st->commit->names, &note);

        entry.began = sink->placement.sinks.epoch;
        if (!shuffle_instream_is_delivered(in) && entry.name.size > 0) {
            shuffle_names_set(&watch->interrupted, &entry);
        }
    }
    if (watch->interrupted.count > INTERRUPTED_MAX) {
        shuffle_names_clear(&watch->interrupted);
        watch->placement_epoch = 0;
    }
}

/* True if the stage has had a new placement in which this node had no sink. Sources may then have
 * started and ended without this node's knowledge. */
static bool has_run_elsewhere(const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    const struct shuffle_stored_placement *placement =
            shuffle_placements_find(st, bytes_text(stage->name));

    return placement != NULL && placement->sinks.epoch != stage->commit->job.watch.placement_epoch;
}

/* ---- events of the sources ---- */

/* Returns the entry of the stream's source in the table of unfinished sources, or NULL. */
static const struct shuffle_name *find_unfinished(
        const struct shuffle_streams *st, const struct shuffle_instream *in)
{
    char text[SHUFFLE_NOTE_NAME_BYTES];
    const struct shuffle_name note =
            shuffle_unfinished_note(bytes_text(in->stage), &in->source, text);
    const struct shuffle_name entry = shuffle_unfinished_entry(st->commit->names, &note);

    return find(st->commit->unfinished, &entry);
}

void shuffle_job_add_notes(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        uint64_t cut_id, struct shuffle_names *list)
{
    size_t room = tracks_sources(sink) ? NEW_SOURCES_MAX : 0;

    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        char text[SHUFFLE_NOTE_NAME_BYTES];
        const struct shuffle_name *entry;
        struct shuffle_name note;

        if (in->mark.cut_id != cut_id || (room == 0 && !in->mark.is_final)) {
            continue;
        }
        note = shuffle_unfinished_note(bytes_text(in->stage), &in->source, text);
        entry = find_unfinished(st, in);
        if (in->mark.is_final && entry != NULL && entry->node != 0) {
            note.ended = in->mark.epoch;
            shuffle_names_set(list, &note);
        } else if (!in->mark.is_final && !has_begun_in_job(sink->stage, entry)) {
            shuffle_names_set(list, &note);
            room--;
        }
    }
}

bool shuffle_job_has_unrecorded_name(
        const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (tracks_sources(sink) && shuffle_source_has_name(&in->source) &&
                in->state == SHUFFLE_IN_OPEN && in->commits_count == 0 &&
                !has_begun_in_job(sink->stage, find_unfinished(st, in))) {
            return true;
        }
    }
    return false;
}

void shuffle_job_on_source_finished(const struct shuffle_instream *in)
{
    struct shuffle_job *job = &in->sink->stage->commit->job;
    char text[SHUFFLE_NOTE_NAME_BYTES];
    const struct shuffle_name note =
            shuffle_unfinished_note(bytes_text(in->stage), &in->source, text);

    /* The entry of a named source stays, because the table of names shows whether it has ended. */
    shuffle_unfinished_remove(&job->watch.interrupted, &note);
    if (!job->counts_names || !shuffle_source_has_name(&in->source)) {
        job->ended_count++;
        job->finished_count++;
    }
}

static void wake(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    shuffle_program_make_due(st, &sink->program);
    st->is_unsettled = true;
}

/* True if the source is left over from an earlier run of the sink. Such a source began before this
 * run, and has taken part in at most one of its commits. The source's program exited while the sink
 * was detached, and its node has merely delivered the remaining records. */
static bool is_left_over(const struct shuffle_streams *st, const struct shuffle_instream *in,
        const struct shuffle_name *note)
{
    const struct shuffle_name *entry = find(st->commit->unfinished, note);

    return tracks_sources(in->sink) && in->commits_count <= 1 &&
           has_begun_in_job(in->sink->stage, entry) &&
           entry->began < in->sink->stage->commit->job.first_epoch;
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
    if (!shuffle_source_has_name(&in->source) && !is_left_over(st, in, &note)) {
        stage->commit->job.ended_count++;
    }
    if (tracks_sources(in->sink)) {
        shuffle_unfinished_apply(&stage->commit->job.lost_sources, st->commit->names, &note,
                in->sink->placement.sinks.epoch);
        wake(st, in->sink);
    }
}

/* Updates the job from the table of names. The number of ended names is never lowered here, even if
 * a source that had ended is run again. */
static void read_names(const struct shuffle_streams *st, struct shuffle_stage *stage)
{
    struct shuffle_job *job = &stage->commit->job;
    uint64_t count = 0;

    if (job->listed != NULL) {
        read_listed(st, stage);
        return;
    }
    for (size_t i = 0; job->counts_names && i < st->commit->names->count; i++) {
        if (has_ended_in_job(stage, &st->commit->names->items[i])) {
            count++;
        }
    }
    job->named_count = MAX(job->named_count, count);
}

void shuffle_job_on_epoch(struct shuffle_streams *st)
{
    for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink); sink = sink->next) {
        if (shuffle_sink_has_job(sink)) {
            read_names(st, sink->stage);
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
    if (stage->commit->job.listed != NULL) {
        update_listed(stage, name);
    }
    shuffle_unfinished_remove(&stage->commit->job.lost_sources, name);
    shuffle_unfinished_remove(&stage->commit->job.watch.interrupted, name);
    if (stage->sink != NULL && stage->commit->job.named_count > 0 &&
            name->ended > stage->commit->job.names_since) {
        stage->commit->job.named_count--;
        if (shuffle_sink_is_ending(stage->sink) ||
                !shuffle_unfinished_has_tombstone(st->commit->unfinished, name)) {
            stage->commit->job.ended_count++;
        }
    }
    shuffle_job_on_epoch(st);
}

/* ---- events of the sink ---- */

/* True if an unnamed source of the stage has not finished, and is not known to be lost. */
static bool may_have_running_source(
        const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    for (size_t i = 0; i < st->commit->unfinished->count; i++) {
        const struct shuffle_name *entry = &st->commit->unfinished->items[i];

        if (entry->node != 0 && bytes_equal_text(entry->stage, stage->name) &&
                find(&stage->commit->job.lost_sources, entry) == NULL) {
            return true;
        }
    }
    return false;
}

/* Makes the job count every named source that ends after `epoch`, even a source that had no stream
 * to this sink. If this is called more than once, the earliest epoch is used. */
static void count_names_since(
        const struct shuffle_streams *st, struct shuffle_stage *stage, uint64_t epoch)
{
    struct shuffle_job *job = &stage->commit->job;

    if (job->listed == NULL && (!job->counts_names || epoch < job->names_since)) {
        job->counts_names = true;
        job->names_since = epoch;
        read_names(st, stage);
    }
}

/* For a fixed partition, the options `ended` and `since` are not applied here. They are applied
 * when the worker is granted its partition. */
static void begin_job(struct shuffle_streams *st, struct shuffle_stage *stage,
        const struct shuffle_wire_attach *attach)
{
    struct shuffle_job *job = &stage->commit->job;
    const struct shuffle_job before = *job;
    bool commits = shuffle_role_commits(attach->role);
    bool is_reattaching = commits && before.evicted.is_running && attach->want == before.want &&
                          st->now_ms < before.evicted.started_ms + SHUFFLE_REATTACH_MS;

    *job = (struct shuffle_job){.want = commits ? attach->want : 0,
            .may_lack_sources = commits,
            .had_running_source = before.had_running_source,
            .lost_sources = before.lost_sources,
            .watch = before.watch,
            .suspended_runs = before.suspended_runs};
    if (!is_reattaching && has_run_elsewhere(st, stage)) {
        job->watch.placement_epoch = 0;
    }
    free(before.listed);
    if (attach->options.has_sources) {
        job->listed = xmalloc(sizeof(*job->listed));
        parse_listed(job->listed, attach);
        job->want = (uint32_t)job->listed->count;
        identify_listed(st, stage, &before);
        job->is_joining = !job->seemed_finished && shuffle_latest_placement_is_published(st, stage);
        read_listed(st, stage);
        request_turn_review(st, job);
        return;
    }
    if (attach->role == SHUFFLE_ROLE_PARTITION) {
        return;
    }
    job->ended_count = attach->options.ended;
    if (is_reattaching) {
        job->first_epoch = before.first_epoch;
        job->ended_count = MAX(job->ended_count, before.ended_count);
        job->may_lack_sources = job->had_running_source || !has_enough_sources(job) ||
                                may_have_running_source(st, stage);
    }
    if (attach->options.has_since) {
        count_names_since(st, stage, attach->options.since);
    }
}

bool shuffle_job_matches(const struct shuffle_sink *sink, const struct shuffle_wire_attach *attach)
{
    const struct shuffle_job *job = &sink->stage->commit->job;
    struct shuffle_job_names names;

    if (job->listed == NULL || !attach->options.has_sources) {
        return job->listed == NULL && !attach->options.has_sources && attach->want == sink->want;
    }
    parse_listed(&names, attach);
    return shuffle_job_names_match(job->listed, &names);
}

void shuffle_job_attach(struct shuffle_streams *st, const struct shuffle_wire_attach *attach)
{
    struct shuffle_stage *stage = shuffle_stage_of(st, attach->stage);
    struct shuffle_job *job = &stage->commit->job;
    struct shuffle_job_names remembered;

    if (stage->sink == NULL) {
        begin_job(st, stage, attach);
        return;
    }
    job->has_reported_loss = false;
    if (job->listed != NULL) {
        parse_listed(&remembered, attach);
        shuffle_job_names_merge(job->listed, &remembered);
        read_listed(st, stage);
        job->is_list_reported = false;
    }
}

void shuffle_job_on_placed(
        const struct shuffle_streams *st, struct shuffle_sink *sink, bool is_first)
{
    struct shuffle_job *job = &sink->stage->commit->job;

    if (job->first_epoch == 0) {
        job->first_epoch = sink->placement.sinks.epoch;
    }
    if (!tracks_sources(sink)) {
        job->watch.placement_epoch = 0;
        return;
    }
    if (is_first) {
        resume_watch(st, sink->stage);
    }
    job->watch.placement_epoch = sink->placement.sinks.epoch;
}

void shuffle_job_on_commit(
        const struct shuffle_streams *st, struct shuffle_sink *sink, bool has_all_nodes)
{
    bool may_be_resumed = sink->stage->commit->job.had_running_source || !sink->status.had_source;

    if (has_all_nodes || !may_be_resumed ||
            st->now_ms >= sink->attached_ms + shuffle_streams_reconnect_ms(st)) {
        sink->stage->commit->job.may_lack_sources = false;
    }
}

bool shuffle_job_reports_loss(struct shuffle_sink *sink, const struct shuffle_instream *in)
{
    struct shuffle_job *job = &sink->stage->commit->job;

    if (in->exactly_once.has_stopped_with_node && shuffle_sink_is_service(sink) &&
            in->received_records == in->committed_records) {
        return false; /* Nothing is missing, and a service does not wait for the end of a source. */
    }
    /* A named source can be resumed, and a listed job has no unnamed source. */
    if (shuffle_source_has_name(&in->source) || job->listed != NULL) {
        return false;
    }
    /* The job has failed. Let it end without a commit, which the cluster may be unable to make. */
    job->may_lack_sources = false;
    job->has_reported_loss = shuffle_workers_all_hear_of_losses(sink);
    return true;
}

void shuffle_job_on_evicted(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    struct shuffle_job *job = &sink->stage->commit->job;

    /* A client that was sent the end of its run does not attach again. The next sink begins a new
     * run, which would end at once if it inherited the count of ended sources. */
    if (job->listed == NULL && !shuffle_sink_has_partitions(sink) &&
            sink->state != SHUFFLE_SINK_END_SENT) {
        stopwatch_start(&job->evicted, st->now_ms);
    }
    if (shuffle_job_wants_turn(st, sink->stage)) {
        job->turn_until_ms = st->now_ms + KEEP_TURN_MS;
    }
}

void shuffle_job_on_sink_left(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    struct shuffle_job *job = &sink->stage->commit->job;

    job->had_running_source = job->may_lack_sources || shuffle_sink_has_open_stream(sink);
    if (tracks_sources(sink)) {
        suspend_watch(st, sink);
    }
    for (size_t i = 0; shuffle_sink_has_partitions(sink) && i < sink->workers->active_count; i++) {
        shuffle_job_suspend_run(st, sink->workers->active[i]);
    }
    request_turn_review(st, job);
}

void shuffle_job_close(struct shuffle_job *job)
{
    shuffle_names_clear(&job->lost_sources);
    shuffle_names_clear(&job->watch.interrupted);
    free(job->suspended_runs);
    free(job->listed);
}

/* ---- fixed partitions ---- */

/* The workers of an evicted sink attach again one by one, and the first may finish before the last
 * is back. Each partition therefore has its own note of the sources that had ended. Workers share
 * their count only once their sink has had a source. */
void shuffle_job_suspend_run(const struct shuffle_streams *st, const struct shuffle_worker *worker)
{
    const struct shuffle_sink *sink = worker->sink;
    struct shuffle_job *job = &sink->stage->commit->job;

    if (job->suspended_runs == NULL) {
        job->suspended_runs = xcalloc(SHUFFLE_PARTITIONS_MAX, sizeof(*job->suspended_runs));
    }
    job->suspended_runs[worker->partition] = (struct shuffle_suspended_run){
            .ended = sink->status.had_source ? job->ended_count : worker->claim->ended,
            .want = job->want,
            .partitions = sink->workers->partitions,
            .until_ms = st->now_ms + SHUFFLE_REATTACH_MS};
}

/* The sink's run is as far advanced as the most advanced run of its workers. Named sources are
 * counted either by their streams or by the node, as the first worker decides. */
void shuffle_job_resume_run(const struct shuffle_streams *st, struct shuffle_worker *worker)
{
    const struct shuffle_sink *sink = worker->sink;
    struct shuffle_job *job = &sink->stage->commit->job;
    struct shuffle_worker_claim *claim = worker->claim;

    if (job->suspended_runs != NULL) {
        struct shuffle_suspended_run *run = &job->suspended_runs[worker->partition];

        if (claim->attached_ms < run->until_ms && run->want == job->want &&
                run->partitions == sink->workers->partitions) {
            claim->ended = MAX(claim->ended, run->ended);
        }
        run->until_ms = 0;
    }
    job->ended_count = MAX(job->ended_count, claim->ended);
    if (claim->has_since && (job->counts_names || shuffle_workers_await_partitions(sink))) {
        count_names_since(st, sink->stage, claim->since);
    }
}

/* ---- the decision ---- */

static void add_to_survey(const struct shuffle_streams *st, const struct shuffle_job *job,
        const struct shuffle_name *entry, struct shuffle_job_survey *survey)
{
    const struct shuffle_name *name = find(st->commit->names, entry);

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

struct shuffle_job_survey shuffle_job_survey(
        const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    const struct shuffle_job *job = &sink->stage->commit->job;
    const struct shuffle_names *tables[] = {
            st->commit->unfinished, &job->lost_sources, &job->watch.interrupted};
    size_t tables_count = COUNT_OF(tables);
    struct shuffle_job_survey survey = {.awaited = NULL};

    if (!tracks_sources(sink) || job->is_left_unfinished || shuffle_sink_has_open_stream(sink)) {
        return survey;
    }
    /* An interrupted source may have finished elsewhere, so prefer a table that is complete. */
    if (!is_in_job(sink->stage, dropped_epoch(tables[0], sink->stage))) {
        tables_count--;
    }
    for (size_t t = 0; t < tables_count; t++) {
        for (size_t i = 0; i < tables[t]->count; i++) {
            const struct shuffle_name *entry = &tables[t]->items[i];
            bool is_new = has_begun_in_job(sink->stage, entry);

            for (size_t earlier = 0; is_new && earlier < t; earlier++) {
                is_new = !has_begun_in_job(sink->stage, find(tables[earlier], entry));
            }
            if (is_new) {
                add_to_survey(st, job, entry, &survey);
            }
        }
    }
    return survey;
}

static bool has_other_committing_node(const struct shuffle_streams *st)
{
    for (size_t i = 0; i < st->members.count; i++) {
        if (shuffle_members_is_usable(&st->members.items[i]) &&
                st->members.items[i].facts.can_commit) {
            return true;
        }
    }
    return false;
}

/* Classifies a sink whose listed sources had all ended when it first learned their states. Returns
 * SHUFFLE_ARRIVAL_UNKNOWN while gossip may still bring the answer. */
static enum shuffle_job_arrival classify_late_arrival(
        struct shuffle_streams *st, const struct shuffle_sink *sink, uint64_t id)
{
    if (sink->stage->commit->job.is_joining) {
        return SHUFFLE_ARRIVAL_LATE;
    }
    /* No job can end without one of its fixed partitions. */
    if (shuffle_sink_has_partitions(sink) || st->commit->was_served_elsewhere == NULL ||
            shuffle_served_lists_contain(&st->commit->served_lists, id)) {
        return SHUFFLE_ARRIVAL_AFTER_END;
    }
    if (st->commit->was_served_elsewhere(st->options.owner, id)) {
        return SHUFFLE_ARRIVAL_LATE;
    }
    if (has_other_committing_node(st) &&
            !shuffle_stage_has_expired(st, sink->stage, sink->attached_ms + SERVED_NEWS_MS)) {
        return SHUFFLE_ARRIVAL_UNKNOWN;
    }
    return SHUFFLE_ARRIVAL_AFTER_END;
}

static void update_arrival(struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    struct shuffle_job *job = &sink->stage->commit->job;
    uint64_t id = shuffle_served_lists_id(sink->stage->name, job->list_hash);

    if (job->missing_count > 0) {
        job->arrival = SHUFFLE_ARRIVAL_IN_TIME;
    } else if (job->arrival == SHUFFLE_ARRIVAL_IN_TIME) {
        job->arrival = SHUFFLE_ARRIVAL_SERVED;
        shuffle_served_lists_add(&st->commit->served_lists, st->now_ms, id);
        request_turn_review(st, job);
    } else if (job->arrival == SHUFFLE_ARRIVAL_UNKNOWN) {
        job->arrival = classify_late_arrival(st, sink, id);
    }
}

static void report_listed(struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    struct shuffle_job *job = &sink->stage->commit->job;

    read_listed(st, sink->stage);
    update_arrival(st, sink);
    if (job->arrival != SHUFFLE_ARRIVAL_UNKNOWN) {
        job->is_list_reported = true;
        send_listed(st, sink->stage, sink->program.client, job->is_joining);
        job->is_joining = false;
    }
}

static void update_from_tables(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const struct shuffle_job_survey survey = shuffle_job_survey(st, sink);
    struct shuffle_job *job = &sink->stage->commit->job;

    if (job->listed != NULL && job->may_lack_sources && !job->seemed_finished) {
        job->is_joining |= (sink->number & SHUFFLE_SINK_SPARE) != 0;
    }
    if (job->listed != NULL && !job->is_list_reported && !job->may_lack_sources) {
        report_listed(st, sink);
    }
    if (job->awaits_name != (survey.awaited != NULL) ||
            job->has_forgotten_name != (survey.forgotten != NULL)) {
        shuffle_stage_request_recheck(st, sink->stage); /* The reason for waiting has changed. */
        st->is_unsettled = true;
    }
    job->awaits_name = survey.awaited != NULL;
    job->has_forgotten_name = survey.forgotten != NULL;
    job->has_recent_loss = survey.recent_count > 0;
    /* Count lost unnamed sources as ended. Use the maximum rather than a sum, because `ended_count`
     * may already include some of these losses. */
    if (job->has_recent_loss && !job->may_lack_sources) {
        job->ended_count = MAX(job->ended_count, survey.recent_count + job->finished_count);
    }
}

static enum shuffle_job_obstacle find_listed_obstacle(const struct shuffle_sink *sink)
{
    if (sink->stage->commit->job.may_lack_sources) {
        return SHUFFLE_JOB_UNCONFIRMED;
    }
    if (sink->stage->commit->job.missing_count > 0) {
        return SHUFFLE_JOB_MISSING_NAMES;
    }
    if (shuffle_sink_has_open_stream(sink)) {
        return SHUFFLE_JOB_OTHER_SOURCES;
    }
    if (sink->stage->commit->job.arrival == SHUFFLE_ARRIVAL_UNKNOWN) {
        return SHUFFLE_JOB_UNCONFIRMED;
    }
    return SHUFFLE_JOB_NO_OBSTACLE;
}

enum shuffle_job_obstacle shuffle_job_find_obstacle(const struct shuffle_sink *sink)
{
    const struct shuffle_job *job = &sink->stage->commit->job;

    if (job->is_left_unfinished) {
        return SHUFFLE_JOB_LEFT_UNFINISHED;
    }
    if (job->listed != NULL) {
        return find_listed_obstacle(sink);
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

/* Decides whether the job is complete while the sink is still in the placement. Once the sink has
 * left, its streams end even if their sources are running, so the job could wrongly appear
 * complete. */
void shuffle_job_on_retiring(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    bool must_finish = tracks_sources(sink) || sink->stage->commit->job.listed != NULL;

    if (must_finish && !sink->placement.is_removed && !shuffle_sink_is_ending(sink)) {
        read_names(st, sink->stage);
        update_from_tables(st, sink);
        sink->stage->commit->job.is_left_unfinished = !shuffle_job_is_over(sink);
    }
}

/* True if the sink's job may end without a commit (shuffle_job_on_commit). A listed job needs only
 * the epoch that gave the sink its keys. A stage without a placement has no running source, and if
 * it lacks a partition, it is not cut either. */
static bool needs_no_commit(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    bool is_listed = sink->stage->commit->job.listed != NULL;

    if (!shuffle_sink_has_partitions(sink)) {
        return is_listed && shuffle_sink_was_placed(sink);
    }
    return !shuffle_workers_await_partitions(sink) &&
           (is_listed || shuffle_placements_find(st, bytes_text(sink->stage->name)) == NULL);
}

/* Ends the open streams of a sink whose listed job is complete. Their sources resend the
 * uncommitted records to the next sink. A sink that has received such records must first roll back,
 * and then ends as soon as it has attached again. Returns false if the sink was freed. */
static bool leave_other_sources(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    struct shuffle_instream *next;

    if (!shuffle_sink_is_fully_committed(sink)) {
        shuffle_sink_evict(st, sink,
                "rolled back the records of other sources, because its listed sources have ended");
        return false;
    }
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = next) {
        next = in->next;
        if (in->state == SHUFFLE_IN_OPEN) {
            shuffle_instream_end(st, in, SHUFFLE_IN_FAILED, SHUFFLE_FAIL_SINK_LEFT);
        }
    }
    return true;
}

/* True if the job needs no further source, as far as this node knows. */
static bool seems_complete(const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    const struct shuffle_job *job = &stage->commit->job;

    if (job->listed == NULL) {
        return has_enough_sources(job);
    }
    return shuffle_job_seems_finished(st, bytes_text(stage->name), job->listed);
}

bool shuffle_job_review(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    /* A worker that is restarted only to publish its files cannot wait for those that are done. */
    if (sink->state == SHUFFLE_SINK_GATHERING && seems_complete(st, sink->stage)) {
        shuffle_sink_start(st, sink);
    }
    if (sink->stage->commit->job.may_lack_sources && needs_no_commit(st, sink)) {
        sink->stage->commit->job.may_lack_sources = false;
    }
    update_from_tables(st, sink);
    return shuffle_job_find_obstacle(sink) != SHUFFLE_JOB_OTHER_SOURCES ||
           leave_other_sources(st, sink);
}

bool shuffle_job_awaits_commit(const struct shuffle_sink *sink)
{
    const struct shuffle_job *job = &sink->stage->commit->job;

    return !shuffle_sink_is_fully_committed(sink) ||
           (job->may_lack_sources && (has_enough_sources(job) || job->has_recent_loss));
}

static bool has_incomplete_source(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    for (size_t i = 0; tracks_sources(sink) && i < st->commit->names->count; i++) {
        const struct shuffle_name *name = &st->commit->names->items[i];

        if (has_ended_in_job(sink->stage, name) && shuffle_name_is_incomplete(name)) {
            return true;
        }
    }
    return false;
}

/* If the job has failed, describes the reason in `why` and returns a value other than 0. */
static int find_failure(
        const struct shuffle_streams *st, const struct shuffle_sink *sink, struct error *why)
{
    const struct shuffle_job *job = &sink->stage->commit->job;
    const struct shuffle_job_survey survey = shuffle_job_survey(st, sink);
    char names[SHUFFLE_JOB_NAMES_TEXT_BYTES / 2];

    if (job->listed != NULL && shuffle_job_names_count(job->listed, SHUFFLE_NAME_INCOMPLETE) > 0) {
        return error_set(why, ERR_INVALID,
                "the output is incomplete, because these sources ended without all their input: %s",
                shuffle_job_names_describe(
                        job->listed, SHUFFLE_NAME_INCOMPLETE, names, sizeof(names)));
    }
    if (survey.forgotten != NULL) {
        return error_set(why, ERR_INVALID,
                "the source \"%.*s\" was lost, because it was forgotten before it had finished",
                (int)survey.forgotten->name.size, (const char *)survey.forgotten->name.data);
    }
    if (survey.unnamed != NULL && !job->has_reported_loss) {
        return error_set(why, ERR_INVALID,
                "source %" PRIu64 " of node %" PRIu64
                " was lost earlier in this job, so the output is incomplete",
                survey.unnamed->number, survey.unnamed->node);
    }
    /* A source of the job may be missing from all tables. */
    if (tracks_sources(sink) &&
            is_in_job(sink->stage,
                    MAX(job->watch.unseen_epoch, dropped_epoch(&job->lost_sources, sink->stage)))) {
        return error_set(why, ERR_INVALID,
                "the output may be incomplete: the cluster had more than %d unfinished sources, so "
                "this node cannot tell whether a source was lost earlier in this job; check the "
                "exit codes of the sources",
                SHUFFLE_UNFINISHED_MAX);
    }
    if (has_incomplete_source(st, sink)) {
        return error_set(why, ERR_INVALID,
                "a source was lost upstream of a pipe into stage %s, or the pipe has set records "
                "aside, so the output is incomplete",
                sink->stage->name);
    }
    return 0;
}

void shuffle_job_report_failure(
        struct shuffle_streams *st, const struct shuffle_sink *sink, uint32_t client)
{
    struct error why;

    if (find_failure(st, sink, &why) != 0) {
        shuffle_notify_fail(st, client, 0, SHUFFLE_FAIL_SOURCE_LOST, why.text);
    }
}

void shuffle_job_repeat_status(struct shuffle_streams *st, const struct shuffle_worker *worker)
{
    const struct shuffle_sink *sink = worker->sink;
    uint32_t client = worker->program.client;
    const struct shuffle_job *job = &sink->stage->commit->job;

    if (job->listed == NULL || job->may_lack_sources || job->arrival == SHUFFLE_ARRIVAL_UNKNOWN) {
        return;
    }
    send_listed(st, sink->stage, client,
            job->missing_count > 0 &&
                    (shuffle_sink_uses_keys(sink) ||
                            shuffle_latest_placement_is_published(st, sink->stage)));
    if (sink->state == SHUFFLE_SINK_END_SENT) {
        shuffle_job_report_failure(st, sink, client);
    }
}
