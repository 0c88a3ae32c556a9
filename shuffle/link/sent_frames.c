#include "shuffle/link/sent_frames.h"

#include "base/array.h"

void shuffle_sent_note(
        struct shuffle_sent *sent, uint64_t bytes, uint64_t frames, const struct outbox *out)
{
    uint64_t ended = frames - out->queued_frames;
    uint64_t begun = out->flight.head == NULL ? 0 : out->flight.head->frames;
    /* In a partly written block, only the last frame is known to be incomplete. */
    uint64_t doubtful = begun == 0 ? 0 : begun - 1;

    /* A mark near the second newest replaces the newest, so that small writes share a mark. */
    if (sent->count >= 2 && bytes - sent->marks[sent->count - 2].bytes < SHUFFLE_SENT_STEP_BYTES) {
        sent->count--;
    } else if (sent->count == SHUFFLE_SENT_MARKS) {
        array_remove(sent->marks, &sent->count, 0, 1, sizeof(*sent->marks));
    }
    sent->marks[sent->count++] = (struct shuffle_sent_mark){
            .bytes = bytes,
            .frames_min = ended,
            .frames_max = ended + doubtful,
    };
}

/* Returns the offset that lies `bytes` before the end of the written data. */
static uint64_t offset_before_end(const struct shuffle_sent *sent, uint64_t bytes)
{
    uint64_t written = sent->count == 0 ? 0 : sent->marks[sent->count - 1].bytes;

    return bytes < written ? written - bytes : 0;
}

uint64_t shuffle_sent_unsent(const struct shuffle_sent *sent, uint64_t frames)
{
    uint64_t left_bytes = offset_before_end(sent, sent->unsent_bytes);
    size_t i = 0;

    if (left_bytes == 0) {
        return frames;
    }
    while (sent->marks[i].bytes < left_bytes) {
        i++;
    }
    return frames - sent->marks[i].frames_max;
}

uint64_t shuffle_sent_unacked(const struct shuffle_sent *sent, uint64_t frames)
{
    uint64_t acked_bytes = offset_before_end(sent, sent->unacked_bytes);
    uint64_t acked_frames = 0;

    if (!sent->has_kernel_counts) {
        return UINT64_MAX;
    }
    for (size_t i = 0; i < sent->count; i++) {
        if (sent->marks[i].bytes <= acked_bytes) {
            acked_frames = sent->marks[i].frames_min;
        }
    }
    return frames - acked_frames;
}
