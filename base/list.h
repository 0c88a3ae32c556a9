/* Intrusive singly linked lists.
 *
 * A list is a pointer to its first item, or NULL if it is empty. Each item contains the pointer to
 * its successor, so a list allocates nothing, and an item with several such fields can be in
 * several lists. Iterate with an ordinary `for` loop.
 *
 * In these macros, `tag` is the items' struct tag, `head` is the address of the list, and `next`
 * is the name of the field that links the items. The first two take time linear in the length of
 * the list, and all evaluate `item` more than once.
 *
 *     LIST_APPEND(shuffle_worker, &sink->workers, worker, next);
 */
#pragma once

#include <assert.h>
#include <stddef.h>

/* Adds `item`, which must not be in the list, at the end. */
#define LIST_APPEND(tag, head, item, next)                                                         \
    do {                                                                                           \
        struct tag **list_at = (head);                                                             \
        while (*list_at != NULL) {                                                                 \
            list_at = &(*list_at)->next;                                                           \
        }                                                                                          \
        (item)->next = NULL;                                                                       \
        *list_at = (item);                                                                         \
    } while (0)

/* Removes `item`, which must be in the list. The item's own `next` field is left unchanged. */
#define LIST_UNLINK(tag, head, item, next)                                                         \
    do {                                                                                           \
        struct tag **list_at = (head);                                                             \
        while (*list_at != (item)) {                                                               \
            assert(*list_at != NULL);                                                              \
            list_at = &(*list_at)->next;                                                           \
        }                                                                                          \
        *list_at = (*list_at)->next;                                                               \
    } while (0)

/* In a list whose items also have the field `at`, which points to the pointer that leads to the
 * item, these two macros take constant time. The first inserts `item` before `*place`. */
#define LIST_INSERT_AT(place, item)                                                                \
    do {                                                                                           \
        (item)->at = (place);                                                                      \
        (item)->next = *(item)->at;                                                                \
        *(item)->at = (item);                                                                      \
        if ((item)->next != NULL) {                                                                \
            (item)->next->at = &(item)->next;                                                      \
        }                                                                                          \
    } while (0)

#define LIST_REMOVE_AT(item)                                                                       \
    do {                                                                                           \
        *(item)->at = (item)->next;                                                                \
        if ((item)->next != NULL) {                                                                \
            (item)->next->at = (item)->at;                                                         \
        }                                                                                          \
    } while (0)
