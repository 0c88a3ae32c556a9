/* Opening a handle, asking for its state, and the ways in which it ends. */
#include "clients/python/native/peers/methods_posix.h"

#include "base/macros.h"
#include "clients/python/native/peers/call_posix.h"
#include "clients/python/native/peers/values_posix.h"

PyObject *native_open(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    PyObject *message_type, *barrier_type;
    PyObject *explain, *note_reader, *visit_during;
    const char *path;
    const char *stage;
    unsigned options;
    unsigned long long process;
    struct native_handle *h;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "ysIKO!O!OOO", &path, &stage, &options, &process, &PyType_Type,
                &message_type, &PyType_Type, &barrier_type, &explain, &note_reader,
                &visit_during)) {
        return NULL;
    }
    h = (struct native_handle *)PyType_GenericAlloc(type, 0);
    if (h == NULL) {
        return NULL;
    }
    h->message_type = Py_NewRef(message_type);
    h->barrier_type = Py_NewRef(barrier_type);
    h->explain = Py_NewRef(explain);
    h->note_reader = Py_NewRef(note_reader);
    h->visit_during = Py_NewRef(visit_during);
    if (native_name_kinds(h)) {
        h->peers = handle_open(path, stage, options, process);
    }
    if (h->peers == NULL) {
        Py_DECREF((PyObject *)h);
        return PyErr_NoMemory();
    }
    (void)pthread_cond_init(&h->sleeper_left, NULL);
    return (PyObject *)h;
}

/* Freeing the object does not close the handle, because a handle that is still open when Python
 * exits must not look as if it had been closed on purpose. If the program drops an open handle
 * while it is running, extension.py closes it. */
void native_free(PyObject *self)
{
    struct native_handle *h = (struct native_handle *)self;
    PyObject *type = (PyObject *)Py_TYPE(self);

    for (size_t i = 0; i < COUNT_OF(h->kinds); i++) {
        Py_XDECREF(h->kinds[i]);
    }
    Py_DECREF(h->message_type);
    Py_DECREF(h->barrier_type);
    Py_DECREF(h->explain);
    Py_DECREF(h->note_reader);
    Py_DECREF(h->visit_during);
    PyObject_Free(self);
    Py_DECREF(type);
}

PyObject *native_list(PyObject *self, PyObject *arguments)
{
    struct native_handle *h = (struct native_handle *)self;
    unsigned long long wanted;
    PyObject *seconds;
    struct native_call *c;
    int rc;

    if (!PyArg_ParseTuple(arguments, "KO", &wanted, &seconds)) {
        return NULL;
    }
    c = native_call_lock(h, PEER_CALL_LIST, 0, seconds);
    if (c == NULL) {
        return NULL;
    }
    c->core.wanted = wanted;
    peer_handle_catch_up(&h->peers->core);
    rc = native_call_run(h, c);
    return native_call_finish(
            h, c, rc, rc == WEFT_OK ? native_peers(&h->peers->core.sink.peers) : NULL);
}

PyObject *native_status(PyObject *self, PyObject *nothing)
{
    struct native_handle *h = (struct native_handle *)self;
    const struct peer_sink *sink;
    PyObject *status;

    (void)nothing;
    if (native_lock(h) != WEFT_OK) {
        return PyTuple_New(0);
    }
    sink = &h->peers->core.sink;
    status = Py_BuildValue("NNNyKK", PyBool_FromLong(true),
            PyBool_FromLong(sink->state == PEER_SINK_LEAVING),
            PyBool_FromLong(peer_sink_is_node_stopping(sink)),
            sink->failure == 0 ? "" : sink->reason.text,
            (unsigned long long)sink->inbox.received_records, (unsigned long long)sink->peers.self);
    native_unlock(h);
    return status;
}

PyObject *native_leave(PyObject *self, PyObject *nothing)
{
    struct native_handle *h = (struct native_handle *)self;
    int rc = native_lock(h);

    (void)nothing;
    if (rc == WEFT_OK) {
        if (h->peers->core.sink.failure == 0) {
            peer_sink_leave(&h->peers->core.sink);
        }
        native_unlock(h);
    }
    if (rc != WEFT_OK && rc != NATIVE_CLOSED) {
        return native_raise(h, rc, "", NULL, NULL);
    }
    Py_RETURN_NONE;
}

PyObject *native_prepare_exit(PyObject *self, PyObject *arguments)
{
    struct native_handle *h = (struct native_handle *)self;
    int has_crashed;

    if (!PyArg_ParseTuple(arguments, "p", &has_crashed)) {
        return NULL;
    }
    if (native_lock(h) == WEFT_OK) {
        if (has_crashed) {
            peer_handle_note_crash(&h->peers->core);
        }
        peer_handle_prepare_exit(&h->peers->core);
        native_unlock(h);
    }
    Py_RETURN_NONE;
}

PyObject *native_close(PyObject *self, PyObject *arguments)
{
    struct native_handle *h = (struct native_handle *)self;
    int has_crashed = false;
    int is_aborted = false;

    if (!PyArg_ParseTuple(arguments, "|pp", &has_crashed, &is_aborted)) {
        return NULL;
    }
    if (native_lock(h) == WEFT_OK) {
        if (has_crashed) {
            peer_handle_note_crash(&h->peers->core);
        }
        if (is_aborted) {
            peer_handle_note_abort(&h->peers->core);
        }
        native_calls_wake_all(h);
        native_unlock(h);
        handle_close(h->peers);
        (void)pthread_cond_destroy(&h->sleeper_left);
    } else if (h->peers != NULL) {
        handle_abandon(h->peers);
        h->is_inherited = true;
    }
    h->peers = NULL;
    Py_RETURN_NONE;
}
