/* The methods of weft._native.Handle and Task, and the module's function. _native.pyi describes
 * them. */
#pragma once

#include "clients/python/native/peers/handle_posix.h"

/* life_cycle_posix.c */
PyObject *native_open(PyTypeObject *type, PyObject *arguments, PyObject *keywords);
void native_free(PyObject *self);
PyObject *native_list(PyObject *self, PyObject *arguments);
PyObject *native_status(PyObject *self, PyObject *nothing);
PyObject *native_leave(PyObject *self, PyObject *nothing);
PyObject *native_prepare_exit(PyObject *self, PyObject *arguments);
PyObject *native_close(PyObject *self, PyObject *arguments);

/* send_posix.c */
PyObject *native_try_append(PyObject *self, PyObject *const *arguments, Py_ssize_t count);
PyObject *native_send(PyObject *self, PyObject *arguments);
PyObject *native_fan_out(PyObject *self, PyObject *arguments);
PyObject *native_flush(PyObject *self, PyObject *seconds);
PyObject *native_forget_sends(PyObject *self, PyObject *nothing);
PyObject *native_unflushed(PyObject *self, PyObject *nothing);

/* receive_posix.c */
PyObject *native_receive(PyObject *self, PyObject *seconds);
PyObject *native_drain(PyObject *self);
/* The part of a drain that follows peer_handle_begin_receive(). It releases the lock. */
PyObject *native_finish_drain(struct native_handle *h);
PyObject *native_resume(PyObject *self, PyObject *node);
PyObject *native_visit(PyObject *self, PyObject *arguments);

/* task_posix.c */
struct native_task {
    PyObject ob_base;
    struct native_handle *handle;
    PyObject *woken;
    struct peer_task core;
};

PyObject *native_serve(PyObject *self, PyObject *woken);
PyObject *native_push(PyObject *self, PyObject *nothing);
PyObject *native_task_open(PyTypeObject *type, PyObject *arguments, PyObject *keywords);
void native_task_free(PyObject *self);
PyObject *native_task_cancel(PyObject *self, PyObject *nothing);
PyObject *native_task_list(PyObject *self, PyObject *arguments);
PyObject *native_task_append(PyObject *self, PyObject *const *arguments, Py_ssize_t count);
PyObject *native_task_send(PyObject *self, PyObject *arguments);
PyObject *native_task_fan_out(PyObject *self, PyObject *arguments);
PyObject *native_task_flush(PyObject *self, PyObject *seconds);
PyObject *native_task_receive(PyObject *self, PyObject *seconds);
PyObject *native_task_end_receiving(PyObject *self, PyObject *nothing);
PyObject *native_task_drain(PyObject *self);

/* owner_posix.c */
PyObject *native_owner(PyObject *module, PyObject *const *arguments, Py_ssize_t count);
