/* The type Node, which makes one request at a time. */
#include "clients/python/native/binding_posix.h"

#include <errno.h>

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

struct native_node {
    PyObject ob_base;
    struct weft_node *node; /* NULL once it is closed. */
    PyObject *error_of;
};

static PyObject *open_node(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    struct native_node *n;
    PyObject *error_of;
    const char *path;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "yO", &path, &error_of)) {
        return NULL;
    }
    n = (struct native_node *)PyType_GenericAlloc(type, 0);
    if (n == NULL) {
        return NULL;
    }
    n->error_of = Py_NewRef(error_of);
    n->node = weft_node_open(*path == '\0' ? NULL : path);
    if (n->node == NULL) {
        Py_DECREF(n);
        return PyErr_NoMemory();
    }
    weft_node_set_timeout(n->node, 0);
    return (PyObject *)n;
}

static void free_node(PyObject *self)
{
    struct native_node *n = (struct native_node *)self;

    weft_node_close(n->node);
    Py_XDECREF(n->error_of);
    native_free_instance(self);
}

static PyObject *raise_error(const struct native_node *n)
{
    int kind = n->node == NULL ? EINVAL : errno;
    const char *text = n->node == NULL ? "this request is closed" : weft_node_error(n->node);
    PyObject *error = PyObject_CallFunction(n->error_of, "iN", kind, native_text(text));

    if (error != NULL) {
        PyErr_SetObject((PyObject *)Py_TYPE(error), error);
        Py_DECREF(error);
    }
    return NULL;
}

static PyObject *find_path(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_node *n = (struct native_node *)self;
    const char *path = weft_node_path(n->node);

    (void)nothing;
    return path == NULL ? raise_error(n) : PyUnicode_DecodeFSDefault(path);
}

static PyObject *begin(PyObject *self, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(self);
    struct native_node *n = (struct native_node *)self;
    const char *request;
    int is_endless;
    int rc;

    if (!PyArg_ParseTuple(arguments, "sp", &request, &is_endless)) {
        return NULL;
    }
    rc = is_endless ? weft_node_begin(n->node, request, 1) : weft_node_ask(n->node, request);
    if (rc == WEFT_OK) {
        Py_RETURN_TRUE;
    }
    if (n->node != NULL && errno == EAGAIN) {
        Py_RETURN_FALSE;
    }
    return raise_error(n);
}

static PyObject *answer(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_node *n = (struct native_node *)self;
    const char *json = NULL;
    int rc = weft_node_answer(n->node, &json);

    (void)nothing;
    if (rc == WEFT_AGAIN) {
        Py_RETURN_NONE;
    }
    return rc == WEFT_OK ? native_text(json) : raise_error(n);
}

static PyObject *poll_node(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);

    (void)nothing;
    return native_poll(weft_node_poll(((struct native_node *)self)->node));
}

static PyObject *close_node(PyObject *self, PyObject *nothing)
{
    NATIVE_EXCLUSIVE(self);
    struct native_node *n = (struct native_node *)self;

    (void)nothing;
    weft_node_close(n->node);
    n->node = NULL;
    Py_RETURN_NONE;
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {
        {"path", find_path, METH_NOARGS, NULL},
        {"begin", begin, METH_VARARGS, NULL},
        {"answer", answer, METH_NOARGS, NULL},
        {"poll", poll_node, METH_NOARGS, NULL},
        {"close", close_node, METH_NOARGS, NULL},
        {NULL, NULL, 0, NULL},
};

static PyType_Slot slots[] = {
        {Py_tp_new, open_node},
        {Py_tp_dealloc, free_node},
        {Py_tp_methods, methods},
        {0, NULL},
};

static PyType_Spec spec = {
        .name = "weft._native.Node",
        .basicsize = sizeof(struct native_node),
        .flags = Py_TPFLAGS_DEFAULT,
        .slots = slots,
};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_node(PyObject *module)
{
    return native_add_type(module, &spec);
}
