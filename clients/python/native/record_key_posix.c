/* The functions of the module that read the keys of records. _native.pyi describes them. */
#include "clients/python/native/binding_posix.h"

#include <stdlib.h>

#include "base/text/record_key.h"

/* Converts a bytes object for PyArg_ParseTuple. */
static int to_bytes(PyObject *object, struct bytes *result)
{
    char *data;
    Py_ssize_t size;

    if (PyBytes_AsStringAndSize(object, &data, &size) != 0) {
        return 0;
    }
    *result = bytes_of(data, (size_t)size);
    return 1;
}

static PyObject *new_bytes(struct bytes text)
{
    return PyBytes_FromStringAndSize((const char *)text.data, (Py_ssize_t)text.size);
}

static PyObject *read_json_key(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct record_key_options options = {.kind = RECORD_KEY_JSON};
    struct record_key_finder k;
    struct bytes record, key;
    PyObject *result;
    bool is_found;

    if (!PyArg_ParseTuple(arguments, "sO&", &options.name, to_bytes, &record)) {
        return NULL;
    }
    record_key_init(&k, &options);
    is_found = record_key_find(&k, record, 0, &key) == RECORD_KEY_FOUND;
    result = is_found ? new_bytes(key) : Py_NewRef(Py_None);
    record_key_close(&k);
    return result;
}

/* Returns false with an exception if the header lacks the key's columns. The finder must be closed
 * in either case. */
static bool open_csv_finder(
        struct record_key_finder *k, const char *name, struct bytes header, char delimiter)
{
    const struct record_key_options options = {
            .kind = RECORD_KEY_CSV, .format.delimiter = (uint8_t)delimiter, .name = name};
    bool is_first;

    record_key_init(k, &options);
    if (record_key_take_header(k, header, &is_first, NULL) != 0) {
        PyErr_SetString(PyExc_ValueError, "the CSV header lacks a column of the key");
        return false;
    }
    return true;
}

static uint64_t count_fields(const struct record_key_finder *k, struct bytes record)
{
    struct csv_fields fields = csv_fields_of(record, k->options.format);
    struct bytes field;
    uint64_t count = 0;

    while (csv_next_field(&fields, &field)) {
        count++;
    }
    return count;
}

static PyObject *find_csv_key(struct record_key_finder *k, struct bytes record)
{
    /* Every record has a first field, and no other field can shift it. */
    uint64_t fields = k->last == 1 ? k->columns : count_fields(k, record);
    struct bytes key;
    enum record_key_status status = record_key_find(k, record, fields, &key);

    if (status == RECORD_KEY_FOUND || status == RECORD_KEY_UNEVEN) {
        return new_bytes(key);
    }
    return PyErr_Format(PyExc_ValueError, "the record has %llu fields, but its header has %llu",
            (unsigned long long)fields, (unsigned long long)k->columns);
}

static PyObject *read_csv_key(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct record_key_finder k;
    struct bytes header, record;
    PyObject *key = NULL;
    const char *name;
    char delimiter;

    if (!PyArg_ParseTuple(
                arguments, "sO&cO&", &name, to_bytes, &header, &delimiter, to_bytes, &record)) {
        return NULL;
    }
    if (open_csv_finder(&k, name, header, delimiter)) {
        key = find_csv_key(&k, record);
    }
    record_key_close(&k);
    return key;
}

static PyObject *find_key_columns(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct record_key_finder k;
    struct bytes header;
    PyObject *positions = NULL;
    const char *name;
    char delimiter;

    if (!PyArg_ParseTuple(arguments, "sO&c", &name, to_bytes, &header, &delimiter)) {
        return NULL;
    }
    if (open_csv_finder(&k, name, header, delimiter)) {
        positions = PyList_New(0);
    }
    for (size_t i = 0; positions != NULL && i < k.fields_count; i++) {
        native_append(&positions, PyLong_FromUnsignedLongLong(k.fields[i] - 1));
    }
    record_key_close(&k);
    return positions;
}

static PyObject *split_csv(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct csv_format format = {.escape = 0};
    struct csv_fields fields;
    struct bytes record, field;
    uint8_t *scratch;
    PyObject *list;

    if (!PyArg_ParseTuple(arguments, "O&c", to_bytes, &record, &format.delimiter)) {
        return NULL;
    }
    scratch = malloc(record.size + 1);
    list = scratch == NULL ? PyErr_NoMemory() : PyList_New(0);
    fields = csv_fields_of(record, format);
    while (list != NULL && csv_next_field(&fields, &field)) {
        native_append(&list, Py_BuildValue("NN", new_bytes(field),
                                     new_bytes(csv_value(field, format, scratch))));
    }
    free(scratch);
    return list;
}

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables): Python requires it. */
PyMethodDef native_key_functions[] = {
        {"read_json_key", read_json_key, METH_VARARGS, NULL},
        {"read_csv_key", read_csv_key, METH_VARARGS, NULL},
        {"find_key_columns", find_key_columns, METH_VARARGS, NULL},
        {"split_csv", split_csv, METH_VARARGS, NULL},
        {NULL, NULL, 0, NULL},
};
