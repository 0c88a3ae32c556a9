/* The binding of peers. One type wraps both a handle and its tasks, as struct weft_peers does, and
 * _native.pyi describes it.
 *
 * The calls of a thread sleep inside the C library, because it lets any number of threads share one
 * poll, and perform each other's sends. Its sleep function releases the GIL, and then runs the
 * signal handlers. At all other times a call keeps the GIL, which protects the returned message.
 *
 * No Python code may run while the library holds its lock, or before a message has been copied.
 * Before Python 3.12, any new container can start the garbage collector, which runs finalizers.
 * The library's callbacks therefore create only bytes, and collect them as *items*. */
#pragma once

#include "clients/python/native/binding_posix.h"

#include <stdlib.h>

/* A message, or the failure of one peer. */
struct peers_item {
    int kind; /* An enum weft_message_kind, or the result for that peer. */
    uint64_t node;
    PyObject *bytes; /* The record or the reason. It is NULL if there was no memory. */
    struct weft_barrier barrier;
};

struct peers_items {
    struct peers_item *items;
    size_t count;
    size_t capacity;
    bool is_incomplete; /* Memory has run out. */
};

struct peers {
    struct native_object base; /* A handle's base object also protects all of its tasks. */
    struct weft_peers *c; /* NULL once a task has been closed. */
    struct peers *handle; /* A task owns a reference to its handle. A handle points to itself. */
    int timeout_ms;

    /* Only a task has these. */
    PyObject *id;
    unsigned options;
    bool has_sent; /* The task has sent or begun to flush since its latest flush has ended. */

    /* Only a handle has these. */
    bool has_woken; /* `woken` may have ids. */
    struct peers_items failures; /* What the call that has just failed says about its peers. */
    PyObject *woken; /* A list of the ids of the tasks to wake. */
    Py_ssize_t waking; /* How many of these ids `wake` has been given. */
    PyObject *wake;
    PyObject *explain;
    PyObject *message_type;
    PyObject *barrier_type;
    PyObject *kinds[WEFT_MESSAGE_LEFT + 1]; /* The name of each kind of message. */
};

/* Returns the id that an exact int contains, and 0 for any other object. It raises nothing. */
uint64_t peers_node_id(PyObject *node);

/* --- values_posix.c --- */

/* These are callbacks of the library. The context is a struct peers_items. */
void peers_add_message(void *items, const struct weft_message *message);
void peers_add_failure(void *items, uint64_t node, int result, const char *reason);

/* Each of these consumes its last argument. A result of NULL comes with an exception. */
PyObject *peers_message(const struct peers *handle, struct peers_item item);
PyObject *peers_failure(const struct peers *handle, struct peers_item item);
PyObject *peers_to_list(const struct peers *handle,
        PyObject *(*convert)(const struct peers *, struct peers_item), struct peers_items items);

static inline struct peers_item peers_copy_message(const struct weft_message *m)
{
    return (struct peers_item){(int)m->kind, m->from,
            PyBytes_FromStringAndSize(m->record.data, (Py_ssize_t)m->record.size), m->barrier};
}

/* --- calls_posix.c --- */

/* Sets a task's options, and does nothing for a handle. */
void peers_set_options(struct peers *p, unsigned options);

/* Passes the ids of the woken tasks to `wake`. Returns false if that has raised an exception. */
bool peers_wake_tasks(struct peers *handle);

PyObject *peers_list(struct peers *p, PyObject *arguments);
PyObject *peers_try_send(struct peers *p, PyObject *const *arguments, Py_ssize_t count);
PyObject *peers_send(struct peers *p, PyObject *arguments);
PyObject *peers_fan_out(struct peers *p, PyObject *arguments);
PyObject *peers_flush(struct peers *p, PyObject *limit);
PyObject *peers_receive(struct peers *p, PyObject *limit);
PyObject *peers_drain(struct peers *p);
