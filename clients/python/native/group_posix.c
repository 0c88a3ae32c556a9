/* The type Group, which _native.pyi describes. */
#include "clients/python/native/guard_posix.h"

#include <errno.h>
#include <unistd.h>

#include "base/macros.h"

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

struct native_group {
    PyObject ob_base;
    struct weft_group *group; /* NULL once it is closed. */
    struct native_guard guard;
    PyObject *on_record;
    PyObject *on_wait;
    PyObject *check_result;
    PyObject *describe;
    const PyTypeObject *checked_type; /* The latest type that `check_result` has accepted. */
    PyObject *received[WEFT_GROUP_SIZE_MAX]; /* The bytearrays of the current exchange. */
};

/* --- callbacks --- */

/* Tells the other members about the exception, which stays set. */
static void abort_with_exception(struct native_group *g)
{
    PyObject *type;
    PyObject *error;
    PyObject *trace;
    PyObject *reason;

    PyErr_Fetch(&type, &error, &trace);
    PyErr_NormalizeException(&type, &error, &trace);
    reason = PyObject_CallFunctionObjArgs(g->describe, error, NULL);
    weft_group_abort(g->group, reason == NULL ? NULL : PyBytes_AsString(reason));
    Py_XDECREF(reason);
    PyErr_Restore(type, error, trace);
}

/* Releases the result of a Python function, and returns the result for the C library. */
static int end_callback(struct native_group *g, PyObject *result)
{
    if (result == NULL) {
        abort_with_exception(g);
        return 1;
    }
    Py_DECREF(result);
    if (g->guard.must_free) {
        weft_group_abort(g->group, "the program has closed the group");
    }
    return 0;
}

static int on_record(void *context, uint32_t from, const struct weft_record *record)
{
    struct native_group *g = context;
    PyObject *rank = PyLong_FromLong((long)from); /* Small integers need no memory. */
    PyObject *copy = PyBytes_FromStringAndSize(record->data, (Py_ssize_t)record->size);
    PyObject *result =
            copy == NULL ? NULL : PyObject_CallFunctionObjArgs(g->on_record, rank, copy, NULL);

    Py_XDECREF(copy);
    Py_DECREF(rank);
    if (result != NULL && result != Py_None && Py_TYPE(result) != g->checked_type) {
        PyObject *checked = PyObject_CallFunctionObjArgs(g->check_result, result, NULL);

        g->checked_type = Py_TYPE(result);
        Py_DECREF(result);
        result = checked;
    }
    return end_callback(g, result);
}

static int on_event(void *context, const struct weft_event *event)
{
    struct native_group *g = context;

    return end_callback(g, PyObject_CallFunction(g->on_wait, "Ni", native_text(event->text),
                                   weft_group_sees_other_launch(g->group)));
}

static void *allocate(void *context, uint32_t from, size_t size)
{
    PyObject **buffer = &((struct native_group *)context)->received[from];

    Py_XDECREF(*buffer);
    *buffer = PyByteArray_FromStringAndSize(NULL, (Py_ssize_t)size);
    return *buffer == NULL ? NULL : PyByteArray_AsString(*buffer);
}

/* --- life cycle --- */

static PyObject *group_new(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    struct weft_group_options options = {.allocate = allocate};
    PyObject *functions[4];
    const char *path;
    const char *name;
    unsigned size;
    Py_ssize_t launch_bytes;
    struct native_group *g;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "ysIy#OOOO", &path, &name, &size, &options.arguments.data,
                &launch_bytes, &functions[0], &functions[1], &functions[2], &functions[3])) {
        return NULL;
    }
    if (size > WEFT_GROUP_SIZE_MAX) {
        return PyErr_Format(PyExc_ValueError, "a group cannot have %u members", size);
    }
    g = (struct native_group *)PyType_GenericAlloc(type, 0);
    if (g == NULL) {
        return NULL;
    }
    g->on_record = Py_NewRef(functions[0]);
    g->on_wait = Py_NewRef(functions[1]);
    g->check_result = Py_NewRef(functions[2]);
    g->describe = Py_NewRef(functions[3]);
    options.on_record = g->on_record == Py_None ? NULL : on_record;
    options.context = g;
    options.arguments.size = (size_t)launch_bytes;
    g->group = weft_group_open_with(path, name, size, &options);
    g->guard = (struct native_guard){.fd = weft_group_poll(g->group).fd, .process = getpid()};
    weft_group_set_timeout(g->group, 0);
    weft_group_on_event(g->group, on_event, g);
    return (PyObject *)g;
}

static void free_group(struct native_group *g)
{
    weft_group_close(g->group);
    g->group = NULL;
    for (size_t i = 0; i < COUNT_OF(g->received); i++) {
        Py_CLEAR(g->received[i]);
    }
}

/* Like a tuple, a group needs no Py_tp_clear, because these references never change. */
static int group_traverse(PyObject *self, visitproc visit, void *arg)
{
    const struct native_group *g = (struct native_group *)self;
    PyObject *objects[] = {
            (PyObject *)Py_TYPE(self), g->on_record, g->on_wait, g->check_result, g->describe};

    for (size_t i = 0; i < COUNT_OF(objects); i++) {
        Py_VISIT(objects[i]);
    }
    return 0;
}

static void group_free(PyObject *self)
{
    struct native_group *g = (struct native_group *)self;

    PyObject_GC_UnTrack(self);
    free_group(g);
    Py_DECREF(g->on_record);
    Py_DECREF(g->on_wait);
    Py_DECREF(g->check_result);
    Py_DECREF(g->describe);
    native_free_instance(self);
}

static PyObject *group_close(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_group *g = (struct native_group *)self;

    (void)nothing;
    if (native_guard_close(&g->guard)) {
        free_group(g);
    }
    Py_RETURN_NONE;
}

static PyObject *group_abort(PyObject *self, PyObject *reason)
{
    NATIVE_EXCLUSIVE(self);
    const char *text;

    if (!PyArg_Parse(reason, "y", &text)) {
        return NULL;
    }
    weft_group_abort(((struct native_group *)self)->group, text);
    Py_RETURN_NONE;
}

/* --- calls that may run callbacks --- */

/* Begins a call, and returns the group. During another call, it returns NULL, which every function
 * of the C library refuses. */
static struct weft_group *enter(PyObject *self)
{
    struct native_group *g = (struct native_group *)self;

    if (native_guard_is_busy(&g->guard) || g->group == NULL) {
        return NULL;
    }
    native_guard_enter(&g->guard);
    return g->group;
}

/* `entered` is the result of `enter`. */
static PyObject *leave(PyObject *self, const struct weft_group *entered, int rc)
{
    struct native_group *g = (struct native_group *)self;
    long result = rc == WEFT_ERROR ? -errno : rc;

    if (entered == NULL) {
        return PyLong_FromLong(-EBUSY);
    }
    if (native_guard_leave(&g->guard)) {
        free_group(g);
    }
    return rc != WEFT_OK && PyErr_Occurred() != NULL ? NULL : PyLong_FromLong(result);
}

/* Borrows the contents of an exact bytes or str. Returns false, and raises nothing, otherwise. */
static bool borrow(PyObject *object, struct weft_record *record)
{
    Py_ssize_t size = 0;

    if (PyBytes_CheckExact(object)) {
        *record = (struct weft_record){PyBytes_AsString(object), (size_t)Py_SIZE(object)};
        return true;
    }
    if (!PyUnicode_CheckExact(object) || PyUnicode_GetLength(object) > WEFT_GROUP_RECORD_MAX) {
        return false;
    }
    record->data = PyUnicode_AsUTF8AndSize(object, &size);
    record->size = (size_t)size;
    if (record->data == NULL) {
        PyErr_Clear();
    }
    return record->data != NULL;
}

/* Returns the rank in an exact int, or else a number that is no rank. */
static uint32_t rank_of(PyObject *object)
{
    int overflow;
    long rank = PyLong_CheckExact(object) ? PyLong_AsLongAndOverflow(object, &overflow) : -1;

    return rank < 0 || rank > (long)WEFT_ALL ? UINT32_MAX : (uint32_t)rank;
}

static PyObject *group_send(PyObject *self, PyObject *const *arguments, Py_ssize_t count)
{
    NATIVE_EXCLUSIVE(self);
    struct weft_record record;
    struct weft_record key;
    struct weft_group *group;

    if (count != 2 || !borrow(arguments[0], &record) || !borrow(arguments[1], &key)) {
        return PyLong_FromLong(-EINVAL);
    }
    group = enter(self);
    return leave(self, group, weft_group_send(group, record.data, record.size, key.data, key.size));
}

static PyObject *group_send_to(PyObject *self, PyObject *const *arguments, Py_ssize_t count)
{
    NATIVE_EXCLUSIVE(self);
    struct weft_record record;
    struct weft_group *group;

    if (count != 2 || !borrow(arguments[1], &record)) {
        return PyLong_FromLong(-EINVAL);
    }
    group = enter(self);
    return leave(self, group,
            weft_group_send_to(group, rank_of(arguments[0]), record.data, record.size));
}

static int send_tuple(struct weft_group *group, PyObject *bodies, PyObject *to)
{
    Py_ssize_t count = PyTuple_Size(bodies);
    struct weft_record *records = PyMem_Malloc((size_t)count * sizeof(*records));
    uint32_t *ranks = PyMem_Malloc((size_t)count * sizeof(*ranks));
    bool has_keys = PyTuple_CheckExact(to) && PyTuple_Size(to) == count;
    int rc = WEFT_ERROR;

    if (records == NULL || ranks == NULL) {
        (void)PyErr_NoMemory();
    } else {
        for (Py_ssize_t i = 0; i < count; i++) {
            struct weft_record key;

            ranks[i] = has_keys && borrow(PyTuple_GetItem(to, i), &key)
                               ? weft_group_owner(group, key.data, key.size)
                               : rank_of(to);
            if (!borrow(PyTuple_GetItem(bodies, i), &records[i])) {
                records[i] = (struct weft_record){NULL, SIZE_MAX};
            }
        }
        rc = weft_group_send_many(group, ranks, records, (size_t)count);
    }
    PyMem_Free(records);
    PyMem_Free(ranks);
    return rc;
}

static PyObject *group_send_many(PyObject *self, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(self);
    PyObject *bodies;
    PyObject *to;
    struct weft_group *group;

    if (!PyArg_ParseTuple(arguments, "O!O", &PyTuple_Type, &bodies, &to)) {
        return NULL;
    }
    group = enter(self);
    return leave(self, group, send_tuple(group, bodies, to));
}

static int exchange_list(struct weft_group *group, PyObject *list)
{
    Py_buffer views[WEFT_GROUP_SIZE_MAX];
    struct weft_record buffers[WEFT_GROUP_SIZE_MAX];
    uint32_t count = 0;
    int rc = WEFT_ERROR;

    for (; count < weft_group_size(group); count++) {
        PyObject *item = PyList_GetItem(list, count);

        if (item == NULL || PyObject_GetBuffer(item, &views[count], PyBUF_SIMPLE) != 0) {
            break;
        }
        buffers[count] = (struct weft_record){views[count].buf, (size_t)views[count].len};
    }
    if (count == weft_group_size(group)) {
        rc = weft_group_exchange(group, buffers, buffers);
    }
    while (count > 0) {
        PyBuffer_Release(&views[--count]);
    }
    return rc;
}

static PyObject *group_exchange(PyObject *self, PyObject *list)
{
    NATIVE_EXCLUSIVE(self);
    struct native_group *g = (struct native_group *)self;
    struct weft_group *group = enter(self);
    int rc = exchange_list(group, list);

    for (uint32_t i = 0; rc == WEFT_OK && i < weft_group_size(group); i++) {
        rc = PyList_SetItem(list, i, g->received[i]) == 0 ? WEFT_OK : WEFT_ERROR;
        g->received[i] = NULL;
    }
    return leave(self, group, rc);
}

static int reduce_into(struct weft_group *group, struct weft_reduction *r, const Py_buffer *values,
        PyObject *array)
{
    Py_buffer result;
    int rc = WEFT_ERROR;

    if (PyObject_GetBuffer(array, &result, PyBUF_CONTIG) != 0) {
        return WEFT_ERROR;
    }
    if (result.len == values->len) {
        r->values = values->buf;
        r->result = result.buf;
        r->shape = (const size_t *)result.shape;
        r->dimensions = (size_t)result.ndim;
        rc = weft_group_allreduce_with(group, r);
    } else {
        PyErr_SetString(PyExc_ValueError, "the array has changed its size");
    }
    PyBuffer_Release(&result);
    return rc;
}

static PyObject *group_allreduce(PyObject *self, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(self);
    struct weft_reduction reduction = {.values = NULL};
    Py_buffer values;
    PyObject *array;
    PyObject *result;
    struct weft_group *group;

    if (!PyArg_ParseTuple(arguments, "y*OIIp", &values, &array, &reduction.type,
                &reduction.operation, &reduction.refuses_overflow)) {
        return NULL;
    }
    group = enter(self);
    result = leave(self, group, reduce_into(group, &reduction, &values, array));
    PyBuffer_Release(&values);
    return result;
}

static PyObject *group_barrier(PyObject *self, PyObject *number)
{
    NATIVE_EXCLUSIVE(self);
    unsigned long long id;
    struct weft_group *group;

    if (!PyArg_Parse(number, "K", &id)) {
        return NULL;
    }
    group = enter(self);
    return leave(self, group, weft_group_barrier(group, id));
}

static PyObject *call(PyObject *self, int (*function)(struct weft_group *))
{
    NATIVE_EXCLUSIVE(self);
    struct weft_group *group = enter(self);

    return leave(self, group, function(group));
}

static PyObject *group_join(PyObject *self, PyObject *nothing)
{
    (void)nothing;
    return call(self, weft_group_join);
}

static PyObject *group_finish(PyObject *self, PyObject *nothing)
{
    (void)nothing;
    return call(self, weft_group_finish);
}

static PyObject *group_advance(PyObject *self, PyObject *nothing)
{
    (void)nothing;
    return call(self, weft_group_advance);
}

/* --- state --- */

static PyObject *group_members(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    const struct native_group *g = (struct native_group *)self;
    uint64_t nodes[WEFT_GROUP_SIZE_MAX];
    uint32_t size = weft_group_size(g->group);

    (void)nothing;
    for (uint32_t i = 0; i < size; i++) {
        nodes[i] = weft_group_node(g->group, i);
    }
    return Py_BuildValue("Iy#", weft_group_rank(g->group), (const char *)nodes,
            (Py_ssize_t)(size * sizeof(*nodes)));
}

static PyObject *group_error(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);

    (void)nothing;
    return native_text(weft_group_error(((struct native_group *)self)->group));
}

static PyObject *group_busy_thread(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);

    (void)nothing;
    return PyLong_FromUnsignedLong(((struct native_group *)self)->guard.thread);
}

static PyObject *group_poll(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);

    (void)nothing;
    return native_poll(weft_group_poll(((struct native_group *)self)->group));
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {{"send", NATIVE_FAST(group_send), NULL},
        {"send_to", NATIVE_FAST(group_send_to), NULL},
        {"send_many", group_send_many, METH_VARARGS, NULL},
        {"exchange", group_exchange, METH_O, NULL},
        {"allreduce", group_allreduce, METH_VARARGS, NULL},
        {"barrier", group_barrier, METH_O, NULL}, {"join", group_join, METH_NOARGS, NULL},
        {"finish", group_finish, METH_NOARGS, NULL}, {"advance", group_advance, METH_NOARGS, NULL},
        {"members", group_members, METH_NOARGS, NULL}, {"error", group_error, METH_NOARGS, NULL},
        {"busy_thread", group_busy_thread, METH_NOARGS, NULL},
        {"poll", group_poll, METH_NOARGS, NULL}, {"abort", group_abort, METH_O, NULL},
        {"close", group_close, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, group_new}, {Py_tp_dealloc, group_free},
        {Py_tp_traverse, group_traverse}, {Py_tp_methods, methods}, {0, NULL}};
static PyType_Spec spec = {"weft._native.Group", sizeof(struct native_group), 0,
        Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_GC, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_group(PyObject *module)
{
    return native_add_type(module, &spec);
}
