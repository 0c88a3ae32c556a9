#include "shuffle/link/sent_frames.h"

static const struct shuffle_sent_mark *mark_of(const struct shuffle_sent *sent, size_t i)
{
    return &sent->marks[(sent->first + i) % SHUFFLE_SENT_MARKS];
}

/* Returns the index at which to store a new mark. If `bytes` is within SHUFFLE_SENT_STEP_BYTES of
 * the second newest mark, the newest is overwritten, so that small writes do not fill the ring. */
static size_t next_mark(struct shuffle_sent *sent, uint64_t bytes)
{
    if (sent->count >= 2 &&
            bytes - mark_of(sent, sent->count - 2)->bytes < SHUFFLE_SENT_STEP_BYTES) {
        return sent->count - 1;
    }
    if (sent->count == SHUFFLE_SENT_MARKS) {
        sent->first = (sent->first + 1) % SHUFFLE_SENT_MARKS;
        sent->count--;
    }
    return sent->count++;
}

void shuffle_sent_note(
        struct shuffle_sent *sent, uint64_t bytes, uint64_t frames, const struct outbox *out)
{
    uint64_t ended = frames - out->queued_frames;
    uint64_t begun = out->flight.head == NULL ? 0 : out->flight.head->frames;
    /* In a partly written block, only the last frame is known to be incomplete. */
    uint64_t doubtful = begun == 0 ? 0 : begun - 1;
    size_t i = next_mark(sent, bytes);

    sent->marks[(sent->first + i) % SHUFFLE_SENT_MARKS] = (struct shuffle_sent_mark){
            .bytes = bytes,
            .frames_min = ended,
            .frames_max = ended + doubtful,
    };
}

static uint64_t written_bytes(const struct shuffle_sent *sent)
{
    return sent->count == 0 ? 0 : mark_of(sent, sent->count - 1)->bytes;
}

/* Returns the offset that lies `bytes` before the end of the written data. */
static uint64_t offset_before_end(const struct shuffle_sent *sent, uint64_t bytes)
{
    uint64_t written = written_bytes(sent);

    return bytes < written ? written - bytes : 0;
}

uint64_t shuffle_sent_unsent(const struct shuffle_sent *sent, uint64_t frames)
{
    uint64_t left_bytes = offset_before_end(sent, sent->unsent_bytes);
    size_t i = 0;

    if (left_bytes == 0) {
        return frames;
    }
    while (mark_of(sent, i)->bytes < left_bytes) {
        i++;
    }
    return frames - mark_of(sent, i)->frames_max;
}

uint64_t shuffle_sent_unacked(const struct shuffle_sent *sent, uint64_t frames)
{
    uint64_t acked_bytes = offset_before_end(sent, sent->unacked_bytes);
    uint64_t acked_frames = 0;

    if (!sent->has_kernel_counts) {
        return UINT64_MAX;
    }
    for (size_t i = 0; i < sent->count; i++) {
        if (mark_of(sent, i)->bytes <= acked_bytes) {
            acked_frames = mark_of(sent, i)->frames_min;
        }
    }
    return frames - acked_frames;
}
