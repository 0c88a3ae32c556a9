/* The functions of the module that find the owners of keys. _native.pyi describes them. */
#include "clients/python/native/binding_posix.h"

#include "clients/python/native/key_column.h"

enum {
    CHUNK_NODES = 64,
};

/* --- one key --- */

/* Returns 0 if the list or tuple is empty, or contains anything but valid ids. The owner among some
 * nodes competes with the next ones, so any number of nodes needs no allocation. */
static uint64_t find_owner(PyObject *nodes, const char *key, size_t size)
{
    NATIVE_LOCK(nodes);
    bool is_list = PyList_CheckExact(nodes);
    uint64_t ids[CHUNK_NODES];
    size_t count = 0;

    for (Py_ssize_t i = 0; i < Py_SIZE(nodes); i++) {
        if (count == CHUNK_NODES) {
            ids[0] = weft_peers_owner(ids, count, key, size);
            count = 1;
        }
        ids[count] = native_node_id(is_list ? PyList_GetItem(nodes, i) : PyTuple_GetItem(nodes, i));
        if (ids[count++] == 0) {
            return 0;
        }
    }
    return count == 0 ? 0 : weft_peers_owner(ids, count, key, size);
}

static PyObject *owner_of_text(PyObject *nodes, PyObject *text)
{
    Py_ssize_t size;
    const char *key = PyUnicode_AsUTF8AndSize(text, &size);

    return key == NULL ? NULL : PyLong_FromUnsignedLongLong(find_owner(nodes, key, (size_t)size));
}

static PyObject *owner_of_integer(PyObject *nodes, PyObject *integer)
{
    PyObject *text = PyObject_Str(integer);
    PyObject *owner = text == NULL ? NULL : owner_of_text(nodes, text);

    Py_XDECREF(text);
    return owner;
}

/* Handles only the arguments that programs usually pass. */
static PyObject *owner_of(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count)
{
    PyObject *nodes, *key;

    if (count != 2) {
        return PyErr_Format(PyExc_TypeError, "owner() takes nodes and a key");
    }
    nodes = arguments[0];
    key = arguments[1];
    if (!PyList_CheckExact(nodes) && !PyTuple_CheckExact(nodes)) {
        return PyLong_FromLong(0);
    }
    if (PyBytes_CheckExact(key)) {
        return PyLong_FromUnsignedLongLong(
                find_owner(nodes, PyBytes_AsString(key), (size_t)Py_SIZE(key)));
    }
    if (PyUnicode_CheckExact(key)) {
        return owner_of_text(nodes, key);
    }
    return PyLong_CheckExact(key) ? owner_of_integer(nodes, key) : PyLong_FromLong(0);
}

/* --- a column of keys --- */

/* The exception is raised only at the end, because Arrow's callbacks may run Python code. */
struct search {
    Py_buffer nodes; /* An array of uint64_t. */
    struct key_type type;
    PyObject *owners; /* A bytearray of uint64_t, which grows with each chunk. */
    PyObject *failure; /* The type of the exception, or NULL. */
    struct error error;
};

/* Consumes the search's nodes and owners. */
static PyObject *finish(struct search *s)
{
    PyBuffer_Release(&s->nodes);
    if (s->failure == NULL) {
        return s->owners != NULL ? s->owners : PyByteArray_FromStringAndSize(NULL, 0);
    }
    Py_XDECREF(s->owners);
    return native_raise(PyObject_CallFunction(s->failure, "N", native_text(s->error.text)));
}

static void fail(struct search *s, PyObject *failure, const char *text)
{
    s->failure = failure;
    (void)error_set(&s->error, ERR_INVALID, "%s", text);
}

static void set_schema(struct search *s, const struct arrow_schema *schema)
{
    if (key_column_read_type(schema, &s->type, &s->error) != 0) {
        s->failure = PyExc_TypeError;
    }
}

/* Returns room for more owners, or NULL. */
static void *extend(struct search *s, int64_t rows)
{
    const Py_ssize_t owner_bytes = sizeof(uint64_t);
    Py_ssize_t size;

    if (s->owners == NULL) {
        s->owners = PyByteArray_FromStringAndSize(NULL, 0);
    }
    if (s->owners == NULL) {
        return NULL;
    }
    size = PyByteArray_Size(s->owners);
    if (rows < 0 || rows > (PY_SSIZE_T_MAX - size) / owner_bytes ||
            PyByteArray_Resize(s->owners, size + (Py_ssize_t)rows * owner_bytes) != 0) {
        return NULL;
    }
    return PyByteArray_AsString(s->owners) + size;
}

static void add_chunk(struct search *s, const struct arrow_array *chunk)
{
    uint64_t *owners = extend(s, chunk->length);
    PyThreadState *thread;
    int rc;

    if (owners == NULL) {
        PyErr_Clear();
        fail(s, PyExc_MemoryError, "there is no memory for the owners of the keys");
        return;
    }
    thread = PyEval_SaveThread();
    rc = key_column_find_owners(&s->type, chunk, s->nodes.buf,
            (size_t)s->nodes.len / sizeof(uint64_t), owners, &s->error);
    PyEval_RestoreThread(thread);
    if (rc != 0) {
        s->failure = PyExc_ValueError;
    }
}

static PyObject *owners_of_integers(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct search s = {.type.values.item_bytes = sizeof(uint64_t)};
    Py_buffer keys;
    int is_signed;

    if (!PyArg_ParseTuple(arguments, "y*y*p", &s.nodes, &keys, &is_signed)) {
        return NULL;
    }
    s.type.values.layout = is_signed ? KEY_LAYOUT_SIGNED : KEY_LAYOUT_UNSIGNED;
    add_chunk(&s, &(struct arrow_array){.length = keys.len / (Py_ssize_t)sizeof(uint64_t),
                          .n_buffers = 2,
                          .buffers = (const void *[]){NULL, keys.buf}});
    PyBuffer_Release(&keys);
    return finish(&s);
}

/* These three convert a capsule for PyArg_ParseTuple. The capsule keeps owning its contents. */
static int to_schema(PyObject *capsule, struct arrow_schema **schema)
{
    *schema = PyCapsule_GetPointer(capsule, "arrow_schema");
    return *schema != NULL;
}

static int to_array(PyObject *capsule, struct arrow_array **array)
{
    *array = PyCapsule_GetPointer(capsule, "arrow_array");
    return *array != NULL;
}

static int to_stream(PyObject *capsule, struct arrow_stream **stream)
{
    *stream = PyCapsule_GetPointer(capsule, "arrow_array_stream");
    return *stream != NULL;
}

static PyObject *owners_of_array(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct search s = {.failure = NULL};
    struct arrow_schema *schema;
    struct arrow_array *array;

    if (!PyArg_ParseTuple(arguments, "y*O&O&", &s.nodes, to_schema, &schema, to_array, &array)) {
        return NULL;
    }
    if (schema->release == NULL || array->release == NULL) {
        fail(&s, PyExc_ValueError, "the column of keys has already been consumed");
        return finish(&s);
    }
    set_schema(&s, schema);
    if (s.failure == NULL) {
        add_chunk(&s, array);
    }
    return finish(&s);
}

static void fail_to_read(struct search *s, struct arrow_stream *stream)
{
    const char *reason = stream->get_last_error(stream);

    fail(s, PyExc_ValueError, "the column of keys cannot be read");
    if (reason != NULL) {
        error_append(&s->error, ": %s", reason);
    }
}

static void read_stream(struct search *s, struct arrow_stream *stream)
{
    struct arrow_schema schema;
    struct arrow_array chunk;

    if (stream->get_schema(stream, &schema) != 0) {
        fail_to_read(s, stream);
        return;
    }
    set_schema(s, &schema);
    schema.release(&schema);
    while (s->failure == NULL) {
        if (stream->get_next(stream, &chunk) != 0) {
            fail_to_read(s, stream);
            return;
        }
        if (chunk.release == NULL) {
            return;
        }
        add_chunk(s, &chunk);
        chunk.release(&chunk);
    }
}

static PyObject *owners_of_stream(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct search s = {.failure = NULL};
    struct arrow_stream *stream;

    if (!PyArg_ParseTuple(arguments, "y*O&", &s.nodes, to_stream, &stream)) {
        return NULL;
    }
    if (stream->release == NULL) {
        fail(&s, PyExc_ValueError, "the column of keys has already been consumed");
    } else {
        read_stream(&s, stream);
    }
    return finish(&s);
}

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables): Python requires it. */
PyMethodDef native_owner_functions[] = {
        {"owner", NATIVE_FAST(owner_of), NULL},
        {"owners_of_integers", owners_of_integers, METH_VARARGS, NULL},
        {"owners_of_array", owners_of_array, METH_VARARGS, NULL},
        {"owners_of_stream", owners_of_stream, METH_VARARGS, NULL},
        {NULL, NULL, 0, NULL},
};
