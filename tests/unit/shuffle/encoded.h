/* Payloads of frames for tests. */
#pragma once

#include "shuffle/wire/wire.h"
#include "tests/cmocka.h"

/* The payload of a frame, in memory of its exact size, so that the sanitizer detects a read
 * beyond it. Borrowed until the next call. */
static inline struct bytes encoded(uint8_t tag, const void *frame)
{
    static uint8_t *payload;
    uint8_t buffer[8192];
    struct writer w = writer_of(buffer, sizeof(buffer));

    shuffle_wire_encode(&w, tag, frame);
    assert_false(w.failed);
    free(payload);
    payload = malloc(w.size);
    assert_non_null(payload);
    memcpy(payload, buffer, w.size);
    return bytes_of(payload, w.size);
}
