/* The type Storage, whose sink calls the methods of a Python object. An exception in a method
 * stops the sink, and is raised by `run`. */
#include "clients/python/native/binding_posix.h"

#include <stdarg.h>

struct native_storage {
    struct native_object base; /* It is busy while the sink is running. */
    struct weft_storage *storage; /* NULL in a forked child. */
    PyObject *sink; /* The argument of `run`, borrowed while that is running. */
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
    return ignore_result(call_sink(context, "on_event", "(iKKKy)", (int)event->type,
            (unsigned long long)event->checkpoint, (unsigned long long)event->epoch,
            (unsigned long long)event->records, event->text));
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

static void release_storage(void *self)
{
    struct native_storage *s = self;

    weft_storage_close(s->storage);
    s->storage = NULL;
    Py_CLEAR(s->reason);
}

static PyObject *open_storage(
        PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    static const struct weft_storage_functions functions = {prepare_sink, read_latest, begin_sink,
            settle_sink, write_records, pass_event, explain_full, wait_in_python};
    struct native_storage *s = native_new(type, arguments, release_storage);
    const char *path;
    const char *stage;
    unsigned interval_ms;

    if (s == NULL || !PyArg_ParseTuple(arguments, "ysI", &path, &stage, &interval_ms)) {
        Py_XDECREF((PyObject *)s);
        return NULL;
    }
    s->storage = weft_storage_open(path, stage, interval_ms, &functions, s);
    return (PyObject *)s;
}

/* In a forked child, the library frees no memory, so the sink may be running. */
static PyObject *leave_to_parent(struct native_storage *s, PyObject *Py_UNUSED(nothing))
{
    weft_storage_close(s->storage);
    s->storage = NULL;
    Py_RETURN_NONE;
}

static PyObject *run_sink(struct native_storage *s, PyObject *sink)
{
    NATIVE_EXCLUSIVE(s);
    int kind;

    if (native_is_busy(&s->base)) {
        return PyErr_Format(PyExc_RuntimeError, "the sink is already running");
    }
    s->sink = sink;
    native_enter(&s->base);
    (void)weft_storage_run(s->storage);
    kind = errno;
    native_leave(&s->base);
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

static PyObject *ask_node(struct native_storage *s, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(s);
    struct weft_verdict verdict;
    unsigned long long epoch;
    unsigned long long cut;
    int timeout_ms;

    if (!PyArg_ParseTuple(arguments, "KKi", &epoch, &cut, &timeout_ms)) {
        return NULL;
    }
    if (s->storage == NULL || s->is_waiting || s->base.thread != PyThread_get_thread_ident()) {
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

static PyObject *set_report(struct native_storage *s, PyObject *arguments)
{
    struct weft_report r;

    if (!PyArg_ParseTuple(arguments, "yKKKKKyp", &r.name, &r.worker, &r.destination, &r.batches,
                &r.bytes, &r.oldest_ms, &r.fields, &r.has_finished_batch)) {
        return NULL;
    }
    return PyLong_FromUnsignedLongLong(weft_storage_report(s->storage, &r));
}

static PyObject *add_failure(struct native_storage *s, PyObject *arguments)
{
    const char *message = NULL;
    const char *fault = NULL;
    unsigned activity;

    if (!PyArg_ParseTuple(arguments, "I|ys", &activity, &message, &fault)) {
        return NULL;
    }
    weft_storage_add_failure(s->storage, activity, message, fault);
    Py_RETURN_NONE;
}

static PyObject *end_failures(struct native_storage *s, PyObject *arguments)
{
    unsigned activity;
    unsigned delay_ms;

    if (!PyArg_ParseTuple(arguments, "II", &activity, &delay_ms)) {
        return NULL;
    }
    weft_storage_end_failures(s->storage, activity, delay_ms);
    Py_RETURN_NONE;
}

static PyObject *flush_failures(struct native_storage *s, PyObject *Py_UNUSED(nothing))
{
    return PyBool_FromLong(weft_storage_flush_failures(s->storage) == WEFT_OK);
}

static PyObject *stop_reports(struct native_storage *s, PyObject *is_final)
{
    PyThreadState *thread = PyEval_SaveThread();

    weft_storage_stop_reports(s->storage, is_final == Py_True);
    PyEval_RestoreThread(thread);
    Py_RETURN_NONE;
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {{"run", (PyCFunction)run_sink, METH_O, NULL},
        {"ask", (PyCFunction)ask_node, METH_VARARGS, NULL},
        {"report", (PyCFunction)set_report, METH_VARARGS, NULL},
        {"add_failure", (PyCFunction)add_failure, METH_VARARGS, NULL},
        {"end_failures", (PyCFunction)end_failures, METH_VARARGS, NULL},
        {"flush_failures", (PyCFunction)flush_failures, METH_NOARGS, NULL},
        {"stop_reports", (PyCFunction)stop_reports, METH_O, NULL},
        {"leave_to_parent", (PyCFunction)leave_to_parent, METH_NOARGS, NULL},
        {NULL, NULL, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, open_storage}, {Py_tp_dealloc, native_dealloc},
        {Py_tp_methods, methods}, {0, NULL}};
PyType_Spec native_storage_spec = {
        "weft._native.Storage", sizeof(struct native_storage), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
