#include "shuffle/data_path/source_state.h"

#include <assert.h>

#include "shuffle/data_path/context.h"
#include "shuffle/data_path/mode.h"
#include "shuffle/data_path/programs.h"

struct shuffle_source *shuffle_source_find(const struct shuffle_streams *st, uint32_t client)
{
    const struct shuffle_program *program = shuffle_program_find(st, client);

    return program == NULL ? NULL : program->source;
}

struct shuffle_source *shuffle_source_with_mode(
        struct shuffle_source *first, const struct shuffle_mode *mode)
{
    while (first != NULL && first->mode != mode) {
        first = first->next;
    }
    return first;
}

void shuffle_source_enter(struct shuffle_source *source, enum shuffle_source_state state)
{
    assert(!shuffle_source_is_established(source) || state == SHUFFLE_SOURCE_DRAINING);
    source->state = state;
}
