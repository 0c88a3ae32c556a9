/* The type Storage, whose sink calls the methods of a Python object. An exception in a method
 * stops the sink, and is raised by `run`. */
#include "clients/python/native/binding_posix.h"

#include <errno.h>
#include <stdarg.h>
#include <stdbool.h>

#include "base/reader.h"

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

struct native_storage {
    PyObject ob_base;
    struct weft_storage *storage; /* NULL in a forked child. */
    PyObject *sink; /* The argument of `run`, borrowed while that is running. */
    unsigned long thread; /* The thread that has called `run`. */
    bool is_waiting; /* The sink's method `wait` is running. */
    PyObject *reason; /* The latest result of `explain_full`, which the library borrows. */
};

/* --- the functions of the storage --- */

/* `format` must describe a tuple. Returns NULL if the sink must stop, which it also must when a
 * greenlet resumes in a forked child. */
static PyObject *call_sink(struct native_storage *s, const char *name, const char *format, ...)
{
    PyObject *method = PyErr_Occurred() ? NULL : PyObject_GetAttrString(s->sink, name);
    PyObject *arguments = NULL;
    PyObject *result = NULL;
    va_list values;

    va_start(values, format);
    if (method != NULL && (arguments = Py_VaBuildValue(format, values)) != NULL) {
        result = PyObject_CallObject(method, arguments);
    }
    va_end(values);
    Py_XDECREF(arguments);
    Py_XDECREF(method);
    if (result != NULL && s->storage == NULL) {
        Py_CLEAR(result);
        PyErr_SetNone(PyExc_SystemExit);
    }
    return result;
}

/* Consumes a method's result. If `format` is not NULL, the result is first parsed. */
static int finish_call(PyObject *result, const char *format, void *first, void *second)
{
    bool is_valid =
            result != NULL && (format == NULL || PyArg_Parse(result, format, first, second));

    Py_XDECREF(result);
    return is_valid ? WEFT_OK : WEFT_ERROR;
}

static int ignore_result(PyObject *result)
{
    return finish_call(result, NULL, NULL, NULL);
}

static int prepare_sink(void *context)
{
    return ignore_result(call_sink(context, "prepare", "()"));
}

static int read_latest(void *context, struct weft_latest *latest)
{
    return finish_call(
            call_sink(context, "read_latest", "()"), "(KK)", &latest->epoch, &latest->checkpoint);
}

static int begin_sink(void *context, struct weft_destination *to)
{
    return finish_call(call_sink(context, "begin", "()"), "(KK)", &to->id, &to->location);
}

static int settle_sink(void *context, int *timeout_ms)
{
    return finish_call(call_sink(context, "settle", "()"), "i", timeout_ms, NULL);
}

static int write_records(void *context, const void *records, size_t size)
{
    int is_written = 0;
    int rc = finish_call(
            call_sink(context, "write", "(y#)", records, (Py_ssize_t)size), "p", &is_written, NULL);

    return rc == WEFT_OK && !is_written ? WEFT_AGAIN : rc;
}

static int pass_event(void *context, const struct weft_event *event)
{
    unsigned long long epoch = event->epoch;
    unsigned long long cut = event->checkpoint;

    if (event->type == WEFT_MARK) {
        return ignore_result(call_sink(context, "on_mark", "(KK)", epoch, cut));
    }
    if (event->type == WEFT_COMMITTED || event->type == WEFT_ABORTED) {
        return ignore_result(call_sink(context, "on_outcome", "(KKO)", epoch, cut,
                event->type == WEFT_COMMITTED ? Py_True : Py_False));
    }
    if (event->type == WEFT_HEADER) {
        return ignore_result(call_sink(context, "on_header", "(y)", event->text));
    }
    if (event->type == WEFT_WAITING && event->records != 0) {
        return ignore_result(call_sink(context, "on_obstacle", "(y)", event->text));
    }
    return WEFT_OK;
}

static const char *explain_full(void *context)
{
    struct native_storage *s = context;

    Py_CLEAR(s->reason);
    s->reason = call_sink(s, "explain_full", "()");
    return s->reason == NULL || s->reason == Py_None ? NULL : PyBytes_AsString(s->reason);
}

static int wait_in_python(void *context, struct weft_poll what, int timeout_ms)
{
    struct native_storage *s = context;
    int rc;

    s->is_waiting = true;
    rc = ignore_result(call_sink(s, "wait", "(ihi)", what.fd, what.events, timeout_ms));
    s->is_waiting = false;
    return rc;
}

/* --- the sink --- */

static struct weft_storage *storage_of(PyObject *self)
{
    return ((struct native_storage *)self)->storage;
}

static PyObject *open_storage(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    static const struct weft_storage_functions functions = {prepare_sink, read_latest, begin_sink,
            settle_sink, write_records, pass_event, explain_full, wait_in_python};
    struct native_storage *s;
    const char *path;
    const char *stage;
    unsigned interval_ms;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "ysI", &path, &stage, &interval_ms)) {
        return NULL;
    }
    s = (struct native_storage *)PyType_GenericAlloc(type, 0);
    if (s != NULL &&
            (s->storage = weft_storage_open(path, stage, interval_ms, &functions, s)) == NULL) {
        Py_DECREF(s);
        return PyErr_NoMemory();
    }
    return (PyObject *)s;
}

static void free_storage(PyObject *self)
{
    weft_storage_close(storage_of(self));
    Py_XDECREF(((struct native_storage *)self)->reason);
    native_free_instance(self);
}

static PyObject *leave_to_parent(PyObject *self, PyObject *nothing)
{
    struct native_storage *s = (struct native_storage *)self;

    (void)nothing;
    weft_storage_close(s->storage);
    s->storage = NULL;
    Py_RETURN_NONE;
}

static PyObject *run_sink(PyObject *self, PyObject *sink)
{
    NATIVE_EXCLUSIVE(self);
    struct native_storage *s = (struct native_storage *)self;
    int kind;

    if (s->sink != NULL) {
        return PyErr_Format(PyExc_RuntimeError, "the sink is already running");
    }
    s->sink = sink;
    s->thread = PyThread_get_thread_ident();
    (void)weft_storage_run(s->storage);
    kind = errno;
    s->sink = NULL;
    if (PyErr_Occurred()) {
        return NULL;
    }
    return Py_BuildValue("iN", kind, native_text(weft_storage_error(s->storage)));
}

static const char *name_outcome(const struct weft_verdict *verdict)
{
    if (verdict->outcome == WEFT_UNKNOWN) {
        return verdict->is_forgotten ? "forgotten" : "unknown";
    }
    return verdict->outcome == WEFT_COMMITTED ? "committed" : "aborted";
}

static PyObject *ask_node(PyObject *self, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(self);
    struct native_storage *s = (struct native_storage *)self;
    struct weft_verdict verdict;
    unsigned long long epoch;
    unsigned long long cut;
    int timeout_ms;

    if (!PyArg_ParseTuple(arguments, "KKi", &epoch, &cut, &timeout_ms)) {
        return NULL;
    }
    if (s->storage == NULL || s->sink == NULL || s->is_waiting ||
            s->thread != PyThread_get_thread_ident()) {
        return PyErr_Format(PyExc_RuntimeError, "only the running sink may ask the node");
    }
    if (weft_storage_ask(s->storage, epoch, cut, timeout_ms, &verdict) != WEFT_OK) {
        return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
    }
    return Py_BuildValue("sOKK", name_outcome(&verdict), verdict.can_commit ? Py_True : Py_False,
            (unsigned long long)verdict.decided, (unsigned long long)verdict.history);
}

/* --- reports ---
 *
 * The library has its own lock for these calls, so they need not wait for the running sink. */

static PyObject *set_report(PyObject *self, PyObject *arguments)
{
    struct weft_report r;

    if (!PyArg_ParseTuple(arguments, "yKKKKKy", &r.name, &r.worker, &r.destination, &r.batches,
                &r.bytes, &r.oldest_ms, &r.fields)) {
        return NULL;
    }
    weft_storage_report(storage_of(self), &r);
    Py_RETURN_NONE;
}

static PyObject *count_records(PyObject *self, PyObject *nothing)
{
    (void)nothing;
    return PyLong_FromUnsignedLongLong(weft_storage_records(storage_of(self)));
}

static PyObject *finish_batch(PyObject *self, PyObject *nothing)
{
    (void)nothing;
    weft_storage_finish_batch(storage_of(self));
    Py_RETURN_NONE;
}

static PyObject *add_failure(PyObject *self, PyObject *arguments)
{
    const char *message = NULL;
    const char *fault = NULL;
    unsigned activity;

    if (!PyArg_ParseTuple(arguments, "I|ys", &activity, &message, &fault)) {
        return NULL;
    }
    weft_storage_add_failure(storage_of(self), activity, message, fault);
    Py_RETURN_NONE;
}

static PyObject *end_failures(PyObject *self, PyObject *arguments)
{
    unsigned activity;
    unsigned delay_ms;

    if (!PyArg_ParseTuple(arguments, "II", &activity, &delay_ms)) {
        return NULL;
    }
    weft_storage_end_failures(storage_of(self), activity, delay_ms);
    Py_RETURN_NONE;
}

static PyObject *flush_failures(PyObject *self, PyObject *nothing)
{
    (void)nothing;
    return PyBool_FromLong(weft_storage_flush_failures(storage_of(self)) == WEFT_OK);
}

static PyObject *stop_reports(PyObject *self, PyObject *is_final)
{
    struct weft_storage *storage = storage_of(self);
    PyThreadState *thread = PyEval_SaveThread();

    weft_storage_stop_reports(storage, is_final == Py_True);
    PyEval_RestoreThread(thread);
    Py_RETURN_NONE;
}

/* --- stored records --- */

static PyObject *skip_records(PyObject *module, PyObject *arguments)
{
    const uint8_t *data;
    Py_ssize_t size;
    Py_ssize_t start;
    Py_ssize_t limit;
    Py_ssize_t span;
    Py_ssize_t offset;
    Py_ssize_t count = 0;

    (void)module;
    if (!PyArg_ParseTuple(arguments, "y#nnn", &data, &size, &start, &limit, &span)) {
        return NULL;
    }
    offset = start;
    while (count < limit && offset >= 0 && offset <= size - 4 && offset - start < span) {
        struct reader length = reader_of(bytes_of(data + offset, 4));

        offset += 4 + (Py_ssize_t)reader_u32le(&length);
        count++;
    }
    return Py_BuildValue("nn", offset, count);
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {{"run", run_sink, METH_O, NULL},
        {"ask", ask_node, METH_VARARGS, NULL}, {"report", set_report, METH_VARARGS, NULL},
        {"records", count_records, METH_NOARGS, NULL},
        {"finish_batch", finish_batch, METH_NOARGS, NULL},
        {"add_failure", add_failure, METH_VARARGS, NULL},
        {"end_failures", end_failures, METH_VARARGS, NULL},
        {"flush_failures", flush_failures, METH_NOARGS, NULL},
        {"stop_reports", stop_reports, METH_O, NULL},
        {"leave_to_parent", leave_to_parent, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyMethodDef module_functions[] = {
        {"skip_records", skip_records, METH_VARARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, open_storage}, {Py_tp_dealloc, free_storage},
        {Py_tp_methods, methods}, {0, NULL}};
static PyType_Spec spec = {
        "weft._native.Storage", sizeof(struct native_storage), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_storage(PyObject *module)
{
    return PyModule_AddFunctions(module, module_functions) == 0 ? native_add_type(module, &spec)
                                                                : -1;
}
