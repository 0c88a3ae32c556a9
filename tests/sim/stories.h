/* What nodes log, and what they send to programs frame by frame, in a small simulated
 * cluster. One world at a time. */
#pragma once

#include <signal.h>
#include <unistd.h>

#include "base/frames/frame.h"
#include "tests/cmocka.h"
#include "tests/sim/harness.h"

enum {
    INTERVAL_MS = 500,
    STORY_FRAME_BYTES = 64 * 1024,
};

/* The trace of the world. */
static FILE *story;
static char *story_text;
static size_t story_bytes;

/* A broken invariant is at the end of the trace. */
static inline void story_print(int number)
{
    if (write(STDERR_FILENO, story_text, story_bytes) < 0) {
        _exit(number);
    }
}

/* Opens a world that writes its trace to the story. */
static inline struct world *story_open_with(struct world_options options)
{
    story = open_memstream(&story_text, &story_bytes);
    assert_non_null(story);
    (void)signal(SIGABRT, story_print);
    options.out = story;
    options.traces = true;
    return world_open(&options);
}

/* Nodes that start at once. `tune` may change their settings, or be NULL. */
static inline struct world *story_open(size_t nodes, void (*tune)(struct node_options *options))
{
    struct world *w = story_open_with((struct world_options){.nodes = nodes,
            .seed = nodes,
            .link = {.delay_us = 500},
            .node_template = harness_settings(INTERVAL_MS, tune)});

    for (uint64_t node = 1; node <= nodes; node++) {
        world_set_seed(w, node, 1);
        world_hold(w, node);
    }
    return w;
}

static inline void story_start(struct world *w, uint64_t first, uint64_t last)
{
    for (uint64_t node = first; node <= last; node++) {
        world_restart(w, node, false);
    }
    world_run(w, 1);
}

/* The same, and all of them are active. */
static inline struct world *story_begin(size_t nodes, void (*tune)(struct node_options *options))
{
    struct world *w = story_open(nodes, tune);

    story_start(w, 1, nodes);
    assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
    return w;
}

static inline void story_end(struct world *w)
{
    world_free(w);
    (void)signal(SIGABRT, SIG_DFL);
    (void)fclose(story);
    free(story_text);
}

/* How often the text occurs. */
static inline size_t times(const char *text, const char *part)
{
    size_t count = 0;

    while ((text = strstr(text, part)) != NULL) {
        text += strlen(part);
        count++;
    }
    return count;
}

/* How many lines of the trace are about the node and have the text. */
static inline size_t logged(uint64_t node, const char *text)
{
    const char *line = story_text;
    size_t count = 0;
    char name[32];

    (void)snprintf(name, sizeof(name), " ms  node %" PRIu64 " ", node);
    while ((line = strstr(line, name)) != NULL) {
        const char *end = strchr(line, '\n');
        const char *found = strstr(line, text);

        count += found != NULL && found < end ? 1 : 0;
        line = end;
    }
    return count;
}

static inline void expect_health(
        struct world *w, uint64_t node, bool is_healthy, const char *expected)
{
    struct error reason;
    bool found = node_is_healthy(world_node(w, node), &reason);

    print_message("node %" PRIu64 ": %s\n", node, reason.text);
    assert_int_equal(found, is_healthy);
    assert_contains(reason.text, expected);
}

/* --- programs whose frames the test reads and writes --- */

static inline size_t story_program(struct world *w, size_t program)
{
    world_program(w, program)->hangs = true; /* the simulator reads nothing */
    return program;
}

static inline size_t attach_sink(struct world *w, uint64_t node, const char *stage)
{
    return story_program(w, world_sink(w, &(struct world_sink_options){
                                                  .node = node, .stage = stage, .sources = 1}));
}

static inline size_t attach_source(struct world *w, uint64_t node, const char *stage)
{
    return story_program(w, world_source(w, &(struct world_source_options){
                                                    .node = node, .stage = stage, .sinks = 1}));
}

static inline void put(struct world *w, size_t program, uint8_t tag, const void *frame)
{
    world_put(w, world_program(w, program), tag, frame);
}

/* The next frame that the node has sent to the program; false: none. It is valid until the
 * next call. */
static inline bool take(struct world *w, size_t program, struct frame *frame)
{
    static uint8_t payload[STORY_FRAME_BYTES + 1];
    struct byte_queue *from = &world_program(w, program)->from_node;
    size_t size;

    if (frame_peek(byte_queue_peek(from), frame, &size) != FRAME_WHOLE) {
        return false;
    }
    assert_true(frame->payload.size <= STORY_FRAME_BYTES);
    memcpy(payload, frame->payload.data, frame->payload.size);
    payload[frame->payload.size] = '\0'; /* behind JSON and texts */
    frame->payload.data = payload;
    world_bytes_drop(from, size);
    return true;
}

/* Skips what comes before a frame of this tag. */
static inline bool take_until(struct world *w, size_t program, uint8_t tag, struct frame *frame)
{
    bool is_found;

    do {
        is_found = take(w, program, frame);
    } while (is_found && frame->tag != tag);
    return is_found;
}

static inline void expect_silence(struct world *w, size_t program)
{
    assert_int_equal(byte_queue_size(&world_program(w, program)->from_node), 0);
}

/* The next frame is a RESULT; returns its JSON. */
static inline const char *expect_result(
        struct world *w, size_t program, struct shuffle_wire_result *result)
{
    struct frame frame;

    assert_true(take(w, program, &frame));
    assert_int_equal(frame.tag, SHUFFLE_TAG_RESULT);
    assert_true(shuffle_wire_decode(frame.tag, frame.payload, result));
    return (const char *)result->json.data;
}

static inline void expect_state(struct world *w, size_t program, uint8_t code, const char *word)
{
    struct shuffle_wire_reason reason;
    struct shuffle_wire_state state;
    struct frame frame;

    assert_true(take(w, program, &frame));
    assert_int_equal(frame.tag, SHUFFLE_TAG_REASON);
    assert_true(shuffle_wire_decode(frame.tag, frame.payload, &reason));
    assert_int_equal(shuffle_reason_is_refusal(reason.code), code == SHUFFLE_STATE_REFUSED);
    assert_true(take(w, program, &frame));
    assert_int_equal(frame.tag, SHUFFLE_TAG_STATE);
    assert_true(shuffle_wire_decode(frame.tag, frame.payload, &state));
    assert_int_equal(state.code, code);
    assert_contains((const char *)state.text.data, word);
}

static inline size_t call(struct world *w, uint64_t node, const char *json)
{
    return story_program(w, world_call(w, node, json));
}

/* The whole answer to a call that the node answers at once. */
static inline const char *ask(
        struct world *w, uint64_t node, const char *json, struct shuffle_wire_result *result)
{
    size_t program = call(w, node, json);

    world_run(w, 100);
    return expect_result(w, program, result);
}
