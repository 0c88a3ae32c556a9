#include "node/http/http_uv.h"

#include <dirent.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/addr_posix.h"
#include "base/clock_posix.h"
#include "base/http/access_posix.h"
#include "base/keyring.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "node/http/answer.h"

enum {
    FLUSH_TURNS = 8,
    FAILURE_REPORT_MS = 60000,
};

/* An HTTP connection and the single request that it carries. */
struct admin_call {
    struct http_connection http;
    struct admin_http *self;
    /* The requested resource, or NULL until the request has been accepted. */
    const struct admin_resource *resource;
    char methods[ADMIN_METHODS_BYTES]; /* The methods that the path allows. */
    enum token_kind token; /* The token that the request has brought. */
    bool is_answering;
    bool is_too_large; /* The request body exceeds ADMIN_BODY_BYTES. */
    uint8_t *body;
    size_t body_bytes;
    struct admin_answer answer;
};

static uint64_t now_ms(const struct admin_http *self)
{
    return uv_now(self->loop);
}

/* --- responses --- */

static void add_header(const struct admin_call *call, struct MHD_Response *response,
        const char *name, const char *value)
{
    (void)call->self->server.mhd.add_response_header(response, name, value);
}

static void begin_response(struct admin_call *call)
{
    call->is_answering = true;
    call->http.deadline_ms = now_ms(call->self) + ADMIN_ANSWER_MS;
}

static enum MHD_Result respond(
        struct admin_call *call, unsigned status, const char *type, struct MHD_Response *response)
{
    begin_response(call);
    return http_respond(&call->http, status, type, response);
}

static struct MHD_Response *response_of(
        const struct admin_call *call, struct bytes body, enum MHD_ResponseMemoryMode mode)
{
    return call->self->server.mhd.create_response_from_buffer(
            body.size, (void *)(uintptr_t)body.data, mode);
}

static enum MHD_Result respond_text(struct admin_call *call, unsigned status, const char *text)
{
    return respond(call, status, "text/plain; charset=utf-8",
            response_of(call, bytes_text(text), MHD_RESPMEM_MUST_COPY));
}

static enum MHD_Result respond_page(struct admin_call *call, const struct admin_resource *resource)
{
    struct MHD_Response *response = response_of(call, *resource->page, MHD_RESPMEM_PERSISTENT);

    add_header(call, response, "Content-Security-Policy",
            "default-src 'none'; script-src 'self'; connect-src 'self'; style-src 'unsafe-inline'; "
            "frame-ancestors 'none'; form-action 'self'");
    return respond(call, MHD_HTTP_OK, resource->type, response);
}

/* True if a request that has not been accepted is about to send a body. */
static bool has_unread_body(const struct admin_call *call)
{
    const struct http_connection *c = &call->http;

    return call->resource == NULL && !http_header_is(c, "Expect", "100-continue") &&
           (http_header(c, "Content-Length") != NULL ||
                   http_header(c, "Transfer-Encoding") != NULL);
}

static enum MHD_Result respond_error(struct admin_call *call, unsigned status, const char *sentence)
{
    char *json = http_error_json(sentence);
    enum MHD_Result result = MHD_YES;

    begin_response(call);
    if (has_unread_body(call)) {
        http_respond_early(&call->http, status, json);
        http_linger(&call->http, ADMIN_LINGER_MS);
    } else {
        result = http_respond_json(&call->http, status, json);
    }
    free(json);
    return result;
}

/* The content callback for libmicrohttpd, which returns the available part of the response body. */
static ssize_t read_answer(void *owner, uint64_t at, char *out, size_t size)
{
    struct admin_call *call = owner;
    size_t taken = admin_answer_read(&call->answer, out, size);

    (void)at;
    call->http.progress_ms = now_ms(call->self);
    if (call->answer.is_stream) {
        call->http.deadline_ms = call->http.progress_ms + ADMIN_ANSWER_MS;
    }
    if (taken > 0) {
        return (ssize_t)taken;
    }
    if (admin_answer_is_complete(&call->answer)) {
        return MHD_CONTENT_READER_END_OF_STREAM;
    }
    if (call->answer.is_cut_off) {
        return MHD_CONTENT_READER_END_WITH_ERROR;
    }
    call->http.deadline_ms = now_ms(call->self) + ADMIN_PING_MS;
    http_suspend(&call->http);
    return 0;
}

static unsigned status_of(const struct admin_call *call)
{
    switch (call->answer.exit_code) {
    case 0:
        return MHD_HTTP_OK;
    case 1:
        return call->resource->failure_status;
    case 2:
        return MHD_HTTP_BAD_REQUEST;
    default:
        return MHD_HTTP_SERVICE_UNAVAILABLE;
    }
}

/* Compresses the response if the client accepts gzip. Event streams are not compressed, because
 * each short event must arrive immediately. */
static void compress_response(struct admin_call *call, struct MHD_Response *response)
{
    if (admin_gzip_is_accepted(http_header(&call->http, MHD_HTTP_HEADER_ACCEPT_ENCODING))) {
        admin_answer_compress(&call->answer);
    }
    if (call->answer.gzip != NULL) {
        add_header(call, response, "Content-Encoding", "gzip");
    }
}

static enum MHD_Result respond_answer(struct admin_call *call)
{
    const char *type = call->answer.is_stream ? "text/event-stream"
                       : call->resource->command == REQUEST_METRICS
                               ? "text/plain; version=0.0.4; charset=utf-8"
                               : "application/json";
    struct MHD_Response *response;

    response = call->self->server.mhd.create_response_from_callback(
            MHD_SIZE_UNKNOWN, 32 * 1024, read_answer, call, NULL);
    if (call->answer.is_stream) {
        /* This stops nginx from buffering the events. */
        add_header(call, response, "X-Accel-Buffering", "no");
    } else {
        compress_response(call, response);
    }
    return respond(call, status_of(call), type, response);
}

/* --- access --- */

/* Wipes the request's token, which would otherwise remain in freed memory. */
static void read_token(struct admin_call *call)
{
    struct bytes given = access_bearer_token(&call->http);

    call->token = tokens_identify(&call->self->tokens, given);
    if (given.size > 0) {
        keyring_wipe((uint8_t *)given.data, given.size); /* It lies in the server's buffer. */
    }
}

static bool is_allowed(const struct admin_call *call, enum admin_access access)
{
    const struct admin_http *self = call->self;

    if (access == ADMIN_PROBE || call->token == TOKEN_ADMIN) {
        return true;
    }
    if (self->tokens.are_set) {
        return access == ADMIN_METRICS && call->token == TOKEN_METRICS;
    }
    if (access == ADMIN_METRICS) {
        return !addr_is_loopback(&self->bound) || access_is_direct(&call->http);
    }
    return access == ADMIN_READ && access_is_direct(&call->http) &&
           trust_check_connection(self->trust, call->http.fd, false, NULL) == 0;
}

static enum MHD_Result respond_denied(struct admin_call *call)
{
    if (call->self->tokens.are_set) {
        return respond_error(call, MHD_HTTP_UNAUTHORIZED,
                "this request needs the header \"Authorization: Bearer TOKEN\", with the token "
                "from admin.token_file; /metrics also accepts the SHA-256 of \"metrics:TOKEN\"");
    }
    if (!call->self->trust->knows_tcp) {
        struct error err;

        (void)error_set(&err, ERR_DENIED,
                "the user who sends a request is unknown, because %s; set admin.token_file",
                trust_obstacle(call->self->trust));
        return respond_error(call, MHD_HTTP_FORBIDDEN, err.text);
    }
    return respond_error(call, MHD_HTTP_FORBIDDEN,
            "without a token, this node accepts only read requests that come directly from its own "
            "host, and from its own user, root or a member of node.socket_group; set "
            "admin.token_file to allow others");
}

/* --- the process's metrics --- */

static uint64_t count_descriptors(void)
{
    DIR *directory = opendir("/proc/self/fd");
    uint64_t count = 0;

    while (directory != NULL && readdir(directory) != NULL) {
        count++;
    }
    if (directory != NULL) {
        (void)closedir(directory);
    }
    /* Do not count ".", ".." and the directory's own descriptor. */
    return count > 3 ? count - 3 : 0;
}

/* Sets every field except the start time. */
static void measure_process(struct node_process_stats *facts)
{
    struct rlimit limit = {.rlim_cur = 0};
    uv_rusage_t usage;
    size_t resident_bytes = 0;

    (void)uv_getrusage(&usage);
    (void)uv_resident_set_memory(&resident_bytes);
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    facts->cpu_s = (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
                   (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
    facts->resident_bytes = resident_bytes;
    facts->descriptors = count_descriptors();
    facts->descriptors_max = limit.rlim_cur;
}

/* --- requests --- */

/* Answers a readiness probe. The reason may mention other nodes, so a client without read access
 * only gets "ready" or "not ready". */
static enum MHD_Result respond_ready(struct admin_call *call)
{
    const struct node *node = call->self->node;
    struct error reason;
    bool is_ready;

    (void)error_set(&reason, 0, "starting");
    is_ready = node != NULL && node_is_healthy(node, &reason);
    if (!is_allowed(call, ADMIN_READ)) {
        (void)error_set(&reason, 0, is_ready ? "ready" : "not ready");
    }
    error_append(&reason, "\n");
    return respond_text(call, is_ready ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, reason.text);
}

static enum MHD_Result respond_too_large(struct admin_call *call)
{
    return respond_error(call, MHD_HTTP_CONTENT_TOO_LARGE, "the value is too large for a KV entry");
}

static bool is_declared_too_large(const struct admin_call *call)
{
    const char *length = http_header(&call->http, "Content-Length");
    uint64_t bytes;

    return length != NULL && bytes_to_u64(bytes_text(length), &bytes) && bytes > ADMIN_BODY_BYTES;
}

/* Returns a query parameter, or NULL if the request does not have it. */
static const char *argument(const struct admin_call *call, const char *name)
{
    return call->self->server.mhd.lookup_connection_value(
            call->http.mhd, MHD_GET_ARGUMENT_KIND, name);
}

/* Parses the query parameter `node`. Returns 0 on success, or an HTTP error status. */
static unsigned read_node(const struct admin_call *call, uint64_t *id, struct error *err)
{
    const char *text = argument(call, "node");
    const struct node *node = call->self->node;

    if (text == NULL) {
        return 0;
    }
    if (!bytes_to_u64(bytes_text(text), id) || *id == 0) {
        (void)error_set(err, 0, "node must be a number from 1 to 2^64-1");
        return MHD_HTTP_BAD_REQUEST;
    }
    if (node_member(node, *id) == NULL) {
        (void)error_set(err, 0, "node %" PRIu64 " is not a known member", *id);
        return MHD_HTTP_NOT_FOUND;
    }
    if (call->resource->access == ADMIN_WRITE && *id != node->options.id) {
        (void)error_set(err, 0,
                "this is node %" PRIu64 ", which cannot make changes on behalf of node %" PRIu64,
                node->options.id, *id);
        return MHD_HTTP_BAD_REQUEST;
    }
    return 0;
}

/* A query parameter that must be true or false, which may also be written as 1 or 0. */
struct flag {
    const char *name;
    bool is_given;
    bool value;
    bool is_invalid;
};

/* This callback examines every parameter of the URL. A lookup by name would not notice that a
 * parameter has no value, or that it occurs twice with different values. */
static enum MHD_Result note_flag(
        void *context, enum MHD_ValueKind kind, const char *name, const char *value)
{
    struct flag *flag = context;
    bool is_true = value != NULL && (strcasecmp(value, "true") == 0 || strcmp(value, "1") == 0);
    bool is_false = value != NULL && (strcasecmp(value, "false") == 0 || strcmp(value, "0") == 0);

    (void)kind;
    if (strcasecmp(name, flag->name) == 0) {
        flag->is_invalid |= is_true == is_false || (flag->is_given && flag->value != is_true);
        flag->is_given = true;
        flag->value = is_true;
    }
    return MHD_YES;
}

/* Reads an option of a new KV entry. A request that writes no value ignores these parameters. */
static struct flag read_flag(const struct admin_call *call, const char *name)
{
    struct flag flag = {.name = name};

    if (call->resource->command == REQUEST_KV_SET) {
        (void)call->self->server.mhd.get_connection_values(
                call->http.mhd, MHD_GET_ARGUMENT_KIND, note_flag, &flag);
    }
    return flag;
}

static enum MHD_Result submit(struct admin_call *call, const char *path)
{
    const char *prefix = argument(call, "prefix");
    const struct flag keep = read_flag(call, "keep");
    const struct flag ttl = read_flag(call, "ttl");
    const char *stage =
            call->resource->command == REQUEST_PIPELINE ? argument(call, "stage") : NULL;
    struct request request = {.command = call->resource->command,
            .key = admin_resource_key(call->resource, path),
            .value = bytes_of(call->body, call->body_bytes),
            .prefix = bytes_text(prefix == NULL ? "" : prefix),
            .stage = bytes_text(stage == NULL ? "" : stage),
            .keep = keep.value,
            .ttl = ttl.value};
    struct error err;
    unsigned status;

    if (call->is_too_large) {
        return respond_too_large(call);
    }
    if (!bytes_is_utf8(request.key) || !bytes_is_utf8(request.value) ||
            !bytes_is_utf8(request.prefix)) {
        return respond_error(call, MHD_HTTP_BAD_REQUEST,
                "the names and values of KV entries must be valid UTF-8");
    }
    if (keep.is_invalid) {
        return respond_error(call, MHD_HTTP_BAD_REQUEST, "keep must be true or false");
    }
    if (ttl.is_invalid) {
        return respond_error(call, MHD_HTTP_BAD_REQUEST,
                "ttl must be true or false; the lifetime is the setting gossip.tombstone_grace");
    }
    if (stage != NULL && !shuffle_wire_is_stage(request.stage)) {
        return respond_error(call, MHD_HTTP_BAD_REQUEST,
                "stage must be 1 to 64 letters, digits, dots, dashes or underscores");
    }
    status = read_node(call, &request.node, &err);
    if (status != 0) {
        return respond_error(call, status, err.text);
    }
    request.all = request.node == 0;
    if (request.command == REQUEST_METRICS) {
        call->self->node->process.start_s = call->self->start_s;
        measure_process(&call->self->node->process);
    }
    if (!admin_answer_request(&call->answer, call->self->node, now_ms(call->self), &request)) {
        return respond_error(call, MHD_HTTP_SERVICE_UNAVAILABLE, "the node has too many clients");
    }
    call->http.deadline_ms = UINT64_MAX; /* The node enforces its own timeouts. */
    if (call->answer.is_stream) {
        return respond_answer(call);
    }
    http_suspend(&call->http);
    return MHD_YES;
}

static enum MHD_Result respond_not_found(struct admin_call *call, const char *path)
{
    if (!admin_resource_methods(path, call->methods)) {
        return respond_error(call, MHD_HTTP_NOT_FOUND, "there is no such resource; see weft(1)");
    }
    call->http.allowed_methods = call->methods;
    return respond_error(call, MHD_HTTP_METHOD_NOT_ALLOWED,
            "this method is not allowed here; see the Allow header");
}

/* Routes and authorises a request. Sets `resource` if the request needs the node, and responds
 * immediately otherwise. */
static enum MHD_Result on_header(struct http_connection *c, const char *path, const char *method)
{
    struct admin_call *call = (struct admin_call *)c;
    const struct admin_resource *resource = admin_resource_find(method, path);

    read_token(call);
    if (resource == NULL) {
        return respond_not_found(call, path);
    }
    if (!is_allowed(call, resource->access)) {
        return respond_denied(call);
    }
    if (resource->kind == ADMIN_PAGE) {
        return respond_page(call, resource);
    }
    if (resource->kind == ADMIN_LIVE) {
        return respond_text(call, MHD_HTTP_OK, "alive\n");
    }
    if (resource->kind == ADMIN_READY) {
        return respond_ready(call);
    }
    if (call->self->node == NULL) {
        return respond_error(call, MHD_HTTP_SERVICE_UNAVAILABLE, "the node is starting");
    }
    if (is_declared_too_large(call)) {
        return respond_too_large(call);
    }
    if (resource->command == REQUEST_EVENTS) {
        if (call->self->streams_count >= ADMIN_STREAMS_MAX) {
            return respond_error(call, MHD_HTTP_SERVICE_UNAVAILABLE,
                    "the limit of 16 open event streams has been reached; close one first");
        }
        call->answer.is_stream = true;
        call->self->streams_count++;
    }
    call->resource = resource;
    return MHD_YES;
}

static void on_body(struct http_connection *c, struct bytes part)
{
    struct admin_call *call = (struct admin_call *)c;

    if (call->body_bytes + part.size > ADMIN_BODY_BYTES) {
        call->is_too_large = true;
        return;
    }
    call->body = xrealloc(call->body, call->body_bytes + part.size);
    memcpy(call->body + call->body_bytes, part.data, part.size);
    call->body_bytes += part.size;
}

static enum MHD_Result on_end(struct http_connection *c, const char *path)
{
    struct admin_call *call = (struct admin_call *)c;

    if (call->answer.client == ADMIN_NO_CLIENT && !call->answer.is_cut_off) {
        return submit(call, path);
    }
    if (admin_answer_next(&call->answer)) {
        return respond_answer(call);
    }
    if (call->answer.is_cut_off) {
        return respond_error(call, MHD_HTTP_SERVICE_UNAVAILABLE,
                "the node does not have enough memory for the answer");
    }
    http_suspend(&call->http);
    return MHD_YES;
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
        .on_header = on_header,
        .on_body = on_body,
        .on_end = on_end,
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

int admin_http_load(struct error *err)
{
    struct microhttpd library;
    int code = microhttpd_load(&library, err);

    if (code != 0) {
        error_append(err, "; install libmicrohttpd");
    }
    return code;
}

int admin_http_init(
        struct admin_http *self, uv_loop_t *loop, const struct addr *at, struct error *err)
{
    int fd = addr_posix_listen(at, &self->bound, err);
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
    self->start_s = (double)clock_now_us(CLOCK_REALTIME) / 1e6;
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
