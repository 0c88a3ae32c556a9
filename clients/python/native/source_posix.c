/* The type Source, which _native.pyi describes.
 *
 * Each method changes the source in one step. It runs Python code, such as a key function, only
 * before it calls the C library, and events are stored until Python takes them. Threads and signal
 * handlers can therefore call any method at any time. */
#include "clients/python/native/binding_posix.h"

#include <errno.h>
#include <structmember.h>
#include <time.h>
#include <unistd.h>

#include "base/byte_queue.h"
#include "base/error.h"

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

enum {
    SLICE_RECORDS = 256, /* The most records that one call adds. They must fit on a small stack. */
    ROOM_BYTES = 256 << 10, /* How much a source accepts before Python must advance it. */
    HEAD_BYTES = 12, /* Each record counts as this much longer, so that empty ones count too. */
};

struct native_source {
    PyObject ob_base;
    struct weft_source *source; /* NULL until it is opened, and once it is closed. */
    pid_t process; /* The process that last opened or closed it, or 0. */
    struct byte_queue events; /* Each is a struct stored_event. */
    Py_ssize_t room_bytes;
    /* The room expires with the next tick of the system's clock, so that a slow sender also handles
     * the node's frames, and lets other tasks run. */
    struct timespec tick;

    /* These copies outlive the C object. */
    unsigned flags;
    unsigned long long sent;
    unsigned long long acknowledged;
    char has_ended;
    struct error error;
};

struct stored_event {
    struct weft_event event;
    struct error reason;
};

/* --- life cycle --- */

/* Copies the state after a call of the C library, and returns that call's result. */
static PyObject *note_state(struct native_source *n, int rc)
{
    if (n->source != NULL) {
        n->flags = weft_source_progress(n->source).flags;
        n->acknowledged = weft_source_acknowledged(n->source);
        n->has_ended = (char)weft_source_has_ended(n->source);
    }
    if (n->source != NULL && (rc != WEFT_OK || (n->flags & WEFT_SOURCE_FAILED) != 0)) {
        (void)error_set_text(&n->error, 0, weft_source_error(n->source));
    }
    return PyLong_FromLong(rc);
}

static int store_event(void *context, const struct weft_event *event)
{
    struct native_source *n = context;
    struct stored_event *stored;

    if (event->type < WEFT_MARK || event->type > WEFT_UNKNOWN) {
        return 0;
    }
    stored = (void *)byte_queue_reserve(&n->events, sizeof(*stored));
    if (stored == NULL) {
        return -1;
    }
    stored->event = *event;
    n->events.end += sizeof(*stored);
    return error_set(&stored->reason, 0, "%s", event->text);
}

static PyObject *open_source(struct native_source *n, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(n);
    const char *path;
    const char *stage;
    const char *name;
    unsigned sinks;
    int format;
    unsigned long long node;
    int has_events;
    int is_producer;
    int rc;

    if (!PyArg_ParseTuple(arguments, "ysIisKpp", &path, &stage, &sinks, &format, &name, &node,
                &has_events, &is_producer)) {
        return NULL;
    }
    weft_source_close(n->source);
    n->process = getpid();
    n->source = weft_source_open_with(path, stage, sinks, (enum weft_format)format, name,
            is_producer ? WEFT_SOURCE_CONFIRMS : WEFT_SOURCE_BACKGROUND);
    if (n->source == NULL) {
        return PyErr_NoMemory();
    }
    weft_source_set_timeout(n->source, 0);
    weft_source_on_event(n->source, has_events ? store_event : NULL, n);
    if (node != 0) {
        (void)weft_source_set_node(n->source, node);
    }
    rc = weft_source_advance(n->source);
    return note_state(n, rc == WEFT_ERROR ? errno : 0);
}

static PyObject *stop_source(struct native_source *n, PyObject *argument)
{
    NATIVE_EXCLUSIVE(n);
    const char *error;
    Py_ssize_t size;

    if (!PyArg_Parse(argument, "z#", &error, &size)) {
        return NULL;
    }
    weft_source_stop(n->source, error);
    return note_state(n, WEFT_END);
}

static PyObject *close_source(struct native_source *n, PyObject *unused)
{
#ifdef Py_GIL_DISABLED
    /* The lock may belong to a thread that a forked child does not have. */
    if (n->process != 0 && n->process != getpid()) {
        n->process = getpid();
        n->ob_base.ob_mutex = (PyMutex){0};
    }
#endif
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    weft_source_close(n->source);
    n->source = NULL;
    if ((n->flags & (WEFT_SOURCE_ENDED | WEFT_SOURCE_FAILED)) == 0) {
        n->flags |= WEFT_SOURCE_FAILED;
        (void)error_set_text(&n->error, 0, "the source is closed");
    }
    Py_RETURN_NONE;
}

static PyObject *copy_source(struct native_source *n, PyObject *memo)
{
    (void)memo;
    return n->process == 0 ? PyType_GenericAlloc(Py_TYPE((PyObject *)n), 0)
                           : PyErr_Format(PyExc_TypeError, "cannot copy a source that was opened");
}

static void free_source(struct native_source *n)
{
    weft_source_close(n->source);
    byte_queue_close(&n->events);
    native_free_instance((PyObject *)n);
}

/* --- sending --- */

/* Returns a record or key as an exact bytes object, which cannot change. */
static PyObject *to_bytes(PyObject *value, const char *what)
{
    PyObject *name;

    if (PyBytes_CheckExact(value)) {
        return Py_NewRef(value);
    }
    if (PyUnicode_Check(value)) {
        return PyUnicode_AsUTF8String(value);
    }
    if (PyBytes_Check(value) || PyByteArray_Check(value) || PyMemoryView_Check(value)) {
        return PyBytes_FromObject(value);
    }
    name = PyObject_GetAttrString((PyObject *)Py_TYPE(value), "__name__");
    if (name != NULL) {
        (void)PyErr_Format(PyExc_TypeError, "%s must be bytes or str, not %S", what, name);
        Py_DECREF(name);
    }
    return NULL;
}

static struct weft_record record_of(PyObject *bytes)
{
    return (struct weft_record){PyBytes_AsString(bytes), (size_t)Py_SIZE(bytes)};
}

/* Converts a record, and computes its key unless `key_of` is None. The caller must release both
 * `holders`, even after a failure. */
static bool convert(PyObject *value, PyObject *key_of, PyObject *holders[static 2],
        struct weft_record *record, struct weft_record *key)
{
    PyObject *result;

    holders[1] = NULL;
    holders[0] = value == NULL ? NULL : to_bytes(value, "a record");
    if (holders[0] == NULL) {
        return false;
    }
    *record = record_of(holders[0]);
    if (key_of == Py_None) {
        return true;
    }
    result = PyObject_CallFunctionObjArgs(key_of, holders[0], NULL);
    holders[1] = result == NULL ? NULL : to_bytes(result, "a key");
    Py_XDECREF(result);
    if (holders[1] != NULL) {
        *key = record_of(holders[1]);
    }
    return holders[1] != NULL;
}

/* Returns True, False if the source no longer accepts records, or NULL with an exception. */
static PyObject *queue(struct native_source *n, const struct weft_record *records,
        const struct weft_record *keys, size_t count, Py_ssize_t bytes)
{
    PyObject *text;

    if (weft_source_queue(n->source, records, keys, count) == WEFT_OK) {
        n->sent += count;
        n->room_bytes -= bytes;
        Py_RETURN_TRUE;
    }
    Py_XDECREF(note_state(n, WEFT_ERROR));
    if ((n->flags & (WEFT_SOURCE_ENDING | WEFT_SOURCE_FAILED)) != 0) {
        Py_RETURN_FALSE;
    }
    text = native_text(n->error.text);
    if (text != NULL) {
        PyErr_SetObject(PyExc_ValueError, text);
        Py_DECREF(text);
    }
    return NULL;
}

static bool has_room(const struct native_source *n)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    return n->room_bytes > 0 && now.tv_nsec == n->tick.tv_nsec && now.tv_sec == n->tick.tv_sec;
}

static PyObject *check_room(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    return PyBool_FromLong(has_room(n));
}

static PyObject *renew_room(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    n->room_bytes = weft_source_is_ready(n->source) ? ROOM_BYTES : 0;
    (void)clock_gettime(CLOCK_MONOTONIC_COARSE, &n->tick);
    return PyBool_FromLong(n->room_bytes > 0);
}

static PyObject *send_one(struct native_source *n, PyObject *const *arguments, Py_ssize_t count)
{
    NATIVE_EXCLUSIVE(n);
    PyObject *holders[2];
    struct weft_record record;
    struct weft_record key;
    PyObject *result = NULL;

    if (count != 2) {
        return PyErr_Format(PyExc_TypeError, "send() takes a record and a key function");
    }
    if (!has_room(n)) {
        Py_RETURN_FALSE;
    }
    if (convert(arguments[0], arguments[1], holders, &record, &key)) {
        result = queue(n, &record, holders[1] == NULL ? NULL : &key, 1,
                HEAD_BYTES + (Py_ssize_t)record.size);
    }
    Py_XDECREF(holders[0]);
    Py_XDECREF(holders[1]);
    return result;
}

static PyObject *send_slice(struct native_source *n, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(n);
    PyObject *holders[SLICE_RECORDS][2];
    struct weft_record records[SLICE_RECORDS];
    struct weft_record keys[SLICE_RECORDS];
    PyObject *values;
    PyObject *key_of;
    PyObject *accepted;
    PyObject *end;
    PyObject *result = NULL;
    Py_ssize_t first;
    Py_ssize_t count = 0;
    Py_ssize_t bytes = 0;
    bool is_valid = true;

    if (!PyArg_ParseTuple(arguments, "OOnO!", &values, &key_of, &first, &PyList_Type, &accepted)) {
        return NULL;
    }
    for (Py_ssize_t limit = MIN(PySequence_Size(values) - first, SLICE_RECORDS);
            is_valid && count < limit && bytes < ROOM_BYTES; count++) {
        PyObject *value = PySequence_GetItem(values, first + count);

        is_valid = convert(value, key_of, holders[count], &records[count], &keys[count]);
        bytes += is_valid ? HEAD_BYTES + (Py_ssize_t)records[count].size : 0;
        Py_XDECREF(value);
    }
    end = is_valid && PyErr_Occurred() == NULL ? PyLong_FromSsize_t(first + count) : NULL;
    if (end != NULL) {
        result = queue(n, records, key_of == Py_None ? NULL : keys, (size_t)count, bytes);
    }
    if (result == Py_True && PyList_SetItem(accepted, 0, Py_NewRef(end)) != 0) {
        Py_CLEAR(result);
    }
    Py_XDECREF(end);
    for (Py_ssize_t i = 0; i < count; i++) {
        Py_XDECREF(holders[i][0]);
        Py_XDECREF(holders[i][1]);
    }
    return result;
}

static PyObject *set_position(struct native_source *n, PyObject *position)
{
    NATIVE_EXCLUSIVE(n);
    char *data;
    Py_ssize_t size;

    if (PyBytes_AsStringAndSize(position, &data, &size) != 0) {
        return NULL;
    }
    return PyBool_FromLong(weft_source_set_position(n->source, data, (size_t)size) == WEFT_OK);
}

/* --- the connection --- */

static PyObject *advance(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    return note_state(n, weft_source_advance(n->source));
}

static PyObject *finish(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    return note_state(n, weft_source_finish(n->source));
}

static PyObject *abandon(struct native_source *n, PyObject *count)
{
    NATIVE_EXCLUSIVE(n);
    unsigned long long records;

    if (!PyArg_Parse(count, "K", &records)) {
        return NULL;
    }
    return note_state(n, n->source == NULL ? WEFT_OK : weft_source_abandon(n->source, records));
}

static PyObject *poll_source(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    return native_poll(weft_source_poll(n->source));
}

static PyObject *resumption(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);
    struct weft_record position;
    uint64_t committed;
    uint64_t skip;

    (void)unused;
    (void)weft_source_committed(n->source, &committed);
    (void)weft_source_position(n->source, &position, &skip);
    return Py_BuildValue("KNK", (unsigned long long)committed,
            PyBytes_FromStringAndSize(position.data, (Py_ssize_t)position.size),
            (unsigned long long)skip);
}

static PyObject *has_event(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    return PyBool_FromLong(byte_queue_size(&n->events) > 0);
}

static PyObject *take_event(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);
    static const char *const states[] = {
            [WEFT_COMMITTED] = "committed", [WEFT_ABORTED] = "aborted", [WEFT_UNKNOWN] = "unknown"};
    struct stored_event e;

    (void)unused;
    if (byte_queue_size(&n->events) == 0) {
        Py_RETURN_NONE;
    }
    memcpy(&e, n->events.data + n->events.start, sizeof(e));
    n->events.start += sizeof(e);
    return Py_BuildValue("KKKzN", (unsigned long long)e.event.checkpoint,
            (unsigned long long)e.event.epoch, (unsigned long long)e.event.records,
            states[e.event.type], native_text(e.reason.text));
}

static PyObject *error_text(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    return native_text(n->error.text);
}

static PyObject *waits_for(struct native_source *n, PyObject *unused)
{
    NATIVE_EXCLUSIVE(n);

    (void)unused;
    return native_text(n->source == NULL ? "the node has not answered yet"
                                         : weft_source_progress(n->source).waits_for);
}

static PyObject *await_sources(PyObject *module, PyObject *unused)
{
    (void)module;
    (void)unused;
    return PyLong_FromLong(weft_sources_await());
}

/* --- the type --- */

#define METHOD(name, function, flags)                                                              \
    {                                                                                              \
        name, (PyCFunction)(function), flags, NULL                                                 \
    }
#define MEMBER(name, type)                                                                         \
    {                                                                                              \
#name, type, offsetof(struct native_source, name), READONLY, NULL                          \
    }

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {METHOD("open", open_source, METH_VARARGS),
        METHOD("stop", stop_source, METH_O), METHOD("close", close_source, METH_NOARGS),
        METHOD("has_room", check_room, METH_NOARGS), METHOD("renew_room", renew_room, METH_NOARGS),
        {"send", NATIVE_FAST(send_one), NULL}, METHOD("send_slice", send_slice, METH_VARARGS),
        METHOD("set_position", set_position, METH_O), METHOD("advance", advance, METH_NOARGS),
        METHOD("finish", finish, METH_NOARGS), METHOD("abandon", abandon, METH_O),
        METHOD("poll", poll_source, METH_NOARGS), METHOD("resumption", resumption, METH_NOARGS),
        METHOD("has_event", has_event, METH_NOARGS), METHOD("take_event", take_event, METH_NOARGS),
        METHOD("error", error_text, METH_NOARGS), METHOD("waits_for", waits_for, METH_NOARGS),
        METHOD("__deepcopy__", copy_source, METH_O),
        METHOD("await_all", await_sources, METH_NOARGS | METH_STATIC), {NULL, NULL, 0, NULL}};
static PyMemberDef members[] = {MEMBER(flags, T_UINT), MEMBER(sent, T_ULONGLONG),
        MEMBER(acknowledged, T_ULONGLONG), MEMBER(has_ended, T_BOOL), {NULL, 0, 0, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, PyType_GenericNew}, {Py_tp_dealloc, free_source},
        {Py_tp_methods, methods}, {Py_tp_members, members}, {0, NULL}};
static PyType_Spec spec = {
        "weft._native.Source", sizeof(struct native_source), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_source(PyObject *module)
{
    return native_add_type(module, &spec);
}
