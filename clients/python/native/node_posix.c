/* The type Node, which makes one request at a time. */
#include "clients/python/native/binding_posix.h"

struct native_node {
    struct native_object base;
    struct weft_node *node; /* NULL once it is closed. */
    PyObject *error_of;
};

static void release_node(void *self)
{
    struct native_node *n = self;

    weft_node_close(n->node);
    n->node = NULL;
}

static PyObject *open_node(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    struct native_node *n = native_new(type, arguments, release_node);
    const char *path;

    if (n == NULL || !PyArg_ParseTuple(arguments, "yO", &path, &n->error_of)) {
        Py_XDECREF((PyObject *)n);
        return NULL;
    }
    n->node = weft_node_open(*path == '\0' ? NULL : path);
    weft_node_set_timeout(n->node, 0);
    return (PyObject *)n;
}

static PyObject *raise_error(const struct native_node *n)
{
    if (n->base.is_closed) {
        return native_fail(n->error_of, EINVAL, "this request is closed");
    }
    return native_fail(n->error_of, n->node == NULL ? ENOMEM : errno, weft_node_error(n->node));
}

static PyObject *find_path(struct native_node *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);
    const char *path = weft_node_path(n->node);

    return path == NULL ? raise_error(n) : PyUnicode_DecodeFSDefault(path);
}

static PyObject *begin(struct native_node *n, PyObject *arguments)
{
    NATIVE_EXCLUSIVE(n);
    const char *request;
    int is_endless;
    int rc;

    if (!PyArg_ParseTuple(arguments, "sp", &request, &is_endless)) {
        return NULL;
    }
    rc = is_endless ? weft_node_begin(n->node, request, 1) : weft_node_ask(n->node, request);
    if (rc != WEFT_OK && (n->node == NULL || errno != EAGAIN)) {
        return raise_error(n);
    }
    return PyBool_FromLong(rc == WEFT_OK);
}

static PyObject *answer(struct native_node *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);
    const char *json = NULL;
    int rc = weft_node_answer(n->node, &json);

    if (rc == WEFT_AGAIN) {
        Py_RETURN_NONE;
    }
    return rc == WEFT_OK ? native_text(json) : raise_error(n);
}

static PyObject *poll_node(struct native_node *n, PyObject *Py_UNUSED(nothing))
{
    NATIVE_EXCLUSIVE(n);

    return native_poll(weft_node_poll(n->node));
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef methods[] = {{"path", (PyCFunction)find_path, METH_NOARGS, NULL},
        {"begin", (PyCFunction)begin, METH_VARARGS, NULL},
        {"answer", (PyCFunction)answer, METH_NOARGS, NULL},
        {"poll", (PyCFunction)poll_node, METH_NOARGS, NULL},
        {"close", native_close, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, open_node}, {Py_tp_dealloc, native_dealloc},
        {Py_tp_methods, methods}, {0, NULL}};
PyType_Spec native_node_spec = {
        "weft._native.Node", sizeof(struct native_node), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
