#include "clients/python/native/loans_posix.h"

#include <stdlib.h>

#include "clients/python/native/kept_posix.h"
#include "shuffle/wire/record.h"

enum {
    /* A loan may contain copies of the other parts, such as a header, up to this total size. */
    COPIED_BYTES_MAX = 16 << 10,
};

struct loan {
    struct loan *next; /* The next loan that has ended. */
    size_t count;
    PyObject *lenders[]; /* NULL for a part that is copied. Those copies follow this array. */
};

/* The list belongs to no handle, because a loan may end while Python frees its handle. */
/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables) */
static _Atomic(struct loan *) ended;

/* --- parts --- */

static bool add_part(struct loans_parts *parts, PyObject *part)
{
    Py_buffer *view = &parts->views[parts->count];
    bool is_view = PyMemoryView_Check(part);

    if (!is_view && !PyBytes_CheckExact(part) && !PyByteArray_CheckExact(part)) {
        return false;
    }
    if (PyObject_GetBuffer(part, view, PyBUF_FULL_RO) != 0) {
        return false;
    }
    parts->items[parts->count++] = (struct weft_record){view->buf, (size_t)view->len};
    parts->size += (size_t)view->len;
    if (is_view && (strcmp(view->format, "B") != 0 || !PyBuffer_IsContiguous(view, 'C'))) {
        return false;
    }
    return parts->size <= SHUFFLE_BODY_MAX;
}

static bool add_parts(struct loans_parts *parts, PyObject *sequence)
{
    NATIVE_LOCK(sequence);
    bool is_list = PyList_CheckExact(sequence);
    size_t count = (size_t)Py_SIZE(sequence);

    if (count > LOANS_INLINE_PARTS) {
        parts->views = calloc(count, sizeof(*parts->views) + sizeof(*parts->items));
        if (parts->views == NULL) {
            (void)PyErr_NoMemory();
            return false;
        }
        parts->items = (struct weft_record *)(parts->views + count);
    }
    for (Py_ssize_t i = 0; i < (Py_ssize_t)count; i++) {
        PyObject *part = is_list ? PyList_GetItem(sequence, i) : PyTuple_GetItem(sequence, i);

        if (part == NULL || !add_part(parts, part)) {
            return false;
        }
    }
    return true;
}

bool loans_open_parts(struct loans_parts *parts, PyObject *record)
{
    bool is_sequence = PyList_CheckExact(record) || PyTuple_CheckExact(record);

    parts->count = 0;
    parts->size = 0;
    parts->views = parts->inline_views;
    parts->items = parts->inline_items;
    if (is_sequence ? add_parts(parts, record) : add_part(parts, record)) {
        return true;
    }
    loans_close_parts(parts);
    return false;
}

void loans_close_parts(struct loans_parts *parts)
{
    for (size_t i = 0; i < parts->count; i++) {
        PyBuffer_Release(&parts->views[i]);
    }
    if (parts->views != parts->inline_views) {
        free(parts->views);
    }
}

/* --- loans --- */

/* Returns a reference to the constant object that has the buffer's memory, or NULL. */
static PyObject *find_lender(PyObject *buffer)
{
    PyObject *lender =
            PyMemoryView_Check(buffer) ? PyObject_GetAttrString(buffer, "obj") : Py_NewRef(buffer);

    if (lender == NULL) {
        PyErr_Clear();
    } else if (!PyBytes_CheckExact(lender) && !kept_is_instance(lender)) {
        Py_CLEAR(lender);
    }
    return lender;
}

PyObject *loans_is_constant(PyObject *Py_UNUSED(module), PyObject *buffer)
{
    PyObject *lender = find_lender(buffer);
    bool is_constant = lender != NULL;

    Py_XDECREF(lender);
    return PyBool_FromLong(is_constant);
}

static void free_loan(struct loan *loan)
{
    int kind = errno;

    for (size_t i = 0; i < loan->count; i++) {
        Py_XDECREF(loan->lenders[i]);
    }
    free(loan);
    errno = kind;
}

/* Lets the items of the parts that have no lender point to copies at the end of the loan. */
static void copy_changeable_parts(struct loan *loan, struct weft_record *items)
{
    char *copy = (char *)&loan->lenders[loan->count];

    for (size_t i = 0; i < loan->count; i++) {
        if (loan->lenders[i] == NULL && items[i].size > 0) {
            items[i].data = memcpy(copy, items[i].data, items[i].size);
            copy += items[i].size;
        }
    }
}

/* Returns NULL if the library should copy the whole record. */
static struct loan *new_loan(struct loans_parts *parts)
{
    size_t head_bytes = sizeof(struct loan) + parts->count * sizeof(PyObject *);
    struct loan *loan = malloc(head_bytes);
    struct loan *grown = NULL;
    size_t copied_bytes = 0;

    if (loan == NULL) {
        return NULL;
    }
    loan->count = parts->count;
    for (size_t i = 0; i < parts->count; i++) {
        loan->lenders[i] = find_lender(parts->views[i].obj);
        if (loan->lenders[i] == NULL) {
            copied_bytes += parts->items[i].size;
        }
    }
    if (copied_bytes < COPIED_BYTES_MAX) {
        grown = realloc(loan, head_bytes + copied_bytes);
    }
    if (grown == NULL) {
        free_loan(loan);
        return NULL;
    }
    copy_changeable_parts(grown, parts->items);
    return grown;
}

static void end_loan(void *context)
{
    struct loan *loan = context;

    loan->next = atomic_load(&ended);
    while (!atomic_compare_exchange_weak(&ended, &loan->next, loan)) {
    }
}

int loans_send(struct weft_peers *peers, uint64_t node, struct loans_parts *parts)
{
    struct loan *loan = parts->size >= LOANS_MIN_BYTES ? new_loan(parts) : NULL;
    int rc;

    if (loan == NULL && parts->count == 1) { /* This is the faster call for a small record. */
        return weft_peers_send_to(peers, node, parts->items[0].data, parts->size);
    }
    if (loan == NULL) {
        return weft_peers_send_parts(peers, node, parts->items, parts->count, NULL, NULL);
    }
    rc = weft_peers_send_parts(peers, node, parts->items, parts->count, end_loan, loan);
    if (rc != WEFT_OK) {
        free_loan(loan);
    }
    return rc;
}

void loans_collect(void)
{
    struct loan *loan;

    if (atomic_load_explicit(&ended, memory_order_relaxed) == NULL) {
        return;
    }
    loan = atomic_exchange(&ended, NULL);
    while (loan != NULL) {
        struct loan *next = loan->next;

        free_loan(loan);
        loan = next;
    }
}
