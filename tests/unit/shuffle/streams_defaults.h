/* For tests and benchmarks that run the streams without a node's settings. */
#pragma once

#include "shuffle/data_path/context.h"

/* The caller must set `id`, `generation`, `blocks`, `budget` and `seed`. */
static inline struct shuffle_streams_options streams_defaults(void)
{
    return (struct shuffle_streams_options){
            .vnodes = 256,
            .max_frame_bytes = 64 << 20,
            .connect_timeout_ms = 3000,
            .peer_timeout_ms = 30000,
            .align_timeout_ms = 8000,
            .streams_max = SHUFFLE_STREAMS_MAX,
    };
}
