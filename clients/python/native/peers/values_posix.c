#include "clients/python/native/peers/values_posix.h"

#include "base/macros.h"

/* --- messages --- */

bool native_name_kinds(struct native_handle *h)
{
    static const char *const names[] = {[WEFT_MESSAGE_RECORD] = "record",
            [WEFT_MESSAGE_BARRIER] = "barrier",
            [WEFT_MESSAGE_LOST] = "lost",
            [WEFT_MESSAGE_RESET] = "reset",
            [WEFT_MESSAGE_JOINED] = "joined",
            [WEFT_MESSAGE_LEFT] = "left"};

    for (size_t kind = WEFT_MESSAGE_RECORD; kind < COUNT_OF(names); kind++) {
        h->kinds[kind] = PyUnicode_InternFromString(names[kind]);
        if (h->kinds[kind] == NULL) {
            return false;
        }
    }
    return true;
}

/* Moves the fields into a new named tuple. Any of them may be NULL, and then so is the result. */
static PyObject *new_named_tuple(PyObject *type, PyObject **fields, Py_ssize_t count)
{
    const union {
        void *slot;
        newfunc function;
    } construct = {PyType_GetSlot(&PyTuple_Type, Py_tp_new)};
    PyObject *plain = PyTuple_New(count);
    PyObject *arguments;
    PyObject *named = NULL;

    for (Py_ssize_t i = 0; i < count; i++) {
        if (plain == NULL || fields[i] == NULL) {
            Py_XDECREF(fields[i]);
            Py_CLEAR(plain);
        } else {
            (void)PyTuple_SetItem(plain, i, fields[i]);
        }
    }
    /* Filling the result of tp_alloc would be faster, but leaves a wrong hash since Python 3.14. */
    arguments = plain == NULL ? NULL : PyTuple_Pack(1, plain);
    if (arguments != NULL && construct.function != NULL) {
        named = construct.function((PyTypeObject *)type, arguments, NULL);
    }
    if (named != NULL) {
        PyObject_GC_UnTrack(named); /* It cannot be part of a cycle. */
    }
    Py_XDECREF(arguments);
    Py_XDECREF(plain);
    return named;
}

static PyObject *new_barrier(const struct native_handle *h, const struct weft_barrier *barrier)
{
    PyObject *fields[] = {PyLong_FromUnsignedLongLong(barrier->checkpoint),
            PyLong_FromUnsignedLongLong(barrier->epoch),
            PyLong_FromUnsignedLongLong(barrier->flags)};

    return new_named_tuple(h->barrier_type, fields, COUNT_OF(fields));
}

PyObject *native_message(const struct native_handle *h, const struct weft_message *m)
{
    PyObject *fields[] = {Py_NewRef(h->kinds[m->kind]), PyLong_FromUnsignedLongLong(m->from),
            PyBytes_FromStringAndSize(m->record.data, (Py_ssize_t)m->record.size),
            m->kind == WEFT_MESSAGE_BARRIER ? new_barrier(h, &m->barrier) : Py_NewRef(Py_None)};

    peer_handle_release_messages(&h->peers->core);
    return native_require_memory(h, new_named_tuple(h->message_type, fields, COUNT_OF(fields)));
}

/* --- results --- */

PyObject *native_peers(const struct peer_list *peers)
{
    PyObject *ids = PyList_New(0);

    for (size_t i = 0; i < peers->count; i++) {
        native_append(&ids, PyLong_FromUnsignedLongLong(peers->nodes[i]));
    }
    return Py_BuildValue("KN", (unsigned long long)peers->self, ids);
}

void native_add_result(PyObject **results, uint64_t node, int rc, const struct error *reason)
{
    native_append(results, Py_BuildValue("Kiy", (unsigned long long)node, rc, reason->text));
}

PyObject *native_send_results(const struct peer_call *call)
{
    PyObject *results = PyList_New(0);

    for (size_t i = 0; i < call->sends_count; i++) {
        const struct peer_send *send = &call->sends[i];

        native_add_result(&results, send->node, send->result, send->reason);
    }
    return results;
}

PyObject *native_losses(const struct peer_sources *pool, uint64_t known)
{
    PyObject *results = PyList_New(0);

    for (size_t i = 0; i < pool->count; i++) {
        if (pool->items[i]->loss_number > known) {
            native_add_result(&results, pool->items[i]->node, PEER_LOSS, &pool->items[i]->loss);
        }
    }
    return results;
}

/* --- arguments --- */

struct bytes native_buffer_bytes(const Py_buffer *view)
{
    return (struct bytes){view->len == 0 ? (const void *)"" : view->buf, (size_t)view->len};
}

bool native_plain_record(PyObject *object, struct bytes *record, PyObject **holder)
{
    *record = (struct bytes){NULL, 0};
    *holder = NULL;
    if (PyUnicode_CheckExact(object) && PyUnicode_GetLength(object) < PACKER_ROOM_BYTES) {
        object = *holder = PyUnicode_AsUTF8String(object);
        if (object == NULL) {
            return false;
        }
    }
    if (PyBytes_CheckExact(object)) {
        *record = (struct bytes){(uint8_t *)PyBytes_AsString(object), (size_t)Py_SIZE(object)};
    } else if (PyByteArray_CheckExact(object)) {
        *record = (struct bytes){(uint8_t *)PyByteArray_AsString(object), (size_t)Py_SIZE(object)};
    }
    return true;
}

void native_address_barriers(struct peer_send *sends, PyObject *nodes,
        const unsigned long long numbers[3], uint8_t memory[SHUFFLE_BARRIER_BYTES])
{
    struct writer w = writer_of(memory, SHUFFLE_BARRIER_BYTES);

    shuffle_wire_encode(&w, SHUFFLE_TAG_BARRIER,
            &(struct shuffle_wire_barrier){numbers[0], numbers[1], numbers[2]});
    for (Py_ssize_t i = 0; i < PyTuple_Size(nodes); i++) {
        sends[i].node = native_node_id(PyTuple_GetItem(nodes, i));
        sends[i].kind = SHUFFLE_ENVELOPE_BARRIER;
        sends[i].content = writer_bytes(&w);
    }
}
