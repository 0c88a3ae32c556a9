#include "shuffle/state/names.h"

#include <stdlib.h>
#include <string.h>

#include "shuffle/state/members.h"

bool shuffle_name_has_same_source(
        const struct shuffle_name *a, const struct shuffle_name *b)
{
    return a->node == b->node &&
           (a->node == 0 ||
                   (a->generation == b->generation && a->number == b->number));
}

const struct shuffle_name *shuffle_names_find(const struct shuffle_names *names,
        struct bytes stage, struct bytes name)
{
    for (size_t i = 0; i < names->count; i++) {
        if (bytes_equal(names->items[i].name, name) &&
                bytes_equal(names->items[i].stage, stage)) {
            return &names->items[i];
        }
    }
    return NULL;
}

/* One allocation holds the bytes of both. */
static struct shuffle_name copy_of(const struct shuffle_name *name)
{
    struct shuffle_name copy = *name;
    uint8_t *bytes =
            shuffle_allocated(malloc(name->stage.size + name->name.size + 1));

    memcpy(bytes, name->stage.data, name->stage.size);
    memcpy(bytes + name->stage.size, name->name.data, name->name.size);
    copy.stage = bytes_of(bytes, name->stage.size);
    copy.name = bytes_of(bytes + name->stage.size, name->name.size);
    return copy;
}

static void free_bytes(const struct shuffle_name *name)
{
    free((void *)(uintptr_t)name->stage.data);
}

/* The list grows at each power of two. */
static struct shuffle_name *append_name(struct shuffle_names *names)
{
    if ((names->count & (names->count - 1)) == 0) {
        size_t most = names->count == 0 ? 1 : 2 * names->count;

        names->items = shuffle_allocated(
                realloc(names->items, most * sizeof(*names->items)));
    }
    return &names->items[names->count++];
}

void shuffle_names_set(
        struct shuffle_names *names, const struct shuffle_name *name)
{
    const struct shuffle_name copy = copy_of(name);
    const struct shuffle_name *known =
            shuffle_names_find(names, name->stage, name->name);

    if (known == NULL) {
        *append_name(names) = copy;
    } else {
        free_bytes(known);
        names->items[known - names->items] = copy;
    }
}

void shuffle_names_remove(struct shuffle_names *names, size_t index)
{
    free_bytes(&names->items[index]);
    names->count--;
    memmove(&names->items[index], &names->items[index + 1],
            (names->count - index) * sizeof(*names->items));
}

void shuffle_names_clear(struct shuffle_names *names)
{
    for (size_t i = 0; i < names->count; i++) {
        free_bytes(&names->items[i]);
    }
    free(names->items);
    *names = (struct shuffle_names){.items = NULL};
}
