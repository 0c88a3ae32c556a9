/* The HTTP server of `weft send --listen`: base/http/http_posix.h, driven by the command's loop.
 *
 * A request that is refused is still read to its end, and its body is discarded. Answering earlier
 * would close the connection, and a client that is still sending would see a reset instead of the
 * answer. Only a client that has sent `Expect: 100-continue` is refused at once. A request that
 * does not arrive in time is answered at its deadline, with a lingering close.
 *
 * Bounds. The first SERVER_SMALL_BYTES of each body are always accepted, so that large and slow
 * uploads cannot block ordinary requests. All other bytes share SERVER_SHARED_BYTES until their
 * requests are answered. When all connections are in use, further clients wait in the listen
 * backlog, and the server makes room for them: it closes each connection after its answer, and
 * evicts clients that have hung up or are silent. */
#define _GNU_SOURCE /* POLLRDHUP */
#include "connectors/listen/listen_posix.h"

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/socket.h>

/* The struct tcp_info of glibc lacks the byte counters, and musl lacks the kernel's headers. */
#ifdef __GLIBC__
#include <linux/tcp.h>
#else
#include <netinet/tcp.h>
#endif

#include "api/client_posix.h"
#include "base/addr_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/http/access_posix.h"
#include "base/http/http_posix.h"
#include "base/keyring.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/trust_posix.h"
#include "base/xmalloc.h"
#include "conf/conf.h"
#include "conf/key_file_posix.h"
#include "connectors/common/cmd.h"
#include "connectors/formats/decompress.h"
#include "connectors/listen/intake_posix.h"

enum {
    SERVER_CONNECTIONS_MAX = 512,
    SERVER_BODY_BYTES = 16 << 20,
    SERVER_SMALL_BYTES = 64 << 10,
    SERVER_SHARED_BYTES = 64 << 20,
    /* A client can be evicted after it has been silent for this long. A program that opens many
     * connections at once can need seconds until it uses them. */
    SERVER_SILENT_MS = 5000,
    /* After an early answer, the rest of the request is read and discarded for this long. */
    SERVER_LINGER_MS = 30000,
    /* An incomplete header is noticed within this time, and its timeout begins then. */
    SERVER_SWEEP_MS = 250,
    /* This leaves time for the node's explanation of a stall, which comes after ten seconds. */
    DEFAULT_TIMEOUT_MS = 15000,
    /* How long waiting clients are left in the backlog after there was no room for one. */
    ACCEPT_PAUSE_MS = 10,
    LOG_INTERVAL_MS = 1000, /* The refusals within this time share one line of the log. */
};

struct server {
    char token[CONF_TOKEN_BYTES]; /* If it is empty, `trust` decides. */
    struct trust trust;
    uint64_t timeout_ms;
    bool is_stopping; /* A signal has arrived, so new requests are refused. */
    int http_fd; /* It becomes readable when server_advance has work. */
    int listen_fd; /* This and `stop_fd` are -1 after the first signal. */
    int stop_fd;
    uint64_t accept_ms; /* No connection is accepted before this time. */

    struct intake intake;
    struct http_server http;
    size_t requests_count; /* The requests that have begun, and whose answers are not sent yet. */
    size_t shared_bytes;
    uint64_t sweep_ms; /* When to look for incomplete headers, or UINT64_MAX. */
    uint64_t refusals_count; /* The refusals that have not been logged yet. */
    struct error latest_refusal;
    uint64_t log_ms; /* No refusal is logged before this time. */
};

/* A connection, with its current request.
 *
 *   IDLE ──header──► READING ──valid body──► SUBMITTED ──outcome──► ANSWERING ──sent──► IDLE
 *                       └────────── refusal, or /readyz ───────────────┘
 *
 * HEADER lies between IDLE and READING if the header arrives slowly. A timeout or an eviction leads
 * from any state but SUBMITTED to IDLE, and closes the connection. */
struct server_client {
    struct http_connection http;
    struct server *server;
    bool is_trusted; /* Its user may open the node's socket. This is unset if there is a token. */
    enum client_state {
        CLIENT_IDLE,
        CLIENT_HEADER,
        CLIENT_READING,
        CLIENT_SUBMITTED,
        CLIENT_ANSWERING,
    } state;
    struct intake_request request;
    uint64_t answered_bytes; /* How much the socket had received at the latest answer. */
    bool has_foreign_url; /* The URL is absolute, and has a host name other than localhost. */
    /* The status and the JSON of the answer. The status is 0 until the answer is known. */
    unsigned status;
    char *answer;
};

static bool has_request(const struct server_client *c)
{
    return c->state == CLIENT_READING || c->state == CLIENT_SUBMITTED ||
           c->state == CLIENT_ANSWERING;
}

/* libmicrohttpd reports a request only when its header is complete, so the kernel is asked how many
 * bytes have arrived. Returns 0 if the kernel does not count them. */
static uint64_t received_bytes(int fd)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof(info);

    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size);
    return info.tcpi_bytes_received;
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
    c->server->refusals_count++;
    (void)error_set(&c->server->latest_refusal, 0, "status %u: %s", status, err.text);
    decide(c, status, http_error_json(err.text));
}

static enum MHD_Result respond(struct server_client *c)
{
    const struct server *s = c->server;

    c->answered_bytes = received_bytes(c->http.fd);
    c->state = CLIENT_ANSWERING;
    c->http.is_last_request = s->is_stopping || s->http.connections_count >= SERVER_CONNECTIONS_MAX;
    c->http.deadline_ms = s->http.now_ms + s->timeout_ms;
    return http_respond_json(&c->http, c->status, c->answer);
}

/* Forgets the current request, if there is one. */
static void end_request(struct server_client *c)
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
    c->state = CLIENT_IDLE;
    c->http.deadline_ms = UINT64_MAX;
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
    http_resume(&c->http);
}

/* --- the header of a request --- */

/* Without a token, a request with an Origin is refused, because any web page can post to a local
 * port. */
static bool is_allowed(const struct server_client *c)
{
    const struct server *s = c->server;

    if (s->token[0] != '\0') {
        return access_has_token(&c->http, s->token);
    }
    return c->is_trusted && !c->has_foreign_url && access_is_direct(&c->http) &&
           http_header(&c->http, "Origin") == NULL;
}

/* The reason may mention other nodes, so only a client that may send records gets it. */
static void answer_probe(struct server_client *c)
{
    const struct server *s = c->server;
    const char *reason = s->is_stopping ? "the listener is stopping" : s->intake.obstacle.text;

    if (!s->is_stopping && s->intake.state == INTAKE_RUNNING) {
        decide(c, MHD_HTTP_OK, strdup("{\"ready\":true}"));
    } else {
        decide(c, MHD_HTTP_SERVICE_UNAVAILABLE,
                http_error_json(is_allowed(c) ? reason : "not ready"));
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

static bool is_encoded(const struct server_client *c)
{
    const char *content = http_header(&c->http, "Content-Encoding");
    const char *transfer = http_header(&c->http, "Transfer-Encoding");

    return (content != NULL && content[0] != '\0' && strcasecmp(content, "identity") != 0) ||
           (transfer != NULL && transfer[0] != '\0' && strcasecmp(transfer, "chunked") != 0);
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
    const char *length = http_header(&c->http, "Content-Length");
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
    } else if (length != NULL && strtoull(length, NULL, 10) > SERVER_BODY_BYTES) {
        refuse_large(c);
    } else {
        c->request.body.has_lines =
                http_header_is(&c->http, "Content-Type", "application/x-ndjson") ||
                http_header_is(&c->http, "Content-Type", "application/jsonl");
        (void)s->http.mhd.get_connection_values_n(
                c->http.mhd, MHD_GET_ARGUMENT_KIND, read_parameter, c);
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

static enum MHD_Result on_header(struct http_connection *http, const char *url, const char *method)
{
    struct server_client *c = (struct server_client *)http;
    const char *path = read_url(c, url);
    bool is_probe = strcmp(path, "/readyz") == 0;

    c->state = CLIENT_READING;
    c->server->requests_count++;
    c->request = (struct intake_request){.owner = c,
            .hurry_ms = http->progress_ms + c->server->timeout_ms / 2,
            .deadline_ms = http->progress_ms + c->server->timeout_ms};
    http->deadline_ms = c->request.deadline_ms;
    http->allowed_methods = is_probe ? "GET, HEAD" : "POST";
    if (!is_probe && strcmp(path, "/") != 0) {
        refuse(c, MHD_HTTP_NOT_FOUND, "there is no such resource; post records to /");
    } else if (is_probe && (strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0)) {
        answer_probe(c);
    } else if (!is_probe && strcmp(method, "POST") == 0) {
        begin_post(c);
    } else {
        refuse(c, MHD_HTTP_METHOD_NOT_ALLOWED, "this resource allows only %s",
                http->allowed_methods);
    }
    return c->status != 0 && http_header_is(http, "Expect", "100-continue") ? respond(c) : MHD_YES;
}

/* --- the body of a request --- */

static void on_body(struct http_connection *http, struct bytes part)
{
    struct server_client *c = (struct server_client *)http;
    struct body *body = &c->request.body;
    size_t size = body->size + part.size;
    size_t growth = shared_part(size) - shared_part(body->size);

    if (c->status != 0) {
        return;
    }
    if (size > SERVER_BODY_BYTES) {
        refuse_large(c);
    } else if (c->server->shared_bytes + growth > SERVER_SHARED_BYTES) {
        refuse(c, MHD_HTTP_SERVICE_UNAVAILABLE,
                "nothing was sent; other requests already hold the limit of %d MiB, so try again "
                "later",
                SERVER_SHARED_BYTES >> 20);
    } else {
        c->server->shared_bytes += growth;
        if (size > capacity_for(body->size)) {
            body->data = xrealloc(body->data, capacity_for(size));
        }
        memcpy(body->data + body->size, part.data, part.size);
        body->size = size;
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
    } else if (body_check(&input->rows, &r->body, &err) != 0 ||
               (!input->accepts_binary && body_check_text(&input->rows, &r->body, &err) != 0)) {
        refuse(c, MHD_HTTP_BAD_REQUEST, "%s", err.text);
    } else {
        c->state = CLIENT_SUBMITTED;
        c->http.deadline_ms = UINT64_MAX; /* The intake enforces the request's deadline. */
        http_suspend(&c->http);
        intake_submit(&s->intake, r);
    }
}

static enum MHD_Result on_end(struct http_connection *http, const char *url)
{
    struct server_client *c = (struct server_client *)http;

    (void)url;
    if (c->status == 0) {
        submit(c);
    }
    return c->status == 0 ? MHD_YES : respond(c);
}

static void on_finished(struct http_connection *http)
{
    struct server_client *c = (struct server_client *)http;

    /* When libmicrohttpd resumes a connection, it may read first, and then abandons the request if
     * the client has closed its sending side. That client still awaits the outcome. */
    if (c->state == CLIENT_SUBMITTED) {
        http_respond_early(http, c->status, c->answer);
    }
    if (has_request(c)) {
        end_request(c);
    }
}

/* --- connections, timeouts and eviction --- */

static void on_open(struct http_connection *http)
{
    struct server_client *c = (struct server_client *)http;
    struct server *s = http->server->owner;

    c->server = s;
    c->is_trusted =
            s->token[0] == '\0' && trust_check_connection(&s->trust, http->fd, false, NULL) == 0;
}

static bool is_sending(const struct server_client *c)
{
    return c->state == CLIENT_HEADER || c->state == CLIENT_READING;
}

/* A closed connection and a closed sending side look the same. A client that has closed only its
 * sending side still reads the answer that is queued. */
static uint64_t patience_ms(const struct http_connection *http)
{
    const struct server_client *c = (const struct server_client *)http;
    /* libmicrohttpd does not watch a suspended connection. */
    struct pollfd hangup = {.fd = http->fd, .events = POLLRDHUP};

    if (c->state != CLIENT_ANSWERING && poll(&hangup, 1, 0) == 1) {
        return 0;
    }
    return c->state == CLIENT_SUBMITTED ? UINT64_MAX : SERVER_SILENT_MS;
}

static void evict(struct http_connection *http)
{
    struct server_client *c = (struct server_client *)http;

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
        http_respond_early(http, c->status, c->answer);
    }
    end_request(c);
    http_disconnect(http);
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
    for (struct http_connection *http = s->http.connections; http != NULL; http = http->next) {
        struct server_client *c = (struct server_client *)http;

        if (c->state == CLIENT_IDLE && !http->is_closing &&
                received_bytes(http->fd) > c->answered_bytes) {
            c->state = CLIENT_HEADER;
            http->deadline_ms = now_ms + s->timeout_ms;
        }
    }
}

/* Handles a client that has not sent its request, or read its answer, in time. */
static void on_timeout(struct http_connection *http)
{
    struct server_client *c = (struct server_client *)http;
    char timeout[FORMAT_TEXT_BYTES];

    if (!is_sending(c)) {
        evict(http);
        return;
    }
    if (c->status == 0) {
        refuse(c, MHD_HTTP_REQUEST_TIMEOUT,
                "nothing was sent; the request did not arrive within %s, so send smaller requests, "
                "or raise the listener's --timeout",
                format_ms(c->server->timeout_ms, timeout));
    }
    http_respond_early(http, c->status, c->answer);
    end_request(c);
    http_linger(http, SERVER_LINGER_MS);
}

static const struct http_handlers handlers = {
        .connection_bytes = sizeof(struct server_client),
        .on_open = on_open,
        .on_header = on_header,
        .on_body = on_body,
        .on_end = on_end,
        .on_finished = on_finished,
        .on_timeout = on_timeout,
        .patience_ms = patience_ms,
        .evict = evict,
};

/* --- the server --- */

static uint64_t log_deadline_ms(const struct server *s)
{
    return s->refusals_count > 0 && s->intake.options->shows_progress ? s->log_ms : UINT64_MAX;
}

static void log_refusals(struct server *s, uint64_t now_ms)
{
    char count[FORMAT_TEXT_BYTES];

    if (now_ms < log_deadline_ms(s)) {
        return;
    }
    if (s->refusals_count == 1) {
        cmd_notice("a request failed with %s", s->latest_refusal.text);
    } else {
        cmd_notice("%s requests failed, the latest with %s", format_count(s->refusals_count, count),
                s->latest_refusal.text);
    }
    s->refusals_count = 0;
    s->log_ms = now_ms + LOG_INTERVAL_MS;
}

/* Does all that is possible without waiting, and returns the time of the next call. */
static uint64_t server_advance(struct server *s, uint64_t now_ms)
{
    uint64_t intake_ms;
    uint64_t http_ms;

    http_run(&s->http, now_ms);
    intake_ms = intake_advance(&s->intake, now_ms);
    find_incomplete_headers(s, now_ms);
    http_ms = http_expire(&s->http);
    log_refusals(s, now_ms);
    return MIN(MIN(intake_ms, http_ms), MIN(s->sweep_ms, log_deadline_ms(s)));
}

static void accept_client(struct server *s, uint64_t now_ms)
{
    struct sockaddr_storage from;
    socklen_t size = sizeof(from);
    bool is_full = s->http.connections_count >= SERVER_CONNECTIONS_MAX;
    int fd = is_full ? -1 : accept(s->listen_fd, (struct sockaddr *)&from, &size);

    if (fd >= 0) {
        http_add(&s->http, now_ms, fd, (struct sockaddr *)&from);
    } else if (is_full || (errno != EAGAIN && errno != ECONNABORTED)) {
        /* There is no free connection, descriptor or memory. */
        http_evict(&s->http, now_ms);
        s->accept_ms = now_ms + ACCEPT_PAUSE_MS;
    }
}

/* Stops accepting requests. A second signal ends the process at once. */
static void begin_stop(struct server *s)
{
    (void)cmd_accept_signal(s->stop_fd);
    descriptor_close(&s->listen_fd);
    s->stop_fd = -1;
    s->is_stopping = true;
}

static void wait_and_accept(struct server *s, uint64_t now_ms, uint64_t deadline_ms)
{
    struct weft_poll source = weft_source_poll(s->intake.source);
    bool is_paused = now_ms < s->accept_ms;
    struct pollfd fds[] = {
            {s->stop_fd, POLLIN, 0},
            {is_paused ? -1 : s->listen_fd, POLLIN, 0},
            {s->http_fd, POLLIN, 0},
            {source.fd, source.events, 0},
    };

    if (is_paused && s->accept_ms < deadline_ms) {
        deadline_ms = s->accept_ms;
    }
    if (poll(fds, COUNT_OF(fds), client_remaining_ms(deadline_ms)) <= 0) {
        return;
    }
    if (fds[0].revents != 0) {
        begin_stop(s);
    } else if (fds[1].revents != 0) {
        accept_client(s, client_now_ms());
    }
}

/* Serves requests until a signal has arrived and all of them are answered. */
static void serve(struct server *s)
{
    for (;;) {
        uint64_t now_ms = client_now_ms();
        uint64_t deadline_ms = server_advance(s, now_ms);

        if (s->is_stopping && s->requests_count == 0) {
            return;
        }
        wait_and_accept(s, now_ms, deadline_ms);
    }
}

static bool parse_address(const char *text, struct addr *at)
{
    static const char name[] = "localhost:";
    char numeric[ADDR_TEXT_BYTES];

    if (strncmp(text, name, sizeof(name) - 1) == 0) {
        (void)snprintf(numeric, sizeof(numeric), "127.0.0.1:%.20s", text + sizeof(name) - 1);
        return addr_parse(bytes_text(numeric), at);
    }
    return addr_parse(bytes_text(text), at);
}

/* Reads the token, and opens the listening socket. Returns an exit code. */
static int open_socket(
        struct server *s, const char *address, const char *token_file, struct addr *bound)
{
    struct addr at;
    struct error err;

    if (!parse_address(address, &at)) {
        return cmd_fail(CMD_EXIT_USAGE,
                "--listen must be an IP address and a port, such as 127.0.0.1:8080, but is \"%s\"",
                address);
    }
    if (token_file == NULL && !addr_is_loopback(&at)) {
        return cmd_fail(CMD_EXIT_USAGE,
                "other machines could send records to %s; add --token-file FILE, or listen on "
                "127.0.0.1",
                address);
    }
    if (token_file == NULL && !s->trust.knows_tcp) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "any user could send records to %s, because %s; add --token-file FILE", address,
                trust_obstacle(&s->trust));
    }
    if (token_file != NULL && key_file_read_token(token_file, s->token, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "--token-file: \"%s\" %s",
                key_file_shown_name(token_file), err.text);
    }
    s->listen_fd = addr_posix_listen(&at, bound, &err);
    return s->listen_fd < 0 ? cmd_fail(CMD_EXIT_FAILURE, "%s", err.text) : CMD_EXIT_DONE;
}

static int run(struct server *s, const struct addr *bound)
{
    char address[ADDR_TEXT_BYTES];
    struct error err;

    s->http_fd = http_start(&s->http, &err);
    if (s->http_fd < 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    s->stop_fd = cmd_catch_signals();
    if (s->intake.options->shows_progress) {
        cmd_notice("listening on http://%s", addr_format(bound, address));
    }
    serve(s);
    assert(s->requests_count == 0);
    log_refusals(s, s->log_ms);
    http_stop(&s->http);
    if (intake_close(&s->intake, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    return CMD_EXIT_DONE;
}

int listen_run(const struct send_options *options, const char *address, const char *token_file,
        uint64_t timeout_ms)
{
    struct server s = {.timeout_ms = timeout_ms != 0 ? timeout_ms : DEFAULT_TIMEOUT_MS,
            .intake = {.options = options, .on_outcome = on_outcome},
            .http = {.handlers = &handlers, .owner = &s}};
    struct addr bound;
    int code;

    trust_init(&s.trust, options->socket);
    code = open_socket(&s, address, token_file, &bound);
    if (code == CMD_EXIT_DONE) {
        code = run(&s, &bound);
    }
    trust_close(&s.trust);
    keyring_wipe(s.token, sizeof(s.token));
    return code;
}
