/* Python's stable ABI, as Python 3.11 defines it. No other file may include Python.h.
 *
 * The extension's wheel is tagged cp311-abi3, so it must run on Python 3.11 whichever release has
 * compiled it. Py_LIMITED_API hides newer functions, but the headers of some releases still assume
 * that their own interpreter will run the code. This header removes those assumptions, so the rest
 * of the extension can use the API as documented. tests/install/stable-abi checks the result. */
#pragma once

#define Py_LIMITED_API 0x030B0000

/* Before Python 3.13, only the variants with _SizeT accept formats such as "y#". The headers of
 * 3.13 no longer select those variants, although the stable ABI keeps them. */
#define PY_SSIZE_T_CLEAN
#define PyArg_Parse _PyArg_Parse_SizeT
#define PyArg_ParseTuple _PyArg_ParseTuple_SizeT
#define PyArg_ParseTupleAndKeywords _PyArg_ParseTupleAndKeywords_SizeT
#define PyArg_VaParse _PyArg_VaParse_SizeT
#define PyArg_VaParseTupleAndKeywords _PyArg_VaParseTupleAndKeywords_SizeT
#define PyObject_CallFunction _PyObject_CallFunction_SizeT
#define PyObject_CallMethod _PyObject_CallMethod_SizeT
#define Py_BuildValue _Py_BuildValue_SizeT
#define Py_VaBuildValue _Py_VaBuildValue_SizeT

#include <Python.h>

/* These objects are immortal since Python 3.12, whose macros return them without a new reference.
 * Python 3.11 would lose a reference in each call, and abort when none is left. */
#undef Py_RETURN_NONE
#undef Py_RETURN_TRUE
#undef Py_RETURN_FALSE
#undef Py_RETURN_NOTIMPLEMENTED
#define Py_RETURN_NONE return Py_NewRef(Py_None)
#define Py_RETURN_TRUE return Py_NewRef(Py_True)
#define Py_RETURN_FALSE return Py_NewRef(Py_False)
#define Py_RETURN_NOTIMPLEMENTED return Py_NewRef(Py_NotImplemented)
