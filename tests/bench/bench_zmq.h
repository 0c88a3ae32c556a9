/* The same frames through ZeroMQ: a PUSH and a PULL socket over TCP, each message sent
 * without a copy, which is the faster way from 1 KiB on and as fast below. */
#pragma once

#include "bench/bench_raw.h"

/* As bench_raw. */
void bench_zmq(struct bench_seat *seat, size_t payload_bytes, uint64_t ms, struct bench_flow *flow);
