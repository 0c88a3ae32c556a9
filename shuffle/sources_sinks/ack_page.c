#include "shuffle/sources_sinks/ack_page.h"

#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/data_path/send.h"
#include "shuffle/sources_sinks/sink.h"

void shuffle_ack_page_offer(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    struct shuffle_ack_page *page;

    if (sink->acks.page != NULL || st->options.map_ack_page == NULL) {
        return;
    }
    page = st->options.map_ack_page(st->options.owner, sink->program.client);
    if (page == NULL) {
        return;
    }
    atomic_store(&page->taken, 0);
    atomic_store(&page->awaited, 0);
    sink->acks.page = page;
    shuffle_notify(st, sink->program.client, SHUFFLE_TAG_AREA,
            &(struct shuffle_wire_area){SHUFFLE_AREA_ACK_PAGE, sizeof(*page)});
}

void shuffle_ack_page_read(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (sink->acks.page != NULL) {
        (void)shuffle_sink_on_ack(st, sink, atomic_load(&sink->acks.page->taken));
    }
}

/* True if the handle may acknowledge a delivered record without a GRANT. */
static bool may_be_silent(const struct shuffle_sink *sink)
{
    uint64_t delivered = sink->output.delivered_records;

    return sink->acks.page != NULL && sink->output.acked_records < delivered &&
           sink->acks.awaited_records < delivered;
}

void shuffle_ack_page_review(struct shuffle_streams *st, struct shuffle_sink *sink, bool is_awaited)
{
    uint64_t acked_records = sink->output.acked_records;

    if (!may_be_silent(sink)) {
        return;
    }
    if (!is_awaited) {
        shuffle_instream_postpone_acks(st);
        return;
    }
    sink->acks.awaited_records = sink->output.delivered_records;
    atomic_store(&sink->acks.page->awaited, sink->acks.awaited_records);
    shuffle_ack_page_read(st, sink);
    if (sink->output.acked_records > acked_records) {
        shuffle_program_make_due(st, &sink->program);
        shuffle_streams_request_turn(st);
    }
}
