/* The ids of nodes and the owner of a key, for the arguments that programs usually pass. */
#include "clients/python/native/peers/peers_posix.h"

enum {
    CHUNK_NODES = 64,
};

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
