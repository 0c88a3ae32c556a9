/* The types Batches and BatchFile. Their calls may wait for the disk, so they release the GIL. */
#include "clients/python/native/binding_posix.h"

#include <fcntl.h>
#include <poll.h>

#include "base/files/descriptor_posix.h"

struct native_batches {
    /* Its descriptor is a copy, for which a thread may wait while the batches are stopped. */
    struct native_object base;
    struct weft_batches *batches; /* NULL once a forked child has closed them. */
    PyObject *error_of;
};

/* --- life cycle --- */

static void stop(struct native_batches *b)
{
    if (native_is_inherited(&b->base)) {
        weft_batches_close(b->batches);
        b->batches = NULL;
    } else if (b->batches != NULL) {
        PyThreadState *state = native_go_away(&b->base);

        weft_batches_stop(b->batches);
        native_come_back(&b->base, state);
    }
}

/* Events and reports of failures outlast the method `close`, so the batches are only stopped. */
static void release_batches(void *self)
{
    struct native_batches *b = self;

    stop(b);
    descriptor_close(&b->base.fd);
}

static void free_batches(struct native_batches *b)
{
    weft_batches_close(b->batches);
    b->batches = NULL;
    native_dealloc((PyObject *)b);
}

static PyObject *new_batches(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    struct native_batches *b = native_new(type, arguments, release_batches);
    struct weft_batches_options o = {.sources = 0};
    unsigned long long max_bytes;
    const char *directory;
    const char *stage;
    const char *path;
    int fd;

    if (b == NULL || !PyArg_ParseTuple(arguments, "ysyIz(II)IKpKO", &path, &stage, &directory,
                             &o.sources, &o.names, &o.partition, &o.partitions, &o.interval_ms,
                             &o.after, &o.asks_after, &max_bytes, &b->error_of)) {
        Py_XDECREF((PyObject *)b);
        return NULL;
    }
    b->batches = weft_batches_open_with(path, stage, directory, &o);
    weft_batches_set_max_bytes(b->batches, max_bytes);
    weft_batches_set_timeout(b->batches, 0);
    fd = weft_batches_poll(b->batches).fd;
    b->base.fd = fd < 0 ? -1 : fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (b->base.fd < 0) {
        (void)(errno == EINVAL
                        ? PyErr_Format(PyExc_ValueError, "%s", weft_batches_error(b->batches))
                        : PyErr_SetFromErrno(PyExc_OSError));
        Py_CLEAR(b);
    }
    return (PyObject *)b;
}

static PyObject *stop_batches(struct native_batches *b, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(b);

    stop(b);
    Py_RETURN_NONE;
}

static PyObject *poll_batches(struct native_batches *b, PyObject *Py_UNUSED(nothing))
{
    NATIVE_LOCK(native_lock_of(&b->base));

    return native_poll((struct weft_poll){b->base.fd, POLLIN});
}

/* --- batches --- */

/* Ends a call that has released the GIL. Returns None, or raises the error of the batches. */
static PyObject *come_back(struct native_batches *b, PyThreadState *state, int rc)
{
    native_come_back(&b->base, state);
    return rc == WEFT_OK ? Py_NewRef(Py_None)
                         : native_fail(b->error_of, EIO, weft_batches_error(b->batches));
}

static PyObject *next_batch(struct native_batches *b, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(b);
    PyThreadState *state = native_go_away(&b->base);
    uint64_t number = 0;
    int rc = weft_batches_next(b->batches, &number);
    int has_ended = weft_batches_has_ended(b->batches);

    native_come_back(&b->base, state);
    return Py_BuildValue("iNKN", rc, PyBool_FromLong(has_ended),
            (unsigned long long)(has_ended ? weft_batches_received(b->batches) : number),
            native_text(weft_batches_error(b->batches)));
}

/* The timeout is 0, and the call does not use the disk, so it keeps the GIL. */
static PyObject *await_next_batch(struct native_batches *b, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(b);
    int rc = weft_batches_await_next(b->batches);

    return Py_BuildValue("iN", rc, native_text(weft_batches_error(b->batches)));
}

static PyObject *find_batch_file(struct native_batches *b, PyObject *index)
{
    NATIVE_EXCLUSIVE(b);
    const char *path = weft_batches_file(b->batches, PyLong_AsSize_t(index));

    return PyErr_Occurred() != NULL ? NULL : PyUnicode_DecodeFSDefault(path == NULL ? "" : path);
}

static PyObject *finish_batch(struct native_batches *b, PyObject *is_processed)
{
    NATIVE_EXCLUSIVE(b);
    PyThreadState *state = native_go_away(&b->base);

    return come_back(b, state, weft_batches_finish(b->batches, is_processed == Py_True));
}

static PyObject *set_after(struct native_batches *b, PyObject *argument)
{
    NATIVE_EXCLUSIVE(b);
    unsigned long long after;
    PyThreadState *state;

    if (!PyArg_Parse(argument, "K", &after)) {
        return NULL;
    }
    state = native_go_away(&b->base);
    return come_back(b, state, weft_batches_set_after(b->batches, after));
}

static PyObject *next_batch_event(struct native_batches *b, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(b);
    struct weft_event event;

    if (weft_batches_next_event(b->batches, &event) != WEFT_OK) {
        Py_RETURN_NONE;
    }
    return Py_BuildValue("iN", (int)event.type, native_text(event.text));
}

static PyObject *report_failure(struct native_batches *b, PyObject *argument)
{
    NATIVE_EXCLUSIVE(b);
    PyThreadState *state;
    const char *message;

    if (!PyArg_Parse(argument, "y", &message)) {
        return NULL;
    }
    state = native_go_away(&b->base);
    weft_batches_report_failure(b->batches, message);
    return come_back(b, state, WEFT_OK);
}

/* --- exceptions in the body of a loop --- */

/* An exception is pending while Python frees the iterator of the loop that it leaves. Only C can
 * see that, because Python hides the exception from `__del__`. */
static void note_pending_exception(PyObject *capsule)
{
    PyObject *type;
    PyObject *value;
    PyObject *traceback;
    PyObject *types;

    PyErr_Fetch(&type, &value, &traceback);
    types = PyCapsule_GetPointer(capsule, NULL);
    if (type != NULL) {
        (void)PyList_Append(types, type);
    }
    Py_DECREF(types);
    PyErr_Restore(type, value, traceback);
}

static PyObject *watch_exceptions(PyObject *Py_UNUSED(self), PyObject *types)
{
    PyObject *capsule = PyCapsule_New(types, NULL, note_pending_exception);

    if (capsule != NULL) {
        Py_INCREF(types);
    }
    return capsule;
}

/* --- the type BatchFile --- */

struct native_batch_file {
    struct native_object base; /* It is busy while a call is using the file's buffer. */
    struct weft_batch_file *file;
    PyObject *header;
    PyObject *error_of;
};

static void release_file(void *self)
{
    struct native_batch_file *f = self;

    weft_batch_file_close(f->file);
    f->file = NULL;
    Py_CLEAR(f->header);
}

static PyObject *open_file(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    struct native_batch_file *f = native_new(type, arguments, release_file);
    struct weft_record header;
    PyThreadState *state;
    const char *path;

    if (f == NULL || !PyArg_ParseTuple(arguments, "yO", &path, &f->error_of)) {
        Py_XDECREF((PyObject *)f);
        return NULL;
    }
    state = PyEval_SaveThread();
    f->file = weft_batch_file_open(path);
    PyEval_RestoreThread(state);
    f->header = weft_batch_file_header(f->file, &header) == WEFT_OK
                        ? PyBytes_FromStringAndSize(header.data, (Py_ssize_t)header.size)
                        : native_fail(f->error_of, EIO, weft_batch_file_error(f->file));
    if (f->header == NULL) {
        Py_CLEAR(f);
    }
    return (PyObject *)f;
}

static PyObject *read_block(struct native_batch_file *f)
{
    NATIVE_EXCLUSIVE(f);
    PyObject *list = NULL;
    PyThreadState *state;
    const void *records;
    size_t size;
    int rc;

    if (native_is_busy(&f->base)) {
        return PyErr_Format(PyExc_ValueError, "another thread is using this iterator of the batch");
    }
    native_enter(&f->base);
    state = PyEval_SaveThread();
    rc = weft_batch_file_take(f->file, &records, &size);
    PyEval_RestoreThread(state);
    if (rc == WEFT_OK) {
        list = native_list_records(records, size);
    } else if (rc == WEFT_ERROR) {
        (void)native_fail(f->error_of, EIO, weft_batch_file_error(f->file));
    }
    native_leave(&f->base);
    return list;
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {{"stop", (PyCFunction)stop_batches, METH_NOARGS, NULL},
        {"close", native_close, METH_NOARGS, NULL},
        {"poll", (PyCFunction)poll_batches, METH_NOARGS, NULL},
        {"next", (PyCFunction)next_batch, METH_NOARGS, NULL},
        {"await_next", (PyCFunction)await_next_batch, METH_NOARGS, NULL},
        {"watch_exceptions", watch_exceptions, METH_O | METH_STATIC, NULL},
        {"file", (PyCFunction)find_batch_file, METH_O, NULL},
        {"finish", (PyCFunction)finish_batch, METH_O, NULL},
        {"set_after", (PyCFunction)set_after, METH_O, NULL},
        {"next_event", (PyCFunction)next_batch_event, METH_NOARGS, NULL},
        {"report_failure", (PyCFunction)report_failure, METH_O, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, new_batches}, {Py_tp_dealloc, free_batches},
        {Py_tp_methods, methods}, {0, NULL}};
PyType_Spec native_batches_spec = {
        "weft._native.Batches", sizeof(struct native_batches), 0, Py_TPFLAGS_DEFAULT, slots};

static PyMemberDef file_members[] = {
        {"header", T_OBJECT, offsetof(struct native_batch_file, header), READONLY, NULL},
        {NULL, 0, 0, 0, NULL}};
static PyType_Slot file_slots[] = {{Py_tp_new, open_file}, {Py_tp_dealloc, native_dealloc},
        {Py_tp_iter, PyObject_SelfIter}, {Py_tp_iternext, read_block},
        {Py_tp_members, file_members}, {0, NULL}};
PyType_Spec native_batch_file_spec = {"weft._native.BatchFile", sizeof(struct native_batch_file), 0,
        Py_TPFLAGS_DEFAULT, file_slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
