/* Receiving messages. */
#include "clients/python/native/peers/methods_posix.h"

#include "api/client_posix.h"
#include "clients/python/native/peers/call_posix.h"
#include "clients/python/native/peers/values_posix.h"

/* Takes the lock, or raises an exception and returns false. */
static bool begin_receive(struct native_handle *h)
{
    uintptr_t thread = native_thread();

    if (thread != h->reader) {
        PyObject *nothing = PyObject_CallNoArgs(h->note_reader);

        if (nothing == NULL) {
            return false;
        }
        Py_DECREF(nothing);
        h->reader = thread;
    }
    if (!native_lock_or_raise(h)) {
        return false;
    }
    handle_begin_receive(h->peers, thread);
    return true;
}

PyObject *native_receive(PyObject *self, PyObject *seconds)
{
    struct native_handle *h = (struct native_handle *)self;
    struct weft_message message;
    struct native_call *c;
    int rc;

    if (!begin_receive(h)) {
        return NULL;
    }
    if (peer_handle_pop(&h->peers->core, &message)) {
        PyObject *result = native_message(h, &message);

        native_unlock(h);
        return result;
    }
    native_unlock(h); /* Converting the timeout can run Python code. */
    c = native_call_lock(h, PEER_CALL_RECEIVE, 0, seconds);
    if (c == NULL) {
        return NULL;
    }
    rc = native_call_run(h, c);
    return native_call_finish(h, c, rc, rc == WEFT_OK ? native_message(h, &c->message) : NULL);
}

/* Returns the messages that have arrived, or NULL. With alignment, an event is the last of them. */
static PyObject *take_messages(const struct native_handle *h)
{
    struct peer_handle *core = &h->peers->core;
    PyObject *messages = PyList_New(0);
    const struct weft_message *previous = NULL;
    struct weft_message message;

    peer_handle_catch_up(core);
    while (messages != NULL && peer_handle_drain_next(core, previous, &message)) {
        native_append(&messages, native_message(h, &message));
        previous = &message;
    }
    return native_require_memory(h, messages);
}

PyObject *native_finish_drain(struct native_handle *h)
{
    struct error reason;
    PyObject *messages;
    PyObject *iterator;
    int rc = WEFT_OK;

    messages = take_messages(h);
    iterator = native_require_memory(h, messages == NULL ? NULL : PyObject_GetIter(messages));
    if (iterator != NULL && PyList_Size(messages) == 0) {
        rc = peer_handle_explain_empty(&h->peers->core, &reason);
    }
    native_unlock(h);
    Py_XDECREF(messages);
    if (rc == WEFT_AGAIN) {
        /* A thread that polls must not keep the others from running. */
        PyEval_RestoreThread(PyEval_SaveThread());
    } else if (rc != WEFT_OK) {
        Py_DECREF(iterator);
        return native_raise(h, rc, reason.text, NULL, NULL);
    }
    return iterator;
}

PyObject *native_drain(PyObject *self)
{
    struct native_handle *h = (struct native_handle *)self;

    return begin_receive(h) ? native_finish_drain(h) : NULL;
}

PyObject *native_resume(PyObject *self, PyObject *node)
{
    struct native_handle *h = (struct native_handle *)self;
    uint64_t id = native_node_id(node);
    int rc = native_lock(h);

    if (rc == NATIVE_INHERITED) {
        return native_raise(h, rc, "", NULL, NULL);
    }
    if (rc == WEFT_OK) {
        peer_handle_resume(&h->peers->core, id);
        native_unlock(h);
    }
    Py_RETURN_NONE;
}

PyObject *native_visit(PyObject *self, PyObject *arguments)
{
    struct native_handle *h = (struct native_handle *)self;
    int may_lend;
    int may_forward;
    PyObject *halfway_s;
    int halfway_ms;

    if (!PyArg_ParseTuple(arguments, "ppO", &may_lend, &may_forward, &halfway_s) ||
            !native_parse_timeout(halfway_s, &halfway_ms)) {
        return NULL;
    }
    if (native_lock(h) != WEFT_OK) {
        Py_RETURN_NONE;
    }
    if (may_lend) {
        /* With a timeout of 0, the deadline is also the middle of the call. */
        peer_calls_visit(&h->peers->core,
                &(struct peer_call){.kind = may_forward ? PEER_CALL_SEND : PEER_CALL_RECEIVE,
                        .deadline_ms = halfway_ms < 0 ? UINT64_MAX
                                                      : client_now_ms() + (uint64_t)halfway_ms});
    } else {
        peer_calls_fill_inbox(&h->peers->core);
    }
    native_unlock(h);
    Py_RETURN_NONE;
}
