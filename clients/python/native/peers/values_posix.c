#include "clients/python/native/peers/values_posix.h"

#include "base/macros.h"

enum {
    CHUNK_NODES = 64,
};

/* --- messages and failures --- */

static void add_item(struct peers_items *all, struct peers_item item)
{
    uint8_t *room = byte_queue_reserve(&all->queue, sizeof(item));

    if (room == NULL || item.bytes == NULL) {
        all->is_incomplete = true;
        Py_XDECREF(item.bytes);
        return;
    }
    memcpy(room, &item, sizeof(item));
    all->queue.end += sizeof(item);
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

static PyObject *new_barrier(const struct peers_types *types, const struct weft_barrier *barrier)
{
    PyObject *fields[] = {PyLong_FromUnsignedLongLong(barrier->checkpoint),
            PyLong_FromUnsignedLongLong(barrier->epoch),
            PyLong_FromUnsignedLongLong(barrier->flags)};

    return new_named_tuple(types->barrier, fields, COUNT_OF(fields));
}

PyObject *peers_message(const struct peers_types *types, struct peers_item item)
{
    bool is_barrier = item.kind == WEFT_MESSAGE_BARRIER;
    PyObject *fields[] = {Py_NewRef(types->kinds[item.kind]),
            PyLong_FromUnsignedLongLong(item.node), item.bytes,
            is_barrier ? new_barrier(types, &item.barrier) : Py_NewRef(Py_None)};

    return new_named_tuple(types->message, fields, COUNT_OF(fields));
}

PyObject *peers_failure(const struct peers_types *types, struct peers_item item)
{
    (void)types;
    return Py_BuildValue("KiN", (unsigned long long)item.node, item.kind, item.bytes);
}

PyObject *peers_to_list(const struct peers_types *types,
        PyObject *(*convert)(const struct peers_types *, struct peers_item),
        struct peers_items items)
{
    PyObject *list = items.is_incomplete ? PyErr_NoMemory() : PyList_New(0);

    for (size_t at = 0; at < items.queue.end; at += sizeof(struct peers_item)) {
        const struct peers_item *item = (const void *)(items.queue.data + at);
        PyObject *value;

        if (list == NULL) {
            Py_XDECREF(item->bytes);
            continue;
        }
        value = convert(types, *item);
        if (value == NULL || PyList_Append(list, value) != 0) {
            Py_CLEAR(list);
        }
        Py_XDECREF(value);
    }
    byte_queue_close(&items.queue);
    return list;
}

/* --- the ids of nodes and the owner of a key, for the arguments that programs usually pass --- */

uint64_t peers_node_id(PyObject *node)
{
    uint64_t id = PyLong_CheckExact(node) ? PyLong_AsUnsignedLongLong(node) : 0;

    if (id == UINT64_MAX && PyErr_Occurred() != NULL) {
        PyErr_Clear();
        return 0;
    }
    return id;
}

/* Returns 0 if the list or tuple is empty, or contains anything but valid ids. The owner among some
 * nodes competes with the next ones, so any number of nodes needs no allocation. */
static uint64_t find_owner(PyObject *nodes, const char *key, size_t size)
{
    NATIVE_LOCK(nodes);
    bool is_list = PyList_CheckExact(nodes);
    uint64_t ids[CHUNK_NODES];
    size_t count = 0;

    for (Py_ssize_t i = 0; i < Py_SIZE(nodes); i++) {
        if (count == CHUNK_NODES) {
            ids[0] = weft_peers_owner(ids, count, key, size);
            count = 1;
        }
        ids[count] = peers_node_id(is_list ? PyList_GetItem(nodes, i) : PyTuple_GetItem(nodes, i));
        if (ids[count++] == 0) {
            return 0;
        }
    }
    return count == 0 ? 0 : weft_peers_owner(ids, count, key, size);
}

PyObject *peers_owner(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count)
{
    const char *key;
    Py_ssize_t size;

    if (count != 2) {
        return PyErr_Format(PyExc_TypeError, "owner() takes nodes and a key");
    }
    if (!PyList_CheckExact(arguments[0]) && !PyTuple_CheckExact(arguments[0])) {
        return PyLong_FromLong(0);
    }
    if (PyBytes_CheckExact(arguments[1])) {
        key = PyBytes_AsString(arguments[1]);
        size = Py_SIZE(arguments[1]);
    } else if (PyUnicode_CheckExact(arguments[1])) {
        key = PyUnicode_AsUTF8AndSize(arguments[1], &size);
    } else {
        return PyLong_FromLong(0);
    }
    if (key == NULL) {
        return NULL;
    }
    return PyLong_FromUnsignedLongLong(find_owner(arguments[0], key, (size_t)size));
}
