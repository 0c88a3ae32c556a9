/* The type Batches.
 *
 * Its calls may wait for the disk, so they release the GIL, and a mutex admits one at a time. No
 * Python code runs while the mutex is held, so neither a signal handler nor a thread that Python
 * stops at exit can deadlock on it. */
#include "clients/python/native/batch_file_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>

#include "base/files/descriptor_posix.h"

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

struct native_batches {
    PyObject ob_base;
    pid_t process;
    /* A copy of the batches' descriptor, for which a thread may wait while they are stopped. */
    int fd;
    pthread_mutex_t mutex; /* Protects `batches`. */
    struct weft_batches *batches; /* NULL once a forked child has closed them. */
};

/* One call of the C library, with a copy of the text that it has returned. */
struct batches_call {
    struct native_batches *owner;
    struct weft_batches *batches;
    bool is_locked;
    PyThreadState *state; /* NULL if the call holds the GIL. */
    char text[PATH_MAX];
};

/* A forked child never locks the mutex, which may be held by a thread that it lacks. */
static void begin_batches_call(struct batches_call *call, PyObject *self, bool may_wait)
{
    struct native_batches *b = (struct native_batches *)self;

    call->owner = b;
    call->batches = b->batches;
    call->is_locked = b->process == getpid();
    call->state = NULL;
    if (call->is_locked && (may_wait || pthread_mutex_trylock(&b->mutex) != 0)) {
        call->state = PyEval_SaveThread();
        (void)pthread_mutex_lock(&b->mutex);
    }
}

static void end_batches_call(struct batches_call *call, const char *text)
{
    (void)snprintf(call->text, sizeof(call->text), "%s", text);
    if (call->is_locked) {
        (void)pthread_mutex_unlock(&call->owner->mutex);
    }
    if (call->state != NULL) {
        PyEval_RestoreThread(call->state);
    }
}

/* Returns None, or the message of an error. */
static PyObject *end_with_result(struct batches_call *call, int rc)
{
    end_batches_call(call, rc == WEFT_OK ? "" : weft_batches_error(call->batches));
    return rc == WEFT_OK ? Py_NewRef(Py_None) : native_text(call->text);
}

/* --- life cycle --- */

static PyObject *raise_open_error(struct native_batches *b)
{
    if (errno == EINVAL) {
        PyErr_Format(PyExc_ValueError, "%s", weft_batches_error(b->batches));
    } else {
        PyErr_SetFromErrno(PyExc_OSError);
    }
    Py_DECREF(b);
    return NULL;
}

static PyObject *open_batch_reader(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    struct weft_batches_options o = {.sources = 0};
    unsigned long long max_bytes;
    unsigned long long after;
    struct native_batches *b;
    const char *directory;
    const char *stage;
    const char *path;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "ysyIz(II)IKpK", &path, &stage, &directory, &o.sources,
                &o.names, &o.partition, &o.partitions, &o.interval_ms, &after, &o.asks_after,
                &max_bytes)) {
        return NULL;
    }
    b = (struct native_batches *)PyType_GenericAlloc(type, 0);
    if (b == NULL) {
        return NULL;
    }
    o.after = after;
    b->process = getpid();
    (void)pthread_mutex_init(&b->mutex, NULL);
    b->batches = weft_batches_open_with(path, stage, directory, &o);
    weft_batches_set_max_bytes(b->batches, max_bytes);
    weft_batches_set_timeout(b->batches, 0);
    b->fd = weft_batches_poll(b->batches).fd;
    if (b->fd >= 0) {
        b->fd = fcntl(b->fd, F_DUPFD_CLOEXEC, 0);
    }
    return b->fd >= 0 ? (PyObject *)b : raise_open_error(b);
}

static void free_batch_reader(PyObject *self)
{
    struct native_batches *b = (struct native_batches *)self;

    weft_batches_close(b->batches);
    descriptor_close(&b->fd);
    native_free_instance(self);
}

static PyObject *stop_batches(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct batches_call call;

    (void)nothing;
    begin_batches_call(&call, self, true);
    if (call.is_locked) {
        weft_batches_stop(call.batches);
    } else {
        weft_batches_close(call.batches);
        call.owner->batches = NULL;
    }
    return end_with_result(&call, WEFT_OK);
}

static PyObject *close_batches(PyObject *self, PyObject *nothing)
{
    PyObject *result = stop_batches(self, nothing);
    NATIVE_EXCLUSIVE(self);

    descriptor_close(&((struct native_batches *)self)->fd);
    return result;
}

static PyObject *poll_batches(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);

    (void)nothing;
    return native_poll((struct weft_poll){((struct native_batches *)self)->fd, POLLIN});
}

/* --- batches --- */

static PyObject *next_batch(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct batches_call call;
    uint64_t number = 0;
    int has_ended;
    int rc;

    (void)nothing;
    begin_batches_call(&call, self, true);
    rc = weft_batches_next(call.batches, &number);
    has_ended = weft_batches_has_ended(call.batches);
    if (has_ended) {
        number = weft_batches_received(call.batches);
    }
    end_batches_call(&call, rc == WEFT_OK ? "" : weft_batches_error(call.batches));
    return Py_BuildValue("iNKN", rc, PyBool_FromLong(has_ended), (unsigned long long)number,
            native_text(call.text));
}

static PyObject *find_batch_file(PyObject *self, PyObject *argument)
{
    NATIVE_EXCLUSIVE(self);
    struct batches_call call;
    unsigned int index;
    const char *path;

    if (!PyArg_Parse(argument, "I", &index)) {
        return NULL;
    }
    begin_batches_call(&call, self, false);
    path = weft_batches_file(call.batches, index);
    end_batches_call(&call, path == NULL ? "" : path);
    return PyUnicode_DecodeFSDefault(call.text);
}

static PyObject *finish_batch(PyObject *self, PyObject *is_processed)
{
    NATIVE_EXCLUSIVE(self);
    struct batches_call call;

    begin_batches_call(&call, self, is_processed == Py_True);
    return end_with_result(&call, weft_batches_finish(call.batches, is_processed == Py_True));
}

static PyObject *set_after(PyObject *self, PyObject *argument)
{
    NATIVE_EXCLUSIVE(self);
    struct batches_call call;
    unsigned long long after;

    if (!PyArg_Parse(argument, "K", &after)) {
        return NULL;
    }
    begin_batches_call(&call, self, true);
    return end_with_result(&call, weft_batches_set_after(call.batches, after));
}

static PyObject *next_batch_event(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct weft_event event = {.text = ""};
    struct batches_call call;
    int rc;

    (void)nothing;
    begin_batches_call(&call, self, false);
    rc = weft_batches_next_event(call.batches, &event);
    end_batches_call(&call, event.text);
    if (rc != WEFT_OK) {
        Py_RETURN_NONE;
    }
    return Py_BuildValue(
            "NN", PyBool_FromLong(event.type == WEFT_SOURCE_LOST), native_text(call.text));
}

static PyObject *report_failure(PyObject *self, PyObject *argument)
{
    NATIVE_EXCLUSIVE(self);
    struct batches_call call;
    const char *message;

    if (!PyArg_Parse(argument, "y", &message)) {
        return NULL;
    }
    begin_batches_call(&call, self, true);
    weft_batches_report_failure(call.batches, message);
    return end_with_result(&call, WEFT_OK);
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef batches_methods[] = {{"stop", stop_batches, METH_NOARGS, NULL},
        {"close", close_batches, METH_NOARGS, NULL}, {"poll", poll_batches, METH_NOARGS, NULL},
        {"next", next_batch, METH_NOARGS, NULL}, {"file", find_batch_file, METH_O, NULL},
        {"finish", finish_batch, METH_O, NULL}, {"set_after", set_after, METH_O, NULL},
        {"next_event", next_batch_event, METH_NOARGS, NULL},
        {"report_failure", report_failure, METH_O, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot batches_slots[] = {{Py_tp_new, open_batch_reader},
        {Py_tp_dealloc, free_batch_reader}, {Py_tp_methods, batches_methods}, {0, NULL}};
static PyType_Spec batches_spec = {"weft._native.Batches", sizeof(struct native_batches), 0,
        Py_TPFLAGS_DEFAULT, batches_slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_batches(PyObject *module)
{
    return native_add_type(module, &batches_spec) == 0 ? native_add_batch_file(module) : -1;
}
