/* The cores of the C library (clients/c/peers) at a simulated node. This file replaces only their
 * adaptors. A call that sleeps is resumed only for the reasons that would wake a real thread. */
#pragma once

#include "clients/c/peers/peer_calls.h"
#include "tests/sim/peers/handles.h"

#define LIBRARY_SECOND_STAGE "second"

enum {
    LIBRARY_NODES_MAX = 65,
};

struct library {
    struct world *w;
    uint64_t node;
    /* These are indexed by the key of a connection. */
    struct world_program *connections[LIBRARY_NODES_MAX + 1];
    unsigned events[LIBRARY_NODES_MAX + 1];
    struct peer_thread caller;
    struct peer_call call;
    bool is_sleeping;
    uint64_t areas; /* Counts the areas that the handle has mapped. */
    uint64_t changes; /* The handle's count when the call began to sleep. */
    struct library *sibling; /* The same thread's handle of another stage, or NULL. */
    uint64_t visit_ms; /* When a sleeping call next serves the sibling. */
    struct peer_buffers buffers;
    struct peer_handle handle;
};

/* The node is a separate process for the first function, and embedded for the second. */
typedef struct library *library_open_function(struct world *w, uint64_t node, unsigned options);
library_open_function library_open;
library_open_function library_open_in_process;

/* The functions of a socket that in_process_port.h uses too. The owner is the library. */
enum port_outcome library_connect(void *owner, struct port_connection *c, struct error *err);
void library_disconnect(void *owner, const struct port_connection *c);
ptrdiff_t library_read(void *owner, struct port_connection *c, uint8_t *to, size_t size);

/* Opens a handle of LIBRARY_SECOND_STAGE for the thread that uses `first`. */
struct library *library_open_sibling(struct library *first, unsigned options);

/* Frees the handle. Unless `is_crash` is set, it first writes its last frames. */
void library_close(struct library *l, bool is_crash);

/* Releases the lent records that the node has returned, as the end of a call does. */
void library_release(struct library *l);

/* Does the work of the background threads of the handle and its sibling. */
void library_tend(struct library *l);

bool library_has_ready_socket(struct library *l);

/* These return PEER_CALL_SLEEPS or the result of the call. */
int library_begin(struct library *l, const struct peer_call *call);
int library_continue(struct library *l);
