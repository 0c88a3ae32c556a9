#include "clients/c/peers/posix/background_posix.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "clients/c/linger_posix.h"
#include "clients/c/thread_posix.h"

/* Adds the sources' sockets to `watched`, and returns the number of entries. Another thread may
 * safely close a socket during the poll, because it first calls shutdown(), which ends the poll. */
static nfds_t list_sockets(struct background *b)
{
    const struct peer_sources *sources = &b->core->sources;
    nfds_t count = 1;

    for (size_t i = 0; i < sources->count; i++) {
        const struct peer_socket *s = &sources->items[i]->socket;
        short events = (s->events & PEER_IO_WRITABLE) != 0 ? POLLIN | POLLOUT : POLLIN;

        if (peer_socket_is_open(s)) {
            b->watched[count++] = (struct pollfd){s->connection.fd, events, 0};
        }
    }
    return count;
}

/* Polls the first `count` descriptors without the lock. Returns false if the thread must exit. */
static bool sleep_in(
        struct background *b, enum background_state state, nfds_t count, int timeout_ms)
{
    eventfd_t wakeups;

    b->state = state;
    (void)pthread_mutex_unlock(b->mutex);
    (void)poll(b->watched, count, timeout_ms);
    (void)pthread_mutex_lock(b->mutex);
    if (b->state != state) {
        (void)eventfd_read(b->wake_fd, &wakeups);
    }
    return b->state != BACKGROUND_STOPPED;
}

static void *run_thread(void *context)
{
    struct background *b = context;

    (void)pthread_mutex_lock(b->mutex);
    while (b->state != BACKGROUND_STOPPED && sleep_in(b, BACKGROUND_DUE, 1, LINGER_MS)) {
        uint64_t next_ms = peer_handle_tend(b->core);
        enum background_state state = next_ms == UINT64_MAX ? BACKGROUND_IDLE : BACKGROUND_TIMED;

        b->on_tended(b->owner);
        (void)sleep_in(b, state, list_sockets(b), client_remaining_ms(next_ms));
    }
    (void)pthread_mutex_unlock(b->mutex);
    return NULL;
}

bool background_start(struct background *b)
{
    b->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (b->wake_fd < 0) {
        return false;
    }
    b->watched[0] = (struct pollfd){b->wake_fd, POLLIN, 0};
    b->state = BACKGROUND_DUE;
    if (thread_start(&b->thread, run_thread, b)) {
        return true;
    }
    b->state = BACKGROUND_STOPPED;
    (void)close(b->wake_fd);
    return false;
}

static void wake_for(struct background *b, enum background_state state)
{
    b->state = state;
    (void)eventfd_write(b->wake_fd, 1);
}

void background_notify(struct background *b)
{
    if (b->state == BACKGROUND_IDLE ||
            (b->state == BACKGROUND_TIMED && b->core->sources.has_unsent)) {
        wake_for(b, BACKGROUND_DUE);
    }
}

void background_stop(struct background *b)
{
    bool is_running;

    (void)pthread_mutex_lock(b->mutex);
    is_running = b->state != BACKGROUND_STOPPED;
    if (is_running) {
        wake_for(b, BACKGROUND_STOPPED);
    }
    (void)pthread_mutex_unlock(b->mutex);
    if (is_running) {
        (void)pthread_join(b->thread, NULL);
        (void)close(b->wake_fd);
    }
}

void background_abandon(const struct background *b)
{
    if (b->state != BACKGROUND_STOPPED) {
        (void)close(b->wake_fd);
    }
}
