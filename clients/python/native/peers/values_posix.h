/* Conversions between the values of peers and Python's objects.
 *
 * No Python code may run while the library holds its lock, or before a message has been copied.
 * Before Python 3.12, any new container can start the garbage collector, which runs finalizers.
 * The library's callbacks therefore create only bytes, and collect them as *items*. */
#pragma once

#include "clients/python/native/binding_posix.h"

#include "base/byte_queue.h"

/* A message, or the failure of one peer. */
struct peers_item {
    int kind; /* An enum weft_message_kind, or the result for that peer. */
    uint64_t node;
    PyObject *bytes; /* The record or the reason. It is NULL if there was no memory. */
    struct weft_barrier barrier;
};

struct peers_items {
    struct byte_queue queue; /* Each is a struct peers_item. */
    bool is_incomplete; /* Memory has run out. */
};

struct peers_types {
    PyObject *message;
    PyObject *barrier;
    PyObject *kinds[WEFT_MESSAGE_LEFT + 1]; /* The name of each kind of message. */
};

/* Returns the id that an exact int contains, and 0 for any other object. It raises nothing. */
uint64_t peers_node_id(PyObject *node);

/* These are callbacks of the library. The context is a struct peers_items. */
void peers_add_message(void *items, const struct weft_message *message);
void peers_add_failure(void *items, uint64_t node, int result, const char *reason);

/* Each of these consumes its last argument. A result of NULL comes with an exception. */
PyObject *peers_message(const struct peers_types *types, struct peers_item item);
PyObject *peers_failure(const struct peers_types *types, struct peers_item item);
PyObject *peers_to_list(const struct peers_types *types,
        PyObject *(*convert)(const struct peers_types *, struct peers_item),
        struct peers_items items);

static inline struct peers_item peers_copy_message(const struct weft_message *m)
{
    return (struct peers_item){(int)m->kind, m->from,
            PyBytes_FromStringAndSize(m->record.data, (Py_ssize_t)m->record.size), m->barrier};
}
