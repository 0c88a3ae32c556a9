/* Frames that a node sends to a handle. */
#pragma once

#include "tests/cmocka.h"

#include "base/frames/frame.h"
#include "shuffle/wire/reason.h"

/* The result is valid until the next call. */
static inline const struct frame *frame_of(uint8_t tag, const void *fields)
{
    static uint8_t payload[1024];
    static struct frame frame;
    struct writer w = writer_of(payload, sizeof(payload));

    shuffle_wire_encode(&w, tag, fields);
    assert_false(w.failed);
    frame = (struct frame){tag, writer_bytes(&w)};
    return &frame;
}

static inline const struct frame *reason_frame(uint8_t code)
{
    return frame_of(SHUFFLE_TAG_REASON, &(struct shuffle_wire_reason){.code = code});
}

static inline const struct frame *state_frame(uint8_t code, const char *text)
{
    return frame_of(SHUFFLE_TAG_STATE, &(struct shuffle_wire_state){code, bytes_text(text)});
}

static inline const struct frame *fail_frame(uint64_t taken, uint8_t code, const char *text)
{
    return frame_of(
            SHUFFLE_TAG_FAIL, &(struct shuffle_wire_fail){0, taken, code, bytes_text(text)});
}
