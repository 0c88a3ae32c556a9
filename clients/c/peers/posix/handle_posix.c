#include "clients/c/peers/posix/handle_posix.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "api/socket_path_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/macros.h"
#include "clients/c/find_socket_posix.h"
#include "clients/c/thread_posix.h"

enum {
    AT_ONCE_MS = 1, /* An expiry time in the past. 0 cannot be used, as it disarms the timer. */
    EXIT_WAIT_MS = 50,
};

/* --- waking other threads and the event loop --- */

static void set_timer(struct weft_peers *p)
{
    uint64_t due_ms = p->retry_ms;
    struct itimerspec when = {.it_value = {0, 0}};

    if (peer_handle_is_readable(&p->core)) {
        due_ms = AT_ONCE_MS;
    }
    if (due_ms == p->timer_ms) {
        return;
    }
    if (due_ms != UINT64_MAX) {
        when.it_value = (struct timespec){(time_t)(due_ms / 1000), (long)(due_ms % 1000) * 1000000};
    }
    (void)timerfd_settime(p->timer_fd, TFD_TIMER_ABSTIME, &when, NULL);
    p->timer_ms = due_ms;
}

static inline void announce_changes(struct weft_peers *p)
{
    if (p->announced_changes != peer_handle_changes(&p->core)) {
        p->announced_changes = peer_handle_changes(&p->core);
        p->retry_ms = AT_ONCE_MS;
        (void)sharing_wake_leader(&p->sharing);
    }
    if (p->has_loop) {
        set_timer(p);
    }
}

void handle_acknowledge_timer(struct weft_peers *p)
{
    if (p->has_loop && p->retry_ms <= client_now_ms()) {
        p->retry_ms = UINT64_MAX;
    }
}

static bool add_to_loop(const struct weft_peers *p, int fd)
{
    return epoll_ctl(p->loop_fd, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLIN}) == 0;
}

/* Returns the descriptor for an event loop. The sockets' epoll set is added to `loop_fd` only when
 * the program asks for that descriptor, because nested epoll sets make every wake-up slower. */
struct weft_poll weft_peers_poll(struct weft_peers *p)
{
    if (!handle_lock(p)) {
        return (struct weft_poll){.fd = -1};
    }
    if (!p->has_loop && !add_to_loop(p, p->sockets.fd)) {
        peer_sink_fail(
                &p->core.sink, PEER_NO_MEMORY, "cannot prepare the descriptor for an event loop");
    }
    p->has_loop = true;
    (void)handle_unlock(p, WEFT_OK);
    return (struct weft_poll){p->loop_fd, POLLIN};
}

/* --- the lock --- */

static bool is_inherited(const struct weft_peers *p)
{
    if (p->is_own_process != NULL) {
        return !*p->is_own_process;
    }
    return p->sockets.process != getpid();
}

bool handle_lock(struct weft_peers *p)
{
    if (p == NULL) {
        errno = ENOMEM;
        return false;
    }
    if (is_inherited(p)) {
        (void)error_set(&p->error, 0,
                "this handle belongs to the process that opened it; open it after the fork");
        errno = EINVAL;
        return false;
    }
    (void)pthread_mutex_lock(&p->mutex);
    return true;
}

int handle_unlock(struct weft_peers *p, int rc)
{
    static const int kinds[] = {[-PEER_ABSENT] = ENOENT,
            [-PEER_INVALID] = EINVAL,
            [-PEER_NODE_DOWN] = ESHUTDOWN,
            [-PEER_LOSS] = EIO,
            [-PEER_NO_MEMORY] = ENOMEM};

    background_notify(&p->background);
    announce_changes(p);
    (void)pthread_mutex_unlock(&p->mutex);
    if (rc < 0) {
        errno = kinds[-rc];
        return WEFT_ERROR;
    }
    return rc;
}

static void on_tended(void *owner)
{
    announce_changes(owner);
}

/* --- sleeping --- */

static void wake_call(void *sleeper)
{
    const struct sleeper *s = sleeper;

    if (s->condition != NULL) {
        (void)pthread_cond_signal(s->condition);
    } else if (s->is_sleeping) {
        (void)sharing_wake_leader(s->sharing);
    }
}

static void sleep_in_queue(struct weft_peers *p, struct sleeper *s, uint64_t until_ms)
{
    pthread_cond_t condition;

    thread_init_condition(&condition);
    s->condition = &condition;
    if (until_ms == UINT64_MAX) {
        (void)pthread_cond_wait(&condition, &p->mutex);
    } else {
        const struct timespec until = thread_deadline(client_remaining_ms(until_ms));

        (void)pthread_cond_timedwait(&condition, &p->mutex, &until);
    }
    s->condition = NULL;
    (void)pthread_cond_destroy(&condition);
}

static void visit_handle(struct weft_peers *other, const struct peer_call *call, bool is_same_stage)
{
    if (pthread_mutex_trylock(&other->mutex) != 0) {
        return;
    }
    if (is_same_stage) {
        (void)peer_calls_fill_inbox(&other->core);
    } else {
        peer_calls_visit(&other->core, call);
    }
    (void)handle_unlock(other, WEFT_OK);
}

int handle_begin(struct weft_peers *p, struct peer_call *call, struct sleeper *sleeper)
{
    *sleeper = (struct sleeper){.sharing = &p->sharing};
    call->outcome.wake = wake_call;
    call->outcome.sleeper = sleeper;
    p->core.sources.process_wakeups = siblings_wakeups();
    return peer_calls_begin(&p->core, call);
}

void handle_sleep(struct weft_peers *p, const struct peer_call *call, uint64_t until_ms)
{
    struct sleeper *s = call->outcome.sleeper;

    until_ms = MIN(until_ms, call->outcome.retry_ms);
    background_notify(&p->background);
    announce_changes(p);
    s->is_sleeping = true;
    if (call->is_queued) {
        sleep_in_queue(p, s, until_ms);
    } else {
        peer_epoll_wait(&p->sockets, &p->sharing, until_ms);
    }
    s->is_sleeping = false;
    (void)peer_handle_advance(&p->core);
}

int handle_retry(struct weft_peers *p, struct peer_call *call)
{
    int rc = peer_calls_retry(&p->core, call);

    if (rc == WEFT_OK && call->kind == PEER_CALL_RECEIVE) {
        siblings_note_wakeup();
    }
    return rc;
}

int handle_run(struct weft_peers *p, struct peer_call *call)
{
    struct sleeper sleeper;
    int rc;

    call->thread = handle_thread();
    call->timeout_ms = p->timeout_ms;
    siblings_note_call(&p->sibling, call->thread, false);
    rc = handle_begin(p, call, &sleeper);
    while (rc == PEER_CALL_SLEEPS) {
        handle_sleep(p, call, siblings_visit(&p->sibling, call, visit_handle));
        rc = handle_retry(p, call);
    }
    call->outcome.sleeper = NULL;
    if (rc != WEFT_OK) {
        p->error = call->outcome.reason;
        p->retry_ms = MIN(p->retry_ms, call->outcome.retry_ms);
    }
    return rc;
}

/* --- life cycle --- */

static bool *map_fork_flag(void)
{
    bool *flag = mmap(NULL, 1, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (flag == MAP_FAILED) {
        return NULL;
    }
    if (madvise(flag, 1, MADV_WIPEONFORK) != 0) {
        (void)munmap(flag, 1);
        return NULL;
    }
    *flag = true;
    return flag;
}

static int prepare_waiting(struct weft_peers *p)
{
    p->sockets.fd = epoll_create1(EPOLL_CLOEXEC);
    p->loop_fd = epoll_create1(EPOLL_CLOEXEC);
    p->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    if (p->sockets.fd < 0 || p->loop_fd < 0 || p->timer_fd < 0 || !add_to_loop(p, p->timer_fd) ||
            !sharing_init(&p->sharing, &p->mutex) ||
            !peer_epoll_add_waker(&p->sockets, &p->sharing)) {
        return error_set_system(&p->error, PEER_NO_MEMORY, errno, "cannot open the handle");
    }
    return 0;
}

static int set_path(struct weft_peers *p, const char *path)
{
    char found[SOCKET_PATH_BYTES];

    if (path == NULL) {
        if (find_socket(found, &p->error) != 0) {
            return PEER_NODE_DOWN;
        }
        path = found;
    }
    p->sockets.path = strdup(path);
    if (p->sockets.path == NULL) {
        return error_set(&p->error, PEER_NO_MEMORY, PEER_NO_MEMORY_TEXT);
    }
    return 0;
}

struct weft_peers *weft_peers_open_with(const char *path, const char *stage, unsigned options)
{
    struct weft_peers *p = calloc(1, sizeof(*p));
    struct peer_io io;
    int rc;

    if (p == NULL) {
        return NULL;
    }
    p->sockets.process = getpid();
    p->is_own_process = map_fork_flag();
    thread_init_recursive_mutex(&p->mutex);
    p->background.mutex = &p->mutex;
    p->background.core = &p->core;
    p->background.on_tended = on_tended;
    p->background.owner = p;
    p->timeout_ms = -1;
    p->retry_ms = UINT64_MAX;
    p->timer_ms = UINT64_MAX;
    io = peer_epoll_io(&p->sockets);
    peer_handle_init(&p->core, &io, stage, options);
    p->core.sink.progress.process = siblings_process();
    rc = prepare_waiting(p);
    if (rc == 0) {
        rc = set_path(p, path);
    }
    if (rc != 0) {
        peer_sink_fail(&p->core.sink, rc, p->error.text);
    }
    if (p->core.sink.failure == 0) {
        peer_sink_open(&p->core.sink);
    }
    p->error = p->core.sink.reason;
    if (p->core.sink.failure == 0 && !background_start(&p->background)) {
        peer_sink_fail(&p->core.sink, PEER_NO_MEMORY, "cannot start the handle's thread");
        p->error = p->core.sink.reason;
    }
    p->sibling = (struct sibling){.handle = p,
            .stage = p->core.sockets.stage,
            .opener = handle_thread(),
            .owner = handle_thread()};
    siblings_add(&p->sibling);
    return p;
}

struct weft_peers *weft_peers_open(const char *path, const char *stage)
{
    return weft_peers_open_with(path, stage, 0);
}

/* Sends the handle's final report at process exit. The wait for the lock is limited, so that no
 * other thread can prevent the exit. */
static void prepare_exit(struct weft_peers *p)
{
    if (is_inherited(p)) {
        return;
    }
    for (int waited_ms = 0; waited_ms < EXIT_WAIT_MS; waited_ms++) {
        if (pthread_mutex_trylock(&p->mutex) == 0) {
            peer_handle_prepare_exit(&p->core);
            (void)pthread_mutex_unlock(&p->mutex);
            return;
        }
        (void)poll(NULL, 0, 1);
    }
}

__attribute__((destructor)) static void prepare_all_for_exit(void)
{
    siblings_try_each(prepare_exit);
}

static void close_descriptors(struct weft_peers *p)
{
    sharing_close(&p->sharing, is_inherited(p));
    descriptor_close(&p->timer_fd);
    descriptor_close(&p->loop_fd);
    descriptor_close(&p->sockets.fd);
}

static void abandon_socket(struct weft_peers *p, struct peer_socket *s)
{
    if (peer_socket_is_open(s)) {
        p->core.sockets.io.close(&p->sockets, &s->connection);
    }
}

void handle_abandon(struct weft_peers *p)
{
    background_abandon(&p->background);
    abandon_socket(p, &p->core.sink.socket);
    for (size_t i = 0; i < p->core.sources.count; i++) {
        abandon_socket(p, &p->core.sources.items[i]->socket);
    }
    close_descriptors(p);
}

void weft_peers_close(struct weft_peers *p)
{
    if (p == NULL) {
        return;
    }
    if (is_inherited(p)) {
        background_abandon(&p->background);
    } else {
        siblings_remove(&p->sibling);
        background_stop(&p->background);
        (void)pthread_mutex_destroy(&p->mutex);
        peer_handle_prepare_close(&p->core);
    }
    peer_handle_close(&p->core);
    close_descriptors(p);
    if (p->is_own_process != NULL) {
        (void)munmap(p->is_own_process, 1);
    }
    free(p->sockets.path);
    free(p);
}
