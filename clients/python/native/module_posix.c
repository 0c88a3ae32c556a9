/* The definition of the module. It has no state, so each interpreter can import it. */
#include "clients/python/native/methods_posix.h"

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

#define FAST(function) (PyCFunction)(void (*)(void))(function), METH_FASTCALL

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef handle_methods[] = {
        {"list", native_list, METH_VARARGS, NULL},
        {"status", native_status, METH_NOARGS, NULL},
        {"leave", native_leave, METH_NOARGS, NULL},
        {"prepare_exit", native_prepare_exit, METH_VARARGS, NULL},
        {"close", native_close, METH_VARARGS, NULL},
        {"append", FAST(native_try_append), NULL},
        {"send", native_send, METH_VARARGS, NULL},
        {"fan_out", native_fan_out, METH_VARARGS, NULL},
        {"flush", native_flush, METH_VARARGS, NULL},
        {"unflushed", native_unflushed, METH_NOARGS, NULL},
        {"resume", native_resume, METH_O, NULL},
        {"visit", native_visit, METH_VARARGS, NULL},
        {NULL, NULL, 0, NULL},
};

static PyType_Slot handle_slots[] = {
        {Py_tp_new, native_open},
        {Py_tp_dealloc, native_free},
        {Py_tp_methods, handle_methods},
        {Py_mp_subscript, native_receive},
        {Py_tp_iter, native_drain},
        {0, NULL},
};

static PyType_Spec handle_spec = {
        .name = "weft._native.Handle",
        .basicsize = sizeof(struct native_handle),
        .flags = Py_TPFLAGS_DEFAULT,
        .slots = handle_slots,
};

static int add_handle_type(PyObject *module)
{
    PyObject *type = PyType_FromSpec(&handle_spec);
    int rc = PyModule_AddObjectRef(module, "Handle", type);

    Py_XDECREF(type);
    return rc;
}

static PyMethodDef functions[] = {{"owner", FAST(native_owner), NULL}, {NULL, NULL, 0, NULL}};
static PyModuleDef_Slot steps[] = {{Py_mod_exec, add_handle_type}, {0, NULL}};
static PyModuleDef definition = {
        PyModuleDef_HEAD_INIT, .m_name = "weft._native", .m_methods = functions, .m_slots = steps};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

PyMODINIT_FUNC PyInit__native(void);

PyMODINIT_FUNC PyInit__native(void)
{
    return PyModuleDef_Init(&definition);
}
