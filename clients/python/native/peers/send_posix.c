/* Sending records and barriers, and flushing them. */
#include "clients/python/native/peers/methods_posix.h"

#include "base/macros.h"
#include "clients/python/native/peers/call_posix.h"
#include "clients/python/native/peers/values_posix.h"

static bool append(struct native_handle *h, uint64_t node, struct bytes record)
{
    bool is_added;

    if (node == 0 || record.data == NULL || native_lock(h) != WEFT_OK) {
        return false;
    }
    is_added = peer_handle_append(&h->peers->core, handle_caller(h->peers), node, record);
    native_unlock(h);
    return is_added;
}

PyObject *native_try_append(PyObject *self, PyObject *const *arguments, Py_ssize_t count)
{
    struct native_handle *h = (struct native_handle *)self;
    struct bytes record;
    PyObject *holder;
    bool is_added;

    if (count != 2) {
        return PyErr_Format(PyExc_TypeError, "append() takes a node and a record");
    }
    if (!native_plain_record(arguments[1], &record, &holder)) {
        return NULL;
    }
    is_added = append(h, native_node_id(arguments[0]), record);
    Py_XDECREF(holder);
    return PyBool_FromLong(is_added);
}

static PyObject *run_sends(struct native_handle *h, struct native_call *c)
{
    int rc = native_call_run(h, c);

    if (rc == NATIVE_CLOSED && c->core.sends_count == 1 && c->sends[0].result == WEFT_OK) {
        free(c); /* Another thread has performed the send, and a call that fails sends nothing. */
        Py_RETURN_NONE;
    }
    if (rc == WEFT_OK || !native_has_lock(rc)) {
        return native_call_finish(h, c, rc, Py_NewRef(Py_None));
    }
    return native_call_finish(h, c, rc, native_send_results(&c->core));
}

static PyObject *send_record(
        struct native_handle *h, uint64_t node, struct bytes record, PyObject *seconds)
{
    struct native_call *c;

    if (append(h, node, record)) {
        Py_RETURN_NONE;
    }
    c = native_call_lock(h, PEER_CALL_SEND, 1, seconds);
    if (c == NULL) {
        return NULL;
    }
    c->sends[0].node = node;
    c->sends[0].kind = SHUFFLE_ENVELOPE_RECORD;
    c->sends[0].content = record;
    return run_sends(h, c);
}

PyObject *native_send(PyObject *self, PyObject *arguments)
{
    unsigned long long node;
    Py_buffer view;
    PyObject *seconds;
    PyObject *result;

    if (!PyArg_ParseTuple(arguments, "Ky*O", &node, &view, &seconds)) {
        return NULL;
    }
    result = send_record((struct native_handle *)self, node, native_buffer_bytes(&view), seconds);
    PyBuffer_Release(&view);
    return result;
}

PyObject *native_fan_out(PyObject *self, PyObject *arguments)
{
    struct native_handle *h = (struct native_handle *)self;
    unsigned long long numbers[3];
    PyObject *nodes;
    PyObject *seconds;
    struct native_call *c;

    if (!PyArg_ParseTuple(arguments, "O!(KKK)O", &PyTuple_Type, &nodes, &numbers[0], &numbers[1],
                &numbers[2], &seconds)) {
        return NULL;
    }
    c = native_call_lock(h, PEER_CALL_SEND, (size_t)PyTuple_Size(nodes), seconds);
    if (c == NULL) {
        return NULL;
    }
    native_address_barriers(c->sends, nodes, numbers, c->barrier);
    return run_sends(h, c);
}

/* Unlike a flush in C, one in Python covers the sends in which other threads are blocked. */
PyObject *native_flush(PyObject *self, PyObject *seconds)
{
    struct native_handle *h = (struct native_handle *)self;
    struct native_call *c = native_call_lock(h, PEER_CALL_FLUSH, 0, seconds);
    uint64_t known;
    int rc;

    if (c == NULL) {
        return NULL;
    }
    c->core.awaits_lines = true;
    known = MIN(handle_caller(h->peers)->known_losses, h->peers->core.reported_losses);
    rc = native_flush_result(native_call_run(h, c));
    if (rc == PEER_LOSS) {
        return native_call_finish(h, c, rc, native_losses(&h->peers->core.sources, known));
    }
    return native_call_finish(h, c, rc, Py_NewRef(Py_None));
}

PyObject *native_forget_sends(PyObject *self, PyObject *nothing)
{
    struct native_handle *h = (struct native_handle *)self;

    (void)nothing;
    if (native_lock(h) == WEFT_OK) {
        *handle_caller(h->peers) = peer_handle_new_caller();
        native_unlock(h);
    }
    Py_RETURN_NONE;
}

PyObject *native_unflushed(PyObject *self, PyObject *nothing)
{
    struct native_handle *h = (struct native_handle *)self;
    const struct peer_handle *core;
    PyObject *results;

    (void)nothing;
    if (native_lock(h) != WEFT_OK) {
        return PyList_New(0);
    }
    core = &h->peers->core;
    results = native_losses(&core->sources, core->reported_losses);
    for (size_t i = 0; i < core->sources.count; i++) {
        const struct peer_source *s = core->sources.items[i];

        if (!peer_source_is_flushed(s)) {
            native_add_result(&results, s->node, WEFT_AGAIN, &s->link.reason);
        }
    }
    native_unlock(h);
    return results;
}
