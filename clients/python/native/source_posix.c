/* The type Source, which _native.pyi describes.
 *
 * Each method changes the source in one step. It runs Python code, such as a key function, only
 * before it calls the C library, and events are stored until Python takes them. Threads and signal
 * handlers can therefore call any method at any time. */
#include "clients/python/native/binding_posix.h"

#include <time.h>

#include "base/byte_queue.h"
#include "base/error.h"

enum {
    SLICE_RECORDS = 256, /* The most records that one call adds. They must fit on a small stack. */
    ROOM_BYTES = 256 << 10, /* How much a source accepts before Python must advance it. */
    HEAD_BYTES = 12, /* Each record counts as this much longer, so that empty ones count too. */
    UNDIVIDED_ROOM_MS = 50,
};

struct native_source {
    struct native_object base;
    struct weft_source *source; /* NULL until it is opened, and once it is closed. */
    struct byte_queue events; /* Each is a struct stored_event. */
    Py_ssize_t room_bytes;
    /* The room expires with the next tick of the system's clock, so that a slow sender also handles
     * the node's frames, and lets other tasks run. */
    struct timespec tick;
    /* The source may be about to repeat committed records, which the C library can tell only from
     * several of them. Its first room therefore lasts for UNDIVIDED_ROOM_MS. */
    bool may_repeat;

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

static void release_source(void *self)
{
    struct native_source *n = self;

    weft_source_close(n->source);
    n->source = NULL;
    if ((n->flags & (WEFT_SOURCE_ENDED | WEFT_SOURCE_FAILED)) == 0) {
        n->flags |= WEFT_SOURCE_FAILED;
        (void)error_set_text(&n->error, 0, "the source is closed");
    }
}

static PyObject *new_source(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    return native_new(type, arguments, release_source);
}

static PyObject *copy_source(struct native_source *n, PyObject *Py_UNUSED(memo))
{
    if (n->source != NULL || n->base.is_closed) {
        return PyErr_Format(PyExc_TypeError, "cannot copy a source that was opened");
    }
    return new_source(Py_TYPE((PyObject *)n), n->base.arguments, NULL);
}

static void free_source(struct native_source *n)
{
    release_source(n);
    byte_queue_close(&n->events);
    native_dealloc((PyObject *)n);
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
    if (weft_source_queue(n->source, records, keys, count) == WEFT_OK) {
        n->sent += count;
        n->room_bytes -= bytes;
        Py_RETURN_TRUE;
    }
    Py_XDECREF(note_state(n, WEFT_ERROR));
    if ((n->flags & (WEFT_SOURCE_ENDING | WEFT_SOURCE_FAILED)) != 0) {
        Py_RETURN_FALSE;
    }
    return PyErr_Format(PyExc_ValueError, "%s", n->error.text);
}

static bool has_room(const struct native_source *n)
{
    struct timespec now;
    int64_t age_ns;

    (void)clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    age_ns = (int64_t)(now.tv_sec - n->tick.tv_sec) * 1000000000 + now.tv_nsec - n->tick.tv_nsec;
    return n->room_bytes > 0 &&
           (age_ns == 0 || (n->may_repeat && age_ns / 1000000 < UNDIVIDED_ROOM_MS));
}

static PyObject *check_room(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    return PyBool_FromLong(has_room(n));
}

static PyObject *renew_room(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    n->room_bytes = weft_source_is_ready(n->source) ? ROOM_BYTES : 0;
    n->may_repeat &= n->sent == 0;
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

static PyObject *advance(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    return note_state(n, weft_source_advance(n->source));
}

static PyObject *finish(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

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

static PyObject *poll_source(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    return native_poll(weft_source_poll(n->source));
}

static PyObject *resumption(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);
    struct weft_record position;
    uint64_t committed;
    uint64_t skip;

    (void)weft_source_committed(n->source, &committed);
    (void)weft_source_position(n->source, &position, &skip);
    weft_source_set_resuming(n->source, false); /* The program has not seen these values yet. */
    n->may_repeat = committed > 0;
    return Py_BuildValue("KNK", (unsigned long long)committed,
            PyBytes_FromStringAndSize(position.data, (Py_ssize_t)position.size),
            (unsigned long long)skip);
}

static PyObject *note_resuming(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    weft_source_set_resuming(n->source, true);
    n->may_repeat = false;
    return Py_NewRef(Py_None);
}

static PyObject *has_event(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    return PyBool_FromLong(byte_queue_size(&n->events) > 0);
}

static PyObject *take_event(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);
    struct stored_event e;

    if (byte_queue_size(&n->events) == 0) {
        Py_RETURN_NONE;
    }
    memcpy(&e, n->events.data + n->events.start, sizeof(e));
    n->events.start += sizeof(e);
    e.event.text = e.reason.text;
    return native_event(&e.event);
}

static PyObject *error_text(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    return native_text(n->error.text);
}

static PyObject *waits_for(struct native_source *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    return native_text(n->source == NULL ? "the node has not answered yet"
                                         : weft_source_progress(n->source).waits_for);
}

/* --- the type --- */

#define MEMBER(name, type)                                                                         \
    {                                                                                              \
#name, type, offsetof(struct native_source, name), READONLY, NULL                          \
    }

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {{"open", (PyCFunction)open_source, METH_VARARGS, NULL},
        {"stop", (PyCFunction)stop_source, METH_O, NULL},
        {"close", native_close, METH_NOARGS, NULL},
        {"has_room", (PyCFunction)check_room, METH_NOARGS, NULL},
        {"renew_room", (PyCFunction)renew_room, METH_NOARGS, NULL},
        {"send", NATIVE_FAST(send_one), NULL},
        {"send_slice", (PyCFunction)send_slice, METH_VARARGS, NULL},
        {"set_position", (PyCFunction)set_position, METH_O, NULL},
        {"advance", (PyCFunction)advance, METH_NOARGS, NULL},
        {"finish", (PyCFunction)finish, METH_NOARGS, NULL},
        {"abandon", (PyCFunction)abandon, METH_O, NULL},
        {"poll", (PyCFunction)poll_source, METH_NOARGS, NULL},
        {"resumption", (PyCFunction)resumption, METH_NOARGS, NULL},
        {"note_resuming", (PyCFunction)note_resuming, METH_NOARGS, NULL},
        {"has_event", (PyCFunction)has_event, METH_NOARGS, NULL},
        {"take_event", (PyCFunction)take_event, METH_NOARGS, NULL},
        {"error", (PyCFunction)error_text, METH_NOARGS, NULL},
        {"waits_for", (PyCFunction)waits_for, METH_NOARGS, NULL},
        {"__deepcopy__", (PyCFunction)copy_source, METH_O, NULL}, {NULL, NULL, 0, NULL}};
static PyMemberDef members[] = {MEMBER(flags, T_UINT), MEMBER(sent, T_ULONGLONG),
        MEMBER(acknowledged, T_ULONGLONG), MEMBER(has_ended, T_BOOL), {NULL, 0, 0, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, new_source}, {Py_tp_dealloc, free_source},
        {Py_tp_methods, methods}, {Py_tp_members, members}, {0, NULL}};
PyType_Spec native_source_spec = {
        "weft._native.Source", sizeof(struct native_source), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
