#include "node/http/http_uv.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/addr_posix.h"
#include "base/list.h"
#include "base/xmalloc.h"
#include "node/http/call_uv.h"

enum {
    SWEEP_MS = 1000,
    FLUSH_TURNS = 8,
    FAILURE_REPORT_MS = 60000,
};

static uint64_t now_ms(const struct admin_http *self)
{
    return uv_now(self->loop);
}

/* --- connections --- */

static void on_again(uv_timer_t *timer);

/* Schedules another run of libmicrohttpd. By itself it does not notice that a connection was
 * resumed. */
static void run_again(struct admin_http *self)
{
    (void)uv_timer_start(&self->again, on_again, 0, 0);
}

static void resume_call(struct admin_call *call)
{
    if (call->is_suspended) {
        call->is_suspended = false;
        call->self->mhd.resume_connection(call->connection);
        run_again(call->self);
    }
}

static int descriptor(const struct admin_call *call)
{
    const union MHD_ConnectionInfo *info = call->self->mhd.get_connection_info(
            call->connection, MHD_CONNECTION_INFO_CONNECTION_FD);

    return info->connect_fd;
}

/* Shuts down a connection whose client is too slow. */
static void abort_call(struct admin_call *call)
{
    (void)shutdown(descriptor(call), SHUT_RDWR);
    resume_call(call);
    run_again(call->self);
}

/* Returns true if the connection may be evicted, because its client has stalled or has closed
 * its end in the middle of the request. */
static bool is_evictable(const struct admin_call *call)
{
    uint64_t silent_ms = now_ms(call->self) - call->progress_ms;
    ssize_t unread;
    char next;

    if (call->is_suspended) {
        return false;
    }
    if (call->is_answering) {
        return silent_ms >= ADMIN_STALLED_MS;
    }
    unread = recv(descriptor(call), &next, 1, MSG_PEEK | MSG_DONTWAIT);
    return unread == 0 || (unread < 0 && silent_ms >= ADMIN_SILENT_MS);
}

static void on_sweep(uv_timer_t *timer);

/* Keeps one connection slot free by evicting the client that has stalled the longest. */
static void keep_slot_free(struct admin_http *self)
{
    struct admin_call *slowest = NULL;

    if (self->calls_count < ADMIN_CONNECTIONS_MAX - 1) {
        return;
    }
    for (struct admin_call *call = self->calls; call != NULL; call = call->next) {
        if (is_evictable(call) && (slowest == NULL || call->progress_ms <= slowest->progress_ms)) {
            slowest = call;
        }
    }
    if (slowest != NULL) {
        abort_call(slowest);
    } else {
        (void)uv_timer_start(&self->sweep, on_sweep, ADMIN_SILENT_MS, SWEEP_MS);
    }
}

static void start_call(struct admin_http *self, struct MHD_Connection *connection, void **context)
{
    const unsigned unacked_ms = ADMIN_ANSWER_MS;
    struct admin_call *call = xcalloc(1, sizeof(*call));

    keep_slot_free(self);
    *call = (struct admin_call){.next = self->calls,
            .self = self,
            .connection = connection,
            .answer = {.client = ADMIN_NO_CLIENT},
            .progress_ms = now_ms(self),
            .deadline_ms = now_ms(self) + ADMIN_READ_MS};
    self->calls = call;
    self->calls_count++;
    *context = call;
    /* Detect a client whose host disappears without closing the connection. */
    (void)setsockopt(
            descriptor(call), IPPROTO_TCP, TCP_USER_TIMEOUT, &unacked_ms, sizeof(unacked_ms));
}

static void end_call(struct admin_call *call)
{
    struct admin_http *self = call->self;

    if (call->has_unread_body && call->is_answering) {
        admin_linger_start(&self->linger, self->loop, descriptor(call));
    }
    admin_answer_close(&call->answer, now_ms(self));
    LIST_UNLINK(admin_call, &self->calls, call, next);
    self->calls_count--;
    self->streams_count -= call->answer.is_stream ? 1 : 0;
    free(call->body);
    free(call);
    shuffle_accept_resume(&self->accept);
}

static void on_connection(void *owner, struct MHD_Connection *connection, void **context,
        enum MHD_ConnectionNotificationCode code)
{
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        start_call(owner, connection, context);
    } else {
        end_call(*context);
    }
}

/* Closes the connections that have timed out. An idle event stream gets a comment line instead,
 * because only a failed write reveals that the client of a suspended connection is gone. */
static void on_sweep(uv_timer_t *timer)
{
    struct admin_http *self = timer->data;

    for (struct admin_call *call = self->calls; call != NULL; call = call->next) {
        if (now_ms(self) < call->deadline_ms) {
            continue;
        }
        if (call->answer.is_stream && call->is_suspended) {
            call->answer.separator = ":\n\n";
            resume_call(call);
        } else {
            abort_call(call);
        }
    }
    admin_linger_sweep(&self->linger, now_ms(self));
    keep_slot_free(self);
}

/* --- loop --- */

static void run_daemon(struct admin_http *self)
{
    MHD_UNSIGNED_LONG_LONG wait_ms;

    (void)self->mhd.run(self->daemon);
    if (self->mhd.get_timeout(self->daemon, &wait_ms) == MHD_YES) {
        (void)uv_timer_start(&self->again, on_again, wait_ms, 0);
    }
    self->on_turn(self->owner);
}

static void on_again(uv_timer_t *timer)
{
    run_daemon(timer->data);
}

static void on_ready(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    run_daemon(poll->data);
}

void admin_http_perform(struct admin_http *self, const struct local_action *action)
{
    struct admin_call *call = self->calls;

    while (call != NULL && call->answer.client != action->client) {
        call = call->next;
    }
    if (call == NULL || action->type == LOCAL_READ) {
        return;
    }
    if (action->type == LOCAL_CLOSE) {
        call->answer.client = ADMIN_NO_CLIENT;
        call->answer.is_cut_off = true;
    }
    resume_call(call);
}

void admin_http_flush(struct admin_http *self)
{
    for (int i = 0; i < FLUSH_TURNS && self->daemon != NULL; i++) {
        (void)self->mhd.run(self->daemon);
    }
}

/* Decodes a URL. Text with %00 is replaced by an empty string, because it would otherwise be
 * truncated at the NUL and could match another resource. */
static size_t unescape(void *owner, struct MHD_Connection *connection, char *text)
{
    const struct admin_http *self = owner;

    (void)connection;
    if (strstr(text, "%00") != NULL) {
        text[0] = '\0';
    }
    return self->mhd.http_unescape(text);
}

static void watch_daemon(struct admin_http *self)
{
    int fd = self->mhd.get_daemon_info(self->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;

    (void)uv_poll_init(self->loop, &self->poll, fd);
    (void)uv_timer_init(self->loop, &self->again);
    (void)uv_timer_init(self->loop, &self->sweep);
    self->poll.data = self;
    self->again.data = self;
    self->sweep.data = self;
    (void)uv_poll_start(&self->poll, UV_READABLE, on_ready);
    (void)uv_timer_start(&self->sweep, on_sweep, SWEEP_MS, SWEEP_MS);
}

static int start_server(struct admin_http *self, struct error *err)
{
    int code = microhttpd_load(&self->mhd, err);

    if (code != 0) {
        return code;
    }
    self->daemon = self->mhd.start_daemon(
            MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_NO_LISTEN_SOCKET, 0, NULL, NULL,
            admin_request, self, MHD_OPTION_NOTIFY_CONNECTION, on_connection, self,
            MHD_OPTION_UNESCAPE_CALLBACK, unescape, self, MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1,
            MHD_OPTION_END);
    if (self->daemon == NULL) {
        return error_set(err, ERR_IO, "cannot start the HTTP server: %s", strerror(errno));
    }
    watch_daemon(self);
    return 0;
}

static bool has_room(void *owner)
{
    const struct admin_http *self = owner;

    return self->calls_count < ADMIN_CONNECTIONS_MAX;
}

/* Passes a connection to libmicrohttpd, which is started first if necessary. The library does not
 * accept connections itself, because it would spin while the process has no free descriptor. */
static void on_accepted(void *owner, int fd, const struct sockaddr *from)
{
    struct admin_http *self = owner;
    size_t size = sizeof(struct sockaddr_in6);
    struct error err;

    if (self->daemon == NULL && start_server(self, &err) != 0) {
        if (now_ms(self) >= self->next_failure_ms) {
            self->next_failure_ms = now_ms(self) + FAILURE_REPORT_MS;
            self->on_failed(self->owner, err.text);
        }
        (void)close(fd);
        return;
    }
    if (from->sa_family == AF_INET) {
        size = sizeof(struct sockaddr_in);
    }
    /* The library closes the descriptor even if this call fails. */
    (void)self->mhd.add_connection(self->daemon, fd, from, (socklen_t)size);
    run_daemon(self);
}

int admin_http_init(
        struct admin_http *self, uv_loop_t *loop, const struct addr *at, struct error *err)
{
    int fd = addr_posix_listen(at, &self->bound, err);
    uv_timeval64_t now;
    int code;

    if (fd < 0) {
        return fd;
    }
    self->accept = (struct shuffle_accept){
            .owner = self, .on_accepted = on_accepted, .has_room = has_room};
    code = shuffle_accept_init(&self->accept, loop, fd);
    if (code != 0) {
        (void)close(fd);
        return error_set(err, ERR_IO, "cannot accept connections: %s", uv_strerror(code));
    }
    (void)uv_gettimeofday(&now);
    self->start_s = (double)now.tv_sec + (double)now.tv_usec / 1e6;
    self->loop = loop;
    self->is_listening = true;
    return 0;
}

/* libmicrohttpd must not be stopped with suspended connections. */
static void stop_server(struct admin_http *self)
{
    for (struct admin_call *call = self->calls; call != NULL; call = call->next) {
        resume_call(call);
    }
    (void)uv_poll_stop(&self->poll);
    self->mhd.stop_daemon(self->daemon);
    self->daemon = NULL;
    admin_linger_close(&self->linger);
    uv_close((uv_handle_t *)&self->poll, NULL);
    uv_close((uv_handle_t *)&self->again, NULL);
    uv_close((uv_handle_t *)&self->sweep, NULL);
}

void admin_http_close(struct admin_http *self)
{
    if (self->daemon != NULL) {
        stop_server(self);
    }
    if (self->is_listening) {
        self->is_listening = false;
        shuffle_accept_close(&self->accept);
    }
}

void admin_http_abandon(const struct admin_http *self)
{
    for (const struct admin_call *call = self->calls; call != NULL; call = call->next) {
        (void)close(descriptor(call));
    }
}
