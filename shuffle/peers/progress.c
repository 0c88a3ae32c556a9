#include "shuffle/peers/progress.h"

#include "shuffle/data_path/send.h"
#include "shuffle/peers/leave.h"

void shuffle_progress_invite(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (!sink->progress.is_reported) {
        sink->progress.is_reported = true;
        shuffle_notify(st, sink->program.client, SHUFFLE_TAG_PROGRESS,
                &(struct shuffle_wire_progress){.taken = 0});
    }
}

bool shuffle_progress_receive(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct bytes payload)
{
    struct shuffle_wire_progress frame;

    if (!sink->progress.is_reported ||
            !shuffle_wire_decode(SHUFFLE_TAG_PROGRESS, payload, &frame) ||
            frame.taken > sink->output.acked_records) {
        return false;
    }
    sink->progress.taken_records = frame.taken;
    sink->progress.wait = frame.wait;
    /* The receipts cannot wait for the end of the turn, because the program may exit before it. */
    shuffle_leave_send_receipts(st, sink);
    return true;
}
