/* An HTTP server on libmicrohttpd, for the node and for `weft send --listen`. It adds the timeouts,
 * the eviction of slow clients and the lingering close that the library lacks.
 *
 * The owner accepts the connections, because the library would spin while the process has no free
 * descriptor. Whenever the server's descriptor is readable or its deadline has come, the owner
 * calls http_run and then http_expire.
 *
 * Lingering close, as in nginx. If a connection were closed while its client is still sending, the
 * kernel would answer with a reset, and the client would lose the response. After http_linger, the
 * server therefore discards input until the request ends or a deadline passes. */
#pragma once

#include "base/bytes.h"
#include "base/http/microhttpd_posix.h"

/* This is the first member of the owner's own struct for a connection. */
struct http_connection {
    struct http_connection *next;
    struct http_server *server;
    struct MHD_Connection *mhd;
    int fd;
    bool is_suspended;
    bool is_closing; /* It is lingering or shut down, and the handlers see no more input. */
    uint64_t progress_ms; /* When the client last sent a part of a request, or was answered. */
    /* The owner sets these three. */
    uint64_t deadline_ms; /* When `on_timeout` is called. At first, this is UINT64_MAX. */
    bool is_last_request; /* The connection is closed after the response. */
    const char *allowed_methods; /* The header Allow of a response with the status 405. */
};

struct http_handlers {
    size_t connection_bytes; /* The size of the owner's struct, which is zeroed at first. */
    /* A path or parameter with %00 becomes empty, so that it cannot match as a shorter C string. */
    bool rejects_nul;
    void (*on_open)(struct http_connection *c);
    enum MHD_Result (*on_header)(struct http_connection *c, const char *url, const char *method);
    void (*on_body)(struct http_connection *c, struct bytes part);
    /* The request is complete. This is called again after each resumption, until it responds. */
    enum MHD_Result (*on_end)(struct http_connection *c, const char *url);
    /* The response is sent, or the request is abandoned. This may be NULL, as may `on_close`. */
    void (*on_finished)(struct http_connection *c);
    void (*on_close)(struct http_connection *c);
    void (*on_timeout)(struct http_connection *c);
    /* Returns how long the client may be silent before it can be evicted. 0 means that it has hung
     * up, and UINT64_MAX that it must stay. */
    uint64_t (*patience_ms)(const struct http_connection *c);
    void (*evict)(struct http_connection *c);
};

struct http_server {
    const struct http_handlers *handlers; /* The owner sets this and `owner`. */
    void *owner;
    struct microhttpd mhd;
    struct MHD_Daemon *daemon; /* NULL unless the server is running. */
    struct http_connection *connections;
    size_t connections_count;
    uint64_t now_ms;
    bool must_run; /* A connection was resumed, which libmicrohttpd does not notice by itself. */
};

/* Returns a descriptor that becomes readable when http_run has work, or ERR_IO. */
int http_start(struct http_server *s, struct error *err);
void http_stop(struct http_server *s);

/* Serves a new connection, and takes ownership of `fd`. */
void http_add(struct http_server *s, uint64_t now_ms, int fd, const struct sockaddr *from);

/* Serves each connection at most once, without waiting. */
void http_run(struct http_server *s, uint64_t now_ms);

/* Handles the deadlines that had passed at the latest http_run. Returns the time of the next. */
uint64_t http_expire(struct http_server *s);

/* Makes room for another client. Evicts every client that is closing or whose `patience_ms` is 0.
 * If there is none, it evicts the client that has been silent longest, among the clients that have
 * exceeded their `patience_ms`. */
void http_evict(struct http_server *s, uint64_t now_ms);

/* Returns the value of a request's header, or NULL. */
const char *http_header(const struct http_connection *c, const char *name);

/* Returns true if the header is this word, in any case, and has nothing else but parameters. */
bool http_header_is(const struct http_connection *c, const char *name, const char *word);

/* The library does not watch a suspended connection. Resuming any other one does nothing. */
void http_suspend(struct http_connection *c);
void http_resume(struct http_connection *c);

/* Returns {"error": SENTENCE}, which the caller frees. */
char *http_error_json(const char *sentence);

/* Queue a response. The first function takes ownership of `response`, and the second copies `json`
 * and adds a line feed. */
enum MHD_Result http_respond(struct http_connection *c, unsigned status, const char *type,
        struct MHD_Response *response);
enum MHD_Result http_respond_json(struct http_connection *c, unsigned status, const char *json);

/* Writes a response directly to the socket, because libmicrohttpd cannot answer in the middle of a
 * request. The response fits into the socket's buffer unless the client has stopped reading. */
void http_respond_early(const struct http_connection *c, unsigned status, const char *json);

/* Close the connection, after at most `linger_ms` or at once. */
void http_linger(struct http_connection *c, uint64_t linger_ms);
void http_disconnect(struct http_connection *c);
