#include "clients/python/native/peers/handle_posix.h"

int native_lock(struct native_handle *h)
{
    if (h->peers == NULL) {
        return h->is_inherited ? NATIVE_INHERITED : NATIVE_CLOSED;
    }
    if (!handle_lock(h->peers)) {
        return NATIVE_INHERITED;
    }
    h->was_collecting = PyGC_Disable() != 0;
    return WEFT_OK;
}

bool native_lock_or_raise(struct native_handle *h)
{
    int rc = native_lock(h);

    if (rc != WEFT_OK) {
        (void)native_raise(h, rc, "", NULL, NULL);
    }
    return rc == WEFT_OK;
}

void native_unlock(struct native_handle *h)
{
    if (h->was_collecting) {
        (void)PyGC_Enable();
    }
    (void)handle_unlock(h->peers, WEFT_OK);
}

PyObject *native_raise(
        struct native_handle *h, int rc, const char *text, PyObject *details, const char *advice)
{
    PyObject *error;

    if (PyErr_Occurred() != NULL) {
        return NULL;
    }
    error = PyObject_CallFunction(h->explain, "OiyOs", (PyObject *)h, rc, text,
            details != NULL ? details : Py_None, advice != NULL ? advice : "");
    if (error != NULL) {
        PyErr_SetObject((PyObject *)Py_TYPE(error), error);
        Py_DECREF(error);
    }
    return NULL;
}

PyObject *native_require_memory(const struct native_handle *h, PyObject *value)
{
    if (value == NULL) {
        peer_sink_fail(&h->peers->core.sink, PEER_NO_MEMORY, PEER_NO_MEMORY_TEXT);
    }
    return value;
}

void native_append(PyObject **list, PyObject *item)
{
    if (*list == NULL || item == NULL || PyList_Append(*list, item) != 0) {
        Py_CLEAR(*list);
    }
    Py_XDECREF(item);
}

uint64_t native_node_id(PyObject *node)
{
    uint64_t id = PyLong_CheckExact(node) ? PyLong_AsUnsignedLongLong(node) : 0;

    if (id == UINT64_MAX && PyErr_Occurred() != NULL) {
        PyErr_Clear();
        return 0;
    }
    return id;
}
