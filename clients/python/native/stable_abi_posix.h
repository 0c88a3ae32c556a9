/* Python's stable ABI, restricted to the functions that Python 3.9 exports. No other file may
 * include Python.h.
 *
 * One binary runs on every release from 3.9, whichever later release has compiled it.
 * Py_LIMITED_API hides newer functions, but the headers of some releases still assume that their
 * own interpreter will run the code. This header removes those assumptions, so the rest of the
 * extension can use the API as documented. tests/install/stable-abi checks the result.
 *
 * The limited API declares buffers only since 3.11, and free-threaded builds have another ABI. With
 * the headers of such a Python, the extension is compiled for that Python alone. */
#pragma once

#include <patchlevel.h>
#include <pyconfig.h>

#define PY_SSIZE_T_CLEAN

#if PY_VERSION_HEX >= 0x030B0000 && !defined(Py_GIL_DISABLED)
#define Py_LIMITED_API 0x030B0000

/* Before Python 3.13, only the variants with _SizeT accept formats such as "y#". The headers of
 * 3.13 no longer select those variants, although the stable ABI keeps them. */
#define PyArg_Parse _PyArg_Parse_SizeT
#define PyArg_ParseTuple _PyArg_ParseTuple_SizeT
#define PyArg_ParseTupleAndKeywords _PyArg_ParseTupleAndKeywords_SizeT
#define PyArg_VaParse _PyArg_VaParse_SizeT
#define PyArg_VaParseTupleAndKeywords _PyArg_VaParseTupleAndKeywords_SizeT
#define PyObject_CallFunction _PyObject_CallFunction_SizeT
#define PyObject_CallMethod _PyObject_CallMethod_SizeT
#define Py_BuildValue _Py_BuildValue_SizeT
#define Py_VaBuildValue _Py_VaBuildValue_SizeT
#endif

#include <Python.h>

/* Python 3.9 could not load an extension that calls any of these. */
#pragma GCC poison PyAIter_Check PyErr_GetHandledException PyErr_SetHandledException
#pragma GCC poison PyErr_SetInterruptEx PyIter_Send PyObject_GetAIter
#pragma GCC poison PyType_GetName PyType_GetQualName PyModule_AddObjectRef
#pragma GCC poison PyGC_Disable PyGC_Enable PyGC_IsEnabled

#if PY_VERSION_HEX < 0x030A0000
#define Py_NewRef(object) native_new_reference((PyObject *)(object))

static inline PyObject *native_new_reference(PyObject *object)
{
    Py_INCREF(object);
    return object;
}
#endif

/* This symbol exists since Python 3.11. */
extern const unsigned long Py_Version __attribute__((weak));

/* These objects are immortal since Python 3.12, whose macros return them without a new reference.
 * Earlier releases would lose a reference in each call, and abort when none is left. */
#undef Py_RETURN_NONE
#undef Py_RETURN_TRUE
#undef Py_RETURN_FALSE
#undef Py_RETURN_NOTIMPLEMENTED
#define Py_RETURN_NONE return Py_NewRef(Py_None)
#define Py_RETURN_TRUE return Py_NewRef(Py_True)
#define Py_RETURN_FALSE return Py_NewRef(Py_False)
#define Py_RETURN_NOTIMPLEMENTED return Py_NewRef(Py_NotImplemented)
