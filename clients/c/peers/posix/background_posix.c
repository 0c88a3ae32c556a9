#define _GNU_SOURCE /* ppoll */

#include "clients/c/peers/posix/background_posix.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/macros.h"
#include "clients/c/linger_posix.h"
#include "clients/c/thread_posix.h"

enum {
    FIRST_LINGER_US = 32,
    FULL_LINGER_US = 1000 * LINGER_MS,
    LINGER_GROWTH = 4,
    /* A handle that has sent this much since the previous wake-up gets the full wait. Hurrying its
     * last bytes would only delay the small records of other handles. */
    BULK_BYTES = 64 << 10,
    QUIET_DEBT_MS = 4,
    DEBT_MAX_MS = 1000,
};

/* A leaky bucket, to which each handle adds a millisecond when its idle period ends. Returns true
 * if the bucket is almost empty. A race between two threads merely loses one addition. */
static bool count_wakeup(_Atomic uint64_t *quiet_ms, uint64_t now_ms)
{
    uint64_t until_ms = *quiet_ms;

    until_ms = MAX(until_ms, now_ms) + 1;
    *quiet_ms = MIN(until_ms, now_ms + DEBT_MAX_MS);
    return until_ms <= now_ms + QUIET_DEBT_MS;
}

int64_t background_next_linger_us(
        int64_t previous_us, uint64_t tended_ms, uint64_t now_ms, _Atomic uint64_t *quiet_ms)
{
    if (now_ms <= tended_ms + LINGER_MS) {
        return MIN(LINGER_GROWTH * previous_us, FULL_LINGER_US);
    }
    return count_wakeup(quiet_ms, now_ms) ? FIRST_LINGER_US : FULL_LINGER_US;
}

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

/* Polls the first `count` descriptors without the lock. A negative timeout is none. Returns false
 * if the thread must exit. */
static bool sleep_in(
        struct background *b, enum background_state state, nfds_t count, int64_t timeout_us)
{
    const struct timespec timeout = {(time_t)(timeout_us / 1000000), timeout_us % 1000000 * 1000};
    eventfd_t wakeups;

    b->state = state;
    (void)pthread_mutex_unlock(b->mutex);
    (void)ppoll(b->watched, count, timeout_us < 0 ? NULL : &timeout, NULL);
    (void)pthread_mutex_lock(b->mutex);
    if (b->state != state) {
        (void)eventfd_read(b->wake_fd, &wakeups);
    }
    return b->state != BACKGROUND_STOPPED;
}

static void *run_thread(void *context)
{
    static _Atomic uint64_t process_quiet_ms; /* The threads of all handles share this. */
    struct background *b = context;
    int64_t linger_us = FULL_LINGER_US;
    uint64_t earlier_bytes = 0;

    (void)pthread_mutex_lock(b->mutex);
    while (b->state != BACKGROUND_STOPPED && sleep_in(b, BACKGROUND_DUE, 1, linger_us)) {
        uint64_t next_ms = peer_handle_tend(b->core);
        enum background_state state = next_ms == UINT64_MAX ? BACKGROUND_IDLE : BACKGROUND_TIMED;
        uint64_t tended_ms = client_now_ms();

        b->on_tended(b->owner);
        (void)sleep_in(b, state, list_sockets(b), INT64_C(1000) * client_remaining_ms(next_ms));
        linger_us =
                background_next_linger_us(linger_us, tended_ms, client_now_ms(), &process_quiet_ms);
        if (b->core->sources.accepted_bytes - earlier_bytes >= BULK_BYTES) {
            linger_us = FULL_LINGER_US;
        }
        earlier_bytes = b->core->sources.accepted_bytes;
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
