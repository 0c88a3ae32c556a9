/* The types Sink and SinkIterator, which _native.pyi describes.
 *
 * Only `fill` receives and reports events, and it takes no record. Records reach the program
 * without passing through Python code, so an exception from a signal handler cannot lose one. */
#include "clients/python/native/binding_posix.h"

#include <sys/socket.h>

struct native_sink {
    struct native_object base;
    struct weft_sink *sink; /* NULL once it is closed. */
    bool is_stopped; /* The sink returns no further record. */
    PyObject *on_event; /* It is borrowed during `fill`. */
    unsigned long long sender; /* These two are kept after the close. */
    uint64_t acknowledged;
};

struct native_sink_iterator {
    PyObject ob_base;
    PyObject *_Atomic sink; /* The first result of `_fill`, or NULL. */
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
    /* The tuple becomes the arguments of the call. */
    result = PyObject_CallFunction(s->on_event, "N", native_event(event));
    s->is_stopped |= result == NULL || s->base.is_closed;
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

static void release_sink(void *self)
{
    struct native_sink *s = self;

    s->is_stopped = true;
    if (s->sink != NULL) {
        s->acknowledged = weft_sink_acknowledged(s->sink);
        weft_sink_close(s->sink);
        s->sink = NULL;
    }
}

static PyObject *sink_new(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    struct native_sink *s = native_new(type, arguments, release_sink);
    const char *path;
    const char *stage;
    unsigned sources;
    unsigned workers;
    PyObject *since;

    if (s == NULL ||
            !PyArg_ParseTuple(arguments, "ysIIO", &path, &stage, &sources, &workers, &since)) {
        Py_XDECREF((PyObject *)s);
        return NULL;
    }
    s->sink = open_sink(path, stage, sources, workers, since);
    s->base.fd = weft_sink_poll(s->sink).fd;
    weft_sink_set_timeout(s->sink, 0);
    weft_sink_on_event(s->sink, on_event, s);
    return (PyObject *)s;
}

static PyObject *sink_fill(struct native_sink *s, PyObject *function)
{
    NATIVE_EXCLUSIVE(s);
    struct weft_record record;
    int rc;

    if (native_is_busy(&s->base)) {
        Py_RETURN_NONE;
    }
    if (s->is_stopped) {
        return PyLong_FromLong(-EIO);
    }
    s->on_event = function;
    native_enter(&s->base);
    rc = weft_sink_next_with(s->sink, &record, WEFT_NEXT_PEEK);
    rc = rc == WEFT_ERROR ? -errno : rc;
    s->sender = weft_sink_sender(s->sink);
    native_leave(&s->base);
    return PyErr_Occurred() != NULL ? NULL : PyLong_FromLong(rc);
}

/* Returns NULL without an exception if the sink must be filled. */
static PyObject *take_record(struct native_sink *s, enum weft_next_option option)
{
    struct weft_record record;
    PyObject *copy;

    if (s->is_stopped || native_is_busy(&s->base) ||
            weft_sink_next_with(s->sink, &record, option) != WEFT_OK) {
        return NULL;
    }
    copy = PyBytes_FromStringAndSize(record.data, (Py_ssize_t)record.size);
    s->is_stopped = copy == NULL;
    return copy;
}

static PyObject *sink_next(struct native_sink *s)
{
    NATIVE_EXCLUSIVE(s);

    return take_record(s, WEFT_NEXT_BUFFERED);
}

/* Creating the list may run Python code, so it precedes the first record. */
static PyObject *sink_take_list(struct native_sink *s, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(s);
    PyObject *list = PyList_New(0);
    PyObject *record = list == NULL ? NULL : take_record(s, WEFT_NEXT_BUFFERED);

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

static PyObject *sink_status(struct native_sink *s, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(s);
    uint64_t acknowledged = s->sink == NULL ? s->acknowledged : weft_sink_acknowledged(s->sink);

    return Py_BuildValue("NKN", native_text(weft_sink_error(s->is_stopped ? NULL : s->sink)),
            (unsigned long long)acknowledged, PyBool_FromLong(s->is_stopped));
}

static PyObject *sink_poll(struct native_sink *s, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(s);

    return native_poll(weft_sink_poll(s->sink));
}

static PyObject *sink_stop(struct native_sink *s, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(s);

    s->is_stopped = true;
    if (s->sink != NULL && !native_is_busy(&s->base) && !native_is_inherited(&s->base)) {
        weft_sink_flush(s->sink);
        (void)shutdown(s->base.fd, SHUT_RDWR);
    }
    Py_RETURN_NONE;
}

/* --- SinkIterator --- */

/* Returns false at the end of the input, or with an exception. */
static bool fill(struct native_sink_iterator *it)
{
    PyObject *sink = PyObject_CallMethod((PyObject *)it, "_fill", NULL);
    PyObject *nothing = NULL;
    bool is_filled = sink != NULL && sink != Py_None &&
                     PyType_GetSlot(Py_TYPE(sink), Py_tp_iternext) == sink_next;

    if (!is_filled || !atomic_compare_exchange_strong(&it->sink, &nothing, sink)) {
        Py_XDECREF(sink);
    }
    return is_filled;
}

static PyObject *iterator_next(struct native_sink_iterator *it)
{
    PyObject *record;

    do {
        record = it->sink == NULL ? NULL : sink_next((struct native_sink *)it->sink);
    } while (record == NULL && PyErr_Occurred() == NULL && fill(it));
    return record;
}

/* The list is empty if another thread has taken the records, or has closed the sink. */
static PyObject *iterator_next_list(struct native_sink_iterator *it, PyObject *Py_UNUSED(nothing))
{
    while (fill(it)) {
        PyObject *list = sink_take_list((struct native_sink *)it->sink, NULL);

        if (list == NULL || PyList_Size(list) > 0) {
            return list;
        }
        Py_DECREF(list);
    }
    return PyErr_Occurred() != NULL ? NULL : Py_NewRef(Py_None);
}

static void iterator_free(struct native_sink_iterator *it)
{
    Py_XDECREF((PyObject *)it->sink);
    native_free_instance((PyObject *)it);
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef sink_methods[] = {{"fill", (PyCFunction)sink_fill, METH_O, NULL},
        {"take_list", (PyCFunction)sink_take_list, METH_NOARGS, NULL},
        {"status", (PyCFunction)sink_status, METH_NOARGS, NULL},
        {"poll", (PyCFunction)sink_poll, METH_NOARGS, NULL},
        {"stop", (PyCFunction)sink_stop, METH_NOARGS, NULL},
        {"close", native_close, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyMemberDef sink_members[] = {
        {"sender", T_ULONGLONG, offsetof(struct native_sink, sender), READONLY, NULL},
        {NULL, 0, 0, 0, NULL}};
static PyType_Slot sink_slots[] = {{Py_tp_new, sink_new}, {Py_tp_dealloc, native_dealloc},
        {Py_tp_members, sink_members}, {Py_tp_iter, PyObject_SelfIter}, {Py_tp_iternext, sink_next},
        {Py_tp_methods, sink_methods}, {0, NULL}};
PyType_Spec native_sink_spec = {
        "weft._native.Sink", sizeof(struct native_sink), 0, Py_TPFLAGS_DEFAULT, sink_slots};

static PyMethodDef iterator_methods[] = {
        {"_next_list", (PyCFunction)iterator_next_list, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot iterator_slots[] = {{Py_tp_dealloc, iterator_free},
        {Py_tp_iter, PyObject_SelfIter}, {Py_tp_iternext, iterator_next},
        {Py_tp_methods, iterator_methods}, {0, NULL}};
PyType_Spec native_sink_iterator_spec = {"weft._native.SinkIterator",
        sizeof(struct native_sink_iterator), 0, Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE,
        iterator_slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
