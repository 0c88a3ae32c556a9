/* Streams between a few simulated nodes, with the faults that the input chooses: programs
 * attach, leave and change their pace, links break, stall and return, and nodes die and drain,
 * while checkpoints rotate stages. No stream exceeds its credit, no sink gets a record twice or
 * out of order, and each committed cut is exact. In the end everything heals, each record has
 * arrived once or is counted as lost, and no memory is leaked. */
#include "tests/sim/streams/faults.h"

enum {
    STEPS_MAX = 80,
};

static void add_any_program(struct choices c)
{
    static const uint64_t totals[] = {0, 1, 50, 3000};
    uint64_t size = choose(c, 4);

    add_program(c, (uint32_t)size % 2, totals[size]);
}

static void pass_time(struct choices c)
{
    static const uint64_t times_ms[] = {10, 20, 50, 200, 500, 6000};

    run_and_check(times_ms[choose(c, 6)]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static fault *const steps[16] = {add_any_program, add_any_program, add_any_program, end_program,
            change_pace, disturb_link, disturb_link, disturb_node, pass_time, pass_time, pass_time,
            request_checkpoint, request_checkpoint, request_checkpoint, give_up_checkpoint,
            add_any_program};
    struct reader r = reader_of(bytes_of(data, size));
    const struct choices c = {.input = &r};
    size_t nodes = 2 + fuzz_below(&r, 2);

    fuzz_fail_aloud();
    cluster_open(nodes, reader_u8(&r));
    streams_tap.holds_checkpoints = false;
    if (fuzz_is(&r)) {
        cluster_place_locally();
    }
    for (size_t i = 0; i < STEPS_MAX && fuzz_continues(&r); i++) {
        steps[choose(c, 16)](c);
        run_and_check(SCRIPT_STEP_MS);
    }
    expect_recovery();
    cluster_close();
    return 0;
}
