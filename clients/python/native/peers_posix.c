/* The binding of peers. One type wraps both a handle and its tasks, as struct weft_peers does, and
 * _native.pyi describes it.
 *
 * The calls of a thread sleep inside the C library, because it lets any number of threads share one
 * poll, and perform each other's sends. Its sleep function releases the GIL, and then runs the
 * signal handlers. At all other times a call keeps the GIL, which protects the returned message.
 *
 * No Python code may run while the library holds its lock, or before a message has been copied.
 * Before Python 3.12, any new container can start the garbage collector, which runs finalizers.
 * The library's callbacks therefore create only bytes and kept records, and collect them as
 * *items*. */
#include "clients/python/native/binding_posix.h"

#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/byte_queue.h"
#include "base/macros.h"
#include "clients/python/native/kept_posix.h"
#include "clients/python/native/loans_posix.h"

enum {
    /* A longer str is left to Python, which checks its length before it encodes it. */
    PLAIN_TEXT_MAX = 64 * 1024,
    /* A smaller record comes from Python's own allocator, and a larger one may have a mapping. */
    ANCHOR_MIN_BYTES = 512,
    ANCHOR_MAX_BYTES = 2 << 20,
    ANCHOR_DRAINS = 256, /* An anchor is dropped after so many drains. */
};

/* A message, or the failure of one peer. */
struct peers_item {
    int kind; /* An enum weft_message_kind, or the result for that peer. */
    uint64_t node;
    PyObject *bytes; /* The record, which may be kept, or the reason. NULL means no memory. */
    struct weft_barrier barrier;
};

struct peers_items {
    struct byte_queue queue; /* Each is a struct peers_item. */
    bool is_incomplete; /* Memory has run out. */
};

/* The messages of one drain. */
struct peers_drain {
    const struct peers *receiver;
    struct peers_items items;
};

struct peers_types {
    PyObject *kept; /* None if the program gets its records as bytes. */
    PyObject *message;
    PyObject *barrier;
    PyObject *kinds[WEFT_MESSAGE_LEFT + 1]; /* The name of each kind of message. */
};

struct peers {
    struct native_object base; /* A handle's base object also protects all of its tasks. */
    struct weft_peers *c; /* NULL once a task has been closed. */
    struct peers *handle; /* A task owns a reference to its handle. A handle points to itself. */
    int timeout_ms;

    /* Only a task has these. */
    PyObject *id;
    unsigned options;
    bool has_sent; /* The task has sent or begun to flush since its latest flush has ended. */

    /* Only a handle has these. */
    struct peers_items failures; /* What the call that has just failed says about its peers. */
    PyObject *woken; /* A list of the ids of the tasks to wake. */
    Py_ssize_t waking; /* How many of these ids `wake` has been given. */
    PyObject *wake;
    PyObject *explain;
    struct peers_types types;
    PyObject *anchor; /* See update_anchor(). It may be NULL. */
    unsigned anchor_drains;
};

/* --- messages and failures --- */

static inline bool is_kept(const struct peers_types *types, int kind)
{
    return kind == WEFT_MESSAGE_RECORD && types->kept != Py_None;
}

static inline struct peers_item peers_take_message(
        const struct peers *p, const struct weft_message *m)
{
    const struct peers_types *types = &p->handle->types;
    struct peers_item item = {(int)m->kind, m->from, NULL, m->barrier};

    if (is_kept(types, item.kind)) {
        item.bytes = kept_new(types->kept, p->c, m->record);
    } else {
        item.bytes = PyBytes_FromStringAndSize(m->record.data, (Py_ssize_t)m->record.size);
    }
    return item;
}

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

/* This function and the next are callbacks of the library. */
static void peers_add_message(void *drain, const struct weft_message *message)
{
    struct peers_drain *d = drain;

    add_item(&d->items, peers_take_message(d->receiver, message));
}

static void peers_add_failure(void *items, uint64_t node, int result, const char *reason)
{
    add_item(items, (struct peers_item){result, node, PyBytes_FromString(reason), {0, 0, 0}});
}

/* Returns a named tuple with the fields of `plain`, which it consumes. This must not run on Python
 * 3.9, whose PyType_GetSlot refuses built-in types. */
static PyObject *name_tuple(PyObject *type, PyObject *plain)
{
    newfunc construct = (newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new);
    PyObject *arguments = PyTuple_Pack(1, plain);
    PyObject *named = NULL;

    if (arguments != NULL && construct != NULL) {
        named = construct((PyTypeObject *)type, arguments, NULL);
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

/* This function and the next three consume their last argument. NULL comes with an exception. */
static inline PyObject *peers_record(const struct peers_types *types, struct peers_item item)
{
    PyObject *view;

    if (!is_kept(types, item.kind) || item.bytes == NULL) {
        return item.bytes;
    }
    view = PyMemoryView_FromObject(item.bytes);
    Py_DECREF(item.bytes);
    return view;
}

static PyObject *peers_message(const struct peers_types *types, struct peers_item item)
{
    bool is_barrier = item.kind == WEFT_MESSAGE_BARRIER;
    PyObject *fields[] = {Py_NewRef(types->kinds[item.kind]),
            PyLong_FromUnsignedLongLong(item.node), peers_record(types, item),
            is_barrier ? new_barrier(types, &item.barrier) : Py_NewRef(Py_None)};

    return new_named_tuple(types->message, fields, COUNT_OF(fields));
}

static PyObject *peers_failure(const struct peers_types *types, struct peers_item item)
{
    (void)types;
    return Py_BuildValue("KiN", (unsigned long long)item.node, item.kind, item.bytes);
}

static PyObject *peers_to_list(const struct peers_types *types,
        PyObject *(*convert)(const struct peers_types *, struct peers_item),
        struct peers_items items)
{
    PyObject *list = items.is_incomplete ? PyErr_NoMemory() : PyList_New(0);

    for (size_t at = 0; at < items.queue.end; at += sizeof(struct peers_item)) {
        const struct peers_item *item = (const void *)(items.queue.data + at);

        if (list == NULL) {
            Py_XDECREF(item->bytes);
        } else {
            native_append(&list, convert(types, *item));
        }
    }
    byte_queue_close(&items.queue);
    return list;
}

/* --- the library's callbacks --- */

static void sleep_for_ever(void *nothing)
{
    (void)nothing;
    for (;;) {
        (void)pause();
    }
}

/* At exit, Python ends a daemon thread that asks for the GIL. The handle still points to the call
 * on that thread's stack, so the thread must hang instead, as it does since Python 3.14. */
static int sleep_without_gil(void *nothing, void (*sleep)(void *), void *call)
{
    PyThreadState *thread = PyEval_SaveThread();

    sleep(call);
    pthread_cleanup_push(sleep_for_ever, nothing);
    PyEval_RestoreThread(thread);
    pthread_cleanup_pop(0);
    return PyErr_CheckSignals();
}

static void note_woken(void *task)
{
    const struct peers *p = task;

    (void)PyList_Append(p->handle->woken, p->id);
}

/* --- before a call --- */

/* Sets a task's options, and does nothing for a handle. */
static void set_options(struct peers *p, unsigned options)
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
    set_options(p, options);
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

/* Passes the ids of the woken tasks to `wake`. Returns false if that has raised an exception.
 *
 * A task that is not woken blocks its line for ever. If a signal handler raises an exception in
 * `wake`, that call is therefore repeated, and the exception is raised after the last task. */
static bool wake_tasks(struct peers *handle)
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

    handle->failures = (struct peers_items){.is_incomplete = false};
    failures.is_incomplete |= reason == NULL;
    list = peers_to_list(&handle->types, peers_failure, failures);
    if (PyErr_Occurred() == NULL && wake_tasks(handle)) {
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
    loans_collect();
    if (rc != WEFT_OK && rc != WEFT_PENDING) {
        return raise_error(p->handle, rc);
    }
    if (PyErr_Occurred() != NULL || (Py_SIZE(p->handle->woken) > 0 && !wake_tasks(p->handle))) {
        return NULL;
    }
    return Py_NewRef(rc == WEFT_OK ? Py_True : Py_None);
}

/* --- the calls that may wait, which are the same for threads and for tasks --- */

static PyObject *list_peers(struct peers *p, PyObject *arguments)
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
        result = PyBytes_FromStringAndSize((const char *)ids, (Py_ssize_t)(count * sizeof(*ids)));
    }
    free(ids);
    return result;
}

static inline PyObject *try_send_bytes(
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

static PyObject *send_parts(
        struct peers *p, uint64_t node, struct loans_parts *parts, PyObject *limit, bool may_pend)
{
    NATIVE_EXCLUSIVE(p->handle);
    int rc;

    if (!prepare_send(p, limit)) {
        return NULL;
    }
    rc = loans_send(p->c, node, parts);
    if (rc == WEFT_PENDING && !may_pend) {
        weft_peers_cancel(p->c);
    }
    return finish(p, rc);
}

static PyObject *try_send(struct peers *p, PyObject *const *arguments, Py_ssize_t count)
{
    struct loans_parts parts;
    PyObject *record, *result;
    uint64_t node;

    if (count != 3) {
        return PyErr_Format(PyExc_TypeError, "try_send() takes a node, a record and a limit");
    }
    node = native_node_id(arguments[0]);
    record = arguments[1];
    if (node == 0) {
        Py_RETURN_NONE;
    }
    if (PyBytes_CheckExact(record) && Py_SIZE(record) < LOANS_MIN_BYTES) {
        return try_send_bytes(p, node, PyBytes_AsString(record), Py_SIZE(record), arguments[2]);
    }
    if (PyUnicode_CheckExact(record) && PyUnicode_GetLength(record) <= PLAIN_TEXT_MAX) {
        record = PyUnicode_AsUTF8String(record);
        if (record == NULL) {
            return NULL;
        }
        result = try_send_bytes(p, node, PyBytes_AsString(record), Py_SIZE(record), arguments[2]);
        Py_DECREF(record);
        return result;
    }
    if (!loans_open_parts(&parts, record)) {
        return PyErr_Occurred() != NULL ? NULL : Py_NewRef(Py_None);
    }
    result = send_parts(p, node, &parts, arguments[2], false);
    loans_close_parts(&parts);
    return result;
}

static PyObject *send_record(struct peers *p, PyObject *arguments)
{
    struct loans_parts parts;
    unsigned long long node;
    PyObject *record, *limit, *result;

    if (!PyArg_ParseTuple(arguments, "KOO", &node, &record, &limit)) {
        return NULL;
    }
    if (!loans_open_parts(&parts, record)) {
        return PyErr_Occurred() != NULL ? NULL : PyErr_Format(PyExc_TypeError, "unusual record");
    }
    result = send_parts(p, node, &parts, limit, true);
    loans_close_parts(&parts);
    return result;
}

static PyObject *fan_out(struct peers *p, PyObject *arguments)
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
        ids[i] = native_node_id(PyTuple_GetItem(nodes, (Py_ssize_t)i));
    }
    result = finish(p, weft_peers_fan_out_barrier(p->c, ids, count,
                               &(struct weft_barrier){numbers[0], numbers[1], numbers[2]}, NULL));
    free(ids);
    return result;
}

/* Unlike in C, a peer that has sent nothing can flush after its node has stopped. */
static PyObject *flush(struct peers *p, PyObject *limit)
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
static PyObject *receive(struct peers *p, PyObject *limit)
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
    loans_collect();
    return require_memory(p, peers_message(&p->handle->types, peers_take_message(p, &message)));
}

/* A program frees the records of a drain together. glibc then returns the top of its heap to the
 * kernel, and the next drain pays a page fault for each 4 KiB. The handle prevents that by holding
 * on to the recent record with the highest address. */
static void update_anchor(struct peers *handle, const struct peers_items *items)
{
    if (++handle->anchor_drains == ANCHOR_DRAINS) {
        handle->anchor_drains = 0;
        Py_CLEAR(handle->anchor);
    }
    for (size_t at = 0; at < items->queue.end; at += sizeof(struct peers_item)) {
        PyObject *record = ((const struct peers_item *)(items->queue.data + at))->bytes;

        if ((uintptr_t)record > (uintptr_t)handle->anchor && PyBytes_CheckExact(record) &&
                Py_SIZE(record) >= ANCHOR_MIN_BYTES && Py_SIZE(record) <= ANCHOR_MAX_BYTES) {
            Py_XDECREF(handle->anchor);
            handle->anchor = Py_NewRef(record);
        }
    }
}

static PyObject *drain(struct peers *p)
{
    NATIVE_EXCLUSIVE(p->handle);
    struct peers_drain d = {.receiver = p};
    PyObject *messages, *iterator;
    int rc;

    set_options(p, WEFT_TASK_QUIET);
    rc = weft_peers_drain_all(p->c, peers_add_message, &d);
    if (rc != WEFT_OK) {
        return finish(p, rc);
    }
    loans_collect();
    update_anchor(p->handle, &d.items);
    if (byte_queue_size(&d.items.queue) == 0) {
        let_other_threads_run();
    }
    messages = peers_to_list(&p->handle->types, peers_message, d.items);
    iterator = messages == NULL ? NULL : PyObject_GetIter(messages);
    Py_XDECREF(messages);
    return require_memory(p, iterator);
}

/* --- life cycle --- */

static void end_task(struct peers *p)
{
    NATIVE_EXCLUSIVE(p->handle);

    set_options(p, WEFT_TASK_QUIET);
    weft_peers_close(p->c);
    p->c = NULL;
}

/* A handle that is still open when Python exits must not look as if it had been closed on purpose.
 * If the program drops an open handle while it is running, handle.py closes it. */
static void release_peers(void *self)
{
    struct peers *p = self;

    if (p->id != NULL) {
        end_task(p);
        Py_DECREF((PyObject *)p->handle);
    } else if (p->base.is_closed) {
        weft_peers_close(p->c);
    }
    Py_XDECREF(p->woken);
    Py_XDECREF(p->anchor);
    for (size_t i = 0; i < COUNT_OF(p->types.kinds); i++) {
        Py_XDECREF(p->types.kinds[i]);
    }
}

static PyObject *open_handle(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    static const char *const names[] = {[WEFT_MESSAGE_RECORD] = "record",
            [WEFT_MESSAGE_BARRIER] = "barrier",
            [WEFT_MESSAGE_LOST] = "lost",
            [WEFT_MESSAGE_RESET] = "reset",
            [WEFT_MESSAGE_JOINED] = "joined",
            [WEFT_MESSAGE_LEFT] = "left"};
    struct peers *p = native_new(type, arguments, release_peers);
    const char *path, *stage;
    unsigned options;

    if (p == NULL || !PyArg_ParseTuple(arguments, "ysIOO!O!OO", &path, &stage, &options,
                             &p->types.kept, &PyType_Type, &p->types.message, &PyType_Type,
                             &p->types.barrier, &p->explain, &p->wake)) {
        Py_XDECREF((PyObject *)p);
        return NULL;
    }
    p->handle = p;
    p->timeout_ms = -1;
    p->woken = PyList_New(0);
    for (size_t kind = WEFT_MESSAGE_RECORD; kind < COUNT_OF(names); kind++) {
        p->types.kinds[kind] = PyUnicode_InternFromString(names[kind]);
    }
    if (PyErr_Occurred() == NULL) {
        p->c = weft_peers_open_with(path, stage, options | WEFT_PEERS_FLUSH_WAITING);
    }
    if (p->c == NULL) {
        Py_DECREF((PyObject *)p);
        return PyErr_NoMemory();
    }
    weft_peers_on_sleep(p->c, sleep_without_gil, NULL);
    weft_peers_on_failure(p->c, peers_add_failure, &p->failures);
    return (PyObject *)p;
}

static PyObject *open_task(struct peers *handle, PyObject *id)
{
    struct peers *p = native_new(Py_TYPE((PyObject *)handle), id, release_peers);

    if (p == NULL) {
        return NULL;
    }
    p->handle = (struct peers *)Py_NewRef((PyObject *)handle);
    p->timeout_ms = -1;
    p->id = id;
    p->c = weft_peers_open_task(handle->c, note_woken, p);
    if (p->c == NULL) {
        Py_DECREF((PyObject *)p);
        return PyErr_NoMemory();
    }
    weft_peers_set_task_owner(p->c, (uintptr_t)native_node_id(id));
    return (PyObject *)p;
}

/* A handle is freed only with its object, because other threads may be in its calls. */
static PyObject *close_peers(struct peers *p, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(p->handle);
    unsigned ending = 0;

    if (!PyArg_ParseTuple(arguments, "|I", &ending)) {
        return NULL;
    }
    if (p != p->handle) {
        end_task(p);
    } else {
        p->base.is_closed = true;
        weft_peers_shut_down(p->c, ending | WEFT_ENDING_FREE_MESSAGES);
        loans_collect();
        Py_CLEAR(p->anchor);
    }
    Py_RETURN_NONE;
}

/* --- the calls of a handle that never wait --- */

static PyObject *get_status(struct peers *p, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(p->handle);
    struct weft_peers_status s;

    if (weft_peers_get_status(p->c, &s) != WEFT_OK) {
        return PyTuple_New(0);
    }
    return Py_BuildValue("iiiyKK", true, s.is_leaving, s.is_node_stopping, s.failure,
            (unsigned long long)s.records, (unsigned long long)s.id);
}

static PyObject *has_unsent(struct peers *p, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(p->handle);
    struct weft_peers_status s;

    return PyBool_FromLong(weft_peers_get_status(p->c, &s) == WEFT_OK && s.has_unsent);
}

static PyObject *list_unflushed(struct peers *p, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(p->handle);
    struct peers_items items = {.is_incomplete = false};

    weft_peers_list_unflushed(p->c, peers_add_failure, &items);
    return peers_to_list(&p->handle->types, peers_failure, items);
}

static PyObject *serve(struct peers *p, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(p->handle);
    int fd = weft_peers_serve(p->c).fd;

    loans_collect();
    if (PyErr_Occurred() != NULL || !wake_tasks(p->handle)) {
        return NULL;
    }
    return PyLong_FromLong(fd);
}

static PyObject *resume(struct peers *p, PyObject *node)
{
    NATIVE_EXCLUSIVE(p->handle);

    weft_peers_resume(p->c, native_node_id(node));
    Py_RETURN_NONE;
}

static PyObject *prepare_exit(struct peers *p, PyObject *ending)
{
    NATIVE_EXCLUSIVE(p->handle);

    weft_peers_prepare_exit(p->c, (unsigned)native_node_id(ending));
    Py_RETURN_NONE;
}

static PyObject *call_quietly(struct peers *p, void (*call)(struct weft_peers *))
{
    NATIVE_EXCLUSIVE(p->handle);

    set_options(p, WEFT_TASK_QUIET);
    call(p->c);
    Py_RETURN_NONE;
}

/* The handle is attached, so this does not wait. The next receive reports any failure. */
static void leave_if_possible(struct weft_peers *peers)
{
    (void)weft_peers_leave(peers);
}

#define QUIET_METHOD(name, call)                                                                   \
    static PyObject *name(struct peers *p, PyObject *Py_UNUSED(nothing))                           \
    {                                                                                              \
        return call_quietly(p, call);                                                              \
    }

QUIET_METHOD(leave, leave_if_possible)
QUIET_METHOD(abandon, weft_peers_abandon)
QUIET_METHOD(push, weft_peers_push)
QUIET_METHOD(cancel, weft_peers_cancel)
QUIET_METHOD(forget_losses, weft_peers_forget_losses)

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {
        {"open_task", (PyCFunction)open_task, METH_O, NULL},
        {"close", (PyCFunction)close_peers, METH_VARARGS, NULL},
        {"status", (PyCFunction)get_status, METH_NOARGS, NULL},
        {"has_unsent", (PyCFunction)has_unsent, METH_NOARGS, NULL},
        {"unflushed", (PyCFunction)list_unflushed, METH_NOARGS, NULL},
        {"serve", (PyCFunction)serve, METH_NOARGS, NULL},
        {"resume", (PyCFunction)resume, METH_O, NULL},
        {"prepare_exit", (PyCFunction)prepare_exit, METH_O, NULL},
        {"leave", (PyCFunction)leave, METH_NOARGS, NULL},
        {"abandon", (PyCFunction)abandon, METH_NOARGS, NULL},
        {"push", (PyCFunction)push, METH_NOARGS, NULL},
        {"cancel", (PyCFunction)cancel, METH_NOARGS, NULL},
        {"forget_losses", (PyCFunction)forget_losses, METH_NOARGS, NULL},
        {"list", (PyCFunction)list_peers, METH_VARARGS, NULL},
        {"try_send", NATIVE_FAST(try_send), NULL},
        {"send", (PyCFunction)send_record, METH_VARARGS, NULL},
        {"fan_out", (PyCFunction)fan_out, METH_VARARGS, NULL},
        {"flush", (PyCFunction)flush, METH_O, NULL},
        {NULL, NULL, 0, NULL},
};
/* Receiving is `handle[limit]`, and draining is `iter(handle)`. They cannot be methods, because
 * Python runs signal handlers right after it has called a built-in function. A KeyboardInterrupt
 * would then discard the messages that the call has returned. */
static PyType_Slot slots[] = {{Py_tp_new, open_handle}, {Py_tp_dealloc, native_dealloc},
        {Py_tp_methods, methods}, {Py_mp_subscript, receive}, {Py_tp_iter, drain}, {0, NULL}};
PyType_Spec native_peers_spec = {
        "weft._native.Peers", sizeof(struct peers), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
