/* The life cycle that the extension's objects share, and their behaviour in threads and forks. */
#include "clients/python/native/binding_posix.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/macros.h"

/* --- forks --- */

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables): a fork has no context. */
static unsigned forks;

static void count_fork(void)
{
    forks++;
}

int native_watch_forks(void)
{
    if (pthread_atfork(NULL, NULL, count_fork) != 0) {
        (void)PyErr_NoMemory();
        return -1;
    }
    return 0;
}

bool native_is_inherited(const struct native_object *o)
{
    return o->forks != forks;
}

#ifdef Py_GIL_DISABLED
/* Python may have handed an object's own lock to a waiting thread, which a forked child does not
 * have. The inherited objects therefore share a lock that no recent ancestor has used. */
PyObject *native_lock_of(struct native_object *o)
{
    static PyObject spare_locks[64];

    return native_is_inherited(o) ? &spare_locks[forks % COUNT_OF(spare_locks)] : &o->ob_base;
}
#endif

/* --- calls without the GIL --- */

PyThreadState *native_go_away(struct native_object *o)
{
    o->is_away = true;
    return PyEval_SaveThread();
}

/* The flag is cleared first, because at exit Python stops a daemon thread that asks for the GIL. */
void native_come_back(struct native_object *o, PyThreadState *state)
{
    o->is_away = false;
    PyEval_RestoreThread(state);
    native_await(o);
}

void native_await(struct native_object *o)
{
    while (o->is_away && !native_is_inherited(o)) {
        PyThreadState *state = PyEval_SaveThread();

        (void)poll(NULL, 0, 1);
        PyEval_RestoreThread(state);
    }
}

/* --- life cycle --- */

void *native_new(PyTypeObject *type, PyObject *arguments, void (*release)(void *self))
{
    struct native_object *o = (struct native_object *)PyType_GenericAlloc(type, 0);

    if (o != NULL) {
        o->arguments = Py_NewRef(arguments);
        o->release = release;
        o->forks = forks;
        o->fd = -1;
    }
    return o;
}

void native_free_instance(PyObject *self)
{
    PyTypeObject *type = Py_TYPE(self);

    ((freefunc)PyType_GetSlot(type, Py_tp_free))(self);
    Py_DECREF(type);
}

void native_dealloc(PyObject *self)
{
    struct native_object *o = (struct native_object *)self;

    if (PyType_IS_GC(Py_TYPE(self))) {
        PyObject_GC_UnTrack(self);
    }
    o->release(o);
    Py_DECREF(o->arguments);
    native_free_instance(self);
}

/* Closes this process's copy of a socket, but keeps its number in use. */
static void replace_socket(int fd)
{
    int unconnected = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (unconnected >= 0) {
        (void)dup3(unconnected, fd, O_CLOEXEC);
        (void)close(unconnected);
    }
}

/* A callback of another thread or process may never return, so its connection is ended at once. */
PyObject *native_close(PyObject *self, PyObject *Py_UNUSED(nothing))
{
    struct native_object *o = (struct native_object *)self;
    NATIVE_LOCK(native_lock_of(o));

    native_await(o);
    o->is_closed = true;
    if (!native_is_busy(o)) {
        o->release(o);
    } else if (native_is_inherited(o)) {
        replace_socket(o->fd);
    } else if (o->thread != PyThread_get_thread_ident()) {
        (void)shutdown(o->fd, SHUT_RDWR);
    }
    Py_RETURN_NONE;
}
