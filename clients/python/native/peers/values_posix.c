/* Converts the library's messages and failures into Python's objects. */
#include "clients/python/native/peers/peers_posix.h"

#include "base/macros.h"

static void add_item(struct peers_items *all, struct peers_item item)
{
    if (all->count == all->capacity) {
        size_t capacity = 2 * all->capacity + 16;
        struct peers_item *items = realloc(all->items, capacity * sizeof(*items));

        if (items == NULL) {
            all->is_incomplete = true;
            Py_XDECREF(item.bytes);
            return;
        }
        all->items = items;
        all->capacity = capacity;
    }
    all->is_incomplete |= item.bytes == NULL;
    all->items[all->count++] = item;
}

void peers_add_message(void *items, const struct weft_message *message)
{
    add_item(items, peers_copy_message(message));
}

void peers_add_failure(void *items, uint64_t node, int result, const char *reason)
{
    add_item(items, (struct peers_item){result, node, PyBytes_FromString(reason), {0, 0, 0}});
}

/* Returns a named tuple with the fields of `plain`, which it consumes. */
static PyObject *name_tuple(PyObject *type, PyObject *plain)
{
    const union {
        void *slot;
        newfunc function;
    } construct = {PyType_GetSlot(&PyTuple_Type, Py_tp_new)};
    PyObject *arguments = PyTuple_Pack(1, plain);
    PyObject *named = NULL;

    if (arguments != NULL && construct.function != NULL) {
        named = construct.function((PyTypeObject *)type, arguments, NULL);
    }
    Py_XDECREF(arguments);
    Py_DECREF(plain);
    return named;
}

/* Moves the fields into a new named tuple. Any of them may be NULL, and then so is the result. */
static PyObject *new_named_tuple(PyObject *type, PyObject **fields, Py_ssize_t count)
{
    /* Filling the named tuple directly is faster, but leaves a wrong hash since Python 3.14. */
    bool is_direct = &Py_Version == NULL || Py_Version < 0x030E0000;
    PyObject *tuple =
            is_direct ? PyType_GenericAlloc((PyTypeObject *)type, count) : PyTuple_New(count);

    for (Py_ssize_t i = 0; i < count; i++) {
        if (tuple == NULL || fields[i] == NULL) {
            Py_XDECREF(fields[i]);
            Py_CLEAR(tuple);
        } else {
            (void)PyTuple_SetItem(tuple, i, fields[i]);
        }
    }
    if (tuple != NULL && !is_direct) {
        tuple = name_tuple(type, tuple);
    }
    if (tuple != NULL) {
        PyObject_GC_UnTrack(tuple); /* It cannot be part of a cycle. */
    }
    return tuple;
}

static PyObject *new_barrier(const struct peers *handle, const struct weft_barrier *barrier)
{
    PyObject *fields[] = {PyLong_FromUnsignedLongLong(barrier->checkpoint),
            PyLong_FromUnsignedLongLong(barrier->epoch),
            PyLong_FromUnsignedLongLong(barrier->flags)};

    return new_named_tuple(handle->barrier_type, fields, COUNT_OF(fields));
}

PyObject *peers_message(const struct peers *handle, struct peers_item item)
{
    bool is_barrier = item.kind == WEFT_MESSAGE_BARRIER;
    PyObject *fields[] = {Py_NewRef(handle->kinds[item.kind]),
            PyLong_FromUnsignedLongLong(item.node), item.bytes,
            is_barrier ? new_barrier(handle, &item.barrier) : Py_NewRef(Py_None)};

    return new_named_tuple(handle->message_type, fields, COUNT_OF(fields));
}

PyObject *peers_failure(const struct peers *handle, struct peers_item item)
{
    (void)handle;
    return Py_BuildValue("KiN", (unsigned long long)item.node, item.kind, item.bytes);
}

PyObject *peers_to_list(const struct peers *handle,
        PyObject *(*convert)(const struct peers *, struct peers_item), struct peers_items items)
{
    PyObject *list = items.is_incomplete ? PyErr_NoMemory() : PyList_New(0);

    for (size_t i = 0; i < items.count; i++) {
        PyObject *value;

        if (list == NULL) {
            Py_XDECREF(items.items[i].bytes);
            continue;
        }
        value = convert(handle, items.items[i]);
        if (value == NULL || PyList_Append(list, value) != 0) {
            Py_CLEAR(list);
        }
        Py_XDECREF(value);
    }
    free(items.items);
    return list;
}
