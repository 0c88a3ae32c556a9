/* Helpers for tests that fill a table of the node with many stages at once. */
#pragma once

#include "tests/sim/words.h"

struct stage_name {
    char text[WORLD_STAGE_BYTES];
};

/* Returns a name of the maximum length, so that lists of stages are as large as they can be. */
static inline struct stage_name long_name(size_t number)
{
    struct stage_name name;

    memset(name.text, 's', SHUFFLE_STAGE_MAX);
    name.text[SHUFFLE_STAGE_MAX] = '\0';
    for (size_t i = 4; i > 0; i--, number /= 10) {
        name.text[i] = (char)('0' + number % 10);
    }
    return name;
}

/* Counts the programs in that state among `count` consecutive ones. */
static inline size_t count_in_state(
        struct world *w, size_t first, size_t count, enum world_program_state state)
{
    size_t found = 0;

    for (size_t i = first; i < first + count; i++) {
        found += world_program(w, i)->state == state ? 1 : 0;
    }
    return found;
}

/* Runs until exactly `expected` of these programs are in that state, and fails after 30 s. */
static inline void expect_count(struct world *w, size_t first, size_t count,
        enum world_program_state state, size_t expected)
{
    for (int i = 0; i < 300 && count_in_state(w, first, count, state) < expected; i++) {
        world_run(w, 100);
    }
    assert_int_equal(count_in_state(w, first, count, state), expected);
}

/* Returns whether the node reports that the stage waits, with these words in the reason. */
static inline bool reports_wait(
        struct world *w, uint64_t node, const char *stage, const char *words)
{
    const struct stage_reason *wait =
            stage_reasons_find(&world_node(w, node)->streams.waits, bytes_text(stage));
    char text[STAGE_REASON_BYTES];

    if (wait == NULL) {
        return false;
    }
    (void)snprintf(text, sizeof(text), "%.*s", (int)wait->text.size, (const char *)wait->text.data);
    return strstr(text, words) != NULL;
}
