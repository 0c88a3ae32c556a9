/* Conversions between Python's objects and the core's values, which threads and tasks share. Those
 * that take the handle or a part of it need the lock. A result of NULL comes with an exception. */
#pragma once

#include "clients/python/native/peers/handle_posix.h"

/* Stores the names of the kinds of messages in `h->kinds`. Returns false if there is no memory. */
bool native_name_kinds(struct native_handle *h);

/* Copies a message that was just taken from the inbox, and releases its memory there. */
PyObject *native_message(const struct native_handle *h, const struct weft_message *m);

/* Returns a tuple of the local node's id and the list of peers. */
PyObject *native_peers(const struct peer_list *peers);

/* These build the results of a call for each peer, as tuples of its id, a code and a reason.
 * native_losses describes the peers that have had a loss after the first `known` losses. */
void native_add_result(PyObject **results, uint64_t node, int rc, const struct error *reason);
PyObject *native_send_results(const struct peer_call *call);
PyObject *native_losses(const struct peer_sources *pool, uint64_t known);

/* Returns the contents of a buffer. */
struct bytes native_buffer_bytes(const Py_buffer *view);

/* Finds the contents of an exact bytes, a bytearray or a short str, which stay valid while
 * `*holder` does. For any other object, `record->data` is NULL. Returns false if an exception is
 * set. */
bool native_plain_record(PyObject *object, struct bytes *record, PyObject **holder);

/* Encodes the barrier with these three numbers, and addresses one send to each id in the tuple. */
void native_address_barriers(struct peer_send *sends, PyObject *nodes,
        const unsigned long long numbers[3], uint8_t memory[SHUFFLE_BARRIER_BYTES]);

/* Unlike in C, a peer that has sent nothing can flush after its node has stopped. */
static inline int native_flush_result(int rc)
{
    return rc == PEER_NODE_DOWN ? WEFT_OK : rc;
}
