#include "clients/c/peers/handle_posix.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/macros.h"
#include "clients/c/find_socket_posix.h"
#include "clients/c/stream_posix.h"

enum {
    EVENTS_MAX = 64,
    AT_ONCE_MS = 1, /* A time in the past. A time of 0 would disarm the timer. */
};

/* --- waking other threads and the event loop --- */

static void set_timer(struct weft_peers *p)
{
    uint64_t due_ms = p->retry_ms;
    struct itimerspec when = {.it_value = {0, 0}};

    if (p->sink.inbox.first != NULL || p->sink.inbox.state == PEER_INBOX_FAILED) {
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

static uint64_t count_changes(const struct weft_peers *p)
{
    return p->sink.changes + p->sources.changes;
}

static inline void announce_changes(struct weft_peers *p)
{
    if (p->announced_changes != count_changes(p)) {
        p->announced_changes = count_changes(p);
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

/* The sets are nested only on demand, because nesting makes every wake-up slower. */
struct weft_poll weft_peers_poll(struct weft_peers *p)
{
    if (!handle_lock(p)) {
        return (struct weft_poll){.fd = -1};
    }
    if (!p->has_loop && !add_to_loop(p, p->sockets.epoll_fd)) {
        peer_inbox_fail(&p->sink.inbox, "cannot prepare the descriptor for an event loop");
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
    return p->process != getpid();
}

bool handle_lock(struct weft_peers *p)
{
    if (p == NULL) {
        return false;
    }
    if (is_inherited(p)) {
        (void)error_set(&p->error, 0,
                "this handle belongs to the process that opened it; open it after the fork");
        return false;
    }
    linger_lock(&p->linger);
    return true;
}

int handle_unlock(struct weft_peers *p, int rc)
{
    if (p->sources.has_unsent && !p->linger.is_due) {
        linger_schedule(&p->linger);
    }
    announce_changes(p);
    linger_unlock(&p->linger);
    return rc;
}

static bool write_lingering(void *owner)
{
    struct weft_peers *p = owner;

    peer_sources_write(&p->sources);
    announce_changes(p);
    return !p->sources.has_unsent;
}

/* --- waiting --- */

bool handle_advance(struct weft_peers *p)
{
    struct epoll_event events[EVENTS_MAX];
    int count;

    peer_sources_write(&p->sources);
    count = epoll_wait(p->sockets.epoll_fd, events, EVENTS_MAX, 0);
    for (int i = 0; i < count; i++) {
        if (events[i].data.u64 == p->sink.socket.key) {
            peer_sink_advance(&p->sink);
        } else {
            peer_sources_advance(&p->sources, events[i].data.u64);
        }
    }
    return count > 0;
}

void handle_begin_wait(const struct weft_peers *p, struct handle_wait *wait)
{
    *wait = (struct handle_wait){
            .deadline_ms = stream_deadline_ms(p->timeout_ms), .retry_ms = UINT64_MAX};
}

/* Writing the buffers may make room for the caller, which must then not sleep. */
static void sleep_until(struct weft_peers *p, uint64_t until_ms)
{
    uint64_t changes = count_changes(p);

    peer_sources_write(&p->sources);
    announce_changes(p);
    if (count_changes(p) == changes) {
        (void)sharing_wait(&p->sharing, (struct weft_poll){p->sockets.epoll_fd, POLLIN}, until_ms);
    }
}

bool handle_wait(struct weft_peers *p, struct handle_wait *wait)
{
    uint64_t now_ms = client_now_ms();
    uint64_t stuck_ms = peer_inbox_stall_deadline_ms(
            &p->sink.inbox, &wait->stall, now_ms, p->sources.sent_bytes);

    if (wait->is_over || now_ms >= stuck_ms) {
        if (peer_inbox_is_full(&p->sink.inbox)) {
            (void)error_prefix(&wait->reason, 0,
                    "%d MiB of messages are waiting for this program, so receive them first; ",
                    PEER_INBOX_BYTES >> 20);
        }
        p->retry_ms = MIN(p->retry_ms, wait->retry_ms);
        return false;
    }
    wait->is_over = now_ms >= wait->deadline_ms;
    if (!wait->is_over) {
        sleep_until(p, MIN(MIN(wait->deadline_ms, wait->retry_ms), stuck_ms));
    }
    wait->retry_ms = UINT64_MAX;
    (void)handle_advance(p);
    return true;
}

int handle_end_wait(struct weft_peers *p, const struct handle_wait *wait, int rc)
{
    if (rc != WEFT_OK) {
        p->error = wait->reason;
    }
    return handle_unlock(p, rc);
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
    p->sockets.epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    p->loop_fd = epoll_create1(EPOLL_CLOEXEC);
    p->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    if (p->sockets.epoll_fd < 0 || p->loop_fd < 0 || p->timer_fd < 0 ||
            !add_to_loop(p, p->timer_fd) || !sharing_init(&p->sharing, &p->linger.mutex)) {
        return error_set_system(&p->error, ERR_IO, errno, "cannot open the handle");
    }
    if (!linger_start(&p->linger)) {
        return error_set(&p->error, ERR_FULL, "cannot start the handle's thread");
    }
    return 0;
}

static int set_target(
        struct peer_sockets *sockets, const char *path, const char *stage, struct error *err)
{
    char found[SOCKET_PATH_BYTES];

    if (stage == NULL || !shuffle_wire_is_stage(bytes_text(stage))) {
        return error_set(err, ERR_INVALID,
                "the name of a stage must have 1 to %d characters from A-Z a-z 0-9 . _ -",
                SHUFFLE_STAGE_MAX);
    }
    if (strcmp(stage, "laminar") == 0) {
        return error_set(err, ERR_INVALID, "the stage laminar is reserved; choose another name");
    }
    memcpy(sockets->stage, stage, strlen(stage) + 1);
    if (path == NULL) {
        if (find_socket(found, err) != 0) {
            return ERR_NOT_FOUND;
        }
        path = found;
    }
    sockets->path = strdup(path);
    if (sockets->path == NULL) {
        return error_set(err, ERR_FULL, CLIENT_NO_MEMORY);
    }
    return 0;
}

struct weft_peers *weft_peers_open(const char *path, const char *stage)
{
    struct weft_peers *p = calloc(1, sizeof(*p));

    if (p == NULL) {
        return NULL;
    }
    p->process = getpid();
    p->is_own_process = map_fork_flag();
    p->linger = (struct linger){.flush = write_lingering, .owner = p};
    p->timeout_ms = -1;
    p->retry_ms = UINT64_MAX;
    p->timer_ms = UINT64_MAX;
    p->sink = (struct peer_sink){
            .sockets = &p->sockets, .sources = &p->sources, .socket.client.fd = -1};
    p->sources.sockets = &p->sockets;
    p->sources.inbox = &p->sink.inbox;
    if (prepare_waiting(p) != 0 || set_target(&p->sockets, path, stage, &p->error) != 0) {
        peer_inbox_fail(&p->sink.inbox, p->error.text);
    } else {
        peer_sink_open(&p->sink);
    }
    p->error = p->sink.inbox.reason;
    return p;
}

static void close_descriptor(int fd)
{
    if (fd >= 0) {
        (void)close(fd);
    }
}

void weft_peers_close(struct weft_peers *p)
{
    if (p == NULL) {
        return;
    }
    if (!is_inherited(p)) {
        linger_close(&p->linger);
    }
    peer_sources_close(&p->sources, is_inherited(p));
    peer_sink_close(&p->sink, is_inherited(p));
    sharing_close(&p->sharing, is_inherited(p));
    close_descriptor(p->timer_fd);
    close_descriptor(p->loop_fd);
    close_descriptor(p->sockets.epoll_fd);
    if (p->is_own_process != NULL) {
        (void)munmap(p->is_own_process, 1);
    }
    free(p->sockets.path);
    free(p);
}
