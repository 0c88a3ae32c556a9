#include "shuffle/peers/leave.h"

#include <inttypes.h>
#include <stdio.h>

#include "shuffle/data_path/compat.h"
#include "shuffle/data_path/route.h"
#include "shuffle/data_path/send.h"

enum {
    IDLE_MS = 1000, /* How long a handle may take to write a record that it has buffered. */
};

/* Clients of releases 0.1 to 0.5 ignore a REASON without a STATE. */
static void notify_reason(struct shuffle_streams *st, uint32_t client, uint8_t code)
{
    shuffle_notify(st, client, SHUFFLE_TAG_REASON, &(struct shuffle_wire_reason){.code = code});
}

/* --- at the node of the peer that stops --- */

void shuffle_leave_announce(
        struct shuffle_streams *st, struct shuffle_sink *sink, enum shuffle_departure departure)
{
    sink->departure = departure;
    if (departure == SHUFFLE_DEPARTURE_NODE_STOP) {
        notify_reason(st, sink->program.client, SHUFFLE_REFUSED_SHUTTING_DOWN);
    }
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->link != 0) {
            shuffle_instream_report(st, in, in->link);
        }
    }
}

void shuffle_leave_break_endless(struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        bool will_finish = in->has_end || (in->is_from_handle && !shuffle_compat_ignores_leaving(
                                                                         st, in->source.node));

        if (in->state != SHUFFLE_IN_OPEN || will_finish) {
            continue;
        }
        if (in->link != 0) {
            shuffle_send_fail(st, in->link, in->number, in->acked_records, SHUFFLE_FAIL_SINK_LEFT,
                    shuffle_fail_text(SHUFFLE_FAIL_SINK_LEFT));
        }
        shuffle_instream_lose(st, in);
    }
}

/* --- at the node of a sender --- */

/* Each further call gives a handle more time. */
void shuffle_leave_ask_to_finish(struct shuffle_streams *st, struct shuffle_source *source)
{
    if (source->idle_at_ms == 0) {
        notify_reason(st, source->program.client, SHUFFLE_REFUSED_SHUTTING_DOWN);
    }
    if (source->is_handle) {
        source->idle_at_ms = st->now_ms + IDLE_MS;
        shuffle_streams_arm(st, source->idle_at_ms);
    }
}

void shuffle_leave_on_grant(
        struct shuffle_streams *st, struct shuffle_source *source, uint32_t flags)
{
    if (!source->is_handle || source->state != SHUFFLE_SOURCE_RUNNING) {
        return;
    }
    source->departure =
            (enum shuffle_departure)(flags & (SHUFFLE_GRANT_LEAVING | SHUFFLE_GRANT_CLOSING));
    if ((flags & SHUFFLE_GRANT_LEAVING) != 0 || source->idle_at_ms != 0) {
        shuffle_leave_ask_to_finish(st, source);
    }
}

void shuffle_leave_end_if_idle(struct shuffle_streams *st, struct shuffle_source *source)
{
    const struct shuffle_wire_mark end = {
            .records_before = source->input.records, .flags = SHUFFLE_FLAG_DRAIN};

    if (source->idle_at_ms == 0 || shuffle_source_has_read_all(source)) {
        return;
    }
    if (st->now_ms < source->idle_at_ms) {
        shuffle_streams_arm(st, source->idle_at_ms);
    } else if (source->streams[0]->acked_records == source->input.records &&
               source->input.announced_bytes == 0) {
        (void)shuffle_route_mark(st, source, &end);
    }
}

void shuffle_leave_notify_end(struct shuffle_streams *st, const struct shuffle_source *source)
{
    uint32_t client = source->program.client;
    char text[SHUFFLE_MESSAGE_BYTES];

    if (((uint32_t)source->departure & SHUFFLE_GRANT_CLOSING) == 0) {
        shuffle_notify_done(st, client, source->input.records);
        return;
    }
    (void)snprintf(text, sizeof(text), "the peer of %s on node %" PRIu64 " %s", source->stage->name,
            source->to_node,
            source->departure == SHUFFLE_DEPARTURE_CLOSE ? "exited" : "is shutting down");
    notify_reason(st, client, SHUFFLE_REFUSED_PEER_CLOSED);
    shuffle_notify_fail(st, client, source->input.records, SHUFFLE_FAIL_SINK_LEFT, text);
    shuffle_notify_close(st, client);
}
