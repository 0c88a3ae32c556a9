/* Sends a record that consists of buffers, and lends those that the program cannot change.
 *
 * A changed buffer would be a silently wrong record. Only bytes objects, kept records and
 * memoryviews of either are therefore *constant*. A buffer that is merely read-only is not, because
 * another object may write to its memory.
 *
 * A loan holds a reference to each constant object. The C library ends a loan on any thread, which
 * must not need the GIL, so that thread only adds the loan to a list. The next call of any handle
 * drops the references. No function here runs Python code while it sends or drops. */
#pragma once

#include "clients/python/native/binding_posix.h"

enum {
    LOANS_MIN_BYTES = 16 << 10, /* The C library copies a smaller record. */
    LOANS_INLINE_PARTS = 4, /* A record with more parts needs an allocation. */
};

/* The parts of a record during one call. It points into itself, so it must not be copied. */
struct loans_parts {
    size_t count;
    size_t size; /* The sum of the sizes of all parts. */
    Py_buffer *views;
    struct weft_record *items;
    Py_buffer inline_views[LOANS_INLINE_PARTS];
    struct weft_record inline_items[LOANS_INLINE_PARTS];
};

/* Accepts bytes, a bytearray, a contiguous memoryview of bytes, or a list or tuple of those.
 * Returns false for anything else and for a record that is too long, and also after an exception.
 * The parts must be closed only after true. */
bool loans_open_parts(struct loans_parts *parts, PyObject *record);
void loans_close_parts(struct loans_parts *parts);

/* Returns the result of weft_peers_send_parts, and leaves its errno. */
int loans_send(struct weft_peers *peers, uint64_t node, struct loans_parts *parts);

/* Drops the references of the loans that have ended. It leaves errno and the exception alone. */
void loans_collect(void);

/* Implements the module's function is_constant(). */
PyObject *loans_is_constant(PyObject *module, PyObject *buffer);
