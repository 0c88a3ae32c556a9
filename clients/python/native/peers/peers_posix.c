/* The types Handle and Task. */
#include "clients/python/native/peers/methods_posix.h"

#include "base/macros.h"
#include "clients/python/native/binding_posix.h"

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef handle_methods[] = {
        {"list", native_list, METH_VARARGS, NULL},
        {"status", native_status, METH_NOARGS, NULL},
        {"leave", native_leave, METH_NOARGS, NULL},
        {"prepare_exit", native_prepare_exit, METH_VARARGS, NULL},
        {"close", native_close, METH_VARARGS, NULL},
        {"append", NATIVE_FAST(native_try_append), NULL},
        {"send", native_send, METH_VARARGS, NULL},
        {"fan_out", native_fan_out, METH_VARARGS, NULL},
        {"flush", native_flush, METH_O, NULL},
        {"forget_sends", native_forget_sends, METH_NOARGS, NULL},
        {"unflushed", native_unflushed, METH_NOARGS, NULL},
        {"resume", native_resume, METH_O, NULL},
        {"visit", native_visit, METH_VARARGS, NULL},
        {"serve", native_serve, METH_O, NULL},
        {"push", native_push, METH_NOARGS, NULL},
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

static PyMethodDef task_methods[] = {
        {"end_receiving", native_task_end_receiving, METH_NOARGS, NULL},
        {"cancel", native_task_cancel, METH_NOARGS, NULL},
        {"list", native_task_list, METH_VARARGS, NULL},
        {"append", NATIVE_FAST(native_task_append), NULL},
        {"send", native_task_send, METH_VARARGS, NULL},
        {"fan_out", native_task_fan_out, METH_VARARGS, NULL},
        {"flush", native_task_flush, METH_O, NULL},
        {NULL, NULL, 0, NULL},
};

static PyType_Slot task_slots[] = {
        {Py_tp_new, native_task_open},
        {Py_tp_dealloc, native_task_free},
        {Py_tp_methods, task_methods},
        {Py_mp_subscript, native_task_receive},
        {Py_tp_iter, native_task_drain},
        {0, NULL},
};

static PyType_Spec task_spec = {
        .name = "weft._native.Task",
        .basicsize = sizeof(struct native_task),
        .flags = Py_TPFLAGS_DEFAULT,
        .slots = task_slots,
};

static PyMethodDef functions[] = {
        {"owner", NATIVE_FAST(native_owner), NULL}, {NULL, NULL, 0, NULL}};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_peers(PyObject *module)
{
    static const struct {
        const char *name;
        long value;
    } constants[] = {{"ALIGN", WEFT_PEERS_ALIGN}, {"WATCH", WEFT_PEERS_WATCH},
            {"PACE", WEFT_PEERS_PACE}, {"ABSENT", PEER_ABSENT}, {"INVALID", PEER_INVALID},
            {"NODE_DOWN", PEER_NODE_DOWN}, {"LOSS", PEER_LOSS}, {"CLOSED", NATIVE_CLOSED},
            {"INHERITED", NATIVE_INHERITED}};

    for (size_t i = 0; i < COUNT_OF(constants); i++) {
        if (PyModule_AddIntConstant(module, constants[i].name, constants[i].value) != 0) {
            return -1;
        }
    }
    if (PyModule_AddFunctions(module, functions) != 0 ||
            native_add_type(module, &handle_spec) != 0) {
        return -1;
    }
    return native_add_type(module, &task_spec);
}
