/* The types Sink and SinkIterator, which _native.pyi describes.
 *
 * Only `fill` receives and reports events, and it takes no record. Records reach the program
 * without passing through Python code, so an exception from a signal handler cannot lose one. */
#include "clients/python/native/guard_posix.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

struct native_sink {
    PyObject ob_base;
    struct weft_sink *sink; /* NULL once it is closed. */
    struct native_guard guard;
    bool is_stopped; /* The sink returns no further record. */
    PyObject *on_event; /* It is borrowed during `fill`. */
    uint64_t sender; /* These two are kept after the close. */
    uint64_t acknowledged;
};

struct native_sink_iterator {
    PyObject ob_base;
    PyObject *sink; /* The first result of `_fill`, or NULL. */
};

/* --- Sink --- */

static int on_event(void *context, const struct weft_event *event)
{
    struct native_sink *s = context;
    PyObject *result;

    if (event->type == WEFT_WAITING || event->type == WEFT_ATTACHED ||
            event->type == WEFT_STARTED) {
        return 0;
    }
    result = PyObject_CallFunction(s->on_event, "iKKKy", (int)event->type,
            (unsigned long long)event->checkpoint, (unsigned long long)event->epoch,
            (unsigned long long)event->records, event->text);
    s->is_stopped |= result == NULL;
    Py_XDECREF(result);
    return s->is_stopped;
}

static struct weft_sink *open_sink(
        const char *path, const char *stage, uint32_t sources, uint32_t workers, PyObject *since)
{
    if (since != Py_None) {
        return weft_sink_open_since(path, stage, sources, PyLong_AsUnsignedLongLongMask(since));
    }
    if (workers != 1) {
        return weft_sink_open_workers(path, stage, sources, workers);
    }
    return weft_sink_open(path, stage, sources);
}

static PyObject *sink_new(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    const char *path;
    const char *stage;
    unsigned sources;
    unsigned workers;
    PyObject *since;
    struct native_sink *s;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "ysIIO", &path, &stage, &sources, &workers, &since)) {
        return NULL;
    }
    s = (struct native_sink *)PyType_GenericAlloc(type, 0);
    if (s == NULL) {
        return NULL;
    }
    s->sink = open_sink(path, stage, sources, workers, since);
    s->guard = (struct native_guard){.fd = weft_sink_poll(s->sink).fd, .process = getpid()};
    weft_sink_set_timeout(s->sink, 0);
    weft_sink_on_event(s->sink, on_event, s);
    return (PyObject *)s;
}

static void free_sink(struct native_sink *s)
{
    if (s->sink != NULL) {
        s->acknowledged = weft_sink_acknowledged(s->sink);
        weft_sink_close(s->sink);
        s->sink = NULL;
    }
}

static void sink_free(PyObject *self)
{
    free_sink((struct native_sink *)self);
    native_free_instance(self);
}

static PyObject *sink_fill(PyObject *self, PyObject *function)
{
    NATIVE_EXCLUSIVE(self);
    struct native_sink *s = (struct native_sink *)self;
    struct weft_record record;
    int rc;

    if (native_guard_is_busy(&s->guard)) {
        Py_RETURN_NONE;
    }
    if (s->is_stopped) {
        return PyLong_FromLong(-EIO);
    }
    s->on_event = function;
    native_guard_enter(&s->guard);
    rc = weft_sink_next_with(s->sink, &record, WEFT_NEXT_PEEK);
    rc = rc == WEFT_ERROR ? -errno : rc;
    s->sender = weft_sink_sender(s->sink);
    if (native_guard_leave(&s->guard)) {
        free_sink(s);
    }
    return PyErr_Occurred() != NULL ? NULL : PyLong_FromLong(rc);
}

/* Returns NULL without an exception if the sink must be filled. */
static PyObject *take_record(struct native_sink *s, enum weft_next_option option)
{
    struct weft_record record;
    PyObject *copy;

    if (s->is_stopped || native_guard_is_busy(&s->guard) ||
            weft_sink_next_with(s->sink, &record, option) != WEFT_OK) {
        return NULL;
    }
    copy = PyBytes_FromStringAndSize(record.data, (Py_ssize_t)record.size);
    s->is_stopped = copy == NULL;
    return copy;
}

static PyObject *sink_next(PyObject *self)
{
    NATIVE_EXCLUSIVE(self);

    return take_record((struct native_sink *)self, WEFT_NEXT_BUFFERED);
}

/* Creating the list may run Python code, so it precedes the first record. */
static PyObject *sink_take_list(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_sink *s = (struct native_sink *)self;
    PyObject *list = PyList_New(0);
    PyObject *record = list == NULL ? NULL : take_record(s, WEFT_NEXT_BUFFERED);

    (void)nothing;
    while (record != NULL) {
        s->is_stopped = PyList_Append(list, record) != 0;
        Py_DECREF(record);
        record = take_record(s, WEFT_NEXT_KEEP);
    }
    if (PyErr_Occurred() != NULL) {
        Py_CLEAR(list);
    }
    return list;
}

static PyObject *sink_status(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    const struct native_sink *s = (struct native_sink *)self;
    uint64_t acknowledged = s->sink == NULL ? s->acknowledged : weft_sink_acknowledged(s->sink);

    (void)nothing;
    return Py_BuildValue("NKN", native_text(weft_sink_error(s->is_stopped ? NULL : s->sink)),
            (unsigned long long)acknowledged, PyBool_FromLong(s->is_stopped));
}

static PyObject *sink_sender(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);

    (void)nothing;
    return PyLong_FromUnsignedLongLong(((struct native_sink *)self)->sender);
}

static PyObject *sink_poll(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);

    (void)nothing;
    return native_poll(weft_sink_poll(((struct native_sink *)self)->sink));
}

static PyObject *sink_stop(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_sink *s = (struct native_sink *)self;

    (void)nothing;
    s->is_stopped = true;
    if (s->sink != NULL && !native_guard_is_busy(&s->guard) && s->guard.process == getpid()) {
        weft_sink_flush(s->sink);
        (void)shutdown(s->guard.fd, SHUT_RDWR);
    }
    Py_RETURN_NONE;
}

static PyObject *sink_close(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_sink *s = (struct native_sink *)self;

    (void)nothing;
    s->is_stopped = true;
    if (native_guard_close(&s->guard)) {
        free_sink(s);
    }
    Py_RETURN_NONE;
}

/* --- SinkIterator --- */

/* Returns false at the end of the input, or with an exception. */
static bool fill(struct native_sink_iterator *it)
{
    PyObject *sink = PyObject_CallMethod((PyObject *)it, "_fill", NULL);
    bool is_filled = sink != NULL && sink != Py_None &&
                     PyType_GetSlot(Py_TYPE(sink), Py_tp_iternext) == sink_next;

    if (is_filled && it->sink == NULL) {
        it->sink = sink;
    } else {
        Py_XDECREF(sink);
    }
    return is_filled;
}

static PyObject *iterator_next(PyObject *self)
{
    NATIVE_EXCLUSIVE(self);
    struct native_sink_iterator *it = (struct native_sink_iterator *)self;
    PyObject *record;

    do {
        record = it->sink == NULL ? NULL : sink_next(it->sink);
    } while (record == NULL && PyErr_Occurred() == NULL && fill(it));
    return record;
}

/* The list is empty if another thread has taken the records, or has closed the sink. */
static PyObject *iterator_next_list(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_sink_iterator *it = (struct native_sink_iterator *)self;

    while (fill(it)) {
        PyObject *list = sink_take_list(it->sink, nothing);

        if (list == NULL || PyList_Size(list) > 0) {
            return list;
        }
        Py_DECREF(list);
    }
    return PyErr_Occurred() != NULL ? NULL : Py_NewRef(Py_None);
}

static void iterator_free(PyObject *self)
{
    Py_XDECREF(((struct native_sink_iterator *)self)->sink);
    native_free_instance(self);
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef sink_methods[] = {{"fill", sink_fill, METH_O, NULL},
        {"take_list", sink_take_list, METH_NOARGS, NULL},
        {"status", sink_status, METH_NOARGS, NULL}, {"sender", sink_sender, METH_NOARGS, NULL},
        {"poll", sink_poll, METH_NOARGS, NULL}, {"stop", sink_stop, METH_NOARGS, NULL},
        {"close", sink_close, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot sink_slots[] = {{Py_tp_new, sink_new}, {Py_tp_dealloc, sink_free},
        {Py_tp_iter, PyObject_SelfIter}, {Py_tp_iternext, sink_next}, {Py_tp_methods, sink_methods},
        {0, NULL}};
static PyType_Spec sink_spec = {
        "weft._native.Sink", sizeof(struct native_sink), 0, Py_TPFLAGS_DEFAULT, sink_slots};

static PyMethodDef iterator_methods[] = {
        {"_next_list", iterator_next_list, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot iterator_slots[] = {{Py_tp_dealloc, iterator_free},
        {Py_tp_iter, PyObject_SelfIter}, {Py_tp_iternext, iterator_next},
        {Py_tp_methods, iterator_methods}, {0, NULL}};
static PyType_Spec iterator_spec = {"weft._native.SinkIterator",
        sizeof(struct native_sink_iterator), 0, Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE,
        iterator_slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_sink(PyObject *module)
{
    if (PyModule_AddIntMacro(module, WEFT_MARK) != 0 ||
            PyModule_AddIntMacro(module, WEFT_COMMITTED) != 0 ||
            PyModule_AddIntMacro(module, WEFT_ABORTED) != 0 ||
            PyModule_AddIntMacro(module, WEFT_UNKNOWN) != 0 ||
            PyModule_AddIntMacro(module, WEFT_SOURCE_LOST) != 0 ||
            PyModule_AddIntMacro(module, WEFT_LEFT_OUT) != 0 ||
            PyModule_AddIntMacro(module, WEFT_HEADER) != 0 ||
            native_add_type(module, &sink_spec) != 0) {
        return -1;
    }
    return native_add_type(module, &iterator_spec);
}
