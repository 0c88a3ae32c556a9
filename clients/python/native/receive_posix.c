/* Receiving messages, and turning them into Python objects. */
#include "clients/python/native/methods_posix.h"

#include "api/client_posix.h"
#include "base/macros.h"
#include "clients/python/native/call_posix.h"

/* Moves the fields into a new named tuple. Any of them may be NULL, and then so is the result. */
static PyObject *new_named_tuple(PyObject *type, PyObject **fields, Py_ssize_t count)
{
    const union {
        void *slot;
        newfunc function;
    } construct = {PyType_GetSlot(&PyTuple_Type, Py_tp_new)};
    PyObject *plain = PyTuple_New(count);
    PyObject *arguments;
    PyObject *named = NULL;

    for (Py_ssize_t i = 0; i < count; i++) {
        if (plain == NULL || fields[i] == NULL) {
            Py_XDECREF(fields[i]);
            Py_CLEAR(plain);
        } else {
            (void)PyTuple_SetItem(plain, i, fields[i]);
        }
    }
    /* Filling the result of tp_alloc would be faster, but leaves a wrong hash since Python 3.14. */
    arguments = plain == NULL ? NULL : PyTuple_Pack(1, plain);
    if (arguments != NULL) {
        named = construct.function((PyTypeObject *)type, arguments, NULL);
    }
    if (named != NULL) {
        PyObject_GC_UnTrack(named); /* It cannot be part of a cycle. */
    }
    Py_XDECREF(arguments);
    Py_XDECREF(plain);
    return named;
}

static PyObject *new_barrier(const struct native_handle *h, const struct weft_barrier *barrier)
{
    PyObject *fields[] = {PyLong_FromUnsignedLongLong(barrier->checkpoint),
            PyLong_FromUnsignedLongLong(barrier->epoch),
            PyLong_FromUnsignedLongLong(barrier->flags)};

    return new_named_tuple(h->barrier_type, fields, COUNT_OF(fields));
}

/* A message that cannot be returned is lost, so the handle then fails. */
static PyObject *require_memory(const struct native_handle *h, PyObject *value)
{
    if (value == NULL) {
        peer_sink_fail(&h->peers->core.sink, PEER_NO_MEMORY, PEER_NO_MEMORY_TEXT);
    }
    return value;
}

/* Copies a message that was just taken from the inbox, and releases its memory there. */
static PyObject *new_message(const struct native_handle *h, const struct weft_message *m)
{
    PyObject *fields[] = {Py_XNewRef(PyTuple_GetItem(h->kinds, m->kind)),
            PyLong_FromUnsignedLongLong(m->from),
            PyBytes_FromStringAndSize(m->record.data, (Py_ssize_t)m->record.size),
            m->kind == WEFT_MESSAGE_BARRIER ? new_barrier(h, &m->barrier) : Py_NewRef(Py_None)};

    peer_chunks_release(&h->peers->core.sink.inbox.chunks);
    return require_memory(h, new_named_tuple(h->message_type, fields, COUNT_OF(fields)));
}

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
    peer_handle_begin_receive(&h->peers->core, thread);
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
        PyObject *result = new_message(h, &message);

        native_unlock(h);
        return result;
    }
    native_unlock(h); /* Converting the timeout can run Python code. */
    c = native_call_lock(h, PEER_CALL_RECEIVE, 0, seconds);
    if (c == NULL) {
        return NULL;
    }
    rc = native_call_run(h, c);
    return native_call_finish(h, c, rc, rc == WEFT_OK ? new_message(h, &c->message) : NULL);
}

/* Returns the messages that have arrived, or NULL. With alignment, an event is the last of them. */
static PyObject *take_messages(const struct native_handle *h)
{
    struct peer_handle *core = &h->peers->core;
    struct peer_inbox *in = &core->sink.inbox;
    PyObject *messages = PyList_New(0);
    struct weft_message message;

    peer_handle_catch_up(core);
    while (messages != NULL && peer_handle_pop(core, &message)) {
        native_append(&messages, new_message(h, &message));
        if (!peer_inbox_is_ready(in) ||
                (message.kind != WEFT_MESSAGE_RECORD && peer_inbox_aligns(in))) {
            break;
        }
    }
    in->was_emptied = true;
    return require_memory(h, messages);
}

PyObject *native_drain(PyObject *self)
{
    struct native_handle *h = (struct native_handle *)self;
    struct error reason;
    PyObject *messages;
    PyObject *iterator;
    int rc = WEFT_OK;

    if (!begin_receive(h)) {
        return NULL;
    }
    messages = take_messages(h);
    iterator = require_memory(h, messages == NULL ? NULL : PyObject_GetIter(messages));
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
        return native_raise(h, rc, reason.text, NULL);
    }
    return iterator;
}

PyObject *native_resume(PyObject *self, PyObject *node)
{
    struct native_handle *h = (struct native_handle *)self;
    uint64_t id = native_node_id(node);
    int rc = native_lock(h);

    if (rc == NATIVE_INHERITED) {
        return native_raise(h, rc, "", NULL);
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
        (void)peer_calls_fill_inbox(&h->peers->core);
    }
    native_unlock(h);
    Py_RETURN_NONE;
}
