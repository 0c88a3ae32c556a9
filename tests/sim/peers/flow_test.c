/* The shapes of program that flow control between peers must serve. A rule that helps one shape
 * easily harms another, so all of them are in one table. The test prints its measurements. */
#include "tests/cmocka.h"
#include "tests/sim/peers/scripts.h"

TEST_SET(extended);

struct shape {
    const char *name;
    struct script_setup setup;
    /* At least so many records are finished, at most so many are ahead, and no send is slower. */
    struct script_result bounds;
    struct script_step scripts[SCRIPT_ROLES_MAX][SCRIPT_STEPS_MAX];
};

/* clang-format off */
#define DO(what) {.action = SCRIPT_##what}
#define SEND_BYTES(node, records, bytes) {SCRIPT_SEND, records, node, bytes}
#define SEND(node, records) SEND_BYTES(node, records, 100)
#define BARRIER(nodes) {.action = SCRIPT_BARRIER, .count = (nodes)}
#define PROCESS(records) {.action = SCRIPT_PROCESS, .count = (records)}
#define ALIGN(barriers) {.action = SCRIPT_ALIGN, .count = (barriers)}
#define RECEIVE(records) {.action = SCRIPT_RECEIVE, .count = (records)}
#define WORK(ms) {.action = SCRIPT_WORK, .count = (ms)}
#define MEET(node) {.action = SCRIPT_MEET, .to = (node)}
/* After this exchange, both programs have begun to read, so their senders are patient. */
#define GREET(node) SEND(node, 1), PROCESS(1), WORK(300)
#define PACED .options = (WEFT_PEERS_PACE | WEFT_PEERS_ALIGN)

/* Each setup begins with the seconds of the run and the number of nodes. */
static const struct shape shapes[] = {
    /* Consumers of single records. */
    {"no work", {10, 2, PACED}, {19000, 400, 100},
        {{PROCESS(1)}, {SEND(1, 200), WORK(100)}}},
    {"many senders", {20, 7, PACED, .record_us = 10000}, {1900, 100, 1000},
        {{PROCESS(1)}, {SEND(1, 1)}}},
    {"tiny jobs", {30, 2, PACED, .record_us = 200000}, {140, 20, 3000},
        {{PROCESS(1)}, {SEND_BYTES(1, 1, 6)}}},
    {"long jobs", {60, 2, PACED, .record_us = 3000000}, {19, 3, 6500},
        {{PROCESS(1)}, {SEND(1, 1)}}},
    {"work for each byte", {20, 2, PACED, .kilobyte_us = 500}, {550, 40, 1500},
        {{PROCESS(1)},
         {SEND_BYTES(1, 12, 2000), SEND_BYTES(1, 7, 50000), SEND_BYTES(1, 1, 1000000)}}},
    {"attachments", {20, 2, PACED, .record_us = 10000}, {1900, 100, 1000},
        {{PROCESS(1)}, {SEND(1, 299), SEND_BYTES(1, 1, 500000)}}},
    {"bursts", {20, 2, PACED, .record_us = 10000}, {950, 100, 500},
        {{PROCESS(1)}, {SEND(1, 100), WORK(1400)}}},
    {"snapshots", {36, 3, PACED, .record_us = 10000}, {2300, 100, 5500},
        {{ALIGN(2), WORK(4000), DO(RESUME)}, {SEND(1, 400), BARRIER(1)}}},
    {"rounds", {10, 3, PACED, .record_us = 1000}, {9000, 3600, 1500},
        {{SEND(1, 400), SEND(2, 400), SEND(3, 400), BARRIER(3), ALIGN(3), DO(RESUME)}}},
    {"fast and far, without a pace", {10, 2, .round_trip_ms = 60}, {70000, 1000, 200},
        {{PROCESS(1)}, {SEND_BYTES(1, 1, 4000)}}},
    {"fast and far", {10, 2, PACED, .round_trip_ms = 60}, {67000, 1000, 200},
        {{PROCESS(1)}, {SEND_BYTES(1, 1, 4000)}}},
    {"event loop, far", {10, 2, PACED, .record_us = 200, .round_trip_ms = 60}, {42000, 10000, 1000},
        {{DO(DRAIN), WORK(5)}, {SEND(1, 1)}}},

    /* Consumers of batches. */
    {"pool of eight threads", {30, 2, PACED}, {560, 40, 1500},
        {{RECEIVE(8), WORK(400)}, {SEND(1, 1)}}},
    {"drain", {30, 2, PACED, .record_us = 5000}, {5600, 450, 1500},
        {{RECEIVE(1), DO(DRAIN), WORK(0)}, {SEND(1, 1)}}},
    {"collect", {30, 2, PACED, .record_us = 5000}, {5600, 450, 1500},
        {{RECEIVE(1), DO(COLLECT), WORK(0)}, {SEND(1, 1)}}},
    {"bulk write", {60, 2, PACED}, {45000, 2500, 1500},
        {{RECEIVE(1), DO(DRAIN), WORK(800)}, {SEND(1, 50), WORK(50)}}},
    {"bulk write and rows", {60, 2, PACED, .record_us = 1000}, {33000, 5500, 3500},
        {{RECEIVE(1), DO(DRAIN), WORK(500)}, {SEND(1, 1)}}},
    {"timer", {60, 3, PACED}, {17000, 1200, 1500},
        {{DO(DRAIN), WORK(1000)}, {SEND(1, 20), WORK(100)}}},
    {"full batches", {30, 2, PACED}, {8000, 1000, 500},
        {{RECEIVE(500), WORK(800)}, {SEND(1, 30), WORK(100)}}},

    /* Programs that make progress only because the pace gives way. */
    {"send before the first read", {3, 2, PACED}, {70, 70, 2100},
        {{MEET(2), PROCESS(70), DO(STOP)}, {SEND(1, 70), MEET(1), DO(STOP)}}},
    {"taking turns with a short timeout", {10, 2, PACED, .timeout_ms = 1000}, {10000, 70, 1000},
        {{MEET(2), PROCESS(70), MEET(2)}, {SEND(1, 70), MEET(1), MEET(1)}}},
    {"barrier outside Weft", {25, 2, PACED, .record_us = 4000}, {1200, 300, 10100},
        {{GREET(2), DO(LOOP), MEET(2), PROCESS(300), MEET(2)},
         {GREET(1), DO(LOOP), SEND(1, 300), MEET(1), MEET(1)}}},
    {"stall beyond the timeout", {9, 2, PACED, .timeout_ms = 5000}, {3001, 3000, 5000},
        {{GREET(2), WORK(8000), PROCESS(3000), DO(STOP)}, {GREET(1), SEND(1, 3000), DO(STOP)}}},
    {"both send first", {3, 2, PACED}, {5001, 10000, 100},
        {{GREET(2), SEND(2, 5000), PROCESS(5000), DO(STOP)},
         {GREET(1), SEND(1, 5000), PROCESS(5000), DO(STOP)}}},
    {"send to itself", {3, 1, PACED}, {5001, 5000, 100},
        {{GREET(1), SEND(1, 5000), PROCESS(5000), DO(STOP)}}},
    {"reader waits in another stage", {3, 2, PACED}, {2, 3001, 2200},
        {{GREET(2), DO(SWITCH), PROCESS(1), DO(STOP)},
         {GREET(1), SEND(1, 3000), DO(SWITCH), SEND(1, 1), DO(STOP)}}},
    {"crosswise", {4, 2, PACED}, {3002, 6000, 2200},
        {{GREET(2), DO(SWITCH), GREET(2), SEND(2, 3000), DO(SWITCH), DO(LOOP), PROCESS(1)},
         {GREET(1), DO(SWITCH), GREET(1), DO(SWITCH), SEND(1, 3000),
          DO(SWITCH), DO(LOOP), PROCESS(1)}}},
    {"records between barriers", {12, 3, PACED}, {3000, 3001, 10100},
        {{ALIGN(2), DO(RESUME)},
         {BARRIER(1), WORK(500), SEND(1, 3000), SEND(3, 1), DO(STOP)},
         {PROCESS(1), BARRIER(1), DO(STOP)}}},
    {"flush in each round", {3, 2, PACED}, {3000, 40, 100},
        {{PROCESS(1)}, {SEND(1, 20), DO(FLUSH)}}},

    /* Relays and loans. */
    {"paced relay", {20, 3, PACED, .record_us = 1000}, {19000, 3000, 2000},
        {{PROCESS(1)}, {PROCESS(1), SEND(1, 1)}, {SEND(2, 1)}}},
    {"paced ring", {5, 3, PACED, .record_us = 1000}, {4500, 6000, 5000},
        {{SEND(2, 2000), DO(LOOP), PROCESS(1), SEND(2, 1)},
         {SEND(3, 2000), DO(LOOP), PROCESS(1), SEND(3, 1)},
         {SEND(1, 2000), DO(LOOP), PROCESS(1), SEND(1, 1)}}},
    {"pause after a relay", {30, 3, .record_us = 100000}, {240, 750, 7500},
        {{PROCESS(20), WORK(5000), DO(LOOP), PROCESS(1)},
         {PROCESS(1), SEND_BYTES(1, 1, 100000)}, {SEND_BYTES(2, 1, 100000)}}},
    {"pauses after an aligned relay", {60, 3, WEFT_PEERS_ALIGN, .record_us = 100000},
        {370, 130, 5000},
        {{PROCESS(50), WORK(3000)},
         {PROCESS(1), SEND_BYTES(1, 1, 100000)}, {SEND_BYTES(2, 1, 100000)}}},
    {"request in another stage", {60, 3, .options = 0}, {75, 50, 6000},
        {{PROCESS(1), DO(SWITCH), SEND(2, 1), PROCESS(1), DO(SWITCH)},
         {DO(SWITCH), DO(LOOP), PROCESS(1), WORK(1500), SEND(1, 1)}, {SEND_BYTES(1, 1, 200000)}}},
    {"crosswise beyond all buffers", {12, 2, .options = 0}, {10, 20, 1500},
        {{SEND_BYTES(2, 10, 1 << 20), DO(SWITCH), PROCESS(10), DO(STOP)},
         {DO(SWITCH), SEND_BYTES(1, 10, 1 << 20), DO(SWITCH), PROCESS(10), DO(STOP)}}},
};
/* clang-format on */

TEST(every_shape_keeps_its_rate_with_bounded_backlog_and_waits)
{
    size_t misses = 0;

    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        const struct shape *s = &shapes[i];
        const struct script_result got = scripts_run(&s->setup, s->scripts);
        bool is_met = got.records >= s->bounds.records && got.ahead <= s->bounds.ahead &&
                      got.send_ms <= s->bounds.send_ms;

        print_message("%-34s %6" PRIu64 " finished, %5" PRIu64 " ahead, %5" PRIu64 " ms%s\n",
                s->name, got.records, got.ahead, got.send_ms, is_met ? "" : ": MISSED");
        misses += !is_met;
    }
    assert_int_equal(misses, 0);
}
