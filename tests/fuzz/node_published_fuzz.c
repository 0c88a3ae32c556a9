/* Any text as what another member publishes of its stages: what is accepted is possible,
 * and is the same when it is published and read again. */
#include <string.h>

#include "shuffle/control/control_json.h"
#include "gossip/wire/message.h"
#include "tests/fuzz/expand.h"

enum {
    TEXT_BYTES = 256 * 1024,
};

static void try_sinks(struct control_memory *m, struct bytes json, char *text)
{
    const struct shuffle_member_sink *sinks;
    size_t count;
    size_t again;

    if (!control_read_sinks(m, json, &sinks, &count)) {
        assert(count == 0);
        return;
    }
    assert(count <= CONTROL_STAGES_MAX);
    for (size_t i = 0; i < count; i++) {
        assert(shuffle_wire_is_stage(sinks[i].stage));
        fuzz_touch(sinks[i].stage);
    }
    assert(control_write_sinks(sinks, count, text, TEXT_BYTES) == 0);
    assert(control_read_sinks(m, bytes_text(text), &sinks, &again));
    assert(again == count);
}

static void try_place(struct control_memory *m, struct bytes json, char *text)
{
    struct shuffle_wire_sinks place;
    struct shuffle_wire_sinks again;
    size_t count;

    if (!control_read_placement(m, json, &place)) {
        return;
    }
    count = shuffle_wire_sinks_count(&place);
    assert(count > 0 && count <= SHUFFLE_SINKS_MAX);
    assert(control_write_placement(&place, text, TEXT_BYTES) == 0);
    assert(control_read_placement(m, bytes_text(text), &again));
    assert(again.epoch == place.epoch);
    assert(shuffle_wire_sinks_count(&again) == count);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, size));
    char *text = malloc(TEXT_BYTES);
    struct control_memory m = {.lists_count = 0};

    assert(text != NULL);
    while (fuzz_continues(&r)) {
        bool is_place = fuzz_is(&r);
        struct bytes stage = is_place ? fuzz_bytes(&r, 80) : bytes_of(NULL, 0);
        struct bytes json = fuzz_expand(fuzz_bytes(&r, 1023), GOSSIP_DATAGRAM_BYTES);

        if (is_place && shuffle_wire_is_stage(stage)) {
            try_place(&m, json, text);
        } else if (!is_place) {
            try_sinks(&m, json, text);
        }
        fuzz_free(json);
    }
    control_memory_close(&m);
    free(text);
    return 0;
}
