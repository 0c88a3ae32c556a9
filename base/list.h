/* Intrusive singly linked lists.
 *
 * A list is a pointer to its first item, or NULL if it is empty. Each item contains the pointer to
 * its successor, so a list allocates nothing, and an item with several such fields can be in
 * several lists. Iterate with an ordinary `for` loop.
 *
 * In these macros, `tag` is the items' struct tag, `head` is the address of the list, and `next`
 * is the name of the field that links the items. Both take time linear in the length of the list,
 * and evaluate `item` more than once.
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
