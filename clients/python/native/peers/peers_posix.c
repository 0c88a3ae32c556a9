/* The type Peers: its life cycle, and the calls that never wait. */
#include "clients/python/native/peers/peers_posix.h"

#include <pthread.h>
#include <unistd.h>

#include "base/macros.h"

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

    p->handle->has_woken = true;
    (void)PyList_Append(p->handle->woken, p->id);
}

/* --- life cycle --- */

static void end_task(struct peers *p)
{
    NATIVE_EXCLUSIVE(p->handle);

    peers_set_options(p, WEFT_TASK_QUIET);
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
    for (size_t i = 0; i < COUNT_OF(p->kinds); i++) {
        Py_XDECREF(p->kinds[i]);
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

    if (p == NULL ||
            !PyArg_ParseTuple(arguments, "ysIO!O!OO", &path, &stage, &options, &PyType_Type,
                    &p->message_type, &PyType_Type, &p->barrier_type, &p->explain, &p->wake)) {
        Py_XDECREF((PyObject *)p);
        return NULL;
    }
    p->handle = p;
    p->timeout_ms = -1;
    p->woken = PyList_New(0);
    for (size_t kind = WEFT_MESSAGE_RECORD; kind < COUNT_OF(names); kind++) {
        p->kinds[kind] = PyUnicode_InternFromString(names[kind]);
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
    weft_peers_set_task_owner(p->c, (uintptr_t)peers_node_id(id));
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
        weft_peers_shut_down(p->c, ending);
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
    struct peers_items items = {.items = NULL};

    weft_peers_list_unflushed(p->c, peers_add_failure, &items);
    return peers_to_list(p->handle, peers_failure, items);
}

static PyObject *serve(struct peers *p, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(p->handle);
    int fd = weft_peers_serve(p->c).fd;

    if (PyErr_Occurred() != NULL || !peers_wake_tasks(p->handle)) {
        return NULL;
    }
    return PyLong_FromLong(fd);
}

static PyObject *resume(struct peers *p, PyObject *node)
{
    NATIVE_EXCLUSIVE(p->handle);

    weft_peers_resume(p->c, peers_node_id(node));
    Py_RETURN_NONE;
}

static PyObject *prepare_exit(struct peers *p, PyObject *ending)
{
    NATIVE_EXCLUSIVE(p->handle);

    weft_peers_prepare_exit(p->c, (unsigned)peers_node_id(ending));
    Py_RETURN_NONE;
}

static PyObject *call_quietly(struct peers *p, void (*call)(struct weft_peers *))
{
    NATIVE_EXCLUSIVE(p->handle);

    peers_set_options(p, WEFT_TASK_QUIET);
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
        {"push", (PyCFunction)push, METH_NOARGS, NULL},
        {"cancel", (PyCFunction)cancel, METH_NOARGS, NULL},
        {"forget_losses", (PyCFunction)forget_losses, METH_NOARGS, NULL},
        {"list", (PyCFunction)peers_list, METH_VARARGS, NULL},
        {"try_send", NATIVE_FAST(peers_try_send), NULL},
        {"send", (PyCFunction)peers_send, METH_VARARGS, NULL},
        {"fan_out", (PyCFunction)peers_fan_out, METH_VARARGS, NULL},
        {"flush", (PyCFunction)peers_flush, METH_O, NULL},
        {NULL, NULL, 0, NULL},
};
static PyType_Slot slots[] = {{Py_tp_new, open_handle}, {Py_tp_dealloc, native_dealloc},
        {Py_tp_methods, methods}, {Py_mp_subscript, peers_receive}, {Py_tp_iter, peers_drain},
        {0, NULL}};
PyType_Spec native_peers_spec = {
        "weft._native.Peers", sizeof(struct peers), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
