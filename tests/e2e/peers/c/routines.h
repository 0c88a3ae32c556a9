/* A runtime with several threads, for tests of tasks. Each *routine* is a thread that sleeps only
 * on its own semaphore, and a *server* thread serves a handle with edge-triggered epoll. */
#pragma once

#include "tests/e2e/peers/c/fixture.h"

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

/* cmocka's assertions work only in the main thread. */
#define require(condition)                                                                         \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            (void)fprintf(stderr, "%s:%d: %s is false\n", __FILE__, __LINE__, #condition);         \
            abort();                                                                               \
        }                                                                                          \
    } while (0)

/* Repeats the call after each wake-up, and stores its result in `r->result`. */
#define AWAIT(r, call)                                                                             \
    while (((r)->result = (call)) == WEFT_PENDING) {                                               \
        await_post(&(r)->woken);                                                                   \
    }

#define AWAIT_OK(r, call)                                                                          \
    do {                                                                                           \
        AWAIT(r, call)                                                                             \
        require((r)->result == WEFT_OK);                                                           \
    } while (0)

struct routine {
    unsigned node;
    unsigned number;
    struct weft_peers *task;
    void (*body)(struct routine *r);
    pthread_t thread;
    sem_t woken;
    atomic_size_t wakes;
    int result;
};

struct server {
    struct weft_peers *handle;
    pthread_t thread;
    int stop_fd;
};

static inline void await_post(sem_t *semaphore)
{
    const struct timespec until = {.tv_sec = time(NULL) + LIMIT_MS / 1000};

    require(sem_timedwait(semaphore, &until) == 0);
}

static inline void wake_routine(void *context)
{
    struct routine *r = context;

    r->wakes++;
    (void)sem_post(&r->woken);
}

static inline void routine_open(struct routine *r, unsigned node, unsigned number)
{
    *r = (struct routine){.node = node, .number = number};
    require(sem_init(&r->woken, 0, 0) == 0);
    r->task = weft_peers_open_task(peer[node], wake_routine, r);
}

static inline void *run_routine(void *context)
{
    struct routine *r = context;

    r->body(r);
    return NULL;
}

static inline void routine_start(
        struct routine *r, unsigned node, unsigned number, void (*body)(struct routine *r))
{
    routine_open(r, node, number);
    r->body = body;
    require(pthread_create(&r->thread, NULL, run_routine, r) == 0);
}

static inline void routines_close(struct routine *routines, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (routines[i].body != NULL) {
            require(pthread_join(routines[i].thread, NULL) == 0);
        }
        weft_peers_close(routines[i].task);
    }
}

static inline void *run_server(void *context)
{
    const struct server *s = context;
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.fd = s->stop_fd};
    int set = epoll_create1(EPOLL_CLOEXEC);

    require(epoll_ctl(set, EPOLL_CTL_ADD, s->stop_fd, &event) == 0);
    event.data.fd = weft_peers_serve(s->handle).fd;
    require(epoll_ctl(set, EPOLL_CTL_ADD, event.data.fd, &event) == 0);
    while (epoll_wait(set, &event, 1, -1) != 1 || event.data.fd != s->stop_fd) {
        (void)weft_peers_serve(s->handle);
    }
    (void)close(set);
    return NULL;
}

static inline void server_start(struct server *s, struct weft_peers *handle)
{
    *s = (struct server){.handle = handle, .stop_fd = eventfd(0, EFD_CLOEXEC)};
    require(pthread_create(&s->thread, NULL, run_server, s) == 0);
}

static inline void server_stop(struct server *s)
{
    if (s->handle != NULL) {
        require(eventfd_write(s->stop_fd, 1) == 0 && pthread_join(s->thread, NULL) == 0);
        (void)close(s->stop_fd);
        s->handle = NULL;
    }
}

static inline void routine_send(struct routine *r, uint64_t to, const void *record, size_t size)
{
    AWAIT_OK(r, weft_peers_send_to(r->task, to, record, size));
}

static inline struct weft_message routine_receive(struct routine *r)
{
    struct weft_message message;

    AWAIT_OK(r, weft_peers_recv(r->task, &message));
    return message;
}
