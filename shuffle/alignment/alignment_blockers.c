/* Diagnostics for checkpoints: describes what the announced cut is waiting for, and counts the
 * bytes that it has parked. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "shuffle/alignment/alignment.h"
#include "shuffle/alignment/laminar_cut.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/network.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/window.h"
#include "shuffle/sources_sinks/laminar.h"
#include "shuffle/tables/cut.h"
#include "shuffle/wire/record.h"

/* The description that is being built. */
struct description {
    struct shuffle_streams *st;
    struct shuffle_cut_blockers *blockers;
    uint64_t congested_node; /* A node whose part of the cut is crossing the network, or 0. */
    uint64_t stuck_node; /* An awaited node whose connection is stuck, or 0. */
    bool has_fault; /* The cut also waits for something other than a full connection. */
};

/* Appends an item, separated by a semicolon. An item that does not fit is omitted entirely. */
__attribute__((format(printf, 2, 3))) static void add_blocker(
        struct description *desc, const char *format, ...)
{
    char part[SHUFFLE_CUT_TEXT_BYTES];
    char *text = desc->blockers->text;
    const char *separator = text[0] == '\0' ? "" : "; ";
    va_list args;

    va_start(args, format);
    (void)vsnprintf(part, sizeof(part), format, args);
    va_end(args);
    if (strlen(text) + strlen(separator) + strlen(part) < SHUFFLE_CUT_TEXT_BYTES) {
        format_append(text, SHUFFLE_CUT_TEXT_BYTES, "%s%s", separator, part);
    }
}

/* Notes whether the network explains the wait for a node. */
static void note_connection(struct description *desc, uint64_t node)
{
    enum shuffle_path path = shuffle_streams_condition(desc->st, node).answers;

    if (path == SHUFFLE_PATH_STUCK) {
        desc->stuck_node = node;
    } else if (path == SHUFFLE_PATH_FULL || shuffle_streams_condition(desc->st, node).is_arriving) {
        desc->congested_node = node;
    } else {
        desc->has_fault = true;
    }
}

static void add_network(struct description *desc)
{
    struct shuffle_reason why;

    if (desc->stuck_node != 0) {
        (void)shuffle_network_describe(desc->st, SHUFFLE_PATH_STUCK, desc->stuck_node, &why);
        add_blocker(desc, "%s", why.text);
    } else if (desc->congested_node != 0 && !desc->has_fault) {
        if (shuffle_network_why_late(desc->st, desc->congested_node, &why)) {
            desc->blockers->text[0] = '\0'; /* The other items are only symptoms. */
            add_blocker(desc, "%s", why.text);
        } else {
            add_blocker(desc, "data from node %" PRIu64 " is still crossing the network",
                    desc->congested_node);
        }
        desc->blockers->is_network_slow = true;
    }
}

/* Adds the node to the list of blocking nodes, unless it is already listed. */
static void add_node(struct description *desc, uint64_t node)
{
    uint64_t *nodes = desc->st->alignment->blockers;

    note_connection(desc, node);
    if (!array_has_u64(nodes, desc->blockers->nodes_count, node)) {
        nodes[desc->blockers->nodes_count++] = node;
    }
}

/* Adds the nodes whose Barrier has not arrived. */
static void add_missing_barriers(struct description *desc)
{
    const struct shuffle_alignment *b = desc->st->alignment;
    const struct shuffle_laminar_link *link = NULL;

    for (size_t i = 0; i < b->remotes_count; i++) {
        if (b->remotes[i].speaks_weft && !b->remotes[i].has_barrier) {
            add_blocker(desc, "no barrier from node %" PRIu64, b->remotes[i].id);
            add_node(desc, b->remotes[i].id);
        }
    }
    while ((link = shuffle_laminar_next_blocker(desc->st, link)) != NULL) {
        add_blocker(desc, "no barrier from node %" PRIu64, link->node);
        add_node(desc, link->node);
    }
}

/* Adds our own unsent Barriers, each of which waits for a stream to that node. */
static void add_unsent_barriers(struct description *desc)
{
    const struct shuffle_alignment *b = desc->st->alignment;

    for (size_t i = 0; i < b->remotes_count; i++) {
        if (b->remotes[i].is_due) {
            add_blocker(
                    desc, "records for node %" PRIu64 " are still being sent", b->remotes[i].id);
            add_node(desc, b->remotes[i].id);
        }
    }
}

/* Adds the incoming streams whose MARK has not arrived. */
static void add_missing_marks(struct description *desc)
{
    const struct shuffle_cut *cut = &desc->st->alignment->cut;
    const struct shuffle_instream *in = NULL;

    while ((in = shuffle_cut_next_stream(desc->st, cut, in)) != NULL) {
        if (!shuffle_cut_is_aligned(cut, in)) {
            add_blocker(desc, "no barrier from node %" PRIu64 " on stage %s", in->source.node,
                    in->stage);
            add_node(desc, in->source.node);
        }
    }
}

/* The data that a sink must still write before it reaches the cut. */
struct backlog {
    uint64_t records; /* records that have not arrived yet */
    uint64_t bytes; /* the size of the records that have arrived */
};

/* Adds the stream's undelivered records before the cut to `backlog`. */
static void count_stream(
        struct description *desc, const struct shuffle_instream *in, struct backlog *backlog)
{
    uint64_t next = in->received_records;
    uint64_t unread_bytes;

    if (shuffle_instream_is_uncut(in)) {
        return;
    }
    if (in->mark.cut_id == desc->st->alignment->cut.cut_id) {
        next = in->mark.records_before;
    } else if (in->has_end && in->state == SHUFFLE_IN_OPEN) {
        next = in->total_records;
    }
    if (next > in->received_records) {
        backlog->records += next - in->received_records;
        note_connection(desc, in->source.node);
        desc->has_fault |= !shuffle_instream_has_credit(in);
    }
    unread_bytes = shuffle_window_bytes_before(in, next - in->delivered_records);
    backlog->bytes += unread_bytes;
    desc->has_fault |= unread_bytes > 0;
}

/* Counts the unacknowledged deliveries before the client's MARK, or all of them if it has no MARK
 * yet. */
static void count_deliveries(const struct shuffle_sink *sink, struct backlog *backlog)
{
    uint64_t records = sink->output.delivered_records - sink->output.acked_records;

    if (sink->cut.state == SHUFFLE_SINK_CUT_MARKED && sink->cut.echoes.count > 0) {
        uint64_t next = sink->cut.echoes.marks[sink->cut.echoes.count - 1].records_before;

        records = next > sink->output.acked_records ? next - sink->output.acked_records : 0;
    }
    for (size_t i = 0; records > 0 && i < sink->deliveries.count; i++) {
        const struct shuffle_delivery *d =
                &sink->deliveries.items[(sink->deliveries.head + i) % SHUFFLE_DELIVERIES_MAX];

        backlog->bytes += d->bytes;
        records -= d->records < records ? d->records : records;
    }
}

static void add_backlog(struct description *desc, const char *stage, const struct backlog *backlog)
{
    char count[FORMAT_TEXT_BYTES];

    if (backlog->bytes >= 1 << 20) {
        add_blocker(desc, "the sink of %s has %" PRIu64 " MiB unread", stage, backlog->bytes >> 20);
    } else if (backlog->bytes >= 1 << 10) {
        add_blocker(desc, "the sink of %s has %" PRIu64 " KiB unread", stage, backlog->bytes >> 10);
    } else if (backlog->bytes > 0) {
        add_blocker(desc, "the sink of %s has %" PRIu64 " bytes unread", stage, backlog->bytes);
    }
    if (backlog->records > 0) {
        add_blocker(desc, "the sink of %s has %s %s still to arrive", stage,
                format_count(backlog->records, count), shuffle_records_word(backlog->records));
    }
}

static void add_sink(struct description *desc, const struct shuffle_sink *sink)
{
    const struct shuffle_cut *cut = &desc->st->alignment->cut;
    struct backlog backlog = {0};

    if (cut->phase == SHUFFLE_PHASE_WRITING && sink->cut.state == SHUFFLE_SINK_CUT_NONE) {
        return; /* The client has already echoed the MARK. */
    }
    count_deliveries(sink, &backlog);
    if (sink->cut.state == SHUFFLE_SINK_CUT_MARKED) {
        desc->has_fault = true;
        if (backlog.bytes == 0) {
            add_blocker(desc, "the sink of %s has not confirmed the checkpoint", sink->stage->name);
        }
    } else {
        for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
            count_stream(desc, in, &backlog);
        }
        if (sink->format == SHUFFLE_FORMAT_LAMINAR) {
            backlog.bytes +=
                    desc->st->laminar->waiting_bytes - shuffle_laminar_count_parked_bytes(desc->st);
        }
    }
    add_backlog(desc, sink->stage->name, &backlog);
}

void shuffle_streams_list_cut_blockers(
        struct shuffle_streams *st, struct shuffle_cut_blockers *blockers)
{
    const struct shuffle_cut *cut = &st->alignment->cut;
    struct description desc = {.st = st, .blockers = blockers};

    *blockers = (struct shuffle_cut_blockers){0};
    if (!shuffle_cut_is_running(cut)) {
        return;
    }
    st->alignment->blockers = xrealloc(st->alignment->blockers,
            (st->alignment->remotes_count + st->instreams_count + 1) * sizeof(uint64_t));
    blockers->nodes = st->alignment->blockers;
    if (cut->phase == SHUFFLE_PHASE_ALIGNING) {
        add_missing_barriers(&desc);
        add_missing_marks(&desc);
    }
    add_unsent_barriers(&desc);
    for (const struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
        if (!s->mode->is_exactly_once && !shuffle_sink_is_handle(s)) {
            add_sink(&desc, s);
        }
    }
    add_network(&desc);
}

uint64_t shuffle_streams_count_parked_bytes(const struct shuffle_streams *st)
{
    const struct shuffle_instream *in = NULL;
    uint64_t bytes = shuffle_laminar_count_parked_bytes(st);

    while ((in = shuffle_cut_next_stream(st, &st->alignment->cut, in)) != NULL) {
        if (in->park_at != UINT64_MAX) {
            bytes += in->waiting.bytes -
                     shuffle_window_bytes_before(in, in->park_at - in->delivered_records);
        }
    }
    return bytes;
}
