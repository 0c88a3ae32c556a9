#include "shuffle/exactly_once/tables/name_list.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/xmalloc.h"
#include "shuffle/wire/passed_position.h"

bool shuffle_name_has_same_source(const struct shuffle_name *a, const struct shuffle_name *b)
{
    return a->node == b->node &&
           (a->node == 0 || (a->generation == b->generation && a->number == b->number));
}

bool shuffle_name_is_held_by(
        const struct shuffle_name *name, const struct shuffle_source_id *source)
{
    return name->node == source->node && name->generation == source->generation &&
           name->number == source->number;
}

bool shuffle_name_is_incomplete(const struct shuffle_name *name)
{
    return name->position_at == name->records &&
           bytes_equal_text(name->position, SHUFFLE_INCOMPLETE_POSITION);
}

bool shuffle_name_is_generated(const struct shuffle_name *name)
{
    if (name->name.size != SHUFFLE_GENERATED_NAME_BYTES) {
        return false;
    }
    for (size_t i = 0; i < name->name.size; i++) {
        uint8_t c = name->name.data[i];

        if ((c < '0' || c > '9') && (c < 'a' || c > 'f')) {
            return false;
        }
    }
    return true;
}

bool shuffle_name_is_disposable(const struct shuffle_name *name)
{
    const struct bytes suffix = bytes_text(SHUFFLE_DISPOSABLE_SUFFIX);

    return shuffle_name_is_generated(name) &&
           bytes_equal(bytes_skip(name->name, name->name.size - suffix.size), suffix);
}

const struct shuffle_name *shuffle_names_find(
        const struct shuffle_names *names, struct bytes stage, struct bytes name)
{
    for (size_t i = 0; i < names->count; i++) {
        if (bytes_equal(names->items[i].name, name) && bytes_equal(names->items[i].stage, stage)) {
            return &names->items[i];
        }
    }
    return NULL;
}

/* One allocation holds the stage, the name and the position, in this order. */
static struct shuffle_name copy_of(const struct shuffle_name *name)
{
    struct shuffle_name copy = *name;
    size_t size = name->stage.size + name->name.size + name->position.size + 1;
    struct writer w = writer_of(xmalloc(size), size);

    copy.stage = writer_copy(&w, name->stage);
    copy.name = writer_copy(&w, name->name);
    copy.position = writer_copy(&w, name->position);
    return copy;
}

static void free_bytes(const struct shuffle_name *name)
{
    free((void *)(uintptr_t)name->stage.data);
}

void shuffle_names_set(struct shuffle_names *names, const struct shuffle_name *name)
{
    const struct shuffle_name copy = copy_of(name);
    const struct shuffle_name *known = shuffle_names_find(names, name->stage, name->name);

    if (known == NULL) {
        *ARRAY_PUSH(names->items, names->count) = copy;
    } else {
        free_bytes(known);
        names->items[known - names->items] = copy;
    }
}

void shuffle_names_remove(struct shuffle_names *names, size_t index)
{
    free_bytes(&names->items[index]);
    array_remove(names->items, &names->count, index, 1, sizeof(*names->items));
}

void shuffle_names_clear(struct shuffle_names *names)
{
    for (size_t i = 0; i < names->count; i++) {
        free_bytes(&names->items[i]);
    }
    free(names->items);
    *names = (struct shuffle_names){.items = NULL};
}
