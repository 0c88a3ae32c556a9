/* Sending records and barriers, and flushing them. */
#include "clients/python/native/methods_posix.h"

#include "api/client_posix.h"
#include "base/macros.h"
#include "clients/python/native/call_posix.h"

/* Returns the contents of an exact bytes or bytearray. For any other object, `data` is NULL. */
static struct bytes plain_bytes(PyObject *record)
{
    if (PyBytes_CheckExact(record)) {
        return (struct bytes){(uint8_t *)PyBytes_AsString(record), (size_t)Py_SIZE(record)};
    }
    if (PyByteArray_CheckExact(record)) {
        return (struct bytes){(uint8_t *)PyByteArray_AsString(record), (size_t)Py_SIZE(record)};
    }
    return (struct bytes){NULL, 0};
}

/* The C library remembers a limited number of threads, so Python keeps the count of losses that
 * each thread's next flush starts from. Returns false if an exception is set. */
static bool note_sender(struct native_handle *h)
{
    uintptr_t thread = native_thread();
    unsigned long long reported;
    PyObject *nothing;

    if (thread == h->sender || native_lock(h) != WEFT_OK) {
        return true;
    }
    reported = h->peers->core.reported_losses;
    native_unlock(h);
    nothing = PyObject_CallFunction(h->note_sender, "K", reported);
    if (nothing == NULL) {
        return false;
    }
    Py_DECREF(nothing);
    h->sender = thread;
    return true;
}

static bool append(struct native_handle *h, uint64_t node, struct bytes record)
{
    bool is_added;

    if (node == 0 || record.data == NULL || native_lock(h) != WEFT_OK) {
        return false;
    }
    is_added = peer_handle_append(&h->peers->core, native_thread(), node, record);
    native_unlock(h);
    return is_added;
}

PyObject *native_try_append(PyObject *self, PyObject *const *arguments, Py_ssize_t count)
{
    struct native_handle *h = (struct native_handle *)self;
    PyObject *encoded;
    bool is_added;

    if (count != 2) {
        return PyErr_Format(PyExc_TypeError, "append() takes a node and a record");
    }
    if (!note_sender(h)) {
        return NULL;
    }
    if (!PyUnicode_CheckExact(arguments[1]) ||
            PyUnicode_GetLength(arguments[1]) >= PACKER_ROOM_BYTES) {
        return PyBool_FromLong(append(h, native_node_id(arguments[0]), plain_bytes(arguments[1])));
    }
    encoded = PyUnicode_AsUTF8String(arguments[1]);
    if (encoded == NULL) {
        return NULL;
    }
    is_added = append(h, native_node_id(arguments[0]), plain_bytes(encoded));
    Py_DECREF(encoded);
    return PyBool_FromLong(is_added);
}

static void add_result(PyObject **results, uint64_t node, int rc, const struct error *reason)
{
    native_append(results, Py_BuildValue("Kiy", (unsigned long long)node, rc, reason->text));
}

static PyObject *run_sends(struct native_handle *h, struct native_call *c)
{
    int rc = native_call_run(h, c);
    PyObject *results;

    if (rc == NATIVE_CLOSED && c->core.sends_count == 1 && c->sends[0].result == WEFT_OK) {
        free(c); /* Another thread has performed the send, and a call that fails sends nothing. */
        Py_RETURN_NONE;
    }
    if (rc == WEFT_OK || !native_has_lock(rc)) {
        return native_call_finish(h, c, rc, Py_NewRef(Py_None));
    }
    results = PyList_New(0);
    for (size_t i = 0; i < c->core.sends_count; i++) {
        add_result(&results, c->sends[i].node, c->sends[i].result, c->sends[i].reason);
    }
    return native_call_finish(h, c, rc, results);
}

static PyObject *send_record(
        struct native_handle *h, uint64_t node, struct bytes record, PyObject *seconds)
{
    struct native_call *c;

    if (append(h, node, record)) {
        Py_RETURN_NONE;
    }
    c = native_call_lock(h, PEER_CALL_SEND, 1, seconds);
    if (c == NULL) {
        return NULL;
    }
    c->sends[0].node = node;
    c->sends[0].kind = SHUFFLE_ENVELOPE_RECORD;
    c->sends[0].content = record;
    return run_sends(h, c);
}

PyObject *native_send(PyObject *self, PyObject *arguments)
{
    unsigned long long node;
    Py_buffer view;
    PyObject *seconds;
    PyObject *result;

    if (!note_sender((struct native_handle *)self) ||
            !PyArg_ParseTuple(arguments, "Ky*O", &node, &view, &seconds)) {
        return NULL;
    }
    result = send_record((struct native_handle *)self, node,
            (struct bytes){view.len == 0 ? (const void *)"" : view.buf, (size_t)view.len}, seconds);
    PyBuffer_Release(&view);
    return result;
}

PyObject *native_fan_out(PyObject *self, PyObject *arguments)
{
    struct native_handle *h = (struct native_handle *)self;
    unsigned long long numbers[3];
    PyObject *nodes;
    PyObject *seconds;
    struct native_call *c;
    struct writer w;

    if (!note_sender(h) || !PyArg_ParseTuple(arguments, "O!(KKK)O", &PyTuple_Type, &nodes,
                                   &numbers[0], &numbers[1], &numbers[2], &seconds)) {
        return NULL;
    }
    c = native_call_lock(h, PEER_CALL_SEND, (size_t)PyTuple_Size(nodes), seconds);
    if (c == NULL) {
        return NULL;
    }
    w = writer_of(c->barrier, sizeof(c->barrier));
    shuffle_wire_encode(&w, SHUFFLE_TAG_BARRIER,
            &(struct shuffle_wire_barrier){numbers[0], numbers[1], numbers[2]});
    for (size_t i = 0; i < c->core.sends_count; i++) {
        c->sends[i].node = native_node_id(PyTuple_GetItem(nodes, (Py_ssize_t)i));
        c->sends[i].kind = SHUFFLE_ENVELOPE_BARRIER;
        c->sends[i].content = writer_bytes(&w);
    }
    return run_sends(h, c);
}

/* Describes the peers that have had a loss after the first `known` losses. */
static PyObject *list_losses(const struct peer_sources *pool, uint64_t known)
{
    PyObject *results = PyList_New(0);

    for (size_t i = 0; i < pool->count; i++) {
        if (pool->items[i]->loss_number > known) {
            add_result(&results, pool->items[i]->node, PEER_LOSS, &pool->items[i]->loss);
        }
    }
    return results;
}

PyObject *native_flush(PyObject *self, PyObject *arguments)
{
    struct native_handle *h = (struct native_handle *)self;
    struct peer_thread *thread;
    PyObject *seconds;
    unsigned long long known;
    struct native_call *c;
    int rc;

    if (!PyArg_ParseTuple(arguments, "OK", &seconds, &known)) {
        return NULL;
    }
    c = native_call_lock(h, PEER_CALL_FLUSH, 0, seconds);
    if (c == NULL) {
        return NULL;
    }
    thread = peer_handle_note_sender(&h->peers->core, c->core.thread);
    known = MIN(known, h->peers->core.reported_losses);
    thread->known_losses = known;
    c->core.awaits_lines = true;
    rc = native_call_run(h, c);
    h->sender = 0;
    if (rc == PEER_LOSS) {
        return native_call_finish(h, c, rc, list_losses(&h->peers->core.sources, known));
    }
    /* Unlike in C, a peer that has sent nothing can flush after its node has stopped. */
    return native_call_finish(h, c, rc == PEER_NODE_DOWN ? WEFT_OK : rc, Py_NewRef(Py_None));
}

PyObject *native_unflushed(PyObject *self, PyObject *nothing)
{
    struct native_handle *h = (struct native_handle *)self;
    const struct peer_handle *core;
    PyObject *results;

    (void)nothing;
    if (native_lock(h) != WEFT_OK) {
        return PyList_New(0);
    }
    core = &h->peers->core;
    results = list_losses(&core->sources, core->reported_losses);
    for (size_t i = 0; i < core->sources.count; i++) {
        const struct peer_source *s = core->sources.items[i];

        if (!peer_source_is_flushed(s)) {
            add_result(&results, s->node, WEFT_AGAIN, &s->link.reason);
        }
    }
    native_unlock(h);
    return results;
}
