/* A fake node for tests of programs that connect to one: the program runs in a child
 * process, and the test sends and receives the node's frames. */
#pragma once

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "shuffle/wire/record.h"
#include "shuffle/wire/wire.h"
#include "tests/cmocka.h"

enum {
    PEER_TIMEOUT_MS = 20000, /* after which a test has failed */
    PEER_TEXT_BYTES = 8192,
};

/* What the child does with its end of the socket, its standard input and its
 * standard output in place; returns its exit code. */
typedef int peer_program(struct client *client, const void *options);

struct peer {
    struct client node; /* our end of the socket */
    pid_t pid;
    int in; /* write here what the program reads; -1 = closed */
    int out; /* read here what it writes */
    int err;
    struct shuffle_wire_grant grant; /* the latest of a sink */
    uint64_t sent; /* records to a sink */
    size_t output_bytes;
    /* set by peer_end: what the test has not read */
    char output[PEER_TEXT_BYTES];
    char errors[PEER_TEXT_BYTES]; /* set by peer_end: standard error */
};

static inline void peer_start(struct peer *p, peer_program *program, const void *options)
{
    int pair[2];
    int in[2];
    int out[2];
    int err[2];

    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
    assert_int_equal(pipe(in), 0);
    assert_int_equal(pipe(out), 0);
    assert_int_equal(pipe(err), 0);
    (void)signal(SIGPIPE, SIG_IGN); /* Either process may write after the other has closed. */
    (void)fflush(NULL);
    p->pid = fork();
    assert_true(p->pid >= 0);
    if (p->pid == 0) {
        struct client client;
        int code;

        (void)dup2(in[0], STDIN_FILENO);
        (void)dup2(out[1], STDOUT_FILENO);
        (void)dup2(err[1], STDERR_FILENO);
        for (int fd = STDERR_FILENO + 1; fd < 64; fd++) {
            if (fd != pair[1]) {
                (void)close(fd);
            }
        }
        client_adopt(&client, pair[1]);
        code = program(&client, options);
        client_close(&client);
        (void)fflush(NULL);
        _exit(code);
    }
    (void)close(pair[1]);
    (void)close(in[0]);
    (void)close(out[1]);
    (void)close(err[1]);
    client_adopt(&p->node, pair[0]);
    p->in = in[1];
    p->out = out[0];
    p->err = err[0];
    p->grant = (struct shuffle_wire_grant){0};
    p->sent = 0;
}

/* --- the program's standard streams --- */

static inline void peer_write(struct peer *p, const void *data, size_t size)
{
    assert_int_equal(write(p->in, data, size), (ssize_t)size);
}

static inline void peer_close_in(struct peer *p)
{
    (void)close(p->in);
    p->in = -1;
}

/* The whole standard input. */
static inline void peer_input(struct peer *p, const char *text)
{
    peer_write(p, text, strlen(text));
    peer_close_in(p);
}

static inline void peer_close_out(struct peer *p)
{
    (void)close(p->out);
    p->out = dup(p->err);
}

/* All that the program writes until it closes, or what `capacity` holds. */
static inline size_t peer_read(int fd, char *text, size_t capacity)
{
    size_t size = 0;

    while (size < capacity) {
        struct pollfd p = {fd, POLLIN, 0};
        ssize_t got;

        assert_int_equal(poll(&p, 1, PEER_TIMEOUT_MS), 1);
        got = read(fd, text + size, capacity - size);
        assert_true(got >= 0);
        if (got == 0) {
            break;
        }
        size += (size_t)got;
    }
    return size;
}

/* Neither a frame nor a byte arrives here for so long. */
static inline void peer_expect_silence(int fd, int ms)
{
    struct pollfd p = {fd, POLLIN, 0};

    assert_int_equal(poll(&p, 1, ms), 0);
}

/* Waits for the program to end; returns its exit code. */
static inline int peer_end(struct peer *p)
{
    size_t size = peer_read(p->err, p->errors, sizeof(p->errors) - 1);
    ssize_t got;
    int status;

    p->errors[size] = '\0';
    assert_int_equal(waitpid(p->pid, &status, 0), p->pid);
    assert_true(WIFEXITED(status));
    got = read(p->out, p->output, sizeof(p->output) - 1);
    p->output_bytes = got < 0 ? 0 : (size_t)got; /* a terminal may be closed */
    p->output[p->output_bytes] = '\0';
    if (p->in >= 0) {
        (void)close(p->in);
    }
    (void)close(p->out);
    (void)close(p->err);
    client_close(&p->node);
    return WEXITSTATUS(status);
}

/* The program ends with this exit code and this text on standard error. */
static inline void peer_expect_end(struct peer *p, int code, const char *errors)
{
    assert_int_equal(peer_end(p), code);
    assert_string_equal(p->errors, errors);
}

/* The same, and there may be more text before and after. */
static inline void peer_expect_error(struct peer *p, int code, const char *error)
{
    assert_int_equal(peer_end(p), code);
    assert_contains(p->errors, error);
}

/* --- frames from the program --- */

/* The next frame of the program; false when it has closed its end. */
static inline bool peer_frame(struct peer *p, struct frame *frame)
{
    struct error err;

    for (;;) {
        struct pollfd fd = {p->node.fd, POLLIN, 0};
        int rc = client_next_frame(&p->node, frame, &err);

        assert_true(rc >= 0);
        if (rc == 1) {
            return true;
        }
        if (p->node.ended) {
            return false;
        }
        assert_int_equal(poll(&fd, 1, PEER_TIMEOUT_MS), 1);
        assert_int_equal(client_receive(&p->node, &err), 0);
    }
}

/* Decodes the next frame, which must have this tag, into `decoded`. */
static inline void peer_expect(struct peer *p, uint8_t tag, void *decoded)
{
    struct frame frame;

    assert_true(peer_frame(p, &frame));
    assert_int_equal(frame.tag, tag);
    assert_true(shuffle_wire_decode(tag, frame.payload, decoded));
}

/* The same for the next frame of a sink that is no GRANT. */
static inline void peer_expect_after_grants(struct peer *p, uint8_t tag, void *decoded)
{
    struct frame frame;

    while (peer_frame(p, &frame) && frame.tag == SHUFFLE_TAG_GRANT) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_GRANT, frame.payload, &p->grant));
    }
    assert_int_equal(frame.tag, tag);
    assert_true(shuffle_wire_decode(tag, frame.payload, decoded));
}

/* --- frames to the program --- */

static inline void peer_flush(struct peer *p)
{
    while (client_queued_bytes(&p->node) > 0) {
        struct pollfd fd = {p->node.fd, POLLOUT, 0};

        assert_int_equal(poll(&fd, 1, PEER_TIMEOUT_MS), 1);
        client_flush(&p->node);
        assert_false(p->node.is_send_closed);
    }
}

static inline void peer_send_payload(struct peer *p, uint8_t tag, const struct writer *payload)
{
    client_queue_payload(&p->node, tag, payload);
    peer_flush(p);
}

static inline void peer_send(struct peer *p, uint8_t tag, const void *frame)
{
    uint8_t payload[PEER_TEXT_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));

    shuffle_wire_encode(&w, tag, frame);
    peer_send_payload(p, tag, &w);
}

static inline void peer_send_state(struct peer *p, enum shuffle_state_code code, const char *text)
{
    peer_send(p, SHUFFLE_TAG_STATE, &(struct shuffle_wire_state){(uint8_t)code, bytes_text(text)});
}

static inline void peer_send_fail(
        struct peer *p, enum shuffle_fail_code code, uint64_t taken, const char *text)
{
    peer_send(p, SHUFFLE_TAG_FAIL,
            &(struct shuffle_wire_fail){
                    .taken = taken, .code = (uint8_t)code, .text = bytes_text(text)});
}

static inline void peer_send_done(struct peer *p, uint64_t taken)
{
    peer_send(p, SHUFFLE_TAG_DONE, &(struct shuffle_wire_done){.taken = taken});
}

static inline void peer_send_mark(
        struct peer *p, uint64_t next, uint64_t checkpoint, uint64_t epoch)
{
    peer_send(p, SHUFFLE_TAG_MARK,
            &(struct shuffle_wire_mark){
                    .records_before = next, .cut_id = checkpoint, .epoch = epoch});
}

static inline void peer_send_outcome(struct peer *p, uint64_t checkpoint, uint64_t epoch,
        enum shuffle_outcome_code code, const char *text)
{
    peer_send(p, SHUFFLE_TAG_OUTCOME,
            &(struct shuffle_wire_outcome){checkpoint, epoch, (uint8_t)code, bytes_text(text)});
}

/* One DATA frame for a sink, with the texts up to NULL. */
static inline void peer_send_texts(struct peer *p, const char *const texts[])
{
    uint8_t payload[1024];
    struct writer w = writer_of(payload, sizeof(payload));

    shuffle_wire_encode_data_head(&w, 0, p->sent);
    for (; *texts != NULL; texts++) {
        shuffle_record_put_whole(&w, bytes_text(*texts));
        p->sent++;
    }
    peer_send_payload(p, SHUFFLE_TAG_DATA, &w);
}

#define peer_send_records(p, ...) peer_send_texts((p), (const char *const[]){__VA_ARGS__, NULL})

/* The end of a sink's input. */
static inline void peer_send_drain(struct peer *p)
{
    peer_send(p, SHUFFLE_TAG_MARK,
            &(struct shuffle_wire_mark){.records_before = p->sent, .flags = SHUFFLE_FLAG_DRAIN});
}
