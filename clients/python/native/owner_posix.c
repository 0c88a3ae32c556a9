/* The owner of a key, for the arguments that programs usually pass. */
#include "clients/python/native/methods_posix.h"

enum {
    NODES_MAX = 1024,
};

/* Returns the number of ids, or 0 unless `nodes` is a list or tuple of valid ids. */
static size_t read_ids(PyObject *nodes, uint64_t ids[static NODES_MAX])
{
    bool is_list = PyList_CheckExact(nodes);
    Py_ssize_t count = is_list || PyTuple_CheckExact(nodes) ? Py_SIZE(nodes) : 0;

    if (count > NODES_MAX) {
        return 0;
    }
    for (Py_ssize_t i = 0; i < count; i++) {
        ids[i] = native_node_id(is_list ? PyList_GetItem(nodes, i) : PyTuple_GetItem(nodes, i));
        if (ids[i] == 0) {
            return 0;
        }
    }
    return (size_t)count;
}

PyObject *native_owner(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    uint64_t ids[NODES_MAX];
    size_t ids_count;
    const char *key;
    Py_ssize_t size;

    (void)module;
    if (count != 2) {
        return PyErr_Format(PyExc_TypeError, "owner() takes nodes and a key");
    }
    ids_count = read_ids(arguments[0], ids);
    if (ids_count > 0 && PyBytes_CheckExact(arguments[1])) {
        key = PyBytes_AsString(arguments[1]);
        size = Py_SIZE(arguments[1]);
    } else if (ids_count > 0 && PyUnicode_CheckExact(arguments[1])) {
        key = PyUnicode_AsUTF8AndSize(arguments[1], &size);
    } else {
        return PyLong_FromLong(0);
    }
    if (key == NULL) {
        return NULL;
    }
    return PyLong_FromUnsignedLongLong(weft_peers_owner(ids, ids_count, key, (size_t)size));
}
