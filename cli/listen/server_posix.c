#include "cli/listen/server_posix.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "api/client_posix.h"
#include "base/list.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "cli/common/cmd.h"
#include "cli/formats/decompress.h"
#include "cli/listen/socket_posix.h"
#include "base/http/access_posix.h"
#include "node/monitor/answers/report_json.h"

/* A connection, with its current request.
 *
 *   IDLE ──header──► READING ──valid body──► SUBMITTED ──outcome──► ANSWERING ──sent──► IDLE
 *                       └────────── refusal, or /readyz ───────────────┘
 *
 * HEADER lies between IDLE and READING if the header arrives slowly. A timeout or an eviction leads
 * from any state but SUBMITTED to CLOSING, in which all input is discarded. */
struct server_client {
    struct server_client *next;
    struct server *server;
    struct MHD_Connection *connection;
    int fd;
    bool is_trusted; /* Its user may open the node's socket. This is unset if there is a token. */
    enum client_state {
        CLIENT_IDLE,
        CLIENT_HEADER,
        CLIENT_READING,
        CLIENT_SUBMITTED,
        CLIENT_ANSWERING,
        CLIENT_CLOSING,
    } state;
    struct intake_request request;
    uint64_t progress_ms; /* When the client last sent data or was answered. */
    uint64_t answered_bytes; /* How much the socket had received at the latest answer. */
    bool has_foreign_url; /* The URL is absolute, and has a host name other than localhost. */
    /* The status and the JSON of the answer. The status is 0 until the answer is known. */
    unsigned status;
    char *answer;
    const char *allowed_methods;
};

static bool has_request(const struct server_client *c)
{
    return c->state == CLIENT_READING || c->state == CLIENT_SUBMITTED ||
           c->state == CLIENT_ANSWERING;
}

/* Returns the header's value, or "" if the request lacks it. */
static const char *header(const struct server_client *c, const char *name)
{
    const char *value =
            c->server->mhd.lookup_connection_value(c->connection, MHD_HEADER_KIND, name);

    return value == NULL ? "" : value;
}

/* --- answers --- */

static size_t shared_part(size_t body_bytes)
{
    return body_bytes > SERVER_SMALL_BYTES ? body_bytes - SERVER_SMALL_BYTES : 0;
}

/* Returns the size of the allocation for a body. A large body grows in steps, because some
 * allocators copy it each time. All sizes from `size` up to the result have the same result. */
static size_t capacity_for(size_t size)
{
    size_t step = 1;

    while (8 * step < size) {
        step *= 2;
    }
    return (size + step - 1) / step * step;
}

static void drop_body(struct server_client *c)
{
    c->server->shared_bytes -= shared_part(c->request.body.size);
    free(c->request.body.data);
    c->request.body = (struct body){.data = NULL};
}

/* Chooses the answer, and takes ownership of `json`. */
static void decide(struct server_client *c, unsigned status, char *json)
{
    assert(c->status == 0);
    c->status = status;
    c->answer = xmalloc_check(json);
    drop_body(c);
}

static void refuse(struct server_client *c, unsigned status, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

static void refuse(struct server_client *c, unsigned status, const char *format, ...)
{
    struct error err;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(err.text, sizeof(err.text), format, args);
    va_end(args);
    refusals_add(&c->server->refusals, status, err.text);
    decide(c, status, report_error(err.text));
}

/* Returns the name of the header that HTTP requires with the answer's status, or NULL. */
static const char *required_header(const struct server_client *c, const char **value)
{
    if (c->status == MHD_HTTP_UNAUTHORIZED) {
        *value = "Bearer";
        return "WWW-Authenticate";
    }
    if (c->status == MHD_HTTP_METHOD_NOT_ALLOWED) {
        *value = c->allowed_methods;
        return "Allow";
    }
    return NULL;
}

static enum MHD_Result respond(struct server_client *c)
{
    struct server *s = c->server;
    size_t size = strlen(c->answer);
    const char *value = NULL;
    const char *name = required_header(c, &value);
    struct MHD_Response *response;
    enum MHD_Result result;

    c->answer[size] = '\n'; /* This replaces the NUL, so that curl prints a whole line. */
    response = xmalloc_check(
            s->mhd.create_response_from_buffer(size + 1, c->answer, MHD_RESPMEM_MUST_FREE));
    c->answer = NULL;
    (void)s->mhd.add_response_header(response, "Content-Type", "application/json");
    if (s->is_stopping || s->clients_count >= SERVER_CONNECTIONS_MAX) {
        (void)s->mhd.add_response_header(response, "Connection", "close");
    }
    if (name != NULL) {
        (void)s->mhd.add_response_header(response, name, value);
    }
    c->answered_bytes = socket_received_bytes(c->fd);
    c->state = CLIENT_ANSWERING;
    c->progress_ms = client_now_ms();
    c->request.deadline_ms = c->progress_ms + s->timeout_ms;
    result = s->mhd.queue_response(c->connection, c->status, response);
    s->mhd.destroy_response(response);
    return result;
}

/* Writes the answer directly to the socket, because libmicrohttpd cannot answer in the middle of a
 * request. The answer fits into the socket's buffer unless the client has stopped reading. */
static void respond_early(const struct server_client *c)
{
    const char *value = NULL;
    const char *name = required_header(c, &value);
    char required[64] = "";

    if (name != NULL) {
        (void)snprintf(required, sizeof(required), "%s: %s\r\n", name, value);
    }
    (void)dprintf(c->fd,
            "HTTP/1.1 %u %s\r\nConnection: close\r\nContent-Type: application/json\r\n"
            "Content-Length: %zu\r\n%s\r\n%s\n",
            c->status, c->server->mhd.get_reason_phrase_for(c->status), strlen(c->answer) + 1,
            required, c->answer);
}

/* Forgets the current request, if there is one, and enters the state IDLE or CLOSING. */
static void end_request(struct server_client *c, enum client_state state)
{
    /* The intake holds a submitted request until its outcome is known. */
    assert(c->state != CLIENT_SUBMITTED || c->status != 0);
    if (has_request(c)) {
        c->server->requests_count--;
    }
    drop_body(c);
    free(c->answer);
    c->answer = NULL;
    c->status = 0;
    c->state = state;
}

static void on_outcome(
        struct intake_request *request, enum intake_outcome outcome, const char *reason)
{
    struct server_client *c = request->owner;
    char json[64];

    switch (outcome) {
    case INTAKE_COMMITTED:
        (void)snprintf(
                json, sizeof(json), "{\"committed\":%llu}", (unsigned long long)request->records);
        decide(c, MHD_HTTP_OK, strdup(json));
        break;
    case INTAKE_TOO_LONG:
        refuse(c, MHD_HTTP_CONTENT_TOO_LARGE, "%s", reason);
        break;
    case INTAKE_SPLIT:
        refuse(c, MHD_HTTP_BAD_REQUEST, "%s", reason);
        break;
    case INTAKE_NOT_SENT:
        refuse(c, MHD_HTTP_SERVICE_UNAVAILABLE, "nothing was sent; %s", reason);
        break;
    case INTAKE_UNKNOWN:
        refuse(c, MHD_HTTP_GATEWAY_TIMEOUT, "the records may or may not be committed; %s", reason);
        break;
    }
    c->server->mhd.resume_connection(c->connection);
    c->server->must_run = true;
}

/* --- the header of a request --- */

/* Without a token, a request with an Origin is refused, because any web page can post to a local port. */
static bool is_allowed(const struct server_client *c)
{
    const struct server *s = c->server;

    if (s->token[0] != '\0') {
        return access_has_token(&s->mhd, c->connection, s->token);
    }
    return c->is_trusted && !c->has_foreign_url && access_is_direct(&s->mhd, c->connection) &&
           s->mhd.lookup_connection_value(c->connection, MHD_HEADER_KIND, "Origin") == NULL;
}

/* The reason may mention other nodes, so only a client that may send records gets it. */
static void answer_probe(struct server_client *c)
{
    const struct server *s = c->server;
    const char *reason = s->is_stopping ? "the listener is stopping" : s->intake.obstacle.text;

    if (!s->is_stopping && s->intake.state == INTAKE_RUNNING) {
        decide(c, MHD_HTTP_OK, strdup("{\"ready\":true}"));
    } else {
        decide(c, MHD_HTTP_SERVICE_UNAVAILABLE, report_error(is_allowed(c) ? reason : "not ready"));
    }
}

/* Reads one query parameter. The key is borrowed from libmicrohttpd until the request ends. */
static enum MHD_Result read_parameter(void *context, enum MHD_ValueKind kind, const char *name,
        size_t name_size, const char *value, size_t value_size)
{
    struct server_client *c = context;

    (void)kind;
    if (!bytes_equal_text(bytes_of(name, name_size), "key") || value == NULL ||
            c->request.body.has_key) {
        refuse(c, MHD_HTTP_BAD_REQUEST,
                "the only query parameter is key=KEY, and it may occur once");
        return MHD_NO;
    }
    c->request.body.has_key = true;
    c->request.body.key = bytes_of(value, value_size);
    return MHD_YES;
}

/* Returns true if the header begins with this word, in any case, and has nothing else but parameters. */
static bool header_is(const struct server_client *c, const char *name, const char *word)
{
    const char *value = header(c, name);
    size_t size = strcspn(value, "; \t");

    return size == strlen(word) && strncasecmp(value, word, size) == 0;
}

static bool is_encoded(const struct server_client *c)
{
    const char *content = header(c, "Content-Encoding");
    const char *transfer = header(c, "Transfer-Encoding");

    return (content[0] != '\0' && strcasecmp(content, "identity") != 0) ||
           (transfer[0] != '\0' && strcasecmp(transfer, "chunked") != 0);
}

static void refuse_compressed(struct server_client *c)
{
    refuse(c, MHD_HTTP_UNSUPPORTED_MEDIA_TYPE, "the body is compressed; send it uncompressed");
}

static void refuse_large(struct server_client *c)
{
    refuse(c, MHD_HTTP_CONTENT_TOO_LARGE,
            "the body exceeds the limit of %d MiB; divide its records among several requests",
            SERVER_BODY_BYTES >> 20);
}

static void begin_post(struct server_client *c)
{
    const struct server *s = c->server;
    bool has_access = is_allowed(c);

    if (!has_access && s->token[0] != '\0') {
        refuse(c, MHD_HTTP_UNAUTHORIZED,
                "this request needs the header \"Authorization: Bearer TOKEN\", with the token "
                "from --token-file");
    } else if (!c->is_trusted && !has_access) {
        refuse(c, MHD_HTTP_FORBIDDEN,
                "without --token-file, the listener accepts only users who may open the node's "
                "socket, and only if they stay connected until the answer");
    } else if (!has_access) {
        refuse(c, MHD_HTTP_FORBIDDEN,
                "without --token-file, the listener accepts only direct requests to localhost or a "
                "loopback address, and none from a proxy or a web page");
    } else if (s->is_stopping) {
        refuse(c, MHD_HTTP_SERVICE_UNAVAILABLE, "nothing was sent; the listener is stopping");
    } else if (is_encoded(c)) {
        refuse_compressed(c);
    } else if (strtoull(header(c, "Content-Length"), NULL, 10) > SERVER_BODY_BYTES) {
        refuse_large(c);
    } else {
        c->request.body.has_lines = header_is(c, "Content-Type", "application/x-ndjson") ||
                                    header_is(c, "Content-Type", "application/jsonl");
        (void)s->mhd.get_connection_values_n(
                c->connection, MHD_GET_ARGUMENT_KIND, read_parameter, c);
    }
}

/* Returns the path of a URL, which may be absolute, and sets `has_foreign_url`. */
static const char *read_url(struct server_client *c, const char *url)
{
    char host[256];
    size_t size;

    c->has_foreign_url = false;
    if (strncasecmp(url, "http://", strlen("http://")) != 0 &&
            strncasecmp(url, "https://", strlen("https://")) != 0) {
        return url;
    }
    url += strcspn(url, "/") + strlen("//");
    size = strcspn(url, "/");
    (void)snprintf(host, sizeof(host), "%.*s", (int)size, url);
    c->has_foreign_url = !access_is_safe_host(host) || memchr(url, '@', size) != NULL;
    return url[size] == '\0' ? "/" : url + size;
}

static void begin_request(struct server_client *c, const char *url, const char *method)
{
    const char *path = read_url(c, url);
    bool is_probe = strcmp(path, "/readyz") == 0;

    c->state = CLIENT_READING;
    c->server->requests_count++;
    c->request = (struct intake_request){.owner = c,
            .hurry_ms = c->progress_ms + c->server->timeout_ms / 2,
            .deadline_ms = c->progress_ms + c->server->timeout_ms};
    c->allowed_methods = is_probe ? "GET, HEAD" : "POST";
    if (!is_probe && strcmp(path, "/") != 0) {
        refuse(c, MHD_HTTP_NOT_FOUND, "there is no such resource; post records to /");
    } else if (is_probe && (strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0)) {
        answer_probe(c);
    } else if (!is_probe && strcmp(method, "POST") == 0) {
        begin_post(c);
    } else {
        refuse(c, MHD_HTTP_METHOD_NOT_ALLOWED, "this resource allows only %s", c->allowed_methods);
    }
}

/* --- the body of a request --- */

static void add_to_body(struct server_client *c, const char *data, size_t size)
{
    struct body *body = &c->request.body;
    size_t growth = shared_part(body->size + size) - shared_part(body->size);

    if (body->size + size > SERVER_BODY_BYTES) {
        refuse_large(c);
    } else if (c->server->shared_bytes + growth > SERVER_SHARED_BYTES) {
        refuse(c, MHD_HTTP_SERVICE_UNAVAILABLE,
                "nothing was sent; other requests already hold the limit of %d MiB, so try again "
                "later",
                SERVER_SHARED_BYTES >> 20);
    } else {
        c->server->shared_bytes += growth;
        if (body->size + size > capacity_for(body->size)) {
            body->data = xrealloc(body->data, capacity_for(body->size + size));
        }
        memcpy(body->data + body->size, data, size);
        body->size += size;
    }
}

static void submit(struct server_client *c)
{
    struct server *s = c->server;
    const struct send_input_options *input = &s->intake.options->files;
    struct intake_request *r = &c->request;
    struct error err;

    if (send_input_are_decompressed(input) &&
            decompress_detect(bytes_of(r->body.data, r->body.size), true) != COMPRESSION_NONE) {
        refuse_compressed(c);
    } else if (body_check(&input->rows, &r->body, &r->longest_bytes, &err) != 0) {
        refuse(c, MHD_HTTP_BAD_REQUEST, "%s", err.text);
    } else if (!input->accepts_binary && body_has_binary_lines(&input->rows, &r->body)) {
        refuse(c, MHD_HTTP_BAD_REQUEST, "%s",
                "the body is not text, but binary or damaged data; a listener accepts such lines "
                "only with --binary");
    } else {
        c->state = CLIENT_SUBMITTED;
        s->mhd.suspend_connection(c->connection);
        intake_submit(&s->intake, r);
    }
}

/* --- libmicrohttpd's callbacks --- */

/* This is called for the header, for each part of the body, at its end, and after the outcome. */
static enum MHD_Result on_request(void *owner, struct MHD_Connection *connection, const char *url,
        const char *method, const char *version, const char *data, size_t *data_bytes,
        void **context)
{
    const struct server *s = owner;
    struct server_client *c =
            s->mhd.get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)
                    ->socket_context;
    bool is_header = *context == NULL;

    (void)version;
    *context = c;
    c->progress_ms = client_now_ms();
    if (c->state == CLIENT_CLOSING) {
        bool has_ended = !is_header && *data_bytes == 0;

        *data_bytes = 0;
        return has_ended ? MHD_NO : MHD_YES;
    }
    if (is_header) {
        begin_request(c, url, method);
        return c->status != 0 && header_is(c, "Expect", "100-continue") ? respond(c) : MHD_YES;
    }
    if (*data_bytes > 0) {
        if (c->status == 0) {
            add_to_body(c, data, *data_bytes);
        }
        *data_bytes = 0;
        return MHD_YES;
    }
    if (c->status == 0) {
        submit(c);
    }
    return c->status == 0 ? MHD_YES : respond(c);
}

static void on_request_end(void *owner, struct MHD_Connection *connection, void **context,
        enum MHD_RequestTerminationCode code)
{
    struct server_client *c = *context;

    (void)owner;
    (void)connection;
    (void)code;
    *context = NULL;
    if (c == NULL || !has_request(c)) {
        return;
    }
    /* When libmicrohttpd resumes a connection, it may read first, and then abandons the request if
     * the client has closed its sending side. That client still awaits the outcome. */
    if (c->state == CLIENT_SUBMITTED) {
        respond_early(c);
    }
    end_request(c, CLIENT_IDLE);
}

static void on_connection(void *owner, struct MHD_Connection *connection, void **context,
        enum MHD_ConnectionNotificationCode code)
{
    struct server *s = owner;
    struct server_client *c = *context;

    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        c = xmalloc(sizeof(*c));
        *c = (struct server_client){.next = s->clients,
                .server = s,
                .connection = connection,
                .fd = s->mhd.get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)
                              ->connect_fd,
                .progress_ms = client_now_ms()};
        c->is_trusted =
                s->token[0] == '\0' && trust_check_connection(&s->trust, c->fd, false, NULL) == 0;
        s->clients = c;
        s->clients_count++;
        *context = c;
    } else {
        LIST_UNLINK(server_client, &s->clients, c, next);
        s->clients_count--;
        free(c);
    }
}

/* --- timeouts and eviction --- */

/* libmicrohttpd then sees the end of the connection, and closes it. */
static void disconnect(struct server_client *c)
{
    (void)shutdown(c->fd, SHUT_RDWR);
    end_request(c, CLIENT_CLOSING);
    c->request.deadline_ms = UINT64_MAX;
}

static bool is_sending(const struct server_client *c)
{
    return c->state == CLIENT_HEADER || c->state == CLIENT_READING;
}

static void evict(struct server_client *c)
{
    if (c->state == CLIENT_SUBMITTED) {
        if (c->status == 0) {
            intake_cancel(&c->server->intake, &c->request,
                    "the client has hung up, and all connections are in use");
        }
        return;
    }
    if (is_sending(c)) {
        if (c->status == 0) {
            refuse(c, MHD_HTTP_SERVICE_UNAVAILABLE,
                    "nothing was sent; the request is incomplete, and all connections are in use");
        }
        respond_early(c);
    }
    disconnect(c);
}

void server_evict(struct server *s, uint64_t now_ms)
{
    struct server_client *slowest = NULL;
    bool has_evicted = false;

    for (struct server_client *c = s->clients; c != NULL; c = c->next) {
        /* A client that has closed only its sending side still reads the answer that is queued. */
        if (c->state == CLIENT_CLOSING ||
                (c->state != CLIENT_ANSWERING && socket_has_hung_up(c->fd))) {
            evict(c);
            has_evicted = true;
        } else if (c->state != CLIENT_SUBMITTED &&
                   (slowest == NULL || c->progress_ms <= slowest->progress_ms)) {
            slowest = c;
        }
    }
    if (!has_evicted && slowest != NULL && now_ms >= slowest->progress_ms + SERVER_SILENT_MS) {
        evict(slowest);
    }
}

/* Starts the timeout of each idle client that has sent something since its latest answer. A sweep
 * follows any activity of the server, so an idle server never wakes up for one. */
static void find_incomplete_headers(struct server *s, uint64_t now_ms)
{
    if (now_ms < s->sweep_ms) {
        s->sweep_ms = MIN(s->sweep_ms, now_ms + SERVER_SWEEP_MS);
        return;
    }
    s->sweep_ms = UINT64_MAX;
    for (struct server_client *c = s->clients; c != NULL; c = c->next) {
        if (c->state == CLIENT_IDLE && socket_received_bytes(c->fd) > c->answered_bytes) {
            c->state = CLIENT_HEADER;
            c->request.deadline_ms = now_ms + s->timeout_ms;
        }
    }
}

static void time_out(struct server_client *c, uint64_t now_ms)
{
    char timeout[FORMAT_TEXT_BYTES];

    if (!is_sending(c)) {
        disconnect(c);
        return;
    }
    if (c->status == 0) {
        refuse(c, MHD_HTTP_REQUEST_TIMEOUT,
                "nothing was sent; the request did not arrive within %s, so send smaller requests, "
                "or raise the listener's --timeout",
                format_ms(c->server->timeout_ms, timeout));
    }
    respond_early(c);
    (void)shutdown(c->fd, SHUT_WR);
    end_request(c, CLIENT_CLOSING);
    c->request.deadline_ms = now_ms + SERVER_LINGER_MS;
}

/* Times out the clients that have not sent their request, or read its answer, in time. Returns the
 * time of the next call. */
static uint64_t expire_clients(struct server *s, uint64_t now_ms)
{
    uint64_t deadline_ms = UINT64_MAX;

    find_incomplete_headers(s, now_ms);
    for (struct server_client *c = s->clients; c != NULL; c = c->next) {
        if (c->state == CLIENT_IDLE || c->state == CLIENT_SUBMITTED) {
            continue;
        }
        if (now_ms >= c->request.deadline_ms) {
            time_out(c, now_ms);
        }
        deadline_ms = MIN(deadline_ms, c->request.deadline_ms);
    }
    return MIN(deadline_ms, s->sweep_ms);
}

/* --- the server --- */

static void log_refusals(struct server *s, uint64_t now_ms)
{
    struct error line;

    if (refusals_next_line(&s->refusals, now_ms, &line) && s->intake.options->shows_progress) {
        cmd_notice("%s", line.text);
    }
}

uint64_t server_advance(struct server *s, uint64_t now_ms)
{
    MHD_UNSIGNED_LONG_LONG wait_ms;
    uint64_t intake_ms;
    uint64_t deadline_ms;

    s->must_run = false;
    (void)s->mhd.run(s->daemon);
    intake_ms = intake_advance(&s->intake, now_ms);
    deadline_ms = expire_clients(s, now_ms);
    deadline_ms = MIN(deadline_ms, intake_ms);
    log_refusals(s, now_ms);
    deadline_ms = MIN(deadline_ms, refusals_deadline_ms(&s->refusals));
    if (s->mhd.get_timeout(s->daemon, &wait_ms) == MHD_YES) {
        deadline_ms = MIN(deadline_ms, now_ms + wait_ms);
    }
    return s->must_run ? now_ms : deadline_ms;
}

void server_add(struct server *s, int fd, const struct sockaddr *from, socklen_t from_size)
{
    /* The library closes the descriptor even if this call fails. */
    (void)s->mhd.add_connection(s->daemon, fd, from, from_size);
}

int server_init(struct server *s, struct error *err)
{
    if (microhttpd_load(&s->mhd, err) != 0) {
        return error_prefix(err, ERR_IO, "--listen needs the library libmicrohttpd: ");
    }
    s->intake.on_outcome = on_outcome;
    s->daemon =
            s->mhd.start_daemon(MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_NO_LISTEN_SOCKET,
                    0, NULL, NULL, on_request, s, MHD_OPTION_NOTIFY_CONNECTION, on_connection, s,
                    MHD_OPTION_NOTIFY_COMPLETED, on_request_end, s,
                    MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1, MHD_OPTION_END);
    if (s->daemon == NULL) {
        return error_set_system(err, ERR_IO, errno, "cannot start the HTTP server");
    }
    return s->mhd.get_daemon_info(s->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
}

void server_close(struct server *s)
{
    assert(s->requests_count == 0);
    log_refusals(s, s->refusals.next_line_ms);
    s->mhd.stop_daemon(s->daemon);
}
