/* The DATA frames that a handle lends to a node in its process (shuffle/wire/in_process.h).
 *
 *   in its socket's output ──► with the node ──► returned ──► released
 *             └──────── the connection ends ────────┘
 *
 * A frame either refers to the program's parts, or contains a copy of its records. A copy is freed
 * when it is returned. The program's function must run without any lock, so a frame with its parts
 * stays in a list until the handle's owner releases it. */
#pragma once

#include "clients/c/peers/peer_buffers.h"
#include "clients/c/peers/peer_parts.h"

struct peer_lent;

/* The returned frames of one handle. Initialize this with zeros. */
struct peer_returns {
    _Atomic(struct peer_lent *) latest;
    /* Reports that the list is no longer empty. It is called by any thread and with any locks, and
     * may be NULL. */
    void (*on_return)(void *context);
    void *context;
};

struct peer_lent {
    struct shuffle_lent_frame frame;
    struct peer_lent *next;
    size_t bytes_before; /* The socket's buffered output between the previous frame and this one. */
    struct peer_buffers *buffers;
    size_t buffer_bytes;
    struct peer_returns *returns;
    weft_release_function *release;
    void *context;
    uint8_t *own; /* The first part, which follows the array. */
    struct bytes parts[];
};

/* Returns a frame that has room for `size` bytes in `own`, or NULL. */
struct peer_lent *peer_lent_new(struct peer_buffers *buffers, size_t size);

/* Sets the size of such a frame, after it has been written. */
void peer_lent_set_size(struct peer_lent *lent, size_t size);

/* True if the program has offered to lend this record of `size` bytes, and that is cheaper than a
 * copy. `parts` may be NULL. */
bool peer_lent_can_borrow(const struct peer_parts *parts, size_t size);

/* Returns a frame that consists of `head_bytes` in `own` and the program's parts, or NULL. This
 * sets `parts->is_lent`. */
struct peer_lent *peer_lent_borrow(
        struct peer_returns *returns, size_t head_bytes, struct peer_parts *parts);

/* Ends a frame that the node has not taken. */
static inline void peer_lent_end(struct peer_lent *lent)
{
    lent->frame.end(&lent->frame);
}

static inline bool peer_lent_has_returned(struct peer_returns *returns)
{
    return atomic_load_explicit(&returns->latest, memory_order_relaxed) != NULL;
}

/* Removes the returned frames, and returns them as a list for peer_lent_release(). */
struct peer_lent *peer_lent_take_returned(struct peer_returns *returns);

/* Calls the program's function for each frame of the list, and frees the frames. */
void peer_lent_release(struct peer_lent *list);
