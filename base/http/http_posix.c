#include "base/http/http_posix.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>

#include "base/list.h"
#include "base/macros.h"
#include "base/text/write_json.h"
#include "base/xmalloc.h"

enum {
    JSON_BYTES = 2 * sizeof(struct error), /* The size of the longest quoted error message. */
};

/* --- requests --- */

const char *http_header(const struct http_connection *c, const char *name)
{
    return c->server->mhd.lookup_connection_value(c->mhd, MHD_HEADER_KIND, name);
}

bool http_header_is(const struct http_connection *c, const char *name, const char *word)
{
    const char *value = http_header(c, name);
    size_t size = strlen(word);

    return value != NULL && strcspn(value, "; \t") == size && strncasecmp(value, word, size) == 0;
}

void http_suspend(struct http_connection *c)
{
    c->is_suspended = true;
    c->server->mhd.suspend_connection(c->mhd);
}

void http_resume(struct http_connection *c)
{
    if (c->is_suspended) {
        c->is_suspended = false;
        c->server->mhd.resume_connection(c->mhd);
        c->server->must_run = true;
    }
}

/* --- responses --- */

char *http_error_json(const char *sentence)
{
    char quoted[JSON_BYTES];
    size_t size = sizeof("{\"error\":}") +
                  strlen(json_quote(bytes_text(sentence), quoted, sizeof(quoted)));
    char *json = xmalloc(size);

    (void)snprintf(json, size, "{\"error\":%s}", quoted);
    return json;
}

/* Returns the name of the header that HTTP requires with this status, or NULL. */
static const char *required_header(
        const struct http_connection *c, unsigned status, const char **value)
{
    if (status == MHD_HTTP_UNAUTHORIZED) {
        *value = "Bearer";
        return "WWW-Authenticate";
    }
    *value = c->allowed_methods;
    return status == MHD_HTTP_METHOD_NOT_ALLOWED ? "Allow" : NULL;
}

enum MHD_Result http_respond(
        struct http_connection *c, unsigned status, const char *type, struct MHD_Response *response)
{
    const struct microhttpd *mhd = &c->server->mhd;
    const char *value;
    const char *name = required_header(c, status, &value);
    enum MHD_Result result;

    (void)mhd->add_response_header(response, "Content-Type", type);
    (void)mhd->add_response_header(response, "Cache-Control", "no-store");
    (void)mhd->add_response_header(response, "X-Content-Type-Options", "nosniff");
    if (c->is_last_request) {
        (void)mhd->add_response_header(response, "Connection", "close");
    }
    if (name != NULL) {
        (void)mhd->add_response_header(response, name, value);
    }
    c->progress_ms = c->server->now_ms;
    result = mhd->queue_response(c->mhd, status, response);
    mhd->destroy_response(response);
    return result;
}

enum MHD_Result http_respond_json(struct http_connection *c, unsigned status, const char *json)
{
    size_t size = strlen(json) + 1;
    char *line = memcpy(xmalloc(size), json, size);

    line[size - 1] = '\n';
    return http_respond(c, status, "application/json",
            xmalloc_check(
                    c->server->mhd.create_response_from_buffer(size, line, MHD_RESPMEM_MUST_FREE)));
}

void http_respond_early(const struct http_connection *c, unsigned status, const char *json)
{
    const char *value;
    const char *name = required_header(c, status, &value);
    char required[64] = "";
    char text[JSON_BYTES + 256];

    if (name != NULL) {
        (void)snprintf(required, sizeof(required), "%s: %s\r\n", name, value);
    }
    (void)snprintf(text, sizeof(text),
            "HTTP/1.1 %u %s\r\nConnection: close\r\nContent-Type: application/json\r\n"
            "Content-Length: %zu\r\n%s\r\n%s\n",
            status, c->server->mhd.get_reason_phrase_for(status), strlen(json) + 1, required, json);
    (void)send(c->fd, text, strlen(text), MSG_NOSIGNAL);
}

/* --- timeouts and eviction --- */

void http_linger(struct http_connection *c, uint64_t linger_ms)
{
    (void)shutdown(c->fd, SHUT_WR);
    c->is_closing = true;
    c->deadline_ms = c->server->now_ms + linger_ms;
}

/* libmicrohttpd then sees the end of the connection, and closes it. */
void http_disconnect(struct http_connection *c)
{
    (void)shutdown(c->fd, SHUT_RDWR);
    c->is_closing = true;
    c->deadline_ms = UINT64_MAX;
    http_resume(c);
}

void http_evict(struct http_server *s, uint64_t now_ms)
{
    struct http_connection *slowest = NULL;
    bool has_evicted = false;

    s->now_ms = now_ms;
    for (struct http_connection *c = s->connections; c != NULL; c = c->next) {
        uint64_t patience_ms = c->is_closing ? 0 : s->handlers->patience_ms(c);

        if (patience_ms == 0) {
            s->handlers->evict(c);
            has_evicted = true;
        } else if (now_ms - c->progress_ms >= patience_ms &&
                   (slowest == NULL || c->progress_ms <= slowest->progress_ms)) {
            slowest = c;
        }
    }
    if (!has_evicted && slowest != NULL) {
        s->handlers->evict(slowest);
    }
}

uint64_t http_expire(struct http_server *s)
{
    uint64_t deadline_ms = UINT64_MAX;
    MHD_UNSIGNED_LONG_LONG wait_ms;

    if (s->mhd.get_timeout(s->daemon, &wait_ms) == MHD_YES) {
        deadline_ms = s->now_ms + wait_ms;
    }
    for (struct http_connection *c = s->connections; c != NULL; c = c->next) {
        if (s->now_ms >= c->deadline_ms && c->is_closing) {
            http_disconnect(c);
        } else if (s->now_ms >= c->deadline_ms) {
            s->handlers->on_timeout(c);
        }
        deadline_ms = MIN(deadline_ms, c->deadline_ms);
    }
    return s->must_run ? s->now_ms : deadline_ms;
}

/* --- libmicrohttpd's callbacks --- */

/* This is called for the header, for each part of the body, at its end, and after a resumption. */
static enum MHD_Result on_request(void *server, struct MHD_Connection *connection, const char *url,
        const char *method, const char *version, const char *data, size_t *data_bytes,
        void **context)
{
    const struct http_server *s = server;
    struct http_connection *c =
            s->mhd.get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)
                    ->socket_context;
    struct bytes part = bytes_of(data, *data_bytes);
    bool is_header = *context == NULL;

    (void)version;
    *context = c;
    *data_bytes = 0;
    if (c->is_closing) {
        return is_header || part.size > 0 ? MHD_YES : MHD_NO;
    }
    c->progress_ms = s->now_ms;
    if (is_header) {
        return s->handlers->on_header(c, url, method);
    }
    if (part.size == 0) {
        return s->handlers->on_end(c, url);
    }
    s->handlers->on_body(c, part);
    return MHD_YES;
}

static void on_finished(void *server, struct MHD_Connection *connection, void **context,
        enum MHD_RequestTerminationCode code)
{
    const struct http_server *s = server;

    (void)connection;
    (void)code;
    if (*context != NULL && s->handlers->on_finished != NULL) {
        s->handlers->on_finished(*context);
    }
    *context = NULL;
}

static void on_connection(void *server, struct MHD_Connection *connection, void **context,
        enum MHD_ConnectionNotificationCode code)
{
    struct http_server *s = server;
    struct http_connection *c = *context;

    if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
        LIST_UNLINK(http_connection, &s->connections, c, next);
        s->connections_count--;
        if (s->handlers->on_close != NULL) {
            s->handlers->on_close(c);
        }
        free(c);
        return;
    }
    c = xcalloc(1, s->handlers->connection_bytes);
    *c = (struct http_connection){.next = s->connections,
            .server = s,
            .mhd = connection,
            .fd = s->mhd.get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)
                          ->connect_fd,
            .progress_ms = s->now_ms,
            .deadline_ms = UINT64_MAX};
    s->connections = c;
    s->connections_count++;
    *context = c;
    s->handlers->on_open(c);
}

static size_t unescape(void *server, struct MHD_Connection *connection, char *text)
{
    const struct http_server *s = server;

    (void)connection;
    if (s->handlers->rejects_nul && strstr(text, "%00") != NULL) {
        text[0] = '\0';
    }
    return s->mhd.http_unescape(text);
}

/* --- the server --- */

int http_start(struct http_server *s, struct error *err)
{
    if (microhttpd_load(&s->mhd, err) != 0) {
        return error_prefix(err, ERR_IO, "cannot load the library libmicrohttpd: ");
    }
    s->daemon =
            s->mhd.start_daemon(MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_NO_LISTEN_SOCKET,
                    0, NULL, NULL, on_request, s, MHD_OPTION_NOTIFY_CONNECTION, on_connection, s,
                    MHD_OPTION_NOTIFY_COMPLETED, on_finished, s, MHD_OPTION_UNESCAPE_CALLBACK,
                    unescape, s, MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1, MHD_OPTION_END);
    if (s->daemon == NULL) {
        return error_set_system(err, ERR_IO, errno, "cannot start the HTTP server");
    }
    return s->mhd.get_daemon_info(s->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
}

/* libmicrohttpd must not be stopped with suspended connections. */
void http_stop(struct http_server *s)
{
    for (struct http_connection *c = s->connections; c != NULL; c = c->next) {
        http_resume(c);
    }
    s->mhd.stop_daemon(s->daemon);
    s->daemon = NULL;
}

/* The library closes the descriptor even if this call fails. */
void http_add(struct http_server *s, uint64_t now_ms, int fd, const struct sockaddr *from)
{
    size_t size =
            from->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);

    s->now_ms = now_ms;
    (void)s->mhd.add_connection(s->daemon, fd, from, (socklen_t)size);
}

void http_run(struct http_server *s, uint64_t now_ms)
{
    s->now_ms = now_ms;
    s->must_run = false;
    (void)s->mhd.run(s->daemon);
}
