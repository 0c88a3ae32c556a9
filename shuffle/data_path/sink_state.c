#include "shuffle/data_path/sink_state.h"

#include "shuffle/data_path/context.h"
#include "shuffle/data_path/mode.h"
#include "shuffle/data_path/programs.h"

struct shuffle_sink *shuffle_sink_find(const struct shuffle_streams *st, uint32_t client)
{
    const struct shuffle_program *program = shuffle_program_find(st, client);

    return program == NULL ? NULL : program->sink;
}

struct shuffle_sink *shuffle_sink_with_mode(
        struct shuffle_sink *first, const struct shuffle_mode *mode)
{
    while (first != NULL && first->mode != mode) {
        first = first->next;
    }
    return first;
}

bool shuffle_sink_has_open_stream(const struct shuffle_sink *sink)
{
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state == SHUFFLE_IN_OPEN) {
            return true;
        }
    }
    return false;
}
