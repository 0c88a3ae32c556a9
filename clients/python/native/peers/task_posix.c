/* The calls of asyncio's tasks, each of which has one of the core's tasks (peer_tasks.h).
 *
 * These calls never block. A call that would have to wait returns None. Instead of a wake function,
 * Python supplies a list, to which the ids of the ready tasks are appended. A receive appends no
 * ids, so that no other code runs while it returns a message. Those tasks are woken later, through
 * the handle's descriptor. */
#include "clients/python/native/peers/methods_posix.h"

#include "base/macros.h"
#include "clients/python/native/peers/call_posix.h"
#include "clients/python/native/peers/values_posix.h"

/* A task that could not be woken would wait for ever, so the handle then fails. */
static void take_ready_tasks(const struct native_handle *h, PyObject *woken)
{
    const struct peer_task *ready;

    peer_tasks_review(&h->peers->tasks);
    while ((ready = peer_tasks_next_ready(&h->peers->tasks)) != NULL) {
        PyObject *id = PyLong_FromSize_t(ready->id);

        if (id == NULL || PyList_Append(woken, id) != 0) {
            PyErr_Clear();
            (void)native_require_memory(h, NULL);
        }
        Py_XDECREF(id);
    }
}

PyObject *native_serve(PyObject *self, PyObject *woken)
{
    struct native_handle *h = (struct native_handle *)self;
    struct weft_poll descriptor;

    if (!native_lock_or_raise(h)) {
        return NULL;
    }
    descriptor = handle_serve(h->peers, false);
    take_ready_tasks(h, woken);
    native_unlock(h);
    return PyLong_FromLong(descriptor.fd);
}

PyObject *native_push(PyObject *self, PyObject *nothing)
{
    struct native_handle *h = (struct native_handle *)self;

    (void)nothing;
    if (native_lock(h) == WEFT_OK) {
        peer_sources_push_regularly(&h->peers->core.sources);
        native_unlock(h);
    }
    Py_RETURN_NONE;
}

/* --- life cycle --- */

PyObject *native_task_open(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    PyObject *handle;
    unsigned long long id;
    PyObject *woken;
    struct native_task *t;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "OKO!", &handle, &id, &PyList_Type, &woken) ||
            !native_lock_or_raise((struct native_handle *)handle)) {
        return NULL;
    }
    t = (struct native_task *)PyType_GenericAlloc(type, 0);
    if (t != NULL) {
        t->handle = (struct native_handle *)Py_NewRef(handle);
        t->woken = Py_NewRef(woken);
        peer_task_init(&t->core, &t->handle->peers->tasks, (uintptr_t)id);
    }
    native_unlock((struct native_handle *)handle);
    return (PyObject *)t;
}

PyObject *native_task_cancel(PyObject *self, PyObject *nothing)
{
    struct native_task *t = (struct native_task *)self;

    (void)nothing;
    if (peer_task_is_pending(&t->core) && native_lock(t->handle) == WEFT_OK) {
        peer_task_cancel(&t->core);
        native_unlock(t->handle);
    }
    Py_RETURN_NONE;
}

void native_task_free(PyObject *self)
{
    struct native_task *t = (struct native_task *)self;
    PyObject *type = (PyObject *)Py_TYPE(self);

    Py_DECREF(native_task_cancel(self, NULL));
    peer_task_close(&t->core);
    Py_DECREF((PyObject *)t->handle);
    Py_DECREF(t->woken);
    PyObject_Free(self);
    Py_DECREF(type);
}

/* --- calls that may be pending --- */

/* Sets the request's timeout, and takes the lock. Otherwise raises an exception, and returns false.
 * The handle's clock is rounded down, so a millisecond is added, or the call could end early. */
static bool prepare(struct native_task *t, struct peer_call *request, PyObject *seconds)
{
    if (!native_parse_timeout(seconds, &request->timeout_ms)) {
        return false;
    }
    if (request->timeout_ms > 0) {
        request->timeout_ms++;
    }
    return native_lock_or_raise(t->handle);
}

/* Releases the lock. Returns `value` if the call has succeeded, and None if it is pending.
 * Otherwise it raises an exception, whose details are `value`. */
static PyObject *finish(struct native_task *t, int rc, const struct error *reason, PyObject *value)
{
    if (t->core.call.kind != PEER_CALL_RECEIVE) {
        take_ready_tasks(t->handle, t->woken);
    }
    native_unlock(t->handle);
    if (rc == WEFT_OK) {
        return value;
    }
    if (rc != WEFT_PENDING) {
        (void)native_raise(t->handle, rc, reason->text, value, t->core.call.advice);
    }
    Py_XDECREF(value);
    return rc == WEFT_PENDING ? Py_NewRef(Py_None) : NULL;
}

PyObject *native_task_list(PyObject *self, PyObject *arguments)
{
    struct native_task *t = (struct native_task *)self;
    struct peer_call request = {.kind = PEER_CALL_LIST};
    struct peer_handle *core;
    unsigned long long wanted;
    PyObject *seconds;
    struct error reason;
    int rc;

    if (!PyArg_ParseTuple(arguments, "KO", &wanted, &seconds) || !prepare(t, &request, seconds)) {
        return NULL;
    }
    core = &t->handle->peers->core;
    request.wanted = wanted;
    peer_handle_catch_up(core);
    rc = handle_run_task(t->handle->peers, &t->core, &request, &reason);
    return finish(t, rc, &reason, rc == WEFT_OK ? native_peers(&core->sink.peers) : NULL);
}

PyObject *native_task_append(PyObject *self, PyObject *const *arguments, Py_ssize_t count)
{
    struct native_task *t = (struct native_task *)self;
    struct bytes record;
    PyObject *holder;
    uint64_t node;
    bool is_added = false;

    if (count != 2) {
        return PyErr_Format(PyExc_TypeError, "append() takes a node and a record");
    }
    if (!native_plain_record(arguments[1], &record, &holder)) {
        return NULL;
    }
    node = native_node_id(arguments[0]);
    if (node != 0 && record.data != NULL && native_lock(t->handle) == WEFT_OK) {
        is_added = peer_task_append(&t->core, node, record);
        native_unlock(t->handle);
    }
    Py_XDECREF(holder);
    return PyBool_FromLong(is_added);
}

static PyObject *run_sends(struct native_task *t, struct peer_call *request, PyObject *seconds,
        int is_hasty, int only_enqueues)
{
    struct error reason;
    int rc;

    request->kind = PEER_CALL_SEND;
    request->is_hasty = is_hasty != 0;
    if (!prepare(t, request, seconds)) {
        return NULL;
    }
    if (only_enqueues) {
        rc = peer_task_enqueue(&t->core, request, &reason);
    } else {
        rc = handle_run_task(t->handle->peers, &t->core, request, &reason);
    }
    if (rc == WEFT_OK || rc == WEFT_PENDING) {
        return finish(t, rc, &reason, PyBool_FromLong(t->handle->peers->core.sources.has_unsent));
    }
    return finish(t, rc, &reason, native_send_results(request));
}

PyObject *native_task_send(PyObject *self, PyObject *arguments)
{
    struct peer_send send = {.kind = SHUFFLE_ENVELOPE_RECORD};
    unsigned long long node;
    Py_buffer view;
    PyObject *seconds;
    int is_hasty;
    int only_enqueues = false;
    PyObject *result;

    if (!PyArg_ParseTuple(
                arguments, "Ky*Op|p", &node, &view, &seconds, &is_hasty, &only_enqueues)) {
        return NULL;
    }
    send.node = node;
    send.content = native_buffer_bytes(&view);
    result = run_sends((struct native_task *)self,
            &(struct peer_call){.sends = &send, .sends_count = 1}, seconds, is_hasty,
            only_enqueues);
    PyBuffer_Release(&view);
    return result;
}

PyObject *native_task_fan_out(PyObject *self, PyObject *arguments)
{
    struct peer_call request = {.sends = NULL};
    uint8_t barrier[SHUFFLE_BARRIER_BYTES];
    unsigned long long numbers[3];
    PyObject *nodes;
    PyObject *seconds;
    int is_hasty;
    int only_enqueues = false;
    PyObject *result;

    if (!PyArg_ParseTuple(arguments, "O!(KKK)Op|p", &PyTuple_Type, &nodes, &numbers[0], &numbers[1],
                &numbers[2], &seconds, &is_hasty, &only_enqueues)) {
        return NULL;
    }
    request.sends_count = (size_t)PyTuple_Size(nodes);
    request.sends = calloc(MAX(request.sends_count, 1), sizeof(*request.sends));
    if (request.sends == NULL) {
        return PyErr_NoMemory();
    }
    native_address_barriers(request.sends, nodes, numbers, barrier);
    result = run_sends((struct native_task *)self, &request, seconds, is_hasty, only_enqueues);
    free(request.sends);
    return result;
}

PyObject *native_task_flush(PyObject *self, PyObject *seconds)
{
    struct native_task *t = (struct native_task *)self;
    struct peer_call request = {.kind = PEER_CALL_FLUSH};
    struct handle *peers;
    struct error reason;
    uint64_t known;
    int rc;

    if (!prepare(t, &request, seconds)) {
        return NULL;
    }
    peers = t->handle->peers;
    known = MIN(t->core.caller.known_losses, peers->core.reported_losses);
    rc = native_flush_result(handle_run_task(peers, &t->core, &request, &reason));
    if (rc == PEER_LOSS) {
        return finish(t, rc, &reason, native_losses(&peers->core.sources, known));
    }
    return finish(t, rc, &reason, rc == WEFT_OK ? Py_NewRef(Py_True) : NULL);
}

/* --- receiving --- */

PyObject *native_task_receive(PyObject *self, PyObject *seconds)
{
    struct native_task *t = (struct native_task *)self;
    struct native_handle *h = t->handle;
    struct weft_message message;
    struct peer_call request;
    struct error reason;
    int rc;

    /* A repeated receive does not begin again, or pacing would count its wait as work. */
    if (!peer_task_is_pending(&t->core)) {
        if (!native_lock_or_raise(h)) {
            return NULL;
        }
        peer_handle_begin_receive(&h->peers->core, t->core.id);
        if (peer_handle_pop(&h->peers->core, &message)) {
            PyObject *result = native_message(h, &message);

            native_unlock(h);
            return result;
        }
        native_unlock(h); /* Converting the timeout can run Python code. */
    }
    request = (struct peer_call){.kind = PEER_CALL_RECEIVE, .message = &message};
    if (!prepare(t, &request, seconds)) {
        return NULL;
    }
    rc = handle_run_task(h->peers, &t->core, &request, &reason);
    return finish(t, rc, &reason, rc == WEFT_OK ? native_message(h, &message) : NULL);
}

PyObject *native_task_end_receiving(PyObject *self, PyObject *nothing)
{
    struct native_task *t = (struct native_task *)self;

    (void)nothing;
    if (native_lock(t->handle) == WEFT_OK) {
        peer_handle_end_receiver(&t->handle->peers->core, t->core.id);
        native_unlock(t->handle);
    }
    Py_RETURN_NONE;
}

PyObject *native_task_drain(PyObject *self)
{
    struct native_task *t = (struct native_task *)self;

    if (!native_lock_or_raise(t->handle)) {
        return NULL;
    }
    peer_handle_begin_receive(&t->handle->peers->core, t->core.id);
    return native_finish_drain(t->handle);
}
