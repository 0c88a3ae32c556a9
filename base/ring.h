/* Intrusive doubly linked lists, for items that must leave a long list in constant time.
 *
 * A list is a ring of links, one of which belongs to no item and stands for the list itself. A link
 * that is initialized with zeros is in no list. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct ring {
    struct ring *previous;
    struct ring *next;
};

/* Returns the `struct tag` whose member `field` is this link. */
#define RING_ITEM(link, tag, field) ((struct tag *)((char *)(link)-offsetof(struct tag, field)))

static inline void ring_init(struct ring *list)
{
    *list = (struct ring){list, list};
}

static inline bool ring_is_empty(const struct ring *list)
{
    return list->next == list;
}

/* Inserts `link`, which must be in no list, after `place`. */
static inline void ring_insert(struct ring *place, struct ring *link)
{
    *link = (struct ring){place, place->next};
    place->next->previous = link;
    place->next = link;
}

static inline void ring_append(struct ring *list, struct ring *link)
{
    ring_insert(list->previous, link);
}

/* Removes the link from its list, if it is in one. */
static inline void ring_remove(struct ring *link)
{
    if (link->next != NULL) {
        link->previous->next = link->next;
        link->next->previous = link->previous;
        *link = (struct ring){NULL, NULL};
    }
}
