/* The type BatchFile, which reads one file of a batch. */
#include "clients/python/native/binding_posix.h"

struct native_batch_file {
    struct native_object base; /* It is busy while a call is using the file's buffer. */
    struct weft_batch_file *file;
    PyObject *header;
    PyObject *error_of;
};

static void release_file(void *self)
{
    struct native_batch_file *f = self;

    weft_batch_file_close(f->file);
    f->file = NULL;
    Py_CLEAR(f->header);
}

static PyObject *open_file(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    struct native_batch_file *f = native_new(type, arguments, release_file);
    struct weft_record header;
    PyThreadState *state;
    const char *path;

    if (f == NULL || !PyArg_ParseTuple(arguments, "yO", &path, &f->error_of)) {
        Py_XDECREF((PyObject *)f);
        return NULL;
    }
    state = PyEval_SaveThread();
    f->file = weft_batch_file_open(path);
    PyEval_RestoreThread(state);
    f->header = weft_batch_file_header(f->file, &header) == WEFT_OK
                        ? PyBytes_FromStringAndSize(header.data, (Py_ssize_t)header.size)
                        : native_fail(f->error_of, EIO, weft_batch_file_error(f->file));
    if (f->header == NULL) {
        Py_CLEAR(f);
    }
    return (PyObject *)f;
}

static PyObject *read_block(struct native_batch_file *f)
{
    NATIVE_EXCLUSIVE(f);
    PyObject *list = NULL;
    PyThreadState *state;
    const void *records;
    size_t size;
    int rc;

    if (native_is_busy(&f->base)) {
        return PyErr_Format(PyExc_ValueError, "another thread is using this iterator of the batch");
    }
    native_enter(&f->base);
    state = PyEval_SaveThread();
    rc = weft_batch_file_take(f->file, &records, &size);
    PyEval_RestoreThread(state);
    if (rc == WEFT_OK) {
        list = native_list_records(records, size);
    } else if (rc == WEFT_ERROR) {
        (void)native_fail(f->error_of, EIO, weft_batch_file_error(f->file));
    }
    native_leave(&f->base);
    return list;
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyMemberDef members[] = {
        {"header", T_OBJECT, offsetof(struct native_batch_file, header), READONLY, NULL},
        {NULL, 0, 0, 0, NULL}};
static PyType_Slot slots[] = {{Py_tp_new, open_file}, {Py_tp_dealloc, native_dealloc},
        {Py_tp_iter, PyObject_SelfIter}, {Py_tp_iternext, read_block}, {Py_tp_members, members},
        {0, NULL}};
PyType_Spec native_batch_file_spec = {
        "weft._native.BatchFile", sizeof(struct native_batch_file), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
