#include "clients/python/native/batch_file_posix.h"

#include <stdbool.h>

#include "shuffle/wire/record.h"

#pragma GCC diagnostic ignored "-Wpedantic" /* Python's slots store functions as `void *`. */

struct native_batch_file {
    PyObject ob_base;
    struct weft_batch_file *file;
    PyObject *error_type;
    bool is_reading; /* A call is using the file's buffer. */
};

static PyObject *list_records(const void *data, size_t size)
{
    struct shuffle_records rest =
            shuffle_records_of(bytes_of(data, size), SHUFFLE_FORMAT_WHOLE, SHUFFLE_RECORD_MAX);
    PyObject *list = PyList_New(0);
    struct shuffle_record record;

    while (list != NULL && shuffle_records_next_outline(&rest, &record)) {
        PyObject *item = PyBytes_FromStringAndSize(
                (const char *)record.body.data, (Py_ssize_t)record.body.size);

        if (item == NULL || PyList_Append(list, item) != 0) {
            Py_CLEAR(list);
        }
        Py_XDECREF(item);
    }
    if (rest.failed) {
        Py_CLEAR(list);
        PyErr_SetString(PyExc_ValueError, "the data ends inside a record");
    }
    return list;
}

static PyObject *split_records(PyObject *module, PyObject *encoded)
{
    PyObject *list;
    Py_buffer data;

    (void)module;
    if (!PyArg_Parse(encoded, "y*", &data)) {
        return NULL;
    }
    list = list_records(data.buf, (size_t)data.len);
    PyBuffer_Release(&data);
    return list;
}

static PyObject *headers_equal(PyObject *module, PyObject *arguments)
{
    struct weft_record a;
    struct weft_record b;
    Py_ssize_t a_size;
    Py_ssize_t b_size;

    (void)module;
    if (!PyArg_ParseTuple(arguments, "y#y#", &a.data, &a_size, &b.data, &b_size)) {
        return NULL;
    }
    a.size = (size_t)a_size;
    b.size = (size_t)b_size;
    return PyBool_FromLong(weft_headers_equal(a, b));
}

/* --- BatchFile --- */

static PyObject *open_batch_file(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    struct native_batch_file *f;
    PyThreadState *state;
    PyObject *error_type;
    const char *path;

    (void)keywords;
    if (!PyArg_ParseTuple(arguments, "yO", &path, &error_type)) {
        return NULL;
    }
    f = (struct native_batch_file *)PyType_GenericAlloc(type, 0);
    if (f != NULL) {
        f->error_type = Py_NewRef(error_type);
        state = PyEval_SaveThread();
        f->file = weft_batch_file_open(path);
        PyEval_RestoreThread(state);
    }
    return (PyObject *)f;
}

static void free_batch_file(PyObject *self)
{
    struct native_batch_file *f = (struct native_batch_file *)self;

    weft_batch_file_close(f->file);
    Py_XDECREF(f->error_type);
    native_free_instance(self);
}

static PyObject *raise_file_error(const struct native_batch_file *f)
{
    PyObject *text = native_text(weft_batch_file_error(f->file));

    if (text != NULL) {
        PyErr_SetObject(f->error_type, text);
        Py_DECREF(text);
    }
    return NULL;
}

static PyObject *read_file_header(PyObject *self, PyObject *nothing)
{
    const struct native_batch_file *f = (struct native_batch_file *)self;
    struct weft_record header;

    (void)nothing;
    if (weft_batch_file_header(f->file, &header) != WEFT_OK) {
        return raise_file_error(f);
    }
    return PyBytes_FromStringAndSize(header.data, (Py_ssize_t)header.size);
}

static PyObject *read_block(PyObject *self)
{
    NATIVE_EXCLUSIVE(self);
    struct native_batch_file *f = (struct native_batch_file *)self;
    PyObject *list = NULL;
    PyThreadState *state;
    const void *records;
    size_t size;
    int rc;

    if (f->is_reading) {
        PyErr_SetString(PyExc_ValueError, "another thread is using this iterator of the batch");
        return NULL;
    }
    f->is_reading = true;
    state = PyEval_SaveThread();
    rc = weft_batch_file_take(f->file, &records, &size);
    PyEval_RestoreThread(state);
    if (rc != WEFT_END) {
        list = rc == WEFT_OK ? list_records(records, size) : raise_file_error(f);
    }
    f->is_reading = false;
    return list;
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMethodDef file_methods[] = {
        {"header", read_file_header, METH_NOARGS, NULL}, {NULL, NULL, 0, NULL}};
static PyType_Slot file_slots[] = {{Py_tp_new, open_batch_file}, {Py_tp_dealloc, free_batch_file},
        {Py_tp_iter, PyObject_SelfIter}, {Py_tp_iternext, read_block},
        {Py_tp_methods, file_methods}, {0, NULL}};
static PyType_Spec file_spec = {"weft._native.BatchFile", sizeof(struct native_batch_file), 0,
        Py_TPFLAGS_DEFAULT, file_slots};
static PyMethodDef batch_functions[] = {{"split_records", split_records, METH_O, NULL},
        {"headers_equal", headers_equal, METH_VARARGS, NULL}, {NULL, NULL, 0, NULL}};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

int native_add_batch_file(PyObject *module)
{
    return native_add_type(module, &file_spec) == 0 ? PyModule_AddFunctions(module, batch_functions)
                                                    : -1;
}
