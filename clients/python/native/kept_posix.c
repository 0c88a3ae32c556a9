#include "clients/python/native/kept_posix.h"

struct kept {
    PyObject ob_base;
    struct weft_kept *memory;
    struct weft_record record;
};

PyObject *kept_new(PyObject *type, struct weft_peers *peers, struct weft_record record)
{
    struct kept *k = (struct kept *)PyType_GenericAlloc((PyTypeObject *)type, 0);

    if (k == NULL) {
        return NULL;
    }
    k->record = record;
    k->memory = weft_peers_keep(peers, &k->record);
    if (k->memory == NULL) {
        Py_DECREF((PyObject *)k);
        return PyErr_NoMemory();
    }
    return (PyObject *)k;
}

static void free_kept(PyObject *self)
{
    weft_kept_free(((struct kept *)self)->memory);
    native_free_instance(self);
}

bool kept_is_instance(PyObject *object)
{
    PyTypeObject *type = Py_TYPE(object);

    return PyType_HasFeature(type, Py_TPFLAGS_HEAPTYPE) &&
           PyType_GetSlot(type, Py_tp_dealloc) == free_kept;
}

static int get_buffer(PyObject *self, Py_buffer *view, int flags)
{
    const struct weft_record *record = &((struct kept *)self)->record;

    /* NOLINTNEXTLINE(performance-no-int-to-ptr): Python's pointer is not const. */
    void *data = (void *)(uintptr_t)record->data;

    return PyBuffer_FillInfo(view, self, data, (Py_ssize_t)record->size, true, flags);
}

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const tables. */
static PyType_Slot slots[] = {{Py_tp_dealloc, free_kept}, {Py_bf_getbuffer, get_buffer}, {0, NULL}};
PyType_Spec kept_spec = {"weft._native.Kept", sizeof(struct kept), 0, Py_TPFLAGS_DEFAULT, slots};
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */
