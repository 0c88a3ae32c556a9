#include "node/http/http_uv.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/addr_posix.h"
#include "base/macros.h"
#include "node/http/call_uv.h"

enum {
    FLUSH_TURNS = 8,
    FAILURE_REPORT_MS = 60000,
};

static uint64_t now_ms(const struct admin_http *self)
{
    return uv_now(self->loop);
}

/* --- connections --- */

static void on_open(struct http_connection *c)
{
    const unsigned unacked_ms = ADMIN_ANSWER_MS;
    struct admin_call *call = (struct admin_call *)c;

    call->self = c->server->owner;
    call->answer.client = ADMIN_NO_CLIENT;
    c->is_last_request = true;
    c->deadline_ms = c->progress_ms + ADMIN_READ_MS;
    /* Detect a client whose host disappears without closing the connection. */
    (void)setsockopt(c->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &unacked_ms, sizeof(unacked_ms));
}

static void on_close(struct http_connection *c)
{
    struct admin_call *call = (struct admin_call *)c;
    struct admin_http *self = call->self;

    admin_answer_close(&call->answer, now_ms(self));
    self->streams_count -= call->answer.is_stream ? 1 : 0;
    free(call->body);
    shuffle_accept_resume(&self->accept);
}

/* An idle event stream gets a comment line instead of being closed, because only a failed write
 * reveals that the client of a suspended connection is gone. */
static void on_timeout(struct http_connection *c)
{
    struct admin_call *call = (struct admin_call *)c;

    if (call->answer.is_stream && c->is_suspended) {
        call->answer.separator = ":\n\n";
        c->deadline_ms = c->server->now_ms + ADMIN_ANSWER_MS;
        http_resume(c);
    } else {
        http_disconnect(c);
    }
}

static uint64_t patience_ms(const struct http_connection *c)
{
    ssize_t unread;
    char next;

    if (c->is_suspended) {
        return UINT64_MAX;
    }
    if (((const struct admin_call *)c)->is_answering) {
        return ADMIN_STALLED_MS;
    }
    unread = recv(c->fd, &next, 1, MSG_PEEK | MSG_DONTWAIT);
    if (unread > 0) {
        return UINT64_MAX;
    }
    return unread == 0 ? 0 : ADMIN_SILENT_MS;
}

static const struct http_handlers handlers = {
        .connection_bytes = sizeof(struct admin_call),
        .rejects_nul = true,
        .on_open = on_open,
        .on_header = admin_call_begin,
        .on_body = admin_call_add_body,
        .on_end = admin_call_end,
        .on_close = on_close,
        .on_timeout = on_timeout,
        .patience_ms = patience_ms,
        .evict = http_disconnect,
};

/* --- loop --- */

static bool has_room(void *owner)
{
    const struct admin_http *self = owner;

    return self->server.connections_count < ADMIN_CONNECTIONS_MAX;
}

static void on_timer(uv_timer_t *timer);

static void run_server(struct admin_http *self)
{
    uint64_t deadline_ms;

    http_run(&self->server, now_ms(self));
    deadline_ms = http_expire(&self->server);
    if (!has_room(self)) {
        http_evict(&self->server, now_ms(self));
        deadline_ms = MIN(deadline_ms, now_ms(self) + ADMIN_SILENT_MS);
    }
    if (deadline_ms != UINT64_MAX) {
        (void)uv_timer_start(&self->timer, on_timer, deadline_ms - now_ms(self), 0);
    }
    self->on_turn(self->owner);
}

static void on_timer(uv_timer_t *timer)
{
    run_server(timer->data);
}

static void on_ready(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    run_server(poll->data);
}

void admin_http_perform(struct admin_http *self, const struct local_action *action)
{
    struct admin_call *call = (struct admin_call *)self->server.connections;

    while (call != NULL && call->answer.client != action->client) {
        call = (struct admin_call *)call->http.next;
    }
    if (call == NULL || action->type == LOCAL_READ) {
        return;
    }
    if (action->type == LOCAL_CLOSE) {
        call->answer.client = ADMIN_NO_CLIENT;
        call->answer.is_cut_off = true;
    }
    if (call->http.is_suspended) {
        http_resume(&call->http);
        (void)uv_timer_start(&self->timer, on_timer, 0, 0);
    }
}

void admin_http_flush(struct admin_http *self)
{
    for (int i = 0; i < FLUSH_TURNS && self->server.daemon != NULL; i++) {
        http_run(&self->server, now_ms(self));
    }
}

static int start_server(struct admin_http *self, struct error *err)
{
    int fd;

    self->server = (struct http_server){.handlers = &handlers, .owner = self};
    fd = http_start(&self->server, err);
    if (fd < 0) {
        return fd;
    }
    (void)uv_poll_init(self->loop, &self->poll, fd);
    (void)uv_timer_init(self->loop, &self->timer);
    self->poll.data = self;
    self->timer.data = self;
    (void)uv_poll_start(&self->poll, UV_READABLE, on_ready);
    return 0;
}

static void on_accepted(void *owner, int fd, const struct sockaddr *from)
{
    struct admin_http *self = owner;
    struct error err;

    if (self->server.daemon == NULL && start_server(self, &err) != 0) {
        if (now_ms(self) >= self->next_failure_ms) {
            self->next_failure_ms = now_ms(self) + FAILURE_REPORT_MS;
            self->on_failed(self->owner, err.text);
        }
        (void)close(fd);
        return;
    }
    http_add(&self->server, now_ms(self), fd, from);
    run_server(self);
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

void admin_http_close(struct admin_http *self)
{
    if (self->server.daemon != NULL) {
        uv_close((uv_handle_t *)&self->poll, NULL);
        uv_close((uv_handle_t *)&self->timer, NULL);
        http_stop(&self->server);
    }
    if (self->is_listening) {
        self->is_listening = false;
        shuffle_accept_close(&self->accept);
    }
}

void admin_http_abandon(const struct admin_http *self)
{
    for (const struct http_connection *c = self->server.connections; c != NULL; c = c->next) {
        (void)close(c->fd);
    }
}
