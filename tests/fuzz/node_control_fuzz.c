/* Any text as any control record: no read outside the text, only valid records are
 * accepted, and an accepted one is written and read back unchanged. The text is also read as
 * the summary that a peer sends for the request `pipeline`, and as a sample. */
#include <string.h>

#include <json-c/json.h>

#include "base/text/json_walk.h"
#include "base/text/read_json.h"
#include "commit/wire/epoch_message.h"
#include "shuffle/control/control_json.h"
#include "node/monitor/stages/summary_json.h"
#include "node/monitor/sampling/sample_json.h"
#include "tests/fuzz/expand.h"

enum {
    TEXT_BYTES = 8 * SHUFFLE_FRAME_MAX, /* Escapes make a text longer when it is written. */
};

struct texts {
    char first[TEXT_BYTES];
    char second[TEXT_BYTES];
};

static void try_announcement(struct control_memory *m, struct bytes json, struct texts *t)
{
    struct control_announcement a;

    if (!control_read_announcement(m, json, &a)) {
        return;
    }
    assert(control_write_announcement(&a, t->first, TEXT_BYTES) == 0);
    assert(control_read_announcement(m, bytes_text(t->first), &a));
    assert(control_write_announcement(&a, t->second, TEXT_BYTES) == 0);
    assert(strcmp(t->first, t->second) == 0);
}

static void try_ack(struct control_memory *m, struct bytes json, struct texts *t)
{
    struct control_ack ack;

    if (!control_read_ack(m, json, &ack)) {
        return;
    }
    assert(control_write_ack(&ack, t->first, TEXT_BYTES) == 0);
    assert(control_read_ack(m, bytes_text(t->first), &ack));
    assert(control_write_ack(&ack, t->second, TEXT_BYTES) == 0);
    assert(strcmp(t->first, t->second) == 0);
}

static void try_request(struct control_memory *m, struct bytes json, struct texts *t)
{
    struct control_request request;

    if (!control_read_request(m, json, &request)) {
        return;
    }
    assert(control_write_request(&request, t->first, TEXT_BYTES) == 0);
    assert(control_read_request(m, bytes_text(t->first), &request));
    assert(control_write_request(&request, t->second, TEXT_BYTES) == 0);
    assert(strcmp(t->first, t->second) == 0);
}

static void try_placing(struct control_memory *m, struct bytes json, struct texts *t)
{
    struct control_placing placing;

    if (!control_read_placing(m, json, &placing)) {
        return;
    }
    assert(control_write_placing(&placing, t->first, TEXT_BYTES) == 0);
    assert(control_read_placing(m, bytes_text(t->first), &placing));
    assert(control_write_placing(&placing, t->second, TEXT_BYTES) == 0);
    assert(strcmp(t->first, t->second) == 0);
}

static void try_commit(struct control_memory *m, struct bytes json, struct texts *t)
{
    struct epoch_message commit;

    if (!epoch_message_read(m, json, &commit)) {
        return;
    }
    assert(epoch_message_write(&commit, t->first, TEXT_BYTES) == 0);
    assert(epoch_message_read(m, bytes_text(t->first), &commit));
    assert(epoch_message_write(&commit, t->second, TEXT_BYTES) == 0);
    assert(strcmp(t->first, t->second) == 0);
}

static void try_text(struct bytes json)
{
    static struct texts texts; /* This is too large to allocate in every run. */
    struct control_memory m = {.lists_count = 0};

    try_announcement(&m, json, &texts);
    try_ack(&m, json, &texts);
    try_request(&m, json, &texts);
    try_placing(&m, json, &texts);
    try_commit(&m, json, &texts);
    control_memory_close(&m);
}

/* What we take for an object json-c takes as well, unless it is deeper. */
static void assert_object(struct bytes json)
{
    struct json_walk walk;
    struct bytes value;

    if (json.size <= JSON_TOKENER_DEFAULT_DEPTH && json_walk_document(json, &value) &&
            json_walk_enter(value, '{', &walk)) {
        struct json_object *object = json_parse(json);

        assert(object != NULL);
        (void)json_object_put(object);
    }
}

static void try_summary(struct bytes json)
{
    struct monitor_view *view = monitor_view_new(0);

    if (!monitor_summary_read(view, 2, json)) {
        assert(view->stages_count == 0);
    }
    assert(view->sink_rows <= MONITOR_SINK_ROWS_MAX);
    monitor_view_free(view);
}

static void try_sample(struct bytes json)
{
    struct sample *sample = sample_read(json, UINT32_MAX);

    for (size_t i = 0; sample != NULL && i < sample->stages_count; i++) {
        const char *name = sample->stages[i].name;

        assert(shuffle_wire_is_stage(bytes_text(name)));
        assert(sample_find(sample, bytes_text(name)) == &sample->stages[i]);
    }
    sample_free(sample);
}

static void try_all(struct bytes input)
{
    assert_object(input);
    try_text(input);
    try_summary(input);
    try_sample(input);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return fuzz_run_expanded(try_all, bytes_of(data, size), SHUFFLE_FRAME_MAX);
}
