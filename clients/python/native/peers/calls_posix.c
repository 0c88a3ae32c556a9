/* The calls that may wait, which are the same for threads and for tasks. */
#include "clients/python/native/peers/peers_posix.h"

enum {
    /* A longer str is left to Python, which checks its length before it encodes it. */
    PLAIN_TEXT_MAX = 64 * 1024,
};

/* --- before a call --- */

void peers_set_options(struct peers *p, unsigned options)
{
    if (p != p->handle && options != p->options) {
        p->options = options;
        (void)weft_peers_set_task_options(p->c, options);
    }
}

/* The library's clock is rounded down, so a millisecond is added, or the call could end early. */
static int to_timeout_ms(double seconds)
{
    double ms = 1000 * seconds;

    if (ms >= INT_MAX - 2) {
        return -1;
    }
    return ms > 0 ? (int)ms + (ms > (int)ms) + 1 : 0;
}

/* Applies a limit, which is a timeout for a handle, and a timeout with options for a task. Threads
 * share the handle's timeout, so no Python code may run between this function and the call.
 * Returns false if an exception is set. */
static inline bool prepare(struct peers *p, PyObject *limit, unsigned options)
{
    int timeout_ms = -1;

    if (p != p->handle) {
        PyObject *given = PyTuple_GetItem(limit, 1);

        if (given == NULL) {
            return false;
        }
        options |= (unsigned)PyLong_AsUnsignedLongMask(given);
        limit = PyTuple_GetItem(limit, 0);
    }
    if (limit != Py_None) {
        double seconds =
                PyLong_CheckExact(limit) ? PyLong_AsDouble(limit) : PyFloat_AsDouble(limit);

        if (seconds < 0 && PyErr_Occurred() != NULL) {
            return false;
        }
        timeout_ms = to_timeout_ms(seconds);
    }
    peers_set_options(p, options);
    if (timeout_ms != p->timeout_ms) {
        p->timeout_ms = timeout_ms;
        weft_peers_set_timeout(p->c, timeout_ms);
    }
    return true;
}

/* Like a thread, a task is not told of the losses that were reported before it began to send. */
static inline bool prepare_send(struct peers *p, PyObject *limit)
{
    if (!prepare(p, limit, 0)) {
        return false;
    }
    if (p != p->handle && !p->has_sent) {
        p->has_sent = true;
        weft_peers_forget_losses(p->c);
    }
    return true;
}

/* --- after a call --- */

/* A task that is not woken blocks its line for ever. If a signal handler raises an exception in
 * `wake`, that call is therefore repeated, and the exception is raised after the last task. */
bool peers_wake_tasks(struct peers *handle)
{
    PyObject *type = NULL, *value = NULL, *trace = NULL;

    while (handle->waking < PyList_Size(handle->woken)) {
        PyObject *id = Py_NewRef(PyList_GetItem(handle->woken, handle->waking++));
        PyObject *result = NULL;

        for (int i = 0; i < 2 && result == NULL; i++) {
            result = PyObject_CallFunctionObjArgs(handle->wake, id, NULL);
            if (result == NULL && type == NULL) {
                PyErr_Fetch(&type, &value, &trace);
            }
            PyErr_Clear();
        }
        Py_XDECREF(result);
        Py_DECREF(id);
    }
    (void)PyList_SetSlice(handle->woken, 0, handle->waking, NULL);
    handle->waking = 0;
    handle->has_woken = false;
    PyErr_Restore(type, value, trace);
    return type == NULL;
}

/* A thread that polls must not keep the others from running. */
static void let_other_threads_run(void)
{
    PyEval_RestoreThread(PyEval_SaveThread());
}

static PyObject *raise_error(struct peers *handle, int rc)
{
    int kind = rc == WEFT_ERROR ? errno : 0;
    PyObject *reason = native_text(weft_peers_thread_error());
    struct peers_items failures = handle->failures;
    PyObject *list;
    PyObject *error = NULL;

    handle->failures = (struct peers_items){.items = NULL};
    failures.is_incomplete |= reason == NULL;
    list = peers_to_list(handle, peers_failure, failures);
    if (PyErr_Occurred() == NULL && peers_wake_tasks(handle)) {
        let_other_threads_run();
        error = PyObject_CallFunction(handle->explain, "OiiOO", handle, rc, kind, reason, list);
    }
    Py_XDECREF(list);
    Py_XDECREF(reason);
    return native_raise(error);
}

/* Returns True or, if the call is pending, None. Otherwise it raises an exception, which a signal
 * handler may already have set during a sleep. */
static inline PyObject *finish(const struct peers *p, int rc)
{
    if (rc != WEFT_OK && rc != WEFT_PENDING) {
        return raise_error(p->handle, rc);
    }
    if (PyErr_Occurred() != NULL || (p->handle->has_woken && !peers_wake_tasks(p->handle))) {
        return NULL;
    }
    return Py_NewRef(rc == WEFT_OK ? Py_True : Py_None);
}

/* --- calls --- */

static PyObject *list_ids(const uint64_t *ids, size_t count)
{
    PyObject *list = PyList_New(0);

    for (size_t i = 0; i < count && list != NULL; i++) {
        PyObject *id = PyLong_FromUnsignedLongLong(ids[i]);

        if (id == NULL || PyList_Append(list, id) != 0) {
            Py_CLEAR(list);
        }
        Py_XDECREF(id);
    }
    return list;
}

PyObject *peers_list(struct peers *p, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(p->handle);
    unsigned long long wanted;
    PyObject *limit, *result;
    uint64_t *ids = NULL;
    size_t capacity;
    size_t count = 64;
    int rc;

    if (!PyArg_ParseTuple(arguments, "KO", &wanted, &limit) || !prepare(p, limit, 0)) {
        return NULL;
    }
    do {
        capacity = count;
        free(ids);
        ids = malloc(capacity * sizeof(*ids));
        if (ids == NULL) {
            return PyErr_NoMemory();
        }
        rc = weft_peers_list(p->c, wanted, ids, capacity, &count);
    } while (count > capacity && prepare(p, limit, 0));
    result = finish(p, rc);
    if (result == Py_True) {
        Py_DECREF(result);
        result = list_ids(ids, count);
    }
    free(ids);
    return result;
}

static inline PyObject *try_send(
        struct peers *p, uint64_t node, const void *record, Py_ssize_t size, PyObject *limit)
{
    NATIVE_EXCLUSIVE(p->handle);
    int rc;

    if (!prepare_send(p, limit)) {
        return NULL;
    }
    rc = weft_peers_send_to(p->c, node, record, (size_t)size);
    if (rc == WEFT_PENDING) {
        weft_peers_cancel(p->c);
    }
    return finish(p, rc);
}

PyObject *peers_try_send(struct peers *p, PyObject *const *arguments, Py_ssize_t count)
{
    PyObject *record, *result;
    uint64_t node;
    Py_buffer view;

    if (count < 3) {
        return PyErr_Format(PyExc_TypeError, "try_send() takes a node, a record and a limit");
    }
    node = peers_node_id(arguments[0]);
    record = arguments[1];
    if (node == 0) {
        Py_RETURN_NONE;
    }
    if (PyBytes_CheckExact(record)) {
        return try_send(p, node, PyBytes_AsString(record), Py_SIZE(record), arguments[2]);
    }
    if (PyUnicode_CheckExact(record) && PyUnicode_GetLength(record) <= PLAIN_TEXT_MAX) {
        record = PyUnicode_AsUTF8String(record);
        if (record == NULL) {
            return NULL;
        }
        result = try_send(p, node, PyBytes_AsString(record), Py_SIZE(record), arguments[2]);
        Py_DECREF(record);
        return result;
    }
    if (!PyByteArray_CheckExact(record) && (count == 3 || arguments[3] != Py_True)) {
        Py_RETURN_NONE;
    }
    if (PyObject_GetBuffer(record, &view, PyBUF_SIMPLE) != 0) {
        return NULL;
    }
    result = try_send(p, node, view.buf, view.len, arguments[2]);
    PyBuffer_Release(&view);
    return result;
}

PyObject *peers_send(struct peers *p, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(p->handle);
    unsigned long long node;
    const char *record;
    Py_ssize_t size;
    PyObject *limit;

    if (!PyArg_ParseTuple(arguments, "Ky#O", &node, &record, &size, &limit) ||
            !prepare_send(p, limit)) {
        return NULL;
    }
    return finish(p, weft_peers_send_to(p->c, node, record, (size_t)size));
}

PyObject *peers_fan_out(struct peers *p, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(p->handle);
    unsigned long long numbers[3];
    PyObject *nodes, *limit, *result;
    uint64_t *ids;
    size_t count;

    if (!PyArg_ParseTuple(arguments, "O!(KKK)O", &PyTuple_Type, &nodes, &numbers[0], &numbers[1],
                &numbers[2], &limit) ||
            !prepare_send(p, limit)) {
        return NULL;
    }
    count = (size_t)PyTuple_Size(nodes);
    ids = calloc(count + 1, sizeof(*ids));
    if (ids == NULL) {
        return PyErr_NoMemory();
    }
    for (size_t i = 0; i < count; i++) {
        ids[i] = peers_node_id(PyTuple_GetItem(nodes, (Py_ssize_t)i));
    }
    result = finish(p, weft_peers_fan_out_barrier(p->c, ids, count,
                               &(struct weft_barrier){numbers[0], numbers[1], numbers[2]}, NULL));
    free(ids);
    return result;
}

/* Unlike in C, a peer that has sent nothing can flush after its node has stopped. */
PyObject *peers_flush(struct peers *p, PyObject *limit)
{
    NATIVE_EXCLUSIVE(p->handle);
    int rc;

    if (!prepare_send(p, limit)) {
        return NULL;
    }
    rc = weft_peers_flush(p->c);
    if (rc == WEFT_OK || (rc == WEFT_ERROR && errno == EIO)) {
        p->has_sent = false;
    }
    return finish(p, rc == WEFT_ERROR && errno == ESHUTDOWN ? WEFT_OK : rc);
}

/* Returns `messages`. If that is NULL, they have been lost, which no later message may hide. */
static PyObject *require_memory(const struct peers *p, PyObject *messages)
{
    if (messages == NULL) {
        weft_peers_shut_down(p->c, WEFT_ENDING_CRASH | WEFT_ENDING_ABORT);
    }
    return messages;
}

/* A receive wakes no task, because an exception in `wake` would discard the message. */
PyObject *peers_receive(struct peers *p, PyObject *limit)
{
    NATIVE_EXCLUSIVE(p->handle);
    struct weft_message message;
    int rc;

    if (!prepare(p, limit, WEFT_TASK_QUIET)) {
        return NULL;
    }
    rc = weft_peers_recv(p->c, &message);
    if (rc != WEFT_OK) {
        return finish(p, rc);
    }
    return require_memory(p, peers_message(p->handle, peers_copy_message(&message)));
}

PyObject *peers_drain(struct peers *p)
{
    NATIVE_EXCLUSIVE(p->handle);
    struct peers_items items = {.items = NULL};
    PyObject *messages, *iterator;
    int rc;

    peers_set_options(p, WEFT_TASK_QUIET);
    rc = weft_peers_drain_all(p->c, peers_add_message, &items);
    if (rc != WEFT_OK) {
        return finish(p, rc);
    }
    if (items.count == 0) {
        let_other_threads_run();
    }
    messages = peers_to_list(p->handle, peers_message, items);
    iterator = messages == NULL ? NULL : PyObject_GetIter(messages);
    Py_XDECREF(messages);
    return require_memory(p, iterator);
}
