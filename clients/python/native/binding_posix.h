/* What the parts of the extension weft._native have in common. _native.pyi describes the module.
 *
 * Each part wraps one kind of object of weft.h. The objects have a timeout of 0. After WEFT_AGAIN,
 * Python waits for the object's descriptor, so Ctrl-C, gevent and asyncio need no code here. Only
 * blocking peers sleep in C, which saves their threads a context switch for each record. */
#pragma once

/* Python's header must come before all others. */
#include "clients/python/native/stable_abi_posix.h"

#include "clients/c/weft.h"

/* Fills in the function and the flags of a PyMethodDef. */
#define NATIVE_FAST(function) (PyCFunction)(void (*)(void))(function), METH_FASTCALL

/* As the first statement of a method, this gives a free-threaded Python the protection of the GIL
 * for one object, until the method returns. Like the GIL, it is suspended while the method blocks
 * or runs Python code. */
#ifdef Py_GIL_DISABLED
#define NATIVE_EXCLUSIVE(object)                                                                   \
    __attribute__((cleanup(PyCriticalSection_End))) PyCriticalSection exclusive;                   \
    PyCriticalSection_Begin(&exclusive, (PyObject *)(object))
#else
#define NATIVE_EXCLUSIVE(object) (void)(object)
#endif

/* Each of these adds the types, functions and constants of one part. They return 0, or -1 with an
 * exception. */
int native_add_node(PyObject *module);
int native_add_peers(PyObject *module);
int native_add_group(PyObject *module);
int native_add_source(PyObject *module);
int native_add_sink(PyObject *module);
int native_add_batches(PyObject *module);
int native_add_storage(PyObject *module);

/* Adds a type under the last part of its name. */
int native_add_type(PyObject *module, PyType_Spec *spec);

/* Frees an instance of such a type. This is the last step of its Py_tp_dealloc. */
void native_free_instance(PyObject *self);

/* Converts a message of the C library to a str. A message may have been cut inside a character. */
PyObject *native_text(const char *text);

/* Returns the descriptor and the events as a tuple. */
PyObject *native_poll(struct weft_poll what);
